//! Tests that the LAG bucket table is balanced and moves as few buckets as possible.

use std::collections::BTreeMap;

use bridge_model::lacp::{BUCKETS, Distribution};
use bridge_model::types::InterfaceId;
use proptest::prelude::*;

fn id(number: u16) -> InterfaceId {
    InterfaceId(number)
}

fn shares(table: &Distribution) -> BTreeMap<InterfaceId, usize> {
    let mut shares = BTreeMap::new();
    for member in table.buckets().iter().flatten() {
        *shares.entry(*member).or_default() += 1;
    }
    shares
}

fn moved(before: &Distribution, after: &Distribution) -> usize {
    let pairs = before.buckets().iter().zip(after.buckets());
    pairs.filter(|(before, after)| before != after).count()
}

#[test]
fn removing_a_lag_member_moves_only_its_buckets() {
    let mut table = Distribution::default();
    assert!(table.set(&[id(0), id(1), id(2)]));
    let before = table.clone();
    assert!(table.set(&[id(0), id(2)]));
    for (old, new) in before.buckets().iter().zip(table.buckets()) {
        assert!(*old == Some(id(1)) || old == new);
    }
    assert_eq!(shares(&table), BTreeMap::from([(id(0), 128), (id(2), 128)]));
    assert!(!table.set(&[id(2), id(0)]), "the order says nothing");
}

#[test]
fn added_lag_member_takes_only_its_share_of_buckets() {
    let mut table = Distribution::default();
    table.set(&[id(0), id(2)]);
    let before = table.clone();
    table.set(&[id(0), id(1), id(2)]);
    assert_eq!((shares(&table)[&id(1)], moved(&before, &table)), (85, 85));
}

#[test]
fn empty_lag_maps_flows_to_no_member() {
    let mut table = Distribution::default();
    assert_eq!(table.member(7), None);
    table.set(&[id(3)]);
    assert_eq!((table.member(7), table.member(u32::MAX)), (Some(id(3)), Some(id(3))));
    table.set(&[]);
    assert_eq!(table, Distribution::default());
}

proptest! {
    #[test]
    fn lag_buckets_stay_balanced_with_minimal_moves(
        steps in prop::collection::vec(prop::collection::btree_set(0_u16..16, 0..16), 1..20),
    ) {
        let mut table = Distribution::default();
        for members in steps {
            let before = table.clone();
            let old = shares(&before);
            let members: Vec<_> = members.into_iter().map(id).collect();
            let changed = table.set(&members);
            prop_assert_eq!(changed, before != table);
            let new = shares(&table);
            prop_assert_eq!(new.keys().copied().collect::<Vec<_>>(), members.clone());
            let least = new.values().min().copied().unwrap_or_default();
            let most = new.values().max().copied().unwrap_or_default();
            prop_assert!(most - least <= 1, "{:?}", new);
            // Each moved bucket came from a member that was removed or had too many.
            let lost = members.iter().map(|member| {
                let (had, has) = (old.get(member).copied().unwrap_or_default(), new[member]);
                has.saturating_sub(had)
            });
            prop_assert_eq!(moved(&before, &table), if members.is_empty() {
                old.values().sum()
            } else {
                lost.sum::<usize>()
            });
            prop_assert!(members.is_empty() || new.values().sum::<usize>() == BUCKETS);
        }
    }
}
