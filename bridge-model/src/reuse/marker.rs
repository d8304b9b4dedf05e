//! The part of the ledger that a host needs at start-up, before its store is open.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use super::lineage::{Lineage, parse_revision};
use crate::replicated::ClusterId;
use crate::types::{Name, Revision};

/// A summary of a [`Ledger`](super::Ledger). Its text is one line: the cluster, the revision and the hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Marker {
    pub(super) cluster: ClusterId,
    /// The lowest site revision that a peer must run to take part in every bridge.
    pub(super) required: Revision,
    /// The peers that follow the same Raft log as this host. Revisions of other hosts are not comparable.
    pub(super) hosts: Arc<BTreeSet<Name>>,
    /// Stored apart from the marker's text, which release 0.3.0 must still be able to read.
    pub lineage: Lineage,
}

impl Marker {
    /// Parses the `Display` form.
    pub fn parse(text: &str) -> Option<Self> {
        let mut words = text.split_whitespace();
        let (cluster, required) = parse_revision(&mut words)?;
        let hosts = words.map(|host| host.parse().ok()).collect::<Option<_>>()?;
        Some(Self { cluster, required, hosts: Arc::new(hosts), lineage: Lineage::default() })
    }
}

impl fmt::Display for Marker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.cluster, self.required)?;
        self.hosts.iter().try_for_each(|host| write!(f, " {host}"))
    }
}
