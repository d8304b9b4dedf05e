//! The counts and rates of a run, for one core or summed over all.

use std::time::Duration;

use serde::Serialize;

use crate::latency::{Curve, Latency};
use crate::tally::Tally;

/// The counts of a run so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Progress {
    /// Time since the start of the run.
    pub seconds: f64,
    /// All streams together.
    #[serde(flatten)]
    pub total: Tally,
    /// Frames that were corrupted in transit.
    pub corrupt: u64,
}

impl Progress {
    /// Adds the counts of another core.
    #[must_use]
    pub fn merge(mut self, other: Self) -> Self {
        self.total += other.total;
        self.corrupt += other.corrupt;
        self
    }
}

/// The results of a run.
#[derive(Clone, Debug, Default)]
pub struct Outcome {
    /// The time spent sending.
    pub sent_for: Duration,
    /// Frames received correctly during the sending time, with the replicas of broadcasts.
    pub received_meanwhile: u64,
    /// Receive rate in frames per second while neither the generator nor the device under test was preempted.
    pub steady_rate: f64,
    /// Median receive rate over intervals of 100 ms, in frames per second; `None` if the run was shorter than one
    /// interval.
    pub median_rate: Option<f64>,
    /// The fraction of the time in which a device refused frames.
    pub backlog: f64,
    /// The fraction of bursts that a device accepted only in part, which shows that the device was the bottleneck.
    pub device_full: f64,
    /// The rate at which the device emptied prefilled rings; `None` in any other run.
    pub prefilled_rate: Option<f64>,
    /// Counts and latencies of each stream.
    pub streams: Vec<(Tally, Latency)>,
    /// Frames that were corrupted in transit.
    pub corrupt: u64,
    /// Received frames that did not come from the generator.
    pub foreign: u64,
}

impl Outcome {
    /// Adds the results of another core. The device counts as the bottleneck only as far as it was for both.
    #[must_use]
    pub fn merge(mut self, other: &Self) -> Self {
        self.sent_for = self.sent_for.max(other.sent_for);
        self.received_meanwhile += other.received_meanwhile;
        self.steady_rate += other.steady_rate;
        self.median_rate = self.median_rate.zip(other.median_rate).map(|(one, other)| one + other);
        self.backlog = self.backlog.min(other.backlog);
        self.device_full = self.device_full.min(other.device_full);
        self.corrupt += other.corrupt;
        self.foreign += other.foreign;
        self.add_streams(&other.streams);
        self
    }

    /// Adds to the counts and latencies of each stream.
    pub fn add_streams(&mut self, streams: &[(Tally, Latency)]) {
        for ((tally, latency), more) in self.streams.iter_mut().zip(streams) {
            *tally += more.0;
            latency.merge(&more.1);
        }
    }

    /// The combined latency curve of all streams that have a rate.
    pub fn latency(&self) -> Option<Curve> {
        Curve::of(self.streams.iter().map(|(_, latency)| latency))
    }

    /// The counts of all streams together.
    pub fn total(&self) -> Tally {
        let mut total = Tally::default();
        for (tally, _) in &self.streams {
            total += *tally;
        }
        total
    }

    /// The rate at which frames were received correctly during the sending time.
    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    pub fn received_per_second(&self) -> f64 {
        self.received_meanwhile as f64 / self.sent_for.as_secs_f64().max(f64::MIN_POSITIVE)
    }
}
