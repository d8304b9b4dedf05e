//! What the API asks of the protocol thread, which owns the cache of ARP and ND suppression.

use std::net::IpAddr;

use bridge_model::types::{Fid, MacAddr};
use protocols::suppression::{Entry, Key};
use tokio::sync::oneshot;

/// Some entries of the cache; what is `None` matches all.
#[derive(Clone, Copy, Debug)]
pub struct Selection {
    /// Those of this learning domain.
    pub fid: Option<Fid>,
    /// Those of this address.
    pub ip: Option<IpAddr>,
}

impl Selection {
    /// Whether an entry is among them.
    pub fn contains(&self, key: Key) -> bool {
        self.fid.is_none_or(|fid| fid == key.fid) && self.ip.is_none_or(|ip| ip == key.ip)
    }
}

/// A request, with the way back for its answer.
#[derive(Debug)]
pub enum Request {
    /// Copy these entries.
    List(Selection, oneshot::Sender<Vec<Entry>>),
    /// Forget those that are learned, and count them.
    Flush(Selection, oneshot::Sender<usize>),
    /// A controller gives these addresses to MACs, or takes them back.
    Bind(Vec<(Key, Option<MacAddr>)>),
}
