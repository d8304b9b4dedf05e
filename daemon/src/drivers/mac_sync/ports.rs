//! The ports of this host that are in a learning domain, and so may have stations.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::compile::MemberRoute;
use bridge_model::types::Name;

use crate::state::SiteView;

#[derive(Debug)]
pub(super) struct UsedPorts {
    site: Arc<SiteView>,
    /// How many members lead to each port, by its number.
    uses: BTreeMap<usize, usize>,
}

fn ports_of(site: &SiteView, fid: usize) -> impl Iterator<Item = usize> {
    let members = site.tables.fids.get(fid).into_iter().flat_map(|table| &table.members);
    members.filter_map(|member| match member.route {
        MemberRoute::Port { port, .. } => Some(port.index()),
        MemberRoute::Retired | MemberRoute::Tunnel { .. } => None,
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

    /// Follows another image, and returns the ports that are no longer used.
    pub(super) fn follow(&mut self, new: &Arc<SiteView>) -> Vec<Name> {
        let old = std::mem::replace(&mut self.site, Arc::clone(new));
        // A number may stand for another port now.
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
