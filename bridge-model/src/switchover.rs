//! Reports from workers to the `failover` crate about frames during a switchover or fail-over.

use crate::types::{Epoch, InterfaceId};

/// A worker's report on one frame of a VLAN in switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameReport {
    /// The frame's outcome on this host.
    pub outcome: FrameOutcome,
    /// The epoch of the image that the worker was running.
    pub image: Epoch,
    /// Whether earlier reports were lost.
    pub missed: bool,
}

/// The outcome of a frame of a VLAN in switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameOutcome {
    /// The frame arrived on this standby trunk and was dropped.
    Standby(InterfaceId),
    /// The frame came from a tunnel for a MAC known to be in another host's segment, and was dropped. The reported
    /// bridge port is the segment's.
    RemoteSegment(Copies),
    /// The frame was to be flooded, even if the flood list was empty. The reported bridge port is its ingress.
    Flooded(Copies),
}

/// Whether other hosts also received a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// Only this host did, because the sender believed the destination to be behind it.
    OnlyHere,
    /// Other hosts received it, or may have.
    Elsewhere,
}

/// The side from which a frame reached a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// From the bridge, other than from the VLAN's own segment.
    Bridge = 0,
    /// From the trunk.
    Fabric = 1,
}
