//! Compiles the tables of VLANs in a switchover from or to this host.

use crate::compile::numbering::{BridgePortKey, Numbering};
use crate::compile::output::SwitchoverTable;
use crate::compile::resolve::{Local, LocalTrunk, bridge_domain};
use crate::topology::RedundancyMode;

/// Builds the switchover tables for the VLAN links being compiled.
pub(crate) fn build(local: &Local<'_>, numbering: &Numbering) -> Vec<SwitchoverTable> {
    let links = local.links.iter().filter(|(key, _)| key.inner_vid.is_none());
    let switchovers = links.filter_map(|(key, link)| {
        let role = local.df_roles.switchover_role(&key.gateway_bridge, key.vid)?;
        let carries = |one: &&LocalTrunk<'_>| {
            one.gateway.name == key.gateway_bridge && one.carried.contains(key.vid) && one.is_usable
        };
        let mut trunks = local.trunks.iter().filter(carries);
        let trunk = trunks.next()?;
        match (trunk.gateway.mode, trunk.lag) {
            (RedundancyMode::Lease, _) | (RedundancyMode::Mlag, Some(_)) => {}
            _ => return None,
        }
        if trunks.next().is_some() {
            // No switchover table if several local trunks carry the VLAN: each would receive the physical network's
            // flooded frames.
            return None;
        }
        let domain = bridge_domain(local, &link.bridge);
        Some(SwitchoverTable {
            fid: numbering.fid_of(&domain)?,
            bridge_port: numbering.bridge_port_id(&domain, &BridgePortKey::segment(key))?,
            segment: local.segment_id(key),
            gateway_bridge: key.gateway_bridge.clone(),
            interfaces: trunk.interfaces.clone(),
            port: numbering.port_id(&trunk.trunk.name)?,
            tpid: trunk.trunk.tpid,
            vid: key.vid,
            native: (trunk.trunk.native == Some(key.vid))
                .then(|| trunk.trunk.native_egress.unwrap_or_default()),
            role,
        })
    });
    switchovers.collect()
}
