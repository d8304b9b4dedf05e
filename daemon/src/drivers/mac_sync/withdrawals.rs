//! Holds back the withdrawals of MACs that are behind an Ethernet segment (redundancy rule 6).
//!
//! A host that loses the DF role withdraws its segments' MACs although they have not moved. Without them, all hosts
//! would flood just as the new DF's load doubles. The withdrawal and the news of the takeover arrive by different
//! threads and in either order, so every such withdrawal waits to see whether a takeover follows.

use std::collections::VecDeque;
use std::time::Duration;

use bridge_model::replicated::NodeId;
use bridge_model::types::{BridgePortId, IndividualMac};
use cluster::macs::DomainId;

/// A MAC that `owner` no longer announces behind `segment`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Withdrawal {
    pub(super) domain_id: DomainId,
    pub(super) segment: BridgePortId,
    pub(super) owner: NodeId,
    pub(super) mac: IndividualMac,
}

/// The withdrawals on hold.
#[derive(Debug, Default)]
pub(super) struct HeldWithdrawals {
    /// Each withdrawal with the end of its hold time, oldest first.
    queue: VecDeque<(Duration, Withdrawal)>,
    /// Number of withdrawals at the front of the queue that were held while the takeover monitor ran.
    during_takeover: usize,
}

impl HeldWithdrawals {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn domains(&self) -> impl Iterator<Item = DomainId> {
        self.queue.iter().map(|(_, withdrawal)| withdrawal.domain_id)
    }

    pub(super) fn hold(&mut self, until: Duration, withdrawal: Withdrawal) {
        self.queue.push_back((until, withdrawal));
    }

    /// Records that a takeover may have caused the withdrawals that are held now. Returns the end of the first hold
    /// time among those for which this is news.
    pub(super) fn record_takeover(&mut self) -> Option<Duration> {
        let first = std::mem::replace(&mut self.during_takeover, self.queue.len());
        self.queue.get(first).map(|(until, _)| *until)
    }

    /// Whether a takeover may have caused the oldest withdrawal.
    pub(super) const fn is_from_takeover(&self) -> bool {
        self.during_takeover > 0
    }

    /// Takes the oldest withdrawal if its hold time is over.
    pub(super) fn take_due(&mut self, now: Duration) -> Option<Withdrawal> {
        self.queue.front().filter(|(until, _)| now >= *until)?;
        self.during_takeover = self.during_takeover.saturating_sub(1);
        self.queue.pop_front().map(|(_, withdrawal)| withdrawal)
    }
}
