//! State shared by the tasks of a cluster member. It lives as long as the process, across restarts of the Raft node.

mod node;
mod publish;
mod reports;
mod storage;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use bridge_model::assignment::Generation;
use bridge_model::replicated::{Member, NodeId, Replicated};
use bridge_model::topology::Topology;
use cluster_mac_sync::{Limits, Registry};
use cluster_raft::node::{NearlyFull, Node, NodeStatus, StateAt};
use cluster_raft::store::Identity;
use cluster_security::clients::Clients;
use cluster_security::reload::Material;
use failover::coverage::Coverage;
use failover::member::Failed;
use failover::paths::notice::Secret;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::directory::Directory;
use super::disk::{self, Disk};
use super::gossip::Gossip;
use super::keys::Trust;
use super::time::Time;
use super::{Forwarding, Options, Report};
use crate::leases::HeartbeatThread;
use crate::transport::relay::Answerer;

/// The state of the API listener for remote clients.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteApi {
    /// The listen address, once it is known.
    pub(crate) address: Option<SocketAddr>,
    /// The listener's certificate and trusted CAs, once they are loaded.
    pub(crate) material: Option<Arc<Material>>,
    pub(crate) clients: Arc<Clients>,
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
    pub(crate) heartbeat_thread: OnceLock<HeartbeatThread>,
    registry: Mutex<Registry>,
    /// The gossip state. Lock order: `registry` first, then `gossip`.
    pub(crate) gossip: Mutex<Gossip>,
    /// Notified when a gossip call to another member may be due.
    pub(crate) calls_due: watch::Sender<()>,
    /// Notified when the set of gossip contacts changes.
    pub(crate) contacts: watch::Sender<()>,
    /// Notified when there may be updates for the FDB.
    pub(crate) mac_effects: watch::Sender<u64>,
    report: Mutex<Report>,
    forwarding: Mutex<Forwarding>,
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
    /// The site that this host ran when it founded a cluster, which replaces [`Options::first_site`].
    first_site: Option<Arc<Topology>>,
    /// Whether the initial site was refused. The state is then published without it.
    first_site_refused: bool,
    /// The identity under which this process began to announce MACs, and the log index of its `Begin` command.
    begun: Option<(Identity, u64)>,
}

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
            heartbeat_thread: OnceLock::new(),
            registry: Mutex::new(Registry::new(NodeId(0), Limits::default())),
            gossip: Mutex::default(),
            calls_due: watch::Sender::new(()),
            contacts: watch::Sender::new(()),
            mac_effects: watch::Sender::new(0),
            failed: Mutex::default(),
            notice_secret: OnceLock::new(),
            forwarding: Mutex::default(),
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

    /// Returns a closure that checks whether the disk is so full that changes must be refused, which leaves room for
    /// elections and snapshots.
    pub(crate) fn nearly_full(&self) -> NearlyFull {
        let directory = self.directory.clone();
        Arc::new(move || disk::shortage(directory.path()))
    }

    // ---- keys ----

    pub(crate) fn trust(&self) -> Option<Arc<Trust>> {
        self.trust.lock().clone()
    }

    pub(crate) fn set_trust(&self, trust: Option<Arc<Trust>>) {
        *self.trust.lock() = trust;
    }

    // ---- MACs and gossip ----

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

/// Returns all members except `me`.
pub(crate) fn others(state: &Replicated, me: NodeId) -> impl Iterator<Item = &Member> {
    state.members.iter().filter(move |member| member.id != me)
}

#[cfg(test)]
mod tests;
