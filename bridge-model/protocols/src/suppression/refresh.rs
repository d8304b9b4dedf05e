//! The requests with which a host asks the owner of an advertised address whether it still has it (rule S9).

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::types::MacAddr;
use wire::neighbor::{Arp, Discovery, solicited_node};
use wire::reserved::REFRESH;

/// The link-local address that [`REFRESH`] gives by modified EUI-64.
const SOURCE: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0x0053, 0x4cff, 0xfe52, 0x4652);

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
