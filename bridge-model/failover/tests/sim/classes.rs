//! One test for each class of faults. The tests of the lease classes are in `leases`.
//!
//! `SLUICE_SIM_SEEDS` and `SLUICE_SIM_FROM` choose the seeds. `SLUICE_SIM_SEED` runs one, and prints its trace.
//! `SLUICE_SIM_FAIL_FAST` ends a class at its first violation.

use std::collections::BTreeSet;

use crate::checks::{Verdict, check_run, no_frame_arrives_twice, no_two_hosts_forward_one_vlan};
use crate::faults::{Class, Plan};
use crate::silent_hosts::silent_hosts_are_reached;
use crate::status::{conflicts_are_reported, status_matches_forwarding};
use crate::support::{MS, Random};
use crate::world::World;

/// Seeds that reach a rare order of events. Every run includes them.
const RARE: &[(Class, u64)] = &[
    (Class::WitnessDown, 224),
    (Class::Shrinking, 9),
    (Class::PortAndOther, 26),
    (Class::PortAndOther, 640),
    (Class::PortsAndOther, 14),
    (Class::TwoBoxesAndThree, 50),
    (Class::Degraded, 2),
    (Class::Degraded, 42),
    (Class::Switches, 47),
    (Class::WrongDisk, 421),
    (Class::WrongDiskAndOther, 360),
    (Class::WrongDiskAndOther, 370),
    (Class::Alone, 256),
    (Class::Retired, 80),
    (Class::Retired, 278),
    (Class::TwoDrains, 365),
    (Class::Switchover, 372),
    (Class::Retimed, 496),
    (Class::SilentUnderlay, 395),
    (Class::SilentUnderlayAndOther, 571),
    (Class::Ring, 358),
    (Class::Ring, 491),
    (Class::Span, 13),
    (Class::Span, 28),
    (Class::Span, 29),
    (Class::Span, 48),
    (Class::Span, 69),
    (Class::Span, 245),
    (Class::SpanThree, 30),
    (Class::Degraded, 14),
    (Class::Links, 13),
    (Class::PortAmidChanges, 4),
    (Class::Storm, 10),
    (Class::Degraded, 893_736),
    (Class::Port, 893_669),
    (Class::Degraded, 447_384),
    (Class::Span, 447_319),
    (Class::Forming, 447_358),
    (Class::Ring, 447_439),
    (Class::PortAndOther, 939_198),
    (Class::Ring, 939_202),
    (Class::RingThree, 939_234),
    (Class::WitnessDown, 82_204),
    (Class::Span, 428_347),
    (Class::PortAndOther, 428_310),
    (Class::SpanThree, 428_311),
    (Class::Span, 88_039),
    (Class::Ring, 2_000_356),
    (Class::Ring, 1_000_345),
    (Class::Degraded, 815_893),
    (Class::Switches, 239_291),
    (Class::Degraded, 45_232),
    (Class::Degraded, 542_896),
    (Class::LostPeers, 13),
];

fn check(class: Class) {
    let usual = match class {
        _ if class.has_probes() || class == Class::Rack => 2,
        Class::PortAmidChanges | Class::Storm => 1,
        _ if class.is_about_leases() => 4,
        _ => 3,
    };
    run_seeds(class, usual, |world, _| {
        check_run(world)?;
        status_matches_forwarding(world)?;
        conflicts_are_reported(world)
    });
}

/// Calls `run` with a new world for each seed, and fails on any violation. `usual` is the default number of seeds.
pub(crate) fn run_seeds(class: Class, usual: u64, mut run: impl FnMut(&mut World, u64) -> Verdict) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let (shown, from) = (number("SLUICE_SIM_SEED"), number("SLUICE_SIM_FROM").unwrap_or(0));
    let rare = RARE.iter().copied().filter(|(of, _)| *of == class).map(|(_, seed)| seed);
    let count = number("SLUICE_SIM_SEEDS").unwrap_or(usual);
    let seeds: BTreeSet<u64> = match shown {
        Some(seed) => [seed].into(),
        None => (from..from + count).chain(rare).collect(),
    };
    let mut violations = 0;
    for &seed in &seeds {
        let mut random = Random::new(seed << 8 | class as u64);
        let mut world = World::new(Plan::new(class, seed, &mut random), random);
        let verdict = run(&mut world, seed).and_then(|()| silent_hosts_are_reached(&mut world));
        for (at, line) in world.trace.iter().filter(|_| shown.is_some()) {
            println!("{:>6}.{:03} {line}", at / MS, at % MS / 1000);
        }
        if let Err(violation) = verdict {
            let faults =
                world.plan.faults.iter().map(|one| (one.kind, one.host, one.end.is_some()));
            let (Plan { layout, arbitration, .. }, faults) =
                (&world.plan, faults.collect::<Vec<_>>());
            println!(
                "{class:?} seed {seed}: {violation} ({layout:?}, {arbitration:?}, {faults:?})"
            );
            assert!(std::env::var_os("SLUICE_SIM_FAIL_FAST").is_none(), "later seeds were not run");
            violations += 1;
        }
    }
    println!("{class:?}: {violations} violations in {} seeds", seeds.len());
    assert_eq!(violations, 0, "`./scripts/sim --failover --seed SEED` shows what happened");
}

#[test]
fn no_loss_of_links_and_no_restart_makes_a_second_forwarder() {
    run_seeds(Class::Links, 2, |world, _| {
        world.run_until(world.plan.last_change() + world.plan.scaled(1500));
        no_two_hosts_forward_one_vlan(world)?;
        no_frame_arrives_twice(world)
    });
}

macro_rules! classes {
    ($($test:ident: $class:ident,)*) => {
        $(#[test]
        fn $test() {
            check(Class::$class);
        })*
    };
}

classes! {
    a_drain_loses_and_duplicates_nothing: Switchover,
    cluster_survives_a_process_or_heartbeat_fault: Process,
    cluster_survives_a_trunk_or_underlay_fault: Link,
    silent_vms_are_reached_when_an_underlay_returns: UnderlayReturns,
    every_drill_ends_with_a_takeover_record: Drills,
    cluster_survives_a_trunk_flap_just_after_a_drain: FlapAfterDrain,
    cluster_survives_a_trunk_flap_on_the_last_gateway: LastGateway,
    one_gateway_keeps_forwarding_when_all_lose_the_underlay: NoUnderlay,
    vlans_leave_a_gateway_without_its_controller_unless_it_is_the_last: NoController,
    cluster_survives_controller_loss_with_any_other_fault: ControllerAndOther,
    force_drained_host_does_not_forward_its_old_vlans_after_restart: Vacancy,
    two_drains_in_a_row_duplicate_nothing: TwoDrains,
    r7_rebalance_spreads_the_vlans_and_loses_and_duplicates_nothing: Rebalance,
    r7_cluster_survives_faults_during_a_rebalance: RebalanceAndOther,
    cluster_survives_any_two_faults: Two,
    cluster_survives_any_three_faults: Three,
    case_63_a_fail_over_waits_for_no_compile_on_any_host: WhileCompiling,
    cluster_survives_any_two_faults_during_config_changes: TwoAmidChanges,
    r8_a_silent_switch_port_fails_over: Silent,
    r8_idle_network_needs_a_third_trunk_to_locate_a_silent_port: SilentAndQuiet,
    r8_split_network_is_reported_and_moves_no_vlan: Misconfigured,
    r8_cluster_survives_a_silent_switch_port_with_any_other_fault: SilentAndOther,
    r8_wrong_probe_verdicts_cause_no_second_forwarder: PortsAndOther,
    r8_faults_other_than_switch_ports_withdraw_no_trunk: ProbedTwo,
    cl8_vlans_go_where_frames_pass: Port,
    cl8_cluster_survives_a_faulty_switch_port_with_other_faults: PortAndOther,
    cl8_missing_vlan_moves_while_others_change: PortAmidChanges,
    r8_vlans_leave_a_rack_without_its_uplink: Rack,
    r8_storm_control_moves_a_vlan_once_at_most: Storm,
    cluster_survives_an_event_just_after_a_repair: AfterRepair,
    an_anycast_pair_survives_any_two_faults: Anycast,
    losing_the_management_switch_costs_no_frame: NoManagement,
    fail_over_works_without_the_management_switch: NoManagementAndOther,
    forwarding_resumes_when_shared_switches_recover: Switches,
    cl2_gateway_boots_safely_from_an_empty_old_or_cloned_disk: WrongDisk,
    cl2_cluster_survives_a_stale_or_cloned_disk_with_other_faults: WrongDiskAndOther,
    fail_over_works_with_a_full_or_hung_disk: FullDisk,
    cluster_survives_a_crash_at_any_step_of_forming: Forming,
    cluster_survives_a_crash_at_any_step_of_removing_a_voter: Shrinking,
    cl3_old_members_boot_safely_next_to_a_recreated_cluster: Refounded,
    cl5_hosts_boot_safely_while_the_last_gateway_forwards_alone: Alone,
    cl4_two_gateways_without_witness_hand_over_vlans: TwoBoxes,
    cl4_two_gateways_without_witness_recover_from_any_three_faults: TwoBoxesAndThree,
    cl4_pair_that_lost_its_witness_recovers_from_any_three_faults: Degraded,
    cl5_clean_stop_hands_over_vlans_while_the_witness_is_down: WitnessDown,
    silent_underlay_moves_vlans_once_with_or_without_bfd: SilentUnderlay,
    cluster_survives_a_silent_underlay_with_other_faults: SilentUnderlayAndOther,
    vlans_leave_a_rack_without_vteps_and_stay_if_no_gateway_has_any: LostPeers,
    equally_silent_gateways_keep_their_vlans: EquallySilent,
    forged_and_replayed_claims_cost_no_frame: Forgery,
    forged_and_replayed_claims_prevent_no_recovery: ForgeryAndOther,
}
