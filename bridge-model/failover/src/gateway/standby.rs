//! A fail-over without a compile: which of the tables' [standby entries](bridge_model::compile::Standby) are in force.
//!
//! The takeover thread drives this, whatever the control thread is doing. The compile that follows makes the entries
//! needless. Until then they stay in force in all tables of the same generation.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::assignment::{Assignments, Gate, GateId};
use bridge_model::compile::{FailedOver, Leases};
use bridge_model::replicated::NodeId;
use bridge_model::types::Epoch;

use super::{Action, Gateway};
use crate::{Vids, vids};

/// What the takeover thread sees of the workers.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// The tables that were published last.
    pub tables: Epoch,
    /// All workers have emptied their queues since this thread's last [`Action::MarkQueues`].
    pub have_emptied_queues: bool,
    /// All workers run what was published last, its standby entries included.
    pub are_current: bool,
}

/// Gates of one generation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Gates {
    /// This host is their backup.
    taken: BTreeSet<GateId>,
    /// Their DF and their backup are other hosts.
    rerouted: BTreeSet<GateId>,
}

#[derive(Debug, Default)]
pub(super) struct Standby {
    /// The newest tables, and the leases that they were compiled with.
    tables: Epoch,
    leases: Option<Leases>,
    /// The gates that those tables hold standby entries for.
    held: Gates,
    in_force: Gates,
    /// What comes into force once the workers have emptied their queues.
    marked: Option<Gates>,
    /// VIDs that were taken over, until the workers forward them.
    unannounced: Vids,
}

impl Standby {
    /// For first tables, which have no standby entries.
    pub(super) fn new(leases: Option<Leases>) -> Self {
        Self { leases, ..Self::default() }
    }

    pub(super) const fn has_leases(&self) -> bool {
        self.leases.is_some()
    }

    fn vids(&self, gates: &BTreeSet<GateId>) -> Vids {
        let of = |leases: &Leases| vids::of_gates(&leases.assignments, |id, _| gates.contains(&id));
        self.leases.as_ref().map(of).unwrap_or_default()
    }

    fn is_of_generation(&self, leases: Option<&Leases>) -> bool {
        let generation = |leases: &Leases| leases.assignments.generation();
        self.leases.as_ref().map(generation) == leases.map(generation)
    }

    /// `compiled` with the VIDs that standby entries have opened since; `None` if there are none.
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
        let Gates { taken, rerouted } = &self.standby.in_force;
        FailedOver { taken: self.standby.vids(taken), rerouted: self.standby.vids(rerouted) }
    }

    /// The VIDs that this host has the right to forward, under the assignment of the newest tables.
    pub fn leased(&self, now: Duration) -> Vids {
        let Some(Leases { assignments, hosts, .. }) = &self.standby.leases else {
            return Vids::new();
        };
        vids::of_gates(assignments, |id, gate| {
            let requirement = self.requirement(assignments, hosts, gate);
            self.open_until(assignments.generation(), id, requirement) > now
        })
    }

    /// Whether the takeover thread has work, or waits for the workers.
    pub fn is_failing_over(&self, now: Duration) -> bool {
        !self.standby.unannounced.is_empty() || self.wanted(now) != self.standby.in_force
    }

    /// These tables are about to be published.
    pub(super) fn stand_by(&mut self, tables: Epoch, leases: Option<&Leases>) {
        self.standby.tables = tables;
        if !self.standby.is_of_generation(leases) {
            (self.standby.in_force, self.standby.marked) = (Gates::default(), None);
        }
        if self.standby.leases.as_ref() != leases {
            let held = leases.map(|leases| self.held_by(leases)).unwrap_or_default();
            self.standby.in_force.taken.retain(|gate| held.taken.contains(gate));
            self.standby.in_force.rerouted.retain(|gate| held.rerouted.contains(gate));
            (self.standby.leases, self.standby.held) = (leases.cloned(), held);
        }
        self.need_taken_gates();
    }

    /// A gate in switchover is left to the compiler, because the relay has a part in it.
    fn held_by(&self, leases: &Leases) -> Gates {
        let mut held = Gates::default();
        for (place, segment) in leases.assignments.current().segments.keys().enumerate() {
            for (id, gate, vids) in leases.assignments.gates_at(place) {
                let Some((designated, backup)) = leases.pair(gate.line) else { continue };
                let is_among = |all: &Vids| {
                    all.get(segment).is_some_and(|those| !those.intersection(vids).is_empty())
                };
                let has_failed = |host| leases.has_failed(segment, host);
                if is_among(&leases.open) || is_among(&leases.passing) {
                    continue;
                }
                if *backup == self.host {
                    held.taken.extend((!leases.fallen.contains(backup)).then_some(id));
                } else if *designated != self.host && !has_failed(designated) {
                    held.rerouted.insert(id);
                }
            }
        }
        held
    }

    /// A gate that was taken stays so when its lease lapses, as in compiled tables: its deadline closes it.
    fn wanted(&self, now: Duration) -> Gates {
        let Standby { leases, held, in_force, .. } = &self.standby;
        let Some(Leases { assignments, .. }) = leases else { return Gates::default() };
        let is_taken = |id: &GateId| {
            in_force.taken.contains(id)
                || self.is_open(now, assignments.generation(), *id)
                    && self.is_to_keep(assignments, *id)
        };
        let taken = held.taken.iter().copied().filter(is_taken).collect();
        let has_moved = |gate: &Gate| {
            let has_failed = |host: NodeId| self.has_failed(host, gate.segment);
            has_failed(gate.line.designated) && !gate.line.backup.is_some_and(has_failed)
        };
        // A host without heartbeats can hear of the next assignment before it hears of the failure.
        let is_outdated = Some(assignments.generation()) != self.generation();
        let is_rerouted = |id: &GateId| {
            is_outdated && in_force.rerouted.contains(id)
                || assignments.gates().get(id.index()).is_some_and(has_moved)
                    && self.is_to_keep(assignments, *id)
        };
        Gates { taken, rerouted: held.rerouted.iter().copied().filter(is_rerouted).collect() }
    }

    /// The next assignment can be committed between the fence and the takeover. The takeover goes ahead if that makes
    /// the backup the DF.
    fn is_to_keep(&self, running: &Assignments, gate: GateId) -> bool {
        let Some((known, old)) = self.assignments.as_deref().zip(running.gates().get(gate.index()))
        else {
            return false;
        };
        let segment = running.current().segments.keys().nth(usize::from(old.segment));
        let gates = segment.into_iter().flat_map(|segment| known.gates_of(segment));
        let mut successors = gates.filter(|(_, new, _)| new.was == Some(old.line));
        known.generation() == running.generation()
            || known.generation() == running.generation().next()
                && successors.all(|(_, new, _)| Some(new.line.designated) == old.line.backup)
    }

    /// Whether the running tables hold a gate that is about to open. Tables of the next generation that were compiled
    /// now would close it again.
    pub(super) fn awaits_gate(&self) -> bool {
        let Standby { leases: Some(Leases { assignments, .. }), held, in_force, .. } =
            &self.standby
        else {
            return false;
        };
        held.taken.difference(&in_force.taken).any(|id| {
            let gate = assignments.gates().get(id.index());
            gate.is_some_and(|gate| self.has_just_failed(gate)) && self.is_to_keep(assignments, *id)
        })
    }

    pub(super) fn fail_over(&mut self, now: Duration, progress: Progress) {
        // Otherwise the control thread is just publishing newer tables.
        let is_newest = progress.tables == self.standby.tables;
        if is_newest && progress.are_current {
            self.conclude_takeover(now);
        }
        let wanted = self.wanted(now);
        if wanted == self.standby.in_force {
            self.standby.marked = None;
        } else if self.standby.marked.as_ref() != Some(&wanted) {
            self.standby.marked = Some(wanted);
            self.actions.push(Action::MarkQueues);
            self.begin_watch(now);
        } else if is_newest && progress.have_emptied_queues {
            let gained = self.standby.vids(&(&wanted.taken - &self.standby.in_force.taken));
            vids::add(&mut self.standby.unannounced, &gained);
            (self.standby.in_force, self.standby.marked) = (wanted, None);
            self.need_taken_gates();
            self.set_deadlines();
            self.actions.push(Action::FailOver(self.failed_over()));
        }
    }

    fn need_taken_gates(&mut self) {
        for need in self.needs.get_mut(&self.standby.tables).into_iter().flatten() {
            need.add_taken(&self.standby.in_force.taken);
        }
    }

    fn conclude_takeover(&mut self, now: Duration) {
        let mut gained = std::mem::take(&mut self.standby.unannounced);
        let Some(compiled) = self.standby.leases.as_ref().filter(|_| !gained.is_empty()) else {
            return;
        };
        let running = self.standby.widened(Some(compiled)).unwrap_or_else(|| compiled.clone());
        vids::keep(&mut gained, &running.open);
        // If no other gate is open, this round makes up for any lapse, and the compile need not start the rounds again.
        self.has_lapsed &= gained != running.open;
        self.announce_at_once(now, gained);
        self.record_takeovers(now, &running);
    }
}
