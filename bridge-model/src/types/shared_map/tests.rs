use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;

proptest! {
    #[test]
    fn diff_of_clones_matches_btreemap(
        steps in prop::collection::vec((0..6_u8, 0..3_usize, 0..8_u8, 0..3_u8), 0..60)
    ) {
        let mut maps: [(SharedMap<u8, u8>, BTreeMap<u8, u8>); 3] = Default::default();
        for (step, which, key, value) in steps {
            let (shared, plain) = &mut maps[which];
            match step {
                0 | 1 => prop_assert_eq!(shared.insert(key, value), plain.insert(key, value)),
                2 => prop_assert_eq!(shared.remove(&key), plain.remove(&key)),
                3 => {
                    for stored in shared.get_mut(&key).into_iter().chain(plain.get_mut(&key)) {
                        *stored = value;
                    }
                }
                _ => maps[which] = maps[usize::from(value)].clone(),
            }
            let (old, plain_old) = &maps[which];
            for (new, plain_new) in &maps {
                let found: Vec<_> = old.diff(new).into_iter().map(|(k, a, b)| (*k, a, b)).collect();
                let all = (0..8).map(|key| (key, plain_old.get(&key), plain_new.get(&key)));
                prop_assert_eq!(found, all.filter(|(_, a, b)| a != b).collect::<Vec<_>>());
                prop_assert_eq!(old == new, plain_old == plain_new);
            }
        }
    }
}

#[test]
fn map_diff_compares_only_written_keys_until_journal_is_full() {
    let old: SharedMap<usize, bool> = (0..2 * JOURNAL_CAPACITY).map(|key| (key, false)).collect();
    let mut new = old.clone();
    new.extend((0..JOURNAL_CAPACITY).map(|key| (key, true)));
    assert_eq!(old.written_since_fork(&new).map(|keys| keys.len()), Some(JOURNAL_CAPACITY));

    new.insert(JOURNAL_CAPACITY, true);
    assert_eq!(old.written_since_fork(&new), None);
    assert_eq!(old.diff(&new).len(), JOURNAL_CAPACITY + 1);
}
