//! One test for each class of faults.
//!
//! `SLUICE_SIM_SEEDS` and `SLUICE_SIM_FROM` choose the seeds. `SLUICE_SIM_SEED` runs one, and prints its trace.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::checks::judge;
use crate::faults::{Class, Plan};
use crate::status::{conflicts_are_named, status_follows_the_frames};
use crate::support::{MS, Random};
use crate::world::World;

/// Seeds that reach a rare order of events. Every run includes them.
const RARE: [(Class, u64); 5] = [
    (Class::WitnessDown, 224),
    (Class::Shrinking, 9),
    (Class::TwoBoxesAndThree, 50),
    (Class::Degraded, 2),
    (Class::Degraded, 42),
];

fn check(class: Class) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect(name));
    let (shown, from) = (number("SLUICE_SIM_SEED"), number("SLUICE_SIM_FROM").unwrap_or(0));
    let rare = RARE.into_iter().filter(|(of, _)| *of == class).map(|(_, seed)| seed);
    let usual = match class {
        _ if class.has_probes() => 2,
        _ if class.is_about_leases() => 6,
        _ => 3,
    };
    let count = number("SLUICE_SIM_SEEDS").unwrap_or(usual);
    let seeds: BTreeSet<u64> = match shown {
        Some(seed) => [seed].into(),
        None => (from..from + count).chain(rare).collect(),
    };
    let mut violations = 0;
    for &seed in &seeds {
        let mut random = Random::new(seed << 8 | class as u64);
        let mut world = World::new(Plan::new(class, seed, &mut random), random);
        let verdict = judge(&mut world)
            .and_then(|()| status_follows_the_frames(&mut world))
            .and_then(|()| conflicts_are_named(&world));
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
            violations += 1;
        }
    }
    println!("{class:?}: {violations} violations in {} seeds", seeds.len());
    assert_eq!(violations, 0, "`./scripts/sim --failover --seed SEED` shows what happened");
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
    a_process_or_its_heartbeats_may_fail: Process,
    a_trunk_or_the_underlay_may_fail: Link,
    silent_vms_are_reached_when_an_underlay_returns: UnderlayReturns,
    every_drill_ends_with_a_takeover_record: Drills,
    a_trunk_may_flap_just_after_a_drain: FlapAfterDrain,
    the_trunk_of_the_last_gateway_may_flap: LastGateway,
    one_gateway_goes_on_when_all_have_lost_the_underlay: NoUnderlay,
    vlans_leave_a_gateway_without_its_controller_unless_it_is_the_last: NoController,
    a_controller_may_fail_with_any_fault: ControllerAndOther,
    a_host_whose_vlans_were_nobodys_restarts_without_them: Vacancy,
    two_drains_in_a_row_duplicate_nothing: TwoDrains,
    any_two_faults_may_come_at_once: Two,
    any_three_faults_may_come_at_once: Three,
    case_63_a_fail_over_waits_for_no_compile_on_any_host: WhileCompiling,
    any_two_faults_may_come_amid_changes: TwoAmidChanges,
    r8_a_silent_switch_port_fails_over: Silent,
    r8_in_a_quiet_network_only_a_third_trunk_decides: SilentAndQuiet,
    r8_a_missing_vlan_or_a_split_network_is_named_and_moves_nothing: Misconfigured,
    r8_a_silent_switch_port_may_come_with_any_fault: SilentAndOther,
    r8_wrong_verdicts_make_no_second_forwarder: PortsAndOther,
    r8_other_faults_withdraw_no_trunk: ProbedTwo,
    an_anycast_pair_survives_any_two_faults: Anycast,
    losing_the_management_switch_costs_no_frame: NoManagement,
    fail_over_works_without_the_management_switch: NoManagementAndOther,
    forwarding_returns_with_the_shared_switches: Switches,
    c2_a_gateway_may_boot_from_any_disk: WrongDisk,
    c2_a_wrong_disk_may_come_with_other_faults: WrongDiskAndOther,
    fail_over_works_with_a_full_or_hung_disk: FullDisk,
    a_host_may_crash_at_any_step_of_forming_a_cluster: Forming,
    a_host_may_crash_at_any_step_of_shrinking_a_cluster: Shrinking,
    c3_lost_hosts_may_boot_beside_a_refounded_cluster: Refounded,
    c5_a_survivor_forwards_alone_and_the_others_may_boot: Alone,
    c4_two_boxes_hand_their_vlans_over: TwoBoxes,
    c4_two_boxes_recover_from_any_three_faults: TwoBoxesAndThree,
    c4_a_degraded_pair_recovers_from_any_three_faults: Degraded,
    c5_an_orderly_stop_needs_no_witness: WitnessDown,
    forged_and_replayed_claims_cost_no_frame: Forgery,
    forged_and_replayed_claims_prevent_no_recovery: ForgeryAndOther,
}

#[test]
fn every_planted_bug_still_fits_the_source() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    for entry in fs::read_dir(root.join("tests/planted")).unwrap() {
        let path = entry.unwrap().path();
        let patch = fs::read_to_string(&path).unwrap();
        let file = patch.lines().find_map(|line| line.strip_prefix("--- a/")).unwrap();
        let hunk = patch.lines().skip_while(|line| !line.starts_with("@@"));
        let before: Vec<&str> = hunk.filter_map(|line| line.strip_prefix([' ', '-'])).collect();
        let source = fs::read_to_string(root.join("../..").join(file)).unwrap();
        assert!(source.contains(&before.join("\n")), "{} needs an update", path.display());
    }
}
