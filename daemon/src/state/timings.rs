//! Duration histograms of compiles, programming and takeovers, for the metrics.
//!
//! Each histogram has its own lock, so the control thread records a time without waiting for readers of other state.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;

use crate::state::takeovers::BOUNDS;

/// Upper bounds, in seconds, of the buckets for compile and programming times.
const TABLE_BOUNDS: [f64; 13] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// Duration histograms. A clone shares the same histograms.
#[derive(Clone, Debug)]
pub struct Timings {
    /// Duration of compiles on the control thread.
    pub compile: Histogram,
    /// Time from when the control thread starts a change until all workers run it.
    pub programming: Histogram,
    /// Takeovers from a host that had failed.
    pub after_failure: Takeovers,
    /// Takeovers from a host that handed over.
    pub planned: Takeovers,
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            compile: Histogram::new(TABLE_BOUNDS),
            programming: Histogram::new(TABLE_BOUNDS),
            after_failure: Takeovers::default(),
            planned: Takeovers::default(),
        }
    }
}

/// The takeovers with one cause.
#[derive(Clone, Debug)]
pub struct Takeovers {
    /// Number of takeovers.
    pub count: Counter,
    /// Upper bounds on the time without a forwarder.
    pub gaps: Histogram,
}

impl Default for Takeovers {
    fn default() -> Self {
        let gaps = Histogram::new(BOUNDS.iter().map(Duration::as_secs_f64));
        Self { count: Counter::default(), gaps }
    }
}

impl Takeovers {
    /// Records one takeover and its gap.
    pub fn record(&self, gap: Duration) {
        self.count.inc();
        self.gaps.observe(gap.as_secs_f64());
    }
}
