//! Seeded randomness and drifting clocks.

use std::time::Duration;

/// A millisecond of true time, in nanoseconds.
pub(crate) const MS: u64 = 1_000_000;
/// Maximum error of a clock's rate, in parts per million.
const DRIFT_PPM: u64 = 1000;

/// A `SplitMix64` random number generator.
#[derive(Clone, Debug)]
pub(crate) struct Random(u64);

impl Random {
    pub(crate) const fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns an independent generator, and leaves the draws of this one as they are.
    pub(crate) fn fork(&self) -> Self {
        Self(Self(!self.0).next())
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = self.0;
        word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ word >> 31
    }

    pub(crate) fn below(&mut self, end: u64) -> u64 {
        self.next() % end
    }

    pub(crate) fn between(&mut self, low: u64, end: u64) -> u64 {
        low + self.below(end - low)
    }

    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::try_from(self.below(choices.len() as u64)).unwrap()]
    }
}

/// A clock with an offset and a rate of its own.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    offset: u64,
    /// The nanoseconds that this clock advances per million nanoseconds of true time.
    rate: u64,
}

impl Clock {
    pub(crate) fn new(random: &mut Random) -> Self {
        let offset = random.below(1_000_000 * MS);
        Self { offset, rate: random.between(1_000_000 - DRIFT_PPM, 1_000_001 + DRIFT_PPM) }
    }

    pub(crate) fn read(self, now: u64) -> Duration {
        Duration::from_nanos(self.offset + now.checked_mul(self.rate).unwrap() / 1_000_000)
    }

    /// Returns the first true time at which the clock shows `own` or later.
    pub(crate) fn when(self, own: Duration) -> u64 {
        let own = own.as_nanos().saturating_sub(u128::from(self.offset));
        u64::try_from((own * 1_000_000).div_ceil(u128::from(self.rate))).unwrap()
    }
}
