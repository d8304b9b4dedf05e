//! The MTU of one path: packetisation layer path MTU discovery (RFC 4821, RFC 8899 section 5) with pings that may not
//! be fragmented.
//!
//! ```text
//!        every 10 s             lost 3 times while short pings pass
//!  Rest ------------> Check ---------------------------------------> Search --> Rest
//!    \  every 10 min, if below the links' MTU                           ^
//!     `-----------------------------------------> Raise ---passed-------'
//! ```
//!
//! A router's "too big" message counts if it quotes one of our pings with its unguessable identifier. One that quotes a
//! tunnel packet only triggers a probe (RFC 8899 section 4.6, against RFC 5927's blind throughput reduction), unless
//! the peer answers no pings: then it is the only evidence, and holds for ten minutes (RFC 1191, RFC 8201).

use std::time::Duration;

use bridge_model::reach::Echo;

use super::random::Random;
use super::view::PathMtuState;

/// The size of the short ping in bytes, which is below any valid MTU.
pub(super) const SHORT: u16 = 64;
/// The interval between two checks of the current MTU.
const CHECK: Duration = Duration::from_secs(10);
/// The interval between two attempts to raise the MTU (RFC 1191 section 6.3, `PMTU_RAISE_TIMER` of RFC 8899).
const RAISE: Duration = Duration::from_secs(600);
/// `MAX_PROBES` of RFC 8899 section 5.1.2: the number of probes per size.
const TRIES: usize = 3;
/// Bounds of the reply timeout, which is four round trips.
const WAIT_MIN: Duration = Duration::from_millis(200);
const WAIT_MAX: Duration = Duration::from_secs(1);
/// Minimum interval between two checks triggered by routers' messages.
const HINT: Duration = Duration::from_secs(1);

/// How long a router's report of an unreachable peer counts. Each check draws a new one, which may be 3 s late.
const UNREACHABLE: Duration = Duration::from_secs(15);
/// The longest time by which [`PathMtu::echo`] is behind the path: a report expires only with a later check.
pub(super) const ECHO_LAG: Duration = Duration::from_secs(26);

/// A ping to send.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ping {
    /// The ICMP identifier and sequence number.
    pub(super) id: u32,
    /// The size of the IP packet in bytes.
    pub(super) size: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// Waiting for the next check.
    Rest,
    /// Checking that the current MTU still passes.
    Check,
    /// Trying a larger size: the link's MTU, or at least one byte more.
    Raise,
    /// Searching between a size that passes and one that does not.
    Search(Search),
}

/// The state of a binary search: `lo` passes, `hi` does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Search {
    lo: u16,
    hi: u16,
    /// The failed size that started the search.
    from: u16,
    /// Whether `hi` is being probed again after the search has converged, in case its pings were lost for another
    /// reason. If `hi` passes now, the search continues between `hi` and `from`.
    is_retrying: bool,
    /// The number of times that `hi` may still be probed again.
    retries_left: u8,
}

impl Search {
    const fn new(lo: u16, hi: u16) -> Self {
        Self { lo, hi, from: hi, is_retrying: false, retries_left: 3 }
    }
}

/// The probes of one size.
#[derive(Clone, Debug)]
struct SizeProbe {
    size: u16,
    /// The identifier and send time of each ping of this size. `short` holds the same for the short control pings.
    long: Vec<(u32, Duration)>,
    short: Vec<(u32, Duration)>,
    short_passed: bool,
}

/// The result of probing one size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Passed,
    /// The probes were lost while short pings passed.
    Lost,
    /// A router reported the MTU that would have passed.
    TooBig(u16),
    /// The peer answers no pings at all.
    Silence,
}

/// The path MTU discovery state of one path.
#[derive(Clone, Debug)]
pub(super) struct PathMtu {
    link_mtu: u16,
    floor: u16,
    mtu: u16,
    phase: Phase,
    probe: Option<SizeProbe>,
    is_confirmed: bool,
    /// Whether a probe has ended without any reply, and none has come since.
    is_silent: bool,
    /// Whether a router has reported `mtu`, rather than a search having found it.
    is_reported: bool,
    /// When the last check or search ended.
    checked: Option<Duration>,
    round_trip: Option<Duration>,
    due: Duration,
    raise_at: Duration,
    hinted: Option<Duration>,
    /// The identifiers of the last probe's pings. A router that waits for ARP reports them after the probe has ended.
    recent: Vec<u32>,
    /// When a router last reported the peer as unreachable.
    unreachable: Option<Duration>,
}

impl PathMtu {
    /// Creates the state of an unprobed path over a link with this MTU.
    pub(super) fn new(now: Duration, link_mtu: u16, is_v4: bool, random: &mut Random) -> Self {
        // The IPv6 minimum is 1280 (RFC 8200 section 5). The IPv4 minimum of 68 is too small for any tunnel, so use the
        // 576 that RFC 791 requires every host to accept.
        let floor = if is_v4 { 576 } else { 1280 };
        Self {
            link_mtu,
            floor,
            mtu: link_mtu,
            phase: Phase::Rest,
            probe: None,
            is_confirmed: false,
            is_silent: false,
            is_reported: false,
            checked: None,
            round_trip: None,
            due: now + random.share(WAIT_MAX, 0..=100),
            raise_at: now + RAISE,
            hinted: None,
            recent: Vec::new(),
            unreachable: None,
        }
    }

    pub(super) const fn mtu(&self) -> u16 {
        self.mtu
    }

    pub(super) const fn link_mtu(&self) -> u16 {
        self.link_mtu
    }

    pub(super) const fn due(&self) -> Duration {
        self.due
    }

    pub(super) const fn checked(&self) -> Option<Duration> {
        self.checked
    }

    pub(super) const fn is_silent(&self) -> bool {
        self.is_silent
    }

    pub(super) const fn echo(&self) -> Echo {
        match (self.unreachable, self.round_trip) {
            (Some(_), _) => Echo::Unreachable,
            (None, Some(_)) if !self.is_silent => Echo::Answered,
            (None, _) => Echo::None,
        }
    }

    /// Whether `id` identifies one of the last pings, and none of them was answered.
    pub(super) fn is_recent(&self, id: u32) -> bool {
        self.recent.contains(&id)
    }

    /// Records a router's report that it has no way to the peer.
    pub(super) const fn record_unreachable(&mut self, now: Duration) {
        self.unreachable = Some(now);
    }

    pub(super) const fn state(&self) -> PathMtuState {
        match self.phase {
            Phase::Search(_) => PathMtuState::Searching,
            _ if self.is_confirmed => PathMtuState::Confirmed,
            _ => PathMtuState::Unknown,
        }
    }

    /// Applies a newly configured link MTU.
    pub(super) fn set_link_mtu(&mut self, now: Duration, link_mtu: u16) {
        if link_mtu == self.link_mtu {
            return;
        }
        let was_free = self.mtu == self.link_mtu;
        self.link_mtu = link_mtu;
        self.mtu = if was_free { link_mtu } else { self.mtu.min(link_mtu) };
        self.raise_at = now;
        self.rest(now);
    }

    /// Returns the size being probed if `id` identifies one of its outstanding pings.
    pub(super) fn pending_size(&self, id: u32) -> Option<u16> {
        let probe = self.probe.as_ref()?;
        probe.long.iter().any(|(long, _)| *long == id).then_some(probe.size)
    }

    /// Postpones probing while the next hop is unresolved.
    pub(super) fn wait(&mut self, now: Duration) {
        self.due = now + WAIT_MAX;
    }

    /// Handles the expiry of the timer, and returns the pings to send.
    pub(super) fn tick(&mut self, now: Duration, random: &mut Random) -> Vec<Ping> {
        self.unreachable.take_if(|at| now >= *at + UNREACHABLE);
        if self.phase == Phase::Rest {
            self.phase = Phase::Check;
            self.begin(now, self.mtu);
        }
        if let Some(probe) = &self.probe
            && probe.long.len() >= TRIES
        {
            let (size, passed) = (probe.size, probe.short_passed);
            self.apply_verdict(
                now,
                size,
                if passed { Verdict::Lost } else { Verdict::Silence },
                random,
            );
        }
        let Some(probe) = &mut self.probe else { return Vec::new() };
        let mut pings = vec![Ping { id: random.number(), size: probe.size }];
        // Add a short control ping only after the first probe was lost.
        if !probe.long.is_empty() {
            let short = Ping { id: random.number(), size: SHORT };
            probe.short.push((short.id, now));
            pings.push(short);
        }
        probe.long.push((pings[0].id, now));
        self.recent = probe.long.iter().chain(&probe.short).map(|(id, _)| *id).collect();
        self.due = now + self.reply_timeout();
        pings
    }

    fn reply_timeout(&self) -> Duration {
        self.round_trip.map_or(WAIT_MAX, |trip| (trip * 4).clamp(WAIT_MIN, WAIT_MAX))
    }

    fn begin(&mut self, now: Duration, size: u16) {
        self.probe =
            Some(SizeProbe { size, long: Vec::new(), short: Vec::new(), short_passed: false });
        self.due = now;
    }

    fn rest(&mut self, due: Duration) {
        self.phase = Phase::Rest;
        self.probe = None;
        self.due = due;
    }

    /// Records the peer's reply to a ping. `len` is the size of its IP packet in bytes.
    pub(super) fn record_reply(&mut self, now: Duration, id: u32, len: usize, random: &mut Random) {
        let Some(probe) = &mut self.probe else { return };
        let sent = |pings: &[(u32, Duration)]| pings.iter().find(|(ping, _)| *ping == id).copied();
        if let Some((_, at)) = sent(&probe.short) {
            probe.short_passed = true;
            self.record_round_trip(now, at);
        } else if let Some((_, at)) = sent(&probe.long)
            && len == usize::from(probe.size)
        {
            let size = probe.size;
            self.record_round_trip(now, at);
            self.apply_verdict(now, size, Verdict::Passed, random);
        }
    }

    fn record_round_trip(&mut self, now: Duration, sent: Duration) {
        self.round_trip = Some(now.saturating_sub(sent));
        // A report on an earlier ping may still be under way.
        (self.unreachable, self.recent) = (None, Vec::new());
        // An MTU that was accepted while the peer was silent can be verified now.
        if std::mem::take(&mut self.is_silent) {
            self.raise_at = now;
        }
    }

    /// Handles a router's "too big" message that quotes one of our pings. `mtu` is 0 if the router gives none (RFC 1191
    /// section 5).
    pub(super) fn too_big(&mut self, now: Duration, id: u32, mtu: u32, random: &mut Random) {
        let Some(size) = self.pending_size(id) else { return };
        let reported = u16::try_from(mtu).ok().filter(|mtu| (self.floor..size).contains(mtu));
        self.apply_verdict(now, size, reported.map_or(Verdict::Lost, Verdict::TooBig), random);
    }

    /// Triggers a check after a router's "too big" message that quotes a packet other than a ping.
    pub(super) fn hint(&mut self, now: Duration) {
        let is_early = self.hinted.is_some_and(|last| now.saturating_sub(last) < HINT);
        if self.phase == Phase::Rest && !is_early {
            self.hinted = Some(now);
            self.due = now;
        }
    }

    /// Tries a larger MTU without waiting for the raise timer.
    pub(super) fn retry(&mut self, now: Duration) {
        if self.mtu < self.link_mtu {
            self.raise_at = now;
            self.hint(now);
        }
    }

    /// Lowers the MTU to the one that a router reports for a tunnel packet, without a probe.
    pub(super) fn accept(&mut self, now: Duration, mtu: u32) {
        if let Some(mtu) =
            u16::try_from(mtu).ok().filter(|mtu| (self.floor..self.mtu).contains(mtu))
        {
            (self.mtu, self.is_reported) = (mtu, true);
            self.raise_at = now + RAISE;
            self.rest(now + CHECK);
        }
    }

    /// Handles a probe that got no reply at all. An MTU that a router has reported returns to the link's MTU
    /// when no router objects to a ping of that size any more.
    fn record_silence(&mut self, now: Duration, size: u16, pause: Duration) {
        let was_silent = std::mem::replace(&mut self.is_silent, true);
        self.is_confirmed = false;
        if was_silent && self.phase == Phase::Raise {
            self.mtu = size;
        }
        let may_grow = self.is_reported && self.mtu < self.link_mtu && now >= self.raise_at;
        if self.phase == Phase::Check && may_grow {
            self.phase = Phase::Raise;
            self.begin(now, self.link_mtu);
        } else {
            self.rest(pause);
        }
    }

    fn apply_verdict(&mut self, now: Duration, size: u16, verdict: Verdict, random: &mut Random) {
        let pause = now + random.share(CHECK, 90..=110);
        match (self.phase, verdict) {
            (Phase::Rest, _) => {}
            (_, Verdict::Silence) => self.record_silence(now, size, pause),
            (Phase::Check, Verdict::Passed) => {
                self.is_confirmed = true;
                if self.mtu < self.link_mtu && now >= self.raise_at {
                    self.phase = Phase::Raise;
                    self.begin(now, self.link_mtu);
                } else {
                    self.rest(pause);
                }
            }
            (Phase::Check, Verdict::TooBig(mtu)) => self.check_reported(now, mtu),
            (Phase::Raise, Verdict::TooBig(mtu)) if self.is_silent => self.check_reported(now, mtu),
            (Phase::Check, Verdict::Lost) if size <= self.floor => {
                self.is_confirmed = false;
                self.rest(pause);
            }
            (Phase::Check, Verdict::Lost) => {
                self.search(now, Search::new(self.floor, size), None, pause);
            }
            (Phase::Raise, Verdict::Passed) if size == self.link_mtu => {
                self.settle(now, size);
                self.rest(pause);
            }
            (Phase::Raise, Verdict::Passed) => {
                self.search(now, Search::new(size, self.link_mtu), None, pause);
            }
            (Phase::Raise, Verdict::TooBig(mtu)) if mtu > self.mtu => {
                self.search(now, Search::new(self.mtu, size), Some(mtu), pause);
            }
            (Phase::Raise, Verdict::Lost) if size == self.link_mtu && size > self.mtu + 1 => {
                self.begin(now, self.mtu + 1);
            }
            (Phase::Raise, Verdict::Lost | Verdict::TooBig(_)) => {
                self.raise_at = now + RAISE;
                self.rest(pause);
            }
            (Phase::Search(search), Verdict::Passed) => {
                let hi = if search.is_retrying { search.from } else { search.hi };
                let next = Search { lo: size, hi, is_retrying: false, ..search };
                self.search(now, next, None, pause);
            }
            (Phase::Search(search), Verdict::Lost) => {
                self.search(now, Search { hi: size, ..search }, None, pause);
            }
            (Phase::Search(search), Verdict::TooBig(mtu)) => {
                self.search(now, Search { hi: size, ..search }, Some(mtu), pause);
            }
        }
        if self.phase == Phase::Rest {
            self.checked = Some(now);
        }
    }

    /// Continues the search, or ends it once it has converged.
    fn search(&mut self, now: Duration, search: Search, reported: Option<u16>, pause: Duration) {
        let Search { lo, hi, is_retrying, retries_left, .. } = search;
        if hi > lo + 1 {
            self.phase = Phase::Search(search);
            let middle = lo + (hi - lo) / 2;
            self.begin(
                now,
                reported.filter(|reported| (lo + 1..hi).contains(reported)).unwrap_or(middle),
            );
        } else if hi > lo && !is_retrying && retries_left > 0 {
            let retries_left = retries_left - 1;
            self.phase = Phase::Search(Search { is_retrying: true, retries_left, ..search });
            self.begin(now, hi);
        } else {
            self.settle(now, lo);
            self.rest(pause);
        }
    }

    /// Adopts the MTU that a router has reported for a ping, and probes it in case a later router takes less.
    fn check_reported(&mut self, now: Duration, mtu: u16) {
        self.settle(now, mtu);
        self.is_reported = true;
        self.phase = Phase::Check;
        self.begin(now, mtu);
    }

    fn settle(&mut self, now: Duration, mtu: u16) {
        (self.mtu, self.is_reported) = (mtu, false);
        self.is_confirmed = true;
        self.raise_at = now + RAISE;
    }
}
