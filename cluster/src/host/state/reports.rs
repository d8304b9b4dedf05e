//! This member's own report, and the reports that it receives from other members.

use std::collections::BTreeSet;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{LogVersion, Member, NodeId};
use failover::member::Failed;
use proto::cluster::Roster;

use super::Shared;
use crate::host::{FaultKind, Forwarding, ReceivedReport, Report};

impl Shared {
    pub(crate) fn set_report(&self, report: Report) {
        let before = std::mem::replace(&mut *self.report.lock(), report.clone());
        // Report a change of the forwarded VLAN count, the takeovers or the resignations at once, because a drain or
        // drill may be waiting for it.
        if (before.forwarded, before.takeovers, before.resigned)
            != (report.forwarded, report.takeovers, report.resigned)
        {
            self.announce();
        }
        if before.programmed != report.programmed
            && self.gossip.lock().start_fast_reports(self.now())
        {
            self.calls_due.send_replace(());
        }
    }

    pub(crate) fn set_forwarding(&self, new: Forwarding) {
        let mut kept = self.forwarding.lock();
        let has_changed = (&kept.trunks, kept.is_announcing) != (&new.trunks, new.is_announcing);
        *kept = new;
        drop(kept);
        if has_changed {
            self.announce();
        }
    }

    fn announce(&self) {
        self.gossip.lock().announce();
        self.calls_due.send_replace(());
    }

    pub(crate) fn own_report(&self) -> Report {
        let applied = self.applied_index();
        let mut report = self.report.lock().clone();
        if report.forwarded.is_none() {
            // A witness builds no reports of its own, so use the node's applied index.
            report.applied = applied.unwrap_or(report.applied);
        }
        report.failed = self.failed.lock().clone();
        report.notice_secret = self.notice_secret.get().copied();
        let Forwarding { sightings, trunks, peers, is_announcing } = self.forwarding.lock().clone();
        report.is_announcing = is_announcing;
        (report.sightings, report.trunks, report.peers) = (sightings, Some(trunks), peers);
        report.log_version = LogVersion::NEWEST;
        report.storage = self.storage_fault();
        if report.storage.as_ref().is_some_and(|fault| fault.kind == FaultKind::Diverged) {
            // Clear the revision, applied index and failures: once this member's log has diverged, they refer to
            // different entries than in the cluster's log.
            (report.programmed, report.applied, report.failed) = Default::default();
        }
        report
    }

    /// Records the failures that heartbeats have detected in this assignment generation.
    pub(crate) fn set_failed(&self, generation: Generation, failed: &Failed) {
        let now = (generation, failed.clone());
        let before = std::mem::replace(&mut *self.failed.lock(), now.clone());
        // Report to other members at once only if there are failures. Every member learns of a new assignment
        // generation from the log anyway.
        if before != now && *failed != Failed::default() {
            self.announce();
        }
    }

    /// Returns the failures in the assignment `generation` according to other members' reports, given those already
    /// `known`.
    pub(crate) fn failed_by_others(&self, generation: Generation, known: &Failed) -> Failed {
        known.merge_reports(
            generation,
            self.gossip.lock().direct_reports().map(|report| &report.failed),
        )
    }

    pub(crate) fn record_report(&self, from: NodeId, report: Report, summary: Option<Roster>) {
        // Do not lock the MAC registry here, so that it cannot delay news of a failure.
        let was_silenced = self.gossip.lock().record_report(self.now(), from, report, summary);
        if was_silenced {
            self.with_gossip(|gossip, macs| gossip.revive(from, macs));
        }
        self.report_updates.send_modify(|count| *count += 1);
    }

    /// Withdraws the MACs of these members until they report again.
    pub(crate) fn silence(&self, members: &BTreeSet<NodeId>) {
        self.with_gossip(|gossip, macs| members.iter().for_each(|id| gossip.silence(*id, macs)));
    }

    pub(crate) fn report_of(&self, member: &Member) -> Option<ReceivedReport> {
        self.gossip.lock().report_of(self.now(), member)
    }
}
