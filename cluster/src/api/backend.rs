//! The interface through which the API services use the local cluster member.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bridge_model::replicated::{Action, Author, Member, NodeId, Replicated, RequestId};
use bridge_model::types::Name;
use cluster_raft::node::{NodeStatus, Proposed};
use cluster_security::clients::Clients;
use cluster_security::expiry::Expiry;
use failover::coverage::Coverage;
use failover::member::Overview;
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::v1;
use proto::v1::rotate_ca_request::Step;
use tokio::sync::watch;
use tonic::Status;

use super::Admitted;
use crate::host::{Answerer, Call, ClockSkew, Cluster, Options, ReceivedReport, Replies, Report};
use crate::leases::HeartbeatThread;

/// A cluster member as the services see it. Implemented by [`Cluster`], whose methods it mirrors, and by a test double.
#[tonic::async_trait]
pub trait Backend: std::fmt::Debug + Send + Sync + 'static {
    /// The options that the member was started with.
    fn options(&self) -> &Options;
    /// The replicated state that this member has applied. It is a placeholder while [`Self::known_state`] fails.
    fn state(&self) -> Arc<Replicated>;
    /// The same state, or the reason why this member has none of its cluster.
    fn known_state(&self) -> Result<Arc<Replicated>, Failure>;
    /// Subscribes to changes of the replicated state.
    fn follow(&self) -> watch::Receiver<Arc<Replicated>>;
    /// Linearizable read: the state includes every change acknowledged before the call.
    async fn read(&self) -> Result<Arc<Replicated>, Failure>;
    /// Sends a command to the leader and waits until it is applied both there and locally.
    async fn append(
        &self,
        action: Admitted,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure>;
    /// Like [`Self::append`], for an action that leaves the site as it is. Any other fails.
    async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        self.append(Admitted::beside_the_site(action)?, author, request).await
    }
    /// The status of the Raft node.
    fn status(&self) -> NodeStatus;
    /// The reason why this member is out of service, if it is: its store is unusable, or it was removed.
    fn outage_reason(&self) -> Option<String>;
    /// The certificates of this host that have expired or soon will.
    fn expiring(&self) -> Vec<Expiry>;
    /// Where the API records the certificates of its clients.
    fn clients(&self) -> Arc<Clients>;
    /// The skew of the members' clocks, as far as it is known.
    fn clock_skews(&self) -> Vec<ClockSkew>;
    /// The latest status reports of the other hosts, by name.
    fn reports(&self) -> BTreeMap<Name, ReceivedReport>;
    /// This host's own status report.
    fn own_report(&self) -> Report;
    /// This member's view of which linked VLANs are forwarded.
    fn coverage(&self) -> Arc<Coverage>;
    /// The members as this member's heartbeats show them. Empty on a member that has no heartbeats.
    fn heartbeats(&self) -> Arc<Overview>;
    /// Number of MACs that the member `owner` has announced to this one.
    fn announced(&self, owner: NodeId) -> u64;
    /// Relays an API call to another member and returns its response.
    async fn relay(&self, to: &Member, call: Call) -> Result<Bytes, Status>;
    /// Relays an API call for a stream to another member, and passes its messages to `replies` until it ends.
    async fn relay_stream(&self, to: &Member, call: Call, replies: &Replies) -> Result<(), Status>;
    /// Registers `answerer` as the handler of calls that other members relay.
    fn answer_relayed(&self, answerer: Weak<dyn Answerer>);
    /// Implements `GatewayCluster.InitCluster`.
    async fn init(&self) -> Result<v1::InitClusterResponse, Failure>;
    /// Implements `GatewayCluster.CreateToken`.
    async fn create_token(
        &self,
        author: Author,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Failure>;
    /// Implements `GatewayCluster.JoinCluster`.
    async fn join(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Failure>;
    /// Implements `GatewayCluster.RemoveMember`.
    async fn remove(
        &self,
        author: Author,
        name: &Name,
    ) -> Result<v1::RemoveMemberResponse, Failure>;
    /// Implements `GatewayCluster.TransferLeader`.
    async fn transfer(&self, to: Option<&Name>) -> Result<Name, Failure>;
    /// Implements `GatewayCluster.HashState`.
    async fn hash(&self) -> Result<v1::HashStateResponse, Failure>;
    /// Implements `GatewayCluster.IssueCertificate`.
    async fn issue_certificate(
        &self,
        request: v1::IssueCertificateRequest,
    ) -> Result<v1::IssueCertificateResponse, Failure>;
    /// Implements `GatewayCredentials.GetCredentials`.
    fn credentials(&self) -> v1::GetCredentialsResponse;
    /// Implements `GatewayCredentials.RotateCa`.
    async fn rotate_ca(&self, author: Author, step: Step) -> Result<v1::RotateCaResponse, Failure>;
}

#[tonic::async_trait]
impl Backend for Cluster {
    fn options(&self) -> &Options {
        Cluster::options(self)
    }
    fn state(&self) -> Arc<Replicated> {
        Cluster::state(self)
    }
    fn known_state(&self) -> Result<Arc<Replicated>, Failure> {
        Cluster::known_state(self)
    }
    fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        Cluster::follow(self)
    }
    async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        Cluster::read(self).await
    }
    async fn append(
        &self,
        action: Admitted,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        Cluster::propose(self, action.into_action(), author, request).await
    }
    fn status(&self) -> NodeStatus {
        Cluster::status(self)
    }
    fn outage_reason(&self) -> Option<String> {
        Cluster::outage_reason(self)
    }
    fn clients(&self) -> Arc<Clients> {
        Cluster::clients(self)
    }

    fn expiring(&self) -> Vec<Expiry> {
        Cluster::expiring(self)
    }
    fn clock_skews(&self) -> Vec<ClockSkew> {
        Cluster::clock_skews(self)
    }
    fn reports(&self) -> BTreeMap<Name, ReceivedReport> {
        Cluster::reports(self)
    }
    fn coverage(&self) -> Arc<Coverage> {
        Cluster::coverage(self)
    }
    fn heartbeats(&self) -> Arc<Overview> {
        self.heartbeat_thread().map_or_default(HeartbeatThread::overview)
    }
    fn own_report(&self) -> Report {
        Cluster::own_report(self)
    }
    fn announced(&self, owner: NodeId) -> u64 {
        self.with_macs(|registry| registry.announced(owner))
    }
    async fn relay(&self, to: &Member, call: Call) -> Result<Bytes, Status> {
        Cluster::relay(self, to, call).await
    }
    async fn relay_stream(&self, to: &Member, call: Call, replies: &Replies) -> Result<(), Status> {
        Cluster::relay_stream(self, to, call, replies).await
    }
    fn answer_relayed(&self, answerer: Weak<dyn Answerer>) {
        Cluster::answer_relayed(self, answerer);
    }
    async fn init(&self) -> Result<v1::InitClusterResponse, Failure> {
        Cluster::init(self).await
    }
    async fn create_token(
        &self,
        author: Author,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Failure> {
        Cluster::create_token(self, author, request).await
    }
    async fn join(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Failure> {
        Cluster::join(self, request).await
    }
    async fn remove(
        &self,
        author: Author,
        name: &Name,
    ) -> Result<v1::RemoveMemberResponse, Failure> {
        Cluster::remove(self, author, name).await
    }
    async fn transfer(&self, to: Option<&Name>) -> Result<Name, Failure> {
        Cluster::transfer(self, to).await
    }
    async fn hash(&self) -> Result<v1::HashStateResponse, Failure> {
        Cluster::hash(self).await
    }
    async fn issue_certificate(
        &self,
        request: v1::IssueCertificateRequest,
    ) -> Result<v1::IssueCertificateResponse, Failure> {
        Cluster::issue_certificate(self, request).await
    }
    fn credentials(&self) -> v1::GetCredentialsResponse {
        Cluster::credentials(self)
    }
    async fn rotate_ca(&self, author: Author, step: Step) -> Result<v1::RotateCaResponse, Failure> {
        Cluster::rotate_ca(self, author, step).await
    }
}
