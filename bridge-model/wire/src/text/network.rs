//! Describes the payload of an Ethernet frame: its protocol and endpoints.

use std::net::Ipv4Addr;

use etherparse::err::ipv4::HeaderSliceError;
use etherparse::{
    ArpOperation, ArpPacketSlice, EtherType, IpNumber, Ipv4Header, Ipv4HeaderSlice, Ipv6Header,
    Ipv6HeaderSlice, Ipv6RawExtHeaderSlice,
};

use crate::types::MacAddr;

/// Describes the payload of `ether_type`.
pub(super) fn describe(EtherType(ether_type): EtherType, bytes: &[u8]) -> String {
    let name = match ether_type {
        0x0800 => return ipv4(bytes).unwrap_or_else(|| "IPv4 (cut off)".to_owned()),
        0x86dd => return ipv6(bytes).unwrap_or_else(|| "IPv6 (cut off)".to_owned()),
        0x0806 => return arp(bytes).unwrap_or_else(|| "ARP (cut off)".to_owned()),
        0x8809 => match bytes {
            [1, ..] => "LACP",
            [2, ..] => "LACP marker",
            [3, ..] => "Ethernet OAM",
            _ => "slow protocol",
        },
        0x8808 => match bytes {
            [0, 1, ..] => "PAUSE",
            [1, 1, ..] => "priority PAUSE",
            _ => "MAC control",
        },
        0x0842 => "Wake-on-LAN",
        0x8035 => "RARP",
        0x8847 => "MPLS",
        0x8848 => "MPLS multicast",
        0x8863 => "PPPoE discovery",
        0x8864 => "PPPoE session",
        0x888e => "EAPOL",
        0x88cc => "LLDP",
        0x88e5 => "MACsec",
        0x88e7 => "I-tag (PBB)",
        0x88f5 => "MVRP",
        0x88f6 => "MMRP",
        0x88f7 => "PTP",
        0x8902 => "CFM",
        0x9000 => "loopback test",
        _ => return format!("ethertype 0x{ether_type:04x}"),
    };
    name.to_owned()
}

fn arp(bytes: &[u8]) -> Option<String> {
    let &[_, _, ref format @ .., high, low] = bytes.first_chunk::<8>()?;
    let operation = u16::from_be_bytes([high, low]);
    if *format != [8, 0, 6, 4] {
        return Some(format!("ARP operation {operation}, not for IPv4 on Ethernet"));
    }
    let arp = ArpPacketSlice::from_slice(bytes).ok()?;
    let address = |bytes: &[u8]| bytes.try_into().map(Ipv4Addr::from_octets).ok();
    let sender = address(arp.sender_protocol_addr())?;
    let target = address(arp.target_protocol_addr())?;
    let sender_mac = MacAddr::new(arp.sender_hw_addr().try_into().ok()?);
    Some(match arp.operation() {
        ArpOperation::REQUEST if sender == target => format!("ARP announcement of {sender}"),
        ArpOperation::REQUEST if sender.is_unspecified() => format!("ARP probe for {target}"),
        ArpOperation::REQUEST => format!("ARP request for {target} by {sender}"),
        ArpOperation::REPLY => format!("ARP reply: {sender} is at {sender_mac}"),
        _ => format!("ARP operation {operation} {sender} > {target}"),
    })
}

/// Copies the fixed part of an IP header and replaces its first byte with `first`, so that etherparse yields the
/// addresses even if the version or header length is wrong.
fn fixed_header<const N: usize>(bytes: &[u8], first: u8) -> Option<[u8; N]> {
    let mut header = *bytes.first_chunk::<N>()?;
    *header.first_mut()? = first;
    Some(header)
}

fn ipv4(bytes: &[u8]) -> Option<String> {
    let fixed = fixed_header::<{ Ipv4Header::MIN_LEN }>(bytes, 0x45)?;
    let header = Ipv4HeaderSlice::from_slice(&fixed).ok()?;
    let payload = match Ipv4HeaderSlice::from_slice(bytes) {
        Err(HeaderSliceError::Content(_)) => "(bad header)".to_owned(),
        _ if header.fragments_offset().value() != 0 => "fragment".to_owned(),
        Err(HeaderSliceError::Len(_)) => transport(header.protocol(), &[]),
        Ok(whole) => transport(header.protocol(), bytes.get(whole.slice().len()..)?),
    };
    Some(format!("IPv4 {} > {} {payload}", header.source_addr(), header.destination_addr()))
}

fn ipv6(bytes: &[u8]) -> Option<String> {
    let fixed = fixed_header::<{ Ipv6Header::LEN }>(bytes, 0x60)?;
    let header = Ipv6HeaderSlice::from_slice(&fixed).ok()?;
    let rest = bytes.get(Ipv6Header::LEN..)?;
    let payload = match header.next_header() {
        // Skip hop-by-hop options, which MLD always carries.
        IpNumber::IPV6_HEADER_HOP_BY_HOP => match Ipv6RawExtHeaderSlice::from_slice(rest) {
            Ok(options) => transport(options.next_header(), rest.get(options.slice().len()..)?),
            Err(_) => transport(IpNumber::IPV6_NO_NEXT_HEADER, &[]),
        },
        protocol => transport(protocol, rest),
    };
    Some(format!("IPv6 {} > {} {payload}", header.source_addr(), header.destination_addr()))
}

fn transport(protocol: IpNumber, bytes: &[u8]) -> String {
    let name = match (protocol, bytes) {
        (IpNumber::ICMP, [kind, ..]) => return format!("ICMP {}", icmp(*kind)),
        (IpNumber::IPV6_ICMP, [kind, ..]) => return format!("ICMPv6 {}", icmpv6(*kind)),
        (IpNumber::TCP, _) => return with_ports("TCP", bytes),
        (IpNumber::UDP, _) => return with_ports("UDP", bytes),
        (IpNumber::SCTP, _) => return with_ports("SCTP", bytes),
        (IpNumber::ICMP, _) => "ICMP",
        (IpNumber::IPV6_ICMP, _) => "ICMPv6",
        (IpNumber::IGMP, _) => "IGMP",
        (IpNumber::IPV4, _) => "IPv4 in IP",
        (IpNumber::IPV6, _) => "IPv6 in IP",
        (IpNumber::GRE, _) => "GRE",
        (IpNumber::ENCAPSULATING_SECURITY_PAYLOAD, _) => "ESP",
        (IpNumber::IPV6_NO_NEXT_HEADER, _) => "without payload",
        (IpNumber::OSPFIGP, _) => "OSPF",
        (IpNumber::VRRP, _) => "VRRP",
        (IpNumber(other), _) => return format!("protocol {other}"),
    };
    name.to_owned()
}

/// Describes a TCP, UDP or SCTP packet by its ports. The ports come first in all three headers, so the rest may be
/// missing.
fn with_ports(name: &str, bytes: &[u8]) -> String {
    let &[a, b, c, d, ..] = bytes else { return name.to_owned() };
    let [source, destination] = [[a, b], [c, d]].map(u16::from_be_bytes);
    let hint = match (name, source.min(destination), source.max(destination)) {
        ("UDP", 67, 68) => " (DHCP)",
        ("UDP", 546, 547) => " (DHCPv6)",
        ("UDP", ..) if destination == 4789 => " (VXLAN)",
        ("UDP" | "TCP", 53, _) => " (DNS)",
        ("UDP", 5353, 5353) => " (mDNS)",
        ("UDP", 1900, _) | ("UDP", _, 1900) => " (SSDP)",
        _ => "",
    };
    format!("{name} {source} > {destination}{hint}")
}

fn icmp(kind: u8) -> String {
    match kind {
        0 => "echo reply".to_owned(),
        3 => "destination unreachable".to_owned(),
        5 => "redirect".to_owned(),
        8 => "echo request".to_owned(),
        11 => "time exceeded".to_owned(),
        other => format!("type {other}"),
    }
}

fn icmpv6(kind: u8) -> String {
    match kind {
        1 => "destination unreachable".to_owned(),
        2 => "packet too big".to_owned(),
        3 => "time exceeded".to_owned(),
        128 => "echo request".to_owned(),
        129 => "echo reply".to_owned(),
        130..=132 | 143 => "multicast listener".to_owned(),
        133 => "router solicitation".to_owned(),
        134 => "router advertisement".to_owned(),
        135 => "neighbour solicitation".to_owned(),
        136 => "neighbour advertisement".to_owned(),
        other => format!("type {other}"),
    }
}
