//! The port for which a drop is counted: where the frame arrived, unless its way out refuses it.

use crate::rules::overlay::{SITE, teach, vxlan, world, world_of};
use crate::rules::world::{Frame, World, frame};

#[track_caller]
fn check(world: &mut World, steps: &[(&str, Frame, &str)]) {
    for (interface, frame, expected) in steps {
        world.send(interface, frame);
        assert_eq!(world.charged(), *expected, "on {interface}: {:02x?}", frame.bytes);
    }
}

#[test]
fn drop_on_arrival_is_counted_for_the_ingress_port() {
    check(
        &mut world(),
        &[
            ("eth1", frame("S", "*").tag(11), "t:vlan_unknown"),
            ("eth1", frame("S", "*").tag(4095), "t:vlan_reserved"),
            ("eth1", frame("S", "*"), "t:untagged_on_trunk"),
            ("eth1", frame("m", "*").tag(10), "t:bad_source"),
            ("eth1", frame("S", "01:80:c2:00:00:00").tag(10), "t:bpdu_tagged"),
            ("eth1", frame("S", "01:00:0c:cc:cc:cc"), "t:reserved"),
            ("eth1", frame("S", "*").tag(10), ""),
            ("eth1", frame("T", "S").tag(10), "t:hairpin"),
            ("vm1", frame("A", "*").tag(10), "p1:tagged_on_access"),
            ("vm1", frame("A", "01:80:c2:00:00:00"), "p1:bpdu_on_access"),
            ("vm1", frame("A", "01:80:c2:00:00:0e"), "p1:reserved"),
        ],
    );
}

#[test]
fn drop_is_counted_for_the_link_until_the_frame_is_out_of_its_tunnel_and_then_for_the_peer() {
    let mut w = world();
    teach(&mut w, "192.0.2.9", 5001, "L");
    let from_peer = |inner: Frame| vxlan("192.0.2.2", 5001, &inner);
    check(
        &mut w,
        &[
            ("up0", frame("S", "X"), "%up0:not_for_us"),
            ("up0", from_peer(frame("B", "*")).cut(60), "%up0:tunnel_bad_header"),
            ("up0", vxlan("192.0.2.77", 5001, &frame("B", "*")), "%up0:vtep_unknown"),
            ("up0", vxlan("192.0.2.2", 77, &frame("B", "*")), "%up0:vni_unknown"),
            ("up0", from_peer(frame("B", "*").cut(13)), "@o2:malformed"),
            ("up0", from_peer(frame("B", "*").tag(7)), "@o2:tunnel_tagged"),
            ("up0", from_peer(frame("B", "01:80:c2:00:00:00")), "@o2:bpdu_on_access"),
            ("up0", from_peer(frame("B", "L")), "@o2:split_horizon"),
            ("up0", vxlan("192.0.2.9", 5001, &frame("M", "L")), "@leaf:hairpin"),
        ],
    );
}

#[test]
fn refused_unicast_is_counted_for_the_egress_port() {
    let mut w = world_of(
        &SITE.replace("h, interface: vm2}", "h, interface: vm2, rateLimit: {egress: 1k}}"),
    );
    teach(&mut w, "192.0.2.2", 5001, "B");
    check(
        &mut w,
        &[
            ("vm1", frame("A", "B"), ""),
            ("vm2", frame("C", "B"), ""),
            ("eth1", frame("S", "A").tag(10).grown(1519), "p1:mtu_exceeded"),
            ("vm1", frame("A", "B").grown(1465), "@o2:mtu_exceeded"),
            ("vm1", frame("A", "C").grown(1514), "p2:rate_limit_egress"),
        ],
    );
}
