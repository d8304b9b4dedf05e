//! Tests of software offloads. The expected frames are built by `etherparse`, which shares no code with the
//! implementation.

use super::*;
use etherparse::{PacketBuilder, PacketBuilderStep, VlanId};

#[derive(Clone, Copy, Debug)]
enum Family {
    V4,
    V6,
}
use Family::{V4, V6};

fn ip(family: Family, id: u16) -> etherparse::IpHeaders {
    match family {
        V4 => etherparse::IpHeaders::Ipv4(
            etherparse::Ipv4Header {
                identification: id,
                source: [10, 0, 0, 1],
                destination: [10, 0, 0, 2],
                ..Default::default()
            },
            etherparse::Ipv4Extensions::default(),
        ),
        V6 => etherparse::IpHeaders::Ipv6(
            etherparse::Ipv6Header { source: [1; 16], destination: [2; 16], ..Default::default() },
            etherparse::Ipv6Extensions::default(),
        ),
    }
}

/// Starts a single-tagged frame, like a double-tagged one after the kernel has stripped the outer tag.
fn packet(family: Family, id: u16) -> PacketBuilderStep<etherparse::IpHeaders> {
    PacketBuilder::ethernet2([2; 6], [4; 6]).single_vlan(VlanId::ZERO).ip(ip(family, id))
}

fn transport_at(family: Family) -> u16 {
    match family {
        V4 => 18 + 20,
        V6 => 18 + 40,
    }
}

fn udp(family: Family, id: u16, payload: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    packet(family, id).udp(1, 4789).write(&mut frame, payload).unwrap();
    frame
}

/// Builds a TCP frame. Only the CWR (0x80), PSH (8) and FIN (1) bits of `flags` are used.
fn tcp(family: Family, id: u16, sequence: u32, flags: u8, payload: &[u8]) -> Vec<u8> {
    let mut header = etherparse::TcpHeader::new(1, 2, sequence, 100);
    (header.cwr, header.psh, header.fin) = (flags & 0x80 != 0, flags & 8 != 0, flags & 1 != 0);
    header.set_options_raw(&[1; 12]).unwrap();
    let mut frame = Vec::new();
    packet(family, id).tcp_header(header).write(&mut frame, payload).unwrap();
    frame
}

fn header(gso_type: u8, size: u16, start: u16, offset: u16) -> [u8; VIRTIO_HEADER_LEN] {
    let fields = [0, size, start, offset].map(u16::to_ne_bytes).concat();
    [&[NEEDS_CHECKSUM, gso_type], &fields[..]].concat().try_into().unwrap()
}

fn segment_all(header: [u8; VIRTIO_HEADER_LEN], frame: &[u8]) -> Result<Vec<Vec<u8>>, Malformed> {
    let mut frame = frame.to_vec();
    let segments = Segments::of(header, &mut frame)?;
    let segment = |number| {
        let mut segment = segments.parts(&frame, number).concat();
        segments.finish(&mut segment, number).map(|()| segment)
    };
    (0..segments.count()).map(segment).collect()
}

fn payload(len: usize) -> Vec<u8> {
    (0..=250).cycle().take(len).collect()
}

#[test]
fn tcp_segmentation_updates_sequence_ip_id_and_flags() {
    let data = payload(2001);
    for (family, gso_type) in [(V4, GSO_TCP_V4), (V6, GSO_TCP_V6)] {
        let whole = tcp(family, 0xffff, u32::MAX, 0x89, &data);
        let expected = |cwr: u8| {
            Ok(vec![
                tcp(family, 0xffff, u32::MAX, 0x80, &data[..1000]),
                tcp(family, 0, 999, cwr, &data[1000..2000]),
                tcp(family, 1, 1999, cwr | 0x09, &data[2000..]),
            ])
        };
        let mut header = header(gso_type | GSO_ECN, 1000, transport_at(family), 16);
        assert_eq!(segment_all(header, &whole), expected(0));
        // Accurate ECN, in a frame merged by a NIC, which sets no checksum offsets.
        header[..2].copy_from_slice(&[0, gso_type]);
        assert_eq!(segment_all(header, &whole), expected(0x80));
    }
}

#[test]
fn tcp_segment_count_needs_only_headers_and_total_length() {
    for family in [V4, V6] {
        let (whole, start) = (tcp(family, 0, 0, 0, &payload(3001)), transport_at(family).into());
        let count = |first: usize, len, mss| {
            Segments::for_tcp(&whole[..first], len, start, mss).map(|segments| segments.count())
        };
        assert_eq!(count(start + 32, whole.len(), 1000), Ok(4));
        assert_eq!(count(start + 31, whole.len(), 1000), Err(Malformed));
        assert_eq!(count(start + 32, whole.len() - 1, 1000), Err(Malformed));
        assert_eq!(count(start + 32, whole.len(), 0), Err(Malformed));
    }
}

#[test]
fn udp_segmentation_yields_complete_datagrams() {
    for (family, len) in [(V4, 300), (V4, 301), (V6, 299), (V6, 1)] {
        let data = payload(len);
        let each = data.chunks(100).zip(7..).map(|(part, id)| udp(family, id, part));
        let header = header(GSO_UDP_L4, 100, transport_at(family), 6);
        assert_eq!(segment_all(header, &udp(family, 7, &data)), Ok(each.collect()));
    }
}

#[test]
fn segmentation_rewrites_outer_vxlan_headers() {
    let data = payload(1500);
    for (outer, inner) in [(V4, V4), (V4, V6), (V6, V4)] {
        let vxlan =
            |id, frame: Vec<u8>| udp(outer, id, &[&[8, 0, 0, 0, 0, 0, 5, 0], &frame[..]].concat());
        let whole = vxlan(3, tcp(inner, 9, 0, 0, &data));
        let header = header(GSO_TCP_V4, 1000, transport_at(outer) + 16 + transport_at(inner), 16);
        let expected = vec![
            vxlan(3, tcp(inner, 9, 0, 0, &data[..1000])),
            vxlan(4, tcp(inner, 10, 1000, 0, &data[1000..])),
        ];
        assert_eq!(segment_all(header, &whole), Ok(expected));
    }
}

#[test]
fn gre_checksum_is_recomputed_per_segment() {
    let gre = |id, frame: Vec<u8>| {
        let mut body = [&[0x80, 0, 0x65, 0x58, 0, 0, 0, 0], &frame[..]].concat();
        let sum = etherparse::checksum::Sum16BitWords::new().add_slice(&body).ones_complement();
        body[4..6].copy_from_slice(&sum.to_ne_bytes());
        let mut frame = Vec::new();
        packet(V4, id).write(&mut frame, etherparse::IpNumber::GRE, &body).unwrap();
        frame
    };
    let data = payload(20);
    let header = header(GSO_UDP_L4, 11, 2 * transport_at(V4) + 8, 6);
    let expected = vec![gre(1, udp(V4, 5, &data[..11])), gre(2, udp(V4, 6, &data[11..]))];
    assert_eq!(segment_all(header, &gre(1, udp(V4, 5, &data))), Ok(expected));
}

#[test]
fn partial_udp_checksum_is_completed_and_never_zero() {
    // Trying every 16-bit payload produces every checksum value.
    for word in 0..=u16::MAX {
        let expected = udp(V4, 0, &word.to_be_bytes());
        let mut partial = expected.clone();
        let pseudo_header: u16 = 0x0a01 + 0x0a02 + 17 + 10;
        partial[44..46].copy_from_slice(&pseudo_header.to_be_bytes());
        assert_eq!(segment_all(header(GSO_NONE, 0, 38, 6), &partial), Ok(vec![expected]));
    }
}

#[test]
fn sctp_checksum_is_completed_as_crc32c() {
    // RFC 3720, appendix B.4: 32 bytes of zeroes.
    let mut frame = [0; 34];
    complete_checksum(&mut frame, PartialChecksum { start: 2, offset: 8 }).unwrap();
    assert_eq!(frame[10..14], [0xaa, 0x36, 0x91, 0x8a]);
}

#[test]
fn virtio_header_inconsistent_with_frame_is_rejected() {
    let frame = udp(V4, 0, &payload(100));
    for (why, header) in [
        ("the field ends behind the frame", header(GSO_NONE, 0, 38, 107)),
        ("it starts behind the frame", header(GSO_NONE, 0, 147, 0)),
        ("segments without payload", header(GSO_UDP_L4, 0, 38, 6)),
        ("it is not TCP", header(GSO_TCP_V4, 10, 38, 16)),
        ("no header begins there", header(GSO_UDP_L4, 10, 60, 6)),
        ("fragmentation offload", header(3, 10, 38, 6)),
    ] {
        assert_eq!(segment_all(header, &frame), Err(Malformed), "{why}");
    }
    assert!(segment_all(header(GSO_NONE, 0, 38, 106), &frame).is_ok());
    for len in 0..frame.len() {
        assert_eq!(
            segment_all(header(GSO_UDP_L4, 10, 38, 6), &frame[..len]),
            Err(Malformed),
            "{len}"
        );
    }
}
