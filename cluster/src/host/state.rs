//! What the tasks of a host's part in a cluster have in common: it lives as long as the process, while
//! nodes come and go.

mod storage;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{ClusterId, LogVersion, Member, NodeId, Replicated};
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use cluster_mac_sync::{Limits, Registry};
use cluster_raft::node::{NearlyFull, Node, NodeStatus, StateAt};
use cluster_raft::store::Identity;
use cluster_security::reload::Material;
use failover::coverage::{Coverage, Sightings};
use failover::member::Failed;
use failover::paths::notice::Secret;
use parking_lot::Mutex;
use proto::cluster::Roster;
use proto::failure::Failure;
use proto::v1::ErrorReason;
use tokio::sync::watch;
use tokio::time::Instant;

use super::directory::Directory;
use super::disk::{self, Disk};
use super::gossip::Gossip;
use super::keys::Trust;
use super::time::Time;
use super::{FaultKind, Heard, Options, Report};
use crate::leases::Leases;
use crate::transport::relay::Answerer;

/// The listener for remote clients, as far as it exists.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteApi {
    /// Where it is to listen.
    pub(crate) address: Option<SocketAddr>,
    /// Its certificate and the CAs that it trusts, once it has them.
    pub(crate) material: Option<Arc<Material>>,
}

/// What the tasks share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) options: Options,
    pub(crate) directory: Directory,
    pub(crate) disk: Disk,
    /// The latest state from the node or, while that cannot store, from other members.
    newest: Mutex<StateAt>,
    /// Held while `newest` is replaced and published.
    advancing: Mutex<()>,
    pub(crate) time: Arc<Time>,
    current: Mutex<Current>,
    state: watch::Sender<Arc<Replicated>>,
    /// Keys and certificates, as soon as there are any.
    trust: Mutex<Option<Arc<Trust>>>,
    /// Held by a join: all of them stage their keys in the same directory.
    pub(crate) joining: tokio::sync::Mutex<()>,
    pub(crate) remote_api: Mutex<RemoteApi>,
    /// Who answers relayed reads. It holds the cluster, so it is not held here.
    pub(crate) answerer: Mutex<Option<Weak<dyn Answerer>>>,
    /// The thread of the leases, if this host can be reached.
    pub(crate) leases: OnceLock<Leases>,
    registry: Mutex<Registry>,
    /// Locked after the registry, where both are.
    pub(crate) gossip: Mutex<Gossip>,
    /// Changes when a call to some contact may be due.
    pub(crate) calls_due: watch::Sender<()>,
    /// Changes with the contacts.
    pub(crate) contacts: watch::Sender<()>,
    /// Changes when there may be effects for the MAC table.
    pub(crate) mac_effects: watch::Sender<u64>,
    report: Mutex<Report>,
    /// See [`Report::sightings`].
    pub(crate) sightings: Mutex<Sightings>,
    pub(crate) coverage: Mutex<Arc<Coverage>>,
    /// See [`Report::failed`].
    failed: Mutex<(Generation, Failed)>,
    /// See [`Report::notice_secret`]. Set when this member first acts as a gateway.
    pub(crate) notice_secret: OnceLock<Secret>,
    /// Changes with each report.
    pub(crate) heard: watch::Sender<u64>,
}

/// The node of the moment.
#[derive(Debug, Default)]
struct Current {
    node: Option<Node>,
    identity: Option<Identity>,
    /// As the last node was; what `status` says while there is none.
    last: NodeStatus,
    trouble: Option<(String, Instant)>,
    /// Members that refuse this one as a stranger, and since when.
    refusals: BTreeMap<NodeId, Instant>,
    /// The first site was refused: what there is goes out without it.
    first_site_refused: bool,
    /// As whom this process has begun to announce stations, and with which entry of the log.
    begun: Option<(Identity, u64)>,
}

/// How long peers may refuse a member before it believes that it was removed: one that lags behind
/// has not heard of a new member yet.
const DISBELIEF: Duration = Duration::from_secs(3);

impl Shared {
    pub(crate) fn new(mut options: Options) -> Self {
        let time = Arc::new(Time::new(options.wall));
        options.wall = Arc::clone(&time).cluster_time();
        let directory = Directory::new(&options.directory);
        Self {
            disk: Disk::new(directory.path()),
            newest: Mutex::default(),
            advancing: Mutex::default(),
            directory,
            time,
            current: Mutex::default(),
            state: watch::Sender::new(Arc::default()),
            trust: Mutex::default(),
            joining: tokio::sync::Mutex::default(),
            remote_api: Mutex::default(),
            answerer: Mutex::default(),
            leases: OnceLock::new(),
            registry: Mutex::new(Registry::new(NodeId(0), Limits::default())),
            gossip: Mutex::default(),
            calls_due: watch::Sender::new(()),
            contacts: watch::Sender::new(()),
            mac_effects: watch::Sender::new(0),
            failed: Mutex::default(),
            notice_secret: OnceLock::new(),
            sightings: Mutex::default(),
            coverage: Mutex::default(),
            report: Mutex::new(Report { version: options.version.clone(), ..Report::default() }),
            heard: watch::Sender::new(0),
            options,
        }
    }

    /// The time that the stations' registry knows.
    pub(crate) fn now(&self) -> Duration {
        self.time.uptime()
    }

    /// The addresses that others are told.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let Options { listen, advertise, .. } = &self.options;
        if advertise.is_empty() {
            listen.iter().map(ToString::to_string).collect()
        } else {
            advertise.clone()
        }
    }

    /// The first of them, which is in the member list.
    pub(crate) fn address(&self) -> Option<String> {
        self.addresses().into_iter().next()
    }

    /// Why changes must be refused so that housekeeping has room, if so.
    pub(crate) fn nearly_full(&self) -> NearlyFull {
        let directory = self.directory.clone();
        Arc::new(move || disk::shortage(directory.path()))
    }

    // ---- the node ----

    /// Returns whether this host has another identity than before.
    pub(crate) fn set_node(&self, node: Node, identity: Identity) -> bool {
        let mut current = self.current.lock();
        current.node = Some(node);
        current.trouble = None;
        current.refusals.clear();
        current.identity.replace(identity) != Some(identity)
    }

    /// The entry of the log with which this process has begun. A state that has it is none of the past.
    pub(crate) fn begun(&self, me: Identity) -> Option<u64> {
        self.current.lock().begun.filter(|(who, _)| *who == me).map(|(_, index)| index)
    }

    /// Only the first call for an identity counts: a process has one incarnation.
    pub(crate) fn set_begun(&self, me: Identity, index: u64) {
        let mut current = self.current.lock();
        if current.begun.is_none_or(|(who, _)| who != me) {
            current.begun = Some((me, index));
            drop(current);
            self.with_macs(|registry| registry.begin(index));
        }
    }

    /// Gives up the node: from here on nobody else holds it for longer than a request.
    pub(crate) fn take_node(&self) -> Option<Node> {
        let mut current = self.current.lock();
        let node = current.node.take();
        if let Some(node) = &node {
            current.last = node.status();
        }
        node
    }

    pub(crate) fn node(&self) -> Result<Node, Failure> {
        let current = self.current.lock();
        if let Some(reason) = self.removal(&current) {
            return Err(Failure::new(ErrorReason::NoLeader, reason));
        }
        current.node.clone().ok_or_else(|| match &current.trouble {
            Some((why, since)) => Failure::new(
                ErrorReason::StoreUnavailable,
                format!(
                    "{why} (retrying for {} s so far; forwarding continues)",
                    since.elapsed().as_secs()
                ),
            )
            .with("age_ms", &since.elapsed().as_millis()),
            None => Failure::new(ErrorReason::StoreUnavailable, "the store is being opened"),
        })
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        self.current.lock().identity
    }

    pub(crate) fn applied_index(&self) -> Option<u64> {
        let stored = self.current.lock().node.as_ref().map(Node::applied_index);
        stored.max(Some(self.newest.lock().index).filter(|index| *index > 0))
    }

    pub(crate) fn status(&self) -> NodeStatus {
        let status = self.node_status();
        NodeStatus { applied_index: status.applied_index.max(self.newest.lock().index), ..status }
    }

    fn node_status(&self) -> NodeStatus {
        let current = self.current.lock();
        if let Some(node) = &current.node {
            return node.status();
        }
        let trouble = current.trouble.as_ref();
        NodeStatus {
            leader: None,
            leaderless: trouble.map(|(_, since)| since.elapsed()),
            stopped: trouble.map(|(why, _)| why.clone()),
            ..current.last.clone()
        }
    }

    /// Whether a host with a certificate of this cluster, and this key if it is known, is no member of it.
    ///
    /// A certificate is void as soon as the list does not have its number, or has another key with it. But
    /// numbers are places in the log: one that is beyond what this member has applied belongs to
    /// somebody whom it has not heard of yet, and who may well lead by now.
    pub(crate) fn is_stranger(&self, id: NodeId, key: Option<[u8; 32]>) -> bool {
        let node = self.current.lock().node.clone();
        let Some(node) = node else { return false };
        // In this order: what is applied by now is in the state that is read afterwards.
        let applied = node.applied_index();
        judge_stranger(&node.state(), applied, id, key)
    }

    // ---- trouble ----

    pub(crate) fn set_trouble(&self, why: String) {
        let mut current = self.current.lock();
        let since = current.trouble.as_ref().map_or_else(Instant::now, |(_, since)| *since);
        current.trouble = Some((why, since));
    }

    pub(crate) fn trouble(&self) -> Option<String> {
        let current = self.current.lock();
        self.removal(&current).or_else(|| current.trouble.as_ref().map(|(why, _)| why.clone()))
    }

    /// A member said that this one is a stranger, or (`refused` is false) that it is not.
    pub(crate) fn judged(&self, by: NodeId, refused: bool) {
        let mut current = self.current.lock();
        if refused {
            current.refusals.entry(by).or_insert_with(Instant::now);
        } else {
            current.refusals.clear();
        }
    }

    /// This host is no member any more.
    pub(crate) fn is_removed(&self) -> bool {
        self.removal(&self.current.lock()).is_some()
    }

    fn removal(&self, current: &Current) -> Option<String> {
        let me = current.identity?;
        let state = self.state.borrow();
        let expelled =
            state.cluster == me.cluster && state.members.expelled().any(|id| id == me.node);
        let refused = current.refusals.values().any(|since| since.elapsed() >= DISBELIEF);
        (expelled || refused).then(|| {
            format!(
                "this host was removed from the cluster {}: it forwards no VLAN that needs a \
                 lease, and forwards everything else according to the last site that it knew. To \
                 come back, join again with a new token (sluice cluster join --discard-site TOKEN)",
                me.cluster
            )
        })
    }

    // ---- the state ----

    pub(crate) fn state(&self) -> Arc<Replicated> {
        self.state.borrow().clone()
    }

    pub(crate) fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.state.subscribe()
    }

    /// Shows a state of this host's node, if it is one to go by.
    pub(crate) fn publish(&self, state: &Arc<Replicated>, me: Identity) {
        let awaits_first_site = self.awaits_first_site(state, me);
        let is_shown = self.state.send_if_modified(|shown| {
            if awaits_first_site || !replaces(state, shown, me) {
                return false;
            }
            *shown = state.clone();
            true
        });
        // The past, which is not shown, may lack members whose stations are known.
        if !is_shown {
            return;
        }
        self.with_gossip(|gossip, macs| gossip.follow(self.now(), state, macs));
    }

    /// The cluster is this host's own, and has not taken over its site yet. What there is until then
    /// would be an empty site, and forwarding would stop for it.
    pub(crate) fn awaits_first_site(&self, state: &Replicated, me: Identity) -> bool {
        *self.options.first_site != Topology::default()
            && state.revision == Revision(0)
            && others(state, me.node).next().is_none()
            && state.members.expelled().next().is_none()
            && !self.current.lock().first_site_refused
    }

    pub(crate) fn refuse_first_site(&self) {
        self.current.lock().first_site_refused = true;
    }

    // ---- keys ----

    pub(crate) fn trust(&self) -> Option<Arc<Trust>> {
        self.trust.lock().clone()
    }

    pub(crate) fn set_trust(&self, trust: Option<Arc<Trust>>) {
        *self.trust.lock() = trust;
    }

    // ---- stations ----

    pub(crate) fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        let mut registry = self.registry.lock();
        let before = registry.generation();
        let result = work(&mut registry);
        let (is_due, has_effects) = (registry.generation() != before, registry.has_effects());
        drop(registry);
        if is_due {
            self.calls_due.send_replace(());
        }
        if has_effects {
            self.mac_effects.send_modify(|count| *count += 1);
        }
        result
    }

    pub(crate) fn with_gossip<T>(&self, work: impl FnOnce(&mut Gossip, &mut Registry) -> T) -> T {
        self.with_macs(|registry| {
            let mut gossip = self.gossip.lock();
            let before = gossip.generation();
            let result = work(&mut gossip, registry);
            if gossip.generation() != before {
                self.contacts.send_replace(());
            }
            result
        })
    }

    // ---- reports ----

    pub(crate) fn set_report(&self, report: Report) {
        let before = std::mem::replace(&mut *self.report.lock(), report.clone());
        // Somebody may wait for these.
        if (before.forwarded, before.takeovers) != (report.forwarded, report.takeovers) {
            self.announce();
        }
        if before.programmed != report.programmed && self.gossip.lock().hurry(self.now()) {
            self.calls_due.send_replace(());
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
            // Nobody looks at anything on a witness.
            report.applied = applied.unwrap_or(report.applied);
        }
        report.failed = self.failed.lock().clone();
        report.notice_secret = self.notice_secret.get().copied();
        report.sightings = self.sightings.lock().clone();
        report.log_version = LogVersion::NEWEST;
        report.storage = self.storage_fault();
        if report.storage.as_ref().is_some_and(|fault| fault.kind == FaultKind::Diverged) {
            // These numbers mean something else in the cluster's history.
            (report.programmed, report.applied, report.failed) = Default::default();
        }
        report
    }

    /// This has failed in this epoch, as this member knows from pulses.
    pub(crate) fn tell_failed(&self, epoch: Generation, failed: &Failed) {
        let now = (epoch, failed.clone());
        let before = std::mem::replace(&mut *self.failed.lock(), now.clone());
        // A new epoch everybody gets from the log.
        if before != now && *failed != Failed::default() {
            self.announce();
        }
    }

    /// The same as any other member says, to one that has `known` so much.
    pub(crate) fn failed_by_others(&self, epoch: Generation, known: &Failed) -> Failed {
        known.as_told(epoch, self.gossip.lock().direct_reports().map(|report| &report.failed))
    }

    pub(crate) fn hear(&self, from: NodeId, report: Report, roster: Option<Roster>) {
        // News of a failure does not wait for the registry.
        let was_silenced = self.gossip.lock().hear(self.now(), from, report, roster);
        if was_silenced {
            self.with_gossip(|gossip, macs| gossip.revive(from, macs));
        }
        self.heard.send_modify(|count| *count += 1);
    }

    /// The stations of these members do not count until they are heard again.
    pub(crate) fn silence(&self, members: &BTreeSet<NodeId>) {
        self.with_gossip(|gossip, macs| members.iter().for_each(|id| gossip.silence(*id, macs)));
    }

    pub(crate) fn report_of(&self, member: &Member) -> Option<Heard> {
        self.gossip.lock().report_of(self.now(), member)
    }

    /// This host has another number: those of the members mean other hosts now.
    pub(crate) fn renumber(&self, node: NodeId) {
        *self.newest.lock() = StateAt::default();
        self.with_gossip(|gossip, macs| {
            *gossip = Gossip::default();
            macs.set_node(node);
        });
    }
}

fn judge_stranger(state: &Replicated, applied: u64, id: NodeId, key: Option<[u8; 32]>) -> bool {
    match state.members.get(id) {
        Some(member) => key.is_some_and(|key| key != member.key),
        None => id.0 <= applied || state.members.expelled().any(|gone| gone == id),
    }
}

/// Everyone but this member.
pub(crate) fn others(state: &Replicated, me: NodeId) -> impl Iterator<Item = &Member> {
    state.members.iter().filter(move |member| member.id != me)
}

/// Whether a state of this host's node should be shown in place of what is. A node that begins to read
/// its log again, or that has just joined, is behind at first; its past is not shown.
fn replaces(state: &Replicated, shown: &Replicated, me: Identity) -> bool {
    let knows_me =
        state.members.get(me.node).is_some() || state.members.expelled().any(|id| id == me.node);
    if state.cluster != me.cluster || state.cluster == ClusterId::default() || !knows_me {
        return false;
    }
    let age = |state: &Replicated| (state.rewound, state.clock, state.revision);
    shown.cluster != state.cluster || age(state) >= age(shown)
}

#[cfg(test)]
mod tests {
    use bridge_model::replicated::{MemberRole, Members, WallTime};

    use super::*;

    const ME: Identity = Identity { cluster: ClusterId([1; 16]), node: NodeId(5) };

    fn state(cluster: u8, clock: u64, members: &[u64], expelled: &[u64]) -> Replicated {
        let member = |id: &u64| Member {
            id: NodeId(*id),
            name: format!("gw-{id}").parse().unwrap(),
            role: MemberRole::Gateway,
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        };
        let expelled = expelled.iter().copied().map(NodeId);
        Replicated {
            cluster: ClusterId([cluster; 16]),
            clock: WallTime(clock),
            members: Members::new(members.iter().map(member), expelled),
            ..Replicated::default()
        }
    }

    #[test]
    fn a_host_that_joins_shows_its_old_site_until_it_has_caught_up() {
        let before = state(9, 1000, &[1], &[]);

        assert!(!replaces(&state(0, 0, &[], &[]), &before, ME));
        assert!(!replaces(&state(1, 10, &[1, 2], &[]), &before, ME));
        assert!(replaces(&state(1, 20, &[1, 2, 5], &[]), &before, ME));
    }

    #[test]
    fn a_store_that_is_read_again_does_not_show_the_past() {
        let shown = state(1, 50, &[1, 5], &[]);

        assert!(!replaces(&state(1, 49, &[1, 5], &[]), &shown, ME));
        assert!(replaces(&state(1, 50, &[1, 5], &[]), &shown, ME));
    }

    fn shared() -> Shared {
        Shared::new(Options {
            name: "gw-5".parse().unwrap(),
            role: MemberRole::Gateway,
            version: String::new(),
            directory: std::path::PathBuf::new(),
            listen: Vec::new(),
            advertise: Vec::new(),
            first_site: Arc::default(),
            wall: Arc::new(|| WallTime(0)),
            seed: 1,
            timing: cluster_raft::node::Timing::default(),
        })
    }

    /// A message about one station.
    fn station_of(owner: &mut Registry) -> proto::cluster::Macs {
        let bridge =
            cluster_mac_sync::MacDomain { bridge: "blue".parse().unwrap(), payload_vid: None };
        let (space, place) = (owner.domain(&bridge), owner.port(&"p1".parse().unwrap()));
        owner.add_peer(ME.node, [&bridge.bridge]);
        owner.begin(1);
        owner.learned(Duration::ZERO, space, 0x0200_0000_0001, place);
        owner.next(Duration::ZERO, ME.node).unwrap()
    }

    #[test]
    fn the_past_takes_no_member_and_its_stations_away() {
        let shared = shared();
        shared.publish(&Arc::new(state(1, 50, &[1, 5], &[])), ME);
        let macs = station_of(&mut Registry::new(NodeId(1), Limits::default()));
        shared.with_macs(|registry| registry.receive(Duration::ZERO, NodeId(1), &macs));
        assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 1);

        shared.publish(&Arc::new(state(1, 49, &[5], &[])), ME);
        assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 1);

        shared.publish(&Arc::new(state(1, 51, &[5], &[1])), ME);
        assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 0);
    }

    #[test]
    fn a_member_that_lags_behind_takes_the_unknown_for_new_and_the_removed_for_strangers() {
        let state = state(1, 60, &[1, 5], &[3, 9]);

        assert!(!judge_stranger(&state, 6, NodeId(7), Some([8; 32])), "admitted since");
        assert!(judge_stranger(&state, 7, NodeId(7), Some([8; 32])), "never admitted");
        assert!(judge_stranger(&state, 8, NodeId(9), None), "expelled");
        assert!(judge_stranger(&state, 8, NodeId(3), None), "expelled");
        assert!(judge_stranger(&state, 8, NodeId(1), Some([8; 32])), "another key");
        assert!(!judge_stranger(&state, 8, NodeId(1), Some([0; 32])));
    }

    #[test]
    fn a_removed_host_is_shown_its_removal() {
        assert!(replaces(&state(1, 60, &[1], &[5]), &state(1, 50, &[1, 5], &[]), ME));
    }
}
