//! Workloads for the devices under test.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::report::macs_label;

/// The forwarding workload of a device under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    /// Between one VLAN of a trunk and an access port, both ways.
    Access,
    /// Between two trunks with 100 VLANs, both ways.
    Trunks,
    /// From 100 VLANs of a trunk into VXLAN, a VNI each.
    Encap,
    /// The way back.
    Decap,
    /// As `access`, and both ports are vhost-user, as for virtual machines.
    Vhost,
    /// As `access`, and the trunk is on an MLAG of two gateways, which hold leases.
    Mlag,
}

impl Work {
    /// The first VID, which is also the first VNI.
    pub(super) const FIRST_VID: u32 = 100;

    /// Returns the name used on the command line and by the device scripts.
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub(super) const fn vlans(self) -> u32 {
        if matches!(self, Self::Access | Self::Vhost | Self::Mlag) { 1 } else { 100 }
    }

    pub(super) const fn has_tunnel(self) -> bool {
        matches!(self, Self::Encap | Self::Decap)
    }
}

/// Frame size distribution.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
pub enum Frames {
    /// The shortest: 64 bytes with the frame check sequence.
    #[serde(rename = "64")]
    #[value(name = "64")]
    Short,
    /// 64, 570 and 1518 bytes, 7 : 4 : 1.
    #[serde(rename = "imix")]
    Imix,
    /// Packets of 1500 bytes, in frames of 1518.
    #[serde(rename = "1500")]
    #[value(name = "1500")]
    Long,
}

impl Frames {
    /// Returns the repeating sequence of frame lengths, without tag and FCS.
    pub(super) const fn lengths(self) -> &'static [u16] {
        match self {
            Self::Short => &[60],
            Self::Imix => &[60, 566, 60, 60, 566, 60, 1514, 60, 566, 60, 566, 60],
            Self::Long => &[1514],
        }
    }
}

/// A benchmark case: workload, number of MACs and frame sizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Case {
    pub work: Work,
    /// Entries in the device's MAC tables; at least one on each side of each VLAN and pass.
    pub macs: u32,
    pub frames: Frames,
}

impl Case {
    /// Creates a case with minimum-size frames.
    pub const fn new(work: Work, macs: u32) -> Self {
        Self { work, macs, frames: Frames::Short }
    }

    /// Returns every combination of workload, number of MACs and frame size.
    pub fn all(works: &[Work], macs: &[u32], frames: &[Frames]) -> Vec<Self> {
        let pairs = works.iter().flat_map(|&work| macs.iter().map(move |&macs| (work, macs)));
        let cases = |(work, macs)| frames.iter().map(move |&frames| Self { work, macs, frames });
        pairs.flat_map(cases).collect()
    }

    /// The MTU that the longest packet needs.
    pub(super) fn mtu(self) -> u32 {
        if self.work.has_tunnel() && self.frames != Frames::Short { 1550 } else { 1500 }
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let work = match self.work {
            Work::Access => "1 VLAN",
            Work::Vhost => "vhost-user, 1 VLAN",
            Work::Mlag => "MLAG with leases, 1 VLAN",
            Work::Trunks => "100 VLANs",
            Work::Encap => "100 VLANs -> VXLAN",
            Work::Decap => "VXLAN -> 100 VLANs",
        };
        let frames = match self.frames {
            Frames::Short => "",
            Frames::Imix => "IMIX, ",
            Frames::Long => "1500 bytes, ",
        };
        write!(f, "{frames}{work}, {}", macs_label(self.macs as usize))
    }
}
