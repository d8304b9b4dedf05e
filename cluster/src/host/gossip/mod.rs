//! Decides whom a member calls outside the log, when, and with what. It has no I/O and no clock.
//!
//! ```text
//!   hub <--reports--> hub       gateways and witnesses are the hubs
//!    ^                 ^
//!    | reports; rosters of all hosts come back
//!    v                 v
//!   host <---MACs---> host      only if they share a bridge
//! ```
//!
//! Two hosts exchange reports of their own accord only if they share a bridge and no hub has heard the other
//! lately, so MAC sync outlasts the hubs. While a member runs release 0.1.0, everybody reports to everybody.

mod reports;
mod roster;
mod sharing;
#[cfg(test)]
mod tests;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::replicated::{Member, MemberRole, Members, NodeId, Replicated};
use bridge_model::types::Name;
use cluster_mac_sync::{Receipt, Registry};
use proto::cluster::{Macs, Roster};

use self::reports::Reports;
use self::sharing::Sharing;
use super::{Heard, Report, SILENCE};

/// Between two reports to a member.
const INTERVAL: Duration = Duration::from_secs(1);
/// The same from a host to a hub during the [`INTERVAL`] after a new revision, for which somebody may wait.
const HURRIED: Duration = Duration::from_millis(250);
/// After a call without an answer.
const PAUSE: Duration = Duration::from_millis(250);
/// A host that nobody has heard for so long is asked directly, in time before [`SILENCE`].
const DOUBT: Duration = Duration::from_secs(3);
/// How often [`Gossip::review`] is due.
pub(crate) const REVIEW: Duration = Duration::from_millis(500);

fn is_hub(member: &Member) -> bool {
    member.role.may_vote()
}

/// What to do about one contact.
#[derive(Debug)]
pub(crate) enum Next {
    /// Send this host's report and these MACs, then call [`Gossip::answered`].
    Call(Option<Macs>),
    /// Ask again at this time, or when there is news or the registry has changed.
    Wait(Duration),
}

/// A member that this one calls.
#[derive(Debug)]
struct Contact {
    member: Member,
    called: Option<Duration>,
    not_before: Duration,
    /// Since when calls fail without a word from it.
    unreachable: Option<Duration>,
    /// Its MACs do not count until it is heard again.
    is_silenced: bool,
}

/// One member's state of gossip. The MAC registry is passed in, because it has a lock of its own.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    me: Option<Member>,
    members: Members,
    sharing: Sharing,
    reports: Reports,
    contacts: BTreeMap<NodeId, Contact>,
    generation: u64,
    has_old_release: bool,
    hurried_until: Duration,
    reviewed: Duration,
    listening_since: Duration,
}

impl Gossip {
    /// Follows the members and the site.
    pub(crate) fn follow(&mut self, now: Duration, state: &Replicated, macs: &mut Registry) {
        if let Some(me) = state.members.get(macs.node()) {
            self.me = Some(me.clone());
        }
        let changed = match &self.me {
            Some(me) => self.sharing.follow(&me.name, &state.topology),
            None => Vec::new(),
        };
        if std::mem::replace(&mut self.members, state.members.clone()) != state.members {
            state.members.expelled().for_each(|member| self.reports.forget(member));
            self.choose_contacts(macs);
        }
        for (host, bridge) in changed {
            let Some(member) = state.members.by_name(&host) else { continue };
            self.choose_contact(member, macs);
            if self.sharing.shares(&host, &bridge) {
                macs.share(member.id, &bridge);
            } else {
                macs.unshare(now, member.id, &bridge);
            }
        }
    }

    fn choose_contacts(&mut self, macs: &mut Registry) {
        let members = self.members.clone();
        // Under another name a member has other bridges.
        let is_outdated = |known: &&Member| {
            let is_same = |now: &Member| (&now.name, &now.address) == (&known.name, &known.address);
            !members.get(known.id).is_some_and(is_same)
        };
        let outdated: Vec<_> = self.contacts().filter(is_outdated).map(|known| known.id).collect();
        for member in outdated {
            self.remove_contact(member, macs);
        }
        for member in members.iter() {
            self.choose_contact(member, macs);
        }
    }

    fn choose_contact(&mut self, member: &Member, macs: &mut Registry) {
        let is_wanted = self.reports_to(member) || self.sharing.shares_any(&member.name);
        if !is_wanted || member.id == macs.node() {
            self.remove_contact(member.id, macs);
        } else if let Entry::Vacant(vacant) = self.contacts.entry(member.id) {
            let contact = Contact {
                member: member.clone(),
                called: None,
                not_before: Duration::ZERO,
                unreachable: None,
                is_silenced: false,
            };
            vacant.insert(contact);
            self.generation += 1;
            if self.me.iter().chain([member]).all(|end| end.role != MemberRole::Witness) {
                macs.add_peer(member.id, self.sharing.bridges_of(&member.name));
            }
        }
    }

    fn remove_contact(&mut self, member: NodeId, macs: &mut Registry) {
        if self.contacts.remove(&member).is_some() {
            self.generation += 1;
            macs.remove_peer(member);
        }
    }

    fn is_hub(&self) -> bool {
        self.me.as_ref().is_some_and(is_hub)
    }

    /// Whether a member gets a report in every interval.
    fn reports_to(&self, member: &Member) -> bool {
        self.is_hub() || is_hub(member) || self.has_old_release
    }

    /// The members to ask [`Self::next`] about.
    pub(crate) fn contacts(&self) -> impl Iterator<Item = &Member> {
        self.contacts.values().map(|contact| &contact.member)
    }

    /// Changes when [`Self::contacts`] does.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// The hosts with which this one needs no BFD session; they come to the same conclusion. A host with a
    /// trunk watches all others, since that is how it tells that it has lost its underlay.
    pub(crate) fn unrelated_hosts(&self) -> BTreeSet<Name> {
        let trunk_hosts = self.sharing.trunk_hosts();
        let Some(me) = self.me.as_ref().filter(|me| !trunk_hosts.contains(&me.name)) else {
            return BTreeSet::new();
        };
        let others = self.members.iter().filter(|member| {
            member.id != me.id
                && !self.contacts.contains_key(&member.id)
                && !trunk_hosts.contains(&member.name)
        });
        others.map(|member| member.name.clone()).collect()
    }

    /// This member's report has news that cannot wait, such as a failed forwarder.
    pub(crate) fn announce(&mut self) {
        for contact in self.contacts.values_mut() {
            contact.called = None;
        }
    }

    /// This member runs a new revision. Returns whether calls may be due sooner.
    pub(crate) fn hurry(&mut self, now: Duration) -> bool {
        !self.is_hub() && std::mem::replace(&mut self.hurried_until, now + INTERVAL) < now + HURRIED
    }

    /// What is due for a contact that has no call under way.
    pub(crate) fn next(&mut self, now: Duration, to: NodeId, macs: &mut Registry) -> Next {
        let Some(contact) = self.contacts.get(&to) else { return Next::Wait(now + INTERVAL) };
        if now < contact.not_before {
            return Next::Wait(contact.not_before);
        }
        let (due, message) = (self.report_due(now, contact), macs.next(now, to));
        if message.is_none() && now < due {
            return Next::Wait(macs.due(to).filter(|at| *at > now).map_or(due, |at| at.min(due)));
        }
        self.contacts.entry(to).and_modify(|contact| contact.called = Some(now));
        Next::Call(message)
    }

    fn report_due(&self, now: Duration, contact: &Contact) -> Duration {
        let Some(called) = contact.called else { return now };
        if is_hub(&contact.member) && called < self.hurried_until {
            return called + HURRIED;
        }
        if self.reports_to(&contact.member) || contact.is_silenced || contact.unreachable.is_some()
        {
            return called + INTERVAL;
        }
        let age = self.reports.age(now, &contact.member).unwrap_or(DOUBT);
        (called + INTERVAL).max(now + DOUBT.saturating_sub(age))
    }

    /// A call has ended; without a receipt if it was not answered.
    pub(crate) fn answered(
        &mut self,
        now: Duration,
        by: NodeId,
        receipt: Option<Receipt>,
        macs: &mut Registry,
    ) {
        if let Some(receipt) = receipt {
            macs.acknowledged(by, receipt);
        } else if let Some(contact) = self.contacts.get_mut(&by) {
            contact.not_before = now + PAUSE;
            contact.unreachable.get_or_insert(contact.called.unwrap_or(now));
            macs.failed(by);
        }
    }

    /// Takes in a member's own report. Returns whether [`Self::revive`] is due for it.
    pub(crate) fn hear(
        &mut self,
        now: Duration,
        from: NodeId,
        report: Report,
        roster: Option<Roster>,
    ) -> bool {
        self.reports.hear(now, from, report);
        let Some(contact) = self.contacts.get_mut(&from) else { return false };
        if let Some(roster) = roster.filter(|_| is_hub(&contact.member)) {
            self.reports.hear_roster(now, from, roster);
        }
        contact.unreachable = None;
        contact.is_silenced
    }

    /// This member's roster, if it is a hub.
    pub(crate) fn roster(&mut self, now: Duration) -> Option<Roster> {
        self.is_hub().then(|| self.reports.roster(now, &self.members))
    }

    /// Whether a call to this member asks for its roster. Not each does: MACs can go every millisecond.
    pub(crate) fn wants_roster(&self, now: Duration, of: NodeId) -> bool {
        !self.is_hub() && self.reports.is_roster_due(now, of)
    }

    /// The MACs of a member do not count until it is heard again.
    pub(crate) fn silence(&mut self, member: NodeId, macs: &mut Registry) {
        self.contacts.entry(member).and_modify(|contact| contact.is_silenced = true);
        macs.silence(member);
    }

    /// They count again.
    pub(crate) fn revive(&mut self, member: NodeId, macs: &mut Registry) {
        self.contacts.entry(member).and_modify(|contact| contact.is_silenced = false);
        macs.heard(member);
    }

    /// Looks at the releases of the members, and at who has gone silent.
    pub(crate) fn review(&mut self, now: Duration, macs: &mut Registry) {
        let has_old_release = self.reports.has_old_release(&self.members);
        if std::mem::replace(&mut self.has_old_release, has_old_release) != has_old_release {
            self.choose_contacts(macs);
        }
        // A host that has stalled has heard nobody for that reason.
        if now >= std::mem::replace(&mut self.reviewed, now) + REVIEW + INTERVAL {
            self.listening_since = now;
        }
        // When all fall silent together, the management network has failed. Their MACs stay: a backup announces them.
        let is_heard = |member| self.reports.age(now, member).is_some_and(|age| age < DOUBT);
        if self.contacts.len() > 1 && !self.contacts().any(is_heard) {
            self.listening_since = now;
        }
        if now < self.listening_since + SILENCE {
            return;
        }
        for (id, contact) in &mut self.contacts {
            // Even if a hub hears it: its MACs go stale here.
            let unreachable = contact.unreachable.map(|since| now.saturating_sub(since));
            if self.reports.age(now, &contact.member).max(unreachable) >= Some(SILENCE) {
                contact.is_silenced = true;
                macs.silence(*id);
            }
        }
    }

    /// The newest word on another member.
    pub(crate) fn report_of(&self, now: Duration, member: &Member) -> Option<Heard> {
        let is_me = self.me.as_ref().is_some_and(|me| me.id == member.id);
        self.reports.of(now, member).filter(|_| !is_me)
    }

    /// The reports that came from the members themselves, as those of all hubs do.
    pub(crate) fn direct_reports(&self) -> impl Iterator<Item = &Report> {
        self.reports.direct()
    }
}
