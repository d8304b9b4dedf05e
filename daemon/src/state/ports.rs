//! The trunks and access ports that the site binds to this host, and their forwarding state.

use std::collections::BTreeMap;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{Class, HostView, LeftOut, Link, Tables, TaggedClasses};
use bridge_model::topology::{AdminState, Binding, Kind, Lag, ObjectRef, Topology, VlanSet};
use bridge_model::types::{Fid, InterfaceId, Name, VlanId};

/// The forwarding state of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PortState {
    /// The port forwards.
    Forwarding,
    /// Other trunks of the gateway bridge forward all of this trunk's VLANs.
    Standby,
    /// The port, its bridge or its gateway bridge is administratively down.
    AdminDown,
    /// The port's interface has no carrier.
    LinkDown,
    /// The port's interface is missing from the node file or the machine, or the port exceeds the host's limits.
    Waiting,
    /// The port is blocked by loop detection, BPDU guard or root guard.
    Blocked,
}

/// A trunk or access port of this host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PortView {
    pub name: Name,
    /// [`Kind::Trunk`] or [`Kind::AccessPort`].
    pub kind: Kind,
    /// The port's bridge or gateway bridge.
    pub bridge: Name,
    /// The interface or LAG that the port is bound to.
    pub interface: Name,
    /// The ID of the interface, if the node file defines it. For a LAG, the ID of the first member that the node file
    /// defines.
    pub interface_id: Option<InterfaceId>,
    /// The local member interfaces, if the port is on a LAG.
    pub members: Vec<Name>,
    /// Administrative state of the port itself.
    pub admin: AdminState,
    pub state: PortState,
    /// The VIDs that the port forwards; empty for an access port.
    pub forwarding: VlanSet,
}

/// Returns the view of a trunk whose lease has expired. Its tables do not change, since the lease may be renewed at
/// once.
pub fn without_lease(port: &PortView) -> PortView {
    let state = match port.state {
        PortState::Forwarding => PortState::Standby,
        other => other,
    };
    PortView { state, forwarding: VlanSet::default(), ..port.clone() }
}

impl PortView {
    /// Returns the resource name, `trunks/<name>` or `accessPorts/<name>`.
    pub fn object(&self) -> ObjectRef {
        ObjectRef::new(self.kind, &self.name)
    }
}

/// Returns the ports that `topology` binds to the host of `view`, sorted by name. `absent` says which interfaces have
/// no device.
pub fn local(
    topology: &Topology,
    view: &HostView,
    tables: &Tables,
    absent: impl Fn(InterfaceId) -> bool,
) -> Vec<PortView> {
    let here = LocalState { view, tables, absent: &absent };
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
                interface_id,
                link,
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
                interface_id,
                here.link(interface_id),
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

struct LocalState<'a> {
    view: &'a HostView,
    tables: &'a Tables,
    absent: &'a dyn Fn(InterfaceId) -> bool,
}

impl LocalState<'_> {
    /// Returns a local trunk's interface, the VIDs that it forwards, and whether it is on standby for any VID. A VID in
    /// `linked` that this host only forwards trunk to trunk counts as standby.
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
                match outer_class(classes.get(vid)) {
                    Class::Forward { fid, .. }
                        if linked.is_some_and(|linked| linked.contains(vid))
                            && is_transit(*fid) =>
                    {
                        standby = true;
                    }
                    Class::Forward { .. } => {
                        forwarding.insert(vid);
                    }
                    Class::Underlay(_) | Class::Kernel(_) | Class::Stacked(_) => {}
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
        id: Option<InterfaceId>,
        link: Link,
        up: bool,
        standby: bool,
    ) -> PortState {
        let is_blocked = self.view.blocked.get(port).is_some_and(|blocked| blocked.port.is_some());
        if id.is_none_or(|id| (self.absent)(id)) {
            return PortState::Waiting;
        }
        match (up, link) {
            (false, _) => PortState::AdminDown,
            (true, Link::Down) => PortState::LinkDown,
            (true, Link::Up) if is_blocked => PortState::Blocked,
            (true, Link::Up) if standby => PortState::Standby,
            (true, Link::Up) => PortState::Forwarding,
        }
    }
}

/// The class that decides whether a trunk forwards a VID. The pairs of a QinQ VID move together, so the first one stands
/// for all that are in service.
fn outer_class(class: &Class) -> &Class {
    let Class::Stacked(inner) = class else { return class };
    let mut pairs = VlanId::all().map(|vid| inner.get(vid));
    pairs
        .find(|pair| matches!(pair, Class::Forward { .. } | Class::Drop(DropReason::TrunkStandby)))
        .unwrap_or(class)
}

#[cfg(test)]
mod tests;
