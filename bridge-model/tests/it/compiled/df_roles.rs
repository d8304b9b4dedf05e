//! Tests of DF selection in multi-host sites, and of static MACs behind other hosts.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{BridgePortRoute, Class, Compiled, HostView, Leases, TaggedClasses};
use bridge_model::replicated::NodeId;
use bridge_model::topology::{
    AdminState, Attachment, Binding, Seed, StaticKey, StaticMac, VlanSet,
};
use bridge_model::topology::{Topology, TrunkPort};
use bridge_model::types::{IndividualMac, MacAddr, VlanId};

use super::overlay::{SITE, compiled, down, flood, here, notes, site, with};
use crate::support::{name, topology};

/// A site whose gateway bridge has a trunk here and one on host `a`, with each VID up to 40 linked to its own bridge.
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
fn c5_lease_mode_elects_one_df_per_vlan_and_others_tunnel_to_it() {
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
    // Losing carrier does not change the DF, because hosts do not know each other's carrier state.
    let without = compiled(&site, &down("eth1"));
    for vid in 1..=40 {
        let bridge = format!("v{vid}");
        let mine = matches!(class(&on_h, vid), Class::Forward { .. });
        let expected = if mine { vec![] } else { vec![format!("@a/{vid}")] };
        assert_eq!(flood(&without, &bridge), expected);
    }
    // Setting a trunk administratively down does move the DF, because all hosts know the administrative state.
    let mut other_down = site.clone();
    other_down.trunks.get_mut("t2").unwrap().admin = AdminState::Down;
    let all = compiled(&other_down, &here());
    assert!((1..=40).all(|vid| matches!(class(&all, vid), Class::Forward { .. })));
}

#[test]
fn c5_elected_df_moves_vlans_to_its_trunk_with_carrier() {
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
            // The VLANs of the trunk without carrier move to the remaining trunk.
            _ => format!("t3/{vid}"),
        };
        assert_eq!(trunk_of(&one), expected);
    }
}

/// The view of host `h`, `a` or `b`, given the (DF, backup) of VIDs 1 to 40. The host currently forwards the VIDs in
/// `open`.
pub(super) fn leased(host: &str, pairs: &[(&str, Option<&str>); 40], open: &[u16]) -> HostView {
    let hosts: BTreeMap<_, _> = [(1, "h"), (2, "a"), (3, "b")]
        .into_iter()
        .map(|(id, host)| (NodeId(id), name(host)))
        .collect();
    let id = |host: &str| *hosts.iter().find(|(_, found)| **found == name(host)).unwrap().0;
    let pairs = (1..).zip(pairs).map(|(vid, &(designated, backup))| {
        (vlan(vid), DfPair { designated: id(designated), backup: backup.map(id) })
    });
    let table = DfTable::new(pairs).unwrap();
    let assignment = Assignment { segments: [(name("gw"), table)].into(), ..Assignment::default() };
    let assignments = Arc::new(Assignments::new(assignment, None));
    let open: VlanSet = open.iter().map(|vid| vlan(*vid)).collect();
    let open = [(name("gw"), open)].into();
    let leases = Leases { assignments, hosts, open, ..Leases::none() };
    HostView { host: name(host), leases: Some(leases), ..here() }
}

pub(super) fn vlan(vid: u16) -> VlanId {
    VlanId::new(vid).unwrap()
}

#[test]
fn l2_host_with_leases_forwards_only_leased_vlans() {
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
    for pairs in [[("h", Some("a")); 40], [("a", Some("h")); 40], [("a", None); 40]] {
        for open in [&all[..], &[3, 7, 40], &[]] {
            assert_eq!(forwarded(&leased("h", &pairs, open)), open);
        }
    }
    // Without an assignment, no host forwards.
    let mut view = leased("h", &[("h", None); 40], &[]);
    let leases = view.leases.as_mut().unwrap();
    leases.assignments = Arc::new(Assignments::new(Assignment::default(), None));
    leases.open.clear();
    assert_eq!(forwarded(&view), [0; 0]);
    assert_eq!(flood(&compiled(&site, &view), "v1"), [""; 0]);
}

#[test]
fn t_segment_macs_move_to_backup_when_df_fails() {
    let site = with_static_macs(gateways("lease"), "t2");
    let peer_of_static = |view: &HostView| {
        let found = compiled(&site, view);
        let ((fid, _), bridge_port) = found.static_macs.iter().next().unwrap();
        match found.tables.fids[fid.index()].bridge_ports[bridge_port.index()].route {
            BridgePortRoute::Tunnel { peer, .. } => {
                found.tables.underlay.peers[peer.index()].name.to_string()
            }
            other => panic!("{other:?}"),
        }
    };
    let mut view = leased("h", &[("a", Some("b")); 40], &[]);
    assert_eq!(peer_of_static(&view), "a");
    view.leases.as_mut().unwrap().fenced.insert(name("a"));
    assert_eq!(peer_of_static(&view), "b");
    view.leases.as_mut().unwrap().fenced.clear();
    view.leases.as_mut().unwrap().trunk_down.insert((name("gw"), name("a")));
    assert_eq!(peer_of_static(&view), "b", "its trunk has failed");
    view.leases.as_mut().unwrap().trunk_down.clear();
    view.peers_down.insert(name("a"));
    assert_eq!(peer_of_static(&view), "b");
}

#[test]
fn t_takeover_leaves_tunnel_flood_lists_unchanged() {
    let site = gateways("lease");
    let mut pairs = [("h", Some("a")); 40];
    pairs[1] = ("a", Some("h"));
    pairs[2] = ("a", None);
    pairs[3] = ("h", Some("b"));
    // Both the DF and its backup get floods, whichever is forwarding.
    let on_h = compiled(&site, &leased("h", &pairs, &[1, 4]));
    assert_eq!(flood(&on_h, "v1"), ["@a/1", "t1/1"]);
    assert_eq!(flood(&on_h, "v2"), ["@a/2"]);
    assert_eq!(flood(&on_h, "v3"), ["@a/3"]);
    assert_eq!(flood(&on_h, "v4"), ["@b/4", "t1/4"]);
    // After a takeover the backup floods to its trunk, and still to the other host.
    let before = compiled(&site, &leased("a", &pairs, &[2, 3]));
    let after = compiled(&site, &leased("a", &pairs, &[1, 2, 3]));
    assert_eq!(
        (flood(&before, "v1"), flood(&after, "v1")),
        (vec!["@h/1".into()], vec!["@h/1".into(), "t2/1".into()])
    );
}

#[test]
fn l2_df_with_lease_spreads_vlans_over_its_trunks_with_carrier() {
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
    assert!(["t1/", "t3/"].iter().all(|t| both.iter().any(|location| location.starts_with(t))));
    let one = trunks(&HostView { leases: view.leases, ..down("eth1") });
    assert!(one.iter().all(|location| location.starts_with("t3/")), "{one:?}");
}

#[test]
fn c5_stp_transparent_mode_elects_one_host_for_all_vlans() {
    // In a tie, both hosts agree on one winner for all VLANs.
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
    // The host that carries more VLANs wins, and the VLANs that it lacks have no forwarder.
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
    // The election ignores carrier, but respects the administrative state.
    assert_eq!(flood(&compiled(&fewer, &down("eth1")), "v7"), ["@a/7"]);
    let mut alone = fewer.clone();
    alone.trunks.get_mut("t2").unwrap().admin = AdminState::Down;
    let found = compiled(&alone, &here());
    assert_eq!((flood(&found, "v7"), notes(&found)), (vec!["t1/7".into()], vec![]));
    alone.trunks.get_mut("t2").unwrap().attachment = None;
    assert_eq!(flood(&compiled(&alone, &here()), "v7"), ["t1/7"]);
}

/// Adds a static MAC behind a trunk in each VLAN of [`gateways`].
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
fn c6_static_mac_on_trunk_follows_elected_df() {
    for port in ["t1", "t2"] {
        let site = with_static_macs(gateways("lease"), port);
        let found = compiled(&site, &here());
        assert_eq!((found.static_macs.len(), notes(&found).len()), (40, 0));
        for ((fid, mac), bridge_port) in &found.static_macs {
            let route = found.tables.fids[fid.index()].bridge_ports[bridge_port.index()].route;
            let [.., vid] = mac.get().octets();
            let is_mine = matches!(class(&found, vid.into()), Class::Forward { .. });
            assert_eq!(matches!(route, BridgePortRoute::Port { .. }), is_mine, "{port} {vid}");
            assert_eq!(matches!(route, BridgePortRoute::Tunnel { .. }), !is_mine, "{port} {vid}");
        }
        // An unreachable static MAC gives a compiler note. Its DF is either this host, which has no carrier, or a peer
        // that is down.
        let mut view = down("eth1");
        view.peers_down.insert(name("a"));
        let found = compiled(&site, &view);
        let is_one = |note: &String| note.contains(&format!("is not in effect: {port}"));
        assert!(found.static_macs.is_empty());
        assert_eq!(notes(&found).iter().filter(|note| is_one(note)).count(), 40);
    }
}

#[test]
fn c6_static_mac_on_trunk_follows_lease_holder() {
    let site = with_static_macs(gateways("lease"), "t2");
    let mut pairs = [("h", Some("a")); 40];
    pairs[1] = ("a", Some("h"));
    pairs[2] = ("b", Some("a"));
    pairs[3] = ("h", None);
    // This host is the DF of VLAN 1 and forwards it, is the DF of VLAN 5 but does not forward it, and has taken over
    // VLAN 6.
    pairs[5] = ("a", Some("h"));
    let found = compiled(&site, &leased("h", &pairs, &[1, 6]));
    let location = |last: u8| {
        let is_match = |((_, mac), _): &(&(_, IndividualMac), _)| mac.get().octets()[5] == last;
        let ((fid, _), bridge_port) = found.static_macs.iter().find(is_match)?;
        Some(match found.tables.fids[fid.index()].bridge_ports[bridge_port.index()].route {
            BridgePortRoute::Port { port, .. } => {
                found.tables.ports[usize::from(port.0)].name.to_string()
            }
            BridgePortRoute::Tunnel { peer, .. } => {
                format!("@{}", found.tables.underlay.peers[peer.index()].name)
            }
            BridgePortRoute::Retired => "retired".to_owned(),
        })
    };
    let locations: Vec<_> = (1..=6).map(location).collect();
    let expected = [Some("t1"), Some("@a"), Some("@b"), None, Some("@a"), Some("t1")];
    assert_eq!(locations, expected.map(|location| location.map(str::to_owned)));
}

#[test]
fn c6_remote_static_mac_is_reached_through_its_peer() {
    let statics = "staticMacs:\n\
        - {bridge: web, mac: '02:00:00:00:00:01', port: pa}\n\
        - {bridge: web, mac: '02:00:00:00:00:02', port: far}\n\
        - {bridge: web, mac: '02:00:00:00:00:03', port: p1}\n\
        - {bridge: db, mac: '02:00:00:00:00:04', port: pb}\n";
    let text = format!("{SITE}{statics}");
    let locations = |found: &Compiled| -> Vec<String> {
        let tables = &found.tables;
        let shown = found.static_macs.iter().map(|((fid, mac), bridge_port)| {
            let [.., last] = mac.get().octets();
            match tables.fids[fid.index()].bridge_ports[bridge_port.index()].route {
                BridgePortRoute::Port { port, .. } => {
                    format!("{last}:{}", tables.ports[usize::from(port.0)].name)
                }
                BridgePortRoute::Tunnel { peer, .. } => {
                    format!("{last}:@{}", tables.underlay.peers[peer.index()].name)
                }
                BridgePortRoute::Retired => "retired".into(),
            }
        });
        let mut shown: Vec<String> = shown.collect();
        shown.sort();
        shown
    };
    assert_eq!(locations(&site(&text)), ["1:@a", "2:@far", "3:p1", "4:@b"]);
    assert_eq!(notes(&site(&text)), [""; 0]);
    // A static MAC behind a peer that is down gives a note.
    let mut view = here();
    view.peers_down.insert(name("a"));
    let found = compiled(&topology(&text), &view);
    assert_eq!(locations(&found), ["2:@far", "3:p1", "4:@b"]);
    let [note] = &*notes(&found) else { panic!() };
    assert!(note.starts_with("staticMacs/web/02:00:00:00:00:01 is not in effect: pa"), "{note}");
    // A static MAC of a bridge that is not on this host gives no note.
    let absent = text.replace("bridge: db, host: h", "bridge: lone, host: h");
    assert_eq!(locations(&site(&absent)), ["1:@a", "2:@far", "3:p1"]);
    assert_eq!(notes(&site(&absent)), [""; 0]);
}

#[test]
fn c8_compiler_reports_missing_vni_before_leases_are_granted() {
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
