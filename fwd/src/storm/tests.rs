//! Tests of the buckets, and of their sharing between VLANs.

use super::StormDirection::{In, Out};
use super::StormKind::{Broadcast, Multicast, UnknownUnicast};
use super::*;

const HZ: u64 = 1_000;

fn limit(frames_per_second: u32, burst: u32) -> StormLimits {
    let broadcast = Some(StormRate { frames_per_second, burst });
    StormLimits { broadcast, ..StormLimits::default() }
}

fn admitted(image: &[StormImage], state: &mut StormBuckets, vid: u16, now: u64) -> usize {
    (0..100).filter(|_| state.admit(image, 0, In, Broadcast, vid, now)).count()
}

#[test]
fn bucket_allows_a_burst_then_the_rate_and_caps_its_refill() {
    let image = [StormImage::new(PortSlot(1), &limit(10, 5), None, HZ)];
    let mut state = StormBuckets::new(&image);
    assert_eq!(admitted(&image, &mut state, 0, 0), 5);
    assert_eq!(admitted(&image, &mut state, 0, 99), 0);
    assert_eq!(admitted(&image, &mut state, 0, 100), 1);
    assert_eq!(admitted(&image, &mut state, 0, 400), 3);
    assert_eq!(admitted(&image, &mut state, 0, u64::MAX), 5);
}

#[test]
fn broadcast_limit_does_not_affect_multicast_or_unknown_unicast() {
    let image = [StormImage::new(PortSlot(1), &limit(1, 1), None, HZ)];
    let mut state = StormBuckets::new(&image);
    assert!((0..50).all(|_| state.admit(&image, 0, In, Multicast, 0, 0)));
    assert!((0..50).all(|_| state.admit(&image, 0, In, UnknownUnicast, 0, 0)));
}

#[test]
fn ingress_and_egress_have_separate_storm_buckets() {
    let image = [StormImage::new(PortSlot(1), &limit(1, 3), Some(&limit(1, 2)), HZ)];
    let mut state = StormBuckets::new(&image);
    assert_eq!(admitted(&image, &mut state, 7, 0), 2);
    assert_eq!((0..9).filter(|_| state.admit(&image, 0, Out, Broadcast, 7, 0)).count(), 2);
    assert_eq!((0..9).filter(|_| state.admit(&image, 0, Out, Broadcast, 8, 0)).count(), 1);
}

#[test]
fn frame_dropped_by_storm_control_spends_no_port_or_vid_token() {
    let image = [StormImage::new(PortSlot(1), &limit(1, 10), Some(&limit(1, 3)), HZ)];
    let mut state = StormBuckets::new(&image);
    assert_eq!(admitted(&image, &mut state, 7, 0), 3);
    assert_eq!(admitted(&image, &mut state, 8, 0), 3);
    assert_eq!(admitted(&image, &mut state, 9, 0), 3);
    // One port token is left: the refusals above took none.
    assert_eq!(admitted(&image, &mut state, 10, 0), 1);
    // VID 11 spent no tokens on the frames that the port refused.
    assert_eq!(admitted(&image, &mut state, 11, 0), 0);
    assert_eq!(admitted(&image, &mut state, 11, 10_000), 3);
}

#[test]
fn new_image_keeps_the_storm_buckets_of_each_port() {
    let port = |slot, burst| StormImage::new(PortSlot(slot), &limit(1, burst), None, HZ);
    let before = [port(9, 5), port(2, 5)];
    let mut old = StormBuckets::new(&before);
    for _ in 0..3 {
        assert!(old.admit(&before, 1, In, Broadcast, 0, 0));
    }
    let after = [port(2, 5), port(3, 5), port(9, 5)];
    let mut new = StormBuckets::new(&after);
    new.adopt(&mut old);
    let left = |state: &mut StormBuckets, index| {
        (0..100).filter(|_| state.admit(&after, index, In, Broadcast, 0, 0)).count()
    };
    assert_eq!(left(&mut new, 0), 2);
    assert_eq!(left(&mut new, 1), 5);
    assert_eq!(left(&mut new, 2), 5);
}

#[test]
fn storm_rate_change_refills_only_the_affected_bucket() {
    let port = |per_vid| [StormImage::new(PortSlot(1), &limit(1, 20), Some(&per_vid), HZ)];
    let before = port(limit(1, 3));
    let mut old = StormBuckets::new(&before);
    assert_eq!(admitted(&before, &mut old, 7, 0), 3);
    let after = port(limit(1, 4));
    let mut new = StormBuckets::new(&after);
    new.adopt(&mut old);
    assert_eq!(admitted(&after, &mut new, 7, 0), 4, "the VID's bucket is new");
    assert_eq!(admitted(&after, &mut new, 8, 0) + admitted(&after, &mut new, 9, 0), 8);
    let port_left: usize = (10..20).map(|vid| admitted(&after, &mut new, vid, 0)).sum();
    assert_eq!(port_left, 20 - 3 - 4 - 8, "the port's goes on");
}

/// Offers each VLAN's frames a second to a trunk with the default limits, evenly for ten seconds. Returns the frames a
/// second that pass in each.
fn shares(direction: StormDirection, kind: StormKind, offered: &[u64]) -> Vec<u64> {
    const TICKS: u64 = 100_000;
    let rate = Some(StormRate::per_second(10_000));
    let limits = StormLimits { broadcast: rate, multicast: rate, unknown_unicast: rate };
    let image = [StormImage::new(PortSlot(1), &limits, Some(&StormLimits::NONE), TICKS)];
    let (mut state, mut passed) = (StormBuckets::new(&image), vec![0; offered.len()]);
    for now in (0..11 * TICKS).step_by(10) {
        for ((vid, rate), passed) in (1..).zip(offered).zip(&mut passed) {
            for _ in now * rate / TICKS..(now + 10) * rate / TICKS {
                let is_admitted = state.admit(&image, 0, direction, kind, vid, now);
                *passed += u64::from(is_admitted && now >= TICKS);
            }
        }
    }
    passed.into_iter().map(|frames| (frames + 5) / 10).collect()
}

#[test]
fn trunks_limit_is_shared_max_min_fairly_between_its_vlans() {
    let many = [[500; 99].as_slice(), &[90]].concat();
    let of_many = [[100; 99].as_slice(), &[90]].concat();
    let table: [(_, _, &[u64], &[u64]); 5] = [
        (In, Broadcast, &[30_000], &[10_000]),
        (In, Broadcast, &[30_000, 25], &[9975, 25]),
        (Out, Multicast, &[100_000, 4000], &[6000, 4000]),
        (Out, UnknownUnicast, &[100_000, 5000, 1000], &[4500, 4500, 1000]),
        (In, Multicast, &many, &of_many),
    ];
    for (direction, kind, offered, fair) in table {
        let passed = shares(direction, kind, offered);

        let is_near = |(passed, fair): (&u64, &u64)| passed.abs_diff(*fair) * 20 <= *fair;
        assert!(passed.iter().zip(fair).all(is_near), "{passed:?}");
        assert!(passed.iter().sum::<u64>() <= 10_050, "{passed:?}");
        assert_eq!(passed.last(), fair.last(), "the quietest VLAN gets exactly its share");
    }
}

#[test]
fn quiet_vlan_keeps_a_burst_beside_a_storm_and_through_a_new_image() {
    let image = [StormImage::new(PortSlot(1), &limit(1000, 100), Some(&StormLimits::NONE), HZ)];
    let mut old = StormBuckets::new(&image);
    let storm: usize = (0..1000).map(|now| admitted(&image, &mut old, 10, now)).sum();
    let mut new = StormBuckets::new(&image);
    new.adopt(&mut old);

    assert!((1000..=1100).contains(&storm), "{storm}");
    assert_eq!(admitted(&image, &mut new, 10, 999), 0);
    assert_eq!(admitted(&image, &mut new, 20, 999), 25);
    assert_eq!(
        admitted(&image, &mut new, 10, 2000),
        100,
        "after the storm, a VLAN has the whole burst"
    );
}
