//! A journal of changes to MACs on local ports, read by MAC sync.

use bridge_model::types::{BridgePortId, Fid};

/// A MAC appeared on a local port or behind an external VTEP, or is no longer local.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    /// The address in the low 48 bits.
    pub mac: u64,
    pub fid: Fid,
    /// The local port, standby segment or external VTEP from which a frame of the MAC came. `None` if the MAC is gone or behind
    /// another host, even if it was never reported.
    pub bridge_port: Option<BridgePortId>,
    /// Whether the change overrules what other gateways say of the MAC. It does not if the entry has merely aged or was
    /// flushed, or if a frame has confirmed it where they have it.
    pub is_news: bool,
}

const _: () = assert!(size_of::<Change>() == 16);

/// The changes since the last drain, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub list: Vec<Change>,
    /// The journal overflowed: read [`Learner::local_entries_in`](super::Learner::local_entries_in) instead. `list` has
    /// the changes after the overflow.
    pub overflowed: bool,
}

/// The changes that have not been drained yet.
#[derive(Debug, Default)]
pub(super) struct Journal {
    capacity: usize,
    changes: Changes,
    /// A second journal, for a reader that also tracks MACs announced by other hosts.
    pub(super) touched: Option<Box<Self>>,
}

impl Journal {
    /// Starts keeping up to `capacity` changes. Earlier state must be read from the table.
    pub(super) fn keep(&mut self, capacity: usize) {
        self.capacity = capacity;
        self.changes = Changes { list: Vec::new(), overflowed: capacity > 0 };
    }

    pub(super) fn is_kept(&self) -> bool {
        self.capacity > 0 || self.touched.is_some()
    }

    /// Records that the entry of a MAC may have changed.
    pub(super) fn touch(&mut self, fid: Fid, mac: u64) {
        if let Some(touched) = &mut self.touched {
            touched.record(fid, mac, None);
        }
    }

    pub(super) fn record(&mut self, fid: Fid, mac: u64, bridge_port: Option<BridgePortId>) {
        self.push(Change { mac, fid, bridge_port, is_news: true });
    }

    /// Records a change that is no [news](Change::is_news).
    pub(super) fn note(&mut self, fid: Fid, mac: u64, bridge_port: Option<BridgePortId>) {
        self.push(Change { mac, fid, bridge_port, is_news: false });
    }

    fn push(&mut self, change: Change) {
        self.touch(change.fid, change.mac);
        if self.capacity == 0 {
            return;
        }
        if self.changes.list.len() == self.capacity {
            self.changes.overflowed = true;
            self.changes.list.clear();
        }
        self.changes.list.push(change);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.changes.list.is_empty() && !self.changes.overflowed
    }

    pub(super) fn drain(&mut self) -> Changes {
        std::mem::take(&mut self.changes)
    }
}
