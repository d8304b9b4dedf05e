//! Tables for VLANs in a switchover between hosts, used to avoid losing frames.

use crate::topology::NativeEgress;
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
