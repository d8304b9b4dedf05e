//! Relayed reads between members: calls the other member, and caps the API role that a relaying member may claim for
//! its client.
//!
//! Relayed reads use separate connections, and the API's threads do the work at both ends. The cluster's threads only
//! move the bytes on the responding member.

use std::sync::{Arc, Weak};

use bridge_model::replicated::{ApiRole, Member, MemberRole};
use cluster_raft::transport::{Callee, Lane};
use cluster_security::Caller;
use cluster_security::accept::Origin;
use prost::bytes::Bytes;
use proto::cluster::relay_server::Relay;
use proto::cluster::stream_relay_server::StreamRelay;
use proto::cluster::{RelayRequest, RelayResponse};
use proto::failure::Failure;
use proto::limits::RELAY_TIME;
use proto::replicated::api_role;
use proto::v1::ErrorReason;
use tokio::sync::mpsc;
use tokio::time::error::Elapsed;
use tokio_stream::StreamExt as _;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::BoxStream;
use tonic::{Code, Request, Response, Status};

use crate::host::Cluster;
use crate::host::failures::not_initialised;
use crate::host::state::Shared;
use crate::transport::client::reason;
use crate::transport::relay::{Answerer, Call, Replies, packed, unpacked};

impl Cluster {
    /// Relays a call to the member `to`. Needs neither a leader nor a store. The connection belongs to the caller's
    /// runtime.
    ///
    /// # Errors
    /// Returns the method's error, or the reason why the member could not be reached.
    pub async fn relay(&self, to: &Member, call: Call) -> Result<Bytes, Status> {
        let trust = self.shared.trust().ok_or_else(not_initialised)?;
        let callee = Callee { node: to.id, address: to.address.clone(), lane: Lane::Bulk };
        let answer = tokio::time::timeout(RELAY_TIME, trust.relays().relay(&callee, call.into()));
        unpacked(delivered(to, answer.await, "release 0.1.0, which answers only its own clients")?)
    }

    /// Relays a call for a stream to the member `to`, and passes its messages to `replies` until either side ends.
    ///
    /// # Errors
    /// As for [`Self::relay`].
    pub async fn relay_stream(
        &self,
        to: &Member,
        call: Call,
        replies: &Replies,
    ) -> Result<(), Status> {
        const TOO_OLD: &str = "a release before 0.3.0, which streams only to its own clients";
        let trust = self.shared.trust().ok_or_else(not_initialised)?;
        let callee = Callee { node: to.id, address: to.address.clone(), lane: Lane::Bulk };
        let opened = tokio::time::timeout(RELAY_TIME, async {
            let mut stream = trust.relays().relay_stream(&callee, call.into()).await?;
            let first = stream.message().await?;
            Ok::<_, Status>((stream, first))
        });
        let (mut stream, mut next) = delivered(to, opened.await, TOO_OLD)?;
        while let Some(answer) = next {
            let message = unpacked(answer)?;
            if replies.send(Ok(message)).await.is_err() {
                break;
            }
            next = stream.message().await.map_err(|status| unreachable(to, &reason(&status)))?;
        }
        Ok(())
    }

    /// Registers `answerer` as the handler of relayed calls, for as long as it lives.
    pub fn answer_relayed(&self, answerer: Weak<dyn Answerer>) {
        *self.shared.answerer.lock() = Some(answerer);
    }
}

fn unreachable(member: &Member, why: &str) -> Failure {
    let Member { name, address, .. } = member;
    let message = format!("{name} does not answer at {address}: {why}");
    Failure::new(ErrorReason::MemberUnreachable, message).with("member", name)
}

/// Explains why a call did not reach the API of `member`. `too_old` describes the releases that lack the service.
fn delivered<T>(
    member: &Member,
    outcome: Result<Result<T, Status>, Elapsed>,
    too_old: &str,
) -> Result<T, Failure> {
    match outcome {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(status)) if status.code() == Code::Unimplemented => {
            let name = &member.name;
            let message = format!("{name} runs {too_old}: ask it directly, or upgrade it");
            Err(Failure::new(ErrorReason::UpgradeRequired, message).with("member", name))
        }
        Ok(Err(status)) => Err(unreachable(member, &reason(&status))),
        Err(_) => Err(unreachable(member, &format!("timed out after {} s", RELAY_TIME.as_secs()))),
    }
}

/// Returns the highest API role that a member may claim for a relayed call, which matches the member's own privileges.
/// `role` is `None` for a member that this one does not know yet.
pub(crate) const fn max_relayed_role(role: Option<MemberRole>) -> ApiRole {
    match role {
        Some(MemberRole::Gateway | MemberRole::Witness) => ApiRole::Admin,
        Some(MemberRole::Host) => ApiRole::Provisioner,
        None => ApiRole::Viewer,
    }
}

/// The `Relay` and `StreamRelay` gRPC services.
#[derive(Clone, Debug)]
pub(super) struct RelayService(pub(super) Arc<Shared>);

impl RelayService {
    /// Authenticates the relaying member at `origin`, and returns its client as a local caller.
    fn caller(&self, origin: Option<&Origin>, request: &RelayRequest) -> Result<Caller, Failure> {
        let refused = |message: String| Failure::new(ErrorReason::Unauthenticated, message);
        let Some(Origin::Member(remote, sender)) = origin else {
            return Err(refused("only members may relay".to_owned()));
        };
        let state = self.0.state();
        sender.check_issuers(&state.ca_state.retired)?;
        if self.0.is_non_member(sender.identity.node, Some(sender.key)) {
            return Err(refused(format!("{} is not a member of this cluster", sender.identity)));
        }
        let member = state.members.get(sender.identity.node).filter(|one| one.key == sender.key);
        let via = member.map_or_else(|| sender.identity.to_string(), |one| one.name.to_string());
        let role =
            api_role("role", request.role)?.min(max_relayed_role(member.map(|one| one.role)));
        let name = format!("{} via {via}", request.caller);
        Ok(Caller { remote: Some(*remote), ..Caller::new(name, role) })
    }

    fn answerer(&self) -> Result<Arc<dyn Answerer>, Status> {
        let answerer = self.0.answerer.lock().as_ref().and_then(Weak::upgrade);
        answerer.ok_or_else(|| Status::unavailable("it is starting or stopping"))
    }
}

#[tonic::async_trait]
impl Relay for RelayService {
    async fn read(
        &self,
        request: Request<RelayRequest>,
    ) -> Result<Response<RelayResponse>, Status> {
        let caller = self.caller(request.extensions().get(), request.get_ref())?;
        let answerer = self.answerer()?;
        let RelayRequest { method, request, .. } = request.into_inner();
        Ok(Response::new(packed(answerer.answer(Call { caller, method, request }).await)))
    }
}

#[tonic::async_trait]
impl StreamRelay for RelayService {
    type OpenStream = BoxStream<RelayResponse>;

    async fn open(
        &self,
        request: Request<RelayRequest>,
    ) -> Result<Response<Self::OpenStream>, Status> {
        let origin = request.extensions().get::<Origin>().cloned();
        let (service, request) = (self.clone(), request.into_inner());
        let caller = self.caller(origin.as_ref(), &request)?;
        let call =
            Call { caller, method: request.method.clone(), request: request.request.clone() };
        let (replies, receiver) = mpsc::channel(1);
        self.answerer()?.stream(call, replies);
        let responses = ReceiverStream::new(receiver).map(move |reply| {
            // A stream can last a day, and a member that is removed meanwhile must get no more of it.
            service.caller(origin.as_ref(), &request)?;
            Ok::<_, Status>(packed(reply))
        });
        Ok(Response::new(Box::pin(responses)))
    }
}
