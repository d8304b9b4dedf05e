//! Stores the frames that wait to be flooded, and picks the next one by deficit round robin (rules B3 and B4).

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::ops::Range;

use bridge_model::types::Fid;

use super::lists::{Lists, Slot};
use crate::events::PROTOCOL_LEN;
use crate::image::Image;
use crate::live::mac_key;
use crate::pipeline::egress::Ingress;
use crate::pipeline::parse::Parsed;

/// Frames that can wait: two default receive rings.
const SLOTS: Slot = 2048;
/// The longest frame that can wait.
pub(super) const SLOT_LEN: usize = PROTOCOL_LEN;
/// Frames up to this length lie close together, so that they touch few pages.
const SHORT_LEN: usize = 256;
/// Two for each learning domain, so that its ARP does not wait behind its own multicast or unknown unicast.
const QUEUES: usize = 2 << u16::BITS;
/// Copies that a queue earns in one round.
const QUANTUM: i64 = 256;
const DESTINATION_BITS: u32 = 14;

/// The state of the leases that a flooded frame depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leases {
    /// The frame came from a trunk without a lease, as one in transit may.
    pub(super) is_ingress_expired: bool,
    /// Number of trunks in its flood list that have no lease.
    pub(super) expired_trunks: usize,
}

/// A waiting frame without its bytes.
#[derive(Clone, Copy, Debug)]
pub(super) struct Waiting {
    pub(super) parsed: Parsed,
    /// The interface and time of its arrival.
    pub(super) ingress: Ingress,
    pub(super) len: usize,
    /// The state of its leases on arrival.
    pub(super) leases: Leases,
    /// Its learning domain has changed since.
    pub(super) is_outdated: bool,
}

#[derive(Debug)]
struct Turn {
    queue: usize,
    deficit: i64,
}

/// The flood backlog of one worker. It keeps bytes, not buffers, which the receive rings would then lack.
#[derive(Debug)]
pub(in crate::pipeline) struct Backlog {
    frames: Box<[Option<Waiting>]>,
    bytes: Box<[u8]>,
    free: Vec<Slot>,
    queues: Lists,
    /// The queues that have frames, in the order of their turns.
    round: VecDeque<Turn>,
    /// The longest of the queues that were recently used.
    longest: usize,
    /// The unknown unicast frames, by a hash of their destination.
    destinations: Lists,
    /// The factor of that hash, which no sender can guess.
    factor: u64,
    unicast_count: usize,
}

#[inline]
fn queue_of(parsed: &Parsed) -> usize {
    2 * parsed.class.word.fid().index() + usize::from(parsed.is_broadcast())
}

fn byte_range(slot: Slot, len: usize) -> Range<usize> {
    let (index, short_area) = (usize::from(slot - 1), usize::from(SLOTS) * SHORT_LEN);
    let start = if len <= SHORT_LEN { index * SHORT_LEN } else { short_area + index * SLOT_LEN };
    start..start + len
}

impl Backlog {
    pub(in crate::pipeline) fn new() -> Self {
        Self {
            frames: vec![None; usize::from(SLOTS) + 1].into(),
            bytes: vec![0; byte_range(SLOTS, SLOT_LEN).end].into(),
            free: (1..=SLOTS).rev().collect(),
            queues: Lists::new(QUEUES, SLOTS),
            round: VecDeque::with_capacity(SLOTS.into()),
            longest: 0,
            destinations: Lists::new(1 << DESTINATION_BITS, SLOTS),
            factor: RandomState::new().hash_one(0) | 1,
            unicast_count: 0,
        }
    }

    #[inline]
    pub(in crate::pipeline) fn is_empty(&self) -> bool {
        self.round.is_empty()
    }

    #[inline]
    pub(super) const fn is_full(&self) -> bool {
        self.free.is_empty()
    }

    #[inline]
    pub(in crate::pipeline) const fn has_unicast(&self) -> bool {
        self.unicast_count != 0
    }

    #[inline]
    fn destination_list(&self, fid: Fid, mac: u64) -> usize {
        (mac_key(fid, mac).wrapping_mul(self.factor) >> (u64::BITS - DESTINATION_BITS)) as usize
    }

    #[inline]
    pub(super) fn get(&self, slot: Slot) -> Option<&Waiting> {
        self.frames.get(usize::from(slot))?.as_ref()
    }

    pub(super) fn bytes(&self, slot: Slot) -> &[u8] {
        self.get(slot)
            .and_then(|frame| self.bytes.get(byte_range(slot, frame.len)))
            .unwrap_or_default()
    }

    /// Appends a frame of at most [`SLOT_LEN`] bytes to its queue. The backlog must not be full.
    pub(super) fn push(&mut self, frame: &Waiting, bytes: &[u8]) {
        let Some(slot) = self.free.pop() else { return };
        if let Some(entry) = self.frames.get_mut(usize::from(slot))
            && let Some(room) = self.bytes.get_mut(byte_range(slot, bytes.len()))
        {
            *entry = Some(*frame);
            room.copy_from_slice(bytes);
        }
        let (parsed, queue) = (&frame.parsed, queue_of(&frame.parsed));
        if self.queues.len(queue) == 0 {
            self.round.push_back(Turn { queue, deficit: QUANTUM });
        }
        self.queues.push(queue, slot);
        self.track_longest(queue);
        if !parsed.is_group() {
            self.destinations
                .push(self.destination_list(parsed.class.word.fid(), parsed.dst), slot);
            self.unicast_count += 1;
        }
    }

    pub(super) fn remove(&mut self, slot: Slot) -> Option<Waiting> {
        let frame = self.frames.get_mut(usize::from(slot))?.take()?;
        let (parsed, queue) = (&frame.parsed, queue_of(&frame.parsed));
        self.free.push(slot);
        self.queues.remove(queue, slot);
        self.track_longest(queue);
        if self.queues.len(queue) == 0
            && let Some(at) = self.round.iter().position(|turn| turn.queue == queue)
        {
            self.round.remove(at);
        }
        if !parsed.is_group() {
            self.destinations
                .remove(self.destination_list(parsed.class.word.fid(), parsed.dst), slot);
            self.unicast_count -= 1;
        }
        Some(frame)
    }

    #[inline]
    fn track_longest(&mut self, queue: usize) {
        if self.queues.len(queue) > self.queues.len(self.longest) {
            self.longest = queue;
        }
    }

    /// Returns the frame that has to make room for `parsed`: the oldest of the longest queue, if that is longer than
    /// the new frame's would be.
    #[inline]
    pub(super) fn victim(&mut self, parsed: &Parsed) -> Option<Slot> {
        let queue = queue_of(parsed);
        self.track_longest(queue);
        let is_fair = self.queues.len(self.longest) > self.queues.len(queue) + 1;
        self.queues.iter(self.longest).next().filter(|_| is_fair)
    }

    /// Returns the frame whose turn it is.
    pub(super) fn next_due(&mut self) -> Option<Slot> {
        while self.round.front()?.deficit <= 0 {
            let turn = self.round.pop_front()?;
            self.round.push_back(Turn { deficit: turn.deficit + QUANTUM, ..turn });
        }
        self.queues.iter(self.round.front()?.queue).next()
    }

    /// Charges the queue of the frame that is [due](Self::next_due).
    pub(super) fn charge(&mut self, cost: i64) {
        if let Some(turn) = self.round.front_mut() {
            turn.deficit -= cost;
        }
    }

    /// Returns the oldest frame to a unicast destination.
    #[inline]
    pub(super) fn oldest_to(&self, fid: Fid, mac: u64) -> Option<(Slot, &Waiting)> {
        let slots = self.destinations.iter(self.destination_list(fid, mac));
        slots
            .filter_map(|slot| Some((slot, self.get(slot)?)))
            .find(|(_, frame)| frame.parsed.dst == mac && frame.parsed.class.word.fid() == fid)
    }

    /// Carries the frames over to the image `new`, and marks those whose learning domain differs from that of `old`.
    pub(in crate::pipeline) fn change_image(&mut self, old: &Image, new: &Image) {
        for turn in &self.round {
            let mut is_same = None;
            for slot in self.queues.iter(turn.queue) {
                let Some(Some(frame)) = self.frames.get_mut(usize::from(slot)) else { continue };
                let fid = frame.parsed.class.word.fid();
                frame.is_outdated |= !*is_same.get_or_insert_with(|| old.floods_like(new, fid));
                frame.parsed.class.bridge_ports = new.fid(fid).bridge_ports;
            }
        }
    }
}
