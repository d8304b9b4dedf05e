//! Attaches devices to running workers and detaches them, without waiting for a worker.

use crate::hand_over::HandOver;
use crate::handle::WorkerHandle;
use crate::ports::{Attachment, PortPlan, WorkerPorts, split_device};
use bridge_model::types::InterfaceId;
use std::collections::{BTreeSet, VecDeque};

/// A device change that has not been sent to its worker yet.
#[derive(Debug)]
enum Command {
    Attach(Attachment),
    Detach(InterfaceId),
}

#[derive(Debug, Default)]
struct WorkerDevices {
    polled: BTreeSet<InterfaceId>,
    waiting: VecDeque<Command>,
    /// The hand-over rings, until the worker starts.
    hand_over: HandOver,
}

/// Tracks which worker polls which device. Every worker gets every change, in the same order.
#[derive(Debug)]
pub struct DeviceAssignment {
    workers: Vec<WorkerDevices>,
    /// The changes that some worker has not completed, oldest first: `Some(interface)` for a detach, `None` for an
    /// attach.
    pending: VecDeque<Option<InterfaceId>>,
    /// Number of changes that all workers have completed.
    completed: u64,
}

impl DeviceAssignment {
    /// Creates an assignment for `workers` workers without devices. Each hand-over ring holds `hand_over` frames.
    pub fn new(workers: usize, hand_over: usize) -> Self {
        let mesh = HandOver::mesh(workers.max(1), hand_over).into_iter();
        let workers = mesh.map(|hand_over| WorkerDevices { hand_over, ..WorkerDevices::default() });
        Self { workers: workers.collect(), pending: VecDeque::new(), completed: 0 }
    }

    /// Distributes a device's queues, starting at the worker that polls the fewest devices. Returns the workers that
    /// poll it. [`poll`](Self::poll) must have reported the release of the interface's previous device.
    pub fn attach(&mut self, device: PortPlan) -> Vec<usize> {
        let loads: Vec<usize> = self.workers.iter().map(|devices| devices.polled.len()).collect();
        let shares = split_device(&loads, device);
        let mut polling = Vec::new();
        for (worker, (devices, attachment)) in self.workers.iter_mut().zip(shares).enumerate() {
            if !attachment.receive.is_empty() {
                devices.polled.insert(attachment.interface);
                polling.push(worker);
            }
            devices.waiting.push_back(Command::Attach(attachment));
        }
        self.pending.push_back(None);
        polling
    }

    /// Detaches a device from all workers. [`poll`](Self::poll) reports when its queues have been dropped.
    pub fn detach(&mut self, interface: InterfaceId) {
        for devices in &mut self.workers {
            devices.polled.remove(&interface);
            devices.waiting.push_back(Command::Detach(interface));
        }
        self.pending.push_back(Some(interface));
    }

    /// Returns each worker's hand-over rings, and its queues of the devices attached so far. Call it once.
    pub fn initial_ports(&mut self) -> Vec<WorkerPorts> {
        self.pending.clear();
        let attachment = |command: Command| match command {
            Command::Attach(attachment) => Some(attachment),
            Command::Detach(_) => None,
        };
        let ports = |devices: &mut WorkerDevices| WorkerPorts {
            attachments: devices.waiting.drain(..).filter_map(attachment).collect(),
            hand_over: std::mem::take(&mut devices.hand_over),
        };
        self.workers.iter_mut().map(ports).collect()
    }

    /// Whether some worker has a change pending.
    pub fn is_busy(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Sends pending changes to the workers. Returns the devices that all workers have released since the last call.
    pub fn poll(&mut self, handles: &mut [WorkerHandle]) -> Vec<InterfaceId> {
        if !self.is_busy() {
            return Vec::new();
        }
        let completed =
            handles.iter_mut().map(WorkerHandle::changes_made).min().unwrap_or(self.completed);
        for (devices, handle) in self.workers.iter_mut().zip(handles) {
            while let Some(command) = devices.waiting.pop_front() {
                let refused = match command {
                    Command::Attach(attachment) => {
                        handle.attach(attachment).err().map(Command::Attach)
                    }
                    Command::Detach(id) => (!handle.detach(id)).then_some(Command::Detach(id)),
                };
                if let Some(command) = refused {
                    devices.waiting.push_front(command);
                    break;
                }
            }
        }
        let before = std::mem::replace(&mut self.completed, completed);
        (before..completed).filter_map(|_| self.pending.pop_front().flatten()).collect()
    }
}
