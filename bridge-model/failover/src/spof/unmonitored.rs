//! Finds redundant trunks whose switch port could stop passing frames unnoticed, as long as it keeps its carrier.

use std::collections::BTreeMap;

use bridge_model::topology::{RedundancyMode, Topology, TrunkPort, VlanSet};
use bridge_model::types::Name;

use crate::probing::is_checked;

/// Returns, by gateway bridge, the trunks of `host` that share a linked VLAN with another trunk and are checked by
/// nothing but carrier.
pub fn unmonitored_trunks<'a>(
    site: &'a Topology,
    host: &Name,
) -> BTreeMap<&'a Name, Vec<&'a Name>> {
    let is_here =
        |trunk: &TrunkPort| site.links_of_trunk(trunk).iter().any(|one| one.host == *host);
    let is_in_use = |trunk: &&TrunkPort| trunk.admin.is_up() && trunk.attachment.is_some();
    let (index, mut found) = (site.index(), BTreeMap::<_, Vec<_>>::new());
    for trunk in site.trunks.values().filter(is_in_use).filter(|trunk| is_here(trunk)) {
        let Some(gateway) = site.gateway_bridges.get(&trunk.gateway_bridge) else { continue };
        // The tree blocks one end of a pseudowire, so no continuity check reaches the other.
        if !gateway.pseudowire && is_checked(site, gateway, &trunk.name)
            || !gateway.admin.is_up()
            || site.needs_lacp_partner(trunk)
        {
            continue;
        }
        let vids = linked_vids(site, trunk);
        let others = index.trunks_of_gateway(&gateway.name).filter(|name| **name != trunk.name);
        let spares: Vec<&TrunkPort> = others
            .filter_map(|name| site.trunks.get(name))
            .filter(is_in_use)
            .filter(|other| !linked_vids(site, other).intersection(&vids).is_empty())
            .collect();
        // Spanning tree moves the traffic to another trunk of the same host when BPDUs cease.
        let has_tree = gateway.mode == RedundancyMode::StpTransparent
            && spares.iter().any(|other| is_here(other));
        if !spares.is_empty() && !has_tree {
            found.entry(&gateway.name).or_default().push(&trunk.name);
        }
    }
    found
}

fn linked_vids(site: &Topology, trunk: &TrunkPort) -> VlanSet {
    site.linked_vids(&trunk.gateway_bridge).intersection(&site.carried_vids(trunk))
}

#[cfg(test)]
mod tests {
    use bridge_model::site;

    use super::*;

    #[test]
    fn redundant_trunk_is_unmonitored_without_continuity_checks_lacp_or_spanning_tree() {
        let (plain, on_lag) = ("host: gw-a, interface: p0", "lag: bond");
        let (there, here) = ("host: gw-b, interface: p0", "host: gw-a, interface: p2");
        let (lease, tree) = ("mode: lease", "mode: stp-transparent");
        let pseudowire = "mode: stp-transparent, transit: true, pseudowire: true";
        // The keys of the gateway bridge, the LAG and both trunks, and the trunks that gw-a reports.
        let cases = [
            (lease, "", plain, there, ""),
            (lease, "", plain, here, "t1 t2"),
            ("trunkProbes: true", "", plain, here, ""),
            ("admin: down", "", plain, here, ""),
            (lease, "", on_lag, here, "t2"),
            (lease, ", lacp: passive", on_lag, here, "t2"),
            (lease, ", lacp: static", on_lag, here, "t1 t2"),
            (lease, ", fallback: true", on_lag, here, "t1 t2"),
            (lease, "", plain, "host: gw-a, interface: p2, allowed: [20]", ""),
            (lease, "", plain, "host: gw-a, interface: p2, admin: down", ""),
            (tree, "", plain, there, ""),
            (tree, "", plain, here, ""),
            (pseudowire, "", plain, there, "t1"),
            (pseudowire, "", on_lag, there, ""),
        ];
        for (gateway, lag, first, second, expected) in cases {
            let text = format!(
                "hosts: [{{name: gw-a, vtep: 192.0.2.1}}, {{name: gw-b, vtep: 192.0.2.2}}]
tunnelZones: [{{name: dc, kind: vxlan, hosts: [gw-a, gw-b]}}]
bridges: [{{name: web}}]
gatewayBridges: [{{name: gw, {gateway}}}]
lags: [{{name: bond, members: [{{host: gw-a, interface: p1}}]{lag}}}]
trunks: [{{name: t1, gatewayBridge: gw, {first}}}, {{name: t2, gatewayBridge: gw, {second}}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}]"
            );
            let site = site::parse("site.yaml", &text).unwrap();

            let found = unmonitored_trunks(&site, &"gw-a".parse().unwrap());

            let names: Vec<&str> = found.into_values().flatten().map(Name::as_str).collect();
            assert_eq!(names.join(" "), expected, "{text}");
        }
    }
}
