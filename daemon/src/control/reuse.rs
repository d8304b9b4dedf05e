//! Maintains the [quarantine](bridge_model::reuse) of outdated hosts, and announces this host's revision to its peers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, Replicated};
use bridge_model::reuse::{Ledger, PeerRevisions, Quarantine};
use bridge_model::types::{Name, Revision};
use proto::failure::Failure;
use wire::bfd::State;

use super::Control;
use crate::drivers::protocols::{Report, RevisionNotice};
use crate::state::Shared;
use crate::state::conditions::{Condition, Reason};

/// A connected host reports a new revision within this time, so only a longer wait raises a condition.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
/// Interval between updates of the conditions.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The revision in a member's status report.
#[derive(Debug)]
pub struct ReportedRevision {
    pub host: Name,
    /// The revision that all its workers run.
    pub runs: (ClusterId, Revision),
    /// Arrival time of the report.
    pub received: Duration,
}

#[derive(Default)]
pub(super) struct Reuse {
    /// The running site's ledger, from which the quarantine of outdated hosts is computed.
    ledger: Ledger,
    peers: PeerRevisions,
    announced: Option<(ClusterId, Revision)>,
    /// The hosts that `announced` goes to.
    audience: Arc<BTreeSet<Name>>,
    /// Time since which each reachable outdated host has been at its revision.
    waiting: BTreeMap<(Name, Revision), Duration>,
    described: Duration,
}

impl Reuse {
    pub(super) fn new(ledger: Ledger) -> Self {
        Self { ledger, ..Self::default() }
    }

    /// Records a peer's revision, or its loss, from a protocol thread report.
    pub(super) fn record_report(&mut self, now: Duration, report: &Report, shared: &Shared) {
        let (name, runs) = match report {
            Report::PeerRevision { name, runs } => (name, *runs),
            Report::PeerDown { name, .. } => (name, None),
            _ => return,
        };
        if shared.site().topology.hosts.contains_key(name) {
            self.peers.record_bfd(now, name.clone(), runs);
        }
    }

    /// The revision to put into BFD packets.
    fn running(&self, shared: &Shared) -> Option<(ClusterId, Revision)> {
        let cluster = self.ledger.cluster()?;
        // Never announce a lower revision than before: the programmed revision drops to 0 at the first install,
        // although the tables only get newer.
        let before = self.announced.filter(|(of, _)| *of == cluster).unwrap_or_default().1;
        let programmed = shared.programmed();
        Some((cluster, programmed.max(before).min(shared.site().revision)))
    }

    fn conditions(&mut self, now: Duration, shared: &Shared) -> Vec<Condition> {
        let (site, protocols) = (shared.site(), shared.protocols.get());
        let quarantine = &site.view.quarantine;
        // Report only reachable hosts: the quarantine costs no frames for a host whose tunnel is down anyway.
        let reachable = quarantine.hosts().filter(|(host, _)| {
            let peer = protocols.peer(host);
            peer.is_some_and(|peer| peer.bfd.as_ref().is_none_or(|bfd| bfd.state == State::Up))
        });
        let waiting = reachable.map(|(host, runs)| {
            let key = (host.clone(), runs);
            let since = self.waiting.get(&key).copied().unwrap_or(now);
            (key, since)
        });
        self.waiting = waiting.collect();
        let late = self.waiting.iter().filter(|(_, since)| now >= **since + REPORT_TIMEOUT);
        late.filter_map(|((host, _), _)| {
            let wait = quarantine.wait(&self.ledger, &site.topology, &site.view.host, host)?;
            Some(Condition::new(Reason::ReuseWaiting, format!("hosts/{host}"), wait.to_string()))
        })
        .collect()
    }
}

impl Control {
    /// Installs the site of `state`, together with the quarantine that it needs, in one image.
    pub(super) fn install_state(
        &mut self,
        state: &Replicated,
        text: Option<&super::SiteSource>,
    ) -> Result<(), Failure> {
        let running = self.set_ledger(self.reuse.ledger.after(&self.view.host, state));
        let installed = self.install(state.cluster, state.revision, &state.topology, text);
        if installed.is_err() {
            self.set_ledger(running);
        } else if self.view.quarantine != self.shared.site().view.quarantine {
            // Republish for the new quarantine, which can change while the site does not, as when a bridge is deleted
            // and created again.
            self.republish(&[]);
        }
        installed
    }

    /// Replaces the ledger and returns the previous one.
    fn set_ledger(&mut self, ledger: Ledger) -> Ledger {
        self.site_file.store().set_reuse_marker(ledger.marker());
        let previous = std::mem::replace(&mut self.reuse.ledger, ledger);
        self.update_quarantine();
        previous
    }

    /// Recomputes the quarantine. Returns true if the site must be recompiled.
    pub(super) fn update_quarantine(&mut self) -> bool {
        let quarantine = Quarantine::new(&self.reuse.ledger, &self.reuse.peers);
        std::mem::replace(&mut self.view.quarantine, quarantine) != self.view.quarantine
    }

    pub(super) fn take_revisions(&mut self, reports: Vec<ReportedRevision>) {
        for ReportedRevision { host, runs, received } in reports {
            self.reuse.peers.record_report(received, host, runs);
        }
        if self.update_quarantine() {
            self.republish(&[]);
        }
    }

    pub(super) fn follow_reuse(&mut self, now: Duration) {
        let running = self.reuse.running(&self.shared);
        let audience = self.reuse.ledger.audience();
        if self.reuse.announced != running || !Arc::ptr_eq(&self.reuse.audience, audience) {
            (self.reuse.announced, self.reuse.audience) = (running, Arc::clone(audience));
            let (_, revision) = running.unwrap_or_default();
            self.protocol.announce_revision(RevisionNotice::new(&self.reuse.ledger, revision));
        }
        if now >= self.reuse.described + REFRESH_INTERVAL {
            self.reuse.described = now;
            let conditions = self.reuse.conditions(now, &self.shared);
            self.shared.observed.lock().reuse = conditions;
        }
    }
}
