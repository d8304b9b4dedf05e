//! ARP and IPv6 neighbour discovery on the link of a tunnel.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use arrayvec::ArrayVec;
use bridge_model::types::MacAddr;
use etherparse::{ArpEthIpv4Packet, ArpOperation, ArpPacketSlice, EtherType, Ethernet2Header};
use wire::ethernet::MIN_FRAME_LEN;
use wire::ip::Packet;
use wire::neighbor::{Discovery, multicast_mac, solicited_node};

use crate::tunnel::Tunnel;

/// A frame with an ARP message, or with a solicitation or advertisement and its link-layer address option.
pub type NeighborFrame = ArrayVec<u8, 86>;

/// The effects of a received ARP or ND message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NeighborMessage {
    /// The MAC of the tunnel's remote address, if the message names it.
    pub remote_mac: Option<MacAddr>,
    /// The reply, if the message asks for the local address.
    pub reply: Option<NeighborFrame>,
}

impl Tunnel {
    /// Builds an ARP request or neighbour solicitation for the remote address.
    pub fn solicitation(&self) -> NeighborFrame {
        match (self.ours, self.theirs) {
            (IpAddr::V4(ours), IpAddr::V4(theirs)) => self.arp(ours, theirs, None),
            (IpAddr::V6(source), IpAddr::V6(target)) => {
                let destination = solicited_node(target);
                let message = Discovery {
                    is_advertisement: false,
                    source,
                    destination,
                    target,
                    flags: 0,
                    link_address: Some(self.mac),
                };
                message.frame(multicast_mac(destination), self.mac).into_iter().collect()
            }
            // Profiles refuse ends of different families.
            _ => NeighborFrame::new(),
        }
    }

    /// Parses an ARP or ND message. Returns `None` for any other frame, and for one that concerns other hosts.
    #[cold]
    pub fn handle_neighbor(&self, frame: &[u8]) -> Option<NeighborMessage> {
        let (header, rest) = Ethernet2Header::from_slice(frame).ok()?;
        match (self.ours, self.theirs) {
            (IpAddr::V4(ours), IpAddr::V4(theirs)) if header.ether_type == EtherType::ARP => {
                let arp = ArpPacketSlice::from_slice(rest).ok()?.to_packet().try_eth_ipv4().ok()?;
                let sender = MacAddr::new(arp.sender_mac);
                let is_request = arp.operation == ArpOperation::REQUEST;
                let is_ours = (arp.target_ipv4_addr(), arp.sender_ipv4_addr()) == (ours, theirs);
                is_ours.then(|| NeighborMessage {
                    remote_mac: Some(sender),
                    reply: is_request.then(|| self.arp(ours, theirs, Some(sender))),
                })
            }
            (IpAddr::V6(ours), IpAddr::V6(theirs)) => {
                let message = Discovery::parse(&Packet::parse(header.ether_type.0, rest)?.ok()?)?;
                let sender = MacAddr::new(header.source);
                let Discovery { is_advertisement, source, target, .. } = message;
                let is_ours = target == if is_advertisement { theirs } else { ours };
                is_ours.then(|| NeighborMessage {
                    remote_mac: (is_advertisement || source == theirs).then_some(sender),
                    reply: (!is_advertisement).then(|| self.advertisement(ours, source, sender)),
                })
            }
            _ => None,
        }
    }

    /// Builds an ARP reply to `asker`, or else a request.
    fn arp(&self, ours: Ipv4Addr, theirs: Ipv4Addr, asker: Option<MacAddr>) -> NeighborFrame {
        let (source, destination) =
            (self.mac.octets(), asker.unwrap_or(MacAddr::BROADCAST).octets());
        let header = Ethernet2Header { source, destination, ether_type: EtherType::ARP };
        let arp = ArpEthIpv4Packet {
            operation: if asker.is_some() { ArpOperation::REPLY } else { ArpOperation::REQUEST },
            sender_mac: source,
            sender_ipv4: ours.octets(),
            target_mac: asker.unwrap_or(MacAddr::ZERO).octets(),
            target_ipv4: theirs.octets(),
        };
        let bytes = header.to_bytes().into_iter().chain(arp.to_bytes());
        bytes.chain(std::iter::repeat(0)).take(MIN_FRAME_LEN).collect()
    }

    fn advertisement(&self, ours: Ipv6Addr, asker: Ipv6Addr, to: MacAddr) -> NeighborFrame {
        let message = Discovery {
            is_advertisement: true,
            source: ours,
            destination: asker,
            target: ours,
            flags: Discovery::ROUTER | Discovery::SOLICITED | Discovery::OVERRIDE,
            link_address: Some(self.mac),
        };
        message.frame(to, self.mac).into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tunnel::Kind;

    #[test]
    fn solicitation_is_answered_and_yields_sender_mac() {
        for kind in [Kind::Gre, Kind::Vxlan6] {
            let (ours, theirs) = (Tunnel::example(kind), Tunnel::example(kind).reversed());
            let asked = ours.handle_neighbor(&theirs.solicitation()).unwrap();
            assert_eq!(asked.remote_mac, Some(theirs.mac));
            let answered = theirs.handle_neighbor(&asked.reply.unwrap());
            assert_eq!(answered, Some(NeighborMessage { remote_mac: Some(ours.mac), reply: None }));
            // A request for another address is ignored.
            assert_eq!(theirs.handle_neighbor(&theirs.solicitation()), None);
        }
    }
}
