//! The slow path for frames on an underlay link (rules U1 to U11): tunnel packets, protocol packets, and packets for
//! other destinations.
//!
//! This path covers every case and favours readability. Common packets take the fast path in [`super::bulk`], and
//! tests check that the two agree.

use std::net::IpAddr;
use std::ops::Range;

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
use wire::tunnel::{
    Inner, Mark, TunnelError, VNI_OF_HOSTS, VXLAN_HEADER_LEN, gre, recognize, vxlan,
};

use crate::counters::PortSlot;
use crate::image::{
    ClassEntry, ClassWord, Image, LinkImage, Sender, SourceImage, UnderlayImage, VniImage,
};
use crate::pipeline::parse::{Parsed, RxMeta, inner_reserved_reason};
use crate::pipeline::pseudowire::Carried;

/// The disposition of a frame received on an underlay link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    /// A tunnel packet for a local bridge.
    Tunnelled(Tunnelled),
    /// A packet of a pseudowire.
    Pseudowire(Carried),
    /// Send the frame to the kernel interface, given by its index among the image's bridge ports. With a punt reason,
    /// also send a copy to the protocol thread.
    Kernel(usize, Option<PuntReason>),
    /// Punt to the protocol thread. A loop probe goes to the control thread, with its outer headers.
    Consumed(PuntReason),
    /// A fragment of a packet for this host. Unless it is [reassembled](super::reassembly), it goes to the kernel or is
    /// dropped.
    Fragment,
    Dropped(DropReason),
}

/// A tunnel packet whose outer headers are valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Tunnelled {
    /// The number of the sending peer.
    pub(crate) peer: u16,
    /// The counter slot of that peer.
    pub(crate) slot: PortSlot,
    /// The destination bridge.
    pub(crate) vni: VniImage,
    /// The class of an untagged inner frame.
    pub(crate) class: ClassEntry,
    /// The start offset of the inner frame.
    pub(crate) start: usize,
    /// The end offset of the inner frame.
    pub(crate) end: usize,
    /// The ECN field of the outer packet.
    pub(crate) ecn: u8,
}

/// Classifies a frame received on `link`, whose VLAN tag takes `pop` bytes.
pub(crate) fn receive(image: &Image, link: &LinkImage, frame: &[u8], pop: usize) -> Received {
    let received = classify_packet(image, link, frame, pop).unwrap_or_else(Received::Dropped);
    if let Received::Tunnelled(Tunnelled { start, end, .. }) = &received
        && let Some(inner) = frame.get(*start..*end)
        && inner.starts_with(&reserved::PROBE.octets())
        && is_loop_probe(inner)
    {
        return Received::Consumed(PuntReason::LoopProbe);
    }
    received
}

#[cold]
fn is_loop_probe(inner: &[u8]) -> bool {
    Header::parse(inner).is_ok_and(|header| reserved::classify(inner, &header).is_some())
}

/// Whether a frame for the kernel may come from a VTEP with the wrong port, encapsulation or destination.
pub(super) fn resembles_tunnel(frame: &[u8]) -> bool {
    let packet = Header::parse(frame).ok().and_then(|header| {
        Packet::parse(header.type_or_length, frame.get(header.payload_offset()..)?)?.ok()
    });
    packet.is_some_and(|packet| recognize(&packet).is_some())
}

fn classify_packet(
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
    let slice = |from, to| frame.get(from..to).unwrap_or_default();
    let destination = slice(0, 6).iter().fold(0, |address, byte| address << 8 | u64::from(*byte));
    let is_group = destination >> 40 & 1 != 0;
    // U1: unicast must be addressed to the link's MAC.
    if !is_group && destination != link.mac {
        return Err(DropReason::NotForUs);
    }
    // U2: ARP goes to the protocol thread.
    let type_at = ADDRESSES_LEN + pop;
    let ether_type =
        slice(type_at, type_at + 2).iter().fold(0, |t, byte| t << 8 | u16::from(*byte));
    if ether_type == ETHER_TYPE_ARP {
        return Ok(control(PuntReason::UnderlayNeighbor));
    }
    // U3: anything else must be a valid IP packet.
    let not_ours = if is_group { DropReason::NotForUs } else { DropReason::TunnelUnexpected };
    let is_ours = |from, to| {
        if is_group { is_vtep_to_group(underlay, link, from, to) } else { underlay.is_local(to) }
    };
    let bytes = slice(HEADER_LEN + pop, frame.len());
    let packet = match Packet::parse(ether_type, bytes) {
        None => return to_kernel(not_ours),
        Some(Err(IpError::Header)) => return Err(DropReason::TunnelBadHeader),
        Some(Err(IpError::Checksum)) => return Err(DropReason::TunnelBadChecksum),
        // U4 to U6, for an IPv4 fragment.
        Some(Err(IpError::Fragment)) => {
            let address = |at| array::<4>(bytes, at).map(IpAddr::from);
            let is_ours = address(12).zip(address(16)).is_some_and(|(from, to)| is_ours(from, to));
            return if is_ours { Ok(Received::Fragment) } else { to_kernel(not_ours) };
        }
        Some(Ok(packet)) => packet,
    };
    // U4: neighbour discovery and membership queries, then multicast.
    if let Some(reason) = link_protocol(&packet) {
        return Ok(control(reason));
    }
    let is_v6 = packet.destination.is_ipv6();
    let start = frame.len() - bytes.len() + ip_header_len(bytes, is_v6);
    if is_group && !(is_v6 && packet.protocol == PROTOCOL_IPV6_FRAGMENT) {
        return receive_multicast(underlay, link, &packet, start).or_else(to_kernel);
    }
    // U5: the destination address must be local.
    if !is_ours(packet.source, packet.destination) {
        return to_kernel(not_ours);
    }
    let received = match packet.protocol {
        // U6: IPv6 fragments.
        PROTOCOL_IPV6_FRAGMENT if is_v6 => Ok(Received::Fragment),
        // U7: ICMP.
        PROTOCOL_ICMP if !is_v6 => Ok(receive_icmp(image, link, bytes.len())),
        PROTOCOL_ICMPV6 if is_v6 => Ok(receive_icmp(image, link, bytes.len())),
        // U8: VXLAN and BFD.
        PROTOCOL_UDP => {
            let Some(datagram) = Datagram::parse(packet.payload) else {
                return to_kernel(DropReason::TunnelBadHeader);
            };
            match datagram.destination {
                port if underlay.is_vxlan(port) => {
                    validate_vxlan(underlay, &packet, &datagram, start)
                        .and_then(|inner| check_anycast(image, &packet, inner))
                }
                PORT_SINGLE_HOP | PORT_MULTIHOP
                    if underlay.sources.get(packet.source).is_some_and(|peer| peer.has_bfd) =>
                {
                    Ok(Received::Consumed(PuntReason::Bfd))
                }
                _ => to_kernel(DropReason::TunnelUnexpected),
            }
        }
        // U9: GRE.
        PROTOCOL_GRE if underlay.has_gre() => validate_gre(underlay, &packet, start)
            .and_then(|inner| check_anycast(image, &packet, inner)),
        _ => to_kernel(DropReason::TunnelUnexpected),
    };
    // Check for host messages last, so that tunnelled frames skip the check. This is safe because no bridge uses the
    // VNI of host messages.
    if !matches!(received, Ok(Received::Tunnelled(_))) && is_host_message(underlay, &packet) {
        return Ok(Received::Consumed(PuntReason::HostMessage));
    }
    received
        .or_else(|reason| carried(image, &packet, start).map(Received::Pseudowire).ok_or(reason))
}

/// Rule PW2: finds the frame in a packet from the other end of a pseudowire. BFD has no say, because the gate alone must
/// decide whether BPDUs pass. The IP payload begins at offset `start`.
#[cold]
fn carried(image: &Image, packet: &Packet<'_>, start: usize) -> Option<Carried> {
    image.pseudowires().first()?;
    let source = image.underlay.sources.get(packet.source)?;
    let (inner, len) = match (packet.protocol, source.vxlan_port) {
        (PROTOCOL_GRE, 0) => (gre(packet.payload).ok()?, packet.payload.len()),
        (PROTOCOL_UDP, port @ 1..) => {
            let datagram = Datagram::parse(packet.payload)
                .filter(|one| one.destination == port && has_valid_checksum(source, packet, one))?;
            (vxlan(datagram.payload).ok()?, UDP_HEADER_LEN + datagram.payload.len())
        }
        _ => return None,
    };
    let key = (inner.vni, inner.mark.0, source.sender.peer());
    let wire =
        image.pseudowires().iter().find(|one| (VNI_OF_HOSTS, one.label, one.peer.0) == key)?;
    let [start, end] = [start + len - inner.frame.len(), start + len].map(u16::try_from);
    Some(Carried { interface: wire.interface, start: start.ok()?, end: end.ok()?, ecn: packet.ecn })
}

#[inline]
fn has_valid_checksum(source: &SourceImage, packet: &Packet<'_>, datagram: &Datagram<'_>) -> bool {
    if datagram.checksum == 0 {
        source.accepts_zero_checksum
    } else {
        Datagram::checksum_is_correct(packet)
    }
}

/// U7: the kernel gets an ICMP packet of `len` bytes only if it fits the tap. Larger ones are path MTU probes and their
/// replies, which the protocol thread handles alone.
fn receive_icmp(image: &Image, link: &LinkImage, len: usize) -> Received {
    let fits = |kernel: &usize| image.bridge_ports.get(*kernel).is_some_and(|tap| len <= tap.mtu());
    match link.kernel.filter(fits) {
        Some(kernel) => Received::Kernel(kernel, Some(PuntReason::UnderlayIcmp)),
        None => Received::Consumed(PuntReason::UnderlayIcmp),
    }
}

/// U7: whether the packet is a host-to-host control message.
#[cold]
fn is_host_message(underlay: &UnderlayImage, packet: &Packet<'_>) -> bool {
    host_message::parse(packet).is_some_and(|(carrier, _)| match carrier {
        Carrier::Vxlan(port) => port == host_message::DEFAULT_PORT || underlay.is_vxlan(port),
        Carrier::Gre => true,
    })
}

/// Rejects a packet that an external VTEP sent to this host's own address instead of the expected anycast address,
/// since the VTEP may have sent it to the siblings too.
fn check_anycast(
    image: &Image,
    packet: &Packet<'_>,
    inner: Tunnelled,
) -> Result<Received, DropReason> {
    match image.peers.get(usize::from(inner.peer)).and_then(|peer| peer.anycast) {
        Some(anycast) if anycast != packet.destination => Err(DropReason::TunnelUnexpected),
        _ => Ok(Received::Tunnelled(inner)),
    }
}

/// U4: returns the protocol of a packet that is consumed regardless of its destination.
fn link_protocol(packet: &Packet<'_>) -> Option<PuntReason> {
    let is_icmpv6 = packet.destination.is_ipv6() && packet.protocol == PROTOCOL_ICMPV6;
    match packet.payload.first() {
        Some(&(NEIGHBOR_SOLICITATION | NEIGHBOR_ADVERTISEMENT)) if is_icmpv6 => {
            Some(PuntReason::UnderlayNeighbor)
        }
        _ => Query::is_type_of(packet).then_some(PuntReason::UnderlayMembership),
    }
}

/// Rule G4 for a fragment, whose VNI is not visible: whether an external VTEP sent it to a multicast group that this
/// host has joined.
fn is_vtep_to_group(underlay: &UnderlayImage, link: &LinkImage, from: IpAddr, to: IpAddr) -> bool {
    underlay.groups.is_joined(link.id, to)
        && underlay.sources.get(from).is_some_and(|peer| !peer.sender.is_host())
}

/// G4 and G5: classifies a packet to a group MAC. An error gives the reason why it is not for this host.
#[cold]
fn receive_multicast(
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
    let group = underlay.groups.by_vni(vni).filter(|(_, group)| *group == packet.destination);
    let Some((joined_on, _)) = group else {
        let sender = lookup_peer(underlay, packet.source, datagram.destination).ok();
        let sender = sender.map(|source| source.sender).filter(|sender| !sender.is_host());
        let is_missed = sender
            .zip(underlay.vni(vni))
            .is_some_and(|(sender, vni)| underlay.bridge_port(vni, sender.peer().into()).is_some());
        return Err(if is_missed { DropReason::GroupUnknown } else { DropReason::NotForUs });
    };
    if joined_on != link.id || underlay.groups.is_host(packet.source) {
        return Err(DropReason::NotForUs);
    }
    Ok(match validate_vxlan(underlay, packet, &datagram, start) {
        Ok(mut tunnel_info) => {
            tunnel_info.class.mark = Mark::NONE.flooded();
            Received::Tunnelled(tunnel_info)
        }
        Err(reason) => Received::Dropped(reason),
    })
}

/// Returns the length in bytes of the validated IP header at the start of `bytes`.
fn ip_header_len(bytes: &[u8], is_v6: bool) -> usize {
    if is_v6 { 40 } else { usize::from(bytes.first().map_or(5, |byte| byte & 15)) * 4 }
}

/// Validates a VXLAN packet (rule U10). The IP payload begins at offset `start`.
fn validate_vxlan(
    underlay: &UnderlayImage,
    packet: &Packet<'_>,
    datagram: &Datagram<'_>,
    start: usize,
) -> Result<Tunnelled, DropReason> {
    let inner = vxlan(datagram.payload).map_err(|_| DropReason::TunnelBadHeader)?;
    let source = lookup_peer(underlay, packet.source, datagram.destination)?;
    if !has_valid_checksum(source, packet, datagram) {
        return Err(DropReason::TunnelBadChecksum);
    }
    let start = start + UDP_HEADER_LEN + VXLAN_HEADER_LEN;
    let end = start + inner.frame.len();
    resolve_bridge(underlay, source.sender, &inner, packet.ecn, start..end)
}

/// Validates a GRE packet (rule U10). The IP payload begins at offset `start`.
fn validate_gre(
    underlay: &UnderlayImage,
    packet: &Packet<'_>,
    start: usize,
) -> Result<Tunnelled, DropReason> {
    let inner = gre(packet.payload);
    if inner == Err(TunnelError::Header) {
        return Err(DropReason::TunnelBadHeader);
    }
    let from = lookup_peer(underlay, packet.source, 0)?.sender;
    let inner = inner.map_err(|_| DropReason::TunnelBadChecksum)?;
    let end = start + packet.payload.len();
    // Only a host may set a mark beside the VNI.
    if inner.mark != Mark::NONE && !from.is_host() {
        return Err(DropReason::VniUnknown);
    }
    resolve_bridge(underlay, from, &inner, packet.ecn, end - inner.frame.len()..end)
}

/// Returns the peer at this address, if it is up and uses VXLAN on `port`, or GRE if `port` is 0.
fn lookup_peer(
    underlay: &UnderlayImage,
    address: IpAddr,
    port: u16,
) -> Result<&SourceImage, DropReason> {
    let source = underlay.sources.get(address).ok_or(DropReason::VtepUnknown)?;
    if source.vxlan_port != port {
        return Err(DropReason::TunnelUnexpected);
    }
    if !source.state.is_up() {
        return Err(DropReason::PeerDown);
    }
    Ok(source)
}

fn resolve_bridge(
    underlay: &UnderlayImage,
    from: Sender,
    inner: &Inner<'_>,
    ecn: u8,
    Range { start, end }: Range<usize>,
) -> Result<Tunnelled, DropReason> {
    let vni = underlay.vni(inner.vni).ok_or(DropReason::VniUnknown)?;
    if !vni.is_up() {
        return Err(DropReason::AdminDown);
    }
    let (peer, mark) = (from.peer(), from.mark(inner.mark));
    let bridge_port = underlay.bridge_port(vni, underlay.columns.of(peer, mark));
    let bridge_port = bridge_port.ok_or(DropReason::VtepUnknown)?;
    let class = ClassEntry { mark, flags: from.flags(), ..vni.class(bridge_port) };
    Ok(Tunnelled { peer, slot: from.slot(), vni: *vni, class, start, end, ecn })
}

/// Rule U11: admits the inner frame. It is counted for the peer, with the outer frame's length `len`.
pub(crate) fn admit_inner(
    image: &Image,
    tunnel_info: &Tunnelled,
    inner: &[u8],
    len: usize,
) -> Result<Parsed, DropReason> {
    let header = Header::parse(inner).map_err(|_| DropReason::Malformed)?;
    if header.source.is_group() || header.source == MacAddr::ZERO {
        return Err(DropReason::BadSource);
    }
    if let Some(class) = reserved::classify(inner, &header) {
        return Err(inner_reserved_reason(image.underlay.reserved.as_deref(), class));
    }
    let (vni, class) = (&tunnel_info.vni, tunnel_info.class);
    let (class, tci, pop) = match header.outer {
        None => (class, 0, 0),
        Some(tag) if tag.vid_raw() > VlanId::MAX => return Err(DropReason::VlanReserved),
        Some(tag) if vni.is_transparent() => {
            let fid = Fid(vni.fid.0.saturating_add(tag.vid_raw()));
            // A bridge port has the same number in all domains of a transparent bridge.
            let word = ClassWord::forward(fid, class.word.bridge_port());
            let bridge_ports = image.fid(fid).bridge_ports;
            (ClassEntry { word, bridge_ports, ..class }, tag.tci, 0)
        }
        Some(tag) if vni.is_dot1q_tunnel() => (class, tag.tci, 0),
        Some(tag) if tag.vid_raw() == 0 => (class, tag.tci, TAG_LEN),
        Some(_) => return Err(DropReason::TunnelTagged),
    };
    if tunnel_info.ecn == ECN_CONGESTED && !may_be_congested(inner) {
        return Err(DropReason::TunnelCongested);
    }
    Ok(Parsed {
        dst: header.destination.to_u64(),
        src: header.source.to_u64(),
        class,
        rx_meta: RxMeta::with_port(len, tci, u8::try_from(pop).unwrap_or(0), tunnel_info.slot),
    })
}
