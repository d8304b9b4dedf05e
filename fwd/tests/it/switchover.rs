//! The unicast that the old forwarder of a switchover relays (redundancy rule 7).

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Arbiters, Assignment, Assignments, DfPair, DfTable, Generation};
use bridge_model::compile::{BridgePortKey, Domain, HostView, Leases};
use bridge_model::replicated::NodeId;
use bridge_model::site;
use bridge_model::topology::VlanSet;
use bridge_model::types::{BridgePortRef, InterfaceId, MacAddr};
use fwd::ProtocolEvent;
use fwd::heap::HeapFrame;
use fwd::mac::Isa;
use oracle::generate::{self, name, vid};
use wire::tunnel::Mark;

use crate::bench::Bench;
use crate::leases::frame;
use crate::underlay::marked;

const NOW: Duration = Duration::from_secs(1);
const BROADCAST: u64 = 0xffff_ffff_ffff;
const SERVER: u64 = 0x0200_0000_0099;
const HEARD: u64 = 0x0200_0000_000a;
const RESTORED: u64 = 0x0200_0000_000b;
const TRUNK: InterfaceId = InterfaceId(0);
const A2: InterfaceId = InterfaceId(2);
const UP: InterfaceId = InterfaceId(6);
const HERE: NodeId = NodeId(1);
const SIBLING: NodeId = NodeId(2);

const SITE: &str = "
hosts:
- {name: gw, vtep: 192.0.2.1, underlay: [{interface: eth6, addresses: [192.0.2.1/24]}]}
- {name: h2, vtep: 192.0.2.2}
- {name: h3, vtep: 192.0.2.3}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2, h3], bfd: off}]
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: g, mode: lease}]
trunks:
- {name: t0, gatewayBridge: g, host: gw, interface: eth0}
- {name: t1, gatewayBridge: g, host: h2, interface: eth0}
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts:
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: c1, bridge: web, host: h3, interface: vm1}
";

/// The view in which VLAN 10 goes from the DF `old` to the DF `new`. They are the same outside a switchover.
fn view(old: NodeId, new: NodeId) -> HostView {
    let assignment = |generation, designated| {
        let backup = Some(if designated == HERE { SIBLING } else { HERE });
        let table = DfTable::new([(vid(10), DfPair { designated, backup })]).unwrap();
        Assignment {
            generation: Generation(generation),
            arbiters: Arbiters::new([1, 2, 3].map(NodeId)).unwrap(),
            segments: [(name("g"), table)].into(),
            ..Assignment::default()
        }
    };
    let vids_if = |holds: bool| -> BTreeMap<_, VlanSet> {
        holds.then(|| (name("g"), [vid(10)].into_iter().collect())).into_iter().collect()
    };
    let leases = Leases {
        assignments: Arc::new(Assignments::new(assignment(2, new), Some(assignment(1, old)))),
        hosts: [(HERE, name("gw")), (SIBLING, name("h2"))].into(),
        open: vids_if(new == HERE),
        switchover: vids_if(old != new),
        ..Leases::none()
    };
    HostView { leases: Some(leases), ..generate::view() }
}

fn restore(bench: &mut Bench) {
    let domain = Domain::Bridge(name("web"));
    let fid = bench.numbering.fid_of(&domain).unwrap();
    let port = bench.numbering.bridge_port_id(&domain, &BridgePortKey::Access(name("a2"))).unwrap();
    bench.learner.restore(fid, MacAddr::from_u64(RESTORED).try_into().unwrap(), port, NOW);
}

/// A host that has heard one VM and restored another, and then takes part in a switchover.
fn switchover(old: NodeId, new: NodeId) -> Bench {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology.clone(), view(old, old), Isa::detect());
    bench.frame(NOW, A2, &frame(BROADCAST, HEARD, None));
    restore(&mut bench);
    assert_eq!(bench.learner.unconfirmed_entries().count(), 1);
    bench.reconfigure(topology, view(old, new), NOW);
    bench
}

fn relayed_copies(bench: &mut Bench, to: u64) -> usize {
    let table = &bench.tables.switchovers[0];
    let (from, mark) =
        (BridgePortRef::new(table.fid, table.bridge_port), Mark::from(table.segment));
    bench.worker.relay(&mut bench.io, from, mark, HeapFrame::new(&frame(to, SERVER, None)));
    bench.worker.flush(&mut bench.io, 0);
    bench.observe().sent.len()
}

#[test]
fn old_forwarder_relays_to_no_restored_mac() {
    let mut bench = switchover(HERE, SIBLING);
    assert_eq!([HEARD, RESTORED].map(|to| relayed_copies(&mut bench, to)), [1, 0]);

    restore(&mut bench);
    assert_eq!(relayed_copies(&mut bench, RESTORED), 0, "restored during the switchover");
}

#[test]
fn new_forwarder_keeps_its_restored_macs() {
    let bench = switchover(SIBLING, HERE);
    assert_eq!(
        (bench.tables.switchovers.len(), bench.learner.unconfirmed_entries().count()),
        (1, 1)
    );
}

/// A relay and a redirect together would deliver the frame twice.
#[test]
fn old_forwarder_relays_a_hosts_unicast_and_redirects_it_only_afterwards() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology.clone(), view(HERE, HERE), Isa::detect());
    let sibling = (UP, None, "192.0.2.2".parse().unwrap());
    bench.learner.live().underlay().next_hop(sibling).set(Some(MacAddr::new([8, 0, 0, 0, 0, 1])));
    bench.frame(NOW, TRUNK, &frame(BROADCAST, SERVER, Some(10)));
    let unicast = marked(&bench, "192.0.2.3", (5001, Mark::NONE), &frame(SERVER, HEARD, None));

    bench.reconfigure(topology.clone(), view(HERE, SIBLING), NOW);
    assert_eq!(bench.frame(NOW, UP, &unicast).sent, []);
    assert_matches!(bench.protocols.pop().unwrap().event, ProtocolEvent::Switchover(_));

    bench.reconfigure(topology, view(SIBLING, SIBLING), NOW);
    assert_matches!(bench.frame(NOW, UP, &unicast).sent[..], [(UP, _)]);
    assert!(bench.protocols.is_empty());
}
