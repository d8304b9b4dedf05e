//! Reconciles the Raft membership (voters, learners and addresses) with the members in the
//! replicated state. The leader does this one step at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Member, Members, NodeId};
use openraft::ChangeMembers;
use tokio::time::Instant;

use super::shared::{Metrics, Shared};
use crate::types::Peer;

/// A learner may become a voter when it is at most this many entries behind.
const MAX_LAG: u64 = 64;

/// Maximum backoff after a failed step.
const MAX_BACKOFF: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Change(ChangeMembers<u64, Peer>),
    /// The leader is about to stop being a voter, and must first transfer the leadership to this member.
    Leave(NodeId),
}

/// The input of [`next_step`].
#[derive(Debug)]
pub(super) struct View<'a> {
    pub(super) leader: NodeId,
    /// The desired members, from the replicated state.
    pub(super) members: &'a Members,
    /// The current voters: one set, or two during a joint configuration.
    pub(super) voters: &'a [BTreeSet<u64>],
    /// The current voters and learners.
    pub(super) nodes: BTreeMap<u64, Peer>,
    /// The members that respond and are at most [`MAX_LAG`] entries behind.
    pub(super) ready: BTreeSet<NodeId>,
}

/// Reconciles after each change of the members and periodically, until the node stops.
pub(super) async fn run(shared: Arc<Shared>) {
    let mut state = shared.state.clone();
    let mut members = Members::default();
    let mut pause = shared.timing.election_min;
    loop {
        let timer = tokio::time::sleep(pause);
        // Wake only when the members change: a step visits every member, which is too costly for
        // each change of the site.
        let changed = async { state.wait_for(|state| state.members != members).await.map(drop) };
        tokio::select! {
            () = timer => {}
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
        let step = next_step(&build_view(&shared, &metrics, &members));
        pause = match step {
            None => shared.timing.election_min,
            Some(step) => {
                if perform_step(&shared, step).await {
                    shared.timing.heartbeat
                } else {
                    (pause * 2).min(MAX_BACKOFF)
                }
            }
        };
    }
}

fn build_view<'a>(shared: &Shared, metrics: &'a Metrics, members: &'a Members) -> View<'a> {
    let membership = metrics.membership_config.membership();
    let last = metrics.last_log_index.unwrap_or(0);
    let near = metrics.replication.iter().flatten().filter_map(|(&id, matched)| {
        (matched.as_ref()?.index.saturating_add(MAX_LAG) >= last).then_some(NodeId(id))
    });
    let fresh = shared.contact.followers(shared.quorum_timeout());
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

/// The next step towards the desired membership, if any.
pub(super) fn next_step(view: &View<'_>) -> Option<Step> {
    let members: BTreeMap<u64, &Member> =
        view.members.iter().map(|member| (member.id.0, member)).collect();
    // The founding entry has not been applied yet.
    if members.is_empty() {
        return None;
    }
    for (id, member) in &members {
        let peer = peer_of(member);
        // Never replace a known address with an empty one.
        if view.nodes.get(id).is_some_and(|known| *known != peer) && !peer.address.is_empty() {
            return Some(Step::Change(ChangeMembers::SetNodes([(*id, peer)].into())));
        }
    }
    // Add all new members in one step, because each step sends the whole list to every member.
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
        // Promoting a member that is not ready can wait, but a removed member must lose its vote
        // now.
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
        // A leader that is no longer to be a voter first transfers the leadership to a remaining voter, which then
        // demotes it.
        let successor = target.iter().find(|id| current.contains(id) && view.ready.contains(id));
        return successor.copied().map(Step::Leave);
    }
    let target = target.into_iter().map(|id| id.0).collect();
    Some(Step::Change(ChangeMembers::ReplaceAllVoters(target)))
}

/// Describes a change for a log message, with members by id.
fn describe_change(change: &ChangeMembers<u64, Peer>) -> String {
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

async fn perform_step(shared: &Shared, step: Step) -> bool {
    match step {
        Step::Leave(successor) => {
            let deadline = Instant::now() + shared.timing.request_timeout;
            match shared.transfer_as_leader(Some(successor), deadline).await {
                Ok(_) => true,
                Err(failure) => {
                    tracing::warn!(%failure, "the outgoing leader cannot transfer the leadership");
                    false
                }
            }
        }
        Step::Change(change) => {
            tracing::info!(change = %describe_change(&change), "changing the membership");
            let changed = shared.raft.change_membership(change, true);
            match tokio::time::timeout(shared.timing.request_timeout, changed).await {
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
