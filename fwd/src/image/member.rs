//! One place that a learning domain can send to, in 16 octets.

use bridge_model::compile::{HostView, Redirect, TUNNEL_GROUP};
use bridge_model::types::{InterfaceId, SegmentId, Tpid, VlanId, Vni};
use wire::ethernet::{ADDRESSES_LEN, HEADER_LEN, has_tag_at};
use wire::tunnel::{Mark, VXLAN_FLAG_VNI};

use super::{ClassEntry, WideClass};
use crate::counters::{PortSlot, WITHOUT_LEASE};

/// How a frame leaves towards a member.
#[derive(Clone, Copy, Debug)]
#[repr(C, align(16))]
pub(crate) struct MemberImage {
    pub(crate) push: Push,
    interface: u16,
    /// The split-horizon group, [`FLOODS_ELSEWHERE`], or a segment from [`SEGMENTS`] on.
    group: u16,
    /// `MTU:16 | port slot:16 | index of the per-VID counters:32`, and [`WITHOUT_LEASE`]: what is noted of
    /// every frame that leaves is one load away.
    counters: u64,
}

const _: () = assert!(size_of::<MemberImage>() == 16, "four to a cache line");

/// Stands for the group of a place that has none, and that another host floods to.
const FLOODS_ELSEWHERE: u16 = u16::MAX - 1;
/// From here on stand segments for the group of a place that has none.
const SEGMENTS: u16 = 0xff00;

/// No interface and no peer has this number: the member is not in use.
const RETIRED: u16 = u16::MAX;
/// From here on numbers of interfaces are those of peers, so that one comparison tells a place that
/// needs no closer look.
const PEER: u16 = 0x8000;
/// From here to there they are those of aggregations.
const LAG: u16 = PEER - 0x100;
const _: () = assert!(MemberImage::MAX_LAGS == HostView::LAGS_MAX);

impl MemberImage {
    /// Numbers of interfaces that can be sent to.
    pub(crate) const MAX_INTERFACES: usize = LAG as usize;
    /// Aggregations.
    pub(crate) const MAX_LAGS: usize = (PEER - LAG) as usize;

    pub(crate) const UNUSED: Self =
        Self { push: Push::NONE, interface: RETIRED, group: 0, counters: 0 };

    /// A place behind `interface`, which takes layer 3 packets of `mtu` octets. `vid_counter` is the
    /// index of the per-VID counters; its low 12 bits are the VID, 0 for a port without.
    pub(crate) fn new(
        (interface, mtu): (InterfaceId, u16),
        (port, vid_counter): (PortSlot, u32),
        push: Push,
        group: u16,
    ) -> Self {
        let counters = u64::from(mtu) << 48 | u64::from(port.0) << 32 | u64::from(vid_counter);
        Self { push, interface: interface.0, group, counters }
    }

    /// The same place, which is in no group, in a segment that hosts tell each other of.
    pub(super) fn in_segment(self, segment: SegmentId) -> Self {
        if segment == SegmentId::NONE {
            return self;
        }
        Self { group: SEGMENTS | u16::from(segment.0), ..self }
    }

    /// Whether a frame that came in by `class` must not go here: it is of the same split-horizon group, or leads to
    /// the segment that the frame came from.
    #[inline]
    pub(crate) fn is_beyond_horizon(&self, class: &ClassEntry) -> bool {
        // Of most frames one end is in no group and no segment.
        class.group != 0
            && self.group != 0
            && (self.group() == class.group
                || class.group == TUNNEL_GROUP && self.is_in(class.mark))
    }

    /// Whether it leads to the segment that a frame came from, as another host says.
    #[inline]
    fn is_in(&self, mark: Mark) -> bool {
        let segment = mark.segment();
        segment != SegmentId::NONE && self.group == SEGMENTS | u16::from(segment.0)
    }

    /// The same place if another host floods to it; it is in no group.
    pub(super) const fn without_floods(self) -> Self {
        Self { group: FLOODS_ELSEWHERE, ..self }
    }

    /// The same place for frames that no bridge has anything to do with: they pass from trunk to trunk.
    pub(super) const fn in_transit(self) -> Self {
        Self { counters: self.counters | WITHOUT_LEASE as u64, ..self }
    }

    /// Whether this host floods to it.
    #[inline]
    pub(crate) const fn takes_floods(&self) -> bool {
        self.group != FLOODS_ELSEWHERE
    }

    /// The split-horizon group, 0 for none.
    #[inline]
    pub(crate) const fn group(&self) -> u16 {
        if self.group < SEGMENTS || self.group == TUNNEL_GROUP { self.group } else { 0 }
    }

    /// What stands for the interface of a place behind an aggregation, by its index in the image. The
    /// MTU of such a place is 0.
    pub(super) const fn lag(index: u16) -> InterfaceId {
        InterfaceId(LAG + index)
    }

    /// The index of the aggregation; of any other member one that no aggregation has.
    #[inline]
    pub(crate) const fn as_lag(&self) -> usize {
        (self.interface ^ LAG) as usize
    }

    /// The same place on one member of its aggregation.
    #[inline]
    pub(crate) const fn on(&self, interface: InterfaceId, mtu: u16) -> Self {
        let counters = self.counters() | (mtu as u64) << 48;
        Self { interface: interface.0, counters, ..*self }
    }

    /// The far end of a tunnel: `peer` is an index into [`Image::peers`](super::Image). Its MTU is 0,
    /// so that the comparison which every frame makes tells tunnels, too. With `clamps`, TCP SYN
    /// segments are looked for.
    pub(crate) const fn tunnel(
        peer: u16,
        vni: Vni,
        slot: PortSlot,
        group: u16,
        clamps: bool,
    ) -> Self {
        let counters = (slot.0 as u64) << 32;
        Self { push: Push::tunnel(vni, clamps), interface: PEER | peer, group, counters }
    }

    /// The same tunnel, to which these frames from other tunnels go on.
    pub(super) const fn with_redirect(self, redirect: Redirect) -> Self {
        Self { push: Push(self.push.0 | (redirect as u32) << Push::REDIRECT), ..self }
    }

    /// Which frames from other tunnels go on to it.
    pub(crate) const fn redirect(&self) -> Redirect {
        match self.push.0 >> Push::REDIRECT & 3 {
            _ if self.is_local() => Redirect::Never,
            code if code == Redirect::FromHosts as u32 => Redirect::FromHosts,
            code if code == Redirect::FromAll as u32 => Redirect::FromAll,
            _ => Redirect::Never,
        }
    }

    /// Of the far end of a tunnel: the peer's index in the image, and the VNI. Of any other member the
    /// index is one that no peer has.
    #[inline]
    pub(crate) const fn as_tunnel(&self) -> (usize, u32) {
        // Peers are fewer than 0x7fff, which a retired member makes here; interfaces make more.
        ((self.interface ^ PEER) as usize, self.push.vni())
    }

    /// In use, and no tunnel.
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

    /// Largest layer 3 packet, in octets.
    #[inline]
    pub(crate) const fn mtu(&self) -> usize {
        (self.counters >> 48) as usize
    }

    /// Whether it is behind an interface that takes a frame of `octets`, tags of its own not counted.
    #[inline]
    pub(crate) const fn takes(&self, octets: usize) -> bool {
        // Tunnels and aggregations have an MTU of 0, and no frame is as short as a header.
        octets <= self.mtu() + HEADER_LEN
    }

    /// Largest layer 3 packet, in octets.
    pub(crate) const fn layer3_mtu(&self) -> u16 {
        (self.counters >> 48) as u16
    }

    /// The port that frames count for.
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

    /// Port and per-VID counters in the low 48 bits.
    #[inline]
    pub(crate) const fn counters(&self) -> u64 {
        self.counters & 0xffff_ffff_ffff
    }

    #[inline]
    pub(crate) const fn wide(&self) -> WideMember {
        let way = self.push.0 as u64 | (self.interface as u64) << 32 | (self.group as u64) << 48;
        WideMember([way, self.counters])
    }
}

/// A [`MemberImage`] for vector code, in which fields of different widths would cost shuffles.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WideMember(pub(crate) [u64; 2]);

impl WideMember {
    #[inline]
    #[expect(clippy::cast_possible_truncation, reason = "each field has its own bits")]
    pub(crate) const fn image(self) -> MemberImage {
        let [way, counters] = self.0;
        MemberImage {
            push: Push(way as u32),
            interface: (way >> 32) as u16,
            group: (way >> 48) as u16,
            counters,
        }
    }

    /// True wherever [`MemberImage::is_beyond_horizon`] is, and hardly ever elsewhere.
    #[inline]
    #[expect(clippy::needless_bitwise_bool, reason = "a branch would end the vector code")]
    pub(crate) const fn may_be_beyond_horizon(self, class: WideClass) -> bool {
        let (group, segment) = (self.0[0] >> 48, SEGMENTS as u64 | class.mark() & 0x7f);
        (class.group() != 0) & ((group == class.group()) | (group == segment))
    }

    /// [`Push::outer`] as a little-endian word.
    #[inline]
    pub(crate) const fn tag(self, tci: u16) -> u64 {
        let tpid = if self.0[0] & 1 << 12 == 0 { 0x0081 } else { 0xa888 };
        tpid | (self.0[0] & 0xfff | tci as u64 & 0xf000).swap_bytes() >> 32
    }

    /// Of a tunnel: the VXLAN header of a frame that came in by `class`, as a little-endian word.
    #[inline]
    pub(crate) const fn vxlan_word(self, class: WideClass) -> u64 {
        ((self.0[0] & 0xff_ffff) << 8 | class.mark()).swap_bytes() | VXLAN_FLAG_VNI as u64
    }

    /// The same for members whose frames one loop can make ready: those behind interfaces that push as many tags,
    /// those that do so behind one aggregation, or tunnels that clamp, or do not. The low 24 bits are 0.
    #[inline]
    pub(crate) const fn kind(self) -> u64 {
        const COUNT: u64 = 3 << 30;
        let way = self.0[0];
        let is_lag = way & 0xff00 << 32 == (LAG as u64) << 32;
        way & if is_lag { COUNT | 0xffff << 32 } else { COUNT | 1 << 24 }
    }
}

/// `count:2 | inner vid:12 (bits 16..28) | native:1 (bit 13) | outer is 0x88a8:1 (bit 12) | outer vid:12`; of a tunnel
/// `3:2 | redirect:2 (from bit 25) | clamps:1 | VNI:24`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct Push(u32);

impl Push {
    pub(crate) const NONE: Self = Self(0);
    /// What [`count`](Self::count) says of a tunnel.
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

    /// Of a native VLAN that leaves untagged. It counts as two tags, which no short cut takes, until it is
    /// [settled](Self::settled) for a frame.
    pub(crate) const fn native(tpid: Tpid, vid: VlanId) -> Self {
        Self(Self::one(tpid, vid).0 & 0x1fff | Self::NATIVE | 2 << 30)
    }

    /// The tags that `frame` gets in place of `pop` octets of its own. A native VLAN keeps its tag in front of a
    /// tagged payload, which would otherwise arrive in the VLAN that it names.
    #[inline]
    pub(crate) fn settled(self, frame: &[u8], pop: usize) -> Self {
        if self.0 & Self::NATIVE == 0 || self.count() == Self::TUNNEL {
            self
        } else if has_tag_at(frame, ADDRESSES_LEN + pop) {
            Self(self.0 & 0x1fff | 1 << 30)
        } else {
            Self::NONE
        }
    }

    const fn tunnel(vni: Vni, clamps: bool) -> Self {
        Self(vni.get() | (clamps as u32) << 24 | 3 << 30)
    }

    /// The VNI, of a tunnel.
    #[inline]
    const fn vni(self) -> u32 {
        self.0 & 0xff_ffff
    }

    /// TCP SYN segments are looked for, in a tunnel.
    #[inline]
    pub(crate) const fn clamps(self) -> bool {
        self.0 >> 24 & 1 != 0
    }

    /// How many tags, 0 to 2, or [`TUNNEL`](Self::TUNNEL).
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
