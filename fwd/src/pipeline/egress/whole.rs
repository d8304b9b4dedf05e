//! A whole burst on its way from one place to another.

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;

use super::{Egress, Ingress, octets};
use crate::counters::Note;
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::MemberImage;
use crate::pipeline::admit::Shape;
use crate::pipeline::lanes::{Lanes, are_alike};
use crate::pipeline::rewrite::retag;
use crate::pipeline::scratch::Scratch;

impl<F: Frame> Egress<F> {
    /// Sends a whole burst, of which all frames have as many tags to take off, to one member that
    /// [takes](MemberImage::takes) them: what they have in common is done once.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn forward_all<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frames: &mut FrameBurst<F>,
        shapes: &[Shape; BURST],
        to: MemberImage,
        ingress: &Ingress,
    ) {
        let Some(bin) = self.bin_with_room(io, to.interface(), frames.len(), ingress.now) else {
            for (frame, shape) in frames.drain(..).zip(shapes) {
                self.drop(io, frame, DropReason::TxLinkDown, ingress.origin(*shape).at(&to));
            }
            return;
        };
        let queue = &mut bin.data;
        let notes = &mut queue.notes[queue.frames.len()..];
        let refused = retag_alike(frames, shapes, to, notes);
        if refused == Lanes::NONE {
            return append(&mut queue.frames, frames);
        }
        let refused = withdraw(frames, notes, refused);
        append(&mut queue.frames, frames);
        for (index, frame) in refused {
            self.drop(io, frame, DropReason::NoBuffer, ingress.origin(shapes[index]));
        }
    }

    /// Sends a burst of frames that are all ready, if they leave by one device. False if not: nothing has happened.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn send_ready<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frames: &mut FrameBurst<F>,
        scratch: &Scratch,
        now: u64,
    ) -> bool {
        let first = scratch.exits[0];
        if !are_alike(&scratch.exits, frames.len(), |exit| exit.0) {
            return false;
        }
        let Some(bin) = self.bin_with_room(io, first, frames.len(), now) else { return false };
        let queue = &mut bin.data;
        let notes = queue.notes[queue.frames.len()..].iter_mut();
        notes.zip(&scratch.notes[..frames.len()]).for_each(|(place, note)| *place = *note);
        append(&mut queue.frames, frames);
        true
    }

    /// Counts at once those frames, of the ones that storm control has `refused`, that have the reason and the port of
    /// the first. Returns them: they only have to be given back. None while a capture may want to see each.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn count_refused(
        &mut self,
        frames: &[F],
        scratch: &Scratch,
        refused: Lanes,
        ingress: &Ingress,
    ) -> Lanes {
        let Some(first) = refused.first().filter(|_| !self.taps.are_on()) else {
            return Lanes::NONE;
        };
        let (fate, shape) = (scratch.fates[first], scratch.shapes[first]);
        let (Some(frame), Some(reason)) = (frames.get(first), fate.reason()) else {
            return Lanes::NONE;
        };
        let alike = Lanes::select(frames.len(), |index| {
            (scratch.fates[index] == fate) & (scratch.shapes[index].origin() == shape.origin())
        });
        let origin = ingress.origin(shape);
        self.count_drop(frame, reason, origin);
        self.counters.dropped_unsampled(origin.port, reason, alike.count() - 1);
        alike
    }
}

/// Moves `frames` behind those that wait; there is room.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
fn append<F>(waiting: &mut FrameBurst<F>, frames: &mut FrameBurst<F>) {
    if waiting.is_empty() {
        std::mem::swap(waiting, frames);
    } else {
        waiting.extend(frames.drain(..));
    }
}

/// Gives all frames the tags of `to`, and notes them. Returns those without headroom.
#[inline(never)]
pub(in crate::pipeline) fn retag_alike<F: Frame>(
    frames: &mut [F],
    shapes: &[Shape; BURST],
    to: MemberImage,
    notes: &mut [Note],
) -> Lanes {
    // A loop for each common change, in which offsets are constants.
    match (shapes[0].pop(), to.push.count()) {
        (0, 0) => retag_each(frames, (0, 0), shapes, to, notes),
        (0, 1) => retag_each(frames, (0, 1), shapes, to, notes),
        (4, 0) => retag_each(frames, (4, 0), shapes, to, notes),
        (4, 1) => retag_each(frames, (4, 1), shapes, to, notes),
        change => retag_each(frames, change, shapes, to, notes),
    }
}

#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each change")]
fn retag_each<F: Frame>(
    frames: &mut [F],
    change: (usize, usize),
    shapes: &[Shape; BURST],
    to: MemberImage,
    notes: &mut [Note],
) -> Lanes {
    let mut refused = Lanes::NONE;
    for (index, ((frame, shape), note)) in frames.iter_mut().zip(shapes).zip(notes).enumerate() {
        if !retag(frame, change, shape.tci(), to.push) {
            std::hint::cold_path();
            refused.insert(index);
        }
        *note = Note::new(to.counters(), octets(frame));
    }
    refused
}

/// Takes the frames out that were `refused`, each with its index, and their notes with them.
#[cold]
fn withdraw<F>(
    frames: &mut FrameBurst<F>,
    notes: &mut [Note],
    refused: Lanes,
) -> ArrayVec<(usize, F), BURST> {
    // From the end, so that the others keep their places meanwhile.
    let refused = (0..frames.len()).rev().filter(|index| refused.contains(*index));
    refused
        .filter_map(|index| {
            notes.copy_within(index + 1.., index);
            frames.pop_at(index).map(|frame| (index, frame))
        })
        .collect()
}
