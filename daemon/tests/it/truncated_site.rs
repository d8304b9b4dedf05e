//! Tests of empty or truncated site files and documents, comment backups, and a restore without the cluster.

use std::fs;

use nix::sys::signal::Signal;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};

use crate::client::Client;
use crate::gateway::{Gateway, SITE, wait_for};

const NULL_INTERFACES: &str =
    "[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n";

fn started_with(text: &str) -> (Gateway, Client) {
    let mut gateway = Gateway::new(NULL_INTERFACES);
    fs::write(gateway.site(), text).unwrap();
    let client = gateway.start();
    wait_for("the site", || export(&client).contains("web").then_some(()));
    (gateway, client)
}

fn export(client: &Client) -> String {
    let request = v1::ExportRequest {};
    client.config(|mut c| async move { c.export(request).await }).unwrap().document
}

fn reload(client: &Client) -> Result<v1::ReloadResponse, Failure> {
    let request = v1::ReloadRequest::default();
    let answer = client.config(|mut c| async move { c.reload(request).await });
    answer.map_err(|status| Failure::from_status(&status).unwrap())
}

fn part(text: &str) -> v1::ApplyRequest {
    v1::ApplyRequest { document: text.to_owned(), ..Default::default() }
}

fn whole(text: &str) -> v1::ApplyRequest {
    v1::ApplyRequest { prune: true, ..part(text) }
}

fn first_lines(text: &str, count: usize) -> String {
    text.split_inclusive('\n').take(count).collect()
}

/// Returns empty or truncated versions of [`SITE`] and its export, each with the expected error text.
fn damaged_documents(exported: &str) -> [(String, &'static str); 5] {
    [
        (String::new(), "is empty;"),
        ("# to be filled in\n".to_owned(), "is empty except for comments"),
        (first_lines(exported, 5), "is cut off"),
        ("hosts:\n- name: gw-a\nbridges:\n".to_owned(), "has no value"),
        (first_lines(SITE, 2), "equals a longer document"),
    ]
}

fn condition(client: &Client, reason: &str) -> Option<String> {
    let mut conditions = client.status().conditions.into_iter();
    conditions.find(|found| found.reason == reason).map(|found| found.message)
}

fn wait_until_file_is_in_force(client: &Client) {
    wait_for("no complaint about the file", || {
        client.conditions().iter().all(|(reason, _)| !reason.starts_with("SITE")).then_some(())
    });
}

#[test]
fn empty_or_truncated_site_is_refused_by_apply_and_reload() {
    let (gateway, client) = started_with(SITE);
    let before = export(&client);

    for (text, cause) in damaged_documents(&before) {
        fs::write(gateway.site(), &text).unwrap();
        let applied = Failure::from_status(&client.apply(whole(&text)).unwrap_err()).unwrap();
        for refusal in [applied, reload(&client).unwrap_err()] {
            assert_eq!(refusal.reason, ErrorReason::SiteInvalid);
            assert!(refusal.message.contains(cause), "{text:?}: {refusal}");
        }
        assert_eq!(export(&client), before);
    }

    // Writing the export back repairs the file.
    fs::write(gateway.site(), &before).unwrap();
    assert_eq!(reload(&client).unwrap().differences, []);
    wait_until_file_is_in_force(&client);
    client.apply(part("bridges: [{name: db}]")).unwrap();
    gateway.stop();
}

#[test]
fn site_file_truncated_while_stopped_is_refused_and_the_site_kept() {
    let (mut gateway, mut client) = started_with(SITE);
    let before = export(&client);

    for (text, cause) in damaged_documents(&before) {
        gateway.signal(Signal::SIGTERM);
        assert_eq!(gateway.wait().code(), Some(0));
        fs::write(gateway.site(), &text).unwrap();

        client = gateway.start();

        let message = wait_for("the refusal", || condition(&client, "SITE_REFUSED"));
        assert!(message.contains(cause), "{text:?}: {message}");
        client.wait_forwarding(2);
        assert_eq!(export(&client), before);
    }

    fs::remove_file(gateway.site()).unwrap();
    wait_until_file_is_in_force(&client);
    assert!(fs::read_to_string(gateway.site()).unwrap().ends_with(&before));
    gateway.stop();
}

#[test]
fn truncation_check_allows_deliberately_shortened_or_empty_sites() {
    let (gateway, client) = started_with(SITE);
    fs::write(gateway.site(), first_lines(SITE, 5)).unwrap();
    assert_eq!(reload(&client).unwrap().differences.len(), 1);
    fs::write(gateway.site(), first_lines(SITE, 1) + "# end of site\n").unwrap();
    assert_eq!(reload(&client).unwrap().differences.len(), 4);

    let by_flag = v1::ApplyRequest { allow_empty: true, ..whole("") };
    for emptying in [whole("{}"), whole("bridges: []\n"), by_flag] {
        client.apply(whole(SITE)).unwrap();
        assert_eq!(client.apply(emptying).unwrap().differences.len(), 6);
    }
    gateway.stop();
}

#[test]
fn first_site_file_rewrite_backs_up_comments_and_reports_the_backup_path() {
    let commented = format!("# Rack 4, ticket 4711\n{SITE}");
    let (gateway, client) = started_with(&commented);
    let backup = gateway.path("conf/site.yaml.bak.1");
    let mentions = |notes: &[String]| notes.iter().any(|note| note.contains("site.yaml.bak"));

    let first = client.apply(part("bridges: [{name: db}]")).unwrap();
    wait_for("the rewrite", || {
        fs::read_to_string(gateway.site()).unwrap().contains("name: db").then_some(())
    });
    let second = client.apply(part("bridges: [{name: mail}]")).unwrap();

    assert_eq!(fs::read_to_string(backup).unwrap(), commented);
    assert_eq!([mentions(&first.notes), mentions(&second.notes)], [true, false]);
    gateway.stop();
}

#[test]
fn restore_on_a_fresh_host_reports_vlans_waiting_for_missing_hosts() {
    let (original, client) = started_with(&SITE.replace("gw-a", "gw-b"));
    let backup = client.backup();
    assert_eq!(condition(&client, "VLANS_WAITING"), None, "gw-b may run beside it");
    original.stop();
    let mut fresh = Gateway::new(NULL_INTERFACES);
    let client = fresh.start();

    client.restore(backup);

    let message = wait_for("the condition", || condition(&client, "VLANS_WAITING"));
    assert_eq!(message, "VLAN 10 waits for host gw-b");
    client.apply(whole(SITE)).unwrap();
    wait_for("its end", || condition(&client, "VLANS_WAITING").is_none().then_some(()));
    fresh.stop();
}
