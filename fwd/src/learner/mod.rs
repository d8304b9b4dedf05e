//! The control thread's half of MAC learning: applies the workers' learn events to the MAC table, removes aged and
//! stale entries, and enforces limits.
//!
//! Call sequence:
//!
//! 1. [`Learner::new`], [`Image::build`] with [`Learner::image_parts`], [`Learner::install`], then
//!    [`publication`](mod@crate::publication) and the workers;
//! 2. [`Learner::poll`] at least every 50 ms;
//! 3. for a change: compile, build, **install, then publish**; then [`Learner::retire`] what the
//!    compiler retired;
//! 4. when [`Publisher::is_quiescent`](crate::Publisher::is_quiescent): [`Learner::mark_quiescent`];
//! 5. return the numbers in [`PollOutcome::released`] to the numbering; on [`PollOutcome::rebuild`] (the MAC table has
//!    grown), repeat step 3 with the same tables.

mod announced;
mod controller;
mod flapping;
mod hearsay;
mod history;
mod journal;
mod limits;
mod restored;
mod retired;
mod standby;
mod statics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::StaticMacs;
use bridge_model::types::{BridgePortId, Epoch, Fid, IndividualMac, PortId};
use rtrb::Consumer;

use crate::counters::{CounterLayout, CounterSlots, PortSlot};
use crate::image::{Image, ImageParts};
use crate::live::LiveState;
use crate::mac::{
    AgeClock, EntryView, GrowthStage, LearnEvent, Learned, MacTable, MacWriter, Refusal, Seed,
    Statistics, TableError, Verdict,
};
pub use announced::AnnounceResult;
use announced::Announced;
use flapping::Flapping;
pub use flapping::{MAX_MOVES, PinnedMac, QUIET};
use hearsay::Hearsay;
use history::Recorder;
pub use history::{FlushedBridgePort, History, LearnCause, Record, Step};
use journal::Journal;
pub use journal::{Change, Changes};
pub use limits::LimitScope;
use limits::Limits;
pub use restored::RESTORED_LIFETIME;
use restored::Restored;
pub use retired::Released;
use retired::Retired;

/// Slots in the ring from a worker to the learner: 1 MiB, enough for ten million new MACs per second during the
/// learner's longest [pause](PollOutcome::pause).
pub const LEARN_RING: usize = 1 << 16;
/// Number of events whose buckets are prefetched together.
const PREFETCH_BATCH: usize = 16;
/// Maximum events normally taken from one worker's ring per poll.
const EVENTS_PER_POLL: usize = 8192;
/// The interval at which the age clocks are published.
const CLOCK_INTERVAL: Duration = Duration::from_millis(50);
/// Buckets processed per poll while the table grows.
const GROWTH_STEP: u64 = 16_384;
/// Number of complete sweeps within the shortest ageing time.
const SWEEPS_PER_AGEING: u32 = 12;
/// Maximum moves reported per poll. In a storm, the first few are representative.
const MAX_REPORTED_MOVES: usize = 64;
/// Maximum duration of a complete sweep.
const SLOWEST_SWEEP: Duration = Duration::from_secs(10);
/// Duration of a complete sweep while retired fids or bridge port IDs await release.
const URGENT_SWEEP: Duration = Duration::from_secs(1);

/// Options for the learner and its MAC table.
#[derive(Clone, Copy, Debug)]
pub struct LearnerOptions {
    /// Base-2 logarithm of the initial number of buckets, 17..=28. A bucket holds 7 MACs.
    pub log2_buckets: u32,
    /// Base-2 logarithm of the maximum number of buckets.
    pub max_log2_buckets: u32,
    /// The secret key of the table's hash.
    pub seed: Seed,
    /// The layout of the workers' counters.
    pub layout: CounterLayout,
}

/// The result of one [`Learner::poll`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PollOutcome {
    /// Number of MACs learned.
    pub learned: u64,
    /// Number of MACs moved.
    pub moved: u64,
    /// The first moves, as learning domain, old bridge port and new bridge port.
    pub moves: Vec<(Fid, BridgePortId, BridgePortId)>,
    /// Number of learn events refused.
    pub refused: u64,
    /// Number of aged or stale entries removed.
    pub removed: u64,
    /// Retired fids and bridge port IDs that no entry uses any more, and that may be reused.
    pub released: Option<Released>,
    /// The MAC table has grown: build an image from the same tables, install and publish it.
    pub rebuild: bool,
    /// Number of events left for the next poll.
    pub waiting: usize,
}

impl PollOutcome {
    /// Returns how long to sleep before the next poll: short enough that a MAC is learned before replies to it are
    /// flooded twice, and never zero, so that other threads can lock the learner under load.
    pub const fn pause(&self) -> Duration {
        if self.waiting >= EVENTS_PER_POLL / 4 {
            Duration::from_micros(20)
        } else if self.learned + self.moved + self.refused > 0 {
            Duration::from_millis(1)
        } else {
            Duration::from_millis(4)
        }
    }
}

/// The learn events of all workers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Events processed since the start.
    pub taken: u64,
    /// Events still in the rings.
    pub waiting: u64,
}

/// The only writer that inserts into and removes from the MAC table.
#[derive(Debug)]
pub struct Learner {
    writer: MacWriter,
    clock: AgeClock,
    live: Arc<LiveState>,
    rings: Vec<Consumer<LearnEvent>>,
    events_taken: u64,
    image: Option<Arc<Image>>,
    statics: BTreeMap<(Fid, u64), BridgePortId>,
    /// The static MACs as compiled. `refused_statics` are those that did not fit in the table.
    compiled_statics: StaticMacs,
    refused_statics: BTreeSet<(Fid, IndividualMac)>,
    limits: Limits,
    retired: Retired,
    journal: Journal,
    recorder: Recorder,
    announced: Announced,
    hearsay: Hearsay,
    restored: Restored,
    flapping: Flapping,
    max_log2: u32,
    grown: bool,
    shortest_ageing: Duration,
    clock_at: Option<Duration>,
    swept_at: Option<Duration>,
}

impl Learner {
    /// A learner with an empty table.
    pub fn new(options: &LearnerOptions) -> Result<Self, TableError> {
        let clock = AgeClock::new(usize::from(u16::MAX) + 1);
        let table = Arc::new(MacTable::new(options.log2_buckets, options.seed)?);
        Ok(Self {
            writer: MacWriter::new(table, clock.table()),
            clock,
            live: Arc::new(LiveState::new(options.layout)),
            rings: Vec::new(),
            events_taken: 0,
            image: None,
            statics: BTreeMap::new(),
            compiled_statics: StaticMacs::new(),
            refused_statics: BTreeSet::new(),
            limits: Limits::default(),
            retired: Retired::default(),
            journal: Journal::default(),
            recorder: Recorder::default(),
            announced: Announced::default(),
            hearsay: Hearsay::default(),
            restored: Restored::default(),
            flapping: Flapping::default(),
            max_log2: options.max_log2_buckets,
            grown: false,
            shortest_ageing: Duration::MAX,
            clock_at: None,
            swept_at: None,
        })
    }

    /// Adds a worker's ring of learn events.
    pub fn add_ring(&mut self, ring: Consumer<LearnEvent>) {
        self.rings.push(ring);
    }

    /// Returns the counts of processed and pending learn events.
    pub fn backlog(&self) -> Backlog {
        let waiting = self.rings.iter().map(|ring| ring.slots() as u64).sum();
        Backlog { taken: self.events_taken, waiting }
    }

    /// Returns the state that workers read and that changes between images.
    pub fn live(&self) -> &Arc<LiveState> {
        &self.live
    }

    /// Returns the learner's inputs to [`Image::build`].
    pub fn image_parts<'s>(
        &self,
        epoch: Epoch,
        slots: &'s mut CounterSlots,
        ticks_per_second: u64,
    ) -> ImageParts<'s> {
        ImageParts {
            epoch,
            previous: self.image.clone(),
            mac: Arc::clone(self.writer.table()),
            ages: self.clock.table(),
            live: Arc::clone(&self.live),
            slots,
            ticks_per_second,
        }
    }

    /// Applies the ageing times and limits of an image that is about to be published, and sets exactly these static
    /// entries. Returns the static entries that were refused.
    pub fn install(
        &mut self,
        image: &Arc<Image>,
        statics: &StaticMacs,
        now: Duration,
    ) -> Vec<((Fid, BridgePortId, IndividualMac), Refusal)> {
        self.recorder.advance(now);
        let changed = image.changed_since(self.image.as_deref());
        for &fid in &changed {
            let before = self.image.iter().flat_map(|old| old.bridge_ports(fid));
            for (bridge_port, _) in
                before.filter(|(bridge_port, _)| image.port_of(fid, *bridge_port).is_none())
            {
                self.recorder.record_flush(
                    fid,
                    bridge_port,
                    self.writer.learned_by_bridge_port(fid, bridge_port),
                );
                // The bridge port's remaining entries no longer count for any port.
                self.writer.assign_port(fid, bridge_port, PortId(PortSlot::UNATTRIBUTED.0));
            }
            self.clock.set_ageing(fid, image.has_fid(fid).then(|| image.ageing(fid)), now);
            for (bridge_port, slot) in image.bridge_ports(fid) {
                self.writer.assign_port(fid, bridge_port, PortId(slot.0));
            }
        }
        self.shortest_ageing =
            image.fids().map(|fid| image.ageing(fid)).min().unwrap_or(Duration::MAX);
        self.limits.install(image, &changed, &self.live);
        self.flapping.install(image);
        self.discard_handed_over(image);
        self.image = Some(Arc::clone(image));
        self.limits.update(&self.writer, image, &self.live);
        self.install_statics(statics)
    }

    /// The image that was installed last.
    pub fn image(&self) -> Option<Arc<Image>> {
        self.image.clone()
    }

    /// The epoch of the installed image, to which the fids and bridge port IDs in reported changes refer.
    pub fn epoch(&self) -> Option<Epoch> {
        self.image.as_ref().map(|image| image.epoch())
    }

    /// Starts keeping up to `capacity` changes of local MACs for [`drain_changes`](Self::drain_changes). The first
    /// drain reports an overflow, so that the caller reads the whole table.
    pub fn keep_changes(&mut self, capacity: usize) {
        self.journal.keep(capacity);
    }

    /// Whether [`drain_changes`](Self::drain_changes) would return anything.
    pub fn has_changes(&self) -> bool {
        !self.journal.is_empty()
    }

    /// Returns the changes of local MACs since the last call.
    pub fn drain_changes(&mut self) -> Changes {
        let changes = self.journal.drain();
        self.overrule_hearsay(&changes.list);
        changes
    }

    /// Retires bridge port IDs and fids that no image will use again. Pass all retired IDs, not only the latest.
    /// Entries with these IDs are stale at once. The entries are removed, and the IDs released, when no worker can
    /// write them again.
    pub fn retire(&mut self, bridge_ports: Vec<(Fid, BridgePortId)>, fids: Vec<Fid>) {
        self.announced.retire(&bridge_ports, &fids);
        self.retired.retire(bridge_ports, fids);
    }

    /// Records that every worker runs the latest installed image.
    pub fn mark_quiescent(&mut self) {
        self.retired.quiesced();
        let current = |image: &Arc<Image>| Arc::ptr_eq(&image.mac, self.writer.table());
        if self.image.as_ref().is_some_and(current) {
            self.writer.growth_published();
        }
    }

    /// Applies pending learn events and does a share of the ageing and growth work. `now` is the time since any fixed
    /// instant.
    pub fn poll(&mut self, now: Duration) -> PollOutcome {
        let mut outcome = PollOutcome::default();
        self.recorder.advance(now);
        self.review_pins(now, &mut outcome);
        self.advance_clock(now);
        self.drain(EVENTS_PER_POLL, now, &mut outcome);
        self.review_restored(now, &mut outcome);
        self.sweep(now, &mut outcome);
        self.grow(&mut outcome);
        self.limits.resume(now, &self.live);
        if let Some(image) = &self.image {
            self.limits.update(&self.writer, image, &self.live);
        }
        self.limits.collect_refusals(now, &self.live);
        self.live.end_iteration();
        outcome
    }

    fn advance_clock(&mut self, now: Duration) {
        let due = self.clock_at.is_none_or(|at| now.saturating_sub(at) >= CLOCK_INTERVAL);
        if due {
            self.clock_at = Some(now);
            self.clock.advance(now);
        }
    }

    /// Takes up to `most` events from each ring.
    fn drain(&mut self, most: usize, now: Duration, outcome: &mut PollOutcome) {
        let Some(image) = self.image.clone() else { return };
        let mut rings = std::mem::take(&mut self.rings);
        for ring in &mut rings {
            let Ok(events) = ring.read_chunk(ring.slots().min(most)) else { continue };
            let (first, second) = events.as_slices();
            for batch in first.chunks(PREFETCH_BATCH).chain(second.chunks(PREFETCH_BATCH)) {
                for event in batch {
                    self.writer.prefetch(event);
                }
                for event in batch {
                    self.apply_event(&image, event, LearnCause::Frame, now, outcome);
                }
            }
            self.events_taken += events.len() as u64;
            events.commit_all();
        }
        outcome.waiting = rings.iter().map(Consumer::slots).sum();
        self.rings = rings;
    }

    fn apply_event(
        &mut self,
        image: &Image,
        event: &LearnEvent,
        evidence: LearnCause,
        now: Duration,
        outcome: &mut PollOutcome,
    ) {
        // A worker that still runs an older image may report a removed bridge port.
        let Some(slot) = image.port_of(event.fid, event.bridge_port) else {
            // The worker has already moved the entry to the removed bridge port. Count the move, because the sweep will
            // subtract the stale entry from that bridge port's count.
            if event.moved_from.is_some() {
                self.writer.learn(event);
                self.restore_static(event);
            }
            return;
        };
        if event.moved_from.is_none() && !self.limits.admit(&self.writer, image, event, slot) {
            outcome.refused += 1;
            return;
        }
        let learned = self.learn(event);
        self.recorder.record_learned(image, event, learned, evidence);
        let learned = match learned {
            // A worker moved a stale entry that a flush left for the sweep. Count this as a new MAC, not as a move.
            Learned::Moved { from } if image.port_of(event.fid, from).is_none() => Learned::New,
            learned => learned,
        };
        match learned {
            Learned::New => {
                outcome.learned += 1;
                self.journal_event(image, event);
            }
            Learned::Moved { from } => {
                outcome.moved += 1;
                if outcome.moves.len() < MAX_REPORTED_MOVES {
                    outcome.moves.push((event.fid, from, event.bridge_port));
                }
                if self.flapping.record_move(now, event, from, &self.live.pins) {
                    self.recorder.record(event.fid, event.mac, event.bridge_port, Step::Pinned);
                }
                self.journal_event(image, event);
            }
            Learned::Same => {}
            Learned::Refused(refusal) => {
                outcome.refused += 1;
                let port = self.writer.learned_by_port(PortId(slot.0));
                let has_most = port >= self.writer.learned_in_fid(event.fid);
                if matches!(refusal, Refusal::Share | Refusal::Full) && has_most {
                    self.limits.pause(slot, now, &self.live);
                }
            }
        }
        if event.moved_from.is_some() {
            self.restore_static(event);
        }
    }

    /// Records for MAC sync where the MAC is, unless it is behind another host, which reports that itself.
    fn journal_event(&mut self, image: &Image, event: &LearnEvent) {
        if !self.journal.is_kept() {
            return;
        }
        let is_first_hand = is_first_hand(image, event.fid, event.bridge_port)
            && !self.statics.contains_key(&(event.fid, event.mac));
        self.journal.record(event.fid, event.mac, is_first_hand.then_some(event.bridge_port));
    }

    fn sweep(&mut self, now: Duration, outcome: &mut PollOutcome) {
        let Some(image) = self.image.clone() else { return };
        let period = if self.retired.is_waiting() {
            URGENT_SWEEP
        } else {
            (self.shortest_ageing / SWEEPS_PER_AGEING).min(SLOWEST_SWEEP)
        };
        let since = *self.swept_at.get_or_insert(now);
        let buckets = u128::from(self.writer.table().buckets());
        let share = buckets * now.saturating_sub(since).as_nanos() / period.as_nanos().max(1);
        let share = u64::try_from(share.min(buckets + 1)).unwrap_or(u64::MAX);
        if share == 0 {
            return;
        }
        self.swept_at = Some(now);
        let progress = self.sweep_buckets(&image, share);
        outcome.removed += progress.removed;
        if progress.completed {
            self.clock.sweep_completed();
            if self.retired.is_waiting() {
                // Drain all events before releasing IDs, or an old event could be attributed to the bridge port or
                // domain that reuses the ID.
                self.drain(usize::MAX, now, outcome);
            }
            outcome.released = self.retired.sweep_completed();
        }
    }

    fn sweep_buckets(&mut self, image: &Image, buckets: u64) -> crate::mac::SweepProgress {
        let Self { writer, statics, journal, recorder, announced, hearsay, .. } = self;
        let (mut lapsed, mut heard, mut gone) = (Vec::new(), Vec::new(), Vec::new());
        let decide = |entry: &EntryView| {
            let is_used = || image.port_of(entry.fid, entry.bridge_port).is_some();
            let keep = if entry.is_static {
                statics.get(&(entry.fid, entry.mac)) == Some(&entry.bridge_port)
            } else if announced.needs_refresh(entry) && is_used() {
                return Verdict::Refresh(0);
            } else if let Some(verdict) = hearsay.review(entry, is_used, &mut heard) {
                return verdict;
            } else {
                !entry.is_expired() && is_used()
            };
            if keep { Verdict::Keep } else { Verdict::Remove }
        };
        let removed = |entry: &EntryView| {
            journal.note(entry.fid, entry.mac, None);
            gone.push((entry.fid, entry.mac));
            recorder.record_removed(Some(image), entry, Step::Aged);
            if announced.bridge_port(entry.fid, entry.mac).is_some() {
                lapsed.push((entry.fid, entry.mac));
            }
        };
        let progress = writer.sweep_with_callback(buckets, decide, removed);
        self.confirm_hearsay(&heard);
        for (fid, mac) in gone {
            self.hearsay.remove(fid, mac);
        }
        self.restore_announced(lapsed);
        progress
    }

    fn grow(&mut self, outcome: &mut PollOutcome) {
        let log2 = self.writer.table().log2();
        if self.writer.is_crowded() && log2 < self.max_log2 {
            // If a larger table cannot be allocated, keep using the current one.
            if self.writer.grow(log2 + 1).is_err() {
                self.max_log2 = log2;
            }
            self.grown = false;
        }
        let stage = self.writer.growth_step(GROWTH_STEP);
        if stage == Some(GrowthStage::Ready) && !self.grown {
            self.grown = true;
            outcome.rebuild = true;
        }
    }

    /// Removes one learned MAC. Returns false if it was absent or is static.
    pub fn forget(&mut self, fid: Fid, mac: IndividualMac) -> bool {
        self.remove_learned(fid, mac, Step::Deleted)
    }

    fn remove_learned(&mut self, fid: Fid, mac: IndividualMac, step: Step) -> bool {
        let mac = mac.get().to_u64();
        if self.statics.contains_key(&(fid, mac)) {
            return false;
        }
        self.announced.remove(fid, mac);
        self.flapping.forget(fid, mac, &self.live.pins);
        self.journal.record(fid, mac, None);
        let Some(entry) = self.writer.remove(fid, mac) else { return false };
        self.recorder.record_removed(self.image.as_deref(), &entry, step);
        true
    }

    /// Returns the entry of a MAC, unless it is expired, stale or [unconfirmed](Self::is_unconfirmed).
    pub fn get(&self, fid: Fid, mac: IndividualMac) -> Option<EntryView> {
        self.writer
            .get(fid, mac.get().to_u64())
            .filter(|entry| self.is_valid(entry) && !self.is_unconfirmed(entry))
    }

    /// Returns all valid entries, in no particular order. Entries of removed bridge ports are skipped even before they
    /// are swept.
    pub fn entries(&self) -> impl Iterator<Item = EntryView> {
        self.writer.entries().filter(|entry| self.is_valid(entry) && !self.is_unconfirmed(entry))
    }

    fn is_valid(&self, entry: &EntryView) -> bool {
        let used = |image: &Arc<Image>| image.port_of(entry.fid, entry.bridge_port).is_some();
        !entry.is_expired() && self.image.as_ref().is_some_and(used)
    }

    /// Sets the moves per second above which a MAC is pinned. The default is [`MAX_MOVES`].
    pub fn set_max_moves(&mut self, max_moves: u32) {
        self.flapping.max_moves = max_moves;
    }

    /// Returns the MACs that are pinned for flapping.
    pub fn pinned(&self) -> &[PinnedMac] {
        self.flapping.pinned()
    }

    /// Returns the number of valid learned MACs on a port.
    pub fn learned_by_port(&self, slot: PortSlot) -> u64 {
        self.writer.learned_by_port(PortId(slot.0))
    }

    /// Returns the number of valid learned MACs in a learning domain.
    pub fn learned_in_fid(&self, fid: Fid) -> u64 {
        let image = self.image.as_deref();
        image.map_or(0, |image| limits::learned_in_fid(&self.writer, image, fid))
    }

    /// Returns the occupancy statistics of the MAC table.
    pub fn statistics(&self) -> Statistics {
        self.writer.statistics()
    }
}

/// Whether a bridge port is on this host or leads to an external VTEP, rather than to another host.
fn is_first_hand(image: &Image, fid: Fid, bridge_port: BridgePortId) -> bool {
    let port = image.bridge_port(image.fid(fid).bridge_ports, bridge_port);
    port.is_some_and(|port| image.peer(port).is_none_or(|(peer, _)| !peer.is_host()))
}

/// Whether a bridge port is on this host, rather than a tunnel.
fn is_local(image: &Image, fid: Fid, bridge_port: BridgePortId) -> bool {
    let bridge_ports = image.fid(fid).bridge_ports;
    let Some(bridge_port) = image.bridge_port(bridge_ports, bridge_port) else { return false };
    bridge_port.is_local()
}
