//! Decides whether DPDK can use a NIC, and through which kernel driver. The host check and the host setup share this
//! logic, so the check never advises what the setup refuses.

use serde::{Deserialize, Serialize};

use crate::node::PciAddress;
use crate::probe::{Capability, Host, PciDevice, PciId};

/// Bifurcated kernel drivers, which DPDK works alongside, and the extra modules that each needs.
const BIFURCATED: [(&str, [&str; 2]); 3] = [
    ("mana", ["ib_uverbs", "mana_ib"]),
    ("mlx4_core", ["ib_uverbs", "mlx4_ib"]),
    ("mlx5_core", ["ib_uverbs", "mlx5_ib"]),
];

/// Kernel drivers of NICs for which DPDK has its own driver.
const REPLACEABLE: [&str; 30] = [
    "amd-xgbe",
    "atlantic",
    "bnx2x",
    "bnxt_en",
    "cxgb4",
    "cxgb4vf",
    "e1000",
    "e1000e",
    "ena",
    "enic",
    "fm10k",
    "gve",
    "hinic",
    "hns3",
    "i40e",
    "iavf",
    "ice",
    "igb",
    "igbvf",
    "igc",
    "ionic",
    "ixgbe",
    "ixgbevf",
    "nfp",
    "ngbe",
    "qede",
    "sfc",
    "txgbe",
    "virtio-pci",
    "vmxnet3",
];

/// Drivers that do no DMA themselves, so vfio accepts them in an IOMMU group.
const HARMLESS_IN_GROUP: [&str; 2] = ["vfio-pci", "pci-stub"];

/// An interface in another namespace counts as used: it may be this machine's uplink.
const ELSEWHERE: &str = "belongs to another network namespace";

pub(crate) const INTEL: u16 = 0x8086;
const MELLANOX: u16 = 0x15b3;

pub(crate) const ENABLE_IOMMU: &str = "enable VT-d or AMD-Vi in the firmware, and add intel_iommu=on iommu=pt to the kernel's command line";

/// A kernel driver that hands a whole NIC to DPDK.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Binding {
    /// `vfio-pci` behind an IOMMU.
    Vfio,
    /// `vfio-pci` in its unsafe no-IOMMU mode.
    VfioNoIommu,
    /// `uio_pci_generic`.
    Uio,
    /// DPDK's own `igb_uio`, which is not part of Linux.
    IgbUio,
}

impl Binding {
    /// The current binding of `device`, if DPDK can open it.
    pub fn of(device: &PciDevice) -> Option<Self> {
        match device.driver.as_deref()? {
            "vfio-pci" if device.has_iommu => Some(Self::Vfio),
            "vfio-pci" => Some(Self::VfioNoIommu),
            "uio_pci_generic" => Some(Self::Uio),
            "igb_uio" => Some(Self::IgbUio),
            _ => None,
        }
    }

    /// Whether `driver` is the driver of some binding.
    pub fn is_driver(driver: &str) -> bool {
        [Self::Vfio, Self::Uio, Self::IgbUio].iter().any(|binding| binding.driver() == driver)
    }

    /// The name of the driver and of its module.
    pub const fn driver(self) -> &'static str {
        match self {
            Self::Vfio | Self::VfioNoIommu => "vfio-pci",
            Self::Uio => "uio_pci_generic",
            Self::IgbUio => "igb_uio",
        }
    }

    /// The capabilities that the daemon needs beyond those of its unit. Without an IOMMU, DPDK reads physical
    /// addresses, and the kernel treats a no-IOMMU group like raw I/O.
    pub const fn capabilities(self) -> &'static [Capability] {
        match self {
            Self::Vfio => &[],
            Self::VfioNoIommu => &[Capability::SysAdmin, Capability::SysRawio],
            Self::Uio | Self::IgbUio => &[Capability::SysAdmin],
        }
    }

    /// The best binding for a NIC that is not plugged in yet.
    pub(crate) fn for_absent_nic(host: &Host) -> Self {
        if host.pci.iter().any(|device| device.has_iommu) {
            Self::Vfio
        } else {
            Self::without_iommu(host)
        }
    }

    /// Returns the binding for a NIC without an IOMMU. The no-IOMMU mode of vfio taints the kernel, so it is used only
    /// if the operator has enabled it; otherwise uio is used.
    const fn without_iommu(host: &Host) -> Self {
        if host.allows_no_iommu { Self::VfioNoIommu } else { Self::Uio }
    }
}

/// The name of the systemd unit with which `sluice host setup` binds a NIC.
pub(crate) fn bind_unit(address: PciAddress) -> String {
    format!("sluice-bind-{address}.service")
}

/// How DPDK accesses a NIC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    /// The NIC stays on its kernel driver and needs these extra modules.
    Bifurcated([&'static str; 2]),
    /// The NIC is rebound from its kernel driver.
    Bound(Binding),
}

/// The reason why DPDK cannot use a NIC with any binding, and a fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Obstacle {
    pub(crate) text: String,
    pub(crate) fix: String,
}

fn obstacle<T>(text: String, fix: impl Into<String>) -> Result<T, Obstacle> {
    Err(Obstacle { text, fix: fix.into() })
}

/// Returns the best access method that this host allows, which may differ from the current one.
pub(crate) fn access(host: &Host, device: &PciDevice) -> Result<Access, Obstacle> {
    let address = device.address;
    if !device.is_network {
        return obstacle(format!("{address} ({}) is not a NIC", device.id), "use another NIC");
    }
    // Check for a management interface before checking drivers, so that no suggested fix cuts off the management
    // session.
    if let Some((name, reason)) = management(host, device) {
        let text = format!("{address} is {name}, which carries {reason}: refusing to take it");
        return obstacle(text, "use another NIC");
    }
    let driver = device.driver.as_deref();
    if let Some((_, modules)) = BIFURCATED.iter().find(|(name, _)| Some(*name) == driver) {
        return Ok(Access::Bifurcated(*modules));
    }
    if device.id.vendor == MELLANOX {
        let text = format!("{address} is not on its kernel driver, which DPDK needs for this NIC");
        return obstacle(text, format!("driverctl unset-override {address}"));
    }
    let present = Binding::of(device);
    if let (Some(driver), None) = (driver, present) {
        replaceable(device, driver)?;
    }
    let binding = match present {
        Some(present) if !device.has_iommu => present,
        // Keep the current binding (uio) if another device of the IOMMU group is still on a kernel driver, because vfio
        // needs the whole group.
        Some(present) if group_mates(host, device).any(|mate| Binding::of(mate).is_none()) => {
            present
        }
        _ if device.has_iommu => Binding::Vfio,
        // A virtual function has no legacy interrupt, which `uio_pci_generic` requires.
        _ if device.virtual_function.is_some() && !host.allows_no_iommu => {
            let text = format!("{device} is a virtual function, which needs an IOMMU");
            return obstacle(text, ENABLE_IOMMU);
        }
        _ if lacks_intx_masking(device.id) && !host.allows_no_iommu => {
            let text =
                format!("{device} needs an IOMMU: uio_pci_generic cannot bind Intel's 700 series");
            return obstacle(text, ENABLE_IOMMU);
        }
        _ => Binding::without_iommu(host),
    };
    if binding == Binding::Vfio {
        check_iommu_group(host, device)?;
    }
    Ok(Access::Bound(binding))
}

/// Whether the NIC is an Intel one that cannot mask its legacy interrupt (Linux's `quirk_broken_intx_masking`), which
/// `uio_pci_generic` requires.
const fn lacks_intx_masking(id: PciId) -> bool {
    id.vendor == INTEL && matches!(id.device, 0x1572 | 0x1574 | 0x1580..=0x158b | 0x37d0..=0x37d2)
}

fn replaceable(device: &PciDevice, driver: &str) -> Result<(), Obstacle> {
    if !REPLACEABLE.contains(&driver) {
        let fix = device.kernel_names.first().map_or_else(
            || "use another NIC".to_owned(),
            |name| format!("set kind = \"af_packet\", interface = \"{name}\""),
        );
        return obstacle(format!("{device} is on {driver}, for which DPDK has no driver"), fix);
    }
    if device.virtual_functions > 0 {
        let text = format!("{device} has virtual functions, which would vanish with its driver");
        return obstacle(text, "use another NIC, or one of the virtual functions");
    }
    Ok(())
}

/// Checks that the host does not depend on any other device of the IOMMU group, because vfio takes the whole group.
fn check_iommu_group(host: &Host, device: &PciDevice) -> Result<(), Obstacle> {
    for mate in group_mates(host, device) {
        let what = match management(host, mate) {
            Some((name, reason)) => format!("{name}: {reason}"),
            None if mate.is_network => continue,
            None => mate.driver.clone().unwrap_or_default(),
        };
        let text = format!(
            "{}: IOMMU group {} also holds {} ({what}): refusing to take the group",
            device.address,
            device.iommu_group.unwrap_or_default(),
            mate.address
        );
        return obstacle(text, "use another NIC, or another slot");
    }
    Ok(())
}

/// The devices that keep vfio from opening the IOMMU group of `device`.
pub(crate) fn group_mates<'h>(
    host: &'h Host,
    device: &'h PciDevice,
) -> impl Iterator<Item = &'h PciDevice> {
    host.group_of(device).filter(|mate| {
        mate.driver.as_deref().is_some_and(|name| !HARMLESS_IN_GROUP.contains(&name))
    })
}

/// The management interface of `device`, if any, and what it carries.
fn management<'d>(host: &Host, device: &'d PciDevice) -> Option<(&'d str, &'static str)> {
    device.kernel_names.iter().find_map(|name| Some((name.as_str(), host.management.reason(name)?)))
}

/// Describes the kernel's use of the NIC, as a phrase that follows the NIC's name.
pub(crate) fn kernel_use(host: &Host, device: &PciDevice) -> Option<String> {
    if device.driver.is_none() || Binding::of(device).is_some() {
        return None;
    }
    if device.kernel_names.is_empty() {
        return Some(ELSEWHERE.to_owned());
    }
    device.kernel_names.iter().find_map(|name| interface_use(host, name))
}

/// Like [`kernel_use`], for one kernel interface.
pub(crate) fn interface_use(host: &Host, name: &str) -> Option<String> {
    let Some(detail) = host.interface(name).and_then(|found| found.detail.as_ref()) else {
        return Some(ELSEWHERE.to_owned());
    };
    let upper = host.interfaces.iter().find(|upper| {
        upper.detail.as_ref().is_some_and(|detail| detail.lower.iter().any(|lower| lower == name))
    });
    match (&detail.master, upper) {
        (Some(master), _) => Some(format!("is a port of {master}")),
        (None, Some(upper)) => Some(format!("carries {}", upper.name)),
        (None, None) => host.management.routed.contains(name).then(|| "has an address".to_owned()),
    }
}
