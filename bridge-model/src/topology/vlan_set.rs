//! Sets of VIDs, as in a trunk's allowed list.

use std::fmt;

use crate::types::VlanId;

const WORDS: usize = 4096 / WORD as usize;
const WORD: u16 = 64;

/// A set of VIDs, one bit for each. Its text form is a list of numbers and ranges: `10,20-30`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct VlanSet(Box<[u64; WORDS]>);

/// The word index and bit mask of a VID.
const fn bit_position(vid: VlanId) -> (usize, u64) {
    let raw = vid.get();
    ((raw / WORD) as usize, 1 << (raw % WORD))
}

impl VlanSet {
    /// Every VID, from 1 to 4094.
    pub fn all() -> Self {
        let mut words = [u64::MAX; WORDS];
        words[0] <<= 1;
        words[WORDS - 1] >>= 1;
        Self(Box::new(words))
    }

    /// Whether `vid` is a member.
    pub fn contains(&self, vid: VlanId) -> bool {
        let (word, bit) = bit_position(vid);
        self.0.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Adds `vid`.
    pub fn insert(&mut self, vid: VlanId) {
        let (word, bit) = bit_position(vid);
        if let Some(word) = self.0.get_mut(word) {
            *word |= bit;
        }
    }

    /// Removes `vid`.
    pub fn remove(&mut self, vid: VlanId) {
        let (word, bit) = bit_position(vid);
        if let Some(word) = self.0.get_mut(word) {
            *word &= !bit;
        }
    }

    /// Adds every VID from `first` to `last`, both included.
    pub fn insert_range(&mut self, first: VlanId, last: VlanId) {
        let ((first_word, first_bit), (last_word, last_bit)) =
            (bit_position(first), bit_position(last));
        for (index, word) in self.0.iter_mut().enumerate().take(last_word + 1).skip(first_word) {
            let from_first = if index == first_word { !(first_bit - 1) } else { u64::MAX };
            let to_last = if index == last_word { last_bit | (last_bit - 1) } else { u64::MAX };
            *word |= from_first & to_last;
        }
    }

    /// Adds the members of another set.
    pub fn add(&mut self, other: &Self) {
        for (word, more) in self.0.iter_mut().zip(other.0.iter()) {
            *word |= more;
        }
    }

    /// The members of either set.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        self.combined(other, |own, other| own | other)
    }

    /// The members that another set has, too.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.combined(other, |own, other| own & other)
    }

    /// The members that another set does not have.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        self.combined(other, |own, other| own & !other)
    }

    fn combined(&self, other: &Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        let mut result = self.clone();
        for (word, other) in result.0.iter_mut().zip(other.0.iter()) {
            *word = combine(*word, *other);
        }
        result
    }

    /// Keeps only members that satisfy `test`.
    pub fn retain(&mut self, mut test: impl FnMut(VlanId) -> bool) {
        for (word, first) in self.0.iter_mut().zip((0..).step_by(usize::from(WORD))) {
            for bit in bits(*word) {
                if VlanId::new(first + bit).is_ok_and(|vid| !test(vid)) {
                    *word &= !(1 << bit);
                }
            }
        }
    }

    /// The members, ascending.
    pub fn iter(&self) -> impl Iterator<Item = VlanId> + '_ {
        let firsts = (0..).step_by(usize::from(WORD));
        let members = |(word, first): (&u64, u16)| {
            bits(*word).filter_map(move |bit| VlanId::new(first + bit).ok())
        };
        self.0.iter().zip(firsts).flat_map(members)
    }

    /// Number of VIDs in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Whether there is no member.
    pub fn is_empty(&self) -> bool {
        // Without an early exit, the loop is vectorised.
        self.0.iter().fold(0, |any, word| any | word) == 0
    }

    /// Whether another set has any of the members.
    pub fn intersects(&self, other: &Self) -> bool {
        self.0.iter().zip(other.0.iter()).any(|(own, other)| own & other != 0)
    }

    /// The members as runs of consecutive VIDs, ascending.
    pub fn ranges(&self) -> Vec<(VlanId, VlanId)> {
        let mut ranges: Vec<(VlanId, VlanId)> = Vec::new();
        for vid in self.iter() {
            match ranges.last_mut() {
                Some((_, last)) if last.get() + 1 == vid.get() => *last = vid,
                _ => ranges.push((vid, vid)),
            }
        }
        ranges
    }
}

/// The bits that are set, lowest first.
fn bits(mut word: u64) -> impl Iterator<Item = u16> {
    std::iter::from_fn(move || {
        let lowest = u16::try_from(word.trailing_zeros()).ok().filter(|bit| *bit < WORD)?;
        word &= word - 1;
        Some(lowest)
    })
}

impl Default for VlanSet {
    fn default() -> Self {
        Self(Box::new([0; WORDS]))
    }
}

impl Extend<VlanId> for VlanSet {
    fn extend<I: IntoIterator<Item = VlanId>>(&mut self, vids: I) {
        vids.into_iter().for_each(|vid| self.insert(vid));
    }
}

impl FromIterator<VlanId> for VlanSet {
    fn from_iter<I: IntoIterator<Item = VlanId>>(vids: I) -> Self {
        let mut set = Self::default();
        set.extend(vids);
        set
    }
}

impl fmt::Debug for VlanSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "VlanSet({self})")
    }
}

impl fmt::Display for VlanSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (first, last)) in self.ranges().into_iter().enumerate() {
            let comma = if index == 0 { "" } else { "," };
            if first == last {
                write!(f, "{comma}{first}")?;
            } else {
                write!(f, "{comma}{first}-{last}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_vids_merge_into_ranges() {
        let vids = [10, 11, 12, 20, 4094].map(|raw| VlanId::new(raw).unwrap());
        let mut set: VlanSet = vids.into_iter().collect();
        assert_eq!(set.to_string(), "10-12,20,4094");
        let mut again = VlanSet::default();
        for (first, last) in set.ranges() {
            again.insert_range(first, last);
        }
        assert_eq!(again, set);
        assert_eq!(set.len(), 5);
        assert!(!set.is_empty() && VlanSet::default().is_empty());
        set.retain(|vid| vid.get() != 11);
        assert_eq!(set.to_string(), "10,12,20,4094");
    }

    #[test]
    fn vlan_set_operations_work_for_every_vid() {
        let all: VlanSet = VlanId::all().collect();
        assert_eq!((all.len(), all.to_string().as_str()), (4094, "1-4094"));
        assert!(all.iter().eq(VlanId::all()));
        assert_eq!(all, VlanSet::all());
        for vid in VlanId::all() {
            let one: VlanSet = [vid].into_iter().collect();
            assert!(one.iter().eq([vid]) && one.contains(vid), "{vid}");
            let mut both = one.clone();
            both.add(&all);
            assert_eq!(both, all);
            let others = all.difference(&one);
            assert!(others.len() == 4093 && others.intersection(&one).is_empty(), "{vid}");
            assert_eq!(all.intersection(&one), one);
        }
    }
}
