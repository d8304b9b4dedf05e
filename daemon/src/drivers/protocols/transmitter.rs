//! Sends the frames that the protocol thread originates, through the workers, and counts them.

use std::collections::VecDeque;
use std::time::Duration;

use bridge_model::types::{BridgePortRef, InterfaceId};
use failover::announce::Rarp;
use fwd::counters::PortSlot;
use fwd_worker::{OriginateError, Originator};
use rtrb::Consumer;
use wire::rarp;
use wire::tunnel::Mark;

use super::pacing::SLEEP;
use super::{Announcement, Content};

/// The mark of a frame whose source other hosts do not learn.
const UNLEARNED: Mark = Mark::REDIRECTED.flooded();
/// RARP frames and refreshes join a worker's ring only while it holds fewer frames, so that BFD and heartbeats wait
/// little.
const BULK_DEPTH: usize = 64;

pub(super) struct Transmitter {
    /// Transmit handle of each worker.
    pub(super) originators: Vec<Originator>,
    /// Announcements waiting to be sent.
    pub(super) announcements: VecDeque<Announcement>,
    pub(super) rarps: Option<Consumer<Rarp>>,
    /// The time between two announcements.
    pace: Duration,
    /// When the next announcement may be sent.
    due: Duration,
    pub(super) sent: u64,
    /// Number of frames that no worker accepted.
    pub(super) lost: u64,
}

impl Transmitter {
    pub(super) fn new(originators: Vec<Originator>, pace: Duration) -> Self {
        Self {
            originators,
            announcements: VecDeque::new(),
            rarps: None,
            pace,
            due: Duration::ZERO,
            sent: 0,
            lost: 0,
        }
    }

    /// Sends a frame unchanged. Frames of one `flow` use the same worker, and so stay in order.
    pub(super) fn send(
        &mut self,
        flow: usize,
        interface: InterfaceId,
        slot: PortSlot,
        frame: &[u8],
    ) -> bool {
        let worker = flow.checked_rem(self.originators.len()).unwrap_or_default();
        let originator = self.originators.get_mut(worker);
        let sent =
            originator.is_some_and(|originator| originator.send(interface, slot, frame).is_ok());
        self.count_sent(sent);
        sent
    }

    /// Sends a frame to one bridge port. Another host does not learn its source. Returns false if the frame has to
    /// wait, because the workers are behind.
    pub(super) fn inject_unlearned(&mut self, to: BridgePortRef, frame: &[u8]) -> bool {
        let worker = self.originators.iter_mut().find(|one| one.waiting() < BULK_DEPTH);
        let Some(worker) = worker else { return false };
        let sent = worker.inject_marked(to.fid, to.id, UNLEARNED, frame);
        self.count_sent(sent.is_ok());
        true
    }

    pub(super) fn is_announcing(&self) -> bool {
        !self.announcements.is_empty() || self.rarps.as_ref().is_some_and(|ring| !ring.is_empty())
    }

    /// Sends the waiting RARP frames, each through the worker with the shortest ring.
    pub(super) fn send_rarps(&mut self) {
        while self.rarps.as_ref().is_some_and(|ring| !ring.is_empty())
            && let Some(worker) = self.originators.iter_mut().min_by_key(|one| one.waiting())
            && worker.waiting() < BULK_DEPTH
            && let Some(Ok(one)) = self.rarps.as_mut().map(Consumer::pop)
        {
            let frame = rarp::announcement(one.mac.get());
            let sent = worker.inject_copies(one.fid, &one.to, one.mark(), &frame);
            self.count_sent(sent.is_ok());
        }
    }

    /// Sends the announcements that are due.
    pub(super) fn announce(&mut self, now: Duration) {
        // Make up for the thread's sleep, but not for a pause: storm control would see a burst.
        self.due = self.due.max(now.saturating_sub(2 * SLEEP));
        while self.due <= now {
            let Some((fid, bridge_port, content)) = self.announcements.pop_front() else { return };
            let originator = self.originators.first_mut();
            let result = originator.map(|originator| match &content {
                Content::RarpFrom(mac) => {
                    let source = BridgePortRef::new(fid, bridge_port);
                    originator.relay(source, Mark::NONE, &rarp::announcement(*mac))
                }
                Content::Probe(frame) => originator.inject(fid, bridge_port, frame),
                Content::Query(frame) => originator.inject_as_forwarder(
                    BridgePortRef::new(fid, bridge_port),
                    UNLEARNED,
                    frame,
                ),
            });
            if matches!(result, Some(Err(OriginateError::Full))) {
                // The worker's ring is full, as is common just after a takeover. Retry in the next iteration.
                return self.announcements.push_front((fid, bridge_port, content));
            }
            self.due += self.pace;
            self.count_sent(matches!(result, Some(Ok(()))));
        }
    }

    pub(super) fn count_sent(&mut self, sent: bool) {
        if sent {
            self.sent += 1;
        } else {
            self.lost += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::{BridgePortId, Fid, MacAddr};

    use super::*;

    #[test]
    fn announcements_keep_their_rate_however_often_the_thread_runs() {
        let second = Duration::from_secs(1);
        for (rate, iterations, sent) in
            [(100, 20_000, 101), (100, 1000, 101), (10_000, 1000, 10_011)]
        {
            let mut transmitter = Transmitter::new(Vec::new(), second / rate);
            let frame = (Fid(1), BridgePortId(1), Content::RarpFrom(MacAddr::ZERO));
            transmitter.announcements.resize(20_000, frame);
            for iteration in 0..iterations {
                transmitter.announce(60 * second + second / iterations * iteration);
            }
            assert_eq!(20_000 - transmitter.announcements.len(), sent, "{rate} a second");
        }
    }
}
