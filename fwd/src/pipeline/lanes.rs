//! Vectorisable loops over the columns of a burst, and bit sets of its frames. A *lane* is a frame's index in every
//! column.
#![expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]

use std::ops::{BitAnd, BitOr, BitXor, Sub};

use crate::frame::BURST;

/// A set of frames in a burst, as a bit mask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Lanes(u64);

const _: () = assert!(BURST <= u64::BITS as usize);

/// The mask bit of each lane. In vector code, loading it from this table is cheaper than shifting.
const BITS: &[u64; BURST] = &{
    let (mut bits, mut index) = ([0; BURST], 0);
    while index < BURST {
        bits[index] = 1 << index;
        index += 1;
    }
    bits
};

impl Lanes {
    pub(super) const NONE: Self = Self(0);

    /// Returns the first `count` lanes.
    #[inline(always)]
    pub(super) const fn all(count: usize) -> Self {
        Self(if count < u64::BITS as usize { (1 << count) - 1 } else { u64::MAX })
    }

    /// Returns the lanes among the first `count` that pass `test`, which must be branch-free and runs as in
    /// [`for_lanes`].
    #[inline(always)]
    pub(super) fn select(count: usize, mut test: impl FnMut(usize) -> bool) -> Self {
        let mut bits = 0;
        for_lanes(
            count,
            #[inline(always)]
            |index| bits |= BITS[index] & u64::from(test(index)).wrapping_neg(),
        );
        Self(bits) & Self::all(count)
    }

    /// Runs `step` on each lane in order, and keeps those for which it succeeds. Success is the expected case.
    #[inline(always)]
    pub(super) fn retain(mut self, mut step: impl FnMut(usize) -> bool) -> Self {
        let mut rest = self;
        while let Some(index) = rest.pop() {
            if !step(index) {
                std::hint::cold_path();
                self.0 &= !(1 << index);
            }
        }
        self
    }

    /// Like [`retain`](Self::retain), and faster if the set holds all `count` frames of the burst.
    #[inline(always)]
    pub(super) fn retain_among(self, count: usize, mut step: impl FnMut(usize) -> bool) -> Self {
        self.retain_with(
            &mut [(); BURST][..count.min(BURST)],
            #[inline(always)]
            |index, ()| step(index),
        )
    }

    /// Returns the lanes that pass `test`. Unlike [`retain`](Self::retain), it has no branch on the result.
    #[inline(always)]
    pub(super) fn filter(self, test: impl Fn(usize) -> bool) -> Self {
        Self(self.indices().fold(0, |bits, index| bits | u64::from(test(index)) << index))
    }

    /// Like [`retain`](Self::retain), and passes `step` the lane's item of `column`, which is as long as the burst.
    #[inline(always)]
    pub(super) fn retain_with<T>(
        mut self,
        column: &mut [T],
        mut step: impl FnMut(usize, &mut T) -> bool,
    ) -> Self {
        if self != Self::all(column.len()) {
            return self.retain(
                #[inline(always)]
                |index| column.get_mut(index).is_some_and(|item| step(index, item)),
            );
        }
        // For a full set, a counted loop is cheaper than scanning bits.
        for (index, item) in (0..BURST).zip(column) {
            if !step(index, item) {
                std::hint::cold_path();
                self.0 &= !(1 << index);
            }
        }
        self
    }

    /// Sets these lanes of `column` to `value`.
    #[inline(always)]
    pub(super) fn assign<T: Copy>(self, column: &mut [T; BURST], value: T) {
        for (item, bit) in column.iter_mut().zip(BITS) {
            *item = if self.0 & bit == 0 { *item } else { value };
        }
    }

    #[inline(always)]
    pub(super) const fn first(self) -> Option<usize> {
        if self.0 == 0 { None } else { Some(self.0.trailing_zeros() as usize % BURST) }
    }

    /// Removes and returns the first lane.
    #[inline(always)]
    pub(super) fn pop(&mut self) -> Option<usize> {
        let first = self.first()?;
        self.0 &= self.0 - 1;
        Some(first)
    }

    /// Iterates over the lanes in order.
    #[inline(always)]
    pub(super) fn indices(mut self) -> impl Iterator<Item = usize> + Clone {
        std::iter::from_fn(move || self.pop())
    }

    #[inline(always)]
    pub(super) const fn insert(&mut self, index: usize) {
        self.0 |= 1 << index;
    }

    #[inline(always)]
    pub(super) const fn contains(self, index: usize) -> bool {
        self.0 >> index & 1 != 0
    }

    #[inline(always)]
    pub(super) const fn count(self) -> u32 {
        self.0.count_ones()
    }
}

impl BitAnd for Lanes {
    type Output = Self;

    #[inline(always)]
    fn bitand(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl BitOr for Lanes {
    type Output = Self;

    #[inline(always)]
    fn bitor(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }
}

impl Sub for Lanes {
    type Output = Self;

    #[inline(always)]
    fn sub(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }
}

/// Runs `step` for the first `count` lanes and up to three more, so that vector code has no remainder loop. Results for
/// lanes without a frame are garbage.
#[inline(always)]
pub(super) fn for_lanes(count: usize, mut step: impl FnMut(usize)) {
    for index in 0..(count.min(BURST) + 3) & !3 {
        step(index);
    }
}

/// Sets at least the first `count` lanes to `value`, using fixed-size fills instead of a loop.
#[inline(always)]
pub(super) fn fill<T: Copy>(lanes: &mut [T; BURST], count: usize, value: T) {
    let (few, others) = lanes.split_at_mut(8);
    few.fill(value);
    if count > few.len() {
        others.fill(value);
    }
}

/// Folds the first `count` lanes. A full burst, the usual case on a busy worker, is unrolled.
#[inline(always)]
pub(super) fn fold<T: Copy, A>(
    lanes: &[T; BURST],
    count: usize,
    first: A,
    step: impl Fn(A, T) -> A,
) -> A {
    if count >= BURST {
        lanes.iter().copied().fold(first, step)
    } else {
        lanes[..count].iter().copied().fold(first, step)
    }
}

/// Whether `part` returns the same value for each of the first `count` lanes. The loop has no early exit, so that it
/// vectorises.
#[inline(always)]
pub(super) fn all_equal<T: Copy, W>(lanes: &[T; BURST], count: usize, part: impl Fn(T) -> W) -> bool
where
    W: Copy + Default + Eq + BitOr<Output = W> + BitXor<Output = W>,
{
    let first = part(lanes[0]);
    fold(lanes, count, W::default(), |differ, lane| differ | (part(lane) ^ first)) == W::default()
}

/// Returns the sum of `part` over the first `count` lanes.
#[inline(always)]
pub(super) fn sum<T: Copy>(lanes: &[T; BURST], count: usize, part: impl Fn(T) -> u64) -> u64 {
    fold(lanes, count, 0, |sum, lane| sum + part(lane))
}
