//! Site validity: a gateway's VLAN links to one bridge, and every member's site meets all
//! constraints at every revision. Members have the same site at the same revision, and a running
//! member's revision never decreases.

use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::replicated::Replicated;

use crate::history::links_of;

#[derive(Debug, Default)]
pub(crate) struct Sites {
    by_revision: BTreeMap<u64, Arc<Replicated>>,
    /// The last revision seen on each running member.
    last: BTreeMap<u64, u64>,
}

impl Sites {
    /// Checks a member's current state.
    pub(crate) fn observe(&mut self, member: u64, state: &Arc<Replicated>) -> Result<(), String> {
        let revision = state.revision.0;
        let last = self.last.insert(member, revision).unwrap_or(0);
        if revision < last {
            return Err(format!("{member} goes back from {last} to {revision}"));
        }
        let Some(known) = self.by_revision.get(&revision) else {
            if let Err(errors) = state.topology.check() {
                return Err(format!("{member} at {revision}: {errors:?}"));
            }
            let links = links_of(state);
            let mut bridges: Vec<_> = links.values().collect();
            bridges.sort();
            bridges.dedup();
            if bridges.len() != links.len() {
                return Err(format!("{member} at {revision}: a bridge has two VIDs: {links:?}"));
            }
            self.by_revision.insert(revision, Arc::clone(state));
            return Ok(());
        };
        if known.topology != state.topology {
            let (one, other) = (links_of(known), links_of(state));
            return Err(format!("{member} at {revision} has {other:?}, another one {one:?}"));
        }
        Ok(())
    }

    /// Clears the last revision seen on a member that has exited, because it may restart with an older state.
    pub(crate) fn record_exit(&mut self, member: u64) {
        self.last.remove(&member);
    }
}
