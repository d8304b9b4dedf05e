//! Disks that are full, read-only or damaged: what is acknowledged is kept, and frames flow.

use std::fs;
use std::os::unix::fs::FileExt as _;

use nix::mount::{MsFlags, mount};
use nix::sys::signal::Signal;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};

use crate::client::Client;
use crate::frames::{ALL, number, station, tagged};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, fill, wait_for};
use crate::wire::Wire;

/// Room for the store and for what is always kept free.
const STATE_OCTETS: u32 = 48 * 1024 * 1024;

fn apply(client: &Client, text: &str) -> Result<v1::ApplyResponse, Failure> {
    let request = v1::ApplyRequest { document: text.to_owned(), ..Default::default() };
    client.apply(request).map_err(|status| Failure::from_status(&status).unwrap())
}

fn bridges(client: &Client) -> u64 {
    let request = v1::ExportRequest {};
    let export = client.config(|mut c| async move { c.export(request).await }).unwrap();
    u64::try_from(export.document.lines().filter(|line| line.contains("vni:")).count()).unwrap()
}

/// The message of the condition, if it is shown.
fn condition(client: &Client, reason: &str) -> Option<String> {
    let conditions = client.status().conditions;
    conditions.into_iter().find(|c| c.reason == reason).map(|c| c.message)
}

fn remount(folder: &std::path::Path, flags: MsFlags) {
    let none: Option<&str> = None;
    mount(none, folder, none, MsFlags::MS_REMOUNT | flags, none).unwrap();
}

#[track_caller]
fn cross(trunk: &Wire, guest: &Wire, sent: u32) {
    trunk.send(&tagged(10, ALL, station(1), sent));
    assert_eq!(number(&guest.expect()), sent);
}

#[test]
fn a_site_file_that_cannot_follow_is_reported_until_it_does_and_the_change_is_made() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    let disk = gateway.small_disk("conf", 64 * 1024);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);
    let ballast = fill(&disk);

    let words = " # words".repeat(1000);
    let done = apply(&client, &format!("bridges: [{{name: db, vni: 7}}]{words}\n")).unwrap();

    assert!(done.programmed);
    assert_eq!(client.status().revision, done.revision);
    let message = condition(&client, "STATE_NOT_WRITABLE").unwrap();
    assert!(message.contains("site.yaml") && message.contains("space"), "{message}");
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), SITE);
    let names: Vec<_> = fs::read_dir(&disk).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(names.len(), 2, "{names:?}");
    cross(&trunk, &guest, 4);
    let done = apply(&client, "bridges: [{name: more, vni: 8}]").unwrap();
    assert!(condition(&client, "SITE_FILE_EDITED").is_none(), "nobody has edited it");

    // It is not left to the next change to write the copy.
    fs::remove_file(ballast).unwrap();
    wait_for("the copy", || condition(&client, "STATE_NOT_WRITABLE").is_none().then_some(()));
    assert_eq!(client.status().revision, done.revision);
    let copy = fs::read_to_string(gateway.site()).unwrap();
    assert!(copy.contains("db") && copy.contains("more"), "{copy}");
    assert_eq!(client.conditions(), []);
    gateway.stop();
}

#[test]
fn a_site_file_on_a_read_only_disk_does_not_keep_the_cluster_from_a_change() {
    let (mut gateway, disk) = on_disks("conf", 64 * 1024);
    let client = gateway.start();
    remount(&disk, MsFlags::MS_RDONLY);

    let done = apply(&client, "bridges: [{name: db, vni: 7}]").unwrap();

    assert!(done.programmed);
    assert!(condition(&client, "STATE_NOT_WRITABLE").is_some());
    // The store has it, whatever the file says.
    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    let client = gateway.start();
    assert_eq!(client.status().revision, done.revision);
    assert_eq!(bridges(&client), 1);
    assert!(condition(&client, "STATE_NOT_WRITABLE").is_some());
    remount(&disk, MsFlags::empty());
    wait_for("the copy", || condition(&client, "STATE_NOT_WRITABLE").is_none().then_some(()));
    assert!(fs::read_to_string(gateway.site()).unwrap().contains("vni: 7"));
    gateway.stop();
}

/// A gateway on the null device whose folder `name` is on a disk of its own.
fn on_disks(name: &str, octets: u32) -> (Gateway, std::path::PathBuf) {
    enter_new_namespaces();
    let gateway =
        Gateway::new("[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n");
    let disk = gateway.small_disk(name, octets);
    fs::write(gateway.site(), SITE).unwrap();
    (gateway, disk)
}

#[test]
fn a_full_state_disk_refuses_changes_loses_no_frame_and_recovers() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    let disk = gateway.small_disk("state", STATE_OCTETS);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);
    let before = client.status().revision;
    let ballast = fill(&disk);

    let failure = apply(&client, "bridges: [{name: db, vni: 7}]").unwrap_err();

    assert_eq!(failure.reason, ErrorReason::StorageFull, "{}", failure.message);
    assert!(failure.message.contains("nothing was changed"), "{}", failure.message);
    assert_eq!(client.status().revision, before);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), SITE);
    for sent in 0..100 {
        cross(&trunk, &guest, sent);
    }
    wait_for("the warning", || condition(&client, "DISK_LOW"));

    fs::remove_file(ballast).unwrap();
    assert!(apply(&client, "bridges: [{name: db, vni: 7}]").unwrap().programmed);
    wait_for("no condition", || client.conditions().is_empty().then_some(()));
    gateway.stop();
}

#[test]
fn a_state_folder_that_is_read_only_at_the_start_leaves_the_site_file_in_force_until_it_is_not() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    let disk = gateway.small_disk("state", STATE_OCTETS);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    let done = apply(&client, "bridges: [{name: db, vni: 7}]").unwrap();
    gateway.signal(Signal::SIGTERM);
    assert_eq!(gateway.wait().code(), Some(0));
    remount(&disk, MsFlags::MS_RDONLY);

    let client = gateway.start();

    client.wait_forwarding(2);
    cross(&trunk, &guest, 1);
    wait_for("the condition", || condition(&client, "STORE_UNAVAILABLE"));
    assert_eq!(client.status().revision, done.revision, "noted beside the file");
    let failure = apply(&client, "bridges: [{name: more, vni: 8}]").unwrap_err();
    assert_eq!(failure.reason, ErrorReason::StoreUnavailable, "{}", failure.message);

    remount(&disk, MsFlags::empty());
    wait_for("the store", || condition(&client, "STORE_UNAVAILABLE").is_none().then_some(()));
    wait_for("a change", || apply(&client, "bridges: [{name: more, vni: 8}]").ok());
    cross(&trunk, &guest, 2);
    gateway.stop();
}

#[test]
fn a_damaged_store_leaves_the_site_file_in_force_and_says_what_to_do() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, client) = Gateway::usual();
    apply(&client, "bridges: [{name: db, vni: 7}]").unwrap();
    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    let path = gateway.path("state/cluster/store/cluster.redb");
    let file = fs::OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let octets = file.metadata().unwrap().len();
    for at in (0..octets).step_by(512) {
        let mut octet = [0];
        file.read_exact_at(&mut octet, at).unwrap();
        file.write_all_at(&[octet[0] ^ 0x10], at).unwrap();
    }

    let client = gateway.start();

    client.wait_forwarding(2);
    for sent in 0..10 {
        cross(&trunk, &guest, sent);
    }
    let message = wait_for("the condition", || condition(&client, "STORE_UNAVAILABLE"));
    assert!(message.contains("cluster.redb") && message.contains("sluice cluster"), "{message}");
    let failure = apply(&client, "bridges: [{name: more, vni: 8}]").unwrap_err();
    assert_eq!(failure.reason, ErrorReason::StoreUnavailable, "{}", failure.message);

    // What the message tells a host alone to do, without a restart.
    fs::rename(&path, gateway.path("damaged.redb")).unwrap();
    wait_for("the store", || condition(&client, "STORE_UNAVAILABLE").is_none().then_some(()));
    wait_for("a change", || apply(&client, "bridges: [{name: more, vni: 8}]").ok());
    assert_eq!(bridges(&client), 2, "the site is that of the file");
    cross(&trunk, &guest, 10);
    gateway.stop();
}
