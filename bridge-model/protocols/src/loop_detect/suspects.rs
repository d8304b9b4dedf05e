//! Suspected loops: paths that one probe has shown, until a second probe confirms them or they expire.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Origin, PEER_BLOCK_TIMEOUT, Probe};

/// Minimum time between a probe and the one that confirms it, so that frames in flight while a VLAN or a link moved are
/// not mistaken for a loop.
const APART: Duration = Duration::from_millis(50);
/// A suspicion expires after this long without a probe.
const CLEARED: Duration = Duration::from_secs(5);

/// The decision on a received probe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Wait for another probe.
    Wait,
    /// A loop is confirmed.
    Block {
        /// The end to block, on this host.
        origin: Origin,
        /// The other end of the loop.
        other_end: Origin,
    },
}

#[derive(Clone, Copy, Debug)]
struct Suspicion {
    since: Duration,
    last: Duration,
    /// The run and sequence number of the newest probe.
    newest: (u64, u64),
}

/// The suspected loops, keyed by the receiving and the sending bridge port.
#[derive(Debug, Default)]
pub(super) struct Suspects(BTreeMap<(Origin, Origin), Suspicion>);

impl Suspects {
    /// Evaluates a probe that was sent `there` and arrived `here`. With `is_ours`, `here` is the end to block.
    pub(super) fn evaluate(
        &mut self,
        now: Duration,
        here: Origin,
        there: Origin,
        probe: &Probe,
        is_ours: bool,
    ) -> Verdict {
        let probe = (probe.run, probe.sequence);
        let fresh = Suspicion { since: now, last: now, newest: probe };
        let suspicion = self.0.entry((here, there)).or_insert(fresh);
        let (run, number) = suspicion.newest;
        if run != probe.0 {
            *suspicion = fresh;
            return Verdict::Wait;
        }
        if probe.1 <= number {
            return Verdict::Wait;
        }
        (suspicion.last, suspicion.newest) = (now, probe);
        let known_for = now.saturating_sub(suspicion.since);
        if known_for < APART {
            return Verdict::Wait;
        }
        if is_ours {
            Verdict::Block { origin: here, other_end: there }
        } else if there.host == here.host {
            Verdict::Block { origin: there, other_end: here }
        } else if known_for >= PEER_BLOCK_TIMEOUT {
            Verdict::Block { origin: here, other_end: there }
        } else {
            Verdict::Wait
        }
    }

    /// Removes the suspected loops that involve a bridge port which is now blocked.
    pub(super) fn forget(&mut self, origin: &Origin) {
        self.0.retain(|(here, there), _| here != origin && there != origin);
    }

    pub(super) fn expire(&mut self, now: Duration) {
        self.0.retain(|_, suspicion| now.saturating_sub(suspicion.last) < CLEARED);
    }
}
