//! Fuzzes all parsers of wire formats.

use std::net::IpAddr;

use bridge_model::key::ClusterKey;
use protocols::loop_detect::Probe;
use wire::ethernet::Header;
use wire::filter::{Filter, Instruction, Tags};
use wire::fragment::{self, Fragment, Reassembled};
use wire::inner::{self, InnerIp};
use wire::ip::{self, Datagram, Packet};
use wire::lacpdu::SlowPdu;
use wire::membership::Query;
use wire::neighbor::{Arp, Discovery, ETHER_TYPE_ARP, advertising_router, icmpv6_checksum};
use wire::sender::Sender;
use wire::{bfd, bpdu, checksum, icmp, lacpdu, lldp, reserved, text, tunnel};

/// Checks that no parser panics on any frame, and that parsed messages round-trip through their builders.
pub fn wire(frame: &[u8]) {
    let _ = text::describe(frame);
    let _ = text::decapsulate(frame, &[4789]);
    let _ = inner::flow_hash(frame);
    filter(frame);
    let Ok(header) = Header::parse(frame) else { return };
    let _ = reserved::classify(frame, &header);
    let _ = lldp::Neighbor::parse(frame, &header);
    let _ = wire::probe::body(frame, &header);
    let _ = bpdu::Bpdu::parse(frame, &header);
    bpdu::signal_topology_change(&mut frame.to_vec());
    assert!(
        Probe::open(frame, &header, &ClusterKey::new([1; 32])).is_err(),
        "nobody can guess a seal"
    );
    slow(frame, &header);
    sender(frame, &header);
    if let Some(found) = InnerIp::of(frame) {
        segment_size(frame, &found);
    }
    too_big(frame);
    let Some(payload) = frame.get(header.payload_offset()..) else { return };
    if header.type_or_length == ETHER_TYPE_ARP
        && let Some(arp) = Arp::parse(payload)
    {
        assert_eq!(Arp::parse(&arp.build()), Some(arp));
    }
    if let Some(Ok(packet)) = Packet::parse(header.type_or_length, payload) {
        let _ = advertising_router(&packet);
        datagrams(&packet);
    }
    fragments(header.type_or_length, payload);
    tunnels(payload);
    control(payload);
}

/// Checks that the source guard sees the address that the strict parsers see, and that a further tag hides nothing.
fn sender(frame: &[u8], header: &Header) {
    let Ok(sender) = Sender::of(frame) else { return };
    let tagged = [&frame[..12], &[0x81, 0, 0, 0], &frame[12..]].concat();
    assert!(Sender::of(&tagged).ok().is_none_or(|again| again == sender));
    let payload = &frame[header.payload_offset()..];
    let source = match header.type_or_length {
        ETHER_TYPE_ARP => Arp::parse(payload).map(|arp| arp.sender.into()),
        other => Packet::parse(other, payload).and_then(Result::ok).map(|packet| packet.source),
    };
    assert!(source.is_none() || source == sender.map(|sender| sender.address));
}

/// Checks that any filter program terminates on any frame. The input serves as both program and frame.
fn filter(input: &[u8]) {
    let instruction = |&[code, if_true, if_false, a, b, c, d]: &[u8; 7]| Instruction {
        code: code.into(),
        if_true,
        if_false,
        k: u32::from_be_bytes([a, b, c, d]),
    };
    for tags in [Tags::Shown, Tags::Hidden] {
        let program = input.as_chunks().0.iter().map(instruction).collect();
        let _ = Filter::new(program, tags).map(|filter| filter.matches(input));
    }
}

/// Checks that a fragment's payload parses as a whole packet under a reassembled header, and as the expected fragments
/// when split again.
fn fragments(ether_type: u16, bytes: &[u8]) {
    let Some(Fragment { packet, identification, .. }) = Fragment::parse(ether_type, bytes) else {
        return;
    };
    let (header_len, cut_len) = if packet.source.is_ipv4() { (20, 20) } else { (40, 48) };
    let mut header = bytes[..header_len].to_vec();
    let len = packet.payload.len();
    Reassembled { protocol: packet.protocol, ecn: packet.ecn, len }.write_header(&mut header);
    let whole = [&header, packet.payload].concat();
    assert_eq!(Packet::parse(ether_type, &whole), Some(Ok(packet)));
    header.resize(cut_len, 0);
    for part in fragment::parts(len, len / 2).into_iter().flatten() {
        let (mut header, payload) = (header.clone(), &packet.payload[part.start..part.end]);
        fragment::write_header(&mut header, identification, part);
        let built = [&header, payload].concat();
        let wanted = Fragment { packet: Packet { payload, ..packet }, identification, part };
        assert_eq!(Fragment::parse(ether_type, &built), Some(wanted));
    }
}

fn slow(frame: &[u8], header: &Header) {
    let again = |built: &[u8]| Header::parse(built).map(|header| lacpdu::parse(built, &header));
    match lacpdu::parse(frame, header) {
        Ok(SlowPdu::Lacp(pdu)) => {
            assert_eq!(again(&pdu.frame(header.source)), Ok(Ok(SlowPdu::Lacp(pdu))));
        }
        Ok(SlowPdu::Marker(marker)) => {
            assert_eq!(again(&marker.frame(header.source)), Ok(Ok(SlowPdu::Marker(marker))));
        }
        Err(_) => {}
    }
}

fn segment_size(frame: &[u8], found: &InnerIp) {
    if let Some((offset, _)) = inner::mss_option(frame, found) {
        assert!(offset + 2 <= frame.len(), "the option lies in the frame");
    }
}

/// Checks that the ICMP "too big" reply is a valid packet to the sender, and never triggers another.
fn too_big(frame: &[u8]) {
    let Some(answer) = icmp::too_big(frame, 1450) else { return };
    let (original, reply) = (Header::parse(frame), Header::parse(&answer));
    let (Ok(original), Ok(reply)) = (original, reply) else { panic!("an answer without a header") };
    assert_eq!(reply.destination, original.source);
    let packet = answer.get(reply.payload_offset()..).unwrap_or_default();
    let packet = match Packet::parse(reply.type_or_length, packet) {
        Some(Ok(packet)) => packet,
        other => panic!("an answer that is no packet: {other:?}"),
    };
    assert!(icmp::Message::parse(&packet).is_some(), "the checksum is right");
    assert_eq!(icmp::too_big(&answer, 68), None, "no error about an error");
}

fn datagrams(packet: &Packet<'_>) {
    let _ = icmp::Message::parse(packet);
    if let Some((carrier, payload)) = wire::host_message::parse(packet) {
        let built =
            wire::host_message::build((packet.source, packet.destination), carrier, payload);
        assert!(built.is_some_and(|built| built.ends_with(payload)));
    }
    queries(packet);
    if let Some(discovery) = Discovery::parse(packet) {
        let built = discovery.build();
        let again = Packet::parse(ip::ETHER_TYPE_IPV6, &built);
        let again = again.and_then(Result::ok).and_then(|packet| Discovery::parse(&packet));
        assert_eq!(again, Some(discovery));
    }
    let Some(datagram) = Datagram::parse(packet.payload) else { return };
    let _ = Datagram::checksum_is_correct(packet);
    let ends: (IpAddr, IpAddr) = (packet.source, packet.destination);
    let ports = (datagram.source, datagram.destination);
    if let Some(built) = Datagram::build(ends, ports, datagram.payload, true) {
        let rebuilt = Packet { payload: &built, ..*packet };
        assert!(Datagram::checksum_is_correct(&rebuilt), "a computed checksum is right");
    }
    tunnels(datagram.payload);
    control(datagram.payload);
}

/// Fuzzes IGMP and MLD queries. Each is also tried with a corrected checksum, which would otherwise keep the fuzzer out
/// of the parser.
fn queries(packet: &Packet<'_>) {
    let mut payload = packet.payload.to_vec();
    let options = payload.get(1).map_or(0, |len| (usize::from(*len) + 1) * 8);
    let start = if packet.source.is_ipv4() { 0 } else { options };
    if let Some(message) = payload.get_mut(start..).filter(|message| message.len() >= 4) {
        message[2..4].fill(0);
        let sum = match packet.source {
            IpAddr::V4(_) => checksum::internet(message),
            IpAddr::V6(_) => icmpv6_checksum(packet.source, packet.destination, message),
        };
        message[2..4].copy_from_slice(&sum.to_be_bytes());
    }
    for packet in [*packet, Packet { payload: &payload, ..*packet }] {
        let Some(query) = Query::parse(&packet) else { continue };
        assert!(Query::is_type_of(&packet), "workers pass on every query");
        assert!(query.group.is_none_or(|group| group.is_multicast()));
        assert!(query.max_response.as_secs() <= 8387, "the longest that a code can say");
    }
}

fn tunnels(payload: &[u8]) {
    for protocol in [ip::PROTOCOL_UDP, ip::PROTOCOL_GRE] {
        let (source, destination) = ([192, 0, 2, 9].into(), [192, 0, 2, 1].into());
        let packet =
            Packet { source, destination, protocol, hop_limit: 1, dscp: 0, ecn: 0, payload };
        if let Some((_, Some(inner))) = tunnel::recognize(&packet) {
            assert!(inner.vni < 1 << 24 && inner.frame.len() < payload.len());
        }
    }
    if let Ok(inner) = tunnel::vxlan(payload)
        && let Some(vni) = inner.vni()
    {
        let again = [&tunnel::vxlan_header(vni, inner.mark)[..], inner.frame].concat();
        assert_eq!(tunnel::vxlan(&again), Ok(inner));
    }
    if let Ok(inner) = tunnel::gre(payload)
        && let Some(vni) = inner.vni()
    {
        let again = [&tunnel::gre_header(vni, inner.mark)[..], inner.frame].concat();
        assert_eq!(tunnel::gre(&again), Ok(inner));
    }
}

fn control(payload: &[u8]) {
    if let Some(trailer) = bfd::Trailer::parse(payload) {
        assert!(payload[bfd::PACKET_LEN..].starts_with(&trailer.build().collect::<Vec<_>>()));
    }
    if let Some(trailer) = bfd::PathTrailer::parse(payload) {
        let built = [&payload[..bfd::PACKET_LEN], &trailer.build()[..]].concat();
        assert_eq!(bfd::PathTrailer::parse(&built), Some(trailer));
    }
    if let Some(packet) = bfd::Control::parse(payload) {
        assert_eq!(bfd::Control::parse(&packet.build()), Some(packet));
    }
}
