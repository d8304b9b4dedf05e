//! Tests of the lenient parsing of bridged frames: flow hash, DSCP and TCP MSS.

use proptest::prelude::*;
use wire::inner::{InnerIp, flow_hash, mss_option, source_port};

use crate::support::hex;

const MACS: &str = "020000000002 020000000001";
const V4: &str = "45b80028 00004000 40060000 0a000001 0a000002";
const V6: &str =
    "6b812345 0014 11 40 20010db8000000000000000000000001 20010db8000000000000000000000002";
const PORTS: &str = "d431 0050 00000000 00000000 50020000 00000000";

fn frame(parts: &[&str]) -> Vec<u8> {
    hex(&[&[MACS], parts].concat().concat())
}

fn v4() -> Vec<u8> {
    frame(&["0800", V4, PORTS])
}

fn v6() -> Vec<u8> {
    frame(&["86dd", V6, PORTS])
}

#[test]
fn inner_ip_is_found_after_up_to_two_tags() {
    let ip = InnerIp::of(&v4()).unwrap();
    assert_eq!((ip.offset, ip.version, ip.dscp, ip.protocol, ip.header_len), (14, 4, 46, 6, 20));
    assert!(ip.dont_fragment && !ip.is_fragment);
    let ip = InnerIp::of(&v6()).unwrap();
    assert_eq!((ip.offset, ip.version, ip.dscp, ip.protocol, ip.header_len), (14, 6, 46, 17, 40));
    assert!(ip.dont_fragment);
    let tagged = frame(&["8100000a 0800", V4, PORTS]);
    assert_eq!(InnerIp::of(&tagged).map(|ip| ip.offset), Some(18));
    let tagged = frame(&["88a80064 8100000a 86dd", V6, PORTS]);
    assert_eq!(InnerIp::of(&tagged).map(|ip| ip.offset), Some(22));
    let deeper = frame(&["88a80064 8100000a 8100000b 0800", V4, PORTS]);
    assert_eq!(InnerIp::of(&deeper), None);
}

#[test]
fn malformed_or_non_ip_frame_has_no_inner_packet() {
    for (text, why) in [
        (frame(&["0800 65", &V4[2..], PORTS]), "version 6 in IPv4"),
        (frame(&["86dd 45", &V6[2..], PORTS]), "version 4 in IPv6"),
        (frame(&["0800 44", &V4[2..], PORTS]), "a header too short"),
        (frame(&["0806", V4, PORTS]), "another type"),
    ] {
        assert_eq!(InnerIp::of(&text), None, "{why}");
    }
    assert_eq!(InnerIp::of(&v4()[..33]), None);
    assert!(InnerIp::of(&v4()[..34]).is_some(), "the header is enough");
    assert_eq!(InnerIp::of(&v6()[..53]), None);
    assert!(InnerIp::of(&v6()[..54]).is_some());
}

#[test]
fn flow_hash_matches_documented_algorithm() {
    // The expected values come from an independent implementation of the documentation. Changing them would move flows
    // to other paths.
    let plain = |bytes: &str| frame(&[bytes]);
    let zeros = "00000000 00000000 00000000 00000000";
    let v4 = "45000028 00004000 40060000 0a000001 0a000002 d4310050";
    let v6 = "60000000 0014 11 40 20010db8000000000000000000000001 \
        20010db8000000000000000000000002 d4310050";
    assert_eq!(flow_hash(&plain(&format!("0800{v4}{zeros}"))), 0xc352);
    assert_eq!(flow_hash(&plain(&format!("86dd{v6}{zeros}"))), 0x5183);
    assert_eq!(flow_hash(&plain("0806 0001080006040001")), 0xa407);
    assert_eq!(flow_hash(&plain(&format!("8100000a 0800{v4}{zeros}"))), 0xc352, "tags are no part");
}

#[test]
fn flow_hash_ignores_per_packet_fields() {
    let hash = flow_hash(&v4());
    // Offsets of DSCP, length, identification, DF, TTL and checksum, and of TCP's sequence number and flags.
    for at in [15, 17, 18, 19, 22, 24, 25, 38, 45, 47] {
        let mut bytes = v4();
        bytes[at] ^= 0x01;
        assert_eq!(flow_hash(&bytes), hash, "octet {at}");
    }
    assert_eq!(flow_hash(&[v4(), vec![0xff; 100]].concat()), hash);
    // Offsets of IPv6's traffic class, flow label, length and hop limit.
    let hash = flow_hash(&v6());
    for at in [15, 16, 17, 18, 19, 21] {
        let mut bytes = v6();
        bytes[at] ^= 0x01;
        assert_eq!(flow_hash(&bytes), hash, "octet {at}");
    }
}

#[test]
fn all_parts_of_a_fragmented_packet_have_one_hash() {
    let fragment = |flags: &str, behind: &str| {
        frame(&["0800 45000028 0000", flags, "40110000 0a000001 0a000002", behind])
    };
    let first = flow_hash(&fragment("2000", "d4310050"));
    assert_eq!(flow_hash(&fragment("2064", "01020304")), first);
    assert_eq!(flow_hash(&fragment("0064", "ffffffff")), first);
    assert_ne!(flow_hash(&fragment("4000", "d4310050")), first, "ports are looked at");
}

#[test]
fn flows_spread_evenly_over_next_hops_and_source_ports() {
    for make in [v4 as fn() -> Vec<u8>, v6] {
        let at = if make().len() == v4().len() { 34 } else { 54 };
        let mut paths = [0_u32; 8];
        let mut ports = std::collections::BTreeSet::new();
        for number in 0..8_000_u16 {
            let mut bytes = make();
            bytes[at..at + 2].copy_from_slice(&(1024 + number).to_be_bytes());
            let hash = flow_hash(&bytes);
            paths[(usize::from(hash) * paths.len()) >> 16] += 1;
            ports.insert(source_port(hash));
        }
        assert!(paths.iter().all(|flows| (850..=1150).contains(flows)), "{paths:?}");
        assert!(ports.iter().all(|port| *port >= 49_152));
        // 8000 random flows over 16384 ports are expected to use 6330 distinct ones.
        assert!(ports.len() > 6_100, "{}", ports.len());
    }
}

#[test]
fn flow_hash_depends_on_macs_type_addresses_and_ports() {
    let hash = flow_hash(&v4());
    for at in [0, 5, 6, 11, 13, 26, 33, 34, 37] {
        let mut bytes = v4();
        bytes[at] ^= 0x04;
        assert_ne!(flow_hash(&bytes), hash, "octet {at}");
    }
}

/// Builds a TCP SYN with these options and the matching data offset.
fn syn(options: &str) -> Vec<u8> {
    let words = 5 + hex(options).len() / 4;
    let header = format!("d4310050 00000001 00000000 {words:x}002ffff 00000000");
    frame(&["0800", V4, &header, options])
}

fn mss(bytes: &[u8]) -> Option<(usize, u16)> {
    mss_option(bytes, &InnerIp::of(bytes)?)
}

#[test]
fn mss_is_found_among_syn_options() {
    assert_eq!(mss(&syn("020405b4")), Some((56, 1460)));
    // The MSS option follows one byte of padding, so it is at an odd offset.
    assert_eq!(mss(&syn("01 020405b4 010101")), Some((57, 1460)));
    // The MSS option follows the window scale, SACK-permitted and timestamp options.
    assert_eq!(mss(&syn("030307 01 0402 080a 0000000100000000 020405b4")), Some((72, 1460)));
    let v6 = frame(&[
        "86dd 60000000 0018 06 40 20010db8000000000000000000000001 20010db8000000000000000000000002",
        "d4310050 00000001 00000000 6002ffff 00000000 020405a0",
    ]);
    assert_eq!(mss(&v6), Some((76, 1440)));
}

#[test]
fn missing_or_malformed_mss_option_is_ignored() {
    let cases = [
        (syn(""), "no options"),
        (syn("00 020405b4 000000"), "behind the end of the options"),
        (syn("020305b4"), "an option of three octets"),
        (syn("020505b4 00010101"), "an option of five octets"),
        (syn("01010102 0405b400")[..58].to_vec(), "cut off"),
        (syn("020405b4")[..57].to_vec(), "cut within it"),
    ];
    for (bytes, why) in cases {
        assert_eq!(mss(&bytes), None, "{why}");
    }
    let mut no_syn = syn("020405b4");
    no_syn[47] = 0x10;
    assert_eq!(mss(&no_syn), None);
    let mut syn_ack = syn("020405b4");
    syn_ack[47] = 0x12;
    assert!(mss(&syn_ack).is_some(), "both ends announce one");
    let mut udp = syn("020405b4");
    udp[23] = 17;
    assert_eq!(mss(&udp), None);
    let mut fragment = syn("020405b4");
    fragment[21] = 1;
    assert_eq!(mss(&fragment), None);
    let mut beyond = syn("020405b4");
    beyond[46] = 0x50;
    assert_eq!(mss(&beyond), None, "the data offset says that these are data");
    // An option must not extend past the TCP header, even if the frame continues.
    let beyond = [syn("01010102"), hex("0405b400")].concat();
    assert_eq!(mss(&beyond), None);
}

proptest! {
    #[test]
    fn inner_parsing_never_panics_on_arbitrary_bytes(
        mut bytes in prop::collection::vec(any::<u8>(), 0..120),
        like in 0..3_usize,
    ) {
        let like = [syn("01 020405b4 010101"), v6(), Vec::new()][like].clone();
        for (byte, like) in bytes.iter_mut().zip(like) {
            if *byte < 220 {
                *byte = like;
            }
        }
        prop_assert_eq!(flow_hash(&bytes), flow_hash(&bytes.clone()));
        if let Some(ip) = InnerIp::of(&bytes) {
            prop_assert!(ip.offset + 20 <= bytes.len());
            if let Some((at, size)) = mss_option(&bytes, &ip) {
                prop_assert_eq!(&bytes[at - 2..at], &[2, 4]);
                prop_assert_eq!(&bytes[at..at + 2], &size.to_be_bytes());
            }
        }
    }

    #[test]
    fn flow_hash_ignores_vlan_tags(
        ports in any::<[u8; 4]>(),
        tags in 0..3_usize,
    ) {
        let mut bytes = v4();
        bytes[34..38].copy_from_slice(&ports);
        let hash = flow_hash(&bytes);
        for _ in 0..tags {
            bytes.splice(12..12, [0x81, 0, 0, 10]);
        }
        prop_assert_eq!(flow_hash(&bytes), hash);
    }
}

#[test]
fn mpls_flow_hash_depends_only_on_labels() {
    for ether_type in ["8847", "8848"] {
        let hash = |stack: &str| flow_hash(&frame(&[ether_type, stack]));
        let flow = hash("003e8040 12345140");
        assert_ne!(hash("003e9040 12345140"), flow, "the top label");
        assert_ne!(hash("003e8040 12346140"), flow, "the bottom label");
        assert_eq!(hash("003e8e01 12345bff"), flow, "traffic class and TTL");
        assert_eq!(hash("003e8040 00007040 12345140"), flow, "the entropy label indicator");
        assert_eq!(hash("003e8040 12345040 0000d101"), flow, "the label of OAM");
        assert_eq!(hash(&format!("003e8040 12345140 {V4}")), flow, "the payload");
        let deep = |above: usize, last: &str| hash(&format!("{}{last}", "003e8040".repeat(above)));
        assert_ne!(deep(7, "12345140"), deep(7, "12346140"), "the eighth label");
        assert_eq!(deep(8, "12345140"), deep(8, "12346140"), "the ninth");
    }
}

#[test]
fn consecutive_entropy_labels_spread_over_four_paths() {
    let mut paths = [0; 4];
    for label in 16..1040 {
        let stack = format!("003e8040 00007000 {label:05x}100");
        paths[usize::from(flow_hash(&frame(&["8847", &stack])) >> 14)] += 1;
    }
    assert!(paths.iter().all(|flows| (200..320).contains(flows)), "{paths:?}");
}
