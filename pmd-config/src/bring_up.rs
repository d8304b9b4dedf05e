//! From plan to running devices.
//!
//! The only part of this crate that knows DPDK. Devices are opened one by one, so that the error of
//! each names its interface; when one fails, those before it are closed again. DPDK itself cannot be
//! started twice in a process, so after a failure the process has to end.

use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::path::{Path, PathBuf};

use rte_rs::{
    Device, DeviceConfig, DeviceError, DeviceSpec, Eal, EalError, EalOptions, InvalidSpec,
    MacSource, Mempool, Pci, PoolError, PoolOptions, Queues, RxQueue, TransmitFree, TxQueue,
};

use crate::borrowed::{Borrowed, Use};
use crate::check::{NotReady, check};
use crate::claim::{Claim, ClaimError};
use crate::instance::{
    CleanUpError, InstanceError, InstanceLock, SocketState, file_prefix, socket_state,
};
use crate::node::{NodeFile, ObjectName, Role};
use crate::plan::{Pages, Plan, PlannedDevice, PlannedInterface, PlannedPool, PlannedWorker};
use crate::probe::{Environment, Host, Root};

/// Why the devices do not run.
#[derive(Debug, thiserror::Error)]
pub enum BringUpError {
    /// DPDK did not start.
    #[error(transparent)]
    Eal(#[from] EalError),
    /// No memory for packet buffers.
    #[error("packet buffers on NUMA {numa}: {source}")]
    Pool {
        /// The node.
        numa: u32,
        /// Why.
        source: PoolError,
    },
    /// A value of the node file that DPDK cannot be told.
    #[error("interface {interface}: {source}")]
    Spec {
        /// The interface.
        interface: ObjectName,
        /// Why.
        source: InvalidSpec,
    },
    /// A device could not be opened or started.
    #[error("interface {interface}: {source}")]
    Device {
        /// The interface.
        interface: ObjectName,
        /// Why.
        source: DeviceError,
    },
    /// Another gateway has the kernel interface.
    #[error("interface {interface}: {source}")]
    Claim {
        /// The interface.
        interface: ObjectName,
        /// Why.
        source: ClaimError,
    },
    /// A plan without a pool.
    #[error("the plan has no packet buffers; make a new plan")]
    NoPool,
}

/// Why the daemon cannot start on this host.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another daemon is alive, or the lock cannot be taken.
    #[error(transparent)]
    Instance(#[from] InstanceError),
    /// Something of a dead predecessor is in the way.
    #[error(transparent)]
    CleanUp(#[from] CleanUpError),
    /// The host does not fit.
    #[error(transparent)]
    NotReady(#[from] NotReady),
    /// The devices do not run.
    #[error(transparent)]
    BringUp(#[from] BringUpError),
}

/// A gateway's devices, started, and the queues that its workers poll.
#[derive(Debug)]
pub struct Running {
    /// The proof that DPDK runs.
    pub eal: Eal,
    /// The plan that was carried out.
    pub plan: Plan,
    /// The interfaces in the order of the node file; the position is the `InterfaceId`.
    pub interfaces: Vec<RunningInterface>,
    /// What each worker needs; taken by whoever starts the workers.
    pub workers: Vec<WorkerParts>,
    /// Buffers for frames that control threads send.
    pub pool: Mempool,
}

/// A started interface: for control threads.
#[derive(Debug)]
pub struct RunningInterface {
    /// What the site file calls it.
    pub name: ObjectName,
    /// The largest layer-3 packet, in octets.
    pub mtu: u16,
    /// The device: link state, counters, MAC. Dropping it does not stop it while a queue exists.
    pub device: RunningDevice,
}

/// A started device.
#[derive(Debug)]
pub struct RunningDevice {
    handle: Handle,
    socket: Option<PathBuf>,
    /// Restores the kernel interface once the device is closed.
    _borrowed: Option<Borrowed>,
    /// Keeps other gateways off the kernel interface until the device is closed.
    _claim: Option<Claim>,
}

#[derive(Debug)]
enum Handle {
    /// Closed when dropped.
    Closing(Device),
    /// Closed by [`RunningDevice::close`] only. When it is dropped, the end of the process closes it.
    /// That spares a stopping process the wait for DPDK's interrupt thread, on which virtio-user is closed.
    Leaving(ManuallyDrop<Device>),
}

impl RunningDevice {
    fn new(
        device: Device,
        planned: &PlannedDevice,
        borrowed: Option<Borrowed>,
        claim: Option<Claim>,
    ) -> Self {
        let handle = match planned {
            PlannedDevice::VirtioUser { .. } => Handle::Leaving(ManuallyDrop::new(device)),
            PlannedDevice::Memif { .. }
            | PlannedDevice::Pci { .. }
            | PlannedDevice::AfPacket { .. }
            | PlannedDevice::AfXdp { .. }
            | PlannedDevice::Tap { .. }
            | PlannedDevice::VhostUser { .. }
            | PlannedDevice::Ring
            | PlannedDevice::Pcap { .. }
            | PlannedDevice::Null => Handle::Closing(device),
        };
        let socket = match planned {
            PlannedDevice::Memif { socket, .. }
            | PlannedDevice::VhostUser { socket, .. }
            | PlannedDevice::VirtioUser { socket } => Some(socket.clone()),
            PlannedDevice::Pci { .. }
            | PlannedDevice::AfPacket { .. }
            | PlannedDevice::AfXdp { .. }
            | PlannedDevice::Tap { .. }
            | PlannedDevice::Ring
            | PlannedDevice::Pcap { .. }
            | PlannedDevice::Null => None,
        };
        Self { handle, socket, _borrowed: borrowed, _claim: claim }
    }

    /// Where a device in shared memory and its peer connect.
    pub fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    /// Closes the device in a process that goes on. Its queues must have been dropped.
    pub fn close(self) {
        match self.handle {
            Handle::Closing(device) => drop(device),
            Handle::Leaving(device) => drop(ManuallyDrop::into_inner(device)),
        }
    }
}

impl Deref for RunningDevice {
    type Target = Device;

    fn deref(&self) -> &Device {
        match &self.handle {
            Handle::Closing(device) => device,
            Handle::Leaving(device) => device,
        }
    }
}

/// What one worker polls, and where it runs.
#[derive(Debug)]
pub struct WorkerParts {
    /// Where it runs.
    pub worker: PlannedWorker,
    /// Its queue pair of each interface, in the order of the node file.
    pub queues: Vec<(RxQueue, TxQueue)>,
    /// Buffers for the copies it makes, on its NUMA node where there are some.
    pub pool: Mempool,
}

/// A running gateway host: the devices, and the lock that keeps others off them.
#[derive(Debug)]
pub struct Started {
    /// The devices.
    pub running: Running,
    /// Keep it as long as the devices run.
    pub lock: InstanceLock,
    /// What a predecessor that was killed had left, and was removed.
    pub removed: Vec<PathBuf>,
}

/// The whole start: lock, clean up, look at the host, check, bring up.
///
/// The calling thread becomes DPDK's main thread and is moved to the control CPUs; threads it starts
/// afterwards inherit that.
///
/// # Errors
/// The first step that failed.
pub fn start(node: &NodeFile, environment: &Environment) -> Result<Started, StartError> {
    let lock = InstanceLock::take(node)?;
    let host = Host::probe(&Root::default(), environment);
    let name = node.name.as_ref().map_or(host.hostname.as_str(), ObjectName::as_str);
    let removed = lock.clean_up(node, &file_prefix(node, name), environment)?;
    let plan = check(node, &host).into_plan()?;
    let running = bring_up(&plan, &lock)?;
    Ok(Started { running, lock, removed })
}

/// DPDK and the pools of a plan: what it takes to open devices, at the start and later, on any thread.
#[derive(Debug)]
pub struct Runtime {
    /// The proof that DPDK runs.
    pub eal: Eal,
    /// The plan that it was started by.
    pub plan: Plan,
    /// In the order of the plan.
    pools: Vec<Mempool>,
    first_pool: Mempool,
}

impl Runtime {
    /// Starts DPDK and makes the pools. The lock proves that nobody else uses the devices.
    ///
    /// # Errors
    /// DPDK does not start, or has no memory for a pool.
    pub fn start(plan: Plan, _lock: &InstanceLock) -> Result<Self, BringUpError> {
        let eal = Eal::start(&eal_options(&plan))?;
        let pools: Result<Vec<Mempool>, BringUpError> =
            plan.pools.iter().map(|pool| make_pool(&eal, &plan, pool)).collect();
        let pools = pools?;
        let first_pool = pools.first().cloned().ok_or(BringUpError::NoPool)?;
        Ok(Self { eal, plan, pools, first_pool })
    }

    /// The buffers on a NUMA node, or others if it has none.
    pub fn pool_on(&self, numa: u32) -> &Mempool {
        let at = self.plan.pools.iter().position(|pool| pool.numa == numa);
        at.and_then(|at| self.pools.get(at)).unwrap_or(&self.first_pool)
    }

    /// Opens and starts a device, which may take seconds. No other open device may have the same `number`.
    ///
    /// # Errors
    /// What failed, with the name of the interface.
    pub fn open(
        &self,
        number: usize,
        interface: &PlannedInterface,
    ) -> Result<(RunningDevice, Queues), BringUpError> {
        if let PlannedDevice::Memif { role: Role::Server, socket, .. } = &interface.device
            && socket_state(socket) == SocketState::Stale
        {
            // If it stays, the driver says that it is in the way.
            let _ = std::fs::remove_file(socket);
        }
        start_device(&self.eal, &self.plan, number, interface, self.pool_on(interface.numa))
    }
}

/// Starts DPDK and every device of the plan. The lock proves that nobody else uses them.
///
/// # Errors
/// The first thing that failed, with the interface it belongs to.
pub fn bring_up(plan: &Plan, lock: &InstanceLock) -> Result<Running, BringUpError> {
    let runtime = Runtime::start(plan.clone(), lock)?;
    let mut started = BTreeMap::new();
    for (number, interface) in plan.opening_order() {
        // Workers get queues in pairs here.
        let mut interface = interface.clone();
        interface.nic.control_queue = false;
        started.insert(number, runtime.open(number, &interface)?);
    }
    let parts = |worker: &PlannedWorker| WorkerParts {
        worker: *worker,
        queues: Vec::new(),
        pool: runtime.pool_on(worker.numa).clone(),
    };
    let mut workers: Vec<WorkerParts> = plan.workers.iter().map(parts).collect();
    let mut interfaces = Vec::new();
    for (planned, (device, queues)) in plan.interfaces.iter().zip(started.into_values()) {
        interfaces.push(RunningInterface { name: planned.name.clone(), mtu: planned.mtu, device });
        let pairs = queues.receive.into_iter().zip(queues.transmit);
        for (worker, pair) in workers.iter_mut().zip(pairs) {
            worker.queues.push(pair);
        }
    }
    let Runtime { eal, plan, first_pool: pool, .. } = runtime;
    Ok(Running { eal, plan, interfaces, workers, pool })
}

fn eal_options(plan: &Plan) -> EalOptions {
    let mebibytes = plan.memory.amount.to_mib_ceil() + plan.memory.spare.to_mib_ceil();
    let mebibytes = u32::try_from(mebibytes).unwrap_or(u32::MAX);
    let nics = plan.interfaces.iter().filter_map(|interface| match interface.device {
        PlannedDevice::Pci { address, .. } => Some(address),
        _ => None,
    });
    EalOptions {
        dma: crate::dma::addresses(&Root::default(), nics),
        memory: match plan.memory.pages {
            Pages::Hugepages => rte_rs::Memory::Hugepages { mebibytes },
            Pages::Ordinary => rte_rs::Memory::Ordinary { mebibytes },
        },
        control_cpus: plan.control.iter().filter_map(|cpu| u16::try_from(cpu).ok()).collect(),
        // With hugepages the first NIC may come later; without, none can run.
        pci: if plan.memory.pages == Pages::Hugepages { Pci::OnDemand } else { Pci::Ignore },
        file_prefix: Some(plan.file_prefix.clone()),
    }
}

fn make_pool(eal: &Eal, plan: &Plan, pool: &PlannedPool) -> Result<Mempool, BringUpError> {
    let numa_node = match plan.memory.pages {
        Pages::Hugepages => u16::try_from(pool.numa).ok(),
        // Ordinary memory has no place that DPDK knows of.
        Pages::Ordinary => None,
    };
    let options = PoolOptions {
        name: format!("frames{}", pool.numa),
        mbufs: pool.buffers.saturating_add(pool.spare),
        data_room: pool.data_room,
        cache: u16::try_from(pool.cache).unwrap_or(u16::MAX),
        numa_node,
    };
    Mempool::new(eal, &options).map_err(|source| BringUpError::Pool { numa: pool.numa, source })
}

fn start_device(
    eal: &Eal,
    plan: &Plan,
    index: usize,
    interface: &PlannedInterface,
    pool: &Mempool,
) -> Result<(RunningDevice, Queues), BringUpError> {
    let named = |source| BringUpError::Device { interface: interface.name.clone(), source };
    let claim = match &interface.device {
        PlannedDevice::AfPacket { interface: kernel }
        | PlannedDevice::AfXdp { interface: kernel } => {
            Some(Claim::take(kernel).map_err(|source| BringUpError::Claim {
                interface: interface.name.clone(),
                source,
            })?)
        }
        _ => None,
    };
    let borrowed = borrow(interface, &plan.kernel_records);
    let spec = device_spec(interface, index)
        .map_err(|source| BringUpError::Spec { interface: interface.name.clone(), source })?;
    let mut device = Device::plug(eal, &spec).map_err(named)?;
    let config = DeviceConfig {
        queues: interface.queues,
        receive_descriptors: interface.rx_descriptors,
        transmit_descriptors: interface.tx_descriptors,
        mtu: interface.mtu,
        promiscuous: true,
        transmit_free: match plan.pools.len() {
            1 => TransmitFree::OnePool,
            _ => TransmitFree::AnyPool,
        },
    };
    let queues = device.start(&config, pool).map_err(named)?;
    Ok((RunningDevice::new(device, &interface.device, borrowed, claim), queues))
}

/// Notes how the kernel interface that the device will use is set, if it exists.
fn borrow(interface: &PlannedInterface, records: &Path) -> Option<Borrowed> {
    let mtu = interface.mtu;
    match &interface.device {
        PlannedDevice::AfPacket { interface } => {
            Borrowed::note(interface, Use::AfPacket { mtu }, records)
        }
        PlannedDevice::AfXdp { interface } => {
            Borrowed::note(interface, Use::AfXdp { mtu }, records)
        }
        PlannedDevice::Tap { interface } => Borrowed::note(interface, Use::Tap { mtu }, records),
        _ => None,
    }
}

/// The driver and its arguments. Devices are numbered rather than named after their interfaces,
/// whose names may be longer than DPDK allows.
fn device_spec(interface: &PlannedInterface, index: usize) -> Result<DeviceSpec, InvalidSpec> {
    let name = index.to_string();
    let PlannedInterface { mtu, queues, .. } = *interface;
    let role = |role| match role {
        Role::Server => rte_rs::Role::Server,
        Role::Client => rte_rs::Role::Client,
    };
    match &interface.device {
        PlannedDevice::Pci { address, .. } => DeviceSpec::pci(&address.to_string(), &interface.nic),
        PlannedDevice::AfPacket { interface } => DeviceSpec::af_packet(interface),
        PlannedDevice::AfXdp { interface } => DeviceSpec::af_xdp(interface),
        PlannedDevice::Tap { interface } => DeviceSpec::tap(&name, interface, MacSource::Random),
        PlannedDevice::Memif { socket, id, zero_copy: true, .. } => {
            DeviceSpec::memif_zero_copy(&name, socket, *id)
        }
        PlannedDevice::Memif { role: side, socket, id, zero_copy: false } => {
            DeviceSpec::memif(&name, socket, *id, role(*side), mtu)
        }
        PlannedDevice::VhostUser { role: side, socket, access, tso } => {
            DeviceSpec::vhost_user(rte_rs::VhostSpec {
                number: u16::try_from(index).unwrap_or(u16::MAX),
                socket: socket.clone(),
                role: role(*side),
                access: access.clone(),
                tso: *tso,
            })
        }
        PlannedDevice::VirtioUser { socket } => {
            DeviceSpec::virtio_user(&name, socket, rte_rs::Role::Client, queues)
        }
        PlannedDevice::Ring => DeviceSpec::ring(&name),
        PlannedDevice::Pcap { rx, tx } => DeviceSpec::pcap(&name, rx.as_deref(), tx.as_deref()),
        PlannedDevice::Null => DeviceSpec::null(&name),
    }
}
