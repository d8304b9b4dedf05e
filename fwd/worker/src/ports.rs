//! Assigns a device's RX and TX queues to workers.

use crate::hand_over::{HandOver, Route};
use bridge_model::types::InterfaceId;
use rte_rs::{AcceptedOffloads, Queues, RxQueue, TxQueue};

/// A started device with its queues.
#[derive(Debug)]
pub struct PortPlan {
    pub interface: InterfaceId,
    pub queues: Queues,
    /// The workers that may poll the device, such as those on a NIC's NUMA node. If empty, all may.
    pub pollers: Vec<usize>,
}

/// A worker's transmit path to one device.
#[derive(Debug)]
pub(crate) enum Transmit {
    /// The worker owns a TX queue.
    Own(TxQueue),
    /// The worker hands frames to a queue's owner.
    HandOver(Route),
}

/// One worker's queues of one device.
#[derive(Debug)]
pub struct Attachment {
    pub(crate) interface: InterfaceId,
    pub(crate) receive: Vec<RxQueue>,
    pub(crate) transmit: Option<Transmit>,
    pub(crate) offloads: Option<AcceptedOffloads>,
}

impl Attachment {
    pub(crate) const fn empty(interface: InterfaceId) -> Self {
        Self { interface, receive: vec![], transmit: None, offloads: None }
    }

    pub const fn interface(&self) -> InterfaceId {
        self.interface
    }
}

/// All queues and rings of one worker.
#[derive(Debug, Default)]
pub struct WorkerPorts {
    pub(crate) attachments: Vec<Attachment>,
    pub(crate) hand_over: HandOver,
}

/// Splits a device into one attachment per worker. `loads` has the number of devices that each worker polls.
///
/// RX queues go round-robin to the pollers, the least loaded first. TX queues go first to the pollers, which have the
/// device's mbufs cached, and then to the other workers. A worker that gets none hands its frames to a queue's owner.
pub(crate) fn split_device(loads: &[usize], device: PortPlan) -> Vec<Attachment> {
    let PortPlan { interface, queues, pollers } = device;
    let offloads = queues.transmit.first().and_then(TxQueue::accepted_offloads);
    let is_vm = queues.transmit.first().is_some_and(TxQueue::is_vhost);
    let empty = |_| Attachment { offloads: offloads.clone(), ..Attachment::empty(interface) };
    let mut attachments: Vec<_> = loads.iter().map(empty).collect();
    let mut order: Vec<usize> = (0..loads.len()).collect();
    order.sort_by_key(|worker| (!pollers.contains(worker), loads[*worker]));
    let polling = if pollers.is_empty() { order.len() } else { pollers.len() };
    for (queue, worker) in queues.receive.into_iter().zip(order.iter().take(polling).cycle()) {
        attachments[*worker].receive.push(queue);
    }
    let (owners, others) = order.split_at(queues.transmit.len().min(order.len()));
    for (queue, owner) in queues.transmit.into_iter().zip(owners) {
        attachments[*owner].transmit = Some(Transmit::Own(queue));
    }
    for (worker, &owner) in others.iter().zip(owners.iter().cycle()) {
        attachments[*worker].transmit = Some(Transmit::HandOver(Route { owner, is_vm }));
    }
    attachments
}
