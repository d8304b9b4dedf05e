//! Checks that each flood group can be joined, and that all its VTEPs use the same encapsulation.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::check::{Errors, ref_to};
use super::{Bridge, FieldPath, Kind, OverlayError, Topology, Tunnel, TunnelKind};
use crate::types::Name;

impl Topology {
    /// The bridges that flood to an external VTEP through their group, rather than by ingress replication.
    pub fn flooded_by_group<'t>(&'t self, tunnel: &'t Tunnel) -> impl Iterator<Item = &'t Bridge> {
        self.bridges_of_tunnel(tunnel).filter(|bridge| self.joins_group(tunnel, bridge))
    }

    /// Whether a tunnel's external VTEP receives a bridge's flooded frames through the bridge's multicast group.
    pub(crate) fn joins_group(&self, tunnel: &Tunnel, bridge: &Bridge) -> bool {
        let zone = self.tunnel_zones.get(&tunnel.zone);
        let is_vxlan = zone.is_some_and(|zone| zone.kind == TunnelKind::Vxlan);
        let joins = move |group: IpAddr| {
            is_vxlan && !tunnel.ingress_replication && group.is_ipv4() == tunnel.remote.is_ipv4()
        };
        bridge.flood_group.is_some_and(joins)
    }

    pub(super) fn check_flood_groups(&self, errors: &mut Errors) {
        for bridge in self.bridges.values() {
            let Some(address) = bridge.flood_group else { continue };
            let (object, spot) = (ref_to(Kind::Bridge, &bridge.name), FieldPath::of("floodGroup"));
            if let Some(why) = unfit_for_floods(address) {
                errors.push(OverlayError::NotAFloodGroup { object, spot, address, why }.into());
            } else if bridge.vni.is_none() {
                errors.push(OverlayError::GroupWithoutVni { object, spot }.into());
            }
        }
        if self.may_flood_into_two_zones() {
            self.check_zones_of_groups(errors);
        }
    }

    /// A quick test that spares most sites a visit to every pair of tunnel and bridge.
    fn may_flood_into_two_zones(&self) -> bool {
        let joining = self.tunnels.values().filter(|tunnel| !tunnel.ingress_replication);
        joining.map(|tunnel| &tunnel.zone).collect::<BTreeSet<_>>().len() > 1
            && self.bridges.values().any(|bridge| bridge.flood_group.is_some())
    }

    fn check_zones_of_groups(&self, errors: &mut Errors) {
        let mut first: BTreeMap<&Name, &Tunnel> = BTreeMap::new();
        for tunnel in self.tunnels.values() {
            for bridge in self.flooded_by_group(tunnel) {
                let other = *first.entry(&bridge.name).or_insert(tunnel);
                if other.zone != tunnel.zone {
                    let error = OverlayError::GroupInTwoZones {
                        object: ref_to(Kind::Tunnel, &tunnel.name),
                        spot: FieldPath::of("zone"),
                        bridge: ref_to(Kind::Bridge, &bridge.name),
                        other: ref_to(Kind::Tunnel, &other.name),
                    };
                    errors.push(error.into());
                }
            }
        }
    }
}

/// The reason that an address cannot be a flood group, or `None` if it can.
fn unfit_for_floods(address: IpAddr) -> Option<&'static str> {
    const CONTROL: &str = "it is reserved for the control protocols of a link";
    const SOURCE_SPECIFIC: &str = "it is source-specific, and Sluice joins a group for all sources";
    if !address.is_multicast() {
        return Some("it is not a multicast address");
    }
    match address {
        // Link-local control and source-specific ranges of IPv4 (RFC 5771 sections 4 and 8).
        IpAddr::V4(group) => match group.octets() {
            [224, 0, 0, _] => Some(CONTROL),
            [232, ..] => Some(SOURCE_SPECIFIC),
            _ => None,
        },
        // Scopes, reserved groups and source-specific ranges of IPv6 (RFC 4291 section 2.7, RFC 4607 section 1).
        IpAddr::V6(group) => match group.segments() {
            [first, ..] if first & 0xf < 2 => Some("its scope ends at the interface"),
            [0xff02, 0, 0, 0, 0, 0, 0, 0..=0xff] | [0xff02, 0, 0, 0, 0, 1, 0xff00..=0xffff, _] => {
                Some(CONTROL)
            }
            [0xff30..=0xff3f, 0, ..] => Some(SOURCE_SPECIFIC),
            _ => None,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flood_group_must_be_unreserved_any_source_multicast() {
        let is_fit = |text: &str| unfit_for_floods(text.parse().unwrap()).is_none();
        for fit in ["239.0.19.137", "224.0.1.0", "233.252.0.1", "ff05::100", "ff02::100"] {
            assert!(is_fit(fit), "{fit}");
        }
        assert!(is_fit("ff3e:40:2001:db8::1"), "based on a prefix, for any source");
        let v4 = ["192.0.2.1", "240.0.0.1", "224.0.0.255", "232.1.1.1"];
        let v6 = ["2001:db8::1", "ff01::100", "ff02::1", "ff02::1:ff00:1", "ff3e::8000:1"];
        for unfit in v4.into_iter().chain(v6) {
            assert!(!is_fit(unfit), "{unfit}");
        }
    }
}
