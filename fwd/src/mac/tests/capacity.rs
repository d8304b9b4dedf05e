//! Tests of capacity, fair sharing between ports, and memory per entry.

use bridge_model::types::{BridgePortId, Fid, PortId};

use super::collisions::{bench, event};
use crate::mac::{Learned, MacTable, MacWriter, Refusal, Scalar, Seed, TableError};

/// A name, and a function for the fid and address of the n-th MAC.
type Set = (&'static str, fn(u64) -> (u16, u64));

const SETS: [Set; 4] = [
    ("consecutive addresses of one vendor", |n| (1, 0x5254_0000_0000 | n)),
    ("addresses that differ in the upper octets", |n| {
        (1, 0x0200_0000_0001 | n << 20 & 0xff_ffff_ffff)
    }),
    ("few addresses in many domains", |n| {
        (u16::try_from(n % 50_000 + 1).unwrap(), 0x5254_0000_0000 | (n / 50_000))
    }),
    ("scattered", |n| (1, n.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 17 & 0xfeff_ffff_ffff | 1)),
];

#[test]
fn table_reaches_documented_load_for_any_mac_pattern() {
    for (name, set) in SETS {
        let mut bench = bench(17);
        let capacity = bench.writer.capacity();
        assert_eq!(capacity, (1 << 17) * 7 * 9 / 10);
        // Fill the table to 99 % of its capacity, or until a domain reaches its share.
        let mut n = 0;
        while bench.writer.statistics().entries < capacity * 99 / 100 {
            let (fid, mac) = set(n);
            let learned = bench.writer.learn(&event(Fid(fid), mac, 1));
            match learned {
                Learned::New | Learned::Same => n += 1,
                // One domain alone stops at its share, short of the capacity.
                Learned::Refused(Refusal::Share) => break,
                other => panic!("{name}: address {n}: {other:?}"),
            }
        }
        let statistics = bench.writer.statistics();
        assert!(statistics.entries > capacity * 94 / 100, "{name}: {statistics:?}");
        assert!(statistics.bytes_per_entry().unwrap() < 11.0, "{name}: {statistics:?}");
        assert!(statistics.alternates * 5 < statistics.entries, "{name}: {statistics:?}");
        assert_eq!(statistics.refused_full, 0, "{name}");
        for n in (0..n).step_by(7) {
            let (fid, mac) = set(n);
            let key = bench.table.hash(Fid(fid), mac);
            assert!(bench.table.find(Scalar, key).is_some(), "{name}: address {n}");
        }
    }
}

#[test]
fn full_table_refuses_the_port_with_most_macs_first_and_evicts_nothing() {
    let mut bench = bench(17);
    let (greedy, modest) = (BridgePortId(1), BridgePortId(2));
    // Use separate domains, so that each port's share of the table is also its domain's share.
    bench.writer.assign_port(Fid(1), greedy, PortId(1));
    bench.writer.assign_port(Fid(2), modest, PortId(2));
    for n in 0..1000 {
        assert_eq!(bench.writer.learn(&event(Fid(2), 0x0200_0000_0000 | n, 2)), Learned::New);
    }
    let mut n = 0;
    while bench.writer.learn(&event(Fid(1), 0x5254_0000_0000 | n, 1)) == Learned::New {
        n += 1;
    }
    let held = bench.writer.learned_by_port(PortId(1));
    assert!(held * 10 > bench.writer.capacity() * 9, "one port alone may take most: {held}");
    let refused = bench.writer.learn(&event(Fid(1), 0x5254_0000_0000 | n, 1));
    assert_eq!(refused, Learned::Refused(Refusal::Share));
    for n in 1000..11_000 {
        let learned = bench.writer.learn(&event(Fid(2), 0x0200_0000_0000 | n, 2));
        assert_eq!(learned, Learned::New, "the modest port still learns");
    }
    assert_eq!(bench.writer.learned_by_port(PortId(1)), held, "nobody was evicted");
    assert!(bench.writer.is_crowded());
}

#[test]
fn invalid_table_size_error_names_the_limits() {
    let error = MacTable::new(16, Seed::predictable(1)).unwrap_err();
    assert_eq!(error, TableError::Size { log2: 16 });
    assert_eq!(
        error.to_string(),
        "a MAC table of 2^16 buckets is not possible: choose from 2^17 to 2^28"
    );
    assert!(MacTable::new(29, Seed::predictable(1)).is_err());
    let table = MacTable::new(17, Seed::predictable(1)).unwrap();
    assert_eq!((table.slots(), table.size_bytes()), (917_504, 8 << 20));
}

#[test]
fn log2_for_returns_the_smallest_table_that_holds_the_macs_of_one_port() {
    let mut bench = bench(17);
    let is_new =
        |n: &u64| bench.writer.learn(&event(Fid(1), 0x5254_0000_0000 | n, 1)) == Learned::New;
    let held = (0..1 << 20).take_while(is_new).count() as u64;
    assert_eq!([1, held - 2, held + 1].map(MacWriter::log2_for), [17, 17, 18]);
    assert_eq!([25_000_000, 100_000_000].map(MacWriter::log2_for), [22, 24]);
}
