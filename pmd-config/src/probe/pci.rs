//! Probes the devices on the PCI bus, in particular NICs.

use std::fmt;

use super::root::Root;
use crate::node::PciAddress;

/// A PCI function. Only network controllers have kernel interface names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PciDevice {
    pub address: PciAddress,
    /// Vendor and device ID.
    pub id: PciId,
    /// Whether it is a network controller.
    pub is_network: bool,
    /// Whether it is a PCI bridge, which is harmless in an IOMMU group.
    pub is_bridge: bool,
    /// The kernel driver it is bound to.
    pub driver: Option<String>,
    /// The device's NUMA node, if the firmware reports it.
    pub numa: Option<u32>,
    /// The names of its kernel interfaces; empty unless a kernel network driver is bound.
    pub kernel_names: Vec<String>,
    /// The IOMMU group it is in.
    pub iommu_group: Option<u32>,
    /// Whether the IOMMU group is real: vfio's no-IOMMU mode creates fake groups.
    pub has_iommu: bool,
    /// The parent and index, if this is a virtual function whose parent is visible.
    pub virtual_function: Option<VirtualFunction>,
    /// Number of enabled virtual functions.
    pub virtual_functions: u32,
    /// Number of PCIe lanes in use.
    pub link_width: Option<u32>,
    /// Number of PCIe lanes that the device supports.
    pub link_width_max: Option<u32>,
}

/// The vendor and device ID of a PCI function; displayed as by `lspci -n`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PciId {
    pub vendor: u16,
    pub device: u16,
}

/// Identifies an SR-IOV virtual function within its physical function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct VirtualFunction {
    /// The address of the physical function.
    pub parent: PciAddress,
    /// The virtual function's index, as used by `ip link`.
    pub index: u32,
}

impl fmt::Display for PciId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:04x}:{:04x}", self.vendor, self.device)
    }
}

impl fmt::Display for PciDevice {
    /// `0000:3b:00.0 (ens1f0)`, or the address alone without a kernel name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kernel_names.first() {
            Some(name) => write!(f, "{} ({name})", self.address),
            None => self.address.fmt(f),
        }
    }
}

const FOLDER: &str = "/sys/bus/pci/devices";

impl PciDevice {
    pub(super) fn probe_all(root: &Root) -> Vec<Self> {
        let devices = root.names(FOLDER).into_iter().filter_map(|name| {
            let folder = format!("{FOLDER}/{name}");
            let field = |key: &str| root.text(format!("{folder}/{key}"));
            let hex = |key: &str| {
                let text = field(key)?;
                u32::from_str_radix(text.trim_start_matches("0x"), 16).ok()
            };
            let class = hex("class").unwrap_or(0) >> 16;
            let id = |key: &str| hex(key).and_then(|id| u16::try_from(id).ok()).unwrap_or(0);
            let iommu_group: Option<u32> = root
                .link_name(format!("{folder}/iommu_group"))
                .and_then(|group| group.parse().ok());
            let is_real = |group: u32| {
                let name = root.text(format!("/sys/kernel/iommu_groups/{group}/name"));
                name.as_deref() != Some("vfio-noiommu")
            };
            Some(Self {
                address: name.parse().ok()?,
                id: PciId { vendor: id("vendor"), device: id("device") },
                is_network: class == 0x02,
                is_bridge: class == 0x06,
                driver: root.link_name(format!("{folder}/driver")),
                // The file holds -1 if the firmware reports no node.
                numa: root.number(format!("{folder}/numa_node")),
                kernel_names: kernel_names(root, &folder),
                iommu_group,
                has_iommu: iommu_group.is_some_and(is_real),
                virtual_function: virtual_function(root, &name),
                virtual_functions: root.number(format!("{folder}/sriov_numvfs")).unwrap_or(0),
                link_width: root.number(format!("{folder}/current_link_width")),
                link_width_max: root.number(format!("{folder}/max_link_width")),
            })
        });
        devices.collect()
    }
}

fn virtual_function(root: &Root, name: &str) -> Option<VirtualFunction> {
    let parent = root.link_name(format!("{FOLDER}/{name}/physfn"))?;
    let folder = format!("{FOLDER}/{parent}");
    let is_it =
        |index: &u32| root.link_name(format!("{folder}/virtfn{index}")).as_deref() == Some(name);
    let index = super::numbered(root, &folder, "virtfn").into_iter().find(is_it)?;
    Some(VirtualFunction { parent: parent.parse().ok()?, index })
}

/// The interfaces of the function itself, or of the virtio device that it carries.
fn kernel_names(root: &Root, folder: &str) -> Vec<String> {
    let mut names = root.names(format!("{folder}/net"));
    for child in super::numbered(root, folder, "virtio") {
        names.extend(root.names(format!("{folder}/virtio{child}/net")));
    }
    names
}
