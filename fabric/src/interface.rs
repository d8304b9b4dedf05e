//! What a controller and a host tell each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use bridge_model::compile::NextHop;
use bridge_model::types::{IndividualMac, Name, VlanId, Vni};
use ipnet::IpNet;

/// From a controller. Each update sets or removes one fact, so repeating it does no harm and the order is free.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Update {
    /// The controller begins to tell everything again. What it has told stays in force until [`Self::Synced`].
    /// A new session begins in this state.
    Resync,
    /// The controller has told everything. What it has not repeated since [`Self::Resync`] is removed.
    Synced,
    /// The VNI of a bridge that has none in the site.
    Vni {
        /// The bridge.
        bridge: Name,
        /// `None` takes it back.
        vni: Option<Vni>,
    },
    /// A VTEP takes part in a VNI. The addresses of Sluice's own hosts are ignored.
    Peer(Vni, IpAddr),
    /// It no longer does. MACs behind it are out of use until it is back.
    PeerGone(Vni, IpAddr),
    /// A MAC is behind peers of a VNI.
    Mac(Vni, IndividualMac, RemoteMac),
    /// It no longer is.
    MacGone(Vni, IndividualMac),
    /// The next hops of an underlay route; none removes it.
    Route(IpNet, Vec<NextHop>),
    /// Whether the fabric can reach this host. A gateway that it cannot reach leaves its VLANs to one that it can.
    Health(Health),
    /// Something that the operator has to put right.
    Problem {
        /// What it is about. A later problem with the same subject replaces it.
        subject: String,
        /// The fault and its remedy; `None` when it is over.
        message: Option<String>,
    },
}

/// Where a remote MAC is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteMac {
    /// One VTEP, or all those of a multihomed segment. A hash of the MAC picks among those that are peers.
    pub vteps: Vec<IpAddr>,
    /// Its addresses, for ARP and ND suppression.
    pub ips: Vec<IpAddr>,
}

/// The state of a controller. The text says what is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    /// It works.
    Up,
    /// No news arrives, but the fabric still sends to this host, as when a database is gone.
    Stale(String),
    /// The fabric has forgotten this host, as when all BGP sessions are down.
    Down(String),
}

/// To a controller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The first event of a session, and again whenever it changes.
    Site(Site),
    /// A MAC is behind a port of this host. It is told again if it returns after a controller had placed it elsewhere.
    Mac(Vni, IndividualMac),
    /// It no longer is.
    MacGone(Vni, IndividualMac),
    /// The session has been told all local MACs. It comes once.
    Synced,
}

/// This host's part in the tunnel zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Site {
    /// This host.
    pub host: Name,
    /// The tunnel zone.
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
    /// Its interface, and behind a colon its VLAN.
    pub label: String,
    /// The kernel's name of the link's `kernel` tap.
    pub tap: Option<String>,
}

/// A bridge.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Bridge {
    /// The VNI in force: the site's, or else the controller's.
    pub vni: Option<Vni>,
    /// The VLANs that lead into it on this host, each with its gateway bridge.
    pub vlans: Vec<(Name, VlanId)>,
}
