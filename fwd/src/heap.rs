//! Heap-allocated frames and mock devices that record sent frames, for tests, benches and the trace tool.

use std::collections::BTreeMap;

use arrayvec::ArrayVec;
use bridge_model::types::InterfaceId;

use crate::frame::{Frame, FrameBurst, Io};

/// Headroom in bytes, as a driver leaves it.
pub const HEADROOM: usize = 128;
const TAILROOM: usize = 64;
/// The buffer size that a chained frame pretends to have.
const DATA_ROOM: usize = 2048;

/// A frame on the heap with head and tail room.
#[derive(Clone, Debug)]
pub struct HeapFrame {
    buffer: Box<[u8]>,
    start: u32,
    end: u32,
    contiguous: bool,
    /// Offset of the UDP header whose checksum is offloaded.
    offload_start: Option<u32>,
}

impl HeapFrame {
    /// A frame with this content.
    pub fn new(content: &[u8]) -> Self {
        let mut buffer = vec![0; HEADROOM + content.len() + TAILROOM].into_boxed_slice();
        let end = HEADROOM + content.len();
        buffer[HEADROOM..end].copy_from_slice(content);
        Self {
            buffer,
            start: narrow(HEADROOM),
            end: narrow(end),
            contiguous: true,
            offload_start: None,
        }
    }

    /// A frame that claims to be chained over several buffers.
    pub fn chained(content: &[u8]) -> Self {
        Self { contiguous: false, ..Self::new(content) }
    }

    /// Resets the frame to `content`, at the original offset in the same buffer. The buffer must be large enough.
    #[inline]
    pub fn refill(&mut self, content: &[u8]) {
        self.start = narrow(HEADROOM);
        self.end = narrow(HEADROOM + content.len());
        if let Some(room) = self.buffer.get_mut(HEADROOM..HEADROOM + content.len()) {
            room.copy_from_slice(content);
        }
    }

    /// Sets the frame's bounds without touching its bytes, as a driver does after receiving into the buffer.
    #[inline]
    pub fn reset(&mut self, len: usize) {
        self.start = narrow(HEADROOM);
        self.end = narrow((HEADROOM + len).min(self.buffer.len()));
    }

    /// Computes an offloaded checksum, as a NIC does.
    fn finish_checksum(&mut self) -> Option<()> {
        let start = self.offload_start.take()? as usize;
        let datagram = self.bytes_mut().get_mut(start..)?;
        let checksum = match wire::checksum::internet(datagram) {
            0 => 0xffff,
            checksum => checksum,
        };
        datagram.get_mut(6..8)?.copy_from_slice(&checksum.to_be_bytes());
        Some(())
    }
}

#[inline]
fn narrow(len: usize) -> u32 {
    u32::try_from(len).unwrap_or(u32::MAX)
}

impl Frame for HeapFrame {
    #[inline]
    fn bytes(&self) -> &[u8] {
        self.buffer.get(self.start as usize..self.end as usize).unwrap_or_default()
    }

    #[inline]
    fn bytes_mut(&mut self) -> &mut [u8] {
        self.buffer.get_mut(self.start as usize..self.end as usize).unwrap_or_default()
    }

    #[inline]
    fn pkt_len(&self) -> usize {
        (self.end - self.start) as usize
    }

    #[inline]
    fn is_contiguous(&self) -> bool {
        self.contiguous
    }

    fn exceeds_buffer(&self) -> bool {
        self.pkt_len() > DATA_ROOM
    }

    fn offload_checksum(&mut self, ethernet_len: usize, ip_len: usize) {
        self.offload_start = Some(narrow(ethernet_len + ip_len));
    }

    #[inline]
    fn prepend(&mut self, len: usize) -> bool {
        match self.start.checked_sub(narrow(len)) {
            Some(start) => {
                self.start = start;
                true
            }
            None => false,
        }
    }

    #[inline]
    fn trim_front(&mut self, len: usize) {
        self.start = self.end.min(self.start + narrow(len));
    }

    #[inline]
    fn truncate(&mut self, len: usize) {
        self.end = self.end.min(self.start + narrow(len));
    }

    fn pad_to(&mut self, len: usize) -> bool {
        let end = self.start as usize + len;
        if end > self.buffer.len() {
            // Grow the buffer, to mimic a driver's buffer, which has room for a reassembled packet.
            let mut buffer = std::mem::take(&mut self.buffer).into_vec();
            buffer.resize(end, 0);
            self.buffer = buffer.into();
        }
        match self.buffer.get_mut(self.end as usize..end) {
            Some(pad) => {
                pad.fill(0);
                self.end = narrow(end);
                true
            }
            None => self.pkt_len() >= len,
        }
    }
}

/// A device set that keeps every frame it sends.
#[derive(Debug, Default)]
pub struct HeapIo {
    /// Sent frames by interface, in order.
    pub sent: BTreeMap<InterfaceId, Vec<Vec<u8>>>,
    /// Free TX ring slots by interface. An absent interface is unlimited.
    pub tx_room: BTreeMap<InterfaceId, usize>,
    /// Interfaces with a second ring for control frames, which is never full.
    pub priority_queues: Vec<InterfaceId>,
    /// Interfaces with UDP checksum offload.
    pub offloading: Vec<InterfaceId>,
    /// Number of offloaded checksums computed.
    pub offloaded: usize,
    /// Interfaces without carrier: they send nothing.
    pub down: Vec<InterfaceId>,
    /// Number of copies that can still be made; `None` is unlimited.
    pub copies_left: Option<usize>,
    /// Maximum number of copies in use, where each sent frame frees a buffer; `None` is unlimited.
    pub pool: Option<u64>,
    /// Number of buffers freed.
    pub released: u64,
    /// Number of copies made.
    pub copied: u64,
    /// Simulated transmit time per frame in [`sent`](Self::sent), in ticks.
    pub ticks_per_frame: u64,
}

impl HeapIo {
    /// Returns the frames sent since the last call, by interface and in order.
    pub fn take(&mut self) -> Vec<(InterfaceId, Vec<u8>)> {
        let sent = std::mem::take(&mut self.sent);
        sent.into_iter()
            .flat_map(|(interface, frames)| frames.into_iter().map(move |f| (interface, f)))
            .collect()
    }

    /// Returns the number of frames in [`sent`](Self::sent).
    pub fn sent_frames(&self) -> u64 {
        self.sent.values().map(|frames| frames.len() as u64).sum()
    }
}

impl Io for HeapIo {
    type Frame = HeapFrame;

    fn now(&self, before: u64) -> u64 {
        before + self.ticks_per_frame * self.sent_frames()
    }

    fn allocate(&mut self, content: &[u8]) -> Option<HeapFrame> {
        if self.pool.is_some_and(|pool| self.copied >= pool + self.sent_frames()) {
            return None;
        }
        if let Some(left) = &mut self.copies_left {
            *left = left.checked_sub(1)?;
        }
        self.copied += 1;
        Some(HeapFrame::new(content))
    }

    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<HeapFrame>) {
        if self.down.contains(&interface) {
            return;
        }
        let fits = match self.tx_room.get_mut(&interface) {
            Some(room) => {
                let fits = frames.len().min(*room);
                *room -= fits;
                fits
            }
            None => frames.len(),
        };
        if self.has_checksum_offload(interface) {
            self.offloaded += frames.iter_mut().filter_map(HeapFrame::finish_checksum).count();
        }
        let list = self.sent.entry(interface).or_default();
        list.extend(frames.drain(..fits).map(|frame| frame.bytes().to_vec()));
    }

    fn transmit_priority(&mut self, interface: InterfaceId, frames: &mut FrameBurst<HeapFrame>) {
        if !self.priority_queues.contains(&interface) {
            return self.transmit(interface, frames);
        }
        let list = self.sent.entry(interface).or_default();
        list.extend(frames.drain(..).map(|frame| frame.bytes().to_vec()));
    }

    fn has_checksum_offload(&self, interface: InterfaceId) -> bool {
        self.offloading.contains(&interface)
    }

    fn link_up(&self, interface: InterfaceId) -> bool {
        !self.down.contains(&interface)
    }

    fn release(&mut self, frames: &mut FrameBurst<HeapFrame>) {
        self.released += frames.len() as u64;
        frames.clear();
    }
}

/// Builds a burst from at most [`BURST`](crate::frame::BURST) frame contents.
pub fn burst<'a>(contents: impl IntoIterator<Item = &'a [u8]>) -> FrameBurst<HeapFrame> {
    contents.into_iter().take(crate::frame::BURST).map(HeapFrame::new).collect::<ArrayVec<_, _>>()
}
