//! The gRPC method handlers of `GatewayChanges`.

use std::time::Duration;

use bridge_model::preflight::truncation;
use bridge_model::replicated::{Answer, Author, RequestId};
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::field::{self, bad};
use proto::v1;
use proto::v1::gateway_changes_server::GatewayChanges;
use tokio::time::{Instant, timeout};
use tonic::{Request, Response, Status};

use super::super::{caller, digest};
use super::service::path::BATCH;
use super::{ConfigService, SizeBudget, in_background, other_hosts};

const GET_ANSWER: &str = "/sluice.v1.GatewayChanges/GetAnswer";
const EXPORT_REVISION: &str = "/sluice.v1.GatewayChanges/ExportRevision";
/// Timeout for catching up with the leader before a request counts as unanswered.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(1);

impl ConfigService {
    /// Returns the answer to `request`, if it has succeeded.
    async fn find_answer(&self, request: &RequestId, author: &Author) -> Option<Answer> {
        let mut state = self.backend().state();
        if state.answered(request, author).is_none() {
            state = timeout(CATCH_UP_TIMEOUT, self.backend().read()).await.ok()?.ok()?;
        }
        state.previous_answer(request, author).ok().flatten()
    }
}

#[tonic::async_trait]
impl GatewayChanges for ConfigService {
    async fn get_answer(
        &self,
        request: Request<v1::GetAnswerRequest>,
    ) -> Result<Response<v1::GetAnswerResponse>, Status> {
        self.access.admit(request.extensions(), GET_ANSWER).await?;
        let (begun, budget) = (Instant::now(), SizeBudget::of(&request)?);
        let scope = caller::caller(request.extensions())?.scope;
        let request = request.into_inner();
        let author =
            caller::acting_as(Author { scope, ..Author::default() }, &request.owner, false)?;
        let id = field::request_id("request_id", &request.request_id)?;
        let id = id.ok_or_else(|| bad("request_id", &"not set"))?.to_owned();
        let request = RequestId { id, digest: digest(request.fingerprint.as_bytes()) };
        let Some(answer) = self.find_answer(&request, &author).await else {
            return Ok(Response::new(v1::GetAnswerResponse { answer: None }));
        };
        let outcome = self.changer.replay(&answer, None, begun).await;
        let outcome = outcome.map_err(|rejected| rejected.failure)?;
        let object = match outcome.differences.as_slice() {
            [only] => Some(only.object.clone()),
            _ => None,
        };
        let answer = Some(self.object_response(outcome, object, budget).into_inner());
        Ok(Response::new(v1::GetAnswerResponse { answer }))
    }

    async fn export_revision(
        &self,
        request: Request<v1::ExportRevisionRequest>,
    ) -> Result<Response<v1::ExportResponse>, Status> {
        self.access.admit(request.extensions(), EXPORT_REVISION).await?;
        let (state, revision) = (self.backend().state(), request.get_ref().revision);
        let export = move || match state.site_at(Revision(revision)) {
            Ok(site) => Ok(truncation::export(&site)),
            Err(refusal) => Err(Failure::from(&refusal)),
        };
        let document = in_background(export).await??;
        Ok(Response::new(v1::ExportResponse { revision, document }))
    }

    async fn check_on_host(
        &self,
        request: Request<v1::CheckOnHostRequest>,
    ) -> Result<Response<v1::CheckOnHostResponse>, Status> {
        // A check occupies the control thread, so it needs the same role as a dry run.
        self.access.admit(request.extensions(), BATCH).await?;
        let answer = other_hosts::check_here(self.backend(), self.host(), request.into_inner());
        Ok(Response::new(answer.await?))
    }
}
