//! Frames from VMs with pending checksum or segmentation offloads: passes them to VMs that accept them, or finishes
//! them in software.

use super::port::Port;
use crate::mbuf::Mbuf;
use crate::mempool::Mempool;
use crate::offload::{self, Fragments, Malformed, PartialChecksum, Segments};
use crate::queue::BURST;
use arrayvec::ArrayVec;
use dpdk_sys::{
    SLUICE_TX_CHECKSUM, SLUICE_TX_IPV4, SLUICE_TX_TCP_SEG, SLUICE_TX_UDP, SLUICE_TX_UFO,
};
use std::sync::Arc;

/// Feature bits for the offloads that a guest driver can receive (virtio 1.2, section 5.1.3).
const GUEST_CSUM: u64 = 1 << 1;
const GUEST_TSO4: u64 = 1 << 7;
const GUEST_TSO6: u64 = 1 << 8;

/// Maximum number of segments per frame (64 KiB in segments of 64 bytes), which bounds the work that one frame can
/// cause.
const SEGMENTS_MAX: usize = 1024;

/// Returns the virtio features that a VM needs to receive the frame as it is.
#[inline]
pub(super) const fn features_for(frame: &Mbuf) -> u64 {
    match frame.head().ol_flags {
        flags if flags & SLUICE_TX_CHECKSUM == 0 => 0,
        flags if flags & SLUICE_TX_TCP_SEG == 0 => GUEST_CSUM,
        flags if flags & SLUICE_TX_IPV4 == 0 => GUEST_CSUM | GUEST_TSO6,
        _ => GUEST_CSUM | GUEST_TSO4,
    }
}

/// Handle through which any worker can check the offloads that a device's VM has negotiated.
#[derive(Clone, Debug)]
pub struct AcceptedOffloads(pub(super) Arc<Port>);

impl AcceptedOffloads {
    /// Whether the VM accepts a frame with this pending offload.
    #[inline]
    pub fn accepts(&self, offload: &Offload) -> bool {
        offload.features.is_some_and(|needed| self.0.has_features(needed))
    }
}

/// Errors from converting a frame with offloads, or the rest of it, into wire frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OffloadError {
    /// The VM sent a malformed frame.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The VM's MTU exceeds every MTU of this host.
    #[error("a segment is longer than a buffer")]
    TooLong,
    /// The pool is exhausted.
    #[error("there is no buffer for a segment")]
    NoBuffer,
}

/// The pending offloads of a frame from a VM: its checksum, and possibly TCP segmentation or UDP fragmentation.
#[derive(Clone, Copy, Debug)]
pub struct Offload {
    /// The virtio features that another VM needs to receive the frame as it is; `None` if no VM can.
    features: Option<u64>,
    work: Work,
    wire_len: usize,
    is_chained: bool,
}

#[derive(Clone, Copy, Debug)]
enum Work {
    Checksum(PartialChecksum),
    Segmentation(Segments),
    Fragmentation(Fragments),
}

/// The shape of the wire frames that are cut from a super-frame.
#[derive(Clone, Copy, Debug)]
struct Cut {
    /// Length of the headers that each repeats.
    head_len: usize,
    /// Number of bytes to insert after them.
    gap: usize,
    /// Length of each but the last.
    full_len: usize,
    count: usize,
}

impl Offload {
    /// Whether a frame [from a VM](crate::RxQueue::is_vhost) has a pending offload.
    #[inline]
    pub const fn is_pending(frame: &Mbuf) -> bool {
        frame.head().ol_flags & SLUICE_TX_CHECKSUM != 0
    }

    /// Parses and validates the [pending](Self::is_pending) offloads of a frame as it was received.
    pub fn of(frame: &Mbuf) -> Result<Self, OffloadError> {
        let (flags, lengths) = (frame.head().ol_flags, frame.head().tx_offload);
        // Bit-field layout of `tx_offload`: `tso_segsz:16 | l4_len:8 | l3_len:9 | l2_len:7`, as asserted in vhost.c.
        let start = (lengths & 0x7f) as usize + (lengths >> 7 & 0x1ff) as usize;
        let mss = (lengths >> 24 & 0xffff) as usize;
        let (features, len) = (Some(features_for(frame)), frame.frame_len() as usize);
        if flags & (SLUICE_TX_TCP_SEG | SLUICE_TX_UFO) == 0 {
            let is_udp = flags & SLUICE_TX_CHECKSUM == SLUICE_TX_UDP;
            let offset = if is_udp { offload::UDP_CHECKSUM } else { offload::TCP_CHECKSUM };
            let work = Work::Checksum(PartialChecksum { start, offset });
            return Ok(Self { features, work, wire_len: len, is_chained: false });
        }
        let (work, count, full_len) = if flags & SLUICE_TX_UFO == 0 {
            let segments = Segments::for_tcp(frame.bytes(), len, start, mss)?;
            (Work::Segmentation(segments), segments.count(), segments.head_len() + mss)
        } else {
            let fragments = Fragments::of(frame.bytes(), len, mss)?;
            (Work::Fragmentation(fragments), fragments.count(), fragments.full_len())
        };
        let wire_len = len.min(full_len);
        if count > SEGMENTS_MAX {
            return Err(Malformed.into());
        }
        if wire_len > frame.bytes().len() {
            return Err(OffloadError::TooLong);
        }
        // A frame with CWR set is always segmented in software, because `librte_vhost` cannot signal to a VM that CWR
        // applies only to the first segment.
        let features = features
            .filter(|_| flags & SLUICE_TX_UFO == 0 && !offload::has_cwr(frame.bytes(), start));
        Ok(Self { features, work, wire_len, is_chained: frame.segments() > 1 })
    }

    /// Length in bytes of the longest resulting wire frame. The first buffer holds at least this many.
    pub const fn wire_len(&self) -> usize {
        self.wire_len
    }

    /// Whether the frame spans more than one buffer.
    pub const fn is_chained(&self) -> bool {
        self.is_chained
    }

    /// Performs the offloads and passes the wire frames to `emit` in order. On failure, returns `frame` to represent
    /// the frames that were not emitted.
    pub fn finish(
        &self,
        mut frame: Mbuf,
        pool: &Mempool,
        mut emit: impl FnMut(Mbuf),
    ) -> Result<(), (Mbuf, OffloadError)> {
        match &self.work {
            Work::Checksum(partial) => {
                if let Err(error) = offload::complete_checksum(frame.bytes_mut(), *partial) {
                    return Err((frame, error.into()));
                }
                let head = frame.head_mut();
                (head.ol_flags, head.tx_offload) = (0, 0);
                emit(frame);
                Ok(())
            }
            Work::Segmentation(segments) => {
                let (head_len, count) = (segments.head_len(), segments.count());
                let cut = Cut { head_len, gap: 0, full_len: self.wire_len, count };
                let finish = |bytes: &mut [u8], number| segments.finish(bytes, number);
                cut.emit(&frame, pool, finish, emit).map_err(|error| (frame, error))
            }
            Work::Fragmentation(fragments) => {
                let (head_len, count) = (fragments.head_len(), fragments.count());
                let cut =
                    Cut { head_len, gap: fragments.gap(), full_len: fragments.full_len(), count };
                #[expect(clippy::cast_possible_truncation, reason = "the low bits change fastest")]
                let id = crate::clock::ticks() as u32;
                let finish = |bytes: &mut [u8], number| fragments.finish(bytes, number, id);
                cut.emit(&frame, pool, finish, emit).map_err(|error| (frame, error))
            }
        }
    }
}

impl Cut {
    /// Copies out the wire frames, lets `finish` fix each one's headers, and passes them to `emit`.
    fn emit(
        &self,
        frame: &Mbuf,
        pool: &Mempool,
        finish: impl Fn(&mut [u8], usize) -> Result<(), Malformed>,
        mut emit: impl FnMut(Mbuf),
    ) -> Result<(), OffloadError> {
        let mut parts = frame.parts();
        let first = parts.next().and_then(|first| first.split_at_checked(self.head_len));
        let (head, mut part) = first.ok_or(Malformed)?;
        let gap = u16::try_from(self.gap).map_err(|_| Malformed)?;
        let mut buffers = ArrayVec::<Mbuf, BURST>::new();
        for number in 0..self.count {
            if buffers.is_empty() && !pool.allocate_bulk(&mut buffers, self.count - number) {
                return Err(OffloadError::NoBuffer);
            }
            let mut segment = buffers.pop().ok_or(OffloadError::NoBuffer)?;
            let mut fits = segment.append(head) && (gap == 0 || segment.append_zeros(gap));
            while fits {
                if part.is_empty() {
                    part = parts.next().unwrap_or_default();
                }
                let missing = self.full_len.saturating_sub(segment.bytes().len());
                let (piece, rest) = part.split_at(missing.min(part.len()));
                if piece.is_empty() {
                    break;
                }
                (fits, part) = (segment.append(piece), rest);
            }
            if !fits {
                return Err(OffloadError::TooLong);
            }
            finish(segment.bytes_mut(), number)?;
            emit(segment);
        }
        Ok(())
    }
}
