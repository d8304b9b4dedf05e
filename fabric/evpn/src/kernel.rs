//! Kernel objects, notifications and requests, independent of their netlink encoding.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use bridge_model::types::{IndividualMac, Vni};
use fabric::Owner;
use ipnet::IpNet;

/// The kernel device group (ASCII "SL") of all mirror devices. Devices in other groups are never changed.
pub(crate) const GROUP: u32 = 0x534c;
/// Address label that marks an IPv4 anycast address as added by Sluice. IPv6 has no labels, so there the mark is a
/// metric of [`GROUP`].
pub(crate) const ANYCAST_LABEL: &str = "sluice-anycast";

pub(crate) type IfIndex = u32;

/// The role of one of the three kernel devices that mirror a VNI for FRR.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Bridge,
    /// The bridge port that holds the local MACs.
    Port,
    /// The VXLAN device, which holds the peers and the remote MACs.
    Vxlan,
}

impl Role {
    /// All roles in setup order. FRR advertises a VNI as soon as its VXLAN device is up, so that comes last.
    pub(crate) const ALL: [Self; 3] = [Self::Bridge, Self::Port, Self::Vxlan];

    const fn prefix(self) -> &'static str {
        match self {
            Self::Bridge => "slbr",
            Self::Port => "slpt",
            Self::Vxlan => "slvx",
        }
    }
}

/// One of the kernel devices that mirror a VNI. `Display` gives its interface name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Device(pub Vni, pub Role);

impl fmt::Display for Device {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.1.prefix(), self.0)
    }
}

/// The local end of a VXLAN device, whose address FRR advertises as the next hop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub address: IpAddr,
    pub udp_port: u16,
}

/// Any network device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Link {
    pub index: IfIndex,
    pub name: String,
    pub group: u32,
    pub master: Option<IfIndex>,
    pub is_up: bool,
    pub endpoint: Option<Endpoint>,
}

impl Link {
    pub(crate) fn device(&self) -> Option<Device> {
        let named = |role: Role| {
            let vni = self.name.strip_prefix(role.prefix())?.parse().ok()?;
            Some(Device(Vni::new(vni).ok()?, role))
        };
        Role::ALL.into_iter().find_map(named).filter(|_| self.group == GROUP)
    }
}

/// The destination to which a VXLAN device sends a MAC's frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Vtep(IpAddr),
    /// A next-hop group: the VTEPs of a multihomed segment.
    Group(u32),
}

/// An entry of an FDB or of a neighbour table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// A flood list entry of a VXLAN device, from an EVPN type 3 route.
    Flood(IpAddr),
    /// An entry of the bridge's FDB. Only this determines whether a MAC is local or remote.
    Bridged { mac: IndividualMac, is_sticky: bool },
    /// An entry of the VXLAN device's FDB. FRR leaves it in place when the MAC moves to this host.
    Tunnelled(IndividualMac, Target),
    /// A neighbour entry from a MAC/IP route. An entry that is being deleted has no MAC.
    Neighbor(IpAddr, Option<IndividualMac>),
    /// A neighbour entry of this host, of which FRR makes a MAC/IP route.
    LocalNeighbor(IpAddr, Owner),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum FdbNextHop {
    Vtep(IpAddr),
    Group(Vec<u32>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Object {
    Link(Link),
    Entry(IfIndex, Entry),
    NextHop(u32, FdbNextHop),
    Anycast(IfIndex, IpAddr),
}

/// A notification, or an item of a dump.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Notice {
    New(Object),
    Deleted(Object),
    /// Routes may have changed. The whole table is reread, since the kernel removes some routes without a notification.
    Routing,
}

/// The next hops of a route.
pub(crate) type Paths = Vec<(IfIndex, IpAddr)>;

/// FRR's routes for some prefixes, best first, whether or not it has installed them.
pub(crate) type Alternatives = BTreeMap<IpNet, Vec<Paths>>;

/// A route of the main table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Route {
    pub to: IpNet,
    pub origin: Origin,
    pub metric: u32,
    pub via: Paths,
}

/// Who has made a route.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    RoutingDaemon,
    /// The kernel, for an address of this device.
    Address(IfIndex),
    /// An administrator, DHCP or a router advertisement.
    Other,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Create(Device, Endpoint),
    /// Stops the device from sending frames of its own, attaches it to the bridge with this index (unless it is that
    /// bridge), and brings it up.
    Enable(Device, IfIndex),
    Delete(Device),
    DeleteAll,
    Advertise(Vni, IfIndex, IndividualMac),
    Withdraw(Vni, IfIndex, IndividualMac),
    /// Adds a local neighbour entry to the bridge with this index.
    Bind(Vni, IfIndex, IpAddr, Owner),
    Unbind(Vni, IfIndex, IpAddr),
    AddAnycast(IfIndex, IpAddr),
    DeleteAnycast(IfIndex, IpAddr),
}

impl Request {
    pub(crate) const fn vni(self) -> Option<Vni> {
        match self {
            Self::Create(device, _) | Self::Enable(device, _) | Self::Delete(device) => {
                Some(device.0)
            }
            Self::Advertise(vni, ..)
            | Self::Withdraw(vni, ..)
            | Self::Bind(vni, ..)
            | Self::Unbind(vni, ..) => Some(vni),
            Self::DeleteAll | Self::AddAnycast(..) | Self::DeleteAnycast(..) => None,
        }
    }

    pub(crate) const fn is_removal(self) -> bool {
        matches!(
            self,
            Self::Delete(_)
                | Self::DeleteAll
                | Self::Withdraw(..)
                | Self::Unbind(..)
                | Self::DeleteAnycast(..)
        )
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Create(device, _) => write!(f, "create {device}"),
            Self::Enable(device, _) => write!(f, "set {device} up"),
            Self::Delete(device) => write!(f, "delete {device}"),
            Self::DeleteAll => write!(f, "delete the devices of group {GROUP}"),
            Self::Advertise(vni, _, mac) => write!(f, "add {mac} to {}", Device(*vni, Role::Port)),
            Self::Withdraw(vni, _, mac) => {
                write!(f, "delete {mac} from {}", Device(*vni, Role::Port))
            }
            Self::Bind(vni, _, ip, _) => write!(f, "add {ip} to {}", Device(*vni, Role::Bridge)),
            Self::Unbind(vni, _, ip) => {
                write!(f, "delete {ip} from {}", Device(*vni, Role::Bridge))
            }
            Self::AddAnycast(_, address) => write!(f, "add the address {address}"),
            Self::DeleteAnycast(_, address) => write!(f, "delete the address {address}"),
        }
    }
}
