//! A round of announcements, and the times at which a series repeats it.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::types::Name;

use crate::timing::Timing;
use crate::vids::Vids;

/// Identifies a round within one run of the gateway.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct RoundId(pub u64);

/// The part of a VLAN's announcements that a round sends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Scope {
    #[default]
    All,
    /// The frames to these peers, and those for the MACs behind them.
    Peers(BTreeSet<Name>),
    /// The frames to external VTEPs. Every host of an MLAG may send them, DF or not.
    Mlag,
}

/// One round of announcements.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Round {
    pub id: RoundId,
    pub scope: Scope,
    /// The round's VIDs that this host forwards.
    pub forwarded: Vids,
    /// The round's other VIDs, whose forwarder may not know this host's VMs.
    pub elsewhere: Vids,
    /// The number of earlier rounds in the series.
    pub number: usize,
    /// Whether to skip MACs to which a frame has been sent since the first round.
    pub skips_reached: bool,
}

impl Round {
    /// Whether the round closely follows a move. Workers watch its effect, and multicast queries follow it.
    pub fn is_watched(&self) -> bool {
        self.scope == Scope::All && self.number < Schedule::QUICK_ROUNDS
    }
}

/// The progress of a series of rounds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schedule {
    began: Duration,
    /// The number of rounds that have been sent.
    pub(crate) number: usize,
    pub(crate) due: Duration,
}

impl Schedule {
    /// The number of rounds that are sent in a hurry, because any may be lost.
    pub(crate) const QUICK_ROUNDS: usize = 3;

    pub(crate) const fn new(now: Duration) -> Self {
        Self { began: now, number: 0, due: now }
    }

    /// Records that a round has been sent.
    pub(crate) fn advance(&mut self, now: Duration, timing: &Timing) {
        let repeat = || Timing::announcement_repeat(now.saturating_sub(self.began));
        self.due =
            now + timing.announcement_waits().get(self.number).copied().unwrap_or_else(repeat);
        self.number += 1;
    }

    /// Whether the quick rounds have been sent, and one more for a switch port that was still discarding.
    pub(crate) const fn only_repeats(&self) -> bool {
        self.number > Self::QUICK_ROUNDS
    }

    /// Whether stale entries will have aged before the next round.
    pub(crate) fn is_over(&self) -> bool {
        self.only_repeats() && self.due > self.began + Timing::STALE_ENTRY
    }
}
