//! Tests of the store under crashes, corruption and I/O errors.

use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc;

use openraft::{CommittedLeaderId, EntryPayload};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::sim_disk::{SimBackend, SimDisk};
use super::*;
use crate::types::Peer;
use crate::types::convert::{Membership, MembershipAt};

/// Size in bits of redb's header plus its checksum.
const HEADER_BITS: u64 = 324 * 8;
const PATH: &str = "simulated";

fn id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term, 1), index)
}

fn membership(index: u64) -> Membership {
    let peer = Peer { address: format!("gw{index}:7000"), name: format!("gw{index}") };
    Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, peer)]))
}

/// An entry whose content is unique to its index.
fn entry(term: u64, index: u64) -> Entry {
    Entry { log_id: id(term, index), payload: EntryPayload::Membership(membership(index)) }
}

fn open(backend: SimBackend) -> Result<Store, StoreError> {
    Store::open_on(backend, Path::new(PATH), Execution::Inline)
}

fn append(store: &Store, entries: impl IntoIterator<Item = Entry>) -> Result<(), StoreError> {
    let (sender, receiver) = mpsc::channel();
    store.append(entries, move |outcome| sender.send(outcome).unwrap())?;
    receiver.recv().unwrap()
}

fn snapshot(last: LogId, bytes: usize) -> Arc<Snapshot> {
    let data: Vec<u8> = (0..bytes).map(|at| u8::try_from(at % 251).unwrap()).collect();
    let data = data.as_slice().into();
    let membership = MembershipAt::new(Some(id(1, 0)), membership(0));
    Arc::new(Snapshot { id: last.to_string(), last: Some(last), membership, data })
}

fn identity() -> Identity {
    Identity { cluster: ClusterId([7; 16]), node: NodeId(3) }
}

fn run_inline<T>(future: impl Future<Output = T>) -> T {
    futures_util::FutureExt::now_or_never(future).expect("it is done inline")
}

/// A store's observable contents, for comparison.
#[derive(Clone, Debug, Default, PartialEq)]
struct Observed {
    identity: Option<Identity>,
    vote: Option<Vote>,
    ends: (Option<LogId>, Option<LogId>),
    entries: Vec<Entry>,
    snapshot: Option<Arc<Snapshot>>,
}

fn observe(store: &Store) -> Observed {
    Observed {
        identity: store.identity(),
        vote: store.vote().unwrap(),
        ends: store.ends().unwrap(),
        entries: store.entries(..).unwrap(),
        snapshot: store.snapshot().unwrap(),
    }
}

/// A store on which every kind of operation has run.
fn populated_store() -> (SimDisk, Observed) {
    let disk = SimDisk::new();
    let store = open(disk.attach()).unwrap();
    store.set_identity(identity()).unwrap();
    run_inline(store.save_vote(Vote::new(1, 1))).unwrap();
    append(&store, (0..120).map(|index| entry(1, index))).unwrap();
    run_inline(store.save_snapshot(snapshot(id(1, 40), 150_000))).unwrap();
    store.purge(id(1, 30)).unwrap();
    store.truncate(id(1, 100)).unwrap();
    append(&store, (100..140).map(|index| entry(2, index))).unwrap();
    run_inline(store.save_vote(Vote::new_committed(2, 1))).unwrap();
    store.save_committed(Some(id(2, 120))).unwrap();
    let observed = observe(&store);
    (disk, observed)
}

fn reopen(disk: &SimDisk) -> Result<Observed, StoreError> {
    open(disk.attach()).map(|store| observe(&store))
}

#[test]
fn contents_survive_reopening() {
    let (disk, want) = populated_store();
    assert_eq!(want.entries.first().map(|entry| entry.log_id), Some(id(1, 31)));
    assert_eq!(want.entries.last().map(|entry| entry.log_id), Some(id(2, 139)));
    let store = open(disk.attach()).unwrap();
    assert_eq!(observe(&store), want);
    assert_eq!(store.committed(), Ok(Some(id(2, 120))));
    assert!(store.repairs().is_empty());
    assert_eq!(store.failure(), None);
}

#[test]
fn store_of_another_member_is_rejected() {
    let (disk, _) = populated_store();
    let store = open(disk.attach()).unwrap();
    assert_eq!(store.set_identity(identity()), Ok(()));
    let other = Identity { node: NodeId(4), ..identity() };
    let refused = store.set_identity(other).unwrap_err();
    assert_matches!(refused, StoreError::Foreign { .. }, "{refused}");
    assert_eq!(store.identity(), Some(identity()));
}

#[test]
fn append_with_gap_is_rejected_without_effect() {
    let store = open(SimDisk::new().attach()).unwrap();
    append(&store, [entry(1, 0), entry(1, 1)]).unwrap();
    assert!(store.append([entry(1, 2), entry(1, 4)], |_| ()).is_err());
    assert_eq!(store.ends(), Ok((None, Some(id(1, 1)))));
}

#[test]
fn entry_batch_is_size_limited_and_has_at_least_one_entry() {
    let store = open(SimDisk::new().attach()).unwrap();
    append(&store, (0..40_000).map(|index| entry(1, index))).unwrap();
    let few = store.entry_batch(3, 40_000).unwrap();
    assert_eq!(few.first().map(|entry| entry.log_id.index), Some(3));
    assert!(few.len() > 1 && few.len() < 39_997, "{}", few.len());
    assert_eq!(store.entry_batch(7, 8).unwrap().len(), 1);
    let (start, end) = (8, 3);
    assert!(store.entries(start..end).unwrap().is_empty());
}

#[test]
fn concurrent_appends_share_a_flush() {
    let disk = SimDisk::new();
    let at = Path::new(PATH);
    let store = Store::open_on(disk.attach(), at, Execution::Thread).unwrap();
    let before = disk.counts().syncs;
    let (sender, receiver) = mpsc::channel();
    for index in 0..500 {
        let sender = sender.clone();
        store
            .append([entry(1, index)], move |outcome| sender.send((index, outcome)).unwrap())
            .unwrap();
    }
    let order: Vec<_> =
        receiver.iter().take(500).map(|(index, outcome)| outcome.map(|()| index)).collect();
    assert_eq!(order, (0..500).map(Ok).collect::<Vec<_>>());
    let syncs = disk.counts().syncs - before;
    assert!(syncs < 500, "{syncs} syncs");
    drop(store);
    assert_eq!(reopen(&disk).unwrap().entries.len(), 500);
}

#[test]
fn older_snapshot_does_not_replace_stored_one() {
    let store = open(SimDisk::new().attach()).unwrap();
    run_inline(store.save_snapshot(snapshot(id(2, 50), 10))).unwrap();
    run_inline(store.save_snapshot(snapshot(id(1, 40), 10))).unwrap();
    assert_eq!(store.snapshot().unwrap().and_then(|kept| kept.last), Some(id(2, 50)));
}

#[tokio::test]
async fn older_snapshot_does_not_replace_queued_one() {
    let disk = SimDisk::new();
    let store = Store::open_on(disk.attach(), Path::new(PATH), Execution::Thread).unwrap();
    let newer = store.save_snapshot(snapshot(id(1, 100), 3_000_000));
    let older = store.save_snapshot(snapshot(id(1, 50), 10));
    assert_eq!(futures_util::future::join(newer, older).await, (Ok(()), Ok(())));
    assert_eq!(store.snapshot().unwrap().and_then(|kept| kept.last), Some(id(1, 100)));
    drop(store);
    assert_eq!(reopen(&disk).unwrap().snapshot.and_then(|kept| kept.last), Some(id(1, 100)));
}

#[test]
fn purge_is_written_after_its_snapshot() {
    // Test a log that extends past the snapshot, and a log that ends before the snapshot's last entry.
    for length in [20, 5] {
        let disk = SimDisk::new();
        let store = open(disk.attach()).unwrap();
        append(&store, (0..length).map(|index| entry(1, index))).unwrap();
        let before = observe(&store);
        store.purge(id(1, 10)).unwrap();
        let next = length.max(11);
        let (sender, receiver) = mpsc::channel();
        store.append([entry(1, next)], move |outcome| sender.send(outcome).unwrap()).unwrap();
        store.save_committed(Some(id(1, next))).unwrap();
        run_inline(store.save_vote(Vote::new(3, 1))).unwrap();

        let crashed = reopen(&SimDisk::from_image(disk.image())).unwrap();
        assert_eq!(crashed.vote, Some(Vote::new(3, 1)));
        let is_there = receiver.try_recv().is_ok();
        assert_eq!(is_there, next == length, "acknowledged with a hole before it");
        let kept = crashed.entries.len() - usize::from(is_there);
        assert_eq!(crashed.entries[..kept], before.entries);

        run_inline(store.save_snapshot(snapshot(id(1, 10), 10))).unwrap();
        assert!(is_there || receiver.try_recv() == Ok(Ok(())));
        run_inline(store.save_vote(Vote::new(4, 1))).unwrap();
        let crashed = reopen(&SimDisk::from_image(disk.image())).unwrap();
        assert_eq!(crashed, observe(&store));
        assert_eq!(crashed.entries.first().map(|entry| entry.log_id), Some(id(1, 11)));
    }
}

#[test]
fn missing_snapshot_fails_queued_writes() {
    let store = open(SimDisk::new().attach()).unwrap();
    store.purge(id(1, 10)).unwrap();
    let (sender, receiver) = mpsc::channel();
    store.append([entry(1, 11)], move |outcome| sender.send(outcome).unwrap()).unwrap();
    let why = store.faults().closed();

    store.fail_queued_writes(&why);

    assert_eq!(receiver.try_recv(), Ok(Err(why.clone())));
    assert_eq!(store.ends(), Err(why));
}

#[test]
fn file_is_locked_until_store_is_dropped() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("store");
    for _ in 0..3 {
        let store = Store::open(&path, Execution::Thread).unwrap();
        let second = Store::open(&path, Execution::Thread).unwrap_err();
        assert_eq!(second, StoreError::Locked { path: path.clone() });
        drop(store);
    }
}

#[test]
fn newer_store_format_is_rejected() {
    let (disk, _) = populated_store();
    let (backend, _) = Sealed::new(disk.attach());
    let database = Database::builder().create_with_backend(backend).unwrap();
    disk::set_format(&database, disk::FORMAT + 1).unwrap();
    drop(database);
    let refused = reopen(&disk).unwrap_err();
    assert_matches!(refused, StoreError::Newer { found: 2, known: 1, .. }, "{refused}");
}

#[test]
fn interrupted_store_creation_is_redone() {
    for writes in 0..6 {
        let disk = SimDisk::new();
        disk.fail_after(Some(writes));
        assert!(open(disk.attach()).is_err());
        for seed in 0..8 {
            let disk = SimDisk::from_image(disk.image());
            disk.crash(&mut StdRng::seed_from_u64(seed));
            assert_eq!(reopen(&disk), Ok(Observed::default()), "after {writes} writes");
        }
    }
}

/// Flips many bits of the header, and a random sample from the rest of the file.
#[test]
fn bit_flips_are_detected_or_harmless() {
    let (disk, want) = populated_store();
    let closed = disk.image();
    // Also test a file that was not closed cleanly, which redb opens by another code path.
    let store = open(disk.attach()).unwrap();
    run_inline(store.save_vote(want.vote.unwrap())).unwrap();
    disk.kill();
    let (mut noticed, mut harmless) = (0, 0);
    for image in [closed, disk.image()] {
        let mut rng = StdRng::seed_from_u64(1);
        let bits = image.len() as u64 * 8;
        let offsets = (0..HEADER_BITS + 64).step_by(9);
        for bit in offsets.chain((0..150).map(|_| rng.random_range(0..bits))) {
            let disk = SimDisk::from_image(image.clone());
            disk.flip_bit(bit);
            match catch_unwind(AssertUnwindSafe(|| reopen(&disk))) {
                Ok(Ok(observed)) => {
                    assert_eq!(observed, want, "bit {bit}");
                    assert!(bit >= HEADER_BITS, "bit {bit} of the header was not noticed");
                    harmless += 1;
                }
                Ok(Err(StoreError::Damaged { .. })) => noticed += 1,
                Ok(Err(other)) => panic!("bit {bit}: {other}"),
                Err(panicked) => panic!("bit {bit}: {panicked:?}"),
            }
        }
    }
    // Some flips are harmless because they hit unused space.
    assert!(noticed > 600 && harmless > 0, "{noticed} noticed, {harmless} harmless");
}

#[test]
fn truncated_file_is_rejected() {
    let (disk, _) = populated_store();
    let image = disk.image();
    let whole = image.len() as u64;
    for length in [1, 511, 512, 4095, 4096, 8192, whole / 2, whole - 4096, whole - 1] {
        let disk = SimDisk::from_image(image.clone());
        disk.cut(length);
        let refused = reopen(&disk).unwrap_err();
        assert_matches!(refused, StoreError::Damaged { .. }, "{length}: {refused}");
    }
}

#[test]
fn full_disk_is_reported_and_loses_no_acknowledged_write() {
    let (disk, _) = populated_store();
    let store = open(disk.attach()).unwrap();
    let before = observe(&store);
    disk.set_full(true);
    let full = StoreError::Full { path: PATH.into() };
    assert_eq!(append(&store, [entry(2, 140)]), Err(full.clone()));
    assert_eq!(store.failure(), Some(full.to_string()));
    // Reads fail too, because memory now holds an entry that is not on disk.
    assert_eq!(store.entries(..), Err(full.clone()));
    assert_eq!(run_inline(store.save_vote(Vote::new(9, 1))), Err(full.clone()));
    drop(store);
    assert_eq!(reopen(&disk), Err(full));
    disk.set_full(false);
    assert_eq!(reopen(&disk), Ok(before));
}

#[test]
fn failed_sync_is_not_retried_and_loses_no_acknowledged_write() {
    let (disk, _) = populated_store();
    let store = open(disk.attach()).unwrap();
    let before = observe(&store);
    disk.fail_syncs(true);
    assert_matches!(append(&store, [entry(2, 140)]), Err(StoreError::Io { .. }));
    disk.fail_syncs(false);
    let syncs = disk.counts().syncs;
    assert_matches!(append(&store, [entry(2, 140)]), Err(StoreError::Io { .. }));
    assert_eq!(disk.counts().syncs, syncs);
    drop(store);
    assert_eq!(reopen(&disk), Ok(before));
}

/// Runs one operation, which is on disk on return.
fn run_step(store: &Store, kind: u8, amount: u64) -> Result<(), StoreError> {
    let (purged, last) = store.ends()?;
    let next = last.map_or(0, |id| id.index + 1);
    let term = last.map_or(1, |id| id.leader_id.term);
    match kind {
        0 => run_inline(store.save_vote(Vote::new(next + amount, 1))),
        1 if last > purged => {
            // A new leader's entries replace the last ones.
            let oldest = purged.map_or(0, |id| id.index + 1);
            let from = next.saturating_sub(amount).max(oldest);
            store.truncate(id(term, from))?;
            append(store, (from..next).map(|index| entry(term + 1, index)))
        }
        2 if last > purged => {
            let at = purged.map_or(0, |id| id.index + 1);
            let size = usize::try_from(amount).unwrap() * 5000;
            run_inline(store.save_snapshot(snapshot(id(term, at), size)))?;
            store.purge(id(term, at))?;
            append(store, [entry(term, next)])
        }
        _ => append(store, (next..next + amount).map(|index| entry(term, index))),
    }
}

/// The snapshot that `run_step` would save, if any. That step takes two transactions, so a crash may leave only this
/// snapshot written.
fn intermediate_snapshot(store: &Store, kind: u8, amount: u64) -> Option<Arc<Snapshot>> {
    let (purged, last) = store.ends().unwrap();
    let at = purged.map_or(0, |id| id.index + 1);
    let size = usize::try_from(amount).unwrap() * 5000;
    let term = last.map_or(1, |id| id.leader_id.term);
    (kind == 2 && last > purged).then(|| snapshot(id(term, at), size))
}

#[test]
fn power_cut_keeps_acknowledged_writes_and_no_partial_ones() {
    let (mut kept, mut lost) = (0, 0);
    for seed in 0..25 {
        let mut rng = StdRng::seed_from_u64(seed);
        let disk = SimDisk::new();
        open(disk.attach()).unwrap().set_identity(identity()).unwrap();
        for _ in 0..4 {
            let store = open(disk.attach()).unwrap();
            let model = open(SimDisk::from_image(disk.image()).attach()).unwrap();
            disk.fail_after(Some(rng.random_range(0..60)));
            let (acknowledged, attempted, halfway) = loop {
                let (kind, amount) = (rng.random_range(0..4), rng.random_range(1..6));
                let acknowledged = observe(&model);
                let snapshot = intermediate_snapshot(&model, kind, amount);
                let halfway = Observed { snapshot, ..acknowledged.clone() };
                run_step(&model, kind, amount).unwrap();
                if run_step(&store, kind, amount).is_err() {
                    break (acknowledged, observe(&model), halfway);
                }
            };
            disk.crash(&mut rng);
            drop(store);
            disk.fail_after(None);
            let found = reopen(&disk).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
            if found == acknowledged {
                lost += 1;
            } else {
                let is_right = found == attempted || found == halfway;
                assert!(is_right, "seed {seed}: {found:#?}, not {acknowledged:#?}");
                kept += 1;
            }
        }
    }
    // The test is meaningful only if crashes do lose writes.
    assert!(lost > 10, "{lost} lost, {kept} kept");
}

/// Prints the append rate, the time to open the store, and its size.
#[test]
#[ignore = "a measurement: cargo test --profile soak -p cluster-raft --lib store::tests::figures -- --ignored --nocapture"]
fn figures() {
    let folder = tempfile::tempdir_in(".").unwrap();
    let path = folder.path().join("store");
    let store = Store::open(&path, Execution::Thread).unwrap();
    let mut index = 0;
    for window in [1_usize, 64] {
        let (sender, receiver) = mpsc::channel();
        let begin = tokio::time::Instant::now();
        let mut in_flight = 0;
        let first = index;
        while begin.elapsed().as_secs() < 3 {
            while in_flight < window {
                let sender = sender.clone();
                store
                    .append([entry(1, index)], move |outcome| sender.send(outcome).unwrap())
                    .unwrap();
                index += 1;
                in_flight += 1;
            }
            receiver.recv().unwrap().unwrap();
            in_flight -= 1;
        }
        (0..in_flight).for_each(|_| receiver.recv().unwrap().unwrap());
        let rate = u128::from(index - first) * 1000 / begin.elapsed().as_millis();
        println!("{window} in flight: {rate} appends/s");
    }
    let rest = (index..50_000.max(index)).map(|index| entry(1, index));
    append(&store, rest).unwrap();
    drop(store);
    let begin = tokio::time::Instant::now();
    let store = Store::open(&path, Execution::Thread).unwrap();
    println!("{:?} entries: opened in {:?}", store.ends().unwrap().1, begin.elapsed());
    println!("{} bytes", std::fs::metadata(&path).unwrap().len());
}
