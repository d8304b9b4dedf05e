//! Sends on, by the workers, what belongs to this host of VLANs that pass.

use std::time::Duration;

use bridge_model::compile::PassingTable;
use failover::gateway::{Event, Gateway};
use failover::switchover::Step;
use fwd::{ProtocolFrame, Sight};
use wire::tunnel::Mark;

use super::thread::Thread;

impl Thread {
    /// Follows the tables, which workers do not run yet.
    pub(super) fn configure_passing(&mut self, now: Duration) {
        let tables: Vec<PassingTable> =
            self.facts.passing.iter().map(|(table, _)| table.clone()).collect();
        self.relay.set_timing(self.leases.timing());
        self.relay.set_switch(self.leases.ask(Gateway::switch));
        let steps = self.relay.configure(now, (self.facts.image, &tables));
        self.carry(steps);
    }

    /// Tells the hosts that VLANs pass to what is theirs to carry, and hears it from others.
    pub(super) fn hand_over(&mut self, now: Duration) {
        if !self.relay.is_empty() {
            self.relay.set_switch(self.leases.ask(Gateway::switch));
        }
        self.relay.hear(now, &self.leases.take_digests());
        let left = self.relay.take_left();
        if !left.is_empty() {
            self.leases.handle(Event::NotForwarded(left));
        }
    }

    /// A worker tells of a frame.
    pub(super) fn take_passing(&mut self, now: Duration, sight: Sight, frame: &ProtocolFrame) {
        // One that is cut off would be another frame.
        if usize::try_from(frame.octets) == Ok(frame.bytes.len()) {
            let steps = self.relay.take(now, sight, frame.place, &frame.bytes);
            self.carry(steps);
        }
    }

    pub(super) fn replay(&mut self, now: Duration) {
        if !self.relay.is_empty() {
            let steps = self.relay.tick(now, &self.leases.leased());
            self.carry(steps);
        }
    }

    fn carry(&mut self, steps: Vec<Step>) {
        for step in steps {
            let by = self.transmitter.originators.first_mut();
            let sent = match &step {
                Step::ToFabric(table, frame) => {
                    let way = table.interfaces.first().and_then(|first| self.lags.way(*first));
                    let slot = self.facts.passing.iter().find(|(one, _)| one.port == table.port);
                    let slot = slot.map(|(_, slot)| *slot).unwrap_or_default();
                    by.zip(way).is_some_and(|(by, way)| by.send(way, slot, frame).is_ok())
                }
                Step::ToBridge(table, frame) => {
                    let mark = Mark::from(table.segment);
                    by.is_some_and(|by| by.relay((table.fid, table.member), mark, frame).is_ok())
                }
            };
            self.transmitter.count_sent(sent);
        }
    }
}
