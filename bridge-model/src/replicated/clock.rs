//! Sets the clock of the log back after a leader has stamped commands with a future time.

use super::{AnsweredRequest, Replicated, Requests, WallTime};

impl Replicated {
    /// Sets the log's clock back to `to`. Timers move with the clock and keep their remaining time. Dates already shown
    /// to users (history, token expiry) stay, because `to` may itself be wrong and no later correction could restore
    /// them.
    pub(super) fn rewind_clock(&mut self, index: u64, to: WallTime) {
        let step = self.clock.0.saturating_sub(to.0);
        if let Some(pending) = &mut self.pending_confirm {
            pending.deadline = WallTime(pending.deadline.0.saturating_sub(step));
        }
        let capped = |request: &AnsweredRequest| AnsweredRequest {
            at: request.at.min(to),
            ..request.clone()
        };
        self.requests = Requests::new(self.requests.iter().map(capped));
        self.clock = to;
        self.rewound = index;
    }
}
