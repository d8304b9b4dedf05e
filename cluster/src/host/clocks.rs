//! Cluster time: the median of this member's wall clock and those of the gateways and witnesses (ADR 61).
//!
//! The log, tokens, certificates and the audit log use cluster time, so one wrong clock among three affects none of
//! them. The caller reads the clocks; `now` is always monotonic time.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::time::Duration;

use bridge_model::replicated::{MemberRole, NodeId, WallTime};
use bridge_model::types::Name;

use super::report::SILENCE;

/// Maximum difference between two clocks that count as synchronised.
const TOLERANCE: Duration = Duration::from_secs(5);

/// Maximum round-trip time of a clock reading. Slower readings are discarded, because a reading can be wrong by up to
/// half of its round trip.
const MAX_ROUND_TRIP: Duration = Duration::from_secs(2);

/// A wall clock value and the monotonic time at which it was read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) wall: WallTime,
    pub(crate) at: Duration,
}

impl Reading {
    /// Returns the clock's value at `now`, assuming that it was not stepped.
    fn extrapolated(self, now: Duration) -> WallTime {
        let age = u64::try_from(now.saturating_sub(self.at).as_millis()).unwrap_or(u64::MAX);
        WallTime(self.wall.0.saturating_add(age))
    }

    fn if_recent(self, now: Duration) -> Option<WallTime> {
        (now < self.at + SILENCE).then(|| self.extrapolated(now))
    }

    /// Whether the clock was stepped between an `earlier` reading and this one.
    pub(crate) fn has_stepped_since(self, earlier: Self) -> bool {
        distance(self.wall, earlier.extrapolated(self.at)) > TOLERANCE
    }
}

fn distance(a: WallTime, b: WallTime) -> Duration {
    Duration::from_millis(a.0.abs_diff(b.0))
}

/// The last readings of the other members' clocks.
#[derive(Debug, Default)]
pub(crate) struct Clocks {
    voters: BTreeMap<NodeId, Reading>,
    /// Readings of compute hosts, which are numerous and less trusted, so they do not count towards the median.
    hosts: BTreeMap<NodeId, Reading>,
}

impl Clocks {
    /// Records the clock value that a member returned during `call`.
    pub(crate) fn record(
        &mut self,
        member: NodeId,
        role: MemberRole,
        wall: WallTime,
        call: Range<Duration>,
    ) {
        let round_trip = call.end.saturating_sub(call.start);
        if round_trip <= MAX_ROUND_TRIP {
            let readings = if role.may_vote() { &mut self.voters } else { &mut self.hosts };
            readings.insert(member, Reading { wall, at: call.start + round_trip / 2 });
        }
    }

    /// Returns another member's extrapolated clock, if it was read recently.
    pub(crate) fn of(&self, member: NodeId, now: Duration) -> Option<WallTime> {
        self.voters.get(&member).or_else(|| self.hosts.get(&member))?.if_recent(now)
    }

    /// Returns the median of `own` and the voters' clocks. With an even count, picks the middle value nearer to `own`.
    pub(crate) fn median(&self, own: Reading) -> WallTime {
        let others = self.voters.values().filter_map(|reading| reading.if_recent(own.at));
        let mut all: Vec<_> = others.chain([own.wall]).collect();
        all.sort_unstable();
        own.wall.clamp(all[(all.len() - 1) / 2], all[all.len() / 2])
    }

    /// Returns the cluster time. Prefers the local clock while it agrees with the median, because it has no network
    /// jitter.
    pub(crate) fn time(&self, own: Reading) -> WallTime {
        let median = self.median(own);
        if distance(own.wall, median) > TOLERANCE { median } else { own.wall }
    }
}

/// A member's wall clock compared with the cluster time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClockSkew {
    pub member: Name,
    pub(crate) shown: WallTime,
    pub(crate) cluster_time: WallTime,
}

impl ClockSkew {
    /// The absolute difference from the cluster time.
    pub fn amount(&self) -> Duration {
        distance(self.shown, self.cluster_time)
    }

    /// Whether the skew is large enough that an operator should correct it.
    pub fn is_excessive(&self) -> bool {
        self.amount() > TOLERANCE
    }
}

impl fmt::Display for ClockSkew {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.amount().as_secs_f64();
        let mut units = [(86_400.0, "d"), (3600.0, "h"), (60.0, "min")].into_iter();
        let (size, unit) = units.find(|(size, _)| seconds >= 1.75 * size).unwrap_or((1.0, "s"));
        let side = if self.shown > self.cluster_time { "ahead of" } else { "behind" };
        write!(
            f,
            "the clock of {} is {:.0} {unit} {side} the cluster time",
            self.member,
            seconds / size
        )
    }
}

/// Returns the start time of this process since 1970: `recorded`, unless the wall clock has been stepped since. A
/// corrected time is rounded down to whole seconds, because clients treat any change of the result as a restart.
pub fn start_time(recorded: Duration, wall: WallTime, uptime: Duration) -> Duration {
    let implied = Duration::from_millis(wall.0).saturating_sub(uptime);
    if implied.abs_diff(recorded) > TOLERANCE {
        Duration::from_secs(implied.as_secs())
    } else {
        recorded
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: Duration = Duration::ZERO;

    fn clocks_with(role: MemberRole, others: &[u64], round_trip: Duration) -> Clocks {
        let mut clocks = Clocks::default();
        for (id, seconds) in (1..).zip(others) {
            clocks.record(NodeId(id), role, WallTime(seconds * 1000), START..round_trip);
        }
        clocks
    }

    fn time(clocks: &Clocks, own: u64, at: Duration) -> u64 {
        clocks.time(Reading { wall: WallTime(own * 1000), at }).0 / 1000
    }

    #[test]
    fn only_a_majority_overrides_the_local_clock() {
        for (own, others, expected) in [
            (900, &[][..], 900),
            (900, &[100], 900),
            (900, &[100, 101], 101),
            (0, &[100, 101], 100),
            (100, &[101, 900], 100),
            (900, &[100, 100, 900], 900),
            (105, &[100, 100], 105),
            (106, &[100, 100], 100),
        ] {
            let clocks = clocks_with(MemberRole::Gateway, others, START);
            assert_eq!(time(&clocks, own, START), expected, "{own} beside {others:?}");
        }
    }

    #[test]
    fn median_ignores_compute_hosts_and_slow_or_old_readings() {
        let (others, tick) = ([100, 100], Duration::from_millis(1));
        let witnesses = |round_trip| clocks_with(MemberRole::Witness, &others, round_trip);

        assert_eq!(time(&clocks_with(MemberRole::Host, &others, START), 900, START), 900);
        assert_eq!(time(&witnesses(MAX_ROUND_TRIP), 900, MAX_ROUND_TRIP), 101);
        assert_eq!(time(&witnesses(MAX_ROUND_TRIP + tick), 900, MAX_ROUND_TRIP + tick), 900);
        assert_eq!(time(&witnesses(START), 900, SILENCE.saturating_sub(tick)), 104);
        assert_eq!(time(&witnesses(START), 900, SILENCE), 900);
    }

    #[test]
    fn start_time_follows_clock_steps_but_ignores_jitter() {
        let (recorded, uptime) = (Duration::from_millis(900_123), Duration::from_secs(10));

        assert_eq!(start_time(recorded, WallTime(910_125), uptime), recorded);
        assert_eq!(start_time(recorded, WallTime(110_125), uptime), Duration::from_secs(100));
    }
}
