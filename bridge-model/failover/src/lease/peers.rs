//! What is known about the other members, from their heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::{Assignment, Generation, Incarnation};
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;

use crate::Timing;
use crate::heartbeat::{Fence, Flags, Heartbeat};

/// How far behind the newest heartbeat a late one may be: what a 64-bit window remembers.
const WINDOW: u64 = 64;

/// What a heartbeat is worth.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// None is newer.
    Newest,
    /// A newer one overtook it: its stamps are good, its state is not.
    Late,
    /// It was here before, is too old to tell, or from a run that is over.
    Stale,
}

/// A member.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) incarnation: Incarnation,
    sequence: u64,
    /// Bit n: the heartbeat n before the newest was here.
    window: u64,
    pub(super) heard: Duration,
    /// Since when no break was longer than [`Timing::gone`], and the member heard the others.
    steady: Option<Duration>,
    pub(super) committed: Generation,
    pub(super) claimed: Generation,
    pub(super) floor: Generation,
    pub(super) flags: Flags,
    /// The version of our fences that it has, and of its own.
    pub(super) seen: u32,
    pub(super) version: u32,
    /// All that it has ever fenced in generations that matter.
    pub(super) fences: BTreeSet<Fence>,
    /// Whom it does not hear now.
    missing: BTreeSet<NodeId>,
    pub(super) given_up: BTreeSet<u16>,
    unusable: BTreeSet<u16>,
    lags: Vec<SharedLag>,
    /// When it last claimed each of the two newest generations that it did, without having released it.
    held: BTreeMap<Generation, Duration>,
    /// When it was last heard before it gave up a segment of one of them.
    until: BTreeMap<(Generation, u16), Duration>,
}

/// How a member looks from here, for proposals and for `status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// Its run.
    pub incarnation: Incarnation,
    /// How long ago it was heard.
    pub silence: Duration,
    /// It has been heard, and has heard a majority of arbiters, without a break for
    /// [`Timing::steady`]. It is not detached.
    pub is_steady: bool,
    /// Whether it was heard within [`Timing::gone`].
    pub is_alive: bool,
    /// The generation that it claims.
    pub claimed: Generation,
    /// What it says about itself.
    pub flags: Flags,
    /// Segments that it has given up in that generation.
    pub given_up: BTreeSet<u16>,
    /// Segments that it has no working trunk of, by their place in the committed assignment.
    pub unusable: BTreeSet<u16>,
    /// Its part of LAGs that it shares with others.
    pub lags: Vec<SharedLag>,
}

impl PeerView {
    /// Whether it is heard, and would not learn of a new assignment.
    pub const fn is_detached(&self) -> bool {
        self.is_alive && self.flags.detached
    }
}

/// All members that were heard.
#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    pub(super) fn get(&self, member: NodeId) -> Option<&Peer> {
        self.0.get(&member)
    }

    /// Takes a heartbeat in, and says what it is worth.
    pub(super) fn hear(
        &mut self,
        now: Duration,
        heartbeat: &Heartbeat,
        timing: &Timing,
    ) -> Freshness {
        let known = self.0.get(&heartbeat.from).map(|peer| peer.incarnation);
        if known.is_some_and(|known| heartbeat.incarnation < known) {
            return Freshness::Stale;
        }
        if known != Some(heartbeat.incarnation) {
            self.0.insert(heartbeat.from, Peer::new(now, heartbeat));
            return Freshness::Newest;
        }
        self.0
            .get_mut(&heartbeat.from)
            .map_or(Freshness::Stale, |peer| peer.hear(now, heartbeat, timing))
    }

    /// The newest generation that any of them knows.
    pub(super) fn newest(&self) -> Generation {
        self.0.values().map(|peer| peer.committed).max().unwrap_or_default()
    }

    /// Whether a member that was heard after `since` has not heard of `generation` yet.
    pub(super) fn is_any_behind(&self, generation: Generation, since: Duration) -> bool {
        self.0.values().any(|peer| peer.committed < generation && peer.heard >= since)
    }

    /// How many members run `generation`.
    pub(super) fn count_running(&self, generation: Generation) -> usize {
        self.0.values().filter(|peer| peer.claimed == generation).count()
    }

    /// Forgets fences of generations that are over.
    pub(super) fn forget_before(&mut self, generation: Generation) {
        for peer in self.0.values_mut() {
            peer.fences.retain(|fence| fence.generation >= generation);
        }
    }

    /// Whether a member, as an arbiter of `assignment`, fenced somebody in it.
    pub(super) fn has_fenced(
        &self,
        arbiter: NodeId,
        assignment: &Assignment,
        member: NodeId,
    ) -> bool {
        self.0.get(&arbiter).is_some_and(|peer| {
            assignment.admits(arbiter, peer.incarnation)
                && peer.fences.contains(&Fence { member, generation: assignment.generation })
        })
    }

    /// Whether a member says that it does not hear another one.
    pub(super) fn misses(&self, arbiter: NodeId, member: NodeId) -> bool {
        self.0.get(&arbiter).is_some_and(|peer| peer.missing.contains(&member))
    }

    /// Who has no working trunk of a segment, or has given the segment up in `generation`, by its own word.
    pub(super) fn stranded(
        &self,
        generation: Generation,
    ) -> impl Iterator<Item = (NodeId, u16)> + '_ {
        self.0.iter().flat_map(move |(member, peer)| {
            let given_up = peer.given_up.iter().filter(move |_| peer.claimed == generation);
            peer.unusable.iter().chain(given_up).map(|place| (*member, *place))
        })
    }

    /// Whether `member` has been silent here since `since`, while another member in `generation` hears it.
    pub(super) fn is_hidden(
        &self,
        member: NodeId,
        generation: Generation,
        since: Duration,
    ) -> bool {
        let hears_it = |peer: &Peer| {
            peer.heard >= since && peer.committed == generation && !peer.missing.contains(&member)
        };
        self.get(member).is_none_or(|peer| peer.heard < since) && self.0.values().any(hears_it)
    }

    /// How everyone looks from here.
    pub(super) fn view(&self, now: Duration, timing: &Timing) -> BTreeMap<NodeId, PeerView> {
        self.0.iter().map(|(member, peer)| (*member, peer.view(now, timing))).collect()
    }
}

impl Peer {
    fn new(now: Duration, heartbeat: &Heartbeat) -> Self {
        let mut peer = Self {
            incarnation: heartbeat.incarnation,
            sequence: heartbeat.sequence,
            window: 1,
            heard: now,
            steady: None,
            committed: Generation(0),
            claimed: Generation(0),
            floor: Generation(0),
            flags: Flags::default(),
            seen: 0,
            version: 0,
            fences: BTreeSet::new(),
            missing: BTreeSet::new(),
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
            held: BTreeMap::new(),
            until: BTreeMap::new(),
        };
        peer.take(now, heartbeat);
        peer
    }

    fn hear(&mut self, now: Duration, heartbeat: &Heartbeat, timing: &Timing) -> Freshness {
        if let Some(behind) = self.sequence.checked_sub(heartbeat.sequence) {
            let bit = if behind < WINDOW { 1 << behind } else { self.window };
            if self.window & bit != 0 {
                return Freshness::Stale;
            }
            self.window |= bit;
            return Freshness::Late;
        }
        let ahead = heartbeat.sequence - self.sequence;
        self.window = if ahead < WINDOW { self.window << ahead | 1 } else { 1 };
        self.sequence = heartbeat.sequence;
        if now.saturating_sub(self.heard) > timing.gone {
            self.steady = None;
        }
        self.take(now, heartbeat);
        Freshness::Newest
    }

    /// When it was last known to hold what it had of a segment of a generation. If it fell silent before that
    /// generation, its last sign is from an earlier one.
    pub(super) fn held(&self, generation: Generation, segment: u16) -> Option<Duration> {
        let held = self.held.range(..=generation).next_back().map(|(_, at)| *at)?;
        Some(self.until.get(&(generation, segment)).map_or(held, |until| held.min(*until)))
    }

    /// Whether it gave up a segment of one of these generations, having no trunk for it that works.
    pub(super) fn gave_up(&self, generation: Generation, segment: u16) -> bool {
        self.until.contains_key(&(generation, segment))
    }

    fn note_held(&mut self, now: Duration, heartbeat: &Heartbeat) {
        let generation = heartbeat.claimed;
        for segment in &heartbeat.given_up {
            self.until.entry((generation, *segment)).or_insert(self.heard);
        }
        if !heartbeat.flags.released {
            self.held.insert(generation, now);
        }
        while self.held.len() > 2 {
            self.held.pop_first();
        }
        let first = self.held.keys().next().copied().unwrap_or_default();
        self.until.retain(|(generation, _), _| *generation >= first);
    }

    fn take(&mut self, now: Duration, heartbeat: &Heartbeat) {
        self.note_held(now, heartbeat);
        self.heard = now;
        self.steady = if heartbeat.flags.hears { self.steady.or(Some(now)) } else { None };
        self.committed = heartbeat.committed;
        if self.claimed != heartbeat.claimed {
            self.given_up.clear();
        }
        self.claimed = heartbeat.claimed;
        self.floor = heartbeat.floor;
        // Whether it asks is of this heartbeat alone: how a member looks would change a hundred times a second.
        self.flags = Flags { asks: false, ..heartbeat.flags };
        self.seen = heartbeat.seen;
        self.version = heartbeat.version;
        self.fences.extend(&heartbeat.fences);
        let covered = &heartbeat.coverage;
        self.missing.retain(|member| !covered.missing.contains(&member.0));
        self.missing.extend(&heartbeat.missing);
        self.given_up.extend(&heartbeat.given_up);
        self.unusable.retain(|place| !covered.unusable.contains(&u64::from(*place)));
        self.unusable.extend(&heartbeat.unusable);
        self.lags.retain(|lag| !covered.lags.contains(&u64::from(lag.lag)));
        self.lags.extend(&heartbeat.lags);
        self.lags.sort_by_key(|lag| lag.lag);
    }

    fn view(&self, now: Duration, timing: &Timing) -> PeerView {
        let silence = now.saturating_sub(self.heard);
        let is_alive = silence <= timing.gone;
        PeerView {
            incarnation: self.incarnation,
            silence,
            is_steady: is_alive
                && !self.flags.detached
                && self.steady.is_some_and(|since| now >= since + timing.steady),
            is_alive,
            claimed: self.claimed,
            flags: self.flags,
            given_up: self.given_up.clone(),
            unusable: self.unusable.clone(),
            lags: self.lags.clone(),
        }
    }
}
