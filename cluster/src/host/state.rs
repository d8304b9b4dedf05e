//! State shared by the tasks of a cluster member. It lives as long as the process, across restarts of the Raft node.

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
use super::{FaultKind, Options, ReceivedReport, Report};
use crate::leases::Leases;
use crate::transport::relay::Answerer;

/// The state of the API listener for remote clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteApi {
    /// The listen address, once it is known.
    pub(crate) address: Option<SocketAddr>,
    /// The listener's certificate and trusted CAs, once they are loaded.
    pub(crate) material: Option<Arc<Material>>,
}

/// The state shared by all tasks of this member.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) options: Options,
    pub(crate) directory: Directory,
    pub(crate) disk: Disk,
    /// The latest state, from the Raft node or, while its store is unusable, from other members.
    newest: Mutex<StateAt>,
    /// Held while `newest` is replaced and published.
    advancing: Mutex<()>,
    pub(crate) time: Arc<Time>,
    current: Mutex<Current>,
    state: watch::Sender<Arc<Replicated>>,
    /// Keys and certificates, as soon as there are any.
    trust: Mutex<Option<Arc<Trust>>>,
    /// Serialises joins, because they all stage their keys in the same directory.
    pub(crate) joining: tokio::sync::Mutex<()>,
    pub(crate) remote_api: Mutex<RemoteApi>,
    /// The handler of relayed reads. The reference is weak, because the handler holds the cluster.
    pub(crate) answerer: Mutex<Option<Weak<dyn Answerer>>>,
    /// The handle to the heartbeat thread, if this host has a cluster address.
    pub(crate) leases: OnceLock<Leases>,
    registry: Mutex<Registry>,
    /// Lock order: `registry` first, then `gossip`.
    pub(crate) gossip: Mutex<Gossip>,
    /// Changes when a call to some contact may be due.
    pub(crate) calls_due: watch::Sender<()>,
    /// Notified when the set of gossip contacts changes.
    pub(crate) contacts: watch::Sender<()>,
    /// Notified when there may be updates for the FDB.
    pub(crate) mac_effects: watch::Sender<u64>,
    report: Mutex<Report>,
    /// See [`Report::sightings`].
    pub(crate) sightings: Mutex<Sightings>,
    pub(crate) coverage: Mutex<Arc<Coverage>>,
    /// See [`Report::failed`].
    failed: Mutex<(Generation, Failed)>,
    /// See [`Report::notice_secret`]. Set when this member first acts as a gateway.
    pub(crate) notice_secret: OnceLock<Secret>,
    /// Notified whenever a report arrives.
    pub(crate) report_updates: watch::Sender<u64>,
}

/// The current Raft node and its identity.
#[derive(Debug, Default)]
struct Current {
    node: Option<Node>,
    identity: Option<Identity>,
    /// The status of the previous node, which `status` returns while no node runs.
    last: NodeStatus,
    store_error: Option<(String, Instant)>,
    /// The members that refuse this one as a non-member, and since when.
    refusals: BTreeMap<NodeId, Instant>,
    /// Whether the initial site was refused. The state is then published without it.
    first_site_refused: bool,
    /// The identity under which this process began to announce MACs, and the log index of its `Begin` command.
    begun: Option<(Identity, u64)>,
}

/// How long peers must refuse this member before it concludes that it was removed. A lagging peer also refuses a new
/// member for a while.
const REMOVAL_GRACE: Duration = Duration::from_secs(3);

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
            report_updates: watch::Sender::new(0),
            options,
        }
    }

    /// The monotonic time that the MAC registry uses.
    pub(crate) fn now(&self) -> Duration {
        self.time.uptime()
    }

    /// The cluster addresses advertised to other members.
    pub(crate) fn addresses(&self) -> Vec<String> {
        let Options { listen, advertise, .. } = &self.options;
        if advertise.is_empty() {
            listen.iter().map(ToString::to_string).collect()
        } else {
            advertise.clone()
        }
    }

    /// The first cluster address, which is the one in the member list.
    pub(crate) fn address(&self) -> Option<String> {
        self.addresses().into_iter().next()
    }

    /// Returns a check for whether the disk is so full that changes must be refused, to leave room for housekeeping.
    pub(crate) fn nearly_full(&self) -> NearlyFull {
        let directory = self.directory.clone();
        Arc::new(move || disk::shortage(directory.path()))
    }

    // ---- the node ----

    /// Installs a running node. Returns whether this host's identity has changed.
    pub(crate) fn set_node(&self, node: Node, identity: Identity) -> bool {
        let mut current = self.current.lock();
        current.node = Some(node);
        current.store_error = None;
        current.refusals.clear();
        current.identity.replace(identity) != Some(identity)
    }

    /// The log index of this process's `Begin` command. A state that includes it is current, not a replay of old
    /// entries.
    pub(crate) fn begun(&self, me: Identity) -> Option<u64> {
        self.current.lock().begun.filter(|(who, _)| *who == me).map(|(_, index)| index)
    }

    /// Records the index of the `Begin` command. Only the first call per identity counts, because a process has one
    /// incarnation.
    pub(crate) fn set_begun(&self, me: Identity, index: u64) {
        let mut current = self.current.lock();
        if current.begun.is_none_or(|(who, _)| who != me) {
            current.begun = Some((me, index));
            drop(current);
            self.with_macs(|registry| registry.begin(index));
        }
    }

    /// Removes the node from the shared state. Afterwards others hold it only for the duration of a request.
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
        current.node.clone().ok_or_else(|| match &current.store_error {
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
        let store_error = current.store_error.as_ref();
        NodeStatus {
            leader: None,
            leaderless: store_error.map(|(_, since)| since.elapsed()),
            stopped: store_error.map(|(why, _)| why.clone()),
            ..current.last.clone()
        }
    }

    /// Whether a host with a certificate of this cluster, and with `key` if known, is not a member.
    ///
    /// A certificate is invalid once the member list lacks its ID, or has a different key for it. But member IDs are
    /// log indices, so an ID beyond the applied index belongs to a member that this one does not know yet, and that may
    /// already be the leader.
    pub(crate) fn is_non_member(&self, id: NodeId, key: Option<[u8; 32]>) -> bool {
        let node = self.current.lock().node.clone();
        let Some(node) = node else { return false };
        // Read the applied index first, so that the state read next includes everything up to it.
        let applied = node.applied_index();
        is_non_member_in(&node.state(), applied, id, key)
    }

    // ---- store errors and removal ----

    pub(crate) fn set_store_error(&self, why: String) {
        let mut current = self.current.lock();
        let since = current.store_error.as_ref().map_or_else(Instant::now, |(_, since)| *since);
        current.store_error = Some((why, since));
    }

    pub(crate) fn outage_reason(&self) -> Option<String> {
        let current = self.current.lock();
        self.removal(&current).or_else(|| current.store_error.as_ref().map(|(why, _)| why.clone()))
    }

    /// Records whether the member `by` refused this one as a non-member. One acceptance clears all refusals.
    pub(crate) fn record_refusal(&self, by: NodeId, refused: bool) {
        let mut current = self.current.lock();
        if refused {
            current.refusals.entry(by).or_insert_with(Instant::now);
        } else {
            current.refusals.clear();
        }
    }

    /// Whether this host has been removed from the cluster.
    pub(crate) fn is_removed(&self) -> bool {
        self.removal(&self.current.lock()).is_some()
    }

    fn removal(&self, current: &Current) -> Option<String> {
        let me = current.identity?;
        let state = self.state.borrow();
        let expelled =
            state.cluster == me.cluster && state.members.expelled().any(|id| id == me.node);
        let refused = current.refusals.values().any(|since| since.elapsed() >= REMOVAL_GRACE);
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

    /// Publishes a state of this host's node, unless it is older than the published one or still lacks the initial
    /// site.
    pub(crate) fn publish(&self, state: &Arc<Replicated>, me: Identity) {
        let awaits_first_site = self.awaits_first_site(state, me);
        let is_shown = self.state.send_if_modified(|shown| {
            if awaits_first_site || !replaces(state, shown, me) {
                return false;
            }
            *shown = state.clone();
            true
        });
        // An unpublished, older state may lack members whose MACs are known, so gossip must not follow it.
        if !is_shown {
            return;
        }
        self.with_gossip(|gossip, macs| gossip.follow(self.now(), state, macs));
    }

    /// Whether this host founded the cluster and has not imported its site yet. Publishing the empty site in the
    /// meantime would stop forwarding.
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

    // ---- MACs ----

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
        // A drain or drill may be waiting for these fields, so report at once.
        if (before.forwarded, before.takeovers) != (report.forwarded, report.takeovers) {
            self.announce();
        }
        if before.programmed != report.programmed
            && self.gossip.lock().start_fast_reports(self.now())
        {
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
            // A witness builds no reports of its own, so use the node's applied index.
            report.applied = applied.unwrap_or(report.applied);
        }
        report.failed = self.failed.lock().clone();
        report.notice_secret = self.notice_secret.get().copied();
        report.sightings = self.sightings.lock().clone();
        report.log_version = LogVersion::NEWEST;
        report.storage = self.storage_fault();
        if report.storage.as_ref().is_some_and(|fault| fault.kind == FaultKind::Diverged) {
            // After a divergence, these numbers refer to different entries in the cluster's log.
            (report.programmed, report.applied, report.failed) = Default::default();
        }
        report
    }

    /// Records the failures in this generation, as detected by heartbeats.
    pub(crate) fn set_failed(&self, generation: Generation, failed: &Failed) {
        let now = (generation, failed.clone());
        let before = std::mem::replace(&mut *self.failed.lock(), now.clone());
        // A new generation alone needs no announcement, because every member gets it from the log.
        if before != now && *failed != Failed::default() {
            self.announce();
        }
    }

    /// Returns the failures in `generation` according to other members' reports, given those already `known`.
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

    /// Resets gossip after this host's member ID has changed, because the old IDs refer to different hosts in the new
    /// cluster.
    pub(crate) fn renumber(&self, node: NodeId) {
        *self.newest.lock() = StateAt::default();
        self.with_gossip(|gossip, macs| {
            *gossip = Gossip::default();
            macs.set_node(node);
        });
    }
}

fn is_non_member_in(state: &Replicated, applied: u64, id: NodeId, key: Option<[u8; 32]>) -> bool {
    match state.members.get(id) {
        Some(member) => key.is_some_and(|key| key != member.key),
        None => id.0 <= applied || state.members.expelled().any(|gone| gone == id),
    }
}

/// Returns all members except `me`.
pub(crate) fn others(state: &Replicated, me: NodeId) -> impl Iterator<Item = &Member> {
    state.members.iter().filter(move |member| member.id != me)
}

/// Whether `state` should replace the published state. A node that replays its log or has just joined lags at first,
/// and those older states are not published.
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
    fn joining_host_keeps_its_old_site_until_it_has_caught_up() {
        let before = state(9, 1000, &[1], &[]);

        assert!(!replaces(&state(0, 0, &[], &[]), &before, ME));
        assert!(!replaces(&state(1, 10, &[1, 2], &[]), &before, ME));
        assert!(replaces(&state(1, 20, &[1, 2, 5], &[]), &before, ME));
    }

    #[test]
    fn log_replay_does_not_publish_older_states() {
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

    /// Returns a MAC sync message that announces one MAC.
    fn one_mac_message(owner: &mut Registry) -> proto::cluster::Macs {
        let bridge =
            cluster_mac_sync::MacDomain { bridge: "blue".parse().unwrap(), payload_vid: None };
        let (domain, port) = (owner.domain(&bridge), owner.port(&"p1".parse().unwrap()));
        owner.add_peer(ME.node, [&bridge.bridge]);
        owner.begin(1);
        owner.learned(Duration::ZERO, domain, 0x0200_0000_0001, port);
        owner.next(Duration::ZERO, ME.node).unwrap()
    }

    #[test]
    fn replayed_older_state_does_not_withdraw_a_members_macs() {
        let shared = shared();
        shared.publish(&Arc::new(state(1, 50, &[1, 5], &[])), ME);
        let macs = one_mac_message(&mut Registry::new(NodeId(1), Limits::default()));
        shared.with_macs(|registry| registry.receive(Duration::ZERO, NodeId(1), &macs));
        assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 1);

        shared.publish(&Arc::new(state(1, 49, &[5], &[])), ME);
        assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 1);

        shared.publish(&Arc::new(state(1, 51, &[5], &[1])), ME);
        assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 0);
    }

    #[test]
    fn lagging_member_accepts_newer_ids_and_refuses_removed_ones() {
        let state = state(1, 60, &[1, 5], &[3, 9]);

        assert!(!is_non_member_in(&state, 6, NodeId(7), Some([8; 32])), "admitted since");
        assert!(is_non_member_in(&state, 7, NodeId(7), Some([8; 32])), "never admitted");
        assert!(is_non_member_in(&state, 8, NodeId(9), None), "expelled");
        assert!(is_non_member_in(&state, 8, NodeId(3), None), "expelled");
        assert!(is_non_member_in(&state, 8, NodeId(1), Some([8; 32])), "another key");
        assert!(!is_non_member_in(&state, 8, NodeId(1), Some([0; 32])));
    }

    #[test]
    fn state_that_removes_this_host_is_published() {
        assert!(replaces(&state(1, 60, &[1], &[5]), &state(1, 50, &[1, 5], &[]), ME));
    }
}
