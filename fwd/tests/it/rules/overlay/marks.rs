//! Tests of the mark beside the VNI, which names the segment that a frame came from (rules F6 and F8).

use bridge_model::compile::Link;
use bridge_model::election::forwarder;
use bridge_model::types::VlanId;

use super::{gre, sent_by, vxlan, world_of};
use crate::rules::world::{Frame, World, check, frame, mac, name};

/// VLANs 10 and 20 are both linked to `web`. `h` and `o2` each have a trunk, whose allowed VIDs the tests fill in.
const SITE: &str = "
hosts:
- {name: h, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: [192.0.2.1/24]}]}
- {name: o2, vtep: 192.0.2.2}
- {name: o3, vtep: 192.0.2.3}
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: gw}]
trunks:
- {name: t, gatewayBridge: gw, host: h, interface: eth1, allowed: [OURS]}
- {name: u, gatewayBridge: gw, host: o2, interface: eth1, allowed: [OTHERS]}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: web, join: true}
- {gatewayBridge: gw, vid: 20, bridge: web, join: true}
accessPorts:
- {name: p1, bridge: web, host: h, interface: vm1}
- {name: p3, bridge: web, host: o3, interface: vm1}
tunnelZones: [{name: dc, kind: vxlan, hosts: [h, o2, o3], bfd: off}]
tunnels: [{name: leaf, zone: dc, remote: 192.0.2.9, bridges: [web]}]
";

fn site(here: &str, there: &str) -> World {
    world_of(&SITE.replace("OURS", here).replace("OTHERS", there))
}

/// A tunnelled frame from a host, with a segment mark.
pub(crate) fn marked(from: &str, segment: u8, inner: &Frame) -> Frame {
    let mut frame = vxlan(from, 5001, inner);
    // The mark is the last byte of the VXLAN header, after the Ethernet (14 bytes), IPv4 (20) and UDP (8) headers.
    frame.bytes[14 + 20 + 8 + 7] = segment;
    frame
}

#[test]
fn segment_mark_is_sent_to_hosts_but_not_external_vteps() {
    let mut w = site("10, 20", "30");
    let marks = |w: &mut World, interface: &str, frame: &Frame| -> Vec<(u8, u8)> {
        let outcome = w.send(interface, frame);
        let copies = sent_by(w, "up0", &outcome);
        copies.iter().map(|copy| (copy[14 + 19], copy[14 + 20 + 8 + 7])).collect()
    };
    assert_eq!(marks(&mut w, "eth1", &frame("S", "*").tag(10)), [(3, 0x81), (9, 0)]);
    assert_eq!(marks(&mut w, "eth1", &frame("T", "*").tag(20)), [(3, 0x82), (9, 0)]);
    assert_eq!(marks(&mut w, "vm1", &frame("A", "*")), [(3, 0x80), (9, 0)]);
    // Known unicast does not have the flooded bit.
    check(&mut w, &[("up0", vxlan("192.0.2.3", 5001, &frame("C", "A")), "vm1[]")]);
    assert_eq!(marks(&mut w, "eth1", &frame("T", "C").tag(20)), [(3, 2)]);
}

#[test]
fn f8_marked_frame_never_returns_to_its_segment() {
    let mut w = site("10, 20", "30");
    // Simulates a frame in flight during a takeover: the sender marked it while it still forwarded VLAN 10.
    check(&mut w, &[("up0", marked("192.0.2.3", 1, &frame("S", "*")), "eth1[20] vm1[]")]);
    assert_eq!(w.learned(), ["web:S@t/10"], "by our trunk, as it is ours now");
    check(
        &mut w,
        &[
            ("vm1", frame("A", "S"), "eth1[10]"),
            ("up0", marked("192.0.2.3", 1, &frame("T", "S")), "drop hairpin"),
            ("up0", marked("192.0.2.3", 2, &frame("U", "S")), "eth1[10]"),
            // Split horizon between tunnels still applies.
            ("up0", marked("192.0.2.3", 1, &frame("T", "A")), "vm1[]"),
            ("up0", vxlan("192.0.2.9", 5001, &frame("L", "*")), "eth1[10] eth1[20] vm1[]"),
            ("up0", marked("192.0.2.3", 1, &frame("T", "L")), "drop split_horizon"),
            // The mark is ignored from an external VTEP, or if no VLAN link has that ID.
            ("up0", marked("192.0.2.9", 1, &frame("L", "*")), "eth1[10] eth1[20] vm1[]"),
            ("up0", marked("192.0.2.3", 9, &frame("B", "*")), "eth1[10] eth1[20] vm1[]"),
        ],
    );
}

#[test]
fn m1_policy_of_a_remote_trunk_applies_here_except_in_mode_stp_transparent() {
    let site = SITE.replace("OURS", "30").replace("[OTHERS]", "[10, 20], staticMacsOnly: true");
    for (mode, result) in [("lease", "drop source_not_static"), ("stp-transparent", "vm1[]")] {
        let mut w = world_of(&site.replace("{name: gw}", &format!("{{name: gw, mode: {mode}}}")));
        check(&mut w, &[("up0", marked("192.0.2.2", 1, &frame("S", "*")), result)]);
    }
}

#[test]
fn marked_frame_moves_no_mac_to_a_trunk_at_its_limit() {
    let mut w = world_of(&SITE.replace("[OURS]", "[10, 20], macLimit: 1").replace("OTHERS", "30"));
    w.send("eth1", &frame("S", "*").tag(10));
    w.send("vm1", &frame("A", "*"));
    check(&mut w, &[("up0", marked("192.0.2.3", 1, &frame("A", "*")), "eth1[20] vm1[]")]);
    check(&mut w, &[("eth1", frame("S", "A").tag(10), "vm1[]")]);
}

#[test]
fn segment_is_one_bridge_port_whichever_host_forwards_it() {
    let mut w = site("20", "10");
    check(&mut w, &[("up0", marked("192.0.2.2", 1, &frame("S", "*")), "eth1[20] vm1[]")]);
    assert_eq!(w.learned(), ["web:S@@o2"]);
    check(
        &mut w,
        &[
            ("vm1", frame("A", "S"), "up0[]>192.0.2.2/5001"),
            ("eth1", frame("T", "S").tag(20), "up0[]>192.0.2.2/5001"),
            // Each host gets one copy, and the remote segment gets no extra copy.
            (
                "vm1",
                frame("A", "*"),
                "eth1[20] up0[]>192.0.2.2/5001 up0[]>192.0.2.3/5001 up0[]>192.0.2.9/5001",
            ),
        ],
    );
    // A new DF is learned from its marked frames before the takeover is announced.
    check(
        &mut w,
        &[
            ("up0", marked("192.0.2.3", 1, &frame("S", "*")), "eth1[20] vm1[]"),
            ("vm1", frame("A", "S"), "up0[]>192.0.2.3/5001"),
            ("up0", marked("192.0.2.2", 1, &frame("S", "*")), "eth1[20] vm1[]"),
        ],
    );
    // Once this host forwards the segment, its MACs move to the local trunk.
    let view = w.view.clone();
    let site = SITE.replace("OURS", "10, 20").replace("OTHERS", "30");
    w.reconfigure(crate::rules::world::topology(&site), view);
    assert_eq!(w.learned(), ["web:A@p1", "web:S@t/10", "web:T@t/20"]);
    check(&mut w, &[("vm1", frame("A", "S"), "eth1[10]")]);
}

#[test]
fn gre_carries_segment_mark_in_top_byte_of_key() {
    let text = SITE.replace("OURS", "10, 20").replace("OTHERS", "30");
    let mut w = world_of(&text.replace("kind: vxlan", "kind: gre"));
    check(&mut w, &[("up0", gre("192.0.2.3", 0x0200_1389, &frame("S", "*")), "eth1[10] vm1[]")]);
    let outcome = w.send("eth1", &frame("S", "*").tag(20));
    let keys = sent_by(&w, "up0", &outcome);
    let keys: Vec<&[u8]> = keys.iter().map(|copy| &copy[14 + 20 + 4..14 + 20 + 8]).collect();
    assert_eq!(keys, [&[0x82, 0, 0x13, 0x89][..], &[0, 0, 0x13, 0x89][..]]);
}

#[test]
fn case_66_host_with_standby_or_failed_trunk_redirects_unicast_once() {
    // Pick a name for the trunk of `o2` that wins the election for VLAN 10, so that the local trunk stands by.
    let names = ('a'..='z').filter(|letter| *letter != 't').map(|letter| name(&letter.to_string()));
    let vid = VlanId::new(10).unwrap();
    let mut names = names.filter(|theirs| forwarder(vid, [&name("t"), theirs]) == Some(theirs));
    let text = SITE.replace("name: u,", &format!("name: {},", names.next().unwrap()));
    let mut w = world_of(&text.replace("OURS", "10").replace("OTHERS", "10"));
    w.send("up0", &marked("192.0.2.2", 1, &frame("S", "*")));
    let to = |source| frame(source, "S");
    for link in [Link::Up, Link::Down] {
        let (topology, mut view) = (w.topology.clone(), w.view.clone());
        view.interfaces[w.interface("eth1").index()].link = link;
        w.reconfigure(topology, view);
        let outcome = w.send("up0", &vxlan("192.0.2.3", 5001, &to("C")));
        let [copy] = &sent_by(&w, "up0", &outcome)[..] else { panic!("{link:?}: {outcome:?}") };
        assert_eq!((copy[14 + 19], copy[14 + 20 + 8 + 7]), (2, 0x7f));
        assert_eq!(copy[50..], to("C").bytes);
    }
    check(
        &mut w,
        &[
            ("up0", marked("192.0.2.3", 0x7f, &to("C")), "drop split_horizon"),
            ("up0", marked("192.0.2.3", 9, &to("C")), "drop split_horizon"),
            // A frame that was or may have been flooded is not redirected, because `o2` has received its own copy.
            ("up0", vxlan("192.0.2.9", 5001, &to("L")), "drop split_horizon"),
            ("up0", marked("192.0.2.3", 0x80, &to("C")), "drop split_horizon"),
            ("up0", vxlan("192.0.2.2", 5001, &to("B")), "drop split_horizon"),
            ("up0", vxlan("192.0.2.3", 5001, &frame("C", "L")), "drop split_horizon"),
        ],
    );
}

#[test]
fn redirected_frame_source_is_not_learned() {
    let mut w = site("10, 20", "30");
    w.send("eth1", &frame("S", "*").tag(10));
    w.send("up0", &vxlan("192.0.2.9", 5001, &frame("L", "*")));
    for source in ["L", "C"] {
        check(&mut w, &[("up0", marked("192.0.2.3", 0x7f, &frame(source, "S")), "eth1[10]")]);
    }
    assert_eq!(w.learned(), ["web:L@@leaf", "web:S@t/10"]);
}

#[test]
fn announcement_that_returns_on_a_trunk_moves_no_mac_there() {
    let mut w = site("10, 20", "30");
    w.send("vm1", &frame("A", "*"));
    w.send("up0", &vxlan("192.0.2.9", 5001, &frame("L", "*")));
    w.send("eth1", &frame("S", "*").tag(20));
    let announcement = |source| Frame { bytes: wire::rarp::announcement(mac(source)).to_vec() };
    for vm in ["A", "L"] {
        check(&mut w, &[("eth1", announcement(vm).tag(10), "drop announcement_stale")]);
    }
    // Another site's gateway announces its own MACs, and a hypervisor's frame has no signature.
    for moved in [announcement("S"), announcement("N"), announcement("L").cut(42).grown(60)] {
        w.send("eth1", &moved.tag(10));
    }
    assert_eq!(w.learned(), ["web:A@p1", "web:L@t/10", "web:N@t/10", "web:S@t/10"]);
}

#[test]
fn tentative_announcement_passes_unless_its_mac_is_known_elsewhere() {
    let mut w = site("10, 20", "30");
    w.send("eth1", &frame("S", "*").tag(10));
    w.send("up0", &vxlan("192.0.2.9", 5001, &frame("L", "*")));
    let tentative = |source| marked("192.0.2.3", 0x7f, &frame(source, "*"));
    for moved in ["S", "L"] {
        check(&mut w, &[("up0", tentative(moved), "drop announcement_stale")]);
    }
    for _ in 0..2 {
        let outcome = w.send("up0", &tentative("C"));
        assert!(!sent_by(&w, "eth1", &outcome).is_empty(), "{outcome:?}");
    }
    assert_eq!(w.learned(), ["web:C@@o3", "web:L@@leaf", "web:S@t/10"]);
}
