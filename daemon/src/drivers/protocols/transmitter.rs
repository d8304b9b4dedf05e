//! Sends the frames that the protocol thread originates, through the workers, and counts them.

use std::collections::VecDeque;

use bridge_model::types::InterfaceId;
use fwd::counters::PortSlot;
use fwd_worker::{OriginateError, Originator};
use wire::rarp;
use wire::tunnel::Mark;

use super::{Announcement, Content};

/// Maximum announcements per iteration, which gives about ten thousand a second.
const ANNOUNCE_BATCH: usize = 16;

pub(super) struct Transmitter {
    /// Transmit handle of each worker.
    pub(super) originators: Vec<Originator>,
    /// Announcements waiting to be sent.
    pub(super) announcements: VecDeque<Announcement>,
    pub(super) sent: u64,
    /// Number of frames that no worker accepted.
    pub(super) lost: u64,
}

impl Transmitter {
    pub(super) fn new(originators: Vec<Originator>) -> Self {
        Self { originators, announcements: VecDeque::new(), sent: 0, lost: 0 }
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

    /// Sends the next batch of announcements.
    pub(super) fn announce(&mut self) {
        for _ in 0..ANNOUNCE_BATCH {
            let Some((fid, bridge_port, content)) = self.announcements.pop_front() else { return };
            let originator = self.originators.first_mut();
            let result = originator.map(|originator| match &content {
                Content::Rarp(mac) => {
                    originator.inject(fid, bridge_port, &rarp::announcement(*mac))
                }
                Content::Query(frame) => {
                    originator.inject_marked(fid, bridge_port, Mark::REDIRECTED.flooded(), frame)
                }
            });
            if matches!(result, Some(Err(OriginateError::Full))) {
                // The worker's ring is full, as is common just after a takeover. Retry in the next iteration.
                return self.announcements.push_front((fid, bridge_port, content));
            }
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
