//! The path that every change of the site takes: dry run, commit-confirmed, repetition, and the report of the result.

use std::fmt::Write as _;
use std::io::Write;

use proto::v1::batch_change_request::step::Step;
use proto::v1::{BatchChangeRequest, ChangeResponse, UpdateResourceRequest, batch_change_request};

use super::apply::{differences_text, unreachable_hosts_text};
use super::history::deadline_text;
use super::notes;
use super::request::{self, Identity};
use crate::args::ChangeOptions;
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::{Colour, Output, Report, span};

/// One command's change, with the fields that all its requests share.
#[derive(Debug)]
pub(super) struct Change<'a> {
    client: &'a Client,
    pub(super) identity: Identity,
    pub(super) dry_run: bool,
    pub(super) confirm_timeout: Option<pbjson_types::Duration>,
    pub(super) owner: String,
    pub(super) force: bool,
}

impl<'a> Change<'a> {
    /// Prepares a change. `command` holds its name and everything besides `options` that the user asked for.
    pub(super) async fn new(
        client: &'a Client,
        options: &ChangeOptions,
        command: &[&str],
    ) -> Result<Self, Failure> {
        let ChangeOptions { dry_run, confirm, request, ownership } = options;
        let flags = format!("{} {}", ownership.force, confirm.unwrap_or_default().as_millis());
        let command = [command, &[flags.as_str()]].concat();
        Ok(Self {
            client,
            identity: Identity::new(request, *dry_run, &command)?,
            dry_run: *dry_run,
            confirm_timeout: confirm.map(|limit| pbjson_types::Duration {
                seconds: i64::try_from(limit.as_secs()).unwrap_or(i64::MAX),
                nanos: i32::try_from(limit.subsec_nanos()).unwrap_or(0),
            }),
            owner: request::owner(client, ownership).await?,
            force: ownership.force,
        })
    }

    /// If the change was already made under its request id, prints that and returns the exit code. Call it before
    /// reading the site, in which the command may no longer make sense.
    pub(super) async fn report_if_repeated<W: Write>(
        &self,
        out: &mut Output<W>,
    ) -> Result<Option<Exit>, Failure> {
        let Some(answer) = self.identity.earlier_answer(self.client, &self.owner).await? else {
            return Ok(None);
        };
        let text = repeated_text(&answer, out.colour);
        self.conclude(&answer, text, out).map(Some)
    }

    /// Sends the steps, which are applied atomically. `task` describes them in error messages.
    pub(super) async fn submit(
        &self,
        task: &str,
        steps: Vec<Step>,
    ) -> Result<ChangeResponse, Failure> {
        let Self { client, ref identity, dry_run: validate_only, confirm_timeout, force, .. } =
            *self;
        if confirm_timeout.is_some() {
            request::require_release_3(client, "takes --confirm only with `apply`").await?;
        }
        let (request_id, owner) = (identity.id.clone(), self.owner.clone());
        let mut config = client.config();
        // The answer to a single update includes the resulting object.
        if let [Step::Update(update)] = steps.as_slice() {
            let request = identity.request(UpdateResourceRequest {
                request_id,
                validate_only,
                owner,
                force,
                confirm_timeout,
                ..update.clone()
            });
            return identity.call(client, task, Box::pin(config.update_resource(request))).await;
        }
        let steps = steps.into_iter().map(|step| batch_change_request::Step { step: Some(step) });
        let request = identity.request(BatchChangeRequest {
            steps: steps.collect(),
            request_id,
            validate_only,
            expected_revision: 0,
            owner,
            force,
            confirm_timeout,
        });
        identity.call(client, task, Box::pin(config.batch_change(request))).await
    }

    /// Prints the answer, with the notes about unrelated objects collapsed.
    pub(super) fn report<W: Write>(
        &self,
        answer: &ChangeResponse,
        out: &mut Output<W>,
    ) -> Result<Exit, Failure> {
        self.report_with(answer, &notes::of_change(&answer.notes, &answer.differences), out)
    }

    /// Prints the answer. Text output shows `notes` instead of the answer's own.
    pub(super) fn report_with<W: Write>(
        &self,
        answer: &ChangeResponse,
        notes: &[String],
        out: &mut Output<W>,
    ) -> Result<Exit, Failure> {
        let mut text = differences_text(&answer.differences, notes, out.colour);
        if answer.differences.is_empty() {
            _ = writeln!(text, "no differences: the site is at revision {}", answer.revision);
        } else if self.dry_run {
            text.push_str("nothing was changed (--dry-run)\n");
        } else {
            _ = write!(text, "applied   revision {}", answer.revision);
            if answer.programmed {
                _ = write!(text, "   programmed on this host in {}", span(answer.elapsed.as_ref()));
            }
            text.push('\n');
            text.push_str(&unreachable_hosts_text(&answer.silent_hosts));
            text.push_str(&deadline_text(answer.confirm_deadline.as_ref()));
        }
        self.conclude(answer, text, out)
    }

    fn conclude<W: Write>(
        &self,
        answer: &ChangeResponse,
        text: String,
        out: &mut Output<W>,
    ) -> Result<Exit, Failure> {
        let names = answer.differences.iter().map(|found| found.object.clone()).collect();
        out.report(&Report { value: answer, names, text })?;
        if self.dry_run || answer.programmed || answer.differences.is_empty() {
            Ok(Exit::Ok)
        } else {
            Err(Failure::NotProgrammed { revision: answer.revision })
        }
    }
}

/// Formats the answer that an earlier attempt of a change got.
pub(super) fn repeated_text(answer: &ChangeResponse, colour: Colour) -> String {
    format!(
        "{}already applied   revision {}   nothing was changed again\n{}",
        differences_text(&answer.differences, &answer.notes, colour),
        answer.revision,
        deadline_text(answer.confirm_deadline.as_ref())
    )
}
