//! What happens to the entries of the MAC table, for whoever tells the operator.
//!
//! Recording is a push to a bounded list. What does not fit is counted, so the learner never waits for a reader.

use std::time::Duration;

use bridge_model::types::{Fid, MemberId};

use super::Learner;
use crate::image::Image;
use crate::mac::{EntryView, LearnEvent, Learned};

/// A quarter of the places is kept for moves, which a storm of new MACs must not hide.
const MOVES_SHARE: usize = 4;

/// What has told the learner where a MAC is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// A frame from it.
    Frame,
    /// Another host.
    Announcement,
    /// A frame from it, after the port that it was pinned to had fallen quiet.
    Claim,
}

/// What happened to an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It is new.
    Learned(Evidence),
    /// It was at this other member.
    Moved(MemberId, Evidence),
    /// It has moved too often, and is held.
    Pinned,
    /// It was idle for the ageing time.
    Aged,
    /// Its member was [flushed](FlushedPlace) before, and now the entry has gone too.
    Flushed,
    /// The host that announced it does so no longer.
    Withdrawn,
    /// An operator has deleted it.
    Deleted,
    /// A static entry has taken its place.
    Overridden,
}

/// One step of one entry. The numbers are those of the image that was installed at the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// The time of the learner's latest turn or image; never before that of an earlier record.
    pub at: Duration,
    /// The address in the low 48 bits.
    pub mac: u64,
    /// The learning domain.
    pub fid: Fid,
    /// Where the entry is, or was last.
    pub member: MemberId,
    /// What happened.
    pub step: Step,
}

/// A member with learned entries that a new image does not have. The numbers are those of the image before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlushedPlace {
    /// The learning domain.
    pub fid: Fid,
    /// The member.
    pub member: MemberId,
    /// How many entries became void.
    pub entries: u64,
    /// When, as [`Record::at`].
    pub at: Duration,
}

/// What was recorded since it was asked for last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// Oldest first.
    pub records: Vec<Record>,
    /// Moves and pins that did not fit.
    pub lost_moves: u64,
    /// Other steps that did not fit.
    pub lost_others: u64,
}

#[derive(Debug, Default)]
pub(super) struct Recorder {
    capacity: usize,
    now: Duration,
    history: History,
    flushed: Vec<FlushedPlace>,
}

impl Recorder {
    #[inline]
    pub(super) const fn is_on(&self) -> bool {
        self.capacity > 0
    }

    #[inline]
    pub(super) fn note(&mut self, fid: Fid, mac: u64, member: MemberId, step: Step) {
        if !self.is_on() {
            return;
        }
        let History { records, lost_moves, lost_others } = &mut self.history;
        let (room, lost) = match step {
            Step::Moved(..) | Step::Pinned => (self.capacity, lost_moves),
            _ => (self.capacity - self.capacity / MOVES_SHARE, lost_others),
        };
        if records.len() < room {
            records.push(Record { at: self.now, mac, fid, member, step });
        } else {
            *lost += 1;
        }
    }

    /// The table has taken `event`, with this outcome.
    #[inline]
    pub(super) fn learned(
        &mut self,
        image: &Image,
        event: &LearnEvent,
        outcome: Learned,
        evidence: Evidence,
    ) {
        if !self.is_on() {
            return;
        }
        let LearnEvent { mac, fid, member, .. } = *event;
        match outcome {
            Learned::Moved { from } if image.port_of(fid, from).is_some() => {
                self.note(fid, mac, member, Step::Moved(from, evidence));
            }
            // The MAC is back before the sweep has found its void entry.
            Learned::Moved { from } => {
                self.note(fid, mac, from, Step::Flushed);
                self.note(fid, mac, member, Step::Learned(evidence));
            }
            Learned::New => self.note(fid, mac, member, Step::Learned(evidence)),
            Learned::Same | Learned::Refused(_) => {}
        }
    }

    /// An entry has left the table. If it was void, the flush is why, whoever has removed it.
    pub(super) fn removed(&mut self, image: Option<&Image>, entry: &EntryView, step: Step) {
        if self.is_on() && !entry.is_static {
            let is_void =
                image.is_some_and(|image| image.port_of(entry.fid, entry.member).is_none());
            self.note(
                entry.fid,
                entry.mac,
                entry.member,
                if is_void { Step::Flushed } else { step },
            );
        }
    }

    /// Two threads bring the time, each as it was before it waited for the learner.
    pub(super) fn advance(&mut self, now: Duration) {
        self.now = self.now.max(now);
    }

    pub(super) fn flushed(&mut self, fid: Fid, member: MemberId, entries: u64) {
        if self.is_on() && entries > 0 {
            self.flushed.push(FlushedPlace { fid, member, entries, at: self.now });
        }
    }
}

impl Learner {
    /// Keeps up to `capacity` records for [`take_history`](Self::take_history) from now on.
    pub fn keep_history(&mut self, capacity: usize) {
        self.recorder.capacity = capacity;
    }

    /// What happened since the last call. Call it before each [`install`](Self::install), after which numbers mean
    /// something else.
    pub fn take_history(&mut self) -> History {
        std::mem::take(&mut self.recorder.history)
    }

    /// The members whose entries [`install`](Self::install) has made void. Call it after each, while a history is kept.
    pub fn take_flushed(&mut self) -> Vec<FlushedPlace> {
        std::mem::take(&mut self.recorder.flushed)
    }
}
