//! Fail-over without a compile: decides which of the tables' [standby entries](bridge_model::compile::Standby) are in
//! force.
//!
//! The takeover thread drives this, independently of the control thread. The next compile makes the entries
//! unnecessary. Until then they stay in force in all tables of the same generation.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::assignment::{Assignments, VlanGroup, VlanGroupId};
use bridge_model::compile::{Basis, FailedOver, Leases};
use bridge_model::replicated::NodeId;
use bridge_model::types::Epoch;

use super::{Action, Gateway};
use crate::vids::{self, Vids};

/// The workers' progress as seen by the takeover thread.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The tables that were published last.
    pub tables: Epoch,
    /// All workers have emptied their queues since this thread's last [`Action::MarkQueues`].
    pub have_emptied_queues: bool,
    /// All workers run the last published tables, including their standby entries.
    pub are_current: bool,
}

/// The VLAN groups of one generation that standby entries affect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct StandbyGroups {
    /// Groups of which this host is the backup.
    taken: BTreeSet<VlanGroupId>,
    /// Groups whose backup is another host.
    rerouted: BTreeSet<VlanGroupId>,
}

#[derive(Debug, Default)]
pub(super) struct Standby {
    /// The newest tables, and the leases that they were compiled with.
    tables: Epoch,
    leases: Option<Leases>,
    /// The VLAN groups for which the newest tables hold standby entries.
    held: StandbyGroups,
    in_force: StandbyGroups,
    /// The groups that come into force once the workers have emptied their queues.
    marked: Option<StandbyGroups>,
    /// VIDs were taken over that the workers do not forward yet.
    pub(super) is_opening: bool,
}

impl Standby {
    /// Creates the state for the first tables, which have no standby entries.
    pub(super) fn new(leases: Option<Leases>) -> Self {
        Self { leases, ..Self::default() }
    }

    pub(super) const fn has_leases(&self) -> bool {
        self.leases.is_some()
    }

    fn vids(&self, groups: &BTreeSet<VlanGroupId>) -> Vids {
        let of =
            |leases: &Leases| vids::of_groups(&leases.assignments, |id, _| groups.contains(&id));
        self.leases.as_ref().map_or_default(of)
    }

    fn is_of_generation(&self, leases: Option<&Leases>) -> bool {
        let generation = |leases: &Leases| leases.assignments.generation();
        self.leases.as_ref().map(generation) == leases.map(generation)
    }

    /// The leases of the newest tables, with the VIDs that standby entries have opened.
    pub(super) fn running(&self) -> Option<Leases> {
        self.widened(self.leases.as_ref()).or_else(|| self.leases.clone())
    }

    /// Returns `compiled` plus the VIDs that standby entries have opened since; `None` if there are none.
    pub(super) fn widened(&self, compiled: Option<&Leases>) -> Option<Leases> {
        let has_more = !self.in_force.taken.is_empty() && self.is_of_generation(compiled);
        let mut leases = compiled.filter(|_| has_more)?.clone();
        vids::add(&mut leases.open, &self.vids(&self.in_force.taken));
        Some(leases)
    }
}

impl Gateway {
    /// The standby entries that are in force in the tables of the last [`Event::Publishing`](super::Event::Publishing).
    pub fn failed_over(&self) -> FailedOver {
        let StandbyGroups { taken, rerouted } = &self.standby.in_force;
        FailedOver { taken: self.standby.vids(taken), rerouted: self.standby.vids(rerouted) }
    }

    /// Returns the VIDs that this host may forward now, under the assignment of the newest tables.
    pub fn leased(&self) -> Vids {
        let leases = self.standby.leases.as_ref();
        leases.map_or_default(|leases| self.entitled(leases, |deadline| deadline > self.now))
    }

    /// Whether the takeover thread has work, or waits for the workers.
    pub fn is_failing_over(&self) -> bool {
        self.standby.is_opening || self.wanted_groups(self.now) != self.standby.in_force
    }

    /// Updates the standby state for tables that are about to be published.
    pub(super) fn stand_by(&mut self, tables: Epoch, leases: Option<&Leases>) {
        self.standby.tables = tables;
        if !self.standby.is_of_generation(leases) {
            (self.standby.in_force, self.standby.marked) = (StandbyGroups::default(), None);
        }
        if self.standby.leases.as_ref() != leases {
            let held = leases.map_or_default(|leases| self.held_by(leases));
            self.standby.in_force.taken.retain(|group| held.taken.contains(group));
            self.standby.in_force.rerouted.retain(|group| held.rerouted.contains(group));
            (self.standby.leases, self.standby.held) = (leases.cloned(), held);
        }
        self.add_taken_rows();
    }

    /// Returns the VLAN groups that have standby entries under `leases`. A group in switchover has none: it needs a
    /// compile, because the switchover relay is involved.
    fn held_by(&self, leases: &Leases) -> StandbyGroups {
        let mut held = StandbyGroups::default();
        for (index, segment) in leases.assignments.current().segments.keys().enumerate() {
            for (id, group, vids) in leases.assignments.vlan_groups_at(index) {
                let Some((designated, backup)) = leases.df_and_backup(group.pair) else { continue };
                let is_among = |all: &Vids| {
                    all.get(segment).is_some_and(|those| !those.intersection(vids).is_empty())
                };
                let has_failed = |host| leases.has_failed(segment, host);
                let is_df = *designated == self.host;
                if is_among(&leases.open) != is_df || is_among(&leases.switchover) {
                    continue;
                }
                if *backup == self.host {
                    // A backup that has failed gets no lease again, and a row without one would stop its whole trunk.
                    held.taken.extend((!has_failed(backup)).then_some(id));
                } else if is_df || !has_failed(designated) {
                    held.rerouted.insert(id);
                }
            }
        }
        held
    }

    /// Returns the groups whose standby entries should be in force. As in compiled tables, a taken-over group stays
    /// when its lease lapses: its deadline stops the forwarding.
    fn wanted_groups(&self, now: Duration) -> StandbyGroups {
        let Standby { leases, held, in_force, .. } = &self.standby;
        let Some(Leases { assignments, .. }) = leases else { return StandbyGroups::default() };
        let is_taken = |id: &VlanGroupId| {
            in_force.taken.contains(id)
                || self.is_open(now, assignments.generation(), *id)
                    && self.may_proceed(assignments, *id)
        };
        let taken = held.taken.iter().copied().filter(is_taken).collect();
        // A host without heartbeats can hear of the next assignment before it hears of the failure, and a DF that has
        // stalled may never hear of it.
        let is_outdated = Some(assignments.generation()) != self.generation();
        let has_moved = |group: &VlanGroup| {
            let has_failed = |host: NodeId| self.has_failed(host, group.segment);
            let df = group.pair.designated;
            (has_failed(df) || is_outdated && Some(df) == self.me())
                && !group.pair.backup.is_some_and(has_failed)
        };
        let is_rerouted = |id: &VlanGroupId| {
            is_outdated && in_force.rerouted.contains(id)
                || assignments.vlan_groups().get(id.index()).is_some_and(has_moved)
                    && self.may_proceed(assignments, *id)
        };
        let closed =
            held.rerouted.iter().filter(|id| !self.is_open(now, assignments.generation(), **id));
        StandbyGroups { taken, rerouted: closed.copied().filter(is_rerouted).collect() }
    }

    /// Whether a takeover of this group should proceed. The next assignment can be committed between the fence and the
    /// takeover; the takeover then proceeds if that assignment makes the backup the DF.
    fn may_proceed(&self, running: &Assignments, group: VlanGroupId) -> bool {
        let Some((known, old)) =
            self.assignments.as_deref().zip(running.vlan_groups().get(group.index()))
        else {
            return false;
        };
        let segment = running.current().segments.keys().nth(usize::from(old.segment));
        let groups = segment.into_iter().flat_map(|segment| known.vlan_groups_of(segment));
        let mut successors = groups.filter(|(_, new, _)| new.previous == Some(old.pair));
        known.generation() == running.generation()
            || known.generation() == running.generation().next()
                && successors.all(|(_, new, _)| Some(new.pair.designated) == old.pair.backup)
    }

    /// Whether the running tables hold a VLAN group that is about to be taken over. Compiling the next generation now
    /// would close it again.
    pub(super) fn awaits_takeover(&self) -> bool {
        let Standby { leases: Some(Leases { assignments, .. }), held, in_force, .. } =
            &self.standby
        else {
            return false;
        };
        held.taken.difference(&in_force.taken).any(|id| {
            let group = assignments.vlan_groups().get(id.index());
            group.is_some_and(|group| self.has_just_failed(group))
                && self.may_proceed(assignments, *id)
        })
    }

    pub(super) fn fail_over(&mut self, now: Duration, progress: Progress) -> Option<FailedOver> {
        // The epochs differ while the control thread is publishing newer tables.
        let is_newest = progress.tables == self.standby.tables;
        if is_newest && progress.are_current && std::mem::take(&mut self.standby.is_opening) {
            self.finish_takeover(now);
        }
        let wanted = self.wanted_groups(now);
        if wanted == self.standby.in_force {
            self.standby.marked = None;
        } else if self.standby.marked.as_ref() != Some(&wanted) {
            self.standby.marked = Some(wanted);
            self.actions.push(Action::MarkQueues);
            self.begin_watch(now);
        } else if is_newest && progress.have_emptied_queues {
            self.standby.is_opening |= !wanted.taken.is_subset(&self.standby.in_force.taken);
            (self.standby.in_force, self.standby.marked) = (wanted, None);
            self.add_taken_rows();
            self.set_deadlines(now);
            return Some(self.failed_over());
        }
        None
    }

    /// Adds the VLAN groups that standby entries have taken over to the rows of the newest tables. VIDs that claims keep
    /// closed have no such entries.
    fn add_taken_rows(&mut self) {
        let Standby { tables, leases: Some(Leases { assignments, .. }), in_force, .. } =
            &self.standby
        else {
            return;
        };
        let closed = self.claims.closed();
        for trunk in self.rows.get_mut(tables).into_iter().flatten() {
            let segment = trunk.segment.clone();
            let closed = closed.get(&segment).cloned().unwrap_or_default();
            let groups = assignments.vlan_groups_of(&segment);
            for (id, _, vids) in groups.filter(|(id, ..)| in_force.taken.contains(id)) {
                trunk.add(&vids.difference(&closed), Basis::Lease((assignments.generation(), id)));
            }
        }
    }

    fn finish_takeover(&mut self, now: Duration) {
        let Some(running) = self.standby.running() else { return };
        self.announce_moves(now);
        self.record_takeovers(now, &running);
    }
}
