//! The rate of the time stamp counter, without DPDK.

use std::thread;
use std::time::{Duration, Instant};

use rte_rs::ticks;

/// Enough for a few parts in a million.
const SPAN: Duration = Duration::from_millis(20);
/// What the result is rounded to.
const STEP: u128 = 100_000;

/// How many ticks make a second.
pub fn ticks_per_second() -> u64 {
    let (begin, first) = both_clocks();
    thread::sleep(SPAN);
    let (end, last) = both_clocks();
    let rate = u128::from(last - first) * 1_000_000_000 / (end - begin).as_nanos().max(1);
    u64::try_from((rate + STEP / 2) / STEP * STEP).unwrap_or(u64::MAX)
}

/// The quickest of some readings, which nothing has interrupted.
#[expect(clippy::disallowed_methods, reason = "one clock is measured by the other")]
fn both_clocks() -> (Instant, u64) {
    let read = || {
        let (before, now) = (ticks(), Instant::now());
        (ticks() - before, now, before)
    };
    let (_, now, ticks) = (0..8).fold(read(), |best, _| best.min(read()));
    (now, ticks)
}
