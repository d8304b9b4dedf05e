//! Tests of the domains in which a backup learns from its standby trunk (rule S11).

use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::compile::{HostView, InterfaceView, Leases, Link, Numbering, compile};
use bridge_model::replicated::NodeId;
use bridge_model::types::{InterfaceId, MacAddr, Name, Tpid, VlanId, VlanTag};
use protocols::suppression::Domains;
use wire::ethernet;

use super::{mac, reply};

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

/// The view of the host gw, which is member 1, while `designated` forwards all VLANs.
fn view(designated: u64) -> HostView {
    let pair = DfPair { designated: NodeId(designated), backup: Some(NodeId(3 - designated)) };
    let table = DfTable::new([10, 11, 20].map(|vid| (VlanId::new(vid).unwrap(), pair))).unwrap();
    let assignment = Assignment { segments: [(name("g"), table)].into(), ..Assignment::default() };
    let leases = Leases {
        assignments: Arc::new(Assignments::new(assignment, None)),
        hosts: (1..).map(NodeId).zip(["gw", "h2"].map(name)).collect(),
        ..Leases::none()
    };
    let interface =
        |text| InterfaceView { name: name(text), mtu: 1600, mac: mac(9), link: Link::Up };
    let interfaces = vec![interface("eth0"), interface("up0")];
    HostView { leases: Some(leases), ..HostView::new(name("gw"), interfaces) }
}

#[test]
fn s11_backup_learns_from_the_vlans_of_its_standby_trunk_that_have_no_source_guard() {
    let (mut numbering, mut domains) = (Numbering::default(), Domains::default());
    let all = [Some("a"), Some("a"), Some("b"), Some("c"), None, None];
    for (designated, routes, guard, expected) in [
        (2, true, "", all),
        (2, false, "", [None; 6]),
        (2, true, ", sourceGuard: 10.0.0.0/24", [None, None, Some("b"), Some("c"), None, None]),
        (2, true, "", all),
        (1, true, "", [None; 6]),
    ] {
        let text = format!(
            "hosts:
- {{name: gw, vtep: 192.0.2.1, underlay: [{{interface: up0, addresses: 192.0.2.1/24}}]}}
- {{name: h2, vtep: 192.0.2.2}}
tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw, h2], controlPlane: evpn, addressRoutes: {routes}}}]
bridges: [{{name: a, vni: 1}}, {{name: b, vni: 2}}, {{name: c, vni: 3}}]
gatewayBridges: [{{name: g}}]
trunks:
- {{name: t0, gatewayBridge: g, host: gw, interface: eth0, native: 10}}
- {{name: t1, gatewayBridge: g, host: h2, interface: eth0, native: 10}}
vlanLinks:
- {{gatewayBridge: g, vid: 10, bridge: a{guard}}}
- {{gatewayBridge: g, vid: 11, bridge: b}}
- {{gatewayBridge: g, vid: 20, innerVid: 30, bridge: c}}"
        );
        let site = bridge_model::site::parse("test", &text).unwrap();
        let tables = compile(&site, &view(designated), &mut numbering).unwrap().tables;
        domains.follow(&site, &tables, &numbering);
        let stacks: [&[u16]; 6] = [&[], &[10], &[11], &[20, 30], &[20], &[11, 30]];
        for (vids, bridge) in stacks.into_iter().zip(expected) {
            let tags: Vec<_> = vids.iter().map(|&tci| VlanTag { tpid: Tpid::CTag, tci }).collect();
            let frame = ethernet::build(MacAddr::BROADCAST, mac(1), &tags, 0x0806, &reply(1)[14..]);
            let found = domains.standby.classify(InterfaceId(0), &frame);
            let fid = bridge.map(|bridge| numbering.fid_of_bridge(&name(bridge), None).unwrap());
            let found = found.map(|(port, untagged)| (port.fid, untagged));
            assert_eq!(found, fid.map(|fid| (fid, reply(1))), "{vids:?} in {text}");
            assert_eq!(domains.standby.classify(InterfaceId(1), &frame), None);
        }
    }
}
