//! Frees the counter slots of removed ports, trunks and interfaces, so that churn does not exhaust them.

use std::collections::BTreeSet;

use bridge_model::compile::InterfaceTable;
use bridge_model::types::Name;
use fwd::counters::Owner;

use super::Control;

/// As long as this many counter slots are free, removed ports and interfaces keep their counters, in case they are
/// added again.
const RESERVE: usize = 2048;

impl Control {
    /// Frees unused counter slots. Call only when every worker runs the newest tables.
    pub(super) fn free_counters(&mut self) {
        self.free_trunk_counters();
        if self.compiler.slots.spare() >= RESERVE {
            return;
        }
        let site = self.shared.site();
        let ports: BTreeSet<&Name> = site.tables.ports.iter().map(|port| &port.name).collect();
        let lacks_port =
            |one: &&InterfaceTable| one.untagged_port.is_none() || one.tagged_port.is_none();
        let unbound: BTreeSet<&Name> =
            site.tables.interfaces.iter().filter(lacks_port).map(|one| &one.name).collect();
        let learning = self.shared.learning.lock();
        let released = self.compiler.slots.release(|owner, slot| match owner {
            // Keep a removed port's slot until its MACs have been swept, because learned MACs are counted by slot.
            Owner::Port(name) => {
                !ports.contains(name) && learning.learner.learned_by_port(slot) == 0
            }
            Owner::Interface(name) => !unbound.contains(name),
            Owner::Unattributed => false,
        });
        drop(learning);
        if released.is_empty() {
            return;
        }
        self.compiler.forget_checked();
        let raw = self.shared.raw_counts();
        self.shared.past_counts.lock().record(&released, &raw);
        self.shared.baselines.lock().forget(&released);
        self.shared.observed.lock().samples.forget(|sample| released.contains(&sample.port));
    }

    fn free_trunk_counters(&mut self) {
        let site = self.shared.site();
        let slots = &mut self.compiler.slots;
        let released =
            slots.release_trunks(|name| site.tables.ports.iter().all(|port| port.name != *name));
        if released.is_empty() {
            return;
        }
        for (name, block) in released {
            let raw = |vid| self.shared.raw_vid_counts(block, vid);
            self.shared.past_counts.lock().record_trunk(block, raw);
            // A baseline would refer to the counts of the old block if the trunk returned.
            self.shared.baselines.lock().forget(slots.find(&Owner::Port(name)).as_slice());
        }
        self.compiler.forget_checked();
    }
}
