//! Times how fast a device empties rings that were filled beforehand. The generator writes and verifies frames only
//! between the timed parts, so its own speed does not enter the result.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use hdrhistogram::{CreationError, Histogram};
use rte_rs::direct::{BATCH, MemifServer};
use rte_rs::ticks;

use super::{Engine, Traffic};
use crate::intervals::RATE_MAX;
use crate::outcome::Outcome;
use crate::profile::Stream;

/// The time between two looks at the return rings. Each look takes a cache line from the device.
const POLL: Duration = Duration::from_micros(1);
/// The looks after which a fill's missing frames count as lost. A time limit would also run out while the generator is
/// paused.
const POLLS_MAX: u32 = 20_000;
/// The slots of a return ring that are left for the device's own frames, such as LACPDUs.
const SPARE_SLOTS: usize = 64;

impl Engine {
    /// Repeats fills until `end`. Returns the ticks that have passed, and the device's rate.
    pub(super) fn time_fills(
        &mut self,
        traffic: &mut Traffic,
        streams: &[Stream],
        depth: u16,
        end: u64,
        stop: &AtomicBool,
    ) -> Result<(u64, Outcome), CreationError> {
        let mut rates = Histogram::<u32>::new_with_bounds(1, RATE_MAX, 3)?;
        loop {
            let before = traffic.sink.delivered();
            let expected = self.fill(traffic, streams, depth);
            let took = self.publish_and_wait(expected);
            while self.waiting() > 0 && self.receive(&mut traffic.sink, traffic.start) {}
            if expected > 0 {
                let frames = (traffic.sink.delivered() - before).min(expected as u64);
                rates.saturating_record(frames * self.ticks_per_second / took.max(1));
            }
            let now = ticks() - traffic.start;
            if now >= end || stop.load(Ordering::Relaxed) {
                let prefilled_rate = Some(interquartile_mean(&rates));
                return Ok((now, Outcome { prefilled_rate, ..Outcome::default() }));
            }
        }
    }

    fn servers(&mut self) -> impl Iterator<Item = &mut MemifServer> {
        self.ports.iter_mut().filter_map(|port| port.memif_server())
    }

    fn waiting(&mut self) -> usize {
        self.servers().map(MemifServer::waiting).sum()
    }

    /// Stages frames of every stream, and returns how many the device must send for them.
    fn fill(&mut self, traffic: &mut Traffic, streams: &[Stream], depth: u16) -> usize {
        let slots = self.servers().map(|server| server.receive_slots()).min();
        let slots = slots.unwrap_or(0).saturating_sub(SPARE_SLOTS);
        let mut expected = 0;
        for ((from, source), stream) in traffic.sources.iter_mut().zip(streams) {
            let server = self.ports.get_mut(*from).and_then(|port| port.memif_server());
            let (Some(server), Some(copies)) = (server, stream.copies()) else { continue };
            let sharing = streams.iter().filter(|one| one.from == *from || one.to == stream.to);
            let mut left = (usize::from(depth).min(slots / sharing.count()) / copies).max(1);
            while let staged @ 1.. =
                server.stage(left.min(BATCH), source.room(), &mut |buffers| source.fill(buffers, 0))
            {
                left -= staged;
                expected += staged * copies;
            }
        }
        expected
    }

    /// Returns the ticks until the device has sent `expected` more frames.
    fn publish_and_wait(&mut self, expected: usize) -> u64 {
        let (goal, interval) = (self.waiting() + expected, self.to_ticks(POLL));
        let begin = ticks();
        self.servers().for_each(MemifServer::publish);
        for _ in 0..POLLS_MAX {
            let next = ticks() + interval;
            while ticks() < next {
                std::hint::spin_loop();
            }
            if self.waiting() >= goal {
                break;
            }
        }
        ticks() - begin
    }
}

/// The mean of the middle half. It ignores preempted fills, and unlike a median it does not jump when the machine has
/// two speeds.
#[expect(clippy::cast_precision_loss, reason = "a figure to show")]
fn interquartile_mean(rates: &Histogram<u32>) -> f64 {
    let middle = (25..75).map(|percent| rates.value_at_percentile(f64::from(percent) + 0.5));
    middle.sum::<u64>() as f64 / 50.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_ignores_preempted_fills_and_lies_between_two_speeds() {
        let mut rates = Histogram::new(3).unwrap();
        for (rate, fills) in [(1, 20), (100, 30), (200, 50)] {
            rates.record_n(rate, fills).unwrap();
        }
        assert!((interquartile_mean(&rates) - 150.0).abs() < 1.0);
    }
}
