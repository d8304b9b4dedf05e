//! `sluice history`, `undo`, `rollback` and `confirm`: list, undo and confirm changes to the site.

use std::io::Write;

use bridge_model::topology::Kind;
use pbjson_types::Timestamp;
use proto::release::Release;
use proto::v1::revision_record::Cause;
use proto::v1::{
    ConfirmRequest, ErrorReason, ListRevisionsRequest, RevisionRecord, RollbackRequest,
};

use super::apply::differences_text;
use super::change::{Attempt, Change};
use super::{request, subject};
use crate::args::{self, Confirm, History, Rollback, Undo};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Table, utc_time};

/// Lists changes, newest first.
pub(super) async fn history<W: Write>(
    client: &Client,
    given: &History,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let word = given.object.as_deref().filter(|_| given.name.is_none());
    if let Some(revision) = word.and_then(|word| word.parse().ok()) {
        return one_revision(client, revision, out).await;
    }
    let request = ListRevisionsRequest {
        page_size: i32::from(given.limit),
        page_token: String::new(),
        object: object(client, given).await?,
        revision: 0,
    };
    let mut config = client.config();
    let request = request::with_long_answer(request);
    let answer = client.call("read the history", config.list_revisions(request)).await?;
    let names = answer.revisions.iter().map(|record| record.revision.to_string()).collect();
    let wide = out.format == Format::Wide;
    let mut table = Table::new(&["REVISION", "TIME", "AUTHOR", "CAUSE", "CHANGES", "REQUEST"])
        .optional(&["REQUEST"]);
    for record in &answer.revisions {
        table.row(cells(record, wide));
    }
    out.report(&Report { value: &answer, names, text: table.text() })?;
    Ok(Exit::Ok)
}

/// Returns the resource name that the history is limited to; for a VLAN, that of its link. Empty for all objects.
async fn object(client: &Client, given: &History) -> Result<String, Failure> {
    let Some(word) = &given.object else { return Ok(String::new()) };
    // The daemon explains a malformed name.
    let Ok(named) = args::subject(word) else { return Ok(word.clone()) };
    match subject::resolve(client, "history", &named, given.name.as_deref()).await?.as_slice() {
        [object] => Ok(object.to_string()),
        [link, bridge] if bridge.kind == Kind::Bridge => Ok(link.to_string()),
        _ => Err(Failure::Usage("name one object or one VLAN".to_owned())),
    }
}

/// Shows one revision with all its differences.
async fn one_revision<W: Write>(
    client: &Client,
    revision: u64,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request =
        request::with_long_answer(ListRevisionsRequest { revision, ..Default::default() });
    let mut config = client.config();
    let mut answer = client.call("read the history", config.list_revisions(request)).await?;
    // Releases before 0.3.0 ignore `revision`, and send the newest changes.
    answer.revisions.retain(|record| record.revision == revision);
    let Some(record) = answer.revisions.first() else {
        let message =
            format!("revision {revision} is not among the newest\n  see `sluice history`");
        return Err(Failure::NotFound { message });
    };
    let text = format!(
        "revision {revision}   {} UTC   {} on {}   {}\n{}{}",
        record.time.as_ref().map_or_default(utc_time),
        record.author,
        record.origin,
        cause(record),
        differences_text(&record.differences, &[], out.colour),
        deadline_text(record.confirm_deadline.as_ref()),
    );
    out.report(&Report { value: &answer, names: vec![revision.to_string()], text })?;
    Ok(Exit::Ok)
}

fn cells(record: &RevisionRecord, wide: bool) -> Vec<String> {
    const SHOWN: usize = 2;
    let all = &record.differences;
    let shown = all.iter().take(if wide { all.len() } else { SHOWN });
    let shown: Vec<&str> = shown.map(|found| found.text.as_str()).collect();
    let omitted =
        record.omitted.as_ref().map_or(0, |rest| rest.added + rest.changed + rest.removed);
    let rest = all.len() - shown.len() + omitted as usize;
    let changes = shown.join("; ") + &if rest == 0 { String::new() } else { format!(" +{rest}") };
    vec![
        record.revision.to_string(),
        record.time.as_ref().map_or_default(utc_time),
        record.author.clone(),
        cause(record),
        changes,
        record.request_id.clone(),
    ]
}

fn cause(record: &RevisionRecord) -> String {
    let awaits_confirmation = record.confirm_deadline.is_some();
    match record.cause() {
        Cause::Change | Cause::Unspecified if awaits_confirmation => {
            "change, awaiting confirmation".to_owned()
        }
        Cause::Change | Cause::Unspecified => "change".to_owned(),
        Cause::Rollback => format!("back to {}", record.target),
        Cause::Expired => format!("{} not confirmed", record.target),
        Cause::Reverted => format!("{} undone", record.target),
        Cause::Restored => "restored".to_owned(),
    }
}

/// Restores an earlier revision, or undoes the change that awaits confirmation.
pub(super) async fn rollback<W: Write>(
    client: &Client,
    given: &Rollback,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let to_revision = given.revision.unwrap_or(0);
    let change =
        Change::new(client, &given.change, &["rollback", &to_revision.to_string()]).await?;
    go_back(client, &change, RollbackRequest { to_revision, ..Default::default() }, out).await
}

/// Undoes one change, by default the caller's last.
pub(super) async fn undo<W: Write>(
    client: &Client,
    given: &Undo,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let command = given.revision.map_or("undo".to_owned(), |revision| format!("undo {revision}"));
    let change = Change::new(client, &given.change, &[&command]).await?;
    if given.revision.is_some() {
        request::require_release(client, Release::V0_5, "takes no revision for `undo`").await?;
    }
    let undo_revision = given.revision.unwrap_or(0);
    let target = RollbackRequest { last_change: true, undo_revision, ..Default::default() };
    go_back(client, &change, target, out).await.map_err(|failure| match failure.reason() {
        // An older release takes the request for a bare `rollback`.
        Some(ErrorReason::NothingToConfirm) if failure.metadata("revision").is_none() => {
            request::upgrade_required("this member", "has only `sluice rollback REVISION`")
        }
        _ => failure,
    })
}

async fn go_back<W: Write>(
    client: &Client,
    change: &Change<'_>,
    target: RollbackRequest,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    if let Some(exit) = change.report_if_repeated(out).await? {
        return Ok(exit);
    }
    let lack = change.confirm_timeout.map(|_| "takes no --confirm for a rollback");
    let answer = change.carry_out(0, lack, async |attempt| {
        let Attempt { identity, validate_only, expected_revision } = attempt;
        let request = identity.request(RollbackRequest {
            request_id: identity.id.clone(),
            validate_only,
            expected_revision,
            owner: change.owner.clone(),
            force: change.force,
            confirm_timeout: change.confirm_timeout,
            ..target.clone()
        });
        let task = if target.last_change { "undo" } else { "roll back" };
        identity.call(client, task, Box::pin(client.config().rollback(request))).await
    });
    change.report(&answer.await?, out)
}

/// Confirms the change that awaits confirmation.
pub(super) async fn confirm<W: Write>(
    client: &Client,
    given: &Confirm,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request = ConfirmRequest { revision: given.revision.unwrap_or(0) };
    let mut config = client.config();
    let answer = client.call("confirm", config.confirm(request)).await?;
    let text = format!("revision {} is confirmed\n", answer.revision);
    out.report(&Report { value: &answer, names: vec![answer.revision.to_string()], text })?;
    Ok(Exit::Ok)
}

/// Formats the rollback deadline of a commit-confirmed change.
pub(super) fn deadline_text(deadline: Option<&Timestamp>) -> String {
    deadline.map_or_else(String::new, |deadline| {
        format!(
            "commit-confirmed: the change is rolled back at {} unless you run `sluice confirm`\n",
            utc_time(deadline)
        )
    })
}
