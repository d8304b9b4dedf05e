//! What happens to a burst on its way in or out while there is a capture or a mirror.
//!
//! It is done at the two ends of the pipeline, where frames are as on the wire, so the stages between them
//! know nothing of it and are compiled once.

use bridge_model::types::InterfaceId;

use super::{Bin, Egress, Origin, Queue};
use crate::capture::Event;
use crate::frame::{Frame, Io};
use crate::image::MemberImage;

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
        self.taps.received(interface, frames, io.now(now));
        if !self.taps.mirror_arrivals(interface) {
            return;
        }
        for frame in frames {
            if let Some(to) = self.taps.mirror_of_received(interface, frame.bytes()) {
                self.mirror(io, frame, &to, interface, now);
            }
        }
    }

    /// Captures and mirrors what is about to leave by `interface`. It takes time, so the caller checks the lease
    /// afterwards.
    #[inline(never)]
    pub(super) fn tap_sent<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        now: u64,
    ) {
        // Frames that will not leave are not shown as sent.
        if !io.link_up(interface) {
            return;
        }
        if self.gate.is_closed(interface, || io.now(now)) {
            self.withhold(io, interface, now);
        }
        self.tap_queue(io, interface, |bin| &mut bin.ahead, now);
        self.tap_queue(io, interface, |bin| &mut bin.data, now);
    }

    fn tap_queue<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        interface: InterfaceId,
        which: impl Fn(&mut Bin<F>) -> &mut Queue<F>,
        now: u64,
    ) {
        let queue = self.bins.get_mut(interface.index()).map(&which);
        let Some(queue) = queue.filter(|queue| !queue.frames.is_empty()) else { return };
        let (frames, notes, ticks) = (queue.frames.take(), queue.notes, io.now(now));
        for (frame, note) in frames.iter().zip(notes) {
            let port = note.port();
            self.taps.ended(Event::Sent, frame, Origin { interface, port, now: ticks });
            // The control plane may still send by an interface that has just become the port's mirror.
            if let Some(to) = self.taps.mirror_of_sent(port)
                && to.interface() != interface
            {
                self.mirror(io, frame, &to, interface, now);
            }
        }
        if let Some(queue) = self.bins.get_mut(interface.index()).map(which) {
            queue.frames = frames;
        }
    }

    /// Queues a copy of a frame of `interface`. Whatever becomes of the copy counts for the mirror alone.
    fn mirror<I: Io<Frame = F>>(
        &mut self,
        io: &mut I,
        frame: &F,
        to: &MemberImage,
        interface: InterfaceId,
        now: u64,
    ) {
        if let Some(copy) = self.copy(io, frame, to, Origin { interface, port: to.port(), now }) {
            self.queue_for(io, copy, to, to.interface(), now);
        }
    }
}
