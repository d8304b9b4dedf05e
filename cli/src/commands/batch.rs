//! Several creations or deletions as one change.

use std::io::Write;

use bridge_model::replicated::Object;
use proto::v1::batch_change_request::{Step, step};
use proto::v1::{BatchChangeRequest, CreateResourceRequest, DeleteResourceRequest};

use super::{history, request};
use crate::args::{Ownership, RequestId};
use crate::client::Client;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;

/// Steps that are applied atomically.
#[derive(Debug)]
pub(super) struct Batch<'a> {
    /// Description of the operation, for error messages.
    pub(super) task: &'a str,
    pub(super) steps: Vec<Step>,
    /// Notes to print before the daemon's own.
    pub(super) notes: Vec<String>,
    pub(super) request: &'a RequestId,
    pub(super) ownership: &'a Ownership,
    pub(super) dry_run: bool,
}

impl Batch<'_> {
    /// Sends the batch and prints the result.
    pub(super) async fn run<W: Write>(
        self,
        client: &Client,
        out: &mut Output<W>,
    ) -> Result<Exit, Failure> {
        let id = request::id(self.request, self.dry_run)?;
        let request = request::with_long_answer(BatchChangeRequest {
            steps: self.steps,
            request_id: id.clone(),
            validate_only: self.dry_run,
            expected_revision: 0,
            owner: request::owner(client, self.ownership).await?,
            force: self.ownership.force,
        });
        let mut config = client.config();
        let answer = client.call(self.task, config.batch_change(request)).await;
        let mut answer = answer.map_err(|failure| failure.with_request(id))?;
        answer.notes.splice(..0, self.notes);
        history::finish(&answer, self.dry_run, out)
    }
}

/// The step that creates `object`.
pub(super) fn create(object: &Object) -> Step {
    let request = CreateResourceRequest { resource: Some(object.into()), ..Default::default() };
    Step { step: Some(step::Step::Create(request)) }
}

/// The step that deletes an object.
pub(super) fn delete(request: DeleteResourceRequest) -> Step {
    Step { step: Some(step::Step::Delete(request)) }
}
