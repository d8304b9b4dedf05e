//! The compile steps, and the state kept for incremental compiles (ADR 46).
//!
//! Each step rewrites the part of the tables that an [`Extent`] names. A full compile takes the same steps over empty
//! tables.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::input::HostView;
use super::numbering::Numbering;
use super::output::{CompileError, Compiled, FidTable};
use super::passes::interfaces::TrunkClasses;
use super::passes::learning_domains::Plan;
use super::passes::notes::Notes;
use super::passes::{
    flood_groups, interfaces, lags, loop_probes, mirrors, ports, static_macs, switchover, underlay,
};
use super::resolve::{
    Extent, Inputs, Local, Peers, Underlay, VtepFinder, VtepLists, has_same_peers,
    has_same_structure,
};
use crate::topology::{Topology, VlanSet};
use crate::types::{Fid, Name, PortId};

/// Compiles `topology`, which must pass [`Topology::check`], for the host of `view`.
///
/// IDs come from `numbering` and are stable across calls. An error leaves `numbering` unchanged.
pub fn compile(
    topology: &Topology,
    view: &HostView,
    numbering: &mut Numbering,
) -> Result<Compiled, CompileError> {
    Ok(Compilation::new(topology, view, numbering)?.compiled().clone())
}

/// Whether the table of bridge ports has room for `site` on the host of `view`. This builds no tables, so it is cheap.
pub(super) fn has_room_for(site: &Topology, view: &HostView, numbering: &Numbering) -> bool {
    let site = &*view.fabric.merge_into(site);
    let underlay = Underlay::new(site, view, None, &mut numbering.clone());
    let extent = Extent::whole(site, &view.host);
    let local = Local::new(site, view, &extent, underlay, &mut BTreeMap::new());
    Plan::of_routes(&local, VtepFinder::default()).is_ok()
}

/// A compiled site, from which a changed site can be compiled incrementally.
#[derive(Clone, Debug)]
pub struct Compilation {
    /// The site, merged with the objects that a controller adds.
    site: Topology,
    /// The site as it was given, if that differs.
    unmerged: Option<Topology>,
    view: HostView,
    numbering: Numbering,
    peers: Arc<Peers>,
    output: Output,
    bridge_count: usize,
    is_unaffected: bool,
}

/// The compiled tables, and intermediate results too costly to recompute for each change.
#[derive(Clone, Debug, Default)]
struct Output {
    compiled: Compiled,
    /// The VIDs that each trunk is elected to forward, keyed by trunk name.
    elected: BTreeMap<Name, VlanSet>,
    classes: TrunkClasses,
    /// The ports that are not tunnel peers.
    local_ports: Vec<PortId>,
    vteps: VtepLists,
    notes: Notes,
}

impl Compilation {
    /// Compiles in full, as [`compile`] does.
    pub fn new(
        site: &Topology,
        view: &HostView,
        numbering: &mut Numbering,
    ) -> Result<Self, CompileError> {
        Self::compile_from(None, site, view, numbering)
    }

    /// Compiles incrementally. The result equals that of [`new`](Self::new), and shares unchanged parts with `self`.
    ///
    /// `numbering` must be the ID allocation that this compilation produced. IDs may have been retired or released in
    /// it since.
    pub fn next(
        &self,
        site: &Topology,
        view: &HostView,
        numbering: &mut Numbering,
    ) -> Result<Self, CompileError> {
        Self::compile_from(Some(self), site, view, numbering)
    }

    pub const fn compiled(&self) -> &Compiled {
        &self.output.compiled
    }

    /// Number of bridges that had to be compiled.
    pub const fn bridge_count(&self) -> usize {
        self.bridge_count
    }

    /// Whether the changes since the previous compilation do not affect this host, so the result is the same.
    pub const fn is_unaffected(&self) -> bool {
        self.is_unaffected
    }

    fn inputs(&self) -> Inputs<'_> {
        Inputs {
            site: &self.site,
            view: &self.view,
            numbering: &self.numbering,
            peers: &self.peers,
        }
    }

    fn compile_from(
        previous: Option<&Self>,
        site: &Topology,
        view: &HostView,
        numbering: &mut Numbering,
    ) -> Result<Self, CompileError> {
        // Build the site's index first, so that the merged site inherits it.
        site.index();
        // Merging costs as much as the controller has pairs of bridge and VTEP.
        let is_merged =
            |old: &&Self| old.view.fabric == view.fabric && old.unmerged.as_ref() == Some(site);
        let merged = match previous.filter(is_merged) {
            Some(old) => Cow::Owned(old.site.clone()),
            None => view.fabric.merge_into(site),
        };
        let unmerged = matches!(merged, Cow::Owned(_)).then(|| site.clone());
        let (site, last) = (&*merged, previous);
        let previous = previous.filter(|old| has_same_structure(old.inputs(), site, view));
        let same_peers = previous.filter(|old| has_same_peers(old.inputs(), site, view));
        let mut next = numbering.clone();
        let underlay =
            Underlay::new(site, view, same_peers.map(|old| Arc::clone(&old.peers)), &mut next);
        let peers = Arc::clone(&underlay.peers);
        let inputs = Inputs { site, view, numbering, peers: &peers };
        let partial = previous.and_then(|old| Some((old, Extent::between(old.inputs(), inputs)?)));
        let (previous, extent) = partial.unzip();
        let extent = extent.unwrap_or_else(|| Extent::whole(site, &view.host));
        let is_unaffected = same_peers.is_some_and(|old| old.view == *view)
            && extent.bridges.is_empty()
            && extent.vids.is_empty()
            && !extent.is_whole;
        let mut output = previous.map_or_default(|old| old.output.clone());
        if !is_unaffected {
            let local = Local::new(site, view, &extent, underlay, &mut output.elected);
            let finder = last.map(|old| VtepFinder::after(&old.output.vteps, old.inputs(), inputs));
            let plan = Plan::new(&local, finder.unwrap_or_default())?;
            output.update(&local, &plan, previous, &mut next)?;
        }
        numbering.clone_from(&next);
        let (site, view, bridge_count) = (site.clone(), view.clone(), extent.bridges.len());
        Ok(Self {
            site,
            unmerged,
            view,
            numbering: next,
            peers,
            output,
            bridge_count,
            is_unaffected,
        })
    }
}

impl Output {
    fn update(
        &mut self,
        local: &Local<'_>,
        plan: &Plan,
        previous: Option<&Compilation>,
        numbering: &mut Numbering,
    ) -> Result<(), CompileError> {
        plan.assign_ids(local, numbering)?;
        plan.keep_vteps(local, &mut self.vteps);
        if let Some(previous) = previous {
            self.clear_extent(local.extent, previous);
        }
        let Compiled { tables, static_macs, watched, notes } = &mut self.compiled;
        if previous.is_none_or(|old| !Arc::ptr_eq(&old.peers, &local.underlay.peers)) {
            underlay::update(local, numbering, &mut tables.underlay);
        }
        let old_names = previous.map_or_default(|old| old.numbering.port_names().clone());
        ports::update(local, numbering, &old_names, &mut self.local_ports, &mut tables.ports);
        plan.write(local, numbering, tables);
        let old_groups = previous.map(|old| &old.compiled().tables.underlay.groups);
        if old_groups.is_none_or(|old| old.by_vni != tables.underlay.groups.by_vni) {
            flood_groups::join(local, &mut tables.underlay.groups);
        }
        interfaces::update(local, numbering, &mut self.classes, &mut tables.interfaces);
        tables.pseudowires = local.pseudowires.iter().map(|(table, _)| *table).collect();
        tables.lags = lags::build(local, numbering);
        tables.switchovers.extend(switchover::build(local, numbering));
        tables
            .switchovers
            .sort_by(|a, b| (&a.gateway_bridge, a.vid).cmp(&(&b.gateway_bridge, b.vid)));
        let mut mirror_notes = Vec::new();
        tables.mirrors = mirrors::build(local, numbering, &mut mirror_notes);
        *watched = loop_probes::build(local, watched);
        for bridge in &local.extent.bridges {
            let mac_notes = static_macs::add(local, numbering, bridge, static_macs);
            let table =
                numbering.fid_of_bridge(bridge, None).and_then(|fid| tables.fids.get(fid.index()));
            self.notes.update_bridge(local, bridge, table, mac_notes);
        }
        self.notes.transit.update(local);
        *notes = self.notes.list(local, mirror_notes);
        Ok(())
    }

    /// Removes the table entries under the old fids and VNIs of `extent`.
    fn clear_extent(&mut self, extent: &Extent, previous: &Compilation) {
        let Compiled { tables, static_macs, .. } = &mut self.compiled;
        for domain in extent.domains(&previous.numbering) {
            if let Some(fid) = previous.numbering.fid_of(&domain) {
                tables.fids.fill(domain.indices(fid), FidTable::default());
            }
        }
        let is_kept = |fid: Fid| tables.fids[fid.index()].owner.is_some();
        tables.switchovers.retain(|switchover| is_kept(switchover.fid));
        for bridge in extent.bridges.iter().filter_map(|name| previous.site.bridges.get(name)) {
            if let Some(vni) = &bridge.vni {
                tables.underlay.vnis.remove(vni);
                tables.underlay.groups.by_vni.remove(vni);
            }
            for key in previous.site.statics_of(&bridge.name).map(|entry| &entry.key) {
                if let Some(fid) = previous.numbering.fid_of_bridge(&key.bridge, key.payload_vid) {
                    static_macs.remove(&(fid, key.mac));
                }
            }
        }
    }
}
