//! Drives [`failover::trunks::Trunks`]: claims, probes, BPDUs and hellos on the trunks, and their loss of carrier or LACP.
//!
//! None of this may wait for a compile. The control thread does the work in each iteration, and while it is busy the
//! thread `sluice-trunks` stands in.

mod driver;
mod evidence;
mod output;
mod silent_lag_members;
mod stand_in;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::PuntReason;
use bridge_model::compile::{HostView, LagTable, Link};
use bridge_model::key::ClusterKey;
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, Name};
use failover::Timing;
use failover::claims::{Claim, Source};
use failover::probing::{Probe, Sighting};
use failover::transit::{Readings, ReceivedBpdu};
use failover::trunks::Event;
use fwd::{DropSample, PuntFrame};
use rte_rs::LinkState;
use rtrb::Consumer;

pub use self::driver::TrunkDriver;
use self::evidence::Activity;
use self::output::address;
use self::silent_lag_members::SilentLagMembers;
pub use self::stand_in::StandIn;
use super::failover::LeaseKeeper;
use super::protocols::FrameSender;
use super::trunk_frames::{self, Opened};
use crate::state::{Shared, SiteView};

/// Maximum frames or samples taken from one worker at a time, so that a flood of them does not delay requests.
const BATCH: usize = 256;
/// Maximum number of frames, and of samples, that wait for the control thread.
const MAX_WAITING: usize = 4096;

/// The rings from the workers.
#[derive(Debug)]
pub struct Rings {
    pub frames: Vec<Consumer<PuntFrame>>,
    pub samples: Vec<Consumer<DropSample>>,
}

/// The control frames and drop samples that wait for the control thread.
#[derive(Debug, Default)]
pub struct Punted {
    pub frames: Vec<PuntFrame>,
    pub samples: Vec<DropSample>,
}

#[derive(Debug)]
pub struct TrunkWatch {
    shared: Arc<Shared>,
    keeper: Arc<LeaseKeeper>,
    sender: FrameSender,
    rings: Rings,
    pub driver: TrunkDriver,
    silent_lag_members: SilentLagMembers,
    /// The key of trunk probes.
    key: ClusterKey,
    /// Whether `key` is the cluster key. Until it is, only this host's trunks can verify each other's probes.
    is_key_shared: bool,
    /// The VLANs whose data the switch ports and the continuity checks ask about.
    watched: Activity,
    suspect: Activity,
    watched_due: Duration,
    /// Status may not show the machine's findings yet.
    is_status_due: bool,
    /// When the control thread last did this work.
    served_at: Duration,
    waiting: Punted,
    /// The interfaces that have lost carrier while the control thread was busy.
    pub lost_links: BTreeSet<InterfaceId>,
}

impl TrunkWatch {
    /// `secret` must be random.
    pub fn new(
        shared: Arc<Shared>,
        keeper: Arc<LeaseKeeper>,
        sender: FrameSender,
        rings: Rings,
        driver: TrunkDriver,
        secret: [u8; 32],
    ) -> Self {
        Self {
            served_at: shared.now(),
            shared,
            keeper,
            sender,
            rings,
            driver,
            silent_lag_members: SilentLagMembers::default(),
            key: ClusterKey::new(secret),
            is_key_shared: false,
            watched: Activity::default(),
            suspect: Activity::default(),
            watched_due: Duration::ZERO,
            is_status_due: true,
            waiting: Punted::default(),
            lost_links: BTreeSet::new(),
        }
    }

    pub fn set_key(&mut self, key: ClusterKey) {
        (self.key, self.is_key_shared) = (key, true);
    }

    /// Follows tables that are about to be published.
    pub fn configure(&mut self, topology: &Arc<Topology>, view: &HostView) {
        let now = self.shared.now();
        self.handle(now, Event::Configured(topology, view));
        self.find_lost_lags(now);
        self.is_status_due = true;
        self.flush(now);
    }

    /// Does the work on the control thread. Returns what has arrived since the last call.
    pub fn serve(&mut self) -> Punted {
        self.served_at = self.shared.now();
        self.follow_trunks();
        std::mem::take(&mut self.waiting)
    }

    /// Brings up all bounced links, before the daemon stops.
    pub fn end_bounces(&mut self) {
        let interfaces = self.shared.interfaces.all();
        self.driver.open(&interfaces, Duration::MAX);
        self.silent_lag_members.bounces.end_due(&interfaces, Duration::MAX);
    }

    fn handle(&mut self, now: Duration, event: Event<'_>) {
        self.driver.handle(now, &self.shared.interfaces.all(), event);
    }

    fn follow_trunks(&mut self) {
        // The time is read before the poll, or a stall here would look like the absence of BPDUs.
        let (now, site) = (self.shared.now(), self.shared.site());
        for frame in take_batches(&mut self.rings.frames) {
            if !self.receive(now, &site, &frame) && self.waiting.frames.len() < MAX_WAITING {
                self.waiting.frames.push(frame);
            }
        }
        let samples = take_batches(&mut self.rings.samples);
        for (trunk, seen) in
            evidence::sightings(&self.shared, &site, self.driver.machine.prober(), &samples)
        {
            self.handle(now, Event::Frame(&trunk, seen));
        }
        self.waiting.samples.extend(samples);
        self.waiting.samples.truncate(MAX_WAITING);
        self.receive_messages(now, &site);
        self.silent_lag_members.tick(&self.shared);
        self.tick(now, &site);
        if self.driver.machine.prober().is_due(now) {
            self.round(now, &site);
        }
        self.flush(now);
    }

    /// Returns true for a claim or a trunk probe, which the control thread does not need.
    fn receive(&mut self, now: Duration, site: &SiteView, frame: &PuntFrame) -> bool {
        let PuntFrame { reason, interface, relayed: is_relayed, ref bytes, .. } = *frame;
        match reason {
            PuntReason::Bpdu | PuntReason::Pvst => {
                self.handle(now, Event::Bpdu(ReceivedBpdu { interface, frame: bytes, is_relayed }));
                false
            }
            PuntReason::LoopProbe => trunk_frames::open(site, frame).is_some_and(|opened| {
                self.receive_claim(now, &opened) || self.receive_probe(now, &opened)
            }),
            _ => false,
        }
    }

    fn receive_claim(&mut self, now: Duration, frame: &Opened<'_>) -> bool {
        if !Claim::has_magic(frame.body) {
            return false;
        }
        if let Some((trunk, vid)) = frame.arrival
            && let Some(received) = self.keeper.claims.open(frame.body)
        {
            if self.keeper.with_gateway(|gateway| gateway.claims().is_current(&received)) {
                self.handle(now, Event::Claim(trunk, vid, &received.claim));
            }
            self.keeper.claims.put(Source::Trunk(trunk.clone(), vid), received);
        }
        true
    }

    fn receive_probe(&mut self, now: Duration, frame: &Opened<'_>) -> bool {
        let Some(probe) = Probe::open(frame.body, &self.key) else { return false };
        if let Some((trunk, _)) = frame.arrival.filter(|(_, vid)| *vid == probe.vid) {
            self.handle(now, Event::Probe(trunk, probe));
        }
        true
    }

    /// Takes the hellos and reports that other threads have received.
    fn receive_messages(&mut self, now: Duration, site: &SiteView) {
        for (from, hello) in self.keeper.hellos.take() {
            let mut wires = site.topology.pseudowires(&site.view.host).into_iter();
            if wires.any(|one| one.label == hello.label && address(site, one.sibling) == Some(from))
            {
                self.handle(now, Event::Hello(hello));
            }
        }
        for report in self.keeper.take_trunk_reports() {
            if self.is_key_shared {
                self.handle(now, Event::Report(Box::new(report)));
            }
        }
    }

    fn tick(&mut self, now: Duration, site: &SiteView) {
        let TrunkDriver { machine, links, .. } = &self.driver;
        let drain = *self.keeper.drain.lock();
        let mut readings =
            Readings { has_stalled: links.has_transit_stalled(), drain, ..Readings::default() };
        if machine.has_lost_link() {
            for (gateway, vids) in self.keeper.peer_claims().into_values().flatten() {
                readings.elsewhere.entry(gateway).or_default().add(&vids);
            }
        }
        if now >= self.watched_due {
            (self.watched_due, self.is_status_due) = (now + Timing::PSEUDOWIRE_HELLO, true);
            readings.active = self.watched.read(&self.shared, site, machine.watched(now));
        }
        self.handle(now, Event::Tick(&readings));
    }

    fn round(&mut self, now: Duration, site: &SiteView) {
        let prober = self.driver.machine.prober();
        evidence::request_samples(&self.shared, &prober.doubted_vlans());
        let counters = evidence::counters(&self.shared, site, prober);
        let readings = self.keeper.with_gateway(|gateway| gateway.readings(prober, counters));
        // Frames of a forwarded VLAN are not sampled, so only counters show them.
        let suspect = prober.trunks().map(|trunk| (trunk, prober.suspect_vlans(trunk)));
        for (trunk, vids) in self.suspect.read(&self.shared, site, suspect) {
            let origin = evidence::origin_of_accepted(&site.topology, &trunk);
            for vid in vids.iter() {
                self.handle(now, Event::Frame(&trunk, Sighting { vid, origin }));
            }
        }
        self.handle(now, Event::Round(&readings));
        self.is_status_due = true;
    }

    /// Acts on the loss of carrier of trunks and underlay links. Returns whether any is new.
    fn find_lost_links(&mut self, now: Duration) -> bool {
        let (site, interfaces) = (self.shared.site(), self.shared.interfaces.all());
        let trunks = site.topology.trunks.values();
        let trunks = trunks.flat_map(|trunk| trunk_frames::links_here(&site, trunk));
        let underlay = site.tables.underlay.links.iter().map(|link| link.interface);
        let members = site.tables.lags.iter().flat_map(LagTable::interfaces);
        let mut is_any_new = false;
        for id in trunks.chain(underlay).chain(members) {
            let interface = interfaces.get(id).filter(|interface| interface.is_present());
            if self
                .driver
                .machine
                .host()
                .view
                .interface(id)
                .is_some_and(|known| known.link == Link::Up)
                && interface.is_some_and(|interface| interface.poll_link() != LinkState::Up)
            {
                is_any_new = true;
                self.driver.links.set(id, false);
                self.lost_links.insert(id);
                self.handle(now, Event::LinkDown(id));
            }
        }
        is_any_new
    }

    /// Acts on the LAGs that are down, although the control thread has not read the report of that yet.
    fn find_lost_lags(&mut self, now: Duration) {
        let TrunkDriver { machine, live, .. } = &self.driver;
        let lags = machine.host().view.lags_up.iter();
        let lost: Vec<Name> = lags.filter(|lag| !live.lags().lag(lag).is_up()).cloned().collect();
        for lag in &lost {
            self.handle(now, Event::LagDown(lag));
        }
    }
}

fn take_batches<T>(rings: &mut [Consumer<T>]) -> Vec<T> {
    rings.iter_mut().flat_map(|ring| std::iter::from_fn(|| ring.pop().ok()).take(BATCH)).collect()
}
