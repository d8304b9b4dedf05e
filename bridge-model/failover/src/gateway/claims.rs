//! Connects the [claims](crate::claims) to the leases and the tables.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::types::Name;

use super::{Action, Gateway};
use crate::Vids;
use crate::claims::{Claims, Facts, Received, Source};

impl Gateway {
    /// The claims of this host, and what it has heard of others.
    pub const fn claims(&self) -> &Claims {
        &self.claims
    }

    /// By host, the VIDs that other gateways announce as forwarded.
    pub fn peer_claims(&self, now: Duration) -> BTreeMap<Name, Vids> {
        self.claims.of_peers(now)
    }

    pub(super) fn turn_claims(&mut self, now: Duration, received: &[(Source, Received)]) {
        if !received.is_empty() || self.claims.due().is_some_and(|due| due <= now) {
            let outgoing = self.claims.turn(now, &self.facts(now), received);
            if self.needs_claim_deadline() {
                self.set_deadlines();
            }
            self.actions.extend(outgoing.into_iter().map(|one| Action::SendClaim(Box::new(one))));
        }
        if self.claims.take_news() {
            self.has_news = true;
            self.actions.push(Action::Wake);
        }
    }

    fn facts(&self, now: Duration) -> Facts {
        // A host that dies falls silent in heartbeats well before it does in claims.
        let recent = self.claims.timing().claim_hold() / 2;
        let age = now.saturating_sub(self.overview_at);
        let members = self.overview.view.iter();
        let heard = members.filter(|(_, view)| view.silence + age < recent && !view.flags.draining);
        Facts {
            leased: self.standby.has_leases().then(|| self.leased(now)),
            has_lease: self.has_arbiters() && self.overview.lease.is_some() && age < recent,
            unusable: self.uplink.unusable.clone(),
            heartbeating: heard.filter_map(|(member, _)| self.hosts.get(member)).cloned().collect(),
        }
    }
}
