//! The learning domains of one host that learn IP addresses, for `neighborSuppression` or for EVPN, kept up to date by the changes of its tables.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::compile::{FidTable, Numbering, Tables};
use bridge_model::topology::{StaticKey, StaticMac, Topology};
use bridge_model::types::{Fid, SharedMap, SharedVec};

use super::{Seeds, StandbyVlans};

/// The site settings that a [`Cache`](super::Cache) needs.
#[derive(Debug, Default)]
pub struct Domains {
    /// The ageing time of each domain.
    pub ageing: SharedMap<Fid, Duration>,
    /// The domains among them that answer no request.
    pub snooping: SharedMap<Fid, ()>,
    /// The IP addresses of the domains' static MACs.
    pub seeds: Seeds,
    /// The domains' VLANs for which this host is the backup.
    pub standby: StandbyVlans,
    fids: SharedVec<FidTable>,
    static_macs: SharedMap<StaticKey, StaticMac>,
}

impl Domains {
    /// Collects the domains with suppression from a site and its tables.
    pub fn of(site: &Topology, tables: &Tables, numbering: &Numbering) -> Self {
        let mut domains = Self::default();
        domains.follow(site, tables, numbering);
        domains
    }

    /// Updates the domains incrementally for a new site and its tables.
    pub fn follow(&mut self, site: &Topology, tables: &Tables, numbering: &Numbering) {
        let mut stale = BTreeSet::new();
        for fid in tables.fids.changed(&self.fids).flat_map(u16::try_from).map(Fid) {
            let table = tables.fids.get(fid.index());
            if table.is_some_and(|table| table.snoops) {
                self.snooping.insert(fid, ());
            } else {
                self.snooping.remove(&fid);
            }
            if let Some(table) = table.filter(|table| table.suppress || table.snoops) {
                self.ageing.insert(fid, table.ageing);
                stale.insert(fid);
            } else if self.ageing.remove(&fid).is_some() {
                stale.insert(fid);
            }
        }
        for (key, ..) in self.static_macs.diff(&site.static_macs) {
            stale.extend(numbering.fid_of_bridge(&key.bridge, None));
        }
        self.standby.update(&stale, &self.fids, tables);
        self.seeds.update(&stale, site, numbering);
        (self.fids, self.static_macs) = (tables.fids.clone(), site.static_macs.clone());
    }
}
