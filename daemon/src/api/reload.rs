//! Handles SIGHUP with the same API calls that a client would make, so that they reach the audit log.

use std::sync::Arc;

use cluster::api::ConfigService;
use cluster::security::Caller;
use proto::v1::gateway_config_server::GatewayConfig as _;
use proto::v1::gateway_interfaces_server::GatewayInterfaces as _;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tonic::Request;

use crate::api::interfaces::{InterfaceService, Registry};

/// Reloads the site and node files in a separate task, because opening a NIC can outlast systemd's watchdog timeout.
#[derive(Debug)]
pub(super) struct Reloader {
    requested: Arc<Notify>,
    task: JoinHandle<()>,
}

impl Reloader {
    pub(super) fn spawn(config: ConfigService, registry: Arc<Registry>) -> Self {
        let requested = Arc::new(Notify::new());
        let requests = Arc::clone(&requested);
        let interfaces = InterfaceService::new(registry, config.clone());
        let task = tokio::spawn(async move {
            loop {
                requests.notified().await;
                // Reload the site first, so that one reload can remove a port and its interface.
                reload_site(&config).await;
                reload_node_file(&interfaces).await;
            }
        });
        Self { requested, task }
    }

    /// Starts a reload, or queues one after the reload in progress.
    pub(super) fn request_reload(&self) {
        self.requested.notify_one();
    }

    pub(super) fn stop(&self) {
        self.task.abort();
    }
}

fn sighup_request<T: Default>() -> Request<T> {
    let mut request = Request::new(T::default());
    request.extensions_mut().insert(Caller::local("SIGHUP"));
    request
}

async fn reload_site(config: &ConfigService) {
    match config.reload(sighup_request()).await {
        Ok(done) => tracing::info!(revision = done.get_ref().revision, "the site file is loaded"),
        Err(status) => tracing::error!(error = status.message(), "the site file is not loaded"),
    }
}

async fn reload_node_file(interfaces: &InterfaceService) {
    match interfaces.reload_interfaces(sighup_request()).await {
        Ok(done) => {
            let changed_interfaces = done.get_ref().changes.len();
            tracing::info!(changed_interfaces, "the node file is loaded");
        }
        Err(status) => tracing::error!(error = status.message(), "the node file is not loaded"),
    }
}
