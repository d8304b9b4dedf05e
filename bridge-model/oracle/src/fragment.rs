//! Rules F10 and U14: fragmentation and reassembly of tunnel packets. Their rate limits are not modelled.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::topology::{Fragmentation, TunnelKind};
use bridge_model::types::Name;
use wire::checksum::internet;
use wire::ethernet::{Header, MIN_FRAME_LEN};
use wire::fragment::{Fragment, MAX_FRAGMENTS, MAX_PAYLOAD_LEN, Part};
use wire::inner::InnerIp;
use wire::ip::{self, PROTOCOL_GRE, PROTOCOL_IPV6_FRAGMENT, PROTOCOL_UDP};

use super::outcome::{Copy, Outcome};
use super::overlay::Peer;
use super::site::Site;

/// The reassembly timeout.
const TIMEOUT: Duration = Duration::from_secs(1);
/// An incomplete packet is dropped after this many newer ones have begun.
const SLOTS: u64 = 64;

/// A host's fragmentation and reassembly state.
#[derive(Clone, Debug, Default)]
pub(super) struct Fragments {
    /// The number of fragmented packets sent to each peer, which is also the next identification.
    sent: BTreeMap<Name, u32>,
    /// Incomplete packets by source, destination and identification.
    waiting: BTreeMap<(IpAddr, IpAddr, u32), Waiting>,
    begun: u64,
    pub(super) given_up: usize,
}

#[derive(Clone, Debug)]
struct Waiting {
    number: u64,
    since: Duration,
    pieces: Vec<Piece>,
}

#[derive(Clone, Debug)]
struct Piece {
    part: Part,
    ecn: u8,
    bytes: Vec<u8>,
}

/// The result of receiving a fragment.
#[derive(Debug)]
pub(super) enum Reassembled {
    /// The fragment is not part of a tunnel packet: rule U6.
    NotOurs,
    /// The fragment is consumed or dropped.
    Done(Outcome),
    /// The fragment completes this frame.
    Frame(Vec<u8>),
}

impl Site {
    /// F10: whether a frame that is too long for a peer leaves in fragments.
    pub(super) fn may_fragment(&self, peer: &Peer<'_>, inner: &[u8]) -> bool {
        let ip = InnerIp::of(inner);
        let lacks_df = ip.is_some_and(|ip| !ip.dont_fragment);
        let is_group = Header::parse(inner).is_ok_and(|header| header.destination.is_group());
        let is_allowed = match peer.zone.fragmentation {
            Fragmentation::Off => false,
            Fragmentation::Auto => lacks_df,
            Fragmentation::All => lacks_df || ip.is_none() || is_group,
        };
        let payload = inner.len() + peer.overhead() - ip_header_len(peer.remote);
        is_allowed && payload <= MAX_PAYLOAD_LEN.min(MAX_FRAGMENTS * self.fragment_room(peer))
    }

    /// Returns the payload length of each fragment to a peer, except the last.
    fn fragment_room(&self, peer: &Peer<'_>) -> usize {
        let headers = if peer.remote.is_ipv4() { 20 } else { 48 };
        self.path_mtu(peer).unwrap_or(0).saturating_sub(headers) / 8 * 8
    }

    /// U14: whether a fragment can be part of a peer's tunnel packet.
    fn expects(&self, fragment: &Fragment<'_>) -> bool {
        let Fragment { packet, part, .. } = fragment;
        let peers = self.peers();
        let Some(peer) = peers.iter().find(|peer| peer.remote == packet.source) else {
            return false;
        };
        let has_port = packet.payload.get(2..4) == Some(&peer.zone.udp_port.to_be_bytes()[..]);
        let is_tunnel = match peer.zone.kind {
            TunnelKind::Vxlan => packet.protocol == PROTOCOL_UDP && (part.start > 0 || has_port),
            TunnelKind::Gre => packet.protocol == PROTOCOL_GRE,
        };
        is_tunnel && peer.zone.fragmentation != Fragmentation::Off && part.end <= MAX_PAYLOAD_LEN
    }
}

impl Fragments {
    /// F10: returns the packet for a peer unchanged if it fits, or else its fragments.
    pub(super) fn fragment(&mut self, site: &Site, peer: &Peer<'_>, whole: Copy) -> Vec<Copy> {
        let ip_at = Header::parse(&whole.bytes).map_or(0, |header| header.payload_offset());
        let (link, packet) = whole.bytes.split_at(ip_at);
        if site.path_mtu(peer).is_none_or(|mtu| packet.len() <= mtu) {
            return vec![whole];
        }
        let name =
            peer.group_link.map_or_else(|| peer.name.clone(), |_| Name::of_group(peer.remote));
        let sent = self.sent.entry(name).or_default();
        let identification = *sent;
        *sent += 1;
        let (header, payload) = packet.split_at(ip_header_len(peer.remote));
        let room = site.fragment_room(peer);
        let fragment = |(chunk, start): (&[u8], usize)| {
            let end = start + chunk.len();
            let part = Part { start, end, is_last: end == payload.len() };
            let mut bytes = [link, &fragment_header(header, identification, part), chunk].concat();
            bytes.resize(bytes.len().max(MIN_FRAME_LEN), 0);
            Copy { interface: whole.interface, bytes }
        };
        payload.chunks(room).zip((0..).step_by(room)).map(fragment).collect()
    }

    /// Drops the incomplete packets that have timed out.
    pub(super) fn expire(&mut self, now: Duration) {
        self.keep(|waiting| now < waiting.since + TIMEOUT);
    }

    fn keep(&mut self, keeps: impl Fn(&Waiting) -> bool) {
        let before = self.waiting.len();
        self.waiting.retain(|_, waiting| keeps(waiting));
        self.given_up += before - self.waiting.len();
    }

    /// Adds a fragment addressed to this host to its packet's reassembly (rule U14).
    pub(super) fn add(
        &mut self,
        site: &Site,
        now: Duration,
        frame: &[u8],
        has_kernel: bool,
    ) -> Reassembled {
        let Ok(header) = Header::parse(frame) else { return Reassembled::NotOurs };
        let (link, bytes) = frame.split_at(header.payload_offset());
        let fragment = Fragment::parse(header.type_or_length, bytes);
        let Some(Fragment { packet, identification, part }) =
            fragment.filter(|fragment| site.expects(fragment))
        else {
            return Reassembled::NotOurs;
        };
        let key = (packet.source, packet.destination, identification);
        let is_alone = part.start == 0 && part.is_last;
        let mut waiting = match if is_alone { None } else { self.waiting.remove(&key) } {
            Some(waiting) => waiting,
            None if has_kernel && part.start > 0 => return Reassembled::NotOurs,
            None => {
                self.begun += 1;
                let number = self.begun;
                self.keep(|older| older.number + SLOTS > number);
                Waiting { number, since: now, pieces: Vec::new() }
            }
        };
        let refused = Reassembled::Done(Outcome::Dropped(DropReason::TunnelFragment));
        if waiting.pieces.iter().any(|piece| piece.part == part) {
            self.waiting.insert(key, waiting);
            return refused;
        }
        waiting.pieces.push(Piece { part, ecn: packet.ecn, bytes: packet.payload.to_vec() });
        waiting.pieces.sort_by_key(|piece| piece.part.start);
        if !are_consistent(&waiting.pieces) {
            return refused;
        }
        let payload: Vec<u8> =
            waiting.pieces.iter().flat_map(|piece| &piece.bytes).copied().collect();
        let last = waiting.pieces.iter().find(|piece| piece.part.is_last);
        if last.is_none_or(|last| last.part.end != payload.len()) {
            self.waiting.insert(key, waiting);
            return Reassembled::Done(Outcome::Consumed(PuntReason::Fragment));
        }
        // ECN precedence: CE, then ECT(1), then ECT(0).
        let has = |ecn: &u8| waiting.pieces.iter().any(|piece| piece.ecn == *ecn);
        let ecn = [3, 1, 2].into_iter().find(has).unwrap_or(0);
        let ip = ip::Header::new(key.0, key.1, packet.protocol, packet.hop_limit);
        let whole = ip::Header { ecn, ..ip }.packet(&payload);
        whole.map_or(refused, |whole| Reassembled::Frame([link, &whole].concat()))
    }
}

/// Whether the sorted pieces can belong to one packet.
fn are_consistent(pieces: &[Piece]) -> bool {
    let agree = |pair: &[Piece]| {
        let (one, next) = (&pair[0], &pair[1]);
        one.part.end <= next.part.start && !one.part.is_last && (one.ecn == 0) == (next.ecn == 0)
    };
    pieces.len() <= MAX_FRAGMENTS && pieces.windows(2).all(agree)
}

const fn ip_header_len(address: IpAddr) -> usize {
    if address.is_ipv4() { 20 } else { 40 }
}

/// The headers of one fragment of the packet with this `header`.
fn fragment_header(header: &[u8], identification: u32, part: Part) -> Vec<u8> {
    let field = |value: usize| u16::try_from(value).unwrap_or(u16::MAX).to_be_bytes();
    let (len, more) = (part.end - part.start, usize::from(!part.is_last));
    let mut header = header.to_vec();
    if header.len() == 20 {
        header[2..4].copy_from_slice(&field(20 + len));
        header[4..6].copy_from_slice(&identification.to_be_bytes()[2..]);
        header[6..8].copy_from_slice(&field(more * 0x2000 + part.start / 8));
        header[10..12].fill(0);
        let sum = internet(&header);
        header[10..12].copy_from_slice(&sum.to_be_bytes());
    } else {
        let protocol = std::mem::replace(&mut header[6], PROTOCOL_IPV6_FRAGMENT);
        header[4..6].copy_from_slice(&field(8 + len));
        header.extend([protocol, 0]);
        header.extend(field(part.start + more));
        header.extend(identification.to_be_bytes());
    }
    header
}
