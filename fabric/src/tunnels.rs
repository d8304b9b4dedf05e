//! Derives, from a controller's peers, VNIs and routes, the objects that the compiler adds to the site.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use bridge_model::compile::{Learned, covering};
use bridge_model::text::Quoted;
use bridge_model::topology::{AdminState, SendsTo, Tunnel, VniSet, unfit_for_host};
use bridge_model::types::{Name, Vni};

use crate::{Fabric, Site, limits};

#[derive(Debug, Default)]
pub(crate) struct Derived {
    pub(crate) learned: Arc<Learned>,
    /// The VNIs whose peers are used, with their bridges.
    pub(crate) bridges: BTreeMap<Vni, Name>,
    /// Messages about updates that are not used, with the reason.
    pub(crate) problems: Vec<String>,
    pub(crate) has_too_many_vteps: bool,
}

impl Fabric {
    /// Returns the objects that the compiler adds to the site. The `Arc` stays the same while they are unchanged.
    pub fn learned(&mut self) -> Arc<Learned> {
        if std::mem::take(&mut self.is_outdated) {
            let (mut learned, mut derived) = (Learned::default(), Derived::default());
            let site = self.choose_vnis(&mut learned, &mut derived);
            self.add_tunnels(&mut learned, &mut derived);
            self.add_routes(&mut learned, &mut derived);
            let bound = self.bound.range(..);
            let bound = bound.filter(|(name, vni)| derived.bridges.get(*vni) == Some(*name));
            learned.bound = bound.map(|(name, vni)| (name.clone(), *vni)).collect();
            let before = &self.derived.learned;
            derived.learned =
                if **before == learned { Arc::clone(before) } else { Arc::new(learned) };
            self.derived = derived;
            if self.site != site {
                self.site = site;
                self.queue_site_event();
            }
        }
        Arc::clone(&self.derived.learned)
    }

    fn choose_vnis(&self, learned: &mut Learned, derived: &mut Derived) -> Site {
        let mut site = Site { attracts: self.site.attracts, ..self.zone.site.clone() };
        let all = self.zone.topology.bridges.values();
        let mut owners: BTreeMap<Vni, &Name> =
            all.filter_map(|bridge| Some((bridge.vni?, &bridge.name))).collect();
        // If the controller and the site disagree on a VNI, its peers may belong to another network.
        let mut disputed = BTreeSet::new();
        for (name, &vni) in self.vnis.range(..) {
            let why = match (site.bridges.get_mut(name), owners.get(&vni)) {
                (_, Some(owner)) if *owner == name => continue,
                (_, Some(owner)) => format!("bridge {owner} has it; change one of the two"),
                (None, _) => {
                    "no such bridge has a port on this host; add one, or correct the controller"
                        .to_owned()
                }
                (Some(crate::Bridge { vni: Some(own), .. }), _) => {
                    disputed.insert(*own);
                    format!(
                        "the site gives it VNI {own}; remove `vni` from the bridge, or make the two agree"
                    )
                }
                _ if site.vtep != site.own_vtep => {
                    "`anycastVtep` needs the VNI in the site; set `vni` on the bridge".to_owned()
                }
                (Some(bridge), None) => {
                    bridge.vni = Some(vni);
                    owners.insert(vni, name);
                    learned.vnis.insert(name.clone(), vni);
                    continue;
                }
            };
            disputed.insert(vni);
            derived.problems.push(format!("VNI {vni} for bridge {name} is not used: {why}"));
        }
        let numbered =
            site.bridges.iter().filter_map(|(name, bridge)| Some((bridge.vni?, name.clone())));
        derived.bridges = numbered.filter(|(vni, _)| !disputed.contains(vni)).collect();
        site
    }

    fn add_tunnels(&self, learned: &mut Learned, derived: &mut Derived) {
        let (site, topology) = (&self.zone.site, &self.zone.topology);
        let mut carried: BTreeMap<IpAddr, Vec<Name>> = BTreeMap::new();
        for (vni, vtep) in self.peers(..).filter(|(_, vtep)| !site.host_vteps.contains(vtep)) {
            if let Some(bridge) = derived.bridges.get(&vni) {
                carried.entry(vtep).or_default().push(bridge.clone());
                learned.peer_vnis.insert(bridge.clone(), vni);
            }
        }
        for tunnel @ Tunnel { name, remote, .. } in topology.tunnels.values() {
            let Some(wanted) = carried.remove(remote) else { continue };
            let listed: BTreeSet<&Name> =
                topology.bridges_of_tunnel(tunnel).map(|bridge| &bridge.name).collect();
            if let Some(bridge) = wanted.iter().find(|bridge| !listed.contains(bridge)) {
                derived.problems.push(format!("peer {remote} is tunnels/{name} of the site, which lacks bridge {bridge}; delete that tunnel"));
            }
        }
        // At the limit, a new VTEP must not displace one that is in use.
        let mut carried: Vec<_> = carried
            .into_iter()
            .map(|(remote, bridges)| (Name::of_vtep(remote), remote, bridges))
            .collect();
        carried.sort_by_cached_key(|(name, ..)| !self.derived.learned.tunnels.contains_key(name));
        let sends_to = if site.vtep == site.own_vtep { SendsTo::All } else { SendsTo::Anycast };
        for (name, remote, bridges) in carried {
            let is_named =
                topology.hosts.contains_key(&name) || topology.tunnels.contains_key(&name);
            let unfit = unfit_for_host(&remote)
                .or((remote.is_ipv4() != site.vtep.is_ipv4())
                    .then_some("this host's VTEP has the other IP version"))
                .or(is_named.then_some("a host or tunnel of the site has that name"));
            if let Some(why) = unfit {
                derived
                    .problems
                    .push(format!("peer {remote} is not used: {why}; give it another address"));
            } else if learned.tunnels.len() == limits::VTEPS {
                derived.has_too_many_vteps = true;
            } else {
                let zone = site.zone.clone();
                let tunnel = Tunnel {
                    name,
                    zone,
                    remote,
                    bridges,
                    vnis: VniSet::default(),
                    bfd: None,
                    ingress_replication: true,
                    sends_to,
                    admin: AdminState::Up,
                };
                learned.tunnels.insert(tunnel.name.clone(), tunnel);
            }
        }
    }

    /// Adds only the routes that cover a peer, so that changes to other routes cause no compile.
    fn add_routes(&self, learned: &mut Learned, derived: &mut Derived) {
        let site = &self.zone.site;
        let all: BTreeMap<_, _> = self.routes(..).map(|(to, via)| (*to, via)).collect();
        let tunnels = learned.tunnels.values().chain(self.zone.topology.tunnels.values());
        for peer in tunnels.map(|tunnel| tunnel.remote).chain(site.host_vteps.iter().copied()) {
            learned.routes.extend(covering(&all, peer).map(|(to, via)| (*to, (*via).clone())));
        }
        for (to, via) in &mut learned.routes {
            via.retain(|hop| {
                let is_unicast = !hop.address.is_multicast() && !hop.address.is_unspecified();
                let fits = is_unicast && site.links.iter().any(|link| link.label == hop.link);
                if !fits {
                    let (address, link) = (hop.address, Quoted(&hop.link));
                    derived.problems.push(format!("the route to {to} by {address} on {link} is not used; name a router on an underlay link of this host"));
                }
                fits
            });
        }
    }
}
