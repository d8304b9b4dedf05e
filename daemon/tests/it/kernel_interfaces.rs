//! Tests that the daemon restores the original settings of kernel interfaces.

use std::fs;

use nix::sys::signal::Signal;

use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, ip, wait_for};
use crate::wire::Wire;

const MORE: &str = "[interfaces.jumbo]\nkind = \"af_packet\"\n[interfaces.tap0]\nkind = \"tap\"\n";

fn setting(interface: &str, name: &str) -> String {
    fs::read_to_string(format!("/sys/class/net/{interface}/{name}")).unwrap().trim().to_owned()
}

/// Returns an interface's MTU, flags and MAC. The flags show promiscuous mode, however it was enabled.
fn settings(interface: &str) -> String {
    let values = ["mtu", "flags", "address"].map(|name| setting(interface, name));
    format!("{interface} {}", values.join(" "))
}

fn all_settings() -> [String; 4] {
    ["eth1", "vm1", "jumbo", "tap0"].map(settings)
}

/// Sets up a gateway whose trunk `eth1` is up, whose `vm1` is down with a small MTU, and whose tap is persistent.
fn gateway() -> Gateway {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"), Wire::cable("jumbo", "p3"));
    ip("link set vm1 down mtu 1400");
    ip("link set jumbo mtu 9000 promisc on");
    ip("tuntap add tap0 mode tap multi_queue");
    ip("link set tap0 up mtu 2000");
    let gateway = Gateway::new(&format!("{INTERFACES}{MORE}"));
    fs::write(gateway.site(), SITE).unwrap();
    gateway
}

/// Starts and kills the daemon, then waits until the link watchdog has taken the trunk down.
fn crash(gateway: &mut Gateway) {
    gateway.start().wait_forwarding(2);
    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    wait_for("the link watchdog", || (setting("p1", "carrier") == "0").then_some(()));
}

#[test]
fn stop_restores_interface_settings_and_start_never_lowers_an_mtu() {
    let mut gateway = gateway();
    let found = all_settings();

    gateway.start().wait_forwarding(2);
    assert_eq!(["eth1", "vm1", "jumbo"].map(|one| setting(one, "mtu")), ["1508", "1508", "9000"]);
    assert_eq!(setting("vm1", "flags"), "0x1103", "up and promiscuous");
    gateway.stop();

    assert_eq!(all_settings(), found);
}

#[test]
fn original_interface_settings_are_restored_at_the_first_stop_after_a_crash() {
    let mut gateway = gateway();
    let found = all_settings();
    crash(&mut gateway);
    assert_eq!(setting("vm1", "flags"), "0x1003", "promiscuous mode ends with the process");

    gateway.start().wait_forwarding(2);
    gateway.stop();

    assert_eq!(all_settings(), found);
}

#[test]
fn interfaces_removed_from_node_file_after_a_crash_are_restored_at_startup() {
    let mut gateway = gateway();
    let found = all_settings();
    crash(&mut gateway);
    let node = fs::read_to_string(gateway.path("sluice.toml")).unwrap();
    let node = node.replace(&format!("{INTERFACES}{MORE}"), "");
    fs::write(gateway.path("sluice.toml"), node).unwrap();

    gateway.start();

    assert_eq!(all_settings(), found);
    assert_eq!(fs::read_dir(gateway.path("state/kernel-interfaces")).unwrap().count(), 0);
    gateway.stop();
}

#[test]
fn interface_removed_by_reload_gets_its_settings_back() {
    let mut gateway = gateway();
    let found = settings("vm1");
    gateway.start().wait_forwarding(2);
    assert_ne!(settings("vm1"), found);

    let node = fs::read_to_string(gateway.path("sluice.toml")).unwrap();
    let node = node.replace("[interfaces.vm1]\nkind = \"af_packet\"\n", "");
    fs::write(gateway.path("sluice.toml"), node).unwrap();
    fs::write(gateway.site(), SITE.split("accessPorts").next().unwrap()).unwrap();
    gateway.signal(Signal::SIGHUP);

    wait_for("vm1 to be as it was", || (settings("vm1") == found).then_some(()));
    gateway.stop();
}
