//! The name and description of a VLAN in a table, and where the site keeps them.

use bridge_model::topology::{Kind, LinkKey, ObjectRef, Topology, VlanLink};
use bridge_model::types::{InvalidName, Name};

/// The label of a VLAN link that holds the VLAN's name, where that is not the name of its bridge.
pub(super) const LABEL: &str = "vlan-name";

pub(super) fn name<'a>(site: &'a Topology, link: &'a VlanLink) -> &'a str {
    let metadata = site.metadata.get(&ObjectRef::new(Kind::VlanLink, &link.key));
    metadata.and_then(|it| it.labels.get(LABEL)).map_or(link.bridge.as_str(), String::as_str)
}

/// The link's description, or else the bridge's.
pub(super) fn description<'a>(site: &'a Topology, link: &VlanLink) -> &'a str {
    let both =
        [ObjectRef::new(Kind::VlanLink, &link.key), ObjectRef::new(Kind::Bridge, &link.bridge)];
    let mut texts = both.iter().filter_map(|it| Some(site.metadata.get(it)?.description.as_str()));
    texts.find(|text| !text.is_empty()).unwrap_or_default()
}

/// The names that the bridge of a new VLAN may get, the best first: `Guest-WiFi`, `vlan10` and `gw-vlan10`.
pub(super) fn bridge_names(name: &str, key: &LinkKey) -> impl Iterator<Item = Name> + use<> {
    let own = name.parse().map_or_else(|error: InvalidName| error.suggestion(), Some);
    let inner = key.inner_vid.map_or_default(|inner| format!(".{inner}"));
    let numbered = format!("vlan{}{inner}", key.vid);
    let qualified = format!("{}-{numbered}", key.gateway_bridge);
    [own, numbered.parse().ok(), qualified.parse().ok()].into_iter().flatten()
}
