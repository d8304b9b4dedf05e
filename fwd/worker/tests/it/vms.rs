//! Tests of workers with VMs, simulated by DPDK's virtio-user driver.

use crate::support::{Gateway, TestEnv, UP0, VM1, VM2, frame};
use arrayvec::ArrayVec;
use bridge_model::catalog::reason::DropReason;
use fwd::counters::PortSlot;
use fwd_worker::Sharing;
use rte_rs::{
    BURST, Device, DeviceConfig, DeviceSpec, LinkState, Mbuf, Queues, Role, SocketAccess, VhostSpec,
};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

type Burst = ArrayVec<Mbuf, BURST>;

fn vm_port(env: &TestEnv, folder: &Path, number: u16, role: Role) -> (Device, Queues) {
    let socket = folder.join(number.to_string());
    let spec = VhostSpec { number, socket, role, access: SocketAccess::default(), tso: false };
    env.start(&DeviceSpec::vhost_user(spec).unwrap())
}

fn burst_of(env: &TestEnv, frame: &[u8]) -> Burst {
    env.pool.frame(frame).into_iter().collect()
}

/// Checks a VM with four queues. With two workers, the trunk's worker hands its frames to the VM's worker.
fn serves_four_queues(workers: usize) {
    let (env, folder) = (TestEnv::new(), tempfile::tempdir().unwrap());
    let port = vm_port(&env, folder.path(), 0, Role::Server);
    let devices = vec![env.near("up0"), port, env.start(&DeviceSpec::null("vm2").unwrap())];
    let mut up0 = env.far("up0");
    let spec = DeviceSpec::virtio_user("vm", &folder.path().join("0"), Role::Client, 4).unwrap();
    let mut vm = Device::plug(&env.eal, &spec).unwrap();
    let config = DeviceConfig { queues: 4, ..DeviceConfig::bridge(1500) };
    let mut rings = vm.start(&config, &env.pool).unwrap();
    let mut gateway = Gateway::start(&env, workers, Sharing::Shared, devices);
    gateway.wait_for_link(UP0, LinkState::Up);
    gateway.wait_for_link(VM1, LinkState::Up);
    gateway.wait(|_| up0.is_ready());

    for (serial, ring) in (0..).zip(&mut rings.transmit) {
        assert_eq!(ring.transmit(&mut burst_of(&env, &frame(0xff, 200, None, serial))), 1);
        up0.expect(&frame(0xff, 200, Some(10), serial));
    }

    for serial in 0..3 {
        (1..=64).for_each(|host| up0.send(&frame(0xff, host, Some(10), serial)));
    }
    let mut arrived = vec![Vec::new(); 4];
    gateway.wait(|_| {
        for (ring, frames) in rings.receive.iter_mut().zip(&mut arrived) {
            let mut burst = Burst::new();
            ring.receive(&mut burst);
            frames.extend(burst.iter().map(|mbuf| mbuf.bytes().to_vec()));
        }
        arrived.iter().map(Vec::len).sum::<usize>() == 3 * 64
    });
    for frames in arrived {
        let hosts: BTreeSet<u8> = frames.iter().map(|frame| frame[11]).collect();
        let round = |serial| hosts.iter().map(move |from| frame(0xff, *from, None, serial));
        assert!(!frames.is_empty(), "a ring is left out");
        assert_eq!(frames, (0..3).flat_map(round).collect::<Vec<_>>());
    }

    // The VM stops receiving: frames beyond its ring of 256 are counted as dropped, not queued.
    let device = gateway.devices[VM1.index()].take().unwrap();
    let sent = || device.statistics().unwrap().sent_frames - 3 * 64;
    (0..400).for_each(|serial| up0.send(&frame(0xff, 1, Some(10), serial)));
    gateway.wait(|gateway| sent() + gateway.dropped(DropReason::TxFull) == 400);
    assert!(sent() <= 256);
    gateway.stop();
}

#[test]
fn one_worker_serves_all_four_queues_of_a_vm() {
    serves_four_queues(1);
}

#[test]
fn two_workers_serve_all_four_queues_of_a_vm() {
    serves_four_queues(2);
}

/// The environment variable that makes a child process simulate VMs. It holds the first VM's number and the socket
/// folder.
const VM_PROCESS_VAR: &str = "SLUICE_TEST_VMS";
/// VMs per process. Each takes one of the process's 32 ethdevs and 256 of its mbufs.
const PER_PROCESS: u16 = 25;
/// A client retries its connection once a second, and the VMs of a process connect one after another.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(180);

/// vhost-user ports, each with a simulated VM in a child process.
struct VmFleet {
    ground: TestEnv,
    ports: Vec<(Device, Queues)>,
    processes: Vec<Child>,
    _folder: tempfile::TempDir,
}

impl VmFleet {
    /// Starts the VMs by running `test` again in child processes. Returns once each VM has echoed a frame.
    fn start(test: &str, vms: u16, role: Role) -> Self {
        if let Ok(plays) = env::var(VM_PROCESS_VAR) {
            let (first, folder) = plays.split_once(' ').unwrap();
            let role = if role == Role::Server { Role::Client } else { Role::Server };
            run_vms(first.parse().unwrap(), Path::new(folder), role);
        }
        let (env, folder) = (TestEnv::new(), tempfile::tempdir().unwrap());
        let ports = (0..vms).map(|number| vm_port(&env, folder.path(), number, role)).collect();
        let processes = (0..vms).step_by(PER_PROCESS.into()).map(|first| {
            Command::new(env::current_exe().unwrap())
                .args(["--exact", test, "--include-ignored"])
                .env(VM_PROCESS_VAR, format!("{first} {}", folder.path().display()))
                .stdin(Stdio::piped())
                .stdout(Stdio::null())
                .spawn()
                .unwrap()
        });
        let mut fleet =
            Self { ground: env, ports, processes: processes.collect(), _folder: folder };
        let deadline = Instant::now() + CONNECT_TIMEOUT;
        for (number, (_, queues)) in (0..).zip(&mut fleet.ports) {
            let sent = frame(1, 2, None, number);
            let mut back = Burst::new();
            while queues.receive[0].receive(&mut back) == 0 {
                // Resend, because a starting driver discards the contents of its ring.
                queues.transmit[0].transmit(&mut burst_of(&fleet.ground, &sent));
                assert!(Instant::now() < deadline, "VM {number} does not answer");
                std::thread::sleep(Duration::from_millis(1));
            }
            assert_eq!(back[0].bytes(), sent);
        }
        fleet
    }
}

impl Drop for VmFleet {
    fn drop(&mut self) {
        for process in &mut self.processes {
            drop(process.kill().and_then(|()| process.wait()));
        }
    }
}

/// Runs simulated VMs that each echo one frame and then stay silent.
fn run_vms(first: u16, folder: &Path, role: Role) -> ! {
    let env = TestEnv::new();
    let vm = |number: u16| {
        let name = number.to_string();
        env.start(&DeviceSpec::virtio_user(&name, &folder.join(&name), role, 1).unwrap())
    };
    let mut vms: Vec<_> = (first..first + PER_PROCESS).map(vm).collect();
    for (_, queues) in &mut vms {
        let (mut burst, mut nap) = (Burst::new(), Duration::from_millis(1));
        while queues.receive[0].receive(&mut burst) == 0 {
            std::thread::sleep(nap);
            nap = (2 * nap).min(Duration::from_millis(50));
        }
        burst.truncate(1);
        queues.transmit[0].transmit(&mut burst);
    }
    drop(std::io::stdin().read_line(&mut String::new()));
    std::process::exit(0);
}

#[test]
fn a_host_has_more_vms_than_dpdk_has_ethdevs() {
    let fleet = VmFleet::start("vms::a_host_has_more_vms_than_dpdk_has_ethdevs", 50, Role::Server);
    assert_eq!(fleet.ports.iter().filter(|(port, _)| port.link() == LinkState::Up).count(), 50);
}

/// Returns a gateway whose worker is always busy, with frames looping between two loopback devices.
fn busy_gateway(env: &TestEnv, name: &str, idle: Vec<(Device, Queues)>) -> Gateway {
    let ring = |end: &str| env.start(&DeviceSpec::ring(&format!("{name}{end}")).unwrap());
    let mut devices = vec![env.start(&DeviceSpec::null(name).unwrap()), ring("1"), ring("2")];
    devices.extend(idle);
    let mut gateway = Gateway::start(env, 1, Sharing::Dedicated, devices);
    for interface in [UP0, VM1, VM2] {
        gateway.wait_for_link(interface, LinkState::Up);
    }
    let mut originator = gateway.workers[0].take_originator().unwrap();
    for serial in 0..64 {
        originator.send(VM1, PortSlot::UNATTRIBUTED, &frame(9, 1, None, serial)).unwrap();
    }
    gateway
}

/// Returns the `/proc` folders of the worker threads.
fn worker_threads() -> BTreeSet<PathBuf> {
    let threads = fs::read_dir("/proc/self/task").unwrap().map(|entry| entry.unwrap().path());
    let name = |thread: &PathBuf| fs::read_to_string(thread.join("comm")).unwrap_or_default();
    threads.filter(|thread| name(thread).starts_with("worker")).collect()
}

/// Frames that the worker has received, and the nanoseconds of CPU that it has had.
fn work_done(gateway: &Gateway, thread: &Path) -> [u64; 2] {
    let times = fs::read_to_string(thread.join("schedstat")).unwrap();
    [gateway.counters().accounting().received, times.split(' ').next().unwrap().parse().unwrap()]
}

/// Measures the throughput of two busy workers side by side, one of which also polls 1000 idle VMs.
#[test]
#[ignore = "takes a minute: cargo nextest run --release -p fwd-worker --run-ignored only --no-capture thousand"]
fn a_thousand_idle_vms_take_less_than_a_fifth_from_a_busy_worker() {
    const TEST: &str = "vms::a_thousand_idle_vms_take_less_than_a_fifth_from_a_busy_worker";
    let mut fleet = VmFleet::start(TEST, 1000, Role::Client);
    let alone = busy_gateway(&fleet.ground, "alone", Vec::new());
    let first = worker_threads().pop_first().unwrap();
    let crowded = busy_gateway(&fleet.ground, "crowded", std::mem::take(&mut fleet.ports));
    let second = worker_threads().into_iter().find(|thread| *thread != first).unwrap();
    let done = || [work_done(&alone, &first), work_done(&crowded, &second)];
    let mut percents = [(); 7].map(|()| {
        let before = done();
        std::thread::sleep(Duration::from_secs(1));
        let after = done();
        let since = |worker: usize, what: usize| after[worker][what] - before[worker][what];
        let [alone, crowded] = [0, 1].map(|it| since(it, 0) * 1_000_000_000 / since(it, 1));
        println!("frames per second of CPU: {alone} alone, {crowded} beside 1000 idle VMs");
        100 * crowded / alone
    });
    percents.sort_unstable();
    assert!(percents[3] > 80, "{percents:?}");
    let up = crowded.devices.iter().flatten().filter(|device| device.link() == LinkState::Up);
    assert_eq!(up.count(), 3 + 1000);
}
