//! Builds and parses ARP (RFC 826, RFC 5227) and neighbour discovery (RFC 4861) messages: solicitations, replies and
//! announcements.

use std::net::{IpAddr, Ipv6Addr};

use bridge_model::types::{IndividualMac, MacAddr};
use wire::ip::is_host_address;
use wire::neighbor::{Arp, Discovery, multicast_mac, solicited_node};

use super::neighbor::NeighborInfo;
use super::net::Link;

/// All nodes on the link (RFC 4291 section 2.7.1).
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);

/// The destination of a solicitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recipient {
    /// Broadcast for ARP, or the solicited-node multicast group for ND.
    Multicast,
    /// Unicast to the neighbour's last known MAC.
    Neighbor(MacAddr),
}

/// Builds the ARP request or neighbour solicitation for `ip`. Returns `None` if the link has no source address.
pub(super) fn solicitation(link: &Link, ip: IpAddr, recipient: Recipient) -> Option<Vec<u8>> {
    match (link.source_for(ip)?, ip) {
        (IpAddr::V4(sender), IpAddr::V4(target)) => {
            let arp = Arp {
                operation: Arp::REQUEST,
                sender_mac: link.mac,
                sender,
                target_mac: MacAddr::ZERO,
                target,
            };
            let to = match recipient {
                Recipient::Multicast => MacAddr::BROADCAST,
                Recipient::Neighbor(mac) => mac,
            };
            Some(arp.frame(to, link.mac))
        }
        (IpAddr::V6(source), IpAddr::V6(target)) => {
            let group = solicited_node(target);
            let (destination, to) = match recipient {
                Recipient::Multicast => (group, multicast_mac(group)),
                Recipient::Neighbor(mac) => (target, mac),
            };
            let request = Discovery {
                is_advertisement: false,
                source,
                destination,
                target,
                flags: 0,
                link_address: Some(link.mac),
            };
            Some(request.frame(to, link.mac))
        }
        _ => None,
    }
}

/// Builds an announcement of `ip`: an ARP announcement (RFC 5227 section 2.3) or an unsolicited advertisement (RFC 4861
/// section 7.2.6).
pub(super) fn announcement(link: &Link, ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => Arp {
            operation: Arp::REQUEST,
            sender_mac: link.mac,
            sender: ip,
            target_mac: MacAddr::ZERO,
            target: ip,
        }
        .frame(MacAddr::BROADCAST, link.mac),
        IpAddr::V6(ip) => advertisement(link, ip, ALL_NODES, Discovery::OVERRIDE)
            .frame(multicast_mac(ALL_NODES), link.mac),
    }
}

const fn advertisement(link: &Link, ip: Ipv6Addr, to: Ipv6Addr, flags: u8) -> Discovery {
    Discovery {
        is_advertisement: true,
        source: ip,
        destination: to,
        target: ip,
        flags,
        link_address: Some(link.mac),
    }
}

/// The contents of a received ARP or ND message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct NeighborMessage {
    /// The IP address that the message describes, and what it says about that neighbour; `None` for an ARP probe or
    /// duplicate address detection.
    pub(super) about: Option<(IpAddr, NeighborInfo)>,
    /// The requested address, and the reply to send if it is ours.
    pub(super) request: Option<(IpAddr, Vec<u8>)>,
}

impl NeighborMessage {
    /// Parses an ARP message. Returns `None` if its sender MAC is not a valid unicast address.
    pub(super) fn arp(link: &Link, arp: &Arp) -> Option<Self> {
        let sender_mac = IndividualMac::try_from(arp.sender_mac).ok()?.get();
        let is_request = arp.operation == Arp::REQUEST;
        if !is_request && arp.operation != Arp::REPLY {
            return None;
        }
        let solicited =
            !is_request && arp.target_mac == link.mac && link.has(IpAddr::V4(arp.target));
        let heard = NeighborInfo { mac: Some(sender_mac), solicited, overrides: true };
        let about = is_host_address(arp.sender.into()).then_some((arp.sender.into(), heard));
        // An announcement has equal sender and target, and is not a request to answer.
        let request = (is_request && arp.sender != arp.target).then(|| {
            let answer = Arp {
                operation: Arp::REPLY,
                sender_mac: link.mac,
                sender: arp.target,
                target_mac: sender_mac,
                target: arp.sender,
            };
            (arp.target.into(), answer.frame(sender_mac, link.mac))
        });
        Some(Self { about, request })
    }

    /// Parses a neighbour discovery message from the MAC `from`. Returns `None` if RFC 4861 section 7.1 requires
    /// discarding it.
    pub(super) fn discovery(link: &Link, from: MacAddr, message: &Discovery) -> Option<Self> {
        let Discovery { source, destination, target, link_address, .. } = *message;
        if link_address.is_some_and(|mac| IndividualMac::try_from(mac).is_err())
            || source.is_multicast()
        {
            return None;
        }
        let flag = |flag| message.flags & flag != 0;
        if message.is_advertisement {
            let solicited = flag(Discovery::SOLICITED);
            if solicited && destination.is_multicast() {
                return None;
            }
            let overrides = flag(Discovery::OVERRIDE);
            let heard = NeighborInfo { mac: link_address, solicited, overrides };
            return Some(Self { about: Some((target.into(), heard)), request: None });
        }
        if source.is_unspecified() {
            // Duplicate address detection: section 7.1.1 and, for the reply, section 7.2.4.
            let valid = destination == solicited_node(target) && link_address.is_none();
            let answer = advertisement(link, target, ALL_NODES, Discovery::OVERRIDE);
            let frame = answer.frame(multicast_mac(ALL_NODES), link.mac);
            return valid.then_some(Self { about: None, request: Some((target.into(), frame)) });
        }
        let heard = NeighborInfo { mac: link_address, solicited: false, overrides: true };
        let flags = Discovery::SOLICITED | Discovery::OVERRIDE;
        let answer = advertisement(link, target, source, flags);
        let frame = answer.frame(link_address.unwrap_or(from), link.mac);
        Some(Self {
            about: link_address.map(|_| (source.into(), heard)),
            request: Some((target.into(), frame)),
        })
    }
}
