//! What the stages of a burst tell each other.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::types::{InterfaceId, UnderlayId};

use super::admit::{Control, Parsed, Shape};
use super::lanes::{are_alike, fill, fold};
use super::parse::Selector;
use crate::counters::Note;
use crate::frame::BURST;
use crate::image::{ClassEntry, WideClass, WideMember};
use crate::mac::{Clock, Hashed, Identity, Suggestion, Unchanged};

/// A frame that leaves the burst before its data is looked at.
#[derive(Clone, Copy, Debug)]
pub(super) enum Leaving {
    /// To a reserved destination.
    Control(Control),
    /// A packet of an underlay protocol.
    Packet(PuntReason, UnderlayId),
}

/// The bits of an address in a word.
pub(super) const ADDRESS: u64 = (1 << 48) - 1;
/// That of a group address.
pub(super) const GROUP: u64 = 1 << 40;

/// What becomes of a frame: the index of a member in the image, or one of the others, which are
/// greater than any index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fate(u32);

impl Fate {
    /// To all, if nothing is known.
    pub(super) const FLOOD: Self = Self(u32::MAX);
    const DROP: u32 = 0xffff_0000;

    pub(super) fn drop(reason: DropReason) -> Self {
        Self(Self::DROP | u32::from(reason as u8))
    }

    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "below 2^21: the image is built so")]
    pub(super) const fn send(member: usize) -> Self {
        Self(member as u32)
    }

    #[inline]
    pub(super) const fn is_send(self) -> bool {
        self.0 < Self::DROP
    }

    /// The member that it is sent to.
    #[inline]
    pub(super) const fn member(self) -> usize {
        self.0 as usize
    }

    pub(super) fn reason(self) -> Option<DropReason> {
        let number = self.0.checked_sub(Self::DROP)?;
        DropReason::ALL.get(usize::try_from(number).ok()?).copied()
    }
}

/// Two words of each frame, a column each.
#[derive(Debug)]
pub(super) struct Pairs(pub(super) [[u64; BURST]; 2]);

impl Pairs {
    #[inline(always)]
    fn get(&self, index: usize) -> [u64; 2] {
        [self.0[0][index], self.0[1][index]]
    }

    #[inline(always)]
    pub(super) fn set(&mut self, index: usize, pair: [u64; 2]) {
        [self.0[0][index], self.0[1][index]] = pair;
    }

    #[inline(always)]
    pub(super) fn fill(&mut self, count: usize, [first, second]: [u64; 2]) {
        fill(&mut self.0[0], count, first);
        fill(&mut self.0[1], count, second);
    }
}

/// Words of each frame that stage 1 looks at, at most.
const WORDS: usize = 10;

/// What the stages tell each other about a burst, field by field, so that a stage reads only what it
/// needs and simple loops over one field become vector code.
#[derive(Debug)]
#[repr(C, align(64))]
pub(super) struct Scratch {
    /// Words of the frames as they lie in memory, and their lengths. Stage 5 has those of outer headers here.
    pub(super) words: [[u64; BURST]; WORDS],
    pub(super) octets: [u64; BURST],
    pub(super) selectors: [Selector; BURST],
    pub(super) fates: [Fate; BURST],
    pub(super) classes: Pairs,
    pub(super) shapes: [Shape; BURST],
    pub(super) source_macs: [u64; BURST],
    pub(super) destination_macs: [u64; BURST],
    /// The age clocks of the learning domains.
    pub(super) clocks: [Clock; BURST],
    pub(super) sources: [Hashed; BURST],
    pub(super) destinations: [Hashed; BURST],
    /// What the entries of the sources say if they need no change.
    pub(super) unchanged: [Unchanged; BURST],
    /// What the entries of the destinations are known by, and what may be those entries.
    pub(super) identities: [Identity; BURST],
    pub(super) suggestions: [Suggestion; BURST],
    /// The numbers of the members that the destinations are behind, and then their indices in the image.
    pub(super) found: [u64; BURST],
    /// The members that frames are sent to.
    pub(super) members: Pairs,
    /// Of frames that go into a tunnel: the hash of their flow.
    pub(super) flows: [u64; BURST],
    /// Of frames that get one tag: that, as it lies in memory.
    pub(super) tags: [u64; BURST],
    /// Of frames that are ready to leave: what is noted of them, and by which device they do.
    pub(super) notes: [Note; BURST],
    pub(super) exits: [InterfaceId; BURST],
    /// Frames that leave the burst, ascending.
    pub(super) leaving: ArrayVec<(usize, Leaving), BURST>,
}

impl Scratch {
    pub(super) fn new() -> Self {
        Self {
            words: [[0; BURST]; WORDS],
            octets: [0; BURST],
            selectors: [Selector::SPECIAL; BURST],
            fates: [Fate::FLOOD; BURST],
            classes: Pairs([[0; BURST]; 2]),
            shapes: [Shape::default(); BURST],
            source_macs: [0; BURST],
            destination_macs: [0; BURST],
            clocks: [Clock::default(); BURST],
            sources: [Hashed::default(); BURST],
            destinations: [Hashed::default(); BURST],
            unchanged: [Unchanged::default(); BURST],
            identities: [Identity::default(); BURST],
            suggestions: [Suggestion::default(); BURST],
            found: [0; BURST],
            members: Pairs([[0; BURST]; 2]),
            flows: [0; BURST],
            tags: [0; BURST],
            notes: [Note::default(); BURST],
            exits: [InterfaceId(0); BURST],
            leaving: ArrayVec::new(),
        }
    }

    #[inline(always)]
    pub(super) fn put(&mut self, index: usize, parsed: Parsed) {
        self.source_macs[index] = parsed.src;
        self.destination_macs[index] = parsed.dst;
        self.classes.set(index, parsed.class.wide().0);
        self.shapes[index] = parsed.shape;
    }

    #[inline(always)]
    pub(super) fn get(&self, index: usize) -> Parsed {
        Parsed {
            dst: self.destination_macs[index],
            src: self.source_macs[index],
            class: self.class(index).entry(),
            shape: self.shapes[index],
        }
    }

    #[inline(always)]
    pub(super) fn class(&self, index: usize) -> WideClass {
        WideClass(self.classes.get(index))
    }

    #[inline(always)]
    pub(super) fn member(&self, index: usize) -> WideMember {
        WideMember(self.members.get(index))
    }

    /// What all of so many frames came in by, if that is one place.
    #[inline(always)]
    pub(super) fn one_class(&self, frames: usize) -> Option<ClassEntry> {
        let [first, second] = &self.classes.0;
        // Mostly the second frame tells already.
        let is_one = (frames == 1 || first[0] == first[1])
            && are_alike(first, frames, |word| word)
            && are_alike(second, frames, |word| word);
        is_one.then(|| self.class(0).entry())
    }

    /// Whether so many frames, which came in by one place, are from one station to one other, as those of a
    /// large transfer are: what holds for the first holds for all.
    #[inline(always)]
    pub(super) fn is_train(&self, frames: usize) -> bool {
        // Mostly the second frame tells already. Frames that need no lookup have no addresses.
        (frames == 1 || self.destination_macs[0] == self.destination_macs[1])
            && self.source_macs[0] != 0
            && are_alike(&self.destination_macs, frames, |mac| mac)
            && are_alike(&self.source_macs, frames, |mac| mac)
    }

    /// The octets of the longest of so many frames without the tags that are taken off, if each loses as many. One
    /// place takes frames with and without a tag: priority-tagged ones, and those of a native VLAN.
    #[inline(always)]
    pub(super) fn longest(&self, frames: usize) -> Option<usize> {
        if !are_alike(&self.shapes, frames, Shape::pop) {
            return None;
        }
        let longest = fold(&self.shapes, frames, 0, |longest, shape| shape.octets().max(longest));
        usize::try_from(longest).ok()?.checked_sub(self.shapes[0].pop())
    }

    /// Notes a frame that needs no lookup: it is dropped, or goes to a place that is known already.
    pub(super) fn put_fate(&mut self, index: usize, shape: Shape, fate: Fate) {
        self.fates[index] = fate;
        self.put(index, Parsed { shape, ..Parsed::NONE });
    }

    /// Notes a frame that leaves the burst.
    pub(super) fn put_leaving(&mut self, index: usize, shape: Shape, leaving: Leaving) {
        let _ = self.leaving.try_push((index, leaving));
        self.put(index, Parsed { shape, ..Parsed::NONE });
    }

    /// Has data dropped that came by a VID of a trunk, before anything is learned from it. Control frames
    /// have left the burst by now.
    #[cold]
    pub(super) fn stand_by(&mut self, frames: usize) {
        for index in 0..frames.min(BURST) {
            if self.fates[index] == Fate::FLOOD && self.class(index).entry().vid() != 0 {
                self.fates[index] = Fate::drop(DropReason::TrunkStandby);
            }
        }
    }

    /// Moves everything after `index` one place forward: that frame has left the burst.
    pub(super) fn remove(&mut self, index: usize) {
        self.fates.copy_within(index + 1.., index);
        for column in &mut self.classes.0 {
            column.copy_within(index + 1.., index);
        }
        self.shapes.copy_within(index + 1.., index);
        self.source_macs.copy_within(index + 1.., index);
        self.destination_macs.copy_within(index + 1.., index);
    }
}
