//! What an external VXLAN VTEP has to be set up with, and which VTEPs a change of the site leaves outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::net::IpAddr;

use crate::topology::{
    Bridge, ControlPlane, Index, IpFamily, SendsTo, Topology, Tunnel, TunnelKind, UdpChecksum,
};
use crate::types::{Name, Vni};

/// Beyond this many pairs of a bridge and a tunnel, [`outdated`] compares only the bridges that a host serves. The
/// limits of a host bound those, and nothing bounds the others.
const MOST_PAIRS: usize = 1 << 20;

/// The settings that all VNIs of a VTEP share.
#[derive(Clone, Copy, Debug, Hash)]
pub struct Device {
    pub local: IpAddr,
    pub udp_port: u16,
    pub ttl: u8,
    /// Whether it sends and accepts IPv6 packets without a UDP checksum.
    pub has_zero_checksum: bool,
}

impl Device {
    /// `None` if the tunnel does not use VXLAN.
    pub fn of(site: &Topology, tunnel: &Tunnel) -> Option<Self> {
        let zone = site.tunnel_zones.get(&tunnel.zone)?;
        (zone.kind == TunnelKind::Vxlan).then_some(Self {
            local: tunnel.remote,
            udp_port: zone.udp_port,
            ttl: zone.ttl,
            has_zero_checksum: tunnel.remote.is_ipv6() && zone.udp_checksum == UdpChecksum::Zero,
        })
    }
}

/// A VNI of a VTEP, and where the VTEP floods in it.
#[derive(Clone, Debug, Hash)]
pub struct Segment {
    pub vni: Vni,
    pub group: Option<IpAddr>,
    /// Who gets a copy by unicast. The VTEP skips its own address.
    pub peers: BTreeSet<IpAddr>,
}

/// The VNIs of a tunnel's VTEP in ascending order, each with the name of its bridge.
pub fn segments<'a>(
    site: &'a Topology,
    tunnel: &'a Tunnel,
) -> impl Iterator<Item = (&'a Name, Segment)> {
    let index = site.index();
    let mut bridges: Vec<_> = site.bridges_of_tunnel(tunnel).collect();
    bridges.sort_by_key(|bridge| bridge.vni);
    bridges.into_iter().filter_map(move |bridge| {
        let members = Members::of(site, &index, bridge)?;
        Some((&bridge.name, members.segment(site, Role::of(site, tunnel, bridge))))
    })
}

/// The tunnels of `after` whose VTEP needs another set-up than in `before`, sorted. A controller sets up those of its zone.
pub fn outdated<'a>(before: &Topology, after: &'a Topology) -> Vec<&'a Name> {
    if after.tunnels.is_empty() {
        return Vec::new();
    }
    let mut bridges = bridges_to_compare(before, after);
    if bridges.len().saturating_mul(before.tunnels.len().max(after.tunnels.len())) > MOST_PAIRS {
        let sites = [before, after].map(|site| (site, site.index()));
        bridges.retain(|name| {
            sites.iter().any(|(site, index)| !hosts_of(site, index, name).is_empty())
        });
    }
    let (old, new) = (digests(before, &bridges), digests(after, &bridges));
    let tunnels = after.tunnels.values().filter(|tunnel| static_device(after, tunnel).is_some());
    tunnels.map(|tunnel| &tunnel.name).filter(|name| old.get(name) != new.get(name)).collect()
}

fn static_device(site: &Topology, tunnel: &Tunnel) -> Option<Device> {
    let zone = site.tunnel_zones.get(&tunnel.zone)?;
    Device::of(site, tunnel).filter(|_| zone.control_plane == ControlPlane::None)
}

/// All bridges, unless only objects of single bridges differ. That keeps a small change of a large site cheap.
fn bridges_to_compare<'a>(before: &'a Topology, after: &'a Topology) -> BTreeSet<&'a Name> {
    let is_local = before.hosts.diff(&after.hosts).is_empty()
        && before.tunnel_zones.diff(&after.tunnel_zones).is_empty()
        && before.tunnels.diff(&after.tunnels).is_empty()
        && before.trunks.diff(&after.trunks).is_empty()
        && before.lags.diff(&after.lags).is_empty();
    if !is_local {
        return before.bridges.keys().chain(after.bridges.keys()).collect();
    }
    let mut bridges = BTreeSet::new();
    bridges.extend(before.bridges.diff(&after.bridges).into_iter().map(|(name, ..)| name));
    for (_, old, new) in before.vlan_links.diff(&after.vlan_links) {
        bridges.extend(old.into_iter().chain(new).map(|link| &link.bridge));
    }
    for (_, old, new) in before.access_ports.diff(&after.access_ports) {
        bridges.extend(old.into_iter().chain(new).map(|port| &port.bridge));
    }
    bridges
}

/// A digest of each VTEP's set-up for these bridges. The set-ups themselves grow with the square of the VTEPs.
fn digests<'a>(site: &'a Topology, bridges: &BTreeSet<&Name>) -> BTreeMap<&'a Name, u64> {
    let (index, mut sums) = (site.index(), BTreeMap::<_, u64>::new());
    for bridge in bridges.iter().filter_map(|name| site.bridges.get(*name)) {
        let Some(members) = Members::of(site, &index, bridge) else { continue };
        let mut known = BTreeMap::new();
        for tunnel in &members.tunnels {
            let role = Role::of(site, tunnel, bridge);
            let segment =
                *known.entry(role).or_insert_with(|| digest(&members.segment(site, role)));
            let sum = sums.entry(&tunnel.name).or_default();
            *sum = sum.wrapping_add(segment);
        }
    }
    for (name, sum) in &mut sums {
        *sum = digest(&(*sum, static_device(site, &site.tunnels[*name])));
    }
    sums
}

fn digest(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// VTEPs with the same role in a bridge have the same [`Segment`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Role<'a> {
    zone: &'a Name,
    family: IpFamily,
    uses_anycast: bool,
    group: Option<IpAddr>,
}

impl<'a> Role<'a> {
    fn of(site: &Topology, tunnel: &'a Tunnel, bridge: &Bridge) -> Self {
        Self {
            zone: &tunnel.zone,
            family: IpFamily::of(&tunnel.remote),
            uses_anycast: tunnel.sends_to == SendsTo::Anycast,
            group: bridge.flood_group.filter(|_| site.joins_group(tunnel, bridge)),
        }
    }
}

/// The hosts that have a port in a bridge, or a trunk for one of its VLANs.
fn hosts_of(site: &Topology, index: &Index, bridge: &Name) -> BTreeSet<Name> {
    let gateways = index.links_of_bridge(bridge).map(|link| &link.gateway_bridge);
    let trunks = gateways.flat_map(|it| index.trunks_of_gateway(it));
    let links = trunks.filter_map(|it| site.trunks.get(it)).flat_map(|it| site.links_of_trunk(it));
    links.map(|link| &link.host).chain(index.port_hosts(bridge)).cloned().collect()
}

/// Who is in a bridge that has a VNI.
struct Members<'a> {
    vni: Vni,
    hosts: BTreeSet<Name>,
    tunnels: Vec<&'a Tunnel>,
}

impl<'a> Members<'a> {
    fn of(site: &'a Topology, index: &Index, bridge: &Bridge) -> Option<Self> {
        let vni = bridge.vni?;
        let tunnels = index.tunnels_of_bridge(&bridge.name).filter_map(|it| site.tunnels.get(it));
        Some(Self { vni, hosts: hosts_of(site, index, &bridge.name), tunnels: tunnels.collect() })
    }

    fn segment(&self, site: &Topology, role: Role<'_>) -> Segment {
        let Role { zone, family, uses_anycast, group } = role;
        // Gateways do not relay between VTEPs, so each floods to the others itself.
        let vteps = self.tunnels.iter().filter(|it| it.zone == *zone);
        let vteps =
            vteps.filter(|it| group.is_none() || it.ingress_replication).map(|it| it.remote);
        let zone = site.tunnel_zones.get(zone).filter(|_| group.is_none());
        let hosts = self.hosts.iter().filter(|it| zone.is_some_and(|zone| zone.hosts.contains(it)));
        let hosts = hosts.filter_map(|it| site.hosts.get(it)).filter_map(|host| {
            host.anycast_vtep.filter(|_| uses_anycast).or(host.vtep.get(family))
        });
        let peers = hosts.chain(vteps).filter(|it| IpFamily::of(it) == family).collect();
        Segment { vni: self.vni, group, peers }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SITE: &str = "
hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
gatewayBridges: [{name: gw}]
trunks: [{name: ta, gatewayBridge: gw, host: a, interface: e}]
vlans: [{vid: 10, vni: 5010}, {vid: 20, vni: 5020}]
accessPorts: []
tunnels:
- {name: hv-1, zone: dc, remote: 192.0.2.11, vnis: all}
- {name: hv-2, zone: dc, remote: 192.0.2.12, vnis: 5020}
- {name: hv-3, zone: dc, remote: 192.0.2.13, vnis: 5010}
";

    fn check(site: &str, (old, new): (&str, &str), expected: &str) {
        assert!(site.contains(old), "{old}");
        let parse = |text: &str| crate::site::parse_objects("test", text).unwrap();
        let (before, after) = (parse(site), parse(&site.replace(old, new)));
        let names: Vec<_> = outdated(&before, &after).into_iter().map(Name::as_str).collect();
        assert_eq!(names.join(" "), expected, "{old} -> {new}");
    }

    #[test]
    fn a_change_outdates_the_vteps_whose_set_up_differs() {
        let (all, port) = ("hv-1 hv-2 hv-3", "[{name: p, bridge: vlan20, host: b, interface: p}]");
        let another = "tunnels:\n- {name: hv-4, zone: dc, remote: 192.0.2.14, vnis: 5020}";
        for (change, expected) in [
            (("tunnels:", another), "hv-1 hv-2 hv-4"),
            (("- {name: hv-2", "# {name: hv-2"), "hv-1"),
            (("192.0.2.13", "192.0.2.14"), "hv-1 hv-3"),
            (("vlans: [", "vlans: [{vid: 30, vni: 5030}, "), "hv-1"),
            ((", {vid: 20, vni: 5020}", ""), "hv-1 hv-2"),
            (("vni: 5010", "vni: 6010"), "hv-1 hv-3"),
            (("vni: 5020", "vni: 5020, floodGroup: 239.1.1.1"), "hv-1 hv-2"),
            (("[]", port), "hv-1 hv-2"),
            (("192.0.2.1}", "192.0.2.3}"), all),
            (("host: a", "host: b"), all),
            (("vxlan", "vxlan, udpPort: 8472"), all),
            (("192.0.2.2}", "192.0.2.3}"), ""),
            (("vid: 10", "vid: 11"), ""),
            (("vnis: all", "vnis: 5000-5999, bfd: {}"), ""),
        ] {
            check(SITE, change, expected);
        }
    }

    #[test]
    fn vast_site_compares_only_the_bridges_that_a_host_serves() {
        let list = |count, object: fn(usize) -> String| (0..count).map(object).collect::<String>();
        let idle = list(1100, |n| format!("{{name: b{n}, vni: {}}}, ", 10_000 + n));
        let far = list(1000, |n| {
            format!(
                "- {{name: f{n}, zone: dc, remote: 10.0.{}.{}, vnis: 1}}\n",
                n / 200,
                1 + n % 200
            )
        });
        let site = format!("{SITE}{far}");
        let bridges = format!("bridges: [{idle}]\naccessPorts");

        check(SITE, ("accessPorts", &bridges), "hv-1");
        check(&site, ("accessPorts", &bridges), "");
        check(&site.replace("accessPorts", &bridges), ("192.0.2.13", "192.0.2.14"), "hv-1 hv-3");
    }

    #[test]
    fn vteps_of_gre_or_of_a_controller_have_no_script() {
        for kind in ["gre", "vxlan, controlPlane: api"] {
            check(&SITE.replace("vxlan", kind), ("vni: 5010", "vni: 6010"), "");
        }
    }
}
