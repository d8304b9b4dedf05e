//! Checks that a busy-polling worker has its core to itself.

use super::Findings;
use crate::cpu_set::CpuSet;
use crate::plan::{Plan, Share};
use crate::probe::Cpus;

pub(super) fn check(plan: &Plan, cpus: &Cpus, findings: &mut Findings) {
    let dedicated = plan.workers.iter().filter(|worker| worker.share == Share::Dedicated);
    let workers: CpuSet = dedicated.map(|worker| worker.cpu).collect();
    let threads = workers.iter().filter_map(|cpu| cpus.get(cpu));
    let cores: CpuSet = threads.flat_map(|cpu| cpu.siblings.iter()).collect();
    let with_control = cores.intersection(&plan.control);
    if !with_control.is_empty() {
        findings.warn(
            "CPU",
            format!(
                "the control threads run on CPU {with_control}, which shares a core with a worker and slows it"
            ),
            "leave all hardware threads of one core out of cores =",
        );
    }
    let exposed = cores.difference(&plan.control).difference(&cpus.isolated);
    if exposed.is_empty() {
        return;
    }
    let text = if exposed.intersection(&workers).is_empty() {
        format!(
            "CPU {exposed} shares a core with a worker and is not isolated: programs that run there slow the worker"
        )
    } else {
        format!(
            "CPU {exposed} is not isolated: other programs can stall a worker, which loses frames and can take links down"
        )
    };
    let isolated = exposed.union(&cpus.isolated);
    let others = cpus.online_set().difference(&isolated);
    let fix = format!(
        "put isolcpus=managed_irq,domain,{isolated} irqaffinity={others} on the kernel's command line, and reboot"
    );
    findings.warn("CPU", text, fix);
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::check::{Severity, check_for_operator};
    use crate::node::NodeFile;
    use crate::probe::tests::FakeHost;

    /// The warnings about CPUs on four cores, where CPU n + 4 is the second thread of core n.
    fn warnings(cores: &str, isolated: &str, interface: &str) -> Vec<String> {
        let mut fake = FakeHost::bare();
        fake.nic("0000:5e:00.1", Some("vfio-pci"), None, Some(23));
        fake.cpus(8, 1, 2).hugepages(0, 2048, 2048, 2048);
        fake.write("sys/devices/system/cpu/isolated", isolated);
        let text = format!("cores = '{cores}'\n[interfaces.a]\n{interface}");
        let node = NodeFile::parse(NodeFile::DEFAULT_PATH, &text).unwrap();
        let report = check_for_operator(&node, &fake.probe());
        assert!(report.plan().is_some(), "{report}");
        let found = report.findings().iter();
        let found = found.filter(|one| one.subject == "CPU" && one.severity == Severity::Warn);
        found.map(ToString::to_string).collect()
    }

    const NIC: &str = "kind = 'pci'\naddress = '5e:00.1'";

    #[test]
    fn dedicated_workers_and_their_sibling_threads_must_be_isolated() {
        for (cores, isolated, text, fix) in [
            ("1", "", "CPU 1,5 is not isolated", "domain,1,5 irqaffinity=0,2-4,6,7 "),
            ("1", "1", "CPU 5 shares a core with a worker and", "domain,1,5 "),
            ("1,2", "1,5,7", "CPU 2,6 is not isolated", "domain,1,2,5-7 irqaffinity=0,3,4 "),
            ("0-3", "0-3", "the control threads run on CPU 4-7", "out of cores ="),
        ] {
            let found = warnings(cores, isolated, NIC);
            assert_matches!(&found[..], [one] if one.contains(text) && one.contains(fix),
                "{found:?}");
        }
        assert_eq!(warnings("1", "1,5", NIC), [""; 0]);
    }

    #[test]
    fn sleeping_workers_need_no_isolation() {
        assert_eq!(warnings("1", "", "kind = 'tap'"), [""; 0]);
    }
}
