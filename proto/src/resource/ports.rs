//! Converts gateway bridges, trunks, access ports and LAGs to and from protobuf.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use bridge_model::compile::{MacLimit, OverLimit, StormLimits, StormRate};
use bridge_model::lacp::{Mode, Rate};
use bridge_model::text::{Quoted, is_keyword};
use bridge_model::topology::{
    AccessPort, Attachment, Binding, GatewayBridge, LacpOptions, Lag, NativeEgress, RedundancyMode,
    ReservedPolicy, StormControl, TrunkPort, VlanSet,
};
use bridge_model::types::{MacAddr, Name, Tpid, VlanId};

use super::mac_policy::PolicyFields;
use super::mirror::mirror;
use super::{admin, admin_state, ranges, rate_limit, raw, source_guard, text};
use crate::failure::BadField;
use crate::field::{bad, mac, name, optional_name, optional_vid, vid};
use crate::v1;

type Read<T> = Result<T, BadField>;

impl From<MacLimit> for v1::MacLimit {
    fn from(limit: MacLimit) -> Self {
        let policy = match limit.over {
            OverLimit::Forward => v1::mac_limit::Policy::Forward,
            OverLimit::Drop => v1::mac_limit::Policy::Drop,
        };
        Self { entries: limit.entries, policy: policy.into() }
    }
}

impl From<&GatewayBridge> for v1::GatewayBridge {
    fn from(gateway: &GatewayBridge) -> Self {
        let mode = match gateway.mode {
            RedundancyMode::Lease => v1::gateway_bridge::Mode::Lease,
            RedundancyMode::StpTransparent => v1::gateway_bridge::Mode::StpTransparent,
            RedundancyMode::Mlag => v1::gateway_bridge::Mode::Mlag,
        };
        let reserved = gateway.reserved.iter().map(|(address, policy)| v1::ReservedPolicy {
            address: address.to_string(),
            action: policy.name().to_owned(),
        });
        Self {
            mode: mode.into(),
            transit: gateway.transit,
            trunk_probes: gateway.trunk_probes,
            failover_without_witness: gateway.failover_without_witness,
            pseudowire: gateway.pseudowire,
            admin: admin(gateway.admin),
            reserved: reserved.collect(),
        }
    }
}

impl From<&TrunkPort> for v1::Trunk {
    fn from(trunk: &TrunkPort) -> Self {
        let policy = PolicyFields::from(trunk.mac_policy);
        let lag = match &trunk.attachment {
            Some(Attachment::Lag(lag)) => Some(lag),
            Some(Attachment::Interface(_)) | None => None,
        };
        let native_egress = match trunk.native_egress {
            None => v1::trunk::NativeEgress::Unspecified,
            Some(NativeEgress::Tagged) => v1::trunk::NativeEgress::Tagged,
            Some(NativeEgress::Untagged) => v1::trunk::NativeEgress::Untagged,
        };
        Self {
            gateway_bridge: trunk.gateway_bridge.to_string(),
            host: text(trunk.binding().map(|binding| &binding.host)),
            interface: text(trunk.binding().map(|binding| &binding.interface)),
            lag: text(lag),
            allowed: trunk.allowed.as_ref().map_or_default(ranges),
            allowed_none: trunk.allowed.as_ref().and_then(|set| set.is_empty().then_some(true)),
            preferred: ranges(&trunk.preferred),
            native_vid: trunk.native.map(raw),
            native_egress: native_egress.into(),
            tpid: trunk.tpid.ether_type().into(),
            admin: admin(trunk.admin),
            mac_limit: trunk.mac_limit.map(Into::into),
            learning: policy.learning,
            flood_unknown_unicast: policy.flood_unknown_unicast,
            static_macs_only: policy.static_macs_only,
            storm_control: storm_control(trunk.storm_control),
            bpdu_guard: trunk.bpdu_guard,
            root_guard: trunk.root_guard,
            loop_probes: (!trunk.loop_probes).then_some(false),
            lldp: (!trunk.lldp).then_some(false),
            mirror_to: text(trunk.mirror.to.as_ref()),
            mirror_direction: v1::TrafficDirection::from(trunk.mirror.direction).into(),
        }
    }
}

/// Returns the storm control limits that differ from the defaults in `standard`.
fn storm_limits(limits: StormLimits, standard: StormLimits) -> Option<v1::StormControl> {
    let rate = |rate: Option<StormRate>, standard: Option<StormRate>| {
        (rate != standard).then(|| match rate {
            Some(StormRate { frames_per_second, burst }) => {
                v1::StormRate { frames_per_second, burst, unlimited: false }
            }
            None => v1::StormRate { unlimited: true, ..Default::default() },
        })
    };
    (limits != standard).then(|| v1::StormControl {
        broadcast: rate(limits.broadcast, standard.broadcast),
        multicast: rate(limits.multicast, standard.multicast),
        unknown_unicast: rate(limits.unknown_unicast, standard.unknown_unicast),
        per_vlan: None,
    })
}

fn storm_control(control: StormControl) -> Option<v1::StormControl> {
    let per_vlan = storm_limits(control.per_vlan, StormLimits::NONE).map(Box::new);
    match (storm_limits(control.port, StormLimits::STANDARD), per_vlan) {
        (None, None) => None,
        (port, per_vlan) => Some(v1::StormControl { per_vlan, ..port.unwrap_or_default() }),
    }
}

impl From<&AccessPort> for v1::AccessPort {
    fn from(port: &AccessPort) -> Self {
        let policy = PolicyFields::from(port.mac_policy);
        Self {
            bridge: port.bridge.to_string(),
            host: text(port.binding.as_ref().map(|binding| &binding.host)),
            interface: text(port.binding.as_ref().map(|binding| &binding.interface)),
            admin: admin(port.admin),
            mac_limit: port.mac_limit.map(Into::into),
            learning: policy.learning,
            flood_unknown_unicast: policy.flood_unknown_unicast,
            static_macs_only: policy.static_macs_only,
            storm_control: storm_control(port.storm_control),
            rate_limit: rate_limit::write(port.rate_limit),
            source_guard: port.source_guard.as_ref().map(source_guard::write),
            isolated: port.isolated.then_some(true),
            bpdu_guard: port.bpdu_guard,
            loop_probes: (!port.loop_probes).then_some(false),
            mirror_to: text(port.mirror.to.as_ref()),
            mirror_direction: v1::TrafficDirection::from(port.mirror.direction).into(),
        }
    }
}

impl From<&Lag> for v1::Lag {
    fn from(lag: &Lag) -> Self {
        let member = |binding: &Binding| v1::lag::Member {
            host: binding.host.to_string(),
            interface: binding.interface.to_string(),
        };
        let LacpOptions { mode, fallback, rate, min_links, key, system_priority, system } =
            lag.lacp;
        let priority =
            (system_priority != LacpOptions::DEFAULT_PRIORITY).then_some(system_priority);
        Self {
            members: lag.members.iter().map(member).collect(),
            passive: mode == Mode::Passive,
            no_lacp: mode == Mode::Static,
            fallback,
            slow: rate == Rate::Slow,
            min_links: (min_links.get() > 1).then_some(min_links.get().into()),
            key: key.map(|key| key.get().into()),
            system_priority: priority.map(Into::into),
            system_id: text(system.as_ref()),
        }
    }
}

/// Converts a MAC limit message to the model.
pub(super) fn mac_limit(path: &str, limit: Option<&v1::MacLimit>) -> Read<Option<MacLimit>> {
    use v1::mac_limit::Policy;
    let Some(limit) = limit else { return Ok(None) };
    if limit.entries == 0 {
        return Err(bad(&format!("{path}.entries"), &"expected 1 to 4294967295"));
    }
    let over = match Policy::try_from(limit.policy) {
        Ok(Policy::Drop) => OverLimit::Drop,
        Ok(Policy::Forward | Policy::Unspecified) => OverLimit::Forward,
        Err(_) => {
            let why = format!("{} has no meaning here", limit.policy);
            return Err(bad(&format!("{path}.policy"), &why));
        }
    };
    Ok(Some(MacLimit { entries: limit.entries, over }))
}

/// Converts a gateway bridge message to the model, with the name `id`.
pub fn gateway_bridge(path: &str, id: Name, gateway: &v1::GatewayBridge) -> Read<GatewayBridge> {
    use v1::gateway_bridge::Mode;
    let at = |field: &str| format!("{path}.{field}");
    let mode = match Mode::try_from(gateway.mode) {
        Ok(Mode::Unspecified | Mode::Lease) => RedundancyMode::Lease,
        Ok(Mode::StpTransparent) => RedundancyMode::StpTransparent,
        Ok(Mode::Mlag) => RedundancyMode::Mlag,
        Err(_) => return Err(bad(&at("mode"), &format!("{} has no meaning here", gateway.mode))),
    };
    let mut read = GatewayBridge {
        mode,
        transit: gateway.transit,
        trunk_probes: gateway.trunk_probes,
        failover_without_witness: gateway.failover_without_witness,
        pseudowire: gateway.pseudowire,
        admin: admin_state(&at("admin"), gateway.admin)?,
        name: id,
        reserved: BTreeMap::new(),
    };
    for (index, entry) in gateway.reserved.iter().enumerate() {
        let at = |field: &str| format!("{path}.reserved[{index}].{field}");
        let address: MacAddr = entry.address.parse().map_err(|why| bad(&at("address"), &why))?;
        let policies = [ReservedPolicy::Pass, ReservedPolicy::Drop];
        let policy = policies.into_iter().find(|policy| is_keyword(&entry.action, policy.name()));
        let policy = policy.ok_or_else(|| {
            bad(&at("action"), &format!("{}: expected \"pass\" or \"drop\"", Quoted(&entry.action)))
        })?;
        if read.reserved.insert(address, policy).is_some() {
            return Err(bad(&at("address"), &format!("{address} is listed twice")));
        }
    }
    Ok(read)
}

/// Parses a binding, for which `host` and `interface` must both be set or both be empty.
fn binding(path: &str, host: &str, interface: &str) -> Read<Option<Binding>> {
    let at = |field: &str| format!("{path}.{field}");
    let host = optional_name(&at("host"), host)?;
    let interface = optional_name(&at("interface"), interface)?;
    match (host, interface) {
        (Some(host), Some(interface)) => Ok(Some(Binding { host, interface })),
        (None, None) => Ok(None),
        (Some(_), None) => Err(bad(&at("interface"), &"a `host` without it binds nothing")),
        (None, Some(_)) => Err(bad(&at("host"), &"an `interface` without it binds nothing")),
    }
}

/// Converts a trunk message to the model, with the name `id`.
pub fn trunk(path: &str, id: Name, trunk: &v1::Trunk) -> Read<TrunkPort> {
    let at = |field: &str| format!("{path}.{field}");
    let binding = binding(path, &trunk.host, &trunk.interface)?;
    let lag = optional_name(&at("lag"), &trunk.lag)?;
    if binding.is_some() && lag.is_some() {
        let why = "a trunk is bound to an interface or to a LAG: clear one of the two";
        return Err(bad(&at("lag"), &why));
    }
    let tpid = match trunk.tpid {
        0 => Tpid::default(),
        raw => u16::try_from(raw).ok().and_then(Tpid::from_ether_type).ok_or_else(|| {
            let why = "expected 0x8100 (customer tag) or 0x88a8 (service tag)";
            bad(&at("tpid"), &format!("{raw:#06x}: {why}"))
        })?,
    };
    let is_nothing = trunk.allowed_none == Some(true);
    if is_nothing && !trunk.allowed.is_empty() {
        let why = "`allowed` lists VIDs as well: clear one of the two";
        return Err(bad(&at("allowed_none"), &why));
    }
    let allowed = vids(&at("allowed"), &trunk.allowed)?;
    Ok(TrunkPort {
        attachment: lag.map(Attachment::Lag).or(binding.map(Attachment::Interface)),
        allowed: (is_nothing || !allowed.is_empty()).then_some(allowed),
        preferred: vids(&at("preferred"), &trunk.preferred)?,
        native: optional_vid(&at("native_vid"), trunk.native_vid)?,
        native_egress: native_egress(&at("native_egress"), trunk.native_egress)?,
        tpid,
        admin: admin_state(&at("admin"), trunk.admin)?,
        mac_policy: PolicyFields {
            learning: trunk.learning,
            flood_unknown_unicast: trunk.flood_unknown_unicast,
            static_macs_only: trunk.static_macs_only,
        }
        .read(),
        mac_limit: mac_limit(&at("mac_limit"), trunk.mac_limit.as_ref())?,
        storm_control: storm(&at("storm_control"), trunk.storm_control.as_ref())?,
        bpdu_guard: trunk.bpdu_guard,
        root_guard: trunk.root_guard,
        loop_probes: trunk.loop_probes.unwrap_or(true),
        lldp: trunk.lldp.unwrap_or(true),
        mirror: mirror(path, &trunk.mirror_to, trunk.mirror_direction)?,
        name: id,
        gateway_bridge: name(&at("gateway_bridge"), &trunk.gateway_bridge)?,
    })
}

fn native_egress(path: &str, number: i32) -> Read<Option<NativeEgress>> {
    match v1::trunk::NativeEgress::try_from(number) {
        Ok(v1::trunk::NativeEgress::Unspecified) => Ok(None),
        Ok(v1::trunk::NativeEgress::Tagged) => Ok(Some(NativeEgress::Tagged)),
        Ok(v1::trunk::NativeEgress::Untagged) => Ok(Some(NativeEgress::Untagged)),
        Err(_) => Err(bad(path, &format!("{number} has no meaning here"))),
    }
}

/// Converts VID ranges to a set, at a cost that does not grow with their overlap.
pub fn vids(path: &str, ranges: &[v1::VidRange]) -> Read<VlanSet> {
    let mut edges = BTreeMap::<u16, i64>::new();
    for (index, range) in ranges.iter().enumerate() {
        let first = vid(&format!("{path}[{index}].first"), range.first)?;
        let last = vid(&format!("{path}[{index}].last"), range.last)?;
        if last < first {
            let why = format!("{last} is less than `first`, {first}");
            return Err(bad(&format!("{path}[{index}].last"), &why));
        }
        *edges.entry(first.get()).or_default() += 1;
        *edges.entry(last.get() + 1).or_default() -= 1;
    }
    let mut depth = 0;
    let covered = |vid: &VlanId| {
        depth += edges.get(&vid.get()).copied().unwrap_or_default();
        depth > 0
    };
    Ok(VlanId::all().filter(covered).collect())
}

fn storm(path: &str, control: Option<&v1::StormControl>) -> Read<StormControl> {
    let Some(control) = control else { return Ok(StormControl::default()) };
    let at_vlan = format!("{path}.per_vlan");
    let per_vlan = match control.per_vlan.as_deref() {
        None => StormLimits::NONE,
        Some(v1::StormControl { per_vlan: Some(_), .. }) => {
            return Err(bad(&format!("{at_vlan}.per_vlan"), &"limits per VLAN do not nest"));
        }
        Some(limits) => storm_rates(&at_vlan, limits, StormLimits::NONE)?,
    };
    let port = storm_rates(path, control, StormLimits::STANDARD)?;
    Ok(StormControl { port, per_vlan })
}

fn storm_rates(path: &str, control: &v1::StormControl, standard: StormLimits) -> Read<StormLimits> {
    let rate = |field: &str, rate: Option<&v1::StormRate>, standard: Option<StormRate>| {
        let at = |part: &str| format!("{path}.{field}.{part}");
        match rate {
            None => Ok(standard),
            Some(v1::StormRate { frames_per_second: 0, burst: 0, unlimited: true }) => Ok(None),
            Some(v1::StormRate { unlimited: true, .. }) => {
                Err(bad(&at("unlimited"), &"a rate is set as well: clear one of the two"))
            }
            Some(v1::StormRate { frames_per_second: 0, .. }) => {
                Err(bad(&at("frames_per_second"), &"expected 1 to 4294967295, or `unlimited`"))
            }
            Some(v1::StormRate { frames_per_second, burst, .. }) => {
                let rate = StormRate::per_second(*frames_per_second);
                Ok(Some(if *burst == 0 { rate } else { StormRate { burst: *burst, ..rate } }))
            }
        }
    };
    Ok(StormLimits {
        broadcast: rate("broadcast", control.broadcast.as_ref(), standard.broadcast)?,
        multicast: rate("multicast", control.multicast.as_ref(), standard.multicast)?,
        unknown_unicast: rate(
            "unknown_unicast",
            control.unknown_unicast.as_ref(),
            standard.unknown_unicast,
        )?,
    })
}

/// Converts an access port message to the model, with the name `id`.
pub fn access_port(path: &str, id: Name, port: &v1::AccessPort) -> Read<AccessPort> {
    let at = |field: &str| format!("{path}.{field}");
    let storm_control = storm(&at("storm_control"), port.storm_control.as_ref())?;
    if storm_control.per_vlan != StormLimits::NONE {
        let why = "an access port has no VLANs: clear it";
        return Err(bad(&at("storm_control.per_vlan"), &why));
    }
    let binding = binding(path, &port.host, &port.interface)?;
    Ok(AccessPort {
        admin: admin_state(&at("admin"), port.admin)?,
        mac_policy: PolicyFields {
            learning: port.learning,
            flood_unknown_unicast: port.flood_unknown_unicast,
            static_macs_only: port.static_macs_only,
        }
        .read(),
        mac_limit: mac_limit(&at("mac_limit"), port.mac_limit.as_ref())?,
        storm_control,
        rate_limit: rate_limit::read(path, port.rate_limit)?,
        source_guard: source_guard::read(path, port.source_guard.as_ref())?,
        isolated: port.isolated.unwrap_or_default(),
        bpdu_guard: port.bpdu_guard,
        loop_probes: port.loop_probes.unwrap_or(true),
        mirror: mirror(path, &port.mirror_to, port.mirror_direction)?,
        name: id,
        bridge: name(&at("bridge"), &port.bridge)?,
        binding,
    })
}

/// Converts a LAG message to the model, with the name `id`.
pub fn lag(path: &str, id: Name, lag: &v1::Lag) -> Read<Lag> {
    let member = |(index, member): (usize, &v1::lag::Member)| {
        let at = |field: &str| format!("{path}.members[{index}].{field}");
        Ok(Binding {
            host: name(&at("host"), &member.host)?,
            interface: name(&at("interface"), &member.interface)?,
        })
    };
    let members = lag.members.iter().enumerate().map(member).collect::<Read<_>>()?;
    let at = |field: &str| format!("{path}.{field}");
    let positive = |field: &str, value: Option<u32>| {
        let read = |value: u32| {
            let number = u16::try_from(value).ok().and_then(NonZeroU16::new);
            number.ok_or_else(|| bad(&at(field), &"expected 1 to 65535"))
        };
        value.map(read).transpose()
    };
    let priority = lag.system_priority.map(u16::try_from).transpose();
    let priority = priority.map_err(|_| bad(&at("system_priority"), &"expected 0 to 65535"))?;
    let mode = match (lag.no_lacp, lag.passive) {
        (false, false) => Mode::Active,
        (false, true) => Mode::Passive,
        (true, false) => Mode::Static,
        (true, true) => {
            return Err(bad(&at("no_lacp"), &"`passive` is set as well: clear one of the two"));
        }
    };
    let lacp = LacpOptions {
        mode,
        fallback: lag.fallback,
        rate: if lag.slow { Rate::Slow } else { Rate::Fast },
        min_links: positive("min_links", lag.min_links)?.unwrap_or(NonZeroU16::MIN),
        key: positive("key", lag.key)?,
        system_priority: priority.unwrap_or(LacpOptions::DEFAULT_PRIORITY),
        system: match lag.system_id.as_str() {
            "" => None,
            text => Some(mac(&at("system_id"), text)?),
        },
    };
    Ok(Lag { name: id, members, lacp })
}
