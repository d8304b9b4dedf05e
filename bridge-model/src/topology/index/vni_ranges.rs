//! Finds and counts the tunnels whose `vnis` have a VNI, without visiting the others.
//!
//! A range is filed under the smallest aligned block of 2^n VNIs that holds it. A VNI lies in one block of each size,
//! so a search reads at most 25 lists.

use std::collections::BTreeMap;

use crate::topology::Tunnel;
use crate::types::{Name, Vni};

/// The `vnis` of all tunnels.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct VniRanges {
    /// The tunnels that have any, ascending.
    tunnels: Vec<Name>,
    /// Ascending, which is by block and then by tunnel.
    ranges: Vec<Range>,
    overlaps: Overlaps,
    overlaps_by_zone: BTreeMap<Name, Overlaps>,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Range {
    block: Block,
    /// An index into `tunnels`.
    tunnel: usize,
    first: u32,
    last: u32,
}

/// The VNIs that differ only in their lowest bits: the number of those bits, and the value of the others.
type Block = (u32, u32);

/// The first and the last VNIs of some ranges, each list ascending.
#[derive(Debug, Default, PartialEq, Eq)]
struct Overlaps {
    firsts: Vec<u32>,
    lasts: Vec<u32>,
}

impl Overlaps {
    fn at(&self, vni: Vni) -> usize {
        let begun = self.firsts.partition_point(|first| *first <= vni.get());
        begun - self.lasts.partition_point(|last| *last < vni.get())
    }
}

impl VniRanges {
    /// Indexes `tunnels`, which come in the order of their names.
    pub(super) fn new<'a>(tunnels: impl Iterator<Item = &'a Tunnel>) -> Self {
        let mut all = Self::default();
        for (number, tunnel) in tunnels.filter(|tunnel| !tunnel.vnis.is_empty()).enumerate() {
            all.tunnels.push(tunnel.name.clone());
            let of_zone = all.overlaps_by_zone.entry(tunnel.zone.clone()).or_default();
            for &(first, last) in tunnel.vnis.ranges() {
                let bits = (first ^ last).bit_width();
                all.ranges.push(Range {
                    block: (bits, first >> bits),
                    tunnel: number,
                    first,
                    last,
                });
                for overlaps in [&mut all.overlaps, &mut *of_zone] {
                    overlaps.firsts.push(first);
                    overlaps.lasts.push(last);
                }
            }
        }
        all.ranges.sort_unstable();
        for overlaps in all.overlaps_by_zone.values_mut().chain([&mut all.overlaps]) {
            overlaps.firsts.sort_unstable();
            overlaps.lasts.sort_unstable();
        }
        all
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.tunnels.is_empty()
    }

    /// The tunnels that have `vni`, ascending.
    pub(super) fn tunnels(&self, vni: Vni) -> impl Iterator<Item = &Name> + use<'_> {
        let vni = vni.get();
        let in_block = |bits: u32| {
            let block = (bits, vni >> bits);
            let rest = &self.ranges[self.ranges.partition_point(|range| range.block < block)..];
            let ranges = rest.iter().take_while(move |range| range.block == block);
            let holding = ranges.filter(move |range| (range.first..=range.last).contains(&vni));
            let mut tunnels = holding.map(|range| range.tunnel).peekable();
            tunnels.peek().is_some().then_some(tunnels)
        };
        let mut lists: Vec<_> = (0..=Vni::MAX.ilog2() + 1).filter_map(in_block).collect();
        std::iter::from_fn(move || {
            let heads = lists.iter_mut().filter_map(|list| Some((*list.peek()?, list)));
            let (_, list) = heads.min_by_key(|(tunnel, _)| *tunnel)?;
            self.tunnels.get(list.next()?)
        })
    }

    /// How many tunnels have `vni`.
    pub(super) fn count(&self, vni: Vni) -> usize {
        self.overlaps.at(vni)
    }

    /// How many tunnels of a zone have `vni`.
    pub(super) fn count_in(&self, zone: &Name, vni: Vni) -> usize {
        self.overlaps_by_zone.get(zone).map_or(0, |overlaps| overlaps.at(vni))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_and_count_agree_with_a_scan_of_all_tunnels() {
        let lists =
            ["all", "7", "none", "1-8,16", "8-15", "3,5,7-9,15-17", "16777215", "9-8388608"];
        let tunnel = |(n, vnis): (usize, &&str)| {
            format!("{{name: t{n}, zone: z{}, remote: 192.0.2.1, vnis: '{vnis}'}}", n % 2)
        };
        let tunnels: Vec<_> = lists.iter().enumerate().map(tunnel).collect();
        let text = format!("tunnels: [{}]", tunnels.join(", "));
        let site = crate::site::parse_objects("test", &text).unwrap();
        let (ranges, zone) = (VniRanges::new(site.tunnels.values()), "z1".parse().unwrap());

        for vni in (1..20).chain([1 << 23, (1 << 23) + 1, Vni::MAX]).map(|n| Vni::new(n).unwrap()) {
            let having = || site.tunnels.values().filter(|tunnel| tunnel.vnis.contains(vni));
            assert!(ranges.tunnels(vni).eq(having().map(|tunnel| &tunnel.name)), "{vni}");
            assert_eq!(ranges.count(vni), having().count());
            assert_eq!(ranges.count_in(&zone, vni), having().filter(|it| it.zone == zone).count());
        }
    }
}
