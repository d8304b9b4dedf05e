//! Corrects the MACs that a standby trunk has heard in the gap before a takeover.

use std::time::Duration;

use bridge_model::types::{BridgePortId, Fid, IndividualMac};

use super::{LearnCause, Learner, PollOutcome, Step};
use crate::mac::LearnEvent;

impl Learner {
    /// Learns a MAC that a standby trunk has heard on the bridge port of its segment, which may still lead into a
    /// tunnel. Returns false if the MAC cannot be there.
    pub fn learn_from_standby(
        &mut self,
        fid: Fid,
        mac: IndividualMac,
        segment: BridgePortId,
        now: Duration,
    ) -> bool {
        let Some(image) = self.image.clone() else { return false };
        let event =
            LearnEvent { mac: mac.get().to_u64(), fid, bridge_port: segment, moved_from: None };
        if image.policy(image.fid(fid).bridge_ports, segment).learns() {
            self.apply_event(&image, &event, LearnCause::Frame, now, &mut PollOutcome::default());
        }
        let is_learned = self.get(fid, mac).is_some_and(|entry| entry.bridge_port == segment);
        if is_learned {
            self.announced.remove(fid, event.mac);
            self.journal.record(fid, event.mac, Some(segment));
        }
        is_learned
    }

    /// Like [`forget`](Self::forget), but the history records a correction.
    pub fn forget_moved(&mut self, fid: Fid, mac: IndividualMac) {
        self.remove_learned(fid, mac, Step::Corrected);
    }
}
