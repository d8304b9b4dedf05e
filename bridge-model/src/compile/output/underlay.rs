//! The tables of underlay links, tunnel peers, VNIs and flood groups.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use super::reserved::ReservedTable;
use crate::topology::{BfdTimers, Fragmentation, Route, SendsTo, TunnelDscp};
use crate::types::{
    BridgePortId, Fid, InterfaceId, MacAddr, Name, PeerId, PortId, SegmentId, SharedMap, SharedVec,
    UnderlayId, VlanId, Vni,
};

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
    ///
    /// [`DropReason::TunnelTagged`]: crate::catalog::reason::DropReason::TunnelTagged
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

/// The flood groups of one host. Empty if it has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FloodGroups {
    /// Each bridge's group, represented as a peer: `remote` is the group address, the only path is the link on which it
    /// is joined, and `port` is that link's port.
    pub by_vni: SharedMap<Vni, PeerTable>,
    /// The joined groups, each with its link.
    pub joined: BTreeSet<(UnderlayId, IpAddr)>,
    /// The VTEP addresses of all hosts of the site. Hosts ignore frames that these addresses send to a group.
    pub hosts: BTreeSet<IpAddr>,
}

/// The group that a learning domain floods to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FloodGroup {
    /// The group's key in [`FloodGroups::by_vni`].
    pub vni: Vni,
    /// The bridge floods unknown unicast to its tunnels.
    pub takes_unknown_unicast: bool,
}
