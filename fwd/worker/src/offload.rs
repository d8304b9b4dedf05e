//! Bursts from a VM that may leave checksums and TCP segmentation to its NIC.

use crate::frame::MbufFrame;
use crate::io::DpdkIo;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::{FrameBurst, Pause, Worker};
use rte_rs::{Mbuf, Offload, OffloadError};

/// As [`Worker::burst`]. A frame with work left in it passes as it is if it can, and is finished otherwise.
#[inline(never)]
pub(crate) fn forward(
    worker: &mut Worker<MbufFrame>,
    io: &mut DpdkIo,
    interface: InterfaceId,
    frames: &mut FrameBurst<MbufFrame>,
    now: u64,
) -> Pause {
    if !frames.iter().any(|frame| Offload::is_in(frame.as_ref())) {
        return worker.burst(io, interface, frames, now);
    }
    let mut arrival = Arrival { worker, io, interface, now, finished: FrameBurst::new() };
    for frame in frames.drain(..).map(Mbuf::from) {
        if !Offload::is_in(&frame) {
            arrival.push(frame);
        } else if let Err((frame, error)) = arrival.pass_or_finish(frame) {
            arrival.worker.drop_offloaded(arrival.io, interface, frame.into(), reason(error), now);
        }
    }
    arrival.forward_finished();
    // Super-frames leave while they are in the cache, and their buffers serve the next VM.
    worker.flush(io, now);
    Pause::NONE
}

/// One burst on its way into the pipeline.
struct Arrival<'a> {
    worker: &'a mut Worker<MbufFrame>,
    io: &'a mut DpdkIo,
    interface: InterfaceId,
    now: u64,
    /// Frames as a wire would carry them.
    finished: FrameBurst<MbufFrame>,
}

impl Arrival<'_> {
    fn pass_or_finish(&mut self, frame: Mbuf) -> Result<(), (Mbuf, OffloadError)> {
        let offload = match Offload::of(&frame) {
            Ok(offload) => offload,
            Err(error) => return Err((frame, error)),
        };
        // It must not overtake them.
        self.forward_finished();
        let takes = |io: &DpdkIo, exit| io.takes(exit, &offload);
        let frame = (frame.into(), offload.wire_len());
        let passed = self.worker.forward_offloaded(self.io, self.interface, frame, takes, self.now);
        passed.or_else(|frame| {
            let pool = self.io.pool().clone();
            offload.finish(frame.into(), &pool, |frame| self.push(frame))
        })
    }

    fn push(&mut self, frame: Mbuf) {
        if self.finished.is_full() {
            self.forward_finished();
        }
        self.finished.push(frame.into());
    }

    fn forward_finished(&mut self) {
        self.worker.burst(self.io, self.interface, &mut self.finished, self.now);
    }
}

const fn reason(error: OffloadError) -> DropReason {
    match error {
        OffloadError::Malformed(_) => DropReason::Malformed,
        OffloadError::TooLong => DropReason::RxTooLong,
        OffloadError::NoBuffer => DropReason::NoBuffer,
    }
}
