//! The tables of ports, with their limits, LAGs and mirrors.

use crate::lacp::GroupConfig;
use crate::topology::Direction;
use crate::types::{InterfaceId, Name, PortId};

/// A port: the unit that has a name, counters and limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTable {
    /// The port's name in the topology.
    pub name: Name,
    /// The interface that the port is bound to. Unused for a tunnel peer, which has paths instead.
    pub interface: InterfaceId,
    /// Limits on flooded traffic that arrives here, for the whole port.
    pub storm: StormLimits,
    /// Limits on flooded traffic for each VID of a trunk separately.
    pub storm_per_vid: StormLimits,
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

/// Limits on flooded traffic, each a token bucket; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StormLimits {
    /// The limit for broadcast frames (destination ff:ff:ff:ff:ff:ff).
    pub broadcast: Option<StormRate>,
    /// The limit for multicast frames other than broadcast.
    pub multicast: Option<StormRate>,
    /// The limit for unicast frames whose destination is not in the MAC table.
    pub unknown_unicast: Option<StormRate>,
}

impl StormLimits {
    /// No limit.
    pub const NONE: Self = Self { broadcast: None, multicast: None, unknown_unicast: None };

    /// The default limits of a port. The broadcast limit is far above the rate of a segment with thousands of end
    /// hosts, and far below the rate of a loop. Multicast is higher to allow streams. Unknown unicast allows a large
    /// burst, because every MAC is unknown after a fail-over or flush until it transmits.
    pub const STANDARD: Self = Self {
        broadcast: Some(StormRate::per_second(10_000)),
        multicast: Some(StormRate::per_second(100_000)),
        unknown_unicast: Some(StormRate { frames_per_second: 1_000_000, burst: 1_000_000 }),
    };
}

/// A token bucket in frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StormRate {
    /// Frames per second, at least 1.
    pub frames_per_second: u32,
    /// Bucket depth in frames, at least 1.
    pub burst: u32,
}

impl StormRate {
    /// A rate that allows bursts of a tenth of a second.
    pub const fn per_second(frames_per_second: u32) -> Self {
        let tenth = frames_per_second / 10;
        Self { frames_per_second, burst: if tenth == 0 { 1 } else { tenth } }
    }
}

/// A limit on the number of learned MACs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MacLimit {
    /// Maximum number of learned entries; static ones do not count.
    pub entries: u32,
    /// The action for a frame whose source can no longer be learned.
    pub over: OverLimit,
}

/// The action for a frame from a new MAC beyond the MAC limit. The MAC is never learned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverLimit {
    /// The frame is forwarded anyway.
    #[default]
    Forward,
    /// Dropped as [`DropReason::MacLimit`].
    ///
    /// [`DropReason::MacLimit`]: crate::catalog::reason::DropReason::MacLimit
    Drop,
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
