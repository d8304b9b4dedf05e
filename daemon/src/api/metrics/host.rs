//! Metrics of workers, and of programming and takeover durations.

use std::time::Duration;

use crate::state::Shared;
use crate::state::timings::{Takeovers, Timings};
use crate::state::workers::WorkerView;
use crate::status::STALLED;

type Family = cluster::metrics::Family<Sample>;

#[derive(Debug)]
pub(super) struct Sample {
    workers: Vec<Worker>,
    programmed: u64,
    timings: Timings,
}

#[derive(Debug)]
struct Worker {
    index: String,
    is_up: bool,
    busy: Duration,
    poll_gap_max: Duration,
}

impl Sample {
    pub(super) fn take(shared: &Shared) -> Self {
        let worker = |view: &WorkerView| Worker {
            index: view.index.to_string(),
            is_up: view.silent_for() < STALLED,
            busy: view.busy_time(),
            poll_gap_max: view.poll_gap_max(),
        };
        Self {
            workers: shared.workers.iter().map(worker).collect(),
            programmed: shared.programmed().0,
            timings: shared.timings.clone(),
        }
    }

    fn takeovers(&self) -> impl Iterator<Item = (&'static str, &Takeovers)> {
        [("failure", &self.timings.after_failure), ("planned", &self.timings.planned)].into_iter()
    }
}

pub(super) const FAMILIES: &[Family] = &[
    Family::counter(
        "sluice_takeovers_total",
        &["cause"],
        "Times that this host took over VLANs of a gateway bridge from another host: after a `failure`, or `planned`.",
        |sample, out| {
            sample.takeovers().try_for_each(|(cause, all)| out.put(&[cause], all.count.get()))
        },
    ),
    Family::histogram(
        "sluice_failover_duration_seconds",
        &["cause"],
        "For each takeover, an upper bound on the time without a forwarder.",
        |sample, out| {
            sample.takeovers().try_for_each(|(cause, all)| out.histogram(&[cause], &all.gaps))
        },
    ),
    Family::histogram(
        "sluice_programming_duration_seconds",
        &[],
        "Time from when this host takes up a revision, flush, link change or takeover until all its workers run the new tables.",
        |sample, out| out.histogram(&[], &sample.timings.programming),
    ),
    Family::histogram(
        "sluice_compile_duration_seconds",
        &[],
        "Time to compile the site. It is part of programming, except on the member that has compiled a change to check it.",
        |sample, out| out.histogram(&[], &sample.timings.compile),
    ),
    Family::gauge(
        "sluice_programmed_revision",
        &[],
        "The revision of the site that all workers run.",
        |sample, out| out.put(&[], sample.programmed),
    ),
    Family::gauge(
        "sluice_worker_up",
        &["worker"],
        "0 if the worker has not been seen for a second.",
        |sample, out| {
            sample.workers.iter().try_for_each(|one| out.flag(&[one.index.as_str()], one.is_up))
        },
    ),
    Family::counter(
        "sluice_worker_busy_seconds_total",
        &["worker"],
        "Time that the worker has spent on frames. A rate near 1 means that it is saturated.",
        |sample, out| {
            sample.workers.iter().try_for_each(|one| out.seconds(&[one.index.as_str()], one.busy))
        },
    ),
    Family::gauge(
        "sluice_worker_poll_gap_max_seconds",
        &["worker"],
        "The longest time between two polls of the worker since it started.",
        |sample, out| {
            let mut workers = sample.workers.iter();
            workers.try_for_each(|one| out.seconds(&[one.index.as_str()], one.poll_gap_max))
        },
    ),
];
