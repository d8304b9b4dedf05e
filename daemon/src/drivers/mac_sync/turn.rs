//! One turn of the bridge: out what was learned here, in what others announce.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Members, NodeId};
use bridge_model::types::{Fid, IndividualMac, MacAddr, MemberId};
use cluster::macs::{DomainId, Effect, Registry};
use fwd::{Change, Learner, Shared as Told};
use parking_lot::MutexGuard;

use super::comparison::Comparison;
use super::ports::UsedPorts;
use super::routes::{Route, Routes};
use super::{Exchange, JOURNAL};
use crate::state::Shared;

/// Effects that are applied under one lock.
const BATCH: usize = 2048;
/// Stations that are told to the registry under one lock.
const SLICE: usize = 4096;
/// How often it looks at what seldom changes: members, and stations that found no place.
pub(super) const LOOK: Duration = Duration::from_millis(100);
/// How often stations that no limit had room for are reported.
const REPORT: Duration = Duration::from_secs(10);

/// A station for the MAC table: without a member if it is withdrawn.
struct Entry {
    space: DomainId,
    owner: NodeId,
    fid: Fid,
    mac: IndividualMac,
    member: Option<MemberId>,
}

/// The bridge.
pub(super) struct Bridge<E> {
    pub(super) shared: Arc<Shared>,
    exchange: E,
    routes: Routes,
    /// The registry that the numbers belong to.
    identity: u64,
    ports: UsedPorts,
    effects_seen: Option<u64>,
    looked: Option<Duration>,
    hosts: Members,
    /// The registry is compared with the whole table.
    comparison: Option<Comparison>,
    /// Stations that nobody announces any more, by their segment and the host that has withdrawn them.
    kept: BTreeMap<(DomainId, MemberId, NodeId), Vec<IndividualMac>>,
    /// Spaces with stations that found no place.
    homeless: BTreeSet<DomainId>,
    /// Spaces with stations that no limit had room for: another site may have other limits.
    crowded: BTreeSet<DomainId>,
    /// Announcements of others that no limit had room for.
    pub(super) refused: u64,
    /// How many of them were reported, and when.
    reported: (u64, Duration),
}

impl<E: Exchange> Bridge<E> {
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
            looked: None,
            hosts: Members::default(),
            comparison: Some(Comparison::default()),
            kept: BTreeMap::new(),
            homeless: BTreeSet::new(),
            crowded: BTreeSet::new(),
            refused: 0,
            reported: (0, Duration::ZERO),
        }
    }

    /// One turn. True if there was something to do.
    pub(super) fn turn(&mut self) -> bool {
        let now = self.shared.now();
        let looks = self.looked.is_none_or(|at| now.saturating_sub(at) >= LOOK);
        if looks {
            self.looked = Some(now);
            self.hosts = self.exchange.hosts();
            self.follow_registry();
            self.report_refused(now);
        }
        self.follow_site(looks);
        self.follow_kept();
        let sent = self.send();
        let applied = self.apply();
        sent || applied
    }

    /// Work is under way whose next step nobody announces.
    pub(super) fn is_waiting(&self) -> bool {
        self.comparison.is_some() || !self.kept.is_empty() || self.looked.is_none()
    }

    /// Works with numbers of the registry that this bridge knows; `None`: it is another one by now.
    pub(super) fn on_registry<T>(
        &mut self,
        work: impl FnOnce(&mut Registry, &mut Routes) -> T,
    ) -> Option<T> {
        let (routes, identity) = (&mut self.routes, self.identity);
        let result = self.exchange.with_macs(|registry| {
            (registry.identity() == identity).then(|| work(registry, routes))
        });
        if result.is_none() {
            (self.looked, self.effects_seen) = (None, None);
        }
        result
    }

    /// Another registry knows nothing: it is told everything, and tells everything.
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
        self.kept.clear();
        self.homeless.clear();
        self.crowded.clear();
    }

    fn follow_site(&mut self, looks: bool) {
        let site = self.shared.site();
        let is_same = self.routes.is_of(&site, &self.hosts);
        let retries = looks && !self.homeless.is_empty();
        if is_same && !retries {
            return;
        }
        let gone = self.ports.follow(&site);
        let hosts = self.hosts.clone();
        let mut replay = std::mem::take(&mut self.homeless);
        if !is_same {
            replay.append(&mut self.crowded);
        }
        let followed = self.on_registry(|registry, routes| {
            for port in gone {
                let place = registry.port(&port);
                registry.port_gone(place);
            }
            if !is_same {
                replay.append(&mut routes.follow((site, hosts), registry));
            }
            if !replay.is_empty() {
                registry.replay(replay);
            }
        });
        if followed.is_some() {
            self.effects_seen = None;
        }
    }

    /// Whether the table's numbers are those of the routes: between an image and the view of it they are
    /// not, for an instant.
    pub(super) fn agrees(&self, learner: &Learner) -> bool {
        learner.epoch() == Some(self.routes.site().epoch)
    }

    /// Announces what was learned here.
    fn send(&mut self) -> bool {
        // Not ours: the registry's clock began later.
        let now = self.exchange.now();
        if let Some(comparison) = self.comparison.take() {
            let (rest, did_something) = self.compare(now, comparison);
            self.comparison = rest;
            // What ends or begins here can bring up what others announce.
            self.effects_seen = None;
            return did_something;
        }
        let changes = {
            let mut learning = self.shared.learning.lock();
            let learner = &mut learning.learner;
            if !learner.has_changes() || !self.agrees(learner) {
                return false;
            }
            learner.drain_changes()
        };
        if changes.overflowed {
            self.comparison = Some(Comparison::default());
            return true;
        }
        for changes in changes.list.chunks(SLICE) {
            // If the registry is another one, the changes are lost with the one before.
            let announced = self.on_registry(|registry, routes| {
                announce(registry, routes, now, changes);
            });
            if announced.is_none() {
                break;
            }
        }
        self.effects_seen = None;
        true
    }

    /// Puts what others announce into the table.
    fn apply(&mut self) -> bool {
        let counter = self.exchange.effects_counter();
        let is_known = self.effects_seen == Some(counter);
        if is_known || !self.agrees(&self.shared.learning.lock().learner) {
            return false;
        }
        let taken = self.on_registry(|registry, routes| {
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
            let mut learning = self.shared.learning.lock();
            for entry in entries {
                if let Some(segment) = self.outlasts_its_host(&learning.learner, &entry) {
                    learning.learner.keep(entry.fid, entry.mac);
                    self.kept
                        .entry((entry.space, segment, entry.owner))
                        .or_default()
                        .push(entry.mac);
                    continue;
                }
                match learning.learner.share(entry.fid, entry.mac, entry.member) {
                    Told::Done | Told::Static | Told::Unlearned => {}
                    Told::NoPlace => {
                        self.homeless.insert(entry.space);
                    }
                    Told::Refused => {
                        self.refused += 1;
                        self.crowded.insert(entry.space);
                    }
                }
            }
        }
        count > 0 || has_more
    }

    /// A host that loses the right to forward withdraws the stations of its segments, which have not moved. Without them all
    /// hosts would flood, just when one has the work of two. The segment, if the station is to stay in it.
    fn outlasts_its_host(&self, learner: &Learner, entry: &Entry) -> Option<MemberId> {
        if entry.member.is_some() || !learner.live().aftermath().is_watched() {
            return None;
        }
        let known = learner.get(entry.fid, entry.mac)?;
        self.routes.is_segment(entry.space, known.member).then_some(known.member)
    }

    /// Once rights have moved, what was kept may be behind a trunk of this host, and its own to announce. But a host that
    /// still has the segment had another reason: it has forgotten the station, and so does this one.
    fn follow_kept(&mut self) {
        if self.kept.is_empty()
            || self.shared.learning.lock().learner.live().aftermath().is_watched()
        {
            return;
        }
        for ((space, segment, owner), stations) in std::mem::take(&mut self.kept) {
            let Some(fid) = self.routes.leading_to(space, segment, owner) else { continue };
            for stations in stations.chunks(BATCH) {
                let mut learning = self.shared.learning.lock();
                for mac in stations {
                    learning.learner.let_go(fid, *mac, segment);
                }
                MutexGuard::unlock_fair(learning);
            }
        }
        self.comparison = Some(Comparison::default());
    }

    fn report_refused(&mut self, now: Duration) {
        let (reported, at) = self.reported;
        if self.refused > reported && now.saturating_sub(at) >= REPORT {
            let stations = self.refused - reported;
            tracing::warn!(
                stations,
                "MACs from other hosts exceed a MAC limit, or the MAC table is full"
            );
            self.reported = (self.refused, now);
        }
    }
}

/// Takes in changes one by one.
fn announce(registry: &mut Registry, routes: &mut Routes, now: Duration, changes: &[Change]) {
    for change in changes {
        match routes.outward((change.fid, change.member), registry) {
            Route::Here(space, place) => registry.learned(now, space, change.mac, place),
            Route::Elsewhere(space) => registry.gone(now, space, change.mac),
            Route::Private => {}
        }
    }
}

/// What an effect means for the table; nothing if the bridge, or the host in it, is not here (yet).
fn resolve(registry: &Registry, routes: &mut Routes, effect: Effect) -> Option<Entry> {
    let (space, mac, owner, place) = match effect {
        Effect::Install { domain: space, mac, owner, port: place } => {
            (space, mac, owner, Some(place))
        }
        Effect::Remove { domain: space, mac, owner } => (space, mac, owner, None),
    };
    let mac = IndividualMac::try_from(MacAddr::from_u64(mac)).ok()?;
    let inward = routes.inward(space, owner, registry)?;
    let fid = inward.fid?;
    let member = match place {
        Some(place) => Some(inward.member(owner, registry.port_of(place))?),
        None => None,
    };
    Some(Entry { space, owner, fid, mac, member })
}
