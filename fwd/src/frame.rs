//! What the pipeline needs from a frame buffer and from the devices.
//!
//! Both are traits so that the pipeline runs on DPDK mbufs in the worker and on ordinary memory in
//! tests, benches and the trace tool. They are generic parameters, never `dyn`: the packet path has
//! no indirect call.

use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;

use crate::counters::Note;

/// Frames that are received, processed and sent at a time.
pub const BURST: usize = 64;

/// Up to [`BURST`] frames.
pub type FrameBurst<F> = ArrayVec<F, BURST>;

/// An owned Ethernet frame, without its frame check sequence.
pub trait Frame: Sized {
    /// The frame from the destination address on. If [`is_contiguous`](Self::is_contiguous) is
    /// false, only its first part.
    fn bytes(&self) -> &[u8];

    /// The same, writable.
    fn bytes_mut(&mut self) -> &mut [u8];

    /// Length of the frame in octets.
    #[inline]
    fn octets(&self) -> usize {
        self.bytes().len()
    }

    /// The frame lies in one piece of memory. Buffers are sized so that it always does; a driver
    /// that chains buffers all the same gets its frames dropped and counted.
    fn is_contiguous(&self) -> bool;

    /// The frame is longer than one buffer, and so than any MTU. Asked only of one that is not
    /// contiguous.
    fn exceeds_buffer(&self) -> bool {
        false
    }

    /// The device has found the checksum of the outermost UDP or TCP header to be right.
    #[inline]
    fn is_checksum_verified(&self) -> bool {
        false
    }

    /// Leaves the UDP checksum behind an Ethernet and an IP header of these lengths to a device that
    /// [computes it](Io::computes_checksums). Its field holds the sum of the pseudo header.
    #[inline]
    fn leave_checksum(&mut self, ethernet_len: usize, ip_len: usize) {
        let _ = (ethernet_len, ip_len);
    }

    /// Makes room for `octets` (at most 96) in front; their content is unspecified. False, and nothing
    /// changed, if there is no headroom.
    fn prepend(&mut self, octets: usize) -> bool;

    /// Removes the first `octets` (never more than the frame has).
    fn trim_front(&mut self, octets: usize);

    /// Cuts off what is behind the first `octets` (never more than the frame has).
    fn truncate(&mut self, octets: usize);

    /// Appends zeros until the frame has `octets`. False, and nothing changed, if there is no room.
    fn pad_to(&mut self, octets: usize) -> bool;
}

/// What the time of a frame is spent on, in the order of its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    /// Its headers are read and checked, those of a tunnel taken off; it is counted as received.
    Classify,
    /// Both keys are made, and the first buckets asked for.
    Hash,
    /// Source and destination are looked up.
    Lookup,
    /// Tags change or a tunnel's headers go on, copies are made; it is put into a transmit bin.
    Rewrite,
    /// The device gets it; it is counted as sent.
    Send,
}

/// The devices of one worker, and the buffers behind them.
pub trait Io {
    /// The buffers.
    type Frame: Frame;

    /// How many frames ahead of the lookup buckets of the MAC table are asked for; 0 is not at all. Only
    /// `./scripts/bench ablation` has other values, to show what this one is worth.
    const PREFETCH_AHEAD: usize = 12;

    /// A burst has passed a stage: where a benchmark reads its clock.
    #[inline]
    fn passed(&mut self, _: Stage) {}

    /// The time in ticks, which was `before` when the worker was last told. Asked before each transmission that needs
    /// a lease: the device before may have taken long, and the system stops a process where it calls a driver.
    fn now(&self, before: u64) -> u64;

    /// A deep copy with headroom of its own; `None` if there is no free buffer.
    fn copy(&mut self, frame: &Self::Frame) -> Option<Self::Frame>;

    /// Sends from the front of `frames` by `interface` and leaves what did not fit. The interface
    /// is one that the image names; if it has vanished, nothing is sent.
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<Self::Frame>);

    /// As [`transmit`](Self::transmit), for frames that go ahead of data: by a queue that data
    /// does not fill, where the device has one.
    #[inline]
    fn transmit_ahead(&mut self, interface: InterfaceId, frames: &mut FrameBurst<Self::Frame>) {
        self.transmit(interface, frames);
    }

    /// Where another worker sends by `interface`: gives it frames from the front of `frames`, each
    /// with its note, leaves what did not fit, and says how many went. That worker counts their end.
    /// Nothing where this worker sends itself.
    #[inline]
    fn hand_over(
        &mut self,
        interface: InterfaceId,
        frames: &mut FrameBurst<Self::Frame>,
        notes: &[Note],
    ) -> usize {
        let _ = (interface, frames, notes);
        0
    }

    /// Whether [`transmit`](Self::transmit) finishes a checksum that is [left](Frame::leave_checksum) to
    /// `interface`. The answer must not change while frames wait in transmit bins.
    #[inline]
    fn computes_checksums(&self, interface: InterfaceId) -> bool {
        let _ = interface;
        false
    }

    /// The interface can send. Asked only for frames that [`transmit`](Self::transmit) left.
    fn link_up(&self, interface: InterfaceId) -> bool;

    /// Gives the buffers of dropped and consumed frames back; `frames` is empty afterwards.
    fn release(&mut self, frames: &mut FrameBurst<Self::Frame>);
}
