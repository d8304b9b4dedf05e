//! Copies the frames of a burst between this core's buffers and those of a memif peer.
//!
//! The peer's cache lines take long to arrive. Long frames are therefore copied last, each while the lines of a later
//! one are prefetched.

use super::buffers::{CACHE_LINE, prefetch, prefetch_to_write};
use crate::queue::BURST;
use arrayvec::ArrayVec;

/// The start of every frame, in bytes, that the caller prefetches.
const HEAD: usize = 2 * CACHE_LINE;
/// Prefetch distance, in long frames.
const AHEAD: usize = 2;

#[derive(Clone, Copy, Debug)]
pub(super) enum Direction {
    FromPeer,
    ToPeer,
}

/// One frame to copy. Both addresses are valid for `len` bytes, which do not overlap.
#[derive(Clone, Copy, Debug)]
struct Transfer {
    from: *const u8,
    to: *mut u8,
    len: usize,
}

impl Transfer {
    /// # Safety
    /// `at + len` is at most the frame's length.
    #[inline]
    const unsafe fn copy_piece(self, at: usize, len: usize) {
        // SAFETY: the piece lies within the frame.
        unsafe { self.from.wrapping_add(at).copy_to_nonoverlapping(self.to.wrapping_add(at), len) };
    }

    /// Prefetches a line of the peer's buffer.
    #[inline]
    fn prefetch(self, direction: Direction, at: usize) {
        match direction {
            Direction::FromPeer => prefetch(self.from.wrapping_add(at)),
            Direction::ToPeer => prefetch_to_write(self.to.wrapping_add(at)),
        }
    }

    #[inline]
    fn prefetch_rest(self, direction: Direction, mut at: usize) {
        while at < self.len {
            self.prefetch(direction, at);
            at += CACHE_LINE;
        }
    }
}

/// The frames that are still to be copied. Each is longer than [`HEAD`].
#[derive(Debug)]
pub(super) struct Copier(ArrayVec<Transfer, BURST>);

impl Copier {
    #[inline]
    pub(super) fn new() -> Self {
        Self(ArrayVec::new())
    }

    /// Copies a short frame, and leaves a long one to [`finish`](Self::finish).
    ///
    /// # Safety
    /// As for [`std::ptr::copy_nonoverlapping`], until `finish` has returned.
    #[inline]
    pub(super) unsafe fn copy(&mut self, from: *const u8, to: *mut u8, len: usize) {
        let transfer = Transfer { from, to, len };
        // SAFETY: every piece lies within the first `len` bytes.
        let piece = |at, len| unsafe { transfer.copy_piece(at, len) };
        match len {
            32..=64 => {
                piece(0, 32);
                piece(len - 32, 32);
            }
            65..=HEAD => {
                piece(0, 64);
                piece(len - 64, 64);
            }
            _ if len > HEAD && self.0.try_push(transfer).is_ok() => {}
            _ => piece(0, len),
        }
    }

    /// Copies the long frames.
    #[inline]
    pub(super) fn finish(&mut self, direction: Direction) {
        if is_x86_feature_detected!("avx2") {
            // SAFETY: the processor has AVX2.
            unsafe { self.copy_long_avx2(direction) };
        } else {
            self.copy_long(direction);
        }
    }

    /// AVX2 halves the number of stores, so twice as many lines fit the store buffer.
    #[target_feature(enable = "avx2")]
    fn copy_long_avx2(&mut self, direction: Direction) {
        match direction {
            Direction::FromPeer => self.copy_long(Direction::FromPeer),
            Direction::ToPeer => self.copy_long(Direction::ToPeer),
        }
    }

    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each direction and instruction set")]
    fn copy_long(&mut self, direction: Direction) {
        for first in self.0.iter().take(AHEAD) {
            first.prefetch_rest(direction, HEAD);
        }
        for (index, &transfer) in self.0.iter().enumerate() {
            let later = self.0.get(index + AHEAD).copied().unwrap_or(transfer);
            let (mut at, last) = (0, transfer.len - CACHE_LINE);
            // SAFETY: no line begins after `last`.
            let copy_line = |at| unsafe { transfer.copy_piece(at, CACHE_LINE) };
            while at < last {
                later.prefetch(direction, (HEAD + at).min(later.len - 1));
                copy_line(at);
                at += CACHE_LINE;
            }
            copy_line(last);
            later.prefetch_rest(direction, HEAD + at);
        }
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_of_every_length_are_copied_exactly() {
        let source: Vec<u8> = (1..=251).cycle().take(400).collect();
        for direction in [Direction::FromPeer, Direction::ToPeer] {
            // More long frames than a copier holds.
            let (mut targets, mut copier) = (vec![[0_u8; 400]; 400], Copier::new());
            for (len, target) in targets.iter_mut().enumerate() {
                // SAFETY: both have more than `len` bytes, and outlive `finish`.
                unsafe { copier.copy(source.as_ptr(), target.as_mut_ptr(), len) };
            }
            copier.finish(direction);
            for (len, target) in targets.iter().enumerate() {
                assert_eq!(target[..len], source[..len]);
                assert!(target[len..].iter().all(|byte| *byte == 0), "{len} bytes");
            }
        }
    }
}
