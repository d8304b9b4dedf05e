//! Tests that the kernel's tap of an underlay link keeps its addresses when the daemon restarts.

use std::collections::BTreeSet;
use std::fs;
use std::net::Ipv6Addr;
use std::process::Command;

use bridge_model::types::MacAddr;
use nix::sys::signal::Signal;

use super::{INTERFACES, SITE, Scene};
use crate::gateway::{ip, wait_for};

/// Waits until `tap0` has exactly these IP addresses.
#[track_caller]
fn wait_for_addresses(expected: &[&str]) {
    let expected: BTreeSet<&str> = expected.iter().copied().collect();
    wait_for("the tap's addresses", || {
        let words = ["-brief", "address", "show", "dev", "tap0"];
        let text = String::from_utf8(Command::new("ip").args(words).output().ok()?.stdout).ok()?;
        // The name and the state precede the addresses.
        let found: BTreeSet<&str> = text.split_whitespace().skip(2).collect();
        (found == expected).then_some(())
    });
}

#[test]
fn kernel_tap_keeps_its_mac_and_addresses_across_a_crash() {
    let site = SITE.replace("KERNEL", "kernel: tap0, ");
    let with_tap = format!("{INTERFACES}[interfaces.tap0]\nkind = \"tap\"\n");
    let mut scene = Scene::start(&site, &with_tap);
    let mac = scene.client.underlay().links.remove(0).mac;
    let [a, b, c, d, e, f] = mac.parse::<MacAddr>().unwrap().octets();
    let bytes: [u8; 16] = [0xfe, 0x80, 0, 0, 0, 0, 0, 0, a ^ 2, b, c, 0xff, 0xff, d, e, f];
    let link_local = format!("{}/64", Ipv6Addr::from(bytes));
    wait_for_addresses(&[link_local.as_str()]);
    ip("addr add 198.51.100.1/32 dev tap0");
    ip("addr add 192.0.2.1/24 dev tap0");
    ip("addr add 2001:db8::1/64 dev tap0");
    wait_for("the record of the site's addresses", || {
        let record = fs::read_to_string(scene.gateway.path("state/tap-addresses")).ok()?;
        (record == "tap0 192.0.2.1/24\ntap0 2001:db8::1/64\n").then_some(())
    });

    scene.gateway.signal(Signal::SIGKILL);
    scene.gateway.wait();
    scene.gateway.start();

    wait_for_addresses(&[link_local.as_str(), "192.0.2.1/24", "2001:db8::1/64"]);
    assert_eq!(fs::read_to_string("/sys/class/net/tap0/address").unwrap().trim(), mac);
    scene.address();
    scene.ping(56);
    scene.gateway.stop();
}
