//! The settled MACs of each member, from which a host fills its MAC table at a start.
//!
//! They are hints. No other part of the state depends on them, so a member that skips them does not diverge.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::NodeId;
use crate::topology::LinkKey;
use crate::types::{IndividualMac, Name, SharedMap, VlanId};

const MAC_BYTES: usize = 6;
/// The encoded size of a place, apart from its names.
const PLACE_BYTES: usize = 40;

/// The bridge port on which a member has learned MACs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MacPlace {
    pub bridge: Name,
    /// In a transparent bridge, the outer VID of the payload.
    pub payload_vid: Option<VlanId>,
    pub port: MacPort,
}

/// A bridge port, under a name that every host can resolve.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MacPort {
    /// An access port, or an external VTEP by its [port name](Name::of_peer).
    Named(Name),
    /// A VLAN of the physical network, whichever trunk forwards it.
    Segment(LinkKey),
}

impl MacPlace {
    /// The size of this place with `count` MACs.
    fn bytes(&self, count: usize) -> usize {
        let (MacPort::Named(port) | MacPort::Segment(LinkKey { gateway_bridge: port, .. })) =
            &self.port;
        PLACE_BYTES + self.bridge.as_str().len() + port.as_str().len() + count * MAC_BYTES
    }

    /// The number of MACs with which this place fits into `bytes`.
    fn fitting(&self, bytes: usize) -> usize {
        bytes.saturating_sub(self.bytes(0)) / MAC_BYTES
    }
}

/// The MACs that a member's table held at one time, sorted within each place.
pub type MacScan = BTreeMap<MacPlace, Vec<IndividualMac>>;

/// A change to one member's stored MACs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MacBatch {
    pub member: NodeId,
    pub removed: Vec<(MacPlace, Vec<IndividualMac>)>,
    pub added: Vec<(MacPlace, Vec<IndividualMac>)>,
}

impl MacBatch {
    /// The size limit. With the rest of its log entry, a batch fits a page of 16 KiB in the store.
    pub const BYTES: usize = (16 << 10) - 512;
}

/// The stored MACs of all members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredMacs {
    sets: SharedMap<(NodeId, MacPlace), Arc<BTreeSet<IndividualMac>>>,
    bytes: usize,
}

impl StoredMacs {
    /// The size limit. Nothing is evicted for a new MAC.
    pub const BYTES: usize = 2 << 20;

    pub fn iter(&self) -> impl Iterator<Item = (NodeId, &MacPlace, &BTreeSet<IndividualMac>)> {
        self.sets.iter().map(|((member, place), macs)| (*member, place, &**macs))
    }

    /// Applies a batch, without the additions that do not fit.
    pub fn apply(&mut self, batch: &MacBatch) {
        for (place, macs) in &batch.removed {
            self.edit(batch.member, place, |set, _| {
                for mac in macs {
                    set.remove(mac);
                }
            });
        }
        for (place, macs) in &batch.added {
            self.edit(batch.member, place, |set, most| {
                set.extend(macs.iter().take(most.saturating_sub(set.len())));
            });
        }
    }

    pub(super) fn remove_member(&mut self, member: NodeId) {
        for (_, place, _) in self.clone().iter().filter(|(of, ..)| *of == member) {
            self.edit(member, place, |set, _| set.clear());
        }
    }

    /// Calls `change` with the MACs of a place, and the number that it may hold.
    fn edit(
        &mut self,
        member: NodeId,
        place: &MacPlace,
        change: impl FnOnce(&mut BTreeSet<IndividualMac>, usize),
    ) {
        let key = (member, place.clone());
        let stored = self.sets.remove(&key);
        self.bytes -= stored.as_ref().map_or(0, |set| place.bytes(set.len()));
        let mut set = stored.unwrap_or_default();
        change(Arc::make_mut(&mut set), place.fitting(Self::BYTES - self.bytes));
        if !set.is_empty() {
            self.bytes += place.bytes(set.len());
            self.sets.insert(key, set);
        }
    }

    /// Returns the next batch for `member`, if any is needed. It adds the MACs that are in both `scans` and removes
    /// those that are in neither, so a MAC that flaps costs no write.
    pub fn next_batch(&self, member: NodeId, scans: [&MacScan; 2]) -> Option<MacBatch> {
        let seen_at = |place| scans.map(|scan| scan.get(place).map_or(&[][..], Vec::as_slice));
        let gone = self.iter().filter(|(of, ..)| *of == member).map(|(_, place, stored)| {
            let seen = seen_at(place);
            (
                place,
                stored
                    .iter()
                    .filter(move |mac| seen.iter().all(|one| one.binary_search(mac).is_err())),
            )
        });
        // Removals get half of a batch at most, so that they cannot hold up all additions.
        let removed = pack(gone, MacBatch::BYTES / 2);
        let used: usize = removed.iter().map(|(place, macs)| place.bytes(macs.len())).sum();
        // A port with a flood of sources comes last.
        let mut places: Vec<_> = scans[1].iter().collect();
        places.sort_by_key(|(_, macs)| macs.len());
        let new = places.into_iter().map(|(place, _)| {
            let ([earlier, later], stored) =
                (seen_at(place), self.sets.get(&(member, place.clone())));
            let lacking =
                later.iter().filter(move |mac| stored.is_none_or(|set| !set.contains(mac)));
            (place, lacking.filter(move |mac| earlier.binary_search(mac).is_ok()))
        });
        let added = pack(new, (MacBatch::BYTES - used).min(Self::BYTES - self.bytes));
        (removed.len() + added.len() > 0).then_some(MacBatch { member, removed, added })
    }
}

/// Collects as many of the MACs as fit into `bytes`.
fn pack<'a>(
    places: impl Iterator<Item = (&'a MacPlace, impl Iterator<Item = &'a IndividualMac>)>,
    mut bytes: usize,
) -> Vec<(MacPlace, Vec<IndividualMac>)> {
    let mut packed = Vec::new();
    for (place, macs) in places {
        let macs: Vec<_> = macs.take(place.fitting(bytes)).copied().collect();
        if !macs.is_empty() {
            bytes -= place.bytes(macs.len());
            packed.push((place.clone(), macs));
        }
    }
    packed
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;
    use crate::types::MacAddr;

    const ME: NodeId = NodeId(1);

    fn scan(ports: &[(&str, Range<u64>)]) -> MacScan {
        let of_port = |(port, macs): &(&str, Range<u64>)| {
            let port = MacPort::Named(port.parse().unwrap());
            let place = MacPlace { bridge: "web".parse().unwrap(), payload_vid: None, port };
            (place, macs.clone().map(|mac| MacAddr::from_u64(mac).try_into().unwrap()).collect())
        };
        ports.iter().map(of_port).collect()
    }

    /// Applies batches until none is needed, and returns the MACs that are then stored.
    fn settle(store: &mut StoredMacs, scans: [&MacScan; 2]) -> MacScan {
        while let Some(batch) = store.next_batch(ME, scans) {
            let places = batch.added.iter().chain(&batch.removed);
            assert!(
                places.map(|(place, macs)| place.bytes(macs.len())).sum::<usize>()
                    <= MacBatch::BYTES
            );
            store.apply(&batch);
        }
        let own = store.iter().filter(|(member, ..)| *member == ME);
        own.map(|(_, place, macs)| (place.clone(), macs.iter().copied().collect())).collect()
    }

    #[test]
    fn store_follows_what_two_scans_agree_on() {
        let mut store = StoredMacs::default();
        let (before, after) = (scan(&[("a", 1..9000)]), scan(&[("a", 1..5), ("b", 5..9000)]));

        assert_eq!(settle(&mut store, [&scan(&[]), &before]), scan(&[]));
        assert_eq!(settle(&mut store, [&before, &before]), before);
        assert_eq!(settle(&mut store, [&before, &after]), before);
        assert_eq!(settle(&mut store, [&after, &after]), after);
        settle(&mut store, [&scan(&[]); 2]);
        assert_eq!(store, StoredMacs::default());
    }

    #[test]
    fn flood_of_sources_gets_only_the_room_that_is_left() {
        let (mut store, other) = (StoredMacs::default(), NodeId(2));
        let of_other = |macs| MacBatch {
            member: other,
            removed: Vec::new(),
            added: Vec::from_iter(scan(&[("c", macs)])),
        };
        store.apply(&of_other(1..345_000));

        let stored = settle(&mut store, [&scan(&[("a", 10..50_000), ("b", 1..10)]); 2]);
        assert_eq!(stored.values().map(Vec::len).collect::<Vec<_>>(), [4488, 9]);

        store.apply(&of_other(345_000..400_000));
        assert!(store.bytes <= StoredMacs::BYTES);
        store.remove_member(other);
        assert_eq!(store.iter().count(), 2);
    }
}
