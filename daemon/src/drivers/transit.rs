//! Connects [`failover::transit::Transit`] to links, and to the workers' transit deadline and pseudowire gates.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::InterfaceId;
use failover::transit::{Action, Event, Transit};
use fwd::LiveState;
use fwd_worker::Links;

use super::bounce::Bounces;
use crate::state::interfaces::Interfaces;

#[derive(Debug)]
pub struct TransitDriver {
    pub machine: Transit,
    pub links: Links,
    /// The actions that wait for the control thread's next tick.
    pub pending: Vec<Action>,
    pub live: Arc<LiveState>,
    bounces: Bounces,
}

impl TransitDriver {
    /// `run` must be random.
    pub fn new(run: u64, links: Links, live: Arc<LiveState>) -> Self {
        Self {
            machine: Transit::new(run),
            links,
            pending: Vec::new(),
            live,
            bounces: Bounces::default(),
        }
    }

    /// Passes an event to the machine. Links go down and gates close at once, before any new tables run.
    pub fn handle(&mut self, now: Duration, interfaces: &Interfaces, event: Event<'_>) {
        for action in self.machine.handle(now, event) {
            match action {
                Action::Watch(id, is_watched) => self.links.set_transit(id, is_watched),
                Action::Bounce(id, why) => self.bounces.begin(interfaces, id, now, why),
                Action::Gate(id, gate) if gate.bpdus.is_zero() => self.live.set_gate(id, 0, 0),
                other => self.pending.push(other),
            }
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
