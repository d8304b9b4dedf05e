//! Compiles the port tables.

use std::collections::BTreeMap;

use crate::compile::numbering::Numbering;
use crate::compile::output::PortTable;
use crate::compile::resolve::Local;
use crate::topology::StormLimits;
use crate::types::{InterfaceId, Name, PortId, SharedVec};

/// Updates the port table entries whose ID has a new name, and the entries of all previous and current `local_ports`
/// (ports other than peers).
pub(crate) fn update(
    local: &Local<'_>,
    numbering: &Numbering,
    old_names: &SharedVec<Name>,
    local_ports: &mut Vec<PortId>,
    ports: &mut SharedVec<PortTable>,
) {
    let mut by_name: BTreeMap<&Name, PortTable> = BTreeMap::new();
    for trunk in &local.trunks {
        let port = PortTable {
            name: trunk.trunk.name.clone(),
            interface: trunk.interface,
            storm: trunk.trunk.storm_control.port,
            storm_per_vid: Some(trunk.trunk.storm_control.per_vlan),
            mac_limit: trunk.trunk.mac_limit,
        };
        by_name.insert(&trunk.trunk.name, port);
    }
    for access in &local.accesses {
        let port = PortTable {
            name: access.port.name.clone(),
            interface: access.interface,
            storm: access.port.storm_control.port,
            storm_per_vid: None,
            mac_limit: access.port.mac_limit,
        };
        by_name.insert(&access.port.name, port);
    }
    for link in &local.underlay.links {
        by_name.insert(&link.port, port_without_limits(&link.port, link.interface));
    }
    // A tunnel peer has no interface, and neither has an ID whose port was removed.
    let unbound = |name: &Name| port_without_limits(name, InterfaceId::default());
    let names = numbering.port_names();
    let before = std::mem::replace(
        local_ports,
        by_name.keys().filter_map(|name| numbering.port_id(name)).collect(),
    );
    for at in
        names.changed(old_names).chain(before.iter().chain(&*local_ports).map(|id| id.index()))
    {
        let Some(name) = names.get(at) else { continue };
        let port = by_name.get(name).cloned().unwrap_or_else(|| unbound(name));
        if ports.get(at) != Some(&port) {
            ports.fill(at..at + 1, port);
        }
    }
    while ports.len() > names.len() {
        ports.remove_last();
    }
}

fn port_without_limits(name: &Name, interface: InterfaceId) -> PortTable {
    PortTable {
        name: name.clone(),
        interface,
        storm: StormLimits::default(),
        storm_per_vid: None,
        mac_limit: None,
    }
}
