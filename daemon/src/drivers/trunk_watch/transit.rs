//! Connects [`failover::transit::Transit`] to links, and to the workers' transit deadline and pseudowire gates.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::topology::VlanSet;
use bridge_model::types::{InterfaceId, Name, VlanId};
use failover::transit::{Action, Event, Readings, Transit};
use failover::{Timing, Vids};
use fwd::LiveState;
use fwd_worker::Links;

use crate::drivers::bounce::Bounces;
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::trunk_frames::frames_in;
use crate::state::interfaces::Interfaces;
use crate::state::{Shared, SiteView};

#[derive(Debug)]
pub struct TransitDriver {
    pub machine: Transit,
    pub(super) links: Links,
    /// The actions that wait for the next tick.
    pending: Vec<Action>,
    live: Arc<LiveState>,
    bounces: Bounces,
    /// The receive counts of the trunks with a pseudowire, by VLAN, and when to read them again.
    counts: BTreeMap<Name, BTreeMap<VlanId, u64>>,
    counts_due: Duration,
    /// For the control thread: the gateway bridges that were [rerouted](Action::Rerouted), if the machine has acted.
    pub news: Option<BTreeSet<Name>>,
}

impl TransitDriver {
    /// `run` must be random.
    pub fn new(run: u64, links: Links, live: Arc<LiveState>) -> Self {
        let (pending, bounces, counts, counts_due, news) = Default::default();
        Self { machine: Transit::new(run), links, pending, live, bounces, counts, counts_due, news }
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

    /// Supplies the machine with hellos and readings, and performs its actions for pseudowires.
    pub(super) fn tick(&mut self, now: Duration, shared: &Shared, keeper: &LeaseKeeper) {
        let (site, interfaces) = (shared.site(), shared.interfaces.all());
        for (from, hello) in keeper.hellos.take() {
            let wires = site.topology.pseudowires(&site.view.host);
            if wires
                .iter()
                .any(|one| one.label == hello.label && address(&site, one.sibling) == Some(from))
            {
                self.handle(now, &interfaces, Event::Hello(hello));
            }
        }
        let drain = *keeper.drain.lock();
        let readings = Readings {
            has_stalled: self.links.has_transit_stalled(),
            drain,
            elsewhere: self.claimed_elsewhere(keeper),
            active: self.active_vlans(now, shared, &site),
        };
        self.handle(now, &interfaces, Event::Tick(&readings));
        for action in std::mem::take(&mut self.pending) {
            let rerouted = self.news.get_or_insert_default();
            match action {
                Action::Gate(id, gate) => {
                    // The workers' clock is read first, so that a stall here only shortens the deadlines.
                    let (ticks, now) = (rte_rs::ticks(), shared.now());
                    let until = |end: Duration| {
                        end.checked_sub(now).map_or(0, |left| ticks + keeper.ticks(left))
                    };
                    self.live.set_gate(id, until(gate.bpdus), until(gate.data));
                }
                Action::Send(host, hello) => {
                    if let Some(to) = address(&site, &host) {
                        keeper.send_underlay(to, hello.to_bytes());
                    }
                }
                Action::Rerouted(name) => rerouted.extend([name]),
                // `handle` has performed these.
                Action::Watch(..) | Action::Bounce(..) => {}
            }
        }
    }

    fn claimed_elsewhere(&self, keeper: &LeaseKeeper) -> Vids {
        let mut all = Vids::new();
        if self.machine.has_lost_link() {
            for (gateway, vids) in keeper.peer_claims().into_values().flatten() {
                all.entry(gateway).or_default().add(&vids);
            }
        }
        all
    }

    fn active_vlans(
        &mut self,
        now: Duration,
        shared: &Shared,
        site: &SiteView,
    ) -> BTreeMap<Name, VlanSet> {
        let mut active = BTreeMap::new();
        if now < self.counts_due {
            return active;
        }
        self.counts_due = now + Timing::PSEUDOWIRE_HELLO;
        let mut before = std::mem::take(&mut self.counts);
        for (trunk, linked) in self.machine.trunks() {
            let (mut counts, mut vids) = (before.remove(trunk).unwrap_or_default(), linked.clone());
            vids.retain(|vid| {
                let frames = frames_in(shared, site, trunk, [vid].into_iter());
                counts.insert(vid, frames).is_some_and(|earlier| earlier != frames)
            });
            self.counts.insert(trunk.clone(), counts);
            active.insert(trunk.clone(), vids);
        }
        active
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

/// The tunnel address of another host.
fn address(site: &SiteView, host: &Name) -> Option<IpAddr> {
    site.tables.underlay.peers.iter().find(|peer| peer.name == *host).map(|peer| peer.remote)
}
