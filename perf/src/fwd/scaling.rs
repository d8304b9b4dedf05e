//! Compares one worker with two workers that share the MAC table, each on its own core.

use std::sync::Barrier;
use std::thread;

use fwd::mac::Isa;
use serde::Serialize;

use super::rig::{Forwarder, SceneError};
use super::scene;
use super::traffic::{Direction, Traffic, frames};
use crate::stats::{Summary, as_float, undisturbed};

/// Throughput of two workers relative to one.
#[derive(Clone, Debug, Serialize)]
pub struct ScalingPoint {
    /// Number of MACs in the table.
    pub macs: usize,
    /// Cycles per packet of a worker alone.
    pub alone: Summary,
    /// Cycles per packet of each worker when two run together.
    pub together: Summary,
    /// Speed-up of two workers over one; 2 is ideal.
    pub factor: Summary,
}

/// Measures `runs` times, `batches` batches each.
pub fn measure(
    macs: usize,
    isa: Isa,
    runs: usize,
    batches: usize,
) -> Result<ScalingPoint, SceneError> {
    let (_control, workers) = scene::start_workers(macs, isa, 2)?;
    let mut workers: Vec<_> = workers.into_iter().collect();
    let (mut alone, mut together, mut factor) = (Vec::new(), Vec::new(), Vec::new());
    for run in 0..=runs {
        let one = forward(workers.get_mut(run % 2..=run % 2).unwrap_or_default(), batches)?;
        let two = forward(&mut workers, batches)?;
        // The first run warms everything up.
        if run > 0 {
            let rate = |costs: &[f64]| costs.iter().map(|cost| 1.0 / cost).sum::<f64>();
            factor.push(rate(&two) / rate(&one));
            alone.extend(one);
            together.extend(two);
        }
    }
    let (alone, together) = (Summary::of(alone), Summary::of(together));
    Ok(ScalingPoint { macs, alone, together, factor: Summary::of(factor) })
}

/// Runs the workers concurrently, and returns the cycles per packet of each.
fn forward(workers: &mut [(Forwarder, Traffic)], batches: usize) -> Result<Vec<f64>, SceneError> {
    let start = Barrier::new(workers.len());
    thread::scope(|scope| {
        let threads: Vec<_> = workers
            .iter_mut()
            .map(|(forwarder, traffic)| {
                let start = &start;
                scope.spawn(move || {
                    start.wait();
                    cost(forwarder, traffic, batches)
                })
            })
            .collect();
        threads.into_iter().map(|thread| thread.join().unwrap_or(Err(SceneError::Thread))).collect()
    })
}

/// Forwards `batches` batches on one worker, and returns its cycles per packet.
fn cost(
    forwarder: &mut Forwarder,
    traffic: &mut Traffic,
    batches: usize,
) -> Result<f64, SceneError> {
    let mut costs = Vec::with_capacity(batches);
    let sent: u64 = traffic.sink.sent.iter().sum();
    for batch in 0..batches {
        let direction = Direction::ALL[batch % 2];
        traffic.fill(direction);
        let begin = fwd::time_stamp();
        traffic.forward(forwarder, direction);
        costs.push(fwd::time_stamp() - begin);
    }
    let sent = traffic.sink.sent.iter().sum::<u64>() - sent;
    let (offered, copies) = (frames(batches), traffic.sink.copies);
    if sent != offered || copies != 0 {
        let (expected, expected_copies) = (offered, 0);
        return Err(SceneError::Lost { offered, sent, expected, copies, expected_copies });
    }
    Ok(undisturbed(costs) / as_float(frames(1)))
}
