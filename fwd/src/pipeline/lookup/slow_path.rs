//! Stage 4, slow path: per-frame lookup in arrival order, for frames that the bulk lookup left out.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use bridge_model::catalog::reason::DropReason;

use super::arp_nd::suppress;
use super::{Destination, LearnSender, is_returned_announcement};
use crate::frame::{BURST, Frame};
use crate::image::{Image, InterfaceImage};
use crate::mac::{Hashed, Kernel};
use crate::pipeline::egress::{Egress, Ingress};
use crate::pipeline::lanes::Lanes;
use crate::pipeline::parse::Parsed;
use crate::pipeline::scratch::{Action, DESTINATION, GROUP, SOURCE, Scratch};
use crate::storm::{StormBuckets, StormDirection, StormKind};

/// The state of the slow lookup for one burst.
pub(in crate::pipeline) struct SlowLookup<'s, F> {
    image: &'s Image,
    interface: &'s InterfaceImage,
    storm: &'s mut StormBuckets,
    learn: &'s mut LearnSender,
    egress: &'s mut Egress<F>,
    ingress: &'s Ingress,
    /// Whether a source MAC in this burst was known on another bridge port. If so, the bulk lookup's results may be
    /// outdated.
    may_have_moved: bool,
    /// The frames that storm control dropped.
    pub(in crate::pipeline) storm_dropped: Lanes,
}

impl<'s, F: Frame> SlowLookup<'s, F> {
    #[inline(always)]
    pub(in crate::pipeline) const fn new(
        image: &'s Image,
        interface: &'s InterfaceImage,
        storm: &'s mut StormBuckets,
        learn: &'s mut LearnSender,
        egress: &'s mut Egress<F>,
        ingress: &'s Ingress,
    ) -> Self {
        let (may_have_moved, storm_dropped) = (false, Lanes::NONE);
        Self { image, interface, storm, learn, egress, ingress, may_have_moved, storm_dropped }
    }

    /// Sets the actions of the `undecided` frames that are not `known`, and answers the ARP/ND `requests`. Returns the
    /// known frames whose actions remain valid.
    #[inline(always)]
    pub(in crate::pipeline) fn run<K: Kernel>(
        &mut self,
        kernel: K,
        frames: &mut [F],
        scratch: &mut Scratch,
        undecided: Lanes,
        mut known: Lanes,
        requests: Lanes,
    ) -> Lanes {
        let mut waiting = undecided - known;
        while let Some(index) = waiting.pop() {
            scratch.actions[index] = self.lookup(kernel, frames, scratch, index);
            if self.may_have_moved {
                let later = known - Lanes::all(index);
                (waiting, known) = (waiting | later, known - later);
            }
            if self.storm_dropped.contains(index) {
                waiting = self.drop_similar(scratch, index, waiting);
            } else if requests.contains(index)
                && let Some(frame) = frames.get_mut(index)
            {
                suppress(kernel, self.image, frame, scratch, index, self.egress, self.ingress);
            }
        }
        known
    }

    /// Runs the destination lookup, storm control and the source check for one frame. Storm control comes before
    /// learning, so that a flood of new sources fills the MAC table no faster than its limit allows.
    #[inline(always)]
    fn lookup<K: Kernel>(
        &mut self,
        kernel: K,
        frames: &[F],
        scratch: &Scratch,
        index: usize,
    ) -> Action {
        let destination = if scratch.destination_macs[index] & GROUP == 0 {
            let (src_key, dst_key) =
                (scratch.keys[SOURCE][index], scratch.keys[DESTINATION][index]);
            super::destination(kernel, self.image, &scratch.class(index).entry(), src_key, dst_key)
        } else {
            Destination::Unknown
        };
        if destination == Destination::Unknown
            && let Some(reason) = self.check_storm(scratch, index)
        {
            return Action::drop(reason);
        }
        if let Some(reason) = self.check_source(kernel, frames, scratch, index) {
            return Action::drop(reason);
        }
        match destination {
            Destination::BridgePort(bridge_port) => Action::send(bridge_port),
            Destination::Drop(reason) => Action::drop(reason),
            Destination::Unknown => Action::FLOOD,
        }
    }

    /// After storm control dropped frame `first`, drops the `waiting` frames that use the same token bucket, since no
    /// time passes within a burst. They teach no MAC, so they can be refused ahead of earlier frames. Returns the frames
    /// that still wait.
    #[inline(always)]
    #[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
    fn drop_similar(&mut self, scratch: &mut Scratch, first: usize, waiting: Lanes) -> Lanes {
        let (parsed, class, action) =
            (scratch.get(first), scratch.class(first), scratch.actions[first]);
        let is_similar = |next| {
            scratch.class(next) == class && (parsed.is_group() || scratch.unknown.contains(next))
        };
        if !waiting.first().is_some_and(is_similar) {
            return waiting;
        }
        let others = Lanes::select(
            BURST,
            #[inline(always)]
            |index| {
                let other = scratch.get(index);
                (scratch.class(index).0[0] != class.0[0])
                    | (other.rx_meta.port_key() != parsed.rx_meta.port_key())
                    | (other.is_group() != parsed.is_group())
                    | (other.is_broadcast() != parsed.is_broadcast())
                    | (other.src == other.dst)
            },
        );
        let flooded = if parsed.is_group() { waiting } else { waiting & scratch.unknown };
        let refused = flooded - others;
        refused.assign(&mut scratch.actions, action);
        self.egress.counters.count_storm_drops(
            StormDirection::In,
            parsed.class.vid_counter,
            refused.count(),
        );
        self.storm_dropped = self.storm_dropped | refused;
        waiting - refused
    }

    /// Checks a source MAC and refreshes its entry. An active MAC needs a store only once in many seconds.
    #[inline(always)]
    fn check_source<K: Kernel>(
        &mut self,
        kernel: K,
        frames: &[F],
        scratch: &Scratch,
        index: usize,
    ) -> Option<DropReason> {
        if !self.may_have_moved
            && scratch.candidates[SOURCE][index].is_unchanged(scratch.fresh_entries[index])
        {
            return None;
        }
        kernel.outlined(
            #[inline(always)]
            move || {
                let (parsed, source) = (scratch.get(index), scratch.keys[SOURCE][index]);
                self.update_source(kernel, frames.get(index), &parsed, source)
            },
        )
    }

    /// Handles a source whose entry may need to be created, moved or refreshed.
    #[inline(always)]
    fn update_source<K: Kernel>(
        &mut self,
        kernel: K,
        frame: Option<&F>,
        parsed: &Parsed,
        source: Hashed,
    ) -> Option<DropReason> {
        match self.image.mac.find(kernel, source) {
            _ if parsed.is_redirected() => None,
            Some(hit) if hit.bridge_port() == parsed.class.word.bridge_port() => {
                let age = self.image.ages.epoch(parsed.class.word.fid(), source);
                if hit.is_stale(age) {
                    hit.refresh(age);
                }
                None
            }
            Some(hit)
                if frame.is_some_and(|it| {
                    is_returned_announcement(self.image, parsed, &hit, it.bytes())
                }) =>
            {
                Some(DropReason::AnnouncementStale)
            }
            hit => {
                self.may_have_moved |= hit.is_some();
                let counters = &mut self.egress.counters;
                self.learn.learn_source(
                    self.image,
                    self.interface,
                    parsed,
                    hit,
                    self.ingress,
                    counters,
                )
            }
        }
    }

    /// Applies ingress storm control to a frame that would be flooded, and returns the drop reason if it exceeds a
    /// limit.
    #[inline(never)]
    fn check_storm(&mut self, scratch: &Scratch, index: usize) -> Option<DropReason> {
        let parsed = &scratch.get(index);
        // Decapsulated frames are limited on egress only.
        let limits = if parsed.rx_meta.has_own_port() {
            0
        } else {
            self.interface.storm(parsed.rx_meta.tagged())
        };
        let (kind, class) = (parsed.storm_kind(), &parsed.class);
        if limits == 0
            || self.storm.admit(
                &self.image.storms,
                limits,
                StormDirection::In,
                kind,
                class.vid(),
                self.ingress.now,
            )
        {
            return None;
        }
        self.egress.counters.count_storm_drops(StormDirection::In, class.vid_counter, 1);
        self.storm_dropped.insert(index);
        Some(match kind {
            StormKind::Broadcast => DropReason::StormBroadcast,
            StormKind::Multicast => DropReason::StormMulticast,
            StormKind::UnknownUnicast => DropReason::StormUnknown,
        })
    }
}
