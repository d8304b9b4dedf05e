//! Combines what members report into what is known of each host with a trunk.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::topology::Topology;
use bridge_model::types::Name;

use crate::Vids;

/// The hosts that one member knows to be running, each with the VLANs that it forwards, if those are known.
///
/// A member lists itself and the gateways that it hears on any path. So the witness learns of a gateway that has only
/// lost its management link.
pub type Sightings = BTreeMap<Name, Option<Vids>>;

/// What one member knows of the hosts with a trunk. A host that is in neither field counts as down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// What each host forwards.
    pub forwarding: BTreeMap<Name, Vids>,
    /// The hosts that may be forwarding any VLAN of their trunks.
    pub unknown: BTreeSet<Name>,
}

impl Evidence {
    /// Combines the [fresh](super::FRESH) `reports` of members, the observer's own included. A host's word on itself
    /// overrides that of others.
    ///
    /// A host that nobody has sighted counts as down, unless the observer `may_be_cut_off` from it,
    /// as one in a minority is.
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
