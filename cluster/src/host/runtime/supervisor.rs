//! The supervisor opens the store, runs a node until it fails or is replaced, and begins again.
//! It runs on threads of its own, so that a busy API cannot cause elections.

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
use crate::host::order::Order;
use crate::host::state::Shared;
use crate::host::{StartError, coordinator, drained};
use crate::transport::addresses::AddressBook;

/// The first pause before a store is opened again, and the longest.
const PAUSES: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));

/// How often it is looked whether the node still runs.
const LOOK: Duration = Duration::from_millis(100);

/// A node that has run for so long has not failed at once: the next pause is the first one again.
const STABLE: Duration = Duration::from_secs(30);

/// How long connections may take to end when the process does.
const GRACE: Duration = Duration::from_secs(2);

/// The number of the first member of a cluster.
const FOUNDER: NodeId = NodeId(1);

/// Why a node does not run.
#[derive(Debug, thiserror::Error)]
enum Failed {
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

/// Why a node no longer runs.
enum End {
    Failed(Failed),
    Switch(oneshot::Sender<Result<(), String>>),
    Stop(oneshot::Sender<()>),
    /// Nobody holds the cluster any more.
    Abandoned,
}

/// Runs on the current thread until it is stopped or nobody is left to give orders.
pub(crate) fn run(
    shared: &Arc<Shared>,
    orders: mpsc::Receiver<Order>,
    ready: oneshot::Sender<Result<tokio::runtime::Handle, StartError>>,
) {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).thread_name("sluice-cluster").enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            // Nobody waits any more: then nobody needs to know.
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
            orders,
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
            supervisor.shared.set_trouble(failed.to_string());
        }
        let _ = ready.send(Ok(handle));
        supervisor.live(first).await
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
    orders: mpsc::Receiver<Order>,
    /// What fail-over needs. These outlive a node whose store fails, and end when the host becomes another member.
    member_tasks: JoinSet<()>,
}

/// A node that runs, and its tasks.
struct Running {
    node: Node,
    since: Instant,
    _tasks: JoinSet<()>,
}

impl Supervisor {
    /// What must be right for the process to start at all: keys, and the address. That the disk is not is
    /// for [`Supervisor::live`].
    async fn prepare(&mut self) -> Result<Result<(), Failed>, StartError> {
        if let Err(error) = self.shared.directory.prepare() {
            return Ok(Err(error.into()));
        }
        self.equip().await.map(Ok)
    }

    async fn begin(&mut self, prepared: Result<(), Failed>) -> Result<Running, Failed> {
        prepared?;
        self.start().await
    }

    /// Takes the keys into use, if there are any.
    async fn equip(&mut self) -> Result<(), StartError> {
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

    async fn live(&mut self, first: Result<Running, Failed>) -> Option<oneshot::Sender<()>> {
        let mut pause = PAUSES.0;
        let mut attempt = first;
        loop {
            let end = match attempt {
                Ok(running) => {
                    let since = running.since;
                    let end = self.watch(&running).await;
                    self.halt(running).await;
                    if since.elapsed() >= STABLE {
                        pause = PAUSES.0;
                    }
                    end
                }
                Err(failed) => End::Failed(failed),
            };
            let end = match end {
                End::Failed(failed) => {
                    tracing::error!(error = %failed, retry_in = %Readable(pause), "the store of the cluster cannot be used");
                    self.shared.set_trouble(failed.to_string());
                    let end = self.rest(pause).await;
                    pause = (pause * 2).min(PAUSES.1);
                    end
                }
                end => Some(end),
            };
            match end {
                None | Some(End::Failed(_)) => {}
                Some(End::Switch(reply)) => {
                    let switched = self.switch().await;
                    pause = PAUSES.0;
                    attempt = match &switched {
                        Ok(()) => self.start().await,
                        Err(why) => Err(Failed::Task(why.clone())),
                    };
                    // Whoever asked may have given up; the switch is made all the same.
                    let _ = reply.send(switched);
                    continue;
                }
                Some(End::Stop(reply)) => return Some(reply),
                Some(End::Abandoned) => return None,
            }
            attempt = match self.prepare().await {
                Ok(prepared) => self.begin(prepared).await,
                Err(error) => Err(Failed::Task(error.to_string())),
            };
        }
    }

    /// Waits until the node fails, or something else is to be done.
    async fn watch(&mut self, running: &Running) -> End {
        loop {
            tokio::select! {
                () = tokio::time::sleep(LOOK) => {
                    if let Some(why) = running.node.status().stopped {
                        return End::Failed(Failed::Stopped(why));
                    }
                }
                order = self.orders.recv() => match order {
                    None => return End::Abandoned,
                    Some(Order::Stop(reply)) => return End::Stop(reply),
                    Some(Order::Switch(reply)) => return End::Switch(reply),
                    Some(Order::Initialised(reply)) => {
                        let _ = reply.send(self.equip().await);
                    }
                },
            }
        }
    }

    /// Waits for the next attempt; `None`: it is time for it.
    async fn rest(&mut self, pause: Duration) -> Option<End> {
        let until = Instant::now() + pause;
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(until) => return None,
                order = self.orders.recv() => match order {
                    None => return Some(End::Abandoned),
                    Some(Order::Stop(reply)) => return Some(End::Stop(reply)),
                    Some(Order::Switch(reply)) => return Some(End::Switch(reply)),
                    Some(Order::Initialised(reply)) => {
                        let _ = reply.send(self.equip().await);
                    }
                },
            }
        }
    }

    async fn halt(&mut self, running: Running) {
        drop(self.shared.take_node());
        let Running { node, _tasks: mut tasks, .. } = running;
        // Each of them may hold the node, and with it the lock of the store.
        tasks.shutdown().await;
        node.stop().await;
    }

    /// Puts what is staged in place of what is there. The node does not run.
    async fn switch(&mut self) -> Result<(), String> {
        self.member_tasks.shutdown().await;
        let old = self.shared.identity().map_or(ClusterId::default(), |identity| identity.cluster);
        let now = (self.shared.options.wall)();
        self.shared.directory.switch(old, now).map_err(|error| error.to_string())?;
        self.equip().await.map_err(|error| error.to_string())
    }

    /// Opens the store and starts its node, and founds a cluster if the store is empty.
    async fn start(&mut self) -> Result<Running, Failed> {
        let path = self.shared.directory.store();
        let store = tokio::task::spawn_blocking(move || Store::open(&path, Execution::Thread));
        let store = store.await.map_err(|error| Failed::Task(error.to_string()))??;
        for repair in store.repairs() {
            tracing::warn!(repair, "the store was repaired when it was opened");
        }
        let (identity, found) = match store.identity() {
            Some(identity) => (identity, self.unfounded(identity)),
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
        tasks.spawn(registration::show(self.shared.clone(), node.clone(), identity));
        tasks.spawn(registration::settle(self.shared.clone(), node.clone(), identity));
        tasks.spawn(registration::advertise(self.shared.clone(), node.clone(), identity));
        tasks.spawn(renewal::run(self.shared.clone(), identity, transport.clone()));
        tasks.spawn(rotation::run(self.shared.clone(), identity, transport));
        tasks.spawn(drained::run(node.clone(), identity, self.shared.leases.get().cloned()));
        tracing::info!(cluster = %identity.cluster, member = %identity.node, "the cluster node is running");
        Ok(Running { node, since: Instant::now(), _tasks: tasks })
    }

    fn spawn_member_tasks(&mut self, identity: Identity) {
        let (shared, tasks) = (&self.shared, &mut self.member_tasks);
        let transport: Arc<dyn Transport> = self.transport.clone();
        if let Some(leases) = shared.leases.get() {
            tasks.spawn(coordinator::run(shared.clone(), identity, leases.clone()));
        }
        tasks.spawn(gossip::run(shared.clone(), identity, transport.clone()));
        tasks.spawn(diskless::run(shared.clone(), Diskless { identity, transport }));
    }

    /// The first member of a new cluster. Keys that are there are those of another one, whose store is
    /// gone: its numbers are not used again, so neither are they.
    async fn founder(&mut self) -> Result<(Identity, Option<Member>), Failed> {
        let options = &self.shared.options;
        let now = (options.wall)();
        if self.shared.trust().is_some() {
            self.shared.directory.retire_keys(now)?;
            tracing::warn!("found keys of a cluster whose store is gone; moved them aside");
            self.equip().await.map_err(|error| Failed::Task(error.to_string()))?;
        }
        let identity = Identity { cluster: ClusterId(rand::random()), node: FOUNDER };
        Ok((identity, self.unfounded(identity)))
    }

    /// What is to be founded if the log does not say so already: its identity is on disk before the first
    /// entries are, and the process may have ended in between. Who joins never gets this number.
    fn unfounded(&self, identity: Identity) -> Option<Member> {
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
