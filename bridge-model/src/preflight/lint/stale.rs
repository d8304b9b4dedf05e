//! Finds the lint checks that must be rerun after a change.

use std::collections::BTreeSet;

use super::rules::Check;
use crate::topology::{
    Attachment, Bridge, GatewayBridge, Index, Kind, LinkKey, Topology, TrunkPort, TunnelZone,
};
use crate::types::{Name, SharedMap};

#[derive(Default)]
pub(super) struct Stale<'a> {
    pub(super) checks: BTreeSet<Check>,
    /// Bridges whose spans may have changed.
    pub(super) bridges: BTreeSet<&'a Name>,
    /// Whether the LAG or transit VLAN count of some host may have changed.
    pub(super) has_trunks: bool,
}

impl<'a> Stale<'a> {
    /// Finds the checks affected by a change from `before` to `site`. `index` belongs to `site`.
    pub(super) fn between(before: &'a Topology, site: &'a Topology, index: &'a Index) -> Self {
        let (stale, [gateways, trunks_of]) = Default::default();
        let mut search = Search { before, site, index, stale, gateways, trunks_of };
        search.attachments();
        search.bridges();
        search.owners();
        search.overlay();
        search.trunks();
        let mut stale = search.stale;
        stale.checks.extend(stale.bridges.iter().map(|name| Check::BridgeUse(Name::clone(name))));
        stale
    }

    fn add(&mut self, kind: Kind, names: impl IntoIterator<Item = &'a Name>) {
        self.checks.extend(names.into_iter().flat_map(|name| Check::all_of(kind, name)));
    }
}

struct Search<'a> {
    before: &'a Topology,
    site: &'a Topology,
    index: &'a Index,
    stale: Stale<'a>,
    /// Gateway bridges whose VLANs may have moved to other trunks or hosts.
    gateways: BTreeSet<&'a Name>,
    /// Gateway bridges whose trunks must be checked again.
    trunks_of: BTreeSet<&'a Name>,
}

/// The old and the new version of each object that differs.
fn versions<'a, K: Ord, V: PartialEq>(
    before: &'a SharedMap<K, V>,
    after: &'a SharedMap<K, V>,
) -> impl Iterator<Item = &'a V> {
    before.diff(after).into_iter().flat_map(|(_, old, new)| old.into_iter().chain(new))
}

impl<'a> Search<'a> {
    fn attachments(&mut self) {
        let Self { before, site, .. } = *self;
        for port in versions(&before.access_ports, &site.access_ports) {
            self.stale.add(Kind::AccessPort, [&port.name]);
            self.stale.bridges.insert(&port.bridge);
        }
        for link in versions(&before.vlan_links, &site.vlan_links) {
            let gateway = site.gateway_bridges.get(&link.key.gateway_bridge);
            self.stale.has_trunks |= gateway.is_some_and(GatewayBridge::transits);
            self.stale.checks.insert(Check::Link(link.key.clone()));
            self.stale.bridges.insert(&link.bridge);
            self.trunks_of.insert(&link.key.gateway_bridge);
        }
        for entry in versions(&before.static_macs, &site.static_macs) {
            self.stale.checks.insert(Check::PortMacs(entry.port.clone()));
            self.trunks_of.extend(site.trunks.get(&entry.port).map(|trunk| &trunk.gateway_bridge));
            if !entry.seed.is_empty() {
                self.stale.checks.insert(Check::Seeds(entry.key.bridge.clone()));
            }
        }
    }

    fn bridges(&mut self) {
        let Self { before, site, index, .. } = *self;
        for (name, old, new) in before.bridges.diff(&site.bridges) {
            self.stale.bridges.insert(name);
            self.stale.checks.insert(Check::Seeds(name.clone()));
            self.trunks_of.extend(index.links_of_bridge(name).map(|key| &key.gateway_bridge));
            let policy = |bridge: Option<&Bridge>| {
                bridge.map_or_default(|it| (it.mac_policy, it.transparent))
            };
            if policy(old) != policy(new) {
                self.stale.add(Kind::AccessPort, index.ports_of_bridge(name));
            }
        }
    }

    fn owners(&mut self) {
        let Self { before, site, index, .. } = *self;
        for object in before.metadata_differences(site) {
            let checks = &mut self.stale.checks;
            match (object.kind, object.id.parse::<Name>()) {
                (Kind::VlanLink, _) => checks.extend(LinkKey::from_id(&object.id).map(Check::Link)),
                (Kind::Bridge, Ok(name)) => {
                    checks.extend(index.links_of_bridge(&name).cloned().map(Check::Link));
                }
                (Kind::AccessPort, Ok(name)) => _ = checks.insert(Check::PortBinding(name)),
                (Kind::Trunk, Ok(name)) => self.ports_beside(site.trunks.get(&name)),
                _ => {}
            }
        }
    }

    /// Collects the access ports on the interface of a trunk.
    fn ports_beside(&mut self, trunk: Option<&TrunkPort>) {
        if let Some(binding) = trunk.and_then(TrunkPort::binding) {
            self.stale.add(Kind::AccessPort, self.index.ports_on(binding));
        }
    }

    fn overlay(&mut self) {
        let Self { before, site, index, .. } = *self;
        for host in versions(&before.hosts, &site.hosts) {
            self.stale.add(Kind::Host, [&host.name]);
            self.stale.has_trunks |=
                host.underlay.iter().any(|link| link.attachment.lag().is_some());
        }
        let mut zones = BTreeSet::new();
        for tunnel in versions(&before.tunnels, &site.tunnels) {
            self.stale.add(Kind::Tunnel, [&tunnel.name]);
            zones.insert(&tunnel.zone);
        }
        self.stale
            .bridges
            .extend(site.bridges_of_tunnels(versions(&before.tunnels, &site.tunnels)));
        let hosts = |zone: Option<&'a TunnelZone>| -> BTreeSet<&Name> {
            zone.into_iter().flat_map(|zone| &zone.hosts).collect()
        };
        let mut moved = BTreeSet::new();
        for (name, old, new) in before.tunnel_zones.diff(&site.tunnel_zones) {
            moved.extend(&hosts(old) ^ &hosts(new));
            let control = |zone: &TunnelZone| (zone.control_plane, zone.family);
            if old.map(control) != new.map(control) {
                moved.extend(hosts(new));
            }
            zones.insert(name);
        }
        for zone in zones {
            self.stale.add(Kind::TunnelZone, [zone]);
            let hosts = hosts(site.tunnel_zones.get(zone));
            self.stale.checks.extend(hosts.into_iter().cloned().map(Check::Peers));
        }
        if moved.is_empty() {
            return;
        }
        let ports = moved.iter().flat_map(|host| index.ports_of_host(host));
        self.stale.bridges.extend(ports.map(|port| &site.access_ports[port].bridge));
        for trunk in site.trunks.values() {
            if site.links_of_trunk(trunk).iter().any(|link| moved.contains(&link.host)) {
                self.gateways.insert(&trunk.gateway_bridge);
            }
        }
        self.stale.add(Kind::Host, moved);
    }

    /// Collects the checks affected by changed gateway bridges, trunks and LAGs. Must run last, because it also expands
    /// the gateway bridges that the other steps collect.
    fn trunks(&mut self) {
        let Self { before, site, index, .. } = *self;
        let gateways = versions(&before.gateway_bridges, &site.gateway_bridges);
        self.gateways.extend(gateways.map(|gateway| &gateway.name));
        for trunk in versions(&before.trunks, &site.trunks) {
            self.stale.add(Kind::Trunk, [&trunk.name]);
            self.ports_beside(Some(trunk));
            self.gateways.insert(&trunk.gateway_bridge);
        }
        let lags: BTreeSet<_> = versions(&before.lags, &site.lags).map(|lag| &lag.name).collect();
        if !lags.is_empty() {
            let on_them = site.trunks.values().filter(
                |trunk| matches!(&trunk.attachment, Some(Attachment::Lag(lag)) if lags.contains(lag)),
            );
            self.gateways.extend(on_them.map(|trunk| &trunk.gateway_bridge));
        }
        self.stale.add(Kind::Lag, lags);
        for &gateway in &self.gateways {
            self.stale.has_trunks = true;
            self.stale.add(Kind::GatewayBridge, [gateway]);
            for link in site.links_of(gateway) {
                self.stale.checks.insert(Check::Link(link.key.clone()));
                self.stale.bridges.insert(&link.bridge);
            }
        }
        for gateway in self.gateways.union(&self.trunks_of) {
            self.stale.add(Kind::Trunk, index.trunks_of_gateway(gateway));
        }
    }
}
