//! The control socket of a kernel interface.

use crate::kernel_devices::{account_for, send};
use crate::support::{Port, World, enter_new_netns, frame, ip, park_until_frame};
use etherparse::{Icmpv6Type, PacketBuilder};
use rte_rs::{BURST, DeviceSpec, LinkState};

const UNICAST: [u8; 6] = [2; 6];
const BROADCAST: [u8; 6] = [0xff; 6];
const SOLICITED: [u8; 6] = [0x33, 0x33, 0xff, 0, 0, 1];

fn cable() -> (World, Port, Port) {
    enter_new_netns();
    std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
    ip("link add v0 type veth peer name v1");
    let world = World::new(1500);
    let [mut v0, v1] = ["v0", "v1"].map(|name| world.start(&DeviceSpec::af_packet(name).unwrap()));
    v0.wait_for(LinkState::Up);
    (world, v0, v1)
}

fn ethernet(to: [u8; 6], ether_type: u16) -> Vec<u8> {
    [&to[..], &[4; 6], &ether_type.to_be_bytes(), &[0; 46]].concat()
}

fn tagged(frame: &[u8]) -> Vec<u8> {
    [&frame[..12], &[0x81, 0, 0, 7], &frame[12..]].concat()
}

/// A BFD packet to this port over IPv4, and one over IPv6.
fn udp(port: u16) -> [Vec<u8>; 2] {
    let start = || PacketBuilder::ethernet2([4; 6], UNICAST);
    [false, true].map(|is_v6| {
        let ip = if is_v6 {
            start().ipv6([1; 16], [2; 16], 255)
        } else {
            start().ipv4([10, 0, 0, 1], [10, 0, 0, 2], 255)
        };
        let (mut frame, packet) = (Vec::new(), [&[0x20, 0xc0, 3, 24][..], &[0; 20]].concat());
        ip.udp(49152, port).write(&mut frame, &packet).unwrap();
        frame
    })
}

fn icmpv6(to: [u8; 6], type_u8: u8) -> Vec<u8> {
    let (mut frame, kind) =
        (Vec::new(), Icmpv6Type::Unknown { type_u8, code_u8: 0, bytes5to8: [0; 4] });
    let packet = PacketBuilder::ethernet2([4; 6], to).ipv6([1; 16], [2; 16], 255).icmpv6(kind);
    packet.write(&mut frame, &[0; 16]).unwrap();
    frame
}

fn control_frames() -> Vec<Vec<u8>> {
    let mut frames = vec![
        ethernet([1, 0x80, 0xc2, 0, 0, 2], 0x8809),
        ethernet([1, 0x80, 0xc2, 0, 0, 0], 38),
        ethernet([1, 0x80, 0xc2, 0, 0, 8], 38),
        ethernet([1, 0, 0x0c, 0xcc, 0xcc, 0xcd], 50),
        ethernet(UNICAST, 0x0806),
        icmpv6(UNICAST, 135),
        icmpv6(UNICAST, 136),
    ];
    frames.extend([udp(3784), udp(4784)].concat());
    frames.extend(frames.clone().iter().map(|frame| tagged(frame)));
    frames.extend([ethernet(BROADCAST, 0x0806), icmpv6(SOLICITED, 135)]);
    frames
}

/// Frames that differ from a control frame in one field.
fn similar_data() -> Vec<Vec<u8>> {
    let changed = |at: usize, value| {
        let [mut frame, _] = udp(3784);
        frame[at] = value;
        frame
    };
    let mut frames = vec![
        ethernet([1, 0x80, 0xc2, 0, 0, 2], 0x8808),
        ethernet([3, 0x80, 0xc2, 0, 0, 0], 38),
        tagged(&ethernet(BROADCAST, 0x0806)),
        tagged(&icmpv6(SOLICITED, 135)),
        icmpv6(UNICAST, 128),
        // IP options, a later fragment, and TCP.
        changed(14, 0x46),
        changed(21, 1),
        changed(23, 6),
        // Not BFD, but for the port.
        changed(42, 0),
        changed(45, 0),
    ];
    frames.extend(udp(3785));
    frames
}

fn interleaved() -> Vec<Vec<u8>> {
    let pairs = control_frames().into_iter().zip(similar_data().into_iter().cycle());
    pairs.flat_map(<[_; 2]>::from).collect()
}

#[test]
fn control_frames_pass_a_full_data_socket_and_similar_data_does_not() {
    let (world, mut v0, mut v1) = cable();
    let (data, mixed) = (frame(64, &[]), interleaved());
    for _ in 0..20 {
        send(&world, &mut v0, &vec![data.clone(); BURST]);
    }

    send(&world, &mut v0, &mixed);

    let mut received = account_for(&mut v1, (20 * BURST + mixed.len()) as u64);
    assert!(received[2 * BURST..].iter().all(|frame| *frame == data), "control frames waited");
    received.retain(|frame| *frame != data);
    assert_eq!(received, control_frames());
}

#[test]
fn flood_of_control_frames_leaves_data_its_turns() {
    let (world, mut v0, mut v1) = cable();
    for _ in 0..20 {
        send(&world, &mut v0, &vec![ethernet(BROADCAST, 0x0806); BURST]);
    }

    send(&world, &mut v0, &[frame(64, &[])]);

    assert!(account_for(&mut v1, 20 * BURST as u64 + 1)[..=BURST].contains(&frame(64, &[])));
}

#[test]
fn without_overload_control_frames_keep_their_place_among_data() {
    let (world, mut v0, mut v1) = cable();
    let mixed = interleaved();

    send(&world, &mut v0, &mixed);

    assert_eq!(account_for(&mut v1, mixed.len() as u64), mixed);
}

#[test]
fn truncated_control_frames_arrive_once() {
    let (world, mut v0, mut v1) = cable();
    let mut sent = 0;
    for whole in control_frames() {
        // The sender pads shorter ones.
        let frames: Vec<_> = (34..=whole.len()).map(|len| whole[..len].to_vec()).collect();
        send(&world, &mut v0, &frames);
        sent += frames.len() as u64;
        assert_eq!(account_for(&mut v1, sent), frames);
    }
}

#[test]
fn control_frame_ends_a_park() {
    let (world, mut v0, mut v1) = cable();
    park_until_frame(&world, &mut v0, &mut v1, &control_frames()[0]);
}
