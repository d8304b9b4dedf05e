//! What changes among the stations behind this host's own ports, for whoever tells other hosts.

use bridge_model::types::{Fid, MemberId};

/// A station appeared behind a port of this host, moved to another one, or is not behind one any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The address in the low 48 bits.
    pub mac: u64,
    /// The learning domain.
    pub fid: Fid,
    /// Where it is; `None`: not behind a port of this host (any more). Said also of stations that were
    /// never said to be here.
    pub member: Option<MemberId>,
}

const _: () = assert!(size_of::<Change>() == 16);

/// Changes since they were asked for last, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// The changes.
    pub list: Vec<Change>,
    /// There were more than the journal holds: look at
    /// [`Learner::local_entries_in`](super::Learner::local_entries_in) instead. `list` is what came after.
    pub overflowed: bool,
}

/// The changes that nobody has asked for yet.
#[derive(Debug, Default)]
pub(super) struct Journal {
    capacity: usize,
    changes: Changes,
    /// For a second reader, who also follows what other hosts announce.
    pub(super) touched: Option<Box<Self>>,
}

impl Journal {
    /// Keeps up to `capacity` changes from now on. What was before is only in the table.
    pub(super) fn keep(&mut self, capacity: usize) {
        self.capacity = capacity;
        self.changes = Changes { list: Vec::new(), overflowed: capacity > 0 };
    }

    pub(super) fn is_kept(&self) -> bool {
        self.capacity > 0 || self.touched.is_some()
    }

    /// The entry of a MAC may have changed.
    pub(super) fn touch(&mut self, fid: Fid, mac: u64) {
        if let Some(touched) = &mut self.touched {
            touched.note(fid, mac, None);
        }
    }

    pub(super) fn note(&mut self, fid: Fid, mac: u64, member: Option<MemberId>) {
        self.touch(fid, mac);
        if self.capacity == 0 {
            return;
        }
        if self.changes.list.len() == self.capacity {
            self.changes.overflowed = true;
            self.changes.list.clear();
        }
        self.changes.list.push(Change { mac, fid, member });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.list.is_empty() && !self.changes.overflowed
    }

    pub(super) fn drain(&mut self) -> Changes {
        std::mem::take(&mut self.changes)
    }
}
