//! What DPDK's drivers do and do not tell. `docs/setup/nics.md` has the same table for operators.

use super::LinkDetection;
use std::time::Duration;

/// Octets that two tags add to a frame.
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

/// How many queues work, of those that a driver offers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueueCounts {
    Any,
    PowerOfTwo,
    One,
}

/// What the flow rules of a NIC can match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Matching {
    /// Nothing that is relied on.
    Nothing,
    /// The type of a frame, and UDP ports over IPv4.
    TypeAndUdp4,
    /// The type of a frame, and UDP ports.
    TypeAndUdp,
    /// Those, and the destination MAC.
    Anything,
}

/// Something that a driver needs done for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quirk {
    /// It uses only a power of two of each buffer, and chains a frame that would have fitted.
    ChainsFrames,
    /// It takes its MTU from `rte_eth_dev_set_mtu` alone.
    SetsMtuApart,
    /// Any MTU above 1500 counts as jumbo, which its physical function may refuse.
    NoRoomForTags,
    /// It reports success for promiscuous mode, which it does not get.
    NeverPromiscuous,
    /// It leaves the link up when it stops.
    KeepsLinkUp,
    /// Each look at a fibre link that is down starts the link's set-up anew.
    RestartsLinkWhenAsked,
    /// With checksum offload its hypervisor may deliver frames whose checksums nobody has computed.
    LeavesChecksums,
}

/// The traits of a driver.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Driver {
    /// Polled where that is a read of a register: interrupts get lost in VMs, and ixgbe masks its
    /// own for seconds after each change. Elsewhere a poll is a command to firmware or kernel.
    pub(crate) link_detection: LinkDetection,
    pub(crate) queue_counts: QueueCounts,
    pub(crate) matching: Matching,
    /// Asked for a plain UDP checksum, it writes the outer one of VXLAN over either IP version, and needs no
    /// preparation but the sum of the pseudo header. DPDK's capability does not say so: bnxt may write the inner
    /// one, and ena may lack IPv6.
    pub(crate) sums_outer_udp: bool,
    quirks: &'static [Quirk],
}

impl Driver {
    /// By DPDK's name of the driver. Nothing is assumed of one that is not listed.
    pub(crate) fn named(name: &str) -> Self {
        use Matching::{Anything, TypeAndUdp, TypeAndUdp4};
        use Quirk::{
            ChainsFrames, KeepsLinkUp, LeavesChecksums, NeverPromiscuous, NoRoomForTags,
            RestartsLinkWhenAsked, SetsMtuApart,
        };
        let plain = Self {
            link_detection: LinkDetection::Interrupt,
            queue_counts: QueueCounts::Any,
            matching: Matching::Nothing,
            sums_outer_udp: SUM_OUTER_UDP.contains(&name),
            quirks: &[],
        };
        let polled = Self { link_detection: LinkDetection::Poll, ..plain };
        match name {
            "net_virtio" => Self { quirks: &[LeavesChecksums], ..polled },
            "net_vmxnet3" => {
                Self { queue_counts: QueueCounts::PowerOfTwo, quirks: &[LeavesChecksums], ..polled }
            }
            "net_e1000_em" => {
                Self { queue_counts: QueueCounts::One, quirks: &[ChainsFrames], ..polled }
            }
            "net_e1000_igb" | "net_igc" => Self { matching: TypeAndUdp4, ..polled },
            "net_e1000_igb_vf" => Self { quirks: &[NeverPromiscuous], ..polled },
            "net_ixgbe" => {
                Self { matching: TypeAndUdp4, quirks: &[RestartsLinkWhenAsked], ..polled }
            }
            "net_ixgbe_vf" => Self { quirks: &[NoRoomForTags], ..polled },
            "net_i40e" => Self { matching: TypeAndUdp, ..plain },
            "net_ice" => Self { matching: Anything, quirks: &[KeepsLinkUp], ..plain },
            "mlx5_pci" => Self { matching: Anything, quirks: &[SetsMtuApart], ..plain },
            "net_ena" => Self { quirks: &[SetsMtuApart], ..plain },
            _ => plain,
        }
    }

    fn has(self, quirk: Quirk) -> bool {
        self.quirks.contains(&quirk)
    }

    pub(crate) fn chains_frames(self) -> bool {
        self.has(Quirk::ChainsFrames)
    }

    pub(crate) fn sets_mtu_apart(self) -> bool {
        self.has(Quirk::SetsMtuApart)
    }

    pub(crate) fn can_be_promiscuous(self) -> bool {
        !self.has(Quirk::NeverPromiscuous)
    }

    pub(crate) fn leaves_checksums(self) -> bool {
        self.has(Quirk::LeavesChecksums)
    }

    pub(crate) fn keeps_link_up(self) -> bool {
        self.has(Quirk::KeepsLinkUp)
    }

    /// How long a link that was found down is left alone.
    pub(crate) fn rest_while_down(self) -> Duration {
        if self.has(Quirk::RestartsLinkWhenAsked) { Duration::from_secs(1) } else { Duration::ZERO }
    }

    /// The MTU to give the driver: room for two tags, as far as the NIC has it. `None` if `mtu`
    /// itself is more than `most`.
    pub(crate) fn mtu_with_tags(self, mtu: u16, most: u32) -> Option<u32> {
        let is_tight = self.has(Quirk::NoRoomForTags) && mtu <= ETHERNET_MTU;
        let most = if is_tight { most.min(u32::from(ETHERNET_MTU)) } else { most };
        (u32::from(mtu) <= most).then(|| (u32::from(mtu) + u32::from(TAGS)).min(most))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mtu_leaves_room_for_two_tags_where_the_nic_has_it() {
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
