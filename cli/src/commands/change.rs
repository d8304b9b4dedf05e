//! The path that every change of the site takes: dry run, question, commit-confirmed, repetition, and the report of the result.

use std::fmt::Write as _;
use std::io::Write;

use bridge_model::replicated::Scope;
use proto::release::Release;
use proto::v1::batch_change_request::step::Step;
use proto::v1::{BatchChangeRequest, ChangeResponse, UpdateResourceRequest, batch_change_request};

use super::apply::unreachable_hosts_text;
use super::confirm::Audience;
use super::history::deadline_text;
use super::notes;
use super::plan::{Length, Plan, Precautions};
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
    pub(super) audience: Audience,
}

/// The fields in which a change differs from the dry run before it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt<'a> {
    pub(super) identity: &'a Identity,
    pub(super) validate_only: bool,
    pub(super) expected_revision: u64,
}

impl<'a> Change<'a> {
    /// Prepares a change. `command` holds its name and everything besides `options` that the user asked for.
    pub(super) async fn new(
        client: &'a Client,
        options: &ChangeOptions,
        command: &[&str],
    ) -> Result<Self, Failure> {
        let ChangeOptions { dry_run, confirm, yes, request, ownership } = options;
        let flags = format!("{} {}", ownership.force, confirm.unwrap_or_default().as_millis());
        let command = [command, &[flags.as_str()]].concat();
        Ok(Self {
            client,
            identity: Identity::new(request, *dry_run, &command)?,
            dry_run: *dry_run,
            confirm_timeout: confirm.map(Into::into),
            audience: Audience::find(*yes || *dry_run),
            owner: request::owner(client, ownership).await?,
            force: ownership.force,
        })
    }

    /// Lets a script on a terminal be asked as a person is, if the change `is_sweeping`.
    pub(super) fn ask_script_if(&mut self, is_sweeping: bool) {
        if is_sweeping && self.audience == Audience::Script {
            self.audience = Audience::Person;
        }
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
        self.submit_at(0, task, steps).await
    }

    /// Like [`Self::submit`], for steps that are only right for the site at `revision`.
    pub(super) async fn submit_at(
        &self,
        revision: u64,
        task: &str,
        steps: Vec<Step>,
    ) -> Result<ChangeResponse, Failure> {
        if self.confirm_timeout.is_some() {
            request::require_release(
                self.client,
                Release::V0_3,
                "takes --confirm only with `apply`",
            )
            .await?;
        }
        self.carry_out(revision, None, async |attempt| self.send(attempt, task, &steps).await).await
    }

    /// Makes the change with `send`, after a dry run if the [`Precautions`] need one.
    pub(super) async fn carry_out(
        &self,
        revision: u64,
        lack: Option<&'static str>,
        send: impl AsyncFn(Attempt<'_>) -> Result<ChangeResponse, Failure>,
    ) -> Result<ChangeResponse, Failure> {
        let precautions = Precautions { may_ask: self.audience == Audience::Person, lack };
        let mut attempt = Attempt {
            identity: &self.identity,
            validate_only: self.dry_run,
            expected_revision: revision,
        };
        if self.dry_run || !precautions.need_plan() {
            return send(attempt).await;
        }
        let plan =
            send(Attempt { identity: &Identity::NONE, validate_only: true, ..attempt }).await?;
        if precautions.take((&plan).into())? {
            attempt.expected_revision = plan.revision;
        }
        Ok(ChangeResponse { traffic: plan.traffic, ..send(attempt).await? })
    }

    /// The owner that the change is made as, or an empty text, and the limits of the credential. Only the daemon knows
    /// these. It tells the owner from release 0.4.0 on, and the limits from 0.6.0 on.
    pub(super) async fn acting_as(&self) -> Result<(Option<String>, Scope), Failure> {
        let attempt =
            Attempt { identity: &Identity::NONE, validate_only: true, expected_revision: 0 };
        let answer = self.send(attempt, "look up the owner", &[]).await?;
        let scope = Scope::from_terms(answer.acting_scope.iter().map(String::as_str));
        Ok((answer.acting_owner, scope.unwrap_or_default()))
    }

    async fn send(
        &self,
        attempt: Attempt<'_>,
        task: &str,
        steps: &[Step],
    ) -> Result<ChangeResponse, Failure> {
        let Self { client, confirm_timeout, force, .. } = *self;
        let Attempt { identity, validate_only, expected_revision } = attempt;
        let (request_id, owner) = (identity.id.clone(), self.owner.clone());
        let mut config = client.config();
        // The answer to a single update includes the resulting object.
        if let [Step::Update(update)] = steps
            && expected_revision == 0
        {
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
        let steps =
            steps.iter().map(|step| batch_change_request::Step { step: Some(step.clone()) });
        let request = identity.request(BatchChangeRequest {
            steps: steps.collect(),
            request_id,
            validate_only,
            expected_revision,
            owner,
            force,
            confirm_timeout,
        });
        identity.call(client, task, Box::pin(config.batch_change(request))).await
    }

    /// Prints the answer, without the notes about unrelated objects.
    pub(super) fn report<W: Write>(
        &self,
        answer: &ChangeResponse,
        out: &mut Output<W>,
    ) -> Result<Exit, Failure> {
        let notes = notes::of_change(&answer.notes, &answer.differences);
        let plan = Plan { notes: &notes, ..answer.into() };
        let mut text = plan.text(Length::of(out.format, self.dry_run), out.colour);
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
        Plan::from(answer).text(Length::Summary, colour),
        answer.revision,
        deadline_text(answer.confirm_deadline.as_ref())
    )
}
