//! A bridge port as planned by name, before IDs are assigned.

use std::sync::Arc;

use crate::compile::numbering::{Numbering, WantedVteps};
use crate::compile::output::{
    BridgePort, BridgePortRoute, PushTags, Redirect, Standby, TUNNEL_GROUP,
};
use crate::compile::resolve::{Local, LocalTrunk, Vteps};
use crate::topology::{LinkKey, MacPolicy, TrunkPort};
use crate::types::{BridgePortId, InterfaceId, Name, PeerId, SegmentId, VlanId, Vni};

/// A bridge port that a learning domain can currently send to.
#[derive(Debug)]
pub(super) struct PlannedPort {
    pub(super) egress: Egress,
    pub(super) split_horizon: u16,
    pub(super) segment: SegmentId,
    /// The port through which the bridge port is reached.
    pub(super) port: Name,
    pub(super) is_flooded_to: bool,
    pub(super) redirect: Redirect,
    pub(super) policy: MacPolicy,
    pub(super) standby: Option<Box<PlannedStandby>>,
}

impl PlannedPort {
    pub(super) fn new(egress: Egress, port: &Name) -> Self {
        let split_horizon = if matches!(egress, Egress::Tunnel { .. }) { TUNNEL_GROUP } else { 0 };
        let (segment, port) = (SegmentId::NONE, port.clone());
        Self {
            egress,
            split_horizon,
            segment,
            port,
            is_flooded_to: true,
            redirect: Redirect::Never,
            policy: MacPolicy::OPEN,
            standby: None,
        }
    }

    /// Plans the bridge port for a VLAN link on a local trunk. `group` is the link's split-horizon group.
    pub(super) fn by_trunk(
        local: &Local<'_>,
        trunk: &LocalTrunk<'_>,
        key: &LinkKey,
        group: u16,
    ) -> Self {
        let (interface, push) = (trunk.interface, push_tags(trunk.trunk, key));
        let mut planned =
            Self::new(Egress::Port { interface, vid: Some(key.vid), push }, &trunk.trunk.name);
        planned.is_flooded_to = trunk.floods.contains(key.vid);
        planned.segment = local.segment_id(key);
        if !trunk.gateway.has_segments() && !trunk.gateway.transits() {
            planned.split_horizon = group;
        }
        planned
    }

    pub(super) fn bridge_port(&self, numbering: &Numbering) -> Option<BridgePort> {
        let port = numbering.port_id(&self.port)?;
        let route = match self.egress {
            Egress::Port { interface, vid, push } => {
                BridgePortRoute::Port { interface, port, vid, push }
            }
            Egress::Tunnel { peer, vni } => BridgePortRoute::Tunnel { peer, vni },
            Egress::None => BridgePortRoute::Retired,
        };
        let Self { split_horizon, segment, redirect, policy, .. } = *self;
        Some(BridgePort { route, split_horizon, segment, redirect, policy })
    }

    /// Builds the standby entry for the bridge port with ID `id`, if it has one.
    pub(super) fn standby(&self, id: BridgePortId, numbering: &Numbering) -> Option<Standby> {
        let PlannedStandby { link, becomes, is_native } = self.standby.as_deref()?;
        let replacement = BridgePort { policy: self.policy, ..becomes.bridge_port(numbering)? };
        Some(Standby { link: link.clone(), id, replacement, is_native: *is_native })
    }
}

/// The bridge ports of a learning domain that lead to external VTEPs. They differ only in their peer.
#[derive(Debug)]
pub(super) struct PlannedVteps {
    /// Never empty.
    pub(super) list: Arc<Vteps>,
    pub(super) vni: Vni,
    pub(super) policy: MacPolicy,
}

impl PlannedVteps {
    pub(super) fn wanted(&self) -> WantedVteps<'_> {
        WantedVteps { keys: &self.list.keys, is_unlearned: !self.policy.learns() }
    }

    /// Stores each bridge port under its ID.
    pub(super) fn write(&self, ids: &[BridgePortId], bridge_ports: &mut [BridgePort]) {
        for (id, &peer) in ids.iter().zip(&self.list.peers) {
            bridge_ports[id.index()] = BridgePort {
                route: BridgePortRoute::Tunnel { peer, vni: self.vni },
                split_horizon: TUNNEL_GROUP,
                segment: SegmentId::NONE,
                redirect: Redirect::Never,
                policy: self.policy,
            };
        }
    }
}

/// The path to a bridge port.
#[derive(Clone, Copy, Debug)]
pub(super) enum Egress {
    Port { interface: InterfaceId, vid: Option<VlanId>, push: PushTags },
    Tunnel { peer: PeerId, vni: Vni },
    None,
}

/// The planned state of a bridge port after a fail-over.
#[derive(Debug)]
pub(super) struct PlannedStandby {
    pub(super) link: LinkKey,
    pub(super) becomes: PlannedPort,
    pub(super) is_native: bool,
}

impl PlannedStandby {
    pub(super) fn new(link: &LinkKey, becomes: PlannedPort) -> Self {
        Self { link: link.clone(), becomes, is_native: false }
    }
}

pub(super) fn push_tags(trunk: &TrunkPort, key: &LinkKey) -> PushTags {
    let tpid = trunk.tpid;
    match key.inner_vid {
        None if trunk.untagged_vid() == Some(key.vid) => PushTags::Native(tpid, key.vid),
        None => PushTags::One(tpid, key.vid),
        Some(inner) => PushTags::Two(tpid, key.vid, inner),
    }
}
