//! openraft's type configuration, and the encoding of its types on disk and between members.

use std::fmt;
use std::sync::Arc;

use bridge_model::replicated::{Answer, Command};

pub mod codec;
pub mod convert;
pub mod entry;
mod snapshot_file;

pub use snapshot_file::SnapshotFile;

openraft::declare_raft_types!(
    /// The types with which Sluice instantiates openraft.
    pub TypeConfig:
        D = Payload,
        R = Applied,
        NodeId = u64,
        Node = Peer,
        Entry = openraft::Entry<TypeConfig>,
        SnapshotData = SnapshotFile,
        AsyncRuntime = openraft::TokioRuntime,
);

/// A command in openraft's log. On disk and between members it is encoded as in
/// `sluice.cluster.v1`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Payload(pub Arc<Command>);

/// The result of applying one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub index: u64,
    /// `None` for entries that are not commands.
    pub answer: Option<Answer>,
}

/// A member's entry in the Raft membership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peer {
    /// The member's address, as `host:port`.
    pub address: String,
    pub name: String,
}

impl fmt::Display for Payload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("command")
    }
}
