//! Generates the contents of the files that the setup writes.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use super::bindings;
use super::step::Unit;
use crate::check::{MULTI_DRIVER, kernel_port_of_card};
use crate::nic::{Binding, bind_unit};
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
    let mut rules = String::new();
    for nic in &record.nics {
        let (address, Some(binding)) = (nic.address, nic.binding) else { continue };
        let path = format!("{UNITS}/{}", bind_unit(address));
        files.push(File::commented(&path, &bind_service(address, binding), "binds the NIC"));
        rules += &bind_rule(address, binding);
    }
    if !rules.is_empty() {
        let purpose = "binds the NICs at boot, and whenever they are plugged in";
        files.push(File::commented("/etc/udev/rules.d/70-sluice-bind.rules", &rules, purpose));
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

/// Returns the files through which driverctl would bind the same NICs at boot.
pub(super) fn driverctl_overrides(nics: &[RecordedNic]) -> Vec<PathBuf> {
    let bound = nics.iter().filter(|nic| nic.binding.is_some());
    bound.map(|nic| format!("/etc/driverctl.d/pci-{}", nic.address).into()).collect()
}

/// Builds the udev rule that starts the NIC's unit. It also sets the override, before udev loads the kernel's driver.
fn bind_rule(address: PciAddress, binding: Binding) -> String {
    format!(
        "ACTION==\"add\", SUBSYSTEM==\"pci\", KERNEL==\"{address}\", ATTR{{class}}==\"0x02*\", \
         ATTR{{driver_override}}=\"{}\", TAG+=\"systemd\", ENV{{SYSTEMD_WANTS}}+=\"{}\"\n",
        binding.driver(),
        bind_unit(address)
    )
}

/// Builds the unit that binds one NIC, with the same writes as [`super::driver::bind`].
fn bind_service(address: PciAddress, binding: Binding) -> String {
    let (device, driver) = (format!("/sys/bus/pci/devices/{address}"), binding.driver());
    let bound = format!("/sys/bus/pci/drivers/{driver}/{address}");
    let no_iommu = if binding == Binding::VfioNoIommu {
        "ExecStart=modprobe vfio\n\
         ExecStart=/bin/sh -c 'echo 1 > /sys/module/vfio/parameters/enable_unsafe_noiommu_mode'\n"
    } else {
        ""
    };
    format!(
        "[Unit]\n\
         Description=Bind {address} to {driver} for Sluice\n\
         DefaultDependencies=no\n\
         Before=basic.target\n\
         # A NIC that is bound already may be forwarding.\n\
         ConditionPathExists=!{bound}\n\
         ConditionPathExists={device}\n\n\
         [Service]\n\
         Type=oneshot\n\
         # After a change of hardware, the address may be that of a disk.\n\
         ExecCondition=grep -q ^0x02 {device}/class\n\
         ExecStart=/bin/sh -c 'echo {driver} > {device}/driver_override'\n\
         {no_iommu}\
         ExecStart=modprobe {driver}\n\
         ExecStart=/bin/sh -c '[ -e {bound} ] || [ ! -e {device}/driver ] || echo {address} > {device}/driver/unbind'\n\
         ExecStart=/bin/sh -c 'echo {address} > /sys/bus/pci/drivers_probe'\n\
         ExecStart=test -e {bound}\n"
    )
}

fn daemon_drop_in(nics: &[RecordedNic]) -> String {
    let mut text = "[Unit]\n".to_owned();
    for nic in nics.iter().filter(|nic| nic.binding.is_some()) {
        let unit = bind_unit(nic.address);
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
    let addresses: Vec<PciAddress> = nics.iter().map(|nic| nic.address).collect();
    let mut taken = BTreeSet::new();
    for nic in nics {
        let is_plain = |name: &&String| name.parse::<ObjectName>().is_ok() && !name.contains('.');
        let name = match nic.names.iter().find(is_plain) {
            Some(name) if taken.insert(name) => name.clone(),
            _ => format!("pci-{}", nic.address).replace([':', '.'], "-"),
        };
        let mac = nic.macs.first().map_or_default(|mac| format!(" # {mac}"));
        let address = nic.address;
        _ = writeln!(text, "\n[interfaces.{name}]\nkind = \"pci\"\naddress = \"{address}\"{mac}");
        if let Some(port) = kernel_port_of_card(host, address, &addresses) {
            _ = writeln!(
                text,
                "driver_args = \"{MULTI_DRIVER}\" # the kernel keeps {}",
                port.address
            );
        }
    }
    text
}
