//! Tunnel peers and their precomputed encapsulation headers.

use std::net::IpAddr;
use std::ops::Range;
use std::sync::Arc;

use bridge_model::compile::{Encapsulation, PathTable, PeerTable, UnderlayLinkTable};
use bridge_model::topology::{Fragmentation, IpFamily, SendsTo, TunnelDscp};
use bridge_model::types::InterfaceId;
use wire::checksum;
use wire::ip::{ETHER_TYPE_IPV4, ETHER_TYPE_IPV6, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::tunnel::{GRE_ETHERNET, GRE_FLAG_KEY};

use crate::counters::PortSlot;
use crate::lag::AtomicLag;
use crate::underlay::{AtomicPeer, PathAddress, UnderlayRegistry};

/// Length of the longest [template](Format::template_range) in bytes.
const MAX_TEMPLATE: usize = Format::VxlanV6Tagged.template_range().end - MAC_LEN;
const MAC_LEN: usize = 6;

/// The layout of the outer headers: tunnel kind, IP version, and whether there is a VLAN tag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    VxlanV4,
    VxlanV4Tagged,
    VxlanV6,
    VxlanV6Tagged,
    GreV4,
    GreV4Tagged,
    GreV6,
    GreV6Tagged,
}

impl Format {
    const fn of(encapsulation: Encapsulation, family: IpFamily, is_tagged: bool) -> Self {
        match (encapsulation, family, is_tagged) {
            (Encapsulation::Vxlan { .. }, IpFamily::V4, false) => Self::VxlanV4,
            (Encapsulation::Vxlan { .. }, IpFamily::V4, true) => Self::VxlanV4Tagged,
            (Encapsulation::Vxlan { .. }, IpFamily::V6, false) => Self::VxlanV6,
            (Encapsulation::Vxlan { .. }, IpFamily::V6, true) => Self::VxlanV6Tagged,
            (Encapsulation::Gre, IpFamily::V4, false) => Self::GreV4,
            (Encapsulation::Gre, IpFamily::V4, true) => Self::GreV4Tagged,
            (Encapsulation::Gre, IpFamily::V6, false) => Self::GreV6,
            (Encapsulation::Gre, IpFamily::V6, true) => Self::GreV6Tagged,
        }
    }

    /// Calls `work` with this format as a constant. If `work` is inlined, it is compiled once for each format.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "the constants must reach the caller's closure")]
    pub(crate) fn specialise<R>(self, work: impl FnOnce(Self) -> R) -> R {
        match self {
            Self::VxlanV4 => work(Self::VxlanV4),
            Self::VxlanV4Tagged => work(Self::VxlanV4Tagged),
            Self::VxlanV6 => work(Self::VxlanV6),
            Self::VxlanV6Tagged => work(Self::VxlanV6Tagged),
            Self::GreV4 => work(Self::GreV4),
            Self::GreV4Tagged => work(Self::GreV4Tagged),
            Self::GreV6 => work(Self::GreV6),
            Self::GreV6Tagged => work(Self::GreV6Tagged),
        }
    }

    #[inline]
    pub(crate) const fn is_vxlan(self) -> bool {
        matches!(self, Self::VxlanV4 | Self::VxlanV4Tagged | Self::VxlanV6 | Self::VxlanV6Tagged)
    }

    #[inline]
    pub(crate) const fn is_ipv4(self) -> bool {
        matches!(self, Self::VxlanV4 | Self::VxlanV4Tagged | Self::GreV4 | Self::GreV4Tagged)
    }

    /// Length of the outer Ethernet header in bytes.
    #[inline]
    pub(crate) const fn ip_offset(self) -> usize {
        if matches!(self, Self::VxlanV4 | Self::VxlanV6 | Self::GreV4 | Self::GreV6) {
            14
        } else {
            18
        }
    }

    /// Length of the outer headers in bytes.
    #[inline]
    pub(crate) const fn header_len(self) -> usize {
        let ip = if self.is_ipv4() { 20 } else { 40 };
        self.ip_offset() + ip + if self.is_vxlan() { 8 + 8 } else { 8 }
    }

    /// The bytes of the headers that a path's template holds: from the source MAC to the UDP ports, or to the protocol
    /// field of GRE. Over untagged IPv4 they fill one 32-byte vector.
    #[inline]
    pub(crate) const fn template_range(self) -> Range<usize> {
        MAC_LEN..self.header_len() - if self.is_vxlan() { 4 + 8 } else { 4 }
    }
}

/// A peer as the packet path reads it. A frame touches this cache line, one path (one line over IPv4, two over
/// IPv6), and the atomic peer and next hop state.
#[derive(Debug)]
#[repr(align(64))]
pub(crate) struct PeerImage {
    /// The ECMP paths to the peer; empty if there is no route.
    pub(crate) paths: Box<[PathImage]>,
    pub(crate) state: Arc<AtomicPeer>,
    /// The counter slot of the peer's frames.
    pub(crate) slot: PortSlot,
    /// The longest inner frame, in bytes.
    pub(crate) max_frame: u16,
    is_host: bool,
    /// Determines which oversized frames are fragmented. The fields below are read only for oversized frames.
    pub(crate) fragmentation: Fragmentation,
    /// The largest outer packet, in bytes.
    pub(crate) mtu: u16,
    /// Bytes from the start of the outer IP header to the inner frame.
    pub(crate) overhead: u16,
    pub(crate) is_ipv4: bool,
    /// The peer is a host that shares this host's anycast address.
    pub(crate) is_sibling: bool,
    /// The anycast address, if the peer is an external VTEP that sends to it.
    pub(crate) anycast: Option<IpAddr>,
}

const _: () = assert!(size_of::<PeerImage>() == 64, "one cache line");

/// One path to a peer, with its header template.
#[derive(Debug)]
#[repr(C, align(64))]
pub(crate) struct PathImage {
    /// The next hop's MAC, while the path can be used.
    pub(crate) next_hop: Arc<PathAddress>,
    /// The LAG that carries the path's link.
    lag: Option<Arc<AtomicLag>>,
    /// The egress interface, unless the path is on a LAG.
    interface: InterfaceId,
    /// The checksum of the template's IPv4 header.
    pub(crate) ip_checksum: u16,
    /// The peer's [`max_frame`](PeerImage::max_frame). With it and the next three fields, writing headers needs no peer.
    pub(crate) max_frame: u16,
    /// Mask of the DSCP and ECN bits that are copied from the inner packet.
    pub(crate) copied_class: u8,
    /// Mask applied to the mark: all bits for a host, none for an external VTEP.
    pub(crate) mark_mask: u8,
    /// The outer UDP checksum is computed.
    pub(crate) udp_checksum: bool,
    pub(crate) format: Format,
    /// [Part of the headers](Format::template_range). These fields are zero: IP length and checksum, UDP source port,
    /// flow label, ECN, and a copied DSCP.
    pub(crate) template: [u8; MAX_TEMPLATE],
}

const _: () = assert!(
    std::mem::offset_of!(PathImage, template) + Format::VxlanV4Tagged.template_range().end
        - MAC_LEN
        <= 64,
    "one cache line for IPv4"
);

impl PeerImage {
    /// Encodes a peer whose frames are counted for `slot`. `link` looks up an underlay link and its LAG. Returns `None`
    /// if a link is missing or the address families differ.
    pub(crate) fn build<'l>(
        peer: &PeerTable,
        slot: PortSlot,
        registry: &UnderlayRegistry,
        link: impl Fn(&PathTable) -> Option<(&'l UnderlayLinkTable, Option<Arc<AtomicLag>>)>,
    ) -> Option<Self> {
        let paths = peer
            .paths
            .iter()
            .map(|path| PathImage::build(peer, path, link(path)?, registry))
            .collect::<Option<_>>()?;
        Some(Self {
            paths,
            state: if peer.is_admin_down {
                registry.admin_down_peer()
            } else {
                registry.peer(&peer.name)
            },
            slot,
            max_frame: peer.max_frame(),
            is_host: peer.is_host,
            fragmentation: peer.fragmentation,
            mtu: peer.mtu,
            overhead: peer.overhead(),
            is_ipv4: peer.remote.is_ipv4(),
            is_sibling: peer.is_sibling,
            anycast: (peer.sends_to == SendsTo::Anycast).then_some(peer.local),
        })
    }

    /// Whether the peer is a host. Unlike external VTEPs, hosts mark the frames that they flood.
    pub(crate) const fn is_host(&self) -> bool {
        self.is_host
    }

    /// Returns the index of the path for a flow hash, which is out of range if there is no route.
    #[inline]
    pub(crate) fn path_index(&self, hash: u16) -> usize {
        (usize::from(hash) * self.paths.len()) >> 16
    }

    /// Whether all flows leave by the same path and interface.
    #[inline]
    pub(crate) fn has_one_route(&self) -> bool {
        matches!(&*self.paths, [path] if path.lag.is_none())
    }

    #[inline]
    pub(crate) fn is_up(&self) -> bool {
        self.state.is_up()
    }
}

impl PathImage {
    /// Returns the egress interface for a flow hash; `None` if the path is on a LAG without a distributing member.
    #[inline]
    pub(crate) fn egress(&self, hash: u16) -> Option<InterfaceId> {
        // The upper bits of the hash have selected the path, so its flows differ mostly in the lower bits.
        self.lag.as_ref().map_or(Some(self.interface), |lag| lag.select_member(hash.swap_bytes()))
    }

    fn build(
        peer: &PeerTable,
        path: &PathTable,
        (link, lag): (&UnderlayLinkTable, Option<Arc<AtomicLag>>),
        registry: &UnderlayRegistry,
    ) -> Option<Self> {
        let mut header = Vec::with_capacity(MAX_TEMPLATE);
        header.extend(link.mac.octets());
        if let Some(vlan) = link.vlan {
            header.extend([0x81, 0]);
            header.extend(vlan.get().to_be_bytes());
        }
        let protocol = match peer.encapsulation {
            Encapsulation::Vxlan { .. } => PROTOCOL_UDP,
            Encapsulation::Gre => PROTOCOL_GRE,
        };
        let (dscp, copied_dscp) = match peer.dscp {
            TunnelDscp::Fixed(dscp) => (dscp & 0x3f, 0),
            TunnelDscp::Copy => (0, 0xfc),
        };
        let ip_at;
        match (peer.local, peer.remote) {
            (IpAddr::V4(local), IpAddr::V4(remote)) => {
                header.extend(ETHER_TYPE_IPV4.to_be_bytes());
                ip_at = header.len();
                header.extend([0x45, dscp << 2, 0, 0, 0, 0, 0x40, 0, peer.ttl, protocol, 0, 0]);
                header.extend(local.octets());
                header.extend(remote.octets());
            }
            (IpAddr::V6(local), IpAddr::V6(remote)) => {
                header.extend(ETHER_TYPE_IPV6.to_be_bytes());
                ip_at = header.len();
                header.extend((6 << 28 | u32::from(dscp) << 22).to_be_bytes());
                header.extend([0, 0, protocol, peer.ttl]);
                header.extend(local.octets());
                header.extend(remote.octets());
            }
            _ => return None,
        }
        let ip_checksum = checksum::internet(header.get(ip_at..)?);
        match peer.encapsulation {
            Encapsulation::Vxlan { port, .. } => {
                header.extend([0, 0]);
                header.extend(port.to_be_bytes());
            }
            Encapsulation::Gre => {
                header.extend(GRE_FLAG_KEY.to_be_bytes());
                header.extend(GRE_ETHERNET.to_be_bytes());
            }
        }
        let family = IpFamily::of(&peer.remote);
        let format = Format::of(peer.encapsulation, family, link.vlan.is_some());
        debug_assert_eq!(header.len(), format.template_range().len(), "what the format says");
        header.resize(MAX_TEMPLATE, 0);
        Some(Self {
            template: header.try_into().ok()?,
            interface: link.interface,
            next_hop: registry.next_hop((link.interface, link.vlan, path.next_hop)).path(peer),
            format,
            ip_checksum,
            max_frame: peer.max_frame(),
            copied_class: copied_dscp | if peer.ecn { 3 } else { 0 },
            mark_mask: if peer.is_host { u8::MAX } else { 0 },
            udp_checksum: matches!(peer.encapsulation, Encapsulation::Vxlan { checksum: true, .. }),
            lag,
        })
    }
}
