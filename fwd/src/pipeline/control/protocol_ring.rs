//! The rate-limited ring to the protocol thread, which runs the underlay protocols and replies on behalf of bridges.

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::PuntReason;
use bridge_model::suppression::Handling;
use bridge_model::types::{BridgePortId, BridgePortRef, Epoch, InterfaceId, UnderlayId};
use rtrb::Producer;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN};
use wire::ip::{ETHER_TYPE_IPV6, IPV6_HEADER_LEN};
use wire::neighbor::{Arp, ETHER_TYPE_ARP, NEIGHBOR_ADVERTISEMENT};
use wire::tunnel::Mark;

use crate::events::{FrameOutcome, FrameReport, ProtocolEvent, ProtocolFrame};
use crate::frame::TaggedBytes;

/// Maximum oversized frames reported per second. The protocol thread sends far fewer replies; this limit keeps the ring
/// free for other traffic.
const TOO_BIG_PER_SECOND: u64 = 1000;
/// BFD packets per second and interface: enough for 1,000 peers at 100 ms, with jitter, whose copies on two paths
/// arrive by one link.
const BFD_PER_SECOND: u64 = 25_000;
/// ARP/ND replies from next hops, per second and underlay interface. Each router or peer is solicited at most three
/// times a second.
const REPLIES_PER_SECOND: u64 = 1_000;
/// All other ARP and ND packets per second and underlay interface, including every broadcast on the segment.
const REQUESTS_PER_SECOND: u64 = 2_000;
/// ICMP packets and membership queries per second and underlay interface. They can come from any source.
const ICMP_PER_SECOND: u64 = 1_000;
/// Host messages per second and interface: the heartbeats of all gateways, and switchover digests.
const HOST_MESSAGES_PER_SECOND: u64 = 20_000;
/// Copies of ARP and ND frames per second and interface, for bridges with `neighborSuppression`.
const NEIGHBORS_PER_SECOND: u64 = 1_000;
/// Replies to refreshes per second and interface: more than a host asks for. They have a limit of their own, because a
/// route is withdrawn if they are lost.
const REFRESHES_PER_SECOND: u64 = 20_000;
/// Rate limit for LACP and marker frames, per second and LAG member. A partner sends few, and at this rate the ring can
/// hold the frames of all members.
const LACP_PER_SECOND: u64 = 50;
/// Ring slots reserved for BFD.
const BFD_RESERVE: usize = 64;
/// Ring slots reserved for BFD and next hop replies. A peer goes down without either, so a flood of other packets must
/// not displace them.
const RESERVE: usize = BFD_RESERVE + 32;

/// A token bucket whose depth is one second's worth of tokens.
#[derive(Clone, Copy, Debug)]
pub(in crate::pipeline) struct TokenBucket {
    tokens: u64,
    since: u64,
    per_second: u64,
    ticks_per_second: u64,
}

impl TokenBucket {
    /// A full bucket.
    pub(in crate::pipeline) fn new(per_second: u64, ticks_per_second: u64) -> Self {
        let ticks_per_second = ticks_per_second.max(1);
        Self { tokens: per_second, since: 0, per_second, ticks_per_second }
    }

    /// Takes a token, if there is one.
    pub(in crate::pipeline) fn take(&mut self, now: u64) -> bool {
        let gained =
            now.saturating_sub(self.since).saturating_mul(self.per_second) / self.ticks_per_second;
        if gained > 0 {
            self.tokens = self.tokens.saturating_add(gained).min(self.per_second);
            self.since = now;
        }
        match self.tokens.checked_sub(1) {
            Some(left) => {
                self.tokens = left;
                true
            }
            None => false,
        }
    }
}

/// The rate limits of one interface.
#[derive(Clone, Copy, Debug)]
struct RateLimits {
    bfd: TokenBucket,
    replies: TokenBucket,
    requests: TokenBucket,
    icmp: TokenBucket,
    host_messages: TokenBucket,
    neighbors: TokenBucket,
    refreshes: TokenBucket,
    overheard: TokenBucket,
    lacp: TokenBucket,
}

/// One worker's end of the ring.
#[derive(Debug)]
pub(in crate::pipeline) struct ProtocolSender {
    ring: Producer<ProtocolFrame>,
    by_interface: Box<[RateLimits]>,
    too_big: TokenBucket,
    /// Whether the last copy of a switchover frame was lost to a full ring.
    missed: bool,
}

impl ProtocolSender {
    /// Creates rate limits for interface numbers below `interfaces`.
    pub(in crate::pipeline) fn new(
        ring: Producer<ProtocolFrame>,
        interfaces: usize,
        ticks_per_second: u64,
    ) -> Self {
        let limit = |per_second| TokenBucket::new(per_second, ticks_per_second);
        let limits = RateLimits {
            bfd: limit(BFD_PER_SECOND),
            replies: limit(REPLIES_PER_SECOND),
            requests: limit(REQUESTS_PER_SECOND),
            icmp: limit(ICMP_PER_SECOND),
            host_messages: limit(HOST_MESSAGES_PER_SECOND),
            neighbors: limit(NEIGHBORS_PER_SECOND),
            refreshes: limit(REFRESHES_PER_SECOND),
            overheard: limit(NEIGHBORS_PER_SECOND),
            lacp: limit(LACP_PER_SECOND),
        };
        let by_interface = vec![limits; interfaces + 1].into();
        Self { ring, by_interface, too_big: limit(TOO_BIG_PER_SECOND), missed: false }
    }

    /// Whether the protocol thread has yet to take some frame.
    pub(in crate::pipeline) fn has_frames(&self) -> bool {
        self.ring.slots() < self.ring.buffer().capacity()
    }

    /// Sends an underlay protocol packet ([`ProtocolEvent::Consumed`], [`ProtocolEvent::Copied`]) received on `link` of
    /// `interface`, without the link's tag. Returns false if it is rate-limited or the ring is full.
    #[inline(never)]
    pub(in crate::pipeline) fn send_packet(
        &mut self,
        event: ProtocolEvent,
        link: UnderlayId,
        frame: TaggedBytes<'_>,
        interface: InterfaceId,
        now: u64,
    ) -> bool {
        let Some(limits) = self.by_interface.get_mut(interface.index()) else { return false };
        let (ProtocolEvent::Consumed(reason) | ProtocolEvent::Copied(reason)) = event else {
            return false;
        };
        let (limit, reserve) = match reason {
            PuntReason::Bfd => (&mut limits.bfd, 0),
            PuntReason::UnderlayNeighbor if is_unicast_reply(frame) => {
                (&mut limits.replies, BFD_RESERVE)
            }
            PuntReason::UnderlayNeighbor => (&mut limits.requests, RESERVE),
            PuntReason::HostMessage => (&mut limits.host_messages, RESERVE),
            _ => (&mut limits.icmp, RESERVE),
        };
        self.ring.slots() > reserve
            && limit.take(now)
            && self.push(event, link, BridgePortRef::NONE, frame)
    }

    /// Sends a slow protocol frame from a LAG member. Returns false if it is rate-limited or the ring is full. It may
    /// use the reserved slots, since the link goes down without it.
    #[inline(never)]
    pub(super) fn send_lacp(&mut self, frame: &[u8], interface: InterfaceId, now: u64) -> bool {
        let limits = self.by_interface.get_mut(interface.index());
        limits.is_some_and(|limits| limits.lacp.take(now))
            && self.push(
                ProtocolEvent::Lacp { interface },
                UnderlayId(0),
                BridgePortRef::NONE,
                TaggedBytes { bytes: frame, pop: 0 },
            )
    }

    /// Sends a copy of an ARP or ND frame for neighbour learning, without its classifying tags. If the
    /// copy is lost, an outdated entry lasts until it is verified (rule S6).
    #[inline(never)]
    pub(in crate::pipeline) fn send_neighbor_copy(
        &mut self,
        handling: Handling,
        mark: Mark,
        bridge_port: BridgePortRef,
        frame: TaggedBytes<'_>,
        interface: InterfaceId,
        now: u64,
    ) {
        let Some(limits) = super::limit_of(&mut self.by_interface, interface) else { return };
        let limit = match handling {
            Handling::Refreshed | Handling::Relayed => &mut limits.refreshes,
            Handling::Bridged | Handling::Answered | Handling::Repeated => &mut limits.neighbors,
        };
        if self.ring.slots() > RESERVE && limit.take(now) {
            self.push(ProtocolEvent::Neighbor(handling, mark), UnderlayId(0), bridge_port, frame);
        }
    }

    /// Sends a copy of an ARP or ND frame that a standby trunk has dropped.
    pub(in crate::pipeline) fn send_overheard(
        &mut self,
        frame: &[u8],
        interface: InterfaceId,
        now: u64,
    ) {
        let Some(limits) = super::limit_of(&mut self.by_interface, interface) else { return };
        if self.ring.slots() > RESERVE && limits.overheard.take(now) {
            let (event, frame) =
                (ProtocolEvent::Overheard { interface }, TaggedBytes { bytes: frame, pop: 0 });
            self.push(event, UnderlayId(0), BridgePortRef::NONE, frame);
        }
    }

    /// Sends a copy of a frame of a VLAN in switchover, without its tags. If the ring is full, the next copy
    /// reports the loss.
    #[inline(never)]
    pub(in crate::pipeline) fn send_switchover_copy(
        &mut self,
        outcome: FrameOutcome,
        image: Epoch,
        bridge_port: BridgePortRef,
        frame: TaggedBytes<'_>,
    ) {
        let event = ProtocolEvent::Switchover(FrameReport { outcome, image, missed: self.missed });
        let is_sent =
            self.ring.slots() > RESERVE && self.push(event, UnderlayId(0), bridge_port, frame);
        self.missed = !is_sent;
    }

    /// Reports a frame from `bridge_port` that exceeds the egress `mtu`, without its tags. A lost
    /// report is harmless, because the sender retries.
    #[inline(never)]
    pub(in crate::pipeline) fn send_too_big(
        &mut self,
        mtu: u16,
        bridge_port: BridgePortRef,
        frame: TaggedBytes<'_>,
        now: u64,
    ) {
        // Bridge port 0 marks a frame from the control plane itself.
        let is_group = frame.bytes.first().is_none_or(|byte| byte & 1 != 0);
        if !is_group
            && bridge_port.id != BridgePortId(0)
            && self.ring.slots() > RESERVE
            && self.too_big.take(now)
        {
            self.push(ProtocolEvent::TooBig { mtu }, UnderlayId(0), bridge_port, frame);
        }
    }

    /// Pushes a frame without its classifying tags. Returns false if the ring is full.
    fn push(
        &mut self,
        event: ProtocolEvent,
        link: UnderlayId,
        bridge_port: BridgePortRef,
        TaggedBytes { bytes: frame, pop }: TaggedBytes<'_>,
    ) -> bool {
        let (addresses, rest) = frame.split_at(frame.len().min(ADDRESSES_LEN));
        let rest = rest.get(pop..).unwrap_or_default();
        let mut bytes = ArrayVec::new();
        for part in [addresses, rest] {
            let part = part.get(..bytes.remaining_capacity()).unwrap_or(part);
            // Cannot fail: the part was truncated above.
            let _ = bytes.try_extend_from_slice(part);
        }
        let len = u32::try_from(addresses.len() + rest.len()).unwrap_or(u32::MAX);
        self.ring.push(ProtocolFrame { event, link, bridge_port, len, bytes }).is_ok()
    }
}

/// Whether an ARP or ND frame is a unicast reply or advertisement. Broadcast replies and
/// multicast advertisements are announcements, which every end host may send.
fn is_unicast_reply(TaggedBytes { bytes: frame, pop }: TaggedBytes<'_>) -> bool {
    let u16_at = |at: usize| frame.get(at..at + 2).map(|two| u16::from_be_bytes([two[0], two[1]]));
    let is_group = frame.first().is_none_or(|byte| byte & 1 != 0);
    let packet = HEADER_LEN + pop;
    !is_group
        && match u16_at(ADDRESSES_LEN + pop) {
            // RFC 826: ar$op is at offset 6.
            Some(ETHER_TYPE_ARP) => u16_at(packet + 6) == Some(Arp::REPLY),
            Some(ETHER_TYPE_IPV6) => {
                frame.get(packet + IPV6_HEADER_LEN) == Some(&NEIGHBOR_ADVERTISEMENT)
            }
            _ => false,
        }
}
