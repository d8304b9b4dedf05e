//! The generator as the far end of tunnels: VXLAN (RFC 7348) or GRE with a key (RFC 2890), over IPv4.
//!
//! It speaks ARP as a host on the link does. Outer headers are decoded here or by etherparse, so a fault in
//! the gateway's own parsers cannot hide on both sides. [`wire::tunnel`] reads GRE, and unusual VXLAN.

use std::net::Ipv4Addr;

use bridge_model::types::{MacAddr, Vni};
use etherparse::checksum::Sum16BitWords;
use etherparse::{
    ArpEthIpv4Packet, ArpOperation, ArpPacketSlice, EtherType, Ethernet2Header, Ethernet2Slice,
    IpNumber, Ipv4Slice, UdpSlice,
};
use wire::ip::{self, Datagram, HOP_LIMIT, PROTOCOL_GRE, PROTOCOL_UDP};
use wire::{ethernet, tunnel};

/// The port of VXLAN.
const VXLAN_PORT: u16 = 4789;
const DONT_FRAGMENT: u16 = 0x4000;

/// How frames are wrapped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// In UDP, without checksum.
    Vxlan,
    /// With the VNI as key.
    Gre,
}

impl Kind {
    /// Octets in front of the frame. The last four hold the VNI.
    pub const fn headers_len(self) -> usize {
        match self {
            Self::Vxlan => 50,
            Self::Gre => 42,
        }
    }
}

/// A tunnel between this generator and what it measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tunnel {
    /// How frames are wrapped.
    pub kind: Kind,
    /// Our address.
    pub ours: Ipv4Addr,
    /// The other end's, on the same link.
    pub theirs: Ipv4Addr,
    /// Our MAC.
    pub mac: MacAddr,
    /// The other end's MAC; zero until it is known.
    pub peer: MacAddr,
}

impl Tunnel {
    /// The headers of a frame of so many octets. `None` if it is too long for IP.
    pub fn headers(&self, octets: usize) -> Option<Vec<u8>> {
        let none = vec![0; octets];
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
        frame.truncate(frame.len() - octets);
        Some(frame)
    }

    /// [`Self::open`] for the usual VXLAN packet, in a few instructions: no IP options, no UDP
    /// checksum, no padding, no reserved bits. `None` says nothing about other packets.
    #[inline(always)]
    pub fn open_plain_vxlan<'f>(&self, frame: &'f [u8]) -> Option<(u32, &'f [u8])> {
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

    /// The VNI and the inner frame of what arrived for us; `None` if it is no packet of this tunnel.
    #[inline]
    pub fn open<'f>(&self, frame: &'f [u8]) -> Option<(u32, &'f [u8])> {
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

    /// Who has the other end's address?
    pub fn question(&self) -> ArpFrame {
        self.arp(ArpOperation::REQUEST, MacAddr::BROADCAST, MacAddr::ZERO)
    }

    /// What ARP says to us: the other end's MAC, and what to answer, if it asked.
    #[inline]
    pub fn hear(&self, frame: &[u8]) -> Option<(MacAddr, Option<ArpFrame>)> {
        let (header, rest) = Ethernet2Header::from_slice(frame).ok()?;
        let arp = ArpPacketSlice::from_slice(rest).ok();
        let arp = arp.filter(|_| header.ether_type == EtherType::ARP)?;
        let arp = arp.to_packet().try_eth_ipv4().ok()?;
        let is_ours = arp.target_ipv4_addr() == self.ours && arp.sender_ipv4_addr() == self.theirs;
        is_ours.then(|| {
            let asker = MacAddr::new(arp.sender_mac);
            let is_question = arp.operation == ArpOperation::REQUEST;
            (asker, is_question.then(|| self.arp(ArpOperation::REPLY, asker, asker)))
        })
    }

    /// An ARP frame to the other end, without an allocation: it may be needed while frames are sent.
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

/// An ARP message in the shortest of frames.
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
    fn the_other_end_opens_what_was_wrapped_and_nobody_else() {
        for kind in [Kind::Vxlan, Kind::Gre] {
            let tunnel = tunnel(kind);
            let inner: Vec<u8> = (0..60).collect();
            let mut octets = tunnel.headers(inner.len()).unwrap();
            assert_eq!(octets.len(), kind.headers_len());
            octets.extend(&inner);
            let opened = tunnel.reversed().open(&octets);
            assert_eq!(opened, Some((1, &inner[..])), "{kind:?}");
            assert_eq!(tunnel.open(&octets), None, "{kind:?}");
            // Any octet of the IP header is covered by its checksum.
            octets[20] ^= 1;
            assert_eq!(tunnel.reversed().open(&octets), None, "{kind:?}");
        }
    }

    #[test]
    fn the_short_way_accepts_nothing_that_the_long_way_refuses() {
        let (ours, theirs) = (tunnel(Kind::Vxlan), tunnel(Kind::Vxlan).reversed());
        let packet = [theirs.headers(60).unwrap(), vec![7; 60]].concat();
        assert_eq!(ours.open_plain_vxlan(&packet), Some((1, &[7; 60][..])));
        // Two bits, because one can make up for another in the checksum.
        for bits in (0..400).flat_map(|one| (one..=400).map(move |other| [one, other])) {
            let mut packet = packet.clone();
            for bit in bits {
                packet[bit / 8] ^= 1 << (bit % 8);
            }
            let short = ours.open_plain_vxlan(&packet);
            assert!(short.is_none() || short == ours.open(&packet), "{bits:?}");
        }
    }

    #[test]
    fn a_question_for_us_is_answered_and_tells_who_asked() {
        let (ours, theirs) = (tunnel(Kind::Gre), tunnel(Kind::Gre).reversed());
        let (mac, answer) = ours.hear(&theirs.question()).unwrap();
        assert_eq!(mac, theirs.mac);
        let (mac, nothing) = theirs.hear(&answer.unwrap()).unwrap();
        assert_eq!((mac, nothing), (ours.mac, None));
        // Somebody else is asked.
        assert_eq!(theirs.hear(&theirs.question()), None);
    }
}
