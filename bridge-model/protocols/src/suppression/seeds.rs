//! The addresses that the site gives to static MACs (rule S8).

use bridge_model::topology::Topology;
use bridge_model::types::{Fid, MacAddr, Name};

use super::{Cache, Key};

/// One address of a static MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Seeded {
    pub(super) key: Key,
    pub(super) mac: MacAddr,
    /// `None` until the owner tells.
    pub(super) is_router: Option<bool>,
}

/// The seeded addresses of one host, sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Seeds(Vec<Seeded>);

impl Seeds {
    /// Those of the bridges with `neighborSuppression` for which `fid` has a learning domain. An address
    /// of several MACs, such as that of a VRRP group, is left to be learned.
    pub fn of_site(site: &Topology, fid: impl Fn(&Name) -> Option<Fid>) -> Self {
        let mut all = Vec::new();
        for entry in site.static_macs.values().filter(|entry| !entry.seed.addresses.is_empty()) {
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

    /// Those that `other` does not have, or has differently.
    pub(super) fn missing_from<'s>(&'s self, other: &'s Self) -> impl Iterator<Item = &'s Seeded> {
        let mut theirs = other.0.iter().peekable();
        self.0.iter().filter(move |seed| {
            while theirs.next_if(|their| their.key < seed.key).is_some() {}
            theirs.peek() != Some(seed)
        })
    }
}
