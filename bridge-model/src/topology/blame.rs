//! Restates validation errors in terms of the change that caused them.
//!
//! A check sees only one site, so of two objects in conflict it blames the one that sorts later. The operator should be
//! told to correct the object that the change touches, not the one that carries traffic.

use super::{FieldPath, Kind, ObjectRef, OverlayError, Topology, TopologyError};

impl TopologyError {
    /// Restates the error as caused by the change from `before` to `after`: a missing reference becomes `InUse` if the
    /// change removed its target, and a conflict blames the changed object.
    #[must_use]
    pub fn relative_to(self, before: &Topology, after: &Topology) -> Self {
        match self {
            Self::Missing { object: other, target: object, .. } if before.contains(&object) => {
                Self::InUse { object, other }
            }
            error => error.blaming_change(before, after),
        }
    }

    /// Swaps the objects of a conflict if the blamed one is unchanged, or is older than the other.
    pub(crate) fn blaming_change(self, before: &Topology, after: &Topology) -> Self {
        let is_unchanged =
            |object: &ObjectRef| before.bare_object(object) == after.bare_object(object);
        let is_other_at_fault = self.other().is_some_and(|other| {
            before.contains(self.object())
                && (!before.contains(other) || is_unchanged(self.object()) && !is_unchanged(other))
        });
        if is_other_at_fault { self.swapped() } else { self }
    }

    /// The same conflict from the other object's side. An error that is not symmetric stays as it is.
    fn swapped(mut self) -> Self {
        match &mut self {
            Self::PortNameTaken { object, other }
            | Self::VniTaken { object, other, .. }
            | Self::JoinNeeded { object, other, .. }
            | Self::InterfaceTaken { object, other, .. }
            | Self::LagTaken { object, other, .. }
            | Self::MlagVidTwice { object, other, .. }
            | Self::Overlay(
                OverlayError::RemoteTaken { object, other, .. }
                | OverlayError::ZonesOverlap { object, other, .. },
            ) => std::mem::swap(object, other),
            Self::VtepTaken { object, other, field, .. } => {
                std::mem::swap(object, other);
                *field = address_key(object, "vtep");
            }
            Self::Overlay(OverlayError::AddressTaken { object, other, spot, .. }) => {
                std::mem::swap(object, other);
                // The error does not say which of a host's keys holds the address.
                *spot = FieldPath::of(address_key(object, "name"));
            }
            _ => {}
        }
        self
    }
}

fn address_key(object: &ObjectRef, of_host: &'static str) -> &'static str {
    if object.kind == Kind::Tunnel { "remote" } else { of_host }
}

#[cfg(test)]
mod tests {
    use crate::site::{parse, parse_objects, parse_over};
    use crate::topology::Prune;

    const LIVE: &str = "
hosts: [{name: m, vtep: 192.0.2.1, underlay: [{interface: up0, addresses: 198.51.100.1/24}]}]
bridges: [{name: m, vni: 5001}, {name: b, vni: 5002}]
gatewayBridges: [{name: gw}]
trunks: [{name: m, gatewayBridge: gw, host: m, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 20, bridge: m}]
accessPorts: [{name: p, bridge: m, host: m, interface: vm1}]
";

    #[test]
    fn conflict_blames_the_changed_object_whatever_its_name() {
        let before = parse("live", LIVE).unwrap();
        for (change, blamed) in [
            ("bridges: [{name: a, vni: 5001}]", "bridges/a"),
            ("bridges: [{name: z, vni: 5001}]", "bridges/z"),
            ("bridges: [{name: b, vni: 5001}]", "bridges/b"),
            ("bridges: [{name: a, vni: 5001}, {name: m, vni: 5001, ageing: 10s}]", "bridges/a"),
            ("hosts: [{name: a, vtep: 192.0.2.1}]", "hosts/a"),
            ("hosts: [{name: a, vtep: 198.51.100.1}]", "hosts/a"),
            ("trunks: [{name: a, gatewayBridge: gw, host: m, interface: eth1}]", "trunks/a"),
            ("trunks: [{name: p, gatewayBridge: gw}]", "trunks/p"),
            ("accessPorts: [{name: a, bridge: m, host: m, interface: vm1}]", "accessPorts/a"),
            ("vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: m}]", "vlanLinks/gw/10"),
        ] {
            let after = before.merge(&parse_objects("change", change).unwrap(), Prune::Keep);

            let error = after.check().unwrap_err().remove(0).relative_to(&before, &after);
            let in_document = parse_over("change", change, &before).unwrap_err();

            assert_eq!(error.object().to_string(), blamed, "{change}");
            assert_eq!(in_document.iter().next().unwrap().message, error.to_string());
        }
    }
}
