//! `KEY+=ITEMS` and `KEY-=ITEMS`: adding items to a list and removing them.

use bridge_model::replicated::Object;
use bridge_model::topology::{
    AllowedVlans, GatewayBridge, Kind, Topology, TrunkPort, VlanSet, VniSet,
};
use serde_json::Value;

use super::super::assignment::Assignment;
use super::{assign, keys_of};
use crate::failure::Failure;

pub(super) fn is_relative(assignment: &Assignment) -> bool {
    assignment.without_operator().is_some()
}

/// Replaces each `+=` and `-=` with the assignment of the resulting list.
pub(super) fn resolve_relative(
    site: &Topology,
    current: &Object,
    assignments: &[Assignment],
) -> Result<Vec<Assignment>, Failure> {
    let mut done: Vec<Assignment> = Vec::new();
    for assignment in assignments {
        let Some((items, adds)) = assignment.without_operator() else {
            refuse_swapped_operator(current, assignment)?;
            done.push(assignment.clone());
            continue;
        };
        let earlier: Vec<_> = done.iter().filter(|it| it.key() == items.key()).cloned().collect();
        let edit = ListEdit { object: &assign(current, &earlier)?, items, adds };
        done.push(edit.resolve(site)?);
    }
    if current.reference().kind == Kind::Tunnel && assignments.iter().any(is_relative) {
        refuse_futile_removal(site, &assign(current, &done)?, assignments)?;
    }
    Ok(done)
}

/// Whether the site file's parser takes these items as a list for the key of `assignment`.
fn takes_list(object: &Object, assignment: &Assignment, items: &[Value]) -> bool {
    assign(object, &[assignment.with_value(items.into())]).is_ok()
}

/// Refuses `KEY=+5`, which would replace the list that `KEY+=5` adds to.
fn refuse_swapped_operator(object: &Object, assignment: &Assignment) -> Result<(), Failure> {
    let Some(items) = assignment.text().and_then(|text| text.strip_prefix('+')) else {
        return Ok(());
    };
    if !takes_list(object, assignment, &[items.into()]) {
        return Ok(());
    }
    let (object, key) = (object.reference(), assignment.path().join("."));
    Err(Failure::Site(format!(
        "{object}: {key}=+: write `{key}+={items}` to add to the list, or `{key}={items}` to replace it"
    )))
}

/// Refuses to remove a bridge from one key of a tunnel while the other key still carries it in `changed`. A command that
/// also sets or extends the other key moves the bridge there on purpose.
fn refuse_futile_removal(
    site: &Topology,
    changed: &Object,
    assignments: &[Assignment],
) -> Result<(), Failure> {
    let Object::Tunnel(tunnel) = changed.bare() else { return Ok(()) };
    let is_given = |key| assignments.iter().any(|it| it.key().trim_end_matches('+') == key);
    let removals = assignments.iter().filter_map(Assignment::without_operator);
    for (items, _) in removals.filter(|(_, adds)| !adds) {
        let typed = assign(changed, std::slice::from_ref(&items))?;
        let Object::Tunnel(typed) = typed.bare() else { continue };
        for bridge in site.bridges_of_tunnel(tunnel) {
            let (name, Some(vni)) = (&bridge.name, bridge.vni) else { continue };
            let why = match items.key() {
                "bridges"
                    if !is_given("vnis")
                        && tunnel.selects(bridge)
                        && typed.bridges.contains(name) =>
                {
                    format!("by its VNI: add `vnis-={vni}`")
                }
                "vnis"
                    if !is_given("bridges")
                        && typed.selects(bridge)
                        && tunnel.bridges.contains(name) =>
                {
                    format!("by its name: add `bridges-={name}`")
                }
                _ => continue,
            };
            let (object, key) = (changed.reference(), items.key());
            return Err(Failure::Site(format!(
                "{object}: {key}-=: the tunnel would still carry {name} {why}, or set the list with `{key}=`"
            )));
        }
    }
    Ok(())
}

/// One `+=` or `-=`.
struct ListEdit<'a> {
    object: &'a Object,
    /// The key, with the items to add or remove as its value.
    items: Assignment,
    adds: bool,
}

impl ListEdit<'_> {
    fn resolve(mut self, site: &Topology) -> Result<Assignment, Failure> {
        if self.items.key() == "sourceGuard" {
            if keys_of(self.object)?["sourceGuard"].is_null() {
                return Err(self.refuse("there is no source guard: turn it on with `sourceGuard=`"));
            }
            if self.items.path().len() == 1 {
                self.items = self.items.nested("addresses");
            }
        }
        // The parser checks the key and the items, and gives them the form in which the object has them.
        let typed = assign(self.object, std::slice::from_ref(&self.items))?;
        match (self.items.key(), self.object.bare(), typed.bare()) {
            ("allowed", Object::Trunk(trunk), _) => self.allowed(site, trunk),
            ("preferred", Object::Trunk(trunk), Object::Trunk(typed)) => {
                Ok(vlan_list("preferred", &self.vids(&trunk.preferred, &typed.preferred)))
            }
            ("vnis", Object::Tunnel(tunnel), Object::Tunnel(typed)) => {
                let combine = if self.adds { VniSet::union } else { VniSet::difference };
                Ok(Assignment::new("vnis", &combine(&tunnel.vnis, &typed.vnis).to_string()))
            }
            _ if takes_list(self.object, &self.items, &self.list_of(&typed)?) => {
                let (mut list, items) = (self.list_of(self.object)?, self.list_of(&typed)?);
                for item in items {
                    if !self.adds {
                        list.retain(|other| *other != item);
                    } else if !list.contains(&item) {
                        list.push(item);
                    }
                }
                Ok(self.items.with_value(list.into()))
            }
            _ => Err(self.refuse("the key holds no list: set it with `=`")),
        }
    }

    fn refuse(&self, why: &str) -> Failure {
        let (key, operator) = (self.items.path().join("."), if self.adds { '+' } else { '-' });
        Failure::Site(format!("{}: {key}{operator}=: {why}", self.object.reference()))
    }

    /// The items that an object has under the key.
    fn list_of(&self, object: &Object) -> Result<Vec<Value>, Failure> {
        let keys = keys_of(object)?;
        Ok(match self.items.path().iter().fold(&keys, |value, key| &value[key]) {
            Value::Null => Vec::new(),
            Value::Array(items) => items.clone(),
            item => vec![item.clone()],
        })
    }

    fn vids(&self, before: &VlanSet, items: &VlanSet) -> VlanSet {
        if self.adds { before.union(items) } else { before.difference(items) }
    }

    fn allowed(&self, site: &Topology, trunk: &TrunkPort) -> Result<Assignment, Failure> {
        let Ok(AllowedVlans::Only(vids)) = self.items.text().unwrap_or_default().parse() else {
            return Err(self.refuse("expected VIDs such as 10,20-30"));
        };
        let before = trunk.allowed.clone().unwrap_or_else(|| implied_list(site, trunk));
        let after = self.vids(&before, &vids);
        if self.adds && trunk.allowed.is_none() && after == before {
            return Assignment::parse("allowed=");
        }
        Ok(vlan_list("allowed", &after))
    }
}

fn vlan_list(key: &str, vids: &VlanSet) -> Assignment {
    Assignment::new(key, &if vids.is_empty() { "none".to_owned() } else { vids.to_string() })
}

/// Returns the list under which a trunk without one carries the same frames as now: every VID, except those of an
/// underlay on its interfaces. With transit, a listed VID passes between trunks even without a link, so the list holds
/// only the VIDs in use.
fn implied_list(site: &Topology, trunk: &TrunkPort) -> VlanSet {
    if site.gateway_bridges.get(&trunk.gateway_bridge).is_some_and(GatewayBridge::transits) {
        let mut vids = site.carried_vids(trunk);
        vids.extend(trunk.native);
        return vids;
    }
    let mut vids = VlanSet::all();
    for binding in site.links_of_trunk(trunk) {
        for link in site.hosts.get(&binding.host).into_iter().flat_map(|host| &host.underlay) {
            if let Some(vlan) = link.vlan
                && site.interfaces_of_link(link).any(|name| *name == binding.interface)
            {
                vids.remove(vlan);
            }
        }
    }
    vids
}
