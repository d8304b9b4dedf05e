//! The bridge ports that the site binds to this host, and what each does with data.

use std::collections::BTreeMap;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Class, HostView, LeftOut, Link, Tables, TaggedClasses};
use bridge_model::topology::{AdminState, Binding, Kind, Lag, ObjectRef, Topology, VlanSet};
use bridge_model::types::{Fid, InterfaceId, Name, VlanId};

/// What a port does with data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    /// It forwards.
    Forwarding,
    /// Other trunks of its gateway bridge forward all its VLANs.
    Standby,
    /// It, its bridge or its gateway bridge is administratively down.
    AdminDown,
    /// Its interface has no carrier.
    LinkDown,
    /// Its interface is missing from the node file, or from the machine, or the host has no room for it.
    Waiting,
    /// This host has shut it by itself: a loop, or a guard.
    Shut,
}

/// A bridge port of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortView {
    /// Its name.
    pub name: Name,
    /// [`Kind::Trunk`] or [`Kind::AccessPort`].
    pub kind: Kind,
    /// The bridge or gateway bridge it belongs to.
    pub bridge: Name,
    /// The interface or the aggregation it is bound to.
    pub interface: Name,
    /// That interface, if the node file has it; of an aggregation the first member that it has.
    pub interface_id: Option<InterfaceId>,
    /// The members, of an aggregation.
    pub members: Vec<Name>,
    /// Administrative state of the port itself.
    pub admin: AdminState,
    /// What it does with data.
    pub state: PortState,
    /// The VIDs that it forwards; empty for an access port.
    pub forwarding: VlanSet,
}

/// What a trunk does whose lease is over: its tables stay as they are, since it may be back at once.
pub fn without_lease(port: &PortView) -> PortView {
    let state = match port.state {
        PortState::Forwarding => PortState::Standby,
        other => other,
    };
    PortView { state, forwarding: VlanSet::default(), ..port.clone() }
}

impl PortView {
    /// `trunks/<name>` or `accessPorts/<name>`.
    pub fn object(&self) -> ObjectRef {
        ObjectRef::new(self.kind, &self.name)
    }
}

/// The ports that `topology` binds to the host of `view`, in the order of their names. `absent` says
/// which interfaces of the node file are not there.
pub fn local(
    topology: &Topology,
    view: &HostView,
    tables: &Tables,
    absent: impl Fn(InterfaceId) -> bool,
) -> Vec<PortView> {
    let here = Here { view, tables, absent: &absent };
    let names = view.interfaces.iter().map(|interface| &interface.name);
    let ids: BTreeMap<&Name, InterfaceId> = names.zip((0..=u16::MAX).map(InterfaceId)).collect();
    let trunks = topology.trunks.values().filter_map(|trunk| {
        let links = topology.links_of_trunk(trunk).iter().filter(|link| link.host == view.host);
        let links: Vec<&Binding> = links.collect();
        let binding = links.iter().find(|link| view.interface_id(&link.interface).is_some());
        let binding = binding.or(links.first())?;
        let lag = topology.lag_of_trunk(trunk);
        let gateway = topology.gateway_bridges.get(&trunk.gateway_bridge)?;
        let up = trunk.admin.is_up() && gateway.admin.is_up();
        let linked = gateway.transits().then(|| topology.linked_vids(&gateway.name));
        let (interface_id, forwarding, standby) = here.trunk(binding, linked.as_ref());
        let link = lag.map_or_else(|| here.link(interface_id), |lag| here.link_of(lag));
        Some(PortView {
            name: trunk.name.clone(),
            kind: Kind::Trunk,
            bridge: trunk.gateway_bridge.clone(),
            interface: lag.map_or(&binding.interface, |lag| &lag.name).clone(),
            interface_id,
            members: lag.map_or_else(Vec::new, |_| {
                links.iter().map(|link| link.interface.clone()).collect()
            }),
            admin: trunk.admin,
            state: here.state(
                &trunk.name,
                (interface_id, link),
                up,
                standby && forwarding.is_empty(),
            ),
            forwarding,
        })
    });
    let index = topology.index();
    let accesses = index.ports_of_host(&view.host).filter_map(|name| {
        let port = topology.access_ports.get(name)?;
        let binding = port.binding.as_ref()?;
        let bridge = topology.bridges.get(&port.bridge)?;
        let interface_id = ids.get(&binding.interface).copied();
        Some(PortView {
            name: port.name.clone(),
            kind: Kind::AccessPort,
            bridge: port.bridge.clone(),
            interface: binding.interface.clone(),
            interface_id,
            members: Vec::new(),
            admin: port.admin,
            state: here.state(
                &port.name,
                (interface_id, here.link(interface_id)),
                port.admin.is_up() && bridge.admin.is_up(),
                false,
            ),
            forwarding: VlanSet::default(),
        })
    });
    let mut ports: Vec<_> = trunks.chain(accesses).collect();
    for port in &mut ports {
        let LeftOut { bridges, gateway_bridges } = &view.left_out;
        let left_out = if port.kind == Kind::Trunk { gateway_bridges } else { bridges };
        if left_out.contains(&port.bridge) {
            port.state = PortState::Waiting;
        }
    }
    ports.sort_by(|a, b| a.name.cmp(&b.name));
    ports
}

struct Here<'a> {
    view: &'a HostView,
    tables: &'a Tables,
    absent: &'a dyn Fn(InterfaceId) -> bool,
}

impl Here<'_> {
    /// The interface of a trunk of this host, the VIDs it forwards, and whether others forward some. What
    /// only passes from trunk to trunk, of the `linked` VIDs of a gateway bridge with transit, others do.
    fn trunk(
        &self,
        binding: &Binding,
        linked: Option<&VlanSet>,
    ) -> (Option<InterfaceId>, VlanSet, bool) {
        let id = self.view.interface_id(&binding.interface);
        let table = id.and_then(|id| self.tables.interfaces.get(id.index()));
        let mut forwarding = VlanSet::default();
        let mut standby = false;
        let is_transit = |fid: Fid| self.tables.fids.get(fid.index()).is_some_and(|t| t.is_transit);
        if let Some(TaggedClasses::Trunk { classes, .. }) = table.map(|table| &table.tagged) {
            for vid in VlanId::all() {
                match classes.get(vid) {
                    Class::Forward { fid, .. }
                        if linked.is_some_and(|linked| linked.contains(vid))
                            && is_transit(*fid) =>
                    {
                        standby = true;
                    }
                    Class::Forward { .. } | Class::Stacked(_) => {
                        forwarding.insert(vid);
                    }
                    Class::Underlay(_) | Class::Kernel(_) => {}
                    Class::Drop(reason) => standby |= *reason == DropReason::TrunkStandby,
                }
            }
        }
        (id, forwarding, standby)
    }

    fn link(&self, id: Option<InterfaceId>) -> Link {
        id.and_then(|id| self.view.interface(id)).map_or(Link::Down, |interface| interface.link)
    }

    fn link_of(&self, lag: &Lag) -> Link {
        if self.view.lags_up.contains(&lag.name) { Link::Up } else { Link::Down }
    }

    fn state(
        &self,
        port: &Name,
        (id, link): (Option<InterfaceId>, Link),
        up: bool,
        standby: bool,
    ) -> PortState {
        let is_shut = self.view.shut.get(port).is_some_and(|shut| shut.port.is_some());
        if id.is_none_or(|id| (self.absent)(id)) {
            return PortState::Waiting;
        }
        match (up, link) {
            (false, _) => PortState::AdminDown,
            (true, Link::Down) => PortState::LinkDown,
            (true, Link::Up) if is_shut => PortState::Shut,
            (true, Link::Up) if standby => PortState::Standby,
            (true, Link::Up) => PortState::Forwarding,
        }
    }
}

#[cfg(test)]
mod tests;
