//! Tests of an unusable store: the host continues with its last state and reports the fault.

use std::io::Write as _;
use std::process::Command;

use bridge_model::replicated::{ClusterId, NodeId};
use cluster_raft::store::{Execution, Identity, Store};
use proto::v1::ErrorReason;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn standalone_host_imports_its_site_file_and_persists_changes() {
    let mut host = Host::with("gw-a", |options| {
        options.first_site = site_with("web");
        options.listen.clear();
    })
    .await;
    host.settled().await;
    let revision = host.cluster().state().revision;
    assert!(has(&host.cluster().state(), "web"));
    assert_eq!(host.cluster().state().history.records().next().unwrap().author.name, "site file");
    add(host.cluster(), "db").await.unwrap();

    host.cluster().stop().await;
    host.restart().await;

    until("the site from the store", || has(&host.cluster().state(), "db")).await;
    assert!(host.cluster().state().revision > revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn second_process_reports_a_locked_store_and_opens_it_once_free() {
    let first = Host::new("gw-a").await;
    first.settled().await;
    let mut options = first.options.clone();
    options.listen.clear();

    let second = Cluster::start(options).await.unwrap();

    let why = second.outage_reason().unwrap();
    assert!(why.contains("another process uses this store"), "{why}");
    let refused = add(&second, "web").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::StoreUnavailable, "{refused}");
    assert!(refused.message.contains("another process uses this store"), "{refused}");
    let unknown = second.known_state().unwrap_err();
    assert_eq!(unknown.reason, ErrorReason::StoreUnavailable, "{unknown}");
    assert!(unknown.message.contains("another process uses this store"), "{unknown}");

    first.cluster().stop().await;
    until("the store is opened", || second.outage_reason().is_none()).await;
    add(&second, "web").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn store_open_is_retried_until_a_file_blocking_its_directory_is_removed() {
    let directory = tempfile::tempdir().unwrap();
    // A file where the directory of the store should be.
    std::fs::write(directory.path().join("store"), b"in the way").unwrap();
    let clock = Clock::default();
    let mut options = options("gw-a", MemberRole::Gateway, directory.path(), &clock);
    options.listen.clear();

    let host = Cluster::start(options).await.unwrap();

    let why = host.outage_reason().unwrap();
    assert!(why.contains("store"), "{why}");
    assert_eq!(add(&host, "web").await.unwrap_err().reason, ErrorReason::StoreUnavailable);
    std::fs::remove_file(directory.path().join("store")).unwrap();
    until("the store is opened", || host.outage_reason().is_none()).await;
    until("a change", || host.status().leader.is_some()).await;
    add(&host, "web").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_cluster_creation_resumes_at_next_start() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("store")).unwrap();
    let path = directory.path().join("store").join("cluster.redb");
    let identity = Identity { cluster: ClusterId([5; 16]), node: NodeId(1) };
    Store::open(&path, Execution::Inline).unwrap().set_identity(identity).unwrap();
    let clock = Clock::default();
    let mut options = options("gw-a", MemberRole::Gateway, directory.path(), &clock);
    options.listen.clear();

    let host = Cluster::start(options).await.unwrap();

    until("a leader", || host.status().leader.is_some()).await;
    add(&host, "web").await.unwrap();
    assert_eq!(host.state().cluster, identity.cluster);
    assert!(host.state().members.get(NodeId(1)).is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn member_that_no_other_has_reached_does_not_know_the_site() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::create_dir(directory.path().join("store")).unwrap();
    let path = directory.path().join("store").join("cluster.redb");
    let identity = Identity { cluster: ClusterId([5; 16]), node: NodeId(9) };
    Store::open(&path, Execution::Inline).unwrap().set_identity(identity).unwrap();
    let mut options = options("gw-b", MemberRole::Gateway, directory.path(), &Clock::default());
    options.listen.clear();

    let host = Cluster::start(options).await.unwrap();

    assert_eq!(host.known_state().unwrap_err().reason, ErrorReason::NoLeader);
}

#[tokio::test(flavor = "multi_thread")]
async fn host_without_a_store_does_not_discard_its_site_file_unasked() {
    let host = Host::with("gw-b", |options| {
        options.first_site = site_with("web");
        std::fs::write(options.directory.join("store"), b"in the way").unwrap();
    })
    .await;
    let founder = Host::new("gw-a").await;
    founder.settled().await;
    founder.cluster().init().await.unwrap();
    let token = founder.token(v1::MemberRole::Gateway).await.unwrap();

    let refused = host.join(&token).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::SiteNotEmpty, "{refused}");
}

/// A private tmpfs that is unmounted when the test ends.
struct Disk(tempfile::TempDir);

impl Disk {
    fn mount() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let mounted = Command::new("mount")
            .args(["-t", "tmpfs", "-o", "size=40m", "sluice-test"])
            .arg(directory.path())
            .status();
        assert!(mounted.unwrap().success(), "mounting needs root");
        Self(directory)
    }

    /// Fills the file system, leaving `bytes` free.
    fn fill(&self, bytes: usize) {
        let path = self.0.path().join("fill");
        let mut file = std::fs::File::create(path).unwrap();
        while file.write_all(&[1; 8 * 1024]).is_ok() {}
        let size = file.metadata().unwrap().len();
        file.set_len(size.saturating_sub(bytes as u64)).unwrap();
    }

    fn clear(&self) {
        std::fs::remove_file(self.0.path().join("fill")).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).status();
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root: ./scripts/test --rust"]
async fn a_full_disk_refuses_changes_stops_the_store_and_recovers_with_space() {
    let disk = Disk::mount();
    let clock = Clock::default();
    let mut options = options("gw-a", MemberRole::Gateway, disk.0.path(), &clock);
    options.listen.clear();
    let host = Cluster::start(options).await.unwrap();
    until("a leader", || host.status().leader.is_some()).await;
    add(&host, "before").await.unwrap();

    disk.fill(8 * 1024 * 1024);
    let refused = add(&host, "refused").await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::StorageFull, "{refused}");
    let path = disk.0.path().display();
    for part in ["the disk of gw-a", &format!("MiB are free at {path}"), "16 MiB are needed"] {
        assert!(refused.message.contains(part), "{refused}");
    }
    assert!(!refused.message.contains("transfer-leader"), "nobody else could lead: {refused}");
    assert_eq!(host.outage_reason(), None);

    // Fill the disk completely, then propose commands that are exempt from the free-space check until the store fails.
    disk.fill(0);
    let filled = tokio::time::timeout(TIMEOUT, async {
        while host.outage_reason().is_none() {
            let _ = host.propose(Action::Revoke("none".into()), author(), None).await;
        }
    });
    assert!(filled.await.is_ok(), "the store is never full");
    assert!(has(&host.known_state().unwrap(), "before"), "the last state is gone");
    let refused = add(&host, "refused").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::StoreUnavailable, "{refused}");

    disk.clear();
    until("the store is opened again", || host.outage_reason().is_none()).await;
    until("a leader", || host.status().leader.is_some()).await;
    add(&host, "after").await.unwrap();
    // The host's copy of the state trails that of its Raft node.
    until("the change", || has(&host.state(), "after")).await;
    let state = host.state();
    assert_eq!(["before", "refused"].map(|name| has(&state, name)), [true, false]);
    drop(host);
}
