//! Tests that the changes of a limited credential affect no frame beyond its limits.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::preflight::lint::Lint;
use bridge_model::preflight::tags::newly_exposed;
use bridge_model::replicated::{
    Action, Answer, Author, Command, Edit, LogVersion, Refusal, Replicated, Scope, WallTime,
};
use bridge_model::site;
use bridge_model::topology::{Binding, Kind, ObjectRef, Topology};
use bridge_model::types::{InterfaceId, MacAddr, Name};
use oracle::{Oracle, Outcome};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::{change, put};
use crate::support::name;

const BY_VIDS: &str = "owner=tenant gatewayBridges=gw vids=100-199";
const BY_GATEWAY: &str = "owner=tenant gatewayBridges=lab";
const SITE: &str = "
hosts: [{name: h, underlay: [{interface: up0, vlan: 9, addresses: [192.0.2.1/24]}]}]
gatewayBridges: [{name: gw}, {name: lab}]
trunks: [{name: t0, gatewayBridge: gw, host: h, interface: eth0}]
bridges: [{name: web}, {name: db, owner: finance}, {name: mine, owner: tenant}]
vlanLinks: [{gatewayBridge: gw, vid: 500, bridge: web}]
accessPorts:
- {name: web, bridge: web, host: h, interface: vm0, mirrorTo: mon0}
- {name: db, bridge: db, host: h, interface: vm1}
- {name: mine, bridge: mine, host: h, interface: vm2}";

fn forcing(terms: &str) -> Author {
    let scope = Scope::from_terms(terms.split_whitespace()).unwrap();
    Author { scope, force: true, ..Author::default() }
}

fn edits(text: &str) -> Vec<Edit> {
    site::parse_objects("test", text).unwrap().all_objects().into_iter().map(put).collect()
}

fn apply(state: &mut Replicated, who: &str, action: Action) -> bool {
    let command = Command { at: WallTime(0), author: forcing(who), request: None, action };
    !matches!(state.apply(state.revision.0 + 1, &command), Answer::Refused(_))
}

/// The state with [`SITE`] and an administrator's further objects.
fn state_with(more: &str) -> Replicated {
    let mut state = Replicated::default();
    assert!(apply(&mut state, "", change([edits(SITE), edits(more)].concat())));
    state
}

fn port(keys: &str) -> String {
    format!("accessPorts: [{{name: p, host: h, {keys}}}]\n")
}

fn trunk(keys: &str) -> String {
    format!("trunks: [{{name: t1, host: h, {keys}}}]\n")
}

fn link(gateway: &str, vid: u16, bridge: &str) -> String {
    format!("vlanLinks: [{{gatewayBridge: {gateway}, vid: {vid}, bridge: {bridge}, join: true}}]\n")
}

/// Checks the objects that the refusal names; none if the change is accepted.
#[track_caller]
fn check(more: &str, who: &str, document: &str, expected: &str) {
    let named = match state_with(more).preview(&change(edits(document)), &forcing(who)) {
        Ok(_) => String::new(),
        Err(Refusal::OutOfScope { object, .. }) => object.to_string(),
        Err(Refusal::ReachesBeyondScope { object, beyond, .. }) => format!("{object} {beyond}"),
        Err(other) => panic!("{other}"),
    };
    assert_eq!(named, expected);
}

#[test]
fn limited_credential_uses_only_free_interfaces() {
    let mine = |keys: &str| port(&format!("bridge: mine, interface: {keys}"));
    check("{}", BY_VIDS, &mine("vm3, mirrorTo: mon1"), "");
    check("{}", BY_VIDS, &mine("eth0"), "accessPorts/p gatewayBridges/gw");
    check("{}", BY_VIDS, &mine("up0"), "accessPorts/p hosts/h");
    check("{}", BY_VIDS, &mine("vm3, mirrorTo: mon0"), "accessPorts/p vlanLinks/gw/500");
    check(&mine("vm3, mirrorTo: mon0"), BY_VIDS, &mine("vm4, mirrorTo: mon0"), "");
    let lab = |on: &str| trunk(&format!("gatewayBridge: lab, interface: {on}"));
    check("{}", BY_GATEWAY, &lab("vm2"), "");
    check("{}", BY_GATEWAY, &lab("vm1"), "trunks/t1 bridges/db");
    check("{}", BY_GATEWAY, &lab("up0"), "trunks/t1 hosts/h");
    check(&link("lab", 7, "web"), BY_GATEWAY, &lab("eth1"), "trunks/t1 vlanLinks/gw/500");
}

#[test]
fn limited_credential_cannot_force_its_way_into_another_owners_bridge() {
    check("{}", BY_VIDS, &link("gw", 100, "db"), "vlanLinks/gw/100 bridges/db");
    check("{}", BY_VIDS, &port("bridge: db, interface: vm3"), "accessPorts/p bridges/db");
    check("{}", "owner=tenant kinds=bridges", "bridges: [{name: db, admin: down}]", "bridges/db");
    check(&link("gw", 100, "db"), BY_VIDS, &link("gw", 100, "mine"), "");
}

#[test]
fn limited_credential_puts_no_second_tag_into_a_native_vlan() {
    let native = trunk("gatewayBridge: gw, interface: eth1, native: 100");
    let tunnel = |vid| link("gw", vid, "mine") + "bridges: [{name: mine, dot1qTunnel: true}]";
    check(&native, BY_VIDS, &tunnel(100), "bridges/mine trunks/t1");
    check(&native, BY_VIDS, &tunnel(101), "");
    check(
        &native,
        BY_VIDS,
        &link("gw", 100, "mine, innerVid: 500"),
        "vlanLinks/gw/100.500 trunks/t1",
    );
}

#[test]
fn limited_credential_enters_a_tunnel_by_vni_only_if_it_owns_the_tunnel() {
    let tunnel = |keys: &str| {
        format!(
            "hosts: [{{name: k, vtep: 192.0.2.2}}]\ntunnelZones: [{{name: dc, kind: vxlan, hosts: [k]}}]\n\
             tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, vnis: 100-199{keys}}}]"
        )
    };
    let bridge = |vni: u32| format!("bridges: [{{name: mine, vni: {vni}}}]");
    for who in [BY_VIDS, "owner=tenant kinds=bridges"] {
        check(&tunnel(""), who, &bridge(100), "bridges/mine tunnels/hv");
        check(&tunnel(""), who, &bridge(200), "");
        check(&tunnel(", owner: tenant"), who, &bridge(100), "");
    }
}

#[test]
fn refusal_names_the_object_at_fault_and_not_its_bridge() {
    let new = |object: String| object + "bridges: [{name: new}]";
    check("{}", BY_VIDS, &new(link("gw", 200, "new")), "vlanLinks/gw/200");
    check("{}", BY_VIDS, &new(port("bridge: new, interface: up0")), "accessPorts/p hosts/h");
}

#[test]
fn log_of_version_3_keeps_what_release_0_3_accepted_and_lint_names_it() {
    let uplink = port("bridge: mine, interface: eth0");
    for (document, object, words) in [
        (link("gw", 100, "db"), "vlanLinks/gw/100", "another owner"),
        (uplink.clone(), "accessPorts/p", "different owners"),
        (uplink + "bridges: [{name: mine, transparent: true}]", "accessPorts/p", "every VLAN"),
    ] {
        let mut state = state_with("{}");
        let mut upgraded = Replicated { log_version: LogVersion::V4, ..state.clone() };
        assert!(!apply(&mut upgraded, BY_VIDS, change(edits(&document))));
        assert!(apply(&mut state, BY_VIDS, change(edits(&document))));

        let lint = Lint::of(&state.topology);
        let found = lint.warnings.iter().find(|one| one.problem.to_string().contains(words));
        assert_eq!(found.unwrap().object.to_string(), object);
    }
}

#[test]
fn transparent_port_on_a_trunk_is_refused_only_when_it_is_new() {
    let parts = [
        port("bridge: mine, interface: eth1"),
        trunk("gatewayBridge: lab, interface: eth1"),
        "bridges: [{name: mine, transparent: true}]".to_owned(),
    ];
    let all = parts.concat();
    let errors =
        |before: &str| newly_exposed(&state_with(before).topology, &state_with(&all).topology);
    for part in &parts {
        assert_eq!(errors(&all.replace(part, "")).len(), 1, "{part}");
    }
    assert_eq!(errors(&all.replace("name: p,", "name: p, admin: down,")), []);
}

const INTERFACES: &[&str] = &["eth0", "eth1", "vm0", "vm1", "vm2", "vm3", "up0"];
const VIDS: &[u16] = &[100, 101, 500];

/// An interface by its index, and the outer VID of a frame there; 0 without a tag.
type End = (usize, u16);

/// Every way that the oracle finds for a broadcast.
fn paths(site: &Topology) -> BTreeSet<(End, End)> {
    let interface =
        |it: &&str| InterfaceView { name: name(it), mtu: 1500, mac: MacAddr::ZERO, link: Link::Up };
    let view = HostView::new(name("h"), INTERFACES.iter().map(interface).collect());
    let (mut oracle, mut paths) = (Oracle::new(site.clone(), view), BTreeSet::new());
    let ends =
        (0..INTERFACES.len()).flat_map(|at| VIDS.iter().chain(&[0]).map(move |it| (at, *it)));
    for (source, (at, vid)) in (1..).zip(ends) {
        let mut frame = [[0xff; 6], [2, 0, 0, 0, 0, source]].concat();
        if vid != 0 {
            frame.extend([[0x81, 0], vid.to_be_bytes()].concat());
        }
        frame.extend([0x88, 0xb6]);
        frame.resize(80, 0);
        let outcome = oracle.frame(Duration::ZERO, InterfaceId(at.try_into().unwrap()), &frame);
        let Outcome::Sent { copies, .. } = outcome else { continue };
        paths.extend(copies.iter().map(|copy| {
            let tag = u16::from_be_bytes([copy.bytes[14], copy.bytes[15]]);
            ((at, vid), (copy.interface.index(), if copy.bytes[12] == 0x81 { tag } else { 0 }))
        }));
    }
    paths
}

/// Whether an end belongs to the underlay, to a VLAN beyond the limits, or to a port of someone else's bridge.
fn is_beyond(site: &Topology, who: &str, (at, vid): End) -> bool {
    let is_own_vlan = |gateway: &Name, vid: u16| match who {
        BY_VIDS => gateway.as_str() == "gw" && (100..200).contains(&vid),
        _ => gateway.as_str() == "lab",
    };
    let on = Binding { host: name("h"), interface: name(INTERFACES[at]) };
    if let Some(trunk) = site.trunk_on(&on) {
        let vid = trunk.native.filter(|_| vid == 0).map_or(vid, bridge_model::types::VlanId::get);
        if !is_own_vlan(&trunk.gateway_bridge, vid) || vid != 0 {
            return !is_own_vlan(&trunk.gateway_bridge, vid);
        }
    }
    let port = site.access_ports.values().find(|port| port.binding.as_ref() == Some(&on));
    INTERFACES[at] == "up0"
        || port.is_some_and(|port| {
            let mut links = site.vlan_links.values().filter(|link| link.bridge == port.bridge);
            site.owner_of(&ObjectRef::new(Kind::Bridge, &port.bridge)) == Some(&name("finance"))
                || links.any(|link| !is_own_vlan(&link.key.gateway_bridge, link.key.vid.get()))
        })
}

/// Puts or removes an object. The few names and numbers make objects meet.
fn edit() -> impl Strategy<Value = Edit> {
    let word = |words: &'static [&'static str]| select(words);
    let (bridge, gateway) = (|| word(&["web", "db", "mine", "mine"]), || word(&["gw", "lab"]));
    let bridge_keys =
        &["vni: 7", "transparent: true", "dot1qTunnel: true", "admin: down", "owner: finance"];
    let trunk_keys =
        &["admin: up", "admin: down", "allowed: [100]", "native: 100, nativeEgress: untagged"];
    let gateway_keys = &["admin: up", "admin: down", "mode: stp-transparent, transit: true"];
    let text = prop_oneof![
        2 => (bridge(), word(bridge_keys)).prop_map(|(it, keys)| format!("bridges: [{{name: {it}, {keys}}}]")),
        1 => (gateway(), word(gateway_keys))
            .prop_map(|(it, keys)| format!("gatewayBridges: [{{name: {it}, {keys}}}]")),
        4 => (gateway(), select(VIDS), bridge()).prop_map(|(of, vid, to)| link(of, vid, to)),
        2 => (gateway(), word(INTERFACES), word(trunk_keys))
            .prop_map(|(of, on, keys)| trunk(&format!("gatewayBridge: {of}, interface: {on}, {keys}"))),
        4 => (word(&["p", "q", "web", "db"]), bridge(), word(INTERFACES)).prop_map(|(it, of, on)| {
            format!("accessPorts: [{{name: {it}, bridge: {of}, host: h, interface: {on}}}]")
        }),
    ];
    (text, prop::bool::weighted(0.15)).prop_map(|(text, removes)| match edits(&text).remove(0) {
        Edit::Put(it, _) if removes => Edit::Remove { object: it.reference(), allow_missing: true },
        edit => edit,
    })
}

/// Applies the steps, some as the administrator, and judges each change of `who` by the oracle.
fn run(rules: LogVersion, who: &str, steps: Vec<(bool, Vec<Edit>)>) -> Result<(), TestCaseError> {
    let mut state = Replicated { log_version: rules, ..state_with("{}") };
    for (is_administrator, edits) in steps {
        let before = Topology::clone(&state.topology);
        apply(&mut state, if is_administrator { "" } else { who }, change(edits));
        if before == *state.topology {
            continue;
        }
        prop_assert_eq!(Lint::of(&before).follow(&state.topology), Lint::of(&state.topology));
        if is_administrator {
            continue;
        }
        let (was, is) = (paths(&before), paths(&state.topology));
        let is_beyond = |end| is_beyond(&before, who, end);
        for &(from, to) in is.difference(&was) {
            prop_assert!(!is_beyond(from) && !is_beyond(to), "new path {from:?} to {to:?}");
        }
        for &(from, to) in was.difference(&is) {
            prop_assert!(!is_beyond(from) || !is_beyond(to), "lost path {from:?} to {to:?}");
        }
    }
    Ok(())
}

#[test]
fn no_accepted_change_opens_a_path_across_the_limits_or_cuts_one_beyond_them() {
    for who in [BY_VIDS, BY_GATEWAY] {
        let search = |rules| {
            let config = ProptestConfig {
                rng_seed: RngSeed::Fixed(1),
                max_shrink_iters: 0,
                failure_persistence: None,
                ..ProptestConfig::with_cases(100)
            };
            let steps = vec((prop::bool::weighted(0.2), vec(edit(), 1..3)), 40);
            prop::test_runner::TestRunner::new(config).run(&steps, |steps| run(rules, who, steps))
        };
        search(LogVersion::V4).unwrap();
        assert!(
            search(LogVersion::V3).is_err(),
            "the search must find the holes of the older rules"
        );
    }
}
