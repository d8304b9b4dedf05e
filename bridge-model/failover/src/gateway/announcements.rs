//! Schedules MAC announcements (redundancy rule 6). [`crate::announce`] selects their targets.
//!
//! While this host does not forward a VID, switches and VTEPs may learn its MACs elsewhere. So the VID is announced when
//! it opens, whether the tables, a link or an expired deadline had closed it.

use std::time::Duration;

use super::{Action, Gateway, Host};
use crate::vids::{self, Vids};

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
    /// The round follows the watch, for a switch port that discarded the others. It goes only to the trunks.
    pub is_late: bool,
}

/// The period in which workers watch for a takeover and its effects.
#[derive(Debug, Default)]
pub(super) struct Watch {
    next: Round,
    due: Duration,
    /// The end of the watch for a change that was reported after the last move, and so may lead to another.
    reported_until: Duration,
}

impl Watch {
    fn has_moved(&self) -> bool {
        !self.next.gained.is_empty() || !self.next.lost.is_empty()
    }
}

/// Returns the linked VIDs that another gateway could forward. A lone gateway has none: its switch floods what it has
/// forgotten.
pub(super) fn contested(Host { topology, view }: Host<'_>) -> Vids {
    let mut contested = Vids::new();
    for trunk in topology.trunks.values() {
        let (segment, links) = (&trunk.gateway_bridge, topology.links_of_trunk(trunk));
        if view.leases.is_some() || links.iter().any(|link| link.host != view.host) {
            let linked = topology.carried_vids(trunk).intersection(&topology.linked_vids(segment));
            contested.entry(segment.clone()).or_default().add(&linked);
        }
    }
    for (segment, verdict) in view.verdicts.iter().flatten() {
        contested.entry(segment.clone()).or_default().add(&verdict.withheld);
    }
    contested
}

impl Gateway {
    /// Records that frames of these VIDs have not passed between this host and the switch for a while.
    pub(super) fn note_closed(&mut self, closed: &Vids) {
        vids::add(&mut self.unannounced, closed);
    }

    /// Records the VIDs that the newest tables leave to other gateways.
    pub(super) fn note_published(&mut self, host: Host<'_>) {
        self.unannounced.retain(|segment, _| host.topology.gateway_bridges.contains_key(segment));
        self.note_closed(&vids::without(&contested(host), &self.open_vids(|_| true)));
    }

    /// Takes the unannounced VIDs that the newest tables forward now.
    fn take_opened(&mut self, now: Duration) -> Vids {
        let mut opened = self.open_vids(|deadline| deadline > now);
        vids::keep(&mut opened, &self.unannounced);
        if !opened.is_empty() {
            self.unannounced = vids::without(&self.unannounced, &opened);
        }
        opened
    }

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
    pub(super) fn announce_at_once(&mut self, now: Duration) {
        let gained = self.take_opened(now);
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

    pub(super) fn announce(&mut self, now: Duration) {
        // A worker that runs older tables would drop the announcements.
        if !self.is_quiescent || self.standby.is_opening {
            return;
        }
        let opened = self.take_opened(now);
        self.announce_moved(now, &opened, &Vids::new());
        self.announce_late(now);
        let Some(mut watch) = self.watch.take_if(|watch| now >= watch.due) else { return };
        let waits = self.timing().announcement_waits();
        let Some(wait) = waits.get(watch.next.number).filter(|_| watch.has_moved()) else {
            return self.end_watch(now, &watch);
        };
        // Do not announce VIDs that another host forwards by now: that would attract their traffic again.
        vids::keep(&mut watch.next.gained, &self.open_vids(|deadline| deadline > now));
        self.actions.push(Action::Announce(watch.next.clone()));
        // Skip no MACs until the switchover is complete: while other hosts still send to the old forwarder, the frames
        // that it relays make the switch relearn their MACs on its trunk.
        watch.next.skips_reached = self.is_switchover_complete(now);
        (watch.next.number, watch.due) = (watch.next.number + 1, now + *wait);
        self.watch = Some(watch);
    }

    fn announce_late(&mut self, now: Duration) {
        let due = self.late_rounds.iter().take_while(|(due, _)| now >= *due).count();
        if due == 0 {
            return;
        }
        let mut gained = Vids::new();
        self.late_rounds.drain(..due).for_each(|(_, vids)| vids::add(&mut gained, &vids));
        vids::keep(&mut gained, &self.open_vids(|deadline| deadline > now));
        self.actions.push(Action::Announce(Round { gained, is_late: true, ..Round::default() }));
    }

    /// Concludes the takeover records, and starts a new watch if a later change still needs one. Without it, MAC sync
    /// would delete the MACs that the old forwarder withdraws.
    fn end_watch(&mut self, now: Duration, &Watch { ref next, reported_until, .. }: &Watch) {
        self.actions.push(Action::EndWatch);
        if !next.gained.is_empty() {
            let due = now + self.timing().late_announcement();
            self.late_rounds.push((due, next.gained.clone()));
        }
        if now < reported_until {
            self.actions.push(Action::BeginWatch);
            self.watch = Some(Watch { due: reported_until, reported_until, ..Watch::default() });
        }
    }

    pub(super) fn allow_for_sending(&mut self, time: Duration) {
        if let Some(watch) = &mut self.watch {
            watch.due += time;
        }
    }
}
