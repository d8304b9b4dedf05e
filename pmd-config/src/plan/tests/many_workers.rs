//! Plans for hosts with two sockets, fast NICs or many workers.

use std::fmt::Write as _;

use super::{NULL, cores, node, planned};
use crate::check::{Severity, check};
use crate::node::NodeFile;
use crate::plan::{Pages, Plan, Share, hugepages_by_node, nic_speed, shares};
use crate::probe::tests::FakeHost;

const X710: &str = "0x1572";
const XL710: &str = "0x1583";
const E810_100G: &str = "0x1592";

/// Returns a host with CPUs 0-15 on node 0 and 16-31 on node 1, and a node file with its NICs, each a model and a node.
fn two_sockets(nics: &[(&str, u32)]) -> (FakeHost, String) {
    let (mut fake, mut text) = (FakeHost::bare(), String::new());
    fake.cpus(32, 2, 1).hugepages(0, 2048, 2048, 2048).hugepages(1, 2048, 2048, 2048);
    for (at, (model, numa)) in (0..).zip(nics) {
        let address = format!("0000:3b:00.{at}");
        fake.nic(&address, Some("vfio-pci"), None, Some(20 + at));
        fake.write(&format!("sys/bus/pci/devices/{address}/device"), model);
        fake.write(&format!("sys/bus/pci/devices/{address}/numa_node"), &numa.to_string());
        writeln!(text, "[interfaces.n{at}]\nkind = 'pci'\naddress = '{address}'").unwrap();
    }
    fake.write("lib/firmware/intel/ice/ddp/ice.pkg", "");
    (fake, text)
}

/// Returns the CPUs that poll each interface, and its number of queue pairs.
fn polling(plan: &Plan) -> Vec<(Vec<u32>, u16)> {
    let cpus = |pollers: &[usize]| pollers.iter().map(|at| plan.workers[*at].cpu).collect();
    plan.interfaces.iter().map(|one| (cpus(&one.pollers), one.queues)).collect()
}

/// Returns the fixes of the warnings about the number and the nodes of the workers.
fn advice(fake: &FakeHost, text: &str) -> Vec<String> {
    let report = check(&node(text), &fake.probe());
    let warnings = report.findings().iter().filter(|one| one.severity == Severity::Warn);
    let placement = warnings.filter(|one| one.subject == "workers" || one.text.contains("NUMA"));
    placement.filter_map(|one| one.fix.clone()).collect()
}

fn vms(count: usize, tso: bool) -> String {
    (0..count).fold(String::new(), |mut text, vm| {
        let keys =
            format!("kind = 'vhost-user', role = 'client', socket = '/run/{vm}', tso = {tso}");
        writeln!(text, "interfaces.v{vm} = {{ {keys} }}").unwrap();
        text
    })
}

#[test]
fn each_nic_is_polled_from_its_own_node() {
    let (fake, text) = two_sockets(&[(X710, 0), (X710, 1)]);
    assert_eq!(polling(&planned(&fake, &text)), [(vec![1], 2), (vec![16], 2)]);
    assert_eq!(advice(&fake, &text), [""; 0]);

    let listed = format!("cores = '1-8,16-23'\n{text}");
    let expected: [(Vec<u32>, u16); 2] = [((1..=8).collect(), 16), ((16..=23).collect(), 16)];
    assert_eq!(polling(&planned(&fake, &listed)), expected);
    assert_eq!(advice(&fake, &listed), [""; 0]);
}

#[test]
fn auto_sizes_each_node_by_the_speed_of_its_nics() {
    let (fake, text) = two_sockets(&[(XL710, 0), (E810_100G, 1)]);
    // Six queues would load the four pollers of the second NIC unevenly, and four would leave two workers without one.
    assert_eq!(polling(&planned(&fake, &text)), [(vec![1, 2], 6), (vec![16, 17, 18, 19], 8)]);
    assert_eq!(advice(&fake, &text), [""; 0]);
}

#[test]
fn learner_runs_on_the_node_with_the_most_workers() {
    let (fake, text) = two_sockets(&[(X710, 0), (E810_100G, 1)]);
    assert_eq!(planned(&fake, &text).learner.to_string(), "20-31");
    assert_eq!(planned(&fake, &format!("cores = '1,16-31'\n{text}")).learner.to_string(), "0,2-15");
}

#[test]
fn configured_speed_overrides_the_model() {
    let host = two_sockets(&[(E810_100G, 0)]).0.probe();
    let speeds = [None, Some(1000), Some(25_000), Some(50_000)];
    assert_eq!(speeds.map(|speed| nic_speed::workers(speed, host.pci.first())), [4, 1, 1, 2]);
}

#[test]
fn auto_takes_at_most_half_of_a_node_or_its_isolated_cores() {
    let (fake, text) = two_sockets(&[(E810_100G, 1); 3]);
    assert_eq!(planned(&fake, &text).workers.len(), 8);
    fake.write("sys/devices/system/cpu/isolated", "27-31");
    assert_eq!(cores(&planned(&fake, &text)), "0-26|27+,28+,29+,30+,31+");
}

#[test]
fn placement_advice_leads_to_no_further_warning() {
    let (fake, text) = two_sockets(&[(X710, 0), (X710, 1)]);
    let far = advice(&fake, &format!("cores = '1,2'\n{text}"));
    assert_eq!(far, ["list the workers' CPUs in cores =, with at least one of NUMA 1"]);
    assert_eq!(advice(&fake, &format!("cores = '1,2,16'\n{text}")), [""; 0]);

    let (fake, text) = two_sockets(&[(X710, 1)]);
    let unused = advice(&fake, &format!("cores = '1,16'\n{text}"));
    assert_eq!(unused, ["unless they are meant for VMs, name CPUs of NUMA 1 instead in cores ="]);
    assert_eq!(advice(&fake, &format!("cores = '16,17'\n{text}")), [""; 0]);
}

#[test]
fn hugepages_are_taken_on_the_nodes_of_the_nics() {
    let (fake, text) = two_sockets(&[(X710, 1)]);
    let plan = planned(&fake, &text);
    let all = plan.memory.amount.to_mib_ceil() + plan.memory.spare.to_mib_ceil();
    assert_eq!(hugepages_by_node(&plan), [0, u32::try_from(all).unwrap()]);

    let (fake, text) = two_sockets(&[(X710, 0), (X710, 1)]);
    for pages in [28, 32, 64, 2048] {
        fake.hugepages(0, 2048, pages, pages).hugepages(1, 2048, pages, pages);
        let plan = planned(&fake, &text);
        let taken = hugepages_by_node(&plan);
        assert_eq!(taken.len(), 2);
        for (pool, taken) in plan.pools.iter().zip(taken) {
            assert!((pool.size.to_mib_ceil()..=2 * pages).contains(&u64::from(taken)), "{pages}");
        }
    }
}

#[test]
fn pool_on_another_node_does_not_cost_workers_or_control_queues() {
    let (fake, text) = two_sockets(&[(E810_100G, 0), (E810_100G, 1)]);
    let text = text.replace("kind =", "mtu = 9000\nkind =");
    let ample = planned(&fake, &text);
    for (numa, share) in shares(&ample.pools, ample.memory.amount) {
        // As many as `sluice host setup` reserves.
        let pages = (share.to_mib_ceil() + 512).div_ceil(2);
        fake.hugepages(numa, 2048, pages, pages);
    }

    let plan = planned(&fake, &text);

    assert_eq!((plan.workers.len(), plan.memory.has_control_buffers), (8, true));
    assert_eq!(advice(&fake, &text), [""; 0]);
}

#[test]
fn spare_buffers_fit_the_hugepages_of_their_own_node() {
    let (fake, nics) = two_sockets(&[(X710, 0), (X710, 1)]);
    for memory in ["auto", "1GiB"] {
        for pages in 16..80 {
            fake.hugepages(1, 2048, pages, pages);
            let plan = planned(&fake, &format!("memory = '{memory}'\n{nics}"));
            let pool = plan.pools[1];
            let extra =
                u64::from(pool.capacity() - pool.buffers) * (u64::from(pool.data_room) + 384);
            assert!(pool.size.0 + extra <= pages << 21, "{memory}, {pages} pages");
            assert!(u64::from(hugepages_by_node(&plan)[1]) <= 2 * pages, "{memory}, {pages} pages");
        }
    }
}

#[test]
fn nics_get_control_queues_only_if_the_pool_has_buffers_for_them() {
    let (fake, text) = two_sockets(&[(X710, 0)]);
    let ample = planned(&fake, &text);
    let pages = ample.memory.amount.to_mib_ceil() / 2;

    let scarce = planned(fake.hugepages(0, 2048, pages, pages), &text);

    assert_eq!([ample, scarce].map(|plan| plan.interfaces[0].nic.control_queue), [true, false]);
}

#[test]
fn fast_nics_start_on_the_hugepages_of_an_earlier_release() {
    let (slow, text) = two_sockets(&[(X710, 0), (X710, 0)]);
    let (fast, _) = two_sockets(&[(E810_100G, 0), (E810_100G, 0)]);
    let least = planned(&slow, &text).memory.amount.to_mib_ceil() / 2;
    for pages in least..least + 24 {
        let [before, now] =
            [&slow, &fast].map(|fake| planned(fake.hugepages(0, 2048, pages, pages), &text));
        assert_eq!(now.memory.pages, Pages::Hugepages);
        assert!(now.workers.len() >= 2);
        assert_eq!(now.memory.has_control_buffers, before.memory.has_control_buffers, "{pages}");
        assert_eq!(advice(&fast, &text), ["sluice host setup"], "{pages}");
    }
}

#[test]
fn host_with_only_vms_keeps_one_worker_and_is_told_how_to_get_more() {
    let (fake, _) = two_sockets(&[]);
    for (keys, workers, has_hint) in [("", 1, true), ("workers = 4\n", 4, false)] {
        let text = format!("{keys}{}", vms(100, false));
        let report = check(&node(&text), &fake.probe());
        let hint = report.findings().iter().any(|one| one.text.contains("set workers = 2"));
        assert_eq!((planned(&fake, &text).workers.len(), hint), (workers, has_hint));
        assert_eq!(advice(&fake, &text), [""; 0]);
    }
}

#[test]
fn pool_covers_all_hand_over_rings_and_grows_with_workers_only() {
    let fake = FakeHost::bare();
    for workers in [2_usize, 4, 16, 64] {
        let [few, many] = [100, 1000]
            .map(|count| planned(&fake, &format!("workers = {workers}\n{}", vms(count, false))));
        assert_eq!(few.pools, many.pools);
        let (pool, ring) = (many.pools[0], many.memory.hand_over_ring);
        assert_eq!(ring, (8192 / workers).min(2048));
        assert!((pool.buffers + pool.hand_over) as usize > workers * (workers - 1) * ring);
    }
}

#[test]
fn scarce_memory_shortens_the_rings_and_keeps_the_smallest_super_frame_pool() {
    let (fake, text) = (FakeHost::bare(), format!("workers = 16\n{}", vms(100, true)));
    fake.hugepages(0, 2048, 2048, 2048);
    let ample = planned(&fake, &text).memory;
    assert_eq!((ample.hand_over_ring, ample.super_frames.bytes() >> 20), (512, 45));

    let pages = ample.amount.to_mib_ceil() / 2;
    let plan = planned(fake.hugepages(0, 2048, pages, pages), &text);

    assert_eq!((plan.memory.pages, plan.memory.spare.0), (Pages::Hugepages, 0));
    assert_eq!((plan.memory.hand_over_ring, plan.memory.super_frames.bytes() >> 20), (128, 20));
    assert!(plan.pools[0].buffers > 16 * 15 * 128);
}

#[test]
fn workers_key_sets_the_count_and_shares_cpus_if_it_must() {
    let fake = FakeHost::bare();
    fake.cpus(8, 1, 1);
    assert_eq!(
        cores(&planned(&fake, &format!("workers = 3\n{}", vms(1, false)))),
        "0,4-7|1+,2+,3+"
    );

    let crowded = format!("cores = '1,2'\nworkers = 3\n{}", vms(1, false));
    let plan = planned(&fake, &crowded);
    assert!(plan.is_overcommitted() && !planned(&fake, "cores = '1,2'").is_overcommitted());
    let placed: Vec<_> = plan.workers.iter().map(|worker| (worker.cpu, worker.share)).collect();
    assert_eq!(placed, [1, 2, 1].map(|cpu| (cpu, Share::Shared)));
    assert_eq!(advice(&fake, &crowded), ["remove workers =, or name more CPUs in cores ="]);

    let error = NodeFile::parse("n", &format!("cores = '1-3'\nworkers = 2\n{NULL}")).unwrap_err();
    assert!(error.to_string().contains("workers: 2 is fewer than the 3 CPUs in cores"), "{error}");
}
