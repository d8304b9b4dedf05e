//! Look-ups in the site that several stages share.

use std::collections::BTreeSet;

use crate::topology::{LinkKey, Topology, VlanLink};
use crate::types::{Name, VlanId};

/// The gateway bridges with a trunk on `host`.
pub(crate) fn gateways_of<'a>(site: &'a Topology, host: &Name) -> BTreeSet<&'a Name> {
    let trunks = site.trunks.values();
    let here = trunks.filter(|trunk| site.links_of_trunk(trunk).iter().any(|on| on.host == *host));
    here.map(|trunk| &trunk.gateway_bridge).collect()
}

/// The VLAN link of a VID, or its QinQ pairs.
pub(crate) fn links_at<'a>(
    site: &'a Topology,
    gateway: &Name,
    vid: VlanId,
) -> impl Iterator<Item = &'a VlanLink> + use<'a> {
    let key = |inner_vid| LinkKey { gateway_bridge: gateway.clone(), vid, inner_vid };
    site.vlan_links.range(key(None)..=key(VlanId::new(VlanId::MAX).ok())).map(|(_, link)| link)
}
