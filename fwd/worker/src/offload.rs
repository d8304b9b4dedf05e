//! Bursts from a VM, which may use checksum offload, TSO and UFO.

use crate::frame::MbufFrame;
use crate::io::DpdkIo;
use bridge_model::catalog::reason::DropReason;
use bridge_model::types::InterfaceId;
use fwd::{FrameBurst, Pause, Worker};
use rte_rs::{Mbuf, Offload, OffloadError};

/// Like [`Worker::burst`]. A frame with a pending offload is forwarded as it is if possible, and is otherwise completed
/// in software.
#[inline(never)]
pub(crate) fn forward(
    worker: &mut Worker<MbufFrame>,
    io: &mut DpdkIo,
    interface: InterfaceId,
    frames: &mut FrameBurst<MbufFrame>,
    now: u64,
) -> Pause {
    if !frames.iter().any(|frame| Offload::is_pending(frame.as_ref())) {
        return worker.burst(io, interface, frames, now);
    }
    let mut burst = OffloadBurst { worker, io, interface, now, finished: FrameBurst::new() };
    for frame in frames.drain(..).map(Mbuf::from) {
        if !Offload::is_pending(&frame) {
            burst.push(frame);
        } else if let Err((frame, error)) = burst.forward_or_complete(frame) {
            burst.worker.drop_offloaded(burst.io, interface, frame.into(), reason(error), now);
        }
    }
    burst.forward_finished();
    // Flush now, so that TSO frames leave while they are cached and their mbufs serve the next VM.
    worker.flush(io, now);
    Pause::NONE
}

/// The state of one burst while its offloads are resolved.
struct OffloadBurst<'a> {
    worker: &'a mut Worker<MbufFrame>,
    io: &'a mut DpdkIo,
    interface: InterfaceId,
    now: u64,
    /// Frames without pending offloads, waiting to be forwarded.
    finished: FrameBurst<MbufFrame>,
}

impl OffloadBurst<'_> {
    fn forward_or_complete(&mut self, frame: Mbuf) -> Result<(), (Mbuf, OffloadError)> {
        let offload = match Offload::of(&frame) {
            Ok(offload) => offload,
            Err(error) => return Err((frame, error)),
        };
        // Forward the earlier frames first, to keep the order.
        self.forward_finished();
        let supports_offload = |io: &DpdkIo, exit| io.supports_offload(exit, &offload);
        let passed = self.worker.forward_offloaded(
            self.io,
            self.interface,
            frame.into(),
            offload.wire_len(),
            supports_offload,
            self.now,
        );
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
