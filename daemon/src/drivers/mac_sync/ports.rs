//! Tracks which of this host's ports are in a learning domain, and so may have MACs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::compile::BridgePortRoute;
use bridge_model::types::Name;

use crate::state::SiteView;

#[derive(Debug)]
pub(super) struct UsedPorts {
    site: Arc<SiteView>,
    /// Number of bridge ports on each port, by port index.
    uses: BTreeMap<usize, usize>,
}

fn ports_of(site: &SiteView, fid: usize) -> impl Iterator<Item = usize> {
    let bridge_ports = site.tables.fids.get(fid).into_iter().flat_map(|table| &table.bridge_ports);
    bridge_ports.filter_map(|bridge_port| match bridge_port.route {
        BridgePortRoute::Port { port, .. } => Some(port.index()),
        BridgePortRoute::Retired | BridgePortRoute::Tunnel { .. } => None,
    })
}

/// Whether a bridge port that led into a tunnel is now on a port of this host. Only a segment keeps its ID, and so its
/// MACs, across such a change.
pub(super) fn has_gained_segment(old: &SiteView, new: &SiteView) -> bool {
    new.tables.fids.changed(&old.tables.fids).any(|fid| {
        let [before, after] = [old, new].map(|site| {
            site.tables.fids.get(fid).into_iter().flat_map(|table| &table.bridge_ports)
        });
        before.zip(after).any(|(before, after)| {
            matches!(before.route, BridgePortRoute::Tunnel { .. })
                && matches!(after.route, BridgePortRoute::Port { .. })
        })
    })
}

impl UsedPorts {
    pub(super) fn new(site: Arc<SiteView>) -> Self {
        let mut uses = BTreeMap::new();
        for port in (0..site.tables.fids.len()).flat_map(|fid| ports_of(&site, fid)) {
            *uses.entry(port).or_default() += 1;
        }
        Self { site, uses }
    }

    /// Switches to a new image, and returns the ports that are no longer used.
    pub(super) fn follow(&mut self, new: &Arc<SiteView>) -> Vec<Name> {
        let old = std::mem::replace(&mut self.site, Arc::clone(new));
        // A port index may have been reused for another port.
        let edited = new.tables.ports.changed(&old.tables.ports);
        let mut doubtful: BTreeSet<usize> = edited.filter(|port| self.is_used(*port)).collect();
        for fid in new.tables.fids.changed(&old.tables.fids) {
            for port in ports_of(new, fid) {
                *self.uses.entry(port).or_default() += 1;
            }
            for port in ports_of(&old, fid) {
                self.uses.entry(port).and_modify(|uses| *uses -= 1);
                doubtful.insert(port);
            }
        }
        let names = doubtful.into_iter().filter_map(|port| Some(&old.tables.ports.get(port)?.name));
        let stays = |name| new.numbering.port_id(name).is_some_and(|id| self.is_used(id.index()));
        names.filter(|name| !stays(*name)).cloned().collect()
    }

    fn is_used(&self, port: usize) -> bool {
        self.uses.get(&port).is_some_and(|uses| *uses > 0)
    }
}
