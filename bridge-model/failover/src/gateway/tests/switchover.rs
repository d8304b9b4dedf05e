//! The order of a planned switchover (redundancy rule 7).

use super::*;

#[test]
fn old_forwarder_stops_relaying_before_other_hosts_stop_accepting_relayed_frames() {
    let end = |host| {
        let mut bench = Bench::of(host, "p0", None);
        bench.commit(paired(6), None);
        bench.commit(assignment(7, [(10, unbacked(THERE))]), Some(paired(6)));
        bench.gateway.switchover.unwrap().end
    };
    assert!(end("gw-a") + 5 * LEASE < end("w"), "by more than an assignment takes to reach all");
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
