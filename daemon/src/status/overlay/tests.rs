use std::sync::Arc;

use bridge_model::compile::compile;
use bridge_model::reach::Echo;
use bridge_model::types::{MacAddr, UnderlayId};
use protocols::underlay::{BfdView, Hops, PathMtuState, PathMtuView, PathState, PeerView};
use wire::bfd::{Diagnostic, State};

use super::*;
use crate::state::protocols::Conflict;
use crate::state::testing::shared as host;

const SITE: &str = "\
hosts:
  - name: gw-a
    vtep: 192.0.2.1
    underlay: [{interface: up0, vlan: 40, addresses: [192.0.2.1/24]}]
  - {name: gw-b, vtep: 192.0.2.2, underlay: [{interface: up0, addresses: [192.0.2.2/24]}]}
bridges: [{name: web, vni: 5001}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}]
tunnels: [{name: far, zone: dc, remote: 198.51.100.9, bridges: [web]}]
accessPorts:
  - {name: a1, bridge: web, host: gw-a, interface: vm1}
  - {name: a2, bridge: web, host: gw-a, interface: vm2}
  - {name: b1, bridge: web, host: gw-b, interface: vm1}
";

const NOW: Duration = Duration::from_secs(100);

fn shared() -> Shared {
    host(SITE, &["up0", "vm1", "vm2"])
}

fn neighbor(state: NeighborState, since: u64) -> NeighborView {
    let ip = "192.0.2.2".parse().unwrap();
    let mac = (state == NeighborState::Reachable).then_some(MacAddr::new([2, 0, 0, 0, 0, 2]));
    let (since, is_silent) = (Duration::from_secs(since), state == NeighborState::Failed);
    NeighborView { link: UnderlayId(0), ip, state, mac, since, is_silent }
}

fn show(shared: &Shared, neighbors: Vec<NeighborView>) {
    shared.protocols.publish(ProtocolView { neighbors, ..ProtocolView::default() });
}

/// Returns the conditions of the overlay.
#[track_caller]
fn found(shared: &Shared) -> Vec<Condition> {
    let mut list = Vec::new();
    conditions(shared, &shared.site(), &BTreeSet::new(), NOW, &mut list);
    list
}

fn words(shared: &Shared) -> Vec<String> {
    found(shared).iter().map(|c| format!("{} {}", c.reason.word(), c.object)).collect()
}

const TOO_SMALL: &str = "PATH_MTU host";

#[test]
fn port_beside_the_underlay_is_reported_only_if_standard_packets_do_not_fit() {
    let text = SITE.replacen("interface: vm1", "interface: up0", 1);
    let mut site = SiteView::clone(&host(&text, &["up0"]).site());
    for (mtu, is_reported) in [(1549, true), (1550, false), (9000, false)] {
        site.view.interfaces[0].mtu = mtu;
        site.tables = compile(&site.topology, &site.view, &mut site.numbering).unwrap().tables;
        let mut list = Vec::new();
        path_mtus(&site, &ProtocolView::default(), &mut list);
        assert_eq!(!list.is_empty(), is_reported, "{mtu}");
    }
}

#[test]
fn port_mtu_above_tunnel_mtu_is_reported_with_both_values() {
    let shared = shared();
    show(&shared, vec![neighbor(NeighborState::Reachable, 0)]);

    let conditions = found(&shared);

    assert_eq!(words(&shared), [TOO_SMALL]);
    for part in ["a1 and 1 more", "of web carry", "1500", "1450", "1550"] {
        assert!(conditions[0].message.contains(part), "{part} in {}", conditions[0].message);
    }
}

#[test]
fn unresolved_next_hop_is_reported_after_a_grace_period() {
    let shared = shared();
    let silent = "NEIGHBOR_UNRESOLVED underlay/%up0:40/192.0.2.2";
    for (state, since, is_reported) in [
        (NeighborState::Incomplete, 98, false),
        (NeighborState::Incomplete, 97, true),
        (NeighborState::Failed, 100, true),
        (NeighborState::Reachable, 0, false),
    ] {
        show(&shared, vec![neighbor(state, since)]);
        assert_eq!(words(&shared).contains(&silent.to_owned()), is_reported, "{state:?} {since}");
    }
    show(&shared, vec![neighbor(NeighborState::Failed, 0)]);
    let message = &found(&shared)[0].message;
    assert_eq!(message, "gw-b (192.0.2.2) does not answer ARP requests on %up0:40");
}

#[test]
fn silent_vtep_is_named_unless_its_tunnel_is_set_down() {
    let silent =
        NeighborView { ip: "192.0.2.9".parse().unwrap(), ..neighbor(NeighborState::Failed, 0) };
    for (admin, is_named) in [("up", true), ("down", false)] {
        let site = SITE.replace("198.51.100.9", &format!("192.0.2.9, admin: {admin}"));
        let shared = host(&site, &["up0", "vm1", "vm2"]);
        show(&shared, vec![silent]);
        assert_eq!(found(&shared).iter().any(|one| one.message.starts_with("far (")), is_named);
    }
}

#[test]
fn unresolved_next_hop_of_a_silent_member_fails_no_other_host() {
    use crate::state::conditions::Severity::{Error, Warning};
    let shared = shared();
    show(&shared, vec![neighbor(NeighborState::Failed, 0)]);
    for (silent, expected) in [(vec![], Error), (vec!["gw-b".parse().unwrap()], Warning)] {
        shared.observed.lock().cluster.silent = silent;
        let list = crate::status::conditions(&shared, NOW);
        let hop = list.iter().find(|one| one.reason == Reason::NeighborUnresolved);
        assert_eq!(hop.map(|one| one.severity), Some(expected), "{list:?}");
    }
}

/// Returns the first condition while the BFD session with `peer` has expired.
fn expired(peer: &str, hops: Hops) -> Condition {
    let shared = host(&SITE.replace("198.51.100.9", "192.0.2.9"), &["up0", "vm1", "vm2"]);
    let mut site = SiteView::clone(&shared.site());
    site.view.peers_down.insert(peer.parse().unwrap());
    shared.set_site(Arc::new(site));
    let session = BfdView {
        state: State::Down,
        diagnostic: Diagnostic::TIME_EXPIRED,
        remote_state: State::Up,
        remote_diagnostic: Diagnostic::NONE,
        hops,
        local_discriminator: 1,
        remote_discriminator: 2,
        transmit_interval: Duration::from_secs(1),
        detection_time: None,
        ups: 1,
        last_change: Duration::ZERO,
        peer_is_up: false,
    };
    let path_mtu = PathMtuView { mtu: 1500, link_mtu: 1500, state: PathMtuState::Unknown };
    let (name, paths, echo) = (peer.parse().unwrap(), Vec::new(), Echo::None);
    let peer = PeerView { name, bfd: Some(session), path_mtu, paths, echo, lag: Duration::ZERO };
    shared.protocols.publish(ProtocolView { peers: vec![peer], ..ProtocolView::default() });
    found(&shared).remove(0)
}

#[test]
fn tunnel_down_names_the_ttl_setting_only_for_a_routed_external_vtep() {
    let named = [("far", Hops::Multi), ("far", Hops::Single), ("gw-b", Hops::Multi)]
        .map(|(peer, hops)| expired(peer, hops).message.contains("`minimum-ttl`"));
    assert_eq!(named, [true, false, false]);
}

#[test]
fn tunnel_down_condition_includes_the_bfd_diagnostic() {
    let Condition { reason, object, message, .. } = expired("gw-b", Hops::Single);

    assert_eq!((reason, object.as_str()), (Reason::TunnelDown, "hosts/gw-b"));
    assert_eq!(message, "BFD with 192.0.2.2: the detection time expired");
}

#[test]
fn silent_member_replaces_its_tunnel_and_neighbour_conditions() {
    let shared = shared();
    let peer: Name = "gw-b".parse().unwrap();
    let mut site = SiteView::clone(&shared.site());
    site.view.peers_down.insert(peer.clone());
    shared.set_site(Arc::new(site));
    show(&shared, vec![neighbor(NeighborState::Failed, 0)]);
    let of_peer = || {
        let all = crate::status::conditions(&shared, NOW).into_iter();
        let all =
            all.filter(|one| one.object.ends_with("gw-b") || one.object.ends_with("192.0.2.2"));
        all.map(|one| one.reason.word()).collect::<Vec<_>>()
    };
    assert_eq!(of_peer(), ["TUNNEL_DOWN", "NEIGHBOR_UNRESOLVED"]);

    shared.observed.lock().cluster.silent = vec![peer];

    assert_eq!(of_peer(), ["MEMBER_SILENT"]);
}

#[test]
fn address_conflict_names_the_other_mac() {
    let shared = shared();
    let conflict = Conflict {
        link: "up0".parse().unwrap(),
        address: "192.0.2.1".parse().unwrap(),
        mac: MacAddr::new([2, 0, 0, 0, 0, 9]),
        at: NOW,
    };
    shared.protocols.publish(ProtocolView { conflicts: vec![conflict], ..ProtocolView::default() });

    assert_eq!(words(&shared)[0], "ADDRESS_CONFLICT underlay/up0/192.0.2.1");
    let message = &found(&shared)[0].message;
    assert_eq!(message, "02:00:00:00:00:09 on up0 uses 192.0.2.1 as well");
}

#[test]
fn tunnel_without_a_route_is_reported() {
    let shared = shared();
    let conditions = crate::status::conditions(&shared, Duration::ZERO);
    let words: Vec<_> = conditions.iter().map(|c| (c.reason.word(), c.object.as_str())).collect();
    assert!(words.contains(&("TUNNEL_NO_ROUTE", "tunnels/far")), "{words:?}");
}

/// Returns a host whose two paths to `far` have these states and MTUs.
fn with_paths(paths: [(PathState, u16); 2]) -> Shared {
    let routes = "    routes: [{to: 0.0.0.0/0, via: [192.0.2.253, 192.0.2.254]}]\n  - {name: gw-b,";
    let shared = host(&SITE.replace("  - {name: gw-b,", routes), &["up0", "vm1", "vm2"]);
    let path = |((state, mtu), last): ((PathState, u16), u8)| PathView {
        link: UnderlayId(0),
        next_hop: [192, 0, 2, last].into(),
        state,
        since: Duration::ZERO,
        is_used: state == PathState::Up,
        failures: 0,
        mtu,
        mtu_checked: None,
    };
    let mtu = paths[0].1.min(paths[1].1);
    let peer = PeerView {
        name: "far".parse().unwrap(),
        bfd: None,
        path_mtu: PathMtuView { mtu, link_mtu: 1500, state: PathMtuState::Confirmed },
        paths: paths.into_iter().zip([253, 254]).map(path).collect(),
        echo: Echo::Answered,
        lag: Duration::ZERO,
    };
    shared.protocols.publish(ProtocolView { peers: vec![peer], ..ProtocolView::default() });
    shared
}

#[test]
fn failed_path_is_reported_with_its_link_next_hop_and_peer() {
    for state in [PathState::Lost, PathState::NextHopSilent] {
        let shared = with_paths([(PathState::Up, 1500), (state, 1500)]);
        assert_eq!(words(&shared), ["PATH_LOST underlay/%up0:40/192.0.2.254", TOO_SMALL]);
        let message = &found(&shared)[0].message;
        assert_eq!(message, "the path by 192.0.2.254 on %up0:40 does not reach far");
    }
    let recovering = with_paths([(PathState::Up, 1500), (PathState::HoldDown, 1500)]);
    assert_eq!(words(&recovering), [TOO_SMALL]);
}

#[test]
fn narrowest_path_is_reported_with_its_mtu() {
    let shared = with_paths([(PathState::Up, 1480), (PathState::Up, 1420)]);

    assert_eq!(words(&shared), [TOO_SMALL, "PATH_NARROW host"]);
    let message = &found(&shared)[1].message;
    assert!(
        message.contains("to far by 192.0.2.254 on %up0:40 carries only 1420 of 1500"),
        "{message}"
    );
}

#[test]
fn next_hop_that_misses_its_checks_is_reported_while_its_mac_is_still_known() {
    let shared = shared();
    show(&shared, vec![NeighborView { is_silent: true, ..neighbor(NeighborState::Reachable, 0) }]);

    assert_eq!(words(&shared)[0], "NEIGHBOR_UNRESOLVED underlay/%up0:40/192.0.2.2");
    assert!(
        found(&shared)[0].message.ends_with("(192.0.2.2) does not answer ARP requests on %up0:40")
    );
}
