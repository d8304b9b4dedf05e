//! Sets of VNIs, by which a tunnel selects the bridges that it carries.

use std::fmt;
use std::str::FromStr;

use super::vlan_list::parse_ranges;
use crate::text::{Quoted, is_keyword};
use crate::types::Vni;

/// A set of VNIs. Its text form is `all`, `none`, or a list of numbers and ranges: `5001,10000-19999`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VniSet(
    /// Inclusive ranges in ascending order, with a gap between any two.
    Vec<(u32, u32)>,
);

/// The text is not a list of VNIs.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a VNI from 1 to 16777215, or an ascending range of them", Quoted(.0))]
pub struct InvalidVnis(String);

impl VniSet {
    pub fn all() -> Self {
        Self(vec![(1, Vni::MAX)])
    }

    fn merged(mut ranges: Vec<(u32, u32)>) -> Self {
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let is_joined = next.0 <= kept.1 + 1;
            if is_joined {
                kept.1 = kept.1.max(next.1);
            }
            is_joined
        });
        Self(ranges)
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, vni: Vni) -> bool {
        let at = self.0.partition_point(|(_, last)| *last < vni.get());
        self.0.get(at).is_some_and(|(first, _)| *first <= vni.get())
    }

    /// The members as inclusive ranges, ascending.
    pub fn ranges(&self) -> &[(u32, u32)] {
        &self.0
    }

    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        Self::merged([&self.0[..], &other.0].concat())
    }

    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        self.complement().union(other).complement()
    }

    fn complement(&self) -> Self {
        let firsts = [1].into_iter().chain(self.0.iter().map(|(_, last)| last + 1));
        let lasts = self.0.iter().map(|(first, _)| first - 1).chain([Vni::MAX]);
        Self(firsts.zip(lasts).filter(|(first, last)| first <= last).collect())
    }
}

impl FromIterator<Vni> for VniSet {
    fn from_iter<I: IntoIterator<Item = Vni>>(vnis: I) -> Self {
        Self::merged(vnis.into_iter().map(|vni| (vni.get(), vni.get())).collect())
    }
}

impl FromIterator<Self> for VniSet {
    fn from_iter<I: IntoIterator<Item = Self>>(sets: I) -> Self {
        Self::merged(sets.into_iter().flat_map(|set| set.0).collect())
    }
}

impl FromStr for VniSet {
    type Err = InvalidVnis;

    fn from_str(text: &str) -> Result<Self, InvalidVnis> {
        if is_keyword(text, "all") {
            return Ok(Self::all());
        }
        if is_keyword(text, "none") {
            return Ok(Self::default());
        }
        let mut all = Vec::new();
        for item in text.split([',', ';']) {
            let ranges = parse_ranges(item, |number| Vni::new(number.try_into().ok()?).ok());
            let ranges = ranges.ok_or_else(|| InvalidVnis(item.trim().to_owned()))?;
            all.extend(ranges.into_iter().map(|(first, last)| (first.get(), last.get())));
        }
        if all.is_empty() { Err(InvalidVnis(text.to_owned())) } else { Ok(Self::merged(all)) }
    }
}

impl fmt::Display for VniSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0[..] {
            [] => f.write_str("none"),
            [(1, Vni::MAX)] => f.write_str("all"),
            _ => self.0.iter().enumerate().try_for_each(|(index, (first, last))| {
                write!(f, "{}{first}", if index == 0 { "" } else { "," })?;
                if first == last { Ok(()) } else { write!(f, "-{last}") }
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> VniSet {
        text.parse().unwrap()
    }

    #[test]
    fn list_is_sorted_and_merged() {
        for (text, expected) in [
            ("30, 10 to 19;20,15", "10-20,30"),
            ("1-9,10-16777215", "all"),
            ("ALL", "all"),
            ("none", "none"),
        ] {
            assert_eq!(set(text).to_string(), expected);
        }
        for text in ["", "0", "9-1", "16777216", "1-", "web"] {
            assert!(text.parse::<VniSet>().is_err(), "{text}");
        }
    }

    #[test]
    fn difference_keeps_the_ends_of_each_range() {
        let rest = set("all").difference(&set("1,10-19"));
        assert_eq!(rest.to_string(), "2-9,20-16777215");
        let has = |vni| rest.contains(Vni::new(vni).unwrap());
        assert_eq!([1, 2, 9, 10, 19, 20].map(has), [false, true, true, false, false, true]);
        assert_eq!(rest.union(&set("1-19")), VniSet::all());
    }
}
