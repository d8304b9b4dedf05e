//! Loom tests of the races between the writer and workers on one MAC table entry:
//! `RUSTFLAGS="--cfg loom" cargo test -p fwd --release mac::loom`.

use std::assert_matches;
use std::sync::Arc;

use bridge_model::types::{BridgePortId, Fid};
use loom::model::Builder;
use loom::thread;

use super::permute::restore;
use super::store::{Location, Store};
use super::word::Word;
use super::{AgeEpoch, Hashed, MacTable, Scalar, Seed};

const OLD: AgeEpoch = AgeEpoch::new(0);
const NEW: AgeEpoch = AgeEpoch::new(1);

/// Runs loom with at most three preemptions. A higher bound finds nothing more in these small models and takes hours.
fn explore(model: impl Fn() + Sync + Send + 'static) {
    let mut builder = Builder::new();
    builder.preemption_bound = Some(3);
    builder.check(model);
}

/// A key whose home is bucket 0 and whose alternate is bucket 1.
fn key(table: &MacTable, number: u64) -> Hashed {
    let key = restore(&table.seed, number << 36);
    let key = table.hash(Fid((key >> 48) as u16), key & 0xffff_ffff_ffff);
    assert_eq!((table.home_index(key), table.alternate_index(key)), (0, 1));
    key
}

fn store() -> (Arc<MacTable>, Store) {
    let table = Arc::new(MacTable::new(17, Seed::predictable(1)).unwrap());
    (Arc::clone(&table), Store::new(table))
}

fn insert(store: &mut Store, key: Hashed, bridge_port: u16) {
    let word = Word::learned(store.table.identity(key), BridgePortId(bridge_port), OLD);
    store.insert(key, word).unwrap();
}

/// Moves the entry to its other bucket.
fn displace(store: &mut Store, key: Hashed) {
    let (from, word) = store.get(key).unwrap();
    store.displace(from, Location { bucket: u64::from(!word.is_alternate()), lane: 3 });
}

fn find_bridge_port(table: &MacTable, key: Hashed) -> Option<u16> {
    table.find(Scalar, key).map(|hit| hit.bridge_port().0)
}

/// Displaces the entry `before` times before the reader starts, and `during` times while it runs.
fn assert_reader_never_misses(before: usize, during: usize) {
    explore(move || {
        let (table, mut store) = store();
        let key = key(&table, 5);
        insert(&mut store, key, 1);
        (0..before).for_each(|_| displace(&mut store, key));
        let reader = thread::spawn(move || assert_eq!(find_bridge_port(&table, key), Some(1)));
        (0..during).for_each(|_| displace(&mut store, key));
        reader.join().unwrap();
    });
}

#[test]
fn lookup_finds_entry_moving_to_its_alternate_bucket() {
    assert_reader_never_misses(0, 1);
}

#[test]
fn lookup_finds_entry_moving_to_its_home_bucket() {
    assert_reader_never_misses(1, 1);
}

#[test]
fn lookup_finds_entry_displaced_twice() {
    assert_reader_never_misses(0, 2);
    assert_reader_never_misses(1, 2);
}

#[test]
fn bulk_lookup_never_takes_a_displaced_entry_for_absent() {
    for (before, during) in [(0, 1), (1, 1), (0, 2)] {
        explore(move || {
            let (table, mut store) = store();
            let key = key(&table, 5);
            insert(&mut store, key, 1);
            (0..before).for_each(|_| displace(&mut store, key));
            let reader = thread::spawn(move || {
                let home = table.homes().of(key);
                assert!(!(home.candidate(Scalar, key).is_miss(key) && home.has_never_overflowed()));
            });
            (0..during).for_each(|_| displace(&mut store, key));
            reader.join().unwrap();
        });
    }
}

#[test]
fn mac_move_survives_concurrent_displacement() {
    for before in 0..2 {
        explore(move || {
            let (table, mut store) = store();
            let key = key(&table, 5);
            insert(&mut store, key, 1);
            (0..before).for_each(|_| displace(&mut store, key));
            let worker = {
                let table = Arc::clone(&table);
                thread::spawn(move || {
                    table.find(Scalar, key).unwrap().move_to(BridgePortId(2), NEW)
                })
            };
            displace(&mut store, key);
            let moved = worker.join().unwrap();
            let (_, word) = store.get(key).unwrap();
            let expected = if moved { (BridgePortId(2), NEW) } else { (BridgePortId(1), OLD) };
            assert_eq!((word.bridge_port(), word.age()), expected);
            assert!(store.lost_moves.is_empty());
        });
    }
}

#[test]
fn racing_moves_of_a_displaced_entry_keep_mac_counts_consistent() {
    for before in 0..2 {
        let mut builder = Builder::new();
        builder.preemption_bound = Some(2);
        builder.check(move || {
            let (table, mut store) = store();
            let key = key(&table, 5);
            insert(&mut store, key, 1);
            (0..before).for_each(|_| displace(&mut store, key));
            let workers = [2_u16, 3].map(|to| {
                let table = Arc::clone(&table);
                thread::spawn(move || {
                    let hit = table.find(Scalar, key).unwrap();
                    hit.move_to(BridgePortId(to), NEW).then_some((hit.bridge_port().0, to))
                })
            });
            displace(&mut store, key);
            let mut counts = [0, 1, 0, 0];
            let moves = workers.map(|worker| worker.join().unwrap());
            for (from, to) in moves.into_iter().flatten() {
                counts[usize::from(from)] -= 1;
                counts[usize::from(to)] += 1;
            }
            for lost in &store.lost_moves {
                counts[lost.from.index()] += 1;
                counts[lost.to.index()] -= 1;
            }
            let mut expected = [0; 4];
            expected[usize::from(find_bridge_port(&table, key).unwrap())] = 1;
            assert_eq!(counts, expected, "{moves:?}");
        });
    }
}

#[test]
fn late_refresh_does_not_modify_a_reused_slot() {
    explore(|| {
        let (table, mut store) = store();
        let (first, second) = (key(&table, 5), key(&table, 6));
        insert(&mut store, first, 1);
        let worker = {
            let table = Arc::clone(&table);
            thread::spawn(move || {
                if let Some(hit) = table.find(Scalar, first) {
                    hit.refresh(NEW);
                }
            })
        };
        let (location, mut word) = store.get(first).unwrap();
        while let Err(now) = store.remove(first, location, word) {
            word = now;
        }
        insert(&mut store, second, 2);
        worker.join().unwrap();
        let (_, word) = store.get(second).unwrap();
        assert_eq!((word.bridge_port(), word.age()), (BridgePortId(2), OLD));
        assert_eq!(find_bridge_port(&table, first), None);
    });
}

#[test]
fn insert_into_alternate_bucket_is_atomic() {
    explore(|| {
        let (table, mut store) = store();
        for number in 1..=7 {
            let key = key(&table, number);
            insert(&mut store, key, 1);
        }
        let late = key(&table, 9);
        let reader = {
            let table = Arc::clone(&table);
            thread::spawn(move || find_bridge_port(&table, late))
        };
        insert(&mut store, late, 2);
        assert_matches!(reader.join().unwrap(), None | Some(2));
        assert_eq!(find_bridge_port(&table, late), Some(2));
    });
}
