//! Finds the previous forwarder of a VLAN group and when it was last known to forward, so that a takeover can be timed
//! on one clock.

use std::time::Duration;

use bridge_model::assignment::{Assignments, DfPair, VlanGroup, VlanGroupId};
use bridge_model::replicated::NodeId;

use super::holder::{Evidence, Holder};
use crate::lease::LeaseMachine;

/// The host that forwarded a VLAN group before this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Succession {
    /// The previous forwarder.
    pub from: NodeId,
    /// The time since the last heartbeat in which that host still held the group. It stopped then or later.
    pub silence: Duration,
    /// The previous forwarder had failed, according to a majority of arbiters or its own report.
    pub had_failed: bool,
    /// The VLAN group that was taken over.
    pub group: VlanGroup,
}

impl LeaseMachine {
    /// Returns the previous forwarder of a VLAN group of the applied assignment; `None` if there was none or it is
    /// unknown.
    pub fn succession(&self, now: Duration, group: VlanGroupId) -> Option<Succession> {
        self.holder.succession(now, self.evidence(), group.index())
    }

    /// Returns the previous forwarder of each VLAN group that `assignments` gives to this host as DF, if the host was
    /// neither DF nor backup of it before.
    pub fn inheritance(
        &self,
        now: Duration,
        assignments: &Assignments,
    ) -> Vec<(VlanGroupId, Succession)> {
        let me = self.holder.me;
        let is_new = |group: &VlanGroup| {
            group.pair.designated == me
                && group.previous.is_some_and(|was| was.holders().all(|host| host != me))
        };
        let succession = |group| self.holder.planned(now, self.evidence(), assignments, group);
        let new = (0..=u16::MAX)
            .map(VlanGroupId)
            .zip(assignments.vlan_groups())
            .filter(|(_, group)| is_new(group));
        new.filter_map(|(id, group)| Some((id, succession(group)?))).collect()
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
        let group = assignments.vlan_groups().get(index)?;
        if self.retained.get(index) == Some(&true) {
            return None;
        }
        if group.pair.designated != self.me {
            let from = group.pair.designated;
            let peer = evidence.peers.admitted_by(assignments.current(), from)?;
            let last_sign = peer.held(assignments.generation(), group.segment)?;
            return Some(Succession {
                from,
                silence: now.saturating_sub(last_sign),
                had_failed: true,
                group: *group,
            });
        }
        self.planned(now, evidence, assignments, group)
    }

    /// Returns the host that forwarded the group's VIDs in the previous generation. If both DF and backup may have, it
    /// is the one heard last.
    fn planned(
        &self,
        now: Duration,
        evidence: Evidence<'_>,
        assignments: &Assignments,
        group: &VlanGroup,
    ) -> Option<Succession> {
        let old = assignments.previous()?;
        let name = assignments.current().segments.keys().nth(usize::from(group.segment))?;
        let segment = old.segments.keys().position(|other| other == name)?;
        let segment = u16::try_from(segment).ok()?;
        let others =
            group.previous.into_iter().flat_map(DfPair::holders).filter(|host| *host != self.me);
        let sign = |from: NodeId| {
            let peer = evidence.peers.admitted_by(old, from)?;
            let last_sign = peer.held(old.generation, segment)?;
            let had_failed =
                self.is_fenced(evidence, old, from) || peer.gave_up(old.generation, segment);
            Some(Succession {
                from,
                silence: now.saturating_sub(last_sign),
                had_failed,
                group: *group,
            })
        };
        // The DF comes first. Its backup can have forwarded only if the DF had failed.
        let mut signs = others.filter_map(sign);
        let first = signs.next()?;
        if !first.had_failed {
            return Some(first);
        }
        Some(signs.find(|second| second.silence < first.silence).unwrap_or(first))
    }
}
