//! One recent frame for each port and drop reason, to explain drops by example.

use std::collections::HashMap;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use fwd::DropSample;
use fwd::counters::PortSlot;

use super::senders::Senders;
use super::tunnel_packet::Stray;

/// The newest sample for each port and drop reason, with its time.
#[derive(Debug, Default)]
pub struct Samples {
    kept: HashMap<(PortSlot, DropReason), (Duration, DropSample)>,
    /// The senders of the tunnel packets among the samples.
    pub senders: Senders,
}

impl Samples {
    /// Stores `sample`, taken at `time`, unless a newer one is stored.
    ///
    /// Memory is bounded by the number of port slots times the number of reasons.
    pub fn keep(&mut self, time: Duration, sample: DropSample) {
        if let Some(packet) = Stray::of_sample(&sample) {
            self.senders.record(time, sample.reason, packet);
        }
        let kind = (sample.port, sample.reason);
        match self.kept.get(&kind) {
            Some((newest, _)) if *newest > time => {}
            _ => {
                self.kept.insert(kind, (time, sample));
            }
        }
    }

    /// Forgets the samples for which `is_outdated` holds.
    pub fn forget(&mut self, is_outdated: impl Fn(&DropSample) -> bool) {
        self.kept.retain(|_, (_, sample)| !is_outdated(sample));
    }

    /// Returns the sample of one port and reason, with its time.
    pub fn get(&self, port: PortSlot, reason: DropReason) -> Option<&(Duration, DropSample)> {
        self.kept.get(&(port, reason))
    }
}

#[cfg(test)]
mod tests {
    use bridge_model::types::InterfaceId;

    use super::*;

    fn sample(len: u32) -> DropSample {
        DropSample {
            reason: DropReason::VlanUnknown,
            port: PortSlot::UNATTRIBUTED,
            interface: InterfaceId(0),
            len,
            ticks: 0,
            head: arrayvec::ArrayVec::new(),
        }
    }

    #[test]
    fn newest_drop_sample_is_kept_regardless_of_arrival_order() {
        let at = Duration::from_secs;
        let mut samples = Samples::default();
        for (time, len) in [(1, 60), (3, 64), (2, 61)] {
            samples.keep(at(time), sample(len));
        }

        let (time, kept) = samples.get(PortSlot::UNATTRIBUTED, DropReason::VlanUnknown).unwrap();
        assert_eq!((*time, kept.len), (at(3), 64));
    }
}
