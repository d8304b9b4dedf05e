//! The loop of the protocol thread: orders, carrier, frames and timers, in that order.

use std::sync::{Arc, mpsc};
use std::time::Duration;

use cluster::inbox::Inbox;
use failover::Timing;
use failover::switchover::Relay;
use fwd::{Live, ProtocolEvent, ProtocolFrame};
use fwd_worker::{Links, Originator};
use protocols::lacp::Hold;
use rtrb::Consumer;

use super::answers::Answers;
use super::attention::Attention;
use super::lags::{Lags, Outgoing};
use super::suppression::Suppression;
use super::timing::Lateness;
use super::transmitter::Transmitter;
use super::underlay::Underlay;
use super::uplink::Uplink;
use super::{Facts, Order, Parts, Report};
use crate::drivers::failover::Keeper;
use crate::state::clock::Clock;
use crate::state::protocols::{Board, ProtocolView, Statistics};

/// The longest nap while there is anything to speak of: a bound on the delay of a frame.
const NAP: Duration = Duration::from_millis(1);
/// The same on a host without underlay.
const NAP_IDLE: Duration = Duration::from_millis(10);
/// The shortest nap: whatever comes, the CPU is left to others in between, which matters all the more
/// as they do not get it otherwise.
const NAP_BUSY: Duration = Duration::from_micros(50);
/// Frames taken from one worker at a time.
const BATCH: usize = 256;
/// How often the view is replaced.
const SHOW: Duration = Duration::from_millis(200);
/// How often what has aged is looked for.
const EXPIRE: Duration = Duration::from_secs(1);

/// Everything that the thread owns.
pub(super) struct Thread {
    clock: Clock,
    underlay: Underlay,
    suppression: Suppression,
    pub(super) facts: Facts,
    links: Links,
    live: Arc<Live>,
    rings: Vec<Consumer<ProtocolFrame>>,
    pub(super) transmitter: Transmitter,
    orders: Arc<Inbox<Order>>,
    reports: mpsc::Sender<Report>,
    board: Arc<Board>,
    answers: Answers,
    pub(super) lags: Lags,
    pub(super) relay: Relay,
    pub(super) leases: Arc<Keeper>,
    uplink: Uplink,
    /// Why it is not to receive by aggregations that hosts share, as the control thread says.
    held: Option<Hold>,
    statistics: Statistics,
    lateness: Lateness,
    attention: Attention,
    shown: Duration,
    expired: Duration,
}

impl Thread {
    pub(super) fn new(
        parts: Parts,
        orders: Arc<Inbox<Order>>,
        reports: mpsc::Sender<Report>,
    ) -> Self {
        let Parts { clock, seed, links, live, rings, originators, facts, leases, board, requests } =
            parts;
        let mut thread = Self {
            clock,
            underlay: Underlay::new(seed, reports.clone()),
            suppression: Suppression::new(Arc::clone(&live), requests),
            facts: Facts::default(),
            links,
            live,
            rings,
            transmitter: Transmitter::new(originators),
            orders,
            reports,
            board,
            answers: Answers::default(),
            lags: Lags::default(),
            relay: Relay::default(),
            leases,
            uplink: Uplink::default(),
            held: None,
            statistics: Statistics::default(),
            lateness: Lateness::default(),
            attention: Attention::default(),
            shown: Duration::ZERO,
            expired: Duration::ZERO,
        };
        thread.install(facts);
        thread
    }

    /// Until told to stop.
    pub(super) fn run(mut self) {
        // By default the kernel adds up to 50 us to every nap.
        rte_rs::sleep_precisely();
        // Others on the CPUs of the control plane compile, and scan tables; each turn here is short.
        self.statistics.scheduling = rte_rs::wake_promptly();
        self.leases.attach_protocols(std::thread::current());
        while !self.follow_orders() {
            self.follow_links();
            let frames = self.take_frames();
            self.hand_over(self.clock.now());
            self.send_messages();
            self.transmitter.announce();
            self.suppression.serve(self.clock.now());
            self.follow_time();
            std::thread::park_timeout(if frames { NAP_BUSY } else { self.nap() });
        }
        self.drain_lags();
        let now = self.clock.now();
        self.underlay.machine.shutdown(now);
        self.act(now);
    }

    /// Takes the newest site. True if the thread is to end.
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
                Order::Trailer(trailer) => self.underlay.machine.set_trailer(trailer),
                Order::Announce(frames) => self.transmitter.announcements.extend(frames),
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
                    self.lags.tell_elsewhere(now, &elsewhere);
                    self.act_for_lags(now);
                }
                Order::Stop => return true,
            }
        }
        if let Some(facts) = newest {
            self.install(*facts);
        }
        if runs {
            self.relay.runs();
        }
        false
    }

    fn probe(&mut self, frames: Vec<Outgoing>) {
        for Outgoing { interface, slot, frame } in frames {
            let Some(interface) = self.lags.way(interface) else { continue };
            self.transmitter.send(interface.index(), interface, slot, &frame);
        }
    }

    fn install(&mut self, facts: Facts) {
        let now = self.clock.now();
        // Most changes leave the underlay alone, and then must not cost a look at every peer.
        let is_underlay_new = facts.table != self.facts.table;
        let is_view_new = is_underlay_new || facts.lags != self.facts.lags;
        self.facts = facts;
        if is_underlay_new {
            self.underlay.bind_cells(&self.facts.table, &self.live);
            self.underlay.configure(now, &self.facts.table, &self.links);
            self.act(now);
        }
        self.lags.configure(now, &self.facts.lags, (self.live.lags(), &self.links));
        self.follow_uplink();
        self.lags.hold_shared(now, self.hold());
        self.act_for_lags(now);
        self.configure_passing(now);
        self.suppression.configure(now, &mut self.facts);
        if is_view_new {
            self.show(now);
        }
    }

    /// Looks at the way to the other hosts, and reports when it is lost or back. True if anything has changed.
    fn follow_uplink(&mut self) -> bool {
        let links = &self.facts.table.links;
        let is_dark =
            !links.is_empty() && !links.iter().any(|link| self.links.is_up(link.interface));
        let (hold, link) = (self.uplink.hold(), self.uplink.link());
        let peers = (&self.facts.table, &self.underlay.peers, &self.underlay.machine);
        self.uplink.follow(is_dark, peers, &self.leases);
        if link != self.uplink.link() {
            self.report(Report::Uplink(self.uplink.link()));
        }
        hold != self.uplink.hold()
    }

    /// Why partners of aggregations that hosts share are to send by the others, if so.
    fn hold(&self) -> Option<Hold> {
        self.uplink.hold().or(self.held)
    }

    /// Notices links that went down or came up: their addresses are announced again.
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
        if !self.underlay.has_carrier_changed(&self.facts.table, &self.links) {
            return;
        }
        let now = self.clock.now();
        self.underlay.configure(now, &self.facts.table, &self.links);
        self.act(now);
    }

    /// Takes what the workers have. True if there was anything.
    fn take_frames(&mut self) -> bool {
        let mut any = false;
        for worker in 0..self.rings.len() {
            for _ in 0..BATCH {
                let Some(Ok(frame)) = self.rings.get_mut(worker).map(Consumer::pop) else { break };
                any = true;
                self.take(worker, &frame);
            }
        }
        any
    }

    fn take(&mut self, worker: usize, frame: &ProtocolFrame) {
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
                let (fid, member) = frame.place;
                if let Some(answer) = self.answers.too_big(now, fid, &frame.bytes, mtu) {
                    self.statistics.too_big += 1;
                    let worker = self.transmitter.originators.get_mut(worker);
                    let sent = worker.is_some_and(|by| by.inject(fid, member, &answer).is_ok());
                    self.transmitter.count_sent(sent);
                }
            }
            ProtocolEvent::Passing(sight) => self.take_passing(now, sight, frame),
            ProtocolEvent::Neighbor(handling, mark) => {
                if let Some(question) = self.suppression.frame(now, handling, frame) {
                    let by = self.transmitter.originators.get_mut(worker);
                    let sent = by.is_some_and(|by| by.relay(frame.place, mark, &question).is_ok());
                    self.transmitter.count_sent(sent);
                }
            }
        }
    }

    fn follow_time(&mut self) {
        let now = self.clock.now();
        let due = self.due().filter(|due| *due <= now);
        if let Some((due, met)) = self.attention.once_sure(
            now,
            due,
            self.transmitter.originators.iter().map(Originator::turns),
        ) {
            // What the workers have polled meanwhile comes first: it may be what is waited for.
            self.take_frames();
            self.lateness.note(now, due);
            self.underlay.machine.tick(now);
            self.act(now);
            self.lags.tick(now);
            self.act_for_lags(now);
            // A later word may name a frame that a worker still has before it.
            self.replay(met);
        }
        if now.saturating_sub(self.expired) >= EXPIRE {
            self.expired = now;
            self.expire(now);
        }
        if now.saturating_sub(self.shown) >= SHOW {
            if self.underlay.set_idle_hosts(self.board.idle_hosts()) {
                self.underlay.configure(now, &self.facts.table, &self.links);
                self.act(now);
            }
            self.show(now);
        }
    }

    fn due(&self) -> Option<Duration> {
        self.underlay.machine.due().into_iter().chain(self.lags.due()).chain(self.relay.due()).min()
    }

    fn nap(&self) -> Duration {
        let has_work = !self.facts.table.links.is_empty()
            || !self.lags.is_empty()
            || !self.relay.is_empty()
            || !self.facts.suppress.is_empty();
        let longest = if has_work { NAP } else { NAP_IDLE };
        let due = self.due().map(|due| due.saturating_sub(self.clock.now()));
        due.map_or(longest, |due| due.clamp(NAP_BUSY, longest))
    }

    fn expire(&mut self, now: Duration) {
        self.suppression.tick(now, &self.facts);
        self.statistics.known_neighbors = self.live.neighbors().len() as u64;
        self.answers.prune(now);
        self.lateness.advance(now);
        self.underlay.expire_conflicts(now);
    }

    fn act(&mut self, now: Duration) {
        self.underlay.act(now, &self.facts, &mut self.transmitter, &self.leases);
    }

    fn send_messages(&mut self) {
        for (to, payload) in self.leases.take_outgoing() {
            let now = self.clock.now();
            self.underlay.machine.send_message(now, to, &payload);
            self.act(now);
        }
    }

    /// Sends what aggregations have to say, and passes on what the control thread has to know.
    fn act_for_lags(&mut self, now: Duration) {
        for Outgoing { interface, slot, frame } in std::mem::take(&mut self.lags.outgoing) {
            if !self.transmitter.send(interface.index(), interface, slot, &frame) {
                self.lags.unsent(now, interface);
            }
        }
        for report in std::mem::take(&mut self.lags.reports) {
            self.report(report);
        }
    }

    /// Has partners of aggregations send by other links, and takes what is on its way meanwhile.
    fn drain_lags(&mut self) {
        let begin = self.clock.now();
        self.lags.drain(begin);
        self.act_for_lags(begin);
        while !self.lags.is_drained() && self.clock.now().saturating_sub(begin) < Timing::LAG_LEAVE
        {
            self.take_frames();
            self.send_messages();
            self.follow_time();
            std::thread::sleep(NAP);
        }
    }

    fn report(&self, report: Report) {
        // If the control thread is gone, so are we soon.
        let _ = self.reports.send(report);
    }

    fn show(&mut self, now: Duration) {
        self.shown = now;
        self.board.put(ProtocolView {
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
