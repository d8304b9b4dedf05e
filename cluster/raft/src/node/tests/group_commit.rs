//! Group commit: concurrent commands share a flush, and no command takes effect before it is flushed.

use std::time::Duration;

use bridge_model::replicated::MemberRole;
use proto::v1::ErrorReason;
use tokio::task::JoinSet;

use super::net::{Lab, author, leads, new_bridge};
use crate::node::Timing;
use crate::store::Execution;

const CLIENTS: u64 = 16;

/// A sole voter, which commits without acknowledgements, and one learner. The voter's disk hangs
/// after it has accepted one command from each client. Each task returns whether its command was
/// acknowledged.
async fn start_stalled_voter() -> (Lab, u64, JoinSet<bool>) {
    let timing = Timing { request_timeout: Duration::from_secs(60), ..Timing::default() };
    let mut lab = Lab::on(Execution::Thread, timing).await;
    let learner = lab.join(MemberRole::Host).await;
    let before = lab.wait_until_converged().await;
    lab.disks[&1].hold_syncs(true);
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (node, action) = (lab.nodes[&1].clone(), new_bridge(&format!("b{client}")));
        clients.spawn(async move { node.propose(action, author(), None).await.is_ok() });
    }
    let has_all = |lab: &Lab| (lab.nodes[&1].status().last_index >= before + CLIENTS).then_some(());
    lab.wait_until("the leader has taken all commands", has_all).await;
    // Wait, so that a command that is wrongly applied or replicated before the flush would be noticed.
    tokio::time::sleep(timing.heartbeat * 4).await;
    (lab, learner, clients)
}

fn bridges(lab: &Lab, id: u64) -> u64 {
    lab.nodes[&id].state().topology.bridges.len() as u64
}

#[tokio::test]
async fn commands_share_a_flush_before_being_applied_or_replicated() {
    let (lab, learner, clients) = start_stalled_voter().await;
    let last_index = |id| lab.nodes[&id].status().last_index;
    let (applied, unsent) = (bridges(&lab, 1), last_index(1) - last_index(learner));
    let syncs = lab.disks[&1].counts().syncs;

    lab.disks[&1].hold_syncs(false);

    assert_eq!((applied, unsent), (0, CLIENTS));
    assert!(!clients.join_all().await.contains(&false));
    assert!(lab.disks[&1].counts().syncs - syncs < CLIENTS);
    lab.wait_until("the learner has them", |lab| (bridges(lab, learner) == CLIENTS).then_some(()))
        .await;
    lab.stop().await;
}

#[tokio::test]
async fn failed_flush_leaves_commands_unacknowledged_and_unapplied() {
    let (lab, learner, clients) = start_stalled_voter().await;

    lab.disks[&1].fail_syncs(true);
    lab.disks[&1].hold_syncs(false);

    assert!(!clients.join_all().await.contains(&true));
    assert_eq!((bridges(&lab, 1), bridges(&lab, learner)), (0, 0));
    lab.stop().await;
}

#[tokio::test]
async fn failed_background_flush_stops_the_node_before_it_takes_another_command() {
    let lab = Lab::on(Execution::Thread, Timing::default()).await;
    lab.wait_until_converged().await;
    let node = &lab.nodes[&1];
    lab.disks[&1].fail_syncs(true);

    // No caller waits for this write. The flush of an earlier one may have failed already.
    let _ = node.shared.store.save_committed(node.shared.metrics().last_applied);

    lab.wait_until("the node has stopped", |_| node.status().stopped).await;
    let refused = node.propose(new_bridge("web"), author(), None).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::StoreUnavailable, "{refused}");
    lab.stop().await;
}

#[tokio::test]
async fn leader_with_hung_disk_is_replaced_despite_ongoing_reads() {
    let timing = Timing { request_timeout: Duration::from_secs(60), ..Timing::default() };
    let mut lab = Lab::on(Execution::Thread, timing).await;
    let ids = [1, lab.join(MemberRole::Gateway).await, lab.join(MemberRole::Gateway).await];
    lab.wait_for_voters(ids).await;
    lab.wait_until_converged().await;
    let old = lab.leader().await;
    let node = &lab.nodes[&old];
    lab.disks[&old].hold_syncs(true);

    let reads = async {
        while !lab.nodes.iter().any(|(id, other)| *id != old && leads(&other.status(), *id)) {
            let _ = tokio::time::timeout(timing.heartbeat, node.read()).await;
            tokio::time::sleep(timing.heartbeat).await;
        }
    };
    // Only a write shows that the disk hangs, so it must not be dropped before it has reached the log.
    let is_replaced = tokio::select! {
        biased;
        replaced = tokio::time::timeout(timing.request_timeout, reads) => replaced.is_ok(),
        Ok(_) = node.propose(new_bridge("b"), author(), None) => false,
    };
    lab.disks[&old].hold_syncs(false);

    assert!(is_replaced);
    lab.stop().await;
}
