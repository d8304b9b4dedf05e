//! Metrics of interfaces, LAGs and tunnels.

use std::fmt;

use bridge_model::compile::PeerTable;
use bridge_model::types::Name;
use cluster::metrics::Series;
use protocols::lacp::{GroupView, Hold, MemberView, WhyNot};
use protocols::underlay::PathView;

use crate::state::interface::Interface;
use crate::state::peers::{self, PeerState};
use crate::state::protocols::ProtocolView;
use crate::state::{Shared, SiteView};

type Family = cluster::metrics::Family<Sample>;

/// Bytes per second in one Mbit/s.
const MEGABIT: u64 = 125_000;

#[derive(Debug)]
pub(super) struct Sample {
    interfaces: Vec<Device>,
    lags: Vec<Lag>,
    tunnels: Vec<Tunnel>,
    /// The paths of the peers that have several.
    paths: Vec<Path>,
}

#[derive(Debug)]
struct Device {
    name: Name,
    is_up: bool,
    mtu: u16,
    speed_mbps: Option<u32>,
    missed: u64,
    damaged: u64,
}

#[derive(Debug)]
struct Lag {
    name: Name,
    active: usize,
    /// The state of each member, by its interface.
    members: Vec<(Name, &'static str)>,
}

#[derive(Debug)]
struct Tunnel {
    peer: Name,
    is_up: bool,
    path_mtu: u16,
    bfd_ups: Option<u64>,
}

#[derive(Debug)]
struct Path {
    peer: Name,
    link: Name,
    next_hop: String,
    is_up: bool,
    failures: u64,
}

impl Path {
    fn all(site: &SiteView, seen: &ProtocolView) -> Vec<Self> {
        let path = |peer: &Name, path: &PathView| {
            let next_hop = seen.neighbor(path.link, path.next_hop)?;
            Some(Self {
                peer: peer.clone(),
                link: peers::link_name(site, path.link)?,
                next_hop: path.next_hop.to_string(),
                is_up: path.is_used && !path.state.is_failed() && next_hop.mac.is_some(),
                failures: path.failures,
            })
        };
        let mut all = Vec::new();
        for peer in seen.peers.iter().filter(|peer| peer.paths.len() > 1) {
            all.extend(peer.paths.iter().filter_map(|one| path(&peer.name, one)));
        }
        all
    }

    fn labels(&self) -> [&str; 3] {
        [self.peer.as_str(), self.link.as_str(), self.next_hop.as_str()]
    }
}

impl Sample {
    pub(super) fn take(shared: &Shared, site: &SiteView) -> Self {
        let seen = shared.protocols.get();
        let device = |interface: &Interface| Device {
            name: interface.name.clone(),
            is_up: interface.is_up(),
            mtu: interface.current_mtu(),
            speed_mbps: interface.nic().and_then(|nic| nic.speed_mbps),
            missed: interface.missed(),
            damaged: interface.damaged(),
        };
        let member = |member: &MemberView| {
            let interface = site.view.interface(member.interface)?;
            Some((interface.name.clone(), member_state(member)))
        };
        let lag = |(name, view): &(Name, GroupView)| Lag {
            name: name.clone(),
            active: view.distributing,
            members: view.members.iter().filter_map(member).collect(),
        };
        let tunnel = |peer: &PeerTable| Tunnel {
            peer: peer.name.clone(),
            is_up: peers::state(site, &seen, peer) == PeerState::Up,
            path_mtu: peer.mtu,
            bfd_ups: seen.peer(&peer.name).and_then(|view| Some(view.bfd.as_ref()?.ups)),
        };
        let interfaces = shared.interfaces.all().iter().map(|(_, one)| device(one)).collect();
        let lags = seen.lags.iter().map(lag).collect();
        let tunnels = site.tables.underlay.peers.iter().map(tunnel).collect();
        Self { interfaces, lags, tunnels, paths: Path::all(site, &seen) }
    }

    fn each_interface(&self, out: &mut Series<'_>, value: fn(&Device) -> u64) -> fmt::Result {
        self.interfaces.iter().try_for_each(|one| out.put(&[one.name.as_str()], value(one)))
    }
}

const fn member_state(member: &MemberView) -> &'static str {
    match member.why_not {
        None => "active",
        Some(WhyNot::Spare { .. }) => "standby",
        Some(WhyNot::Held(Hold::Draining)) => "drained",
        Some(WhyNot::LinkDown) => "link_down",
        Some(WhyNot::Silent | WhyNot::NoPartner) => "no_partner",
        Some(WhyNot::OtherPartner { .. } | WhyNot::Held(Hold::PartnerElsewhere)) => "other_partner",
        Some(WhyNot::OwnSystem) => "looped_back",
        Some(WhyNot::TooFewLinks { .. }) => "too_few_links",
        Some(WhyNot::Held(Hold::Starting | Hold::UplinkLost)) => "held",
        Some(
            WhyNot::NotHeard | WhyNot::Joining | WhyNot::NotMatched | WhyNot::PartnerNotInSync,
        ) => "negotiating",
    }
}

pub(super) const FAMILIES: &[Family] = &[
    Family::gauge(
        "sluice_interface_up",
        &["interface"],
        "1 if the interface has carrier.",
        |sample, out| sample.each_interface(out, |interface| interface.is_up.into()),
    ),
    Family::gauge(
        "sluice_interface_mtu_bytes",
        &["interface"],
        "The MTU of the interface.",
        |sample, out| sample.each_interface(out, |interface| interface.mtu.into()),
    ),
    Family::gauge(
        "sluice_interface_speed_bytes",
        &["interface"],
        "The link speed of a NIC in bytes per second, while it is known.",
        |sample, out| {
            sample.interfaces.iter().try_for_each(|one| {
                let speed = one.speed_mbps.map(|mbps| u64::from(mbps) * MEGABIT);
                speed.map_or(Ok(()), |speed| out.put(&[one.name.as_str()], speed))
            })
        },
    ),
    Family::counter(
        "sluice_interface_receive_missed_packets_total",
        &["interface"],
        "Frames that the driver lost before a worker saw them. No drop reason counts these.",
        |sample, out| sample.each_interface(out, |interface| interface.missed),
    ),
    Family::counter(
        "sluice_interface_receive_errors_total",
        &["interface"],
        "Frames that arrived damaged.",
        |sample, out| sample.each_interface(out, |interface| interface.damaged),
    ),
    Family::gauge(
        "sluice_lag_members",
        &["lag"],
        "Members of the LAG on this host.",
        |sample, out| {
            sample.lags.iter().try_for_each(|lag| out.put(&[lag.name.as_str()], lag.members.len()))
        },
    ),
    Family::gauge(
        "sluice_lag_members_active",
        &["lag"],
        "Members of the LAG on this host that carry traffic.",
        |sample, out| {
            sample.lags.iter().try_for_each(|lag| out.put(&[lag.name.as_str()], lag.active))
        },
    ),
    Family::gauge(
        "sluice_lag_member_state",
        &["lag", "interface", "state"],
        "1 for the member's current state: `active`, `standby`, `drained`, `link_down`, `no_partner`, `other_partner`, `looped_back`, `too_few_links`, `held` or `negotiating`.",
        |sample, out| {
            for lag in &sample.lags {
                for (interface, state) in &lag.members {
                    out.flag(&[lag.name.as_str(), interface.as_str(), *state], true)?;
                }
            }
            Ok(())
        },
    ),
    Family::gauge(
        "sluice_tunnel_up",
        &["peer"],
        "1 if frames are sent to the host or external VTEP. Its traffic is that of the port `@PEER`.",
        |sample, out| {
            sample.tunnels.iter().try_for_each(|one| out.flag(&[one.peer.as_str()], one.is_up))
        },
    ),
    Family::gauge(
        "sluice_tunnel_path_up",
        &["peer", "link", "next_hop"],
        "1 if the path works and carries flows. Only for peers with several paths.",
        |sample, out| sample.paths.iter().try_for_each(|one| out.flag(&one.labels(), one.is_up)),
    ),
    Family::counter(
        "sluice_tunnel_path_failures_total",
        &["peer", "link", "next_hop"],
        "Times that the path was lost or its next hop fell silent. Only for peers with several paths.",
        |sample, out| sample.paths.iter().try_for_each(|one| out.put(&one.labels(), one.failures)),
    ),
    Family::gauge(
        "sluice_tunnel_path_mtu_bytes",
        &["peer"],
        "The largest underlay packet that reaches the peer; 0 without a route.",
        |sample, out| {
            let mut tunnels = sample.tunnels.iter();
            tunnels.try_for_each(|one| out.put(&[one.peer.as_str()], u64::from(one.path_mtu)))
        },
    ),
    Family::counter(
        "sluice_tunnel_bfd_ups_total",
        &["peer"],
        "Times that the BFD session with the peer came up.",
        |sample, out| {
            sample.tunnels.iter().try_for_each(|one| {
                one.bfd_ups.map_or(Ok(()), |ups| out.put(&[one.peer.as_str()], ups))
            })
        },
    ),
];
