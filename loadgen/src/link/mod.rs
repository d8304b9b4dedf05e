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
    /// Opens the interfaces of a plan, with a port for each.
    pub fn open(
        mut plan: Plan,
        lock: &InstanceLock,
    ) -> Result<(Self, Vec<Box<dyn Port>>), LinkError> {
        // Open servers before clients, because a profile may have both ends of a link.
        let mut opened: BTreeMap<usize, (Carrier, Box<dyn Port>)> = BTreeMap::new();
        let mut listener = memif::Listener::default();
        let (mut devices, mut guests) = (Vec::new(), Vec::new());
        let names = plan.interfaces.iter().map(|planned| planned.name.clone()).collect();
        for (index, planned) in mem::take(&mut plan.interfaces).into_iter().enumerate() {
            match planned.device {
                PlannedDevice::Memif { role: Role::Server, socket, id, .. } => {
                    let (port, carrier) = listener.add(&socket, id).map_err(|source| {
                        LinkError::Listen { interface: planned.name, socket, source }
                    })?;
                    opened.insert(index, (Carrier::Memif(carrier), Box::new(port)));
                }
                PlannedDevice::VirtioUser { socket } => {
                    guests.push((index, planned.name, socket, planned.mtu));
                }
                _ => {
                    devices.push(index);
                    plan.interfaces.push(PlannedInterface { queues: 1, ..planned });
                }
            }
        }
        listener.start();

        plan.workers.truncate(1);
        let mut dpdk = (!devices.is_empty()).then(|| bring_up(&plan, lock)).transpose()?;
        if let Some(worker) = dpdk.as_mut().and_then(|running| running.workers.pop()) {
            for (number, (index, queues)) in devices.into_iter().zip(worker.queues).enumerate() {
                let port = DevicePort::new(queues, worker.pool.clone());
                opened.insert(index, (Carrier::Device(number), Box::new(port)));
            }
        }

        for (index, interface, socket, mtu) in guests {
            let (port, stream) = virtio::attach(&socket, mtu)
                .map_err(|source| LinkError::Attach { interface, socket, source })?;
            opened.insert(index, (Carrier::Virtio(stream), Box::new(port)));
        }
        let (carriers, ports) = opened.into_values().unzip();
        Ok((Self { names, carriers, dpdk }, ports))
    }

    /// The EAL, if DPDK was started.
    pub fn eal(&self) -> Option<&Eal> {
        self.dpdk.as_ref().map(|running| &running.eal)
    }

    /// The name of an interface.
    pub fn name(&self, index: usize) -> String {
        self.names.get(index).map(ToString::to_string).unwrap_or_default()
    }

    /// Whether an interface has a link.
    pub fn is_up(&self, index: usize) -> bool {
        self.carriers.get(index).is_some_and(|carrier| match carrier {
            Carrier::Device(index) => {
                let interface = self.dpdk.as_ref().and_then(|dpdk| dpdk.interfaces.get(*index));
                interface.is_some_and(|interface| interface.device.link() == LinkState::Up)
            }
            Carrier::Memif(carrier) => carrier.is_up(),
            Carrier::Virtio(stream) => is_quiet(stream),
        })
    }
}

/// Whether the socket has nothing to read. After the handshake, a peer sends only a disconnect.
fn is_quiet(socket: &impl std::os::fd::AsFd) -> bool {
    use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
    poll(&mut [PollFd::new(socket.as_fd(), PollFlags::POLLIN)], PollTimeout::ZERO) != Ok(1)
}
