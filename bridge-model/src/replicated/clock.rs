//! Sets the clock of the log back after a leader has stamped commands with a future time.

use super::{Remembered, Replicated, Requests, WallTime};

impl Replicated {
    /// Timers move with the clock and keep their remaining time. Dates that users were told (history, token
    /// expiry) stay: `to` may be the wrong time itself, and no later correction could restore them.
    pub(super) fn rewind_clock(&mut self, index: u64, to: WallTime) {
        let step = self.clock.0.saturating_sub(to.0);
        if let Some(trial) = &mut self.trial {
            trial.deadline = WallTime(trial.deadline.0.saturating_sub(step));
        }
        let capped =
            |request: &Remembered| Remembered { at: request.at.min(to), ..request.clone() };
        self.requests = Requests::new(self.requests.iter().map(capped));
        self.clock = to;
        self.rewound = index;
    }
}
