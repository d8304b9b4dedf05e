//! Records changes of MAC table entries for display to the operator.
//!
//! Recording is a push to a bounded list. Records that do not fit are counted, so the learner never waits for a reader.

use std::time::Duration;

use bridge_model::types::{BridgePortId, Fid};

use super::Learner;
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent, Learned};

/// A quarter of the capacity is reserved for moves, so that a storm of new MACs cannot hide them.
const MOVES_SHARE: usize = 4;

/// The kind of event from which a MAC's location was learned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LearnCause {
    /// A frame from the MAC.
    Frame,
    /// Another host's announcement.
    Announcement,
    /// A frame from the MAC, after the port that it was pinned to went quiet.
    MoveRequest,
}

/// A change of a MAC table entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The entry was created.
    Learned(LearnCause),
    /// The entry moved from this bridge port.
    Moved(BridgePortId, LearnCause),
    /// The MAC moved too often and was pinned.
    Pinned,
    /// The entry was idle for the ageing time.
    Aged,
    /// The entry was removed after its bridge port was [flushed](FlushedBridgePort).
    Flushed,
    /// The announcing host withdrew the MAC.
    Withdrawn,
    /// An operator deleted the entry.
    Deleted,
    /// A new forwarder found that the MAC had left this place in the gap.
    Corrected,
    /// A static entry replaced the entry.
    Overridden,
}

/// One change of one MAC table entry. The fid and bridge port IDs refer to the image installed at the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The time of the learner's latest iteration or image. Never earlier than the previous record.
    pub at: Duration,
    /// The address in the low 48 bits.
    pub mac: u64,
    pub fid: Fid,
    /// The entry's current or last bridge port.
    pub bridge_port: BridgePortId,
    pub step: Step,
}

/// A bridge port that had learned entries and is missing from a new image. The fid and bridge port ID refer to the
/// previous image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushedBridgePort {
    pub fid: Fid,
    pub bridge_port: BridgePortId,
    /// Number of entries invalidated.
    pub entries: u64,
    /// The time of the flush, on the clock of [`Record::at`].
    pub at: Duration,
}

/// The records since the history was last taken.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The records, oldest first.
    pub records: Vec<Record>,
    /// Number of move and pin records lost because the history was full.
    pub lost_moves: u64,
    /// Number of other records lost because the history was full.
    pub lost_others: u64,
}

#[derive(Debug, Default)]
pub(super) struct Recorder {
    capacity: usize,
    now: Duration,
    history: History,
    flushed: Vec<FlushedBridgePort>,
}

impl Recorder {
    #[inline]
    pub(super) const fn is_on(&self) -> bool {
        self.capacity > 0
    }

    #[inline]
    pub(super) fn record(&mut self, fid: Fid, mac: u64, bridge_port: BridgePortId, step: Step) {
        if !self.is_on() {
            return;
        }
        let History { records, lost_moves, lost_others } = &mut self.history;
        let (room, lost) = match step {
            Step::Moved(..) | Step::Pinned => (self.capacity, lost_moves),
            _ => (self.capacity - self.capacity / MOVES_SHARE, lost_others),
        };
        if records.len() < room {
            records.push(Record { at: self.now, mac, fid, bridge_port, step });
        } else {
            *lost += 1;
        }
    }

    /// Records the outcome of applying `event` to the table.
    #[inline]
    pub(super) fn record_learned(
        &mut self,
        image: &Image,
        event: &LearnEvent,
        outcome: Learned,
        cause: LearnCause,
    ) {
        if !self.is_on() {
            return;
        }
        let LearnEvent { mac, fid, bridge_port, .. } = *event;
        match outcome {
            Learned::Moved { from } if image.port_of(fid, from).is_some() => {
                self.record(fid, mac, bridge_port, Step::Moved(from, cause));
            }
            // The MAC was relearned before the sweep removed its stale entry.
            Learned::Moved { from } => {
                self.record(fid, mac, from, Step::Flushed);
                self.record(fid, mac, bridge_port, Step::Learned(cause));
            }
            Learned::New => self.record(fid, mac, bridge_port, Step::Learned(cause)),
            Learned::Same | Learned::Refused(_) => {}
        }
    }

    /// Records a removed entry. A stale entry is recorded as flushed, whatever removed it.
    pub(super) fn record_removed(&mut self, image: Option<&Image>, entry: &EntryView, step: Step) {
        if self.is_on() && !entry.is_static {
            let is_stale =
                image.is_some_and(|image| image.port_of(entry.fid, entry.bridge_port).is_none());
            self.record(
                entry.fid,
                entry.mac,
                entry.bridge_port,
                if is_stale { Step::Flushed } else { step },
            );
        }
    }

    /// Advances the clock monotonically. Two threads pass in times that they read before locking the learner.
    pub(super) fn advance(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    pub(super) fn record_flush(&mut self, fid: Fid, bridge_port: BridgePortId, entries: u64) {
        if self.is_on() && entries > 0 {
            self.flushed.push(FlushedBridgePort { fid, bridge_port, entries, at: self.now });
        }
    }
}

impl Learner {
    /// Keeps up to `capacity` records for [`take_history`](Self::take_history) from now on.
    pub fn keep_history(&mut self, capacity: usize) {
        self.recorder.capacity = capacity;
    }

    /// Returns the records since the last call. Call it before each [`install`](Self::install), which can change what
    /// the records' fids and bridge port IDs refer to.
    pub fn take_history(&mut self) -> History {
        std::mem::take(&mut self.recorder.history)
    }

    /// Returns the bridge ports whose entries [`install`](Self::install) invalidated. Call it after each install while
    /// a history is kept.
    pub fn take_flushed(&mut self) -> Vec<FlushedBridgePort> {
        std::mem::take(&mut self.recorder.flushed)
    }
}
