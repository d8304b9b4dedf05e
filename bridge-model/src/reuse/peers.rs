//! The revision that each other host is known to run.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::replicated::ClusterId;
use crate::types::{Name, Revision};

#[derive(Clone, Copy, Debug, Default)]
struct Evidence {
    in_tunnel: Option<(ClusterId, Revision)>,
    reported: Option<(ClusterId, Revision)>,
    /// The time of the last BFD update. Older status reports are ignored, because they may be from an earlier run of
    /// the host.
    since: Duration,
}

/// The site revision that each peer runs, from BFD packets and status reports. A peer's revision is discarded when its
/// tunnel goes down, because the host may return with an older disk.
#[derive(Clone, Debug, Default)]
pub struct PeerRevisions(BTreeMap<Name, Evidence>);

impl PeerRevisions {
    /// Records the revision in the BFD packets of `host`. `None` if they carry none, or the tunnel is down.
    pub fn record_bfd(&mut self, now: Duration, host: Name, runs: Option<(ClusterId, Revision)>) {
        self.0.insert(host, Evidence { in_tunnel: runs, reported: None, since: now });
    }

    /// Records a status report that arrived from `host`.
    pub fn record_report(
        &mut self,
        received_at: Duration,
        host: Name,
        runs: (ClusterId, Revision),
    ) {
        let evidence = self.0.entry(host).or_default();
        if received_at >= evidence.since {
            evidence.reported = Some(runs);
        }
    }

    /// The hosts whose BFD packets name a cluster other than `ours`, each with what it runs.
    pub(super) fn of_other_clusters(
        &self,
        ours: ClusterId,
    ) -> impl Iterator<Item = (&Name, (ClusterId, Revision))> {
        let all = self.0.iter().filter_map(|(host, evidence)| Some((host, evidence.in_tunnel?)));
        all.filter(move |(_, (cluster, _))| *cluster != ours)
    }

    /// The newest revision that `host` is known to run, or 0 if unknown.
    pub(super) fn of(&self, cluster: ClusterId, host: &Name) -> Revision {
        let all = self.0.get(host).into_iter().flat_map(|one| [one.in_tunnel, one.reported]);
        let ours = all.flatten().filter(|(of, _)| *of == cluster);
        ours.map(|(_, revision)| revision).max().unwrap_or_default()
    }
}
