//! Shares [`failover::gateway::Gateway`] between the heartbeat, takeover, control and protocol threads, on the workers' clock.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;
use std::time::Duration;

use bridge_model::lacp::SharedLag;
use bridge_model::types::Name;
use cluster::inbox::Inbox;
use cluster::leases::{Command, DataPlane, HeartbeatThread};
use failover::Host;
use failover::announce::Stray;
use failover::claims::{Claim, Received, Run, Source};
use failover::comparison::Moves;
use failover::gateway::{DeadlineSlot, Effect, Event, Gateway, NEVER};
use failover::member::{self, Report};
use failover::probing;
use failover::switchover::digest::FrameDigest;
use failover::transit::{Drain, Hello};
use failover::{Timing, Vids};
use fwd::LiveState;
use parking_lot::Mutex;
use rte_rs::PriorityMutex;

use crate::drivers::claims::Mailbox;
use crate::state::Shared;

/// Maximum number of host messages that wait for another thread.
const MAX_OUTGOING: usize = 1024;

/// Thread-safe handle of the gateway's fail-over state machine. It also stores the lease deadlines for the workers.
#[derive(Debug)]
pub struct LeaseKeeper {
    /// The fail-over state machine. The heartbeat thread takes this lock, so hold it only briefly.
    gateway: PriorityMutex<Gateway>,
    live: Arc<LiveState>,
    is_controller_down: Arc<AtomicBool>,
    lacks_vlans: AtomicBool,
    is_outdone: AtomicBool,
    ticks_per_second: u64,
    /// Frame digests from the heartbeat thread, for the protocol thread.
    digests: Inbox<FrameDigest>,
    /// Trunk probe reports from the heartbeat thread, for the trunk watch.
    trunk_reports: Inbox<probing::Report>,
    /// The other gateways' reports of stray frames, for the announcing thread.
    pub strays: Inbox<Vec<Stray>>,
    /// The heartbeat thread and the control thread.
    threads: OnceLock<(HeartbeatThread, Thread)>,
    takeover: OnceLock<Thread>,
    /// Host messages for the protocol thread to send.
    outgoing: Inbox<(IpAddr, Vec<u8>)>,
    protocols: OnceLock<Thread>,
    /// Queue of received claims, for the claims thread.
    pub claims: Mailbox,
    /// The hellos of pseudowires with their source addresses, for the trunk watch.
    pub hellos: Inbox<(IpAddr, Hello)>,
    /// The progress of this host's drain, for the trunk watch.
    pub drain: Mutex<Drain>,
}

impl LeaseKeeper {
    /// Creates the fail-over state for this host's workers.
    pub fn new(shared: &Shared, run: Run, ticks_per_second: u64) -> Self {
        let now = duration(rte_rs::ticks(), ticks_per_second);
        let site = shared.site();
        let host = Host { topology: &site.topology, view: &site.view };
        let gateway = PriorityMutex::new(Gateway::new(now, run, host));
        let live = Arc::clone(shared.learning.lock().learner.live());
        Self {
            gateway,
            live,
            is_controller_down: Arc::clone(&shared.fabric.is_down),
            lacks_vlans: AtomicBool::new(false),
            is_outdone: AtomicBool::new(false),
            ticks_per_second,
            digests: Inbox::default(),
            trunk_reports: Inbox::default(),
            strays: Inbox::default(),
            threads: OnceLock::new(),
            takeover: OnceLock::new(),
            outgoing: Inbox::default(),
            protocols: OnceLock::new(),
            claims: Mailbox::default(),
            hellos: Inbox::default(),
            // A drained host that restarts must not block the other trunk before it has read the log.
            drain: Mutex::new(Drain::Drained),
        }
    }

    /// Registers the heartbeat thread, and the control thread, which is woken when the fail-over state changes.
    pub fn attach(self: &Arc<Self>, heartbeat_thread: &HeartbeatThread, control: Thread) {
        // Set only once per process.
        let _ = self.threads.set((heartbeat_thread.clone(), control));
        // Attach the state machine first, so that it does not drop the orders that result from the heartbeat thread's
        // first report.
        self.handle(Event::Attached);
        heartbeat_thread
            .send(Command::Attach(Box::new(Reports { keeper: Arc::clone(self), now: self.now() })));
    }

    /// Whether the host should forward only if no other gateway can: its controller is down, or it lacks VLANs.
    pub fn is_last_resort(&self) -> bool {
        self.is_controller_down.load(Ordering::Relaxed) || self.lacks_vlans.load(Ordering::Relaxed)
    }

    /// Records whether the trunks in the tables lack VLANs that the site gives them.
    pub fn set_lacks_vlans(&self, lacks_vlans: bool) {
        self.lacks_vlans.store(lacks_vlans, Ordering::Relaxed);
    }

    /// Passes on what follows from the comparison of the gateways' peers.
    pub fn set_moves(&self, moves: Moves) {
        let is_outdone = !moves.successors.is_empty();
        self.handle(Event::Compared(moves));
        self.is_outdone.store(is_outdone, Ordering::Relaxed);
    }

    /// Whether the host may have to step back for a sibling that reaches its peers. Takes no lock.
    pub fn is_outdone(&self) -> bool {
        self.is_outdone.load(Ordering::Relaxed)
    }

    /// Registers the takeover thread, so that it can be woken.
    pub fn attach_takeover(&self, thread: Thread) {
        // Set only once per process.
        let _ = self.takeover.set(thread);
    }

    /// Wakes the takeover thread for one iteration.
    pub fn wake_takeover(&self) {
        if let Some(thread) = self.takeover.get() {
            thread.unpark();
        }
    }

    /// Whether the takeover thread has work.
    pub fn is_failing_over(&self) -> bool {
        self.with_gateway(Gateway::is_failing_over)
    }

    /// Passes an event to the gateway.
    pub fn handle(&self, event: Event<'_>) {
        self.enter(|gateway, now| gateway.handle(now, event));
    }

    /// Calls one entry of the gateway with the time, and performs its effects.
    pub fn enter<T>(&self, entry: impl FnOnce(&mut Gateway, Duration) -> T) -> T {
        self.enter_at(self.now(), entry)
    }

    fn enter_at<T>(&self, now: Duration, entry: impl FnOnce(&mut Gateway, Duration) -> T) -> T {
        let mut gateway = self.gateway.lock();
        let result = entry(&mut gateway, now);
        let effects = gateway.take_effects();
        for effect in &effects {
            if let Effect::Deadlines(deadlines) = effect {
                self.store(deadlines);
            }
        }
        let are_claims_due = gateway.claims().due().is_some_and(|due| due <= now);
        drop(gateway);
        if are_claims_due {
            self.claims.wake();
        }
        let Some((heartbeat_thread, control)) = self.threads.get() else { return result };
        for effect in effects {
            match effect {
                Effect::Deadlines(_) => {}
                Effect::SendOrder(order) => heartbeat_thread.send(Command::Member(order)),
                Effect::Wake => {
                    self.wake_takeover();
                    control.unpark();
                }
            }
        }
        result
    }

    /// Runs `read` on the locked gateway. It must return quickly.
    pub fn with_gateway<T>(&self, read: impl FnOnce(&Gateway) -> T) -> T {
        read(self.gateway.lock().at(self.now()))
    }

    /// The VIDs that this host may forward at this instant.
    pub fn leased(&self) -> Vids {
        self.with_gateway(Gateway::leased)
    }

    /// Returns, by host, the VIDs that other gateways claim to forward.
    pub fn peer_claims(&self) -> BTreeMap<Name, Vids> {
        self.with_gateway(Gateway::peer_claims)
    }

    /// Whether the workers' forwarding deadline in `slot` has not yet expired.
    pub fn is_open(&self, slot: &DeadlineSlot) -> bool {
        let now = rte_rs::ticks();
        now < match slot {
            DeadlineSlot::Trunk(interface) => self.live.lease(*interface),
            DeadlineSlot::Bum(lag) => self.live.lags().lag(lag).floods_until(),
        }
    }

    /// The timers of the current assignment.
    pub fn timing(&self) -> Timing {
        self.with_gateway(Gateway::timing)
    }

    /// Sends this host's MLAG state to the other hosts. Returns false if the cluster has not started yet; an MLAG link
    /// can come into use before then.
    pub fn send_lags(&self, lags: Vec<SharedLag>) -> bool {
        let order = Command::Member(member::Order::Lags(lags));
        self.threads.get().map(|(heartbeat_thread, _)| heartbeat_thread.send(order)).is_some()
    }

    /// The longest recent stall of the heartbeat thread.
    pub fn longest_stall(&self) -> Option<Duration> {
        self.threads.get().map(|(heartbeat_thread, _)| heartbeat_thread.overview().held_up)
    }

    /// Takes the frame digests that previous DFs have sent since the last call.
    pub fn take_digests(&self) -> Vec<FrameDigest> {
        self.digests.take()
    }

    /// Sends another gateway a report of trunk probes, if it is a member.
    pub fn report_trunk(&self, host: &Name, report: probing::Report) {
        let member = self.with_gateway(|gateway| gateway.member(host));
        if let Some((member, (heartbeat_thread, _))) = member.zip(self.threads.get()) {
            heartbeat_thread.send(Command::TrunkReport(member, Box::new(report)));
        }
    }

    /// Tells those of `hosts` that are members of the frames that have gone astray to this host.
    pub fn report_strays(&self, hosts: &BTreeSet<&Name>, strays: Vec<Stray>) {
        let members = self
            .with_gateway(|gateway| hosts.iter().filter_map(|host| gateway.member(host)).collect());
        if let Some((heartbeat_thread, _)) = self.threads.get() {
            heartbeat_thread.send(Command::Strays(members, strays));
        }
    }

    /// Sends another gateway a sealed claim over the management network, if it is a member.
    pub fn send_claim(&self, host: &Name, payload: Vec<u8>) {
        let member = self.with_gateway(|gateway| gateway.member(host));
        if let Some((member, (heartbeat_thread, _))) = member.zip(self.threads.get()) {
            heartbeat_thread.send(Command::Claim(member, payload));
        }
    }

    /// The reports of trunk probes that have come since the last call.
    pub fn take_trunk_reports(&self) -> Vec<probing::Report> {
        self.trunk_reports.take()
    }

    /// Registers the protocol thread, which sends the host messages.
    pub fn attach_protocols(&self, thread: Thread) {
        // Set only once per process.
        let _ = self.protocols.set(thread);
    }

    /// Sends a [host message](wire::host_message) over the underlay, from this host's VTEP address. Does not wait, and
    /// the message may be lost.
    pub fn send_underlay(&self, to: IpAddr, payload: Vec<u8>) {
        self.outgoing.offer((to, payload), MAX_OUTGOING);
        if let Some(thread) = self.protocols.get() {
            thread.unpark();
        }
    }

    /// Takes the queued outgoing host messages.
    pub fn take_outgoing(&self) -> Vec<(IpAddr, Vec<u8>)> {
        self.outgoing.take()
    }

    /// Dispatches a host message, on the protocol thread. The message is untrusted: any device on the underlay can send
    /// one.
    pub fn receive_underlay(&self, from: IpAddr, payload: &[u8]) {
        if let Some(hello) = Hello::parse(payload) {
            self.hellos.offer((from, hello), MAX_OUTGOING);
            return;
        }
        if Claim::has_magic(payload) {
            return self.claims.receive_payload(Source::Underlay(from), payload);
        }
        if let Some((heartbeat_thread, _)) = self.threads.get() {
            heartbeat_thread.receive_underlay(payload);
        }
    }

    /// Converts a time to ticks of the workers' clock, rounding down.
    pub fn ticks(&self, time: Duration) -> u64 {
        let ticks = time.as_nanos() * u128::from(self.ticks_per_second) / 1_000_000_000;
        u64::try_from(ticks).unwrap_or(0)
    }

    /// The time of the workers' clock.
    fn now(&self) -> Duration {
        duration(rte_rs::ticks(), self.ticks_per_second)
    }

    fn store(&self, deadlines: &BTreeMap<DeadlineSlot, Duration>) {
        let ticks = |deadline| if deadline == NEVER { u64::MAX } else { self.ticks(deadline) };
        self.live.set_earliest_deadline(ticks(deadlines.values().copied().min().unwrap_or(NEVER)));
        for (slot, deadline) in deadlines {
            match slot {
                DeadlineSlot::Trunk(interface) => self.live.set_lease(*interface, ticks(*deadline)),
                DeadlineSlot::Bum(lag) => self.live.lags().lag(lag).set_lease(ticks(*deadline)),
            }
        }
    }
}

fn duration(ticks: u64, per_second: u64) -> Duration {
    let nanos = u128::from(ticks) * 1_000_000_000 / u128::from(per_second.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Receives the heartbeat thread's output on behalf of the gateway.
struct Reports {
    keeper: Arc<LeaseKeeper>,
    now: Duration,
}

impl DataPlane for Reports {
    fn read_clock(&mut self) {
        self.now = self.keeper.now();
    }

    fn report(&mut self, report: Report) {
        self.keeper.enter_at(self.now, |gateway, now| gateway.handle(now, Event::Report(report)));
    }

    fn deliver(&mut self, frames: Vec<FrameDigest>) {
        for frame in frames {
            self.keeper.digests.put(frame);
        }
    }

    fn deliver_claim(&mut self, claim: Received) {
        self.keeper.claims.put(Source::Management, claim);
    }

    fn deliver_trunk_report(&mut self, report: probing::Report) {
        self.keeper.trunk_reports.put(report);
    }

    fn deliver_strays(&mut self, strays: Vec<Stray>) {
        self.keeper.strays.offer(strays, MAX_OUTGOING);
    }

    fn send_underlay(&mut self, to: IpAddr, payload: Vec<u8>) {
        self.keeper.send_underlay(to, payload);
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::InterfaceId;

    use super::*;
    use crate::state::testing;

    fn keeper() -> LeaseKeeper {
        LeaseKeeper::new(
            &testing::shared("hosts: [{name: gw-a}]", &["p0"]),
            Run(1),
            3 * testing::TICKS_PER_SECOND,
        )
    }

    #[test]
    fn send_lags_fails_before_the_cluster_starts() {
        assert!(!keeper().send_lags(Vec::new()), "the cluster has not begun");
    }

    #[test]
    fn host_counts_as_drained_until_it_has_read_the_log() {
        assert_eq!(*keeper().drain.lock(), Drain::Drained);
    }

    #[test]
    fn lease_deadlines_are_stored_in_worker_ticks() {
        let (keeper, trunk) = (keeper(), InterfaceId(0));
        let cases = [(Duration::from_nanos(5), 15), (NEVER, u64::MAX), (Duration::ZERO, 0)];
        for (deadline, ticks) in cases {
            keeper.store(&[(DeadlineSlot::Trunk(trunk), deadline)].into());
            assert_eq!((keeper.live.lease(trunk), keeper.live.earliest_deadline()), (ticks, ticks));
        }
    }
}
