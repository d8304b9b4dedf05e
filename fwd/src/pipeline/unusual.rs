//! Stage 4 for frames of which something is unusual, one by one in the order of arrival.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::catalog::reason::DropReason;

use super::admit::Parsed;
use super::egress::{Egress, Ingress};
use super::lanes::Lanes;
use super::lookup::{self, Destination, Reporter, Source, judge};
use super::scratch::{Fate, GROUP, Scratch};
use super::suppress::suppress;
use crate::frame::{BURST, Frame};
use crate::image::{Image, InterfaceImage};
use crate::mac::{Hashed, Kernel};
use crate::storm::{StormBuckets, StormKind, StormWay};

/// The stage for one burst.
pub(super) struct Lookup<'s, F> {
    image: &'s Image,
    interface: &'s InterfaceImage,
    storm: &'s mut StormBuckets,
    reporter: &'s mut Reporter,
    egress: &'s mut Egress<F>,
    ingress: &'s Ingress,
    /// The entry of a source named another place, so what was looked up ahead may be out of date.
    may_have_moved: bool,
    /// The frames that storm control has refused.
    pub(super) refused: Lanes,
}

impl<'s, F: Frame> Lookup<'s, F> {
    #[inline(always)]
    pub(super) const fn new(
        image: &'s Image,
        interface: &'s InterfaceImage,
        storm: &'s mut StormBuckets,
        reporter: &'s mut Reporter,
        egress: &'s mut Egress<F>,
        ingress: &'s Ingress,
    ) -> Self {
        let (may_have_moved, refused) = (false, Lanes::NONE);
        Self { image, interface, storm, reporter, egress, ingress, may_have_moved, refused }
    }

    /// Gives fates to the `open` frames but those that are `known`, and answers `questions`. Returns the known frames
    /// whose fates stand.
    #[inline(always)]
    pub(super) fn run<K: Kernel>(
        &mut self,
        kernel: K,
        frames: &mut [F],
        scratch: &mut Scratch,
        (open, mut known): (Lanes, Lanes),
        questions: Lanes,
    ) -> Lanes {
        let mut waiting = open - known;
        while let Some(index) = waiting.pop() {
            scratch.fates[index] = self.lookup(kernel, scratch, index);
            if self.may_have_moved {
                let later = known - Lanes::all(index);
                (waiting, known) = (waiting | later, known - later);
            }
            if self.refused.contains(index) {
                waiting = self.refuse_alike(kernel, scratch, index, waiting);
            } else if questions.contains(index)
                && let Some(frame) = frames.get_mut(index)
            {
                suppress(kernel, self.image, frame, (scratch, index), self.egress, self.ingress);
            }
        }
        known
    }

    /// What becomes of a frame that nothing has stopped yet.
    #[inline(always)]
    fn lookup<K: Kernel>(&mut self, kernel: K, scratch: &Scratch, index: usize) -> Fate {
        let is_group = scratch.destination_macs[index] & GROUP != 0;
        if is_group && let Some(reason) = self.storm(scratch, index) {
            return Fate::drop(reason);
        }
        if let Some(reason) = self.source(kernel, scratch, index) {
            return Fate::drop(reason);
        }
        if is_group {
            return Fate::FLOOD;
        }
        let keys = (scratch.sources[index], scratch.destinations[index]);
        match lookup::destination(kernel, self.image, &scratch.class(index).entry(), keys) {
            Destination::Member(member) => Fate::send(member),
            Destination::Drop(reason) => Fate::drop(reason),
            Destination::Unknown => self.storm(scratch, index).map_or(Fate::FLOOD, Fate::drop),
        }
    }

    /// Storm control has refused frame `first`, and no time passes within a burst. So it refuses the `waiting` frames
    /// too, up to one that needs another bucket or a closer look. Returns those that still wait.
    #[inline(always)]
    #[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
    fn refuse_alike<K: Kernel>(
        &mut self,
        kernel: K,
        scratch: &mut Scratch,
        first: usize,
        waiting: Lanes,
    ) -> Lanes {
        let (parsed, class, fate) =
            (scratch.get(first), scratch.class(first), scratch.fates[first]);
        if waiting.first().is_none_or(|next| scratch.class(next) != class) {
            return waiting;
        }
        let others = Lanes::select(
            BURST,
            #[inline(always)]
            |index| {
                let other = scratch.get(index);
                (scratch.class(index).0[0] != class.0[0])
                    | (other.shape.origin() != parsed.shape.origin())
                    | (other.is_group() != parsed.is_group())
                    | (other.is_broadcast() != parsed.is_broadcast())
                    | (other.src == other.dst)
            },
        );
        let refused = if parsed.is_group() {
            // Nothing is learned from these, so their order does not matter.
            waiting - others
        } else {
            self.learn_from_unknown(kernel, scratch, &parsed, waiting.before(waiting & others))
        };
        let mut rest = refused;
        while let Some(index) = rest.pop() {
            scratch.fates[index] = fate;
        }
        self.egress.counters.storm_vid(StormWay::In, parsed.class.vid_counter, refused.count());
        self.refused = self.refused | refused;
        waiting - refused
    }

    /// Goes through frames that came in as `parsed` did, as long as the destination is unknown and the source is new or
    /// unchanged, and reports the new ones. Returns those frames.
    #[inline(always)]
    fn learn_from_unknown<K: Kernel>(
        &mut self,
        kernel: K,
        scratch: &Scratch,
        parsed: &Parsed,
        lanes: Lanes,
    ) -> Lanes {
        let (homes, turn) = (self.image.mac.homes(), self.image.live.turn());
        let place = (parsed.class.word.fid(), parsed.class.word.member());
        // Without an entry, the address has no part in the verdict.
        let newcomer = judge(self.image, self.interface, parsed, None);
        let passes = !matches!(newcomer, Source::Drop(_));
        let (mut rest, mut unchanged) = (lanes, Lanes::NONE);
        while let Some(index) = rest.first()
            && homes.lack(kernel, scratch.destinations[index])
        {
            let source = scratch.sources[index];
            if !(passes && homes.lack(kernel, source)) {
                if !homes.of(source).says(kernel, scratch.unchanged[index]) {
                    break;
                }
                unchanged.insert(index);
            }
            rest.pop();
        }
        if newcomer == Source::New {
            let macs = (&scratch.source_macs, lanes - rest - unchanged);
            self.reporter.newcomers(place, macs, turn, &mut self.egress.counters);
        }
        lanes - rest
    }

    /// Notes that a station was heard. Of one that talks, that changes its entry once in many seconds.
    #[inline(always)]
    fn source<K: Kernel>(
        &mut self,
        kernel: K,
        scratch: &Scratch,
        index: usize,
    ) -> Option<DropReason> {
        let (source, unchanged) = (scratch.sources[index], scratch.unchanged[index]);
        if self.image.mac.homes().of(source).says(kernel, unchanged) {
            return None;
        }
        self.changed_source(kernel, &scratch.get(index), source)
    }

    /// A source whose entry may have to change.
    #[inline(never)]
    fn changed_source<K: Kernel>(
        &mut self,
        kernel: K,
        parsed: &Parsed,
        source: Hashed,
    ) -> Option<DropReason> {
        match self.image.mac.find(kernel, source) {
            _ if parsed.is_redirected() => None,
            Some(hit) if hit.member() == parsed.class.word.member() => {
                let age = self.image.ages.epoch(parsed.class.word.fid(), source);
                if hit.is_stale(age) {
                    hit.refresh(age);
                }
                None
            }
            hit => {
                self.may_have_moved |= hit.is_some();
                let counters = &mut self.egress.counters;
                self.reporter.source(self.image, self.interface, parsed, hit, counters)
            }
        }
    }

    /// The reason to drop a frame that would be flooded beyond a limit.
    #[inline(never)]
    fn storm(&mut self, scratch: &Scratch, index: usize) -> Option<DropReason> {
        let parsed = &scratch.get(index);
        // Frames in tunnels have their limit where they leave.
        let limits = if parsed.shape.has_own_port() {
            0
        } else {
            self.interface.storm(parsed.shape.tagged())
        };
        let (kind, class) = (StormKind::of(parsed), &parsed.class);
        let way = (StormWay::In, kind);
        if limits == 0
            || self.storm.admit(&self.image.storms, limits, way, class.vid(), self.ingress.now)
        {
            return None;
        }
        self.egress.counters.storm_vid(StormWay::In, class.vid_counter, 1);
        self.refused.insert(index);
        Some(match kind {
            StormKind::Broadcast => DropReason::StormBroadcast,
            StormKind::Multicast => DropReason::StormMulticast,
            StormKind::UnknownUnicast => DropReason::StormUnknown,
        })
    }
}
