//! Reports from workers to the `failover` crate about frames during a switchover or fail-over.

use crate::types::{Epoch, InterfaceId};

/// A worker's report on one frame of a VLAN in switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameReport {
    /// The frame's outcome on this host.
    pub outcome: FrameOutcome,
    /// The epoch of the forwarding tables that the worker was running.
    pub image: Epoch,
    /// Whether earlier reports were lost.
    pub missed: bool,
}

/// The outcome of a frame of a VLAN in switchover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameOutcome {
    /// The frame arrived on this standby trunk and was dropped.
    Standby(InterfaceId),
    /// The frame came from a tunnel for a MAC known to be in a segment that another host forwards, and was dropped. The
    /// report names the segment's bridge port.
    RemoteSegment(Copies),
    /// The frame was handled as a flood, even if the flood list was empty. The report names the ingress bridge port.
    Flooded(Copies),
}

/// Whether other hosts also received a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Copies {
    /// Only this host received the frame, because the sender believed the destination to be behind this host.
    OnlyHere,
    /// Other hosts received it, or may have.
    Elsewhere,
}

/// The direction from which a frame reached a gateway: the bridge or the trunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// From the bridge, other than from the VLAN's own segment.
    Bridge = 0,
    /// From the trunk.
    Fabric = 1,
}
