//! The liveness of one path to a peer, judged against the peer's other paths.
//!
//! All paths are probed in numbered rounds. A path is lost when it lags behind a path whose probes arrive. No clock
//! takes part in that verdict, so a stalled host, a dead peer or a dead return path, which silence all paths alike,
//! mark none as lost.
//!
//! ```text
//!  Up ---lags, or its next hop is silent---> Lost, NextHopSilent
//!   ^                                          |    ^
//!   `------- 5 s ------- HoldDown <--answers---'    | fails again
//!                           `-----------------------'
//! ```

use std::time::Duration;

use super::view::PathState;

/// How long a path must work before flows return to it. A router that has just started often answers before it has all
/// its routes.
const HOLD_DOWN: Duration = Duration::from_secs(5);

/// The probe results and state of one path.
#[derive(Clone, Debug)]
pub(super) struct PathHealth {
    state: PathState,
    /// When the path entered `state`.
    since: Duration,
    failures: u64,
    /// The newest round whose probe arrived.
    answered: u64,
    /// The number of rounds in a row, up to `answered`, whose probes arrived.
    streak: u64,
    /// The newest round that does not count, because the path may not have been probed in it.
    excused: u64,
    /// While the path is lost, the value of `answered` at that verdict.
    lost_after: Option<u64>,
}

impl PathHealth {
    pub(super) const fn new(now: Duration, state: PathState) -> Self {
        Self {
            state,
            since: now,
            failures: 0,
            answered: 0,
            streak: 0,
            excused: 0,
            lost_after: None,
        }
    }

    pub(super) const fn state(&self) -> PathState {
        self.state
    }

    pub(super) const fn since(&self) -> Duration {
        self.since
    }

    pub(super) const fn failures(&self) -> u64 {
        self.failures
    }

    /// Returns the round after which the path's missed rounds are counted.
    pub(super) fn last_round(&self) -> u64 {
        self.answered.max(self.excused)
    }

    /// Ignores the results of all rounds up to `round`.
    pub(super) const fn excuse(&mut self, round: u64) {
        self.excused = round;
    }

    /// Records the reply to the ping of `round`.
    pub(super) fn record_reply(&mut self, round: u64) {
        if round > self.last_round() {
            self.streak =
                if round == self.answered + 1 { self.streak.saturating_add(1) } else { 1 };
            self.answered = round;
        }
    }

    /// Records that the peer has acknowledged `round`. Acknowledgements are cumulative.
    pub(super) fn record_acknowledgement(&mut self, round: u64) {
        if round > self.last_round() {
            (self.answered, self.streak) = (round, u64::MAX);
        }
    }

    /// Returns the newest answered round, if the path has answered `limit` rounds in a row. Only such a path is
    /// evidence against another: a peer that rate-limits pings leaves gaps on all paths.
    pub(super) fn steady_round(&self, limit: u64) -> Option<u64> {
        (self.streak >= limit).then_some(self.answered)
    }

    /// Declares the path lost if it lags `limit` rounds behind `newest`. It stays lost until a probe arrives.
    pub(super) fn judge(&mut self, newest: u64, limit: u64) {
        if newest >= self.last_round() + limit {
            self.lost_after = Some(self.answered);
        } else if self.lost_after.is_some_and(|round| self.answered > round) {
            self.lost_after = None;
        }
    }

    /// Drops the verdict of the probes, when there is no other path to compare with.
    pub(super) const fn forget_verdict(&mut self) {
        self.lost_after = None;
    }

    /// Derives the state from the verdict and the next hop. A peer's only path needs no hold-down.
    pub(super) fn update(&mut self, now: Duration, is_next_hop_silent: bool, is_only_path: bool) {
        let state = if self.lost_after.is_some() {
            PathState::Lost
        } else if is_next_hop_silent {
            PathState::NextHopSilent
        } else if is_only_path
            || self.state == PathState::Up
            || self.hold_down_end().is_some_and(|end| end <= now)
        {
            PathState::Up
        } else {
            PathState::HoldDown
        };
        if state != self.state {
            self.failures += u64::from(state.is_failed() && !self.state.is_failed());
            (self.state, self.since) = (state, now);
        }
    }

    pub(super) fn hold_down_end(&self) -> Option<Duration> {
        (self.state == PathState::HoldDown).then(|| self.since + HOLD_DOWN)
    }
}
