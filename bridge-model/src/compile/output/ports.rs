//! The tables of ports, with their limits, LAGs, mirrors and pseudowires.

use crate::lacp::GroupConfig;
use crate::topology::{Direction, MacLimit, StormLimits};
use crate::types::{InterfaceId, Name, PeerId, PortId};

/// A port: the unit that has a name, counters and limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTable {
    /// The port's name in the topology.
    pub name: Name,
    /// The interface that the port is bound to. Unused for a tunnel peer, which has paths instead.
    pub interface: InterfaceId,
    /// Limits on flooded traffic that arrives here, for the whole port.
    pub storm: StormLimits,
    /// Limits on flooded traffic for each VID separately; `None` unless the port is a trunk.
    pub storm_per_vid: Option<StormLimits>,
    /// Maximum number of MACs learned on the port, over all its VIDs.
    pub mac_limit: Option<MacLimit>,
}

/// A LAG of this host's interfaces. LACP, not the tables, decides which members carry data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LagTable {
    /// The LAG's name in the topology.
    pub name: Name,
    /// The port that counts LACPDUs: the trunk if it is up, or else the first underlay link.
    pub port: PortId,
    /// Whether other hosts also have links in the LAG. If so, any host sends known unicast to it, but only the DF
    /// floods.
    pub is_shared: bool,
    /// The configuration of the LACP state machines, including the members.
    pub config: GroupConfig,
}

impl LagTable {
    /// The interfaces of the LAG members.
    pub fn interfaces(&self) -> impl Iterator<Item = InterfaceId> {
        self.config.members.iter().map(|member| member.interface)
    }
}

/// A port whose frames are copied to an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorTable {
    pub port: PortId,
    /// The direction of the frames to copy.
    pub direction: Direction,
    /// The interface that sends the copies. No port is bound to it.
    pub to: InterfaceId,
}

/// The tunnel behind the virtual interface of another host's trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PseudowireTable {
    pub interface: InterfaceId,
    pub peer: PeerId,
    /// The byte beside VNI 0.
    pub label: u8,
}
