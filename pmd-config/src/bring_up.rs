//! Starts DPDK and the devices of a plan.
//!
//! The only part of this crate that uses DPDK. Devices are opened one by one, so that each error names its interface;
//! if one fails, the earlier ones are closed again. DPDK cannot be started twice in a process, so after a failure the
//! process has to exit.

use std::collections::BTreeMap;
use std::mem::ManuallyDrop;
use std::ops::Deref;
use std::path::{Path, PathBuf};

use rte_rs::{
    Device, DeviceConfig, DeviceError, DeviceSpec, Eal, EalError, EalOptions, InvalidSpec,
    MacSource, Mempool, Pci, PoolError, PoolOptions, Queues, RxQueue, TransmitFree, TxQueue,
};

use crate::check::{NotReady, check};
use crate::claim::{Claim, ClaimError};
use crate::instance::{
    CleanUpError, InstanceError, InstanceLock, SocketState, file_prefix, socket_state,
};
use crate::node::{NodeFile, ObjectName, Role};
use crate::plan::{Pages, Plan, PlannedDevice, PlannedInterface, PlannedPool, PlannedWorker};
use crate::probe::{Environment, Host, Root};
use crate::saved_interface::{SavedInterface, Use};

/// Errors from starting DPDK and the devices.
#[derive(Debug, thiserror::Error)]
pub enum BringUpError {
    /// DPDK did not start.
    #[error(transparent)]
    Eal(#[from] EalError),
    /// Creating a pool of packet buffers failed.
    #[error("packet buffers on NUMA {numa}: {source}")]
    Pool {
        /// The NUMA node.
        numa: u32,
        source: PoolError,
    },
    /// A value of the node file is not a valid DPDK device argument.
    #[error("interface {interface}: {source}")]
    Spec { interface: ObjectName, source: InvalidSpec },
    /// A device could not be opened or started.
    #[error("interface {interface}: {source}")]
    Device { interface: ObjectName, source: DeviceError },
    /// Another gateway has claimed the kernel interface.
    #[error("interface {interface}: {source}")]
    Claim { interface: ObjectName, source: ClaimError },
    /// The open devices would free this NIC's buffers wrongly.
    #[error(
        "interface {interface}: `mprq_en` in `driver_args` changes how all NICs free buffers; restart sluiced"
    )]
    ExternalBuffers { interface: ObjectName },
    /// The plan has no pool.
    #[error("the plan has no packet buffers; make a new plan")]
    NoPool,
}

/// Errors that keep the daemon from starting on this host.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Another daemon is alive, or the lock cannot be taken.
    #[error(transparent)]
    Instance(#[from] InstanceError),
    /// Files left by a dead daemon could not be removed.
    #[error(transparent)]
    CleanUp(#[from] CleanUpError),
    /// The host checks failed: the host does not meet the node file's requirements.
    #[error(transparent)]
    NotReady(#[from] NotReady),
    /// DPDK or a device failed to start.
    #[error(transparent)]
    BringUp(#[from] BringUpError),
}

/// A gateway's started devices, and the queues that its workers poll.
#[derive(Debug)]
pub struct Running {
    /// Token of the running EAL.
    pub eal: Eal,
    /// The plan that the devices were started from.
    pub plan: Plan,
    /// The interfaces in the order of the node file; the position is the `InterfaceId`.
    pub interfaces: Vec<RunningInterface>,
    /// Each worker's queues and pool, to be taken by the code that starts the workers.
    pub workers: Vec<WorkerParts>,
    /// Buffers for frames that control threads send.
    pub pool: Mempool,
}

/// The control threads' handle to a started interface.
#[derive(Debug)]
pub struct RunningInterface {
    /// The interface's name in the site file.
    pub name: ObjectName,
    /// The largest layer-3 packet, in bytes.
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
    _saved_settings: Option<SavedInterface>,
    /// Keeps other gateways off the kernel interface until the device is closed.
    _claim: Option<Claim>,
}

#[derive(Debug)]
enum Handle {
    /// A device that is closed when dropped.
    CloseOnDrop(Device),
    /// A device that is closed only by [`RunningDevice::close`] or by process exit, not on drop. An exiting process
    /// then need not wait for DPDK's interrupt thread, on which virtio-user devices are closed.
    LeakOnDrop(ManuallyDrop<Device>),
}

impl RunningDevice {
    fn new(
        device: Device,
        planned: &PlannedDevice,
        saved_settings: Option<SavedInterface>,
        claim: Option<Claim>,
    ) -> Self {
        let handle = match planned {
            PlannedDevice::VirtioUser { .. } => Handle::LeakOnDrop(ManuallyDrop::new(device)),
            PlannedDevice::Memif { .. }
            | PlannedDevice::Pci { .. }
            | PlannedDevice::AfPacket { .. }
            | PlannedDevice::AfXdp { .. }
            | PlannedDevice::Tap { .. }
            | PlannedDevice::VhostUser { .. }
            | PlannedDevice::Ring
            | PlannedDevice::Pcap { .. }
            | PlannedDevice::Null
            | PlannedDevice::Vdev { .. } => Handle::CloseOnDrop(device),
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
            | PlannedDevice::Null
            | PlannedDevice::Vdev { .. } => None,
        };
        Self { handle, socket, _saved_settings: saved_settings, _claim: claim }
    }

    /// The socket path of a shared-memory device.
    pub fn socket(&self) -> Option<&Path> {
        self.socket.as_deref()
    }

    /// Closes the device while the process keeps running. Its queues must have been dropped.
    pub fn close(self) {
        match self.handle {
            Handle::CloseOnDrop(device) => drop(device),
            Handle::LeakOnDrop(device) => drop(ManuallyDrop::into_inner(device)),
        }
    }
}

impl Deref for RunningDevice {
    type Target = Device;

    fn deref(&self) -> &Device {
        match &self.handle {
            Handle::CloseOnDrop(device) => device,
            Handle::LeakOnDrop(device) => device,
        }
    }
}

/// The queues, pool and placement of one worker.
#[derive(Debug)]
pub struct WorkerParts {
    /// The worker's CPU and NUMA node.
    pub worker: PlannedWorker,
    /// The worker's queue pair for each interface, in the order of the node file.
    pub queues: Vec<(RxQueue, TxQueue)>,
    /// Pool for the worker's frame copies, on its NUMA node if that has a pool.
    pub pool: Mempool,
}

/// A running gateway host: the devices, and the instance lock that protects them.
#[derive(Debug)]
pub struct Started {
    pub running: Running,
    /// Must be held as long as the devices run.
    pub lock: InstanceLock,
    /// The files left by a killed daemon, which were removed.
    pub removed: Vec<PathBuf>,
}

/// Runs the whole start-up: lock, clean up, probe the host, check, bring up.
///
/// The calling thread becomes DPDK's main thread and is moved to the control CPUs; threads it starts
/// afterwards inherit that.
///
/// # Errors
/// Returns the error of the first step that failed.
pub fn start(node: &NodeFile, environment: &Environment) -> Result<Started, StartError> {
    let lock = InstanceLock::take(node)?;
    let host = Host::probe(&Root::default(), environment);
    let name = node.name.as_ref().map_or(host.hostname.as_str(), ObjectName::as_str);
    let removed = lock.clean_up(node, &file_prefix(node, name), environment)?;
    let plan = check(node, &host).into_plan()?;
    let running = bring_up(&plan, &lock)?;
    Ok(Started { running, lock, removed })
}

/// DPDK and the pools of a plan: everything needed to open devices, at start-up or later, on any thread.
#[derive(Debug)]
pub struct Runtime {
    /// Token of the running EAL.
    pub eal: Eal,
    /// The plan that the runtime was started from.
    pub plan: Plan,
    /// The pools, in the order of the plan.
    pools: Vec<Mempool>,
    first_pool: Mempool,
}

impl Runtime {
    /// Starts DPDK and creates the pools. The lock proves that no other daemon uses the devices.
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

    /// Returns the pool on a NUMA node, or the first pool if that node has none.
    pub fn pool_on(&self, numa: u32) -> &Mempool {
        let at = self.plan.pools.iter().position(|pool| pool.numa == numa);
        at.and_then(|at| self.pools.get(at)).unwrap_or(&self.first_pool)
    }

    /// Opens and starts a device, which may take seconds. No other open device may have the same `number`.
    ///
    /// # Errors
    /// Returns the failure with the name of the interface.
    pub fn open(
        &self,
        number: usize,
        interface: &PlannedInterface,
    ) -> Result<(RunningDevice, Queues), BringUpError> {
        if let PlannedDevice::Memif { role: Role::Server, socket, .. } = &interface.device
            && socket_state(socket) == SocketState::Stale
        {
            // If the removal fails, the driver reports that the path is in use.
            let _ = std::fs::remove_file(socket);
        }
        start_device(&self.eal, &self.plan, number, interface, self.pool_on(interface.numa))
    }
}

/// Starts DPDK and every device of the plan. The lock proves that no other daemon uses them.
///
/// # Errors
/// Returns the first failure, with the name of its interface.
pub fn bring_up(plan: &Plan, lock: &InstanceLock) -> Result<Running, BringUpError> {
    let runtime = Runtime::start(plan.clone(), lock)?;
    let mut started = BTreeMap::new();
    for (number, interface) in plan.opening_order() {
        // Disable control queues, because this function hands out queues only in receive/transmit pairs.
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
    let nics = plan.interfaces.iter().filter_map(|interface| match &interface.device {
        PlannedDevice::Pci(nic) => Some(nic.address),
        _ => None,
    });
    EalOptions {
        dma: crate::dma::addresses(&Root::default(), nics),
        memory: match plan.memory.pages {
            Pages::Hugepages => {
                rte_rs::Memory::Hugepages { mebibytes: crate::plan::hugepages_by_node(plan) }
            }
            Pages::Ordinary => rte_rs::Memory::Ordinary { mebibytes },
        },
        control_cpus: plan.control.iter().filter_map(|cpu| u16::try_from(cpu).ok()).collect(),
        // Scan the PCI bus whenever hugepages are used, because a NIC may be added later. Without hugepages no NIC can
        // run.
        pci: if plan.memory.pages == Pages::Hugepages { Pci::OnDemand } else { Pci::Ignore },
        file_prefix: Some(plan.file_prefix.clone()),
        is_overcommitted: plan.is_overcommitted(),
    }
}

fn make_pool(eal: &Eal, plan: &Plan, pool: &PlannedPool) -> Result<Mempool, BringUpError> {
    let numa_node = match plan.memory.pages {
        Pages::Hugepages => u16::try_from(pool.numa).ok(),
        // DPDK does not know the NUMA node of ordinary memory.
        Pages::Ordinary => None,
    };
    let options = PoolOptions {
        name: format!("frames{}", pool.numa),
        mbufs: pool.capacity(),
        data_room: pool.data_room,
        cache: u16::try_from(pool.cache).unwrap_or(u16::MAX),
        numa_node,
    };
    Mempool::with_stashes(eal, &options, pool.stashes)
        .map_err(|source| BringUpError::Pool { numa: pool.numa, source })
}

fn start_device(
    eal: &Eal,
    plan: &Plan,
    index: usize,
    interface: &PlannedInterface,
    pool: &Mempool,
) -> Result<(RunningDevice, Queues), BringUpError> {
    let named = |source| BringUpError::Device { interface: interface.name.clone(), source };
    let transmit_free = transmit_free(plan, interface)?;
    let claim = match &interface.device {
        PlannedDevice::AfPacket { interface: kernel }
        | PlannedDevice::AfXdp { interface: kernel, .. } => {
            Some(Claim::take(kernel).map_err(|source| BringUpError::Claim {
                interface: interface.name.clone(),
                source,
            })?)
        }
        _ => None,
    };
    let saved_settings = save_settings(interface, &plan.kernel_records);
    let spec = device_spec(interface, index)
        .map_err(|source| BringUpError::Spec { interface: interface.name.clone(), source })?;
    let mut device = Device::plug(eal, &spec).map_err(named)?;
    let config = DeviceConfig {
        queues: interface.queues,
        receive_descriptors: interface.rx_descriptors,
        transmit_descriptors: interface.tx_descriptors,
        mtu: interface.mtu,
        promiscuous: true,
        transmit_free,
        super_frames: plan.memory.super_frames,
    };
    let queues = device.start(&config, pool).map_err(named)?;
    Ok((RunningDevice::new(device, &interface.device, saved_settings, claim), queues))
}

/// Decides what a driver may assume of the buffers that it sends, which come from any interface.
pub(crate) fn transmit_free(
    plan: &Plan,
    interface: &PlannedInterface,
) -> Result<TransmitFree, BringUpError> {
    if plan.pools.len() > 1 || plan.interfaces.iter().any(|one| one.nic.has_external_buffers()) {
        Ok(TransmitFree::AnyPool)
    } else if interface.nic.has_external_buffers() {
        Err(BringUpError::ExternalBuffers { interface: interface.name.clone() })
    } else {
        Ok(TransmitFree::OnePool)
    }
}

/// Saves the settings of the kernel interface that the device will use, if it exists.
fn save_settings(interface: &PlannedInterface, records: &Path) -> Option<SavedInterface> {
    let mtu = interface.mtu;
    match &interface.device {
        PlannedDevice::AfPacket { interface } => {
            SavedInterface::save(interface, Use::AfPacket { mtu }, records)
        }
        PlannedDevice::AfXdp { interface, .. } => {
            SavedInterface::save(interface, Use::AfXdp { mtu }, records)
        }
        PlannedDevice::Tap { interface } => {
            SavedInterface::save(interface, Use::Tap { mtu }, records)
        }
        _ => None,
    }
}

/// Builds the DPDK device specification. Devices are numbered rather than named after their interfaces, whose names may
/// be longer than DPDK allows.
fn device_spec(interface: &PlannedInterface, index: usize) -> Result<DeviceSpec, InvalidSpec> {
    let name = index.to_string();
    let PlannedInterface { mtu, queues, .. } = *interface;
    let role = |role| match role {
        Role::Server => rte_rs::Role::Server,
        Role::Client => rte_rs::Role::Client,
    };
    match &interface.device {
        PlannedDevice::Pci(nic) => DeviceSpec::pci(&nic.address.to_string(), &interface.nic),
        PlannedDevice::AfPacket { interface } => DeviceSpec::af_packet(interface),
        PlannedDevice::AfXdp { interface, mode } => DeviceSpec::af_xdp(interface, *mode),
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
        PlannedDevice::Vdev { driver, .. } => {
            DeviceSpec::any_vdev(driver, &name, &interface.nic.driver_args)
        }
    }
}
