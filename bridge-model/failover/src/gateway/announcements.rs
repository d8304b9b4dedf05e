//! Schedules MAC announcements (redundancy rule 6). [`crate::announce`] selects their targets.

use std::time::Duration;

use bridge_model::compile::Leases;

use super::{Action, Gateway};
use crate::{Timing, Vids, vids};

/// One round of announcements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    /// VIDs that this host has begun to forward.
    pub gained: Vids,
    /// VIDs whose new forwarder may have flushed the MACs of this host's VMs.
    pub lost: Vids,
    /// The number of earlier rounds since VIDs last moved.
    pub number: usize,
    /// Whether to skip MACs to which a frame has been sent since the first round.
    pub skips_reached: bool,
}

/// The period in which workers watch for a takeover and its effects.
#[derive(Debug, Default)]
pub(super) struct Watch {
    next: Round,
    due: Duration,
    /// The end of the watch for a change that was reported after the last move, and so may lead to another.
    reported_until: Duration,
    /// Some VIDs have moved without a change of leases, which can also happen on a host without leases.
    is_rerouted: bool,
}

impl Watch {
    fn has_moved(&self) -> bool {
        !self.next.gained.is_empty() || !self.next.lost.is_empty()
    }
}

impl Gateway {
    /// Starts the workers' watch for duplicate frames as soon as a change is reported, because the first copy of a
    /// duplicated frame may arrive before any VID opens.
    pub(super) fn begin_watch(&mut self, now: Duration) -> &mut Watch {
        self.actions.push(Action::BeginWatch);
        let end = now + self.timing().takeover_watch();
        let watch = self.watch.get_or_insert_default();
        watch.reported_until = end;
        if !watch.has_moved() {
            watch.due = end;
        }
        watch
    }

    pub(super) fn announce_moved(&mut self, now: Duration, gained: &Vids, lost: &Vids) {
        if gained.is_empty() && lost.is_empty() {
            return;
        }
        let watch = self.begin_watch(now);
        vids::add(&mut watch.next.gained, gained);
        vids::add(&mut watch.next.lost, lost);
        (watch.next.number, watch.next.skips_reached, watch.due) = (0, false, now);
        watch.reported_until = now;
    }

    /// Sends the first announcement round for VIDs that workers already forward. The control thread sends the later
    /// rounds.
    pub(super) fn announce_at_once(&mut self, now: Duration, gained: Vids) {
        if gained.is_empty() {
            return;
        }
        // Count this round only if no other VIDs are pending: those may still be waiting for their tables, and must not
        // miss a round.
        let is_alone = !self.watch.as_ref().is_some_and(Watch::has_moved);
        let [wait, ..] = self.timing().announcement_waits();
        let skips_reached = self.is_switchover_complete(now);
        self.announce_moved(now, &gained, &Vids::new());
        if let Some(watch) = self.watch.as_mut().filter(|_| is_alone) {
            (watch.next.number, watch.next.skips_reached) = (1, skips_reached);
            watch.due = now + wait;
        }
        self.actions.push(Action::Announce(Round { gained, ..Round::default() }));
    }

    pub(super) fn announce_rerouted(&mut self, now: Duration, vids: &Vids) {
        self.announce_moved(now, vids, &Vids::new());
        if let Some(watch) = &mut self.watch {
            watch.is_rerouted = true;
        }
    }

    pub(super) fn announce(&mut self, now: Duration, running: Option<&Leases>) {
        // A worker that runs older tables would drop the announcements.
        let is_due = |watch: &mut Watch| self.is_quiescent && now >= watch.due;
        let Some(mut watch) = self.watch.take_if(is_due) else { return };
        let widened = self.standby.widened(running);
        let running = widened.as_ref().or(running);
        let is_closed =
            running.is_some_and(|running| self.is_closed(now, running, &watch.next.gained));
        if is_closed && now < watch.due + self.timing().lease_timeout {
            // A worker that has the tables but no lease yet would also drop the announcements.
            self.watch = Some(watch);
            return;
        }
        let waits = self.timing().announcement_waits();
        let Some(wait) = waits.get(watch.next.number).filter(|_| watch.has_moved()) else {
            return self.end_watch(now, watch.reported_until);
        };
        // Do not announce VIDs that another host forwards by now: that would attract their traffic again.
        match running {
            Some(running) => {
                let mut open = self.claims.adopted();
                vids::add(&mut open, &running.open);
                vids::keep(&mut watch.next.gained, &open);
            }
            None if watch.is_rerouted => {}
            None => watch.next.gained.clear(),
        }
        self.actions.push(Action::Announce(watch.next.clone()));
        // Skip no MACs until the switchover is complete: while other hosts still send to the old forwarder, the frames
        // that it relays make the switch relearn their MACs on its trunk.
        watch.next.skips_reached = self.is_switchover_complete(now);
        (watch.next.number, watch.due) = (watch.next.number + 1, now + *wait);
        self.watch = Some(watch);
    }

    /// Concludes the takeover records, and starts a new watch if a later change still needs one. Without it, MAC sync
    /// would delete the MACs that the old forwarder withdraws.
    fn end_watch(&mut self, now: Duration, reported_until: Duration) {
        self.actions.push(Action::EndWatch);
        if now < reported_until {
            self.actions.push(Action::BeginWatch);
            self.watch = Some(Watch { due: reported_until, reported_until, ..Watch::default() });
        }
    }

    /// Whether `running` includes some of the `gained` VIDs, but the deadlines of all of them have expired.
    fn is_closed(&self, now: Duration, running: &Leases, gained: &Vids) -> bool {
        let Leases { assignments, hosts, .. } = running;
        let mut gained = vids::without(gained, &self.claims.adopted());
        vids::keep(&mut gained, &running.open);
        if gained.is_empty() {
            return false;
        }
        let mut open = vids::of_groups(assignments, |id, group| {
            let requirement = self.requirement(assignments, hosts, group);
            self.open_until(assignments.generation(), id, requirement) > now
        });
        vids::keep(&mut open, &gained);
        open.is_empty()
    }

    pub(super) fn allow_for_sending(&mut self, frames: usize) {
        if let Some(watch) = &mut self.watch {
            watch.due += Timing::ANNOUNCEMENT_PACE * u32::try_from(frames).unwrap_or(u32::MAX);
        }
    }
}
