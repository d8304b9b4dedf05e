//! The loop of the protocol thread: orders, carrier, frames and timers, in that order.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::types::{BridgePortRef, InterfaceId};
use cluster::inbox::Inbox;
use failover::claims::Claim;
use failover::heartbeat::Heartbeat;
use failover::switchover::Relay;
use fwd::{LiveState, ProtocolEvent, ProtocolFrame};
use fwd_worker::{Links, Originator};
use protocols::lacp::Hold;
use protocols::underlay::Spread;
use rtrb::Consumer;

use super::lags::{Lags, Outgoing};
use super::pacing::{Duty, Load, Outlook, Pacing, SLEEP, Sleep};
use super::ping::Pings;
use super::poll_barrier::PollBarrier;
use super::suppression::Suppression;
use super::timing::Lateness;
use super::too_big::TooBigResponder;
use super::transmitter::Transmitter;
use super::underlay::Underlay;
use super::uplink::Uplink;
use super::{Facts, Order, Parts, Report};
use crate::drivers::failover::LeaseKeeper;
use crate::state::clock::Clock;
use crate::state::protocols::{ProtocolState, ProtocolView, Statistics};

/// Number of underlay packets in one iteration above which the thread counts as busy.
const LIGHT_LOAD: usize = 32;
/// Frames taken from one worker at a time.
const BATCH: usize = 256;
/// Interval at which the state is published for readers.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(200);
/// Interval at which aged entries are expired.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(1);
/// The longest wait for LACP partners at a stop. The limit of three PDUs a second can delay the notice by a second.
pub(super) const LAG_DRAIN_LIMIT: Duration =
    protocols::lacp::LINGER.saturating_add(Duration::from_secs(1));

/// The state of the protocol thread.
pub(super) struct Thread {
    clock: Clock,
    underlay: Underlay,
    suppression: Suppression,
    pub(super) facts: Facts,
    links: Links,
    pub(super) live: Arc<LiveState>,
    rings: Vec<Consumer<ProtocolFrame>>,
    pub(super) transmitter: Transmitter,
    orders: Arc<Inbox<Order>>,
    reports: mpsc::Sender<Report>,
    board: Arc<ProtocolState>,
    too_big: TooBigResponder,
    pub(super) lags: Lags,
    pub(super) relay: Relay,
    pub(super) leases: Arc<LeaseKeeper>,
    uplink: Uplink,
    /// The MLAG hold requested by the control thread.
    held: Option<Hold>,
    statistics: Statistics,
    lateness: Lateness,
    poll_barrier: PollBarrier,
    pacing: Pacing,
    published: Duration,
    expired: Duration,
}

impl Thread {
    pub(super) fn new(
        parts: Parts,
        orders: Arc<Inbox<Order>>,
        reports: mpsc::Sender<Report>,
    ) -> Self {
        let Parts {
            clock,
            seed,
            links,
            live,
            rings,
            originators,
            announcement_pace,
            facts,
            revision,
            leases,
            board,
            requests,
            pings,
        } = parts;
        let pacing = Pacing::new(originators.iter().all(Originator::is_shared));
        let mut thread = Self {
            clock,
            underlay: Underlay::new(seed, reports.clone(), Pings::new(pings)),
            suppression: Suppression::new(Arc::clone(&live), requests),
            facts: Facts::default(),
            links,
            live,
            rings,
            transmitter: Transmitter::new(originators, announcement_pace),
            orders,
            reports,
            board,
            too_big: TooBigResponder::default(),
            lags: Lags::default(),
            relay: Relay::default(),
            leases,
            uplink: Uplink::default(),
            held: None,
            statistics: Statistics::default(),
            lateness: Lateness::default(),
            poll_barrier: PollBarrier::default(),
            pacing,
            published: Duration::ZERO,
            expired: Duration::ZERO,
        };
        thread.underlay.machine.set_trailer(revision.trailer, revision.audience);
        thread.install(facts);
        thread
    }

    /// Runs until ordered to stop.
    pub(super) fn run(mut self) {
        // By default the kernel adds up to 50 us of timer slack to every sleep.
        rte_rs::minimize_timer_slack();
        // Take priority over the control-plane threads that compile and scan tables. Each iteration here is short.
        self.statistics.scheduling = rte_rs::request_realtime();
        self.leases.attach_protocols(std::thread::current());
        while !self.follow_orders() {
            self.follow_links();
            let load = self.take_frames();
            self.exchange_digests(self.clock.now());
            self.send_messages();
            self.send_pings();
            self.transmitter.send_rarps();
            self.transmitter.announce(self.clock.now());
            self.suppression.serve(self.clock.now(), &mut self.transmitter);
            self.follow_time();
            self.sleep(load);
        }
        // The LAGs of the underlay go last, because they carry the frames in flight and the notice to the peers.
        let underlay: Vec<_> = self.facts.table.links.iter().map(|link| link.interface).collect();
        self.drain_lags(&underlay);
        let now = self.clock.now();
        self.underlay.machine.shutdown(now);
        self.act(now);
        self.lags.drain(now, &[]);
        self.act_for_lags(now);
    }

    /// Processes queued orders, installing only the newest site. Returns true if the thread must exit.
    fn follow_orders(&mut self) -> bool {
        let mut newest: Option<Box<Facts>> = None;
        let mut runs = false;
        for order in self.orders.take() {
            match order {
                Order::Site(mut facts) => {
                    runs = false;
                    if let Some(skipped) = newest.take() {
                        facts.withdrawn.extend(skipped.withdrawn);
                    }
                    newest = Some(facts);
                }
                Order::Runs => runs = true,
                Order::Trailer(notice) => {
                    self.underlay.machine.set_trailer(notice.trailer, notice.audience);
                }
                Order::Announce(frames) => self.transmitter.announcements.extend(frames),
                Order::Rarps(ring) => self.transmitter.rarps = Some(ring),
                Order::Probe(frames) => self.probe(frames),
                Order::Send(frames) => {
                    for Outgoing { interface, slot, frame } in frames {
                        self.transmitter.send(interface.index(), interface, slot, &frame);
                    }
                }
                Order::Hold(hold) => {
                    self.held = hold;
                    let now = self.clock.now();
                    self.lags.hold_shared(now, self.hold());
                    self.act_for_lags(now);
                }
                Order::Elsewhere(elsewhere) => {
                    let now = self.clock.now();
                    self.lags.set_remote_state(now, &elsewhere);
                    self.act_for_lags(now);
                }
                Order::Stop => return true,
            }
        }
        if let Some(facts) = newest {
            self.install(*facts);
        }
        if runs {
            self.relay.mark_running();
        }
        false
    }

    fn probe(&mut self, frames: Vec<Outgoing>) {
        for Outgoing { interface, slot, frame } in frames {
            let Some(interface) = self.lags.egress(interface) else { continue };
            self.transmitter.send(interface.index(), interface, slot, &frame);
        }
    }

    fn install(&mut self, facts: Facts) {
        let now = self.clock.now();
        // Reconfigure the underlay only if its table changed, because that walks all peers and most site changes do not
        // affect it.
        let is_underlay_new = facts.table != self.facts.table;
        let is_view_new = is_underlay_new || facts.lags != self.facts.lags;
        self.facts = facts;
        // The LAGs come first, because they decide whether the underlay links on them are up.
        self.lags.configure(now, &self.facts.lags, self.live.lags(), &self.links);
        if is_underlay_new {
            self.underlay.bind_slots(&self.facts.table, &self.live);
            self.underlay.configure(now, &self.facts.table, &self.lags, &self.links);
            self.act(now);
        }
        self.follow_uplink();
        self.lags.hold_shared(now, self.hold());
        self.act_for_lags(now);
        self.configure_switchover(now);
        self.suppression.configure(now, &mut self.facts);
        if is_view_new {
            self.publish_view(now);
        }
    }

    /// Checks underlay connectivity to the other hosts, and reports its loss or return. Returns true if the MLAG hold
    /// changed.
    fn follow_uplink(&mut self) -> bool {
        let links = &self.facts.table.links;
        let has_no_link = !links.is_empty()
            && links
                .iter()
                .all(|link| self.lags.egress_if_up(link.interface, &self.links).is_none());
        let (hold, before) = (self.uplink.hold(), self.uplink.step_back());
        let peers = (&self.facts.table, &self.underlay.peers, &self.underlay.machine);
        self.uplink.follow(self.clock.now(), has_no_link, peers, &self.leases);
        match (before, self.uplink.step_back()) {
            (None, Some(why)) => self.report(Report::Uplink(Link::Down, why)),
            (Some(why), None) => self.report(Report::Uplink(Link::Up, why)),
            _ => {}
        }
        hold != self.uplink.hold()
    }

    /// Returns the reason, if any, why MLAG partners should send through the other hosts.
    fn hold(&self) -> Option<Hold> {
        self.uplink.hold().or(self.held)
    }

    /// Handles link state changes. Underlay links announce their addresses again.
    fn follow_links(&mut self) {
        let has_changed = self.follow_uplink();
        if !self.lags.is_empty() {
            let now = self.clock.now();
            self.lags.follow_links(now, &self.links);
            if has_changed {
                self.lags.hold_shared(now, self.hold());
            }
            self.act_for_lags(now);
        }
        let now = self.clock.now();
        if self.underlay.follow_links(now, &self.facts.table, &self.lags, &self.links) {
            self.act(now);
        }
    }

    /// Processes the frames from the workers.
    fn take_frames(&mut self) -> Load {
        let (mut frames, mut is_underlay) = (0, true);
        for worker in 0..self.rings.len() {
            for _ in 0..BATCH {
                let Some(Ok(frame)) = self.rings.get_mut(worker).map(Consumer::pop) else { break };
                frames += 1;
                is_underlay &=
                    matches!(frame.event, ProtocolEvent::Consumed(_) | ProtocolEvent::Copied(_));
                self.handle_frame(worker, &frame);
            }
        }
        match frames {
            0 => Load::None,
            1..=LIGHT_LOAD if is_underlay => Load::Light,
            _ => Load::Heavy,
        }
    }

    fn handle_frame(&mut self, worker: usize, frame: &ProtocolFrame) {
        let now = self.clock.now();
        self.statistics.received += 1;
        match frame.event {
            ProtocolEvent::Consumed(_) | ProtocolEvent::Copied(_) => {
                self.underlay.machine.frame(now, frame.link, &frame.bytes);
                self.act(now);
            }
            ProtocolEvent::Lacp { interface } => {
                self.lags.frame(now, interface, &frame.bytes);
                self.act_for_lags(now);
            }
            ProtocolEvent::TooBig { mtu } => {
                let BridgePortRef { fid, id: bridge_port } = frame.bridge_port;
                if let Some(answer) = self.too_big.too_big(now, fid, &frame.bytes, mtu) {
                    self.statistics.too_big += 1;
                    let worker = self.transmitter.originators.get_mut(worker);
                    let sent = worker.is_some_and(|originator| {
                        originator.inject(fid, bridge_port, &answer).is_ok()
                    });
                    self.transmitter.count_sent(sent);
                }
            }
            ProtocolEvent::Switchover(sight) => self.handle_switchover_frame(now, sight, frame),
            ProtocolEvent::Overheard { interface } => {
                self.suppression.overhear(now, &self.facts, interface, &frame.bytes);
            }
            ProtocolEvent::Neighbor(handling, mark) => {
                if let Some(request) = self.suppression.frame(now, handling, frame) {
                    let originator = self.transmitter.originators.get_mut(worker);
                    let sent = originator.is_some_and(|originator| {
                        originator.relay(frame.bridge_port, mark, &request).is_ok()
                    });
                    self.transmitter.count_sent(sent);
                }
            }
        }
    }

    fn follow_time(&mut self) {
        let now = self.clock.now();
        let due = self.due().filter(|due| *due <= now);
        if let Some((due, met)) = self.poll_barrier.confirm(
            now,
            due,
            self.transmitter.originators.iter().map(Originator::iterations),
        ) {
            // Process newly polled frames first: one of them may cancel the timeout.
            self.take_frames();
            // Batching counts as lateness.
            self.lateness.record(now, due.min(self.underlay.machine.due().unwrap_or(due)));
            self.pacing.record_timers(now, self.facts.table.peers.len());
            self.underlay.machine.tick(now);
            self.act(now);
            self.lags.tick(now);
            self.act_for_lags(now);
            // Advance the relay only to `met`, not to `now`: a digest received after `met` may refer to a frame that a
            // worker has not processed yet.
            self.replay(met);
        } else if due.is_some() {
            // The barrier counts iterations, which a parked worker does not run.
            self.transmitter.originators.iter().for_each(Originator::unpark);
        }
        if now.saturating_sub(self.expired) >= EXPIRE_INTERVAL {
            self.expired = now;
            self.expire(now);
            self.pacing.poll_interval = self.leases.timing().protocol_poll();
            let has_siblings = self.leases.with_gateway(|gateway| gateway.claims().has_siblings());
            self.underlay.machine.set_reach_test(now, has_siblings);
        }
        if now.saturating_sub(self.published) >= PUBLISH_INTERVAL {
            if self.underlay.set_idle_hosts(self.board.idle_hosts()) {
                self.underlay.configure(now, &self.facts.table, &self.lags, &self.links);
                self.act(now);
            }
            self.publish_view(now);
        }
    }

    fn due(&self) -> Option<Duration> {
        let underlay = self.underlay.machine.due().map(|due| self.pacing.batched(due));
        underlay.into_iter().chain(self.lags.due()).chain(self.relay.due()).min()
    }

    fn duty(&self) -> Duty {
        let has_protocols = !self.facts.table.links.is_empty()
            || !self.lags.is_empty()
            || !self.facts.suppress.is_empty();
        let is_urgent = !self.relay.is_empty()
            || self.transmitter.is_announcing()
            || self.suppression.is_sending()
            || self.underlay.pings.is_waiting();
        if is_urgent {
            Duty::Urgent
        } else if !has_protocols {
            Duty::None
        } else if self.uplink.is_settled() {
            Duty::Listen
        } else {
            Duty::Watch
        }
    }

    /// Sleeps until the next iteration is due. Orders and host messages end the sleep early.
    fn sleep(&mut self, load: Load) {
        let now = self.clock.now();
        let waited = self.poll_barrier.waited(now);
        let outlook = Outlook { load, duty: self.duty(), due: self.due(), waited };
        match self.pacing.next_sleep(now, outlook) {
            Sleep::Fixed(time) => std::thread::park_timeout(time),
            Sleep::UntilFrame(time) => {
                let workers = &self.transmitter.originators;
                workers.iter().for_each(Originator::listen);
                if self.rings.iter().all(Consumer::is_empty) {
                    std::thread::park_timeout(time);
                }
                workers.iter().for_each(Originator::stop_listening);
            }
        }
    }

    fn expire(&mut self, now: Duration) {
        self.suppression.tick(now, &self.facts);
        self.statistics.known_neighbors = self.live.neighbors().len() as u64;
        self.too_big.prune(now);
        self.lateness.advance(now);
        self.underlay.expire_conflicts(now);
    }

    fn act(&mut self, now: Duration) {
        self.underlay.act(now, &self.facts, &self.lags, &mut self.transmitter, &self.leases);
    }

    fn send_messages(&mut self) {
        for (to, payload) in self.leases.take_outgoing() {
            let now = self.clock.now();
            // Heartbeats and claims state facts, so a second copy does no harm.
            let may_repeat = Heartbeat::has_magic(&payload) || Claim::has_magic(&payload);
            let spread = if may_repeat { Spread::AllPaths } else { Spread::OnePath };
            self.underlay.machine.send_message(now, to, &payload, spread);
            self.act(now);
        }
    }

    fn send_pings(&mut self) {
        let now = self.clock.now();
        self.underlay.begin_pings(now, &self.facts);
        self.act(now);
    }

    /// Sends the queued LACP frames, and passes LAG reports to the control thread.
    fn act_for_lags(&mut self, now: Duration) {
        for Outgoing { interface, slot, frame } in std::mem::take(&mut self.lags.outgoing) {
            if !self.transmitter.send(interface.index(), interface, slot, &frame) {
                self.lags.send_failed(now, interface);
            }
        }
        for report in std::mem::take(&mut self.lags.reports) {
            self.report(report);
        }
    }

    /// Signals LAG partners to stop sending, and keeps processing frames until they have or the timeout expires.
    /// Spares the LAGs with a member in `except`.
    fn drain_lags(&mut self, except: &[InterfaceId]) {
        let begin = self.clock.now();
        self.lags.drain(begin, except);
        self.act_for_lags(begin);
        while !self.lags.is_drained(except)
            && self.clock.now().saturating_sub(begin) < LAG_DRAIN_LIMIT
        {
            self.take_frames();
            self.send_messages();
            self.follow_time();
            std::thread::sleep(SLEEP);
        }
    }

    fn report(&self, report: Report) {
        // The send fails only if the control thread has exited, during shutdown.
        let _ = self.reports.send(report);
    }

    fn publish_view(&mut self, now: Duration) {
        self.published = now;
        self.board.publish(ProtocolView {
            neighbors: self.underlay.machine.neighbors().collect(),
            peers: self.underlay.machine.peers().collect(),
            conflicts: self.underlay.conflicts.clone(),
            lags: self.lags.view(),
            statistics: Statistics {
                lateness_max: self.lateness.max(),
                lateness_recent: self.lateness.recent(),
                sent: self.transmitter.sent,
                lost: self.transmitter.lost,
                ..self.statistics
            },
        });
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bridge_model::types::UnderlayId;
    use failover::claims::Run;
    use protocols::underlay::Action;
    use wire::bfd::Trailer;

    use super::super::RevisionNotice;
    use super::*;
    use crate::state::testing;

    const SITE: &str = "hosts:
- {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: [192.0.2.1/24]}]}
- {name: gw-b, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b], bfd: {interval: 100ms, multiplier: 3}}]
bridges: [{name: web, vni: 5001}]
accessPorts: [{name: p, bridge: web, host: gw-a, interface: vm}, {name: q, bridge: web, host: gw-b, interface: vm}]";

    /// A peer takes a host that names no cluster for an older release, and admits it whatever its VNIs mean.
    #[test]
    fn bfd_names_the_cluster_before_the_control_thread_has_run() {
        let shared = testing::shared(SITE, &["up0", "vm"]);
        let (site, links) = (shared.site(), Links::new(2));
        links.set(InterfaceId(0), true);
        let revision = RevisionNotice {
            trailer: Some(Trailer { cluster: [7; 16], revision: 1 }),
            audience: Arc::new(["gw-b".parse().unwrap()].into()),
        };
        let live = Arc::clone(shared.learning.lock().learner.live());
        let parts = Parts {
            clock: shared.clock,
            seed: 1,
            links,
            live,
            rings: Vec::new(),
            originators: Vec::new(),
            announcement_pace: Duration::ZERO,
            facts: Facts::new((&site.tables, site.epoch), &site.slots, BTreeSet::new()),
            revision,
            leases: Arc::new(LeaseKeeper::new(&shared, Run(1), testing::TICKS_PER_SECOND)),
            board: Arc::clone(&shared.protocols),
            requests: Arc::clone(&shared.suppression),
            pings: Arc::clone(&shared.pings),
        };
        let mut machine = Thread::new(parts, Arc::default(), mpsc::channel().0).underlay.machine;

        let peer = [2, 0, 0, 0, 0, 2];
        let request = [8, 6, 0, 1, 8, 0, 6, 4, 0, 1];
        let arp =
            [&[0xff; 6][..], &peer, &request, &peer, &[192, 0, 2, 2], &[0; 6], &[192, 0, 2, 1]];
        machine.frame(shared.now(), UnderlayId(0), &arp.concat());
        machine.tick(shared.now() + Duration::from_secs(1));

        let frames = std::iter::from_fn(|| machine.poll()).filter_map(|action| match action {
            Action::Send { frame, .. } => Some(frame),
            _ => None,
        });
        let is_bfd = |frame: &Vec<u8>| matches!(frame[36..38], [0x0e, 0xc8] | [0x12, 0xb0]);
        let packets: Vec<_> = frames.filter(is_bfd).collect();
        assert!(!packets.is_empty());
        assert!(packets.iter().all(|packet| packet.windows(4).any(|bytes| bytes == b"SLrv")));
    }
}
