//! Converts hosts, bridges, tunnel zones and tunnels to and from protobuf.

use std::time::Duration;

use bridge_model::text::{Quoted, is_keyword};
use bridge_model::topology::{
    Ageing, BfdTimers, Bridge, ControlPlane, Fragmentation, Host, IpFamily, LinkAttachment, Route,
    SendsTo, Tunnel, TunnelDscp, TunnelKind, TunnelZone, UdpChecksum, UnderlayLink, VniSet, Vtep,
};
use bridge_model::types::{Name, Vni};

use super::mac_policy::PolicyFields;
use super::ports::mac_limit;
use super::{raw, text};
use crate::failure::BadField;
use crate::field::{bad, ip, name, optional_name, optional_vid};
use crate::v1;

type Read<T> = Result<T, BadField>;

fn texts<T: ToString>(values: impl IntoIterator<Item = T>) -> Vec<String> {
    values.into_iter().map(|value| value.to_string()).collect()
}

/// Parses every element of a list, with its index in the error path.
fn each<T>(path: &str, texts: &[String], read: impl Fn(&str, &str) -> Read<T>) -> Read<Vec<T>> {
    let read = |(index, text): (usize, &String)| read(&format!("{path}[{index}]"), text);
    texts.iter().enumerate().map(read).collect()
}

impl From<&Host> for v1::Host {
    fn from(host: &Host) -> Self {
        let link = |link: &UnderlayLink| v1::host::UnderlayLink {
            interface: text(link.attachment.interface()),
            lag: text(link.attachment.lag()),
            vlan: link.vlan.map(raw),
            addresses: texts(&link.addresses),
            kernel: text(link.kernel.as_ref()),
        };
        let route =
            |route: &Route| v1::host::Route { to: route.to.to_string(), via: texts(&route.via) };
        Self {
            vtep: texts(host.vtep.addresses()),
            anycast_vtep: host.anycast_vtep.map(|address| address.to_string()),
            underlay: host.underlay.iter().map(link).collect(),
            routes: host.routes.iter().map(route).collect(),
        }
    }
}

/// Converts a host message to the model, with the name `id`.
pub fn host(path: &str, id: Name, host: &v1::Host) -> Read<Host> {
    let mut vtep = Vtep::default();
    for (index, text) in host.vtep.iter().enumerate() {
        let path = format!("{path}.vtep[{index}]");
        let address = ip(&path, text)?;
        let family = IpFamily::of(&address);
        if vtep.get(family).is_some() {
            let why = format!("{address} is a second {} address", family.name());
            return Err(bad(&path, &why));
        }
        match address {
            std::net::IpAddr::V4(address) => vtep.v4 = Some(address),
            std::net::IpAddr::V6(address) => vtep.v6 = Some(address),
        }
    }
    let links = host.underlay.iter().enumerate();
    let links =
        links.map(|(index, link)| underlay_link(&format!("{path}.underlay[{index}]"), link));
    let routes = host.routes.iter().enumerate();
    let routes = routes.map(|(index, message)| route(&format!("{path}.routes[{index}]"), message));
    let anycast = host.anycast_vtep.as_deref().filter(|text| !text.is_empty());
    Ok(Host {
        name: id,
        vtep,
        anycast_vtep: anycast.map(|text| ip(&format!("{path}.anycast_vtep"), text)).transpose()?,
        underlay: links.collect::<Read<_>>()?,
        routes: routes.collect::<Read<_>>()?,
    })
}

fn underlay_link(path: &str, link: &v1::host::UnderlayLink) -> Read<UnderlayLink> {
    let attachment = match optional_name(&format!("{path}.lag"), &link.lag)? {
        None => LinkAttachment::Interface(name(&format!("{path}.interface"), &link.interface)?),
        Some(lag) if link.interface.is_empty() => LinkAttachment::Lag(lag),
        Some(_) => {
            let why = "an underlay link is on an interface or on a LAG: clear one of the two";
            return Err(bad(&format!("{path}.lag"), &why));
        }
    };
    Ok(UnderlayLink {
        attachment,
        vlan: optional_vid(&format!("{path}.vlan"), link.vlan)?,
        addresses: each(&format!("{path}.addresses"), &link.addresses, |path, text| {
            let why = "expected an address with its prefix, such as 192.0.2.1/24";
            text.parse().map_err(|_| bad(path, &format!("{}: {why}", Quoted(text))))
        })?,
        kernel: optional_name(&format!("{path}.kernel"), &link.kernel)?,
    })
}

fn route(path: &str, route: &v1::host::Route) -> Read<Route> {
    let bad_prefix = || {
        let why = "expected a prefix without host bits, such as 198.51.100.0/24";
        bad(&format!("{path}.to"), &format!("{}: {why}", Quoted(&route.to)))
    };
    let read = Route {
        to: route.to.parse().map_err(|_| bad_prefix())?,
        via: each(&format!("{path}.via"), &route.via, ip)?,
    };
    if read.to == read.to.trunc() { Ok(read) } else { Err(bad_prefix()) }
}

impl From<&Bridge> for v1::Bridge {
    fn from(bridge: &Bridge) -> Self {
        let policy = PolicyFields::from(bridge.mac_policy);
        let ageing = pbjson_types::Duration { seconds: bridge.ageing.as_secs().into(), nanos: 0 };
        Self {
            vni: bridge.vni.map(Vni::get),
            ageing: Some(ageing),
            mac_limit: bridge.mac_limit.map(Into::into),
            learning: policy.learning,
            flood_unknown_unicast: policy.flood_unknown_unicast,
            static_macs_only: policy.static_macs_only,
            transparent: bridge.transparent,
            dot1q_tunnel: bridge.dot1q_tunnel,
            admin: super::admin(bridge.admin),
            neighbor_suppression: bridge.neighbor_suppression,
            mss_clamp: bridge.mss_clamp,
            flood_group: bridge.flood_group.map_or_default(|group| group.to_string()),
        }
    }
}

/// Converts a bridge message to the model, with the name `id`.
pub fn bridge(path: &str, id: Name, bridge: &v1::Bridge) -> Read<Bridge> {
    let at = |field: &str| format!("{path}.{field}");
    let vni = bridge.vni.map(|raw| Vni::new(raw).map_err(|why| bad(&at("vni"), &why)));
    let ageing = match bridge.ageing {
        None => Ageing::default(),
        Some(ageing) => {
            let seconds = u64::try_from(ageing.seconds).unwrap_or_default();
            if ageing.nanos != 0 {
                return Err(bad(&at("ageing"), &"expected whole seconds"));
            }
            Ageing::from_secs(seconds).map_err(|why| bad(&at("ageing"), &why))?
        }
    };
    let mac_limit = mac_limit(&at("mac_limit"), bridge.mac_limit.as_ref())?;
    let group =
        (!bridge.flood_group.is_empty()).then(|| ip(&at("flood_group"), &bridge.flood_group));
    Ok(Bridge {
        name: id,
        vni: vni.transpose()?,
        flood_group: group.transpose()?,
        ageing,
        mac_limit,
        mac_policy: PolicyFields {
            learning: bridge.learning,
            flood_unknown_unicast: bridge.flood_unknown_unicast,
            static_macs_only: bridge.static_macs_only,
        }
        .read(),
        transparent: bridge.transparent,
        dot1q_tunnel: bridge.dot1q_tunnel,
        neighbor_suppression: bridge.neighbor_suppression,
        mss_clamp: bridge.mss_clamp,
        admin: super::admin_state(&at("admin"), bridge.admin)?,
    })
}

impl From<BfdTimers> for v1::BfdTimers {
    fn from(timers: BfdTimers) -> Self {
        // Neither conversion can fail, because the interval is at most a minute.
        let seconds = i64::try_from(timers.interval.as_secs()).unwrap_or(i64::MAX);
        let nanos = i32::try_from(timers.interval.subsec_nanos()).unwrap_or_default();
        let interval = Some(pbjson_types::Duration { seconds, nanos });
        Self { interval, multiplier: timers.multiplier.into() }
    }
}

fn bfd(path: &str, timers: Option<&v1::BfdTimers>) -> Read<Option<BfdTimers>> {
    let Some(timers) = timers else { return Ok(None) };
    let default = BfdTimers::default();
    let interval = timers.interval.map_or(Some(default.interval), |interval| {
        let seconds = u64::try_from(interval.seconds).ok()?;
        let nanos = u32::try_from(interval.nanos).ok().filter(|nanos| *nanos < 1_000_000_000)?;
        Some(Duration::new(seconds, nanos))
    });
    let multiplier = match timers.multiplier {
        0 => Some(default.multiplier),
        raw => u8::try_from(raw).ok(),
    };
    let Some(multiplier) = multiplier else {
        return Err(bad(&format!("{path}.multiplier"), &"expected 1 to 255"));
    };
    let timers = interval.map(|interval| BfdTimers { interval, multiplier });
    timers.filter(BfdTimers::is_in_range).map(Some).ok_or_else(|| {
        bad(&format!("{path}.interval"), &"expected whole milliseconds from 10 ms to 60 s")
    })
}

impl From<&TunnelZone> for v1::TunnelZone {
    fn from(zone: &TunnelZone) -> Self {
        use v1::tunnel_zone::{IpVersion, Kind, UdpChecksum as Checksum};
        let kind = match zone.kind {
            TunnelKind::Vxlan => Kind::Vxlan,
            TunnelKind::Gre => Kind::Gre,
        };
        let ip_version = match zone.family {
            None => IpVersion::Auto,
            Some(IpFamily::V4) => IpVersion::Ipv4,
            Some(IpFamily::V6) => IpVersion::Ipv6,
        };
        let checksum = match zone.udp_checksum {
            UdpChecksum::Auto => Checksum::Auto,
            UdpChecksum::Zero => Checksum::Zero,
            UdpChecksum::Computed => Checksum::Computed,
        };
        let dscp = match zone.dscp {
            TunnelDscp::Fixed(dscp) => dscp.to_string(),
            TunnelDscp::Copy => "copy".to_owned(),
        };
        Self {
            kind: kind.into(),
            hosts: texts(&zone.hosts),
            ip_version: ip_version.into(),
            udp_checksum: checksum.into(),
            udp_port: zone.udp_port.into(),
            dscp,
            ecn: zone.ecn,
            // Defaults are left out, so that such a zone is encoded as release 0.1.0 encodes it.
            ttl: (zone.ttl != TunnelZone::DEFAULT_TTL).then_some(zone.ttl.into()),
            fragmentation: match zone.fragmentation {
                Fragmentation::Auto => None,
                Fragmentation::All => Some(v1::tunnel_zone::Fragmentation::All.into()),
                Fragmentation::Off => Some(v1::tunnel_zone::Fragmentation::Off.into()),
            },
            bfd: zone.bfd.map(Into::into),
            control_plane: match zone.control_plane {
                ControlPlane::None => None,
                ControlPlane::Evpn => Some(v1::tunnel_zone::ControlPlane::Evpn.into()),
                ControlPlane::Ovsdb => Some(v1::tunnel_zone::ControlPlane::Ovsdb.into()),
                ControlPlane::Api => Some(v1::tunnel_zone::ControlPlane::Api.into()),
            },
            address_routes: (!zone.address_routes).then_some(false),
        }
    }
}

/// Converts a tunnel zone message to the model, with the name `id`. An unset `bfd` disables BFD between the hosts.
pub fn tunnel_zone(path: &str, id: Name, zone: &v1::TunnelZone) -> Read<TunnelZone> {
    use v1::tunnel_zone::{IpVersion, Kind, UdpChecksum as Checksum};
    let at = |field: &str| format!("{path}.{field}");
    let number = |field: &str, raw: i32| bad(&at(field), &format!("{raw} has no meaning here"));
    let kind = match Kind::try_from(zone.kind) {
        Ok(Kind::Vxlan) => TunnelKind::Vxlan,
        Ok(Kind::Gre) => TunnelKind::Gre,
        Ok(Kind::Unspecified) | Err(_) => return Err(number("kind", zone.kind)),
    };
    let family = match IpVersion::try_from(zone.ip_version) {
        Ok(IpVersion::Unspecified | IpVersion::Auto) => None,
        Ok(IpVersion::Ipv4) => Some(IpFamily::V4),
        Ok(IpVersion::Ipv6) => Some(IpFamily::V6),
        Err(_) => return Err(number("ip_version", zone.ip_version)),
    };
    let udp_checksum = match Checksum::try_from(zone.udp_checksum) {
        Ok(Checksum::Unspecified | Checksum::Auto) => UdpChecksum::Auto,
        Ok(Checksum::Zero) => UdpChecksum::Zero,
        Ok(Checksum::Computed) => UdpChecksum::Computed,
        Err(_) => return Err(number("udp_checksum", zone.udp_checksum)),
    };
    let udp_port = match zone.udp_port {
        0 => Some(TunnelZone::VXLAN_PORT),
        raw => u16::try_from(raw).ok().filter(|port| TunnelZone::is_vxlan_port(*port)),
    };
    let udp_port = udp_port.ok_or_else(|| {
        let why = "expected 1 to 65535, but not 3784 or 4784, which BFD uses";
        bad(&at("udp_port"), &format!("{}: {why}", zone.udp_port))
    })?;
    Ok(TunnelZone {
        name: id,
        kind,
        family,
        hosts: each(&at("hosts"), &zone.hosts, name)?,
        udp_checksum,
        udp_port,
        dscp: dscp(&at("dscp"), &zone.dscp)?,
        ecn: zone.ecn,
        ttl: ttl(&at("ttl"), zone.ttl)?,
        fragmentation: fragmentation(&at("fragmentation"), zone.fragmentation.unwrap_or(0))?,
        bfd: bfd(&at("bfd"), zone.bfd.as_ref())?,
        control_plane: control_plane(&at("control_plane"), zone.control_plane.unwrap_or(0))?,
        address_routes: zone.address_routes.unwrap_or(true),
    })
}

fn ttl(path: &str, raw: Option<u32>) -> Read<u8> {
    let Some(raw) = raw else { return Ok(TunnelZone::DEFAULT_TTL) };
    let ttl = u8::try_from(raw).ok().filter(|ttl| *ttl > 0);
    ttl.ok_or_else(|| bad(path, &format!("{raw}: expected 1 to 255")))
}

fn fragmentation(path: &str, raw: i32) -> Read<Fragmentation> {
    use v1::tunnel_zone::Fragmentation as Sent;
    match Sent::try_from(raw) {
        Ok(Sent::Unspecified | Sent::Auto) => Ok(Fragmentation::Auto),
        Ok(Sent::All) => Ok(Fragmentation::All),
        Ok(Sent::Off) => Ok(Fragmentation::Off),
        Err(_) => Err(bad(path, &format!("{raw} has no meaning here"))),
    }
}

fn control_plane(path: &str, raw: i32) -> Read<ControlPlane> {
    use v1::tunnel_zone::ControlPlane as Sent;
    match Sent::try_from(raw) {
        Ok(Sent::Unspecified | Sent::None) => Ok(ControlPlane::None),
        Ok(Sent::Evpn) => Ok(ControlPlane::Evpn),
        Ok(Sent::Ovsdb) => Ok(ControlPlane::Ovsdb),
        Ok(Sent::Api) => Ok(ControlPlane::Api),
        Err(_) => Err(bad(path, &format!("{raw} has no meaning here"))),
    }
}

fn sends_to(path: &str, raw: i32) -> Read<SendsTo> {
    use v1::tunnel::SendsTo as Sent;
    match Sent::try_from(raw) {
        Ok(Sent::Unspecified | Sent::One) => Ok(SendsTo::One),
        Ok(Sent::All) => Ok(SendsTo::All),
        Ok(Sent::Anycast) => Ok(SendsTo::Anycast),
        Err(_) => Err(bad(path, &format!("{raw} has no meaning here"))),
    }
}

fn dscp(path: &str, text: &str) -> Read<TunnelDscp> {
    if is_keyword(text, "copy") {
        return Ok(TunnelDscp::Copy);
    }
    if text.is_empty() {
        return Ok(TunnelDscp::default());
    }
    let dscp = text.parse().ok().map(TunnelDscp::Fixed).filter(|dscp| dscp.is_in_range());
    dscp.ok_or_else(|| {
        bad(path, &format!("{}: expected \"0\" to \"63\", or \"copy\"", Quoted(text)))
    })
}

impl From<&Tunnel> for v1::Tunnel {
    fn from(tunnel: &Tunnel) -> Self {
        Self {
            zone: tunnel.zone.to_string(),
            remote: tunnel.remote.to_string(),
            bridges: texts(&tunnel.bridges),
            vnis: (!tunnel.vnis.is_empty()).then(|| tunnel.vnis.to_string()),
            bfd: tunnel.bfd.map(Into::into),
            sends_to: match tunnel.sends_to {
                SendsTo::One => None,
                SendsTo::All => Some(v1::tunnel::SendsTo::All.into()),
                SendsTo::Anycast => Some(v1::tunnel::SendsTo::Anycast.into()),
            },
            ingress_replication: tunnel.ingress_replication,
            admin: (!tunnel.admin.is_up()).then(|| super::admin(tunnel.admin)),
        }
    }
}

fn vnis(path: &str, text: Option<&str>) -> Read<VniSet> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(VniSet::default()) };
    text.parse::<VniSet>().map_err(|why| bad(path, &why.to_string()))
}

/// Converts a tunnel message to the model, with the name `id`.
pub fn tunnel(path: &str, id: Name, tunnel: &v1::Tunnel) -> Read<Tunnel> {
    let at = |field: &str| format!("{path}.{field}");
    Ok(Tunnel {
        name: id,
        zone: name(&at("zone"), &tunnel.zone)?,
        remote: ip(&at("remote"), &tunnel.remote)?,
        bridges: each(&at("bridges"), &tunnel.bridges, name)?,
        vnis: vnis(&at("vnis"), tunnel.vnis.as_deref())?,
        bfd: bfd(&at("bfd"), tunnel.bfd.as_ref())?,
        sends_to: sends_to(&at("sends_to"), tunnel.sends_to.unwrap_or(0))?,
        ingress_replication: tunnel.ingress_replication,
        admin: super::admin_state(&at("admin"), tunnel.admin.unwrap_or(0))?,
    })
}
