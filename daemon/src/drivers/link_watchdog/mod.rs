//! The link watchdog: takes trunk links down when the daemon dies or stalls (redundancy rule 4, "fate sharing").
//!
//! A switch reroutes at once when a link goes down, whereas LACP needs three seconds to detect a silent host. A thread
//! of the daemon therefore sends a heartbeat with the links to watch, every few milliseconds, to a second process of
//! the same program (`watch`). That process takes the links down if the heartbeats stop, or if the `Channel` closes
//! without a shutdown message.
//!
//! The kernel closes a dead process's channel, taps, and memif and vhost-user connections, but frees its memory first,
//! which takes longer than a fail-over may. So the watchdog also checks whether a silent daemon has begun to exit, and
//! holds duplicates of those connections so that it can shut them down.
//!
//! On an MLAG, or where switches use this host for transit, a stalled process is treated as dead; elsewhere leases
//! cover stalls. An MLAG link goes down only while another host of the MLAG is alive, since a slow last link is better
//! than none. Connections and the routes of a tap cannot be restored, so they go down only when the daemon dies. The
//! watchdog cannot control a NIC that the kernel does not manage: see `nics`.

mod channel;
mod nics;

use std::collections::BTreeSet;
use std::os::unix::process::parent_id;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::text::Readable;
use bridge_model::topology::Lag;
use bridge_model::types::InterfaceId;
use failover::Host;
use failover::{Timing, transit};
use nix::sched::{sched_getaffinity, sched_setaffinity};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::Pid;
use rte_rs::KernelLink;

use crate::drivers::failover::LeaseKeeper;
use crate::state::Shared;
use crate::state::interface::Interface;
use channel::{Channel, Received};
use nics::NicLinks;

/// Command-line option that runs the program as the watchdog process.
const OPTION: &str = "--guard-carrier";

/// Interval between heartbeats of a host without a trunk. A new site ends the wait early.
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
/// Interval between rescans of the connections. Rescans are periodic because a peer may reconnect before its link is
/// seen to be down.
const RESCAN_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which the daemon is checked while a heartbeat is overdue.
const POLL: Duration = Duration::from_millis(2);

/// A set of kernel interface indexes, or of NICs' interface IDs.
type Links = BTreeSet<u32>;

/// The links under watch. All go down when the daemon dies. When it stalls, MLAG links that another host also serves go
/// down first, and transit links a little later.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct WatchedLinks {
    all: Links,
    shared: Links,
    transit: Links,
    /// Links to hold down because a worker is stalled.
    down: Links,
    /// Extra time that the site's fail-over timers add to every timeout.
    slack: Duration,
    /// The time until the next heartbeat.
    interval: Duration,
}

/// This host's trunk links, grouped by which process can take them down.
struct Trunks {
    /// Kernel interfaces, which the watchdog process can take down.
    kernel: WatchedLinks,
    /// NICs that only the daemon can take down.
    nics: WatchedLinks,
    /// Socket paths of the connected shared-memory trunks.
    connected: BTreeSet<PathBuf>,
}

impl Trunks {
    fn of(shared: &Shared, leases: &LeaseKeeper) -> Self {
        let (site, table) = (shared.site(), shared.interfaces.all());
        let timing = leases.timing();
        let mut kernel = WatchedLinks {
            slack: timing.slack,
            interval: IDLE_INTERVAL,
            ..WatchedLinks::default()
        };
        let (mut nics, mut connected) = (kernel.clone(), BTreeSet::new());
        let transit = transit::members(Host { topology: &site.topology, view: &site.view });
        for trunk in site.topology.trunks.values().filter(|trunk| trunk.admin.is_up()) {
            let hosts = site.topology.lag_of_trunk(trunk).map_or_default(Lag::hosts);
            let is_replaceable = hosts.iter().any(|host| {
                leases.with_gateway(|gateway| gateway.hears(host, &trunk.gateway_bridge))
            });
            let links = site.topology.links_of_trunk(trunk).iter();
            let mut here = links.filter(|link| link.host == shared.host.name).peekable();
            if here.peek().is_some() {
                kernel.interval = timing.watchdog_interval();
            }
            let interfaces = here.filter_map(|link| site.view.interface_id(&link.interface));
            for id in interfaces {
                let interface = table.get(id);
                let socket = interface.filter(|one| one.is_up()).and_then(Interface::socket);
                connected.extend(socket.map(PathBuf::from));
                let (watched, index) = match interface.and_then(Interface::kernel_index) {
                    Some(index) => (&mut kernel, index),
                    None if interface.is_some_and(Interface::is_nic) => (&mut nics, id.0.into()),
                    None => continue,
                };
                watched.all.insert(index);
                if interface.is_some_and(Interface::is_tap) {
                    continue;
                }
                if is_replaceable {
                    watched.shared.insert(index);
                } else if transit.contains(&id) {
                    watched.transit.insert(index);
                }
            }
        }
        Self { kernel, nics, connected }
    }
}

impl WatchedLinks {
    fn line(&self) -> String {
        let list =
            |links: &Links| links.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let Self { all, shared, transit: transit_links, down, slack, interval } = self;
        let lists = [all, shared, transit_links, down].map(list).join(" ");
        format!("{} {} {lists}", slack.as_millis(), interval.as_millis())
    }

    /// Parses the output of [`Self::line`]. Returns `None` for anything else.
    fn parse(line: &str) -> Option<Self> {
        let list = |text: &str| -> Option<Links> {
            text.split(',').filter(|part| !part.is_empty()).map(|part| part.parse().ok()).collect()
        };
        let mut words = line.split(' ');
        let mut time = || words.next()?.parse().ok().map(Duration::from_millis);
        let (slack, interval) = (time()?, time()?);
        let mut next = || list(words.next()?);
        let (all, shared, transit_links, down) = (next()?, next()?, next()?, next()?);
        Some(Self { all, shared, transit: transit_links, down, slack, interval })
    }

    /// Returns the links to take down after a stall of `silence`.
    fn links_to_drop(&self, silence: Duration, timeout: Duration) -> Links {
        let silence = silence.saturating_sub(self.slack);
        if silence < timeout {
            return Links::new();
        }
        let transit_links = self.transit.iter().filter(|_| silence >= Timing::WATCHDOG_TRANSIT);
        self.shared.iter().chain(transit_links).copied().collect()
    }
}

/// Message that the daemon sends on a clean shutdown.
const SHUTDOWN: &str = "bye";

/// The daemon's handle to the watchdog process.
#[derive(Debug)]
pub struct LinkWatchdog {
    process: Child,
    /// The channel to the watchdog process, kept here until the thread that sends heartbeats takes it.
    channel: Option<Channel>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl LinkWatchdog {
    /// Starts the watchdog process. Call before opening any device, or the process would inherit its sockets.
    ///
    /// # Errors
    /// The process cannot be spawned.
    pub fn start() -> std::io::Result<Self> {
        let (channel, far_end) = Channel::new()?;
        let process = Command::new("/proc/self/exe").arg(OPTION).stdin(far_end).spawn()?;
        Ok(Self { process, channel: Some(channel), stop: Arc::default(), thread: None })
    }

    /// Starts the thread that sends heartbeats and this host's trunk links to the watchdog. It also extends the transit
    /// deadline of `links` while all workers run.
    ///
    /// # Errors
    /// A thread cannot be spawned.
    pub fn follow(
        &mut self,
        shared: Arc<Shared>,
        leases: Arc<LeaseKeeper>,
        links: fwd_worker::Links,
    ) -> std::io::Result<()> {
        let Some(channel) = self.channel.take() else { return Ok(()) };
        // Move the watchdog off the workers' CPUs. It started before CPUs were assigned, and would otherwise interrupt
        // a worker at every heartbeat.
        if shared.workers.iter().any(|worker| worker.is_dedicated)
            && let Err(error) = share_affinity(self.process.id())
        {
            tracing::warn!(%error, "the link watchdog may run on the CPU of a worker");
        }
        let stopped = Arc::clone(&self.stop);
        let of_nics = Arc::clone(&shared);
        let mut nics = NicLinks::start(move |nic, link| set_nic(&of_nics, nic, link))?;
        let thread = std::thread::Builder::new().name("sluice-beat".to_owned());
        let thread = thread.spawn(move || {
            send_heartbeats(&shared, &leases, &links, &stopped, &channel, &mut nics);
            nics.stop();
        })?;
        self.thread = Some(thread);
        Ok(())
    }
}

impl Drop for LinkWatchdog {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.thread().unpark();
            // The join fails only if the thread panicked, and then there is nothing left to stop.
            let _ = thread.join();
        }
        // If the thread never started, no link is watched yet, so closing the channel is harmless.
        drop(self.channel.take());
        let mut waited = Duration::ZERO;
        while matches!(self.process.try_wait(), Ok(None)) {
            if waited >= Timing::WATCHDOG_SILENT {
                // If it resumed later, it could take down the links of the next daemon.
                tracing::warn!("the link watchdog is stuck: killing it");
                let _ = self.process.kill();
                return;
            }
            std::thread::sleep(POLL);
            waited += POLL;
        }
    }
}

/// Restricts all threads of a process to the CPUs of the calling thread.
fn share_affinity(process: u32) -> std::io::Result<()> {
    let cpus = sched_getaffinity(Pid::from_raw(0))?;
    for thread in std::fs::read_dir(format!("/proc/{process}/task"))? {
        if let Ok(id) = thread?.file_name().to_string_lossy().parse() {
            sched_setaffinity(Pid::from_raw(id), &cpus)?;
        }
    }
    Ok(())
}

fn set_nic(shared: &Shared, nic: u32, link: Link) {
    let interface =
        u16::try_from(nic).ok().and_then(|id| shared.interfaces.all().handle(InterfaceId(id)));
    let Some(interface) = interface else { return };
    let name = &interface.name;
    match (link, interface.set_link(link)) {
        (Link::Down, Ok(())) => {
            tracing::warn!(interface = %name, "a worker has stalled: link taken down");
        }
        (Link::Up, Ok(())) => {}
        (_, Err(error)) => {
            tracing::warn!(interface = %name, %error, "this link cannot follow a stalled worker");
        }
    }
}

/// Runs until `stop` is set. It outlasts the watchdog process, because it also takes down the NICs of a stalled worker.
fn send_heartbeats(
    shared: &Shared,
    leases: &LeaseKeeper,
    links: &fwd_worker::Links,
    stop: &AtomicBool,
    channel: &Channel,
    nic_links: &mut NicLinks,
) {
    let _ = rte_rs::request_realtime();
    let mut detectors: Vec<StallDetector> =
        shared.workers.iter().map(|_| StallDetector::default()).collect();
    let (mut was_down, mut were_connected) = (Links::new(), BTreeSet::new());
    let (mut slept, mut scanned) = (Duration::ZERO, Duration::ZERO);
    let mut was_unreachable = false;
    shared.site_changed.listen();
    while !stop.load(Ordering::Relaxed) {
        let Trunks { kernel: mut watched, mut nics, connected } = Trunks::of(shared, leases);
        let now = shared.now();
        let mut sent = Ok(());
        if connected != were_connected || now >= scanned + RESCAN_INTERVAL && !connected.is_empty()
        {
            sent = channel.send_connections(&connected);
            if sent.is_ok() {
                (were_connected, scanned) = (connected, now);
            }
        }
        for (detector, worker) in detectors.iter_mut().zip(&shared.workers) {
            let timeout =
                if worker.is_dedicated { Timing::WATCHDOG_STOPPED } else { Timing::WORKER_STALLED };
            let silence = detector.stalled_for(worker.last_iteration(), slept);
            watched.down.extend(watched.links_to_drop(silence, timeout));
            nics.down.extend(nics.links_to_drop(silence, timeout));
        }
        if links.has_transit_stalled() {
            // Carrier must not return while no BPDU passes, or the switch ports would open.
            watched.down.extend(&watched.transit);
            nics.down.extend(&nics.transit);
        }
        nic_links.hold_down(nics.down);
        // A worker that has not begun to run reports 0.
        let oldest = detectors.iter().map(|detector| detector.last_iteration).min();
        if let Some(oldest) = oldest.filter(|ticks| *ticks != 0) {
            links.extend_transit(oldest + leases.ticks(Timing::WATCHDOG_TRANSIT + watched.slack));
        }
        let error = channel.send_line(&watched.line()).and(sent).err();
        if was_unreachable != error.is_some() {
            was_unreachable = error.is_some();
            shared.observed.lock().watchdog_error = error.map(|error| error.to_string());
        }
        if watched.down != was_down {
            if was_down.is_empty() {
                tracing::warn!(
                    "a worker has stalled: taking down the links that other hosts can replace"
                );
            }
            was_down = watched.down;
        }
        if watched.interval == IDLE_INTERVAL {
            std::thread::park_timeout(IDLE_INTERVAL);
            slept = Duration::ZERO;
        } else {
            std::thread::sleep(watched.interval);
            slept = watched.interval;
        }
    }
    // This fails only if the watchdog is gone or stuck.
    let _ = channel.send_line(SHUTDOWN);
}

/// Detects a stalled worker by comparing its progress between heartbeats.
#[derive(Default)]
struct StallDetector {
    last_iteration: u64,
    /// The heartbeat intervals since the worker's last iteration. Unlike the clock, their sum ignores pauses of the
    /// whole machine.
    since: Duration,
}

impl StallDetector {
    fn stalled_for(&mut self, last_iteration: u64, slept: Duration) -> Duration {
        let has_progressed =
            std::mem::replace(&mut self.last_iteration, last_iteration) != last_iteration;
        self.since = if has_progressed { Duration::ZERO } else { self.since + slept };
        self.since
    }
}

/// Main loop of the watchdog process. Runs until the daemon shuts down cleanly or dies.
pub fn watch() {
    // Set the process name, or `top` shows it as "exe".
    let _ = nix::sys::prctl::set_name(c"sluice-guard");
    // Block the termination signals. Terminals and service managers send them to the whole process group, but the
    // watchdog must outlive the daemon. The log starts afterwards, so that its thread inherits the mask.
    let ends: SigSet = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP].into_iter().collect();
    let _ = ends.thread_block();
    let _log = cluster::logging::start();
    // Lock the code in memory, so that reacting to the daemon's death needs no disk read. The daemon warns if locking
    // is not permitted.
    let _ = rte_rs::lock_code();
    let _ = rte_rs::request_realtime();
    let daemon = parent_id();
    let (mut watched, mut far_end) = (WatchedLinks::default(), channel::FarEnd::new());
    let (mut silence, mut down) = (Duration::ZERO, Links::new());
    loop {
        let wait = if silence.is_zero() { watched.interval + POLL } else { POLL };
        let lost = match far_end.receive_line(wait) {
            Received::Line(line) if line == SHUTDOWN => return set(&down, KernelLink::set_up),
            Received::Line(line) => {
                silence = Duration::ZERO;
                watched = WatchedLinks::parse(&line).unwrap_or(watched);
                watched.down.clone()
            }
            Received::Timeout => {
                silence += wait;
                let timeout = match ProcessState::of(daemon) {
                    ProcessState::Exiting => break,
                    ProcessState::Stopped => Timing::WATCHDOG_STOPPED,
                    ProcessState::Other => Timing::WATCHDOG_SILENT,
                };
                let dropped = watched.links_to_drop(silence, timeout);
                // The daemon may have ended a bounce of these links just before it stalled.
                set(&(&dropped & &watched.down), KernelLink::set_down);
                &watched.down | &dropped
            }
            Received::Closed => break,
        };
        if lost != down {
            set(&lost.difference(&down).copied().collect(), KernelLink::set_down);
            set(&down.difference(&lost).copied().collect(), KernelLink::set_up);
            if !silence.is_zero() {
                tracing::warn!(
                    process = daemon,
                    silence = %Readable(silence),
                    "sluiced has stalled: links that other hosts can replace are down"
                );
            }
            down = lost;
        }
    }
    let has_connections = far_end.shut_connections();
    // Act and log only if something is watched. After a failed start nothing is, and the daemon reports its own error.
    if has_connections || !watched.all.is_empty() {
        set(&watched.all, KernelLink::set_down);
        tracing::error!(process = daemon, "sluiced is gone: the links of its trunks are down");
    }
}

/// The state of the daemon process, as read from `/proc`.
#[derive(Debug, PartialEq, Eq)]
enum ProcessState {
    /// The process is exiting. The kernel frees its memory before closing the channel, which is slow with a large MAC
    /// table.
    Exiting,
    /// The process is stopped by a signal or a debugger.
    Stopped,
    Other,
}

impl ProcessState {
    fn of(process: u32) -> Self {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
        Self::parse(&stat)
    }

    /// Parses the contents of `/proc/PID/stat`; see proc(5).
    fn parse(stat: &str) -> Self {
        /// `PF_EXITING`, and `PF_SIGNALED`, which is set during a core dump.
        const EXITING: u64 = 0x404;
        /// The SIGKILL bit in the mask of pending signals. The signal stays pending until the process is scheduled.
        const KILLED: u64 = 1 << (Signal::SIGKILL as u64 - 1);
        // The fields after the name, which may contain spaces: state, five numbers, flags, 21 numbers, pending signals.
        let mut rest = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let state = rest.next();
        let mut has = |skipped, bits: u64| {
            rest.nth(skipped)
                .and_then(|all| all.parse().ok())
                .is_some_and(|all: u64| all & bits != 0)
        };
        match state {
            _ if has(5, EXITING) || has(21, KILLED) => Self::Exiting,
            Some("T" | "t") => Self::Stopped,
            _ => Self::Other,
        }
    }
}

/// Applies `change` to each link, skipping those that no longer exist.
fn set(links: &Links, change: impl Fn(&KernelLink) -> Result<(), rte_rs::Errno>) {
    for link in links.iter().filter_map(|index| KernelLink::open(*index).ok()) {
        let _ = change(&link);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Stdio;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn watched_links_round_trip_through_a_line() {
        let (shared, transit_links, down) =
            (Links::from([17]), Links::from([4, 5]), Links::from([17]));
        let slack = Duration::from_millis(980);
        let some = WatchedLinks {
            all: Links::from([3, 4, 5, 17]),
            shared,
            transit: transit_links,
            down,
            slack,
            interval: Duration::from_millis(35),
        };
        for watched in [WatchedLinks::default(), some] {
            assert_eq!(WatchedLinks::parse(&watched.line()), Some(watched));
        }
        assert_eq!(WatchedLinks::parse(SHUTDOWN), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_parsed_watchdog_line_round_trips(
            line in prop_oneof![".{0,40}", "[0-9]{1,21} [0-9]{1,4}( [0-9,]{0,12}){3,5}"],
        ) {
            if let Some(watched) = WatchedLinks::parse(&line) {
                prop_assert_eq!(WatchedLinks::parse(&watched.line()), Some(watched));
            }
        }
    }

    #[test]
    fn stall_takes_transit_links_down_later_than_mlag_links() {
        let (shared, transit_links) = (Links::from([1]), Links::from([2]));
        let watched = WatchedLinks {
            all: Links::from([1, 2, 3]),
            shared,
            transit: transit_links,
            ..WatchedLinks::default()
        };
        assert_eq!(
            watched.links_to_drop(Timing::WATCHDOG_STOPPED, Timing::WATCHDOG_STOPPED),
            Links::from([1])
        );
        assert_eq!(
            watched.links_to_drop(Timing::WATCHDOG_STOPPED, Timing::WATCHDOG_SILENT),
            Links::new()
        );
        assert_eq!(
            watched.links_to_drop(Timing::WATCHDOG_TRANSIT, Timing::WATCHDOG_STOPPED),
            Links::from([1, 2])
        );
    }

    #[test]
    fn failover_timer_slack_extends_the_watchdog_stall_timeout() {
        let slack = Duration::from_secs(1);
        let watched = WatchedLinks { shared: Links::from([1]), slack, ..WatchedLinks::default() };
        assert_eq!(watched.links_to_drop(slack, Timing::WATCHDOG_STOPPED), Links::new());
        assert_eq!(
            watched.links_to_drop(slack + Timing::WATCHDOG_STOPPED, Timing::WATCHDOG_STOPPED),
            Links::from([1])
        );
    }

    #[test]
    fn watchdog_process_gets_the_callers_cpu_affinity() {
        let mut process = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        rte_rs::pin_to_cpu(nix::sched::sched_getcpu().unwrap().try_into().unwrap()).unwrap();
        share_affinity(process.id()).unwrap();
        let cpus = |id: u32| sched_getaffinity(Pid::from_raw(id.cast_signed())).unwrap();
        assert_eq!(cpus(process.id()), cpus(0));
        process.wait().unwrap();
    }

    #[test]
    fn stall_time_counts_heartbeats_without_worker_progress() {
        let mut detector = StallDetector::default();
        let slept = Duration::from_millis(5);
        let stalls = [7, 7, 7, 8].map(|iteration| detector.stalled_for(iteration, slept));
        assert_eq!(stalls, [Duration::ZERO, slept, 2 * slept, Duration::ZERO]);
    }

    #[test]
    fn proc_stat_distinguishes_stopped_exiting_and_running() {
        let stat = |state, flags| format!("12 (a) b) {state} 1 12 12 0 -1 {flags} 55 0 0");
        assert_eq!(ProcessState::parse(&stat("T", 0x40_0000)), ProcessState::Stopped);
        assert_eq!(ProcessState::parse(&stat("T", 0x40_0004)), ProcessState::Exiting);
        assert_eq!(ProcessState::parse(&stat("S", 0x40_0000)), ProcessState::Other);
        assert_eq!(ProcessState::parse(&stat("D", 0x40_0400)), ProcessState::Exiting);
        let pending = |signals| format!("12 (a) R 1 12 12 0 -1 0 {}{signals} 0", "0 ".repeat(21));
        assert_eq!(
            [256, 1].map(|signals| ProcessState::parse(&pending(signals))),
            [ProcessState::Exiting, ProcessState::Other]
        );
        assert_eq!(ProcessState::parse(""), ProcessState::Other);
        assert_eq!(ProcessState::of(std::process::id()), ProcessState::Other);
    }
}
