//! Property tests of the tables of every host in generated sites.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};

use bridge_model::compile::{
    BridgePort, BridgePortRoute, Class, Compiled, FidTable, HostView, Link, Numbering,
    TUNNEL_GROUP, Tables, TaggedClasses, compile,
};
use bridge_model::topology::{RedundancyMode, Topology};
use bridge_model::types::{BridgePortId, Fid, Name};
use oracle::generate::overlay::{HOSTS, PEERS};
use proptest::prelude::*;
use proptest::sample::subsequence;

use crate::support::{name, site, view};

/// A host with every interface that generated sites bind.
fn host(host: &str) -> HostView {
    let interfaces =
        ["eth0", "eth1", "eth2", "eth3", "eth4", "eth5", "eth6", "vm0", "vm1", "vm2", "vm3", "vm4"];
    HostView { host: name(host), ..view(&interfaces) }
}

fn all_hosts(site: &Topology) -> BTreeMap<Name, Compiled> {
    let compiled = |id: &&str| {
        let compiled = compile(site, &host(id), &mut Numbering::default());
        (name(id), compiled.unwrap())
    };
    HOSTS.iter().map(compiled).collect()
}

/// Collects the ingress classes of all interfaces, including those of QinQ inner VIDs.
fn classes(tables: &Tables) -> Vec<&Class> {
    let mut all = Vec::new();
    for interface in &tables.interfaces {
        all.push(&interface.untagged);
        match &interface.tagged {
            TaggedClasses::All(class) => all.push(class),
            TaggedClasses::Trunk { classes, .. } => all.extend(classes.0.iter()),
            TaggedClasses::Transparent { .. } | TaggedClasses::Payload => {}
        }
    }
    let mut inside = Vec::new();
    for class in &all {
        if let Class::Stacked(classes) = class {
            inside.extend(classes.0.iter());
        }
    }
    all.extend(inside);
    all
}

fn check_bridge_ports(tables: &Tables, down: &BTreeSet<Name>) {
    let peers = &tables.underlay.peers;
    for fid in tables.fids.iter().filter(|fid| fid.owner.is_some()) {
        let used = |bridge_port: &BridgePortId| {
            fid.bridge_ports[bridge_port.index()].route != BridgePortRoute::Retired
        };
        assert!(fid.flood.iter().all(used), "a flood list names a member that is not used");
        assert!(fid.flood.windows(2).all(|pair| pair[0] < pair[1]), "not ascending");
        let mut seen = BTreeSet::new();
        for (number, bridge_port) in (0..).map(BridgePortId).zip(&fid.bridge_ports) {
            let is_flooded_to = fid.flood.contains(&number);
            let is_tunnel = matches!(bridge_port.route, BridgePortRoute::Tunnel { .. });
            assert_eq!(bridge_port.split_horizon == TUNNEL_GROUP, is_tunnel);
            if let BridgePortRoute::Tunnel { peer, vni } = bridge_port.route {
                assert!(!is_flooded_to || seen.insert(peer), "a peer is in a flood list twice");
                // A tunnel bridge port that is not in the flood list must be a segment behind a Sluice host. That host
                // gets flooded frames through its own bridge port. An external VTEP may get them from the flood group.
                assert!(is_flooded_to || peers[peer.index()].is_host || fid.flood_group.is_some());
                assert!(
                    !down.contains(&peers[peer.index()].name),
                    "a peer that is down is somewhere"
                );
                assert!(tables.underlay.vnis[&vni].bridge_ports.contains_key(&peer));
            }
        }
        let is_port =
            |bridge_port: &&BridgePort| matches!(bridge_port.route, BridgePortRoute::Port { .. });
        let ports = fid.bridge_ports.iter().filter(is_port).count();
        assert_eq!(ports + seen.len(), fid.flood.len(), "a port is not flooded to");
    }
    for (vni, table) in &tables.underlay.vnis {
        for (peer, bridge_port) in table.bridge_ports.entries() {
            let route = tables.fids[table.fid.index()].bridge_ports[bridge_port.index()].route;
            assert_eq!(route, BridgePortRoute::Tunnel { peer: *peer, vni: *vni });
        }
        assert!(
            table.is_up || table.bridge_ports.entries().is_empty(),
            "a bridge that is down has peers"
        );
    }
}

fn check_references(tables: &Tables) {
    for class in classes(tables) {
        match class {
            Class::Forward { fid, bridge_port } => {
                let route = tables.fids[fid.index()].bridge_ports[bridge_port.index()].route;
                assert_matches!(route, BridgePortRoute::Port { .. }, "{class:?} is {route:?}");
            }
            Class::Underlay(link) | Class::Kernel(link) => {
                assert!(link.index() < tables.underlay.links.len());
            }
            Class::Drop(_) | Class::Stacked(_) => {}
        }
    }
    let underlay = &tables.underlay;
    for link in &underlay.links {
        let port = &tables.ports[usize::from(link.port.0)];
        let interface = &tables.interfaces[link.interface.index()];
        assert_eq!(port.name, Name::of_underlay(&interface.name, link.vlan));
    }
    let mut remotes = BTreeSet::new();
    for peer in &underlay.peers {
        assert_eq!(tables.ports[usize::from(peer.port.0)].name, Name::of_peer(&peer.name));
        assert_eq!(peer.local.is_ipv4(), peer.remote.is_ipv4());
        assert!(underlay.local.contains(&peer.local) && !underlay.local.contains(&peer.remote));
        assert!(remotes.insert(peer.remote), "two peers at {}", peer.remote);
        assert!(peer.paths.len() <= 8 && (peer.mtu == 0) == peer.paths.is_empty());
        for path in &peer.paths {
            let link = &underlay.links[path.link.index()];
            assert!(link.addresses.iter().any(|net| net.contains(&path.next_hop)));
            assert!(peer.mtu <= link.mtu);
        }
    }
}

/// The (gateway bridge, VID) pairs that a host forwards by its trunks.
fn forwarded(site: &Topology, compiled: &Compiled) -> BTreeSet<(Name, u16)> {
    let tables = &compiled.tables;
    let mut found = BTreeSet::new();
    // Skip transit domains, which forward on every host.
    let is_bridge =
        |fid: &&FidTable| fid.owner.as_ref().is_some_and(|o| site.bridges.contains_key(o));
    for fid in tables.fids.iter().filter(is_bridge) {
        for bridge_port in &fid.bridge_ports {
            if let BridgePortRoute::Port { port, vid: Some(vid), .. } = bridge_port.route {
                let trunk = &site.trunks[&tables.ports[usize::from(port.0)].name];
                found.insert((trunk.gateway_bridge.clone(), vid.get()));
            }
        }
    }
    found
}

/// Whether a bridge has a local port to send to, besides tunnels.
fn has_exits(compiled: &Compiled, bridge: &Name) -> bool {
    compiled.tables.fids.iter().filter(|fid| fid.owner.as_ref() == Some(bridge)).any(|fid| {
        fid.bridge_ports
            .iter()
            .any(|bridge_port| matches!(bridge_port.route, BridgePortRoute::Port { .. }))
    })
}

fn tunnels_to(compiled: &Compiled, bridge: &Name, host: &Name) -> bool {
    let tables = &compiled.tables;
    tables.fids.iter().filter(|fid| fid.owner.as_ref() == Some(bridge)).any(|fid| {
        fid.flood.iter().any(|bridge_port| match fid.bridge_ports[bridge_port.index()].route {
            BridgePortRoute::Tunnel { peer, .. } => {
                tables.underlay.peers[peer.index()].name == *host
            }
            _ => false,
        })
    })
}

/// The port name of every (fid, bridge port ID) pair in use.
fn numbers(tables: &Tables, numbering: &Numbering) -> BTreeMap<(Fid, BridgePortId), Name> {
    let mut all = BTreeMap::new();
    for (fid, table) in (0..).map(Fid).zip(&tables.fids) {
        for bridge_port in (0..).map(BridgePortId).take(table.bridge_ports.len()) {
            if let Some(location) = numbering.locate(fid, bridge_port) {
                all.insert((fid, bridge_port), location.port);
            }
        }
    }
    all
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn tables_of_every_host_are_consistent(
        site in site(),
        down in subsequence(&PEERS[..], 0..=3),
        links_down in subsequence(&[0, 1, 2, 3, 4, 5][..], 0..=2),
    ) {
        for id in HOSTS {
            let mut view = host(id);
            view.peers_down = down.iter().map(|peer| name(peer)).collect();
            for index in &links_down {
                view.interfaces[*index].link = Link::Down;
            }
            let mut numbering = Numbering::default();
            let compiled = compile(&site, &view, &mut numbering).unwrap();
            check_bridge_ports(&compiled.tables, &view.peers_down);
            check_references(&compiled.tables);
            for ((fid, _), bridge_port) in &compiled.static_macs {
                let route = compiled.tables.fids[fid.index()].bridge_ports[bridge_port.index()].route;
                prop_assert_ne!(route, BridgePortRoute::Retired);
            }
        }
    }

    #[test]
    fn each_vlan_has_at_most_one_forwarding_host(site in site()) {
        let mut forwarders: BTreeMap<(Name, Option<u16>), Name> = BTreeMap::new();
        for (host, compiled) in all_hosts(&site) {
            for (gateway, vid) in forwarded(&site, &compiled) {
                let is_lease = site.gateway_bridges[&gateway].mode == RedundancyMode::Lease;
                let key = (gateway, is_lease.then_some(vid));
                let other = forwarders.insert(key.clone(), host.clone());
                let is_alone = other.as_ref().is_none_or(|other| *other == host);
                prop_assert!(is_alone, "{key:?} is forwarded on {other:?} and on {host}");
            }
        }
    }

    /// With all interfaces up, a host tunnels a bridge's frames to exactly those zone peers that can deliver them, in
    /// the encapsulation that they expect.
    #[test]
    fn tunnels_between_zone_hosts_are_symmetric(site in site()) {
        let hosts = all_hosts(&site);
        for (here, compiled) in &hosts {
            for peer in &compiled.tables.underlay.peers {
                let Some(there) = hosts.get(&peer.name) else { continue };
                let back = there.tables.underlay.peers.iter().find(|back| back.name == *here);
                let back = back.unwrap();
                prop_assert_eq!((peer.local, peer.remote), (back.remote, back.local));
                prop_assert_eq!(peer.encapsulation, back.encapsulation);
                for bridge in site.bridges.values().filter(|bridge| bridge.vni.is_some()) {
                    let is_here =
                        compiled.tables.fids.iter().any(|fid| fid.owner.as_ref() == Some(&bridge.name));
                    prop_assert_eq!(
                        tunnels_to(compiled, &bridge.name, &peer.name),
                        is_here && has_exits(there, &bridge.name),
                        "{} from {} to {}", bridge.name, here, peer.name
                    );
                }
            }
        }
    }

    #[test]
    fn bridge_port_ids_are_stable_across_compiles(
        site in site(),
        down in subsequence(&PEERS[..], 0..=3),
        other in site(),
    ) {
        let mut numbering = Numbering::default();
        let up = host(HOSTS[0]);
        let first = compile(&site, &up, &mut numbering).unwrap();
        let before = numbers(&first.tables, &numbering);
        let again = compile(&site, &up, &mut numbering).unwrap();
        prop_assert_eq!(&again, &first);
        prop_assert!(numbering.retired().is_empty() && numbering.retired_fids().is_empty());
        // Taking peers down leaves all other IDs unchanged.
        let mut view = up.clone();
        view.peers_down = down.iter().map(|peer| name(peer)).collect();
        let without = compile(&site, &view, &mut numbering).unwrap();
        let mut expected = before.clone();
        expected.retain(|_, port| !port.peer().is_some_and(|peer| view.peers_down.contains(peer)));
        prop_assert_eq!(numbers(&without.tables, &numbering), expected);
        // A retired ID stays reserved in later compiles, until it is released.
        let retired: BTreeSet<(Fid, BridgePortId)> = numbering.retired().into_iter().collect();
        let changed = compile(&other, &up, &mut numbering).unwrap();
        let fids = numbering.retired_fids();
        let after = numbers(&changed.tables, &numbering);
        prop_assert!(after.keys().all(|key| !retired.contains(key) && !fids.contains(&key.0)));
    }
}
