//! Extracts from an ARP or ND frame the sender's claim to an address (rule S5).

use std::net::IpAddr;

use bridge_model::types::{IndividualMac, MacAddr};
use wire::ethernet::{HEADER_LEN, Header};
use wire::ip::{Packet, is_host_address};
use wire::neighbor::{Arp, Discovery, ETHER_TYPE_ARP, advertising_router};
use wire::reserved::REFRESH;

/// The sender's claim about an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Claim {
    /// The sender has the address, and gives everything that a reply needs.
    Owns { is_router: bool },
    /// The sender has the address, but a solicitation has no router flag (RFC 9161 section 3.2).
    Uses,
    /// The sender reports only whether it is a router.
    Role { is_router: bool },
    /// The sender is about to take the address, or shares it with others.
    Contests,
}

/// A parsed ARP or ND message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Message {
    /// The address that `claim` is about.
    pub(super) ip: IpAddr,
    pub(super) mac: MacAddr,
    pub(super) claim: Claim,
    /// The requested address, if the message is a request or solicitation.
    pub(super) target: IpAddr,
}

impl Message {
    /// Parses an untagged frame.
    pub(super) fn parse(frame: &[u8]) -> Option<Self> {
        let header = Header::parse(frame).ok().filter(|header| header.tag_count() == 0)?;
        let payload = frame.get(HEADER_LEN..)?;
        let mut message = if header.type_or_length == ETHER_TYPE_ARP {
            Self::of_arp(&Arp::parse(payload)?)?
        } else {
            Self::of_ipv6(header.source, &Packet::parse(header.type_or_length, payload)?.ok()?)?
        };
        // Load balancers answer with a group MAC, which no bridge can locate.
        if IndividualMac::try_from(message.mac).is_err() {
            message.claim = Claim::Contests;
        }
        // A switch may flood another gateway's refresh.
        (is_host_address(message.ip) && message.mac != REFRESH).then_some(message)
    }

    fn of_arp(arp: &Arp) -> Option<Self> {
        let (ip, claim) = match arp.operation {
            // An ARP probe (RFC 5227 section 2.1.1).
            Arp::REQUEST if arp.sender.is_unspecified() => (arp.target, Claim::Contests),
            Arp::REQUEST | Arp::REPLY => (arp.sender, Claim::Owns { is_router: false }),
            _ => return None,
        };
        Some(Self { ip: ip.into(), mac: arp.sender_mac, claim, target: arp.target.into() })
    }

    fn of_ipv6(source: MacAddr, packet: &Packet<'_>) -> Option<Self> {
        if let Some(router) = advertising_router(packet) {
            let (ip, claim) = (router.into(), Claim::Role { is_router: true });
            return Some(Self { ip, mac: source, claim, target: ip });
        }
        let message = Discovery::parse(packet)?;
        let is_router = message.flags & Discovery::ROUTER != 0;
        let overrides = message.flags & Discovery::OVERRIDE != 0;
        let (ip, claim) = match (message.is_advertisement, message.link_address) {
            (true, Some(_)) if overrides => (message.target, Claim::Owns { is_router }),
            // Anycast addresses and proxies clear flag O (RFC 4861 section 7.2.4).
            (true, Some(_)) => (message.target, Claim::Contests),
            (true, None) => (message.target, Claim::Role { is_router }),
            (false, Some(_)) => (message.source, Claim::Uses),
            (false, None) if message.source.is_unspecified() => (message.target, Claim::Contests),
            (false, None) => return None,
        };
        let mac = message.link_address.unwrap_or(source);
        Some(Self { ip: ip.into(), mac, claim, target: message.target.into() })
    }
}
