//! Tests of interfaces that appear and disappear while the gateway runs.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::signal::Signal;
use pmd_config::bring_up;
use pmd_config::node::NodeFile;
use pmd_config::probe::Environment;
use proto::v1;
use rte_rs::LinkState;

use crate::client::Client;
use crate::devices::{interfaces, site, wait_condition};
use crate::frames::{ALL, frame, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, ip, wait_for};
use crate::wire::Wire;

fn start(top: &str, interfaces: &str, site: &str) -> (Gateway, Client) {
    let mut gateway = Gateway::new(interfaces);
    let node = fs::read_to_string(gateway.path("sluice.toml")).unwrap();
    fs::write(gateway.path("sluice.toml"), format!("{top}\n{node}")).unwrap();
    fs::write(gateway.site(), site).unwrap();
    let client = gateway.start();
    (gateway, client)
}

#[track_caller]
fn wait_no_interface_condition(client: &Client) {
    wait_for("the conditions of interfaces to end", || {
        let conditions = client.conditions();
        conditions.iter().all(|(reason, _)| !reason.starts_with("INTERFACE_")).then_some(())
    });
}

/// Guard that sets a flag when dropped, including during a panic.
struct Finish<'a>(&'a AtomicBool);

impl Drop for Finish<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `disturb` while numbered frames flow from the trunk to end host 2 on `guest`. Each must arrive, in order.
#[track_caller]
fn with_traffic(client: &Client, (trunk, guest): (&Wire, &Wire), disturb: impl FnOnce()) {
    guest.send(&frame(test_mac(1), test_mac(2), 0));
    wait_for("the station", || (!client.mac_lines().is_empty()).then_some(()));
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for sent in 1..u32::MAX {
                trunk.send(&tagged(10, test_mac(2), test_mac(1), sent));
                let got = guest.expect_where(|frame| frame.starts_with(&test_mac(2)));
                assert_eq!(number(&got), sent);
                if is_over.load(Ordering::Relaxed) {
                    break;
                }
            }
        });
        let _finish = Finish(&is_over);
        disturb();
    });
    assert_eq!(client.accounting().difference, 0);
}

/// Asserts that frames pass in both directions between `wire` and the trunk.
#[track_caller]
fn assert_carries(trunk: &Wire, wire: &Wire, serial: u32) {
    wire.send(&frame(test_mac(1), test_mac(3), serial));
    let is_ours = |frame: &[u8]| frame.get(6..12) == Some(&test_mac(3)[..]);
    assert_eq!(number(&trunk.expect_where(is_ours)), serial);
    trunk.send(&tagged(10, ALL, test_mac(4), serial));
    let is_ours = |frame: &[u8]| frame.get(6..12) == Some(&test_mac(4)[..]);
    assert_eq!(number(&wire.expect_where(is_ours)), serial);
}

#[test]
fn interface_absent_at_startup_is_opened_when_it_appears() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = start("", &interfaces(), &site());
    client.wait_forwarding(2);
    wait_condition(&client, "INTERFACE_ABSENT", "interfaces/vm2");

    with_traffic(&client, (&trunk, &guest), || {
        let second = Wire::cable("vm2", "p3");
        client.wait_forwarding(3);
        assert_carries(&trunk, &second, 1);
    });

    wait_no_interface_condition(&client);
    assert_eq!(client.status().workers[0].interfaces, ["eth1", "vm1", "vm2"]);
    gateway.stop();
}

#[track_caller]
fn check_recreated(top: &str) {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let _first = Wire::cable("vm2", "p3");
    let (gateway, client) = start(top, &interfaces(), &site());
    client.wait_forwarding(3);

    with_traffic(&client, (&trunk, &guest), || {
        for round in 0..3 {
            ip("link del vm2");
            wait_condition(&client, "INTERFACE_GONE", "interfaces/vm2");
            wait_for("its MACs to be flushed", || {
                client.mac_lines().iter().all(|line| !line.contains("a2")).then_some(())
            });
            let second = Wire::cable("vm2", "p3");
            wait_no_interface_condition(&client);
            client.wait_forwarding(3);
            assert_carries(&trunk, &second, round);
        }
    });
    gateway.stop();
}

#[test]
fn recreated_interface_is_reopened_without_frame_loss_on_other_ports() {
    check_recreated("");
}

#[test]
fn recreated_interface_is_reopened_with_two_workers() {
    check_recreated("cores = \"0-1\"");
}

#[test]
fn deleted_tap_is_recreated() {
    enter_new_namespaces();
    let trunk = Wire::cable("eth1", "p1");
    let with_tap = INTERFACES.replace("vm1]\nkind = \"af_packet", "vm1]\nkind = \"tap");
    let (gateway, client) = start("", &with_tap, SITE);
    client.wait_forwarding(2);

    ip("link del vm1");

    wait_for("the tap", || gateway.log().contains("the device is open").then_some(()));
    wait_no_interface_condition(&client);
    client.wait_forwarding(2);
    assert_carries(&trunk, &Wire::at("vm1"), 1);
    gateway.stop();
}

#[test]
fn interfaces_that_fail_to_open_do_not_stop_others_forwarding() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let folder = tempfile::tempdir().unwrap();
    let sockets = folder.path().join("sockets");
    let more = format!(
        "{INTERFACES}[interfaces.nic]\nkind = \"pci\"\naddress = \"fff0:3b:00.0\"\n\
         [interfaces.peer]\nkind = \"memif\"\nsocket = \"{}/peer\"\n",
        sockets.display()
    );
    let (gateway, client) = start("", &more, SITE);
    client.wait_forwarding(2);
    assert_carries(&trunk, &guest, 1);
    let nic = wait_condition(&client, "INTERFACE_ABSENT", "interfaces/nic");
    assert!(nic.message.contains("fff0:3b:00.0"), "{nic:?}");
    let peer = wait_condition(&client, "INTERFACE_ABSENT", "interfaces/peer");
    assert!(peer.remedy.contains(sockets.to_str().unwrap()), "{peer:?}");

    fs::create_dir(&sockets).unwrap();

    wait_for("the memif", || {
        client.conditions().iter().all(|(_, object)| object != "interfaces/peer").then_some(())
    });
    assert!(sockets.join("peer").exists());
    gateway.stop();
}

#[test]
fn stopped_vm_leaves_its_port_down_and_the_host_healthy() {
    enter_new_namespaces();
    let _trunk = Wire::cable("eth1", "p1");
    let folder = tempfile::tempdir().unwrap();
    let vm = format!("vm1]\nsocket = \"{}/vm1\"\nkind = \"vhost-user", folder.path().display());
    let (gateway, client) = start("", &INTERFACES.replace("vm1]\nkind = \"af_packet", &vm), SITE);
    client.wait_forwarding(1);

    let request = v1::ListPortsRequest { port: "a1".to_owned(), ..Default::default() };
    let reply = client.state(|mut c| async move { c.list_ports(request).await }).unwrap();

    assert_eq!(reply.ports[0].state(), v1::port::State::LinkDown);
    wait_for("a healthy host", || {
        (client.status().health() == v1::status::Health::Ok).then_some(())
    });
    gateway.stop();
}

#[test]
fn link_watchdog_takes_a_recreated_trunk_down_when_the_daemon_is_killed() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, client) = Gateway::start_default();
    ip("link del eth1");
    wait_condition(&client, "INTERFACE_GONE", "interfaces/eth1");
    let _trunk = Wire::cable("eth1", "p1");
    client.wait_forwarding(2);
    let carrier = || fs::read_to_string("/sys/class/net/p1/carrier").unwrap();
    assert_eq!(carrier(), "1\n");
    gateway.wait_for_heartbeats();

    gateway.signal(Signal::SIGKILL);

    wait_for("the carrier to go", || (carrier() == "0\n").then_some(()));
    gateway.wait();
}

/// Replaces `old` in the node file, and reloads it.
#[track_caller]
fn edit(gateway: &Gateway, client: &Client, [old, new]: [&str; 2]) {
    let node = fs::read_to_string(gateway.path("sluice.toml")).unwrap();
    assert!(node.contains(old));
    fs::write(gateway.path("sluice.toml"), node.replace(old, new)).unwrap();
    let request = v1::ReloadInterfacesRequest { force: true, ..Default::default() };
    client.reload_interfaces(request).unwrap();
}

#[test]
fn interface_in_a_reused_slot_inherits_no_port_mac_or_counter() {
    enter_new_namespaces();
    let (trunk, old) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (_second, new) = (Wire::cable("vm2", "p3"), Wire::cable("vm3", "p4"));
    let (gateway, client) = start("", &interfaces(), &site());
    client.wait_forwarding(3);
    assert_carries(&trunk, &old, 1);
    let has_macs = || client.mac_lines().iter().any(|line| line.contains("a1"));
    wait_for("the station", || has_macs().then_some(()));
    let section = |name: &str| format!("[interfaces.{name}]\nkind = \"af_packet\"\n");

    edit(&gateway, &client, [&section("vm1"), "# here\n"]);
    edit(&gateway, &client, ["# here\n", &section("vm3")]);

    let request = v1::ListInterfacesRequest::default();
    let listed = client.state(|mut c| async move { c.list_interfaces(request).await }).unwrap();
    assert_eq!(client.status().workers[0].interfaces, ["eth1", "vm3", "vm2"], "by slot");
    let vm3 = listed.interfaces.iter().find(|one| one.name == "vm3").unwrap();
    assert_eq!((vm3.counters.unwrap().rx_packets, vm3.ports.len()), (0, 0));
    assert!(!has_macs());
    new.send(&frame(ALL, test_mac(5), 2));
    let dropped = wait_for("the drop", || {
        client.drops().into_iter().find(|one| one.port == "interfaces/vm3")
    });
    assert_eq!((dropped.reason.as_str(), dropped.frames), ("port_unbound", 1));
    gateway.stop();
}

#[test]
fn connected_memif_can_be_removed_and_added_again() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let folder = tempfile::tempdir().unwrap();
    let (socket, folder) = (folder.path().join("memif"), folder.path().display());
    let memif = format!("[interfaces.m]\nkind = \"memif\"\nsocket = \"{}\"\n", socket.display());
    let (gateway, client) = start("", &format!("{memif}{INTERFACES}"), SITE);
    client.wait_forwarding(2);
    let own = format!(
        "name = \"peer\"\nstate = \"{folder}/state\"\n[control]\nsocket = \"{folder}/s\"\n"
    );
    let node = NodeFile::parse("peer.toml", &format!("{own}{memif}role = \"client\"\n")).unwrap();
    let peer = bring_up::start(&node, &Environment::default()).unwrap();
    let wait_link = |state: LinkState| {
        let device = &peer.running.interfaces[0].device;
        wait_for("the peer's link", || (device.link() == state).then_some(()));
    };
    wait_link(LinkState::Up);

    with_traffic(&client, (&trunk, &guest), || {
        edit(&gateway, &client, [&memif, "# here\n"]);
        wait_link(LinkState::Down);
        assert!(!socket.exists());
        edit(&gateway, &client, ["# here\n", &memif]);
        assert!(socket.exists());
    });

    wait_no_interface_condition(&client);
    gateway.stop();
}

#[test]
fn af_xdp_trunk_recovers_from_a_kill_and_a_recreated_interface() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    // The trunk lets the kernel choose its mode, and the access port, the last section, forces copies.
    let interfaces = INTERFACES.replace("af_packet", "af_xdp") + "zero_copy = false\n";
    let (mut gateway, client) = start("", &interfaces, SITE);
    client.wait_forwarding(2);
    assert_carries(&trunk, &guest, 1);

    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    let has_carrier = || fs::read_to_string("/sys/class/net/p1/carrier").unwrap().trim() == "1";
    wait_for("the carrier to go", || (!has_carrier()).then_some(()));
    let client = gateway.start();
    client.wait_forwarding(2);
    assert_carries(&trunk, &guest, 2);

    ip("link del eth1");
    wait_condition(&client, "INTERFACE_GONE", "interfaces/eth1");
    let trunk = Wire::cable("eth1", "p1");
    wait_no_interface_condition(&client);
    client.wait_forwarding(2);
    assert_carries(&trunk, &guest, 3);
    gateway.stop();
}
