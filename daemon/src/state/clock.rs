//! The only clock of the control plane.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bridge_model::replicated::WallTime;

/// A monotonic clock that starts with the daemon, paired with the wall time of that start.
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

    /// Returns the monotonic time since the start.
    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns the current wall time, which can jump when the clock is set.
    #[expect(clippy::disallowed_methods, reason = "the daemon is where time comes from")]
    pub fn system_time(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Returns the current wall time in milliseconds.
    pub fn wall(&self) -> WallTime {
        let since = self.system_time().duration_since(UNIX_EPOCH).unwrap_or_default();
        WallTime(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
    }

    /// Returns the daemon's start time, by the wall clock as it is currently set.
    pub fn started(&self) -> SystemTime {
        let recorded = self.wall.duration_since(UNIX_EPOCH).unwrap_or_default();
        UNIX_EPOCH + cluster::host::start_time(recorded, self.wall(), self.now())
    }

    /// Converts a time since the start to wall time, by the wall clock as it is set now.
    pub fn wall_at(&self, uptime: Duration) -> SystemTime {
        self.started() + uptime
    }
}

/// Converts a duration to its protobuf form.
pub fn duration(value: Duration) -> pbjson_types::Duration {
    pbjson_types::Duration {
        seconds: i64::try_from(value.as_secs()).unwrap_or(i64::MAX),
        nanos: i32::try_from(value.subsec_nanos()).unwrap_or(0),
    }
}
