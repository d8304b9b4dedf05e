//! What will be done, as data, before anything is done.
//!
//! A plan says which CPU runs what, which device is opened with how many queues and buffers, and
//! which memory it all lives in. It is made from the node file and the probe alone, by
//! [`check`](crate::check::check), and only if nothing speaks against it.

mod cores;
mod memory;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use rte_rs::NicSettings;

use crate::check::Findings;
use crate::cpu_set::CpuSet;
use crate::node::{Cores, Interface, Kind, NodeFile, ObjectName, PciAddress, Role, SocketAccess};
use crate::probe::Host;

pub use self::cores::{PlannedWorker, Share};
pub use self::memory::{CACHE, Pages, PlannedMemory, PlannedPool};

pub(crate) use self::memory::shares;

/// A validated plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// What the site file calls this host.
    pub name: ObjectName,
    /// The CPUs of all threads that are no workers.
    pub control: CpuSet,
    /// The workers; at least one.
    pub workers: Vec<PlannedWorker>,
    /// The interfaces in the order of the node file, absent ones included.
    pub interfaces: Vec<PlannedInterface>,
    /// How many queue pairs the peer of a memif or virtio-user interface must offer.
    pub peer_queues: u16,
    /// Packet buffers, one pool per NUMA node in use; at least one.
    pub pools: Vec<PlannedPool>,
    /// Memory for DPDK.
    pub memory: PlannedMemory,
    /// What keeps DPDK's files of this instance apart from those of others.
    pub file_prefix: String,
    /// The folder that says how kernel interfaces were set before they were opened.
    pub kernel_records: PathBuf,
}

impl Plan {
    /// How the device of an interface is opened under this plan, now or later. `numa` is the node that it is on.
    pub fn interface(
        &self,
        interface: &Interface,
        device: PlannedDevice,
        numa: Option<u32>,
    ) -> PlannedInterface {
        let has_pool = |numa: &u32| self.pools.iter().any(|pool| pool.numa == *numa);
        let home = self.workers.first().map(|worker| worker.numa);
        let numa = [numa, home].into_iter().flatten().find(has_pool);
        let numa = numa.or(self.pools.first().map(|pool| pool.numa)).unwrap_or_default();
        let queues = Queues { workers: self.workers.len(), of_peers: self.peer_queues };
        let mut planned = PlannedInterface::new(interface, device, numa, queues);
        planned.nic.control_queue &= self.memory.has_control_buffers;
        planned
    }

    /// The interfaces with their positions, in the order in which they are opened: a virtio-user device connects at
    /// once, and the vhost-user server that it connects to may be ours.
    pub fn opening_order(&self) -> Vec<(usize, &PlannedInterface)> {
        let mut order: Vec<_> = self.interfaces.iter().enumerate().collect();
        order.sort_by_key(|(_, one)| matches!(one.device, PlannedDevice::VirtioUser { .. }));
        order
    }

    /// The largest MTU that the buffers hold.
    pub fn mtu_max(&self) -> u16 {
        self.pools.iter().map(PlannedPool::mtu_max).min().unwrap_or_default()
    }

    /// Whether the pools can fill the rings of all these interfaces, and still have buffers for frames on their way.
    pub fn has_buffers_for(&self, interfaces: &[Interface]) -> bool {
        let planned =
            |one: &Interface| self.interface(one, PlannedDevice::expected(&one.kind), None);
        let wanted: Vec<PlannedInterface> = interfaces.iter().map(planned).collect();
        memory::has_buffers_for(self, &wanted)
    }
}

/// What decides how many queues a device gets.
#[derive(Clone, Copy)]
struct Queues {
    workers: usize,
    of_peers: u16,
}

impl PlannedInterface {
    fn new(interface: &Interface, device: PlannedDevice, numa: u32, queues: Queues) -> Self {
        let workers = u16::try_from(queues.workers).unwrap_or(u16::MAX);
        let wanted = if device.asks_its_peer() { queues.of_peers } else { workers };
        let (rx_descriptors, tx_descriptors) = device.descriptors();
        Self {
            name: interface.name.clone(),
            mtu: interface.mtu,
            numa,
            queues: wanted.min(device.queues_max()),
            rx_descriptors: interface.nic.rx_descriptors.unwrap_or(rx_descriptors),
            tx_descriptors: interface.nic.tx_descriptors.unwrap_or(tx_descriptors),
            nic: interface.nic.clone(),
            device,
        }
    }
}

/// An interface and how its device is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedInterface {
    /// What the site file calls it.
    pub name: ObjectName,
    /// The largest layer-3 packet, in octets.
    pub mtu: u16,
    /// Which device.
    pub device: PlannedDevice,
    /// The NUMA node that its buffers are on.
    pub numa: u32,
    /// Queue pairs: one per worker, or as many as the driver has, which a NIC tells only when it is
    /// opened. Workers without one hand their frames to those that have.
    pub queues: u16,
    /// Descriptors per receive queue.
    pub rx_descriptors: u16,
    /// Descriptors per transmit queue.
    pub tx_descriptors: u16,
    /// How a NIC is set up.
    pub nic: NicSettings,
}

/// Which device to open: [`Kind`] with every name resolved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlannedDevice {
    /// A network card.
    Pci {
        /// Where it is plugged in.
        address: PciAddress,
        /// What the kernel calls it, when its driver is a bifurcated one.
        kernel: Option<String>,
    },
    /// A kernel interface through a packet socket.
    AfPacket {
        /// The kernel's name of it.
        interface: String,
    },
    /// A kernel interface through XDP sockets.
    AfXdp {
        /// The kernel's name of it.
        interface: String,
    },
    /// A kernel interface to be made.
    Tap {
        /// The kernel's name of it.
        interface: String,
    },
    /// Shared memory to another process.
    Memif {
        /// Who listens.
        role: Role,
        /// The socket.
        socket: PathBuf,
        /// Which connection.
        id: u32,
        /// A client shows the server its packet buffers, and copies no frame.
        zero_copy: bool,
    },
    /// The device side of virtio.
    VhostUser {
        /// Who listens.
        role: Role,
        /// The socket.
        socket: PathBuf,
        /// Who may connect to a server.
        access: SocketAccess,
        /// Whether the VM is offered TCP segmentation.
        tso: bool,
    },
    /// The driver side of virtio.
    VirtioUser {
        /// The socket.
        socket: PathBuf,
    },
    /// A loop.
    Ring,
    /// Capture files.
    Pcap {
        /// Where frames come from.
        rx: Option<PathBuf>,
        /// Where frames go.
        tx: Option<PathBuf>,
    },
    /// Nothing.
    Null,
}

impl PlannedDevice {
    /// The device of a virtual kind; `None` for a card, which has to be found first.
    pub(crate) fn of_virtual(kind: &Kind) -> Option<Self> {
        Some(match kind.clone() {
            Kind::Pci(_) => return None,
            Kind::AfPacket { interface } => Self::AfPacket { interface },
            Kind::AfXdp { interface } => Self::AfXdp { interface },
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
        })
    }

    /// The device that an absent interface will have, as far as sizes go: a NIC has no address yet.
    pub(crate) fn expected(kind: &Kind) -> Self {
        Self::of_virtual(kind).unwrap_or(Self::Pci { address: PciAddress::default(), kernel: None })
    }

    /// Whether buffers of the pool wait in its rings. The other drivers copy frames.
    const fn keeps_buffers(&self) -> bool {
        matches!(
            self,
            Self::Pci { .. }
                | Self::Tap { .. }
                | Self::VirtioUser { .. }
                | Self::Memif { zero_copy: true, .. }
                | Self::Ring
        )
    }

    /// The kernel's name of the interface, when the kernel has it too.
    pub fn kernel_name(&self) -> Option<&str> {
        match self {
            Self::AfPacket { interface } | Self::AfXdp { interface } | Self::Tap { interface } => {
                Some(interface)
            }
            Self::Pci { kernel, .. } => kernel.as_deref(),
            Self::Memif { .. }
            | Self::VhostUser { .. }
            | Self::VirtioUser { .. }
            | Self::Ring
            | Self::Pcap { .. }
            | Self::Null => None,
        }
    }

    /// The most queue pairs that the driver has.
    const fn queues_max(&self) -> u16 {
        match self {
            Self::AfPacket { .. } | Self::Ring | Self::Pcap { .. } | Self::VhostUser { .. } => 1,
            Self::Tap { .. } => 16,
            Self::Memif { .. } | Self::VirtioUser { .. } => 128,
            Self::Pci { .. } | Self::AfXdp { .. } | Self::Null => 1024,
        }
    }

    /// Whether the other end decides how many of the queues are used.
    const fn asks_its_peer(&self) -> bool {
        matches!(self, Self::Memif { .. } | Self::VirtioUser { .. })
    }

    /// What DPDK needs per queue pair beside the buffers: the driver's rings, and pools of its own.
    ///
    /// Measured with ordinary memory: 1.4 MiB for a tap, below 0.3 MiB for the other virtual kinds. A
    /// card's rings of 1024 descriptors of at most 64 octets take 128 KiB; its driver's state varies.
    const fn octets_per_queue(&self) -> u64 {
        match self {
            Self::Pci { .. } | Self::Tap { .. } => 2 << 20,
            // The vhost library's copy of the rings of a VM with a few queues.
            Self::VhostUser { .. } => 128 << 10,
            // Its ring and its staging area are not in DPDK's memory.
            Self::AfPacket { .. } | Self::AfXdp { .. } => 0,
            Self::VirtioUser { .. }
            | Self::Memif { .. }
            | Self::Ring
            | Self::Pcap { .. }
            | Self::Null => 1 << 20,
        }
    }

    /// Descriptors of a receive and a transmit queue.
    const fn descriptors(&self) -> (u16, u16) {
        match self {
            Self::Pci { .. } | Self::Memif { .. } => (1024, 1024),
            Self::VhostUser { .. } | Self::VirtioUser { .. } => (256, 256),
            // The kernel has the queue: the driver reads each frame into its first descriptor.
            Self::Tap { .. } => (32, 32),
            Self::AfPacket { .. }
            | Self::AfXdp { .. }
            | Self::Ring
            | Self::Pcap { .. }
            | Self::Null => (512, 512),
        }
    }
}

/// Plans, or says in `findings` why there is no plan. `devices` are those of the node file's
/// interfaces, with the NUMA node that each is on. One that is `None` is absent, and gets room for the day it comes.
pub(crate) fn plan(
    node: &NodeFile,
    host: &Host,
    name: ObjectName,
    devices: Vec<Option<(PlannedDevice, Option<u32>)>>,
    findings: &mut Findings,
) -> Option<Plan> {
    let nics = node.interfaces.iter().filter(|one| matches!(one.kind, Kind::Pci { .. })).count();
    let fits = |cards| {
        plan_for(node, host, name.clone(), devices.clone(), cards, &mut Findings::default())
            .is_some()
    };
    // Release 0.1.0 gave such a host one worker, and advised the hugepages for one.
    let is_mixed = matches!(node.cores, Cores::Auto) && (2..node.interfaces.len()).contains(&nics);
    if is_mixed && !fits(nics) && fits(1) {
        findings.warn(
            "workers",
            format!("packet memory suffices for one worker, not for one for each of {nics} NICs"),
            "sluice host setup",
        );
        return plan_for(node, host, name, devices, 1, findings);
    }
    plan_for(node, host, name, devices, nics, findings)
}

/// The plan in which `cores = "auto"` chooses workers for so many `cards`.
fn plan_for(
    node: &NodeFile,
    host: &Host,
    name: ObjectName,
    devices: Vec<Option<(PlannedDevice, Option<u32>)>>,
    cards: usize,
    findings: &mut Findings,
) -> Option<Plan> {
    let demand = cores::Demand {
        is_fast: node.interfaces.iter().any(|interface| interface.kind.is_fast()),
        cards,
        numa: commonest(devices.iter().flatten().filter_map(|(_, numa)| *numa)),
    };
    let cores = cores::choose(&node.cores, &host.cpus, &demand, findings)?;
    let home = cores.workers.first().map_or(0, |worker| worker.numa);
    // A peer cannot know how many workers were chosen for this host.
    let peer_queues = match node.cores {
        Cores::Auto => 1,
        Cores::List(_) => u16::try_from(cores.workers.len()).unwrap_or(u16::MAX),
    };
    let queues = Queues { workers: cores.workers.len(), of_peers: peer_queues };
    let (mut interfaces, mut present) = (Vec::new(), Vec::new());
    for (interface, found) in node.interfaces.iter().zip(devices) {
        let is_present = found.is_some();
        let (device, numa) =
            found.unwrap_or_else(|| (PlannedDevice::expected(&interface.kind), None));
        let planned = PlannedInterface::new(interface, device, numa.unwrap_or(home), queues);
        present.extend(is_present.then(|| planned.clone()));
        interfaces.push(planned);
    }
    report_peers(&present, &cores.workers, findings);
    report_distance(&present, &cores.workers, findings);
    let idle = [idle(&name, home)];
    let demand = memory::Demand {
        asked: node.memory,
        // A host without interfaces has nothing to forward, but the API works.
        interfaces: if interfaces.is_empty() { &idle } else { &interfaces },
        workers: &cores.workers,
        has_cards: present.iter().any(|one| matches!(one.device, PlannedDevice::Pci { .. })),
    };
    let (pools, memory) = memory::memory(&demand, &host.memory, findings)?;
    let cores::CorePlan { control, workers } = cores;
    let file_prefix = crate::instance::file_prefix(node, name.as_str());
    let kernel_records = crate::borrowed::folder(node);
    Some(Plan {
        name,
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

/// Stands for the interfaces of a host that has none.
fn idle(name: &ObjectName, numa: u32) -> PlannedInterface {
    PlannedInterface {
        name: name.clone(),
        mtu: 1500,
        device: PlannedDevice::Null,
        numa,
        queues: 1,
        rx_descriptors: 0,
        tx_descriptors: 0,
        nic: NicSettings::default(),
    }
}

/// Interfaces whose peer has to offer as many queues as there are workers.
fn report_peers(
    interfaces: &[PlannedInterface],
    workers: &[PlannedWorker],
    findings: &mut Findings,
) {
    let Some(first) = workers.first() else { return };
    for interface in interfaces.iter().filter(|one| one.device.asks_its_peer() && one.queues > 1) {
        let count = interface.queues;
        let text = format!("the peer must offer {count} queue pairs, one per worker");
        let fix = format!("give the peer {count} queues, or set cores = \"{}\"", first.cpu);
        findings.warn(format!("interface {}", interface.name), text, fix);
    }
}

fn report_distance(
    interfaces: &[PlannedInterface],
    workers: &[PlannedWorker],
    findings: &mut Findings,
) {
    for interface in interfaces {
        let PlannedDevice::Pci { address, .. } = &interface.device else { continue };
        if workers.iter().any(|worker| worker.numa != interface.numa) {
            findings.warn(
                format!("interface {}", interface.name),
                format!(
                    "{address} is on NUMA {}, a worker is not: every frame crosses sockets",
                    interface.numa
                ),
                format!("name CPUs of NUMA {} in cores =", interface.numa),
            );
        }
    }
}

/// The value that occurs most, the smallest of several.
fn commonest(values: impl Iterator<Item = u32>) -> Option<u32> {
    let mut counts = std::collections::BTreeMap::<u32, usize>::new();
    for value in values {
        *counts.entry(value).or_default() += 1;
    }
    counts
        .into_iter()
        .max_by_key(|(value, count)| (*count, std::cmp::Reverse(*value)))
        .map(|(v, _)| v)
}
