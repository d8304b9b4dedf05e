//! Egress of a whole burst.

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;

use super::{Egress, Ingress, len_u16};
use crate::counters::TxMeta;
use crate::frame::{BURST, Frame, FrameBurst, Io};
use crate::image::BridgePortImage;
use crate::pipeline::lanes::{Lanes, all_equal};
use crate::pipeline::parse::RxMeta;
use crate::pipeline::rewrite::{TagChange, retag};
use crate::pipeline::scratch::Scratch;

impl<F: Frame> Egress<F> {
    /// Sends a whole burst to one bridge port, doing the common work once. All frames must pop the same number of tags
    /// and [fit](BridgePortImage::fits) the port's MTU.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn forward_burst<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frames: &mut FrameBurst<F>,
        rx_metas: &[RxMeta; BURST],
        to: BridgePortImage,
        ingress: &Ingress,
    ) {
        let Some(tx_buffer) = self.reserve(io, to.interface(), frames.len(), ingress.now) else {
            return self.forward_each(io, frames, rx_metas, to, ingress);
        };
        let queue = &mut tx_buffer.data;
        let tx_metas = &mut queue.tx_metas[queue.frames.len()..];
        let refused = retag_burst(frames, rx_metas, to, tx_metas);
        if refused == Lanes::NONE {
            return append(&mut queue.frames, frames);
        }
        let refused = remove_lanes(frames, tx_metas, refused);
        append(&mut queue.frames, frames);
        for (index, frame) in refused {
            self.drop(io, frame, DropReason::NoBuffer, ingress.origin(rx_metas[index]));
        }
    }

    /// Sends a burst to a bridge port whose interface has no TX buffer.
    #[cold]
    #[inline(never)]
    fn forward_each<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frames: &mut FrameBurst<F>,
        rx_metas: &[RxMeta; BURST],
        to: BridgePortImage,
        ingress: &Ingress,
    ) {
        for (frame, rx_meta) in frames.drain(..).zip(rx_metas) {
            self.forward(io, frame, *rx_meta, &to, ingress);
        }
    }

    /// Queues a burst of rewritten frames, as a whole if they all leave by one device.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn queue_burst<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frames: &mut FrameBurst<F>,
        scratch: &Scratch,
        now: u64,
    ) {
        let is_one = all_equal(&scratch.egress_ifs, frames.len(), |egress_if| egress_if.0);
        let tx_buffer =
            if is_one { self.reserve(io, scratch.egress_ifs[0], frames.len(), now) } else { None };
        let Some(tx_buffer) = tx_buffer else { return self.scatter(io, frames, scratch, now) };
        let queue = &mut tx_buffer.data;
        let tx_metas = queue.tx_metas[queue.frames.len()..].iter_mut();
        tx_metas
            .zip(&scratch.tx_metas[..frames.len()])
            .for_each(|(slot, tx_meta)| *slot = *tx_meta);
        append(&mut queue.frames, frames);
    }

    /// Queues rewritten frames for several devices. A frame's device selects an address, not a branch.
    #[inline(never)]
    fn scatter<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frames: &mut FrameBurst<F>,
        scratch: &Scratch,
        now: u64,
    ) {
        for (index, frame) in (0..BURST).zip(frames.drain(..)) {
            self.queue(io, frame, scratch.tx_metas[index], scratch.egress_ifs[index], now);
        }
    }

    /// Counts in bulk the frames dropped by storm control (`refused`) that have the same reason and port as the first.
    /// Returns them, so that the caller only frees them. Counts none during a capture, which needs each frame.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(in crate::pipeline) fn count_storm_drops(
        &mut self,
        frames: &[F],
        scratch: &Scratch,
        refused: Lanes,
        ingress: &Ingress,
    ) -> Lanes {
        let Some(first) = refused.first().filter(|_| !self.taps.is_active()) else {
            return Lanes::NONE;
        };
        let (action, rx_meta) = (scratch.actions[first], scratch.rx_metas[first]);
        let (Some(frame), Some(reason)) = (frames.get(first), action.reason()) else {
            return Lanes::NONE;
        };
        let alike = Lanes::select(frames.len(), |index| {
            (scratch.actions[index] == action)
                & (scratch.rx_metas[index].port_key() == rx_meta.port_key())
        });
        let origin = ingress.origin(rx_meta);
        self.count_drop(frame, reason, origin);
        self.counters.count_drops_unsampled(origin.port, reason, alike.count() - 1);
        alike
    }
}

/// Moves `frames` to the end of `waiting`, which must have room.
#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
fn append<F>(waiting: &mut FrameBurst<F>, frames: &mut FrameBurst<F>) {
    if waiting.is_empty() {
        std::mem::swap(waiting, frames);
    } else {
        waiting.extend(frames.drain(..));
    }
}

/// Rewrites the tags of all frames for `to`, and stores their TX metadata. Returns the frames without headroom.
#[inline(never)]
pub(in crate::pipeline) fn retag_burst<F: Frame>(
    frames: &mut [F],
    rx_metas: &[RxMeta; BURST],
    to: BridgePortImage,
    tx_metas: &mut [TxMeta],
) -> Lanes {
    // One loop per common tag change, so that offsets are constants.
    match (rx_metas[0].pop(), to.push.count()) {
        (0, 0) => retag_each(frames, TagChange { pop: 0, tags: 0 }, rx_metas, to, tx_metas),
        (0, 1) => retag_each(frames, TagChange { pop: 0, tags: 1 }, rx_metas, to, tx_metas),
        (4, 0) => retag_each(frames, TagChange { pop: 4, tags: 0 }, rx_metas, to, tx_metas),
        (4, 1) => retag_each(frames, TagChange { pop: 4, tags: 1 }, rx_metas, to, tx_metas),
        (pop, tags) => retag_each(frames, TagChange { pop, tags }, rx_metas, to, tx_metas),
    }
}

#[inline(always)]
#[expect(clippy::inline_always, reason = "compiled for each change")]
fn retag_each<F: Frame>(
    frames: &mut [F],
    change: TagChange,
    rx_metas: &[RxMeta; BURST],
    to: BridgePortImage,
    tx_metas: &mut [TxMeta],
) -> Lanes {
    let mut refused = Lanes::NONE;
    for (index, ((frame, rx_meta), tx_meta)) in
        frames.iter_mut().zip(rx_metas).zip(tx_metas).enumerate()
    {
        if !retag(frame, change, rx_meta.tci(), to.push) {
            std::hint::cold_path();
            refused.insert(index);
        }
        *tx_meta = TxMeta::new(to.counters(), len_u16(frame));
    }
    refused
}

/// Removes the `refused` frames and their metadata, and returns each frame with its index.
#[cold]
fn remove_lanes<F>(
    frames: &mut FrameBurst<F>,
    tx_metas: &mut [TxMeta],
    refused: Lanes,
) -> ArrayVec<(usize, F), BURST> {
    // Remove from the end, so that the remaining indices stay valid.
    let refused = (0..frames.len()).rev().filter(|index| refused.contains(*index));
    refused
        .filter_map(|index| {
            tx_metas.copy_within(index + 1.., index);
            frames.pop_at(index).map(|frame| (index, frame))
        })
        .collect()
}
