//! Tests of the store under crashes, corruption and I/O errors.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc;

use openraft::{CommittedLeaderId, EntryPayload};
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};

use super::sim_disk::{SimBackend, SimDisk};
use super::*;
use crate::types::Peer;
use crate::types::convert::{Membership, MembershipAt};

/// The header and its seal.
const HEADER_BITS: u64 = 324 * 8;
const WHERE: &str = "simulated";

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
    Store::open_on(backend, Path::new(WHERE), Execution::Inline)
}

fn append(store: &Store, entries: impl IntoIterator<Item = Entry>) -> Result<(), StoreError> {
    let (tell, told) = mpsc::channel();
    store.append(entries, move |outcome| tell.send(outcome).unwrap())?;
    told.recv().unwrap()
}

fn snapshot(last: LogId, octets: usize) -> Arc<Snapshot> {
    let data = (0..octets).map(|at| u8::try_from(at % 251).unwrap()).collect();
    let membership = MembershipAt::new(Some(id(1, 0)), membership(0));
    Arc::new(Snapshot { id: last.to_string(), last: Some(last), membership, data })
}

fn identity() -> Identity {
    Identity { cluster: ClusterId([7; 16]), node: NodeId(3) }
}

fn now<T>(future: impl Future<Output = T>) -> T {
    futures_util::FutureExt::now_or_never(future).expect("it is done inline")
}

/// A store's observable contents, for comparison.
#[derive(Clone, Debug, Default, PartialEq)]
struct Said {
    identity: Option<Identity>,
    vote: Option<Vote>,
    ends: (Option<LogId>, Option<LogId>),
    entries: Vec<Entry>,
    snapshot: Option<Arc<Snapshot>>,
}

fn said(store: &Store) -> Said {
    Said {
        identity: store.identity(),
        vote: store.vote().unwrap(),
        ends: store.ends().unwrap(),
        entries: store.entries(..).unwrap(),
        snapshot: store.snapshot().unwrap(),
    }
}

/// A store on which every kind of operation has run.
fn lived_in() -> (SimDisk, Said) {
    let disk = SimDisk::new();
    let store = open(disk.attach()).unwrap();
    store.set_identity(identity()).unwrap();
    now(store.save_vote(Vote::new(1, 1))).unwrap();
    append(&store, (0..120).map(|index| entry(1, index))).unwrap();
    now(store.save_snapshot(snapshot(id(1, 40), 150_000))).unwrap();
    store.purge(id(1, 30)).unwrap();
    store.truncate(id(1, 100)).unwrap();
    append(&store, (100..140).map(|index| entry(2, index))).unwrap();
    now(store.save_vote(Vote::new_committed(2, 1))).unwrap();
    store.save_committed(Some(id(2, 120))).unwrap();
    let said = said(&store);
    (disk, said)
}

fn reopened(disk: &SimDisk) -> Result<Said, StoreError> {
    open(disk.attach()).map(|store| said(&store))
}

#[test]
fn what_was_stored_is_there_when_it_is_opened_again() {
    let (disk, want) = lived_in();
    assert_eq!(want.entries.first().map(|entry| entry.log_id), Some(id(1, 31)));
    assert_eq!(want.entries.last().map(|entry| entry.log_id), Some(id(2, 139)));
    let store = open(disk.attach()).unwrap();
    assert_eq!(said(&store), want);
    assert_eq!(store.committed(), Ok(Some(id(2, 120))));
    assert!(store.repairs().is_empty());
    assert_eq!(store.trouble(), None);
}

#[test]
fn a_member_does_not_take_the_store_of_another() {
    let (disk, _) = lived_in();
    let store = open(disk.attach()).unwrap();
    assert_eq!(store.set_identity(identity()), Ok(()));
    let other = Identity { node: NodeId(4), ..identity() };
    let refused = store.set_identity(other).unwrap_err();
    assert!(matches!(refused, StoreError::Foreign { .. }), "{refused}");
    assert_eq!(store.identity(), Some(identity()));
}

#[test]
fn a_hole_in_the_log_is_refused_and_leaves_no_trace() {
    let store = open(SimDisk::new().attach()).unwrap();
    append(&store, [entry(1, 0), entry(1, 1)]).unwrap();
    assert!(store.append([entry(1, 2), entry(1, 4)], |_| ()).is_err());
    assert_eq!(store.ends(), Ok((None, Some(id(1, 1)))));
}

#[test]
fn a_reader_gets_what_fits_in_a_message_and_at_least_one_entry() {
    let store = open(SimDisk::new().attach()).unwrap();
    append(&store, (0..40_000).map(|index| entry(1, index))).unwrap();
    let few = store.some_entries(3, 40_000).unwrap();
    assert_eq!(few.first().map(|entry| entry.log_id.index), Some(3));
    assert!(few.len() > 1 && few.len() < 39_997, "{}", few.len());
    assert_eq!(store.some_entries(7, 8).unwrap().len(), 1);
    let (start, end) = (8, 3);
    assert!(store.entries(start..end).unwrap().is_empty());
}

#[test]
fn appends_that_wait_at_the_same_time_share_a_flush() {
    let disk = SimDisk::new();
    let at = Path::new(WHERE);
    let store = Store::open_on(disk.attach(), at, Execution::Thread).unwrap();
    let before = disk.counts().syncs;
    let (tell, told) = mpsc::channel();
    for index in 0..500 {
        let tell = tell.clone();
        store.append([entry(1, index)], move |how| tell.send((index, how)).unwrap()).unwrap();
    }
    let order: Vec<_> = told.iter().take(500).map(|(index, how)| how.map(|()| index)).collect();
    assert_eq!(order, (0..500).map(Ok).collect::<Vec<_>>());
    let syncs = disk.counts().syncs - before;
    assert!(syncs < 500, "{syncs} syncs");
    drop(store);
    assert_eq!(reopened(&disk).unwrap().entries.len(), 500);
}

#[test]
fn an_older_snapshot_does_not_take_the_place_of_a_newer_one() {
    let store = open(SimDisk::new().attach()).unwrap();
    now(store.save_snapshot(snapshot(id(2, 50), 10))).unwrap();
    now(store.save_snapshot(snapshot(id(1, 40), 10))).unwrap();
    assert_eq!(store.snapshot().unwrap().and_then(|kept| kept.last), Some(id(2, 50)));
}

#[tokio::test]
async fn a_snapshot_on_its_way_to_the_disk_is_not_overtaken_by_an_older_one() {
    let disk = SimDisk::new();
    let store = Store::open_on(disk.attach(), Path::new(WHERE), Execution::Thread).unwrap();
    let newer = store.save_snapshot(snapshot(id(1, 100), 3_000_000));
    let older = store.save_snapshot(snapshot(id(1, 50), 10));
    assert_eq!(futures_util::future::join(newer, older).await, (Ok(()), Ok(())));
    assert_eq!(store.snapshot().unwrap().and_then(|kept| kept.last), Some(id(1, 100)));
    drop(store);
    assert_eq!(reopened(&disk).unwrap().snapshot.and_then(|kept| kept.last), Some(id(1, 100)));
}

#[test]
fn a_purge_is_not_on_disk_before_the_snapshot_that_covers_it() {
    // One log extends past the snapshot, and the other ends before it.
    for length in [20, 5] {
        let disk = SimDisk::new();
        let store = open(disk.attach()).unwrap();
        append(&store, (0..length).map(|index| entry(1, index))).unwrap();
        let before = said(&store);
        store.purge(id(1, 10)).unwrap();
        let next = length.max(11);
        let (tell, told) = mpsc::channel();
        store.append([entry(1, next)], move |how| tell.send(how).unwrap()).unwrap();
        store.save_committed(Some(id(1, next))).unwrap();
        now(store.save_vote(Vote::new(3, 1))).unwrap();

        let crashed = reopened(&SimDisk::from_image(disk.image())).unwrap();
        assert_eq!(crashed.vote, Some(Vote::new(3, 1)));
        let is_there = told.try_recv().is_ok();
        assert_eq!(is_there, next == length, "acknowledged with a hole before it");
        let kept = crashed.entries.len() - usize::from(is_there);
        assert_eq!(crashed.entries[..kept], before.entries);

        now(store.save_snapshot(snapshot(id(1, 10), 10))).unwrap();
        assert!(is_there || told.try_recv() == Ok(Ok(())));
        now(store.save_vote(Vote::new(4, 1))).unwrap();
        let crashed = reopened(&SimDisk::from_image(disk.image())).unwrap();
        assert_eq!(crashed, said(&store));
        assert_eq!(crashed.entries.first().map(|entry| entry.log_id), Some(id(1, 11)));
    }
}

#[test]
fn a_snapshot_that_does_not_come_fails_what_waits_for_it() {
    let store = open(SimDisk::new().attach()).unwrap();
    store.purge(id(1, 10)).unwrap();
    let (tell, told) = mpsc::channel();
    store.append([entry(1, 11)], move |how| tell.send(how).unwrap()).unwrap();
    let why = store.faults().closed();

    store.give_up_waiting(&why);

    assert_eq!(told.try_recv(), Ok(Err(why.clone())));
    assert_eq!(store.ends(), Err(why));
}

#[test]
fn a_file_is_not_opened_twice_and_is_free_when_the_store_is_gone() {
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
fn a_store_of_a_newer_program_is_refused() {
    let (disk, _) = lived_in();
    let (backend, _) = Sealed::new(disk.attach());
    let database = Database::builder().create_with_backend(backend).unwrap();
    disk::set_format(&database, disk::FORMAT + 1).unwrap();
    drop(database);
    let refused = reopened(&disk).unwrap_err();
    assert!(matches!(refused, StoreError::Newer { found: 2, known: 1, .. }), "{refused}");
}

#[test]
fn a_store_whose_making_was_cut_short_is_made_again() {
    for writes in 0..6 {
        let disk = SimDisk::new();
        disk.fail_after(Some(writes));
        assert!(open(disk.attach()).is_err());
        for seed in 0..8 {
            let disk = SimDisk::from_image(disk.image());
            disk.crash(&mut StdRng::seed_from_u64(seed));
            assert_eq!(reopened(&disk), Ok(Said::default()), "after {writes} writes");
        }
    }
}

/// Flips many bits of the header, and a random sample from the rest of the file.
#[test]
fn no_flipped_bit_changes_what_was_stored_unnoticed() {
    let (disk, want) = lived_in();
    let closed = disk.image();
    // Also test a file that was not closed cleanly, which redb opens by another code path.
    let store = open(disk.attach()).unwrap();
    now(store.save_vote(want.vote.unwrap())).unwrap();
    disk.kill();
    let (mut noticed, mut harmless) = (0, 0);
    for image in [closed, disk.image()] {
        let mut rng = StdRng::seed_from_u64(1);
        let bits = image.len() as u64 * 8;
        let places = (0..HEADER_BITS + 64).step_by(9);
        for bit in places.chain((0..150).map(|_| rng.random_range(0..bits))) {
            let disk = SimDisk::from_image(image.clone());
            disk.flip_bit(bit);
            match catch_unwind(AssertUnwindSafe(|| reopened(&disk))) {
                Ok(Ok(said)) => {
                    assert_eq!(said, want, "bit {bit}");
                    assert!(bit >= HEADER_BITS, "bit {bit} of the header was not noticed");
                    harmless += 1;
                }
                Ok(Err(StoreError::Damaged { .. })) => noticed += 1,
                Ok(Err(other)) => panic!("bit {bit}: {other}"),
                Err(panicked) => panic!("bit {bit}: {panicked:?}"),
            }
        }
    }
    // Some bits lie in unused space.
    assert!(noticed > 600 && harmless > 0, "{noticed} noticed, {harmless} harmless");
}

#[test]
fn a_file_that_was_cut_off_is_refused() {
    let (disk, _) = lived_in();
    let image = disk.image();
    let whole = image.len() as u64;
    for length in [1, 511, 512, 4095, 4096, 8192, whole / 2, whole - 4096, whole - 1] {
        let disk = SimDisk::from_image(image.clone());
        disk.cut(length);
        let refused = reopened(&disk).unwrap_err();
        assert!(matches!(refused, StoreError::Damaged { .. }), "{length}: {refused}");
    }
}

#[test]
fn a_full_disk_is_named_and_everything_acknowledged_is_there_afterwards() {
    let (disk, _) = lived_in();
    let store = open(disk.attach()).unwrap();
    let before = said(&store);
    disk.full(true);
    let full = StoreError::Full { path: WHERE.into() };
    assert_eq!(append(&store, [entry(2, 140)]), Err(full.clone()));
    assert_eq!(store.trouble(), Some(full.to_string()));
    // Reads fail too, because memory now holds an entry that is not on disk.
    assert_eq!(store.entries(..), Err(full.clone()));
    assert_eq!(now(store.save_vote(Vote::new(9, 1))), Err(full.clone()));
    drop(store);
    assert_eq!(reopened(&disk), Err(full));
    disk.full(false);
    assert_eq!(reopened(&disk), Ok(before));
}

#[test]
fn a_failed_sync_is_not_tried_again_and_loses_nothing_acknowledged() {
    let (disk, _) = lived_in();
    let store = open(disk.attach()).unwrap();
    let before = said(&store);
    disk.fail_syncs(true);
    assert!(matches!(append(&store, [entry(2, 140)]), Err(StoreError::Io { .. })));
    disk.fail_syncs(false);
    let syncs = disk.counts().syncs;
    assert!(matches!(append(&store, [entry(2, 140)]), Err(StoreError::Io { .. })));
    assert_eq!(disk.counts().syncs, syncs);
    drop(store);
    assert_eq!(reopened(&disk), Ok(before));
}

/// Runs one operation, which is on disk on return.
fn step(store: &Store, kind: u8, amount: u64) -> Result<(), StoreError> {
    let (purged, last) = store.ends()?;
    let next = last.map_or(0, |id| id.index + 1);
    let term = last.map_or(1, |id| id.leader_id.term);
    match kind {
        0 => now(store.save_vote(Vote::new(next + amount, 1))),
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
            now(store.save_snapshot(snapshot(id(term, at), size)))?;
            store.purge(id(term, at))?;
            append(store, [entry(term, next)])
        }
        _ => append(store, (next..next + amount).map(|index| entry(term, index))),
    }
}

/// The snapshot step takes two transactions. Returns the snapshot of the valid state between them.
fn between(store: &Store, kind: u8, amount: u64) -> Option<Arc<Snapshot>> {
    let (purged, last) = store.ends().unwrap();
    let at = purged.map_or(0, |id| id.index + 1);
    let size = usize::try_from(amount).unwrap() * 5000;
    let term = last.map_or(1, |id| id.leader_id.term);
    (kind == 2 && last > purged).then(|| snapshot(id(term, at), size))
}

#[test]
fn after_a_power_cut_everything_acknowledged_is_there_and_nothing_else() {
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
                let acknowledged = said(&model);
                let snapshot = between(&model, kind, amount);
                let halfway = Said { snapshot, ..acknowledged.clone() };
                step(&model, kind, amount).unwrap();
                if step(&store, kind, amount).is_err() {
                    break (acknowledged, said(&model), halfway);
                }
            };
            disk.crash(&mut rng);
            drop(store);
            disk.fail_after(None);
            let found = reopened(&disk).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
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
        let (tell, told) = mpsc::channel();
        let begin = tokio::time::Instant::now();
        let mut flying = 0;
        let first = index;
        while begin.elapsed().as_secs() < 3 {
            while flying < window {
                let tell = tell.clone();
                store.append([entry(1, index)], move |how| tell.send(how).unwrap()).unwrap();
                index += 1;
                flying += 1;
            }
            told.recv().unwrap().unwrap();
            flying -= 1;
        }
        (0..flying).for_each(|_| told.recv().unwrap().unwrap());
        let rate = u128::from(index - first) * 1000 / begin.elapsed().as_millis();
        println!("{window} in flight: {rate} appends/s");
    }
    let rest = (index..50_000.max(index)).map(|index| entry(1, index));
    append(&store, rest).unwrap();
    drop(store);
    let begin = tokio::time::Instant::now();
    let store = Store::open(&path, Execution::Thread).unwrap();
    println!("{:?} entries: opened in {:?}", store.ends().unwrap().1, begin.elapsed());
    println!("{} octets", std::fs::metadata(&path).unwrap().len());
}
