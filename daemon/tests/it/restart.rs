//! Tests of the state that survives a crash or a clean restart.

use std::fs;
use std::time::Duration;

use nix::sys::signal::Signal;
use proto::v1;

use crate::client::Client;
use crate::frames::{ALL, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, wait_for};
use crate::wire::Wire;

fn apply(client: &Client, text: &str, request_id: &str) -> v1::ApplyResponse {
    let request = v1::ApplyRequest {
        document: text.to_owned(),
        request_id: request_id.to_owned(),
        ..Default::default()
    };
    client.apply(request).unwrap()
}

/// Starts a gateway whose interfaces are null devices, for tests that send no frames.
fn idle() -> (Gateway, Client) {
    let mut gateway =
        Gateway::new("[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n");
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    (gateway, client)
}

/// Kills the daemon with SIGKILL, and deletes its log.
fn kill(gateway: &mut Gateway) {
    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    fs::remove_file(gateway.path("log")).unwrap();
}

#[test]
fn killed_daemon_restarts_with_the_same_site_and_forwards() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, client) = Gateway::start_default();
    let revision = apply(&client, "bridges: [{name: db}]", "").revision;
    let file = fs::read_to_string(gateway.site()).unwrap();

    for round in 0..3 {
        kill(&mut gateway);
        assert!(gateway.socket().exists(), "a killed daemon leaves its socket");
        let client = gateway.start();
        client.wait_forwarding(2);
        assert_eq!(client.status().revision, revision);
        assert_eq!(client.revisions().len(), 2);
        trunk.send(&tagged(10, ALL, test_mac(1), round));
        assert_eq!(number(&guest.expect()), round);
        assert_eq!(fs::read_to_string(gateway.site()).unwrap(), file);
        // Reading the store must not reinstall old revisions.
        assert!(!gateway.log().contains("site changed"), "{}", gateway.log());
        assert_eq!(client.conditions(), []);
    }

    gateway.stop();
}

#[test]
fn invalid_site_file_is_fatal_only_without_a_store() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, client) = Gateway::start_default();
    let revision = apply(&client, "bridges: [{name: db}]", "").revision;
    let typo = SITE.replace("bridges: [{name: web}]", "bridges: [{nmae: web}]");

    kill(&mut gateway);
    fs::write(gateway.site(), &typo).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);
    client.wait_programmed(revision);

    assert_eq!(client.status().revision, revision);
    wait_for("the refusal", || client.message_of("SITE_REFUSED"));
    let conditions = client.status().conditions;
    assert_eq!(conditions[0].reason, "SITE_REFUSED");
    assert!(conditions[0].message.contains("site.yaml:2:"), "{}", conditions[0].message);
    assert!(gateway.log().contains("starting from the cluster's store"), "{}", gateway.log());
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), typo, "it is somebody's work");
    trunk.send(&tagged(10, ALL, test_mac(1), 1));
    assert_eq!(number(&guest.expect()), 1);
    gateway.stop();

    // Without a store, an invalid site file is fatal.
    let fresh = Gateway::new(INTERFACES);
    fs::write(fresh.site(), SITE.replace("bridges:", "birdges:")).unwrap();
    let (code, output) = fresh.run(&[]);
    assert_eq!(code, 5, "{output}");
    assert!(output.contains("site.yaml:2:"), "{output}");
}

#[test]
fn acknowledged_changes_survive_a_crash() {
    let (mut gateway, client) = idle();
    let mut revisions = client.revisions();
    for number in 1..=20 {
        let text = format!("bridges: [{{name: b{number}, vni: {number}}}]");
        revisions.insert(0, apply(&client, &text, "").revision);
    }

    kill(&mut gateway);
    let client = gateway.start();

    assert_eq!(client.revisions(), revisions);
    assert_eq!(client.status().revision, revisions[0]);
    gateway.stop();
}

#[test]
fn cluster_store_revision_overrides_the_number_in_the_revision_file() {
    let (mut gateway, client) = idle();
    let revision = apply(&client, "bridges: [{name: a}]", "").revision;
    kill(&mut gateway);
    // Give the revision file a higher revision number, as if the site file came from another cluster.
    let note = gateway.path("state/revision");
    let fingerprint = fs::read_to_string(&note).unwrap().split_once(' ').unwrap().1.to_owned();
    fs::write(&note, format!("9999 {fingerprint}")).unwrap();

    let client = gateway.start();

    wait_for("the store", || (client.status().revision == revision).then_some(()));
    wait_for("the workers", || (client.status().applied_revision == revision).then_some(()));
    assert!(fs::read_to_string(&note).unwrap().starts_with(&format!("{revision} ")));
    assert!(apply(&client, "bridges: [{name: b}]", "").revision > revision);
    gateway.stop();
}

#[test]
fn request_repeated_after_a_restart_gets_the_original_response() {
    let (mut gateway, client) = idle();
    let first = apply(&client, "bridges: [{name: a}]", "id-1");
    let newest = apply(&client, "bridges: [{name: b}]", "").revision;

    kill(&mut gateway);
    let client = gateway.start();

    let again = apply(&client, "bridges: [{name: a}]", "id-1");
    assert_eq!((again.revision, again.differences), (first.revision, first.differences));
    assert_eq!(client.status().revision, newest);
    gateway.stop();
}

#[test]
fn single_host_applies_a_site_file_edited_while_stopped() {
    let (mut gateway, client) = idle();
    let before = apply(&client, "bridges: [{name: a}]", "").revision;
    gateway.signal(Signal::SIGTERM);
    assert_eq!(gateway.wait().code(), Some(0));
    let edited = SITE.replace("{name: web}]", "{name: web}, {name: db}]  # mine");
    fs::write(gateway.site(), &edited).unwrap();

    let client = gateway.start();

    let revision = wait_for("the edit", || {
        let revision = client.status().revision;
        (revision > before).then_some(revision)
    });
    assert_eq!(client.revisions()[0], revision, "it is a change like any other");
    client.wait_programmed(revision);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), edited, "with the author's words");
    let conditions = client.conditions();
    assert!(!conditions.iter().any(|(reason, _)| reason.starts_with("SITE")), "{conditions:?}");
    gateway.stop();
}

fn site_conditions(client: &Client) -> Vec<(String, String)> {
    let conditions = client.status().conditions.into_iter();
    conditions.filter(|c| c.reason.starts_with("SITE")).map(|c| (c.reason, c.message)).collect()
}

/// A crash right before the new copy's rename leaves the same files.
#[test]
fn offline_edit_of_an_outdated_copy_undoes_no_change() {
    let (mut gateway, client) = idle();
    apply(&client, "bridges: [{name: first}]", "");
    let outdated = fs::read_to_string(gateway.site()).unwrap();
    let last = apply(&client, "bridges: [{name: second}]", "").revision;
    kill(&mut gateway);
    fs::write(gateway.site(), outdated.replace("name: first", "name: edited")).unwrap();

    let client = gateway.start();

    let (reason, message) = wait_for("the refusal", || site_conditions(&client).pop());
    assert_eq!(reason, "SITE_REFUSED");
    assert!(message.contains("redo the edit"), "{message}");
    assert_eq!(client.status().revision, last);
    gateway.stop();
}

#[test]
fn status_says_why_the_reload_of_an_outdated_copy_was_refused() {
    let (gateway, client) = idle();
    apply(&client, "bridges: [{name: first}]", "");
    let outdated = fs::read_to_string(gateway.site()).unwrap();
    apply(&client, "bridges: [{name: second}]", "");
    fs::write(gateway.site(), outdated).unwrap();

    gateway.signal(Signal::SIGHUP);

    let is_refusal = |(reason, _): &(String, String)| reason == "SITE_REFUSED";
    let (_, message) =
        wait_for("the refusal", || site_conditions(&client).pop().filter(is_refusal));
    assert!(message.contains("redo the edit"), "{message}");
    gateway.stop();
}

#[test]
fn offline_edit_beside_an_unconfirmed_change_waits_for_a_reload() {
    let (mut gateway, client) = idle();
    let request = v1::ApplyRequest {
        document: "bridges: [{name: trial}]".to_owned(),
        confirm_timeout: Some(Duration::from_mins(10).into()),
        ..Default::default()
    };
    client.apply(request).unwrap();
    kill(&mut gateway);
    let text = fs::read_to_string(gateway.site()).unwrap();
    fs::write(gateway.site(), text.replace("name: trial", "name: edited")).unwrap();

    let client = gateway.start();

    let (reason, _) = wait_for("the edit", || site_conditions(&client).pop());
    assert_eq!(reason, "SITE_FILE_EDITED");
    gateway.stop();
}

#[test]
fn deleted_site_file_is_rewritten() {
    let (mut gateway, client) = idle();
    apply(&client, "bridges: [{name: a}]", "");
    fs::remove_file(gateway.site()).unwrap();
    wait_for("the copy", || fs::read_to_string(gateway.site()).ok());
    assert_eq!(client.conditions(), []);

    gateway.signal(Signal::SIGTERM);
    assert_eq!(gateway.wait().code(), Some(0));
    fs::remove_file(gateway.site()).unwrap();
    let client = gateway.start();

    let copy = wait_for("the copy", || fs::read_to_string(gateway.site()).ok());
    assert!(copy.contains("name: a"), "{copy}");
    assert_eq!(client.status().vlan_link_count, 1);
    gateway.stop();
}
