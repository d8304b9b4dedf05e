//! The keys that a driver refuses on every NIC, so that the host check can name them without opening one.

use super::{Driver, Fec, NicSettings};
use crate::eal::Eal;

/// The drivers without `flow_ctrl_set`.
const WITHOUT_FLOW_CONTROL: [&str; 7] = [
    "net_e1000_igb_vf",
    "net_ena",
    "net_iavf",
    "net_ice",
    "net_ixgbe_vf",
    "net_virtio",
    "net_vmxnet3",
];

impl NicSettings {
    /// The keys that this DPDK driver refuses, in the release that this process uses. `driver` must be one of those in
    /// `docs/reference/nic-drivers.md`. A particular NIC may refuse more.
    pub fn refused_by(&self, driver: &str) -> Vec<&'static str> {
        self.refused_in_release(Eal::version(), driver)
    }

    fn refused_in_release(&self, version: &str, name: &str) -> Vec<&'static str> {
        let driver = Driver::named(name);
        let has_fec = matches!(name, "net_ice" | "net_i40e")
            && !["22.11", "23.11"].iter().any(|old| version.contains(old));
        let keys = [
            ("flow_control", self.flow_control.is_some() && WITHOUT_FLOW_CONTROL.contains(&name)),
            // `ice_fec_set` and `i40e_fec_set` have no mode that turns FEC off.
            ("fec", self.fec.is_some_and(|fec| !has_fec || fec == Fec::Off)),
            // `eth_igc_start` refuses a fixed speed.
            ("autoneg", !self.autoneg && name == "net_igc"),
            ("rx_checksum", self.rx_checksum == Some(true) && driver.has_partial_checksums()),
            ("tx_checksum", self.tx_checksum && !driver.sums_outer_udp),
            ("inner_rss", self.inner_rss && name != "net_bnxt"),
        ];
        keys.into_iter().filter_map(|(key, is_refused)| is_refused.then_some(key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nic::FlowControl;

    #[test]
    fn refused_keys_match_the_drivers_sources() {
        for (release, driver, fec, expected) in [
            ("22.11", "net_ice", Fec::Rs, "flow_control fec inner_rss"),
            ("24.11", "net_ice", Fec::Rs, "flow_control inner_rss"),
            ("24.11", "net_i40e", Fec::BaseR, "inner_rss"),
            ("24.11", "net_i40e", Fec::Off, "fec inner_rss"),
            ("24.11", "net_igc", Fec::Rs, "fec autoneg inner_rss"),
            ("24.11", "net_bnxt", Fec::Rs, "fec tx_checksum"),
            ("24.11", "net_virtio", Fec::Rs, "flow_control fec rx_checksum tx_checksum inner_rss"),
        ] {
            let all = NicSettings {
                fec: Some(fec),
                flow_control: Some(FlowControl::Off),
                autoneg: false,
                rx_checksum: Some(true),
                tx_checksum: true,
                inner_rss: true,
                ..NicSettings::default()
            };
            assert_eq!(all.refused_in_release(release, driver).join(" "), expected, "{driver}");
            assert_eq!(NicSettings::default().refused_in_release(release, driver), [""; 0]);
        }
    }
}
