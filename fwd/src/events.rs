//! Messages from workers to the control plane. Each kind has its own ring.

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::suppression::Handling;
pub use bridge_model::switchover::{Copies, FrameOutcome, FrameReport};
use bridge_model::types::{BridgePortRef, InterfaceId, UnderlayId};
use wire::tunnel::Mark;

use crate::counters::PortSlot;

/// Bytes of a dropped frame that a sample keeps.
pub const SAMPLE_LEN: usize = 128;

/// Maximum bytes of a control frame that reach the control plane. LLDP, LACP and BPDUs fit a standard frame. Longer
/// frames are truncated; [`PuntFrame::len`] has the full length.
pub const PUNT_LEN: usize = 1600;

/// A sample of a dropped frame, for diagnostics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropSample {
    pub reason: DropReason,
    /// The port that the drop is counted for.
    pub port: PortSlot,
    /// The ingress interface, or the egress interface for drops at the transmit stage.
    pub interface: InterfaceId,
    /// The frame's length in bytes.
    pub len: u32,
    /// The worker's time stamp, in ticks.
    pub ticks: u64,
    /// The first bytes of the frame.
    pub head: ArrayVec<u8, SAMPLE_LEN>,
}

/// A control frame punted to the control plane.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PuntFrame {
    pub reason: PuntReason,
    /// The ingress port.
    pub port: PortSlot,
    /// The ingress interface.
    pub interface: InterfaceId,
    /// The frame was also relayed to other trunks, and this is a snooped copy.
    pub relayed: bool,
    /// The frame's length in bytes.
    pub len: u32,
    /// The worker's time stamp, in ticks.
    pub ticks: u64,
    /// The frame, truncated to [`PUNT_LEN`] bytes.
    pub bytes: ArrayVec<u8, PUNT_LEN>,
}

/// Maximum bytes of a frame that reach the protocol thread. Fits a whole jumbo frame, so that a jumbo ping can be
/// verified and answered.
pub const PROTOCOL_LEN: usize = 9728;

/// The reason for sending a frame to the protocol thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolEvent {
    /// A packet of an underlay protocol, consumed by this host.
    Consumed(PuntReason),
    /// A copy of an underlay protocol packet on a link whose addresses belong to the kernel. The original went to the
    /// kernel.
    Copied(PuntReason),
    /// The frame was dropped as `mtu_exceeded` because a tunnel, or the port behind one, takes layer 3 packets of at
    /// most `mtu` bytes. Its sender may be notified. `bytes` is the frame without the tags that selected its class.
    TooBig {
        /// The largest layer 3 packet, in bytes.
        mtu: u16,
    },
    /// A slow protocol frame consumed from a LAG member. `bytes` is the whole frame.
    Lacp { interface: InterfaceId },
    /// A copy of a frame from a VLAN that is in switchover.
    Switchover(FrameReport),
    /// A copy of an ARP or ND frame in a bridge with `neighborSuppression`, with how the worker handled it and the mark
    /// that identifies its source segment. `bytes` is as for [`Self::TooBig`].
    Neighbor(Handling, Mark),
    /// A copy of an ARP or ND frame that was dropped as `trunk_standby`. `bytes` is the whole frame.
    Overheard { interface: InterfaceId },
}

/// A frame for the protocol thread.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolFrame {
    pub event: ProtocolEvent,
    /// The ingress underlay link, for consumed frames.
    pub link: UnderlayId,
    /// The ingress learning domain and bridge port, for frames that did not arrive on an underlay link. Replies are
    /// sent to this bridge port: see [`crate::Worker::inject`].
    pub bridge_port: BridgePortRef,
    /// The frame's length in bytes.
    pub len: u32,
    /// The frame, truncated to [`PROTOCOL_LEN`]. A consumed frame lacks the tag that selected the link.
    pub bytes: ArrayVec<u8, PROTOCOL_LEN>,
}

/// Copies at most the first `N` bytes.
#[inline(never)]
pub(crate) fn head<const N: usize>(bytes: &[u8]) -> ArrayVec<u8, N> {
    bytes.iter().copied().take(N).collect()
}
