//! The trunks, VTEPs and VNIs of the site, as the claims use them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use bridge_model::compile::Learned;
use bridge_model::election;
use bridge_model::election::forwarders;
use bridge_model::topology::{LinkKey, Topology, VlanSet};
use bridge_model::types::{Name, VlanId};

use super::{Claim, Overlay};
use crate::host::{Host, is_connected};

/// The site configuration from which the newest tables were compiled. Used to look up VTEP addresses and VNIs.
#[derive(Debug)]
pub(super) struct Site {
    pub(super) host: Name,
    pub(super) topology: Topology,
    fabric: Arc<Learned>,
}

/// The hosts and trunks that can forward on one segment.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// This host's trunks.
    pub(super) trunks: BTreeMap<Name, Trunk>,
    pub(super) own: Share,
    pub(super) siblings: BTreeMap<Name, Share>,
    /// The VIDs of this host that a sibling carries too.
    pub(super) shared: VlanSet,
    pub(super) fails_over_on_silence: bool,
}

#[derive(Debug)]
pub(super) struct Trunk {
    pub(super) carried: VlanSet,
    pub(super) is_connected: bool,
    pub(super) sends_probes: bool,
}

/// A host's linked VIDs on a segment.
#[derive(Debug, Default)]
pub(super) struct Share {
    pub(super) carried: VlanSet,
    /// The VIDs that the host wins in the static election; empty while leases decide.
    pub(super) elected: VlanSet,
    pub(super) is_passed_over: bool,
}

impl Layout {
    /// The layout of every segment that has a trunk on any host.
    pub(super) fn of_all(host @ Host { topology, view }: Host<'_>) -> BTreeMap<Name, Self> {
        let mut layouts: BTreeMap<Name, Self> = BTreeMap::new();
        for trunk in topology.trunks.values().filter(|trunk| trunk.admin.is_up()) {
            let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge);
            let Some(gateway) = gateway.filter(|gateway| gateway.admin.is_up()) else { continue };
            let layout = layouts.entry(gateway.name.clone()).or_default();
            layout.fails_over_on_silence = gateway.failover_without_witness;
            let linked = topology.linked_vids(&gateway.name);
            let carried = topology.carried_vids(trunk).intersection(&linked);
            for link in topology.links_of_trunk(trunk) {
                let share = layout.siblings.entry(link.host.clone()).or_default();
                share.carried.add(&carried);
                share.is_passed_over = view.passed_over.contains(&link.host);
            }
            if topology.links_of_trunk(trunk).iter().any(|link| link.host == view.host) {
                let (is_connected, sends_probes) = (is_connected(host, trunk), trunk.loop_probes);
                let local = Trunk { carried, is_connected, sends_probes };
                layout.trunks.insert(trunk.name.clone(), local);
            }
        }
        if view.leases.is_none() {
            elect(&mut layouts, host);
        }
        for layout in layouts.values_mut() {
            layout.own = layout.siblings.remove(&view.host).unwrap_or_default();
            for sibling in layout.siblings.values() {
                layout.shared.add(&sibling.carried.intersection(&layout.own.carried));
            }
        }
        layouts
    }

    pub(super) fn is_connected(&self) -> bool {
        self.trunks.values().any(|trunk| trunk.is_connected)
    }
}

/// Runs the static election. Call it before this host is removed from `siblings`.
fn elect(layouts: &mut BTreeMap<Name, Layout>, Host { topology, view }: Host<'_>) {
    if !layouts.values().any(|layout| !layout.trunks.is_empty() && layout.siblings.len() > 1) {
        // Skip the election when there is no sibling: it costs one hash per VID at every change.
        for own in layouts.values_mut().filter_map(|layout| layout.siblings.get_mut(&view.host)) {
            own.elected = own.carried.clone();
        }
        return;
    }
    for ((gateway, vid), winner) in forwarders(topology, &view.passed_over) {
        let share = layouts.get_mut(gateway).and_then(|layout| layout.siblings.get_mut(winner));
        if let Some(share) = share.filter(|share| share.carried.contains(vid)) {
            share.elected.insert(vid);
        }
    }
}

impl Site {
    pub(super) fn new(Host { topology, view }: Host<'_>) -> Self {
        let (host, fabric) = (view.host.clone(), Arc::clone(&view.fabric));
        Self { host, topology: topology.clone(), fabric }
    }

    fn vteps_of(&self, host: &Name) -> impl Iterator<Item = IpAddr> {
        self.topology.hosts.get(host).into_iter().flat_map(|host| host.vtep.addresses())
    }

    /// The VTEP that a host names in its claims.
    pub(super) fn vtep(&self, host: &Name) -> Option<IpAddr> {
        self.vteps_of(host).next()
    }

    /// The VTEPs of a host in the IP versions that this host has too.
    pub(super) fn addresses(&self, host: &Name) -> impl Iterator<Item = IpAddr> {
        self.vteps_of(host)
            .filter(|to| self.vteps_of(&self.host).any(|own| own.is_ipv4() == to.is_ipv4()))
    }

    fn all_vteps(&self) -> impl Iterator<Item = IpAddr> {
        let tunnels = self.topology.tunnels.values().chain(self.fabric.tunnels.values());
        let hosts = self.topology.hosts.values().flat_map(|host| host.vtep.addresses());
        tunnels.map(|tunnel| tunnel.remote).chain(hosts)
    }

    /// Whether a claim from source `address` is trusted: the address must be the sender's VTEP and a known underlay
    /// address. The check is needed because end hosts may have a route to the underlay.
    pub(super) fn trusts(&self, claim: &Claim, address: IpAddr) -> bool {
        let links = self.topology.hosts.get(&self.host).into_iter().flat_map(|host| &host.underlay);
        let mut subnets = links.flat_map(|link| &link.addresses);
        self.vteps_of(&claim.host).any(|vtep| vtep == address)
            || claim.vtep == Some(address)
                && (subnets.any(|subnet| subnet.contains(&address))
                    || self.all_vteps().any(|vtep| vtep == address))
    }

    /// Returns the VNI that a VLAN is linked to; for QinQ, the VNI of the VLAN's first VID pair.
    pub(super) fn vni(&self, gateway: &Name, vid: VlanId) -> Option<u32> {
        let key = |inner_vid| LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid };
        let pairs = key(None)..=key(VlanId::new(VlanId::MAX).ok());
        let (_, link) = self.topology.vlan_links.range(pairs).next()?;
        let vni = self.topology.bridges.get(&link.bridge)?.vni;
        Some(vni.or_else(|| self.fabric.vnis.get(&link.bridge).copied())?.get())
    }

    /// Describes the overlay of a VLAN. Successive values of `sequence` rotate through all VTEPs of the site.
    pub(super) fn overlay(&self, gateway: &Name, vid: VlanId, sequence: usize) -> Overlay {
        let first =
            sequence.wrapping_mul(4).checked_rem(self.all_vteps().count()).unwrap_or_default();
        let mut digests = self.all_vteps().skip(first).chain(self.all_vteps()).map(vtep_digest);
        let vteps = std::array::from_fn(|_| digests.next().unwrap_or_default());
        Overlay { vid: Some(vid), vni: self.vni(gateway, vid).unwrap_or_default(), vteps }
    }

    pub(super) fn shares_vtep(&self, claim: &Claim) -> bool {
        self.all_vteps().any(|vtep| {
            claim.vtep == Some(vtep) || claim.overlay.vteps.contains(&vtep_digest(vtep))
        })
    }
}

pub(super) fn name_digest(name: &Name) -> u32 {
    (election::weight([], name) >> 32) as u32
}

fn vtep_digest(address: IpAddr) -> u32 {
    let weight = match address {
        IpAddr::V4(address) => election::weight(address.octets(), &Name::VACANT),
        IpAddr::V6(address) => election::weight(address.octets(), &Name::VACANT),
    };
    (weight >> 32) as u32
}
