//! What the services ask of the member that they speak for.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bridge_model::replicated::{Action, Author, Member, NodeId, Replicated, RequestId};
use bridge_model::types::Name;
use cluster_raft::node::{NodeStatus, Proposed};
use cluster_security::expiry::Expiry;
use failover::coverage::Coverage;
use prost::bytes::Bytes;
use proto::failure::Failure;
use proto::v1;
use proto::v1::rotate_ca_request::Step;
use tokio::sync::watch;
use tonic::Status;

use crate::host::{Answerer, Call, ClockSkew, Cluster, Heard, Options, Report};

/// A member of a cluster, as the services see it: [`Cluster`], and a stand-in for tests. The methods
/// are those of [`Cluster`].
#[tonic::async_trait]
pub trait Backend: std::fmt::Debug + Send + Sync + 'static {
    /// What the host brought.
    fn options(&self) -> &Options;
    /// The state that it has applied.
    fn state(&self) -> Arc<Replicated>;
    /// The state, each time it has changed.
    fn follow(&self) -> watch::Receiver<Arc<Replicated>>;
    /// The state with everything that was acknowledged before the call.
    async fn read(&self) -> Result<Arc<Replicated>, Failure>;
    /// Brings a command to the leader and waits until it is applied there, and here.
    async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure>;
    /// How the node is.
    fn status(&self) -> NodeStatus;
    /// Why the store cannot be used, while that lasts.
    fn trouble(&self) -> Option<String>;
    /// The certificates of this host that have expired or soon will.
    fn expiring(&self) -> Vec<Expiry>;
    /// The skew of the members' clocks, as far as it is known.
    fn clock_skews(&self) -> Vec<ClockSkew>;
    /// What other hosts said, by name.
    fn reports(&self) -> BTreeMap<Name, Heard>;
    /// What this host says of itself.
    fn own_report(&self) -> Report;
    /// Its verdict on the linked VLANs.
    fn coverage(&self) -> Arc<Coverage>;
    /// How many stations a member has announced to this one.
    fn announced(&self, owner: NodeId) -> u64;
    /// Has another member answer a call.
    async fn relay(&self, to: &Member, call: Call) -> Result<Bytes, Status>;
    /// Lets `answerer` answer what other members relay.
    fn answer_relayed(&self, answerer: Weak<dyn Answerer>);
    /// See the method of `GatewayCluster`.
    async fn init(&self) -> Result<v1::InitClusterResponse, Failure>;
    /// See the method of `GatewayCluster`.
    async fn create_token(
        &self,
        author: Author,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Failure>;
    /// See the method of `GatewayCluster`.
    async fn join(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Failure>;
    /// See the method of `GatewayCluster`.
    async fn remove(
        &self,
        author: Author,
        name: &Name,
    ) -> Result<v1::RemoveMemberResponse, Failure>;
    /// See the method of `GatewayCluster`.
    async fn transfer(&self, to: Option<&Name>) -> Result<Name, Failure>;
    /// See the method of `GatewayCluster`.
    async fn hash(&self) -> Result<v1::HashStateResponse, Failure>;
    /// See the method of `GatewayCluster`.
    async fn issue_certificate(
        &self,
        request: v1::IssueCertificateRequest,
    ) -> Result<v1::IssueCertificateResponse, Failure>;
    /// See the method of `GatewayCredentials`.
    fn credentials(&self) -> v1::GetCredentialsResponse;
    /// See the method of `GatewayCredentials`.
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
    fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        Cluster::follow(self)
    }
    async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        Cluster::read(self).await
    }
    async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        Cluster::propose(self, action, author, request).await
    }
    fn status(&self) -> NodeStatus {
        Cluster::status(self)
    }
    fn trouble(&self) -> Option<String> {
        Cluster::trouble(self)
    }
    fn expiring(&self) -> Vec<Expiry> {
        Cluster::expiring(self)
    }
    fn clock_skews(&self) -> Vec<ClockSkew> {
        Cluster::clock_skews(self)
    }
    fn reports(&self) -> BTreeMap<Name, Heard> {
        Cluster::reports(self)
    }
    fn coverage(&self) -> Arc<Coverage> {
        Cluster::coverage(self)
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
