//! The series of announcements (redundancy rule 6).

use bridge_model::reach::Reach;

use super::*;
use crate::gateway::gaps::UNREPORTED;
use crate::host::HostFault;
use crate::rounds::Scope;

const HOUR: Duration = Duration::from_secs(3600);

/// A gateway that has just opened VID 10 for an hour.
fn forwarder() -> Bench {
    let mut bench = Bench::leased();
    bench.set_lease(10, HOUR);
    bench.publish();
    bench.run();
    bench
}

/// Returns the rounds in a range of seconds, each with its time.
fn rounds(bench: &mut Bench, seconds: std::ops::Range<u32>) -> Vec<(Duration, Round)> {
    let times =
        (seconds.start * 10..seconds.end * 10).map(|steps| Duration::from_millis(100) * steps);
    let of_step = |time| bench.announce(NOW + time).into_iter().map(move |action| (time, action));
    let actions = times.flat_map(of_step);
    actions
        .filter_map(
            |(time, action)| {
                if let Action::Announce(round) = action { Some((time, round)) } else { None }
            },
        )
        .collect()
}

#[test]
fn r6_rounds_slow_down_and_end_when_stale_entries_have_aged() {
    let times: Vec<_> =
        rounds(&mut forwarder(), 0..1200).into_iter().map(|(time, _)| time.as_millis()).collect();

    assert_eq!(times[..5], [0, 200, 800, 4800, 8800]);
    assert!(
        times.windows(2).all(|pair| pair[1] - pair[0] <= (pair[0] / 2 + 100).clamp(4000, 30_000))
    );
    assert!((570_000..=600_000).contains(times.last().unwrap()) && times.len() < 30, "{times:?}");
}

#[test]
fn r6_next_round_waits_until_the_last_has_been_sent() {
    let mut bench = forwarder();
    bench.control(NOW, Step::Announce);
    assert_eq!(rounds(&mut bench, 0..60), []);
}

#[test]
fn r6_closed_vlan_gets_rounds_for_local_vms_alone() {
    let mut bench = forwarder();
    assert!(!rounds(&mut bench, 0..1200).is_empty());

    let after: Vec<_> = rounds(&mut bench, 3600..3602)
        .into_iter()
        .map(|(_, one)| (one.forwarded, one.elsewhere))
        .collect();

    assert_eq!(after, vec![(Vids::new(), only(10)); 3]);
}

#[test]
fn r6_peer_that_returns_gets_four_rounds_however_long_after_the_move() {
    let (mut bench, peers) = (forwarder(), BTreeSet::from([name("hv")]));
    rounds(&mut bench, 0..1200);

    bench.gateway.handle(NOW + Duration::from_secs(1200), Event::Returned(peers.clone()));

    let after = rounds(&mut bench, 1200..1300)
        .into_iter()
        .map(|(_, one)| (one.scope, one.forwarded, one.elsewhere));
    assert_eq!(after.collect::<Vec<_>>(), vec![(Scope::Peers(peers), only(10), only(20)); 4]);
}

#[test]
fn r6_gap_of_a_vlan_that_a_siblings_port_lacks_begins_before_its_detection() {
    let (mut bench, detection) = (Bench::new(), NOW / 4);
    bench.end_listening();
    bench.commit(paired(7), None);
    bench.set_lease(10, NOW);
    bench.compile();
    bench.publish();
    let withdrawn = [10, 20].map(vid).into_iter().collect();
    let fault = HostFault { withdrawn, silence: None, detection };
    let key = ("gw".parse().unwrap(), "gw-b".parse().unwrap());
    bench.gateway.trunk_faults.insert(key, fault);

    let gap = bench.gateway.take_gaps(NOW + 2 * detection).remove(0);

    assert_eq!(gap.vids.iter().collect::<Vec<_>>(), [vid(10)], "the other one is not open here");
    assert_eq!((gap.began, gap.is_of_trunk), ((NOW + detection).saturating_sub(UNREPORTED), true));
}

/// Returns when the gap began that a host finds ten seconds after its start, if no sibling has claimed the VLAN. Peers
/// answer from `answered` after the start.
fn start_of_gap(answered: Duration) -> Duration {
    let (mut bench, end) = (Bench::new(), Duration::from_secs(10));
    for (at, is_answered) in [(Duration::ZERO, false), (answered, true)] {
        let (carrier, controller, reach) = (Link::Up, Link::Up, Reach::Unknown);
        let underlay = Underlay { carrier, peers: &[], is_answered, reach, controller };
        let _ = bench.gateway.follow_underlay(NOW + at, underlay);
    }
    bench.end_listening();
    bench.commit(paired(7), None);
    bench.compile();
    bench.publish();

    bench.set_lease(10, 2 * end);
    bench.compile();
    bench.publish();
    bench.run();
    bench.announce(NOW + end);
    let gap = bench.gateway.take_gaps(NOW + end).remove(0);
    assert!(gap.vids.contains(vid(10)));
    gap.began
}

#[test]
fn r6_gap_of_a_vlan_that_no_sibling_has_claimed_begins_when_peers_first_answer() {
    let soon = Duration::from_millis(20);
    assert_eq!(start_of_gap(soon), NOW + soon);
}

#[test]
fn r6_gap_without_the_underlay_leaves_out_what_the_forwarder_may_have_flooded() {
    assert_eq!(start_of_gap(Duration::from_secs(5)), NOW + Timing::default().claim_hold() / 2);
}
