//! Descriptions and labels on a running gateway.

use std::fs;

use proto::v1;

use crate::frames::{ALL, number, tagged, test_mac};
use crate::gateway::{Gateway, enter_new_namespaces, wait_for};
use crate::wire::Wire;

#[test]
fn description_changes_keep_forwarding_and_survive_a_restart() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, client) = Gateway::start_default();
    trunk.send(&tagged(10, ALL, test_mac(1), 0));
    assert_eq!(number(&guest.expect()), 0);
    let learned = wait_for("the MAC", || Some(client.mac_lines()).filter(|macs| !macs.is_empty()));
    let text = "to \"leaf1\"\\Et12\n\t# Zürich \u{1b}[2J\u{202e}😀 ";

    let names = ["hosts/gw-a", "bridges/web", "trunks/t1", "vlanLinks/gw/10", "accessPorts/a1"];
    for (name, sent) in names.into_iter().zip(1..) {
        let (name, description) = (name.to_owned(), text.to_owned());
        let request = v1::UpdateResourceRequest {
            resource: Some(v1::Resource { name, description, ..Default::default() }),
            update_mask: Some(pbjson_types::FieldMask { paths: vec!["description".to_owned()] }),
            ..Default::default()
        };
        client.config(|mut c| async move { c.update_resource(request).await }).unwrap();
        assert_eq!(client.mac_lines(), learned);
        trunk.send(&tagged(10, ALL, test_mac(1), sent));
        assert_eq!(number(&guest.expect()), sent);
    }

    let revision = client.status().revision;
    gateway.signal(nix::sys::signal::Signal::SIGTERM);
    gateway.wait();
    let copy = bridge_model::site::parse("copy", &fs::read_to_string(gateway.site()).unwrap());
    let descriptions: Vec<_> =
        copy.unwrap().metadata.values().map(|m| m.description.clone()).collect();
    assert_eq!(descriptions, [text; 5]);
    let client = gateway.start();
    client.wait_programmed(revision);
    let request = v1::GetResourceRequest { name: "trunks/t1".to_owned() };
    let stored = client.config(|mut c| async move { c.get_resource(request).await }).unwrap();
    assert_eq!(stored.description, text);
    gateway.stop();
}

#[test]
fn adding_a_static_mac_again_keeps_its_description() {
    enter_new_namespaces();
    let _cables = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (gateway, client) = Gateway::start_default();
    let mac = "52:54:00:00:00:07";
    let document =
        format!("staticMacs: [{{bridge: web, mac: '{mac}', port: a1, description: printer}}]");
    let applied = client.apply(v1::ApplyRequest { document, ..Default::default() }).unwrap();
    client.wait_programmed(applied.revision);

    let (bridge, port) = ("web".to_owned(), "t1".to_owned());
    let moved =
        v1::StaticMac { bridge, mac: mac.to_owned(), port, vid: Some(10), ..Default::default() };
    let request = v1::AddMacRequest { mac: Some(moved), ..Default::default() };
    client.state(|mut c| async move { c.add_mac(request).await }).unwrap();

    let request = v1::GetResourceRequest { name: format!("staticMacs/web/{mac}") };
    let stored = client.config(|mut c| async move { c.get_resource(request).await }).unwrap();
    assert_eq!(stored.description, "printer");
    gateway.stop();
}
