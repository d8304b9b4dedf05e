//! Rolls back commit-confirmed changes that expire. The leader proposes the rollback, and the state
//! machine decides.
//!
//! Each member converts the deadline to its monotonic clock when it first sees the change, so that
//! setting the wall clock neither shortens nor extends the timeout.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Author, Command};
use tokio::time::Instant;

use super::propose::Attempt;
use super::shared::Shared;

/// Watches for expired changes until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut state = shared.state.clone();
    loop {
        let (trial, clock) = {
            let state = state.borrow_and_update();
            (state.trial, state.clock)
        };
        let Some(trial) = trial else {
            *shared.trial_end.lock() = None;
            if state.changed().await.is_err() {
                return;
            }
            continue;
        };
        let known = shared.trial_end.lock().filter(|(revision, _)| *revision == trial.revision);
        let (_, end) = known.unwrap_or_else(|| {
            let left = trial.deadline.0.saturating_sub(clock.max((shared.wall)()).0);
            (trial.revision, Instant::now() + Duration::from_millis(left))
        });
        *shared.trial_end.lock() = Some((trial.revision, end));
        if Instant::now() < end {
            if let Ok(Err(_)) = tokio::time::timeout_at(end, state.changed()).await {
                return;
            }
            continue;
        }
        if shared.leads() {
            let command = Command {
                at: trial.deadline,
                author: Author { name: "sluice".to_owned(), origin: "commit-confirm".to_owned() },
                request: None,
                action: Action::Revert { revision: trial.revision, expired: true },
            };
            let attempt =
                shared.write_not_before(command, Instant::now() + shared.timing.patience).await;
            if let Attempt::Answered(Err(failure)) = attempt {
                tracing::debug!(%failure, "cannot roll back an unconfirmed change yet");
            }
        }
        let changed = tokio::time::timeout(shared.timing.election_min, state.changed()).await;
        // After openraft has stopped, the channel is closed and the loop would spin.
        if shared.is_stopping() || matches!(changed, Ok(Err(_))) {
            return;
        }
    }
}
