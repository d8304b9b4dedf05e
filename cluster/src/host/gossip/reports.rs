//! What is known of the other members: from their own reports, and from the rosters of hubs.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::replicated::{LogVersion, Member, Members, NodeId};
use proto::cluster;

use super::is_hub;
use super::roster::{Roster, summarise};
use crate::host::{Heard, Report, SILENCE};

/// For how long a hub hands out the same roster. Making one takes a look at every member.
const ROSTER_REUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Default)]
pub(super) struct Reports {
    /// Each with the time of its arrival.
    direct: BTreeMap<NodeId, (Report, Duration)>,
    rosters: BTreeMap<NodeId, Roster>,
    own_roster: Option<(cluster::Roster, Duration)>,
}

impl Reports {
    pub(super) fn hear(&mut self, now: Duration, from: NodeId, report: Report) {
        self.direct.insert(from, (report, now));
    }

    pub(super) fn hear_roster(&mut self, now: Duration, hub: NodeId, roster: cluster::Roster) {
        self.rosters.insert(hub, Roster::new(now, roster));
    }

    pub(super) fn is_roster_due(&self, now: Duration, hub: NodeId) -> bool {
        self.rosters.get(&hub).is_none_or(|roster| now >= roster.received + ROSTER_REUSE)
    }

    pub(super) fn forget(&mut self, member: NodeId) {
        self.direct.remove(&member);
        self.rosters.remove(&member);
    }

    /// The reports that came from the members themselves.
    pub(super) fn direct(&self) -> impl Iterator<Item = &Report> {
        self.direct.values().map(|(report, _)| report)
    }

    /// Whether a member ran release 0.1.0 when it last reported, as that release does to everybody.
    pub(super) fn has_old_release(&self, members: &Members) -> bool {
        let mut old = self.direct.iter().filter(|(_, last)| last.0.log_version < LogVersion::V2);
        old.any(|(id, _)| members.get(*id).is_some())
    }

    fn first_hand(&self, now: Duration, member: NodeId) -> Option<(&Report, Duration)> {
        self.direct.get(&member).map(|(report, at)| (report, now.saturating_sub(*at)))
    }

    fn sources(&self, now: Duration, member: &Member) -> impl Iterator<Item = (&Report, Duration)> {
        let rosters = self.rosters.values().filter(|_| !is_hub(member));
        let relayed = rosters.filter_map(move |roster| roster.of(now, member.id));
        self.first_hand(now, member.id).into_iter().chain(relayed)
    }

    /// How long ago this host or a hub heard a member.
    pub(super) fn age(&self, now: Duration, member: &Member) -> Option<Duration> {
        self.sources(now, member).map(|(_, age)| age).min()
    }

    /// The newest word on a member.
    pub(super) fn of(&self, now: Duration, member: &Member) -> Option<Heard> {
        let (newest, age) = self.sources(now, member).min_by_key(|(_, age)| *age)?;
        // A roster may understate progress, which must not seem to be undone.
        let recent = self.sources(now, member).filter(|(_, age)| *age < SILENCE);
        let programmed =
            recent.map(|(report, _)| report.programmed).fold(newest.programmed, Ord::max);
        Some(Heard { report: Report { programmed, ..newest.clone() }, age })
    }

    /// This hub's roster.
    pub(super) fn roster(&mut self, now: Duration, members: &Members) -> cluster::Roster {
        let kept = self.own_roster.take().filter(|(_, made)| now < *made + ROSTER_REUSE);
        let roster = kept.unwrap_or_else(|| {
            let hosts = members.iter().filter(|member| !is_hub(member));
            (summarise(hosts.map(|host| (host.id, self.first_hand(now, host.id)))), now)
        });
        self.own_roster.insert(roster).0.clone()
    }
}
