//! Tests of the control plane's handling of spanning tree and LLDP frames.

use ::wire::ethernet::Header;
use ::wire::lldp::Neighbor;
use proto::v1;

use crate::frames::{ALL, bpdu, frame, lldp, tagged, test_mac};
use crate::gateway::{Gateway, enter_new_namespaces, wait_for};
use crate::wire::Wire;

#[test]
fn topology_change_flushes_trunk_macs_but_not_access_port_macs() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    trunk.send(&tagged(10, ALL, test_mac(1), 0));
    guest.send(&frame(ALL, test_mac(2), 0));
    wait_for("both stations", || (client.mac_lines().len() == 2).then_some(()));

    trunk.send(&bpdu(false));
    trunk.send(&bpdu(true));

    wait_for("the trunk to be flushed", || {
        let lines = client.mac_lines();
        (lines.len() == 1 && lines[0].ends_with(" a1")).then_some(())
    });
    let request = v1::GetAccountingRequest {};
    let accounting = client.state(|mut c| async move { c.get_accounting(request).await }).unwrap();
    let consumed: Vec<_> =
        accounting.consumed.iter().map(|c| (&*c.protocol, &*c.port, c.frames)).collect();
    assert_eq!(consumed, [("bpdu", "trunks/t1", 2)]);
    assert_eq!(accounting.total.unwrap().difference, 0);
    gateway.stop();
}

#[test]
fn switch_port_that_keeps_discarding_is_named_until_it_delivers_data() {
    enter_new_namespaces();
    let (trunk, _guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    // A proposal, with a hello time and a forward delay of 1 s.
    let mut proposal = bpdu(false);
    (proposal[21], proposal[48], proposal[50]) = (0x0e, 1, 1);
    let raised = || {
        trunk.send(&proposal);
        let reasons = client.conditions().into_iter().map(|(reason, _)| reason);
        reasons.filter(|reason| matches!(&**reason, "SWITCH_PORT_BLOCKED" | "VLANS_DOWN")).count()
    };

    wait_for("the outage and its cause", || (raised() == 2).then_some(()));

    wait_for("data to refute the BPDUs", || {
        trunk.send(&tagged(10, ALL, test_mac(1), 0));
        (raised() == 0).then_some(())
    });
    gateway.stop();
}

#[test]
fn trunk_sends_lldp_and_a_shutdown_frame_on_stop() {
    enter_new_namespaces();
    let (trunk, _guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, _client) = Gateway::start_default();
    let read = |frame: &[u8]| Neighbor::parse(frame, &Header::parse(frame).ok()?).ok();

    let received = read(&trunk.expect_where(|frame| read(frame).is_some())).unwrap();
    assert_eq!((received.system_name.as_deref(), &*received.port.text), (Some("gw-a"), "eth1"));

    gateway.stop();
    let is_last = |frame: &[u8]| read(frame).is_some_and(|last| last.time_to_live.is_zero());
    assert_eq!(read(&trunk.expect_where(is_last)).unwrap().chassis, received.chassis);
}

#[test]
fn lldp_neighbour_is_listed() {
    enter_new_namespaces();
    let (trunk, _guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();

    trunk.send(&lldp("leaf-1"));

    let neighbor = wait_for("the neighbour", || {
        let request = v1::ListNeighborsRequest {};
        let reply = client.state(|mut c| async move { c.list_neighbors(request).await }).unwrap();
        reply.neighbors.into_iter().next()
    });
    assert_eq!(
        (&*neighbor.port, &*neighbor.interface, &*neighbor.system_name, &*neighbor.port_id),
        ("trunks/t1", "eth1", "leaf-1", "eth7")
    );
    gateway.stop();
}
