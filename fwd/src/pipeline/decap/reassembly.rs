//! Rule U14: fragments of tunnel packets are reassembled.
//!
//! A fragment's payload is copied into the worker's own memory and its buffer is freed at once, so no frame is held
//! between iterations. The reassembled packet is written into the buffer of the fragment that completes it, and
//! continues in that burst under the current tables and leases.

use std::net::IpAddr;

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::topology::Fragmentation;
use wire::bytes::array;
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN};
use wire::fragment::{Fragment, MAX_FRAGMENTS, MAX_PAYLOAD_LEN, Part, Reassembled, combined_ecn};
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_GRE, PROTOCOL_UDP};

use super::slow_path::{Received, receive};
use crate::counters::PortSlot;
use crate::events::{self, DropSample};
use crate::frame::Frame;
use crate::heap::HeapFrame;
use crate::image::{Image, LinkImage};
use crate::pipeline::control::TokenBucket;
use crate::pipeline::egress::{Egress, Origin};
use crate::pipeline::encap::PACKETS_PER_SECOND;
use crate::pipeline::{NO_INTERFACE, Worker};

/// Reassembly slots, used round-robin, so an incomplete packet is dropped after this many others have begun. That is
/// long before its identification recurs and it could be misassembled (RFC 4963).
const SLOTS: usize = 64;

/// Identifies the fragments of one packet. The source address implies the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Key {
    identification: u32,
    source: IpAddr,
    destination: IpAddr,
}

impl Key {
    const fn of(fragment: &Fragment<'_>) -> Self {
        let Fragment { packet, identification, .. } = *fragment;
        Self { identification, source: packet.source, destination: packet.destination }
    }
}

/// A packet of which some fragments have arrived.
#[derive(Debug)]
struct Partial {
    key: Key,
    deadline: u64,
    ecn: u8,
    parts: ArrayVec<Part, MAX_FRAGMENTS>,
    /// A sample of the first fragment received, reported if reassembly fails.
    sample: DropSample,
}

impl Partial {
    /// Records a fragment. Returns `None` if it conflicts with the others (RFC 5722), or exceeds the fragment limit.
    fn add(&mut self, new: Part, ecn: u8) -> Option<()> {
        let precedes = |one: &Part, other: &Part| one.end <= other.start && !one.is_last;
        if !self.parts.iter().all(|old| precedes(old, &new) || precedes(&new, old)) {
            return None;
        }
        self.ecn = combined_ecn(self.ecn, ecn)?;
        self.parts.try_push(new).ok()
    }

    /// The length of the payload, once all of it is there.
    fn complete_len(&self) -> Option<usize> {
        let arrived: usize = self.parts.iter().map(|part| part.end - part.start).sum();
        self.parts.iter().any(|part| part.is_last && part.end == arrived).then_some(arrived)
    }
}

/// One worker's incomplete packets: about 700 KiB.
#[derive(Debug)]
pub(in crate::pipeline) struct Reassembly {
    partials: Box<[Option<Partial>]>,
    /// [`MAX_PAYLOAD_LEN`] bytes per slot.
    payloads: Box<[u8]>,
    /// The slot for the next packet.
    next: usize,
    /// A lower bound on the deadlines of all incomplete packets.
    first_deadline: u64,
    /// The reassembly timeout in ticks: one second.
    timeout: u64,
    rate_limit: TokenBucket,
}

impl Reassembly {
    pub(in crate::pipeline) fn new(ticks_per_second: u64) -> Self {
        Self {
            partials: (0..SLOTS).map(|_| None).collect(),
            payloads: vec![0; SLOTS * MAX_PAYLOAD_LEN].into(),
            next: 0,
            first_deadline: u64::MAX,
            timeout: ticks_per_second,
            rate_limit: TokenBucket::new(PACKETS_PER_SECOND, ticks_per_second),
        }
    }

    fn find(&self, fragment: &Fragment<'_>, now: u64) -> Option<usize> {
        // An atomic fragment is never combined with others (RFC 6946).
        if fragment.part.start == 0 && fragment.part.is_last {
            return None;
        }
        let key = Key::of(fragment);
        let is_match = |partial: &Partial| partial.key == key && now < partial.deadline;
        self.partials.iter().position(|partial| partial.as_ref().is_some_and(is_match))
    }

    /// Adds a fragment to the packet in `slot`. Once the packet is complete, the slot is freed and its payload remains
    /// readable.
    fn add(
        &mut self,
        slot: usize,
        fragment: &Fragment<'_>,
    ) -> Result<Option<Reassembled>, DropReason> {
        const REFUSED: DropReason = DropReason::TunnelFragment;
        let Fragment { packet, part, .. } = *fragment;
        let entry = self.partials.get_mut(slot).ok_or(REFUSED)?;
        let partial = entry.as_mut().filter(|it| !it.parts.contains(&part)).ok_or(REFUSED)?;
        if partial.add(part, packet.ecn).is_none() {
            *entry = None;
            return Err(REFUSED);
        }
        let (protocol, ecn) = (packet.protocol, partial.ecn);
        let whole = partial.complete_len().map(|len| Reassembled { protocol, ecn, len });
        if whole.is_some() {
            *entry = None;
        }
        let payload = self.payloads.as_chunks_mut::<MAX_PAYLOAD_LEN>().0.get_mut(slot);
        let room = payload.and_then(|payload| payload.get_mut(part.start..part.end));
        room.ok_or(REFUSED)?.copy_from_slice(packet.payload);
        Ok(whole)
    }

    /// Writes the packet in `slot` into the buffer of one of its fragments, whose IP header is at `header`. Returns
    /// `None` if the buffer is too small.
    fn fill<F: Frame>(
        &self,
        frame: &mut F,
        header: std::ops::Range<usize>,
        slot: usize,
        whole: Reassembled,
    ) -> Option<()> {
        let payload = self.payloads.as_chunks::<MAX_PAYLOAD_LEN>().0.get(slot)?.get(..whole.len)?;
        let end = header.end + whole.len;
        frame.pad_to(end).then_some(())?;
        frame.truncate(end);
        frame.bytes_mut().get_mut(header.end..end)?.copy_from_slice(payload);
        whole.write_header(frame.bytes_mut().get_mut(header)?);
        Some(())
    }
}

/// Parses a frame with `pop` bytes of tags as a fragment, if it can be part of a peer's tunnel packet.
pub(crate) fn tunnel_fragment<'f>(
    image: &Image,
    frame: &'f [u8],
    pop: usize,
) -> Option<Fragment<'f>> {
    let ether_type = u16::from_be_bytes(array(frame, ADDRESSES_LEN + pop)?);
    let fragment = Fragment::parse(ether_type, frame.get(HEADER_LEN + pop..)?)?;
    let Fragment { packet, part, .. } = fragment;
    let source = image.underlay.sources.get(packet.source)?;
    let peer = source.sender.peer();
    let is_tunnel = if source.vxlan_port == 0 {
        packet.protocol == PROTOCOL_GRE
    } else {
        // Only the first fragment contains the UDP destination port.
        let has_port = array(packet.payload, 2) == Some(source.vxlan_port.to_be_bytes());
        packet.protocol == PROTOCOL_UDP && (part.start > 0 || has_port)
    };
    let is_allowed = image.peers.get(usize::from(peer))?.fragmentation != Fragmentation::Off;
    (is_tunnel && is_allowed && part.end <= MAX_PAYLOAD_LEN).then_some(fragment)
}

/// Whether a fragment that matches no incomplete packet should start a new reassembly. If the kernel shares the link's
/// address, only an initial fragment does, since any other may belong to a packet for the kernel.
pub(crate) const fn begins_packet(link: &LinkImage, fragment: &Fragment<'_>) -> bool {
    fragment.part.start == 0 || link.kernel.is_none()
}

/// Reassembles these frames as a worker would, for a trace. Returns `None` if a fragment is missing.
pub(crate) fn reassembled(
    image: &Image,
    frames: &[&[u8]],
    pop: usize,
) -> Result<Option<HeapFrame>, DropReason> {
    const REFUSED: DropReason = DropReason::TunnelFragment;
    let mut table = Reassembly::new(1);
    for (index, frame) in frames.iter().enumerate() {
        let fragment = tunnel_fragment(image, frame, pop).ok_or(REFUSED)?;
        if index == 0 {
            let sample = DropSample {
                reason: REFUSED,
                port: PortSlot::UNATTRIBUTED,
                interface: NO_INTERFACE,
                len: 0,
                ticks: 0,
                head: ArrayVec::new(),
            };
            let (key, ecn) = (Key::of(&fragment), fragment.packet.ecn);
            table.partials[0] =
                Some(Partial { key, deadline: u64::MAX, ecn, parts: ArrayVec::new(), sample });
        } else if table.find(&fragment, 0).is_none() {
            continue;
        }
        if let Some(whole) = table.add(0, &fragment)? {
            let is_ipv4 = fragment.packet.source.is_ipv4();
            let ip_at = HEADER_LEN + pop;
            let header = ip_at..ip_at + if is_ipv4 { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
            let mut packet = HeapFrame::new(frame);
            table.fill(&mut packet, header, 0, whole).ok_or(DropReason::RxTooLong)?;
            return Ok(Some(packet));
        }
    }
    Ok(None)
}

impl<F: Frame> Egress<F> {
    /// Handles a [`Received::Fragment`], and returns that value again if it is not part of a tunnel packet. If it
    /// completes a packet, `frame` holds that packet afterwards.
    #[cold]
    #[inline(never)]
    pub(super) fn reassemble(
        &mut self,
        image: &Image,
        link: &LinkImage,
        frame: &mut F,
        pop: usize,
        origin: Origin,
    ) -> Received {
        let Some(fragment) = tunnel_fragment(image, frame.bytes(), pop) else {
            return Received::Fragment;
        };
        let slot = match self.reassembly.find(&fragment, origin.now) {
            Some(slot) => slot,
            None if !begins_packet(link, &fragment) => return Received::Fragment,
            None if self.reassembly.rate_limit.take(origin.now) => {
                self.begin_packet(&fragment, frame.bytes(), origin)
            }
            None => return Received::Dropped(DropReason::FragmentLimit),
        };
        let is_ipv4 = fragment.packet.source.is_ipv4();
        let ip_at = HEADER_LEN + pop;
        let header = ip_at..ip_at + if is_ipv4 { IPV4_HEADER_LEN } else { IPV6_HEADER_LEN };
        match self.reassembly.add(slot, &fragment) {
            Ok(Some(whole)) => match self.reassembly.fill(frame, header, slot, whole) {
                Some(()) => receive(image, link, frame.bytes(), pop),
                None => Received::Dropped(DropReason::RxTooLong),
            },
            Ok(None) => Received::Consumed(PuntReason::Fragment),
            Err(reason) => Received::Dropped(reason),
        }
    }

    /// Assigns the next slot to a new packet, evicting any incomplete one.
    fn begin_packet(&mut self, fragment: &Fragment<'_>, frame: &[u8], origin: Origin) -> usize {
        let table = &mut *self.reassembly;
        let slot = table.next;
        let deadline = origin.now.saturating_add(table.timeout);
        table.next = (slot + 1) % SLOTS;
        table.first_deadline = table.first_deadline.min(deadline);
        let sample = DropSample {
            reason: DropReason::TunnelFragment,
            port: origin.port,
            interface: origin.interface,
            len: u32::try_from(frame.len()).unwrap_or(u32::MAX),
            ticks: origin.now,
            head: events::head(frame),
        };
        let (key, ecn) = (Key::of(fragment), fragment.packet.ecn);
        let new = Partial { key, deadline, ecn, parts: ArrayVec::new(), sample };
        if let Some(old) = table.partials.get_mut(slot).and_then(|entry| entry.replace(new)) {
            self.count_reassembly_failure(old.sample);
        }
        slot
    }

    #[cold]
    fn expire_overdue(&mut self, now: u64) {
        for slot in 0..SLOTS {
            let entry = self.reassembly.partials.get_mut(slot);
            if let Some(old) = entry.and_then(|entry| entry.take_if(|it| it.deadline <= now)) {
                self.count_reassembly_failure(old.sample);
            }
        }
        let deadlines = self.reassembly.partials.iter().flatten().map(|partial| partial.deadline);
        self.reassembly.first_deadline = deadlines.min().unwrap_or(u64::MAX);
    }
}

impl<F: Frame> Worker<F> {
    /// Drops and counts the packets whose reassembly has timed out. Call it in every iteration, before
    /// [`flush`](Self::flush).
    #[inline]
    pub fn expire_fragments(&mut self, now: u64) {
        if now >= self.egress.reassembly.first_deadline {
            self.egress.expire_overdue(now);
        }
    }
}
