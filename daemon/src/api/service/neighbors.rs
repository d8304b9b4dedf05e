//! Lists the LLDP neighbours of the trunks.

use proto::v1;

use super::duration;
use crate::state::Shared;

/// Implements `ListNeighbors`.
pub(super) fn neighbors(shared: &Shared) -> v1::ListNeighborsResponse {
    let now = shared.now();
    let site = shared.site();
    let interfaces = shared.interfaces.all();
    let observed = shared.observed.lock();
    let neighbors = observed.neighbors.iter().map(|entry| {
        let interface = interfaces.get(entry.interface);
        let port = entry.port.as_ref().and_then(|name| {
            site.ports.iter().find(|port| port.name == *name).map(|port| port.object().to_string())
        });
        let lldp = &entry.neighbor;
        v1::Neighbor {
            port: port.unwrap_or_default(),
            interface: interface.map_or_default(|interface| interface.name.to_string()),
            chassis_id: lldp.chassis.text.clone(),
            port_id: lldp.port.text.clone(),
            port_description: lldp.port_description.clone().unwrap_or_default(),
            system_name: lldp.system_name.clone().unwrap_or_default(),
            system_description: lldp.system_description.clone().unwrap_or_default(),
            last_seen: Some(duration(now.saturating_sub(entry.last_seen))),
            ttl: Some(duration(lldp.time_to_live)),
            capabilities: lldp.capability_names().map(str::to_owned).collect(),
            management_addresses: lldp
                .management_addresses
                .iter()
                .map(ToString::to_string)
                .collect(),
            native_vid: lldp.native_vid.map(u32::from),
            max_frame_octets: lldp.max_frame_len.map(u32::from),
        }
    });
    v1::ListNeighborsResponse { neighbors: neighbors.collect() }
}
