//! Asks other members what a client's answer needs from them.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ApiRole, Member};
use cluster_security::Caller;
use prost::Message;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tonic::Status;

use super::{Backend, LocalHost};
use crate::host::Call;

/// Timeout for another member's answer.
pub(super) const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Collects the readiness of links and the conditions of objects on behalf of a client.
#[derive(Clone, Debug)]
pub(super) struct Surveyor {
    pub(super) backend: Arc<dyn Backend>,
    pub(super) host: Arc<dyn LocalHost>,
}

impl Surveyor {
    /// Calls a read-only method on another member. Fails with `MEMBER_UNREACHABLE` if no answer comes in time.
    pub(super) async fn call<A: Message + Default>(
        &self,
        caller: &Caller,
        member: &Member,
        method: &str,
        request: Vec<u8>,
    ) -> Result<A, Status> {
        let name = &member.name;
        let caller = Caller { role: ApiRole::Viewer, ..caller.clone() };
        let call = Call { caller, method: method.to_owned(), request: request.into() };
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, self.backend.relay(member, call)).await;
        let answer = answer.map_err(|_| {
            let message = format!("{name} does not answer; see `sluice cluster status`");
            Failure::new(ErrorReason::MemberUnreachable, message)
        })??;
        A::decode(answer).map_err(|error| {
            let message = format!("the answer of {name} cannot be read: {error}");
            Failure::new(ErrorReason::Internal, message).into()
        })
    }
}
