//! Checks that the configuration also works in the systemd service, and after a reboot.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::{Context, Findings, advice, nics, subject};
use crate::nic::{self, Binding};
use crate::node::{Kind, NodeFile, Role};
use crate::probe::{Capability, Host, Root};

const UNITS: [&str; 3] = [
    "/etc/systemd/system/sluiced.service",
    "/usr/lib/systemd/system/sluiced.service",
    "/lib/systemd/system/sluiced.service",
];

pub(super) fn check(context: &Context<'_>, findings: &mut Findings) {
    let (host, source) = (context.host, context.node.source.as_str());
    if !host.has_systemd {
        return;
    }
    let unit = unit(&host.root);
    if source == NodeFile::DEFAULT_PATH {
        folders(context.node, &unit, findings);
    }
    for (interface, address) in nics::named(context) {
        let Some(binding) = host.pci_device(address).and_then(Binding::of) else { continue };
        let (driver, fix) = (binding.driver(), advice::setup(source, &[]));
        let by_driverctl = host.root.text(format!("/etc/driverctl.d/pci-{address}"));
        let by_dpdk = lines(&host.root, ["/etc/dpdk/interfaces"]);
        let by_setup = host.root.text(format!("/etc/systemd/system/{}", nic::bind_unit(address)));
        if by_driverctl.as_deref() == Some(driver) {
            if driver == Binding::Vfio.driver() && driverctl_binds_by_model(&host.root) {
                let text = format!(
                    "driverctl binds {address} at boot, and this release of it can take other NICs of the same model too"
                );
                findings.warn(subject(interface), text, &fix);
            }
        } else if !by_setup.is_some_and(|unit| unit.contains(driver))
            && !by_dpdk.iter().any(|line| line.contains(&address.to_string()))
        {
            let text = format!("found nothing that binds {address} to {driver} after a reboot");
            findings.warn(subject(interface), text, &fix);
        }
        if lacks(&unit, binding.capabilities()) {
            let names = Capability::list(binding.capabilities());
            let text = format!("{address} on {driver} needs {names}, which sluiced.service lacks");
            findings.fail(subject(interface), text, fix);
        }
    }
    if nics::named(context).next().is_some() && host.memory.has_hugepages() && !reserves_pages(host)
    {
        let text = "found nothing that reserves them after a reboot";
        findings.warn("hugepages", text, advice::setup(source, &[]));
    }
}

/// Whether driverctl gives the NIC's PCI ID to vfio-pci, as 0.115 does. The kernel then binds every NIC of that model
/// that has no driver yet.
fn driverctl_binds_by_model(root: &Root) -> bool {
    root.contents("/usr/sbin/driverctl").is_some_and(|script| script.contains("new_id"))
}

/// Reads the lines of the service unit and its drop-ins.
fn unit(root: &Root) -> Vec<String> {
    let unit = UNITS.iter().find(|unit| root.exists(unit)).map(PathBuf::from);
    lines(root, unit.into_iter().chain(files_in(root, "/etc/systemd/system/sluiced.service.d")))
}

/// Returns the whitespace-separated values of all lines of `unit` that begin with `key`.
fn values<'u>(unit: &'u [String], key: &str) -> Vec<&'u str> {
    unit.iter().filter_map(|line| line.strip_prefix(key)).flat_map(str::split_whitespace).collect()
}

fn lacks(unit: &[String], needed: &[Capability]) -> bool {
    let granted = values(unit, "CapabilityBoundingSet=");
    !granted.is_empty() && needed.iter().any(|capability| !granted.contains(&capability.as_str()))
}

/// Warns about directories that the unit does not let the service write to, although root can.
fn folders(node: &NodeFile, unit: &[String], findings: &mut Findings) {
    if values(unit, "ProtectSystem=").last() != Some(&"strict") {
        return;
    }
    let mut writable = values(unit, "ReadWritePaths=");
    writable.extend(["/run/sluice", NodeFile::DEFAULT_STATE]);
    let sockets = node.interfaces.iter().filter_map(|interface| match &interface.kind {
        Kind::Memif { role: Role::Server, socket, .. }
        | Kind::VhostUser { role: Role::Server, socket, .. } => socket.parent(),
        _ => None,
    });
    let own = [node.run_folder(), &node.state].into_iter().chain(node.site.parent());
    for folder in own.chain(sockets).collect::<BTreeSet<&Path>>() {
        if !writable.iter().any(|top| folder.starts_with(top.trim_start_matches('-'))) {
            let text = format!("sluiced.service may not write to {}", folder.display());
            findings.warn("service", text, advice::writable_for_service(folder));
        }
    }
}

fn reserves_pages(host: &Host) -> bool {
    let root = &host.root;
    let files = ["/proc/cmdline", "/etc/sysctl.conf", "/etc/dpdk/dpdk.conf"].map(PathBuf::from);
    let folders = ["/etc/sysctl.d", "/etc/tmpfiles.d"].map(|folder| files_in(root, folder));
    let lines = lines(root, files.into_iter().chain(folders.into_iter().flatten()));
    let reserves = |line: &String| {
        ["nr_hugepages", "hugepages=", "_PAGES="].iter().any(|key| line.contains(key))
    };
    !host.setup.hugepages.is_empty() || lines.iter().any(reserves)
}

fn files_in(root: &Root, folder: &str) -> Vec<PathBuf> {
    root.names(folder).iter().map(|name| Path::new(folder).join(name)).collect()
}

/// Returns the non-comment lines of the `files` that exist.
fn lines(root: &Root, files: impl IntoIterator<Item = impl AsRef<Path>>) -> Vec<String> {
    let texts: Vec<String> = files.into_iter().filter_map(|file| root.text(file)).collect();
    let lines = texts.iter().flat_map(|text| text.lines()).map(str::trim);
    lines.filter(|line| !line.starts_with('#')).map(str::to_owned).collect()
}
