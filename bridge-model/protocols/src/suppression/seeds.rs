//! The addresses that the site gives to static MACs (rule S8).

use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::compile::Numbering;
use bridge_model::topology::{StaticMac, Topology};
use bridge_model::types::{Fid, MacAddr, Name};

use super::{Cache, Key};

/// One address of a static MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seeded {
    pub(super) key: Key,
    pub(super) mac: MacAddr,
    /// Whether the owner is a router; `None` until the owner reports it.
    pub(super) is_router: Option<bool>,
}

/// The seeded addresses of one host, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds(Arc<[Seeded]>);

impl Seeds {
    /// Collects the seeds of the bridges with `neighborSuppression` for which `fid` returns a learning domain. An
    /// address of several MACs, such as that of a VRRP group, is left to be learned.
    pub fn of_site(site: &Topology, fid: impl Fn(&Name) -> Option<Fid>) -> Self {
        Self::of_macs(site, site.static_macs.values(), fid)
    }

    /// Reloads the seeds of the `stale` domains from `site`.
    pub(super) fn update(&mut self, stale: &BTreeSet<Fid>, site: &Topology, numbering: &Numbering) {
        let fid_of = |bridge: &Name| numbering.fid_of_bridge(bridge, None);
        let bridges = stale.iter().filter_map(|fid| {
            Some(numbering.domain_of(*fid)?.0.owner()).filter(|owner| fid_of(owner) == Some(*fid))
        });
        let fresh = Self::of_macs(site, bridges.flat_map(|bridge| site.statics_of(bridge)), fid_of);
        if stale.iter().flat_map(|fid| self.of_domain(*fid)).eq(fresh.0.iter()) {
            return;
        }
        if self.0.len() == Cache::CAPACITY {
            // The seed list was full, so rebuild it from the whole site: seeds of other domains that were left out may
            // fit now.
            *self = Self::of_site(site, fid_of);
            return;
        }
        let kept = self.0.iter().filter(|seed| !stale.contains(&seed.key.fid));
        let mut all: Vec<Seeded> = kept.chain(fresh.0.iter()).copied().collect();
        all.sort_by_key(|seed| seed.key);
        all.truncate(Cache::CAPACITY);
        self.0 = all.into();
    }

    fn of_domain(&self, fid: Fid) -> impl Iterator<Item = &Seeded> {
        let first = self.0.partition_point(|seed| seed.key.fid < fid);
        self.0.iter().skip(first).take_while(move |seed| seed.key.fid == fid)
    }

    fn of_macs<'s>(
        site: &Topology,
        macs: impl Iterator<Item = &'s StaticMac>,
        fid: impl Fn(&Name) -> Option<Fid>,
    ) -> Self {
        let mut all = Vec::new();
        for entry in macs.filter(|entry| !entry.seed.addresses.is_empty()) {
            let bridge = site.bridges.get(&entry.key.bridge);
            let bridge = bridge.filter(|bridge| bridge.neighbor_suppression);
            let Some(fid) = bridge.and_then(|bridge| fid(&bridge.name)) else { continue };
            all.extend(entry.seed.addresses.iter().map(|&ip| Seeded {
                key: Key { fid, ip },
                mac: entry.key.mac.get(),
                is_router: if ip.is_ipv4() { Some(false) } else { entry.seed.router },
            }));
        }
        all.sort_unstable_by_key(|seed| seed.key);
        let unique = all.chunk_by(|a, b| a.key == b.key).filter(|same| same.len() == 1).flatten();
        Self(unique.copied().take(Cache::CAPACITY).collect())
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.0.binary_search_by_key(&key, |seed| seed.key).is_ok()
    }

    /// Returns the seeds that `other` lacks or has with different values.
    pub(super) fn missing_from<'s>(&'s self, other: &'s Self) -> impl Iterator<Item = &'s Seeded> {
        let mut theirs = other.0.iter().peekable();
        let ours: &[Seeded] = if Arc::ptr_eq(&self.0, &other.0) { &[] } else { &self.0 };
        ours.iter().filter(move |seed| {
            while theirs.next_if(|their| their.key < seed.key).is_some() {}
            theirs.peek() != Some(seed)
        })
    }
}
