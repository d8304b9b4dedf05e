//! The compiled configuration as workers read it: an immutable, compact copy of
//! [`Tables`](bridge_model::compile::Tables).
//!
//! What a known unicast frame touches, and why it has this size:
//!
//! | array | element | octets | note |
//! |---|---|---|---|
//! | interfaces | [`InterfaceImage`] | 64 | one line: the whole burst reads the same one |
//! | classes | [`ClassEntry`] by VID | 16 | four to a line; only those of the VIDs in use are read |
//! | members | [`MemberImage`] | 16 | four to a line; a learning domain has a handful, so they share one |
//!
//! A class carries what is needed of its learning domain and of the ingress member, so those are
//! read for flooding only. Everything else (reserved addresses, storm limits, names, ageing) is read rarely and lies apart.

mod build;
mod class;
mod domains;
mod error;
mod exits;
mod flood;
mod groups;
mod lag;
mod listing;
mod member;
mod mirror;
mod peer;
mod rows;
mod standby;
mod underlay;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{MacLimit, ReservedAction};
use bridge_model::topology::MacPolicy;
use bridge_model::types::{Epoch, Fid, InterfaceId, MemberId};
use wire::tunnel::Mark;

use crate::counters::PortSlot;
use crate::live::{Lease, Live};
use crate::mac::{AgeTable, MacTable};
use crate::storm::StormImage;

pub use build::ImageParts;
pub(crate) use class::{ClassEntry, ClassKind, ClassTable, ClassWord, MemberRange, WideClass};
pub use error::ImageError;
pub(crate) use lag::{LagImage, LagMemberImage};
pub(crate) use member::{MemberImage, Push, WideMember};
pub(crate) use peer::{Format, PathImage, PeerImage};
pub(crate) use underlay::{LinkImage, SourceImage, UnderlayImage, VniImage};

/// Everything that workers read, frozen.
#[derive(Clone, Debug)]
pub struct Image {
    epoch: Epoch,
    source: Arc<build::Source>,
    pub(crate) mac: Arc<MacTable>,
    pub(crate) ages: Arc<AgeTable>,
    pub(crate) live: Arc<Live>,
    pub(crate) interfaces: Box<[InterfaceImage]>,
    /// What an interface that the image does not have looks like.
    pub(crate) absent: InterfaceImage,
    pub(crate) fids: Box<[FidImage]>,
    pub(crate) members: Box<[MemberImage]>,
    /// As `members`, up to the last one that is not [`MacPolicy::OPEN`]. Read for sources that have no entry there.
    policies: Box<[MacPolicy]>,
    /// Indices into `members`.
    pub(crate) floods: Box<[u32]>,
    /// The far ends of tunnels, by [`PeerId`](bridge_model::types::PeerId), and then flood groups.
    pub(crate) peers: Arc<[PeerImage]>,
    /// Aggregations, by what [`MemberImage::as_lag`] says.
    pub(crate) lags: Box<[LagImage]>,
    /// By [`InterfaceImage::lag_member`], less 1.
    pub(crate) lag_members: Box<[LagMemberImage]>,
    /// By `InterfaceImage::transit`, less 1: trunks whose data meets no bridge.
    transits: Box<[InterfaceImage]>,
    /// Some bridge answers for known neighbours.
    pub(crate) has_suppression: bool,
    /// Some VLAN passes from one host to another.
    pub(crate) has_passing: bool,
    /// A VLAN passes or the host has a sibling, so a flood may need more than its list.
    pub(crate) has_flood_extras: bool,
    /// What arrives on the underlay.
    pub(crate) underlay: UnderlayImage,
    pub(crate) stacks: Box<[Arc<ClassTable>]>,
    /// Element 0 is "no limit".
    pub(crate) storms: Box<[StormImage]>,
    /// By [`PortSlot`] the index in `storms`: for what is flooded out of a port.
    storms_of_ports: Box<[u16]>,
    /// The trunks that have counters for each VID, with the index of that of VID 0.
    pub(crate) vid_bases: Box<[(PortSlot, u32)]>,
    fid_rules: Box<[FidRules]>,
    port_limits: Box<[(PortSlot, MacLimit)]>,
    /// By [`PortSlot`], up to the last port that is mirrored.
    mirrors: Box<[Option<mirror::MirrorImage>]>,
}

/// What happens to a frame that arrives on an interface.
#[derive(Clone, Debug)]
#[repr(align(64))]
pub(crate) struct InterfaceImage {
    /// Untagged frames.
    pub(crate) untagged: ClassEntry,
    /// The TPID that `classes` is for; [`NO_TPID`] if this is not a trunk.
    pub(crate) tpid: u32,
    /// Frames with a tag of this TPID, by VID.
    pub(crate) classes: Arc<ClassTable>,
    /// Frames with any other tag.
    pub(crate) other_tags: OtherTags,
    pub(crate) untagged_port: PortSlot,
    pub(crate) tagged_port: PortSlot,
    pub(crate) untagged_storm: u16,
    pub(crate) tagged_storm: u16,
    /// Frames of stations beyond the port's MAC limit are dropped.
    pub(crate) untagged_drops_over_limit: bool,
    pub(crate) tagged_drops_over_limit: bool,
    /// Some of its frames belong to the underlay: bursts take the way that looks for them.
    pub(crate) has_underlay: bool,
    /// 0 but of a member of an aggregation, which takes data only [at times](Image::ingress).
    pub(crate) lag_member: u16,
    /// 0 but where data passes from trunk to trunk although the right to forward it to bridges
    /// [is elsewhere](Image::ingress).
    transit: u16,
    /// This is what it looks like then.
    pub(crate) is_in_transit: bool,
    pub(crate) reserved: Box<ReservedImage>,
}

const _: () = assert!(size_of::<InterfaceImage>() == 64, "one cache line");

impl InterfaceImage {
    /// The port that a frame counts for, and whether that drops frames beyond its MAC limit.
    #[inline]
    pub(crate) fn port(&self, tagged: bool) -> (PortSlot, bool) {
        if tagged {
            (self.tagged_port, self.tagged_drops_over_limit)
        } else {
            (self.untagged_port, self.untagged_drops_over_limit)
        }
    }

    /// The index of the storm limits that a frame falls under; 0 is none.
    #[inline]
    pub(crate) fn storm(&self, tagged: bool) -> u16 {
        if tagged { self.tagged_storm } else { self.untagged_storm }
    }
}

/// A TPID that no frame has.
pub(crate) const NO_TPID: u32 = 0x1_0000;

/// What a tag means where no trunk speaks its TPID.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OtherTags {
    /// All VIDs alike.
    All(ClassWord),
    /// The tags are payload and the VID selects the fid.
    Transparent { base: u16, member: u16 },
    /// The tags are payload and select nothing.
    Payload,
}

#[derive(Clone, Debug)]
pub(crate) struct ReservedImage {
    pub(crate) link_local: [ReservedAction; 16],
    pub(crate) registration: [ReservedAction; 16],
    pub(crate) pvst: ReservedAction,
    pub(crate) vendor: ReservedAction,
    pub(crate) probe: ReservedAction,
    pub(crate) relay: Box<[RelayImage]>,
}

/// A trunk that control frames are passed on to.
#[derive(Clone, Debug)]
pub(crate) struct RelayImage {
    /// The trunk as a member that nothing is pushed for; its counter is that of VID 0.
    to: MemberImage,
    /// What it is bound to, if that is an aggregation.
    lag: Option<LagImage>,
    /// A bit for each VID that it carries.
    pub(crate) vids: Box<[u64; 64]>,
}

impl RelayImage {
    /// Where the frame goes: of an aggregation always the same member, so that frames stay in order.
    pub(crate) fn to(&self) -> Option<MemberImage> {
        self.lag.as_ref().map_or(Some(self.to), |lag| lag.on_member(&self.to, || 0))
    }

    /// Whether a frame with this VID goes there; 0, untagged, goes everywhere.
    pub(crate) fn carries(&self, vid: u16) -> bool {
        vid == 0 || self.vids[usize::from(vid / 64) & 63] >> (vid % 64) & 1 != 0
    }
}

/// Which of a learning domain's two flood lists a frame takes. They are one list unless a port refuses unknown unicast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flood {
    UnknownUnicast,
    Group,
}

/// A learning domain as the packet path reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FidImage {
    pub(crate) members: MemberRange,
    /// By [`Flood`]: the first element of that list in `floods`, and its length.
    flood: [u32; 2],
    flood_count: [u16; 2],
    /// Frames of stations beyond the domain's MAC limit are dropped.
    pub(crate) drops_over_limit: bool,
    /// Known neighbours are answered for.
    pub(crate) suppresses: bool,
    /// A VLAN that leads here passes from one host to another.
    pub(crate) is_passing: bool,
    /// TCP SYN segments to and from tunnels announce what fits packets of so many octets; 0 is off.
    pub(crate) clamp_mtu: u16,
}

/// A learning domain as the control side reads it.
#[derive(Clone, Copy, Debug, Default)]
struct FidRules {
    ageing: Duration,
    limit: Option<MacLimit>,
    /// Frames from tunnels go on to some member that is a tunnel.
    redirects: bool,
}

impl Image {
    /// The generation of this image: each has a greater number than the one before.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The MAC table that it uses.
    pub fn mac_table(&self) -> &Arc<MacTable> {
        &self.mac
    }

    #[inline]
    pub(crate) fn interface(&self, interface: InterfaceId) -> &InterfaceImage {
        self.interfaces.get(interface.index()).unwrap_or(&self.absent)
    }

    /// An interface as a frame meets it that arrives now.
    #[inline]
    pub(crate) fn ingress(&self, interface: InterfaceId, lease: Lease) -> &InterfaceImage {
        let interface = self.interface(interface);
        if interface.lag_member == 0 && lease == Lease::Valid {
            interface
        } else {
            self.other_face(interface, lease)
        }
    }

    #[inline(never)]
    fn other_face<'i>(&'i self, interface: &'i InterfaceImage, lease: Lease) -> &'i InterfaceImage {
        let at = |number: u16| usize::from(number).checked_sub(1);
        let member = at(interface.lag_member).and_then(|at| self.lag_members.get(at));
        if let Some(member) = member.filter(|member| !member.cell.collects()) {
            return &member.closed;
        }
        let transit = at(interface.transit).filter(|_| lease == Lease::Over);
        transit.and_then(|at| self.transits.get(at)).unwrap_or(interface)
    }

    /// The aggregation that a member leads to, if it does.
    #[inline]
    pub(crate) fn lag(&self, member: &MemberImage) -> Option<&LagImage> {
        self.lags.get(member.as_lag())
    }

    /// The index of the limits on what is flooded to a member; 0 is none.
    #[inline]
    pub(crate) fn storm_out(&self, to: &MemberImage) -> u16 {
        self.storms_of_ports.get(to.port().index()).copied().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn fid(&self, fid: Fid) -> FidImage {
        self.fids.get(fid.index()).copied().unwrap_or_default()
    }

    /// Where a member leads; `None` if the number is not in use (any more).
    #[inline]
    pub(crate) fn member(&self, members: MemberRange, member: MemberId) -> Option<&MemberImage> {
        let member = self.members.get(members.index(member))?;
        member.is_used().then_some(member)
    }

    /// The MAC policy of a member.
    #[inline]
    pub(crate) fn policy(&self, members: MemberRange, member: MemberId) -> MacPolicy {
        self.policies.get(members.index(member)).copied().unwrap_or_default()
    }

    /// The place can be sent to: the member is in use and, if it is a peer, that is up.
    #[inline]
    pub(crate) fn member_is_usable(&self, member: &MemberImage) -> bool {
        member.is_local() || self.peer_is_up(member)
    }

    #[inline]
    fn peer_is_up(&self, member: &MemberImage) -> bool {
        self.peer(member).is_some_and(|(peer, _)| peer.is_up())
    }

    /// The peer that a member is, and the VNI of its learning domain.
    #[inline]
    pub(crate) fn peer(&self, member: &MemberImage) -> Option<(&PeerImage, u32)> {
        let (index, vni) = member.as_tunnel();
        self.peers.get(index).map(|peer| (peer, vni))
    }

    /// A class with all that belongs to it, for classes that are not kept so: those of access ports.
    pub(crate) fn entry(&self, word: ClassWord) -> ClassEntry {
        if !word.is_forward() {
            return ClassEntry::without(word);
        }
        let members = self.fid(word.fid()).members;
        let member = self.member(members, word.member()).unwrap_or(&MemberImage::UNUSED);
        let (vid_counter, group) = (member.vid_counter(), member.group());
        ClassEntry { word, members, vid_counter, group, mark: Mark::NONE, spare: 0 }
    }

    /// The members that a frame which came in by `class` is flooded to: the [others](Self::others) that it
    /// [may reach](MemberImage::is_beyond_horizon).
    #[inline]
    pub(crate) fn flood(
        &self,
        class: ClassEntry,
        list: Flood,
    ) -> impl Iterator<Item = &MemberImage> {
        self.others(class, list).filter(move |member| !member.is_beyond_horizon(&class))
    }

    /// Why there is nobody to [flood](Self::flood) to.
    #[cold]
    pub(crate) fn why_no_flood(&self, class: ClassEntry) -> DropReason {
        if self.flood(class, Flood::Group).next().is_some() {
            return DropReason::UnknownUnicast;
        }
        match self.others(class, Flood::Group).next() {
            Some(_) => DropReason::SplitHorizon,
            None => DropReason::NoDestination,
        }
    }

    /// The flood list of a class's domain without peers that are down and without its own member.
    #[inline]
    pub(crate) fn others(
        &self,
        class: ClassEntry,
        list: Flood,
    ) -> impl Iterator<Item = &MemberImage> {
        let fid = self.fid(class.word.fid());
        let from = fid.members.index(class.word.member());
        let first = fid.flood[list as usize] as usize;
        let list = self.floods.get(first..first + usize::from(fid.flood_count[list as usize]));
        list.unwrap_or_default().iter().filter_map(move |index| {
            let index = *index as usize;
            let member = self.members.get(index).filter(|_| index != from)?;
            self.member_is_usable(member).then_some(member)
        })
    }

    /// The port that a member of a learning domain is counted for; `None` if it is retired.
    pub fn port_of(&self, fid: Fid, member: MemberId) -> Option<PortSlot> {
        self.member(self.fid(fid).members, member).map(MemberImage::port)
    }

    /// The members of a learning domain that are in use, with the ports that they count for.
    pub fn members(&self, fid: Fid) -> impl Iterator<Item = (MemberId, PortSlot)> {
        let members = self.fid(fid).members;
        members.numbers().filter_map(move |number| {
            self.member(members, number).map(|member| (number, member.port()))
        })
    }

    /// How long a learned entry of this domain may stay idle.
    pub fn ageing(&self, fid: Fid) -> Duration {
        self.fid_rules.get(fid.index()).map_or(Duration::MAX, |rules| rules.ageing)
    }

    /// How many stations may be learned in this domain.
    pub fn fid_limit(&self, fid: Fid) -> Option<MacLimit> {
        self.fid_rules.get(fid.index()).and_then(|rules| rules.limit)
    }

    /// The ports that have a MAC limit, without those that share [`PortSlot::UNATTRIBUTED`].
    pub fn port_limits(&self) -> &[(PortSlot, MacLimit)] {
        &self.port_limits
    }

    /// Whether a learning domain is in use.
    pub fn has_fid(&self, fid: Fid) -> bool {
        self.fid(fid).members != MemberRange::EMPTY
    }

    /// Learning domains that are in use.
    pub fn fids(&self) -> impl Iterator<Item = Fid> {
        let used =
            self.fids.iter().enumerate().filter(|(_, fid)| fid.members != MemberRange::EMPTY);
        used.filter_map(|(index, _)| u16::try_from(index).ok().map(Fid))
    }
}
