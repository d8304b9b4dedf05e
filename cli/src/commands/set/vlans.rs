//! `sluice set vlans`: shares the keys out between each VLAN link and its bridge, as `create vlans` does.

use std::collections::BTreeMap;

use bridge_model::replicated::Object;
use bridge_model::topology::{Kind, ObjectRef, Selector, Topology};

use super::super::assignment::{Assignment, for_vid};
use super::super::subject;
use super::{Update, assign};
use crate::failure::Failure;

/// Returns the updates of the VLANs that are in `list` and match `selector`.
pub(super) fn updates(
    site: &Topology,
    list: Option<&str>,
    selector: Option<&Selector>,
    texts: &[String],
) -> Result<Vec<Update>, Failure> {
    let links = match (list, selector) {
        (Some(list), _) => subject::links(site, list)?,
        (None, Some(_)) => site.vlan_links.values().collect(),
        (None, None) => {
            return Err(Failure::Usage(
                "expected: sluice set vlans 100-199 KEY=VALUE...".to_owned(),
            ));
        }
    };
    let mut updates: BTreeMap<ObjectRef, (Update, Object)> = BTreeMap::new();
    for link in links {
        let reference = ObjectRef::new(Kind::VlanLink, &link.key);
        if selector.is_some_and(|selector| !selector.selects(site, &reference)) {
            continue;
        }
        let (mut of_link, of_bridge): (Vec<_>, Vec<_>) =
            for_vid(texts, link.key.vid)?.into_iter().partition(Assignment::is_of_link);
        let named = of_link.iter().rev().find(|it| it.key() == "bridge").and_then(Assignment::text);
        let bridge = ObjectRef::new(Kind::Bridge, named.unwrap_or(link.bridge.as_str()));
        of_link.extend(of_bridge.iter().filter(|it| it.is_metadata()).cloned());
        for (object, assignments) in [(reference, of_link), (bridge, of_bridge)] {
            if assignments.is_empty() {
                continue;
            }
            let current = site.object(&object).ok_or_else(|| Failure::NotFound {
                message: format!(
                    "{object} does not exist\n  create it with `sluice create {object}`"
                ),
            })?;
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
