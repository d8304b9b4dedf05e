//! Finds the VLANs that a change may move from one trunk to another.
//!
//! The trunks of a gateway bridge are alternative paths into one network. A trunk that leads elsewhere, such as to a
//! firewall VM, cuts off every VLAN for which it is elected. The site does not say where a trunk leads, so this is a
//! note on the change and not a lasting warning.

use super::Line;
use crate::topology::{Kind, ObjectRef, RedundancyMode, Topology, TrunkPort, VlanSet};

const REMEDY: &str = "if it leads to a VM or into another network, give it a gateway bridge of its \
                      own, with VLAN links to the same bridges";

/// Returns a note for each trunk that starts to compete for VLANs that other trunks carry in both sites. Only the
/// changed trunks and the other trunks of their gateway bridges are examined.
///
/// A trunk that arrives together with its host gets no note, because that is how a redundant gateway is added. Nor do
/// trunks that already share a VLAN.
pub fn vlan_moves(before: &Topology, site: &Topology) -> Vec<Line> {
    let is_on_known_host = |trunk: &&TrunkPort| {
        site.links_of_trunk(trunk).iter().any(|link| before.hosts.contains_key(&link.host))
    };
    let changed = before.trunks.diff(&site.trunks).into_iter().filter_map(|(_, _, new)| new);
    changed.filter(is_on_known_host).filter_map(|trunk| note(before, site, trunk)).collect()
}

fn note(before: &Topology, site: &Topology, trunk: &TrunkPort) -> Option<Line> {
    let gateway = site.gateway_bridges.get(&trunk.gateway_bridge)?;
    let kept = kept_vids(before, site, trunk);
    let gained = linked_vids(site, trunk).difference(&kept);
    let index = site.index();
    let (mut vids, mut losers) = (VlanSet::default(), Vec::new());
    for other in index.trunks_of_gateway(&gateway.name).filter_map(|name| site.trunks.get(name)) {
        // Only mode `lease` elects among the trunks of one host.
        let competes = gateway.mode == RedundancyMode::Lease || !share_host(site, trunk, other);
        let theirs = kept_vids(before, site, other);
        let contested = gained.intersection(&theirs);
        if competes && !contested.is_empty() && kept.intersection(&theirs).is_empty() {
            vids.add(&contested);
            losers.push(ObjectRef::new(Kind::Trunk, &other.name).to_string());
        }
    }
    let noun = if vids.len() == 1 { "VLAN" } else { "VLANs" };
    (!losers.is_empty()).then(|| Line {
        object: ObjectRef::new(Kind::Trunk, &trunk.name).to_string(),
        message: format!(
            "it may take {noun} {vids} from {}, because the trunks of a gateway bridge are \
             alternative paths into one network",
            losers.join(", ")
        ),
        remedy: REMEDY.to_owned(),
    })
}

/// The VIDs with a VLAN link in `site` that a trunk carries. An unbound trunk carries none.
fn linked_vids(site: &Topology, trunk: &TrunkPort) -> VlanSet {
    if trunk.attachment.is_none() {
        return VlanSet::default();
    }
    site.linked_vids(&trunk.gateway_bridge).intersection(&site.carried_vids(trunk))
}

/// The subset of [`linked_vids`] that the trunk also allowed in `before`, on the same gateway bridge and host.
fn kept_vids(before: &Topology, site: &Topology, trunk: &TrunkPort) -> VlanSet {
    let old = before.trunks.get(&trunk.name);
    old.filter(|old| old.gateway_bridge == trunk.gateway_bridge)
        .filter(|old| old.attachment == trunk.attachment || share_host(site, old, trunk))
        .map_or_default(|old| linked_vids(site, old).intersection(&linked_vids(site, trunk)))
}

fn share_host(site: &Topology, trunk: &TrunkPort, other: &TrunkPort) -> bool {
    let theirs = site.links_of_trunk(other);
    site.links_of_trunk(trunk).iter().any(|link| theirs.iter().any(|one| one.host == link.host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::site::parse;

    const ONE_HOST: &str = "{name: a}";
    const TWO_HOSTS: &str = "{name: a}, {name: b}";
    const HERE: &str = "gatewayBridge: gw, host: a, interface: vm";
    const THERE: &str = "gatewayBridge: gw, host: b, interface: vm";

    /// A site in which trunk `t` on host `a` carries VLANs 10 and 20. Trunk `fw` exists if it has `keys`.
    fn site(hosts: &str, mode: &str, keys: &str) -> Topology {
        let fw = if keys.is_empty() { String::new() } else { format!(", {{name: fw, {keys}}}") };
        let text = format!(
            "hosts: [{hosts}]
bridges: [{{name: web}}, {{name: db}}]
gatewayBridges: [{{name: gw, mode: {mode}}}, {{name: own}}]
trunks: [{{name: t, gatewayBridge: gw, host: a, interface: eth1}}{fw}]
vlanLinks:
- {{gatewayBridge: gw, vid: 10, bridge: web}}
- {{gatewayBridge: gw, vid: 20, bridge: db}}
- {{gatewayBridge: own, vid: 10, bridge: web}}"
        );
        parse("test", &text).unwrap()
    }

    /// Checks the notes for a change of the keys of trunk `fw`, which may take the VLANs `taken`.
    fn check(mode: &str, old: &str, new: &str, taken: Option<&str>) {
        let lines = vlan_moves(&site(TWO_HOSTS, mode, old), &site(TWO_HOSTS, mode, new));
        let lines: Vec<_> = lines.iter().map(ToString::to_string).collect();
        let found: Vec<_> =
            lines.iter().filter_map(|line| line.split(", because").next()).collect();
        let expected = taken.map(|vlans| format!("trunks/fw: it may take {vlans} from trunks/t"));
        assert_eq!(found, expected.as_slice(), "{old} -> {new}");
    }

    #[test]
    fn trunk_that_gains_vlans_of_another_trunk_gets_a_note() {
        let narrow = format!("{HERE}, allowed: [10, 30]");
        let own = HERE.replace("gw", "own");
        check("lease", "", HERE, Some("VLANs 10,20"));
        check("lease", "", THERE, Some("VLANs 10,20"));
        check("lease", "", &narrow, Some("VLAN 10"));
        check("lease", &format!("{HERE}, allowed: [30]"), &narrow, Some("VLAN 10"));
        check("lease", "gatewayBridge: gw", HERE, Some("VLANs 10,20"));
        check("lease", &own, HERE, Some("VLANs 10,20"));
        check("stp-transparent", "", THERE, Some("VLANs 10,20"));
    }

    #[test]
    fn trunk_change_that_adds_no_competitor_gets_no_note() {
        check("lease", "", &HERE.replace("gw", "own"), None);
        check("lease", "", &format!("{HERE}, allowed: [30]"), None);
        check("lease", "", "gatewayBridge: gw", None);
        check("lease", HERE, &format!("{HERE}, lldp: false"), None);
        check("lease", HERE, "", None);
        check("lease", &format!("{THERE}, allowed: [10]"), THERE, None);
        check("lease", THERE, &THERE.replace("vm", "eht1"), None);
        check("stp-transparent", "", HERE, None);
    }

    #[test]
    fn setting_up_a_gateway_pair_gets_no_vlan_move_note() {
        let pair = site(TWO_HOSTS, "lease", THERE);
        let hosts_only = parse("test", &format!("hosts: [{TWO_HOSTS}]")).unwrap();
        for before in [Topology::default(), hosts_only, site(ONE_HOST, "lease", "")] {
            assert!(vlan_moves(&before, &pair).is_empty());
        }
    }
}
