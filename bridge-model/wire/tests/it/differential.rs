//! Compares this crate's parsers, builders and checksums with etherparse.
//!
//! The reference implementation (the oracle) and the data plane both use this crate, so comparing those two cannot find
//! a bug in it.

use std::net::IpAddr;

use etherparse::{
    ArpPacketSlice, EtherType, Ethernet2Header, IpNumber, Ipv4HeaderSlice, Ipv6HeaderSlice,
    PacketBuilder, PacketBuilderStep, SingleVlanHeader, TcpOptionElement, UdpSlice,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::RngSeed;
use wire::ethernet::{HEADER_LEN, Header};
use wire::icmp::{self, Message};
use wire::inner::{self, InnerIp};
use wire::ip::{self, Datagram, HOP_LIMIT, IpError, PROTOCOL_UDP, Packet};
use wire::neighbor::Arp;
use wire::{checksum, neighbor};

use crate::support::ones_sum;

/// Source and destination addresses of the same family.
type Ends = (IpAddr, IpAddr);

fn ends() -> impl Strategy<Value = Ends> {
    prop_oneof![
        any::<([u8; 4], [u8; 4])>().prop_map(|(from, to)| (from.into(), to.into())),
        any::<([u8; 16], [u8; 16])>().prop_map(|(from, to)| (from.into(), to.into())),
    ]
}

fn payload() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..100)
}

/// A packet builder with the Ethernet and IP headers of an untagged frame filled in.
fn builder(ends: Ends) -> PacketBuilderStep<etherparse::IpHeaders> {
    let ethernet = PacketBuilder::ethernet2([2, 0, 0, 0, 0, 1], [2, 0, 0, 0, 0, 2]);
    match ends {
        (IpAddr::V4(from), IpAddr::V4(to)) => ethernet.ipv4(from.octets(), to.octets(), HOP_LIMIT),
        (IpAddr::V6(from), IpAddr::V6(to)) => ethernet.ipv6(from.octets(), to.octets(), HOP_LIMIT),
        _ => panic!("two families"),
    }
}

fn udp_frame(ends: Ends, (from, to): (u16, u16), payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    builder(ends).udp(from, to).write(&mut frame, payload).unwrap();
    frame
}

/// Generates a UDP frame that is often corrupted, truncated or padded. Most IPv4 headers get a correct checksum again,
/// so that parsing continues past it.
fn damaged_frame() -> impl Strategy<Value = Vec<u8>> {
    let changes = vec((HEADER_LEN..HEADER_LEN + 48, prop_oneof![any::<u8>(), 0x44..0x48_u8]), 0..4);
    let len = prop::option::weighted(0.3, HEADER_LEN..200);
    let frame = (ends(), any::<(u16, u16)>(), payload());
    (frame, changes, len, prop::bool::weighted(0.8)).prop_map(|(frame, changes, len, repair)| {
        let is_ipv4 = frame.0.0.is_ipv4();
        let mut frame = udp_frame(frame.0, frame.1, &frame.2);
        for (at, value) in changes {
            if let Some(byte) = frame.get_mut(at) {
                *byte = value;
            }
        }
        let packet = &mut frame[HEADER_LEN..];
        let header_len = usize::from(packet[0] & 15) * 4;
        if repair && is_ipv4 && header_len <= packet.len() {
            packet[10..12].fill(0);
            let sum = !ones_sum(&packet[..header_len]);
            packet[10..12].copy_from_slice(&sum.to_be_bytes());
        }
        frame.resize(len.unwrap_or(frame.len()), 0);
        frame
    })
}

fn our_packet(frame: &[u8]) -> Result<Packet<'_>, IpError> {
    Packet::parse(Header::parse(frame).unwrap().type_or_length, &frame[HEADER_LEN..]).unwrap()
}

fn their_packet(frame: &[u8]) -> Result<Packet<'_>, IpError> {
    let (ethernet, bytes) = Ethernet2Header::from_slice(frame).unwrap();
    if ethernet.ether_type == EtherType::IPV6 {
        let header = Ipv6HeaderSlice::from_slice(bytes).map_err(|_| IpError::Header)?;
        let payload = bytes[header.header_len()..].get(..header.payload_length().into());
        return Ok(Packet {
            source: header.source_addr().into(),
            destination: header.destination_addr().into(),
            protocol: header.next_header().0,
            hop_limit: header.hop_limit(),
            dscp: header.dscp().value(),
            ecn: header.ecn().value(),
            payload: payload.ok_or(IpError::Header)?,
        });
    }
    let header = Ipv4HeaderSlice::from_slice(bytes).map_err(|_| IpError::Header)?;
    let len = header.payload_len().map_err(|_| IpError::Header)?;
    let payload = bytes[header.slice().len()..].get(..len.into()).ok_or(IpError::Header)?;
    if ones_sum(header.slice()) != 0xffff {
        return Err(IpError::Checksum);
    }
    if header.is_fragmenting_payload() {
        return Err(IpError::Fragment);
    }
    Ok(Packet {
        source: header.source_addr().into(),
        destination: header.destination_addr().into(),
        protocol: header.protocol().0,
        hop_limit: header.ttl(),
        dscp: header.dcp().value(),
        ecn: header.ecn().value(),
        payload,
    })
}

/// A tag's VID, PCP and DEI.
type Tag = (u16, u8, bool);

/// Parses up to two tags and the following type field with etherparse.
fn their_tags(frame: &[u8]) -> Option<(Vec<Tag>, u16)> {
    let (ethernet, mut rest) = Ethernet2Header::from_slice(frame).ok()?;
    let (mut tags, mut ether_type) = (Vec::new(), ethernet.ether_type);
    let tpids = [EtherType::VLAN_TAGGED_FRAME, EtherType::PROVIDER_BRIDGING];
    while tags.len() < 2 && tpids.contains(&ether_type) {
        let (tag, behind) = SingleVlanHeader::from_slice(rest).ok()?;
        tags.push((tag.vlan_id.value(), tag.pcp.value(), tag.drop_eligible_indicator));
        (ether_type, rest) = (tag.ether_type, behind);
    }
    Some((tags, ether_type.0))
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::with_cases(4000)
    })]

    #[test]
    fn internet_checksum_matches_reference(bytes in vec(any::<u8>(), 0..300)) {
        prop_assert_eq!(checksum::internet(&bytes), !ones_sum(&bytes));
    }

    #[test]
    fn ethernet_parsing_matches_etherparse(
        addresses in any::<[u8; 12]>(),
        tags in vec((select(&[0x8100_u16, 0x88a8, 0x9100, 0x0800]), any::<u16>()), 0..5),
        len in 0..40_usize,
    ) {
        let tags = tags.into_iter().flat_map(<[u16; 2]>::from).flat_map(u16::to_be_bytes);
        let frame: Vec<u8> = addresses.into_iter().chain(tags).take(len).collect();
        let ours = Header::parse(&frame).ok().map(|header| {
            let (theirs, _) = Ethernet2Header::from_slice(&frame).unwrap();
            assert_eq!(header.source.octets(), theirs.source);
            assert_eq!(header.destination.octets(), theirs.destination);
            let tags = header.outer.into_iter().chain(header.inner);
            let tags = tags.map(|tag| (tag.vid_raw(), tag.priority().pcp.get(), tag.priority().dei));
            (tags.collect(), header.type_or_length)
        });
        prop_assert_eq!(ours, their_tags(&frame));
    }

    #[test]
    fn ip_parsing_matches_etherparse(frame in damaged_frame()) {
        prop_assert_eq!(our_packet(&frame), their_packet(&frame));
        if let Ok(theirs) = their_packet(&frame) {
            let ours = InnerIp::of(&frame).unwrap();
            let fields = (theirs.protocol, theirs.dscp, theirs.ecn);
            prop_assert_eq!((ours.protocol, ours.dscp, ours.ecn), fields);
            prop_assert!(frame[ours.offset + ours.header_len..].starts_with(theirs.payload));
        }
    }

    #[test]
    fn udp_parsing_and_checksum_match_etherparse(frame in damaged_frame()) {
        let Ok(packet) = their_packet(&frame) else { return Ok(()) };
        // etherparse treats a length of 0 as a jumbogram (RFC 2675), which no tunnel sends.
        let theirs = UdpSlice::from_slice(packet.payload).ok().filter(|udp| udp.length() != 0);
        let expected = theirs.as_ref().map(|udp| Datagram {
            source: udp.source_port(),
            destination: udp.destination_port(),
            checksum: udp.checksum(),
            payload: udp.payload(),
        });
        prop_assert_eq!(Datagram::parse(packet.payload), expected);
        if let Some(udp) = expected.filter(|udp| udp.checksum != 0) {
            let ends = (packet.source, packet.destination);
            let rebuilt = udp_frame(ends, (udp.source, udp.destination), udp.payload);
            let correct = UdpSlice::from_slice(their_packet(&rebuilt).unwrap().payload).unwrap();
            let is_correct = udp.checksum == correct.checksum();
            prop_assert_eq!(Datagram::checksum_is_correct(&packet), is_correct);
        }
    }

    #[test]
    fn built_udp_packets_match_etherparse(ends in ends(), ports: (u16, u16), payload in payload()) {
        let datagram = Datagram::build(ends, ports, &payload, true).unwrap();
        let header = ip::Header::new(ends.0, ends.1, PROTOCOL_UDP, HOP_LIMIT);
        let theirs = udp_frame(ends, ports, &payload);
        prop_assert_eq!(header.packet(&datagram).unwrap(), &theirs[HEADER_LEN..]);
    }

    #[test]
    fn echo_requests_match_etherparse(
        ends in ends(), identifier: u16, sequence: u16, data in payload(), damaged: Index,
    ) {
        let mut frame = Vec::new();
        if ends.0.is_ipv4() {
            builder(ends).icmpv4_echo_request(identifier, sequence).write(&mut frame, &data).unwrap();
        } else {
            builder(ends).icmpv6_echo_request(identifier, sequence).write(&mut frame, &data).unwrap();
        }
        let id = u32::from(identifier) << 16 | u32::from(sequence);
        prop_assert_eq!(icmp::echo(ends, false, id, &data).unwrap(), &frame[HEADER_LEN..]);
        let packet = our_packet(&frame).unwrap();
        prop_assert_eq!(Message::parse(&packet), Some(Message::EchoRequest { id, data: &data }));

        let at = frame.len() - 1 - damaged.index(packet.payload.len());
        frame[at] ^= 0x10;
        prop_assert_eq!(Message::parse(&our_packet(&frame).unwrap()), None);
    }

    #[test]
    fn icmpv6_checksums_match_etherparse(from: [u8; 16], to: [u8; 16], body in payload()) {
        let ends = (from.into(), to.into());
        let mut frame = Vec::new();
        let kind = neighbor::NEIGHBOR_SOLICITATION;
        builder(ends).icmpv6_raw(kind, 0, [0; 4]).write(&mut frame, &body).unwrap();
        let packet = our_packet(&frame).unwrap();
        prop_assert_eq!(packet.protocol, IpNumber::IPV6_ICMP.0);
        prop_assert!(neighbor::icmpv6_is_correct(&packet));
        let message = [&[kind, 0, 0, 0, 0, 0, 0, 0], &body[..]].concat();
        let ours = neighbor::icmpv6_checksum(ends.0, ends.1, &message);
        prop_assert_eq!(&ours.to_be_bytes(), &packet.payload[2..4]);
    }

    #[test]
    fn arp_parsing_and_building_match_etherparse(
        rest in vec(any::<u8>(), 16..40),
        change in prop::option::of((0..6_usize, 0..9_u8)),
    ) {
        let mut bytes = [&[0, 1, 8, 0, 6, 4], &rest[..]].concat();
        if let Some((at, value)) = change {
            bytes[at] = value;
        }
        let theirs = ArpPacketSlice::from_slice(&bytes).ok();
        let theirs = theirs.and_then(|arp| arp.to_packet().try_eth_ipv4().ok());
        let expected = theirs.as_ref().map(|arp| Arp {
            operation: arp.operation.0,
            sender_mac: wire::types::MacAddr::new(arp.sender_mac),
            sender: arp.sender_ipv4_addr(),
            target_mac: wire::types::MacAddr::new(arp.target_mac),
            target: arp.target_ipv4_addr(),
        });
        prop_assert_eq!(Arp::parse(&bytes), expected);
        prop_assert_eq!(expected.map(|arp| arp.build()), theirs.map(|arp| arp.to_bytes().to_vec()));
    }

    #[test]
    fn syn_mss_is_found_after_other_options(
        ends in ends(),
        mss: u16,
        mut options in vec(select(vec![
            TcpOptionElement::Noop,
            TcpOptionElement::WindowScale(2),
            TcpOptionElement::Timestamp(0x0204_0204, 2),
        ]), 0..4),
    ) {
        options.push(TcpOptionElement::MaximumSegmentSize(mss));
        let mut frame = Vec::new();
        let syn = builder(ends).tcp(1, 2, 3, 4).syn().options(&options).unwrap();
        syn.write(&mut frame, &[]).unwrap();
        let (at, found) = inner::mss_option(&frame, &InnerIp::of(&frame).unwrap()).unwrap();
        prop_assert_eq!(found, mss);
        prop_assert_eq!(&frame[at..at + 2], mss.to_be_bytes());
    }
}
