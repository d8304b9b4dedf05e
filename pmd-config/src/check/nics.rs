//! Checks of PCI NICs: resolves each selector, and checks that DPDK can open the NIC with its current binding.

use std::collections::BTreeMap;

use super::{Context, Findings, advice, nic_models, subject};
use crate::nic::{self, Access, Binding, ENABLE_IOMMU, Obstacle};
use crate::node::{Interface, Kind, PciAddress, PciSelector};
use crate::plan::{PlannedDevice, PlannedNic};
use crate::probe::{Capability, Host, PciDevice};

type Device = (PlannedDevice, Option<u32>);

/// State of the check of one NIC.
struct Check<'a> {
    context: &'a Context<'a>,
    host: &'a Host,
    device: &'a PciDevice,
    subject: String,
    findings: &'a mut Findings,
}

pub(super) fn check(
    context: &Context<'_>,
    interface: &Interface,
    selector: &PciSelector,
    findings: &mut Findings,
) -> Option<Device> {
    let (host, subject) = (context.host, subject(interface));
    let Some(device) = host.nic(selector).and_then(|address| host.pci_device(address)) else {
        let fix = non_pci_interface(host, selector).map_or_else(
            || suggest_other_nic(context),
            |name| format!("write kind = \"af_packet\" and interface = \"{name}\" instead"),
        );
        findings.fail(subject, describe_missing(host, selector), fix);
        return None;
    };
    let access = match nic::access(host, device) {
        Ok(access) => access,
        Err(Obstacle { text, fix }) => {
            findings.fail(
                subject,
                text,
                if device.is_network { fix } else { suggest_other_nic(context) },
            );
            return None;
        }
    };
    let failures = findings.failures();
    nic_models::check(host, device, &interface.nic.driver_args, &subject, findings);
    let mut check = Check { context, host, device, subject, findings };
    let state = match (access, Binding::of(device)) {
        (Access::Bifurcated(modules), _) => check.bifurcated(&modules),
        (Access::Bound(best), Some(present)) => check.bound(present, best),
        (Access::Bound(best), None) => {
            check.not_bound(best);
            return None;
        }
    };
    check.link_width();
    if findings.failures() > failures {
        return None;
    }
    findings.ok(super::subject(interface), format!("{} {state}", device.address));
    Some(planned(host, device.address))
}

/// The device that the plan assumes for a NIC that cannot be opened yet.
pub(super) fn provisional(host: &Host, selector: &PciSelector) -> Device {
    planned(host, host.nic(selector).unwrap_or_default())
}

fn planned(host: &Host, address: PciAddress) -> Device {
    let device = host.pci_device(address);
    let kernel = device.and_then(|device| device.kernel_names.first().cloned());
    (PlannedDevice::Pci(PlannedNic { address, kernel }), device.and_then(|device| device.numa))
}

/// Returns the kernel interface that `selector` names, if it has no PCI device, such as a veth or a USB NIC.
fn non_pci_interface<'a>(host: &'a Host, selector: &PciSelector) -> Option<&'a str> {
    let found = host.interfaces.iter().find(|one| match selector {
        PciSelector::Address(_) => false,
        PciSelector::Kernel(name) => one.name == *name,
        PciSelector::Mac(mac) => one.detail.as_ref().is_some_and(|detail| detail.mac == Some(*mac)),
    });
    found.filter(|_| host.nic(selector).is_none()).map(|one| one.name.as_str())
}

/// Explains why `selector` matches no device of this host.
pub(crate) fn describe_missing(host: &Host, selector: &PciSelector) -> String {
    const UNSEEN: &str = "and `sluice host setup` has not bound one";
    if let Some(name) = non_pci_interface(host, selector) {
        return format!("{name} is not a PCI NIC");
    }
    match (selector, host.nic(selector)) {
        (PciSelector::Address(address), _) => format!("there is no PCI device {address}"),
        (_, Some(address)) => format!("there is no PCI device {address}, where {selector} was"),
        (PciSelector::Kernel(name), None) => format!("the kernel has no NIC {name}, {UNSEEN}"),
        (PciSelector::Mac(mac), None) => format!("the kernel has no NIC with MAC {mac}, {UNSEEN}"),
    }
}

/// Iterates over the node file's NIC interfaces whose PCI address is known.
pub(super) fn named<'a>(
    context: &'a Context<'_>,
) -> impl Iterator<Item = (&'a Interface, PciAddress)> {
    context.node.interfaces.iter().filter_map(|interface| {
        let Kind::Pci(selector) = &interface.kind else { return None };
        Some((interface, context.host.nic(selector)?))
    })
}

/// Returns a fix that lists the free NICs that could be used instead.
fn suggest_other_nic(context: &Context<'_>) -> String {
    let host = context.host;
    let is_free = |device: &&PciDevice| {
        named(context).all(|(_, address)| address != device.address)
            && nic::access(host, device).is_ok()
            && nic::kernel_use(host, device).is_none()
    };
    let free: Vec<String> = host.pci.iter().filter(is_free).map(ToString::to_string).collect();
    if free.is_empty() {
        return "plug the NIC in, or remove the interface: this host has no other free NIC"
            .to_owned();
    }
    format!("set address = to one of: {}", free.join(", "))
}

impl Check<'_> {
    fn fail(&mut self, text: String, fix: impl Into<String>) {
        self.findings.fail(&self.subject, text, fix);
    }

    /// The command that binds the NIC and, for vfio, the rest of its IOMMU group.
    fn bind_command(&self, binding: Binding) -> String {
        let mates = nic::group_mates(self.host, self.device).filter(|_| binding == Binding::Vfio);
        let nics: Vec<String> =
            [self.device].into_iter().chain(mates).map(|nic| nic.address.to_string()).collect();
        if self.host.has_systemd {
            return advice::setup(&self.context.node.source, &nics);
        }
        let bind = |nic: &String| format!("driverctl set-override {nic} {}", binding.driver());
        nics.iter().map(bind).collect::<Vec<_>>().join(" && ")
    }

    fn bifurcated(&mut self, modules: &[&str]) -> String {
        let (device, driver) = (self.device, self.device.driver.as_deref().unwrap_or_default());
        let verbs = self.host.root.names("/dev/infiniband");
        if !verbs.iter().any(|name| name.starts_with("uverbs")) {
            let text =
                format!("{device} on {driver} needs /dev/infiniband/uverbs*, which is missing");
            self.fail(text, advice::modules(modules));
        }
        let needed = [Capability::NetRaw, Capability::NetAdmin];
        if let Some(text) = self.lacking(&needed) {
            self.fail(text, self.context.permission_fix(grant(&needed)));
        }
        format!("{driver} (bifurcated driver: no rebinding needed)")
    }

    fn lacking(&self, needed: &[Capability]) -> Option<String> {
        let driver = self.device.driver.as_deref().unwrap_or_default();
        needed.iter().any(|capability| !self.host.process.has(*capability)).then(|| {
            let names = Capability::list(needed);
            format!("{} on {driver} needs {names}, which this process lacks", self.device)
        })
    }

    fn bound(&mut self, present: Binding, best: Binding) -> String {
        let (address, driver) = (self.device.address, present.driver());
        if present != Binding::Vfio {
            let fix = match best {
                Binding::Vfio => self.bind_command(best),
                _ if self.device.has_iommu => "move the NIC to another slot".to_owned(),
                _ => ENABLE_IOMMU.to_owned(),
            };
            let text = format!(
                "{address} is on {driver} without IOMMU protection: it can write anywhere in memory"
            );
            self.findings.warn(&self.subject, text, fix);
        }
        if let Some(text) = self.lacking(present.capabilities()) {
            let fix = if self.host.environment.is_service() {
                self.bind_command(best)
            } else {
                self.context.permission_fix(grant(present.capabilities()))
            };
            self.fail(text, fix);
        }
        let group = self.device.iommu_group.unwrap_or_default();
        match present {
            Binding::Vfio => {
                self.whole_group(group);
                self.group_file(&group.to_string());
                self.locked_memory();
                format!("{driver}, IOMMU group {group}")
            }
            Binding::VfioNoIommu => {
                self.group_file(&format!("noiommu-{group}"));
                format!("{driver} in no-IOMMU mode")
            }
            Binding::Uio | Binding::IgbUio => driver.to_owned(),
        }
    }

    fn whole_group(&mut self, group: u32) {
        let device = self.device;
        let mates: Vec<&PciDevice> = nic::group_mates(self.host, device).collect();
        let mut fix = self.bind_command(Binding::Vfio);
        if mates.iter().any(|mate| nic::access(self.host, mate).is_err()) {
            "use another NIC, or another slot".clone_into(&mut fix);
        }
        for mate in mates {
            let driver = mate.driver.as_deref().unwrap_or_default();
            let text = format!(
                "{device}: IOMMU group {group} also holds {mate} on {driver}, which must be bound to vfio-pci too"
            );
            self.fail(text, &fix);
        }
    }

    fn group_file(&mut self, name: &str) {
        let file = format!("/dev/vfio/{name}");
        if self.host.root.may_use(&file) {
            return;
        }
        let (address, user) = (self.device.address, self.host.process.user);
        if self.host.root.exists(&file) && user != 0 {
            let rule = format!("SUBSYSTEM==\"vfio\", KERNEL==\"{name}\", OWNER=\"{user}\"");
            let fix = advice::udev(&format!("vfio-{name}"), &rule, &format!("chown {user} {file}"));
            let fix = self.context.permission_fix(fix);
            self.fail(format!("{address}: this process may not open {file}"), fix);
        } else {
            let fix = "pass /dev/vfio into the container, or set DeviceAllow=char-vfio in the service unit";
            self.fail(format!("{address}: {file} is out of reach of this process"), fix);
        }
    }

    fn locked_memory(&mut self) {
        let (address, process) = (self.device.address, &self.host.process);
        if let Some(limit) = process.memlock
            && !process.has(Capability::IpcLock)
        {
            let text = format!(
                "{address}: only {limit} may be locked, and the NIC needs all packet memory locked"
            );
            let fix = "run as root, or set LimitMEMLOCK=infinity in the service unit";
            self.fail(text, self.context.permission_fix(fix.to_owned()));
        }
    }

    fn not_bound(&mut self, best: Binding) {
        let device = self.device;
        let state = match &device.driver {
            Some(driver) => format!("is on the kernel driver {driver}"),
            None => "has no driver".to_owned(),
        };
        let used = nic::kernel_use(self.host, device).map(|used| format!(" and {used}"));
        let text = format!(
            "{device} {state}{}: DPDK needs it on {}",
            used.unwrap_or_default(),
            best.driver()
        );
        let fix = self.bind_command(best);
        self.fail(text, fix);
    }

    fn link_width(&mut self) {
        // 0 and 255 stand for "unknown" in the kernel's files.
        let known = |width: u32| (1..=32).contains(&width);
        if let (Some(width), Some(max)) = (self.device.link_width, self.device.link_width_max)
            && known(width)
            && known(max)
            && width < max
        {
            self.findings.warn(
                &self.subject,
                format!("{} runs on {width} of its {max} PCIe lanes", self.device.address),
                format!("move the NIC to a x{max} slot"),
            );
        }
    }
}

fn grant(needed: &[Capability]) -> String {
    let names = Capability::list(needed);
    format!("run as root, or set AmbientCapabilities={names} in the service unit")
}

/// Reports two interfaces that select the same NIC, which the node file alone cannot reveal.
pub(super) fn check_duplicates(context: &Context<'_>, findings: &mut Findings) {
    let mut seen: BTreeMap<PciAddress, &Interface> = BTreeMap::new();
    for (interface, address) in named(context) {
        if let Some(first) = seen.insert(address, interface) {
            findings.fail(
                subject(interface),
                format!("it is the same NIC as interface {}: {address}", first.name),
                format!("remove [interfaces.{}] or [interfaces.{}]", first.name, interface.name),
            );
        }
    }
}
