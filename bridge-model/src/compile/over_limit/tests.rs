use std::ops::Range;

use super::*;
use crate::compile::{InterfaceView, Link};
use crate::types::MacAddr;

fn list(numbers: Range<usize>, item: &str) -> String {
    numbers.map(|number| item.replace('#', &number.to_string())).collect::<Vec<_>>().join(", ")
}

fn parse(text: &str) -> Topology {
    crate::site::parse("site.yaml", &format!("hosts: [{{name: h}}]\n{text}")).unwrap()
}

/// Bridges `b0` to `b9` with a port on `e0` to `e9`, and bridge `web` with a VLAN on `e10`.
fn site(transparent: bool) -> Topology {
    parse(&format!(
        "bridges: [{{name: web}}, {}]
accessPorts: [{}]
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t, gatewayBridge: gw, host: h, interface: e10}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}]",
        list(0..10, &format!("{{name: b#, transparent: {transparent}}}")),
        list(0..10, "{name: p#, bridge: b#, host: h, interface: e#}"),
    ))
}

fn view(interfaces: impl Iterator<Item = usize>) -> HostView {
    let interfaces = interfaces.map(|number| {
        let name = format!("e{number}").parse().unwrap();
        InterfaceView { name, mtu: 1500, mac: MacAddr::ZERO, link: Link::Up }
    });
    HostView::new("h".parse().unwrap(), interfaces.collect())
}

#[track_caller]
fn check(site: &Topology, view: &HostView, numbering: &Numbering, expected: &str) {
    assert_eq!(fit(site, view, numbering, |_| true).unwrap().to_string(), expected);
}

#[test]
fn bridges_on_last_interfaces_are_left_out_first() {
    let (site, fresh) = (site(true), Numbering::default());
    check(&site, &view(0..7), &fresh, "");
    check(&site, &view(0..8), &fresh, "bridges/b7");
    check(&site, &view((0..11).rev()), &fresh, "bridges/b0, bridges/b1, bridges/b2");
}

#[test]
fn running_bridge_is_not_displaced_by_new_one() {
    let (site, mut numbering) = (site(true), Numbering::default());
    compile(&site, &view(1..8), &mut numbering).unwrap();
    check(&site, &view(0..8), &numbering, "bridges/b0");
}

#[test]
fn bridge_with_vlan_link_is_left_out_last() {
    let (site, view) = (site(false), view(0..11));
    let with_room_for = |bridges: usize| {
        let has_room = |tables: &Tables| tables.fids.len() <= bridges + 1;
        let left_out = fit(&site, &view, &Numbering::default(), has_room).unwrap();
        (left_out.bridges.len(), left_out.has_linked_bridge(&site, &view.host))
    };
    assert_eq!([1, 0].map(with_room_for), [(10, false), (11, true)]);
    assert_eq!(fit(&site, &view, &Numbering::default(), |_| false), None);
}

#[test]
fn exceeding_lag_limit_leaves_out_one_gateway_bridge() {
    let site = parse(&format!(
        "gatewayBridges: [{}]\nlags: [{}]\ntrunks: [{}]",
        list(100..357, "{name: g#}"),
        list(100..357, "{name: l#, members: [{host: h, interface: e#}]}"),
        list(100..357, "{name: t#, gatewayBridge: g#, lag: l#}"),
    ));
    check(&site, &view(100..357), &Numbering::default(), "gatewayBridges/g356");
}

#[test]
fn search_finds_smallest_sufficient_count() {
    for (max, needed) in (0..20).flat_map(|max| (1..22).map(move |needed| (max, needed))) {
        assert_eq!(
            smallest_sufficient(max, |count| count >= needed),
            (needed <= max).then_some(needed)
        );
    }
}
