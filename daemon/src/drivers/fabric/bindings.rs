//! Passes a controller's IP-to-MAC bindings to ARP and ND suppression.

use std::collections::BTreeMap;

use bridge_model::types::{Fid, MacAddr};
use fabric::Bindings;
use protocols::suppression::{Binding, Key};

use crate::state::Shared;
use crate::state::suppression::Request;

/// Maximum bindings per request, so that the protocol thread meets its deadlines.
const BATCH: usize = 256;

#[derive(Debug, Default)]
pub(super) struct BindingSync {
    current: BTreeMap<Fid, Bindings>,
    waiting: BTreeMap<Key, Option<Binding>>,
}

impl BindingSync {
    /// Replaces the bindings of a domain. `kind` says how the controller came by them.
    pub(super) fn set(&mut self, fid: Fid, wanted: Bindings, kind: fn(MacAddr) -> Binding) {
        let current = self.current.remove(&fid).unwrap_or_default();
        let differing =
            current.keys().chain(wanted.keys()).filter(|ip| current.get(ip) != wanted.get(ip));
        self.waiting
            .extend(differing.map(|&ip| (Key { fid, ip }, wanted.get(&ip).copied().map(kind))));
        if !wanted.is_empty() {
            self.current.insert(fid, wanted);
        }
    }

    /// Sends the next batch. Returns false if none was waiting.
    pub(super) fn send(&mut self, shared: &Shared) -> bool {
        if self.waiting.is_empty() {
            return false;
        }
        let batch = std::iter::from_fn(|| self.waiting.pop_first()).take(BATCH);
        shared.suppression.put(Request::Bind(batch.collect()));
        true
    }
}
