//! Serves the cluster's and the gateway's API services on the local socket and, if the node file enables it, on a
//! remote address.

mod activity;
mod change_notes;
pub mod cluster_agent;
pub mod forwarding;
pub mod interfaces;
pub mod local_host;
pub mod metrics;
mod newest_state;
pub mod recovery;
mod reload;
pub mod service;

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::sync::Arc;
use std::time::Duration;

use cluster::api::{Api, ApiServer, ConfigService, Listener};
use cluster::host::Cluster;
use proto::v1::gateway_capture_server::GatewayCaptureServer;
use proto::v1::gateway_counters_server::GatewayCountersServer;
use proto::v1::gateway_events_server::GatewayEventsServer;
use proto::v1::gateway_fabric_server::GatewayFabricServer;
use proto::v1::gateway_interfaces_server::GatewayInterfacesServer;
use proto::v1::gateway_lags_server::GatewayLagsServer;
use proto::v1::gateway_ping_server::GatewayPingServer;
use proto::v1::gateway_recovery_server::GatewayRecoveryServer;
use proto::v1::gateway_state_server::GatewayStateServer;
use proto::v1::gateway_suppression_server::GatewaySuppressionServer;
use proto::v1::gateway_trace_server::GatewayTraceServer;
use tonic::service::Routes;

use crate::api::interfaces::{Configured, InterfaceService, Registry};
use crate::api::local_host::Local;
use crate::api::reload::Reloader;
use crate::api::service::{
    CaptureService, CounterService, EventService, FabricService, LagService, PingService,
    RecoveryService, StateService, SuppressionService, TraceService,
};
use crate::control::ControlHandle;
use crate::state::Shared;

/// Names of the gateway's gRPC services.
const SERVICES: [&str; 11] = [
    "sluice.v1.GatewayCapture",
    "sluice.v1.GatewayState",
    "sluice.v1.GatewayEvents",
    "sluice.v1.GatewayFabric",
    "sluice.v1.GatewayInterfaces",
    "sluice.v1.GatewaySuppression",
    "sluice.v1.GatewayTrace",
    "sluice.v1.GatewayCounters",
    "sluice.v1.GatewayLags",
    "sluice.v1.GatewayPing",
    "sluice.v1.GatewayRecovery",
];
/// Retry interval for a remote listener that cannot start yet. Short, because clients use the API right after joining
/// the host to a cluster.
const RETRY: Duration = Duration::from_millis(200);

/// Handle of the running API servers.
#[derive(Debug)]
pub struct ApiHandle {
    reloader: Reloader,
    local: ApiServer,
    remote: tokio::task::JoinHandle<()>,
}

/// Dependencies of the API services.
#[derive(Debug)]
pub struct Parts {
    pub shared: Arc<Shared>,
    /// The control thread, which runs MAC flushes.
    pub control: ControlHandle,
    /// Access to this host for the cluster's services.
    pub local: Arc<Local>,
    pub cluster: Cluster,
    /// The interfaces that the host started with.
    pub configured: Configured,
    /// State of forced forwarding without the other members.
    pub recovery: Arc<recovery::Recovery>,
}

/// Serves the API on `socket`, and to remote clients at `address`. Call it within the runtime.
///
/// # Errors
/// The local socket cannot be used. Failure to serve remote clients is not an error: it becomes a condition and is
/// retried, since certificates may arrive later.
pub async fn serve(
    parts: Parts,
    address: Option<SocketAddr>,
    socket: UnixListener,
) -> io::Result<ApiHandle> {
    let Parts { shared, control, local, cluster, configured, recovery } = parts;
    let registry = Arc::new(Registry::new(Arc::clone(&shared), control.clone(), configured));
    let readers = Arc::clone(&shared);
    let routes = |config: &ConfigService| {
        let trace = TraceService::new(Arc::clone(&readers));
        let events = EventService::new(Arc::clone(&readers), config.clone());
        let capture = CaptureService::new(Arc::clone(&readers), config.clone());
        let suppression = SuppressionService::new(Arc::clone(&readers), config.clone());
        let counters = CounterService::new(Arc::clone(&readers), config.clone());
        let fabric = FabricService::new(Arc::clone(&readers), config.clone());
        let recovery = RecoveryService::new(recovery, config.clone());
        let lags = LagService::new(Arc::clone(&readers));
        let ping = PingService::new(Arc::clone(&readers), config.clone());
        let state = StateService::new(readers, control, config.clone(), Arc::clone(&registry));
        let interfaces = InterfaceService::new(Arc::clone(&registry), config.clone());
        cluster::add_services!(
            Routes::default(),
            GatewayStateServer::new(state),
            GatewayEventsServer::new(events),
            GatewayCaptureServer::new(capture),
            GatewayCountersServer::new(counters),
            GatewayFabricServer::new(fabric),
            GatewayLagsServer::new(lags),
            GatewayPingServer::new(ping),
            GatewayRecoveryServer::new(recovery),
            GatewayInterfacesServer::new(interfaces),
            GatewaySuppressionServer::new(suppression),
            GatewayTraceServer::new(trace),
        )
    };
    let audit = cluster.audit();
    let api = Api::new(Arc::new(cluster.clone()), local, audit, routes, &SERVICES).await?;
    let reloader = Reloader::spawn(api.config().clone(), registry);
    let remote_api = api.clone();
    let remote = tokio::spawn(async move {
        let Some(address) = address else { return };
        let server = loop {
            let why = match listen(&cluster, address) {
                Ok(listener) => match remote_api.serve(listener) {
                    Ok(server) => break server,
                    Err(error) => error.to_string(),
                },
                Err(why) => why,
            };
            shared.observed.lock().api_error = Some(why);
            tokio::time::sleep(RETRY).await;
        };
        shared.observed.lock().api_error = None;
        tracing::info!(%address, "the API is served to remote clients");
        server.ended().await;
    });
    Ok(ApiHandle { local: api.serve(Listener::Local(socket))?, remote, reloader })
}

/// Binds the TLS listener for remote clients. The error says why it cannot start yet.
fn listen(cluster: &Cluster, address: SocketAddr) -> Result<Listener, String> {
    let tls = cluster.api_tls(address).map_err(|failure| failure.message)?;
    let listener = TcpListener::bind(address).map_err(|error| {
        format!("cannot listen at {address} (`api.listen` in the node file): {error}")
    })?;
    Ok(Listener::Remote { listener, tls, refusals: Arc::default() })
}

impl ApiHandle {
    /// Rereads the site file and the node file, on SIGHUP.
    pub fn reload(&self) {
        self.reloader.request_reload();
    }

    /// Stops accepting requests, and waits up to `limit` for those in progress.
    pub async fn stop(self, limit: Duration) {
        self.reloader.stop();
        // Remote clients see the connection close and reconnect.
        self.remote.abort();
        self.local.stop(limit).await;
    }
}
