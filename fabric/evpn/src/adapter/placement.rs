//! Lets the [placement](Placement) of multihomed MACs override the kernel's entries, and reports the segments whose MACs
//! cannot be placed.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::text::abridge;
use bridge_model::types::{IndividualMac, Vni};
use fabric::RemoteMac;

use super::Adapter;
use crate::segments::{Esi, Placement};

/// The number of readings in a row that must show a fault, since a segment's routes do not all arrive at once.
pub(super) const READINGS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct State {
    pub macs: BTreeMap<(Vni, IndividualMac), RemoteMac>,
    detached: BTreeMap<Esi, u32>,
    unread: BTreeMap<Esi, u32>,
}

/// Counts one more reading with the `faulty` segments, and names those whose fault has lasted.
fn lasting(counts: &mut BTreeMap<Esi, u32>, faulty: &BTreeSet<Esi>) -> Option<String> {
    let count = |esi: &Esi| counts.get(esi).map_or(1, |count| READINGS.min(count + 1));
    *counts = faulty.iter().map(|esi| (esi.clone(), count(esi))).collect();
    let named: Vec<_> = faulty.iter().filter(|esi| counts.get(*esi) == Some(&READINGS)).collect();
    (!named.is_empty()).then(|| abridge(named, 3))
}

impl Adapter {
    pub(crate) fn set_placement(&mut self, Placement { macs, detached, unread }: Placement) {
        let mut former = std::mem::replace(&mut self.placement.macs, macs);
        for (key, remote) in &self.placement.macs {
            if former.remove(key).as_ref() != Some(remote) {
                self.changed.macs.insert(*key);
            }
        }
        self.changed.macs.extend(former.into_keys());

        let message = lasting(&mut self.placement.detached, &detached).map(|named| {
            format!(
                "no leaf advertises an A-D route per segment for {named}, so frames to the MACs there are flooded and \
                 follow no withdrawal; check the leaves' routes of type 1 and their route targets"
            )
        });
        self.set_problem("Ethernet segment", message);
        let message = lasting(&mut self.placement.unread, &unread).map(|named| {
            format!(
                "FRR's answer about {named} is too long or too slow, so frames may go to a leaf that does not forward \
                 them; make the segments all-active, with A-D routes per EVI"
            )
        });
        self.set_problem("routes of Ethernet segments", message);
    }
}
