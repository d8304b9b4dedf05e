//! The packet loop: one core sends, receives and judges.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bridge_model::types::MacAddr;
use rte_rs::direct::{BATCH, Port};
use rte_rs::ticks;
use serde::Serialize;

use crate::intervals::{Backlog, Intervals};
use crate::lacp::LacpFrame;
use crate::latency::{Curve, Latency, Quantiles};
use crate::profile::Stream;
use crate::sink::Sink;
use crate::source::Source;
use crate::steady::Steady;
use crate::tally::Tally;
use crate::tunnel::{ArpFrame, Tunnel};

/// The devices and what is needed to use them.
#[derive(Debug)]
pub struct Engine {
    ports: Vec<Box<dyn Port>>,
    /// By port.
    owed: Vec<Owed>,
    answers_lacp: bool,
    ticks_per_second: u64,
    /// Runs so far: frames of an earlier one are told apart.
    runs: u16,
}

/// Answers that have found no room yet. Streams wait for them.
#[derive(Clone, Debug, Default)]
struct Owed {
    arp: Option<ArpFrame>,
    lacp: Option<LacpFrame>,
}

/// How long a run sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Length {
    /// For so long.
    For(Duration),
    /// The same, and nobody asks what was lost.
    Roughly(Duration),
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
    /// Frames per second in the median interval; `None` if the run was shorter than one.
    pub median_rate: Option<f64>,
    /// The share of the time in which a device had more frames than it could take.
    pub backlog: f64,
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
    /// The source that goes first. They take turns, or one would get all the room of a shared port.
    first: usize,
}

/// How long the loop goes on after the last frame that arrived: longer than any queue holds one.
const SILENCE: Duration = Duration::from_millis(200);
/// The same if no frame is missing, or none is missed.
const SHORT_SILENCE: Duration = Duration::from_millis(20);
/// Batches received from a port before the next is sent. A device drops what finds the way back full.
const RECEIVE_BATCHES: usize = 4;
/// The shortest turn of the loop while the device is full and no latency is measured. Each look at a ring
/// takes a cache line from the device, and slows it.
const TURN: Duration = Duration::from_micros(2);
/// Between two questions for the MAC of a tunnel's other end.
const ASK_AGAIN: Duration = Duration::from_millis(10);
/// How long it goes on at most: in a loop of the network frames never end.
const SETTLE_MAX: Duration = Duration::from_secs(5);

impl Engine {
    /// For these ports, in the order of their interfaces.
    pub fn new(ports: Vec<Box<dyn Port>>, ticks_per_second: u64) -> Self {
        Self {
            owed: vec![Owed::default(); ports.len()],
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

    /// Sends these streams, then waits for what is still under way. For a thread with a core of its
    /// own.
    pub fn run(
        &mut self,
        streams: &[Stream],
        length: Length,
        mut watch: Watch<'_>,
    ) -> Result<Outcome, hdrhistogram::CreationError> {
        self.runs = self.runs.wrapping_add(1);
        let (Length::For(duration) | Length::Roughly(duration) | Length::Once(duration)) = length;
        let end = self.to_ticks(duration);
        let source = |(index, stream): (u16, &Stream)| {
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
        let turn = if is_paced { 0 } else { self.to_ticks(TURN) };

        let start = ticks();
        let sent_for = loop {
            let now = ticks() - start;
            let done = sources.iter().all(|(_, source)| source.is_done());
            if now >= end || done || watch.stop.load(Ordering::Relaxed) {
                break now;
            }
            if !self.send(&mut sources, now, &mut offers) {
                backlog.note(now);
                while ticks() - start < now + turn {
                    std::hint::spin_loop();
                }
            }
            self.receive(&mut sink, start);
            steady.look(now, || sink.received());
            intervals.look(now, || sink.received());
            if now >= next_report {
                next_report += self.ticks_per_second;
                self.report(&mut watch, &sink, &sources, now);
            }
        };
        let received_meanwhile = sink.received();
        let sent = sources.iter().map(|(_, source)| source.tally(end).sent).sum();
        self.settle(&mut sink, start, if matches!(length, Length::For(_)) { sent } else { 0 });
        let quantiles = sink.latencies().map(Latency::quantiles);
        // After a pause, paced streams catch up: those milliseconds are the best, and say nothing.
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

    /// A batch of each source; whether the devices took all that was due.
    #[inline]
    fn send(&mut self, sources: &mut [(usize, Source)], now: u64, offers: &mut Offers) -> bool {
        let full = offers.full;
        offers.first = if offers.first + 1 < sources.len() { offers.first + 1 } else { 0 };
        let (later, sooner) = sources.split_at_mut(offers.first);
        for (from, source) in sooner.iter_mut().chain(later) {
            let owes = self.owed.get(*from).is_some_and(|to| to.arp.is_some() || to.lacp.is_some());
            let due = if owes { 0 } else { source.due(now) };
            let Some(port) = self.ports.get_mut(*from).filter(|_| due > 0) else { continue };
            let sent = port.send(due, source.room(), &mut |buffers| source.fill(buffers, now));
            offers.all += 1;
            offers.full += u64::from(sent < due);
        }
        offers.full == full
    }

    /// What has come; whether there was any frame of ours.
    #[inline]
    fn receive(&mut self, sink: &mut Sink, start: u64) -> bool {
        let (mut total, foreign) = (0, sink.foreign);
        for (index, (port, owed)) in self.ports.iter_mut().zip(&mut self.owed).enumerate() {
            for _ in 0..RECEIVE_BATCHES {
                let count = port.receive(&mut |frames| {
                    if let Some(answer) = sink.judge(index, frames, ticks() - start) {
                        owed.arp = Some(answer);
                    }
                });
                total += count as u64;
                if count < BATCH {
                    break;
                }
            }
            if let Some(answer) = sink.lacp_answer.take_if(|_| self.answers_lacp) {
                owed.lacp = Some(answer);
            }
            owed.arp.take_if(|answer| speak(port.as_mut(), answer));
            owed.lacp.take_if(|answer| speak(port.as_mut(), answer));
        }
        total > sink.foreign - foreign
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
                    speak(port.as_mut(), &tunnel.question());
                }
                let mut answer = None;
                port.receive(&mut |frames| {
                    for (sender, asked) in frames.iter().filter_map(|frame| tunnel.hear(frame)) {
                        (*mac, answer) = (Some(sender), asked.or(answer));
                    }
                });
                if let Some(answer) = answer {
                    speak(port.as_mut(), &answer);
                }
            }
        }
        heard
    }

    /// Receives until nothing has come for a while; for longer while fewer than `awaited` frames have.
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

/// Sends a frame that belongs to no stream; false if there is no room.
#[cold]
#[expect(clippy::cast_possible_truncation, reason = "a short frame")]
fn speak(port: &mut dyn Port, frame: &[u8]) -> bool {
    let mut write = |buffers: &mut [&mut [u8]]| {
        for buffer in buffers {
            buffer.copy_from_slice(frame);
        }
    };
    port.send(1, frame.len() as u16, &mut write) == 1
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
