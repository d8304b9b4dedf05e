//! Underlay receive in the interpreter, in the order of rules U1 to U13.

use std::net::{IpAddr, Ipv4Addr};

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{Encapsulation, PeerTable, ReservedAction, VniTable};
use bridge_model::types::{Fid, IndividualMac, PeerId, Priority, UnderlayId, VlanTag};
use oracle::{Notice, Outcome};
use wire::ethernet::Header;
use wire::inner::InnerIp;
use wire::ip::{Datagram, IpError, Packet};
use wire::reserved;
use wire::tunnel::{self, Inner, Mark, TunnelError};

use super::egress::{Egress, InFlight, clamp_mss, link_tags};
use super::{Ingress, Interpreter};

/// The result of a step: a value, or the reason that the frame is dropped.
type Step<T> = Result<T, DropReason>;

impl Interpreter {
    /// U13: sends a frame from the kernel on its underlay link.
    pub(super) fn to_link(&self, link: UnderlayId, in_flight: &InFlight<'_>) -> Outcome {
        let link = &self.compiled.tables.underlay.links[link.index()];
        let mut egress = Egress::default();
        self.send_on(link.interface, in_flight, &link_tags(link.vlan), &mut egress);
        egress.outcome()
    }

    /// Passes the frame to the kernel if the link has a tap, and otherwise drops it.
    fn kernel_or(
        &self,
        link: UnderlayId,
        reason: DropReason,
        in_flight: &InFlight<'_>,
    ) -> Step<Outcome> {
        let link = &self.compiled.tables.underlay.links[link.index()];
        let kernel = link.kernel.ok_or(reason)?;
        let mut egress = Egress::default();
        self.send_on(kernel, in_flight, &[], &mut egress);
        Ok(egress.outcome())
    }

    /// Passes the frame to the kernel if the link has a tap, and otherwise consumes it.
    fn protocol(
        &mut self,
        link: UnderlayId,
        reason: PuntReason,
        in_flight: &InFlight<'_>,
    ) -> Outcome {
        let Ok(outcome) = self.kernel_or(link, DropReason::NotForUs, in_flight) else {
            return Outcome::Consumed(reason);
        };
        self.notices = vec![Notice::Copied(reason)];
        outcome
    }

    pub(super) fn received(&mut self, id: UnderlayId, in_flight: &InFlight<'_>) -> Step<Outcome> {
        let underlay = &self.compiled.tables.underlay;
        let link = &underlay.links[id.index()];
        let destination = in_flight.header.destination;
        let is_group = destination.is_group();
        // U1: unicast for another MAC.
        if !is_group && destination != link.mac {
            return Err(DropReason::NotForUs);
        }
        let at = 12 + 4 * in_flight.popped;
        let ether_type = u16::from_be_bytes([in_flight.frame[at], in_flight.frame[at + 1]]);
        let bytes = &in_flight.frame[at + 2..];
        // U2: ARP.
        if ether_type == 0x0806 {
            return Ok(self.protocol(id, PuntReason::UnderlayNeighbor, in_flight));
        }
        // U3: not IP, or a bad IP header.
        let packet = match Packet::parse(ether_type, bytes) {
            None if is_group => return self.kernel_or(id, DropReason::NotForUs, in_flight),
            None => return self.kernel_or(id, DropReason::TunnelUnexpected, in_flight),
            Some(Err(IpError::Header)) => return Err(DropReason::TunnelBadHeader),
            Some(Err(IpError::Checksum)) => return Err(DropReason::TunnelBadChecksum),
            Some(Err(IpError::Fragment)) => None,
            Some(Ok(packet)) => Some(packet),
        };
        let fragment_to = || IpAddr::V4(Ipv4Addr::new(bytes[16], bytes[17], bytes[18], bytes[19]));
        let to = packet.map_or_else(fragment_to, |packet| packet.destination);
        // U4: neighbour discovery, then other multicast.
        let icmpv6 = packet.filter(|p| p.destination.is_ipv6() && p.protocol == 58);
        if icmpv6.is_some_and(|p| matches!(p.payload.first(), Some(135 | 136))) {
            return Ok(self.protocol(id, PuntReason::UnderlayNeighbor, in_flight));
        }
        if is_group {
            return self.kernel_or(id, DropReason::NotForUs, in_flight);
        }
        // U5: not a local address.
        if !underlay.local.contains(&to) {
            return self.kernel_or(id, DropReason::TunnelUnexpected, in_flight);
        }
        // U6: fragments.
        let Some(packet) = packet.filter(|p| p.destination.is_ipv4() || p.protocol != 44) else {
            return self.kernel_or(id, DropReason::TunnelFragment, in_flight);
        };
        match (packet.protocol, packet.destination) {
            // U7: ICMP.
            (1, IpAddr::V4(_)) | (58, IpAddr::V6(_))
                if bytes.len() > usize::from(link.kernel_mtu) =>
            {
                Ok(Outcome::Consumed(PuntReason::UnderlayIcmp))
            }
            (1, IpAddr::V4(_)) | (58, IpAddr::V6(_)) => {
                Ok(self.protocol(id, PuntReason::UnderlayIcmp, in_flight))
            }
            // U8: UDP.
            (17, _) => self.datagram(id, packet, in_flight),
            // U9: GRE.
            (47, _) if underlay.peers.iter().any(|p| p.encapsulation == Encapsulation::Gre) => {
                self.decapsulate(&packet, None)
            }
            _ => self.kernel_or(id, DropReason::TunnelUnexpected, in_flight),
        }
    }

    fn datagram(
        &mut self,
        id: UnderlayId,
        packet: Packet<'_>,
        in_flight: &InFlight<'_>,
    ) -> Step<Outcome> {
        let Some(datagram) = Datagram::parse(packet.payload) else {
            return self.kernel_or(id, DropReason::TunnelBadHeader, in_flight);
        };
        let underlay = &self.compiled.tables.underlay;
        if underlay.vxlan_ports.contains(&datagram.destination) {
            return self.decapsulate(&packet, Some(datagram));
        }
        let watched = self.peer_at(packet.source).is_some_and(|(_, peer)| peer.bfd.is_some());
        if matches!(datagram.destination, 3784 | 4784) && watched {
            return Ok(Outcome::Consumed(PuntReason::Bfd));
        }
        self.kernel_or(id, DropReason::TunnelUnexpected, in_flight)
    }

    fn peer_at(&self, address: IpAddr) -> Option<(PeerId, &PeerTable)> {
        let peers = self.compiled.tables.underlay.peers.iter();
        (0..).map(PeerId).zip(peers).find(|(_, peer)| peer.remote == address)
    }

    /// U10: validates a tunnel packet, and finds its peer and bridge.
    fn decapsulate(
        &mut self,
        packet: &Packet<'_>,
        datagram: Option<Datagram<'_>>,
    ) -> Step<Outcome> {
        let inner = match datagram {
            Some(datagram) => tunnel::vxlan(datagram.payload),
            None => tunnel::gre(packet.payload),
        };
        if inner == Err(TunnelError::Header) {
            return Err(DropReason::TunnelBadHeader);
        }
        let (id, peer) = self.peer_at(packet.source).ok_or(DropReason::VtepUnknown)?;
        let checksum_is_good = match (peer.encapsulation, datagram) {
            (Encapsulation::Gre, None) => inner.is_ok(),
            (Encapsulation::Vxlan { port, accept_zero, .. }, Some(datagram))
                if port == datagram.destination =>
            {
                match datagram.checksum {
                    0 => packet.source.is_ipv4() || accept_zero,
                    _ => Datagram::checksum_is_correct(packet),
                }
            }
            _ => return Err(DropReason::TunnelUnexpected),
        };
        if self.view.peers_down.contains(&peer.name) {
            return Err(DropReason::PeerDown);
        }
        let inner = inner.ok().filter(|_| checksum_is_good).ok_or(DropReason::TunnelBadChecksum)?;
        let is_external_gre = peer.encapsulation == Encapsulation::Gre && !peer.is_host;
        if is_external_gre && inner.mark != Mark::NONE {
            return Err(DropReason::VniUnknown);
        }
        let vni = inner.vni().ok_or(DropReason::VniUnknown)?;
        let vni = self.compiled.tables.underlay.vnis.get(&vni).ok_or(DropReason::VniUnknown)?;
        if !vni.is_up {
            return Err(DropReason::AdminDown);
        }
        let segment = vni.segments.get(&inner.mark.segment()).filter(|_| peer.is_host);
        let segment = segment.and_then(|segment| segment.ingress_port(id));
        let bridge_port =
            segment.or(vni.bridge_ports.get(&id).copied()).ok_or(DropReason::VtepUnknown)?;
        let mark = if peer.is_host { inner.mark } else { Mark::NONE };
        let ingress = Ingress { fid: vni.fid, bridge_port, is_tunnelled: true, mark };
        let vni = vni.clone();
        self.unwrapped(ingress, &vni, inner, packet.ecn)
    }

    /// U11 and U12: admits and bridges the inner frame.
    fn unwrapped(
        &mut self,
        ingress: Ingress,
        vni: &VniTable,
        inner: Inner<'_>,
        outer_ecn: u8,
    ) -> Step<Outcome> {
        let header = Header::parse(inner.frame).map_err(|_| DropReason::Malformed)?;
        let source = IndividualMac::try_from(header.source).map_err(|_| DropReason::BadSource)?;
        if let Some(class) = reserved::classify(inner.frame, &header) {
            let table = self.compiled.tables.underlay.reserved.as_ref().unwrap();
            let ReservedAction::Drop(reason) = table.action(class) else {
                panic!("a tunnel does not drop {class:?}");
            };
            return Err(reason);
        }
        let fid = ingress.fid;
        let (fid, popped) = match (header.outer_vid_raw(), vni.transparent) {
            (None, _) => (fid, 0),
            (Some(4095), _) => return Err(DropReason::VlanReserved),
            (Some(raw), true) => (Fid(fid.0 + raw), 0),
            (Some(_), false) if vni.dot1q_tunnel => (fid, 0),
            (Some(0), false) => (fid, 1),
            (Some(_), false) => return Err(DropReason::TunnelTagged),
        };
        let priority = header.outer.map(VlanTag::priority).unwrap_or_default();
        let mut bytes = inner.frame.to_vec();
        if outer_ecn == 3 {
            congested(&mut bytes)?;
        } else {
            wire::inner::inherit_ecn(&mut bytes, outer_ecn);
        }
        let stripped = InFlight { frame: &bytes, header, popped, priority: Priority::default() };
        let mut frame = stripped.tagged(&[]);
        if frame.len() < 60 {
            frame.resize(60, 0);
        }
        clamp_mss(&self.compiled.tables.fids[fid.index()], &mut frame);
        let header = Header::parse(&frame).map_err(|_| DropReason::Malformed)?;
        let in_flight = InFlight { frame: &frame, header, popped: 0, priority };
        self.bridged(Ingress { fid, ..ingress }, source, &in_flight)
    }
}

/// Applies an outer CE mark to the inner packet (RFC 6040 figure 4).
fn congested(frame: &mut [u8]) -> Step<()> {
    let Some(ip) = InnerIp::of(frame) else { return Ok(()) };
    // ECN is in the second byte: bits 0 and 1 for IPv4, bits 4 and 5 for IPv6.
    let (shift, ecn_at) = (if ip.version == 4 { 0 } else { 4 }, ip.offset + 1);
    match frame[ecn_at] >> shift & 3 {
        0 => return Err(DropReason::TunnelCongested),
        3 => return Ok(()),
        ecn if ip.version == 4 => {
            // Setting ECN to 3 adds `3 - ecn` to the sum, so subtract it from the checksum in ones' complement.
            let at = ip.offset + 10;
            let sum = u16::from_be_bytes([frame[at], frame[at + 1]]);
            let (less, borrows) = sum.overflowing_sub(u16::from(3 - ecn));
            let sum = if borrows { less - 1 } else { less };
            frame[at..at + 2].copy_from_slice(&sum.to_be_bytes());
        }
        _ => {}
    }
    frame[ecn_at] |= 3 << shift;
    Ok(())
}
