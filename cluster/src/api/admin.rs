//! The `GatewayCluster` gRPC service.

mod member_errors;
mod overview;
mod rebalance;
mod redundancy;
mod snapshot;

use std::sync::Arc;

use bridge_model::replicated::Action;
use cluster_security::audit::Audit;
use proto::failure::Failure;
use proto::field;
use proto::v1;
use proto::v1::gateway_cluster_server::GatewayCluster;
use tokio::sync::Mutex;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::caller::AccessControl;
use super::config::SizeBudget;
use super::{Backend, LocalHost};

/// Method paths, as used by the method table and the audit log.
mod path {
    pub(super) const GET: &str = "/sluice.v1.GatewayCluster/GetCluster";
    pub(super) const INIT: &str = "/sluice.v1.GatewayCluster/InitCluster";
    pub(super) const CREATE_TOKEN: &str = "/sluice.v1.GatewayCluster/CreateToken";
    pub(super) const REVOKE_TOKEN: &str = "/sluice.v1.GatewayCluster/RevokeToken";
    pub(super) const JOIN: &str = "/sluice.v1.GatewayCluster/JoinCluster";
    pub(super) const REMOVE: &str = "/sluice.v1.GatewayCluster/RemoveMember";
    pub(super) const TRANSFER: &str = "/sluice.v1.GatewayCluster/TransferLeader";
    pub(super) const DRAIN: &str = "/sluice.v1.GatewayCluster/DrainHost";
    pub(super) const UNDRAIN: &str = "/sluice.v1.GatewayCluster/UndrainHost";
    pub(super) const DRILL: &str = "/sluice.v1.GatewayCluster/DrillFailover";
    pub(super) const SNAPSHOT: &str = "/sluice.v1.GatewayCluster/Snapshot";
    pub(super) const RESTORE: &str = "/sluice.v1.GatewayCluster/Restore";
    pub(super) const HASH: &str = "/sluice.v1.GatewayCluster/HashState";
    pub(super) const ISSUE: &str = "/sluice.v1.GatewayCluster/IssueCertificate";
}

/// Administers the cluster. A clone is another handle to the same service.
#[derive(Clone, Debug)]
pub struct ClusterService {
    backend: Arc<dyn Backend>,
    host: Arc<dyn LocalHost>,
    access: AccessControl,
    /// Held during a restore, which keeps a whole snapshot in memory.
    restoring: Arc<Mutex<()>>,
}

impl ClusterService {
    /// Creates the service for the member `backend` on `host`. Changes are recorded in `audit`.
    pub fn new(backend: Arc<dyn Backend>, host: Arc<dyn LocalHost>, audit: Option<Audit>) -> Self {
        let access =
            AccessControl { backend: Arc::clone(&backend), host: Arc::clone(&host), audit };
        Self { backend, host, access, restoring: Arc::default() }
    }

    /// The conditions of this host.
    pub(super) fn conditions(&self) -> Vec<v1::Condition> {
        self.host.conditions()
    }
}

#[tonic::async_trait]
impl GatewayCluster for ClusterService {
    type SnapshotStream = ReceiverStream<Result<v1::SnapshotChunk, Status>>;

    async fn get_cluster(
        &self,
        request: Request<v1::GetClusterRequest>,
    ) -> Result<Response<v1::Cluster>, Status> {
        self.access.admit(request.extensions(), path::GET).await?;
        Ok(Response::new(overview::cluster(&*self.backend, self.host.applied())))
    }

    async fn init_cluster(
        &self,
        request: Request<v1::InitClusterRequest>,
    ) -> Result<Response<v1::InitClusterResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |_| self.backend.init().await;
        self.access.perform(&extensions, path::INIT, ("", &request), work).await.map(Response::new)
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| self.backend.create_token(author, request.clone()).await;
        self.access
            .perform(&extensions, path::CREATE_TOKEN, ("", &request), work)
            .await
            .map(Response::new)
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::RevokeTokenResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| {
            self.backend.propose(Action::Revoke(request.name.clone()), author, None).await?;
            Ok(v1::RevokeTokenResponse {})
        };
        self.access
            .perform(&extensions, path::REVOKE_TOKEN, ("", &request), work)
            .await
            .map(Response::new)
    }

    async fn join_cluster(
        &self,
        request: Request<v1::JoinClusterRequest>,
    ) -> Result<Response<v1::JoinClusterResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |_| self.backend.join(request.clone()).await;
        self.access.perform(&extensions, path::JOIN, ("", &request), work).await.map(Response::new)
    }

    async fn remove_member(
        &self,
        request: Request<v1::RemoveMemberRequest>,
    ) -> Result<Response<v1::RemoveMemberResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| {
            let name = field::name("name", &request.name)?;
            self.backend.remove(author, &name).await
        };
        self.access
            .perform(&extensions, path::REMOVE, ("", &request), work)
            .await
            .map(Response::new)
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |_| {
            let to = field::optional_name("to", &request.to)?;
            let leader = self.backend.transfer(to.as_ref()).await?.to_string();
            Ok(v1::TransferLeaderResponse { leader })
        };
        self.access
            .perform(&extensions, path::TRANSFER, ("", &request), work)
            .await
            .map(Response::new)
    }

    async fn drain_host(
        &self,
        request: Request<v1::DrainHostRequest>,
    ) -> Result<Response<v1::DrainHostResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| redundancy::drain(&*self.backend, author, &request).await;
        self.access.perform(&extensions, path::DRAIN, ("", &request), work).await.map(Response::new)
    }

    async fn undrain_host(
        &self,
        request: Request<v1::UndrainHostRequest>,
    ) -> Result<Response<v1::UndrainHostResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| redundancy::undrain(&*self.backend, author, &request).await;
        self.access
            .perform(&extensions, path::UNDRAIN, ("", &request), work)
            .await
            .map(Response::new)
    }

    async fn drill_failover(
        &self,
        request: Request<v1::DrillFailoverRequest>,
    ) -> Result<Response<v1::DrillFailoverResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |author| redundancy::drill(&*self.backend, author, &request).await;
        self.access.perform(&extensions, path::DRILL, ("", &request), work).await.map(Response::new)
    }

    async fn snapshot(
        &self,
        request: Request<v1::SnapshotRequest>,
    ) -> Result<Response<Self::SnapshotStream>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |_| {
            // Fall back to the local state, so that a cluster that has lost its majority can still be backed up.
            let state = self.backend.read().await;
            let state = state.unwrap_or_else(|_| self.backend.state());
            Ok(snapshot::stream_chunks(&state))
        };
        let chunks = self.access.perform(&extensions, path::SNAPSHOT, ("", &request), work).await?;
        Ok(Response::new(chunks))
    }

    async fn restore(
        &self,
        request: Request<Streaming<v1::SnapshotChunk>>,
    ) -> Result<Response<v1::RestoreResponse>, Status> {
        let budget = SizeBudget::of(&request)?;
        let (_, extensions, mut chunks) = request.into_parts();
        let work = async |author| {
            let _restoring = self.restoring.try_lock().map_err(|_| {
                let why = "another restore is in progress on this member: wait for it to end";
                Failure::new(v1::ErrorReason::Overloaded, why)
            })?;
            let collected = snapshot::collect(&mut chunks).await?;
            snapshot::restore(&*self.backend, &self.host, author, collected, budget).await
        };
        // The request is a stream, so there is no message to digest for the audit log until it has ended.
        let empty_request = v1::SnapshotRequest {};
        self.access
            .perform(&extensions, path::RESTORE, ("", &empty_request), work)
            .await
            .map(Response::new)
    }

    async fn hash_state(
        &self,
        request: Request<v1::HashStateRequest>,
    ) -> Result<Response<v1::HashStateResponse>, Status> {
        self.access.admit(request.extensions(), path::HASH).await?;
        let hashes: Result<_, Failure> = self.backend.hash().await;
        Ok(Response::new(hashes?))
    }

    async fn issue_certificate(
        &self,
        request: Request<v1::IssueCertificateRequest>,
    ) -> Result<Response<v1::IssueCertificateResponse>, Status> {
        let (_, extensions, request) = request.into_parts();
        let work = async |_| self.backend.issue_certificate(request.clone()).await;
        self.access.perform(&extensions, path::ISSUE, ("", &request), work).await.map(Response::new)
    }
}
