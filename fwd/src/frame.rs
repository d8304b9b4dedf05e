//! The frame buffer and device traits that the pipeline runs on.
//!
//! Both are traits so that the pipeline runs on DPDK mbufs in the worker and on ordinary memory in
//! tests, benches and the trace tool. They are generic parameters, never `dyn`: the packet path has
//! no indirect call.

use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;

use crate::counters::TxMeta;

/// Maximum number of frames received, processed and sent at a time.
pub const BURST: usize = 64;

/// Minimum burst size that indicates a backlog in the RX queue. Some drivers return at most this many frames per call.
pub(crate) const LONG_BURST: usize = BURST / 2;

/// Up to [`BURST`] frames.
pub type FrameBurst<F> = ArrayVec<F, BURST>;

/// An owned Ethernet frame, without its frame check sequence.
pub trait Frame: Sized {
    /// The frame from the destination address on. If [`is_contiguous`](Self::is_contiguous) is
    /// false, only its first part.
    fn bytes(&self) -> &[u8];

    /// Like [`bytes`](Self::bytes), but writable.
    fn bytes_mut(&mut self) -> &mut [u8];

    /// Length of the frame in bytes.
    #[inline]
    fn pkt_len(&self) -> usize {
        self.bytes().len()
    }

    /// Whether the frame is in a single segment. Buffers are sized so that it always is; chained frames are dropped and
    /// counted.
    fn is_contiguous(&self) -> bool;

    /// Whether the frame is longer than one buffer, and therefore exceeds every MTU. Called only for chained frames.
    fn exceeds_buffer(&self) -> bool {
        false
    }

    /// Whether the device has verified the checksum of the outermost UDP or TCP header.
    #[inline]
    fn is_checksum_verified(&self) -> bool {
        false
    }

    /// Requests UDP checksum offload from a device that [supports it](Io::has_checksum_offload), given the Ethernet and
    /// IP header lengths. The checksum field must hold the pseudo header sum.
    #[inline]
    fn offload_checksum(&mut self, ethernet_len: usize, ip_len: usize) {
        let _ = (ethernet_len, ip_len);
    }

    /// Prepends `len` bytes (at most 96) of unspecified content. Returns false and changes nothing if there is no
    /// headroom.
    fn prepend(&mut self, len: usize) -> bool;

    /// Removes the first `len` bytes, at most the whole frame.
    fn trim_front(&mut self, len: usize);

    /// Shortens the frame to at most `len` bytes.
    fn truncate(&mut self, len: usize);

    /// Appends zeros until the frame has `len` bytes. Returns false and changes nothing if there is no tailroom.
    fn pad_to(&mut self, len: usize) -> bool;
}

/// The bytes of a frame that still has the tags that classified it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TaggedBytes<'f> {
    pub(crate) bytes: &'f [u8],
    /// The length of those tags, which follow the MAC addresses.
    pub(crate) pop: usize,
}

impl<'f> TaggedBytes<'f> {
    #[inline]
    pub(crate) fn of(frame: &'f impl Frame, pop: usize) -> Self {
        Self { bytes: frame.bytes(), pop }
    }
}

/// The pipeline stages that benchmarks time, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Parse and check headers, decapsulate, and count the frame as received.
    Classify,
    /// Hash both MAC keys and prefetch the first buckets.
    Hash,
    /// Look up the source and destination MACs.
    Lookup,
    /// Rewrite tags or encapsulate, make copies, and queue in a TX buffer.
    Rewrite,
    /// Transmit, and count the frame as sent.
    Send,
}

/// The devices of one worker, and the buffers behind them.
pub trait Io {
    /// The frame buffer type.
    type Frame: Frame;

    /// Prefetch distance for MAC table buckets, in frames; 0 disables prefetching. Only `./scripts/bench ablation` uses
    /// other values, to measure the gain.
    const PREFETCH_AHEAD: usize = 12;

    /// Called when a burst finishes a stage, so that a benchmark can read its clock.
    #[inline]
    fn stage_done(&mut self, _: Stage) {}

    /// Prefetches the frame at `index` of the queue's next burst. Called for each frame from a loop with enough work to
    /// overlap the transfer from another core's cache.
    #[inline]
    fn prefetch_next_burst(&self, index: usize) {
        let _ = index;
    }

    /// Returns the current time in ticks; `before` is the time last passed to the worker. Called before each
    /// transmission that needs a lease, because the previous device may have been slow, and a process can be
    /// descheduled in a driver call.
    fn now(&self, before: u64) -> u64;

    /// Returns a new frame with this content and with headroom; `None` if there is no free buffer that fits.
    fn allocate(&mut self, content: &[u8]) -> Option<Self::Frame>;

    /// Returns a deep copy; `None` if the frame is chained or there is no free buffer.
    #[inline]
    fn copy(&mut self, frame: &Self::Frame) -> Option<Self::Frame> {
        if frame.is_contiguous() { self.allocate(frame.bytes()) } else { None }
    }

    /// Like [`copy`](Self::copy), but also `None` if the TX buffers may hold this worker's whole share of the pool. The
    /// pipeline then sends them, and calls `copy`.
    #[inline]
    fn copy_within_share(&mut self, frame: &Self::Frame) -> Option<Self::Frame> {
        self.copy(frame)
    }

    /// Sends frames from the front of `frames` on `interface`, and leaves those that did not fit. Sends nothing if the
    /// interface has been detached.
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<Self::Frame>);

    /// Like [`transmit`](Self::transmit), for data frames, of which a device with several queues may send any. The
    /// entries of the sent frames then move to the front of `tx_metas`, which has one for each frame.
    #[inline]
    fn transmit_data(
        &mut self,
        interface: InterfaceId,
        frames: &mut FrameBurst<Self::Frame>,
        tx_metas: &mut [TxMeta],
    ) {
        let _ = tx_metas;
        self.transmit(interface, frames);
    }

    /// Like [`transmit`](Self::transmit), for control frames. Uses a separate TX queue if the device has one, so that
    /// data cannot block them.
    #[inline]
    fn transmit_priority(&mut self, interface: InterfaceId, frames: &mut FrameBurst<Self::Frame>) {
        self.transmit(interface, frames);
    }

    /// If another worker owns the TX queue of `interface`, hands it frames from the front of `frames` with their
    /// metadata, and returns how many fitted. That worker counts them as sent or dropped. Returns 0 if this worker owns
    /// the queue.
    #[inline]
    fn hand_over(
        &mut self,
        interface: InterfaceId,
        frames: &mut FrameBurst<Self::Frame>,
        tx_metas: &[TxMeta],
    ) -> usize {
        let _ = (interface, frames, tx_metas);
        0
    }

    /// Whether [`transmit`](Self::transmit) completes [offloaded](Frame::offload_checksum) checksums on `interface`.
    /// The result must not change while frames wait in TX buffers.
    #[inline]
    fn has_checksum_offload(&self, interface: InterfaceId) -> bool {
        let _ = interface;
        false
    }

    /// Whether the link is up. Called only for frames that [`transmit`](Self::transmit) did not send.
    fn link_up(&self, interface: InterfaceId) -> bool;

    /// Frees the buffers of dropped and consumed frames, leaving `frames` empty.
    fn release(&mut self, frames: &mut FrameBurst<Self::Frame>);
}
