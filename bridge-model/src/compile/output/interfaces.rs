//! The tables that classify a frame by its interface and tags.

use super::reserved::ReservedTable;
use crate::catalog::reason::DropReason;
use crate::types::{BridgePortId, Fid, Name, PortId, SharedVec, Tpid, UnderlayId, VlanId};

/// Classifies the frames that arrive on one interface, before the MAC look-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceTable {
    /// The interface's name in the node file.
    pub name: Name,
    /// The largest layer 3 packet that the interface may send, in bytes. The frame may be 14 bytes longer, plus 4 for
    /// each tag.
    pub mtu: u16,
    /// The class of untagged and priority-tagged frames.
    pub untagged: Class,
    /// The port that untagged frames are counted for.
    pub untagged_port: Option<PortId>,
    /// The classes of tagged frames.
    pub tagged: TaggedClasses,
    /// The port that tagged frames are counted for.
    pub tagged_port: Option<PortId>,
    /// The actions for reserved destination addresses.
    pub reserved: ReservedTable,
    /// The classes that apply while another host is the DF. With `None`, data frames are dropped then.
    pub transit: Option<Box<TransitClasses>>,
    /// Whether arriving frames wait in the receive queue for tables in which the link is up (rule 2.3). Never set for a
    /// trunk or the underlay, where a late BPDU, claim or BFD packet would count as a current one.
    pub holds_frames: bool,
}

/// The classes of frames that pass from trunk to trunk without entering a bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitClasses {
    /// The class of untagged and priority-tagged frames.
    pub untagged: Class,
    /// The classes of tagged frames.
    pub tagged: TaggedClasses,
}

/// Classifies the tagged frames of an interface.
///
/// The outer tag may have either TPID. On a [`TaggedClasses::Trunk`] the checks run in this order: the wrong TPID is
/// [`DropReason::BadTpid`]; VID 0 makes the frame untagged (the tag is removed, and its PCP and DEI are kept for the
/// egress tag); VID 4095 is [`DropReason::VlanReserved`]; then the class decides. The same holds for
/// [`TaggedClasses::All`] if the class is [`DropReason::TaggedOnAccess`]; any other reason there (no port bound, port
/// down) applies whatever the VID. On a [`TaggedClasses::Transparent`] port every tag is payload, including a priority
/// tag, which selects `base` and is kept; only VID 4095 is [`DropReason::VlanReserved`]. [`TaggedClasses::Payload`] is
/// the same, except that tags select nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaggedClasses {
    /// One class for all VIDs, on an interface without a trunk.
    All(Class),
    /// An interface with a trunk or with underlay links. Frames are classified by outer VID if the TPID is `tpid`; any
    /// other TPID is [`DropReason::BadTpid`].
    Trunk {
        /// The TPID that this trunk uses.
        tpid: Tpid,
        /// The class of each outer VID.
        classes: VidClasses,
    },
    /// An access port of a transparent bridge: the tags are payload. The VID of the outer tag, of either TPID, selects
    /// the learning domain `base + VID`, so a MAC that appears in two VLANs does not flap.
    Transparent {
        /// The fid of VID 0; those of VIDs 1..=4094 follow.
        base: Fid,
        /// The bridge port ID, which is the same in all of these fids.
        bridge_port: BridgePortId,
    },
    /// An access port of a bridge with `dot1qTunnel`: the tags are payload, and the frame has the class of an
    /// untagged one.
    Payload,
}

/// One class for every VID, 0 and 4095 included: always 4096 elements. 0 and 4095 are never
/// consulted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VidClasses(pub SharedVec<Class>);

impl VidClasses {
    /// The same class for every VID.
    pub fn uniform(class: Class) -> Self {
        Self(SharedVec::repeat(class, 4096))
    }

    /// The class of `vid`.
    pub fn get(&self, vid: VlanId) -> &Class {
        &self.0[usize::from(vid.get())]
    }

    /// Sets the class of `vid`.
    pub fn set(&mut self, vid: VlanId, class: Class) {
        if *self.get(vid) != class {
            self.0[usize::from(vid.get())] = class;
        }
    }
}

/// The result of classifying a frame (forwarding rules section 3).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Class {
    /// The frame enters a learning domain through `bridge_port`.
    Forward {
        /// The learning domain.
        fid: Fid,
        /// The ingress bridge port within `fid`.
        bridge_port: BridgePortId,
    },
    /// The frame is dropped.
    Drop(DropReason),
    /// The frame belongs to the underlay (see [`UnderlayTable`]). The tag that selected the link is removed.
    ///
    /// [`UnderlayTable`]: crate::compile::UnderlayTable
    Underlay(UnderlayId),
    /// The frame comes from the kernel on the exception path, and leaves on this underlay link with the link's tag.
    Kernel(UnderlayId),
    /// QinQ: classifies by the inner VID, whose TPID must be 0x8100. An unlisted pair is [`DropReason::VlanUnknown`],
    /// as is a missing inner tag, inner VID 0 or 4095, or another inner TPID.
    Stacked(Box<VidClasses>),
}
