//! Compiles the LACP configuration of each LAG that carries a trunk or an underlay link of this host.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU16;

use wire::lacpdu::{Port, System};

use crate::compile::input::HostView;
use crate::compile::numbering::Numbering;
use crate::compile::output::LagTable;
use crate::compile::resolve::Local;
use crate::election;
use crate::lacp::{Aggregation, Fallback, GroupConfig, MemberConfig, MinLinks, port_number};
use crate::topology::{Lag, RedundancyMode};
use crate::types::{InterfaceId, MacAddr, Name};

/// The LACP priority of every port. The choice of standby links is not configurable.
const PORT_PRIORITY: u16 = 0x8000;

/// Builds the tables of the LAGs in use: those whose trunk is up, by trunk name, then those of underlay links.
pub(crate) fn build(local: &Local<'_>, numbering: &Numbering) -> Vec<LagTable> {
    let (trunks, links) = (&local.trunks, &local.underlay.links);
    let of_links = links.iter().filter_map(|link| link.lag);
    let all = trunks.iter().filter_map(|trunk| trunk.lag).chain(of_links);
    let keys = assign_keys(local.view, all.collect());
    let trunks = trunks.iter().filter(|trunk| trunk.is_up).map(|trunk| {
        let is_shared = trunk.gateway.mode == RedundancyMode::Mlag;
        (trunk.lag, &trunk.trunk.name, &trunk.interfaces, is_shared)
    });
    let links = links.iter().map(|link| (link.lag, &link.port, &link.interfaces, false));
    let mut seen = BTreeSet::new();
    let tables = trunks.chain(links).filter_map(|(lag, port, interfaces, is_shared)| {
        let lag = lag.filter(|lag| seen.insert(lag.name.clone()))?;
        let port = numbering.port_id(port)?;
        let config = config(local.view, interfaces, lag, *keys.get(&lag.name)?);
        Some(LagTable { name: lag.name.clone(), port, is_shared, config })
    });
    tables.collect()
}

fn config(view: &HostView, interfaces: &[InterfaceId], lag: &Lag, key: u16) -> GroupConfig {
    let options = lag.lacp;
    let links = options.min_links.get();
    GroupConfig {
        system: System { priority: options.system_priority, mac: system_mac(view, lag) },
        key,
        mode: options.mode,
        rate: options.rate,
        min_links: MinLinks { to_start: links, to_stay: links },
        max_links: u16::MAX,
        fallback: if options.fallback { Fallback::OneLink } else { Fallback::Never },
        members: interfaces.iter().filter_map(|id| member(view, lag, *id)).collect(),
    }
}

fn member(view: &HostView, lag: &Lag, interface: InterfaceId) -> Option<MemberConfig> {
    let number = port_number(host_index(view, lag)?, interface.0.checked_add(1)?)?;
    Some(MemberConfig {
        interface,
        mac: view.interface(interface)?.mac,
        port: Port { priority: PORT_PRIORITY, number },
        aggregation: Aggregation::Aggregatable,
    })
}

/// This host's index among the hosts of a LAG, in site order, so appending a host does not renumber the others.
fn host_index(view: &HostView, lag: &Lag) -> Option<u8> {
    let mut hosts: Vec<&Name> = Vec::new();
    for member in &lag.members {
        if !hosts.contains(&&member.host) {
            hosts.push(&member.host);
        }
    }
    let at = hosts.iter().position(|host| **host == view.host)?;
    u8::try_from(at).ok()
}

/// The LACP system MAC. By default a host, like a switch, uses one system MAC for all LAGs that only it has. Hosts that
/// share a LAG must agree on the MAC, so they derive it from the LAG's name and first member.
fn system_mac(view: &HostView, lag: &Lag) -> MacAddr {
    if let Some(configured) = lag.lacp.system {
        return configured.get();
    }
    if lag.hosts().len() > 1 {
        let first = lag.members.first().map_or_default(ToString::to_string);
        return election::derived_mac(first.bytes(), &lag.name);
    }
    view.system_id
}

/// Returns the LACP key of each of this host's LAGs. A partner may bundle LAGs that have the same system and key, so a
/// derived key that is taken gives way to the lowest free one. Configured keys stay, and so do the keys of LAGs on
/// several hosts, which must agree whatever their release and their other LAGs.
fn assign_keys<'a>(view: &HostView, mut lags: Vec<&'a Lag>) -> BTreeMap<&'a Name, u16> {
    let is_fixed = |lag: &Lag| lag.lacp.key.is_some() || lag.hosts().len() > 1;
    let preferred = |lag: &Lag| {
        (system_mac(view, lag), lag.lacp.key.map_or_else(|| key_of(&lag.name), NonZeroU16::get))
    };
    lags.sort_by_cached_key(|lag| (!is_fixed(lag), lag.name.clone()));
    lags.dedup_by(|a, b| a.name == b.name);
    let mut reserved: BTreeSet<_> = lags.iter().copied().map(preferred).collect();
    let (mut seen, mut keys) = (BTreeSet::new(), BTreeMap::new());
    for lag in lags {
        let (mac, mut key) = preferred(lag);
        if !seen.insert((mac, key)) && !is_fixed(lag) {
            key = (1..=u16::MAX).find(|free| !reserved.contains(&(mac, *free))).unwrap_or(key);
            reserved.insert((mac, key));
        }
        keys.insert(&lag.name, key);
    }
    keys
}

/// Derives the LACP key, which distinguishes the LAGs of one system, from the LAG's name.
fn key_of(name: &Name) -> u16 {
    let key = election::weight([], name) % u64::from(u16::MAX);
    u16::try_from(key).unwrap_or_default() + 1
}
