//! Starts a gateway from a node file and a site, and stops it.
//!
//! ```text
//!   node file -> check -> start DPDK -> devices ----> workers
//!   site file -> topology -> compile -> image ---------^
//!                                        |
//!   control thread: changes, links, punts, samples     learning thread: the MAC table
//! ```

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use ::protocols::suppression::Domains;
use bridge_model::compile::{
    Compiled, HostView, InterfaceView, Leases, Link, Numbering, Verdicts, compile,
};
use bridge_model::reuse::{PeerRevisions, Quarantine};
use bridge_model::topology::Topology;
use bridge_model::types::{Epoch, InterfaceId, Name};
use failover::claims::Run;
use failover::trunks::{self, Trunks};
use fwd::counters::{CounterLayout, CounterSlots, Snapshot, counters};
use fwd::mac::{Isa, MacTable, MacWriter, Seed};
use fwd::{Image, Learner, LearnerOptions, WorkerParts, publication};
use fwd_worker::{
    DeviceAssignment, LinkMonitor, Links, PortPlan, Sharing, Stopped, WorkerHandle, WorkerPlan,
    WorkerPorts,
};
use pmd_config::bring_up::Runtime;
use pmd_config::check;
use pmd_config::hotplug::Slots;
use pmd_config::instance::{InstanceError, InstanceLock, file_prefix};
use pmd_config::node::{ClusterListener, MAX_INTERFACES, NodeFile};
use pmd_config::plan::{Pages, Plan, Share};
use proto::failure::Failure;
use rte_rs::LinkState;
use rtrb::RingBuffer;

use crate::api::interfaces::Configured;
use crate::control::errors;
use crate::control::{self, ControlHandle, InitialInterfaces, Parts, PortProtection};
use crate::drivers::devices::{self, NotOpened, Opened, Opener};
use crate::drivers::dpdk_log::DpdkLog;
use crate::drivers::events::{self, EventThread};
use crate::drivers::failover::LeaseKeeper;
use crate::drivers::mac_learning::{self, LearnThread};
use crate::drivers::protocols::{self, Facts, ProtocolHandle};
use crate::drivers::site_store::SiteStore;
use crate::drivers::trunk_watch::{Rings, TrunkDriver};
use crate::startup::exit::{Exit, FatalError};
use crate::startup::initial_site::Loaded;
use crate::startup::node_file;
use crate::startup::system_id::{self, own_macs};
use crate::state::clock::Clock;
use crate::state::interface::{Interface, site_name};
use crate::state::interfaces::Interfaces;
use crate::state::ports;
use crate::state::workers::{WorkerFacts, WorkerView};
use crate::state::{HostFacts, Learning, Shared, SiteView};

/// Capacity of each worker's ring of control frames.
const PUNT_RING: usize = 256;
/// Capacity of each worker's ring of underlay protocol frames. Each entry occupies 9.6 KiB once used.
const PROTOCOL_RING: usize = 512;
/// Capacity of each worker's ring of drop samples.
const SAMPLE_RING: usize = 256;

/// A running gateway.
#[derive(Debug)]
pub struct Engine {
    /// State shared with readers.
    pub shared: Arc<Shared>,
    /// Handle of the control thread.
    pub control: ControlHandle,
    /// The fail-over state machine, which enforces leases on the workers.
    pub leases: Arc<LeaseKeeper>,
    /// The link state that the workers read.
    pub links: Links,
    /// The node file's cluster and API settings.
    pub listeners: Listeners,
    /// Whether the site file is missing or a copy of a revision, and so holds no edit unknown to the cluster.
    pub file_is_copy: bool,
    /// Access to the site file.
    pub files: SiteStore,
    thread: JoinHandle<Vec<Stopped>>,
    learn: LearnThread,
    events: EventThread,
    /// Instance lock that keeps a second daemon out. Held as long as the devices run.
    _lock: InstanceLock,
}

/// This host's listening addresses and state directory.
#[derive(Clone, Debug)]
pub struct Listeners {
    /// Path of the local API socket.
    pub socket: PathBuf,
    /// The group that may use the socket; `None`: the daemon's own.
    pub group: Option<String>,
    /// Addresses for the other cluster members.
    pub cluster: Option<ClusterListener>,
    /// Address for remote API clients.
    pub api: Option<SocketAddr>,
    /// Address of the Prometheus endpoint.
    pub metrics: Option<SocketAddr>,
    /// The state folder.
    pub state: PathBuf,
}

impl Listeners {
    fn of(node: &NodeFile) -> Self {
        Self {
            socket: node.control_socket.clone(),
            group: node.control_group.clone(),
            cluster: node.cluster.clone(),
            api: node.api,
            metrics: node.metrics,
            state: node.state.clone(),
        }
    }
}

fn error(why: &impl ToString) -> FatalError {
    FatalError::new(Exit::Error, why)
}

impl Engine {
    /// Starts everything that the node file at `node_path` and the added interfaces ask for.
    /// The calling thread becomes DPDK's main thread.
    ///
    /// # Errors
    /// The gateway cannot start. The error includes the exit code.
    pub fn start(node_path: &Path, configured: &Configured) -> Result<Self, FatalError> {
        let (node, first_added) = (configured.merged(), configured.first_added());
        let clock = Clock::start();
        let store = SiteStore::new(&node.site, &node.state);
        let loaded = Loaded::read(&store, &node.state)?;
        let lock = InstanceLock::take(&node).map_err(|why| match why {
            InstanceError::Running { .. } => FatalError::new(Exit::Conflict, &why),
            InstanceError::Open { .. } => error(&why),
        })?;
        let opener = opener(node_path, node, first_added, &lock)?;
        let facts = HostFacts {
            name: site_name(&opener.runtime.plan.name),
            ovsdb: opener.node.ovsdb.clone(),
            frr_run_dir: opener.node.frr_run_dir.clone(),
            node_file: node_path.display().to_string(),
            site_file: opener.node.site.display().to_string(),
            notes: setup_notes(&opener.runtime.plan),
        };
        let interfaces = open_interfaces(opener, first_added, clock)?;
        assemble(clock, facts, store, loaded, interfaces, lock)
    }

    /// Stops the gateway: workers send their queued frames, then queues and devices are closed. Returns the final
    /// counters.
    pub fn stop(self) -> Snapshot {
        self.control.stop();
        let stopped = self.thread.join().unwrap_or_default();
        drop((self.learn, self.events));
        let lost: u64 = stopped.iter().map(|worker| worker.observation.hand_over_lost).sum();
        if lost > 0 {
            tracing::warn!(frames = lost, "frames handed over between workers were not sent");
        }
        // Drop the workers' queues first: a device closes when its last queue is dropped, and must close before its
        // kernel interface is restored.
        drop(stopped);
        let last = self.shared.interfaces.replace(Interfaces::default());
        let interfaces: Vec<_> = last.handles().cloned().collect();
        drop(last);
        for interface in interfaces {
            drop(devices::wait_for_ownership(interface));
        }
        self.shared.reading().total
    }
}

/// Starts DPDK, with room for every interface of the node file.
fn opener(
    path: &Path,
    node: NodeFile,
    first_added: usize,
    lock: &InstanceLock,
) -> Result<Opener, FatalError> {
    let host = node_file::probe();
    let name = node.name.as_ref().map_or(host.hostname.as_str(), |name| name.as_str());
    let prefix = file_prefix(&node, name);
    let removed =
        lock.clean_up(&node, &prefix, &node_file::environment()).map_err(|why| error(&why))?;
    for path in removed {
        tracing::info!(path = %path.display(), "removed what an earlier sluiced left behind");
    }
    let plan = check::at_start(&node, &host)
        .or_else(|why| match check::without_added(&node, first_added, &host) {
            Some(plan) => {
                tracing::warn!(%why, "the plan covers only the node file: added interfaces share what is spare");
                Ok(plan)
            }
            None => Err(why),
        })
        .map_err(|why| FatalError::new(Exit::Problems, &format!("{}: {why}", path.display())))?;
    let runtime = Runtime::start(plan, lock).map_err(|why| error(&why))?;
    Ok(Opener { runtime, node, host })
}

/// Returns notes on what limits the performance of this setup.
fn setup_notes(plan: &Plan) -> Vec<String> {
    let is_shared = plan.workers.iter().any(|worker| worker.share == Share::Shared);
    let limits = match (plan.memory.pages == Pages::Ordinary, is_shared) {
        (true, true) => "no hugepages, and workers share their CPUs",
        (true, false) => "no hugepages",
        (false, true) => "workers share their CPUs",
        (false, false) => return Vec::new(),
    };
    vec![format!("{limits}: throughput is limited")]
}

/// Tries once to open each interface. The control thread keeps trying those that fail.
fn open_interfaces(
    opener: Opener,
    first_added: usize,
    clock: Clock,
) -> Result<InitialInterfaces, FatalError> {
    let (plan, wanted) = (&opener.runtime.plan, &opener.node.interfaces);
    let (mut slots, mut assignment) =
        (Slots::new(wanted), DeviceAssignment::new(plan.workers.len(), plan.memory.hand_over_ring));
    let mut table = Interfaces::default();
    let planned = plan.opening_order().into_iter().map(|(at, _)| at);
    for at in planned.chain(plan.interfaces.len()..wanted.len()) {
        let (Some(config), Ok(id)) = (wanted.get(at), u16::try_from(at).map(InterfaceId)) else {
            continue;
        };
        let interface = match opener.open(id, config, &opener.host) {
            Ok(Opened { mut interface, queues, pollers }) => {
                let _ = slots.opened(clock.now(), id);
                interface.workers = assignment.attach(PortPlan { interface: id, queues, pollers });
                interface
            }
            // Exit if another gateway uses a device of the node file: most likely, a second daemon was started with the
            // same file.
            Err(NotOpened { is_taken: true, absence, .. }) if at < first_added => {
                let why = format!("interface {}: {}", config.name, absence.why);
                return Err(FatalError::new(Exit::Conflict, &why));
            }
            Err(NotOpened { setback, absence, .. }) => {
                tracing::error!(interface = %config.name, why = absence.why, "the device is not there");
                let _ = slots.failed(clock.now(), id, setback);
                Interface::opening(config.clone()).failed(absence)
            }
        };
        table.set(id, Some(interface));
    }
    Ok(InitialInterfaces { opener: Arc::new(opener), slots, assignment, table })
}

fn view(
    host: &Name,
    store: &SiteStore,
    interfaces: &Interfaces,
    monitor: &mut LinkMonitor,
) -> HostView {
    let to_view = |(id, interface): (InterfaceId, &Interface)| {
        // Treat a vanished device as down, so that the control thread detects the removal.
        let is_up = interface.poll_link() == LinkState::Up;
        monitor.record(id, if is_up { LinkState::Up } else { LinkState::Down });
        let link = if is_up { Link::Up } else { Link::Down };
        let (name, mtu, mac) = (interface.name.clone(), interface.mtu, interface.mac());
        InterfaceView { name, mtu, mac, link }
    };
    let interfaces = interfaces.iter().map(to_view).collect();
    // A host that forwarded under leases may have been replaced since, so it waits for a new lease.
    let leases = store.needs_leases().then(Leases::none);
    let quarantine = Quarantine::new(&store.reuse_marker().into(), &PeerRevisions::default());
    HostView {
        leases,
        quarantine,
        verdicts: Some(Verdicts::new()),
        ..HostView::new(host.clone(), interfaces)
    }
}

fn random<const N: usize>() -> Result<[u8; N], FatalError> {
    let mut bytes = [0; N];
    std::fs::File::open("/dev/urandom")
        .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut bytes))
        .map_err(|why| error(&format!("cannot read /dev/urandom: {why}")))?;
    Ok(bytes)
}

/// Returns a secret hash seed for the MAC table, so that an attacker cannot choose colliding addresses.
fn seed() -> Result<Seed, FatalError> {
    random().map(Seed::from_bytes)
}

/// Returns a fresh random number, for protocols that use it to signal a restart or to jitter their timers.
///
/// # Errors
/// `/dev/urandom` cannot be read.
pub fn random_seed() -> Result<u64, FatalError> {
    random().map(u64::from_ne_bytes)
}

/// Creates the learner with an empty MAC table that can grow to `max_macs` entries.
fn learner(layout: CounterLayout, max_macs: u32) -> Result<Learner, FatalError> {
    let (log2_buckets, max_log2_buckets) =
        (MacTable::LOG2_MIN, MacWriter::log2_for(max_macs.into()));
    let options = LearnerOptions { log2_buckets, max_log2_buckets, seed: seed()?, layout };
    Learner::new(&options).map_err(|why| error(&why))
}

fn assemble(
    clock: Clock,
    facts: HostFacts,
    store: SiteStore,
    mut loaded: Loaded,
    mut interfaces: InitialInterfaces,
    lock: InstanceLock,
) -> Result<Engine, FatalError> {
    let Opener { runtime, node, .. } = &*Arc::clone(&interfaces.opener);
    let links = Links::new(MAX_INTERFACES);
    let mut monitor = LinkMonitor::new(links.clone());
    let mut view = view(&facts.name, &store, &interfaces.table, &mut monitor);
    view.system_id = system_id::of_host(&node.state, &facts.name, &own_macs(&interfaces.table));

    let layout = CounterLayout::default();
    let ticks_per_second = rte_rs::ticks_per_second(&runtime.eal);
    let mut learner = learner(layout, node.stations)?;

    let build = |site: &Topology| first_image(site, &view, &learner, layout, ticks_per_second);
    let (compiled, numbering, slots, image) = loaded.build(&facts.site_file, build)?;
    install(&mut learner, &image, &compiled, clock.now());

    let (topology, machine) = (Arc::new(loaded.topology), Trunks::new(&view.host, random_seed()?));
    let mut trunks = TrunkDriver::new(machine, links.clone(), Arc::clone(learner.live()));
    trunks.handle(clock.now(), &interfaces.table, trunks::Event::Configured(&topology, &view));
    let shares = interfaces.assignment.initial_ports();
    let (mailboxes, inputs) =
        WorkerInputs::all(shares, &image, &links, ticks_per_second, layout, node.idle_sleep);
    let spawned = Spawned::all(runtime, inputs, &mut learner)?;

    let ports =
        ports::local(&topology, &view, &compiled.tables, |id| interfaces.table.lacks_device(id));
    let site = Arc::new(SiteView {
        topology,
        revision: loaded.revision.unwrap_or_default(),
        epoch: image.epoch(),
        view: view.clone(),
        tables: compiled.tables,
        numbering: numbering.clone(),
        slots: slots.clone(),
        ports,
        notes: compiled.notes,
        published: clock.now(),
    });
    let shared = Arc::new(Shared::new((clock, facts), site, Learning::new(learner), spawned.views));
    shared.interfaces.replace(interfaces.table.clone());
    shared.observed.lock().file = loaded.file;

    let events = events::spawn(Arc::clone(&shared)).map_err(|why| error(&why))?;
    let learn = mac_learning::spawn(&shared, &runtime.plan).map_err(|why| error(&why))?;
    let run = Run::new(Duration::from_millis(clock.wall().0), random_seed()?);
    let leases = Arc::new(LeaseKeeper::new(&shared, run, ticks_per_second));
    let rings = (spawned.protocols, spawned.originators);
    let protocol = spawn_protocols(&shared, node, &store, &leases, &links, rings)?;
    let protection =
        PortProtection::new(Arc::clone(&shared), random_seed()?, random()?, compiled.watched);
    let (control, thread) = control::spawn(Parts {
        leases: Arc::clone(&leases),
        shared: Arc::clone(&shared),
        dpdk_log: DpdkLog::new(runtime.eal.clone()),
        store: store.clone(),
        // Pass the fingerprint only if the file matches a revision, so that a manual edit is never overwritten.
        fingerprint: loaded.copy,
        view,
        numbering,
        slots,
        protection,
        secret: random()?,
        mailboxes,
        rings: Rings { frames: spawned.punts, samples: spawned.samples },
        ticks_per_second,
        workers: spawned.handles,
        interfaces,
        monitor,
        protocol,
        trunks,
    })
    .map_err(|why| error(&why))?;
    Ok(Engine {
        shared,
        control,
        leases,
        links,
        listeners: Listeners::of(node),
        file_is_copy: loaded.revision.is_some() || loaded.fingerprint.is_none(),
        files: store,
        thread,
        learn,
        events,
        _lock: lock,
    })
}

/// Compiles `site` from scratch. A failure has no side effects, so another site can be tried.
fn first_image(
    site: &Topology,
    view: &HostView,
    learner: &Learner,
    layout: CounterLayout,
    ticks_per_second: u64,
) -> Result<(Compiled, Numbering, CounterSlots, Arc<Image>), Failure> {
    let (mut numbering, mut slots) = (Numbering::default(), CounterSlots::new(layout));
    let compiled = compile(site, view, &mut numbering).map_err(|why| errors::compile(&why))?;
    let parts = learner.image_parts(Epoch(1), &mut slots, ticks_per_second);
    let image = Image::build(&compiled.tables, parts).map_err(|why| errors::image(&why))?;
    Ok((compiled, numbering, slots, Arc::new(image)))
}

/// Gives the first image to the learner, and logs the static MACs that do not fit.
fn install(learner: &mut Learner, image: &Arc<Image>, compiled: &Compiled, now: Duration) {
    for ((_, _, mac), refusal) in learner.install(image, &compiled.static_macs, now) {
        tracing::error!(%mac, %refusal, "no room for a static MAC in the MAC table");
    }
}

/// Starts the protocol thread.
fn spawn_protocols(
    shared: &Shared,
    node: &NodeFile,
    store: &SiteStore,
    leases: &Arc<LeaseKeeper>,
    links: &Links,
    (rings, originators): (Vec<rtrb::Consumer<fwd::ProtocolFrame>>, Vec<fwd_worker::Originator>),
) -> Result<ProtocolHandle, FatalError> {
    let site = shared.site();
    let live = Arc::clone(shared.learning.lock().learner.live());
    let parts = protocols::Parts {
        clock: shared.clock,
        seed: random_seed()?,
        links: links.clone(),
        live,
        rings,
        originators,
        announcement_pace: Duration::from_secs(1) / node.announce_rate,
        facts: Facts::new((&site.tables, site.epoch), &site.slots, BTreeSet::new())
            .suppressing(&Domains::of(&site.topology, &site.tables, &site.numbering)),
        revision: protocols::RevisionNotice::new(&store.reuse_marker().into(), shared.programmed()),
        leases: Arc::clone(leases),
        board: Arc::clone(&shared.protocols),
        requests: Arc::clone(&shared.suppression),
        pings: Arc::clone(&shared.pings),
    };
    protocols::spawn(parts).map_err(|why| error(&why))
}

/// The inputs of one worker.
struct WorkerInputs {
    share: WorkerPorts,
    receiver: fwd::ImageReceiver,
    links: Links,
    ticks_per_second: u64,
    layout: CounterLayout,
    idle_sleep: Option<Duration>,
}

impl WorkerInputs {
    /// Creates the inputs for each of `shares`, and the mailboxes that deliver new images.
    fn all(
        shares: Vec<WorkerPorts>,
        image: &Arc<Image>,
        links: &Links,
        ticks_per_second: u64,
        layout: CounterLayout,
        idle_sleep: Option<Duration>,
    ) -> (fwd::Publisher, impl Iterator<Item = Self>) {
        let (mailboxes, receivers) = publication(shares.len(), image);
        let inputs = shares.into_iter().zip(receivers).map(move |(share, receiver)| Self {
            share,
            receiver,
            links: links.clone(),
            ticks_per_second,
            layout,
            idle_sleep,
        });
        (mailboxes, inputs)
    }
}

/// The running workers, with the control plane's ends of their rings.
#[derive(Default)]
struct Spawned {
    handles: Vec<WorkerHandle>,
    views: Vec<WorkerView>,
    punts: Vec<rtrb::Consumer<fwd::PuntFrame>>,
    samples: Vec<rtrb::Consumer<fwd::DropSample>>,
    protocols: Vec<rtrb::Consumer<fwd::ProtocolFrame>>,
    originators: Vec<fwd_worker::Originator>,
}

impl Spawned {
    fn all(
        runtime: &Runtime,
        inputs: impl Iterator<Item = WorkerInputs>,
        learner: &mut Learner,
    ) -> Result<Self, FatalError> {
        let mut spawned = Self::default();
        for (at, inputs) in inputs.enumerate() {
            spawned.worker(runtime, at, inputs, learner)?;
        }
        Ok(spawned)
    }

    fn worker(
        &mut self,
        runtime: &Runtime,
        at: usize,
        inputs: WorkerInputs,
        learner: &mut Learner,
    ) -> Result<(), FatalError> {
        let Some(worker) = runtime.plan.workers.get(at) else { return Ok(()) };
        let WorkerInputs { share, receiver, links, ticks_per_second, layout, idle_sleep } = inputs;
        let isa = Isa::detect();
        let (writer, read) = counters(layout);
        let (learn, learned) = RingBuffer::new(fwd::LEARN_RING);
        let (punt, punted) = RingBuffer::new(PUNT_RING);
        let (protocol, protocol_frames) = RingBuffer::new(PROTOCOL_RING);
        let (samples, sampled) = RingBuffer::new(SAMPLE_RING);
        let facts = WorkerFacts {
            index: u32::try_from(at).unwrap_or(u32::MAX),
            cpu: worker.cpu,
            isa: isa.name(),
            is_dedicated: worker.share == Share::Dedicated,
            ticks_per_second,
        };
        let plan = WorkerPlan {
            name: format!("sluice-work-{at}"),
            cpu: u16::try_from(worker.cpu).ok(),
            sharing: match worker.share {
                Share::Dedicated => idle_sleep.map_or(Sharing::Dedicated, Sharing::Resting),
                Share::Shared => idle_sleep.map_or(Sharing::Shared, Sharing::Sleeping),
            },
            ports: share,
            links,
            pool: runtime.pool_on(worker.numa).clone(),
            parts: WorkerParts {
                receiver,
                learn,
                punt,
                protocol,
                samples,
                counters: writer,
                isa,
                interfaces: MAX_INTERFACES,
                ticks_per_second,
            },
        };
        let mut handle = fwd_worker::spawn(&runtime.eal, plan).map_err(|why| error(&why))?;
        learner.add_ring(learned);
        self.originators.extend(handle.take_originator());
        self.protocols.push(protocol_frames);
        self.views.push(WorkerView::new(facts, read, handle.monitor()));
        self.handles.push(handle);
        self.punts.push(punted);
        self.samples.push(sampled);
        Ok(())
    }
}
