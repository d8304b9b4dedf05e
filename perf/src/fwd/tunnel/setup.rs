//! The parameters of a tunnel benchmark, and the site that they describe.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::Encap;

pub(super) const FIRST_VNI: u32 = 10_000;

/// The packets that carry an outer UDP checksum over IPv4. Over IPv6 all do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checksums {
    None,
    /// Only the peers' packets have one, as with the defaults of Linux and Sluice.
    Received,
    /// The gateway's packets have one too (`udpChecksum: computed`).
    Both,
}

/// Frame lengths on the trunk, with tag and without FCS. An IPv6 packet needs at least 66 bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sizes {
    Fixed(usize),
    /// 64, 570 and 1518 bytes in the ratio 7 : 4 : 1.
    Imix,
}

/// The gateway's links to the underlay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Uplinks {
    /// One link, with the peers on its subnet.
    One,
    /// Two links, each to a router.
    Ecmp,
    /// One link on a LAG of two members, with the peers on its subnet.
    Lag,
}

/// A second gateway on the segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sibling {
    None,
    /// It stands by, and the trunk forwards under a lease.
    Standby,
    /// It shares the trunk's LAG, and the measured gateway is the DF.
    Mlag,
}

/// A gateway and its traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The tunnel protocol and the underlay's IP version.
    pub encap: Encap,
    /// Number of VLANs. Each has its own bridge and VNI.
    pub vlans: u16,
    /// Number of MACs, half behind the trunk and half behind the peers. Each VLAN and each peer gets at least one pair.
    pub macs: usize,
    /// Number of external VTEPs. Their frames are interleaved at random.
    pub peers: u16,
    pub checksums: Checksums,
    pub sizes: Sizes,
    /// Every second pair of end hosts uses IPv6.
    pub is_dual_stack: bool,
    pub uplinks: Uplinks,
    pub sibling: Sibling,
}

impl Setup {
    /// The simplest case. It has several VLANs, so that caching the last VLAN does not help.
    pub const ONE_PEER: Self = Self {
        encap: Encap::VxlanV4,
        vlans: 32,
        macs: 0,
        peers: 1,
        checksums: Checksums::None,
        sizes: Sizes::Fixed(64),
        is_dual_stack: false,
        uplinks: Uplinks::One,
        sibling: Sibling::None,
    };
    /// Many peers, and checksums in both directions.
    pub const PEERS: Self = Self { peers: 50, checksums: Checksums::Both, ..Self::ONE_PEER };
    /// The main job: a redundant gateway for hypervisors with default settings.
    pub const GATEWAY_50: Self = Self {
        vlans: 100,
        macs: 2000,
        checksums: Checksums::Received,
        sizes: Sizes::Imix,
        is_dual_stack: true,
        sibling: Sibling::Standby,
        ..Self::PEERS
    };
    pub const GATEWAY_1000: Self = Self { peers: 1000, ..Self::GATEWAY_50 };
    pub const GATEWAY_MLAG: Self = Self { sibling: Sibling::Mlag, ..Self::GATEWAY_50 };
    pub const UNDERLAY_V6: Self = Self { encap: Encap::VxlanV6, ..Self::PEERS };
    pub const UNDERLAY_LAG: Self =
        Self { uplinks: Uplinks::Lag, checksums: Checksums::Received, ..Self::PEERS };
    pub const UNDERLAY_ECMP: Self = Self { uplinks: Uplinks::Ecmp, ..Self::UNDERLAY_LAG };

    /// Returns the names of the interfaces: the trunk, then the uplinks.
    pub(super) const fn interfaces(&self) -> &'static [&'static str] {
        match self.uplinks {
            Uplinks::One => &["trunk", "up"],
            Uplinks::Ecmp | Uplinks::Lag => &["trunk", "up", "up2"],
        }
    }

    /// Returns the pairs of end hosts.
    pub(super) fn pairs(&self) -> impl Iterator<Item = Pair> {
        let (vlans, peers) = (self.vlans.clamp(1, 4094), u32::from(self.peers.max(1)));
        let round = peers.max(vlans.into());
        let count = u32::try_from(self.macs / 2).unwrap_or(u32::MAX).max(round);
        // Each round shifts the peers by one, so that a VLAN has end hosts behind several.
        let pair =
            move |(number, vid)| Pair { number, vid, peer: (number + number / round) % peers };
        (0..count).zip((1..=vlans).cycle()).map(pair)
    }

    /// Returns the gateway's tunnel address.
    pub(super) fn local(&self) -> IpAddr {
        self.address(1)
    }

    /// Returns a peer's tunnel address.
    pub(super) fn remote(&self, peer: u32) -> IpAddr {
        self.address(3 + peer)
    }

    fn address(&self, number: u32) -> IpAddr {
        if self.encap.is_v4() {
            Ipv4Addr::from_bits(0xc612_0000 + number).into()
        } else {
            Ipv6Addr::from_bits((0x2001_0db8 << 96) + u128::from(number)).into()
        }
    }

    /// Returns a host's entry in the site.
    fn host(&self, name: &str, vtep: IpAddr, uplinks: Uplinks) -> String {
        let prefix = if vtep.is_ipv4() { 15 } else { 64 };
        let underlay = match uplinks {
            Uplinks::One => format!("[{{interface: up, addresses: [\"{vtep}/{prefix}\"]}}]"),
            Uplinks::Lag => format!("[{{lag: bond, addresses: [\"{vtep}/{prefix}\"]}}]"),
            Uplinks::Ecmp => {
                let (net, prefix, all) = if self.encap.is_v4() {
                    ("192.0.2.", 31, "0.0.0.0/0")
                } else {
                    ("2001:db8:1::", 127, "::/0")
                };
                format!(
                    "[{{interface: up, addresses: [\"{net}3/{prefix}\"]}}, \
                     {{interface: up2, addresses: [\"{net}5/{prefix}\"]}}], \
                     routes: [{{to: \"{all}\", via: [\"{net}2\", \"{net}4\"]}}]"
                )
            }
        };
        format!("{{name: {name}, vtep: \"{vtep}\", underlay: {underlay}}}")
    }

    /// Returns the site. A peer has the bridges of its end hosts.
    pub(super) fn site(&self) -> String {
        let mut hosts = self.host("gw", self.local(), self.uplinks);
        let mut trunks = "{name: t, gatewayBridge: g, host: gw, interface: trunk}".to_owned();
        let mut zone = format!("name: z, kind: {}, bfd: off", self.encap.kind());
        let (is_redundant, mut mode, mut lags) =
            (self.sibling != Sibling::None, "lease", String::new());
        if is_redundant {
            let _ = write!(hosts, ", {}", self.host("standby", self.address(2), Uplinks::One));
            trunks += ", {name: t2, gatewayBridge: g, host: standby, interface: trunk}";
        }
        if self.sibling == Sibling::Mlag {
            (mode, trunks) = ("mlag", "{name: t, gatewayBridge: g, lag: shared}".to_owned());
            lags += "{name: shared, members: [{host: gw, interface: trunk}, {host: standby, interface: trunk}]}, ";
        }
        zone += if is_redundant { ", hosts: [gw, standby]" } else { ", hosts: [gw]" };
        if self.checksums == Checksums::Both && self.encap.is_vxlan() {
            zone += ", udpChecksum: computed";
        }
        if self.uplinks == Uplinks::Lag {
            lags +=
                "{name: bond, members: [{host: gw, interface: up}, {host: gw, interface: up2}]}";
        }
        let site = format!(
            "hosts: [{hosts}]\ngatewayBridges: [{{name: g, mode: {mode}}}]\ntrunks: [{trunks}]\n\
             tunnelZones: [{{{zone}}}]\nlags: [{lags}]\n"
        );
        let mut vids_by_peer = vec![BTreeSet::new(); self.peers.max(1).into()];
        for pair in self.pairs() {
            vids_by_peer[pair.peer as usize].insert(pair.vid);
        }
        let (mut bridges, mut links, mut tunnels) = (String::new(), String::new(), String::new());
        for vid in 1..=self.vlans.clamp(1, 4094) {
            let _ = writeln!(bridges, "- {{name: b{vid}, vni: {}}}", FIRST_VNI + u32::from(vid));
            let _ = writeln!(links, "- {{gatewayBridge: g, vid: {vid}, bridge: b{vid}}}");
        }
        for (peer, vids) in (0..).zip(vids_by_peer) {
            let names: Vec<_> = vids.iter().map(|vid| format!("b{vid}")).collect();
            let (remote, names) = (self.remote(peer), names.join(", "));
            let _ = writeln!(
                tunnels,
                "- {{name: p{peer}, zone: z, remote: \"{remote}\", bridges: [{names}]}}"
            );
        }
        format!("{site}bridges:\n{bridges}vlanLinks:\n{links}tunnels:\n{tunnels}")
    }
}

/// Two end hosts that talk to each other, one behind the trunk and one behind a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pair {
    pub(super) number: u32,
    pub(super) vid: u16,
    pub(super) peer: u32,
}
