//! Tests of the heartbeat wire format.

use std::time::Duration;

use bridge_model::assignment::{Generation, Incarnation};
use bridge_model::key::ClusterKey;
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;
use failover::heartbeat::{Ack, Coverage, Fence, Flags, Format, Heartbeat, MAX_LEN, Unreadable};
use proptest::collection::vec;
use proptest::prelude::*;

fn key() -> ClusterKey {
    ClusterKey::new([7; 32])
}

fn heartbeat() -> Heartbeat {
    Heartbeat {
        from: NodeId(1),
        to: NodeId(2),
        incarnation: Incarnation(3),
        sequence: 4,
        stamp: Duration::from_nanos(5),
        committed: Generation(6),
        claimed: Generation(7),
        floor: Generation(8),
        flags: Flags { asks: true, ..Flags::default() },
        version: 9,
        seen: 10,
        ack: Some(Ack {
            stamp: Duration::from_nanos(11),
            low: Generation(12),
            high: Generation(13),
        }),
        fences: vec![Fence { member: NodeId(14), generation: Generation(15) }],
        missing: vec![NodeId(16)],
        given_up: vec![17],
        unusable: vec![18, 19],
        lags: vec![SharedLag { lag: 20, partner: 21, links: 22 }],
        coverage: Coverage::ALL,
    }
}

prop_compose! {
    fn any_ack()(stamp in any::<u64>(), low in any::<u64>(), high in 1..u64::MAX) -> Ack {
        Ack { stamp: Duration::from_nanos(stamp), low: Generation(low), high: Generation(high) }
    }
}

prop_compose! {
    fn any_heartbeat()(
        numbers in any::<[u64; 8]>(),
        flags in any::<[bool; 7]>(),
        versions in any::<[u32; 2]>(),
        ack in proptest::option::of(any_ack()),
        fences in vec(any::<(u64, u64)>(), 0..=32),
        missing in vec(any::<u64>(), 0..=32),
        given_up in vec(any::<u16>(), 0..=64),
        unusable in vec(any::<u16>(), 0..=64),
        lags in vec(any::<(u32, u32, u8)>(), 0..=9),
    ) -> Heartbeat {
        let [from, to, incarnation, sequence, stamp, committed, claimed, floor] = numbers;
        let [asks, released, ready, draining, hears, detached, announcing] = flags;
        let lag = |(lag, partner, links)| SharedLag { lag, partner, links };
        let fence = |(member, generation)| Fence { member: NodeId(member), generation: Generation(generation) };
        Heartbeat {
            from: NodeId(from),
            to: NodeId(to),
            incarnation: Incarnation(incarnation),
            sequence,
            stamp: Duration::from_nanos(stamp),
            committed: Generation(committed),
            claimed: Generation(claimed),
            floor: Generation(floor),
            flags: Flags { asks, released, ready, draining, hears, detached, announcing },
            version: versions[0],
            seen: versions[1],
            ack,
            fences: fences.into_iter().map(fence).collect(),
            missing: missing.into_iter().map(NodeId).collect(),
            given_up,
            unusable,
            lags: lags.into_iter().map(lag).collect(),
            coverage: Coverage::ALL,
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn heartbeat_round_trips(heartbeat in any_heartbeat()) {
        let bytes = heartbeat.seal(&key());
        prop_assert!(bytes.len() <= MAX_LEN);
        prop_assert_eq!(Heartbeat::open(&bytes, &key()), Ok(heartbeat));
    }

    #[test]
    fn random_bytes_are_rejected(bytes in vec(any::<u8>(), 0..300)) {
        prop_assert!(Heartbeat::open(&bytes, &key()).is_err());
        let dressed = [&b"SLRF\x02"[..], &bytes].concat();
        prop_assert!(Heartbeat::open(&dressed, &key()).is_err());
    }
}

#[test]
fn longest_heartbeat_fits_the_minimum_ipv6_mtu() {
    const { assert!(MAX_LEN <= 1232, "what the least path of IPv6 carries of a datagram") };
    let mut long = Heartbeat { sequence: 0, ..heartbeat() };
    long.fences = vec![Fence { member: NodeId(1), generation: Generation(1) }; 100];
    long.missing = vec![NodeId(1); 100];
    long.given_up = vec![1; 100];
    long.unusable = vec![1; 100];
    long.lags = vec![SharedLag { lag: 1, partner: 2, links: 3 }; 100];
    for format in [Format::V2, Format::V3] {
        let page = long.clone().paged(format);
        let bytes = page.seal(&key());
        assert!(bytes.len() <= MAX_LEN && bytes[4] == format.number());
        assert_eq!(Heartbeat::open(&bytes, &key()), Ok(page));
    }
}

#[test]
fn newest_fence_is_in_every_page_of_a_heartbeat() {
    let fence = |member| Fence { member: NodeId(member), generation: Generation(1) };
    for sequence in 0..20 {
        let long = Heartbeat { sequence, fences: (0..200).map(fence).collect(), ..heartbeat() };
        assert!(long.paged(Format::V3).fences.contains(&fence(0)));
    }
}

#[test]
fn heartbeat_format_3_is_format_2_with_key_ranges_before_the_lists() {
    let coverage = Coverage { missing: 1..=2, unusable: 3..=4, lags: 5..=6 };
    let (old, new) = (heartbeat().seal(&key()), Heartbeat { coverage, ..heartbeat() }.seal(&key()));
    let keys: Vec<u8> = (1..=6_u64).flat_map(u64::to_be_bytes).collect();
    let expected = [b"SLRF\x03", &old[5..107], &keys, &old[107..old.len() - 16]].concat();
    assert_eq!(new[..new.len() - 16], expected);
}

#[test]
fn truncated_extended_or_corrupted_heartbeat_is_rejected() {
    let good = heartbeat().seal(&key());
    for length in 0..good.len() {
        assert!(Heartbeat::open(&good[..length], &key()).is_err(), "{length} octets");
    }
    assert!(Heartbeat::open(&[&good[..], &[0]].concat(), &key()).is_err());
    for bit in 0..good.len() * 8 {
        let mut bad = good.clone();
        bad[bit / 8] ^= 1 << (bit % 8);
        assert!(Heartbeat::open(&bad, &key()).is_err(), "bit {bit}");
    }
}

#[test]
fn wrong_key_version_and_format_give_distinct_errors() {
    let good = heartbeat().seal(&key());
    assert_eq!(Heartbeat::open(&good, &ClusterKey::new([8; 32])), Err(Unreadable::Seal));
    let newer = [&b"SLRF\x04"[..], &good[5..]].concat();
    assert_eq!(Heartbeat::open(&newer, &key()), Err(Unreadable::Version(4)));
    assert_eq!(Heartbeat::open(b"SLRG", &key()), Err(Unreadable::Malformed));
    assert_eq!(Heartbeat::open(&[0; MAX_LEN + 1], &key()), Err(Unreadable::Malformed));
}

#[test]
fn heartbeat_wire_format_is_stable() {
    let bytes = heartbeat().seal(&key());
    assert_eq!(&bytes[..6], b"SLRF\x02\x01");
    let words: Vec<u8> = (1..=8_u64).flat_map(u64::to_be_bytes).collect();
    assert_eq!(bytes[6..70], words[..]);
    assert_eq!(bytes[70..78], [0, 0, 0, 9, 0, 0, 0, 10]);
    let ack: Vec<u8> = (11..=13_u64).flat_map(u64::to_be_bytes).collect();
    assert_eq!(bytes[78..102], ack[..]);
    assert_eq!(bytes[102..107], [1, 1, 1, 2, 1]);
    let lists: Vec<u8> = (14..=16_u64).flat_map(u64::to_be_bytes).collect();
    assert_eq!(bytes[107..131], lists[..]);
    assert_eq!(bytes[131..137], [0, 17, 0, 18, 0, 19]);
    assert_eq!(bytes[137..146], [0, 0, 0, 20, 0, 0, 0, 21, 22]);
    assert_eq!(bytes.len(), 146 + 16);
}
