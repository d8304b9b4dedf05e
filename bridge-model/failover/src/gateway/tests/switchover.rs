//! The order of a planned switchover (redundancy rule 7).

use super::*;

/// Returns the gateway of `host` at the start of a switchover of VID 10 from `gw-a` to `gw-b`.
fn switching(host: &str) -> Bench {
    let mut bench = Bench::of(host, "p0", None);
    bench.commit(paired(6), None);
    bench.commit(assignment(7, [10, 20].map(|raw| (raw, unbacked(THERE)))), Some(paired(6)));
    bench
}

/// Returns for how many tenths of a second `host` is in the switchover, and when it may exit.
fn durations(host: &str, announces_for: u32) -> (u32, Option<u32>) {
    let (mut bench, mut lasts, mut exit) = (switching(host), 0, None);
    for tenths in 0..400 {
        let (now, mut overview) = (NOW + Duration::from_millis(100) * tenths, healthy_overview());
        let successor = overview.view.get_mut(&THERE).unwrap();
        // Its first heartbeat is older than the assignment.
        successor.claimed = Generation(if tenths == 0 { 6 } else { 7 });
        successor.flags.announcing = (1..announces_for).contains(&tenths);
        bench.report(Report::Overview(Arc::new(overview)));
        bench.control(now, Step::Poll);
        lasts += u32::from(bench.gateway.switchover.is_some());
        exit = exit.or_else(|| bench.gateway.stop(now).map(|_| tenths));
    }
    (lasts, exit)
}

#[test]
fn old_forwarder_relays_and_stays_until_its_successor_has_announced() {
    assert_eq!(durations("gw-a", 10), (20, Some(10)));
    assert_eq!(durations("gw-a", 90), (90, Some(90)));
    assert_eq!(durations("gw-a", 999), (300, Some(300)));
}

#[test]
fn other_hosts_accept_relayed_frames_for_half_a_second_longer() {
    assert_eq!([10, 90].map(|tenths| durations("w", tenths)), [(25, Some(0)), (95, Some(0))]);
}

#[test]
fn new_forwarder_says_that_it_announces_from_the_assignment_until_its_first_round() {
    let mut bench = switching("gw-b");
    let says = |bench: &mut Bench| {
        bench.control(NOW, Step::Poll);
        bench.gateway.take_effects().into_iter().find_map(|effect| match effect {
            Effect::SendOrder(Order::Announcing(is_announcing)) => Some(is_announcing),
            _ => None,
        })
    };
    assert_eq!(says(&mut bench), Some(true));

    bench.set_lease(10, LEASE);
    bench.set_lease(20, LEASE);
    assert_eq!(bench.compile(), [10, 20]);
    bench.publish();
    bench.run();
    assert_eq!(says(&mut bench), None);

    bench.announce(NOW);
    assert_eq!(says(&mut bench), Some(false));
}

#[test]
fn bystander_waits_for_no_switchover_if_a_third_host_replaces_a_failed_pair() {
    let is_urgent = |host, designated, has_failed: bool| {
        let mut bench = Bench::of(host, "p0", None);
        bench.commit(paired(6), None);
        let mut running = bench.gateway.leases(NOW, None).unwrap();
        running.trunk_down.extend(has_failed.then(|| (name("gw"), name("gw-a"))));
        bench.commit(assignment(7, [(10, unbacked(designated))]), Some(paired(6)));
        bench.gateway.may_compile(NOW, Some(&running), Duration::ZERO)
    };
    assert!(is_urgent("gw-b", NodeId(3), true));
    assert!(!is_urgent("gw-b", NodeId(3), false));
    assert!(!is_urgent("w", THERE, true), "the backup may have forwarded meanwhile");
}
