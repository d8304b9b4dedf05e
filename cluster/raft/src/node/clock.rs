//! Rewinds the log clock (the replicated state's time) if an earlier command's timestamp has left it in the future.
//!
//! This needs log version 3. It is therefore done only ahead of an operator's command that uses the time, so that
//! starting a new release never raises the version by itself.

use std::time::Duration;

use bridge_model::replicated::{Action, Author, Command, WallTime};
use bridge_model::text::Readable;
use tokio::time::Instant;

use super::propose::Attempt;
use super::shared::Shared;

/// How far the log clock may be ahead of the wall clock without being rewound.
const MAX_LEAD: Duration = Duration::from_secs(60);

/// Delay before retrying a refused rewind. Each attempt delays the operator's command, because it waits for unreachable
/// members to report their log version.
const RETRY: Duration = Duration::from_secs(10);

impl Shared {
    /// Rewinds the log clock if needed, on the leader, before `action` is written. A failure does
    /// not block the action.
    pub(super) async fn rewind_clock_for(&self, action: &Action, deadline: Instant) {
        if !uses_time(action) || self.clock_lead().is_none() {
            return;
        }
        let mut next_attempt = self.next_rewind.lock().await;
        let Some(lead) = self.clock_lead().filter(|_| Instant::now() >= *next_attempt) else {
            return;
        };
        let author = Author::new("sluice", "clock");
        let command =
            Command { at: WallTime(0), author, request: None, action: Action::RewindClock };
        match self.write_not_before(command, deadline).await {
            Attempt::Answered(Ok(_)) => {
                tracing::warn!(lead = %Readable(lead), "the clock of the log was ahead and has been set back");
            }
            Attempt::Answered(Err(error)) => {
                tracing::warn!(lead = %Readable(lead), %error, "the clock of the log is ahead and cannot be set back yet");
                *next_attempt = Instant::now() + RETRY;
            }
            Attempt::NotTaken | Attempt::Lost => {}
        }
    }

    /// How far the log clock is ahead of the wall clock, if that exceeds [`MAX_LEAD`].
    fn clock_lead(&self) -> Option<Duration> {
        let lead = Duration::from_millis(self.state().clock.0.saturating_sub((self.wall)().0));
        (lead > MAX_LEAD).then_some(lead)
    }
}

fn uses_time(action: &Action) -> bool {
    matches!(
        action,
        Action::Change(_)
            | Action::Revert { .. }
            | Action::Rollback { .. }
            | Action::Restore(_)
            | Action::Mint(_)
            | Action::Admit { .. }
            | Action::Drain { .. }
    )
}
