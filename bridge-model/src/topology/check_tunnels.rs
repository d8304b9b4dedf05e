//! Checks tunnel zones and tunnels: any two peers must have one tunnel and a common IP version.

use std::collections::{BTreeMap, BTreeSet};

use super::check::{Errors, ref_to};
use super::{
    BfdTimers, ControlPlane, FieldPath, Host, IpFamily, Kind, ObjectRef, OverlayError, SendsTo,
    Topology, TopologyError, Tunnel, TunnelDscp, TunnelKind, TunnelZone, UdpChecksum,
};
use crate::types::Name;

impl Topology {
    pub(super) fn check_tunnels(&self, errors: &mut Errors) {
        for zone in self.tunnel_zones.values() {
            check_names(&ref_to(Kind::TunnelZone, &zone.name), "hosts", &zone.hosts, errors);
            check_ranges(zone, errors);
            self.check_families(zone, errors);
        }
        self.check_overlaps(errors);
        for tunnel in self.tunnels.values() {
            let object = ref_to(Kind::Tunnel, &tunnel.name);
            check_names(&object, "bridges", &tunnel.bridges, errors);
            errors.extend(bad_bfd(&object, tunnel.bfd).map(Into::into));
            if tunnel.sends_to == SendsTo::Anycast && tunnel.bfd.is_some() {
                let (object, spot, value) =
                    (object.clone(), FieldPath::of("sendsTo"), "anycast".into());
                let expected = "`one` or `all`, or no `bfd`: hosts cannot share a BFD session";
                errors.push(OverlayError::OutOfRange { object, spot, value, expected }.into());
            }
            for name in &tunnel.bridges {
                if self.bridges.get(name).is_some_and(|bridge| bridge.vni.is_none()) {
                    errors.push(TopologyError::BridgeWithoutVni {
                        object: object.clone(),
                        bridge: ref_to(Kind::Bridge, name),
                    });
                }
            }
            errors.extend(self.unreachable(tunnel).map(Into::into));
        }
    }

    fn hosts_of<'a>(&'a self, zone: &'a TunnelZone) -> impl Iterator<Item = &'a Host> {
        zone.hosts.iter().filter_map(|name| self.hosts.get(name))
    }

    /// Checks that all hosts of a zone have a VTEP of a common IP version.
    fn check_families(&self, zone: &TunnelZone, errors: &mut Errors) {
        let object = || ref_to(Kind::TunnelZone, &zone.name);
        // The first single-stack host, whose IP version all others need.
        let mut first: Option<(&Host, IpFamily)> = None;
        for host in self.hosts_of(zone) {
            let here = || ref_to(Kind::Host, &host.name);
            if host.vtep.is_empty() {
                errors.push(TopologyError::HostWithoutVtep { object: object(), host: here() });
                continue;
            }
            if let Some(family) = zone.family {
                if host.vtep.get(family).is_none() {
                    let (object, other) = (object(), here());
                    let error = OverlayError::HostWithoutFamily { object, family, other };
                    errors.push(error.into());
                }
                continue;
            }
            match first {
                Some((other, family)) if host.vtep.get(family).is_none() => {
                    let error = OverlayError::NoCommonFamily {
                        object: object(),
                        host: here(),
                        other: ref_to(Kind::Host, &other.name),
                    };
                    errors.push(error.into());
                }
                Some(_) => {}
                None => {
                    first = match (host.vtep.v4, host.vtep.v6) {
                        (Some(_), None) => Some((host, IpFamily::V4)),
                        (None, Some(_)) => Some((host, IpFamily::V6)),
                        _ => None,
                    };
                }
            }
        }
    }

    /// Checks that two hosts share at most one zone, since only one tunnel joins them.
    fn check_overlaps(&self, errors: &mut Errors) {
        let zones: Vec<(&TunnelZone, BTreeSet<&Name>)> =
            self.tunnel_zones.values().map(|zone| (zone, zone.hosts.iter().collect())).collect();
        let mut earlier_zones: BTreeMap<&Name, Vec<usize>> = BTreeMap::new();
        for (index, (zone, hosts)) in zones.iter().enumerate() {
            // Collect each host's list of earlier zones. A zone that shares two hosts with this one is in two lists, so
            // the longest list can be skipped. That is usually the list of a hub host, which is in every zone.
            let mut lists: Vec<_> =
                hosts.iter().filter_map(|host| earlier_zones.get(host)).collect();
            lists.sort_by_key(|list| list.len());
            lists.pop();
            let mut compared = BTreeSet::new();
            let candidates =
                lists.into_iter().flatten().filter(|earlier| compared.insert(**earlier));
            let overlap =
                candidates.map(|earlier| &zones[*earlier]).find_map(|(earlier, others)| {
                    let mut shared = hosts.intersection(others);
                    let (a, b) = (shared.next()?, shared.next()?);
                    Some(OverlayError::ZonesOverlap {
                        object: ref_to(Kind::TunnelZone, &zone.name),
                        pair: (ref_to(Kind::Host, a), ref_to(Kind::Host, b)),
                        other: ref_to(Kind::TunnelZone, &earlier.name),
                    })
                });
            errors.extend(overlap.map(Into::into));
            for host in hosts {
                earlier_zones.entry(host).or_default().push(index);
            }
        }
    }

    /// The error for a tunnel that no host of its zone can use.
    fn unreachable(&self, tunnel: &Tunnel) -> Option<OverlayError> {
        let zone = self.tunnel_zones.get(&tunnel.zone)?;
        let family = IpFamily::of(&tunnel.remote);
        let mut hosts = self.hosts_of(zone).filter(|host| !host.vtep.is_empty()).peekable();
        hosts.peek()?;
        hosts.all(|host| host.vtep.get(family).is_none()).then(|| OverlayError::RemoteUnreachable {
            object: ref_to(Kind::Tunnel, &tunnel.name),
            remote: tunnel.remote,
            other: ref_to(Kind::TunnelZone, &zone.name),
        })
    }
}

fn check_names(object: &ObjectRef, field: &'static str, names: &[Name], errors: &mut Errors) {
    let mut seen = BTreeSet::new();
    for name in names.iter().filter(|name| !seen.insert(*name)) {
        let (object, spot, value) = (object.clone(), FieldPath::of(field), name.to_string());
        errors.push(OverlayError::ListedTwice { object, spot, value }.into());
    }
}

/// Checks value ranges, which an API client can exceed although a site file cannot, and settings that GRE does not
/// support.
fn check_ranges(zone: &TunnelZone, errors: &mut Errors) {
    let object = || ref_to(Kind::TunnelZone, &zone.name);
    let mut refuse = |field, value: String, expected| {
        let (object, spot) = (object(), FieldPath::of(field));
        errors.push(OverlayError::OutOfRange { object, spot, value, expected }.into());
    };
    if !TunnelZone::is_vxlan_port(zone.udp_port) {
        let expected = "1 to 65535, but not 3784 or 4784, which BFD uses; the default is 4789";
        refuse("udpPort", zone.udp_port.to_string(), expected);
    }
    if let TunnelDscp::Fixed(dscp) = zone.dscp
        && !zone.dscp.is_in_range()
    {
        refuse("dscp", dscp.to_string(), "0 to 63, or `copy`");
    }
    let needs_vxlan = matches!(zone.control_plane, ControlPlane::Evpn | ControlPlane::Ovsdb);
    if needs_vxlan && zone.kind == TunnelKind::Gre {
        let expected = "`none` or `api` for GRE, or `kind: vxlan`";
        refuse("controlPlane", zone.control_plane.name().to_owned(), expected);
    }
    if zone.ttl == 0 {
        refuse("ttl", zone.ttl.to_string(), "1 to 255; the default is 64");
    }
    errors.extend(bad_bfd(&object(), zone.bfd).map(Into::into));
    if zone.kind == TunnelKind::Gre {
        let has_port = zone.udp_port != TunnelZone::VXLAN_PORT;
        let has_checksum = zone.udp_checksum != UdpChecksum::default();
        for (field, is_set) in [("udpPort", has_port), ("udpChecksum", has_checksum)] {
            if is_set {
                let (object, spot) = (object(), FieldPath::of(field));
                errors.push(OverlayError::UdpNeedsVxlan { object, spot }.into());
            }
        }
    }
}

fn bad_bfd(object: &ObjectRef, bfd: Option<BfdTimers>) -> Option<OverlayError> {
    let bfd = bfd.filter(|bfd| !bfd.is_in_range())?;
    Some(OverlayError::OutOfRange {
        object: object.clone(),
        spot: FieldPath::of("bfd"),
        value: format!("{:?} x {}", bfd.interval, bfd.multiplier),
        expected: "an interval of whole milliseconds from 10ms to 60s and a multiplier of 1 to 255",
    })
}
