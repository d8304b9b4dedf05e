//! The bridge ports of a learning domain, with their egress routes.

use crate::topology::MacPolicy;
use crate::types::{InterfaceId, PeerId, PortId, SegmentId, Tpid, VlanId, Vni};

/// A port, VLAN of a trunk, or tunnel that a learning domain can send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BridgePort {
    /// The egress route.
    pub route: BridgePortRoute,
    /// Bridge ports in the same group never send to each other, known unicast included; 0 is no group. The trunks of
    /// one VLAN link form a group unless the gateway bridge has transit.
    pub split_horizon: u16,
    /// The segment ID with which frames that entered here are marked in tunnels, or [`SegmentId::NONE`] for no mark.
    /// Frames with this mark never leave through this bridge port.
    pub segment: SegmentId,
    /// Selects the frames from other tunnels that may leave here despite split horizon.
    pub redirect: Redirect,
    /// Controls learning, allowed sources and unknown unicast flooding. No learned entry names a bridge port that does
    /// not [learn](MacPolicy::learns), because disabling learning assigns a new ID.
    pub policy: MacPolicy,
}

/// The egress route of a bridge port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BridgePortRoute {
    /// The ID is not in use, so MAC entries that name it are invalid.
    Retired,
    /// Frames leave through a local port.
    Port {
        /// The egress interface.
        interface: InterfaceId,
        /// The port that the frame is counted for.
        port: PortId,
        /// The VID that the frame is counted for, if the port is a trunk.
        vid: Option<VlanId>,
        /// The tags to push.
        push: PushTags,
    },
    /// Frames leave through a tunnel.
    Tunnel {
        /// The remote end of the tunnel.
        peer: PeerId,
        /// The VNI, or the key of GRE.
        vni: Vni,
    },
}

/// The [`BridgePort::split_horizon`] group of every [`BridgePortRoute::Tunnel`], and of every frame received from a
/// tunnel, whatever its bridge port. Such a frame never leaves through another tunnel (rule F6), except by
/// [`BridgePort::redirect`].
pub const TUNNEL_GROUP: u16 = u16::MAX;

/// The [`BridgePort::split_horizon`] group of isolated access ports (rule F13).
pub const ISOLATED_GROUP: u16 = 0xff7e;

/// The tags pushed on egress, after the tags used for classification were removed.
///
/// PCP and DEI come from the ingress outer tag, including a priority tag, and are otherwise 0. Both tags of
/// [`PushTags::Two`] carry them. A frame that shrinks to less than 60 bytes is padded with zeros to 60.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushTags {
    /// No tag. The tag stack of a transparent bridge is payload and stays.
    None,
    /// A single tag.
    One(Tpid, VlanId),
    /// A native VLAN that leaves untagged. The tag is pushed only if the payload itself begins with a tag.
    Native(Tpid, VlanId),
    /// A service tag outside and a customer tag (0x8100) inside.
    Two(Tpid, VlanId, VlanId),
}

/// Selects the senders whose frames are [redirected](wire::tunnel::Mark::REDIRECTED) to a segment behind another host
/// (redundancy rule 6).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Redirect {
    /// No redirection: this host has no trunk to the segment, or relays in a switchover.
    Never,
    /// Redirects frames from Sluice hosts only. An external VTEP does not mark flooded frames, so redirecting its
    /// frames would duplicate them. Such a VTEP relearns the MACs from the new DF's announcements instead.
    FromHosts,
    /// Redirects frames from external VTEPs too. Used for an MLAG, where all hosts forward anyway and there is no
    /// takeover.
    FromAll,
}
