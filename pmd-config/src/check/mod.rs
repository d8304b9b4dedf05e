//! Checks that the host fits the node file before anything starts, and gives an exact fix for every finding.
//!
//! Used by `sluice check --host` and at daemon start-up. Opens no device and changes nothing.

pub(crate) mod advice;
mod boot;
mod finding;
mod isolation;
mod kernel;
mod listeners;
mod nic_models;
mod nic_settings;
mod nics;
mod ovsdb;
mod running;
mod sockets;
#[cfg(test)]
mod tests;

use std::fmt;
use std::path::Path;

use bridge_model::text::Quoted;
use serde::Serialize;

use crate::amount::ByteSize;
use crate::instance::{self, Holder};
use crate::node::{Interface, Kind, NodeFile, ObjectName};
use crate::plan::{self, Plan, PlannedDevice};
use crate::probe::Host;

pub use self::finding::{Finding, Severity};
pub use self::kernel::shared_with_host;
pub use self::running::{at_start, interface, without_added};

pub(crate) use self::finding::Findings;
pub(crate) use self::nic_models::check as nic_model;
pub(crate) use self::nic_settings::{MULTI_DRIVER, kernel_port_of_card};
pub(crate) use self::nics::describe_missing;

/// All findings, and the plan if none of them is a failure. Displayed as one finding per line.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Report {
    findings: Vec<Finding>,
    #[serde(skip)]
    plan: Option<Plan>,
}

impl Report {
    fn new(findings: Findings, plan: Option<Plan>) -> Self {
        Self { plan: plan.filter(|_| !findings.has_failed()), findings: findings.into_vec() }
    }

    /// Adds a warning about a problem that the caller detected.
    pub fn warn(&mut self, subject: &str, text: &str, fix: &str) {
        let (subject, text, fix) = (subject.to_owned(), text.to_owned(), Some(fix.to_owned()));
        self.findings.push(Finding { severity: Severity::Warn, subject, text, fix });
    }

    /// The findings in the order they were made.
    pub fn findings(&self) -> &[Finding] {
        &self.findings
    }

    /// Number of findings that keep the daemon from starting.
    pub fn problems(&self) -> usize {
        self.count(Severity::Fail)
    }

    /// Number of warnings.
    pub fn warnings(&self) -> usize {
        self.count(Severity::Warn)
    }

    /// The plan, when there are no problems.
    pub fn plan(&self) -> Option<&Plan> {
        self.plan.as_ref()
    }

    /// Converts the report into its plan.
    ///
    /// # Errors
    /// Returns the findings that are failures, if there are any.
    pub fn into_plan(self) -> Result<Plan, NotReady> {
        let fails = |finding: &Finding| finding.severity == Severity::Fail;
        self.plan.ok_or(NotReady { problems: self.findings.into_iter().filter(fails).collect() })
    }

    fn count(&self, severity: Severity) -> usize {
        self.findings.iter().filter(|finding| finding.severity == severity).count()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for finding in &self.findings {
            writeln!(f, "{finding}")?;
        }
        let plural = |count| if count == 1 { "" } else { "s" };
        let (problems, warnings) = (self.problems(), self.warnings());
        write!(f, "{problems} problem{}, {warnings} warning{}", plural(problems), plural(warnings))
    }
}

/// Error for a host that does not meet the node file's requirements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotReady {
    /// The failures; at least one.
    pub problems: Vec<Finding>,
}

impl fmt::Display for NotReady {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this host does not fit the configuration:")?;
        for problem in &self.problems {
            write!(f, "\n{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for NotReady {}

/// The inputs of an interface check.
pub(crate) struct Context<'a> {
    pub(crate) node: &'a NodeFile,
    pub(crate) host: &'a Host,
    /// A daemon that already runs with this node file's socket or state directory. Its resources do not count as
    /// conflicts.
    pub(crate) holder: Option<Holder>,
}

impl Context<'_> {
    /// Returns the suggested fix for a permission that this process lacks. A non-root operator is told to rerun the
    /// check with sudo, and not to take over the service's files: the service has its own permissions.
    fn permission_fix(&self, for_this_user: String) -> String {
        let host = self.host;
        let is_operator = host.process.user != 0 && !host.environment.is_service();
        if is_operator && host.has_systemd && self.node.source == NodeFile::DEFAULT_PATH {
            return "sudo sluice check --host".to_owned();
        }
        for_this_user
    }

    /// The fix for a folder that is missing, or in which this process cannot create files.
    fn folder_fix(&self, folder: &Path) -> String {
        if self.host.environment.is_service() && self.host.root.path(folder).is_dir() {
            return advice::writable_for_service(folder);
        }
        self.permission_fix(advice::folder(folder, self.host.process.user))
    }
}

/// Checks `host` against `node`, and makes a plan.
pub fn check(node: &NodeFile, host: &Host) -> Report {
    let mut findings = Findings::default();
    let plan = run_checks(node, host, &mut findings);
    Report::new(findings, plan)
}

/// Like [`check`], but also checks that the service would work, including after a reboot.
pub fn check_for_operator(node: &NodeFile, host: &Host) -> Report {
    let mut findings = Findings::default();
    let plan = run_checks(node, host, &mut findings);
    let context = Context { node, host, holder: None };
    listeners::check(&context, &mut findings);
    boot::check(&context, &mut findings);
    nic_settings::refuse_ignored(&context, &mut findings);
    advise(&context, plan.as_ref(), &mut findings);
    Report::new(findings, plan)
}

/// Adds the warnings that both the operator's check and the setup give.
fn advise(context: &Context<'_>, plan: Option<&Plan>, findings: &mut Findings) {
    nic_settings::warn_of_models(context, findings);
    nic_settings::warn_of_shared_cards(context, findings);
    if let Some(plan) = plan {
        isolation::check(plan, &context.host.cpus, findings);
    }
}

/// Returns the hugepages that `node` needs on each NUMA node once its NICs are bound. Adds to `findings` the failures
/// that neither bindings nor hugepages would fix, and the warnings of [`advise`].
pub(crate) fn hugepage_needs(
    node: &NodeFile,
    host: &Host,
    findings: &mut Findings,
) -> Option<Vec<(u32, ByteSize)>> {
    let mut ample = host.clone();
    let of_devices = host.pci.iter().filter_map(|device| device.numa);
    ample.memory.assume_hugepages(host.cpus.online.iter().map(|cpu| cpu.numa).chain(of_devices));
    let mut found = Findings::default();
    let plan = run_checks(node, &ample, &mut found);
    advise(&Context { node, host, holder: None }, plan.as_ref(), findings);
    let nics = node.interfaces.iter().filter(|one| matches!(one.kind, Kind::Pci { .. }));
    let nics: Vec<String> = nics.map(subject).collect();
    for Finding { severity, subject, text, fix } in found.into_vec() {
        if severity != Severity::Fail || nics.contains(&subject) {
            continue;
        }
        // If a plan could still be made, report the failure as a warning: it can be fixed after `sluice host setup`.
        if plan.is_some() {
            findings.warn(subject, text, fix.unwrap_or_default());
        } else {
            findings.fail(subject, text, fix.unwrap_or_default());
        }
    }
    plan.map(|plan| plan::shares(&plan.pools, plan.memory.amount))
}

/// Runs all checks, and plans as if every failure were fixed, so that one run reports them all.
fn run_checks(node: &NodeFile, host: &Host, findings: &mut Findings) -> Option<Plan> {
    let holder = instance::other_holder(node);
    let mut host = host.clone();
    if let Some(holder) = holder {
        host.memory.release(&host.root, holder.pid);
        running_daemon(node, holder, findings);
    }
    let host = &host;
    let context = Context { node, host, holder };
    let name = name(node, host, findings).or_else(|| "unnamed".parse().ok());
    folders(&context, findings);
    management(host, findings);
    ovsdb::check(&context, findings);
    // Plan a NIC that is not ready as if it were, so that its hugepages are counted.
    let found_or_expected = |interface: &Interface| {
        device(&context, interface, findings).or_else(|| {
            let Kind::Pci(selector) = &interface.kind else { return None };
            Some(nics::provisional(host, selector))
        })
    };
    let devices: Vec<_> = node.interfaces.iter().map(found_or_expected).collect();
    nics::check_duplicates(&context, findings);
    let plan = name.and_then(|name| plan::plan(node, host, &name, &devices, findings));
    advise_persistent_hugepages(&context, findings);
    if node.interfaces.is_empty() {
        findings.warn(
            "interfaces",
            "the node file names none: nothing will be forwarded",
            "add a section [interfaces.NAME] with kind = ..",
        );
    }
    plan
}

/// Reports a daemon that holds the node file's socket or state. For the host's own node file that is the normal case.
fn running_daemon(node: &NodeFile, holder: Holder, findings: &mut Findings) {
    let text = format!(
        "sluiced ({holder}) is running with the `control.socket` or `state` of this node file: the \
         resources that it holds are not checked"
    );
    if node.source == NodeFile::DEFAULT_PATH {
        findings.ok("daemon", text);
    } else {
        let fix = "none needed to restart it with this file; a second daemon needs its own \
                   `control.socket` and `state`";
        findings.warn("daemon", text, fix);
    }
}

/// Under systemd, replaces the plan's hugepage fix, which lasts only until reboot, with `sluice host setup`.
fn advise_persistent_hugepages(context: &Context<'_>, findings: &mut Findings) {
    if context.host.has_systemd {
        findings.replace_fix("hugepages", &advice::setup(&context.node.source, &[]));
    }
}

/// Returns the label of findings about an interface, such as `interface eth1`.
pub(crate) fn subject(interface: &Interface) -> String {
    format!("interface {}", interface.name)
}

fn name(node: &NodeFile, host: &Host, findings: &mut Findings) -> Option<ObjectName> {
    if let Some(name) = &node.name {
        return Some(name.clone());
    }
    let name = host.hostname.parse::<ObjectName>();
    if name.is_err() {
        findings.fail(
            "name",
            format!("the host name {} cannot name a node", Quoted(&host.hostname)),
            "add name = \"..\" to the node file",
        );
    }
    name.ok()
}

/// Checks an interface, and returns its device and NUMA node unless the check fails.
fn device(
    context: &Context<'_>,
    interface: &Interface,
    findings: &mut Findings,
) -> Option<(PlannedDevice, Option<u32>)> {
    let fits = match &interface.kind {
        Kind::Pci(selector) => return nics::check(context, interface, selector, findings),
        Kind::AfPacket { interface: kernel } | Kind::AfXdp { interface: kernel, .. } => {
            kernel::existing(context, interface, kernel, findings)
        }
        Kind::Tap { interface: kernel } => kernel::tap(context, interface, kernel, findings),
        Kind::Memif { role, socket, .. } => {
            sockets::listener(context, interface, *role, socket, findings)
        }
        Kind::VhostUser { role, socket, access, .. } => {
            sockets::names_exist(interface, access, findings)
                && sockets::listener(context, interface, *role, socket, findings)
        }
        Kind::VirtioUser { socket } => sockets::virtio_user(context, interface, socket, findings),
        Kind::Pcap { rx, tx } => {
            sockets::pcap(context, interface, rx.as_deref(), tx.as_deref(), findings)
        }
        Kind::Ring => {
            findings.ok(subject(interface), "ring: every frame sent is received again");
            true
        }
        Kind::Null => {
            findings.ok(subject(interface), "null: receives nothing, discards what is sent");
            true
        }
        Kind::Vdev { driver, .. } => {
            let text =
                format!("vdev: DPDK checks {driver} and its arguments when sluiced opens it");
            findings.ok(subject(interface), text);
            true
        }
    };
    let device = PlannedDevice::from_virtual(&interface.kind).filter(|_| fits)?;
    Some((device, None))
}

/// Checks that the daemon can write to its directories.
fn folders(context: &Context<'_>, findings: &mut Findings) {
    let run = context.node.run_folder();
    for (subject, folder) in [("control socket", run), ("state", &context.node.state)] {
        let Some(missing) = unwritable(context.host, folder) else { continue };
        let message = format!("cannot create files in {}: {missing}", folder.display());
        let fix = context.folder_fix(folder);
        // An unwritable directory that the daemon has used before gets only a warning: it prevents configuration
        // changes, but not forwarding.
        if context.host.root.exists(folder.join("lock")) {
            findings.warn(
                subject,
                format!("{message}: nothing can be changed until this is fixed"),
                fix,
            );
        } else {
            findings.fail(subject, message, fix);
        }
    }
}

/// Returns the reason why files cannot be created in `folder`, if any. The daemon creates a missing directory itself.
fn unwritable(host: &Host, folder: &Path) -> Option<String> {
    let existing = folder.ancestors().find(|folder| host.root.exists(folder))?;
    if host.root.may_make_files(existing) {
        return None;
    }
    Some(if host.root.path(existing).is_dir() {
        format!("{} is not writable for this user", existing.display())
    } else {
        format!("{} is not a folder", existing.display())
    })
}

fn management(host: &Host, findings: &mut Findings) {
    let names = host.management.default_route.union(&host.management.ssh);
    for name in names {
        if let Some(reason) = host.management.reason(name) {
            findings.ok("management", format!("{name} carries {reason}: left alone"));
        }
    }
}
