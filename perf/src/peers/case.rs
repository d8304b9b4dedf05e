//! What a device is given to do.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::report::stations;

/// What happens to a frame each time that it passes the device.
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
}

impl Work {
    /// VIDs count from here, and so do VNIs.
    pub(super) const FIRST_VID: u32 = 100;

    /// As the command line and devices call it.
    pub(super) fn name(self) -> String {
        self.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
    }

    pub(super) const fn vlans(self) -> u32 {
        if matches!(self, Self::Access | Self::Vhost) { 1 } else { 100 }
    }

    pub(super) const fn has_tunnel(self) -> bool {
        matches!(self, Self::Encap | Self::Decap)
    }
}

/// A work with so many stations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Case {
    /// What happens to frames.
    pub work: Work,
    /// Entries in the device's MAC tables; at least one on each side of each VLAN and pass.
    pub macs: u32,
}

impl Case {
    /// Each work with each number of stations.
    pub fn all(works: &[Work], macs: &[u32]) -> Vec<Self> {
        works.iter().flat_map(|&work| macs.iter().map(move |&macs| Self { work, macs })).collect()
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let work = match self.work {
            Work::Access => "1 VLAN",
            Work::Vhost => "vhost-user, 1 VLAN",
            Work::Trunks => "100 VLANs",
            Work::Encap => "100 VLANs -> VXLAN",
            Work::Decap => "VXLAN -> 100 VLANs",
        };
        write!(f, "{work}, {}", stations(self.macs as usize))
    }
}
