//! Rule 2.7: rate limits of VLAN links and access ports.

use std::time::Duration;

use crate::rules::admission::SITE;
use crate::rules::world::{Frame, World, check, frame};

/// Returns a host on which the object that ends in `object` has `limit`. 8 kbit/s are one byte per millisecond, and a
/// burst of 250 bytes.
fn world(object: &str, limit: &str) -> World {
    let text = SITE.replacen(&format!("{object}}}"), &format!("{object}, rateLimit: {limit}}}"), 1);
    assert_ne!(text, SITE);
    World::new(&text, &["eth1", "vm1", "vm2", "vm3"])
}

/// Returns a frame of 125 bytes, half a burst.
fn half(source: &str, destination: &str) -> Frame {
    frame(source, destination).grown(125)
}

#[test]
fn section_2_7_ingress_limit_covers_unicast_and_floods_and_its_excess_is_not_learned() {
    let mut w = world("interface: vm1", "{ingress: 8k}");
    check(
        &mut w,
        &[
            ("vm2", half("B", "*"), "eth1[10] vm1[]"),
            ("vm1", half("A", "B"), "vm2[]"),
            ("vm1", half("A", "*"), "eth1[10] vm2[]"),
            ("vm1", half("C", "B"), "drop rate_limit_ingress"),
            ("vm1", half("C", "*"), "drop rate_limit_ingress"),
            ("vm2", half("B", "A"), "vm1[]"),
        ],
    );
    assert_eq!(w.learned(), ["web:A@p1", "web:B@p2"]);
    w.wait(Duration::from_micros(999));
    check(&mut w, &[("vm1", half("A", "B"), "drop rate_limit_ingress")]);
    w.wait(Duration::from_micros(1));
    check(&mut w, &[("vm1", half("A", "B"), "vm2[]")]);
}

#[test]
fn section_2_7_egress_limit_drops_only_the_copy_for_its_own_port() {
    check(
        &mut world("interface: vm1", "{egress: 8k}"),
        &[
            ("vm1", half("A", "*"), "eth1[10] vm2[]"),
            ("vm2", half("B", "A"), "vm1[]"),
            ("vm2", half("B", "*"), "eth1[10] vm1[]"),
            ("vm2", half("B", "A"), "drop rate_limit_egress"),
            ("vm2", half("B", "*"), "eth1[10] !vm1:rate_limit_egress"),
            ("vm1", half("A", "B"), "vm2[]"),
        ],
    );
}

#[test]
fn section_2_7_limit_of_a_vlan_link_spares_other_vlans_and_control_frames() {
    check(
        &mut world("vid: 10, bridge: web", "8k"),
        &[
            // The popped tag is not charged: one byte of the burst is left.
            ("eth1", frame("S", "*").tag(10).grown(253), "vm1[] vm2[]"),
            ("eth1", frame("S", "*").tag(10).grown(1500), "vm1[] vm2[]"),
            ("eth1", frame("S", "*").tag(10), "drop rate_limit_ingress"),
            ("eth1", frame("S", "*").tag(20), "vm3[]"),
            ("eth1", frame("S", "01:80:c2:00:00:00"), "consume bpdu"),
            ("eth1", frame("S", "01:80:c2:00:00:02"), "consume slow_protocol"),
            ("vm1", frame("A", "S").grown(250), "eth1[10]"),
            ("vm1", frame("A", "S"), "drop rate_limit_egress"),
            ("vm3", frame("C", "S"), "eth1[20]"),
        ],
    );
}
