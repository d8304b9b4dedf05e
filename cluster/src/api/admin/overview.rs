//! `GetCluster`: the members, the leader, whether a write can succeed, and the errors that members report.

use std::collections::BTreeMap;

use bridge_model::assignment::Assignments;
use bridge_model::catalog::condition::{Reason, Severity};
use bridge_model::replicated::{ClusterId, Member, MemberRole, NodeId, Replicated};
use bridge_model::text::Escaped;
use bridge_model::topology::Failover;
use bridge_model::types::{Name, Revision};
use cluster_raft::node::NodeStatus;
use failover::coverage::{Coverage, VlanState, VlanVerdict};
use proto::replicated::member_role_number;
use proto::v1;
use proto::v1::cluster::Health;

use super::super::{Backend, MemberRefusal, health, site_verdict, wire};
use super::{member_errors, rebalance, redundancy};
use crate::host::{ClockSkew, FaultKind, ReceivedReport, SILENCE, StorageFault};

/// A member that trails the leader by more than this many log entries counts as lagging.
const MAX_LAG_ENTRIES: u64 = 1000;

/// Returns the cluster as this member sees it. `applied` is the revision that its own workers run.
pub(super) fn cluster(backend: &dyn Backend, applied: Revision) -> v1::Cluster {
    let (state, status, reports) = (backend.state(), backend.status(), backend.reports());
    let coverage = &*backend.coverage();
    let view =
        View { backend, coverage, state: &state, status: &status, reports: &reports, applied };
    let mut members: Vec<_> = state.members.iter().map(|member| view.member(member)).collect();
    members.sort_by(|a, b| a.name.cmp(&b.name));
    let faults = view.storage_faults();
    let votes = Votes::of(&members, &faults);
    let (mut health, notes) = view.with_storage(view.health(&members, &votes), &faults);
    // Clients rely on UNAVAILABLE to tell that writes fail.
    if coverage.worst().is_some_and(VlanState::has_failed) && health != Health::Unavailable {
        health = Health::Failed;
    }
    let faults =
        coverage.conditions().into_iter().filter(|one| one.reason.severity() > Severity::Info);
    let faults =
        faults.map(|one| format!("{}: {} [{}]", one.gateway, one.message, one.reason.word()));
    let notes = faults.chain(notes).collect();
    v1::Cluster {
        cluster_id: state.cluster.to_string(),
        member: backend.options().name.to_string(),
        leader: status.leader.map_or_default(|leader| view.name(leader)),
        term: status.term,
        last_index: status.last_index,
        applied_index: status.applied_index,
        revision: state.revision.0,
        members,
        health: health.into(),
        notes,
        leaderless: status.leaderless.map(wire::duration),
        initialised: state.cluster != ClusterId::default() && view.is_initialised(),
        tolerated_failures: u32::try_from(votes.tolerated_failures()).unwrap_or(u32::MAX),
        log_version: state.log_version.get(),
        failover: Some((&timers_in_force(&state)).into()),
        vlans: site_verdict(coverage),
        stored_macs: state
            .stored_macs
            .iter()
            .map(|(.., macs)| macs.len() as u64)
            .reduce(u64::saturating_add),
    }
}

/// Returns the fail-over timers of the current assignment. Without arbiters no leases are needed, so the site's timers
/// apply at once.
fn timers_in_force(state: &Replicated) -> Failover {
    let assignment = state
        .assignments
        .as_deref()
        .map(Assignments::current)
        .filter(|assignment| assignment.has_arbiters());
    assignment.map_or_else(|| state.topology.failover_timers(), |assignment| assignment.failover)
}

/// The storage faults of the members, by name.
type Faults = BTreeMap<String, StorageFault>;

/// The number of voters, and how many of them are reachable and can write to their store.
struct Votes {
    all: usize,
    available: usize,
}

impl Votes {
    fn of(members: &[v1::ClusterMember], faults: &Faults) -> Self {
        let can_store = |voter: &v1::ClusterMember| {
            faults.get(&voter.name).is_none_or(|fault| fault.kind == FaultKind::Low)
        };
        let voters = || members.iter().filter(|member| member.voter);
        Self {
            all: voters().count(),
            available: voters().filter(|voter| voter.reachable && can_store(voter)).count(),
        }
    }

    fn needed(&self) -> usize {
        self.all / 2 + 1
    }

    fn has_majority(&self) -> bool {
        self.available >= self.needed()
    }

    fn unavailable_note(&self) -> String {
        let count = format!(
            "{} of {} voters answer, {} are needed",
            self.available,
            self.all,
            self.needed()
        );
        if self.has_majority() {
            return format!(
                "a leader is being elected ({count}): changes wait, frames are forwarded as before"
            );
        }
        format!(
            "there is no majority ({count}): changes wait, and `sluice status` on each gateway \
             says whether it still forwards. Start the missing voters, or repair the network to \
             them; if they stay down, see \"A lost majority\" in docs/operate/recovery.md"
        )
    }

    /// Number of further voter failures that the cluster tolerates.
    fn tolerated_failures(&self) -> usize {
        self.available.saturating_sub(self.needed())
    }
}

struct View<'a> {
    backend: &'a dyn Backend,
    coverage: &'a Coverage,
    state: &'a Replicated,
    status: &'a NodeStatus,
    reports: &'a BTreeMap<Name, ReceivedReport>,
    applied: Revision,
}

/// Returns the name of the daemon that runs on a member.
fn program(member: &v1::ClusterMember) -> &'static str {
    let is_witness = member.role == member_role_number(MemberRole::Witness);
    if is_witness { "sluice-witness" } else { "sluiced" }
}

impl View<'_> {
    fn name(&self, member: NodeId) -> String {
        let known = self.state.members.get(member);
        known.map_or_else(|| member.to_string(), |member| member.name.to_string())
    }

    /// Whether the replicated state holds a key for this member. A member gets its key together with its certificates.
    fn is_initialised(&self) -> bool {
        self.state.members.get(self.status.node).is_some_and(|member| member.key != [0; 32])
    }

    fn member(&self, member: &Member) -> v1::ClusterMember {
        let is_self = member.id == self.status.node;
        let heard = self.reports.get(&member.name);
        let own_report = || self.backend.own_report();
        let report = if is_self { Some(own_report()) } else { heard.map(|h| h.report.clone()) };
        let by_log = self.status.last_heard.get(&member.id).copied();
        let last_heard = [by_log, heard.map(|heard| heard.age)].into_iter().flatten().min();
        let reported = heard.map(|heard| heard.report.programmed.0);
        let programmed = if is_self { Some(self.applied.0) } else { reported };
        let version = heard.map_or_default(|heard| heard.report.version.clone());
        let leads = self.status.leader == Some(self.status.node);
        let reachable = is_self || last_heard.is_some_and(|age| age < SILENCE);
        // An unreachable member's last report may be out of date, so its VLAN count and findings are used only while it
        // is reachable.
        let forwarded = report.as_ref().and_then(|report| report.forwarded);
        let findings = report.as_ref().and_then(|report| report.findings.clone());
        let findings = findings.filter(|_| reachable);
        v1::ClusterMember {
            health: findings.as_deref().map_or_default(health).into(),
            findings: findings.unwrap_or_default(),
            name: member.name.to_string(),
            id: member.id.to_string(),
            role: member_role_number(member.role),
            voter: self.status.voters.contains(&member.id),
            leader: self.status.leader == Some(member.id),
            address: member.address.clone(),
            further_addresses: self.state.further_addresses_of(member.id).to_vec(),
            matched_index: match self.status.matched.get(&member.id) {
                Some(index) => Some(*index),
                None => (leads && is_self).then_some(self.status.last_index),
            },
            last_heard: last_heard.filter(|_| !is_self).map(wire::duration),
            programmed_revision: programmed.filter(|_| member.role != MemberRole::Witness),
            version: if is_self { self.backend.options().version.clone() } else { version },
            supported_log_version: report.as_ref().map_or(0, |report| report.log_version.get()),
            announced_macs: self.backend.announced(member.id),
            reachable,
            drain: self.state.drained.get(&member.id).map(redundancy::to_wire),
            forwarded_vlans: if reachable { forwarded } else { self.observed_links(&member.name) },
            takeovers: report.map_or_default(|report| report.takeovers),
        }
    }

    fn health(&self, members: &[v1::ClusterMember], votes: &Votes) -> (Health, Vec<String>) {
        // A member that does not take part in Raft knows nothing about the others.
        if let Some(cause) = self.backend.outage_reason().or_else(|| self.status.stopped.clone()) {
            let note = format!(
                "this member takes no part in the cluster: {cause}; frames are forwarded as before, changes are refused here"
            );
            return (Health::Unavailable, vec![note]);
        }
        let mut notes = self.time_notes();
        let has_time_notes = !notes.is_empty();
        // Check for a majority of voters as well as for a leader, because Raft takes longer to notice that the leader
        // is isolated.
        let is_stuck = self.status.leader.is_none() || !votes.has_majority();
        if is_stuck {
            notes.push(votes.unavailable_note());
        }
        for member in members.iter().filter(|member| !member.reachable) {
            let mut note = format!("{} ({}) cannot be reached", member.name, member.address);
            // Removing a member needs a majority too, so suggest it only if there is one.
            if !is_stuck {
                let (name, program) = (&member.name, program(member));
                note = format!(
                    "{note}: check that {program} is running there, or remove the member \
                     permanently (sluice cluster remove {name})"
                );
            }
            notes.push(note);
        }
        let refusals = self.refusals();
        notes.extend(refusals.iter().map(ToString::to_string));
        let behind = |member: &&v1::ClusterMember| {
            member.reachable
                && member
                    .matched_index
                    .is_some_and(|has| has + MAX_LAG_ENTRIES < self.status.last_index)
        };
        for member in members.iter().filter(behind) {
            notes.push(format!("{} is catching up", member.name));
        }
        let cut_off = self.lost_tunnels(members);
        notes.extend(cut_off.iter().map(|name| format!("every tunnel of {name} with BFD is down")));
        let is_anyone_missing = members.iter().any(|member| !member.reachable);
        let has_failed = self.coverage.worst().is_some_and(VlanState::has_failed);
        let covered = [
            (Reason::RevisionRefused, true),
            (Reason::VlansDown, has_failed),
            (Reason::VlansDuplicated, has_failed),
            (Reason::LogDiverged, true),
            (Reason::VlansWaiting, has_failed),
            (Reason::MemberSilent, is_anyone_missing),
            (Reason::NoLeader, is_stuck),
            (Reason::LeaseLost, is_stuck),
        ];
        let covered: Vec<_> =
            covered.into_iter().filter_map(|(reason, is)| is.then_some(reason)).collect();
        notes.extend(member_errors::notes(members, &covered));
        notes.extend(self.remarks(members));
        let degraded = self.coverage.verdicts.iter().any(VlanVerdict::is_suspect)
            || has_time_notes
            || !refusals.is_empty()
            || is_anyone_missing
            || !cut_off.is_empty()
            || members.iter().any(|member| behind(&member));
        let health = match (is_stuck, degraded) {
            (true, _) => Health::Unavailable,
            (false, true) => Health::Degraded,
            (false, false) => Health::Ok,
        };
        (health, notes)
    }

    fn refusals(&self) -> Vec<MemberRefusal> {
        let own = self.backend.own_report().refused.map(|(revision, why)| MemberRefusal {
            member: self.backend.options().name.clone(),
            revision,
            why,
        });
        own.into_iter().chain(MemberRefusal::of_others(self.state, self.reports)).collect()
    }

    /// Number of VLAN links that a host forwards, according to the gateways that receive its heartbeats.
    fn observed_links(&self, host: &Name) -> Option<u32> {
        let (vids, index) =
            (self.coverage.evidence.forwarding.get(host)?, self.state.topology.index());
        let count: usize = vids.iter().map(|(gateway, vids)| index.link_count(gateway, vids)).sum();
        count.try_into().ok()
    }

    fn storage_faults(&self) -> Faults {
        let heard = self.reports.iter().filter(|(_, heard)| heard.age < SILENCE);
        let others = heard.map(|(name, heard)| (name, heard.report.storage.clone()));
        let all = others.chain([(&self.backend.options().name, self.backend.own_report().storage)]);
        all.filter_map(|(name, fault)| Some((name.to_string(), fault?))).collect()
    }

    /// Puts storage faults before the other notes, which they may explain.
    fn with_storage(
        &self,
        (health, notes): (Health, Vec<String>),
        faults: &Faults,
    ) -> (Health, Vec<String>) {
        match faults.get(self.backend.options().name.as_str()) {
            Some(StorageFault { kind: FaultKind::Diverged, message }) => {
                (Health::Unavailable, vec![message.clone()])
            }
            Some(StorageFault { kind: FaultKind::Unavailable, .. }) => (health, notes),
            _ => {
                let fault_notes = faults
                    .iter()
                    .map(|(name, fault)| format!("{name}: {}", Escaped(&fault.message)));
                let is_worse = health == Health::Ok && !faults.is_empty();
                (
                    if is_worse { Health::Degraded } else { health },
                    fault_notes.chain(notes).collect(),
                )
            }
        }
    }

    /// Returns notes on excessive clock skew and expiring certificates.
    fn time_notes(&self) -> Vec<String> {
        let skews = self.backend.clock_skews().into_iter().filter(ClockSkew::is_excessive);
        let skews = skews.map(|skew| format!("{skew}: synchronise the members' clocks with NTP"));
        skews.chain(self.backend.expiring().into_iter().map(|expiry| expiry.message)).collect()
    }

    /// Returns the reachable members that report all their tunnels as down.
    fn lost_tunnels(&self, members: &[v1::ClusterMember]) -> Vec<Name> {
        let own = self.backend.own_report();
        let others = self.reports.iter().map(|(name, heard)| (name, &heard.report));
        let reports = others.chain([(&self.backend.options().name, &own)]);
        let answers =
            |name: &Name| members.iter().any(|one| one.reachable && one.name == name.as_str());
        let lost = reports.filter(|(name, report)| report.has_lost_tunnels && answers(name));
        lost.map(|(name, _)| name.clone()).collect()
    }

    /// Returns the informational notes, which do not affect the health.
    fn remarks(&self, members: &[v1::ClusterMember]) -> Vec<String> {
        let mut notes = Vec::new();
        let drained = members.iter().filter_map(|member| Some((member, member.drain.as_ref()?)));
        notes.extend(drained.map(|(member, drain)| {
            let (name, by) = (&member.name, &drain.by);
            format!("{name} was drained by {by}: it forwards nothing until `sluice undrain {name}`")
        }));
        notes.extend(
            self.state.rotation_progress().map(|progress| format!("CA rotation: {progress}")),
        );
        notes.extend(rebalance::hints(self.backend, self.state, None));
        if let Some(note) = self.non_voter_note(members) {
            notes.push(note);
        }
        notes
    }

    /// Returns a note on a gateway or witness that does not vote. Two voters are less available than one, so only one
    /// of two gateways votes.
    fn non_voter_note(&self, members: &[v1::ClusterMember]) -> Option<String> {
        let forwards_only = member_role_number(MemberRole::Host);
        let mut out = members.iter().filter(|member| !member.voter && member.role != forwards_only);
        let member = out.next().filter(|_| self.status.leader.is_some())?;
        let witness = member_role_number(MemberRole::Witness);
        let has_witness = members.iter().any(|member| member.role == witness);
        let wanted = if has_witness { "a gateway" } else { "a witness or a gateway" };
        Some(format!(
            "{} does not vote, because an even number of voters tolerates no more failures than \
             one voter fewer: add {wanted}",
            member.name
        ))
    }
}
