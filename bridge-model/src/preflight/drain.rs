//! Finds the settings under which a switchover cannot save the frames of a controller's VTEPs (redundancy rule 7).

use std::collections::BTreeSet;

use crate::text::abridge;
use crate::topology::{ControlPlane, Topology, TunnelZone};
use crate::types::Name;

/// Maximum number of bridges that a warning names.
const LISTED_MAX: usize = 3;

/// Returns a warning, with its remedy, if a drain of `host` loses frames.
pub fn warning(site: &Topology, host: &Name) -> Option<String> {
    switchover_warning(site, host, &format!("a drain of {host}"))
}

/// Returns a warning, with its remedy, if moving VLANs of `host` to another gateway loses frames. `operation` is the
/// subject of the sentence.
pub fn switchover_warning(site: &Topology, host: &Name, operation: &str) -> Option<String> {
    let is_controlled =
        |zone: &&TunnelZone| zone.control_plane != ControlPlane::None && zone.hosts.contains(host);
    let zone = site.tunnel_zones.values().find(is_controlled)?;
    if zone.control_plane == ControlPlane::Ovsdb {
        let bridges = bridges_without_vni(site, host);
        return (!bridges.is_empty()).then(|| {
            format!(
                "{operation} interrupts the bridges whose VNI OVN chooses ({}) while their VLANs move; \
                 to lose no frame, pin the VNI in OVN and set it as the bridge's `vni`",
                abridge(bridges, LISTED_MAX)
            )
        });
    }
    site.hosts.get(host)?.anycast_vtep.is_none().then(|| {
        format!(
            "{operation} loses the unicast frames that VTEPs of zone {} send to it until they learn of \
             the new forwarder; to lose no frame, give the gateways one `anycastVtep`",
            zone.name
        )
    })
}

/// Returns the bridges without a `vni` whose VLAN a trunk of `host` carries.
fn bridges_without_vni<'a>(site: &'a Topology, host: &Name) -> BTreeSet<&'a Name> {
    let mut bridges = BTreeSet::new();
    for trunk in site.trunks.values() {
        if site.links_of_trunk(trunk).iter().any(|link| link.host == *host) {
            let links = site.links_of(&trunk.gateway_bridge);
            bridges.extend(links.filter(|one| trunk.allows(one.key.vid)).map(|one| &one.bridge));
        }
    }
    bridges.retain(|name| site.bridges.get(*name).is_some_and(|bridge| bridge.vni.is_none()));
    bridges
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site;

    #[test]
    fn drain_warns_without_an_anycast_vtep_or_a_pinned_vni() {
        let (anycast, vni) = (", anycastVtep: 203.0.113.1", ", vni: 5001");
        let cases = [
            ("none", "", vni, None),
            ("evpn", "", vni, Some("one `anycastVtep`")),
            ("api", "", vni, Some("one `anycastVtep`")),
            ("evpn", anycast, vni, None),
            ("ovsdb", "", "", Some("OVN chooses (web)")),
            ("ovsdb", "", vni, None),
        ];
        for (control_plane, host_keys, bridge_keys, expected) in cases {
            let text = format!(
                "hosts: [{{name: gw-a, vtep: 192.0.2.1{host_keys}}}, {{name: gw-b}}]
tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a], controlPlane: {control_plane}}}]
bridges: [{{name: web{bridge_keys}}}, {{name: unlinked}}]
gatewayBridges: [{{name: gw}}]
trunks: [{{name: t, gatewayBridge: gw, host: gw-a, interface: eth1}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}]"
            );
            let site = site::parse_objects("site.yaml", &text).unwrap();

            let [found, outside] =
                ["gw-a", "gw-b"].map(|host| warning(&site, &host.parse().unwrap()));

            assert_eq!(found.is_some(), expected.is_some(), "{text}");
            assert!(found.unwrap_or_default().contains(expected.unwrap_or_default()), "{text}");
            assert_eq!(outside, None);
        }
    }
}
