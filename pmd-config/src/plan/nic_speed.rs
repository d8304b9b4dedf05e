//! Estimates a NIC's speed before it is opened, to size `cores = "auto"`.
//!
//! The link's present speed is not used: a NIC on `vfio-pci` reports none, and a link that happens to be down at a start
//! must not change the plan.

use crate::probe::{PciDevice, PciId};

/// Speed in Mbit/s for which one worker is planned. A rule of thumb, not a measurement.
const PER_WORKER: u32 = 25_000;

/// Returns the speed in Mbit/s of one port of a model that is faster than [`PER_WORKER`]. The IDs are from `pci.ids`.
fn of_model(device: &PciDevice) -> Option<u32> {
    let PciId { vendor, device: model } = device.id;
    let has_16_lanes = device.link_width_max == Some(16);
    match (vendor, model) {
        // Intel XL710.
        (0x8086, 0x1580 | 0x1583 | 0x1584) => Some(40_000),
        // Intel E810-C for QSFP, and Broadcom BCM57508.
        (0x8086, 0x1592) | (0x14e4, 0x1750) => Some(100_000),
        // NVIDIA ConnectX-4 to 8 without the Lx models. One ID stands for all speeds, and 100 Gbit/s take 16 lanes.
        (0x15b3, 0x1013 | 0x1017 | 0x1019 | 0x101b | 0x101d | 0x1021 | 0x1023) if has_16_lanes => {
            Some(100_000)
        }
        _ => None,
    }
}

/// Returns the number of workers for a NIC, at least one. `configured` is the node file's `speed`.
pub(super) fn workers(configured: Option<u32>, device: Option<&PciDevice>) -> usize {
    let speed = configured.or_else(|| of_model(device?)).unwrap_or_default();
    speed.div_ceil(PER_WORKER).max(1) as usize
}
