//! Workloads for the devices under test.

use std::fmt;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

use crate::report::{grouped, macs_label};

/// The forwarding workload of a device under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    /// Between one VLAN of a trunk and an access port, both ways.
    Access,
    /// Between two trunks with 100 VLANs, both ways.
    Trunks,
    /// From the VLANs of a trunk into VXLAN, a VNI each.
    Encap,
    /// The way back.
    Decap,
    /// As `access`, and both ports are vhost-user, as for virtual machines.
    Vhost,
    /// As `access`, and the trunk is on an MLAG of two gateways, which hold leases.
    Mlag,
    /// `encap` and `decap` at once.
    Gateway,
    /// As `encap`, with broadcasts: each peer of the VNI gets a copy.
    Flood,
}

impl Work {
    /// The first VID, which is also the first VNI.
    pub(super) const FIRST_VID: u32 = 100;

    pub(super) const fn has_tunnel(self) -> bool {
        matches!(self, Self::Encap | Self::Decap | Self::Gateway | Self::Flood)
    }
}

/// Returns the name of a value on the command line, which the device scripts and the generator also use.
pub(super) fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map_or_default(|value| value.get_name().to_owned())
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
    /// Frames of 1400 bytes.
    #[serde(rename = "1400")]
    #[value(name = "1400")]
    Large,
    /// Packets of 1500 bytes, in frames of 1518.
    #[serde(rename = "1500")]
    #[value(name = "1500")]
    Long,
}

impl Frames {
    const fn lengths(self) -> &'static [u16] {
        match self {
            Self::Short => &[60],
            Self::Imix => &[60, 566, 60, 60, 566, 60, 1514, 60, 566, 60, 566, 60],
            Self::Large => &[1396],
            Self::Long => &[1514],
        }
    }
}

/// The contents of the frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Inner {
    /// Not IP.
    Raw,
    /// UDP over IPv4.
    Ipv4,
    /// UDP over IPv6.
    Ipv6,
    /// IPv4 and IPv6 in turn.
    Both,
}

/// The network between the device and its VXLAN peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum Underlay {
    /// One link with IPv4.
    Ipv4,
    /// One link with IPv6, where UDP checksums are mandatory.
    Ipv6,
    /// Two links with IPv4, and equal-cost routes over both.
    TwoUplinks,
}

/// The parameters of a case that every workload takes. Those of tunnels have no effect without a tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "flags of the command line")]
pub struct Variant {
    /// The frames' payload protocol.
    #[arg(long, default_value = "raw")]
    pub inner: Inner,
    /// Number of VXLAN peers. One is on the link and has 100 VNIs; more are behind a router and share 20 VNIs, with at
    /// most 50 peers in each.
    #[arg(long = "vteps", default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=1000))]
    pub peers: u16,
    /// The peers send UDP checksums over IPv4, as Linux does.
    #[arg(long)]
    pub checksums: bool,
    /// The network between the device and its peers.
    #[arg(long, default_value = "ipv4")]
    pub underlay: Underlay,
    /// With a tunnel: Sluice has its trunk on an MLAG of two gateways, which hold leases.
    #[arg(long)]
    pub redundant: bool,
    /// All devices copy frames, as Sluice does by default.
    #[arg(long)]
    pub copy: bool,
    /// All devices use DPDK's driver for memif, through the same calls as a NIC's driver.
    #[arg(long)]
    pub ethdev: bool,
    /// Each flow sends 45 frames in a row, as TCP does.
    #[arg(long)]
    pub trains: bool,
}

impl Variant {
    /// The defaults of the command line.
    pub const PLAIN: Self = Self {
        inner: Inner::Raw,
        peers: 1,
        checksums: false,
        underlay: Underlay::Ipv4,
        redundant: false,
        copy: false,
        ethdev: false,
        trains: false,
    };

    /// Number of peers in each VNI.
    pub(super) fn peers_per_vni(self) -> u16 {
        self.peers.min(50)
    }
}

/// A benchmark case: workload, number of MACs, frame sizes and further parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Case {
    pub work: Work,
    /// Entries in the device's MAC tables; at least one on each side of each VLAN and pass.
    pub macs: u32,
    pub frames: Frames,
    #[serde(flatten)]
    pub variant: Variant,
}

impl Case {
    /// Creates a case with minimum-size frames.
    pub const fn new(work: Work, macs: u32) -> Self {
        Self { work, macs, frames: Frames::Short, variant: Variant::PLAIN }
    }

    /// Returns every combination of workload, number of MACs and frame size.
    pub fn all(works: &[Work], macs: &[u32], frames: &[Frames]) -> Vec<Self> {
        let pairs =
            works.iter().flat_map(|&work| macs.iter().map(move |&macs| Self::new(work, macs)));
        pairs.flat_map(|case| frames.iter().map(move |&frames| Self { frames, ..case })).collect()
    }

    pub(super) const fn vlans(self) -> u32 {
        match self.work {
            Work::Access | Work::Vhost | Work::Mlag => 1,
            _ if self.work.has_tunnel() && self.variant.peers > 1 => 20,
            _ => 100,
        }
    }

    /// Whether the VXLAN peers are behind a router, which is the generator.
    pub(super) fn is_routed(self) -> bool {
        self.work.has_tunnel()
            && (self.variant.peers > 1 || self.variant.underlay != Underlay::Ipv4)
    }

    /// Whether Sluice runs as one of two gateways of an MLAG.
    pub(super) fn is_redundant(self) -> bool {
        self.work == Work::Mlag || self.work.has_tunnel() && self.variant.redundant
    }

    pub(super) fn has_two_uplinks(self) -> bool {
        self.work.has_tunnel() && self.variant.underlay == Underlay::TwoUplinks
    }

    /// The bytes that the tunnel adds to a frame.
    const fn overhead(self) -> u16 {
        match self.variant.underlay {
            _ if !self.work.has_tunnel() => 0,
            Underlay::Ipv6 => 70,
            Underlay::Ipv4 | Underlay::TwoUplinks => 50,
        }
    }

    /// The MTU of the links: what the longest packet needs, except that `net_memif` has no more than 1500.
    pub(super) fn mtu(self) -> u32 {
        let is_raised = self.frames != Frames::Short && !self.variant.ethdev;
        1500 + if is_raised { u32::from(self.overhead()) } else { 0 }
    }

    /// Returns the repeating sequence of frame lengths, without tag and FCS, cut to what the MTU carries.
    pub(super) fn lengths(self) -> impl Iterator<Item = u32> {
        let longest = self.mtu() + 14 - u32::from(self.overhead());
        self.frames.lengths().iter().map(move |len| u32::from(*len).min(longest))
    }
}

impl fmt::Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Variant { inner, peers, checksums, underlay, redundant, copy, ethdev, trains } =
            self.variant;
        f.write_str(match self.frames {
            Frames::Short => "",
            Frames::Imix => "IMIX, ",
            Frames::Large => "1400 bytes, ",
            Frames::Long => "1500 bytes, ",
        })?;
        let vlans = self.vlans();
        match self.work {
            Work::Access => f.write_str("1 VLAN"),
            Work::Vhost => f.write_str("vhost-user, 1 VLAN"),
            Work::Mlag => f.write_str("MLAG with leases, 1 VLAN"),
            Work::Trunks => write!(f, "{vlans} VLANs"),
            Work::Encap => write!(f, "{vlans} VLANs -> VXLAN"),
            Work::Decap => write!(f, "VXLAN -> {vlans} VLANs"),
            Work::Gateway => write!(f, "{vlans} VLANs -> VXLAN and back"),
            Work::Flood => write!(f, "copies of broadcasts, {vlans} VLANs -> VXLAN"),
        }?;
        if self.work.has_tunnel() {
            let many = format!("{} peers", grouped(peers.into()));
            let parts = [
                (redundant, "MLAG"),
                (peers > 1, many.as_str()),
                (checksums, "UDP checksums"),
                (underlay == Underlay::Ipv6, "IPv6 underlay"),
                (underlay == Underlay::TwoUplinks, "two uplinks"),
            ];
            for (_, part) in parts.iter().filter(|(applies, _)| *applies) {
                write!(f, ", {part}")?;
            }
        }
        let inner = match inner {
            Inner::Raw => "",
            Inner::Ipv4 => ", IPv4",
            Inner::Ipv6 => ", IPv6",
            Inner::Both => ", IPv4 and IPv6",
        };
        let copy = if copy { ", with copies" } else { "" };
        let trains = if trains { ", in trains" } else { "" };
        let ethdev = if ethdev { ", on net_memif" } else { "" };
        write!(f, "{inner}, {}{trains}{ethdev}{copy}", macs_label(self.macs as usize))
    }
}
