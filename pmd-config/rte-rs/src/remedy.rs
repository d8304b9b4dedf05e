//! Maps DPDK log messages to remedies for the operator.

use crate::log::{LogLevel, LogLine};
use crate::log_phrase::Phrase;
use std::fmt;

/// DPDK's log lines for a failed operation, and a suggested remedy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnosis {
    /// DPDK's log lines, oldest first.
    pub lines: Vec<LogLine>,
    /// Suggested fix, if a line matches a known phrase.
    pub remedy: Option<&'static str>,
}

const fn eal(text: &'static str) -> Phrase {
    Phrase::new("librte_eal", text)
}

const NEEDS_PHYSICAL: &str = "a NIC on uio or on vfio without an IOMMU needs CAP_SYS_ADMIN, and \
                              has to be bound when sluiced starts: run `sluice host setup`, and \
                              restart sluiced";

/// Known log phrases and their remedies, in order of precedence. DPDK's lines are shown with or without a remedy, and a
/// test fails if the installed release lacks one of these phrases.
const REMEDIES: &[(Phrase, &str)] = &[
    (eal("physical addresses are not available"), NEEDS_PHYSICAL),
    (Phrase::new("librte_bus_pci", "iova mode but current mode"), NEEDS_PHYSICAL),
    (
        Phrase::new("librte_net_ice", "failed to load the ddp package"),
        "install the NIC's firmware, /lib/firmware/intel/ice/ddp/ice.pkg",
    ),
    (
        eal("cannot get hugepage information"),
        "mount hugetlbfs and reserve hugepages (`sysctl vm.nr_hugepages=N`), or run with ordinary memory",
    ),
    (
        eal("couldn't get fd on hugepage file"),
        "free hugepages or reserve more (`sysctl vm.nr_hugepages=N`)",
    ),
    (
        eal("cannot init memory"),
        "reserve more hugepages (`sysctl vm.nr_hugepages=N`), or ask for less memory",
    ),
    (eal("unsupported cpu type"), "DPDK was built for a newer CPU: install a build for this one"),
    (eal("lcore"), "name only CPUs that this process may run on (`taskset -p $$`)"),
    (
        eal("cannot set up dma remapping"),
        "raise the limit of locked memory (LimitMEMLOCK=infinity)",
    ),
    (
        eal("vfio group is not viable"),
        "bind every device of the NIC's IOMMU group to vfio-pci, or move the NIC to another slot",
    ),
    (
        Phrase::new("librte_net_tap", "/dev/net/tun"),
        "load the tun module (`modprobe tun`) and grant CAP_NET_ADMIN and access to /dev/net/tun",
    ),
    (
        Phrase::new("librte_net_tap", "tunsetiff"),
        "the name is taken by another kind of interface, or CAP_NET_ADMIN is missing",
    ),
    (Phrase::new("librte_net_pcap", "couldn't open"), "check that the file exists and can be read"),
    (
        Phrase::new("libc", "permission denied"),
        "run as root or grant the capabilities that the service unit lists",
    ),
    (eal("cannot find device"), "no such device: check its address with `lspci -D`"),
    // DPDK logs this for every failed probe, whatever the cause.
    (eal("driver cannot attach the device"), "run `sluice check --host`"),
];

impl Diagnosis {
    /// Searches `lines` for a known phrase. Errors take precedence over warnings.
    pub(crate) fn of(lines: Vec<LogLine>) -> Self {
        let find = |wanted: fn(LogLevel) -> bool| {
            let is_logged = |phrase: &Phrase| {
                lines.iter().any(|line| wanted(line.level) && phrase.is_in(&line.text))
            };
            REMEDIES.iter().find(|(phrase, _)| is_logged(phrase)).map(|(_, remedy)| *remedy)
        };
        let remedy = find(|level| level == LogLevel::Error)
            .or_else(|| find(|level| level > LogLevel::Error));
        Self { lines, remedy }
    }

    /// The lines that explain the failure: the errors if there are any, otherwise warnings and notices.
    fn relevant_lines(&self) -> impl Iterator<Item = &str> {
        let worst = if self.lines.iter().any(|line| line.level == LogLevel::Error) {
            LogLevel::Error
        } else {
            LogLevel::Notice
        };
        self.lines.iter().filter(move |line| line.level <= worst).map(|line| line.text.as_str())
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for line in self.relevant_lines() {
            write!(f, "{separator}{line}")?;
            separator = "; ";
        }
        if separator.is_empty() {
            f.write_str("DPDK gave no reason")?;
        }
        if let Some(remedy) = self.remedy {
            write!(f, ". To do: {remedy}")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Eal, EalOptions};

    #[test]
    fn installed_dpdk_contains_every_remedy_phrase() {
        Eal::start(&EalOptions::ordinary(16)).unwrap();
        let phrases = REMEDIES.iter().map(|(phrase, _)| *phrase);
        let missing: Vec<_> = phrases.filter(|phrase| phrase.is_printed() != Some(true)).collect();
        assert_eq!(missing, []);
    }

    #[test]
    fn specific_remedy_wins_over_generic_probe_failure() {
        let remedy = |texts: &[&str]| {
            let line = |text: &&str| LogLine { level: LogLevel::Error, text: (*text).to_owned() };
            Diagnosis::of(texts.iter().map(line).collect()).remedy.unwrap()
        };
        let failure = "EAL: Driver cannot attach the device (0000:3b:00.0)";
        assert_eq!(remedy(&[failure]), "run `sluice check --host`");
        let firmware = "ice_dev_init(): Failed to load the DDP package,Use safe-mode-support=1";
        assert!(remedy(&[firmware, failure]).ends_with("ice.pkg"));
        let iova = "EAL:   Expecting 'PA' IOVA mode but current mode is 'VA', not initializing";
        assert_eq!(remedy(&[iova, failure]), NEEDS_PHYSICAL);
    }
}
