//! Converts openraft's log ids, votes and memberships to and from `sluice.cluster.v1`.
//!
//! A missing required field is an error and never gets a default: a misread vote could elect two
//! leaders.

use std::collections::{BTreeMap, BTreeSet};

use openraft::{CommittedLeaderId, StoredMembership};
use proto::cluster;

use super::Peer;

pub type LogId = openraft::LogId<u64>;
pub type Vote = openraft::Vote<u64>;
pub type Membership = openraft::Membership<u64, Peer>;
/// A membership and the id of the entry that set it.
pub type MembershipAt = StoredMembership<u64, Peer>;
pub type Entry = openraft::Entry<super::TypeConfig>;

/// A message cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    #[error("{0} is missing")]
    Missing(&'static str),
    /// A newer release wrote the message.
    #[error("it has version {found}, this program reads up to {known}: use the newer program")]
    Newer { found: u32, known: u32 },
    #[error("{what}: {why}")]
    Invalid { what: &'static str, why: String },
}

pub fn log_id_to_proto(id: &LogId) -> cluster::LogId {
    cluster::LogId { term: id.leader_id.term, leader: id.leader_id.node_id, index: id.index }
}

pub fn log_id_from_proto(id: cluster::LogId) -> LogId {
    LogId::new(CommittedLeaderId::new(id.term, id.leader), id.index)
}

pub fn vote_to_proto(vote: &Vote) -> cluster::Vote {
    cluster::Vote {
        term: vote.leader_id.term,
        node: vote.leader_id.node_id,
        committed: vote.committed,
    }
}

pub fn vote_from_proto(vote: cluster::Vote) -> Vote {
    if vote.committed {
        Vote::new_committed(vote.term, vote.node)
    } else {
        Vote::new(vote.term, vote.node)
    }
}

pub fn membership_to_proto(membership: &Membership) -> cluster::Membership {
    let sets = membership.get_joint_config().iter();
    cluster::Membership {
        sets: sets
            .map(|set| cluster::membership::Set { voters: set.iter().copied().collect() })
            .collect(),
        nodes: membership.nodes().map(|(&id, peer)| node_to_proto(id, peer)).collect(),
    }
}

/// Decodes a membership.
///
/// # Errors
/// A voter is missing from the node list. openraft would give it a default address.
pub fn membership_from_proto(membership: cluster::Membership) -> Result<Membership, Malformed> {
    let nodes: BTreeMap<u64, Peer> = membership
        .nodes
        .into_iter()
        .map(|node| (node.id, Peer { address: node.address, name: node.name }))
        .collect();
    let mut sets: Vec<BTreeSet<u64>> = Vec::with_capacity(membership.sets.len());
    for set in membership.sets {
        if let Some(stranger) = set.voters.iter().find(|id| !nodes.contains_key(id)) {
            let why = format!("voter {stranger} is not a member");
            return Err(Malformed::Invalid { what: "membership", why });
        }
        sets.push(set.voters.into_iter().collect());
    }
    Ok(Membership::new(sets, nodes))
}

fn node_to_proto(id: u64, peer: &Peer) -> cluster::Node {
    cluster::Node { id, address: peer.address.clone(), name: peer.name.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peer(name: &str) -> Peer {
        Peer { address: format!("{name}:7000"), name: name.to_owned() }
    }

    #[test]
    fn log_id_and_vote_round_trip() {
        let id = LogId::new(CommittedLeaderId::new(7, 3), 99);
        assert_eq!(log_id_from_proto(log_id_to_proto(&id)), id);
        for vote in [Vote::new(4, 2), Vote::new_committed(4, 2), Vote::default()] {
            assert_eq!(vote_from_proto(vote_to_proto(&vote)), vote);
        }
    }

    #[test]
    fn joint_membership_with_learner_round_trips() {
        let nodes: BTreeMap<_, _> = (1..=5).map(|id| (id, peer(&format!("gw{id}")))).collect();
        let membership =
            Membership::new(vec![BTreeSet::from([1, 2, 3]), BTreeSet::from([2, 3, 4])], nodes);
        let there = membership_to_proto(&membership);
        assert_eq!(membership_from_proto(there).as_ref(), Ok(&membership));
        assert_eq!(membership.learner_ids().collect::<Vec<_>>(), [5]);
        let empty = Membership::default();
        assert_eq!(membership_from_proto(membership_to_proto(&empty)), Ok(empty));
    }

    #[test]
    fn voter_missing_from_node_list_is_rejected() {
        let message = cluster::Membership {
            sets: vec![cluster::membership::Set { voters: vec![1] }],
            nodes: Vec::new(),
        };
        assert!(membership_from_proto(message).is_err());
    }
}
