//! Objects that a controller adds to the site on one host. They are not in the Raft log.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ipnet::IpNet;

use crate::topology::{Bridge, Topology, Tunnel, VniSet};
use crate::types::{Name, Vni};

/// A router on an underlay link.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NextHop {
    /// The link, by its [label](crate::topology::UnderlayLink::label).
    pub link: String,
    /// The router. It may be link-local, and IPv6 for an IPv4 route (RFC 8950).
    pub address: IpAddr,
}

/// Tunnels, VNIs and routes from a controller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Learned {
    /// One tunnel for each external VTEP.
    pub tunnels: BTreeMap<Name, Tunnel>,
    /// The VNIs of bridges that have none in the site.
    pub vnis: BTreeMap<Name, Vni>,
    /// The VNI under which the controller listed each bridge's peers, for the bridges in `tunnels`.
    pub peer_vnis: BTreeMap<Name, Vni>,
    /// The bridges that the controller has bound to a network, each with its VNI. Only readiness reads this.
    pub bound: BTreeMap<Name, Vni>,
    /// The routes whose prefix contains the address of a tunnel peer.
    pub routes: BTreeMap<IpNet, Vec<NextHop>>,
}

impl Learned {
    /// Returns the site merged with these tunnels and VNIs. The site may be newer, and wins every conflict.
    pub fn merge_into<'a>(&self, site: &'a Topology) -> Cow<'a, Topology> {
        let mut merged = Cow::Borrowed(site);
        if !self.vnis.is_empty() {
            let taken: BTreeSet<Vni> = site.bridges.values().filter_map(|one| one.vni).collect();
            for (name, vni) in self.vnis.iter().filter(|(_, vni)| !taken.contains(vni)) {
                if let Some(bridge) = merged.to_mut().bridges.get_mut(name) {
                    bridge.vni.get_or_insert(*vni);
                }
            }
            // A VTEP of the site may use a number that the controller chose for another network.
            let chosen: VniSet =
                self.vnis.values().copied().filter(|vni| !taken.contains(vni)).collect();
            for tunnel in site.tunnels.values().filter(|tunnel| !tunnel.vnis.is_empty()) {
                let tunnel = Tunnel { vnis: tunnel.vnis.difference(&chosen), ..tunnel.clone() };
                merged.to_mut().tunnels.insert(tunnel.name.clone(), tunnel);
            }
        }
        if !self.tunnels.is_empty() {
            let of_hosts = site.hosts.values().flat_map(|host| host.vtep.addresses());
            let taken: BTreeSet<IpAddr> =
                of_hosts.chain(site.tunnels.values().map(|tunnel| tunnel.remote)).collect();
            // Remove bridges whose VNI has changed from the controller's tunnels: the old peers may use the new VNI for
            // another tenant.
            let renumbered = self.peer_vnis.iter().filter(|(name, vni)| {
                merged.bridges.get(*name).is_some_and(|bridge| bridge.vni != Some(**vni))
            });
            let renumbered: BTreeSet<&Name> = renumbered.map(|(name, _)| name).collect();
            for (name, tunnel) in &self.tunnels {
                let is_named = site.hosts.contains_key(name) || site.tunnels.contains_key(name);
                if !is_named && !taken.contains(&tunnel.remote) {
                    let mut tunnel = tunnel.clone();
                    tunnel.bridges.retain(|bridge| !renumbered.contains(bridge));
                    merged.to_mut().tunnels.insert(name.clone(), tunnel);
                }
            }
        }
        merged
    }

    /// Whether a bridge has its VNI from the controller. Another host may know that number as a different bridge, so
    /// such a bridge has no tunnels between hosts.
    pub fn assigns_vni(&self, bridge: &Bridge) -> bool {
        self.vnis.get(&bridge.name).is_some_and(|vni| bridge.vni == Some(*vni))
    }
}

/// The entries of `routes` that cover an address, longest prefix first.
pub fn covering<V>(routes: &BTreeMap<IpNet, V>, to: IpAddr) -> impl Iterator<Item = (&IpNet, &V)> {
    let longest = (!routes.is_empty()).then(|| IpNet::from(to));
    std::iter::successors(longest, IpNet::supernet).filter_map(|net| routes.get_key_value(&net))
}
