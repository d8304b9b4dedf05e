//! XDP sockets on a veth.

use crate::kernel_devices::{account_for, send};
use crate::support::{
    Port, World, enter_new_netns, frame, frames, ip, park_until_frame, service_tagged,
};
use arrayvec::ArrayVec;
use rte_rs::{Device, DeviceConfig, DeviceSpec, LinkState, XdpMode};
use std::process::Command;

fn veth(mtu: u16, queues: u16) -> World {
    enter_new_netns();
    // Disable IPv6, or the kernel's own frames would be counted too.
    std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
    let queues = format!("numrxqueues {queues} numtxqueues {queues}");
    ip(&format!("link add v0 {queues} type veth peer name v1 {queues}"));
    World::new(mtu)
}

fn xdp(name: &str) -> DeviceSpec {
    DeviceSpec::af_xdp(name, XdpMode::Automatic).unwrap()
}

/// XDP on `v0`, and a packet socket on `v1`.
fn ends(world: &World) -> (Port, Port) {
    let (mut v0, mut v1) =
        (world.start(&xdp("v0")), world.start(&DeviceSpec::af_packet("v1").unwrap()));
    v0.wait_for(LinkState::Up);
    v1.wait_for(LinkState::Up);
    (v0, v1)
}

fn ip_link_show() -> String {
    let output = Command::new("ip").args(["-d", "link", "show", "v0"]).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn xdp_preserves_tags_and_close_restores_interface() {
    let world = veth(3000, 1);
    for _ in 0..2 {
        let (mut v0, mut v1) = ends(&world);
        assert!(
            ip_link_show().contains("prog/xdp") && ip_link_show().contains("promiscuity 1"),
            "{}",
            ip_link_show()
        );
        // Send enough frames to reuse every UMEM chunk.
        for frames in [frames(3000), service_tagged(3000)].iter().cycle().take(250) {
            world.cross(&mut v0, &mut v1, frames);
            world.cross(&mut v1, &mut v0, frames);
        }
        v0.close();
        v1.close();
        assert!(
            !ip_link_show().contains("xdp") && ip_link_show().contains("promiscuity 0"),
            "{}",
            ip_link_show()
        );
        assert_eq!(world.pool.available(), world.pool.capacity());
    }
}

#[test]
fn frame_ends_a_park_on_xdp_sockets() {
    let world = veth(1500, 3);
    let (mut v0, mut v1) = ends(&world);
    park_until_frame(&world, &mut v1, &mut v0, &frame(60, &[]));
}

#[test]
fn forced_copy_mode_carries_frames() {
    let world = veth(1500, 1);
    let mut v0 = world.start(&DeviceSpec::af_xdp("v0", XdpMode::Copy).unwrap());
    let mut v1 = world.start(&DeviceSpec::af_packet("v1").unwrap());
    v0.wait_for(LinkState::Up);
    v1.wait_for(LinkState::Up);
    world.cross(&mut v0, &mut v1, &frames(1500));
    world.cross(&mut v1, &mut v0, &frames(1500));
}

#[test]
fn one_worker_receives_from_all_kernel_queues() {
    let world = veth(1500, 3);
    let mut v0 = world.start(&xdp("v0"));
    let mut v1 = Device::plug(&world.eal, &xdp("v1")).unwrap();
    let config = DeviceConfig { queues: 4, ..DeviceConfig::bridge(1500) };
    let mut queues = v1.start(&config, &world.pool).unwrap();
    v0.wait_for(LinkState::Up);

    assert_eq!(queues.transmit.len(), 3);
    for queue in &mut queues.transmit {
        world.cross_queues(queue, &mut v0.rx, &frames(1500));
    }
}

#[test]
fn frames_that_overflow_the_ring_are_counted() {
    let world = veth(1500, 1);
    let (mut v0, mut v1) = ends(&world);
    for _ in 0..100 {
        send(&world, &mut v1, &vec![frame(64, &[]); 20]);
    }
    let sent = v1.device.statistics().unwrap().sent_frames;
    assert!((1024..2000).contains(&account_for(&mut v0, sent).len()));
}

#[test]
fn xdp_link_state_follows_kernel_and_no_frame_is_queued_while_down() {
    let world = veth(1500, 1);
    let (mut v0, mut v1) = ends(&world);
    v0.device.set_link_down().unwrap();
    v1.wait_for(LinkState::Down);
    assert_eq!(
        v0.tx.transmit(&mut ArrayVec::from([world.pool.frame(&frame(99, &[])).unwrap()])),
        0
    );
    v0.device.set_link_up().unwrap();
    v0.wait_for(LinkState::Up);
    v1.wait_for(LinkState::Up);
    world.cross(&mut v0, &mut v1, &frames(1500));
    world.cross(&mut v1, &mut v0, &frames(1500));

    ip("link set v1 down");
    v0.wait_for(LinkState::Down);
    ip("link del v1");
    v0.wait_for(LinkState::Removed);
}

#[test]
fn interface_with_existing_xdp_program_is_rejected_with_remedy() {
    let world = veth(1500, 1);
    let _first = world.start(&xdp("v0"));
    let mut second = Device::plug(&world.eal, &xdp("v0")).unwrap();
    let error = second.start(&DeviceConfig::bridge(1500), &world.pool).unwrap_err().to_string();
    assert!(error.contains("v0") && error.contains("another XDP program"), "{error}");
}

#[test]
fn xdp_on_jumbo_interface_is_rejected_with_mtu_and_remedy() {
    let world = veth(1500, 1);
    ip("link set v0 mtu 9000");
    ip("link set v1 mtu 9000");
    let mut device = Device::plug(&world.eal, &xdp("v0")).unwrap();
    let error = device.start(&DeviceConfig::bridge(1500), &world.pool).unwrap_err().to_string();
    assert!(error.contains("MTU is 9000") && error.contains("ip link set v0 mtu 1500"), "{error}");
}
