use std::collections::BTreeSet;
use std::fmt::Write as _;

use proptest::prelude::*;

use super::*;
use crate::amount::ByteSize;
use crate::check::check;
use crate::probe::tests::FakeHost;

mod many_workers;

fn node(text: &str) -> NodeFile {
    NodeFile::parse("sluice.toml", text).unwrap_or_else(|errors| panic!("{errors}"))
}

#[track_caller]
fn planned(fake: &FakeHost, text: &str) -> Plan {
    let report = check(&node(text), &fake.probe());
    report.plan().unwrap_or_else(|| panic!("{report}")).clone()
}

#[track_caller]
fn problems(fake: &FakeHost, text: &str) -> Vec<String> {
    let report = check(&node(text), &fake.probe());
    assert!(report.plan().is_none(), "{report}");
    let fails = report.findings().iter().filter(|f| f.severity == crate::check::Severity::Fail);
    fails.map(ToString::to_string).collect()
}

/// Formats a plan's CPUs as `control|worker,worker`, with `+` after a dedicated CPU.
fn cores(plan: &Plan) -> String {
    let workers: Vec<String> = plan
        .workers
        .iter()
        .map(|worker| match worker.share {
            Share::Dedicated => format!("{}+", worker.cpu),
            Share::Shared => worker.cpu.to_string(),
        })
        .collect();
    format!("{}|{}", plan.control, workers.join(","))
}

const NULL: &str = "[interfaces.a]\nkind = \"null\"\n";
/// A memif interface: fast enough to get a dedicated CPU, and usable on a fake host.
const FAST: &str = "[interfaces.a]\nkind = \"memif\"\nsocket = \"/run/m.sock\"\n";

#[test]
fn one_cpu_is_shared_by_control_and_worker() {
    let fake = FakeHost::bare();
    assert_eq!(cores(&planned(&fake, FAST)), "0|0");
}

#[test]
fn two_cpus_are_split_between_control_and_sleeping_worker() {
    let fake = FakeHost::bare();
    fake.cpus(2, 1, 1);
    assert_eq!(cores(&planned(&fake, FAST)), "0|1");
    fake.cpus(2, 1, 2);
    assert_eq!(cores(&planned(&fake, FAST)), "0|1", "two threads of one core are better than one");
}

#[test]
fn fast_interface_gets_dedicated_cpu_on_large_host() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 1);
    assert_eq!(cores(&planned(&fake, FAST)), "0,2-7|1+");
    assert_eq!(cores(&planned(&fake, NULL)), "0,2-7|1", "a slow one does not burn a CPU");
}

#[test]
fn sibling_thread_of_worker_cpu_is_left_idle() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 2);
    assert_eq!(cores(&planned(&fake, FAST)), "0,2-4,6,7|1+");
}

#[test]
fn isolated_cpus_are_used_only_for_workers() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 1).allow("0-5");
    fake.write("sys/devices/system/cpu/isolated", "6,7");
    assert_eq!(cores(&planned(&fake, FAST)), "0-5|6+");
}

#[test]
fn each_nic_gets_a_worker_on_its_numa_node() {
    let mut fake = FakeHost::bare();
    fake.cpus(16, 2, 1);
    for function in 0..2 {
        let address = format!("0000:3b:00.{function}");
        fake.nic(&address, Some("vfio-pci"), None, Some(20 + function));
        fake.write(&format!("sys/bus/pci/devices/{address}/numa_node"), "1");
    }
    fake.hugepages(1, 2048, 2048, 2048);
    let two = "[interfaces.a]\nkind = \"pci\"\naddress = \"3b:00.0\"\n\
               [interfaces.b]\nkind = \"pci\"\naddress = \"3b:00.1\"\n";
    let plan = planned(&fake, two);
    assert_eq!(cores(&plan), "0-7,10-15|8+,9+");
    assert!(plan.interfaces.iter().all(|interface| interface.queues == 2 && interface.numa == 1));
    assert_eq!((plan.memory.pages, plan.pools.len(), plan.pools[0].numa), (Pages::Hugepages, 1, 1));
    // A virtual interface adds no worker, and its peer needs only one queue.
    for kind in ["vhost-user", "memif"] {
        let more = format!("{two}[interfaces.v]\nkind = \"{kind}\"\nsocket = \"/run/v.sock\"\n");
        let plan = planned(&fake, &more);
        assert_eq!((plan.workers.len(), plan.interfaces[2].queues), (2, 1), "{kind}");
    }
}

const TWO_NICS: &str = "[interfaces.a]\nkind = \"pci\"\naddress = \"3b:00.0\"\n\
                        [interfaces.b]\nkind = \"pci\"\naddress = \"3b:00.1\"\nmtu = 9000\n";

#[test]
fn absent_or_unbound_nic_still_gets_worker_and_buffers() {
    let mut fake = FakeHost::bare();
    fake.cpus(8, 1, 1).hugepages(0, 2048, 2048, 2048);
    fake.nic("0000:3b:00.0", Some("igb"), Some("eth7"), Some(20));
    let file = node(TWO_NICS);
    assert_eq!(problems(&fake, TWO_NICS).len(), 2);

    let plan = crate::check::at_start(&file, &fake.probe()).unwrap();

    assert_eq!((plan.workers.len(), plan.memory.pages), (2, Pages::Hugepages));
    assert!(plan.mtu_max() >= 9000 && plan.pools[0].buffers > 2 * 2 * 2048);
    assert!(plan.has_buffers_for(&file.interfaces));
}

#[test]
fn interfaces_added_at_run_time_do_not_block_restart() {
    use crate::check::{at_start, without_added};
    let fake = FakeHost::bare();
    let enough = planned(&fake, NULL).memory.amount;
    let with = |added: &str| node(&format!("memory = \"{enough}\"\n{NULL}{added}"));
    let vms = (0..20).fold(String::new(), |mut text, vm| {
        writeln!(text, "[interfaces.vm{vm}]\nkind = 'vhost-user'\nsocket = '/run/{vm}'").unwrap();
        text
    });
    fake.credentials("0000000000000000", "0");
    let host = fake.probe();

    for added in [&vms, "[interfaces.b]\nkind = 'af_packet'\n"] {
        assert!(at_start(&with(added), &host).is_err(), "{added}");
        assert_eq!(
            without_added(&with(added), 1, &host),
            Some(at_start(&with(""), &host).unwrap())
        );
    }
    let nic = with("[interfaces.b]\nkind = 'pci'\nkernel = 'ens1'\n");
    assert_eq!(without_added(&nic, 1, &host).unwrap().memory.pages, Pages::Ordinary);
    let jumbo = with("[interfaces.b]\nkind = 'null'\nmtu = 9000\n");
    assert_eq!(without_added(&jumbo, 1, &host), None);
}

#[test]
fn af_packet_needs_no_dpdk_memory_beyond_buffers() {
    let mut fake = FakeHost::bare();
    fake.interface("a", "52:54:00:00:00:01");
    let (socket, null) = (planned(&fake, &NULL.replace("null", "af_packet")), planned(&fake, NULL));
    assert_eq!(socket.pools, null.pools);
    assert_eq!(null.memory.need.0 - socket.memory.need.0, ByteSize::mib(1).0);
}

#[test]
fn absent_nics_do_not_require_hugepages_at_start() {
    let plan = crate::check::at_start(&node(TWO_NICS), &FakeHost::bare().probe()).unwrap();
    assert_eq!(plan.memory.pages, Pages::Ordinary);
}

#[test]
fn spare_buffers_use_only_leftover_hugepages() {
    let fake = FakeHost::bare();
    fake.hugepages(0, 2048, 2048, 2048);
    let (rich, nics) = (planned(&fake, NULL), node(TWO_NICS).interfaces);
    assert!(rich.has_buffers_for(&nics));

    let needed = rich.memory.amount.to_mib_ceil() / 2;
    fake.hugepages(0, 2048, needed, needed);
    let poor = planned(&fake, NULL);

    assert_eq!((poor.memory.pages, poor.memory.spare), (Pages::Hugepages, ByteSize(0)));
    assert_eq!(poor.pools[0].spare, 0);
    assert_eq!([rich.pools[0].stashes, poor.pools[0].stashes], [1, 0]);
    assert!(!poor.has_buffers_for(&nics));
}

#[test]
fn vms_with_tso_share_the_memory_for_super_frames() {
    let [without, with] = [false, true].map(|tso| {
        let vm = |n| format!("interfaces.v{n} = {{kind='vhost-user', role='client', socket='/run/{n}', tso={tso}}}\n");
        planned(&FakeHost::bare(), &(vm(1) + &vm(2))).memory
    });
    assert_eq!(with.need.0 - without.need.0, ByteSize::mib(20).0);
    assert_eq!(with.spare, without.spare);
}

#[test]
fn hugepages_advised_by_0_1_0_suffice_and_extra_enable_control_queues() {
    let nic = |n: u32| format!("[interfaces.n{n}]\nkind = \"pci\"\naddress = \"3b:00.{n}\"\n");
    let vm = "[interfaces.vm]\nkind = \"vhost-user\"\nrole = \"client\"\nsocket = \"/run/vm\"\n";
    for (text, pages) in [(nic(0), 11), (nic(0) + vm, 12), (nic(0) + &nic(1), 15)] {
        for (free, has_control_queue) in [(pages, false), (pages + 5, true)] {
            let mut fake = FakeHost::bare();
            fake.nic("0000:3b:00.0", Some("vfio-pci"), None, Some(7));
            fake.nic("0000:3b:00.1", Some("vfio-pci"), None, Some(8));
            fake.hugepages(0, 2048, free, free);

            let (plan, wanted) = (planned(&fake, &text), node(&text).interfaces);

            let PlannedMemory { pages: kind, amount, spare, .. } = plan.memory;
            assert_eq!(kind, Pages::Hugepages);
            assert!(amount.0 + spare.0 <= ByteSize::mib(2 * free).0, "{text}");
            assert!(plan.has_buffers_for(&wanted), "{text}");
            let opened = plan.interface(&wanted[0], plan.interfaces[0].device.clone(), None);
            assert_eq!(opened.nic.control_queue, has_control_queue, "{free} pages for {text}");
        }
    }
}

#[test]
fn two_nics_and_vm_fall_back_to_one_worker_on_release_0_1_0_hugepages() {
    let text = "[interfaces.a]\nkind = \"pci\"\naddress = \"3b:00.0\"\n\
                [interfaces.b]\nkind = \"pci\"\naddress = \"3b:00.1\"\n\
                [interfaces.vm]\nkind = \"vhost-user\"\nrole = \"client\"\nsocket = \"/run/vm\"\n";
    for (free, workers) in [(16, 1), (64, 2)] {
        let mut fake = FakeHost::bare();
        fake.nic("0000:3b:00.0", Some("vfio-pci"), None, Some(7));
        fake.nic("0000:3b:00.1", Some("vfio-pci"), None, Some(8));
        fake.cpus(8, 1, 1).hugepages(0, 2048, free, free);
        let plan = planned(&fake, text);
        assert_eq!((plan.memory.pages, plan.workers.len()), (Pages::Hugepages, workers));
    }
}

#[test]
fn a_thousand_vms_need_no_more_buffers_than_forty() {
    let buffers = |count: usize| {
        let text = (0..count).fold(String::new(), |mut text, n| {
            let _ = writeln!(
                text,
                "[interfaces.v{n}]\nkind = \"vhost-user\"\nrole = \"client\"\nsocket = \"/run/{n}\""
            );
            text
        });
        planned(&FakeHost::bare(), &text).pools[0].buffers
    };
    assert_eq!(buffers(1000), buffers(40));
}

#[test]
fn explicit_core_list_is_used_for_workers() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 1);
    let listed = |interface| planned(&fake, &format!("cores = \"2,4-6\"\n{interface}"));
    assert_eq!(cores(&listed(FAST)), "0,1,3,7|2+,4+,5+,6+");
    assert_eq!(cores(&listed(NULL)), "0,1,3,7|2,4,5,6", "a slow one does not burn a CPU");
    fake.cpus(2, 1, 1);
    assert_eq!(cores(&planned(&fake, &format!("cores = \"0-1\"\n{NULL}"))), "0,1|0,1");
}

#[test]
fn offline_or_forbidden_cores_are_rejected() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 1).allow("0-3");
    assert_eq!(
        problems(&fake, &format!("cores = \"3,7-9\"\n{NULL}")),
        [
            " FAIL  CPU              cores = \"3,7-9\" names CPU 8,9, which this host does not have online   \
          fix: set cores = to some of 0-7, or to \"auto\""
        ]
    );
    assert_eq!(
        problems(&fake, &format!("cores = \"3-5\"\n{NULL}")),
        [
            " FAIL  CPU              cores = \"3-5\" names CPU 4,5, which this process may not run on   \
          fix: set cores = to some of 0-3, or widen AllowedCPUs= of the service"
        ]
    );
}

#[test]
fn two_workers_on_one_core_warn() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 2);
    let report = check(&node(&format!("cores = \"1,5\"\n{NULL}")), &fake.probe());
    assert!(report.plan().is_some());
    assert!(report.to_string().contains(
        "CPUs 1,5 are hardware threads of one core: two workers there slow each other   \
         fix: keep only 1 of them in cores ="
    ));
}

#[test]
fn single_queue_device_is_shared_by_two_workers() {
    let fake = FakeHost::bare();
    fake.cpus(4, 1, 1);
    let plan = planned(&fake, "cores = \"1,2\"\n[interfaces.a]\nkind = \"ring\"\n");
    assert_eq!((plan.workers.len(), plan.interfaces[0].queues), (2, 1));
}

#[test]
fn every_queue_of_a_vdev_is_opened_even_by_one_worker() {
    let fake = FakeHost::bare();
    fake.cpus(4, 1, 1);
    let vdev = "[interfaces.a]\nkind = 'vdev'\ndriver = 'net_af_packet'\nqueues = 2\n";
    let plan = planned(&fake, &format!("cores = '1'\n{vdev}"));
    assert_eq!((plan.workers.len(), plan.interfaces[0].queues), (1, 2));
}

#[test]
fn cpu_quota_below_thread_count_warns() {
    let fake = FakeHost::bare();
    fake.cpus(4, 1, 1);
    fake.write("proc/thread-self/cgroup", "0::/a\n");
    fake.write("sys/fs/cgroup/a/cpu.max", "125000 100000");
    let report = check(&node(NULL), &fake.probe());
    assert!(report.to_string().contains(
        "the control group grants 1.25 CPUs for 2 busy threads: workers will stall   \
         fix: set CPUQuota=200% or none in the service unit"
    ));
}

#[test]
fn missing_hugepages_fall_back_to_ordinary_memory_with_warning() {
    let fake = FakeHost::bare();
    let report = check(&node(NULL), &fake.probe());
    assert_eq!(report.plan().unwrap().memory.pages, Pages::Ordinary);
    let amount = report.plan().unwrap().memory.amount;
    let text = report.to_string();
    assert!(
        text.contains(&format!(
            "warn  hugepages        none: using {amount} of ordinary memory (functional, not a \
             performance result)   fix: echo "
        )),
        "{text}"
    );
    // Too few hugepages cause the same fallback, and the warning gives both amounts.
    fake.hugepages(0, 2048, 2, 1);
    let text = check(&node(NULL), &fake.probe()).to_string();
    assert!(text.contains("on NUMA 0, free 2MiB: using "), "{text}");
}

#[test]
fn suggested_hugepage_count_is_exactly_sufficient() {
    let mut fake = FakeHost::bare();
    fake.nic("0000:3b:00.0", Some("vfio-pci"), None, Some(7));
    fake.hugepages(0, 2048, 16, 4);
    let nic = "[interfaces.a]\nkind = \"pci\"\naddress = \"3b:00.0\"\n";
    let problems = problems(&fake, nic);
    assert_eq!(problems.len(), 1);
    let (_, fix) = problems[0].split_once("fix: echo ").unwrap();
    let (count, path) = fix.split_once(" > /sys/devices/system/node/node0/").unwrap();
    assert_eq!(path, "hugepages/hugepages-2048kB/nr_hugepages");
    let count: u64 = count.parse().unwrap();
    // Twelve of the pages are in use by another process.
    fake.hugepages(0, 2048, count - 1, count - 1 - 12);
    assert!(check(&node(nic), &fake.probe()).plan().is_none());
    fake.hugepages(0, 2048, count, count - 12);
    assert_eq!(planned(&fake, nic).memory.pages, Pages::Hugepages);
}

#[test]
fn too_little_memory_is_rejected_with_required_amount() {
    let fake = FakeHost::bare();
    let need = planned(&fake, NULL).memory.need;
    let text = problems(&fake, &format!("memory = \"8MiB\"\n{NULL}"));
    assert!(text[0].contains("memory = \"8MiB\" is less than the"), "{text:?}");
    assert!(text[0].ends_with(&format!("fix: set memory = \"auto\" or \"{need}\"")), "{text:?}");
    // The amount that the fix suggests is enough.
    let plan = planned(&fake, &format!("memory = \"{need}\"\n{NULL}"));
    assert!(plan.memory.amount >= need);
}

#[test]
fn plan_exceeding_available_memory_is_rejected() {
    let fake = FakeHost::bare();
    fake.write("proc/meminfo", "MemAvailable: 10240 kB\n");
    let text = problems(&fake, NULL);
    assert!(text[0].contains("only 10MiB is available without swapping"), "{text:?}");
}

#[test]
fn memory_setting_above_the_hosts_ram_is_blamed_and_no_hugepages_are_advised() {
    let fake = FakeHost::bare();
    fake.write("proc/meminfo", "MemAvailable: 1048576 kB\n");
    let file = format!("memory = \"512GiB\"\n{NULL}");
    let text = problems(&fake, &file);
    assert!(text[0].contains("fix: set memory = \"auto\" or "), "{text:?}");
    let report = check(&node(&file), &fake.probe()).to_string();
    assert!(!report.contains("nr_hugepages"), "{report}");
}

#[test]
fn host_without_interfaces_gets_one_worker_and_one_pool() {
    let plan = planned(&FakeHost::bare(), "");
    assert_eq!((plan.interfaces.len(), plan.workers.len(), plan.pools.len()), (0, 1, 1));
}

#[test]
fn planned_buffer_size_fits_every_mtu() {
    for mtu in 68..=9600 {
        let fake = placeholder(&"a".parse().unwrap(), 0);
        let interface = PlannedInterface { mtu, ..fake };
        let pools = memory::pools(&[interface], &[], Pages::Ordinary);
        assert!(pools[0].data_room >= rte_rs::data_room_for_mtu(mtu), "{mtu}");
    }
}

proptest! {
    // Few cases, because each creates a fake host of about a hundred files.
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn plans_for_random_hosts_are_consistent(
        cores in 1u32..=12,
        threads in 1u32..=2,
        nodes in 1u32..=2,
        isolated in 0u32..3,
        list in prop::option::of(prop::collection::btree_set(0u32..26, 1..5)),
        mtus in prop::collection::vec((0usize..4, 68u16..=9600), 0..20),
        hugepages in prop::option::of(0u64..400),
    ) {
        let fake = FakeHost::bare();
        let count = cores * threads * nodes;
        fake.cpus(count, nodes, threads);
        if isolated > 0 && isolated < count {
            let first = count - isolated;
            fake.write("sys/devices/system/cpu/isolated", &format!("{first}-{}", count - 1));
            fake.allow(&format!("0-{}", first - 1));
        }
        if let Some(free) = hugepages {
            fake.hugepages(0, 2048, free, free);
        }
        let mut text = String::new();
        if let Some(list) = list {
            let list: CpuSet = list.into_iter().collect();
            let _ = writeln!(text, "cores = \"{list}\"");
        }
        for (n, (kind, mtu)) in mtus.iter().enumerate() {
            let (kind, mtu) = match kind {
                0 => ("kind = \"null\"".to_owned(), *mtu),
                1 => ("kind = \"tap\"".to_owned(), *mtu),
                2 => (format!("kind = \"memif\"\nsocket = \"/run/{n}\""), *mtu),
                _ => (format!("kind = \"vhost-user\"\nsocket = \"/run/{n}\""), *mtu),
            };
            let _ = writeln!(text, "[interfaces.n{n}]\n{kind}\nmtu = {mtu}");
        }
        let host = fake.probe();
        let report = check(&node(&text), &host);
        prop_assert_eq!(report.plan().is_none(), report.problems() > 0);
        if let Some(plan) = report.plan() {
            check_consistency(plan, &host)?;
        }
    }
}

fn check_consistency(plan: &Plan, host: &Host) -> Result<(), TestCaseError> {
    let cpus: BTreeSet<u32> = plan.workers.iter().map(|worker| worker.cpu).collect();
    prop_assert_eq!(cpus.len(), plan.workers.len(), "no CPU has two workers");
    prop_assert!(!plan.workers.is_empty() && !plan.control.is_empty());
    for worker in &plan.workers {
        prop_assert!(host.cpus.allowed.contains(worker.cpu));
        let shared = plan.control.contains(worker.cpu);
        prop_assert!(!shared || worker.share == Share::Shared, "a dedicated CPU is nobody else's");
    }
    prop_assert!(plan.control.iter().all(|cpu| host.cpus.allowed.contains(cpu)));
    for interface in &plan.interfaces {
        prop_assert!((1..=plan.workers.len()).contains(&usize::from(interface.queues)));
        let pool = plan.pools.iter().find(|pool| pool.numa == interface.numa);
        let pool = pool.expect("every interface has buffers on its node");
        prop_assert!(pool.data_room >= interface.mtu + 14 + 8);
    }
    // The buffers must suffice when all rings, caches and transmit buffers are full.
    let rings: u64 = plan
        .interfaces
        .iter()
        .filter(|i| !matches!(i.device, PlannedDevice::VhostUser { .. }))
        .map(|i| u64::from(i.queues) * u64::from(i.rx_descriptors + i.tx_descriptors))
        .sum();
    let caches = plan.workers.len() as u64 * u64::from(CACHE) * 3 / 2;
    let transmit = (plan.workers.len() * plan.interfaces.len() * 32) as u64;
    let buffers: u64 = plan.pools.iter().map(|pool| u64::from(pool.buffers)).sum();
    prop_assert!(buffers >= rings + caches + transmit);
    let payload: u64 = plan
        .pools
        .iter()
        .map(|pool| u64::from(pool.buffers) * (128 + 128 + u64::from(pool.data_room)))
        .sum();
    prop_assert!(plan.memory.need > ByteSize(payload));
    prop_assert!(plan.memory.amount >= plan.memory.need);
    if plan.memory.pages == Pages::Hugepages {
        let free: u64 = plan.pools.iter().map(|pool| host.memory.free_hugepages(pool.numa).0).sum();
        prop_assert!(free >= plan.memory.amount.0 + plan.memory.spare.0);
    }
    Ok(())
}
