//! The actions for reserved destination addresses.

use wire::reserved::ReservedClass;

use crate::catalog::reason::{DropReason, PuntReason};
use crate::topology::VlanSet;
use crate::types::{InterfaceId, PortId};

/// The action for each reserved destination on one interface (forwarding rules section 5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservedTable {
    /// The actions for 01:80:c2:00:00:00 to :0f, indexed by last byte. A frame to :00 or :08 that would be consumed or
    /// relayed and is tagged with a VID other than 0 is [`DropReason::BpduTagged`].
    pub link_local: [ReservedAction; 16],
    /// The actions for 01:80:c2:00:00:20 to :2f, indexed by the low nibble of the last byte.
    pub registration: [ReservedAction; 16],
    /// The action for PVST+ frames: 01:00:0c:cc:cc:cd with SNAP protocol 0x010b.
    pub pvst: ReservedAction,
    /// The action for all other vendor-specific control addresses (see `wire::reserved`).
    pub vendor: ReservedAction,
    /// The action for loop probes, from this cluster or another.
    pub probe: ReservedAction,
    /// The targets of [`ReservedAction::Relay`]: the other trunks of the gateway bridge.
    pub relay: Vec<Relay>,
}

/// A trunk that control frames are passed on to, byte for byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// The egress interface.
    pub interface: InterfaceId,
    /// The port that the frame is counted for.
    pub port: PortId,
    /// VIDs that this trunk carries: a tagged per-VLAN BPDU goes only where its VLAN goes.
    pub vids: VlanSet,
}

impl ReservedTable {
    /// The action for a class of destinations.
    pub fn action(&self, class: ReservedClass) -> ReservedAction {
        let at = |table: &[ReservedAction; 16], low: u8| table[usize::from(low & 0x0f)];
        match class {
            ReservedClass::LinkLocal(low) => at(&self.link_local, low),
            ReservedClass::Registration(low) => at(&self.registration, low),
            ReservedClass::Pvst => self.pvst,
            ReservedClass::Vendor => self.vendor,
            ReservedClass::Probe => self.probe,
        }
    }
}

/// The action for a frame to a reserved destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReservedAction {
    /// Dropped.
    Drop(DropReason),
    /// Taken by the control plane.
    Consume(PuntReason),
    /// Relayed unchanged to the other trunks, ahead of data. With a reason, the control plane also gets a copy, even if
    /// there is no trunk to relay to ([`DropReason::BpduNoRelay`]). A frame tagged with a VID other than 0 goes only to
    /// trunks that carry the VID.
    Relay(Option<PuntReason>),
}
