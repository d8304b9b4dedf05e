//! The arbiter role: acknowledges heartbeats, and fences hosts that go silent.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Assignments, Generation, Incarnation};
use bridge_model::replicated::NodeId;

use crate::heartbeat::{Ack, Fence, Heartbeat};
use crate::timing::Timing;

/// The time at which a member is fenced in an assignment unless a heartbeat arrives first.
#[derive(Clone, Copy, Debug)]
struct DeadTimer {
    interval: Duration,
    expires: Duration,
}

impl DeadTimer {
    /// Restarts the timer. The expiry never moves earlier, because a lease may depend on it.
    fn restart(&mut self, now: Duration, interval: Duration) {
        *self = Self { interval, expires: self.expires.max(now + interval) };
    }

    /// Returns the timer as if it had been started with `interval`, if that is longer.
    fn prolonged(self, interval: Duration) -> Self {
        Self { interval, expires: self.expires + interval.saturating_sub(self.interval) }
    }
}

/// The time in which hosts that have not applied the current generation are still acknowledged.
#[derive(Clone, Copy, Debug)]
struct Grace {
    end: Duration,
    /// The latest `end`.
    limit: Duration,
}

impl Grace {
    fn new(now: Duration, assignments: &Assignments, timing: &Timing) -> Self {
        let end = now + timing.grace;
        // After the last assignment the static election resumes by the clock, so the old leases must end on time.
        let has_arbiters = assignments.current().has_arbiters();
        Self { end, limit: if has_arbiters { now + timing.longest_compile() } else { end } }
    }

    fn prolong(&mut self, until: Duration) {
        self.end = until.clamp(self.end, self.limit);
    }
}

/// One member's state as an arbiter.
#[derive(Debug)]
pub(super) struct Arbiter {
    me: NodeId,
    incarnation: Incarnation,
    assignments: Option<Arc<Assignments>>,
    /// Whether this process was also an arbiter in the previous assignment generation, and so knows the acks and fences
    /// that it issued then.
    remembers: bool,
    /// `None` once it has ended. It never resumes, because other hosts act on the raised `floor`.
    grace: Option<Grace>,
    /// The oldest assignment generation whose hosts are still acknowledged.
    floor: Generation,
    /// The running timers, keyed by the fence that their expiry causes.
    dead_timers: BTreeMap<Fence, DeadTimer>,
    /// The fences issued, newest first.
    fenced: Vec<Fence>,
    /// Incremented whenever `fenced` changes.
    version: u32,
}

impl Arbiter {
    pub(super) const fn new(me: NodeId, incarnation: Incarnation) -> Self {
        Self {
            me,
            incarnation,
            assignments: None,
            remembers: false,
            grace: None,
            floor: Generation(0),
            dead_timers: BTreeMap::new(),
            fenced: Vec::new(),
            version: 0,
        }
    }

    /// Whether this incarnation is an arbiter of the current generation, or of the previous one for hosts that still
    /// run it.
    pub(super) fn is_active(&self) -> bool {
        let acts =
            |assignments: &Assignments| self.remembers || self.is_named_in(assignments.current());
        self.assignments.as_deref().is_some_and(acts)
    }

    fn is_named_in(&self, assignment: &Assignment) -> bool {
        assignment.arbiters.contains(self.me) && assignment.admits(self.me, self.incarnation)
    }

    /// Returns the oldest generation that is still acknowledged.
    pub(super) const fn floor(&self) -> Generation {
        self.floor
    }

    pub(super) fn fenced(&self) -> &[Fence] {
        &self.fenced
    }

    pub(super) const fn version(&self) -> u32 {
        self.version
    }

    /// Applies a newly committed assignment.
    pub(super) fn commit(&mut self, now: Duration, assignments: Arc<Assignments>) {
        let known = self.assignments.as_deref().map(Assignments::generation);
        let before = assignments.previous();
        self.remembers = before.is_some_and(|assignment| {
            known == Some(assignment.generation) && self.is_named_in(assignment)
        });
        let first = if self.remembers {
            before.map_or(assignments.generation(), |assignment| assignment.generation)
        } else {
            assignments.generation()
        };
        self.floor = first;
        let timing = Self::of_both_assignments(&assignments);
        let interval = timing.dead_interval;
        self.grace = Some(Grace::new(now, &assignments, &timing));
        self.fenced.retain(|fence| fence.generation >= first);
        self.version = self.version.wrapping_add(1);
        let running = std::mem::take(&mut self.dead_timers);
        // A silence that began in the previous assignment keeps counting; otherwise each new assignment would prolong
        // an outage.
        let inherited = |member: NodeId, run: Incarnation| {
            let old = before.filter(|old| self.remembers && old.admits(member, run))?;
            // An expired timer is absent from the map until the member is heard again.
            let expired =
                DeadTimer { interval: Timing::of(old.failover).dead_interval, expires: now };
            let timer = running.get(&Fence { member, generation: old.generation });
            Some(timer.unwrap_or(&expired).prolonged(interval))
        };
        for assignment in before.into_iter().chain([assignments.current()]) {
            for (&member, &run) in &assignment.members {
                let fence = Fence { member, generation: assignment.generation };
                let timer = inherited(member, run).unwrap_or_else(|| {
                    let promised = running.get(&fence).map_or(now, |timer| timer.expires);
                    DeadTimer { interval, expires: promised.max(now + interval) }
                });
                self.dead_timers.insert(fence, timer);
            }
        }
        self.assignments = Some(assignments);
    }

    fn of_both_assignments(assignments: &Assignments) -> Timing {
        let present = Timing::of(assignments.current().failover);
        assignments.previous().map_or(present, |old| present.blended(Timing::of(old.failover)))
    }

    /// Restarts a member's dead timers. A member that does not know the current assignment yet still uses the previous
    /// assignment's timers, so it gets the longer dead interval.
    fn restart_dead_timers(
        &mut self,
        now: Duration,
        assignments: &Assignments,
        heartbeat: &Heartbeat,
    ) {
        let longer = Self::of_both_assignments(assignments).dead_interval;
        for assignment in assignments.previous().into_iter().chain([assignments.current()]) {
            let is_known = assignment.generation == assignments.generation()
                && heartbeat.committed >= assignment.generation;
            let interval =
                if is_known { Timing::of(assignment.failover).dead_interval } else { longer };
            let timer = self
                .dead_timers
                .entry(Fence { member: heartbeat.from, generation: assignment.generation });
            timer.or_insert(DeadTimer { interval, expires: now }).restart(now, interval);
        }
    }

    /// Handles a member's heartbeat, and returns the ack to send, if any.
    pub(super) fn handle_heartbeat(&mut self, now: Duration, heartbeat: &Heartbeat) -> Option<Ack> {
        let assignments = self.assignments.clone().filter(|_| self.is_active())?;
        let (member, run) = (heartbeat.from, heartbeat.incarnation);
        let generation = assignments.generation();
        let old = assignments.previous().filter(|_| self.remembers);
        let is_arbiter_now = self.is_named_in(assignments.current());
        let admitted = assignments.current().admits(member, run);
        let was_admitted = old.is_some_and(|assignment| assignment.admits(member, run));
        let claims = |assignment: &Assignment| {
            assignment.generation == heartbeat.claimed && assignment.admits(member, run)
        };
        if heartbeat.flags.released
            && assignments.of_generation(heartbeat.claimed).is_some_and(claims)
        {
            self.fence(&assignments, member, heartbeat.claimed);
        }
        let is_waited_for =
            heartbeat.claimed >= self.floor || self.grace.is_some_and(|grace| now < grace.end);
        if !is_waited_for || !(admitted || was_admitted) {
            return None;
        }
        self.restart_dead_timers(now, &assignments, heartbeat);
        let is_clean = |generation| !self.fenced.contains(&Fence { member, generation });
        // To fence a host for a slow compile would cause the next assignment, and so the next compile.
        let is_compiling = heartbeat.committed >= generation && heartbeat.claimed < generation;
        if let Some(grace) = self.grace.as_mut().filter(|_| is_compiling && is_clean(generation)) {
            grace.prolong(now + Self::of_both_assignments(&assignments).grace);
        }
        let high = is_arbiter_now && admitted && is_clean(generation);
        let low = old
            .filter(|assignment| was_admitted && is_clean(assignment.generation))
            .map(|assignment| assignment.generation);
        let ack = |low, high| Some(Ack { stamp: heartbeat.stamp, low, high });
        match (low, high) {
            // The member may still claim the previous generation, so it must be unfenced in that one too.
            (Some(low), true) if heartbeat.claimed >= low => ack(low, generation),
            (Some(low), false) if heartbeat.claimed == low || !is_arbiter_now => ack(low, low),
            (None, true) if heartbeat.claimed >= generation => ack(generation, generation),
            _ => None,
        }
    }

    /// Fences the members whose dead timer has expired.
    pub(super) fn tick(&mut self, now: Duration) {
        let Some(assignments) = self.assignments.clone().filter(|_| self.is_active()) else {
            return;
        };
        if self.grace.take_if(|grace| now >= grace.end).is_some() {
            self.floor = assignments.generation();
        }
        let expired = self.dead_timers.iter().filter(|(_, timer)| now >= timer.expires);
        let expired: Vec<Fence> = expired.map(|(fence, _)| *fence).collect();
        for fence in expired {
            self.dead_timers.remove(&fence);
            self.fence(&assignments, fence.member, fence.generation);
        }
    }

    /// Restarts all dead timers after this member has stalled, because the silence may have been its own fault.
    pub(super) fn recover_from_stall(&mut self, now: Duration) {
        self.dead_timers.values_mut().for_each(|timer| timer.restart(now, timer.interval));
    }

    /// Returns when [`Self::tick`] is next due.
    pub(super) fn due(&self) -> Option<Duration> {
        let assignments = self.assignments.as_deref().filter(|_| self.is_active())?;
        let silence = self.dead_timers.values().map(|timer| timer.expires).min();
        let grace = self.grace.filter(|_| self.floor < assignments.generation()).map(|it| it.end);
        [silence, grace].into_iter().flatten().min()
    }

    fn fence(&mut self, assignments: &Assignments, member: NodeId, generation: Generation) {
        let Some(assignment) = assignments.of_generation(generation) else { return };
        let is_ours = if generation == assignments.generation() {
            self.is_named_in(assignment)
        } else {
            self.remembers
        };
        let is_known = assignment.members.contains_key(&member);
        let fence = Fence { member, generation };
        if is_known && is_ours && !self.fenced.contains(&fence) {
            self.fenced.insert(0, fence);
            self.version = self.version.wrapping_add(1);
        }
    }
}
