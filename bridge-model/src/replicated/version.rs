//! Log versions, which determine the releases that can apply a command.
//!
//! Protobuf readers skip fields they do not know, so an older member would apply part of a newer
//! command and diverge without noticing. Every command is therefore stamped with
//! [`Command::log_version`], and a member refuses stamps newer than its own. **New content in the log
//! needs a clause in this file.**

use std::fmt;

use super::{Action, Change, Command, Edit, NodeId, Object, Replicated};
use crate::topology::{
    ControlPlane, Fragmentation, Kind, MacPolicy, Mirror, RateLimit, RedundancyMode, SendsTo,
    Topology, TunnelZone,
};

/// A version of the log's format and of the rules that apply it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LogVersion(u32);

impl LogVersion {
    /// Release 0.1.0.
    pub const V1: Self = Self(1);
    /// Release 0.2.0.
    pub const V2: Self = Self(2);
    /// Release 0.3.0.
    pub const V3: Self = Self(3);
    /// Release 0.4.0.
    pub const V4: Self = Self(4);
    /// Release 0.5.0.
    pub const V5: Self = Self(5);
    /// Release 0.6.0.
    pub const V6: Self = Self(6);
    /// The newest version that this build can apply.
    pub const NEWEST: Self = Self::V6;

    /// Converts a version number from a message. Release 0.1.0 sends no number, so 0 means version 1.
    pub const fn from_wire(number: u32) -> Self {
        if number == 0 { Self::V1 } else { Self(number) }
    }

    /// The version number, from 1.
    pub const fn get(self) -> u32 {
        self.0
    }
}

impl Default for LogVersion {
    fn default() -> Self {
        Self::V1
    }
}

impl fmt::Display for LogVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Command {
    /// The oldest log version that can apply this command.
    pub fn log_version(&self) -> LogVersion {
        let is_plain = self.author.scope.is_empty() && !self.author.force;
        self.action.log_version().max(if is_plain { LogVersion::V1 } else { LogVersion::V3 })
    }
}

impl Action {
    /// The oldest log version that can apply this action.
    pub fn log_version(&self) -> LogVersion {
        match self {
            Self::Change(change) => of_change(change),
            Self::Restore(site) => of_site(site),
            Self::RewindClock | Self::Advertise { .. } => LogVersion::V3,
            Self::Grant(assignment) if assignment.failover.unless_default().is_some() => {
                LogVersion::V2
            }
            Self::Mint(token) if !token.scope.is_empty() => LogVersion::V3,
            Self::PrepareDrain(_) => LogVersion::V4,
            Self::Rotate(_) => LogVersion::V2,
            Self::Confirm(_)
            | Self::Revert { .. }
            | Self::Rollback { .. }
            | Self::Found { .. }
            | Self::Admit { .. }
            | Self::Amend(_)
            | Self::Expel(_)
            | Self::Mint(_)
            | Self::Revoke(_)
            | Self::Begin(_)
            | Self::StoreMacs(_)
            | Self::Grant(_)
            | Self::Drain { .. }
            | Self::Undrain(_)
            | Self::Drill { .. } => LogVersion::V1,
        }
    }
}

fn of_change(change: &Change) -> LogVersion {
    let edits = change.edits.iter().map(|edit| match edit {
        Edit::Put(object, _) => of_object(object),
        Edit::Remove { object, .. } => of_kind(object.kind),
        Edit::Replace(site) => of_site(site),
    });
    let preconditions = change.preconditions.etags.iter().map(|(object, _)| of_kind(object.kind));
    edits.chain(preconditions).max().unwrap_or_default()
}

fn of_site(site: &Topology) -> LogVersion {
    site.all_objects().iter().map(of_object).max().unwrap_or_default()
}

/// The oldest log version that can hold an object. A newer field raises the version only when it is set to something
/// other than its default.
fn of_object(object: &Object) -> LogVersion {
    let of_metadata = match object.metadata() {
        None => LogVersion::V1,
        Some(metadata) if metadata.owner.is_none() => LogVersion::V2,
        Some(_) => LogVersion::V3,
    };
    of_kind(object.reference().kind)
        .max(of_metadata)
        .max(of_link_protocols(object))
        .max(of_port_modes(object))
        .max(of_flood_groups(object))
        .max(of_seed(object))
        .max(of_fabric(object))
        .max(of_trunk_probes(object))
        .max(of_witnessless_failover(object))
        .max(of_underlay_lags(object))
        .max(of_pseudowire(object))
        .max(of_outer_headers(object))
        .max(of_mac_policy(object))
        .max(of_mirror(object))
        .max(of_rate_limit(object))
        .max(of_port_security(object))
        .max(of_preferred_vids(object))
        .max(of_vni_ranges(object))
        .max(of_tunnel_admin(object))
        .max(of_address_routes(object))
}

/// Version 2 is needed for `nativeEgress` on a trunk and `dot1qTunnel` on a bridge.
fn of_port_modes(object: &Object) -> LogVersion {
    let is_newer = matches!(object, Object::Trunk(trunk) if trunk.native_egress.is_some())
        || matches!(object, Object::Bridge(bridge) if bridge.dot1q_tunnel);
    if is_newer { LogVersion::V2 } else { LogVersion::V1 }
}

/// Version 2 is needed for static MACs with IP addresses.
fn of_seed(object: &Object) -> LogVersion {
    let is_newer = matches!(object, Object::StaticMac(entry) if !entry.seed.is_empty());
    if is_newer { LogVersion::V2 } else { LogVersion::V1 }
}

/// Version 2 is needed for LAGs without LACP, and for ports that disable loop probes or LLDP.
fn of_link_protocols(object: &Object) -> LogVersion {
    let is_newer = matches!(object, Object::Lag(lag) if lag.key_without_lacp().is_some())
        || matches!(object, Object::Trunk(trunk) if !(trunk.loop_probes && trunk.lldp))
        || matches!(object, Object::AccessPort(port) if !port.loop_probes);
    if is_newer { LogVersion::V2 } else { LogVersion::V1 }
}

fn of_outer_headers(object: &Object) -> LogVersion {
    let Object::TunnelZone(zone) = object.bare() else { return LogVersion::V1 };
    let is_default = !zone.ecn
        && zone.ttl == TunnelZone::DEFAULT_TTL
        && zone.fragmentation == Fragmentation::default();
    if is_default { LogVersion::V1 } else { LogVersion::V2 }
}

fn of_fabric(object: &Object) -> LogVersion {
    let is_newer = match object.bare() {
        Object::Host(host) => host.anycast_vtep.is_some(),
        Object::TunnelZone(zone) => zone.control_plane != ControlPlane::None,
        Object::Tunnel(tunnel) => tunnel.sends_to != SendsTo::One,
        _ => false,
    };
    if is_newer { LogVersion::V2 } else { LogVersion::V1 }
}

fn of_witnessless_failover(object: &Object) -> LogVersion {
    let is_newer =
        matches!(object.bare(), Object::GatewayBridge(gateway) if gateway.failover_without_witness);
    if is_newer { LogVersion::V3 } else { LogVersion::V1 }
}

fn of_pseudowire(object: &Object) -> LogVersion {
    let is_newer = matches!(object.bare(), Object::GatewayBridge(gateway) if gateway.pseudowire);
    if is_newer { LogVersion::V4 } else { LogVersion::V1 }
}

fn of_underlay_lags(object: &Object) -> LogVersion {
    let Object::Host(host) = object.bare() else { return LogVersion::V1 };
    let is_newer = host.underlay.iter().any(|link| link.attachment.lag().is_some());
    if is_newer { LogVersion::V3 } else { LogVersion::V1 }
}

fn of_trunk_probes(object: &Object) -> LogVersion {
    match object.bare() {
        Object::GatewayBridge(gateway) if gateway.trunk_probes => match gateway.mode {
            // Earlier releases refuse this site.
            RedundancyMode::StpTransparent => LogVersion::V4,
            RedundancyMode::Lease | RedundancyMode::Mlag => LogVersion::V2,
        },
        _ => LogVersion::V1,
    }
}

fn of_mac_policy(object: &Object) -> LogVersion {
    let policy = match object.bare() {
        Object::Bridge(bridge) => bridge.mac_policy,
        Object::Trunk(trunk) => trunk.mac_policy,
        Object::AccessPort(port) => port.mac_policy,
        _ => MacPolicy::OPEN,
    };
    if policy == MacPolicy::OPEN { LogVersion::V1 } else { LogVersion::V2 }
}

fn of_mirror(object: &Object) -> LogVersion {
    match object.bare() {
        Object::Trunk(trunk) if trunk.mirror != Mirror::NONE => LogVersion::V2,
        Object::AccessPort(port) if port.mirror != Mirror::NONE => LogVersion::V2,
        _ => LogVersion::V1,
    }
}

fn of_rate_limit(object: &Object) -> LogVersion {
    let limit = match object.bare() {
        Object::VlanLink(link) => link.rate_limit,
        Object::AccessPort(port) => port.rate_limit,
        _ => RateLimit::NONE,
    };
    if limit == RateLimit::NONE { LogVersion::V1 } else { LogVersion::V3 }
}

fn of_port_security(object: &Object) -> LogVersion {
    match object.bare() {
        Object::VlanLink(link) if link.source_guard.is_some() => LogVersion::V4,
        Object::AccessPort(port) if port.source_guard.is_some() || port.isolated => LogVersion::V4,
        _ => LogVersion::V1,
    }
}

fn of_preferred_vids(object: &Object) -> LogVersion {
    let is_newer = matches!(object.bare(), Object::Trunk(trunk) if !trunk.preferred.is_empty());
    if is_newer { LogVersion::V3 } else { LogVersion::V1 }
}

fn of_vni_ranges(object: &Object) -> LogVersion {
    let is_newer = matches!(object.bare(), Object::Tunnel(tunnel) if !tunnel.vnis.is_empty());
    if is_newer { LogVersion::V5 } else { LogVersion::V1 }
}

fn of_tunnel_admin(object: &Object) -> LogVersion {
    let is_newer = matches!(object.bare(), Object::Tunnel(tunnel) if !tunnel.admin.is_up());
    if is_newer { LogVersion::V6 } else { LogVersion::V1 }
}

fn of_address_routes(object: &Object) -> LogVersion {
    let is_newer = matches!(object.bare(), Object::TunnelZone(zone) if !zone.address_routes);
    if is_newer { LogVersion::V6 } else { LogVersion::V1 }
}

fn of_flood_groups(object: &Object) -> LogVersion {
    match object.bare() {
        Object::Bridge(bridge) if bridge.flood_group.is_some() => LogVersion::V2,
        Object::Tunnel(tunnel) if tunnel.ingress_replication => LogVersion::V2,
        _ => LogVersion::V1,
    }
}

const fn of_kind(kind: Kind) -> LogVersion {
    match kind {
        Kind::Host
        | Kind::Bridge
        | Kind::GatewayBridge
        | Kind::Lag
        | Kind::Trunk
        | Kind::VlanLink
        | Kind::AccessPort
        | Kind::StaticMac
        | Kind::TunnelZone
        | Kind::Tunnel => LogVersion::V1,
        Kind::Failover => LogVersion::V2,
    }
}

impl Replicated {
    /// The newest version that every member is known to support.
    ///
    /// `supported` gives what a member has announced, or `None` if it is down. Every member supports
    /// the version in use, whether it is up or not.
    pub fn common_log_version(
        &self,
        supported: impl Fn(NodeId) -> Option<LogVersion>,
    ) -> LogVersion {
        let announced = self.members.iter().map(|member| supported(member.id).unwrap_or_default());
        announced.min().unwrap_or_default().max(self.log_version)
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Member, MemberRole, Members, WallTime};
    use super::*;

    #[test]
    fn metadata_needs_a_newer_log_version() {
        for (keys, version) in [
            ("vni: 7", LogVersion::V1),
            ("description: x", LogVersion::V2),
            ("labels: {a: b}", LogVersion::V2),
            ("owner: ci", LogVersion::V3),
        ] {
            let text = format!("bridges: [{{name: web, {keys}}}]");
            let site = crate::site::parse("test", &text).unwrap();
            assert_eq!(of_object(&site.all_objects()[0]), version);
            assert_eq!(Action::Restore(Box::new(site)).log_version(), version);
        }
    }

    #[test]
    fn underlay_link_on_a_lag_needs_log_version_3() {
        for (key, version) in [("interface: up0", LogVersion::V1), ("lag: bond0", LogVersion::V3)] {
            let text = format!(
                "hosts: [{{name: a, underlay: [{{{key}, addresses: 192.0.2.1/24}}]}}]\n\
                 lags: [{{name: bond0, members: [{{host: a, interface: eth1}}]}}]"
            );
            assert_eq!(of_site(&crate::site::parse("test", &text).unwrap()), version, "{key}");
        }
    }

    #[test]
    fn non_default_mac_policy_needs_log_version_2() {
        let site = "
            bridges: [{name: web, WEB}]
            gatewayBridges: [{name: gw}]
            trunks: [{name: t, gatewayBridge: gw, TRUNK}]
            accessPorts: [{name: p, bridge: web, PORT}]";
        for (keys, version) in [
            ("learning: true, floodUnknownUnicast: true, staticMacsOnly: false", LogVersion::V1),
            ("learning: false", LogVersion::V2),
            ("floodUnknownUnicast: false", LogVersion::V2),
            ("staticMacsOnly: true", LogVersion::V2),
        ] {
            let objects = ["WEB", "TRUNK", "PORT"];
            for object in objects {
                let text = site.replace(object, keys);
                let text = objects.iter().fold(text, |text, rest| text.replace(rest, "admin: up"));
                assert_eq!(of_site(&crate::site::parse("test", &text).unwrap()), version, "{text}");
            }
        }
    }

    #[test]
    fn rate_limit_needs_log_version_3() {
        for object in [
            "accessPorts: [{name: p, bridge: web",
            "vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web",
        ] {
            for (limit, version) in
                [("unlimited", LogVersion::V1), ("{egress: 1G}", LogVersion::V3)]
            {
                let text = format!("{object}, rateLimit: {limit}}}]");
                assert_eq!(of_site(&crate::site::parse_objects("test", &text).unwrap()), version);
            }
        }
    }

    #[test]
    fn source_guard_and_isolation_need_log_version_4() {
        let port = "accessPorts: [{name: p, bridge: web";
        let link = "vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web";
        for (object, keys, version) in [
            (port, "sourceGuard: off, isolated: false", LogVersion::V1),
            (port, "isolated: true, owner: ci", LogVersion::V4),
            (port, "sourceGuard: []", LogVersion::V4),
            (link, "sourceGuard: any", LogVersion::V4),
        ] {
            let site = crate::site::parse_objects("test", &format!("{object}, {keys}}}]")).unwrap();
            assert_eq!(of_site(&site), version, "{keys}");
        }
    }

    #[test]
    fn vni_ranges_need_log_version_5() {
        for (vnis, version) in [("none", LogVersion::V1), ("all", LogVersion::V5)] {
            let text =
                format!("tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, vnis: {vnis}}}]");
            assert_eq!(of_site(&crate::site::parse_objects("test", &text).unwrap()), version);
        }
    }

    #[test]
    fn tunnel_that_is_down_needs_log_version_6() {
        for (admin, version) in [("up", LogVersion::V1), ("down", LogVersion::V6)] {
            let text =
                format!("tunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, admin: {admin}}}]");
            assert_eq!(of_site(&crate::site::parse_objects("test", &text).unwrap()), version);
        }
    }

    #[test]
    fn zone_without_address_routes_needs_log_version_6() {
        for (is_on, version) in [(true, LogVersion::V1), (false, LogVersion::V6)] {
            let text = format!("tunnelZones: [{{name: dc, kind: vxlan, addressRoutes: {is_on}}}]");
            assert_eq!(of_site(&crate::site::parse_objects("test", &text).unwrap()), version);
        }
    }

    #[test]
    fn common_log_version_is_lowest_supported_but_never_decreases() {
        let member = |id| Member {
            id: NodeId(id),
            name: format!("gw-{id}").parse().unwrap(),
            role: MemberRole::Host,
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        };
        let members = Members::new([member(1), member(2)], []);
        let common = |log_version, second| {
            let state = Replicated { members: members.clone(), log_version, ..Default::default() };
            state.common_log_version(|id| if id.0 == 1 { Some(LogVersion::V2) } else { second })
        };
        assert_eq!(common(LogVersion::V1, Some(LogVersion::V2)), LogVersion::V2);
        assert_eq!(common(LogVersion::V1, Some(LogVersion::V1)), LogVersion::V1);
        assert_eq!(common(LogVersion::V1, None), LogVersion::V1);
        assert_eq!(common(LogVersion::V2, None), LogVersion::V2);
    }
}
