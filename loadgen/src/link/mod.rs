//! Opens the interfaces of a profile. The generator drives the rings of memif servers and `virtio-user` itself; DPDK is
//! started only for other kinds.

mod device;
mod loop_back;
mod memif;
mod virtio;

use std::collections::BTreeMap;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::{io, mem};

use pmd_config::bring_up::{BringUpError, Running, bring_up};
use pmd_config::instance::InstanceLock;
use pmd_config::node::{ObjectName, Role};
use pmd_config::plan::{Plan, PlannedDevice, PlannedInterface};
use rte_rs::direct::Port;
use rte_rs::{Eal, LinkState};

use self::device::DevicePort;
pub use self::loop_back::LoopBack;

/// The ports of one core, or those of one interface.
pub type Ports = Vec<Box<dyn Port>>;

/// Errors from opening an interface.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// DPDK or one of its devices failed to start.
    #[error(transparent)]
    BringUp(#[from] BringUpError),
    /// Listening on a memif server's socket failed.
    #[error(
        "interface {interface}: cannot listen on {}: {source}; name a free path in a writable folder",
        socket.display()
    )]
    Listen { interface: ObjectName, socket: PathBuf, source: io::Error },
    /// Attaching to a vhost-user device failed.
    #[error(
        "interface {interface}: cannot attach to {}: {source}; start the device under test first, \
         as the vhost-user server",
        socket.display()
    )]
    Attach { interface: ObjectName, socket: PathBuf, source: io::Error },
    /// An interface has fewer queues than the generator has cores.
    #[error(
        "interface {interface} has only {queues} of the {cores} queues that --cores needs: give the \
         device under test that many (in Sluice, list that many CPUs in `cores`), or lower --cores"
    )]
    Queues { interface: ObjectName, queues: usize, cores: usize },
}

/// The source of an interface's link state.
#[derive(Debug)]
enum Carrier {
    /// A DPDK device, by its index among the DPDK interfaces.
    Device(usize),
    Memif(memif::Carrier),
    Virtio(UnixStream),
}

/// Link state and names of all interfaces, by their index in the profile.
#[derive(Debug)]
pub struct Links {
    names: Vec<ObjectName>,
    carriers: Vec<Carrier>,
    dpdk: Option<Running>,
}

impl Links {
    /// Opens the interfaces of a plan, and returns the ports of each of its workers.
    pub fn open(mut plan: Plan, lock: &InstanceLock) -> Result<(Self, Vec<Ports>), LinkError> {
        let cores = plan.workers.len();
        // Open servers before clients, because a profile may have both ends of a link.
        let mut opened: BTreeMap<usize, (Carrier, Ports)> = BTreeMap::new();
        let mut listener = memif::Listener::default();
        let (mut devices, mut guests) = (Vec::new(), Vec::new());
        let names = plan.interfaces.iter().map(|planned| planned.name.clone()).collect();
        for (index, planned) in mem::take(&mut plan.interfaces).into_iter().enumerate() {
            match planned.device {
                PlannedDevice::Memif { role: Role::Server, socket, id, .. } => {
                    let (carrier, ports) = listener.add(&socket, id, cores).map_err(|source| {
                        LinkError::Listen { interface: planned.name, socket, source }
                    })?;
                    opened.insert(index, (Carrier::Memif(carrier), ports));
                }
                PlannedDevice::VirtioUser { socket } => {
                    check_queues(&planned.name, 1, cores)?;
                    guests.push((index, planned.name, socket, planned.mtu));
                }
                _ => {
                    check_queues(&planned.name, planned.queues.into(), cores)?;
                    opened.insert(index, (Carrier::Device(devices.len()), Vec::new()));
                    devices.push(index);
                    let queues = u16::try_from(cores).unwrap_or(planned.queues);
                    plan.interfaces.push(PlannedInterface { queues, ..planned });
                }
            }
        }
        listener.start();

        let mut dpdk = (!devices.is_empty()).then(|| bring_up(&plan, lock)).transpose()?;
        for worker in dpdk.iter_mut().flat_map(|running| running.workers.drain(..)) {
            for (index, queues) in devices.iter().zip(worker.queues) {
                let port = DevicePort::new(queues, worker.pool.clone());
                opened.entry(*index).and_modify(|(_, ports)| ports.push(Box::new(port)));
            }
        }

        for (index, interface, socket, mtu) in guests {
            let (port, stream) = virtio::attach(&socket, mtu)
                .map_err(|source| LinkError::Attach { interface, socket, source })?;
            opened.insert(index, (Carrier::Virtio(stream), vec![Box::new(port)]));
        }
        let (carriers, mut ports): (_, Vec<_>) =
            opened.into_values().map(|(carrier, ports)| (carrier, ports.into_iter())).unzip();
        let by_core = (0..cores).map(|_| ports.iter_mut().filter_map(Iterator::next).collect());
        Ok((Self { names, carriers, dpdk }, by_core.collect()))
    }

    /// Checks that the client of a memif server, if it has one, has brought a queue for each core.
    pub fn check_client(&self, index: usize, cores: usize) -> Result<(), LinkError> {
        match self.names.iter().zip(&self.carriers).nth(index) {
            Some((name, Carrier::Memif(carrier))) if carrier.queues() > 0 => {
                check_queues(name, carrier.queues(), cores)
            }
            _ => Ok(()),
        }
    }

    pub fn is_memif_server(&self, index: usize) -> bool {
        matches!(self.carriers.get(index), Some(Carrier::Memif(_)))
    }

    /// The EAL, if DPDK was started.
    pub fn eal(&self) -> Option<&Eal> {
        self.dpdk.as_ref().map(|running| &running.eal)
    }

    /// The name of an interface.
    pub fn name(&self, index: usize) -> String {
        self.names.get(index).map_or_default(ToString::to_string)
    }

    /// Whether an interface has a link.
    pub fn is_up(&self, index: usize) -> bool {
        self.carriers.get(index).is_some_and(|carrier| match carrier {
            Carrier::Device(index) => {
                let interface = self.dpdk.as_ref().and_then(|dpdk| dpdk.interfaces.get(*index));
                interface.is_some_and(|interface| interface.device.link() == LinkState::Up)
            }
            Carrier::Memif(carrier) => carrier.queues() > 0,
            Carrier::Virtio(stream) => is_quiet(stream),
        })
    }
}

fn check_queues(interface: &ObjectName, queues: usize, cores: usize) -> Result<(), LinkError> {
    if queues < cores {
        return Err(LinkError::Queues { interface: interface.clone(), queues, cores });
    }
    Ok(())
}

/// Whether the socket has nothing to read. After the handshake, a peer sends only a disconnect.
fn is_quiet(socket: &impl std::os::fd::AsFd) -> bool {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) != Ok(1)
}
