//! Underlay ingress before decapsulation (rules U0 to U9), and traffic to and from the kernel (U13).

use std::net::{IpAddr, Ipv4Addr};

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::topology::TunnelKind;
use bridge_model::types::{InterfaceId, Priority, Tpid, VlanTag};
use wire::bfd;
use wire::ethernet::{HEADER_LEN, Header, TAG_LEN};
use wire::host_message::{self, Carrier};
use wire::ip::{
    Datagram, IpError, PROTOCOL_GRE, PROTOCOL_ICMP, PROTOCOL_ICMPV6, PROTOCOL_IPV6_FRAGMENT,
    PROTOCOL_UDP, Packet,
};
use wire::membership::Query;
use wire::neighbor::{ETHER_TYPE_ARP, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION};

use super::classify::named_vid;
use super::outcome::{Copy, EgressCopies, Exit, Notice, Outcome, Refused};
use super::overlay::Underlay;
use super::rewrite::Transit;
use super::site::{Ports, Site};
use super::tunnel::{Decapsulated, Outer};

/// The origin of a frame that belongs to no bridge port.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side<'a> {
    /// From the underlay, by this link.
    Wire(Underlay<'a>),
    /// From the kernel interface of this link.
    Kernel(Underlay<'a>),
}

/// The classification of an underlay frame.
#[derive(Clone, Copy, Debug)]
enum Verdict<'f> {
    /// A protocol packet. The kernel also gets it if it owns the addresses.
    Protocol(PuntReason),
    /// BFD, a host message or ICMP that does not fit the tap, consumed even if the kernel owns the addresses.
    Consumed(PuntReason),
    /// Other traffic, which goes to the kernel or is otherwise dropped for this reason.
    NotOurs(DropReason),
    /// A fragment of a packet for a local address.
    Fragment,
    /// A tunnel packet.
    Tunnel(Outer<'f>),
}

/// The result of receiving an underlay frame.
#[derive(Debug)]
pub(super) enum Received {
    /// The frame is consumed, dropped, or passed to the kernel.
    Done(Outcome, Vec<Notice>),
    /// The frame carried an inner frame for a bridge.
    Decapsulated(Box<Decapsulated>),
    /// An IP fragment, with the outcome that applies if reassembly (rule U14) does not accept it. `None` means it is
    /// dropped, because the link has no kernel interface.
    Fragment(Option<Outcome>),
}

impl Site {
    /// U0: decides whether a frame belongs to the underlay or comes from the kernel, and how many tags are popped. An
    /// interface with an underlay link parses tags like a trunk, with its trunk's TPID, or 0x8100 if it has none.
    pub(super) fn side(
        &self,
        interface: InterfaceId,
        ports: Ports<'_>,
        header: &Header,
    ) -> Result<Option<(Side<'_>, usize)>, DropReason> {
        let links = self.underlay();
        if let Some(link) = links.iter().find(|link| link.kernel == Some(interface)) {
            return match header.outer.map(named_vid).transpose()? {
                Some(Some(_)) => Err(DropReason::TaggedOnAccess),
                Some(None) => Ok(Some((Side::Kernel(*link), 1))),
                None => Ok(Some((Side::Kernel(*link), 0))),
            };
        }
        let here = self.underlay_on(interface);
        if here.is_empty() {
            return Ok(None);
        }
        let (vid, popped) = match header.outer {
            None => (None, 0),
            Some(tag) if tag.tpid != ports.trunk.map_or(Tpid::CTag, |trunk| trunk.tpid) => {
                return Err(DropReason::BadTpid);
            }
            Some(tag) => (named_vid(tag)?, 1),
        };
        let link = here.into_iter().find(|here| here.link.vlan == vid);
        Ok(link.map(|link| (Side::Wire(link), popped)))
    }

    /// U1 to U10: processes a frame received on an underlay link.
    pub(super) fn receive(
        &self,
        link: &Underlay<'_>,
        transit: &Transit<'_>,
        popped: usize,
    ) -> Result<Received, DropReason> {
        let packet = transit.frame.get(HEADER_LEN + popped * TAG_LEN..).unwrap_or_default();
        let done = |outcome| Ok(Received::Done(outcome, Vec::new()));
        match self.classify_packet(link, transit, packet)? {
            Verdict::Tunnel(outer) => match self.decapsulate(&outer)? {
                Some(inner) => Ok(Received::Decapsulated(Box::new(inner))),
                None => done(Outcome::Consumed(PuntReason::LoopProbe)),
            },
            Verdict::Fragment => Ok(Received::Fragment(
                link.kernel.map(|kernel| self.send_to_kernel(transit, kernel)),
            )),
            Verdict::Consumed(reason) => done(Outcome::Consumed(reason)),
            Verdict::Protocol(reason) => match link.kernel {
                Some(kernel) => {
                    let outcome = self.send_to_kernel(transit, kernel);
                    Ok(Received::Done(outcome, vec![Notice::Copied(reason)]))
                }
                None => done(Outcome::Consumed(reason)),
            },
            Verdict::NotOurs(reason) => match link.kernel {
                Some(kernel) => done(self.send_to_kernel(transit, kernel)),
                None => Err(reason),
            },
        }
    }

    /// U1 to U9: classifies an underlay frame. An error is a drop even if the link has a kernel interface.
    fn classify_packet<'f>(
        &self,
        link: &Underlay<'_>,
        transit: &Transit<'_>,
        bytes: &'f [u8],
    ) -> Result<Verdict<'f>, DropReason> {
        let header = &transit.header;
        // U1: unicast must be addressed to the link's MAC.
        let is_group = header.destination.is_group();
        if !is_group && header.destination != link.mac {
            return Err(DropReason::NotForUs);
        }
        let not_ours = |reason| Ok(Verdict::NotOurs(reason));
        // U2, U3: a frame with further tags is neither ARP nor IP.
        let is_tagged = transit.tags_kept() > 0;
        let stray = if is_group { DropReason::NotForUs } else { DropReason::TunnelUnexpected };
        if header.type_or_length == ETHER_TYPE_ARP && !is_tagged {
            return Ok(Verdict::Protocol(PuntReason::UnderlayNeighbor));
        }
        let parsed = Packet::parse(header.type_or_length, bytes).filter(|_| !is_tagged);
        let (packet, source, destination) = match parsed {
            None => return not_ours(stray),
            Some(Err(IpError::Header)) => return Err(DropReason::TunnelBadHeader),
            Some(Err(IpError::Checksum)) => return Err(DropReason::TunnelBadChecksum),
            Some(Err(IpError::Fragment)) => {
                (None, ipv4_address(bytes, 12), ipv4_address(bytes, 16))
            }
            Some(Ok(packet)) => (Some(packet), packet.source, packet.destination),
        };
        // U4: neighbour discovery and membership queries, then multicast.
        if packet.as_ref().is_some_and(is_neighbor_discovery) {
            return Ok(Verdict::Protocol(PuntReason::UnderlayNeighbor));
        }
        if packet.as_ref().is_some_and(Query::is_type_of) {
            return Ok(Verdict::Protocol(PuntReason::UnderlayMembership));
        }
        let is_fragment = |packet: &Packet<'_>| {
            packet.source.is_ipv6() && packet.protocol == PROTOCOL_IPV6_FRAGMENT
        };
        if let Some(whole) = packet.filter(|packet| is_group && !is_fragment(packet)) {
            return Ok(self
                .sent_to_group(link, whole)
                .map_or_else(Verdict::NotOurs, Verdict::Tunnel));
        }
        // U5: the destination address must be local.
        let is_ours = if is_group {
            self.is_vtep_to_group(link, source, destination)
        } else {
            self.is_local_address(destination)
        };
        if !is_ours {
            return not_ours(stray);
        }
        // U6: fragments.
        let Some(packet) = packet.filter(|packet| !is_fragment(packet)) else {
            return Ok(Verdict::Fragment);
        };
        // U7 to U9: ICMP, host messages, UDP and GRE.
        match (packet.protocol, packet.source) {
            (PROTOCOL_ICMP, IpAddr::V4(_)) | (PROTOCOL_ICMPV6, IpAddr::V6(_)) => {
                Ok(self.icmp(link, bytes.len()))
            }
            _ if self.is_host_message(&packet) => Ok(Verdict::Consumed(PuntReason::HostMessage)),
            (PROTOCOL_UDP, _) => Ok(self.datagram(packet)),
            (PROTOCOL_GRE, _) if self.uses_gre() => {
                Ok(Verdict::Tunnel(Outer { packet, datagram: None }))
            }
            _ => not_ours(DropReason::TunnelUnexpected),
        }
    }

    /// U7: the kernel gets an ICMP packet of `len` bytes only if it fits the tap.
    fn icmp(&self, link: &Underlay<'_>, len: usize) -> Verdict<'static> {
        let tap = link.kernel.and_then(|kernel| self.view.interface(kernel));
        if tap.is_some_and(|tap| len <= usize::from(tap.mtu)) {
            Verdict::Protocol(PuntReason::UnderlayIcmp)
        } else {
            Verdict::Consumed(PuntReason::UnderlayIcmp)
        }
    }

    /// U7: whether the packet is a host-to-host control message.
    fn is_host_message(&self, packet: &Packet<'_>) -> bool {
        host_message::parse(packet).is_some_and(|(carrier, _)| match carrier {
            Carrier::Vxlan(port) => port == host_message::DEFAULT_PORT || self.expects_vxlan(port),
            Carrier::Gre => true,
        })
    }

    /// U8: classifies a UDP packet as VXLAN, BFD or other traffic.
    fn datagram<'f>(&self, packet: Packet<'f>) -> Verdict<'f> {
        let Some(datagram) = Datagram::parse(packet.payload) else {
            return Verdict::NotOurs(DropReason::TunnelBadHeader);
        };
        let is_bfd = matches!(datagram.destination, bfd::PORT_SINGLE_HOP | bfd::PORT_MULTIHOP);
        let is_watched =
            || self.peers().iter().any(|peer| peer.remote == packet.source && peer.has_bfd());
        if self.expects_vxlan(datagram.destination) {
            Verdict::Tunnel(Outer { packet, datagram: Some(datagram) })
        } else if is_bfd && is_watched() {
            Verdict::Consumed(PuntReason::Bfd)
        } else {
            Verdict::NotOurs(DropReason::TunnelUnexpected)
        }
    }

    /// U9: whether any peer uses GRE.
    fn uses_gre(&self) -> bool {
        self.peers().iter().any(|peer| peer.zone.kind == TunnelKind::Gre)
    }

    fn send_to_kernel(&self, transit: &Transit<'_>, kernel: InterfaceId) -> Outcome {
        send_bypass(transit, kernel, self.mtu(kernel), &[])
    }
}

impl Underlay<'_> {
    /// U13: sends a frame from the kernel on this link, with the link's tag.
    pub(super) fn send_from_kernel(&self, transit: &Transit<'_>) -> Outcome {
        let tag = self.link.vlan.map(|vid| VlanTag::new(Tpid::CTag, vid, Priority::default()));
        send_bypass(transit, self.interface, self.mtu, tag.as_slice())
    }
}

/// Passes a frame between the underlay and the kernel. It belongs to no bridge, so an MTU error is not reported.
fn send_bypass(
    transit: &Transit<'_>,
    interface: InterfaceId,
    mtu: u16,
    push: &[VlanTag],
) -> Outcome {
    let exit = Exit::Interface(interface);
    let copy = transit.for_egress(push, mtu).map(|bytes| Copy { interface, bytes });
    let mut egress = EgressCopies::default();
    egress.push(copy.map_err(|reason| Refused { exit, reason, reported_mtu: None }));
    egress.finish().0
}

fn is_neighbor_discovery(packet: &Packet<'_>) -> bool {
    packet.source.is_ipv6()
        && packet.protocol == PROTOCOL_ICMPV6
        && matches!(packet.payload.first(), Some(&(NEIGHBOR_SOLICITATION | NEIGHBOR_ADVERTISEMENT)))
}

/// Reads the IPv4 address at offset `at` of an unparsed packet.
fn ipv4_address(bytes: &[u8], at: usize) -> IpAddr {
    let address = bytes.get(at..at + 4).and_then(|address| address.try_into().ok());
    address.map_or(Ipv4Addr::UNSPECIFIED, Ipv4Addr::from_octets).into()
}
