//! `sluice history`, `rollback` and `confirm`: list, undo and confirm changes to the site.

use std::fmt::Write as _;
use std::io::Write;

use pbjson_types::Timestamp;
use proto::v1::revision_record::Cause;
use proto::v1::{
    ChangeResponse, ConfirmRequest, ListRevisionsRequest, RevisionRecord, RollbackRequest,
};

use super::apply::{differences_text, unreachable_hosts_text};
use super::{notes, request};
use crate::args::{Confirm, History, Rollback};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Format, Output, Report, Table, span, utc_time};

/// Lists changes, newest first.
pub(super) async fn history<W: Write>(
    client: &Client,
    given: &History,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let request = ListRevisionsRequest {
        page_size: i32::from(given.limit),
        page_token: String::new(),
        object: given.object.clone().unwrap_or_default(),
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
        record.time.as_ref().map(utc_time).unwrap_or_default(),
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
    let id = request::id(&given.request, given.dry_run)?;
    let request = RollbackRequest {
        to_revision: given.revision.unwrap_or(0),
        request_id: id.clone(),
        validate_only: given.dry_run,
        expected_revision: 0,
        owner: request::owner(client, &given.ownership).await?,
        force: given.ownership.force,
    };
    let mut config = client.config();
    let answer =
        client.call("roll back", config.rollback(request::with_long_answer(request))).await;
    let answer = answer.map_err(|failure| failure.with_request(id))?;
    show(&answer, &answer.notes, given.dry_run, out)
}

/// Prints the response to a change, with the notes about unrelated objects collapsed.
pub(super) fn finish<W: Write>(
    answer: &ChangeResponse,
    dry_run: bool,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    show(answer, &notes::of_change(&answer.notes, &answer.differences), dry_run, out)
}

/// Prints the response to a change. Text output shows `notes` instead of the response's own.
fn show<W: Write>(
    answer: &ChangeResponse,
    notes: &[String],
    dry_run: bool,
    out: &mut Output<W>,
) -> Result<Exit, Failure> {
    let mut text = differences_text(&answer.differences, notes, out.colour);
    if answer.differences.is_empty() {
        _ = writeln!(text, "no differences: the site is at revision {}", answer.revision);
    } else if dry_run {
        text.push_str("nothing was changed (--dry-run)\n");
    } else {
        _ = write!(text, "applied   revision {}", answer.revision);
        if answer.programmed {
            _ = write!(text, "   programmed on this host in {}", span(answer.elapsed.as_ref()));
        }
        text.push('\n');
        text.push_str(&unreachable_hosts_text(&answer.silent_hosts));
    }
    let names = answer.differences.iter().map(|found| found.object.clone()).collect();
    out.report(&Report { value: answer, names, text })?;
    if dry_run || answer.programmed || answer.differences.is_empty() {
        Ok(Exit::Ok)
    } else {
        Err(Failure::NotProgrammed { revision: answer.revision })
    }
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
