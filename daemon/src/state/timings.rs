//! How long compiles, programming and takeovers have taken since the start, for the metrics.
//!
//! Each histogram has a lock of its own, so the control thread notes a time without waiting for other readers.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;

use crate::state::takeovers::BOUNDS;

/// The upper ends of the buckets for making and loading tables, in seconds.
const TABLE_BOUNDS: [f64; 13] =
    [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];

/// A clone is another handle to the same histograms.
#[derive(Clone, Debug)]
pub struct Timings {
    /// Compiles on the control thread.
    pub compile: Histogram,
    /// From when the control thread takes up a change until all workers run it.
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
    /// How many there were.
    pub count: Counter,
    /// For how long, at most, nobody forwarded their VLANs.
    pub gaps: Histogram,
}

impl Default for Takeovers {
    fn default() -> Self {
        let gaps = Histogram::new(BOUNDS.iter().map(Duration::as_secs_f64));
        Self { count: Counter::default(), gaps }
    }
}

impl Takeovers {
    /// Counts one.
    pub fn note(&self, gap: Duration) {
        self.count.inc();
        self.gaps.observe(gap.as_secs_f64());
    }
}
