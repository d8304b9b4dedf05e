//! Frames between stations of a trunk and stations of an access port, and where they end up.

use std::sync::Arc;

use bridge_model::types::InterfaceId;
use fwd::frame::{BURST, FrameBurst, Io as _};
use serde::Serialize;

use super::ablation::Batch;
use super::buffer::{PoolFrame, Sink};
use super::rig::{Hand, SceneError, shuffled};
use crate::stats::{as_float, undisturbed};

pub(super) const TRUNK: InterfaceId = InterfaceId(0);
pub(super) const ACCESS: InterfaceId = InterfaceId(1);
/// Octets of a tagged frame without frame check sequence: 64 on the wire.
const TAGGED_OCTETS: u16 = 60 + 4;
const UNTAGGED_OCTETS: u16 = 60;
/// Bursts between two time stamps, so that reading the clock costs next to nothing per packet. Their
/// buffers go round.
pub(super) const BATCH: usize = 512 / BURST;

/// Which way frames go.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// In by the trunk, tag popped, out by the access port.
    TrunkToAccess,
    /// In by the access port, tag pushed, out by the trunk.
    AccessToTrunk,
}

impl Direction {
    /// Both.
    pub const ALL: [Self; 2] = [Self::TrunkToAccess, Self::AccessToTrunk];

    /// As printed.
    pub const fn name(self) -> &'static str {
        match self {
            Self::TrunkToAccess => "trunk -> access (pop)",
            Self::AccessToTrunk => "access -> trunk (push)",
        }
    }

    pub(super) const fn ingress(self) -> InterfaceId {
        match self {
            Self::TrunkToAccess => TRUNK,
            Self::AccessToTrunk => ACCESS,
        }
    }

    pub(super) const fn egress(self) -> InterfaceId {
        match self {
            Self::TrunkToAccess => ACCESS,
            Self::AccessToTrunk => TRUNK,
        }
    }
}

/// In which order stations take turns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// At random, but the same in every run.
    Random,
    /// One address after another.
    Incremental,
}

impl Order {
    /// As printed.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Random => "random",
            Self::Incremental => "incremental",
        }
    }

    /// The numbers of so many stations.
    pub(super) fn of(self, stations: usize) -> Arc<[u32]> {
        match self {
            Self::Random => shuffled(stations).into(),
            Self::Incremental => (0..u32::try_from(stations).unwrap_or(u32::MAX)).collect(),
        }
    }
}

/// A frame of a station of one side to one of the other.
#[inline]
fn head(direction: Direction, from: u32, to: u32) -> ([u8; 18], u16) {
    let (trunk, access) = (0x02_u8, 0x06_u8);
    let (source, destination, octets) = match direction {
        Direction::TrunkToAccess => (trunk, access, TAGGED_OCTETS),
        Direction::AccessToTrunk => (access, trunk, UNTAGGED_OCTETS),
    };
    let ([f0, f1, f2, f3], [t0, t1, t2, t3]) = (from.to_be_bytes(), to.to_be_bytes());
    let tag: [u8; 6] = match direction {
        Direction::TrunkToAccess => [0x81, 0x00, 0x60, 0x64, 0x08, 0x00],
        Direction::AccessToTrunk => [0x08, 0x00, 0x45, 0x00, 0x00, 0x2e],
    };
    let [a, b, c, d, e, f] = tag;
    let head = [destination, 0, t0, t1, t2, t3, source, 0, f0, f1, f2, f3, a, b, c, d, e, f];
    (head, octets)
}

/// Cycles per packet of one run, and how many packets left.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) forward: f64,
    pub(super) whole: f64,
    pub(super) sent: u64,
}

/// How long each batch took.
#[derive(Debug)]
pub(super) struct Times {
    forward: Vec<u64>,
    whole: Vec<u64>,
}

impl Times {
    /// For so many batches: while they run nothing is allocated.
    pub(super) fn new(batches: usize) -> Self {
        Self { forward: Vec::with_capacity(batches), whole: Vec::with_capacity(batches) }
    }

    /// A batch ends now; the source began to fill it then, and it was handed over then.
    #[inline]
    pub(super) fn note(&mut self, begin: u64, before: u64) {
        let end = fwd::time_stamp();
        self.forward.push(end - before);
        self.whole.push(end - begin);
    }

    /// Cycles per packet of those that had the core all the time.
    pub(super) fn run(self, sent: u64) -> Run {
        let each = |times| undisturbed(times) / as_float(frames(1));
        Run { forward: each(self.forward), whole: each(self.whole), sent }
    }
}

/// Who talks to whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pairs {
    /// Each station to another one, as far away in the table as can be.
    Spread,
    /// All to one station.
    ToOne,
    /// One station to all.
    FromOne,
}

/// Who it is, if one station talks to all.
const THE_ONE: u32 = u32::MAX;

/// A source and a sink for one worker.
#[derive(Debug)]
pub(super) struct Traffic {
    pub(super) sink: Sink,
    /// Received, not yet forwarded.
    waiting: Vec<FrameBurst<PoolFrame>>,
    /// Stations of each side.
    pub(super) order: Arc<[u32]>,
    pub(super) next: usize,
    pub(super) pairs: Pairs,
}

impl Traffic {
    /// Between the stations with these numbers on either side.
    pub(super) fn new(order: Arc<[u32]>) -> Self {
        let waiting = (0..BATCH).map(|_| FrameBurst::new()).collect();
        Self { sink: Sink::new(BATCH), waiting, order, next: 0, pairs: Pairs::Spread }
    }

    /// Makes a batch of frames.
    #[inline]
    pub(super) fn fill(&mut self, direction: Direction) {
        self.sink.filled = 0;
        for (burst, home) in self.waiting.iter_mut().zip(&mut self.sink.pool) {
            std::mem::swap(burst, home);
        }
        for frame in self.waiting.iter_mut().flatten() {
            if self.next >= self.order.len() {
                self.next = 0;
            }
            let station = self.order.get(self.next).copied().unwrap_or(0);
            let (from, to) = match self.pairs {
                Pairs::Spread => {
                    let opposite = self.order.len() - 1 - self.next;
                    (station, self.order.get(opposite).copied().unwrap_or(0))
                }
                Pairs::ToOne => (station, THE_ONE),
                Pairs::FromOne => (THE_ONE, station),
            };
            self.next += 1;
            let (head, octets) = head(direction, from, to);
            frame.receive(head, octets);
        }
    }

    /// Forwards the batch.
    #[inline]
    pub(super) fn forward(&mut self, hand: &mut Hand, direction: Direction) {
        hand.forward(&mut self.sink, direction.ingress(), &mut self.waiting);
    }

    /// Makes a batch for somebody else to forward.
    pub(super) fn batch<'s>(&'s mut self, hand: &'s mut Hand, direction: Direction) -> Batch<'s> {
        self.fill(direction);
        let ends = (direction.ingress(), direction.egress());
        Batch { hand, bursts: &mut self.waiting, ends, sink: &mut self.sink }
    }

    /// The forwarder and nothing else: what runs in here is what `instructions` counts.
    #[inline(never)]
    pub(super) fn counted_forwarding(&mut self, hand: &mut Hand, direction: Direction) {
        self.forward(hand, direction);
    }

    /// At least `bursts` bursts, in whole batches; how many frames were offered.
    pub(super) fn turns(&mut self, hand: &mut Hand, direction: Direction, bursts: usize) -> u64 {
        let batches = bursts.div_ceil(BATCH);
        for _ in 0..batches {
            self.fill(direction);
            self.forward(hand, direction);
        }
        frames(batches)
    }

    /// Forwards `bursts` bursts by `forward`, with time stamps around each batch. Every frame has to leave
    /// by the interface that it should leave by, and nothing may be flooded.
    #[inline]
    pub(super) fn run(
        &mut self,
        hand: &mut Hand,
        direction: Direction,
        bursts: usize,
        forward: impl Fn(&mut Self, &mut Hand, Direction),
    ) -> Result<Run, SceneError> {
        let sent = self.sink.sent;
        let batches = bursts.div_ceil(BATCH);
        let mut times = Times::new(batches);
        for _ in 0..batches {
            let begin = fwd::time_stamp();
            self.fill(direction);
            let before = fwd::time_stamp();
            forward(self, hand, direction);
            times.note(begin, before);
        }
        let offered = frames(batches);
        let egress = direction.egress().index();
        let (sent, copies) = (self.sink.sent[egress] - sent[egress], self.sink.copies);
        SceneError::unless_all_left(offered, sent, copies)?;
        hand.is_balanced().then(|| times.run(sent)).ok_or(SceneError::Unbalanced)
    }

    /// The same without the forwarder: the source fills, the sink takes back.
    pub(super) fn run_empty(&mut self, direction: Direction, bursts: usize) -> f64 {
        let batches = bursts.div_ceil(BATCH);
        let mut times = Times::new(batches);
        for _ in 0..batches {
            let begin = fwd::time_stamp();
            self.fill(direction);
            let before = fwd::time_stamp();
            for burst in &mut self.waiting {
                self.sink.transmit(direction.ingress(), std::hint::black_box(burst));
            }
            times.note(begin, before);
        }
        times.run(0).whole
    }
}

/// Frames in so many batches.
pub(super) const fn frames(batches: usize) -> u64 {
    (batches * BATCH * BURST) as u64
}
