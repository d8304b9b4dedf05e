//! What a controller needs of the MAC table: entries behind external VTEPs, and news of all others.

use bridge_model::types::{Fid, IndividualMac, MemberId};

use super::journal::Journal;
use super::{Changes, Learner, Shared};
use crate::mac::EntryView;

impl Learner {
    /// Like [`share`](Self::share), for an external VTEP. This host stops announcing the MAC to the others.
    pub fn place(&mut self, fid: Fid, mac: IndividualMac, vtep: MemberId) -> Shared {
        let is_move = self.get(fid, mac).is_some_and(|entry| entry.member != vtep);
        let outcome = self.share(fid, mac, Some(vtep));
        if is_move && outcome == Shared::Done {
            self.journal.note(fid, mac.get().to_u64(), None);
        }
        outcome
    }

    /// Undoes [`place`](Self::place). What another host has announced since then stays.
    pub fn withdraw(&mut self, fid: Fid, mac: u64) {
        let (Some(member), Some(image)) = (self.announced.member(fid, mac), &self.image) else {
            return;
        };
        let peer = image.member(image.fid(fid).members, member).and_then(|place| image.peer(place));
        if peer.is_some_and(|(peer, _)| !peer.is_host()) {
            self.announced.remove(fid, mac);
            self.remove_at(fid, mac, member);
        }
    }

    /// The same for all MACs of some learning domains.
    pub fn withdraw_all(&mut self, is_meant: impl Fn(Fid) -> bool) {
        let meant: Vec<_> = self.announced.keys().filter(|(fid, _)| is_meant(*fid)).collect();
        for (fid, mac) in meant {
            self.withdraw(fid, mac);
        }
    }

    /// Notes up to `capacity` MACs whose entries change; 0 ends that.
    pub fn keep_touched(&mut self, capacity: usize) {
        let mut journal = Journal::default();
        journal.keep(capacity);
        self.journal.touched = (capacity > 0).then(|| Box::new(journal));
    }

    /// The MACs whose entries may have changed since the last call. They come without a member: [`get`](Self::get) has it.
    pub fn drain_touched(&mut self) -> Changes {
        self.journal.touched.as_mut().map(|touched| touched.drain()).unwrap_or_default()
    }

    /// Like [`local_entries_in`](Self::local_entries_in), for the entries that `is_wanted` picks.
    pub fn entries_in(
        &self,
        from: u64,
        count: u64,
        is_wanted: impl Fn(&EntryView) -> bool,
    ) -> (Vec<EntryView>, Option<u64>) {
        let end = from.saturating_add(count.max(1));
        let entries = self.writer.entries_in(from..end).filter(is_wanted).collect();
        (entries, (end < self.writer.buckets()).then_some(end))
    }
}
