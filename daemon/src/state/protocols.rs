//! The protocol thread's published state. It is replaced periodically as a whole, so that readers never block the
//! thread.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::PathTable;
use bridge_model::types::{MacAddr, Name, UnderlayId};
use parking_lot::RwLock;
use protocols::lacp::GroupView;
use protocols::underlay::{NeighborView, PathView, PeerView};
use rte_rs::Scheduling;
use wire::bfd::Diagnostic;

/// Another device uses one of this host's IP addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// Port name of the underlay link on which the conflict was seen.
    pub link: Name,
    /// The duplicated address.
    pub address: IpAddr,
    /// The other device's MAC.
    pub mac: MacAddr,
    /// Time at which the conflict was last seen.
    pub at: Duration,
}

/// Counters of the protocol thread.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// Maximum timer lateness since startup.
    pub lateness_max: Duration,
    /// Maximum timer lateness over the last seconds.
    pub lateness_recent: Duration,
    /// Frames received from the workers.
    pub received: u64,
    /// Frames sent.
    pub sent: u64,
    /// Frames that no worker accepted for sending.
    pub lost: u64,
    /// ICMP "too big" errors sent.
    pub too_big: u64,
    /// Addresses that `neighborSuppression` answers for.
    pub known_neighbors: u64,
    /// The scheduling policy that the kernel granted the thread.
    pub scheduling: Scheduling,
}

/// A snapshot of the protocol thread's state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtocolView {
    /// Underlay neighbours, sorted by link and address. The link IDs refer to the protocol thread's tables.
    pub neighbors: Vec<NeighborView>,
    /// Tunnel peers, sorted by name.
    pub peers: Vec<PeerView>,
    /// Address conflicts of the last minute.
    pub conflicts: Vec<Conflict>,
    /// LAGs, sorted by name.
    pub lags: Vec<(Name, GroupView)>,
    pub statistics: Statistics,
}

impl ProtocolView {
    /// Returns the neighbour `ip` on `link`.
    pub fn neighbor(&self, link: UnderlayId, ip: IpAddr) -> Option<&NeighborView> {
        let at = self.neighbors.binary_search_by(|one| (one.link, one.ip).cmp(&(link, ip))).ok()?;
        self.neighbors.get(at)
    }

    /// Returns the peer `name`.
    pub fn peer(&self, name: &Name) -> Option<&PeerView> {
        let at = self.peers.binary_search_by(|peer| peer.name.cmp(name)).ok()?;
        self.peers.get(at)
    }

    /// Returns one path of the peer `name`.
    pub fn path(&self, name: &Name, path: &PathTable) -> Option<&PathView> {
        let mut paths = self.peer(name)?.paths.iter();
        paths.find(|one| (one.link, one.next_hop) == (path.link, path.next_hop))
    }
}

/// Exchange point with the protocol thread: it publishes its view here, and reads the hosts that need no BFD.
#[derive(Debug, Default)]
pub struct ProtocolState {
    view: RwLock<Arc<ProtocolView>>,
    idle_hosts: RwLock<Arc<BTreeSet<Name>>>,
}

impl ProtocolState {
    /// The latest view.
    pub fn get(&self) -> Arc<ProtocolView> {
        Arc::clone(&self.view.read())
    }

    /// Returns the hosts that need no BFD. The `Arc` stays the same until the set changes.
    pub(crate) fn idle_hosts(&self) -> Arc<BTreeSet<Name>> {
        Arc::clone(&self.idle_hosts.read())
    }

    pub(crate) fn set_idle_hosts(&self, hosts: BTreeSet<Name>) {
        let (before, hosts) = (self.idle_hosts(), Arc::new(hosts));
        if before != hosts {
            *self.idle_hosts.write() = hosts;
        }
    }

    /// Publishes a new view. Skipped if a reader holds the lock, since a newer view follows soon.
    pub(crate) fn publish(&self, mut view: ProtocolView) {
        view.neighbors.sort_by_key(|one| (one.link, one.ip));
        view.peers.sort_by(|a, b| a.name.cmp(&b.name));
        let Some(mut current) = self.view.try_write() else { return };
        let old = std::mem::replace(&mut *current, Arc::new(view));
        drop(current);
        drop(old);
    }
}

/// Describes a BFD diagnostic code (RFC 5880 section 4.1). Empty for "no diagnostic".
pub const fn diagnostic_text(diagnostic: Diagnostic) -> &'static str {
    match diagnostic.0 {
        0 => "",
        1 => "the detection time expired",
        2 => "the echo function failed",
        3 => "the peer signalled that the session is down",
        4 => "the forwarding plane was reset",
        5 => "the path is down",
        6 => "a concatenated path is down",
        7 => "held down by the administrator",
        8 => "a reverse concatenated path is down",
        _ => "an unknown reason",
    }
}
