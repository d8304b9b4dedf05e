//! Forwarding tests through complete DPDK workers.

use crate::support::{FarEnd, Gateway, TestEnv, UP0, VM1, VM2, frame};
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::{BridgePortId, Fid};
use fwd::counters::PortSlot;
use fwd_worker::Sharing;
use rte_rs::LinkState;

/// Sends frames so that both MACs are learned, the trunk's in VID 10.
#[track_caller]
fn learn_macs(gateway: &mut Gateway, [up0, vm1, vm2]: &mut [FarEnd; 3]) {
    up0.send(&frame(0xff, 1, Some(10), 0));
    vm1.expect(&frame(0xff, 1, None, 0));
    vm2.expect(&frame(0xff, 1, None, 0));
    gateway.wait(|gateway| gateway.learner.statistics().entries >= 1);
    vm1.send(&frame(1, 2, None, 0));
    up0.expect(&frame(1, 2, Some(10), 0));
    gateway.wait(|gateway| gateway.learner.statistics().entries >= 2);
}

#[track_caller]
fn check_both_directions(workers: usize) {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, workers, Sharing::Shared);
    let before = env.pool.available();
    learn_macs(&mut gateway, &mut far);
    let [up0, vm1, vm2] = &mut far;

    for serial in 1..200 {
        up0.send(&frame(2, 1, Some(10), serial));
        vm1.expect(&frame(2, 1, None, serial));
        vm1.send(&frame(1, 2, None, serial));
        up0.expect(&frame(1, 2, Some(10), serial));
    }

    assert_eq!(vm2.receive(), Vec::<Vec<u8>>::new(), "known unicast goes to one port");
    let stopped = gateway.stop();
    assert_eq!(stopped.len(), workers);
    assert!(stopped.iter().all(|worker| worker.observation.hand_over_lost == 0));
    let accounting = gateway.counters().accounting();
    assert_eq!((accounting.difference(), accounting.received), (0, 400));
    assert_eq!(accounting.sent, 400 + 1, "the broadcast went to two ports");
    assert!(env.pool.available() >= before, "no buffer is lost");
    drop(stopped);
}

#[test]
fn frames_cross_between_a_trunk_and_an_access_port_with_their_tag_changed() {
    check_both_directions(1);
}

#[test]
fn workers_hand_frames_to_the_owner_of_a_single_tx_queue() {
    check_both_directions(2);
}

#[test]
fn three_workers_on_three_devices_forward_in_both_directions() {
    check_both_directions(3);
}

#[test]
fn frames_for_a_down_link_count_as_tx_link_down() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    learn_macs(&mut gateway, &mut far);
    let [mut up0, vm1, _vm2] = far;

    drop(vm1);
    gateway.wait_for_link(VM1, LinkState::Down);
    for serial in 0..50 {
        up0.send(&frame(2, 1, Some(10), serial));
    }

    gateway.wait(|gateway| gateway.dropped(DropReason::TxLinkDown) == 50);
    assert_eq!(gateway.counters().accounting().difference(), 0);
}

#[test]
fn access_port_frames_wait_for_link_up_and_trunk_frames_are_dropped() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    let [up0, vm1, vm2] = &mut far;
    gateway.publish_with_links_down(&["up0", "vm1"]);
    gateway.wait(|gateway| gateway.publisher.is_quiescent());

    // Counters appear at the end of an iteration, which has polled every queue.
    up0.send(&frame(0xff, 1, Some(10), 0));
    gateway.wait(|gateway| gateway.dropped(DropReason::RxLinkDown) == 1);
    vm1.send(&frame(0xff, 2, None, 0));
    for serial in 1..3 {
        up0.send(&frame(0xff, 1, Some(10), serial));
        gateway.wait(|gateway| gateway.dropped(DropReason::RxLinkDown) > u64::from(serial));
    }
    gateway.republish();
    gateway.wait(|gateway| gateway.publisher.is_quiescent());

    up0.expect(&frame(0xff, 2, Some(10), 0));
    vm2.expect(&frame(0xff, 2, None, 0));
    gateway.wait(|gateway| gateway.learner.statistics().entries == 1);
    gateway.stop();
    let accounting = gateway.counters().accounting();
    assert_eq!((accounting.received, accounting.dropped, accounting.difference()), (4, 3, 0));
}

#[test]
fn full_device_drops_frames_without_blocking_the_worker() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    learn_macs(&mut gateway, &mut far);
    let [up0, vm1, _] = &mut far;

    // The test does not receive on vm1, whose ring holds 512 frames.
    for serial in 0..3000 {
        up0.send(&frame(2, 1, Some(10), serial));
    }

    gateway.wait(|gateway| gateway.counters().accounting().received >= 3002);
    assert!(gateway.dropped(DropReason::TxFull) > 1000);
    assert_eq!(gateway.counters().accounting().difference(), 0);
    while !vm1.receive().is_empty() {}
    vm1.send(&frame(1, 2, None, 7));
    up0.expect(&frame(1, 2, Some(10), 7));
}

#[test]
fn frames_of_the_control_plane_leave_unchanged_and_are_accounted_for() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 2, Sharing::Shared);
    let lldp = [&[0x01, 0x80, 0xc2, 0, 0, 0x0e][..], &[0x5a; 80]].concat();

    for worker in &mut gateway.workers {
        let mut originator = worker.take_originator().unwrap();
        assert!(worker.take_originator().is_none());
        for interface in [UP0, VM1, VM2] {
            originator.send(interface, PortSlot::UNATTRIBUTED, &lldp).unwrap();
        }
    }

    for one in &mut far {
        one.expect(&lldp);
        one.expect(&lldp);
    }
    gateway.stop();
    let accounting = gateway.counters().accounting();
    assert_eq!((accounting.originated, accounting.sent, accounting.difference()), (6, 6, 0));
}

#[test]
fn injected_frame_gets_the_tags_of_its_bridge_port() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    let mut originator = gateway.workers[0].take_originator().unwrap();
    // The only bridge has fid 1, and its bridge ports are numbered 1 to 3.
    for bridge_port in 1..=3 {
        originator.inject(Fid(1), BridgePortId(bridge_port), &frame(2, 1, None, 7)).unwrap();
    }
    originator.inject(Fid(1), BridgePortId(9), &frame(2, 1, None, 8)).unwrap();

    let [up0, vm1, vm2] = &mut far;
    up0.expect(&frame(2, 1, Some(10), 7));
    vm1.expect(&frame(2, 1, None, 7));
    vm2.expect(&frame(2, 1, None, 7));
    gateway.wait(|gateway| gateway.dropped(DropReason::NoDestination) == 1);
    gateway.stop();
    let accounting = gateway.counters().accounting();
    assert_eq!((accounting.originated, accounting.sent, accounting.difference()), (4, 3, 0));
}

#[test]
fn control_frames_reach_the_control_plane() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    let lldp =
        [&[0x01, 0x80, 0xc2, 0, 0, 0x0e, 2, 0, 0, 0, 0, 1, 0x88, 0xcc][..], &[0; 50]].concat();

    far[0].send(&lldp);

    gateway.wait(|gateway| !gateway.punts[0].is_empty());
    let punt = gateway.punts[0].pop().unwrap();
    assert_eq!((&punt.bytes[..], punt.interface), (&lldp[..], UP0));
}

#[test]
fn no_frame_is_lost_while_images_change() {
    let env = TestEnv::new();
    let (mut gateway, mut far) = Gateway::with_links(&env, 1, Sharing::Shared);
    learn_macs(&mut gateway, &mut far);
    let [up0, vm1, _] = &mut far;

    for serial in 1..500 {
        gateway.republish();
        up0.send(&frame(2, 1, Some(10), serial));
        vm1.expect(&frame(2, 1, None, serial));
        gateway.poll();
    }

    gateway.wait(|gateway| gateway.publisher.is_quiescent());
    assert_eq!(gateway.counters().accounting().dropped, 0);
}
