//! Tracks the heartbeat paths and which of them are lost. Leases do not depend on this tracking: they use whichever
//! copy of a heartbeat arrives first.

mod duplicates;
pub mod notice;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use bridge_model::replicated::{Member, MemberRole, NodeId};
use bridge_model::topology::{IpFamily, Topology};

use crate::timing::Timing;
pub use duplicates::Duplicates;

/// A path between this member and another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Path {
    /// UDP through the kernel, to this cluster address of the other member.
    Cluster(SocketAddr),
    /// Host messages that the workers send over the underlay.
    Underlay,
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster(address) => address.fmt(f),
            Self::Underlay => f.write_str("underlay"),
        }
    }
}

/// The state of a path to a member that is heard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// Heartbeats arrive on this path, or it is too early to say.
    Up,
    /// Heartbeats arrive only on other paths.
    Lost,
}

/// The health of each heartbeat path to the members that are heard, keyed by member and path.
pub type PathView = BTreeMap<(NodeId, Path), Health>;

/// Returns the VTEP address at which `from` reaches `to`, if they share a tunnel zone.
pub fn underlay_address(site: &Topology, from: &Member, to: &Member) -> Option<IpAddr> {
    if from.id == to.id || [from.role, to.role].contains(&MemberRole::Witness) {
        return None;
    }
    let (here, there) = (site.hosts.get(&from.name)?, site.hosts.get(&to.name)?);
    let index = site.index();
    let is_shared = |zone: &&_| index.zones_of_host(&to.name).any(|other| other == *zone);
    index.zones_of_host(&from.name).filter(is_shared).find_map(|zone| {
        let only = site.tunnel_zones.get(zone)?.family;
        [IpFamily::V4, IpFamily::V6]
            .into_iter()
            .filter(|family| only.is_none_or(|only| only == *family))
            .find_map(|family| here.vtep.get(family).and(there.vtep.get(family)))
    })
}

#[derive(Clone, Copy, Debug)]
struct Record {
    /// Silence before this time does not count, because the path was not configured yet or the member was silent on all
    /// paths.
    since: Duration,
    heard: Option<Duration>,
}

type Records = BTreeMap<Path, Record>;

fn last_heard(records: &Records, select: impl Fn(Path) -> bool) -> Option<Duration> {
    records.iter().filter(|(path, _)| select(**path)).filter_map(|(_, record)| record.heard).max()
}

/// When each member was last heard on each path.
#[derive(Debug, Default)]
pub struct Paths(BTreeMap<NodeId, Records>);

impl Paths {
    /// Sets the paths on which heartbeats are expected.
    pub fn configure(&mut self, now: Duration, paths: BTreeSet<(NodeId, Path)>) {
        let old = std::mem::take(&mut self.0);
        for (member, path) in paths {
            let known = old.get(&member).and_then(|records| records.get(&path)).copied();
            let record = known.unwrap_or(Record { since: now, heard: None });
            self.0.entry(member).or_default().insert(path, record);
        }
    }

    /// Records an authentic heartbeat. An unknown source address, as behind NAT, counts as the member's first address.
    pub fn record_heartbeat(
        &mut self,
        now: Duration,
        member: NodeId,
        source: Path,
        timing: &Timing,
    ) {
        let Some(records) = self.0.get_mut(&member) else { return };
        if last_heard(records, |_| true).is_none_or(|heard| now > heard + timing.steady) {
            for record in records.values_mut() {
                record.since = now;
            }
        }
        let is_underlay = source == Path::Underlay;
        let alike =
            records.iter_mut().filter(|(path, _)| (**path == Path::Underlay) == is_underlay);
        if let Some((_, record)) = alike.min_by_key(|(path, _)| **path != source) {
            record.heard = Some(now);
        }
    }

    /// Whether heartbeats have just ceased on all cluster addresses while they continue on the underlay. Raft takes
    /// longer to notice.
    pub fn has_just_lost_cluster(&self, now: Duration, timing: &Timing) -> bool {
        let newest = |select: fn(Path) -> bool| {
            self.0.values().filter_map(|records| last_heard(records, select)).max()
        };
        newest(|path| path != Path::Underlay).is_some_and(|cluster| {
            newest(|path| path == Path::Underlay) > Some(cluster + timing.path_silent())
                && now < cluster + timing.path_lost()
        })
    }

    /// Returns the health of each path, omitting members that are silent on all paths. It also omits a cluster address
    /// that a member has never sent from while it uses another, because this member may not be on that network.
    pub fn view(&self, now: Duration, timing: &Timing) -> PathView {
        let mut view = PathView::new();
        for (member, records) in &self.0 {
            let heard = last_heard(records, |_| true).filter(|at| now <= *at + timing.steady);
            let Some(heard) = heard else { continue };
            let uses_an_address = last_heard(records, |path| path != Path::Underlay).is_some();
            for (path, record) in records {
                if *path == Path::Underlay || record.heard.is_some() || !uses_an_address {
                    let silent_since = record.since.max(record.heard.unwrap_or_default());
                    let is_lost = heard >= silent_since + timing.path_lost();
                    view.insert((*member, *path), if is_lost { Health::Lost } else { Health::Up });
                }
            }
        }
        view
    }
}
