//! The egress description of one bridge port, in 16 bytes.

use bridge_model::compile::{HostView, ISOLATED_GROUP, Redirect, TUNNEL_GROUP};
use bridge_model::types::{InterfaceId, SegmentId, Tpid, VlanId, Vni};
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, has_tag_at};
use wire::tunnel::{Mark, VNI_OF_HOSTS};

use super::{ClassEntry, WideClass};
use crate::counters::{PortSlot, TxMeta, WITHOUT_LEASE};

/// Describes how a frame is sent to a bridge port.
#[derive(Clone, Copy, Debug)]
#[repr(C, align(16))]
pub(crate) struct BridgePortImage {
    pub(crate) push: Push,
    interface: u16,
    /// The split-horizon group, or [`FLOODS_ELSEWHERE`], or [`SEGMENTS`] plus an Ethernet segment ID.
    group: u16,
    /// `MTU:16 | port slot:16 | index of the per-VID counters:32`, and [`WITHOUT_LEASE`], so that a frame's TX metadata
    /// takes one load.
    counters: u64,
}

const _: () = assert!(size_of::<BridgePortImage>() == 16, "four to a cache line");

/// Stored in `group` for a bridge port that has no split-horizon group and that another host floods to.
const FLOODS_ELSEWHERE: u16 = u16::MAX - 1;
/// Values of `group` at or above this encode the Ethernet segment of a bridge port that has no split-horizon group.
const SEGMENTS: u16 = 0xff00;
// One value keeps the frames of isolated ports from an isolated port: local ones by their group, others by their mark.
const _: () = assert!(ISOLATED_GROUP == SEGMENTS | Mark::ISOLATED.0 as u16);

/// Interface number of an unused bridge port. No interface or peer has it.
const RETIRED: u16 = u16::MAX;
/// Interface numbers at or above this denote tunnel peers, so one comparison detects a local bridge port.
const PEER: u16 = 0x8000;
/// Interface numbers from here up to `PEER` denote LAGs.
const LAG: u16 = PEER - 0x100;
const _: () = assert!(BridgePortImage::MAX_LAGS == HostView::LAGS_MAX);

impl BridgePortImage {
    /// Maximum number of egress interfaces.
    pub(crate) const MAX_INTERFACES: usize = LAG as usize;
    /// Maximum number of LAGs.
    pub(crate) const MAX_LAGS: usize = (PEER - LAG) as usize;

    pub(crate) const UNUSED: Self =
        Self { push: Push::NONE, interface: RETIRED, group: 0, counters: 0 };

    /// Returns a bridge port on `interface`, with a layer 3 MTU of `mtu` bytes. `vid_counter` is the index of the
    /// per-VID counters; its low 12 bits are the VID, or 0 for a port without VIDs.
    pub(crate) fn new(
        interface: InterfaceId,
        mtu: u16,
        port: PortSlot,
        vid_counter: u32,
        push: Push,
        group: u16,
    ) -> Self {
        let counters = u64::from(mtu) << 48 | u64::from(port.0) << 32 | u64::from(vid_counter);
        Self { push, interface: interface.0, group, counters }
    }

    /// Assigns a bridge port without a split-horizon group to an Ethernet segment.
    pub(super) fn in_segment(self, segment: SegmentId) -> Self {
        if segment == SegmentId::NONE {
            return self;
        }
        Self { group: SEGMENTS | u16::from(segment.0), ..self }
    }

    /// Whether split horizon forbids sending a frame of `class` here: both are in the same group, or this port leads
    /// back to the frame's source segment.
    #[inline]
    pub(crate) fn violates_split_horizon(&self, class: &ClassEntry) -> bool {
        // For most frames, one end has neither a group nor a segment.
        class.group != 0
            && self.group != 0
            && (self.group == class.group
                || class.group == TUNNEL_GROUP && self.is_in_segment(class.mark))
    }

    /// Whether this is an isolated access port. The last VLAN link of another bridge may have the same `group`.
    #[inline]
    pub(crate) const fn is_isolated(&self) -> bool {
        self.group == ISOLATED_GROUP && self.vid() == 0
    }

    /// Whether this bridge port leads to the source segment named in another host's mark.
    #[inline]
    fn is_in_segment(&self, mark: Mark) -> bool {
        let segment = mark.segment();
        segment != SegmentId::NONE && self.group == SEGMENTS | u16::from(segment.0)
    }

    /// Marks a bridge port without a split-horizon group as getting its floods from another host, not from this one.
    pub(super) const fn without_floods(self) -> Self {
        Self { group: FLOODS_ELSEWHERE, ..self }
    }

    /// Marks the bridge port as carrying transit frames, which go from trunk to trunk and need no lease.
    pub(super) const fn in_transit(self) -> Self {
        Self { counters: self.counters | WITHOUT_LEASE as u64, ..self }
    }

    /// Whether this host floods to the bridge port.
    #[inline]
    pub(crate) const fn takes_floods(&self) -> bool {
        self.group != FLOODS_ELSEWHERE
    }

    /// The split-horizon group, 0 for none.
    #[inline]
    pub(crate) const fn group(&self) -> u16 {
        if self.group < SEGMENTS || self.group == TUNNEL_GROUP { self.group } else { 0 }
    }

    /// Returns the pseudo interface number for the LAG with this index in the image. A bridge port on a LAG has MTU 0.
    pub(super) const fn lag(index: u16) -> InterfaceId {
        InterfaceId(LAG + index)
    }

    /// Returns the LAG's index, which is out of range for any other bridge port.
    #[inline]
    pub(crate) const fn as_lag(&self) -> usize {
        (self.interface ^ LAG) as usize
    }

    /// Returns this bridge port bound to one member of its LAG.
    #[inline]
    pub(crate) const fn on_lag_member(&self, interface: InterfaceId, mtu: u16) -> Self {
        let counters = self.counters() | (mtu as u64) << 48;
        Self { interface: interface.0, counters, ..*self }
    }

    /// Returns a tunnel bridge port; `peer` is an index into [`Image::peers`](super::Image). Its MTU is 0, so the MTU
    /// check that every frame makes also detects tunnels. `clamps` enables TCP MSS clamping.
    pub(crate) const fn tunnel(
        peer: u16,
        vni: Vni,
        slot: PortSlot,
        group: u16,
        clamps: bool,
    ) -> Self {
        let counters = (slot.0 as u64) << 32;
        Self { push: Push::tunnel(vni.get(), clamps), interface: PEER | peer, group, counters }
    }

    /// Returns the tunnel of a pseudowire to `peer`, with the counters of `tx_meta`.
    pub(crate) const fn pseudowire(peer: u16, tx_meta: TxMeta) -> Self {
        let counters =
            (tx_meta.port().0 as u64) << 32 | (tx_meta.vid_counter() | WITHOUT_LEASE) as u64;
        Self { push: Push::tunnel(VNI_OF_HOSTS, false), interface: PEER | peer, group: 0, counters }
    }

    /// Sets which frames from other tunnels may be redirected into this tunnel.
    pub(super) const fn with_redirect(self, redirect: Redirect) -> Self {
        Self { push: Push(self.push.0 | (redirect as u32) << Push::REDIRECT), ..self }
    }

    /// Returns which frames from other tunnels may be redirected into this tunnel.
    pub(crate) const fn redirect(&self) -> Redirect {
        match self.push.0 >> Push::REDIRECT & 3 {
            _ if self.is_local() => Redirect::Never,
            code if code == Redirect::FromHosts as u32 => Redirect::FromHosts,
            code if code == Redirect::FromAll as u32 => Redirect::FromAll,
            _ => Redirect::Never,
        }
    }

    /// Returns a tunnel's peer index and VNI. For any other bridge port the index is out of range.
    #[inline]
    pub(crate) const fn as_tunnel(&self) -> (usize, u32) {
        // Peer indices are below 0x7fff. A retired bridge port yields exactly 0x7fff, and a local interface yields a
        // larger value.
        (Self::peer_index(self.interface()), self.push.vni())
    }

    /// Returns the peer index in a tunnel's [interface number](Self::interface). It is out of range for any other.
    #[inline]
    pub(crate) const fn peer_index(interface: InterfaceId) -> usize {
        (interface.0 ^ PEER) as usize
    }

    /// Whether the bridge port is in use and is not a tunnel.
    #[inline]
    pub(crate) const fn is_local(&self) -> bool {
        self.interface < PEER
    }

    #[inline]
    pub(crate) const fn is_used(&self) -> bool {
        self.interface != RETIRED
    }

    #[inline]
    pub(crate) const fn interface(&self) -> InterfaceId {
        InterfaceId(self.interface)
    }

    /// Largest layer 3 packet, in bytes.
    #[inline]
    pub(crate) const fn mtu(&self) -> usize {
        (self.counters >> 48) as usize
    }

    /// Whether this is a plain interface whose MTU fits a frame of `len` bytes, not counting pushed tags.
    #[inline]
    pub(crate) const fn fits(&self, len: usize) -> bool {
        // Tunnels and LAGs have an MTU of 0, and every frame is longer than its header.
        len <= self.mtu() + HEADER_LEN
    }

    /// Largest layer 3 packet, in bytes.
    pub(crate) const fn layer3_mtu(&self) -> u16 {
        (self.counters >> 48) as u16
    }

    /// The port that sent frames are counted for.
    #[inline]
    pub(crate) const fn port(&self) -> PortSlot {
        PortSlot((self.counters >> 32 & 0xffff) as u16)
    }

    /// Index of the per-VID counters, 0 for a port without VIDs.
    #[inline]
    pub(crate) const fn vid_counter(&self) -> u32 {
        (self.counters & 0xffff_ffff) as u32 & !WITHOUT_LEASE
    }

    /// The VID, 0 for a port without VIDs.
    #[inline]
    pub(crate) const fn vid(&self) -> u16 {
        (self.counters & 0xfff) as u16
    }

    /// Returns the port slot and the per-VID counter index, packed in the low 48 bits.
    #[inline]
    pub(crate) const fn counters(&self) -> u64 {
        self.counters & 0xffff_ffff_ffff
    }

    #[inline]
    pub(crate) const fn wide(&self) -> WideBridgePort {
        let egress = self.push.0 as u64 | (self.interface as u64) << 32 | (self.group as u64) << 48;
        WideBridgePort([egress, self.counters])
    }
}

/// A [`BridgePortImage`] for vector code, in which fields of different widths would cost shuffles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WideBridgePort(pub(crate) [u64; 2]);

impl WideBridgePort {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "each field has its own bits")]
    pub(crate) const fn image(self) -> BridgePortImage {
        let [egress, counters] = self.0;
        BridgePortImage {
            push: Push(egress as u32),
            interface: (egress >> 32) as u16,
            group: (egress >> 48) as u16,
            counters,
        }
    }

    /// [`BridgePortImage::is_used`] for vector code.
    #[inline]
    pub(crate) const fn is_used(self) -> bool {
        self.0[0] & 0xffff << 32 != (RETIRED as u64) << 32
    }

    /// A branch-free superset of [`BridgePortImage::violates_split_horizon`], with rare false positives.
    #[inline]
    #[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
    pub(crate) const fn may_violate_split_horizon(self, class: WideClass) -> bool {
        let (group, segment) = (self.0[0] >> 48, SEGMENTS as u64 | class.mark() & 0x7f);
        (class.group() != 0) & ((group == class.group()) | (group == segment))
    }

    /// [`Push::outer`] as a little-endian word.
    #[inline]
    pub(crate) const fn tag(self, tci: u16) -> u64 {
        let tpid = if self.0[0] & 1 << 12 == 0 { 0x0081 } else { 0xa888 };
        tpid | (self.0[0] & 0xfff | tci as u64 & 0xf000).swap_bytes() >> 32
    }

    /// [`BridgePortImage::counters`] of a tunnel, which has no MTU to mask.
    #[inline]
    pub(crate) const fn tunnel_counters(self) -> u64 {
        self.0[1]
    }

    /// Returns a key that is equal for bridge ports that one egress loop can process together: plain interfaces that
    /// push the same number of tags, ports of one LAG that push the same number of tags, or tunnels with the same MSS
    /// clamping. The low 24 bits are 0.
    #[inline]
    pub(crate) const fn batch_key(self) -> u64 {
        const COUNT: u64 = 3 << 30;
        let egress = self.0[0];
        let is_lag = egress & 0xff00 << 32 == (LAG as u64) << 32;
        egress & if is_lag { COUNT | 0xffff << 32 } else { COUNT | 1 << 24 }
    }
}

/// The tags to push: `count:2 | inner vid:12 (bits 16..28) | native:1 (bit 13) | outer is 0x88a8:1 (bit 12) | outer
/// vid:12`. For a tunnel: `3:2 | redirect:2 (from bit 25) | clamps:1 | VNI:24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct Push(u32);

impl Push {
    pub(crate) const NONE: Self = Self(0);
    /// The [`count`](Self::count) of a tunnel.
    pub(crate) const TUNNEL: usize = 3;
    const REDIRECT: u32 = 25;
    const NATIVE: u32 = 1 << 13;

    pub(crate) const fn one(tpid: Tpid, vid: VlanId) -> Self {
        let service = if matches!(tpid, Tpid::STag) { 1 << 12 } else { 0 };
        Self(vid.get() as u32 | service | 1 << 30)
    }

    pub(crate) const fn two(tpid: Tpid, outer: VlanId, inner: VlanId) -> Self {
        let one = Self::one(tpid, outer).0 & 0x1fff;
        Self(one | (inner.get() as u32) << 16 | 2 << 30)
    }

    /// Returns the `Push` for a native VLAN with untagged egress. Until it is [resolved](Self::resolve_native) for a
    /// frame it counts as two tags, which keeps it off all fast paths.
    pub(crate) const fn native(tpid: Tpid, vid: VlanId) -> Self {
        Self(Self::one(tpid, vid).0 & 0x1fff | Self::NATIVE | 2 << 30)
    }

    /// Returns the tags that replace the first `pop` bytes of tags of `frame`. A native VLAN keeps its tag in front of
    /// a tagged payload, which would otherwise end up in the payload's VLAN.
    #[inline]
    pub(crate) fn resolve_native(self, frame: &[u8], pop: usize) -> Self {
        if self.0 & Self::NATIVE == 0 || self.count() == Self::TUNNEL {
            self
        } else if has_tag_at(frame, ADDRESSES_LEN + pop) {
            Self(self.0 & 0x1fff | 1 << 30)
        } else {
            Self::NONE
        }
    }

    const fn tunnel(vni: u32, clamps: bool) -> Self {
        Self(vni | (clamps as u32) << 24 | 3 << 30)
    }

    /// The VNI of a tunnel.
    #[inline]
    const fn vni(self) -> u32 {
        self.0 & 0xff_ffff
    }

    /// Whether a tunnel clamps the TCP MSS.
    #[inline]
    pub(crate) const fn clamps(self) -> bool {
        self.0 >> 24 & 1 != 0
    }

    /// Returns the number of tags, 0 to 2, or [`TUNNEL`](Self::TUNNEL).
    #[inline]
    pub(crate) const fn count(self) -> usize {
        (self.0 >> 30) as usize
    }

    /// The outer tag as it goes on the wire, with PCP and DEI from `tci`.
    #[inline]
    pub(crate) const fn outer(self, tci: u16) -> [u8; 4] {
        let tpid: u32 = if self.0 & 1 << 12 == 0 { 0x8100 } else { 0x88a8 };
        (tpid << 16 | self.0 & 0xfff | (tci & 0xf000) as u32).to_be_bytes()
    }

    /// The inner tag (always 0x8100) as it goes on the wire.
    #[inline]
    pub(crate) const fn inner(self, tci: u16) -> [u8; 4] {
        (0x8100_0000 | self.0 >> 16 & 0xfff | (tci & 0xf000) as u32).to_be_bytes()
    }
}
