//! Computes the hosts that a bridge spans, and the resources it uses on each.

use std::collections::{BTreeMap, BTreeSet};

use super::capacity::ACCESS_PORTS_MAX;
use super::rules::is_controlled;
use super::{Problem, Warning};
use crate::topology::{Bridge, GatewayBridge, Index, Kind, Topology, TrunkPort};
use crate::types::{Name, Vni};

/// The hosts that one bridge spans. Empty if the bridge no longer exists.
#[derive(Default)]
pub(super) struct Span<'a> {
    pub(super) bridge: Option<&'a Bridge>,
    pub(super) hosts: BTreeMap<&'a Name, OnHost<'a>>,
    /// Whether the bridge only joins one VLAN to a controller's network, which needs no tunnel between hosts.
    is_edge: bool,
}

/// The resources that one bridge uses on one host.
#[derive(Default)]
pub(super) struct OnHost<'a> {
    /// Number of VLAN links that the host's trunks carry.
    pub(super) links: usize,
    /// Number of access ports, VLAN links and tunnel peers.
    pub(super) bridge_ports: usize,
    zones: Vec<&'a Name>,
    /// Number of the bridge's other hosts that this host has a tunnel to.
    peers: usize,
}

impl Span<'_> {
    /// The warning for a bridge whose ports lie on hosts that have no tunnel to each other.
    pub(super) fn split(&self) -> Option<Warning> {
        let bridge = self.bridge.filter(|_| !self.is_edge)?;
        let (a, of_a) = self.hosts.iter().find(|(_, on)| on.peers + 1 < self.hosts.len())?;
        let is_apart =
            |on: &OnHost<'_>| on.zones.iter().all(|zone| of_a.zones.binary_search(zone).is_err());
        let (b, _) = self.hosts.iter().find(|(b, on)| *b != a && is_apart(on))?;
        let problem = if bridge.vni.is_some() { Problem::NoCommonZone } else { Problem::NoVni };
        Some(Warning::new(Kind::Bridge, &bridge.name, problem(Name::clone(a), Name::clone(b))))
    }
}

/// The trunks of one gateway bridge, by host.
pub(super) type Carriers<'a> = BTreeMap<&'a Name, Vec<&'a TrunkPort>>;

pub(super) fn carriers<'a>(site: &'a Topology, gateway: &Name) -> Carriers<'a> {
    let mut carriers = Carriers::new();
    for trunk in site.index().trunks_of_gateway(gateway).map(|name| &site.trunks[name]) {
        let hosts: BTreeSet<_> = site.links_of_trunk(trunk).iter().map(|link| &link.host).collect();
        for host in hosts {
            carriers.entry(host).or_default().push(trunk);
        }
    }
    carriers
}

/// Finds the spans of the bridges of one site.
pub(super) struct Spans<'a> {
    site: &'a Topology,
    index: &'a Index,
    /// Cache of the trunks of each gateway bridge looked up so far.
    carriers: BTreeMap<&'a Name, Carriers<'a>>,
}

impl<'a> Spans<'a> {
    pub(super) const fn new(site: &'a Topology, index: &'a Index) -> Self {
        Self { site, index, carriers: BTreeMap::new() }
    }

    pub(super) fn of(&mut self, name: &Name) -> Span<'a> {
        let Self { site, index, .. } = *self;
        let Some(bridge) = site.bridges.get(name) else { return Span::default() };
        let ports: Vec<&Name> = index.bound_ports(name).map(|(host, _)| host).collect();
        let on_hosts = ports.chunk_by(|a, b| a == b).map(|ports| {
            (
                ports[0],
                OnHost { bridge_ports: ports.len().min(ACCESS_PORTS_MAX), ..OnHost::default() },
            )
        });
        let mut span = Span { bridge: Some(bridge), hosts: on_hosts.collect(), is_edge: false };
        let mut carried_links = 0;
        for key in index.links_of_bridge(name) {
            let gateway = &key.gateway_bridge;
            let is_single_port =
                site.gateway_bridges.get(gateway).is_some_and(GatewayBridge::has_segments);
            let mut is_carried = false;
            for (host, trunks) in
                &*self.carriers.entry(gateway).or_insert_with(|| carriers(site, gateway))
            {
                let trunks = trunks.iter().filter(|trunk| trunk.allows(key.vid)).count();
                if trunks > 0 {
                    let on_host = span.hosts.entry(host).or_default();
                    on_host.links += 1;
                    on_host.bridge_ports += if is_single_port { 1 } else { trunks };
                    is_carried = true;
                }
            }
            carried_links += usize::from(is_carried);
        }
        if let Some(vni) = bridge.vni {
            self.add_tunnels(name, vni, &mut span, carried_links);
        } else if ports.is_empty() && carried_links == 1 {
            span.is_edge = span.hosts.keys().all(|host| is_controlled(site, index, host, false));
        }
        span
    }

    /// Adds tunnel peers to a span. Two hosts share at most one zone, so counting per zone suffices.
    fn add_tunnels(&self, bridge: &Name, vni: Vni, span: &mut Span<'a>, carried_links: usize) {
        // The number of the bridge's hosts and of its external VTEPs, per zone.
        let mut in_zones: BTreeMap<&Name, (usize, usize)> = BTreeMap::new();
        for (host, on_host) in &mut span.hosts {
            on_host.zones = self.index.zones_of_host(host).collect();
            for zone in &on_host.zones {
                in_zones.entry(zone).or_default().0 += 1;
            }
        }
        for (zone, (_, endpoints)) in &mut in_zones {
            *endpoints = self.index.tunnel_count_of_vni(zone, vni);
        }
        for tunnel in self.index.tunnels_only_naming(bridge) {
            in_zones.entry(&tunnel.zone).or_default().1 += 1;
        }
        for on_host in span.hosts.values_mut() {
            for (hosts, endpoints) in on_host.zones.iter().map(|zone| in_zones[zone]) {
                on_host.peers += hosts - 1;
                on_host.bridge_ports += hosts - 1 + endpoints;
            }
            if on_host.peers > 0 {
                // A VLAN link of another host is a bridge port here too.
                on_host.bridge_ports += carried_links - on_host.links;
            }
        }
    }
}
