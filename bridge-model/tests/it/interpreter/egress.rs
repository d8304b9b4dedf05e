//! Egress in the interpreter: sends copies of a frame on an interface or into a tunnel.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    BridgePortRoute, Encapsulation, FidTable, PathTable, PeerTable, PushTags, UnderlayLinkTable,
};
use bridge_model::topology::TunnelDscp;
use bridge_model::types::{
    BridgePortId, InterfaceId, MacAddr, Priority, Tpid, VlanId, VlanTag, Vni,
};
use oracle::{Copy, Exit, Notice, Outcome};
use wire::checksum::Sum;
use wire::ethernet::{self, Header};
use wire::inner::{self, InnerIp};
use wire::ip::{self, Datagram};
use wire::tunnel::{self, Mark};

use super::Interpreter;

/// A frame being forwarded, whose first `popped` tags are to be removed.
pub(super) struct InFlight<'a> {
    pub(super) frame: &'a [u8],
    pub(super) header: Header,
    pub(super) popped: usize,
    /// The priority for pushed tags.
    pub(super) priority: Priority,
}

impl InFlight<'_> {
    /// The frame with its popped tags replaced by `push`.
    pub(super) fn tagged(&self, push: &[VlanTag]) -> Vec<u8> {
        let mut bytes = self.frame[..12].to_vec();
        for tag in push {
            bytes.extend(tag.tpid.ether_type().to_be_bytes());
            bytes.extend(tag.tci.to_be_bytes());
        }
        bytes.extend(&self.frame[12 + 4 * self.popped..]);
        if bytes.len() < 60 && bytes.len() < self.frame.len() {
            bytes.resize(60, 0);
        }
        bytes
    }
}

/// The copies of a frame that were sent, and those that were dropped on egress.
#[derive(Default)]
pub(super) struct Egress {
    copies: Vec<Copy>,
    refused: Vec<(Exit, DropReason)>,
    notices: Vec<Notice>,
}

impl Egress {
    fn push(&mut self, copy: Result<Copy, DropReason>, exit: Exit) {
        match copy {
            Ok(copy) => self.copies.push(copy),
            Err(reason) => self.refused.push((exit, reason)),
        }
    }

    pub(super) fn refuse(&mut self, interface: InterfaceId, reason: DropReason) {
        self.refused.push((Exit::Interface(interface), reason));
    }

    /// Raises a too-big notice for a unicast frame.
    fn notify_too_big(&mut self, in_flight: &InFlight<'_>, mtu: u16) {
        if !in_flight.header.destination.is_group() {
            self.notices.push(Notice::TooBig { mtu });
        }
    }

    /// Takes the pending notifications for the control plane.
    pub(super) fn take_notices(&mut self) -> Vec<Notice> {
        self.notices.sort();
        std::mem::take(&mut self.notices)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.copies.is_empty() && self.refused.is_empty()
    }

    pub(super) fn outcome(mut self) -> Outcome {
        self.copies.sort();
        self.refused.sort();
        if self.copies.is_empty() && self.refused.len() == 1 {
            return Outcome::Dropped(self.refused[0].1);
        }
        Outcome::Sent { copies: self.copies, refused: self.refused }
    }
}

impl Interpreter {
    /// Sends one copy to a bridge port.
    pub(super) fn send_to(
        &self,
        fid: &FidTable,
        bridge_port: BridgePortId,
        (in_flight, mark): (&InFlight<'_>, Mark),
        egress: &mut Egress,
    ) {
        let (interface, push) = match fid.bridge_ports[bridge_port.index()].route {
            BridgePortRoute::Port { interface, push, .. } => (interface, push),
            BridgePortRoute::Tunnel { peer, vni } => {
                let peer = &self.compiled.tables.underlay.peers[peer.index()];
                let mark = if peer.is_host { mark } else { Mark::NONE };
                let copy = self.encapsulate(fid, peer, (vni, mark), in_flight);
                if copy == Err(DropReason::MtuExceeded) {
                    let tags =
                        u16::try_from(in_flight.header.tag_count() - in_flight.popped).unwrap();
                    egress
                        .notify_too_big(in_flight, peer.max_frame().saturating_sub(14 + 4 * tags));
                }
                egress.push(copy, Exit::Peer(peer.name.clone()));
                return;
            }
            BridgePortRoute::Retired => panic!("flooding to a retired member"),
        };
        let priority = in_flight.priority;
        let push = match push {
            PushTags::None => Vec::new(),
            PushTags::Native(..) if !ethernet::has_tag_at(&in_flight.tagged(&[]), 12) => Vec::new(),
            PushTags::One(tpid, vid) | PushTags::Native(tpid, vid) => {
                vec![VlanTag::new(tpid, vid, priority)]
            }
            PushTags::Two(tpid, outer, inner) => {
                vec![VlanTag::new(tpid, outer, priority), VlanTag::new(Tpid::CTag, inner, priority)]
            }
        };
        self.send_on(interface, in_flight, &push, egress);
    }

    /// Sends one copy on an interface.
    pub(super) fn send_on(
        &self,
        interface: InterfaceId,
        in_flight: &InFlight<'_>,
        push: &[VlanTag],
        egress: &mut Egress,
    ) {
        let bytes = in_flight.tagged(push);
        let tags = (in_flight.header.tag_count() - in_flight.popped + push.len()).min(2);
        let mtu = self.compiled.tables.interfaces[interface.index()].mtu;
        if bytes.len() > 14 + 4 * tags + usize::from(mtu) {
            egress.notify_too_big(in_flight, mtu);
            egress.push(Err(DropReason::MtuExceeded), Exit::Interface(interface));
        } else {
            egress.push(Ok(Copy { interface, bytes }), Exit::Interface(interface));
        }
    }

    fn encapsulate(
        &self,
        fid: &FidTable,
        peer: &PeerTable,
        (vni, mark): (Vni, Mark),
        in_flight: &InFlight<'_>,
    ) -> Result<Copy, DropReason> {
        let mut frame = in_flight.tagged(&[]);
        if peer.paths.is_empty() {
            return Err(DropReason::TunnelNoRoute);
        }
        if frame.len() > usize::from(peer.max_frame()) {
            return Err(DropReason::MtuExceeded);
        }
        clamp_mss(fid, &mut frame);
        let hash = inner::flow_hash(&frame);
        let (link, next_hop) =
            self.select_path(&peer.paths, hash).ok_or(DropReason::NeighborUnresolved)?;
        let (protocol, payload) = match peer.encapsulation {
            Encapsulation::Vxlan { port, checksum, .. } => {
                let payload = [&tunnel::vxlan_header(vni, mark), &frame[..]].concat();
                let ends = (peer.local, peer.remote);
                let ports = (inner::source_port(hash), port);
                (17, Datagram::build(ends, ports, &payload, checksum).unwrap())
            }
            Encapsulation::Gre => (47, [&tunnel::gre_header(vni, mark), &frame[..]].concat()),
        };
        let dscp = match peer.dscp {
            TunnelDscp::Fixed(dscp) => dscp,
            TunnelDscp::Copy => InnerIp::of(&frame).map_or(0, |ip| ip.dscp),
        };
        let flow_label = u32::from(hash);
        let header = ip::Header {
            dscp,
            ecn: InnerIp::of(&frame).filter(|_| peer.ecn).map_or(0, |ip| ip.ecn),
            flow_label,
            ..ip::Header::new(peer.local, peer.remote, protocol, peer.ttl)
        };
        let packet = header.packet(&payload).unwrap();
        let tags: Vec<VlanTag> = link_tags(link.vlan);
        let bytes = ethernet::build(next_hop, link.mac, &tags, header.ether_type(), &packet);
        Ok(Copy { interface: link.interface, bytes })
    }

    /// Picks a flow's path by hash, skipping paths whose next hop is unresolved.
    fn select_path(&self, paths: &[PathTable], hash: u16) -> Option<(&UnderlayLinkTable, MacAddr)> {
        let first = (usize::from(hash) * paths.len()) >> 16;
        (first..first + paths.len()).map(|at| &paths[at % paths.len()]).find_map(|path| {
            let mac = self.neighbors.get(&path.next_hop)?;
            Some((&self.compiled.tables.underlay.links[path.link.index()], *mac))
        })
    }
}

/// The tag of an underlay link.
pub(super) fn link_tags(vlan: Option<VlanId>) -> Vec<VlanTag> {
    vlan.map(|vid| VlanTag::new(Tpid::CTag, vid, Priority::default())).into_iter().collect()
}

/// Clamps the MSS of a TCP SYN, and updates the checksum incrementally.
pub(super) fn clamp_mss(fid: &FidTable, frame: &mut [u8]) {
    let Some(mtu) = fid.tunnel_mtu.filter(|_| fid.clamp_mss) else { return };
    let Some(ip) = InnerIp::of(frame) else { return };
    let Some((at, mss)) = inner::mss_option(frame, &ip) else { return };
    let tags = u16::try_from(ip.offset - 14).unwrap();
    let most = mtu.saturating_sub(tags + if ip.version == 4 { 40 } else { 60 });
    if mss <= most {
        return;
    }
    let tcp = ip.offset + ip.header_len;
    // Find the 16-bit checksum words that contain the two bytes of the MSS value.
    let first = at - (at - tcp) % 2;
    let last = (at + 1) - (at + 1 - tcp) % 2 + 2;
    let words = |frame: &[u8]| -> Vec<u16> {
        (first..last).step_by(2).map(|at| u16::from_be_bytes([frame[at], frame[at + 1]])).collect()
    };
    let before = words(frame);
    frame[at..at + 2].copy_from_slice(&most.to_be_bytes());
    // Update the checksum incrementally: HC' = ~(~HC + ~m + m') (RFC 1624).
    let field = tcp + 16;
    let old = u16::from_be_bytes([frame[field], frame[field + 1]]);
    let mut sum = Sum::default().word(!old);
    for (old, new) in before.into_iter().zip(words(frame)) {
        sum = sum.word(!old).word(new);
    }
    frame[field..field + 2].copy_from_slice(&sum.checksum().to_be_bytes());
}
