//! `sluice set vlans`: shares the keys out between each VLAN link and its bridge, as `create vlans` does.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::replicated::Object;
use bridge_model::topology::{Kind, ObjectRef, Selector, Topology, VlanLink};

use super::super::assignment::{Assignment, for_vid};
use super::super::subject;
use super::{Update, assign, resolve_relative};
use crate::failure::Failure;

/// Returns the updates of the VLANs that are in `list` and match `selector`.
pub(super) fn updates(
    site: &Topology,
    list: Option<&str>,
    selector: Option<&Selector>,
    texts: &[String],
) -> Result<Vec<Update>, Failure> {
    let mut links = match (list, selector) {
        (Some(list), _) => single_tagged(site, list)?,
        (None, Some(_)) => site.vlan_links.values().collect(),
        (None, None) => {
            return Err(Failure::Usage(
                "expected: sluice set vlans 100-199 KEY=VALUE...".to_owned(),
            ));
        }
    };
    links.retain(|link| selector.is_none_or(|it| it.selects(site, &reference(link))));
    let unnamed = unnamed_links(site, &links);
    let mut updates: BTreeMap<ObjectRef, (Update, Object)> = BTreeMap::new();
    for link in links {
        let (mut of_link, of_bridge): (Vec<_>, Vec<_>) =
            for_vid(texts, link.key.vid)?.into_iter().partition(Assignment::is_of_link);
        let named = of_link.iter().rev().find(|it| it.key() == "bridge").and_then(Assignment::text);
        let name = named.unwrap_or(link.bridge.as_str());
        let bridge = ObjectRef::new(Kind::Bridge, name);
        if let Some(other) = unnamed.get(name)
            && !of_bridge.iter().all(Assignment::is_metadata)
        {
            return Err(Failure::Usage(format!(
                "{other} leads into {bridge} too, and would be affected\n  name that VLAN as well, or use `sluice set {bridge}`"
            )));
        }
        of_link.extend(of_bridge.iter().filter(|it| it.is_metadata()).cloned());
        for (object, assignments) in [(reference(link), of_link), (bridge, of_bridge)] {
            if assignments.is_empty() {
                continue;
            }
            let current = site.object(&object).ok_or_else(|| Failure::NotFound {
                message: format!(
                    "{object} does not exist\n  create it with `sluice create {object}`"
                ),
            })?;
            let assignments = resolve_relative(site, &current, &assignments)?;
            let changed = assign(&current, &assignments)?;
            if updates.get(&object).is_some_and(|(_, earlier)| *earlier != changed) {
                return Err(Failure::Usage(format!(
                    "the VLANs share {object}, but {{vid}} gives it different keys for each"
                )));
            }
            updates.insert(object, (Update { current, etag: String::new(), assignments }, changed));
        }
    }
    Ok(updates.into_values().map(|(update, _)| update).collect())
}

fn reference(link: &VlanLink) -> ObjectRef {
    ObjectRef::new(Kind::VlanLink, &link.key)
}

/// Returns the links in `list` without an inner VID, as `delete vlans` does.
fn single_tagged<'a>(site: &'a Topology, list: &str) -> Result<Vec<&'a VlanLink>, Failure> {
    let (plain, stacked): (Vec<_>, Vec<_>) =
        subject::links(site, list)?.into_iter().partition(|link| link.key.inner_vid.is_none());
    match stacked.first() {
        Some(link) if plain.is_empty() => Err(Failure::Usage(format!(
            "VLAN {list} has only links with an inner VID\n  name one, as in `sluice set {}`",
            reference(link)
        ))),
        _ => Ok(plain),
    }
}

/// Returns one link that is not among `named` for each bridge that has any.
fn unnamed_links<'a>(site: &'a Topology, named: &[&VlanLink]) -> BTreeMap<&'a str, ObjectRef> {
    let named: BTreeSet<_> = named.iter().map(|link| &link.key).collect();
    let others = site.vlan_links.values().filter(|link| !named.contains(&link.key));
    others.map(|link| (link.bridge.as_str(), reference(link))).collect()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    const SITE: &str = "
bridges: [{name: a}, {name: inner}, {name: shared}]
gatewayBridges: [{name: gw}, {name: far}]
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: a}
- {gatewayBridge: gw, vid: 11, innerVid: 5, bridge: inner}
- {gatewayBridge: gw, vid: 20, bridge: shared}
- {gatewayBridge: far, vid: 20, bridge: shared}
";

    fn changed(list: &str, key: &str) -> Result<usize, Failure> {
        let site = bridge_model::site::parse("site.yaml", SITE).unwrap();
        updates(&site, Some(list), None, &[key.to_owned()]).map(|updates| updates.len())
    }

    #[test]
    fn outer_vid_spares_the_bridges_of_inner_vlans() {
        assert_eq!(changed("gw/10-11", "ageing=60s").unwrap(), 1);
        assert_matches!(changed("gw/11", "ageing=60s"), Err(Failure::Usage(_)));
    }

    #[test]
    fn bridge_that_an_unnamed_vlan_shares_takes_only_metadata() {
        let Err(Failure::Usage(message)) = changed("gw/20", "ageing=60s") else { panic!() };

        assert!(message.starts_with("vlanLinks/far/20 leads into bridges/shared"), "{message}");
        assert_eq!(changed("gw/20", "labels.x=y").unwrap(), 2);
    }
}
