//! The revision that each other host is known to run.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::replicated::ClusterId;
use crate::types::{Name, Revision};

#[derive(Clone, Copy, Debug, Default)]
struct Evidence {
    in_tunnel: Option<(ClusterId, Revision)>,
    reported: Option<(ClusterId, Revision)>,
    /// Earlier status reports may be from an earlier run of the host.
    since: Duration,
}

/// Evidence from BFD packets and status reports. It does not outlast the tunnel to a host, because the host may return
/// with an older disk.
#[derive(Clone, Debug, Default)]
pub struct PeerRevisions(BTreeMap<Name, Evidence>);

impl PeerRevisions {
    /// The BFD packets of `host` name this revision from now on. `None`: they name none, or the tunnel is down.
    pub fn tunnel(&mut self, now: Duration, host: Name, runs: Option<(ClusterId, Revision)>) {
        self.0.insert(host, Evidence { in_tunnel: runs, reported: None, since: now });
    }

    /// A status report of `host` arrived at `heard`.
    pub fn report(&mut self, heard: Duration, host: Name, runs: (ClusterId, Revision)) {
        let evidence = self.0.entry(host).or_default();
        if heard >= evidence.since {
            evidence.reported = Some(runs);
        }
    }

    /// Revision 0 if nothing is known.
    pub(super) fn of(&self, cluster: ClusterId, host: &Name) -> Revision {
        let all = self.0.get(host).into_iter().flat_map(|one| [one.in_tunnel, one.reported]);
        let ours = all.flatten().filter(|(of, _)| *of == cluster);
        ours.map(|(_, revision)| revision).max().unwrap_or_default()
    }
}
