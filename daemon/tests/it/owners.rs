//! A controller's objects beside a person who edits the site file.

use std::fs;

use bridge_model::types::Name;
use nix::sys::signal::Signal;
use proto::v1;

use crate::client::Client;
use crate::gateway::{Gateway, SITE, wait_for};

const INTERFACES: &str = "[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n";

/// Makes the bridge `name` on VLAN 100 the only network of the owner `neutron`.
fn provision(client: &Client, name: &str) {
    let document = format!(
        "bridges: [{{name: {name}}}]\nvlanLinks: [{{gatewayBridge: gw, vid: 100, bridge: {name}}}]"
    );
    let owner = "neutron".to_owned();
    client.apply(v1::ApplyRequest { document, owner, prune: true, ..Default::default() }).unwrap();
}

fn reload(client: &Client) -> Result<(), String> {
    let request = v1::ReloadRequest::default();
    let loaded = client.config(|mut c| async move { c.reload(request).await });
    loaded.map(drop).map_err(|status| status.message().to_owned())
}

/// Waits until the site file is in force and has exactly these bridges, and two objects with an owner.
#[track_caller]
fn await_file(gateway: &Gateway, client: &Client, bridges: &[&str]) {
    wait_for(&format!("a site file with {bridges:?}"), || {
        let text = fs::read_to_string(gateway.site()).ok()?;
        let site = bridge_model::site::parse("site", &text).ok()?;
        let has_bridges = site.bridges.keys().map(Name::as_str).eq(bridges.iter().copied());
        let is_loaded = client.conditions().iter().all(|(reason, _)| !reason.starts_with("SITE"));
        (has_bridges && site.owned().count() == 2 && is_loaded).then_some(())
    });
}

fn edit(gateway: &Gateway, from: &str, to: &str) -> String {
    let text = fs::read_to_string(gateway.site()).unwrap();
    assert!(text.contains(from), "{text}");
    let edited = text.replace(from, to);
    fs::write(gateway.site(), &edited).unwrap();
    edited
}

#[test]
fn edit_of_the_site_file_and_a_controllers_changes_both_survive() {
    let mut gateway = Gateway::new(INTERFACES);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    provision(&client, "x1");
    await_file(&gateway, &client, &["web", "x1"]);

    // The controller works while an edit waits.
    let edited = edit(&gateway, "bridges:\n", "bridges:\n  - {name: db}\n");
    provision(&client, "x2");
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), edited);
    reload(&client).unwrap();
    await_file(&gateway, &client, &["db", "web", "x2"]);

    // The person's own file knows nothing of the controller.
    fs::write(gateway.site(), SITE).unwrap();
    reload(&client).unwrap();
    await_file(&gateway, &client, &["web", "x2"]);

    edit(&gateway, "{name: x2,", "{name: x2, vni: 7,");
    assert!(reload(&client).unwrap_err().contains("bridges/x2 belongs to the owner neutron"));
    provision(&client, "x3");
    edit(&gateway, "{name: x2, vni: 7,", "{name: x2,");
    reload(&client).unwrap();
    await_file(&gateway, &client, &["web", "x3"]);

    // A standalone host loads a waiting edit when it starts.
    edit(&gateway, "bridges:\n", "bridges:\n  - {name: mail}\n");
    provision(&client, "x4");
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    let client = gateway.start();
    await_file(&gateway, &client, &["mail", "web", "x4"]);

    // A host that has lost its store gets the owners back from the file.
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    fs::remove_dir_all(gateway.path("state/cluster")).unwrap();
    let client = gateway.start();
    provision(&client, "x5");
    await_file(&gateway, &client, &["mail", "web", "x5"]);
    gateway.stop();
}
