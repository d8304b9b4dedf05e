//! Tests of the compiler: host limits, stable IDs, and table size at 4094 VLANs.

mod df_roles;
mod incremental;
mod lags;
mod overlay;
mod properties;
mod transit;
mod underlay_interfaces;
mod underlay_lags;
mod vteps;

use std::assert_matches;

use bridge_model::compile::{
    BridgePortKey, BridgePortRoute, Class, CompileError, Domain, Location, Numbering, PushTags,
    Scope, TaggedClasses, compile,
};
use bridge_model::topology::Topology;
use bridge_model::types::{BridgePortId, Fid, VlanId};

use crate::support::{SITE, name, topology, view};

fn vid(raw: u16) -> VlanId {
    VlanId::new(raw).unwrap()
}

/// A site with one trunk and `count` VLANs, each linked to its own bridge with one access port.
pub(crate) fn many_vlans(count: u16) -> Topology {
    use std::fmt::Write as _;
    let mut text = "hosts: [{name: h}]\ngatewayBridges: [{name: gw}]\n\
        trunks: [{name: t, gatewayBridge: gw, host: h, interface: eth1}]\n"
        .to_owned();
    let mut list = |key: &str, item: &dyn Fn(u16) -> String| {
        writeln!(text, "{key}:").unwrap();
        for i in 1..=count {
            writeln!(text, "- {}", item(i)).unwrap();
        }
    };
    list("bridges", &|i| format!("{{name: b{i}}}"));
    list("vlanLinks", &|i| format!("{{gatewayBridge: gw, vid: {i}, bridge: b{i}}}"));
    list("accessPorts", &|i| format!("{{name: p{i}, bridge: b{i}, host: h, interface: vm{i}}}"));
    topology(&text)
}

#[test]
fn each_of_4094_vlans_gets_own_fid_with_two_bridge_ports() {
    let topology = many_vlans(4094);
    let names: Vec<String> = (1..=4094).map(|i| format!("vm{i}")).collect();
    let mut interfaces = vec!["eth1"];
    interfaces.extend(names.iter().map(String::as_str));
    let view = view(&interfaces);
    let mut numbering = Numbering::default();
    let compiled = compile(&topology, &view, &mut numbering).unwrap();
    let tables = &compiled.tables;
    // Fids are dense from 1, so the table is no larger than it has to be.
    assert_eq!(tables.fids.len(), 4095);
    assert_eq!(tables.ports.len(), 4095);
    let TaggedClasses::Trunk { classes, .. } = &tables.interfaces[0].tagged else { panic!() };
    let mut seen = std::collections::BTreeSet::new();
    for raw in 1..=4094 {
        let Class::Forward { fid, bridge_port } = classes.get(vid(raw)) else { panic!("{raw}") };
        assert!(seen.insert(*fid), "{fid} is shared");
        let table = &tables.fids[fid.index()];
        assert_eq!(table.owner, Some(name(&format!("b{raw}"))));
        assert_eq!(table.flood.len(), 2);
        let BridgePortRoute::Port { vid: on, push, .. } =
            table.bridge_ports[bridge_port.index()].route
        else {
            panic!("{raw}")
        };
        assert_eq!(on, Some(vid(raw)));
        assert_matches!(push, PushTags::One(_, pushed) if pushed == vid(raw));
    }
    // Recompiling the same site gives the same tables and retires nothing.
    let again = compile(&topology, &view, &mut numbering).unwrap();
    assert_eq!(again, compiled);
    assert!(numbering.retired().is_empty() && numbering.retired_fids().is_empty());
}

#[test]
fn failed_compile_leaves_assigned_ids_unchanged() {
    let mut numbering = Numbering::default();
    let good = topology(SITE);
    let view = view(&["eth1", "vm1", "vm2", "vm3"]);
    let before = compile(&good, &view, &mut numbering).unwrap();
    let mut bad = good.clone();
    for index in 0..8 {
        let text = format!("bridges: [{{name: x{index}, transparent: true}}]");
        bad = bad.merge(&topology(&text), bridge_model::topology::Prune::Keep);
        let mut port = bad.access_ports["p3"].clone();
        port.name = name(&format!("x{index}"));
        port.bridge = port.name.clone();
        port.binding.as_mut().unwrap().interface = name(&format!("x{index}"));
        bad.access_ports.insert(port.name.clone(), port);
    }
    let mut wide = view.clone();
    for index in 0..8 {
        wide.interfaces.extend(crate::support::view(&[&format!("x{index}")]).interfaces);
    }
    let error = compile(&bad, &wide, &mut numbering).unwrap_err();
    assert_eq!(
        error,
        CompileError::TooManyTransparentBridges { bridge: name("x7"), limit: 7 },
        "{error}"
    );
    assert_eq!(compile(&good, &view, &mut numbering).unwrap(), before);
    // Seven transparent bridges fit alongside the plain ones.
    bad.access_ports.remove("x7");
    bad.bridges.remove("x7");
    let compiled = compile(&bad, &wide, &mut numbering).unwrap();
    assert_eq!(compiled.tables.fids.len(), 65_536);
    let owners = compiled.tables.fids.iter().filter(|fid| fid.owner.is_some()).count();
    assert_eq!(owners, 2 + 7 * 4096);
}

#[test]
fn compiler_notes_report_missing_interfaces_and_ineffective_settings() {
    let mut numbering = Numbering::default();
    let notes = |text: &str, interfaces: &[&str], numbering: &mut Numbering| -> Vec<String> {
        let compiled = compile(&topology(text), &view(interfaces), numbering).unwrap();
        compiled.notes.iter().map(ToString::to_string).collect()
    };
    let waiting = notes(SITE, &["eth1", "vm1", "vm2"], &mut numbering);
    assert_eq!(
        waiting,
        [
            "accessPorts/p3: this host has no interface vm3, so the port waits",
            "bridges/web has ports here and on hosts/other, but no VNI, so it is a separate \
             network on each host; set `vni` on the bridge",
        ]
    );
    let unknown = notes("bridges: [{name: b}]", &[], &mut numbering);
    assert_eq!(unknown, ["hosts/h is not in the site, so no port is bound here"]);
    let stp = SITE.replace("{name: gw}", "{name: gw, mode: stp-transparent}").replace(
        "interface: eth1}]",
        "interface: eth1, native: 9}, {name: u, gatewayBridge: gw, host: h, interface: vm9}]",
    );
    let remarks = notes(&stp, &["eth1", "vm1", "vm2", "vm3", "vm9"], &mut numbering);
    assert_eq!(remarks.len(), 3, "{remarks:?}");
    assert!(remarks[1].contains("passes BPDUs but no data"), "{remarks:?}");
    assert!(remarks[2].contains("native VLAN 9 has no VLAN link"), "{remarks:?}");
}

#[test]
fn bridge_and_port_names_map_to_ids_and_back() {
    let mut numbering = Numbering::default();
    let view = view(&["eth1", "vm1", "vm2", "vm3"]);
    compile(&topology(SITE), &view, &mut numbering).unwrap();
    let web = Domain::Bridge(name("web"));
    let fid = numbering.fid_of_bridge(&name("web"), None).unwrap();
    assert_eq!(numbering.fid_of(&web), Some(fid));
    let port_key =
        BridgePortKey::Segment { gateway_bridge: name("gw"), vid: vid(10), inner_vid: None };
    let bridge_port = numbering.bridge_port_id(&web, &port_key).unwrap();
    let location =
        Location { owner: name("web"), port: name("t"), vid: Some(vid(10)), inner_vid: None };
    assert_eq!(numbering.locate(fid, bridge_port), Some(location));
    assert_eq!(numbering.locate(fid, BridgePortId(99)), None);
    assert_eq!(numbering.locate(Fid(99), BridgePortId(1)), None);
    assert_eq!(numbering.fid_of_bridge(&name("nobody"), None), None);
    assert_eq!(numbering.domain_of(fid), Some((&web, None)));
}

#[test]
fn retired_bridge_port_id_is_reused_only_after_release() {
    let mut numbering = Numbering::default();
    let view = view(&["eth1", "vm1", "vm2", "vm3"]);
    let site = topology(SITE);
    compile(&site, &view, &mut numbering).unwrap();
    let web = Domain::Bridge(name("web"));
    let port_key = BridgePortKey::Access(name("p1"));
    let fid = numbering.fid_of(&web).unwrap();
    let first = numbering.bridge_port_id(&web, &port_key).unwrap();
    let retired = numbering.retire(&site, &Scope::Port(name("p1")));
    assert_eq!(retired, [(fid, first)]);
    assert_eq!(numbering.retired(), retired);
    assert_eq!(numbering.locate(fid, first), None);
    compile(&site, &view, &mut numbering).unwrap();
    let second = numbering.bridge_port_id(&web, &port_key).unwrap();
    assert_ne!(first, second);
    assert!(numbering.retire(&site, &Scope::Port(name("nobody"))).is_empty());
    numbering.retire(&site, &Scope::Port(name("p1")));
    compile(&site, &view, &mut numbering).unwrap();
    let third = numbering.bridge_port_id(&web, &port_key).unwrap();
    assert!(third != first && third != second);
    // The first ID is reused once released. Releasing an ID in use has no effect.
    numbering.release(&[(fid, first), (fid, third)], &[fid]);
    numbering.retire(&site, &Scope::Port(name("p1")));
    compile(&site, &view, &mut numbering).unwrap();
    assert_eq!(numbering.bridge_port_id(&web, &port_key), Some(first));
    assert_eq!(numbering.fid_of(&web), Some(fid));
}

#[test]
fn fid_of_removed_bridge_is_reused_only_after_release() {
    let mut numbering = Numbering::default();
    let view = view(&["eth1", "vm1", "vm2", "vm3"]);
    let site = topology(SITE);
    compile(&site, &view, &mut numbering).unwrap();
    let db = Domain::Bridge(name("db"));
    let fid = numbering.fid_of(&db).unwrap();
    let renamed = topology(&SITE.replace("db", "newdb"));
    compile(&renamed, &view, &mut numbering).unwrap();
    assert_eq!(numbering.fid_of(&db), None);
    assert_eq!(numbering.retired_fids(), [fid]);
    assert_ne!(numbering.fid_of(&Domain::Bridge(name("newdb"))), Some(fid));
    numbering.release(&[], &[fid]);
    assert!(numbering.retired_fids().is_empty());
    let both = SITE.replace("{name: db}", "{name: db}, {name: newdb}");
    let both = both
        .replace("bridge: web, host: h, interface: vm2", "bridge: newdb, host: h, interface: vm2");
    let compiled = compile(&topology(&both), &view, &mut numbering).unwrap();
    assert_eq!(numbering.fid_of(&db), Some(fid));
    assert_eq!(compiled.tables.fids.len(), 4);
}

#[test]
fn port_id_is_stable_when_other_ports_change() {
    let mut numbering = Numbering::default();
    let view = view(&["eth1", "vm1", "vm2", "vm3"]);
    compile(&topology(SITE), &view, &mut numbering).unwrap();
    let before = ["p1", "p2", "p3", "t"].map(|port| numbering.port_id(&name(port)).unwrap());
    let without = SITE.replace("- {name: p1, bridge: web, host: h, interface: vm1}\n", "");
    compile(&topology(&without), &view, &mut numbering).unwrap();
    assert_eq!(numbering.port_id(&name("t")), Some(before[3]));
    let with_a = without
        .replace("accessPorts:", "accessPorts:\n- {name: a, bridge: web, host: h, interface: vm1}");
    let compiled = compile(&topology(&with_a), &view, &mut numbering).unwrap();
    assert_eq!(numbering.port_id(&name("a")), Some(before[0]), "the free number is taken");
    assert_eq!(numbering.port_id(&name("t")), Some(before[3]));
    assert_eq!(compiled.tables.ports.len(), 4);
}

#[test]
fn section_1_ports_of_other_hosts_are_not_compiled() {
    let mut numbering = Numbering::default();
    let compiled =
        compile(&topology(SITE), &view(&["eth1", "vm1", "vm2", "vm3"]), &mut numbering).unwrap();
    assert_eq!(compiled.tables.ports.len(), 4);
    assert!(numbering.port_id(&name("far")).is_none());
}
