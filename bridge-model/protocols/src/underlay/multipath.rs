//! Probes the paths of a peer that has several, and selects those that carry its flows.
//!
//! | peer | probe | evidence |
//! |---|---|---|
//! | a host that acknowledges probes | a copy of each BFD packet on every path | the [`PathTrailer`] of its BFD packets, which come by all of its own paths |
//! | any other | a short ping on every path | the echo reply |
//!
//! Acknowledgements test one direction, so a fault on the way back marks no path as lost. A peer with one path gets
//! no probes.

use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use wire::bfd::{PathProbe, PathTrailer, State};

use super::net::Net;
use super::path_mtu::{Ping, SHORT};
use super::peer::{Path, Peer};
use super::random::Random;
use super::{Action, Machine, Timer};

/// The interval between two rounds of pings to a peer without BFD.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// The number of unanswered rounds after which a path to a peer without BFD is lost.
const PING_MISSES: u64 = 3;
/// Minimum average gap between pings, before jitter: under 400 per second, well below the 1,000 ICMP packets that a
/// worker passes on.
const PING_GAP: Duration = Duration::from_millis(3);
/// Minimum number of missed rounds for a verdict. A lag of one round is normal while its probes are under way.
const MIN_MISSES: u64 = 2;
/// The number of rounds for which probes count. Older replies are ignored, and older verdicts are dropped if no path
/// answers.
const MEMORY: u64 = 32;
/// The low bits of a ping's identifier that hold the path's index. The bits above hold the round.
const PATH_BITS: u32 = PathTrailer::MAX_PATHS.ilog2();

/// The state of a peer's probe rounds.
#[derive(Clone, Debug, Default)]
pub(super) struct Probing {
    /// The number of the newest round.
    round: u64,
    /// When the next pings are due; `None` if the peer is not probed.
    due: Option<Duration>,
    /// A random offset of the pings' identifiers, so that replies cannot be guessed.
    key: u32,
    /// Whether the peer's last BFD packet acknowledged probes.
    is_acknowledged: bool,
    /// For each of the peer's own paths, the round of the last probe that arrived here.
    heard: Vec<u32>,
}

impl Probing {
    /// Returns the identifier of the ping on the first path in the newest round.
    fn first_ping_id(&self) -> u32 {
        self.key.wrapping_add(low_bits(self.round) << PATH_BITS)
    }
}

/// Truncates a round to the 32 bits that packets carry.
const fn low_bits(round: u64) -> u32 {
    (round & 0xffff_ffff) as u32
}

/// Returns the shortest interval between rounds of pings. It counts all peers with several paths, pinged or not, and so
/// also bounds the pings that one host of a cluster receives.
pub(super) fn min_ping_interval(table: &UnderlayTable) -> Duration {
    let paths: usize = table.peers.iter().map(|peer| peer.paths.len()).filter(|n| *n > 1).sum();
    PING_GAP * u32::try_from(paths).unwrap_or(u32::MAX)
}

impl Peer {
    pub(super) const fn is_multipath(&self) -> bool {
        self.paths.len() > 1
    }

    pub(super) fn is_session_up(&self) -> bool {
        self.watch.as_ref().is_some_and(|watch| watch.session().state() == State::Up)
    }

    /// Whether BFD packets serve as probes, in place of pings.
    pub(super) fn is_probed_by_bfd(&self) -> bool {
        self.is_multipath() && self.probing.is_acknowledged && self.is_session_up()
    }

    /// Starts or stops the probes after a new table.
    pub(super) fn plan_probes(&mut self, now: Duration, least: Duration, random: &mut Random) {
        if !self.is_multipath() || self.idle_since.is_some() {
            self.probing.due = None;
            self.forget_verdicts();
        } else if self.probing.due.is_none() {
            self.probing.key = random.number();
            self.probing.due = Some(now + random.share(self.ping_interval(least), 0..=100));
        }
    }

    /// Ignores the rounds so far, because the paths' indices or the kind of probe have changed.
    pub(super) fn restart_rounds(&mut self) {
        for path in &mut self.paths {
            path.health.excuse(self.probing.round);
        }
    }

    fn forget_verdicts(&mut self) {
        for path in &mut self.paths {
            path.health.forget_verdict();
        }
    }

    fn ping_interval(&self, least: Duration) -> Duration {
        self.watch.as_ref().map_or(PING_INTERVAL, |watch| watch.session().interval()).max(least)
    }

    pub(super) fn begin_round(&mut self, net: &Net) {
        self.probing.round += 1;
        for path in self.paths.iter_mut().filter(|path| !net.is_resolved(&path.table)) {
            path.health.excuse(self.probing.round);
        }
    }

    /// Compares the paths' results. With BFD, one interval of the detection time is left for the evidence to return.
    fn judge_paths(&mut self) {
        let multiplier = self.watch.as_ref().map(|watch| watch.session().timers().multiplier);
        let limit = multiplier
            .map_or(PING_MISSES, |count| u64::from(count).saturating_sub(1).max(MIN_MISSES));
        let steady = self.paths.iter().filter_map(|path| path.health.steady_round(limit));
        let newest = steady.max().unwrap_or(0);
        let is_stale =
            |path: &Path| path.health.last_round() + limit + MEMORY <= self.probing.round;
        if self.paths.iter().all(is_stale) {
            self.restart_rounds();
            self.forget_verdicts();
        }
        for path in &mut self.paths {
            path.health.judge(newest, limit);
        }
    }

    fn send_pings(&self, net: &mut Net) {
        let ids = (0..).map(|index| self.probing.first_ping_id().wrapping_add(index));
        let mut pings: Vec<_> = self.paths.iter().zip(ids).collect();
        // Alternate the order, so that a rate limit at the peer does not hit the same path in every round.
        if self.probing.round.is_multiple_of(2) {
            pings.reverse();
        }
        for (path, id) in pings {
            if let Some(packet) = self.ping(Ping { id, size: SHORT }) {
                net.send_packet(&path.table, &packet);
            }
        }
    }

    /// Records an echo reply if it answers a probe of a recent round.
    pub(super) fn record_ping_reply(&mut self, id: u32) {
        let last_index = (1 << PATH_BITS) - 1;
        let back = self.probing.first_ping_id().wrapping_add(last_index).wrapping_sub(id);
        let (age, index) = (u64::from(back >> PATH_BITS), !back & last_index);
        if age < MEMORY
            && let Some(round) = self.probing.round.checked_sub(age)
            && let Some(path) = self.paths.get_mut(index as usize)
        {
            path.health.record_reply(round);
        }
    }

    /// Returns the trailer of a BFD packet that leaves by the path at `index`; `None` if neither end has several paths.
    pub(super) fn path_trailer(&self, index: usize) -> Option<PathTrailer> {
        let path = u8::try_from(index).ok().filter(|_| self.is_multipath());
        let probe = path.map(|path| PathProbe { path, round: low_bits(self.probing.round) });
        let is_needed = self.is_host && (probe.is_some() || !self.probing.heard.is_empty());
        is_needed.then(|| PathTrailer { probe, heard: self.probing.heard.clone() })
    }

    /// Handles the path trailer of a BFD packet, after the session has processed the packet.
    pub(super) fn record_path_trailer(&mut self, trailer: Option<PathTrailer>) {
        let trailer = trailer.filter(|_| self.is_host && self.is_session_up());
        let PathTrailer { probe, heard: acknowledged } = trailer.unwrap_or_default();
        let heard = &mut self.probing.heard;
        if let Some(PathProbe { path, round }) = probe {
            let index = usize::from(path);
            heard.resize(heard.len().max(index + 1), 0);
            heard[index] = round;
        } else {
            heard.clear();
        }
        let was_acknowledged =
            std::mem::replace(&mut self.probing.is_acknowledged, !acknowledged.is_empty());
        if !self.is_probed_by_bfd() {
            return;
        }
        if !was_acknowledged {
            self.restart_rounds();
        }
        let newest = self.probing.round;
        for (path, round) in self.paths.iter_mut().zip(acknowledged) {
            let age = low_bits(newest).wrapping_sub(round);
            path.health.record_acknowledgement(newest.saturating_sub(age.into()));
        }
        self.judge_paths();
    }

    /// Uses the paths that are in the best state among those with a resolved next hop, so the last path is never given
    /// up. Returns whether the selection has changed.
    pub(super) fn select_paths(&mut self, now: Duration, net: &Net) -> bool {
        let is_only_path = !self.is_multipath();
        for path in &mut self.paths {
            path.health.update(now, net.is_silent(&path.table), is_only_path);
        }
        let resolved = self.paths.iter().filter(|path| net.is_resolved(&path.table));
        let best = resolved.map(|path| path.health.state()).min();
        let mut has_changed = false;
        for path in &mut self.paths {
            let is_used = best.is_none_or(|best| path.health.state() <= best);
            has_changed |= std::mem::replace(&mut path.is_used, is_used) != is_used;
        }
        has_changed
    }

    /// Returns the action that reports the selection of paths.
    pub(super) fn selection(&self) -> Action {
        let tables = |is_used: bool| -> Vec<_> {
            let paths = self.paths.iter().filter(|path| path.is_used == is_used);
            paths.map(|path| path.table.clone()).collect()
        };
        Action::Paths { name: self.name.clone(), used: tables(true), avoided: tables(false) }
    }

    /// Returns when the next pings are due or a hold-down ends.
    pub(super) fn probe_due(&self) -> Option<Duration> {
        let ends = self.paths.iter().filter_map(|path| path.health.hold_down_end());
        ends.chain(self.probing.due).min()
    }
}

impl Machine {
    /// Handles the expiry of a peer's probe timer, and returns its next deadline.
    pub(super) fn probe_tick(&mut self, now: Duration, index: usize) -> Option<Duration> {
        let peer = self.peers.get_mut(index)?;
        if peer.probing.due.is_some_and(|due| due <= now) {
            if !peer.is_probed_by_bfd() {
                peer.judge_paths();
                peer.begin_round(&self.net);
                peer.send_pings(&mut self.net);
            }
            let interval = peer.ping_interval(self.min_ping_interval);
            peer.probing.due = Some(now + self.random.share(interval, 75..=100));
        }
        self.update_paths(now, index);
        self.peers.get(index)?.probe_due()
    }

    /// Selects a peer's paths again, and reports a change.
    pub(super) fn update_paths(&mut self, now: Duration, index: usize) {
        let Some(peer) = self.peers.get_mut(index) else { return };
        if peer.select_paths(now, &self.net) {
            self.net.actions.push_back(peer.selection());
        }
        self.schedule.set(Timer::Probe(index), peer.probe_due());
    }
}
