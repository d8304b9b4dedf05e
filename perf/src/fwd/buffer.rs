//! Packet buffers laid out like a driver's: a one-pointer handle, a metadata cache line, headroom and data.

use fwd::frame::{BURST, Frame, FrameBurst, Io};

use bridge_model::types::InterfaceId;

const HEADROOM: u8 = 128;
const DATA_BYTES: usize = 2048 - 64;
const MAX_BYTES: usize = DATA_BYTES - u8::MAX as usize;

#[derive(Debug)]
#[repr(C, align(64))]
struct Buffer {
    /// Offset of the frame. A `u8` always lies within the data, so no bounds check is needed, as in a driver.
    start: u8,
    segments: u8,
    len: u16,
    // The data begins on the next cache line.
    data: Line,
}

#[derive(Debug)]
#[repr(C, align(64))]
struct Line([u8; DATA_BYTES]);

/// A frame in a buffer of 2 KiB; the handle is one pointer.
#[derive(Debug)]
pub(super) struct PoolFrame(Box<Buffer>);

impl PoolFrame {
    pub(super) fn new() -> Self {
        let data = Line([0; DATA_BYTES]);
        Self(Box::new(Buffer { start: HEADROOM, len: 0, segments: 1, data }))
    }

    /// Simulates receiving a frame of `len` bytes that begins with `head`.
    #[inline]
    pub(super) fn receive<const N: usize>(&mut self, head: [u8; N], len: u16) {
        self.0.start = HEADROOM;
        self.0.len = len;
        if let Some(target) =
            self.0.data.0.get_mut(usize::from(HEADROOM)..).and_then(|data| data.first_chunk_mut())
        {
            *target = head;
        }
    }

    /// Simulates receiving the whole frame `content`, which must fit the buffer.
    #[inline]
    pub(super) fn fill(&mut self, content: &[u8]) {
        self.0.start = HEADROOM;
        self.0.len = 0;
        let room = self.0.data.0.get_mut(usize::from(HEADROOM)..);
        let target = room.and_then(|room| room.get_mut(..content.len()));
        if let (Some(target), Ok(len)) = (target, u16::try_from(content.len())) {
            target.copy_from_slice(content);
            self.0.len = len;
        }
    }

    #[inline]
    fn range(&self) -> std::ops::Range<usize> {
        let start = usize::from(self.0.start);
        start..start + usize::from(self.0.len)
    }
}

impl Frame for PoolFrame {
    #[inline]
    fn bytes(&self) -> &[u8] {
        // Clamp to the space after the largest possible offset, so that slicing needs no branch.
        let len = usize::from(self.0.len).min(MAX_BYTES);
        &self.0.data.0[usize::from(self.0.start)..][..len]
    }

    #[inline]
    fn bytes_mut(&mut self) -> &mut [u8] {
        let len = usize::from(self.0.len).min(MAX_BYTES);
        &mut self.0.data.0[usize::from(self.0.start)..][..len]
    }

    #[inline]
    fn pkt_len(&self) -> usize {
        usize::from(self.0.len)
    }

    #[inline]
    fn is_contiguous(&self) -> bool {
        self.0.segments == 1
    }

    #[inline]
    fn prepend(&mut self, len: usize) -> bool {
        let Some(start) = u8::try_from(len).ok().and_then(|o| self.0.start.checked_sub(o)) else {
            return false;
        };
        self.0.len += u16::from(self.0.start - start);
        self.0.start = start;
        true
    }

    #[inline]
    fn trim_front(&mut self, len: usize) {
        let len = u8::try_from(len).unwrap_or(0);
        self.0.start = self.0.start.wrapping_add(len);
        self.0.len = self.0.len.wrapping_sub(len.into());
    }

    #[inline]
    fn truncate(&mut self, len: usize) {
        self.0.len = u16::try_from(len).map_or(self.0.len, |len| len.min(self.0.len));
    }

    fn pad_to(&mut self, len: usize) -> bool {
        let end = self.range().end;
        let wanted = usize::from(self.0.start) + len;
        match self.0.data.0.get_mut(end..wanted) {
            Some(pad) => {
                pad.fill(0);
                self.0.len = u16::try_from(len).unwrap_or(u16::MAX);
                true
            }
            None => false,
        }
    }
}

/// An `Io` that counts transmitted frames and returns their buffers to the source's pool.
#[derive(Debug, Default)]
pub(super) struct Sink {
    /// The pool of returned buffers, in bursts, oldest first. The entries from index `filled` on are empty.
    pub(super) pool: Vec<FrameBurst<PoolFrame>>,
    pub(super) filled: usize,
    pub(super) sent: [u64; 3],
    pub(super) released: u64,
    /// Number of copies requested for flooding; must be zero when all MACs are known.
    pub(super) copies: u64,
}

impl Io for Sink {
    type Frame = PoolFrame;

    fn now(&self, before: u64) -> u64 {
        before
    }

    fn allocate(&mut self, _: &[u8]) -> Option<PoolFrame> {
        self.copies += 1;
        None
    }

    #[inline]
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<PoolFrame>) {
        if let Some(sent) = self.sent.get_mut(interface.index()) {
            *sent += frames.len() as u64;
        }
        self.take_back(frames);
    }

    fn link_up(&self, _: InterfaceId) -> bool {
        true
    }

    fn release(&mut self, frames: &mut FrameBurst<PoolFrame>) {
        self.released += frames.len() as u64;
        self.take_back(frames);
    }
}

impl Sink {
    /// Creates a sink with buffers for `bursts` bursts.
    pub(super) fn new(bursts: usize) -> Self {
        let burst = |_| (0..BURST).map(|_| PoolFrame::new()).collect();
        Self { pool: (0..bursts).map(burst).collect(), filled: bursts, ..Self::default() }
    }

    /// Resets the counters.
    pub(super) fn reset_counters(&mut self) {
        (self.sent, self.released, self.copies) = ([0; 3], 0, 0);
    }

    /// Moves the returned buffers into the empty `bursts`, which they fill exactly.
    #[inline]
    pub(super) fn refill(&mut self, bursts: &mut [FrameBurst<PoolFrame>]) {
        if std::mem::take(&mut self.filled) == bursts.len() {
            bursts.swap_with_slice(&mut self.pool[..bursts.len()]);
            return;
        }
        let mut frames = self.pool.iter_mut().flat_map(|part| part.drain(..));
        for burst in bursts {
            burst.extend(frames.by_ref().take(BURST));
        }
    }

    #[inline]
    pub(super) fn take_back(&mut self, frames: &mut FrameBurst<PoolFrame>) {
        if let Some(slot) = self.pool.get_mut(self.filled) {
            *slot = frames.take();
            self.filled += 1;
        }
    }
}
