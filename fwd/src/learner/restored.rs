//! MACs from before a restart. Workers forward by them, but nothing announces them until a frame confirms them.
//!
//! Such an entry starts as an idle one. A frame from its MAC refreshes it like any other, which is how the learner
//! sees the confirmation without any work in the fast path.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::types::{BridgePortId, Fid, IndividualMac};

use super::{LearnCause, Learner, PollOutcome, is_first_hand};
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent, Learned};

/// The time after which a restored entry is removed unless it has been confirmed.
pub const RESTORED_LIFETIME: Duration = Duration::from_secs(30);
/// The ageing steps for which a restored entry seems to have been idle.
const IDLE_STEPS: u8 = 3;
const REVIEWED_PER_POLL: usize = 1024;

/// The unconfirmed entries, each with its bridge port and its end.
#[derive(Debug, Default)]
pub(super) struct Restored {
    entries: BTreeMap<(Fid, u64), (BridgePortId, Duration)>,
    /// The entry with which the review continues.
    next: Option<(Fid, u64)>,
    /// The MACs that were restored on two bridge ports.
    disputed: BTreeSet<(Fid, u64)>,
    /// The learning domains that this host hands over in a switchover.
    handed_over: BTreeSet<Fid>,
    has_ended: bool,
}

impl Restored {
    /// Ends the special treatment of a MAC. Returns false if it had none.
    pub(super) fn remove(&mut self, fid: Fid, mac: u64) -> bool {
        !self.entries.is_empty() && self.entries.remove(&(fid, mac)).is_some()
    }
}

impl Learner {
    /// Whether MACs can be restored on a bridge port now.
    pub fn can_restore(&self, fid: Fid, bridge_port: BridgePortId) -> bool {
        let is_open = !self.restored.has_ended && !self.restored.handed_over.contains(&fid);
        self.image.as_deref().filter(|_| is_open).is_some_and(|image| {
            image.port_of(fid, bridge_port).is_some()
                && image.policy(image.fid(fid).bridge_ports, bridge_port).learns()
        })
    }

    /// Ignores every later [`restore`](Self::restore).
    pub fn end_restoring(&mut self) {
        self.restored.has_ended = true;
        self.restored.disputed.clear();
    }

    /// Restores a MAC that the table lacks. A MAC that is restored on two bridge ports is removed, and stays out.
    pub fn restore(
        &mut self,
        fid: Fid,
        mac: IndividualMac,
        bridge_port: BridgePortId,
        now: Duration,
    ) {
        let (mac, Some(image)) = (mac.get().to_u64(), self.image.as_deref()) else { return };
        let Some(slot) = image.port_of(fid, bridge_port) else { return };
        if !self.can_restore(fid, bridge_port) || self.restored.disputed.contains(&(fid, mac)) {
            return;
        }
        if let Some(entry) = self.writer.get(fid, mac) {
            if entry.bridge_port == bridge_port || !self.is_unconfirmed(&entry) {
                return;
            }
            self.writer.remove(fid, mac);
            // An entry that a flush has left for the sweep contradicts nothing.
            if self.is_valid(&entry) {
                self.restored.disputed.insert((fid, mac));
                return;
            }
        }
        let event = LearnEvent { mac, fid, bridge_port, moved_from: None };
        if self.limits.is_half_free(&self.writer, image, fid, slot)
            && self.writer.learn_idle(&event, IDLE_STEPS) == Learned::New
        {
            self.restored.entries.insert((fid, mac), (bridge_port, now + RESTORED_LIFETIME));
        }
    }

    /// Applies an event to the table. The place of a restored MAC was a guess, so the MAC counts as new.
    #[inline]
    pub(super) fn learn(&mut self, event: &LearnEvent) -> Learned {
        match self.writer.learn(event) {
            Learned::New | Learned::Moved { .. } | Learned::Same
                if self.restored.remove(event.fid, event.mac) =>
            {
                Learned::New
            }
            learned => learned,
        }
    }

    /// Whether an entry was restored, and no frame or announcement has confirmed it.
    pub fn is_unconfirmed(&self, entry: &EntryView) -> bool {
        entry.idle_steps >= IDLE_STEPS
            && self.restored.entries.contains_key(&(entry.fid, entry.mac))
    }

    /// Removes a MAC's entry if it is unconfirmed, and on a bridge port that `is_wrong`. Like the restore, this is in
    /// neither the history nor the journal.
    pub fn discard_unconfirmed(
        &mut self,
        fid: Fid,
        mac: IndividualMac,
        is_wrong: impl FnOnce(BridgePortId) -> bool,
    ) {
        let entry = self.writer.get(fid, mac.get().to_u64());
        if let Some(entry) = entry.filter(|entry| is_wrong(entry.bridge_port)) {
            self.discard(&entry);
        }
    }

    /// Removes the unconfirmed entries of the VLANs that this host hands over. Nothing has announced these MACs, so the
    /// switch may flood their frames to the new forwarder too, and a relayed copy would be a duplicate.
    pub(super) fn discard_handed_over(&mut self, image: &Image) {
        self.restored.handed_over = image.handed_over_fids().collect();
        let Restored { entries, handed_over, .. } = &self.restored;
        let keys = handed_over.iter().flat_map(|fid| entries.range((*fid, 0)..=(*fid, u64::MAX)));
        let found: Vec<_> =
            keys.filter_map(|((fid, mac), _)| self.writer.get(*fid, *mac)).collect();
        for entry in found {
            self.discard(&entry);
        }
    }

    fn discard(&mut self, entry: &EntryView) {
        if self.is_unconfirmed(entry) {
            self.writer.remove(entry.fid, entry.mac);
            self.restored.remove(entry.fid, entry.mac);
        }
    }

    /// Returns the unconfirmed entries, which all other readers of the table leave out.
    pub fn unconfirmed_entries(&self) -> impl Iterator<Item = EntryView> {
        let entries =
            self.restored.entries.keys().filter_map(|(fid, mac)| self.writer.get(*fid, *mac));
        entries.filter(|entry| self.is_unconfirmed(entry) && self.is_valid(entry))
    }

    /// Like [`entries_in`](Self::entries_in), for the MACs that this host has itself learned on its ports and from
    /// external VTEPs.
    pub fn first_hand_entries_in(&self, from: u64, count: u64) -> (Vec<EntryView>, Option<u64>) {
        self.entries_in(from, count, |entry @ &EntryView { fid, mac, bridge_port, .. }| {
            !entry.is_static
                && self.is_valid(entry)
                && self.image.as_ref().is_some_and(|image| is_first_hand(image, fid, bridge_port))
                && self.announced.bridge_port(fid, mac) != Some(bridge_port)
                && !self.hearsay.contains(entry)
        })
    }

    /// Reports some of the confirmed entries as learned, and removes some of those whose time is over.
    pub(super) fn review_restored(&mut self, now: Duration, outcome: &mut PollOutcome) {
        let Restored { entries, next, .. } = &mut self.restored;
        let Some(image) = self.image.as_ref().filter(|_| !entries.is_empty()).cloned() else {
            return;
        };
        let mut rest =
            entries.range(next.unwrap_or((Fid(0), 0))..).map(|(key, value)| (*key, *value));
        let due: Vec<_> = rest.by_ref().take(REVIEWED_PER_POLL).collect();
        *next = rest.next().map(|(key, _)| key);
        for ((fid, mac), (bridge_port, until)) in due {
            match self
                .writer
                .get(fid, mac)
                .filter(|one| one.bridge_port == bridge_port && !one.is_static)
            {
                Some(entry) if entry.idle_steps < IDLE_STEPS => {
                    let event = LearnEvent { mac, fid, bridge_port, moved_from: None };
                    self.recorder.record_learned(&image, &event, Learned::New, LearnCause::Frame);
                    self.journal_event(&image, &event);
                    outcome.learned += 1;
                }
                Some(_) if now < until => continue,
                Some(_) => outcome.removed += u64::from(self.writer.remove(fid, mac).is_some()),
                None => {}
            }
            self.restored.remove(fid, mac);
        }
    }
}
