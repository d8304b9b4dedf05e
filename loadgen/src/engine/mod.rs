//! The packet loop: one core sends, receives and verifies.

mod prefill;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Barrier, OnceLock};
use std::time::Duration;

use bridge_model::types::MacAddr;
use hdrhistogram::CreationError;
use rte_rs::direct::{BATCH, Port};
use rte_rs::ticks;

use crate::intervals::{Backlog, Intervals};
use crate::lacp::LacpFrame;
use crate::latency::Latency;
use crate::link::Ports;
use crate::neighbor::NeighborFrame;
use crate::outcome::{Outcome, Progress};
use crate::profile::Stream;
use crate::sink::Sink;
use crate::source::Source;
use crate::steady::Steady;
use crate::tally::Tally;
use crate::tunnel::Tunnel;

/// The packet loop and its ports.
#[derive(Debug)]
pub struct Engine {
    ports: Ports,
    core: Core,
    /// Unsent ARP, ND and LACP replies, by port.
    pending: Vec<PendingReplies>,
    answers_lacp: bool,
    ticks_per_second: u64,
    /// Number of runs so far, used to recognize frames of an earlier run.
    runs: u8,
}

/// An engine's position among those of the generator.
///
/// Each core sends its own copy of every stream. It knows the others' copies too, because a device may return a frame
/// on any queue.
#[derive(Clone, Copy, Debug)]
pub struct Core {
    pub index: u8,
    pub count: u8,
}

/// The senders and the receiver of one run.
struct Traffic {
    /// Each source with its port.
    sources: Vec<(usize, Source)>,
    sink: Sink,
    /// The tick from which the run's times count.
    start: u64,
}

/// Replies that a port had no room for yet. Streams on the port wait until they are sent.
#[derive(Clone, Debug, Default)]
struct PendingReplies {
    neighbor: Option<NeighborFrame>,
    lacp: Option<LacpFrame>,
}

/// The duration of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// Send for this long, then wait for outstanding frames.
    For(Duration),
    /// Send for this long, then wait only briefly for outstanding frames, because loss is not evaluated.
    Roughly(Duration),
    /// Send one frame per flow, but for no longer than this.
    Once(Duration),
    /// For this long, fill the rings so that each stream yields this many frames, and time how fast the device empties
    /// them.
    Prefilled(Duration, u16),
}

/// The common start of all cores. A frame's due time counts from it, whichever core receives the frame.
#[derive(Debug)]
pub struct Start {
    ready: Barrier,
    tick: OnceLock<u64>,
}

impl Start {
    pub const fn new(cores: usize) -> Self {
        Self { ready: Barrier::new(cores), tick: OnceLock::new() }
    }

    /// Returns the tick of the start, once every core has called this.
    pub fn wait(&self) -> u64 {
        self.ready.wait();
        *self.tick.get_or_init(ticks)
    }
}

/// The channels between a run and the thread that monitors it.
#[derive(Debug)]
pub struct Watch<'a> {
    /// Set to end the run early.
    pub stop: &'a AtomicBool,
    pub start: &'a Start,
    /// Receives the run's progress once a second; updates are dropped when it is full.
    pub progress: rtrb::Producer<Progress>,
}

/// Counts the bursts offered to devices, and those that were not accepted completely.
#[derive(Clone, Copy, Debug, Default)]
struct Offers {
    all: u64,
    full: u64,
    /// Index of the traffic source that sends first. It rotates, so that one source cannot fill a shared port's ring
    /// and starve the others.
    first: usize,
}

/// How long to keep receiving after the last frame arrived. It is longer than any queue holds a frame.
const SILENCE: Duration = Duration::from_millis(200);
/// How long to keep receiving after the last frame arrived, if no frame is missing or loss is not evaluated.
const SHORT_SILENCE: Duration = Duration::from_millis(20);
/// Maximum number of batches received from a port between two sends. A device drops frames when its return path is
/// full.
const RECEIVE_BATCHES: usize = 4;
/// Minimum duration of a loop iteration while the device is full and latency is not measured. Each poll of a ring takes
/// a cache line from the device, and slows it.
const MIN_ITERATION: Duration = Duration::from_micros(2);
/// Interval between solicitations for a tunnel's remote end.
const SOLICIT_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum time to keep receiving after a run: with a network loop, frames never stop.
const SETTLE_MAX: Duration = Duration::from_secs(5);

impl Engine {
    /// Creates an engine for `ports`, which are in the order of their interfaces.
    pub fn new(ports: Ports, core: Core, ticks_per_second: u64) -> Self {
        Self {
            pending: vec![PendingReplies::default(); ports.len()],
            answers_lacp: false,
            ports,
            core,
            ticks_per_second,
            runs: 0,
        }
    }

    /// Makes every port an LACP partner while streams run.
    pub const fn answer_lacp(&mut self) {
        self.answers_lacp = true;
    }

    /// Sends `streams`, then waits for frames in flight. Busy-polls, so the thread needs its own core.
    pub fn run(
        &mut self,
        streams: &[Stream],
        length: Length,
        mut watch: Watch<'_>,
    ) -> Result<Outcome, CreationError> {
        self.runs = self.runs.wrapping_add(1);
        let (Length::For(duration)
        | Length::Roughly(duration)
        | Length::Once(duration)
        | Length::Prefilled(duration, _)) = length;
        let end = self.to_ticks(duration);
        let traffic = self.traffic(streams, length);
        let start = watch.start.wait();
        let mut traffic = Traffic { start, ..traffic? };
        let (sent_for, mut outcome) = if let Length::Prefilled(_, depth) = length {
            self.time_fills(&mut traffic, streams, depth, end, watch.stop)?
        } else {
            self.send_until(&mut traffic, streams, end, &mut watch)?
        };
        let Traffic { sources, mut sink, start } = traffic;
        outcome.sent_for = self.to_duration(sent_for);
        outcome.received_meanwhile = sink.delivered();
        let sent = sources.iter().map(|(_, source)| source.tally(end).sent).sum();
        let is_loss_counted = matches!(length, Length::For(_) | Length::Prefilled(..));
        self.settle(&mut sink, start, if is_loss_counted { sent } else { 0 });
        for (_, source) in &sources {
            let latency = Latency::new(self.ticks_per_second)?;
            outcome.streams.push((source.tally(sent_for.min(end)), latency));
        }
        let received: Vec<_> =
            sink.tallies.iter().copied().zip(sink.latencies().cloned()).collect();
        received.chunks(streams.len()).for_each(|of_core| outcome.add_streams(of_core));
        Ok(Outcome { corrupt: sink.corrupt, foreign: sink.foreign, ..outcome })
    }

    fn traffic(&self, streams: &[Stream], length: Length) -> Result<Traffic, CreationError> {
        let Core { index, count } = self.core;
        let source = |(number, stream): (u8, &Stream)| {
            let (frames, rate) = match length {
                Length::Once(_) => (stream.flows().count().into(), stream.rate),
                _ => (u64::MAX, stream.rate.map(|rate| rate / f64::from(count))),
            };
            let copy = Stream { rate, ..stream.clone() };
            (stream.from, Source::new(&copy, number, self.runs, frames, self.ticks_per_second))
        };
        let numbers = (0..=u8::MAX).skip(usize::from(index) * streams.len());
        let copies = vec![streams; count.into()].concat();
        Ok(Traffic {
            sources: numbers.zip(streams).map(source).collect(),
            sink: Sink::new(&copies, self.runs, self.ticks_per_second)?,
            start: 0,
        })
    }

    /// Sends and receives without a pause. Returns the ticks that have passed, and the rates.
    fn send_until(
        &mut self,
        traffic: &mut Traffic,
        streams: &[Stream],
        end: u64,
        watch: &mut Watch<'_>,
    ) -> Result<(u64, Outcome), CreationError> {
        let mut steady = Steady::new(self.ticks_per_second)?;
        let mut intervals = Intervals::new(self.ticks_per_second)?;
        let mut backlog = Backlog::new(self.ticks_per_second);
        let mut offers = Offers::default();
        let mut next_report = self.ticks_per_second;
        let is_paced = streams.iter().any(|stream| stream.rate.is_some());
        let min_iteration = if is_paced { 0 } else { self.to_ticks(MIN_ITERATION) };

        let (start, Traffic { sources, sink, .. }) = (traffic.start, traffic);
        let sent_for = loop {
            let now = ticks() - start;
            let done = sources.iter().all(|(_, source)| source.is_done());
            if now >= end || done || watch.stop.load(Ordering::Relaxed) {
                break now;
            }
            if !self.send(sources, now, &mut offers) {
                backlog.record(now);
                while ticks() - start < now + min_iteration {
                    std::hint::spin_loop();
                }
            }
            self.receive(sink, start);
            steady.sample(now, || sink.delivered());
            intervals.sample(now, || sink.delivered());
            if now >= next_report {
                next_report += self.ticks_per_second;
                self.report(watch, sink, sources, now);
            }
        };
        let rates = Outcome {
            steady_rate: steady.per_second(),
            median_rate: intervals.median(),
            backlog: ratio(backlog.ticks(sent_for), sent_for),
            device_full: ratio(offers.full, offers.all),
            ..Outcome::default()
        };
        Ok((sent_for, rates))
    }

    /// Sends one batch from each source. Returns whether the devices accepted all due frames.
    #[inline]
    fn send(&mut self, sources: &mut [(usize, Source)], now: u64, offers: &mut Offers) -> bool {
        let full = offers.full;
        offers.first = if offers.first + 1 < sources.len() { offers.first + 1 } else { 0 };
        let (later, sooner) = sources.split_at_mut(offers.first);
        for (from, source) in sooner.iter_mut().chain(later) {
            let has_pending = self
                .pending
                .get(*from)
                .is_some_and(|to| to.neighbor.is_some() || to.lacp.is_some());
            let due = if has_pending { 0 } else { source.due(now) };
            let Some(port) = self.ports.get_mut(*from).filter(|_| due > 0) else { continue };
            let sent = port.send(due, source.room(), &mut |buffers| source.fill(buffers, now));
            offers.all += 1;
            offers.full += u64::from(sent < due);
        }
        offers.full == full
    }

    /// Receives from all ports and sends pending replies. Returns whether any of our frames arrived.
    #[inline]
    fn receive(&mut self, sink: &mut Sink, start: u64) -> bool {
        let (mut total, foreign) = (0, sink.foreign);
        for (index, (port, pending)) in self.ports.iter_mut().zip(&mut self.pending).enumerate() {
            for _ in 0..RECEIVE_BATCHES {
                let count = port.receive(&mut |frames| {
                    if let Some(answer) = sink.verify(index, frames, ticks() - start) {
                        pending.neighbor = Some(answer);
                    }
                });
                total += count as u64;
                if count < BATCH {
                    break;
                }
            }
            if let Some(answer) = sink.lacp_answer.take_if(|_| self.answers_lacp) {
                pending.lacp = Some(answer);
            }
            pending.neighbor.take_if(|answer| send_control(port.as_mut(), answer));
            pending.lacp.take_if(|answer| send_control(port.as_mut(), answer));
        }
        total > sink.foreign - foreign
    }

    /// Resolves the MAC of each tunnel's remote end by ARP or ND on its interface, and answers requests meanwhile.
    pub fn resolve(
        &mut self,
        tunnels: &[(usize, Tunnel)],
        macs: &mut [Option<MacAddr>],
        within: Duration,
    ) {
        let (interval, most) = (self.to_ticks(SOLICIT_INTERVAL), self.to_ticks(within));
        let begin = ticks();
        let mut ask_at = begin;
        while macs.iter().any(Option::is_none) && ticks() - begin < most {
            let ask = ticks() >= ask_at;
            if ask {
                ask_at = ticks() + interval;
            }
            for ((index, tunnel), mac) in tunnels.iter().zip(&mut *macs) {
                let Some(port) = self.ports.get_mut(*index) else { continue };
                if ask {
                    send_control(port.as_mut(), &tunnel.solicitation());
                }
                let mut answer = None;
                port.receive(&mut |frames| {
                    for message in frames.iter().filter_map(|frame| tunnel.handle_neighbor(frame)) {
                        *mac = message.remote_mac.or(*mac);
                        answer = message.reply.or(answer.take());
                    }
                });
                if let Some(answer) = answer {
                    send_control(port.as_mut(), &answer);
                }
            }
        }
    }

    /// Receives until no frame has arrived for a while. Waits longer while fewer than `awaited` frames have arrived.
    fn settle(&mut self, sink: &mut Sink, start: u64, awaited: u64) {
        let [short, long, most] = [SHORT_SILENCE, SILENCE, SETTLE_MAX].map(|at| self.to_ticks(at));
        let begin = ticks();
        let mut last = begin;
        while ticks() - begin < most {
            let silence = if sink.received() < awaited { long } else { short };
            let is_over = ticks() - last >= silence;
            if self.receive(sink, start) {
                last = ticks();
            } else if is_over {
                break;
            }
        }
    }

    fn report(&self, watch: &mut Watch<'_>, sink: &Sink, sources: &[(usize, Source)], now: u64) {
        let mut total = Tally::default();
        let sent = sources.iter().map(|(_, source)| source.tally(now));
        for tally in sent.chain(sink.tallies.iter().copied()) {
            total += tally;
        }
        let seconds = self.to_duration(now).as_secs_f64();
        // Drop the update if the monitoring thread is behind.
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

/// Sends a frame that belongs to no stream. Returns `false` if there is no room.
#[cold]
#[expect(clippy::cast_possible_truncation, reason = "a short frame")]
fn send_control(port: &mut dyn Port, frame: &[u8]) -> bool {
    let mut write = |buffers: &mut [&mut [u8]]| {
        for buffer in buffers {
            buffer.copy_from_slice(frame);
        }
    };
    port.send(1, frame.len() as u16, &mut write) == 1
}

#[expect(clippy::cast_precision_loss, reason = "a figure to show")]
fn ratio(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 }
}
