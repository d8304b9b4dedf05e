//! Which MACs are announced to whom (redundancy rule 6).
//!
//! A new forwarder announces the overlay's MACs to the fabric, and the fabric's MACs to external VTEPs. A host that was
//! fenced or cut off announces its own VMs through the other gateways, which have forgotten them.

mod recent;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use bridge_model::compile::{Domain, Member, MemberRoute, Numbering, Place, Tables};
use bridge_model::topology::{LinkKey, Topology, VlanLink, VlanSet};
use bridge_model::types::{Fid, MemberId, Name};

pub use self::recent::{RecentMac, RecentMacs, Whereabouts};
use crate::Vids;
use crate::gateway::{Host, Round};

/// A compiled site.
#[derive(Clone, Copy, Debug)]
pub struct Site<'a> {
    /// The site.
    pub topology: &'a Topology,
    /// The numbers in its tables.
    pub numbering: &'a Numbering,
    /// The tables that workers run.
    pub tables: &'a Tables,
}

impl<'a> Site<'a> {
    /// The links of some VIDs of a gateway bridge, each with its learning domain.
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

    fn member(self, link: &VlanLink, place: &Place) -> Option<MemberId> {
        self.numbering.member_of(&Domain::Bridge(link.bridge.clone()), place)
    }
}

/// Where a MAC is announced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Audience<'a> {
    /// On these trunks, until a frame for the MAC has come by them.
    Fabric(&'a [MemberId]),
    /// Through these tunnels, in every round: no frame would prove that each of them has heard.
    Tunnels(&'a [MemberId]),
}

impl<'a> Audience<'a> {
    /// The bridge ports to send to in this round. `is_reached` says whether a frame for the MAC has come by a trunk.
    pub fn in_round(self, round: &Round, is_reached: bool) -> Option<&'a [MemberId]> {
        match self {
            Self::Fabric(_) if round.skips_reached && is_reached => None,
            Self::Fabric(ports) | Self::Tunnels(ports) => Some(ports),
        }
    }
}

#[derive(Debug)]
struct Listeners {
    trunks: Vec<MemberId>,
    /// Other hosts know from the cluster who forwards. External VTEPs learn it from frames alone.
    vteps: Vec<MemberId>,
}

/// The audiences of one round.
#[derive(Debug)]
pub struct Plan<'a> {
    site: Site<'a>,
    gained: Vids,
    /// By fid. They are found when a MAC asks for them, so that VLANs without MACs do not delay the first round.
    listeners: Vec<OnceCell<Option<Listeners>>>,
    /// The other gateways, by learning domain.
    lost: BTreeMap<Fid, Vec<MemberId>>,
}

impl<'a> Plan<'a> {
    /// For a round on a site.
    pub fn new(site: Site<'a>, round: &Round) -> Self {
        let listeners = (0..site.tables.fids.len()).map(|_| OnceCell::new()).collect();
        let mut plan =
            Self { site, gained: round.gained.clone(), listeners, lost: BTreeMap::new() };
        for (gateway, vids) in &round.lost {
            let hosts: BTreeSet<&Name> = hosts(site.topology, gateway).collect();
            let hosts: Vec<Place> =
                hosts.into_iter().map(|host| Place::Peer(Name::of_peer(host))).collect();
            for (link, fid) in site.links(gateway, vids) {
                let others = plan.lost.entry(fid).or_default();
                others.extend(hosts.iter().filter_map(|host| site.member(link, host)));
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

    /// `None` if no VLAN of this domain was gained.
    fn listeners_of(&self, fid: Fid) -> Option<Listeners> {
        let Site { topology, numbering, tables } = self.site;
        let (domain @ Domain::Bridge(bridge), _) = numbering.domain_of(fid)? else { return None };
        let (table, index) = (tables.fids.get(fid.index())?, topology.index());
        let mut links = index.links_of_bridge(bridge).filter(|key| self.is_gained(key)).peekable();
        links.peek()?;
        let number = |place| numbering.member_of(domain, &place);
        // While its trunk is down, a segment is behind another host, which would take the MACs for VMs of this one.
        let is_here = |member: &Member| matches!(member.route, MemberRoute::Port { .. });
        let mut trunks = BTreeSet::new();
        for key in links {
            let compiled =
                Place::trunks_of(topology, key).chain([Place::segment(key)]).filter_map(number);
            trunks
                .extend(compiled.filter(|one| table.members.get(one.index()).is_some_and(is_here)));
            // A VLAN that was gained and still has standby entries was gained by them.
            let standby =
                table.standby.iter().filter(|one| one.link == *key && is_here(&one.becomes));
            trunks.extend(standby.map(|one| one.number));
        }
        let vteps = index.tunnels_of_bridge(bridge).map(|name| Place::Peer(Name::of_peer(name)));
        Some(Listeners {
            trunks: trunks.into_iter().collect(),
            vteps: vteps.filter_map(number).collect(),
        })
    }

    /// Whether [`for_gained`](Self::for_gained) can name anybody.
    pub fn has_gained(&self) -> bool {
        !self.gained.is_empty()
    }

    /// Whether [`for_lost`](Self::for_lost) can name anybody.
    pub fn has_lost(&self) -> bool {
        !self.lost.is_empty()
    }

    /// Who hears of a MAC behind this bridge port because VIDs were gained.
    pub fn for_gained(&self, fid: Fid, member: MemberId) -> Option<Audience<'_>> {
        let Listeners { trunks, vteps } = self.listeners(fid)?;
        if trunks.contains(&member) {
            return (!vteps.is_empty()).then_some(Audience::Tunnels(vteps));
        }
        // The MACs of other segments are left to their own forwarders.
        let is_in_overlay = self.site.numbering.locate(fid, member)?.vid.is_none();
        is_in_overlay.then_some(Audience::Fabric(trunks))
    }

    /// The learning domain of a MAC that is not in the MAC table, and who hears of it because VIDs were gained.
    pub fn for_recent(&self, mac: &RecentMac) -> Option<(Fid, Audience<'_>)> {
        let fid = self.site.numbering.fid_of(&Domain::Bridge(mac.bridge.clone()))?;
        let Listeners { trunks, vteps } = self.listeners(fid)?;
        match mac.whereabouts {
            Whereabouts::Overlay => Some((fid, Audience::Fabric(trunks))),
            Whereabouts::Vlan(vid) => {
                let index = self.site.topology.index();
                let mut links =
                    index.links_of_bridge(&mac.bridge).filter(|key| key.vid == vid).peekable();
                let is_here = links.peek().is_some()
                    && links.all(|key| self.is_gained(key))
                    && !trunks.is_empty();
                is_here.then_some((fid, Audience::Tunnels(vteps)))
            }
            Whereabouts::Uncertain => None,
        }
    }

    /// Who hears of a MAC behind this bridge port because VIDs were lost.
    pub fn for_lost(&self, fid: Fid, member: MemberId) -> Option<Audience<'_>> {
        let others = self.lost.get(&fid)?;
        let port = self.site.numbering.locate(fid, member)?.port;
        self.site.topology.access_ports.contains_key(&port).then_some(Audience::Tunnels(others))
    }
}

/// The VIDs that `peer` may have taken over while its tunnel was down. This host may not know whether it has.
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

    #[test]
    fn nothing_is_announced_to_a_segment_that_is_behind_another_host() {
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
            let interface = |name: &str| {
                let name = name.parse().unwrap();
                InterfaceView { name, mtu: 1500, mac: MacAddr::ZERO, link: Link::Up }
            };
            let interfaces = ["vm", "eth1", "up"].map(interface).into();
            let view = HostView::new("gw-a".parse().unwrap(), interfaces);
            let mut numbering = Numbering::default();
            let tables = &compile(topology, &view, &mut numbering).unwrap().tables;
            let gateway = "gw".parse().unwrap();
            let vids = topology.linked_vids(&gateway);
            let round = Round { gained: [(gateway, vids)].into(), ..Round::default() };
            let plan = Plan::new(Site { topology, numbering: &numbering, tables }, &round);
            plan.listeners_of(Fid(1)).unwrap().trunks.len()
        };
        assert_eq!((trunks("gw-a"), trunks("gw-b")), (1, 0));
    }

    #[test]
    fn a_mac_that_has_received_a_frame_is_left_out_of_later_rounds_to_the_fabric_only() {
        let ports = [MemberId(1)];
        let rounds = |audience: Audience<'_>, is_reached: bool| {
            let round = |number| Round { number, skips_reached: number > 0, ..Round::default() };
            [0, 1, 2].map(|number| audience.in_round(&round(number), is_reached).is_some())
        };
        assert_eq!(rounds(Audience::Fabric(&ports), false), [true; 3]);
        assert_eq!(rounds(Audience::Fabric(&ports), true), [true, false, false]);
        assert_eq!(rounds(Audience::Tunnels(&ports), true), [true; 3]);
    }
}
