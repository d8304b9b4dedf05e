//! The requests with which a host asks the owner of an advertised address whether it still has it (rule S9), and
//! the greeting with which a gateway asks another host for the replies (rule S11).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::types::MacAddr;
use wire::neighbor::{Arp, Discovery, solicited_node};
use wire::reserved::REFRESH;

/// The link-local address that [`REFRESH`] gives by modified EUI-64.
const SOURCE: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0x0053, 0x4cff, 0xfe52, 0x4652);

/// The source of greetings. It travels only in tunnels between hosts.
const GREETER: MacAddr = MacAddr::new([0x02, 0x53, 0x4c, 0x52, 0x46, 0x53]);

/// Builds a greeting: an ARP request that names no address, from which a host that does not know it learns nothing.
pub fn greeting() -> Vec<u8> {
    let (sender, target) = (Ipv4Addr::UNSPECIFIED, Ipv4Addr::UNSPECIFIED);
    Arp { operation: Arp::REQUEST, sender_mac: GREETER, sender, target_mac: MacAddr::ZERO, target }
        .frame(REFRESH, GREETER)
}

/// Whether an ARP or ND frame to [`REFRESH`] is a [`greeting`].
pub fn is_greeting(frame: &[u8]) -> bool {
    frame.get(6..12) == Some(&GREETER.octets()[..])
}

/// Builds the request for `ip`, as unicast to its `owner`.
pub fn request(ip: IpAddr, owner: MacAddr) -> Vec<u8> {
    match ip {
        // A bridge has no address. A request without a sender changes no ARP cache (RFC 5227 section 1.1).
        IpAddr::V4(target) => Arp {
            operation: Arp::REQUEST,
            sender_mac: REFRESH,
            sender: Ipv4Addr::UNSPECIFIED,
            target_mac: MacAddr::ZERO,
            target,
        }
        .frame(owner, REFRESH),
        // Only the reply to a multicast solicitation must name the owner's MAC (RFC 4861 section 7.2.4).
        IpAddr::V6(target) => Discovery {
            is_advertisement: false,
            source: SOURCE,
            destination: solicited_node(target),
            target,
            flags: 0,
            link_address: Some(REFRESH),
        }
        .frame(owner, REFRESH),
    }
}
