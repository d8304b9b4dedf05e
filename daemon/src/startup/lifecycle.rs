//! Process lifecycle: startup, readiness, signals, the systemd watchdog and shutdown.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::MemberRole;
use cluster::host::{Cluster, Options};
use cluster::node::Timing;
use failover::claims::Setting;
use failover::gateway::{self, Event, Gateway};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::{Interval, MissedTickBehavior, interval};

use crate::api::cluster_agent::Agent;
use crate::api::local_host::Local;
use crate::api::recovery::Recovery;
use crate::api::{self, ApiHandle};
use crate::drivers::fabric;
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::kernel_taps;
use crate::drivers::link_watchdog::LinkWatchdog;
use crate::drivers::mac_sync;
use crate::drivers::recent_macs;
use crate::drivers::site_store::CLUSTER_FOLDER;
use crate::drivers::stored_macs;
use crate::startup::control_socket;
use crate::startup::engine::{self, Engine};
use crate::startup::exit::{Exit, FatalError};
use crate::startup::{node_file, systemd};
use crate::state::Shared;
use crate::state::events::{self, EventType};
use crate::state::ports::PortState;
use crate::status::{STALLED, certificates};

/// Grace period for requests in progress after SIGTERM.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(1);
/// How long startup waits for the cluster's first revision.
const FIRST_REVISION: Duration = Duration::from_secs(5);
/// Interval at which the systemd status line is updated.
const STATUS: Duration = Duration::from_secs(2);

fn error(why: &impl ToString) -> FatalError {
    FatalError::new(Exit::Error, why)
}

/// Runs the gateway of the node file until it is asked to stop.
///
/// # Errors
/// The daemon could not start.
pub fn run(node_path: &Path) -> Result<(), FatalError> {
    let mut link_watchdog = LinkWatchdog::start().map_err(|why| error(&why))?;
    let configured = node_file::read(node_path)?;
    let engine = Engine::start(node_path, &configured)?;
    if let Err(why) = rte_rs::lock_code() {
        tracing::warn!(%why, "cannot lock the program's code in memory, so a takeover may wait for the disk: allow sluiced to lock memory (LimitMEMLOCK=infinity)");
    }
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .thread_name("sluice-api")
        .enable_all()
        .build()
        .map_err(|why| error(&why))?;
    link_watchdog
        .follow(Arc::clone(&engine.shared), Arc::clone(&engine.leases), engine.links.clone())
        .map_err(|why| error(&why))?;
    // Install the handlers before announcing readiness, so that SIGTERM always causes a clean stop.
    let signals = runtime.block_on(async { Signals::listen() })?;
    let (listener, socket) =
        control_socket::listen(&engine.listeners.socket, engine.listeners.group.as_deref())
            .map_err(|why| error(&why))?;
    runtime.block_on(async {
        let (shared, keeper) = (Arc::clone(&engine.shared), Arc::clone(&engine.leases));
        let recovery = Recovery::start(shared, keeper, &engine.listeners.state);
        let cluster = Cluster::start(options(&engine)?).await.map_err(|why| error(&why))?;
        tokio::spawn(stored_macs::run(Arc::clone(&engine.shared), cluster.clone()));
        let local = Arc::new(Local::new(
            Arc::clone(&engine.shared),
            engine.control.clone(),
            engine.files.clone(),
            Arc::clone(&engine.leases),
        ));
        let mac_sync_thread = mac_sync::spawn(Arc::clone(&engine.shared), cluster.clone())
            .map_err(|why| error(&why))?;
        let controller = fabric::spawn(Arc::clone(&engine.shared)).map_err(|why| error(&why))?;
        recent_macs::start(&engine.shared, &cluster, &engine.listeners.state)
            .map_err(|why| error(&why))?;
        let first = follow(&engine, &cluster, &local);
        // Time out, so that an unresponsive cluster blocks neither forwarding nor the API.
        let _ = tokio::time::timeout(FIRST_REVISION, first).await;
        if let Some(heartbeat_thread) = cluster.heartbeat_thread() {
            engine.leases.attach(heartbeat_thread, engine.control.thread());
        }
        let parts = api::Parts {
            shared: Arc::clone(&engine.shared),
            control: engine.control.clone(),
            local: Arc::clone(&local),
            cluster: cluster.clone(),
            configured,
            recovery,
        };
        let served =
            api::serve(parts, engine.listeners.api, listener).await.map_err(|why| error(&why))?;
        if let Some(address) = engine.listeners.metrics {
            tokio::spawn(api::metrics::serve(address, Arc::clone(&engine.shared), cluster.clone()));
        }
        kernel_taps::start(&engine.shared, &engine.listeners.state).map_err(|why| error(&why))?;
        let line = status_line(&engine.shared);
        tracing::info!(socket = %engine.listeners.socket.display(), status = line, "ready");
        systemd::ready(&line);
        run_until_signal(&engine.shared, &served, signals).await;
        systemd::stopping();
        controller.prepare_to_stop();
        drain(&engine.leases).await;
        served.stop(SHUTDOWN_GRACE).await;
        drop((mac_sync_thread, controller));
        cluster.stop().await;
        Ok(())
    })?;
    drop(socket);
    drop(runtime);
    drop(link_watchdog);
    log_accounting(&engine.stop());
    Ok(())
}

/// Hands this host's VLANs over to other hosts, if there are any, before shutdown.
async fn drain(leases: &LeaseKeeper) {
    loop {
        if let Some(gateway::Exit { after, is_handed_over }) = leases.enter(Gateway::stop) {
            if !is_handed_over {
                tracing::warn!("no new assignment has moved the VLANs of this host");
            }
            tokio::time::sleep(after).await;
            break;
        }
        tokio::time::sleep(failover::Timing::REVIEW).await;
    }
    leases.handle(Event::Set(Setting::Leaving));
    while !leases.with_gateway(Gateway::has_left) {
        tokio::time::sleep(failover::Timing::REVIEW).await;
    }
}

/// Builds this host's cluster options.
fn options(engine: &Engine) -> Result<Options, FatalError> {
    let (shared, listeners) = (&engine.shared, &engine.listeners);
    let clock = shared.clock;
    Ok(Options {
        name: shared.host.name.clone(),
        role: MemberRole::Gateway,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        directory: listeners.state.join(CLUSTER_FOLDER),
        listen: listeners.cluster.iter().flat_map(|cluster| cluster.listen.clone()).collect(),
        advertise: listeners.cluster.iter().flat_map(|cluster| cluster.advertise.clone()).collect(),
        first_site: Arc::clone(&shared.site().topology),
        wall: Arc::new(move || clock.wall()),
        seed: engine::random_seed()?,
        timing: Timing::default(),
    })
}

/// Spawns the tasks that follow the cluster. The future resolves when the first revision is in force.
fn follow(
    engine: &Engine,
    cluster: &Cluster,
    local: &Arc<Local>,
) -> impl Future<Output = ()> + use<> {
    let agent = Agent {
        cluster: cluster.clone(),
        control: engine.control.clone(),
        shared: Arc::clone(&engine.shared),
        leases: Arc::clone(&engine.leases),
        local: Arc::clone(local),
        file_is_copy: engine.file_is_copy,
        unstored_file: None,
        retry_in: None,
        unleased_since: None,
        members: BTreeMap::new(),
        probe_key_id: None,
        link_count: 0,
        idle_ticks: 0,
        is_held: false,
    };
    let (installed, first) = tokio::sync::oneshot::channel();
    tokio::spawn(agent.run(installed));
    tokio::spawn(api::forwarding::report(
        cluster.clone(),
        Arc::clone(&engine.shared),
        Arc::clone(&engine.leases),
    ));
    tokio::spawn(certificates::watch(cluster.clone(), Arc::clone(&engine.shared)));
    let control = engine.control.clone();
    async move {
        drop(first.await);
        control.await_file().await;
    }
}

/// Logs the final frame accounting.
fn log_accounting(total: &fwd::counters::Snapshot) {
    let sum = total.accounting();
    tracing::info!(
        received = sum.received,
        originated = sum.originated,
        copied = sum.copied,
        sent = sum.sent,
        consumed = sum.consumed,
        dropped = sum.dropped,
        difference = %sum.difference(),
        "stopped"
    );
}

/// The signals that the daemon handles.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Signals {
    fn listen() -> Result<Self, FatalError> {
        let listen = |kind| signal(kind).map_err(|why: std::io::Error| error(&why));
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            hang_up: listen(SignalKind::hangup())?,
        })
    }
}

/// Handles SIGHUP and systemd notifications until SIGTERM or SIGINT.
async fn run_until_signal(shared: &Shared, served: &ApiHandle, mut signals: Signals) {
    let mut status = every(STATUS);
    let mut watchdog = systemd::watchdog_period().map(every);
    let mut shown = String::new();
    loop {
        tokio::select! {
            _ = signals.terminate.recv() => break,
            _ = signals.interrupt.recv() => break,
            received = next(&mut signals.hang_up) => if received { served.reload() },
            _ = status.tick() => {
                let line = status_line(shared);
                if line != shown {
                    systemd::status(&line);
                    shown = line;
                }
            }
            () = tick(&mut watchdog) => if is_alive(shared) { systemd::alive() },
        }
    }
    shared.events.record(events::Event::new(
        EventType::HostStopping,
        "host",
        "sluiced was asked to stop",
    ));
}

async fn next(signal: &mut Signal) -> bool {
    signal.recv().await.is_some()
}

fn every(period: Duration) -> Interval {
    let mut interval = interval(period);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// Waits for the next tick, or forever if there is no interval.
async fn tick(interval: &mut Option<Interval>) {
    match interval {
        Some(interval) => drop(interval.tick().await),
        None => std::future::pending().await,
    }
}

/// Whether the workers and the control thread run. The watchdog of systemd restarts the daemon if either hangs.
fn is_alive(shared: &Shared) -> bool {
    shared.workers.iter().all(|worker| worker.silent_for().max(worker.observed_ago()) < STALLED)
}

/// Returns the line that `systemctl status` shows.
fn status_line(shared: &Shared) -> String {
    let site = shared.site();
    let forwarding = site.ports.iter().filter(|port| port.state == PortState::Forwarding).count();
    format!(
        "{forwarding} of {} ports forwarding, {} VLAN links, revision {}",
        site.ports.len(),
        site.topology.vlan_links.len(),
        site.revision
    )
}
