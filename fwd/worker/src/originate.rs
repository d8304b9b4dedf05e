//! The ring that carries control plane frames to a worker.

use crate::frame::MbufFrame;
use crate::handle::Shared;
use arrayvec::ArrayVec;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, InterfaceId};
use fwd::ReplayTarget;
use fwd::counters::PortSlot;
use rte_rs::Mempool;
use rtrb::{Consumer, Producer, RingBuffer};
use std::sync::Arc;
use wire::tunnel::Mark;

/// Ring capacity: enough for a BFD packet and an ARP request to each of several hundred peers.
const RING: usize = 1024;
/// The most bridge ports of one frame in the ring, which bounds the work of an iteration.
const COPIES: usize = 16;

/// A frame to send.
#[derive(Debug)]
pub(crate) enum Originated {
    /// Send unchanged on an interface.
    Send {
        interface: InterfaceId,
        /// The port that the frame is counted for.
        port: PortSlot,
        /// The frame with all its tags.
        frame: MbufFrame,
    },
    /// Send to each bridge port. The pipeline adds that port's tags or tunnel headers.
    Inject { fid: Fid, bridge_ports: ArrayVec<BridgePortId, COPIES>, mark: Mark, frame: MbufFrame },
    /// Send to one bridge port, unless a lease of this host has ended.
    InjectAsForwarder { to: BridgePortRef, mark: Mark, frame: MbufFrame },
    /// Forward by destination MAC, as if received on a bridge port.
    Relay {
        /// The learning domain and ingress bridge port.
        source: BridgePortRef,
        /// The mark to send to other hosts.
        mark: Mark,
        frame: MbufFrame,
    },
    /// Send only before the tick `until`, at which a lease ends.
    Replay { to: ReplayTarget, until: u64, frame: MbufFrame },
}

/// The reason why a control plane frame was not queued. Retry later or ignore it, since protocols retransmit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OriginateError {
    /// The ring is full: the worker has not taken the earlier frames.
    #[error("{RING} frames are already waiting for the worker: is it running?")]
    Full,
    /// The mempool is empty, or the frame is longer than an mbuf.
    #[error("no buffer for a frame of {octets} bytes: make the pool larger")]
    NoBuffer {
        /// The frame's length.
        octets: usize,
    },
}

/// The control plane's handle for sending through one worker. Frames are copied into mbufs here, so that the worker
/// only forwards them.
#[derive(Debug)]
pub struct Originator {
    ring: Producer<Originated>,
    pool: Mempool,
    worker: Arc<Shared>,
}

pub(crate) fn channel(pool: Mempool, worker: Arc<Shared>) -> (Originator, Consumer<Originated>) {
    let (ring, consumer) = RingBuffer::new(RING);
    (Originator { ring, pool, worker }, consumer)
}

impl Originator {
    /// Returns the number of completed worker iterations. After two more, the worker has polled each queue and
    /// forwarded its frames. Queues of idle VMs follow at their slower pace.
    pub fn iterations(&self) -> u64 {
        self.worker.iterations()
    }

    /// Makes a parked worker run two iterations.
    pub fn unpark(&self) {
        self.worker.parker.unpark();
    }

    /// Whether the worker shares its core, and so can wake a thread that [listens](Self::listen).
    pub fn is_shared(&self) -> bool {
        self.worker.parker.is_enabled()
    }

    /// Makes a worker on a shared core unpark the calling thread once, when it has put a frame into its protocol ring.
    /// Check the ring after this call and before parking.
    pub fn listen(&self) {
        self.worker.listener.arm();
    }

    pub fn stop_listening(&self) {
        self.worker.listener.disarm();
    }

    /// Queues a frame for sending unchanged on an interface. It is counted for `port`.
    pub fn send(
        &mut self,
        interface: InterfaceId,
        port: PortSlot,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        self.push(frame, |frame| Originated::Send { interface, port, frame })
    }

    /// Queues a frame for one bridge port, tagged or encapsulated like any other. If the bridge port is gone, the frame
    /// is dropped and counted.
    pub fn inject(
        &mut self,
        fid: Fid,
        bridge_port: BridgePortId,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        self.inject_marked(fid, bridge_port, Mark::NONE, frame)
    }

    /// Like [`Self::inject`], with the mark to send if the bridge port is a tunnel to another host.
    pub fn inject_marked(
        &mut self,
        fid: Fid,
        bridge_port: BridgePortId,
        mark: Mark,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        self.inject_copies(fid, &[bridge_port], mark, frame)
    }

    /// Like [`Self::inject_marked`] for several bridge ports. The worker makes the copies.
    pub fn inject_copies(
        &mut self,
        fid: Fid,
        bridge_ports: &[BridgePortId],
        mark: Mark,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        bridge_ports.chunks(COPIES).try_for_each(|chunk| {
            let bridge_ports = chunk.iter().copied().collect();
            self.push(frame, |frame| Originated::Inject { fid, bridge_ports, mark, frame })
        })
    }

    /// Like [`Self::inject_marked`], under this host's leases: see [`fwd::Worker::inject_as_forwarder`].
    pub fn inject_as_forwarder(
        &mut self,
        to: BridgePortRef,
        mark: Mark,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        self.push(frame, |frame| Originated::InjectAsForwarder { to, mark, frame })
    }

    /// Returns the number of frames that the worker has yet to take.
    pub fn waiting(&self) -> usize {
        RING - self.ring.slots()
    }

    /// Queues a frame for forwarding as if it had arrived on a bridge port: see [`fwd::Worker::relay`].
    pub fn relay(
        &mut self,
        source: BridgePortRef,
        mark: Mark,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        self.push(frame, |frame| Originated::Relay { source, mark, frame })
    }

    /// Queues a frame that may leave only before the tick `until`: see [`fwd::Worker::replay`].
    pub fn replay(
        &mut self,
        to: ReplayTarget,
        until: u64,
        frame: &[u8],
    ) -> Result<(), OriginateError> {
        self.push(frame, |frame| Originated::Replay { to, until, frame })
    }

    fn push(
        &mut self,
        frame: &[u8],
        to: impl FnOnce(MbufFrame) -> Originated,
    ) -> Result<(), OriginateError> {
        if self.ring.is_full() {
            return Err(OriginateError::Full);
        }
        let mbuf =
            self.pool.frame(frame).ok_or(OriginateError::NoBuffer { octets: frame.len() })?;
        self.ring.push(to(MbufFrame::from(mbuf))).map_err(|_| OriginateError::Full)?;
        self.unpark();
        Ok(())
    }
}
