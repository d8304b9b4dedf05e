//! Selects the MACs to announce after a takeover, and the bridge ports to announce them on (redundancy rule 6).
//!
//! A new forwarder announces the overlay's MACs to the physical network, and the physical network's MACs to external
//! VTEPs. A host that was fenced or cut off announces its own VMs through the other gateways, which have flushed those
//! MACs.

mod backlog;
mod mlag;
mod queries;
mod recent;
mod static_moves;
mod trunk_moves;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use bridge_model::compile::{
    BridgePort, BridgePortKey, BridgePortRoute, Domain, Numbering, Tables,
};
use bridge_model::topology::{LinkKey, Topology, VlanLink, VlanSet};
use bridge_model::types::{BridgePortId, Fid, Name};

pub use self::backlog::Backlog;
pub use self::mlag::{MlagSiblings, Service};
pub use self::queries::Queries;
pub use self::recent::{MacSide, RecentMac, RecentMacs};
pub use self::static_moves::StaticMoves;
pub use self::trunk_moves::{TrunkMoves, TrunkVids};
use crate::gateway::Round;
use crate::host::Host;
use crate::vids::Vids;

/// A site together with the tables compiled from it.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// The site configuration.
    pub topology: &'a Topology,
    /// Maps names to the IDs used in the tables.
    pub numbering: &'a Numbering,
    /// The tables that workers run.
    pub tables: &'a Tables,
}

impl<'a> Site<'a> {
    /// Returns the VLAN links of `vids` on a gateway bridge, each with its learning domain.
    pub fn links(
        self,
        gateway: &'a Name,
        vids: &'a VlanSet,
    ) -> impl Iterator<Item = (&'a VlanLink, Fid)> {
        let links = self.topology.links_of(gateway).filter(|link| vids.contains(link.key.vid));
        links.filter_map(move |link| {
            Some((link, self.numbering.fid_of(&Domain::Bridge(link.bridge.clone()))?))
        })
    }

    fn bridge_port(self, link: &VlanLink, port_key: &BridgePortKey) -> Option<BridgePortId> {
        self.numbering.bridge_port_id(&Domain::Bridge(link.bridge.clone()), port_key)
    }
}

/// The bridge ports on which a MAC is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience<'a> {
    /// Announce on these trunks, until a frame for the MAC has arrived on one of them.
    Fabric(&'a [BridgePortId]),
    /// Announce on these tunnels until the late round, because no received frame proves that every VTEP has learned the MAC.
    Tunnels(&'a [BridgePortId]),
    /// Announce to these gateways in every round, but [tentatively](wire::tunnel::Mark::TENTATIVE): this host was cut
    /// off, so only they know whether the MAC has moved.
    Gateways(&'a [BridgePortId]),
}

impl<'a> Audience<'a> {
    /// Returns the bridge ports to send to in this round. `is_reached` says whether a frame for the MAC has arrived on
    /// a trunk.
    pub fn in_round(self, round: &Round, is_reached: bool) -> Option<&'a [BridgePortId]> {
        match self {
            Self::Fabric(_) if round.skips_reached && is_reached => None,
            Self::Tunnels(_) if round.is_late => None,
            _ => Some(self.ports()),
        }
    }

    pub const fn ports(self) -> &'a [BridgePortId] {
        let (Self::Fabric(ports) | Self::Tunnels(ports) | Self::Gateways(ports)) = self;
        ports
    }
}

#[derive(Debug)]
struct Listeners {
    trunks: Vec<BridgePortId>,
    /// Tunnels to external VTEPs, which learn the DF only from frames. Sluice hosts learn it from the cluster.
    vteps: Vec<BridgePortId>,
    /// Tunnels to the gateways without an access port in the bridge. A MAC behind one is in the physical network.
    bare_gateways: Vec<BridgePortId>,
}

/// The announcement targets of one round.
#[derive(Debug)]
pub struct Plan<'a> {
    site: Site<'a>,
    gained: Vids,
    /// The announcement targets of each learning domain, indexed by fid. Computed on first use, so that VLANs without
    /// MACs do not delay the first round.
    listeners: Vec<OnceCell<Option<Listeners>>>,
    /// Tunnels to the other gateways, by learning domain.
    lost: BTreeMap<Fid, Vec<BridgePortId>>,
}

impl<'a> Plan<'a> {
    /// Creates the plan for one announcement round.
    pub fn new(site: Site<'a>, round: &Round) -> Self {
        let listeners = (0..site.tables.fids.len()).map(|_| OnceCell::new()).collect();
        let mut plan =
            Self { site, gained: round.gained.clone(), listeners, lost: BTreeMap::new() };
        for (gateway, vids) in &round.lost {
            let hosts: BTreeSet<&Name> = hosts(site.topology, gateway).collect();
            let hosts: Vec<BridgePortKey> =
                hosts.into_iter().map(|host| BridgePortKey::Peer(Name::of_peer(host))).collect();
            for (link, fid) in site.links(gateway, vids) {
                let others = plan.lost.entry(fid).or_default();
                others.extend(hosts.iter().filter_map(|host| site.bridge_port(link, host)));
                others.sort_unstable();
                others.dedup();
            }
        }
        plan
    }

    fn is_gained(&self, key: &LinkKey) -> bool {
        self.gained.get(&key.gateway_bridge).is_some_and(|vids| vids.contains(key.vid))
    }

    fn listeners(&self, fid: Fid) -> Option<&Listeners> {
        self.listeners.get(fid.index())?.get_or_init(|| self.listeners_of(fid)).as_ref()
    }

    /// Computes the announcement targets of a learning domain; `None` if none of its VLANs was gained.
    fn listeners_of(&self, fid: Fid) -> Option<Listeners> {
        let Site { topology, numbering, tables } = self.site;
        let (domain @ Domain::Bridge(bridge), _) = numbering.domain_of(fid)? else { return None };
        let (table, index) = (tables.fids.get(fid.index())?, topology.index());
        let mut links = index.links_of_bridge(bridge).filter(|key| self.is_gained(key)).peekable();
        links.peek()?;
        let number = |port_key| numbering.bridge_port_id(domain, &port_key);
        // While the local trunk is down, the segment is reached through another host, which would mistake the announced
        // MACs for VMs of this host.
        let is_here =
            |bridge_port: &BridgePort| matches!(bridge_port.route, BridgePortRoute::Port { .. });
        let (mut trunks, mut bare_gateways) = (BTreeSet::new(), Vec::new());
        for key in links {
            let bare = hosts(topology, &key.gateway_bridge)
                .filter(|host| index.ports_at(bridge, host).next().is_none());
            bare_gateways
                .extend(bare.filter_map(|host| number(BridgePortKey::Peer(Name::of_peer(host)))));
            let compiled = BridgePortKey::trunks_of(topology, key)
                .chain([BridgePortKey::segment(key)])
                .filter_map(number);
            trunks.extend(
                compiled.filter(|one| table.bridge_ports.get(one.index()).is_some_and(is_here)),
            );
            // If a gained VLAN still has standby entries, it forwards through them, so announce on those too.
            let standby =
                table.standby.iter().filter(|one| one.link == *key && is_here(&one.replacement));
            trunks.extend(standby.map(|one| one.id));
        }
        let vteps =
            index.tunnels_of_bridge(bridge).map(|name| BridgePortKey::Peer(Name::of_peer(name)));
        Some(Listeners {
            trunks: trunks.into_iter().collect(),
            vteps: vteps.filter_map(number).collect(),
            bare_gateways,
        })
    }

    /// Whether VIDs were gained, so that [`for_gained`](Self::for_gained) can return targets.
    pub fn has_gained(&self) -> bool {
        !self.gained.is_empty()
    }

    /// Whether VIDs were lost, so that [`for_lost`](Self::for_lost) can return targets.
    pub fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Returns where to announce a MAC learned on this bridge port after VIDs were gained.
    pub fn for_gained(&self, fid: Fid, bridge_port: BridgePortId) -> Option<Audience<'_>> {
        let Listeners { trunks, vteps, bare_gateways } = self.listeners(fid)?;
        if trunks.contains(&bridge_port) {
            return (!vteps.is_empty()).then_some(Audience::Tunnels(vteps));
        }
        // Announce only overlay MACs. MACs on other Ethernet segments are announced by the forwarders of those
        // segments.
        let is_in_overlay = self.site.numbering.locate(fid, bridge_port)?.vid.is_none()
            && !bare_gateways.contains(&bridge_port);
        is_in_overlay.then_some(Audience::Fabric(trunks))
    }

    /// Returns the learning domain and the announcement targets, after VIDs were gained, of a recent MAC that is not in
    /// the MAC table.
    pub fn for_recent(&self, mac: &RecentMac) -> Option<(Fid, Audience<'_>)> {
        let fid = self.site.numbering.fid_of(&Domain::Bridge(mac.bridge.clone()))?;
        let Listeners { trunks, vteps, .. } = self.listeners(fid)?;
        match mac.side {
            MacSide::Overlay => Some((fid, Audience::Fabric(trunks))),
            MacSide::Vlan(vid) => {
                let index = self.site.topology.index();
                let mut links =
                    index.links_of_bridge(&mac.bridge).filter(|key| key.vid == vid).peekable();
                let is_here = links.peek().is_some()
                    && links.all(|key| self.is_gained(key))
                    && !trunks.is_empty();
                is_here.then_some((fid, Audience::Tunnels(vteps)))
            }
            MacSide::Uncertain => None,
        }
    }

    /// Returns where to announce a MAC learned on this bridge port after VIDs were lost.
    pub fn for_lost(&self, fid: Fid, bridge_port: BridgePortId) -> Option<Audience<'_>> {
        let others = self.lost.get(&fid)?;
        let port = self.site.numbering.locate(fid, bridge_port)?.port;
        self.site.topology.access_ports.contains_key(&port).then_some(Audience::Gateways(others))
    }
}

/// Returns the VIDs that `peer` may have taken over while its tunnel was down. This host may not know whether it did.
pub fn vids_of_peer(Host { topology, view }: Host<'_>, peer: &Name) -> Vids {
    let may_forward = |gateway: &&Name| {
        let may_move = view.leases.is_some() || hosts(topology, gateway).any(|one| one != peer);
        may_move && hosts(topology, gateway).any(|one| one == peer)
    };
    let gateways = topology.gateway_bridges.keys().filter(may_forward);
    let linked = gateways.map(|gateway| (gateway.clone(), topology.linked_vids(gateway)));
    linked.filter(|(_, vids)| !vids.is_empty()).collect()
}

/// The hosts that have a trunk of a gateway bridge.
fn hosts<'a>(topology: &'a Topology, gateway: &'a Name) -> impl Iterator<Item = &'a Name> {
    let trunks = topology.trunks.values().filter(move |one| one.gateway_bridge == *gateway);
    trunks.flat_map(|trunk| topology.links_of_trunk(trunk)).map(|link| &link.host)
}

#[cfg(test)]
mod tests {
    use bridge_model::compile::{HostView, InterfaceView, Link, compile};
    use bridge_model::site;
    use bridge_model::types::MacAddr;

    use super::*;

    fn view() -> HostView {
        let interface = |name: &str| {
            let name = name.parse().unwrap();
            InterfaceView { name, mtu: 1500, mac: MacAddr::ZERO, link: Link::Up }
        };
        let interfaces = ["vm", "eth1", "up"].map(interface).into();
        HostView::new("gw-a".parse().unwrap(), interfaces)
    }

    #[test]
    fn segment_reached_through_another_host_gets_no_announcements() {
        let trunks = |host: &str| {
            let text = format!(
                "hosts:
- {{name: gw-a, vtep: 192.0.2.1, underlay: [{{interface: up, addresses: [192.0.2.1/24]}}]}}
- {{name: gw-b, vtep: 192.0.2.2}}
tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}}]
bridges: [{{name: blue, vni: 5001}}]
accessPorts: [{{name: p, bridge: blue, host: gw-a, interface: vm}}]
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t, gatewayBridge: gw, host: {host}, interface: eth1}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: blue}}]"
            );
            let topology = &site::parse("site.yaml", &text).unwrap();
            let mut numbering = Numbering::default();
            let tables = &compile(topology, &view(), &mut numbering).unwrap().tables;
            let gateway = "gw".parse().unwrap();
            let vids = topology.linked_vids(&gateway);
            let round = Round { gained: [(gateway, vids)].into(), ..Round::default() };
            let plan = Plan::new(Site { topology, numbering: &numbering, tables }, &round);
            plan.listeners_of(Fid(1)).unwrap().trunks.len()
        };
        assert_eq!((trunks("gw-a"), trunks("gw-b")), (1, 0));
    }

    #[test]
    fn mac_of_the_physical_network_is_not_announced_into_it_without_leases() {
        let text = "hosts:
- {name: gw-a, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
- {name: gw-b, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
bridges: [{name: blue, vni: 5001}]
gatewayBridges: [{name: gw, mode: stp-transparent}]
trunks:
- {name: a, gatewayBridge: gw, host: gw-a, interface: eth1}
- {name: b, gatewayBridge: gw, host: gw-b, interface: eth1, allowed: [10, 11]}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: blue}]";
        let topology = &site::parse("site.yaml", text).unwrap();
        let mut numbering = Numbering::default();
        let tables = &compile(topology, &view(), &mut numbering).unwrap().tables;
        let link = topology.vlan_links.values().next().unwrap();
        let gateway = &link.key.gateway_bridge;
        let gained = [(gateway.clone(), topology.linked_vids(gateway))].into();
        let site = Site { topology, numbering: &numbering, tables };
        let plan = Plan::new(site, &Round { gained, ..Round::default() });
        let sibling = BridgePortKey::Peer(Name::of_peer(&"gw-b".parse().unwrap()));
        for port_key in [BridgePortKey::segment(&link.key), sibling] {
            assert_eq!(plan.for_gained(Fid(1), site.bridge_port(link, &port_key).unwrap()), None);
        }
    }

    #[test]
    fn mac_already_receiving_traffic_is_reannounced_on_tunnels_but_not_trunks() {
        let ports = [BridgePortId(1)];
        let rounds = |audience: Audience<'_>, is_reached: bool| {
            let round = |number| Round { number, skips_reached: number > 0, ..Round::default() };
            [0, 1, 2].map(|number| audience.in_round(&round(number), is_reached).is_some())
        };
        assert_eq!(rounds(Audience::Fabric(&ports), false), [true; 3]);
        assert_eq!(rounds(Audience::Fabric(&ports), true), [true, false, false]);
        assert_eq!(rounds(Audience::Tunnels(&ports), true), [true; 3]);
    }
}
