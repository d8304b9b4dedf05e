//! Tests of IGMP and MLD against the byte layouts in their standards.

use std::time::Duration;

use wire::ip::Packet;
use wire::membership::{Query, Record, Reporter, Version, group_mac, proxy_queries};
use wire::types::MacAddr;

use crate::support::{addr, hex, ones_sum, upper_sum};

const ALERT: &str = "3a00 0502 0000 0100";
const ANY: &str = "0000 0000 0000 0000 0000 0000 0000 0000";
const GROUP: &str = "ff05 0000 0000 0000 0000 0000 0000 0100";

fn packet<'p>(source: &str, payload: &'p [u8]) -> Packet<'p> {
    let source = addr(source);
    let (destination, protocol) = if source.is_ipv4() { ("224.0.0.1", 2) } else { ("ff02::1", 0) };
    let destination = addr(destination);
    Packet { source, destination, protocol, hop_limit: 1, dscp: 0, ecn: 0, payload }
}

/// An IGMP message with its checksum filled in.
fn igmp(text: &str) -> Vec<u8> {
    let mut message = hex(text);
    let sum = !ones_sum(&message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    message
}

/// An MLD message from `source` with its checksum filled in, behind hop-by-hop options.
fn mld(source: &str, options: &str, text: &str) -> Vec<u8> {
    let mut message = hex(text);
    let sum = !upper_sum(addr(source), addr("ff02::1"), 58, &message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    [hex(options), message].concat()
}

fn query(version: Version, group: Option<&str>, millis: u64, robustness: u8) -> Query {
    let max_response = Duration::from_millis(millis);
    Query { version, group: group.map(addr), max_response, robustness }
}

#[test]
fn group_mac_uses_low_23_or_32_address_bits() {
    assert_eq!(group_mac(addr("239.128.19.137")), MacAddr::new([1, 0, 0x5e, 0, 19, 137]));
    assert_eq!(group_mac(addr("ff05::8001:100")), MacAddr::new([0x33, 0x33, 0x80, 1, 1, 0]));
}

#[test]
fn igmp_query_version_follows_from_length_and_code() {
    let group = Some("239.1.1.1");
    for (text, wanted) in [
        ("1100 0000 ef010101", Some(query(Version::IgmpV1, None, 10_000, 0))),
        ("1164 0000 00000000", Some(query(Version::IgmpV2MldV1, None, 10_000, 0))),
        ("11ff 0000 ef010101", Some(query(Version::IgmpV2MldV1, group, 25_500, 0))),
        ("117f 0000 00000000 027d 0000", Some(query(Version::IgmpV3MldV2, None, 12_700, 2))),
        ("1180 0000 00000000 0f7d 0000", Some(query(Version::IgmpV3MldV2, None, 12_800, 7))),
        (
            "11ff 0000 ef010101 027d 0001 c0000209",
            Some(query(Version::IgmpV3MldV2, group, 3_174_400, 2)),
        ),
        ("1164 0000 ef010101 027d 0002 c0000209", None),
        ("1164 0000 00000000 027d", None),
        ("1164 0000 0000", None),
        ("1164 0000 c0000201", None),
        ("1600 0000 ef010101", None),
    ] {
        // A switch without an IP address sends queries from 0.0.0.0.
        assert_eq!(Query::parse(&packet("0.0.0.0", &igmp(text))), wanted, "{text}");
    }
}

#[test]
fn mld_query_version_follows_from_length() {
    let group = Some("ff05::100");
    for (code, rest, wanted) in [
        ("2710", ANY.to_owned(), Some(query(Version::IgmpV2MldV1, None, 10_000, 0))),
        ("ffff", GROUP.to_owned(), Some(query(Version::IgmpV2MldV1, group, 65_535, 0))),
        ("7fff", format!("{ANY} 027d 0000"), Some(query(Version::IgmpV3MldV2, None, 32_767, 2))),
        (
            "ffff",
            format!("{GROUP} 037d 0001 {ANY}"),
            Some(query(Version::IgmpV3MldV2, group, 8_387_584, 3)),
        ),
        ("2710", format!("{GROUP} 027d 0001"), None),
        ("2710", format!("{ANY} 027d"), None),
    ] {
        let payload = mld("fe80::1", ALERT, &format!("8200 0000 {code} 0000 {rest}"));
        assert_eq!(Query::parse(&packet("fe80::1", &payload)), wanted, "{code} {rest}");
    }
}

#[test]
fn corrupt_or_off_link_query_is_ignored() {
    let text = format!("8200 0000 2710 0000 {ANY}");
    let is_read =
        |source, options| Query::parse(&packet(source, &mld(source, options, &text))).is_some();
    assert!(is_read("fe80::1", "3a00 0000 0502 0000"), "padding comes first");
    assert!(!is_read("fe80::1", "3a00 0104 0502 0000"), "the alert is the content of padding");
    assert!(!is_read("2001:db8::1", ALERT) && !is_read("::", ALERT));
    let both =
        [("192.0.2.254", igmp("1164 0000 00000000")), ("fe80::1", mld("fe80::1", ALERT, &text))];
    for (source, mut payload) in both {
        assert!(Query::parse(&packet(source, &payload)).is_some());
        assert_eq!(Query::parse(&Packet { hop_limit: 2, ..packet(source, &payload) }), None);
        let at = payload.len() - 6;
        payload[at] ^= 0x01;
        assert!(Query::is_type_of(&packet(source, &payload)));
        assert_eq!(Query::parse(&packet(source, &payload)), None);
    }
}

#[test]
fn proxy_queries_are_valid_general_queries_of_the_newest_versions() {
    let mac = MacAddr::new([2, 0, 0, 0, 0, 1]);
    let last = "fe80::ffff:ffff:ffff:ffff";
    let wanted = [
        ("0.0.0.0", "224.0.0.1", 60, igmp("1105 0000 00000000 007d 0000")),
        (last, "ff02::1", 90, mld(last, ALERT, &format!("8200 0000 01f4 0000 {ANY} 007d 0000"))),
    ];
    let frames = proxy_queries(mac);
    assert_eq!(frames.len(), wanted.len());
    for (frame, (from, to, len, payload)) in frames.iter().zip(wanted) {
        assert_eq!(frame[..12], [group_mac(addr(to)).octets(), mac.octets()].concat());
        let ether_type = u16::from_be_bytes([frame[12], frame[13]]);
        let sent = Packet::parse(ether_type, &frame[14..]).unwrap().unwrap();
        assert_eq!((sent.source, sent.destination, frame.len()), (addr(from), addr(to), len));
        assert_eq!(sent.payload, payload);
        assert_eq!(Query::parse(&sent), Some(query(Version::IgmpV3MldV2, None, 500, 0)));
    }
}

fn reporter(address: &str, version: Version) -> Reporter {
    Reporter { mac: MacAddr::new([2, 0, 0, 0, 0, 1]), address: addr(address), mtu: 1500, version }
}

#[test]
fn report_type_and_destination_depend_on_version() {
    use Record::{Join, Leave, Member};
    use Version::{IgmpV1, IgmpV2MldV1, IgmpV3MldV2};
    let v6 = |head: &str| format!("{head} {GROUP}");
    for (version, record, to, text) in [
        (IgmpV1, Join, "239.1.1.1", "1200 0000 ef010101".to_owned()),
        (IgmpV2MldV1, Member, "239.1.1.1", "1600 0000 ef010101".to_owned()),
        (IgmpV2MldV1, Leave, "224.0.0.2", "1700 0000 ef010101".to_owned()),
        (IgmpV3MldV2, Join, "224.0.0.22", "2200 0000 0000 0001 0400 0000 ef010101".to_owned()),
        (IgmpV3MldV2, Leave, "224.0.0.22", "2200 0000 0000 0001 0300 0000 ef010101".to_owned()),
        (IgmpV2MldV1, Join, "ff05::100", v6("8300 0000 0000 0000")),
        (IgmpV2MldV1, Leave, "ff02::2", v6("8400 0000 0000 0000")),
        (IgmpV3MldV2, Member, "ff02::16", v6("8f00 0000 0000 0001 0200 0000")),
    ] {
        let is_v4 = addr(to).is_ipv4();
        let (from, group) =
            if is_v4 { ("192.0.2.1", "239.1.1.1") } else { ("fe80::1", "ff05::100") };
        let frame = reporter(from, version).frame(&[(addr(group), record)]).unwrap();
        assert_eq!(frame[..6], group_mac(addr(to)).octets());
        let ether_type = u16::from_be_bytes([frame[12], frame[13]]);
        let sent = Packet::parse(ether_type, &frame[14..]).unwrap().unwrap();
        assert_eq!((sent.source, sent.destination, sent.hop_limit), (addr(from), addr(to), 1));
        let mut message = sent.payload.to_vec();
        if is_v4 {
            assert_eq!(
                (sent.protocol, sent.dscp, frame[34..38].to_vec()),
                (2, 48, hex("9404 0000"))
            );
            assert_eq!(ones_sum(&message), 0xffff, "{text}");
        } else {
            assert_eq!((sent.protocol, message.drain(..8).collect::<Vec<_>>()), (0, hex(ALERT)));
            assert_eq!(upper_sum(sent.source, sent.destination, 58, &message), 0xffff, "{text}");
        }
        message[2..4].fill(0);
        assert_eq!(message, hex(&text));
    }
    assert_eq!(reporter("192.0.2.1", IgmpV1).frame(&[(addr("239.1.1.1"), Leave)]), None);
}

#[test]
fn records_per_frame_is_the_maximum_that_fits_mtu() {
    for (from, group) in [("192.0.2.1", "239.1.1.1"), ("fe80::1", "ff05::100")] {
        let reporter = reporter(from, Version::IgmpV3MldV2);
        let len =
            |count| reporter.frame(&vec![(addr(group), Record::Member); count]).unwrap().len();
        let most = reporter.records_per_frame();
        assert!(len(most) <= 1514 && len(most + 1) > 1514, "{most} from {from}");
    }
}
