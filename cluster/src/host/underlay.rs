//! Gives the heartbeat thread the gateways that it can reach over the underlay, and sends and receives failure notices.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{LogVersion, Member, MemberRole, NodeId, Replicated};
use failover::member::{Failed, Overview};
use failover::paths::notice::{Notices, Notifier, Secret};
use failover::paths::underlay_address;

use super::state::Shared;
use crate::leases::{Command, HeartbeatThread};

/// Interval at which the members' addresses and releases are rechecked.
const REVIEW: Duration = Duration::from_millis(250);

pub(super) struct Underlay {
    shared: Arc<Shared>,
    heartbeat_thread: HeartbeatThread,
    me: NodeId,
    next_review: Duration,
    /// The gateway addresses last sent to the heartbeat thread.
    gateways: Option<BTreeMap<NodeId, IpAddr>>,
    hosts: Vec<IpAddr>,
    notifier: Notifier,
    notices: Notices,
}

impl Underlay {
    pub(super) fn new(shared: Arc<Shared>, heartbeat_thread: HeartbeatThread, me: NodeId) -> Self {
        // Start the sequence numbers at the process uptime. The notice secret outlives a restart of the Raft node, so
        // they must keep growing.
        let sequence = u64::try_from(shared.now().as_nanos()).unwrap_or_default();
        Self {
            shared,
            heartbeat_thread,
            me,
            next_review: Duration::ZERO,
            gateways: None,
            hosts: Vec::new(),
            notifier: Notifier::new(me, sequence),
            notices: Notices::default(),
        }
    }

    /// Reads the failure notices that have arrived, and periodically updates the members' underlay addresses from
    /// `state`.
    pub(super) fn follow(&mut self, state: &Replicated) {
        for notice in self.heartbeat_thread.take_notices() {
            let secret = |id| self.shared.report_of(state.members.get(id)?)?.report.notice_secret;
            self.notices.receive(&notice, secret);
        }
        let now = self.shared.now();
        if now < self.next_review {
            return;
        }
        self.next_review = now + REVIEW;
        if self.gateway(state).is_some() {
            self.shared.notice_secret.get_or_init(|| Secret(rand::random()));
        }
        self.hosts = self.addresses(state, MemberRole::Host).into_values().collect();
        let gateways = self.addresses(state, MemberRole::Gateway);
        if self.gateways.as_ref() != Some(&gateways) {
            self.gateways = Some(gateways.clone());
            self.heartbeat_thread.send(Command::UnderlayAddresses(gateways));
        }
    }

    /// This member, if it is a gateway.
    fn gateway<'a>(&self, state: &'a Replicated) -> Option<&'a Member> {
        state.members.get(self.me).filter(|me| me.role == MemberRole::Gateway)
    }

    /// Returns the underlay addresses of the members with `role` that this one sends to. Skips members on older
    /// releases, which would count these messages as drops. For a silent member, its last reported release is used.
    fn addresses(&self, state: &Replicated, role: MemberRole) -> BTreeMap<NodeId, IpAddr> {
        let me = self.gateway(state);
        let address = |member: &Member| {
            let address = underlay_address(&state.topology, me?, member)?;
            let version = self.shared.report_of(member)?.report.log_version;
            (version >= LogVersion::V3).then_some((member.id, address))
        };
        state.members.iter().filter(|member| member.role == role).filter_map(address).collect()
    }

    /// Sends the failure notices that are due to the compute hosts.
    pub(super) fn notify(&mut self, overview: &Overview) {
        let failed = (overview.committed, overview.failed.clone());
        let (notice, hosts) = self.notifier.poll(self.shared.now(), failed, &self.hosts);
        if let Some(secret) = self.shared.notice_secret.get().filter(|_| !hosts.is_empty()) {
            self.heartbeat_thread.send(Command::Notify(hosts, notice.seal(*secret)));
        }
    }

    /// Returns the failures in the assignment `generation` according to both status reports and failure notices, given
    /// those already `known`.
    pub(super) fn failed_by_others(&self, generation: Generation, known: &Failed) -> Failed {
        let reported = (generation, self.shared.failed_by_others(generation, known));
        known.merge_reports(generation, self.notices.reports().chain([&reported]))
    }
}
