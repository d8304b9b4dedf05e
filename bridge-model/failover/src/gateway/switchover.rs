//! The order in which hosts change their tables, so that a planned switchover loses no frame (redundancy rule 7).
//!
//! ```text
//!   new forwarder   keeps copies of BUM ............. forwards, and replays unforwarded frames
//!   old forwarder   forwards ............ stops
//!   other hosts     send to the old forwarder ...... send to the new one
//! ```
//!
//! Only leases, not this order, guarantee that two hosts never forward at once.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::assignment::{DfPair, Generation, VlanGroup, VlanGroupId};
use bridge_model::compile::{Basis, Leases};
use bridge_model::replicated::NodeId;
use bridge_model::topology::Topology;

use super::Gateway;
use crate::lease::Readiness;
use crate::member::Order;
use crate::switchover::{Switch, Unforwarded};
use crate::timing::Timing;
use crate::vids::{self, Vids};

/// A planned switchover: the VIDs that the current assignment moves away from hosts that still work.
#[derive(Debug)]
pub(super) struct Switchover {
    vids: Vids,
    /// The VIDs that move to this host.
    incoming: Vids,
    old_forwarders: BTreeSet<NodeId>,
    new_forwarders: BTreeSet<NodeId>,
    begin: Duration,
    /// Until when the old forwarders relay.
    relays_until: Duration,
    /// When all new forwarders were first known to keep copies of BUM frames.
    copying_since: Option<Duration>,
}

impl Switchover {
    /// Whether any VID that moves has a VLAN link. The others carry no frames, so no host need wait for them.
    pub(super) fn has_links(&self, site: &Topology) -> bool {
        self.vids.iter().any(|(gateway, vids)| site.index().link_count(gateway, vids) > 0)
    }
}

/// Permission to stop the process, after [`Setting::Leaving`](crate::claims::Setting::Leaving).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit {
    /// The delay before the exit.
    pub after: Duration,
    /// False if no other host took over in time.
    pub is_handed_over: bool,
}

/// The state of a shutdown in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stopping {
    deadline: Duration,
    linger: Duration,
}

impl Gateway {
    pub(super) fn begin_switchover(&self, now: Duration) -> Option<Switchover> {
        let assignments = self.assignments.as_deref()?;
        assignments.previous().filter(|previous| previous.has_arbiters())?;
        let (mut old_forwarders, mut new_forwarders) = (BTreeSet::new(), BTreeSet::new());
        let vids = vids::of_groups(assignments, |_, group| {
            let (old, new) = (group.previous.map(|was| was.designated), group.pair.designated);
            let old = old.filter(|old| *old != new && !self.fenced.contains(old));
            old_forwarders.extend(old);
            new_forwarders.extend(old.map(|_| new));
            old.is_some()
        });
        let me = self.me();
        let mut incoming = vids::of_groups(assignments, |_, it| Some(it.pair.designated) == me);
        vids::keep(&mut incoming, &vids);
        (!vids.is_empty()).then(|| Switchover {
            vids,
            incoming,
            old_forwarders,
            new_forwarders,
            begin: now,
            relays_until: now + self.timing().switchover_relay(),
            copying_since: None,
        })
    }

    /// Ends the switchover once the old forwarders have no more to relay.
    pub(super) fn end_switchover(&mut self, now: Duration) {
        let (me, timing, is_awaited) = (self.me(), self.timing(), self.awaits_announcements(now));
        let Some(one) = &mut self.switchover else { return };
        if is_awaited {
            one.relays_until = one.relays_until.max(now + Timing::REVIEW);
        }
        let takes_part = |me| one.old_forwarders.contains(&me) || one.new_forwarders.contains(&me);
        let linger =
            if me.is_some_and(takes_part) { Duration::ZERO } else { timing.copy_lifetime() };
        if now >= one.relays_until + linger {
            (self.switchover, self.needs_compile) = (None, true);
        }
    }

    /// Whether switches or VTEPs may still send to an old forwarder, because another host has yet to tell them.
    fn awaits_announcements(&self, now: Duration) -> bool {
        let is_announcing = |host: &NodeId| {
            let seen = self.overview.view.get(host).filter(|_| Some(*host) != self.me());
            // Until a host runs the assignment, its flag may be older than that.
            seen.is_some_and(|seen| {
                seen.is_alive && (seen.flags.announcing || Some(seen.claimed) < self.generation())
            })
        };
        self.switchover.as_ref().is_some_and(|one| {
            now < one.begin + self.timing().longest_relay()
                && one.new_forwarders.iter().any(is_announcing)
                && !self.has_participant_failed()
        })
    }

    /// The VIDs that a switchover has just brought to this host. Claims may keep them closed for any time.
    pub(super) fn incoming(&self) -> Option<&Vids> {
        let is_new = |one: &&Switchover| self.now < one.begin + self.timing().switchover_relay();
        self.switchover.as_ref().filter(is_new).map(|one| &one.incoming)
    }

    /// Whether an old or new forwarder of the switchover is fenced or has lost its trunk.
    pub(super) fn has_participant_failed(&self) -> bool {
        let mut groups = self.assignments.iter().flat_map(|known| known.vlan_groups());
        self.switchover.is_some()
            && groups.any(|group| {
                let (old, new) = (group.previous.map(|was| was.designated), group.pair.designated);
                let old = old.filter(|old| *old != new);
                old.is_some_and(|old| {
                    self.has_failed(old, group.segment) || self.has_failed(new, group.segment)
                })
            })
    }

    /// Returns what the relay may assume about the switch's MAC table. A switch flushes the MACs behind a failed trunk.
    pub const fn switch(&self) -> Switch {
        if self.is_switchover_disturbed { Switch::Floods } else { Switch::KnowsMacs }
    }

    /// Whether the `running` leases belong to a generation older than the current assignment.
    fn is_outdated(&self, running: &Leases) -> bool {
        Some(running.assignments.generation()) < self.generation()
    }

    /// The VIDs in switchover, for the next tables.
    pub(super) fn switchover_vids(&mut self, running: Option<&Leases>) -> Vids {
        let (me, outdated) = (self.me(), running.filter(|running| self.is_outdated(running)));
        let Some(switchover) = &mut self.switchover else { return Vids::new() };
        // A host that has not forwarded a VID has nothing to hand over.
        if let Some(running) = outdated
            && me.is_some_and(|me| switchover.old_forwarders.contains(&me))
        {
            vids::keep(&mut switchover.vids, &running.open);
        }
        switchover.vids.clone()
    }

    /// Whether this host may compile a change that it received `waited` ago, given its role in the switchover.
    pub(super) fn may_compile(
        &mut self,
        now: Duration,
        running: Option<&Leases>,
        waited: Duration,
    ) -> bool {
        let timing = self.timing();
        let Some((me, generation)) = self.me().zip(self.generation()) else { return true };
        if self.is_about_to_take_over(now, me, generation) {
            return waited >= timing.takeover_compile();
        }
        if (self.awaits_takeover() || self.is_failing_over()) && waited < timing.takeover_compile()
        {
            return false;
        }
        let is_first = running.is_none_or(|running| self.is_outdated(running));
        // Do not wait if a gateway was fenced, or VIDs are down. Witnesses do not count, because a dead one is fenced
        // again in every generation.
        let groups = self.assignments.iter().flat_map(|known| known.vlan_groups());
        let lines = groups.flat_map(|group| group.previous.into_iter().chain([group.pair]));
        let is_urgent =
            lines.flat_map(DfPair::holders).any(|host| self.newly_fenced.contains(&host))
                || is_first && running.is_some_and(|running| self.ends_outage(running));
        let Some(switchover) = self.switchover.as_mut().filter(|_| !is_urgent) else {
            return true;
        };
        if switchover.new_forwarders.contains(&me) {
            return is_first || waited >= timing.switchover_settle();
        }
        if !is_first {
            return true;
        }
        if !switchover.old_forwarders.contains(&me) {
            return now >= switchover.begin + timing.switchover_follow();
        }
        let keeps_copies = |host: &NodeId| {
            self.overview.view.get(host).is_some_and(|seen| seen.claimed >= generation)
        };
        if switchover.copying_since.is_none() && switchover.new_forwarders.iter().all(keeps_copies)
        {
            switchover.copying_since = Some(now);
            // The workers must empty their queues again, because no new forwarder has a copy of the frames queued so
            // far.
            self.needs_compile = true;
        }
        switchover.copying_since.is_some_and(|since| now >= since + timing.switchover_overlap())
            || now >= switchover.begin + timing.switchover_timeout()
    }

    /// Whether the current assignment has a working DF for VIDs whose DF and backup have both failed in `running`.
    fn ends_outage(&self, running: &Leases) -> bool {
        self.assignments.iter().flat_map(|known| known.vlan_groups()).any(|group| {
            let had_failed = |host| {
                let names = self.segment(group.segment).zip(self.hosts.get(&host));
                names.is_some_and(|(segment, host)| running.has_failed(&segment, host))
            };
            // A host that already runs the new generation no longer says that it had failed. But a planned move goes to
            // the backup, so one failure is proof enough if neither holder is DF now.
            let are_replaced =
                |was: DfPair| was.holders().all(|host| host != group.pair.designated);
            let have_failed = |was: DfPair| {
                was.holders().all(had_failed) || are_replaced(was) && was.holders().any(had_failed)
            };
            group.previous.is_some_and(have_failed)
                && !self.has_failed(group.pair.designated, group.segment)
        })
    }

    /// Whether this host is the backup of a failed forwarder, and may not forward yet.
    fn is_about_to_take_over(&self, now: Duration, me: NodeId, generation: Generation) -> bool {
        let groups = self.assignments.iter().flat_map(|known| known.vlan_groups());
        (0..=u16::MAX).map(VlanGroupId).zip(groups).any(|(id, group)| {
            group.pair.backup == Some(me)
                && self.has_just_failed(group)
                && !self.is_open(now, generation, id)
        })
    }

    /// Whether the DF of a VLAN group was fenced since the last compile, or has lost the segment.
    pub(super) fn has_just_failed(&self, group: &VlanGroup) -> bool {
        let host = group.pair.designated;
        self.newly_fenced.contains(&host) || self.unusable.contains(&(host, group.segment))
    }

    pub(super) fn is_open(
        &self,
        now: Duration,
        generation: Generation,
        group: VlanGroupId,
    ) -> bool {
        self.lease_ends.get(&(generation, group)).is_some_and(|until| *until > now)
    }

    /// Whether all hosts send to the new forwarders by now.
    pub(super) fn is_switchover_complete(&self, now: Duration) -> bool {
        let complete = self.timing().switchover_complete();
        self.switchover.as_ref().is_none_or(|switchover| now >= switchover.begin + complete)
    }

    /// The switchover in which this host is an old forwarder.
    fn own_switchover(&self) -> Option<&Switchover> {
        let me = self.me()?;
        self.switchover.as_ref().filter(|switchover| switchover.old_forwarders.contains(&me))
    }

    /// Sends each digest to the new forwarder of its VLAN alone. Another host may already be queuing that VLAN for a
    /// later switchover, and would replay a frame that was forwarded.
    pub(super) fn send_digests(&mut self, frames: &[Unforwarded]) {
        // Send digests only if this host is an old forwarder in the current switchover. The tables may still be those
        // of an earlier one, whose frames another host has forwarded.
        let (Some(switchover), Some(known)) = (self.own_switchover(), self.assignments.clone())
        else {
            return;
        };
        let forwarder = |frame: &Unforwarded| {
            Some(known.current().segments.get(&frame.gateway)?.pair(frame.vid)?.designated)
        };
        for host in switchover.new_forwarders.clone() {
            let of_host = frames.iter().filter(|frame| forwarder(frame) == Some(host));
            let digests: Vec<_> = of_host.map(|frame| frame.digest).collect();
            if !digests.is_empty() {
                self.send_order(Order::SendDigests([host].into(), digests));
            }
        }
    }

    /// Asks other hosts to take over, and lets the process exit once they have, and have announced it. Repeat it until
    /// then.
    #[must_use]
    pub fn stop(&mut self, now: Duration) -> Option<Exit> {
        self.now = now;
        self.send_order(Order::Readiness(Readiness::Draining));
        let (timing, forwards) = (self.timing(), self.forwards_with_backup(now));
        let first = Stopping { deadline: now + timing.switchover_relay(), linger: Duration::ZERO };
        let Stopping { deadline, linger } = self.stopping.unwrap_or(first);
        let relays = self.own_switchover().is_some() && self.awaits_announcements(now);
        if forwards && now < deadline || relays {
            self.stopping = Some(Stopping { deadline, linger: timing.switchover_complete() });
            return None;
        }
        let complete =
            self.own_switchover().map_or(now, |one| one.begin + timing.switchover_complete());
        let after =
            if forwards { Duration::ZERO } else { linger.max(complete.saturating_sub(now)) };
        Some(Exit { after, is_handed_over: !forwards })
    }

    /// Whether workers forward a VID that another host could take.
    fn forwards_with_backup(&self, now: Duration) -> bool {
        let Some(assignments) = &self.assignments else { return false };
        // A sibling that has just started becomes the backup as soon as it is steady.
        let mut siblings = self.claims.of_siblings(now);
        let has_sibling = siblings.any(|one| !one.flags.is_leaving && !one.flags.has_resigned);
        let is_leased = |basis| {
            matches!(basis, Basis::Lease(lease) | Basis::FirstAssignment(lease)
                if self.is_open(now, lease.0, lease.1))
        };
        // The tables may still be those of the assignment before, whose groups have other IDs.
        let can_move = |(id, VlanGroup { pair, .. }): (VlanGroupId, &VlanGroup)| {
            let is_here = Some(pair.designated) == self.me()
                || self.is_open(now, assignments.generation(), id);
            is_here && (pair.backup.is_some() || has_sibling) && !pair.is_alone()
        };
        self.bases().any(is_leased)
            && (0..=u16::MAX).map(VlanGroupId).zip(assignments.vlan_groups()).any(can_move)
    }
}
