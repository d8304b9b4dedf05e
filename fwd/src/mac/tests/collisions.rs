//! Fixtures, and keys crafted from the seed to collide in a few buckets.

use std::sync::Arc;

use bridge_model::types::{BridgePortId, Fid};

use crate::mac::permute::restore;
use crate::mac::{AgeClock, LearnEvent, MacTable, MacWriter, Seed};

pub(super) const SEED: u64 = 0x51c3;

/// A table with its writer and clocks.
pub(super) struct Bench {
    pub(super) table: Arc<MacTable>,
    pub(super) writer: MacWriter,
    pub(super) clock: AgeClock,
}

pub(super) fn bench(log2: u32) -> Bench {
    let table = Arc::new(MacTable::new(log2, Seed::predictable(SEED)).unwrap());
    let clock = AgeClock::new(usize::from(u16::MAX) + 1);
    Bench { writer: MacWriter::new(Arc::clone(&table), clock.table()), table, clock }
}

pub(super) fn event(fid: Fid, mac: u64, bridge_port: u16) -> LearnEvent {
    LearnEvent { mac, fid, bridge_port: BridgePortId(bridge_port), moved_from: None }
}

/// Returns `count` keys whose home and alternate buckets are all among the first four of a table of 2^17 (28 slots).
/// The fid is part of the crafted key.
pub(super) fn colliding_keys(count: usize) -> Vec<(Fid, u64)> {
    let seed = Seed::predictable(SEED);
    let image = |n: u64| {
        // The low bits select the home bucket. The alternate bucket's offset is bits 47.. XOR bits 17.., in which only
        // bit 1 can be set here. Bits 28..=31 select the overflow class, and bits 58..=61 cancel them out of the
        // offset. Bits 34..=46 make the keys distinct.
        let (home, offset, class) = (n & 3, n >> 2 & 1, n >> 3 & 15);
        home | offset << 48 | class << 28 | class << 58 | (n >> 7) << 36
    };
    let key = |n| {
        let key = restore(&seed, image(n));
        (Fid(u16::try_from(key >> 48).unwrap()), key & 0xffff_ffff_ffff)
    };
    let valid = |(fid, mac): &(Fid, u64)| *fid != Fid(0) && *mac != 0 && mac >> 40 & 1 == 0;
    // Use a stride, so that even a short list covers all home buckets and overflow classes.
    let keys: Vec<_> =
        (0..1024).map(|n| key((n * 37 % 1024) | ((n & 7) << 10))).filter(valid).collect();
    assert!(keys.len() >= count, "{} keys", keys.len());
    keys.into_iter().take(count).collect()
}
