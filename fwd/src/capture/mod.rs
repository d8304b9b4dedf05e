//! Packet capture: frame selection, and the rings from one worker to the capture's reader.
//!
//! A worker copies the frames that match into rings that were allocated beforehand. It never waits for the
//! reader: a frame that does not fit is counted as missed.

mod selection;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::catalog::reason::DropReason;
use rtrb::{Consumer, Producer, RingBuffer};

pub use selection::{FidRange, Selection};

use crate::counters::{CounterLayout, PortSlot};

/// Maximum number of concurrent captures per worker.
pub const CAPTURES: usize = 4;

/// Bytes of frame data that the ring reserves per record.
const BYTES_PER_RECORD: usize = 128;

/// The pipeline event at which a frame was captured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// Received from a device.
    Received,
    /// Offered to a device for transmission.
    Sent,
    /// Dropped for this reason.
    Dropped(DropReason),
}

/// Metadata of a captured frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    pub event: Event,
    /// The port whose counters include the frame.
    pub port: PortSlot,
    /// The worker's time stamp, in ticks.
    pub ticks: u64,
    /// The frame's length in bytes.
    pub len: u32,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    record: Record,
    /// Bytes of the frame that are stored in the byte ring.
    captured_len: usize,
}

/// Counts frames that did not fit in the rings. Only the worker writes.
#[derive(Debug)]
struct Missed {
    total: AtomicU64,
    by_port: Box<[AtomicU64]>,
}

/// Identifies a capture.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaptureId(pub u64);

/// A worker's end of one capture.
#[derive(Debug)]
pub struct CaptureWriter {
    pub(crate) id: CaptureId,
    pub(crate) selection: Arc<Selection>,
    entries: Producer<Entry>,
    bytes: Producer<u8>,
    missed: Arc<Missed>,
    /// Frames left until the capture's count is reached. Later frames are not counted as missed.
    remaining: u64,
    last_ticks: u64,
}

/// The reading end of one worker's capture.
#[derive(Debug)]
pub struct Reader {
    entries: Consumer<Entry>,
    bytes: Consumer<u8>,
    missed: Arc<Missed>,
}

/// Creates both ends of a capture for one worker, with room for `ring_len` bytes of frames.
pub fn channel(
    id: CaptureId,
    selection: Arc<Selection>,
    ring_len: usize,
    layout: CounterLayout,
) -> (Box<CaptureWriter>, Reader) {
    let (entries, entries_read) = resident_ring(ring_len / BYTES_PER_RECORD, Entry::BLANK);
    let (bytes, bytes_read) = resident_ring(ring_len, u8::MAX);
    let by_port = (0..layout.ports).map(|_| AtomicU64::new(0)).collect();
    let missed = Arc::new(Missed { total: AtomicU64::new(0), by_port });
    let reader = Reader { entries: entries_read, bytes: bytes_read, missed: Arc::clone(&missed) };
    let remaining = selection.count;
    (
        Box::new(CaptureWriter { id, selection, entries, bytes, missed, remaining, last_ticks: 0 }),
        reader,
    )
}

impl Entry {
    const BLANK: Self = Self {
        record: Record { event: Event::Sent, port: PortSlot::UNATTRIBUTED, ticks: 0, len: 0 },
        captured_len: 0,
    };
}

/// Returns an empty ring with all pages pre-faulted, so that the worker takes no page fault.
fn resident_ring<T: Copy>(len: usize, filler: T) -> (Producer<T>, Consumer<T>) {
    let (mut producer, mut consumer) = RingBuffer::new(len);
    let fillers = [filler; 256];
    while !producer.is_full() {
        let _ = producer.push_partial_slice(&fillers);
    }
    if let Ok(all) = consumer.read_chunk(len) {
        all.commit_all();
    }
    (producer, consumer)
}

impl CaptureWriter {
    /// Copies a frame that matches, or counts it as missed.
    pub(crate) fn push(&mut self, mut record: Record, frame: &[u8]) {
        if self.remaining == 0 {
            return;
        }
        // A drop is stamped with the start of the iteration, which precedes the frame's arrival.
        self.last_ticks = self.last_ticks.max(record.ticks);
        record.ticks = self.last_ticks;
        let kept = frame.get(..self.selection.snap_len).unwrap_or(frame);
        // Push the bytes first: the reader takes them as soon as it sees the entry.
        if self.entries.is_full() || self.bytes.push_entire_slice(kept).is_err() {
            return self.missed.add(record.port);
        }
        let _ = self.entries.push(Entry { record, captured_len: kept.len() });
        self.remaining -= 1;
    }
}

impl Missed {
    fn add(&self, port: PortSlot) {
        for counter in self.by_port.get(port.index()).into_iter().chain([&self.total]) {
            counter.store(counter.load(Ordering::Relaxed) + 1, Ordering::Release);
        }
    }
}

impl Reader {
    /// Returns the time stamp of the next captured frame, or `None` if the ring is empty.
    pub fn next_ticks(&self) -> Option<u64> {
        self.entries.peek().ok().map(|entry| entry.record.ticks)
    }

    /// Removes and returns the next captured frame, or `None` if the ring is empty.
    pub fn pop(&mut self) -> Option<(Record, Vec<u8>)> {
        let Entry { record, captured_len } = self.entries.pop().ok()?;
        let mut bytes = vec![0; captured_len];
        self.bytes.pop_entire_slice(&mut bytes).ok()?;
        Some((record, bytes))
    }

    /// Returns the number of frames missed so far.
    pub fn missed(&self) -> u64 {
        self.missed.total.load(Ordering::Acquire)
    }

    /// Returns the missed frames of each port that has any.
    pub fn missed_by_port(&self) -> impl Iterator<Item = (PortSlot, u64)> {
        let counts = self.missed.by_port.iter().map(|count| count.load(Ordering::Acquire));
        (0..=u16::MAX).map(PortSlot).zip(counts).filter(|(_, count)| *count > 0)
    }

    /// Whether the worker's end has been dropped, so that no further frames arrive.
    pub fn is_closed(&self) -> bool {
        self.entries.is_abandoned()
    }
}
