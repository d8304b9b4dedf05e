//! Checks the outer headers of an ordinary tunnel packet: unfragmented IP without options, trailing bytes or an ECN
//! mark to propagate, carrying VXLAN, or GRE with only a key. Whatever passes here also passes [`super::slow_path`].
//!
//! Bytes are compared up to eight at a time, as little-endian words.
#![expect(clippy::inline_always, reason = "compiled for each instruction set and each format")]

use wire::ethernet::{ADDRESSES_LEN, TAG_LEN};
use wire::ip::{IPV4_HEADER_LEN, IPV6_HEADER_LEN, PROTOCOL_GRE, PROTOCOL_UDP, UDP_HEADER_LEN};
use wire::tunnel::{GRE_HEADER_LEN, Mark, VXLAN_FLAG_VNI, VXLAN_HEADER_LEN};

use crate::checksum;
use crate::image::{LinkImage, SourceImage, UnderlayImage};
use crate::mac::Kernel;
use crate::pipeline::parse::{HEAD, load_le64};

const ETHER_TYPE_LEN: usize = 2;

/// The outer headers of one tunnel format on one underlay link.
#[derive(Clone, Copy, Debug)]
pub(super) struct Outer<const IS_V6: bool, const IS_GRE: bool> {
    raw_mac: u64,
    /// TPID and VID in wire order; 0 on an untagged link.
    tag: u64,
}

/// A tunnel packet from a peer that is up. Its UDP checksum is not verified yet.
pub(super) struct Packet<'u> {
    pub(super) from: (u16, &'u SourceImage),
    pub(super) vni: u32,
    pub(super) mark: Mark,
    pub(super) has_checksum: bool,
    /// The first two words of the inner frame.
    pub(super) inner: [u64; 2],
}

impl<const IS_V6: bool, const IS_GRE: bool> Outer<IS_V6, IS_GRE> {
    const IP_LEN: usize = if IS_V6 { IPV6_HEADER_LEN } else { IPV4_HEADER_LEN };
    const TUNNEL_LEN: usize =
        if IS_GRE { GRE_HEADER_LEN } else { UDP_HEADER_LEN + VXLAN_HEADER_LEN };
    const PROTOCOL: u8 = if IS_GRE { PROTOCOL_GRE } else { PROTOCOL_UDP };

    #[inline(always)]
    pub(super) fn on(link: &LinkImage) -> Self {
        let tag = if link.vlan == 0 { 0 } else { 0x81 | u64::from(link.vlan.swap_bytes()) << 16 };
        Self { raw_mac: link.raw_mac, tag }
    }

    #[inline(always)]
    const fn ip_start(self) -> usize {
        ADDRESSES_LEN + if self.tag == 0 { 0 } else { TAG_LEN } + ETHER_TYPE_LEN
    }

    /// The offset of the inner frame.
    #[inline(always)]
    pub(super) const fn len(self) -> usize {
        self.ip_start() + Self::IP_LEN + Self::TUNNEL_LEN
    }

    /// Parses a frame. Returns `None` if it has another format or needs the slow path.
    #[inline(always)]
    pub(super) fn parse<'u>(self, underlay: &'u UnderlayImage, frame: &[u8]) -> Option<Packet<'u>> {
        let headers = frame.get(..self.len() + HEAD)?;
        self.check_ethernet(headers)?;
        let typed = &headers[self.ip_start() - ETHER_TYPE_LEN..];
        let len = frame.len() - self.ip_start();
        let from = if IS_V6 {
            Self::parse_ipv6(underlay, typed, len)?
        } else {
            Self::parse_ipv4(underlay, typed, len)?
        };
        let (tunnel, inner) = typed[ETHER_TYPE_LEN + Self::IP_LEN..].split_at(Self::TUNNEL_LEN);
        let (vni, mark, has_checksum) = if IS_GRE {
            parse_gre(from.1, tunnel)?
        } else {
            Self::parse_vxlan(from.1, tunnel, len - Self::IP_LEN)?
        };
        let (mark, inner) = (from.1.mark(mark), [load_le64(inner, 0), load_le64(inner, 8)]);
        from.1.state.is_up().then_some(Packet { from, vni, mark, has_checksum, inner })
    }

    /// Whether the UDP checksum of a frame that has passed [`parse`](Self::parse) is correct.
    #[inline(always)]
    pub(super) fn is_checksum_correct<K: Kernel>(self, kernel: K, frame: &[u8]) -> bool {
        // The addresses of the pseudo header directly precede the datagram, so one sum covers both.
        let addresses = if IS_V6 { 32 } else { 8 };
        let Some(bytes) = frame.get(self.ip_start() + Self::IP_LEN - addresses..) else {
            return false;
        };
        // Shifting a one's complement sum by a byte swaps its byte order.
        let pseudo = (bytes.len() as u64 + u64::from(PROTOCOL_UDP) - addresses as u64) << 8;
        checksum::is_correct(checksum::sum(kernel, bytes) + pseudo)
    }

    /// Requires the link's MAC as destination, a unicast source, and the link's tag with any priority.
    #[inline(always)]
    fn check_ethernet(self, frame: &[u8]) -> Option<()> {
        const TAG: u64 = word([0xff, 0xff, 0x0f, 0xff, 0, 0, 0, 0]);
        // The shift leaves the destination and the source's group bit.
        require(load_le64(frame, 0) << 15 == self.raw_mac)?;
        require(load_le64(frame, 4) >> 16 != 0)?;
        require(self.tag == 0 || load_le64(frame, ADDRESSES_LEN) & TAG == self.tag)
    }

    /// Returns the sender of a valid IPv4 packet of `len` bytes to the address that it should use. `typed` begins with
    /// the `EtherType`.
    #[inline(always)]
    fn parse_ipv4<'u>(
        underlay: &'u UnderlayImage,
        typed: &[u8],
        len: usize,
    ) -> Option<(u16, &'u SourceImage)> {
        let header = &typed[ETHER_TYPE_LEN..];
        // The low ECN bit is set in CE and ECT(1).
        require(le32(typed, 0) & 0x01ff_ffff == u32::from_le_bytes([0x08, 0x00, 0x45, 0]))?;
        require(be16(header, 2) == len)?;
        // The flag "more fragments", the fragment offset and the protocol.
        require(le32(header, 6) & 0xff00_ff3f == u32::from(Self::PROTOCOL) << 24)?;
        let words = [0, 4, 8, 12, 16].map(|at| le32(header, at));
        require(checksum::is_correct(words.iter().copied().map(u64::from).sum()))?;
        let from = underlay.peer_v4(words[3].swap_bytes().into())?;
        (from.1.local[0] == words[4].into()).then_some(from)
    }

    /// Like [`parse_ipv4`](Self::parse_ipv4), for IPv6.
    #[inline(always)]
    fn parse_ipv6<'u>(
        underlay: &'u UnderlayImage,
        typed: &[u8],
        len: usize,
    ) -> Option<(u16, &'u SourceImage)> {
        let header = &typed[ETHER_TYPE_LEN..];
        // The `EtherType`, the version and the low ECN bit.
        require(le32(typed, 0) & 0x10f0_ffff == u32::from_le_bytes([0x86, 0xdd, 0x60, 0]))?;
        require(be16(header, 4) + IPV6_HEADER_LEN == len && header[6] == Self::PROTOCOL)?;
        let from = underlay.peer_v6((*header[8..].first_chunk::<16>()?).into())?;
        (from.1.local == [load_le64(header, 24), load_le64(header, 32)]).then_some(from)
    }

    /// Returns the VNI and mark of a UDP datagram of `len` bytes, and whether it has a checksum.
    #[inline(always)]
    fn parse_vxlan(source: &SourceImage, udp: &[u8], len: usize) -> Option<(u32, Mark, bool)> {
        // A GRE peer has port 0.
        let port = be16(udp, 2);
        require(port == source.vxlan_port.into() && port != 0)?;
        require(be16(udp, 4) == len && udp[8] & VXLAN_FLAG_VNI != 0)?;
        let has_checksum = be16(udp, 6) != 0;
        require(!IS_V6 || has_checksum || source.accepts_zero_checksum)?;
        Some((le32(udp, 12).swap_bytes() >> 8, Mark(udp[15]), has_checksum))
    }
}

/// Like [`Outer::parse_vxlan`], for a GRE header with only a key and an Ethernet payload.
#[inline(always)]
fn parse_gre(source: &SourceImage, gre: &[u8]) -> Option<(u32, Mark, bool)> {
    require(le32(gre, 0) == u32::from_le_bytes([0x20, 0, 0x65, 0x58]) && source.vxlan_port == 0)?;
    // Only a host may set a mark beside the VNI.
    require(gre[4] == 0 || source.is_host())?;
    Some((le32(gre, 4).swap_bytes() & 0xff_ffff, Mark(gre[4]), false))
}

#[inline(always)]
const fn require(condition: bool) -> Option<()> {
    if condition {
        Some(())
    } else {
        std::hint::cold_path();
        None
    }
}

const fn word(bytes: [u8; 8]) -> u64 {
    u64::from_le_bytes(bytes)
}

#[inline(always)]
fn le32(bytes: &[u8], at: usize) -> u32 {
    wire::bytes::array(bytes, at).map_or(0, u32::from_le_bytes)
}

#[inline(always)]
fn be16(bytes: &[u8], at: usize) -> usize {
    wire::bytes::array(bytes, at).map_or(0, u16::from_be_bytes).into()
}
