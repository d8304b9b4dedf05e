//! Checks the table against a map under random operations, with workers acting between the writer's steps. The keys
//! collide in four buckets, so displacement chains, refusals and alternates are common.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::{BridgePortId, Fid};
use proptest::prelude::*;

use super::collisions::{Bench, bench, colliding_keys, event};
use crate::mac::{
    AgeEpoch, AgeTable, GrowthStage, LearnEvent, Learned, MacTable, Refusal, Scalar, Verdict,
};

const KEYS: usize = 40;
const AGEING: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
enum Op {
    /// A worker sees a frame, and learns, refreshes or moves its MAC. `old_table` selects the table while both are in
    /// use during growth.
    Frame {
        key: usize,
        bridge_port: u16,
        old_table: bool,
    },
    Static {
        key: usize,
        bridge_port: u16,
    },
    Remove {
        key: usize,
    },
    Advance {
        milliseconds: u64,
    },
    Sweep {
        buckets: u64,
        retired: u16,
    },
    Grow,
    GrowthStep {
        buckets: u64,
    },
    Published,
}

fn op() -> impl Strategy<Value = Op> {
    let key = 0..KEYS;
    let bridge_port = 1..=4_u16;
    prop_oneof![
        30 => (key.clone(), bridge_port.clone(), any::<bool>())
            .prop_map(|(key, bridge_port, old_table)| Op::Frame { key, bridge_port, old_table }),
        2 => (key.clone(), bridge_port).prop_map(|(key, bridge_port)| Op::Static { key, bridge_port }),
        6 => key.prop_map(|key| Op::Remove { key }),
        4 => (1..15_000_u64).prop_map(|milliseconds| Op::Advance { milliseconds }),
        3 => (prop_oneof![Just(2), Just(1 << 18)], 0..=4_u16)
            .prop_map(|(buckets, retired)| Op::Sweep { buckets, retired }),
        1 => Just(Op::Grow),
        4 => prop_oneof![Just(1), Just(2), Just(3), Just(1 << 19)]
            .prop_map(|buckets| Op::GrowthStep { buckets }),
        2 => Just(Op::Published),
    ]
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    bridge_port: u16,
    /// The ageing step of the MAC's last frame, or `None` for a static entry.
    age: Option<AgeEpoch>,
}

struct Model {
    bench: Bench,
    ages: Arc<AgeTable>,
    keys: Vec<(Fid, u64)>,
    entries: BTreeMap<usize, Entry>,
    now: Duration,
    old: Arc<MacTable>,
    stage: Option<GrowthStage>,
    grown: u32,
    /// The next sweep begins at the first bucket.
    sweep_at_start: bool,
}

impl Model {
    fn new() -> Self {
        let mut bench = bench(17);
        let keys = colliding_keys(KEYS);
        for (fid, _) in &keys {
            bench.clock.set_ageing(*fid, Some(AGEING), Duration::ZERO);
        }
        let (ages, old) = (bench.clock.table(), Arc::clone(&bench.table));
        let now = Duration::ZERO;
        Self {
            bench,
            ages,
            keys,
            entries: BTreeMap::new(),
            now,
            old,
            stage: None,
            grown: 0,
            sweep_at_start: true,
        }
    }

    fn apply(&mut self, op: &Op) {
        match *op {
            Op::Frame { key, bridge_port, old_table } => self.frame(key, bridge_port, old_table),
            Op::Static { key, bridge_port } => self.set_static(key, bridge_port),
            Op::Remove { key } => {
                let (fid, mac) = self.keys[key];
                let removed = self.bench.writer.remove(fid, mac);
                let expected = self.entries.remove(&key);
                assert_eq!(
                    removed.map(|view| (view.bridge_port.0, view.is_static)),
                    expected.map(|entry| (entry.bridge_port, entry.age.is_none()))
                );
            }
            Op::Advance { milliseconds } => {
                self.now += Duration::from_millis(milliseconds);
                self.bench.clock.advance(self.now);
            }
            Op::Sweep { buckets, retired } => self.sweep(buckets, BridgePortId(retired)),
            Op::Grow => {
                let log2 = self.old.log2() + u32::from(self.grown.is_multiple_of(2));
                if self.stage.is_none() && self.grown < 3 {
                    self.bench.writer.grow(log2).unwrap();
                    self.grown += 1;
                    self.stage = Some(GrowthStage::Copying);
                } else if self.stage.is_some() {
                    self.bench.writer.grow(log2).unwrap_err();
                }
            }
            Op::GrowthStep { buckets } => {
                self.stage = self.bench.writer.growth_step(buckets);
                if self.stage.is_none() {
                    self.old = Arc::clone(self.bench.writer.table());
                }
            }
            Op::Published => {
                self.bench.writer.growth_published();
                if self.stage == Some(GrowthStage::Ready) {
                    self.stage = Some(GrowthStage::Merging);
                }
            }
        }
    }

    /// The table that a worker reads.
    fn table(&self, old_table: bool) -> Arc<MacTable> {
        match self.stage {
            Some(GrowthStage::Copying) => Arc::clone(&self.old),
            Some(GrowthStage::Ready) if old_table => Arc::clone(&self.old),
            _ => Arc::clone(self.bench.writer.table()),
        }
    }

    fn frame(&mut self, key: usize, bridge_port: u16, old_table: bool) {
        let (fid, mac) = self.keys[key];
        let table = self.table(old_table);
        let hashed = table.hash(fid, mac);
        let epoch = self.ages.epoch(fid, hashed);
        let stamped = Entry { bridge_port, age: Some(epoch) };
        let Some(hit) = table.find(Scalar, hashed) else {
            let learned = self.bench.writer.learn(&event(fid, mac, bridge_port));
            match (learned, self.entries.get(&key)) {
                (Learned::New, None) => assert_eq!(self.entries.insert(key, stamped), None),
                (Learned::Refused(Refusal::Full), None) => {
                    assert!(self.entries.len() >= 14, "full with {} entries", self.entries.len());
                }
                // The old table had no room for the MAC: it is known, but this worker cannot see it.
                (_, Some(_)) if self.stage == Some(GrowthStage::Ready) && old_table => {
                    if let Learned::Moved { .. } = learned {
                        self.entries.insert(key, stamped);
                    }
                }
                other => panic!("{other:?}"),
            }
            return;
        };
        let known = self.entries[&key];
        assert_eq!(
            (hit.bridge_port().0, hit.is_static()),
            (known.bridge_port, known.age.is_none())
        );
        if hit.is_static() {
            return;
        }
        if hit.bridge_port().0 == bridge_port {
            if hit.is_stale(epoch) {
                hit.refresh(epoch);
            }
        } else {
            let from = hit.bridge_port();
            assert!(hit.move_to(BridgePortId(bridge_port), epoch));
            let report = LearnEvent { moved_from: Some(from), ..event(fid, mac, bridge_port) };
            assert_eq!(self.bench.writer.learn(&report), Learned::Moved { from });
        }
        self.entries.insert(key, stamped);
    }

    fn set_static(&mut self, key: usize, bridge_port: u16) {
        let (fid, mac) = self.keys[key];
        match self.bench.writer.set_static(fid, mac, BridgePortId(bridge_port)) {
            Ok(()) => drop(self.entries.insert(key, Entry { bridge_port, age: None })),
            Err(Refusal::Full) => assert!(!self.entries.contains_key(&key)),
            Err(other) => panic!("{other}"),
        }
    }

    fn sweep(&mut self, buckets: u64, retired: BridgePortId) {
        let keys = &self.keys;
        let (entries, ages, table) = (&mut self.entries, &self.ages, &self.old);
        let progress = self.bench.writer.sweep(buckets, |view| {
            let key = keys.iter().position(|key| *key == (view.fid, view.mac)).unwrap();
            let entry = entries[&key];
            assert_eq!(
                (view.bridge_port.0, view.is_static),
                (entry.bridge_port, entry.age.is_none())
            );
            let epoch = ages.epoch(view.fid, table.hash(view.fid, view.mac));
            let expired = entry.age.is_some_and(|age| epoch.steps_since(age) == 7);
            assert_eq!(view.is_expired(), expired);
            if expired || view.bridge_port == retired {
                entries.remove(&key);
                return Verdict::Remove;
            }
            Verdict::Keep
        });
        if progress.completed {
            self.bench.clock.sweep_completed();
        }
        if self.stage.is_none() && self.sweep_at_start && progress.completed {
            assert!(
                self.entries.values().all(|entry| entry.bridge_port != retired.0),
                "one was missed"
            );
        }
        self.sweep_at_start = self.stage.is_some() || progress.completed;
    }

    /// Asserts that the table matches the map, for both workers and the writer.
    fn check(&self) {
        let tables = [self.table(true), self.table(false)];
        for (n, (fid, mac)) in self.keys.iter().enumerate() {
            let expected = self.entries.get(&n).copied();
            for (old, table) in [(true, &tables[0]), (false, &tables[1])] {
                let found = table.find(Scalar, table.hash(*fid, *mac));
                let bridge_port = found.map(|hit| (hit.bridge_port().0, hit.is_static()));
                let known = expected.map(|entry| (entry.bridge_port, entry.age.is_none()));
                // An entry that the old table had no room for is in the new one only.
                let fading = old && self.stage == Some(GrowthStage::Ready) && found.is_none();
                assert!(bridge_port == known || fading, "key {n}: {bridge_port:?}, not {known:?}");
                if self.stage.is_none() {
                    let age = found.filter(|hit| !hit.is_static()).map(|hit| hit.age());
                    assert_eq!(age, expected.and_then(|entry| entry.age), "key {n}");
                }
            }
            assert_eq!(
                self.bench.writer.learned_in_fid(*fid),
                u64::from(expected.is_some_and(|entry| entry.age.is_some()))
            );
            for bridge_port in 1..=4 {
                let learned =
                    expected.is_some_and(|e| e.age.is_some() && e.bridge_port == bridge_port);
                assert_eq!(
                    self.bench.writer.learned_by_bridge_port(*fid, BridgePortId(bridge_port)),
                    u64::from(learned)
                );
            }
        }
        let statistics = self.bench.writer.statistics();
        assert_eq!(statistics.entries, self.entries.len() as u64);
        let statics = self.entries.values().filter(|entry| entry.age.is_none()).count();
        assert_eq!(statistics.statics, statics as u64);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]
    #[test]
    fn mac_table_matches_a_reference_map(ops in proptest::collection::vec(op(), 1..250)) {
        let mut model = Model::new();
        for op in &ops {
            model.apply(op);
            model.check();
        }
        let mut listed: Vec<_> = model.bench.writer.entries().map(|e| (e.fid, e.mac)).collect();
        listed.sort_unstable();
        let mut expected: Vec<_> = model.entries.keys().map(|n| model.keys[*n]).collect();
        expected.sort_unstable();
        prop_assert_eq!(listed, expected);
    }
}
