//! Tables for VLANs in a switchover between hosts, used to avoid losing frames.

use super::fids::bridge_domain;
use super::local::{Local, LocalTrunk};
use super::{BridgePortKey, Numbering};
use crate::topology::{NativeEgress, RedundancyMode};
use crate::types::{BridgePortId, Fid, InterfaceId, Name, PortId, SegmentId, Tpid, VlanId};

/// This host's role in the switchover of a VLAN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SwitchoverRole {
    /// This host was the DF until the switchover.
    OldDf,
    /// This host is about to become the DF, and as the backup has been receiving all of the VLAN's flooded frames.
    PendingDf,
    /// This host has become the DF and is forwarding.
    NewDf,
}

/// A VLAN in a switchover from or to this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SwitchoverTable {
    /// The learning domain that the VLAN is linked to.
    pub fid: Fid,
    /// The bridge port of the VLAN's segment.
    pub bridge_port: BridgePortId,
    /// The ID that marks the segment in tunnels.
    pub segment: SegmentId,
    /// The VLAN's gateway bridge.
    pub gateway_bridge: Name,
    /// The interfaces of the only local trunk that carries the VLAN; several for a LAG.
    pub interfaces: Vec<InterfaceId>,
    /// The port of that trunk.
    pub port: PortId,
    /// The TPID of the VLAN's frames on the trunk.
    pub tpid: Tpid,
    /// The VID of the VLAN's frames on the trunk.
    pub vid: VlanId,
    /// The egress mode if this is the trunk's native VLAN, whose frames may arrive untagged.
    pub native: Option<NativeEgress>,
    /// This host's role in the switchover.
    pub role: SwitchoverRole,
}

/// Builds the switchover tables for the VLAN links being compiled.
pub(super) fn build(local: &Local<'_>, numbering: &Numbering) -> Vec<SwitchoverTable> {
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
            // With several trunks, each would receive the physical network's flooded frames.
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
