//! Section 2 rule 6: storm control and MAC limits.

use std::time::Duration;

use crate::rules::admission::SITE;
use crate::rules::world::{Frame, World, check, frame};

fn site(port: &str, extra: &str) -> World {
    let text =
        SITE.replace(&format!("interface: {port}}}"), &format!("interface: {port}, {extra}}}"));
    assert_ne!(text, SITE);
    World::new(&text, &["eth1", "vm1", "vm2", "vm3"])
}

/// Sends a frame `count` times, and returns how often it was forwarded.
fn passed(w: &mut World, interface: &str, frame: &Frame, count: usize) -> usize {
    (0..count).filter(|_| !w.send(interface, frame).copies().is_empty()).count()
}

#[test]
fn section_2_6_each_kind_of_flooded_traffic_has_its_own_storm_limit() {
    let storm = "stormControl: {broadcast: {framesPerSecond: 10, burst: 3}, \
        multicast: {framesPerSecond: 10, burst: 2}, unknownUnicast: {framesPerSecond: 10, burst: 1}}";
    let mut w = site("vm1", storm);
    assert_eq!(passed(&mut w, "vm1", &frame("A", "*"), 10), 3);
    assert_eq!(passed(&mut w, "vm1", &frame("A", "m"), 10), 2);
    assert_eq!(passed(&mut w, "vm1", &frame("A", "X"), 10), 1);
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "drop storm_broadcast"),
            ("vm1", frame("A", "m"), "drop storm_multicast"),
            ("vm1", frame("A", "X"), "drop storm_unknown"),
            // Other ports have no limit, and known unicast is never limited.
            ("vm2", frame("B", "*"), "eth1[10] vm1[]"),
            ("vm1", frame("A", "B"), "vm2[]"),
        ],
    );
    // The bucket gains a token every 100 ms, and is capped at the burst size.
    w.wait(Duration::from_millis(99));
    check(&mut w, &[("vm1", frame("A", "*"), "drop storm_broadcast")]);
    w.wait(Duration::from_millis(1));
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("vm1", frame("A", "*"), "drop storm_broadcast"),
        ],
    );
    w.wait(Duration::from_secs(100));
    assert_eq!(passed(&mut w, "vm1", &frame("A", "*"), 10), 3);
}

#[test]
fn redundancy_5_egress_storm_limit_affects_only_its_own_port() {
    let mut w = site("vm1", "stormControl: {broadcast: {framesPerSecond: 10, burst: 2}}");
    // Ingress floods do not use the port's egress tokens.
    assert_eq!(passed(&mut w, "vm1", &frame("A", "*"), 9), 2);
    check(
        &mut w,
        &[
            ("vm2", frame("B", "*"), "eth1[10] vm1[]"),
            ("vm2", frame("B", "*"), "eth1[10] vm1[]"),
            ("vm2", frame("B", "*"), "eth1[10] !vm1:storm_egress"),
            ("vm2", frame("B", "m"), "eth1[10] vm1[]"),
            ("vm2", frame("B", "A"), "vm1[]"),
        ],
    );
    w.wait(Duration::from_millis(100));
    check(&mut w, &[("vm2", frame("B", "*"), "eth1[10] vm1[]")]);
}

#[test]
fn section_2_6_invalid_frames_use_no_storm_token_and_storm_drops_are_not_learned() {
    let mut w = site("eth1", "stormControl: {broadcast: {framesPerSecond: 1, burst: 1}}");
    check(
        &mut w,
        &[
            ("eth1", frame("S", "*").tag(99), "drop vlan_unknown"),
            ("eth1", frame("S", "*"), "drop untagged_on_trunk"),
            ("eth1", frame("*", "*").tag(10), "drop bad_source"),
            ("eth1", frame("S", "*").tag(10).cut(17), "drop malformed"),
            ("eth1", frame("S", "01:80:c2:00:00:00"), "consume bpdu"),
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
            ("eth1", frame("T", "*").tag(10), "drop storm_broadcast"),
        ],
    );
    assert_eq!(w.learned(), ["web:S@t/10"]);
}

#[test]
fn section_2_6_flood_must_pass_both_port_and_per_vlan_storm_limits() {
    let storm = "stormControl: {broadcast: {framesPerSecond: 1, burst: 3}, \
        perVlan: {broadcast: {framesPerSecond: 1, burst: 2}}}";
    let mut w = site("eth1", storm);
    assert_eq!(passed(&mut w, "eth1", &frame("S", "*").tag(10), 5), 2, "VLAN 10 is limited to 2");
    assert_eq!(passed(&mut w, "eth1", &frame("S", "*").tag(20), 5), 1, "and the port to 3");
    // The drop by the port limit did not use VLAN 20's token, and after a second the port has a token again.
    w.wait(Duration::from_secs(1));
    assert_eq!(passed(&mut w, "eth1", &frame("S", "*").tag(20), 5), 1);
}

#[test]
fn section_2_6_storm_in_one_vlan_leaves_tokens_for_the_trunks_other_vlans() {
    let mut w = site("eth1", "stormControl: {broadcast: {framesPerSecond: 10, burst: 8}}");
    let directions = [
        ("eth1", frame("S", "*").tag(10), "eth1", frame("T", "*").tag(20)),
        ("vm1", frame("A", "*"), "vm3", frame("C", "*")),
    ];
    for (noisy, storm, quiet, question) in directions {
        let mut copies = |interface, frame: &Frame| {
            w.wait(Duration::from_millis(20));
            w.send(interface, frame).copies().len()
        };
        let counts: Vec<_> = (0..150).map(|_| copies(noisy, &storm)).collect();

        assert!(counts.iter().filter(|count| **count < 2).count() > 100, "the storm is limited");
        assert_eq!([(); 2].map(|()| copies(quiet, &question)), [1, 1], "from {quiet}");
    }
}

#[test]
fn section_2_6_unknown_unicast_limit_applies_before_learning() {
    let mut w = site("vm1", "stormControl: {unknownUnicast: {framesPerSecond: 1, burst: 1}}");
    check(
        &mut w,
        &[
            ("vm1", frame("A", "X"), "eth1[10] vm2[]"),
            ("vm1", frame("B", "X"), "drop storm_unknown"),
            ("vm2", frame("C", "B"), "eth1[10] vm1[]"),
            // The limit does not keep a host from being learned by a frame to a known MAC.
            ("vm1", frame("B", "C"), "vm2[]"),
            ("vm2", frame("C", "B"), "vm1[]"),
        ],
    );
}

#[test]
fn section_2_6_mac_over_limit_follows_policy_and_is_not_learned() {
    let mut w = site("vm1", "macLimit: 2");
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("vm1", frame("B", "*"), "eth1[10] vm2[]"),
            ("vm1", frame("C", "*"), "eth1[10] vm2[]"),
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            // The MAC limit applies only to that port.
            ("vm2", frame("D", "C"), "eth1[10] vm1[]"),
        ],
    );
    assert_eq!(w.learned(), ["web:A@p1", "web:B@p1", "web:D@p2"]);
    let mut w = site("vm1", "macLimit: 1, macLimitPolicy: drop");
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("vm1", frame("C", "*"), "drop mac_limit"),
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            // A MAC cannot move to a port that is at its limit.
            ("vm2", frame("B", "*"), "eth1[10] vm1[]"),
            ("vm1", frame("B", "*"), "drop mac_limit"),
        ],
    );
    assert_eq!(w.learned(), ["web:A@p1", "web:B@p2"]);
    // Once an entry ages out, a new MAC can be learned.
    w.wait(Duration::from_secs(380));
    check(&mut w, &[("vm1", frame("C", "*"), "eth1[10] vm2[]")]);
    assert_eq!(w.learned(), ["web:C@p1"]);
}

#[test]
fn section_2_6_bridge_mac_limit_spans_ports_and_allows_moves() {
    let text = SITE.replace("{name: web}", "{name: web, macLimit: 2, macLimitPolicy: drop}");
    let mut w = World::new(&text, &["eth1", "vm1", "vm2", "vm3"]);
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
            ("vm2", frame("B", "*"), "drop mac_limit"),
            ("vm2", frame("A", "*"), "eth1[10] vm1[]"),
            ("vm3", frame("B", "*"), "eth1[20]"),
        ],
    );
    assert_eq!(w.learned(), ["db:B@p3", "web:A@p2", "web:S@t/10"]);
}

#[test]
fn section_2_6_trunk_mac_limit_spans_vids_and_excludes_statics() {
    let statics = "
staticMacs: [{bridge: web, mac: 02:00:00:00:00:51, port: t, vid: 10}]
";
    let text = SITE.replace("interface: eth1}", "interface: eth1, macLimit: 2}") + statics;
    let mut w = World::new(&text, &["eth1", "vm1", "vm2", "vm3"]);
    check(
        &mut w,
        &[
            ("eth1", frame("Q", "*").tag(10), "vm1[] vm2[]"),
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
            ("eth1", frame("S", "*").tag(20), "vm3[]"),
            ("eth1", frame("T", "*").tag(20), "vm3[]"),
            ("eth1", frame("T", "*").tag(10), "vm1[] vm2[]"),
        ],
    );
    assert_eq!(w.learned(), ["db:S@t/20", "web:S@t/10"]);
}

#[test]
fn section_2_6_stricter_mac_limit_policy_wins() {
    let text = SITE
        .replace("{name: web}", "{name: web, macLimit: 1, macLimitPolicy: drop}")
        .replace("interface: vm1}", "interface: vm1, macLimit: 1}");
    let mut w = World::new(&text, &["eth1", "vm1", "vm2", "vm3"]);
    check(
        &mut w,
        &[("vm1", frame("A", "*"), "eth1[10] vm2[]"), ("vm1", frame("B", "*"), "drop mac_limit")],
    );
}

#[test]
fn section_2_6_transparent_bridge_mac_limit_is_per_payload_vlan() {
    let text = "
hosts: [{name: h}]
bridges: [{name: raw, transparent: true, macLimit: 1}]
accessPorts:
- {name: p1, bridge: raw, host: h, interface: vm1}
- {name: p2, bridge: raw, host: h, interface: vm2}
";
    let mut w = World::new(text, &["vm1", "vm2"]);
    for vid in [1, 2] {
        for source in ["A", "B"] {
            check(&mut w, &[("vm1", frame(source, "*").tag(vid), &format!("vm2[{vid}]"))]);
        }
    }
    assert_eq!(w.learned(), ["raw(1):A@p1", "raw(2):A@p1"]);
}
