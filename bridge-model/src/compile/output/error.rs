//! Errors from compiling a valid topology for this host.

use crate::types::{BridgePortId, Name};

/// The topology needs something that this host or this release cannot do.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CompileError {
    /// The host has too many transparent bridges. Each one takes 4096 fids.
    #[error(
        "bridges/{bridge}: a host carries at most {limit} transparent bridges; move its ports to \
         another host, or remove `transparent` from a bridge that does not need it (a bridge \
         that was just removed counts until its MACs are swept)"
    )]
    TooManyTransparentBridges {
        /// The bridge that did not fit.
        bridge: Name,
        limit: u16,
    },
    /// There are more bridges and transit VLANs than fids.
    #[error(
        "{owner}: a host carries at most {limit} bridges and transit VLANs; \
         move some to another host"
    )]
    FidsExhausted {
        /// The bridge or gateway bridge that did not fit.
        owner: Name,
        limit: u16,
    },
    /// A bridge has more bridge ports than there are IDs.
    #[error(
        "{owner}: it would have {count} ports, VLANs of trunks and tunnel peers on this host, and a \
         bridge has at most {limit}: split the bridge",
        limit = BridgePortId::MAX.0
    )]
    TooManyBridgePorts {
        /// The bridge or gateway bridge.
        owner: Name,
        /// Number of bridge ports that it would have.
        count: usize,
    },
    /// A bridge's ports would fit, but retired IDs have not been released yet.
    #[error(
        "{owner}: a bridge has at most {limit} ports, VLANs of trunks and tunnel peers on one host, and \
         {retired} that were flushed or removed count until their MACs are swept: try again in a moment",
        limit = BridgePortId::MAX.0
    )]
    BridgePortIdsExhausted {
        /// The bridge or gateway bridge.
        owner: Name,
        /// Number of retired IDs awaiting release.
        retired: usize,
    },
    /// The bridges together have more bridge ports than the workers' table.
    #[error(
        "a host carries at most {limit} ports, VLAN links and tunnel peers in all its bridges together: have \
         each tunnel carry only the bridges that its VTEP needs (`vnis`)"
    )]
    TooManyBridgePortsInAll { limit: usize },
    /// There are more ports than port IDs.
    #[error("this host has {count} bridge ports; at most 65535 are possible")]
    TooManyPorts { count: usize },
}
