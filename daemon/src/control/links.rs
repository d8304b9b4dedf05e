//! Polls the carrier of each interface.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{HostView, InterfaceTable, Link, Tables, TaggedClasses};
use bridge_model::types::InterfaceId;
use fwd_worker::{LinkChange, LinkMonitor, WorkerHandle};
use pmd_config::node::Kind;
use rte_rs::LinkState;

use super::events;
use super::housekeeping::Every;
use crate::drivers::nic_link::LINK_PERIOD;
use crate::state::Shared;
use crate::state::interface::Interface;
use crate::state::interfaces::Interfaces;

/// A worker that is in one system call for longer than this part of a second is called back.
const STUCK_PER_SECOND: u64 = 20;
/// About so many kernel interfaces of access ports are asked in one round: each takes system calls.
const KERNEL_LINKS: usize = 32;

pub(super) struct LinkPoller {
    shared: Arc<Shared>,
    monitor: LinkMonitor,
    /// After how many ticks a worker is stuck.
    stuck: u64,
    every: Every,
    round: usize,
}

impl LinkPoller {
    pub(super) fn new(shared: Arc<Shared>, monitor: LinkMonitor, ticks_per_second: u64) -> Self {
        let stuck = ticks_per_second / STUCK_PER_SECOND;
        Self { shared, monitor, stuck, every: Every::default(), round: 0 }
    }

    /// Whether it is time for a round. If so, calls back the workers that are stuck in a driver.
    pub(super) fn is_due(&mut self, now: Duration, workers: &[WorkerHandle]) -> bool {
        let is_due = self.every.is_due(now, LINK_PERIOD);
        if is_due {
            for worker in workers {
                worker.nudge(self.stuck);
            }
        }
        is_due
    }

    /// One round: brings the links in `view` up to date, and returns those that have changed.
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
                changes.extend(self.look(id, interface, view));
            }
        }
        changes
    }

    /// Looks at one link.
    pub(super) fn look(
        &mut self,
        id: InterfaceId,
        interface: &Interface,
        view: &mut HostView,
    ) -> Option<LinkChange> {
        let change = self.monitor.note(id, interface.look())?;
        self.shared.events.record(events::of_link(interface, change.to, &self.shared.site()));
        if let Some(view) = view.interfaces.get_mut(id.index()) {
            view.link = if change.to == LinkState::Up { Link::Up } else { Link::Down };
        }
        Some(change)
    }

    /// The workers stop sending by a device that is about to be closed.
    pub(super) fn take_down(&mut self, id: InterfaceId) {
        self.monitor.note(id, LinkState::Down);
    }
}
