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
    /// The underlay links, indexed by [`UnderlayId`].
    pub links: Vec<UnderlayLinkTable>,
    /// Every underlay address of this host: link and VTEP addresses. Packets to any other address are not local,
    /// whichever link they arrive on.
    pub local: Vec<IpAddr>,
    /// This host's VTEP addresses, without the anycast address.
    pub vteps: Vec<IpAddr>,
    /// Static routes, used for control-plane messages to hosts that are not tunnel peers.
    pub routes: Vec<Route>,
    /// The tunnel peers, indexed by [`PeerId`].
    pub peers: SharedVec<PeerTable>,
    /// The bridges that this host has, by VNI.
    pub vnis: SharedMap<Vni, VniTable>,
    /// The underlay multicast groups to which bridges send flooded frames.
    pub groups: FloodGroups,
    /// UDP ports at which VXLAN is expected, ascending.
    pub vxlan_ports: Vec<u16>,
    /// The actions for reserved destinations inside a tunnel (section 5).
    pub reserved: Option<ReservedTable>,
}

/// An IP link on an interface or LAG, or on one VLAN of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnderlayLinkTable {
    /// The port that counts the link's non-tunnel packets, named by [`Name::of_underlay`].
    pub port: PortId,
    /// The egress interface. A LAG member represents its whole LAG.
    pub interface: InterfaceId,
    /// The VLAN tag (TPID 0x8100, priority 0) of all frames on the link; `None` if untagged.
    pub vlan: Option<VlanId>,
    /// The source MAC of all frames sent on the link.
    pub mac: MacAddr,
    /// The largest IP packet, in bytes.
    pub mtu: u16,
    /// This host's addresses on the link, with their prefix lengths.
    pub addresses: Vec<IpNet>,
    /// The tap that receives packets that Sluice does not handle itself. With `None` they are dropped.
    pub kernel: Option<InterfaceId>,
    /// The largest IP packet that `kernel` takes, in bytes; 0 without a tap.
    pub kernel_mtu: u16,
}

/// The far end of a tunnel: a host or an external VTEP.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct PeerTable {
    /// The name of the host or tunnel object.
    pub name: Name,
    /// Whether the peer is a Sluice host, which is known to answer pings, rather than an external VTEP.
    pub is_host: bool,
    /// Whether the peer is a host that shares this host's anycast address.
    pub is_sibling: bool,
    /// Whether the peer is a tunnel with `admin: down`.
    pub is_admin_down: bool,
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
    /// Whether the inner packet's ECN field is copied to the outer header. Otherwise the outer field is 0.
    pub ecn: bool,
    /// The outer TTL or hop limit.
    pub ttl: u8,
    /// Selects the frames that may be fragmented.
    pub fragmentation: Fragmentation,
    /// Up to 8 ECMP paths; empty if there is no route. A flow uses path `flow hash * n >> 16`, or the next one that
    /// works and whose next hop is resolved.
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
        /// Whether the outer UDP checksum is computed. Otherwise it is zero.
        checksum: bool,
        /// Whether a zero UDP checksum is accepted over IPv6 (RFC 6935).
        accept_zero: bool,
    },
    /// GRE with a key (RFC 2784, RFC 2890). Checksum and sequence number are accepted on receive, but never sent.
    Gre,
}

/// The bridge that a VNI maps to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VniTable {
    /// The learning domain. For a transparent bridge, the domain of untagged frames.
    pub fid: Fid,
    /// Whether the inner frame's tags are payload whose outer VID selects the learning domain `fid + VID`.
    pub transparent: bool,
    /// Whether the inner frame's tags are payload that does not affect the learning domain. With neither this nor
    /// `transparent`, a tagged inner frame is [`DropReason::TunnelTagged`].
    ///
    /// [`DropReason::TunnelTagged`]: crate::catalog::reason::DropReason::TunnelTagged
    pub dot1q_tunnel: bool,
    /// Whether the bridge is administratively up.
    pub is_up: bool,
    /// The bridge port of each peer in this domain. Frames from other peers are not accepted.
    pub bridge_ports: PeerPorts,
    /// The bridge's Ethernet segments, keyed by the segment ID with which hosts mark tunnelled frames.
    pub segments: BTreeMap<SegmentId, SegmentTable>,
}

/// A map from peers to their bridge ports. It is a sorted array, because a gateway can have a million entries in all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerPorts(Vec<(PeerId, BridgePortId)>);

impl PeerPorts {
    /// The entries, by ascending peer.
    pub fn entries(&self) -> &[(PeerId, BridgePortId)] {
        &self.0
    }

    /// The bridge port of a peer.
    pub fn get(&self, peer: &PeerId) -> Option<&BridgePortId> {
        Some(&self.0[self.0.binary_search_by(|(one, _)| one.cmp(peer)).ok()?].1)
    }

    /// Whether a peer has a bridge port.
    pub fn contains_key(&self, peer: &PeerId) -> bool {
        self.get(peer).is_some()
    }
}

impl From<Vec<(PeerId, BridgePortId)>> for PeerPorts {
    fn from(mut entries: Vec<(PeerId, BridgePortId)>) -> Self {
        // The stable sort is the one that profits from long ascending runs.
        entries.sort_by_key(|(peer, _)| peer.0);
        Self(entries)
    }
}

/// An Ethernet segment, as seen by tunnelled frames that are marked with its segment ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentTable {
    /// The segment's bridge port.
    pub bridge_port: BridgePortId,
    /// The hosts whose marked frames are learned on the segment; all hosts if this host forwards the segment. Marked
    /// frames from any other host are learned on that host's tunnel, so MACs follow a takeover before it is announced.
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
    /// The ingress bridge port for a frame that `peer` marked with this segment, or `None` if the peer's own tunnel
    /// bridge port applies.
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
    /// Whether the bridge floods unknown unicast to its tunnels.
    pub takes_unknown_unicast: bool,
}
