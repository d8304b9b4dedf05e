//! Merging in a packet socket's sender, judged by the kernel's segmentation.
//!
//! Frames cross a veth and a Linux bridge, and then a veth without offloads, for which the kernel cuts super-frames.

use crate::kernel_devices::{account_for, send};
use crate::support::{
    Port, TIMEOUT, World, enter_new_netns, ip, is_linux_at_least, kernel_received,
};
use arrayvec::ArrayVec;
use nix::sys::socket::{AddressFamily, SockFlag, SockType, socket};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rte_rs::{BURST, DeviceSpec, LinkState};
use std::os::fd::AsRawFd as _;
use std::process::Command;
use std::time::Instant;

/// The MAC of the sending interface.
const OWN: [u8; 6] = [2, 0, 0, 0, 0, 9];
const TAGS: [&[u8]; 4] =
    [&[], &[0x81, 0, 0, 7], &[0x88, 0xa8, 0, 7], &[0x88, 0xa8, 0, 7, 0x81, 0, 0, 8]];

/// Turns transmit checksums on or off, and segmentation with them.
#[expect(unsafe_code, reason = "nix does not know SIOCETHTOOL")]
fn set_offloads(interface: &str, is_on: bool) {
    const ETHTOOL_STXCSUM: u32 = 0x17;
    let any = socket(AddressFamily::Inet, SockType::Datagram, SockFlag::empty(), None).unwrap();
    let mut command = [ETHTOOL_STXCSUM, is_on.into()];
    let ifr_ifru = libc::__c_anonymous_ifr_ifru { ifru_data: command.as_mut_ptr().cast() };
    let mut request = libc::ifreq { ifr_name: [0; libc::IFNAMSIZ], ifr_ifru };
    for (to, from) in request.ifr_name.iter_mut().zip(interface.bytes()) {
        *to = from.try_into().unwrap();
    }
    // SAFETY: the socket is open, and the request points to an `ethtool_value`.
    assert_eq!(unsafe { libc::ioctl(any.as_raw_fd(), libc::SIOCETHTOOL, &raw mut request) }, 0);
}

fn forwarding_ports() -> usize {
    let shown = Command::new("ip").args(["-d", "link", "show", "master", "br0"]).output().unwrap();
    String::from_utf8_lossy(&shown.stdout).matches("state forwarding").count()
}

struct Path {
    world: World,
    sender: Port,
    receiver: Port,
    sent: u64,
}

impl Path {
    fn new() -> Self {
        enter_new_netns();
        std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
        for filter in ["iptables", "ip6tables"] {
            // Where the kernel has these, its bridge drops damaged IP headers.
            drop(std::fs::write(format!("/proc/sys/net/bridge/bridge-nf-call-{filter}"), "0"));
        }
        ip("link add br0 up type bridge mcast_snooping 0");
        ip("link add v0 address 02:00:00:00:00:09 type veth peer name v1");
        ip("link add v2 type veth peer name v3");
        set_offloads("v2", false);
        let world = World::new(1500);
        let [mut sender, mut receiver] =
            ["v0", "v3"].map(|name| world.start(&DeviceSpec::af_packet(name).unwrap()));
        for port in ["v1", "v2"] {
            ip(&format!("link set {port} mtu 1508 master br0 up"));
            ip(&format!("link set {port} type bridge_slave learning off"));
        }
        sender.wait_for(LinkState::Up);
        receiver.wait_for(LinkState::Up);
        let deadline = Instant::now() + TIMEOUT;
        while forwarding_ports() < 2 {
            assert!(Instant::now() < deadline, "the bridge does not forward");
        }
        Self { world, sender, receiver, sent: 0 }
    }

    /// Sends one burst. Returns what arrives, and the number of messages that the kernel was given.
    #[track_caller]
    fn cross(&mut self, frames: &[Vec<u8>]) -> (Vec<Vec<u8>>, u64) {
        let before = kernel_received("v1");
        send(&self.world, &mut self.sender, frames);
        self.sent += frames.len() as u64;
        let arrived = account_for(&mut self.receiver, self.sent);
        assert_eq!(kernel_received("v3"), self.sent, "a super-frame was not cut by the kernel");
        let counted = self.sender.device.statistics().unwrap();
        let received_bytes = self.receiver.device.statistics().unwrap().received_bytes;
        assert_eq!(
            (counted.sent_frames, counted.sent_bytes, counted.transmit_errors),
            (self.sent, received_bytes, 0)
        );
        (arrived, kernel_received("v1") - before)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Payload {
    Tcp { option_words: u8 },
    OwnVxlan { has_checksum: bool },
    TenantVxlan,
}

#[derive(Clone, Copy, Debug)]
struct Flow {
    tags: &'static [u8],
    is_ipv6: bool,
    payload: Payload,
    id: u16,
    sequence: u32,
}

fn checksum(parts: &[&[u8]]) -> u16 {
    let pair = |two: &[u8]| u32::from(u16::from_be_bytes([two[0], *two.get(1).unwrap_or(&0)]));
    let sum: u32 = parts.concat().chunks(2).map(pair).sum();
    let sum = (sum & 0xffff) + (sum >> 16);
    !u16::try_from((sum & 0xffff) + (sum >> 16)).unwrap()
}

fn put(frame: &mut [u8], at: usize, value: impl TryInto<u16>) {
    frame[at..at + 2].copy_from_slice(&value.try_into().ok().unwrap().to_be_bytes());
}

impl Flow {
    const fn ip(&self) -> usize {
        14 + self.tags.len()
    }

    const fn transport(&self) -> usize {
        self.ip() + if self.is_ipv6 { 40 } else { 20 }
    }

    const fn is_tcp(&self) -> bool {
        matches!(self.payload, Payload::Tcp { .. })
    }

    /// Builds the flow's next frame around `data`.
    fn next(&mut self, data: &[u8]) -> Vec<u8> {
        let source = if matches!(self.payload, Payload::OwnVxlan { .. }) { OWN } else { [2; 6] };
        let protocol = if self.is_tcp() { 6 } else { 17 };
        let [high, low] = self.id.to_be_bytes();
        let network = if self.is_ipv6 {
            [&[0x86, 0xdd, 0x60, 1, 2, 3, 0, 0, protocol, 64][..], &[0x20; 16], &[0x21; 16]]
                .concat()
        } else {
            vec![
                8, 0, 0x45, 0, 0, 0, high, low, 0x40, 0, 64, protocol, 0, 0, 10, 0, 0, 1, 10, 0, 0,
                2,
            ]
        };
        let transport = match self.payload {
            Payload::Tcp { option_words } => {
                let rest = [0, 0, 0, 5, (5 + option_words) << 4, 0x10, 1, 0, 0, 0, 0, 0];
                let options = vec![1; 4 * usize::from(option_words)];
                let header = [&[9, 9, 0, 80][..], &self.sequence.to_be_bytes(), &rest, &options];
                let header = header.concat();
                self.id = self.id.wrapping_add(1);
                self.sequence = self.sequence.wrapping_add(data.len().try_into().unwrap());
                header
            }
            _ => vec![0xc0, 1, 0x12, 0xb5, 0, 0, 0, 0, 8, 0, 0, 0, 0, 0, 5, 0],
        };
        let mut frame = [&[4; 6], &source, self.tags, &network, &transport, data].concat();
        let (len, ip, transport) = (frame.len(), self.ip(), self.transport());
        let (at, counted) =
            if self.is_ipv6 { (ip + 4, len - transport) } else { (ip + 2, len - ip) };
        put(&mut frame, at, counted);
        if !self.is_tcp() {
            put(&mut frame, transport + 4, len - transport);
        }
        self.seal(&mut frame, self.payload == Payload::OwnVxlan { has_checksum: true });
        frame
    }

    /// Writes the checksums of IPv4, of TCP and, if asked, of UDP.
    fn seal(&self, frame: &mut [u8], with_udp: bool) {
        let (ip, transport) = (self.ip(), self.transport());
        if !self.is_ipv6 {
            put(frame, ip + 10, 0);
            let sum = checksum(&[&frame[ip..transport]]);
            put(frame, ip + 10, sum);
        }
        let (protocol, field) =
            if self.is_tcp() { (6, transport + 16) } else { (17, transport + 6) };
        put(frame, field, 0);
        if self.is_tcp() || with_udp {
            let addresses = &frame[ip + if self.is_ipv6 { 8 } else { 12 }..transport];
            let len = u16::try_from(frame.len() - transport).unwrap().to_be_bytes();
            let sum = checksum(&[addresses, &[0, protocol], &len, &frame[transport..]]);
            put(frame, field, if sum == 0 && !self.is_tcp() { 0xffff } else { sum });
        }
    }

    /// Whether `arrived` is `sent`, or an intact tunnel packet of the host with another identification and a checksum.
    fn is_same(&self, sent: &[u8], arrived: &[u8]) -> bool {
        let sealed = |with_udp, id_of: &[u8]| {
            let (mut frame, id) = (sent.to_vec(), self.ip() + 4..self.ip() + 6);
            if !self.is_ipv6 {
                frame[id.clone()].copy_from_slice(&id_of[id]);
            }
            self.seal(&mut frame, with_udp);
            frame
        };
        sent == arrived
            || !self.is_tcp()
                && sent[6..12] == OWN
                && (sent == sealed(false, sent) || sent == sealed(true, sent))
                && arrived == sealed(true, arrived)
    }

    /// Changes one thing about a frame. Some changes keep it intact, and others damage it.
    fn disturb(&self, frame: &mut Vec<u8>, random: &mut StdRng) {
        let (bit, headers_end) =
            (1 << random.random_range(0..8), frame.len().min(self.transport() + 32));
        let (in_headers, anywhere) =
            (random.random_range(12..headers_end), random.random_range(self.ip()..frame.len()));
        let mac_end = *[5, 11].choose(random).unwrap();
        match random.random_range(0..8) {
            0 => frame[anywhere] ^= bit,
            1 => frame[in_headers] ^= bit,
            2 => frame[mac_end] ^= bit,
            3 => frame.push(0),
            kind => {
                frame[if kind == 4 && self.is_tcp() {
                    self.transport() + 13
                } else {
                    in_headers
                }] ^= bit;
                self.seal(frame, random.random());
            }
        }
    }
}

fn random_burst(random: &mut StdRng) -> Vec<(Flow, Vec<u8>)> {
    let (mut burst, len) = (Vec::new(), random.random_range(1..=BURST));
    while burst.len() < len {
        let payloads = [
            Payload::Tcp { option_words: 3 },
            Payload::Tcp { option_words: random.random_range(0..=10) },
            Payload::OwnVxlan { has_checksum: random.random() },
            Payload::TenantVxlan,
        ];
        // The counters wrap within some of the flows.
        let mut flow = Flow {
            tags: TAGS.choose(random).unwrap(),
            is_ipv6: random.random(),
            payload: *payloads.choose(random).unwrap(),
            id: random.random_range(u16::MAX - 60..=u16::MAX),
            sequence: random.random_range(u32::MAX - 60_000..=u32::MAX),
        };
        let sizes = [1390, random.random_range(1..1390), random.random_range(245..260)];
        let (size, calm) = (*sizes.choose(random).unwrap(), *[4, 20, 200].choose(random).unwrap());
        for _ in 0..random.random_range(1..=BURST) {
            let is_odd = random.random_ratio(1, calm);
            let mut data = vec![0; if is_odd { random.random_range(0..=size + 1) } else { size }];
            random.fill(&mut data[..]);
            let mut frame = flow.next(&data);
            if random.random_ratio(1, calm) {
                flow.disturb(&mut frame, random);
            }
            // Some frames are lost, and some come twice.
            let copies =
                if random.random_ratio(1, 2 * calm) { random.random_range(0..3) } else { 1 };
            burst.extend(std::iter::repeat_n((flow, frame), copies));
        }
    }
    burst.truncate(len);
    burst
}

#[test]
fn kernel_cuts_whatever_is_merged_into_the_same_frames() {
    let (mut path, mut messages) = (Path::new(), 0);
    for seed in 0..300 {
        let (flows, frames): (Vec<_>, Vec<_>) =
            random_burst(&mut StdRng::seed_from_u64(seed)).into_iter().unzip();

        let (arrived, given) = path.cross(&frames);

        messages += given;
        for (at, (flow, (sent, arrived))) in
            flows.iter().zip(frames.iter().zip(&arrived)).enumerate()
        {
            assert!(
                flow.is_same(sent, arrived),
                "seed {seed}, frame {at}:\n{sent:02x?}\n{arrived:02x?}"
            );
        }
    }
    assert_eq!(
        messages * 10 < path.sent * 9,
        is_linux_at_least(6, 1),
        "{messages} of {}",
        path.sent
    );
}

fn train(tags: &'static [u8], is_ipv6: bool, payload: Payload, count: usize) -> Vec<Vec<u8>> {
    let mut flow = Flow { tags, is_ipv6, payload, id: 0, sequence: 0 };
    (0..count).map(|_| flow.next(&[0x5a; 1400])).collect()
}

const TCP: Payload = Payload::Tcp { option_words: 3 };

#[test]
fn tcp_and_own_tunnels_are_merged_up_to_64_kib_with_any_tags_and_ip_version() {
    let mut path = Path::new();
    for (payload, is_merged) in [
        (TCP, is_linux_at_least(6, 1)),
        (Payload::OwnVxlan { has_checksum: false }, is_linux_at_least(6, 2)),
        (Payload::OwnVxlan { has_checksum: true }, is_linux_at_least(6, 2)),
        (Payload::TenantVxlan, false),
    ] {
        for (tags, is_ipv6) in TAGS.into_iter().flat_map(|tags| [(tags, false), (tags, true)]) {
            let messages =
                [44, 64].map(|count| path.cross(&train(tags, is_ipv6, payload, count)).1);
            let expected = if is_merged { [1, 2] } else { [44, 64] };
            assert_eq!(messages, expected, "{payload:?}, {tags:?}, IPv6: {is_ipv6}");
        }
    }
}

#[test]
fn device_without_offloads_gets_single_frames_until_it_has_them() {
    let mut path = Path::new();
    set_offloads("v0", false);
    for seed in 0..50 {
        let burst = random_burst(&mut StdRng::seed_from_u64(seed));
        let frames: Vec<_> = burst.into_iter().map(|(_, frame)| frame).collect();
        let count = frames.len() as u64;
        assert!(path.cross(&frames) == (frames, count), "seed {seed}");
    }

    set_offloads("v0", true);

    let frames = train(&[], false, TCP, 40);
    assert_eq!((0..100).any(|_| path.cross(&frames).1 == 1), is_linux_at_least(6, 1));
}

#[test]
fn exact_device_merges_nothing() {
    let (mut path, frames) = (Path::new(), train(&[], false, TCP, 40));

    path.sender.device.set_exact(true);

    assert_eq!(path.cross(&frames), (frames, 40));
}

/// A path whose last link is slow, and has a queue of this many packets.
fn slow_path(queue: u32) -> Path {
    let path = Path::new();
    ip(&format!("link set v2 txqueuelen {queue}"));
    for command in [
        "qdisc add dev v2 root handle 1: htb default 1",
        "class add dev v2 parent 1: classid 1:1 htb rate 8kbit",
    ] {
        assert!(Command::new("tc").args(command.split(' ')).status().unwrap().success());
    }
    path
}

#[test]
fn control_frames_leave_while_a_slow_port_has_filled_the_data_socket() {
    let Path { world, mut sender, .. } = slow_path(30_000);
    let (frame, queue) = (&train(&[], false, TCP, 1)[0], &mut sender.tx);
    let burst = || ArrayVec::from([world.pool.frame(frame).unwrap()]);
    let room = (0..30_000).position(|_| queue.transmit(&mut burst()) == 0).unwrap();

    assert_eq!(queue.transmit_ahead(&mut burst()), 1);
    assert!(room * frame.len() > 1000 * 9000, "1000 jumbo frames would fill it: {room}");
}

#[test]
fn slow_port_behind_a_veth_does_not_fill_the_socket() {
    let mut path = slow_path(1000);
    let frames = train(&[], false, TCP, 40);

    for _ in 0..900 {
        send(&path.world, &mut path.sender, &frames);
    }

    assert_eq!(path.sender.device.statistics().unwrap().sent_frames, 900 * 40);
}

#[test]
fn lost_super_frames_are_missed_as_their_segments() {
    enter_new_netns();
    std::fs::write("/proc/sys/net/ipv6/conf/default/disable_ipv6", "1").unwrap();
    ip("link add v0 type veth peer name v1");
    let world = World::new(1500);
    let [mut v0, mut v1] =
        ["v0", "v1"].map(|name| world.start(&DeviceSpec::af_packet(name).unwrap()));
    v0.wait_for(LinkState::Up);
    let frames = train(&[], false, TCP, 40);
    send(&world, &mut v0, &frames);
    account_for(&mut v1, 40);

    // The socket's buffer overflows first, and then its ring.
    for _ in 0..1100 {
        send(&world, &mut v0, &frames);
    }

    let received = account_for(&mut v1, 1101 * 40).len() as u64;
    assert_eq!(v1.device.statistics().unwrap().missed_frames, 1100 * 40 - received);
    assert!(received < 200 * 40, "{received}");
}
