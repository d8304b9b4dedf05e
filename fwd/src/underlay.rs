//! Underlay state that workers read and that changes between images: next hop MACs, and the liveness of paths
//! and peers.
//!
//! An image points to the atomic state of each path and peer that it uses. Resolving a neighbour or taking a peer
//! down is therefore one store, for all workers and images at once, even during a compile. The control plane creates
//! this state and keeps it by key, and it outlives every image.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use bridge_model::compile::PeerTable;
use bridge_model::types::{InterfaceId, MacAddr, Name, VlanId};
use parking_lot::Mutex;

/// Set in the word of a path that can be used.
const USABLE: u64 = 1 << 63;

/// The destination MAC of a path. Peers with one path share that of their next hop. A peer with several has its own for
/// each, so that avoiding a path for one peer costs the packet path no further check.
#[derive(Debug, Default)]
pub struct PathAddress(AtomicU64);

impl PathAddress {
    /// Returns a little-endian word that begins with the MAC, unless the next hop is unresolved or the path is avoided.
    #[inline]
    pub(crate) fn address(&self) -> Option<u64> {
        let word = self.0.load(Ordering::Relaxed);
        (word & USABLE != 0).then_some(word)
    }

    pub(crate) fn set(&self, address: Option<MacAddr>) {
        let word = address.map_or(0, |address| (address.to_u64() << 16).swap_bytes() | USABLE);
        self.0.store(word, Ordering::Relaxed);
    }
}

/// One neighbour on one underlay link. Only the control plane takes its lock; workers read its [`PathAddress`]es.
#[derive(Debug, Default)]
pub struct NextHop(Mutex<NextHopPaths>);

#[derive(Debug, Default)]
struct NextHopPaths {
    mac: Option<MacAddr>,
    /// The addresses by peer, each with whether it is avoided. `None` stands for all peers with one path.
    paths: BTreeMap<Option<Name>, (Arc<PathAddress>, bool)>,
}

impl NextHop {
    /// Sets or clears the resolved MAC. Takes effect with the next frame.
    pub fn set(&self, mac: Option<MacAddr>) {
        let mut state = self.0.lock();
        state.mac = mac;
        for (address, is_avoided) in state.paths.values() {
            address.set(mac.filter(|_| !is_avoided));
        }
    }

    /// Returns the address of the path to `peer` by this next hop. A new path is not avoided.
    pub fn path(&self, peer: &PeerTable) -> Arc<PathAddress> {
        let mut state = self.0.lock();
        let mac = state.mac;
        let key = (peer.paths.len() > 1).then(|| peer.name.clone());
        let (address, _) = state.paths.entry(key).or_insert_with(|| {
            let address = PathAddress::default();
            address.set(mac);
            (Arc::new(address), false)
        });
        Arc::clone(address)
    }

    /// Moves the flows of `peer` off this next hop, or back. Has no effect unless the peer has a [`path`](Self::path)
    /// of its own.
    pub fn set_avoided(&self, peer: &Name, avoid: bool) {
        let mut state = self.0.lock();
        let mac = state.mac;
        if let Some((address, is_avoided)) = state.paths.get_mut(&Some(peer.clone())) {
            *is_avoided = avoid;
            address.set(mac.filter(|_| !avoid));
        }
    }

    /// Drops the addresses that nothing references. Returns whether any is left.
    fn prune(&self) -> bool {
        let mut state = self.0.lock();
        state.paths.retain(|_, (address, _)| Arc::strong_count(address) > 1);
        !state.paths.is_empty()
    }
}

/// The mutable state of one peer.
#[derive(Debug)]
pub struct AtomicPeer {
    is_up: AtomicBool,
    /// The registry's count of peers that are down.
    down_peers: Arc<AtomicU32>,
    is_multihomed: AtomicBool,
    serves_mlags: AtomicBool,
    /// The IP identification of the next fragmented packet. All workers share it, so that no two use the same value.
    identification: AtomicU32,
}

impl AtomicPeer {
    /// Marks the peer as sharing multihomed MACs with other peers, as reported by a controller. Frames do not move a
    /// MAC between two such peers.
    pub fn set_multihomed(&self, is_multihomed: bool) {
        self.is_multihomed.store(is_multihomed, Ordering::Relaxed);
    }

    pub(crate) fn is_multihomed(&self) -> bool {
        self.is_multihomed.load(Ordering::Relaxed)
    }

    /// Sets whether the peer is a host that is heard now, and can send into the MLAGs that it shares with this host.
    pub fn set_serves_mlags(&self, serves: bool) {
        self.serves_mlags.store(serves, Ordering::Relaxed);
    }

    pub(crate) fn serves_mlags(&self) -> bool {
        self.serves_mlags.load(Ordering::Relaxed)
    }

    /// Allocates the IP identification for the fragments of one packet.
    pub(crate) fn take_identification(&self) -> u32 {
        self.identification.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the next value of [`take_identification`](Self::take_identification) without consuming it.
    pub(crate) fn next_identification(&self) -> u32 {
        self.identification.load(Ordering::Relaxed)
    }

    #[inline]
    pub fn is_up(&self) -> bool {
        self.is_up.load(Ordering::Relaxed)
    }

    /// Marks the peer up or down. A down peer is skipped in flood lists, and its MACs count as unknown. Takes effect
    /// with the next frame; an image without the peer may follow later.
    pub fn set_up(&self, up: bool) {
        // The count includes this peer during the change, so that it is never too low, even if calls race.
        self.down_peers.fetch_add(1, Ordering::SeqCst);
        let was_up = self.is_up.swap(up, Ordering::SeqCst);
        self.down_peers.fetch_sub(u32::from(up) + u32::from(!was_up), Ordering::SeqCst);
    }
}

impl Drop for AtomicPeer {
    fn drop(&mut self) {
        self.set_up(true);
    }
}

/// Identifies a next hop by interface, VLAN and IP address.
pub type NextHopKey = (InterfaceId, Option<VlanId>, IpAddr);

/// Owns the next hop and peer state that images point to, for the life of the process. Only the control plane takes its
/// locks.
#[derive(Debug, Default)]
pub struct UnderlayRegistry {
    next_hops: Mutex<BTreeMap<NextHopKey, Arc<NextHop>>>,
    peers: Mutex<BTreeMap<Name, Arc<AtomicPeer>>>,
    admin_down: Mutex<Weak<AtomicPeer>>,
    down_peers: Arc<AtomicU32>,
}

impl UnderlayRegistry {
    /// Returns the state of a next hop. A new one is unresolved.
    pub fn next_hop(&self, key: NextHopKey) -> Arc<NextHop> {
        Arc::clone(self.next_hops.lock().entry(key).or_default())
    }

    /// Returns the state of a peer, by the name of its host or tunnel. A new peer is up.
    pub fn peer(&self, name: &Name) -> Arc<AtomicPeer> {
        Arc::clone(self.peers.lock().entry(name.clone()).or_insert_with(|| self.new_peer()))
    }

    /// Returns the state that all tunnels with `admin: down` share. It has no name, so BFD cannot bring it up.
    pub(crate) fn admin_down_peer(&self) -> Arc<AtomicPeer> {
        let mut shared = self.admin_down.lock();
        shared.upgrade().unwrap_or_else(|| {
            let state = self.new_peer();
            state.set_up(false);
            *shared = Arc::downgrade(&state);
            state
        })
    }

    fn new_peer(&self) -> Arc<AtomicPeer> {
        Arc::new(AtomicPeer {
            is_up: true.into(),
            down_peers: Arc::clone(&self.down_peers),
            is_multihomed: false.into(),
            serves_mlags: false.into(),
            identification: 0.into(),
        })
    }

    /// Whether no peer is down, so that a burst need not read the state of each frame's peer.
    #[inline]
    pub(crate) fn are_all_peers_up(&self) -> bool {
        self.down_peers.load(Ordering::Relaxed) == 0
    }

    /// Drops the state that no image or protocol references.
    pub fn prune(&self) {
        self.next_hops.lock().retain(|_, state| state.prune() || Arc::strong_count(state) > 1);
        self.peers.lock().retain(|_, state| Arc::strong_count(state) > 1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_counts_as_down_until_it_is_up_or_pruned() {
        let registry = UnderlayRegistry::default();
        let [first, second] = ["a", "b"].map(|name| registry.peer(&name.parse().unwrap()));
        for up in [true, false, false, true, true] {
            first.set_up(up);
            assert_eq!(registry.are_all_peers_up(), up);
        }
        first.set_up(false);
        second.set_up(false);
        first.set_up(true);
        assert!(!registry.are_all_peers_up());
        drop(second);
        registry.prune();
        assert!(registry.are_all_peers_up());
    }
}
