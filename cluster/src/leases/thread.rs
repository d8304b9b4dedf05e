//! The main loop of the heartbeat thread, which handles packets, commands and timers.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd as _;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::key::ClusterKey;
use bridge_model::replicated::NodeId;
use failover::announce::strays;
use failover::claims::Claim;
use failover::heartbeat::{Format, Heartbeat, MAX_LEN};
use failover::member::{self, Action, Event, Member, Overview};
use failover::paths::{Duplicates, Path};
use failover::probing;
use failover::switchover::digest;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;
use thread_priority::{
    RealtimeThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy,
    set_thread_priority_and_policy, thread_native_id,
};

use super::sockets::Sockets;
use super::{Command, DataPlane, Monotonic, Shared};

/// Maximum time that the thread sleeps.
const IDLE: Duration = Duration::from_millis(20);
/// Maximum number of packets received before the clock is read again.
const BATCH: usize = 64;

pub(super) struct Thread {
    member: Member,
    clock: Monotonic,
    shared: Arc<Shared>,
    sockets: Sockets,
    data_plane: Option<Box<dyn DataPlane>>,
    key: Option<ClusterKey>,
    addresses: BTreeMap<NodeId, Vec<SocketAddr>>,
    underlay: BTreeMap<NodeId, IpAddr>,
    duplicates: Duplicates,
    /// The source address of each member's newest UDP heartbeat.
    last_sources: BTreeMap<NodeId, SocketAddr>,
    /// The newest heartbeat format that every member can read.
    format: Format,
    /// Whether the warning that the heartbeat format omits some information has been logged.
    has_warned: bool,
    /// An overview that is not published yet, because a reader held the lock.
    overview: Option<Arc<Overview>>,
}

/// Gives the calling thread real-time priority. An arbiter that answers late makes other hosts lose their leases.
fn set_realtime_priority() {
    let policy = ThreadSchedulePolicy::Realtime(RealtimeThreadSchedulePolicy::Fifo);
    if let Err(error) =
        set_thread_priority_and_policy(thread_native_id(), ThreadPriority::Min, policy)
    {
        tracing::info!(
            %error,
            "real-time scheduling was refused, so leases may lapse when this machine is busy: grant \
             CAP_SYS_NICE and a cgroup with real-time budget, or choose slower timers"
        );
    }
}

impl Thread {
    pub(super) fn new(
        member: Member,
        listen: Vec<SocketAddr>,
        clock: Monotonic,
        shared: Arc<Shared>,
    ) -> Self {
        Self {
            member,
            clock,
            shared,
            sockets: Sockets::new(listen),
            data_plane: None,
            key: None,
            addresses: BTreeMap::new(),
            underlay: BTreeMap::new(),
            duplicates: Duplicates::default(),
            last_sources: BTreeMap::new(),
            format: Format::V2,
            has_warned: false,
            overview: None,
        }
    }

    /// Runs until the last `HeartbeatThread` handle is dropped.
    pub(super) fn run(mut self) {
        set_realtime_priority();
        loop {
            self.wait();
            let mut now = self.read_clocks();
            let heartbeats = self.take_packets(now);
            self.handle(now, Event::BeginIteration(heartbeats));
            // Check for remaining handles before draining the queue, so that commands sent by the last handle are still
            // executed.
            let is_alone = Arc::strong_count(&self.shared) == 1;
            for command in self.shared.commands.take() {
                self.execute(&mut now, command);
            }
            if is_alone {
                break;
            }
            self.handle(now, Event::EndIteration);
            self.publish_overview();
        }
    }

    /// Reads the data plane's clock and then the monotonic clock, and returns the monotonic time. This order ensures
    /// that a lease never lasts too long on the data plane's clock.
    fn read_clocks(&mut self) -> Duration {
        if let Some(data_plane) = &mut self.data_plane {
            data_plane.read_clock();
        }
        (self.clock)()
    }

    /// Blocks until a packet or command arrives, or the lease state machine's deadline passes.
    fn wait(&mut self) {
        let now = (self.clock)();
        if self.key.is_some() {
            self.sockets.refresh(now);
        }
        let left = self.member.deadline().map_or(IDLE, |due| due.saturating_sub(now).min(IDLE));
        let sources =
            [self.shared.input_ready.as_fd()].into_iter().chain(self.sockets.descriptors());
        let mut sources: Vec<PollFd<'_>> =
            sources.map(|source| PollFd::new(source, PollFlags::POLLIN)).collect();
        // Ignore errors such as EINTR, because all sources are checked afterwards.
        let _ = ppoll(&mut sources, Some(TimeSpec::from_duration(left)), None);
        if sources.first().is_some_and(|waker| waker.any() != Some(false)) {
            self.shared.input_ready.clear();
        }
    }

    /// Returns the waiting heartbeats, and handles the other messages.
    fn take_packets(&mut self, now: Duration) -> Vec<Heartbeat> {
        let mut heartbeats = Vec::new();
        let mut buffer = [0; MAX_LEN];
        for _ in 0..BATCH {
            let Some((len, from)) = self.sockets.receive(&mut buffer) else { break };
            let bytes = buffer.get(..len).unwrap_or_default();
            heartbeats.extend(self.take_packet(now, Path::Cluster(from), bytes));
        }
        for message in self.shared.messages.take() {
            heartbeats.extend(self.take_packet(now, Path::Underlay, &message));
        }
        heartbeats
    }

    /// Handles one packet, and returns it if it is a heartbeat. Duplicate heartbeats are left to the lease state
    /// machine, which discards them by sequence number.
    fn take_packet(&mut self, now: Duration, path: Path, bytes: &[u8]) -> Option<Heartbeat> {
        let key = self.key.as_ref()?;
        if let Some(frames) = digest::open(bytes, key) {
            if self.duplicates.is_first(path, bytes) {
                self.handle(now, Event::Digests(frames));
            }
            return None;
        }
        if let Some(report) = probing::Report::open(bytes, key) {
            if self.duplicates.is_first(path, bytes) {
                self.data_plane.as_mut()?.deliver_trunk_report(report);
            }
            return None;
        }
        if let Some(strays) = strays::open(bytes, key) {
            self.data_plane.as_mut()?.deliver_strays(strays);
            return None;
        }
        if let Some(claim) = Claim::open(bytes, Some(key)).filter(|claim| claim.is_authentic) {
            self.data_plane.as_mut()?.deliver_claim(claim);
            return None;
        }
        let heartbeat = Heartbeat::open(bytes, key)
            .inspect_err(|error| tracing::debug!(%path, %error, "not a heartbeat of this cluster"))
            .ok()?;
        if let Path::Cluster(source) = path {
            self.last_sources.insert(heartbeat.from, source);
        }
        self.handle(now, Event::Heard(heartbeat.from, path));
        Some(heartbeat)
    }

    fn update_paths(&mut self, now: Duration) {
        let cluster = self
            .addresses
            .iter()
            .flat_map(|(id, all)| all.iter().map(|address| (*id, Path::Cluster(*address))));
        let underlay = self.underlay.keys().map(|id| (*id, Path::Underlay));
        self.handle(now, Event::Paths(cluster.chain(underlay).collect()));
    }

    fn execute(&mut self, now: &mut Duration, command: Command) {
        match command {
            Command::Attach(data_plane) => {
                self.data_plane = Some(data_plane);
                *now = self.read_clocks();
                self.handle(*now, Event::Attached);
            }
            Command::Begin { me, incarnation, key } => {
                self.key = Some(*key);
                self.handle(*now, Event::Begin(me, incarnation));
            }
            Command::Rekey(key) => self.key = self.key.is_some().then_some(*key),
            Command::Addresses(addresses) => {
                self.addresses = addresses;
                self.handle(*now, Event::Contacts(self.addresses.keys().copied().collect()));
                self.update_paths(*now);
            }
            Command::UnderlayAddresses(addresses) => {
                self.underlay = addresses;
                self.update_paths(*now);
            }
            Command::Notify(hosts, notice) => {
                let Some(data_plane) = &mut self.data_plane else { return };
                for host in hosts {
                    data_plane.send_underlay(host, notice.clone());
                }
            }
            Command::Format(format) => (self.format, self.has_warned) = (format, false),
            Command::TrunkReport(to, report) => self.send([to], |key| report.seal(key)),
            Command::Strays(to, all) => {
                for message in self.key.as_ref().map_or_default(|key| strays::seal(&all, key)) {
                    self.send(to.iter().copied(), |_| message);
                }
            }
            Command::Claim(to, payload) => self.send_udp(to, &payload),
            Command::Member(command) => {
                if let member::Order::Drill(gateway) = &command {
                    let gateway = gateway.as_ref().map(tracing::field::display);
                    tracing::warn!(gateway, "fail-over drill: this host simulates a failure");
                }
                self.handle(*now, Event::Order(command));
            }
        }
    }

    fn handle(&mut self, now: Duration, event: Event) {
        for action in self.member.handle(now, event) {
            match (action, &mut self.data_plane) {
                (Action::Send(heartbeat), _) => self.send_heartbeat(*heartbeat),
                (Action::SendDigests(to, frames), _) => {
                    for frames in frames.chunks(digest::MAX_FRAMES) {
                        self.send(to.iter().copied(), |key| digest::seal(frames, key));
                    }
                }
                (Action::Show(overview), _) => self.overview = Some(overview),
                (Action::Deliver(frames), Some(data_plane)) => data_plane.deliver(frames),
                (Action::Report(report), Some(data_plane)) => data_plane.report(report),
                (Action::Deliver(_) | Action::Report(_), None) => {}
            }
        }
    }

    fn send_heartbeat(&mut self, heartbeat: Heartbeat) {
        let is_cut = self.format == Format::V2 && heartbeat.overflows_format_2();
        if is_cut && !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(
                "heartbeats leave out shared LAGs, failed trunks or missing members until every member is \
                 known to run a release after 0.1.0: see `sluice cluster status`"
            );
        }
        let Some(key) = &self.key else { return };
        let (to, message) = (heartbeat.to, heartbeat.paged(self.format).seal(key));
        self.send_udp(to, &message);
        self.send_underlay(to, message);
    }

    /// Sends a message that must be processed only once. It goes over the underlay and to just one cluster address,
    /// because [`Duplicates`] matches copies in pairs.
    fn send(
        &mut self,
        to: impl IntoIterator<Item = NodeId>,
        seal: impl FnOnce(&ClusterKey) -> Vec<u8>,
    ) {
        let Some(message) = self.key.as_ref().map(seal) else { return };
        for member in to {
            let addresses = self.addresses.get(&member).into_iter().flatten();
            let heard = self.last_sources.get(&member);
            if let Some(address) = addresses.min_by_key(|address| Some(*address) != heard) {
                self.sockets.send(&message, *address);
            }
            self.send_underlay(member, message.clone());
        }
    }

    fn send_underlay(&mut self, to: NodeId, message: Vec<u8>) {
        if let Some((data_plane, address)) = self.data_plane.as_mut().zip(self.underlay.get(&to)) {
            data_plane.send_underlay(*address, message);
        }
    }

    fn send_udp(&mut self, to: NodeId, message: &[u8]) {
        for address in self.addresses.get(&to).into_iter().flatten() {
            self.sockets.send(message, *address);
        }
    }

    fn publish_overview(&mut self) {
        if self.overview.is_some()
            && let Some(mut shown) = self.shared.overview.try_lock()
            && let Some(overview) = self.overview.take()
        {
            let has_changed = shown.failed != overview.failed;
            *shown = overview;
            drop(shown);
            if has_changed {
                self.shared.failed.wake();
            }
        }
    }
}
