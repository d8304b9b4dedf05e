//! Tests of starting DPDK and of its error reports.

use std::assert_matches;

use crate::support::{World, enter_new_netns};
use rte_rs::{
    Device, DeviceConfig, DeviceError, DeviceSpec, Eal, EalError, EalOptions, LcoreThread,
    MacSource, Memory, Mempool, PoolOptions, Role, SocketAccess, VhostSpec,
};
use std::collections::BTreeMap;
use std::path::PathBuf;

#[test]
fn second_eal_start_fails_with_remedy() {
    let _eal = Eal::start(&EalOptions::ordinary(16)).unwrap();

    let error = Eal::start(&EalOptions::ordinary(16)).unwrap_err();

    assert_eq!(error, EalError::AlreadyStarted);
    assert!(error.to_string().contains("restart the process"), "{error}");
}

#[test]
fn eal_start_leaves_no_runtime_directory() {
    let prefix = format!("sluice-test-{}", std::process::id());
    let options = EalOptions { file_prefix: Some(prefix.clone()), ..EalOptions::ordinary(16) };

    let _eal = Eal::start(&options).unwrap();

    assert!(!std::path::Path::new("/var/run/dpdk").join(prefix).exists());
}

#[test]
fn invalid_file_prefix_is_rejected() {
    for prefix in ["", "../x", "a/b", ".", "a b"] {
        let options =
            EalOptions { file_prefix: Some(prefix.to_owned()), ..EalOptions::ordinary(16) };
        assert_eq!(
            Eal::start(&options).unwrap_err(),
            EalError::FilePrefix { value: prefix.to_owned() }
        );
    }
}

#[test]
fn missing_hugepages_error_suggests_command_to_reserve_them() {
    let meminfo = std::fs::read_to_string("/proc/meminfo").unwrap();
    let reserved = meminfo.lines().find_map(|line| line.strip_prefix("Hugetlb:")).unwrap();
    let reserved_kib: u32 = reserved.trim_end_matches("kB").trim().parse().unwrap();
    let memory = Memory::Hugepages { mebibytes: vec![reserved_kib / 1024 + 64] };
    let options = EalOptions { memory, ..EalOptions::ordinary(64) };

    let error = Eal::start(&options).unwrap_err();

    assert!(error.to_string().contains("vm.nr_hugepages"), "{error}");
}

#[test]
fn eal_start_keeps_thread_affinity() {
    let cpus = || std::fs::read_to_string("/proc/thread-self/status").unwrap();
    let allowed = |status: String| {
        status.lines().find(|line| line.starts_with("Cpus_allowed:")).unwrap().to_owned()
    };
    let before = allowed(cpus());

    let _eal = Eal::start(&EalOptions::ordinary(16)).unwrap();

    assert_eq!(allowed(cpus()), before);
}

/// The allowed CPUs of each thread of this process, by its folder in `/proc`.
fn thread_cpus() -> BTreeMap<PathBuf, String> {
    let cpus = |task: PathBuf| {
        let status = std::fs::read_to_string(task.join("status")).unwrap();
        let list = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        (task, list.unwrap().trim().to_owned())
    };
    std::fs::read_dir("/proc/self/task").unwrap().map(|task| cpus(task.unwrap().path())).collect()
}

#[test]
fn dpdk_threads_run_on_the_control_cpus() {
    let before = thread_cpus();
    let first = before.values().next().unwrap().split([',', '-']).next().unwrap();
    let options =
        EalOptions { control_cpus: vec![first.parse().unwrap()], ..EalOptions::ordinary(64) };
    let eal = Eal::start(&options).unwrap();
    // A vhost-user client starts the threads for events and for reconnecting.
    let folder = tempfile::tempdir().unwrap();
    let spec = VhostSpec {
        number: 0,
        socket: folder.path().join("vm"),
        role: Role::Client,
        access: SocketAccess::default(),
        tso: false,
    };
    let pool = PoolOptions {
        name: "p".to_owned(),
        mbufs: 1023,
        data_room: 2048,
        cache: 0,
        numa_node: None,
    };
    let pool = Mempool::new(&eal, &pool).unwrap();
    let mut device = Device::plug(&eal, &DeviceSpec::vhost_user(spec).unwrap()).unwrap();
    let _queues = device.start(&DeviceConfig::bridge(1500), &pool).unwrap();

    let mut started = thread_cpus();
    started.retain(|task, _| !before.contains_key(task));

    assert!(started.len() >= 3, "{started:?}");
    assert!(started.values().all(|cpus| cpus == first), "{started:?}");
}

#[test]
fn lcore_id_is_released_and_reused_after_thread_exit() {
    let eal = Eal::start(&EalOptions::ordinary(16)).unwrap();
    assert!(LcoreThread::register(&eal).is_err(), "the starting thread is lcore 0 already");

    let id_of_a_thread = || {
        let eal = eal.clone();
        std::thread::spawn(move || LcoreThread::register(&eal).unwrap().id()).join().unwrap()
    };

    let first = id_of_a_thread();
    assert_ne!(first, 0);
    assert_eq!(id_of_a_thread(), first);
}

#[test]
fn missing_interface_error_has_name_and_remedy() {
    enter_new_netns();
    let world = World::new(1500);

    let spec = DeviceSpec::af_packet("absent0").unwrap();
    let error = Device::plug(&world.eal, &spec).unwrap_err();

    let text = error.to_string();
    assert_matches!(error, DeviceError::Interface(_), "{text}");
    assert!(text.contains("absent0") && text.contains("`ip link`"), "{text}");
}

#[test]
fn malformed_device_arguments_are_rejected() {
    assert!(DeviceSpec::tap("a", "v0,persist", MacSource::Random).is_err());
    assert!(DeviceSpec::tap("a", "sixteen-letters-", MacSource::Random).is_err());
    assert!(DeviceSpec::ring("").is_err());
    assert!(DeviceSpec::pci("0000:00:1f.6 --bad", &rte_rs::NicSettings::default()).is_err());
}

#[test]
fn dpdk_log_is_captured_and_drained() {
    let world = World::new(1500);
    drop(world.eal.take_log());

    let absent = std::path::Path::new("/absent/file.pcap");
    let error =
        Device::plug(&world.eal, &DeviceSpec::pcap("p", Some(absent), None).unwrap()).unwrap_err();

    assert!(error.to_string().contains("check that the file exists"), "{error}");
    let lines = world.eal.take_log();
    assert!(lines.iter().any(|line| line.text.contains("/absent/file.pcap")), "{lines:?}");
    assert_eq!(world.eal.take_log(), []);
}

#[test]
fn interrupt_unblocks_thread_in_system_call() {
    use std::io::{ErrorKind, Read as _, pipe};
    let (mut reader, _writer) = pipe().unwrap();
    // Use `read`, because `read_exact` would retry after the interrupt.
    let waiting = std::thread::spawn(move || reader.read(&mut [0]).unwrap_err().kind());

    while !waiting.is_finished() {
        rte_rs::interrupt(&waiting);
        std::thread::yield_now();
    }

    assert_eq!(waiting.join().unwrap(), ErrorKind::Interrupted);
}
