//! The messages exchanged between a controller and a host.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::compile::NextHop;
use bridge_model::types::{IndividualMac, Name, VlanId, Vni};
use ipnet::IpNet;

/// A message from a controller. Each one sets or removes a single entry, so updates are idempotent and may come in any
/// order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// Starts a full resync. Earlier state stays in force until [`Self::Synced`]. A new session begins in this state.
    Resync,
    /// Ends a resync. State that was not repeated since [`Self::Resync`] is removed.
    Synced,
    /// Sets the VNI of a bridge that has none in the site.
    Vni {
        bridge: Name,
        /// The VNI, or `None` to remove it.
        vni: Option<Vni>,
    },
    /// Says that a bridge is bound to the network with this VNI and that its peers have been sent, or withdraws that.
    Bound(Name, Option<Vni>),
    /// Adds a VTEP to a VNI. The addresses of Sluice's own hosts are ignored.
    Peer(Vni, IpAddr),
    /// Removes a VTEP from a VNI. MACs behind it are not used until it returns.
    PeerGone(Vni, IpAddr),
    /// Sets the location of a remote MAC in a VNI.
    Mac(Vni, IndividualMac, RemoteMac),
    /// Removes a remote MAC.
    MacGone(Vni, IndividualMac),
    /// Sets the next hops of an underlay route. An empty list removes the route.
    Route(IpNet, Vec<NextHop>),
    /// Reports whether the fabric can reach this host. An unreachable gateway yields its VLANs to a reachable one.
    Health(Health),
    /// Counts the BGP sessions of the controller; `None` if they are not known.
    Sessions(Option<Sessions>),
    /// Reports or clears a problem that the operator must fix.
    Problem {
        /// The problem's key. A later problem with the same subject replaces it.
        subject: String,
        /// The fault and its remedy, or `None` to clear it.
        message: Option<String>,
    },
}

/// The location and IP addresses of a remote MAC.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteMac {
    /// One VTEP, or all those of a multihomed segment. A hash of the MAC picks among those that are peers.
    pub vteps: Vec<IpAddr>,
    /// The MAC's IP addresses, for ARP and ND suppression.
    pub ips: Vec<IpAddr>,
}

/// The numbers of a controller's BGP sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sessions {
    pub established: usize,
    /// The sessions that are configured but not established.
    pub down: usize,
}

/// The health of a controller. The text describes the fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// The controller is working.
    Up,
    /// No updates arrive, but the fabric still sends to this host, as when a database is down.
    Stale(String),
    /// The fabric no longer sends to this host, as when all BGP sessions are down.
    Down(String),
}

/// A message to a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This host's part of the site. Sent first in a session, and whenever it changes.
    Site(Site),
    /// A MAC is behind a port of this host. Sent again if the MAC returns after a controller placed it elsewhere.
    Mac(Vni, IndividualMac),
    /// A MAC is no longer behind a port of this host.
    MacGone(Vni, IndividualMac),
    /// The owner of an IP address that this host advertises, sent again whenever it is heard; `None` withdraws it.
    Address(Vni, IpAddr, Option<Owner>),
    /// All local MACs have been sent. Sent once per session.
    Synced,
}

/// The end host that has an IP address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    /// Its MAC.
    pub mac: IndividualMac,
    /// Flag R of RFC 4861, which a MAC/IP route carries (RFC 9047); false for IPv4.
    pub is_router: bool,
}

/// The part of the site that a controller needs: this host's addresses, links and bridges in its tunnel zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// This host's name.
    pub host: Name,
    /// The tunnel zone's name.
    pub zone: Name,
    /// The address that external VTEPs send to: the host's `anycastVtep`, or else its own.
    pub vtep: IpAddr,
    /// The host's own address.
    pub own_vtep: IpAddr,
    /// Whether the underlay should route the anycast address to this host now.
    pub attracts: bool,
    /// The zone's UDP port.
    pub udp_port: u16,
    /// The VTEP addresses of all Sluice hosts, and the anycast address.
    pub host_vteps: BTreeSet<IpAddr>,
    /// The host's underlay links.
    pub links: Vec<Link>,
    /// The bridges that have a port on this host, whether or not it forwards their VLANs now.
    pub bridges: BTreeMap<Name, Bridge>,
}

/// An underlay link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Link {
    /// The interface name, followed by `:VLAN` if the link is tagged.
    pub label: String,
    /// The kernel's name of the link's `kernel` tap.
    pub tap: Option<String>,
}

/// A bridge, as a controller sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bridge {
    /// The VNI in force: the site's, or else the controller's.
    pub vni: Option<Vni>,
    /// The VLANs linked to the bridge on this host, each with its gateway bridge.
    pub vlans: Vec<(Name, VlanId)>,
}
