//! The hosts that run each object of the site.

use std::collections::BTreeSet;

use bridge_model::replicated::Object;
use bridge_model::topology::{Binding, Index, Kind, ObjectRef, Topology};
use bridge_model::types::Name;

/// Whether objects of this kind sit on interfaces of their hosts, so that each host has a part that no other replaces.
pub(super) const fn is_bound(kind: Kind) -> bool {
    matches!(kind, Kind::Host | Kind::Lag | Kind::Trunk | Kind::AccessPort | Kind::StaticMac)
}

/// A site with its index.
#[derive(Clone, Copy, Debug)]
pub(super) struct Placement<'a> {
    pub(super) site: &'a Topology,
    pub(super) index: &'a Index,
}

impl<'a> Placement<'a> {
    /// Returns the hosts whose view of `object` counts.
    pub(super) fn hosts(self, object: &ObjectRef) -> BTreeSet<&'a Name> {
        let Self { site, index } = self;
        if object.kind == Kind::StaticMac {
            return match site.object(object).as_ref().map(Object::bare) {
                Some(Object::StaticMac(entry)) => self.of_port(&entry.port),
                _ => BTreeSet::new(),
            };
        }
        let Ok(name) = object.id.parse::<Name>() else { return BTreeSet::new() };
        match object.kind {
            Kind::Host => site.hosts.get(&name).map(|host| &host.name).into_iter().collect(),
            Kind::Lag => site.lags.get(&name).map_or_default(|lag| hosts_of(&lag.members)),
            Kind::Trunk | Kind::AccessPort => self.of_port(&name),
            Kind::GatewayBridge => self.of_gateway(&name),
            Kind::Bridge => {
                let links = index.links_of_bridge(&name);
                let gateways = links.flat_map(|link| self.of_gateway(&link.gateway_bridge));
                index.port_hosts(&name).chain(gateways).collect()
            }
            Kind::TunnelZone => self.of_zone(&name),
            Kind::Tunnel => {
                site.tunnels.get(&name).map_or_default(|tunnel| self.of_zone(&tunnel.zone))
            }
            // The state of a VLAN link is its readiness, and the timers have none.
            Kind::VlanLink | Kind::Failover | Kind::StaticMac => BTreeSet::new(),
        }
    }

    fn of_port(self, name: &Name) -> BTreeSet<&'a Name> {
        let site = self.site;
        let trunk = site.trunks.get(name).map(|trunk| site.links_of_trunk(trunk));
        let access = || site.access_ports.get(name).map(|port| port.binding.as_slice());
        hosts_of(trunk.or_else(access).unwrap_or_default())
    }

    fn of_gateway(self, name: &Name) -> BTreeSet<&'a Name> {
        self.index.trunks_of_gateway(name).flat_map(|trunk| self.of_port(trunk)).collect()
    }

    fn of_zone(self, name: &Name) -> BTreeSet<&'a Name> {
        self.site.tunnel_zones.get(name).into_iter().flat_map(|zone| &zone.hosts).collect()
    }
}

fn hosts_of(bindings: &[Binding]) -> BTreeSet<&Name> {
    bindings.iter().map(|binding| &binding.host).collect()
}
