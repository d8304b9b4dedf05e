//! The outcomes that the oracle predicts for a frame.

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::types::{IndividualMac, InterfaceId, Name, VlanId};

/// One transmitted copy of a frame.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Copy {
    /// The egress interface.
    pub interface: InterfaceId,
    /// The frame as on the wire, without the FCS.
    pub bytes: Vec<u8>,
}

/// The intended egress of a dropped copy.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Exit {
    /// A local interface.
    Interface(InterfaceId),
    /// A tunnel, named by the remote host or tunnel object.
    Peer(Name),
}

/// The outcome of a frame. Some copies of a flooded frame may be sent and others dropped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The frame is forwarded, flooded or relayed: one copy was sent, or at least two were attempted.
    Sent {
        /// The sent copies, sorted.
        copies: Vec<Copy>,
        /// The copies dropped on egress, sorted.
        refused: Vec<(Exit, DropReason)>,
    },
    /// The frame is an ARP/ND request for a known address. It is consumed ([`PuntReason::NeighborSuppressed`]), and
    /// this reply is sent on its ingress bridge port, or dropped there.
    Answered(Result<Copy, DropReason>),
    /// The frame is punted to the control plane.
    Consumed(PuntReason),
    Dropped(DropReason),
}

/// A notification to this host's protocols, in addition to a frame's outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Notice {
    /// A unicast copy was dropped as `mtu_exceeded`, and its sender may be notified of the layer 3 MTU. There is one
    /// notice per such copy.
    TooBig {
        /// The layer 3 MTU in bytes.
        mtu: u16,
    },
    /// The frame went to the kernel, and this protocol gets a copy.
    Copied(PuntReason),
}

/// Collects the sent and dropped copies of one frame.
#[derive(Debug, Default)]
pub(super) struct EgressCopies {
    copies: Vec<Copy>,
    refused: Vec<(Exit, DropReason)>,
    notices: Vec<Notice>,
}

impl EgressCopies {
    /// Records the result of one attempted copy.
    pub(super) fn push(&mut self, tried: Result<Copy, Refused>) {
        match tried {
            Ok(copy) => self.copies.push(copy),
            Err(Refused { exit, reason, reported_mtu }) => {
                self.refused.push((exit, reason));
                self.notices.extend(reported_mtu.map(|mtu| Notice::TooBig { mtu }));
            }
        }
    }

    /// Whether no copy was attempted.
    pub(super) fn is_empty(&self) -> bool {
        self.copies.is_empty() && self.refused.is_empty()
    }

    /// Returns the frame's outcome and its protocol notices.
    pub(super) fn finish(mut self) -> (Outcome, Vec<Notice>) {
        self.copies.sort();
        self.refused.sort();
        self.notices.sort();
        let outcome = match (&*self.copies, &*self.refused) {
            ([], [(_, reason)]) => Outcome::Dropped(*reason),
            _ => Outcome::Sent { copies: self.copies, refused: self.refused },
        };
        (outcome, self.notices)
    }
}

/// A copy dropped on egress.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) exit: Exit,
    pub(super) reason: DropReason,
    /// The layer 3 MTU that may be reported to the sender, in bytes.
    pub(super) reported_mtu: Option<u16>,
}

impl Outcome {
    /// Returns the sent copies.
    pub fn copies(&self) -> &[Copy] {
        match self {
            Self::Sent { copies, .. } => copies,
            Self::Answered(Ok(answer)) => std::slice::from_ref(answer),
            Self::Answered(Err(_)) | Self::Consumed(_) | Self::Dropped(_) => &[],
        }
    }

    /// Returns one drop reason per dropped buffer, as the drop counters count them.
    pub fn drops(&self) -> Vec<DropReason> {
        match self {
            Self::Sent { refused, .. } => refused.iter().map(|(_, reason)| *reason).collect(),
            Self::Dropped(reason) | Self::Answered(Err(reason)) => vec![*reason],
            Self::Answered(Ok(_)) | Self::Consumed(_) => Vec::new(),
        }
    }

    /// Returns the punt reason, if the frame was consumed.
    pub fn consumed(&self) -> Option<PuntReason> {
        match self {
            Self::Consumed(reason) => Some(*reason),
            Self::Answered(_) => Some(PuntReason::NeighborSuppressed),
            Self::Sent { .. } | Self::Dropped(_) => None,
        }
    }
}

/// A learned MAC.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Learned {
    /// The bridge; the gateway bridge, for a VID that passes from trunk to trunk without a link.
    pub owner: Name,
    /// The payload's outer VID for a transparent bridge, or the VID of a transit domain.
    pub domain_vid: Option<VlanId>,
    pub mac: IndividualMac,
    /// The port that the MAC is learned on; [`Name::of_peer`] for a host or tunnel.
    pub port: Name,
    /// The VID and inner VID on a trunk.
    pub vid: Option<(VlanId, Option<VlanId>)>,
}
