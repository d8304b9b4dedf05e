//! The lint rules, each of which checks one object.

use super::capacity::{self, Loads};
use super::{Incompatibility, Problem, Warning};
use crate::lacp::Mode;
use crate::preflight::tags::exposed_trunk;
use crate::topology::{
    ControlPlane, Index, Kind, LinkKey, MacPolicy, ObjectRef, Topology, TrunkPort, TunnelZone,
    VlanSet,
};
use crate::types::Name;

/// A lint rule and the object that it checks. The variants are in the order in which warnings are shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Check {
    /// Checks a bridge's port count. Its warnings are about hosts.
    BridgePorts(Name),
    Load(Name),
    Peers(Name),
    BridgeUse(Name),
    Gateway(Name),
    TrunkBinding(Name),
    TrunkAllowed(Name),
    Link(LinkKey),
    NativeService(Name),
    PortBinding(Name),
    PortMacs(Name),
    TrunkMacs(Name),
    Split(Name),
    Underlay(Name),
    Controller(Name),
    Zone(Name),
    ZonePort(Name),
    Tunnel(Name),
    NativeEgress(Name),
    PseudowireLacp(Name),
    LagFallback(Name),
    Seeds(Name),
}

impl Check {
    pub(super) const fn is_hint(&self) -> bool {
        matches!(
            self,
            Self::NativeEgress(_) | Self::PseudowireLacp(_) | Self::LagFallback(_) | Self::Seeds(_)
        )
    }

    /// All checks that apply to the object of this kind and name.
    pub(super) fn all_of(kind: Kind, name: &Name) -> impl Iterator<Item = Self> {
        let checks: &[fn(Name) -> Self] = match kind {
            Kind::Host => &[Self::Load, Self::Peers, Self::Underlay, Self::Controller],
            Kind::Bridge => &[Self::BridgeUse, Self::Split, Self::Seeds],
            Kind::GatewayBridge => &[Self::Gateway],
            Kind::Lag => &[Self::LagFallback],
            Kind::Trunk => &[
                Self::TrunkBinding,
                Self::TrunkAllowed,
                Self::NativeService,
                Self::TrunkMacs,
                Self::NativeEgress,
                Self::PseudowireLacp,
            ],
            Kind::AccessPort => &[Self::PortBinding, Self::PortMacs],
            Kind::TunnelZone => &[Self::Zone, Self::ZonePort],
            Kind::Tunnel => &[Self::Tunnel],
            Kind::VlanLink | Kind::StaticMac | Kind::Failover => &[],
        };
        checks.iter().map(|check| check(name.clone()))
    }

    fn object(&self) -> ObjectRef {
        let (kind, name) = match self {
            Self::Link(key) => return ObjectRef::new(Kind::VlanLink, key),
            Self::Load(name)
            | Self::Peers(name)
            | Self::Underlay(name)
            | Self::Controller(name) => (Kind::Host, name),
            Self::BridgePorts(name)
            | Self::BridgeUse(name)
            | Self::Split(name)
            | Self::Seeds(name) => (Kind::Bridge, name),
            Self::Gateway(name) => (Kind::GatewayBridge, name),
            Self::LagFallback(name) => (Kind::Lag, name),
            Self::TrunkBinding(name)
            | Self::TrunkAllowed(name)
            | Self::NativeService(name)
            | Self::TrunkMacs(name)
            | Self::NativeEgress(name)
            | Self::PseudowireLacp(name) => (Kind::Trunk, name),
            Self::PortBinding(name) | Self::PortMacs(name) => (Kind::AccessPort, name),
            Self::Zone(name) | Self::ZonePort(name) => (Kind::TunnelZone, name),
            Self::Tunnel(name) => (Kind::Tunnel, name),
        };
        ObjectRef::new(kind, name)
    }
}

pub(super) struct Rules<'a> {
    pub(super) site: &'a Topology,
    pub(super) index: &'a Index,
    pub(super) loads: &'a Loads,
}

impl Rules<'_> {
    /// Runs one check. Returns no warnings if the object no longer exists.
    pub(super) fn run(&self, check: &Check) -> Vec<Warning> {
        let warning = |problem| Warning { object: check.object(), problem };
        match check {
            Check::Load(host) => self.loads.problems(host).map(warning).collect(),
            _ => self.problem(check).map(warning).into_iter().collect(),
        }
    }

    fn problem(&self, check: &Check) -> Option<Problem> {
        let Self { site, index, .. } = self;
        match check {
            // These checks are computed from bridge spans instead.
            Check::BridgePorts(_) | Check::Split(_) | Check::Load(_) => None,
            Check::Peers(host) => capacity::check_peers(site, index, host),
            Check::BridgeUse(name) => match index.attachment_count(&site.bridges.get(name)?.name) {
                0 => Some(Problem::BridgeUnused),
                1 if !self.has_controller(name) => Some(Problem::BridgeDeadEnd),
                _ => None,
            },
            Check::Gateway(name) => {
                let mut trunks = self.trunks(&site.gateway_bridges.get(name)?.name);
                trunks.next().is_none().then_some(Problem::NoTrunk)
            }
            Check::TrunkBinding(name) => match site.trunks.get(name)? {
                TrunkPort { attachment: None, .. } => Some(Problem::TrunkUnbound),
                trunk => site.links_of_trunk(trunk).is_empty().then_some(Problem::LagEmpty),
            },
            Check::TrunkAllowed(name) => {
                let allowed = site.trunks.get(name)?.allowed.as_ref();
                allowed.is_some_and(VlanSet::is_empty).then_some(Problem::NothingAllowed)
            }
            Check::Link(key) => self.link(&site.vlan_links.get(key)?.key),
            Check::NativeService(name) => self.native_service_vlan(site.trunks.get(name)?),
            Check::PortBinding(name) => self.port_binding(name),
            Check::PortMacs(name) => {
                let port = site.access_ports.get(name)?;
                let policy = port.mac_policy.and(site.bridges.get(&port.bridge)?.mac_policy);
                without_static(policy).filter(|_| !self.has_static(name))
            }
            // A static MAC on a trunk follows its VLAN to the other trunks of the gateway bridge.
            Check::TrunkMacs(name) => {
                let trunk = site.trunks.get(name)?;
                let mut all = index.trunks_of_gateway(&trunk.gateway_bridge);
                without_static(trunk.mac_policy).filter(|_| !all.any(|one| self.has_static(one)))
            }
            Check::Underlay(name) => {
                let is_in_zone = index.zones_of_host(name).next().is_some();
                (is_in_zone && site.hosts.get(name)?.underlay.is_empty())
                    .then_some(Problem::NoUnderlay)
            }
            Check::Controller(host) => self.controller(host),
            Check::ZonePort(name) => {
                let TunnelZone { control_plane, udp_port, .. } = *site.tunnel_zones.get(name)?;
                (control_plane == ControlPlane::Ovsdb && udp_port != TunnelZone::VXLAN_PORT)
                    .then_some(Problem::OvnPort(udp_port))
            }
            Check::Zone(name) => match site.tunnel_zones.get(name)?.hosts.len() {
                0 => Some(Problem::ZoneEmpty),
                1 if site.tunnel_zones[name].control_plane != ControlPlane::None => None,
                1 if index.tunnel_count(name) == 0 => Some(Problem::ZoneOfOne),
                _ => None,
            },
            Check::Tunnel(name) => {
                let tunnel = site.tunnels.get(name)?;
                (tunnel.bridges.is_empty() && tunnel.vnis.is_empty())
                    .then_some(Problem::TunnelUnused)
            }
            Check::NativeEgress(name) => {
                let trunk = site.trunks.get(name)?;
                match (trunk.native, trunk.native_egress) {
                    (Some(vid), None) => Some(Problem::NativeLeavesTagged(vid)),
                    (None, Some(_)) => Some(Problem::EgressWithoutNative),
                    _ => None,
                }
            }
            Check::PseudowireLacp(name) => self.pseudowire_lacp(site.trunks.get(name)?),
            Check::LagFallback(name) => {
                let lacp = site.lags.get(name)?.lacp;
                (lacp.mode == Mode::Static && lacp.fallback).then_some(Problem::FallbackWithoutLacp)
            }
            Check::Seeds(name) => {
                let hint = unused_seeds(site, name)?;
                site.statics_of(name).any(|entry| !entry.seed.is_empty()).then_some(hint.problem)
            }
        }
    }

    fn trunks(&self, gateway: &Name) -> impl Iterator<Item = &TrunkPort> {
        self.index.trunks_of_gateway(gateway).map(|name| &self.site.trunks[name])
    }

    /// Checks that a host is compatible with the controller of its zones.
    fn controller(&self, name: &Name) -> Option<Problem> {
        let host = self.site.hosts.get(name)?;
        let zones = self.index.zones_of_host(name).map(|zone| &self.site.tunnel_zones[zone]);
        let mut controlled = zones.filter(|zone| zone.control_plane != ControlPlane::None);
        let zone = controlled.next()?;
        let misfit = match zone.control_plane {
            _ if controlled.next().is_some() => Incompatibility::SecondController,
            ControlPlane::Ovsdb if host.anycast_vtep.is_some() => Incompatibility::Anycast,
            ControlPlane::Ovsdb if zone.controlled_vtep(host)?.is_ipv6() => Incompatibility::Ipv6,
            _ => return None,
        };
        Some(Problem::Controller(zone.name.clone(), misfit))
    }

    /// Whether a controller can add tunnels to a bridge.
    fn has_controller(&self, bridge: &Name) -> bool {
        let Self { site, index, .. } = *self;
        let has_vni = site.bridges[bridge].vni.is_some();
        let trunks = index.links_of_bridge(bridge).flat_map(|key| self.trunks(&key.gateway_bridge));
        let gateways = trunks.flat_map(|trunk| site.links_of_trunk(trunk)).map(|link| &link.host);
        let mut hosts = gateways.chain(index.bound_ports(bridge).map(|(host, _)| host));
        hosts.any(|host| is_controlled(site, index, host, has_vni))
    }

    fn has_static(&self, port: &Name) -> bool {
        self.index.statics_of_port(port).next().is_some()
    }

    fn owner(&self, kind: Kind, id: impl std::fmt::Display) -> Option<&Name> {
        self.site.owner_of(&ObjectRef::new(kind, id))
    }

    fn port_binding(&self, name: &Name) -> Option<Problem> {
        let Some(binding) = &self.site.access_ports.get(name)?.binding else {
            return Some(Problem::PortUnbound);
        };
        let trunk = self.index.trunks_on(binding).next()?;
        if exposed_trunk(self.site, name).is_some() {
            return Some(Problem::TagsReachTrunk(trunk.clone()));
        }
        (self.owner(Kind::AccessPort, name) != self.owner(Kind::Trunk, trunk))
            .then(|| Problem::OwnersShareInterface(trunk.clone()))
    }

    fn link(&self, key: &LinkKey) -> Option<Problem> {
        let bridge = &self.site.vlan_links[key].bridge;
        if let Some(owner) = self.owner(Kind::Bridge, bridge)
            && self.owner(Kind::VlanLink, key).is_some_and(|own| own != owner)
        {
            return Some(Problem::ForeignBridge { bridge: bridge.clone(), owner: owner.clone() });
        }
        let mut trunks = self.trunks(&key.gateway_bridge).peekable();
        trunks.peek()?;
        trunks.all(|trunk| !trunk.allows(key.vid)).then(|| Problem::VidNotAllowed {
            gateway_bridge: key.gateway_bridge.clone(),
            vid: key.vid,
        })
    }

    /// Detects VLAN hopping: a switch removes the native VLAN's tag, and the next switch reads the payload's tag as the
    /// VLAN.
    fn native_service_vlan(&self, trunk: &TrunkPort) -> Option<Problem> {
        let vid = trunk.native?;
        let key = LinkKey { gateway_bridge: trunk.gateway_bridge.clone(), vid, inner_vid: None };
        let bridge = self.site.bridges.get(&self.site.vlan_links.get(&key)?.bridge)?;
        bridge.dot1q_tunnel.then(|| Problem::NativeServiceVlan { vid, bridge: bridge.name.clone() })
    }

    fn pseudowire_lacp(&self, trunk: &TrunkPort) -> Option<Problem> {
        let gateway = self.site.gateway_bridges.get(&trunk.gateway_bridge)?;
        (gateway.pseudowire && trunk.attachment.is_some() && !self.site.needs_lacp_partner(trunk))
            .then_some(Problem::PseudowireWithoutLacp)
    }
}

/// The hint that a bridge's static MACs have IP addresses but neighbour suppression is off.
pub fn unused_seeds(site: &Topology, bridge: &Name) -> Option<Warning> {
    let is_off = !site.bridges.get(bridge)?.neighbor_suppression;
    is_off.then(|| Warning::new(Kind::Bridge, bridge, Problem::SeedsWithoutSuppression))
}

/// Whether a host has a controller that can serve a bridge. An EVPN controller serves only bridges with a VNI
/// (`has_vni`).
pub(super) fn is_controlled(site: &Topology, index: &Index, host: &Name, has_vni: bool) -> bool {
    index.zones_of_host(host).any(|zone| site.tunnel_zones[zone].control_plane.can_carry(has_vni))
}

fn without_static(policy: MacPolicy) -> Option<Problem> {
    if policy.static_macs_only {
        return Some(Problem::NoSourceAllowed);
    }
    (!policy.learning && !policy.flood_unknown_unicast).then_some(Problem::NoUnicast)
}
