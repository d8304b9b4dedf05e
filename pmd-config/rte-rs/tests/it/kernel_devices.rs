//! Devices with a kernel interface behind them: a packet socket on a veth, and a tap.

use crate::support::{
    Port, TIMEOUT, World, enter_new_netns, frame, frames, ip, ip_fragment, park_until_frame,
    service_tagged,
};
use arrayvec::ArrayVec;
use rte_rs::{BURST, DeviceSpec, LinkState, MacSource, Mbuf};
use std::time::Instant;

fn veth(world_mtu: u16) -> (World, DeviceSpec, DeviceSpec) {
    enter_new_netns();
    // Disable IPv6, or the kernel's own frames would be counted too.
    std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
    ip("link add v0 type veth peer name v1");
    let world = World::new(world_mtu);
    let spec = |name| DeviceSpec::af_packet(name).unwrap();
    (world, spec("v0"), spec("v1"))
}

#[test]
fn tagged_frames_cross_veth_pair_unchanged() {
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
fn frame_that_could_hang_a_nic_is_padded() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    let short = [14, 33, 34].map(|len| frames(1500)[0][..len].to_vec());
    let mut burst: ArrayVec<_, BURST> =
        short.iter().map(|it| world.pool.frame(it).unwrap()).collect();

    v0.tx.transmit(&mut burst);

    let deadline = Instant::now() + TIMEOUT;
    while burst.len() < short.len() && Instant::now() < deadline {
        v1.rx.receive(&mut burst);
    }
    assert_eq!(burst.iter().map(Mbuf::frame_len).collect::<Vec<_>>(), [60, 60, 34]);
}

#[test]
fn frame_ends_a_park() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    park_until_frame(&world, &mut v0, &mut v1, &frame(60, &[]));
}

#[test]
fn frame_from_the_kernel_ends_a_park_on_a_tap() {
    let (world, ..) = veth(1500);
    let mut tap = world.start(&DeviceSpec::tap("t0", "t0", MacSource::Random).unwrap());
    let mut kernel = world.start(&DeviceSpec::af_packet("t0").unwrap());
    tap.wait_for(LinkState::Up);
    park_until_frame(&world, &mut kernel, &mut tap, &frame(60, &[]));
}

#[test]
fn service_tag_keeps_its_tpid() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    world.cross(&mut v0, &mut v1, &service_tagged(1500));
}

/// Sends `frames` in one burst, and asserts that all are accepted.
#[track_caller]
pub(crate) fn send(world: &World, by: &mut Port, frames: &[Vec<u8>]) {
    let mut burst: ArrayVec<Mbuf, BURST> =
        frames.iter().map(|frame| world.pool.frame(frame).unwrap()).collect();
    assert_eq!(by.tx.transmit(&mut burst), frames.len());
}

/// Receives until the received, missed and error counters add up to `sent`, and returns the received frames.
#[track_caller]
pub(crate) fn account_for(port: &mut Port, sent: u64) -> Vec<Vec<u8>> {
    let (mut received, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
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
fn socket_overflow_is_counted_and_preserves_frame_order() {
    let (world, v0, v1) = veth(9000);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);
    let mut sent = 0;

    // Short frames fill the ring first; long frames fill the socket's buffer first.
    for frame_len in [64, 9000] {
        let numbered =
            |number: u16| [frame(frame_len, &[]), number.to_be_bytes().to_vec()].concat();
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
fn frame_rejected_by_veth_peer_is_counted_and_skipped() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    ip("link set v1 mtu 1000");
    v0.wait_for(LinkState::Up);
    let [long, short] = [1514, 64].map(|frame_len| frame(frame_len, &[]));

    send(&world, &mut v0, &[long.clone(), short.clone(), long, short.clone()]);

    assert_eq!(account_for(&mut v1, 2), [short.clone(), short]);
    let counted = v0.device.statistics().unwrap();
    assert_eq!((counted.sent_frames, counted.transmit_errors), (2, 2));
}

#[test]
fn oversized_frame_is_counted_as_error_not_truncated() {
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
fn packet_socket_does_not_receive_frames_sent_by_its_own_host() {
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
fn interface_recreated_with_same_index_is_reported_removed() {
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
fn ip_fragments_are_not_reassembled() {
    let (world, v0, v1) = veth(1500);
    let (mut v0, mut v1) = (world.start(&v0), world.start(&v1));
    v0.wait_for(LinkState::Up);

    world.cross(&mut v0, &mut v1, &[ip_fragment(0, true), ip_fragment(1480, false)]);
    world.cross(&mut v0, &mut v1, &[ip_fragment(1480, true)]);
}

#[test]
fn link_state_follows_kernel_interface() {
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
fn set_link_down_and_up_toggle_peer_carrier() {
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
fn interface_removed_while_polled_is_reported_without_crash() {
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
fn recreated_interface_can_be_plugged_again() {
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
    // Open the kernel's end of the tap like any other interface.
    let mut kernel = world.start(&DeviceSpec::af_packet("t0").unwrap());

    world.cross(&mut tap, &mut kernel, &frames(1500));
    world.cross(&mut kernel, &mut tap, &frames(1500));
    world.cross(&mut kernel, &mut tap, &service_tagged(1500));
    world.cross(&mut tap, &mut kernel, &service_tagged(1500));

    kernel.close();
    tap.close();
    ip("tuntap add t0 mode tap"); // succeeds only if closing the device removed the interface
}

#[test]
fn set_mac_on_running_tap_updates_kernel_interface() {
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
fn tap_carries_and_counts_jumbo_frames() {
    enter_new_netns();
    let world = World::new(9000);
    let mut tap = world.start(&DeviceSpec::tap("t0", "t0", MacSource::Random).unwrap());
    tap.wait_for(LinkState::Up);
    let mut kernel = world.start(&DeviceSpec::af_packet("t0").unwrap());

    world.cross(&mut tap, &mut kernel, &frames(9000));
    world.cross(&mut kernel, &mut tap, &frames(9000));

    let (sent, counted) = (frames(9000).len() as u64, tap.device.statistics().unwrap());
    assert_eq!((counted.sent_frames, counted.transmit_errors), (sent, 0));
    let extended = tap.device.extended_statistics().unwrap();
    assert!(extended.iter().any(|one| (one.name.as_str(), one.value) == ("tx_good_packets", sent)));
}

#[test]
fn deleted_tap_is_reported_removed() {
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
