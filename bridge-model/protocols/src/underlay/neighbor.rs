//! The reachability state of one next hop: RFC 4861 section 7.3 for neighbour discovery, and the same for ARP (RFC
//! 826), which has no such rules of its own.
//!
//! ```text
//!  Incomplete --3 unanswered--> Failed ----asked every 0.8 s, for ever
//!      |  \___________________/   ^
//!      | heard                    | 3 unicast and 1 multicast unanswered
//!      v                          |
//!  Stale --5 s--> Probe ----------'
//!      ^            | ^
//!      | new MAC    v | 15 to 45 s, less the time that probing takes
//!      `--------- Reachable
//! ```
//!
//! A next hop is in use by definition, whether frames flow or not. So `STALE`, in which the RFC waits for the first
//! packet, is merged with `DELAY`, and a reachable neighbour is probed before it expires: one that replies never
//! lapses. The last solicitation before it fails is multicast (RFC 7048 section 3), because a replaced router has
//! another MAC.
//!
//! A failed neighbour is solicited often enough that its tunnels recover within a second of its return. But each
//! solicitation reaches every end host of the link, and a powered-off rack must not flood the others, so many failed
//! neighbours share a rate limit. Any packet from a failed neighbour, or through it, triggers its next solicitation
//! early.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::types::{MacAddr, UnderlayId};

use super::discovery::Recipient;
use super::next_hop_watch::NextHopWatch;
use super::random::Random;
use super::view::{NeighborState, NeighborView};

/// `REACHABLE_TIME` of RFC 4861 section 10; each confirmation lasts 50 to 150 % of it.
const REACHABLE_TIME: Duration = Duration::from_secs(30);
/// `DELAY_FIRST_PROBE_TIME`: how long a stale neighbour waits before it is probed.
const DELAY_FIRST_PROBE: Duration = Duration::from_secs(5);
/// `RETRANS_TIMER`: the interval between two probes.
const RETRANS: Duration = Duration::from_secs(1);
/// The interval between the first two solicitations. It doubles up to [`RETRANS`], so that losing the first one does
/// not delay a start by a second.
const FIRST_RETRANS: Duration = Duration::from_millis(100);
/// The interval between solicitations of a failed neighbour. It leaves the rest of a second for BFD to come up.
const FAILED_RETRANS: Duration = Duration::from_millis(800);
/// Maximum interval between solicitations of a failed neighbour, however many have failed.
const MAX_FAILED_RETRANS: Duration = Duration::from_secs(30);
/// Minimum average gap between solicitations of failed next hops on one link: about 40 per second.
const SOLICIT_GAP: Duration = Duration::from_millis(25);
/// The gap between solicitations for each next hop on the link; the sum applies if it exceeds `SOLICIT_GAP`. All next
/// hops may be hosts that solicit too, and together they must stay below the 2,000 solicitations per second that a
/// worker passes on.
const SOLICIT_GAP_PER_NEXT_HOP: Duration = Duration::from_micros(800);
/// `MAX_MULTICAST_SOLICIT`: the number of multicast solicitations before the neighbour fails.
const MULTICAST_SOLICIT: u32 = 3;
/// `MAX_UNICAST_SOLICIT`: the number of unicast probes.
const UNICAST_SOLICIT: u32 = 3;
/// Maximum duration of probing: three unicast solicitations and one multicast, a second each.
const PROBING: Duration = Duration::from_secs(4);

/// The information that an ARP or ND message gives about its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NeighborInfo {
    /// The neighbour's MAC, if the message includes it.
    pub(super) mac: Option<MacAddr>,
    /// The message is a reply to a solicitation (flag S).
    pub(super) solicited: bool,
    /// The message overrides the cached MAC (flag O; always set for ARP).
    pub(super) overrides: bool,
}

/// The number of next hops on one link, and of those that have failed.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LinkLoad {
    pub(super) next_hops: u32,
    pub(super) failed: u32,
}

impl LinkLoad {
    /// Returns the interval between two solicitations of each failed next hop.
    fn failed_interval(self) -> Duration {
        let gap = SOLICIT_GAP.max(SOLICIT_GAP_PER_NEXT_HOP * self.next_hops);
        (gap * self.failed).clamp(FAILED_RETRANS, MAX_FAILED_RETRANS)
    }
}

/// The result of a neighbour's timer expiry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Tick {
    /// The neighbour's MAC is no longer known.
    pub(super) is_lost: bool,
    /// Where to send the solicitation.
    pub(super) recipient: Recipient,
}

/// The neighbour cache entry of a next hop.
#[derive(Clone, Debug)]
pub(super) struct Neighbor {
    state: NeighborState,
    mac: Option<MacAddr>,
    since: Duration,
    /// When the timer expires; `None` while the link has no carrier.
    due: Option<Duration>,
    /// The number of solicitations sent in this state.
    sent: u32,
    /// When the last solicitation was sent.
    last_solicited: Duration,
    /// A solicitation is pending, so a reply counts as solicited.
    awaits_reply: bool,
    /// The frequent checks, if the next hop is watched.
    pub(super) watch: Option<NextHopWatch>,
}

impl Neighbor {
    /// Creates an unresolved neighbour, which is solicited at once.
    pub(super) const fn new(now: Duration) -> Self {
        Self {
            state: NeighborState::Incomplete,
            mac: None,
            since: now,
            due: Some(now),
            sent: 0,
            last_solicited: now,
            awaits_reply: false,
            watch: None,
        }
    }

    /// Creates a neighbour on a link without carrier.
    pub(super) const fn unplugged(now: Duration) -> Self {
        let mut neighbor = Self::new(now);
        neighbor.due = None;
        neighbor
    }

    pub(super) const fn mac(&self) -> Option<MacAddr> {
        self.mac
    }

    pub(super) const fn due(&self) -> Option<Duration> {
        self.due
    }

    pub(super) const fn has_failed(&self) -> bool {
        matches!(self.state, NeighborState::Failed)
    }

    pub(super) fn is_silent(&self) -> bool {
        self.has_failed() || self.watch.is_some_and(|watch| watch.is_silent())
    }

    /// The longest time from the neighbour's last answer until it is silent.
    pub(super) fn time_to_miss(&self) -> Duration {
        self.watch.map_or(REACHABLE_TIME * 3 / 2, |watch| watch.time_to_miss())
    }

    /// The time between two solicitations, if the neighbour has failed.
    pub(super) fn time_to_find(&self) -> Duration {
        let due = self.due.filter(|_| self.has_failed());
        due.map_or_default(|due| due.saturating_sub(self.last_solicited))
    }

    pub(super) fn view(&self, link: UnderlayId, ip: IpAddr) -> NeighborView {
        let Self { state, mac, since, .. } = *self;
        NeighborView { link, ip, state, mac, since, is_silent: self.is_silent() }
    }

    /// Handles the expiry of the watch's timer, and returns where to send the check, if anywhere.
    pub(super) fn check(&mut self, now: Duration) -> Option<Recipient> {
        let recipient = self.watch.as_mut()?.tick(now, self.mac)?;
        self.awaits_reply = true;
        Some(recipient)
    }

    fn enter(&mut self, now: Duration, state: NeighborState) {
        if self.state != state {
            self.state = state;
            self.since = now;
        }
    }

    /// Handles the expiry of the timer, which always results in a solicitation.
    pub(super) fn tick(&mut self, now: Duration, link_load: LinkLoad, random: &mut Random) -> Tick {
        let mut is_lost = false;
        match self.state {
            NeighborState::Reachable | NeighborState::Stale => {
                self.sent = 0;
                self.enter(now, NeighborState::Probe);
            }
            NeighborState::Probe if self.sent > UNICAST_SOLICIT => {
                is_lost = self.mac.take().is_some();
                self.sent = 0;
                self.enter(now, NeighborState::Failed);
            }
            NeighborState::Incomplete if self.sent >= MULTICAST_SOLICIT => {
                self.sent = 0;
                self.enter(now, NeighborState::Failed);
            }
            NeighborState::Incomplete | NeighborState::Probe | NeighborState::Failed => {}
        }
        let recipient = match self.mac {
            Some(mac) if self.sent < UNICAST_SOLICIT => Recipient::Neighbor(mac),
            _ => Recipient::Multicast,
        };
        self.due = Some(now + self.reply_timeout(link_load, random));
        self.sent = self.sent.saturating_add(1);
        self.last_solicited = now;
        self.awaits_reply = true;
        Tick { is_lost, recipient }
    }

    /// Returns how long to wait for a reply to the next solicitation.
    fn reply_timeout(&self, link_load: LinkLoad, random: &mut Random) -> Duration {
        match self.state {
            NeighborState::Incomplete => {
                let doubled = FIRST_RETRANS * (1 << self.sent.min(8));
                random.share(doubled.min(RETRANS), 75..=100)
            }
            // Add jitter, so that neighbours which failed together are solicited at different times.
            NeighborState::Failed => random.share(link_load.failed_interval(), 75..=100),
            _ => RETRANS,
        }
    }

    /// Updates the entry from an ARP or ND message, per RFC 4861 sections 7.2.3 and 7.2.5. Returns the MAC if it is
    /// new.
    pub(super) fn record_message(
        &mut self,
        now: Duration,
        info: &NeighborInfo,
        random: &mut Random,
    ) -> Option<MacAddr> {
        // Without a pending solicitation, treat the reply as unsolicited.
        let confirms = info.solicited && self.awaits_reply;
        let is_new = info.mac.is_some_and(|mac| Some(mac) != self.mac);
        if self.mac.is_some() && is_new && !info.overrides {
            // Two MACs claim the address: keep the cached one, and verify it.
            if self.state == NeighborState::Reachable {
                self.mark_stale(now);
            }
            return None;
        }
        if is_new {
            self.mac = info.mac;
        }
        // A reply without a MAC cannot resolve the neighbour, but shows that it is alive.
        if self.mac.is_none() {
            self.retry(now);
            return None;
        }
        if confirms {
            self.confirm(now, random);
        } else if is_new {
            self.mark_stale(now);
        }
        self.mac.filter(|_| is_new)
    }

    fn confirm(&mut self, now: Duration, random: &mut Random) {
        self.enter(now, NeighborState::Reachable);
        self.awaits_reply = false;
        if let Some(watch) = &mut self.watch {
            watch.record_reply();
        }
        let lasts = random.share(REACHABLE_TIME, 50..=150);
        self.due = Some(now + lasts.saturating_sub(PROBING));
    }

    fn mark_stale(&mut self, now: Duration) {
        self.enter(now, NeighborState::Stale);
        self.due = Some(now + DELAY_FIRST_PROBE);
    }

    /// Solicits a failed neighbour early after a packet from or through it that does not give its MAC. The rate stays
    /// within that of a single failed neighbour, regardless of the sender.
    pub(super) fn retry(&mut self, now: Duration) {
        if self.state == NeighborState::Failed
            && let Some(due) = self.due
        {
            self.due = Some(due.min(now.max(self.last_solicited + FAILED_RETRANS)));
        }
    }

    /// Probes the neighbour now, because a peer behind it went silent (negative advice, RFC 4861 section 7.3.1).
    pub(super) fn suspect(&mut self, now: Duration) {
        let knows = matches!(self.state, NeighborState::Reachable | NeighborState::Stale);
        if knows && self.due.is_some() {
            self.due = Some(now);
        }
    }
}
