//! The changes that a fail-over makes to a learning domain. The tables hold them in advance, so a fail-over needs no
//! compile (redundancy rule 2).

use std::collections::BTreeMap;

use super::bridge_ports::{BridgePort, BridgePortRoute};
use crate::topology::{LinkKey, VlanSet};
use crate::types::{BridgePortId, Name};

/// The replacement for a bridge port when the DF of a VLAN fails.
///
/// On the backup, the bridge port becomes a trunk that accepts and floods the VLAN's frames, or is retired in favour of
/// such trunks. On any other host, the DF too, it becomes the tunnel to the backup and is not flooded to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standby {
    /// The VLAN link whose fail-over activates this entry.
    pub link: LinkKey,
    /// The ID of the bridge port to replace.
    pub id: BridgePortId,
    /// The replacement, which keeps the same MAC policy.
    pub replacement: BridgePort,
    /// Whether the VLAN is the trunk's native VLAN.
    pub is_native: bool,
}

/// The VIDs whose [`Standby`] entries are in force, by gateway bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailedOver {
    /// VIDs that this host has taken over. Only these start forwarding on a local trunk.
    pub taken: BTreeMap<Name, VlanSet>,
    /// VIDs that another host has taken over.
    pub rerouted: BTreeMap<Name, VlanSet>,
}

impl FailedOver {
    /// Whether no entry is in force.
    pub fn is_empty(&self) -> bool {
        self.taken.is_empty() && self.rerouted.is_empty()
    }

    /// Whether `standby` is in force.
    pub fn covers(&self, standby: &Standby) -> bool {
        let vids = match standby.replacement.route {
            BridgePortRoute::Tunnel { .. } => &self.rerouted,
            BridgePortRoute::Port { .. } | BridgePortRoute::Retired => &self.taken,
        };
        vids.get(&standby.link.gateway_bridge).is_some_and(|vids| vids.contains(standby.link.vid))
    }
}
