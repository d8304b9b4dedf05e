//! Keeps each NIC's traffic on its own NUMA node: how many workers a node gets, and which of them poll a NIC.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::{PlannedDevice, PlannedNic, PlannedWorker};
use crate::check::Findings;
use crate::cpu_set::CpuSet;
use crate::node::ObjectName;
use crate::probe::Cpus;

/// A NIC's demand for workers.
#[derive(Clone, Copy, Debug)]
pub(super) struct NicDemand {
    /// The NIC's node, if it is known.
    pub(super) numa: Option<u32>,
    /// Number of workers for its speed; at least one.
    pub(super) workers: usize,
}

/// Returns the preferred node of each worker that the NICs ask for, the most needed first: one for each NIC, then the
/// further ones of fast NICs. The first is the node with the most NICs, and every node gets one before any gets two.
pub(super) fn preferences(nics: &[NicDemand]) -> Vec<Option<u32>> {
    let mut counts = BTreeMap::<u32, usize>::new();
    for numa in nics.iter().filter_map(|nic| nic.numa) {
        *counts.entry(numa).or_default() += 1;
    }
    let rank = |numa: u32| (Reverse(counts.get(&numa).copied()), numa);
    let home = counts.keys().copied().min_by_key(|numa| rank(*numa));
    let mut wanted = Vec::new();
    for (at, nic) in nics.iter().enumerate() {
        let numa = nic.numa.or(home);
        let earlier = nics[..at].iter().filter(|other| other.numa.or(home) == numa).count();
        wanted.extend((0..nic.workers).map(|round| ((round, earlier, numa.map(rank)), numa)));
    }
    wanted.sort_unstable();
    wanted.into_iter().map(|(_, numa)| numa).collect()
}

/// Returns the workers that poll a device on node `numa`: those on that node, or all if it has none.
pub(super) fn pollers(workers: &[PlannedWorker], numa: Option<u32>) -> Vec<usize> {
    let local: Vec<usize> =
        (0..workers.len()).filter(|at| Some(workers[*at].numa) == numa).collect();
    if local.is_empty() { (0..workers.len()).collect() } else { local }
}

/// Returns the CPUs of `control` on the node with the most workers, or all of them if that node has none.
pub(super) fn near_most_workers(
    control: &CpuSet,
    workers: &[PlannedWorker],
    cpus: &Cpus,
) -> CpuSet {
    let count = |numa: u32| workers.iter().filter(|worker| worker.numa == numa).count();
    let busiest = workers.iter().map(|worker| worker.numa).min_by_key(|numa| Reverse(count(*numa)));
    let is_near = |cpu: &u32| cpus.get(*cpu).map(|cpu| cpu.numa) == busiest;
    let near: CpuSet = control.iter().filter(is_near).collect();
    if near.is_empty() { control.clone() } else { near }
}

/// Warns about NICs without a worker on their node. If there are none, warns about workers that poll no NIC. The two
/// fixes could contradict each other, so they are never given together.
pub(super) fn report<'a>(
    devices: impl Iterator<Item = (&'a ObjectName, &'a PlannedDevice, Option<u32>)>,
    workers: &[PlannedWorker],
    findings: &mut Findings,
) {
    let (mut nodes, mut polls_from_afar) = (Vec::new(), false);
    for (name, device, numa) in devices {
        let PlannedDevice::Pci(PlannedNic { address, .. }) = device else { continue };
        match numa {
            Some(numa) if workers.iter().any(|worker| worker.numa == numa) => nodes.push(numa),
            Some(numa) => {
                polls_from_afar = true;
                findings.warn(
                    format!("interface {name}"),
                    format!(
                        "{address} is on NUMA {numa}, and no worker is: every frame crosses sockets"
                    ),
                    format!("list the workers' CPUs in cores =, with at least one of NUMA {numa}"),
                );
            }
            None => polls_from_afar = true,
        }
    }
    let unused = workers.iter().filter(|worker| !nodes.contains(&worker.numa));
    let unused: CpuSet = unused.map(|worker| worker.cpu).collect();
    if let Some(numa) = nodes.first().filter(|_| !polls_from_afar && !unused.is_empty()) {
        findings.warn(
            "workers",
            format!("the workers on CPU {unused} poll no NIC, because their NUMA node has none"),
            format!("unless they are meant for VMs, name CPUs of NUMA {numa} instead in cores ="),
        );
    }
}
