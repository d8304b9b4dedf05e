//! A host's part in a cluster, for as long as the process runs: the node, which changes when the host
//! joins another cluster or its store had to be opened again, and what is beside the log.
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
//! Each part uses only those below it. All of it runs on threads of its own, so that a busy API cannot
//! cause elections.

mod certificates;
mod clocks;
mod coordinator;
mod coverage;
mod directory;
mod disk;
mod drained;
mod failures;
mod gossip;
mod keys;
mod membership;
mod order;
mod report;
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
use failover::coverage::{Coverage, Sightings};
use proto::failure::Failure;
use proto::v1;
use proto::v1::ErrorReason;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

pub use self::clocks::{ClockSkew, start_time};
pub use self::directory::has_store;
pub use self::keys::HeartbeatKey;
use self::membership::{admin, join};
use self::order::Order;
pub use self::report::{Heard, Report, SILENCE, stranded};
use self::runtime::supervisor;
use self::state::Shared;
pub use self::storage_fault::{FaultKind, StorageFault};
use crate::leases::Leases;
pub use crate::transport::relay::{Answerer, Call};

/// What a host brings.
#[derive(Clone)]
pub struct Options {
    /// Its name in the site.
    pub name: Name,
    /// What it is for when it founds a cluster.
    pub role: MemberRole,
    /// The version of the program.
    pub version: String,
    /// Where the store, keys and certificates are.
    pub directory: PathBuf,
    /// Where it listens for members; empty if it is alone.
    pub listen: Vec<SocketAddr>,
    /// Where members reach it, each `host:port`; if empty, at `listen`.
    pub advertise: Vec<String>,
    /// The site that it begins with if it founds a cluster.
    pub first_site: Arc<Topology>,
    /// The wall clock. In [`Cluster::options`] it is the cluster time, which other members can correct.
    pub wall: Wall,
    /// A random number.
    pub seed: u64,
    /// How long things take.
    pub timing: Timing,
}

impl std::fmt::Debug for Options {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("name", &self.name).finish_non_exhaustive()
    }
}

/// A host cannot take part in a cluster: what an operator must put right before it starts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StartError {
    /// The address cannot be listened at.
    #[error(
        "cannot listen for members at {address}: {why}: `cluster.listen` in the node file (of a \
         witness, `--listen`) must be an address of this host with a port that no other program \
         uses: see `ss -ltnp`"
    )]
    Listen {
        /// Where.
        address: SocketAddr,
        /// Why not.
        why: String,
    },
    /// Keys and certificates cannot be used.
    #[error("the keys of this member cannot be used: {0}")]
    Keys(String),
    /// There are no threads to run on.
    #[error("cannot start the threads of the cluster: {0}")]
    Threads(String),
}

/// A host's part in a cluster. A clone is another handle to the same one; when the last one is dropped,
/// it ends, and nobody waits for it.
#[derive(Clone, Debug)]
pub struct Cluster {
    shared: Arc<Shared>,
    /// Nobody gives orders any more when the last of these is gone.
    orders: mpsc::Sender<Order>,
    runtime: Handle,
}

impl Cluster {
    /// Opens the store and starts the node; founds a cluster of one if the store is empty.
    ///
    /// A store that cannot be used is no error here: the host goes on with the site it has, [`Cluster::trouble`]
    /// says why, and opening is tried again and again.
    ///
    /// # Errors
    /// The address cannot be listened at, or keys and certificates cannot be used.
    pub async fn start(options: Options) -> Result<Self, StartError> {
        let shared = Arc::new(Shared::new(options));
        let (orders, taken) = mpsc::channel(4);
        let (ready, started) = oneshot::channel();
        let threads = |why: &dyn std::fmt::Display| StartError::Threads(why.to_string());
        let listen = shared.options.listen.clone();
        if !listen.is_empty() {
            let began = Instant::now();
            let is_witness = shared.options.role == MemberRole::Witness;
            let leases = Leases::start(listen, Arc::new(move || began.elapsed()), is_witness);
            // Set here and nowhere else.
            let _ = shared.leases.set(leases.map_err(|error| threads(&error))?);
        }
        let its = shared.clone();
        std::thread::Builder::new()
            .name("sluice-cluster".to_owned())
            .spawn(move || supervisor::run(&its, taken, ready))
            .map_err(|error| threads(&error))?;
        let runtime = started.await.map_err(|error| threads(&error))??;
        runtime.spawn(coverage::run(shared.clone()));
        Ok(Self { shared, orders, runtime })
    }

    /// The replicated state that this host has. Empty until the first command is applied.
    pub fn state(&self) -> Arc<Replicated> {
        self.shared.state()
    }

    /// The state, each time it has changed, whatever node it comes from.
    pub fn follow(&self) -> watch::Receiver<Arc<Replicated>> {
        self.shared.follow()
    }

    /// As [`cluster_raft::node::Node::propose`].
    ///
    /// # Errors
    /// As there.
    pub async fn propose(
        &self,
        action: Action,
        author: Author,
        request: Option<RequestId>,
    ) -> Result<Proposed, Failure> {
        let node = self.shared.node()?;
        self.inside(async move { node.propose(action, author, request).await }).await
    }

    /// As [`cluster_raft::node::Node::read`].
    ///
    /// # Errors
    /// As there.
    pub async fn read(&self) -> Result<Arc<Replicated>, Failure> {
        let node = self.shared.node()?;
        self.inside(async move { node.read().await }).await
    }

    /// How the node is.
    pub fn status(&self) -> NodeStatus {
        self.shared.status()
    }

    /// Why the store cannot be used, or that this host was removed, while that lasts.
    pub fn trouble(&self) -> Option<String> {
        self.shared.trouble()
    }

    /// The worst problem with this member's disk or store.
    pub fn storage_fault(&self) -> Option<StorageFault> {
        self.shared.storage_fault()
    }

    /// What is wrong with the disk itself.
    pub(crate) fn disk_fault(&self) -> Option<FaultKind> {
        self.shared.disk_fault().map(|fault| fault.kind)
    }

    /// The free space of the state folder, in bytes.
    pub(crate) fn disk_free_bytes(&self) -> Option<u64> {
        self.shared.disk.free_bytes()
    }

    /// Its options.
    pub fn options(&self) -> &Options {
        &self.shared.options
    }

    /// Certificates exist, and members can join.
    pub fn is_initialised(&self) -> bool {
        self.shared.trust().is_some()
    }

    /// What this host says of itself from now on.
    pub fn report(&self, report: Report) {
        self.shared.set_report(report);
    }

    /// Sets [`Report::sightings`].
    pub fn report_sightings(&self, sightings: Sightings) {
        *self.shared.sightings.lock() = sightings;
    }

    /// This member's newest verdict on the linked VLANs.
    pub fn coverage(&self) -> Arc<Coverage> {
        self.shared.coverage.lock().clone()
    }

    /// The thread of the leases: the data plane obeys it. `None` on a host that nobody reaches.
    pub fn leases(&self) -> Option<&Leases> {
        self.shared.leases.get()
    }

    /// The key of heartbeats and loop probes. `None`: this host does not have it, or not yet, or its id is
    /// the `known` one.
    pub fn pulse_key(&self, known: Option<[u8; 32]>) -> Option<HeartbeatKey> {
        self.shared.trust()?.heartbeat_key().clone().filter(|key| known != Some(key.id))
    }

    /// What other hosts said, by name.
    pub fn reports(&self) -> BTreeMap<Name, Heard> {
        let state = self.state();
        let named = |member: &Member| Some((member.name.clone(), self.report_of(member)?));
        state.members.iter().filter_map(named).collect()
    }

    /// What one other member said, to this one or to a gateway or witness.
    pub fn report_of(&self, member: &Member) -> Option<Heard> {
        self.shared.report_of(member)
    }

    /// The skew of this member's clock, and of those that it has read lately.
    pub fn clock_skews(&self) -> Vec<ClockSkew> {
        self.shared.time.skews(&self.options().name, &self.state().members)
    }

    /// The hosts that share no bridge with this one, and expect no BFD from it.
    pub fn unrelated_hosts(&self) -> BTreeSet<Name> {
        self.shared.gossip.lock().unrelated_hosts()
    }

    /// What this host says of itself.
    pub fn own_report(&self) -> Report {
        self.shared.own_report()
    }

    /// Changes each time a report came in.
    pub fn heard(&self) -> watch::Receiver<u64> {
        self.shared.heard.subscribe()
    }

    /// Works on the stations; then what is due is sent. For the bridge to the MAC table.
    pub fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        self.shared.with_macs(work)
    }

    /// The time that the stations' registry knows: what its methods expect as `now`.
    pub fn now(&self) -> Duration {
        self.shared.now()
    }

    /// Changes each time there are effects for the MAC table.
    pub fn mac_effects(&self) -> watch::Receiver<u64> {
        self.shared.mac_effects.subscribe()
    }

    /// Administration: see the methods of `GatewayCluster` with these names.
    ///
    /// # Errors
    /// As documented there.
    pub async fn init(&self) -> Result<v1::InitClusterResponse, Failure> {
        let (shared, orders) = (self.shared.clone(), self.orders.clone());
        self.inside(async move { admin::init(&shared, &orders).await }).await
    }

    /// See [`Cluster::init`].
    ///
    /// # Errors
    /// As documented there.
    pub async fn create_token(
        &self,
        author: Author,
        request: v1::CreateTokenRequest,
    ) -> Result<v1::CreateTokenResponse, Failure> {
        let shared = self.shared.clone();
        self.inside(async move { admin::create_token(&shared, author, request).await }).await
    }

    /// See [`Cluster::init`].
    ///
    /// # Errors
    /// As documented there.
    pub async fn join(
        &self,
        request: v1::JoinClusterRequest,
    ) -> Result<v1::JoinClusterResponse, Failure> {
        let (shared, orders) = (self.shared.clone(), self.orders.clone());
        self.inside(async move { join::join(&shared, &orders, request).await }).await
    }

    /// See [`Cluster::init`].
    ///
    /// # Errors
    /// As documented there.
    pub async fn remove(
        &self,
        author: Author,
        name: &Name,
    ) -> Result<v1::RemoveMemberResponse, Failure> {
        let (shared, name) = (self.shared.clone(), name.clone());
        self.inside(async move { admin::remove(&shared, author, &name).await }).await
    }

    /// See [`Cluster::init`].
    ///
    /// # Errors
    /// As documented there.
    pub async fn transfer(&self, to: Option<&Name>) -> Result<Name, Failure> {
        let (shared, to) = (self.shared.clone(), to.cloned());
        self.inside(async move { admin::transfer(&shared, to.as_ref()).await }).await
    }

    /// See [`Cluster::init`].
    ///
    /// # Errors
    /// As documented there.
    pub async fn hash(&self) -> Result<v1::HashStateResponse, Failure> {
        let shared = self.shared.clone();
        self.inside(async move { admin::hash(&shared).await }).await
    }

    /// See [`Cluster::init`].
    ///
    /// # Errors
    /// As documented there.
    pub async fn issue_certificate(
        &self,
        request: v1::IssueCertificateRequest,
    ) -> Result<v1::IssueCertificateResponse, Failure> {
        let shared = self.shared.clone();
        self.inside(async move { admin::issue_certificate(&shared, request).await }).await
    }

    /// Stops it; what was acknowledged is on disk.
    pub async fn stop(&self) {
        let (reply, stopped) = oneshot::channel();
        // It has stopped before.
        if self.orders.send(Order::Stop(reply)).await.is_ok() {
            let _ = stopped.await;
        }
    }

    /// Runs on the cluster's own threads: connections that are made on the way belong there.
    async fn inside<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> Result<T, Failure> {
        let done = self.runtime.spawn(work).await;
        done.map_err(|_| Failure::new(ErrorReason::Stopping, "this host is stopping"))?
    }
}
