//! MACs that other hosts announce. Their entries last as long as the announcement, unless a frame shows that the MAC
//! has moved.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use bridge_model::types::{BridgePortId, Fid, IndividualMac};

use super::{LearnCause, Learner, Step, is_local};
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent, Learned, Refusal};

/// Number of idle ageing steps after which an announced entry is refreshed. An entry expires after 7 steps, and is
/// swept twice per step.
const REFRESH_AFTER: u8 = 4;

/// The result of applying an announcement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AnnounceResult {
    /// The table matches the announcement.
    Done,
    /// A conflicting static entry stays. The announcement applies once that entry is removed.
    Static,
    /// Learning is off for the bridge port, so it has no entries.
    LearningOff,
    /// The bridge port is not in the image. Retry after the next image.
    NoBridgePort,
    /// A limit is reached. The MAC is learned from one of its frames once there is room.
    Refused,
}

/// The bridge port of each announced MAC, by learning domain and address.
#[derive(Debug, Default)]
pub(super) struct Announced {
    bridge_ports: HashMap<u64, BridgePortId>,
}

fn key(fid: Fid, mac: u64) -> u64 {
    u64::from(fid.0) << 48 | mac
}

impl Announced {
    pub(super) fn bridge_port(&self, fid: Fid, mac: u64) -> Option<BridgePortId> {
        if self.bridge_ports.is_empty() {
            None
        } else {
            self.bridge_ports.get(&key(fid, mac)).copied()
        }
    }

    pub(super) fn remove(&mut self, fid: Fid, mac: u64) -> Option<BridgePortId> {
        if self.bridge_ports.is_empty() { None } else { self.bridge_ports.remove(&key(fid, mac)) }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = (Fid, u64)> {
        self.bridge_ports.keys().map(|key| (Fid((key >> 48) as u16), key & 0xffff_ffff_ffff))
    }

    /// Whether an idle entry must be refreshed because its MAC is still announced on that bridge port.
    pub(super) fn needs_refresh(&self, entry: &EntryView) -> bool {
        entry.idle_steps >= REFRESH_AFTER
            && self.bridge_port(entry.fid, entry.mac) == Some(entry.bridge_port)
    }

    /// Drops announcements for retired bridge port numbers and fids, which may soon be reused.
    pub(super) fn retire(&mut self, bridge_ports: &[(Fid, BridgePortId)], fids: &[Fid]) {
        if self.bridge_ports.is_empty() || bridge_ports.is_empty() && fids.is_empty() {
            return;
        }
        let bridge_ports: BTreeSet<&(Fid, BridgePortId)> = bridge_ports.iter().collect();
        let fids: BTreeSet<&Fid> = fids.iter().collect();
        self.bridge_ports.retain(|key, bridge_port| {
            let fid = Fid((*key >> 48) as u16);
            !fids.contains(&fid) && !bridge_ports.contains(&(fid, *bridge_port))
        });
    }
}

impl Learner {
    /// Applies another host's announcement that a MAC is behind `bridge_port`, that host's bridge port in `fid`. `None`
    /// withdraws the announcement.
    ///
    /// The entry behaves like a learned one, so the next frame from elsewhere moves it, but it does not age while it is
    /// announced. A withdrawal does not touch an entry that has moved to another bridge port.
    pub fn apply_announcement(
        &mut self,
        fid: Fid,
        mac: IndividualMac,
        bridge_port: Option<BridgePortId>,
    ) -> AnnounceResult {
        let mac = mac.get().to_u64();
        // The entry is no longer held, even if this announcement cannot be applied.
        self.hearsay.withdraw(fid, mac);
        let Some(bridge_port) = bridge_port else {
            if let Some(before) = self.announced.remove(fid, mac) {
                self.remove_at(fid, mac, before);
            }
            return AnnounceResult::Done;
        };
        let Some(image) = self.image.clone() else { return AnnounceResult::NoBridgePort };
        let Some(slot) = image.port_of(fid, bridge_port) else {
            return AnnounceResult::NoBridgePort;
        };
        if !image.policy(image.fid(fid).bridge_ports, bridge_port).learns() {
            // This announcement shows that the MAC has moved, so remove the entry from any earlier announcement.
            if let Some(before) = self.announced.remove(fid, mac) {
                self.remove_at(fid, mac, before);
            }
            return AnnounceResult::LearningOff;
        }
        if self.statics.contains_key(&(fid, mac)) {
            self.announced.bridge_ports.insert(key(fid, mac), bridge_port);
            return AnnounceResult::Static;
        }
        let event = LearnEvent { mac, fid, bridge_port, moved_from: None };
        if !self.limits.admit(&self.writer, &image, &event, slot) {
            self.announced.remove(fid, mac);
            return AnnounceResult::Refused;
        }
        let learned = self.learn(&event);
        self.recorder.record_learned(&image, &event, learned, LearnCause::Announcement);
        match learned {
            Learned::New | Learned::Moved { .. } | Learned::Same => {
                self.hearsay.remove(fid, mac);
                self.flapping.record_announcement(fid, mac, &image);
                self.journal.touch(fid, mac);
                self.announced.bridge_ports.insert(key(fid, mac), bridge_port);
                AnnounceResult::Done
            }
            Learned::Refused(refusal) => {
                self.announced.remove(fid, mac);
                match refusal {
                    Refusal::Static => AnnounceResult::Static,
                    Refusal::Full | Refusal::Share | Refusal::Invalid => AnnounceResult::Refused,
                }
            }
        }
    }

    /// Returns the bridge port behind which another host announces a MAC.
    pub fn announced_at(&self, fid: Fid, mac: IndividualMac) -> Option<BridgePortId> {
        self.announced.bridge_port(fid, mac.get().to_u64())
    }

    /// Ends a MAC's announcement but keeps its entry, which then ages like a learned one.
    pub fn start_ageing(&mut self, fid: Fid, mac: IndividualMac) {
        self.announced.remove(fid, mac.get().to_u64());
    }

    /// Removes the entry that [`start_ageing`](Self::start_ageing) left on `bridge_port`, unless the MAC has moved or
    /// is announced again.
    pub fn remove_unannounced(&mut self, fid: Fid, mac: IndividualMac, bridge_port: BridgePortId) {
        let mac = mac.get().to_u64();
        if self.announced.bridge_port(fid, mac).is_none() && self.remove_at(fid, mac, bridge_port) {
            // This host may have announced the MAC meanwhile, as the segment's new forwarder.
            self.journal.record(fid, mac, None);
        }
    }

    /// Removes a MAC's learned entry if it is on `bridge_port`. Returns whether it was.
    pub(super) fn remove_at(&mut self, fid: Fid, mac: u64, bridge_port: BridgePortId) -> bool {
        if self
            .writer
            .get(fid, mac)
            .is_some_and(|entry| !entry.is_static && entry.bridge_port == bridge_port)
            && let Some(entry) = self.writer.remove(fid, mac)
        {
            self.recorder.record_removed(self.image.as_deref(), &entry, Step::Withdrawn);
            self.journal.touch(fid, mac);
            return true;
        }
        false
    }

    /// Reinstalls announced MACs after a conflicting entry was removed: a static entry, or one that aged out on another
    /// bridge port.
    pub(super) fn restore_announced(&mut self, lapsed: Vec<(Fid, u64)>) {
        for (fid, mac) in lapsed {
            let bridge_port = self.announced.bridge_port(fid, mac);
            let address = bridge_model::types::MacAddr::from_u64(mac);
            if let (Some(_), Ok(address)) = (bridge_port, IndividualMac::try_from(address))
                && self.apply_announcement(fid, address, bridge_port)
                    == AnnounceResult::NoBridgePort
            {
                self.announced.remove(fid, mac);
            }
        }
    }

    /// Returns the learned MACs on local ports in `count` buckets starting at `from`, and the next bucket to continue
    /// at. Skips MACs of a shared segment that another host announces. Paging avoids blocking the learner for a walk of
    /// the whole table.
    ///
    /// Entries displaced between two calls can be missed. In that case [`layout_version`](Self::layout_version)
    /// changes.
    pub fn local_entries_in(&self, from: u64, count: u64) -> (Vec<EntryView>, Option<u64>) {
        let is_local = |entry: &EntryView| {
            let image = self.image.as_ref();
            let is_used = |image: &Arc<Image>| is_local(image, entry.fid, entry.bridge_port);
            let is_remote =
                self.announced.bridge_port(entry.fid, entry.mac) == Some(entry.bridge_port);
            let is_ours = !entry.is_static && !is_remote;
            is_ours && self.is_valid(entry) && image.is_some_and(is_used)
        };
        self.entries_in(from, count, is_local)
    }

    /// Returns a value that changes whenever entries move between buckets.
    pub fn layout_version(&self) -> (u64, u64) {
        (self.writer.buckets(), self.writer.statistics().displacements)
    }

    /// Returns the number of MACs that other hosts announce.
    pub fn announced_count(&self) -> usize {
        self.announced.bridge_ports.len()
    }
}
