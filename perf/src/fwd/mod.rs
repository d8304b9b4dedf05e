//! In-process benchmarks of the forwarding pipeline, on one core and without devices.
//!
//! A source writes frames into buffers, the real burst function forwards them, and a sink takes the buffers back. As in
//! a driver, buffers are 2 KiB apart, have their own metadata cache line, and are reused in FIFO order. Time stamps are
//! taken around each batch of 512 frames. The cost of source and sink alone (*empty*) is measured in the same run and
//! printed beside the result, never subtracted.

pub mod ablation;
mod buffer;
pub mod change;
pub mod flood;
pub(crate) mod guard;
pub mod hostile;
pub mod learning;
mod rig;
pub mod scaling;
mod scene;
pub mod stream;
mod traffic;
pub mod tunnel;

#[cfg(test)]
mod tests;

use fwd::mac::Isa;
use serde::Serialize;

use crate::stats::Summary;
pub use rig::SceneError;
pub use scene::Scene;
pub use traffic::{Direction, Order};

/// Number of MACs in the benchmark scenarios that count instructions.
pub(crate) const COUNTED_MACS: usize = 200;

/// Number and length of the measurement runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// Number of runs per measurement.
    pub runs: usize,
    /// Bursts in a run.
    pub bursts: usize,
}

impl Effort {
    /// The effort for reported results.
    pub const FULL: Self = Self { runs: 41, bursts: 4096 };
    /// Minimal effort, for smoke tests.
    pub const SMOKE: Self = Self { runs: 3, bursts: 64 };
}

/// Result of one VLAN forwarding measurement.
#[derive(Clone, Debug, Serialize)]
pub struct Point {
    /// Number of MACs in the table, half behind the trunk and half behind the access port.
    pub macs: usize,
    /// Size of the MAC table in bytes.
    pub table_octets: u64,
    /// The order in which the end hosts send frames.
    pub order: Order,
    /// The instruction set.
    pub kernel: &'static str,
    pub direction: Direction,
    /// Cycles per packet spent in the forwarder: processing the burst and transmitting it.
    pub forward: Summary,
    /// Cycles per packet of the whole loop, source and sink included.
    pub whole: Summary,
    /// Cycles per packet of the loop without the forwarder.
    pub empty: Summary,
}

/// Measures forwarding with `macs` MACs on every instruction set that this processor has, or only on the one called
/// `kernel`.
pub fn measure(
    macs: usize,
    order: Order,
    kernel: Option<&str>,
    effort: Effort,
) -> Result<Vec<Point>, SceneError> {
    let mut points = Vec::new();
    for isa in Isa::available().filter(|isa| kernel.is_none_or(|kernel| kernel == isa.name())) {
        let mut scene = Scene::new(macs, order, isa)?;
        for direction in Direction::ALL {
            points.push(point(&mut scene, order, isa, direction, effort)?);
        }
    }
    Ok(points)
}

/// Sends `bursts` bursts for instruction counting. Returns the number of frames sent.
pub fn count(mut scene: Scene, direction: Direction, bursts: usize) -> Result<u64, SceneError> {
    scene.run(direction, traffic::BATCH)?;
    Ok(scene.run_counted(direction, bursts)?.sent)
}

fn point(
    scene: &mut Scene,
    order: Order,
    isa: Isa,
    direction: Direction,
    effort: Effort,
) -> Result<Point, SceneError> {
    // Warm up the caches, branch predictors and page tables.
    scene.run(direction, effort.bursts / 4 + 1)?;
    let (mut forward, mut whole, mut empty) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..effort.runs {
        let run = scene.run(direction, effort.bursts)?;
        forward.push(run.forward);
        whole.push(run.whole);
        empty.push(scene.run_empty(direction, effort.bursts));
    }
    Ok(Point {
        macs: scene.macs(),
        table_octets: scene.table_bytes(),
        order,
        kernel: isa.name(),
        direction,
        forward: Summary::of(forward),
        whole: Summary::of(whole),
        empty: Summary::of(empty),
    })
}
