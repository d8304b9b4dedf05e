//! Sends the frames that the protocol thread originates, through the workers, and counts them.

use std::collections::VecDeque;

use bridge_model::types::InterfaceId;
use fwd::counters::PortSlot;
use fwd_worker::{OriginateError, Originator};

use super::Announcement;

/// Announcements of MACs in one turn: some ten thousand a second.
const ANNOUNCED: usize = 16;

pub(super) struct Transmitter {
    /// One for each worker.
    pub(super) originators: Vec<Originator>,
    /// Those that are still to be sent.
    pub(super) announcements: VecDeque<Announcement>,
    pub(super) sent: u64,
    /// Frames that no worker took.
    pub(super) lost: u64,
}

impl Transmitter {
    pub(super) fn new(originators: Vec<Originator>) -> Self {
        Self { originators, announcements: VecDeque::new(), sent: 0, lost: 0 }
    }

    /// Sends a frame as it is. The frames of one `flow` take the same worker, and so stay in order.
    pub(super) fn send(
        &mut self,
        flow: usize,
        interface: InterfaceId,
        slot: PortSlot,
        frame: &[u8],
    ) -> bool {
        let worker = flow.checked_rem(self.originators.len()).unwrap_or_default();
        let by = self.originators.get_mut(worker);
        let sent = by.is_some_and(|by| by.send(interface, slot, frame).is_ok());
        self.count_sent(sent);
        sent
    }

    /// Sends a few of the announcements.
    pub(super) fn announce(&mut self) {
        for _ in 0..ANNOUNCED {
            let Some((fid, member, frame)) = self.announcements.pop_front() else { return };
            let by = self.originators.first_mut();
            let result = by.map(|by| by.inject(fid, member, &frame));
            if matches!(result, Some(Err(OriginateError::Full))) {
                // The worker is behind, as it often is just after a takeover.
                return self.announcements.push_front((fid, member, frame));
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
