//! Tests of nodes in small clusters.

mod compaction;
mod group_commit;
mod many;
mod net;
mod reverted;
mod versions;

use std::assert_matches;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bridge_model::replicated::{Action, Answer, MemberRole, NodeId, RequestId};
use proto::cluster::peer_request::Message;
use proto::cluster::peer_response::Message as Response;
use proto::cluster::{AppendRequest, PeerRequest, Vote, peer_error};
use proto::v1::ErrorReason;
use tokio::time::Instant;

use self::net::{CLUSTER, Lab, author, has_bridge, leads, new_bridge};
use super::Timing;

fn request(id: &str) -> RequestId {
    RequestId { id: id.to_owned(), digest: 5 }
}

#[tokio::test(start_paused = true)]
async fn single_member_leads_and_keeps_state_across_restart() {
    let mut lab = Lab::new().await;
    assert_eq!(lab.leader().await, 1);
    let proposed = lab.write(new_bridge("red")).await.unwrap();
    assert_matches!(proposed.answer, Answer::Changed(_));
    assert!(has_bridge(&lab.nodes[&1], "red"));

    lab.kill(1).await;
    lab.start_node(1, None).await;

    let state = lab.nodes[&1].read().await.unwrap();
    assert_eq!(state.revision.0, proposed.index);
    assert!(has_bridge(&lab.nodes[&1], "red"));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn killed_sole_voter_has_its_last_change_although_its_disk_is_full() {
    let mut lab = Lab::new().await;
    let acknowledged = lab.write(new_bridge("red")).await.unwrap().index;
    lab.kill(1).await;
    let store = lab.open_store(1);
    assert!(store.committed().unwrap().unwrap().index < acknowledged, "the commit index is lost");
    lab.disks[&1].set_full(true);

    lab.start_node_on(store, 1, None).await;

    lab.wait_until("its vote fails", |lab| lab.nodes[&1].status().stopped).await;
    assert_eq!(lab.nodes[&1].state().revision.0, acknowledged);
    assert!(has_bridge(&lab.nodes[&1], "red"));

    lab.kill(1).await;
    lab.disks[&1].set_full(false);
    lab.start_node(1, None).await;
    lab.write(new_bridge("blue")).await.unwrap();
    assert!(has_bridge(&lab.nodes[&1], "red"));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn voter_count_grows_from_one_to_three_skipping_two() {
    let mut lab = Lab::new().await;
    let second = lab.join(MemberRole::Gateway).await;
    lab.wait_until_converged().await;
    for _ in 0..100 {
        let voters = lab.nodes[&1].status().voters;
        assert_eq!(voters.len(), 1, "two voters are worse than one");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let third = lab.join(MemberRole::Witness).await;
    lab.wait_until("there are three voters", |lab| {
        let count = lab.nodes[&1].status().voters.len();
        assert_ne!(count, 2, "two voters are worse than one");
        (count == 3).then_some(())
    })
    .await;
    lab.wait_for_voters([1, second, third]).await;
    let host = lab.join(MemberRole::Host).await;
    lab.wait_until("the host follows", |lab| has_member(lab, host)).await;
    lab.wait_for_voters([1, second, third]).await;
    lab.stop().await;
}

fn has_member(lab: &Lab, id: u64) -> Option<()> {
    lab.nodes[&id].state().members.get(NodeId(id)).map(|_| ())
}

#[tokio::test(start_paused = true)]
async fn follower_applies_forwarded_change_before_responding() {
    let (lab, ids) = Lab::of_three().await;
    let leader = lab.leader().await;
    for id in ids.into_iter().filter(|id| *id != leader) {
        let name = format!("by-{id}");
        let proposed = lab.nodes[&id].propose(new_bridge(&name), author(), None).await.unwrap();
        assert_eq!(proposed.leader, NodeId(leader));
        assert!(has_bridge(&lab.nodes[&id], &name), "read-your-writes at member {id}");
        let again = lab.nodes[&id].propose(new_bridge(&name), author(), None).await;
        assert_eq!(again.unwrap_err().reason, ErrorReason::ResourceExists);
    }
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn dead_leader_is_replaced_quickly_without_data_loss() {
    let (mut lab, ids) = Lab::of_three().await;
    let old = lab.leader().await;
    lab.write(new_bridge("before")).await.unwrap();
    let died = Instant::now();
    lab.kill(old).await;
    let new = lab.wait_for_new_leader(old).await;
    assert!(died.elapsed() < Duration::from_secs(2), "{:?}", died.elapsed());
    lab.nodes[&new].propose(new_bridge("after"), author(), None).await.unwrap();
    lab.start_node(old, None).await;
    lab.wait_until_converged().await;
    for id in ids {
        assert!(has_bridge(&lab.nodes[&id], "before") && has_bridge(&lab.nodes[&id], "after"));
    }
    let (_, hashes) = lab.nodes[&new].hashes().await.unwrap();
    let all: std::collections::BTreeSet<_> =
        hashes.values().map(|hash| hash.clone().unwrap()).collect();
    assert_eq!((hashes.len(), all.len()), (3, 1));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn partitioned_member_rejoins_without_an_election() {
    let (lab, ids) = Lab::of_three().await;
    let leader = lab.leader().await;
    let away = ids.into_iter().find(|id| *id != leader).unwrap();
    let others = ids.into_iter().filter(|id| *id != away);
    let term = lab.nodes[&leader].status().term;
    lab.net.isolate(away, others);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(lab.net.count(away, "pre-vote") > 10, "it wants to be elected");
    assert_eq!(lab.nodes[&away].status().leader, None);
    assert!(lab.nodes[&away].status().leaderless.unwrap() > Duration::from_secs(10));
    lab.net.heal();
    lab.wait_until("it follows again", |lab| lab.nodes[&away].status().leader).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    for id in ids {
        let status = lab.nodes[&id].status();
        assert_eq!((status.leader, status.term), (Some(NodeId(leader)), term));
    }
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn follower_missing_heartbeats_does_not_depose_leader() {
    let (lab, ids) = Lab::of_three().await;
    let leader = lab.leader().await;
    let deaf = ids.into_iter().find(|id| *id != leader).unwrap();
    let term = lab.nodes[&leader].status().term;
    lab.net.cut(leader, deaf);
    tokio::time::sleep(Duration::from_secs(10)).await;
    lab.net.heal();
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(lab.nodes[&leader].status().term, term);
    assert_eq!(lab.leader().await, leader);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leader_that_cannot_receive_is_replaced() {
    let (lab, ids) = Lab::of_three().await;
    let old = lab.leader().await;
    for id in ids.into_iter().filter(|id| *id != old) {
        lab.net.cut(id, old);
    }
    let new = lab.wait_for_new_leader(old).await;
    lab.nodes[&new].propose(new_bridge("red"), author(), None).await.unwrap();
    lab.net.heal();
    lab.wait_until_converged().await;
    assert!(has_bridge(&lab.nodes[&old], "red"));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leader_without_quorum_rejects_writes_and_reads() {
    let (lab, ids) = Lab::of_three().await;
    let old = lab.leader().await;
    lab.net.isolate(old, ids.into_iter().filter(|id| *id != old));
    let new = lab.wait_for_new_leader(old).await;
    lab.nodes[&new].propose(new_bridge("red"), author(), None).await.unwrap();

    lab.wait_until("it doubts", |lab| lab.nodes[&old].status().leaderless).await;
    let refused = lab.nodes[&old].propose(new_bridge("blue"), author(), None).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::NoLeader);
    let refused = lab.nodes[&old].read().await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::NoLeader);

    lab.net.heal();
    lab.wait_until_converged().await;
    let state = lab.nodes[&old].read().await.unwrap();
    assert!(has_bridge(&lab.nodes[&old], "red") && !has_bridge(&lab.nodes[&old], "blue"));
    assert_eq!(state.revision, lab.nodes[&new].state().revision);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn change_without_request_id_is_not_retried() {
    let (lab, ids) = Lab::of_three().await;
    let leader = lab.leader().await;
    let follower = ids.into_iter().find(|id| *id != leader).unwrap();
    lab.net.cut(leader, follower);
    let outcome = lab.nodes[&follower].propose(new_bridge("red"), author(), None).await;
    assert_eq!(outcome.unwrap_err().reason, ErrorReason::OutcomeUnknown);
    lab.net.heal();
    // A retry would have been refused as a duplicate, and that refusal returned instead.
    lab.wait_until("it arrived once", |lab| has_bridge(&lab.nodes[&follower], "red").then_some(()))
        .await;
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn change_with_request_id_applies_once_across_leader_loss() {
    let (mut lab, ids) = Lab::of_three().await;
    let leader = lab.leader().await;
    let follower = ids.into_iter().find(|id| *id != leader).unwrap();
    // The leader applies the change, but its response is lost, and then it dies.
    lab.net.cut(leader, follower);
    let node = lab.nodes[&follower].clone();
    let proposal = tokio::spawn(async move {
        node.propose(new_bridge("red"), author(), Some(request("abc"))).await
    });
    let other = ids.into_iter().find(|id| *id != leader && *id != follower).unwrap();
    lab.wait_until("it is made", |lab| has_bridge(&lab.nodes[&other], "red").then_some(())).await;
    let revision = lab.nodes[&other].state().revision;
    lab.kill(leader).await;
    lab.net.heal();
    let proposed = proposal.await.unwrap().unwrap();
    assert_ne!(proposed.leader, NodeId(leader));
    assert_eq!(lab.nodes[&follower].state().revision, revision, "it was made once");
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn leadership_transfer_loses_no_change() {
    let (lab, ids) = Lab::of_three().await;
    let old = lab.leader().await;
    let to = ids.into_iter().find(|id| *id != old).unwrap();
    let follower = ids.into_iter().find(|id| *id != old && *id != to).unwrap();
    let node = lab.nodes[&follower].clone();
    let writing = tokio::spawn(async move {
        for number in 0..60 {
            let name = format!("b{number}");
            let id = Some(RequestId { id: name.clone(), digest: 1 });
            node.propose(new_bridge(&name), author(), id).await.unwrap();
        }
    });
    tokio::time::sleep(Duration::from_millis(20)).await;
    let begin = Instant::now();
    let leader = lab.nodes[&follower].transfer(Some(NodeId(to))).await.unwrap();
    assert!(begin.elapsed() < Duration::from_secs(2), "{:?}", begin.elapsed());
    assert_eq!(leader, NodeId(to));
    writing.await.unwrap();
    lab.wait_until_converged().await;
    for id in ids {
        for number in 0..60 {
            assert!(has_bridge(&lab.nodes[&id], &format!("b{number}")), "{number} at {id}");
        }
    }
    let refused = lab.nodes[&follower].transfer(Some(NodeId(999))).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::NotAVoter);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn transfer_is_retried_when_another_voter_wins() {
    let (lab, ids) = Lab::of_three().await;
    let old = lab.leader().await;
    let to = ids.into_iter().find(|id| *id != old).unwrap();
    *lab.net.unelectable.lock() = Some(to);
    let node = lab.nodes[&old].clone();
    let transfer = tokio::spawn(async move { node.transfer(Some(NodeId(to))).await });
    let third = ids.into_iter().find(|id| *id != old && *id != to).unwrap();
    lab.wait_until("another one leads", |lab| {
        leads(&lab.nodes[&third].status(), third).then_some(())
    })
    .await;
    *lab.net.unelectable.lock() = None;
    assert_eq!(transfer.await.unwrap(), Ok(NodeId(to)));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn lagging_member_receives_a_snapshot() {
    let timing = Timing { snapshot_after: 20, ..Timing::default() };
    let mut lab = Lab::with(timing).await;
    for number in 0..100 {
        lab.write(new_bridge(&format!("b{number}"))).await.unwrap();
    }
    lab.wait_until("the log was cut", |lab| {
        (lab.nodes[&1].status().first_index > 20).then_some(())
    })
    .await;
    let second = lab.join(MemberRole::Gateway).await;
    lab.wait_until_converged().await;
    assert!(lab.net.count(1, "snapshot") > 0);
    for number in 0..100 {
        assert!(has_bridge(&lab.nodes[&second], &format!("b{number}")));
    }
    assert_eq!(lab.nodes[&second].state(), lab.nodes[&1].state());
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn removed_leader_transfers_leadership_and_causes_no_election() {
    let (mut lab, ids) = Lab::of_three().await;
    let old = lab.leader().await;
    lab.write(Action::Expel(NodeId(old))).await.unwrap();
    let new = lab.wait_for_new_leader(old).await;
    lab.wait_until("it is out", |lab| {
        let voters = lab.nodes[&new].status().voters;
        (voters.len() == 1 && !voters.contains(&NodeId(old))).then_some(())
    })
    .await;
    let term = lab.nodes[&new].status().term;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(lab.nodes[&new].status().term, term, "it does not disturb");
    lab.kill(old).await;
    let fourth = lab.join(MemberRole::Gateway).await;
    let left = ids.into_iter().filter(|id| *id != old).chain([fourth]);
    lab.wait_for_voters(left).await;
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn new_leader_rolls_back_unconfirmed_change() {
    let (mut lab, _) = Lab::of_three().await;
    let Action::Change(mut change) = new_bridge("red") else { panic!() };
    change.confirm_timeout = Some(Duration::from_secs(30));
    lab.write(Action::Change(change)).await.unwrap();
    let old = lab.leader().await;
    lab.kill(old).await;
    let new = lab.wait_for_new_leader(old).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(has_bridge(&lab.nodes[&new], "red"), "its time is not over");
    lab.wait_until("it is undone", |lab| (!has_bridge(&lab.nodes[&new], "red")).then_some(()))
        .await;
    assert_eq!(lab.nodes[&new].state().pending_confirm, None);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn unconfirmed_change_expires_after_leader_clock_was_ahead() {
    let lab = Lab::new().await;
    lab.ahead.store(365 * 24 * 60 * 60 * 1000, Ordering::Relaxed);
    lab.write(new_bridge("blue")).await.unwrap();
    lab.ahead.store(0, Ordering::Relaxed);
    let Action::Change(mut change) = new_bridge("red") else { panic!() };
    change.confirm_timeout = Some(Duration::from_secs(30));
    lab.write(Action::Change(change)).await.unwrap();
    tokio::time::sleep(Duration::from_secs(25)).await;
    assert!(has_bridge(&lab.nodes[&1], "red"), "its time is not over");
    lab.wait_until("it is undone", |lab| (!has_bridge(&lab.nodes[&1], "red")).then_some(())).await;
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn wall_clock_step_does_not_move_confirmation_deadline() {
    const YEAR_MS: u64 = 365 * 24 * 60 * 60 * 1000;
    for (before, after) in [(0, YEAR_MS), (YEAR_MS, 0)] {
        let lab = Lab::new().await;
        lab.ahead.store(before, Ordering::Relaxed);
        let Action::Change(mut change) = new_bridge("red") else { panic!() };
        change.confirm_timeout = Some(Duration::from_secs(30));
        lab.write(Action::Change(change)).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;

        lab.ahead.store(after, Ordering::Relaxed);

        tokio::time::sleep(Duration::from_secs(28)).await;
        assert!(has_bridge(&lab.nodes[&1], "red"));
        assert!(lab.nodes[&1].status().confirm_time_left.unwrap() <= Duration::from_secs(1));
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(!has_bridge(&lab.nodes[&1], "red"));
        lab.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn host_cannot_lead_or_remove_members() {
    let mut lab = Lab::new().await;
    let host = lab.join(MemberRole::Host).await;
    lab.wait_until("the host follows", |lab| has_member(lab, host)).await;
    lab.wait_until_converged().await;
    let before = lab.nodes[&1].status();

    let vote = Some(Vote { term: before.term + 5, node: host, committed: true });
    let leads = AppendRequest { vote, ..AppendRequest::default() };
    let error = match lab.send_request(1, host, Message::Append(leads)).await {
        Some(Response::Error(error)) => error,
        other => panic!("{other:?}"),
    };
    assert_eq!(error.reason(), peer_error::Reason::WrongSender);
    assert_eq!(lab.nodes[&1].status().term, before.term);

    let refused = lab.nodes[&host].propose(Action::Expel(NodeId(1)), author(), None).await;
    assert_eq!(refused.unwrap_err().reason, ErrorReason::RoleInsufficient);
    lab.nodes[&host].propose(new_bridge("red"), author(), None).await.unwrap();
    lab.stop().await;
}

impl Lab {
    /// Sends a request to member `to` on behalf of member `from`.
    async fn send_request(&self, to: u64, from: u64, message: Message) -> Option<Response> {
        let cluster_id = CLUSTER.0.to_vec().into();
        let request = PeerRequest { cluster_id, from, to, message: Some(message) };
        self.nodes[&to].handler().handle(request).await.message
    }

    /// Waits until a member other than `old` leads.
    async fn wait_for_new_leader(&self, old: u64) -> u64 {
        self.wait_until("another one leads", |lab| {
            let others = lab.nodes.iter().filter(|(id, _)| **id != old);
            let mut leading = others.filter(|(id, node)| leads(&node.status(), **id));
            leading.next().map(|(id, _)| *id)
        })
        .await
    }
}
