//! Where a frame belongs, in 32 bits.

use std::sync::Arc;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::TUNNEL_GROUP;
use bridge_model::types::{Fid, MemberId, SegmentId, UnderlayId};
use wire::tunnel::Mark;

use super::MemberImage;

/// `kind:4 | member:12 | fid:16`. Kind 0 is [`ClassKind::Forward`], so that one comparison tells
/// the common case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct ClassWord(u32);

/// A class with what the packet path needs of its learning domain and of the member that the frame
/// came in by: 16 octets, so that a frame touches one line of its trunk's table (64 KiB, of which
/// only the VIDs in use are read) and nothing of the domain or the member itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(C, align(16))]
pub(crate) struct ClassEntry {
    pub(crate) word: ClassWord,
    pub(crate) members: MemberRange,
    /// Index of the per-VID counters of the member, 0 if it has none; the low 12 bits are the VID.
    pub(crate) vid_counter: u32,
    /// The split-horizon group of the member; of whatever came by a tunnel that of tunnels.
    pub(crate) group: u16,
    /// What other hosts are told of it; of a frame that came by a tunnel, what its host says.
    pub(crate) mark: Mark,
    /// 0. Padding in its place would keep [`wide`](Self::wide) from being two loads.
    pub(crate) spare: u8,
}

const _: () = assert!(size_of::<ClassEntry>() == 16, "four to a cache line");

impl ClassEntry {
    pub(crate) const NONE: Self = Self::without(ClassWord::forward(Fid(0), MemberId(0)));

    /// A class that leads to no domain.
    pub(crate) const fn without(word: ClassWord) -> Self {
        Self {
            word,
            members: MemberRange::EMPTY,
            vid_counter: 0,
            group: 0,
            mark: Mark::NONE,
            spare: 0,
        }
    }

    /// The class of frames that an interface takes for `member`.
    pub(super) fn of_port(
        word: ClassWord,
        members: MemberRange,
        member: &MemberImage,
        segment: SegmentId,
    ) -> Self {
        // They have not come by a tunnel, even if that is the way back.
        let group = if member.group() == TUNNEL_GROUP { 0 } else { member.group() };
        Self {
            word,
            members,
            vid_counter: member.vid_counter(),
            group,
            mark: Mark::from(segment),
            spare: 0,
        }
    }

    /// The VID of the place that a frame came in by, 0 for none.
    #[inline]
    pub(crate) const fn vid(self) -> u16 {
        (self.vid_counter & 0xfff) as u16
    }

    #[inline]
    pub(crate) const fn wide(&self) -> WideClass {
        WideClass([
            self.word.0 as u64 | (self.members.0 as u64) << 32,
            self.vid_counter as u64
                | (self.group as u64) << 32
                | (self.mark.0 as u64) << 48
                | (self.spare as u64) << 56,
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
            members: MemberRange((first >> 32) as u32),
            vid_counter: second as u32,
            group: (second >> 32) as u16,
            mark: Mark((second >> 48) as u8),
            spare: (second >> 56) as u8,
        }
    }

    /// The number of the member that the frame came in by.
    #[inline]
    pub(crate) const fn member(self) -> u64 {
        self.0[0] >> MEMBER_SHIFT & 0xfff
    }

    /// As [`MemberRange::index`].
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

/// The members of a learning domain: `count:12 | first:20`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(transparent)]
pub(crate) struct MemberRange(u32);

impl MemberRange {
    pub(crate) const EMPTY: Self = Self(0);
    /// Members of all domains together.
    pub(crate) const FIRST_LIMIT: usize = 1 << 20;

    pub(crate) const fn new(first: u32, count: u16) -> Self {
        // A domain has at most 4096 members with number 0, which is never used: 4095 others.
        let highest = if count == 0 { 0 } else { count as u32 - 1 };
        Self(first & 0xf_ffff | (highest & 0xfff) << 20)
    }

    /// All numbers, used or not.
    pub(crate) fn numbers(self) -> impl Iterator<Item = MemberId> {
        // 12 bits.
        (0..=self.0 >> 20).filter_map(|number| u16::try_from(number).ok().map(MemberId))
    }

    /// The index of a member; that of number 0, which is unused, for a number that is out of range.
    #[inline]
    pub(crate) const fn index(self, member: MemberId) -> usize {
        let number = if member.0 as u32 <= self.0 >> 20 { member.0 as u32 } else { 0 };
        ((self.0 & 0xf_ffff) + number) as usize
    }
}

/// One class for every VID, 0 and 4095 included.
pub(crate) type ClassTable = [ClassEntry; 4096];

/// A table that drops every VID for this reason, but that VID 0 is a priority tag and 4095 is reserved.
pub(super) fn uniform(reason: DropReason) -> Arc<ClassTable> {
    let word = |vid| match vid {
        0 => ClassWord::UNTAGGED,
        4095 => ClassWord::drop(DropReason::VlanReserved),
        _ => ClassWord::drop(reason),
    };
    // On the heap from the start: 64 KiB are too much for a stack.
    let table: Arc<[ClassEntry]> = (0..4096).map(word).map(ClassEntry::without).collect();
    table.try_into().unwrap_or_else(|_| unreachable!("the slice above has 4096 elements"))
}

const KIND_SHIFT: u32 = 28;
const MEMBER_SHIFT: u32 = 16;

/// What a [`ClassWord`] says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClassKind {
    Forward {
        fid: Fid,
        member: MemberId,
    },
    Drop(DropReason),
    /// By the inner VID, in this table of stacked classes.
    Stacked(u16),
    /// A priority tag: what untagged frames are.
    Untagged,
    /// A frame of this underlay link.
    Underlay(UnderlayId),
    /// A frame from the kernel for this underlay link.
    Kernel(UnderlayId),
}

impl ClassWord {
    pub(crate) const UNTAGGED: Self = Self(3 << KIND_SHIFT);

    pub(crate) const fn forward(fid: Fid, member: MemberId) -> Self {
        Self(fid.0 as u32 | (member.0 as u32 & 0xfff) << MEMBER_SHIFT)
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

    /// The frame is to be forwarded: [`fid`](Self::fid) and [`member`](Self::member) are valid.
    #[inline]
    pub(crate) const fn is_forward(self) -> bool {
        self.0 >> KIND_SHIFT == 0
    }

    pub(super) const fn is_stacked(self) -> bool {
        self.0 >> KIND_SHIFT == 2
    }

    /// It is [`ClassKind::Underlay`] or [`ClassKind::Kernel`].
    pub(super) const fn is_of_underlay(self) -> bool {
        matches!(self.0 >> KIND_SHIFT, 4 | 5)
    }

    /// The underlay link that the frame belongs to.
    #[inline]
    pub(crate) const fn as_underlay(self) -> Option<UnderlayId> {
        if self.0 >> KIND_SHIFT == 4 { Some(UnderlayId(self.fid().0)) } else { None }
    }

    #[inline]
    pub(crate) const fn fid(self) -> Fid {
        Fid((self.0 & 0xffff) as u16)
    }

    #[inline]
    pub(crate) const fn member(self) -> MemberId {
        MemberId((self.0 >> MEMBER_SHIFT & 0xfff) as u16)
    }

    pub(crate) fn kind(self) -> ClassKind {
        match self.0 >> KIND_SHIFT {
            0 => ClassKind::Forward { fid: self.fid(), member: self.member() },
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
