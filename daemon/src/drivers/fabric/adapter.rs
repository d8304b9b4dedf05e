//! Runs a control plane's adapter on its own thread, and restarts it when it fails.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::topology::ControlPlane;
use fabric::Session;
use pmd_config::node::OvsdbRemote;
use tokio::sync::oneshot;

use crate::state::Shared;

/// Delay before restarting a failed adapter.
const RESTART_DELAY: Duration = Duration::from_secs(1);

/// Runs one session of the adapter for the control plane `source`. Returns only on failure.
async fn run(source: ControlPlane, session: Session, shared: &Shared) -> Result<!, String> {
    match source {
        ControlPlane::Evpn => fabric_evpn::run(session, shared.host.frr_run_dir.clone())
            .await
            .map_err(|why| why.to_string()),
        // The control planes `none` and `api` have no adapter.
        ControlPlane::None | ControlPlane::Api => std::future::pending().await,
        ControlPlane::Ovsdb => {
            fabric_ovsdb::run(session, shared.host.ovsdb.iter().map(remote).collect()).await
        }
    }
}

fn remote(configured: &OvsdbRemote) -> fabric_ovsdb::Remote {
    match configured.clone() {
        OvsdbRemote::Unix(path) => fabric_ovsdb::Remote::Unix(path),
        OvsdbRemote::Tcp(address) => fabric_ovsdb::Remote::Tcp(address),
        OvsdbRemote::Ssl(address, [private_key, certificate, ca_cert]) => {
            let keys = fabric_ovsdb::Keys { private_key, certificate, ca_cert };
            fabric_ovsdb::Remote::Ssl(address, keys)
        }
    }
}

async fn keep_running(source: ControlPlane, shared: &Shared) {
    let hub = &shared.fabric.hub;
    while let Some(session) = hub.attach(source) {
        let Err(why) = run(source, session, shared).await;
        hub.with(|fabric| fabric.end_session(&why));
        tokio::time::sleep(RESTART_DELAY).await;
    }
}

/// Removes the state that a former control plane's adapter kept for its next start.
pub(super) fn clean_up(source: ControlPlane) {
    if source == ControlPlane::Evpn
        && let Err(why) = fabric_evpn::remove_mirror()
    {
        tracing::warn!(%why, "cannot remove the EVPN mirror, so FRR goes on advertising this host: run `ip link delete group 21324`");
    }
}

/// Handle of the adapter thread. Dropping it stops the thread.
pub(super) struct Adapter(Option<(oneshot::Sender<()>, JoinHandle<()>)>);

impl Adapter {
    pub(super) fn start(source: ControlPlane, shared: Arc<Shared>) -> std::io::Result<Self> {
        if source == ControlPlane::Api {
            return Ok(Self(None));
        }
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::Builder::new().name(format!("sluice-{}", source.name()));
        let thread = thread.spawn(move || {
            runtime.block_on(async {
                tokio::select! {
                    () = keep_running(source, &shared) => {}
                    _ = stopped => {}
                }
            });
        })?;
        Ok(Self(Some((stop, thread))))
    }
}

impl Drop for Adapter {
    fn drop(&mut self) {
        if let Some((stop, thread)) = self.0.take() {
            drop(stop);
            let _ = thread.join();
        }
    }
}
