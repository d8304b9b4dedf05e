//! Explains a `vni_unknown` whose VNI is right. The tables lack the VNI of a bridge that has no open port on this host.

use bridge_model::types::Vni;

use crate::state::SiteView;

/// Returns the remedy for dropped frames of `vni`, if a bridge of the site has it.
pub(super) fn remedy(site: &SiteView, vni: Vni) -> Option<String> {
    let topology = &site.topology;
    let bridge = &topology.bridges.values().find(|bridge| bridge.vni == Some(vni))?.name;
    let mut links = topology.vlan_links.values().filter(|link| link.bridge == *bridge);
    let blocked = links.find_map(|link| {
        site.view.blocked.iter().find_map(|(port, blocked)| {
            let trunk = topology.trunks.get(port)?;
            let (vid, reason) = (link.key.vid, blocked.reason_for(link.key.vid)?.name());
            (trunk.gateway_bridge == link.key.gateway_bridge)
                .then(|| format!("VLAN {vid} is blocked on trunks/{port} ({reason})"))
        })
    });
    Some(match blocked {
        Some(why) => format!("The VNI is right, but {why}: `sluice status` names the cause."),
        None => format!(
            "The VNI is right, but bridges/{bridge} has no open port on this host. If it should have one, see `sluice status`; if not, take this host off the sender's flood list."
        ),
    })
}

#[cfg(test)]
mod tests {
    use bridge_model::catalog::reason::DropReason;
    use bridge_model::types::VlanId;

    use super::*;
    use crate::state::testing;

    #[test]
    fn vni_of_a_blocked_vlan_is_not_called_wrong() {
        let text = "hosts: [{name: gw-a}]\ngatewayBridges: [{name: gw}]\n\
                    trunks: [{name: t1, gatewayBridge: gw, host: gw-a, interface: eth1}]\n\
                    vlans: [{vid: 50-51, vni: '{vid+5000}'}]";
        let mut site = SiteView::clone(&testing::shared(text, &["eth1"]).site());
        let blocked = site.view.blocked.entry("t1".parse().unwrap()).or_default();
        blocked.add(VlanId::new(50).ok(), DropReason::LoopCut);
        let of = |vni| remedy(&site, Vni::new(vni).unwrap());

        assert!(of(5050).unwrap().contains("VLAN 50 is blocked on trunks/t1 (loop_cut)"));
        assert!(of(5051).unwrap().contains("bridges/vlan51 has no open port"));
        assert_eq!(of(50500), None);
    }
}
