//! Devices with a kernel interface behind them: a packet socket on a veth, and a tap.

use crate::support::{
    PATIENCE, Port, World, enter_new_netns, frame, frames, ip, ip_fragment, service_tagged,
};
use arrayvec::ArrayVec;
use rte_rs::{BURST, Device, DeviceConfig, DeviceError, DeviceSpec, LinkState, MacSource, Mbuf};
use std::time::Instant;

fn veth(world_mtu: u16) -> (World, DeviceSpec, DeviceSpec) {
    enter_new_netns();
    // The kernel's own frames would be counted as well.
    std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
    ip("link add v0 type veth peer name v1");
    let world = World::new(world_mtu);
    let spec = |name| DeviceSpec::af_packet(name).unwrap();
    (world, spec("v0"), spec("v1"))
}

#[test]
fn a_tagged_frame_crosses_a_veth_pair_unchanged() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    world.cross(&mut v0, &mut v1, &frames(1500));
    world.cross(&mut v1, &mut v0, &frames(1500));

    v0.close();
    v1.close();
    assert_eq!(world.pool.available(), world.pool.capacity());
}

#[test]
fn a_service_tag_keeps_its_tpid() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    world.cross(&mut v0, &mut v1, &service_tagged(1500));
}

/// Sends `frames` in one burst, which has to be taken whole.
#[track_caller]
pub(crate) fn send(world: &World, by: &mut Port, frames: &[Vec<u8>]) {
    let mut burst: ArrayVec<Mbuf, BURST> =
        frames.iter().map(|frame| world.pool.frame(frame).unwrap()).collect();
    assert_eq!(by.tx.transmit(&mut burst), frames.len());
}

/// Receives until `sent` frames are accounted for, and returns those that were not missed.
#[track_caller]
pub(crate) fn account_for(port: &mut Port, sent: u64) -> Vec<Vec<u8>> {
    let (mut received, deadline) = (Vec::new(), Instant::now() + PATIENCE);
    loop {
        let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
        port.rx.receive(&mut burst);
        received.extend(burst.iter().map(|frame| frame.bytes().to_vec()));
        let counted = port.device.statistics().unwrap();
        if counted.received_frames + counted.missed_frames + counted.receive_errors == sent {
            return received;
        }
        assert!(Instant::now() < deadline, "of {sent}: {counted:?}");
    }
}

#[test]
fn frames_that_overflow_the_socket_are_counted_and_the_others_keep_their_order() {
    let (world, v0, v1) = veth(9000);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    let mut sent = 0;

    // Short frames fill the ring first, and long ones the socket's buffer.
    for octets in [64, 9000] {
        let numbered = |number: u16| [frame(octets, &[]), number.to_be_bytes().to_vec()].concat();
        let frames: Vec<_> = (0..1500).map(numbered).collect();
        frames.chunks(BURST).for_each(|burst| send(&world, &mut v0, burst));
        sent += 1500;

        let received = account_for(&mut v1, sent);
        assert!((1..1500).contains(&received.len()), "{}", received.len());
        assert!(frames.starts_with(&received));
    }
    assert_eq!(v1.device.statistics().unwrap().receive_errors, 0);
}

#[test]
fn frames_that_overflow_a_tap_are_counted() {
    let (world, ..) = veth(1500);
    let mut tap = world.start(&DeviceSpec::tap("t0", "t0", MacSource::Random).unwrap());
    let mut kernel = world.start(&DeviceSpec::af_packet("t0").unwrap());
    tap.wait_for(LinkState::Up);

    for _ in 0..50 {
        send(&world, &mut kernel, &vec![frame(64, &[]); BURST]);
    }

    assert!(tap.device.statistics().unwrap().missed_frames > 0);
}

#[test]
fn a_frame_that_the_far_end_refuses_is_counted_and_holds_up_no_other() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    ip("link set v1 mtu 1000");
    v0.wait_for(LinkState::Up);
    let [long, short] = [1514, 64].map(|octets| frame(octets, &[]));

    send(&world, &mut v0, &[long.clone(), short.clone(), long, short.clone()]);

    assert_eq!(account_for(&mut v1, 2), [short.clone(), short]);
    let counted = v0.device.statistics().unwrap();
    assert_eq!((counted.sent_frames, counted.transmit_errors), (2, 2));
}

#[test]
fn a_frame_that_is_longer_than_a_buffer_is_counted_and_not_cut_off() {
    let (world, v0, v1) = veth(1500);
    ip("link set v0 mtu 9000");
    ip("link set v1 mtu 9000");
    let mut v0 = world.start(&v0);
    let _v1 = world.start(&v1);
    v0.wait_for(LinkState::Up);
    ip("address add 10.0.0.1/24 dev v1");
    ip("neighbour add 10.0.0.2 lladdr 02:00:00:00:00:02 dev v1");
    let socket = std::net::UdpSocket::bind("10.0.0.1:0").unwrap();

    for len in [8000, 100] {
        socket.send_to(&vec![0; len], "10.0.0.2:9").unwrap();
    }

    assert_eq!(account_for(&mut v0, 2).iter().map(Vec::len).collect::<Vec<_>>(), [142]);
    assert_eq!(v0.device.statistics().unwrap().receive_errors, 1);
}

#[test]
fn what_the_hosts_own_stack_sends_is_not_taken_for_received() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    ip("address add 10.0.0.1/24 dev v0");
    ip("neighbour add 10.0.0.2 lladdr 02:00:00:00:00:02 dev v0");

    std::net::UdpSocket::bind("10.0.0.1:0").unwrap().send_to(b"out", "10.0.0.2:9").unwrap();

    assert_eq!(account_for(&mut v1, 1).len(), 1);
    assert_eq!(v0.rx.receive(&mut ArrayVec::<Mbuf, BURST>::new()), 0);
}

#[test]
fn an_interface_that_is_made_again_with_its_index_is_reported_as_removed() {
    let (world, ..) = veth(1500);
    ip("link add a0 index 70 type veth peer name a1");
    let port = world.start(&DeviceSpec::af_packet("a0").unwrap());

    ip("link del a0");
    ip("link add a0 index 70 up type veth peer name a1");

    assert_eq!(port.device.link(), LinkState::Removed);
}

#[test]
fn jumbo_frames_cross_a_veth_pair_unchanged() {
    let (world, v0, v1) = veth(9600);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    world.cross(&mut v0, &mut v1, &frames(9600));
}

#[test]
fn fragments_of_an_ip_packet_cross_one_by_one_and_are_not_put_together() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    world.cross(&mut v0, &mut v1, &[ip_fragment(0, true), ip_fragment(1480, false)]);
    world.cross(&mut v0, &mut v1, &[ip_fragment(1480, true)]);
}

#[test]
fn the_link_follows_the_kernel_interface() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    ip("link set v1 down");
    v0.wait_for(LinkState::Down);
    ip("link set v1 up");
    v0.wait_for(LinkState::Up);
    ip("link set v0 down");
    v0.wait_for(LinkState::Down);
    v1.wait_for(LinkState::Down);
}

#[test]
fn the_other_end_loses_the_carrier_and_gets_it_back() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    v0.device.set_link_down().unwrap();
    v1.wait_for(LinkState::Down);
    v0.device.set_link_up().unwrap();
    v1.wait_for(LinkState::Up);
    world.cross(&mut v0, &mut v1, &frames(1500));
    world.cross(&mut v1, &mut v0, &frames(1500));
}

#[test]
fn an_interface_removed_while_it_is_polled_is_reported_and_nothing_crashes() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    world.cross(&mut v0, &mut v1, &frames(1500));

    ip("link del v0");

    v0.wait_for(LinkState::Removed);
    v1.wait_for(LinkState::Removed);
    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    for _ in 0..2000 {
        v0.rx.receive(&mut burst);
        burst.clear();
        burst.push(world.pool.frame(&frame(64, &[])).unwrap());
        v0.tx.transmit(&mut burst);
    }
    burst.clear();
    v0.close();
    v1.close();
    assert_eq!(world.pool.available(), world.pool.capacity());
}

#[test]
fn an_interface_that_came_back_can_be_plugged_again() {
    let (world, v0, v1) = veth(1500);
    let port = world.start(&v0);
    ip("link del v0");
    port.close();

    ip("link add v0 type veth peer name v1");
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    world.cross(&mut v0, &mut v1, &frames(1500));
}

#[test]
fn a_tap_interface_exchanges_frames_with_the_kernel_unchanged() {
    enter_new_netns();
    let world = World::new(1500);
    let mac = MacSource::Given([0x02, 0, 0, 0, 0, 0x77]);
    let mut tap = world.start(&DeviceSpec::tap("t0", "t0", mac).unwrap());
    tap.wait_for(LinkState::Up);
    assert_eq!(tap.device.info().mac, [0x02, 0, 0, 0, 0, 0x77]);
    // The kernel's end of the tap interface, opened like any other interface.
    let mut kernel = world.start(&DeviceSpec::af_packet("t0").unwrap());

    world.cross(&mut tap, &mut kernel, &frames(1500));
    world.cross(&mut kernel, &mut tap, &frames(1500));
    world.cross(&mut kernel, &mut tap, &service_tagged(1500));
    world.cross(&mut tap, &mut kernel, &service_tagged(1500));

    kernel.close();
    tap.close();
    ip("tuntap add t0 mode tap"); // the name is free: the interface went with the device
}

#[test]
fn a_tap_interface_has_the_address_that_its_device_is_given_while_it_runs() {
    enter_new_netns();
    let world = World::new(1500);
    let mut tap = world.start(&DeviceSpec::tap("t0", "t0", MacSource::Random).unwrap());
    tap.wait_for(LinkState::Up);
    let mac = [0x02, 0, 0, 0, 0, 0x78];

    tap.device.set_mac(mac).unwrap();

    assert_eq!(tap.device.info().mac, mac);
    let kernel = std::process::Command::new("ip").args(["link", "show", "t0"]).output().unwrap();
    let text = String::from_utf8(kernel.stdout).unwrap();
    assert!(text.contains("link/ether 02:00:00:00:00:78"), "{text}");
    assert!(tap.device.set_mac([0xff; 6]).is_err());
}

#[test]
fn a_jumbo_tap_interface_is_refused_because_its_driver_would_block_on_long_frames() {
    enter_new_netns();
    let world = World::new(9000);
    let spec = DeviceSpec::tap("t0", "t0", MacSource::Random).unwrap();
    let mut device = Device::plug(&world.eal, &spec).unwrap();

    let error = device.start(&DeviceConfig::bridge(9000), &world.pool).unwrap_err();

    assert!(matches!(error, DeviceError::MtuAbove { mtu: 9000, .. }), "{error}");
}

#[test]
fn a_tap_interface_that_is_deleted_is_reported() {
    enter_new_netns();
    let world = World::new(1500);
    let mut tap = world.start(&DeviceSpec::tap("t0", "t0", MacSource::Random).unwrap());
    tap.wait_for(LinkState::Up);

    ip("link del t0");

    tap.wait_for(LinkState::Removed);
    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    for _ in 0..100 {
        tap.rx.receive(&mut burst);
        burst.clear();
        burst.push(world.pool.frame(&frame(64, &[])).unwrap());
        tap.tx.transmit(&mut burst);
    }
    burst.clear();
    tap.close();
}
