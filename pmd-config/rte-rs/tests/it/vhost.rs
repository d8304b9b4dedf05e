//! Tests of vhost-user devices, with DPDK's virtio-user driver acting as the VM.

use crate::shared_memory::send_without_peer;
use crate::support::{Port, TIMEOUT, World, frame, frames, service_tagged};
use arrayvec::ArrayVec;
use rte_rs::{
    BURST, Device, DeviceConfig, DeviceError, DeviceSpec, LinkState, Mbuf, Queues, Role,
    SocketAccess, VHOST_SLOTS, VhostError, VhostSpec,
};
use std::fs;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Instant;
use tempfile::TempDir;

type Burst = ArrayVec<Mbuf, BURST>;

/// A test environment with a directory of numbered sockets.
struct Host {
    world: World,
    folder: TempDir,
}

impl Host {
    fn new(mtu: u16) -> Self {
        Self { world: World::new(mtu), folder: tempfile::tempdir().unwrap() }
    }

    fn socket(&self, number: u16) -> PathBuf {
        self.folder.path().join(number.to_string())
    }

    fn spec(&self, number: u16, role: Role) -> VhostSpec {
        VhostSpec {
            number,
            socket: self.socket(number),
            role,
            access: SocketAccess::default(),
            tso: false,
        }
    }

    fn open(&self, spec: VhostSpec) -> Result<Port, DeviceError> {
        let mut device = Device::plug(&self.world.eal, &DeviceSpec::vhost_user(spec).unwrap())?;
        let mut queues = device.start(&DeviceConfig::bridge(self.world.mtu), &self.world.pool)?;
        Ok(Port { device, rx: queues.receive.remove(0), tx: queues.transmit.remove(0) })
    }

    fn server(&self) -> Port {
        self.open(self.spec(0, Role::Server)).unwrap()
    }

    /// Starts a virtio-user device that acts as a VM on socket 0.
    fn vm(&self, role: Role) -> Port {
        self.world.start(&DeviceSpec::virtio_user("vm", &self.socket(0), role, 1).unwrap())
    }

    /// Starts a VM's device with `pairs` queue pairs.
    fn enable(&self, vm: &mut Device, pairs: u16) -> Queues {
        let config = DeviceConfig { queues: pairs, ..DeviceConfig::bridge(self.world.mtu) };
        vm.start(&config, &self.world.pool).unwrap()
    }

    fn exchange_frames(&self, host: &mut Port, vm: &mut Port) {
        host.wait_for(LinkState::Up);
        vm.wait_for(LinkState::Up);
        self.world.cross(host, vm, &frames(self.world.mtu));
        self.world.cross(vm, host, &frames(self.world.mtu));
        self.world.cross(vm, host, &service_tagged(self.world.mtu));
    }
}

#[track_caller]
fn wait(mut done: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !done() {
        assert!(Instant::now() < deadline, "waited in vain");
        std::thread::yield_now();
    }
}

fn counter(port: &Port, name: &str) -> Option<u64> {
    let all = port.device.extended_statistics().unwrap();
    all.iter().find(|counter| counter.name == name).map(|counter| counter.value)
}

#[test]
fn ufo_and_legacy_gso_stay_on_offer_for_vms_that_have_negotiated_them() {
    const GSO_AND_UFO: u64 = (1 << 6) | (1 << 14);
    let host = Host::new(1500);
    let _port = host.server();
    let mut vm = UnixStream::connect(host.socket(0)).unwrap();
    // The header of `VHOST_USER_GET_FEATURES`: request, protocol version and length.
    vm.write_all(&[1_u32, 1, 0].map(u32::to_ne_bytes).concat()).unwrap();
    let mut reply = [0_u8; 20];
    vm.read_exact(&mut reply).unwrap();

    assert_eq!(u64::from_ne_bytes(*reply.last_chunk().unwrap()) & GSO_AND_UFO, GSO_AND_UFO);
}

#[test]
fn vm_with_free_ring_accepts_full_burst() {
    let host = Host::new(1500);
    let (mut port, mut vm) = (host.server(), host.vm(Role::Client));
    host.exchange_frames(&mut port, &mut vm);
    let mut burst: Burst =
        (0..BURST).filter_map(|_| host.world.pool.frame(&frame(64, &[]))).collect();

    assert_eq!(port.tx.transmit(&mut burst), BURST);
}

/// Checks that frames pass in both directions, before and after the VM is replaced.
fn check_vm_restart(mtu: u16, role: Role, vm_role: Role) {
    let host = Host::new(mtu);
    let mut port = host.open(host.spec(0, role)).unwrap();
    let buffers = host.world.pool.available();
    for _ in 0..2 {
        assert_eq!(port.device.link(), LinkState::Down);
        let mut vm = host.vm(vm_role);
        host.exchange_frames(&mut port, &mut vm);
        vm.close();
        port.wait_for(LinkState::Down);
        send_without_peer(&host.world, &mut port);
    }
    let (counted, sent) = (port.device.statistics().unwrap(), frames(mtu));
    assert_eq!(counted.sent_frames, 2 * sent.len() as u64);
    assert_eq!(counted.sent_bytes, 2 * sent.concat().len() as u64);
    assert_eq!(counted.received_frames, counted.sent_frames + 2 * 3);
    assert_eq!(counter(&port, "rx_good_bytes"), Some(counted.received_bytes));
    port.close();
    assert_eq!(host.world.pool.available(), buffers);
    assert!(!host.socket(0).exists());
}

#[test]
fn vhost_server_carries_jumbo_frames_across_vm_restart() {
    check_vm_restart(9000, Role::Server, Role::Client);
}

#[test]
fn vhost_client_reconnects_after_vm_restart() {
    check_vm_restart(1500, Role::Client, Role::Server);
}

#[test]
fn running_vm_regains_link_when_device_is_reopened() {
    let host = Host::new(1500);
    let mut port = host.open(host.spec(0, Role::Client)).unwrap();
    let mut vm = host.vm(Role::Server);
    host.exchange_frames(&mut port, &mut vm);
    port.close();
    vm.wait_for(LinkState::Down);
    let mut port = host.open(host.spec(0, Role::Client)).unwrap();
    vm.wait_for(LinkState::Up);
    host.exchange_frames(&mut port, &mut vm);
}

#[test]
fn all_enabled_rings_are_polled_and_flows_stay_ordered_on_one_ring() {
    const FLOWS: u8 = 8;
    const ROUNDS: u8 = 12;
    let host = Host::new(1500);
    let mut port = host.server();
    let spec = DeviceSpec::virtio_user("vm", &host.socket(0), Role::Client, 4).unwrap();
    let mut vm = Device::plug(&host.world.eal, &spec).unwrap();
    for pairs in [4, 1, 2] {
        let mut queues = host.enable(&mut vm, pairs);
        let is_enabled = |pair: u16| counter(&port, &format!("tx_q{pair}_good_packets")).is_some();
        wait(|| (0..4).all(|pair| is_enabled(pair) == (pair < pairs)));
        for ring in &mut queues.transmit {
            host.world.cross_queues(ring, &mut port.rx, &frames(1500));
        }
        // The last two bytes are the flow and the frame's sequence number in it.
        for rounds in (0..ROUNDS).collect::<Vec<_>>().chunks(3) {
            let marks = rounds.iter().flat_map(|round| (0..FLOWS).map(|flow| [flow, *round]));
            let marked = marks.map(|mark| [&frame(62, &[])[..], &mark].concat());
            let mut burst: Burst = marked.map(|one| host.world.pool.frame(&one).unwrap()).collect();
            port.tx.transmit_by_flow(&mut burst, &mut [(); 0], |frame| u16::from(frame[62]) << 13);
            assert!(burst.is_empty());
        }
        for (pair, ring) in (0..).zip(&mut queues.receive) {
            let flows = (0..FLOWS).filter(|flow| u16::from(*flow) * pairs / 8 == pair);
            let round = |round| flows.clone().map(move |flow| vec![flow, round]);
            let expected: Vec<_> = (0..ROUNDS).flat_map(round).collect();
            let mut arrived = Vec::new();
            wait(|| {
                let mut burst = Burst::new();
                ring.receive(&mut burst);
                arrived.extend(burst.iter().map(|frame| frame.bytes()[62..].to_vec()));
                arrived.len() >= expected.len()
            });
            assert_eq!(arrived, expected, "pair {pair} of {pairs}");
        }
        drop(queues);
        vm.stop().unwrap();
    }
}

#[test]
fn full_ring_does_not_hold_up_the_other_rings_of_a_vm() {
    let host = Host::new(1500);
    let mut port = host.server();
    let spec = DeviceSpec::virtio_user("vm", &host.socket(0), Role::Client, 2).unwrap();
    let mut vm = Device::plug(&host.world.eal, &spec).unwrap();
    let _queues = host.enable(&mut vm, 2);
    wait(|| counter(&port, "tx_q1_good_packets").is_some());
    // The last byte of a frame is its number, and odd numbers go to the second ring.
    let numbered = |number| host.world.pool.frame(&[&frame(62, &[])[..], &[number]].concat());
    let by_parity = |frame: &[u8]| u16::from(frame[62]) << 15;
    let mut accepted = 0;
    wait(|| {
        let mut even: Burst = [0; 32].into_iter().filter_map(numbered).collect();
        accepted += port.tx.transmit_by_flow(&mut even, &mut [(); 0], by_parity);
        accepted > 0 && !even.is_empty()
    });
    let mut tags = [0, 1, 2, 3, 4, 5];
    let mut burst: Burst = tags.into_iter().filter_map(numbered).collect();

    let sent = port.tx.transmit_by_flow(&mut burst, &mut tags, by_parity);

    assert_eq!((sent, tags), (3, [1, 3, 5, 0, 2, 4]));
    assert_eq!(burst.iter().map(|frame| frame.bytes()[62]).collect::<Vec<_>>(), [0, 2, 4]);
}

#[test]
fn device_survives_ring_changes_and_vm_exits_under_load() {
    let host = Host::new(1500);
    let Port { device, mut rx, mut tx } = host.server();
    let (done, received) = (AtomicBool::new(false), AtomicU64::new(0));
    let pool = &host.world.pool;
    let full = || (0..BURST).filter_map(|_| pool.frame(&frame(1514, &[]))).collect::<Burst>();
    let spec = DeviceSpec::virtio_user("vm", &host.socket(0), Role::Client, 4).unwrap();
    let deadline = Instant::now() + 6 * TIMEOUT;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let mut hash = 0_u16;
            while !done.load(Ordering::Relaxed) && Instant::now() < deadline {
                received.fetch_add(rx.receive(&mut Burst::new()) as u64, Ordering::Relaxed);
                hash = hash.wrapping_add(9973);
                tx.transmit_by_flow(&mut full(), &mut [(); 0], |_| hash);
                device.extended_statistics().unwrap();
            }
        });
        for _ in 0..5 {
            let mut vm = Device::plug(&host.world.eal, &spec).unwrap();
            for pairs in [4, 2] {
                let mut queues = host.enable(&mut vm, pairs);
                let before = received.load(Ordering::Relaxed);
                wait(|| {
                    for (from, to) in queues.receive.iter_mut().zip(&mut queues.transmit) {
                        from.receive(&mut Burst::new());
                        to.transmit(&mut full());
                    }
                    received.load(Ordering::Relaxed) > before + 200
                });
                drop(queues);
                vm.stop().unwrap();
            }
            drop(vm);
            wait(|| device.link() == LinkState::Down);
        }
        done.store(true, Ordering::Relaxed);
    });
}

/// The one's complement sum over the pseudo-header and the segment of an untagged IPv4 frame.
fn transport_sum(frame: &[u8]) -> u32 {
    let segment = &frame[34..];
    let length = u16::try_from(segment.len()).unwrap().to_be_bytes();
    let bytes = [&frame[26..34], &[0, frame[23]], &length, segment, &[0]].concat();
    let words =
        bytes.as_chunks::<2>().0.iter().map(|word| u32::from(word[0]) << 8 | u32::from(word[1]));
    words.sum::<u32>() % 0xffff
}

/// testpmd acts as the VM: it echoes every frame with checksum offload requested.
#[test]
fn checksums_offloaded_by_vm_are_completed() {
    const TCP: u8 = 6;
    const UDP: u8 = 17;
    let host = Host::new(1500);
    let mut port = host.server();
    let cpu = nix::sched::sched_getcpu().unwrap();
    let mut vm = Command::new("dpdk-testpmd")
        .args(["--no-pci", "--no-huge", "-m64", "--no-shconf", "--no-telemetry"])
        .arg(format!("--lcores=0@{cpu},1@{cpu}"))
        .arg(format!("--vdev=net_virtio_user0,path={}", host.socket(0).display()))
        .args(["--", "--forward-mode=csum", "--tx-offloads=0xc", "--port-topology=loop"])
        .args(["--total-num-mbufs=2048", "--no-flush-rx", "--no-mlockall"])
        .env("RUNTIME_DIRECTORY", host.folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .spawn()
        .expect("dpdk-testpmd is in the package dpdk-dev");
    for (protocol, frame_len) in [(TCP, 1514_u16), (TCP, 101), (UDP, 1514), (UDP, 61)] {
        let mut sent = frame(frame_len.into(), &[]);
        let [high, low] = (frame_len - 14).to_be_bytes();
        sent[12..24].copy_from_slice(&[8, 0, 0x45, 0, high, low, 0, 0, 0, 0, 64, protocol]);
        sent[38..40].copy_from_slice(&(frame_len - 34).to_be_bytes()); // UDP's length
        sent[46] = 5 << 4; // TCP's data offset
        assert_ne!(transport_sum(&sent), 0);
        let mut back = Burst::new();
        wait(|| {
            let mut out: Burst = host.world.pool.frame(&sent).into_iter().collect();
            port.tx.transmit(&mut out);
            back.clear();
            port.rx.receive(&mut back);
            back.retain(|one| one.bytes().len() == sent.len() && one.bytes()[23] == protocol);
            !back.is_empty()
        });
        assert_eq!(back[0].bytes()[54..], sent[54..]);
        assert_eq!(transport_sum(back[0].bytes()), 0, "protocol {protocol}, {frame_len} octets");
    }
    vm.kill().unwrap();
    vm.wait().unwrap();
}

#[test]
fn second_vm_on_socket_does_not_displace_first() {
    let host = Host::new(1500);
    let mut port = host.server();
    let mut first = host.vm(Role::Client);
    port.wait_for(LinkState::Up);
    let second = DeviceSpec::virtio_user("second", &host.socket(0), Role::Client, 1).unwrap();
    let second = host.world.start(&second);
    host.exchange_frames(&mut port, &mut first);
    second.close();
    host.exchange_frames(&mut port, &mut first);
}

#[test]
fn socket_gets_requested_owner_group_and_mode() {
    let host = Host::new(1500);
    let name = |name: &str| Some(name.to_owned());
    let open = |access| host.open(VhostSpec { access, ..host.spec(0, Role::Server) });
    for (owner, group, mode, expected) in [
        (name("64055"), None, None, (64055, 0, 0o600)),
        (name("root"), name("108"), None, (0, 108, 0o660)),
        (name("64055"), name("root"), Some(0o666), (64055, 0, 0o666)),
    ] {
        let port = open(SocketAccess { owner, group, mode }).unwrap();
        let file = fs::metadata(host.socket(0)).unwrap();
        assert_eq!((file.uid(), file.gid(), file.mode() & 0o7777), expected);
        port.close();
    }
    let unknown = open(SocketAccess { group: name("no-such"), ..SocketAccess::default() });
    assert_eq!(unknown.err().unwrap().to_string(), "this host has no group \"no-such\"");
    assert!(!host.socket(0).exists());
}

#[test]
fn stale_socket_is_replaced_but_live_socket_and_file_are_kept() {
    let host = Host::new(1500);
    let is_in_use = |number| {
        let in_use = VhostError::InUse { socket: host.socket(number) };
        host.open(host.spec(number, Role::Server)).err() == Some(in_use.into())
            && host.socket(number).exists()
    };
    let listener = UnixListener::bind(host.socket(0)).unwrap();
    fs::write(host.socket(1), "kept").unwrap();
    assert!(is_in_use(0) && is_in_use(1));
    drop(listener);
    let _ours = host.server();
    assert!(is_in_use(0));

    let nowhere = VhostSpec { socket: host.socket(2).join("vm"), ..host.spec(2, Role::Server) };
    let error = host.open(nowhere).err().unwrap().to_string();
    assert!(error.contains("make its folder, and let sluiced write there"), "{error}");
}

#[test]
fn device_beyond_vhost_slot_limit_is_rejected_until_slot_is_freed() {
    let host = Host::new(1500);
    let most = u16::try_from(VHOST_SLOTS).unwrap();
    let client = |number| host.open(host.spec(number, Role::Client));
    let mut ports: Vec<_> = (1..=most).map(|number| client(number).unwrap()).collect();
    assert_eq!(ports[0].device.info().mac, *b"VHOST\x01");
    assert_eq!(ports[256].device.info().mac, *b"VHOSU\x01");
    assert_eq!(client(0).err(), Some(VhostError::Full.into()));
    ports.pop();
    assert_eq!(host.open(host.spec(0, Role::Server)).err(), Some(VhostError::Full.into()));
    ports.pop();
    host.exchange_frames(&mut host.server(), &mut host.vm(Role::Client));
}

#[test]
fn open_file_limit_is_raised_and_exceeding_hard_limit_is_an_error() {
    let host = Host::new(1500);
    let limit = [&format!("--pid={}", std::process::id()), "--nofile=100:300"];
    assert!(Command::new("prlimit").args(limit).status().unwrap().success());
    let client = |number| host.open(host.spec(number, Role::Client));
    let _two = [client(0).unwrap(), client(1).unwrap()];
    let error = VhostError::FileLimit { devices: 3, needed: 304, limit: 300 };
    assert_eq!(client(2).err(), Some(error.into()));
}
