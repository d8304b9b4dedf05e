//! The host's end of a VM's NIC, on `librte_vhost` itself: DPDK's ethdev driver for it would take one
//! of 32 device numbers for each VM, and serve only as many of its rings as there are workers.
//!
//! A device has one receive and one transmit queue, which serve all rings that the VM has enabled.
//!
//! ```text
//!   the library's thread --callbacks--> library --writes--> Port <--reads-- queue (a worker)
//!   control thread ------ VhostDevice --> Socket              ^------reads-- link, counters
//! ```

mod large_buffers;
mod library;
mod offloaded;
mod port;
mod queue;
mod rings;
mod socket_file;

use crate::devargs::Role;
use crate::device::{DeviceConfig, DeviceError, DeviceInfo, Queues};
use crate::errno::Errno;
use crate::kernel::LinkState;
use crate::mempool::{FRAME_OVERHEAD, Mempool};
use crate::queue::{RxQueue, TxQueue};
use crate::remedy::Diagnosis;
use crate::stats::{ExtendedStatistic, Statistics};
use library::Socket;
use port::Port;
use std::path::PathBuf;
use std::sync::Arc;

pub use large_buffers::SUPER_FRAME_MEMORY;
pub use offloaded::{AcceptedOffloads, Offload, OffloadError};
pub(crate) use queue::{Receiver, Sender};
pub use socket_file::{SocketAccess, SocketIds};

/// The sockets that the vhost-user devices of a process can have together.
///
/// The library watches at most 1024 (`MAX_FDS`, in every release from 22.11 to 25.11). Before 24.11 one
/// is a pipe of its own, and a client that connects again briefly has two.
pub const VHOST_SLOTS: usize = 1020;

impl Role {
    /// How many of [`VHOST_SLOTS`] a vhost-user device takes: its connection, and a server's listener.
    pub const fn vhost_slots(self) -> usize {
        match self {
            Self::Server => 2,
            Self::Client => 1,
        }
    }
}

/// A vhost-user device to open.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VhostSpec {
    /// Tells it from the other vhost-user devices of the process, in its name and its MAC.
    pub number: u16,
    /// Where it meets the VM.
    pub socket: PathBuf,
    /// Who makes the socket.
    pub role: Role,
    /// Who may connect to a server.
    pub access: SocketAccess,
    /// Whether the VM is offered TCP segmentation, and frames may pass with an [`Offload`] in them.
    pub tso: bool,
}

/// Why a vhost-user device does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VhostError {
    /// The library has no room for its sockets.
    #[error(
        "no room for another vhost-user interface: a host has at most {VHOST_SLOTS} with role = \
         \"client\", and one with role = \"server\" counts as two; remove one, or use role = \"client\""
    )]
    Full,
    /// The process may not open enough files.
    #[error(
        "{devices} vhost-user interfaces need {needed} open files, and this process may have {limit}: \
         raise the hard limit (LimitNOFILE= of the service, or `ulimit -n`)"
    )]
    FileLimit {
        /// With this one.
        devices: u64,
        /// What they need.
        needed: u64,
        /// The hard limit.
        limit: u64,
    },
    /// Something else is at the path.
    #[error("{} is in use: stop whatever has it, or set socket = to another path", .socket.display())]
    InUse {
        /// The path.
        socket: PathBuf,
    },
    /// The owner or the group does not exist.
    #[error("this host has no {what} \"{}\"", .name.escape_debug())]
    UnknownName {
        /// `user` or `group`.
        what: &'static str,
        /// What was asked for.
        name: String,
    },
    /// The kernel refuses.
    #[error("cannot {step} the socket {} ({errno}): {remedy}", .socket.display())]
    File {
        /// What was attempted.
        step: &'static str,
        /// The path.
        socket: PathBuf,
        /// Why.
        errno: Errno,
        /// What to do.
        remedy: &'static str,
    },
    /// The library refuses.
    #[error("cannot serve vhost-user on {}: {diagnosis}", .socket.display())]
    Library {
        /// The path.
        socket: PathBuf,
        /// What it logged.
        diagnosis: Diagnosis,
    },
}

/// A vhost-user device. Its socket is open from the start until the device and its queues are gone.
#[derive(Debug)]
pub(crate) struct VhostDevice {
    name: String,
    spec: VhostSpec,
    port: Arc<Port>,
    socket: Option<Arc<Socket>>,
}

impl VhostDevice {
    pub(crate) fn new(name: &str, spec: VhostSpec) -> Self {
        Self { name: name.to_owned(), spec, port: Arc::new(Port::new()), socket: None }
    }

    /// Opens the socket. There is one queue each way, however many `config` asks for.
    pub(crate) fn start(
        &mut self,
        config: &DeviceConfig,
        pool: &Mempool,
    ) -> Result<Queues, DeviceError> {
        let (device, mtu, room) = (self.name.clone(), config.mtu, pool.data_room());
        if self.socket.is_some() {
            return Err(DeviceError::Started { device });
        }
        let needed = mtu.saturating_add(FRAME_OVERHEAD);
        if room < needed {
            return Err(DeviceError::DataRoom { device, mtu, needed, room });
        }
        let socket = Arc::new(Socket::open(&self.spec, &self.port)?);
        let (receiver, sender) = queue::pair(&socket, &self.spec, pool, u32::from(needed));
        self.socket = Some(socket);
        Ok(Queues {
            receive: vec![RxQueue::of_vm(receiver)],
            transmit: vec![TxQueue::of_vm(sender)],
        })
    }

    /// Closes the socket, once both queues have been dropped.
    pub(crate) fn stop(&mut self) -> Result<(), DeviceError> {
        self.socket.take_if(|socket| Arc::strong_count(socket) == 1);
        match self.socket {
            Some(_) => Err(DeviceError::QueuesInUse { device: self.name.clone() }),
            None => Ok(()),
        }
    }

    pub(crate) fn info(&self) -> DeviceInfo {
        let [high, low] = self.spec.number.to_be_bytes();
        DeviceInfo {
            id: None,
            name: self.name.clone(),
            // As with DPDK's ethdev driver, which operators know this kind of device by.
            driver: "net_vhost".to_owned(),
            mac: [b'V', b'H', b'O', b'S', b'T'.wrapping_add(high), low],
            queues_max: 1,
            numa_node: None,
        }
    }

    /// The error of a step that vhost-user has no message for.
    pub(crate) fn cannot(&self, step: &'static str) -> DeviceError {
        DeviceError::Step {
            step,
            device: self.name.clone(),
            errno: Errno::NOT_SUPPORTED,
            diagnosis: Diagnosis { lines: Vec::new(), remedy: None },
        }
    }

    /// Up while the driver of a VM runs.
    pub(crate) fn link(&self) -> LinkState {
        if self.port.is_running() { LinkState::Up } else { LinkState::Down }
    }

    pub(crate) fn statistics(&self) -> Statistics {
        self.port.statistics()
    }

    /// The totals, then the library's counters of each enabled ring, which begin anew with a connection.
    pub(crate) fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        [self.statistics().extended(), library::ring_statistics(&self.port)].concat()
    }
}
