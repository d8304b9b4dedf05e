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
use proto::cluster::{RelayRequest, RelayResponse};
use proto::failure::Failure;
use proto::limits::RELAY_TIME;
use proto::replicated::api_role;
use proto::v1::ErrorReason;
use tonic::{Code, Request, Response, Status};

use crate::host::Cluster;
use crate::host::failures::not_initialised;
use crate::host::state::Shared;
use crate::transport::client::reason;
use crate::transport::relay::{Answerer, Call, packed, unpacked};

impl Cluster {
    /// Relays a call to the member `to`. Needs neither a leader nor a store. The connection belongs to the caller's
    /// runtime.
    ///
    /// # Errors
    /// Returns the method's error, or the reason why the member could not be reached.
    pub async fn relay(&self, to: &Member, call: Call) -> Result<Bytes, Status> {
        let trust = self.shared.trust().ok_or_else(not_initialised)?;
        let callee = Callee { node: to.id, address: to.address.clone(), lane: Lane::Bulk };
        match tokio::time::timeout(RELAY_TIME, trust.relays().relay(&callee, call.into())).await {
            Ok(Ok(answer)) => unpacked(answer),
            Ok(Err(status)) if status.code() == Code::Unimplemented => Err(too_old(to).into()),
            Ok(Err(status)) => Err(unreachable(to, &reason(&status)).into()),
            Err(_) => {
                let why = format!("timed out after {} s", RELAY_TIME.as_secs());
                Err(unreachable(to, &why).into())
            }
        }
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

fn too_old(member: &Member) -> Failure {
    let name = &member.name;
    let message = format!(
        "{name} runs release 0.1.0, which answers only its own clients: ask it directly, or upgrade it"
    );
    Failure::new(ErrorReason::UpgradeRequired, message).with("member", name)
}

/// Returns the highest API role that a member may claim for a relayed call, which matches the member's own privileges.
/// `role` is `None` for a member that this one does not know yet.
const fn max_relayed_role(role: Option<MemberRole>) -> ApiRole {
    match role {
        Some(MemberRole::Gateway | MemberRole::Witness) => ApiRole::Admin,
        Some(MemberRole::Host) => ApiRole::Provisioner,
        None => ApiRole::Viewer,
    }
}

/// The `Relay` gRPC service.
#[derive(Debug)]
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
}

#[tonic::async_trait]
impl Relay for RelayService {
    async fn read(
        &self,
        request: Request<RelayRequest>,
    ) -> Result<Response<RelayResponse>, Status> {
        let caller = self.caller(request.extensions().get(), request.get_ref())?;
        let answerer = self.0.answerer.lock().as_ref().and_then(Weak::upgrade);
        let answerer = answerer.ok_or_else(|| Status::unavailable("it is starting or stopping"))?;
        let RelayRequest { method, request, .. } = request.into_inner();
        Ok(Response::new(packed(answerer.answer(Call { caller, method, request }).await)))
    }
}
