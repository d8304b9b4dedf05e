//! The result of a trace. Its fids and its bridge port, peer and link IDs refer to the traced image.

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::text::BitRate;
use bridge_model::types::{BridgePortId, Fid, InterfaceId, MacAddr, PeerId, UnderlayId};

use crate::counters::PortSlot;
use crate::image::Violation;

/// A frame's path through the pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// The steps in order. Empty for a frame that is not admitted or not classified.
    pub steps: Vec<Step>,
    /// The port that counts the frame as received, and as dropped or consumed.
    pub port: PortSlot,
    pub verdict: Verdict,
}

/// One decision of the pipeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The destination is reserved, and the interface takes this action.
    Reserved(ReservedAction),
    /// The frame belongs to an underlay link.
    Underlay { link: UnderlayId },
    /// The frame comes from the kernel, for an underlay link.
    FromKernel { link: UnderlayId },
    /// The frame goes to the kernel, which owns the link's addresses.
    ToKernel {
        /// The protocol that also gets a copy.
        copied: Option<PuntReason>,
    },
    /// The frame is a fragment of an incomplete packet. Fragments that wait in a worker are not considered.
    Fragment,
    /// The fragments make a whole packet.
    Reassembled {
        /// The number of fragments.
        fragments: usize,
    },
    /// The frame is a tunnel packet with valid outer headers. Later steps concern the inner frame.
    Tunnelled {
        /// The sending peer.
        peer: PeerId,
        /// The inner frame.
        inner: Vec<u8>,
    },
    /// The frame is a packet of a pseudowire. Later steps concern the inner frame, on the virtual interface.
    Pseudowire { inner: Vec<u8> },
    /// The frame is classified to a learning domain.
    Classified {
        fid: Fid,
        /// The bridge port that the frame came from.
        bridge_port: BridgePortId,
        /// The number of tags popped.
        popped: usize,
    },
    /// The lease of the ingress trunk has expired.
    LeaseExpired,
    /// The source guard of the VLAN link or access port checks the frame.
    SourceGuard(Result<(), Violation>),
    /// The frame comes from an isolated port, of this host or another.
    Isolated,
    /// The frame is charged to the ingress limit of its VLAN link or access port.
    RateLimit(BitRate),
    /// The source is looked up.
    Source {
        mac: MacAddr,
        /// The source's entry before the frame.
        entry: Option<Entry>,
        /// The effect that the frame would have on the entry.
        learning: Learning,
    },
    /// The destination is known.
    Destination {
        mac: MacAddr,
        /// The destination's MAC table entry; `None` if there is none and the frame is addressed to its own source.
        entry: Option<Entry>,
    },
    /// The frame arrived in a tunnel and is redirected into another, because the trunk to the destination's Ethernet
    /// segment has failed or stands by.
    Redirected,
    /// The frame is an ARP/ND request for a known address, and is replaced by the reply.
    Answered {
        /// The MAC that has the address.
        owner: MacAddr,
    },
    /// The frame repeats a recently answered request, so it goes to the address's owner (rule S4).
    RepeatedRequest,
    /// The frame is flooded, because its destination is a group address or unknown.
    Floods { destination: MacAddr },
}

/// An entry of the MAC table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    pub bridge_port: BridgePortId,
    /// The entry is configured in the site.
    pub is_static: bool,
}

/// The effect of a frame on the entry of its source MAC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learning {
    /// The entry already points at the ingress port.
    Known,
    /// The entry is made, or moved to the ingress port.
    Learned,
    /// Not learned: a MAC limit is reached.
    Limited,
    /// Not learned: learning is off on the port.
    Off,
    /// The MAC flaps, so its entry moves only when its port is quiet.
    Pinned,
    /// Not learned: another host redirected the frame.
    Redirected,
    /// Not learned, and the frame is dropped.
    Refused(DropReason),
}

/// The final disposition of a traced frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The frame is sent as these copies, at least one.
    Send(Vec<Copy>),
    /// The frame is punted to the control plane.
    Punt(PuntReason),
    /// The frame is consumed, and this reply is sent back.
    Answered(Copy),
    Drop(DropReason),
}

/// One egress copy of a traced frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    /// The port that the copy is counted for.
    pub port: PortSlot,
    /// The route to that port.
    pub route: Route,
    /// The device; `None` if the copy is dropped before a path or a LAG member is chosen.
    pub interface: Option<InterfaceId>,
    /// The frame or tunnel fragments as they would be on the wire, or the drop reason.
    pub frames: Result<Vec<Vec<u8>>, DropReason>,
    /// The egress limit that the copy is charged to.
    pub rate_limit: Option<BitRate>,
}

/// The egress route of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// Through a port of this host.
    Local {
        /// The number of tags pushed.
        pushed: usize,
        /// The largest layer 3 packet that the port takes, in bytes; 0 for a LAG on which no member is chosen.
        mtu: u16,
    },
    /// Through a tunnel.
    Tunnel {
        /// The remote peer. A number beyond the host's peers denotes the VNI's flood group.
        peer: PeerId,
        /// The VNI, or the key of GRE; 0 for a pseudowire.
        vni: u32,
    },
}
