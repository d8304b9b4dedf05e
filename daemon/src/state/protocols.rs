//! What the protocol thread shows of itself. It replaces the whole now and then, so that a reader holds
//! nothing up.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::{MacAddr, Name, UnderlayId};
use parking_lot::RwLock;
use protocols::lacp::GroupView;
use protocols::underlay::{NeighborView, PeerView};
use rte_rs::Scheduling;
use wire::bfd::Diagnostic;

/// Another station uses an address of ours.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The link it was seen on, by the name of its port.
    pub link: Name,
    /// Our address.
    pub address: IpAddr,
    /// The other station.
    pub mac: MacAddr,
    /// When it was last seen.
    pub at: Duration,
}

/// What the thread did.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Statistics {
    /// The most that it was late for something that was due.
    pub lateness_max: Duration,
    /// The same over the last seconds.
    pub lateness_recent: Duration,
    /// Frames that it was given.
    pub received: u64,
    /// Frames that it sent.
    pub sent: u64,
    /// Frames that no worker took.
    pub lost: u64,
    /// Senders that were told that their packet is too big.
    pub too_big: u64,
    /// Addresses that `neighborSuppression` answers for.
    pub known_neighbors: u64,
    /// How soon the kernel runs the thread.
    pub scheduling: Scheduling,
}

/// Everything that it shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProtocolView {
    /// By link, as the tables that the thread has number them, and address.
    pub neighbors: Vec<NeighborView>,
    /// In the order of names.
    pub peers: Vec<PeerView>,
    /// Those of the last minute.
    pub conflicts: Vec<Conflict>,
    /// Aggregations, in the order of names.
    pub lags: Vec<(Name, GroupView)>,
    /// What it did.
    pub statistics: Statistics,
}

impl ProtocolView {
    /// What is known of the neighbour `ip` on `link`.
    pub fn neighbor(&self, link: UnderlayId, ip: IpAddr) -> Option<&NeighborView> {
        let at = self.neighbors.binary_search_by(|one| (one.link, one.ip).cmp(&(link, ip))).ok()?;
        self.neighbors.get(at)
    }

    /// What is known of the peer `name`.
    pub fn peer(&self, name: &Name) -> Option<&PeerView> {
        let at = self.peers.binary_search_by(|peer| peer.name.cmp(name)).ok()?;
        self.peers.get(at)
    }
}

/// Where the thread leaves its view, and finds the hosts that need no BFD.
#[derive(Debug, Default)]
pub struct Board {
    view: RwLock<Arc<ProtocolView>>,
    idle_hosts: RwLock<Arc<BTreeSet<Name>>>,
}

impl Board {
    /// The latest view.
    pub fn get(&self) -> Arc<ProtocolView> {
        Arc::clone(&self.view.read())
    }

    /// The hosts that need no BFD. It is the same `Arc` until they are others.
    pub(crate) fn idle_hosts(&self) -> Arc<BTreeSet<Name>> {
        Arc::clone(&self.idle_hosts.read())
    }

    pub(crate) fn set_idle_hosts(&self, hosts: BTreeSet<Name>) {
        let (before, hosts) = (self.idle_hosts(), Arc::new(hosts));
        if before != hosts {
            *self.idle_hosts.write() = hosts;
        }
    }

    /// Puts up another one, unless somebody looks at this very moment: soon there is a newer one.
    pub(crate) fn put(&self, mut view: ProtocolView) {
        view.neighbors.sort_by_key(|one| (one.link, one.ip));
        view.peers.sort_by(|a, b| a.name.cmp(&b.name));
        let Some(mut board) = self.view.try_write() else { return };
        let old = std::mem::replace(&mut *board, Arc::new(view));
        drop(board);
        drop(old);
    }
}

/// What a diagnostic says (RFC 5880 section 4.1); empty for "none".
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
