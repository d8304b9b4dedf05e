//! The API of this host: the cluster's services and ours, on the local socket and, if the node file asks
//! for it, on a remote address.

mod change_notes;
pub mod cluster_agent;
pub mod forwarding;
pub mod interfaces;
pub mod local_host;
pub mod metrics;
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
use proto::v1::gateway_recovery_server::GatewayRecoveryServer;
use proto::v1::gateway_state_server::GatewayStateServer;
use proto::v1::gateway_suppression_server::GatewaySuppressionServer;
use proto::v1::gateway_trace_server::GatewayTraceServer;
use tonic::service::Routes;

use crate::api::interfaces::{Configured, InterfaceService, Registry};
use crate::api::local_host::Local;
use crate::api::reload::Reloader;
use crate::api::service::{
    CaptureService, CounterService, EventService, FabricService, LagService, RecoveryService,
    StateService, SuppressionService, TraceService,
};
use crate::control::ControlHandle;
use crate::state::Shared;

/// The names of our services.
const SERVICES: [&str; 10] = [
    "sluice.v1.GatewayCapture",
    "sluice.v1.GatewayState",
    "sluice.v1.GatewayEvents",
    "sluice.v1.GatewayFabric",
    "sluice.v1.GatewayInterfaces",
    "sluice.v1.GatewaySuppression",
    "sluice.v1.GatewayTrace",
    "sluice.v1.GatewayCounters",
    "sluice.v1.GatewayLags",
    "sluice.v1.GatewayRecovery",
];
/// How often a remote listener that cannot be served yet is tried again: whoever has made the host a
/// member of a cluster goes on with the API at once.
const RETRY: Duration = Duration::from_millis(200);

/// The API while it is served.
#[derive(Debug)]
pub struct Served {
    reloader: Reloader,
    local: ApiServer,
    remote: tokio::task::JoinHandle<()>,
}

/// What the API needs.
#[derive(Debug)]
pub struct Parts {
    /// What readers see.
    pub shared: Arc<Shared>,
    /// Where flushes are asked for.
    pub control: ControlHandle,
    /// This host, for the cluster's services.
    pub local: Arc<Local>,
    /// The cluster.
    pub cluster: Cluster,
    /// The interfaces that the host has started with.
    pub configured: Configured,
    /// Forwarding without the other members.
    pub recovery: Arc<recovery::Recovery>,
}

/// Serves the API on `socket`, and to remote clients at `address`. Call it within the runtime.
///
/// # Errors
/// The local socket cannot be used. That remote clients cannot be served is no error: it is shown as a
/// condition, and tried again, since certificates may come later.
pub async fn serve(
    parts: Parts,
    address: Option<SocketAddr>,
    socket: UnixListener,
) -> io::Result<Served> {
    let Parts { shared, control, local, cluster, configured, recovery } = parts;
    let registry = Arc::new(Registry::new(Arc::clone(&shared), control.clone(), configured));
    let looked_at = Arc::clone(&shared);
    let routes = |config: &ConfigService| {
        let trace = TraceService::new(Arc::clone(&looked_at));
        let events = EventService::new(Arc::clone(&looked_at), config.clone());
        let capture = CaptureService::new(Arc::clone(&looked_at), config.clone());
        let suppression = SuppressionService::new(Arc::clone(&looked_at), config.clone());
        let counters = CounterService::new(Arc::clone(&looked_at), config.clone());
        let fabric = FabricService::new(Arc::clone(&looked_at), config.clone());
        let recovery = RecoveryService::new(recovery, config.clone());
        let lags = LagService::new(Arc::clone(&looked_at));
        let state = StateService::new(looked_at, control, config.clone(), Arc::clone(&registry));
        let interfaces = InterfaceService::new(Arc::clone(&registry), config.clone());
        Routes::new(GatewayStateServer::new(state))
            .add_service(GatewayEventsServer::new(events))
            .add_service(GatewayCaptureServer::new(capture))
            .add_service(GatewayCountersServer::new(counters))
            .add_service(GatewayFabricServer::new(fabric))
            .add_service(GatewayLagsServer::new(lags))
            .add_service(GatewayRecoveryServer::new(recovery))
            .add_service(GatewayInterfacesServer::new(interfaces))
            .add_service(GatewaySuppressionServer::new(suppression))
            .add_service(GatewayTraceServer::new(trace))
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
            shared.observed.lock().unserved = Some(why);
            tokio::time::sleep(RETRY).await;
        };
        shared.observed.lock().unserved = None;
        tracing::info!(%address, "the API is served to remote clients");
        server.ended().await;
    });
    Ok(Served { local: api.serve(Listener::Local(socket))?, remote, reloader })
}

/// A listener for remote clients, or why there cannot be one yet.
fn listen(cluster: &Cluster, address: SocketAddr) -> Result<Listener, String> {
    let tls = cluster.api_tls(address).map_err(|failure| failure.message)?;
    let listener = TcpListener::bind(address).map_err(|error| {
        format!("cannot listen at {address} (`api.listen` in the node file): {error}")
    })?;
    Ok(Listener::Remote { listener, tls, refusals: Arc::default() })
}

impl Served {
    /// Has the site file and the node file read again, because a signal asks for it.
    pub fn reload(&self) {
        self.reloader.ask();
    }

    /// Stops taking requests, and lets those in progress end for as long as `limit`.
    pub async fn stop(self, limit: Duration) {
        self.reloader.stop();
        // Remote clients see the connection end, and come back.
        self.remote.abort();
        self.local.stop(limit).await;
    }
}
