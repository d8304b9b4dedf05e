//! Computes the cluster time by feeding this host's wall clock and monotonic clock to [`Clocks`].

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Member, Members, WallTime};
use bridge_model::types::Name;
use cluster_raft::node::Wall;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::clocks::{ClockSkew, Clocks, Reading};

/// Interval at which a waiting task checks whether the time has stepped.
const STEP_CHECK: Duration = Duration::from_millis(250);

/// The clocks of a member.
pub(crate) struct Time {
    started: Instant,
    wall: Wall,
    /// The last reading of the cluster time. Lock order: `last` first, then `clocks`.
    last: Mutex<Last>,
    clocks: Mutex<Clocks>,
}

/// The last reading of the cluster time, and the number of clock steps (jumps) so far.
#[derive(Clone, Copy)]
struct Last {
    reading: Reading,
    steps: u64,
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Time").field("clocks", &self.clocks).finish_non_exhaustive()
    }
}

impl Time {
    pub(crate) fn new(wall: Wall) -> Self {
        let last = Last { reading: Reading { wall: wall(), at: Duration::ZERO }, steps: 0 };
        Self { started: Instant::now(), wall, last: Mutex::new(last), clocks: Mutex::default() }
    }

    pub(crate) fn uptime(&self) -> Duration {
        self.started.elapsed()
    }

    /// Reads this host's wall clock.
    pub(crate) fn own(&self) -> Reading {
        Reading { wall: (self.wall)(), at: self.uptime() }
    }

    /// Reads the cluster time. Every read also checks for a clock step, so a step that affected a timestamp is always
    /// counted.
    fn read(&self) -> Last {
        let (mut last, own) = (self.last.lock(), self.own());
        let reading = Reading { wall: self.clocks.lock().time(own), ..own };
        let steps = last.steps + u64::from(reading.has_stepped_since(last.reading));
        *last = Last { reading, steps };
        *last
    }

    /// Returns a `Wall` clock that reads the cluster time.
    pub(crate) fn cluster_time(self: Arc<Self>) -> Wall {
        Arc::new(move || self.read().reading.wall)
    }

    /// Records the clock value in a member's response to a call that began at uptime `called`.
    pub(crate) fn record(&self, member: &Member, wall: WallTime, called: Duration) {
        self.clocks.lock().record(member.id, member.role, wall, called..self.uptime());
    }

    /// The skew of each of the `members` whose clock is known.
    pub(crate) fn skews(&self, me: &Name, members: &Members) -> Vec<ClockSkew> {
        let (clocks, own) = (self.clocks.lock(), self.own());
        let cluster_time = clocks.median(own);
        let skew = |member: &Member| {
            let shown = if member.name == *me { own.wall } else { clocks.of(member.id, own.at)? };
            Some(ClockSkew { member: member.name.clone(), shown, cluster_time })
        };
        members.iter().filter_map(skew).collect()
    }

    /// Number of times that the cluster time has stepped.
    pub(crate) fn steps(&self) -> u64 {
        self.read().steps
    }

    /// Waits until the cluster time has stepped more than `steps` times in total.
    pub(crate) async fn stepped_since(&self, steps: u64) {
        while self.steps() == steps {
            tokio::time::sleep(STEP_CHECK).await;
        }
    }
}
