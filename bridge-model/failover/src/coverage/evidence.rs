//! Combines the members' reports into the known forwarding state of each host with a trunk.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::topology::Topology;
use bridge_model::types::Name;

use crate::Vids;

/// The hosts that one member knows to be running, each with the VLANs that it forwards, if those are known.
///
/// A member lists itself and the gateways that it hears on any path, so a witness learns of a gateway that has lost
/// only its management link.
pub type Sightings = BTreeMap<Name, Option<Vids>>;

/// One member's view of the hosts with a trunk. A host that is in neither field counts as down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The VLANs that each host forwards.
    pub forwarding: BTreeMap<Name, Vids>,
    /// The hosts that may be forwarding any VLAN of their trunks.
    pub unknown: BTreeSet<Name>,
}

impl Evidence {
    /// Combines the [fresh](super::FRESH) `reports` of members, including the observer's own. A host's report on itself
    /// overrides those of others.
    ///
    /// A host that no report mentions counts as down, unless the observer `may_be_cut_off` from it, for example in a
    /// minority partition.
    pub fn gather(
        site: &Topology,
        reports: &BTreeMap<Name, Sightings>,
        may_be_cut_off: bool,
    ) -> Self {
        let mut evidence = Self::default();
        for host in trunk_hosts(site) {
            let sources = reports.get(host).into_iter().chain(reports.values());
            let mut sightings = sources.filter_map(|report| report.get(host)).peekable();
            let is_running = sightings.peek().is_some() || reports.contains_key(host);
            if let Some(vids) = sightings.flatten().next() {
                evidence.forwarding.insert(host.clone(), vids.clone());
            } else if is_running || may_be_cut_off {
                evidence.unknown.insert(host.clone());
            }
        }
        evidence
    }
}

/// The hosts that have a trunk.
pub fn trunk_hosts(site: &Topology) -> BTreeSet<&Name> {
    let links = site.trunks.values().flat_map(|trunk| site.links_of_trunk(trunk));
    links.map(|link| &link.host).collect()
}
