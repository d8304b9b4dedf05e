//! Compiles the interface tables, which classify arriving frames.

use std::collections::BTreeMap;

use super::reserved;
use super::reserved::OnUnderlay;
use crate::catalog::reason::DropReason;
use crate::compile::input::{InterfaceView, Link};
use crate::compile::numbering::{BridgePortKey, Domain, Numbering, trunk_port_key};
use crate::compile::output::{Class, InterfaceTable, TaggedClasses, TransitClasses, VidClasses};
use crate::compile::resolve::{Lease, Local, LocalAccess, LocalLink, LocalTrunk, bridge_domain};
use crate::topology::{LinkKey, VlanLink, VlanSet};
use crate::types::{InterfaceId, Name, PortId, Tpid, VlanId};

/// The VID classes of each trunk that is up, keyed by trunk name and lease state (valid or expired).
pub(crate) type TrunkClasses = BTreeMap<(Name, Lease), VidClasses>;

const UNKNOWN: Class = Class::Drop(DropReason::VlanUnknown);

/// Updates the VID classes of trunks, then the tables of all interfaces.
pub(crate) fn update(
    local: &Local<'_>,
    numbering: &Numbering,
    classes: &mut TrunkClasses,
    tables: &mut Vec<InterfaceTable>,
) {
    for trunk in local.trunks.iter().filter(|trunk| trunk.is_up) {
        let outlasts_lease =
            trunk.gateway.transits() && local.df_roles.is_granted(&trunk.gateway.name);
        for lease in [Lease::Valid].into_iter().chain(outlasts_lease.then_some(Lease::Expired)) {
            let updated = Builder { local, numbering, classes, lease }.updated_classes(trunk);
            classes.insert((trunk.trunk.name.clone(), lease), updated);
        }
    }
    let trunks: BTreeMap<InterfaceId, _> = local
        .trunks
        .iter()
        .flat_map(|trunk| trunk.interfaces.iter().map(move |id| (*id, trunk)))
        .collect();
    let accesses: BTreeMap<InterfaceId, _> =
        local.accesses.iter().map(|access| (access.interface, access)).collect();
    let vacant = InterfaceView::VACANT;
    let builder = Builder { local, numbering, classes, lease: Lease::Valid };
    for id in (0_u16..).map(InterfaceId).take(local.interface_count()) {
        let ports =
            Ports { id, trunk: trunks.get(&id).copied(), access: accesses.get(&id).copied() };
        let table = builder.interface(local.interface(id).unwrap_or(&vacant), ports);
        match tables.get_mut(id.index()) {
            // Keep the old table: shared data is faster for readers to compare.
            Some(old) if *old == table => {}
            Some(old) => *old = table,
            None => tables.push(table),
        }
    }
}

/// The ports on one interface.
#[derive(Clone, Copy, Debug)]
struct Ports<'a> {
    id: InterfaceId,
    trunk: Option<&'a LocalTrunk<'a>>,
    access: Option<&'a LocalAccess<'a>>,
}

struct Builder<'a> {
    local: &'a Local<'a>,
    numbering: &'a Numbering,
    classes: &'a TrunkClasses,
    lease: Lease,
}

impl Builder<'_> {
    fn interface(&self, view: &InterfaceView, ports: Ports<'_>) -> InterfaceTable {
        let Ports { id, trunk, access } = ports;
        let port_of = |name: &Name| self.numbering.port_id(name);
        let trunk_port = trunk.and_then(|trunk| port_of(&trunk.trunk.name));
        let access_port = access.and_then(|access| port_of(&access.port.name));
        let native = trunk.and_then(|trunk| trunk.trunk.native);
        let (link_port, first_link_port) = self.link_ports(id);
        // LACP tracks the link state of a LAG member itself, and decides whether it accepts frames.
        let on_underlay = self.on_underlay(id);
        let is_lag_member =
            on_underlay == OnUnderlay::Lag || trunk.is_some_and(|trunk| trunk.lag.is_some());
        let is_down = view.link == Link::Down && !is_lag_member;
        let is_access_only = access.is_some() && trunk.is_none() && on_underlay == OnUnderlay::No;
        let (untagged, tagged, reserved) = if is_down {
            let drop = Class::Drop(DropReason::RxLinkDown);
            (drop.clone(), TaggedClasses::All(drop), reserved::drop_all(DropReason::RxLinkDown))
        } else {
            (
                self.untagged(ports),
                self.tagged(ports),
                reserved::build(self.local, trunk, access, on_underlay, self.numbering),
            )
        };
        InterfaceTable {
            name: view.name.clone(),
            mtu: view.mtu,
            untagged,
            untagged_port: if native.is_some() {
                trunk_port
            } else {
                link_port.or(access_port).or(trunk_port).or(first_link_port)
            },
            tagged,
            tagged_port: trunk_port.or(access_port).or(first_link_port),
            reserved,
            transit: self.transit(ports).filter(|_| !is_down).map(Box::new),
            holds_frames: is_down && is_access_only,
        }
    }

    /// The classes that apply to a trunk's data frames after this host's lease has expired.
    fn transit(&self, ports: Ports<'_>) -> Option<TransitClasses> {
        let trunk = ports.trunk.filter(|trunk| trunk.gateway.transits())?;
        let is_leased = self.local.df_roles.is_granted(&trunk.gateway.name);
        let expired = Builder { lease: Lease::Expired, ..*self };
        (is_leased && !trunk.forwards.is_empty()).then(|| TransitClasses {
            untagged: expired.untagged(ports),
            tagged: expired.tagged(ports),
        })
    }

    /// The port IDs of an interface's untagged underlay link and of its first underlay link.
    fn link_ports(&self, id: InterfaceId) -> (Option<PortId>, Option<PortId>) {
        let links = || self.local.underlay.links_on(id).map(|(_, link)| link);
        let number = |link: &LocalLink<'_>| self.numbering.port_id(&link.port);
        let untagged = links().find(|link| link.link.vlan.is_none()).and_then(number);
        (untagged, links().next().and_then(number))
    }

    fn on_underlay(&self, id: InterfaceId) -> OnUnderlay {
        let underlay = &self.local.underlay;
        match underlay.links_on(id).next() {
            Some((_, link)) if link.lag.is_some() => OnUnderlay::Lag,
            Some(_) => OnUnderlay::Link,
            None if underlay.kernel_of(id).is_some() => OnUnderlay::Kernel,
            None => OnUnderlay::No,
        }
    }

    fn untagged(&self, Ports { id, trunk, access }: Ports<'_>) -> Class {
        let underlay = &self.local.underlay;
        if let Some(link) = underlay.untagged_on(id) {
            return Class::Underlay(link);
        }
        if let Some(link) = underlay.kernel_of(id) {
            return Class::Kernel(link);
        }
        match (trunk, access) {
            (Some(trunk), _) if trunk.trunk.native.is_some() => self.native(trunk),
            (_, Some(access)) => self.access(access),
            (Some(trunk), None) if !trunk.is_up => Class::Drop(DropReason::AdminDown),
            (Some(_), None) => Class::Drop(DropReason::UntaggedOnTrunk),
            (None, None) => Class::Drop(DropReason::PortUnbound),
        }
    }

    fn native(&self, trunk: &LocalTrunk<'_>) -> Class {
        match (self.trunk_classes(trunk), trunk.trunk.native) {
            (TaggedClasses::Trunk { classes, .. }, Some(vid)) => match classes.get(vid) {
                // A QinQ pair needs an inner tag, and an untagged frame has none.
                Class::Stacked(_) => Class::Drop(DropReason::VlanUnknown),
                class => class.clone(),
            },
            _ => Class::Drop(DropReason::AdminDown),
        }
    }

    fn access(&self, access: &LocalAccess<'_>) -> Class {
        if let Some(reason) = access.blocked.filter(|_| access.is_up) {
            return Class::Drop(reason);
        }
        let domain = bridge_domain(self.local, &access.bridge.name);
        let port_key = BridgePortKey::Access(access.port.name.clone());
        match (self.numbering.fid_of(&domain), self.numbering.bridge_port_id(&domain, &port_key)) {
            (Some(fid), Some(bridge_port)) => Class::Forward { fid, bridge_port },
            _ => Class::Drop(DropReason::AdminDown),
        }
    }

    /// Classifies tagged frames: by the interface's ports, except for the VLANs of underlay links. An interface with an
    /// underlay link reads tags like a trunk.
    fn tagged(&self, ports: Ports<'_>) -> TaggedClasses {
        let port_classes = self.tagged_for_ports(ports);
        let mut links = self.local.underlay.links_on(ports.id).peekable();
        if links.peek().is_none() {
            return port_classes;
        }
        let (tpid, mut classes) = match port_classes {
            TaggedClasses::Trunk { tpid, classes } => (tpid, classes),
            TaggedClasses::All(class) => {
                let tpid = ports.trunk.map_or(Tpid::CTag, |trunk| trunk.trunk.tpid);
                (tpid, VidClasses::uniform(class))
            }
            // The topology check rejects a tagged underlay link on an interface whose tags are payload.
            TaggedClasses::Transparent { .. } | TaggedClasses::Payload => return port_classes,
        };
        for (id, link) in links {
            if let Some(vlan) = link.link.vlan {
                classes.set(vlan, Class::Underlay(id));
            }
        }
        TaggedClasses::Trunk { tpid, classes }
    }

    fn tagged_for_ports(&self, Ports { id, trunk, access }: Ports<'_>) -> TaggedClasses {
        match (trunk, access) {
            (Some(trunk), _) => self.trunk_classes(trunk),
            (None, Some(access)) => match self.access(access) {
                Class::Forward { fid, bridge_port } if access.bridge.transparent => {
                    TaggedClasses::Transparent { base: fid, bridge_port }
                }
                Class::Forward { .. } if access.bridge.dot1q_tunnel => TaggedClasses::Payload,
                Class::Forward { .. } => {
                    TaggedClasses::All(Class::Drop(DropReason::TaggedOnAccess))
                }
                drop => TaggedClasses::All(drop),
            },
            (None, None) if self.local.underlay.kernel_of(id).is_some() => {
                TaggedClasses::All(Class::Drop(DropReason::TaggedOnAccess))
            }
            (None, None) => TaggedClasses::All(Class::Drop(DropReason::PortUnbound)),
        }
    }

    fn trunk_classes(&self, trunk: &LocalTrunk<'_>) -> TaggedClasses {
        match self.known_classes(trunk) {
            Some(classes) => TaggedClasses::Trunk { tpid: trunk.trunk.tpid, classes },
            None => TaggedClasses::All(Class::Drop(DropReason::AdminDown)),
        }
    }

    fn known_classes(&self, trunk: &LocalTrunk<'_>) -> Option<VidClasses> {
        self.classes.get(&(trunk.trunk.name.clone(), self.lease)).cloned()
    }

    /// The classes of the previous compile, minus the VIDs being recompiled and the removed QinQ pairs.
    fn kept_classes(&self, trunk: &LocalTrunk<'_>) -> VidClasses {
        let Some(mut classes) = self.known_classes(trunk) else {
            return VidClasses::uniform(UNKNOWN);
        };
        let (extent, gateway) = (self.local.extent, &trunk.gateway.name);
        for vid in extent.vids.get(gateway).into_iter().flat_map(VlanSet::iter) {
            classes.set(vid, UNKNOWN);
        }
        for key in extent.removed_from(gateway) {
            if matches!(classes.get(key.vid), Class::Stacked(_)) {
                set_link(&mut classes, key, UNKNOWN);
            }
        }
        classes
    }

    fn updated_classes(&self, trunk: &LocalTrunk<'_>) -> VidClasses {
        let (extent, gateway) = (self.local.extent, &trunk.gateway.name);
        let mut classes = self.kept_classes(trunk);
        let transit = trunk.transits(&self.local.topology.linked_vids(gateway), self.lease);
        for vid in extent.intersect_vids(gateway, &transit).iter() {
            let domain = Domain::Transit(trunk.gateway.name.clone(), vid);
            // An unusable trunk has no bridge port, so its frames are dropped as `TrunkStandby`.
            let class = self.forward_class(&domain, trunk, vid, None);
            classes.set(vid, class.unwrap_or(Class::Drop(DropReason::TrunkStandby)));
        }
        for link in self.local.links_of_gateway(gateway) {
            if trunk.carried.contains(link.key.vid) && !transit.contains(link.key.vid) {
                set_link(&mut classes, &link.key, self.link_class(trunk, link));
            }
        }
        if let Some(blocked) = trunk.blocked {
            let carried =
                extent.intersect_vids(gateway, &self.local.topology.carried_vids(trunk.trunk));
            for (vid, reason) in
                carried.iter().filter_map(|vid| Some((vid, blocked.reason_for(vid)?)))
            {
                classes.set(vid, Class::Drop(reason));
            }
        }
        classes
    }

    fn link_class(&self, trunk: &LocalTrunk<'_>, link: &VlanLink) -> Class {
        let bridge = self.local.topology.bridges.get(&link.bridge);
        if bridge.is_some_and(|bridge| !bridge.admin.is_up()) {
            return Class::Drop(DropReason::AdminDown);
        }
        let domain = bridge_domain(self.local, &link.bridge);
        // A trunk that may not forward this VID has no bridge port, so its frames are dropped as `TrunkStandby`.
        let takes = trunk.accepts.contains(link.key.vid);
        let bridge_port = || self.forward_class(&domain, trunk, link.key.vid, link.key.inner_vid);
        takes.then(bridge_port).flatten().unwrap_or(Class::Drop(DropReason::TrunkStandby))
    }

    fn forward_class(
        &self,
        domain: &Domain,
        trunk: &LocalTrunk<'_>,
        vid: VlanId,
        inner_vid: Option<VlanId>,
    ) -> Option<Class> {
        let key = LinkKey { gateway_bridge: trunk.gateway.name.clone(), vid, inner_vid };
        let port_key = trunk_port_key(trunk.gateway, &trunk.trunk.name, &key);
        let fid = self.numbering.fid_of(domain)?;
        let bridge_port = self.numbering.bridge_port_id(domain, &port_key)?;
        Some(Class::Forward { fid, bridge_port })
    }
}

/// Sets the class of a VID, or of one of its QinQ pairs.
fn set_link(classes: &mut VidClasses, key: &LinkKey, class: Class) {
    let Some(inner) = key.inner_vid else { return classes.set(key.vid, class) };
    let mut pairs = match classes.get(key.vid) {
        Class::Stacked(pairs) => pairs.clone(),
        _ => Box::new(VidClasses::uniform(UNKNOWN)),
    };
    pairs.set(inner, class);
    classes.set(key.vid, Class::Stacked(pairs));
}
