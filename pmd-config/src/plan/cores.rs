//! Chooses the CPUs of the workers and the control threads.

use std::collections::BTreeSet;

use crate::check::{Findings, advice};
use crate::cpu_set::CpuSet;
use crate::node::{Cores, MAX_WORKERS};
use crate::probe::{Cpu, Cpus};

/// How a worker uses its CPU.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Share {
    /// The worker has the CPU to itself and busy-polls.
    Dedicated,
    /// The worker shares the CPU, and sleeps briefly when idle.
    Shared,
}

/// The placement of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PlannedWorker {
    /// The CPU that the worker is pinned to.
    pub cpu: u32,
    /// The NUMA node of that CPU.
    pub numa: u32,
    /// Whether the worker has the CPU to itself.
    pub share: Share,
}

/// The interfaces' requirements for CPUs.
pub(crate) struct Demand {
    /// Whether any interface is fast enough to justify a dedicated CPU.
    pub(crate) is_fast: bool,
    /// Whether the node file has an `idle_sleep`, with which even a dedicated CPU rests.
    pub(crate) rests: bool,
    /// The preferred NUMA node of each worker for `cores = "auto"`; at least one.
    pub(crate) nodes: Vec<Option<u32>>,
    /// Number of leading `nodes` that get any free core. The others get only a core that the host can spare.
    pub(crate) required: usize,
    /// The node file's `workers`.
    pub(crate) workers: Option<usize>,
}

/// The CPUs assigned to control threads and workers.
pub(crate) struct CorePlan {
    pub(crate) control: CpuSet,
    pub(crate) workers: Vec<PlannedWorker>,
}

/// Minimum number of CPUs for busy polling. With fewer, a busy-polling worker would starve the rest of the host.
const FEW_CPUS: usize = 4;

/// The largest CPU number that a thread can be pinned to here (`CPU_SETSIZE`).
const MAX_CPU: u32 = 1023;

pub(crate) fn choose(
    cores: &Cores,
    cpus: &Cpus,
    demand: &Demand,
    findings: &mut Findings,
) -> Option<CorePlan> {
    let mut plan = match cores {
        Cores::Auto => automatic(cpus, demand, findings)?,
        Cores::List(list) => listed(list, cpus, demand, findings)?,
    };
    if let Some(count) = demand.workers.filter(|count| *count > plan.workers.len()) {
        findings.warn(
            "workers",
            format!(
                "{count} workers take turns on {} CPU{}, which is slower than one on each",
                plan.workers.len(),
                if plan.workers.len() == 1 { "" } else { "s" }
            ),
            "remove workers =, or name more CPUs in cores =",
        );
        let shared =
            plan.workers.iter().map(|worker| PlannedWorker { share: Share::Shared, ..*worker });
        plan.workers = shared.cycle().take(count).collect();
    }
    report(&plan, cpus, demand, findings);
    Some(plan)
}

fn automatic(cpus: &Cpus, demand: &Demand, findings: &mut Findings) -> Option<CorePlan> {
    let allowed: Vec<&Cpu> = cpus
        .online
        .iter()
        .filter(|cpu| cpus.allowed.contains(cpu.id) && cpu.id <= MAX_CPU)
        .collect();
    if allowed.is_empty() {
        findings.fail("CPU", "this process may run on no CPU", "taskset -p -c 0 $$");
        return None;
    }
    // Use one hardware thread per core.
    let mut cores: Vec<&Cpu> = Vec::new();
    for cpu in &allowed {
        if !cores.iter().any(|core| core.siblings.contains(cpu.id)) {
            cores.push(cpu);
        }
    }
    let first = allowed[0].id;
    let dedicated = demand.is_fast && allowed.len() >= FEW_CPUS;
    let mut workers = pick(&cores, cpus, demand);
    if allowed.len() > 1 && workers.len() == 1 && workers[0].id == first {
        // With one core of two hardware threads, the worker gets the second thread.
        workers[0] = allowed[1];
    }
    let share = if dedicated { Share::Dedicated } else { Share::Shared };
    Some(split(&workers, share, cpus))
}

/// Picks the workers' cores from `cores`, and leaves at least one for other threads if there are two.
fn pick<'c>(cores: &[&'c Cpu], cpus: &Cpus, demand: &Demand) -> Vec<&'c Cpu> {
    let room = cores.len().saturating_sub(1).clamp(1, MAX_WORKERS);
    let first = cores.first().map(|cpu| cpu.id);
    let is_isolated = |cpu: &Cpu| cpus.isolated.contains(cpu.id);
    let has_isolated = cores.iter().any(|cpu| is_isolated(cpu));
    let mut workers: Vec<&Cpu> = Vec::new();
    for (at, numa) in demand.nodes.iter().enumerate() {
        let is_far = |cpu: &Cpu| numa.is_some_and(|numa| numa != cpu.numa);
        // The host can spare its isolated cores or, if it has none, half of each node.
        let is_spare = |cpu: &Cpu| {
            let on_node = |list: &[&Cpu]| list.iter().filter(|one| one.numa == cpu.numa).count();
            if has_isolated { is_isolated(cpu) } else { on_node(&workers) < on_node(cores) / 2 }
        };
        let free = cores.iter().copied().filter(|cpu| !workers.contains(cpu));
        let suitable = free.filter(|cpu| at < demand.required || (!is_far(cpu) && is_spare(cpu)));
        // Prefer isolated CPUs, then CPUs on the NIC's node, and avoid the first core, which handles interrupts and
        // most other work.
        let best = suitable
            .min_by_key(|cpu| (!is_isolated(cpu), is_far(cpu), Some(cpu.id) == first, cpu.id));
        workers.extend(best);
    }
    workers.truncate(room);
    workers
}

fn listed(
    list: &CpuSet,
    cpus: &Cpus,
    demand: &Demand,
    findings: &mut Findings,
) -> Option<CorePlan> {
    let missing = list.difference(&cpus.online_set());
    if !missing.is_empty() {
        let online = cpus.online_set();
        findings.fail(
            "CPU",
            format!("cores = \"{list}\" names CPU {missing}, which this host does not have online"),
            format!("set cores = to some of {online}, or to \"auto\""),
        );
        return None;
    }
    let denied = list.difference(&cpus.allowed);
    if !denied.is_empty() {
        findings.fail(
            "CPU",
            format!("cores = \"{list}\" names CPU {denied}, which this process may not run on"),
            format!(
                "set cores = to some of {}, or widen AllowedCPUs= of the service",
                cpus.allowed
            ),
        );
        return None;
    }
    if list.len() > MAX_WORKERS || list.iter().any(|cpu| cpu > MAX_CPU) {
        findings.fail(
            "CPU",
            format!(
                "cores = \"{list}\": at most {MAX_WORKERS} CPUs up to number {MAX_CPU} can be used"
            ),
            "name fewer CPUs",
        );
        return None;
    }
    let workers: Vec<&Cpu> = list.iter().filter_map(|id| cpus.get(id)).collect();
    for cpu in &workers {
        let twins = cpu.siblings.intersection(list);
        if twins.len() > 1 && twins.first() == Some(cpu.id) {
            findings.warn(
                "CPU",
                format!("CPUs {twins} are hardware threads of one core: two workers there slow each other"),
                format!("keep only {} of them in cores =", cpu.id),
            );
        }
    }
    let left = cpus.allowed.difference(list);
    // Dedicate CPUs only if there is a fast interface: busy polling does not make kernel interfaces faster.
    let dedicated = demand.is_fast && !left.is_empty();
    let share = if dedicated { Share::Dedicated } else { Share::Shared };
    Some(split(&workers, share, cpus))
}

/// Assigns the CPUs in `workers` to the workers and the remaining CPUs to the control threads. The control threads
/// avoid the workers' sibling hardware threads if possible.
fn split(workers: &[&Cpu], share: Share, cpus: &Cpus) -> CorePlan {
    let taken: CpuSet = workers.iter().map(|cpu| cpu.id).collect();
    let twins: CpuSet = workers.iter().flat_map(|cpu| cpu.siblings.iter()).collect();
    // Isolated CPUs are reserved for workers.
    let others = cpus.allowed.difference(&taken);
    let candidates = [
        others.difference(&twins).difference(&cpus.isolated),
        others.difference(&cpus.isolated),
        others,
        cpus.allowed.clone(),
    ];
    let control = candidates.into_iter().find(|set| !set.is_empty()).unwrap_or_default();
    let control: CpuSet = control.iter().filter(|cpu| *cpu <= MAX_CPU).collect();
    let workers = workers
        .iter()
        .map(|cpu| PlannedWorker {
            cpu: cpu.id,
            numa: cpu.numa,
            share: if control.contains(cpu.id) { Share::Shared } else { share },
        })
        .collect();
    CorePlan { control, workers }
}

fn report(plan: &CorePlan, cpus: &Cpus, demand: &Demand, findings: &mut Findings) {
    let taken: CpuSet = plan.workers.iter().map(|worker| worker.cpu).collect();
    let nodes: BTreeSet<u32> = cpus.online.iter().map(|cpu| cpu.numa).collect();
    let shared = plan.workers.iter().any(|worker| worker.share == Share::Shared);
    let how = if shared || demand.rests { "sleeping when idle" } else { "polling without a pause" };
    findings.ok(
        "CPU",
        format!(
            "{} CPUs ({} allowed) on {} NUMA node{}; workers on {taken}, {how}; control on {}",
            cpus.online.len(),
            cpus.allowed.len(),
            nodes.len(),
            if nodes.len() == 1 { "" } else { "s" },
            plan.control,
        ),
    );
    let threads = plan.workers.len() as u64 + 1;
    if let Some(milli) = cpus.quota_milli
        && milli < threads * 1000
    {
        findings.warn(
            "CPU",
            format!(
                "the control group grants {}.{:02} CPUs for {threads} busy threads: workers will stall",
                milli / 1000,
                milli % 1000 / 10
            ),
            format!("set CPUQuota={}% or none in the service unit", threads * 100),
        );
    }
    if !shared
        && let Some(governor) = cpus.governor.as_deref()
        && !matches!(governor, "performance")
    {
        findings.warn(
            "CPU",
            format!("frequency governor is {governor}: forwarding slows down when load is low"),
            advice::tmpfiles(
                "governor",
                "w /sys/devices/system/cpu/cpu*/cpufreq/scaling_governor - - - - performance",
            ),
        );
    }
}
