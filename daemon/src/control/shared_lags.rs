//! MLAG state exchange: sends this host's LAG state to the other hosts, and passes theirs to the LACP state machines.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::lacp::{RemoteLagState, SharedLag};
use bridge_model::types::Name;

use crate::drivers::failover::LeaseKeeper;
use crate::drivers::protocols::ProtocolHandle;
use crate::state::Shared;

/// The state last sent to the other hosts and to the LACP state machines.
#[derive(Debug, Default)]
pub(super) struct SharedLags {
    own: BTreeMap<Name, SharedLag>,
    elsewhere: BTreeMap<Name, RemoteLagState>,
    /// For each LAG, the time since which most other hosts have had a different LACP partner.
    mismatch_since: BTreeMap<Name, Duration>,
}

impl SharedLags {
    /// Ignores a partner mismatch until it has lasted for `timeout`, if it would take links of this host out of use.
    /// A pair of switches that changes its identity does not do so on all links at once.
    fn debounce_mismatch(
        &mut self,
        now: Duration,
        timeout: Duration,
        own: &BTreeMap<Name, SharedLag>,
        elsewhere: &mut BTreeMap<Name, RemoteLagState>,
    ) {
        let has_mismatch =
            |name: &Name| elsewhere.get(name).is_some_and(|other| other.has_other_partner);
        self.mismatch_since.retain(|name, _| has_mismatch(name));
        for (name, other) in elsewhere.iter_mut().filter(|(_, other)| other.has_other_partner) {
            let since = *self.mismatch_since.entry(name.clone()).or_insert(now);
            let is_out = own.get(name).is_some_and(|own| own.links == 0);
            other.has_other_partner = is_out || now.saturating_sub(since) >= timeout;
        }
    }

    /// Exchanges the state of the shared LAGs.
    pub(super) fn exchange(
        &mut self,
        now: Duration,
        state: &Shared,
        leases: &LeaseKeeper,
        protocol: &ProtocolHandle,
    ) {
        let site = state.site();
        let shared = site.tables.lags.iter().filter(|lag| lag.is_shared).map(|lag| &lag.name);
        let shared: Vec<&Name> = shared.collect();
        if shared.is_empty() && self.own.is_empty() {
            return;
        }
        let view = state.protocols.get();
        let own = view.lags.iter().filter(|(name, _)| shared.contains(&name));
        let own = own.filter_map(|(name, lag)| Some((name.clone(), lag.shared(name)?)));
        let own: BTreeMap<Name, SharedLag> = own.collect();
        if own != self.own && leases.send_lags(own.values().copied().collect()) {
            self.own.clone_from(&own);
        }
        let mut elsewhere = leases.with_gateway(|gateway| gateway.remote_lag_states(&own));
        let timeout = leases.timing().steady;
        self.debounce_mismatch(now, timeout, &own, &mut elsewhere);
        if elsewhere != self.elsewhere {
            protocol.set_remote_lags(elsewhere.clone());
            self.elsewhere = elsewhere;
        }
    }
}
