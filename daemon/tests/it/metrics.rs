//! `/metrics` of the real daemon.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};

use crate::frames::{ALL, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, wait_for};
use crate::wire::Wire;

const ADDRESS: &str = "127.0.0.1:7480";

/// Sends an HTTP GET and returns the full response, or `None` if the daemon is not listening.
fn get(target: &str) -> Option<String> {
    let mut stream = TcpStream::connect(ADDRESS).ok()?;
    write!(stream, "GET {target} HTTP/1.1\r\nhost: gw-a\r\n\r\n").unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    Some(answer)
}

#[test]
fn occupied_metrics_port_does_not_stop_forwarding_and_is_bound_once_free() {
    enter_new_namespaces();
    let (switch, vm) = (Wire::cable("eth1", "sw1"), Wire::cable("vm1", "guest"));
    let other_program = TcpListener::bind(ADDRESS).unwrap();
    let mut gateway = Gateway::new(&format!("[metrics]\nlisten = \"{ADDRESS}\"\n{INTERFACES}"));
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);
    let why = wait_for("the condition", || client.message_of("METRICS_UNSERVED"));
    assert!(why.starts_with("cannot listen at 127.0.0.1:7480: Address already in use"), "{why}");
    switch.send(&tagged(300, ALL, test_mac(1), 1));
    wait_for("the VLAN to open", || {
        switch.send(&tagged(10, ALL, test_mac(1), 2));
        vm.receive()
    });

    drop(other_program);

    for series in [
        r#"sluice_cluster_has_quorum{host="gw-a"} 1"#,
        r#"sluice_drops_total{host="gw-a",port="trunks/t1",reason="vlan_unknown",severity="config"} 1"#,
        r#"sluice_port_macs{host="gw-a",port="trunks/t1"} 1"#,
        r#"sluice_bridge_macs{host="gw-a",bridge="web"} 1"#,
        r#"sluice_vlan_forwarding{host="gw-a",port="trunks/t1",vlan="10"} 1"#,
    ] {
        wait_for(series, || {
            get("/metrics?vlans=1-99")?.lines().find(|line| *line == series).map(drop)
        });
    }
    assert_eq!(client.message_of("METRICS_UNSERVED"), None);
    assert!(!get("/metrics").unwrap().contains("vlan=\"10\""));
    assert!(get("/metrics?vlans=5000").unwrap().starts_with("HTTP/1.1 400"));
    assert!(get("/v1/bridges").unwrap().starts_with("HTTP/1.1 404"));
    gateway.stop();
}
