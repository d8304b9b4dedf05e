//! Section 3, row "tunnel", and rule F3: encapsulation and decapsulation.
//!
//! ```text
//! Ethernet [tag of the link] | IP | UDP, VXLAN  or  GRE | inner frame, as its bridge sees it
//! ```

use std::net::IpAddr;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::BridgePortKey;
use bridge_model::topology::{Bridge, TunnelDscp, TunnelKind, UdpChecksum};
use bridge_model::types::{IndividualMac, MacAddr, Name, Priority, Tpid, VlanId, VlanTag, Vni};
use wire::checksum::Sum;
use wire::ethernet::{self, HEADER_LEN, Header, MIN_FRAME_LEN, TAG_LEN};
use wire::inner::{InnerIp, flow_hash, inherit_ecn, may_be_congested, mss_option, source_port};
use wire::ip::{self, Datagram, ECN_CONGESTED, PROTOCOL_GRE, PROTOCOL_UDP, Packet};
use wire::membership::group_mac;
use wire::reserved::{self, ReservedClass};
use wire::tunnel::{self, Inner, Mark, TunnelError};

use super::classify::named_vid;
use super::outcome::{Copy, Exit, Refused};
use super::overlay::{Path, Peer};
use super::rewrite::Transit;
use super::site::Site;

/// A tunnel packet for a local address.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outer<'f> {
    pub(super) packet: Packet<'f>,
    /// The UDP datagram of VXLAN; `None` for GRE.
    pub(super) datagram: Option<Datagram<'f>>,
}

/// A decapsulated frame and its bridge.
#[derive(Clone, Debug)]
pub(super) struct Decapsulated {
    pub(super) bridge: Name,
    /// For a transparent bridge, the VID of the frame's outer tag, which is not popped.
    pub(super) payload_vid: Option<VlanId>,
    /// The sender's bridge port: the peer, or a segment reached through any host.
    pub(super) bridge_port: BridgePortKey,
    /// The peer's port.
    pub(super) port: Name,
    /// The mark that the peer sent.
    pub(super) mark: Mark,
    pub(super) source: IndividualMac,
    /// The inner frame, without a priority tag.
    pub(super) frame: Vec<u8>,
    pub(super) header: Header,
    /// The priority of the popped priority tag.
    pub(super) priority: Priority,
}

impl Site {
    /// U10: identifies the peer and the bridge of a tunnel packet, and decapsulates it. Returns `None` for a loop probe,
    /// which is consumed.
    pub(super) fn decapsulate(
        &self,
        outer: &Outer<'_>,
    ) -> Result<Option<Decapsulated>, DropReason> {
        let inner = match outer.datagram {
            Some(datagram) => tunnel::vxlan(datagram.payload),
            None => tunnel::gre(outer.packet.payload),
        };
        if inner == Err(TunnelError::Header) {
            return Err(DropReason::TunnelBadHeader);
        }
        let mut peers = self.peers().into_iter();
        let peer =
            peers.find(|peer| peer.remote == outer.packet.source).ok_or(DropReason::VtepUnknown)?;
        let is_expected = match outer.datagram {
            Some(datagram) => {
                peer.zone.kind == TunnelKind::Vxlan && peer.zone.udp_port == datagram.destination
            }
            None => peer.zone.kind == TunnelKind::Gre,
        };
        if !is_expected {
            return Err(DropReason::TunnelUnexpected);
        }
        if self.is_down(&peer) {
            return Err(DropReason::PeerDown);
        }
        if !checksum_passes(outer, &peer) {
            return Err(DropReason::TunnelBadChecksum);
        }
        let inner = inner.map_err(|_| DropReason::TunnelBadChecksum)?;
        let is_other_key = outer.datagram.is_none() && inner.mark != Mark::NONE;
        if is_other_key && !peer.is_host() {
            return Err(DropReason::VniUnknown);
        }
        let vni = inner.vni().ok_or(DropReason::VniUnknown)?;
        let mut bridges = self.topology.bridges.values();
        let bridge = bridges
            .find(|bridge| bridge.vni == Some(vni) && self.is_here(&bridge.name))
            .ok_or(DropReason::VniUnknown)?;
        if !bridge.admin.is_up() {
            return Err(DropReason::AdminDown);
        }
        let bridge_port = self.segment(bridge, &peer, &inner).filter(|_| peer.is_host());
        let takes_part = || self.peers_in(bridge).iter().any(|other| other.name == peer.name);
        if bridge_port.is_none() && !takes_part() {
            return Err(DropReason::VtepUnknown);
        }
        let bridge_port = bridge_port.unwrap_or_else(|| peer.bridge_port());
        let class =
            Header::parse(inner.frame).ok().and_then(|it| reserved::classify(inner.frame, &it));
        if class == Some(ReservedClass::Probe) {
            return Ok(None);
        }
        let mut frame = self.admit_inner(bridge, &peer, bridge_port, &inner, outer.packet.ecn)?;
        if outer.packet.destination.is_multicast() {
            // G4: every host receives a multicast packet, so mark it as flooded.
            frame.mark = Mark::NONE.flooded();
        }
        Ok(Some(frame))
    }

    /// Returns the bridge port of the source segment in a frame's mark, if the bridge has that segment here and the
    /// peer may send for it. If this host forwards the segment, any host may; otherwise only the segment's forwarder or
    /// a host in its MLAG.
    fn segment(
        &self,
        bridge: &Bridge,
        peer: &Peer<'_>,
        inner: &Inner<'_>,
    ) -> Option<BridgePortKey> {
        let segments = self.topology.segments();
        let mut links = self.links_to(&bridge.name);
        let link = links.find(|link| segments.get(&link.key) == Some(&inner.mark.segment()))?;
        let bridge_port = BridgePortKey::segment(&link.key);
        let represents =
            self.peer_at(&bridge_port).is_none_or(|forwarder| forwarder.name == peer.name)
                || self.shares(peer.name, &link.key);
        (represents && self.bridge_ports(&self.domain_of(&bridge.name)).contains(&bridge_port))
            .then_some(bridge_port)
    }

    /// Admits and classifies the inner frame (rule U11), by sections 2, 3 and 5 of the forwarding rules.
    fn admit_inner(
        &self,
        bridge: &Bridge,
        peer: &Peer<'_>,
        bridge_port: BridgePortKey,
        inner: &Inner<'_>,
        outer_ecn: u8,
    ) -> Result<Decapsulated, DropReason> {
        let header = Header::parse(inner.frame).map_err(|_| DropReason::Malformed)?;
        let source = IndividualMac::try_from(header.source).map_err(|_| DropReason::BadSource)?;
        match reserved::classify(inner.frame, &header) {
            Some(ReservedClass::LinkLocal(0x0 | 0x8) | ReservedClass::Pvst) => {
                return Err(DropReason::BpduOnAccess);
            }
            Some(_) => return Err(DropReason::Reserved),
            None => {}
        }
        let (payload_vid, popped) = match header.outer {
            None => (None, 0),
            Some(tag) => match (named_vid(tag)?, bridge.transparent) {
                (vid, true) => (vid, 0),
                (_, false) if bridge.dot1q_tunnel => (None, 0),
                (None, false) => (None, 1),
                (Some(_), false) => return Err(DropReason::TunnelTagged),
            },
        };
        let mut bytes = inner.frame.to_vec();
        if outer_ecn == ECN_CONGESTED && !may_be_congested(&bytes) {
            return Err(DropReason::TunnelCongested);
        }
        inherit_ecn(&mut bytes, outer_ecn);
        let transit = Transit::new(&bytes, header, popped);
        let mut frame = transit.untagged();
        if frame.len() < MIN_FRAME_LEN {
            frame.resize(MIN_FRAME_LEN, 0);
        }
        self.clamp_mss(bridge, &mut frame);
        Ok(Decapsulated {
            bridge: bridge.name.clone(),
            payload_vid,
            bridge_port,
            port: Name::of_peer(peer.name),
            mark: if peer.is_host() { inner.mark } else { Mark::NONE },
            source,
            header: Header::parse(&frame).map_err(|_| DropReason::Malformed)?,
            frame,
            priority: transit.priority(),
        })
    }

    /// Encapsulates one copy for a peer, with `mark`. The caller fragments it if needed.
    pub(super) fn encapsulate(
        &self,
        bridge: &Bridge,
        peer: &Peer<'_>,
        mark: Mark,
        transit: &Transit<'_>,
    ) -> Result<Copy, Refused> {
        let refused =
            |reason| Refused { exit: Exit::Peer(peer.name.clone()), reason, reported_mtu: None };
        let mut inner = transit.untagged();
        let vni = bridge.vni.ok_or_else(|| refused(DropReason::TunnelNoRoute))?;
        let longest = self.max_frame(peer).ok_or_else(|| refused(DropReason::TunnelNoRoute))?;
        if inner.len() > longest && !self.may_fragment(peer, &inner) {
            // Popping a tag can uncover one that the ingress did not parse.
            let tags = Header::parse(&inner).map_or(0, |header| header.tag_count());
            let headers = HEADER_LEN + tags * TAG_LEN;
            let mtu = u16::try_from(longest.saturating_sub(headers)).unwrap_or(u16::MAX);
            let reported_mtu = (!transit.header.destination.is_group()).then_some(mtu);
            return Err(Refused { reported_mtu, ..refused(DropReason::MtuExceeded) });
        }
        self.clamp_mss(bridge, &mut inner);
        let (path, next_hop) = self
            .resolved_path(peer, flow_hash(&inner))
            .ok_or_else(|| refused(DropReason::NeighborUnresolved))?;
        // Only hosts understand marks.
        let mark = if peer.is_host() { mark } else { Mark::NONE };
        let packet = build_packet(peer, vni, mark, &inner)
            .ok_or_else(|| refused(DropReason::MtuExceeded))?;
        let tag = path.link.link.vlan.map(|vid| VlanTag::new(Tpid::CTag, vid, Priority::default()));
        let tags: Vec<VlanTag> = tag.into_iter().collect();
        let ether_type =
            if peer.remote.is_ipv4() { ip::ETHER_TYPE_IPV4 } else { ip::ETHER_TYPE_IPV6 };
        let bytes = ethernet::build(next_hop, path.link.mac, &tags, ether_type, &packet);
        Ok(Copy { interface: path.link.interface, bytes })
    }

    /// Returns the path and next hop MAC for a flow: the path that the hash selects, or the next one whose next hop is
    /// resolved.
    fn resolved_path<'a>(&'a self, peer: &Peer<'a>, hash: u16) -> Option<(Path<'a>, MacAddr)> {
        if let Some(link) = peer.group_link {
            return Some((Path { link, next_hop: peer.remote }, group_mac(peer.remote)));
        }
        let paths = self.paths(peer.remote);
        let first = (usize::from(hash) * paths.len()) >> 16;
        let in_turn = paths.iter().cycle().skip(first).take(paths.len());
        in_turn.copied().find_map(|path| Some((path, *self.neighbors.get(&path.next_hop)?)))
    }

    /// Clamps the MSS of a TCP SYN to fit the bridge's tunnels.
    fn clamp_mss(&self, bridge: &Bridge, frame: &mut [u8]) {
        if !bridge.mss_clamp {
            return;
        }
        let (Some(mtu), Some(ip)) = (self.tunnel_mtu(bridge), InnerIp::of(frame)) else { return };
        let tags = ip.offset - HEADER_LEN;
        let headers = tags + if ip.version == 4 { 40 } else { 60 };
        let most = u16::try_from(mtu.saturating_sub(headers)).unwrap_or(u16::MAX);
        let Some((at, announced)) = mss_option(frame, &ip).filter(|(_, mss)| *mss > most) else {
            return;
        };
        let tcp = ip.offset + ip.header_len;
        let checksum_at = tcp + 16;
        let old = u16::from_be_bytes([frame[checksum_at], frame[checksum_at + 1]]);
        // RFC 1624 equation 3. At an odd offset the MSS value straddles two checksum words, so swap its bytes.
        let in_place =
            |word: u16| if (at - tcp).is_multiple_of(2) { word } else { word.swap_bytes() };
        let new =
            Sum::default().word(!old).word(!in_place(announced)).word(in_place(most)).checksum();
        frame[at..at + 2].copy_from_slice(&most.to_be_bytes());
        frame[checksum_at..checksum_at + 2].copy_from_slice(&new.to_be_bytes());
    }
}

/// U10: whether the UDP checksum is valid, or is zero where that is allowed.
fn checksum_passes(outer: &Outer<'_>, peer: &Peer<'_>) -> bool {
    match outer.datagram {
        // The GRE checksum was verified with its header.
        None => true,
        Some(Datagram { checksum: 0, .. }) => {
            outer.packet.source.is_ipv4() || peer.zone.udp_checksum == UdpChecksum::Zero
        }
        Some(_) => Datagram::checksum_is_correct(&outer.packet),
    }
}

/// The IP packet that carries a frame; `None` if it would be too long for IP.
fn build_packet(peer: &Peer<'_>, vni: Vni, mark: Mark, inner: &[u8]) -> Option<Vec<u8>> {
    let hash = flow_hash(inner);
    let addresses: (IpAddr, IpAddr) = (peer.local, peer.remote);
    let (protocol, payload) = match peer.zone.kind {
        TunnelKind::Vxlan => {
            let payload = [&tunnel::vxlan_header(vni, mark)[..], inner].concat();
            let ports = (source_port(hash), peer.zone.udp_port);
            let datagram = Datagram::build(addresses, ports, &payload, peer.computes_checksum())?;
            (PROTOCOL_UDP, datagram)
        }
        TunnelKind::Gre => (PROTOCOL_GRE, [&tunnel::gre_header(vni, mark)[..], inner].concat()),
    };
    let dscp = match peer.zone.dscp {
        TunnelDscp::Fixed(dscp) => dscp,
        TunnelDscp::Copy => InnerIp::of(inner).map_or(0, |ip| ip.dscp),
    };
    let ecn = InnerIp::of(inner).filter(|_| peer.zone.ecn).map_or(0, |ip| ip.ecn);
    let header = ip::Header::new(peer.local, peer.remote, protocol, peer.zone.ttl);
    ip::Header { dscp, ecn, flow_label: u32::from(hash), ..header }.packet(&payload)
}
