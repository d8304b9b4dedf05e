//! Tests of compiling trunks on LAGs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bridge_model::assignment::{Arbiters, Assignment, Assignments, DfPair, DfTable, Generation};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    BridgePortRoute, Class, Compiled, HostView, Leases, Numbering, SwitchoverRole, TaggedClasses,
    compile,
};
use bridge_model::lacp::{Fallback, Mode, Rate};
use bridge_model::replicated::NodeId;
use bridge_model::topology::{Attachment, Binding, RedundancyMode, Topology, TrunkPort, VlanSet};
use bridge_model::types::InterfaceId;

use super::vid;
use crate::support::{name, topology, view};

fn site(options: &str) -> Topology {
    topology(&format!(
        "hosts: [{{name: h}}]\nbridges: [{{name: web}}]\ngatewayBridges: [{{name: gw}}]\n\
         lags: [{{name: bond0, members: [{{host: h, interface: eth2}}, {{host: h, interface: eth1}}]{options}}}]\n\
         trunks: [{{name: t, gatewayBridge: gw, lag: bond0}}]\n\
         vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}]\n"
    ))
}

fn here(is_up: bool) -> HostView {
    let lags_up = if is_up { BTreeSet::from([name("bond0")]) } else { BTreeSet::new() };
    HostView { lags_up, ..view(&["eth0", "eth1", "eth2"]) }
}

fn compiled(site: &Topology, view: &HostView) -> Compiled {
    compile(site, view, &mut Numbering::default()).unwrap()
}

#[test]
fn lag_members_classify_frames_alike_and_forward_only_if_lag_is_up() {
    for is_up in [true, false] {
        let tables = compiled(&site(""), &here(is_up)).tables;
        let class = |interface: usize| match &tables.interfaces[interface].tagged {
            TaggedClasses::Trunk { classes, .. } => classes.get(vid(10)).clone(),
            TaggedClasses::All(class) => class.clone(),
            TaggedClasses::Transparent { .. } | TaggedClasses::Payload => panic!(),
        };
        assert_eq!(class(0), Class::Drop(DropReason::PortUnbound));
        assert_eq!(class(1), class(2));
        assert_eq!(matches!(class(1), Class::Forward { .. }), is_up, "{:?}", class(1));
        let [lag] = &tables.lags[..] else { panic!("{:?}", tables.lags) };
        assert_eq!(lag.interfaces().collect::<Vec<_>>(), [InterfaceId(2), InterfaceId(1)]);
    }
}

#[test]
fn lacp_config_comes_from_site_with_host_defaults() {
    let system_id = "b4:96:91:00:00:01".parse().unwrap();
    let tables = compiled(&site(""), &HostView { system_id, ..here(true) }).tables;
    let config = &tables.lags[0].config;
    assert_eq!((config.system.priority, config.system.mac), (0x8000, system_id));
    assert_ne!(config.key, 0);
    assert_eq!(
        (config.mode, config.rate, config.min_links.to_start),
        (Mode::Active, Rate::Fast, 1)
    );
    let numbers: BTreeSet<u16> = config.members.iter().map(|member| member.port.number).collect();
    assert_eq!(numbers.len(), 2);

    let options = ", lacp: passive, rate: slow, minLinks: 2, key: 7, systemPriority: 0, \
                   systemId: \"02:00:00:00:00:07\"";
    let config = &compiled(&site(options), &here(true)).tables.lags[0].config;
    assert_eq!((config.mode, config.rate), (Mode::Passive, Rate::Slow));
    assert_eq!((config.min_links.to_start, config.min_links.to_stay, config.key), (2, 2, 7));
    assert_eq!(config.system.priority, 0);
    assert_eq!(config.system.mac.to_string(), "02:00:00:00:00:07");
}

#[test]
fn derived_lacp_key_changes_only_if_another_lag_of_the_system_has_it() {
    // The names `bond48` and `bond585` both hash to this key.
    const HASHED: u16 = 10010;
    let own_system = ", systemId: \"02:00:00:00:00:07\"";
    for (options, other_host, expected) in [
        ("", "", [HASHED, 1]),
        (", key: 7", "", [HASHED, 7]),
        (", key: 10010", "", [1, HASHED]),
        (own_system, "", [HASHED, HASHED]),
        ("", ", {host: i, interface: eth2}", [HASHED, HASHED]),
    ] {
        let site = topology(&format!(
            "hosts: [{{name: h}}, {{name: i}}]
gatewayBridges: [{{name: g1}}, {{name: g2, mode: mlag}}]
lags:
- {{name: bond48, members: [{{host: h, interface: eth1}}]}}
- {{name: bond585, members: [{{host: h, interface: eth2}}{other_host}]{options}}}
trunks:
- {{name: t1, gatewayBridge: g1, lag: bond48}}
- {{name: t2, gatewayBridge: g2, lag: bond585}}"
        ));
        let lags = compiled(&site, &here(false)).tables.lags;
        let keys: Vec<u16> = lags.iter().map(|lag| lag.config.key).collect();
        assert_eq!(keys, expected, "{options}{other_host}");
    }
}

#[test]
fn lag_is_static_or_falls_back_only_if_configured() {
    for (options, expected) in [
        ("", (Mode::Active, Fallback::Never)),
        (", fallback: true", (Mode::Active, Fallback::OneLink)),
        (", lacp: static", (Mode::Static, Fallback::Never)),
    ] {
        let config = &compiled(&site(options), &here(true)).tables.lags[0].config;
        assert_eq!((config.mode, config.fallback), expected);
    }
}

/// Leases in which VID 10 has just switched over from host `a` to this host.
fn switchover_leases() -> Leases {
    let vids: BTreeMap<_, VlanSet> = [(name("gw"), [vid(10)].into_iter().collect())].into();
    let assignment = |generation: u64, pair: DfPair| Assignment {
        generation: Generation(generation),
        arbiters: Arbiters::new([1, 2, 3].map(NodeId)).unwrap(),
        segments: [(name("gw"), DfTable::new([(vid(10), pair)]).unwrap())].into(),
        ..Assignment::default()
    };
    let [here, there] = [1, 2].map(NodeId);
    let before = assignment(1, DfPair { designated: there, backup: Some(here) });
    let now = assignment(2, DfPair { designated: here, backup: Some(there) });
    Leases {
        assignments: Arc::new(Assignments::new(now, Some(before))),
        hosts: [(here, name("h")), (there, name("a"))].into(),
        open: vids.clone(),
        switchover: vids,
        ..Leases::none()
    }
}

#[test]
fn switchover_table_lists_all_lag_members_in_lease_and_mlag_modes() {
    let view = HostView { leases: Some(switchover_leases()), ..here(true) };
    let mut site = site("");
    for mode in [RedundancyMode::Lease, RedundancyMode::Mlag] {
        site.gateway_bridges.get_mut("gw").unwrap().mode = mode;
        let tables = compiled(&site, &view).tables;
        let [table] = &tables.switchovers[..] else { panic!("{:?}", tables.switchovers) };
        assert_eq!(table.role, SwitchoverRole::NewDf);
        assert_eq!(table.interfaces, [InterfaceId(2), InterfaceId(1)]);
    }
}

#[test]
fn case_75_bpdu_from_lag_member_is_relayed_only_to_other_trunks() {
    let mut site = site("");
    site.gateway_bridges.get_mut(&name("gw")).unwrap().mode = RedundancyMode::StpTransparent;
    let other = TrunkPort {
        name: name("other"),
        attachment: Some(Attachment::Interface(Binding {
            host: name("h"),
            interface: name("eth0"),
        })),
        ..site.trunks[&name("t")].clone()
    };
    site.trunks.insert(other.name.clone(), other);
    let tables = compiled(&site, &here(true)).tables;
    let relayed = |interface: usize| -> Vec<InterfaceId> {
        tables.interfaces[interface].reserved.relay.iter().map(|to| to.interface).collect()
    };
    let bond = tables.lags[0].interfaces().next().unwrap();
    assert_eq!([0, 1, 2].map(relayed), [vec![bond], vec![InterfaceId(0)], vec![InterfaceId(0)]]);
}

#[test]
fn missing_lag_member_is_reported_and_remaining_members_are_used() {
    let view = HostView { lags_up: here(true).lags_up, ..view(&["eth1"]) };
    let compiled = compiled(&site(""), &view);
    assert_eq!(compiled.tables.lags[0].config.members.len(), 1);
    assert!(compiled.notes.iter().any(|note| note.to_string().contains("eth2")));
}

#[test]
fn removing_a_lag_member_keeps_learned_macs() {
    let mut numbering = Numbering::default();
    compile(&site(""), &here(true), &mut numbering).unwrap();
    let mut fewer = site("");
    fewer.lags.get_mut(&name("bond0")).unwrap().members.remove(0);
    compile(&fewer, &here(true), &mut numbering).unwrap();
    assert_eq!(numbering.retired(), []);
}

#[test]
fn lag_of_admin_down_trunk_is_not_compiled() {
    let mut site = site("");
    site.trunks.get_mut(&name("t")).unwrap().admin = bridge_model::topology::AdminState::Down;
    assert_eq!(compiled(&site, &here(true)).tables.lags, []);
}

/// A site with the MLAG `bond0` across hosts `h` and `i`, whose VLAN 10 is linked to bridge `web`.
const SHARED: &str = "
hosts:
- {name: h, vtep: 192.0.2.1, underlay: [{interface: eth0, addresses: [192.0.2.1/24]}]}
- {name: i, vtep: 192.0.2.2, underlay: [{interface: eth0, addresses: [192.0.2.2/24]}]}
bridges: [{name: web, vni: 7}]
gatewayBridges: [{name: gw, mode: mlag}]
lags: [{name: bond0, members: [{host: h, interface: eth1}, {host: i, interface: eth1}]}]
trunks: [{name: t, gatewayBridge: gw, lag: bond0}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
tunnelZones: [{name: z, kind: vxlan, hosts: [h, i], bfd: off}]
";

#[test]
fn mlag_hosts_share_system_id_with_distinct_port_numbers() {
    let site = topology(SHARED);
    let on = |host: &str| {
        let view = HostView { host: name(host), ..here(true) };
        compiled(&site, &view).tables.lags.remove(0)
    };
    let (h, i) = (on("h"), on("i"));
    assert!(h.is_shared && i.is_shared);
    assert_eq!((h.config.system, h.config.key), (i.config.system, i.config.key));
    assert_eq!(h.config.system.mac.octets()[0] & 3, 2, "administered locally, of one station");
    assert_ne!(h.config.members[0].port, i.config.members[0].port);
}

#[test]
fn all_mlag_hosts_forward_but_only_one_floods() {
    let site = topology(SHARED);
    let mut flooding = 0;
    for host in ["h", "i"] {
        let view = HostView { host: name(host), ..here(true) };
        let tables = compiled(&site, &view).tables;
        let TaggedClasses::Trunk { classes, .. } = &tables.interfaces[1].tagged else { panic!() };
        let Class::Forward { fid, bridge_port } = classes.get(vid(10)) else { panic!("{host}") };
        flooding += usize::from(tables.fids[fid.index()].takes_floods(*bridge_port));
    }
    assert_eq!(flooding, 1);
}

#[test]
fn host_leaving_mlag_still_receives_but_sends_via_peers() {
    let site = topology(SHARED);
    let found = |view: &HostView| {
        let tables = compiled(&site, view).tables;
        let TaggedClasses::Trunk { classes, .. } = &tables.interfaces[1].tagged else { panic!() };
        let Class::Forward { fid, bridge_port } = *classes.get(vid(10)) else {
            return None;
        };
        let segment = tables.fids[fid.index()].bridge_ports[bridge_port.index()];
        Some(matches!(segment.route, BridgePortRoute::Tunnel { .. }))
    };
    assert_eq!(found(&here(true)), Some(false));
    let lags_left = BTreeSet::from([name("bond0")]);
    // The leaving host still accepts frames, because the LACP partner may keep sending briefly.
    for is_up in [true, false] {
        let view = HostView { lags_left: lags_left.clone(), ..here(is_up) };
        assert_eq!(found(&view), Some(true), "{is_up}");
    }
    assert_eq!(found(&here(false)), None);
}
