//! Builds a frame from the fields of a request.

use std::net::IpAddr;

use bridge_model::types::{MacAddr, Tpid, VlanId, VlanTag};
use proto::failure::BadField;
use proto::field;
use proto::v1::FrameFields;
use proto::v1::frame_fields::Protocol;
use wire::checksum::{self, Sum};
use wire::ethernet::{self, MIN_FRAME_LEN};
use wire::inner::PROTOCOL_TCP;
use wire::ip::{
    self, ETHER_TYPE_IPV6, HOP_LIMIT, IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_ICMP,
    PROTOCOL_ICMPV6, PROTOCOL_UDP, UDP_HEADER_LEN,
};
use wire::neighbor::{Arp, Discovery, ETHER_TYPE_ARP, multicast_mac, solicited_node};

/// Source MAC used if the request names none. Locally administered.
pub(super) const DEFAULT_SOURCE: MacAddr = MacAddr::new([2, 0, 0, 0, 0, 1]);
/// The IEEE 802 local experimental ethertype.
const EXPERIMENTAL: u16 = 0x88b5;
/// Maximum packet size in bytes, larger than any MTU.
const SIZE_MAX: u16 = 16_000;
const ECHO_LEN: usize = 8;
const TCP_HEADER_LEN: usize = 20;

/// Default outer tag, taken from the ingress port.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tagging {
    pub(super) tpid: Tpid,
    /// The VID, if the ingress is a tagged underlay link.
    pub(super) vid: Option<VlanId>,
}

/// The part of the frame after the VLAN tags.
struct Payload {
    ether_type: u16,
    bytes: Vec<u8>,
    /// Destination MAC used if the request names none.
    group: MacAddr,
}

/// Builds the frame, padded to the Ethernet minimum.
pub(super) fn frame(fields: &FrameFields, tagging: Tagging) -> Result<Vec<u8>, BadField> {
    let source = mac("fields.source", &fields.source)?.unwrap_or(DEFAULT_SOURCE);
    let size = fields.size.map(|size| at_most("fields.size", size, SIZE_MAX)).transpose()?;
    let mut payload = payload(fields, source, size.map(usize::from))?;
    payload.bytes.resize(payload.bytes.len().max(size.map_or(0, usize::from)), 0);
    let destination = mac("fields.destination", &fields.destination)?.unwrap_or(payload.group);
    let tags = tags(fields, tagging)?;
    let mut frame = ethernet::build(destination, source, &tags, payload.ether_type, &payload.bytes);
    frame.resize(frame.len().max(MIN_FRAME_LEN), 0);
    Ok(frame)
}

fn mac(path: &str, text: &str) -> Result<Option<MacAddr>, BadField> {
    (!text.is_empty()).then(|| text.parse().map_err(|why| field::bad(path, &why))).transpose()
}

fn at_most(path: &str, raw: u32, max: u16) -> Result<u16, BadField> {
    let value = u16::try_from(raw).ok().filter(|value| *value <= max);
    value.ok_or_else(|| field::bad(path, &format!("{raw} is too large: expected at most {max}")))
}

fn tags(fields: &FrameFields, tagging: Tagging) -> Result<Vec<VlanTag>, BadField> {
    let Some(vid) = fields.vid.or(tagging.vid.map(|vid| vid.get().into())) else {
        let has_tag = fields.inner_vid.is_some() || fields.tpid.is_some() || fields.pcp != 0;
        let why = "it is missing: an inner VID, a TPID or a priority needs an outer tag";
        return if has_tag { Err(field::bad("fields.vid", &why)) } else { Ok(Vec::new()) };
    };
    let tpid = fields.tpid.map_or(Ok(tagging.tpid), |raw| {
        let why = format!("{raw:#06x} is not a TPID: expected 0x8100 or 0x88a8");
        let tpid = u16::try_from(raw).ok().and_then(Tpid::from_ether_type);
        tpid.ok_or_else(|| field::bad("fields.tpid", &why))
    })?;
    let tci = (at_most("fields.pcp", fields.pcp, 7)? << 13) | at_most("fields.vid", vid, 4095)?;
    let mut tags = vec![VlanTag { tpid, tci }];
    if let Some(inner) = fields.inner_vid {
        tags.push(VlanTag { tpid: Tpid::CTag, tci: at_most("fields.inner_vid", inner, 4095)? });
    }
    Ok(tags)
}

fn payload(
    fields: &FrameFields,
    source: MacAddr,
    size: Option<usize>,
) -> Result<Payload, BadField> {
    let protocol = Protocol::try_from(fields.protocol).map_err(|_| {
        field::bad("fields.protocol", &format!("{} is not a known protocol", fields.protocol))
    })?;
    let has_ports = fields.source_port != 0 || fields.destination_port != 0;
    if has_ports && !matches!(protocol, Protocol::Udp | Protocol::Tcp) {
        return Err(field::bad("fields.protocol", &"only UDP and TCP have ports"));
    }
    let is_ip = protocol != Protocol::Unspecified || fields.dont_fragment;
    if !is_ip && fields.source_ip.is_empty() && fields.destination_ip.is_empty() {
        let given = fields.ether_type.map(|raw| at_most("fields.ether_type", raw, u16::MAX));
        let ether_type = given.transpose()?.unwrap_or(EXPERIMENTAL);
        return Ok(Payload { ether_type, bytes: Vec::new(), group: MacAddr::BROADCAST });
    }
    if fields.ether_type.is_some() {
        return Err(field::bad("fields.ether_type", &"it follows from the IP addresses: omit it"));
    }
    let from = field::ip("fields.source_ip", &fields.source_ip)?;
    let to = field::ip("fields.destination_ip", &fields.destination_ip)?;
    let payload = if protocol == Protocol::Arp {
        solicitation(source, from, to)
    } else {
        let number = match protocol {
            Protocol::Udp => PROTOCOL_UDP,
            Protocol::Tcp => PROTOCOL_TCP,
            _ if to.is_ipv4() => PROTOCOL_ICMP,
            _ => PROTOCOL_ICMPV6,
        };
        let header = ip::Header::new(from, to, number, HOP_LIMIT);
        packet(&header, &transport(fields, &header, size)?, fields)
    };
    let why = format!("{to} is of another IP version than the source {from}");
    payload.ok_or_else(|| field::bad("fields.destination_ip", &why))
}

/// Builds an ARP request or a neighbour solicitation.
fn solicitation(sender_mac: MacAddr, from: IpAddr, to: IpAddr) -> Option<Payload> {
    match (from, to) {
        (IpAddr::V4(sender), IpAddr::V4(target)) => {
            let (operation, target_mac) = (Arp::REQUEST, MacAddr::ZERO);
            let bytes = Arp { operation, sender_mac, sender, target_mac, target }.build();
            Some(Payload { ether_type: ETHER_TYPE_ARP, bytes, group: MacAddr::BROADCAST })
        }
        (IpAddr::V6(source), IpAddr::V6(target)) => {
            let destination = solicited_node(target);
            let message = Discovery {
                is_advertisement: false,
                source,
                destination,
                target,
                flags: 0,
                link_address: (!source.is_unspecified()).then_some(sender_mac),
            };
            let group = multicast_mac(destination);
            Some(Payload { ether_type: ETHER_TYPE_IPV6, bytes: message.build(), group })
        }
        _ => None,
    }
}

/// Builds the UDP datagram, TCP segment or echo request that fills a packet of `size` bytes.
fn transport(
    fields: &FrameFields,
    header: &ip::Header,
    size: Option<usize>,
) -> Result<Vec<u8>, BadField> {
    let ip_len = if header.destination.is_ipv4() { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
    let (header_len, checksum_at) = match header.protocol {
        PROTOCOL_UDP => (UDP_HEADER_LEN, 6),
        PROTOCOL_TCP => (TCP_HEADER_LEN, 16),
        _ => (ECHO_LEN, 2),
    };
    let size = size.unwrap_or(ip_len + header_len);
    let len = size.checked_sub(ip_len).filter(|len| *len >= header_len).ok_or_else(|| {
        let why = format!("{size} bytes do not hold the headers: expected {}", ip_len + header_len);
        field::bad("fields.size", &format!("{why} or more"))
    })?;
    let len_field = u16::try_from(len).unwrap_or(u16::MAX);
    let from = at_most("fields.source_port", fields.source_port, u16::MAX)?;
    let to = at_most("fields.destination_port", fields.destination_port, u16::MAX)?;
    let words = match header.protocol {
        PROTOCOL_UDP => vec![from, to, len_field],
        // Data offset of five words, SYN flag, maximum window.
        PROTOCOL_TCP => vec![from, to, 0, 0, 0, 0, 0x5002, u16::MAX],
        PROTOCOL_ICMP => vec![8 << 8],
        _ => vec![128 << 8],
    };
    let mut bytes: Vec<u8> = words.into_iter().flat_map(u16::to_be_bytes).collect();
    bytes.resize(len, 0);
    let pseudo = match header.protocol {
        PROTOCOL_ICMP => Sum::default(),
        other => Sum::default().pseudo(header.source, header.destination, other, len_field.into()),
    };
    let sum = pseudo.bytes(&bytes).checksum();
    bytes[checksum_at..checksum_at + 2].copy_from_slice(&sum.to_be_bytes());
    Ok(bytes)
}

fn packet(header: &ip::Header, transport: &[u8], fields: &FrameFields) -> Option<Payload> {
    let mut bytes = header.packet(transport)?;
    // The IPv4 header was built with Don't Fragment set. Unless the request asks for it, clear the flag and recompute
    // the checksum.
    if header.destination.is_ipv4() && !fields.dont_fragment {
        bytes[6] = 0;
        bytes[10..12].fill(0);
        let sum = checksum::internet(&bytes[..IPV4_HEADER_LEN]);
        bytes[10..12].copy_from_slice(&sum.to_be_bytes());
    }
    Some(Payload { ether_type: header.ether_type(), bytes, group: MacAddr::BROADCAST })
}
