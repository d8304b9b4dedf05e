//! Tests that growing the MAC table doubles its capacity and loses no entries.

use std::sync::Arc;

use bridge_model::types::{BridgePortId, Fid};

use super::collisions::{bench, colliding_keys, event};
use crate::mac::{AgeEpoch, GrowthStage, LearnEvent, Learned, Scalar, TableError};

const FID: Fid = Fid(1);

#[test]
fn entries_learned_and_displaced_while_copying_reach_the_new_table() {
    let mut bench = bench(17);
    let keys = colliding_keys(28);
    for (fid, mac) in &keys[..20] {
        assert_eq!(bench.writer.learn(&event(*fid, *mac, 1)), Learned::New);
    }
    bench.writer.grow(18).unwrap();
    // Copy one of the four buckets, then displace entries across the cursor.
    assert_eq!(bench.writer.growth_step(1), Some(GrowthStage::Copying));
    for (fid, mac) in &keys[20..] {
        assert_eq!(bench.writer.learn(&event(*fid, *mac, 1)), Learned::New);
        bench.writer.growth_step(0);
    }
    assert!(bench.writer.statistics().displacements > 0);
    while bench.writer.growth_step(1000) == Some(GrowthStage::Copying) {}
    let new = Arc::clone(bench.writer.table());
    assert_eq!(new.log2(), 18);
    for (fid, mac) in &keys {
        assert!(new.find(Scalar, new.hash(*fid, *mac)).is_some());
    }
}

#[test]
fn ages_and_moves_in_the_old_table_reach_the_new_one() {
    let mut bench = bench(17);
    for mac in 1..=3 {
        bench.writer.learn(&event(FID, mac, 1));
    }
    let old = Arc::clone(&bench.table);
    bench.writer.grow(18).unwrap();
    while bench.writer.growth_step(1 << 12) == Some(GrowthStage::Copying) {}
    let new = Arc::clone(bench.writer.table());
    let find = |table: &crate::mac::MacTable, mac| {
        table
            .find(Scalar, table.hash(FID, mac))
            .map(|hit| (hit.bridge_port().0, hit.age().number()))
    };
    // Act as a worker that still uses the old table.
    let key = old.hash(FID, 1);
    let now = bench.clock.table().epoch(FID, key);
    let earlier = AgeEpoch::new(now.number() + 6);
    new.find(Scalar, key).unwrap().refresh(earlier);
    old.find(Scalar, key).unwrap().refresh(now);
    let hit = old.find(Scalar, old.hash(FID, 2)).unwrap();
    assert!(hit.move_to(BridgePortId(7), now));
    let report = LearnEvent { moved_from: Some(BridgePortId(1)), ..event(FID, 2, 7) };
    bench.writer.learn(&report);
    assert_eq!(find(&new, 2).map(|(bridge_port, _)| bridge_port), Some(7));

    bench.writer.growth_published();
    while bench.writer.growth_step(1 << 12).is_some() {}
    assert_eq!(find(&new, 1), Some((1, now.number())), "the fresher age of the two");
    assert!(Arc::ptr_eq(bench.writer.table(), &new));
    assert_eq!(Arc::strong_count(&old), 2, "the writer let go of the old table");
    assert_eq!(bench.writer.statistics().entries, 3);
}

#[test]
fn crowded_table_keeps_learning_while_it_grows() {
    let mut bench = bench(17);
    let mut n = 0;
    while !bench.writer.is_crowded() {
        n += 1;
        bench.writer.learn(&event(Fid((n % 64) as u16 + 1), n, 1));
    }
    let before = bench.writer.statistics();
    bench.writer.grow(18).unwrap();
    assert!(!bench.writer.is_crowded());
    while bench.writer.growth_step(1 << 12) == Some(GrowthStage::Copying) {
        n += 1;
        let learned = bench.writer.learn(&event(Fid((n % 64) as u16 + 1), n, 1));
        assert_eq!(learned, Learned::New);
    }
    bench.writer.growth_published();
    while bench.writer.growth_step(1 << 12).is_some() {}
    let after = bench.writer.statistics();
    assert_eq!((after.size_bytes, after.entries), (2 * before.size_bytes, n));
    assert!(after.alternates < before.alternates);
    let table = bench.writer.table();
    for mac in 1..=n {
        let key = table.hash(Fid((mac % 64) as u16 + 1), mac);
        assert!(table.find(Scalar, key).is_some(), "{mac}");
    }
}

#[test]
fn table_refuses_to_shrink_or_to_grow_while_already_growing() {
    let mut bench = bench(18);
    assert_eq!(bench.writer.grow(17), Err(TableError::Size { log2: 17 }));
    bench.writer.grow(18).unwrap();
    assert_eq!(bench.writer.grow(19), Err(TableError::Growing));
    bench.writer.growth_published();
    assert_eq!(bench.writer.growth_step(0), Some(GrowthStage::Copying), "not ready, not published");
}
