//! The state that hosts exchange about an MLAG, and what each derives from it.

use crate::types::NodeId;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// One host's report on an MLAG on which it has an LACP partner. Names are digests, to fit into a heartbeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedLag {
    /// Digest of the LAG's name.
    pub lag: u32,
    /// Digest of the partner's system and key.
    pub partner: u32,
    /// Number of this host's links that could carry frames if the minimum link count were met.
    pub links: u8,
}

/// The state of an MLAG on the other hosts that share it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RemoteLagState {
    /// Number of links on other hosts that lead to the same partner and could carry frames.
    pub links: u16,
    /// Whether the hosts' vote chooses a different LACP partner than this host's. The partner that the most hosts see
    /// wins. Ties go to a partner whose links are in use, then to the partner of the oldest cluster member.
    pub has_other_partner: bool,
}

/// The votes for one LACP partner. The fields are compared in order.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
struct Votes {
    hosts: usize,
    is_in_use: bool,
    first: Option<Reverse<NodeId>>,
}

impl RemoteLagState {
    /// Combines the report `own` of host `me` with the other hosts' reports on the same MLAG.
    pub fn of(me: NodeId, own: &SharedLag, others: &BTreeMap<NodeId, SharedLag>) -> Self {
        let same = others.values().filter(|other| other.partner == own.partner);
        let links = same.map(|other| u16::from(other.links)).sum();
        let mut votes: BTreeMap<u32, Votes> = BTreeMap::new();
        for (host, lag) in others.iter().chain([(&me, own)]) {
            let votes = votes.entry(lag.partner).or_default();
            votes.hosts += 1;
            votes.is_in_use |= lag.links > 0;
            votes.first = votes.first.max(Some(Reverse(*host)));
        }
        let best = votes.iter().max_by_key(|(_, votes)| *votes);
        let has_other_partner = best.is_some_and(|(partner, _)| *partner != own.partner);
        Self { links, has_other_partner }
    }
}
