//! Packet capture: what a capture selects, and the rings from one worker to its reader.
//!
//! A worker copies the frames that match into rings that were allocated beforehand. It never waits for the
//! reader: a frame that does not fit is counted as missed.

mod selection;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bridge_model::catalog::reason::DropReason;
use rtrb::{Consumer, Producer, RingBuffer};

pub use selection::{Domains, Selection};

use crate::counters::{CounterLayout, PortSlot};

/// The most captures that a worker serves at once.
pub const CAPTURES: usize = 4;

/// Bytes of the ring for each frame that it can hold.
const BYTES_PER_RECORD: usize = 128;

/// What happened to a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A device has delivered it.
    Received,
    /// It is offered to a device.
    Sent,
    /// It ended here.
    Dropped(DropReason),
}

/// What is known of a captured frame beside its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record {
    /// What happened to it.
    pub event: Event,
    /// The port that it counts for.
    pub port: PortSlot,
    /// The worker's time stamp, in ticks.
    pub ticks: u64,
    /// The frame's length in bytes.
    pub len: u32,
}

#[derive(Clone, Copy, Debug)]
struct Entry {
    record: Record,
    /// How many bytes of the frame are in the ring of bytes.
    kept: usize,
}

/// Frames that did not fit. Only the worker writes.
#[derive(Debug)]
struct Missed {
    total: AtomicU64,
    by_port: Box<[AtomicU64]>,
}

/// Tells captures apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CaptureId(pub u64);

/// A worker's end of one capture.
#[derive(Debug)]
pub struct Tap {
    pub(crate) id: CaptureId,
    pub(crate) selection: Arc<Selection>,
    entries: Producer<Entry>,
    bytes: Producer<u8>,
    missed: Arc<Missed>,
    /// Frames until the count is reached. Later ones are not wanted, so they are not missed either.
    left: u64,
    last_ticks: u64,
}

/// The other end.
#[derive(Debug)]
pub struct Reader {
    entries: Consumer<Entry>,
    bytes: Consumer<u8>,
    missed: Arc<Missed>,
}

/// Both ends of a capture for one worker, with room for `ring_len` bytes of frames.
pub fn channel(
    id: CaptureId,
    selection: Arc<Selection>,
    ring_len: usize,
    layout: CounterLayout,
) -> (Box<Tap>, Reader) {
    let (entries, entries_read) = resident_ring(ring_len / BYTES_PER_RECORD, Entry::BLANK);
    let (bytes, bytes_read) = resident_ring(ring_len, u8::MAX);
    let by_port = (0..layout.ports).map(|_| AtomicU64::new(0)).collect();
    let missed = Arc::new(Missed { total: AtomicU64::new(0), by_port });
    let reader = Reader { entries: entries_read, bytes: bytes_read, missed: Arc::clone(&missed) };
    let left = selection.count;
    (Box::new(Tap { id, selection, entries, bytes, missed, left, last_ticks: 0 }), reader)
}

impl Entry {
    const BLANK: Self = Self {
        record: Record { event: Event::Sent, port: PortSlot::UNATTRIBUTED, ticks: 0, len: 0 },
        kept: 0,
    };
}

/// An empty ring whose pages have all been written to, so that the worker meets no page fault.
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

impl Tap {
    /// Copies a frame that matches, or counts it as missed.
    pub(crate) fn push(&mut self, mut record: Record, frame: &[u8]) {
        if self.left == 0 {
            return;
        }
        // A drop has the time at which the turn began, which is before the frame's arrival.
        self.last_ticks = self.last_ticks.max(record.ticks);
        record.ticks = self.last_ticks;
        let kept = frame.get(..self.selection.snap_len).unwrap_or(frame);
        // The bytes go first: the reader takes them when it sees the entry.
        if self.entries.is_full() || self.bytes.push_entire_slice(kept).is_err() {
            return self.missed.add(record.port);
        }
        let _ = self.entries.push(Entry { record, kept: kept.len() });
        self.left -= 1;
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
    /// The time stamp of the next frame, if one waits.
    pub fn next_ticks(&self) -> Option<u64> {
        self.entries.peek().ok().map(|entry| entry.record.ticks)
    }

    /// The next frame, if one waits.
    pub fn pop(&mut self) -> Option<(Record, Vec<u8>)> {
        let Entry { record, kept } = self.entries.pop().ok()?;
        let mut bytes = vec![0; kept];
        self.bytes.pop_entire_slice(&mut bytes).ok()?;
        Some((record, bytes))
    }

    /// How many frames were missed so far.
    pub fn missed(&self) -> u64 {
        self.missed.total.load(Ordering::Acquire)
    }

    /// The same for each port that has missed any.
    pub fn missed_by_port(&self) -> impl Iterator<Item = (PortSlot, u64)> {
        let counts = self.missed.by_port.iter().map(|count| count.load(Ordering::Acquire));
        (0..=u16::MAX).map(PortSlot).zip(counts).filter(|(_, count)| *count > 0)
    }

    /// The worker's end has been dropped, so no further frame comes.
    pub fn is_closed(&self) -> bool {
        self.entries.is_abandoned()
    }
}
