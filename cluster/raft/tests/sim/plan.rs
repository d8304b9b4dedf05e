//! The parameters of a run, drawn from its seed.

use std::time::Duration;

use cluster_raft::node::Timing;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// Independent random streams, so that changing one component does not alter the random numbers that the others draw.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Plan,
    Net,
    Disk,
    Faults,
    Macs,
    Client(u64),
    Watcher(u64),
}

pub(crate) fn rng(seed: u64, stream: Stream) -> StdRng {
    let number = match stream {
        Stream::Plan => 1,
        Stream::Net => 2,
        Stream::Disk => 3,
        Stream::Faults => 4,
        Stream::Macs => 5,
        Stream::Client(client) => 100 + client,
        Stream::Watcher(watcher) => 200 + watcher,
    };
    StdRng::seed_from_u64(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ number)
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Plan {
    pub(crate) voters: u64,
    /// Number of non-voting members.
    pub(crate) hosts: u64,
    pub(crate) clients: u64,
    /// Probability that a message is lost.
    pub(crate) lost: f64,
    /// Probability that a message is duplicated.
    pub(crate) duplicated: f64,
    /// Probability that a message is delayed by up to 300 ms.
    pub(crate) slow: f64,
    /// Duration of the fault phase.
    pub(crate) fault_duration: Duration,
    /// Maximum interval between two faults.
    pub(crate) pause: Duration,
    pub(crate) timing: Timing,
}

impl Plan {
    pub(crate) fn new(seed: u64) -> Self {
        let mut rng = rng(seed, Stream::Plan);
        let snapshot_after = [15, 60, 5000][rng.random_range(0..3)];
        let snapshot_after_bytes = if seed % 4 == 3 { 0 } else { usize::MAX };
        Self {
            voters: if rng.random_bool(0.7) { 3 } else { 5 },
            hosts: rng.random_range(0..=1),
            clients: rng.random_range(3..=6),
            lost: [0.0, 0.01, 0.08][rng.random_range(0..3)],
            duplicated: [0.0, 0.02, 0.1][rng.random_range(0..3)],
            slow: [0.0, 0.01, 0.05][rng.random_range(0..3)],
            fault_duration: Duration::from_secs(rng.random_range(10..=20)),
            pause: Duration::from_millis(rng.random_range(300..=2500)),
            timing: Timing { snapshot_after, snapshot_after_bytes, ..Timing::default() },
        }
    }
}
