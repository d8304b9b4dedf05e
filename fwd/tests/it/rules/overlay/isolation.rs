//! Rule F13: port isolation.

use bridge_model::catalog::reason::DropReason;
use fwd::BURST;

use super::marks::marked;
use super::{sent_by, teach, world_of};
use crate::rules::source_guard::arp;
use crate::rules::world::{World, check, frame, mac, topology};

const SITE: &str = "
hosts:
- {name: h, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: [192.0.2.1/24]}]}
- {name: o2, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001, neighborSuppression: true}]
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: h, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
accessPorts:
- {name: p1, bridge: web, host: h, interface: vm1, isolated: true}
- {name: p2, bridge: web, host: h, interface: vm2, isolated: true}
- {name: p3, bridge: web, host: h, interface: vm3}
- {name: q1, bridge: web, host: o2, interface: vm1, isolated: true}
tunnelZones: [{name: dc, kind: vxlan, hosts: [h, o2], bfd: off}]
";
const FLOODED: &str = "eth1[10] vm3[] up0[]>192.0.2.2/5001";

/// Returns a host that knows A and B on isolated ports, C on another, S in the VLAN and Q on the other host.
fn world() -> World {
    let mut w = world_of(SITE);
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), FLOODED),
            ("vm2", frame("B", "X"), FLOODED),
            ("vm3", frame("C", "*"), "eth1[10] vm1[] vm2[] up0[]>192.0.2.2/5001"),
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[] vm3[] up0[]>192.0.2.2/5001"),
        ],
    );
    teach(&mut w, "192.0.2.2", 5001, "Q");
    w
}

#[test]
fn f13_isolated_ports_reach_all_but_each_other() {
    let mut w = world();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "B"), "drop port_isolated"),
            ("vm1", frame("A", "B").tag(0), "drop port_isolated"),
            ("vm1", frame("A", "C"), "vm3[]"),
            ("vm1", frame("A", "S"), "eth1[10]"),
            ("vm3", frame("C", "A"), "vm1[]"),
        ],
    );
    w.reconfigure(topology(&SITE.replace("vm2, isolated: true", "vm2")), w.view.clone());
    check(&mut w, &[("vm1", frame("A", "B"), "vm2[]")]);
}

#[test]
fn f13_holds_in_every_vlan_of_a_transparent_bridge() {
    let site = SITE.replace("neighborSuppression", "transparent").replace("vlanLinks", "# ");
    check(
        &mut world_of(&site),
        &[
            ("vm1", frame("A", "*").tag(7), "vm3[7] up0[]>192.0.2.2/5001"),
            ("up0", marked("192.0.2.2", 0x7e, &frame("Q", "A").tag(7)), "drop port_isolated"),
        ],
    );
}

#[test]
fn f13_mark_carries_isolation_between_hosts() {
    let mut w = world();
    for (interface, sent, mark) in [
        ("vm1", frame("A", "Q"), 0x7e),
        ("vm1", frame("A", "*"), 0xfe),
        ("vm3", frame("C", "Q"), 0),
    ] {
        let outcome = w.send(interface, &sent);
        assert_eq!(sent_by(&w, "up0", &outcome)[0][14 + 20 + 8 + 7], mark);
    }
    for mark in [0x7e, 0xfe, 0x7d] {
        let to = |destination| marked("192.0.2.2", mark, &frame("Q", destination));
        check(
            &mut w,
            &[
                ("up0", to("A"), "drop port_isolated"),
                ("up0", to("S"), "eth1[10]"),
                ("up0", to("X"), "eth1[10] vm3[]"),
            ],
        );
    }
    check(&mut w, &[("up0", marked("192.0.2.2", 0, &frame("Q", "A")), "vm1[]")]);
}

#[test]
fn f13_holds_in_a_burst_to_several_ports() {
    let mut w = world();
    let remote = |mark| ["B", "C"].map(|to| marked("192.0.2.2", mark, &frame("Q", to)));
    for (interface, frames) in
        [("vm1", ["B", "C"].map(|to| frame("A", to))), ("up0", remote(0x7e)), ("up0", remote(0x7d))]
    {
        let burst: Vec<&[u8]> =
            frames.iter().map(|frame| &frame.bytes[..]).cycle().take(BURST).collect();
        let interface = w.interface(interface);
        let seen = w.pair.bench.burst(w.pair.now, interface, &burst);
        assert_eq!(seen.dropped, [DropReason::PortIsolated; BURST / 2]);
        assert!(seen.sent.iter().all(|(to, _)| *to == w.interface("vm3")));
    }
}

#[test]
fn s3_isolated_port_gets_no_answer_for_an_owner_that_may_be_isolated() {
    let mut w = world();
    for (owner, expected) in [("B", FLOODED), ("Q", FLOODED), ("S", "answer vm1")] {
        w.pair.set_known("web", "10.0.0.9", Some((mac(owner), false)));
        check(
            &mut w,
            &[
                ("vm1", arp("A", "10.0.0.1", "10.0.0.9").grown(60), expected),
                ("vm3", arp("C", "10.0.0.3", "10.0.0.9"), "answer vm3"),
            ],
        );
    }
}
