//! Ingress classes: the learning domain and bridge port, or other action, that a frame is classified to.

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{ISOLATED_GROUP, TUNNEL_GROUP};
use bridge_model::types::{BridgePortId, Fid, SegmentId, UnderlayId};
use wire::tunnel::Mark;

use super::BridgePortImage;

/// A class as `kind:4 | bridge port:12 | fid:16`. Kind 0 is [`ClassKind::Forward`], so one comparison detects the
/// common case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct ClassWord(u32);

/// An ingress class, plus the fields of its learning domain and ingress bridge port that the packet path needs. An
/// entry is 16 bytes, so classifying a frame reads one cache line of the trunk's 64 KiB table and no domain or bridge
/// port data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C, align(16))]
pub(crate) struct ClassEntry {
    pub(crate) word: ClassWord,
    pub(crate) bridge_ports: BridgePortRange,
    /// Index of the bridge port's per-VID counters, or 0 if it has none. The low 12 bits are the VID.
    pub(crate) vid_counter: u32,
    /// The bridge port's split-horizon group; the tunnel group for decapsulated frames.
    pub(crate) group: u16,
    /// The mark sent to other hosts with the frame. For a decapsulated frame, the mark that it arrived with.
    pub(crate) mark: Mark,
    pub(crate) flags: TunnelFlags,
}

const _: () = assert!(size_of::<ClassEntry>() == 16, "four to a cache line");

/// The flags of a decapsulated frame. With `bool`s, [`ClassEntry::wide`] would not compile to two loads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct TunnelFlags(pub(super) u8);

impl TunnelFlags {
    pub(crate) const NONE: Self = Self(0);
    /// The frame is from an isolated port, and another host has redirected it.
    pub(crate) const REDIRECTED: Self = Self(1);
    /// The sender is an external VTEP that sends to each host's own address, so a sibling may have a copy.
    pub(crate) const MAYBE_FLOODED: Self = Self(2);

    #[inline]
    pub(crate) const fn contains(self, flag: Self) -> bool {
        self.0 & flag.0 != 0
    }
}

impl ClassEntry {
    pub(crate) const NONE: Self = Self::without_domain(ClassWord::forward(Fid(0), BridgePortId(0)));

    /// Returns a class that has no learning domain.
    pub(crate) const fn without_domain(word: ClassWord) -> Self {
        Self {
            word,
            bridge_ports: BridgePortRange::EMPTY,
            vid_counter: 0,
            group: 0,
            mark: Mark::NONE,
            flags: TunnelFlags::NONE,
        }
    }

    /// Returns the class of frames that an interface receives for `bridge_port`.
    pub(super) fn for_bridge_port(
        word: ClassWord,
        bridge_ports: BridgePortRange,
        bridge_port: &BridgePortImage,
        segment: SegmentId,
    ) -> Self {
        let (group, mark) = match bridge_port.group() {
            _ if bridge_port.is_isolated() => (ISOLATED_GROUP, Mark::ISOLATED),
            // These frames did not arrive in a tunnel, even if the bridge port's egress is one.
            TUNNEL_GROUP => (0, Mark::from(segment)),
            group => (group, Mark::from(segment)),
        };
        Self {
            word,
            bridge_ports,
            vid_counter: bridge_port.vid_counter(),
            group,
            mark,
            flags: TunnelFlags::NONE,
        }
    }

    /// Returns the VID of the ingress bridge port, or 0 if it has none.
    #[inline]
    pub(crate) const fn vid(self) -> u16 {
        (self.vid_counter & 0xfff) as u16
    }

    #[inline]
    pub(crate) const fn wide(&self) -> WideClass {
        WideClass([
            self.word.0 as u64 | (self.bridge_ports.0 as u64) << 32,
            self.vid_counter as u64
                | (self.group as u64) << 32
                | (self.mark.0 as u64) << 48
                | (self.flags.0 as u64) << 56,
        ])
    }
}

/// A [`ClassEntry`] for vector code, in which fields of different widths would cost shuffles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WideClass(pub(crate) [u64; 2]);

impl WideClass {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "each field has its own bits")]
    pub(crate) const fn entry(self) -> ClassEntry {
        let [first, second] = self.0;
        ClassEntry {
            word: ClassWord(first as u32),
            bridge_ports: BridgePortRange((first >> 32) as u32),
            vid_counter: second as u32,
            group: (second >> 32) as u16,
            mark: Mark((second >> 48) as u8),
            flags: TunnelFlags((second >> 56) as u8),
        }
    }

    /// Returns the number of the ingress bridge port.
    #[inline]
    pub(crate) const fn bridge_port(self) -> u64 {
        self.0[0] >> BRIDGE_PORT_SHIFT & 0xfff
    }

    /// Like [`BridgePortRange::index`], for vector code.
    #[inline]
    pub(crate) const fn index(self, number: u64) -> u64 {
        let is_within = number.cast_signed() <= (self.0[0] >> 52).cast_signed();
        (self.0[0] >> 32 & 0xf_ffff) + if is_within { number } else { 0 }
    }

    #[inline]
    pub(super) const fn group(self) -> u64 {
        self.0[1] >> 32 & 0xffff
    }

    #[inline]
    pub(crate) const fn mark(self) -> u64 {
        self.0[1] >> 48 & 0xff
    }
}

/// The range of a learning domain's bridge ports in the image: `count:12 | first:20`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct BridgePortRange(u32);

impl BridgePortRange {
    pub(crate) const EMPTY: Self = Self(0);
    /// Maximum number of bridge ports in all domains together.
    pub(crate) const FIRST_LIMIT: usize = 1 << 20;

    pub(crate) const fn new(first: u32, count: u16) -> Self {
        // A domain has at most 4096 bridge ports, including the unused number 0, so the highest is 4095.
        let highest = if count == 0 { 0 } else { count as u32 - 1 };
        Self(first & 0xf_ffff | (highest & 0xfff) << 20)
    }

    /// Iterates over all bridge port numbers, used or not.
    pub(crate) fn numbers(self) -> impl Iterator<Item = BridgePortId> {
        // The highest number has 12 bits, so the conversion cannot fail.
        (0..=self.0 >> 20).filter_map(|number| u16::try_from(number).ok().map(BridgePortId))
    }

    /// Returns a bridge port's index in the image. An out-of-range number maps to the unused number 0.
    #[inline]
    pub(crate) const fn index(self, bridge_port: BridgePortId) -> usize {
        let number = if bridge_port.0 as u32 <= self.0 >> 20 { bridge_port.0 as u32 } else { 0 };
        ((self.0 & 0xf_ffff) + number) as usize
    }
}

/// One class for every VID, 0 and 4095 included.
pub(crate) type ClassTable = [ClassEntry; 4096];

/// Returns a table that drops every VID for `reason`, except VID 0 (priority tag) and 4095 (reserved).
pub(super) fn uniform(reason: DropReason) -> Arc<ClassTable> {
    let word = |vid| match vid {
        0 => ClassWord::UNTAGGED,
        4095 => ClassWord::drop(DropReason::VlanReserved),
        _ => ClassWord::drop(reason),
    };
    // Allocate directly on the heap: 64 KiB is too much for the stack.
    let table: Arc<[ClassEntry]> = (0..4096).map(word).map(ClassEntry::without_domain).collect();
    table.try_into().unwrap_or_else(|_| unreachable!("the slice above has 4096 elements"))
}

const KIND_SHIFT: u32 = 28;
const BRIDGE_PORT_SHIFT: u32 = 16;

/// A decoded [`ClassWord`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClassKind {
    Forward {
        fid: Fid,
        bridge_port: BridgePortId,
    },
    Drop(DropReason),
    /// Classify by the inner VID, in the stacked class table with this index.
    Stacked(u16),
    /// A priority tag: classify as untagged.
    Untagged,
    /// A frame of this underlay link.
    Underlay(UnderlayId),
    /// A frame from the kernel for this underlay link.
    Kernel(UnderlayId),
}

impl ClassWord {
    pub(crate) const UNTAGGED: Self = Self(3 << KIND_SHIFT);

    pub(crate) const fn forward(fid: Fid, bridge_port: BridgePortId) -> Self {
        Self(fid.0 as u32 | (bridge_port.0 as u32 & 0xfff) << BRIDGE_PORT_SHIFT)
    }

    pub(crate) const fn drop(reason: DropReason) -> Self {
        Self(reason as u32 | 1 << KIND_SHIFT)
    }

    pub(crate) const fn underlay(link: UnderlayId) -> Self {
        Self(link.0 as u32 | 4 << KIND_SHIFT)
    }

    pub(crate) const fn kernel(link: UnderlayId) -> Self {
        Self(link.0 as u32 | 5 << KIND_SHIFT)
    }

    pub(crate) const fn stacked(index: u16) -> Self {
        Self(index as u32 | 2 << KIND_SHIFT)
    }

    /// Whether the frame is to be forwarded, so that [`fid`](Self::fid) and [`bridge_port`](Self::bridge_port) are
    /// valid.
    #[inline]
    pub(crate) const fn is_forward(self) -> bool {
        self.0 >> KIND_SHIFT == 0
    }

    pub(super) const fn is_stacked(self) -> bool {
        self.0 >> KIND_SHIFT == 2
    }

    /// Whether the kind is [`ClassKind::Underlay`] or [`ClassKind::Kernel`].
    pub(super) const fn is_underlay(self) -> bool {
        matches!(self.0 >> KIND_SHIFT, 4 | 5)
    }

    /// Returns the frame's underlay link, or `None` if this is not an underlay class.
    #[inline]
    pub(crate) const fn as_underlay(self) -> Option<UnderlayId> {
        if self.0 >> KIND_SHIFT == 4 { Some(UnderlayId(self.fid().0)) } else { None }
    }

    #[inline]
    pub(crate) const fn fid(self) -> Fid {
        Fid((self.0 & 0xffff) as u16)
    }

    #[inline]
    pub(crate) const fn bridge_port(self) -> BridgePortId {
        BridgePortId((self.0 >> BRIDGE_PORT_SHIFT & 0xfff) as u16)
    }

    pub(crate) fn kind(self) -> ClassKind {
        match self.0 >> KIND_SHIFT {
            0 => ClassKind::Forward { fid: self.fid(), bridge_port: self.bridge_port() },
            1 => {
                let reason = DropReason::ALL.get((self.0 & 0xff) as usize);
                ClassKind::Drop(reason.copied().unwrap_or(DropReason::VlanUnknown))
            }
            2 => ClassKind::Stacked(self.fid().0),
            4 => ClassKind::Underlay(UnderlayId(self.fid().0)),
            5 => ClassKind::Kernel(UnderlayId(self.fid().0)),
            _ => ClassKind::Untagged,
        }
    }
}
