//! Collects what this host knows about MACs, for a round of announcements.

use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::types::{BridgePortId, Fid, MacAddr};
use failover::announce::{KnownMac, KnownMacs, Place};
use fwd::mac::EntryView;
use parking_lot::MutexGuard;

use crate::state::{Shared, SiteView};

/// Buckets of the MAC table that are read under one lock.
const BUCKETS: u64 = 4096;

/// Returns the MACs of these learning domains: those of the table, the restored ones, and the recent ones that the
/// table lacks.
pub(super) fn known_macs(shared: &Shared, site: &SiteView, fids: &BTreeSet<Fid>) -> KnownMacs {
    let (mut entries, mut next): (Vec<EntryView>, _) = (Vec::new(), Some(0));
    while let Some(from) = next.filter(|_| !fids.is_empty()) {
        let learning = shared.learning.lock();
        let (page, rest) = learning
            .learner
            .entries_in(from, BUCKETS, |entry| fids.contains(&entry.fid) && !entry.is_expired());
        MutexGuard::unlock_fair(learning);
        entries.extend(page);
        next = rest;
    }
    entries.sort_by_key(|entry| entry.idle_steps);
    let mut macs = KnownMacs::new();
    let mut add = |entry: EntryView, place: fn(BridgePortId) -> Place| {
        if let Ok(mac) = MacAddr::from_u64(entry.mac).try_into() {
            let place = place(entry.bridge_port);
            macs.entry(entry.fid).or_default().push(KnownMac { mac, place });
        }
    };
    for entry in entries {
        add(entry, Place::Port);
    }
    let learning = shared.learning.lock();
    for entry in learning.learner.unconfirmed_entries().filter(|one| fids.contains(&one.fid)) {
        add(entry, Place::Restored);
    }
    MutexGuard::unlock_fair(learning);
    let recent = Arc::clone(&shared.recent_macs.lock());
    let recent = recent.entries().iter().filter_map(|one| {
        let fid =
            site.numbering.fid_of_bridge(&one.bridge, None).filter(|fid| fids.contains(fid))?;
        Some((fid, KnownMac { mac: one.mac, place: Place::Recent(one.side) }))
    });
    let mut recent: Vec<_> = recent.collect();
    let learning = shared.learning.lock();
    recent.retain(|(fid, known)| learning.learner.get(*fid, known.mac).is_none());
    drop(learning);
    for (fid, known) in recent {
        macs.entry(fid).or_default().push(known);
    }
    macs
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bridge_model::compile::{BridgePortKey, Domain};

    use super::*;
    use crate::state::testing;

    const SITE: &str = "
hosts: [{name: gw-a}]
bridges: [{name: blue}]
accessPorts: [{name: p1, bridge: blue, host: gw-a, interface: vm1}]";

    #[test]
    fn restored_mac_is_known_as_such() {
        let shared = testing::shared(SITE, &["vm1"]);
        let (site, domain) = (shared.site(), Domain::Bridge("blue".parse().unwrap()));
        let key = BridgePortKey::Access("p1".parse().unwrap());
        let fid = site.numbering.fid_of(&domain).unwrap();
        let port = site.numbering.bridge_port_id(&domain, &key).unwrap();
        let mac = MacAddr::from_u64(0x0200_0000_0001).try_into().unwrap();
        shared.learning.lock().learner.restore(fid, mac, port, Duration::ZERO);

        let expected = [(fid, vec![KnownMac { mac, place: Place::Restored(port) }])].into();
        assert_eq!(known_macs(&shared, &site, &[fid].into()), expected);
    }
}
