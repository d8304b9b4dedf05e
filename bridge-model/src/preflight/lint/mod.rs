//! What is valid in a site and still will not carry a frame.
//!
//! `sluice check`, the answer to a change and `sluice status` all show the result of [`warnings`].
//! The replicated state machine never calls it, so a new rule here cannot change how a log replays.

mod capacity;
mod macs;
mod overlay;
mod report;
mod warning;

use std::collections::{BTreeMap, BTreeSet};

pub use capacity::{Excess, Limit, warnings_of_change};
pub use report::{Line, SHOWN_PER_PROBLEM, fold, notes, worsened};
pub use warning::{Problem, Warning};

use crate::lacp::Mode;
use crate::topology::{Kind, LinkKey, Topology, VlanSet};
use crate::types::{Name, VlanId};

/// The warnings of a valid site, problem by problem, in the order of names.
///
/// Time grows with the number of objects, where a VLAN link counts once for each host that has a
/// trunk of its gateway bridge.
pub fn warnings(site: &Topology) -> Vec<Warning> {
    let carried = Carried::new(site);
    let mut found = Vec::new();
    capacity::check(site, &carried, &mut found);
    bridges(site, &mut found);
    gateway_bridges(site, &carried, &mut found);
    trunks(site, &mut found);
    vlan_links(site, &carried, &mut found);
    native_service_vlans(site, &mut found);
    access_ports(site, &mut found);
    macs::check(site, &mut found);
    overlay::check(site, &carried, &mut found);
    found
}

/// What works as it is written, but may not be what its author expects. `sluice check` and the answer to a change
/// show these as notes; they change no exit code and are no conditions.
pub fn hints(site: &Topology) -> Vec<Warning> {
    let hints = site.trunks.iter().filter_map(|(name, trunk)| {
        let problem = match (trunk.native, trunk.native_egress) {
            (Some(vid), None) => Problem::NativeLeavesTagged(vid),
            (None, Some(_)) => Problem::EgressWithoutNative,
            _ => return None,
        };
        Some(Warning::new(Kind::Trunk, name, problem))
    });
    let lags = site.lags.values().filter(|lag| lag.lacp.mode == Mode::Static && lag.lacp.fallback);
    let lags = lags.map(|lag| Warning::new(Kind::Lag, &lag.name, Problem::FallbackWithoutLacp));
    let seeded = site.static_macs.values().filter(|entry| !entry.seed.is_empty());
    let seeded: BTreeSet<&Name> = seeded.map(|entry| &entry.key.bridge).collect();
    hints
        .chain(lags)
        .chain(seeded.into_iter().filter_map(|name| unused_seeds(site, name)))
        .collect()
}

/// The hint for a bridge whose static MACs have addresses, if it does not answer for them.
pub fn unused_seeds(site: &Topology, bridge: &Name) -> Option<Warning> {
    let is_off = !site.bridges.get(bridge)?.neighbor_suppression;
    is_off.then(|| Warning::new(Kind::Bridge, bridge, Problem::SeedsWithoutSuppression))
}

/// The VIDs that trunks carry.
#[derive(Default)]
struct Carried<'a> {
    /// Of every gateway bridge that has a trunk, bound or not.
    by_gateway: BTreeMap<&'a Name, VlanSet>,
    /// By gateway bridge, then host: one set for each trunk there.
    by_host: BTreeMap<&'a Name, BTreeMap<&'a Name, Vec<VlanSet>>>,
}

impl<'a> Carried<'a> {
    fn new(site: &'a Topology) -> Self {
        let mut linked: BTreeMap<&Name, VlanSet> = BTreeMap::new();
        let mut carried = Self::default();
        for trunk in site.trunks.values() {
            let gateway = &trunk.gateway_bridge;
            let vids = trunk.allowed.clone().unwrap_or_else(|| {
                let linked = linked.entry(gateway).or_insert_with(|| site.linked_vids(gateway));
                let mut vids = linked.clone();
                vids.extend(site.native_in_transit(trunk));
                vids
            });
            carried.by_gateway.entry(gateway).or_default().add(&vids);
            let mut hosts: Vec<_> = site.links_of_trunk(trunk).iter().map(|l| &l.host).collect();
            hosts.sort();
            hosts.dedup();
            for host in hosts {
                let on_hosts = carried.by_host.entry(gateway).or_default();
                on_hosts.entry(host).or_default().push(vids.clone());
            }
        }
        carried
    }

    /// The hosts that carry a VID of a gateway bridge, each with the number of its trunks that do.
    fn hosts(&self, gateway: &Name, vid: VlanId) -> impl Iterator<Item = (&'a Name, usize)> {
        self.by_host.get(gateway).into_iter().flatten().filter_map(move |(host, trunks)| {
            let count = trunks.iter().filter(|vids| vids.contains(vid)).count();
            (count > 0).then_some((*host, count))
        })
    }
}

fn bridges(site: &Topology, found: &mut Vec<Warning>) {
    let links = site.vlan_links.values().map(|link| &link.bridge);
    let ports = site.access_ports.values().map(|port| &port.bridge);
    let tunnels = site.tunnels.values().flat_map(|tunnel| &tunnel.bridges);
    let mut attached: BTreeMap<&Name, usize> = BTreeMap::new();
    for bridge in links.chain(ports).chain(tunnels) {
        *attached.entry(bridge).or_default() += 1;
    }
    for name in site.bridges.keys() {
        let problem = match attached.get(name) {
            None => Problem::BridgeUnused,
            Some(1) => Problem::BridgeDeadEnd,
            Some(_) => continue,
        };
        found.push(Warning::new(Kind::Bridge, name, problem));
    }
}

fn gateway_bridges(site: &Topology, carried: &Carried<'_>, found: &mut Vec<Warning>) {
    for name in site.gateway_bridges.keys() {
        if !carried.by_gateway.contains_key(name) {
            found.push(Warning::new(Kind::GatewayBridge, name, Problem::NoTrunk));
        }
    }
}

fn trunks(site: &Topology, found: &mut Vec<Warning>) {
    for (name, trunk) in &site.trunks {
        let mut add = |problem| found.push(Warning::new(Kind::Trunk, name, problem));
        if trunk.attachment.is_none() {
            add(Problem::TrunkUnbound);
        } else if site.links_of_trunk(trunk).is_empty() {
            add(Problem::LagEmpty);
        }
        if trunk.allowed.as_ref().is_some_and(VlanSet::is_empty) {
            add(Problem::NothingAllowed);
        }
    }
}

fn vlan_links(site: &Topology, carried: &Carried<'_>, found: &mut Vec<Warning>) {
    for key in site.vlan_links.keys() {
        let vids = carried.by_gateway.get(&key.gateway_bridge);
        if vids.is_some_and(|vids| !vids.contains(key.vid)) {
            let problem =
                Problem::VidNotAllowed { gateway_bridge: key.gateway_bridge.clone(), vid: key.vid };
            found.push(Warning::new(Kind::VlanLink, key, problem));
        }
    }
}

/// A switch removes the tag of its native VLAN, and the next one takes the payload's tag for the VLAN.
fn native_service_vlans(site: &Topology, found: &mut Vec<Warning>) {
    for (name, trunk) in &site.trunks {
        let Some(vid) = trunk.native else { continue };
        let key = LinkKey { gateway_bridge: trunk.gateway_bridge.clone(), vid, inner_vid: None };
        let bridge = site.vlan_links.get(&key).and_then(|link| site.bridges.get(&link.bridge));
        if let Some(bridge) = bridge.filter(|bridge| bridge.dot1q_tunnel) {
            let problem = Problem::NativeServiceVlan { vid, bridge: bridge.name.clone() };
            found.push(Warning::new(Kind::Trunk, name, problem));
        }
    }
}

fn access_ports(site: &Topology, found: &mut Vec<Warning>) {
    for (name, port) in &site.access_ports {
        if port.binding.is_none() {
            found.push(Warning::new(Kind::AccessPort, name, Problem::PortUnbound));
        }
    }
}

#[cfg(test)]
mod tests;
