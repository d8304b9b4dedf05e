//! Port security before the lookup: source guards (rule 2.8), and the mark of redirected frames from isolated ports.
//! Isolation itself is a case of split horizon.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use wire::ethernet::TAG_LEN;
use wire::tunnel::Mark;

use super::lanes::{Lanes, all_equal};
use super::parse::RxMeta;
use super::scratch::{Action, Scratch};
use crate::frame::{BURST, Frame};
use crate::image::{GuardImage, Image};
use crate::mac::Kernel;

/// Frames per iteration of the fast path's loop.
const UNROLL: usize = 8;

/// Applies port security to a classified burst, and returns the frames whose action or class it has changed.
#[inline(always)]
pub(super) fn apply<K: Kernel, F: Frame>(
    kernel: K,
    image: &Image,
    frames: &[F],
    scratch: &mut Scratch,
    has_one_class: bool,
) -> Lanes {
    if !(image.has_source_guards || image.has_isolation) {
        return Lanes::NONE;
    }
    kernel.outlined(
        #[inline(always)]
        move || apply_both(image, frames, scratch, has_one_class),
    )
}

#[inline(always)]
fn apply_both<F: Frame>(
    image: &Image,
    frames: &[F],
    scratch: &mut Scratch,
    has_one_class: bool,
) -> Lanes {
    let mut changed = Lanes::NONE;
    if image.has_source_guards {
        let passed = if has_one_class { pass_burst(image, frames, scratch) } else { 0 };
        if passed < frames.len() {
            changed = check_each(image, frames, scratch, passed);
        }
    }
    if image.has_isolation {
        let mark = u64::from(Mark::ISOLATED_REDIRECTED.0);
        let marked = Lanes::select(frames.len(), |index| scratch.class(index).mark() == mark);
        for index in marked.indices() {
            let class = image.decode_isolation(scratch.class(index).entry());
            scratch.classes.set(index, class.wide().0);
        }
        changed = changed | marked;
    }
    changed
}

/// Returns a number of leading frames that pass the source guard, in a burst of one class.
#[inline(always)]
fn pass_burst<F: Frame>(image: &Image, frames: &[F], scratch: &Scratch) -> usize {
    let Some(guard) = image.source_guard(&scratch.class(0).entry()) else { return frames.len() };
    match scratch.rx_metas[0].pop() {
        // A tagged frame among these fails the test of its `EtherType`.
        0 => pass_leading::<F, 0>(guard, frames),
        TAG_LEN if all_equal(&scratch.rx_metas, frames.len(), RxMeta::pop) => {
            pass_leading::<F, TAG_LEN>(guard, frames)
        }
        _ => 0,
    }
}

#[inline(always)]
fn pass_leading<F: Frame, const POP: usize>(guard: &GuardImage, frames: &[F]) -> usize {
    if !guard.has_slots() {
        return 0;
    }
    let rest = skip_passing(
        frames,
        #[inline(always)]
        |frame| guard.passes_ipv4(frame, POP),
    );
    // At most one half of a mask is partial. A loop for each case applies only that half.
    let rest = match guard.ipv6_mask() {
        [_, u64::MAX] => skip_ipv6::<F, POP>(guard, rest, [u64::MAX; 2]),
        [first, 0] => skip_ipv6::<F, POP>(guard, rest, [first, 0]),
        [_, second] => skip_ipv6::<F, POP>(guard, rest, [u64::MAX, second]),
    };
    frames.len() - rest.len()
}

#[inline(always)]
fn skip_ipv6<'f, F: Frame, const POP: usize>(
    guard: &GuardImage,
    frames: &'f [F],
    mask: [u64; 2],
) -> &'f [F] {
    skip_passing(
        frames,
        #[inline(always)]
        |frame| guard.passes_ipv6(frame, POP, mask),
    )
}

/// Skips the leading groups of [`UNROLL`] frames that all pass.
#[inline(always)]
fn skip_passing<F: Frame>(mut frames: &[F], passes: impl Fn(&[u8]) -> bool) -> &[F] {
    while let Some((group, later)) = frames.split_first_chunk::<UNROLL>() {
        for frame in group {
            if !passes(frame.bytes()) {
                return frames;
            }
        }
        frames = later;
    }
    frames
}

/// Checks the frames from `first` on, each against its own source guard. Returns those that it drops.
#[inline(always)]
fn check_each<F: Frame>(image: &Image, frames: &[F], scratch: &mut Scratch, first: usize) -> Lanes {
    let mut dropped = Lanes::NONE;
    for (index, frame) in (first..BURST).zip(frames.get(first..).unwrap_or_default()) {
        let Some(guard) = image.source_guard(&scratch.class(index).entry()) else { continue };
        let (bytes, pop) = (frame.bytes(), scratch.rx_metas[index].pop());
        if guard.passes_ipv4(bytes, pop) || guard.passes_ipv6(bytes, pop, guard.ipv6_mask()) {
            continue;
        }
        std::hint::cold_path();
        if scratch.actions[index] == Action::FLOOD
            && let Err(violation) = guard.check(bytes)
        {
            scratch.actions[index] = Action::drop(violation.reason());
            dropped.insert(index);
        }
    }
    dropped
}
