//! What hosts tell each other without asking anyone: how they are, and which stations they have learned.
//! To each other member at least once a second, and at once when stations are due or somebody has lost the
//! right to forward.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{LogVersion, Member, MemberRole, NodeId};
use bridge_model::types::Revision;
use cluster_mac_sync::Receipt;
use cluster_raft::store::Identity;
use cluster_raft::transport::{CallError, Callee, Lane, Transport};
use failover::member::Failed;
use proto::cluster::{self, peer_error, peer_request, peer_response};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use crate::host::state::{Shared, others};
use crate::host::{Report, SILENCE};

/// The longest silence.
const INTERVAL: Duration = Duration::from_secs(1);

/// How long a member may take to answer.
const LIMIT: Duration = Duration::from_secs(3);

/// Not more often than this to a member that does not answer.
const PAUSE: Duration = Duration::from_millis(250);

/// How often it is looked who is silent.
const SILENCE_LOOK: Duration = Duration::from_millis(500);

/// How often a member that was removed asks whether it still is.
const REMOVED_INTERVAL: Duration = Duration::from_secs(10);

/// Keeps one task for each other member, for as long as this node runs.
pub(crate) async fn run(shared: Arc<Shared>, me: Identity, transport: Arc<dyn Transport>) {
    let Ok(node) = shared.node() else { return };
    let mut states = node.follow();
    drop(node);
    let mut tasks = JoinSet::new();
    tasks.spawn(mind_silence(shared.clone()));
    let mut running: BTreeMap<NodeId, (Member, AbortHandle)> = BTreeMap::new();
    loop {
        let state = states.borrow_and_update().clone();
        running.retain(|id, (member, task)| {
            let same = state.members.get(*id).is_some_and(|now| same_peer(now, member));
            if !same {
                task.abort();
            }
            same
        });
        for member in others(&state, me.node) {
            if member.address.is_empty() || running.contains_key(&member.id) {
                continue;
            }
            let speaker = Speaker {
                shared: shared.clone(),
                me,
                to: Callee { node: member.id, address: member.address.clone(), lane: Lane::Bulk },
                with_macs: member.role != MemberRole::Witness,
                transport: transport.clone(),
            };
            running.insert(member.id, (member.clone(), tasks.spawn(speaker.run())));
        }
        // Tasks that were aborted are collected here.
        while tasks.try_join_next().is_some() {}
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Looks who is silent. A host that stood still itself, and heard nobody for that reason, begins to
/// listen anew.
async fn mind_silence(shared: Arc<Shared>) {
    let mut listens_since = Instant::now();
    loop {
        let before = Instant::now();
        tokio::time::sleep(SILENCE_LOOK).await;
        if before.elapsed() >= SILENCE_LOOK + INTERVAL {
            listens_since = Instant::now();
        }
        shared.mind_silence(SILENCE, listens_since.elapsed());
    }
}

fn same_peer(a: &Member, b: &Member) -> bool {
    a.address == b.address && a.role == b.role
}

/// Speaks to one member.
struct Speaker {
    shared: Arc<Shared>,
    me: Identity,
    to: Callee,
    /// Who forwards nothing needs no stations.
    with_macs: bool,
    transport: Arc<dyn Transport>,
}

impl Speaker {
    async fn run(self) {
        let mut due = self.shared.macs_due.subscribe();
        let mut news = self.shared.news.subscribe();
        let mut next_report = Instant::now();
        loop {
            due.mark_unchanged();
            let macs = self.next_macs();
            let now = Instant::now();
            if macs.is_some() || now >= next_report {
                next_report = now + self.interval();
                if !self.say(macs).await {
                    tokio::time::sleep(PAUSE).await;
                }
                continue;
            }
            let wake = self.next_due().map_or(next_report, |due| next_report.min(due));
            tokio::select! {
                () = tokio::time::sleep_until(wake) => {}
                changed = news.changed() => {
                    if changed.is_err() { return; }
                    next_report = Instant::now();
                }
                changed = due.changed(), if self.with_macs => {
                    if changed.is_err() { return; }
                }
            }
        }
    }

    fn interval(&self) -> Duration {
        if self.shared.is_removed() { REMOVED_INTERVAL } else { INTERVAL }
    }

    fn next_macs(&self) -> Option<cluster::Macs> {
        if !self.with_macs || self.shared.is_removed() {
            return None;
        }
        let now = self.shared.now();
        self.shared.registry(|registry| registry.next(now, self.to.node))
    }

    /// When stations are due that are not now. A time that is over by now is not waited for again: what
    /// `next` did not give then comes with an event.
    fn next_due(&self) -> Option<Instant> {
        if !self.with_macs {
            return None;
        }
        let due = self.shared.registry(|registry| registry.due(self.to.node))?;
        let wait = due.checked_sub(self.shared.now())?;
        Some(Instant::now() + wait)
    }

    /// Returns whether there was an answer.
    async fn say(&self, macs: Option<cluster::Macs>) -> bool {
        let carries = macs.is_some();
        let report = Some(cluster::Report::from(self.shared.own_report()));
        let request = cluster::PeerRequest {
            cluster_id: self.me.cluster.0.to_vec().into(),
            from: self.me.node.0,
            to: self.to.node.0,
            message: Some(peer_request::Message::Gossip(cluster::GossipRequest { report, macs })),
        };
        let answer = self.transport.call(&self.to, request, LIMIT).await;
        let stranger =
            |error: &cluster::PeerError| error.reason() == peer_error::Reason::WrongSender;
        let answer = match answer {
            Ok(cluster::PeerResponse { message: Some(peer_response::Message::Gossip(answer)) }) => {
                self.shared.judged(self.to.node, false);
                Some(answer)
            }
            Ok(cluster::PeerResponse { message: Some(peer_response::Message::Error(error)) })
                if stranger(&error) =>
            {
                self.shared.judged(self.to.node, true);
                None
            }
            Ok(_) | Err(CallError::Unreachable { .. } | CallError::Refused { .. }) => None,
        };
        let Some(answer) = answer else {
            if carries {
                self.shared.registry(|registry| registry.failed(self.to.node));
            }
            return false;
        };
        if carries {
            let receipt = Receipt {
                incarnation: answer.incarnation,
                upto: answer.upto,
                resync: answer.resync,
            };
            self.shared.registry(|registry| registry.acknowledged(self.to.node, receipt));
        }
        if let Some(report) = answer.report {
            self.shared.hear(self.to.node, Report::from(report));
        }
        true
    }
}

/// Takes in what a member said, and answers.
pub(crate) fn receive(
    shared: &Shared,
    from: NodeId,
    gossip: cluster::GossipRequest,
) -> cluster::GossipResponse {
    if let Some(report) = gossip.report {
        shared.hear(from, Report::from(report));
    }
    let mut receipt = Receipt::default();
    if let Some(macs) = &gossip.macs {
        let now = shared.now();
        let applied = shared.status().applied_index;
        receipt = shared.with_macs(|registry| {
            registry.set_applied(applied);
            registry.receive(now, from, macs)
        });
        shared.mac_effects.send_modify(|count| *count += 1);
    }
    cluster::GossipResponse {
        report: Some(cluster::Report::from(shared.own_report())),
        incarnation: receipt.incarnation,
        upto: receipt.upto,
        resync: receipt.resync,
    }
}

impl From<Report> for cluster::Report {
    fn from(report: Report) -> Self {
        let (refused, refusal) = report.refused.unwrap_or_default();
        Self {
            version: report.version,
            log_version: report.log_version.get(),
            programmed: report.programmed.0,
            refused: refused.0,
            refusal,
            applied: report.applied,
            epoch: report.failed.0.0,
            fallen: report.failed.1.members.iter().map(|member| member.0).collect(),
            lost_trunks: report.failed.1.trunks.iter().map(lost_to_wire).collect(),
            forwarded_vlans: report.forwarded,
            takeovers: report.takeovers,
            findings: report.findings.map(|worst| cluster::Findings { worst }),
            has_lost_tunnels: report.has_lost_tunnels,
        }
    }
}

fn lost_to_wire((member, segment): &(NodeId, u16)) -> cluster::LostTrunk {
    cluster::LostTrunk { member: member.0, segment: (*segment).into() }
}

impl From<cluster::Report> for Report {
    fn from(report: cluster::Report) -> Self {
        let refused = (report.refused != 0).then_some((Revision(report.refused), report.refusal));
        let place =
            |lost: &cluster::LostTrunk| Some((NodeId(lost.member), lost.segment.try_into().ok()?));
        let failed = Failed {
            members: report.fallen.into_iter().map(NodeId).collect(),
            trunks: report.lost_trunks.iter().filter_map(place).collect(),
        };
        Self {
            version: report.version,
            log_version: LogVersion::from_wire(report.log_version),
            programmed: Revision(report.programmed),
            refused,
            applied: report.applied,
            failed: (Generation(report.epoch), failed),
            forwarded: report.forwarded_vlans,
            takeovers: report.takeovers,
            findings: report.findings.map(|findings| findings.worst),
            has_lost_tunnels: report.has_lost_tunnels,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_survives_the_journey() {
        let report = Report {
            version: "1.2".into(),
            log_version: LogVersion::V2,
            programmed: Revision(7),
            refused: Some((Revision(8), "no such interface".into())),
            applied: 9,
            failed: (
                Generation(3),
                Failed {
                    members: [NodeId(4), NodeId(5)].into(),
                    trunks: [(NodeId(4), 0), (NodeId(7), 2)].into(),
                },
            ),
            forwarded: Some(0),
            takeovers: vec![proto::v1::Takeover { from: "gw-b".into(), ..Default::default() }],
            findings: Some(vec![proto::v1::Condition::default()]),
            has_lost_tunnels: true,
        };

        assert_eq!(Report::from(cluster::Report::from(report.clone())), report);
        assert_eq!(Report::from(cluster::Report::from(Report::default())), Report::default());
    }
}
