//! The state that the threads of the daemon share. This folder imports no other one.
//!
//! The site as it is in force is replaced as a whole, so a reader never sees half a change. Locks
//! here are held for as long as it takes to clone a pointer or to copy a table for a reply, and no
//! worker ever takes one.

pub mod cleared;
pub mod clock;
pub mod conditions;
pub mod drop_samples;
pub mod events;
pub mod fabric;
pub mod interface;
pub mod interfaces;
pub mod learning_lag;
pub mod lint_cache;
pub mod lldp;
pub mod peers;
pub mod ports;
pub mod protocols;
pub mod rates;
pub mod suppression;
pub mod takeovers;
#[cfg(test)]
pub(crate) mod testing;
pub mod timings;
pub mod workers;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{HostView, Note, Numbering, Tables};
use bridge_model::replicated::{RotationProgress, Waiting, WallTime};
use bridge_model::topology::Topology;
use bridge_model::types::{Epoch, Fid, MemberId, Name, Revision};
use cluster::api::{MemberRefusal, VlanFault};
use cluster::inbox::Inbox;
use cluster::security::expiry::Expiry;
use failover::announce::RecentMacs;
use fwd::counters::{CounterSlots, PastCounts, Snapshot};
use fwd::{Learner, Released};
use fwd_worker::Tapper;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use self::lint_cache::LintCache;
use crate::state::clock::Clock;
use crate::state::conditions::{Condition, Since};
use crate::state::drop_samples::Samples;
use crate::state::events::Events;
use crate::state::interfaces::InterfaceTable;
use crate::state::lldp::Neighbors;
use crate::state::ports::PortView;
use crate::state::protocols::Board;
use crate::state::rates::Window;
use crate::state::takeovers::Convergence;
use crate::state::timings::Timings;
use crate::state::workers::WorkerView;

/// The site in force.
#[derive(Clone, Debug)]
pub struct SiteView {
    /// The objects.
    pub topology: Arc<Topology>,
    /// Their revision.
    pub revision: Revision,
    /// The image made from them.
    pub epoch: Epoch,
    /// The host that they were compiled for.
    pub view: HostView,
    /// What they were compiled to.
    pub tables: Tables,
    /// What the numbers in `tables` stand for.
    pub numbering: Numbering,
    /// Which counters belong to whom.
    pub slots: CounterSlots,
    /// The ports of this host.
    pub ports: Vec<PortView>,
    /// What the compiler remarked.
    pub notes: Vec<Note>,
    /// When it was published.
    pub published: Duration,
}

/// How the site file on disk relates to the site in force.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FileState {
    /// It is what runs.
    #[default]
    InForce,
    /// It does not exist.
    Missing,
    /// It was changed and not loaded.
    Edited,
    /// It could not be loaded.
    Refused(String),
}

/// What was seen while running.
#[derive(Debug, Default)]
pub struct Observed {
    /// How the site file relates to the site in force.
    pub file: FileState,
    /// Why the site file could not be made a copy of the site in force, if so.
    pub state_error: Option<String>,
    /// The newest revision of the cluster that cannot run here, and why, if so.
    pub refused: Option<(Revision, String)>,
    /// The host has left out parts of that revision, but no trunk or linked VLAN.
    pub runs_all_vlans: bool,
    /// The cluster.
    pub cluster: ClusterView,
    /// Linked VLANs without a forwarder, or with several.
    pub vlan_faults: Vec<VlanFault>,
    /// How long takeovers by this host took.
    pub convergence: Convergence,
    /// Certificates of this host that have expired or soon will.
    pub expiring: Vec<Expiry>,
    /// Members whose wall clock is wrong.
    pub clock_skews: Vec<cluster::host::ClockSkew>,
    /// Why the API is not served to remote clients although the node file asks for it, if so.
    pub unserved: Option<String>,
    /// The same for the metrics.
    pub metrics_unserved: Option<String>,
    /// The ports and VLANs that this host has blocked, and the MACs that it has pinned.
    pub blocked: Vec<Condition>,
    /// The hosts that a reused VNI or VID waits for.
    pub reuse: Vec<Condition>,
    /// What trunk probes have found.
    pub trunk_probes: Vec<Condition>,
    /// What the claims of gateways have shown.
    pub claims: Vec<Condition>,
    /// What is wrong with the node file as last reloaded, and with the added interfaces.
    pub interface_files: Vec<Condition>,
    /// Who is at the other end.
    pub neighbors: Neighbors,
    /// Dropped frames.
    pub samples: Samples,
    /// Counters over the last seconds.
    pub window: Window<Reading>,
    /// Whether the learner keeps up.
    pub learning_lag: learning_lag::LearningLag,
    /// Since when conditions have been seen.
    pub since: Since,
    /// The worst findings, for the other members.
    pub findings: Vec<proto::v1::Condition>,
}

/// The cluster as this host saw it last.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// For how long there has been no leader, when that is known.
    pub leaderless: Option<Duration>,
    /// Why the store cannot be used, if so.
    pub trouble: Option<String>,
    /// What is wrong with this host's disk or store.
    pub storage: Option<cluster::host::StorageFault>,
    /// The same of the other gateways and witnesses.
    pub member_storage: Vec<(Name, cluster::host::StorageFault)>,
    /// The CA rotation in progress.
    pub rotation: Option<RotationProgress>,
    /// Members that were not heard for a while.
    pub silent: Vec<Name>,
    /// The heartbeat paths that are lost, of members that are heard on others.
    pub lost_paths: Vec<(Name, Vec<failover::paths::Path>)>,
    /// What probes have to be sent in, so that every host reads them.
    pub probe_envelope: wire::probe::Envelope,
    /// Other members that cannot run a revision.
    pub refusals: Vec<MemberRefusal>,
    /// For how long this host has had no lease, if it has a part in VLANs that need one.
    pub unleased: Option<Duration>,
    /// How much longer the lease is than on the default fail-over timers.
    pub slack: Duration,
    /// The guards that are gone, if they are so many that nobody has a lease, and some VLAN needs one.
    pub lost_guards: Vec<Name>,
    /// The longest time between two turns of the thread that holds leases, if it pulses.
    pub pulse_gap_max: Option<Duration>,
    /// Gateway bridges with trunks on several hosts and no fail-over between them.
    pub unguarded: Vec<Name>,
    /// The change on trial, and how long it still has.
    pub trial: Option<(Revision, Duration)>,
    /// Hosts that somebody keeps from forwarding: who does, and for how long so far.
    pub drained: Vec<(Name, String, Duration)>,
    /// What a single failure would break, by gateway bridge.
    pub weak: Vec<(Name, String)>,
    /// VLANs that nobody forwards until a host is back.
    pub waiting: Vec<Waiting>,
}

/// All counters at one moment.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// Of all workers together.
    pub total: Snapshot,
    /// Frames that the driver of each interface lost, by slot.
    pub missed: Vec<u64>,
    /// Frames that arrived damaged at each interface, by slot.
    pub damaged: Vec<u64>,
    /// Busy and all cycles of each worker.
    pub cycles: Vec<(u64, u64)>,
}

/// The learner, and what its turns left for the control thread.
#[derive(Debug)]
pub struct Learning {
    /// The only writer of the MAC table.
    pub learner: Learner,
    /// Numbers that no entry uses any more.
    pub released: Vec<Released>,
    /// Stations that moved: the learning domain, from where and to where.
    pub moves: Vec<(Fid, MemberId, MemberId)>,
    /// The MAC table has grown and needs a new image.
    pub rebuild: bool,
    /// Stations that were not learned.
    pub refused: u64,
    /// MACs that were learned since the start.
    pub learned: u64,
    /// Moves since the start.
    pub moved: u64,
}

impl Learning {
    /// Before its first turn.
    pub fn new(learner: Learner) -> Self {
        Self {
            learner,
            released: Vec::new(),
            moves: Vec::new(),
            rebuild: false,
            refused: 0,
            learned: 0,
            moved: 0,
        }
    }
}

/// What does not change while the daemon runs.
#[derive(Clone, Debug)]
pub struct HostFacts {
    /// The name of this host in the site.
    pub name: Name,
    /// The database of a zone with `controlPlane: ovsdb`.
    pub ovsdb: pmd_config::node::OvsdbRemote,
    /// The folder of FRR's sockets.
    pub frr_run_dir: std::path::PathBuf,
    /// The node file.
    pub node_file: String,
    /// The site file.
    pub site_file: String,
    /// What limits this set-up: no hugepages, shared cores.
    pub notes: Vec<String>,
}

/// Everything that is shared.
#[derive(Debug)]
pub struct Shared {
    /// The clock.
    pub clock: Clock,
    /// What does not change.
    pub host: HostFacts,
    /// The site in force.
    site: RwLock<Arc<SiteView>>,
    /// What was seen while running.
    pub observed: Mutex<Observed>,
    /// What has happened.
    pub events: Events,
    /// The warnings of the site in force.
    pub lint: LintCache,
    /// The learner.
    pub learning: Mutex<Learning>,
    /// The MACs to announce after a takeover, beside those of the learner.
    pub recent_macs: Mutex<Arc<RecentMacs>>,
    /// Wakes the thread that shares MACs: the site or the MAC table has changed.
    pub mac_sync_due: Notify,
    /// The workers.
    pub workers: Vec<WorkerView>,
    /// The way to capture on each of them.
    pub tappers: Mutex<Vec<Tapper>>,
    /// The interfaces.
    pub interfaces: InterfaceTable,
    /// What was counted for names whose counters have gone to others.
    pub past_counts: Mutex<PastCounts>,
    /// What the counters of ports stood at when they were cleared.
    pub baselines: Mutex<cleared::Baselines>,
    /// What the protocol thread shows.
    pub protocols: Arc<Board>,
    /// What the API asks of it.
    pub suppression: Arc<Inbox<suppression::Request>>,
    /// The zone's controller.
    pub fabric: fabric::FabricState,
    /// How long programming and takeovers have taken.
    pub timings: Timings,
    /// The revision that all workers run.
    programmed: watch::Sender<Revision>,
}

impl Shared {
    /// All parts together.
    pub fn new(
        (clock, host): (Clock, HostFacts),
        site: Arc<SiteView>,
        learning: Learning,
        workers: Vec<WorkerView>,
    ) -> Self {
        let observed = Mutex::new(Observed::default());
        let fabric = fabric::FabricState::new(&site);
        let (site, learning) = (RwLock::new(site), Mutex::new(learning));
        let protocols = Arc::default();
        let programmed = watch::Sender::new(Revision::default());
        let lint = LintCache::default();
        Self {
            clock,
            host,
            site,
            observed,
            events: Events::new(clock),
            lint,
            learning,
            recent_macs: Mutex::default(),
            mac_sync_due: Notify::new(),
            workers,
            tappers: Mutex::default(),
            interfaces: InterfaceTable::default(),
            past_counts: Mutex::default(),
            baselines: Mutex::default(),
            protocols,
            suppression: Arc::default(),
            fabric,
            timings: Timings::default(),
            programmed,
        }
    }

    /// The revision that all workers run, each time it has changed.
    pub fn programmed(&self) -> watch::Receiver<Revision> {
        self.programmed.subscribe()
    }

    /// All workers run `revision`.
    pub fn note_programmed(&self, revision: Revision) {
        self.programmed.send_if_modified(|old| std::mem::replace(old, revision) != revision);
    }

    /// The site in force.
    pub fn site(&self) -> Arc<SiteView> {
        Arc::clone(&self.site.read())
    }

    /// Replaces the site in force.
    pub fn set_site(&self, site: Arc<SiteView>) {
        // A large one takes a while to free, and readers must not wait for that.
        let old = std::mem::replace(&mut *self.site.write(), site);
        self.mac_sync_due.notify_one();
        drop(old);
    }

    /// What the wall clock shows.
    pub fn wall(&self) -> WallTime {
        self.clock.wall()
    }

    /// Time since the start.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// The counters of all workers together, past counts included.
    pub fn raw_counts(&self) -> Snapshot {
        let mut total = Snapshot::default();
        for worker in &self.workers {
            total += &worker.counters.snapshot();
        }
        total
    }

    /// All counters now. Asks no driver.
    pub fn reading(&self) -> Reading {
        let (mut total, layout) = (self.raw_counts(), self.site().slots.layout());
        self.past_counts.lock().set_aside(&mut total, layout);
        let interfaces = self.interfaces.all();
        let missed = interfaces.counts(interface::Interface::missed);
        let damaged = interfaces.counts(interface::Interface::damaged);
        let cycles = self.workers.iter().map(WorkerView::cycles).collect();
        Reading { total, missed, damaged, cycles }
    }

    /// Whether data may pass between bridges and a port just now. Access ports need no lease.
    pub fn has_lease(&self, port: &PortView) -> bool {
        let learning = self.learning.lock();
        let until = port.interface_id.map(|interface| learning.learner.live().lease(interface));
        until.is_none_or(|until| until > rte_rs::ticks())
    }

    /// Every worker runs the image of this generation or a newer one.
    pub fn runs(&self, epoch: Epoch) -> bool {
        self.workers.iter().all(|worker| worker.epoch() >= epoch)
    }
}
