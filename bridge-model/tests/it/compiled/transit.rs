//! Tests of mode `stp-transparent` with leases: only the DF joins a VLAN to its bridge, but transit needs no lease.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortRoute, Class, Compiled, HostView, Note, TaggedClasses};
use bridge_model::topology::{Attachment, Binding, Topology, TrunkPort};
use bridge_model::types::{BridgePortId, IndividualMac, SegmentId};

use super::df_roles::{class, gateways, leased, vlan, with_static_macs};
use super::overlay::{compiled, down, flood, here};
use crate::support::name;

/// The site of [`gateways`], with a second trunk on host `h`.
fn ring() -> Topology {
    let mut site = gateways("stp-transparent");
    site.gateway_bridges.get_mut("gw").unwrap().transit = true;
    add_trunk(&mut site, "t3", "tap0");
    site
}

fn add_trunk(site: &mut Topology, trunk: &str, interface: &str) {
    let attachment = Binding { host: name("h"), interface: name(interface) };
    let added = TrunkPort {
        name: name(trunk),
        attachment: Some(Attachment::Interface(attachment)),
        ..site.trunks["t1"].clone()
    };
    site.trunks.insert(name(trunk), added);
}

/// A view in which host `h` is the DF of VLAN 1, and host `a` of all others.
fn view(host: &str, open: &[u16]) -> HostView {
    let mut pairs = [("a", Some("h")); 40];
    pairs[0] = ("h", Some("a"));
    leased(host, &pairs, open)
}

/// All notes except `TransitPartial`, which every [`ring`] has.
fn notes(compiled: &Compiled) -> Vec<String> {
    let others = compiled.notes.iter().filter(|note| !matches!(note, Note::TransitPartial { .. }));
    others.map(ToString::to_string).collect()
}

/// The trunks between which a transit class forwards frames, or `None` if the class is not transit.
fn transit_trunks(compiled: &Compiled, class: &Class) -> Option<Vec<String>> {
    let Class::Forward { fid, .. } = class else { panic!("{class:?}") };
    let table = &compiled.tables.fids[fid.index()];
    let port = |bridge_port: &BridgePortId| match table.bridge_ports[bridge_port.index()].route {
        BridgePortRoute::Port { port, .. } => {
            compiled.tables.ports[usize::from(port.0)].name.to_string()
        }
        other => panic!("{other:?}"),
    };
    table.is_transit.then(|| table.flood.iter().map(port).collect())
}

#[test]
fn f7_transit_works_without_a_lease_and_after_it_expires() {
    let found = compiled(&ring(), &view("h", &[1]));
    let trunks = Some(vec!["t1".to_owned(), "t3".to_owned()]);
    assert_eq!(flood(&found, "v1"), ["@a/1", "t1/1", "t3/1"]);
    assert_eq!(flood(&found, "v2"), ["@a/2"], "another host brings it to the fabric");
    assert_eq!(transit_trunks(&found, &class(&found, 1)), None, "it goes to its bridge");
    assert_eq!(transit_trunks(&found, &class(&found, 2)), trunks);

    let eth1 = found.tables.interfaces.iter().find(|one| one.name == name("eth1")).unwrap();
    let over = eth1.transit.as_ref().expect("some of its data needs a lease");
    let TaggedClasses::Trunk { classes, .. } = &over.tagged else { panic!() };
    for vid in [1, 2] {
        assert_eq!(transit_trunks(&found, classes.get(vlan(vid))), trunks, "{vid}");
    }
    assert_eq!(classes.get(vlan(41)), &Class::Drop(DropReason::VlanUnknown));
    // There are no classes for an expired lease if the host is not the DF of any VLAN, or if transit is off.
    let none = compiled(&ring(), &view("h", &[]));
    assert!(none.tables.interfaces.iter().all(|one| one.transit.is_none()));
    let closed = compiled(&gateways("stp-transparent"), &view("h", &[1]));
    assert!(closed.tables.interfaces.iter().all(|one| one.transit.is_none()));
    assert_eq!(class(&closed, 2), Class::Drop(DropReason::TrunkStandby));
}

#[test]
fn t_macs_are_reached_via_df_and_backup_gets_floods() {
    let site = with_static_macs(ring(), "t1");
    let on_a = compiled(&site, &view("a", &[2]));
    assert_eq!(flood(&on_a, "v1"), ["@h/1"]);
    assert_eq!(flood(&on_a, "v2"), ["@h/2", "t2/2"]);
    let next_hop = |vid: u8| {
        let is_match = |((_, mac), _): &(&(_, IndividualMac), _)| mac.get().octets()[5] == vid;
        let ((fid, _), bridge_port) = on_a.static_macs.iter().find(is_match).unwrap();
        match on_a.tables.fids[fid.index()].bridge_ports[bridge_port.index()].route {
            BridgePortRoute::Tunnel { peer, .. } => {
                on_a.tables.underlay.peers[peer.index()].name.clone()
            }
            BridgePortRoute::Port { port, .. } => {
                on_a.tables.ports[usize::from(port.0)].name.clone()
            }
            BridgePortRoute::Retired => panic!("{vid}"),
        }
    };
    assert_eq!([1, 2].map(next_hop), [name("h"), name("t2")]);
}

#[test]
fn transit_trunks_share_segment_mark_and_survive_one_link_down() {
    let found = compiled(&ring(), &view("h", &[1]));
    let bridge = found.tables.fids.iter().find(|fid| fid.owner == Some(name("v1"))).unwrap();
    let trunks = bridge.bridge_ports.iter().filter(|bridge_port| {
        matches!(bridge_port.route, BridgePortRoute::Port { vid: Some(_), .. })
    });
    assert_eq!(
        trunks.map(|bridge_port| bridge_port.segment).collect::<Vec<_>>(),
        [SegmentId(1); 2]
    );
    // With one trunk down, the other still forwards.
    let mut without = view("h", &[1]);
    without.interfaces = down("eth1").interfaces;
    assert_eq!(flood(&compiled(&ring(), &without), "v1"), ["@a/1", "t3/1"]);
}

#[test]
fn compiler_warns_that_takeover_is_impossible_without_arbiters() {
    assert_eq!(notes(&compiled(&ring(), &view("h", &[1]))).len(), 0);
    let [note] = &*notes(&compiled(&ring(), &here())) else { panic!() };
    assert!(note.contains("forwards only on hosts/") && note.contains("witness"), "{note}");
}

#[test]
fn third_transit_trunk_gives_shared_medium_note() {
    let mut site = ring();
    add_trunk(&mut site, "t4", "vm2");
    let [note] = &*notes(&compiled(&site, &view("h", &[1]))) else { panic!() };
    assert!(
        note.contains("between 3 trunks of hosts/h") && note.contains("shared medium"),
        "{note}"
    );
    let elsewhere = notes(&compiled(&site, &view("a", &[2])));
    assert!(!elsewhere.iter().any(|note| note.contains("shared medium")), "{elsewhere:?}");
}
