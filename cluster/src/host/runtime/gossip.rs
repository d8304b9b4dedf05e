//! Makes and answers the calls that [`Gossip`](crate::host::gossip::Gossip) decides on.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Member, NodeId, WallTime};
use cluster_mac_sync::Receipt;
use cluster_raft::store::Identity;
use cluster_raft::transport::{Callee, Lane, Transport};
use proto::cluster::{self, peer_error, peer_request, peer_response};
use tokio::task::{AbortHandle, JoinSet};

use crate::host::gossip::{Next, REVIEW};
use crate::host::state::Shared;

/// Timeout of a gossip call.
const CALL_TIMEOUT: Duration = Duration::from_secs(3);

/// Interval at which a removed member checks whether the others still refuse it.
const REMOVED_INTERVAL: Duration = Duration::from_secs(10);

/// Runs one task per contact, for as long as the host keeps this member identity.
pub(crate) async fn run(shared: Arc<Shared>, me: Identity, transport: Arc<dyn Transport>) {
    let mut contacts = shared.contacts.subscribe();
    let mut tasks = JoinSet::new();
    tasks.spawn(review(shared.clone()));
    let mut running: HashMap<Callee, AbortHandle> = HashMap::new();
    loop {
        let wanted: HashSet<_> = shared.gossip.lock().contacts().filter_map(callee).collect();
        running.extract_if(|to, _| !wanted.contains(to)).for_each(|(to, task)| {
            task.abort();
            transport.release(&to);
        });
        for to in wanted {
            running.entry(to.clone()).or_insert_with(|| {
                let (shared, transport) = (shared.clone(), transport.clone());
                tasks.spawn(ContactTask { shared, me, to, transport }.run())
            });
        }
        // Reap aborted tasks.
        while tasks.try_join_next().is_some() {}
        if contacts.changed().await.is_err() {
            return;
        }
    }
}

fn callee(member: &Member) -> Option<Callee> {
    let address = member.address.clone();
    (!address.is_empty()).then_some(Callee { node: member.id, address, lane: Lane::Bulk })
}

async fn review(shared: Arc<Shared>) {
    loop {
        tokio::time::sleep(REVIEW).await;
        shared.with_gossip(|gossip, macs| gossip.review(shared.now(), macs));
    }
}

/// The task that gossips with one member.
struct ContactTask {
    shared: Arc<Shared>,
    me: Identity,
    to: Callee,
    transport: Arc<dyn Transport>,
}

impl ContactTask {
    async fn run(self) {
        let (shared, to) = (&self.shared, self.to.node);
        let mut due = shared.calls_due.subscribe();
        loop {
            due.mark_unchanged();
            match shared.with_gossip(|gossip, macs| gossip.next(shared.now(), to, macs)) {
                Next::Call(message) => {
                    let receipt = self.call(message).await;
                    shared.with_gossip(|gossip, macs| {
                        gossip.finish_call(shared.now(), to, receipt, macs);
                    });
                    if receipt.is_none() && shared.is_removed() {
                        self.wait_while_removed().await;
                    }
                }
                Next::Wait(until) => {
                    // A timeout and a notification both mean: check again.
                    let _ = tokio::time::timeout(until.saturating_sub(shared.now()), due.changed())
                        .await;
                }
            }
        }
    }

    /// Waits while this member considers itself removed from the cluster, for at most `REMOVED_INTERVAL`.
    async fn wait_while_removed(&self) {
        let until = self.shared.now() + REMOVED_INTERVAL;
        while self.shared.is_removed() && self.shared.now() < until {
            tokio::time::sleep(REVIEW).await;
        }
    }

    /// Sends one gossip request. Returns `None` if it was refused or not answered.
    async fn call(&self, macs: Option<cluster::Macs>) -> Option<Receipt> {
        let (shared, to) = (&self.shared, self.to.node);
        let wants_roster = shared.gossip.lock().wants_summary(shared.now(), to);
        let gossip =
            cluster::GossipRequest { report: Some(shared.own_report().into()), macs, wants_roster };
        let request = cluster::PeerRequest {
            cluster_id: self.me.cluster.0.to_vec().into(),
            from: self.me.node.0,
            to: to.0,
            message: Some(peer_request::Message::Gossip(gossip)),
        };
        let called = shared.now();
        match self.transport.call(&self.to, request, CALL_TIMEOUT).await.ok()?.message? {
            peer_response::Message::Gossip(answer) => {
                let cluster::GossipResponse { report, incarnation, upto, resync, roster, wall_ms } =
                    answer;
                if let Some((member, wall)) = shared.state().members.get(to).zip(wall_ms) {
                    shared.time.record(member, WallTime(wall), called);
                }
                shared.record_refusal(to, false);
                if let Some(report) = report {
                    shared.record_report(to, report.into(), roster);
                }
                Some(Receipt { incarnation, upto, resync })
            }
            peer_response::Message::Error(error)
                if error.reason() == peer_error::Reason::WrongSender =>
            {
                shared.record_refusal(to, true);
                None
            }
            _ => None,
        }
    }
}

impl Drop for ContactTask {
    /// Reports the call as failed, or the MAC registry would wait indefinitely for an aborted call.
    fn drop(&mut self) {
        self.shared.with_macs(|macs| macs.failed(self.to.node));
    }
}

/// Processes a gossip request from a member and builds the response.
pub(crate) fn receive(
    shared: &Shared,
    from: NodeId,
    gossip: cluster::GossipRequest,
) -> cluster::GossipResponse {
    if let Some(report) = gossip.report {
        shared.record_report(from, report.into(), None);
    }
    let receipt = gossip.macs.map(|macs| {
        let applied = shared.applied_index().unwrap_or_default();
        shared.with_macs(|registry| {
            registry.set_applied(applied);
            registry.receive(shared.now(), from, &macs)
        })
    });
    let Receipt { incarnation, upto, resync } = receipt.unwrap_or_default();
    let roster =
        gossip.wants_roster.then(|| shared.gossip.lock().host_summary(shared.now())).flatten();
    let report = Some(shared.own_report().into());
    let wall_ms = Some(shared.time.own().wall.0);
    cluster::GossipResponse { report, incarnation, upto, resync, roster, wall_ms }
}
