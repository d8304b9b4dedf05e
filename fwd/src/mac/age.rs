//! MAC ageing without a clock read or a store per frame.
//!
//! Each learning domain has a clock that counts *steps* of a sixth of its ageing time, in units of 1/8192 step. An
//! entry holds the step number, modulo 8, of its MAC's last frame, and a worker stores it only when it differs. Each
//! key offsets the clock by 13 bits of its hash, so the MACs of a domain do not all need a refresh in the same
//! millisecond.
//!
//! An entry that is 7 steps behind has been idle for more than 6 and at most 7 steps. The step is
//! longer than a sixth of the ageing time T by 1/64, so that a clock that is published late (by up
//! to T/64) never makes an entry expire before T: entries go after T and at most 1.19 T, plus the
//! time until the sweep gets to them.
//!
//! An entry eight steps behind would read as fresh. So the clock never runs more than one step past the start of the
//! last complete sweep. If the control thread stalls, ageing stops and entries last longer, but no expired entry
//! becomes valid again.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::Fid;

use super::table::Hashed;
use crate::sync::{AtomicU16, Ordering};

/// An ageing step number, modulo 8.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AgeEpoch(u8);

impl AgeEpoch {
    /// Steps after which an entry is expired.
    pub(super) const EXPIRED: u8 = 7;

    /// Creates an epoch from a step number, reduced modulo 8.
    #[inline]
    pub const fn new(number: u8) -> Self {
        Self(number & 7)
    }

    /// Returns the step number, 0..=7.
    #[inline]
    pub const fn number(self) -> u8 {
        self.0
    }

    /// The step before this one.
    #[inline]
    #[must_use]
    pub const fn previous(self) -> Self {
        Self::new(self.0.wrapping_sub(1))
    }

    /// Returns how many steps `self` is after `earlier`, 0..=7.
    #[inline]
    pub const fn steps_since(self, earlier: Self) -> u8 {
        self.0.wrapping_sub(earlier.0) & 7
    }
}

/// A reading of a learning domain's age clock: 16 bits, widened to the width of a key.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clock(u64);

impl Clock {
    /// Returns the step number for a key at this reading, widened to the width of a key.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "vectorised in the caller's loop")]
    pub(super) fn step(self, key: Hashed) -> u64 {
        // The mask discards a carry out of 16 bits along with the higher bits.
        let units = self.0 + (key.0 >> 32 & u64::from(AgeTable::PHASE));
        units >> AgeTable::PHASE.count_ones() & 7
    }
}

/// The age clocks as workers read them: two bytes per learning domain.
#[derive(Debug)]
pub struct AgeTable {
    clocks: Box<[AtomicU16; FIDS]>,
}

/// The number of possible learning domains. With a clock for each, reading one needs no bounds check.
const FIDS: usize = 1 << u16::BITS;

impl AgeTable {
    /// Clock units in a step, minus one.
    pub(super) const PHASE: u16 = (1 << 13) - 1;

    fn new() -> Self {
        let clocks: Box<[_]> = (0..FIDS).map(|_| AtomicU16::new(0)).collect();
        Self { clocks: clocks.try_into().unwrap_or_else(|_| unreachable!("the length is FIDS")) }
    }

    /// Returns the current ageing step for a key in the learning domain `fid`.
    #[inline]
    pub fn epoch(&self, fid: Fid, key: Hashed) -> AgeEpoch {
        #[expect(clippy::cast_possible_truncation, reason = "three bits")]
        let step = self.clock(fid).step(key) as u8;
        AgeEpoch(step)
    }

    /// Reads the clock of `fid`.
    #[inline]
    pub fn clock(&self, fid: Fid) -> Clock {
        Clock(self.clocks[usize::from(fid.0)].load(Ordering::Relaxed).into())
    }
}

#[derive(Clone, Copy, Debug)]
struct Rate {
    /// Length of a step.
    step: Duration,
    since: Duration,
    start_units: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct FidClock {
    rate: Option<Rate>,
    /// Clock units published so far.
    units: u64,
    /// The value of `units` at the start of the last complete sweep, and of the current sweep.
    complete_sweep: u64,
    present_sweep: u64,
}

/// The clocks as the control thread drives them. `now` is time since any fixed instant.
#[derive(Debug)]
pub struct AgeClock {
    table: Arc<AgeTable>,
    fids: Vec<FidClock>,
    /// The domains whose clocks run. The cost of `advance` depends only on these.
    running: Vec<Fid>,
}

const UNITS_PER_STEP: u64 = AgeTable::PHASE as u64 + 1;

impl AgeClock {
    /// Creates stopped clocks for the domains 0..`fids`.
    pub fn new(fids: usize) -> Self {
        let fids = fids.min(FIDS);
        Self {
            table: Arc::new(AgeTable::new()),
            fids: vec![FidClock::default(); fids],
            running: Vec::new(),
        }
    }

    /// Returns the table that workers read.
    pub fn table(&self) -> Arc<AgeTable> {
        Arc::clone(&self.table)
    }

    /// Sets the ageing time of a domain, or `None` to stop ageing. Entries keep their current age in steps, and
    /// continue ageing at the new rate.
    pub fn set_ageing(&mut self, fid: Fid, ageing: Option<Duration>, now: Duration) {
        let Some(clock) = self.fids.get_mut(fid.index()) else { return };
        let step = ageing.map(|ageing| ageing * 65 / (6 * 64));
        if clock.rate.map(|rate| rate.step) == step {
            return;
        }
        if clock.rate.is_none() {
            (clock.complete_sweep, clock.present_sweep) = (clock.units, clock.units);
            self.running.push(fid);
        } else if step.is_none() {
            self.running.retain(|running| *running != fid);
        }
        clock.rate = step.map(|step| Rate { step, since: now, start_units: clock.units });
    }

    /// Advances the age clocks that workers read to `now`. Call it at least every 1/64 of the shortest ageing time.
    pub fn advance(&mut self, now: Duration) {
        for fid in &self.running {
            let clock = &mut self.fids[fid.index()];
            let Some(rate) = &mut clock.rate else { continue };
            let passed = now.saturating_sub(rate.since).as_nanos() * u128::from(UNITS_PER_STEP)
                / rate.step.as_nanos().max(1);
            let target = rate.start_units.saturating_add(u64::try_from(passed).unwrap_or(u64::MAX));
            let limit = clock.complete_sweep + (UNITS_PER_STEP - 1);
            if target > limit {
                // The sweep is late, so stop the clock and discard the excess time. Catching up later would expire
                // entries refreshed while the clock was stopped.
                *rate = Rate { step: rate.step, since: now, start_units: limit };
            }
            clock.units = clock.units.max(target.min(limit));
            #[expect(clippy::cast_possible_truncation, reason = "a clock modulo 2^16")]
            self.table.clocks[fid.index()].store(clock.units as u16, Ordering::Relaxed);
        }
    }

    /// Notes that a sweep has visited every entry and the next one begins.
    pub fn sweep_completed(&mut self) {
        for fid in &self.running {
            let clock = &mut self.fids[fid.index()];
            clock.complete_sweep = clock.present_sweep;
            clock.present_sweep = clock.units;
        }
    }
}

#[cfg(test)]
mod tests;
