//! Tests of the takeover monitor (redundancy rules 6 and 7).

use bridge_model::types::{Fid, InterfaceId};
use wire::tunnel::Mark;

use crate::bench::Bench;
use crate::leases::{frame, run_iteration};
use crate::transit::{A2, ANN, BOB, BROADCAST, NOW, T0, UP, bench};
use crate::underlay::marked;

const PERIOD: u64 = 1000;

/// Returns a bench with the monitor running, and the bridge's fid. Bob is learned on the access port.
fn monitored_bench() -> (Bench, Fid) {
    let mut bench = bench();
    run_iteration(&mut bench, (NOW, NOW), A2, &[frame(BROADCAST, BOB, None)]);
    let fid = bench.learner.entries().next().unwrap().fid;
    bench.learner.live().takeover_monitor().begin(PERIOD);
    (bench, fid)
}

#[test]
fn watched_mac_is_reached_only_by_frames_accepted_from_a_trunk() {
    let (mut bench, fid) = monitored_bench();
    bench.learner.live().takeover_monitor().watch_mac(fid, BOB);
    let tunnelled = marked(&bench, "192.0.2.2", (5001, Mark::NONE), &frame(BOB, ANN, None));
    let mut reaches = |from, frame: Vec<u8>, lease| {
        bench.learner.live().set_lease(T0, lease);
        run_iteration(&mut bench, (NOW, NOW), from, &[frame]);
        bench.learner.live().takeover_monitor().is_reached(fid, BOB)
    };
    assert!(!reaches(UP, tunnelled, u64::MAX));
    assert!(!reaches(T0, frame(BOB + 1, ANN, Some(10)), u64::MAX));
    assert!(!reaches(T0, frame(BOB, ANN, Some(11)), u64::MAX));
    assert!(!reaches(T0, frame(BOB, ANN, Some(10)), NOW));
    assert!(reaches(T0, frame(BOB, ANN, Some(10)), u64::MAX));
}

/// Sends each frame on its interface at its tick offset, and checks the duplicate count.
#[track_caller]
fn check(frames: &[(InterfaceId, &Vec<u8>, u64)], duplicates: u32) {
    let (mut bench, fid) = monitored_bench();
    for (from, frame, later) in frames {
        run_iteration(&mut bench, (NOW + later, NOW + later), *from, &[(*frame).clone()]);
    }
    assert_eq!(bench.learner.live().takeover_monitor().duplicates(fid), duplicates);
    bench.learner.live().takeover_monitor().end();
    for (from, frame, later) in frames {
        run_iteration(&mut bench, (NOW + later, NOW + later), *from, &[(*frame).clone()]);
    }
    assert_eq!(bench.learner.live().takeover_monitor().duplicates(fid), 0, "nobody watches");
}

#[test]
fn same_flood_from_fabric_and_bridge_counts_as_a_duplicate() {
    let untagged = frame(BROADCAST, ANN, None)[..60].to_vec();
    let tagged = frame(BROADCAST, ANN, Some(10));
    let tunnelled = marked(&bench(), "192.0.2.2", (5001, Mark::NONE), &untagged);
    let mut other = tagged.clone();
    other[63] ^= 1;
    check(&[(UP, &tunnelled, 0), (T0, &tagged, 0)], 1);
    check(&[(T0, &tagged, 0), (UP, &tunnelled, 2 * PERIOD - 1), (T0, &tagged, 2 * PERIOD)], 1);
    check(&[(A2, &untagged, 0), (T0, &tagged, 0)], 1);
    check(&[(UP, &tunnelled, 0), (T0, &tagged, 2 * PERIOD)], 0);
    check(&[(UP, &tunnelled, 0), (T0, &other, 0)], 0);
    check(&[(T0, &tagged, 0), (T0, &tagged, 0)], 0);
    check(&[(UP, &tunnelled, 0), (UP, &tunnelled, 0)], 0);
}
