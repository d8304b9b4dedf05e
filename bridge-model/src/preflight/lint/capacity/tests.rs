use std::fmt::Write as _;

use super::*;
use crate::compile::{HostView, InterfaceView, Link, compile};
use crate::preflight::lint::{Lint, warnings};
use crate::site::parse;
use crate::topology::{LinkKey, ObjectRef, VlanLink};
use crate::types::{MacAddr, VlanId};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn excesses(site: &Topology) -> Vec<String> {
    let over = warnings(site).into_iter().filter(|w| matches!(w.problem, Problem::OverLimit(_)));
    over.map(|warning| format!("{}: {}", warning.object, warning.problem)).collect()
}

/// Whether host `b`, with the interfaces `e0` to `e2047`, compiles the site.
fn compiles_on_b(site: &Topology, numbering: &mut Numbering) -> bool {
    let interface = |index| InterfaceView {
        name: name(&format!("e{index}")),
        mtu: 1500,
        mac: MacAddr::ZERO,
        link: Link::Up,
    };
    let view = HostView::new(name("b"), (0..HostView::INTERFACES_MAX).map(interface).collect());
    compile(site, &view, numbering).is_ok()
}

/// Asserts that the lint and the compiler agree at a limit and just above it.
#[track_caller]
fn check(site_of: impl Fn(usize) -> Topology, max: usize, message: &str) {
    let (full, over) = (site_of(max), site_of(max + 1));
    assert_eq!(excesses(&full), [""; 0]);
    assert!(compiles_on_b(&full, &mut Numbering::default()));
    assert_eq!(excesses(&over), [format!("hosts/b: it cannot run {message}")]);
    let lint = Lint::of(&full);
    assert_eq!(lint.follow(&over).warnings.about(&ObjectRef::new(Kind::Host, "b")).len(), 1);
    assert_eq!(lint.follow(&over).follow(&full), lint);
    assert!(!compiles_on_b(&over, &mut Numbering::default()));
}

fn transparent(count: usize) -> Topology {
    transparent_of(0..count)
}

fn transparent_of(numbers: std::ops::Range<usize>) -> Topology {
    let (mut bridges, mut ports) = (String::new(), String::new());
    for n in numbers {
        write!(bridges, "{{name: t{n}, transparent: true}},").unwrap();
        write!(ports, "{{name: p{n}, bridge: t{n}, host: b, interface: e{n}}},").unwrap();
    }
    let hosts = "hosts: [{name: a}, {name: b}]";
    parse("test", &format!("{hosts}\nbridges: [{bridges}]\naccessPorts: [{ports}]")).unwrap()
}

#[test]
fn transparent_bridge_limit_matches_compiler() {
    check(transparent, 7, "8 transparent bridges: a host carries at most 7");
}

#[test]
fn transit_vlan_limit_matches_compiler() {
    let site_of = |count: usize| {
        let (mut gateways, mut trunks) = (String::new(), String::new());
        for n in 0..count.div_ceil(4094) {
            let last = (count - n * 4094).min(4094);
            write!(gateways, "{{name: g{n}, mode: stp-transparent, transit: true}},").unwrap();
            let binding = format!("host: b, interface: e{n}, allowed: [1-{last}]");
            write!(trunks, "{{name: t{n}, gatewayBridge: g{n}, {binding}}},").unwrap();
        }
        let text =
            format!("hosts: [{{name: b}}]\ngatewayBridges: [{gateways}]\ntrunks: [{trunks}]");
        parse("test", &text).unwrap()
    };
    check(site_of, 36_863, "36864 bridges and transit VLANs: a host carries at most 36863");
}

#[test]
fn bridge_port_limit_matches_compiler() {
    // Besides the VLAN links that host `a` forwards, host `b` has four bridge ports: two access ports, the peer `a` and
    // an external VTEP.
    let base = "
hosts:
- {name: a, vtep: 192.0.2.1, underlay: [{interface: e9, addresses: 192.0.2.1/24}]}
- {name: b, vtep: 192.0.2.2, underlay: [{interface: e9, addresses: 192.0.2.2/24}]}
bridges: [{name: web, vni: 7}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: a, interface: e0}]
accessPorts:
- {name: p0, bridge: web, host: b, interface: e0}
- {name: p1, bridge: web, host: b, interface: e1}
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
tunnels: [{name: far, zone: dc, remote: 192.0.2.9, bridges: [web]}]
";
    let site_of = |count: usize| {
        let mut site = parse("test", base).unwrap();
        for vid in VlanId::all().take(count - 4) {
            let key = LinkKey { gateway_bridge: name("gw"), vid, inner_vid: None };
            site.vlan_links
                .insert(key.clone(), VlanLink { join: true, ..VlanLink::new(key, name("web")) });
        }
        site
    };
    let message =
        "4096 ports, VLAN links and tunnel peers in bridges/web: a host carries at most 4095";
    check(site_of, 4095, message);
}

#[test]
fn access_ports_count_towards_bridge_port_limit() {
    const PORTS: usize = 2000;
    let site_of = |count: usize| {
        let (mut ports, mut links) = (String::new(), String::new());
        for n in 1..=PORTS {
            write!(ports, "{{name: p{n}, bridge: web, host: b, interface: e{n}}},").unwrap();
        }
        for vid in 1..=count - PORTS {
            write!(links, "{{gatewayBridge: gw, vid: {vid}, bridge: web, join: true}},").unwrap();
        }
        let text = format!(
            "hosts: [{{name: b}}]\nbridges: [{{name: web}}]\ngatewayBridges: [{{name: gw}}]\n\
             trunks: [{{name: t, gatewayBridge: gw, host: b, interface: e0}}]\n\
             accessPorts: [{ports}]\nvlanLinks: [{links}]"
        );
        parse("test", &text).unwrap()
    };
    let message =
        "4096 ports, VLAN links and tunnel peers in bridges/web: a host carries at most 4095";
    check(site_of, 4095, message);
}

#[test]
fn lag_counts_towards_limit_only_while_trunk_is_up() {
    let site_with = |first: &str| {
        let (mut lags, mut trunks) = (String::new(), String::new());
        for n in 0..=HostView::LAGS_MAX {
            let admin = if n == 0 { first } else { "up" };
            let members = format!("{{host: b, interface: e{n}}}, {{host: b, interface: f{n}}}");
            write!(lags, "{{name: l{n}, members: [{members}]}},").unwrap();
            write!(trunks, "{{name: t{n}, gatewayBridge: gw, lag: l{n}, admin: {admin}}},")
                .unwrap();
        }
        let head = "hosts: [{name: b}]\ngatewayBridges: [{name: gw}]";
        parse("test", &format!("{head}\nlags: [{lags}]\ntrunks: [{trunks}]")).unwrap()
    };
    let (full, over) = (site_with("down"), site_with("up"));

    assert_eq!(excesses(&full), [""; 0]);
    assert_eq!(excesses(&over), ["hosts/b: it cannot run 257 LAGs: a host carries at most 256"]);
    let lint = Lint::of(&full);
    assert_eq!(lint.follow(&over).worsened(&lint).len(), 1);
    assert_eq!(lint.follow(&over).follow(&full), lint);
}

#[test]
fn peer_limit_counts_hosts_and_external_vteps() {
    let text = "
hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}, {name: edge, kind: vxlan, hosts: [b]}]
tunnels: [{name: far, zone: edge, remote: 192.0.2.9}]
";
    let mut site = parse("test", text).unwrap();
    let far = site.tunnels["far"].clone();
    site.tunnels.extend((2..HostView::PEERS_MAX).map(|n| (name(&format!("far{n}")), far.clone())));
    assert_eq!(excesses(&site), [""; 0]);

    site.tunnels.insert(name("last"), far);
    assert_eq!(
        excesses(&site),
        ["hosts/b: it cannot run 32768 tunnel peers: a host carries at most 32767"]
    );
}

#[test]
fn change_is_refused_only_if_it_exceeds_a_host_limit_further() {
    for (before, after, is_refused) in [(7, 8, true), (8, 9, true), (9, 9, false), (9, 8, false)] {
        let [was, is] = [before, after].map(|count| Lint::of(&transparent(count)));
        assert_eq!(!is.worsened(&was).is_empty(), is_refused, "{before} to {after}");
    }
}

#[test]
fn removed_transparent_bridges_count_towards_limit_during_change() {
    let before = transparent_of(0..4);
    for (after, fits) in [(transparent_of(4..7), true), (transparent_of(4..8), false)] {
        let mut numbering = Numbering::default();
        assert!(compiles_on_b(&before, &mut numbering));

        assert_eq!(compiles_on_b(&after, &mut numbering), fits);
        assert_eq!(Lint::of(&after).worsened(&Lint::of(&before)).is_empty(), fits);
    }
}

/// Host `b` with 1024 VLANs, each of which `tunnels` tunnels carry.
fn carried_by(tunnels: usize) -> Topology {
    let mut text = "
hosts: [{name: b, vtep: 10.0.0.1, underlay: [{interface: e9, addresses: 10.0.0.1/8}]}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [b]}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: b, interface: e0}]
vlans: [{vid: 1-1024, vni: '{vid+10000}'}]
tunnels:
"
    .to_owned();
    for n in 0..tunnels {
        let remote = format!("10.1.{}.{}", n / 200, 1 + n % 200);
        writeln!(
            text,
            "- {{name: hv{n}, zone: dc, remote: {remote}, vnis: all, bridges: [vlan1]}}"
        )
        .unwrap();
    }
    parse("test", &text).unwrap()
}

#[test]
fn bridge_ports_of_all_bridges_are_counted_before_any_is_compiled() {
    // Each bridge has its VLAN link, the tunnels and the unused number.
    let (full, over) = (carried_by(1022), carried_by(1023));

    assert_eq!(excesses(&full), [""; 0]);
    let expected = "hosts/b: it cannot run 1049600 ports, VLAN links and tunnel peers in all its \
                    bridges together: a host carries at most 1048576";
    assert_eq!(excesses(&over), [expected]);
    let lint = Lint::of(&full);
    assert_eq!(lint.follow(&over).follow(&full), lint);
    // Only an image would find this excess, if the compiler did not count.
    assert!(!compiles_on_b(&over, &mut Numbering::default()));
}
