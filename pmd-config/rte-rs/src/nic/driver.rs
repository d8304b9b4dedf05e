//! Capabilities and quirks of DPDK's NIC drivers. `docs/reference/nic-drivers.md` has the same table for operators.

use super::{KeptLink, LinkDetection, x722};
use crate::stats::ExtendedStatistic;
use std::time::Duration;

/// Bytes that two VLAN tags add to a frame.
const TAGS: u16 = 8;
const ETHERNET_MTU: u16 = 1500;

/// The drivers with [`Driver::sums_outer_udp`].
const SUM_OUTER_UDP: &[&str] = &[
    "net_e1000_em",
    "net_e1000_igb",
    "net_e1000_igb_vf",
    "net_igc",
    "net_ixgbe",
    "net_ixgbe_vf",
    "net_i40e",
    "net_iavf",
    "net_ice",
    "mlx5_pci",
];

/// The PCI device IDs of the i40e models with SFP+ or SFP28 cages.
const I40E_SFP: [u16; 6] = [0x0dda, 0x104e, 0x1572, 0x158b, 0x37d0, 0x37d3];

/// The drivers with [`Driver::verifies_outer_udp`]. The virtual functions of igb and ixgbe report "good" for lack of an
/// error, and only their physical function can turn the check on.
const VERIFY_OUTER_UDP: &[&str] =
    &["net_e1000_igb", "net_igc", "net_ixgbe", "net_i40e", "net_iavf", "net_ice", "mlx5_pci"];

/// The queue counts that actually work with a driver, within the maximum that it reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueCounts {
    Any,
    PowerOfTwo,
    One,
}

/// The header fields that a NIC's flow rules can match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Matching {
    /// Flow rules are not used with this driver.
    Nothing,
    /// The Ethernet type, and UDP ports over IPv4.
    TypeAndUdp4,
    /// The Ethernet type, and UDP ports over IPv4 and IPv6.
    TypeAndUdp,
    /// The Ethernet type, UDP ports and the destination MAC.
    Anything,
}

/// A driver behaviour that needs a workaround.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quirk {
    /// The driver rounds the buffer size down to a power of two, and so chains frames that would fit into one buffer.
    ChainsFrames,
    /// The driver takes its MTU only from `rte_eth_dev_set_mtu`.
    NeedsSetMtu,
    /// Any MTU above 1500 counts as jumbo, which the physical function may refuse.
    NoRoomForTags,
    /// The driver reports success for promiscuous mode without enabling it.
    NeverPromiscuous,
    /// The driver leaves the link up when the device stops.
    KeepsLinkUp,
    /// Polling a fibre link that is down restarts link negotiation.
    RestartsLinkOnPoll,
    /// The driver reports success for taking a link down even if the NIC has no means to.
    MayLeaveLinkUp,
    /// Without a `speed`, the driver brings a link back up without autonegotiation.
    LosesAutoneg,
    /// With checksum offload, the hypervisor may deliver frames whose checksums were never computed.
    PartialChecksums,
    /// A link that returns still has its flow control, and setting that again would reset the PHY.
    KeepsLinkSettings,
}

/// Capabilities and quirks of one driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Driver {
    /// The driver's default link detection. It is polling if a poll is only a register read, because interrupts get
    /// lost in VMs, and ixgbe masks them for seconds after each change. Drivers whose poll is a firmware or kernel
    /// command use interrupts.
    pub(crate) link_detection: LinkDetection,
    pub(crate) queue_counts: QueueCounts,
    pub(crate) matching: Matching,
    /// Whether plain UDP checksum offload writes the outer checksum of VXLAN over IPv4 and IPv6, given only the
    /// pseudo-header sum. DPDK's capability flag does not guarantee this: bnxt may write the inner checksum, and ena
    /// may lack IPv6.
    pub(crate) sums_outer_udp: bool,
    /// Whether a received frame's packet type tells a verdict on its outer UDP checksum from one on an inner checksum.
    pub(crate) verifies_outer_udp: bool,
    /// The smallest receive ring that the driver keeps filled.
    pub(crate) min_receive_descriptors: u16,
    pub(crate) kept_link: Option<KeptLink>,
    /// Whether the NIC is known to take SFP modules, which need no autonegotiation at 10 Gbit/s.
    pub(crate) has_sfp: bool,
    /// The extended counters of damaged frames that the driver leaves out of `ierrors`.
    error_counters: &'static [&'static str],
    quirks: &'static [Quirk],
}

impl Driver {
    /// Looks up a driver by its DPDK name. An unknown driver gets conservative defaults.
    pub(crate) fn named(name: &str) -> Self {
        use Matching::{Anything, TypeAndUdp, TypeAndUdp4};
        use Quirk::{
            ChainsFrames, KeepsLinkSettings, KeepsLinkUp, LosesAutoneg, MayLeaveLinkUp,
            NeedsSetMtu, NeverPromiscuous, NoRoomForTags, PartialChecksums, RestartsLinkOnPoll,
        };
        let plain = Self {
            link_detection: LinkDetection::Interrupt,
            queue_counts: QueueCounts::Any,
            matching: Matching::Nothing,
            sums_outer_udp: SUM_OUTER_UDP.contains(&name),
            verifies_outer_udp: VERIFY_OUTER_UDP.contains(&name),
            min_receive_descriptors: 0,
            kept_link: None,
            has_sfp: false,
            error_counters: &[],
            quirks: &[],
        };
        let polled = Self { link_detection: LinkDetection::Poll, ..plain };
        match name {
            "net_virtio" => Self { quirks: &[PartialChecksums], ..polled },
            "net_vmxnet3" => Self {
                queue_counts: QueueCounts::PowerOfTwo,
                quirks: &[PartialChecksums],
                ..polled
            },
            "net_e1000_em" => {
                Self { queue_counts: QueueCounts::One, quirks: &[ChainsFrames], ..polled }
            }
            "net_e1000_igb" | "net_igc" => Self { matching: TypeAndUdp4, ..polled },
            "net_e1000_igb_vf" => Self { quirks: &[NeverPromiscuous], ..polled },
            "net_ixgbe" => Self {
                matching: TypeAndUdp4,
                quirks: &[RestartsLinkOnPoll, MayLeaveLinkUp],
                ..polled
            },
            "net_ixgbe_vf" => Self { quirks: &[NoRoomForTags], ..polled },
            "net_i40e" => Self { matching: TypeAndUdp, quirks: &[LosesAutoneg], ..polled },
            // The vector code of ice refills only once more than 64 descriptors are used.
            "net_ice" => Self {
                matching: Anything,
                min_receive_descriptors: 128,
                quirks: &[KeepsLinkUp],
                ..plain
            },
            "mlx5_pci" => Self {
                matching: Anything,
                error_counters: &["rx_phy_crc_errors", "rx_phy_in_range_len_errors"],
                quirks: &[NeedsSetMtu],
                ..plain
            },
            "net_bnxt" => Self {
                error_counters: &["rx_fcs_err_frames", "rx_align_err_frames"],
                quirks: &[KeepsLinkSettings],
                ..plain
            },
            "net_ena" => Self { quirks: &[NeedsSetMtu], ..plain },
            _ => plain,
        }
    }

    /// Like [`named`](Self::named), for the NIC with this PCI device ID under this release of DPDK.
    pub(crate) fn for_model(name: &str, device_id: Option<u16>, version: &str) -> Self {
        let mut driver = Self::named(name);
        let Some(id) = device_id else { return driver };
        driver.kept_link = KeptLink::of(name, id);
        driver.has_sfp = name == "net_i40e" && I40E_SFP.contains(&id);
        if x722::needs_link_events(name, id, version) {
            driver.link_detection = LinkDetection::Interrupt;
        }
        driver
    }

    /// Counts the damaged frames that `ierrors` lacks. Calls `read`, which is slow, only if there can be any.
    pub(crate) fn other_receive_errors(self, read: impl FnOnce() -> Vec<ExtendedStatistic>) -> u64 {
        if self.error_counters.is_empty() {
            return 0;
        }
        let errors = read().into_iter().filter(|one| self.error_counters.contains(&&*one.name));
        errors.map(|one| one.value).sum()
    }

    fn has(self, quirk: Quirk) -> bool {
        self.quirks.contains(&quirk)
    }

    pub(crate) fn chains_frames(self) -> bool {
        self.has(Quirk::ChainsFrames)
    }

    pub(crate) fn keeps_link_settings(self) -> bool {
        self.has(Quirk::KeepsLinkSettings)
    }

    pub(crate) fn needs_set_mtu(self) -> bool {
        self.has(Quirk::NeedsSetMtu)
    }

    pub(crate) fn can_be_promiscuous(self) -> bool {
        !self.has(Quirk::NeverPromiscuous)
    }

    pub(crate) fn has_partial_checksums(self) -> bool {
        self.has(Quirk::PartialChecksums)
    }

    pub(crate) fn keeps_link_up(self) -> bool {
        self.has(Quirk::KeepsLinkUp)
    }

    pub(crate) fn may_leave_link_up(self) -> bool {
        self.has(Quirk::MayLeaveLinkUp)
    }

    pub(crate) fn loses_autoneg(self) -> bool {
        self.has(Quirk::LosesAutoneg)
    }

    /// Minimum time between polls of a link that is down.
    pub(crate) fn down_poll_interval(self) -> Duration {
        if self.has(Quirk::RestartsLinkOnPoll) { Duration::from_secs(1) } else { Duration::ZERO }
    }

    /// Returns the MTU for the driver: `mtu` plus room for two tags, up to the NIC's limit `most`. `None` if `mtu`
    /// itself exceeds the limit.
    pub(crate) fn mtu_with_tags(self, mtu: u16, most: u32) -> Option<u32> {
        let is_tight = self.has(Quirk::NoRoomForTags) && mtu <= ETHERNET_MTU;
        let most = if is_tight { most.min(u32::from(ETHERNET_MTU)) } else { most };
        (u32::from(mtu) <= most).then(|| (u32::from(mtu) + u32::from(TAGS)).min(most))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sources are those of DPDK 22.11 and 24.11, below `drivers/net`.
    #[test]
    fn link_handling_matches_the_drivers_sources() {
        use LinkDetection::{Interrupt, Poll};
        for (name, expected) in [
            // i40e/i40e_ethdev.c: `i40e_dev_start` handles interrupts from a 50 ms alarm, while `i40e_dev_link_update`
            // reads a register. `i40e_apply_link_speed` overwrites `link_speeds`, which its second call takes for a
            // forced speed.
            ("net_i40e", (Poll, false, true)),
            // ixgbe/ixgbe_ethdev.c: `ixgbe_dev_set_link_down` returns 0 whether or not the NIC can turn a laser off.
            ("net_ixgbe", (Poll, true, false)),
            // ice/ice_ethdev.c: `ice_dev_set_link_down` returns the result of a firmware command.
            ("net_ice", (Interrupt, false, false)),
        ] {
            let driver = Driver::named(name);
            let found = (driver.link_detection, driver.may_leave_link_up(), driver.loses_autoneg());
            assert_eq!(found, expected, "{name}");
        }
    }

    #[test]
    fn x722_uses_link_events_only_where_the_driver_acts_on_them() {
        use LinkDetection::{Interrupt, Poll};
        for (id, version, expected) in [
            (0x37d2, "DPDK 22.11.11", Poll),
            (0x37d2, "DPDK 24.11.6", Poll),
            (0x37d2, "DPDK 24.11.7", Interrupt),
            (0x37d2, "DPDK 24.11.10", Interrupt),
            (0x1572, "DPDK 24.11.7", Poll),
        ] {
            let found = Driver::for_model("net_i40e", Some(id), version).link_detection;
            assert_eq!(found, expected, "{id:x} {version}");
        }
    }

    /// The names are those in `mlx5/linux/mlx5_ethdev_os.c` and `bnxt/bnxt_stats.c`.
    #[test]
    fn crc_errors_are_added_only_for_drivers_that_count_them_apart() {
        let counters = [("rx_phy_crc_errors", 1), ("rx_fcs_err_frames", 2), ("rx_crc_errors", 4)];
        let read =
            || counters.map(|(name, value)| ExtendedStatistic { name: name.into(), value }).into();
        let count = |name| Driver::named(name).other_receive_errors(read);
        assert_eq!(["mlx5_pci", "net_bnxt", "net_ice"].map(count), [1, 2, 0]);
    }

    #[test]
    fn driver_mtu_adds_two_tags_up_to_nic_limit() {
        for (driver, mtu, most, given) in [
            ("net_i40e", 1500, 9702, Some(1508)),
            ("net_virtio", 1442, 1450, Some(1450)),
            ("net_virtio", 1450, 1450, Some(1450)),
            ("net_virtio", 1451, 1450, None),
            ("net_ixgbe_vf", 1400, 9710, Some(1408)),
            ("net_ixgbe_vf", 1500, 9710, Some(1500)),
            ("net_ixgbe_vf", 1501, 9710, Some(1509)),
        ] {
            assert_eq!(Driver::named(driver).mtu_with_tags(mtu, most), given, "{driver} {mtu}");
        }
    }
}
