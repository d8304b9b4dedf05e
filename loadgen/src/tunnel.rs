//! The generator as tunnel endpoints: VXLAN (RFC 7348) over IPv4 or IPv6, or GRE with a key (RFC 2890) over IPv4.
//!
//! Outer headers are decoded here or by etherparse, so that a bug in the gateway's own parsers cannot cancel out on
//! both sides. [`wire::tunnel`] parses GRE and unusual VXLAN.

use std::net::IpAddr;

use bridge_model::types::{MacAddr, Vni};
use etherparse::checksum::Sum16BitWords;
use etherparse::{EtherType, Ethernet2Slice, IpNumber, Ipv4Slice, UdpSlice};
use wire::ip::{self, Datagram, HOP_LIMIT, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::{ethernet, tunnel};

use crate::checksum;
use crate::vteps::Vteps;

/// The UDP port of VXLAN.
const VXLAN_PORT: u16 = 4789;
const DONT_FRAGMENT: u16 = 0x4000;
/// Length of the UDP and VXLAN headers in bytes.
pub const UDP_VXLAN_LEN: usize = 16;

/// The tunnel's encapsulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// VXLAN over IPv4.
    Vxlan,
    /// VXLAN over IPv6.
    Vxlan6,
    /// GRE over IPv4, with the VNI as key.
    Gre,
}

impl Kind {
    /// Length in bytes of the headers before the inner frame. The last four hold the VNI.
    pub const fn headers_len(self) -> usize {
        match self {
            Self::Vxlan => 50,
            Self::Vxlan6 => 70,
            Self::Gre => 42,
        }
    }

    /// Offset of the IP source address in a frame.
    pub const fn source_offset(self) -> usize {
        if matches!(self, Self::Vxlan6) { 22 } else { 26 }
    }
}

/// The tunnels between the generator and the device under test on one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tunnel {
    /// The tunnel's encapsulation.
    pub kind: Kind,
    /// The local IP address on the link.
    pub ours: IpAddr,
    /// The remote IP address on the link.
    pub theirs: IpAddr,
    /// The generator's VTEPs: `ours`, or peers for which it is the router.
    pub our_vteps: Vteps,
    /// The VTEP of the device under test.
    pub their_vteps: Vteps,
    /// Whether sent packets have a UDP checksum.
    pub has_checksums: bool,
    /// The local MAC.
    pub mac: MacAddr,
    /// The remote MAC; zero until it is resolved.
    pub peer: MacAddr,
}

/// A decapsulated packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Opened<'f> {
    pub vni: u32,
    /// The indices of the source among [`Tunnel::their_vteps`], and of the destination among [`Tunnel::our_vteps`].
    pub vteps: (u32, u32),
    pub inner: &'f [u8],
    /// The packet from its IP addresses on, if it has a UDP checksum that is not verified yet.
    unverified: Option<&'f [u8]>,
}

impl Opened<'_> {
    /// Whether the UDP checksum is correct or absent. This reads the whole packet.
    #[inline(always)]
    pub fn is_intact(&self) -> bool {
        let len = UDP_VXLAN_LEN + self.inner.len();
        self.unverified.is_none_or(|bytes| checksum::is_correct(checksum::udp_sum(bytes, len)))
    }
}

impl Tunnel {
    /// Builds the headers from the first VTEP for an inner frame of `len` bytes, without a UDP checksum. Returns `None`
    /// if it is too long for IP.
    pub fn headers(&self, len: usize) -> Option<Vec<u8>> {
        let none = vec![0; len];
        let ends = (self.our_vteps.first, self.their_vteps.first);
        let vni = Vni::new(1).ok()?;
        let (protocol, payload) = match self.kind {
            Kind::Vxlan | Kind::Vxlan6 => {
                let payload = [&tunnel::vxlan_header(vni, tunnel::Mark::NONE), &none[..]].concat();
                (PROTOCOL_UDP, Datagram::build(ends, (0, VXLAN_PORT), &payload, false)?)
            }
            Kind::Gre => {
                let payload = [&tunnel::gre_header(vni, tunnel::Mark::NONE), &none[..]].concat();
                (PROTOCOL_GRE, payload)
            }
        };
        let header = ip::Header::new(ends.0, ends.1, protocol, HOP_LIMIT);
        let packet = header.packet(&payload)?;
        let mut frame = ethernet::build(self.peer, self.mac, &[], header.ether_type(), &packet);
        frame.truncate(frame.len() - len);
        Some(frame)
    }

    /// Decapsulates a packet; `None` if `frame` is not a packet of this tunnel.
    #[inline(always)]
    pub fn decapsulate<'f>(&self, frame: &'f [u8]) -> Option<Opened<'f>> {
        match self.kind {
            Kind::Vxlan => self.open_ipv4(frame).or_else(|| self.open_unusual(frame)),
            Kind::Vxlan6 => self.open_ipv6(frame),
            Kind::Gre => self.open_unusual(frame),
        }
    }

    /// Decapsulates the usual VXLAN packet: no IP options, padding or reserved bits.
    #[inline(always)]
    fn open_ipv4<'f>(&self, frame: &'f [u8]) -> Option<Opened<'f>> {
        let outer = frame.first_chunk::<{ Kind::Vxlan.headers_len() }>()?;
        let half = |at: usize| u16::from_be_bytes([outer[at], outer[at + 1]]);
        let is_ip = outer[12..15] == [0x08, 0x00, 0x45]
            && usize::from(half(16)) == frame.len() - 14
            && half(20) & !DONT_FRAGMENT == 0
            && outer[23] == PROTOCOL_UDP
            && checksum::is_correct(checksum::sum(&outer[14..34]));
        self.open_vxlan::<4>(frame, Kind::Vxlan).filter(|_| is_ip)
    }

    /// Decapsulates VXLAN over IPv6, which must have a UDP checksum and no extension header.
    #[inline(always)]
    fn open_ipv6<'f>(&self, frame: &'f [u8]) -> Option<Opened<'f>> {
        let outer = frame.first_chunk::<{ Kind::Vxlan6.headers_len() }>()?;
        let is_ip = outer[12..14] == [0x86, 0xdd]
            && outer[14] >> 4 == 6
            && usize::from(u16::from_be_bytes([outer[18], outer[19]])) == frame.len() - 54
            && outer[20] == PROTOCOL_UDP;
        let opened = self.open_vxlan::<16>(frame, Kind::Vxlan6);
        opened.filter(|opened| is_ip && opened.unverified.is_some())
    }

    /// Checks the destination MAC, both IP addresses of `LEN` bytes, and the UDP and VXLAN headers.
    #[inline(always)]
    fn open_vxlan<'f, const LEN: usize>(&self, frame: &'f [u8], kind: Kind) -> Option<Opened<'f>> {
        let covered = frame.get(kind.source_offset()..)?;
        let (source, rest) = covered.split_first_chunk::<LEN>()?;
        let (destination, datagram) = rest.split_first_chunk::<LEN>()?;
        let (headers, inner) = datagram.split_first_chunk::<UDP_VXLAN_LEN>()?;
        let half = |at: usize| u16::from_be_bytes([headers[at], headers[at + 1]]);
        let is_valid = frame.first_chunk() == Some(&self.mac.octets())
            && half(2) == VXLAN_PORT
            && usize::from(half(4)) == datagram.len()
            && headers[8..12] == [0x08, 0, 0, 0]
            && headers[15] == 0;
        let vteps = (self.their_vteps.index(source)?, self.our_vteps.index(destination)?);
        let vni = u32::from_be_bytes(*headers.last_chunk()?) >> 8;
        is_valid.then_some(Opened {
            vni,
            vteps,
            inner,
            unverified: (half(6) != 0).then_some(covered),
        })
    }

    /// Decapsulates any valid packet over IPv4.
    #[inline(never)]
    fn open_unusual<'f>(&self, frame: &'f [u8]) -> Option<Opened<'f>> {
        let outer = Ethernet2Slice::from_slice_without_fcs(frame).ok()?;
        let packet = Ipv4Slice::from_slice(outer.payload_slice()).ok()?;
        let (header, payload) = (packet.header(), packet.payload().payload);
        let (from, to) = (header.source(), header.destination());
        let vteps = (self.their_vteps.index(&from)?, self.our_vteps.index(&to)?);
        let is_ours =
            outer.destination() == self.mac.octets() && outer.ether_type() == EtherType::IPV4;
        let is_intact = Sum16BitWords::new().add_slice(header.slice()).ones_complement() == 0;
        if !is_ours || !is_intact || header.is_fragmenting_payload() {
            return None;
        }
        let inner = match (self.kind, header.protocol()) {
            (Kind::Vxlan, IpNumber::UDP) => {
                let udp = UdpSlice::from_slice(payload).ok().filter(|udp| udp.length() != 0)?;
                let checksum = || udp.to_header().calc_checksum_ipv4_raw(from, to, udp.payload());
                let is_intact = udp.checksum() == 0 || checksum() == Ok(udp.checksum());
                if udp.destination_port() != VXLAN_PORT || !is_intact {
                    return None;
                }
                tunnel::vxlan(udp.payload()).ok()?
            }
            (Kind::Gre, IpNumber::GRE) => tunnel::gre(payload).ok()?,
            _ => return None,
        };
        Some(Opened { vni: inner.vni, vteps, inner: inner.frame, unverified: None })
    }

    /// The same tunnel from the other end.
    #[must_use]
    pub const fn reversed(self) -> Self {
        Self {
            ours: self.theirs,
            theirs: self.ours,
            our_vteps: self.their_vteps,
            their_vteps: self.our_vteps,
            mac: self.peer,
            peer: self.mac,
            ..self
        }
    }

    /// A resolved tunnel with one VTEP at each end.
    #[cfg(test)]
    pub(crate) fn example(kind: Kind) -> Self {
        let addresses = match kind {
            Kind::Vxlan6 => ["2001:db8::2", "2001:db8::1"],
            Kind::Vxlan | Kind::Gre => ["192.0.2.2", "192.0.2.1"],
        };
        let [ours, theirs] = addresses.map(|text| text.parse().unwrap());
        Self {
            kind,
            ours,
            theirs,
            our_vteps: Vteps::one(ours),
            their_vteps: Vteps::one(theirs),
            has_checksums: kind == Kind::Vxlan6,
            mac: MacAddr::from_u64(0x0200_0000_fd02),
            peer: MacAddr::from_u64(0x0200_0000_fd01),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tunnel_packet_decapsulates_only_at_remote_end_and_if_intact() {
        for kind in [Kind::Vxlan, Kind::Gre] {
            let tunnel = Tunnel::example(kind);
            let inner: Vec<u8> = (0..60).collect();
            let mut packet = tunnel.headers(inner.len()).unwrap();
            assert_eq!(packet.len(), kind.headers_len());
            packet.extend(&inner);
            let opened = tunnel.reversed().decapsulate(&packet).unwrap();
            assert_eq!((opened.vni, opened.inner), (1, &inner[..]), "{kind:?}");
            assert_eq!(tunnel.decapsulate(&packet), None, "{kind:?}");
            // Corrupting the IP header invalidates its checksum.
            packet[20] ^= 1;
            assert_eq!(tunnel.reversed().decapsulate(&packet), None, "{kind:?}");
        }
    }

    #[test]
    fn fast_decapsulation_accepts_only_what_slow_path_accepts() {
        let ours = Tunnel::example(Kind::Vxlan);
        let packet = [ours.reversed().headers(60).unwrap(), vec![7; 60]].concat();
        assert_eq!(ours.open_ipv4(&packet).unwrap().inner, [7; 60]);
        // Flip two bits, because one can compensate for another in the checksum.
        for bits in (0..400).flat_map(|one| (one..=400).map(move |other| [one, other])) {
            let mut packet = packet.clone();
            for bit in bits {
                packet[bit / 8] ^= 1 << (bit % 8);
            }
            let fast = ours.open_ipv4(&packet).filter(Opened::is_intact);
            let fast = fast.map(|opened| Opened { unverified: None, ..opened });
            assert!(fast.is_none() || fast == ours.open_unusual(&packet), "{bits:?}");
        }
    }
}
