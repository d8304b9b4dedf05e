//! Schedules MAC announcements (redundancy rule 6). [`crate::announce`] selects and paces their frames.
//!
//! While this host does not forward a VID, switches and VTEPs may learn its MACs elsewhere. So a series of rounds
//! begins whenever the VID opens, whether the tables, a link or an expired deadline had closed it. One also begins
//! when it closes, because the next forwarder may not know this host's VMs. A series lasts until stale entries have
//! aged, so a receiver that misses its beginning is still told.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::types::Name;

use super::{Action, Gateway, Host};
use crate::member::Order;
use crate::rounds::{Round, RoundId, Schedule, Scope};
use crate::timing::Timing;
use crate::vids::{self, Vids};

/// The rounds that follow one event.
#[derive(Debug)]
struct Series {
    scope: Scope,
    vids: Vids,
    schedule: Schedule,
    /// The round that is being sent.
    sending: Option<RoundId>,
    skips_reached: bool,
}

impl Series {
    /// Whether the series follows a move, and has sent fewer than so many rounds.
    fn is_before(&self, round: usize) -> bool {
        self.scope == Scope::All && self.schedule.number < round
    }

    fn is_repeat(&self) -> bool {
        self.scope == Scope::All && self.schedule.only_repeats()
    }

    fn is_due(&self, now: Duration) -> bool {
        self.sending.is_none() && now >= self.schedule.due
    }
}

/// The period in which workers watch for a takeover and its effects.
#[derive(Debug, Default)]
struct Watch {
    /// If VIDs have moved: the end of the watch, once their quick rounds have been sent.
    moved_until: Option<Duration>,
    /// The end of the watch for a change that was reported after the last move, and so may lead to another.
    reported_until: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Announcements {
    /// The linked VIDs that another gateway could forward.
    contested: Vids,
    /// The VIDs that get a series when this host next forwards them.
    unannounced: Vids,
    /// The VIDs that were open at the last look.
    open: Vids,
    series: Vec<Series>,
    last_round: RoundId,
    /// When the last first round after a move had been sent.
    pub(super) sent_at: Duration,
    watch: Option<Watch>,
    /// The value of [`Gateway::is_announcing`] that was last sent to the heartbeat thread.
    is_reported: bool,
}

impl Announcements {
    pub(super) fn new(host: Host<'_>) -> Self {
        Self { unannounced: contested(host), ..Self::default() }
    }

    /// Begins a series, which replaces the earlier ones of its scope for these VIDs.
    fn begin(&mut self, now: Duration, scope: Scope, vids: Vids) {
        if vids.is_empty() {
            return;
        }
        self.series.retain_mut(|series| {
            if series.scope == scope {
                series.vids = vids::without(&series.vids, &vids);
            }
            !series.vids.is_empty()
        });
        let schedule = Schedule::new(now);
        self.series.push(Series { scope, vids, schedule, sending: None, skips_reached: false });
    }
}

/// Returns the linked VIDs that another gateway could forward. A lone gateway has none: its switch floods what it has
/// forgotten.
fn contested(Host { topology, view }: Host<'_>) -> Vids {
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
    /// Returns the VIDs that the newest tables forward at this instant.
    pub(super) fn forwarded(&self) -> Vids {
        self.open_vids(|deadline| deadline > self.now)
    }

    /// Returns the forwarded VIDs whose MACs may be announced. A VID that opens waits until its first round is queued,
    /// since only then has the MAC table been corrected for the gap. Nothing could undo an announcement of a VM that has
    /// left for the VLAN.
    pub fn announceable(&self, is_queued: impl Fn(RoundId) -> bool) -> Vids {
        let first_rounds = self.announcements.series.iter().filter(|series| series.is_before(1));
        first_rounds
            .filter(|series| !series.sending.is_some_and(&is_queued))
            .fold(self.announced(), |rest, series| vids::without(&rest, &series.vids))
    }

    /// Returns the forwarded VIDs whose announcements have begun, or that need none.
    pub(super) fn announced(&self) -> Vids {
        vids::without(&self.forwarded(), &self.announcements.unannounced)
    }

    /// Whether VIDs have moved or are moving here, and the first round of their announcements has not been sent in full.
    pub fn is_announcing(&self) -> bool {
        self.has_unsent_round() || self.incoming().is_some_and(|vids| self.any_unannounced(vids))
    }

    /// Whether VIDs have opened or closed, and their first round has not been sent in full.
    pub(super) fn has_unsent_round(&self) -> bool {
        self.announcements.series.iter().any(|series| series.is_before(1)) || self.has_just_opened()
    }

    /// Whether VIDs have opened, and their announcements have not begun.
    pub(super) fn has_just_opened(&self) -> bool {
        self.any_unannounced(&self.forwarded())
    }

    fn any_unannounced(&self, all: &Vids) -> bool {
        vids::intersect(&self.announcements.unannounced, all)
    }

    /// Keeps the heartbeats' flag up to date, for the old forwarders.
    pub(super) fn report_announcing(&mut self) {
        let is_announcing = self.is_announcing();
        if std::mem::replace(&mut self.announcements.is_reported, is_announcing) != is_announcing {
            self.send_order(Order::Announcing(is_announcing));
        }
    }

    /// Records that frames of these VIDs have not passed between this host and the switch for a while.
    pub(super) fn note_closed(&mut self, closed: &Vids) {
        vids::add(&mut self.announcements.unannounced, closed);
    }

    /// Records the VIDs that the newest tables leave to other gateways.
    pub(super) fn note_published(&mut self, host: Host<'_>) {
        let gateways = &host.topology.gateway_bridges;
        self.announcements.unannounced.retain(|segment, _| gateways.contains_key(segment));
        self.announcements.contested = contested(host);
        self.note_closed(&vids::without(&self.announcements.contested, &self.open_vids(|_| true)));
    }

    /// Begins a series for all VIDs, because the earlier announcements to gateways and VTEPs may have been lost.
    pub(super) fn note_underlay_returned(&mut self) {
        self.note_closed(&self.open_vids(|_| true));
        self.note_moved_elsewhere(&self.announcements.contested.clone());
    }

    /// Begins a series for those of these VIDs that this host does not forward, as if they had just closed.
    pub(super) fn note_moved_elsewhere(&mut self, vids: &Vids) {
        vids::add(&mut self.announcements.open, vids);
    }

    pub(super) fn note_returned(&mut self, now: Duration, peers: BTreeSet<Name>) {
        let vids = self.announcements.contested.clone();
        self.announcements.begin(now, Scope::Peers(peers), vids);
    }

    pub(super) fn note_mlag_left(&mut self, now: Duration, vids: Vids) {
        self.announcements.begin(now, Scope::Mlag, vids);
    }

    /// Starts the workers' watch for duplicate frames as soon as a change is reported, because the first copy of a
    /// duplicated frame may arrive before any VID opens.
    pub(super) fn begin_watch(&mut self, now: Duration) {
        self.actions.push(Action::BeginWatch);
        let end = now + self.timing().takeover_watch();
        self.announcements.watch.get_or_insert_default().reported_until = end;
    }

    /// Begins a series for the VIDs that have opened or closed, and sends its first round. Workers must run the tables
    /// that open them.
    pub(super) fn announce_moves(&mut self, now: Duration) {
        let open = self.forwarded();
        let state = &mut self.announcements;
        let mut moved = vids::without(&state.open, &open);
        vids::keep(&mut moved, &state.contested);
        let mut opened = open.clone();
        vids::keep(&mut opened, &state.unannounced);
        vids::add(&mut moved, &opened);
        state.open = open;
        if moved.is_empty() {
            return;
        }
        state.unannounced = vids::without(&state.unannounced, &opened);
        state.watch = Some(Watch { moved_until: Some(now), reported_until: now });
        state.begin(now, Scope::All, moved);
        self.note_gaps(&opened);
        self.record_openings(now, &opened);
        self.note_claims(now);
        self.actions.push(Action::BeginWatch);
        self.send_round(now, |series| series.is_before(1) && series.is_due(now));
    }

    pub(super) fn announce(&mut self, now: Duration) {
        // A worker that runs older tables would drop the announcements.
        if !self.is_quiescent || self.standby.is_opening {
            return;
        }
        self.announce_moves(now);
        while let Some(due) = self.announcements.series.iter().find(|series| series.is_due(now)) {
            // Each round reads the whole MAC table, so repeats that are almost due join this one.
            let soon = if due.is_repeat() { now + Timing::FIRST_REPEAT } else { now };
            let (scope, is_repeat, number) =
                (due.scope.clone(), due.is_repeat(), due.schedule.number);
            self.send_round(now, |series| {
                let is_alike = series.schedule.number == number || is_repeat && series.is_repeat();
                series.scope == scope && is_alike && series.is_due(soon)
            });
        }
        self.report_takeovers();
        self.end_watch(now);
    }

    /// Sends one round for the series that satisfy `test`.
    fn send_round(&mut self, now: Duration, test: impl Fn(&Series) -> bool) {
        // Skip no MACs until the switchover is complete: while other hosts still send to the old forwarder, the frames
        // that it relays make the switch relearn their MACs on its trunk.
        let (is_complete, open) = (self.is_switchover_complete(now), self.forwarded());
        let state = &mut self.announcements;
        state.last_round.0 += 1;
        let mut round = Round { id: state.last_round, skips_reached: true, ..Round::default() };
        for series in state.series.iter_mut().filter(|series| test(series)) {
            (round.scope, round.number) = (series.scope.clone(), series.schedule.number);
            round.skips_reached &= std::mem::replace(&mut series.skips_reached, is_complete);
            vids::add(&mut round.forwarded, &series.vids);
            series.sending = Some(round.id);
        }
        if round.scope != Scope::Mlag {
            round.elsewhere = vids::without(&round.forwarded, &open);
            vids::keep(&mut round.forwarded, &open);
        }
        self.actions.push(Action::Announce(round));
    }

    /// Schedules the round that follows one which has been sent.
    pub(super) fn note_announced(&mut self, now: Duration, id: RoundId) {
        let (timing, state) = (self.timing(), &mut self.announcements);
        state.series.retain_mut(|series| {
            if series.sending.take_if(|sending| *sending == id).is_none() {
                return true;
            }
            if series.is_before(1) {
                state.sent_at = now;
            }
            if let Some(watch) =
                state.watch.as_mut().filter(|_| series.is_before(Schedule::QUICK_ROUNDS))
            {
                watch.moved_until = Some(now + timing.announcement_watch());
            }
            series.schedule.advance(now, &timing);
            // A peer that is known to be back needs no repeats.
            let is_for_peers = matches!(series.scope, Scope::Peers(_));
            !(series.schedule.is_over() || is_for_peers && series.schedule.only_repeats())
        });
        self.report_takeovers();
    }

    /// Concludes the takeover records, and starts a new watch if a later change still needs one. Without it, MAC sync
    /// would delete the MACs that the old forwarder withdraws.
    fn end_watch(&mut self, now: Duration) {
        let Announcements { series, watch, .. } = &mut self.announcements;
        let is_over = |watch: &mut Watch| {
            now >= watch.moved_until.unwrap_or(watch.reported_until)
                && !series.iter().any(|series| series.is_before(Schedule::QUICK_ROUNDS))
        };
        let Some(Watch { reported_until, .. }) = watch.take_if(is_over) else { return };
        self.actions.push(Action::EndWatch);
        if now < reported_until {
            self.actions.push(Action::BeginWatch);
            *watch = Some(Watch { moved_until: None, reported_until });
        }
    }
}
