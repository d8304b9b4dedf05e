//! Tests with containers on veths that have the kernel's default offloads. The containers' own stacks validate the
//! frames.

use crate::support::{
    Port, TIMEOUT, World, enter_new_netns, ip, is_linux_at_least, kernel_received,
};
use arrayvec::ArrayVec;
use etherparse::{PacketBuilder, VlanId};
use nix::sys::socket::{self, AddressFamily, MsgFlags, SockFlag, SockType, sockopt};
use rte_rs::{BURST, DeviceSpec, LinkState, Mbuf};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsRawFd;
use std::time::Instant;

/// Runs `inside` in a new namespace whose `eth0` is the peer of `v{number}` here. The sockets that
/// it returns keep the namespace alive.
fn container<T: Send>(number: u8, inside: impl FnOnce() -> T + Send) -> T {
    let thread = std::fs::read_link("/proc/thread-self").unwrap();
    let host = thread.file_name().unwrap().to_str().unwrap();
    let set_up = || {
        enter_new_netns();
        ip(&format!("link add eth0 type veth peer name v{number} netns {host}"));
        ip(&format!("link add vx type vxlan id 5 remote 10.0.0.{} dstport 4789", 3 - number));
        ip("link set vx mtu 1450 up");
        ip("link set eth0 up");
        ip(&format!("address add 10.0.0.{number}/24 dev eth0"));
        ip(&format!("address add fd00::{number}/64 dev eth0 nodad"));
        ip(&format!("address add 10.1.0.{number}/24 dev vx"));
        inside()
    };
    std::thread::scope(|scope| scope.spawn(set_up).join().unwrap())
}

/// Forwards frames between the two containers, like a cable.
struct Cable {
    one: Port,
    two: Port,
}

impl Cable {
    fn new() -> Self {
        let world = World::new(1500);
        let [mut one, mut two] =
            ["v1", "v2"].map(|name| world.start(&DeviceSpec::af_packet(name).unwrap()));
        one.wait_for(LinkState::Up);
        two.wait_for(LinkState::Up);
        Self { one, two }
    }

    fn forward_until(&mut self, mut is_done: impl FnMut() -> bool) {
        let deadline = Instant::now() + 3 * TIMEOUT;
        let Self { one, two } = self;
        while !is_done() {
            assert!(Instant::now() < deadline, "{:?}", one.device.statistics());
            for (from, to) in [(&mut one.rx, &mut two.tx), (&mut two.rx, &mut one.tx)] {
                let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
                from.receive(&mut burst);
                assert!(burst.iter().all(|frame| frame.frame_len() <= 1514));
                to.transmit(&mut burst);
            }
            std::thread::yield_now();
        }
    }

    /// Number of extra frames created by segmentation: the frames that the first device delivered, minus those that the
    /// kernel passed to it.
    fn segments_made(&self) -> u64 {
        let given = kernel_received("v1");
        self.one.device.statistics().unwrap().received_frames.saturating_sub(given)
    }

    fn receive_errors(&self) -> u64 {
        self.one.device.statistics().unwrap().receive_errors
    }
}

fn data(len: usize) -> Vec<u8> {
    (0..=250).cycle().take(len).collect()
}

#[track_caller]
fn check_tcp(server: &'static str, family: AddressFamily) {
    enter_new_netns();
    let listener = container(2, || TcpListener::bind((server, 80)).unwrap());
    let unconnected = || socket::socket(family, SockType::Stream, SockFlag::empty(), None).unwrap();
    let client = container(1, unconnected);
    let mut cable = Cable::new();
    let address = socket::SockaddrStorage::from(listener.local_addr().unwrap());

    let sender = std::thread::spawn(move || {
        socket::connect(client.as_raw_fd(), &address).unwrap();
        let mut client = TcpStream::from(client);
        client.write_all(&data(1 << 20)).unwrap();
        client.shutdown(std::net::Shutdown::Write).unwrap();
        client
    });
    let receiver = std::thread::spawn(move || {
        let mut received = Vec::new();
        listener.accept().unwrap().0.read_to_end(&mut received).unwrap();
        (received, listener)
    });
    cable.forward_until(|| receiver.is_finished());

    // Keep both sockets: they hold their namespaces, and thereby the veths.
    let (_client, (received, _listener)) = (sender.join().unwrap(), receiver.join().unwrap());
    assert!(received == data(1 << 20), "{} bytes arrived", received.len());
    assert!(cable.segments_made() > 100, "the kernel sent no super-frames");
    assert_eq!(cable.receive_errors(), 0);
}

#[test]
fn tcp_over_ipv4_passes_between_containers() {
    check_tcp("10.0.0.2", AddressFamily::Inet);
}

#[test]
fn tcp_over_ipv6_passes_between_containers() {
    check_tcp("fd00::2", AddressFamily::Inet6);
}

#[test]
fn tcp_in_container_vxlan_passes_between_containers() {
    check_tcp("10.1.0.2", AddressFamily::Inet);
}

/// Whether the kernel is Linux 6.2 or later. Earlier kernels cannot pass UDP super-frames to a packet socket.
fn kernel_describes_udp_segmentation() -> bool {
    is_linux_at_least(6, 2)
}

#[test]
fn udp_arrives_in_order_with_and_without_segmentation() {
    enter_new_netns();
    let bind = |address| UdpSocket::bind(address).unwrap();
    let server = container(2, || bind("[::]:53"));
    let client = container(1, || bind("[::]:0"));
    server.set_nonblocking(true).unwrap();
    let mut cable = Cable::new();
    let (mut buffer, mut refused) = ([0; 2000], 0);

    for to in ["[::ffff:10.0.0.2]:53", "[fd00::2]:53"] {
        // The second case yields more segments than fit in a burst. The third is segmented although it would fit in one
        // frame.
        let mut expected = Vec::new();
        for (len, size) in [(5, 1400_u16), (40_001, 1000), (250, 100), (1400, 1400)] {
            socket::setsockopt(&client, sockopt::UdpGsoSegment, &i32::from(size)).unwrap();
            let (data, size) = (data(len), usize::from(size));
            client.send_to(&data, to).unwrap();
            if len <= size || kernel_describes_udp_segmentation() {
                expected.extend(data.chunks(size).map(<[u8]>::to_vec));
            } else {
                refused += 1;
            }
        }
        let mut received = Vec::new();
        cable.forward_until(|| {
            while let Ok(len) = server.recv(&mut buffer) {
                received.push(buffer[..len].to_vec());
            }
            received.len() >= expected.len()
        });
        assert!(received == expected, "to {to}");
    }
    assert_eq!(cable.receive_errors(), refused);
}

/// A packet socket on `eth0` that takes a virtio header before each frame.
#[expect(unsafe_code, reason = "nix does not know PACKET_VNET_HDR")]
fn offloading_socket() -> std::os::fd::OwnedFd {
    let raw =
        socket::socket(AddressFamily::Packet, SockType::Raw, SockFlag::empty(), None).unwrap();
    let (fd, on) = (raw.as_raw_fd(), std::ptr::from_ref(&1_i32).cast());
    // SAFETY: the socket is open, and `on` points to 4 bytes.
    assert_eq!(unsafe { libc::setsockopt(fd, libc::SOL_PACKET, libc::PACKET_VNET_HDR, on, 4) }, 0);
    let mut eth0 = nix::ifaddrs::getifaddrs().unwrap().filter(|one| one.interface_name == "eth0");
    socket::bind(fd, &eth0.find_map(|one| one.address?.as_link_addr().copied()).unwrap()).unwrap();
    raw
}

#[test]
fn segments_of_tagged_super_frame_keep_the_vlan_tag() {
    enter_new_netns();
    let (sender, _other) = (container(1, offloading_socket), container(2, offloading_socket));
    let mut cable = Cable::new();
    let data = data(3000);

    for tpid in [0x8100_u16, 0x88a8] {
        let tagged = |id: u16, sequence, payload: &[u8]| {
            let header = etherparse::Ipv4Header { identification: id, ..Default::default() };
            let packet = PacketBuilder::ethernet2([2; 6], [4; 6])
                .single_vlan(VlanId::try_new(10).unwrap())
                .ip(etherparse::IpHeaders::Ipv4(header, etherparse::Ipv4Extensions::default()));
            let mut frame = Vec::new();
            packet.tcp(1, 2, sequence, 100).write(&mut frame, payload).unwrap();
            frame[12..14].copy_from_slice(&tpid.to_be_bytes());
            frame
        };
        // Virtio header: needs checksum, TCP over IPv4; header length, segment size, checksum start and offset.
        let header = [&[1, 1], &[58_u16, 1460, 38, 16].map(u16::to_ne_bytes).concat()[..]].concat();
        let message = [header, tagged(7, 0, &data)].concat();
        socket::send(sender.as_raw_fd(), &message, MsgFlags::empty()).unwrap();

        let (mut received, deadline) = (Vec::new(), Instant::now() + TIMEOUT);
        while received.len() < 3 && Instant::now() < deadline {
            let mut burst: ArrayVec<Mbuf, 2> = ArrayVec::new();
            cable.one.rx.receive(&mut burst);
            let frames = burst.iter().map(|frame| frame.bytes().to_vec());
            received.extend(frames.filter(|frame| frame[6..12] == [2; 6]));
        }
        let expected = [
            tagged(7, 0, &data[..1460]),
            tagged(8, 1460, &data[1460..2920]),
            tagged(9, 2920, &data[2920..]),
        ];
        assert_eq!(received, expected);
    }
}
