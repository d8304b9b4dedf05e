//! Computes the forwarding deadline of each VLAN group.

use std::time::Duration;

use bridge_model::assignment::{Assignments, DfPair, Generation, VlanGroup, VlanGroupId};

use super::holder::{Evidence, Holder};

/// A VLAN group of a generation, and its forwarding deadline.
pub(super) type GroupDeadline = ((Generation, VlanGroupId), Duration);

impl Holder {
    /// Returns the deadlines of the VLAN groups that the data plane runs or is about to run.
    pub(super) fn deadlines(
        &mut self,
        now: Duration,
        evidence: Evidence<'_>,
    ) -> Vec<GroupDeadline> {
        let Some(assignments) = self.applied.clone() else { return Vec::new() };
        self.update_start_times(now, evidence, &assignments);
        let lease = self.lease(assignments.current());
        let bridge = assignments
            .previous()
            .and_then(|old| self.transition_lease(old, assignments.current()));
        let until = |(index, group): (usize, &VlanGroup)| {
            let id = VlanGroupId(u16::try_from(index).unwrap_or(u16::MAX));
            let open = self.until(now, index, group, lease, bridge);
            ((assignments.generation(), id), open.unwrap_or(Duration::ZERO))
        };
        let mut deadlines: Vec<GroupDeadline> =
            assignments.vlan_groups().iter().enumerate().map(until).collect();
        let next = self
            .committed
            .as_deref()
            .filter(|next| next.generation() == assignments.generation().next());
        if let Some(next) = next {
            let upcoming = self.upcoming(evidence, &assignments, next, &deadlines);
            deadlines.extend(upcoming);
        }
        deadlines
    }

    /// Records when forwarding may start for each VLAN group that only has to wait out the skew delay.
    fn update_start_times(
        &mut self,
        now: Duration,
        evidence: Evidence<'_>,
        assignments: &Assignments,
    ) {
        for (index, group) in assignments.vlan_groups().iter().enumerate() {
            let may = self.may_forward(assignments, index, group) && self.is_clear(evidence, group);
            if let Some(at) = self.opens_at.get_mut(index) {
                *at = may.then(|| at.unwrap_or(now + self.timing.skew));
            }
        }
    }

    /// Whether the applied assignment lets this host forward the VLAN group.
    fn may_forward(&self, assignments: &Assignments, index: usize, group: &VlanGroup) -> bool {
        let assignment = assignments.current();
        if self.released
            || self.given_up.contains(&group.segment)
            || !assignment.admits(self.me, self.incarnation)
        {
            return false;
        }
        let takes_over = group.pair.backup == Some(self.me) && self.is_vacated(index);
        group.pair.designated == self.me || takes_over
    }

    fn until(
        &self,
        now: Duration,
        index: usize,
        group: &VlanGroup,
        lease: Option<Duration>,
        bridge: Option<Duration>,
    ) -> Option<Duration> {
        let is_given_up = self.released || self.given_up.contains(&group.segment);
        let is_retained = self.retained.get(index) == Some(&true) && !is_given_up;
        let opens_at = self.opens_at.get(index).copied().flatten();
        let is_open = opens_at.is_some_and(|at| now >= at);
        // A VLAN group that this host already forwarded skips the skew delay, because no other host's frames can be in
        // flight.
        let is_own = is_retained && opens_at.is_some();
        let lease = lease.filter(|_| is_open || is_own);
        lease.max(bridge.filter(|_| is_retained))
    }

    /// Returns the deadlines for an assignment that is not applied yet. Workers switch to it one by one, so VIDs that
    /// this host forwards both now and then keep their current deadline.
    fn upcoming(
        &self,
        evidence: Evidence<'_>,
        now: &Assignments,
        next: &Assignments,
        deadlines: &[GroupDeadline],
    ) -> Vec<GroupDeadline> {
        let bridge = self.transition_lease(now.current(), next.current());
        let admitted = next.current().admits(self.me, self.incarnation);
        let until = |group: &VlanGroup| {
            let DfPair { designated, backup } = group.pair;
            let takes_over =
                backup == Some(self.me) && self.is_fenced(evidence, next.current(), designated);
            let is_mine = admitted && (designated == self.me || takes_over);
            let was = group.previous.filter(|_| is_mine)?;
            let name = next.current().segments.keys().nth(usize::from(group.segment))?;
            let segment_index = now.current().segments.keys().position(|other| other == name)?;
            let same =
                |old: &VlanGroup| usize::from(old.segment) == segment_index && old.pair == was;
            let old = now.vlan_groups().iter().zip(deadlines).filter(|(old, _)| same(old));
            let soonest = old.map(|(_, (_, until))| *until).min()?;
            Some(bridge?.min(soonest))
        };
        let groups = next.vlan_groups().iter().enumerate();
        groups
            .map(|(index, group)| {
                let id = VlanGroupId(u16::try_from(index).unwrap_or(u16::MAX));
                ((next.generation(), id), until(group).unwrap_or(Duration::ZERO))
            })
            .collect()
    }
}
