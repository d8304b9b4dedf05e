//! The service `GatewayInterfaces`.

use std::sync::Arc;

use cluster::api::ConfigService;
use cluster::security::Caller;
use cluster::security::audit::Audited;
use pmd_config::node::Requester;
use prost::Message;
use proto::failure::Failure;
use proto::v1;
use proto::v1::gateway_interfaces_server::GatewayInterfaces;
use tonic::{Request, Response, Status};

use super::Registry;

/// Method paths, as used by the method table and the audit log.
mod path {
    pub(super) const ADD: &str = "/sluice.v1.GatewayInterfaces/AddInterfaces";
    pub(super) const REMOVE: &str = "/sluice.v1.GatewayInterfaces/RemoveInterfaces";
    pub(super) const RELOAD: &str = "/sluice.v1.GatewayInterfaces/ReloadInterfaces";
}

/// Changes the interfaces of this host.
#[derive(Clone, Debug)]
pub struct InterfaceService {
    registry: Arc<Registry>,
    config: ConfigService,
}

impl InterfaceService {
    /// Creates the service for `registry`. `config` checks roles and keeps the audit log.
    pub fn new(registry: Arc<Registry>, config: ConfigService) -> Self {
        Self { registry, config }
    }

    /// Runs `work` in its own task, so that a client disconnect cannot interrupt a change between disk and devices, or
    /// skip its audit record.
    async fn perform<Q, A, F>(
        &self,
        method: &'static str,
        request: Request<Q>,
        work: impl FnOnce(Arc<Registry>, Q) -> F + Send + 'static,
    ) -> Result<Response<A>, Status>
    where
        Q: Message + Audited + Clone + 'static,
        A: Audited + Send + 'static,
        F: Future<Output = Result<A, Failure>> + Send + 'static,
    {
        let Self { registry, config } = self.clone();
        let (_, extensions, request) = request.into_parts();
        let task = tokio::spawn(async move {
            let work = work(registry, request.clone());
            config.perform(&extensions, method, ("", &request), |_| work).await
        });
        let done = task.await;
        let done = done.map_err(|error| Failure::new(v1::ErrorReason::Internal, error.to_string()));
        done?.map(Response::new)
    }
}

#[tonic::async_trait]
impl GatewayInterfaces for InterfaceService {
    async fn add_interfaces(
        &self,
        request: Request<v1::AddInterfacesRequest>,
    ) -> Result<Response<v1::AddInterfacesResponse>, Status> {
        let is_root = request.extensions().get().is_some_and(Caller::is_local_root);
        let requester = if is_root { Requester::Root } else { Requester::Administrator };
        self.perform(path::ADD, request, move |registry, request| async move {
            registry.add(request, requester).await
        })
        .await
    }

    async fn remove_interfaces(
        &self,
        request: Request<v1::RemoveInterfacesRequest>,
    ) -> Result<Response<v1::RemoveInterfacesResponse>, Status> {
        self.perform(path::REMOVE, request, |registry, request| async move {
            registry.remove(request).await
        })
        .await
    }

    async fn reload_interfaces(
        &self,
        request: Request<v1::ReloadInterfacesRequest>,
    ) -> Result<Response<v1::ReloadInterfacesResponse>, Status> {
        self.perform(path::RELOAD, request, |registry, request| async move {
            registry.reload(request).await
        })
        .await
    }
}
