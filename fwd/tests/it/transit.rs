//! Trunk-to-trunk transit needs no lease; traffic between trunks and a bridge does.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{HostView, Leases};
use bridge_model::replicated::NodeId;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr, SegmentId};
use fwd::mac::Isa;
use oracle::generate::{self, name, vid};
use wire::tunnel::Mark;

use crate::bench::Bench;
use crate::leases::{egress_vids, frame, run_iteration};
use crate::underlay::marked;

pub(crate) const NOW: u64 = 1_000_000_000;
pub(crate) const BROADCAST: u64 = 0xffff_ffff_ffff;
pub(crate) const ANN: u64 = 0x0200_0000_000a;
pub(crate) const BOB: u64 = 0x0200_0000_000b;
const STANDBY: DropReason = DropReason::TrunkStandby;

pub(crate) const T0: InterfaceId = InterfaceId(0);
const T1: InterfaceId = InterfaceId(1);
pub(crate) const A2: InterfaceId = InterfaceId(2);
pub(crate) const UP: InterfaceId = InterfaceId(6);

/// Two trunks into a ring, a port, and another gateway.
const SITE: &str = "
hosts:
- {name: gw, vtep: 192.0.2.1, underlay: [{interface: eth6, addresses: [192.0.2.1/24]}]}
- {name: h2, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: g, mode: stp-transparent, transit: true}]
trunks:
- {name: t0, gatewayBridge: g, host: gw, interface: eth0}
- {name: t1, gatewayBridge: g, host: gw, interface: eth1}
- {name: there, gatewayBridge: g, host: h2, interface: eth0}
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts: [{name: a2, bridge: web, host: gw, interface: eth2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2]}]
";

/// Returns a bench in which this host is the DF of VLAN 10, and h2 its backup.
pub(crate) fn bench() -> Bench {
    let hosts = BTreeMap::from([(NodeId(1), name("gw")), (NodeId(2), name("h2"))]);
    let line = DfPair { designated: NodeId(1), backup: Some(NodeId(2)) };
    let table = DfTable::new([(vid(10), line)]).unwrap();
    let assignment = Assignment { segments: [(name("g"), table)].into(), ..Assignment::default() };
    let leases = Leases {
        assignments: Arc::new(Assignments::new(assignment, None)),
        hosts,
        open: [(name("g"), [vid(10)].into_iter().collect())].into(),
        ..Leases::none()
    };
    let view = HostView { leases: Some(leases), ..generate::view() };
    let bench = Bench::new(site::parse("site.yaml", SITE).unwrap(), view, Isa::detect());
    let next_hop = (UP, None, "192.0.2.2".parse().unwrap());
    let address = MacAddr::from_u64(0x0200_0000_00ff);
    bench.learner.live().underlay().next_hop(next_hop).set(Some(address));
    bench
}

fn lease(bench: &Bench, until: u64) {
    for trunk in [T0, T1] {
        bench.learner.live().set_lease(trunk, until);
    }
}

#[test]
fn f7_without_a_lease_trunk_frames_transit_but_enter_no_bridge() {
    let mut bench = bench();
    let data = [frame(BROADCAST, ANN, Some(10))];
    let mut sent = egress_vids(&run_iteration(&mut bench, (NOW, NOW), T0, &data));
    sent.sort_unstable();
    assert_eq!(sent, [(T1, Some(10)), (A2, None), (UP, None)]);
    assert_eq!(bench.learned().len(), 1);

    lease(&bench, NOW);
    let seen = run_iteration(&mut bench, (NOW, NOW), T0, &data);
    assert_eq!((egress_vids(&seen), seen.dropped), (vec![(T1, Some(10))], vec![]));
    // MACs learned in transit are separate from those of the bridge.
    let seen = run_iteration(&mut bench, (NOW, NOW), T1, &[frame(ANN, BOB, Some(10))]);
    assert_eq!((egress_vids(&seen), seen.dropped), (vec![(T0, Some(10))], vec![]));
    let seen = run_iteration(&mut bench, (NOW, NOW), T0, &[frame(BOB, ANN, Some(10))]);
    assert_eq!((egress_vids(&seen), seen.dropped), (vec![(T1, Some(10))], vec![]));

    // With the lease back, frames reach the bridge again.
    lease(&bench, NOW + 10);
    assert_eq!(run_iteration(&mut bench, (NOW, NOW), T0, &data).sent.len(), 3);
}

#[test]
fn l2_without_a_lease_bridge_frames_reach_peers_but_not_trunks() {
    let mut bench = bench();
    let data = [frame(BROADCAST, BOB, None)];
    assert_eq!(run_iteration(&mut bench, (NOW, NOW), A2, &data).sent.len(), 3);
    lease(&bench, NOW);
    let seen = run_iteration(&mut bench, (NOW, NOW), A2, &data);
    assert_eq!((egress_vids(&seen), seen.dropped), (vec![(UP, None)], vec![STANDBY; 2]));
}

#[test]
fn frame_from_another_gateways_trunk_is_not_sent_back_to_the_fabric() {
    let mut bench = bench();
    let inner = frame(BROADCAST, ANN, None);
    let from_fabric = marked(&bench, "192.0.2.2", (5001, Mark::from(SegmentId(1))), &inner);
    let seen = run_iteration(&mut bench, (NOW, NOW), UP, &[from_fabric]);
    assert_eq!((egress_vids(&seen), seen.dropped), (vec![(A2, None)], vec![]));
    let from_machine = marked(&bench, "192.0.2.2", (5001, Mark::NONE), &inner);
    let seen = run_iteration(&mut bench, (NOW, NOW), UP, &[from_machine]);
    assert_eq!(seen.sent.len(), 3, "both trunks and the port");
}
