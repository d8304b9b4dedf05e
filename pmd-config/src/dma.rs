//! Chooses between physical and virtual DMA addresses (the IOVA mode).
//!
//! DPDK cannot choose by itself: it decides at start, before any NIC is plugged.

use rte_rs::DmaAddresses;

use crate::node::PciAddress;
use crate::probe::Root;

const NO_IOMMU_MODE: &str = "/sys/module/vfio/parameters/enable_unsafe_noiommu_mode";

/// Selects physical addresses if any of `nics` needs them. Other NICs can use them too.
pub(crate) fn addresses(root: &Root, mut nics: impl Iterator<Item = PciAddress>) -> DmaAddresses {
    let needs_physical = |nic: PciAddress| {
        match root.link_name(format!("/sys/bus/pci/devices/{nic}/driver")).as_deref() {
            Some("uio_pci_generic" | "igb_uio") => true,
            // DPDK decides by vfio's no-IOMMU module parameter, whether or not the NIC is behind an IOMMU.
            Some("vfio-pci") => root.text(NO_IOMMU_MODE).as_deref() == Some("Y"),
            _ => false,
        }
    };
    if nics.any(needs_physical) { DmaAddresses::Physical } else { DmaAddresses::Automatic }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn any_nic_without_iommu_selects_physical_dma_addresses() {
        use DmaAddresses::{Automatic, Physical};
        for (drivers, no_iommu_mode, expected) in [
            (["vfio-pci", "mlx5_core"], "N", Automatic),
            (["vfio-pci", "uio_pci_generic"], "N", Physical),
            (["vfio-pci", "mlx5_core"], "Y", Physical),
            (["mlx5_core", "mlx5_core"], "Y", Automatic),
        ] {
            let folder = tempfile::tempdir().unwrap();
            let root = Root::at(folder.path());
            let mode = root.path(NO_IOMMU_MODE);
            fs::create_dir_all(mode.parent().unwrap()).unwrap();
            fs::write(mode, format!("{no_iommu_mode}\n")).unwrap();
            let nics = ["0000:01:00.0", "0000:02:00.0"];
            for (nic, driver) in nics.into_iter().zip(drivers) {
                let device = root.path(format!("/sys/bus/pci/devices/{nic}"));
                fs::create_dir_all(&device).unwrap();
                std::os::unix::fs::symlink(format!("../{driver}"), device.join("driver")).unwrap();
            }
            let nics = nics.into_iter().map(|nic| nic.parse().unwrap());
            assert_eq!(addresses(&root, nics), expected, "{drivers:?} {no_iommu_mode}");
        }
    }
}
