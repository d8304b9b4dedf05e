//! The host's end of a VM's NIC, built directly on `librte_vhost`. DPDK's vhost ethdev driver would use one of 32 port
//! IDs per VM, and serve only as many rings as there are workers.
//!
//! A device has one receive and one transmit queue, which serve all rings that the VM has enabled.
//!
//! ```text
//!   the library's thread --callbacks--> library --writes--> Port <--reads-- queue (a worker)
//!   control thread ------ VhostDevice --> Socket              ^------reads-- link, counters
//! ```

mod batches;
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

pub use large_buffers::SuperFrames;
pub use offloaded::{AcceptedOffloads, Offload, OffloadError};
pub(crate) use queue::{Receiver, Sender};
pub use socket_file::{SocketAccess, SocketIds};

/// Total number of sockets available to the vhost-user devices of a process.
///
/// The library polls at most 1024 descriptors (`MAX_FDS`, in every release from 22.11 to 25.11). Before 24.11 one is
/// its own pipe, and a reconnecting client briefly uses two.
pub const VHOST_SLOTS: usize = 1020;

impl Role {
    /// Number of [`VHOST_SLOTS`] that a vhost-user device uses: one for its connection, and one for a server's
    /// listener.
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
    /// Number that is unique among the process's vhost-user devices; part of the device's name and MAC.
    pub number: u16,
    /// Path of the vhost-user socket.
    pub socket: PathBuf,
    /// Whether this side creates the socket or connects to it.
    pub role: Role,
    /// Owner, group and mode of a server's socket.
    pub access: SocketAccess,
    /// Whether the VM is offered TCP segmentation, and frames may carry a pending [`Offload`].
    pub tso: bool,
}

/// Errors from starting a vhost-user device.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VhostError {
    /// The library's socket limit is reached.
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
        /// Number of devices, including this one.
        devices: u64,
        /// Number of open files that they need.
        needed: u64,
        /// The hard limit of open files.
        limit: u64,
    },
    /// The path is taken by a live socket or another file.
    #[error("{} is in use: stop whatever has it, or set socket = to another path", .socket.display())]
    InUse { socket: PathBuf },
    /// The owner or the group does not exist.
    #[error("this host has no {what} \"{}\"", .name.escape_debug())]
    UnknownName {
        /// `user` or `group`.
        what: &'static str,
        /// The unknown name.
        name: String,
    },
    /// A file operation on the socket failed.
    #[error("cannot {step} the socket {} ({errno}): {remedy}", .socket.display())]
    File {
        /// The operation that failed.
        step: &'static str,
        socket: PathBuf,
        errno: Errno,
        /// Suggested fix, shown to the user.
        remedy: &'static str,
    },
    /// `librte_vhost` reported an error.
    #[error("cannot serve vhost-user on {}: {diagnosis}", .socket.display())]
    Library {
        socket: PathBuf,
        /// The library's log lines.
        diagnosis: Diagnosis,
    },
}

/// A vhost-user device. Its socket is open from `start` until the device and its queues are dropped.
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

    /// Opens the socket. There is one queue in each direction, whatever `config` requests.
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
        let large = self.spec.tso.then(|| config.super_frames.pool_beside(pool)).flatten();
        let (receiver, sender) = queue::pair(&socket, &self.spec, pool, large, u32::from(needed));
        self.socket = Some(socket);
        Ok(Queues {
            receive: vec![RxQueue::from_vhost(receiver)],
            transmit: vec![TxQueue::from_vhost(sender)],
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
            // Report the name of DPDK's ethdev driver, which operators know.
            driver: "net_vhost".to_owned(),
            mac: [b'V', b'H', b'O', b'S', b'T'.wrapping_add(high), low],
            queues_max: 1,
            numa_node: None,
        }
    }

    /// Returns the error for an operation that vhost-user does not support.
    pub(crate) fn unsupported(&self, step: &'static str) -> DeviceError {
        DeviceError::Step {
            step,
            device: self.name.clone(),
            errno: Errno::NOT_SUPPORTED,
            diagnosis: Diagnosis { lines: Vec::new(), remedy: None },
        }
    }

    /// The link is up while a VM's driver is running.
    pub(crate) fn link(&self) -> LinkState {
        if self.port.is_running() { LinkState::Up } else { LinkState::Down }
    }

    pub(crate) fn statistics(&self) -> Statistics {
        self.port.statistics()
    }

    /// Returns the totals, then the library's counters for each enabled ring, which reset with each connection.
    pub(crate) fn extended_statistics(&self) -> Vec<ExtendedStatistic> {
        [self.statistics().extended(), library::ring_statistics(&self.port)].concat()
    }
}
