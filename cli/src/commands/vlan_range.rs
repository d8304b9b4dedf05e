//! VLANs as the command line names them: `100-199`, or `gw/10,20-30` with their gateway bridge.

use bridge_model::text::Quoted;
use bridge_model::topology::{AllowedVlans, LinkKey, Topology, VlanSet};
use bridge_model::types::{Name, VlanId};

use crate::failure::Failure;

/// A set of VIDs on one gateway bridge.
#[derive(Debug)]
pub(super) struct VlanRange {
    pub(super) gateway_bridge: Name,
    pub(super) vids: VlanSet,
}

impl VlanRange {
    /// Parses a range. The gateway bridge may be omitted if the site has only one.
    pub(super) fn in_site(text: &str, site: &Topology) -> Result<Self, Failure> {
        if let Some((gateway_bridge, list)) = text.split_once('/') {
            return Ok(Self { gateway_bridge: existing(gateway_bridge, site)?, vids: vids(list)? });
        }
        let vids = vids(text)?;
        Ok(Self { gateway_bridge: only(site, |first| format!("{first}/{vids}"))?, vids })
    }

    /// Parses a VLAN link name that contains a range, such as `gw/100-199`; `None` if it names a single link.
    pub(super) fn of_links(name: &str) -> Option<Result<Self, Failure>> {
        let (gateway, list) = name.split_once('/').filter(|(_, list)| list.contains([',', '-']))?;
        let gateway = gateway.parse::<Name>().map_err(|why| Failure::Usage(why.to_string()));
        Some(gateway.and_then(|gateway_bridge| Ok(Self { gateway_bridge, vids: vids(list)? })))
    }

    /// Returns the key of the VLAN link for `vid`.
    pub(super) fn link(&self, vid: VlanId) -> LinkKey {
        LinkKey { gateway_bridge: self.gateway_bridge.clone(), vid, inner_vid: None }
    }
}

/// Returns the site's only gateway bridge. If there are several, `example` shows how to name one.
pub(super) fn only(site: &Topology, example: impl Fn(&Name) -> String) -> Result<Name, Failure> {
    match (site.gateway_bridges.keys().next(), site.gateway_bridges.len()) {
        (Some(only), 1) => Ok(only.clone()),
        (Some(first), count) => Err(Failure::Usage(format!(
            "the site has {count} gateway bridges: name one, as in {}",
            example(first)
        ))),
        (None, _) => Err(Failure::NotFound {
            message: "the site has no gateway bridge\n  \
                      create one with `sluice create gatewayBridge gw`"
                .to_owned(),
        }),
    }
}

/// Looks up a gateway bridge by name.
pub(super) fn existing(name: &str, site: &Topology) -> Result<Name, Failure> {
    let found = site.gateway_bridges.get(name).map(|gateway| gateway.name.clone());
    found.ok_or_else(|| Failure::NotFound {
        message: format!(
            "the site has no gateway bridge {}\n  see `sluice get gatewayBridges`",
            Quoted(name)
        ),
    })
}

/// Parses a non-empty VID list, such as `10,20-30`.
pub(super) fn vids(list: &str) -> Result<VlanSet, Failure> {
    match list.parse::<AllowedVlans>() {
        Ok(AllowedVlans::Only(vids)) if !vids.is_empty() => Ok(vids),
        Err(why) if !list.trim().is_empty() => Err(Failure::Usage(why.to_string())),
        _ => Err(Failure::Usage(format!("{}: expected VIDs such as 10,20-30", Quoted(list)))),
    }
}
