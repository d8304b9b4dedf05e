//! `sluice-witness`: a cluster member that votes but does not forward. As the third voter, it lets a two-gateway
//! cluster survive the loss of one.
//!
//! The witness runs only the cluster member and the API on a local socket: no DPDK, site file or workers.
//! `sluice --endpoints unix:PATH cluster join TOKEN` adds it to a cluster.

use std::collections::BTreeSet;
use std::fs::{DirBuilder, File, TryLockError};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::ops::ControlFlow;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bridge_model::catalog::condition::{Reason, Severity};
use bridge_model::preflight::lint::{Line, Lint};
use bridge_model::replicated::{MAX_ADDRESSES, MemberRole, Replicated, WallTime};
use bridge_model::text::escape_lines;
use bridge_model::topology::{ObjectRef, Topology, VlanSet};
use bridge_model::types::{Name, Revision};
use clap::Parser;
use cluster_raft::node::Timing;
use failover::coverage::VlanCondition;
use parking_lot::Mutex;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};
use tokio::signal::unix::{SignalKind, signal};
use tonic::service::Routes;

use crate::api::{Api, Listener, LocalHost, condition};
use crate::control_socket::{self, SocketError};
use crate::host::reset::{self, ResetError};
use crate::host::{Cluster, Options};
use crate::metrics::{self, MemberMetrics, Scrape};

/// How long requests in progress may take to finish at shutdown.
const GRACE: Duration = Duration::from_secs(3);

/// The file in the state folder that a running witness locks. The lock of the store is free while that is damaged.
const LOCK: &str = "lock";

/// A member of a Sluice cluster that votes and forwards nothing.
#[derive(Debug, Parser)]
#[command(name = "sluice-witness", version)]
struct Arguments {
    /// Name of this member, unique in the cluster.
    #[arg(long, required_unless_present = "reset_cluster")]
    name: Option<Name>,
    /// Directory for the store, keys and the audit log.
    #[arg(long, value_name = "DIR", default_value = "/var/lib/sluice-witness")]
    state: PathBuf,
    /// Address to listen on for other members. Repeat it for each management network.
    #[arg(long, value_name = "ADDRESS:PORT", required_unless_present = "reset_cluster")]
    listen: Vec<SocketAddr>,
    /// Address at which other members reach this host, if it differs from --listen. May be repeated.
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Vec<String>,
    /// Local socket of the API.
    #[arg(long, value_name = "PATH", default_value = "/run/sluice-witness/sluice.sock")]
    socket: PathBuf,
    /// Address to serve /metrics on for Prometheus, without TLS or authentication [default: none].
    #[arg(long, value_name = "ADDRESS:PORT")]
    metrics_listen: Option<SocketAddr>,
    /// Make the stopped witness forget its cluster, and exit. Its store and keys are renamed, not deleted.
    #[arg(long)]
    reset_cluster: bool,
}

/// The entry point of `sluice-witness`. It is in the library so that the async code shared with the daemon is compiled
/// only once.
pub fn main() -> ExitCode {
    let arguments: Arguments = match crate::command_line::parse() {
        ControlFlow::Continue(arguments) => arguments,
        ControlFlow::Break(exit) => return exit,
    };
    let result = match arguments.name.clone() {
        Some(name) if !arguments.reset_cluster => run(name, arguments),
        _ => reset_cluster(&arguments.state).map_err(|why| why.to_string()),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            // If stderr is closed, the exit code still reports the failure.
            let _ = writeln!(io::stderr(), "sluice-witness: {}", escape_lines(&why));
            ExitCode::FAILURE
        }
    }
}

fn reset_cluster(state: &Path) -> Result<(), ResetError> {
    let _lock = reset::lock(&state.join(LOCK))?;
    if !state.exists() {
        return Err(ResetError::NoState(state.to_owned()));
    }
    let report = reset::run(state, None, wall())?;
    // If stdout is closed, the exit code still reports the result.
    let _ = writeln!(io::stdout(), "{report}");
    Ok(())
}

/// Keeps other members and resets out of the state folder until the result is dropped.
fn lock_state(state: &Path) -> Result<File, TryLockError> {
    DirBuilder::new().recursive(true).mode(0o700).create(state).map_err(TryLockError::Error)?;
    let path = state.join(LOCK);
    let file = File::open(&path).or_else(|_| File::create(&path)).map_err(TryLockError::Error)?;
    file.try_lock()?;
    Ok(file)
}

fn run(name: Name, arguments: Arguments) -> Result<(), String> {
    let _log = crate::logging::start();
    check_addresses("--listen", &arguments.listen)?;
    check_addresses("--advertise", &arguments.advertise)?;
    if arguments.advertise.is_empty()
        && let Some(wildcard) =
            arguments.listen.iter().find(|address| address.ip().is_unspecified())
    {
        return Err(format!(
            "--listen {wildcard}: members cannot reach that address: give a reachable one with --advertise HOST:PORT"
        ));
    }
    if let Some(address) = arguments.metrics_listen
        && (address.port() == 0 || arguments.listen.contains(&address))
    {
        return Err(format!(
            "--metrics-listen {address}: give the metrics a port of their own, such as 7480"
        ));
    }
    let (state, lock) = (arguments.state.display(), lock_state(&arguments.state));
    match &lock {
        Ok(_) => {}
        Err(TryLockError::WouldBlock) => {
            return Err(format!(
                "--state {state}: a running member holds this folder: stop it, or give the witness a folder of its own"
            ));
        }
        // A witness also starts on a full or read-only disk, and reports it.
        Err(TryLockError::Error(error)) => {
            tracing::warn!(%error, %state, "cannot lock the state folder");
        }
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}"))?;
    runtime.block_on(serve(name, arguments))
}

fn check_addresses<T: Ord + std::fmt::Display>(flag: &str, addresses: &[T]) -> Result<(), String> {
    let (count, mut seen) = (addresses.len(), BTreeSet::new());
    if count > MAX_ADDRESSES {
        return Err(format!(
            "{flag} is given {count} times: give at most {MAX_ADDRESSES} addresses"
        ));
    }
    let repeated = addresses.iter().find(|address| !seen.insert(*address));
    repeated.map_or(Ok(()), |address| Err(format!("{flag} {address} is given twice: remove one")))
}

async fn serve(name: Name, arguments: Arguments) -> Result<(), String> {
    let stopped = stop_signals().map_err(|error| format!("cannot wait for signals: {error}"))?;
    let socket = arguments.socket.clone();
    let (listener, _socket_file) =
        control_socket::listen(&socket, None).map_err(|error| match error {
            SocketError::NotASocket { .. } => format!("--socket {}: {error}", socket.display()),
            SocketError::Io { source, .. } => {
                format!("cannot listen at {}: {source}", socket.display())
            }
        })?;
    let options = Options {
        name,
        role: MemberRole::Witness,
        version: env!("CARGO_PKG_VERSION").to_owned(),
        directory: arguments.state,
        listen: arguments.listen,
        advertise: arguments.advertise,
        first_site: Arc::new(Topology::default()),
        wall: Arc::new(wall),
        seed: rand::random(),
        timing: Timing::default(),
    };
    let cluster = Cluster::start(options).await.map_err(|error| error.to_string())?;
    if let Some(address) = arguments.metrics_listen {
        let source = WitnessMetrics(MemberMetrics::new(cluster.clone()));
        tokio::spawn(metrics::serve(address, Arc::new(source)));
    }
    let audit = cluster.audit();
    let host = Arc::new(Witness { cluster: cluster.clone(), lint: Mutex::default() });
    let api = Api::new(Arc::new(cluster.clone()), host, audit.clone(), |_| Routes::default(), &[])
        .await
        .map_err(|error| format!("cannot serve the API: {error}"))?;
    let server = api
        .serve(Listener::Local(listener))
        .map_err(|error| format!("cannot serve at {}: {error}", socket.display()))?;
    tracing::info!(socket = %socket.display(), "serving");
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!(%error, "cannot notify systemd");
    }
    stopped.await;
    tracing::info!("stopping");
    server.stop(GRACE).await;
    cluster.stop().await;
    if let Some(audit) = audit {
        audit.flush(GRACE);
    }
    Ok(())
}

fn stop_signals() -> io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[expect(clippy::disallowed_methods, reason = "this is where the program reads the clock")]
fn wall() -> WallTime {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The metrics of a witness, which are only those common to all members.
struct WitnessMetrics(MemberMetrics);

impl metrics::Source for WitnessMetrics {
    fn scrape(&self, _vlans: &VlanSet) -> Scrape {
        self.0.scrape()
    }

    fn note_unserved(&self, why: Option<String>) {
        if let Some(why) = why {
            tracing::warn!("--metrics-listen: {why}; the witness keeps trying");
        }
    }
}

/// A host without workers. It has nothing to compile, so only the gate checks its changes.
#[derive(Debug)]
struct Witness {
    cluster: Cluster,
    /// The findings about the site that a client last read or proposed.
    lint: Mutex<Lint>,
}

#[tonic::async_trait]
impl LocalHost for Witness {
    async fn check(&self, _site: Arc<Topology>, _overwrites: bool) -> Result<Vec<String>, Failure> {
        Ok(Vec::new())
    }

    fn lints(&self, before: &Topology, after: &Topology) -> [Arc<Lint>; 2] {
        let mut lint = self.lint.lock();
        [before, after].map(|site| {
            *lint = lint.follow(site);
            Arc::new(lint.clone())
        })
    }

    fn offer_text(&self, _site: &Topology, _text: String) {}

    async fn programmed(&self, revision: Revision, limit: Duration) -> bool {
        let mut states = self.cluster.follow();
        let reached = states.wait_for(|state| state.revision >= revision);
        matches!(tokio::time::timeout(limit, reached).await, Ok(Ok(_)))
    }

    async fn site_file(&self, _current: Arc<Replicated>) -> Result<(Topology, String), Failure> {
        Err(Failure::new(
            ErrorReason::SiteFileMissing,
            "a witness has no site file: ask a gateway to reload its own",
        ))
    }

    fn applied(&self) -> Revision {
        self.cluster.state().revision
    }

    fn conditions(&self) -> Vec<v1::Condition> {
        let all = self.cluster.coverage().conditions().into_iter();
        let faults = all.filter(|one| one.reason.severity() > Severity::Info);
        let to_wire = |one: VlanCondition| {
            let general = condition(one.reason, one.object(), one.message);
            v1::Condition { remedy: one.remedy.unwrap_or(general.remedy), ..general }
        };
        faults.map(to_wire).collect()
    }

    fn conditions_of(&self, objects: &[ObjectRef]) -> Vec<v1::Condition> {
        let mut lint = self.lint.lock();
        *lint = lint.follow(&self.cluster.state().topology);
        let warnings = objects.iter().flat_map(|object| lint.warnings.about(object));
        let warnings = warnings.map(Line::from).map(|Line { object, message, remedy }| {
            v1::Condition { remedy, ..condition(Reason::ConfigWarning, object, message) }
        });
        self.conditions().into_iter().chain(warnings).collect()
    }

    fn effective_mtu(&self, _bridge: &Name) -> Option<u32> {
        None
    }
}
