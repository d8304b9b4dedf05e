//! Validates the constraints of forwarding rules section 1 when a change is committed.
//!
//! The replicated state machine applies these rules to stored log entries, so the rules must not change. A new rule
//! belongs in a check that runs before a change is proposed: see docs/adr/0036-log-versions.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::{
    AccessPort, Attachment, Binding, Kind, LinkKey, ObjectRef, RedundancyMode, ReservedPolicy,
    StaticMac, Topology, TopologyError, TrunkPort,
};
use crate::lacp;
use crate::types::{Name, VlanId};
use wire::reserved::is_policy_address;

/// The errors found so far, up to [`Topology::ERRORS_MAX`].
#[derive(Default)]
pub(super) struct Errors(Vec<TopologyError>);

impl Errors {
    pub(super) fn push(&mut self, error: TopologyError) {
        self.extend(Some(error));
    }

    pub(super) fn extend(&mut self, error: Option<TopologyError>) {
        self.0.extend(error.filter(|_| self.0.len() < Topology::ERRORS_MAX));
    }
}

/// A reference to the object `id` of `kind`.
pub(super) fn ref_to(kind: Kind, id: impl fmt::Display) -> ObjectRef {
    ObjectRef::new(kind, id)
}

impl Topology {
    /// Maximum number of errors that [`Topology::check`] returns, which bounds its memory.
    pub const ERRORS_MAX: usize = 100_000;

    /// Checks every constraint. Returns all errors, in the order of the site file.
    pub fn check(&self) -> Result<(), Vec<TopologyError>> {
        let mut errors = Errors::default();
        self.check_addresses(&mut errors);
        self.check_underlay(&mut errors);
        self.check_bridges(&mut errors);
        self.check_gateway_bridges(&mut errors);
        self.check_references(&mut errors);
        self.check_bindings(&mut errors);
        self.check_trunks(&mut errors);
        self.check_pseudowires(&mut errors);
        self.check_links(&mut errors);
        self.check_port_names(&mut errors);
        self.check_static_macs(&mut errors);
        self.check_tunnels(&mut errors);
        self.check_flood_groups(&mut errors);
        self.check_mirrors(&mut errors);
        let Errors(mut errors) = errors;
        errors.sort_by(|a, b| a.object().cmp(b.object()));
        if errors.is_empty() { Ok(()) } else { Err(errors) }
    }

    /// The objects that refer to `object`, and so prevent its removal.
    pub fn referrers(&self, object: &ObjectRef) -> Vec<ObjectRef> {
        let mut referrers = Vec::new();
        self.visit_references(|referrer, _, target| {
            if target == *object {
                referrers.push(referrer);
            }
        });
        referrers.dedup();
        referrers
    }

    /// Visits every reference as (referrer, key, target).
    fn visit_references(&self, mut visit: impl FnMut(ObjectRef, &'static str, ObjectRef)) {
        let mut add = |from: ObjectRef, field, kind, target: &Name| {
            visit(from, field, ref_to(kind, target));
        };
        for host in self.hosts.values() {
            let lags = host.underlay.iter().filter_map(|link| link.attachment.lag());
            for lag in lags.collect::<BTreeSet<_>>() {
                add(ref_to(Kind::Host, &host.name), "underlay", Kind::Lag, lag);
            }
        }
        for lag in self.lags.values() {
            for member in &lag.members {
                add(ref_to(Kind::Lag, &lag.name), "members", Kind::Host, &member.host);
            }
        }
        for trunk in self.trunks.values() {
            let from = || ref_to(Kind::Trunk, &trunk.name);
            add(from(), "gatewayBridge", Kind::GatewayBridge, &trunk.gateway_bridge);
            match &trunk.attachment {
                Some(Attachment::Interface(b)) => add(from(), "host", Kind::Host, &b.host),
                Some(Attachment::Lag(lag)) => add(from(), "lag", Kind::Lag, lag),
                None => {}
            }
        }
        for (key, link) in &self.vlan_links {
            let from = || ref_to(Kind::VlanLink, key);
            add(from(), "gatewayBridge", Kind::GatewayBridge, &key.gateway_bridge);
            add(from(), "bridge", Kind::Bridge, &link.bridge);
        }
        for port in self.access_ports.values() {
            let from = || ref_to(Kind::AccessPort, &port.name);
            add(from(), "bridge", Kind::Bridge, &port.bridge);
            if let Some(binding) = &port.binding {
                add(from(), "host", Kind::Host, &binding.host);
            }
        }
        for (key, entry) in &self.static_macs {
            let from = || ref_to(Kind::StaticMac, key);
            add(from(), "bridge", Kind::Bridge, &key.bridge);
            let kind = if self.trunks.contains_key(&entry.port) {
                Kind::Trunk
            } else if self.tunnels.contains_key(&entry.port) {
                Kind::Tunnel
            } else {
                Kind::AccessPort
            };
            add(from(), "port", kind, &entry.port);
        }
        for zone in self.tunnel_zones.values() {
            for host in &zone.hosts {
                add(ref_to(Kind::TunnelZone, &zone.name), "hosts", Kind::Host, host);
            }
        }
        for tunnel in self.tunnels.values() {
            let from = || ref_to(Kind::Tunnel, &tunnel.name);
            add(from(), "zone", Kind::TunnelZone, &tunnel.zone);
            for bridge in &tunnel.bridges {
                add(from(), "bridges", Kind::Bridge, bridge);
            }
        }
    }

    pub(super) fn contains(&self, object: &ObjectRef) -> bool {
        let id = object.id.as_str();
        match object.kind {
            Kind::Host => self.hosts.contains_key(id),
            Kind::Bridge => self.bridges.contains_key(id),
            Kind::GatewayBridge => self.gateway_bridges.contains_key(id),
            Kind::Lag => self.lags.contains_key(id),
            Kind::Trunk => self.trunks.contains_key(id),
            Kind::AccessPort => self.access_ports.contains_key(id),
            Kind::TunnelZone => self.tunnel_zones.contains_key(id),
            Kind::Tunnel => self.tunnels.contains_key(id),
            Kind::Failover => self.failover.is_some() && id == super::Failover::ID,
            Kind::VlanLink | Kind::StaticMac => self.bare_object(object).is_some(),
        }
    }

    fn check_references(&self, errors: &mut Errors) {
        self.visit_references(|object, field, target| {
            if !self.contains(&target) {
                errors.push(TopologyError::Missing { object, field, target });
            }
        });
    }

    fn check_bridges(&self, errors: &mut Errors) {
        let mut holders = BTreeMap::new();
        for bridge in self.bridges.values() {
            let Some(vni) = bridge.vni else { continue };
            let object = ref_to(Kind::Bridge, &bridge.name);
            if let Some(other) = holders.get(&vni).cloned() {
                errors.push(TopologyError::VniTaken { object, vni, other });
            } else {
                holders.insert(vni, object);
            }
        }
    }

    fn check_gateway_bridges(&self, errors: &mut Errors) {
        for gateway in self.gateway_bridges.values() {
            let object = || ref_to(Kind::GatewayBridge, &gateway.name);
            let transparent = gateway.mode == RedundancyMode::StpTransparent;
            if gateway.transit && !transparent {
                errors.push(TopologyError::TransitNeedsMode { object: object() });
            }
            if gateway.trunk_probes && gateway.mode == RedundancyMode::Mlag {
                errors.push(TopologyError::ProbesNeedMode { object: object() });
            }
            for (&address, &policy) in &gateway.reserved {
                if !is_policy_address(address) {
                    errors.push(TopologyError::NoPolicyAddress { object: object(), address });
                } else if policy == ReservedPolicy::Pass && !transparent {
                    errors.push(TopologyError::PassNeedsMode { object: object(), address });
                }
            }
        }
    }

    /// Checks that an interface has at most one trunk and one access port, and that a LAG member carries nothing else.
    fn check_bindings(&self, errors: &mut Errors) {
        let mut tagged: BTreeMap<&Binding, ObjectRef> = BTreeMap::new();
        let mut untagged: BTreeMap<&Binding, ObjectRef> = BTreeMap::new();
        let mut lags: BTreeMap<&Name, ObjectRef> = BTreeMap::new();
        let taken = |object, binding: &Binding, other: &ObjectRef| TopologyError::InterfaceTaken {
            object,
            binding: binding.clone(),
            other: other.clone(),
        };
        for lag in self.lags.values() {
            for binding in &lag.members {
                let object = ref_to(Kind::Lag, &lag.name);
                if let Some(other) = tagged.get(binding) {
                    errors.push(taken(object, binding, other));
                } else {
                    tagged.insert(binding, object.clone());
                    untagged.insert(binding, object);
                }
            }
        }
        for trunk in self.trunks.values() {
            let object = ref_to(Kind::Trunk, &trunk.name);
            match &trunk.attachment {
                Some(Attachment::Interface(binding)) => {
                    if let Some(other) = tagged.get(binding) {
                        errors.push(taken(object, binding, other));
                    } else {
                        tagged.insert(binding, object);
                    }
                }
                Some(Attachment::Lag(lag)) => {
                    if let Some(other) = lags.get(lag).cloned() {
                        let lag = ref_to(Kind::Lag, lag);
                        errors.push(TopologyError::LagTaken { object, lag, other });
                    } else {
                        lags.insert(lag, object);
                    }
                }
                None => {}
            }
        }
        // Reversed, so that the first of several trunks on one interface stays in the map.
        let trunks: BTreeMap<&Binding, &TrunkPort> = self
            .trunks
            .values()
            .rev()
            .filter_map(|trunk| Some((trunk.binding()?, trunk)))
            .collect();
        for port in self.access_ports.values() {
            let Some(binding) = &port.binding else { continue };
            let object = ref_to(Kind::AccessPort, &port.name);
            if let Some(other) = untagged.get(binding) {
                errors.push(taken(object, binding, other));
                continue;
            }
            untagged.insert(binding, object.clone());
            let trunk = trunks.get(binding);
            errors.extend(trunk.and_then(|trunk| self.shared_interface_error(port, trunk)));
        }
    }

    /// The error, if any, from an access port sharing a trunk's interface.
    fn shared_interface_error(
        &self,
        port: &AccessPort,
        trunk: &TrunkPort,
    ) -> Option<TopologyError> {
        let (object, other) =
            (ref_to(Kind::AccessPort, &port.name), ref_to(Kind::Trunk, &trunk.name));
        let binding = trunk.binding()?.clone();
        if let Some(vid) = trunk.native {
            return Some(TopologyError::UntaggedTaken { object, binding, vid, other });
        }
        let is_tunnel = self.bridges.get(&port.bridge)?.dot1q_tunnel;
        is_tunnel.then_some(TopologyError::TaggedTaken { object, binding, other })
    }

    fn check_trunks(&self, errors: &mut Errors) {
        for trunk in self.trunks.values() {
            let object = || ref_to(Kind::Trunk, &trunk.name);
            if let (Some(vid), Some(allowed)) = (trunk.native, &trunk.allowed)
                && !allowed.contains(vid)
            {
                errors.push(TopologyError::NativeNotAllowed { object: object(), vid });
            }
            let gateway = self.gateway_bridges.get(&trunk.gateway_bridge);
            if gateway.is_some_and(|gateway| gateway.mode == RedundancyMode::Mlag)
                && trunk.binding().is_some()
            {
                let gateway = ref_to(Kind::GatewayBridge, &trunk.gateway_bridge);
                errors.push(TopologyError::MlagNeedsLag { object: object(), gateway });
            }
        }
        self.check_shared_lags(errors);
    }

    /// Checks LAGs, especially those that span several hosts.
    fn check_shared_lags(&self, errors: &mut Errors) {
        const LIMIT: usize = lacp::MAX_NODE as usize + 1;
        for lag in self.lags.values() {
            let (object, count) = (ref_to(Kind::Lag, &lag.name), lag.hosts().len());
            if count > LIMIT {
                errors.push(TopologyError::LagTooWide { object, count, limit: LIMIT });
                continue;
            }
            if let Some(field) = lag.key_without_lacp().filter(|_| count > 1) {
                errors.push(TopologyError::MlagNeedsLacp { object: object.clone(), field });
            }
            let (count, links) = (lag.members.len(), lag.lacp.min_links.get());
            // A LAG without members is valid, although `minLinks` cannot be 0.
            if usize::from(links) > count.max(1) {
                errors.push(TopologyError::LagTooNarrow { object, count, links });
            }
        }
        let mut taken: BTreeMap<(&Name, VlanId), &TrunkPort> = BTreeMap::new();
        for trunk in self.trunks.values() {
            let object = ref_to(Kind::Trunk, &trunk.name);
            let gateway = &trunk.gateway_bridge;
            let is_mlag =
                self.gateway_bridges.get(gateway).is_some_and(|g| g.mode == RedundancyMode::Mlag);
            if !is_mlag {
                if self.lag_of_trunk(trunk).is_some_and(|lag| lag.hosts().len() > 1) {
                    let gateway = ref_to(Kind::GatewayBridge, gateway);
                    errors.push(TopologyError::LagNeedsMlag { object, gateway });
                }
                continue;
            }
            // Try linked VIDs first, so the error names one that the site's author uses.
            let allowed = trunk.allowed.clone().unwrap_or_else(|| VlanId::all().collect());
            let linked = self.linked_vids(gateway);
            let linked = linked.iter().filter(|vid| allowed.contains(*vid));
            let vids: Vec<VlanId> = linked.chain(allowed.iter()).collect();
            // Two trunks on one LAG are reported separately.
            let is_other = |other: &&TrunkPort| other.attachment != trunk.attachment;
            let find = |vid| taken.get(&(gateway, vid)).copied().filter(is_other);
            let twice = vids.iter().find_map(|vid| Some((*vid, find(*vid)?)));
            if let Some((vid, other)) = twice.filter(|_| trunk.attachment.is_some()) {
                let other = ref_to(Kind::Trunk, &other.name);
                errors.push(TopologyError::MlagVidTwice { object, vid, other });
            } else if trunk.attachment.is_some() {
                taken.extend(vids.into_iter().map(|vid| ((gateway, vid), trunk)));
            }
        }
    }

    fn check_links(&self, errors: &mut Errors) {
        // The first link without `join`, by (gateway bridge, bridge).
        let mut first: BTreeMap<(&Name, &Name), &LinkKey> = BTreeMap::new();
        for (key, link) in &self.vlan_links {
            let object = || ref_to(Kind::VlanLink, key);
            if key.inner_vid.is_some() {
                let whole = LinkKey { inner_vid: None, ..key.clone() };
                if self.vlan_links.contains_key(&whole) {
                    let other = ref_to(Kind::VlanLink, whole);
                    let (object, vid) = (object(), key.vid);
                    errors.push(TopologyError::VlanTaken { object, vid, other });
                }
            }
            let bridge = || ref_to(Kind::Bridge, &link.bridge);
            if self.bridges.get(&link.bridge).is_some_and(|bridge| bridge.transparent) {
                errors.push(TopologyError::TransparentLink { object: object(), bridge: bridge() });
            }
            if link.join {
                continue;
            }
            match first.entry((&key.gateway_bridge, &link.bridge)) {
                std::collections::btree_map::Entry::Vacant(entry) => {
                    entry.insert(key);
                }
                std::collections::btree_map::Entry::Occupied(entry) => {
                    let other = ref_to(Kind::VlanLink, entry.get());
                    errors.push(TopologyError::JoinNeeded {
                        object: object(),
                        bridge: bridge(),
                        other,
                    });
                }
            }
        }
    }

    /// Checks that port names are unique, and that no tunnel has the name of a host.
    fn check_port_names(&self, errors: &mut Errors) {
        let mut check = |kind: Kind, name: &Name, others: &[Kind]| {
            let taken = others.iter().map(|other| ref_to(*other, name));
            if let Some(other) = taken.into_iter().find(|other| self.contains(other)) {
                errors.push(TopologyError::PortNameTaken { object: ref_to(kind, name), other });
            }
        };
        for name in self.access_ports.keys() {
            check(Kind::AccessPort, name, &[Kind::Trunk]);
        }
        for name in self.tunnels.keys() {
            check(Kind::Tunnel, name, &[Kind::Host, Kind::Trunk, Kind::AccessPort]);
        }
    }

    fn check_static_macs(&self, errors: &mut Errors) {
        for entry in self.static_macs.values() {
            if let Some(error) = self.static_mac_error(entry) {
                errors.push(error);
            }
        }
    }

    pub(crate) fn static_mac_error(&self, entry: &StaticMac) -> Option<TopologyError> {
        let object = ref_to(Kind::StaticMac, &entry.key);
        let bridge = self.bridges.get(&entry.key.bridge)?;
        if entry.key.payload_vid.is_some() && !bridge.transparent {
            return Some(TopologyError::NoPayloadVid { object });
        }
        if let Some(port) = self.access_ports.get(&entry.port) {
            let port_ref = ref_to(Kind::AccessPort, &port.name);
            return match entry.vid {
                _ if port.bridge != bridge.name => {
                    Some(TopologyError::StaticElsewhere { object, port: port_ref })
                }
                Some((vid, _)) => {
                    Some(TopologyError::StaticWrongVid { object, port: port_ref, vid })
                }
                None => None,
            };
        }
        if let Some(tunnel) = self.tunnels.get(&entry.port) {
            let port = ref_to(Kind::Tunnel, &tunnel.name);
            return match entry.vid {
                _ if !tunnel.carries(bridge) => {
                    Some(TopologyError::StaticElsewhere { object, port })
                }
                Some((vid, _)) => Some(TopologyError::StaticWrongVid { object, port, vid }),
                None => None,
            };
        }
        let trunk = self.trunks.get(&entry.port)?;
        let port = ref_to(Kind::Trunk, &trunk.name);
        let leads = |(vid, inner_vid)| {
            let key = LinkKey { gateway_bridge: trunk.gateway_bridge.clone(), vid, inner_vid };
            self.vlan_links.get(&key).is_some_and(|link| link.bridge == bridge.name)
                && trunk.allows(vid)
        };
        if entry.vid.is_some_and(leads) {
            return None;
        }
        let is_linked = self.links_of(&trunk.gateway_bridge).any(|link| link.bridge == bridge.name);
        Some(match entry.vid {
            _ if !is_linked => TopologyError::StaticElsewhere { object, port },
            None => TopologyError::StaticNeedsVid { object, port },
            Some((vid, _)) => TopologyError::StaticWrongVid { object, port, vid },
        })
    }
}
