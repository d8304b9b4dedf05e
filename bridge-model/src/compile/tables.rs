//! The compiled form of a topology for one host: dense arrays that the data plane indexes.
//!
//! The tables are plain values without learned MACs or devices: an interface is a number that the caller mapped from a
//! name.
//!
//! An interface and a tag select a [`Class`], which names a [`Fid`] and the ingress bridge port. Each fid has a list of bridge ports, and a flood list of their IDs.
//!
//! The MAC table maps (fid, address) to a bridge port *of that fid*, which keeps the ID in an entry small. Retiring a
//! bridge port (on a flush or link loss) invalidates all of its entries at once, because [`BridgePortRoute::Retired`]
//! reads as "unknown".

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;

use super::{FloodGroup, FloodGroups, MirrorTable, Redirect, Standby, SwitchoverTable};
use crate::catalog::reason::{DropReason, PuntReason};
use crate::lacp::GroupConfig;
use crate::topology::{BfdTimers, Fragmentation, MacPolicy, Route, SendsTo, TunnelDscp, VlanSet};
use crate::types::{
    BridgePortId, Fid, InterfaceId, MacAddr, Name, PeerId, PortId, SegmentId, SharedMap, SharedVec,
    Tpid, UnderlayId, VlanId, Vni,
};

/// Everything that the workers of one host read. A clone shares all large parts.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Tables {
    /// By [`InterfaceId`].
    pub interfaces: Vec<InterfaceTable>,
    /// The ports of this host, by [`PortId`]. The ID of a removed port keeps its last name until it is reused; nothing
    /// refers to it.
    pub ports: SharedVec<PortTable>,
    /// By [`Fid`]; element 0 is unused and empty.
    pub fids: SharedVec<FidTable>,
    /// The LAGs whose trunk is up. As an egress interface, a LAG member represents the whole LAG, and carries nothing
    /// else.
    pub lags: Vec<LagTable>,
    /// The underlay links, tunnel peers and VNIs of this host.
    pub underlay: UnderlayTable,
    /// VLANs currently in a switchover from or to this host.
    pub switchovers: Vec<SwitchoverTable>,
    /// The ports whose frames are copied to an interface.
    pub mirrors: Vec<MirrorTable>,
}

/// Classifies the frames that arrive on one interface, before the MAC look-up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceTable {
    /// The interface's name in the node file.
    pub name: Name,
    /// The largest layer 3 packet that the interface may send, in bytes. The frame may be 14 bytes longer, plus 4 for
    /// each tag.
    pub mtu: u16,
    /// Untagged and priority-tagged frames.
    pub untagged: Class,
    /// The port that untagged frames are counted for.
    pub untagged_port: Option<PortId>,
    /// Tagged frames.
    pub tagged: TaggedClasses,
    /// The port that tagged frames are counted for.
    pub tagged_port: Option<PortId>,
    /// The actions for reserved destination addresses.
    pub reserved: ReservedTable,
    /// The classes that apply while another host is the DF. With `None`, data frames are dropped then.
    pub transit: Option<Box<TransitClasses>>,
}

/// The classes of frames that pass from trunk to trunk without entering a bridge.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransitClasses {
    /// Untagged and priority-tagged frames.
    pub untagged: Class,
    /// Tagged frames.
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
        /// By VID.
        classes: VidClasses,
    },
    /// An access port of a transparent bridge: the tags are payload. The VID of the outer tag, of
    /// either TPID, selects the learning domain `base + VID`, so that one address in two tags does
    /// not flap.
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
    Underlay(UnderlayId),
    /// The frame comes from the kernel on the exception path, and leaves on this underlay link with the link's tag.
    Kernel(UnderlayId),
    /// QinQ: classifies by the inner VID, whose TPID must be 0x8100. An unlisted pair is [`DropReason::VlanUnknown`],
    /// as is a missing inner tag, inner VID 0 or 4095, or another inner TPID.
    Stacked(Box<VidClasses>),
}

/// A port: the unit that has a name, counters and limits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortTable {
    /// The port's name in the topology.
    pub name: Name,
    /// The interface that the port is bound to. Unused for a tunnel peer, which has paths instead.
    pub interface: InterfaceId,
    /// Limits on flooded traffic that arrives here, for the whole port.
    pub storm: StormLimits,
    /// Limits on flooded traffic for each VID of a trunk separately.
    pub storm_per_vid: StormLimits,
    /// Maximum number of MACs learned on the port, over all its VIDs.
    pub mac_limit: Option<MacLimit>,
}

/// A LAG of this host's interfaces. LACP, not the tables, decides which members carry data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LagTable {
    /// The LAG's name in the topology.
    pub name: Name,
    /// The trunk that it carries.
    pub port: PortId,
    /// Whether other hosts also have links in the LAG. If so, any host sends known unicast to it, but only the DF
    /// floods.
    pub is_shared: bool,
    /// The configuration of the LACP state machines, including the members.
    pub config: GroupConfig,
}

impl LagTable {
    /// The interfaces of the LAG members.
    pub fn interfaces(&self) -> impl Iterator<Item = InterfaceId> {
        self.config.members.iter().map(|member| member.interface)
    }
}

/// Limits on flooded traffic, each a token bucket; `None` is no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StormLimits {
    /// Destination ff:ff:ff:ff:ff:ff.
    pub broadcast: Option<StormRate>,
    /// Other group destinations.
    pub multicast: Option<StormRate>,
    /// Individual destinations that are not in the MAC table.
    pub unknown_unicast: Option<StormRate>,
}

impl StormLimits {
    /// No limit.
    pub const NONE: Self = Self { broadcast: None, multicast: None, unknown_unicast: None };

    /// The default limits of a port: far above the broadcast rate of a segment with thousands of end hosts, and far
    /// below that of a loop. Multicast is higher to allow streams. Unknown unicast allows a large burst, because every
    /// MAC is unknown after a fail-over or flush until it transmits.
    pub const STANDARD: Self = Self {
        broadcast: Some(StormRate::per_second(10_000)),
        multicast: Some(StormRate::per_second(100_000)),
        unknown_unicast: Some(StormRate { frames_per_second: 1_000_000, burst: 1_000_000 }),
    };
}

/// A token bucket in frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StormRate {
    /// Frames per second, at least 1.
    pub frames_per_second: u32,
    /// Bucket depth in frames, at least 1.
    pub burst: u32,
}

impl StormRate {
    /// A rate that allows bursts of a tenth of a second.
    pub const fn per_second(frames_per_second: u32) -> Self {
        let tenth = frames_per_second / 10;
        Self { frames_per_second, burst: if tenth == 0 { 1 } else { tenth } }
    }
}

/// A limit on the number of learned MACs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MacLimit {
    /// Learned entries; static ones do not count.
    pub entries: u32,
    /// The action for a frame whose source can no longer be learned.
    pub over: OverLimit,
}

/// The action for a frame from a new MAC beyond the MAC limit. The MAC is never learned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum OverLimit {
    /// The frame is forwarded anyway.
    #[default]
    Forward,
    /// Dropped as [`DropReason::MacLimit`].
    Drop,
}

/// A learning domain.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FidTable {
    /// The owning bridge, or the gateway bridge for a transit VLAN. `None` for an unused fid.
    pub owner: Option<Name>,
    /// How long a learned entry may stay idle.
    pub ageing: Duration,
    /// Maximum number of MACs learned in this domain.
    pub mac_limit: Option<MacLimit>,
    /// By [`BridgePortId`]; element 0 is [`BridgePortRoute::Retired`].
    pub bridge_ports: Vec<BridgePort>,
    /// The bridge ports that a flooded frame goes to, except the ingress port and its split-horizon group. Sorted by
    /// [`BridgePortKey`](super::BridgePortKey), so the order of the copies does not depend on history. A segment that
    /// another host forwards is not listed, but that host is.
    pub flood: Vec<BridgePortId>,
    /// One more copy goes to the group of its bridge, unless the frame came by a tunnel.
    pub flood_group: Option<FloodGroup>,
    /// Whether ARP and ND requests for known neighbours are answered locally (`neighborSuppression`).
    pub suppress: bool,
    /// The bridge's effective MTU: the largest layer 3 packet that all of its tunnels carry, in bytes. `None` without
    /// tunnels. Peers without a path do not count.
    pub tunnel_mtu: Option<u16>,
    /// Whether the MSS of TCP SYN segments to and from tunnels is clamped to `tunnel_mtu` minus the headers.
    pub clamp_mss: bool,
    /// Whether frames pass from trunk to trunk without entering a bridge, which needs no DF role.
    pub is_transit: bool,
    /// The replacements for bridge ports in a fail-over. They are not in force.
    pub standby: Vec<Standby>,
}

impl FidTable {
    /// Whether a bridge port is in the flood list. Frames that another host has flooded go only to such ports, even if
    /// the destination is known.
    pub fn takes_floods(&self, bridge_port: BridgePortId) -> bool {
        self.flood.contains(&bridge_port)
    }
}

/// A port, VLAN of a trunk, or tunnel that a learning domain can send to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BridgePort {
    /// The egress route.
    pub route: BridgePortRoute,
    /// Bridge ports in the same group never send to each other, known unicast included; 0 is no group. The trunks of
    /// one VLAN link form a group unless the gateway bridge has transit.
    pub split_horizon: u16,
    /// The segment mark on tunnelled frames that entered here, or [`SegmentId::NONE`] for no mark. Frames with this
    /// mark never leave through this bridge port.
    pub segment: SegmentId,
    /// Selects the frames from other tunnels that may leave here despite split horizon.
    pub redirect: Redirect,
    /// Controls learning, allowed sources and unknown unicast flooding. No learned entry names a bridge port that does
    /// not [learn](MacPolicy::learns), because disabling learning assigns a new ID.
    pub policy: MacPolicy,
}

/// The egress route of a bridge port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BridgePortRoute {
    /// The ID is not in use, so MAC entries that name it are invalid.
    Retired,
    /// Out of a local port.
    Port {
        /// The egress interface.
        interface: InterfaceId,
        /// The port that the frame is counted for.
        port: PortId,
        /// The VID that the frame is counted for, if the port is a trunk.
        vid: Option<VlanId>,
        /// The tags to push.
        push: PushTags,
    },
    /// In a tunnel.
    Tunnel {
        /// The remote end of the tunnel.
        peer: PeerId,
        /// The VNI, or the key of GRE.
        vni: Vni,
    },
}

/// The [`BridgePort::split_horizon`] group of every [`BridgePortRoute::Tunnel`], and of every frame received from a
/// tunnel, whatever its bridge port. Such a frame never leaves through another tunnel (rule F6), except by
/// [`BridgePort::redirect`].
pub const TUNNEL_GROUP: u16 = u16::MAX;

/// The tags pushed on egress, after the tags used for classification were removed.
///
/// PCP and DEI come from the ingress outer tag, including a priority tag, and are otherwise 0. Both tags of
/// [`PushTags::Two`] carry them. A frame that shrinks to less than 60 bytes is padded with zeros to 60.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PushTags {
    /// No tag. The tag stack of a transparent bridge is payload and stays.
    None,
    /// A single tag.
    One(Tpid, VlanId),
    /// A native VLAN that leaves untagged. The tag is pushed only if the payload itself begins with a tag.
    Native(Tpid, VlanId),
    /// A service tag outside and a customer tag (0x8100) inside.
    Two(Tpid, VlanId, VlanId),
}

/// The action for each reserved destination on one interface (forwarding rules section 5).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReservedTable {
    /// 01:80:c2:00:00:00 to :0f, by last byte. A frame to :00 or :08 that would be consumed or relayed and is tagged
    /// with a VID other than 0 is [`DropReason::BpduTagged`].
    pub link_local: [ReservedAction; 16],
    /// 01:80:c2:00:00:20 to :2f, by the low nibble of the last byte.
    pub registration: [ReservedAction; 16],
    /// 01:00:0c:cc:cc:cd with SNAP protocol 0x010b.
    pub pvst: ReservedAction,
    /// Every other control address of a vendor (see `wire::reserved`).
    pub vendor: ReservedAction,
    /// A probe for loops, of this cluster or another.
    pub probe: ReservedAction,
    /// The targets of [`ReservedAction::Relay`]: the other trunks of the gateway bridge.
    pub relay: Vec<Relay>,
}

/// A trunk that control frames are passed on to, byte for byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Relay {
    /// The egress interface.
    pub interface: InterfaceId,
    /// The port that the frame is counted for.
    pub port: PortId,
    /// VIDs that this trunk carries: a tagged per-VLAN BPDU goes only where its VLAN goes.
    pub vids: VlanSet,
}

/// The action for a frame to a reserved destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReservedAction {
    /// Dropped.
    Drop(DropReason),
    /// Taken by the control plane.
    Consume(PuntReason),
    /// Relayed unchanged to the other trunks, ahead of data. With a reason, the control plane also gets a copy, even if
    /// there is no trunk to relay to ([`DropReason::BpduNoRelay`]). A frame tagged with a VID other than 0 goes only to
    /// trunks that carry the VID.
    Relay(Option<PuntReason>),
}

/// The underlay links, tunnel peers and VNIs of one host. Empty on a host without an underlay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnderlayTable {
    /// By [`UnderlayId`].
    pub links: Vec<UnderlayLinkTable>,
    /// Every underlay address of this host: link and VTEP addresses. Packets to any other address are not local,
    /// whichever link they arrive on.
    pub local: Vec<IpAddr>,
    /// This host's VTEP addresses, without the anycast address.
    pub vteps: Vec<IpAddr>,
    /// Static routes, used for host messages to addresses that are not peers.
    pub routes: Vec<Route>,
    /// By [`PeerId`].
    pub peers: SharedVec<PeerTable>,
    /// The bridges that this host has, by VNI.
    pub vnis: SharedMap<Vni, VniTable>,
    /// The multicast groups that bridges flood by.
    pub groups: FloodGroups,
    /// UDP ports at which VXLAN is expected, ascending.
    pub vxlan_ports: Vec<u16>,
    /// The actions for reserved destinations inside a tunnel, which always drop (section 5).
    pub reserved: Option<ReservedTable>,
}

/// An IP link on an interface, or on one VLAN of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnderlayLinkTable {
    /// The port that counts the link's non-tunnel packets, named by [`Name::of_underlay`].
    pub port: PortId,
    pub interface: InterfaceId,
    /// The tag (0x8100, priority 0) of everything on it; `None` is untagged.
    pub vlan: Option<VlanId>,
    /// The source MAC of all frames sent on the link.
    pub mac: MacAddr,
    /// The largest IP packet, in bytes.
    pub mtu: u16,
    /// This host's addresses on it, with the prefix.
    pub addresses: Vec<IpNet>,
    /// The tap that receives packets that Sluice does not handle itself. With `None` they are dropped.
    pub kernel: Option<InterfaceId>,
}

/// The far end of a tunnel: a host or an external VTEP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTable {
    /// The name of the host or tunnel object.
    pub name: Name,
    /// Whether the peer is a Sluice host, which is known to answer pings, rather than an external VTEP.
    pub is_host: bool,
    /// Whether the peer is a host that shares this host's anycast address.
    pub is_sibling: bool,
    /// The hosts that an external VTEP sends to.
    pub sends_to: SendsTo,
    /// The port that counts the peer's frames, named by [`Name::of_peer`].
    pub port: PortId,
    /// The local tunnel address.
    pub local: IpAddr,
    /// The peer's address, of the same family. Unique among peers.
    pub remote: IpAddr,
    /// The encapsulation sent to the peer and expected from it.
    pub encapsulation: Encapsulation,
    /// The outer DSCP.
    pub dscp: TunnelDscp,
    /// The outer ECN field is that of the inner packet; otherwise it is 0.
    pub ecn: bool,
    /// The outer TTL or hop limit.
    pub ttl: u8,
    /// Selects the frames that may be fragmented.
    pub fragmentation: Fragmentation,
    /// Up to 8 ECMP paths; empty if there is no route. A flow uses path `flow hash * n >> 16`, or the next one whose
    /// next hop is resolved.
    pub paths: Vec<PathTable>,
    /// The largest IP packet that fits every path, in bytes; 0 without a path.
    pub mtu: u16,
    /// The BFD timers, if BFD monitors the peer.
    pub bfd: Option<BfdTimers>,
}

impl PeerTable {
    /// The longest inner frame, in bytes from the destination address on, tags included.
    pub fn max_frame(&self) -> u16 {
        self.mtu.saturating_sub(self.overhead())
    }

    /// Bytes from the start of the outer IP header to the inner frame.
    pub const fn overhead(&self) -> u16 {
        let ip = if self.remote.is_ipv4() { 20 } else { 40 };
        ip + match self.encapsulation {
            Encapsulation::Vxlan { .. } => 16,
            Encapsulation::Gre => 8,
        }
    }
}

/// One path to a peer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PathTable {
    /// The egress link.
    pub link: UnderlayId,
    /// The neighbour on that link: a router or the peer itself.
    pub next_hop: IpAddr,
}

/// The tunnel encapsulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encapsulation {
    /// VXLAN (RFC 7348).
    Vxlan {
        /// The UDP destination port.
        port: u16,
        /// The outer UDP checksum is computed; otherwise it is zero.
        checksum: bool,
        /// Over IPv6, a zero checksum that arrives is accepted (RFC 6935).
        accept_zero: bool,
    },
    /// GRE with a key and without checksum or sequence number (RFC 2784, RFC 2890); both are accepted.
    Gre,
}

/// The bridge that a VNI maps to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VniTable {
    /// The learning domain. For a transparent bridge, that of untagged frames.
    pub fid: Fid,
    /// The tag stack of the inner frame is payload and its outer VID selects `fid + VID`.
    pub transparent: bool,
    /// The tag stack of the inner frame is payload and selects nothing. With neither this nor `transparent`, a
    /// tagged inner frame is [`DropReason::TunnelTagged`].
    pub dot1q_tunnel: bool,
    /// The bridge is administratively up.
    pub is_up: bool,
    /// The bridge port of each peer in this domain. Frames from other peers are not accepted.
    pub bridge_ports: BTreeMap<PeerId, BridgePortId>,
    /// The segments that hosts name in their marks.
    pub segments: BTreeMap<SegmentId, SegmentTable>,
}

/// A segment, as the source of marked frames from tunnels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentTable {
    /// The segment's bridge port.
    pub bridge_port: BridgePortId,
    /// The hosts whose marked frames are learned on the segment; all hosts if this one forwards it. Marked frames from
    /// any other host are learned on that host's tunnel, so MACs follow a takeover before it is announced.
    pub sources: SegmentSources,
}

/// The hosts whose marked frames are attributed to a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SegmentSources {
    /// Every host.
    All,
    /// Only the listed peers.
    Only(BTreeSet<PeerId>),
}

impl SegmentTable {
    /// The ingress bridge port for a frame that `peer` marked with this segment, or `None` if it is the peer's own.
    pub fn ingress_port(&self, peer: PeerId) -> Option<BridgePortId> {
        let is_source = match &self.sources {
            SegmentSources::All => true,
            SegmentSources::Only(peers) => peers.contains(&peer),
        };
        is_source.then_some(self.bridge_port)
    }
}
