//! Parses rtnetlink messages. Malformed or irrelevant ones yield `None`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use bridge_model::types::MacAddr;
use fabric::Owner;
use ipnet::IpNet;
use netlink_packet_core::{NetlinkBuffer, NlasIterator, parse_ip};

use super::uapi;
use crate::kernel::{
    ANYCAST_LABEL, Endpoint, Entry, FdbNextHop, GROUP, IfIndex, Link, Notice, Object, Origin,
    Route, Target,
};

/// The messages of a datagram.
pub(crate) fn messages(mut datagram: &[u8]) -> impl Iterator<Item = NetlinkBuffer<&[u8]>> {
    std::iter::from_fn(move || {
        let message = NetlinkBuffer::new(datagram).ok()?;
        datagram =
            datagram.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        Some(message)
    })
}

pub(crate) fn notice(kind: u16, payload: &[u8]) -> Option<Notice> {
    match kind {
        libc::RTM_NEWLINK => link(payload).map(Notice::New),
        libc::RTM_DELLINK => link(payload).map(Notice::Deleted),
        libc::RTM_NEWNEIGH => entry(payload).map(Notice::New),
        libc::RTM_DELNEIGH => entry(payload).map(Notice::Deleted),
        libc::RTM_NEWADDR => anycast(payload).map(Notice::New),
        libc::RTM_DELADDR => Some(anycast(payload).map_or(Notice::Routing, Notice::Deleted)),
        uapi::RTM_NEWNEXTHOP => Some(next_hop(payload).map_or(Notice::Routing, Notice::New)),
        uapi::RTM_DELNEXTHOP => Some(next_hop(payload).map_or(Notice::Routing, Notice::Deleted)),
        libc::RTM_NEWROUTE | libc::RTM_DELROUTE => {
            route(payload, &NextHops::default()).map(|_| Notice::Routing)
        }
        _ => None,
    }
}

#[derive(Clone, Copy)]
struct Attributes<'a>(&'a [u8]);

impl<'a> Attributes<'a> {
    /// Splits a payload into its header of `N` bytes and the attributes that follow.
    fn after_header<const N: usize>(payload: &'a [u8]) -> Option<([u8; N], Self)> {
        payload.split_first_chunk().map(|(header, rest)| (*header, Self(rest)))
    }

    fn get(self, kind: u16) -> Option<&'a [u8]> {
        Some(NlasIterator::new(self.0).ok()?.find(|one| one.kind_bare() == kind)?.value())
    }

    fn array<const N: usize>(self, kind: u16) -> Option<[u8; N]> {
        self.get(kind)?.try_into().ok()
    }

    fn number(self, kind: u16) -> Option<u32> {
        self.array(kind).map(u32::from_ne_bytes)
    }

    fn address(self, kind: u16) -> Option<IpAddr> {
        parse_ip(self.get(kind)?).ok()
    }

    fn text(self, kind: u16) -> Option<&'a str> {
        str::from_utf8(self.get(kind)?.strip_suffix(&[0])?).ok()
    }
}

fn number_at(bytes: &[u8], offset: usize) -> Option<u32> {
    bytes.get(offset..)?.first_chunk().copied().map(u32::from_ne_bytes)
}

fn link(payload: &[u8]) -> Option<Object> {
    let (header @ [family, ..], attributes) =
        Attributes::after_header::<{ uapi::IFINFOMSG_LEN }>(payload)?;
    // An `AF_BRIDGE` message describes a bridge port, whose removal does not delete the device.
    if family != uapi::AF_UNSPEC {
        return None;
    }
    Some(Object::Link(Link {
        index: number_at(&header, 4)?,
        name: attributes.text(libc::IFLA_IFNAME)?.to_owned(),
        group: attributes.number(libc::IFLA_GROUP)?,
        master: attributes.number(libc::IFLA_MASTER),
        is_up: number_at(&header, 8)? & uapi::IFF_UP != 0,
        endpoint: attributes.get(libc::IFLA_LINKINFO).map(Attributes).and_then(endpoint),
    }))
}

fn endpoint(info: Attributes<'_>) -> Option<Endpoint> {
    info.text(libc::IFLA_INFO_KIND).filter(|kind| *kind == "vxlan")?;
    let data = Attributes(info.get(libc::IFLA_INFO_DATA)?);
    Some(Endpoint {
        address: data.address(uapi::IFLA_VXLAN_LOCAL).or(data.address(uapi::IFLA_VXLAN_LOCAL6))?,
        udp_port: u16::from_be_bytes(data.array(uapi::IFLA_VXLAN_PORT)?),
    })
}

fn entry(payload: &[u8]) -> Option<Object> {
    let (header @ [family, .., state_0, state_1, flags, _], attributes) =
        Attributes::after_header::<{ uapi::NDMSG_LEN }>(payload)?;
    let lladdr = attributes.array(libc::NDA_LLADDR);
    let mac = lladdr.and_then(|lladdr| MacAddr::new(lladdr).try_into().ok());
    let destination = attributes.address(libc::NDA_DST);
    let is_permanent = u16::from_ne_bytes([state_0, state_1]) & libc::NUD_PERMANENT != 0;
    let entry = if family != uapi::AF_BRIDGE {
        match (mac, flags & uapi::NTF_EXT_LEARNED != 0) {
            (Some(mac), false) if is_permanent => {
                let is_router = flags & libc::NTF_ROUTER != 0;
                Entry::LocalNeighbor(destination?, Owner { mac, is_router })
            }
            (mac, is_remote) => Entry::Neighbor(destination?, mac.filter(|_| is_remote)),
        }
    } else if attributes.get(uapi::NDA_MASTER).is_some() {
        // A permanent entry is a port's own address. One with a VLAN is the kernel's copy for the default VLAN.
        if is_permanent || attributes.get(libc::NDA_VLAN).is_some() {
            return None;
        }
        Entry::Bridged { mac: mac?, is_sticky: flags & uapi::NTF_STICKY != 0 }
    } else if lladdr == Some([0; 6]) {
        Entry::Flood(destination?)
    } else {
        let group = attributes.number(uapi::NDA_NH_ID).map(Target::Group);
        Entry::Tunnelled(mac?, group.or(destination.map(Target::Vtep))?)
    };
    Some(Object::Entry(number_at(&header, 4)?, entry))
}

fn anycast(payload: &[u8]) -> Option<Object> {
    let (header @ [family, ..], attributes) =
        Attributes::after_header::<{ uapi::IFADDRMSG_LEN }>(payload)?;
    let is_marked = if family == uapi::AF_INET6 {
        attributes.number(uapi::IFA_RT_PRIORITY) == Some(GROUP)
    } else {
        attributes.text(libc::IFA_LABEL) == Some(ANYCAST_LABEL)
    };
    let address = attributes.address(libc::IFA_LOCAL).or(attributes.address(libc::IFA_ADDRESS));
    Some(Object::Anycast(number_at(&header, 4)?, address.filter(|_| is_marked)?))
}

fn next_hop(payload: &[u8]) -> Option<Object> {
    let (_, attributes) = Attributes::after_header::<{ uapi::NHMSG_LEN }>(payload)?;
    attributes.get(uapi::NHA_FDB)?;
    let next_hop = if let Some(vtep) = attributes.address(uapi::NHA_GATEWAY) {
        FdbNextHop::Vtep(vtep)
    } else {
        FdbNextHop::Group(group_members(attributes)?)
    };
    Some(Object::NextHop(attributes.number(uapi::NHA_ID)?, next_hop))
}

fn group_members(attributes: Attributes<'_>) -> Option<Vec<u32>> {
    let members = attributes.get(uapi::NHA_GROUP)?.chunks(uapi::NEXTHOP_GRP_LEN);
    Some(members.filter_map(|member| number_at(member, 0)).collect())
}

/// The kernel's next-hop objects, by ID. With `net.ipv4.nexthop_compat_mode=0`, a route has only such an ID.
#[derive(Debug, Default)]
pub(crate) struct NextHops {
    routers: BTreeMap<u32, (IfIndex, IpAddr)>,
    groups: BTreeMap<u32, Vec<u32>>,
}

impl NextHops {
    /// Adds the object of an `RTM_NEWNEXTHOP` message, if it is a router or a group.
    pub(crate) fn add(&mut self, payload: &[u8]) {
        let Some((_, attributes)) = Attributes::after_header::<{ uapi::NHMSG_LEN }>(payload) else {
            return;
        };
        let id = attributes.number(uapi::NHA_ID);
        let router = attributes.number(uapi::NHA_OIF).zip(attributes.address(uapi::NHA_GATEWAY));
        self.routers.extend(id.zip(router));
        self.groups.extend(id.zip(group_members(attributes)));
    }

    fn resolve(&self, id: u32) -> Vec<(IfIndex, IpAddr)> {
        let single = [id];
        let members = self.groups.get(&id).map_or(single.as_slice(), Vec::as_slice);
        members.iter().filter_map(|member| self.routers.get(member)).copied().collect()
    }
}

pub(crate) fn route(payload: &[u8], next_hops: &NextHops) -> Option<Route> {
    let (header @ [family, prefix_len, source_len, _, table, protocol, ..], attributes) =
        Attributes::after_header::<{ uapi::RTMSG_LEN }>(payload)?;
    let origin = match protocol {
        libc::RTPROT_KERNEL => {
            attributes.number(libc::RTA_OIF).map_or(Origin::Other, Origin::Address)
        }
        ..=libc::RTPROT_STATIC | uapi::RTPROT_RA | uapi::RTPROT_DHCP => Origin::Other,
        _ => Origin::RoutingDaemon,
    };
    let is_cached = number_at(&header, 8)? & uapi::RTM_F_CLONED != 0;
    if is_cached || table != libc::RT_TABLE_MAIN || source_len != 0 {
        return None;
    }
    let default = match family {
        uapi::AF_INET => Ipv4Addr::UNSPECIFIED.into(),
        uapi::AF_INET6 => Ipv6Addr::UNSPECIFIED.into(),
        _ => return None,
    };
    let via = if let Some(paths) = attributes.get(libc::RTA_MULTIPATH) {
        multipath(paths)?
    } else if let Some(path) = attributes.number(libc::RTA_OIF).zip(router(attributes)) {
        vec![path]
    } else {
        attributes.number(uapi::RTA_NH_ID).map_or_default(|id| next_hops.resolve(id))
    };
    let to = attributes.address(libc::RTA_DST).unwrap_or(default);
    if matches!(to, IpAddr::V6(to) if to.is_unicast_link_local()) {
        return None;
    }
    Some(Route {
        to: IpNet::new(to, prefix_len).ok()?,
        origin,
        metric: attributes.number(libc::RTA_PRIORITY).unwrap_or(0),
        via,
    })
}

fn multipath(mut paths: &[u8]) -> Option<Vec<(IfIndex, IpAddr)>> {
    let mut via = Vec::new();
    while let Some(len) = paths.first_chunk() {
        let (path, rest) = paths.split_at_checked(u16::from_ne_bytes(*len).into())?;
        let (header @ [_, _, flags, ..], attributes) =
            Attributes::after_header::<{ uapi::RTNEXTHOP_LEN }>(path)?;
        if flags & uapi::RTNH_F_DEAD == 0 {
            via.extend(number_at(&header, 4).zip(router(attributes)));
        }
        paths = rest;
    }
    Some(via)
}

fn router(attributes: Attributes<'_>) -> Option<IpAddr> {
    // `RTA_VIA` holds a router of the other IP version, after two bytes of address family.
    let other_version = || parse_ip(attributes.get(uapi::RTA_VIA)?.get(2..)?).ok();
    attributes.address(libc::RTA_GATEWAY).or_else(other_version)
}
