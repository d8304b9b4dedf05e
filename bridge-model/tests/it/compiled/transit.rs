//! Mode `stp-transparent` with leases: who passes data between the fabric and bridges, and that passing it from
//! trunk to trunk is nobody's privilege.

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Class, Compiled, HostView, MemberRoute, Note, TaggedClasses};
use bridge_model::topology::{Attachment, Binding, Topology, TrunkPort};
use bridge_model::types::{IndividualMac, MemberId, SegmentId};

use super::overlay::{compiled, down, flood, here};
use super::rights::{class, gateways, leased, vlan, with_static_macs};
use crate::world::name;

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

/// Host `h` has the right to forward VLAN 1, host `a` that for all others.
fn view(host: &str, open: &[u16]) -> HostView {
    let mut lines = [("a", Some("h")); 40];
    lines[0] = ("h", Some("a"));
    leased(host, &lines, open)
}

/// The notes but for that on what transit does not carry, which every [`ring`] has.
fn notes(compiled: &Compiled) -> Vec<String> {
    let others = compiled.notes.iter().filter(|note| !matches!(note, Note::TransitPartial { .. }));
    others.map(ToString::to_string).collect()
}

/// The trunks among which frames of a class pass, if no bridge gets them.
fn passes(compiled: &Compiled, class: &Class) -> Option<Vec<String>> {
    let Class::Forward { fid, .. } = class else { panic!("{class:?}") };
    let table = &compiled.tables.fids[fid.index()];
    let port = |member: &MemberId| match table.members[member.index()].route {
        MemberRoute::Port { port, .. } => {
            compiled.tables.ports[usize::from(port.0)].name.to_string()
        }
        other => panic!("{other:?}"),
    };
    table.is_transit.then(|| table.flood.iter().map(port).collect())
}

#[test]
fn f7_data_passes_from_trunk_to_trunk_whoever_has_the_lease_and_when_it_is_over() {
    let found = compiled(&ring(), &view("h", &[1]));
    let trunks = Some(vec!["t1".to_owned(), "t3".to_owned()]);
    assert_eq!(flood(&found, "v1"), ["@a/1", "t1/1", "t3/1"]);
    assert_eq!(flood(&found, "v2"), ["@a/2"], "another host brings it to the fabric");
    assert_eq!(passes(&found, &class(&found, 1)), None, "it goes to its bridge");
    assert_eq!(passes(&found, &class(&found, 2)), trunks);

    let eth1 = found.tables.interfaces.iter().find(|one| one.name == name("eth1")).unwrap();
    let over = eth1.transit.as_ref().expect("some of its data needs a lease");
    let TaggedClasses::Trunk { classes, .. } = &over.tagged else { panic!() };
    for vid in [1, 2] {
        assert_eq!(passes(&found, classes.get(vlan(vid))), trunks, "{vid}");
    }
    assert_eq!(classes.get(vlan(41)), &Class::Drop(DropReason::VlanUnknown));
    // Without any right there is nothing that could end, and without transit nothing that goes on.
    let none = compiled(&ring(), &view("h", &[]));
    assert!(none.tables.interfaces.iter().all(|one| one.transit.is_none()));
    let closed = compiled(&gateways("stp-transparent"), &view("h", &[1]));
    assert!(closed.tables.interfaces.iter().all(|one| one.transit.is_none()));
    assert_eq!(class(&closed, 2), Class::Drop(DropReason::TrunkStandby));
}

#[test]
fn t_other_hosts_find_stations_behind_whoever_forwards_and_a_backup_gets_what_is_flooded() {
    let site = with_static_macs(ring(), "t1");
    let on_a = compiled(&site, &view("a", &[2]));
    assert_eq!(flood(&on_a, "v1"), ["@h/1"]);
    assert_eq!(flood(&on_a, "v2"), ["@h/2", "t2/2"]);
    let way = |vid: u8| {
        let is_it = |((_, mac), _): &(&(_, IndividualMac), _)| mac.get().octets()[5] == vid;
        let ((fid, _), member) = on_a.static_macs.iter().find(is_it).unwrap();
        match on_a.tables.fids[fid.index()].members[member.index()].route {
            MemberRoute::Tunnel { peer, .. } => {
                on_a.tables.underlay.peers[peer.index()].name.clone()
            }
            MemberRoute::Port { port, .. } => on_a.tables.ports[usize::from(port.0)].name.clone(),
            MemberRoute::Retired => panic!("{vid}"),
        }
    };
    assert_eq!([1, 2].map(way), [name("h"), name("t2")]);
}

#[test]
fn what_a_trunk_brings_is_marked_and_a_host_without_carrier_reaches_the_segment_by_the_other() {
    let found = compiled(&ring(), &view("h", &[1]));
    let bridge = found.tables.fids.iter().find(|fid| fid.owner == Some(name("v1"))).unwrap();
    let trunks = bridge
        .members
        .iter()
        .filter(|member| matches!(member.route, MemberRoute::Port { vid: Some(_), .. }));
    assert_eq!(trunks.map(|member| member.segment).collect::<Vec<_>>(), [SegmentId(1); 2]);
    // One trunk is left.
    let mut without = view("h", &[1]);
    without.interfaces = down("eth1").interfaces;
    assert_eq!(flood(&compiled(&ring(), &without), "v1"), ["@a/1", "t3/1"]);
}

#[test]
fn without_guards_one_host_forwards_and_the_note_says_that_nobody_replaces_it() {
    assert_eq!(notes(&compiled(&ring(), &view("h", &[1]))).len(), 0);
    let [note] = &*notes(&compiled(&ring(), &here())) else { panic!() };
    assert!(note.contains("forwards only on hosts/") && note.contains("witness"), "{note}");
}

#[test]
fn a_third_trunk_on_one_host_makes_it_a_shared_medium_and_the_note_says_so() {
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
