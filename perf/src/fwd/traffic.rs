//! Traffic source and sink for frames between end hosts on a trunk and on an access port.

use std::sync::Arc;

use bridge_model::types::InterfaceId;
use fwd::frame::{BURST, FrameBurst, Io as _};
use serde::Serialize;

use super::ablation::Batch;
use super::buffer::{PoolFrame, Sink};
use super::rig::{Forwarder, SceneError, shuffled};
use crate::stats::{as_float, undisturbed};

pub(super) const TRUNK: InterfaceId = InterfaceId(0);
pub(super) const ACCESS: InterfaceId = InterfaceId(1);
/// Length of a tagged frame without FCS: a minimum 64-byte frame plus its tag.
const TAGGED_BYTES: u16 = 60 + 4;
const UNTAGGED_BYTES: u16 = 60;
/// Bursts between two time stamps, so that reading the clock adds almost nothing per packet. Each batch reuses the same
/// buffers.
pub(super) const BATCH: usize = 512 / BURST;

/// Direction of the benchmark traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Direction {
    /// From the trunk to the access port, popping the tag.
    TrunkToAccess,
    /// From the access port to the trunk, pushing the tag.
    AccessToTrunk,
}

impl Direction {
    pub const ALL: [Self; 2] = [Self::TrunkToAccess, Self::AccessToTrunk];

    /// Returns the name used in reports.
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

/// The order in which end hosts send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// A pseudo-random order that is the same in every run.
    Random,
    /// Ascending order of MAC address.
    Incremental,
}

impl Order {
    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Random => "random",
            Self::Incremental => "incremental",
        }
    }

    /// Returns the numbers of `end_hosts` end hosts in this order.
    pub(super) fn of(self, end_hosts: usize) -> Arc<[u32]> {
        match self {
            Self::Random => shuffled(end_hosts).into(),
            Self::Incremental => (0..u32::try_from(end_hosts).unwrap_or(u32::MAX)).collect(),
        }
    }
}

/// Returns the header and length of a frame from end host `from` on the ingress port to end host `to` on the egress
/// port.
#[inline]
fn head(direction: Direction, from: u32, to: u32) -> ([u8; 18], u16) {
    let (trunk, access) = (0x02_u8, 0x06_u8);
    let (source, destination, len) = match direction {
        Direction::TrunkToAccess => (trunk, access, TAGGED_BYTES),
        Direction::AccessToTrunk => (access, trunk, UNTAGGED_BYTES),
    };
    let ([f0, f1, f2, f3], [t0, t1, t2, t3]) = (from.to_be_bytes(), to.to_be_bytes());
    let tag: [u8; 6] = match direction {
        Direction::TrunkToAccess => [0x81, 0x00, 0x60, 0x64, 0x08, 0x00],
        Direction::AccessToTrunk => [0x08, 0x00, 0x45, 0x00, 0x00, 0x2e],
    };
    let [a, b, c, d, e, f] = tag;
    let head = [destination, 0, t0, t1, t2, t3, source, 0, f0, f1, f2, f3, a, b, c, d, e, f];
    (head, len)
}

/// Cycles per packet of one run, and the number of packets sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) forward: f64,
    pub(super) whole: f64,
    pub(super) sent: u64,
}

/// Duration of each batch, in TSC ticks.
#[derive(Debug)]
pub(super) struct Times {
    forward: Vec<u64>,
    whole: Vec<u64>,
}

impl Times {
    /// Preallocates for `batches` batches, so that nothing is allocated during the measurement.
    pub(super) fn new(batches: usize) -> Self {
        Self { forward: Vec::with_capacity(batches), whole: Vec::with_capacity(batches) }
    }

    /// Records a batch that ends now. The source started at `begin`, and forwarding started at `before`.
    #[inline]
    pub(super) fn record(&mut self, begin: u64, before: u64) {
        let end = fwd::time_stamp();
        self.forward.push(end - before);
        self.whole.push(end - begin);
    }

    /// Returns the cycles per packet over the batches that were not preempted.
    pub(super) fn run(self, sent: u64) -> Run {
        let each = |times| undisturbed(times) / as_float(frames(1));
        Run { forward: each(self.forward), whole: each(self.whole), sent }
    }
}

/// The pattern of source and destination pairs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Pairs {
    /// Each end host sends to the host at the mirrored position in the sending order: first to last, and so on.
    Spread,
    /// All end hosts send to one.
    ToOne,
    /// One end host sends to all.
    FromOne,
}

/// Number of the single end host in `ToOne` and `FromOne`.
const SINGLE_HOST: u32 = u32::MAX;

/// A source and a sink for one worker.
#[derive(Debug)]
pub(super) struct Traffic {
    pub(super) sink: Sink,
    /// Frames that are received but not yet forwarded.
    pub(super) waiting: Vec<FrameBurst<PoolFrame>>,
    /// The end host numbers in sending order. The same numbers are used behind the trunk and behind the access port.
    pub(super) order: Arc<[u32]>,
    pub(super) next: usize,
    pub(super) pairs: Pairs,
}

impl Traffic {
    /// Creates traffic between end hosts with the numbers in `order`, behind both the trunk and the access port.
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
            let end_host = self.order.get(self.next).copied().unwrap_or(0);
            let (from, to) = match self.pairs {
                Pairs::Spread => {
                    let opposite = self.order.len() - 1 - self.next;
                    (end_host, self.order.get(opposite).copied().unwrap_or(0))
                }
                Pairs::ToOne => (end_host, SINGLE_HOST),
                Pairs::FromOne => (SINGLE_HOST, end_host),
            };
            self.next += 1;
            let (head, len) = head(direction, from, to);
            frame.receive(head, len);
        }
    }

    /// Forwards the batch.
    #[inline]
    pub(super) fn forward(&mut self, forwarder: &mut Forwarder, direction: Direction) {
        forwarder.forward(&mut self.sink, direction.ingress(), &mut self.waiting);
    }

    /// Generates a batch for the caller to forward.
    pub(super) fn batch<'s>(
        &'s mut self,
        forwarder: &'s mut Forwarder,
        direction: Direction,
    ) -> Batch<'s> {
        self.fill(direction);
        let ends = (direction.ingress(), direction.egress());
        Batch { forwarder, bursts: &mut self.waiting, ends, sink: &mut self.sink }
    }

    /// Runs only the forwarder. Callgrind counts the instructions inside functions of this name.
    #[inline(never)]
    pub(super) fn counted_forwarding(&mut self, forwarder: &mut Forwarder, direction: Direction) {
        self.forward(forwarder, direction);
    }

    /// Forwards at least `bursts` bursts, in whole batches. Returns the number of frames offered.
    pub(super) fn send_bursts(
        &mut self,
        forwarder: &mut Forwarder,
        direction: Direction,
        bursts: usize,
    ) -> u64 {
        let batches = bursts.div_ceil(BATCH);
        for _ in 0..batches {
            self.fill(direction);
            self.forward(forwarder, direction);
        }
        frames(batches)
    }

    /// Forwards `bursts` bursts with `forward`, timing each batch. Fails if a frame is flooded or does not leave on the
    /// expected interface.
    #[inline]
    pub(super) fn run(
        &mut self,
        forwarder: &mut Forwarder,
        direction: Direction,
        bursts: usize,
        forward: impl Fn(&mut Self, &mut Forwarder, Direction),
    ) -> Result<Run, SceneError> {
        let sent = self.sink.sent;
        let batches = bursts.div_ceil(BATCH);
        let mut times = Times::new(batches);
        for _ in 0..batches {
            let begin = fwd::time_stamp();
            self.fill(direction);
            let before = fwd::time_stamp();
            forward(self, forwarder, direction);
            times.record(begin, before);
        }
        let offered = frames(batches);
        let egress = direction.egress().index();
        let (sent, copies) = (self.sink.sent[egress] - sent[egress], self.sink.copies);
        SceneError::check_all_sent(offered, sent, copies)?;
        forwarder.is_balanced().then(|| times.run(sent)).ok_or(SceneError::Unbalanced)
    }

    /// Measures the baseline: source and sink without the forwarder.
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
            times.record(begin, before);
        }
        times.run(0).whole
    }
}

/// Returns the number of frames in `batches` batches.
pub(super) const fn frames(batches: usize) -> u64 {
    (batches * BATCH * BURST) as u64
}
