//! Tests of `sluiced --reset-cluster`.

use std::fs;

use nix::sys::signal::Signal;

use crate::gateway::{Gateway, enter_new_namespaces};
use crate::wire::Wire;

#[track_caller]
fn check(gateway: &Gateway, options: &[&str], code: i32, words: &str) {
    let (exit, said) = gateway.run(&[&["--reset-cluster"], options].concat());
    assert!(exit == code && said.contains(words), "{exit}: {said}");
}

#[test]
fn reset_needs_a_stopped_daemon_and_keeps_the_site_only_on_request() {
    enter_new_namespaces();
    let _wires = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, _) = Gateway::start_default();
    let store = gateway.path("state/cluster/store");
    check(&gateway, &[], 4, "stop that member first");
    assert!(store.exists() && gateway.site().exists());

    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    check(&gateway, &["--keep-site"], 0, "store.old-");
    assert!(!store.exists());
    gateway.start().wait_forwarding(2);

    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    check(&gateway, &[], 0, "site.yaml.old-");
    assert!(!store.exists() && !gateway.site().exists());
    check(&gateway, &["--keep-site"], 3, "no site file to keep");
    fs::remove_dir_all(gateway.path("state")).unwrap();
    check(&gateway, &[], 3, "no such state folder");
}
