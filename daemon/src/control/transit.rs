//! Supplies the transit machine with hellos and readings, and performs its actions for pseudowires.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::Scope;
use bridge_model::topology::{Kind, ObjectRef, VlanSet};
use bridge_model::types::{Name, VlanId};
use failover::gateway::{self, Host};
use failover::transit::{Action, Event, Readings};
use failover::{Timing, Vids};

use super::Control;
use super::housekeeping::Periodic;
use crate::state::SiteView;
use crate::state::conditions::{Condition, Reason};
use crate::state::events::Cause;

/// The receive counts of the trunks with a pseudowire, by VLAN, as last read.
#[derive(Default)]
pub(super) struct TrunkCounts {
    every: Periodic,
    frames: BTreeMap<Name, BTreeMap<VlanId, u64>>,
}

impl Control {
    /// `now` must be no later than the last poll for BPDUs, or a slow compile would look like their absence.
    pub(super) fn follow_transit(&mut self, now: Duration) {
        let (site, interfaces) = (self.shared.site(), self.shared.interfaces.all());
        for (from, hello) in self.failover.keeper.hellos.take() {
            let wires = site.topology.pseudowires(&site.view.host);
            if wires
                .iter()
                .any(|one| one.label == hello.label && address(&site, one.sibling) == Some(from))
            {
                self.transit.handle(now, &interfaces, Event::Hello(hello));
            }
        }
        for trunk in self.trunk_probes.take_claims(now, &self.failover.keeper) {
            self.transit.handle(now, &interfaces, Event::Claim(&trunk));
        }
        let is_due = self.trunk_counts.every.is_due(now, Timing::PSEUDOWIRE_HELLO);
        let drain = *self.failover.keeper.drain.lock();
        let readings = Readings {
            has_stalled: self.transit.links.has_transit_stalled(),
            drain,
            elsewhere: self.claimed_elsewhere(),
            active: if is_due { self.active_vlans(&site) } else { BTreeMap::new() },
        };
        self.transit.handle(now, &interfaces, Event::Tick(&readings));
        let actions = std::mem::take(&mut self.transit.pending);
        if !actions.is_empty() {
            self.perform_transit(&site, actions);
            self.describe_trunks(now);
        }
    }

    fn claimed_elsewhere(&self) -> Vids {
        let mut all = Vids::new();
        if self.transit.machine.has_lost_link() {
            for (gateway, vids) in self.failover.keeper.peer_claims().into_values().flatten() {
                all.entry(gateway).or_default().add(&vids);
            }
        }
        all
    }

    fn active_vlans(&mut self, site: &SiteView) -> BTreeMap<Name, VlanSet> {
        let (mut before, mut active) =
            (std::mem::take(&mut self.trunk_counts.frames), BTreeMap::new());
        for (trunk, linked) in self.transit.machine.trunks() {
            let (mut counts, mut vids) = (before.remove(trunk).unwrap_or_default(), linked.clone());
            vids.retain(|vid| {
                let frames = self.trunk_probes.frames_in(site, trunk, [vid].into_iter());
                counts.insert(vid, frames).is_some_and(|earlier| earlier != frames)
            });
            self.trunk_counts.frames.insert(trunk.clone(), counts);
            active.insert(trunk.clone(), vids);
        }
        active
    }

    fn perform_transit(&mut self, site: &SiteView, actions: Vec<Action>) {
        let (keeper, mut flushes, mut rerouted) = (&self.failover.keeper, Vec::new(), Vids::new());
        for action in actions {
            match action {
                Action::Gate(id, gate) => {
                    // The workers' clock is read first, so that a stall here only shortens the deadlines.
                    let (ticks, now) = (rte_rs::ticks(), self.shared.now());
                    let until = |end: Duration| {
                        end.checked_sub(now).map_or(0, |left| ticks + keeper.ticks(left))
                    };
                    self.transit.live.set_gate(id, until(gate.bpdus), until(gate.data));
                }
                Action::Send(host, hello) => {
                    if let Some(to) = address(site, &host) {
                        keeper.send_underlay(to, hello.to_bytes());
                    }
                }
                Action::Rerouted(name) => {
                    if let Some((_, why)) =
                        self.transit.machine.problems().find(|(of, _)| **of == name)
                    {
                        tracing::warn!(gateway = %name, why, "the pseudowire passes no data");
                    } else if self.transit.machine.joined().contains(&name) {
                        tracing::info!(gateway = %name, "the pseudowire passes data");
                    }
                    rerouted.insert(name.clone(), site.topology.linked_vids(&name));
                    flushes.push(Scope::GatewayBridge { name, vid: None });
                }
                // The driver has performed these.
                Action::Watch(..) | Action::Bounce(..) => {}
            }
        }
        if !flushes.is_empty()
            && let Err(error) = self.flush(&flushes, Cause::TopologyChange)
        {
            tracing::error!(%error, "cannot flush the MACs behind a pseudowire");
        }
        if !rerouted.is_empty() {
            self.trunk_probes.prober.set_joined(self.transit.machine.joined());
            self.trunk_probes
                .configure(self.shared.now(), Host { topology: &site.topology, view: &self.view });
            self.execute(self.failover.keeper.handle(gateway::Event::Rerouted(rerouted)));
        }
    }

    /// Publishes the findings of continuity checks and pseudowires.
    pub(super) fn describe_trunks(&self, now: Duration) {
        let (prober, transit) = (&self.trunk_probes.prober, &self.transit.machine);
        let trunks = prober.problems().into_iter().map(|(trunk, trouble)| {
            let object = ObjectRef::new(Kind::Trunk, trunk).to_string();
            let condition = Condition::new(trouble.reason(), object, trouble.to_string());
            Condition { effect: trouble.effect(), ..condition }
        });
        let wires = transit.problems().map(|(gateway, why)| {
            Condition::new(
                Reason::PseudowireDown,
                ObjectRef::new(Kind::GatewayBridge, gateway).to_string(),
                why,
            )
        });
        let (conditions, mut continuity) = (trunks.chain(wires).collect(), prober.continuity());
        transit.add_continuity(now, &mut continuity);
        let mut observed = self.shared.observed.lock();
        (observed.trunk_probes, observed.continuity) = (conditions, continuity);
    }
}

/// The tunnel address of another host.
fn address(site: &SiteView, host: &Name) -> Option<IpAddr> {
    site.tables.underlay.peers.iter().find(|peer| peer.name == *host).map(|peer| peer.remote)
}
