//! Tests with full, read-only or damaged disks: acknowledged changes are kept, and forwarding continues.

use std::fs;
use std::os::unix::fs::FileExt as _;

use nix::mount::{MsFlags, mount};
use nix::sys::signal::Signal;
use nix::sys::statvfs::statvfs;
use proto::failure::Failure;
use proto::v1::{self, ErrorReason};

use crate::client::Client;
use crate::frames::{ALL, number, tagged, test_mac};
use crate::gateway::{Gateway, INTERFACES, SITE, enter_new_namespaces, fill, wait_for};
use crate::wire::Wire;

/// Size of the state disk: enough for the store and its free-space reserve.
const STATE_BYTES: u32 = 48 * 1024 * 1024;

fn apply(client: &Client, text: &str) -> Result<v1::ApplyResponse, Failure> {
    let request = v1::ApplyRequest { document: text.to_owned(), ..Default::default() };
    client.apply(request).map_err(|status| Failure::from_status(&status).unwrap())
}

fn bridges(client: &Client) -> u64 {
    let request = v1::ExportRequest {};
    let export = client.config(|mut c| async move { c.export(request).await }).unwrap();
    u64::try_from(export.document.lines().filter(|line| line.contains("vni:")).count()).unwrap()
}

/// Returns the message of the condition `reason`, if it is present.
fn condition(client: &Client, reason: &str) -> Option<String> {
    let conditions = client.status().conditions;
    conditions.into_iter().find(|c| c.reason == reason).map(|c| c.message)
}

fn remount(folder: &std::path::Path, flags: MsFlags) {
    let none: Option<&str> = None;
    mount(none, folder, none, MsFlags::MS_REMOUNT | flags, none).unwrap();
}

#[track_caller]
fn assert_forwards(trunk: &Wire, guest: &Wire, sent: u32) {
    trunk.send(&tagged(10, ALL, test_mac(1), sent));
    assert_eq!(number(&guest.expect()), sent);
}

#[test]
fn change_succeeds_when_site_file_disk_is_full_and_the_write_is_retried() {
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
    assert_forwards(&trunk, &guest, 4);
    let done = apply(&client, "bridges: [{name: more, vni: 8}]").unwrap();
    assert!(condition(&client, "SITE_FILE_EDITED").is_none(), "nobody has edited it");

    // The copy is retried without waiting for another change.
    fs::remove_file(ballast).unwrap();
    wait_for("the copy", || condition(&client, "STATE_NOT_WRITABLE").is_none().then_some(()));
    assert_eq!(client.status().revision, done.revision);
    let copy = fs::read_to_string(gateway.site()).unwrap();
    assert!(copy.contains("db") && copy.contains("more"), "{copy}");
    assert_eq!(client.conditions(), []);
    gateway.stop();
}

#[test]
fn read_only_site_file_does_not_block_changes() {
    let (mut gateway, disk) = on_disks("conf", 64 * 1024);
    let client = gateway.start();
    remount(&disk, MsFlags::MS_RDONLY);

    let done = apply(&client, "bridges: [{name: db, vni: 7}]").unwrap();

    assert!(done.programmed);
    assert!(condition(&client, "STATE_NOT_WRITABLE").is_some());
    // After a crash, the change is recovered from the store, although the site file lacks it.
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

#[test]
fn deleted_site_file_that_cannot_be_rewritten_is_reported_only_as_unwritable() {
    let (mut gateway, disk) = on_disks("conf", 64 * 1024);
    apply(&gateway.start(), "bridges: [{name: db, vni: 7}]").unwrap();
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    fs::remove_file(gateway.site()).unwrap();
    remount(&disk, MsFlags::MS_RDONLY);

    let client = gateway.start();

    wait_for("the failed copy", || condition(&client, "STATE_NOT_WRITABLE"));
    assert_eq!(condition(&client, "SITE_FILE_MISSING"), None);
    gateway.stop();
}

/// Creates a gateway with null devices whose folder `name` is on a separate small disk.
fn on_disks(name: &str, bytes: u32) -> (Gateway, std::path::PathBuf) {
    enter_new_namespaces();
    let gateway =
        Gateway::new("[interfaces.eth1]\nkind = \"null\"\n[interfaces.vm1]\nkind = \"null\"\n");
    let disk = gateway.small_disk(name, bytes);
    fs::write(gateway.site(), SITE).unwrap();
    (gateway, disk)
}

/// Leaves less than the reserve free, and returns the file that takes the rest. With no space at all, a background
/// flush could close the store before a change arrives.
fn fill_into_reserve(disk: &std::path::Path) -> std::path::PathBuf {
    let space = statvfs(disk).unwrap();
    let free = usize::try_from(space.blocks_available() * space.fragment_size()).unwrap();
    let ballast = disk.join("ballast");
    fs::write(&ballast, vec![0; free - (4 << 20)]).unwrap();
    ballast
}

/// Restarts a gateway with an edited site file and a full state disk. Also returns the file that fills the disk.
fn start_with_unstored_edit() -> (Gateway, Client, std::path::PathBuf) {
    let (mut gateway, disk) = on_disks("state", STATE_BYTES);
    apply(&gateway.start(), "bridges: [{name: db, vni: 7}]").unwrap();
    gateway.signal(Signal::SIGTERM);
    gateway.wait();
    edit_site(&gateway, "vni: 7", "vni: 8");
    let ballast = fill_into_reserve(&disk);

    let client = gateway.start();

    assert_eq!(condition(&client, "SITE_REFUSED"), None);
    let conditions = client.status().conditions;
    let edited = conditions.iter().find(|c| c.reason == "SITE_FILE_EDITED").unwrap();
    assert!(edited.message.contains("nearly full"), "{}", edited.message);
    assert!(edited.remedy.contains("by itself"), "{}", edited.remedy);
    (gateway, client, ballast)
}

fn edit_site(gateway: &Gateway, from: &str, to: &str) {
    let text = fs::read_to_string(gateway.site()).unwrap();
    assert!(text.contains(from), "{text}");
    fs::write(gateway.site(), text.replace(from, to)).unwrap();
}

#[test]
fn offline_edit_waits_for_space_and_is_then_loaded() {
    let (gateway, client, ballast) = start_with_unstored_edit();
    let before = client.status().revision;

    fs::remove_file(ballast).unwrap();

    wait_for("no condition", || client.conditions().is_empty().then_some(()));
    assert!(client.status().revision > before);
    assert!(fs::read_to_string(gateway.site()).unwrap().contains("vni: 8"));
    gateway.stop();
}

#[test]
fn offline_edit_that_is_edited_again_waits_for_a_reload() {
    let (gateway, client, ballast) = start_with_unstored_edit();
    let before = client.status().revision;

    edit_site(&gateway, "vni: 8", "vni: 9");
    fs::remove_file(ballast).unwrap();

    wait_for("an ordinary edit", || {
        condition(&client, "SITE_FILE_EDITED").filter(|message| message.ends_with("not loaded"))
    });
    assert_eq!(client.status().revision, before);
    gateway.signal(Signal::SIGHUP);
    wait_for("the reload", || (client.status().revision > before).then_some(()));
    gateway.stop();
}

#[test]
fn full_state_disk_refuses_changes_keeps_forwarding_and_recovers() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    let disk = gateway.small_disk("state", STATE_BYTES);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    client.wait_forwarding(2);
    let before = client.status().revision;
    let ballast = fill_into_reserve(&disk);

    let failure = apply(&client, "bridges: [{name: db, vni: 7}]").unwrap_err();

    assert_eq!(failure.reason, ErrorReason::StorageFull, "{}", failure.message);
    assert!(failure.message.contains("nothing was changed"), "{}", failure.message);
    assert_eq!(client.status().revision, before);
    assert_eq!(fs::read_to_string(gateway.site()).unwrap(), SITE);
    for sent in 0..100 {
        assert_forwards(&trunk, &guest, sent);
    }
    wait_for("the warning", || condition(&client, "DISK_LOW"));

    fs::remove_file(ballast).unwrap();
    assert!(apply(&client, "bridges: [{name: db, vni: 7}]").unwrap().programmed);
    wait_for("no condition", || client.conditions().is_empty().then_some(()));
    gateway.stop();
}

#[test]
fn daemon_runs_from_the_site_file_while_its_state_folder_is_read_only() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let mut gateway = Gateway::new(INTERFACES);
    let disk = gateway.small_disk("state", STATE_BYTES);
    fs::write(gateway.site(), SITE).unwrap();
    let client = gateway.start();
    let done = apply(&client, "bridges: [{name: db, vni: 7}]").unwrap();
    gateway.signal(Signal::SIGTERM);
    assert_eq!(gateway.wait().code(), Some(0));
    remount(&disk, MsFlags::MS_RDONLY);

    let client = gateway.start();

    client.wait_forwarding(2);
    assert_forwards(&trunk, &guest, 1);
    wait_for("the condition", || condition(&client, "STORE_UNAVAILABLE"));
    assert_eq!(client.status().revision, done.revision, "noted beside the file");
    let failure = apply(&client, "bridges: [{name: more, vni: 8}]").unwrap_err();
    assert_eq!(failure.reason, ErrorReason::StoreUnavailable, "{}", failure.message);

    remount(&disk, MsFlags::empty());
    wait_for("the store", || condition(&client, "STORE_UNAVAILABLE").is_none().then_some(()));
    wait_for("a change", || apply(&client, "bridges: [{name: more, vni: 8}]").ok());
    assert_forwards(&trunk, &guest, 2);
    gateway.stop();
}

#[test]
fn damaged_store_falls_back_to_the_site_file_and_reports_a_remedy() {
    enter_new_namespaces();
    let (trunk, guest) = (Wire::cable("eth1", "p1"), Wire::cable("vm1", "p2"));
    let (mut gateway, client) = Gateway::start_default();
    apply(&client, "bridges: [{name: db, vni: 7}]").unwrap();
    gateway.signal(Signal::SIGKILL);
    gateway.wait();
    let path = gateway.path("state/cluster/store/cluster.redb");
    let file = fs::OpenOptions::new().read(true).write(true).open(&path).unwrap();
    let bytes = file.metadata().unwrap().len();
    for at in (0..bytes).step_by(512) {
        let mut byte = [0];
        file.read_exact_at(&mut byte, at).unwrap();
        file.write_all_at(&[byte[0] ^ 0x10], at).unwrap();
    }

    let client = gateway.start();

    client.wait_forwarding(2);
    for sent in 0..10 {
        assert_forwards(&trunk, &guest, sent);
    }
    let message = wait_for("the condition", || condition(&client, "STORE_UNAVAILABLE"));
    assert!(message.contains("cluster.redb") && message.contains("sluice cluster"), "{message}");
    let failure = apply(&client, "bridges: [{name: more, vni: 8}]").unwrap_err();
    assert_eq!(failure.reason, ErrorReason::StoreUnavailable, "{}", failure.message);
    let export = client.config(|mut c| async move { c.export(v1::ExportRequest {}).await });
    assert!(export.unwrap_err().message().contains("does not know the site"));

    // A single host also recovers without a restart, once the damaged store is gone.
    fs::rename(&path, gateway.path("damaged.redb")).unwrap();
    wait_for("the store", || condition(&client, "STORE_UNAVAILABLE").is_none().then_some(()));
    wait_for("a change", || apply(&client, "bridges: [{name: more, vni: 8}]").ok());
    assert_eq!(bridges(&client), 2, "the site is that of the file");
    assert_forwards(&trunk, &guest, 10);
    gateway.stop();
}
