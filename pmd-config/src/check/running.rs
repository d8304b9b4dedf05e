//! The host checks that the daemon runs itself. The daemon starts even if some interfaces are unusable, and checks each
//! interface when opening it.

use super::{Context, Findings, NotReady, Severity};
use crate::hotplug::{Difference, admit};
use crate::instance::Holder;
use crate::node::{Interface, Kind, NodeFile};
use crate::plan::{self, Pages, Plan, PlannedDevice};
use crate::probe::Host;

/// Makes the plan for a daemon that holds the lock. The plan includes room for interfaces that are not usable yet.
///
/// # Errors
/// Fails if a check that is not about an interface fails, or if the process may not open packet sockets.
pub fn at_start(node: &NodeFile, host: &Host) -> Result<Plan, NotReady> {
    let mut findings = Findings::default();
    let context = Context { node, host, holder: None };
    let name = super::name(node, host, &mut findings);
    super::folders(&context, &mut findings);
    for one in &node.interfaces {
        super::kernel::capabilities(host, one, &mut findings);
    }
    let devices: Vec<_> =
        node.interfaces.iter().map(|one| interface(node, host, one).ok()).collect();
    let plan = name.and_then(|name| plan::plan(node, host, &name, &devices, &mut findings));
    super::advise_persistent_hugepages(&context, &mut findings);
    plan.filter(|_| !findings.has_failed()).ok_or_else(|| not_ready(findings))
}

/// Makes a plan for only the interfaces before index `first_added`. Returns `None` unless a daemon running with that
/// plan would accept the remaining interfaces as run-time additions.
///
/// An interface added at run time must not prevent the daemon's next start, because only a running daemon can remove
/// that interface.
pub fn without_added(node: &NodeFile, first_added: usize, host: &Host) -> Option<Plan> {
    let (own, added) = node.interfaces.split_at_checked(first_added)?;
    let plan = at_start(&NodeFile { interfaces: own.to_vec(), ..node.clone() }, host).ok()?;
    // Without hugepages a NIC is never opened, so it needs no buffers or port ID.
    let opens = |one: &&Interface| {
        plan.memory.pages == Pages::Hugepages || !matches!(one.kind, Kind::Pci(_))
    };
    let all: Vec<_> = own.iter().chain(added.iter().filter(opens)).cloned().collect();
    let added = added.iter().filter(opens).map(|one| one.name.clone()).collect();
    admit(&plan, &all, &Difference { added, ..Difference::default() }).ok()?;
    Some(plan)
}

/// Checks one interface, and returns its device and NUMA node.
///
/// # Errors
/// Fails if the device is missing or not usable in its current state.
pub fn interface(
    node: &NodeFile,
    host: &Host,
    interface: &Interface,
) -> Result<(PlannedDevice, Option<u32>), NotReady> {
    // Several memifs can share a socket, so the listener may be this daemon.
    let holder = matches!(interface.kind, Kind::Memif { .. }).then_some(Holder { pid: None });
    let mut findings = Findings::default();
    let device = super::device(&Context { node, host, holder }, interface, &mut findings);
    device.filter(|_| !findings.has_failed()).ok_or_else(|| not_ready(findings))
}

fn not_ready(findings: Findings) -> NotReady {
    let mut problems = findings.into_vec();
    problems.retain(|finding| finding.severity == Severity::Fail);
    NotReady { problems }
}
