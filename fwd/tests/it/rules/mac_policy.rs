//! Rules M1 to M4: `learning`, `floodUnknownUnicast` and `staticMacsOnly`.

use crate::rules::admission::{SITE, world};
use crate::rules::overlay::{self, vxlan, world_of};
use crate::rules::world::{World, check, frame, topology};

const P1: &str = "{name: p1";
const TRUNK: &str = "{name: t,";
const WEB: &str = "{name: web";
const STATIC: &str = "
staticMacs:
- {bridge: web, mac: 02:00:00:00:00:41, port: p1}
- {bridge: web, mac: 02:00:00:00:00:53, port: t, vid: 10}
";

/// Returns the site text with `keys` added to the object whose text begins with `object`.
fn with(site: &str, object: &str, keys: &str) -> String {
    assert_eq!(site.matches(object).count(), 1, "{object}");
    site.replace(object, &format!("{{{keys}, {}", &object[1..]))
}

fn local(site: &str) -> World {
    World::new(site, &["eth1", "vm1", "vm2", "vm3"])
}

#[test]
fn m1_a_segment_has_the_strictest_policy_of_the_trunks_that_carry_its_vid() {
    let spare = "trunks: [{name: spare, gatewayBridge: gw, allowed: [10], learning: false}, ";
    let mut w = local(&SITE.replace("trunks: [", spare));
    check(
        &mut w,
        &[
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
            ("eth1", frame("T", "*").tag(20), "vm3[]"),
        ],
    );
    assert_eq!(w.learned(), ["db:T@t/20"]);
}

#[test]
fn m1_bridge_mac_policy_applies_to_its_tunnels() {
    let from_peer = || vxlan("192.0.2.2", 5001, &frame("Q", "X"));
    for (keys, result, learned) in [
        ("learning: false", "eth1[10] vm1[] vm2[]", 0),
        ("floodUnknownUnicast: false", "drop unknown_unicast", 1),
        ("staticMacsOnly: true", "drop source_not_static", 0),
    ] {
        let mut w = world_of(&with(overlay::SITE, WEB, keys));
        check(&mut w, &[("up0", from_peer(), result)]);
        assert_eq!(w.learned().len(), learned, "{keys}");
    }
    let mut w = world_of(&with(overlay::SITE, WEB, "floodUnknownUnicast: false"));
    check(&mut w, &[("vm1", frame("A", "X"), "drop unknown_unicast")]);
}

#[test]
fn m2_a_port_that_does_not_learn_passes_frames_and_moves_no_mac() {
    let mut w = local(&with(SITE, P1, "learning: false, macLimit: 1, macLimitPolicy: drop"));
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("vm2", frame("B", "A"), "eth1[10] vm1[]"),
            ("vm1", frame("B", "*"), "eth1[10] vm2[]"),
            ("eth1", frame("S", "B").tag(10), "vm2[]"),
        ],
    );
    assert_eq!(w.learned(), ["web:B@p2", "web:S@t/10"]);
}

#[test]
fn m2_disabling_learning_flushes_only_that_port() {
    for (object, keys, left) in [
        (P1, "learning: false", &["db:C@p3", "web:S@t/10"][..]),
        (P1, "staticMacsOnly: true", &["db:C@p3", "web:S@t/10"][..]),
        (P1, "floodUnknownUnicast: false", &["db:C@p3", "web:A@p1", "web:S@t/10"][..]),
        (TRUNK, "learning: false", &["db:C@p3", "web:A@p1"][..]),
        (WEB, "learning: false", &["db:C@p3"][..]),
    ] {
        let mut w = world();
        let frames = || {
            [
                ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
                ("vm3", frame("C", "*"), "eth1[20]"),
                ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
            ]
        };
        check(&mut w, &frames());
        w.reconfigure(topology(&with(SITE, object, keys)), w.view.clone());
        assert_eq!(w.learned(), left, "{object}, {keys}");
        w.reconfigure(topology(SITE), w.view.clone());
        check(&mut w, &frames());
        assert_eq!(w.learned().len(), 3);
    }
}

#[test]
fn m3_disabling_unknown_unicast_flooding_leaves_other_traffic_alone() {
    let mut w = local(&with(SITE, P1, "floodUnknownUnicast: false"));
    check(
        &mut w,
        &[
            ("vm2", frame("B", "A"), "eth1[10]"),
            ("vm2", frame("B", "*"), "eth1[10] vm1[]"),
            ("vm2", frame("B", "01:00:5e:00:00:12"), "eth1[10] vm1[]"),
            // Unknown unicast from the port itself is still flooded.
            ("vm1", frame("A", "X"), "eth1[10] vm2[]"),
            ("vm2", frame("B", "A"), "vm1[]"),
        ],
    );
    let mut w = local(&with(SITE, TRUNK, "floodUnknownUnicast: false"));
    check(
        &mut w,
        &[("vm1", frame("A", "X"), "vm2[]"), ("vm3", frame("C", "X"), "drop unknown_unicast")],
    );
    assert_eq!(w.learned(), ["db:C@p3", "web:A@p1"]);
}

#[test]
fn m4_static_macs_only_port_drops_other_sources() {
    let site = with(&with(SITE, P1, "staticMacsOnly: true"), TRUNK, "staticMacsOnly: true");
    let mut w = local(&format!("{site}{STATIC}"));
    check(
        &mut w,
        &[
            ("vm2", frame("B", "A"), "vm1[]"),
            ("vm1", frame("A", "B"), "vm2[]"),
            ("vm1", frame("X", "*"), "drop source_not_static"),
            ("vm1", frame("B", "S"), "drop source_not_static"),
            ("vm1", frame("S", "B"), "drop static_mac_violation"),
            ("eth1", frame("S", "A").tag(10), "vm1[]"),
            ("eth1", frame("S", "*").tag(20), "drop source_not_static"),
            // Reserved destinations (section 5) are handled before the source check.
            ("eth1", frame("T", "01:80:c2:00:00:00"), "consume bpdu"),
        ],
    );
    assert_eq!(w.learned(), ["web:B@p2"]);
}
