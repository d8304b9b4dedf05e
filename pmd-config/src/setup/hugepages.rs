//! Computes the number of hugepages to reserve on each NUMA node.

use super::step::Step;
use super::survey::Survey;
use crate::amount::ByteSize;
use crate::check::{self, Findings};
use crate::node::NodeFile;
use crate::probe::{Record, RecordedPages};

/// Spare memory on each used NUMA node, for interfaces that are added later. A NIC takes about 8 MiB per worker, and
/// three times as much with jumbo frames.
const ROOM: ByteSize = ByteSize::mib(512);
/// Caps the spare memory on a small host at the host's total memory divided by this.
const ROOM_DIVISOR: u64 = 16;

/// Stores the page counts in `record`, and returns the steps that apply them now. Sluice's pages are added to the
/// existing ones, which may be meant for stopped VMs.
pub(super) fn reserve(
    survey: &Survey,
    node: &NodeFile,
    record: &mut Record,
    findings: &mut Findings,
) -> Option<Vec<Step>> {
    let memory = &survey.host.memory;
    // Round down to a power of two, because the total varies slightly between boots.
    let room = ROOM.0.min(1 << (memory.total.0 / ROOM_DIVISOR).max(1).ilog2());
    let mut steps = Vec::new();
    let mut added = 0;
    for (numa, need) in check::hugepage_needs(node, &survey.host, findings)? {
        let Some(pages) = memory.smallest_pages(numa) else {
            let text = format!("the kernel offers none on NUMA {numa}");
            findings.fail("hugepages", text, "boot a kernel with CONFIG_HUGETLBFS");
            continue;
        };
        let count_of = |bytes: u64| bytes.div_ceil(pages.page.0.max(1));
        let earlier = record.hugepages.iter().find(|earlier| earlier.numa == numa);
        let before = earlier.map_or(pages.total, |earlier| earlier.before);
        let mut count = earlier.map_or(0, |earlier| earlier.count);
        count = count.max(before + count_of(need.0 + room));
        let coming = count.saturating_sub(pages.total) * pages.page.0;
        let free = memory.free_hugepages(numa).0;
        if free + coming < need.0 {
            // Other programs are using the reserved pages, so reserve more.
            count = pages.total + count_of(need.0 + room - free);
        }
        let file = memory.count_file(pages);
        if pages.total < count {
            added += (count - pages.total) * pages.page.0;
            let (page, from) = (pages.page, pages.total);
            steps.push(Step::Hugepages { numa, page, file: file.clone(), from, to: count });
        }
        record.hugepages.retain(|earlier| earlier.numa != numa);
        record.hugepages.push(RecordedPages { numa, file, before, count });
    }
    record.hugepages.sort_by_key(|pages| pages.numa);
    if added > memory.available.0 {
        let text = format!("need {} more, only {} is available", ByteSize(added), memory.available);
        findings.fail("hugepages", text, "free memory, or take fewer NICs with --nic");
    }
    Some(steps)
}
