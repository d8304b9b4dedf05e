//! Bounces the link of a LAG member that has failed with carrier, if the switch would take 90 s to notice
//! (redundancy rule 3).

use std::collections::BTreeSet;

use bridge_model::types::{InterfaceId, Name};

use crate::drivers::bounce::Bounces;
use crate::state::Shared;

#[derive(Debug, Default)]
pub(super) struct SilentLagMembers {
    known: BTreeSet<InterfaceId>,
    pub(super) bounces: Bounces,
}

impl SilentLagMembers {
    pub(super) fn tick(&mut self, shared: &Shared) {
        let (now, site, interfaces) = (shared.now(), shared.site(), shared.interfaces.all());
        // The partner of a LAG with fallback is expected to fall silent.
        let can_move = |name: &Name| {
            let lag = site.topology.lags.get(name);
            lag.is_some_and(|lag| lag.members.len() > 1 && !lag.lacp.fallback)
        };
        let mut silent = BTreeSet::new();
        for (name, lag) in &shared.protocols.get().lags {
            let members = lag.members.iter().filter(|member| member.needs_bounce && can_move(name));
            silent.extend(members.map(|member| member.interface));
        }
        for id in silent.difference(&self.known) {
            self.bounces.begin(&interfaces, *id, now, "LACPDUs do not pass both ways");
        }
        self.known = silent;
        self.bounces.end_due(&interfaces, now);
    }
}
