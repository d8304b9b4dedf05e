//! Polls the carrier of each interface.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{HostView, InterfaceTable, Link, Tables, TaggedClasses};
use bridge_model::types::InterfaceId;
use fwd_worker::{LinkChange, LinkMonitor, WorkerHandle};
use pmd_config::node::Kind;
use rte_rs::LinkState;

use super::events;
use super::housekeeping::Periodic;
use crate::drivers::nic_link::LINK_PERIOD;
use crate::state::Shared;
use crate::state::interface::Interface;
use crate::state::interfaces::Interfaces;

/// A worker that stays in one system call for more than `1 / STUCK_PER_SECOND` seconds is interrupted.
const STUCK_PER_SECOND: u64 = 20;
/// Approximate number of non-trunk kernel interfaces whose carrier is polled per round. Limited because each poll costs
/// system calls.
const KERNEL_LINKS: usize = 32;

pub(super) struct LinkPoller {
    shared: Arc<Shared>,
    monitor: LinkMonitor,
    /// Ticks after which a worker counts as stuck.
    stuck: u64,
    every: Periodic,
    round: usize,
}

impl LinkPoller {
    pub(super) fn new(shared: Arc<Shared>, monitor: LinkMonitor, ticks_per_second: u64) -> Self {
        let stuck = ticks_per_second / STUCK_PER_SECOND;
        Self { shared, monitor, stuck, every: Periodic::default(), round: 0 }
    }

    /// Whether a polling round is due. If so, also interrupts workers that are stuck in a driver.
    pub(super) fn is_due(&mut self, now: Duration, workers: &[WorkerHandle]) -> bool {
        let is_due = self.every.is_due(now, LINK_PERIOD);
        if is_due {
            for worker in workers {
                worker.interrupt_if_stuck(self.stuck);
            }
        }
        is_due
    }

    /// Runs one polling round: updates the links in `view` and returns those that changed.
    pub(super) fn poll(
        &mut self,
        interfaces: &Interfaces,
        tables: &Tables,
        view: &mut HostView,
    ) -> Vec<LinkChange> {
        let can_wait = |id: InterfaceId, interface: &Interface| {
            let is_trunk =
                |table: &InterfaceTable| matches!(table.tagged, TaggedClasses::Trunk { .. });
            matches!(interface.config.kind, Kind::AfPacket { .. } | Kind::AfXdp { .. })
                && !tables.interfaces.get(id.index()).is_some_and(is_trunk)
        };
        let waiting = interfaces.iter().filter(|(id, interface)| can_wait(*id, interface)).count();
        let rounds = waiting.div_ceil(KERNEL_LINKS).max(1);
        self.round = (self.round + 1) % rounds;
        let mut changes = Vec::new();
        for (id, interface) in interfaces.iter().filter(|(_, interface)| interface.is_present()) {
            if id.index() % rounds == self.round || !can_wait(id, interface) {
                changes.extend(self.poll_link(id, interface, view));
            }
        }
        changes
    }

    /// Polls one link, and records any change in `view` and the event log.
    pub(super) fn poll_link(
        &mut self,
        id: InterfaceId,
        interface: &Interface,
        view: &mut HostView,
    ) -> Option<LinkChange> {
        self.record(id, interface, interface.poll_link(), view)
    }

    pub(super) fn record(
        &mut self,
        id: InterfaceId,
        interface: &Interface,
        state: LinkState,
        view: &mut HostView,
    ) -> Option<LinkChange> {
        let change = self.monitor.record(id, state)?;
        self.shared.events.record(events::link_event(interface, change.to, &self.shared.site()));
        if let Some(view) = view.interfaces.get_mut(id.index()) {
            view.link = if change.to == LinkState::Up { Link::Up } else { Link::Down };
        }
        Some(change)
    }

    /// Marks a link down, so that workers stop sending on a device that is about to be closed.
    pub(super) fn take_down(&mut self, id: InterfaceId) {
        self.monitor.record(id, LinkState::Down);
    }
}
