//! Whether a host that reaches nobody by its underlay is cut off, or the last one.

use std::collections::BTreeSet;

use bridge_model::compile::Link;
use bridge_model::replicated::NodeId;
use bridge_model::right::{Line, Rights, Table, Term};
use bridge_model::types::Name;
use cluster::leases::Overview;

use super::{Keeper, State};

impl Keeper {
    /// Whether the fabric is better left to the other gateways, now that this host reaches none of these
    /// `peers`; `is_dark`: no link to them has carrier.
    pub fn is_isolated<'a>(&self, peers: impl Iterator<Item = &'a Name>, is_dark: bool) -> bool {
        // Without a cluster nothing is known of others.
        let Some(thread) = self.thread.get() else { return true };
        // First: the lease thread needs the state.
        let overview = thread.overview();
        self.state.lock().is_isolated(&self.host, &overview, (peers, is_dark))
    }

    /// What has come of that, for [`tell_unusable`](Self::tell_unusable).
    pub fn set_uplink(&self, uplink: Link) {
        self.state.lock().uplink = uplink;
    }
}

impl State {
    fn is_isolated<'a>(
        &self,
        host: &Name,
        overview: &Overview,
        (mut peers, is_dark): (impl Iterator<Item = &'a Name>, bool),
    ) -> bool {
        let rights = self.rights.as_deref().map(Rights::term);
        if rights.is_some_and(Term::is_guarded) && overview.lease.is_none() {
            // It does not hear the guards, either.
            return true;
        }
        let tables = rights.into_iter().flat_map(|term| term.segments.values());
        let holders = tables.flat_map(Table::lines).flat_map(|line| Line::holders(*line));
        let mut gateways: BTreeSet<NodeId> = holders.collect();
        if rights.is_none() {
            gateways.extend(overview.view.keys());
        }
        let me = self.member(host);
        gateways.retain(|gateway| Some(*gateway) != me);
        let is_alive =
            |gateway: &NodeId| overview.view.get(gateway).is_some_and(|one| one.is_alive);
        let is_gateway = |peer: &Name| self.member(peer).is_some_and(|id| gateways.contains(&id));
        // Of gateways alone that do not reach each other, each is as cut off as the others: all go on.
        gateways.iter().any(is_alive) && (is_dark || peers.any(|peer| !is_gateway(peer)))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use bridge_model::right::{Epoch, Flags, GuardSet, Incarnation, PeerView};
    use bridge_model::types::VlanId;

    use super::*;

    fn name(name: &str) -> Name {
        name.parse().unwrap()
    }

    /// How `a` sees it, with `b` for the same VLAN and a witness.
    fn is_isolated(b_lives: bool, hears_guards: bool, peers: &[&str], is_dark: bool) -> bool {
        let line = Line { designated: NodeId(1), backup: Some(NodeId(2)) };
        let table = Table::new([(VlanId::new(10).unwrap(), line)]).unwrap();
        let guards = GuardSet::new([1, 2, 3].map(NodeId)).unwrap();
        let segments = [(name("gw"), table)].into();
        let term = Term { epoch: Epoch(1), guards, segments, ..Term::default() };
        let state = State {
            hosts: [(1, "a"), (2, "b"), (3, "w")].map(|(id, host)| (NodeId(id), name(host))).into(),
            rights: Some(Arc::new(Rights::new(term, None))),
            ..State::default()
        };
        let seen = |is_alive| PeerView {
            incarnation: Incarnation(1),
            silence: Duration::ZERO,
            is_steady: is_alive,
            is_alive,
            claimed: Epoch(1),
            flags: Flags::default(),
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
        };
        let view = [(1, true), (2, b_lives), (3, true)];
        let overview = Overview {
            view: view.map(|(id, lives)| (NodeId(id), seen(lives))).into(),
            lease: hears_guards.then_some(Duration::from_millis(20)),
            ..Overview::default()
        };
        let peers: Vec<Name> = peers.iter().map(|peer| name(peer)).collect();
        state.is_isolated(&name("a"), &overview, (peers.iter(), is_dark))
    }

    #[test]
    fn the_last_gateway_goes_on_and_one_that_is_cut_off_from_others_that_live_does_not() {
        for is_dark in [false, true] {
            assert!(!is_isolated(false, true, &["b"], is_dark), "b is dead");
            assert!(!is_isolated(false, true, &["b", "c"], is_dark), "b is dead, and c too");
            assert!(is_isolated(true, true, &["b", "c"], is_dark), "b may still reach c");
            assert!(is_isolated(false, false, &["b"], is_dark), "it hears nobody at all");
        }
        assert!(!is_isolated(true, true, &["b"], false), "b has lost a as well");
        assert!(is_isolated(true, true, &["b"], true), "the cable of a is out");
    }
}
