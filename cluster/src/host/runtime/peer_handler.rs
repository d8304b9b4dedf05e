//! Dispatches requests from other members: Raft messages to the current node, gossip and certificate requests to the
//! host.

use std::sync::Arc;

use bridge_model::replicated::NodeId;
use cluster_raft::transport::Handler;
use cluster_security::identity::{Certified, MemberIdentity};
use proto::cluster::{
    AdminRequest, AdminResponse, PeerError, PeerRequest, PeerResponse, admin_request, peer_error,
    peer_request, peer_response,
};
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::gossip;
use crate::host::certificates::{renewal, rotation};
use crate::host::state::Shared;
use crate::transport::server::PeerHandler;

/// Handles peer requests across restarts of the Raft node.
#[derive(Debug)]
pub(crate) struct HostHandler(pub(crate) Arc<Shared>);

#[tonic::async_trait]
impl PeerHandler for HostHandler {
    async fn authorise(
        &self,
        sender: &Certified<MemberIdentity>,
        request: &PeerRequest,
    ) -> Result<(), Failure> {
        sender.check_issuers(&self.0.state().ca_state.retired)?;
        let Some(peer_request::Message::Admin(AdminRequest {
            step: Some(admin_request::Step::NewCaKeys(_)),
        })) = request.message
        else {
            return Ok(());
        };
        // Check a request for CA keys against the latest member list. Other messages from an unknown member are
        // accepted on the assumption that it was just admitted, which a holder of the old CA's key could exploit.
        let state = self.0.node()?.read().await?;
        let listed = state.members.get(sender.identity.node);
        if listed.is_some_and(|member| member.key == sender.key && member.role.may_vote()) {
            return Ok(());
        }
        let message = "the keys of the CAs are for listed gateways and witnesses only";
        Err(Failure::new(ErrorReason::RoleInsufficient, message))
    }
}

#[tonic::async_trait]
impl Handler for HostHandler {
    async fn handle(&self, request: PeerRequest) -> PeerResponse {
        match request.message {
            Some(peer_request::Message::Gossip(_)) => self.gossip(request),
            Some(peer_request::Message::Admin(AdminRequest {
                step: Some(admin_request::Step::Renew(ref csr)),
            })) => self.renew(&request, csr.to_vec()).await,
            Some(peer_request::Message::Admin(AdminRequest {
                step: Some(admin_request::Step::NewCaKeys(_)),
            })) => admin_answer(rotation::share_keys(&self.0).await),
            _ => self.node(request).await,
        }
    }
}

impl HostHandler {
    async fn node(&self, request: PeerRequest) -> PeerResponse {
        match self.0.node() {
            Ok(node) => {
                let handler = node.handler();
                drop(node);
                handler.handle(request).await
            }
            Err(failure) => error(peer_error::Reason::Stopped, failure.message),
        }
    }

    /// Validates the recipient and sender of a request, and returns the sender's ID.
    fn sender(&self, request: &PeerRequest) -> Result<NodeId, PeerError> {
        let shared = &self.0;
        let Some(me) = shared.identity() else {
            return Err(refusal(
                peer_error::Reason::Stopped,
                "the store is being opened".to_owned(),
            ));
        };
        if *request.cluster_id != me.cluster.0 || request.to != me.node.0 {
            let why = format!("this is member {} of the cluster {}", me.node, me.cluster);
            return Err(refusal(peer_error::Reason::WrongRecipient, why));
        }
        let from = NodeId(request.from);
        if from == me.node || shared.is_non_member(from, None) {
            let why = format!("{from} is not a member of the cluster {}", me.cluster);
            return Err(refusal(peer_error::Reason::WrongSender, why));
        }
        Ok(from)
    }

    async fn renew(&self, request: &PeerRequest, csr: Vec<u8>) -> PeerResponse {
        let from = match self.sender(request) {
            Ok(from) => from,
            Err(refused) => return answer(peer_response::Message::Error(refused)),
        };
        let issued = renewal::issue(&self.0, from, csr).await;
        admin_answer(
            issued.map(|der| AdminResponse { certificate: der.into(), ..AdminResponse::default() }),
        )
    }

    fn gossip(&self, request: PeerRequest) -> PeerResponse {
        let shared = &self.0;
        let from = match self.sender(&request) {
            Ok(from) => from,
            Err(refused) => return answer(peer_response::Message::Error(refused)),
        };
        let Some(peer_request::Message::Gossip(gossip)) = request.message else {
            return error(peer_error::Reason::Malformed, "no gossip".to_owned());
        };
        let response = gossip::receive(shared, from, gossip);
        answer(peer_response::Message::Gossip(response))
    }
}

fn admin_answer(result: Result<AdminResponse, Failure>) -> PeerResponse {
    let refused = |failure: Failure| AdminResponse {
        refused: Some((&failure).into()),
        ..AdminResponse::default()
    };
    answer(peer_response::Message::Admin(result.unwrap_or_else(refused)))
}

fn refusal(reason: peer_error::Reason, message: String) -> PeerError {
    PeerError { reason: reason.into(), message, leader: 0 }
}

fn error(reason: peer_error::Reason, message: String) -> PeerResponse {
    answer(peer_response::Message::Error(refusal(reason, message)))
}

fn answer(message: peer_response::Message) -> PeerResponse {
    PeerResponse { message: Some(message) }
}
