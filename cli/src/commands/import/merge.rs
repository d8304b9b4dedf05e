//! Merges the rows of a table into the site's bridges and VLAN links. What a table does not speak of stays.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::replicated::Object;
use bridge_model::site::vlan_table::{InvalidTable, Row, Table};
use bridge_model::text::abridge;
use bridge_model::topology::{Bridge, Kind, LinkKey, Metadata, ObjectRef, Topology, VlanLink};
use bridge_model::types::{Name, Vni};

use super::super::assignment::{Assignment, for_vid};
use super::super::{delete, set, vlan_names, vlan_range};
use super::safeguards::Networks;
use super::{LISTED_MAX, invalid};
use crate::failure::Failure;

/// The circumstances of an import.
pub(super) struct Import<'a> {
    pub(super) site: &'a Topology,
    /// The name of the file.
    pub(super) source: &'a str,
    /// `KEY=VALUE` for every VLAN. A cell that is filled in takes precedence.
    pub(super) assignments: &'a [String],
    /// The owner that the import acts as, or an empty text.
    pub(super) owner: &'a str,
    /// The most unlisted VLANs of that owner that may be removed; `None` if they stay.
    pub(super) prune_max: Option<usize>,
    /// The owner's objects that the credential may not remove.
    pub(super) spared: BTreeSet<ObjectRef>,
    /// Whether bridges may lose the VNIs by which VTEPs know them.
    pub(super) may_renumber: bool,
}

#[derive(Debug, Default)]
pub(super) struct Merged {
    /// The objects of the listed VLANs. As in a site document, the daemon gives them their owners.
    pub(super) objects: BTreeMap<ObjectRef, Object>,
    pub(super) removed: BTreeSet<ObjectRef>,
    pub(super) notes: Vec<String>,
}

impl Import<'_> {
    pub(super) fn merge(&self, table: &Table) -> Result<Merged, Failure> {
        let rows = self.by_link(&table.rows)?;
        let gateways: BTreeSet<_> = rows.keys().map(|key| &key.gateway_bridge).collect();
        let (pruned, kept): (Vec<&VlanLink>, Vec<_>) =
            self.site.vlan_links.values().partition(|it| {
                gateways.contains(&it.key.gateway_bridge)
                    && !rows.contains_key(&it.key)
                    && self.may_prune(&ObjectRef::new(Kind::VlanLink, &it.key))
            });
        self.check_end(table, &rows, &pruned)?;
        self.check_prune(&pruned)?;
        // Equal names must not join two networks into one.
        let mut taken: BTreeSet<Name> = kept.iter().map(|link| link.bridge.clone()).collect();
        taken.extend(rows.values().filter_map(|row| row.bridge.clone()));
        let networks = Networks::new(self, &pruned);
        let (mut merged, mut vnis) = (Merged::default(), Vnis::default());
        let mut passed_over = BTreeSet::new();
        for (key, row) in &rows {
            let mut assignments = for_vid(self.assignments, row.vid)?;
            let vni = row.vni.or_else(|| assigned_vni(&assignments));
            let name = self.bridge_name(key, row, &assignments, |name| {
                let is_network = !taken.contains(name) && networks.has(name, vni);
                passed_over.extend(is_network.then(|| name.clone()));
                !is_network && !taken.contains(name)
            })?;
            taken.insert(name.clone());
            assignments.retain(|it| !matches!(it.key(), "bridge" | "gatewayBridge"));
            for object in self.objects(key, name, row, assignments)? {
                if let Object::Bridge(bridge) = object.bare() {
                    vnis.add(bridge, row).map_err(|why| self.mistake(row, &why))?;
                }
                merged.objects.entry(object.reference()).or_insert(object);
            }
        }
        let used: BTreeSet<_> = delete::bridges_in_use(self.site).chain(&taken).collect();
        let mut staying = BTreeSet::new();
        for link in pruned {
            merged.removed.insert(ObjectRef::new(Kind::VlanLink, &link.key));
            let bridge = ObjectRef::new(Kind::Bridge, &link.bridge);
            if !used.contains(&link.bridge) && self.may_prune(&bridge) {
                merged.removed.insert(bridge);
            } else if !taken.contains(&link.bridge) {
                staying.insert(&link.bridge);
            }
        }
        if !staying.is_empty() {
            let names = abridge(staying, LISTED_MAX);
            merged.notes.push(format!("bridges that are in use or not yours stay: {names}"));
        }
        if !passed_over.is_empty() {
            merged.notes.push(format!(
                "new VLANs do not lead into these bridges of their names, which are in use: {}. To join \
                 one, name it in the column `bridge`",
                abridge(passed_over, LISTED_MAX)
            ));
        }
        self.check_vnis(&merged, &vnis.rows)?;
        self.check_renumbering(&merged)?;
        Ok(merged)
    }

    fn mistake(&self, row: &Row, why: &str) -> Failure {
        invalid(self.source, &InvalidTable::at(row.number, why))
    }

    fn may_prune(&self, object: &ObjectRef) -> bool {
        self.prune_max.is_some()
            && !self.spared.contains(object)
            && self.owner == self.site.owner_of(object).map_or("", Name::as_str)
    }

    fn by_link<'r>(&self, rows: &'r [Row]) -> Result<BTreeMap<LinkKey, &'r Row>, Failure> {
        let given = self.assignments.iter().rev().find_map(|it| it.strip_prefix("gatewayBridge="));
        let mut links = BTreeMap::new();
        for row in rows {
            let gateway_bridge = match (&row.gateway_bridge, given) {
                (Some(name), _) => vlan_range::existing(name.as_str(), self.site)
                    .map_err(|failure| self.mistake(row, &failure.brief()))?,
                (None, Some(name)) => vlan_range::existing(name, self.site)?,
                (None, None) => vlan_range::only(self.site, |it| format!("gatewayBridge={it}"))?,
            };
            let key = LinkKey { gateway_bridge, vid: row.vid, inner_vid: row.inner_vid };
            if let Some(Row { number, vid, .. }) = links.insert(key, row) {
                let why = format!(
                    "VLAN {vid} is also in row {number}: list the VLANs of one network, each once"
                );
                return Err(self.mistake(row, &why));
            }
        }
        Ok(links)
    }

    /// A VLAN that is renamed keeps its bridge, and so its ports and MACs.
    fn bridge_name(
        &self,
        key: &LinkKey,
        row: &Row,
        assignments: &[Assignment],
        is_free: impl FnMut(&Name) -> bool,
    ) -> Result<Name, Failure> {
        let given = assignments.iter().rfind(|it| it.key() == "bridge").and_then(Assignment::text);
        let given = given.map(str::parse::<Name>).transpose();
        let given = given.map_err(|why| Failure::Usage(why.to_string()))?;
        let mut names = vlan_names::bridge_names(row.name.as_deref().unwrap_or_default(), key);
        (row.bridge.clone().or(given))
            .or_else(|| Some(self.site.vlan_links.get(key)?.bridge.clone()))
            .or_else(|| names.find(is_free))
            .ok_or_else(|| self.mistake(row, "another network has its name: choose a new one"))
    }

    /// Returns the link and the bridge of a row.
    fn objects(
        &self,
        key: &LinkKey,
        name: Name,
        row: &Row,
        mut assignments: Vec<Assignment>,
    ) -> Result<[Object; 2], Failure> {
        let site = self.site;
        let link = match site.vlan_links.get(key) {
            Some(link) => VlanLink { bridge: name.clone(), ..link.clone() },
            None => VlanLink::new(key.clone(), name.clone()),
        };
        let metadata = |object| Metadata {
            owner: None,
            ..site.metadata.get(&object).cloned().unwrap_or_default()
        };
        let mut of_link = metadata(ObjectRef::new(Kind::VlanLink, key));
        let mut of_bridge = metadata(ObjectRef::new(Kind::Bridge, &name));
        match row.name.as_deref() {
            None => {}
            Some(text) if text.is_empty() || text == name.as_str() => {
                of_link.labels.remove(vlan_names::LABEL);
            }
            Some(text) => _ = of_link.labels.insert(vlan_names::LABEL.to_owned(), text.to_owned()),
        }
        let described = vlan_names::description(site, &link).trim();
        if let Some(text) = row.description.as_ref().filter(|text| *text != described) {
            of_link.description.clone_from(text);
            of_bridge.description.clone_from(text);
        }
        let mut bridge = site.bridges.get(&name).cloned().unwrap_or_else(|| Bridge::new(name));
        if row.has_vni_cell {
            bridge.vni = row.vni;
        }
        assignments.retain(|it| match it.key() {
            "vni" => row.vni.is_none(),
            "description" => row.description.as_ref().is_none_or(String::is_empty),
            _ => true,
        });
        let assigned = |object: Object, is_link: bool| {
            let own =
                assignments.iter().filter(|it| it.is_metadata() || it.is_of_link() == is_link);
            let own: Vec<_> = own.cloned().collect();
            if own.is_empty() { Ok(object) } else { set::assign(&object, &own) }
        };
        Ok([
            assigned(Object::VlanLink(link).with_metadata(of_link), true)?,
            assigned(Object::Bridge(bridge).with_metadata(of_bridge), false)?,
        ])
    }
}

fn assigned_vni(assignments: &[Assignment]) -> Option<Vni> {
    let text = assignments.iter().rfind(|it| it.key() == "vni")?.text()?;
    Vni::new(text.parse().ok()?).ok()
}

/// The VNIs of the rows so far, each with the number of its row.
#[derive(Default)]
struct Vnis {
    by_bridge: BTreeMap<Name, (Option<Vni>, usize)>,
    rows: BTreeMap<Vni, usize>,
}

impl Vnis {
    fn add(&mut self, bridge: &Bridge, row: &Row) -> Result<(), String> {
        match (self.by_bridge.insert(bridge.name.clone(), (bridge.vni, row.number)), bridge.vni) {
            (Some((other, number)), vni) if other != vni => Err(format!(
                "row {number} shares bridges/{}, but has another VNI: give both the same",
                bridge.name
            )),
            (None, Some(vni)) => self.rows.insert(vni, row.number).map_or(Ok(()), |number| {
                Err(format!("VNI {vni} is also in row {number}: give each VLAN its own"))
            }),
            _ => Ok(()),
        }
    }
}
