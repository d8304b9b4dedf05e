//! Underlay state that workers read and that changes between images: next hop MACs and peer liveness.
//!
//! An image points to the atomic state of each next hop and peer that it uses. Resolving a neighbour or taking a peer
//! down is therefore one store, for all workers and images at once, even during a compile. The control plane creates
//! this state and keeps it by key, and it outlives every image.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bridge_model::types::{InterfaceId, MacAddr, Name, VlanId};
use parking_lot::Mutex;

/// Set in the word of a next hop whose address is known.
const RESOLVED: u64 = 1 << 63;

/// One neighbour on one underlay link.
#[derive(Debug, Default)]
pub struct NextHop(AtomicU64);

impl NextHop {
    /// Returns the MAC in the low 48 bits, if it is resolved.
    #[inline]
    pub(crate) fn address(&self) -> Option<u64> {
        let word = self.0.load(Ordering::Relaxed);
        (word & RESOLVED != 0).then_some(word & !RESOLVED)
    }

    /// Sets or clears the resolved MAC. Takes effect with the next frame.
    pub fn set(&self, address: Option<MacAddr>) {
        let word = address.map_or(0, |address| address.to_u64() | RESOLVED);
        self.0.store(word, Ordering::Relaxed);
    }
}

/// The mutable state of one peer.
#[derive(Debug)]
pub struct AtomicPeer {
    is_up: AtomicBool,
    is_multihomed: AtomicBool,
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
        self.is_up.store(up, Ordering::Relaxed);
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
}

impl UnderlayRegistry {
    /// Returns the state of a next hop. A new one is unresolved.
    pub fn next_hop(&self, key: NextHopKey) -> Arc<NextHop> {
        Arc::clone(self.next_hops.lock().entry(key).or_default())
    }

    /// Returns the state of a peer, by the name of its host or tunnel. A new peer is up.
    pub fn peer(&self, name: &Name) -> Arc<AtomicPeer> {
        let new = || {
            Arc::new(AtomicPeer {
                is_up: true.into(),
                is_multihomed: false.into(),
                identification: 0.into(),
            })
        };
        Arc::clone(self.peers.lock().entry(name.clone()).or_insert_with(new))
    }

    /// Drops the state that no image or protocol references.
    pub fn prune(&self) {
        self.next_hops.lock().retain(|_, state| Arc::strong_count(state) > 1);
        self.peers.lock().retain(|_, state| Arc::strong_count(state) > 1);
    }
}
