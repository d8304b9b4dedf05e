//! Calibrates the time stamp counter (TSC), to convert cycles into times and rates.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use crate::stats::as_float;

/// Returns the TSC frequency in ticks per second, measured once over 50 ms.
#[expect(clippy::disallowed_methods, reason = "this is a clock for a clock")]
pub fn ticks_per_second() -> f64 {
    static RATE: OnceLock<f64> = OnceLock::new();
    *RATE.get_or_init(|| {
        let (begin, first) = (Instant::now(), fwd::time_stamp());
        while begin.elapsed() < Duration::from_millis(50) {
            std::hint::spin_loop();
        }
        let (last, elapsed) = (fwd::time_stamp(), begin.elapsed());
        as_float(last.wrapping_sub(first)) / elapsed.as_secs_f64()
    })
}

/// A stopwatch based on the TSC, which is consistent across cores.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    begin: u64,
    ticks_per_second: f64,
}

impl Clock {
    /// Starts the stopwatch.
    #[expect(clippy::new_without_default, reason = "a beginning is no default")]
    pub fn new() -> Self {
        let ticks_per_second = ticks_per_second();
        Self { begin: fwd::time_stamp(), ticks_per_second }
    }

    /// Returns the TSC ticks since the start.
    #[inline]
    pub fn ticks(&self) -> u64 {
        fwd::time_stamp().saturating_sub(self.begin)
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        Duration::from_secs_f64(self.seconds(self.ticks()))
    }

    /// Converts TSC ticks to seconds.
    #[inline]
    pub fn seconds(&self, ticks: u64) -> f64 {
        as_float(ticks) / self.ticks_per_second
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn tsc_frequency_is_plausible() {
        let rate = super::ticks_per_second();
        assert!((1e7..2e10).contains(&rate), "{rate}");
    }
}
