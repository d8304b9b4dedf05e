//! What DPDK's drivers do with the keys `speed` and `autoneg`, which they get as `link_speeds`. No driver reports that
//! it ignores them.

use std::fmt;

use super::NicSettings;
use crate::eal::Eal;

/// A link setting that a driver accepts and does not apply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IgnoredSetting {
    /// `speed`, and with it `autoneg`.
    Speed,
    /// `autoneg = false`.
    AutonegOff,
    /// `autoneg = true` together with a `speed`.
    AutonegOn,
}

impl IgnoredSetting {
    /// Returns the setting that the DPDK driver with this name ignores, in the release that this process uses.
    pub fn of(driver: &str, settings: &NicSettings) -> Option<Self> {
        Self::in_release(Eal::version(), driver, settings)
    }

    fn in_release(version: &str, driver: &str, settings: &NicSettings) -> Option<Self> {
        settings.speed?;
        match driver {
            "mlx5_pci" | "net_virtio" | "net_vmxnet3" | "net_ena" | "net_iavf" | "net_ixgbe_vf"
            | "net_e1000_igb_vf" => Some(Self::Speed),
            "net_ice" if version.contains("22.11") => Some(Self::Speed),
            "net_ice" | "net_ixgbe" if !settings.autoneg => Some(Self::AutonegOff),
            "net_i40e" if settings.autoneg => Some(Self::AutonegOn),
            _ => None,
        }
    }

    /// The change to the node file that ends the mismatch.
    pub const fn remedy(self) -> &'static str {
        match self {
            Self::Speed => {
                "remove `speed` and `autoneg`, and set the speed on the switch port (for mlx5, with `ethtool -s`)"
            }
            Self::AutonegOff => "remove `autoneg`",
            Self::AutonegOn => "remove `speed`, or add `autoneg = false`",
        }
    }
}

impl fmt::Display for IgnoredSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Speed => "the NIC's driver ignores `speed` and `autoneg`",
            Self::AutonegOff => "the NIC's driver ignores `autoneg = false`",
            Self::AutonegOn => "the NIC's driver turns autonegotiation off for any `speed`",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::IgnoredSetting::{AutonegOff, AutonegOn, Speed};
    use super::*;

    /// Each row has what is ignored of a negotiated speed and of a forced one. The sources are below `drivers/net`.
    #[test]
    fn ignored_settings_match_the_drivers_sources() {
        const BOTH: [Option<IgnoredSetting>; 2] = [Some(Speed); 2];
        for (release, driver, expected) in [
            // mlx5/linux/mlx5_ethdev_os.c: `mlx5_link_update_unlocked_gs` only reports the field.
            ("22.11", "mlx5_pci", BOTH),
            ("25.11", "mlx5_pci", BOTH),
            // ice/ice_ethdev.c: `ice_link_update` only reports it.
            ("22.11", "net_ice", BOTH),
            // ice/ice_ethdev.c: `ice_apply_link_speed` passes on the speeds without the flag for a fixed one.
            ("23.11", "net_ice", [None, Some(AutonegOff)]),
            ("24.11", "net_ice", [None, Some(AutonegOff)]),
            // i40e/i40e_ethdev.c: `i40e_apply_link_speed` negotiates only if the field is zero.
            ("22.11", "net_i40e", [Some(AutonegOn), None]),
            ("24.11", "net_i40e", [Some(AutonegOn), None]),
            // ixgbe/ixgbe_ethdev.c: `ixgbe_dev_start` shifts that flag out.
            ("22.11", "net_ixgbe", [None, Some(AutonegOff)]),
            // e1000/em_ethdev.c and igb_ethdev.c: `eth_em_start` and `eth_igb_start` apply both.
            ("22.11", "net_e1000_em", [None; 2]),
            ("22.11", "net_e1000_igb", [None; 2]),
            // igc/igc_ethdev.c: `eth_igc_start` itself refuses a fixed speed.
            ("22.11", "net_igc", [None; 2]),
            // bnxt/bnxt_hwrm.c: `bnxt_set_hwrm_link_config` applies both.
            ("22.11", "net_bnxt", [None; 2]),
            // The drivers of virtual NICs and virtual functions never apply the field.
            ("22.11", "net_virtio", BOTH),
            ("22.11", "net_vmxnet3", BOTH),
            ("22.11", "net_ena", BOTH),
            ("22.11", "net_iavf", BOTH),
            ("22.11", "net_ixgbe_vf", BOTH),
            ("22.11", "net_e1000_igb_vf", BOTH),
        ] {
            let ignored = |speed, autoneg| {
                let settings = NicSettings { speed, autoneg, ..NicSettings::default() };
                IgnoredSetting::in_release(&format!("DPDK {release}.0"), driver, &settings)
            };
            let found = [true, false].map(|autoneg| ignored(Some(10_000), autoneg));
            assert_eq!(found, expected, "{driver} {release}");
            assert_eq!(ignored(None, true), None, "{driver} {release}");
        }
    }
}
