//! The generator as a tunnel endpoint: VXLAN (RFC 7348) or GRE with a key (RFC 2890), over IPv4.
//!
//! The endpoint handles ARP like a host on the link. Outer headers are decoded here or by etherparse, so that a bug in
//! the gateway's own parsers cannot cancel out on both sides. [`wire::tunnel`] parses GRE and unusual VXLAN.

use std::net::Ipv4Addr;

use bridge_model::types::{MacAddr, Vni};
use etherparse::checksum::Sum16BitWords;
use etherparse::{
    ArpEthIpv4Packet, ArpOperation, ArpPacketSlice, EtherType, Ethernet2Header, Ethernet2Slice,
    IpNumber, Ipv4Slice, UdpSlice,
};
use wire::ip::{self, Datagram, HOP_LIMIT, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::{ethernet, tunnel};

/// The UDP port of VXLAN.
const VXLAN_PORT: u16 = 4789;
const DONT_FRAGMENT: u16 = 0x4000;

/// The tunnel's encapsulation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// VXLAN, without UDP checksum.
    Vxlan,
    /// GRE, with the VNI as key.
    Gre,
}

impl Kind {
    /// Length in bytes of the headers before the inner frame. The last four hold the VNI.
    pub const fn headers_len(self) -> usize {
        match self {
            Self::Vxlan => 50,
            Self::Gre => 42,
        }
    }
}

/// A tunnel between the generator and the device under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tunnel {
    /// The tunnel's encapsulation.
    pub kind: Kind,
    /// The local IP address.
    pub ours: Ipv4Addr,
    /// The remote IP address, on the same link.
    pub theirs: Ipv4Addr,
    /// The local MAC.
    pub mac: MacAddr,
    /// The remote MAC; zero until it is resolved.
    pub peer: MacAddr,
}

impl Tunnel {
    /// Builds the tunnel headers for an inner frame of `len` bytes. Returns `None` if it is too long for IP.
    pub fn headers(&self, len: usize) -> Option<Vec<u8>> {
        let none = vec![0; len];
        let ends = (self.ours.into(), self.theirs.into());
        let vni = Vni::new(1).ok()?;
        let (protocol, payload) = match self.kind {
            Kind::Vxlan => {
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

    /// Fast path of [`Self::decapsulate`] for the usual VXLAN packet: no IP options, UDP checksum, padding or reserved
    /// bits. After `None`, the packet may still be valid.
    #[inline(always)]
    pub fn decapsulate_fast<'f>(&self, frame: &'f [u8]) -> Option<(u32, &'f [u8])> {
        let (outer, inner) = frame.split_first_chunk::<{ Kind::Vxlan.headers_len() }>()?;
        let half = |at: usize| u16::from_be_bytes([outer[at], outer[at + 1]]);
        let word = |at: usize| [outer[at], outer[at + 1], outer[at + 2], outer[at + 3]];
        let term = |at| u64::from(u32::from_ne_bytes(word(at)));
        let is_ours = outer[..6] == self.mac.octets()
            && word(26) == self.theirs.octets()
            && word(30) == self.ours.octets();
        let is_ip = outer[12..15] == [0x08, 0x00, 0x45]
            && usize::from(half(16)) == frame.len() - 14
            && half(20) & !DONT_FRAGMENT == 0
            && (term(14) + term(18) + term(22) + term(26) + term(30)).is_multiple_of(0xffff);
        let is_udp = outer[23] == PROTOCOL_UDP
            && half(36) == VXLAN_PORT
            && usize::from(half(38)) == frame.len() - 34
            && half(40) == 0;
        let is_vxlan = word(42) == [0x08, 0, 0, 0] && outer[49] == 0;
        (is_ours && is_ip && is_udp && is_vxlan).then(|| (u32::from_be_bytes(word(46)) >> 8, inner))
    }

    /// Returns the VNI and the inner frame; `None` if `frame` is not a packet of this tunnel.
    #[inline]
    pub fn decapsulate<'f>(&self, frame: &'f [u8]) -> Option<(u32, &'f [u8])> {
        let outer = Ethernet2Slice::from_slice_without_fcs(frame).ok()?;
        let packet = Ipv4Slice::from_slice(outer.payload_slice()).ok()?;
        let (header, payload) = (packet.header(), packet.payload().payload);
        let is_ours = outer.destination() == self.mac.octets()
            && outer.ether_type() == EtherType::IPV4
            && header.source_addr() == self.theirs
            && header.destination_addr() == self.ours;
        let is_intact = Sum16BitWords::new().add_slice(header.slice()).ones_complement() == 0;
        if !is_ours || !is_intact || header.is_fragmenting_payload() {
            return None;
        }
        let inner = match (self.kind, header.protocol()) {
            (Kind::Vxlan, IpNumber::UDP) => {
                let udp = UdpSlice::from_slice(payload).ok().filter(|udp| udp.length() != 0)?;
                let (from, to) = (header.source(), header.destination());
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
        Some((inner.vni, inner.frame))
    }

    /// The same tunnel from the other end.
    #[must_use]
    pub const fn reversed(self) -> Self {
        let Self { kind, ours, theirs, mac, peer } = self;
        Self { kind, ours: theirs, theirs: ours, mac: peer, peer: mac }
    }

    /// Builds an ARP request for the remote address.
    pub fn arp_request(&self) -> ArpFrame {
        self.arp(ArpOperation::REQUEST, MacAddr::BROADCAST, MacAddr::ZERO)
    }

    /// Parses an ARP message from the remote end. Returns its MAC, and a reply if it was a request.
    #[inline]
    pub fn handle_arp(&self, frame: &[u8]) -> Option<(MacAddr, Option<ArpFrame>)> {
        let (header, rest) = Ethernet2Header::from_slice(frame).ok()?;
        let arp = ArpPacketSlice::from_slice(rest).ok();
        let arp = arp.filter(|_| header.ether_type == EtherType::ARP)?;
        let arp = arp.to_packet().try_eth_ipv4().ok()?;
        let is_ours = arp.target_ipv4_addr() == self.ours && arp.sender_ipv4_addr() == self.theirs;
        is_ours.then(|| {
            let asker = MacAddr::new(arp.sender_mac);
            let is_request = arp.operation == ArpOperation::REQUEST;
            (asker, is_request.then(|| self.arp(ArpOperation::REPLY, asker, asker)))
        })
    }

    /// Builds an ARP frame to the remote end without allocating, because the packet loop may need it.
    fn arp(&self, operation: ArpOperation, destination: MacAddr, target: MacAddr) -> ArpFrame {
        let (source, destination) = (self.mac.octets(), destination.octets());
        let header = Ethernet2Header { source, destination, ether_type: EtherType::ARP };
        let arp = ArpEthIpv4Packet {
            operation,
            sender_mac: source,
            sender_ipv4: self.ours.octets(),
            target_mac: target.octets(),
            target_ipv4: self.theirs.octets(),
        };
        let mut bytes = header.to_bytes().into_iter().chain(arp.to_bytes());
        std::array::from_fn(|_| bytes.next().unwrap_or_default())
    }
}

/// An ARP message in a minimum-length frame.
pub type ArpFrame = [u8; ethernet::MIN_FRAME_LEN];

#[cfg(test)]
mod tests {
    use super::*;

    fn tunnel(kind: Kind) -> Tunnel {
        Tunnel {
            kind,
            ours: Ipv4Addr::new(192, 0, 2, 2),
            theirs: Ipv4Addr::new(192, 0, 2, 1),
            mac: MacAddr::from_u64(0x0200_0000_fd02),
            peer: MacAddr::from_u64(0x0200_0000_fd01),
        }
    }

    #[test]
    fn tunnel_packet_decapsulates_only_at_remote_end_and_if_intact() {
        for kind in [Kind::Vxlan, Kind::Gre] {
            let tunnel = tunnel(kind);
            let inner: Vec<u8> = (0..60).collect();
            let mut packet = tunnel.headers(inner.len()).unwrap();
            assert_eq!(packet.len(), kind.headers_len());
            packet.extend(&inner);
            let opened = tunnel.reversed().decapsulate(&packet);
            assert_eq!(opened, Some((1, &inner[..])), "{kind:?}");
            assert_eq!(tunnel.decapsulate(&packet), None, "{kind:?}");
            // Corrupting the IP header invalidates its checksum.
            packet[20] ^= 1;
            assert_eq!(tunnel.reversed().decapsulate(&packet), None, "{kind:?}");
        }
    }

    #[test]
    fn fast_decapsulation_accepts_only_what_slow_path_accepts() {
        let (ours, theirs) = (tunnel(Kind::Vxlan), tunnel(Kind::Vxlan).reversed());
        let packet = [theirs.headers(60).unwrap(), vec![7; 60]].concat();
        assert_eq!(ours.decapsulate_fast(&packet), Some((1, &[7; 60][..])));
        // Flip two bits, because one can compensate for another in the checksum.
        for bits in (0..400).flat_map(|one| (one..=400).map(move |other| [one, other])) {
            let mut packet = packet.clone();
            for bit in bits {
                packet[bit / 8] ^= 1 << (bit % 8);
            }
            let short = ours.decapsulate_fast(&packet);
            assert!(short.is_none() || short == ours.decapsulate(&packet), "{bits:?}");
        }
    }

    #[test]
    fn arp_request_is_answered_and_yields_sender_mac() {
        let (ours, theirs) = (tunnel(Kind::Gre), tunnel(Kind::Gre).reversed());
        let (mac, answer) = ours.handle_arp(&theirs.arp_request()).unwrap();
        assert_eq!(mac, theirs.mac);
        let (mac, nothing) = theirs.handle_arp(&answer.unwrap()).unwrap();
        assert_eq!((mac, nothing), (ours.mac, None));
        // A request for another address is ignored.
        assert_eq!(theirs.handle_arp(&theirs.arp_request()), None);
    }
}
