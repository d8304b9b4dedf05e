//! What a trace finds, in the numbers of the image that was asked.

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::ReservedAction;
use bridge_model::types::{Fid, InterfaceId, MacAddr, MemberId, PeerId, UnderlayId};

use crate::counters::PortSlot;

/// A frame's way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Trace {
    /// In order. A frame that is not admitted or not classified has none.
    pub steps: Vec<Step>,
    /// The port that counts the frame as received, and as dropped or consumed.
    pub port: PortSlot,
    /// The end.
    pub verdict: Verdict,
}

/// One thing that the pipeline finds out or decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The destination is reserved: what the interface does with it.
    Reserved(ReservedAction),
    /// It belongs to an underlay link.
    Underlay {
        /// The link.
        link: UnderlayId,
    },
    /// It comes from the kernel, for an underlay link.
    FromKernel {
        /// The link.
        link: UnderlayId,
    },
    /// It goes to the kernel, which has the link's addresses.
    ToKernel {
        /// Our own protocol gets a copy.
        copied: Option<PuntReason>,
    },
    /// It is a fragment whose packet is not complete. Fragments that wait in a worker are not looked at.
    Fragment,
    /// The fragments make a whole packet.
    Reassembled {
        /// How many there are.
        fragments: usize,
    },
    /// It came in a tunnel whose outer headers are in order; later steps are about the inner frame.
    Tunnelled {
        /// Who sent it.
        peer: PeerId,
        /// The inner frame.
        inner: Vec<u8>,
    },
    /// It belongs to a learning domain.
    Classified {
        /// The domain.
        fid: Fid,
        /// The bridge port that the frame came from.
        member: MemberId,
        /// How many tags are popped.
        popped: usize,
    },
    /// The lease under which its trunk forwards has expired.
    LeaseOver,
    /// The source is looked up.
    Source {
        /// The source.
        mac: MacAddr,
        /// Its entry before the frame.
        entry: Option<Entry>,
        /// What the frame would do to the entry.
        learning: Learning,
    },
    /// The destination is known.
    Destination {
        /// The destination.
        mac: MacAddr,
        /// Its entry; `None` if it is known only as the frame's own source.
        entry: Option<Entry>,
    },
    /// The trunk to the destination's segment has failed, and the frame goes from its tunnel into another.
    Redirected,
    /// It asks for an address that is known; the answer takes its place.
    Answered {
        /// The MAC that has the address.
        owner: MacAddr,
    },
    /// It repeats a question that was answered lately, so the owner gets it (rule S4).
    AskedAgain,
    /// The destination is a group or unknown.
    Floods {
        /// The destination.
        destination: MacAddr,
    },
}

/// An entry of the MAC table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The bridge port that it points at.
    pub member: MemberId,
    /// It comes from the site.
    pub is_static: bool,
}

/// What a frame does to the entry of its source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Learning {
    /// The entry already points at the ingress port.
    Known,
    /// The entry is made, or moved to the ingress port.
    Learned,
    /// Nothing: a MAC limit is reached.
    Limited,
    /// Nothing: the port does not learn.
    Off,
    /// The MAC flaps, so its entry moves only when its port is quiet.
    Held,
    /// Nothing: a host whose trunk has failed has passed the frame on.
    Redirected,
    /// Nothing, and the frame is dropped.
    Refused(DropReason),
}

/// How it ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Copies, at least one.
    Send(Vec<Copy>),
    /// The control plane takes it.
    Punt(PuntReason),
    /// It is consumed, and this answer goes back.
    Answered(Copy),
    /// Nowhere.
    Drop(DropReason),
}

/// One copy on its way out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Copy {
    /// The port that it counts for.
    pub port: PortSlot,
    /// How that port is reached.
    pub way: Way,
    /// The device; `None` if the copy is dropped before a path or a LAG member is chosen.
    pub interface: Option<InterfaceId>,
    /// What would be on the wire, one frame or the fragments of a tunnel packet, or why nothing would.
    pub frames: Result<Vec<Vec<u8>>, DropReason>,
}

/// How a copy leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// By a port of this host.
    Local {
        /// How many tags are pushed.
        pushed: usize,
        /// The largest layer 3 packet that the port takes, in bytes; 0 for a LAG on which no member is chosen.
        mtu: u16,
    },
    /// In a tunnel.
    Tunnel {
        /// To whom. A number beyond the host's peers is the flood group of the VNI.
        peer: PeerId,
        /// The VNI, or the key of GRE.
        vni: u32,
    },
}
