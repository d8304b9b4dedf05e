//! Describes linked VLANs that have no forwarder or more than one, as conditions and notes.

use std::fmt;

use bridge_model::catalog::condition::Reason;
use bridge_model::replicated::Waiting;
use bridge_model::topology::VlanSet;
use bridge_model::types::Name;
use failover::coverage::Coverage;
use proto::v1;

/// VLANs of one gateway bridge that have no forwarder, or several.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VlanFault {
    pub gateway: Name,
    pub vids: VlanSet,
    /// The hosts that forward the VLANs. Empty if there is no forwarder.
    pub forwarders: Vec<Name>,
}

impl VlanFault {
    /// Returns all faults in `coverage`.
    pub fn all(coverage: &Coverage) -> Vec<Self> {
        let faults =
            coverage.unforwarded.iter().chain(&coverage.duplicated).map(|(gateway, vids)| {
                let forwarders = coverage.forwarders(gateway, vids).into_iter().cloned().collect();
                Self { gateway: gateway.clone(), vids: vids.clone(), forwarders }
            });
        faults.collect()
    }

    /// The reason code of the fault's condition.
    pub const fn reason(&self) -> Reason {
        if self.forwarders.is_empty() { Reason::VlansDown } else { Reason::VlansDuplicated }
    }

    /// The name of the object that the fault's condition refers to.
    pub fn object(&self) -> String {
        format!("gatewayBridges/{}", self.gateway)
    }
}

impl fmt::Display for VlanFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.vids.len() == 1 { "VLAN" } else { "VLANs" };
        if self.forwarders.is_empty() {
            return write!(f, "no gateway forwards {noun} {}", self.vids);
        }
        let hosts: Vec<&str> = self.forwarders.iter().map(Name::as_str).collect();
        write!(f, "{} each forward {noun} {}", hosts.join(" and "), self.vids)
    }
}

impl From<VlanFault> for v1::Condition {
    fn from(fault: VlanFault) -> Self {
        super::condition(fault.reason(), fault.object(), fault.to_string())
    }
}

/// Removes from `waiting` the VLANs that a host is seen to forward, although the assignment has them waiting for a
/// forwarder.
pub fn still_waiting(mut waiting: Vec<Waiting>, coverage: &Coverage) -> Vec<Waiting> {
    waiting.retain_mut(|one| {
        one.vids = coverage.without_forwarded(&one.gateway, &one.vids);
        !one.vids.is_empty()
    });
    waiting
}
