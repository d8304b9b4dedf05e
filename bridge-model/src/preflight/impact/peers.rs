//! Finds the peers that a change cuts a bridge off from.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use crate::topology::{
    Bridge, ControlPlane, Host, Index, IpFamily, Kind, ObjectRef, SendsTo, Topology, Tunnel,
    TunnelKind, TunnelZone,
};
use crate::types::{Name, Vni};

/// A gateway's way to a peer. It holds all that the peer is set up for and does not take from the site, so a way that
/// differs after a change no longer works.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Way<'a> {
    Host(&'a Name),
    Vtep { local: IpAddr, remote: IpAddr, group: Option<IpAddr>, header: Header },
    Controller(ControlPlane, Header),
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Header {
    /// `None` for GRE.
    udp_port: Option<u16>,
    /// `None` if the controller chooses it.
    vni: Option<Vni>,
}

impl Header {
    fn of(zone: &TunnelZone, bridge: &Bridge) -> Self {
        Self {
            udp_port: (zone.kind == TunnelKind::Vxlan).then_some(zone.udp_port),
            vni: bridge.vni,
        }
    }
}

/// The tunnels of one version of the site.
pub(super) struct Overlay<'a> {
    site: &'a Topology,
    index: Arc<Index>,
}

impl<'a> Overlay<'a> {
    pub(super) fn of(site: &'a Topology) -> Self {
        Self { site, index: site.index() }
    }

    /// The hosts, tunnels and controlled zones that `gateway` reaches in `bridge` here, but not in `after`.
    pub(super) fn lost_peers(
        &self,
        after: &Overlay<'_>,
        gateway: &Name,
        bridge: &Name,
    ) -> BTreeSet<ObjectRef> {
        let kept = after.ways(gateway, bridge);
        // A host whose last port in the bridge is removed needs no tunnel.
        let is_needed = |way: &Way<'_>| match way {
            Way::Host(host) => after.index.ports_at(bridge, host).next().is_some(),
            Way::Vtep { .. } | Way::Controller(..) => true,
        };
        let ways = self.ways(gateway, bridge).into_iter();
        let lost = ways.filter(|(way, _)| !kept.contains_key(way) && is_needed(way));
        lost.map(|(_, (kind, name))| ObjectRef::new(kind, name)).collect()
    }

    fn ways(&self, gateway: &Name, bridge: &Name) -> BTreeMap<Way<'_>, (Kind, &Name)> {
        let (site, mut ways) = (self.site, BTreeMap::new());
        let Some((host, bridge)) = site.hosts.get(gateway).zip(site.bridges.get(bridge)) else {
            return ways;
        };
        let zones = self.index.zones_of_host(gateway).filter_map(|it| site.tunnel_zones.get(it));
        for zone in zones {
            let others = self.index.port_hosts(&bridge.name).filter(|other| *other != gateway);
            for other in others.filter(|other| bridge.vni.is_some() && zone.hosts.contains(other)) {
                ways.insert(Way::Host(other), (Kind::Host, other));
            }
            let is_controlled = zone.control_plane.can_carry(bridge.vni.is_some());
            if is_controlled {
                let way = Way::Controller(zone.control_plane, Header::of(zone, bridge));
                ways.insert(way, (Kind::TunnelZone, &zone.name));
            }
            let tunnels = self.index.tunnels_of_bridge(&bridge.name).map(|it| &site.tunnels[it]);
            for tunnel in tunnels.filter(|tunnel| tunnel.zone == zone.name && tunnel.admin.is_up())
            {
                let Some(local) = local_address(host, tunnel) else { continue };
                if is_controlled || has_route(host, tunnel.remote) {
                    let group = bridge.flood_group.filter(|_| site.joins_group(tunnel, bridge));
                    let (remote, header) = (tunnel.remote, Header::of(zone, bridge));
                    ways.insert(
                        Way::Vtep { local, remote, group, header },
                        (Kind::Tunnel, &tunnel.name),
                    );
                }
            }
        }
        ways
    }
}

/// The address at which a tunnel's VTEP has to reach the host.
fn local_address(host: &Host, tunnel: &Tunnel) -> Option<IpAddr> {
    let own = host.vtep.get(IpFamily::of(&tunnel.remote))?;
    let is_used =
        |shared: &IpAddr| tunnel.sends_to == SendsTo::Anycast && shared.is_ipv4() == own.is_ipv4();
    Some(host.anycast_vtep.filter(is_used).unwrap_or(own))
}

fn has_route(host: &Host, to: IpAddr) -> bool {
    let mut subnets = host.underlay.iter().flat_map(|link| &link.addresses);
    subnets.any(|subnet| subnet.contains(&to)) || host.routes.iter().any(|it| it.to.contains(&to))
}
