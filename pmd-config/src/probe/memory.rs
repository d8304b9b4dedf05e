//! Probes memory: hugepages per NUMA node, and available ordinary memory.

use std::collections::BTreeSet;
use std::path::PathBuf;

use super::cgroup::Cgroup;
use super::root::Root;
use crate::amount::ByteSize;

/// The memory of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostMemory {
    /// Hugepages, by NUMA node and then by page size.
    pub hugepages: Vec<Hugepages>,
    /// Ordinary memory that is available without swapping, within the process's control group.
    pub available: ByteSize,
    /// Total memory of the machine.
    pub total: ByteSize,
    /// Whether the kernel counts hugepages by NUMA node.
    has_numa: bool,
}

/// The hugepages of one size on one NUMA node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hugepages {
    /// The NUMA node; 0 on a host without NUMA.
    pub numa: u32,
    /// The page size.
    pub page: ByteSize,
    /// Number of pages that the kernel has reserved.
    pub total: u64,
    /// Number of unused pages.
    pub free: u64,
}

impl HostMemory {
    pub(super) fn probe(root: &Root, cgroup: &Cgroup) -> Self {
        let meminfo = root.text("/proc/meminfo").unwrap_or_default();
        let field = |key: &str| {
            let rest = meminfo.lines().find_map(|line| line.strip_prefix(key));
            let kib =
                rest.and_then(|rest| rest.trim().strip_suffix("kB")?.trim().parse::<u64>().ok());
            ByteSize(kib.unwrap_or(0).saturating_mul(1024))
        };
        let available = field("MemAvailable:");
        let available = cgroup.memory.map_or(available, |limit| available.min(limit));
        let mut hugepages = Vec::new();
        for node in super::numbered(root, "/sys/devices/system/node", "node") {
            hugepages.extend(pages_in(root, &of_node(node), node));
        }
        let has_numa = !hugepages.is_empty();
        if !has_numa {
            hugepages = pages_in(root, WITHOUT_NUMA, 0);
        }
        Self { hugepages, available, total: field("MemTotal:"), has_numa }
    }

    /// Counts as free the hugepages that the daemon `pid` will release when it exits. If its maps cannot be read, all
    /// used pages are assumed to be the daemon's.
    pub(crate) fn release(&mut self, root: &Root, pid: Option<u32>) {
        let maps = pid.and_then(|pid| root.text(format!("/proc/{pid}/numa_maps")));
        for pages in &mut self.hugepages {
            let held = maps.as_ref().map_or(pages.total, |maps| held_by_dpdk(maps, pages));
            pages.free = pages.free.saturating_add(held).min(pages.total);
        }
    }

    /// Pretends that each of `nodes` has more hugepages than any plan needs.
    pub(crate) fn assume_hugepages(&mut self, nodes: impl Iterator<Item = u32>) {
        let ample =
            |numa| Hugepages { numa, page: ByteSize::mib(2), total: 1 << 20, free: 1 << 20 };
        self.hugepages = nodes.collect::<BTreeSet<u32>>().into_iter().map(ample).collect();
    }

    /// The hugepages of the smallest size on a node. The kernel can allocate those at any time, large ones only at
    /// boot.
    pub(crate) fn smallest_pages(&self, numa: u32) -> Option<Hugepages> {
        self.hugepages
            .iter()
            .filter(|pages| pages.numa == numa)
            .min_by_key(|pages| pages.page)
            .copied()
    }

    /// The sysfs file that sets the number of `pages`.
    pub(crate) fn count_file(&self, pages: Hugepages) -> PathBuf {
        let folder = if self.has_numa { of_node(pages.numa) } else { WITHOUT_NUMA.to_owned() };
        format!("{folder}/hugepages-{}kB/nr_hugepages", pages.page.0 / 1024).into()
    }

    /// Whether the kernel has reserved any hugepages.
    pub fn has_hugepages(&self) -> bool {
        self.hugepages.iter().any(|pages| pages.total > 0)
    }

    /// Total size of the free hugepages on node `numa`.
    pub fn free_hugepages(&self, numa: u32) -> ByteSize {
        let of_node = self.hugepages.iter().filter(|pages| pages.numa == numa);
        ByteSize(of_node.map(|pages| pages.free.saturating_mul(pages.page.0)).sum())
    }
}

const WITHOUT_NUMA: &str = "/sys/kernel/mm/hugepages";

fn of_node(numa: u32) -> String {
    format!("/sys/devices/system/node/node{numa}/hugepages")
}

/// Returns how many of `pages` are in DPDK's own segments, excluding VM memory that the daemon also maps.
fn held_by_dpdk(numa_maps: &str, pages: &Hugepages) -> u64 {
    let (size, node) =
        (format!("kernelpagesize_kB={}", pages.page.0 / 1024), format!("N{}=", pages.numa));
    let segments = numa_maps.lines().filter(|line| line.contains("file=/memfd:seg_"));
    let words = segments.filter(|line| line.ends_with(&size)).flat_map(str::split_whitespace);
    words
        .filter_map(|word| word.strip_prefix(&node)?.parse::<u64>().ok())
        .fold(0, u64::saturating_add)
}

fn pages_in(root: &Root, folder: &str, numa: u32) -> Vec<Hugepages> {
    let mut pages: Vec<Hugepages> = root
        .names(folder)
        .iter()
        .filter_map(|name| {
            let kib: u64 = name.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse().ok()?;
            Some(Hugepages {
                numa,
                page: ByteSize(kib.checked_mul(1024)?),
                total: root.number(format!("{folder}/{name}/nr_hugepages"))?,
                free: root.number(format!("{folder}/{name}/free_hugepages"))?,
            })
        })
        .collect();
    pages.sort_by_key(|pages| pages.page);
    pages
}
