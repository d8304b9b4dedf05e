//! Reads what a frame says about its sender, for the source guard (forwarding rules SG1 to SG5).
//!
//! The parser must find whatever the most lenient receiver would. So it checks no checksum, version or hop limit, and
//! looks behind every tag, SNAP header and IPv6 extension header (RFC 7113).

use std::net::{IpAddr, Ipv6Addr};

use crate::bytes::{array, u16_at};
use crate::ethernet::{ADDRESSES_LEN, MIN_ETHER_TYPE};
use crate::ip::{
    ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_ICMPV6,
    PROTOCOL_IPV6_FRAGMENT, PROTOCOL_UDP, UDP_HEADER_LEN,
};
use crate::neighbor::{
    ETHER_TYPE_ARP, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION, ROUTER_ADVERTISEMENT,
};

/// UDP port of DHCP servers and relay agents.
pub const DHCP_SERVER_PORT: u16 = 67;
/// UDP port of DHCP clients.
pub const DHCP_CLIENT_PORT: u16 = 68;
/// UDP port of DHCP clients over IPv6.
pub const DHCPV6_CLIENT_PORT: u16 = 546;
/// UDP port of DHCP servers and relay agents over IPv6.
pub const DHCPV6_SERVER_PORT: u16 = 547;

/// The most tags and SNAP headers in a frame, and the most extension headers. It bounds the work per frame.
const CHAIN_MAX: usize = 8;
/// The `EtherType` of an LLC frame that is too long for a length field.
const ETHER_TYPE_LLC: u16 = 0x8870;
const PROTOCOL_IGMP: u8 = 2;
const PROTOCOL_AUTHENTICATION: u8 = 51;
const BOOT_REQUEST: u8 = 1;
const RELAY_REPLY: u8 = 13;
const MLD_REPORT: u8 = 131;
const MLD_DONE: u8 = 132;
const ROUTER_SOLICITATION: u8 = 133;
const REDIRECT: u8 = 137;
const MLDV2_REPORT: u8 = 143;

/// The sender of an IP packet or an ARP message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sender {
    /// The source address, or the sender's address of ARP.
    pub address: IpAddr,
    pub message: Message,
}

/// The kinds of message that a source guard tells apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    /// One that an end host also sends before it has an address: ARP, a DHCP request, a solicitation, IGMP or an MLD
    /// report.
    Bootstrap,
    /// A neighbour advertisement, with its target.
    NeighborAdvertisement(Ipv6Addr),
    /// A DHCP server's message to a client or a relay agent.
    DhcpReply,
    /// A router advertisement or an ICMPv6 redirect.
    RouterAdvertisement,
    Other,
}

/// The headers are cut short, nested too deeply or of an unknown kind, so they could hide any message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the headers cannot be read to their end")]
pub struct Unreadable;

impl Sender {
    /// Reads a frame. Returns `None` if it is neither IP nor ARP.
    pub fn of(frame: &[u8]) -> Result<Option<Self>, Unreadable> {
        let sender = match payload(frame).ok_or(Unreadable)? {
            (ETHER_TYPE_ARP, message) => arp(message),
            (ETHER_TYPE_IPV4, packet) => ipv4(packet),
            (ETHER_TYPE_IPV6, packet) => ipv6(packet),
            _ => return Ok(None),
        };
        sender.map(Some).ok_or(Unreadable)
    }
}

/// Returns the innermost `EtherType` and what follows it.
fn payload(frame: &[u8]) -> Option<(u16, &[u8])> {
    let mut rest = frame.get(ADDRESSES_LEN..)?;
    for _ in 0..=CHAIN_MAX {
        rest = match (u16_at(rest, 0)?, rest.get(2..)?) {
            (0x8100 | 0x88a8 | 0x9100, tag) => tag.get(2..)?,
            // The SNAP headers of RFC 1042 and 802.1H end in an `EtherType`.
            (..MIN_ETHER_TYPE | ETHER_TYPE_LLC, [0xaa, 0xaa, 3, 0, 0, 0 | 0xf8, inner @ ..]) => {
                inner
            }
            found => return Some(found),
        };
    }
    None
}

fn arp(message: &[u8]) -> Option<Sender> {
    // The hardware type is ignored, because Linux accepts IEEE 802 as well as Ethernet.
    let address = array::<4>(message, 14)?.into();
    (array(message, 2)? == [8, 0, 6, 4]).then_some(Sender { address, message: Message::Bootstrap })
}

fn ipv4(packet: &[u8]) -> Option<Sender> {
    let header: [u8; IPV4_HEADER_LEN] = array(packet, 0)?;
    let header_len = usize::from(header[0] & 15) * 4;
    let upper = packet.get(header_len..).filter(|_| header_len >= IPV4_HEADER_LEN)?;
    let fragment = u16_at(packet, 6)?;
    let (offset, is_whole) = (fragment & 0x1fff, fragment & 0x2000 == 0);
    // A later fragment begins at byte 8 or beyond, so it can replace a DHCP operation but not the ports.
    let message = match (offset, header[9]) {
        (0, PROTOCOL_IGMP) => Message::Bootstrap,
        (0, PROTOCOL_UDP) => match u16_at(upper, 2)? {
            DHCP_SERVER_PORT if is_whole && upper.get(UDP_HEADER_LEN) == Some(&BOOT_REQUEST) => {
                Message::Bootstrap
            }
            DHCP_SERVER_PORT | DHCP_CLIENT_PORT => Message::DhcpReply,
            _ => Message::Other,
        },
        _ => Message::Other,
    };
    Some(Sender { address: array::<4>(packet, 12)?.into(), message })
}

fn ipv6(packet: &[u8]) -> Option<Sender> {
    Some(Sender { address: array::<16>(packet, 8)?.into(), message: ipv6_message(packet)? })
}

fn ipv6_message(mut packet: &[u8]) -> Option<Message> {
    let (mut next, mut at, mut is_whole) = (*packet.get(6)?, IPV6_HEADER_LEN, true);
    for _ in 0..=CHAIN_MAX {
        let header = packet.get(at..)?;
        at += match next {
            // Hop-by-hop, routing, destination, mobility, HIP, Shim6 and the experimental headers share a layout.
            0 | 43 | 60 | 135 | 139 | 140 | 253 | 254 => (usize::from(*header.get(1)?) + 1) * 8,
            PROTOCOL_AUTHENTICATION => (usize::from(*header.get(1)?) + 2) * 4,
            PROTOCOL_IPV6_FRAGMENT if u16_at(header, 2)? >> 3 != 0 => return Some(Message::Other),
            PROTOCOL_IPV6_FRAGMENT => {
                // Ethernet padding must not stand in for headers that the next fragment brings.
                let len = IPV6_HEADER_LEN + usize::from(u16_at(packet, 4)?);
                (packet, is_whole) = (packet.get(..len).unwrap_or(packet), false);
                8
            }
            PROTOCOL_UDP => return udp_over_ipv6(header, is_whole),
            PROTOCOL_ICMPV6 => return icmpv6(header, is_whole),
            // Any of these numbers may become an extension header.
            148.. => return None,
            _ => return Some(Message::Other),
        };
        next = *header.first()?;
    }
    None
}

fn udp_over_ipv6(datagram: &[u8], is_whole: bool) -> Option<Message> {
    let is_reply = match u16_at(datagram, 2)? {
        DHCPV6_CLIENT_PORT => true,
        DHCPV6_SERVER_PORT => !is_whole || datagram.get(UDP_HEADER_LEN) == Some(&RELAY_REPLY),
        _ => false,
    };
    Some(if is_reply { Message::DhcpReply } else { Message::Other })
}

fn icmpv6(message: &[u8], is_whole: bool) -> Option<Message> {
    Some(match *message.first()? {
        ROUTER_ADVERTISEMENT | REDIRECT => Message::RouterAdvertisement,
        // RFC 6980 forbids fragments here, and a later one could replace the target.
        NEIGHBOR_ADVERTISEMENT => {
            Message::NeighborAdvertisement(array::<16>(message, 8).filter(|_| is_whole)?.into())
        }
        MLD_REPORT | MLD_DONE | MLDV2_REPORT | ROUTER_SOLICITATION | NEIGHBOR_SOLICITATION => {
            Message::Bootstrap
        }
        _ => Message::Other,
    })
}
