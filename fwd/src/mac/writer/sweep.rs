//! The incremental sweep over all entries, for ageing, flushes and retired bridge ports.

use super::{EntryView, MacWriter};
use crate::mac::age::AgeEpoch;
use crate::mac::bucket::LANES;
use crate::mac::store::Location;
use crate::mac::table::Hashed;
use crate::mac::word::Word;

/// The action that a sweep takes on an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Keep,
    /// Keep the entry, as if it had been idle for so many ageing steps. Not for static entries.
    Refresh(u8),
    Remove,
}

/// The progress of one call of [`MacWriter::sweep`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SweepProgress {
    /// Entries visited.
    pub visited: u64,
    /// Entries removed.
    pub removed: u64,
    /// Every entry that existed when the sweep began has been visited, and the next call begins a new sweep. Call
    /// [`AgeClock::sweep_completed`](crate::mac::AgeClock::sweep_completed).
    pub completed: bool,
}

impl MacWriter {
    /// Visits the next `buckets` buckets and calls `decide` for each entry. If a worker changes an entry before it can
    /// be removed, `decide` is called again with the new value.
    ///
    /// Does nothing while the table grows; the [`AgeClock`](crate::mac::AgeClock) waits for the sweep.
    pub fn sweep(
        &mut self,
        buckets: u64,
        decide: impl FnMut(&EntryView) -> Verdict,
    ) -> SweepProgress {
        self.sweep_with_callback(buckets, decide, |_| {})
    }

    /// Like [`sweep`](Self::sweep), and calls `removed` with the last value of each removed entry.
    pub fn sweep_with_callback(
        &mut self,
        buckets: u64,
        mut decide: impl FnMut(&EntryView) -> Verdict,
        mut removed: impl FnMut(&EntryView),
    ) -> SweepProgress {
        let mut decide = |view: &EntryView, is_gone: bool| {
            if is_gone {
                removed(view);
                return Verdict::Remove;
            }
            decide(view)
        };
        let mut progress = SweepProgress::default();
        if self.growth.is_some() {
            return progress;
        }
        for _ in 0..buckets {
            let bucket = self.live.cursor;
            if bucket < self.live.table.buckets() {
                self.live.cursor += 1;
                for lane in 1..LANES {
                    let Some(word) = self.live.table.bucket(bucket).word(lane) else { continue };
                    let key = self.live.table.key_of(bucket, word);
                    self.visit(key, Location { bucket, lane }, word, &mut decide, &mut progress);
                }
            } else if let Some(key) = self.live.skipped.pop() {
                if let Some((location, word)) = self.live.get(key) {
                    self.visit(key, location, word, &mut decide, &mut progress);
                }
            } else {
                self.live.cursor = 0;
                progress.completed = true;
                break;
            }
        }
        self.uncount_lost_moves();
        progress
    }

    fn visit(
        &mut self,
        key: Hashed,
        location: Location,
        mut word: Word,
        decide: &mut impl FnMut(&EntryView, bool) -> Verdict,
        progress: &mut SweepProgress,
    ) {
        progress.visited += 1;
        loop {
            let view = self.view(key, word);
            match decide(&view, false) {
                Verdict::Keep => {
                    if word.is_alternate() {
                        self.live.move_home(key, location);
                    }
                    return;
                }
                Verdict::Refresh(idle_steps) => {
                    let step = self.ages.epoch(view.fid, key).number().wrapping_sub(idle_steps);
                    let fresh = word.with_age(AgeEpoch::new(step));
                    match self.live.replace(location, word, fresh) {
                        Ok(()) | Err(None) => return,
                        Err(Some(now)) => word = now,
                    }
                }
                Verdict::Remove => match self.live.remove(key, location, word) {
                    Ok(()) => {
                        self.uncount(&view);
                        progress.removed += 1;
                        decide(&view, true);
                        return;
                    }
                    Err(now) => word = now,
                },
            }
        }
    }
}
