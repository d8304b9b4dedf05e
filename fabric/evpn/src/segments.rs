//! Finds the leaves that forward to a MAC on an Ethernet segment (RFC 7432, sections 8.2, 8.4, 9.2.2 and 14.1).
//!
//! FRR gives the kernel one next-hop group per segment: the leaves with both kinds of A-D route in any VNI. That is
//! wrong for a single-active segment, for one without routes per EVI, and for one whose leaves differ between VNIs. The
//! MACs of such *irregular* segments are placed from BGP's routes instead.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::types::{IndividualMac, Vni};
use fabric::RemoteMac;

/// An Ethernet segment identifier, as FRR prints it.
pub(crate) type Esi = String;

/// The leaves that advertise A-D routes for one segment in one VNI.
#[derive(Debug, Default)]
pub(crate) struct Leaves {
    pub per_segment: BTreeSet<IpAddr>,
    pub per_instance: BTreeSet<IpAddr>,
}

impl Leaves {
    /// The leaves that may get frames for MACs that they do not advertise.
    fn aliases(&self) -> BTreeSet<IpAddr> {
        &self.per_segment & &self.per_instance
    }
}

#[derive(Debug, Default)]
pub(crate) struct Segment {
    pub is_single_active: bool,
    pub leaves: BTreeMap<Vni, Leaves>,
}

impl Segment {
    /// The VNIs in which the kernel's next-hop group is not the set of leaves that forward.
    pub(crate) fn irregular_vnis(&self) -> impl Iterator<Item = Vni> {
        let group: BTreeSet<_> = self.leaves.values().flat_map(Leaves::aliases).collect();
        self.leaves.iter().filter_map(move |(vni, leaves)| {
            (self.is_single_active || group.is_empty() || leaves.aliases() != group).then_some(*vni)
        })
    }

    /// The leaves to send to. With none, frames are flooded and the segment's designated forwarder delivers them.
    fn forwarders(&self, vni: Vni, advertisers: &BTreeSet<IpAddr>) -> Vec<IpAddr> {
        let Some(leaves) = self.leaves.get(&vni) else { return Vec::new() };
        let attached = advertisers & &leaves.per_segment;
        if !self.is_single_active {
            return attached.union(&leaves.aliases()).copied().collect();
        }
        let candidates = if attached.is_empty() { leaves.aliases() } else { attached };
        if candidates.len() == 1 { candidates.into_iter().collect() } else { Vec::new() }
    }
}

/// One path of a MAC/IP route.
#[derive(Debug)]
pub(crate) struct MacRoute {
    pub mac: IndividualMac,
    pub ip: Option<IpAddr>,
    pub esi: Option<Esi>,
    pub vtep: IpAddr,
    /// The MAC mobility sequence number.
    pub sequence: u32,
}

/// What BGP's routes add to the kernel's entries.
#[derive(Debug, Default)]
pub(crate) struct Placement {
    /// The MACs of irregular segments.
    pub macs: BTreeMap<(Vni, IndividualMac), RemoteMac>,
    /// Segments that have MACs, but no leaf with an A-D route per segment.
    pub detached: BTreeSet<Esi>,
    /// Segments whose routes could not be read.
    pub unread: BTreeSet<Esi>,
}

impl Placement {
    /// Places the MACs of a VNI whose newest route is on one of the `irregular` segments.
    pub(crate) fn add(
        &mut self,
        vni: Vni,
        irregular: &BTreeMap<&Esi, &Segment>,
        mut routes: Vec<MacRoute>,
    ) {
        // Section 15.1: the highest sequence number wins, and then the lowest address.
        routes.sort_by_key(|route| (route.mac, std::cmp::Reverse(route.sequence), route.vtep));
        for of_mac in routes.chunk_by(|a, b| a.mac == b.mac) {
            let best = &of_mac[0];
            let Some(segment) = best.esi.as_ref().and_then(|esi| irregular.get(esi)) else {
                continue;
            };
            let on_segment = || of_mac.iter().filter(|route| route.esi == best.esi);
            let newest = on_segment()
                .filter(|route| !segment.is_single_active || route.sequence == best.sequence);
            let vteps = segment.forwarders(vni, &newest.map(|route| route.vtep).collect());
            let ips: BTreeSet<_> = on_segment().filter_map(|route| route.ip).collect();
            self.macs.insert((vni, best.mac), RemoteMac { vteps, ips: ips.into_iter().collect() });
        }
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::MacAddr;

    use super::*;

    /// Each letter is a leaf.
    fn vteps<T: FromIterator<IpAddr>>(letters: &str) -> T {
        letters.bytes().map(|letter| IpAddr::from([192, 0, 2, letter])).collect()
    }

    /// A segment with the routes per segment and per EVI of VNIs 1, 2 and so on.
    fn segment(is_single_active: bool, vnis: &[(&str, &str)]) -> Segment {
        let leaves = (1..).zip(vnis).map(|(vni, (segment, instance))| {
            (
                Vni::new(vni).unwrap(),
                Leaves { per_segment: vteps(segment), per_instance: vteps(instance) },
            )
        });
        Segment { is_single_active, leaves: leaves.collect() }
    }

    #[test]
    fn frames_go_to_the_leaves_that_forward() {
        for (case, is_single_active, routes, advertisers, expected) in [
            ("no aliasing", false, ("ab", ""), "a", "a"),
            ("aliasing", false, ("abc", "b"), "a", "ab"),
            ("mass withdrawal", false, ("b", "a"), "ab", "b"),
            ("no route per segment", false, ("", "ab"), "ab", ""),
            ("primary", true, ("ab", "ab"), "b", "b"),
            ("one backup", true, ("a", "ab"), "b", "a"),
            ("two backups", true, ("ac", "abc"), "b", ""),
            ("two primaries", true, ("ab", "ab"), "ab", ""),
        ] {
            let found = segment(is_single_active, &[routes])
                .forwarders(Vni::new(1).unwrap(), &vteps(advertisers));
            assert_eq!(found, vteps::<Vec<_>>(expected), "{case}");
        }
    }

    #[test]
    fn kernel_is_followed_only_where_its_group_is_right() {
        for (is_single_active, vnis, expected) in [
            (false, [("ab", "ab"), ("ab", "ab")], &[][..]),
            (false, [("a", "ab"), ("a", "ab")], &[]),
            (false, [("ab", "ab"), ("ab", "a")], &[2]),
            (false, [("ab", ""), ("ab", "")], &[1, 2]),
            (true, [("ab", "ab"), ("ab", "ab")], &[1, 2]),
        ] {
            let found: Vec<_> =
                segment(is_single_active, &vnis).irregular_vnis().map(Vni::get).collect();
            assert_eq!(found, expected, "{vnis:?}");
        }
    }

    #[test]
    fn mac_is_on_the_segment_only_while_its_newest_route_is() {
        let (esi, segment) = (Esi::from("00:01"), segment(false, &[("a", "")]));
        let mac = MacAddr::new([2; 6]).try_into().unwrap();
        let route = |leaf, esi, sequence| MacRoute {
            mac,
            ip: None,
            esi,
            vtep: [192, 0, 2, leaf].into(),
            sequence,
        };
        for (elsewhere, placed) in [(0, 1), (2, 0)] {
            let routes = vec![route(b'a', Some(esi.clone()), 1), route(b'c', None, elsewhere)];
            let mut placement = Placement::default();
            placement.add(Vni::new(1).unwrap(), &[(&esi, &segment)].into(), routes);
            assert_eq!(placement.macs.len(), placed);
        }
    }
}
