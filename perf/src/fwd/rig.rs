//! A gateway without devices: the control side as the daemon has it, and workers that forward frames in memory.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{
    CompileError, HostView, InterfaceView, Link, Numbering, Scope, StaticMacs, Tables, compile,
};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{Epoch, Fid, InterfaceId, InvalidName, MacAddr, MemberId, Name};
use fwd::counters::{CounterLayout, CounterSlots, WorkerCounters, counters};
use fwd::mac::{Isa, LearnEvent, MacWriter, Seed, TableError};
use fwd::{
    FrameBurst, Image, ImageError, Io, LEARN_RING, Learner, LearnerOptions, Publisher, Worker,
    WorkerParts, publication,
};
use rtrb::{Producer, RingBuffer};

use super::buffer::PoolFrame;

/// The scene could not be set up, or does not behave as a scene of known stations has to.
#[derive(Debug, thiserror::Error)]
pub enum SceneError {
    /// The site's text is refused.
    #[error("the site of the scene is wrong:\n{0}")]
    Site(String),
    /// The site does not fit one host.
    #[error(transparent)]
    Compile(#[from] CompileError),
    /// The tables do not fit the image.
    #[error(transparent)]
    Image(#[from] ImageError),
    /// No memory for the MAC table.
    #[error(transparent)]
    Table(#[from] TableError),
    /// A name of the scene is no name.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// A frame of the scene cannot be built.
    #[error("a frame of the scene cannot be built: {0}")]
    Frame(&'static str),
    /// The figure would be one of something else.
    #[error(
        "{sent} frames were sent and {copies} copies made of {offered} frames offered: expected {expected} and {expected_copies}"
    )]
    Lost {
        /// Frames offered.
        offered: u64,
        /// Frames sent by the expected interface.
        sent: u64,
        /// Frames that had to be sent.
        expected: u64,
        /// Copies called for.
        copies: u64,
        /// Copies that had to be made.
        expected_copies: u64,
    },
    /// Frames vanished, or came from nowhere.
    #[error("the counters of the forwarder do not add up")]
    Unbalanced,
    /// Learning took longer than it may.
    #[error("{learned} of {stations} stations were learned")]
    NotLearned {
        /// Stations in the table.
        learned: u64,
        /// Stations that sent.
        stations: u64,
    },
    /// A thread of the scene died.
    #[error("a thread of the scene ended before its time")]
    Thread,
    /// Something that takes microseconds did not happen within seconds.
    #[error("waited in vain until {0}")]
    Late(&'static str),
    /// The kernel would not leave out huge pages.
    #[error("cannot turn transparent huge pages off for this process: {0}")]
    Pages(nix::Error),
}

impl SceneError {
    /// Between known stations every frame is sent, and none is copied.
    pub(super) const fn unless_all_left(offered: u64, sent: u64, copies: u64) -> Result<(), Self> {
        if sent == offered && copies == 0 {
            return Ok(());
        }
        Err(Self::Lost { offered, sent, expected: offered, copies, expected_copies: 0 })
    }
}

/// How large the MAC table is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Room {
    /// Base-2 logarithm of the buckets to begin with.
    pub(super) log2: u32,
    /// It grows up to here.
    pub(super) max_log2: u32,
}

impl Room {
    /// Of a table that does not grow.
    pub(super) const fn fixed(log2: u32) -> Self {
        Self { log2, max_log2: log2 }
    }

    /// What a table has grown to when it holds so many stations, in a daemon that is told to expect 100 million.
    pub(super) fn for_stations(stations: usize) -> Self {
        let most = MacWriter::log2_for(stations.max(100_000_000) as u64);
        Self::fixed(MacWriter::log2_for(stations as u64 * 5 / 4).min(most))
    }
}

/// What compiles, publishes and learns.
#[derive(Debug)]
pub(super) struct Control {
    pub(super) learner: Learner,
    pub(super) tables: Tables,
    pub(super) image: Arc<Image>,
    topology: Topology,
    view: HostView,
    numbering: Numbering,
    slots: CounterSlots,
    publisher: Publisher,
    is_quiesced: bool,
}

/// What forwards.
#[derive(Debug)]
pub(super) struct Hand {
    pub(super) worker: Worker<PoolFrame>,
    pub(super) counters: Arc<WorkerCounters>,
    /// Its time: a count of turns.
    ticks: u64,
}

impl Hand {
    /// A turn of the worker for each burst.
    #[inline]
    pub(super) fn forward(
        &mut self,
        io: &mut impl Io<Frame = PoolFrame>,
        ingress: InterfaceId,
        bursts: &mut [FrameBurst<PoolFrame>],
    ) {
        for burst in bursts {
            self.ticks += 1;
            self.worker.poll_image();
            self.worker.burst(io, ingress, burst, self.ticks);
            self.worker.flush(io, self.ticks);
        }
    }

    /// Every frame ended somewhere.
    pub(super) fn is_balanced(&self) -> bool {
        self.counters.snapshot().accounting().difference() == 0
    }
}

fn view(interfaces: impl IntoIterator<Item = String>) -> Result<HostView, InvalidName> {
    let view = |(number, name): (u64, String)| -> Result<_, InvalidName> {
        let name: Name = name.parse()?;
        let mac = MacAddr::from_u64(0x0200_0000_ff00 + number);
        Ok(InterfaceView { name, mtu: 9000, mac, link: Link::Up })
    };
    let interfaces = (0..).zip(interfaces).map(view).collect::<Result<_, _>>()?;
    Ok(HostView::new("gw".parse()?, interfaces))
}

fn parse(text: &str) -> Result<Topology, SceneError> {
    site::parse("site.yaml", text).map_err(|errors| SceneError::Site(errors.to_string()))
}

impl Control {
    /// The host `gw` of this site, with these interfaces and so many workers.
    pub(super) fn start(
        site: &str,
        interfaces: impl IntoIterator<Item = String>,
        room: Room,
        isa: Isa,
        workers: usize,
    ) -> Result<(Self, Vec<Hand>), SceneError> {
        let (topology, mut view) = (parse(site)?, view(interfaces)?);
        view.lags_up.extend(topology.lags.keys().cloned());
        let mut numbering = Numbering::default();
        let tables = compile(&topology, &view, &mut numbering)?.tables;
        // Room for what later sites have.
        let ports = u16::try_from(tables.ports.len() + tables.interfaces.len() + 4096);
        let layout = CounterLayout { ports: ports.unwrap_or(u16::MAX), trunks: 2 };
        let mut learner = Learner::new(&LearnerOptions {
            log2_buckets: room.log2,
            max_log2_buckets: room.max_log2,
            seed: Seed::predictable(7),
            layout,
        })?;
        let mut slots = CounterSlots::new(layout);
        let parts = learner.image_parts(Epoch(1), &mut slots, TICKS_PER_SECOND);
        let image = Arc::new(Image::build(&tables, parts)?);
        learner.install(&image, &StaticMacs::new(), Duration::ZERO);
        let (publisher, receivers) = publication(workers, &image);
        let hand = |receiver| {
            let (learn, ring) = RingBuffer::new(LEARN_RING);
            learner.add_ring(ring);
            let (writer, counters) = counters(layout);
            let worker = Worker::new(WorkerParts {
                receiver,
                learn,
                punt: RingBuffer::new(1).0,
                protocol: RingBuffer::new(1).0,
                samples: RingBuffer::new(1).0,
                counters: writer,
                isa,
                interfaces: tables.interfaces.len(),
                ticks_per_second: TICKS_PER_SECOND,
            });
            Hand { worker, counters, ticks: 0 }
        };
        let hands = receivers.into_iter().map(hand).collect();
        let is_quiesced = false;
        let control = Self {
            learner,
            tables,
            image,
            topology,
            view,
            numbering,
            slots,
            publisher,
            is_quiesced,
        };
        Ok((control, hands))
    }

    /// Stations in the MAC table.
    pub(super) fn learned(&self) -> u64 {
        self.image.fids().map(|fid| self.learner.learned_in_fid(fid)).sum()
    }

    /// Some place where stations can be.
    pub(super) fn place(&self) -> Option<(Fid, MemberId)> {
        let fid = self.image.fids().next()?;
        Some((fid, self.image.members(fid).next()?.0))
    }

    /// A way to report stations beside the workers.
    pub(super) fn informant(&mut self) -> Producer<LearnEvent> {
        let (learn, ring) = RingBuffer::new(LEARN_RING);
        self.learner.add_ring(ring);
        learn
    }

    /// Has all workers run another site.
    pub(super) fn apply(&mut self, site: &str, now: Duration) -> Result<(), SceneError> {
        self.topology = parse(site)?;
        self.publish(now)
    }

    /// Has all workers forget the stations of a scope.
    pub(super) fn flush(&mut self, scope: &Scope, now: Duration) -> Result<(), SceneError> {
        self.numbering.retire(&self.topology, scope);
        self.publish(now)
    }

    fn publish(&mut self, now: Duration) -> Result<(), SceneError> {
        let epoch = Epoch(self.publisher.published().0 + 1);
        let compiled = compile(&self.topology, &self.view, &mut self.numbering)?;
        self.tables = compiled.tables;
        let parts = self.learner.image_parts(epoch, &mut self.slots, TICKS_PER_SECOND);
        self.image = Arc::new(Image::build(&self.tables, parts)?);
        self.learner.install(&self.image, &StaticMacs::new(), now);
        self.publisher.publish(&self.image);
        self.learner.retire(self.numbering.retired(), self.numbering.retired_fids());
        self.is_quiesced = false;
        Ok(())
    }

    /// Every worker runs what was published last.
    pub(super) fn is_programmed(&mut self) -> bool {
        self.publisher.poll();
        self.publisher.is_quiescent()
    }

    /// What the daemon's threads do all the time. How long the learner would rest now.
    pub(super) fn turn(&mut self, now: Duration) -> Result<Duration, SceneError> {
        let turn = self.learner.turn(now);
        let pause = turn.pause();
        if let Some(released) = turn.released {
            self.numbering.release(&released.members, &released.fids);
        }
        if turn.rebuild {
            self.publish(now)?;
        }
        self.publisher.poll();
        if !self.is_quiesced && self.publisher.is_quiescent() {
            self.learner.quiesced();
            self.is_quiesced = true;
        }
        Ok(pause)
    }
}

/// What workers are told that a second has: their time is a count of bursts.
const TICKS_PER_SECOND: u64 = 1_000_000_000;

/// A gateway with one worker, on one thread.
#[derive(Debug)]
pub(super) struct Rig {
    pub(super) control: Control,
    pub(super) hand: Hand,
}

impl Rig {
    /// With a MAC table for so many stations.
    pub(super) fn new(
        site: &str,
        interfaces: impl IntoIterator<Item = String>,
        stations: usize,
        isa: Isa,
    ) -> Result<Self, SceneError> {
        Self::with_room(site, interfaces, Room::for_stations(stations), isa)
    }

    pub(super) fn with_room(
        site: &str,
        interfaces: impl IntoIterator<Item = String>,
        room: Room,
        isa: Isa,
    ) -> Result<Self, SceneError> {
        let (control, hands) = Control::start(site, interfaces, room, isa, 1)?;
        let hand = hands.into_iter().next().ok_or(SceneError::Thread)?;
        Ok(Self { control, hand })
    }
}

/// A permutation of 0..`count` that is the same in every run (Fisher-Yates with `SplitMix64`).
pub(super) fn shuffled(count: usize) -> Box<[u32]> {
    let mut order: Box<[u32]> = (0..u32::try_from(count).unwrap_or(u32::MAX)).collect();
    let mut state = 0x5eed_u64;
    for index in (1..order.len()).rev() {
        state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut word = state;
        word = (word ^ (word >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        word = (word ^ (word >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^= word >> 31;
        let other = word % (index as u64 + 1);
        order.swap(index, usize::try_from(other).unwrap_or(0));
    }
    order
}
