//! Decides which members this one calls outside the Raft log, when, and with what content. Performs no I/O and reads no
//! clock.
//!
//! ```text
//!   hub <--reports--> hub       gateways and witnesses are the hubs
//!    ^                 ^
//!    | reports; the hubs reply with summaries of all hosts
//!    v                 v
//!   host <---MACs---> host      only if they share a bridge
//! ```
//!
//! Two compute hosts exchange periodic reports only if they share a bridge and no hub has heard from the other
//! recently, so MAC sync survives the loss of the hubs. While any member runs release 0.1.0, every member reports to
//! every other.

mod host_summary;
mod reports;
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
use super::{ReceivedReport, Report, SILENCE};

/// Interval between two reports to a member.
const INTERVAL: Duration = Duration::from_secs(1);
/// Shorter report interval from a host to a hub, used for one [`INTERVAL`] after a new revision, for which a client may
/// be waiting.
const FAST_INTERVAL: Duration = Duration::from_millis(250);
/// Backoff after an unanswered call.
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// A host without any report for this long is called directly, well before [`SILENCE`] expires.
const PROBE_AFTER: Duration = Duration::from_secs(3);
/// Interval between calls of [`Gossip::review`].
pub(crate) const REVIEW: Duration = Duration::from_millis(500);

fn is_hub(member: &Member) -> bool {
    member.role.may_vote()
}

/// The next action for one contact.
#[derive(Debug)]
pub(crate) enum Next {
    /// Send this host's report and these MACs, then call [`Gossip::finish_call`].
    Call(Option<Macs>),
    /// Check again at this time, or earlier if the report or the MAC registry changes.
    Wait(Duration),
}

/// A member that this one calls.
#[derive(Debug)]
struct Contact {
    member: Member,
    called: Option<Duration>,
    not_before: Duration,
    /// The time of the first failed call since the member last reported, if any.
    unreachable: Option<Duration>,
    /// Whether the member's MACs are withdrawn until it reports again.
    is_silenced: bool,
}

/// One member's gossip state. The MAC registry is passed in, because it has its own lock.
#[derive(Debug, Default)]
pub(crate) struct Gossip {
    me: Option<Member>,
    members: Members,
    sharing: Sharing,
    reports: Reports,
    contacts: BTreeMap<NodeId, Contact>,
    generation: u64,
    has_old_release: bool,
    fast_until: Duration,
    reviewed: Duration,
    listening_since: Duration,
}

impl Gossip {
    /// Updates the contacts and shared bridges from the member list and the site.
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
        // Recreate the contact of a member that was removed or whose name or address changed. A renamed member has
        // different bridges.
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

    /// The members for which to call [`Self::next`].
    pub(crate) fn contacts(&self) -> impl Iterator<Item = &Member> {
        self.contacts.values().map(|contact| &contact.member)
    }

    /// A counter that changes whenever [`Self::contacts`] does.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns the hosts with which this one needs no BFD session; the relation is symmetric. A host with a trunk
    /// monitors all others, because that is how it detects the loss of its underlay.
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

    /// Makes a report due to every contact at once, for urgent news such as a failed forwarder.
    pub(crate) fn announce(&mut self) {
        for contact in self.contacts.values_mut() {
            contact.called = None;
        }
    }

    /// Speeds up reports after this member has applied a new revision. Returns whether calls may be due sooner.
    pub(crate) fn start_fast_reports(&mut self, now: Duration) -> bool {
        !self.is_hub()
            && std::mem::replace(&mut self.fast_until, now + INTERVAL) < now + FAST_INTERVAL
    }

    /// Returns the next action for a contact that has no call in flight.
    pub(crate) fn next(&mut self, now: Duration, to: NodeId, macs: &mut Registry) -> Next {
        let Some(contact) = self.contacts.get(&to) else { return Next::Wait(now + INTERVAL) };
        if now < contact.not_before {
            return Next::Wait(contact.not_before);
        }
        let is_gateway = self.sharing.has_trunk(&contact.member.name);
        macs.share_vteps(to, is_gateway && self.reports.takes_vtep_macs(to));
        let (due, message) = (self.report_due(now, contact), macs.next(now, to));
        if message.is_none() && now < due {
            return Next::Wait(macs.due(to).filter(|at| *at > now).map_or(due, |at| at.min(due)));
        }
        self.contacts.entry(to).and_modify(|contact| contact.called = Some(now));
        Next::Call(message)
    }

    fn report_due(&self, now: Duration, contact: &Contact) -> Duration {
        let Some(called) = contact.called else { return now };
        if is_hub(&contact.member) && called < self.fast_until {
            return called + FAST_INTERVAL;
        }
        if self.reports_to(&contact.member) || contact.is_silenced || contact.unreachable.is_some()
        {
            return called + INTERVAL;
        }
        let age = self.reports.age(now, &contact.member).unwrap_or(PROBE_AFTER);
        (called + INTERVAL).max(now + PROBE_AFTER.saturating_sub(age))
    }

    /// Records the end of a call. `receipt` is `None` if the call was not answered.
    pub(crate) fn finish_call(
        &mut self,
        now: Duration,
        by: NodeId,
        receipt: Option<Receipt>,
        macs: &mut Registry,
    ) {
        if let Some(receipt) = receipt {
            macs.acknowledged(by, receipt);
        } else if let Some(contact) = self.contacts.get_mut(&by) {
            contact.not_before = now + RETRY_DELAY;
            contact.unreachable.get_or_insert(contact.called.unwrap_or(now));
            macs.failed(by);
        }
    }

    /// Records a report received directly from a member. Returns whether [`Self::revive`] must be called for it.
    pub(crate) fn record_report(
        &mut self,
        now: Duration,
        from: NodeId,
        report: Report,
        summary: Option<Roster>,
    ) -> bool {
        self.reports.record(now, from, report);
        let Some(contact) = self.contacts.get_mut(&from) else { return false };
        if let Some(summary) = summary.filter(|_| is_hub(&contact.member)) {
            self.reports.record_summary(now, from, summary);
        }
        contact.unreachable = None;
        contact.is_silenced
    }

    /// Returns this member's summary of the compute hosts, if it is a hub.
    pub(crate) fn host_summary(&mut self, now: Duration) -> Option<Roster> {
        self.is_hub().then(|| self.reports.host_summary(now, &self.members))
    }

    /// Whether a call to this member should request its host summary. Rate-limited, because MAC updates can cause a
    /// call every millisecond.
    pub(crate) fn wants_summary(&self, now: Duration, of: NodeId) -> bool {
        !self.is_hub() && self.reports.is_summary_due(now, of)
    }

    /// Withdraws a member's MACs until it reports again.
    pub(crate) fn silence(&mut self, member: NodeId, macs: &mut Registry) {
        self.contacts.entry(member).and_modify(|contact| contact.is_silenced = true);
        macs.silence(member);
    }

    /// Restores the MACs of a member that was silenced.
    pub(crate) fn revive(&mut self, member: NodeId, macs: &mut Registry) {
        self.contacts.entry(member).and_modify(|contact| contact.is_silenced = false);
        macs.unsilence(member);
    }

    /// Checks whether any member runs release 0.1.0, and withdraws the MACs of members that have stopped reporting.
    pub(crate) fn review(&mut self, now: Duration, macs: &mut Registry) {
        let has_old_release = self.reports.has_old_release(&self.members);
        if std::mem::replace(&mut self.has_old_release, has_old_release) != has_old_release {
            self.choose_contacts(macs);
        }
        // If this host itself has stalled, missing reports say nothing about the other members, so restart the silence
        // timer.
        if now >= std::mem::replace(&mut self.reviewed, now) + REVIEW + INTERVAL {
            self.listening_since = now;
        }
        // If all contacts fall silent together, the management network has failed. Keep their MACs, because a backup
        // forwarder announces them.
        let is_heard = |member| self.reports.age(now, member).is_some_and(|age| age < PROBE_AFTER);
        if self.contacts.len() > 1 && !self.contacts().any(is_heard) {
            self.listening_since = now;
        }
        if now < self.listening_since + SILENCE {
            return;
        }
        for (id, contact) in &mut self.contacts {
            // Withdraw an unreachable member's MACs even if a hub still gets its reports, because this host receives no
            // updates for them.
            let unreachable = contact.unreachable.map(|since| now.saturating_sub(since));
            if self.reports.age(now, &contact.member).max(unreachable) >= Some(SILENCE) {
                contact.is_silenced = true;
                macs.silence(*id);
            }
        }
    }

    /// Returns the newest report about another member, direct or from a hub's summary.
    pub(crate) fn report_of(&self, now: Duration, member: &Member) -> Option<ReceivedReport> {
        let is_me = self.me.as_ref().is_some_and(|me| me.id == member.id);
        self.reports.of(now, member).filter(|_| !is_me)
    }

    /// Returns the reports received directly from members, which include those of all hubs.
    pub(crate) fn direct_reports(&self) -> impl Iterator<Item = &Report> {
        self.reports.direct()
    }
}
