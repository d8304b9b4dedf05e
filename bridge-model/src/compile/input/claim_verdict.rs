//! The effect of gateways' claims on which host forwards a VLAN (`docs/design/claims.md`).

use std::collections::BTreeMap;

use crate::topology::VlanSet;
use crate::types::{Name, VlanId};

/// Claim verdicts, keyed by gateway bridge. A missing entry means the default verdict, so a new trunk starts by
/// listening for claims.
pub type Verdicts = BTreeMap<Name, Verdict>;

/// The overrides that gateways' claims apply to the leased or statically elected DFs of one segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    /// Whether the initial period of listening for claims is over. Until then, this host does not forward VIDs that
    /// another host also carries.
    pub has_listened: bool,
    /// VIDs that this host does not forward because another host claims them.
    pub withheld: VlanSet,
    /// The VIDs that each host forwards regardless of the assigned DF, keyed by host. The sets are disjoint.
    pub adopted: BTreeMap<Name, VlanSet>,
}

impl Verdict {
    /// The VIDs that this host must not forward even as their DF. `shared` holds the VIDs that other hosts also carry.
    pub fn closed(&self, shared: &VlanSet) -> VlanSet {
        if self.has_listened { self.withheld.clone() } else { self.withheld.union(shared) }
    }

    /// The VIDs that a host forwards regardless of the assigned DF.
    pub fn adopted_by(&self, host: &Name) -> VlanSet {
        self.adopted.get(host).cloned().unwrap_or_default()
    }

    /// The host that forwards `vid` regardless of the assigned DF, if any.
    pub fn adopter(&self, vid: VlanId) -> Option<&Name> {
        self.adopted.iter().find(|(_, vids)| vids.contains(vid)).map(|(host, _)| host)
    }
}
