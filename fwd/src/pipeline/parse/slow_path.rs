//! The slow path of admission and classification, covering every case (forwarding rules sections 2, 3 and 5).
//!
//! Common frames take the fast path in the [parent module](super), and all others come here. A property test checks
//! that the two agree.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::ReservedAction;
use bridge_model::types::{BridgePortId, Fid, MacAddr, Tpid, UnderlayId, VlanId, VlanTag};
use wire::ethernet::Header;
use wire::reserved::{self, ReservedClass};

use crate::counters::PortSlot;
use crate::image::{
    ClassEntry, ClassKind, ClassWord, Flood, Image, InterfaceImage, OtherTags, ReservedImage,
};
use crate::policer::RateBucket;
use crate::storm::StormKind;

/// The parsed and classified headers of a frame that may be forwarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Parsed {
    /// The destination address in the low 48 bits.
    pub(crate) dst: u64,
    /// The source address in the low 48 bits.
    pub(crate) src: u64,
    /// The ingress class, which is always a forwarding class.
    pub(crate) class: ClassEntry,
    pub(crate) rx_meta: RxMeta,
}

/// A frame's ingress metadata besides its addresses and class, in one word: `length:24 | TCI:16 | port slot:16 | bytes
/// of tags to pop:4 | flags:4`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct RxMeta(u64);

/// Flag: the frame is counted for the interface's tagged port.
const TAGGED: u64 = 1;
/// Flag: the frame is counted for the port slot in this word, not for a port of the interface.
const OWN_PORT: u64 = 2;

impl RxMeta {
    /// Creates the metadata of a frame of `len` bytes with `pop` (0, 4 or 8) bytes of tags to pop. Only PCP and DEI of
    /// `tci` are used. A `tagged` frame is counted for the interface's tagged port.
    #[inline]
    pub(crate) const fn new(len: usize, tci: u16, pop: u8, tagged: bool) -> Self {
        // The length fits 24 bits, since no buffer holds 16 MiB.
        Self((len as u64) << 40 | (tci as u64) << 24 | (pop as u64) << 4 | tagged as u64)
    }

    /// Returns the metadata of an untagged frame, or of one with a single tag to pop. Takes 64-bit arguments for vector
    /// code.
    #[inline]
    pub(in crate::pipeline) const fn from_tag(len: u64, tci: Option<u64>) -> Self {
        let tag = match tci {
            Some(tci) => tci << 24 | Self::new(0, 0, 4, true).0,
            None => 0,
        };
        Self(len << 40 | tag)
    }

    /// Returns the metadata of an underlay or decapsulated frame, which is counted for `port` rather than for its
    /// interface's port.
    #[inline]
    pub(crate) const fn with_port(len: usize, tci: u16, pop: u8, port: PortSlot) -> Self {
        Self(Self::new(len, tci, pop, false).0 | (port.0 as u64) << 8 | OWN_PORT)
    }

    /// The frame's length as received, in bytes.
    #[inline]
    pub(crate) const fn wire_len(self) -> u64 {
        self.0 >> 40
    }

    /// Returns a key that is equal for frames of one interface that are counted for the same port.
    #[inline]
    pub(in crate::pipeline) const fn port_key(self) -> u64 {
        self.0 & (0xffff << 8 | OWN_PORT | TAGGED)
    }

    /// The TCI whose PCP and DEI the frame keeps; 0 if untagged.
    #[inline]
    pub(crate) const fn tci(self) -> u16 {
        (self.0 >> 24 & 0xffff) as u16
    }

    /// Returns the metadata after the tags have been popped.
    #[inline]
    pub(crate) const fn popped(self) -> Self {
        Self(self.0 & !(0xf << 4))
    }

    /// Replaces the length, for a fragment that has become its reassembled packet.
    pub(in crate::pipeline) const fn with_wire_len(self, len: usize) -> Self {
        Self(self.0 & ((1 << 40) - 1) | (len as u64) << 40)
    }

    /// Clears PCP and DEI.
    #[inline]
    pub(crate) const fn without_priority(self) -> Self {
        Self(self.0 & !(0xffff << 24))
    }

    /// Counts the frame for `port`.
    #[inline]
    pub(crate) const fn for_port(self, port: PortSlot) -> Self {
        Self(self.0 & !(0xffff << 8 | TAGGED) | (port.0 as u64) << 8 | OWN_PORT)
    }

    /// Returns the port that the frame is counted for, or `None` if that is the interface's own port. Among forwarded
    /// frames, only decapsulated ones return `Some`.
    #[inline]
    pub(crate) const fn port(self) -> Option<PortSlot> {
        if self.has_own_port() { Some(PortSlot((self.0 >> 8 & 0xffff) as u16)) } else { None }
    }

    /// Whether the frame is counted for a port other than the interface's.
    #[inline]
    pub(crate) const fn has_own_port(self) -> bool {
        self.0 & OWN_PORT != 0
    }

    /// Bytes of tags to pop: 0, 4 or 8.
    #[inline]
    pub(crate) const fn pop(self) -> usize {
        (self.0 >> 4 & 0xf) as usize
    }

    /// Whether the frame is counted for the interface's tagged port.
    #[inline]
    pub(crate) const fn tagged(self) -> bool {
        self.0 & TAGGED != 0
    }
}

impl Parsed {
    pub(crate) const NONE: Self =
        Self { dst: 0, src: 0, class: ClassEntry::NONE, rx_meta: RxMeta(0) };

    /// The destination is a group address.
    #[inline]
    pub(crate) const fn is_group(&self) -> bool {
        self.dst >> 40 & 1 != 0
    }

    /// Returns the flood list that applies to the destination.
    #[inline]
    pub(crate) const fn flood_list(&self) -> Flood {
        if self.is_group() { Flood::Group } else { Flood::UnknownUnicast }
    }

    /// The destination is ff:ff:ff:ff:ff:ff.
    #[inline]
    pub(crate) const fn is_broadcast(&self) -> bool {
        self.dst == 0xffff_ffff_ffff
    }

    /// Returns the kind that storm control counts the frame as, if it is flooded.
    #[inline]
    pub(crate) const fn storm_kind(&self) -> StormKind {
        if self.is_broadcast() {
            StormKind::Broadcast
        } else if self.is_group() {
            StormKind::Multicast
        } else {
            StormKind::UnknownUnicast
        }
    }

    /// Returns the bucket that the arriving frame is charged to. A decapsulated frame has none: the host that received
    /// it from the VLAN or port has charged it.
    #[inline]
    pub(crate) fn ingress_bucket<'i>(&self, image: &'i Image) -> Option<&'i RateBucket> {
        image.ingress_bucket(&self.class).filter(|_| !self.rx_meta.has_own_port())
    }
}

/// A frame to a reserved destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Control {
    pub(crate) action: ReservedAction,
    /// The VID of the outer tag, unvalidated; 0 if untagged.
    pub(crate) vid: u16,
    pub(crate) tagged: bool,
}

/// The result of admission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    Forward(Parsed),
    Control(Control),
    /// A frame of an underlay link. `rx_meta` gives the bytes of the tag that selected the link.
    Underlay {
        link: UnderlayId,
        rx_meta: RxMeta,
    },
    /// A frame from the kernel, to be sent on an underlay link.
    FromKernel {
        link: UnderlayId,
        rx_meta: RxMeta,
    },
    Drop {
        reason: DropReason,
        tagged: bool,
    },
}

/// Admits and classifies one frame. `contiguous` as in [`crate::frame::Frame::is_contiguous`].
#[inline(never)]
pub(crate) fn admit(
    image: &Image,
    interface: &InterfaceImage,
    frame: &[u8],
    contiguous: bool,
) -> Admission {
    let drop = |reason, tagged| Admission::Drop { reason, tagged };
    if !contiguous {
        return drop(DropReason::BufferChained, false);
    }
    let Ok(header) = Header::parse(frame) else {
        return drop(DropReason::Malformed, false);
    };
    let tagged = header.outer.is_some_and(|tag| tag.vid_raw() != 0);
    if header.source.is_group() || header.source == MacAddr::ZERO {
        return drop(DropReason::BadSource, tagged);
    }
    if let Some(class) = reserved::classify(frame, &header) {
        return control(interface, class, header.outer, tagged);
    }
    match classify(image, interface, &header) {
        Ok(class) => {
            let rx_meta = RxMeta::new(frame.len(), class.tci, class.pop, tagged);
            match class.entry.word.kind() {
                ClassKind::Underlay(link) => Admission::Underlay { link, rx_meta },
                ClassKind::Kernel(link) => Admission::FromKernel { link, rx_meta },
                _ => Admission::Forward(Parsed {
                    dst: header.destination.to_u64(),
                    src: header.source.to_u64(),
                    class: class.entry,
                    rx_meta,
                }),
            }
        }
        Err(reason) => drop(reason, tagged),
    }
}

fn reserved_action(table: &ReservedImage, class: ReservedClass) -> ReservedAction {
    match class {
        ReservedClass::LinkLocal(low) => table.link_local[usize::from(low & 15)],
        ReservedClass::Registration(low) => table.registration[usize::from(low & 15)],
        ReservedClass::Pvst => table.pvst,
        ReservedClass::Vendor => table.vendor,
        ReservedClass::Probe => table.probe,
    }
}

/// Returns the drop reason for a reserved destination inside a tunnel. Such frames are dropped whatever the table's
/// action is.
pub(in crate::pipeline) fn inner_reserved_reason(
    table: Option<&ReservedImage>,
    class: ReservedClass,
) -> DropReason {
    match table.map(|table| reserved_action(table, class)) {
        Some(ReservedAction::Drop(reason)) => reason,
        _ => DropReason::Reserved,
    }
}

fn control(
    interface: &InterfaceImage,
    class: ReservedClass,
    outer: Option<VlanTag>,
    tagged: bool,
) -> Admission {
    let action = reserved_action(&interface.reserved, class);
    let is_stp = matches!(class, ReservedClass::LinkLocal(0x0 | 0x8));
    let action = match action {
        ReservedAction::Drop(_) => action,
        _ if is_stp && tagged => ReservedAction::Drop(DropReason::BpduTagged),
        _ => action,
    };
    if let ReservedAction::Drop(reason) = action {
        return Admission::Drop { reason, tagged };
    }
    let vid = outer.map_or(0, VlanTag::vid_raw);
    Admission::Control(Control { action, vid, tagged })
}

/// Drop reasons that take precedence over the VID check: the port is unusable, or the TPID is wrong.
const VID_INDEPENDENT_DROPS: [DropReason; 4] =
    [DropReason::AdminDown, DropReason::PortUnbound, DropReason::RxLinkDown, DropReason::BadTpid];

struct Classified {
    entry: ClassEntry,
    tci: u16,
    pop: u8,
}

fn classify(
    image: &Image,
    interface: &InterfaceImage,
    header: &Header,
) -> Result<Classified, DropReason> {
    let Some(outer) = header.outer else {
        return forward(interface.untagged, 0, 0);
    };
    if u32::from(outer.tpid.ether_type()) == interface.tpid {
        let entry = interface.classes[usize::from(outer.vid_raw())];
        return match entry.word.kind() {
            ClassKind::Stacked(table) => stacked(image, table, outer, header.inner),
            ClassKind::Untagged => forward(interface.untagged, outer.tci, 4),
            _ => forward(entry, outer.tci, 4),
        };
    }
    match interface.other_tags {
        OtherTags::Transparent { base, bridge_port } if outer.vid_raw() <= VlanId::MAX => {
            let fid = Fid(base.saturating_add(outer.vid_raw()));
            let word = ClassWord::forward(fid, BridgePortId(bridge_port));
            forward(image.class_entry(word), outer.tci, 0)
        }
        OtherTags::Payload if outer.vid_raw() <= VlanId::MAX => {
            forward(interface.untagged, outer.tci, 0)
        }
        OtherTags::Transparent { .. } | OtherTags::Payload => Err(DropReason::VlanReserved),
        OtherTags::All(word) => match (word.kind(), outer.vid_raw()) {
            (ClassKind::Drop(reason), _) if VID_INDEPENDENT_DROPS.contains(&reason) => Err(reason),
            (_, 0) => forward(interface.untagged, outer.tci, 4),
            (_, 4095) => Err(DropReason::VlanReserved),
            _ => forward(image.class_entry(word), outer.tci, 4),
        },
    }
}

/// Classifies a QinQ frame by both tags, and pops both.
fn stacked(
    image: &Image,
    table: u16,
    outer: VlanTag,
    inner: Option<VlanTag>,
) -> Result<Classified, DropReason> {
    let inner = inner.filter(|tag| tag.tpid == Tpid::CTag).ok_or(DropReason::VlanUnknown)?;
    let table = image.stacks.get(usize::from(table)).ok_or(DropReason::VlanUnknown)?;
    match inner.vid_raw() {
        0 | 4095 => Err(DropReason::VlanUnknown),
        vid => forward(table[usize::from(vid)], outer.tci, 8),
    }
}

fn forward(entry: ClassEntry, tci: u16, pop: u8) -> Result<Classified, DropReason> {
    match entry.word.kind() {
        ClassKind::Forward { .. } | ClassKind::Underlay(_) | ClassKind::Kernel(_) => {
            Ok(Classified { entry, tci, pop })
        }
        ClassKind::Drop(reason) => Err(reason),
        ClassKind::Stacked(_) | ClassKind::Untagged => Err(DropReason::VlanUnknown),
    }
}
