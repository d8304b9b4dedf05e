//! Probes the host: CPUs, memory, NICs, kernel interfaces and permissions.
//!
//! Probing only reads and never fails: anything unreadable counts as absent. All paths are below a [`Root`], so that
//! tests can use a fake host.

mod cgroup;
mod cpu;
mod memory;
mod net;
mod pci;
mod process;
mod record;
mod root;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;

use bridge_model::types::MacAddr;

pub use self::cpu::{Cpu, Cpus};
pub use self::memory::{HostMemory, Hugepages};
pub use self::net::{InterfaceAddress, InterfaceDetail, KernelInterface, Management};
pub use self::pci::{PciDevice, PciId, VirtualFunction};
pub use self::process::{Capability, Process};
pub use self::record::{Record, RecordError, RecordedFile, RecordedNic, RecordedPages};
pub use self::root::Root;

use crate::node::{PciAddress, PciSelector};

/// The relevant environment variables. The caller passes them in, because only the daemon reads the environment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment {
    /// `SSH_CONNECTION`: client address and port, server address and port.
    pub ssh_connection: Option<String>,
    /// `RUNTIME_DIRECTORY`, which systemd sets and DPDK obeys.
    pub runtime_directory: Option<String>,
    /// `XDG_RUNTIME_DIR`, which DPDK uses when not running as root.
    pub xdg_runtime_dir: Option<String>,
}

impl Environment {
    /// Whether systemd runs this process as the service.
    pub const fn is_service(&self) -> bool {
        self.runtime_directory.is_some()
    }
}

/// The probed state of a host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Host {
    /// The root directory that was probed.
    pub root: Root,
    /// The kernel's host name.
    pub hostname: String,
    pub cpus: Cpus,
    pub memory: HostMemory,
    /// All PCI devices, by address.
    pub pci: Vec<PciDevice>,
    /// Kernel interfaces of this network namespace, by name.
    pub interfaces: Vec<KernelInterface>,
    /// The interfaces through which the administrator reaches this host.
    pub management: Management,
    /// The IP addresses of the kernel's interfaces.
    pub addresses: Vec<InterfaceAddress>,
    /// The kernel interfaces that a gateway forwards on.
    pub claimed: BTreeSet<String>,
    /// The permissions of this process.
    pub process: Process,
    /// Whether systemd is the host's service manager.
    pub has_systemd: bool,
    /// Whether vfio's unsafe no-IOMMU mode is turned on.
    pub allows_no_iommu: bool,
    /// The record of the changes made by `sluice host setup`.
    pub setup: Record,
    /// The environment that was passed to `probe`.
    pub environment: Environment,
}

impl Host {
    /// Probes the host below `root`.
    pub fn probe(root: &Root, environment: &Environment) -> Self {
        let cgroup = cgroup::Cgroup::probe(root);
        let interfaces = net::interfaces(root);
        Self {
            root: root.clone(),
            hostname: root.text("/proc/sys/kernel/hostname").unwrap_or_default(),
            cpus: Cpus::probe(root, &cgroup),
            memory: HostMemory::probe(root, &cgroup),
            pci: PciDevice::probe_all(root),
            management: net::management(root, environment, &interfaces),
            interfaces,
            addresses: net::addresses(root),
            claimed: crate::claim::claimed(root),
            process: Process::probe(root),
            has_systemd: root.exists("/run/systemd/system"),
            allows_no_iommu: root
                .text("/sys/module/vfio/parameters/enable_unsafe_noiommu_mode")
                .is_some_and(|value| value == "Y"),
            setup: Record::read(root).ok().flatten().unwrap_or_default(),
            environment: environment.clone(),
        }
    }

    /// The PCI function at `address`.
    pub fn pci_device(&self, address: PciAddress) -> Option<&PciDevice> {
        self.pci.iter().find(|device| device.address == address)
    }

    /// Resolves `selector` to a PCI address, using the setup's record for NICs that `sluice host setup` has bound.
    pub fn nic(&self, selector: &PciSelector) -> Option<PciAddress> {
        // Prefer a recorded address at which a device is present: a NIC that was moved to another PCI slot is in the
        // setup record twice.
        let recorded = |is_it: &dyn Fn(&RecordedNic) -> bool| {
            let addresses = self.setup.nics.iter().filter(|nic| is_it(nic)).map(|nic| nic.address);
            addresses.min_by_key(|address| self.pci_device(*address).is_none())
        };
        let seen = |is_it: &dyn Fn(&PciDevice) -> bool| {
            self.pci.iter().find(|device| is_it(device)).map(|device| device.address)
        };
        match selector {
            PciSelector::Address(address) => Some(*address),
            // Check the setup record first: once a NIC is bound to DPDK, the kernel may give its name, such as eth1, to
            // another NIC.
            PciSelector::Kernel(name) => {
                recorded(&|nic| nic.binding.is_some() && nic.names.contains(name))
                    .or_else(|| seen(&|device| device.kernel_names.contains(name)))
                    .or_else(|| recorded(&|nic| nic.names.contains(name)))
            }
            PciSelector::Mac(mac) => seen(&|device| self.macs(device).any(|found| found == *mac))
                .or_else(|| recorded(&|nic| nic.macs.contains(&mac.to_string()))),
        }
    }

    /// The MACs of the kernel interfaces of `device`.
    pub fn macs(&self, device: &PciDevice) -> impl Iterator<Item = MacAddr> {
        device.kernel_names.iter().filter_map(|name| self.interface(name)?.detail.as_ref()?.mac)
    }

    /// The kernel interfaces `names` and, recursively, their lower interfaces.
    pub fn with_lower<'n>(&self, names: impl Iterator<Item = &'n str>) -> BTreeSet<String> {
        net::with_lower(names.map(str::to_owned).collect(), &self.interfaces)
    }

    /// The kernel interface called `name`.
    pub fn interface(&self, name: &str) -> Option<&KernelInterface> {
        self.interfaces.iter().find(|interface| interface.name == name)
    }

    /// Whether `name` can be suggested for the gateway: it exists, and neither the kernel, the administrator nor a
    /// gateway uses it.
    pub fn is_free(&self, name: &str) -> bool {
        let management = &self.management;
        let is_used = management.reason(name).is_some()
            || management.routed.contains(name)
            || self.claimed.contains(name);
        let is_member = |interface: &KernelInterface| {
            interface.detail.as_ref().is_some_and(|detail| detail.master.is_some())
        };
        name != "lo" && !is_used && self.interface(name).is_some_and(|found| !is_member(found))
    }

    /// The other devices in a device's IOMMU group, excluding PCI bridges.
    pub fn group_of<'h>(&'h self, device: &'h PciDevice) -> impl Iterator<Item = &'h PciDevice> {
        self.pci.iter().filter(move |other| {
            device.iommu_group.is_some()
                && other.iommu_group == device.iommu_group
                && other.address != device.address
                && !other.is_bridge
        })
    }
}

/// The value of one line of `/proc/thread-self/status`.
///
/// Uses the calling thread's status rather than the process's: threads can have their own namespaces, CPUs and
/// capabilities, and this thread opens the devices.
fn status_field(root: &Root, key: &str) -> Option<String> {
    let status = root.text("/proc/thread-self/status")?;
    let value = status.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'))?;
    Some(value.trim().to_owned())
}

/// Returns the numbers N of a directory's entries named `prefixN`, in ascending order.
fn numbered(root: &Root, folder: &str, prefix: &str) -> Vec<u32> {
    let names = root.names(folder);
    let mut numbers: Vec<u32> =
        names.iter().filter_map(|name| name.strip_prefix(prefix)?.parse().ok()).collect();
    numbers.sort_unstable();
    numbers
}
