//! From whom this host has taken over, and when that one was last known to forward: what a takeover is
//! measured by, on one clock.

use std::time::Duration;

use bridge_model::assignment::{Assignments, Gate, GateId, Line};
use bridge_model::replicated::NodeId;

use super::holder::{Evidence, Holder};
use crate::lease::LeaseMachine;

/// Another host forwarded by a gate before this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Succession {
    /// Which host.
    pub from: NodeId,
    /// How long ago its last heartbeat came that said so. It stopped then or later.
    pub silence: Duration,
    /// It had failed, as a majority of arbiters or it itself said.
    pub had_failed: bool,
    /// The gate that opened.
    pub gate: Gate,
}

impl LeaseMachine {
    /// Who forwarded by a gate of the applied assignment before this host. `None`: nobody, or it is not known.
    pub fn succession(&self, now: Duration, gate: GateId) -> Option<Succession> {
        self.holder.succession(now, self.evidence(), gate.index())
    }

    /// The same for each gate of `assignments` that makes this host the DF of VIDs in which it had no part.
    pub fn inheritance(
        &self,
        now: Duration,
        assignments: &Assignments,
    ) -> Vec<(GateId, Succession)> {
        let me = self.holder.me;
        let is_new = |gate: &Gate| {
            gate.line.designated == me
                && gate.was.is_some_and(|was| was.holders().all(|host| host != me))
        };
        let succession = |gate| self.holder.planned(now, self.evidence(), assignments, gate);
        let new =
            (0..=u16::MAX).map(GateId).zip(assignments.gates()).filter(|(_, gate)| is_new(gate));
        new.filter_map(|(id, gate)| Some((id, succession(gate)?))).collect()
    }
}

impl Holder {
    fn succession(
        &self,
        now: Duration,
        evidence: Evidence<'_>,
        index: usize,
    ) -> Option<Succession> {
        let assignments = self.applied.as_deref()?;
        let gate = assignments.gates().get(index)?;
        if self.retained.get(index) == Some(&true) {
            return None;
        }
        if gate.line.designated != self.me {
            let from = gate.line.designated;
            let last_sign =
                evidence.peers.get(from)?.held(assignments.generation(), gate.segment)?;
            return Some(Succession {
                from,
                silence: now.saturating_sub(last_sign),
                had_failed: true,
                gate: *gate,
            });
        }
        self.planned(now, evidence, assignments, gate)
    }

    /// Who held the gate's VIDs in the generation before: of two that might have, the one heard last.
    fn planned(
        &self,
        now: Duration,
        evidence: Evidence<'_>,
        assignments: &Assignments,
        gate: &Gate,
    ) -> Option<Succession> {
        let old = assignments.previous()?;
        let name = assignments.current().segments.keys().nth(usize::from(gate.segment))?;
        let segment = old.segments.keys().position(|other| other == name)?;
        let segment = u16::try_from(segment).ok()?;
        let others = gate.was.into_iter().flat_map(Line::holders).filter(|host| *host != self.me);
        let sign = |from: NodeId| {
            let peer = evidence.peers.get(from)?;
            let last_sign = peer.held(old.generation, segment)?;
            let had_failed =
                self.is_fenced(evidence, old, from) || peer.gave_up(old.generation, segment);
            Some(Succession {
                from,
                silence: now.saturating_sub(last_sign),
                had_failed,
                gate: *gate,
            })
        };
        // The designated one comes first, and its backup forwarded only if that one had failed.
        let mut signs = others.filter_map(sign);
        let first = signs.next()?;
        if !first.had_failed {
            return Some(first);
        }
        Some(signs.find(|second| second.silence < first.silence).unwrap_or(first))
    }
}
