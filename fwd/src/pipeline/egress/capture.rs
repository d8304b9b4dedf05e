//! Captures and mirrors bursts on receive and transmit.
//!
//! This runs at the two ends of the pipeline, where frames are as on the wire, so the stages in between are unaware of
//! it and are compiled once.

use bridge_model::types::InterfaceId;

use super::{Egress, Origin, Queue, TxBuffer};
use crate::capture::Event;
use crate::frame::{Frame, Io};
use crate::image::BridgePortImage;

impl<F: Frame> Egress<F> {
    /// Captures and mirrors a burst that has arrived.
    #[inline(never)]
    pub(in crate::pipeline) fn tap_received<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        frames: &[F],
        now: u64,
    ) {
        self.taps.capture_received(interface, frames, io.now(now));
        if !self.taps.mirrors_ingress(interface) {
            return;
        }
        for frame in frames {
            if let Some(to) = self.taps.mirror_of_received(interface, frame.bytes()) {
                self.mirror(io, frame, &to, interface, now);
            }
        }
    }

    /// Captures and mirrors the frames queued for `interface`. This takes time, so the caller checks the lease
    /// afterwards.
    #[inline(never)]
    pub(super) fn tap_sent<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        now: u64,
    ) {
        // Frames that will be dropped are not shown as sent.
        if !io.link_up(interface) {
            return;
        }
        if self.deadline.is_expired(interface, || io.now(now)) {
            self.drop_expired(io, interface, now);
        }
        self.tap_queue(io, interface, |tx_buffer| &mut tx_buffer.priority, now);
        self.tap_queue(io, interface, |tx_buffer| &mut tx_buffer.data, now);
    }

    fn tap_queue<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        select: impl Fn(&mut TxBuffer<F>) -> &mut Queue<F>,
        now: u64,
    ) {
        let queue = self.tx_buffers.get_mut(interface.index()).map(&select);
        let Some(queue) = queue.filter(|queue| !queue.frames.is_empty()) else { return };
        let (frames, tx_metas, ticks) = (queue.frames.take(), queue.tx_metas, io.now(now));
        for (frame, tx_meta) in frames.iter().zip(tx_metas) {
            let port = tx_meta.port();
            self.taps.capture(Event::Sent, frame, Origin { interface, port, now: ticks });
            // Never mirror to the egress interface itself. The control plane may still send on an interface that has
            // just become the port's mirror.
            if let Some(to) = self.taps.mirror_of_sent(port)
                && to.interface() != interface
            {
                self.mirror(io, frame, &to, interface, now);
            }
        }
        if let Some(queue) = self.tx_buffers.get_mut(interface.index()).map(select) {
            queue.frames = frames;
        }
    }

    /// Queues a mirror copy of a frame of `interface`. The copy is counted only for the mirror.
    fn mirror<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        to: &BridgePortImage,
        interface: InterfaceId,
        now: u64,
    ) {
        if let Some(copy) = self.copy(io, frame, to, Origin { interface, port: to.port(), now }) {
            self.queue_for(io, copy, to, to.interface(), now);
        }
    }
}
