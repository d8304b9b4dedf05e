//! The part of the site that concerns a host's controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::topology::{ControlPlane, Host, Topology, TunnelZone};
use bridge_model::types::Name;

use crate::{Bridge, Link, Site};

/// A host's tunnel zone with a control plane.
#[derive(Clone, Debug)]
pub struct Zone {
    /// The zone's control plane.
    pub source: ControlPlane,
    /// The host's part of the zone, without the controller's VNIs.
    pub site: Site,
    pub(crate) topology: Arc<Topology>,
    /// Configuration problems found in the site.
    pub(crate) problems: Vec<String>,
}

impl Zone {
    /// Returns the controlled zone of `host`, if it has one. `tap` maps an interface to its kernel name.
    pub fn of(
        topology: &Arc<Topology>,
        host: &Name,
        tap: impl Fn(&Name) -> Option<String>,
    ) -> Option<Self> {
        let is_controlled = |zone: &&TunnelZone| {
            zone.control_plane != ControlPlane::None && zone.hosts.contains(host)
        };
        let mut zones = topology.tunnel_zones.values().filter(is_controlled);
        let (zone, host) = (zones.next()?, topology.hosts.get(host)?);
        let own_vtep = zone.controlled_vtep(host)?;
        let links = host
            .underlay
            .iter()
            .map(|link| Link { label: link.label(), tap: link.kernel.as_ref().and_then(&tap) });
        let vteps =
            topology.hosts.values().flat_map(|host| host.vtep.addresses().chain(host.anycast_vtep));
        let site = Site {
            host: host.name.clone(),
            zone: zone.name.clone(),
            vtep: host.anycast_vtep.unwrap_or(own_vtep),
            own_vtep,
            attracts: false,
            udp_port: zone.udp_port,
            host_vteps: vteps.collect(),
            links: links.collect(),
            bridges: bridges(topology, &host.name),
        };
        let second = zones.next().map(|other| {
            format!("zone {} has a control plane too, and a host follows only one; take the host out of one of them", other.name)
        });
        let problems = second.into_iter().chain(unshared(topology, host, &site)).collect();
        Some(Self { source: zone.control_plane, site, topology: Arc::clone(topology), problems })
    }
}

/// The bridges with a port on a host.
fn bridges(topology: &Topology, host: &Name) -> BTreeMap<Name, Bridge> {
    let mut vlans: BTreeMap<&Name, BTreeSet<_>> = BTreeMap::new();
    for port in topology.access_ports.values() {
        if port.binding.as_ref().is_some_and(|binding| binding.host == *host) {
            vlans.entry(&port.bridge).or_default();
        }
    }
    for trunk in topology.trunks.values() {
        if topology.links_of_trunk(trunk).iter().any(|link| link.host == *host) {
            for link in
                topology.links_of(&trunk.gateway_bridge).filter(|link| trunk.allows(link.key.vid))
            {
                vlans
                    .entry(&link.bridge)
                    .or_default()
                    .insert((trunk.gateway_bridge.clone(), link.key.vid));
            }
        }
    }
    let described = vlans.into_iter().filter_map(|(name, vlans)| {
        let bridge = topology.bridges.get(name).filter(|bridge| bridge.admin.is_up())?;
        Some((name.clone(), Bridge { vni: bridge.vni, vlans: vlans.into_iter().collect() }))
    });
    described.collect()
}

/// Returns a problem message if this host has a bridge that another gateway with the same anycast VTEP lacks. That
/// gateway would drop the bridge's frames.
fn unshared(topology: &Topology, host: &Host, site: &Site) -> Option<String> {
    let address = host.anycast_vtep?;
    let is_sibling = |other: &&Host| other.anycast_vtep == Some(address) && other.name != host.name;
    topology.hosts.values().filter(is_sibling).find_map(|Host { name: sibling, .. }| {
        let theirs = bridges(topology, sibling);
        let (name, _) = site.bridges.iter().find(|(name, bridge)| bridge.vni.is_some() && !theirs.contains_key(*name))?;
        Some(format!("{sibling} shares {address} and drops the frames of bridge {name}; give the bridge a port or a VLAN there"))
    })
}
