//! The fail-over timers, which are the only site-wide setting.

use std::fmt;
use std::ops::RangeInclusive;
use std::time::Duration;

use super::{Kind, ObjectRef, Topology};

/// How often members send heartbeats, and how many intervals a lease lasts. Every other fail-over timer
/// is derived from these two: see `failover::Timing`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Failover {
    heartbeat_interval: Duration,
    multiplier: u8,
}

/// Fail-over timers that are out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFailover {
    /// The heartbeat interval is out of range.
    #[error("a heartbeat interval of {0:?} is out of range")]
    Interval(Duration),
    /// The multiplier is out of range.
    #[error("a multiplier of {0} is out of range")]
    Multiplier(u64),
    /// The lease, which is interval times multiplier, is too long.
    #[error("a lease of {0:?} (heartbeat interval x multiplier) is too long")]
    Lease(Duration),
}

impl InvalidFailover {
    /// Describes the accepted range.
    pub const fn help(self) -> &'static str {
        match self {
            Self::Interval(_) => "choose whole milliseconds from 5ms to 10s; the default is 5ms",
            Self::Multiplier(_) => {
                "choose 3 to 255, so that a lease survives a lost heartbeat; the default is 4"
            }
            Self::Lease(_) => "lower the interval or the multiplier: a lease lasts 30s at most",
        }
    }
}

impl Failover {
    /// The default timers: 5 ms x 4.
    pub const DEFAULT: Self = Self { heartbeat_interval: Duration::from_millis(5), multiplier: 4 };
    /// The identity of the only object of its kind: `failover/site`.
    pub const ID: &str = "site";

    const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(5)..=Duration::from_secs(10);
    const MIN_MULTIPLIER: u8 = 3;
    const MAX_LEASE: Duration = Duration::from_secs(30);

    /// Creates validated timers. The interval must be whole milliseconds from 5 ms to 10 s, the multiplier from 3 to
    /// 255, and their product at most 30 s.
    pub fn new(heartbeat_interval: Duration, multiplier: u64) -> Result<Self, InvalidFailover> {
        let is_whole = heartbeat_interval.subsec_nanos().is_multiple_of(1_000_000);
        if !is_whole || !Self::INTERVALS.contains(&heartbeat_interval) {
            return Err(InvalidFailover::Interval(heartbeat_interval));
        }
        let in_range = u8::try_from(multiplier).ok().filter(|it| *it >= Self::MIN_MULTIPLIER);
        let multiplier = in_range.ok_or(InvalidFailover::Multiplier(multiplier))?;
        let timers = Self { heartbeat_interval, multiplier };
        if timers.lease() > Self::MAX_LEASE {
            return Err(InvalidFailover::Lease(timers.lease()));
        }
        Ok(timers)
    }

    /// The time between two heartbeats to one member.
    pub const fn heartbeat_interval(self) -> Duration {
        self.heartbeat_interval
    }

    /// How many intervals a lease lasts.
    pub const fn multiplier(self) -> u8 {
        self.multiplier
    }

    /// How long a forwarder may go on without an answer from a majority of the arbiters.
    pub const fn lease(self) -> Duration {
        self.heartbeat_interval.saturating_mul(self.multiplier as u32)
    }

    /// The object reference of the timers.
    pub fn reference() -> ObjectRef {
        ObjectRef::new(Kind::Failover, Self::ID)
    }

    /// Returns `None` if the timers are the defaults, which a site stores as no setting at all.
    pub fn unless_default(self) -> Option<Self> {
        (self != Self::DEFAULT).then_some(self)
    }
}

impl Default for Failover {
    fn default() -> Self {
        Self::DEFAULT
    }
}

impl fmt::Display for Failover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} x {}", self.heartbeat_interval, self.multiplier)
    }
}

impl Topology {
    /// The fail-over timers that the site asks for.
    pub fn failover_timers(&self) -> Failover {
        self.failover.unwrap_or_default()
    }
}
