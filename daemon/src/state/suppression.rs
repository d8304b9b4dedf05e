//! Requests to the protocol thread, which owns the ARP and ND suppression cache.

use std::net::IpAddr;

use bridge_model::types::{BridgePortRef, Fid, MacAddr};
use protocols::suppression::{Entry, Key, Owner};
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
    /// The version of the cache and the owner of each address in it, unless the caller has that version.
    pub owners: Option<(u64, Vec<(Key, Owner)>)>,
    /// The addresses whose owners are due for a refresh.
    pub due: Vec<(Key, MacAddr)>,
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
    /// Take the news for EVPN, for a caller that has this version of the cache.
    Addresses(Option<u64>, oneshot::Sender<Addresses>),
    /// Send these frames, each to a bridge port. Other hosts do not learn their source.
    Send(Vec<(BridgePortRef, Vec<u8>)>),
    /// Set a controller's IP-to-MAC bindings, or remove those whose MAC is `None`.
    Bind(Vec<(Key, Option<MacAddr>)>),
}
