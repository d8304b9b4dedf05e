//! The MAC table interface for controllers: entries behind external VTEPs, and change tracking for all entries.

use bridge_model::types::{BridgePortId, Fid, IndividualMac};

use super::journal::Journal;
use super::{AnnounceResult, Changes, Learner};
use crate::mac::EntryView;

impl Learner {
    /// Installs a MAC behind an external VTEP, as `apply_announcement` does for another host. This host stops
    /// announcing the MAC to the other hosts.
    pub fn set_remote_mac(
        &mut self,
        fid: Fid,
        mac: IndividualMac,
        vtep: BridgePortId,
    ) -> AnnounceResult {
        let is_move = self.get(fid, mac).is_some_and(|entry| entry.bridge_port != vtep);
        let outcome = self.apply_announcement(fid, mac, Some(vtep));
        if is_move && outcome == AnnounceResult::Done {
            self.journal.record(fid, mac.get().to_u64(), None);
        }
        outcome
    }

    /// Undoes `set_remote_mac`. Does nothing if another host has announced the MAC since.
    pub fn withdraw(&mut self, fid: Fid, mac: u64) {
        let (Some(bridge_port), Some(image)) = (self.announced.bridge_port(fid, mac), &self.image)
        else {
            return;
        };
        let peer = image
            .bridge_port(image.fid(fid).bridge_ports, bridge_port)
            .and_then(|port| image.peer(port));
        if peer.is_some_and(|(peer, _)| !peer.is_host()) {
            self.announced.remove(fid, mac);
            self.remove_at(fid, mac, bridge_port);
        }
    }

    /// Withdraws the controller's MACs from all selected learning domains.
    pub fn withdraw_all(&mut self, is_selected: impl Fn(Fid) -> bool) {
        let selected: Vec<_> = self.announced.keys().filter(|(fid, _)| is_selected(*fid)).collect();
        for (fid, mac) in selected {
            self.withdraw(fid, mac);
        }
    }

    /// Tracks up to `capacity` MACs whose entries change; 0 stops tracking.
    pub fn keep_touched(&mut self, capacity: usize) {
        let mut journal = Journal::default();
        journal.keep(capacity);
        self.journal.touched = (capacity > 0).then(|| Box::new(journal));
    }

    /// Returns the MACs whose entries may have changed since the last call. Look up their bridge ports with
    /// [`get`](Self::get).
    pub fn drain_touched(&mut self) -> Changes {
        self.journal.touched.as_mut().map_or_default(|touched| touched.drain())
    }

    /// Like [`local_entries_in`](Self::local_entries_in), for the entries that `is_wanted` picks.
    pub fn entries_in(
        &self,
        from: u64,
        count: u64,
        is_wanted: impl Fn(&EntryView) -> bool,
    ) -> (Vec<EntryView>, Option<u64>) {
        let end = from.saturating_add(count.max(1));
        let entries = self
            .writer
            .entries_in(from..end)
            .filter(|entry| !self.is_unconfirmed(entry) && is_wanted(entry))
            .collect();
        (entries, (end < self.writer.buckets()).then_some(end))
    }
}
