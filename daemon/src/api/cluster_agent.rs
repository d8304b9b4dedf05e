//! Between the cluster and the control thread: each revision that the cluster agrees on is installed,
//! and the cluster hears how far this host is.
//!
//! Revisions that come faster than they can be compiled are passed over: only the newest counts. When
//! the cluster says nothing (no leader, no store, a full disk), the workers go on with what they have.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignments, Line};
use bridge_model::compile::LagTable;
use bridge_model::preflight::capacity;
use bridge_model::replicated::{
    Action, Author, Change, Edit, Guards, LogVersion, Replicated, WallTime,
};
use bridge_model::topology::RedundancyMode;
use bridge_model::types::{Name, Revision};
use cluster::api::{MemberRefusal, still_waiting};
use cluster::host::{Cluster, FaultKind, Heard, HeartbeatKey, Report, SILENCE, stranded};
use failover::Vids;
use failover::claims::Setting;
use failover::gateway::Event;
use failover::member::Overview;
use failover::paths::{Health, Path, PathView};
use failover::spof::{Finder, Missing};
use proto::v1::ErrorReason;
use protocols::lacp::{Data, Hold};
use tokio::sync::{oneshot, watch};
use tokio::time::{MissedTickBehavior, interval};
use wire::probe::Envelope;

use crate::api::change_notes::check_offline_edit;
use crate::api::forwarding;
use crate::api::local_host::{Local, read_site};
use crate::control::{ControlHandle, ReportedRevision};
use crate::drivers::failover::Keeper;
use crate::state::{ClusterView, Shared};

/// How often the view of the cluster is brought up to date.
const LOOK: Duration = Duration::from_millis(500);
/// How many looks pass before a revision that cannot run here is tried again: what it lacked may have
/// come meanwhile.
const RETRY_LOOKS: u32 = 10;

/// A member is silent by its reports after [`SILENCE`], and after this if its pulses are missing, too.
const MISSED: Duration = Duration::from_secs(2);

/// What the agent is made of.
#[derive(Debug)]
pub struct Agent {
    /// Where revisions come from.
    pub cluster: Cluster,
    /// Who installs them.
    pub control: ControlHandle,
    /// Where readers look.
    pub shared: Arc<Shared>,
    /// What the API knows of this host.
    pub local: Arc<Local>,
    /// Who has to know the members by name.
    pub leases: Arc<Keeper>,
    /// The site file holds nothing that the cluster does not know.
    pub file_is_copy: bool,
    /// After how many looks the newest revision is tried again; `None`: it is in force.
    pub retry_in: Option<u32>,
    /// Since when this host has had no lease although it needs one.
    pub unleased: Option<Duration>,
    /// The id of the key that the control thread has.
    pub keyed: Option<[u8; 32]>,
    /// Since when a member has been one, for the time until it is heard first.
    pub members: BTreeMap<Name, Duration>,
    /// What a single failure would break.
    pub weakness: Finder,
    /// For how many looks nothing has been forwarded here while somebody wants it so.
    pub quiet: u32,
    /// Partners of aggregations that hosts share were told to send by the others.
    pub is_held: bool,
}

/// Gateway bridges with trunks on several hosts, while no host could take over from one that crashes.
fn unguarded(state: &Replicated) -> Vec<Name> {
    let arbitrated = state.assignments.as_deref().filter(|all| all.current().has_arbiters());
    // The first assignment with arbiters has no backups, and the second waits for every gateway.
    let has_leases = |all: &Assignments| {
        all.gates().iter().all(|gate| gate.line.is_alone() || all.needs_lease(gate.line))
    };
    if arbitrated.is_some_and(has_leases) {
        return Vec::new();
    }
    let mut hosts: BTreeMap<&Name, BTreeSet<&Name>> = BTreeMap::new();
    for trunk in state.topology.trunks.values() {
        let links = state.topology.links_of_trunk(trunk).iter().map(|link| &link.host);
        hosts.entry(&trunk.gateway_bridge).or_default().extend(links);
    }
    let is_exposed = |gateway: &Name| {
        let gateway = state.topology.gateway_bridges.get(gateway);
        gateway.is_some_and(|gateway| {
            // Without arbiters, the compiler reports mode `stp-transparent`.
            arbitrated.is_some()
                || gateway.mode != RedundancyMode::StpTransparent
                    && !gateway.failover_without_witness
        })
    };
    let several = hosts.into_iter().filter(|(name, hosts)| hosts.len() > 1 && is_exposed(name));
    several.map(|(name, _)| name.clone()).collect()
}

/// Whether BFD watches tunnels of this host, and all of them are down.
fn has_lost_tunnels(shared: &Shared) -> bool {
    let site = shared.site();
    let down = &site.view.peers_down;
    let seen = shared.protocols.get();
    let mut watched = seen.peers.iter().filter(|peer| peer.bfd.is_some());
    !down.is_empty() && watched.all(|peer| down.contains(&peer.name))
}

/// Whether the assignment asks for a lease for any of these VLANs.
fn needs_lease(state: &Replicated, vlans: &Vids) -> bool {
    let Some(assignments) = &state.assignments else { return false };
    vlans.iter().any(|(gateway, vids)| {
        assignments.gates_of(gateway).any(|(_, gate, of_gate)| {
            assignments.needs_lease(gate.line) && !of_gate.intersection(vids).is_empty()
        })
    })
}

/// How many VLAN links lead to aggregations that this host shares with others and still takes frames from.
fn shared_still(shared: &Shared) -> u32 {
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

/// The legacy envelope while a host runs release 0.1.0, by what it reported last. A host that has
/// not reported is most likely down, and is no reason to disturb end hosts.
fn probe_envelope(state: &Replicated, reports: &BTreeMap<Name, Heard>) -> Envelope {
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

/// Who is kept from forwarding, by whom, and for how long so far.
fn drained(state: &Replicated, now: WallTime) -> Vec<(Name, String, Duration)> {
    let drained = state.drained.iter().filter_map(|(id, drain)| {
        let age = Duration::from_millis(now.0.saturating_sub(drain.since.0));
        Some((state.members.get(*id)?.name.clone(), drain.by.clone(), age))
    });
    drained.collect()
}

impl Agent {
    /// Follows the cluster until it is dropped. `first` is told when the first revision is installed.
    pub async fn run(mut self, first: oneshot::Sender<()>) {
        let mut first = Some(first);
        let mut state = self.cluster.follow();
        // What is there already counts as news.
        state.mark_changed();
        let mut programmed = self.shared.programmed();
        let mut look = interval(LOOK);
        look.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                changed = state.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let newest = Arc::clone(&state.borrow_and_update());
                    if self.follow(&newest).await
                        && let Some(first) = first.take()
                    {
                        // That nobody waits for it any more is no matter.
                        let _ = first.send(());
                    }
                    self.report(&programmed);
                }
                changed = programmed.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    programmed.mark_unchanged();
                    self.report(&programmed);
                }
                _ = look.tick() => {
                    self.look();
                    self.report(&programmed);
                    if self.is_due_again() {
                        let newest = Arc::clone(&state.borrow());
                        self.follow(&newest).await;
                    }
                }
            }
        }
    }

    /// Installs what the cluster agreed on last. False while it has not agreed on anything.
    async fn follow(&mut self, state: &Arc<Replicated>) -> bool {
        if state.members.iter().next().is_none() {
            return false;
        }
        let names = state.members.iter().map(|member| (member.id, member.name.clone()));
        self.leases.handle(Event::Site(names.collect(), state.assignments.clone()));
        self.resign_if_unfit(state);
        // After a sudden end the store does not know at once that its last entries are decided. Until a
        // leader says so, what was decided last is what the site file is a copy of.
        if state.revision < self.shared.site().revision && !self.is_up_to_date() {
            self.retry_in = Some(0);
            return true;
        }
        if !self.file_is_copy {
            self.file_is_copy = true;
            if self.offer_file(state).await {
                // What it led to comes as the next state.
                return true;
            }
        }
        let text = self.local.text_of(&state.topology);
        let done = self.control.install(Arc::clone(state), text).await;
        self.retry_in = match done {
            Ok(()) => None,
            // More requests than the control thread can take: its turn comes.
            Err(failure) if failure.reason == ErrorReason::Stopping => Some(0),
            Err(_) => Some(RETRY_LOOKS),
        };
        true
    }

    /// Everything that this host has of the log is decided and applied.
    fn is_up_to_date(&self) -> bool {
        let status = self.cluster.status();
        status.leader.is_some() && status.applied_index >= status.last_index
    }

    /// The newest revision is not in force here, and it is time to try again.
    fn is_due_again(&mut self) -> bool {
        match &mut self.retry_in {
            None => false,
            Some(0) => true,
            Some(looks) => {
                *looks -= 1;
                false
            }
        }
    }

    /// The site file was edited while this host was down. A host alone takes it for what it is: the
    /// administrator's word. In a cluster of several the others have gone on, so the edit stays
    /// where it is until somebody loads it. True if the site has changed because of it.
    async fn offer_file(&self, state: &Arc<Replicated>) -> bool {
        let is_alone = state.members.iter().count() <= 1;
        // What an edit would destroy cannot be told from a state that lacks the last entries of the log.
        let state = if is_alone && Some(state.revision) < self.local.files().noted_revision() {
            self.cluster.read().await.unwrap_or_else(|_| Arc::clone(state))
        } else {
            Arc::clone(state)
        };
        let checked = read_site(self.local.files(), &state.topology).and_then(|(site, text)| {
            capacity::check(&state.topology, &site)
                .map_err(|excess| cluster::api::exceeded(&excess))?;
            check_offline_edit(&state.topology, &site)?;
            Ok((site, text))
        });
        let (site, text) = match checked {
            Ok(read) => read,
            Err(failure) if failure.reason == ErrorReason::SiteFileMissing => return false,
            Err(failure) => {
                self.control.file_refused(failure.message);
                return false;
            }
        };
        if !is_alone || site == *state.topology {
            return false;
        }
        cluster::api::LocalHost::offer_text(&*self.local, &site, text);
        // Of an edit it is not known which revision it began with; the last copy is the likeliest, and
        // what came after that must not be undone.
        let guards = Guards { revision: self.local.files().noted_revision(), ..Guards::default() };
        let edits = vec![Edit::Replace(Box::new(site))];
        let change = Change { edits, guards, trial: None };
        let author =
            Author { name: "site file".to_owned(), origin: self.shared.host.name.to_string() };
        match self.cluster.propose(Action::Change(change), author, None).await {
            Ok(_) => true,
            Err(failure) => {
                self.control.file_refused(failure.message);
                false
            }
        }
    }

    /// Says how far this host is.
    fn report(&self, programmed: &watch::Receiver<Revision>) {
        let observed = self.shared.observed.lock();
        let (refused, takeovers) = (observed.refused.clone(), observed.convergence.takeovers());
        let (findings, runs_all_vlans) = (Some(observed.findings.clone()), observed.runs_all_vlans);
        drop(observed);
        // Of the state that is looked at from here on.
        let applied = self.cluster.status().applied_index;
        // A switch may send to a drained host until its links are out of use.
        let still =
            if self.is_drained(&self.cluster.state()) { shared_still(&self.shared) } else { 0 };
        let forwarded = forwarding::link_count(&self.shared, &self.leases).max(still);
        self.cluster.report(Report {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            programmed: *programmed.borrow(),
            refused,
            runs_all_vlans,
            resigned: self.leases.ask(|gateway| gateway.claims().resigned()),
            applied,
            forwarded: Some(forwarded),
            takeovers,
            findings,
            has_lost_tunnels: has_lost_tunnels(&self.shared),
            // The cluster knows the rest itself.
            ..Report::default()
        });
    }

    /// This host could forward VLANs that need a lease, has none, and does not forward them by its claims either.
    fn is_unleased(&self, state: &Replicated) -> bool {
        let me = state.members.by_name(&self.shared.host.name).map(|member| member.id);
        let lines = state.assignments.iter().flat_map(|rights| rights.leased());
        let has_part = lines.flat_map(Line::holders).any(|holder| Some(holder) == me);
        has_part
            && self.cluster.leases().is_some_and(|leases| leases.overview().lease.is_none())
            && !needs_lease(state, &forwarding::vlans(&self.shared, &self.leases))
    }

    /// Hands the control thread the revisions that the other members run.
    fn share_revisions(&self, state: &Replicated, reports: &BTreeMap<Name, Heard>) {
        let now = self.shared.now();
        let recent = reports.iter().filter(|(_, heard)| heard.age < SILENCE);
        let revisions = recent.map(|(host, heard)| ReportedRevision {
            host: host.clone(),
            runs: (state.cluster, heard.report.programmed),
            heard: now.saturating_sub(heard.age),
        });
        self.control.revisions(revisions.collect());
    }

    /// Hands the control thread the key of probes.
    fn share_key(&mut self) {
        if let Some(HeartbeatKey { cluster, id, key }) = self.cluster.pulse_key(self.keyed)
            && self.control.set_key(cluster, key)
        {
            self.keyed = Some(id);
        }
    }

    /// Leaves aggregations that hosts share once a drained host has handed over what it flooded there, and comes
    /// back to them as soon as it may.
    fn hold(&mut self, state: &Replicated) {
        let is_alone = self.leases.ask(|gateway| gateway.claims().is_alone());
        let is_drained = self.is_drained(state) && !is_alone;
        let is_quiet = is_drained && forwarding::link_count(&self.shared, &self.leases) == 0;
        self.quiet = if is_quiet { self.quiet.saturating_add(1) } else { 0 };
        // Other hosts send here until all of them have heard that another one forwards.
        let has_waited = LOOK.saturating_mul(self.quiet) >= self.leases.timing().drained_in_lag();
        let is_held = if self.is_held { is_drained } else { has_waited };
        if is_held != self.is_held && self.control.hold(is_held.then_some(Hold::Draining)) {
            self.is_held = is_held;
        }
    }

    /// A host whose log has diverged runs another site than its cluster, so it adopts no more than a drained one.
    fn resign_if_unfit(&self, state: &Replicated) {
        let fault = self.cluster.storage_fault();
        let is_diverged = fault.is_some_and(|fault| fault.kind == FaultKind::Diverged);
        self.leases.handle(Event::Set(Setting::Drained(is_diverged || self.is_drained(state))));
    }

    /// By host, the gateway bridges on which it would take no VLAN over.
    fn resigned(&self, reports: &BTreeMap<Name, Heard>) -> BTreeMap<Name, BTreeSet<Name>> {
        let own = self.leases.ask(|gateway| gateway.claims().resigned());
        let others = reports.iter().filter(|(_, heard)| !heard.report.resigned.is_empty());
        let others = others.map(|(host, heard)| (host.clone(), heard.report.resigned.clone()));
        others.chain([(self.shared.host.name.clone(), own)]).collect()
    }

    fn is_drained(&self, state: &Replicated) -> bool {
        let me = state.members.by_name(&self.shared.host.name).map(|member| member.id);
        me.is_some_and(|me| state.drained.contains_key(&me))
    }

    /// Whether BFD says that a tunnel reaches this host.
    fn is_tunnelled_to(&self, host: &Name) -> bool {
        self.shared.protocols.get().peer(host).is_some_and(|peer| peer.bfd.is_some())
            && !self.shared.site().view.peers_down.contains(host)
    }

    /// Stops BFD with the hosts that share no bridge. After a crash the store can be behind the site that
    /// runs, and then cannot tell which those are.
    fn spare_unrelated_hosts(&self, state: &Replicated) {
        if state.revision >= self.shared.site().revision {
            self.shared.protocols.set_idle_hosts(self.cluster.unrelated_hosts());
        }
    }

    /// What operators have to know of the cluster.
    fn look(&mut self) {
        self.share_key();
        let state = self.cluster.state();
        self.resign_if_unfit(&state);
        self.hold(&state);
        self.spare_unrelated_hosts(&state);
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
        let overview = self.cluster.leases().map(cluster::leases::Leases::overview);
        let pulse_gap_max = overview.as_ref().map(|overview| overview.held_up_max);
        let coverage = self.cluster.coverage();
        // Pulses go another way than reports. And who takes no part in the cluster misses everybody.
        let may_miss_guards = self.cluster.trouble().is_none()
            && !coverage.evidence.forwarding.values().any(|vlans| needs_lease(&state, vlans))
            && overview.as_ref().is_none_or(|overview| overview.lease.is_none());
        let Overview { view: members, paths, failed, committed, .. } =
            overview.map(Arc::unwrap_or_clone).unwrap_or_default();
        let is_missed = |name: &Name| {
            let member = state.members.by_name(name).and_then(|member| members.get(&member.id));
            member.is_some_and(|seen| !seen.is_alive && seen.silence >= MISSED)
        };
        let is_silent = |member: &(&Name, &Duration)| {
            let age = age(member);
            age >= SILENCE || age >= MISSED && is_missed(member.0)
        };
        let silent = self.members.iter().filter(is_silent);
        let silent: Vec<Name> = silent.map(|(name, _)| name.clone()).collect();
        let is_alive = |name: &Name| {
            let member = state.members.by_name(name).and_then(|member| members.get(&member.id));
            member.is_some_and(|seen| seen.is_alive)
        };
        let gone = silent
            .iter()
            .filter(|host| !self.is_tunnelled_to(host) && !is_alive(host))
            .cloned()
            .collect();
        let mut stranded = stranded(&state, &reports);
        // Heartbeats tell of failed trunks while no report arrives.
        if state.assignments.as_ref().is_some_and(|known| known.generation() == committed) {
            stranded.extend(failed.trunks);
        }
        let (resigned, forwarding) =
            (self.resigned(&reports), coverage.evidence.forwarding.clone());
        let missing =
            Missing { silent: silent.clone(), gone, stranded, paths, resigned, forwarding };
        let found = self.weakness.look(&state, &members, &missing);
        self.unleased =
            self.is_unleased(&state).then(|| self.unleased.unwrap_or(self.shared.now()));
        let now = (self.cluster.options().wall)();
        let view = ClusterView {
            leaderless: status.leaderless,
            trouble: self.cluster.trouble(),
            storage: self.cluster.storage_fault(),
            member_storage: cluster::host::StorageFault::of_voters(&state, &reports),
            rotation: state.rotation_progress(),
            silent,
            lost_paths: lost_paths(&state, &missing.paths),
            probe_envelope: probe_envelope(&state, &reports),
            refusals: MemberRefusal::of_others(&state, &reports),
            slack: self.leases.timing().slack,
            unleased: self.unleased.map(|since| self.shared.now().saturating_sub(since)),
            pulse_gap_max: pulse_gap_max.filter(|gap| !gap.is_zero()),
            unguarded: unguarded(&state),
            drained: drained(&state, now),
            weak: found.weak,
            waiting: still_waiting(found.waiting, &coverage),
            lost_guards: if may_miss_guards { found.lost_arbiters } else { Vec::new() },
            trial: state.trial.map(|trial| trial.revision).zip(status.trial_left),
        };
        self.shared.observed.lock().cluster = view;
    }
}
