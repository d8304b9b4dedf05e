//! Who forwards a VLAN in a site of several hosts, and where static MACs of other hosts are.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, Line, Table};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Class, Compiled, HostView, Leases, MemberRoute, TaggedClasses};
use bridge_model::replicated::NodeId;
use bridge_model::topology::{
    AdminState, Attachment, Binding, Seed, StaticKey, StaticMac, VlanSet,
};
use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::{IndividualMac, MacAddr, VlanId};

use super::overlay::{SITE, compiled, down, flood, here, notes, site, with};
use crate::world::{name, topology};

/// A gateway bridge with a trunk here and one on host `a`, and a link of every VID up to 40 to a bridge
/// of its own, of which host `a` has a port too.
pub(super) fn gateways(mode: &str) -> Topology {
    use std::fmt::Write as _;
    let mut text = with("bridges: [{name: web", "bridges:\n- {name: web");
    text = text.replace(
        "{name: web, vni: 5001}, {name: db, vni: 5002}, {name: lone}]",
        "{name: web, vni: 5001}\n- {name: db, vni: 5002}",
    );
    let mut bridges = String::new();
    let mut links = "vlanLinks:\n".to_owned();
    for vid in 1..=40 {
        writeln!(bridges, "- {{name: v{vid}, vni: {vid}}}").unwrap();
        writeln!(links, "- {{gatewayBridge: gw, vid: {vid}, bridge: v{vid}}}").unwrap();
    }
    text = text.replace("tunnelZones:", &format!("{bridges}tunnelZones:"));
    write!(
        text,
        "gatewayBridges: [{{name: gw, mode: {mode}}}]\n\
         trunks:\n\
         - {{name: t1, gatewayBridge: gw, host: h, interface: eth1}}\n\
         - {{name: t2, gatewayBridge: gw, host: a, interface: eth1}}\n{links}"
    )
    .unwrap();
    topology(&text)
}

pub(super) fn class(compiled: &Compiled, vid: u16) -> Class {
    let eth1 = compiled.tables.interfaces.iter().find(|i| i.name == name("eth1")).unwrap();
    let TaggedClasses::Trunk { classes, .. } = &eth1.tagged else { panic!() };
    classes.get(VlanId::new(vid).unwrap()).clone()
}

#[test]
fn c5_in_lease_mode_one_host_of_the_site_forwards_a_vlan_and_the_others_reach_it_by_tunnel() {
    let site = gateways("lease");
    let on_h = compiled(&site, &here());
    let on_a = compiled(&site, &HostView { host: name("a"), ..here() });
    let mut wins = [0, 0];
    for vid in 1..=40 {
        let bridge = format!("v{vid}");
        let standby = Class::Drop(DropReason::TrunkStandby);
        let vni = format!("/{vid}");
        match (class(&on_h, vid), class(&on_a, vid)) {
            (Class::Forward { .. }, other) if other == standby => {
                wins[0] += 1;
                assert_eq!(flood(&on_h, &bridge), [format!("t1/{vid}")]);
                assert_eq!(flood(&on_a, &bridge), [format!("@h{vni}")]);
            }
            (other, Class::Forward { .. }) if other == standby => {
                wins[1] += 1;
                assert_eq!(flood(&on_h, &bridge), [format!("@a{vni}")]);
                assert_eq!(flood(&on_a, &bridge), [format!("t2/{vid}")]);
            }
            both => panic!("{vid}: {both:?}"),
        }
    }
    assert!(wins[0] > 5 && wins[1] > 5, "{wins:?}");
    // Nobody knows of another host's carrier, so the right stays where it is.
    let without = compiled(&site, &down("eth1"));
    for vid in 1..=40 {
        let bridge = format!("v{vid}");
        let mine = matches!(class(&on_h, vid), Class::Forward { .. });
        let expected = if mine { vec![] } else { vec![format!("@a/{vid}")] };
        assert_eq!(flood(&without, &bridge), expected);
    }
    // An administrator's word is known to all.
    let mut other_down = site.clone();
    other_down.trunks.get_mut("t2").unwrap().admin = AdminState::Down;
    let all = compiled(&other_down, &here());
    assert!((1..=40).all(|vid| matches!(class(&all, vid), Class::Forward { .. })));
}

#[test]
fn c5_within_the_host_that_has_the_right_the_election_goes_on_among_usable_trunks() {
    let mut site = gateways("lease");
    let second = TrunkPort {
        name: name("t3"),
        attachment: Some(Attachment::Interface(Binding {
            host: name("h"),
            interface: name("tap0"),
        })),
        ..site.trunks["t1"].clone()
    };
    site.trunks.insert(name("t3"), second);
    let both = compiled(&site, &here());
    let one = compiled(&site, &down("eth1"));
    for vid in 1..=40 {
        let trunk_of = |found: &Compiled| flood(found, &format!("v{vid}"))[0].clone();
        let expected = match &*trunk_of(&both) {
            tunnel if tunnel.starts_with('@') => tunnel.to_owned(),
            // What the trunk without carrier forwarded goes to the one that is left.
            _ => format!("t3/{vid}"),
        };
        assert_eq!(trunk_of(&one), expected);
    }
}

/// Of host `h`, `a` or `b`, when the cluster has made these hosts designated and backup for VIDs 1 to 40
/// and the host itself forwards those in `open`.
pub(super) fn leased(host: &str, lines: &[(&str, Option<&str>); 40], open: &[u16]) -> HostView {
    let hosts: BTreeMap<_, _> = [(1, "h"), (2, "a"), (3, "b")]
        .into_iter()
        .map(|(id, host)| (NodeId(id), name(host)))
        .collect();
    let id = |host: &str| *hosts.iter().find(|(_, found)| **found == name(host)).unwrap().0;
    let lines = (1..).zip(lines).map(|(vid, &(designated, backup))| {
        (vlan(vid), Line { designated: id(designated), backup: backup.map(id) })
    });
    let table = Table::new(lines).unwrap();
    let term = Assignment { segments: [(name("gw"), table)].into(), ..Assignment::default() };
    let assignments = Arc::new(Assignments::new(term, None));
    let open: VlanSet = open.iter().map(|vid| vlan(*vid)).collect();
    let open = [(name("gw"), open)].into();
    let leases = Leases { assignments, hosts, open, ..Leases::none() };
    HostView { host: name(host), leases: Some(leases), ..here() }
}

pub(super) fn vlan(vid: u16) -> VlanId {
    VlanId::new(vid).unwrap()
}

#[test]
fn l2_a_host_forwards_what_its_leases_open_and_nothing_that_an_election_would_give_it() {
    let site = gateways("lease");
    let forwarded = |view: &HostView| -> Vec<u16> {
        let found = compiled(&site, view);
        let standby = Class::Drop(DropReason::TrunkStandby);
        let forwards = |vid: &u16| match class(&found, *vid) {
            Class::Forward { .. } => true,
            other => {
                assert_eq!(other, standby);
                false
            }
        };
        (1..=40).filter(forwards).collect()
    };
    let all: Vec<u16> = (1..=40).collect();
    for lines in [[("h", Some("a")); 40], [("a", Some("h")); 40], [("a", None); 40]] {
        for open in [&all[..], &[3, 7, 40], &[]] {
            assert_eq!(forwarded(&leased("h", &lines, open)), open);
        }
    }
    // No table yet: nobody forwards.
    let mut view = leased("h", &[("h", None); 40], &[]);
    let leases = view.leases.as_mut().unwrap();
    leases.assignments = Arc::new(Assignments::new(Assignment::default(), None));
    leases.open.clear();
    assert_eq!(forwarded(&view), [0; 0]);
    assert_eq!(flood(&compiled(&site, &view), "v1"), [""; 0]);
}

#[test]
fn t_stations_of_a_segment_are_reached_by_the_backup_once_the_designated_host_has_fallen() {
    let site = with_static_macs(gateways("lease"), "t2");
    let way = |view: &HostView| {
        let found = compiled(&site, view);
        let ((fid, _), member) = found.static_macs.iter().next().unwrap();
        match found.tables.fids[fid.index()].members[member.index()].route {
            MemberRoute::Tunnel { peer, .. } => {
                found.tables.underlay.peers[peer.index()].name.to_string()
            }
            other => panic!("{other:?}"),
        }
    };
    let mut view = leased("h", &[("a", Some("b")); 40], &[]);
    assert_eq!(way(&view), "a");
    view.leases.as_mut().unwrap().fallen.insert(name("a"));
    assert_eq!(way(&view), "b");
    view.leases.as_mut().unwrap().fallen.clear();
    view.leases.as_mut().unwrap().stranded.insert((name("gw"), name("a")));
    assert_eq!(way(&view), "b", "its trunk has failed");
    view.leases.as_mut().unwrap().stranded.clear();
    view.peers_down.insert(name("a"));
    assert_eq!(way(&view), "b");
}

#[test]
fn t_a_takeover_changes_nothing_on_hosts_that_do_not_take_part() {
    let site = gateways("lease");
    let mut lines = [("h", Some("a")); 40];
    lines[1] = ("a", Some("h"));
    lines[2] = ("a", None);
    lines[3] = ("h", Some("b"));
    // Both that may forward get floods, whoever does at present.
    let on_h = compiled(&site, &leased("h", &lines, &[1, 4]));
    assert_eq!(flood(&on_h, "v1"), ["@a/1", "t1/1"]);
    assert_eq!(flood(&on_h, "v2"), ["@a/2"]);
    assert_eq!(flood(&on_h, "v3"), ["@a/3"]);
    assert_eq!(flood(&on_h, "v4"), ["@b/4", "t1/4"]);
    // The backup has taken over: it floods to its trunk, and to the other as before.
    let before = compiled(&site, &leased("a", &lines, &[2, 3]));
    let after = compiled(&site, &leased("a", &lines, &[1, 2, 3]));
    assert_eq!(
        (flood(&before, "v1"), flood(&after, "v1")),
        (vec!["@h/1".into()], vec!["@h/1".into(), "t2/1".into()])
    );
}

#[test]
fn l2_within_a_host_the_election_among_usable_trunks_goes_on() {
    let mut site = gateways("lease");
    let attachment = Binding { host: name("h"), interface: name("tap0") };
    let second = TrunkPort {
        name: name("t3"),
        attachment: Some(Attachment::Interface(attachment)),
        ..site.trunks["t1"].clone()
    };
    site.trunks.insert(name("t3"), second);
    let all: Vec<u16> = (1..=40).collect();
    let view = leased("h", &[("h", None); 40], &all);
    let trunks = |view: &HostView| -> Vec<String> {
        let found = compiled(&site, view);
        all.iter().flat_map(|vid| flood(&found, &format!("v{vid}"))).collect()
    };
    let both = trunks(&view);
    assert_eq!(both.len(), 40, "one for each VLAN");
    assert!(["t1/", "t3/"].iter().all(|t| both.iter().any(|place| place.starts_with(t))));
    let one = trunks(&HostView { leases: view.leases, ..down("eth1") });
    assert!(one.iter().all(|place| place.starts_with("t3/")), "{one:?}");
}

#[test]
fn c5_in_stp_transparent_mode_one_host_of_the_site_forwards_all_vlans() {
    // Equals: whichever host it is, it is the same for all VLANs, and both know.
    let site = gateways("stp-transparent");
    let on_h = compiled(&site, &here());
    let on_a = compiled(&site, &HostView { host: name("a"), ..here() });
    let h_wins = matches!(class(&on_h, 1), Class::Forward { .. });
    let winner = if h_wins { "h" } else { "a" };
    for vid in 1..=40 {
        assert_eq!(matches!(class(&on_h, vid), Class::Forward { .. }), h_wins);
        assert_eq!(matches!(class(&on_a, vid), Class::Forward { .. }), !h_wins);
    }
    let across = notes(&on_h);
    assert_eq!((across.len(), across.last()), (1, notes(&on_a).last()));
    let start = format!("gatewayBridges/gw forwards only on hosts/{winner} in mode stp-");
    assert!(
        across[0].starts_with(&start) && across[0].ends_with("trunks on one host"),
        "{across:?}"
    );
    // The host that carries more VLANs is elected, and what it does not carry nobody forwards.
    let mut fewer = site.clone();
    let few = [7, 8].map(|vid| VlanId::new(vid).unwrap()).into_iter().collect();
    fewer.trunks.get_mut("t1").unwrap().allowed = Some(few);
    let found = compiled(&fewer, &here());
    assert_eq!(class(&found, 7), Class::Drop(DropReason::TrunkStandby));
    assert_eq!(
        (flood(&found, "v7"), flood(&found, "v9")),
        (vec!["@a/7".into()], vec!["not here".into()])
    );
    let more = (7..=42).map(|vid| VlanId::new(vid).unwrap()).collect();
    fewer.trunks.get_mut("t2").unwrap().allowed = Some(more);
    fewer.trunks.get_mut("t1").unwrap().allowed =
        Some((2..9).map(|v| VlanId::new(v).unwrap()).collect());
    let [note] = &*notes(&compiled(&fewer, &here())) else { panic!() };
    assert!(
        note.ends_with("; no host forwards VLANs 2-6, which no trunk of hosts/a carries"),
        "{note}"
    );
    // Carrier does not count, an administrator's word does.
    assert_eq!(flood(&compiled(&fewer, &down("eth1")), "v7"), ["@a/7"]);
    let mut alone = fewer.clone();
    alone.trunks.get_mut("t2").unwrap().admin = AdminState::Down;
    let found = compiled(&alone, &here());
    assert_eq!((flood(&found, "v7"), notes(&found)), (vec!["t1/7".into()], vec![]));
    alone.trunks.get_mut("t2").unwrap().attachment = None;
    assert_eq!(flood(&compiled(&alone, &here()), "v7"), ["t1/7"]);
}

/// A station behind a trunk in each VLAN of [`gateways`].
pub(super) fn with_static_macs(mut site: Topology, port: &str) -> Topology {
    for vid in 1..=40 {
        let mac = MacAddr::new([2, 0, 0, 0, 0, vid]);
        let key = StaticKey {
            bridge: name(&format!("v{vid}")),
            mac: IndividualMac::try_from(mac).unwrap(),
            payload_vid: None,
        };
        let vid = VlanId::new(u16::from(vid)).unwrap();
        let entry = StaticMac {
            key: key.clone(),
            port: name(port),
            vid: Some((vid, None)),
            seed: Seed::default(),
        };
        site.static_macs.insert(key, entry);
    }
    site
}

#[test]
fn c6_a_static_mac_on_a_trunk_is_where_its_vlan_is_forwarded() {
    for port in ["t1", "t2"] {
        let site = with_static_macs(gateways("lease"), port);
        let found = compiled(&site, &here());
        assert_eq!((found.static_macs.len(), notes(&found).len()), (40, 0));
        for ((fid, mac), member) in &found.static_macs {
            let route = found.tables.fids[fid.index()].members[member.index()].route;
            let [.., vid] = mac.get().octets();
            let is_mine = matches!(class(&found, vid.into()), Class::Forward { .. });
            assert_eq!(matches!(route, MemberRoute::Port { .. }), is_mine, "{port} {vid}");
            assert_eq!(matches!(route, MemberRoute::Tunnel { .. }), !is_mine, "{port} {vid}");
        }
        // Where nothing leads, it is a note: this host forwards and has no carrier, or the peer that
        // forwards is down.
        let mut view = down("eth1");
        view.peers_down.insert(name("a"));
        let found = compiled(&site, &view);
        let is_one = |note: &String| note.contains(&format!("is not in effect: {port}"));
        assert!(found.static_macs.is_empty());
        assert_eq!(notes(&found).iter().filter(|note| is_one(note)).count(), 40);
    }
}

#[test]
fn c6_with_leases_a_static_mac_on_a_trunk_is_behind_the_host_that_holds_its_vlan() {
    let site = with_static_macs(gateways("lease"), "t2");
    let mut lines = [("h", Some("a")); 40];
    lines[1] = ("a", Some("h"));
    lines[2] = ("b", Some("a"));
    lines[3] = ("h", None);
    // Of VLAN 1 this host is designated and forwards, of 5 it is and does not, of 6 it has taken over.
    lines[5] = ("a", Some("h"));
    let found = compiled(&site, &leased("h", &lines, &[1, 6]));
    let place = |last: u8| {
        let is_it = |((_, mac), _): &(&(_, IndividualMac), _)| mac.get().octets()[5] == last;
        let ((fid, _), member) = found.static_macs.iter().find(is_it)?;
        Some(match found.tables.fids[fid.index()].members[member.index()].route {
            MemberRoute::Port { port, .. } => {
                found.tables.ports[usize::from(port.0)].name.to_string()
            }
            MemberRoute::Tunnel { peer, .. } => {
                format!("@{}", found.tables.underlay.peers[peer.index()].name)
            }
            MemberRoute::Retired => "retired".to_owned(),
        })
    };
    let places: Vec<_> = (1..=6).map(place).collect();
    let expected = [Some("t1"), Some("@a"), Some("@b"), None, Some("@a"), Some("t1")];
    assert_eq!(places, expected.map(|place| place.map(str::to_owned)));
}

#[test]
fn c6_a_static_mac_on_a_port_of_another_host_or_on_a_tunnel_is_behind_that_peer() {
    let statics = "staticMacs:\n\
        - {bridge: web, mac: '02:00:00:00:00:01', port: pa}\n\
        - {bridge: web, mac: '02:00:00:00:00:02', port: far}\n\
        - {bridge: web, mac: '02:00:00:00:00:03', port: p1}\n\
        - {bridge: db, mac: '02:00:00:00:00:04', port: pb}\n";
    let text = format!("{SITE}{statics}");
    let places = |found: &Compiled| -> Vec<String> {
        let tables = &found.tables;
        let shown = found.static_macs.iter().map(|((fid, mac), member)| {
            let [.., last] = mac.get().octets();
            match tables.fids[fid.index()].members[member.index()].route {
                MemberRoute::Port { port, .. } => {
                    format!("{last}:{}", tables.ports[usize::from(port.0)].name)
                }
                MemberRoute::Tunnel { peer, .. } => {
                    format!("{last}:@{}", tables.underlay.peers[peer.index()].name)
                }
                MemberRoute::Retired => "retired".into(),
            }
        });
        let mut shown: Vec<String> = shown.collect();
        shown.sort();
        shown
    };
    assert_eq!(places(&site(&text)), ["1:@a", "2:@far", "3:p1", "4:@b"]);
    assert_eq!(notes(&site(&text)), [""; 0]);
    // A peer that is down, or one without a tunnel from here, makes it a note.
    let mut view = here();
    view.peers_down.insert(name("a"));
    let found = compiled(&topology(&text), &view);
    assert_eq!(places(&found), ["2:@far", "3:p1", "4:@b"]);
    let [note] = &*notes(&found) else { panic!() };
    assert!(note.starts_with("staticMacs/web/02:00:00:00:00:01 is not in effect: pa"), "{note}");
    // Where the bridge is not, it is nobody's business.
    let absent = text.replace("bridge: db, host: h", "bridge: lone, host: h");
    assert_eq!(places(&site(&absent)), ["1:@a", "2:@far", "3:p1"]);
    assert_eq!(notes(&site(&absent)), [""; 0]);
}

#[test]
fn c8_a_bridge_without_vni_is_told_of_before_leases_are_given_for_its_vlans() {
    let mut site = gateways("lease");
    site.bridges.get_mut(&name("v1")).unwrap().vni = None;
    let notes = |view: &HostView| notes(&compiled(&site, view)).join("\n");
    let expected = "bridges/v1 has ports here and on hosts/a, but no VNI, so it is a separate \
                    network on each host; set `vni` on the bridge";
    let mut view = leased("h", &[("h", Some("a")); 40], &[]);
    assert_eq!(notes(&view), expected);
    view.leases.as_mut().unwrap().assignments =
        Arc::new(Assignments::new(Assignment::default(), None));
    assert_eq!(notes(&view), expected);
}
