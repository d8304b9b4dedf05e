//! Follows the trunk watch with new tables, flushes and announcements.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::Scope;
use failover::gateway::Event;
use failover::probing::Withdrawn;
use failover::trunks::Change;

use super::Control;
use crate::state::events::Cause;

impl Control {
    pub(super) fn follow_trunks(&mut self, now: Duration) {
        let change = self.trunks.lock().driver.machine.take_change();
        let Some(Change { withdrawn, flushes, rerouted }) = change else { return };
        if let Some(withdrawn) = withdrawn {
            self.withdraw(withdrawn);
        }
        if !flushes.is_empty() {
            self.log_pseudowires(now, &flushes);
            if let Err(error) = self.flush(&flushes, Cause::TopologyChange) {
                tracing::error!(%error, "cannot flush the MACs behind the transit trunks");
            }
        }
        self.failover.keeper.handle(Event::Rerouted(rerouted));
    }

    fn withdraw(&mut self, Withdrawn { trunks, vids }: Withdrawn) {
        for trunk in trunks.difference(&self.view.withdrawn_trunks) {
            tracing::error!(%trunk, "the switch port passes no frames: the trunk is withdrawn");
        }
        for trunk in self.view.withdrawn_trunks.difference(&trunks) {
            tracing::info!(%trunk, "the trunk is no longer withdrawn");
        }
        (self.view.withdrawn_trunks, self.view.withdrawn_vids) = (trunks, vids);
        self.notify_links();
        self.republish(&[]);
    }

    fn log_pseudowires(&self, now: Duration, flushes: &[Scope]) {
        let (site, watch) = (self.shared.site(), self.trunks.lock());
        let problems: BTreeMap<_, _> = watch.driver.machine.pseudowire_problems(now).collect();
        for wire in site.topology.pseudowires(&site.view.host) {
            let gateway = &wire.gateway.name;
            if !flushes.contains(&Scope::GatewayBridge { name: gateway.clone(), vid: None }) {
                continue;
            }
            if let Some(why) = problems.get(gateway) {
                tracing::warn!(%gateway, why, "the pseudowire passes no data");
            } else {
                tracing::info!(%gateway, "the pseudowire passes data");
            }
        }
    }
}
