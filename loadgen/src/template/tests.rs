use bridge_model::types::{VlanId, Vni};
use proptest::prelude::*;
use wire::ethernet::Header;
use wire::ip::{Datagram, Packet};

use super::*;

const PROBE: Probe = Probe { run: 1, stream: 2, lane: 3, data_len: 0, sequence: 4, stamp: 5 };
const INNERS: [Inner; 3] = [Inner::Raw, Inner::Ipv4, Inner::Ipv6];

fn with_checksums(kind: Kind) -> Tagging {
    let tunnel = Tunnel::example(kind);
    let our_vteps = Vteps { count: 1000, per_vni: 50, ..tunnel.our_vteps };
    let by = Tunnel { our_vteps, has_checksums: true, ..tunnel };
    Tagging::Tunnelled { by, first: Vni::new(1).unwrap(), count: 4 }
}

/// Checks the IP header and the UDP checksum with the gateway's parser, which shares no code with the templates' sums.
fn has_valid_checksums(frame: &[u8]) -> bool {
    let ether_type = Header::parse(frame).unwrap().type_or_length;
    let packet = Packet::parse(ether_type, &frame[ethernet::HEADER_LEN..]).unwrap().unwrap();
    Datagram::parse(packet.payload).unwrap().checksum != 0 && Datagram::checksum_is_correct(&packet)
}

proptest! {
    #[test]
    fn written_frame_parses_to_patched_values(
        frame_len in 84_usize..9700,
        macs in [0_u64..1 << 48, 0_u64..1 << 48],
        vid in proptest::option::of(1_u16..4095),
        inner in proptest::sample::select(&INNERS[..]),
    ) {
        let tagging = vid.map_or(Tagging::Untagged, |vid| Tagging::Tagged {
            first: VlanId::new(vid).unwrap(),
            count: 1,
        });
        let patch = Patch { destination: macs[0], source: macs[1], number: vid.map(u32::from), probe: PROBE };
        let frame = Template::new(frame_len, tagging, inner).to_frame(&patch);

        let header = Header::parse(&frame).unwrap();
        prop_assert_eq!(frame.len(), frame_len);
        prop_assert_eq!([header.destination.to_u64(), header.source.to_u64()], macs);
        prop_assert_eq!(header.outer_vid_raw(), vid);
        let stripped = Inner::strip(header.type_or_length, &frame[header.payload_offset()..]).unwrap();
        let (wire, rest) = stripped.data.split_first_chunk().unwrap();
        let expected = Probe { data_len: u16::try_from(stripped.data.len()).unwrap(), ..PROBE };
        prop_assert_eq!(Probe::decode(frame.first_chunk().unwrap(), stripped.digest, wire), Some(expected));
        prop_assert_eq!(Some(rest), payload(inner.header_len(), rest.len()));
    }

    #[test]
    fn checksums_are_valid_in_a_reused_buffer(
        kind in proptest::sample::select(&[Kind::Vxlan, Kind::Vxlan6][..]),
        frames in proptest::collection::vec(
            (60_usize..1515, proptest::sample::select(&INNERS[..]), 0_u64..1 << 48, any::<bool>()),
            1..8,
        ),
    ) {
        let (tagging, mut buffer) = (with_checksums(kind), [0xee; 1600]);
        for (len, inner, source, has_payload) in frames {
            let patch = Patch { destination: !source >> 16, source, number: Some(70_000), probe: PROBE };
            let template = Template::new(len, tagging, inner);
            let frame = template.write(Shape::of(tagging), &mut buffer, &patch, || has_payload);
            prop_assert!(has_valid_checksums(frame.unwrap()));
        }
    }
}

#[test]
fn shortest_frame_has_room_for_ipv4_and_grows_for_ipv6() {
    let patch = Patch { destination: 2, source: 4, number: None, probe: PROBE };
    let len = |inner| Template::new(60, Tagging::Untagged, inner).to_frame(&patch).len();
    assert_eq!(INNERS.map(len), [60, 60, 80]);
}
