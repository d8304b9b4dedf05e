//! Every object as a list of fields: the one description that the site file, the differences between
//! two sites, and therefore the CLI are made from.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use super::objects::{
    AccessPort, Attachment, Binding, Bridge, GatewayBridge, ReservedPolicy, StaticMac,
    StormControl, TrunkPort, VlanLink,
};
use super::overlay::{
    BfdTimers, Host, IpFamily, Route, Tunnel, TunnelDscp, TunnelZone, UdpChecksum, UnderlayLink,
};
use super::{
    Ageing, Failover, Kind, LacpOptions, Lag, Metadata, ObjectRef, RedundancyMode, Topology, Value,
    VlanSet,
};
use crate::compile::{MacLimit, OverLimit, StormLimits, StormRate};
use crate::lacp::{Mode, Rate};
use crate::types::{Tpid, VlanId};

/// One field of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Field {
    /// The key in the site file.
    pub(crate) key: &'static str,
    /// What it holds.
    pub(crate) value: Value,
    /// Whether it names the object, so that two versions of one object never differ in it.
    pub(crate) identity: bool,
    /// Whether leaving it out would mean the same.
    pub(crate) is_default: bool,
}

#[derive(Default)]
struct Fields(Vec<Field>);

impl Fields {
    fn identity(mut self, key: &'static str, value: Value) -> Self {
        let is_default = value == Value::Absent;
        self.0.push(Field { key, value, identity: true, is_default });
        self
    }

    fn plain(mut self, key: &'static str, value: Value) -> Self {
        let is_default = value == Value::Absent;
        self.0.push(Field { key, value, identity: false, is_default });
        self
    }

    fn or_default(mut self, key: &'static str, value: Value, is_default: bool) -> Self {
        self.0.push(Field { key, value, identity: false, is_default });
        self
    }

    fn metadata(self, metadata: Option<&Metadata>) -> Self {
        let description = metadata.map(|m| &m.description).filter(|text| !text.is_empty());
        let labels = metadata.map(|m| &m.labels).filter(|labels| !labels.is_empty());
        self.plain("description", description.cloned().map_or(Value::Absent, Value::FreeText))
            .plain("labels", labels.cloned().map_or(Value::Absent, Value::Labels))
    }

    fn admin(self, admin: super::AdminState) -> Self {
        self.or_default("admin", Value::text(admin.name()), admin.is_up())
    }

    fn mac_limit(self, limit: Option<MacLimit>) -> Self {
        let over = limit.map_or(OverLimit::Forward, |limit| limit.over);
        let word = match over {
            OverLimit::Forward => "forward",
            OverLimit::Drop => "drop",
        };
        let entries = limit.map_or(Value::Absent, |limit| Value::Number(limit.entries.into()));
        self.plain("macLimit", entries).or_default(
            "macLimitPolicy",
            Value::text(word),
            over == OverLimit::Forward,
        )
    }

    fn binding(self, binding: Option<&Binding>) -> Self {
        self.plain("host", Value::optional(binding.map(|b| &b.host)))
            .plain("interface", Value::optional(binding.map(|b| &b.interface)))
    }

    fn storm(self, storm: StormControl, with_vlans: bool) -> Self {
        let mut entries = limits(storm.port, StormLimits::STANDARD);
        if with_vlans && storm.per_vlan != StormLimits::NONE {
            entries.push(("perVlan", Value::Map(limits(storm.per_vlan, StormLimits::NONE))));
        }
        let value = if entries.is_empty() { Value::Absent } else { Value::Map(entries) };
        self.plain("stormControl", value)
    }
}

/// In the place of a rate: there is none.
pub(crate) const UNLIMITED: &str = "unlimited";

/// Those that differ from what holds without a word.
fn limits(limits: StormLimits, standard: StormLimits) -> Vec<(&'static str, Value)> {
    let all = [
        ("broadcast", limits.broadcast, standard.broadcast),
        ("multicast", limits.multicast, standard.multicast),
        ("unknownUnicast", limits.unknown_unicast, standard.unknown_unicast),
    ];
    let changed = all.into_iter().filter(|(_, rate, standard)| rate != standard);
    let value = |rate: StormRate| {
        Value::Map(vec![
            ("framesPerSecond", Value::Number(rate.frames_per_second.into())),
            ("burst", Value::Number(rate.burst.into())),
        ])
    };
    changed
        .map(|(key, rate, _)| (key, rate.map_or_else(|| Value::text(UNLIMITED), value)))
        .collect()
}

fn vid(vid: VlanId) -> Value {
    Value::Number(vid.get().into())
}

fn optional_vid(value: Option<VlanId>) -> Value {
    value.map_or(Value::Absent, vid)
}

fn vid_list(set: &VlanSet) -> Value {
    let range = |(first, last): (VlanId, VlanId)| {
        if first == last { vid(first) } else { Value::Text(format!("{first}-{last}")) }
    };
    Value::List(set.ranges().into_iter().map(range).collect())
}

/// One value as itself, several as a list.
fn one_or_more<T: fmt::Display>(values: impl Iterator<Item = T>) -> Value {
    let mut values: Vec<Value> = values.map(Value::text).collect();
    match values.len() {
        0 => Value::Absent,
        1 => values.remove(0),
        _ => Value::List(values),
    }
}

fn underlay_link(link: &UnderlayLink) -> Value {
    let addresses = link.addresses.iter().map(Value::text).collect();
    let entries = [
        ("interface", Value::text(&link.interface)),
        ("vlan", optional_vid(link.vlan)),
        ("addresses", Value::List(addresses)),
        ("kernel", Value::optional(link.kernel.as_ref())),
    ];
    Value::Map(entries.into_iter().filter(|(_, value)| *value != Value::Absent).collect())
}

fn route(route: &Route) -> Value {
    let via = Value::List(route.via.iter().map(Value::text).collect());
    Value::Map(vec![("to", Value::text(route.to)), ("via", via)])
}

fn host(host: &Host) -> Fields {
    let underlay = Value::List(host.underlay.iter().map(underlay_link).collect());
    let routes = Value::List(host.routes.iter().map(route).collect());
    Fields::default()
        .identity("name", Value::text(&host.name))
        .plain("vtep", one_or_more(host.vtep.addresses()))
        .or_default("underlay", underlay, host.underlay.is_empty())
        .or_default("routes", routes, host.routes.is_empty())
}

fn bridge(bridge: &Bridge) -> Fields {
    let (suppresses, clamps) = (bridge.neighbor_suppression.is_on(), bridge.mss_clamp.is_on());
    Fields::default()
        .identity("name", Value::text(&bridge.name))
        .plain("vni", bridge.vni.map_or(Value::Absent, |vni| Value::Number(vni.get().into())))
        .or_default(
            "ageing",
            Value::Text(format!("{}s", bridge.ageing.as_secs())),
            bridge.ageing == Ageing::default(),
        )
        .mac_limit(bridge.mac_limit)
        .or_default("transparent", Value::Bool(bridge.transparent), !bridge.transparent)
        .or_default("neighborSuppression", Value::Bool(suppresses), !suppresses)
        .or_default("mssClamp", Value::Bool(clamps), !clamps)
        .admin(bridge.admin)
}

fn gateway_bridge(gateway: &GatewayBridge) -> Fields {
    let policy = |(address, policy): (&crate::types::MacAddr, &ReservedPolicy)| {
        let action = Value::text(policy.name());
        Value::Map(vec![("address", Value::text(address)), ("action", action)])
    };
    let reserved: Vec<Value> = gateway.reserved.iter().map(policy).collect();
    let mode = Value::text(gateway.mode.name());
    Fields::default()
        .identity("name", Value::text(&gateway.name))
        .or_default("mode", mode, gateway.mode == RedundancyMode::default())
        .or_default("transit", Value::Bool(gateway.transit), !gateway.transit)
        .admin(gateway.admin)
        .or_default("reserved", Value::List(reserved), gateway.reserved.is_empty())
}

fn lag(lag: &Lag) -> Fields {
    let member = |binding: &Binding| {
        Value::Map(vec![
            ("host", Value::text(&binding.host)),
            ("interface", Value::text(&binding.interface)),
        ])
    };
    let LacpOptions { mode, rate, min_links, key, system_priority, system } = lag.lacp;
    let number = |number: u16| Value::Number(number.into());
    Fields::default()
        .identity("name", Value::text(&lag.name))
        .plain("members", Value::List(lag.members.iter().map(member).collect()))
        .or_default("lacp", Value::text(mode.name()), mode == Mode::default())
        .or_default("rate", Value::text(rate.name()), rate == Rate::default())
        .or_default("minLinks", number(min_links.get()), min_links.get() == 1)
        .plain("key", key.map_or(Value::Absent, |key| number(key.get())))
        .or_default(
            "systemPriority",
            number(system_priority),
            system_priority == LacpOptions::DEFAULT_PRIORITY,
        )
        .plain("systemId", Value::optional(system))
}

fn trunk(trunk: &TrunkPort) -> Fields {
    let lag = match &trunk.attachment {
        Some(Attachment::Lag(lag)) => Value::text(lag),
        Some(Attachment::Interface(_)) | None => Value::Absent,
    };
    Fields::default()
        .identity("name", Value::text(&trunk.name))
        .plain("gatewayBridge", Value::text(&trunk.gateway_bridge))
        .binding(trunk.binding())
        .plain("lag", lag)
        .plain("allowed", trunk.allowed.as_ref().map_or(Value::Absent, vid_list))
        .plain("native", optional_vid(trunk.native))
        .or_default("tpid", Value::Hex(trunk.tpid.ether_type()), trunk.tpid == Tpid::default())
        .admin(trunk.admin)
        .mac_limit(trunk.mac_limit)
        .storm(trunk.storm_control, true)
        .or_default("bpduGuard", Value::Bool(trunk.bpdu_guard), !trunk.bpdu_guard)
        .or_default("rootGuard", Value::Bool(trunk.root_guard), !trunk.root_guard)
}

fn vlan_link(link: &VlanLink) -> Fields {
    Fields::default()
        .identity("gatewayBridge", Value::text(&link.key.gateway_bridge))
        .identity("vid", vid(link.key.vid))
        .identity("innerVid", optional_vid(link.key.inner_vid))
        .plain("bridge", Value::text(&link.bridge))
        .or_default("join", Value::Bool(link.join), !link.join)
}

fn access_port(port: &AccessPort) -> Fields {
    Fields::default()
        .identity("name", Value::text(&port.name))
        .plain("bridge", Value::text(&port.bridge))
        .binding(port.binding.as_ref())
        .admin(port.admin)
        .mac_limit(port.mac_limit)
        .storm(port.storm_control, false)
        .or_default("bpduGuard", Value::Bool(port.bpdu_guard), !port.bpdu_guard)
}

fn static_mac(entry: &StaticMac) -> Fields {
    let (outer, inner) = entry.vid.map_or((None, None), |(outer, inner)| (Some(outer), inner));
    Fields::default()
        .identity("bridge", Value::text(&entry.key.bridge))
        .identity("mac", Value::text(entry.key.mac))
        .identity("payloadVid", optional_vid(entry.key.payload_vid))
        .plain("port", Value::text(&entry.port))
        .plain("vid", optional_vid(outer))
        .plain("innerVid", optional_vid(inner))
}

fn names(names: &[crate::types::Name]) -> Value {
    Value::List(names.iter().map(Value::text).collect())
}

fn dscp(dscp: TunnelDscp) -> Value {
    match dscp {
        TunnelDscp::Fixed(dscp) => Value::Number(dscp.into()),
        TunnelDscp::Copy => Value::text("copy"),
    }
}

fn interval(interval: Duration) -> Value {
    Value::Text(match interval.subsec_millis() {
        0 => format!("{}s", interval.as_secs()),
        _ => format!("{}ms", interval.as_millis()),
    })
}

fn bfd(bfd: Option<BfdTimers>) -> Value {
    let Some(bfd) = bfd else { return Value::text("off") };
    let multiplier = Value::Number(bfd.multiplier.into());
    Value::Map(vec![("interval", interval(bfd.interval)), ("multiplier", multiplier)])
}

fn tunnel_zone(zone: &TunnelZone) -> Fields {
    let checksum = zone.udp_checksum;
    let family = zone.family.map_or("auto", IpFamily::name);
    Fields::default()
        .identity("name", Value::text(&zone.name))
        .plain("kind", Value::text(zone.kind.name()))
        .or_default("hosts", names(&zone.hosts), zone.hosts.is_empty())
        .or_default("ipVersion", Value::text(family), zone.family.is_none())
        .or_default("udpChecksum", Value::text(checksum.name()), checksum == UdpChecksum::default())
        .or_default(
            "udpPort",
            Value::Number(zone.udp_port.into()),
            zone.udp_port == TunnelZone::VXLAN_PORT,
        )
        .or_default("dscp", dscp(zone.dscp), zone.dscp == TunnelDscp::default())
        .or_default("bfd", bfd(zone.bfd), zone.bfd == Some(BfdTimers::default()))
}

fn tunnel(tunnel: &Tunnel) -> Fields {
    Fields::default()
        .identity("name", Value::text(&tunnel.name))
        .plain("zone", Value::text(&tunnel.zone))
        .plain("remote", Value::text(tunnel.remote))
        .or_default("bridges", names(&tunnel.bridges), tunnel.bridges.is_empty())
        .or_default("bfd", bfd(tunnel.bfd), tunnel.bfd.is_none())
}

fn failover(timers: Failover) -> Fields {
    Fields::default()
        .plain("heartbeatInterval", interval(timers.heartbeat_interval()))
        .plain("multiplier", Value::Number(timers.multiplier().into()))
}

/// The objects of a site that are not the same in another.
struct Unlike<'a> {
    site: &'a Topology,
    relabelled: BTreeSet<&'a ObjectRef>,
    objects: Vec<(ObjectRef, Vec<Field>)>,
}

impl Unlike<'_> {
    fn is_relabelled(&self, kind: Kind, id: impl fmt::Display) -> bool {
        !self.relabelled.is_empty() && self.relabelled.contains(&ObjectRef::new(kind, id))
    }

    fn add(&mut self, object: ObjectRef, fields: Fields) {
        let fields = fields.metadata(self.site.metadata.get(&object));
        self.objects.push((object, fields.0));
    }
}

impl Topology {
    /// Every object with its fields, kind by kind in the order of [`Kind::ALL`].
    pub(crate) fn described(&self) -> Vec<(ObjectRef, Vec<Field>)> {
        self.described_unlike(&Self::default())
    }

    /// The same without the objects that are alike in `other`: of thousands, few differ between two
    /// revisions.
    pub(super) fn described_unlike(&self, other: &Self) -> Vec<(ObjectRef, Vec<Field>)> {
        fn all<K: fmt::Display + Ord, T: PartialEq>(
            found: &mut Unlike<'_>,
            kind: Kind,
            objects: &BTreeMap<K, T>,
            others: &BTreeMap<K, T>,
            fields: fn(&T) -> Fields,
        ) {
            for (id, object) in objects {
                if others.get(id) != Some(object) || found.is_relabelled(kind, id) {
                    found.add(ObjectRef::new(kind, id), fields(object));
                }
            }
        }
        let relabelled = self.metadata_unlike(other);
        let mut unlike = Unlike { site: self, relabelled, objects: Vec::new() };
        let found = &mut unlike;
        all(found, Kind::Host, &self.hosts, &other.hosts, host);
        all(found, Kind::Bridge, &self.bridges, &other.bridges, bridge);
        let gateways = &self.gateway_bridges;
        all(found, Kind::GatewayBridge, gateways, &other.gateway_bridges, gateway_bridge);
        all(found, Kind::Lag, &self.lags, &other.lags, lag);
        all(found, Kind::Trunk, &self.trunks, &other.trunks, trunk);
        all(found, Kind::VlanLink, &self.vlan_links, &other.vlan_links, vlan_link);
        all(found, Kind::AccessPort, &self.access_ports, &other.access_ports, access_port);
        all(found, Kind::StaticMac, &self.static_macs, &other.static_macs, static_mac);
        all(found, Kind::TunnelZone, &self.tunnel_zones, &other.tunnel_zones, tunnel_zone);
        all(found, Kind::Tunnel, &self.tunnels, &other.tunnels, tunnel);
        if let Some(timers) = self.failover
            && (self.failover != other.failover
                || found.is_relabelled(Kind::Failover, Failover::ID))
        {
            found.add(Failover::reference(), failover(timers));
        }
        unlike.objects
    }

    /// Every object, kind by kind in the order of [`Kind::ALL`].
    pub fn objects(&self) -> impl Iterator<Item = ObjectRef> + '_ {
        self.described().into_iter().map(|(object, _)| object)
    }
}
