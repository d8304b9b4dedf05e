//! Requests to the protocol thread, which owns the ARP and ND suppression cache.

use std::collections::BTreeSet;
use std::net::IpAddr;

use bridge_model::types::{BridgePortRef, Fid, MacAddr};
use protocols::suppression::{Binding, Entry, Key, Sighting};
use tokio::sync::oneshot;

/// Selects cache entries. A field that is `None` matches all.
#[derive(Clone, Copy, Debug)]
pub struct Selection {
    /// Only entries of this learning domain.
    pub fid: Option<Fid>,
    /// Only entries of this address.
    pub ip: Option<IpAddr>,
}

impl Selection {
    /// Whether the selection includes `key`.
    pub fn contains(&self, key: Key) -> bool {
        self.fid.is_none_or(|fid| fid == key.fid) && self.ip.is_none_or(|ip| ip == key.ip)
    }
}

/// The cache's news for EVPN.
#[derive(Debug, Default)]
pub struct Addresses {
    /// The addresses that have been heard of or have changed.
    pub sightings: Vec<(Key, Option<Sighting>)>,
    /// The domains in which another gateway has greeted this host.
    pub greeted: BTreeSet<Fid>,
    /// Whether earlier frames still wait for a worker.
    pub is_congested: bool,
    /// The replies to refreshes that local ports have received.
    pub replies: Vec<(Fid, Vec<u8>)>,
}

/// A request to the cache, with its reply channel if it has one.
#[derive(Debug)]
pub enum Request {
    /// List the selected entries.
    List(Selection, oneshot::Sender<Vec<Entry>>),
    /// Flush the selected learned entries, and reply with their count.
    Flush(Selection, oneshot::Sender<usize>),
    /// Start to collect news for EVPN.
    Subscribe,
    /// Stop collecting news.
    Unsubscribe,
    /// Take the news for EVPN, and send these frames, each to a bridge port. Other hosts do not learn their source.
    Exchange(Vec<(BridgePortRef, Vec<u8>)>, oneshot::Sender<Addresses>),
    /// Announce these MACs by RARP, each as if it had spoken behind its bridge port.
    Announce(Vec<(BridgePortRef, MacAddr)>),
    /// Set a controller's IP-to-MAC bindings, or remove those that are `None`.
    Bind(Vec<(Key, Option<Binding>)>),
}
