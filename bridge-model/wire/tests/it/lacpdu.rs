//! Tests of LACP and marker PDUs against a capture. The case numbers match those in the tests of an LACP partner.

use proptest::prelude::*;
use wire::ethernet::Header;
use wire::lacpdu::{
    self, Lacpdu, Marker, MarkerKind, Participant, Port, RetryCounts, SlowError, SlowPdu, State,
    System,
};
use wire::types::MacAddr;

use crate::support::hex;

/// A captured LACPDU with short timeout, in sync.
const LACP: &str = "0180c2000002 060d1cf30f32 8809 01 01 01 14 00c8 02bb00000001 0001 ffff 0002 3f \
    000000 02 14 0064 02aa00000001 0007 ffff 000b 3f 000000 03 10 0000 000000000000000000000000 00 00 \
    0000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000";

fn read(bytes: &[u8]) -> Result<SlowPdu, SlowError> {
    lacpdu::parse(bytes, &Header::parse(bytes).unwrap())
}

/// Parses the captured frame with the byte at `offset` replaced.
fn with(offset: usize, byte: u8) -> Result<SlowPdu, SlowError> {
    let mut bytes = hex(LACP);
    bytes[offset] = byte;
    read(&bytes)
}

fn captured() -> Lacpdu {
    let actor = Participant {
        system: System { priority: 200, mac: "02:bb:00:00:00:01".parse().unwrap() },
        key: 1,
        port: Port { priority: 0xffff, number: 2 },
        state: State(0x3f),
    };
    let partner = Participant {
        system: System { priority: 100, mac: "02:aa:00:00:00:01".parse().unwrap() },
        key: 7,
        port: Port { priority: 0xffff, number: 11 },
        state: State(0x3f),
    };
    Lacpdu::new(actor, partner)
}

#[test]
fn case_1_captured_lacpdu_round_trips_byte_for_byte() {
    let bytes = hex(LACP);
    assert_eq!(bytes.len(), 124);
    assert_eq!(read(&bytes), Ok(SlowPdu::Lacp(captured())));
    assert_eq!(captured().frame("06:0d:1c:f3:0f:32".parse().unwrap()), bytes);
}

#[test]
fn case_2_truncated_lacpdu_is_rejected_at_any_length() {
    let bytes = hex(LACP);
    for len in 0..110 {
        assert_eq!(read(&bytes[..14 + len]), Err(SlowError::TooShort { len }));
    }
    let mut longer = bytes;
    longer.extend([0xff; 30]);
    assert!(read(&longer).is_ok(), "padding");
}

#[test]
fn case_3_wrong_tlv_length_is_rejected() {
    for (offset, len) in [(17, 21), (17, 19), (37, 0), (57, 15), (57, 17), (73, 1)] {
        let kind = hex(LACP)[offset - 1];
        assert_eq!(with(offset, len), Err(SlowError::TlvLength { kind, len }), "{offset}");
    }
}

#[test]
fn case_4_version_and_participant_tlv_types_are_ignored() {
    for version in [0, 2, 255] {
        assert_eq!(with(15, version), Ok(SlowPdu::Lacp(Lacpdu { version, ..captured() })));
    }
    assert_eq!(with(16, 9), Ok(SlowPdu::Lacp(captured())));
    assert_eq!(with(36, 9), Ok(SlowPdu::Lacp(captured())));
}

/// Returns the captured frame with `version`, and with `tlvs` written over its terminator.
fn ending(version: u8, tlvs: &str) -> Vec<u8> {
    let mut bytes = hex(LACP);
    bytes[15] = version;
    let tlvs = hex(tlvs);
    bytes[72..72 + tlvs.len()].copy_from_slice(&tlvs);
    bytes
}

#[test]
fn case_4_unknown_tlvs_are_skipped_unless_their_length_is_invalid() {
    let v2 = ending(2, "04 06 00 00 00 01 05 14 0000 00000000000000000000000000000000 00 00");
    assert_eq!(read(&v2), Ok(SlowPdu::Lacp(Lacpdu { version: 2, ..captured() })));
    assert!(read(&ending(2, "04 34")).is_ok(), "up to the last octet");
    assert_eq!(read(&ending(2, "04 35")), Err(SlowError::TlvLength { kind: 4, len: 0x35 }));
    assert_eq!(read(&ending(2, "04 01")), Err(SlowError::TlvLength { kind: 4, len: 1 }));
    let mut no_collector = hex(LACP);
    no_collector[56..74].fill(0);
    assert_eq!(read(&no_collector), Ok(SlowPdu::Lacp(captured())));
}

#[test]
fn case_5_retry_count_tlvs_are_parsed_only_in_version_0xf1() {
    let tlvs = "80 04 05 00 81 04 03 00 00 00";
    let retry = Some(RetryCounts { actor: 5, partner: 3 });
    let expected = Lacpdu { version: 0xf1, retry, ..captured() };
    assert_eq!(read(&ending(0xf1, tlvs)), Ok(SlowPdu::Lacp(expected)));
    assert_eq!(expected.frame(MacAddr::ZERO)[14..], ending(0xf1, tlvs)[14..]);
    assert_eq!(read(&ending(1, tlvs)), Ok(SlowPdu::Lacp(captured())), "elsewhere they are unknown");
    let refused = Err(SlowError::TlvLength { kind: 0x80, len: 5 });
    assert_eq!(read(&ending(0xf1, "80 05 05 00 00")), refused);
}

#[test]
fn case_6_vlan_tagged_lacpdu_is_rejected() {
    let tagged = |tci: u8| {
        let mut bytes = hex(LACP);
        bytes.splice(12..12, [0x81, 0, 0xe0, tci]);
        read(&bytes)
    };
    assert_eq!(tagged(100), Err(SlowError::Unaddressed));
    assert_eq!(tagged(0), Ok(SlowPdu::Lacp(captured())), "a priority tag is no VLAN");
}

#[test]
fn case_7_wrong_destination_or_ether_type_is_rejected() {
    assert_eq!(with(0, 0x02), Err(SlowError::Unaddressed));
    assert_eq!(with(5, 0x03), Err(SlowError::Unaddressed));
    assert_eq!(with(13, 0x08), Err(SlowError::Unaddressed));
}

/// A marker request in the layout of IEEE 802.1AX clause 6.5.3.3.
const MARKER: &str =
    "0180c2000002 020000000001 8809 02 01 01 10 0001 026700000001 11223344 0000 00 00";

#[test]
fn case_8_marker_request_is_echoed_and_response_is_not() {
    let mut bytes = hex(MARKER);
    bytes.resize(124, 0);
    let Ok(SlowPdu::Marker(marker)) = read(&bytes) else { panic!("{:?}", read(&bytes)) };
    assert_eq!((marker.kind, marker.transaction), (MarkerKind::Request, 0x1122_3344));
    assert_eq!(marker.frame("02:00:00:00:00:01".parse().unwrap()), bytes);
    let response = marker.response().unwrap();
    let mut expected = bytes.clone();
    expected[16] = 2;
    assert_eq!(response.frame("02:00:00:00:00:01".parse().unwrap()), expected);
    assert_eq!(read(&expected), Ok(SlowPdu::Marker(response)));
    assert_eq!(response.response(), None);
    bytes[17] = 0x16;
    assert_eq!(read(&bytes), Ok(SlowPdu::Marker(marker)), "the length that some stacks send");
    bytes[16] = 3;
    assert_eq!(read(&bytes), Err(SlowError::Marker { kind: 3 }));
    bytes[17] = 21;
    assert_eq!(read(&bytes), Err(SlowError::TlvLength { kind: 3, len: 21 }));
}

#[test]
fn case_9_other_slow_protocols_are_refused() {
    assert_eq!(with(14, 3), Err(SlowError::Oam));
    assert_eq!(with(14, 10), Err(SlowError::Subtype { subtype: 10 }));
    assert_eq!(with(14, 0), Err(SlowError::Subtype { subtype: 0 }));
}

prop_compose! {
    fn participant()(
        (priority, mac, key) in (any::<u16>(), any::<[u8; 6]>(), any::<u16>()),
        (port_priority, number, state) in (any::<u16>(), any::<u16>(), any::<u8>()),
    ) -> Participant {
        Participant {
            system: System { priority, mac: MacAddr::new(mac) },
            key,
            port: Port { priority: port_priority, number },
            state: State(state),
        }
    }
}

proptest! {
    #[test]
    fn lacp_and_marker_pdus_round_trip(
        actor in participant(),
        partner in participant(),
        collector_max_delay: u16,
        counts in prop::option::of((any::<u8>(), any::<u8>())),
        marker in (any::<bool>(), any::<u16>(), any::<[u8; 6]>(), any::<u32>()),
    ) {
        let retry = counts.map(|(actor, partner)| RetryCounts { actor, partner });
        let version = if retry.is_some() { lacpdu::VERSION_RETRY } else { 1 };
        let pdu = Lacpdu { version, collector_max_delay, retry, ..Lacpdu::new(actor, partner) };
        prop_assert_eq!(read(&pdu.frame(MacAddr::ZERO)), Ok(SlowPdu::Lacp(pdu)));
        let (is_request, port, system, transaction) = marker;
        let kind = if is_request { MarkerKind::Request } else { MarkerKind::Response };
        let marker = Marker { kind, port, system: MacAddr::new(system), transaction };
        prop_assert_eq!(read(&marker.frame(MacAddr::ZERO)), Ok(SlowPdu::Marker(marker)));
    }

    #[test]
    fn lacpdu_parsed_from_arbitrary_bytes_round_trips(
        version: u8,
        tail in prop::collection::vec(any::<u8>(), 68..140),
    ) {
        let mut bytes = hex(LACP);
        bytes.truncate(56);
        bytes.extend(tail);
        bytes[15] = version;
        if let Ok(SlowPdu::Lacp(pdu)) = read(&bytes) {
            prop_assert_eq!(read(&pdu.frame(MacAddr::ZERO)), Ok(SlowPdu::Lacp(pdu)));
        }
    }
}
