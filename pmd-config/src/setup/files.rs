//! Generates the contents of the files that the setup writes.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use super::bindings;
use super::step::Unit;
use crate::nic::Binding;
use crate::node::{ObjectName, PciAddress};
use crate::probe::{Capability, Host, Record, RecordedNic, RecordedPages};

const UNITS: &str = "/etc/systemd/system";
pub(super) const HEADER: &str = "# Written by `sluice host setup`, which replaces this file.\n";

/// A file and its desired content.
pub(super) struct File {
    pub(super) path: PathBuf,
    pub(super) text: String,
    /// The file's purpose, shown after "write PATH: ".
    pub(super) purpose: &'static str,
}

impl File {
    fn commented(path: &str, body: &str, purpose: &'static str) -> Self {
        Self { path: path.into(), text: format!("{HEADER}{body}"), purpose }
    }
}

/// Returns the files that reapply the changes in `record` at every boot.
pub(super) fn at_boot(record: &Record) -> Vec<File> {
    let mut files = Vec::new();
    if !record.hugepages.is_empty() {
        let path = format!("{UNITS}/{}", Unit::Hugepages.name());
        let body = hugepage_unit(&record.hugepages);
        files.push(File::commented(&path, &body, "reserves the hugepages at boot"));
    }
    let modules: Vec<&str> = modules(&record.nics).into_iter().collect();
    if !modules.is_empty() {
        let (path, body) = ("/etc/modules-load.d/sluice.conf", modules.join("\n") + "\n");
        files.push(File::commented(path, &body, "loads the modules at boot"));
    }
    for nic in &record.nics {
        let (address, Some(binding)) = (nic.address, nic.binding) else { continue };
        // Write the file that `driverctl set-override` would save, because that command refuses an absent NIC.
        files.push(File {
            path: format!("/etc/driverctl.d/pci-{address}").into(),
            text: format!("{}\n", binding.driver()),
            purpose: "binds the NIC at boot",
        });
        let path = format!("{UNITS}/{}.d/sluice.conf", driverctl_unit(address));
        let body = driverctl_drop_in(address, binding);
        files.push(File::commented(&path, &body, "binds it whenever it is plugged in"));
    }
    if bindings(&record.nics).next().is_some() {
        let path = format!("{UNITS}/{}.d/host-setup.conf", Unit::Daemon.name());
        let body = daemon_drop_in(&record.nics);
        files.push(File::commented(&path, &body, "starts sluiced after the NICs are bound"));
    }
    files
}

pub(super) fn modules(nics: &[RecordedNic]) -> BTreeSet<&str> {
    nics.iter().flat_map(|nic| &nic.modules).map(String::as_str).collect()
}

/// Builds the unit that reserves hugepages. A line in `tmpfiles.d` or `sysctl.d` would set an exact count, and so
/// shrink a pool that the operator later enlarges for VMs.
fn hugepage_unit(pages: &[RecordedPages]) -> String {
    let mut text = "[Unit]\n\
        Description=Hugepages for Sluice\n\
        DefaultDependencies=no\n\
        After=systemd-sysctl.service systemd-tmpfiles-setup.service\n\
        Before=sysinit.target\n\n\
        [Service]\n\
        Type=oneshot\n\
        RemainAfterExit=yes\n"
        .to_owned();
    for RecordedPages { file, count, .. } in pages {
        let file = file.display();
        _ = writeln!(
            text,
            "ExecStart=/bin/sh -c 'read now < {file}; [ $$now -ge {count} ] || echo {count} > {file}'"
        );
    }
    text + "\n[Install]\nWantedBy=sysinit.target\n"
}

fn driverctl_unit(address: PciAddress) -> String {
    format!("driverctl@pci-{address}.service")
}

fn driverctl_drop_in(address: PciAddress, binding: Binding) -> String {
    let (device, driver) = (format!("/sys/bus/pci/devices/{address}"), binding.driver());
    let mut text = format!(
        "[Unit]\n\
         # A NIC that is bound already may be forwarding.\n\
         ConditionPathExists=!/sys/bus/pci/drivers/{driver}/{address}\n\
         ConditionPathExists={device}\n\n\
         [Service]\n\
         # Run again for a NIC that is unplugged and comes back.\n\
         RemainAfterExit=no\n\
         # After a change of hardware, the address may be that of a disk.\n\
         ExecCondition=grep -q ^0x02 {device}/class\n"
    );
    if binding == Binding::VfioNoIommu {
        text += "ExecStartPre=modprobe vfio\n\
            ExecStartPre=/bin/sh -c 'echo 1 > /sys/module/vfio/parameters/enable_unsafe_noiommu_mode'\n";
    }
    text + "# Keep out the kernel's own driver, which may be loading at this moment.\n\
        ExecStartPre=driverctl --noprobe load-override %I\n"
}

fn daemon_drop_in(nics: &[RecordedNic]) -> String {
    let mut text = "[Unit]\n".to_owned();
    for nic in nics.iter().filter(|nic| nic.binding.is_some()) {
        let unit = driverctl_unit(nic.address);
        _ = writeln!(text, "Wants={unit}\nAfter={unit}");
    }
    let needed: BTreeSet<Capability> =
        bindings(nics).flat_map(Binding::capabilities).copied().collect();
    if !needed.is_empty() {
        let names = Capability::list(&needed.into_iter().collect::<Vec<_>>());
        _ = writeln!(
            text,
            "\n[Service]\n\
             # Without an IOMMU, DPDK works with physical addresses.\n\
             CapabilityBoundingSet={names}\n\
             AmbientCapabilities={names}"
        );
    }
    text
}

/// Builds the initial node file: one interface for each of `nics`, under its kernel name.
pub(super) fn node_file(host: &Host, nics: &[RecordedNic]) -> String {
    let mut text =
        "# The node file of this host. `sluice host setup` wrote it and will not change it.\n\
         # docs/reference/node-file.md lists all keys.\n"
            .to_owned();
    let name = if host.hostname.parse::<ObjectName>().is_ok() { &host.hostname } else { "gateway" };
    _ = writeln!(text, "name = \"{name}\"");
    let mut taken = BTreeSet::new();
    for nic in nics {
        let is_plain = |name: &&String| name.parse::<ObjectName>().is_ok() && !name.contains('.');
        let name = match nic.names.iter().find(is_plain) {
            Some(name) if taken.insert(name) => name.clone(),
            _ => format!("pci-{}", nic.address).replace([':', '.'], "-"),
        };
        let mac = nic.macs.first().map(|mac| format!(" # {mac}")).unwrap_or_default();
        let address = nic.address;
        _ = writeln!(text, "\n[interfaces.{name}]\nkind = \"pci\"\naddress = \"{address}\"{mac}");
    }
    text
}
