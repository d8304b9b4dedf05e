//! Tests of clusters with members of different releases.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{
    Action, Answer, Change, Edit, LogVersion, MemberRole, NodeId, Object, Presence,
};
use bridge_model::topology::Failover;
use proto::cluster::peer_request::Message;
use proto::cluster::{PeerError, PeerRequest, PeerResponse, entry, peer_error, peer_response};
use proto::failure::Failure;
use proto::v1::ErrorReason;

use super::net::{Lab, author, new_bridge};
use crate::transport::Handler;

/// Emulates release 0.1.0 where it differs from this one. `./scripts/soak upgrade` tests the real
/// release.
#[derive(Debug)]
struct OldRelease(Arc<dyn Handler>);

#[tonic::async_trait]
impl Handler for OldRelease {
    async fn handle(&self, request: PeerRequest) -> PeerResponse {
        let is_unreadable = match &request.message {
            Some(Message::Version(_)) => true,
            Some(Message::Propose(propose)) => propose.command.as_ref().unwrap().version > 1,
            Some(Message::Append(append)) => append.entries.iter().any(|entry| {
                matches!(&entry.payload, Some(entry::Payload::Command(it)) if it.version > 1)
            }),
            _ => false,
        };
        if !is_unreadable {
            return self.0.handle(request).await;
        }
        let reason = peer_error::Reason::Malformed.into();
        let error = PeerError { reason, ..PeerError::default() };
        PeerResponse { message: Some(peer_response::Message::Error(error)) }
    }
}

impl Lab {
    fn downgrade(&self, id: u64) {
        self.net.attach(id, Arc::new(OldRelease(self.nodes[&id].handler())));
    }

    fn upgrade(&self, id: u64) {
        self.net.attach(id, self.nodes[&id].handler());
    }

    fn name(&self, id: u64) -> String {
        let state = self.nodes.values().next().unwrap().state();
        state.members.get(NodeId(id)).unwrap().name.to_string()
    }

    async fn assert_log_version(&self, expected: LogVersion) {
        self.wait_until_converged().await;
        for node in self.nodes.values() {
            assert_eq!(node.state().log_version, expected);
        }
    }
}

fn put(timers: Failover, presence: Presence) -> Action {
    let edits = vec![Edit::Put(Object::Failover(timers), presence)];
    Action::Change(Change { edits, ..Change::default() })
}

fn slow(multiplier: u64) -> Failover {
    Failover::new(Duration::from_millis(100), multiplier).unwrap()
}

/// A change that needs log version 2.
fn feature() -> Action {
    put(slow(10), Presence::Any)
}

#[track_caller]
fn assert_upgrade_required(failure: &Failure, remedy: &str) {
    assert_eq!(failure.reason, ErrorReason::UpgradeRequired, "{failure}");
    assert!(failure.message.contains(&format!("nothing was changed: {remedy}")), "{failure}");
}

#[tokio::test(start_paused = true)]
async fn single_member_raises_log_version_and_keeps_it_across_restart() {
    let mut lab = Lab::new().await;
    lab.write(new_bridge("red")).await.unwrap();
    lab.assert_log_version(LogVersion::V1).await;
    lab.write(feature()).await.unwrap();
    lab.write(put(Failover::DEFAULT, Presence::Any)).await.unwrap();
    lab.kill(1).await;
    lab.start_node(1, None).await;
    assert_eq!(lab.nodes[&1].read().await.unwrap().log_version, LogVersion::V2);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn new_feature_requires_upgrade_of_voters_and_learners() {
    let (mut lab, [_, second, _]) = Lab::of_three().await;
    let host = lab.join(MemberRole::Host).await;
    lab.wait_until_converged().await;
    lab.downgrade(second);
    lab.downgrade(host);
    let both = format!("upgrade {}, {}, then", lab.name(second), lab.name(host));
    assert_upgrade_required(&lab.write(feature()).await.unwrap_err(), &both);
    lab.upgrade(second);
    let one = format!("upgrade {}, then", lab.name(host));
    assert_upgrade_required(&lab.write(feature()).await.unwrap_err(), &one);
    lab.write(new_bridge("red")).await.unwrap();
    lab.assert_log_version(LogVersion::V1).await;

    lab.upgrade(host);
    lab.nodes[&host].propose(feature(), author(), None).await.unwrap();
    lab.assert_log_version(LogVersion::V2).await;
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn follower_names_outdated_leader_in_error() {
    let (lab, ids) = Lab::of_three().await;
    let leader = lab.leader().await;
    lab.downgrade(leader);
    let follower = ids.into_iter().find(|id| *id != leader).unwrap();
    let refused = lab.nodes[&follower].propose(feature(), author(), None).await.unwrap_err();
    assert_upgrade_required(&refused, &format!("upgrade {}, then", lab.name(leader)));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn down_member_blocks_new_feature_only_until_log_version_is_raised() {
    let (mut lab, [_, _, third]) = Lab::of_three().await;
    lab.write(Action::Begin(NodeId(third))).await.unwrap();
    lab.kill(third).await;
    let remedy = format!("start or remove {} (", lab.name(third));
    assert_upgrade_required(&lab.write(feature()).await.unwrap_err(), &remedy);
    lab.start_node(third, None).await;
    lab.write(feature()).await.unwrap();
    lab.kill(third).await;
    lab.write(put(slow(20), Presence::Any)).await.unwrap();
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn refused_or_no_op_change_keeps_log_version() {
    let lab = Lab::new().await;
    let refused = lab.write(put(slow(10), Presence::Present)).await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::ResourceNotFound);
    let defaults = lab.write(put(Failover::DEFAULT, Presence::Any)).await.unwrap();
    assert_matches!(defaults.answer, Answer::Unchanged(_));
    lab.assert_log_version(LogVersion::V1).await;
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn setting_default_timers_in_a_larger_change_does_not_raise_log_version() {
    let lab = Lab::new().await;
    let Action::Change(mut change) = new_bridge("red") else { panic!("it is a change") };
    change.edits.push(Edit::Put(Object::Failover(Failover::DEFAULT), Presence::Any));
    let written = lab.write(Action::Change(change)).await.unwrap();
    assert_matches!(written.answer, Answer::Changed(_));
    lab.assert_log_version(LogVersion::V1).await;
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn version_check_uses_join_request_of_admitted_host_that_has_not_started() {
    let mut lab = Lab::new().await;
    let old = lab.admit(MemberRole::Host, LogVersion::V1).await.unwrap();
    lab.admit(MemberRole::Host, LogVersion::V2).await.unwrap();
    let remedy = format!("start or remove {} (", lab.name(old));
    assert_upgrade_required(&lab.write(feature()).await.unwrap_err(), &remedy);
    lab.write(Action::Expel(NodeId(old))).await.unwrap();
    lab.write(feature()).await.unwrap();
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn old_release_cannot_join_during_or_after_version_raise() {
    let mut lab = Lab::new().await;
    // The leader waits for this member's version, while the old host tries to join.
    lab.admit(MemberRole::Host, LogVersion::V2).await.unwrap();
    let leader = lab.nodes[&1].clone();
    let raising = tokio::spawn(async move { leader.propose(feature(), author(), None).await });
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert!(!raising.is_finished());
    for _ in 0..2 {
        let refused = lab.admit(MemberRole::Host, LogVersion::V1).await.unwrap_err();
        assert_eq!(refused.reason, ErrorReason::NotInThisRelease);
        assert!(refused.message.contains("uses log version 2"), "{refused}");
    }
    raising.await.unwrap().unwrap();
    let state = lab.nodes[&1].state();
    assert_eq!((state.members.iter().count(), state.tokens.iter().count()), (2, 2));
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_carries_log_version() {
    let mut lab = Lab::with(super::Timing { snapshot_after: 20, ..Default::default() }).await;
    lab.write(feature()).await.unwrap();
    for number in 0..60 {
        lab.write(new_bridge(&format!("b{number}"))).await.unwrap();
    }
    lab.wait_until("the log was cut", |lab| {
        (lab.nodes[&1].status().first_index > 20).then_some(())
    })
    .await;
    lab.join(MemberRole::Host).await;
    lab.assert_log_version(LogVersion::V2).await;
    lab.stop().await;
}

/// A site in which two hosts share this many LAGs.
fn shared_lags(count: usize) -> Action {
    let lag = |n| {
        format!(
            "{{name: l{n}, members: [{{host: a, interface: p{n}}}, {{host: b, interface: p{n}}}]}}"
        )
    };
    let lags = (0..count).map(lag).collect::<Vec<_>>().join(",");
    let text = format!("{{hosts: [{{name: a}}, {{name: b}}], lags: [{lags}]}}");
    let site = bridge_model::site::parse("site", &text).unwrap();
    Action::Change(Change { edits: vec![Edit::Replace(Box::new(site))], ..Change::default() })
}

#[tokio::test(start_paused = true)]
async fn site_exceeding_old_heartbeat_format_requires_upgrade() {
    let (lab, [_, second, _]) = Lab::of_three().await;
    lab.wait_until_converged().await;
    lab.downgrade(second);
    lab.write(shared_lags(9)).await.unwrap();

    let failure = lab.write(shared_lags(10)).await.unwrap_err();
    assert_upgrade_required(&failure, &format!("upgrade {}, then", lab.name(second)));
    assert!(failure.message.starts_with("hosts/a would have 10 LAGs"), "{failure}");

    lab.upgrade(second);
    lab.write(shared_lags(10)).await.unwrap();
    lab.wait_until_converged().await;
    assert_eq!(lab.nodes[&second].state().topology.lags.len(), 10);
    lab.stop().await;
}
