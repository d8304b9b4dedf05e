//! Relays, through the workers, the frames that this host is responsible for during a switchover.

use std::time::Duration;

use bridge_model::compile::SwitchoverTable;
use bridge_model::types::BridgePortRef;
use failover::gateway::{Event, Gateway};
use failover::switchover::Step;
use fwd::{FrameReport, ProtocolFrame};
use wire::tunnel::Mark;

use super::thread::Thread;

impl Thread {
    /// Configures the relay for new tables, before the workers run them.
    pub(super) fn configure_switchover(&mut self, now: Duration) {
        let tables: Vec<SwitchoverTable> =
            self.facts.switchovers.iter().map(|(table, _)| table.clone()).collect();
        self.relay.set_timing(self.leases.timing());
        self.relay.set_switch(self.leases.with_gateway(Gateway::switch));
        let steps = self.relay.configure(now, (self.facts.image, &tables));
        self.send_relayed(steps);
    }

    /// Exchanges with the other host of a switchover the digests of frames that the old DF did not forward.
    pub(super) fn exchange_digests(&mut self, now: Duration) {
        if !self.relay.is_empty() {
            self.relay.set_switch(self.leases.with_gateway(Gateway::switch));
        }
        self.relay.receive_digests(now, &self.leases.take_digests());
        let left = self.relay.take_digests();
        if !left.is_empty() {
            self.leases.handle(Event::NotForwarded(left));
        }
    }

    /// Processes a frame that a worker reports during a switchover.
    pub(super) fn handle_switchover_frame(
        &mut self,
        now: Duration,
        sight: FrameReport,
        frame: &ProtocolFrame,
    ) {
        // Ignore truncated frames, which cannot be relayed or matched.
        if usize::try_from(frame.len) == Ok(frame.bytes.len()) {
            let steps = self.relay.handle_frame(now, sight, frame.bridge_port, &frame.bytes);
            self.send_relayed(steps);
        }
    }

    pub(super) fn replay(&mut self, now: Duration) {
        if !self.relay.is_empty() {
            let steps = self.relay.tick(now, &self.leases.leased());
            self.send_relayed(steps);
        }
    }

    fn send_relayed(&mut self, steps: Vec<Step>) {
        for step in steps {
            let originator = self.transmitter.originators.first_mut();
            let sent = match &step {
                Step::ToFabric(table, frame) => {
                    let interface =
                        table.interfaces.first().and_then(|first| self.lags.egress(*first));
                    let slot =
                        self.facts.switchovers.iter().find(|(one, _)| one.port == table.port);
                    let slot = slot.map(|(_, slot)| *slot).unwrap_or_default();
                    originator.zip(interface).is_some_and(|(originator, interface)| {
                        originator.send(interface, slot, frame).is_ok()
                    })
                }
                Step::ToBridge(table, frame) => {
                    let mark = Mark::from(table.segment);
                    originator.is_some_and(|originator| {
                        let from = BridgePortRef::new(table.fid, table.bridge_port);
                        originator.relay(from, mark, frame).is_ok()
                    })
                }
            };
            self.transmitter.count_sent(sent);
        }
    }
}
