//! The packet loop: one core sends, receives and verifies.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bridge_model::types::MacAddr;
use rte_rs::direct::{BATCH, Port};
use rte_rs::ticks;
use serde::Serialize;

use crate::intervals::{Backlog, Intervals};
use crate::lacp::LacpFrame;
use crate::latency::{Curve, Latency, Quantiles};
use crate::neighbor::NeighborFrame;
use crate::profile::Stream;
use crate::sink::Sink;
use crate::source::Source;
use crate::steady::Steady;
use crate::tally::Tally;
use crate::tunnel::Tunnel;

/// The packet loop and its ports.
#[derive(Debug)]
pub struct Engine {
    ports: Vec<Box<dyn Port>>,
    /// Unsent ARP, ND and LACP replies, by port.
    pending: Vec<PendingReplies>,
    answers_lacp: bool,
    ticks_per_second: u64,
    /// Number of runs so far, used to recognize frames of an earlier run.
    runs: u8,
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
}

/// The counts of a run so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Progress {
    /// Time since the start of the run.
    pub seconds: f64,
    /// All streams together.
    #[serde(flatten)]
    pub total: Tally,
    /// Frames that were corrupted in transit.
    pub corrupt: u64,
}

/// The channels between a run and the thread that monitors it.
#[derive(Debug)]
pub struct Watch<'a> {
    /// Set to end the run early.
    pub stop: &'a AtomicBool,
    /// Receives the run's progress once a second; updates are dropped when it is full.
    pub progress: rtrb::Producer<Progress>,
}

/// The results of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The time spent sending.
    pub sent_for: Duration,
    /// Frames received correctly during the sending time, with the replicas of broadcasts.
    pub received_meanwhile: u64,
    /// Receive rate in frames per second while neither the generator nor the device under test was preempted.
    pub steady_rate: f64,
    /// Median receive rate over intervals of 100 ms, in frames per second; `None` if the run was shorter than one
    /// interval.
    pub median_rate: Option<f64>,
    /// The fraction of the time in which a device refused frames.
    pub backlog: f64,
    /// The fraction of bursts that a device accepted only in part, which shows that the device was the bottleneck.
    pub device_full: f64,
    /// Counts and latency quantiles of each stream.
    pub streams: Vec<(Tally, Option<Quantiles>)>,
    /// Combined latency curve of all rate-limited streams.
    pub latency: Option<Curve>,
    /// Frames that were corrupted in transit.
    pub corrupt: u64,
    /// Received frames that did not come from the generator.
    pub foreign: u64,
}

impl Outcome {
    /// The counts of all streams together.
    pub fn total(&self) -> Tally {
        let mut total = Tally::default();
        for (tally, _) in &self.streams {
            total += *tally;
        }
        total
    }

    /// The rate at which frames were received correctly during the sending time.
    #[expect(clippy::cast_precision_loss, reason = "a figure to show")]
    pub fn received_per_second(&self) -> f64 {
        self.received_meanwhile as f64 / self.sent_for.as_secs_f64().max(f64::MIN_POSITIVE)
    }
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
    pub fn new(ports: Vec<Box<dyn Port>>, ticks_per_second: u64) -> Self {
        Self {
            pending: vec![PendingReplies::default(); ports.len()],
            answers_lacp: false,
            ports,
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
    ) -> Result<Outcome, hdrhistogram::CreationError> {
        self.runs = self.runs.wrapping_add(1);
        let (Length::For(duration) | Length::Roughly(duration) | Length::Once(duration)) = length;
        let end = self.to_ticks(duration);
        let source = |(index, stream): (u8, &Stream)| {
            let frames = match length {
                Length::For(_) | Length::Roughly(_) => u64::MAX,
                Length::Once(_) => u64::from(stream.flows().count()),
            };
            Source::new(stream, index, self.runs, frames, self.ticks_per_second)
        };
        let mut sources: Vec<(usize, Source)> =
            (0..).zip(streams).map(|each| (each.1.from, source(each))).collect();
        let mut sink = Sink::new(streams, self.runs, self.ticks_per_second)?;
        let mut steady = Steady::new(self.ticks_per_second)?;
        let mut intervals = Intervals::new(self.ticks_per_second)?;
        let mut backlog = Backlog::new(self.ticks_per_second);
        let mut offers = Offers::default();
        let mut next_report = self.ticks_per_second;
        let is_paced = streams.iter().any(|stream| stream.rate.is_some());
        let min_iteration = if is_paced { 0 } else { self.to_ticks(MIN_ITERATION) };

        let start = ticks();
        let sent_for = loop {
            let now = ticks() - start;
            let done = sources.iter().all(|(_, source)| source.is_done());
            if now >= end || done || watch.stop.load(Ordering::Relaxed) {
                break now;
            }
            if !self.send(&mut sources, now, &mut offers) {
                backlog.record(now);
                while ticks() - start < now + min_iteration {
                    std::hint::spin_loop();
                }
            }
            self.receive(&mut sink, start);
            steady.sample(now, || sink.delivered());
            intervals.sample(now, || sink.delivered());
            if now >= next_report {
                next_report += self.ticks_per_second;
                self.report(&mut watch, &sink, &sources, now);
            }
        };
        let received_meanwhile = sink.delivered();
        let sent = sources.iter().map(|(_, source)| source.tally(end).sent).sum();
        self.settle(&mut sink, start, if matches!(length, Length::For(_)) { sent } else { 0 });
        let quantiles = sink.latencies().map(Latency::quantiles);
        // Cap the steady rate at the offered rate: paced streams exceed it briefly when catching up after a pause.
        let offered: f64 = streams.iter().map(|stream| stream.rate.unwrap_or(f64::INFINITY)).sum();
        Ok(Outcome {
            sent_for: self.to_duration(sent_for),
            received_meanwhile,
            steady_rate: steady.per_second().min(offered),
            median_rate: intervals.median(),
            backlog: ratio(backlog.ticks(sent_for), sent_for),
            device_full: ratio(offers.full, offers.all),
            streams: tallies(&sink, &sources, sent_for.min(end)).zip(quantiles).collect(),
            latency: Curve::of(sink.latencies()),
            corrupt: sink.corrupt,
            foreign: sink.foreign,
        })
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
        within: Duration,
    ) -> Vec<Option<MacAddr>> {
        let (interval, most) = (self.to_ticks(SOLICIT_INTERVAL), self.to_ticks(within));
        let mut macs = vec![None; tunnels.len()];
        let begin = ticks();
        let mut ask_at = begin;
        while macs.iter().any(Option::is_none) && ticks() - begin < most {
            let ask = ticks() >= ask_at;
            if ask {
                ask_at = ticks() + interval;
            }
            for ((index, tunnel), mac) in tunnels.iter().zip(&mut macs) {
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
        macs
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
        for tally in tallies(sink, sources, now) {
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

/// Combines, per stream, the source's counts for frames due before `end` with the sink's counts.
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
