//! Loops over the frames of a burst that read whole payloads, as UDP checksums do.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use super::lanes::Lanes;
use crate::frame::{BURST, Frame};
use crate::isa::CacheLines;
use crate::mac::Kernel;

/// The start of a frame, in bytes, that the driver or an earlier stage has brought into the cache.
const CACHED_LEN: usize = 128;
/// Prefetch distance, in long frames.
const AHEAD: usize = 4;

/// Runs `step` on the frames among `lanes`, and returns those for which it succeeds. `lens` are their lengths, and
/// `reads` says whether `step` will read a frame's payload. `step` also gets a later payload to prefetch.
///
/// Short frames come first, while the first long ones are prefetched. Separate loops also keep a mix of lengths from
/// causing mispredicted branches.
#[inline(always)]
pub(super) fn retain<K: Kernel, F: Frame>(
    kernel: K,
    frames: &mut [F],
    lens: &[u64; BURST],
    lanes: Lanes,
    reads: impl Fn(&F) -> bool,
    step: impl Fn(&mut F, Option<CacheLines>) -> bool,
) -> Lanes {
    let long = lanes & Lanes::select(frames.len(), |index| lens[index] > CACHED_LEN as u64);
    let mut unfetched = long;
    let mut next_payload = |frames: &[F]| {
        let frame = frames.get(unfetched.pop()?).filter(|frame| reads(frame))?;
        CacheLines::of(frame.bytes().get(CACHED_LEN..)?)
    };
    if long != Lanes::NONE {
        (0..AHEAD).filter_map(|_| next_payload(frames)).for_each(CacheLines::prefetch_rest);
    }
    let short = kernel.outlined(
        #[inline(always)]
        || {
            (lanes - long).retain_with(
                frames,
                #[inline(always)]
                |_, frame| step(frame, None),
            )
        },
    );
    if long == Lanes::NONE {
        return short;
    }
    short
        | kernel.outlined(
            #[inline(always)]
            || {
                long.retain(
                    #[inline(always)]
                    |index| {
                        let later = next_payload(frames);
                        let Some(frame) = frames.get_mut(index) else { return false };
                        step(frame, later)
                    },
                )
            },
        )
}
