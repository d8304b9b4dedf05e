//! A model of the forwarding pipeline, which reads the tables of the real compiler.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use bridge_model::compile::{
    BridgePortKey, BridgePortRoute, Class, Numbering, Redirect, Tables, TaggedClasses,
};
use bridge_model::switchover::{Copies, FrameOutcome, FrameReport};
use bridge_model::topology::SendsTo;
use bridge_model::types::{
    BridgePortId, BridgePortRef, Epoch, Fid, InterfaceId, Name, PeerId, SegmentId, VlanId,
};
use failover::gateway::{DeadlineSlot, NEVER};

use crate::mac_sync::Version;
use crate::process::{Io, Output};
use crate::site::{self, HOSTS, TRUNK, VTEPS};
use crate::support::MS;
use crate::traffic::{BROADCAST, FABRIC, Frame};

/// The longest that a [slow worker](crate::faults::Kind::SlowWorkers) is late.
pub(crate) const WORKER_LAG: u64 = 30 * MS;

#[derive(Debug)]
pub(crate) struct Image {
    pub(crate) epoch: Epoch,
    pub(crate) tables: Tables,
    pub(crate) numbering: Numbering,
    /// The learning domain of each VLAN, if the host has it.
    pub(crate) fids: [Option<Fid>; 2],
    /// The trunks that each VLAN floods into. This and the next field are derived once, because most tasks read them.
    flooded_trunks: [Vec<InterfaceId>; 2],
    /// The bridge port that leads to each location, in each VLAN.
    tunnel_ports: [[Option<BridgePortId>; VTEPS.end]; 2],
}

/// The mark: the byte next to the VNI in a tunnel header.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub(crate) segment: SegmentId,
    pub(crate) is_flooded: bool,
    pub(crate) is_redirected: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Ingress {
    Vm,
    /// A trunk or a pseudowire.
    Trunk(InterfaceId),
    Tunnel(usize, Mark),
}

/// A frame that has entered a learning domain.
#[derive(Clone, Copy, Debug)]
struct Inside<'a> {
    image: &'a Image,
    frame: Frame,
    fid: Fid,
    from: BridgePortId,
    by_tunnel: Option<usize>,
    mark: Mark,
}

impl Inside<'_> {
    /// Whether the frame came to the anycast address, and `to` leads to another gateway with that address.
    fn is_for_sibling(&self, to: BridgePortId) -> bool {
        let (image, peers) = (self.image, &self.image.tables.underlay.peers);
        let BridgePortRoute::Tunnel { peer, .. } = image.route(self.fid, to) else { return false };
        peers[peer.index()].is_sibling
            && self
                .by_tunnel
                .and_then(|host| image.peer(host))
                .is_some_and(|sender| peers[sender.index()].sends_to == SendsTo::Anycast)
    }
}

/// A copy of a frame for the switchover relay.
pub(crate) type FrameCopy = (FrameReport, BridgePortRef, Vec<u8>);

#[derive(Debug)]
pub(crate) struct Workers {
    pub(crate) images: [Rc<Image>; 2],
    pub(crate) deadlines: BTreeMap<DeadlineSlot, Duration>,
    pub(crate) macs: BTreeMap<(Fid, u8), BridgePortId>,
    /// The MACs to which a frame has arrived on the trunk since they were announced.
    pub(crate) reached: BTreeSet<(Fid, u8)>,
    pub(crate) versions: BTreeMap<(Fid, u8), Version>,
    /// Standby trunks listen only in the modes with segments.
    pub(crate) has_segments: bool,
    /// When a standby trunk last dropped a broadcast of each VLAN and MAC, other than an announcement.
    pub(crate) on_standby: BTreeMap<(usize, u8), Duration>,
    /// When a bridge last received one.
    pub(crate) in_bridge: BTreeMap<(usize, u8), Duration>,
    /// The numbers of the frames that a VTEP may have flooded, and that have entered the MLAG here.
    pub(crate) entered: BTreeSet<u32>,
    /// The other hosts that send frames into the MLAG.
    pub(crate) serving: Vec<usize>,
    /// The sender's location, the VLAN and the destination of each stray frame since the last report.
    pub(crate) strays: BTreeSet<(usize, usize, u8)>,
    pub(crate) copies: Vec<FrameCopy>,
    pub(crate) vids: [VlanId; 2],
}

impl Image {
    pub(crate) fn new(epoch: Epoch, tables: Tables, numbering: Numbering) -> Self {
        let fids = ["b0", "b1"].map(|name| numbering.fid_of_bridge(&name.parse().unwrap(), None));
        let (flooded_trunks, tunnel_ports) = Default::default();
        let mut image = Self { epoch, tables, numbering, fids, flooded_trunks, tunnel_ports };
        image.flooded_trunks = fids.map(|fid| fid.map_or_default(|fid| image.trunks_of_flood(fid)));
        image.tunnel_ports = fids.map(|fid| std::array::from_fn(|at| image.find_port_to(fid?, at)));
        image
    }

    fn trunks_of_flood(&self, fid: Fid) -> Vec<InterfaceId> {
        let routes = self.tables.fids[fid.index()].flood.iter().map(|to| self.route(fid, *to));
        let trunks = routes.filter_map(|route| match route {
            BridgePortRoute::Port { interface, .. } if interface >= TRUNK => Some(interface),
            _ => None,
        });
        trunks.collect()
    }

    pub(crate) fn route(&self, fid: Fid, bridge_port: BridgePortId) -> BridgePortRoute {
        let domain = self.tables.fids.get(fid.index());
        let bridge_port = domain.and_then(|domain| domain.bridge_ports.get(bridge_port.index()));
        bridge_port.map_or(BridgePortRoute::Retired, |bridge_port| bridge_port.route)
    }

    fn peer(&self, host: usize) -> Option<PeerId> {
        let mut peers = (0..).map(PeerId).zip(&self.tables.underlay.peers);
        peers.find(|(_, peer)| site::index_of(&peer.name) == host).map(|(id, _)| id)
    }

    /// The bridge port that leads to another host.
    pub(crate) fn port_to(&self, fid: Fid, host: usize) -> Option<BridgePortId> {
        let vlan = self.fids.iter().position(|known| *known == Some(fid)).unwrap();
        self.tunnel_ports[vlan][host]
    }

    fn find_port_to(&self, fid: Fid, host: usize) -> Option<BridgePortId> {
        let vni = self.tables.underlay.vnis.values().find(|vni| vni.fid == fid)?;
        vni.bridge_ports.get(&self.peer(host)?).copied()
    }

    fn port_into(&self, vlan: usize, key: &BridgePortKey) -> Option<BridgePortId> {
        self.numbering.bridge_port_id(self.numbering.domain_of(self.fids[vlan]?)?.0, key)
    }

    pub(crate) fn segment_port(&self, vlan: usize) -> Option<BridgePortId> {
        let (gateway_bridge, vid) = ("gw".parse().unwrap(), site::vids()[vlan]);
        self.port_into(vlan, &BridgePortKey::Segment { gateway_bridge, vid, inner_vid: None })
    }

    /// The bridge port that a trunk has to itself while it forwards under spanning tree.
    pub(crate) fn trunk_port(&self, vlan: usize, trunk: &Name) -> Option<BridgePortId> {
        let (trunk, vid) = (trunk.clone(), site::vids()[vlan]);
        self.port_into(vlan, &BridgePortKey::Trunk { trunk, vid, inner_vid: None })
    }

    /// The bridge port on which a frame of `host` enters if it is marked with `segment`.
    fn ingress_port(&self, fid: Fid, host: usize, segment: SegmentId) -> Option<BridgePortId> {
        let (sender, peer) = (self.port_to(fid, host)?, self.peer(host)?);
        let vni = self.tables.underlay.vnis.values().find(|vni| vni.fid == fid)?;
        Some(vni.segments.get(&segment).and_then(|one| one.ingress_port(peer)).unwrap_or(sender))
    }
}

impl Workers {
    fn deadline(&self, trunk: InterfaceId, is_bum: bool) -> Duration {
        let slots = self.deadlines.iter().filter(|(slot, _)| match slot {
            DeadlineSlot::Trunk(id) => *id == trunk,
            DeadlineSlot::Bum(_) => is_bum,
        });
        slots.map(|(_, deadline)| *deadline).min().unwrap_or(NEVER)
    }

    /// Returns until when any worker would flood into a VLAN of the physical network.
    pub(crate) fn forwards_until(&self, vlan: usize) -> Duration {
        let trunks = self.images.iter().flat_map(|image| &image.flooded_trunks[vlan]);
        trunks.map(|trunk| self.deadline(*trunk, true)).max().unwrap_or_default()
    }

    pub(crate) fn receive(&mut self, io: &mut Io<'_>, ingress: Ingress, frame: Frame) {
        let image = Rc::clone(&self.images[io.random.pick(&[0, 1])]);
        let Some(inside) = self.classify(io, &image, ingress, frame) else { return };
        if frame.destination == BROADCAST && frame.number > 0 {
            self.in_bridge.insert((frame.vlan, frame.source), io.own);
        }
        let is_tentative =
            inside.mark.is_redirected && !inside.mark.is_flooded && frame.destination == BROADCAST;
        let is_elsewhere = |at: &BridgePortId| {
            *at != inside.from && image.route(inside.fid, *at) != BridgePortRoute::Retired
        };
        if is_tentative && self.macs.get(&(inside.fid, frame.source)).is_some_and(is_elsewhere) {
            return;
        }
        let is_on_no_trunk = |at: &BridgePortId| match image.route(inside.fid, *at) {
            BridgePortRoute::Port { interface, .. } => interface < TRUNK,
            route => route != BridgePortRoute::Retired,
        };
        let is_announcement = frame.number == 0 && matches!(ingress, Ingress::Trunk(_));
        if is_announcement && self.macs.get(&(inside.fid, frame.source)).is_some_and(is_on_no_trunk)
        {
            return;
        }
        if is_tentative || !inside.mark.is_redirected {
            self.learn(io.now, &image, (inside.fid, frame.source), inside.from);
        }
        self.forward(io, inside);
    }

    fn classify<'a>(
        &mut self,
        io: &Io<'_>,
        image: &'a Image,
        ingress: Ingress,
        frame: Frame,
    ) -> Option<Inside<'a>> {
        let mut may_enter = true;
        let class = match ingress {
            Ingress::Vm => &image.tables.interfaces[frame.vlan].untagged,
            Ingress::Trunk(id) => {
                let (table, has_lease) =
                    (image.tables.interfaces.get(id.index())?, io.own < self.deadline(id, false));
                let transit = table.transit.as_ref().filter(|_| !has_lease);
                may_enter = has_lease || transit.is_some();
                match transit.map_or(&table.tagged, |transit| &transit.tagged) {
                    TaggedClasses::Trunk { classes, .. } => classes.get(self.vids[frame.vlan]),
                    TaggedClasses::All(class) => class,
                    TaggedClasses::Transparent { .. } | TaggedClasses::Payload => return None,
                }
            }
            Ingress::Tunnel(host, mark) => {
                let fid = image.fids[frame.vlan]?;
                let from = image.ingress_port(fid, host, mark.segment)?;
                return Some(Inside { image, frame, fid, from, by_tunnel: Some(host), mark });
            }
        };
        let is_trunk = matches!(ingress, Ingress::Trunk(_));
        match *class {
            Class::Forward { fid, bridge_port } if may_enter => {
                self.reached.extend(is_trunk.then_some((fid, frame.destination)));
                let segment =
                    image.tables.fids[fid.index()].bridge_ports[bridge_port.index()].segment;
                let mark = Mark { segment, ..Mark::default() };
                Some(Inside { image, frame, fid, from: bridge_port, by_tunnel: None, mark })
            }
            _ => {
                if is_trunk {
                    self.record_stray(FABRIC, frame);
                    if self.has_segments && frame.destination == BROADCAST && frame.number > 0 {
                        self.on_standby.insert((frame.vlan, frame.source), io.own);
                    }
                }
                let vid = self.vids[frame.vlan];
                let bytes = || frame.to_bytes(Some(vid));
                self.copy(image, FrameOutcome::Standby(TRUNK), BridgePortRef::NONE, bytes);
                None
            }
        }
    }

    fn copy(
        &mut self,
        image: &Image,
        outcome: FrameOutcome,
        location: BridgePortRef,
        bytes: impl FnOnce() -> Vec<u8>,
    ) {
        if !image.tables.switchovers.is_empty() {
            self.copies.push((
                FrameReport { outcome, image: image.epoch, missed: false },
                location,
                bytes(),
            ));
        }
    }

    fn lookup(&self, inside: &Inside<'_>) -> Option<BridgePortId> {
        let known = self.macs.get(&(inside.fid, inside.frame.destination)).copied();
        known.filter(|to| inside.image.route(inside.fid, *to) != BridgePortRoute::Retired)
    }

    fn forward(&mut self, io: &mut Io<'_>, inside: Inside<'_>) {
        let Inside { image, frame, fid, from, by_tunnel, mark } = inside;
        if self.is_merged(io, inside) {
            return;
        }
        let Some(to) = self.lookup(&inside) else { return self.flood(io, inside) };
        match image.route(fid, to) {
            _ if to == from => {}
            BridgePortRoute::Tunnel { peer, .. } if by_tunnel.is_some() => {
                let redirect = image.tables.fids[fid.index()].bridge_ports[to.index()].redirect;
                let sender = by_tunnel.and_then(|host| image.peer(host)).unwrap();
                let counts = match redirect {
                    _ if inside.is_for_sibling(to) => true,
                    Redirect::Never => false,
                    Redirect::FromHosts => image.tables.underlay.peers[sender.index()].is_host,
                    Redirect::FromAll => true,
                };
                if counts && mark == Mark::default() && sender != peer {
                    let mark = Mark { is_redirected: true, ..mark };
                    return self.send(io, Inside { mark, ..inside }, to);
                }
                if let Some(vtep) = by_tunnel.filter(|sender| *sender >= HOSTS) {
                    self.record_stray(vtep, frame);
                }
                let copies = if mark.is_flooded { Copies::Elsewhere } else { Copies::OnlyHere };
                self.copy(
                    image,
                    FrameOutcome::RemoteSegment(copies),
                    BridgePortRef::new(fid, to),
                    || frame.to_bytes(None),
                );
            }
            _ => self.send(io, inside, to),
        }
    }

    /// Lets the unicast that a VTEP may have flooded enter an MLAG once: other hosts redirect it to the DF, which drops
    /// all copies but the first. Returns whether that was the end of the frame here.
    fn is_merged(&mut self, io: &mut Io<'_>, inside: Inside<'_>) -> bool {
        let Inside { image, frame, fid, by_tunnel, mark, .. } = inside;
        let table = &image.tables.fids[fid.index()];
        let Some(&(port, df)) = table.mlag_ports.first() else { return false };
        let redirected = Mark { is_redirected: true, ..Mark::default() };
        let (is_direct, to) = (by_tunnel.is_some_and(|from| from >= HOSTS), self.lookup(&inside));
        if frame.destination == BROADCAST
            || !is_direct && mark != redirected
            || to.is_some_and(|to| to != port)
        {
            return false;
        }
        let serves =
            |df: &_| self.serving.iter().any(|host| image.port_to(fid, *host) == Some(*df));
        match df.filter(|df| is_direct && to.is_some() && !table.takes_floods(port) && serves(df)) {
            Some(df) => {
                self.send(io, Inside { mark: redirected, ..inside }, df);
                true
            }
            None => !self.entered.insert(frame.number),
        }
    }

    fn flood(&mut self, io: &mut Io<'_>, inside: Inside<'_>) {
        let Inside { image, frame, fid, from, by_tunnel, mark } = inside;
        let is_tunnel =
            |bridge_port| matches!(image.route(fid, bridge_port), BridgePortRoute::Tunnel { .. });
        let is_from_host = by_tunnel.is_none_or(|sender| sender < HOSTS);
        let is_alone =
            is_tunnel(from) && is_from_host && !mark.is_flooded && frame.destination != BROADCAST;
        let copies = if is_alone { Copies::OnlyHere } else { Copies::Elsewhere };
        self.copy(image, FrameOutcome::Flooded(copies), BridgePortRef::new(fid, from), || {
            frame.to_bytes(None)
        });
        let flooded = Inside { mark: Mark { is_flooded: true, ..mark }, ..inside };
        for &to in &image.tables.fids[fid.index()].flood {
            if to != from && !(by_tunnel.is_some() && is_tunnel(to)) {
                self.send(io, flooded, to);
            } else if inside.is_for_sibling(to) {
                self.send(
                    io,
                    Inside { mark: Mark { is_redirected: true, ..flooded.mark }, ..inside },
                    to,
                );
            }
        }
    }

    fn send(
        &self,
        io: &mut Io<'_>,
        Inside { image, frame, fid, mark, .. }: Inside<'_>,
        to: BridgePortId,
    ) {
        match image.route(fid, to) {
            BridgePortRoute::Port { interface, .. } if interface >= TRUNK => {
                let table = &image.tables.fids[fid.index()];
                let is_open =
                    table.is_transit || io.own < self.deadline(interface, mark.is_flooded);
                if is_open && (table.takes_floods(to) || !mark.is_flooded) {
                    io.outputs.push(Output::Trunk(interface, frame));
                }
            }
            BridgePortRoute::Port { .. } => io.outputs.push(Output::Vm(frame)),
            BridgePortRoute::Tunnel { peer, .. } => {
                let host = site::index_of(&image.tables.underlay.peers[peer.index()].name);
                io.outputs.push(Output::Tunnel(host, mark, frame));
            }
            BridgePortRoute::Retired => {}
        }
    }

    /// Sends a frame of the control plane to one bridge port.
    pub(crate) fn inject(
        &self,
        io: &mut Io<'_>,
        fid: Fid,
        to: BridgePortId,
        mark: Mark,
        frame: Frame,
    ) {
        let image = &*self.images[0];
        self.send(
            io,
            Inside { image, frame, fid, from: BridgePortId(0), by_tunnel: None, mark },
            to,
        );
    }

    /// Forwards a frame of the relay as if it had come from a segment.
    pub(crate) fn relay(
        &mut self,
        io: &mut Io<'_>,
        BridgePortRef { fid, id: from }: BridgePortRef,
        segment: SegmentId,
        frame: Frame,
    ) {
        let (image, mark) = (Rc::clone(&self.images[0]), Mark { segment, ..Mark::default() });
        let inside = Inside { image: &image, frame, fid, from, by_tunnel: None, mark };
        if frame.destination == BROADCAST || self.lookup(&inside).is_some() {
            self.forward(io, inside);
        }
    }
}
