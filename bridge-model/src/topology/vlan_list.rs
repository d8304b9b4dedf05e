//! Parses VLAN lists in the forms that switches print.

use std::str::FromStr;

use super::VlanSet;
use crate::text::{Quoted, is_keyword, parse_number};
use crate::types::VlanId;

/// The VLANs that a trunk allows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedVlans {
    /// `all` or `linked`: every VLAN that has a VLAN link, just as `all` on a switch means every VLAN that exists
    /// there.
    Linked,
    /// Only the listed VLANs. `none` is the empty set.
    Only(VlanSet),
}

/// The text is not a VLAN list.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidVlanList {
    /// The list is blank, which could mean all or none.
    #[error("the VLAN list is blank: write `all` or `none`")]
    Blank,
    /// An item of the list is invalid.
    #[error("{} is not a VLAN id from 1 to 4094, or an ascending range of them", Quoted(.0))]
    Item(String),
}

impl FromStr for AllowedVlans {
    type Err = InvalidVlanList;

    /// Reads VIDs and ranges between commas, semicolons or spaces: `10,20-30`, `10 20 to 30`.
    fn from_str(text: &str) -> Result<Self, InvalidVlanList> {
        let mut set = VlanSet::default();
        if is_keyword(text, "all") || is_keyword(text, "linked") {
            return Ok(Self::Linked);
        }
        if is_keyword(text, "none") {
            return Ok(Self::Only(set));
        }
        for item in text.split([',', ';']) {
            let ranges = parse_ranges(item, |number| VlanId::new(number.try_into().ok()?).ok());
            let invalid = || InvalidVlanList::Item(item.trim().to_owned());
            for (first, last) in ranges.ok_or_else(invalid)? {
                set.insert_range(first, last);
            }
        }
        if set.is_empty() { Err(InvalidVlanList::Blank) } else { Ok(Self::Only(set)) }
    }
}

/// Parses the numbers and ascending ranges of one comma-separated item. `valid` converts a number.
pub(super) fn parse_ranges<T: Copy + Ord>(
    item: &str,
    valid: impl Fn(u64) -> Option<T>,
) -> Option<Vec<(T, T)>> {
    let spaced = item.to_ascii_lowercase().replace(['-', '–'], " to ").replace("..", " to ");
    let number = |word: &str| valid(parse_number(word)?);
    let (mut words, mut ranges) = (spaced.split_whitespace().peekable(), Vec::new());
    while let Some(word) = words.next() {
        let first = number(word)?;
        let last = if words.next_if_eq(&"to").is_some() { number(words.next()?)? } else { first };
        if last < first {
            return None;
        }
        ranges.push((first, last));
    }
    Some(ranges)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(text: &str) -> String {
        match text.parse() {
            Ok(AllowedVlans::Only(set)) => set.to_string(),
            other => panic!("{text}: {other:?}"),
        }
    }

    #[test]
    fn vendor_vlan_list_syntaxes_parse_to_same_set() {
        for text in [
            "10,20-30",
            "10, 20 - 30,",
            "10 20 to 30",
            "10;20..30",
            "10,\n 20–30",
            "20-25,10,0xa,24-30",
        ] {
            assert_eq!(listed(text), "10,20-30");
        }
        assert_eq!(listed("NONE"), "");
        assert_eq!("ALL".parse(), Ok(AllowedVlans::Linked));
    }

    #[test]
    fn vlan_ranges_are_exact_at_bitmap_word_boundaries() {
        let edges = [1, 62, 63, 64, 65, 127, 128, 4093, 4094];
        for (first, last) in edges.iter().flat_map(|first| edges.map(|last| (*first, last))) {
            if first < last {
                let range = format!("{first}-{last}");
                assert_eq!(listed(&range), range);
            }
        }
    }

    #[test]
    fn invalid_vlan_list_item_is_named_in_error() {
        for item in ["0", "4095", "30-20", "20-", "-20", "1-2-3", "10.20", "all", "add 10"] {
            let error = InvalidVlanList::Item(item.to_owned());
            assert_eq!(format!("5, {item},6").parse::<AllowedVlans>(), Err(error));
        }
        assert_eq!(" , ".parse::<AllowedVlans>(), Err(InvalidVlanList::Blank));
    }
}
