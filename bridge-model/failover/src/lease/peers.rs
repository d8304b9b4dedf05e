//! The state of the other members, as learned from their heartbeats.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::{Assignment, Generation, Incarnation};
use bridge_model::lacp::SharedLag;
use bridge_model::replicated::NodeId;

use crate::heartbeat::{Fence, Flags, Heartbeat};
use crate::timing::Timing;

/// Size of the 64-bit anti-replay window: how many sequence numbers a late heartbeat may lag behind the newest.
const WINDOW: u64 = 64;

/// How a heartbeat is ordered among those received from its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// The newest heartbeat so far.
    Newest,
    /// Overtaken by a newer heartbeat: its time stamps are valid, its state is not.
    Late,
    /// A duplicate, older than the replay window, or from an earlier incarnation.
    Stale,
}

/// The last known state of another member.
#[derive(Clone, Debug)]
pub(super) struct Peer {
    pub(super) incarnation: Incarnation,
    sequence: u64,
    /// Anti-replay window: bit n is set if the heartbeat n before the newest was received.
    window: u64,
    pub(super) last_heard: Duration,
    /// Since when the peer has continuously heard a majority of the arbiters, and has been heard here without a break
    /// longer than [`Timing::gone`].
    steady: Option<Duration>,
    pub(super) committed: Generation,
    pub(super) claimed: Generation,
    pub(super) floor: Generation,
    pub(super) flags: Flags,
    /// The version of the peer's fence list. Releases up to 0.3.0 repeat a new fence until it is echoed.
    pub(super) version: u32,
    /// Every fence that the peer has issued, except those of assignment generations that have ended.
    pub(super) fences: BTreeSet<Fence>,
    /// The members that the peer does not hear now.
    missing: BTreeSet<NodeId>,
    pub(super) given_up: BTreeSet<u16>,
    unusable: BTreeSet<u16>,
    lags: Vec<SharedLag>,
    /// When the peer last reported an unreleased lease, for each of its two newest assignment generations.
    held: BTreeMap<Generation, Duration>,
    /// Until when the peer's heartbeats prove no lease. A peer that has stalled waits one lease before it releases.
    doubted_until: Duration,
    /// When the peer was last heard before it gave up a segment, keyed by assignment generation and segment index.
    until: BTreeMap<(Generation, u16), Duration>,
}

/// The observed state of a member, for proposals and for `status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    /// Identifies the current run of the member's process.
    pub incarnation: Incarnation,
    /// The time since the member's last heartbeat.
    pub silence: Duration,
    /// The member has been heard, and has heard a majority of arbiters, without a break for [`Timing::steady`], and is
    /// not detached.
    pub is_steady: bool,
    /// Whether the member was heard within [`Timing::gone`].
    pub is_alive: bool,
    /// The generation that the member's data plane runs.
    pub claimed: Generation,
    /// The flags of the member's last heartbeat.
    pub flags: Flags,
    /// Segments that the member has given up in the generation that it claims.
    pub given_up: BTreeSet<u16>,
    /// Segments on which the member has no working trunk, by their index in the committed assignment.
    pub unusable: BTreeSet<u16>,
    /// The state of the member's links in shared LAGs.
    pub lags: Vec<SharedLag>,
}

impl PeerView {
    /// Whether the member is alive but would not learn of a new assignment.
    pub const fn is_detached(&self) -> bool {
        self.is_alive && self.flags.detached
    }
}

/// All members from which a heartbeat was received.
#[derive(Debug, Default)]
pub(super) struct Peers(BTreeMap<NodeId, Peer>);

impl Peers {
    pub(super) fn get(&self, member: NodeId) -> Option<&Peer> {
        self.0.get(&member)
    }

    /// Returns a member unless it has restarted since `assignment`. The new process has held nothing under it.
    pub(super) fn admitted_by(&self, assignment: &Assignment, member: NodeId) -> Option<&Peer> {
        self.get(member).filter(|peer| assignment.admits(member, peer.incarnation))
    }

    /// Records a heartbeat and returns its freshness.
    pub(super) fn receive(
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
            .map_or(Freshness::Stale, |peer| peer.receive(now, heartbeat, timing))
    }

    /// Returns the newest generation that any peer knows.
    pub(super) fn newest(&self) -> Generation {
        self.0.values().map(|peer| peer.committed).max().unwrap_or_default()
    }

    /// Whether a member heard after `since` does not know `generation` yet.
    pub(super) fn is_any_behind(&self, generation: Generation, since: Duration) -> bool {
        self.0.values().any(|peer| peer.committed < generation && peer.last_heard >= since)
    }

    /// Returns the number of peers that run `generation`.
    pub(super) fn count_running(&self, generation: Generation) -> usize {
        self.0.values().filter(|peer| peer.claimed == generation).count()
    }

    /// Removes the fences of all assignment generations before `generation`.
    pub(super) fn forget_before(&mut self, generation: Generation) {
        for peer in self.0.values_mut() {
            peer.fences.retain(|fence| fence.generation >= generation);
        }
    }

    /// Whether `arbiter`, as an arbiter of `assignment`, has fenced `member` in it.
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

    /// Whether `arbiter` reports that it does not hear `member`.
    pub(super) fn misses(&self, arbiter: NodeId, member: NodeId) -> bool {
        self.0.get(&arbiter).is_some_and(|peer| peer.missing.contains(&member))
    }

    /// Returns each member and segment for which the member reports no working trunk, or which it has given up in
    /// `generation`.
    pub(super) fn trunks_down(
        &self,
        generation: Generation,
    ) -> impl Iterator<Item = (NodeId, u16)> + '_ {
        self.0.iter().flat_map(move |(member, peer)| {
            let given_up = peer.given_up.iter().filter(move |_| peer.claimed == generation);
            peer.unusable.iter().chain(given_up).map(|index| (*member, *index))
        })
    }

    /// Whether this member has not heard `member` since `since`, although another member that knows `generation` still
    /// hears it.
    pub(super) fn is_hidden(
        &self,
        member: NodeId,
        generation: Generation,
        since: Duration,
    ) -> bool {
        let hears_it = |peer: &Peer| {
            peer.last_heard >= since
                && peer.committed == generation
                && !peer.missing.contains(&member)
        };
        self.get(member).is_none_or(|peer| peer.last_heard < since) && self.0.values().any(hears_it)
    }

    /// Returns the observed state of every peer.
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
            last_heard: now,
            steady: None,
            committed: Generation(0),
            claimed: Generation(0),
            floor: Generation(0),
            flags: Flags::default(),
            version: 0,
            fences: BTreeSet::new(),
            missing: BTreeSet::new(),
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
            held: BTreeMap::new(),
            doubted_until: Duration::ZERO,
            until: BTreeMap::new(),
        };
        peer.update(now, heartbeat);
        peer
    }

    fn receive(&mut self, now: Duration, heartbeat: &Heartbeat, timing: &Timing) -> Freshness {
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
        if now.saturating_sub(self.last_heard) > timing.gone {
            self.steady = None;
        }
        if now > self.last_heard + timing.lease {
            self.doubted_until = now + timing.lease * 2;
        }
        self.update(now, heartbeat);
        Freshness::Newest
    }

    /// Returns when the peer was last known to hold its VIDs on `segment` in `generation`. If the peer fell silent
    /// before that generation, the time comes from an earlier generation.
    pub(super) fn held(&self, generation: Generation, segment: u16) -> Option<Duration> {
        let held = self.held.range(..=generation).next_back().map(|(_, at)| *at)?;
        Some(self.until.get(&(generation, segment)).map_or(held, |until| held.min(*until)))
    }

    /// Whether the peer gave up a segment in this generation because it had no working trunk.
    pub(super) fn gave_up(&self, generation: Generation, segment: u16) -> bool {
        self.until.contains_key(&(generation, segment))
    }

    fn note_held(&mut self, now: Duration, heartbeat: &Heartbeat) {
        let generation = heartbeat.claimed;
        for segment in &heartbeat.given_up {
            self.until.entry((generation, *segment)).or_insert(self.last_heard);
        }
        if !heartbeat.flags.released && now >= self.doubted_until {
            self.held.insert(generation, now);
        }
        while self.held.len() > 2 {
            self.held.pop_first();
        }
        let first = self.held.keys().next().copied().unwrap_or_default();
        self.until.retain(|(generation, _), _| *generation >= first);
    }

    fn update(&mut self, now: Duration, heartbeat: &Heartbeat) {
        self.note_held(now, heartbeat);
        self.last_heard = now;
        self.steady = if heartbeat.flags.hears { self.steady.or(Some(now)) } else { None };
        self.committed = heartbeat.committed;
        if self.claimed != heartbeat.claimed {
            self.given_up.clear();
        }
        self.claimed = heartbeat.claimed;
        self.floor = heartbeat.floor;
        // Drop `asks`, which is per heartbeat: otherwise the peer's view would change a hundred times a second.
        self.flags = Flags { asks: false, ..heartbeat.flags };
        self.version = heartbeat.version;
        self.fences.extend(&heartbeat.fences);
        let covered = &heartbeat.coverage;
        self.missing.retain(|member| !covered.missing.contains(&member.0));
        self.missing.extend(&heartbeat.missing);
        self.given_up.extend(&heartbeat.given_up);
        self.unusable.retain(|index| !covered.unusable.contains(&u64::from(*index)));
        self.unusable.extend(&heartbeat.unusable);
        self.lags.retain(|lag| !covered.lags.contains(&u64::from(lag.lag)));
        self.lags.extend(&heartbeat.lags);
        self.lags.sort_by_key(|lag| lag.lag);
    }

    fn view(&self, now: Duration, timing: &Timing) -> PeerView {
        let silence = now.saturating_sub(self.last_heard);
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
