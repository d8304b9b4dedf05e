//! Drives [`failover::coordinator::Coordinator`] with the log, and gives the heartbeat thread its key and addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Generation, Incarnation};
use bridge_model::replicated::{self, LogVersion, NodeId, Replicated};
use cluster_raft::store::Identity;
use failover::Timing;
use failover::coordinator::{self, Action, Coordinator, Event};
use failover::heartbeat::Format;
use failover::member::{self, Failed, Overview};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::membership::registration::author;
use super::resolver::Resolver;
use super::state::Shared;
use super::underlay::Underlay;
use crate::leases::{Leases, Order};

/// How often the releases of the members are compared.
const FORMAT_CHECK: Duration = Duration::from_millis(500);
/// A member whose last report is younger than this can be asked for log entries.
const REACHABLE: Duration = Duration::from_secs(2);

/// Runs for as long as the host is this member, whatever becomes of its store.
pub(super) async fn run(shared: Arc<Shared>, me: Identity, leases: Leases) {
    let mut heard = shared.heard.subscribe();
    // Without a descriptor to spare, failures are found at the next review.
    let failures = leases.failures().ok();
    let mut review = interval(Timing::REVIEW);
    review.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (coordinator, started) = (Coordinator::new(me.node), Instant::now());
    let (proposal, told) = (JoinSet::new(), Told::default());
    let underlay = Underlay::new(Arc::clone(&shared), leases.clone(), me.node);
    let mut driver = Driver { coordinator, started, shared, me, leases, underlay, proposal, told };
    loop {
        let failure = async {
            match &failures {
                Some(failures) => failures.hear().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = review.tick() => {}
            () = failure => {}
            // An assignment that was refused is not proposed again before the next review.
            Some(_) = driver.proposal.join_next() => {
                driver.handle(Event::Answered);
                continue;
            }
            // A host that hears no arbiters is told of failures.
            Ok(()) = heard.changed(), if !driver.told.has_begun => {}
        }
        let state = driver.shared.newest().state;
        driver.tell_divergence();
        driver.tell_addresses(&state);
        driver.follow(&state);
        driver.underlay.follow(&state);
        let overview = driver.leases.overview();
        driver.share_failures(&overview);
        if driver.told.has_begun {
            let leader = driver.shared.status().leader;
            if leader.is_none() && driver.is_fetching(&state) {
                driver.handle(Event::Fetching);
            }
            driver.handle(Event::Review { state: &state, overview: &overview, leader });
        }
    }
}

async fn propose(shared: Arc<Shared>, assignment: Box<Assignment>) {
    // Without a store this member leaves the proposal to the next one.
    let Ok(node) = shared.node() else { return };
    let generation = assignment.generation;
    match node.propose(replicated::Action::Grant(assignment), author(&shared), None).await {
        Ok(_) => tracing::info!(%generation, "a new forwarder assignment is in effect"),
        Err(error) => {
            tracing::debug!(%generation, %error, "the forwarder assignment was not committed");
        }
    }
}

struct Driver {
    coordinator: Coordinator,
    started: Instant,
    shared: Arc<Shared>,
    me: Identity,
    leases: Leases,
    underlay: Underlay,
    /// A task of its own: a dead leader may not answer for seconds, and that is when failures have to be shared.
    proposal: JoinSet<()>,
    told: Told,
}

/// What the heartbeat thread was told.
#[derive(Default)]
struct Told {
    has_begun: bool,
    is_diverged: Option<bool>,
    addresses: BTreeMap<NodeId, Vec<String>>,
    resolver: Resolver,
    resolved: Option<BTreeMap<NodeId, Vec<SocketAddr>>>,
    format: Format,
    format_checked: Option<Instant>,
    failed: Failed,
    /// The generation of `failed`, on a host without heartbeats.
    failed_in: Option<Generation>,
}

impl Driver {
    fn handle(&mut self, event: Event<'_>) {
        for action in self.coordinator.handle(self.started.elapsed(), event) {
            match action {
                Action::Tell(order) => self.leases.tell(Order::Member(order)),
                Action::Propose(assignment) => {
                    self.proposal = JoinSet::new();
                    self.proposal.spawn(propose(Arc::clone(&self.shared), assignment));
                }
                Action::Impossible(error) => {
                    tracing::error!(%error, "cannot assign designated forwarders across so many hosts");
                }
            }
        }
    }

    fn tell_divergence(&mut self) {
        let is_diverged = self.shared.divergence().is_some();
        if self.told.is_diverged.replace(is_diverged) != Some(is_diverged) {
            self.leases.tell(Order::Member(member::Order::Diverged(is_diverged)));
        }
    }

    fn follow(&mut self, state: &Replicated) {
        let Some(member) = state.members.get(self.me.node) else { return };
        let begun = self.shared.begun(self.me).filter(|begun| member.incarnation >= *begun);
        let Some(incarnation) = begun.map(Incarnation) else { return };
        self.tell_format(state);
        self.handle(Event::State(state, incarnation));
        // The key is read from disk, where other roles would look for it in vain at every turn.
        if !self.told.has_begun
            && member.role.may_vote()
            && let Some(trust) = self.shared.trust()
            // Held until the order is given, so that a rotation's newer key comes after it.
            && let Some(held) = &*trust.heartbeat_key()
        {
            let key = Box::new(held.key.clone());
            self.leases.tell(Order::Begin { me: member.id, incarnation, key });
            self.told.has_begun = true;
        }
    }

    /// The newest heartbeat format that every member reads. A silent member counts with the release that it reported
    /// last: a failure is the worst time to fall back to a format that carries less.
    fn tell_format(&mut self, state: &Replicated) {
        if self.told.format_checked.is_some_and(|at| at.elapsed() < FORMAT_CHECK) {
            return;
        }
        self.told.format_checked = Some(Instant::now());
        let reported =
            |member| Some(self.shared.report_of(state.members.get(member)?)?.report.log_version);
        let supported = |member| {
            if member == self.me.node { Some(LogVersion::NEWEST) } else { reported(member) }
        };
        let format = Format::of(state.common_log_version(supported));
        if std::mem::replace(&mut self.told.format, format) != format {
            self.leases.tell(Order::Format(format));
        }
    }

    fn tell_addresses(&mut self, state: &Replicated) {
        let address = |id: NodeId| {
            // A removed arbiter stays where it was.
            let member =
                state.members.get(id).map(|member| state.addresses_of(member).cloned().collect());
            let all: Vec<_> = member.or_else(|| self.told.addresses.get(&id).cloned())?;
            (id != self.me.node && !all.is_empty()).then_some((id, all))
        };
        let contacts = coordinator::contacts(state, &self.leases.overview());
        let addresses: BTreeMap<NodeId, Vec<String>> =
            contacts.into_iter().filter_map(address).collect();
        let mut resolve =
            |all: &[String]| all.iter().filter_map(|one| self.told.resolver.get(one)).collect();
        let resolved: BTreeMap<_, Vec<_>> =
            addresses.iter().map(|(id, all)| (*id, resolve(all))).collect();
        self.told.addresses = addresses;
        if self.told.resolved.as_ref() != Some(&resolved) {
            self.told.resolved = Some(resolved.clone());
            self.leases.tell(Order::Addresses(resolved));
        }
    }

    /// Whether this member cannot write its store, and reaches another from which it fetches the log.
    fn is_fetching(&self, state: &Replicated) -> bool {
        let hubs = state.members.iter().filter(|member| member.role.may_vote());
        self.shared.write_age().is_none_or(|age| age >= Timing::LEADERLESS)
            && hubs.filter_map(|hub| self.shared.report_of(hub)).any(|heard| heard.age < REACHABLE)
    }

    /// Withdraws the MACs behind fenced members. A host without heartbeats hears of failures from the others.
    fn share_failures(&mut self, overview: &Overview) {
        let failed = if self.told.has_begun {
            self.shared.tell_failed(overview.committed, &overview.failed);
            self.underlay.notify(overview);
            overview.failed.clone()
        } else {
            let generation = self.coordinator.generation();
            if std::mem::replace(&mut self.told.failed_in, generation) != generation {
                self.told.failed.members.clear();
            }
            let by_others =
                |generation| self.underlay.failed_by_others(generation, &self.told.failed);
            generation.map_or_else(Failed::default, by_others)
        };
        if failed == self.told.failed {
            return;
        }
        if !self.told.has_begun {
            // First: a host keeps the MACs of a segment if it knows why they are withdrawn.
            self.leases.tell(Order::Member(member::Order::Failed(failed.clone())));
        }
        let newly: BTreeSet<NodeId> = &failed.members - &self.told.failed.members;
        if !newly.is_empty() {
            self.shared.silence(&newly);
        }
        self.told.failed = failed;
    }
}
