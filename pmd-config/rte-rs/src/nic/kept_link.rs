//! NICs that keep their carrier although the driver reports the link as down.

use std::fmt;

/// The reason why a NIC may keep its carrier. mlx5 only sets the kernel's interface down,
/// and reads the link from that interface too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeptLink {
    ByFirmware,
    ByPhysicalFunction,
}

impl KeptLink {
    /// Looks up a NIC by DPDK's name of its driver and its PCI device ID.
    pub fn of(driver: &str, device_id: u16) -> Option<Self> {
        (driver == "mlx5_pci").then_some(match device_id {
            0x1014 | 0x1016 | 0x1018 | 0x101a | 0x101c | 0x101e | 0xa2d3 => {
                Self::ByPhysicalFunction
            }
            _ => Self::ByFirmware,
        })
    }

    /// The remedy for the NIC at this PCI address.
    pub fn remedy(self, address: &str) -> String {
        match self {
            Self::ByFirmware => {
                let function = address.chars().next_back().and_then(|last| last.to_digit(8));
                let port = function.unwrap_or(0) + 1;
                format!(
                    "run `mlxconfig -d {address} set KEEP_ETH_LINK_UP_P{port}=0` once, and reboot"
                )
            }
            Self::ByPhysicalFunction => {
                format!("for a trunk, use a physical function instead of {address}")
            }
        }
    }
}

impl fmt::Display for KeptLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ByFirmware => {
                "with its factory setting, which Sluice cannot read, a ConnectX keeps its carrier when its link is taken down"
            }
            Self::ByPhysicalFunction => "a virtual function keeps its carrier when its link is taken down",
        })
    }
}
