//! What arrives on an underlay link (rules U1 to U11): packets in tunnels, packets of protocols, and
//! what is not for us.
//!
//! Complete and slow enough to be read. The burst takes a short cut for the common packet
//! ([`super::quick`]) and comes here with every other; tests hold the two against each other.

use std::net::IpAddr;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::types::{Fid, MacAddr, VlanId};
use wire::bfd::{PORT_MULTIHOP, PORT_SINGLE_HOP};
use wire::bytes::array;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, Header, TAG_LEN};
use wire::host_message::{self, Carrier};
use wire::inner::may_be_congested;
use wire::ip::{
    Datagram, ECN_CONGESTED, IpError, PROTOCOL_GRE, PROTOCOL_ICMP, PROTOCOL_ICMPV6,
    PROTOCOL_IPV6_FRAGMENT, PROTOCOL_UDP, Packet, UDP_HEADER_LEN,
};
use wire::membership::Query;
use wire::neighbor::{ETHER_TYPE_ARP, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION};
use wire::reserved;
use wire::tunnel::{Inner, Mark, TunnelError, VXLAN_HEADER_LEN, gre, vxlan};

use super::admit::{self, Parsed, Shape};
use crate::image::{ClassEntry, ClassWord, Image, LinkImage, SourceImage, UnderlayImage, VniImage};

/// What becomes of a frame of an underlay link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// It carries a frame for one of our bridges.
    Tunnelled(Tunnelled),
    /// It goes to the kernel, a place of the image, and a protocol gets a copy.
    Kernel(usize, Option<PuntReason>),
    /// A protocol takes it.
    Consumed(PuntReason),
    /// A fragment of a packet for us. Unless it is [reassembled](super::reassembly), it goes to the kernel
    /// or is dropped.
    Fragment,
    Dropped(DropReason),
}

/// A frame in a tunnel whose outer headers are in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tunnelled {
    /// The number of the peer that it came from.
    pub(crate) peer: u16,
    /// The bridge that it is for.
    pub(crate) vni: VniImage,
    /// The class of an untagged frame in it.
    pub(crate) class: ClassEntry,
    /// Where the inner frame begins.
    pub(crate) start: usize,
    /// Where it ends.
    pub(crate) end: usize,
    /// The ECN field of the outer packet.
    pub(crate) ecn: u8,
}

/// Judges a frame of `link`, of which `pop` octets are the tag that selected the link.
pub(crate) fn receive(image: &Image, link: &LinkImage, frame: &[u8], pop: usize) -> Received {
    judge(image, link, frame, pop).unwrap_or_else(Received::Dropped)
}

fn judge(
    image: &Image,
    link: &LinkImage,
    frame: &[u8],
    pop: usize,
) -> Result<Received, DropReason> {
    let underlay = &image.underlay;
    let to_kernel = |reason| {
        let kernel = link.kernel.map(|kernel| Received::Kernel(kernel, None));
        kernel.ok_or(reason)
    };
    let control = |reason| match link.kernel {
        Some(kernel) => Received::Kernel(kernel, Some(reason)),
        None => Received::Consumed(reason),
    };
    let octets = |from, to| frame.get(from..to).unwrap_or_default();
    let destination =
        octets(0, 6).iter().fold(0, |address, octet| address << 8 | u64::from(*octet));
    let is_group = destination >> 40 & 1 != 0;
    // U1
    if !is_group && destination != link.mac {
        return Err(DropReason::NotForUs);
    }
    // U2
    let type_at = ADDRESSES_LEN + pop;
    let ether_type =
        octets(type_at, type_at + 2).iter().fold(0, |t, octet| t << 8 | u16::from(*octet));
    if ether_type == ETHER_TYPE_ARP {
        return Ok(control(PuntReason::UnderlayNeighbor));
    }
    // U3
    let not_ours = if is_group { DropReason::NotForUs } else { DropReason::TunnelUnexpected };
    let is_ours = |from, to| {
        if is_group { is_vtep_to_group(underlay, link, from, to) } else { underlay.is_local(to) }
    };
    let bytes = octets(HEADER_LEN + pop, frame.len());
    let packet = match Packet::parse(ether_type, bytes) {
        None => return to_kernel(not_ours),
        Some(Err(IpError::Header)) => return Err(DropReason::TunnelBadHeader),
        Some(Err(IpError::Checksum)) => return Err(DropReason::TunnelBadChecksum),
        // U4 to U6
        Some(Err(IpError::Fragment)) => {
            let address = |at| array::<4>(bytes, at).map(IpAddr::from);
            let is_ours = address(12).zip(address(16)).is_some_and(|(from, to)| is_ours(from, to));
            return if is_ours { Ok(Received::Fragment) } else { to_kernel(not_ours) };
        }
        Some(Ok(packet)) => packet,
    };
    // U4
    if let Some(reason) = link_protocol(&packet) {
        return Ok(control(reason));
    }
    let is_v6 = packet.destination.is_ipv6();
    let start = frame.len() - bytes.len() + header_octets(bytes, is_v6);
    if is_group && !(is_v6 && packet.protocol == PROTOCOL_IPV6_FRAGMENT) {
        return sent_to_group(underlay, link, &packet, start).or_else(to_kernel);
    }
    // U5
    if !is_ours(packet.source, packet.destination) {
        return to_kernel(not_ours);
    }
    let received = match packet.protocol {
        // U6
        PROTOCOL_IPV6_FRAGMENT if is_v6 => Ok(Received::Fragment),
        // U7
        PROTOCOL_ICMP if !is_v6 => Ok(control(PuntReason::UnderlayIcmp)),
        PROTOCOL_ICMPV6 if is_v6 => Ok(control(PuntReason::UnderlayIcmp)),
        // U8
        PROTOCOL_UDP => {
            let Some(datagram) = Datagram::parse(packet.payload) else {
                return to_kernel(DropReason::TunnelBadHeader);
            };
            match datagram.destination {
                port if underlay.is_vxlan(port) => from_vxlan(underlay, &packet, &datagram, start)
                    .and_then(|inner| addressed(image, &packet, inner)),
                PORT_SINGLE_HOP | PORT_MULTIHOP
                    if underlay.peer(packet.source).is_some_and(|(_, peer)| peer.has_bfd) =>
                {
                    Ok(Received::Consumed(PuntReason::Bfd))
                }
                _ => to_kernel(DropReason::TunnelUnexpected),
            }
        }
        // U9
        PROTOCOL_GRE if underlay.has_gre => {
            from_gre(underlay, &packet, start).and_then(|inner| addressed(image, &packet, inner))
        }
        _ => to_kernel(DropReason::TunnelUnexpected),
    };
    // No bridge has the VNI of a host message, so tunnelled frames need not pay for this check.
    if !matches!(received, Ok(Received::Tunnelled(_))) && is_host_message(underlay, &packet) {
        return Ok(Received::Consumed(PuntReason::HostMessage));
    }
    received
}

/// U7.
#[cold]
fn is_host_message(underlay: &UnderlayImage, packet: &Packet<'_>) -> bool {
    host_message::parse(packet).is_some_and(|(carrier, _)| match carrier {
        Carrier::Vxlan(port) => port == host_message::DEFAULT_PORT || underlay.is_vxlan(port),
        Carrier::Gre => true,
    })
}

/// A VTEP that should use the anycast address and sends to a host's own may have sent to its siblings too.
fn addressed(image: &Image, packet: &Packet<'_>, inner: Tunnelled) -> Result<Received, DropReason> {
    match image.peers.get(usize::from(inner.peer)).and_then(|peer| peer.anycast) {
        Some(anycast) if anycast != packet.destination => Err(DropReason::TunnelUnexpected),
        _ => Ok(Received::Tunnelled(inner)),
    }
}

/// U4: the protocol of a packet that is ours whatever its destination.
fn link_protocol(packet: &Packet<'_>) -> Option<PuntReason> {
    let is_icmpv6 = packet.destination.is_ipv6() && packet.protocol == PROTOCOL_ICMPV6;
    match packet.payload.first() {
        Some(&(NEIGHBOR_SOLICITATION | NEIGHBOR_ADVERTISEMENT)) if is_icmpv6 => {
            Some(PuntReason::UnderlayNeighbor)
        }
        _ => Query::is_type_of(packet).then_some(PuntReason::UnderlayMembership),
    }
}

/// G4 for a fragment, which does not show its VNI.
fn is_vtep_to_group(underlay: &UnderlayImage, link: &LinkImage, from: IpAddr, to: IpAddr) -> bool {
    underlay.groups.is_joined(link.id, to)
        && underlay.peer(from).is_some_and(|(_, peer)| !peer.is_host)
}

/// G4 and G5: what becomes of a packet to a group MAC, or why it is not ours.
#[cold]
fn sent_to_group(
    underlay: &UnderlayImage,
    link: &LinkImage,
    packet: &Packet<'_>,
    start: usize,
) -> Result<Received, DropReason> {
    let is_udp = packet.destination.is_multicast() && packet.protocol == PROTOCOL_UDP;
    let datagram = Datagram::parse(packet.payload)
        .filter(|datagram| is_udp && underlay.is_vxlan(datagram.destination))
        .ok_or(DropReason::NotForUs)?;
    let vni = vxlan(datagram.payload).map_err(|_| DropReason::NotForUs)?.vni;
    let group = underlay.groups.of(vni).filter(|(_, group)| *group == packet.destination);
    let Some((joined_on, _)) = group else {
        let sender = known(underlay, packet.source, datagram.destination).ok();
        let sender = sender.filter(|(_, source)| !source.is_host).zip(underlay.vni(vni));
        let is_missed = sender.is_some_and(|((peer, _), vni)| underlay.member(vni, peer).is_some());
        return Err(if is_missed { DropReason::GroupUnknown } else { DropReason::NotForUs });
    };
    if joined_on != link.id || underlay.groups.is_host(packet.source) {
        return Err(DropReason::NotForUs);
    }
    Ok(match from_vxlan(underlay, packet, &datagram, start) {
        Ok(mut tunnelled) => {
            tunnelled.class.mark = Mark::NONE.flooded();
            Received::Tunnelled(tunnelled)
        }
        Err(reason) => Received::Dropped(reason),
    })
}

/// Octets of the IP header that `bytes` begin with, which was parsed.
fn header_octets(bytes: &[u8], is_v6: bool) -> usize {
    if is_v6 { 40 } else { usize::from(bytes.first().map_or(5, |octet| octet & 15)) * 4 }
}

/// U10 of VXLAN. The payload of the packet begins at `start`.
fn from_vxlan(
    underlay: &UnderlayImage,
    packet: &Packet<'_>,
    datagram: &Datagram<'_>,
    start: usize,
) -> Result<Tunnelled, DropReason> {
    let inner = vxlan(datagram.payload).map_err(|_| DropReason::TunnelBadHeader)?;
    let (peer, source) = known(underlay, packet.source, datagram.destination)?;
    let is_correct = if datagram.checksum == 0 {
        source.accepts_zero
    } else {
        Datagram::checksum_is_correct(packet)
    };
    if !is_correct {
        return Err(DropReason::TunnelBadChecksum);
    }
    let start = start + UDP_HEADER_LEN + VXLAN_HEADER_LEN;
    let end = start + inner.frame.len();
    into_bridge(underlay, (peer, source), &inner, packet.ecn, (start, end))
}

/// U10 of GRE.
fn from_gre(
    underlay: &UnderlayImage,
    packet: &Packet<'_>,
    start: usize,
) -> Result<Tunnelled, DropReason> {
    let inner = gre(packet.payload);
    if inner == Err(TunnelError::Header) {
        return Err(DropReason::TunnelBadHeader);
    }
    let from = known(underlay, packet.source, 0)?;
    let inner = inner.map_err(|_| DropReason::TunnelBadChecksum)?;
    let end = start + packet.payload.len();
    // Nobody but a host has anything beside the VNI.
    if inner.mark != Mark::NONE && !from.1.is_host {
        return Err(DropReason::VniUnknown);
    }
    into_bridge(underlay, from, &inner, packet.ecn, (end - inner.frame.len(), end))
}

/// The peer at this address, if it is up and uses VXLAN at this port, or GRE (0).
fn known(
    underlay: &UnderlayImage,
    address: IpAddr,
    port: u16,
) -> Result<(u16, &SourceImage), DropReason> {
    let (peer, source) = underlay.peer(address).ok_or(DropReason::VtepUnknown)?;
    if source.vxlan_port != port {
        return Err(DropReason::TunnelUnexpected);
    }
    if !source.cell.is_up() {
        return Err(DropReason::PeerDown);
    }
    Ok((peer, source))
}

fn into_bridge(
    underlay: &UnderlayImage,
    from: (u16, &SourceImage),
    inner: &Inner<'_>,
    ecn: u8,
    (start, end): (usize, usize),
) -> Result<Tunnelled, DropReason> {
    let vni = underlay.vni(inner.vni).ok_or(DropReason::VniUnknown)?;
    if !vni.is_up() {
        return Err(DropReason::AdminDown);
    }
    let peer = from.0;
    let member = underlay.member(vni, underlay.column(from, inner.mark));
    let member = member.ok_or(DropReason::VtepUnknown)?;
    let mark = if from.1.is_host { inner.mark } else { from.1.mark };
    let class = ClassEntry { mark, ..vni.class(member) };
    Ok(Tunnelled { peer, vni: *vni, class, start, end, ecn })
}

/// Rule U11: admission of the inner frame. The frame counts for the peer, with the `octets` of the
/// outer frame.
pub(crate) fn admit_inner(
    image: &Image,
    tunnelled: &Tunnelled,
    inner: &[u8],
    octets: usize,
) -> Result<Parsed, DropReason> {
    let header = Header::parse(inner).map_err(|_| DropReason::Malformed)?;
    if header.source.is_group() || header.source == MacAddr::ZERO {
        return Err(DropReason::BadSource);
    }
    if let Some(class) = reserved::classify(inner, &header) {
        return Err(admit::reserved_inside(image.underlay.reserved.as_deref(), class));
    }
    let (vni, class) = (&tunnelled.vni, tunnelled.class);
    let (class, tci, pop) = match header.outer {
        None => (class, 0, 0),
        Some(tag) if tag.vid_raw() > VlanId::MAX => return Err(DropReason::VlanReserved),
        Some(tag) if vni.is_transparent() => {
            let fid = Fid(vni.fid.0.saturating_add(tag.vid_raw()));
            // In all domains of the bridge the member has the same number.
            let word = ClassWord::forward(fid, class.word.member());
            let members = image.fid(fid).members;
            (ClassEntry { word, members, ..class }, tag.tci, 0)
        }
        Some(tag) if vni.is_dot1q_tunnel() => (class, tag.tci, 0),
        Some(tag) if tag.vid_raw() == 0 => (class, tag.tci, TAG_LEN),
        Some(_) => return Err(DropReason::TunnelTagged),
    };
    if tunnelled.ecn == ECN_CONGESTED && !may_be_congested(inner) {
        return Err(DropReason::TunnelCongested);
    }
    let port = image.underlay.sources.get(usize::from(tunnelled.peer)).map(|peer| peer.slot);
    Ok(Parsed {
        dst: header.destination.to_u64(),
        src: header.source.to_u64(),
        class,
        shape: Shape::of_port(
            octets,
            tci,
            u8::try_from(pop).unwrap_or(0),
            port.unwrap_or_default(),
        ),
    })
}
