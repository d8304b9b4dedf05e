//! Who is a learner, who votes, and how each is reached: the leader brings consensus in line with the
//! members that the state knows, one step at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Member, Members, NodeId};
use openraft::ChangeMembers;
use tokio::time::Instant;

use super::shared::{Metrics, Shared};
use crate::types::Peer;

/// Who is at most this many entries behind may vote.
const LAG: u64 = 64;

/// The longest pause after a step that failed.
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// What to do next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// A change of the membership.
    Change(ChangeMembers<u64, Peer>),
    /// This leader is not to vote: another one must lead.
    Leave(NodeId),
}

/// What is known of the others.
#[derive(Debug)]
pub(super) struct View<'a> {
    /// This leader.
    pub(super) leader: NodeId,
    /// Who should be there.
    pub(super) members: &'a Members,
    /// Who votes: one set, or two while that changes.
    pub(super) voters: &'a [BTreeSet<u64>],
    /// Who is there.
    pub(super) nodes: BTreeMap<u64, Peer>,
    /// Who has (almost) the whole log and answers.
    pub(super) ready: BTreeSet<NodeId>,
}

/// Reconciles whenever something changed, until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut state = shared.state.clone();
    let mut members = Members::default();
    let mut pause = shared.timing.election_min;
    loop {
        let look = tokio::time::sleep(pause);
        // A step takes a look at every member, which a change of the site must not cost.
        let changed = async { state.wait_for(|state| state.members != members).await.map(drop) };
        tokio::select! {
            () = look => {}
            () = shared.reconcile.notified() => {}
            changed = changed => if changed.is_err() {
                return;
            },
        }
        members = shared.state().members.clone();
        let metrics = shared.metrics();
        if metrics.running_state.is_err() {
            return;
        }
        if !shared.leads() {
            pause = shared.timing.election_min;
            continue;
        }
        let step = next_step(&view(&shared, &metrics, &members));
        pause = match step {
            None => shared.timing.election_min,
            Some(step) => {
                if perform(&shared, step).await {
                    shared.timing.heartbeat
                } else {
                    (pause * 2).min(LONGEST_PAUSE)
                }
            }
        };
    }
}

fn view<'a>(shared: &Shared, metrics: &'a Metrics, members: &'a Members) -> View<'a> {
    let membership = metrics.membership_config.membership();
    let last = metrics.last_log_index.unwrap_or(0);
    let near = metrics.replication.iter().flatten().filter_map(|(&id, matched)| {
        (matched.as_ref()?.index.saturating_add(LAG) >= last).then_some(NodeId(id))
    });
    let fresh = shared.contact.followers(shared.doubt());
    View {
        leader: shared.node,
        members,
        voters: membership.get_joint_config(),
        nodes: membership.nodes().map(|(&id, peer)| (id, peer.clone())).collect(),
        ready: near.filter(|id| fresh.contains(id)).chain([shared.node]).collect(),
    }
}

fn peer_of(member: &Member) -> Peer {
    Peer { address: member.address.clone(), name: member.name.to_string() }
}

/// The next step towards what the members demand.
pub(super) fn next_step(view: &View<'_>) -> Option<Step> {
    let members: BTreeMap<u64, &Member> =
        view.members.iter().map(|member| (member.id.0, member)).collect();
    // The first entry of the cluster is not there yet.
    if members.is_empty() {
        return None;
    }
    for (id, member) in &members {
        let peer = peer_of(member);
        // An address that became unknown is no better one.
        if view.nodes.get(id).is_some_and(|known| *known != peer) && !peer.address.is_empty() {
            return Some(Step::Change(ChangeMembers::SetNodes([(*id, peer)].into())));
        }
    }
    // All at once: each step sends the whole list to every member.
    let new = members.iter().filter(|(id, _)| !view.nodes.contains_key(id));
    let new: BTreeMap<u64, Peer> = new.map(|(id, member)| (*id, peer_of(member))).collect();
    if !new.is_empty() {
        return Some(Step::Change(ChangeMembers::AddNodes(new)));
    }
    if let Some(step) = next_voters(view) {
        return Some(step);
    }
    let gone: BTreeSet<u64> = view
        .nodes
        .keys()
        .copied()
        .filter(|id| !members.contains_key(id))
        .filter(|id| !view.voters.iter().any(|set| set.contains(id)))
        .collect();
    (!gone.is_empty()).then_some(Step::Change(ChangeMembers::RemoveNodes(gone)))
}

fn next_voters(view: &View<'_>) -> Option<Step> {
    let current: BTreeSet<NodeId> = view.voters.iter().flatten().copied().map(NodeId).collect();
    let wanted = view.members.voters(Some(view.leader));
    let is_joint = view.voters.len() > 1;
    if wanted.is_empty() || (wanted == current && !is_joint) {
        return None;
    }
    let waits = wanted.iter().any(|id| !current.contains(id) && !view.ready.contains(id));
    let target = if waits {
        // Who is not ready can wait, but who is gone must not go on voting.
        let stays =
            |member: &&Member| current.contains(&member.id) || view.ready.contains(&member.id);
        let present = Members::new(view.members.iter().filter(stays).cloned(), []);
        let target = present.voters(Some(view.leader));
        let gone = current.iter().any(|id| view.members.get(*id).is_none());
        if !(gone || is_joint) {
            return None;
        }
        target
    } else {
        wanted
    };
    if target.is_empty() || (target == current && !is_joint) {
        return None;
    }
    if !target.contains(&view.leader) {
        // A leader that is not to vote hands over to one that stays; that one removes it.
        let successor = target.iter().find(|id| current.contains(id) && view.ready.contains(id));
        return successor.copied().map(Step::Leave);
    }
    let target = target.into_iter().map(|id| id.0).collect();
    Some(Step::Change(ChangeMembers::ReplaceAllVoters(target)))
}

/// A change for the log, with members by their numbers.
fn in_words(change: &ChangeMembers<u64, Peer>) -> String {
    let (what, ids): (&str, Vec<&u64>) = match change {
        ChangeMembers::AddNodes(nodes) => ("add", nodes.keys().collect()),
        ChangeMembers::SetNodes(nodes) => ("update", nodes.keys().collect()),
        ChangeMembers::RemoveNodes(ids) => ("remove", ids.iter().collect()),
        ChangeMembers::ReplaceAllVoters(ids) => ("set the voters to", ids.iter().collect()),
        ChangeMembers::AddVoterIds(ids) => ("give a vote to", ids.iter().collect()),
        ChangeMembers::AddVoters(nodes) => ("add the voters", nodes.keys().collect()),
        ChangeMembers::RemoveVoters(ids) => ("take the vote from", ids.iter().collect()),
        ChangeMembers::ReplaceAllNodes(nodes) => ("set the members to", nodes.keys().collect()),
    };
    let ids: Vec<String> = ids.into_iter().map(|id| NodeId(*id).to_string()).collect();
    format!("{what} {}", ids.join(", "))
}

async fn perform(shared: &Shared, step: Step) -> bool {
    match step {
        Step::Leave(successor) => {
            let deadline = Instant::now() + shared.timing.patience;
            match shared.hand_over(Some(successor), deadline).await {
                Ok(_) => true,
                Err(failure) => {
                    tracing::warn!(%failure, "the outgoing leader cannot transfer the leadership");
                    false
                }
            }
        }
        Step::Change(change) => {
            tracing::info!(change = %in_words(&change), "changing the membership");
            let changed = shared.raft.change_membership(change, true);
            match tokio::time::timeout(shared.timing.patience, changed).await {
                Ok(Ok(_)) => true,
                Ok(Err(error)) => {
                    tracing::warn!(%error, "the membership did not change");
                    false
                }
                Err(_) => {
                    tracing::warn!("cannot change the membership: no majority answers");
                    false
                }
            }
        }
    }
}
