//! Keeps a member that does not know the site from answering as if the site were empty, or older than the one it runs.
//!
//! [`AccessControl`](super::caller::AccessControl) sends every call through [`require`], so a new method needs the site
//! until it is listed here.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::time::{Instant, sleep};

use super::{Backend, LocalHost};

/// How long a call waits for a member that is starting or has just joined.
const PATIENCE: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The services and methods that concern only the host itself. They diagnose and repair a member without a site.
const OF_THE_HOST: [&str; 12] = [
    "/sluice.v1.GatewayCapture/",
    "/sluice.v1.GatewayCluster/GetCluster",
    "/sluice.v1.GatewayCluster/JoinCluster",
    "/sluice.v1.GatewayCounters/",
    "/sluice.v1.GatewayCredentials/GetCredentials",
    "/sluice.v1.GatewayFabric/",
    "/sluice.v1.GatewayInterfaces/",
    "/sluice.v1.GatewayPing/",
    "/sluice.v1.GatewayReadiness/GetHostReadiness",
    "/sluice.v1.GatewayRecovery/",
    "/sluice.v1.GatewayState/FlushMacs",
    "/sluice.v1.GatewaySuppression/",
];

/// The methods that can answer with the site that runs.
const EXPORTS: [&str; 2] =
    ["/sluice.v1.GatewayConfig/Export", "/sluice.v1.GatewayConfig/ExportStream"];

/// The site to export: the stored one, unless the store trails the one that runs.
pub(super) fn newest(backend: &dyn Backend, host: &dyn LocalHost) -> (Revision, Arc<Topology>) {
    check(backend, host).err().and_then(|_| host.running()).unwrap_or_else(|| {
        let state = backend.state();
        (state.revision, Arc::clone(&state.topology))
    })
}

/// Fails with the cause if `method` needs the site and this member does not know it.
pub(super) async fn require(
    backend: &dyn Backend,
    host: &dyn LocalHost,
    method: &str,
) -> Result<(), Failure> {
    if OF_THE_HOST.iter().any(|prefix| method.starts_with(prefix)) {
        return Ok(());
    }
    let deadline = Instant::now() + PATIENCE;
    loop {
        match check(backend, host) {
            Err(_) if backend.outage_reason().is_none() && Instant::now() < deadline => {
                sleep(POLL_INTERVAL).await;
            }
            // A diverged member never catches up, and may run the only copy of some changes.
            Err(_)
                if EXPORTS.contains(&method)
                    && backend.known_state().is_ok()
                    && host.running().is_some() =>
            {
                return Ok(());
            }
            verdict => return verdict,
        }
    }
}

fn check(backend: &dyn Backend, host: &dyn LocalHost) -> Result<(), Failure> {
    // Read the running revision first, so that a change in between cannot make it the newer one.
    let running = host.applied();
    let stored = backend.known_state()?.revision;
    if stored >= running {
        return Ok(());
    }
    // After a crash the store does not know that its last entries are committed, and the host runs its site file.
    let status = backend.status();
    if status.leader.is_some() && status.applied_index >= status.last_index {
        return Ok(());
    }
    let message = format!(
        "{} does not know the site: it runs revision {running} from its site file, but its store \
         stays at revision {stored} until a leader confirms the rest. Ask another member, or run \
         `sluice export`",
        backend.options().name
    );
    Err(Failure::new(ErrorReason::NoLeader, message))
}
