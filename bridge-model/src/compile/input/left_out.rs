//! The parts of a site that a host does not run because they exceed one of its limits.

use std::collections::BTreeSet;
use std::fmt;

use super::site_queries::gateways_of;
use crate::text::abridge;
use crate::topology::{Topology, TrunkPort};
use crate::types::Name;

/// Maximum number of objects that a message names.
const MAX_NAMED: usize = 8;

/// The parts of the site that a host does not run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeftOut {
    /// Bridges, with their access ports and VLAN links.
    pub bridges: BTreeSet<Name>,
    /// Gateway bridges, with their trunks on this host.
    pub gateway_bridges: BTreeSet<Name>,
}

impl LeftOut {
    /// Whether the host runs everything.
    pub fn is_empty(&self) -> bool {
        self.bridges.is_empty() && self.gateway_bridges.is_empty()
    }

    /// Whether a trunk is left out.
    pub fn has_trunk(&self, trunk: &TrunkPort) -> bool {
        self.gateway_bridges.contains(&trunk.gateway_bridge)
    }

    /// Whether a bridge is left out that has a VLAN link to a gateway bridge running on `host`.
    pub fn has_linked_bridge(&self, site: &Topology, host: &Name) -> bool {
        let (index, gateways) = (site.index(), gateways_of(site, host));
        let links = self.bridges.iter().flat_map(|bridge| index.links_of_bridge(bridge));
        let mut linked = links.map(|link| &link.gateway_bridge);
        linked.any(|gateway| gateways.contains(gateway) && !self.gateway_bridges.contains(gateway))
    }

    /// Adds the gateway bridges that have a trunk on `host` in the `refused` site but not in the `running` one.
    pub fn add_refused(&mut self, refused: &Topology, running: &Topology, host: &Name) {
        let missing = &gateways_of(refused, host) - &gateways_of(running, host);
        self.gateway_bridges.extend(missing.into_iter().cloned());
    }
}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gateways = self.gateway_bridges.iter().map(|name| format!("gatewayBridges/{name}"));
        let bridges = self.bridges.iter().map(|name| format!("bridges/{name}"));
        f.write_str(&abridge(gateways.chain(bridges), MAX_NAMED))
    }
}
