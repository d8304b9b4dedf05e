//! What a host has: the other half of what tables are compiled from.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Learned, LeftOut, Verdicts};
use crate::assignment::{Assignment, Assignments};
use crate::catalog::reason::DropReason;
use crate::replicated::NodeId;
use crate::reuse::Quarantine;
use crate::topology::VlanSet;
use crate::types::{InterfaceId, MacAddr, Name, VlanId};

/// Whether a device has carrier.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Link {
    /// It can send and receive.
    #[default]
    Up,
    /// It cannot: its ports are no place to send to, and what was learned behind them is void.
    Down,
}

/// An interface of the node file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterfaceView {
    /// Its name in the node file.
    pub name: Name,
    /// The largest layer 3 packet it can send, in octets.
    pub mtu: u16,
    /// Its own address: the source of what this host sends as a station.
    pub mac: MacAddr,
    /// Whether it has carrier.
    pub link: Link,
}

impl InterfaceView {
    /// Stands in the slot of an interface that was removed, so that the others keep their numbers.
    pub const VACANT: Self =
        Self { name: Name::VACANT, mtu: 0, mac: MacAddr::ZERO, link: Link::Down };
}

/// What the cluster has granted of the right to forward, as the tables of one host need it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leases {
    /// The rights in force.
    pub assignments: Arc<Assignments>,
    /// The names of the members that they mention.
    pub hosts: BTreeMap<NodeId, Name>,
    /// The VIDs that this host forwards now, by gateway bridge.
    pub open: BTreeMap<Name, VlanSet>,
    /// Hosts that lost what these rights gave them: their backups forward.
    pub fallen: BTreeSet<Name>,
    /// Gateway bridges with hosts that have no working trunk there: others are asked for its stations.
    pub stranded: BTreeSet<(Name, Name)>,
    /// The VIDs that these rights have taken from a host that works, a moment ago: it may still forward them,
    /// and until the next one does, what is for them goes to both.
    pub passing: BTreeMap<Name, VlanSet>,
}

/// What this host has shut by itself of one port, whatever the site says, and what frames are dropped for
/// that arrive there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Shut {
    /// The whole port.
    pub port: Option<DropReason>,
    /// VIDs of a trunk.
    pub vids: BTreeMap<VlanId, DropReason>,
}

impl Shut {
    /// Adds a VID, or the whole port.
    pub fn add(&mut self, vid: Option<VlanId>, reason: DropReason) {
        match vid {
            Some(vid) => drop(self.vids.insert(vid, reason)),
            None => self.port = Some(reason),
        }
    }

    /// Why a VID is shut, if it is.
    pub fn of_vid(&self, vid: VlanId) -> Option<DropReason> {
        self.port.or_else(|| self.vids.get(&vid).copied())
    }
}

/// One host as its daemon sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostView {
    /// The host's name, as the topology knows it.
    pub host: Name,
    /// Its interfaces; the index is the [`InterfaceId`].
    pub interfaces: Vec<InterfaceView>,
    /// What it is called in LACP, in the LAGs that it has alone.
    pub system_id: MacAddr,
    /// Hosts and tunnels (by the names of those objects) that are known to be out of reach: nothing is
    /// sent to them, and what was learned behind them is void.
    pub peers_down: BTreeSet<Name>,
    /// Hosts that are left out of some bridges, because a VNI or VID may have its old meaning there.
    pub quarantine: Quarantine,
    /// The largest IP packet that was found to reach a peer, in octets, where that is less than what
    /// the links take.
    pub path_mtus: BTreeMap<Name, u16>,
    /// Who forwards for gateway bridges in mode `lease`; `None` without a cluster that decides it: then
    /// it is elected over the site.
    pub leases: Option<Leases>,
    /// Hosts that are elected only where no other host carries a VLAN: see
    /// [`Assignment::passed_over`](crate::assignment::Assignment::passed_over).
    pub passed_over: BTreeSet<Name>,
    /// What the claims of gateways change about that; `None` for a compile that no worker runs.
    pub verdicts: Option<Verdicts>,
    /// Aggregations that frames can be sent by. A trunk on another is as good as without carrier.
    pub lags_up: BTreeSet<Name>,
    /// Aggregations over several hosts that this one is about to leave: what still comes by them is taken, and
    /// what is for the fabric goes there by the others.
    pub lags_left: BTreeSet<Name>,
    /// Trunks whose switch port passes nothing, as trunk probes have found. They are as good as without carrier, but
    /// still take control frames.
    pub withdrawn_trunks: BTreeSet<Name>,
    /// The parts of the site that exceed a limit of this host.
    pub left_out: LeftOut,
    /// By port: what loop detection and the guards have blocked. Where a loop is blocked nobody else forwards in its
    /// place: there it would be the same one.
    pub shut: BTreeMap<Name, Shut>,
    /// What a controller adds to the site.
    pub fabric: Arc<Learned>,
}

impl Leases {
    /// Nothing is known of any rights: this host forwards no VID that needs a lease.
    pub fn none() -> Self {
        let assignments = Arc::new(Assignments::new(Assignment::default(), None));
        Self {
            assignments,
            hosts: BTreeMap::new(),
            open: BTreeMap::new(),
            fallen: BTreeSet::new(),
            stranded: BTreeSet::new(),
            passing: BTreeMap::new(),
        }
    }
}

impl HostView {
    /// The most interfaces that a host can have.
    pub const INTERFACES_MAX: usize = 2048;
    /// The most LAGs that carry a trunk of one host.
    pub const LAGS_MAX: usize = 256;

    /// For a compilation that speaks to no switch. The daemon gives each host its own.
    const DEFAULT_SYSTEM_ID: MacAddr = MacAddr::new([0x02, 0, 0, 0, 0, 1]);

    /// A host that knows of no peer that is out of reach, and of no cluster.
    pub fn new(host: Name, interfaces: Vec<InterfaceView>) -> Self {
        Self {
            host,
            interfaces,
            system_id: Self::DEFAULT_SYSTEM_ID,
            peers_down: BTreeSet::new(),
            quarantine: Quarantine::default(),
            path_mtus: BTreeMap::new(),
            leases: None,
            passed_over: BTreeSet::new(),
            verdicts: None,
            lags_up: BTreeSet::new(),
            lags_left: BTreeSet::new(),
            withdrawn_trunks: BTreeSet::new(),
            left_out: LeftOut::default(),
            shut: BTreeMap::new(),
            fabric: Arc::default(),
        }
    }

    /// The number of the interface `name`.
    pub fn interface_id(&self, name: &Name) -> Option<InterfaceId> {
        let index = self.interfaces.iter().position(|interface| interface.name == *name)?;
        u16::try_from(index).ok().map(InterfaceId)
    }

    /// The interface with number `id`.
    pub fn interface(&self, id: InterfaceId) -> Option<&InterfaceView> {
        self.interfaces.get(id.index())
    }
}
