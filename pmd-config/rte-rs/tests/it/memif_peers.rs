//! Tests of memif against other implementations: DPDK's driver, and rings that the test writes itself.

use crate::shared_memory::{send_without_peer, wait_until_full};
use crate::support::{Port, TIMEOUT, World, frames};
use arrayvec::ArrayVec;
use nix::sys::socket::{self, AddressFamily, Backlog, SockFlag, SockType, UnixAddr};
use rte_rs::memif::{self, Descriptor, Layout, Link, Ring};
use rte_rs::{BURST, DeviceSpec, LinkState, Mbuf, Role};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering::SeqCst;
use std::time::Instant;

/// The mode of the device under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Server,
    Client,
    ZeroCopy,
}

const MODES: [Mode; 3] = [Mode::Server, Mode::Client, Mode::ZeroCopy];

fn start(world: &World, mode: Mode, path: &Path) -> Port {
    let spec = match mode {
        Mode::Server => DeviceSpec::memif("m", path, 0, Role::Server, 1500),
        Mode::Client => DeviceSpec::memif("m", path, 0, Role::Client, 1500),
        Mode::ZeroCopy => DeviceSpec::memif_zero_copy("m", path, 0),
    };
    world.start(&spec.unwrap())
}

/// A memif peer whose rings the test manipulates directly.
struct Peer {
    mode: Mode,
    link: Link,
    _socket: OwnedFd,
}

impl Peer {
    fn with_device(world: &World, mode: Mode) -> (Self, Port) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("m");
        let address = UnixAddr::new(&path).unwrap();
        let mut ours =
            socket::socket(AddressFamily::Unix, SockType::SeqPacket, SockFlag::empty(), None)
                .unwrap();
        let mut port = start(world, mode, &path);
        let link = if mode == Mode::Server {
            socket::connect(ours.as_raw_fd(), &address).unwrap();
            memif::connect(
                ours.as_fd(),
                0,
                Layout { pairs: 1, log2_slots: 8, buffer_len: 2048 },
                None,
            )
        } else {
            socket::bind(ours.as_raw_fd(), &address).unwrap();
            socket::listen(&ours, Backlog::MAXCONN).unwrap();
            ours = UnixListener::from(ours).accept().unwrap().0.into();
            memif::serve(ours.as_fd(), |_| Ok(1))
        };
        port.wait_for(LinkState::Up);
        (Self { mode, link: link.unwrap(), _socket: ours }, port)
    }

    /// Advances the peer's ring position, and returns the old one.
    fn advance(&self, ring: &Ring, slots: u16) -> u16 {
        if self.mode == Mode::Server { ring.head() } else { ring.tail() }.fetch_add(slots, SeqCst)
    }

    /// Sends a 60-byte frame after applying `change` to its descriptor.
    fn send(&self, change: fn(&mut Descriptor)) {
        let ring = &self.link.transmit[0];
        let position = self.advance(ring, 1);
        let mut descriptor = Descriptor { len: 60, ..ring.get(position) };
        change(&mut descriptor);
        ring.set(position, descriptor);
    }
}

fn lengths(port: &mut Port) -> Vec<usize> {
    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    port.rx.receive(&mut burst);
    burst.iter().map(|frame| frame.bytes().len()).collect()
}

#[test]
fn invalid_descriptor_drops_only_its_own_frame() {
    let world = World::new(1500);
    let wrong: [fn(&mut Descriptor); 5] = [
        |slot| slot.len = 2049,
        |slot| slot.len = u32::MAX,
        |slot| slot.flags = Descriptor::NEXT,
        |slot| slot.region = 9,
        |slot| slot.offset = u32::MAX,
    ];
    for mode in MODES {
        let (peer, mut port) = Peer::with_device(&world, mode);
        // With zero copy, region and offset are not read back.
        let errors = if mode == Mode::ZeroCopy { 3 } else { 5 };
        for (case, change) in (0..).zip(wrong) {
            peer.send(change);
            assert_eq!(lengths(&mut port).is_empty(), case < errors, "{mode:?} {case}");
            peer.send(|slot| slot.len = 2048);
            assert_eq!(lengths(&mut port), [2048], "{mode:?} {case}");
        }
        assert_eq!(port.device.statistics().unwrap().receive_errors, errors);
        drop(peer);
        wait_until_full(&world.pool);
    }
}

#[test]
fn invalid_ring_position_disconnects_without_buffer_leak() {
    let world = World::new(1500);
    for (mode, direction) in MODES.into_iter().flat_map(|mode| [(mode, 0), (mode, 1)]) {
        let (peer, mut port) = Peer::with_device(&world, mode);
        let ring = [&peer.link.transmit[0], &peer.link.receive[0]][direction];
        peer.advance(ring, ring.slots() + 1);

        assert_eq!(lengths(&mut port), [0; 0]);
        send_without_peer(&world, &mut port);
        port.wait_for(LinkState::Down);
        port.close();

        let is_lent = world.pool.available() < world.pool.capacity();
        assert_eq!(is_lent, mode == Mode::ZeroCopy, "a server may write until it hangs up");
        drop(peer);
        wait_until_full(&world.pool);
    }
}

#[test]
fn a_client_that_offers_a_buffer_outside_its_memory_is_disconnected() {
    let world = World::new(1500);
    let (peer, mut port) = Peer::with_device(&world, Mode::Server);
    let (ring, end) = (&peer.link.receive[0], u32::try_from(peer.link.regions[0].size()).unwrap());
    ring.set(0, Descriptor { offset: end - 64, len: 64, ..ring.get(0) });
    ring.set(1, Descriptor { offset: end - 63, len: 64, ..ring.get(1) });
    peer.advance(ring, 3);

    send_without_peer(&world, &mut port);

    port.wait_for(LinkState::Down);
    assert_eq!(ring.tail().load(SeqCst), 1);
}

#[test]
fn testpmd_peer_echoes_frames_and_killing_it_leaks_no_buffer() {
    let world = World::new(1500);
    for mode in MODES {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("m");
        let mut port = start(&world, mode, &path);
        let role = if mode == Mode::Server { "client" } else { "server" };
        let cpu = nix::sched::sched_getcpu().unwrap();
        // If the test fails, testpmd exits when its stdin closes.
        let mut testpmd = Command::new("dpdk-testpmd")
            .args(["--no-huge", "--no-shconf", "--no-pci", "--no-telemetry", "-m64"])
            .arg(format!("--lcores=(0,1)@{cpu}"))
            .arg(format!(
                "--vdev=net_memif0,role={role},socket-abstract=no,socket={}",
                path.display()
            ))
            .args(["--", "--total-num-mbufs=2048", "--no-mlockall", "--no-flush-rx"])
            .env("RUNTIME_DIRECTORY", folder.path())
            .stdin(Stdio::piped())
            .spawn()
            .expect("dpdk-testpmd is in the package dpdk-dev");
        let deadline = Instant::now() + 3 * TIMEOUT;
        while port.device.link() != LinkState::Up {
            assert!(Instant::now() < deadline, "{mode:?}: no link");
            std::thread::sleep(TIMEOUT / 1000);
        }

        let frames: Vec<_> = frames(1500).into_iter().cycle().take(400).collect();
        for _ in 0..6 {
            world.cross_queues(&mut port.tx, &mut port.rx, &frames);
        }

        testpmd.kill().unwrap();
        testpmd.wait().unwrap();
        port.wait_for(LinkState::Down);
        wait_until_full(&world.pool);
    }
}
