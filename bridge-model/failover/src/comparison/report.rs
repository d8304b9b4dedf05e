//! A gateway's report on its peers, which the other members read.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::reach::Sign;
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::Name;

use super::layout::union;
use crate::vids::Vids;

/// A gateway's report on its peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerReport {
    /// The sign of each peer. Hosts that are reached are left out, or a large cluster's reports would grow with the
    /// square of its size.
    pub signs: BTreeMap<Name, Sign>,
    /// The longest time that the gateway takes to notice that a peer has gone or returned.
    pub lag: Duration,
    /// The VLANs that lead to a far peer which is not known to be gone: by gateway bridge, and by the number of VTEPs
    /// that the controller names for them.
    pub served: BTreeMap<Name, BTreeMap<u32, VlanSet>>,
    /// The VLANs in which a sibling seems to have more, also before that has lasted. No planned move goes there.
    pub behind: Vids,
    /// The VLANs that a sibling is to adopt (rule CL8).
    pub withdrawn: Vids,
}

impl PeerReport {
    /// The gateway's sign of a peer; `None` if it does not know that peer.
    pub fn sign(&self, site: &Topology, peer: &Name) -> Option<Sign> {
        self.signs.get(peer).copied().or_else(|| site.hosts.contains_key(peer).then_some(Sign::Bfd))
    }

    pub(super) fn served_on(&self, gateway: &Name) -> VlanSet {
        union(self.served.get(gateway).into_iter().flat_map(BTreeMap::values))
    }
}
