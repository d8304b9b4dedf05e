//! Connects the cluster to the control thread: installs each committed revision and reports this host's progress.
//!
//! If revisions arrive faster than they compile, only the newest is installed. While the cluster delivers none (no
//! leader, no store, a full disk), the workers keep their current tables.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::DfPair;
use bridge_model::catalog::condition::Reason;
use bridge_model::compile::LagTable;
use bridge_model::preflight::gate::{self, Way};
use bridge_model::replicated::{
    Action, Author, Change, Edit, LogVersion, Preconditions, Replicated, WallTime,
};
use bridge_model::topology::{Prune, Topology};
use bridge_model::types::{Name, Revision};
use cluster::api::MemberRefusal;
use cluster::host::{Cluster, FaultKind, HeartbeatKey, ReceivedReport, Report, SILENCE};
use failover::Vids;
use failover::claims::Setting;
use failover::gateway::Event;
use failover::member::Overview;
use failover::paths::{Health, Path, PathView};
use failover::spof::lost_arbiters;
use failover::transit::Drain;
use proto::v1::ErrorReason;
use protocols::lacp::{Data, Hold};
use tokio::sync::{oneshot, watch};
use tokio::time::{MissedTickBehavior, interval};
use wire::probe::Envelope;

use crate::api::forwarding;
use crate::api::local_host::{Local, read_site};
use crate::api::newest_state::is_newest;
use crate::control::{ControlHandle, ReportedRevision, SiteSource};
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::site_store::{Fingerprint, way_of_first_file};
use crate::state::{ClusterView, Shared};

/// Interval at which the cluster view is refreshed.
const TICK: Duration = Duration::from_millis(500);
/// Ticks to wait before retrying a revision that failed to install or an edit that the store did not take, in case the
/// cause has been fixed.
const RETRY_TICKS: u32 = 10;

/// Report age at which a member counts as silent if its heartbeats are missing too. With heartbeats, the limit is
/// [`SILENCE`].
const HEARTBEAT_SILENCE: Duration = Duration::from_secs(2);

/// Why the host reports to the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Change,
    Tick,
}

/// An offline edit that the store could not take.
struct UnstoredEdit {
    file: Fingerprint,
    why: String,
}

/// The task that installs committed revisions and reports this host's state to the cluster.
#[derive(Debug)]
pub struct Agent {
    /// Source of revisions.
    pub cluster: Cluster,
    /// The control thread, which installs revisions.
    pub control: ControlHandle,
    pub shared: Arc<Shared>,
    pub local: Arc<Local>,
    /// The fail-over state machine, which needs the member names and assignments.
    pub leases: Arc<LeaseKeeper>,
    /// Whether the site file has been checked for offline edits unknown to the cluster.
    pub file_is_copy: bool,
    /// The content of the site file, while its offline edit waits for the store.
    pub unstored_file: Option<Fingerprint>,
    /// Ticks until the newest revision and an unstored edit are retried; `None` if nothing waits.
    pub retry_in: Option<u32>,
    /// Time since which this host has needed a lease and had none.
    pub unleased_since: Option<Duration>,
    /// ID of the probe key last sent to the control thread.
    pub probe_key_id: Option<[u8; 32]>,
    /// Time at which each other member was first seen, used as its report age until it reports.
    pub members: BTreeMap<Name, Duration>,
    /// Number of forwarded VLAN links at the last count.
    pub link_count: u32,
    /// Consecutive ticks for which this host has been drained and has forwarded nothing.
    pub idle_ticks: u32,
    /// Whether this host's MLAG links are held out of use for a drain.
    pub is_held: bool,
}

/// Whether this host has BFD-monitored tunnels and all of them are down.
fn has_lost_tunnels(shared: &Shared) -> bool {
    let site = shared.site();
    let down = &site.view.peers_down;
    let seen = shared.protocols.get();
    let mut watched = seen.peers.iter().filter(|peer| peer.bfd.is_some());
    !down.is_empty() && watched.all(|peer| down.contains(&peer.name))
}

/// Computes [`ClusterView::isolated`].
fn isolated_members(shared: &Shared, reports: &BTreeMap<Name, ReceivedReport>) -> Vec<Name> {
    if has_lost_tunnels(shared) {
        return Vec::new();
    }
    let lost = reports.iter().filter(|(_, it)| it.age < SILENCE && it.report.has_lost_tunnels);
    lost.map(|(name, _)| name.clone()).collect()
}

/// Whether the assignment asks for a lease for any of these VLANs.
fn needs_lease(state: &Replicated, vlans: &Vids) -> bool {
    let Some(assignments) = &state.assignments else { return false };
    vlans.iter().any(|(gateway, vids)| {
        assignments.vlan_groups_of(gateway).any(|(_, group, group_vids)| {
            assignments.needs_lease(group.pair) && !group_vids.intersection(vids).is_empty()
        })
    })
}

/// Returns the number of VLAN links on MLAGs from which this host still accepts frames.
fn open_mlag_link_count(shared: &Shared) -> u32 {
    let (site, protocols) = (shared.site(), shared.protocols.get());
    let is_open = |lag: &&LagTable| {
        let mut views =
            protocols.lags.iter().filter(|(name, _)| lag.is_shared && *name == lag.name);
        views.any(|(_, view)| view.members.iter().any(|member| member.data != Data::Closed))
    };
    let open: Vec<&Name> = site.tables.lags.iter().filter(is_open).map(|lag| &lag.name).collect();
    let trunks = site.ports.iter().filter(|port| open.contains(&&port.interface));
    let gateways: BTreeSet<&Name> = trunks.map(|trunk| &trunk.bridge).collect();
    let links = site.topology.vlan_links.keys();
    let links = links.filter(|link| gateways.contains(&link.gateway_bridge));
    u32::try_from(links.count()).unwrap_or(u32::MAX)
}

/// Selects the legacy probe envelope while any host last reported release 0.1.0. A host that has not reported is
/// probably down and is ignored, because the legacy envelope disturbs end hosts.
fn probe_envelope(state: &Replicated, reports: &BTreeMap<Name, ReceivedReport>) -> Envelope {
    let mut hosts = state.topology.hosts.keys().filter_map(|host| reports.get(host));
    let has_old = hosts.any(|heard| heard.report.log_version < LogVersion::V2);
    if has_old { Envelope::Legacy } else { Envelope::Quiet }
}

/// The lost heartbeat paths, by member.
fn lost_paths(state: &Replicated, paths: &PathView) -> Vec<(Name, Vec<Path>)> {
    let mut lost: BTreeMap<Name, Vec<Path>> = BTreeMap::new();
    for ((id, path), _) in paths.iter().filter(|(_, health)| **health == Health::Lost) {
        if let Some(member) = state.members.get(*id) {
            lost.entry(member.name.clone()).or_default().push(*path);
        }
    }
    lost.into_iter().collect()
}

/// Returns each drained host, the user who drained it, and the age of the drain.
fn drained(state: &Replicated, now: WallTime) -> Vec<(Name, String, Duration)> {
    let drained = state.drained.iter().filter_map(|(id, drain)| {
        let age = Duration::from_millis(now.0.saturating_sub(drain.since.0));
        Some((state.members.get(*id)?.name.clone(), drain.by.clone(), age))
    });
    drained.collect()
}

/// Whether a proposal that failed for this reason may succeed later as it is.
const fn is_fault_of_store(reason: ErrorReason) -> bool {
    matches!(reason, ErrorReason::StorageFull | ErrorReason::OutcomeUnknown)
        || reason.retry_delay().is_some()
}

impl Agent {
    /// Follows the cluster until dropped. Signals `first` once the first revision is installed.
    pub async fn run(mut self, first: oneshot::Sender<()>) {
        let mut first = Some(first);
        let mut state = self.cluster.follow();
        // Process the current state as if it had just changed.
        state.mark_changed();
        let mut programmed = self.shared.watch_programmed();
        let mut ticker = interval(TICK);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let mut is_started = false;
            tokio::select! {
                changed = state.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let newest = Arc::clone(&state.borrow_and_update());
                    is_started = self.follow(&newest).await;
                    self.report(&programmed, Occasion::Change);
                }
                changed = programmed.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    programmed.mark_unchanged();
                    self.report(&programmed, Occasion::Change);
                }
                _ = ticker.tick() => {
                    self.tick();
                    self.report(&programmed, Occasion::Tick);
                    if self.is_retry_due() {
                        let newest = Arc::clone(&state.borrow());
                        is_started = self.follow(&newest).await;
                    }
                }
            }
            if let Some(first) = first.take_if(|_| is_started) {
                // The receiver may already be gone, which is harmless.
                let _ = first.send(());
            }
        }
    }

    /// Installs the latest committed state. Returns false if start-up should wait for a later one.
    async fn follow(&mut self, state: &Arc<Replicated>) -> bool {
        if state.members.iter().next().is_none() {
            return false;
        }
        let names = state.members.iter().map(|member| (member.id, member.name.clone()));
        self.leases.handle(Event::Site(names.collect(), state.assignments.clone()));
        self.resign_if_unfit(state);
        // After a crash only a sole voter knows that its last entries are committed. Until a leader confirms them, keep
        // running the site file, which is a copy of the last committed revision.
        if state.revision < self.shared.site().revision && !is_newest(&self.cluster, state).await {
            self.retry_in = Some(0);
            return true;
        }
        if self.load_offline_edit(state).await {
            // The resulting revision arrives as the next state.
            return true;
        }
        let text = self.local.text_of(&state.topology);
        let done = self.control.install(Arc::clone(state), text).await;
        self.retry_in = match done {
            Ok(()) => self.unstored_file.map(|_| RETRY_TICKS),
            // The control thread's queue is full: retry on the next tick.
            Err(failure) if failure.reason == ErrorReason::Stopping => Some(0),
            Err(_) => Some(RETRY_TICKS),
        };
        true
    }

    /// Counts down one tick. Returns true when the newest revision is due for a retry.
    fn is_retry_due(&mut self) -> bool {
        match &mut self.retry_in {
            None => false,
            Some(0) => true,
            Some(looks) => {
                *looks -= 1;
                false
            }
        }
    }

    /// Proposes an offline edit at the start, and again for as long as the store cannot take it. A file that changes
    /// meanwhile needs a reload, because its author may not have finished. Returns true if the site changed.
    async fn load_offline_edit(&mut self, state: &Arc<Replicated>) -> bool {
        if self.file_is_copy && self.unstored_file.is_none() {
            return false;
        }
        self.file_is_copy = true;
        let is_unchanged =
            |file| self.local.files().read().is_ok_and(|text| Fingerprint::of(&text) == file);
        let outcome = if self.unstored_file.is_none_or(is_unchanged) {
            self.propose_offline_edit(state).await
        } else {
            Ok(false)
        };
        let is_changed = matches!(outcome, Ok(true));
        let (file, why) = outcome.err().map(|UnstoredEdit { file, why }| (file, why)).unzip();
        self.unstored_file = file;
        self.shared.observed.lock().edit_store_error = why;
        is_changed
    }

    /// Handles a site file that was edited while this host was down. A single host proposes the edit. In a larger
    /// cluster the other members may have newer revisions, so the edit waits for an explicit load. Returns true if the
    /// site changed, and an error if the edit has to be proposed again.
    async fn propose_offline_edit(&self, state: &Arc<Replicated>) -> Result<bool, UnstoredEdit> {
        let is_alone = state.members.iter().count() <= 1;
        let checked = read_site(self.local.files(), state).and_then(|(unowned, text)| {
            let (_, owned) = state.topology.split(None);
            let site = owned.merge(&unowned, Prune::Keep);
            let is_first = *state.topology == Topology::default();
            let way = if is_first { way_of_first_file(&text) } else { Way::FileAtStart };
            gate::check(way, &state.topology, &site).map_err(|why| cluster::api::objected(&why))?;
            Ok((unowned, site, text))
        });
        let (unowned, site, text) = match checked {
            Ok(read) => read,
            Err(failure) if failure.reason == ErrorReason::SiteFileMissing => return Ok(false),
            Err(failure) => {
                self.control.file_refused(failure.message);
                return Ok(false);
            }
        };
        let file = Fingerprint::of(&text);
        let base = self.local.files().base_of(&text);
        let is_same = site == *state.topology;
        // Even a file that changes nothing is an edit if it lacks the objects that have owners.
        if is_alone && !is_same || is_same && site.has_owners() {
            self.local.expect_site(&site, SiteSource::File(text.into()));
        }
        if !is_alone || is_same {
            return Ok(false);
        }
        let preconditions = Preconditions { revision: base, ..Preconditions::default() };
        let edits = vec![Edit::Replace(Box::new(unowned))];
        let change = Change { edits, preconditions, confirm_timeout: None };
        let author = Author::new(Author::SITE_FILE, self.shared.host.name.as_str());
        let Err(failure) = self.cluster.propose(Action::Change(change), author, None).await else {
            return Ok(true);
        };
        match (failure.reason, base) {
            (reason, _) if is_fault_of_store(reason) => {
                return Err(UnstoredEdit { file, why: failure.message });
            }
            // The file is not at fault, so it stays an edit that waits for a reload.
            (ErrorReason::TrialPending, _) => {}
            (ErrorReason::RevisionMismatch, Some(base)) => {
                self.control.file_refused(cluster::api::stale_site_file(base).message);
            }
            _ => self.control.file_refused(failure.message),
        }
        Ok(false)
    }

    /// Reports this host's programmed revision and forwarding state to the cluster.
    fn report(&mut self, programmed: &watch::Receiver<Revision>, occasion: Occasion) {
        let observed = self.shared.observed.lock();
        let (refused, takeovers) = (observed.refused.clone(), observed.convergence.takeovers());
        let (findings, runs_all_vlans) = (Some(observed.findings.clone()), observed.runs_all_vlans);
        drop(observed);
        // Read the index first, so that it is no newer than the state examined below.
        let applied = self.cluster.status().applied_index;
        let is_drained = self.is_drained(&self.cluster.state());
        // A count reads every VLAN, so a change repeats it only if a drain may depend on it.
        if occasion == Occasion::Tick || is_drained || self.link_count == 0 {
            self.link_count = forwarding::link_count(&self.shared, &self.leases);
        }
        // Count open MLAG links too: a switch may send to a drained host until its links are out of use.
        let open_links = if is_drained { open_mlag_link_count(&self.shared) } else { 0 };
        let forwarded = self.link_count.max(open_links);
        let has_controller_problem = self
            .shared
            .fabric
            .conditions
            .lock()
            .iter()
            .any(|one| one.reason == Reason::ControllerProblem);
        self.cluster.report(Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            programmed: *programmed.borrow(),
            refused,
            runs_all_vlans,
            resigned: self.leases.with_gateway(|gateway| gateway.claims().resigned()),
            applied,
            forwarded: Some(forwarded),
            takeovers,
            findings,
            has_lost_tunnels: has_lost_tunnels(&self.shared),
            has_controller_problem,
            // The cluster fills in the remaining fields.
            ..Report::default()
        });
    }

    /// Whether this host is DF or backup for VLANs that need a lease, has none, and does not forward them by claims
    /// either.
    fn is_unleased(&self, state: &Replicated) -> bool {
        let me = state.members.by_name(&self.shared.host.name).map(|member| member.id);
        let lines = state.assignments.iter().flat_map(|assignments| assignments.leased_pairs());
        let has_part = lines.flat_map(DfPair::holders).any(|holder| Some(holder) == me);
        has_part
            && self
                .cluster
                .heartbeat_thread()
                .is_some_and(|thread| thread.overview().lease.is_none())
            && !needs_lease(state, &forwarding::vlans(&self.shared, &self.leases))
    }

    /// Sends the control thread the revisions that the other members run.
    fn share_revisions(&self, state: &Replicated, reports: &BTreeMap<Name, ReceivedReport>) {
        let now = self.shared.now();
        let recent = reports.iter().filter(|(_, heard)| heard.age < SILENCE);
        let revisions = recent.map(|(host, heard)| ReportedRevision {
            host: host.clone(),
            runs: (state.cluster, heard.report.programmed),
            received: now.saturating_sub(heard.age),
        });
        self.control.report_revisions(revisions.collect());
    }

    /// Sends the control thread the key that authenticates probes.
    fn share_key(&mut self) {
        if let Some(HeartbeatKey { cluster, id, key }) =
            self.cluster.heartbeat_key(self.probe_key_id)
            && self.control.set_key(cluster, key)
        {
            self.probe_key_id = Some(id);
        }
    }

    /// Takes MLAG links out of use once a drained host has handed over its flooding, and restores them when the drain
    /// ends. Pseudowires follow the drain at once.
    fn update_drain_hold(&mut self, state: &Replicated) {
        let is_alone = self.leases.with_gateway(|gateway| gateway.claims().is_alone());
        let is_drained = self.is_drained(state) && !is_alone;
        let me = state.members.by_name(&self.shared.host.name).map(|member| member.id);
        *self.leases.drain.lock() = match state.preparing_drain {
            _ if is_drained => Drain::Drained,
            Some((member, index)) if Some(member) == me => Drain::Prepared(index),
            _ => Drain::None,
        };
        let is_quiet = is_drained && forwarding::link_count(&self.shared, &self.leases) == 0;
        self.idle_ticks = if is_quiet { self.idle_ticks.saturating_add(1) } else { 0 };
        // Wait first: other hosts keep sending to this host until all have learned of the new forwarder.
        let has_waited =
            TICK.saturating_mul(self.idle_ticks) >= self.leases.timing().drained_in_lag();
        let is_held = if self.is_held { is_drained } else { has_waited };
        if is_held != self.is_held && self.control.hold(is_held.then_some(Hold::Draining)) {
            self.is_held = is_held;
        }
    }

    /// Resigns if this host is drained or its log has diverged. A diverged host runs a different site than its cluster,
    /// so it must not adopt VLANs.
    fn resign_if_unfit(&self, state: &Replicated) {
        let fault = self.cluster.storage_fault();
        let is_diverged = fault.is_some_and(|fault| fault.kind == FaultKind::Diverged);
        self.leases.handle(Event::Set(Setting::Drained(is_diverged || self.is_drained(state))));
    }

    fn is_drained(&self, state: &Replicated) -> bool {
        let me = state.members.by_name(&self.shared.host.name).map(|member| member.id);
        me.is_some_and(|me| state.drained.contains_key(&me))
    }

    /// Whether the BFD-monitored tunnel to `host` is up.
    fn has_tunnel_to(&self, host: &Name) -> bool {
        self.shared.protocols.get().peer(host).is_some_and(|peer| peer.bfd.is_some())
            && !self.shared.site().view.peers_down.contains(host)
    }

    /// Stops BFD with hosts that share no bridge with this one. Skipped while the store is behind the running site, as
    /// after a crash.
    fn idle_unrelated_hosts(&self, state: &Replicated) {
        if state.revision >= self.shared.site().revision {
            self.shared.protocols.set_idle_hosts(self.cluster.unrelated_hosts());
        }
    }

    /// Periodic work: updates drain state and publishes the cluster view for `sluice status`.
    fn tick(&mut self) {
        self.share_key();
        let state = self.cluster.state();
        self.resign_if_unfit(&state);
        self.update_drain_hold(&state);
        self.idle_unrelated_hosts(&state);
        let status = self.cluster.status();
        let reports = self.cluster.reports();
        let has_legacy = reports.values().any(|heard| heard.report.log_version < LogVersion::V3);
        self.leases.handle(Event::Set(Setting::LegacyMembers(has_legacy)));
        self.share_revisions(&state, &reports);
        let others = state.members.iter().filter(|member| member.name != self.shared.host.name);
        let now = self.shared.now();
        let since = |name: &Name| self.members.get(name).copied().unwrap_or(now);
        let names = others.map(|member| (member.name.clone(), since(&member.name)));
        self.members = names.collect();
        let age = |(name, since): &(&Name, &Duration)| {
            reports.get(*name).map_or(now.saturating_sub(**since), |heard| heard.age)
        };
        let overview =
            self.cluster.heartbeat_thread().map(cluster::leases::HeartbeatThread::overview);
        let heartbeat_gap_max = overview.as_ref().map(|overview| overview.held_up_max);
        let coverage = self.cluster.coverage();
        // Heartbeats and reports use different paths. A host that is out of the cluster would see every arbiter as
        // lost, so it reports none.
        let reports_lost_arbiters = self.cluster.outage_reason().is_none()
            && !coverage.evidence.forwarding.values().any(|vlans| needs_lease(&state, vlans))
            && overview.as_ref().is_none_or(|overview| overview.lease.is_none());
        let Overview { view: members, paths, .. } = overview.map_or_default(Arc::unwrap_or_clone);
        let seen = |name: &Name| members.get(&state.members.by_name(name)?.id);
        let is_missed = |name: &Name| {
            seen(name).is_some_and(|seen| !seen.is_alive && seen.silence >= HEARTBEAT_SILENCE)
        };
        let is_silent = |member: &(&Name, &Duration)| {
            let age = age(member);
            age >= SILENCE || age >= HEARTBEAT_SILENCE && is_missed(member.0)
        };
        let silent = self.members.iter().filter(is_silent);
        let silent: Vec<Name> = silent.map(|(name, _)| name.clone()).collect();
        let is_alive = |name: &Name| seen(name).is_some_and(|seen| seen.is_alive);
        let gone: Vec<Name> = silent
            .iter()
            .filter(|host| !self.has_tunnel_to(host) && !is_alive(host))
            .cloned()
            .collect();
        self.unleased_since =
            self.is_unleased(&state).then(|| self.unleased_since.unwrap_or(self.shared.now()));
        let now = (self.cluster.options().wall)();
        let view = ClusterView {
            leaderless: status.leaderless,
            store_error: self.cluster.outage_reason(),
            storage: self.cluster.storage_fault(),
            member_storage: cluster::host::StorageFault::of_voters(&state, &reports),
            rotation: state.rotation_progress(),
            members: self.members.keys().cloned().collect(),
            silent,
            lost_paths: lost_paths(&state, &paths),
            probe_envelope: probe_envelope(&state, &reports),
            refusals: MemberRefusal::of_others(&state, &reports),
            slack: self.leases.timing().slack,
            unleased: self.unleased_since.map(|since| self.shared.now().saturating_sub(since)),
            heartbeat_gap_max: heartbeat_gap_max.filter(|gap| !gap.is_zero()),
            isolated: isolated_members(&self.shared, &reports),
            drained: drained(&state, now),
            lost_arbiters: if reports_lost_arbiters {
                lost_arbiters(&state, &gone)
            } else {
                Vec::new()
            },
            pending_confirmation: state
                .pending_confirm
                .map(|pending| pending.revision)
                .zip(status.confirm_time_left),
        };
        self.shared.observed.lock().cluster = view;
    }
}
