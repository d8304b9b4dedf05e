//! Loop detection: finds loops that no spanning tree breaks, and blocks them (redundancy rule 5).
//!
//! Every bridge port that faces another network (a VLAN of a trunk, or an access port) sends a
//! [`Probe`] periodically. A probe that arrives on a port of the same bridge shows a path by which
//! every broadcast would return too. When a second probe confirms the path, one of its two ends is
//! blocked: that VLAN of that trunk, or that access port, and nothing else.
//!
//! * All hosts choose the same end (the greater [`Origin`]), so the other one keeps working. If the
//!   path is one-way and that end's host never sees the probes, the other host blocks its own end
//!   after [`PEER_BLOCK_TIMEOUT`].
//! * A blocked port keeps probing, and the port that receives its probe sends one back. The block ends when its time is
//!   over and no probe has arrived for [`QUIET`], so a loop that still exists never carries data again.
//! * A VLAN that a change links to a bridge probes before it passes data. If a path already joins
//!   the two, it stays blocked.
//! * A probe that returns through a tunnel blocks the bridge port that sent it: see the module `overlay`.
//! * A probe that returns on the trunk VLAN that sent it blocks nothing, because one end host can send it back.
//! * Ports of one Ethernet segment never forward to each other, so probes between them are ignored.
//! * Suspicious MAC moves ([`LoopDetector::record_mac_move`]) trigger probes at once. Otherwise ports probe in
//!   rotation, at most [`PER_SECOND`] times a second in all.
//! * A port whose probes are turned off only answers: it sends none until one arrives that shows a
//!   loop. Otherwise a block at the other end would expire while the loop still exists.
//!
//! This module decides which ports are blocked and when each one probes. It knows nothing of
//! devices, of how a block is enforced, or of where keys come from.

mod blocks;
mod entering;
mod mac_moves;
mod overlay;
mod probe;
mod suspects;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound::{Excluded, Unbounded};
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{NameHash, ProbedBridgePort, ProbedPort};
use bridge_model::key::ClusterKey;
use bridge_model::replicated::ClusterId;
use bridge_model::types::{InterfaceId, Name, Revision, VlanId, VlanTag};
use wire::ethernet::{ADDRESSES_LEN, Header, TAG_LEN};
use wire::probe::Envelope;

pub use blocks::Block;
use blocks::Blocks;
use entering::Entering;
pub use entering::entering;
use mac_moves::MacMoves;
pub use overlay::{Onward, Recipients};
pub use probe::{Origin, Probe, Unreadable};
use suspects::{Suspects, Verdict};

/// The probe interval of each bridge port, unless [`PER_SECOND`] limits it.
pub const PERIOD: Duration = Duration::from_millis(500);
/// Maximum number of routine probes that a host sends per second: 4094 VLANs take 16 s.
pub const PER_SECOND: u32 = 256;
/// How long a host waits for another host to block the other end of a loop.
pub const PEER_BLOCK_TIMEOUT: Duration = Duration::from_secs(1);
/// A block lasts until no probe has arrived for this long.
pub const QUIET: Duration = Duration::from_secs(5);

/// Minimum time between two urgent probes of one bridge port.
const GAP: Duration = Duration::from_millis(60);
/// Maximum age at which one of our own probes still counts when it returns.
const FRESH: Duration = Duration::from_secs(5);
/// Maximum number of urgent probes per tick.
const URGENT: usize = 32;
/// Maximum number of new bridge ports in one change that probe at once.
const NEW: usize = 256;
/// Maximum backlog of routine probes that a busy host catches up on. Probes that are later than this are skipped.
const LATE: Duration = Duration::from_millis(100);

/// A probe to send.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outgoing {
    /// The port whose counters the probe is added to.
    pub port: Name,
    /// The interface to send on. For a LAG, any member will do.
    pub interface: InterfaceId,
    /// The frame with its tags.
    pub frame: Vec<u8>,
}

/// The loop detection of one host.
#[derive(Debug)]
pub struct LoopDetector {
    host: NameHash,
    /// Identifies this run of the process.
    run: u64,
    credentials: Option<(ClusterId, ClusterKey)>,
    envelope: Envelope,
    /// The monitored ports, by the hash of their names.
    ports: BTreeMap<NameHash, ProbedPort>,
    /// The bridge ports that pass data and send probes, in the order of the rotation.
    open: BTreeSet<Origin>,
    /// The bridge port that probed last in the rotation.
    cursor: Option<Origin>,
    next_rotation: Duration,
    /// Bridge ports with an urgent probe scheduled, and its time.
    urgent: BTreeMap<Origin, Duration>,
    /// When each bridge port last sent a probe outside the rotation.
    probed: BTreeMap<Origin, Duration>,
    sequence: u64,
    /// The time and first sequence number of each recent tick.
    sent: VecDeque<(Duration, u64)>,
    suspects: Suspects,
    mac_moves: MacMoves,
    blocks: Blocks,
    entering: Entering,
    /// When each trunk VLAN that reflects last returned one of its own probes.
    reflections: BTreeMap<Origin, Duration>,
    /// When each bridge port last had a probe of another cluster passed on.
    relayed: BTreeMap<Origin, Duration>,
}

impl LoopDetector {
    /// Creates the detector of `host`. `run` must differ from start to start.
    pub fn new(host: &Name, run: u64) -> Self {
        Self {
            host: NameHash::of(host),
            run,
            credentials: None,
            envelope: Envelope::default(),
            ports: BTreeMap::new(),
            open: BTreeSet::new(),
            cursor: None,
            next_rotation: Duration::ZERO,
            urgent: BTreeMap::new(),
            probed: BTreeMap::new(),
            sequence: 0,
            sent: VecDeque::new(),
            suspects: Suspects::default(),
            mac_moves: MacMoves::default(),
            blocks: Blocks::default(),
            entering: Entering::default(),
            reflections: BTreeMap::new(),
            relayed: BTreeMap::new(),
        }
    }

    /// Sets the cluster whose probes are sent and accepted. Until then no probe is sent.
    pub fn set_credentials(&mut self, cluster: ClusterId, key: ClusterKey) {
        self.credentials = Some((cluster, key));
    }

    /// Sets the encapsulation of probes. Every host of the cluster must be able to parse it.
    pub const fn set_envelope(&mut self, envelope: Envelope) {
        self.envelope = envelope;
    }

    /// Returns the encapsulation of probes.
    pub const fn envelope(&self) -> Envelope {
        self.envelope
    }

    /// Applies the ports of a new site, or new link states. A block ends if its bridge port is gone or administratively
    /// down. New bridge ports probe at once, if there are few.
    pub fn configure(&mut self, now: Duration, ports: Vec<ProbedPort>) {
        let ports = ports.into_iter().map(|port| (NameHash::of(&port.port), port)).collect();
        let before = std::mem::replace(&mut self.ports, ports);
        let mut new = Vec::new();
        for origin in self.changed_since(&before) {
            let is_open = |(port, watch): (&ProbedPort, &ProbedBridgePort)| {
                watch.is_open && port.is_usable && port.sends_probes
            };
            if !self.watch(&origin).is_some_and(is_open) {
                self.open.remove(&origin);
            } else if self.open.insert(origin) {
                new.push(origin);
            }
        }
        if new.len() <= NEW {
            for origin in new {
                self.probe_soon(now, origin);
            }
        }
        let mut blocks = std::mem::take(&mut self.blocks);
        blocks.retain(|origin| self.watch(origin).is_some());
        self.blocks = blocks;
    }

    /// The bridge ports that may have joined or left the rotation.
    fn changed_since(&self, before: &BTreeMap<NameHash, ProbedPort>) -> Vec<Origin> {
        let state = |port: &ProbedPort| (port.is_access, port.is_usable, port.sends_probes);
        let mut changed = Vec::new();
        for (ours, theirs) in [(before, &self.ports), (&self.ports, before)] {
            for (name, port) in ours {
                let origin = |watch| self.origin(port, watch);
                match theirs.get(name).filter(|other| state(other) == state(port)) {
                    Some(other) => {
                        let differences = port.bridge_ports.diff(&other.bridge_ports).into_iter();
                        changed.extend(differences.filter_map(|(_, watch, _)| watch).map(origin));
                    }
                    None => changed.extend(port.bridge_ports.values().map(origin)),
                }
            }
        }
        changed
    }

    /// Looks up a bridge port of this host, together with its port.
    fn watch(&self, origin: &Origin) -> Option<(&ProbedPort, &ProbedBridgePort)> {
        let port = self.ports.get(&origin.port)?;
        let watch = port.bridge_ports.get(&(origin.vid, origin.inner_vid))?;
        ((origin.host, origin.is_access) == (self.host, port.is_access)).then_some((port, watch))
    }

    fn origin(&self, port: &ProbedPort, watch: &ProbedBridgePort) -> Origin {
        Origin {
            is_access: port.is_access,
            port: NameHash::of(&port.port),
            vid: watch.vid,
            inner_vid: watch.inner_vid,
            host: self.host,
        }
    }

    /// Blocks VLANs that are about to be linked to bridges (see [`entering()`]) until it is clear
    /// that no other path leads there. Call it before the new site, which follows the revision `before`, is compiled.
    pub fn enter(&mut self, now: Duration, vlans: Vec<(Name, VlanId)>, before: Revision) {
        for (port, vid) in vlans {
            let (is_access, host) = (false, self.host);
            let (hashed, vid_there) = (NameHash::of(&port), Some(vid));
            let origin = Origin { is_access, port: hashed, vid: vid_there, inner_vid: None, host };
            self.entering.add(now, origin, (port, vid), before);
        }
    }

    /// While a newly linked VLAN is still being probed, returns the last site revision before it was linked; otherwise
    /// `None`.
    pub fn held_at(&self) -> Option<Revision> {
        self.entering.oldest()
    }

    /// The blocked VLANs of trunks and the blocked whole ports, each with its drop reason.
    pub fn blocked(&self) -> impl Iterator<Item = (&Name, Option<VlanId>, DropReason)> {
        let entering = self.entering.iter();
        let entering = entering.map(|(port, vid)| (port, Some(vid), DropReason::VlanEntering));
        let blocks =
            self.blocks().map(|(port, block)| (port, block.origin.vid, DropReason::LoopCut));
        entering.chain(blocks)
    }

    /// The blocks that loops caused, each with the name of its port.
    pub fn blocks(&self) -> impl Iterator<Item = (&Name, &Block)> {
        self.blocks.iter().filter_map(|block| {
            let (port, _) = self.watch(&block.origin)?;
            Some((&port.port, block))
        })
    }

    /// The trunks and VLANs that return their own probes.
    pub fn reflections(&self) -> impl Iterator<Item = (&Name, VlanId)> {
        self.reflections.keys().filter_map(|it| Some((&self.watch(it)?.0.port, it.vid?)))
    }

    /// Handles a frame of class [`wire::reserved::ReservedClass::Probe`] that arrived on `interface`.
    ///
    /// # Errors
    /// The frame is not a probe of this cluster.
    pub fn frame(
        &mut self,
        now: Duration,
        interface: InterfaceId,
        frame: &[u8],
    ) -> Result<(), Unreadable> {
        if let Some((header, probe)) = self.authenticate(frame)?
            && let Some((here, watch)) = self.arrival(interface, &header)
        {
            self.handle_probe(now, here, watch, &probe, None);
        }
        Ok(())
    }

    /// Authenticates a probe of this cluster. Returns `None` while there is no key.
    fn authenticate(&self, frame: &[u8]) -> Result<Option<(Header, Probe)>, Unreadable> {
        let Some((cluster, key)) = &self.credentials else { return Ok(None) };
        let header = Header::parse(frame).map_err(|_| Unreadable::Malformed)?;
        let probe = Probe::open(frame, &header, key)?;
        if probe.cluster == *cluster { Ok(Some((header, probe))) } else { Err(Unreadable::Seal) }
    }

    /// The bridge port on which data with these tags would arrive.
    fn arrival(
        &self,
        interface: InterfaceId,
        header: &Header,
    ) -> Option<(Origin, ProbedBridgePort)> {
        let vid = |tag: Option<VlanTag>| tag.and_then(|tag| VlanId::new(tag.vid_raw()).ok());
        let (outer, inner) = (vid(header.outer), vid(header.inner));
        let takes_tags =
            |port: &ProbedPort| port.bridge_ports.values().next().is_some_and(|one| one.takes_tags);
        let is_tagged = |port: &ProbedPort| {
            outer.is_none()
                || takes_tags(port)
                || header.outer.is_some_and(|tag| tag.tpid == port.tpid)
        };
        // On one interface, a trunk comes before an access port.
        let ports = [false, true].into_iter().flat_map(|is_access| {
            self.ports.values().filter(move |port| port.is_access == is_access)
        });
        let here = ports.filter(|port| port.interfaces.contains(&interface));
        here.filter(|port| is_tagged(port)).find_map(|port| {
            let outer = outer.or(port.native).filter(|_| !takes_tags(port));
            let name = NameHash::of(&port.port);
            let origin = |inner_vid| Origin {
                is_access: port.is_access,
                port: name,
                vid: outer,
                inner_vid,
                host: self.host,
            };
            [origin(None), origin(inner)].into_iter().find_map(|origin| {
                let (_, watch) = self.watch(&origin)?;
                Some((origin, *watch))
            })
        })
    }

    /// Handles a probe that has reached `here`, or has come back to its bridge through the tunnel of the peer `via`.
    fn handle_probe(
        &mut self,
        now: Duration,
        here: Origin,
        watch: ProbedBridgePort,
        probe: &Probe,
        via: Option<NameHash>,
    ) {
        let there = probe.origin;
        let is_own = there.host == self.host;
        let is_stale = is_own && (probe.run != self.run || !self.is_fresh(probe.sequence));
        let is_beside = here != there && probe.segment.is_some() && probe.segment == watch.segment;
        // A probe that another host sends into a segment normally arrives on all its trunks. It shows a loop only
        // between two transit trunks of this host, where the network closes a ring.
        let is_aside = is_beside && !(is_own && watch.transits);
        if is_stale || is_aside || probe.bridge != watch.bridge {
            return;
        }
        if here == there && via.is_none() && !here.is_access {
            self.reflections.insert(here, now);
            return;
        }
        // A probe from another blocked port does not count as proof of a loop, or two blocked ports would keep each
        // other blocked.
        let is_evidence = !probe.is_passive || here == there;
        if self.blocks.contains(&here) {
            if is_evidence {
                self.blocks.record_probe(now, &here);
            }
            return;
        }
        if self.entering.contains(&here) {
            if is_evidence {
                self.handle_probe_on_new_vlan(now, here, probe, via);
            }
            return;
        }
        if probe.is_passive {
            if here != there {
                self.probe_soon(now, here);
            }
            return;
        }
        // The end with the greater `Origin` is blocked, by its own host.
        match self.suspects.evaluate(now, here, there, probe, here >= there) {
            Verdict::Wait => {
                self.probe_soon(now, here);
                if is_own {
                    self.probe_soon(now, there);
                }
            }
            Verdict::Block { origin, other_end } => {
                self.suspects.forget(&origin);
                self.blocks.block(now, origin, other_end, via);
            }
        }
    }

    /// Handles a probe on a newly linked VLAN: a path to the bridge already exists. The new VLAN stays blocked,
    /// regardless of the other end.
    fn handle_probe_on_new_vlan(
        &mut self,
        now: Duration,
        here: Origin,
        probe: &Probe,
        via: Option<NameHash>,
    ) {
        let there = probe.origin;
        self.entering.extend(now, &here);
        if self.suspects.evaluate(now, here, there, probe, true) == Verdict::Wait {
            return self.probe_soon(now, here);
        }
        self.entering.remove(&here);
        self.suspects.forget(&here);
        self.blocks.block(now, here, there, via);
    }

    fn is_fresh(&self, sequence: u64) -> bool {
        let oldest = self.sent.front();
        sequence < self.sequence && oldest.is_some_and(|(_, first)| sequence >= *first)
    }

    /// Schedules an urgent probe, at most one in each [`GAP`].
    fn probe_soon(&mut self, now: Duration, origin: Origin) {
        let earliest = self.probed.get(&origin).map_or(now, |last| *last + GAP).max(now);
        if self.watch(&origin).is_some() {
            self.urgent.entry(origin).or_insert(earliest);
        }
    }

    /// Records a MAC move; `None` is a remote host or an external VTEP. A move from the overlay to a trunk, or many
    /// moves between the same two ports, suggest a loop.
    pub fn record_mac_move(
        &mut self,
        now: Duration,
        from: Option<MacLocation<'_>>,
        to: Option<MacLocation<'_>>,
    ) {
        let [from, to] =
            [from, to].map(|location| location.and_then(|location| self.find(&location)));
        if self.mac_moves.record_move(now, from, to) {
            for origin in [from, to].into_iter().flatten() {
                if self.sends_probes(&origin) {
                    self.probe_soon(now, origin);
                }
            }
        }
    }

    fn sends_probes(&self, origin: &Origin) -> bool {
        self.watch(origin).is_some_and(|(port, _)| port.sends_probes)
    }

    fn find(&self, location: &MacLocation<'_>) -> Option<Origin> {
        let (port, host) = (NameHash::of(location.port), self.host);
        let MacLocation { vid, inner_vid, .. } = *location;
        let trunk = Origin { is_access: false, port, vid, inner_vid, host };
        // An access port is looked up without a VID, because tags behind it are payload.
        let access = Origin { is_access: true, port, vid: None, inner_vid: None, host };
        [trunk, access].into_iter().find(|origin| self.watch(origin).is_some())
    }

    /// Runs the timers, and returns the probes to send. Call it every few milliseconds.
    pub fn tick(&mut self, now: Duration) -> Vec<Outgoing> {
        self.blocks.expire(now);
        self.entering.expire(now);
        self.suspects.expire(now);
        self.mac_moves.expire(now);
        self.reflections.retain(|_, last| now.saturating_sub(*last) < QUIET);
        while self.sent.front().is_some_and(|(at, _)| now.saturating_sub(*at) >= FRESH) {
            self.sent.pop_front();
        }
        if self.credentials.is_none() {
            return Vec::new();
        }
        let urgent = self.urgent.iter().filter(|(_, at)| **at <= now).map(|(origin, _)| *origin);
        let mut due: BTreeSet<Origin> = urgent.take(URGENT).collect();
        for origin in &due {
            self.urgent.remove(origin);
        }
        due.extend(self.blocks.due(now));
        let entering: Vec<Origin> = self.entering.due(now).collect();
        due.extend(entering.into_iter().filter(|origin| self.sends_probes(origin)));
        for origin in &due {
            self.probed.insert(*origin, now);
        }
        self.probed.retain(|_, last| now.saturating_sub(*last) < GAP);
        self.advance_rotation(now, &mut due);
        let first = self.sequence;
        let probes = due.into_iter().filter_map(|origin| self.probe(origin)).collect();
        if self.sequence > first {
            self.sent.push_back((now, first));
        }
        probes
    }

    /// Adds the bridge ports that are due in the rotation to `due`.
    fn advance_rotation(&mut self, now: Duration, due: &mut BTreeSet<Origin>) {
        let Ok(count) = u32::try_from(self.open.len()) else { return };
        if count == 0 {
            return;
        }
        let pause = (PERIOD / count).max(Duration::from_secs(1) / PER_SECOND);
        self.next_rotation = self.next_rotation.max(now.saturating_sub(LATE));
        while self.next_rotation <= now {
            self.next_rotation += pause;
            let mut later = self.open.range((self.cursor.map_or(Unbounded, Excluded), Unbounded));
            self.cursor = later.next().or(self.open.first()).copied();
            due.extend(self.cursor);
        }
    }

    fn probe(&mut self, origin: Origin) -> Option<Outgoing> {
        let (cluster, key) = self.credentials.as_ref()?;
        let (port, watch) = self.watch(&origin).filter(|(port, _)| port.is_usable)?;
        let probe = Probe {
            cluster: *cluster,
            run: self.run,
            sequence: self.sequence,
            origin,
            is_passive: !watch.is_open || self.blocks.contains(&origin),
            bridge: watch.bridge,
            segment: watch.segment,
        };
        let mut frame = probe.frame(key, self.envelope, port.mac, port.tpid);
        // Send the probe untagged on the untagged VLAN, so that it takes the same path as the VLAN's data.
        if origin.inner_vid.is_none() && origin.vid.is_some() && origin.vid == port.untagged_vid {
            frame.drain(ADDRESSES_LEN..ADDRESSES_LEN + TAG_LEN);
        }
        let outgoing =
            Outgoing { port: port.port.clone(), interface: *port.interfaces.first()?, frame };
        self.sequence += 1;
        Some(outgoing)
    }
}

/// The bridge port on which a MAC was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MacLocation<'a> {
    /// The name of the trunk or access port.
    pub port: &'a Name,
    /// The outer VID, if the port is a trunk.
    pub vid: Option<VlanId>,
    /// The inner VID, if the VLAN is a QinQ pair.
    pub inner_vid: Option<VlanId>,
}
