//! One test for each class of faults. The tests of the lease classes are in `leases`.

use crate::checks::{check_run, no_frame_arrives_twice, no_two_hosts_forward_one_vlan};
use crate::faults::Class;
use crate::seeds::run_seeds;
use crate::status::{conflicts_are_reported, status_matches_forwarding};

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
