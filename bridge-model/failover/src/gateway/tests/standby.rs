//! Tests of fail-over by standby entries.

use std::assert_matches;

use bridge_model::compile::Basis;

use super::*;
use crate::host::HostFault;

/// Reports the lease of VLAN 20, whose holder has failed.
fn succeed_sibling(bench: &mut Bench) {
    let known = bench.gateway.assignments.clone().unwrap();
    let (generation, group) = (known.generation(), known.vlan_group(&name("gw"), vid(20)).unwrap());
    let succession = Some(Succession {
        from: THERE,
        silence: LEASE,
        had_failed: true,
        group: known.vlan_groups()[group.index()],
    });
    bench.report(Report::Deadline { generation, group, left: LEASE, succession });
}

#[test]
fn case_63_backup_with_lease_and_empty_queues_takes_over_without_compile() {
    let mut bench = Bench::leased();
    bench.publish();
    bench.announced();
    bench.report(Report::Failed(Failed { members: [THERE].into(), ..Failed::default() }));
    assert_eq!(bench.stand_by(true), [], "the fence alone opens nothing");

    bench.set_lease(20, LEASE / 2);
    assert_eq!(bench.stand_by(true), [Action::MarkQueues, Action::BeginWatch]);
    assert_eq!(bench.stand_by(false), []);
    assert_eq!(bench.stand_by(true), []);

    assert_eq!(bench.deadline(), NOW + LEASE / 2);
    assert_eq!(bench.in_force, Some(FailedOver { taken: only(20), ..FailedOver::default() }));
    let round = Round { id: RoundId(2), forwarded: only(20), ..Round::default() };
    assert!(bench.stand_by(true).contains(&Action::Announce(round)));
    assert!(!bench.gateway.is_failing_over());
}

#[test]
fn r6_no_stray_of_an_opened_vlan_is_repaired_before_its_first_round() {
    let mut bench = Bench::leased();
    bench.publish();
    bench.announced();
    succeed_sibling(&mut bench);
    bench.stand_by(true);
    bench.stand_by(true);
    assert!(bench.gateway.forwarded()[&name("gw")].contains(vid(20)));
    assert_eq!(bench.gateway.announceable(|_| true), only(10), "the VLAN has just opened");

    assert!(bench.stand_by(true).iter().any(|action| matches!(action, Action::Announce(_))));
    assert_eq!(bench.gateway.announceable(|_| false), only(10), "the round is not yet queued");
    assert_eq!(bench.gateway.announceable(|id| id == RoundId(2)), bench.gateway.forwarded());
}

#[test]
fn vlan_that_claims_withhold_is_neither_announced_nor_recorded_until_it_opens() {
    let mut bench = Bench::leased();
    let verdict = Verdict {
        has_listened: true,
        withheld: [vid(20)].into_iter().collect(),
        ..Verdict::default()
    };
    bench.view.verdicts = Some([(name("gw"), verdict)].into());
    bench.publish();
    bench.announced();
    succeed_sibling(&mut bench);
    bench.settle();
    assert_eq!((bench.gateway.forwarded(), bench.gateway.taken_over.len()), (only(10), 0));

    bench.end_listening();
    bench.compile();
    bench.publish();
    assert_eq!(bench.announced(), only(20));
    assert_matches!(bench.gateway.actions[..], [Action::TookOver(_)]);
}

#[test]
fn r6_takeover_is_not_from_a_failed_trunk_alone_if_the_tunnel_broke_in_its_gap() {
    for (ago, is_of_trunk) in [(3 * LEASE, true), (LEASE, false)] {
        let mut bench = Bench::leased();
        bench.publish();
        bench.announced();
        let silence = Some(2 * LEASE);
        let fault = HostFault { withdrawn: VlanSet::default(), silence, detection: LEASE };
        bench.gateway.trunk_faults.insert((name("gw"), name("gw-b")), fault);
        bench.gateway.trunk_faults_at = NOW;
        bench.gateway.cut_off_at.insert(name("gw-b"), NOW.saturating_sub(ago));

        succeed_sibling(&mut bench);
        bench.settle();

        let gaps = bench.gateway.take_gaps(NOW);
        let gap = gaps.iter().find(|gap| gap.vids.contains(vid(20))).unwrap();
        assert_eq!(gap.is_of_trunk, is_of_trunk, "{ago:?}");
    }
}

#[test]
fn standby_takeover_survives_republished_tables_and_ends_with_next_assignment() {
    let mut bench = Bench::leased();
    bench.publish();
    bench.set_lease(20, LEASE / 2);
    bench.settle();

    bench.publish();
    bench.run();
    assert_eq!(bench.deadline(), NOW + LEASE / 2);
    assert_eq!(bench.gateway.failed_over().taken, only(20));

    bench.commit(paired(8), Some(paired(7)));
    assert_eq!(bench.compile(), [10]);
    bench.publish();
    assert!(bench.gateway.failed_over().is_empty());
}

#[test]
fn backup_that_gives_up_the_segment_during_its_takeover_can_adopt_the_vlan() {
    let mut bench = Bench::leased();
    bench.publish();
    bench.set_lease(20, LEASE);
    bench.settle();

    // The trunk bounces before the compile that follows the takeover.
    let trunks = [(THERE, 0), (HERE, 0)].into();
    bench.report(Report::Failed(Failed { trunks, ..Failed::default() }));
    bench.set_lease(10, Duration::ZERO);
    bench.set_lease(20, Duration::ZERO);
    assert!(bench.compile().is_empty());
    let adopted = [(name("gw-a"), [vid(20)].into_iter().collect())].into();
    let verdict = Verdict { has_listened: true, adopted, ..Verdict::default() };
    bench.view.verdicts = Some([(name("gw"), verdict)].into());
    bench.publish();
    bench.run();

    assert_eq!(bench.gateway.bases().collect::<Vec<_>>(), [Basis::Claim]);
}

#[test]
fn case_67_compile_after_takeover_does_not_restart_announcements() {
    let mut bench = Bench::new();
    bench.commit(paired(7), None);
    bench.set_lease(10, Duration::ZERO);
    assert!(bench.compile().is_empty());
    bench.publish();
    bench.set_lease(20, LEASE);
    bench.settle();

    bench.control(NOW, Step::Poll);
    let host = Host { topology: &bench.topology, view: &bench.view };
    let work = bench.gateway.control(NOW, Step::Workers { host, have_emptied_queues: true });

    assert!(work.tables.is_some() && work.actions.is_empty(), "{work:?}");
    assert_eq!(bench.compile(), [20]);
    bench.publish();
    assert_eq!(bench.announced(), Vids::new());
}

#[test]
fn other_hosts_reroute_to_the_backup_only_while_df_is_down_and_backup_is_up() {
    let mut bench = Bench::of("w", "p0", None);
    bench.commit(paired(7), None);
    bench.compile();
    let host = Host { topology: &bench.topology, view: &bench.view };
    bench.gateway.handle(NOW, Event::Publishing(Epoch(bench.tables), host));
    let cases: [(&[NodeId], Vids); 4] = [
        (&[THERE], only(20)),
        (&[THERE, HERE], Vids::new()),
        (&[HERE], only(10)),
        (&[], Vids::new()),
    ];
    for (hosts, rerouted) in cases {
        let trunks = hosts.iter().map(|host| (*host, 0)).collect();
        bench.report(Report::Failed(Failed { trunks, ..Failed::default() }));
        bench.settle();
        assert_eq!(bench.gateway.failed_over(), FailedOver { taken: Vids::new(), rerouted });
    }
}

#[test]
fn replaced_df_reroutes_to_its_backup_once_its_lease_has_ended() {
    let events: [fn(&mut Bench); 3] = [
        |bench| {
            bench.report(Report::Failed(Failed { members: [HERE].into(), ..Failed::default() }));
        },
        |bench| {
            bench
                .report(Report::Failed(Failed { trunks: [(HERE, 0)].into(), ..Failed::default() }));
        },
        |bench| {
            bench
                .commit(assignment(8, [10, 20].map(|raw| (raw, unbacked(THERE)))), Some(paired(7)));
        },
    ];
    for event in events {
        let mut bench = Bench::leased();
        bench.publish();
        let group =
            bench.gateway.assignments.as_ref().unwrap().vlan_group(&name("gw"), vid(10)).unwrap();
        event(&mut bench);
        assert!(!bench.gateway.is_failing_over());

        let (generation, left) = (Generation(7), Duration::ZERO);
        bench.report(Report::Deadline { generation, group, left, succession: None });
        bench.settle();

        assert_eq!(
            bench.gateway.failed_over(),
            FailedOver { taken: Vids::new(), rerouted: only(10) }
        );
    }
}
