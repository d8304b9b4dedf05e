//! Assigns RX and TX queues to workers, with hand-over rings where TX queues are scarce.

use crate::frame::MbufFrame;
use bridge_model::types::InterfaceId;
use fwd::counters::TxMeta;
use rte_rs::{AcceptedOffloads, Queues, RxQueue, TxQueue};
use rtrb::{Consumer, Producer, RingBuffer};

/// Capacity of a hand-over ring: several times what one worker iteration produces for one device.
pub(crate) const HAND_OVER: usize = 512;

/// A started device with its queues.
#[derive(Debug)]
pub struct PortPlan {
    pub interface: InterfaceId,
    pub queues: Queues,
}

/// A worker's transmit path to one device.
#[derive(Debug)]
pub(crate) enum Transmit {
    /// The worker owns a TX queue.
    Own(TxQueue),
    /// The worker hands frames to a queue's owner.
    HandOver(Producer<HandedOver>),
}

/// A frame for the owner of a TX queue, with the metadata for counting it.
#[derive(Debug)]
pub(crate) struct HandedOver {
    pub(crate) frame: MbufFrame,
    pub(crate) tx_meta: TxMeta,
}

/// A ring of frames that another worker hands to this worker's TX queue.
#[derive(Debug)]
pub(crate) struct Inbound {
    pub(crate) interface: InterfaceId,
    pub(crate) ring: Consumer<HandedOver>,
}

/// One worker's queues and rings for one device.
#[derive(Debug)]
pub struct Attachment {
    pub(crate) interface: InterfaceId,
    pub(crate) receive: Vec<RxQueue>,
    pub(crate) transmit: Option<Transmit>,
    pub(crate) offloads: Option<AcceptedOffloads>,
    pub(crate) inbound: Vec<Inbound>,
}

impl Attachment {
    pub(crate) const fn empty(interface: InterfaceId) -> Self {
        Self { interface, receive: vec![], transmit: None, offloads: None, inbound: vec![] }
    }

    pub const fn interface(&self) -> InterfaceId {
        self.interface
    }
}

/// All queues and rings of one worker.
#[derive(Debug, Default)]
pub struct WorkerPorts {
    pub(crate) attachments: Vec<Attachment>,
}

impl WorkerPorts {
    /// Returns the attachment for each device, for giving to a running worker.
    pub fn into_attachments(self) -> Vec<Attachment> {
        self.attachments
    }
}

/// Distributes devices over `workers` workers. RX queues are assigned round-robin. Each worker gets a TX queue if the
/// device has enough, and otherwise a hand-over ring to a queue's owner.
pub fn distribute(workers: usize, devices: Vec<PortPlan>) -> Vec<WorkerPorts> {
    let workers = workers.max(1);
    let mut shares: Vec<WorkerPorts> = (0..workers).map(|_| WorkerPorts::default()).collect();
    let mut next = 0;
    for device in devices {
        for (worker, attachment) in split_device(workers, &mut next, device).into_iter().enumerate()
        {
            if let Some(ports) = shares.get_mut(worker) {
                ports.attachments.push(attachment);
            }
        }
    }
    shares
}

/// Splits a device into one attachment per worker. `next` is the worker that gets the next RX queue.
pub(crate) fn split_device(workers: usize, next: &mut usize, device: PortPlan) -> Vec<Attachment> {
    let interface = device.interface;
    let offloads = device.queues.transmit.first().and_then(TxQueue::accepted_offloads);
    let empty = |_| Attachment { offloads: offloads.clone(), ..Attachment::empty(interface) };
    let mut attachments: Vec<_> = (0..workers).map(empty).collect();
    let first = *next % workers;
    for queue in device.queues.receive {
        if let Some(attachment) = attachments.get_mut(*next % workers) {
            attachment.receive.push(queue);
        }
        *next += 1;
    }
    // Give the TX queues to the workers that poll the device, since they have its mbufs cached.
    let owners = device.queues.transmit.len().min(workers);
    for (offset, queue) in device.queues.transmit.into_iter().take(workers).enumerate() {
        if let Some(attachment) = attachments.get_mut((first + offset) % workers) {
            attachment.transmit = Some(Transmit::Own(queue));
        }
    }
    for offset in owners..workers {
        let Some(owner) = (offset - owners).checked_rem(owners) else { break };
        let (producer, ring) = RingBuffer::new(HAND_OVER);
        if let Some(attachment) = attachments.get_mut((first + offset) % workers) {
            attachment.transmit = Some(Transmit::HandOver(producer));
        }
        if let Some(attachment) = attachments.get_mut((first + owner) % workers) {
            attachment.inbound.push(Inbound { interface, ring });
        }
    }
    attachments
}
