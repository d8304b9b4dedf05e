//! Maps flows to LAG members through a bucket table, moving as few buckets as possible when members change.

use std::collections::BTreeMap;

use crate::types::InterfaceId;

/// Number of buckets. The low eight bits of a flow's hash select one.
pub const BUCKETS: usize = 256;

/// Assigns buckets to the distributing LAG members. Their bucket counts differ by at most one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Distribution {
    buckets: [Option<InterfaceId>; BUCKETS],
}

impl Default for Distribution {
    fn default() -> Self {
        Self { buckets: [None; BUCKETS] }
    }
}

impl Distribution {
    /// The member for each bucket; all `None` without members.
    pub const fn buckets(&self) -> &[Option<InterfaceId>; BUCKETS] {
        &self.buckets
    }

    /// The member for a flow with this hash.
    pub fn member(&self, hash: u32) -> Option<InterfaceId> {
        self.buckets.get(hash as usize % BUCKETS).copied().flatten()
    }

    /// Redistributes the buckets over `members`, and returns whether any moved. Buckets of removed members go to the
    /// members with the fewest. Then buckets move from the fullest members until the counts differ by at most one.
    pub fn set(&mut self, members: &[InterfaceId]) -> bool {
        let before = self.buckets;
        let mut counts: BTreeMap<InterfaceId, usize> =
            members.iter().map(|member| (*member, 0)).collect();
        for bucket in &mut self.buckets {
            match bucket.and_then(|member| counts.get_mut(&member)) {
                Some(count) => *count += 1,
                None => *bucket = None,
            }
        }
        for bucket in self.buckets.iter_mut().filter(|bucket| bucket.is_none()) {
            let Some((member, count)) = counts.iter_mut().min_by_key(|(_, count)| **count) else {
                break;
            };
            *bucket = Some(*member);
            *count += 1;
        }
        self.rebalance(&mut counts);
        self.buckets != before
    }

    /// Moves buckets from the members with the most to those with the fewest. A rotating cursor picks them from across
    /// the table.
    fn rebalance(&mut self, counts: &mut BTreeMap<InterfaceId, usize>) {
        let mut at = 0;
        loop {
            let least = counts.iter().min_by_key(|(_, count)| **count);
            let most = counts.iter().max_by_key(|(_, count)| **count);
            let (Some((&to, &low)), Some((&from, &high))) = (least, most) else { return };
            if high - low <= 1 {
                return;
            }
            let round = (at..BUCKETS).chain(0..at);
            let mut held = round.filter(|index| self.buckets.get(*index) == Some(&Some(from)));
            let Some(found) = held.next() else { return };
            if let Some(bucket) = self.buckets.get_mut(found) {
                *bucket = Some(to);
            }
            counts.insert(from, high - 1);
            counts.insert(to, low + 1);
            at = (found + 1) % BUCKETS;
        }
    }
}
