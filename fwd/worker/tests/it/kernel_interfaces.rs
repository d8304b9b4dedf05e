//! Workers on kernel interfaces that come and go, and that they can park on.

use crate::support::{FarEnd, Gateway, INTERFACES, TestEnv, UP0, VM1, VM2, frame};
use fwd_worker::Sharing;
use nix::sched::{CloneFlags, unshare};
use rte_rs::{DeviceSpec, LinkState};
use std::process::Command;
use std::time::Duration;

#[track_caller]
fn ip(words: &str) {
    let output = Command::new("ip").args(words.split_whitespace()).output().unwrap();
    assert!(output.status.success(), "ip {words}: {}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn removed_kernel_interface_is_reported_and_others_keep_forwarding() {
    unshare(CloneFlags::CLONE_NEWNET).expect("tests of kernel interfaces run as root");
    ip("link add up0 type veth peer name far0");
    let env = TestEnv::new();
    let veth = |name| DeviceSpec::af_packet(name).unwrap();
    let near = vec![env.start(&veth("up0")), env.near("vm1"), env.near("vm2")];
    let (_far_up0, _queues) = env.start(&veth("far0"));
    let (mut vm1, mut vm2) = (env.far("vm1"), env.far("vm2"));
    let mut gateway = Gateway::start(&env, 1, Sharing::Shared, near);
    gateway.wait_for_link(UP0, LinkState::Up);
    gateway.wait_for_link(VM1, LinkState::Up);
    gateway.wait(|_| vm1.is_ready());
    gateway.wait(|_| vm2.is_ready());

    ip("link del up0");

    gateway.wait_for_link(UP0, LinkState::Removed);
    for serial in 0..1000 {
        vm1.send(&frame(0xff, 2, None, serial));
        vm2.expect(&frame(0xff, 2, None, serial));
    }
    assert_eq!(gateway.counters().accounting().difference(), 0);
}

/// Starts two workers on veth pairs. Frames from `up0` to `vm1` are handed over.
fn parking_gateway() -> (TestEnv, Gateway, [FarEnd; 3]) {
    unshare(CloneFlags::CLONE_NEWNET).expect("tests of kernel interfaces run as root");
    for name in INTERFACES {
        ip(&format!("link add {name} type veth peer name far-{name}"));
        // Without an address, the kernel sends nothing.
        ip(&format!("link set {name} addrgenmode none"));
        ip(&format!("link set far-{name} addrgenmode none"));
    }
    let env = TestEnv::new();
    let veth = |name: &str| DeviceSpec::af_packet(name).unwrap();
    let near = INTERFACES.map(|name| env.start(&veth(name)));
    let far = INTERFACES.map(|name| env.far_on(&veth(&format!("far-{name}"))));
    let mut gateway = Gateway::start(&env, 2, Sharing::Shared, near.into());
    for interface in [UP0, VM1, VM2] {
        gateway.wait_for_link(interface, LinkState::Up);
    }
    (env, gateway, far)
}

/// Waits for 100 ms in which no worker wakes more often than its parks time out.
#[track_caller]
fn wait_until_parked(gateway: &mut Gateway) {
    // The limit is on samples and not on time, because a stall of the machine spoils a sample.
    let is_parked = (0..200).any(|_| {
        gateway.poll();
        let sleeps = || gateway.workers.iter().map(|one| one.observe().sleeps).sum::<u64>();
        let before = sleeps();
        std::thread::sleep(Duration::from_millis(100));
        (2..=16).contains(&(sleeps() - before))
    });
    assert!(is_parked, "the workers keep waking");
}

#[test]
fn idle_workers_park_even_if_an_interface_is_down() {
    let (_env, mut gateway, _far) = parking_gateway();
    wait_until_parked(&mut gateway);

    ip("link set vm2 down");

    wait_until_parked(&mut gateway);
}

#[test]
fn parked_workers_forward_frames_and_pass_marks() {
    let (_env, mut gateway, [mut up0, mut vm1, _vm2]) = parking_gateway();
    let monitor = gateway.workers[1].monitor();
    wait_until_parked(&mut gateway);

    up0.send(&frame(0xff, 1, Some(10), 0));
    vm1.expect(&frame(0xff, 1, None, 0));
    wait_until_parked(&mut gateway);
    let mark = monitor.mark();
    gateway.wait(|_| monitor.progress().is_past(mark));
}
