//! What members tell each other about themselves by gossip.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{LogVersion, NodeId, Replicated};
use bridge_model::types::{Name, Revision};
use failover::member::Failed;
use proto::v1;

/// A member that says nothing for so long may be gone: its stations are looked for everywhere again.
pub const SILENCE: Duration = Duration::from_secs(5);

/// What a host says of itself, heard by gossip.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Report {
    /// Its version.
    pub version: String,
    /// The newest log version that it supports. The cluster fills this in.
    pub log_version: LogVersion,
    /// The revision that all its workers run.
    pub programmed: Revision,
    /// The newest revision that it could not compile, and why.
    pub refused: Option<(Revision, String)>,
    /// The newest log index that it had applied when it looked at what it says here.
    pub applied: u64,
    /// The epoch of the rights to forward, and what has failed in it.
    pub failed: (Generation, Failed),
    /// How many VLAN links it forwards of those that another host could; `None`: it forwards nothing ever.
    pub forwarded: Option<u32>,
    /// What it has taken over lately, newest first.
    pub takeovers: Vec<v1::Takeover>,
    /// Its worst findings; `None` from a witness and from release 0.1.0.
    pub findings: Option<Vec<v1::Condition>>,
    /// It watches tunnels by BFD, and all of them are down.
    pub has_lost_tunnels: bool,
}

/// A report of another host, and how long ago it came.
#[derive(Clone, Debug, PartialEq)]
pub struct Heard {
    /// The report.
    pub report: Report,
    /// How long ago.
    pub age: Duration,
}

/// The members that have no working trunk of a segment, by its place in the term of `state`, as those say that are heard.
pub fn stranded(state: &Replicated, reports: &BTreeMap<Name, Heard>) -> BTreeSet<(NodeId, u16)> {
    let Some(rights) = &state.assignments else { return BTreeSet::new() };
    let heard = reports.values().filter(|heard| heard.age < SILENCE);
    Failed::default().as_told(rights.generation(), heard.map(|heard| &heard.report.failed)).trunks
}
