//! The checks that keep an import from joining, renumbering or removing what the table does not mean.

use std::collections::{BTreeMap, BTreeSet};

use bridge_model::replicated::Object;
use bridge_model::site::vlan_table::{Column, InvalidTable, Row, Table};
use bridge_model::text::{Quoted, abridge};
use bridge_model::topology::{ControlPlane, Kind, LinkKey, ObjectRef, VlanLink};
use bridge_model::types::{Name, Vni};

use super::super::delete;
use super::super::get::vlans_csv;
use super::merge::{Import, Merged};
use super::{LISTED_MAX, invalid};
use crate::failure::Failure;

/// The bridges that are networks of their own, which a VLAN does not join for having their name.
pub(super) struct Networks<'a> {
    import: &'a Import<'a>,
    in_use: BTreeSet<&'a Name>,
    /// The bridges of pruned links. A VLAN that gets another VID under the same name takes its bridge along.
    released: BTreeSet<&'a Name>,
}

impl<'a> Networks<'a> {
    pub(super) fn new(import: &'a Import<'a>, pruned: &[&'a VlanLink]) -> Self {
        let released = pruned.iter().map(|link| &link.bridge).collect();
        Self { import, in_use: delete::bridges_in_use(import.site).collect(), released }
    }

    /// Whether the bridge `name` is such a network, for a VLAN that is to have `vni`.
    pub(super) fn has(&self, name: &Name, vni: Option<Vni>) -> bool {
        let Import { site, owner, .. } = self.import;
        let Some(bridge) = site.bridges.get(name) else { return false };
        let of_bridge = site.owner_of(&ObjectRef::new(Kind::Bridge, name));
        let is_used = self.in_use.contains(name) || bridge.vni.is_some_and(|own| Some(own) != vni);
        of_bridge.is_some_and(|it| it.as_str() != *owner)
            || is_used && !self.released.contains(name)
    }
}

impl Import<'_> {
    /// Refuses a table without a last line end, if the site has what would have followed.
    pub(super) fn check_end(
        &self,
        table: &Table,
        rows: &BTreeMap<LinkKey, &Row>,
        pruned: &[&VlanLink],
    ) -> Result<(), Failure> {
        let last = rows.iter().find(|(_, row)| Some(**row) == table.rows.last());
        let (Some(end), Some((key, row))) = (table.open_end, last) else { return Ok(()) };
        let refuse = |sign: String| Err(invalid(self.source, &end.cut(&sign)));
        // In a sorted table, a VLAN that is missing between two rows was left out on purpose.
        let first = table.rows.first().filter(|_| table.rows.is_sorted_by_key(|it| it.vid));
        let is_between =
            |link: &VlanLink| first.is_some_and(|it| (it.vid..row.vid).contains(&link.key.vid));
        if let Some(link) = pruned.iter().find(|link| !is_between(link)) {
            return refuse(format!("VLAN {} would be pruned", link.key.vid));
        }
        let read = end.column.and_then(|column| {
            let known = vlans_csv::cell(self.site, self.site.vlan_links.get(key)?, column)?;
            Some((cell(row, column)?, known))
        });
        match read {
            Some((read, known)) if known.starts_with(&read) && known != read => {
                refuse(format!("{} is the beginning of {}", Quoted(&read), Quoted(&known)))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn check_prune(&self, pruned: &[&VlanLink]) -> Result<(), Failure> {
        let Some(most) = self.prune_max.filter(|most| pruned.len() > *most) else { return Ok(()) };
        Err(Failure::Site(format!(
            "{} lacks {} of your VLANs, and --max-prune is {most}: {}\n  \
             nothing was changed; check the table, or raise --max-prune",
            self.source,
            pruned.len(),
            abridge(pruned.iter().map(|link| link.key.vid), LISTED_MAX)
        )))
    }

    /// Refuses a row whose VNI is that of a bridge outside the table. `rows` has the row of each VNI.
    pub(super) fn check_vnis(
        &self,
        merged: &Merged,
        rows: &BTreeMap<Vni, usize>,
    ) -> Result<(), Failure> {
        for bridge in self.site.bridges.values() {
            let Some((vni, row)) = bridge.vni.and_then(|vni| rows.get_key_value(&vni)) else {
                continue;
            };
            let object = ObjectRef::new(Kind::Bridge, &bridge.name);
            if !merged.objects.contains_key(&object) && !merged.removed.contains(&object) {
                let why = format!(
                    "VNI {vni} belongs to {object}: to join that network, write {} in the column `bridge`",
                    bridge.name
                );
                return Err(invalid(self.source, &InvalidTable::at(*row, why)));
            }
        }
        Ok(())
    }

    /// Refuses to take from a bridge or a VLAN the VNI by which VTEPs reach it, as a broken lookup in a spreadsheet would.
    pub(super) fn check_renumbering(&self, merged: &Merged) -> Result<(), Failure> {
        let (site, index) = (self.site, self.site.index());
        let has_controller =
            site.tunnel_zones.values().any(|zone| zone.control_plane != ControlPlane::None);
        let vni_after = |name: &Name| match merged
            .objects
            .get(&ObjectRef::new(Kind::Bridge, name))
            .map(Object::bare)
        {
            Some(Object::Bridge(bridge)) => bridge.vni,
            _ => site.bridges.get(name)?.vni,
        };
        let cut_off = merged.objects.values().filter_map(|object| {
            let (name, vni) = match object.bare() {
                Object::Bridge(bridge) => (&bridge.name, bridge.vni),
                Object::VlanLink(link) => {
                    (&site.vlan_links.get(&link.key)?.bridge, vni_after(&link.bridge))
                }
                _ => return None,
            };
            let old = site.bridges.get(name)?.vni.filter(|old| Some(*old) != vni)?;
            // The site's own hosts follow a new VNI together, but they need one.
            let spans_hosts =
                || index.port_hosts(name).any(|it| index.zones_of_host(it).count() > 0);
            let is_used = has_controller
                || index.tunnels_of_bridge(name).next().is_some()
                || vni.is_none() && spans_hosts();
            let new = vni.map_or_else(|| "none".to_owned(), |vni| vni.to_string());
            is_used.then(|| format!("{name} ({old} -> {new})"))
        });
        let cut_off: BTreeSet<_> = cut_off.collect();
        if cut_off.is_empty() || self.may_renumber {
            return Ok(());
        }
        Err(Failure::Site(format!(
            "{} would cut these bridges off from their VTEPs, by changing their VNIs: {}\n  \
             nothing was changed; check the table and `vni=`, or add --renumber if you mean it",
            self.source,
            abridge(cut_off, LISTED_MAX)
        )))
    }
}

/// The text of a cell whose beginning alone is a valid value. A shortened VID names another VLAN.
fn cell(row: &Row, column: Column) -> Option<String> {
    match column {
        Column::Name => row.name.clone(),
        Column::Description => row.description.clone(),
        Column::Vni => row.has_vni_cell.then(|| row.vni.map_or_default(|vni| vni.to_string())),
        Column::Bridge => row.bridge.as_ref().map(ToString::to_string),
        Column::Vid | Column::GatewayBridge | Column::InnerVid => None,
    }
}
