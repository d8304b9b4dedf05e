//! ARP/ND suppression (rules S1 to S4): a request for a known address is answered on its ingress port.

use std::collections::BTreeMap;
use std::net::IpAddr;

use bridge_model::compile::Domain;
use bridge_model::suppression::REPEAT_SECONDS;
use bridge_model::types::{IndividualMac, MacAddr};
use wire::ethernet::{HEADER_LEN, Header, MIN_FRAME_LEN};
use wire::ip::{ETHER_TYPE_IPV6, Packet, is_host_address};
use wire::neighbor::{Arp, Discovery, ETHER_TYPE_ARP, multicast_mac, solicited_node};
use wire::reserved::REFRESH;

use super::Oracle;
use super::classify::Arrival;
use super::outcome::Outcome;
use super::rewrite::Transit;

/// An address that the bridge answers for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KnownNeighbor {
    pub(super) mac: MacAddr,
    pub(super) is_router: bool,
    /// The time, in seconds, at which each requester was last answered.
    pub(super) answered: BTreeMap<MacAddr, u64>,
}

/// An ARP request or neighbour solicitation that may be answered on the owner's behalf.
enum Request {
    Arp(Arp),
    Solicitation(Discovery),
}

impl Oracle {
    /// S9: whether a frame is ARP or ND for the source of refreshes, in a bridge that learns addresses.
    pub(super) fn is_refresh_reply(&self, arrival: &Arrival, transit: &Transit<'_>) -> bool {
        let (Domain::Bridge(bridge) | Domain::Transparent(bridge)) = &arrival.domain else {
            return false;
        };
        if transit.header.destination != REFRESH || transit.tags_kept() > 0 {
            return false;
        }
        let advertises = self.site.topology.advertises_addresses(&self.site.view.host);
        let bridge = self.site.bridge(bridge);
        let frame = transit.untagged();
        let is_discovery = frame[12..14] == ETHER_TYPE_IPV6.to_be_bytes()
            && frame.get(20) == Some(&58)
            && matches!(frame.get(54), Some(134..=136));
        bridge.is_some_and(|it| it.neighbor_suppression || advertises && it.vni.is_some())
            && (is_discovery || frame[12..14] == ETHER_TYPE_ARP.to_be_bytes())
    }

    /// Returns the reply to a frame that would be flooded, if it asks for a MAC that is known on another bridge port
    /// and is not the requester.
    pub(super) fn answer(&mut self, arrival: &Arrival, transit: &Transit<'_>) -> Option<Outcome> {
        let (Domain::Bridge(bridge) | Domain::Transparent(bridge)) = &arrival.domain else {
            return None;
        };
        let suppresses = self.site.bridge(bridge)?.neighbor_suppression;
        // Frames whose tags are payload belong to a tenant's own VLANs.
        let is_tagged = transit.tags_kept() > 0;
        if !suppresses || is_tagged || arrival.is_tunnelled() {
            return None;
        }
        let request = parse_request(&transit.header, &transit.untagged())?;
        let target: IpAddr = match &request {
            Request::Arp(arp) => arp.target.into(),
            Request::Solicitation(solicitation) => solicitation.target.into(),
        };
        let key = (bridge.clone(), target);
        let KnownNeighbor { mac, is_router, .. } = *self.known.get(&key)?;
        // S3: the owner must be learned on another reachable bridge port.
        let owner = IndividualMac::try_from(mac).ok()?;
        let bridge_port = self.look_up_bridge(arrival, owner)?;
        if bridge_port == arrival.bridge_port
            || self.site.violates_split_horizon(arrival, &bridge_port)
            || self.site.isolates(arrival, &bridge_port)
            || self.site.is_from_isolated(arrival) && self.site.peer_at(&bridge_port).is_some()
            || mac == transit.header.source
        {
            return None;
        }
        // S4: a repeated request is flooded.
        let (requester, second) = (transit.header.source, self.now.as_secs());
        let answered = &mut self.known.get_mut(&key)?.answered;
        if answered.get(&requester).is_some_and(|then| second - then < REPEAT_SECONDS) {
            return None;
        }
        answered.insert(requester, second);
        let mut answer = match request {
            Request::Arp(arp) => Arp {
                operation: Arp::REPLY,
                sender_mac: mac,
                sender: arp.target,
                target_mac: arp.sender_mac,
                target: arp.sender,
            }
            .frame(requester, mac),
            Request::Solicitation(solicitation) => Discovery {
                is_advertisement: true,
                source: solicitation.target,
                destination: solicitation.source,
                target: solicitation.target,
                flags: Discovery::SOLICITED
                    | Discovery::OVERRIDE
                    | if is_router { Discovery::ROUTER } else { 0 },
                link_address: Some(mac),
            }
            .frame(requester, mac),
        };
        if answer.len() < MIN_FRAME_LEN {
            answer.resize(MIN_FRAME_LEN, 0);
        }
        let header = Header::parse(&answer).ok()?;
        let answer = Transit::unchanged(&answer, header).with_priority(transit.priority());
        let back = self.site.send_to_local_port(&answer, &arrival.bridge_port)?;
        Some(Outcome::Answered(back.map_err(|refused| refused.reason)))
    }
}

/// S2: parses an untagged frame as an ordinary address resolution request.
fn parse_request(header: &Header, frame: &[u8]) -> Option<Request> {
    let packet = frame.get(HEADER_LEN..)?;
    let is_to_all = header.destination.is_broadcast();
    match u16::from_be_bytes([*frame.get(12)?, *frame.get(13)?]) {
        ETHER_TYPE_ARP if is_to_all => {
            let arp = Arp::parse(packet)?;
            let is_request = arp.operation == Arp::REQUEST
                && is_host_address(arp.sender.into())
                && arp.target != arp.sender
                && arp.sender_mac == header.source;
            is_request.then_some(Request::Arp(arp))
        }
        ether_type @ ETHER_TYPE_IPV6 if header.destination.is_group() => {
            let packet = Packet::parse(ether_type, packet)?.ok()?;
            let message = Discovery::parse(&packet)?;
            let group = solicited_node(message.target);
            let option_bytes = packet.payload.len() - 24;
            let is_request = !message.is_advertisement
                && is_host_address(packet.source)
                && message.target != message.source
                && message.destination == group
                && header.destination == multicast_mac(group)
                && message.link_address == Some(header.source)
                && option_bytes == 8;
            is_request.then_some(Request::Solicitation(message))
        }
        _ => None,
    }
}
