//! How long a gate was nobody's: from the last sign of the host before until workers forward by it.

use bridge_model::compile::Leases;
use bridge_model::replicated::WallTime;
use bridge_model::topology::Topology;

use super::{Keeper, duration};
use crate::convergence::Takeover;

impl Keeper {
    /// What workers forward now in the place of other hosts, at this time by the wall.
    pub(super) fn taken_over(
        &self,
        leases: &Leases,
        topology: &Topology,
        at: WallTime,
    ) -> Vec<Takeover> {
        let (epoch, now) = (leases.rights.epoch(), rte_rs::ticks());
        let mut state = self.state.lock();
        state.successions.retain(|(of, _), _| *of >= epoch);
        let (successions, names) = (state.successions.clone(), state.ever.clone());
        // The lease thread must not wait for what follows.
        drop(state);
        let mut takeovers = Vec::new();
        if successions.is_empty() {
            return takeovers;
        }
        for (gateway, open) in &leases.open {
            let linked = topology.linked_vids(gateway).intersection(open);
            let gates = leases.rights.gates_of(gateway);
            let gates = gates.map(|(gate, _, vids)| (gate, vids.intersection(&linked)));
            for (gate, vids) in gates.filter(|(_, vids)| !vids.is_empty()) {
                let Some((succession, since)) = successions.get(&(epoch, gate)) else { continue };
                self.state.lock().successions.remove(&(epoch, gate));
                let Some(from) = names.get(&succession.from).cloned() else { continue };
                let gap = duration(now.saturating_sub(*since), self.ticks_per_second);
                let gateway = gateway.clone();
                let had_failed = succession.had_failed;
                let outcome = None;
                takeovers.push(Takeover { gateway, vids, from, had_failed, gap, at, outcome });
            }
        }
        takeovers
    }
}
