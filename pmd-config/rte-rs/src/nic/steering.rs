//! The flow rules that keep control frames out of the queues for data.

use super::Layout;
use super::driver::{Driver, Matching};
use std::fmt;

/// Control frames whose loss would take a link or a peer out of service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ControlTraffic {
    /// LACPDUs.
    Lacp,
    /// Spanning tree BPDUs, including PVST.
    Bpdus,
    /// BFD over IPv4.
    Bfd4,
    /// BFD over IPv6.
    Bfd6,
}

impl ControlTraffic {
    pub(crate) const ALL: [Self; 4] = [Self::Lacp, Self::Bpdus, Self::Bfd4, Self::Bfd6];
}

impl fmt::Display for ControlTraffic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Lacp => "LACP",
            Self::Bpdus => "BPDUs",
            Self::Bfd4 => "BFD over IPv4",
            Self::Bfd6 => "BFD over IPv6",
        })
    }
}

/// The match pattern of a flow rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    EtherType(u16),
    Destination([u8; 6]),
    /// Matches a UDP port over IPv4. `names_protocol` adds the IP protocol to the rule, which igb and ixgbe require and
    /// i40e rejects.
    Udp4 {
        port: u16,
        names_protocol: bool,
    },
    Udp6 {
        port: u16,
    },
}

/// Slow protocols (IEEE 802.3 annex 57A).
pub(crate) const SLOW_PROTOCOLS: u16 = 0x8809;
/// BPDU destination MACs of customer bridges, provider bridges (IEEE 802.1Q table 8-1) and PVST.
pub(crate) const BPDU_DESTINATIONS: [[u8; 6]; 3] = [
    [0x01, 0x80, 0xc2, 0x00, 0x00, 0x00],
    [0x01, 0x80, 0xc2, 0x00, 0x00, 0x08],
    [0x01, 0x00, 0x0c, 0xcc, 0xcc, 0xcd],
];
/// UDP ports of single-hop (RFC 5881) and multihop (RFC 5883) BFD.
pub(crate) const BFD_PORTS: [u16; 2] = [3784, 4784];

/// Installs the flow rules through `accepts`, and returns the control traffic that still shares queues with IP data.
pub(crate) fn steer(
    driver: Driver,
    layout: &Layout,
    mut accepts: impl FnMut(Rule) -> bool,
) -> Vec<ControlTraffic> {
    let matching = if layout.control().is_some() { driver.matching } else { Matching::Nothing };
    let mut is_separated = |traffic| match (traffic, matching) {
        (_, Matching::Nothing) | (ControlTraffic::Bfd6, Matching::TypeAndUdp4) => false,
        (ControlTraffic::Lacp, _) => {
            accepts(Rule::EtherType(SLOW_PROTOCOLS)) || layout.has_non_ip_queue()
        }
        (ControlTraffic::Bpdus, Matching::Anything) => {
            BPDU_DESTINATIONS.into_iter().all(|mac| accepts(Rule::Destination(mac)))
        }
        (ControlTraffic::Bpdus, _) => layout.has_non_ip_queue(),
        (ControlTraffic::Bfd4, _) => BFD_PORTS.into_iter().all(|port| {
            accepts(Rule::Udp4 { port, names_protocol: true })
                || accepts(Rule::Udp4 { port, names_protocol: false })
        }),
        (ControlTraffic::Bfd6, _) => BFD_PORTS.into_iter().all(|port| accepts(Rule::Udp6 { port })),
    };
    ControlTraffic::ALL.into_iter().filter(|traffic| !is_separated(*traffic)).collect()
}

#[cfg(test)]
mod tests {
    use super::ControlTraffic::{Bfd4, Bfd6, Bpdus, Lacp};
    use super::*;
    use crate::nic::{Capacity, NicSettings};

    fn unprotected(
        driver: &str,
        queues: u16,
        accepts: impl FnMut(Rule) -> bool,
    ) -> Vec<ControlTraffic> {
        let driver = Driver::named(driver);
        let capacity =
            Capacity { receive_queues: queues, transmit_queues: queues, rss_entries: 128 };
        steer(driver, &Layout::for_nic(2, capacity, driver, &NicSettings::default()), accepts)
    }

    #[test]
    fn only_flow_rules_known_to_work_with_the_driver_are_tried() {
        assert_eq!(unprotected("net_virtio", 8, |rule| panic!("{rule:?}")), ControlTraffic::ALL);
        assert_eq!(unprotected("net_ice", 1, |rule| panic!("{rule:?}")), ControlTraffic::ALL);
        let ixgbe = |rule| match rule {
            Rule::EtherType(0x8809) | Rule::Udp4 { names_protocol: true, .. } => true,
            other => panic!("{other:?}"),
        };
        assert_eq!(unprotected("net_ixgbe", 64, ixgbe), [Bfd6]);
        assert_eq!(unprotected("mlx5_pci", 64, |_| true), []);
    }

    #[test]
    fn bfd_rule_is_retried_without_ip_protocol() {
        let i40e = |rule| !matches!(rule, Rule::Udp4 { names_protocol: true, .. });
        assert_eq!(unprotected("net_i40e", 64, i40e), []);
    }

    #[test]
    fn rejected_flow_rules_are_reported_as_unprotected_traffic() {
        assert_eq!(unprotected("net_ice", 64, |_| false), [Lacp, Bpdus, Bfd4, Bfd6]);
        let one_refused = |rule| rule != Rule::Udp6 { port: 4784 };
        assert_eq!(unprotected("net_ice", 64, one_refused), [Bfd6]);
    }

    #[test]
    fn non_ip_queue_protects_bpdus_without_flow_rule() {
        assert_eq!(unprotected("net_e1000_igb", 4, |_| false), [Bfd4, Bfd6]);
        assert_eq!(unprotected("net_e1000_igb", 2, |_| true), [Bpdus, Bfd6]);
    }
}
