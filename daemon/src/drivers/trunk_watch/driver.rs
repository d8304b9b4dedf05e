//! Performs the actions of [`Trunks`] on links, on the workers' transit deadline and on their pseudowire gates.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::InterfaceId;
use failover::transit::Gate;
use failover::trunks::{Action, Event, Packet, Trunks};
use fwd::LiveState;
use fwd_worker::Links;

use crate::drivers::bounce::Bounces;
use crate::drivers::failover::LeaseKeeper;
use crate::state::Shared;
use crate::state::interfaces::Interfaces;

/// The part of the trunk watch that exists before the workers start, so that no transit runs without its bounce.
#[derive(Debug)]
pub struct TrunkDriver {
    pub machine: Trunks,
    pub(super) links: Links,
    pub(super) live: Arc<LiveState>,
    bounces: Bounces,
    /// The gates that wait for [`Self::store_gates`].
    gates: BTreeMap<InterfaceId, Gate>,
    pub(super) outbox: Vec<Packet>,
}

impl TrunkDriver {
    pub fn new(machine: Trunks, links: Links, live: Arc<LiveState>) -> Self {
        let (bounces, gates, outbox) = Default::default();
        Self { machine, links, live, bounces, gates, outbox }
    }

    /// Passes an event to the machine. Links go down at once, before any new tables run.
    pub fn handle(&mut self, now: Duration, interfaces: &Interfaces, event: Event<'_>) {
        for action in self.machine.handle(now, event) {
            match action {
                Action::Watch(id, is_watched) => self.links.set_transit(id, is_watched),
                Action::Bounce(id, why) => self.bounces.begin(interfaces, id, now, why),
                Action::BounceIfQuick(id, why) => {
                    self.bounces.begin_if_quick(interfaces, id, now, why);
                }
                Action::Gate(id, gate) => self.gates.extend([(id, gate)]),
                Action::Send(packet) => self.outbox.push(packet),
            }
        }
    }

    pub(super) fn store_gates(&mut self, shared: &Shared, keeper: &LeaseKeeper) {
        for (id, gate) in std::mem::take(&mut self.gates) {
            // The workers' clock is read first, so that a stall here only shortens the deadlines.
            let (ticks, now) = (rte_rs::ticks(), shared.now());
            let until =
                |end: Duration| end.checked_sub(now).map_or(0, |left| ticks + keeper.ticks(left));
            self.live.set_gate(id, until(gate.bpdus), until(gate.data));
        }
    }

    /// Drops the transit state of an interface whose device has changed, so that its link is bounced again when it
    /// rejoins.
    pub fn forget(&mut self, id: InterfaceId) {
        self.handle(Duration::ZERO, &Interfaces::default(), Event::Replaced(id));
        self.bounces.forget(id);
    }

    /// Brings up the links that have been down long enough. Call only when every worker runs the new site.
    pub fn open(&mut self, interfaces: &Interfaces, now: Duration) {
        self.bounces.end_due(interfaces, now);
        if self.bounces.is_empty() && self.machine.is_resuming() {
            self.links.resume_transit();
            self.handle(now, interfaces, Event::Resumed);
        }
    }
}
