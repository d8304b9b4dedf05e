//! Unpublished frames of bursts that mix many ports, such as tunnel peers.
//!
//! Totals per port pay off only if a port has several frames in an iteration. With interleaved peers they cost an
//! unpredictable branch, a second cache line and a publication for almost every frame. A journal lists the frames
//! instead, and each is added directly to its port's shared counters.

use std::sync::atomic::Ordering;

use super::shared::{Counter, TrafficBlock, WorkerCounters};
use super::slots::PortSlot;
use crate::frame::BURST;

/// Frames that a journal holds. Beyond this, the writer counts per port.
const CAPACITY: usize = 8 * BURST;

/// The frames of one direction, each as `length:48 | port slot:16`.
#[derive(Debug)]
pub(super) struct Journal {
    entries: Box<[u64; CAPACITY]>,
    len: usize,
}

impl Journal {
    pub(super) fn new() -> Self {
        Self { entries: Box::new([0; CAPACITY]), len: 0 }
    }

    #[inline]
    pub(super) const fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Appends all `frames`, or returns false if they do not fit. `describe` returns a frame's port and length.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "compiled for each instruction set with the burst")]
    pub(super) fn record<T: Copy>(
        &mut self,
        frames: &[T],
        describe: impl Fn(T) -> (PortSlot, u64),
    ) -> bool {
        let Some(room) = self.entries.get_mut(self.len..self.len + frames.len()) else {
            return false;
        };
        for (entry, frame) in room.iter_mut().zip(frames) {
            let (slot, len) = describe(*frame);
            *entry = len << 16 | u64::from(slot.0);
        }
        self.len += frames.len();
        true
    }

    /// Moves the frames to the frame and byte counters that `select` picks from each port's block.
    #[inline]
    pub(super) fn publish(
        &mut self,
        shared: &WorkerCounters,
        select: impl Fn(&TrafficBlock) -> (&Counter, &Counter),
    ) {
        let in_use =
            || shared.ports.get(..shared.ports_in_use.load(Ordering::Relaxed)).unwrap_or_default();
        let count = |port, entry: u64| {
            let (frames, bytes) = select(port);
            frames.add(1);
            bytes.add(entry >> 16);
        };
        let mut ports = in_use();
        for &entry in self.entries.get(..std::mem::take(&mut self.len)).unwrap_or_default() {
            let slot = (entry & 0xffff) as usize;
            if let Some(port) = ports.get(slot) {
                count(port, entry);
            } else if let Some(port) = first_use(shared, slot) {
                count(port, entry);
                ports = in_use();
            }
        }
    }
}

/// Makes a port's block visible to readers, and returns it. A slot beyond the layout counts as unattributed.
#[cold]
fn first_use(shared: &WorkerCounters, slot: usize) -> Option<&TrafficBlock> {
    let slot = if slot < shared.ports.len() { slot } else { 0 };
    shared.mark_in_use(slot);
    shared.ports.get(slot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::counters::{CounterLayout, Traffic, counters};

    #[test]
    fn frames_are_counted_once_whether_or_not_they_fit_the_journal() {
        for bursts in [1, CAPACITY / BURST, CAPACITY / BURST + 1] {
            let (mut writer, shared) = counters(CounterLayout { ports: 4, trunks: 1 });
            // Slot 4 is beyond the layout.
            let burst: Vec<u16> = (1..=4).cycle().take(BURST).collect();
            for _ in 0..bursts {
                writer.count_rx_each(&burst, |slot| (PortSlot(slot), 100 + u64::from(slot)));
                writer.count_tx_each(&burst, |slot| (PortSlot(slot), 70_000));
            }
            assert!(shared.snapshot().ports.is_empty(), "nothing is visible before publication");
            assert!(writer.publish() && writer.publish());
            let frames = (bursts * BURST / 4) as u64;
            let traffic = |len| Traffic { frames, bytes: frames * len };
            let ports = shared.snapshot().ports;
            let counted: Vec<_> = ports.iter().map(|port| (port.rx, port.tx)).collect();
            assert_eq!(counted, [104, 101, 102, 103].map(|len| (traffic(len), traffic(70_000))));
        }
    }
}
