//! One iteration of MAC sync: announces local MACs and installs remote ones.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Members, NodeId};
use bridge_model::types::{BridgePortId, Fid, IndividualMac, MacAddr};
use cluster::macs::{DomainId, Effect, Registry};
use failover::Timing;
use fwd::{AnnounceResult as Told, Change, Learner};
use parking_lot::MutexGuard;

use super::backlog::Backlog;
use super::comparison::Comparison;
use super::ports::{UsedPorts, has_gained_segment};
use super::routes::{Route, Routes, has_toggled_vni, removed_domains};
use super::withdrawals::{HeldWithdrawals, Withdrawal};
use super::{Exchange, JOURNAL};
use crate::state::Shared;

/// Maximum number of remote MAC installs and removals applied each time the learner's lock is taken.
const BATCH: usize = 2048;
/// Maximum number of MACs passed to the registry each time its lock is taken.
const SLICE: usize = 4096;
/// Interval at which the cluster members are reread, and remote MACs that had no bridge port are retried.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// Interval for logging MACs that a limit refused.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// Where another host says that a MAC is.
#[derive(Clone, Copy)]
enum Place {
    /// Behind a host or on a segment.
    At(BridgePortId),
    /// Behind a host to which the tables have no tunnel.
    Unreachable,
    /// Behind an external VTEP, with this host's tunnel to it if the tables have one.
    Vtep(Option<BridgePortId>),
    Withdrawn,
}

/// A remote MAC to install or withdraw.
struct Entry {
    domain_id: DomainId,
    owner: NodeId,
    fid: Fid,
    mac: IndividualMac,
    place: Place,
}

/// Synchronises the MAC table with the registry.
pub(super) struct MacSync<E> {
    pub(super) shared: Arc<Shared>,
    exchange: E,
    routes: Routes,
    /// Identity of the registry whose IDs are cached.
    identity: u64,
    ports: UsedPorts,
    effects_seen: Option<u64>,
    last_check: Option<Duration>,
    hosts: Members,
    /// The full comparison of registry and table, if one is in progress.
    comparison: Option<Comparison>,
    held: HeldWithdrawals,
    backlog: Backlog,
    /// When to announce the MACs of its trunks or behind VTEPs that only this host may know.
    inherited_due: Option<Duration>,
    /// Registry domains with MACs that had no bridge port.
    unresolved: BTreeSet<DomainId>,
    /// Registry domains with MACs that a limit refused. They are replayed when the site changes.
    over_limit: BTreeSet<DomainId>,
    /// Number of remote MACs that a limit refused.
    pub(super) refused: u64,
    /// The value of `refused` at the last log message, and the time of that message.
    reported: (u64, Duration),
}

impl<E: Exchange> MacSync<E> {
    pub(super) fn new(shared: Arc<Shared>, exchange: E) -> Self {
        shared.learning.lock().learner.keep_changes(JOURNAL);
        let routes = Routes::new(shared.site(), Members::default());
        let ports = UsedPorts::new(shared.site());
        Self {
            shared,
            exchange,
            routes,
            identity: 0,
            ports,
            effects_seen: None,
            last_check: None,
            hosts: Members::default(),
            comparison: Some(Comparison::default()),
            held: HeldWithdrawals::default(),
            backlog: Backlog::default(),
            inherited_due: None,
            unresolved: BTreeSet::new(),
            over_limit: BTreeSet::new(),
            refused: 0,
            reported: (0, Duration::ZERO),
        }
    }

    /// Runs one iteration. Returns true if there was work.
    pub(super) fn run_once(&mut self) -> bool {
        let now = self.shared.now();
        let is_check_due =
            self.last_check.is_none_or(|at| now.saturating_sub(at) >= CHECK_INTERVAL);
        if is_check_due {
            self.last_check = Some(now);
            self.hosts = self.exchange.hosts();
            self.follow_registry();
            self.release_ids();
            self.report_refused(now);
        }
        self.follow_site(is_check_due);
        let released = self.release_withdrawals();
        self.announce_inherited();
        let sent = self.send();
        let applied = self.apply();
        released || sent || applied
    }

    /// Whether work is in progress that needs polling, because no notification will trigger its next step.
    pub(super) fn is_waiting(&self) -> bool {
        self.comparison.is_some() || self.last_check.is_none()
    }

    /// Runs `work` on the registry. Returns `None` if the registry was replaced, which invalidates the cached IDs.
    pub(super) fn with_registry<T>(
        &mut self,
        work: impl FnOnce(&mut Registry, &mut Routes) -> T,
    ) -> Option<T> {
        let (routes, identity) = (&mut self.routes, self.identity);
        let result = self.exchange.with_macs(|registry| {
            (registry.identity() == identity).then(|| work(registry, routes))
        });
        if result.is_none() {
            (self.last_check, self.effects_seen) = (None, None);
        }
        result
    }

    /// Detects a replaced registry, and starts a full resync in both directions.
    fn follow_registry(&mut self) {
        let counter = self.exchange.effects_counter();
        if self.effects_seen == Some(counter) {
            return;
        }
        let identity = self.exchange.with_macs(|registry| registry.identity());
        if identity == self.identity {
            return;
        }
        self.identity = identity;
        self.routes = Routes::new(self.shared.site(), self.hosts.clone());
        self.ports = UsedPorts::new(Arc::clone(self.routes.site()));
        (self.comparison, self.effects_seen) = (Some(Comparison::default()), None);
        self.held = HeldWithdrawals::default();
        self.unresolved.clear();
        self.over_limit.clear();
    }

    /// Lets the registry release the IDs that it no longer needs, and forgets them here.
    pub(super) fn release_ids(&mut self) {
        let now = self.exchange.now();
        self.exchange.with_macs(|registry| {
            if registry.identity() == self.identity
                && registry.release_ids(now, self.held.domains())
            {
                self.routes.forget_released(registry);
                for domains in [&mut self.unresolved, &mut self.over_limit] {
                    domains.retain(|domain_id| registry.domain_of(*domain_id).is_some());
                }
            }
        });
    }

    fn follow_site(&mut self, is_check_due: bool) {
        let site = self.shared.site();
        let is_same = self.routes.is_of(&site, &self.hosts);
        let retries = is_check_due && !self.unresolved.is_empty();
        if is_same && !retries {
            return;
        }
        let now = self.exchange.now();
        if self.routes.lacks_gateway(&site, &self.hosts) {
            self.announce_inherited_by(now);
        } else if has_gained_segment(self.routes.site(), &site) {
            self.announce_inherited_by(now + self.hold_time());
        }
        let gone = self.ports.follow(&site);
        let removed = removed_domains(self.routes.site(), &site);
        if has_toggled_vni(self.routes.site(), &site) {
            self.comparison = Some(Comparison::default());
        }
        let hosts = self.hosts.clone();
        let mut replay = std::mem::take(&mut self.unresolved);
        if !is_same {
            replay.append(&mut self.over_limit);
        }
        let followed = self.with_registry(|registry, routes| {
            for port in gone {
                let port_id = registry.port(&port);
                registry.port_gone(port_id);
            }
            registry.domains_gone(now, &removed);
            if !is_same {
                replay.append(&mut routes.follow(site, hosts, registry));
            }
            if !replay.is_empty() {
                registry.replay(replay);
            }
        });
        if followed.is_some() {
            self.effects_seen = None;
        }
    }

    /// Whether the MAC table and the cached ID mappings belong to the same image. They briefly differ between
    /// installing an image and publishing its site.
    pub(super) fn is_in_step(&self, learner: &Learner) -> bool {
        learner.epoch() == Some(self.routes.site().epoch)
    }

    /// Announces locally learned MACs.
    fn send(&mut self) -> bool {
        // Use the registry's clock, which started later than the daemon's.
        let now = self.exchange.now();
        let is_holding = self.backlog.is_holding(now);
        if let Some(comparison) = self.comparison.take() {
            let (rest, did_something) = self.compare(now, comparison);
            self.comparison = rest;
            // A local change can make another host's announcement of the same MAC take effect, so poll the registry's
            // effects again.
            self.effects_seen = None;
            return did_something;
        }
        let changes = {
            let mut learning = self.shared.learning.lock();
            let learner = &mut learning.learner;
            let is_backlog_due = !is_holding && !self.backlog.is_empty();
            if !(learner.has_changes() || is_backlog_due) || !self.is_in_step(learner) {
                return false;
            }
            let mut changes = learner.drain_changes();
            if is_holding {
                self.backlog.hold(changes.list.extract_if(.., |change| {
                    change.bridge_port.is_some_and(|port| learner.is_vtep(change.fid, port))
                }));
            } else {
                changes.list.extend(self.backlog.release(|change| learner.is_current(change)));
            }
            changes
        };
        if changes.overflowed {
            self.comparison = Some(Comparison::default());
            return true;
        }
        for changes in changes.list.chunks(SLICE) {
            // If the registry was replaced, these changes are dropped, and the resync covers them.
            let announced = self.with_registry(|registry, routes| {
                announce(registry, routes, now, changes);
            });
            if announced.is_none() {
                break;
            }
        }
        self.effects_seen = None;
        true
    }

    /// Installs remote announcements in the table.
    fn apply(&mut self) -> bool {
        let counter = self.exchange.effects_counter();
        let is_known = self.effects_seen == Some(counter);
        if is_known || !self.is_in_step(&self.shared.learning.lock().learner) {
            return false;
        }
        let taken = self.with_registry(|registry, routes| {
            let effects = registry.effects(BATCH);
            let entry = |effect: &Effect| resolve(registry, routes, *effect);
            let entries: Vec<Entry> = effects.iter().filter_map(entry).collect();
            (entries, effects.len(), registry.has_effects())
        });
        let Some((entries, count, has_more)) = taken else { return false };
        if !has_more {
            self.effects_seen = Some(counter);
        }
        if !entries.is_empty() {
            let held_until = self.exchange.now() + self.hold_time();
            let mut learning = self.shared.learning.lock();
            for entry in entries {
                if let Some(withdrawal) = self.segment_withdrawal(&learning.learner, &entry) {
                    learning.learner.start_ageing(entry.fid, entry.mac);
                    self.held.hold(held_until, withdrawal);
                    continue;
                }
                match install(&mut learning.learner, &entry) {
                    Told::Done | Told::Static | Told::LearningOff => {}
                    Told::NoBridgePort => {
                        self.unresolved.insert(entry.domain_id);
                    }
                    Told::Refused => {
                        self.refused += 1;
                        self.over_limit.insert(entry.domain_id);
                    }
                }
            }
        }
        count > 0 || has_more
    }

    /// How long the withdrawal of a segment's MAC waits for the news of a takeover, or of the MAC's move.
    fn hold_time(&self) -> Duration {
        Timing::of(self.routes.site().topology.failover.unwrap_or_default()).takeover_watch()
    }

    /// Returns the withdrawal, if `entry` withdraws a MAC of an Ethernet segment that another trunk may take over.
    fn segment_withdrawal(&self, learner: &Learner, entry: &Entry) -> Option<Withdrawal> {
        let Entry { domain_id, owner, fid, mac, place: Place::Withdrawn } = *entry else {
            return None;
        };
        // The entry may be on a segment because the MAC has moved there, which the withdrawal must not undo.
        let segment = learner.announced_at(fid, mac)?;
        let may_be_taken_over = match self.routes.trunks_into(domain_id, segment) {
            0 => false,
            // The old forwarder's trunk may just have been deleted.
            1 => learner.live().takeover_monitor().is_active(),
            _ => true,
        };
        may_be_taken_over.then_some(Withdrawal { domain_id, segment, owner, mac })
    }

    /// Removes the MACs of the withdrawals that are due, unless a takeover has moved their segment away from the
    /// withdrawing host. Returns true if any was due.
    fn release_withdrawals(&mut self) -> bool {
        if self.held.is_empty() {
            return false;
        }
        let now = self.exchange.now();
        let mut learning = self.shared.learning.lock();
        if learning.learner.live().takeover_monitor().is_active() {
            drop(learning);
            if let Some(held_until) = self.held.record_takeover() {
                self.announce_inherited_by(held_until);
            }
            return false;
        }
        let mut released = 0;
        while released < BATCH {
            let is_from_takeover = self.held.is_from_takeover();
            let Some(due) = self.held.take_due(now) else { break };
            released += 1;
            let stays =
                is_from_takeover && !self.routes.leads_to(due.domain_id, due.segment, due.owner);
            if let Some(fid) = self.routes.fid(due.domain_id).filter(|_| !stays) {
                learning.learner.remove_unannounced(fid, due.mac, due.segment);
            }
        }
        MutexGuard::unlock_fair(learning);
        released > 0
    }

    fn announce_inherited_by(&mut self, deadline: Duration) {
        self.inherited_due = Some(self.inherited_due.map_or(deadline, |due| due.min(deadline)));
    }

    /// Starts a comparison if one is due. Frames cause no learn event for the MACs that the new forwarder already has
    /// on the segment, and a silent end host behind a VTEP sends none. The takeover monitor is not awaited, because
    /// each assignment prolongs it.
    fn announce_inherited(&mut self) {
        if self.comparison.is_none()
            && self.inherited_due.take_if(|due| *due <= self.exchange.now()).is_some()
        {
            self.comparison = Some(Comparison::inheriting());
        }
    }

    fn report_refused(&mut self, now: Duration) {
        let (reported, at) = self.reported;
        if self.refused > reported && now.saturating_sub(at) >= REPORT_INTERVAL {
            let stations = self.refused - reported;
            tracing::warn!(
                stations,
                "MACs from other hosts exceed a MAC limit, or the MAC table is full"
            );
            self.reported = (self.refused, now);
        }
    }
}

/// Passes MAC table changes to the registry.
fn announce(registry: &mut Registry, routes: &mut Routes, now: Duration, changes: &[Change]) {
    for change in changes {
        match routes.outward(change.fid, change.bridge_port, registry) {
            Route::Here(domain_id, port_id) => {
                registry.learned(now, domain_id, change.mac, port_id);
            }
            Route::Vtep(domain_id, port_id) if change.is_news => {
                registry.learned(now, domain_id, change.mac, port_id);
            }
            Route::Vtep(domain_id, port_id) => registry.holds(now, domain_id, change.mac, port_id),
            Route::Elsewhere(domain_id) if change.is_news => {
                registry.left(now, domain_id, change.mac);
            }
            Route::Elsewhere(domain_id) => registry.gone(now, domain_id, change.mac),
            Route::External(domain_id) => registry.learned_externally(now, domain_id, change.mac),
            Route::Private => {}
        }
    }
}

fn install(learner: &mut Learner, &Entry { fid, mac, place, .. }: &Entry) -> Told {
    match place {
        Place::At(bridge_port) => learner.apply_announcement(fid, mac, Some(bridge_port)),
        Place::Unreachable => {
            learner.remove_from_vtep(fid, mac);
            Told::Done
        }
        Place::Vtep(tunnel) => learner.apply_hearsay(fid, mac, tunnel),
        Place::Withdrawn => learner.apply_announcement(fid, mac, None),
    }
}

/// Converts an effect to a table entry. Returns `None` if its bridge is not in this host's tables.
fn resolve(registry: &Registry, routes: &mut Routes, effect: Effect) -> Option<Entry> {
    let (domain_id, mac, owner, port_id) = match effect {
        Effect::Install { domain: domain_id, mac, owner, port: port_id } => {
            (domain_id, mac, owner, Some(port_id))
        }
        Effect::Remove { domain: domain_id, mac, owner } => (domain_id, mac, owner, None),
    };
    let mac = IndividualMac::try_from(MacAddr::from_u64(mac)).ok()?;
    let inward = routes.inward(domain_id, owner, registry)?;
    let fid = inward.fid?;
    let place = match port_id.map(|port_id| registry.port_of(port_id)) {
        Some(Some(port)) if port.peer().is_some() => Place::Vtep(routes.tunnel(domain_id, port)),
        Some(port) => inward.bridge_port(owner, port).map_or(Place::Unreachable, Place::At),
        None => Place::Withdrawn,
    };
    Some(Entry { domain_id, owner, fid, mac, place })
}
