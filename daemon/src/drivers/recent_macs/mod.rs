//! Fills [`RecentMacs`] from this host's MAC table, from the other gateways, and from the last run.

mod file;
mod format;
mod siblings;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::topology::Topology;
use bridge_model::types::{MacAddr, Name};
use cluster::host::Cluster;
use cluster::inbox::Inbox;
use failover::announce::{MacSide, RecentMac, RecentMacs};
use failover::{Host, trunk_hosts};
use parking_lot::MutexGuard;
use proto::v1;
use tokio::sync::{Notify, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::state::{Shared, SiteView};

/// Minimum time between two scans of the MAC table. Each table entry adds `SCAN_PER_ENTRY`.
const SCAN: Duration = Duration::from_secs(1);
const SCAN_PER_ENTRY: Duration = Duration::from_micros(100);
/// Timeout for loading the file of recent MACs.
const LOAD: Duration = Duration::from_secs(5);
/// Maximum number of MACs that [`list`] returns. They must fit one message.
const LISTED: usize = 1 << 14;
/// Buckets of the MAC table that are read under one lock.
const BUCKETS: u64 = 512;

/// MACs from the file and from other gateways, queued until the next scan.
#[derive(Default)]
struct Arrivals {
    macs: Inbox<Vec<RecentMac>>,
    /// Starts that scan early: a takeover must not announce what a sibling's list has outdated.
    due: Notify,
}

impl Arrivals {
    fn put(&self, macs: Vec<RecentMac>) {
        self.macs.put(macs);
        self.due.notify_one();
    }
}

/// Keeps the list of recent MACs up to date until the current runtime ends, and saves it in the folder `state`.
///
/// # Errors
/// The writer thread cannot be spawned.
pub fn start(shared: &Arc<Shared>, cluster: &Cluster, state: &Path) -> io::Result<()> {
    let (shared, arrivals) = (Arc::clone(shared), Arc::<Arrivals>::default());
    let (load, loaded) = oneshot::channel();
    let copies = file::spawn(state, shared.clock, load)?;
    tokio::spawn(siblings::follow(Arc::clone(&shared), cluster.clone(), Arc::clone(&arrivals)));
    tokio::spawn(async move {
        // Load the saved MACs before the first scan, because a takeover can come within a second of startup and needs
        // them.
        if let Ok(Ok(macs)) = timeout(LOAD, loaded).await {
            arrivals.put(macs);
        }
        loop {
            let (host, queued) = (Arc::clone(&shared), Arc::clone(&arrivals));
            if let Ok(recent) = spawn_blocking(move || refresh(&host, &queued)).await {
                // If the writer thread is busy, skip this list: a later one will be written instead.
                drop(copies.try_send(recent));
            }
            let entries = shared.learning.lock().learner.statistics().entries;
            let pause = SCAN + SCAN_PER_ENTRY * u32::try_from(entries).unwrap_or(u32::MAX);
            _ = timeout(pause.min(RecentMacs::LIFETIME / 2), arrivals.due.notified()).await;
        }
    });
    Ok(())
}

/// Lists the recent MACs, with those learned since the last scan.
pub fn list(shared: &Shared) -> v1::ListMacsResponse {
    let (site, known) = (shared.site(), Arc::clone(&shared.recent_macs.lock()));
    let recent = known.merged(shared.now(), &site.topology, scan(shared));
    let newest = recent.entries().get(..LISTED).unwrap_or(recent.entries());
    let list = format::encode(newest, shared.now());
    v1::ListMacsResponse { revision: site.revision.0, ..list }
}

/// Returns the other hosts that have a trunk in the same gateway bridge as a trunk of `host`.
fn siblings<'a>(site: &'a Topology, host: &Name) -> BTreeSet<&'a Name> {
    let hosts = |trunk| site.links_of_trunk(trunk).iter().map(|link| &link.host);
    let own = site.trunks.values().filter(|trunk| hosts(*trunk).any(|one| one == host));
    let gateways: BTreeSet<&Name> = own.map(|trunk| &trunk.gateway_bridge).collect();
    let shared = site.trunks.values().filter(|trunk| gateways.contains(&trunk.gateway_bridge));
    shared.flat_map(hosts).filter(|one| *one != host).collect()
}

/// Rebuilds the list of recent MACs. A host without siblings adds none, but lets the others expire: a takeover from a
/// sibling that has just left the site still announces them.
fn refresh(shared: &Shared, arrivals: &Arrivals) -> Arc<RecentMacs> {
    let site = shared.site();
    let mut seen = arrivals.macs.take().concat();
    if !siblings(&site.topology, &site.view.host).is_empty() {
        seen.extend(scan(shared));
    }
    let known = Arc::clone(&shared.recent_macs.lock());
    let recent = Arc::new(known.merged(shared.now(), &site.topology, seen));
    *shared.recent_macs.lock() = Arc::clone(&recent);
    recent
}

fn scan(shared: &Shared) -> Vec<RecentMac> {
    let expires = shared.now() + RecentMacs::LIFETIME;
    let (mut seen, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next.filter(|_| seen.len() < RecentMacs::CAPACITY) {
        let site = shared.site();
        let SiteView { topology, numbering, epoch, view, .. } = &*site;
        let learning = shared.learning.lock();
        // Skip the entries if the learner's epoch differs from the site's: their fids and bridge port IDs could resolve
        // to another bridge.
        let is_current = learning.learner.epoch() == Some(*epoch);
        let (entries, rest) =
            learning.learner.entries_in(from, BUCKETS, |entry| is_current && !entry.is_static);
        let entries = entries.into_iter().filter_map(|entry| {
            let mac = MacAddr::from_u64(entry.mac).try_into().ok()?;
            Some((
                entry,
                mac,
                learning.learner.announced_at(entry.fid, mac) == Some(entry.bridge_port),
            ))
        });
        let entries: Vec<_> = entries.collect();
        MutexGuard::unlock_fair(learning);
        let gateways = trunk_hosts(topology);
        seen.extend(entries.into_iter().filter_map(|(entry, mac, is_shared)| {
            let location = numbering
                .locate(entry.fid, entry.bridge_port)
                .filter(|at| RecentMacs::covers(topology, &at.owner))?;
            let mut side = MacSide::of(&location, &gateways);
            if is_shared {
                side = side.as_shared(Host { topology, view }, &location.owner);
            }
            Some(RecentMac { bridge: location.owner, mac, side, expires })
        }));
        next = rest;
    }
    seen
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing;

    #[test]
    fn list_outlasts_the_trunk_of_the_last_sibling() {
        let site =
            "hosts: [{name: gw-a}]\nbridges: [{name: web, vni: 5001}]\ngatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]";
        let (shared, arrivals) = (testing::shared(site, &["eth1"]), Arrivals::default());
        let vm = RecentMac {
            bridge: "web".parse().unwrap(),
            mac: MacAddr::from_u64(1).try_into().unwrap(),
            side: MacSide::Overlay,
            expires: Duration::MAX,
        };
        arrivals.put(vec![vm.clone()]);

        refresh(&shared, &arrivals);

        assert_eq!(refresh(&shared, &arrivals).entries(), [vm]);
    }
}
