//! Detects whether the controller is still writing the database.
//!
//! The schema shows no sign of a controller that has crashed. But `ovn-controller-vtep` sets the `tunnel_key` of every
//! logical switch without a network to 0. So the gateway keeps one such row, clears its key, and waits for the 0. The
//! controller writes all its rows in one transaction, so with that answer the others are up to date as well.

use bridge_model::types::Name;
use serde_json::{Value, json};

use crate::message::LogicalSwitch;
use crate::replica::Replica;

/// Time from an answer to the next heartbeat. Each heartbeat makes the controller recompute everything.
pub(crate) const INTERVAL_SECONDS: u32 = 5;
/// Time since the last answer after which the controller counts as stale.
pub(crate) const LATE_SECONDS: u32 = 10;
/// Time since the last answer after which the gateway yields its VLANs to another. Longer than a restart of the
/// database or the controller.
pub(crate) const LOST_SECONDS: u32 = 20;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Due,
    /// The transaction that clears `tunnel_key` is in flight, so the replica still holds the previous heartbeat's
    /// answer.
    Clearing,
    Cleared,
    Idle,
}

/// The state of the controller heartbeat. It persists across connections.
#[derive(Debug, Default)]
pub(crate) struct ControllerHeartbeat {
    phase: Phase,
    seconds_since_answer: Option<u32>,
    /// Time for which the controller has been without the southbound database, whose changes its answers then lack.
    seconds_cut_off: Option<u32>,
}

impl ControllerHeartbeat {
    pub(crate) fn is_late(&self) -> bool {
        self.is_older_than(LATE_SECONDS) || self.is_cut_off_for(LATE_SECONDS)
    }

    /// Whether the controller counts as lost. Also true before its first answer, since the database contents may then
    /// be arbitrarily old.
    pub(crate) fn is_lost(&self) -> bool {
        self.is_older_than(LOST_SECONDS) || self.is_cut_off_for(LOST_SECONDS)
    }

    pub(crate) fn is_cut_off_for(&self, limit: u32) -> bool {
        self.seconds_cut_off.is_some_and(|seconds| seconds >= limit)
    }

    pub(crate) fn set_cut_off(&mut self, is_cut_off: bool) {
        self.seconds_cut_off = is_cut_off.then_some(self.seconds_cut_off.unwrap_or(0));
    }

    fn is_older_than(&self, limit: u32) -> bool {
        self.seconds_since_answer.is_none_or(|seconds| seconds >= limit)
    }

    pub(crate) fn tick(&mut self) {
        self.seconds_since_answer = self.seconds_since_answer.map(|age| age.saturating_add(1));
        self.seconds_cut_off = self.seconds_cut_off.map(|age| age.saturating_add(1));
        if self.phase == Phase::Idle && self.is_older_than(INTERVAL_SECONDS) {
            self.phase = Phase::Due;
        }
    }

    pub(crate) fn disconnected(&mut self) {
        self.phase = Phase::Due;
    }

    /// Records the server's reply to the operation from [`Self::advance`].
    pub(crate) fn written(&mut self, has_succeeded: bool) {
        self.phase = if has_succeeded { Phase::Cleared } else { Phase::Idle };
    }

    /// Checks for the controller's answer, and returns the next heartbeat's operation if one is due.
    pub(crate) fn advance(&mut self, host: &Name, replica: &Replica) -> Option<Value> {
        if matches!(self.phase, Phase::Clearing | Phase::Idle) {
            return None;
        }
        // The colon prevents a clash with any bridge name.
        let name = format!("sluice-heartbeat:{host}");
        let row = replica.logical_switches.values().find(|row| row.name == name);
        if self.phase == Phase::Due {
            self.phase = Phase::Clearing;
            return Some(clear(&name, row));
        }
        match row.map(|row| row.tunnel_key.as_slice()) {
            Some([]) => {}
            Some(_) => (self.phase, self.seconds_since_answer) = (Phase::Idle, Some(0)),
            None => self.phase = Phase::Idle,
        }
        None
    }
}

fn clear(name: &str, row: Option<&LogicalSwitch>) -> Value {
    match row {
        Some(_) => json!({
            "op": "update", "table": "Logical_Switch",
            "where": [["name", "==", name]], "row": {"tunnel_key": ["set", []]},
        }),
        None => json!({"op": "insert", "table": "Logical_Switch", "row": {"name": name}}),
    }
}
