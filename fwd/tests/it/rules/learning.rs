//! Tests of section 4: learning, MAC moves, static entries, ageing and flushes.

use std::time::Duration;

use bridge_model::compile::{Link, Numbering, Scope};
use bridge_model::types::VlanId;

use crate::bench::compiled;
use crate::rules::admission::{SITE, world};
use crate::rules::forwarding::two_trunks;
use crate::rules::world::{World, check, frame, name, topology};

#[test]
fn section_4_classified_frame_is_learned_even_if_dropped_later() {
    let mut w = world();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "A"), "drop hairpin"),
            ("vm3", frame("C", "X"), "eth1[20]"),
            ("vm1", frame("B", "*").tag(10), "drop tagged_on_access"),
            ("eth1", frame("S", "01:80:c2:00:00:00"), "consume bpdu"),
        ],
    );
    assert_eq!(w.learned(), ["db:C@p3", "web:A@p1"]);
}

#[test]
fn section_4_mac_move_takes_effect_on_next_frame() {
    let mut w = world();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("vm2", frame("B", "A"), "vm1[]"),
            ("eth1", frame("A", "*").tag(10), "vm1[] vm2[]"),
            ("vm2", frame("B", "A"), "eth1[10]"),
            ("vm1", frame("A", "B"), "vm2[]"),
            ("eth1", frame("S", "A").tag(10), "vm1[]"),
        ],
    );
    assert_eq!(w.learned(), ["web:A@p1", "web:B@p2", "web:S@t/10"]);
}

#[test]
fn section_4_one_mac_table_serves_transit_and_bridge_lookups() {
    // Item 62 of the two seed texts: Bridge2 (VLAN 10) and Bridge1 each hold Server1's MAC in their own table, and
    // Sluice's single table must give the same result. A frame from trunk to trunk tests the transit look-up, and a
    // frame from a VM tests the bridge look-up.
    let mut w = two_trunks("mode: stp-transparent, transit: true");
    check(
        &mut w,
        &[
            ("vm1", frame("A", "B"), "eth1[10] eth2[s10] eth3[10] vm2[]"),
            ("eth1", frame("S", "A").tag(10), "vm1[]"),
            ("eth2", frame("T", "S").stag(10), "eth1[10]"),
            ("vm2", frame("B", "S"), "eth1[10]"),
        ],
    );
}

#[test]
fn section_4_idle_entry_expires_after_ageing_time() {
    let text = SITE
        .replace("{name: web}", "{name: web, ageing: 10s}")
        .replace("{name: db}", "{name: db, ageing: 40s}");
    let mut w = World::new(&text, &["eth1", "vm1", "vm2", "vm3"]);
    check(
        &mut w,
        &[("vm1", frame("A", "*"), "eth1[10] vm2[]"), ("vm3", frame("C", "*"), "eth1[20]")],
    );
    w.wait(Duration::from_secs(10));
    check(&mut w, &[("vm2", frame("B", "A"), "vm1[]")]);
    // The pipeline ages in steps, and takes about a fifth longer.
    w.wait(Duration::from_secs(3));
    check(&mut w, &[("vm2", frame("B", "A"), "eth1[10] vm1[]")]);
    // An entry is refreshed only by frames from its MAC, not by frames to it.
    check(&mut w, &[("vm1", frame("A", "X"), "eth1[10] vm2[]")]);
    w.wait(Duration::from_secs(9));
    check(&mut w, &[("vm1", frame("A", "B"), "vm2[]"), ("vm2", frame("B", "A"), "vm1[]")]);
    w.wait(Duration::from_secs(9));
    check(&mut w, &[("vm2", frame("B", "A"), "vm1[]")]);
    assert_eq!(w.learned(), ["db:C@p3", "web:A@p1", "web:B@p2"]);
    w.wait(Duration::from_secs(20));
    assert!(w.learned().is_empty());
}

const STATIC: &str = "
staticMacs:
- {bridge: web, mac: 02:00:00:00:00:41, port: p1}
- {bridge: web, mac: 02:00:00:00:00:53, port: t, vid: 10}
";

#[test]
fn section_4_static_mac_overrides_learning() {
    let mut w = World::new(&format!("{SITE}{STATIC}"), &["eth1", "vm1", "vm2", "vm3"]);
    check(
        &mut w,
        &[
            // Static MACs are known without being learned.
            ("vm2", frame("B", "A"), "vm1[]"),
            ("vm2", frame("B", "S"), "eth1[10]"),
            ("vm2", frame("A", "B"), "drop static_mac_violation"),
            ("vm2", frame("A", "*"), "drop static_mac_violation"),
            ("eth1", frame("A", "B").tag(10), "drop static_mac_violation"),
            ("vm1", frame("S", "B"), "drop static_mac_violation"),
            ("vm1", frame("A", "B"), "vm2[]"),
            ("eth1", frame("S", "A").tag(10), "vm1[]"),
            // A is not static in the other bridge.
            ("vm3", frame("A", "*"), "eth1[20]"),
            ("vm1", frame("C", "A"), "drop hairpin"),
        ],
    );
    assert_eq!(w.learned(), ["db:A@p3", "web:B@p2", "web:C@p1"]);
    // A static entry does not age, and replaces an entry learned earlier.
    w.wait(Duration::from_secs(400));
    check(&mut w, &[("vm2", frame("B", "A"), "vm1[]")]);
    let mut w = world();
    check(&mut w, &[("vm2", frame("A", "*"), "eth1[10] vm1[]")]);
    w.reconfigure(topology(&format!("{SITE}{STATIC}")), w.view.clone());
    check(
        &mut w,
        &[("vm2", frame("B", "A"), "vm1[]"), ("vm2", frame("A", "*"), "drop static_mac_violation")],
    );
}

#[test]
fn section_4_static_mac_is_inactive_while_its_port_is_down() {
    let mut w = World::new(&format!("{SITE}{STATIC}"), &["eth1", "vm1", "vm2", "vm3"]);
    let mut view = w.view.clone();
    view.interfaces[1].link = Link::Down;
    w.reconfigure(w.topology.clone(), view);
    let notes = compiled(&w.topology, &w.view, &mut Numbering::default()).notes;
    let notes: Vec<String> = notes.iter().map(ToString::to_string).collect();
    assert!(
        notes[0].contains("staticMacs/web/02:00:00:00:00:41 is not in effect: p1"),
        "{notes:?}"
    );
    check(&mut w, &[("vm2", frame("B", "A"), "eth1[10]")]);
}

#[test]
fn section_4_macs_are_flushed_on_link_port_binding_or_vlan_loss() {
    let fresh = || {
        let mut w = two_trunks("mode: stp-transparent");
        check(
            &mut w,
            &[
                ("vm1", frame("A", "*"), "eth1[10] eth2[s10] eth3[10] vm2[]"),
                ("vm2", frame("B", "*"), "eth1[10] eth2[s10] eth3[10] vm1[]"),
                ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
                ("eth2", frame("T", "*").stag(20), "drop split_horizon"),
            ],
        );
        assert_eq!(w.learned(), ["db:T@t2/20", "web:A@p1", "web:B@p2", "web:S@t1/10"]);
        w
    };
    let mut w = fresh();
    let mut view = w.view.clone();
    view.interfaces[0].link = Link::Down;
    let up = w.view.clone();
    w.reconfigure(w.topology.clone(), view);
    assert_eq!(w.learned(), ["db:T@t2/20", "web:A@p1", "web:B@p2"], "link down");
    w.reconfigure(w.topology.clone(), up);
    assert_eq!(w.learned(), ["db:T@t2/20", "web:A@p1", "web:B@p2"], "and not back with the link");
    check(&mut w, &[("vm1", frame("A", "S"), "eth1[10] eth2[s10] eth3[10] vm2[]")]);

    let cases: [(&str, &str, &str, &[&str]); 6] = [
        (
            "port down",
            "interface: vm1}",
            "interface: vm1, admin: down}",
            &["db:T@t2/20", "web:B@p2", "web:S@t1/10"],
        ),
        (
            "binding moved",
            "interface: vm1}",
            "interface: spare}",
            &["db:T@t2/20", "web:B@p2", "web:S@t1/10"],
        ),
        (
            "binding lost",
            "host: h, interface: vm1}",
            "}",
            &["db:T@t2/20", "web:B@p2", "web:S@t1/10"],
        ),
        (
            "VLAN no longer allowed",
            "interface: eth1}",
            "interface: eth1, allowed: [20]}",
            &["db:T@t2/20", "web:A@p1", "web:B@p2"],
        ),
        (
            "gateway bridge down",
            "{name: gw, ",
            "{name: gw, admin: down, ",
            &["web:A@p1", "web:B@p2"],
        ),
        (
            "VLAN moved to another bridge",
            "vid: 10, bridge: web",
            "vid: 11, bridge: web",
            &["db:T@t2/20", "web:A@p1", "web:B@p2"],
        ),
    ];
    for (what, old, new, left) in cases {
        let mut w = fresh();
        // Serialise the site of `two_trunks`, to edit it as text.
        let text = bridge_model::site::to_yaml(&w.topology);
        let changed = text.replacen(old, new, 1).replace(", }", "}");
        assert_ne!(changed, text, "{what}: {text}");
        let mut view = w.view.clone();
        view.interfaces.push(crate::rules::world::view(&["spare"]).interfaces.remove(0));
        w.reconfigure(topology(&changed), view);
        assert_eq!(w.learned(), left, "{what}");
    }
}

#[test]
fn section_4_unrelated_change_keeps_learned_macs() {
    let mut w = world();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "eth1[10] vm2[]"),
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
        ],
    );
    // Adding a second VLAN at run time loses nothing in the first.
    let more = SITE.replace("vlanLinks:", "vlanLinks:\n- {gatewayBridge: gw, vid: 5, bridge: new}");
    let more = more.replace("{name: db}", "{name: db}, {name: new}");
    w.reconfigure(topology(&more), w.view.clone());
    check(&mut w, &[("vm2", frame("B", "A"), "vm1[]"), ("vm2", frame("B", "S"), "eth1[10]")]);
    let without_p3 = more.replace("- {name: p3, bridge: db, host: h, interface: vm3}\n", "");
    w.reconfigure(topology(&without_p3), w.view.clone());
    check(&mut w, &[("eth1", frame("S", "A").tag(10), "vm1[]")]);
}

#[test]
fn section_5_flush_removes_only_macs_in_scope() {
    let vid = |raw| VlanId::new(raw).ok();
    let gw = |vid| Scope::GatewayBridge { name: name("gw"), vid };
    let cases: [(Scope, &[&str]); 8] = [
        (gw(None), &["web:A@p1"]),
        (gw(vid(10)), &["db:S@t1/20", "db:T@t2/20", "web:A@p1"]),
        (gw(vid(20)), &["web:A@p1", "web:S@t1/10"]),
        (gw(vid(99)), &["db:S@t1/20", "db:T@t2/20", "web:A@p1", "web:S@t1/10"]),
        (Scope::Port(name("t1")), &["db:T@t2/20", "web:A@p1"]),
        (Scope::Port(name("p1")), &["db:S@t1/20", "db:T@t2/20", "web:S@t1/10"]),
        (Scope::Bridge(name("web")), &["db:S@t1/20", "db:T@t2/20"]),
        (Scope::All, &[]),
    ];
    for (scope, left) in cases {
        let mut w = two_trunks("mode: stp-transparent");
        check(
            &mut w,
            &[
                ("vm1", frame("A", "*"), "eth1[10] eth2[s10] eth3[10] vm2[]"),
                ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
                ("eth1", frame("S", "*").tag(20), "drop split_horizon"),
                ("eth2", frame("T", "*").stag(20), "drop split_horizon"),
            ],
        );
        w.flush(&scope);
        assert_eq!(w.learned(), left, "{scope:?}");
        // The next frame floods, and learning goes on.
        if scope == gw(None) {
            check(
                &mut w,
                &[
                    ("vm1", frame("A", "S"), "eth1[10] eth2[s10] eth3[10] vm2[]"),
                    ("eth1", frame("S", "A").tag(10), "vm1[]"),
                ],
            );
        }
    }
}

#[test]
fn section_6_link_loss_moves_vlan_and_macs_to_another_trunk() {
    let mut w = two_trunks("mode: lease");
    let up = w.view.clone();
    let forwarder = |w: &mut World| {
        let steps = [
            ("eth1", frame("S", "*").tag(10)),
            ("eth2", frame("S", "*").stag(10)),
            ("eth3", frame("S", "*").tag(10)),
        ];
        let forwarding: Vec<&str> = steps
            .iter()
            .filter(|(interface, frame)| !w.send(interface, frame).copies().is_empty())
            .map(|(interface, _)| *interface)
            .collect();
        assert_eq!(forwarding.len(), 1, "{forwarding:?}");
        forwarding[0].to_owned()
    };
    let first = forwarder(&mut w);
    let index = w.interface(&first).index();
    let mut view = up.clone();
    view.interfaces[index].link = Link::Down;
    let port = |w: &mut World| w.learned().first().cloned();
    let before = port(&mut w);
    w.reconfigure(w.topology.clone(), view);
    let after = port(&mut w);
    assert!(after.is_some() && after != before, "{before:?}, then {after:?}");
    let second = forwarder(&mut w);
    assert_ne!(first, second);
    w.reconfigure(w.topology.clone(), up);
    assert_eq!(port(&mut w), before, "the second trunk lost the right again");
    assert_eq!(forwarder(&mut w), first, "the same trunks, the same choice");
}
