//! The only clock of the control plane.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bridge_model::replicated::WallTime;

/// Time since the daemon started, and the wall clock then.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    start: Instant,
    wall: SystemTime,
}

impl Clock {
    /// A clock that starts now.
    #[expect(clippy::disallowed_methods, reason = "the daemon is where time comes from")]
    pub fn start() -> Self {
        Self { start: Instant::now(), wall: SystemTime::now() }
    }

    /// Time since the start; never goes back.
    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// What the wall clock shows now, whoever has set it.
    #[expect(clippy::disallowed_methods, reason = "the daemon is where time comes from")]
    pub fn system_time(&self) -> SystemTime {
        SystemTime::now()
    }

    /// The same, to the millisecond.
    pub fn wall(&self) -> WallTime {
        let since = self.system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    /// When the daemon started, by the wall clock as it is set now.
    pub fn started(&self) -> SystemTime {
        let recorded = self.wall.duration_since(UNIX_EPOCH).unwrap_or_default();
        UNIX_EPOCH + cluster::host::start_time(recorded, self.wall(), self.now())
    }

    /// The date of `moment`, by the wall clock as it is set now.
    pub fn wall_at(&self, moment: Duration) -> SystemTime {
        self.started() + moment
    }
}

/// A duration as the API carries it.
pub fn duration(value: Duration) -> pbjson_types::Duration {
    pbjson_types::Duration {
        seconds: i64::try_from(value.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(value.subsec_nanos()).unwrap_or(0),
    }
}
