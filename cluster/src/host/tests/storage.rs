//! A store that cannot be used: the host goes on with what it knows, and says what is wrong.

use std::io::Write as _;
use std::process::Command;

use bridge_model::replicated::{ClusterId, NodeId};
use cluster_raft::store::{Execution, Identity, Store};
use proto::v1::ErrorReason;

use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_host_alone_takes_its_site_file_into_a_cluster_of_one_and_keeps_it() {
    let mut host = Host::with("gw-a", |options| {
        options.first_site = site_with("web");
        options.listen.clear();
    })
    .await;
    host.settled().await;
    let revision = host.it().state().revision;
    assert!(has(&host.it().state(), "web"));
    assert_eq!(host.it().state().history.records().next().unwrap().author.name, "site file");
    add(host.it(), "db").await.unwrap();

    host.it().stop().await;
    host.restart().await;

    until("the site from the store", || has(&host.it().state(), "db")).await;
    assert!(host.it().state().revision > revision);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_process_on_the_same_store_is_told_so_and_takes_over_when_the_first_ends() {
    let first = Host::new("gw-a").await;
    first.settled().await;
    let mut options = first.options.clone();
    options.listen.clear();

    let second = Cluster::start(options).await.unwrap();

    let why = second.trouble().unwrap();
    assert!(why.contains("another process uses this store"), "{why}");
    let refused = add(&second, "web").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::StoreUnavailable, "{refused}");
    assert!(refused.message.contains("another process uses this store"), "{refused}");

    first.it().stop().await;
    until("the store is opened", || second.trouble().is_none()).await;
    add(&second, "web").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_in_the_way_is_tried_until_it_is_not() {
    let directory = tempfile::tempdir().unwrap();
    // A file where the directory of the store should be.
    std::fs::write(directory.path().join("store"), b"in the way").unwrap();
    let clock = Clock::default();
    let mut options = options("gw-a", MemberRole::Gateway, directory.path(), &clock);
    options.listen.clear();

    let host = Cluster::start(options).await.unwrap();

    let why = host.trouble().unwrap();
    assert!(why.contains("store"), "{why}");
    assert_eq!(add(&host, "web").await.unwrap_err().reason, ErrorReason::StoreUnavailable);
    std::fs::remove_file(directory.path().join("store")).unwrap();
    until("the store is opened", || host.trouble().is_none()).await;
    until("a change", || host.status().leader.is_some()).await;
    add(&host, "web").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_first_start_that_ended_before_the_cluster_was_founded_is_taken_up_again() {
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

/// A file system of its own that goes with the test.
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

    /// Leaves `octets` free.
    fn fill(&self, octets: usize) {
        let path = self.0.path().join("fill");
        let mut file = std::fs::File::create(path).unwrap();
        while file.write_all(&[1; 8 * 1024]).is_ok() {}
        let size = file.metadata().unwrap().len();
        file.set_len(size.saturating_sub(octets as u64)).unwrap();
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
async fn a_full_disk_refuses_changes_then_stops_the_store_and_is_over_when_there_is_room() {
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
    let place = disk.0.path().display();
    for part in ["the disk of gw-a", &format!("MiB are free at {place}"), "16 MiB are needed"] {
        assert!(refused.message.contains(part), "{refused}");
    }
    assert!(!refused.message.contains("transfer-leader"), "nobody else could lead: {refused}");
    assert_eq!(host.trouble(), None);

    // What is let through uses up the rest.
    disk.fill(0);
    let filled = tokio::time::timeout(PATIENCE, async {
        while host.trouble().is_none() {
            let _ = host.propose(Action::Revoke("none".into()), author(), None).await;
        }
    });
    assert!(filled.await.is_ok(), "the store is never full");
    assert!(has(&host.state(), "before"), "the last state is gone");
    let refused = add(&host, "refused").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::StoreUnavailable, "{refused}");

    disk.clear();
    until("the store is opened again", || host.trouble().is_none()).await;
    until("a leader", || host.status().leader.is_some()).await;
    add(&host, "after").await.unwrap();
    // The host's copy of the state follows that of its node.
    until("the change", || has(&host.state(), "after")).await;
    let state = host.state();
    assert_eq!(["before", "refused"].map(|name| has(&state, name)), [true, false]);
    drop(host);
}
