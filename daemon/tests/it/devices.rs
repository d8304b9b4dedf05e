//! Devices that are missing, go away, or lose their link while the gateway runs.

use std::fs;

use proto::v1;

use crate::client::Client;
use crate::frames::{ALL, frame, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, ip, wait_for};
use crate::wire::Wire;

const WITH_SECOND_GUEST: &str = "  - {name: a1, bridge: web, host: gw-a, interface: vm1}
  - {name: a2, bridge: web, host: gw-a, interface: vm2}
";

pub(crate) fn site() -> String {
    SITE.replace(" [{name: a1, bridge: web, host: gw-a, interface: vm1}]\n", "\n")
        + WITH_SECOND_GUEST
}

pub(crate) fn interfaces() -> String {
    format!("{INTERFACES}[interfaces.vm2]\nkind = \"af_packet\"\n")
}

#[track_caller]
pub(crate) fn wait_condition(client: &Client, reason: &str, object: &str) -> v1::Condition {
    wait_for(reason, || {
        let conditions = client.status().conditions;
        conditions.into_iter().find(|c| c.reason == reason && c.object == object)
    })
}

#[test]
fn absent_interface_is_reported_while_the_others_forward() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(&interfaces());
    fs::write(gateway.site(), site()).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);

    let condition = wait_condition(&client, "INTERFACE_ABSENT", "interfaces/vm2");
    assert!(condition.message.contains("vm2"), "{}", condition.message);
    assert_eq!(client.status().health(), v1::status::Health::Failed);
    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    assert_eq!(number(&guest.expect()), 1);
    gateway.stop();
}

#[test]
fn memif_without_a_peer_suggests_starting_the_peer() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("vm2.sock").display().to_string();
    let memif = format!("[interfaces.vm2]\nkind = 'memif'\nsocket = '{socket}'\n");
    let mut gateway = Gateway::new(&format!("{INTERFACES}{memif}"));
    fs::write(gateway.site(), site()).unwrap();
    let client = gateway.start();

    let remedy = wait_condition(&client, "LINK_DOWN", "accessPorts/a2").remedy;
    assert!(remedy.starts_with("Start the memif peer") && remedy.contains(&socket), "{remedy}");
    gateway.stop();
}

#[test]
fn port_on_an_undefined_interface_reports_port_waiting() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    fs::write(gateway.site(), site()).unwrap();
    let client = gateway.start();

    let condition = wait_condition(&client, "PORT_WAITING", "accessPorts/a2");
    assert_eq!(condition.message, "this host has no interface vm2, so the port waits");
    gateway.stop();
}

#[test]
fn deleted_interface_is_reported_while_the_others_keep_forwarding() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let second = Wire::cable("vm2", "p3");
    let mut gateway = Gateway::new(&interfaces());
    fs::write(gateway.site(), site()).unwrap();
    let client = gateway.start();
    client.wait_forwarding(3);
    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    assert_eq!((number(&guest.expect()), number(&second.expect())), (1, 1));

    drop(second);
    ip("link del vm2");

    let cause = "the af_packet device cannot be opened again: there is no kernel interface vm2";
    let gone = wait_for("a try to open it again", || {
        let gone = wait_condition(&client, "INTERFACE_GONE", "interfaces/vm2");
        gone.message.starts_with(cause).then_some(gone)
    });
    assert!(gone.remedy.contains("opens it by itself"), "{}", gone.remedy);
    assert!(!gone.remedy.contains("eth1") && !gone.remedy.contains("vm1"), "{}", gone.remedy);
    for sent in 2..200 {
        trunk.send(&tagged(10, ALL, test_mac(1), sent));
        assert_eq!(number(&guest.expect()), sent);
    }
    assert_eq!(client.accounting().difference, 0);
    gateway.stop();
}

#[test]
fn link_down_is_reported_flushes_macs_and_recovers() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    guest.expect();
    wait_for("the station", || (client.mac_lines().len() == 1).then_some(()));

    ip("link set p1 down");
    wait_condition(&client, "LINK_DOWN", "trunks/t1");
    assert_eq!(client.mac_lines(), [""; 0]);

    ip("link set p1 up");
    client.wait_forwarding(2);
    let trunk = Wire::at("p1");
    guest.send(&frame(ALL, test_mac(2), 2));
    assert_eq!(number(&trunk.expect()), 2);
    assert!(!client.conditions().iter().any(|(reason, _)| reason == "LINK_DOWN"));
    gateway.stop();
}

#[test]
fn port_and_driver_counters_match_the_forwarded_frames() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    for number in 0..10 {
        trunk.send(&tagged(10, ALL, test_mac(1), number));
        guest.expect();
    }

    // Poll for the counters: a worker publishes them at the end of an iteration, after the frame has left. They also
    // include loop probes.
    let ports = wait_for("the last turn to be counted", || {
        let request = v1::ListPortsRequest { with_vlans: true, ..Default::default() };
        let reply = client.state(|mut c| async move { c.list_ports(request).await }).unwrap();
        (reply.ports[0].counters.unwrap().tx_packets >= 10 && reply.ports[1].mac_entries == 1)
            .then_some(reply.ports)
    });
    let [access, trunk_port] = &ports[..] else { panic!("{ports:?}") };
    assert_eq!((access.name.as_str(), trunk_port.name.as_str()), ("accessPorts/a1", "trunks/t1"));
    let counted = trunk_port.counters.unwrap();
    assert_eq!((counted.rx_packets, counted.rx_octets), (10, 680));
    assert!(access.counters.unwrap().tx_octets >= 640);
    let vlan = &trunk_port.vlans[0];
    assert_eq!((vlan.vid, vlan.counters.unwrap().rx_packets, vlan.forwarding), (10, 10, true));
    let request = v1::ListInterfacesRequest { with_driver_counters: true };
    let reply = client.state(|mut c| async move { c.list_interfaces(request).await }).unwrap();
    let eth1 = &reply.interfaces[0];
    assert_eq!((eth1.name.as_str(), eth1.kind.as_str()), ("eth1", "af_packet"));
    assert!(eth1.driver.contains("af_packet"), "{}", eth1.driver);
    assert_eq!(eth1.counters.unwrap().rx_packets, 10);
    assert!(!eth1.driver_counters.is_empty());
    gateway.stop();
}

#[test]
fn second_worker_polls_only_multi_queue_devices() {
    enter_new_namespaces();
    let _trunk = Wire::cable("eth1", "p1");
    let with_tap = INTERFACES.replace("vm1]\nkind = \"af_packet", "vm1]\nkind = \"tap");
    assert_ne!(with_tap, INTERFACES);
    let mut gateway = Gateway::new(&with_tap);
    let node = fs::read_to_string(gateway.path("sluice.toml")).unwrap();
    fs::write(gateway.path("sluice.toml"), format!("cores = \"0-1\"\n{node}")).unwrap();
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);

    // A packet socket has one queue, whereas a tap has one per worker.
    let workers = client.status().workers;
    let polled: Vec<_> = workers.iter().map(|worker| worker.interfaces.join(" ")).collect();
    assert_eq!(polled, ["eth1 vm1", "vm1"]);
    gateway.stop();
}

#[test]
fn second_gateway_on_the_same_interfaces_fails_without_disturbing_the_first() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);

    // The second gateway has its own state folder and socket, and shares only the interfaces.
    let other = Gateway::new(INTERFACES);
    let (code, message) = other.run(&[]);
    assert_eq!(code, 4, "{message}");
    assert!(message.contains("kernel interface eth1 is in use by another sluiced"), "{message}");

    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    assert_eq!(number(&guest.expect()), 1);
    gateway.stop();
}
