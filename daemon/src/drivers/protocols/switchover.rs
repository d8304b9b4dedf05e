//! Relays, through the workers, the frames that this host is responsible for during a switchover.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::SwitchoverTable;
use bridge_model::types::BridgePortRef;
use failover::gateway::{Event, Gateway};
use failover::switchover::Step;
use fwd::{FrameReport, ProtocolFrame, ReplayTarget};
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
        if self.relay.is_empty() {
            return;
        }
        // Read the deadlines before the leases: once a lease is lost, new tables can lift its trunk's deadline.
        let tables = self.facts.switchovers.iter().map(|(table, _)| table);
        let ends: BTreeMap<_, _> =
            tables.map(|table| (table.port, self.lease_end(table))).collect();
        for step in self.relay.tick(now, &self.leases.leased()) {
            let (Step::ToFabric(table, _) | Step::ToBridge(table, _)) = &step;
            let until = ends.get(&table.port).copied().unwrap_or_default();
            self.send_step(&step, Some(until));
        }
    }

    /// The tick until which the workers forward BUM on the trunk of `table`.
    fn lease_end(&self, table: &SwitchoverTable) -> u64 {
        let end = |one| self.lags.floods_until(one).unwrap_or(u64::MAX).min(self.live.lease(one));
        table.interfaces.first().copied().map_or(0, end)
    }

    /// Sends frames of which no other host has a copy, so that they need no lease.
    fn send_relayed(&mut self, steps: Vec<Step>) {
        for step in steps {
            self.send_step(&step, None);
        }
    }

    fn send_step(&mut self, step: &Step, until: Option<u64>) {
        let (Step::ToFabric(_, frame) | Step::ToBridge(_, frame)) = step;
        let route = self.target(step).zip(self.transmitter.originators.first_mut());
        let sent = route.map(|(to, originator)| match (to, until) {
            (_, Some(until)) => originator.replay(to, until, frame),
            (ReplayTarget::Trunk(interface, slot), None) => originator.send(interface, slot, frame),
            (ReplayTarget::Bridge(from, mark), None) => originator.relay(from, mark, frame),
        });
        self.transmitter.count_sent(sent == Some(Ok(())));
    }

    fn target(&self, step: &Step) -> Option<ReplayTarget> {
        Some(match step {
            Step::ToFabric(table, _) => {
                let interface = self.lags.egress(*table.interfaces.first()?)?;
                let slot = self.facts.switchovers.iter().find(|(one, _)| one.port == table.port);
                ReplayTarget::Trunk(interface, slot.map_or_default(|(_, slot)| *slot))
            }
            Step::ToBridge(table, _) => {
                let from = BridgePortRef::new(table.fid, table.bridge_port);
                ReplayTarget::Bridge(from, Mark::from(table.segment))
            }
        })
    }
}
