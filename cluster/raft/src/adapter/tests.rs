//! openraft's storage test suite, and state machine tests that it lacks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bridge_model::replicated::{
    Action, Answer, Author, ClusterId, Command, Member, MemberRole, NodeId, WallTime,
};
use openraft::storage::{RaftLogStorage as _, RaftStateMachine};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{CommittedLeaderId, EntryPayload, RaftSnapshotBuilder, StorageError};

use super::log_store::LogStore;
use super::state_machine::StateMachine;
use crate::store::sim_disk::SimDisk;
use crate::store::{Execution, Identity, Store};
use crate::types::convert::{Entry, LogId, Membership};
use crate::types::entry::{entry_from_proto, entry_to_proto};
use crate::types::{Payload, Peer, TypeConfig};

struct InMemory;

impl StoreBuilder<TypeConfig, LogStore, StateMachine> for InMemory {
    async fn build(&self) -> Result<((), LogStore, StateMachine), StorageError<u64>> {
        let disk = SimDisk::new().attach();
        let store = Store::open_on(disk, Path::new("simulated"), Execution::Inline).unwrap();
        Ok(((), LogStore::new(store.clone()), StateMachine::new(store).unwrap()))
    }
}

struct InFile;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, tempfile::TempDir> for InFile {
    async fn build(
        &self,
    ) -> Result<(tempfile::TempDir, LogStore, StateMachine), StorageError<u64>> {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().join("store"), Execution::Thread).unwrap();
        Ok((folder, LogStore::new(store.clone()), StateMachine::new(store).unwrap()))
    }
}

#[test]
fn inline_store_passes_openraft_suite() {
    Suite::test_all(InMemory).unwrap();
}

#[test]
fn threaded_store_passes_openraft_suite() {
    Suite::test_all(InFile).unwrap();
}

fn open(disk: &SimDisk) -> Store {
    Store::open_on(disk.attach(), Path::new("simulated"), Execution::Inline).unwrap()
}

fn command(index: u64, action: Action) -> Entry {
    let author = Author::new("local:root", "gw1");
    let command = Command { at: WallTime(1000 + index), author, request: None, action };
    Entry {
        log_id: LogId::new(CommittedLeaderId::new(1, 1), index),
        payload: EntryPayload::Normal(Payload(Arc::new(command))),
    }
}

fn found(index: u64) -> Entry {
    let member = Member {
        id: NodeId(1),
        name: "gw1".parse().unwrap(),
        role: MemberRole::Gateway,
        address: "gw1:7000".to_owned(),
        key: [9; 32],
        joined: WallTime(5),
        incarnation: 0,
    };
    command(index, Action::Found { cluster: ClusterId([7; 16]), member })
}

fn begin(index: u64) -> Entry {
    command(index, Action::Begin(NodeId(1)))
}

/// A membership of the members 1 to 3 with these sets of voters.
fn voters(index: u64, sets: &[&[u64]]) -> Entry {
    let sets: Vec<BTreeSet<u64>> = sets.iter().map(|set| set.iter().copied().collect()).collect();
    let peer = |id: u64| (id, Peer { address: String::new(), name: format!("gw{id}") });
    let peers: BTreeMap<u64, Peer> = (1..=3).map(peer).collect();
    Entry { payload: EntryPayload::Membership(Membership::new(sets, peers)), ..begin(index) }
}

#[tokio::test]
async fn entries_count_as_committed_at_start_only_while_this_member_is_the_sole_voter() {
    // Member 1 has `log`, a snapshot of its first `covered` entries, and the commit index `stored`.
    let check = async |log: &[Entry], covered: usize, stored: Option<u64>| {
        let store = open(&SimDisk::new());
        store.set_identity(Identity { cluster: ClusterId([7; 16]), node: NodeId(1) }).unwrap();
        store.append(log.to_vec(), drop).unwrap();
        store.save_committed(stored.map(|index| begin(index).log_id)).unwrap();
        if let Some(last) = log[..covered].last() {
            let mut machine = StateMachine::new(store.clone()).unwrap();
            machine.apply(log[..covered].to_vec()).await.unwrap();
            machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
            store.purge(last.log_id).unwrap();
        }
        LogStore::new(store).read_committed().await.unwrap().map(|id| id.index)
    };
    let steady = |set: &[u64]| [voters(0, &[set]), found(1), begin(2), begin(3)];
    let joint: &[&[u64]] = &[&[1], &[1, 2, 3]];
    let grows = [voters(0, &[&[1]]), found(1), voters(2, joint), begin(3)];
    let shrinks = [voters(0, joint), found(1), voters(2, &[&[1]]), begin(3)];

    assert_eq!(check(&[], 0, None).await, None);
    assert_eq!(check(&steady(&[1]), 0, None).await, Some(3));
    assert_eq!(check(&steady(&[1]), 0, Some(1)).await, Some(3));
    assert_eq!(check(&steady(&[1]), 2, Some(0)).await, Some(3));
    assert_eq!(check(&steady(&[2]), 0, None).await, None);
    assert_eq!(check(&steady(&[2]), 0, Some(1)).await, Some(1));
    assert_eq!(check(&steady(&[1, 2, 3]), 2, Some(2)).await, Some(2));
    assert_eq!(check(&grows, 0, Some(0)).await, Some(1));
    assert_eq!(check(&grows, 0, Some(2)).await, Some(2));
    assert_eq!(check(&shrinks, 0, Some(1)).await, Some(1));
    assert_eq!(check(&shrinks, 0, Some(2)).await, Some(3));
}

#[test]
fn command_entry_round_trips() {
    let entry = found(3);
    assert_eq!(entry_from_proto(entry_to_proto(&entry)).as_ref(), Ok(&entry));
}

#[tokio::test]
async fn state_is_published_and_restored_from_snapshot() {
    let disk = SimDisk::new();
    let store = open(&disk);
    let mut machine = StateMachine::new(store.clone()).unwrap();
    let (mut states, applied_state) = (machine.follow(), machine.subscribe_applied());
    let answers = machine.apply([found(1), begin(2)]).await.unwrap();
    assert_eq!(answers.last().and_then(|applied| applied.answer.clone()), Some(Answer::Done));
    assert!(states.has_changed().unwrap());
    let state = Arc::clone(&states.borrow_and_update());
    assert_eq!(state.cluster, ClusterId([7; 16]));
    assert_eq!(applied_state.borrow().index, 2);

    let mut builder = machine.get_snapshot_builder().await;
    machine.apply([begin(3)]).await.unwrap();
    let snapshot = builder.build_snapshot().await.unwrap();
    drop((machine, builder, store));

    let mut again = StateMachine::new(open(&disk)).unwrap();
    assert_eq!(*again.follow().borrow(), state);
    assert_eq!(again.applied_state().await.unwrap().0, snapshot.meta.last_log_id);
    again.apply([begin(3)]).await.unwrap();

    // A follower installs the snapshot, which is on disk when the call returns.
    let other = SimDisk::new();
    let mut follower = StateMachine::new(open(&other)).unwrap();
    let stored = again.get_current_snapshot().await.unwrap().unwrap();
    follower.install_snapshot(&snapshot.meta, stored.snapshot).await.unwrap();
    assert_eq!(*follower.follow().borrow(), state);
    other.kill();
    drop(follower);
    let follower = StateMachine::new(open(&other)).unwrap();
    assert_eq!(*follower.follow().borrow(), state);

    // A state machine that is ahead of the snapshot ignores it.
    again.install_snapshot(&snapshot.meta, snapshot.snapshot).await.unwrap();
    assert_eq!(again.subscribe_applied().borrow().index, 3);
}

#[tokio::test]
async fn malformed_snapshot_is_rejected_without_effect() {
    let disk = SimDisk::new();
    let mut machine = StateMachine::new(open(&disk)).unwrap();
    machine.apply([found(1)]).await.unwrap();
    let mut snapshot = machine.get_snapshot_builder().await.build_snapshot().await.unwrap();
    snapshot.meta.last_log_id = Some(LogId::new(CommittedLeaderId::new(1, 1), 9));
    let mut garbage = machine.begin_receiving_snapshot().await.unwrap();
    tokio::io::AsyncWriteExt::write_all(&mut garbage, &[0xff; 40]).await.unwrap();
    assert!(machine.install_snapshot(&snapshot.meta, garbage).await.is_err());
    assert_eq!(machine.subscribe_applied().borrow().index, 1);
    let kept = machine.get_current_snapshot().await.unwrap().unwrap();
    assert_eq!(kept.meta.last_log_id.map(|id| id.index), Some(1));
}
