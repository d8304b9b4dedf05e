//! The compiled configuration as workers read it: an immutable, compact copy of
//! [`Tables`](bridge_model::compile::Tables).
//!
//! The data that a known unicast frame touches:
//!
//! | array | element | bytes | note |
//! |---|---|---|---|
//! | interfaces | [`InterfaceImage`] | 64 | one line: the whole burst reads the same one |
//! | classes | [`ClassEntry`] by VID | 16 | four to a line; only those of the VIDs in use are read |
//! | bridge ports | [`BridgePortImage`] | 16 | four to a line; a learning domain's few share one |
//!
//! A class carries the fields needed from its learning domain and ingress bridge port, so those are read only for
//! flooding. Everything else (reserved addresses, storm limits, names, ageing) is rarely read and is stored separately.

mod bridge_port;
mod build;
mod class;
mod domains;
mod egress_map;
mod error;
mod flood;
mod groups;
mod lag;
mod listing;
mod mirror;
mod peer;
mod policers;
mod rows;
mod source_guard;
mod standby;
mod underlay;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{MacLimit, PseudowireTable, ReservedAction, SwitchoverRole};
use bridge_model::topology::MacPolicy;
use bridge_model::types::{BridgePortId, Epoch, Fid, InterfaceId, SegmentId};
use wire::tunnel::Mark;

use crate::counters::PortSlot;
use crate::live::{Lease, LiveState};
use crate::mac::{AgeTable, MacTable};
use crate::policer::Policer;
use crate::storm::StormImage;

pub(crate) use bridge_port::{BridgePortImage, Push, WideBridgePort};
pub use build::ImageParts;
pub(crate) use class::{
    BridgePortRange, ClassEntry, ClassKind, ClassTable, ClassWord, TunnelFlags, WideClass,
};
pub use error::ImageError;
pub(crate) use flood::FloodList;
pub(crate) use lag::{LagImage, LagMemberImage};
pub(crate) use peer::{Format, PathImage, PeerImage};
pub(crate) use source_guard::GuardImage;
pub use source_guard::Violation;
pub(crate) use underlay::{
    LinkImage, Sender, SourceImage, Sources, UnderlayImage, VniImage, VniKey,
};

/// The immutable forwarding tables that workers read.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each flag skips one feature")]
pub struct Image {
    epoch: Epoch,
    source: Arc<build::Source>,
    pub(crate) mac: Arc<MacTable>,
    pub(crate) ages: Arc<AgeTable>,
    pub(crate) live: Arc<LiveState>,
    pub(crate) interfaces: Box<[InterfaceImage]>,
    /// The ingress tables for an interface that is not in the image.
    pub(crate) absent: InterfaceImage,
    pub(crate) fids: Box<[FidImage]>,
    pub(crate) bridge_ports: Box<[BridgePortImage]>,
    /// MAC policies, indexed like `bridge_ports`, up to the last that is not [`MacPolicy::OPEN`]. Read only for sources
    /// without an entry on their ingress port.
    policies: Box<[MacPolicy]>,
    /// Rate limits, indexed like `bridge_ports`, up to the last that has one.
    policers: Box<[Option<Arc<Policer>>]>,
    /// Source guards, indexed like `bridge_ports`, up to the last that has one.
    source_guards: Box<[Option<Arc<GuardImage>>]>,
    /// Flood lists, as indices into `bridge_ports`.
    pub(crate) floods: Box<[u32]>,
    /// The far ends of tunnels, by [`PeerId`](bridge_model::types::PeerId), and then flood groups.
    pub(crate) peers: Arc<[PeerImage]>,
    /// LAGs, indexed by [`BridgePortImage::as_lag`].
    pub(crate) lags: Box<[LagImage]>,
    /// The LAG members, indexed by [`InterfaceImage::lag_member`] minus 1.
    pub(crate) lag_members: Box<[LagMemberImage]>,
    /// Transit variants of trunks, which bypass the bridges. Indexed by `InterfaceImage::transit` minus 1.
    transits: Box<[InterfaceImage]>,
    /// At least one bridge has ARP/ND suppression.
    pub(crate) has_suppression: bool,
    /// At least one bridge port has a rate limit.
    pub(crate) has_rate_limits: bool,
    /// At least one bridge has [MLAG ports](Self::mlag_ports).
    pub(crate) has_mlag_ports: bool,
    /// At least one bridge port has a source guard.
    pub(crate) has_source_guards: bool,
    /// At least one bridge has isolated ports.
    pub(crate) has_isolation: bool,
    /// Any of the five flags above, so that a burst of a site with none tests only one.
    pub(crate) has_burst_extras: bool,
    /// At least one VLAN is in switchover.
    pub(crate) has_switchover: bool,
    /// Whether flooding needs more than the flood list and storm control, because a VLAN is in switchover, the host has
    /// a sibling gateway, or a bridge port has a rate limit or gets no unknown unicast.
    pub(crate) has_flood_extras: bool,
    /// The frequency of the workers' clock.
    pub(crate) ticks_per_second: u64,
    /// The ingress tables of the underlay.
    pub(crate) underlay: UnderlayImage,
    pub(crate) stacks: Box<[Arc<ClassTable>]>,
    /// The storm control limits. Element 0 means "no limit".
    pub(crate) storms: Box<[StormImage]>,
    /// By [`PortSlot`], the index into `storms` for egress storm control.
    storm_index_by_port: Box<[u16]>,
    /// The trunks that have per-VID counters, each with the counter index of VID 0.
    pub(crate) vid_bases: Box<[(PortSlot, u32)]>,
    fid_rules: Box<[FidRules]>,
    port_limits: Box<[(PortSlot, MacLimit)]>,
    /// The mirror destinations, indexed by [`PortSlot`] up to the last mirrored port.
    mirrors: Box<[Option<mirror::MirrorImage>]>,
}

/// The ingress tables of one interface.
#[derive(Clone, Debug)]
#[repr(align(64))]
pub(crate) struct InterfaceImage {
    /// The class of untagged frames.
    pub(crate) untagged: ClassEntry,
    /// The TPID that `classes` is for; [`NO_TPID`] if this is not a trunk.
    pub(crate) tpid: u32,
    /// The classes of frames tagged with `tpid`, by VID.
    pub(crate) classes: Arc<ClassTable>,
    /// The handling of frames with any other tag.
    pub(crate) other_tags: OtherTags,
    pub(crate) untagged_port: PortSlot,
    pub(crate) tagged_port: PortSlot,
    pub(crate) untagged_storm: u16,
    pub(crate) tagged_storm: u16,
    /// Whether frames from MACs beyond the port's MAC limit are dropped.
    pub(crate) untagged_drops_over_limit: bool,
    pub(crate) tagged_drops_over_limit: bool,
    /// The interface carries an underlay link, so its bursts take the decapsulation path.
    pub(crate) has_underlay: bool,
    /// Non-zero for a LAG member, which accepts data only [while collecting](Image::ingress).
    pub(crate) lag_member: u16,
    /// Non-zero for a trunk that still forwards to other trunks while [another host is the DF](Image::ingress).
    transit: u16,
    /// These are the tables of a trunk's transit variant.
    pub(crate) is_in_transit: bool,
    /// Arriving frames wait in the receive queue, because this is an access port without carrier.
    pub(crate) holds_frames: bool,
    pub(crate) reserved: Box<ReservedImage>,
}

const _: () = assert!(size_of::<InterfaceImage>() == 64, "one cache line");

impl InterfaceImage {
    /// Returns the port that a frame is counted for, and whether that port drops frames beyond its MAC limit.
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

/// The handling of tags whose TPID is not the trunk's, or on an interface without a trunk.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OtherTags {
    /// All VIDs have this class.
    All(ClassWord),
    /// The tags are payload and the VID selects the fid.
    Transparent { base: u16, bridge_port: u16 },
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

/// A trunk that control frames are relayed to.
#[derive(Clone, Debug)]
pub(crate) struct RelayImage {
    /// The trunk as a bridge port that pushes no tags. Its VID counter is that of VID 0.
    to: BridgePortImage,
    /// The trunk's LAG, if it runs on one.
    lag: Option<LagImage>,
    /// Bitmap of the VIDs that the trunk carries.
    pub(crate) vids: Box<[u64; 64]>,
}

impl RelayImage {
    /// Returns the egress port. On a LAG it is always the same member, so that frames stay in order.
    pub(crate) fn to(&self) -> Option<BridgePortImage> {
        self.lag.as_ref().map_or(Some(self.to), |lag| lag.select_member(&self.to, || 0))
    }

    /// Whether the trunk carries this VID. Untagged frames (VID 0) go to every trunk.
    pub(crate) fn carries(&self, vid: u16) -> bool {
        vid == 0 || self.vids[usize::from(vid / 64) & 63] >> (vid % 64) & 1 != 0
    }
}

/// Selects one of a learning domain's two flood lists. They are the same list unless a port refuses unknown unicast.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flood {
    UnknownUnicast,
    Group,
}

/// A learning domain as the packet path reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub(crate) struct FidImage {
    pub(crate) bridge_ports: BridgePortRange,
    /// The start offset in `floods` and the length of each flood list, indexed by [`Flood`].
    flood: [u32; 2],
    flood_count: [u16; 2],
    /// Number of [peers](FloodList::peers) in each list.
    flood_peers: [u16; 2],
    /// Whether frames from MACs beyond the domain's MAC limit are dropped.
    pub(crate) drops_over_limit: bool,
    /// ARP/ND suppression is on.
    pub(crate) suppresses: bool,
    /// At least one bridge port has a rate limit.
    pub(crate) has_rate_limits: bool,
    /// At least one bridge port has a source guard.
    has_source_guards: bool,
    /// The bridge has an isolated port, on any host.
    pub(crate) has_isolation: bool,
    /// A VLAN linked to this domain is in switchover.
    pub(crate) in_switchover: bool,
    /// The MTU, in bytes, that the TCP MSS is clamped to on tunnels; 0 is off.
    pub(crate) clamp_mtu: u16,
    /// The first of the [MLAG ports](Image::mlag_ports). Most bridges have no second.
    pub(crate) mlag_port: Option<BridgePortId>,
}

/// A learning domain as the control plane reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct FidRules {
    ageing: Duration,
    limit: Option<MacLimit>,
}

impl Image {
    /// The generation of this image: each has a greater number than the one before.
    pub fn epoch(&self) -> Epoch {
        self.epoch
    }

    pub fn mac_table(&self) -> &Arc<MacTable> {
        &self.mac
    }

    #[inline]
    pub(crate) fn interface(&self, interface: InterfaceId) -> &InterfaceImage {
        self.interfaces.get(interface.index()).unwrap_or(&self.absent)
    }

    /// Returns the ingress tables that apply to an interface now, given its LACP state and the lease.
    #[inline]
    pub(crate) fn ingress(&self, interface: InterfaceId, lease: Lease) -> &InterfaceImage {
        let interface = self.interface(interface);
        if interface.lag_member == 0 && lease == Lease::Valid {
            interface
        } else {
            self.inactive_ingress(interface, lease)
        }
    }

    #[inline(never)]
    fn inactive_ingress<'i>(
        &'i self,
        interface: &'i InterfaceImage,
        lease: Lease,
    ) -> &'i InterfaceImage {
        let at = |number: u16| usize::from(number).checked_sub(1);
        let lag_member = at(interface.lag_member).and_then(|at| self.lag_members.get(at));
        if let Some(lag_member) = lag_member.filter(|lag_member| !lag_member.state.is_collecting())
        {
            return &lag_member.not_collecting;
        }
        let transit = at(interface.transit).filter(|_| lease == Lease::Expired);
        transit.and_then(|at| self.transits.get(at)).unwrap_or(interface)
    }

    /// Returns the LAG of a bridge port, if it is on one.
    #[inline]
    pub(crate) fn lag(&self, bridge_port: &BridgePortImage) -> Option<&LagImage> {
        self.lags.get(bridge_port.as_lag())
    }

    /// Returns the [MLAG ports](bridge_model::compile::FidTable::mlag_ports) of a learning domain.
    pub(crate) fn mlag_ports(&self, fid: Fid) -> &[(BridgePortId, Option<BridgePortId>)] {
        self.source.tables.fids.get(fid.index()).map_or(&[], |table| &table.mlag_ports)
    }

    /// Returns the learning domains in which this host relays as the old forwarder of a switchover.
    pub(crate) fn handed_over_fids(&self) -> impl Iterator<Item = Fid> {
        let switchovers = self.source.tables.switchovers.iter();
        switchovers.filter(|table| table.role == SwitchoverRole::OldDf).map(|table| table.fid)
    }

    pub(crate) fn pseudowires(&self) -> &[PseudowireTable] {
        &self.source.tables.pseudowires
    }

    /// Returns the index of a bridge port's egress storm limits; 0 is none.
    #[inline]
    pub(crate) fn storm_out(&self, to: &BridgePortImage) -> u16 {
        self.storm_index_by_port.get(to.port().index()).copied().unwrap_or_default()
    }

    #[inline]
    pub(crate) fn fid(&self, fid: Fid) -> FidImage {
        self.fids.get(fid.index()).copied().unwrap_or_default()
    }

    /// Returns a bridge port by number, or `None` if the number is not in use.
    #[inline]
    pub(crate) fn bridge_port(
        &self,
        bridge_ports: BridgePortRange,
        bridge_port: BridgePortId,
    ) -> Option<&BridgePortImage> {
        let bridge_port = self.bridge_ports.get(bridge_ports.index(bridge_port))?;
        bridge_port.is_used().then_some(bridge_port)
    }

    /// The MAC policy of a bridge port.
    #[inline]
    pub(crate) fn policy(
        &self,
        bridge_ports: BridgePortRange,
        bridge_port: BridgePortId,
    ) -> MacPolicy {
        self.policies.get(bridge_ports.index(bridge_port)).copied().unwrap_or_default()
    }

    /// Whether a bridge port can be sent to: it is in use and, for a tunnel, the peer is up.
    #[inline]
    pub(crate) fn is_usable(&self, bridge_port: &BridgePortImage) -> bool {
        bridge_port.is_local() || self.peer_is_up(bridge_port)
    }

    #[inline]
    fn peer_is_up(&self, bridge_port: &BridgePortImage) -> bool {
        self.peer(bridge_port).is_some_and(|(peer, _)| peer.is_up())
    }

    /// Returns the peer and VNI of a tunnel bridge port.
    #[inline]
    pub(crate) fn peer(&self, bridge_port: &BridgePortImage) -> Option<(&PeerImage, u32)> {
        let (index, vni) = bridge_port.as_tunnel();
        self.peers.get(index).map(|peer| (peer, vni))
    }

    /// Expands a class word to a full entry, for access ports, whose classes are not stored expanded.
    pub(crate) fn class_entry(&self, word: ClassWord) -> ClassEntry {
        if !word.is_forward() {
            return ClassEntry::without_domain(word);
        }
        let bridge_ports = self.fid(word.fid()).bridge_ports;
        let bridge_port =
            self.bridge_port(bridge_ports, word.bridge_port()).unwrap_or(&BridgePortImage::UNUSED);
        ClassEntry::for_bridge_port(word, bridge_ports, bridge_port, SegmentId::NONE)
    }

    /// Splits [`Mark::ISOLATED_REDIRECTED`] into its two meanings, so that split horizon needs to know only one mark.
    pub(crate) fn decode_isolation(&self, class: ClassEntry) -> ClassEntry {
        if class.mark == Mark::ISOLATED_REDIRECTED && self.fid(class.word.fid()).has_isolation {
            ClassEntry { mark: Mark::ISOLATED, flags: TunnelFlags::REDIRECTED, ..class }
        } else {
            class
        }
    }

    /// Returns the drop reason for a frame without [flood targets](Self::flood_targets).
    #[cold]
    pub(crate) fn no_flood_reason(&self, class: ClassEntry) -> DropReason {
        if self.flood_targets(class, Flood::Group).next().is_some() {
            return DropReason::UnknownUnicast;
        }
        if self.has_isolation
            && self.flood_candidates(class, Flood::Group).any(BridgePortImage::is_isolated)
        {
            return DropReason::PortIsolated;
        }
        match self.flood_candidates(class, Flood::Group).next() {
            Some(_) => DropReason::SplitHorizon,
            None => DropReason::NoDestination,
        }
    }

    /// Returns the port that a bridge port is counted for, or `None` if it is retired.
    pub fn port_of(&self, fid: Fid, bridge_port: BridgePortId) -> Option<PortSlot> {
        self.bridge_port(self.fid(fid).bridge_ports, bridge_port).map(BridgePortImage::port)
    }

    /// Returns a learning domain's bridge ports in use, each with the port that it is counted for.
    pub fn bridge_ports(&self, fid: Fid) -> impl Iterator<Item = (BridgePortId, PortSlot)> {
        let bridge_ports = self.fid(fid).bridge_ports;
        bridge_ports.numbers().filter_map(move |number| {
            self.bridge_port(bridge_ports, number).map(|bridge_port| (number, bridge_port.port()))
        })
    }

    /// Returns the ageing time of a learning domain.
    pub fn ageing(&self, fid: Fid) -> Duration {
        self.fid_rules.get(fid.index()).map_or(Duration::MAX, |rules| rules.ageing)
    }

    /// Returns the MAC limit of a learning domain.
    pub fn fid_limit(&self, fid: Fid) -> Option<MacLimit> {
        self.fid_rules.get(fid.index()).and_then(|rules| rules.limit)
    }

    /// The ports that have a MAC limit, without those that share [`PortSlot::UNATTRIBUTED`].
    pub fn port_limits(&self) -> &[(PortSlot, MacLimit)] {
        &self.port_limits
    }

    /// Whether a learning domain is in use.
    pub fn has_fid(&self, fid: Fid) -> bool {
        self.fid(fid).bridge_ports != BridgePortRange::EMPTY
    }

    /// Learning domains that are in use.
    pub fn fids(&self) -> impl Iterator<Item = Fid> {
        let used = self
            .fids
            .iter()
            .enumerate()
            .filter(|(_, fid)| fid.bridge_ports != BridgePortRange::EMPTY);
        used.filter_map(|(index, _)| u16::try_from(index).ok().map(Fid))
    }
}
