//! Follows what the transit machine has decided with flushes, announcements and conditions.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::compile::Scope;
use bridge_model::topology::{Kind, ObjectRef};
use bridge_model::types::Name;
use failover::{Host, gateway};

use super::Control;
use crate::state::conditions::{Condition, Reason};
use crate::state::events::Cause;

impl Control {
    pub(super) fn follow_transit(&mut self, now: Duration) {
        let Some(rerouted) = self.trunks.lock().transit.news.take() else { return };
        if !rerouted.is_empty() {
            self.reroute(&rerouted);
        }
        self.describe_trunks(now);
    }

    fn reroute(&mut self, gateways: &BTreeSet<Name>) {
        let (site, watch) = (self.shared.site(), self.trunks.lock());
        let (problems, joined): (Vec<_>, _) = {
            let machine = &watch.transit.machine;
            (machine.problems().map(|(of, why)| (of.clone(), why)).collect(), machine.joined())
        };
        drop(watch);
        for name in gateways {
            if let Some((_, why)) = problems.iter().find(|(of, _)| of == name) {
                tracing::warn!(gateway = %name, why, "the pseudowire passes no data");
            } else if joined.contains(name) {
                tracing::info!(gateway = %name, "the pseudowire passes data");
            }
        }
        let scope = |name: &Name| Scope::GatewayBridge { name: name.clone(), vid: None };
        let scopes: Vec<Scope> = gateways.iter().map(scope).collect();
        if let Err(error) = self.flush(&scopes, Cause::TopologyChange) {
            tracing::error!(%error, "cannot flush the MACs behind a pseudowire");
        }
        self.trunk_probes.prober.set_joined(joined);
        let host = Host { topology: &site.topology, view: &self.view };
        self.trunk_probes.configure(self.shared.now(), host);
        let vids = gateways.iter().map(|name| (name.clone(), site.topology.linked_vids(name)));
        self.failover.keeper.handle(gateway::Event::Rerouted(vids.collect()));
    }

    /// Publishes the findings of continuity checks and pseudowires.
    pub(super) fn describe_trunks(&self, now: Duration) {
        let prober = &self.trunk_probes.prober;
        let trunks = prober.problems().into_iter().map(|(trunk, trouble)| {
            let object = ObjectRef::new(Kind::Trunk, trunk).to_string();
            let condition = Condition::new(trouble.reason(), object, trouble.to_string());
            Condition { effect: trouble.effect(), ..condition }
        });
        let (trunks, mut continuity): (Vec<_>, _) = (trunks.collect(), prober.continuity());
        let watch = self.trunks.lock();
        let wires = watch.transit.machine.problems().map(|(gateway, why)| {
            Condition::new(
                Reason::PseudowireDown,
                ObjectRef::new(Kind::GatewayBridge, gateway).to_string(),
                why,
            )
        });
        let conditions = trunks.into_iter().chain(wires).collect();
        watch.transit.machine.add_continuity(now, &mut continuity);
        drop(watch);
        let mut observed = self.shared.observed.lock();
        (observed.trunk_probes, observed.continuity) = (conditions, continuity);
    }
}
