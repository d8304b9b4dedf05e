//! Requests to the protocol thread, which owns the ARP and ND suppression cache.

use std::net::IpAddr;

use bridge_model::types::{Fid, MacAddr};
use protocols::suppression::{Entry, Key};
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

/// The version of the cache, and the MAC of each address in it.
pub type Owners = (u64, Vec<(Key, MacAddr)>);

/// A request to the cache, with its reply channel if it has one.
#[derive(Debug)]
pub enum Request {
    /// List the selected entries.
    List(Selection, oneshot::Sender<Vec<Entry>>),
    /// Flush the selected learned entries, and reply with their count.
    Flush(Selection, oneshot::Sender<usize>),
    /// List the owners of all addresses. There is no reply if the cache still has this version.
    Owners(Option<u64>, oneshot::Sender<Owners>),
    /// Set a controller's IP-to-MAC bindings, or remove those whose MAC is `None`.
    Bind(Vec<(Key, Option<MacAddr>)>),
}
