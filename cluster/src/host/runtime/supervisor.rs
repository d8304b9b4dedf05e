//! The supervisor: opens the store, runs a Raft node until it fails or is replaced, and starts over. Runs on dedicated
//! threads, so that a busy API cannot cause elections.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::replicated::{ClusterId, Member, NodeId};
use bridge_model::text::Readable;
use cluster_raft::node::{Diskless, Node, NodeOptions};
use cluster_raft::store::{Execution, Identity, Store, StoreError};
use cluster_raft::transport::Transport;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::listener::Listener;
use super::switchable::Switchable;
use super::{diskless, gossip};
use crate::host::certificates::{renewal, rotation};
use crate::host::directory::LayoutError;
use crate::host::keys::Trust;
use crate::host::membership::registration;
use crate::host::request::SupervisorRequest;
use crate::host::state::Shared;
use crate::host::{StartError, coordinator, drained};
use crate::transport::addresses::AddressBook;

/// Initial and maximum backoff before the store is reopened.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

/// Interval at which the supervisor checks that the node still runs.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Run time after which a node counts as stable, and the backoff is reset.
const STABLE: Duration = Duration::from_secs(30);

/// How long connections may take to close when the process exits.
const GRACE: Duration = Duration::from_secs(2);

/// The member ID of a cluster's founder.
const FOUNDER: NodeId = NodeId(1);

/// The reason why a node could not start or has failed.
#[derive(Debug, thiserror::Error)]
enum NodeError {
    #[error(transparent)]
    Layout(#[from] LayoutError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Node(#[from] cluster_raft::node::StartError),
    #[error("the cluster node has stopped: {0}")]
    Stopped(String),
    #[error("cannot open the store: {0}")]
    Task(String),
}

/// The reason why a node stopped running.
enum End {
    Failed(NodeError),
    Switch(oneshot::Sender<Result<(), String>>),
    Stop(oneshot::Sender<()>),
    /// The last `Cluster` handle was dropped.
    Abandoned,
}

/// Runs the supervisor on the current thread, until it is stopped or the last `Cluster` handle is dropped.
pub(crate) fn run(
    shared: &Arc<Shared>,
    requests: mpsc::Receiver<SupervisorRequest>,
    ready: oneshot::Sender<Result<tokio::runtime::Handle, StartError>>,
) {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).thread_name("sluice-cluster").enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            // Ignore the error if the caller has stopped waiting.
            let _ = ready.send(Err(StartError::Threads(error.to_string())));
            return;
        }
    };
    let handle = runtime.handle().clone();
    let stopped = runtime.block_on(async {
        let transport = Arc::new(Switchable::default());
        let mut supervisor = Supervisor {
            shared: shared.clone(),
            transport,
            listeners: Vec::new(),
            requests,
            member_tasks: JoinSet::new(),
        };
        let watched = shared.clone();
        tokio::spawn(async move { watched.disk.watch().await });
        let prepared = supervisor.prepare().await;
        let first = match prepared {
            Ok(first) => first,
            Err(error) => {
                let _ = ready.send(Err(error));
                return None;
            }
        };
        let first = supervisor.begin(first).await;
        if let Err(failed) = &first {
            supervisor.shared.set_store_error(failed.to_string());
        }
        let _ = ready.send(Ok(handle));
        supervisor.supervise(first).await
    });
    runtime.shutdown_timeout(GRACE);
    if let Some(stopped) = stopped {
        let _ = stopped.send(());
    }
}

struct Supervisor {
    shared: Arc<Shared>,
    transport: Arc<Switchable>,
    listeners: Vec<Listener>,
    requests: mpsc::Receiver<SupervisorRequest>,
    /// The tasks that fail-over needs. They outlive a node whose store fails, and end when the host's member identity
    /// changes.
    member_tasks: JoinSet<()>,
}

/// A running node and its tasks.
struct Running {
    node: Node,
    since: Instant,
    _tasks: JoinSet<()>,
}

impl Supervisor {
    /// Sets up what the process cannot start without: the keys and the listen address. A disk error is returned as the
    /// inner error, for [`Supervisor::supervise`] to retry.
    async fn prepare(&mut self) -> Result<Result<(), NodeError>, StartError> {
        if let Err(error) = self.shared.directory.prepare() {
            return Ok(Err(error.into()));
        }
        self.load_keys().await.map(Ok)
    }

    async fn begin(&mut self, prepared: Result<(), NodeError>) -> Result<Running, NodeError> {
        prepared?;
        self.start().await
    }

    /// Loads the keys, if there are any, and opens or updates the listeners.
    async fn load_keys(&mut self) -> Result<(), StartError> {
        let book = AddressBook::new(self.shared.follow());
        let trust = Trust::load(&self.shared.directory.tls(), &self.shared.options.wall, book)?;
        let trust = trust.map(Arc::new);
        self.transport.set(trust.as_ref().map(|trust| trust.transport()));
        self.shared.set_trust(trust.clone());
        let Some(trust) = trust else {
            self.listeners.clear();
            return Ok(());
        };
        for (index, address) in self.shared.options.listen.iter().enumerate() {
            match self.listeners.get_mut(index) {
                Some(listener) => listener.replace(&self.shared, &trust)?,
                None => self.listeners.push(Listener::open(&self.shared, &trust, *address).await?),
            }
        }
        Ok(())
    }

    async fn supervise(
        &mut self,
        first: Result<Running, NodeError>,
    ) -> Option<oneshot::Sender<()>> {
        let mut pause = BACKOFF.0;
        let mut attempt = first;
        loop {
            let end = match attempt {
                Ok(running) => {
                    let since = running.since;
                    let end = self.watch(&running).await;
                    self.halt(running).await;
                    if since.elapsed() >= STABLE {
                        pause = BACKOFF.0;
                    }
                    end
                }
                Err(failed) => End::Failed(failed),
            };
            let end = match end {
                End::Failed(failed) => {
                    tracing::error!(error = %failed, retry_in = %Readable(pause), "the store of the cluster cannot be used");
                    self.shared.set_store_error(failed.to_string());
                    let end = self.back_off(pause).await;
                    pause = (pause * 2).min(BACKOFF.1);
                    end
                }
                end => Some(end),
            };
            match end {
                None | Some(End::Failed(_)) => {}
                Some(End::Switch(reply)) => {
                    let switched = self.switch().await;
                    pause = BACKOFF.0;
                    attempt = match &switched {
                        Ok(()) => self.start().await,
                        Err(why) => Err(NodeError::Task(why.clone())),
                    };
                    // The requester may have given up. The switch has happened regardless.
                    let _ = reply.send(switched);
                    continue;
                }
                Some(End::Stop(reply)) => return Some(reply),
                Some(End::Abandoned) => return None,
            }
            attempt = match self.prepare().await {
                Ok(prepared) => self.begin(prepared).await,
                Err(error) => Err(NodeError::Task(error.to_string())),
            };
        }
    }

    /// Waits until the node fails or a request ends it.
    async fn watch(&mut self, running: &Running) -> End {
        loop {
            tokio::select! {
                () = tokio::time::sleep(CHECK_INTERVAL) => {
                    if let Some(why) = running.node.status().stopped {
                        return End::Failed(NodeError::Stopped(why));
                    }
                }
                order = self.requests.recv() => match order {
                    None => return End::Abandoned,
                    Some(SupervisorRequest::Stop(reply)) => return End::Stop(reply),
                    Some(SupervisorRequest::Switch(reply)) => return End::Switch(reply),
                    Some(SupervisorRequest::Initialised(reply)) => {
                        let _ = reply.send(self.load_keys().await);
                    }
                },
            }
        }
    }

    /// Waits out the backoff while handling requests. Returns `None` when it is time to retry.
    async fn back_off(&mut self, pause: Duration) -> Option<End> {
        let until = Instant::now() + pause;
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(until) => return None,
                order = self.requests.recv() => match order {
                    None => return Some(End::Abandoned),
                    Some(SupervisorRequest::Stop(reply)) => return Some(End::Stop(reply)),
                    Some(SupervisorRequest::Switch(reply)) => return Some(End::Switch(reply)),
                    Some(SupervisorRequest::Initialised(reply)) => {
                        let _ = reply.send(self.load_keys().await);
                    }
                },
            }
        }
    }

    async fn halt(&mut self, running: Running) {
        drop(self.shared.take_node());
        let Running { node, _tasks: mut tasks, .. } = running;
        // Stop the tasks first: each may hold the node, and with it the store's lock.
        tasks.shutdown().await;
        node.stop().await;
    }

    /// Replaces the store and keys with the staged ones. The node must not be running.
    async fn switch(&mut self) -> Result<(), String> {
        self.member_tasks.shutdown().await;
        let old = self.shared.identity().map_or(ClusterId::default(), |identity| identity.cluster);
        let now = (self.shared.options.wall)();
        self.shared.directory.switch(old, now).map_err(|error| error.to_string())?;
        self.load_keys().await.map_err(|error| error.to_string())
    }

    /// Opens the store and starts its node, and founds a cluster if the store is empty.
    async fn start(&mut self) -> Result<Running, NodeError> {
        let path = self.shared.directory.store();
        let store = tokio::task::spawn_blocking(move || Store::open(&path, Execution::Thread));
        let store = store.await.map_err(|error| NodeError::Task(error.to_string()))??;
        for repair in store.repairs() {
            tracing::warn!(repair, "the store was repaired when it was opened");
        }
        let (identity, found) = match store.identity() {
            Some(identity) => (identity, self.founder_entry(identity)),
            None => self.founder().await?,
        };
        let transport: Arc<dyn Transport> = self.transport.clone();
        let node = Node::start(NodeOptions {
            store,
            identity,
            found,
            transport: transport.clone(),
            wall: self.shared.options.wall.clone(),
            nearly_full: self.shared.nearly_full(),
            seed: self.shared.options.seed,
            timing: self.shared.options.timing,
        });
        let node = node.await?;
        if self.shared.identity() != Some(identity) {
            self.member_tasks.shutdown().await;
        }
        if self.shared.set_node(node.clone(), identity) {
            self.shared.renumber(identity.node);
        }
        if self.member_tasks.is_empty() {
            self.spawn_member_tasks(identity);
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(registration::publish_states(self.shared.clone(), node.clone(), identity));
        tasks.spawn(registration::register(self.shared.clone(), node.clone(), identity));
        tasks.spawn(registration::advertise(self.shared.clone(), node.clone(), identity));
        tasks.spawn(renewal::run(self.shared.clone(), identity, transport.clone()));
        tasks.spawn(rotation::run(self.shared.clone(), identity, transport));
        tasks.spawn(drained::run(
            node.clone(),
            identity,
            self.shared.heartbeat_thread.get().cloned(),
        ));
        tracing::info!(cluster = %identity.cluster, member = %identity.node, "the cluster node is running");
        Ok(Running { node, since: Instant::now(), _tasks: tasks })
    }

    fn spawn_member_tasks(&mut self, identity: Identity) {
        let (shared, tasks) = (&self.shared, &mut self.member_tasks);
        let transport: Arc<dyn Transport> = self.transport.clone();
        if let Some(heartbeat_thread) = shared.heartbeat_thread.get() {
            tasks.spawn(coordinator::run(shared.clone(), identity, heartbeat_thread.clone()));
        }
        tasks.spawn(gossip::run(shared.clone(), identity, transport.clone()));
        tasks.spawn(diskless::run(shared.clone(), Diskless { identity, transport }));
    }

    /// Creates the identity of a new cluster's founder. Existing keys belong to a cluster whose store is gone. They are
    /// moved aside, because that cluster's member IDs must not be reused.
    async fn founder(&mut self) -> Result<(Identity, Option<Member>), NodeError> {
        let options = &self.shared.options;
        let now = (options.wall)();
        if self.shared.trust().is_some() {
            self.shared.directory.retire_keys(now)?;
            tracing::warn!("found keys of a cluster whose store is gone; moved them aside");
            self.load_keys().await.map_err(|error| NodeError::Task(error.to_string()))?;
        }
        self.shared.found_with_running_site();
        let identity = Identity { cluster: ClusterId(rand::random()), node: FOUNDER };
        Ok((identity, self.founder_entry(identity)))
    }

    /// Returns the founder's member entry if `identity` is the founder's. The log may not have the entry yet, because
    /// the process can exit after storing its identity and before writing the first log entries. A joining host never
    /// gets the founder's ID.
    fn founder_entry(&self, identity: Identity) -> Option<Member> {
        let options = &self.shared.options;
        (identity.node == FOUNDER).then(|| Member {
            id: identity.node,
            name: options.name.clone(),
            role: options.role,
            address: String::new(),
            key: [0; 32],
            joined: (options.wall)(),
            incarnation: 0,
        })
    }
}
