//! Measures the frequency of the time stamp counter (TSC) without DPDK.

use std::thread;
use std::time::{Duration, Instant};

use rte_rs::ticks;

/// Length of the measurement, enough for an error of a few parts per million.
const SPAN: Duration = Duration::from_millis(20);
/// The result is rounded to a multiple of this many ticks per second.
const STEP: u128 = 100_000;

/// Measures the TSC frequency in Hz.
pub fn ticks_per_second() -> u64 {
    let (begin, first) = both_clocks();
    thread::sleep(SPAN);
    let (end, last) = both_clocks();
    let rate = u128::from(last - first) * 1_000_000_000 / (end - begin).as_nanos().max(1);
    u64::try_from((rate + STEP / 2) / STEP * STEP).unwrap_or(u64::MAX)
}

/// Reads the system clock and the TSC together. Takes the fastest of several readings, to exclude interrupted ones.
#[expect(clippy::disallowed_methods, reason = "one clock is measured by the other")]
fn both_clocks() -> (Instant, u64) {
    let read = || {
        let (before, now) = (ticks(), Instant::now());
        (ticks() - before, now, before)
    };
    let (_, now, ticks) = (0..8).fold(read(), |best, _| best.min(read()));
    (now, ticks)
}
