//! Who sent it and where it goes.

use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{Fid, MemberId};
use rtrb::Producer;

use super::admit::Parsed;
use super::lanes::Lanes;
use super::recent::Recent;
use crate::counters::CounterWriter;
use crate::frame::BURST;
use crate::holds::Claim;
use crate::image::{ClassEntry, Image, InterfaceImage};
use crate::mac::{Hashed, Hit, Kernel, LearnEvent};

/// What a destination means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// One member, by its index in the image.
    Member(usize),
    /// Nobody knows: to all.
    Unknown,
    /// Nowhere.
    Drop(DropReason),
}

/// Looks up an individual destination, for a frame that came in by `class`.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(crate) fn destination<K: Kernel>(
    kernel: K,
    image: &Image,
    class: &ClassEntry,
    (source, destination): (Hashed, Hashed),
) -> Destination {
    // A station that talks to itself is where it sends from, learned or not.
    if destination == source {
        return Destination::Drop(DropReason::Hairpin);
    }
    let Some(hit) = image.mac.find(kernel, destination) else { return Destination::Unknown };
    toward(image, class, hit.member())
}

/// What it means for a frame that came in by `class` that its destination is behind the member with this number.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
pub(super) fn toward(image: &Image, class: &ClassEntry, number: MemberId) -> Destination {
    let index = class.members.index(number);
    let Some(member) = image.members.get(index).filter(|to| image.member_is_usable(to)) else {
        return Destination::Unknown;
    };
    if number == class.word.member() {
        return Destination::Drop(DropReason::Hairpin);
    }
    if member.is_beyond_horizon(class) {
        return Destination::Drop(DropReason::SplitHorizon);
    }
    Destination::Member(index)
}

/// What a source means to the station's entry. Pure, so that a trace can ask as well.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// The entry says the same; its age may need a refresh.
    Same,
    /// There is no entry yet.
    New,
    /// The entry names another place, or one that is no more.
    Moved { from: MemberId },
    /// A limit keeps the station from being learned.
    Limited,
    /// Learning is off where it came in.
    Unlearned,
    /// It flaps: the learner decides when the entry moves.
    Held,
    /// The frame may not pass.
    Drop(DropReason),
}

/// Judges a source whose entry is not the plain case.
pub(crate) fn judge(
    image: &Image,
    interface: &InterfaceImage,
    parsed: &Parsed,
    hit: Option<&Hit<'_>>,
) -> Source {
    let (fid, member) = (parsed.class.word.fid(), parsed.class.word.member());
    let fid_image = image.fid(fid);
    // An entry whose member is retired, or a peer that is down, is void: as good as none.
    let valid = hit.filter(|hit| {
        let place = image.member(fid_image.members, hit.member());
        place.is_some_and(|place| image.member_is_usable(place))
    });
    if let Some(hit) = valid {
        if hit.member() == member {
            return Source::Same;
        }
        if hit.is_static() {
            return Source::Drop(DropReason::StaticMacViolation);
        }
        let is_multihomed = |member| {
            let peer = image.member(fid_image.members, member).and_then(|place| image.peer(place));
            peer.is_some_and(|(peer, _)| peer.cell.is_multihomed())
        };
        if is_multihomed(member) && is_multihomed(hit.member()) {
            return Source::Same;
        }
    }
    let policy = image.policy(fid_image.members, member);
    if !policy.learns() {
        // At a flush, static entries get the numbers of the next image just before workers get that image.
        let is_renumbered = hit.is_some_and(|hit| {
            hit.is_static() && image.member(fid_image.members, hit.member()).is_none()
        });
        let is_refused = policy.static_macs_only && !is_renumbered;
        return if is_refused {
            Source::Drop(DropReason::SourceNotStatic)
        } else {
            Source::Unlearned
        };
    }
    if valid.is_some() && image.live.holds.contains(fid, parsed.src) {
        return Source::Held;
    }
    let (slot, port_drops) = match parsed.shape.port() {
        // A peer has no limit of its own.
        Some(slot) => (slot, false),
        None => interface.port(parsed.shape.tagged()),
    };
    // A move within the domain does not add to it.
    let fid_full = valid.is_none() && image.live.fid_is_full(fid);
    let port_full = image.live.port_is_full(slot);
    if fid_full && fid_image.drops_over_limit || port_full && port_drops {
        return Source::Drop(DropReason::MacLimit);
    }
    if fid_full || port_full || valid.is_none() && image.live.port_is_unfair(slot) {
        return Source::Limited;
    }
    hit.map_or(Source::New, |hit| Source::Moved { from: hit.member() })
}

/// The way to the learner.
#[derive(Debug)]
pub(super) struct Reporter {
    ring: Producer<LearnEvent>,
    recent: Recent,
}

impl Reporter {
    pub(super) fn new(ring: Producer<LearnEvent>) -> Self {
        Self { ring, recent: Recent::new() }
    }

    /// Reports a station that has no entry, unless the learner, which has had so many turns, has yet to read the same.
    #[inline]
    fn newcomer(
        &mut self,
        (fid, member): (Fid, MemberId),
        mac: u64,
        turn: u32,
        counters: &mut CounterWriter,
    ) {
        if !self.recent.contains(fid, mac, member, turn) {
            match self.ring.push(LearnEvent { mac, fid, member, moved_from: None }) {
                Ok(()) => self.recent.insert(fid, mac, member, turn),
                Err(_) => counters.lost().learn_events += 1,
            }
        }
    }

    /// The same for the sources of several frames, in one write to the ring if it has room.
    #[inline(never)]
    pub(super) fn newcomers(
        &mut self,
        (fid, member): (Fid, MemberId),
        (macs, mut lanes): (&[u64; BURST], Lanes),
        turn: u32,
        counters: &mut CounterWriter,
    ) {
        let count = lanes.count() as usize;
        let macs = std::iter::from_fn(|| lanes.pop().map(|index| macs[index]));
        let Ok(chunk) = self.ring.write_chunk_uninit(count) else {
            return macs.for_each(|mac| self.newcomer((fid, member), mac, turn, counters));
        };
        chunk.fill_from_iter(macs.filter_map(|mac| {
            if self.recent.contains(fid, mac, member, turn) {
                return None;
            }
            self.recent.insert(fid, mac, member, turn);
            Some(LearnEvent { mac, fid, member, moved_from: None })
        }));
    }

    /// The source of a frame whose entry is missing or names another place. A move takes effect at
    /// once; a new station when the learner has had its turn. If the ring is full nothing changes:
    /// the loss is counted and the station's next frame tries again.
    #[inline(never)]
    pub(super) fn source(
        &mut self,
        image: &Image,
        interface: &InterfaceImage,
        parsed: &Parsed,
        hit: Option<Hit<'_>>,
        counters: &mut CounterWriter,
    ) -> Option<DropReason> {
        let source = judge(image, interface, parsed, hit.as_ref());
        let (fid, member) = (parsed.class.word.fid(), parsed.class.word.member());
        let mac = parsed.src;
        match (source, hit) {
            (Source::Drop(reason), _) => Some(reason),
            (Source::Moved { from }, Some(hit)) => {
                if self.ring.is_full() {
                    counters.lost().learn_events += 1;
                } else if hit.move_to(member, image.ages.epoch(fid, image.mac.hash(fid, mac))) {
                    let _ = self.ring.push(LearnEvent { mac, fid, member, moved_from: Some(from) });
                }
                None
            }
            (Source::Held, Some(hit)) => {
                let now = image.ages.epoch(fid, image.mac.hash(fid, mac));
                if hit.age() != now.previous() {
                    hit.refresh(now.previous());
                }
                image.live.holds.claim(fid, mac, Claim { member, is_new: hit.age() == now });
                None
            }
            (Source::New, _) => {
                self.newcomer((fid, member), mac, image.live.turn(), counters);
                None
            }
            (
                Source::Same
                | Source::Limited
                | Source::Unlearned
                | Source::Held
                | Source::Moved { .. },
                _,
            ) => None,
        }
    }
}
