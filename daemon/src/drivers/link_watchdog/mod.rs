//! The carrier of trunks follows the life of this process (redundancy rule 4, "fate sharing").
//!
//! A switch that sees a link go down sends by another one at once; by silence alone LACP takes three seconds
//! to find that a host is dead. So a small process beside the daemon holds the other end of a `Wire`:
//!
//! ```text
//!   Guard, a thread: what to guard, then a beat every few ms --wire--> watch(): the same program, another process
//!                                                                          |
//!              the wire is closed without a farewell, or the beats cease --+--> links down
//! ```
//!
//! The kernel closes the wire of a process that dies, however it does, and with it taps and the connections of memif and
//! vhost-user; but it frees the memory first, which takes longer than a failover may. So the process beside also looks
//! whether a silent daemon has begun to end, and holds these connections, too, in order to shut them.
//!
//! Where frames for an aggregation that hosts share would go on to arrive, or switches use this host as a cable, a process
//! that stands still is as good as dead; elsewhere leases see to that. A link of such an aggregation only goes down while
//! another host is heard that carries it, too: the last one is better slow than gone. A connection cannot be given back, nor
//! the routes of a tap: those go at death alone. A NIC that the kernel does not know is out of that process's reach: see `nics`.

mod nics;
mod wire;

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
use failover::Timing;
use nix::sched::{sched_getaffinity, sched_setaffinity};
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::Pid;
use rte_rs::KernelLink;

use crate::drivers::failover::Keeper;
use crate::drivers::transit;
use crate::state::Shared;
use crate::state::interface::Interface;
use nics::NicLinks;
use wire::{Heard, Wire};

/// The option by which the program becomes the process beside the daemon.
const OPTION: &str = "--guard-carrier";

/// Between two beats.
const BEAT: Duration = Duration::from_millis(5);
/// After so many beats connections are looked for again: a peer may have come back before its link was seen down.
const CONNECTIONS: u32 = 200;
/// When a beat is overdue, and how often the process is looked at from then on.
const OVERDUE: Duration = Duration::from_millis(7);
const LOOK: Duration = Duration::from_millis(2);

/// Kernel interfaces by index, or NICs by the numbers of their interfaces.
type Links = BTreeSet<u32>;

/// What is guarded: all of these go down with the process. When it stands still, those in an aggregation that
/// another host carries, too, do at once, and those that switches use as a cable a little later.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Guarded {
    all: Links,
    shared: Links,
    cables: Links,
    /// Those that are to be down now, since a worker stands still.
    down: Links,
    /// What the site's fail-over timers add to every patience.
    slack: Duration,
}

/// The links of this host's trunks, by who can take them down.
struct Trunks {
    /// The process beside the daemon.
    kernel: Guarded,
    /// The daemon alone.
    nics: Guarded,
    /// The sockets by which trunks in shared memory are connected now.
    connected: BTreeSet<PathBuf>,
}

impl Trunks {
    fn of(shared: &Shared, leases: &Keeper) -> Self {
        let (site, table) = (shared.site(), shared.interfaces.all());
        let mut kernel = Guarded { slack: leases.timing().slack, ..Guarded::default() };
        let (mut nics, mut connected) = (kernel.clone(), BTreeSet::new());
        let transit = transit::members(&site.topology, &site.view);
        for trunk in site.topology.trunks.values().filter(|trunk| trunk.admin.is_up()) {
            let hosts = site.topology.lag_of_trunk(trunk).map(Lag::hosts).unwrap_or_default();
            let is_replaceable = hosts
                .iter()
                .any(|host| leases.ask(|gateway| gateway.hears(host, &trunk.gateway_bridge)));
            let links = site.topology.links_of_trunk(trunk).iter();
            let here = links.filter(|link| link.host == shared.host.name);
            let interfaces = here.filter_map(|link| site.view.interface_id(&link.interface));
            for id in interfaces {
                let interface = table.get(id);
                let socket = interface.filter(|one| one.is_up()).and_then(Interface::socket);
                connected.extend(socket.map(PathBuf::from));
                let (guarded, index) = match interface.and_then(Interface::kernel_index) {
                    Some(index) => (&mut kernel, index),
                    None if interface.is_some_and(Interface::is_nic) => (&mut nics, id.0.into()),
                    None => continue,
                };
                guarded.all.insert(index);
                if interface.is_some_and(Interface::is_tap) {
                    continue;
                }
                if is_replaceable {
                    guarded.shared.insert(index);
                } else if transit.contains(&id) {
                    guarded.cables.insert(index);
                }
            }
        }
        Self { kernel, nics, connected }
    }
}

impl Guarded {
    fn line(&self) -> String {
        let list =
            |links: &Links| links.iter().map(ToString::to_string).collect::<Vec<_>>().join(",");
        let Self { all, shared, cables, down, slack } = self;
        let lists = [all, shared, cables, down].map(list).join(" ");
        format!("{} {lists}", slack.as_millis())
    }

    /// The opposite of [`Self::line`]; `None` for anything else.
    fn parse(line: &str) -> Option<Self> {
        let list = |text: &str| -> Option<Links> {
            text.split(',').filter(|part| !part.is_empty()).map(|part| part.parse().ok()).collect()
        };
        let (slack, lists) = line.split_once(' ')?;
        let slack = Duration::from_millis(slack.parse().ok()?);
        let mut lists = lists.split(' ').map(list);
        let mut next = || lists.next().flatten();
        Some(Self { all: next()?, shared: next()?, cables: next()?, down: next()?, slack })
    }

    /// What is down once nothing has moved for so long.
    fn lost(&self, silence: Duration, patience: Duration) -> Links {
        let silence = silence.saturating_sub(self.slack);
        if silence < patience {
            return Links::new();
        }
        let cables = self.cables.iter().filter(|_| silence >= Timing::WATCHDOG_TRANSIT);
        self.shared.iter().chain(cables).copied().collect()
    }
}

/// What a process that ends in order says.
const FAREWELL: &str = "bye";

/// The daemon's end.
#[derive(Debug)]
pub struct Guard {
    process: Child,
    /// Until a thread has it.
    wire: Option<Wire>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Guard {
    /// Starts the process. Before any device is there, whose sockets it would inherit.
    ///
    /// # Errors
    /// The system has no room for another process.
    pub fn start() -> std::io::Result<Self> {
        let (wire, far_end) = Wire::new()?;
        let process = Command::new("/proc/self/exe").arg(OPTION).stdin(far_end).spawn()?;
        Ok(Self { process, wire: Some(wire), stop: Arc::default(), thread: None })
    }

    /// Guards the trunks of this host from now on.
    ///
    /// # Errors
    /// The system has no room for another thread.
    pub fn follow(&mut self, shared: Arc<Shared>, leases: Arc<Keeper>) -> std::io::Result<()> {
        let Some(wire) = self.wire.take() else { return Ok(()) };
        // It was started before the CPUs were shared out, and would interrupt a worker with every beat.
        if shared.workers.iter().any(|worker| worker.is_alone)
            && let Err(error) = keep_beside(self.process.id())
        {
            tracing::warn!(%error, "the link watchdog may run on the CPU of a worker");
        }
        let stopped = Arc::clone(&self.stop);
        let of_nics = Arc::clone(&shared);
        let mut nics = NicLinks::start(move |nic, link| set_nic(&of_nics, nic, link))?;
        let thread = std::thread::Builder::new().name("sluice-beat".to_owned());
        let thread = thread.spawn(move || {
            if let Err(error) = beat((&shared, &leases), &stopped, &wire, &mut nics) {
                tracing::error!(%error, "the link watchdog is unreachable: trunk links will stay up if sluiced dies");
            }
            nics.stop();
        })?;
        self.thread = Some(thread);
        Ok(())
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            // It does not panic; and if it has, there is nothing left to stop.
            let _ = thread.join();
        }
        // Without a thread nothing is guarded yet, and a closed wire does no harm.
        drop(self.wire.take());
        let _ = self.process.wait();
    }
}

/// Keeps all threads of a process on the CPUs of the calling thread.
fn keep_beside(process: u32) -> std::io::Result<()> {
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

fn beat(
    (shared, leases): (&Shared, &Keeper),
    stop: &AtomicBool,
    wire: &Wire,
    nic_links: &mut NicLinks,
) -> std::io::Result<()> {
    let _ = rte_rs::wake_promptly();
    let mut looks: Vec<Look> = shared.workers.iter().map(|_| Look::default()).collect();
    let (mut was_down, mut were_connected, mut beats) = (Links::new(), BTreeSet::new(), 0_u32);
    while !stop.load(Ordering::Relaxed) {
        let Trunks { kernel: mut guarded, mut nics, connected } = Trunks::of(shared, leases);
        beats = beats.wrapping_add(1);
        if connected != were_connected || beats.is_multiple_of(CONNECTIONS) && !connected.is_empty()
        {
            wire.hand_connections(&connected)?;
            were_connected = connected;
        }
        for (look, worker) in looks.iter_mut().zip(&shared.workers) {
            let patience = if worker.is_alone {
                Timing::WATCHDOG_STOPPED
            } else {
                Timing::WATCHDOG_SHARED_CORE
            };
            let silence = look.still_for(worker.turned_at());
            guarded.down.extend(guarded.lost(silence, patience));
            nics.down.extend(nics.lost(silence, patience));
        }
        nic_links.hold_down(nics.down);
        wire.say(&guarded.line())?;
        if guarded.down != was_down {
            if was_down.is_empty() {
                tracing::warn!(
                    "a worker has stalled: taking down the links that other hosts can replace"
                );
            }
            was_down = guarded.down;
        }
        std::thread::sleep(BEAT);
    }
    wire.say(FAREWELL)
}

/// How a worker looked at the last beat.
#[derive(Default)]
struct Look {
    turned_at: u64,
    /// Beats since it last turned. Their number counts and not the time: when the whole machine stands still,
    /// nobody is to blame.
    since: u32,
}

impl Look {
    fn still_for(&mut self, turned_at: u64) -> Duration {
        let has_turned = std::mem::replace(&mut self.turned_at, turned_at) != turned_at;
        self.since = if has_turned { 0 } else { self.since.saturating_add(1) };
        BEAT * self.since
    }
}

/// The life of the process beside the daemon: until that says farewell or is dead.
pub fn watch() {
    // Or `top` calls it "exe".
    let _ = nix::sys::prctl::set_name(c"sluice-guard");
    // A terminal and a service manager send these to the whole group. This process ends after the daemon.
    let ends: SigSet = [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP].into_iter().collect();
    let _ = ends.thread_block();
    // Without it, what happens when the daemon dies may come from disk. The daemon says so if that is not allowed.
    let _ = rte_rs::lock_code();
    let _ = rte_rs::wake_promptly();
    let daemon = parent_id();
    let (mut guarded, mut far_end) = (Guarded::default(), wire::FarEnd::default());
    let (mut silence, mut down) = (Duration::ZERO, Links::new());
    loop {
        let wait = if silence.is_zero() { OVERDUE } else { LOOK };
        let lost = match far_end.hear(wait) {
            Heard::Line(line) if line == FAREWELL => return set(&down, KernelLink::set_up),
            Heard::Line(line) => {
                silence = Duration::ZERO;
                guarded = Guarded::parse(&line).unwrap_or(guarded);
                guarded.down.clone()
            }
            Heard::Nothing => {
                silence += wait;
                match Doing::of(daemon) {
                    Doing::Ending => break,
                    Doing::Stopped => guarded.lost(silence, Timing::WATCHDOG_STOPPED),
                    Doing::Other => guarded.lost(silence, Timing::WATCHDOG_SILENT),
                }
            }
            Heard::Closed => break,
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
    // A start that fails has nothing to guard yet, and says itself why.
    if has_connections || !guarded.all.is_empty() {
        set(&guarded.all, KernelLink::set_down);
        tracing::error!(process = daemon, "sluiced is gone: the links of its trunks are down");
    }
}

/// What a process does, as far as it matters here.
#[derive(Debug, PartialEq, Eq)]
enum Doing {
    /// It has begun to end. Until the kernel closes its wire it frees the memory first, of which a large MAC
    /// table has much.
    Ending,
    /// By a signal, or a debugger.
    Stopped,
    Other,
}

impl Doing {
    fn of(process: u32) -> Self {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
        Self::by(&stat)
    }

    /// By what proc(5) says.
    fn by(stat: &str) -> Self {
        /// `PF_EXITING`, and `PF_SIGNALED`, which it has while its core is dumped.
        const EXITING: u64 = 0x404;
        /// It is pending until the process gets a CPU to end with.
        const KILLED: u64 = 1 << (Signal::SIGKILL as u64 - 1);
        // Behind the name, which may have blanks: state, five numbers, flags, 21 numbers, pending signals.
        let mut rest = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let state = rest.next();
        let mut has = |skipped, bits: u64| {
            rest.nth(skipped)
                .and_then(|all| all.parse().ok())
                .is_some_and(|all: u64| all & bits != 0)
        };
        match state {
            _ if has(5, EXITING) || has(21, KILLED) => Self::Ending,
            Some("T" | "t") => Self::Stopped,
            _ => Self::Other,
        }
    }
}

/// A link that is gone needs nothing.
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
    fn what_is_guarded_survives_the_wire() {
        let (shared, cables, down) = (Links::from([17]), Links::from([4, 5]), Links::from([17]));
        let slack = Duration::from_millis(980);
        let some = Guarded { all: Links::from([3, 4, 5, 17]), shared, cables, down, slack };
        for guarded in [Guarded::default(), some] {
            assert_eq!(Guarded::parse(&guarded.line()), Some(guarded));
        }
        assert_eq!(Guarded::parse(FAREWELL), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_line_is_refused_or_read_as_what_survives_the_wire(
            line in prop_oneof![".{0,40}", "[0-9]{1,21}( [0-9,]{0,12}){3,5}"],
        ) {
            if let Some(guarded) = Guarded::parse(&line) {
                prop_assert_eq!(Guarded::parse(&guarded.line()), Some(guarded));
            }
        }
    }

    #[test]
    fn a_cable_is_given_up_later_than_a_link_that_has_others_beside_it() {
        let (shared, cables) = (Links::from([1]), Links::from([2]));
        let guarded = Guarded { all: Links::from([1, 2, 3]), shared, cables, ..Guarded::default() };
        assert_eq!(
            guarded.lost(Timing::WATCHDOG_STOPPED, Timing::WATCHDOG_STOPPED),
            Links::from([1])
        );
        assert_eq!(guarded.lost(Timing::WATCHDOG_STOPPED, Timing::WATCHDOG_SILENT), Links::new());
        assert_eq!(
            guarded.lost(Timing::WATCHDOG_TRANSIT, Timing::WATCHDOG_STOPPED),
            Links::from([1, 2])
        );
    }

    #[test]
    fn slow_failover_timers_keep_links_up_through_a_longer_stall() {
        let slack = Duration::from_secs(1);
        let guarded = Guarded { shared: Links::from([1]), slack, ..Guarded::default() };
        assert_eq!(guarded.lost(slack, Timing::WATCHDOG_STOPPED), Links::new());
        assert_eq!(
            guarded.lost(slack + Timing::WATCHDOG_STOPPED, Timing::WATCHDOG_STOPPED),
            Links::from([1])
        );
    }

    #[test]
    fn a_process_that_was_started_earlier_is_kept_off_the_cpus_of_workers() {
        let mut process = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        rte_rs::pin_to_cpu(nix::sched::sched_getcpu().unwrap().try_into().unwrap()).unwrap();
        keep_beside(process.id()).unwrap();
        let cpus = |id: u32| sched_getaffinity(Pid::from_raw(id.cast_signed())).unwrap();
        assert_eq!(cpus(process.id()), cpus(0));
        process.wait().unwrap();
    }

    #[test]
    fn a_worker_stands_still_when_beats_pass_without_a_turn() {
        let mut look = Look::default();
        assert_eq!(look.still_for(7), Duration::ZERO);
        assert_eq!(look.still_for(7), BEAT);
        assert_eq!(look.still_for(7), 2 * BEAT);
        assert_eq!(look.still_for(8), Duration::ZERO);
    }

    #[test]
    fn the_kernel_tells_a_stopped_process_from_one_that_ends_and_from_a_busy_one() {
        let stat = |state, flags| format!("12 (a) b) {state} 1 12 12 0 -1 {flags} 55 0 0");
        assert_eq!(Doing::by(&stat("T", 0x40_0000)), Doing::Stopped);
        assert_eq!(Doing::by(&stat("T", 0x40_0004)), Doing::Ending);
        assert_eq!(Doing::by(&stat("S", 0x40_0000)), Doing::Other);
        assert_eq!(Doing::by(&stat("D", 0x40_0400)), Doing::Ending);
        let pending = |signals| format!("12 (a) R 1 12 12 0 -1 0 {}{signals} 0", "0 ".repeat(21));
        assert_eq!(
            [256, 1].map(|signals| Doing::by(&pending(signals))),
            [Doing::Ending, Doing::Other]
        );
        assert_eq!(Doing::by(""), Doing::Other);
        assert_eq!(Doing::of(std::process::id()), Doing::Other);
    }
}
