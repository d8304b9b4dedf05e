//! A reference interpreter of the compiled tables: one look-up keyed by (fid, MAC), with a plain map as the MAC table.
//! It shares no code with the oracle, so a bug in the compiler or the oracle shows as a difference.

mod egress;
mod rate_limit;
mod suppression;
mod underlay;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    BridgePortRoute, Class, Compiled, FidTable, HostView, MacLimit, Numbering, OverLimit,
    PeerTable, Redirect, ReservedAction, Scope, StormLimits, StormRate, TUNNEL_GROUP,
    TaggedClasses, compile,
};
use bridge_model::topology::Topology;
use bridge_model::types::{
    BridgePortId, Fid, IndividualMac, InterfaceId, MacAddr, Name, PortId, Priority, SharedVec,
    Tpid, UnderlayId, VlanId, VlanTag,
};
use oracle::{Learned, Notice, Outcome};
use wire::ethernet::Header;
use wire::reserved::{self, ReservedClass};
use wire::tunnel::Mark;

/// A token bucket: its level in billionths of a frame, and the time of its last refill.
type Bucket = (u128, Duration);
/// Identifies a storm control token bucket by port, VID (for per-VLAN limits), kind of flooding and rate. A new rate
/// starts a new bucket.
type BucketKey = (Name, Option<VlanId>, u8, (u32, u32));

const FRAME: u128 = 1_000_000_000;
/// Offset added to the bucket kind for egress storm control. Kinds 0 to 2 are ingress broadcast, multicast and unknown
/// unicast.
const EGRESS_OFFSET: u8 = 3;

use egress::{Egress, InFlight};
use rate_limit::{Direction, RateBuckets};

pub(crate) struct Interpreter {
    pub(crate) numbering: Numbering,
    pub(crate) compiled: Compiled,
    topology: Topology,
    view: HostView,
    now: Duration,
    learned: BTreeMap<(Fid, IndividualMac), (BridgePortId, Duration)>,
    buckets: BTreeMap<BucketKey, Bucket>,
    rate_buckets: RateBuckets,
    /// The resolved next hops on the underlay.
    neighbors: BTreeMap<IpAddr, MacAddr>,
    /// The suppression table: the owner of each IP address in a bridge.
    known: BTreeMap<(Name, IpAddr), suppression::Known>,
    /// The notifications that the last frame raised for the control plane.
    pub(crate) notices: Vec<Notice>,
}

/// The result of classifying a frame.
#[derive(Clone, Copy, Debug)]
enum Arrival {
    Bridge(Ingress),
    Underlay(UnderlayId),
    Kernel(UnderlayId),
}

/// A frame's ingress within its learning domain.
#[derive(Clone, Copy, Debug)]
struct Ingress {
    fid: Fid,
    bridge_port: BridgePortId,
    is_tunnelled: bool,
    /// The mark that the sending host put in the tunnel header.
    mark: Mark,
}

impl Ingress {
    fn at_port(fid: Fid, bridge_port: BridgePortId) -> Self {
        Self { fid, bridge_port, is_tunnelled: false, mark: Mark::NONE }
    }

    fn is_redirected(
        self,
        (fid, peers): (&FidTable, &SharedVec<PeerTable>),
        to: BridgePortId,
    ) -> bool {
        let (from, to) = (fid.bridge_ports[self.bridge_port.index()], fid.bridge_ports[to.index()]);
        let BridgePortRoute::Tunnel { peer, .. } = from.route else { return false };
        let counts = match to.redirect {
            Redirect::Never => false,
            Redirect::FromHosts => peers[peer.index()].is_host,
            Redirect::FromAll => true,
        };
        counts && self.is_tunnelled && self.mark == Mark::NONE && from.route != to.route
    }
}

/// The port and VID that a bridge port's counters and limits use. `None` for a tunnel.
type PortAndVid = Option<(PortId, Option<VlanId>)>;

impl Interpreter {
    pub(crate) fn new(topology: &Topology, view: &HostView) -> Self {
        let mut numbering = Numbering::default();
        let compiled = compile(topology, view, &mut numbering).unwrap();
        Self {
            numbering,
            compiled,
            topology: topology.clone(),
            view: view.clone(),
            now: Duration::ZERO,
            learned: BTreeMap::new(),
            buckets: BTreeMap::new(),
            rate_buckets: RateBuckets::new(),
            neighbors: BTreeMap::new(),
            known: BTreeMap::new(),
            notices: Vec::new(),
        }
    }

    /// Resolves or unresolves a next hop.
    pub(crate) fn resolve(&mut self, next_hop: IpAddr, mac: Option<MacAddr>) {
        match mac {
            Some(mac) => self.neighbors.insert(next_hop, mac),
            None => self.neighbors.remove(&next_hop),
        };
    }

    /// Removes the MAC entries of retired IDs, then releases the IDs, as the MAC table's writer does after new tables
    /// are published.
    fn sweep(&mut self) {
        let bridge_ports = self.numbering.retired();
        let fids = self.numbering.retired_fids();
        self.learned.retain(|(fid, _), (bridge_port, _)| {
            !fids.contains(fid) && !bridge_ports.contains(&(*fid, *bridge_port))
        });
        self.numbering.release(&bridge_ports, &fids);
        for (fid, mac) in self.compiled.static_macs.keys() {
            self.learned.remove(&(*fid, *mac));
        }
    }

    pub(crate) fn reconfigure(&mut self, topology: &Topology, view: &HostView) {
        self.topology = topology.clone();
        self.view = view.clone();
        self.recompile();
    }

    fn recompile(&mut self) {
        let next = compile(&self.topology, &self.view, &mut self.numbering);
        self.compiled = next.unwrap();
        self.sweep();
        let ports = &self.compiled.tables.ports;
        self.buckets.retain(|(name, vid, kind, numbers), _| {
            let port = ports.iter().find(|port| port.name == *name);
            let limits =
                port.map(|port| if vid.is_some() { port.storm_per_vid } else { port.storm });
            let rate = limits.and_then(|limits| pick(&limits, *kind));
            rate.map(|rate| (rate.frames_per_second, rate.burst)) == Some(*numbers)
        });
    }

    pub(crate) fn flush(&mut self, scope: &Scope) {
        self.numbering.retire(&self.topology, scope);
        self.recompile();
    }

    pub(crate) fn tick(&mut self, now: Duration) {
        self.now = now;
        let fids = &self.compiled.tables.fids;
        self.learned.retain(|(fid, _), (_, seen)| {
            now.saturating_sub(*seen) <= fids.get(fid.index()).map_or(Duration::ZERO, |f| f.ageing)
        });
    }

    pub(crate) fn learned(&self) -> Vec<Learned> {
        let mut learned: Vec<Learned> = self
            .learned
            .iter()
            .map(|((fid, mac), (bridge_port, _))| {
                let at = self.numbering.locate(*fid, *bridge_port).unwrap();
                let (domain, payload_vid) = self.numbering.domain_of(*fid).unwrap();
                let domain_vid = match domain {
                    bridge_model::compile::Domain::Transit(_, vid) => Some(*vid),
                    _ => payload_vid,
                };
                let is_trunk = self.topology.trunks.contains_key(&at.port);
                let vid = is_trunk.then(|| (at.vid.unwrap(), at.inner_vid));
                Learned { owner: at.owner, domain_vid, mac: *mac, port: at.port, vid }
            })
            .collect();
        learned.sort();
        learned
    }

    pub(crate) fn frame(&mut self, now: Duration, interface: InterfaceId, frame: &[u8]) -> Outcome {
        self.tick(now);
        self.notices.clear();
        self.decide(interface, frame).unwrap_or_else(Outcome::Dropped)
    }

    fn decide(&mut self, interface: InterfaceId, frame: &[u8]) -> Result<Outcome, DropReason> {
        let header = Header::parse(frame).map_err(|_| DropReason::Malformed)?;
        let source = IndividualMac::try_from(header.source).map_err(|_| DropReason::BadSource)?;
        let tables = &self.compiled.tables;
        let ingress = tables.interfaces.get(interface.index()).ok_or(DropReason::PortUnbound)?;
        if let Some(class) = reserved::classify(frame, &header) {
            let action = ingress.reserved.action(class);
            return self.reserved(interface, class, action, &header, frame);
        }
        let (arrival, popped) = classify(&ingress.tagged, &ingress.untagged, &header)?;
        let priority = header.outer.map(VlanTag::priority).unwrap_or_default();
        let in_flight = InFlight { frame, header, popped, priority };
        match arrival {
            Arrival::Bridge(ingress) => self.bridged(ingress, source, &in_flight),
            Arrival::Underlay(link) => self.received(link, &in_flight),
            Arrival::Kernel(link) => Ok(self.to_link(link, &in_flight)),
        }
    }

    /// Learns and forwards a classified frame (section 4).
    fn bridged(
        &mut self,
        ingress: Ingress,
        source: IndividualMac,
        in_flight: &InFlight<'_>,
    ) -> Result<Outcome, DropReason> {
        let fid = &self.compiled.tables.fids[ingress.fid.index()];
        let port = match fid.bridge_ports[ingress.bridge_port.index()].route {
            BridgePortRoute::Port { port, vid, .. } => Some((port, vid)),
            BridgePortRoute::Tunnel { .. } => None,
            BridgePortRoute::Retired => panic!("a class names a retired member"),
        };
        let behind = port.map(|(port, _)| port);
        let port = port.filter(|_| !ingress.is_tunnelled);
        let destination = in_flight.header.destination;
        if !ingress.is_tunnelled {
            self.police((ingress.fid, ingress.bridge_port), Direction::Ingress, in_flight)?;
        }
        if destination.is_group() {
            self.storm(port, u8::from(!destination.is_broadcast()))?;
        } else if destination != source.get() && self.lookup(ingress.fid, destination).is_none() {
            self.storm(port, 2)?;
        }
        if !ingress.mark.is_redirected() {
            self.learn(ingress, behind, source)?;
        }
        self.forward(ingress, in_flight)
    }

    fn reserved(
        &self,
        interface: InterfaceId,
        class: ReservedClass,
        action: ReservedAction,
        header: &Header,
        frame: &[u8],
    ) -> Result<Outcome, DropReason> {
        let tagged = header.outer_vid_raw().filter(|vid| *vid != 0);
        if let ReservedAction::Drop(reason) = action {
            return Err(reason);
        }
        if matches!(class, ReservedClass::LinkLocal(0 | 8)) && tagged.is_some() {
            return Err(DropReason::BpduTagged);
        }
        if let ReservedAction::Consume(reason) = action {
            return Ok(Outcome::Consumed(reason));
        }
        let mut egress = Egress::default();
        let in_flight =
            InFlight { frame, header: *header, popped: 0, priority: Priority::default() };
        for relay in &self.compiled.tables.interfaces[interface.index()].reserved.relay {
            if tagged.is_none_or(|raw| relay.vids.iter().any(|vid| vid.get() == raw)) {
                self.send_on(relay.interface, &in_flight, &[], &mut egress);
            }
        }
        if egress.is_empty() {
            return Err(DropReason::BpduNoRelay);
        }
        Ok(egress.outcome())
    }

    fn storm(&mut self, port: PortAndVid, kind: u8) -> Result<(), DropReason> {
        let Some((port, vid)) = port else { return Ok(()) };
        let table = &self.compiled.tables.ports[usize::from(port.0)];
        let reason = match kind {
            0 => DropReason::StormBroadcast,
            1 => DropReason::StormMulticast,
            2 => DropReason::StormUnknown,
            _ => DropReason::StormEgress,
        };
        let mut wanted: Vec<(BucketKey, StormRate)> = Vec::new();
        let key = |vid, rate: StormRate| {
            let numbers = (rate.frames_per_second, rate.burst);
            ((table.name.clone(), vid, kind, numbers), rate)
        };
        wanted.extend(pick(&table.storm, kind).map(|rate| key(None, rate)));
        if vid.is_some() {
            wanted.extend(pick(&table.storm_per_vid, kind).map(|rate| key(vid, rate)));
        }
        for (key, rate) in &wanted {
            let full = u128::from(rate.burst) * FRAME;
            let (level, filled) = self.buckets.entry(key.clone()).or_insert((full, self.now));
            let gained =
                self.now.saturating_sub(*filled).as_nanos() * u128::from(rate.frames_per_second);
            *level = (*level + gained).min(full);
            *filled = self.now;
            if *level < FRAME {
                return Err(reason);
            }
        }
        for (key, _) in &wanted {
            self.buckets.get_mut(key).unwrap().0 -= FRAME;
        }
        Ok(())
    }

    fn static_lookup(&self, fid: Fid, mac: IndividualMac) -> Option<BridgePortId> {
        self.compiled.static_macs.get(&(fid, mac)).copied()
    }

    fn learn(
        &mut self,
        arrival: Ingress,
        port: Option<PortId>,
        source: IndividualMac,
    ) -> Result<(), DropReason> {
        if let Some(bridge_port) = self.static_lookup(arrival.fid, source) {
            let at_home = bridge_port == arrival.bridge_port;
            return if at_home { Ok(()) } else { Err(DropReason::StaticMacViolation) };
        }
        let bridge_ports = &self.compiled.tables.fids[arrival.fid.index()].bridge_ports;
        let policy = bridge_ports[arrival.bridge_port.index()].policy;
        if !policy.learns() {
            return if policy.static_macs_only { Err(DropReason::SourceNotStatic) } else { Ok(()) };
        }
        let key = (arrival.fid, source);
        let known = self.learned.get(&key).map(|(bridge_port, _)| *bridge_port);
        if known != Some(arrival.bridge_port) {
            let tables = &self.compiled.tables;
            let port_limit = port.and_then(|port| tables.ports[usize::from(port.0)].mac_limit);
            // The port's MAC limit does not drop frames that arrive through a tunnel.
            let port_limit = port_limit.map(|limit| match limit.over {
                OverLimit::Drop if arrival.is_tunnelled => {
                    MacLimit { over: OverLimit::Forward, ..limit }
                }
                _ => limit,
            });
            let fid_limit = self.compiled.tables.fids[arrival.fid.index()].mac_limit;
            let on_port = self.learned.iter().filter(|((fid, _), (bridge_port, _))| {
                let bridge_port = &self.compiled.tables.fids[fid.index()].bridge_ports[bridge_port.index()];
                matches!(bridge_port.route, BridgePortRoute::Port { port: p, .. } if Some(p) == port)
            });
            let in_fid = self.learned.keys().filter(|(fid, _)| *fid == arrival.fid).count();
            let over = |limit: Option<MacLimit>, count: usize| {
                limit.filter(|limit| count >= limit.entries as usize).map(|limit| limit.over)
            };
            let broken = [
                over(port_limit, on_port.count()),
                over(fid_limit, in_fid).filter(|_| known.is_none()),
            ];
            if broken.contains(&Some(OverLimit::Drop)) {
                return Err(DropReason::MacLimit);
            }
            if broken.contains(&Some(OverLimit::Forward)) {
                return Ok(());
            }
        }
        self.learned.insert(key, (arrival.bridge_port, self.now));
        Ok(())
    }

    /// Looks up the bridge port of a MAC.
    fn lookup(&self, fid: Fid, mac: MacAddr) -> Option<BridgePortId> {
        let mac = IndividualMac::try_from(mac).ok()?;
        let learned = self.learned.get(&(fid, mac)).map(|(bridge_port, _)| *bridge_port);
        self.static_lookup(fid, mac).or(learned)
    }

    fn forward(
        &mut self,
        ingress: Ingress,
        in_flight: &InFlight<'_>,
    ) -> Result<Outcome, DropReason> {
        let header = &in_flight.header;
        if header.destination == header.source {
            return Err(DropReason::Hairpin);
        }
        let known = self.lookup(ingress.fid, header.destination);
        if known.is_none()
            && let Some(answer) = self.answer(ingress, in_flight)
        {
            return Ok(answer);
        }
        let fid = &self.compiled.tables.fids[ingress.fid.index()];
        let peers = &self.compiled.tables.underlay.peers;
        let is_redirected = known.is_some_and(|to| ingress.is_redirected((fid, peers), to));
        let group = if is_redirected {
            0
        } else if ingress.is_tunnelled {
            TUNNEL_GROUP
        } else {
            fid.bridge_ports[ingress.bridge_port.index()].split_horizon
        };
        let from = Mark::from(fid.bridge_ports[ingress.bridge_port.index()].segment);
        let mark = if known.is_some() { from } else { from.flooded() };
        let mark = if is_redirected { Mark::REDIRECTED } else { mark };
        let mut targets = match known {
            Some(bridge_port) if bridge_port == ingress.bridge_port => {
                return Err(DropReason::Hairpin);
            }
            Some(bridge_port)
                if ingress.mark.is_flooded()
                    && !fid.takes_floods(bridge_port)
                    && matches!(
                        fid.bridge_ports[bridge_port.index()].route,
                        BridgePortRoute::Port { .. }
                    ) =>
            {
                return Err(DropReason::TrunkStandby);
            }
            Some(bridge_port) => vec![bridge_port],
            None => fid.flood.clone(),
        };
        targets.retain(|bridge_port| *bridge_port != ingress.bridge_port);
        if targets.is_empty() {
            return Err(DropReason::NoDestination);
        }
        targets.retain(|bridge_port| {
            let other = fid.bridge_ports[bridge_port.index()].split_horizon;
            group == 0 || other != group
        });
        if targets.is_empty() {
            return Err(DropReason::SplitHorizon);
        }
        if known.is_none() && !header.destination.is_group() {
            targets.retain(|bridge_port| {
                fid.bridge_ports[bridge_port.index()].policy.flood_unknown_unicast
            });
            targets.first().ok_or(DropReason::UnknownUnicast)?;
        }
        let fid = fid.clone();
        let kind = egress_kind(header.destination);
        let mut egress = Egress::default();
        for bridge_port in targets {
            if let BridgePortRoute::Port { interface, port, vid, .. } =
                fid.bridge_ports[bridge_port.index()].route
                && let Err(reason) =
                    self.storm(known.is_none().then_some((port, vid)), kind).and_then(|()| {
                        self.police((ingress.fid, bridge_port), Direction::Egress, in_flight)
                    })
            {
                egress.refuse(interface, reason);
                continue;
            }
            self.send_to(&fid, bridge_port, (in_flight, mark), &mut egress);
        }
        // Too-big notices are raised only for known destinations.
        self.notices = egress.take_notices();
        self.notices.retain(|notice| known.is_some() || !matches!(notice, Notice::TooBig { .. }));
        Ok(egress.outcome())
    }
}

/// The kind of egress bucket that a frame flooded to `destination` draws from.
fn egress_kind(destination: MacAddr) -> u8 {
    match (destination.is_broadcast(), destination.is_group()) {
        (true, _) => EGRESS_OFFSET,
        (false, true) => EGRESS_OFFSET + 1,
        (false, false) => EGRESS_OFFSET + 2,
    }
}

fn pick(limits: &StormLimits, kind: u8) -> Option<StormRate> {
    match kind % EGRESS_OFFSET {
        0 => limits.broadcast,
        1 => limits.multicast,
        _ => limits.unknown_unicast,
    }
}

/// Classifies a frame, and returns the number of tags to pop.
fn classify(
    tagged: &TaggedClasses,
    untagged: &Class,
    header: &Header,
) -> Result<(Arrival, usize), DropReason> {
    let Some(tag) = header.outer else { return resolve(untagged, None, 0) };
    let raw = tag.vid_raw();
    match tagged {
        TaggedClasses::Trunk { tpid, .. } if *tpid != tag.tpid => Err(DropReason::BadTpid),
        TaggedClasses::Trunk { classes, .. } => match VlanId::new(raw) {
            Ok(vid) => resolve(classes.get(vid), header.inner, 1),
            Err(_) if raw == 0 => resolve(untagged, None, 1),
            Err(_) => Err(DropReason::VlanReserved),
        },
        TaggedClasses::Transparent { .. } | TaggedClasses::Payload if raw == 4095 => {
            Err(DropReason::VlanReserved)
        }
        TaggedClasses::Payload => resolve(untagged, None, 0),
        TaggedClasses::Transparent { base, bridge_port } => {
            let fid = Fid(base.0 + raw);
            Ok((Arrival::Bridge(Ingress::at_port(fid, *bridge_port)), 0))
        }
        TaggedClasses::All(Class::Drop(DropReason::TaggedOnAccess)) if raw == 0 => {
            resolve(untagged, None, 1)
        }
        TaggedClasses::All(Class::Drop(DropReason::TaggedOnAccess)) if raw == 4095 => {
            Err(DropReason::VlanReserved)
        }
        TaggedClasses::All(class) => resolve(class, None, 1),
    }
}

fn resolve(
    class: &Class,
    inner: Option<VlanTag>,
    popped: usize,
) -> Result<(Arrival, usize), DropReason> {
    match class {
        Class::Forward { fid, bridge_port } => {
            Ok((Arrival::Bridge(Ingress::at_port(*fid, *bridge_port)), popped))
        }
        Class::Underlay(link) => Ok((Arrival::Underlay(*link), popped)),
        Class::Kernel(link) => Ok((Arrival::Kernel(*link), popped)),
        Class::Drop(reason) => Err(*reason),
        Class::Stacked(classes) => {
            let inner = inner.filter(|tag| tag.tpid == Tpid::CTag);
            let vid = inner.and_then(|tag| VlanId::new(tag.vid_raw()).ok());
            resolve(classes.get(vid.ok_or(DropReason::VlanUnknown)?), None, popped + 1)
        }
    }
}
