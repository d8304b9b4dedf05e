mod far_sides;
mod verdicts;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    FailedOver, HostView, InterfaceView, Leases, Link, Numbering, compile,
};
use bridge_model::replicated::NodeId;
use bridge_model::topology::VlanSet;
use bridge_model::types::{InterfaceId, MacAddr};

use super::*;
use crate::host::Host;

/// A site in which both hosts carry VLANs 10 and 20, and only `a` carries VLAN 30. The bridge of VLAN 40 is down, and
/// no trunk carries VLAN 50.
const SITE: &str = "
hosts:
- {name: a, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
- {name: b, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
bridges: [{name: v10, vni: 10}, {name: v20, vni: 20}, {name: v30}, {name: v40, admin: down}, {name: v50}]
gatewayBridges: [{name: gw}]
trunks:
- {name: ta, gatewayBridge: gw, host: a, interface: p0, allowed: [10, 20, 30, 40, 60]}
- {name: tb, gatewayBridge: gw, host: b, interface: p0, allowed: [10, 20]}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: v10}
- {gatewayBridge: gw, vid: 20, bridge: v20}
- {gatewayBridge: gw, vid: 30, bridge: v30}
- {gatewayBridge: gw, vid: 40, bridge: v40}
- {gatewayBridge: gw, vid: 50, bridge: v50}
";

fn site() -> Topology {
    bridge_model::site::parse("site.yaml", SITE).unwrap()
}

fn name(name: &str) -> Name {
    name.parse().unwrap()
}

fn vlans(raw: &[u16]) -> Vids {
    let vids: VlanSet = raw.iter().map(|raw| VlanId::new(*raw).unwrap()).collect();
    (!vids.is_empty()).then(|| (name("gw"), vids)).into_iter().collect()
}

/// The worker state of host `a`, which is DF of VLANs 10, 30 and 40, and backup of VLAN 20.
struct Workers {
    view: HostView,
    failed_over: FailedOver,
    stalled: Vec<InterfaceId>,
    is_cut_off: bool,
    is_open: bool,
}

fn forwarded(change: impl FnOnce(&mut Workers)) -> Vids {
    let interface =
        |one| InterfaceView { name: name(one), mtu: 1600, mac: MacAddr::ZERO, link: Link::Up };
    let line = DfPair { designated: NodeId(2), backup: Some(NodeId(1)) };
    let table = DfTable::new([(VlanId::new(20).unwrap(), line)]).unwrap();
    let assignment = Assignment { segments: [(name("gw"), table)].into(), ..Assignment::default() };
    let mut view = HostView::new(name("a"), ["p0", "up"].map(interface).into());
    view.leases = Some(Leases {
        assignments: Arc::new(Assignments::new(assignment, None)),
        hosts: [(NodeId(1), name("a")), (NodeId(2), name("b"))].into(),
        open: vlans(&[10, 30, 40]),
        ..Leases::none()
    });
    let (failed_over, stalled) = Default::default();
    let mut workers = Workers { view, failed_over, stalled, is_cut_off: false, is_open: true };
    change(&mut workers);
    let Workers { view, failed_over, stalled, .. } = &workers;
    let host = Host { topology: &site(), view };
    let tables = &compile(host.topology, view, &mut Numbering::default()).unwrap().tables;
    let plane = DataPlane { host, tables, failed_over, stalled, is_cut_off: workers.is_cut_off };
    plane.forwarded(|_| workers.is_open)
}

#[test]
fn forwarded_vlans_come_from_compiled_tables_and_active_standby_entries() {
    assert_eq!(forwarded(|_| ()), vlans(&[10, 30]));
    assert_eq!(forwarded(|a| a.failed_over.taken = vlans(&[20])), vlans(&[10, 20, 30]));
}

#[test]
fn vlan_is_not_forwarded_on_expired_lease_link_down_worker_stall_or_block() {
    assert_eq!(forwarded(|a| a.is_open = false), vlans(&[]));
    assert_eq!(forwarded(|a| a.view.interfaces[0].link = Link::Down), vlans(&[]));
    assert_eq!(forwarded(|a| a.stalled.push(InterfaceId(0))), vlans(&[]));
    let block = |a: &mut Workers| {
        a.view
            .blocked
            .entry(name("ta"))
            .or_default()
            .add(VlanId::new(10).ok(), DropReason::GuardShut);
    };
    assert_eq!(forwarded(block), vlans(&[30]));
}

#[test]
fn only_bridges_without_tunnels_forward_after_underlay_loss() {
    assert_eq!(forwarded(|a| a.is_cut_off = true), vlans(&[30]));
    assert_eq!(forwarded(|a| a.view.interfaces[1].link = Link::Down), vlans(&[30]));
    assert_eq!(forwarded(|a| a.stalled.push(InterfaceId(1))), vlans(&[30]));
}
