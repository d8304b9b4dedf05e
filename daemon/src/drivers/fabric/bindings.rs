//! Passes a controller's IP addresses to ARP and ND suppression.

use std::collections::BTreeMap;

use bridge_model::types::{Fid, MacAddr};
use fabric::Bindings;
use protocols::suppression::Key;

use crate::state::Shared;
use crate::state::suppression::Request;

/// Addresses in one request: the protocol thread must not be late.
const BATCH: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Bound {
    told: BTreeMap<Fid, Bindings>,
    waiting: BTreeMap<Key, Option<MacAddr>>,
}

impl Bound {
    pub(super) fn set(&mut self, fid: Fid, wanted: Bindings) {
        let told = self.told.remove(&fid).unwrap_or_default();
        let differing =
            told.keys().chain(wanted.keys()).filter(|ip| told.get(ip) != wanted.get(ip));
        self.waiting.extend(differing.map(|&ip| (Key { fid, ip }, wanted.get(&ip).copied())));
        if !wanted.is_empty() {
            self.told.insert(fid, wanted);
        }
    }

    /// Sends the next batch. False if there was none.
    pub(super) fn send(&mut self, shared: &Shared) -> bool {
        if self.waiting.is_empty() {
            return false;
        }
        let batch = std::iter::from_fn(|| self.waiting.pop_first()).take(BATCH);
        shared.suppression.put(Request::Bind(batch.collect()));
        true
    }
}
