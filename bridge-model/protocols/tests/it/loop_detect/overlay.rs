//! Tests of loops that return through a tunnel.

use bridge_model::compile::NameHash;
use bridge_model::types::MacAddr;
use protocols::loop_detect::Recipients;

use super::*;

#[test]
fn loop_through_a_tunnel_blocks_its_vlan_for_as_long_as_it_lasts() {
    // With an anycast address, the probe may come back to another host.
    for (to, via) in [("a", "old"), ("b", "b")] {
        let mut w = world(&[]);
        w.gateways = vec![(("a", "eth3", 10), to, "web")];
        w.run_until(1, SECOND);
        for _ in 0..100 {
            w.run(SECOND);
            assert_eq!(w.blocks(), ["a u1 10"]);
        }
        assert_eq!(w.host("a").blocks().next().unwrap().1.via, Some(NameHash::of(&name(via))));
        w.gateways.clear();
        w.run_until(0, QUIET + SECOND);
    }
}

#[test]
fn probe_that_returns_in_another_bridge_blocks_nothing() {
    let mut w = world(&[]);
    w.gateways = vec![(("a", "eth3", 10), "a", "db")];
    w.run(10 * SECOND);
    assert_eq!(w.blocks(), [""; 0]);
}

#[test]
fn new_vlan_link_that_another_gateway_already_serves_never_passes_data() {
    let site = SITE.replace("bridges: [", "bridges: [{name: new, vni: 7}, ")
        + "tunnelZones: [{name: dc, kind: vxlan, hosts: [a]}]\n\
           tunnels: [{name: old, zone: dc, remote: 192.0.2.9, vnis: all}]";
    let mut w = World::new(&site, INTERFACES);
    w.gateways = vec![(("a", "eth3", 30), "a", "new")];
    w.change(
        &site.replace("vlanLinks:", "vlanLinks:\n- {gatewayBridge: other, vid: 30, bridge: new}"),
    );
    for _ in 0..500 {
        w.run(10 * MS);
        assert!(!w.passes("a", "u1", 30));
    }
}

#[test]
fn only_probes_of_a_greater_cluster_go_on_to_the_vteps_and_not_too_often() {
    let mut w = world(&FABRIC);
    let (_, _, probe) = probe(&mut w);
    let (now, access, source) = (w.now, InterfaceId(3), MacAddr::new([2, 0, 0, 0, 0, 0x99]));
    let other_key = ClusterKey::new([4; 32]);
    let mut relay = |id: u8| {
        let probe = Probe { cluster: ClusterId([id; 16]), ..probe };
        let frame = probe.frame(&other_key, Envelope::Quiet, source, Tpid::default());
        w.host("a").foreign_frame(now, access, &untagged(&frame))
    };
    assert_eq!(relay(6), None);
    let onward = relay(8).unwrap();
    assert_eq!(relay(8), None);

    assert_eq!((onward.bridge, onward.to), (NameHash::of(&name("web")), Recipients::ExternalVteps));
    let header = Header::parse(&onward.frame).unwrap();
    assert_ne!(header.source, source);
    assert_eq!(Probe::open(&onward.frame, &header, &other_key).unwrap().origin, probe.origin);
}
