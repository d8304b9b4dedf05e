//! The state that the threads of the daemon share. This folder imports no other one.
//!
//! The running site is replaced as a whole, so a reader never sees half a change. Locks here are held only to clone a
//! pointer or to copy a table for a reply, and no worker ever takes one.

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
pub mod ping;
pub mod ports;
pub mod protocols;
pub mod rates;
pub mod senders;
pub mod suppression;
pub mod takeovers;
#[cfg(test)]
pub(crate) mod testing;
pub mod timings;
pub mod tunnel_packet;
pub mod workers;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{BridgePortRoute, HostView, Note, Numbering, Tables};
use bridge_model::replicated::{RotationProgress, WallTime};
use bridge_model::topology::{Topology, UnderlayLink};
use bridge_model::types::{BridgePortId, Epoch, Fid, Name, Revision, VlanId};
use cluster::api::MemberRefusal;
use cluster::inbox::Inbox;
use cluster::security::expiry::Expiry;
use failover::announce::RecentMacs;
use failover::comparison::Findings;
use failover::coverage::Coverage;
use failover::probing::Continuity;
use fwd::counters::{CounterSlots, ReleasedCounts, Snapshot, TrunkBlock, VidSnapshot};
use fwd::{Learner, Released};
use fwd_worker::CaptureControl;
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, watch};

use self::lint_cache::LintCache;
use crate::state::clock::Clock;
use crate::state::conditions::{Condition, ConditionTracker};
use crate::state::drop_samples::Samples;
use crate::state::events::Events;
use crate::state::interfaces::{InterfaceTable, Wakeup};
use crate::state::lldp::Neighbors;
use crate::state::ports::PortView;
use crate::state::protocols::ProtocolState;
use crate::state::rates::Window;
use crate::state::takeovers::Convergence;
use crate::state::timings::Timings;
use crate::state::workers::WorkerView;

/// The running site, with its compiled tables.
#[derive(Clone, Debug)]
pub struct SiteView {
    /// The site's objects.
    pub topology: Arc<Topology>,
    pub revision: Revision,
    /// Epoch of the image built from the site.
    pub epoch: Epoch,
    /// The host state that the site was compiled for.
    pub view: HostView,
    /// The compiled forwarding tables.
    pub tables: Tables,
    /// Maps the fids and port IDs in `tables` to names.
    pub numbering: Numbering,
    /// Maps counter slots to their owners.
    pub slots: CounterSlots,
    /// The ports of this host.
    pub ports: Vec<PortView>,
    /// The compiler's notes.
    pub notes: Vec<Note>,
    /// Time at which the tables were published.
    pub published: Duration,
}

impl SiteView {
    /// Returns where a bridge port leads.
    pub fn route(&self, fid: Fid, bridge_port: BridgePortId) -> Option<BridgePortRoute> {
        Some(self.tables.fids.get(fid.index())?.bridge_ports.get(bridge_port.index())?.route)
    }

    /// The underlay links that the site gives this host, whether or not their interfaces exist.
    pub fn underlay_links(&self) -> &[UnderlayLink] {
        self.topology.hosts.get(&self.view.host).map_or(&[], |host| &host.underlay)
    }

    /// The underlay links whose LAG has `interface` as a member.
    pub fn links_on_lag_member<'s>(
        &'s self,
        interface: &'s Name,
    ) -> impl Iterator<Item = &'s UnderlayLink> {
        let on_lags = self.underlay_links().iter().filter(|link| link.attachment.lag().is_some());
        on_lags.filter(move |link| self.topology.interfaces_of_link(link).any(|on| on == interface))
    }
}

/// The state of the site file relative to the running site.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FileState {
    /// The file matches the running site.
    #[default]
    InForce,
    /// The file does not exist.
    Missing,
    /// The file was edited and not loaded.
    Edited,
    /// The file failed to load, with the reason.
    Refused(String),
}

/// Runtime observations from which the status and conditions are derived.
#[derive(Debug, Default)]
pub struct Observed {
    /// The state of the site file relative to the running site.
    pub file: FileState,
    /// The error, while the store cannot take an edit of the site file that was made before the start.
    pub edit_store_error: Option<String>,
    /// The error, if the running site could not be written to the site file.
    pub state_error: Option<String>,
    /// The cluster's newest revision and the reason, if it cannot run in full on this host.
    pub refused: Option<(Revision, String)>,
    /// Whether this host still runs all its trunks and linked VLANs, although it cannot run the newest revision in
    /// full.
    pub runs_all_vlans: bool,
    /// This host's view of the cluster.
    pub cluster: ClusterView,
    /// The verdicts on the VLANs of the site.
    pub coverage: Arc<Coverage>,
    /// The comparison of this host's peers with those of the gateways.
    pub peers: Arc<Findings>,
    /// Records of this host's takeovers.
    pub convergence: Convergence,
    /// Certificates and tokens that have expired or soon will.
    pub expiring: Vec<Expiry>,
    /// Members of whose MACs a limit of MAC sync has refused some.
    pub incomplete_macs: Vec<Name>,
    /// Members whose wall clock is wrong.
    pub clock_skews: Vec<cluster::host::ClockSkew>,
    /// The error, if the remote API is configured but cannot be served.
    pub api_error: Option<String>,
    /// The error, if the metrics endpoint is configured but cannot be served.
    pub metrics_error: Option<String>,
    /// The error, if heartbeats cannot be sent to the link watchdog.
    pub watchdog_error: Option<String>,
    /// The ports and VLANs that this host has blocked, and the MACs that it has pinned.
    pub blocked: Vec<Condition>,
    /// Conditions for outdated hosts that must catch up before a reused VNI or VID is used with them.
    pub reuse: Vec<Condition>,
    /// Conditions found by the trunk watch.
    pub trunks: Vec<Condition>,
    /// The results of the continuity checks, by trunk of this host.
    pub continuity: BTreeMap<Name, Continuity>,
    /// Conditions derived from the gateways' VLAN claims.
    pub claims: Vec<Condition>,
    /// Problems found when the node file and the file of added interfaces were last read.
    pub interface_files: Vec<Condition>,
    /// The LLDP neighbours.
    pub neighbors: Neighbors,
    /// Samples of dropped frames.
    pub samples: Samples,
    /// Recent counter readings, for computing rates.
    pub window: Window<Reading>,
    /// Detects a learner that falls behind the workers.
    pub learning_lag: learning_lag::LearningLag,
    /// Start times of the current conditions.
    pub since: ConditionTracker,
    /// The most severe findings, reported to the other members.
    pub findings: Vec<proto::v1::Condition>,
}

/// This host's latest view of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterView {
    /// How long the cluster has had no leader, if known.
    pub leaderless: Option<Duration>,
    /// The error, if the cluster store is unusable.
    pub store_error: Option<String>,
    /// A fault of this host's disk or store.
    pub storage: Option<cluster::host::StorageFault>,
    /// Disk or store faults of the other gateways and witnesses.
    pub member_storage: Vec<(Name, cluster::host::StorageFault)>,
    /// The CA rotation in progress.
    pub rotation: Option<RotationProgress>,
    /// The other members.
    pub members: Vec<Name>,
    /// Members that have stopped reporting.
    pub silent: Vec<Name>,
    /// The lost heartbeat paths of members that are still reachable on other paths.
    pub lost_paths: Vec<(Name, Vec<failover::paths::Path>)>,
    /// The probe envelope that every host of the cluster can read.
    pub probe_envelope: wire::probe::Envelope,
    /// Other members that cannot run a revision.
    pub refusals: Vec<MemberRefusal>,
    /// How long this host has had no lease, if it is DF or backup for VLANs that need one.
    pub unleased: Option<Duration>,
    /// Extra lease time of the configured fail-over timers over the defaults.
    pub slack: Duration,
    /// The unreachable arbiters, if so many are lost that no host has a lease while some VLAN needs one.
    pub lost_arbiters: Vec<Name>,
    /// The longest gap between two iterations of the heartbeat thread, if it is running.
    pub heartbeat_gap_max: Option<Duration>,
    /// The members that have lost all their tunnels while this host has not.
    pub isolated: Vec<Name>,
    /// The revision that awaits confirmation, and the time left until its rollback.
    pub pending_confirmation: Option<(Revision, Duration)>,
    /// Each drained host, the user who drained it, and the age of the drain.
    pub drained: Vec<(Name, String, Duration)>,
}

/// A snapshot of all counters.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The counters summed over all workers.
    pub total: Snapshot,
    /// Frames that the driver of each interface lost, by slot.
    pub missed: Vec<u64>,
    /// Frames that arrived damaged at each interface, by slot.
    pub damaged: Vec<u64>,
    /// Busy and total cycles of each worker.
    pub cycles: Vec<(u64, u64)>,
}

/// The learner, and its pending output for the control thread.
#[derive(Debug)]
pub struct Learning {
    /// The only writer of the MAC table.
    pub learner: Learner,
    /// Bridge port IDs and fids that no MAC entry uses any more.
    pub released: Vec<Released>,
    /// Recent MAC moves: the learning domain, and the old and new bridge port.
    pub moves: Vec<(Fid, BridgePortId, BridgePortId)>,
    /// Whether the MAC table has grown and needs a new image.
    pub rebuild: bool,
    /// Number of times that learning a MAC was refused.
    pub refused: u64,
    /// Number of MACs learned since startup.
    pub learned: u64,
    /// Number of MAC moves since startup.
    pub moved: u64,
}

impl Learning {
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

/// Host settings that are fixed while the daemon runs.
#[derive(Clone, Debug)]
pub struct HostFacts {
    /// The name of this host in the site.
    pub name: Name,
    /// The database servers of a zone with `controlPlane: ovsdb`.
    pub ovsdb: Vec<pmd_config::node::OvsdbRemote>,
    /// The folder of FRR's sockets.
    pub frr_run_dir: std::path::PathBuf,
    /// Path of the node file.
    pub node_file: String,
    /// Path of the site file.
    pub site_file: String,
    /// Notes on performance limits of this setup, such as no hugepages or shared cores.
    pub notes: Vec<String>,
}

/// The state shared by all threads of the daemon.
#[derive(Debug)]
pub struct Shared {
    pub clock: Clock,
    /// Fixed host settings.
    pub host: HostFacts,
    /// The active site configuration.
    site: RwLock<Arc<SiteView>>,
    /// Runtime observations, from which the status is derived.
    pub observed: Mutex<Observed>,
    /// The event log.
    pub events: Events,
    /// The warnings of the site in force.
    pub lint: LintCache,
    /// The learner, which owns the MAC table.
    pub learning: Mutex<Learning>,
    /// MACs to announce after a takeover, in addition to those in the MAC table.
    pub recent_macs: Mutex<Arc<RecentMacs>>,
    /// Wakes the MAC sync thread when the site or the MAC table has changed.
    pub mac_sync_due: Notify,
    /// Wakes the thread of the link watchdog, which sleeps while this host has no trunk.
    pub site_changed: Wakeup,
    pub workers: Vec<WorkerView>,
    /// The capture handle of each worker.
    pub tappers: Mutex<Vec<CaptureControl>>,
    pub interfaces: InterfaceTable,
    /// Accumulated counts of removed ports and interfaces whose counter slots have been reused.
    pub past_counts: Mutex<ReleasedCounts>,
    /// The ports' counter values when they were last cleared.
    pub baselines: Mutex<cleared::Baselines>,
    /// The state that the protocol thread publishes.
    pub protocols: Arc<ProtocolState>,
    /// Requests to the protocol thread about ARP and ND suppression.
    pub suppression: Arc<Inbox<suppression::Request>>,
    /// Requests to the protocol thread for pings.
    pub pings: Arc<Inbox<ping::Request>>,
    /// State of the zone's controller.
    pub fabric: fabric::FabricState,
    /// Histograms of programming and takeover durations.
    pub timings: Timings,
    /// The revision that all workers run.
    programmed: watch::Sender<Revision>,
}

impl Shared {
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
            site_changed: Wakeup::default(),
            workers,
            tappers: Mutex::default(),
            interfaces: InterfaceTable::default(),
            past_counts: Mutex::default(),
            baselines: Mutex::default(),
            protocols,
            suppression: Arc::default(),
            pings: Arc::default(),
            fabric,
            timings: Timings::default(),
            programmed,
        }
    }

    /// The revision that all workers run and that the site file holds, unless its copy is deferred or slow.
    pub fn programmed(&self) -> Revision {
        *self.programmed.borrow()
    }

    /// Subscribes to [`Self::programmed`].
    pub fn watch_programmed(&self) -> watch::Receiver<Revision> {
        self.programmed.subscribe()
    }

    /// Sets [`Self::programmed`].
    pub fn record_programmed(&self, revision: Revision) {
        self.programmed.send_if_modified(|old| std::mem::replace(old, revision) != revision);
    }

    /// The active site configuration.
    pub fn site(&self) -> Arc<SiteView> {
        Arc::clone(&self.site.read())
    }

    /// Replaces the site in force.
    pub fn set_site(&self, site: Arc<SiteView>) {
        // Drop the old site after releasing the lock, because freeing a large one is slow.
        let old = std::mem::replace(&mut *self.site.write(), site);
        self.mac_sync_due.notify_one();
        self.site_changed.notify();
        drop(old);
    }

    /// Returns the wall time.
    pub fn wall(&self) -> WallTime {
        self.clock.wall()
    }

    /// Returns the monotonic time since startup.
    pub fn now(&self) -> Duration {
        self.clock.now()
    }

    /// Returns the counters summed over all workers, including past counts of reused slots.
    pub fn raw_counts(&self) -> Snapshot {
        let mut total = Snapshot::default();
        for worker in &self.workers {
            total += &worker.counters.snapshot();
        }
        total
    }

    /// Returns the sum of the workers' counters for one VID of a trunk block, with those of the block's earlier trunks.
    pub fn raw_vid_counts(&self, block: TrunkBlock, vid: VlanId) -> VidSnapshot {
        let mut sum = VidSnapshot::default();
        for worker in &self.workers {
            sum += worker.counters.vid(block, vid);
        }
        sum
    }

    /// Returns the counts of one VID of the trunk that has `block`.
    pub fn vid_counts(&self, block: TrunkBlock, vid: VlanId) -> VidSnapshot {
        self.raw_vid_counts(block, vid).since(self.past_counts.lock().vid(block, vid))
    }

    /// Returns a snapshot of all counters, without querying any driver.
    pub fn reading(&self) -> Reading {
        let (mut total, layout) = (self.raw_counts(), self.site().slots.layout());
        self.past_counts.lock().set_aside(&mut total, layout);
        let interfaces = self.interfaces.all();
        let missed = interfaces.counts(interface::Interface::missed);
        let damaged = interfaces.counts(interface::Interface::damaged);
        let cycles = self.workers.iter().map(WorkerView::cycles).collect();
        Reading { total, missed, damaged, cycles }
    }

    /// Whether the port's lease currently allows forwarding. Access ports need no lease.
    pub fn has_lease(&self, port: &PortView) -> bool {
        let learning = self.learning.lock();
        let until = port.interface_id.map(|interface| learning.learner.live().lease(interface));
        until.is_none_or(|until| until > rte_rs::ticks())
    }

    /// Whether every worker runs the image of `epoch` or a newer one.
    pub fn runs(&self, epoch: Epoch) -> bool {
        self.workers.iter().all(|worker| worker.epoch() >= epoch)
    }
}
