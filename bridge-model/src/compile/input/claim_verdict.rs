//! The effect of gateways' claims on which host forwards a VLAN (`docs/design/claims.md`).

use std::collections::BTreeMap;

use crate::topology::VlanSet;
use crate::types::{Name, VlanId};

/// Verdicts by gateway bridge. A missing entry means the default, so a new trunk starts by listening for claims.
pub type Verdicts = BTreeMap<Name, Verdict>;

/// The exceptions from the leases, or from the static election, on one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Whether the initial listening period is over. Until then, VIDs that another host also carries stay closed.
    pub has_listened: bool,
    /// VIDs that stay closed because another host claims them.
    pub withheld: VlanSet,
    /// By host, the VIDs that it forwards regardless of the assigned DF. The sets are disjoint.
    pub adopted: BTreeMap<Name, VlanSet>,
}

impl Verdict {
    /// The VIDs that this host must not forward even as their DF, given that other hosts also carry `shared`.
    pub fn closed(&self, shared: &VlanSet) -> VlanSet {
        if self.has_listened { self.withheld.clone() } else { self.withheld.union(shared) }
    }

    /// The VIDs that a host has adopted.
    pub fn adopted_by(&self, host: &Name) -> VlanSet {
        self.adopted.get(host).cloned().unwrap_or_default()
    }

    /// The host that has adopted a VID.
    pub fn adopter(&self, vid: VlanId) -> Option<&Name> {
        self.adopted.iter().find(|(_, vids)| vids.contains(vid)).map(|(host, _)| host)
    }
}
