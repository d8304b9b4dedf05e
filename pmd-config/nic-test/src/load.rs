//! The checks under load: a sustained backlog, and the rate.

use std::time::Duration;

use rte_rs::BURST;

use crate::checks::Outcome;
use crate::frames::{self, HEADER_LEN, MIN_PAYLOAD};
use crate::port::{Burst, Port, now};

/// Enough to fill the largest ring, and then to go round it twice.
const BACKLOG_ROUNDS: usize = 768;
/// How long a round waits for a sender that PAUSE frames hold up.
const ROUND_TIMEOUT: Duration = Duration::from_millis(5);
const NUMBER_LEN: usize = size_of::<u64>();

/// Numbered frames, and what has become of them.
#[derive(Default)]
struct Stream {
    template: Vec<u8>,
    unsent: Burst,
    numbered: u64,
    sent: u64,
    received: u64,
    newest: u64,
    /// Frames that were changed, repeated or reordered.
    faulty: u64,
}

impl Stream {
    fn new(payload_len: u16) -> Self {
        Self { template: frames::data(&[], payload_len), ..Self::default() }
    }

    fn send(&mut self, port: &mut Port<'_>) {
        if self.unsent.is_empty() && port.pool.allocate_bulk(&mut self.unsent, BURST) {
            for frame in &mut self.unsent {
                self.numbered += 1;
                if frame.append(&self.template) {
                    frame.bytes_mut()[HEADER_LEN..][..NUMBER_LEN]
                        .copy_from_slice(&self.numbered.to_be_bytes());
                }
            }
        }
        self.sent += port.send(&mut self.unsent) as u64;
    }

    fn record(&mut self, frame: &[u8]) {
        let (header, payload) = self.template.split_at(HEADER_LEN);
        let Some(body) = frame.strip_prefix(header) else { return };
        let intact = body.split_first_chunk().filter(|(_, rest)| **rest == payload[NUMBER_LEN..]);
        match intact.map(|(number, _)| u64::from_be_bytes(*number)) {
            Some(number) if number > self.newest && number <= self.sent => {
                self.newest = number;
                self.received += 1;
            }
            _ => self.faulty += 1,
        }
    }

    fn finish(&mut self, to: &mut Port<'_>) -> Result<(), String> {
        to.drain(|frame| self.record(frame.bytes()));
        match (self.faulty, self.received) {
            (0, 0) if self.numbered == 0 => Err("the test has run out of buffers".to_owned()),
            (0, 0) => Err(format!("none of {} frames arrives", self.sent)),
            (0, _) => Ok(()),
            (faulty, _) => Err(format!("{faulty} frames were changed, repeated or reordered")),
        }
    }
}

/// Sends two bursts for each one that is received, so that the receive ring stays full.
pub(crate) fn backlog(from: &mut Port<'_>, to: &mut Port<'_>) -> Outcome {
    to.drain(|_| ());
    let mut stream = Stream::new(MIN_PAYLOAD);
    for _ in 0..BACKLOG_ROUNDS {
        let (began, goal) = (now(), stream.sent + 2 * BURST as u64);
        while stream.sent < goal && began.elapsed() < ROUND_TIMEOUT {
            stream.send(from);
        }
        to.receive(|_, frame| stream.record(frame.bytes()));
    }
    stream.finish(to)?;
    from.deliver(to, &[stream.template]).ok_or("the port receives nothing afterwards")?;
    Ok("frames stay intact and in order, and the port recovers".to_owned())
}

#[expect(clippy::cast_precision_loss, reason = "a rate is shown with a few digits")]
pub(crate) fn rate(
    from: &mut Port<'_>,
    to: &mut Port<'_>,
    payload_len: u16,
    duration: Duration,
) -> Outcome {
    /// Header, FCS, preamble and gap, in bytes.
    const OVERHEAD: u16 = 38;
    to.drain(|_| ());
    let (mut stream, began) = (Stream::new(payload_len), now());
    while began.elapsed() < duration && !from.is_stopped() {
        stream.send(from);
        // The receiver gets more turns than the sender, so that it catches up and the test causes no loss of its own.
        for _ in 0..4 {
            to.receive(|_, frame| stream.record(frame.bytes()));
        }
    }
    let millions = stream.received as f64 / began.elapsed().as_secs_f64() / 1e6;
    stream.finish(to)?;
    let gigabits = millions * f64::from(payload_len + OVERHEAD) * 8.0 / 1e3;
    let lost = stream.sent - stream.received;
    Ok(format!("{millions:.3} million frames/s, {gigabits:.2} Gbit/s, {lost} lost"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_and_foreign_frames_are_no_fault_but_repeats_and_changes_are() {
        let mut stream = Stream { sent: 9, ..Stream::new(MIN_PAYLOAD) };
        let numbered = |number: u64| {
            let mut frame = frames::data(&[], MIN_PAYLOAD);
            frame[HEADER_LEN..][..NUMBER_LEN].copy_from_slice(&number.to_be_bytes());
            frame
        };
        for (frame, expected) in [
            (numbered(1), (1, 0)),
            (numbered(3), (2, 0)),
            (frames::lldp(), (2, 0)),
            (numbered(3), (2, 1)),
            (numbered(2), (2, 2)),
            (numbered(10), (2, 3)),
            (numbered(4)[..59].to_vec(), (2, 4)),
        ] {
            stream.record(&frame);
            assert_eq!((stream.received, stream.faulty), expected);
        }
    }
}
