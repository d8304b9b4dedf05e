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
        let (pending, clock) = {
            let state = state.borrow_and_update();
            (state.pending_confirm, state.clock)
        };
        let Some(pending) = pending else {
            *shared.confirm_deadline.lock() = None;
            if state.changed().await.is_err() {
                return;
            }
            continue;
        };
        let known =
            shared.confirm_deadline.lock().filter(|(revision, _)| *revision == pending.revision);
        let (_, end) = known.unwrap_or_else(|| {
            let left = pending.deadline.0.saturating_sub(clock.max((shared.wall)()).0);
            (pending.revision, Instant::now() + Duration::from_millis(left))
        });
        *shared.confirm_deadline.lock() = Some((pending.revision, end));
        if Instant::now() < end {
            if let Ok(Err(_)) = tokio::time::timeout_at(end, state.changed()).await {
                return;
            }
            continue;
        }
        if shared.leads() {
            let command = Command {
                at: pending.deadline,
                author: Author::new("sluice", "commit-confirm"),
                request: None,
                action: Action::Revert { revision: pending.revision, expired: true },
            };
            let attempt = shared
                .write_not_before(command, Instant::now() + shared.timing.request_timeout)
                .await;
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
