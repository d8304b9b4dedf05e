//! openraft's storage test suite, and state machine tests that it lacks.

use std::path::Path;
use std::sync::Arc;

use bridge_model::replicated::{
    Action, Answer, Author, ClusterId, Command, Member, MemberRole, NodeId, WallTime,
};
use openraft::storage::RaftStateMachine;
use openraft::testing::{StoreBuilder, Suite};
use openraft::{CommittedLeaderId, EntryPayload, RaftSnapshotBuilder, StorageError};

use super::log_store::LogStore;
use super::state_machine::StateMachine;
use crate::store::sim_disk::SimDisk;
use crate::store::{Execution, Store};
use crate::types::convert::{Entry, LogId};
use crate::types::entry::{entry_from_proto, entry_to_proto};
use crate::types::{Payload, TypeConfig};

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
