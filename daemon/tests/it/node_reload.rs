//! Tests that a reload applies the node file's interfaces, unless the file is invalid or truncated.

use std::fs;

use nix::sys::signal::Signal;
use proto::v1::{self, ErrorReason};

use crate::added_interfaces::{Bench, TRUNK, assert_refused};
use crate::gateway::{INTERFACES, SITE, wait_for};

const VM1: &str = "[interfaces.vm1]\nkind = \"af_packet\"\n";

#[test]
fn sighup_adds_and_removes_interfaces_and_names_the_keys_that_need_a_restart() {
    let bench = Bench::start(TRUNK);
    let first = bench.node_file();

    bench.write_node_file(&format!("stations = 1000\n{first}{VM1}"));
    bench.gateway.signal(Signal::SIGHUP);

    let restart = wait_for("the condition", || bench.client.message_of("RESTART_NEEDED"));
    assert!(restart.ends_with("has changed: stations"), "{restart}");
    assert_eq!(bench.client.interface_list(), "eth1:1500 vm1:1500");
    bench.assert_frame_crosses(1);

    // Remove the port and its interface in one reload.
    fs::write(bench.gateway.site(), SITE.split("accessPorts").next().unwrap()).unwrap();
    bench.write_node_file(&first);
    bench.gateway.signal(Signal::SIGHUP);

    wait_for("its end", || bench.client.message_of("RESTART_NEEDED").is_none().then_some(()));
    assert_eq!(bench.client.interface_list(), "eth1:1500");
}

#[test]
fn invalid_empty_or_truncated_node_file_changes_nothing() {
    use ErrorReason::{InterfaceInUse, NodeFileInvalid};
    let bench = Bench::start(INTERFACES);
    let whole = bench.node_file();
    let before = |text| whole.split(text).next().unwrap();
    let reload = || bench.client.reload_interfaces(v1::ReloadInterfacesRequest::default());

    for (text, reason, expected) in [
        ("", NodeFileInvalid, "is empty"),
        ("\0\0\0\0", NodeFileInvalid, "sluice.toml"),
        (&whole.replace("af_packet", "packet"), NodeFileInvalid, "unknown kind"),
        (before("_packet"), NodeFileInvalid, "sluice.toml:7:"),
        (before(TRUNK), NodeFileInvalid, "looks cut off"),
        (before(VM1), InterfaceInUse, "accessPorts/a1"),
    ] {
        bench.write_node_file(text);
        assert_refused(reload(), reason, expected);
        assert!(bench.client.message_of("NODE_FILE_REFUSED").unwrap().contains(expected));
    }
    bench.write_node_file(&whole.replace(VM1, &format!("{VM1}mtu = 9000\n")));
    assert_refused(reload(), ErrorReason::LimitExceeded, "restart sluiced to apply the node file");
    let mut conditions = bench.client.status().conditions.into_iter();
    let remedy = conditions.find(|it| it.reason == "NODE_FILE_REFUSED").unwrap().remedy;
    assert!(remedy.starts_with("Drain the host and restart"), "{remedy}");
    fs::remove_file(bench.gateway.path("sluice.toml")).unwrap();
    assert_refused(reload(), NodeFileInvalid, "cannot read the node file");

    assert_eq!(bench.client.interface_list(), "eth1:1500 vm1:1500");
    bench.assert_frame_crosses(1);
    bench.write_node_file(before(VM1));
    let forced = v1::ReloadInterfacesRequest { force: true, validate_only: false };
    assert_eq!(bench.client.reload_interfaces(forced).unwrap(), "REMOVED vm1 accessPorts/a1");
    assert_eq!(bench.client.message_of("NODE_FILE_REFUSED"), None);
    assert!(bench.client.message_of("PORT_WAITING").is_some());
}
