//! The packet loop: one core sends, receives and judges.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arrayvec::ArrayVec;
use bridge_model::types::MacAddr;
use rte_rs::{BURST, Mbuf, Mempool, RxQueue, TxQueue, free_bulk, ticks};
use serde::Serialize;

use crate::latency::{Curve, Latency, Quantiles};
use crate::profile::Stream;
use crate::sink::Sink;
use crate::source::Source;
use crate::steady::Steady;
use crate::tally::Tally;
use crate::tunnel::{ArpFrame, Tunnel};

/// An interface as the loop sees it.
#[derive(Debug)]
struct Port {
    /// A peer chooses by which of them its frames come.
    receive: Vec<RxQueue>,
    transmit: TxQueue,
    /// Made and not yet taken by the device. All of one stream.
    waiting: ArrayVec<Mbuf, BURST>,
}

/// The devices and what is needed to use them.
#[derive(Debug)]
pub struct Engine {
    ports: Vec<Port>,
    pool: Mempool,
    ticks_per_second: u64,
    /// Runs so far: frames of an earlier one are told apart.
    runs: u16,
}

/// How long a run sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// For so long.
    For(Duration),
    /// Until every flow has had one frame, but no longer than this.
    Once(Duration),
}

/// What a run has come to so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Progress {
    /// Since its start.
    pub seconds: f64,
    /// All streams together.
    #[serde(flatten)]
    pub total: Tally,
    /// Frames that were changed on the way.
    pub corrupt: u64,
}

/// How the thread that watches a run and the run itself speak to each other.
#[derive(Debug)]
pub struct Watch<'a> {
    /// Set to end the run early.
    pub stop: &'a AtomicBool,
    /// Where the run says once a second how far it is; what does not fit is left out.
    pub progress: rtrb::Producer<Progress>,
}

/// What became of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// How long it sent.
    pub sent_for: Duration,
    /// Frames received as they should be while it sent.
    pub received_meanwhile: u64,
    /// Frames per second while neither side was interrupted.
    pub steady_rate: f64,
    /// The share of bursts that a device took only in part: it, and not the generator, was slow.
    pub device_full: f64,
    /// One for each stream.
    pub streams: Vec<(Tally, Option<Quantiles>)>,
    /// Latencies of all streams with a rate together.
    pub latency: Option<Curve>,
    /// Frames that were changed on the way.
    pub corrupt: u64,
    /// Frames of others.
    pub foreign: u64,
}

impl Outcome {
    /// The rate at which frames arrived as they should while the run sent.
    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    pub fn received_per_second(&self) -> f64 {
        self.received_meanwhile as f64 / self.sent_for.as_secs_f64().max(f64::MIN_POSITIVE)
    }
}

/// Bursts offered to devices, and those of which something was left.
#[derive(Clone, Copy, Debug, Default)]
struct Offers {
    all: u64,
    full: u64,
}

/// How long the loop goes on after the last frame that arrived: longer than any queue holds one.
const SILENCE: Duration = Duration::from_millis(200);
/// Between two questions for the MAC of a tunnel's other end.
const ASK_AGAIN: Duration = Duration::from_millis(10);
/// How long it goes on at most: in a loop of the network frames never end.
const SETTLE_MAX: Duration = Duration::from_secs(5);

impl Engine {
    /// For these queues, each with the position of its interface. The first pair of an interface
    /// sends.
    pub fn new(
        queues: impl Iterator<Item = (usize, (RxQueue, TxQueue))>,
        pool: Mempool,
        ticks_per_second: u64,
    ) -> Self {
        let mut ports: Vec<Port> = Vec::new();
        for (index, (receive, transmit)) in queues {
            if let Some(port) = ports.get_mut(index) {
                port.receive.push(receive);
            } else {
                ports.push(Port { receive: vec![receive], transmit, waiting: ArrayVec::new() });
            }
        }
        Self { ports, pool, ticks_per_second, runs: 0 }
    }

    /// Sends these streams, then waits for what is still under way. For a thread with a core of its
    /// own.
    pub fn run(
        &mut self,
        streams: &[Stream],
        length: Length,
        mut watch: Watch<'_>,
    ) -> Result<Outcome, hdrhistogram::CreationError> {
        self.runs += 1;
        let (Length::For(duration) | Length::Once(duration)) = length;
        let end = self.to_ticks(duration);
        let source = |(index, stream): (u16, &Stream)| {
            let frames = match length {
                Length::For(_) => u64::MAX,
                Length::Once(_) => u64::from(stream.flows().count()),
            };
            Source::new(stream, index, self.runs, frames, self.ticks_per_second)
        };
        let mut sources: Vec<(usize, Source)> =
            (0..).zip(streams).map(|each| (each.1.from, source(each))).collect();
        let mut sink = Sink::new(streams, self.runs, self.ticks_per_second)?;
        let mut steady = Steady::new(self.ticks_per_second)?;
        let mut offers = Offers::default();
        let mut next_report = self.ticks_per_second;

        let start = ticks();
        let sent_for = loop {
            let now = ticks() - start;
            let done = sources.iter().all(|(_, source)| source.is_done());
            if now >= end || done || watch.stop.load(Ordering::Relaxed) {
                break now;
            }
            self.send(&mut sources, now, &mut offers);
            self.receive(&mut sink, start);
            steady.look(now, || sink.received());
            if now >= next_report {
                next_report += self.ticks_per_second;
                self.report(&mut watch, &sink, &sources, now);
            }
        };
        let received_meanwhile = sink.received();
        self.settle(&mut sink, start);
        let quantiles = sink.latencies().map(Latency::quantiles);
        // After a pause, paced streams catch up: those milliseconds are the best, and say nothing.
        let offered: f64 = streams.iter().map(|stream| stream.rate.unwrap_or(f64::INFINITY)).sum();
        Ok(Outcome {
            sent_for: self.to_duration(sent_for),
            received_meanwhile,
            steady_rate: steady.per_second().min(offered),
            device_full: ratio(offers.full, offers.all),
            streams: tallies(&sink, &sources, sent_for.min(end)).zip(quantiles).collect(),
            latency: Curve::of(sink.latencies()),
            corrupt: sink.corrupt,
            foreign: sink.foreign,
        })
    }

    #[inline]
    fn send(&mut self, sources: &mut [(usize, Source)], now: u64, offers: &mut Offers) {
        for (from, source) in sources {
            let Some(port) = self.ports.get_mut(*from) else { continue };
            if port.waiting.is_empty() {
                source.fill(&mut port.waiting, &self.pool, now);
            }
            if !port.waiting.is_empty() {
                port.transmit.transmit(&mut port.waiting);
                offers.all += 1;
                offers.full += u64::from(!port.waiting.is_empty());
            }
        }
    }

    /// One burst of each queue; whether there was any frame of ours.
    #[inline]
    fn receive(&mut self, sink: &mut Sink, start: u64) -> bool {
        let (mut frames, foreign) = (0, sink.foreign);
        for (index, port) in self.ports.iter_mut().enumerate() {
            for queue in &mut port.receive {
                let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
                if queue.receive(&mut burst) == 0 {
                    continue;
                }
                let now = ticks() - start;
                for mbuf in &burst {
                    if let Some(answer) = sink.judge(index, mbuf.bytes(), now) {
                        speak(&mut port.transmit, &self.pool, &answer);
                    }
                }
                frames += burst.len() as u64;
                free_bulk(&mut burst);
            }
        }
        frames > sink.foreign - foreign
    }

    /// Asks for the MACs of the other ends of tunnels, each at its interface, and answers their questions
    /// meanwhile.
    pub fn resolve(
        &mut self,
        tunnels: &[(usize, Tunnel)],
        within: Duration,
    ) -> Vec<Option<MacAddr>> {
        let (interval, most) = (self.to_ticks(ASK_AGAIN), self.to_ticks(within));
        let mut heard = vec![None; tunnels.len()];
        let begin = ticks();
        let mut ask_at = begin;
        while heard.iter().any(Option::is_none) && ticks() - begin < most {
            let ask = ticks() >= ask_at;
            if ask {
                ask_at = ticks() + interval;
            }
            for ((index, tunnel), mac) in tunnels.iter().zip(&mut heard) {
                let Some(port) = self.ports.get_mut(*index) else { continue };
                if ask {
                    speak(&mut port.transmit, &self.pool, &tunnel.question());
                }
                for queue in &mut port.receive {
                    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
                    queue.receive(&mut burst);
                    for (sender, answer) in
                        burst.iter().filter_map(|mbuf| tunnel.hear(mbuf.bytes()))
                    {
                        *mac = Some(sender);
                        if let Some(answer) = answer {
                            speak(&mut port.transmit, &self.pool, &answer);
                        }
                    }
                    free_bulk(&mut burst);
                }
            }
        }
        heard
    }

    /// Hands over what is made, and receives until nothing has come for a while.
    fn settle(&mut self, sink: &mut Sink, start: u64) {
        let (silence, most) = (self.to_ticks(SILENCE), self.to_ticks(SETTLE_MAX));
        let begin = ticks();
        let mut last = begin;
        while ticks() - last < silence && ticks() - begin < most {
            for port in &mut self.ports {
                port.transmit.transmit(&mut port.waiting);
            }
            if self.receive(sink, start) {
                last = ticks();
            }
        }
        for port in &mut self.ports {
            free_bulk(&mut port.waiting);
        }
    }

    fn report(&self, watch: &mut Watch<'_>, sink: &Sink, sources: &[(usize, Source)], now: u64) {
        let mut total = Tally::default();
        for tally in tallies(sink, sources, now) {
            total += tally;
        }
        let seconds = self.to_duration(now).as_secs_f64();
        // A watcher that does not look misses some.
        let _ = watch.progress.push(Progress { seconds, total, corrupt: sink.corrupt });
    }

    #[expect(clippy::cast_possible_truncation, reason = "centuries do not fit")]
    const fn to_ticks(&self, duration: Duration) -> u64 {
        (duration.as_nanos() * self.ticks_per_second as u128 / 1_000_000_000) as u64
    }

    #[expect(clippy::cast_possible_truncation, reason = "centuries do not fit")]
    fn to_duration(&self, ticks: u64) -> Duration {
        let nanoseconds = u128::from(ticks) * 1_000_000_000 / u128::from(self.ticks_per_second);
        Duration::from_nanos(nanoseconds as u64)
    }
}

/// Sends a frame that belongs to no stream, if there is a buffer and room for it: it is asked for again.
#[cold]
fn speak(transmit: &mut TxQueue, pool: &Mempool, frame: &ArpFrame) {
    let mut burst: ArrayVec<Mbuf, BURST> = ArrayVec::new();
    if let Some(mut mbuf) = pool.allocate()
        && mbuf.append(frame)
    {
        burst.push(mbuf);
    }
    transmit.transmit(&mut burst);
    free_bulk(&mut burst);
}

/// What the sources made of the frames that were due before `end`, and what the sink counted of them.
fn tallies(sink: &Sink, sources: &[(usize, Source)], end: u64) -> impl Iterator<Item = Tally> {
    sink.tallies.iter().zip(sources).map(move |(judged, (_, source))| {
        let mut tally = source.tally(end);
        tally += *judged;
        tally
    })
}

#[expect(clippy::cast_precision_loss, reason = "a figure to show")]
fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}
