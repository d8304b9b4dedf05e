//! The control thread's half of learning: what workers saw goes into the MAC table, what is old or
//! void goes out, and limits are watched.
//!
//! Start-up, and what the daemon does from then on:
//!
//! 1. [`Learner::new`], [`Image::build`] with [`Learner::image_parts`], [`Learner::install`], then
//!    [`publication`](mod@crate::publication) and the workers;
//! 2. [`Learner::turn`] as often as it likes, at least every 50 ms;
//! 3. for a change: compile, build, **install, then publish**; then [`Learner::retire`] what the
//!    compiler retired;
//! 4. when [`Publisher::is_quiescent`](crate::Publisher::is_quiescent): [`Learner::quiesced`];
//! 5. what [`Turn::released`] names goes back to the numbering; [`Turn::rebuild`] asks for step 3
//!    with the same tables (the MAC table has grown).

mod announced;
mod controlled;
mod flapping;
mod history;
mod journal;
mod limits;
mod retired;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::StaticMacs;
use bridge_model::types::{Epoch, Fid, IndividualMac, MemberId, PortId};
use rtrb::Consumer;

use crate::counters::{CounterLayout, CounterSlots, PortSlot};
use crate::image::{Image, ImageParts};
use crate::live::Live;
use crate::mac::{
    AgeClock, EntryView, GrowthStage, LearnEvent, Learned, MacTable, MacWriter, Refusal, Seed,
    Statistics, TableError, Verdict,
};
use announced::Announced;
pub use announced::Shared;
use flapping::Flapping;
pub use flapping::{Held, MAX_MOVES, QUIET};
use history::Recorder;
pub use history::{Evidence, FlushedPlace, History, Record, Step};
use journal::Journal;
pub use journal::{Change, Changes};
use limits::Limits;
pub use retired::Released;
use retired::Retired;

/// Places in the ring from a worker to the learner: 1 MiB, ten million new stations a second during the learner's
/// longest [pause](Turn::pause).
pub const LEARN_RING: usize = 1 << 16;
/// Events whose buckets are asked for together, before the first is looked at.
const EVENTS_AT_ONCE: usize = 16;
/// Events taken from one worker's ring in one turn, as a rule.
const EVENTS_PER_TURN: usize = 8192;
/// How often the age clocks are published.
const CLOCK_INTERVAL: Duration = Duration::from_millis(50);
/// Buckets that growth works on in one turn.
const GROWTH_STEP: u64 = 16_384;
/// A complete sweep takes this part of the shortest ageing time.
const SWEEPS_PER_AGEING: u32 = 12;
/// Moves that a turn names, at most: in a storm the first ones say it all.
const MOVES: usize = 64;
/// A complete sweep never takes longer.
const SLOWEST_SWEEP: Duration = Duration::from_secs(10);
/// A complete sweep while retired numbers wait.
const URGENT_SWEEP: Duration = Duration::from_secs(1);

/// How the MAC table is made.
#[derive(Clone, Copy, Debug)]
pub struct LearnerOptions {
    /// Base-2 logarithm of the number of buckets to begin with, 17..=28; 7 stations each.
    pub log2_buckets: u32,
    /// The table grows up to here.
    pub max_log2_buckets: u32,
    /// The table's secret.
    pub seed: Seed,
    /// The layout of the workers' counters.
    pub layout: CounterLayout,
}

/// What a turn did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Turn {
    /// Stations learned.
    pub learned: u64,
    /// Stations that moved.
    pub moved: u64,
    /// The first of them: the learning domain, from where and to where.
    pub moves: Vec<(Fid, MemberId, MemberId)>,
    /// Events of stations that were not taken in.
    pub refused: u64,
    /// Entries that aged out or became void.
    pub removed: u64,
    /// Numbers that no entry uses any more: for the numbering to hand out again.
    pub released: Option<Released>,
    /// The MAC table has grown: build an image from the same tables, install and publish it.
    pub rebuild: bool,
    /// Events that wait for the next turn.
    pub waiting: usize,
}

impl Turn {
    /// How long the learner may rest now: a station is known before its neighbour's answer has to be flooded
    /// twice, and whoever waits for the learner gets it even while stations pour in.
    pub const fn pause(&self) -> Duration {
        if self.waiting >= EVENTS_PER_TURN / 4 {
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
    /// Taken since the start.
    pub taken: u64,
    /// Still in the rings.
    pub waiting: u64,
}

/// The only one who inserts into and removes from the MAC table.
#[derive(Debug)]
pub struct Learner {
    writer: MacWriter,
    clock: AgeClock,
    live: Arc<Live>,
    rings: Vec<Consumer<LearnEvent>>,
    events_taken: u64,
    image: Option<Arc<Image>>,
    statics: BTreeMap<(Fid, u64), MemberId>,
    /// The same as they were compiled, and those of them that found no place in the table.
    wanted: StaticMacs,
    unplaced: BTreeSet<(Fid, IndividualMac)>,
    limits: Limits,
    retired: Retired,
    journal: Journal,
    recorder: Recorder,
    announced: Announced,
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
            live: Arc::new(Live::new(options.layout)),
            rings: Vec::new(),
            events_taken: 0,
            image: None,
            statics: BTreeMap::new(),
            wanted: StaticMacs::new(),
            unplaced: BTreeSet::new(),
            limits: Limits::default(),
            retired: Retired::default(),
            journal: Journal::default(),
            recorder: Recorder::default(),
            announced: Announced::default(),
            flapping: Flapping::default(),
            max_log2: options.max_log2_buckets,
            grown: false,
            shortest_ageing: Duration::MAX,
            clock_at: None,
            swept_at: None,
        })
    }

    /// Takes the learn events of one more worker.
    pub fn add_ring(&mut self, ring: Consumer<LearnEvent>) {
        self.rings.push(ring);
    }

    /// How far the learner has followed the workers.
    pub fn backlog(&self) -> Backlog {
        let waiting = self.rings.iter().map(|ring| ring.slots() as u64).sum();
        Backlog { taken: self.events_taken, waiting }
    }

    /// What changes between two images.
    pub fn live(&self) -> &Arc<Live> {
        &self.live
    }

    /// What [`Image::build`] needs from here.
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

    /// Follows an image that is about to be published: its ageing times, its limits and exactly
    /// these static entries. Returns the static entries that found no place.
    pub fn install(
        &mut self,
        image: &Arc<Image>,
        statics: &StaticMacs,
        now: Duration,
    ) -> Vec<((Fid, MemberId, IndividualMac), Refusal)> {
        self.recorder.advance(now);
        let changed = image.changed_since(self.image.as_deref());
        for &fid in &changed {
            let before = self.image.iter().flat_map(|old| old.members(fid));
            for (member, _) in before.filter(|(member, _)| image.port_of(fid, *member).is_none()) {
                self.recorder.flushed(fid, member, self.writer.learned_by_member(fid, member));
                // What is still in the table of it counts for no port any more.
                self.writer.assign_port(fid, member, PortId(PortSlot::UNATTRIBUTED.0));
            }
            self.clock.set_ageing(fid, image.has_fid(fid).then(|| image.ageing(fid)), now);
            for (member, slot) in image.members(fid) {
                self.writer.assign_port(fid, member, PortId(slot.0));
            }
        }
        self.shortest_ageing =
            image.fids().map(|fid| image.ageing(fid)).min().unwrap_or(Duration::MAX);
        self.limits.install(image, &changed, &self.live);
        self.flapping.install(image);
        self.image = Some(Arc::clone(image));
        self.limits.update(&self.writer, image, &self.live);
        self.install_statics(statics)
    }

    fn install_statics(
        &mut self,
        statics: &StaticMacs,
    ) -> Vec<((Fid, MemberId, IndividualMac), Refusal)> {
        let before = std::mem::replace(&mut self.wanted, statics.clone());
        let mut due = std::mem::take(&mut self.unplaced);
        let mut gone = Vec::new();
        for (&(fid, address), _, member) in before.diff(statics) {
            let mac = address.get().to_u64();
            let Some(member) = member else {
                self.statics.remove(&(fid, mac));
                self.writer.remove(fid, mac);
                self.journal.touch(fid, mac);
                gone.push((fid, mac));
                continue;
            };
            if self.statics.insert((fid, mac), *member).is_none()
                && let Some(learned) = self.writer.get(fid, mac)
            {
                self.recorder.removed(self.image.as_deref(), &learned, Step::Overridden);
            }
            due.insert((fid, address));
        }
        self.bring_back(gone);
        let mut refused = Vec::new();
        for key @ (fid, address) in due {
            let (Some(&member), mac) = (statics.get(&key), address.get().to_u64()) else {
                continue;
            };
            match self.writer.set_static(fid, mac, member) {
                // Every host has it from the site, so it is nobody's to announce.
                Ok(()) => self.journal.note(fid, mac, None),
                Err(refusal) => {
                    self.unplaced.insert(key);
                    refused.push(((fid, member, address), refusal));
                }
            }
        }
        refused
    }

    /// The image that was installed last.
    pub fn image(&self) -> Option<Arc<Image>> {
        self.image.clone()
    }

    /// The generation of that image: what numbers in changes mean.
    pub fn epoch(&self) -> Option<Epoch> {
        self.image.as_ref().map(|image| image.epoch())
    }

    /// Keeps up to `capacity` changes of the stations behind this host's ports for
    /// [`drain_changes`](Self::drain_changes), which first says that there may have been others.
    pub fn keep_changes(&mut self, capacity: usize) {
        self.journal.keep(capacity);
    }

    /// Whether [`drain_changes`](Self::drain_changes) has something.
    pub fn has_changes(&self) -> bool {
        !self.journal.is_empty()
    }

    /// The changes of the stations behind this host's ports since the last call.
    pub fn drain_changes(&mut self) -> Changes {
        self.journal.drain()
    }

    /// Numbers that no image will use any more: all that the numbering says are retired, not only the
    /// latest. Entries that name them are void at once; they are removed, and the numbers released,
    /// when no worker can write them again.
    pub fn retire(&mut self, members: Vec<(Fid, MemberId)>, fids: Vec<Fid>) {
        self.announced.retire(&members, &fids);
        self.retired.retire(members, fids);
    }

    /// Every worker runs the image that was installed last.
    pub fn quiesced(&mut self) {
        self.retired.quiesced();
        let current = |image: &Arc<Image>| Arc::ptr_eq(&image.mac, self.writer.table());
        if self.image.as_ref().is_some_and(current) {
            self.writer.growth_published();
        }
    }

    /// Takes in what workers saw since the last turn, and does a share of the other work. `now` is
    /// time since any fixed instant.
    pub fn turn(&mut self, now: Duration) -> Turn {
        let mut turn = Turn::default();
        self.recorder.advance(now);
        self.review_holds(now, &mut turn);
        self.advance_clock(now);
        self.drain(EVENTS_PER_TURN, now, &mut turn);
        self.sweep(now, &mut turn);
        self.grow(&mut turn);
        self.limits.resume(now, &self.live);
        if let Some(image) = &self.image {
            self.limits.update(&self.writer, image, &self.live);
        }
        self.live.end_turn();
        turn
    }

    fn advance_clock(&mut self, now: Duration) {
        let due = self.clock_at.is_none_or(|at| now.saturating_sub(at) >= CLOCK_INTERVAL);
        if due {
            self.clock_at = Some(now);
            self.clock.advance(now);
        }
    }

    /// Takes up to `most` events from each ring.
    fn drain(&mut self, most: usize, now: Duration, turn: &mut Turn) {
        let Some(image) = self.image.clone() else { return };
        let mut rings = std::mem::take(&mut self.rings);
        for ring in &mut rings {
            let Ok(events) = ring.read_chunk(ring.slots().min(most)) else { continue };
            let (first, second) = events.as_slices();
            for batch in first.chunks(EVENTS_AT_ONCE).chain(second.chunks(EVENTS_AT_ONCE)) {
                for event in batch {
                    self.writer.prefetch(event);
                }
                for event in batch {
                    self.event(&image, event, Evidence::Frame, now, turn);
                }
            }
            self.events_taken += events.len() as u64;
            events.commit_all();
        }
        turn.waiting = rings.iter().map(Consumer::slots).sum();
        self.rings = rings;
    }

    fn event(
        &mut self,
        image: &Image,
        event: &LearnEvent,
        evidence: Evidence,
        now: Duration,
        turn: &mut Turn,
    ) {
        // A worker that still runs an older image may name a place that is no more.
        let Some(slot) = image.port_of(event.fid, event.member) else {
            // It has moved the station there all the same. The entry is void and the sweep removes
            // it, but then it must have been counted for the place it is removed from.
            if event.moved_from.is_some() {
                self.writer.learn(event);
                self.put_right(event);
            }
            return;
        };
        if event.moved_from.is_none() && !self.limits.admit(&self.writer, image, event, slot) {
            turn.refused += 1;
            return;
        }
        let learned = self.writer.learn(event);
        self.recorder.learned(image, event, learned, evidence);
        let learned = match learned {
            // A flush leaves void entries behind until the sweep, and a worker reuses them. That is no move.
            Learned::Moved { from } if image.port_of(event.fid, from).is_none() => Learned::New,
            learned => learned,
        };
        match learned {
            Learned::New => {
                turn.learned += 1;
                self.note(image, event);
            }
            Learned::Moved { from } => {
                turn.moved += 1;
                if turn.moves.len() < MOVES {
                    turn.moves.push((event.fid, from, event.member));
                }
                if self.flapping.moved(now, event, from, &self.live.holds) {
                    self.recorder.note(event.fid, event.mac, event.member, Step::Pinned);
                }
                self.note(image, event);
            }
            Learned::Same => {}
            Learned::Refused(refusal) => {
                turn.refused += 1;
                let port = self.writer.learned_by_port(PortId(slot.0));
                let has_most = port >= self.writer.learned_in_fid(event.fid);
                if matches!(refusal, Refusal::Share | Refusal::Full) && has_most {
                    self.limits.pause(slot, now, &self.live);
                }
            }
        }
        if event.moved_from.is_some() {
            self.put_right(event);
        }
    }

    /// Who tells other hosts has to know: it is behind a port of this host, or no longer.
    fn note(&mut self, image: &Image, event: &LearnEvent) {
        if !self.journal.is_kept() {
            return;
        }
        let is_here = is_local(image, event.fid, event.member)
            && !self.statics.contains_key(&(event.fid, event.mac));
        self.journal.note(event.fid, event.mac, is_here.then_some(event.member));
    }

    /// A worker's move is in the table already, unless a static entry took its place meanwhile.
    fn put_right(&mut self, event: &LearnEvent) {
        let key = (event.fid, event.mac);
        if let Some(member) = self.statics.get(&key) {
            let _ = self.writer.set_static(event.fid, event.mac, *member);
        }
    }

    fn sweep(&mut self, now: Duration, turn: &mut Turn) {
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
        turn.removed += progress.removed;
        if progress.completed {
            self.clock.sweep_completed();
            if self.retired.is_waiting() {
                // No report may outlive the numbers in it: it would be taken for one of their next owner.
                self.drain(usize::MAX, now, turn);
            }
            turn.released = self.retired.sweep_completed();
        }
    }

    fn sweep_buckets(&mut self, image: &Image, buckets: u64) -> crate::mac::SweepProgress {
        let Self { writer, statics, journal, recorder, announced, .. } = self;
        let mut lapsed = Vec::new();
        let judge = |entry: &EntryView| {
            let is_used = || image.port_of(entry.fid, entry.member).is_some();
            let keep = if entry.is_static {
                statics.get(&(entry.fid, entry.mac)) == Some(&entry.member)
            } else if announced.wants_fresh(entry) && is_used() {
                return Verdict::Refresh;
            } else {
                !entry.is_expired() && is_used()
            };
            if keep { Verdict::Keep } else { Verdict::Remove }
        };
        let removed = |entry: &EntryView| {
            journal.note(entry.fid, entry.mac, None);
            recorder.removed(Some(image), entry, Step::Aged);
            if announced.member(entry.fid, entry.mac).is_some() {
                lapsed.push((entry.fid, entry.mac));
            }
        };
        let progress = writer.sweep_telling(buckets, judge, removed);
        self.bring_back(lapsed);
        progress
    }

    fn grow(&mut self, turn: &mut Turn) {
        let log2 = self.writer.table().log2();
        if self.writer.is_crowded() && log2 < self.max_log2 {
            // Without memory for a larger table the present one goes on, full.
            if self.writer.grow(log2 + 1).is_err() {
                self.max_log2 = log2;
            }
            self.grown = false;
        }
        let stage = self.writer.growth_step(GROWTH_STEP);
        if stage == Some(GrowthStage::Ready) && !self.grown {
            self.grown = true;
            turn.rebuild = true;
        }
    }

    /// Forgets one learned station. False if it was not there, or is static.
    pub fn forget(&mut self, fid: Fid, mac: IndividualMac) -> bool {
        let mac = mac.get().to_u64();
        if self.statics.contains_key(&(fid, mac)) {
            return false;
        }
        self.announced.remove(fid, mac);
        self.flapping.forget(fid, mac, &self.live.holds);
        self.journal.note(fid, mac, None);
        let Some(entry) = self.writer.remove(fid, mac) else { return false };
        self.recorder.removed(self.image.as_deref(), &entry, Step::Deleted);
        true
    }

    /// The entry of a station, if it is in force.
    pub fn get(&self, fid: Fid, mac: IndividualMac) -> Option<EntryView> {
        self.writer.get(fid, mac.get().to_u64()).filter(|entry| self.is_in_force(entry))
    }

    /// Every entry that is in force, in no particular order. Entries of places that are no more are
    /// left out even before they are swept away.
    pub fn entries(&self) -> impl Iterator<Item = EntryView> {
        self.writer.entries().filter(|entry| self.is_in_force(entry))
    }

    fn is_in_force(&self, entry: &EntryView) -> bool {
        let used = |image: &Arc<Image>| image.port_of(entry.fid, entry.member).is_some();
        !entry.is_expired() && self.image.as_ref().is_some_and(used)
    }

    /// A station that moves more often in a second is held for a while: at first
    /// [`MAX_MOVES`].
    pub fn set_max_moves(&mut self, max_moves: u32) {
        self.flapping.max_moves = max_moves;
    }

    /// The stations that flap, and are held.
    pub fn held(&self) -> &[Held] {
        self.flapping.held()
    }

    /// Learned stations of a port that are in force.
    pub fn learned_by_port(&self, slot: PortSlot) -> u64 {
        self.writer.learned_by_port(PortId(slot.0))
    }

    /// Learned stations of a learning domain that are in force.
    pub fn learned_in_fid(&self, fid: Fid) -> u64 {
        let image = self.image.as_deref();
        image.map_or(0, |image| limits::learned_in_fid(&self.writer, image, fid))
    }

    /// How full the MAC table is.
    pub fn statistics(&self) -> Statistics {
        self.writer.statistics()
    }
}

/// Whether a member is a port of this host.
fn is_local(image: &Image, fid: Fid, member: MemberId) -> bool {
    let members = image.fid(fid).members;
    let Some(member) = image.member(members, member) else { return false };
    member.is_local()
}
