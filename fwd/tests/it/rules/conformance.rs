//! The eleven scenarios of MidoNet's test suite for the VLAN-aware bridge, as corrected by docs/design/forwarding.md. A
//! comment in each test says where Sluice behaves differently, if it does.

use crate::rules::forwarding::two_trunks;
use crate::rules::world::{World, check, frame};

/// MidoNet's topology: a VLAN-aware bridge with two trunks and one linked bridge per VLAN, each with
/// a VM. MidoNet's device transits between trunks: `stp-transparent` with transit.
fn midonet() -> World {
    let text = "
hosts: [{name: h}]
bridges: [{name: net1}, {name: net2}]
gatewayBridges: [{name: vab, mode: stp-transparent, transit: true}]
trunks:
- {name: trunk1, gatewayBridge: vab, host: h, interface: t1}
- {name: trunk2, gatewayBridge: vab, host: h, interface: t2}
vlanLinks:
- {gatewayBridge: vab, vid: 101, bridge: net1}
- {gatewayBridge: vab, vid: 202, bridge: net2}
accessPorts:
- {name: vm1, bridge: net1, host: h, interface: vm1}
- {name: vm2, bridge: net2, host: h, interface: vm2}
";
    World::new(text, &["t1", "t2", "vm1", "vm2"])
}

#[test]
fn m27_frame_from_trunk_with_unknown_vid_is_dropped() {
    // MidoNet floods a frame with an unknown VID to the other trunks, and never learns its source. Sluice drops the
    // frame, unless a trunk's allowed list names the VID, in which case MACs are learned per VID (section 3).
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t1", frame("S", "*").tag(500), "drop vlan_unknown"),
            ("t1", frame("S", "A").tag(500), "drop vlan_unknown"),
        ],
    );
}

#[test]
fn m31_m32_arp_from_vm_is_flooded_to_trunks_and_reply_is_unicast() {
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "t1[101] t2[101]"),
            ("t1", frame("S", "A").tag(101), "vm1[]"),
            ("vm1", frame("A", "S"), "t1[101]"),
        ],
    );
}

#[test]
fn m24_m26_arp_from_trunk_is_flooded_and_reply_is_unicast() {
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t2", frame("S", "*").tag(202), "t1[202] vm2[]"),
            ("vm2", frame("B", "S"), "t2[202]"),
            ("t2", frame("S", "B").tag(202), "vm2[]"),
        ],
    );
}

#[test]
fn m22_m24_m31_vm_and_trunk_exchange_unicast_after_learning() {
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "S"), "t1[101] t2[101]"),
            ("t1", frame("S", "A").tag(101), "vm1[]"),
            ("vm1", frame("A", "S"), "t1[101]"),
            ("t1", frame("S", "A").tag(101), "vm1[]"),
            // The same MAC in another VLAN is a separate FDB entry.
            ("t1", frame("S", "A").tag(202), "t2[202] vm2[]"),
        ],
    );
}

#[test]
fn m38_inner_tag_passes_from_trunk_but_tagged_frame_from_vm_is_dropped() {
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t1", frame("S", "*").tag(666).tag(101), "t2[101.666] vm1[666]"),
            // MidoNet pushed its own tag in front of a VM's tags. Sluice drops such frames unless the bridge carries
            // tags as payload.
            ("vm1", frame("A", "S").tag(666), "drop tagged_on_access"),
            ("vm1", frame("A", "S").tag(666).tag(0), "t1[101.666]"),
        ],
    );
}

#[test]
fn m25_mac_is_relearned_when_it_moves_to_another_trunk() {
    // The MAC moves from trunk 1 to trunk 2, as after a spanning tree topology change.
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t1", frame("S", "*").tag(101), "t2[101] vm1[]"),
            ("vm1", frame("A", "S"), "t1[101]"),
            ("t2", frame("S", "*").tag(101), "t1[101] vm1[]"),
            ("vm1", frame("A", "S"), "t2[101]"),
            // Unicast to a MAC on another trunk keeps its tag.
            ("t1", frame("T", "S").tag(101), "t2[101]"),
        ],
    );
}

#[test]
fn m26_tagged_broadcast_from_trunk_reaches_other_trunk_and_vm() {
    // One frame leaves in two forms: tagged on the other trunk, and untagged on the bridge's access port.
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t1", frame("S", "*").tag_with_pcp(101), "t2[101p5d] vm1[]"),
            ("t1", frame("S", "m").tag(202), "t2[202] vm2[]"),
        ],
    );
}

#[test]
fn m23_m32_broadcast_from_vm_leaves_all_trunks_tagged() {
    let mut w = midonet();
    check(
        &mut w,
        &[("vm1", frame("A", "*"), "t1[101] t2[101]"), ("vm2", frame("B", "*"), "t1[202] t2[202]")],
    );
}

#[test]
fn m28_m29_untagged_frame_on_trunk_without_native_vlan_is_dropped() {
    // MidoNet floods untagged frames to the other trunks; here they need a native VLAN (section 3).
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t1", frame("S", "*"), "drop untagged_on_trunk"),
            ("vm1", frame("A", "*"), "t1[101] t2[101]"),
            ("t1", frame("S", "A"), "drop untagged_on_trunk"),
        ],
    );
}

#[test]
fn m40_m41_m42_bpdu_passes_between_trunks_and_is_dropped_on_access_ports() {
    // Section 5: a BPDU is dropped on an access port. A BPDU from a trunk is relayed only to the other trunk.
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("t1", frame("S", "01:80:c2:00:00:00"), "t2[]"),
            ("t2", frame("S", "01:80:c2:00:00:00"), "t1[]"),
            ("vm1", frame("A", "01:80:c2:00:00:00"), "drop bpdu_on_access"),
            ("vm2", frame("A", "01:80:c2:00:00:00"), "drop bpdu_on_access"),
        ],
    );
    assert!(w.learned().is_empty());
}

#[test]
fn m30_m34_m35_frame_in_wrong_vlan_or_hairpin_does_not_reach_destination() {
    let mut w = midonet();
    check(
        &mut w,
        &[
            ("vm1", frame("A", "*"), "t1[101] t2[101]"),
            // A is in VLAN 101, so in VLAN 202 it is unknown and unreachable.
            ("t1", frame("S", "A").tag(202), "t2[202] vm2[]"),
            // A hairpin drops only this frame, not the next five seconds of frames.
            ("t1", frame("T", "S").tag(202), "drop hairpin"),
            ("t1", frame("T", "T").tag(202), "drop hairpin"),
            ("t1", frame("T", "A").tag(101), "vm1[]"),
        ],
    );
}

#[test]
fn m37_transit_off_matches_midonet_strict_profile() {
    let mut w = two_trunks("mode: stp-transparent");
    check(
        &mut w,
        &[
            ("eth1", frame("S", "*"), "drop untagged_on_trunk"),
            ("eth1", frame("S", "*").tag(99), "drop vlan_unknown"),
            ("eth1", frame("S", "*").tag(10), "vm1[] vm2[]"),
            ("vm1", frame("A", "*"), "eth1[10] eth2[s10] eth3[10] vm2[]"),
        ],
    );
}
