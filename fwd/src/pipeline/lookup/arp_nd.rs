//! ARP/ND suppression, between lookup and flooding, in bridges with `neighborSuppression`. A request for a known
//! address is answered on its ingress port, and the protocol thread gets copies of ARP and ND frames to learn from.
//!
//! Frames whose tags are payload belong to a tenant's own VLANs and are not touched.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ISOLATED_GROUP;
use bridge_model::suppression::Handling;
use bridge_model::types::{BridgePortRef, MacAddr};
use wire::checksum::Sum;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, MIN_FRAME_LEN, TAG_LEN, has_tag_at};
use wire::ip::{ETHER_TYPE_IPV6, IPV6_HEADER_LEN, PROTOCOL_ICMPV6, Packet, is_host_address};
use wire::neighbor::{
    Arp, Discovery, ETHER_TYPE_ARP, NEIGHBOR_ADVERTISEMENT, NEIGHBOR_SOLICITATION,
    ROUTER_ADVERTISEMENT, multicast_mac, solicited_node,
};
use wire::reserved::REFRESH;

use crate::frame::{Frame, TaggedBytes};
use crate::image::{ClassEntry, Image};
use crate::mac::Kernel;
use crate::neighbors::{Neighbor, NeighborMatch};
use crate::pipeline::egress::{Egress, Ingress};
use crate::pipeline::lanes::Lanes;
use crate::pipeline::parse::Parsed;
use crate::pipeline::scratch::{Action, Scratch};

/// Bytes of an ARP message for IPv4.
const ARP_LEN: usize = 28;
/// Bytes of an advertisement with the link-layer address of its target.
const ADVERTISEMENT_LEN: u16 = 32;
/// Bytes of a solicitation whose only option is the link-layer address of its sender.
const SOLICITATION_LEN: usize = 32;
const IPV6_FIXED: [u8; 4] = [0x60, 0, 0, 0];

/// An ARP request or a neighbour solicitation.
pub(crate) enum NeighborRequest {
    Arp(Arp),
    Solicitation(Discovery),
}

/// Returns the ARP and ND frames of a burst.
#[inline(never)]
pub(in crate::pipeline) fn select_arp_nd<F: Frame>(frames: &[F], scratch: &Scratch) -> Lanes {
    let mut lanes = Lanes::NONE;
    for (index, (frame, rx_meta)) in frames.iter().zip(&scratch.rx_metas).enumerate() {
        if is_arp_or_nd(frame.bytes(), rx_meta.pop()) {
            lanes.insert(index);
        }
    }
    lanes
}

/// Copies an [ARP or ND frame](select_arp_nd) to the protocol thread. If the request can be answered, rewrites the
/// frame into the reply and sends it back.
#[inline(never)]
pub(super) fn suppress<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frame: &mut F,
    scratch: &mut Scratch,
    index: usize,
    egress: &mut Egress<F>,
    ingress: &Ingress,
) {
    let action = scratch.actions[index];
    let parsed = scratch.get(index);
    let pop = parsed.rx_meta.pop();
    let is_forwarded = action == Action::FLOOD || action.is_send();
    if !is_forwarded {
        return;
    }
    let bridge_port = BridgePortRef::new(parsed.class.word.fid(), parsed.class.word.bridge_port());
    if !image.fid(bridge_port.fid).suppresses {
        return;
    }
    // A decapsulated request has already passed suppression on its ingress host.
    let is_local_request =
        action == Action::FLOOD && parsed.is_group() && !parsed.rx_meta.has_own_port();
    let known =
        if is_local_request { lookup_request(kernel, image, &parsed, frame.bytes()) } else { None };
    let ends_here = action == Action::FLOOD && parsed.dst == REFRESH.to_u64();
    if ends_here {
        scratch.actions[index] = Action::drop(DropReason::Reserved);
    }
    let handling = match &known {
        None if ends_here && parsed.rx_meta.has_own_port() => Handling::Relayed,
        None if ends_here => Handling::Refreshed,
        None => Handling::Bridged,
        Some((_, NeighborMatch { ticket: None, .. })) => Handling::Repeated,
        Some(_) => Handling::Answered,
    };
    egress.protocol.send_neighbor_copy(
        handling,
        parsed.class.mark,
        bridge_port,
        TaggedBytes::of(frame, pop),
        ingress.interface,
        ingress.now,
    );
    if let Some((request, NeighborMatch { neighbor, ticket: Some(ticket) })) = known
        && request.write_reply(frame, pop, parsed.src, neighbor)
    {
        ticket.spend();
        let port = ingress.origin(parsed.rx_meta).port;
        egress.counters.count_consumed(port, PuntReason::NeighborSuppressed);
        egress.counters.count_originated();
        scratch.actions[index] = Action::send(parsed.class.bridge_ports.index(bridge_port.id));
        // Clear the class, so that an oversized reply triggers no MTU notification.
        scratch.classes.set(index, ClassEntry::NONE.wide().0);
    }
}

/// Copies those of the `dropped` frames that tell who has an address: ARP and ND on a standby trunk (rule S11), and
/// replies to refreshes that exceeded a limit, whose owners would otherwise pass for dead (rule S10).
#[inline(never)]
pub(in crate::pipeline) fn copy_dropped_arp_nd<F: Frame>(
    image: &Image,
    frames: &[F],
    scratch: &Scratch,
    dropped: Lanes,
    egress: &mut Egress<F>,
    ingress: &Ingress,
) {
    let limits = [DropReason::StormUnknown, DropReason::RateLimitIngress].map(Action::drop);
    for (index, frame) in dropped.indices().filter_map(|at| Some((at, frames.get(at)?))) {
        let (action, bytes) = (scratch.actions[index], frame.bytes());
        if action == Action::drop(DropReason::TrunkStandby) {
            let tags = (0..2).take_while(|tag| has_tag_at(bytes, ADDRESSES_LEN + tag * TAG_LEN));
            if is_arp_or_nd(bytes, tags.count() * TAG_LEN) {
                egress.protocol.send_overheard(bytes, ingress.interface, ingress.now);
            }
        } else if limits.contains(&action) && bytes.starts_with(&REFRESH.octets()) {
            let Parsed { class, rx_meta, .. } = scratch.get(index);
            let is_local = !rx_meta.has_own_port();
            if is_local
                && image.fid(class.word.fid()).suppresses
                && is_arp_or_nd(bytes, rx_meta.pop())
            {
                egress.protocol.send_neighbor_copy(
                    Handling::Refreshed,
                    class.mark,
                    BridgePortRef::new(class.word.fid(), class.word.bridge_port()),
                    TaggedBytes::of(frame, rx_meta.pop()),
                    ingress.interface,
                    ingress.now,
                );
            }
        }
    }
}

/// Whether the frame is ARP or IPv6 neighbour discovery, after `pop` bytes of tags.
#[inline]
fn is_arp_or_nd(frame: &[u8], pop: usize) -> bool {
    let Some([high, low, rest @ ..]) = frame.get(ADDRESSES_LEN + pop..) else { return false };
    match u16::from_be_bytes([*high, *low]) {
        ETHER_TYPE_ARP => true,
        ETHER_TYPE_IPV6 => {
            rest.get(6) == Some(&PROTOCOL_ICMPV6)
                && matches!(
                    rest.get(IPV6_HEADER_LEN),
                    Some(&(ROUTER_ADVERTISEMENT | NEIGHBOR_SOLICITATION | NEIGHBOR_ADVERTISEMENT))
                )
        }
        _ => false,
    }
}

/// Parses an ARP/ND request that would be flooded and looks up its answer. Succeeds only if the target's MAC is known
/// on another bridge port and is not the requester's MAC (rule S3).
pub(crate) fn lookup_request<'i, K: Kernel>(
    kernel: K,
    image: &'i Image,
    parsed: &Parsed,
    frame: &[u8],
) -> Option<(NeighborRequest, NeighborMatch<'i>)> {
    let request = NeighborRequest::parse(frame, parsed)?;
    let fid = parsed.class.word.fid();
    let found = image.live.neighbors.lookup_for_request(fid, request.target(), parsed.src)?;
    let owner = found.neighbor.mac.to_u64();
    let hit = image.mac.find(kernel, image.mac.hash(fid, owner))?;
    let bridge_port = image.bridge_port(parsed.class.bridge_ports, hit.bridge_port())?;
    let is_elsewhere = image.is_usable(bridge_port)
        && hit.bridge_port() != parsed.class.word.bridge_port()
        && !bridge_port.violates_split_horizon(&parsed.class);
    // Only the owner's host knows whether its port is isolated too.
    let may_be_isolated = parsed.class.group == ISOLATED_GROUP && !bridge_port.is_local();
    (is_elsewhere && !may_be_isolated && owner != parsed.src).then_some((request, found))
}

impl NeighborRequest {
    /// Rule S2: parses only ordinary address resolution. Probes, announcements and unusual requests are left to the
    /// address's owner.
    fn parse(frame: &[u8], parsed: &Parsed) -> Option<Self> {
        let at = ADDRESSES_LEN + parsed.rx_meta.pop();
        let ether_type = u16::from_be_bytes(*frame.get(at..)?.first_chunk()?);
        let packet = frame.get(at + 2..)?;
        let requester = MacAddr::from_u64(parsed.src);
        match ether_type {
            ETHER_TYPE_ARP if parsed.is_broadcast() => {
                let arp = Arp::parse(packet)?;
                let is_request = arp.operation == Arp::REQUEST
                    && arp.sender_mac == requester
                    && arp.target != arp.sender
                    && is_host_address(arp.sender.into());
                is_request.then_some(Self::Arp(arp))
            }
            ETHER_TYPE_IPV6 => {
                let packet = Packet::parse(ether_type, packet)?.ok()?;
                let message = Discovery::parse(&packet)?;
                let group = solicited_node(message.target);
                let is_request = !message.is_advertisement
                    && packet.payload.len() == SOLICITATION_LEN
                    && message.link_address == Some(requester)
                    && message.destination == group
                    && parsed.dst == multicast_mac(group).to_u64()
                    && message.target != message.source
                    && is_host_address(packet.source);
                is_request.then_some(Self::Solicitation(message))
            }
            _ => None,
        }
    }

    fn target(&self) -> IpAddr {
        match self {
            Self::Arp(arp) => arp.target.into(),
            Self::Solicitation(message) => message.target.into(),
        }
    }

    /// Rewrites the frame into the reply, keeping its `pop` bytes of tags. Returns false and changes nothing if the
    /// buffer has no room.
    pub(crate) fn write_reply<F: Frame>(
        &self,
        frame: &mut F,
        pop: usize,
        requester: u64,
        neighbor: Neighbor,
    ) -> bool {
        let payload = match self {
            Self::Arp(_) => ARP_LEN,
            Self::Solicitation(_) => IPV6_HEADER_LEN + usize::from(ADVERTISEMENT_LEN),
        };
        let len = pop + MIN_FRAME_LEN.max(HEADER_LEN + payload);
        if frame.pkt_len() < len && !frame.pad_to(len) {
            return false;
        }
        frame.truncate(len);
        let mut out = Writer(frame.bytes_mut());
        out.put(&MacAddr::from_u64(requester).octets());
        out.put(&neighbor.mac.octets());
        // Keep the tags, including their priority, and the `EtherType`.
        out.skip(pop + 2);
        match self {
            Self::Arp(arp) => arp_reply(&mut out, arp, neighbor.mac),
            Self::Solicitation(message) => advertisement(&mut out, message, neighbor),
        }
        out.fill();
        true
    }
}

fn arp_reply(out: &mut Writer<'_>, request: &Arp, mac: MacAddr) {
    out.put(&[0, 1, 8, 0, 6, 4]);
    out.put(&Arp::REPLY.to_be_bytes());
    out.put(&mac.octets());
    out.put(&Ipv4Addr::octets(&request.target));
    out.put(&request.sender_mac.octets());
    out.put(&Ipv4Addr::octets(&request.sender));
}

fn advertisement(out: &mut Writer<'_>, request: &Discovery, neighbor: Neighbor) {
    let router = if neighbor.is_router { Discovery::ROUTER } else { 0 };
    let flags = Discovery::SOLICITED | Discovery::OVERRIDE | router;
    let (target, mac) = (Ipv6Addr::octets(&request.target), neighbor.mac.octets());
    let mut message = [0; ADVERTISEMENT_LEN as usize];
    message[0] = NEIGHBOR_ADVERTISEMENT;
    message[4] = flags;
    message[8..24].copy_from_slice(&target);
    // The target link-layer address option: type 2, 8 bytes.
    message[24..26].copy_from_slice(&[2, 1]);
    message[26..].copy_from_slice(&mac);
    let (from, to) = (request.target.into(), request.source.into());
    let sum = Sum::default()
        .pseudo(from, to, PROTOCOL_ICMPV6, u32::from(ADVERTISEMENT_LEN))
        .bytes(&message)
        .checksum();
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    out.put(&IPV6_FIXED);
    out.put(&ADVERTISEMENT_LEN.to_be_bytes());
    out.put(&[PROTOCOL_ICMPV6, 255]);
    out.put(&target);
    out.put(&Ipv6Addr::octets(&request.source));
    out.put(&message);
}

/// Writes consecutive parts into a buffer, and skips those that do not fit.
struct Writer<'b>(&'b mut [u8]);

impl Writer<'_> {
    fn put(&mut self, part: &[u8]) {
        if let Some((here, rest)) = std::mem::take(&mut self.0).split_at_mut_checked(part.len()) {
            here.copy_from_slice(part);
            self.0 = rest;
        }
    }

    fn skip(&mut self, len: usize) {
        let all = std::mem::take(&mut self.0);
        self.0 = all.get_mut(len..).unwrap_or_default();
    }

    /// Fills the rest with zeros.
    fn fill(&mut self) {
        self.0.fill(0);
    }
}
