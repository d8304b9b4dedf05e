//! Drives [`failover::coordinator::Coordinator`] with the log, and gives the heartbeat thread its key and addresses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::assignment::{Assignment, Generation, Incarnation};
use bridge_model::replicated::{self, LogVersion, NodeId, Replicated};
use cluster_raft::store::Identity;
use failover::Timing;
use failover::coordinator::{Action, Coordinator, Event};
use failover::heartbeat::Format;
use failover::member::{self, Failed, Overview};
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::contacts::Contacts;
use super::membership::registration::author;
use super::state::Shared;
use super::underlay::Underlay;
use crate::leases::{Command, HeartbeatThread};

/// Interval at which the members' log versions are compared to choose the heartbeat format.
const FORMAT_CHECK: Duration = Duration::from_millis(500);
/// A member whose last report is younger than this can be asked for log entries.
const REACHABLE: Duration = Duration::from_secs(2);

/// Runs the fail-over coordinator for as long as the host keeps this member identity, even if its store fails.
pub(super) async fn run(shared: Arc<Shared>, me: Identity, heartbeat_thread: HeartbeatThread) {
    let mut heard = shared.report_updates.subscribe();
    // If no file descriptor is available for failure notifications, failures are detected at the next periodic review
    // instead.
    let failures = heartbeat_thread.failures().ok();
    let mut review = interval(Timing::REVIEW);
    review.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (coordinator, started) = (Coordinator::new(me.node), Instant::now());
    let (proposal, notified) = (JoinSet::new(), Notified::default());
    let contacts = Contacts::new(me.node);
    let underlay = Underlay::new(Arc::clone(&shared), heartbeat_thread.clone(), me.node);
    let mut driver = Driver {
        coordinator,
        started,
        shared,
        me,
        heartbeat_thread,
        contacts,
        underlay,
        proposal,
        notified,
    };
    loop {
        let failure = async {
            match &failures {
                Some(failures) => failures.wait().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            _ = review.tick() => {}
            () = failure => {}
            // Skip the rest of this iteration, so that a refused assignment is not proposed again before the next
            // periodic review.
            Some(_) = driver.proposal.join_next() => {
                driver.handle(Event::Answered);
                continue;
            }
            // A host without heartbeats learns of failures from other members' reports.
            Ok(()) = heard.changed(), if !driver.notified.has_begun => {}
        }
        let state = driver.shared.newest().state;
        driver.notify_divergence();
        driver.notify_addresses(&state);
        driver.follow(&state);
        driver.underlay.follow(&state);
        let overview = driver.heartbeat_thread.overview();
        driver.share_failures(&overview);
        if driver.notified.has_begun {
            let leader = driver.shared.leader();
            if leader.is_none() && driver.is_fetching(&state) {
                driver.handle(Event::Fetching);
            }
            driver.handle(Event::Review { state: &state, overview: &overview, leader });
        }
    }
}

async fn propose(shared: Arc<Shared>, assignment: Box<Assignment>) {
    // Without a usable store, leave the proposal to another member.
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
    heartbeat_thread: HeartbeatThread,
    contacts: Contacts,
    underlay: Underlay,
    /// The task that proposes a new DF assignment. It runs separately because a dead leader can block it for seconds,
    /// just when failures must be reported to other members.
    proposal: JoinSet<()>,
    notified: Notified,
}

/// The values last sent to the heartbeat thread.
#[derive(Default)]
struct Notified {
    has_begun: bool,
    is_diverged: Option<bool>,
    format: Format,
    format_checked: Option<Instant>,
    failed: Failed,
    /// The assignment generation to which `failed` applies. Used only on a host that sends no heartbeats.
    failed_in: Option<Generation>,
}

impl Driver {
    fn handle(&mut self, event: Event<'_>) {
        for action in self.coordinator.handle(self.started.elapsed(), event) {
            match action {
                Action::SendOrder(order) => self.heartbeat_thread.send(Command::Member(order)),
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

    fn notify_divergence(&mut self) {
        let is_diverged = self.shared.divergence().is_some();
        if self.notified.is_diverged.replace(is_diverged) != Some(is_diverged) {
            self.heartbeat_thread.send(Command::Member(member::Order::Diverged(is_diverged)));
        }
    }

    fn follow(&mut self, state: &Replicated) {
        let Some(member) = state.members.get(self.me.node) else { return };
        let begun = self.shared.begun(self.me).filter(|begun| member.incarnation >= *begun);
        let Some(incarnation) = begun.map(Incarnation) else { return };
        self.notify_format(state);
        self.handle(Event::State(state, incarnation));
        // Check the role first: the key is read from disk, and compute hosts would look for it in vain on every
        // iteration.
        if !self.notified.has_begun
            && member.role.may_vote()
            && let Some(trust) = self.shared.trust()
            // Hold the lock until the command is sent, so that a rotation's newer key arrives after it.
            && let Some(held) = &*trust.heartbeat_key()
        {
            let key = Box::new(held.key.clone());
            self.heartbeat_thread.send(Command::Begin { me: member.id, incarnation, key });
            self.notified.has_begun = true;
        }
    }

    /// Sends the heartbeat thread the newest format that every member can read. A silent member counts with its last
    /// reported version, because a failure is the worst time to fall back to a format that carries less.
    fn notify_format(&mut self, state: &Replicated) {
        if self.notified.format_checked.is_some_and(|at| at.elapsed() < FORMAT_CHECK) {
            return;
        }
        self.notified.format_checked = Some(Instant::now());
        let reported =
            |member| Some(self.shared.report_of(state.members.get(member)?)?.report.log_version);
        let supported = |member| {
            if member == self.me.node { Some(LogVersion::NEWEST) } else { reported(member) }
        };
        let format = Format::of(state.common_log_version(supported));
        if std::mem::replace(&mut self.notified.format, format) != format {
            self.heartbeat_thread.send(Command::Format(format));
        }
    }

    fn notify_addresses(&mut self, state: &Arc<Replicated>) {
        if let Some(addresses) = self.contacts.follow(state, &self.heartbeat_thread.overview()) {
            self.heartbeat_thread.send(Command::Addresses(addresses.clone()));
        }
    }

    /// Whether this member cannot write its store, but reaches another member from which it fetches the log.
    fn is_fetching(&self, state: &Replicated) -> bool {
        let hubs = state.members.iter().filter(|member| member.role.may_vote());
        self.shared.write_age().is_none_or(|age| age >= Timing::LEADERLESS)
            && hubs.filter_map(|hub| self.shared.report_of(hub)).any(|heard| heard.age < REACHABLE)
    }

    /// Withdraws the MACs behind fenced members. A host without heartbeats learns of failures from the other members.
    fn share_failures(&mut self, overview: &Overview) {
        let failed = if self.notified.has_begun {
            self.shared.set_failed(overview.committed, &overview.failed);
            self.underlay.notify(overview);
            overview.failed.clone()
        } else {
            let generation = self.coordinator.generation();
            if std::mem::replace(&mut self.notified.failed_in, generation) != generation {
                self.notified.failed.members.clear();
            }
            let by_others =
                |generation| self.underlay.failed_by_others(generation, &self.notified.failed);
            generation.map_or_else(Failed::default, by_others)
        };
        if failed == self.notified.failed {
            return;
        }
        if !self.notified.has_begun {
            self.heartbeat_thread.send(Command::Member(member::Order::Failed(failed.clone())));
        }
        let newly: BTreeSet<NodeId> = &failed.members - &self.notified.failed.members;
        if !newly.is_empty() {
            self.shared.silence(&newly);
        }
        self.notified.failed = failed;
    }
}
