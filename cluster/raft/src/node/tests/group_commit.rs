//! Group commit: concurrent commands share a flush, and none takes effect before it.

use std::time::Duration;

use bridge_model::replicated::MemberRole;
use tokio::task::JoinSet;

use super::net::{Lab, author, leads, new_bridge};
use crate::node::Timing;
use crate::store::Execution;

const CLIENTS: u64 = 16;

/// A sole voter, which commits without acknowledgements, and one learner. The voter's disk hangs
/// after it has accepted one command from each client. Each task returns whether its command was
/// acknowledged.
async fn stalled() -> (Lab, u64, JoinSet<bool>) {
    let timing = Timing { patience: Duration::from_secs(60), ..Timing::default() };
    let mut lab = Lab::on(Execution::Thread, timing).await;
    let learner = lab.join(MemberRole::Host).await;
    let before = lab.until_same().await;
    lab.disks[&1].hold_syncs(true);
    let mut clients = JoinSet::new();
    for client in 0..CLIENTS {
        let (node, action) = (lab.nodes[&1].clone(), new_bridge(&format!("b{client}")));
        clients.spawn(async move { node.propose(action, author(), None).await.is_ok() });
    }
    let has_all = |lab: &Lab| (lab.nodes[&1].status().last_index >= before + CLIENTS).then_some(());
    lab.until("the leader has taken all commands", has_all).await;
    // Leave time for a premature apply or replication to show.
    tokio::time::sleep(timing.heartbeat * 4).await;
    (lab, learner, clients)
}

fn bridges(lab: &Lab, id: u64) -> u64 {
    lab.nodes[&id].state().topology.bridges.len() as u64
}

#[tokio::test]
async fn commands_share_a_flush_and_are_neither_applied_nor_sent_before_it() {
    let (lab, learner, clients) = stalled().await;
    let last_index = |id| lab.nodes[&id].status().last_index;
    let (applied, unsent) = (bridges(&lab, 1), last_index(1) - last_index(learner));
    let syncs = lab.disks[&1].counts().syncs;

    lab.disks[&1].hold_syncs(false);

    assert_eq!((applied, unsent), (0, CLIENTS));
    assert!(!clients.join_all().await.contains(&false));
    assert!(lab.disks[&1].counts().syncs - syncs < CLIENTS);
    lab.until("the learner has them", |lab| (bridges(lab, learner) == CLIENTS).then_some(())).await;
    lab.stop().await;
}

#[tokio::test]
async fn commands_whose_flush_fails_are_not_acknowledged_and_take_effect_nowhere() {
    let (lab, learner, clients) = stalled().await;

    lab.disks[&1].fail_syncs(true);
    lab.disks[&1].hold_syncs(false);

    assert!(!clients.join_all().await.contains(&true));
    assert_eq!((bridges(&lab, 1), bridges(&lab, learner)), (0, 0));
    lab.stop().await;
}

#[tokio::test]
async fn a_leader_whose_disk_hangs_is_replaced_although_its_reads_reach_the_others() {
    let timing = Timing { patience: Duration::from_secs(60), ..Timing::default() };
    let mut lab = Lab::on(Execution::Thread, timing).await;
    let ids = [1, lab.join(MemberRole::Gateway).await, lab.join(MemberRole::Gateway).await];
    lab.until_voters(ids).await;
    lab.until_same().await;
    let old = lab.leader().await;
    let node = &lab.nodes[&old];
    lab.disks[&old].hold_syncs(true);

    let reads = async {
        while !lab.nodes.iter().any(|(id, other)| *id != old && leads(&other.status(), *id)) {
            let _ = tokio::time::timeout(timing.heartbeat, node.read()).await;
            tokio::time::sleep(timing.heartbeat).await;
        }
    };
    let write =
        tokio::time::timeout(timing.heartbeat, node.propose(new_bridge("b"), author(), None));
    let (written, replaced) = tokio::join!(write, tokio::time::timeout(timing.patience, reads));
    lab.disks[&old].hold_syncs(false);

    assert!(written.is_err() && replaced.is_ok());
    lab.stop().await;
}
