//! The bring-up plan: plain data, computed before any device is touched.
//!
//! A plan says which CPU runs what, how many queues and buffers each device gets, and which memory is used.
//! [`check`](crate::check::check) makes it from the node file and the probe alone, and only if no check fails.

mod cores;
mod memory;
mod nic_speed;
mod numa;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use rte_rs::NicSettings;

use crate::check::Findings;
use crate::cpu_set::CpuSet;
use crate::node::{Cores, Interface, Kind, Memory, NodeFile, ObjectName, PciAddress};
use crate::probe::Host;

pub use self::cores::{PlannedWorker, Share};
pub use self::memory::{CACHE, Pages, PlannedMemory, PlannedPool};

pub(crate) use self::memory::{hugepages_by_node, shares};

/// Number of VMs from which the host check says that one worker serves them all.
const MANY_VMS: usize = 8;

/// A validated plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// This host's name in the site file.
    pub name: ObjectName,
    /// The CPUs of all non-worker threads.
    pub control: CpuSet,
    /// The control CPUs of the learning thread. The MAC table's pages go to the node of the thread that first writes them.
    pub learner: CpuSet,
    /// The workers; at least one.
    pub workers: Vec<PlannedWorker>,
    /// The interfaces in the order of the node file, absent ones included.
    pub interfaces: Vec<PlannedInterface>,
    /// Number of queue pairs that the peer of a memif or virtio-user interface must offer.
    pub peer_queues: u16,
    /// Packet buffers, one pool per NUMA node in use; at least one.
    pub pools: Vec<PlannedPool>,
    /// Memory for DPDK.
    pub memory: PlannedMemory,
    /// Prefix that separates this instance's DPDK files from those of others.
    pub file_prefix: String,
    /// The directory with the saved original settings of kernel interfaces.
    pub kernel_records: PathBuf,
}

impl Plan {
    /// Plans the queues and descriptors of one interface, at start-up or later. `numa` is the device's NUMA node.
    pub fn interface(
        &self,
        interface: &Interface,
        device: PlannedDevice,
        numa: Option<u32>,
    ) -> PlannedInterface {
        let has_pool = |numa: &u32| self.pools.iter().any(|pool| pool.numa == *numa);
        let home = self.workers.first().map(|worker| worker.numa);
        let pool = [numa, home].into_iter().flatten().find(has_pool);
        let pool = pool.or(self.pools.first().map(|pool| pool.numa)).unwrap_or_default();
        let queues = Queues { workers: &self.workers, peer_queues: self.peer_queues };
        let mut planned = PlannedInterface::new(interface, (device, numa), pool, queues);
        planned.nic.control_queue &= self.memory.has_control_buffers;
        planned
    }

    /// The interfaces with their indexes, in opening order. virtio-user devices come last, because they connect at
    /// once, possibly to our own vhost-user server.
    pub fn opening_order(&self) -> Vec<(usize, &PlannedInterface)> {
        let mut order: Vec<_> = self.interfaces.iter().enumerate().collect();
        order.sort_by_key(|(_, one)| matches!(one.device, PlannedDevice::VirtioUser { .. }));
        order
    }

    /// Whether some CPU has more than one worker.
    pub fn is_overcommitted(&self) -> bool {
        let cpus: CpuSet = self.workers.iter().map(|worker| worker.cpu).collect();
        cpus.len() < self.workers.len()
    }

    /// The largest MTU that the buffers hold.
    pub fn mtu_max(&self) -> u16 {
        self.pools.iter().map(PlannedPool::mtu_max).min().unwrap_or_default()
    }

    /// Whether the pools can fill the rings of all `interfaces`, and still have buffers for frames in transit.
    pub fn has_buffers_for(&self, interfaces: &[Interface]) -> bool {
        let planned =
            |one: &Interface| self.interface(one, PlannedDevice::expected(&one.kind), None);
        let wanted: Vec<PlannedInterface> = interfaces.iter().map(planned).collect();
        memory::has_buffers_for(self, &wanted)
    }
}

/// A device and its NUMA node, if it has one.
type Located = (PlannedDevice, Option<u32>);

/// The inputs that determine a device's number of queues.
#[derive(Clone, Copy)]
struct Queues<'a> {
    workers: &'a [PlannedWorker],
    peer_queues: u16,
}

impl PlannedInterface {
    /// Plans a device on node `numa` whose buffers are on node `pool`.
    fn new(interface: &Interface, (device, numa): Located, pool: u32, queues: Queues<'_>) -> Self {
        let pollers = numa::pollers(queues.workers, numa);
        // RSS loads all queues alike, so each poller needs the same number of them. Rounding up leaves no worker
        // without a TX queue, so that its LACP and BFD packets need no hand-over.
        let per_poller = queues.workers.len().div_ceil(pollers.len().max(1));
        let pairs = u16::try_from(per_poller * pollers.len()).unwrap_or(u16::MAX);
        let wanted = match &device {
            // Its driver may fill all of them, however few the workers are.
            PlannedDevice::Vdev { queues, .. } => *queues,
            _ if device.is_peer_limited() => queues.peer_queues,
            _ => pairs,
        };
        let (rx_descriptors, tx_descriptors) = device.descriptors();
        Self {
            name: interface.name.clone(),
            mtu: interface.mtu,
            numa: pool,
            pollers,
            queues: wanted.min(device.queues_max()),
            rx_descriptors: interface.nic.rx_descriptors.unwrap_or(rx_descriptors),
            tx_descriptors: interface.nic.tx_descriptors.unwrap_or(tx_descriptors),
            nic: interface.nic.clone(),
            device,
        }
    }
}

/// An interface with the parameters for opening its device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedInterface {
    /// The interface's name in the site file.
    pub name: ObjectName,
    /// The largest layer-3 packet, in bytes.
    pub mtu: u16,
    pub device: PlannedDevice,
    /// The NUMA node of the interface's buffers.
    pub numa: u32,
    /// The workers that may poll the receive queues: for a NIC, those on its NUMA node if that has any.
    pub pollers: Vec<usize>,
    /// Number of queue pairs: one per worker, rounded up to a multiple of the pollers, and up to the driver's limit,
    /// which a NIC reveals only when opened. Workers without a queue hand their frames to those with one.
    /// A `vdev` has as many as its key `queues` says.
    pub queues: u16,
    /// Descriptors per receive queue.
    pub rx_descriptors: u16,
    /// Descriptors per transmit queue.
    pub tx_descriptors: u16,
    pub nic: NicSettings,
}

/// The device to open: a [`Kind`] with all names resolved.
pub type PlannedDevice = Kind<PlannedNic>;

/// A NIC that has been looked up on this host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlannedNic {
    pub address: PciAddress,
    /// The NIC's kernel interface name, if its driver is bifurcated.
    pub kernel: Option<String>,
}

impl PlannedDevice {
    /// The device of a virtual kind; `None` for a NIC, which has to be looked up first.
    pub(crate) fn from_virtual(kind: &Kind) -> Option<Self> {
        Some(match kind.clone() {
            Kind::Pci(_) => return None,
            Kind::AfPacket { interface } => Self::AfPacket { interface },
            Kind::AfXdp { interface, mode } => Self::AfXdp { interface, mode },
            Kind::Tap { interface } => Self::Tap { interface },
            Kind::Memif { role, socket, id, zero_copy } => {
                Self::Memif { role, socket, id, zero_copy }
            }
            Kind::VhostUser { role, socket, access, tso } => {
                Self::VhostUser { role, socket, access, tso }
            }
            Kind::VirtioUser { socket } => Self::VirtioUser { socket },
            Kind::Ring => Self::Ring,
            Kind::Pcap { rx, tx } => Self::Pcap { rx, tx },
            Kind::Null => Self::Null,
            Kind::Vdev { driver, queues } => Self::Vdev { driver, queues },
        })
    }

    /// A stand-in for an absent interface's device, for sizing only: a NIC has no address yet.
    pub(crate) fn expected(kind: &Kind) -> Self {
        Self::from_virtual(kind).unwrap_or_else(|| Self::Pci(PlannedNic::default()))
    }

    /// Whether the device's rings hold pool buffers. The other drivers copy frames.
    const fn keeps_buffers(&self) -> bool {
        matches!(
            self,
            Self::Pci { .. }
                | Self::Tap { .. }
                | Self::VirtioUser { .. }
                | Self::Memif { zero_copy: true, .. }
                | Self::Ring
                | Self::Vdev { .. }
        )
    }

    /// The name of the device's kernel interface, if it has one.
    pub fn kernel_name(&self) -> Option<&str> {
        match self {
            Self::AfPacket { interface }
            | Self::AfXdp { interface, .. }
            | Self::Tap { interface } => Some(interface),
            Self::Pci(nic) => nic.kernel.as_deref(),
            Self::Memif { .. }
            | Self::VhostUser { .. }
            | Self::VirtioUser { .. }
            | Self::Ring
            | Self::Pcap { .. }
            | Self::Null
            | Self::Vdev { .. } => None,
        }
    }

    /// Maximum number of queue pairs that the driver supports.
    const fn queues_max(&self) -> u16 {
        match self {
            Self::AfPacket { .. } | Self::Ring | Self::Pcap { .. } | Self::VhostUser { .. } => 1,
            Self::Tap { .. } => 16,
            Self::Memif { .. } | Self::VirtioUser { .. } => 128,
            Self::Pci { .. } | Self::AfXdp { .. } | Self::Null => 1024,
            Self::Vdev { queues, .. } => *queues,
        }
    }

    /// Whether the peer determines how many queues are used.
    const fn is_peer_limited(&self) -> bool {
        matches!(self, Self::Memif { .. } | Self::VirtioUser { .. })
    }

    /// DPDK memory per queue pair in addition to the buffers: the driver's rings and private pools.
    ///
    /// Measured with ordinary memory: 1.4 MiB for a tap, below 0.3 MiB for the other virtual kinds. A NIC's rings of
    /// 1024 descriptors of at most 64 bytes take 128 KiB; its driver's state varies.
    const fn bytes_per_queue(&self) -> u64 {
        match self {
            Self::Pci { .. } | Self::Tap { .. } | Self::Vdev { .. } => 2 << 20,
            // Memory for the vhost library's shadow rings, assuming a VM with a few queues.
            Self::VhostUser { .. } => 128 << 10,
            // The rings and staging areas of packet and XDP sockets are not in DPDK's memory.
            Self::AfPacket { .. } | Self::AfXdp { .. } => 0,
            Self::VirtioUser { .. }
            | Self::Memif { .. }
            | Self::Ring
            | Self::Pcap { .. }
            | Self::Null => 1 << 20,
        }
    }

    /// Default number of descriptors of a receive and a transmit queue.
    const fn descriptors(&self) -> (u16, u16) {
        match self {
            Self::Pci { .. } | Self::Memif { .. } | Self::Vdev { .. } => (1024, 1024),
            Self::VhostUser { .. } | Self::VirtioUser { .. } => (256, 256),
            // A tap needs few descriptors: the kernel queues the frames, and the driver reads each into its first
            // descriptor.
            Self::Tap { .. } => (32, 32),
            Self::AfPacket { .. }
            | Self::AfXdp { .. }
            | Self::Ring
            | Self::Pcap { .. }
            | Self::Null => (512, 512),
        }
    }
}

/// Makes the plan, or records in `findings` why there is none. `devices` has the device and NUMA node of each interface
/// of the node file; `None` is an absent device, for which room is reserved.
pub(crate) fn plan(
    node: &NodeFile,
    host: &Host,
    name: &ObjectName,
    devices: &[Option<Located>],
    findings: &mut Findings,
) -> Option<Plan> {
    let nics = nic_demands(node, host, devices);
    let preferences = if nics.is_empty() { vec![None] } else { numa::preferences(&nics) };
    let plan_with = |count: usize, findings: &mut Findings| {
        let demand = cores::Demand {
            is_fast: node.interfaces.iter().any(|interface| interface.kind.is_fast()),
            rests: node.idle_sleep.is_some(),
            nodes: preferences.iter().copied().cycle().take(count).collect(),
            required: node.workers.unwrap_or(nics.len().max(1)),
            workers: node.workers,
        };
        plan_for(node, host, name.clone(), devices, &demand, findings)
    };
    // Further workers for fast NICs must not cost the hugepages or the NICs' control queues.
    let fits = |count: usize| {
        plan_with(count, &mut Findings::default()).is_some_and(|Plan { memory, .. }| {
            count <= nics.len() || (memory.pages == Pages::Hugepages && memory.has_control_buffers)
        })
    };
    // Hosts have the hugepages that an earlier release advised: 0.2.0 for one worker per NIC, and 0.1.0 for a single
    // worker if there are other interfaces too.
    let wanted = node.workers.unwrap_or(preferences.len());
    let least = if nics.len() < node.interfaces.len() { 1 } else { nics.len().max(1) };
    let is_automatic = node.cores == Cores::Auto && node.workers.is_none();
    if is_automatic
        && least < wanted
        && !fits(wanted)
        && let Some(count) = (least..wanted).rev().find(|count| fits(*count))
    {
        let plural = if count == 1 { "" } else { "s" };
        let text = format!(
            "packet memory suffices for {count} worker{plural}, and the NICs could use more"
        );
        let fix = match node.memory {
            Memory::Auto => "sluice host setup",
            Memory::Amount(_) => "set memory = \"auto\"",
        };
        findings.warn("workers", text, fix);
        return plan_with(count, findings);
    }
    // VMs do not add workers: their number says little about their load, and each worker takes a core from them.
    let vms =
        node.interfaces.iter().filter(|one| matches!(one.kind, Kind::VhostUser { .. })).count();
    if is_automatic && wanted == 1 && vms >= MANY_VMS {
        let text = format!("one serves all {vms} VMs; if it is busy, set workers = 2 or more");
        findings.ok("workers", text);
    }
    plan_with(wanted, findings)
}

/// Returns the demand of each NIC of the node file, absent ones included.
fn nic_demands(node: &NodeFile, host: &Host, devices: &[Option<Located>]) -> Vec<numa::NicDemand> {
    let demand = |(interface, found): (&Interface, &Option<Located>)| {
        let Kind::Pci(selector) = &interface.kind else { return None };
        let device = host.nic(selector).and_then(|address| host.pci_device(address));
        let workers = nic_speed::workers(interface.nic.speed, device);
        Some(numa::NicDemand { numa: found.as_ref().and_then(|(_, numa)| *numa), workers })
    };
    node.interfaces.iter().zip(devices).filter_map(demand).collect()
}

/// Makes a plan with the workers of `demand`.
fn plan_for(
    node: &NodeFile,
    host: &Host,
    name: ObjectName,
    devices: &[Option<Located>],
    demand: &cores::Demand,
    findings: &mut Findings,
) -> Option<Plan> {
    let cores = cores::choose(&node.cores, &host.cpus, demand, findings)?;
    let home = cores.workers.first().map_or(0, |worker| worker.numa);
    // With automatic cores, use one queue: a peer cannot know how many workers were chosen.
    let peer_queues = match node.cores {
        Cores::Auto => 1,
        Cores::List(_) => u16::try_from(cores.workers.len()).unwrap_or(u16::MAX),
    };
    let queues = Queues { workers: &cores.workers, peer_queues };
    let (mut interfaces, mut present) = (Vec::new(), Vec::new());
    for (interface, found) in node.interfaces.iter().zip(devices) {
        let is_present = found.is_some();
        let (device, numa) =
            found.clone().unwrap_or_else(|| (PlannedDevice::expected(&interface.kind), None));
        let planned =
            PlannedInterface::new(interface, (device, numa), numa.unwrap_or(home), queues);
        present.extend(is_present.then(|| planned.clone()));
        interfaces.push(planned);
    }
    report_peers(&present, &cores.workers, findings);
    let located = node.interfaces.iter().zip(devices).filter_map(|(interface, found)| {
        found.as_ref().map(|(device, numa)| (&interface.name, device, *numa))
    });
    numa::report(located, &cores.workers, findings);
    let idle = [placeholder(&name, home)];
    let demand = memory::Demand {
        asked: node.memory,
        // A host without interfaces still gets a pool, so that the API works.
        interfaces: if interfaces.is_empty() { &idle } else { &interfaces },
        workers: &cores.workers,
        has_nics: present.iter().any(|one| matches!(one.device, PlannedDevice::Pci { .. })),
    };
    let (pools, memory) = memory::memory(&demand, &host.memory, findings)?;
    for interface in &mut interfaces {
        interface.nic.control_queue &= memory.has_control_buffers;
    }
    let cores::CorePlan { control, workers } = cores;
    let file_prefix = crate::instance::file_prefix(node, name.as_str());
    let kernel_records = crate::saved_interface::folder(node);
    Some(Plan {
        name,
        learner: numa::near_most_workers(&control, &workers, &host.cpus),
        control,
        workers,
        interfaces,
        peer_queues,
        pools,
        memory,
        file_prefix,
        kernel_records,
    })
}

/// A placeholder interface for sizing a host that has none.
fn placeholder(name: &ObjectName, numa: u32) -> PlannedInterface {
    PlannedInterface {
        name: name.clone(),
        mtu: 1500,
        device: PlannedDevice::Null,
        numa,
        pollers: Vec::new(),
        queues: 1,
        rx_descriptors: 0,
        tx_descriptors: 0,
        nic: NicSettings::default(),
    }
}

/// Warns about interfaces whose peer has to offer one queue pair per worker.
fn report_peers(
    interfaces: &[PlannedInterface],
    workers: &[PlannedWorker],
    findings: &mut Findings,
) {
    let Some(first) = workers.first() else { return };
    for interface in interfaces.iter().filter(|one| one.device.is_peer_limited() && one.queues > 1)
    {
        let count = interface.queues;
        let text = format!("the peer must offer {count} queue pairs, one per worker");
        let fix = format!("give the peer {count} queues, or set cores = \"{}\"", first.cpu);
        findings.warn(format!("interface {}", interface.name), text, fix);
    }
}
