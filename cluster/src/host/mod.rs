//! A host's cluster membership for the lifetime of the process: the Raft node, which is replaced when the host joins
//! another cluster or reopens its store, and the services outside the log.
//!
//! ```text
//!   Cluster       the handle; it sends orders to the supervisor
//!   runtime       the supervisor that runs the Raft node, the listener for members, gossip, relayed reads
//!   certificates  renewal, CA rotation, the certificate of the API server
//!   membership    founding, joining, admitting and removing members
//!   state         what these share: the replicated state, MACs, reports, keys, the directory
//!   gossip        whom to call outside the log, and when
//!   time, clocks  the cluster time, from the members' wall clocks
//! ```
//!
//! Each part uses only those listed below it. All run on dedicated threads, so that a busy API cannot cause elections.

mod certificates;
mod clocks;
mod contacts;
mod coordinator;
mod coverage;
mod directory;
mod disk;
mod drained;
mod failures;
mod gossip;
mod keys;
mod membership;
mod report;
mod request;
pub mod reset;
mod resolver;
mod runtime;
mod state;
mod storage_fault;
#[cfg(test)]
mod tests;
mod time;
mod underlay;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{Action, Author, Member, MemberRole, Replicated, RequestId};
use bridge_model::topology::Topology;
use bridge_model::types::Name;
use cluster_mac_sync::Registry;
use cluster_raft::node::{NodeStatus, Proposed, Timing, Wall};
use failover::coverage::Coverage;
use proto::failure::Failure;
use proto::v1;
use proto::v1::ErrorReason;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

pub use self::clocks::{ClockSkew, start_time};
pub(crate) use self::coverage::gather_evidence;
pub use self::directory::has_store;
pub use self::keys::HeartbeatKey;
use self::membership::{admin, join};
pub use self::report::{Forwarding, ReceivedReport, Report, SILENCE};
use self::request::SupervisorRequest;
pub(crate) use self::runtime::relay::max_relayed_role;
use self::runtime::supervisor;
use self::state::Shared;
pub use self::storage_fault::{FaultKind, StorageFault};
use crate::leases::HeartbeatThread;
pub use crate::transport::relay::{Answerer, Call, Replies};

/// The settings with which a host starts its cluster member.
#[derive(Clone)]
pub struct Options {
    /// The host's name in the site.
    pub name: Name,
    /// The host's role if it founds a cluster.
    pub role: MemberRole,
    /// The version of the program.
    pub version: String,
    /// The directory of the store, keys and certificates.
    pub directory: PathBuf,
    /// The addresses on which to listen for members. Empty for a standalone host.
    pub listen: Vec<SocketAddr>,
    /// The addresses at which members reach this host, each as `host:port`. If empty, `listen` is used.
    pub advertise: Vec<String>,
    /// The initial site if this host founds a cluster.
    pub first_site: Arc<Topology>,
    /// The wall clock. In [`Cluster::options`] it is the cluster time, which other members can correct.
    pub wall: Wall,
    /// The seed for random choices.
    pub seed: u64,
    /// The Raft timers and timeouts.
    pub timing: Timing,
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("name", &self.name).finish_non_exhaustive()
    }
}

/// An error that prevents a host from starting its cluster member, and that an operator must fix.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The cluster address cannot be bound.
    #[error(
        "cannot listen for members at {address}: {why}: `cluster.listen` in the node file (of a \
         witness, `--listen`) must be an address of this host with a port that no other program \
         uses: see `ss -ltnp`"
    )]
    Listen { address: SocketAddr, why: String },
    /// Keys and certificates cannot be used.
    #[error("the keys of this member cannot be used: {0}")]
    Keys(String),
    /// The cluster's threads cannot be started.
    #[error("cannot start the threads of the cluster: {0}")]
    Threads(String),
}

/// A handle to a host's cluster member. Dropping the last clone stops the member, without waiting for it.
#[derive(Clone, Debug)]
pub struct Cluster {
    shared: Arc<Shared>,
    /// Requests to the supervisor, which stops when the last sender is dropped.
    requests: mpsc::Sender<SupervisorRequest>,
    runtime: Handle,
}

impl Cluster {
    /// Opens the store and starts the node; founds a cluster of one if the store is empty.
    ///
    /// An unusable store is not an error here. The host continues with the site that it has, [`Cluster::outage_reason`]
    /// gives the reason, and opening is retried indefinitely.
    ///
    /// # Errors
    /// Fails if the cluster address cannot be bound, or if the keys and certificates are unusable.
    pub async fn start(options: Options) -> Result<Self, StartError> {
        let shared = Arc::new(Shared::new(options));
        let (requests, taken) = mpsc::channel(4);
        let (ready, started) = oneshot::channel();
        let threads = |why: &dyn std::fmt::Display| StartError::Threads(why.to_string());
        let listen = shared.options.listen.clone();
        if !listen.is_empty() {
            let began = Instant::now();
            let is_witness = shared.options.role == MemberRole::Witness;
            let heartbeat_thread =
                HeartbeatThread::start(listen, Arc::new(move || began.elapsed()), is_witness);
            // Cannot fail, because this is the only place that sets it.
            let _ = shared.heartbeat_thread.set(heartbeat_thread.map_err(|error| threads(&error))?);
        }
        let its = shared.clone();
        std::thread::Builder::new()
            .name("sluice-cluster".to_owned())
            .spawn(move || supervisor::run(&its, taken, ready))
            .map_err(|error| threads(&error))?;
        let runtime = started.await.map_err(|error| threads(&error))??;
        runtime.spawn(coverage::run(shared.clone()));
        Ok(Self { shared, requests, runtime })
    }

    /// The replicated state that this host has. Empty until the first command is applied.
    pub fn state(&self) -> Arc<Replicated> {
        self.shared.state()
    }

    /// The replicated state, if it is that of this host's cluster.
    ///
    /// # Errors
    /// Fails with the cause until the store has opened and the member has caught up with its admission.
    pub fn known_state(&self) -> Result<Arc<Replicated>, Failure> {
        self.shared.known_state()
    }

    /// Subscribes to changes of the replicated state, across restarts of the Raft node.
    pub fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.shared.follow()
    }

    /// Proposes a command. See [`cluster_raft::node::Node::propose`].
    ///
    /// # Errors
    /// Fails if the store is unavailable, or if the node's `propose` fails.
    pub async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        let node = self.shared.node()?;
        self.run_on_runtime(async move { node.propose(action, author, request).await }).await
    }

    /// Performs a linearizable read. See [`cluster_raft::node::Node::read`].
    ///
    /// # Errors
    /// Fails if the store is unavailable, or if the node's `read` fails.
    pub async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        let node = self.shared.node()?;
        self.run_on_runtime(async move { node.read().await }).await
    }

    /// The status of the Raft node.
    pub fn status(&self) -> NodeStatus {
        self.shared.status()
    }

    /// The reason why this member is out of service, if it is: its store is unusable, or it was removed.
    pub fn outage_reason(&self) -> Option<String> {
        self.shared.outage_reason()
    }

    /// The worst problem with this member's disk or store.
    pub fn storage_fault(&self) -> Option<StorageFault> {
        self.shared.storage_fault()
    }

    /// The fault of the disk itself, ignoring the state of the store.
    pub(crate) fn disk_fault(&self) -> Option<FaultKind> {
        self.shared.disk_fault().map(|fault| fault.kind)
    }

    /// The free space of the state folder, in bytes.
    pub(crate) fn disk_free_bytes(&self) -> Option<u64> {
        self.shared.disk.free_bytes()
    }

    /// The options that this member was started with.
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Whether certificates exist, so that members can join.
    pub fn is_initialised(&self) -> bool {
        self.shared.trust().is_some()
    }

    /// Sets the status report that this host sends to other members.
    pub fn report(&self, report: Report) {
        self.shared.set_report(report);
    }

    /// Sets the fields of the [`Report`] that describe the data plane.
    pub fn report_forwarding(&self, forwarding: Forwarding) {
        self.shared.set_forwarding(forwarding);
    }

    /// This member's latest verdicts on the VLANs.
    pub fn coverage(&self) -> Arc<Coverage> {
        self.shared.coverage.lock().clone()
    }

    /// The handle to the heartbeat thread, whose leases control the data plane. `None` on a host without a cluster
    /// address.
    pub fn heartbeat_thread(&self) -> Option<&HeartbeatThread> {
        self.shared.heartbeat_thread.get()
    }

    /// Returns the key for heartbeats and loop probes. Returns `None` if this host does not have it, or if its ID
    /// equals `known`.
    pub fn heartbeat_key(&self, known: Option<[u8; 32]>) -> Option<HeartbeatKey> {
        self.shared.trust()?.heartbeat_key().clone().filter(|key| known != Some(key.id))
    }

    /// The latest status reports of the other hosts, by name.
    pub fn reports(&self) -> BTreeMap<Name, ReceivedReport> {
        let state = self.state();
        let named = |member: &Member| Some((member.name.clone(), self.report_of(member)?));
        state.members.iter().filter_map(named).collect()
    }

    /// The latest status report of another member, received directly or through a gateway or witness.
    pub fn report_of(&self, member: &Member) -> Option<ReceivedReport> {
        self.shared.report_of(member)
    }

    /// The skew of this member's clock and of the clocks that it has read recently.
    pub fn clock_skews(&self) -> Vec<ClockSkew> {
        self.shared.time.skews(&self.options().name, &self.state().members)
    }

    /// The hosts that share no bridge with this one, and expect no BFD from it.
    pub fn unrelated_hosts(&self) -> BTreeSet<Name> {
        self.shared.gossip.lock().unrelated_hosts()
    }

    /// This host's own status report.
    pub fn own_report(&self) -> Report {
        self.shared.own_report()
    }

    /// Subscribes to a counter that changes whenever a report arrives.
    pub fn report_updates(&self) -> watch::Receiver<u64> {
        self.shared.report_updates.subscribe()
    }

    /// Runs `work` on the MAC registry, then sends any updates that are due. Used by the code that connects the
    /// registry to the FDB.
    pub fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        self.shared.with_macs(work)
    }

    /// The members of whose MACs this host lacks some, because they exceed a limit.
    pub fn incomplete_macs(&self) -> Vec<Name> {
        let (state, ids) =
            (self.state(), self.with_macs(|macs| macs.incomplete().collect::<Vec<_>>()));
        ids.into_iter().filter_map(|id| Some(state.members.get(id)?.name.clone())).collect()
    }

    /// The monotonic time that the MAC registry's methods expect as `now`.
    pub fn now(&self) -> Duration {
        self.shared.now()
    }

    /// Subscribes to a counter that changes whenever there are updates for the FDB.
    pub fn mac_effects(&self) -> watch::Receiver<u64> {
        self.shared.mac_effects.subscribe()
    }

    /// Implements `GatewayCluster.InitCluster`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.InitCluster`.
    pub async fn init(&self) -> Result<v1::InitClusterResponse, Failure> {
        let (shared, requests) = (self.shared.clone(), self.requests.clone());
        self.run_on_runtime(async move { admin::init(&shared, &requests).await }).await
    }

    /// Implements `GatewayCluster.CreateToken`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.CreateToken`.
    pub async fn create_token(
        &self,
        author: Author,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Failure> {
        let shared = self.shared.clone();
        self.run_on_runtime(async move { admin::create_token(&shared, author, request).await })
            .await
    }

    /// Implements `GatewayCluster.JoinCluster`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.JoinCluster`.
    pub async fn join(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Failure> {
        let (shared, requests) = (self.shared.clone(), self.requests.clone());
        self.run_on_runtime(async move { join::join(&shared, &requests, request).await }).await
    }

    /// Implements `GatewayCluster.RemoveMember`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.RemoveMember`.
    pub async fn remove(
        &self,
        author: Author,
        name: &Name,
    ) -> Result<v1::RemoveMemberResponse, Failure> {
        let (shared, name) = (self.shared.clone(), name.clone());
        self.run_on_runtime(async move { admin::remove(&shared, author, &name).await }).await
    }

    /// Implements `GatewayCluster.TransferLeader`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.TransferLeader`.
    pub async fn transfer(&self, to: Option<&Name>) -> Result<Name, Failure> {
        let (shared, to) = (self.shared.clone(), to.cloned());
        self.run_on_runtime(async move { admin::transfer(&shared, to.as_ref()).await }).await
    }

    /// Implements `GatewayCluster.HashState`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.HashState`.
    pub async fn hash(&self) -> Result<v1::HashStateResponse, Failure> {
        let shared = self.shared.clone();
        self.run_on_runtime(async move { admin::hash(&shared).await }).await
    }

    /// Implements `GatewayCluster.IssueCertificate`.
    ///
    /// # Errors
    /// Fails as documented for `GatewayCluster.IssueCertificate`.
    pub async fn issue_certificate(
        &self,
        request: v1::IssueCertificateRequest,
    ) -> Result<v1::IssueCertificateResponse, Failure> {
        let shared = self.shared.clone();
        self.run_on_runtime(async move { admin::issue_certificate(&shared, request).await }).await
    }

    /// Stops the member. Every acknowledged change is on disk.
    pub async fn stop(&self) {
        let (reply, stopped) = oneshot::channel();
        // Sending fails if the supervisor has already stopped.
        if self.requests.send(SupervisorRequest::Stop(reply)).await.is_ok() {
            let _ = stopped.await;
        }
    }

    /// Runs `work` on the cluster's runtime, which must own any connections that it opens.
    async fn run_on_runtime<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        let done = self.runtime.spawn(work).await;
        done.map_err(|_| Failure::new(ErrorReason::Stopping, "this host is stopping"))?
    }
}
