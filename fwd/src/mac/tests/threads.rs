//! Real threads: readers never miss an entry that is present, whatever the writer and the other
//! readers do.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;

use bridge_model::types::{BridgePortId, Fid};

use super::collisions::{Bench, bench, colliding_keys, event};
use crate::mac::kernel::{Burst, Isa, Kernel};
use crate::mac::{AgeEpoch, GrowthStage, Hashed, LearnEvent, Learned, MacTable, MacWriter, Scalar};

/// Number of displacements that the writer makes while the readers run.
const DISPLACEMENTS: u64 = if cfg!(debug_assertions) { 50_000 } else { 500_000 };

/// The bridge port of churned keys, which distinguishes their entries from the others.
const CHURNED: u16 = 4000;

/// Keeps the colliding buckets nearly full by inserting and removing keys, which forces displacements. Ends after
/// [`DISPLACEMENTS`], or when `stop` is set.
fn churn(writer: &mut MacWriter, keys: &[(Fid, u64)], slots: usize, stop: &AtomicBool) {
    let mut waiting: VecDeque<_> = keys.iter().collect();
    let mut inside = VecDeque::new();
    while writer.statistics().displacements < DISPLACEMENTS && !stop.load(Ordering::Relaxed) {
        if inside.len() == slots
            && let Some(key) = inside.pop_front()
        {
            let &(fid, mac) = key;
            assert!(writer.remove(fid, mac).is_some(), "the writer lost an entry");
            waiting.push_back(key);
        }
        let Some(key) = waiting.pop_front() else { continue };
        if writer.learn(&event(key.0, key.1, CHURNED)) == Learned::New {
            inside.push_back(key);
        } else {
            waiting.push_back(key);
            // The buckets are full: remove a key so that the next may fit.
            if let Some(key) = inside.pop_front() {
                assert!(writer.remove(key.0, key.1).is_some(), "the writer lost an entry");
                waiting.push_back(key);
            }
        }
    }
    stop.store(true, Ordering::Relaxed);
}

/// Looks up all keys until `stop` is set, refreshing and moving as workers do. Panics on a miss.
struct Reader<'a> {
    table: &'a MacTable,
    present: &'a [Hashed],
    absent: &'a [Hashed],
    stop: &'a AtomicBool,
    moves: &'a AtomicUsize,
}

impl Burst for Reader<'_> {
    type Output = ();

    fn run<K: Kernel>(self, kernel: K) {
        let mut pass = 0_u64;
        while !self.stop.load(Ordering::Relaxed) {
            pass += 1;
            let epoch = AgeEpoch::new((pass & 7) as u8);
            for (n, key) in self.present.iter().enumerate() {
                let Some(hit) = self.table.find(kernel, *key) else {
                    panic!("{}: key {n} missed in pass {pass}", K::NAME);
                };
                let home = self.table.homes().of(*key);
                let is_absent =
                    home.candidate(kernel, *key).is_miss(*key) && home.has_never_overflowed();
                // An upper half of zero also matches empty slots, which the writer fills meanwhile.
                assert!(!is_absent || key.0 >> 32 == 0, "{}: key {n} denied", K::NAME);
                let own = u16::try_from(n).unwrap() * 2 + 1;
                assert!((own..=own + 1).contains(&hit.bridge_port().0), "another key's entry");
                if pass % 3 == n as u64 % 3 {
                    hit.refresh(epoch);
                } else if pass % 5 == n as u64 % 5 {
                    let other = BridgePortId(2 * own + 1 - hit.bridge_port().0);
                    let moved = hit.move_to(other, epoch);
                    self.moves.fetch_add(usize::from(moved), Ordering::Relaxed);
                }
            }
            for key in self.absent {
                assert!(self.table.find(kernel, *key).is_none(), "found what was never inserted");
            }
        }
    }
}

/// Stops the other threads when its thread ends or panics.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn readers_never_miss_an_entry_while_others_are_displaced_around_it() {
    let Bench { table, mut writer, .. } = bench(17);
    let keys = colliding_keys(120);
    let (present, rest) = keys.split_at(16);
    let (churned, absent) = rest.split_at(64);
    for (n, (fid, mac)) in present.iter().enumerate() {
        let bridge_port = u16::try_from(n).unwrap() * 2 + 1;
        assert_eq!(writer.learn(&event(*fid, *mac, bridge_port)), Learned::New);
    }
    let hash = |keys: &[(Fid, u64)]| -> Vec<Hashed> {
        keys.iter().map(|(fid, mac)| table.hash(*fid, *mac)).collect()
    };
    let (present, absent) = (hash(present), hash(absent));
    let (stop, moves) = (&AtomicBool::new(false), &AtomicUsize::new(0));
    thread::scope(|scope| {
        for isa in Isa::available() {
            let reader = Reader { table: &table, present: &present, absent: &absent, stop, moves };
            scope.spawn(move || {
                let _stop = StopOnDrop(stop);
                isa.run(reader);
            });
        }
        let _stop = StopOnDrop(stop);
        churn(&mut writer, churned, 11, stop);
    });
    assert!(writer.statistics().displacements >= DISPLACEMENTS);
    assert!(moves.load(Ordering::Relaxed) > 0, "no reader ever moved an entry");
}

#[test]
fn mac_moves_survive_continuous_displacement() {
    let Bench { table, mut writer, .. } = bench(17);
    let keys = colliding_keys(90);
    let (fid, mac) = keys[0];
    assert_eq!(writer.learn(&event(fid, mac, 1)), Learned::New);
    let key = table.hash(fid, mac);
    let stop = &AtomicBool::new(false);
    thread::scope(|scope| {
        let worker = scope.spawn(|| {
            let _stop = StopOnDrop(stop);
            let (mut expected, mut moves) = (1, 0_usize);
            while !stop.load(Ordering::Relaxed) {
                let hit = table.find(Scalar, key).expect("never removed");
                // Only this thread moves the entry. During a displacement a lookup may show the previous bridge port,
                // but never an older one.
                let previous = if expected == 1 { 2 } else { 1 };
                assert!([expected, previous].contains(&hit.bridge_port().0));
                if hit.bridge_port().0 == expected
                    && hit.move_to(BridgePortId(previous), AgeEpoch::new(0))
                {
                    expected = previous;
                    moves += 1;
                }
            }
            (expected, moves)
        });
        let guard = StopOnDrop(stop);
        churn(&mut writer, &keys[1..], 26, stop);
        drop(guard);
        let (expected, moves) = worker.join().unwrap();
        assert!(moves > 1000, "{moves} moves");
        assert_eq!(
            writer.get(fid, mac).unwrap().bridge_port,
            BridgePortId(expected),
            "a move was lost"
        );
    });
    assert!(writer.statistics().displacements >= DISPLACEMENTS);
}

#[test]
fn workers_miss_no_entry_while_switching_to_a_larger_table() {
    const MACS: u64 = 20_000;
    const WORKERS: usize = 2;
    let fid = Fid(1);
    let Bench { table: old, mut writer, .. } = bench(17);
    for mac in 1..=MACS {
        assert_eq!(writer.learn(&event(fid, mac, 1)), Learned::New);
    }
    let new: OnceLock<Arc<MacTable>> = OnceLock::new();
    let changed = AtomicUsize::new(0);
    let stop = &AtomicBool::new(false);
    let (reports, reported) = std::sync::mpsc::channel();
    thread::scope(|scope| {
        for worker in 0..WORKERS as u64 {
            let (reports, old, new, changed) = (reports.clone(), &old, &new, &changed);
            scope.spawn(move || {
                let _stop = StopOnDrop(stop);
                let mut table = old;
                let mut pass = 0_u16;
                while !stop.load(Ordering::Relaxed) {
                    if let Some(new) = new.get()
                        && Arc::ptr_eq(table, old)
                    {
                        table = new;
                        changed.fetch_add(1, Ordering::Release);
                    }
                    pass += 1;
                    let macs = (1..=MACS).filter(|mac| mac % WORKERS as u64 == worker);
                    for mac in macs {
                        let hit = table.find(Scalar, table.hash(fid, mac)).expect("present");
                        let bridge_port = BridgePortId(1 + (pass + (mac % 3) as u16) % 3);
                        if mac % 7 == 0
                            && hit.bridge_port() != bridge_port
                            && hit.move_to(bridge_port, AgeEpoch::new(0))
                        {
                            let moved_from = Some(hit.bridge_port());
                            let report = LearnEvent { mac, fid, bridge_port, moved_from };
                            reports.send(report).unwrap();
                        }
                    }
                }
            });
        }
        let _stop = StopOnDrop(stop);
        let read = |writer: &mut MacWriter| {
            for report in reported.try_iter() {
                writer.learn(&report);
            }
        };
        writer.grow(18).unwrap();
        while writer.growth_step(1 << 9) == Some(GrowthStage::Copying) {
            read(&mut writer);
        }
        new.set(Arc::clone(writer.table())).unwrap();
        while changed.load(Ordering::Acquire) < WORKERS && !stop.load(Ordering::Relaxed) {
            read(&mut writer);
            thread::yield_now();
        }
        writer.growth_published();
        while writer.growth_step(1 << 9).is_some() {
            read(&mut writer);
        }
        assert!(!stop.load(Ordering::Relaxed), "a worker gave up");
    });
    for report in reported.try_iter() {
        writer.learn(&report);
    }
    for mac in 1..=MACS {
        assert!((1..=3).contains(&writer.get(fid, mac).unwrap().bridge_port.0));
    }
    assert_eq!(writer.learned_in_fid(fid), MACS);
    // A move in the old table stays counted even if a move in the new table superseded it.
    let counted: u64 = (1..=3).map(|m| writer.learned_by_bridge_port(fid, BridgePortId(m))).sum();
    assert_eq!(counted, MACS);
}
