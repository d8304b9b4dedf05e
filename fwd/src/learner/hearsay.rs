//! MACs that another gateway has heard behind an external VTEP, and this host has not.
//!
//! Such an entry is kept at a few idle steps while a gateway announces it, and then ages. A frame from its MAC
//! refreshes it like any other, so the sweep sees that this host hears the MAC too, without any work in the fast path.
//! Only then does this host announce it, so two gateways cannot keep an entry alive between them.

use std::collections::HashMap;

use bridge_model::types::{BridgePortId, Fid, IndividualMac};

use super::{AnnounceResult, Change, LearnCause, Learner, is_first_hand, is_local};
use crate::live::mac_key;
use crate::mac::{EntryView, LearnEvent, Learned, Verdict};

/// The idle steps at which an entry is kept. After a frame it has fewer for a whole step, and so for two sweeps.
const IDLE_STEPS: u8 = 2;

#[derive(Clone, Copy, Debug)]
struct Report {
    tunnel: BridgePortId,
    is_announced: bool,
}

/// The entries that no frame has confirmed.
#[derive(Debug, Default)]
pub(super) struct Hearsay(HashMap<u64, Report>);

impl Hearsay {
    fn of(&self, entry: &EntryView) -> Option<Report> {
        if self.0.is_empty() || entry.is_static {
            return None;
        }
        let report = self.0.get(&mac_key(entry.fid, entry.mac));
        report.copied().filter(|report| report.tunnel == entry.bridge_port)
    }

    pub(super) fn contains(&self, entry: &EntryView) -> bool {
        self.of(entry).is_some()
    }

    /// Ends the special treatment of a MAC, and returns its tunnel if it had one.
    pub(super) fn remove(&mut self, fid: Fid, mac: u64) -> Option<BridgePortId> {
        if self.0.is_empty() {
            return None;
        }
        self.0.remove(&mac_key(fid, mac)).map(|report| report.tunnel)
    }

    /// Lets the entry of a MAC age.
    pub(super) fn withdraw(&mut self, fid: Fid, mac: u64) {
        if let Some(report) = self.0.get_mut(&mac_key(fid, mac)) {
            report.is_announced = false;
        }
    }

    /// Returns the sweep's verdict on an entry, if it is not the usual one. Adds the entry to `heard` if a frame has
    /// refreshed it.
    pub(super) fn review(
        &self,
        entry: &EntryView,
        is_used: impl Fn() -> bool,
        heard: &mut Vec<EntryView>,
    ) -> Option<Verdict> {
        let report = self.of(entry).filter(|_| is_used())?;
        if entry.idle_steps < IDLE_STEPS {
            heard.push(*entry);
        }
        (report.is_announced && entry.idle_steps > IDLE_STEPS)
            .then_some(Verdict::Refresh(IDLE_STEPS))
    }
}

impl Learner {
    /// Applies another gateway's announcement that a MAC is behind an external VTEP. `tunnel` is this host's bridge port
    /// to that VTEP. Without one, the MAC only leaves its old place.
    ///
    /// [`apply_announcement`](Self::apply_announcement) withdraws it. The entry then stays and ages, because the
    /// gateway's failure says nothing about the MAC.
    pub fn apply_hearsay(
        &mut self,
        fid: Fid,
        mac: IndividualMac,
        tunnel: Option<BridgePortId>,
    ) -> AnnounceResult {
        let mac = mac.get().to_u64();
        let Some(image) = self.image.clone() else { return AnnounceResult::NoBridgePort };
        self.announced.remove(fid, mac);
        if let Some(entry) = self.writer.get(fid, mac) {
            if entry.is_static {
                return AnnounceResult::Static;
            }
            let is_right = Some(entry.bridge_port) == tunnel
                && self.is_valid(&entry)
                && !self.is_unconfirmed(&entry);
            if is_right {
                self.hearsay.0.entry(mac_key(fid, mac)).and_modify(|it| it.is_announced = true);
                return AnnounceResult::Done;
            }
        }
        self.hearsay.remove(fid, mac);
        self.restored.remove(fid, mac);
        let result = match tunnel.map(|tunnel| (tunnel, image.port_of(fid, tunnel))) {
            None => AnnounceResult::Done,
            Some((_, None)) => AnnounceResult::NoBridgePort,
            Some((tunnel, _)) if !image.policy(image.fid(fid).bridge_ports, tunnel).learns() => {
                AnnounceResult::LearningOff
            }
            Some((tunnel, Some(slot))) => {
                // An expired or restored entry would keep its age.
                self.remove_at(fid, mac, tunnel);
                let event = LearnEvent { mac, fid, bridge_port: tunnel, moved_from: None };
                if self.limits.admit(&self.writer, &image, &event, slot)
                    && let learned @ (Learned::New | Learned::Moved { .. } | Learned::Same) =
                        self.writer.learn_idle(&event, IDLE_STEPS)
                {
                    self.recorder.record_learned(&image, &event, learned, LearnCause::Announcement);
                    self.journal.touch(fid, mac);
                    self.hearsay.0.insert(mac_key(fid, mac), Report { tunnel, is_announced: true });
                    return AnnounceResult::Done;
                }
                AnnounceResult::Refused
            }
        };
        if let Some(old) = self.writer.get(fid, mac) {
            self.remove_at(fid, mac, old.bridge_port);
        }
        result
    }

    /// Removes a MAC that is learned behind an external VTEP, because a host that this one cannot reach announces it.
    pub fn remove_from_vtep(&mut self, fid: Fid, mac: IndividualMac) {
        if let Some(entry) = self.get(fid, mac).filter(|entry| self.is_behind_vtep(entry)) {
            self.hearsay.remove(fid, entry.mac);
            self.remove_at(fid, entry.mac, entry.bridge_port);
        }
    }

    /// Like [`entries_in`](Self::entries_in), for the MACs behind external VTEPs that this host has heard. With
    /// `inherits`, the others count as heard from now on, and so begin to age.
    pub fn vtep_entries_in(&mut self, from: u64, count: u64, inherits: bool) -> Vec<EntryView> {
        let (entries, _) = self.entries_in(from, count, |entry| {
            self.is_behind_vtep(entry) && (inherits || !self.hearsay.contains(entry))
        });
        for entry in &entries {
            self.hearsay.remove(entry.fid, entry.mac);
        }
        entries
    }

    /// Whether a bridge port leads to an external VTEP whose MACs are learned from frames.
    pub fn is_vtep(&self, fid: Fid, bridge_port: BridgePortId) -> bool {
        self.image.as_deref().is_some_and(|image| {
            is_first_hand(image, fid, bridge_port) && !is_local(image, fid, bridge_port)
        })
    }

    /// Whether the table still has a MAC where a change has put it.
    pub fn is_current(&self, change: &Change) -> bool {
        let entry = self.writer.get(change.fid, change.mac).filter(|entry| self.is_valid(entry));
        entry.map(|entry| entry.bridge_port) == change.bridge_port
    }

    /// Whether an entry is learned behind an external VTEP, as opposed to configured or placed there by a controller.
    fn is_behind_vtep(&self, entry @ &EntryView { fid, mac, bridge_port, .. }: &EntryView) -> bool {
        !entry.is_static
            && self.is_valid(entry)
            && self.announced.bridge_port(fid, mac) != Some(bridge_port)
            && self.is_vtep(fid, bridge_port)
    }

    /// Reports entries that the sweep has found refreshed by a frame.
    pub(super) fn confirm_hearsay(&mut self, heard: &[EntryView]) {
        for entry in heard {
            self.hearsay.remove(entry.fid, entry.mac);
            self.journal.note(entry.fid, entry.mac, Some(entry.bridge_port));
        }
    }

    /// Undoes the hearsay that was applied while these changes were on their way to MAC sync, which has yet to find
    /// them newer.
    pub(super) fn overrule_hearsay(&mut self, changes: &[Change]) {
        for &Change { mac, fid, bridge_port, .. } in changes.iter().rev().filter(|it| it.is_news) {
            let Some(tunnel) = self.hearsay.remove(fid, mac) else { continue };
            if bridge_port != Some(tunnel)
                && self.remove_at(fid, mac, tunnel)
                && let Some(bridge_port) = bridge_port
            {
                self.writer.learn(&LearnEvent { mac, fid, bridge_port, moved_from: None });
            }
        }
    }
}
