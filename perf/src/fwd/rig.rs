//! A gateway without devices: the daemon's control plane, and workers that forward frames in memory.

use std::sync::Arc;
use std::time::Duration;

use bridge_model::compile::{
    CompileError, HostView, InterfaceView, Leases, Link, Numbering, Scope, StaticMacs, Tables,
    compile,
};
use bridge_model::lacp::Distribution;
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{BridgePortId, Epoch, Fid, InterfaceId, InvalidName, MacAddr, Name};
use fwd::counters::{CounterLayout, CounterSlots, WorkerCounters, counters};
use fwd::mac::{Isa, LearnEvent, MacWriter, Seed, TableError};
use fwd::{
    FrameBurst, Image, ImageError, ImageReceiver, Io, LEARN_RING, Learner, LearnerOptions,
    Publisher, Worker, WorkerParts, publication,
};
use rtrb::{Producer, RingBuffer};

use super::buffer::PoolFrame;

/// A benchmark scenario could not be set up, or did not forward as expected.
#[derive(Debug, thiserror::Error)]
pub enum SceneError {
    /// The site document is invalid.
    #[error("the site of the scene is wrong:\n{0}")]
    Site(String),
    /// The site could not be compiled for the host.
    #[error(transparent)]
    Compile(#[from] CompileError),
    /// The tables do not fit the image.
    #[error(transparent)]
    Image(#[from] ImageError),
    /// No memory for the MAC table.
    #[error(transparent)]
    Table(#[from] TableError),
    /// A name in the benchmark scenario is invalid.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// A test frame of the benchmark scenario cannot be built.
    #[error("a frame of the scene cannot be built: {0}")]
    Frame(&'static str),
    /// Frame or copy counts differ from the expected ones, so the measurement is invalid.
    #[error(
        "{sent} frames were sent and {copies} copies made of {offered} frames offered: expected {expected} and {expected_copies}"
    )]
    Lost {
        /// Frames offered.
        offered: u64,
        /// Frames sent by the expected interface.
        sent: u64,
        /// Frames expected to be sent.
        expected: u64,
        /// Copies requested.
        copies: u64,
        /// Copies expected.
        expected_copies: u64,
    },
    /// The benchmark scenario cannot run in this process.
    #[error("this scene needs DPDK: count it with `./scripts/bench instructions`")]
    NeedsDpdk,
    /// Flows were not spread over the uplinks.
    #[error("one of the uplinks sent no frame")]
    IdleUplink,
    /// The frame accounting does not balance.
    #[error("the counters of the forwarder do not add up")]
    Unbalanced,
    /// Not all MACs were learned in time.
    #[error("{learned} of {stations} stations were learned")]
    NotLearned {
        /// MACs in the table.
        learned: u64,
        /// MACs that sent frames.
        stations: u64,
    },
    /// A thread of the benchmark scenario died.
    #[error("a thread of the scene ended before its time")]
    Thread,
    /// A wait timed out after seconds, although it normally takes microseconds.
    #[error("waited in vain until {0}")]
    Late(&'static str),
    /// Transparent huge pages could not be disabled.
    #[error("cannot turn transparent huge pages off for this process: {0}")]
    Pages(nix::Error),
}

impl SceneError {
    /// Fails unless every offered frame was sent and none was copied, as expected between known MACs.
    pub const fn check_all_sent(offered: u64, sent: u64, copies: u64) -> Result<(), Self> {
        if sent == offered && copies == 0 {
            return Ok(());
        }
        Err(Self::Lost { offered, sent, expected: offered, copies, expected_copies: 0 })
    }
}

/// Initial and maximum size of the MAC table.
#[derive(Clone, Copy, Debug)]
pub(super) struct TableSize {
    /// Base-2 logarithm of the initial number of buckets.
    pub(super) log2: u32,
    /// Base-2 logarithm of the maximum number of buckets.
    pub(super) max_log2: u32,
}

impl TableSize {
    /// Returns the size of a table that does not grow.
    pub(super) const fn fixed(log2: u32) -> Self {
        Self { log2, max_log2: log2 }
    }

    /// Returns the size that a table grows to for `end_hosts` MACs, in a daemon configured for 100 million.
    pub(super) fn for_macs(end_hosts: usize) -> Self {
        let most = MacWriter::log2_for(end_hosts.max(100_000_000) as u64);
        Self::fixed(MacWriter::log2_for(end_hosts as u64 * 5 / 4).min(most))
    }
}

/// The control plane: compiles the site, publishes images and learns MACs.
#[derive(Debug)]
pub(super) struct Control {
    pub(super) learner: Learner,
    pub(super) tables: Tables,
    pub(super) image: Arc<Image>,
    topology: Topology,
    view: HostView,
    numbering: Numbering,
    layout: CounterLayout,
    slots: CounterSlots,
    publisher: Publisher,
    is_quiesced: bool,
}

/// A worker with its counters and simulated clock.
#[derive(Debug)]
pub(super) struct Forwarder {
    pub(super) worker: Worker<PoolFrame>,
    pub(super) counters: Arc<WorkerCounters>,
    /// Simulated time: one tick per burst.
    ticks: u64,
}

impl Forwarder {
    /// Runs one worker iteration for each burst.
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
            self.worker.serve_backlog(io, self.ticks);
        }
    }

    /// Whether the frame accounting balances.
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

/// The deadline of the lease on the trunk, which is the first interface, in ticks.
const LEASE_END: u64 = 1 << 62;

fn all_leases(topology: &Topology) -> Leases {
    let mut leases = Leases::none();
    for link in topology.vlan_links.keys() {
        leases.open.entry(link.gateway_bridge.clone()).or_default().insert(link.vid);
    }
    leases
}

impl Control {
    /// Starts the host `gw` of `site` with the given interfaces and number of workers. If the site has other hosts,
    /// `gw` holds a lease on every VLAN, which outlasts the benchmark.
    pub(super) fn start(
        site: &str,
        interfaces: impl IntoIterator<Item = String>,
        table_size: TableSize,
        isa: Isa,
        workers: usize,
    ) -> Result<(Self, Vec<Forwarder>), SceneError> {
        let (topology, mut view) = (parse(site)?, view(interfaces)?);
        view.lags_up.extend(topology.lags.keys().cloned());
        view.leases = (topology.hosts.len() > 1).then(|| all_leases(&topology));
        let mut numbering = Numbering::default();
        let tables = compile(&topology, &view, &mut numbering)?.tables;
        // Reserve counters for ports that later changes add.
        let ports = u16::try_from(tables.ports.len() + tables.interfaces.len() + 4096);
        let layout = CounterLayout { ports: ports.unwrap_or(u16::MAX), trunks: 2 };
        let mut learner = Learner::new(&LearnerOptions {
            log2_buckets: table_size.log2,
            max_log2_buckets: table_size.max_log2,
            seed: Seed::predictable(7),
            layout,
        })?;
        if view.leases.is_some() {
            learner.live().set_lease(InterfaceId(0), LEASE_END);
            learner.live().set_earliest_deadline(LEASE_END);
        }
        let mut slots = CounterSlots::new(layout);
        let parts = learner.image_parts(Epoch(1), &mut slots, TICKS_PER_SECOND);
        let image = Arc::new(Image::build(&tables, parts)?);
        learner.install(&image, &StaticMacs::new(), Duration::ZERO);
        let (publisher, receivers) = publication(workers, &image);
        let is_quiesced = false;
        let mut control = Self {
            learner,
            tables,
            image,
            topology,
            view,
            numbering,
            layout,
            slots,
            publisher,
            is_quiesced,
        };
        let forwarder = |receiver| {
            let (parts, counters) = control.worker_parts(receiver, isa);
            Forwarder { worker: Worker::new(parts), counters, ticks: 0 }
        };
        let forwarders = receivers.into_iter().map(forwarder).collect();
        Ok((control, forwarders))
    }

    /// Returns the inputs of a worker that gets its images from `receiver`, and its counters.
    pub(super) fn worker_parts(
        &mut self,
        receiver: ImageReceiver,
        isa: Isa,
    ) -> (WorkerParts, Arc<WorkerCounters>) {
        let (writer, counters) = counters(self.layout);
        let parts = WorkerParts {
            receiver,
            learn: self.add_learn_ring(),
            punt: RingBuffer::new(1).0,
            protocol: RingBuffer::new(1).0,
            samples: RingBuffer::new(1).0,
            counters: writer,
            isa,
            interfaces: self.tables.interfaces.len(),
            ticks_per_second: TICKS_PER_SECOND,
        };
        (parts, counters)
    }

    /// Resolves the next hop of every path to every peer to `mac`.
    pub(super) fn resolve_next_hops(&self, mac: MacAddr) {
        let underlay = &self.tables.underlay;
        for path in underlay.peers.iter().flat_map(|peer| &peer.paths) {
            let link = &underlay.links[path.link.index()];
            let key = (link.interface, link.vlan, path.next_hop);
            self.learner.live().underlay().next_hop(key).set(Some(mac));
        }
    }

    /// Makes `members` of a LAG collect and distribute, as LACP would.
    pub(super) fn activate_lag(
        &self,
        name: &str,
        members: &[InterfaceId],
    ) -> Result<(), SceneError> {
        let (lags, name) = (self.learner.live().lags(), name.parse()?);
        let mut distribution = Distribution::default();
        distribution.set(members);
        lags.lag(&name).distribute(&distribution);
        for member in members {
            lags.member(&name, *member).set_collecting(true);
        }
        Ok(())
    }

    /// Returns the number of learned MACs.
    pub(super) fn learned(&self) -> u64 {
        self.image.fids().map(|fid| self.learner.learned_in_fid(fid)).sum()
    }

    /// Returns the first learning domain and its first bridge port.
    pub(super) fn first_bridge_port(&self) -> Option<(Fid, BridgePortId)> {
        let fid = self.image.fids().next()?;
        Some((fid, self.image.bridge_ports(fid).next()?.0))
    }

    /// Adds a learn ring, for a worker or to inject learn events without one.
    pub(super) fn add_learn_ring(&mut self) -> Producer<LearnEvent> {
        let (learn, ring) = RingBuffer::new(LEARN_RING);
        self.learner.add_ring(ring);
        learn
    }

    /// Compiles `site` and publishes it to all workers.
    pub(super) fn apply(&mut self, site: &str, now: Duration) -> Result<(), SceneError> {
        self.topology = parse(site)?;
        self.publish(now)
    }

    /// Flushes the MACs of `scope` on all workers.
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

    /// Whether every worker runs the last published image.
    pub(super) fn is_programmed(&mut self) -> bool {
        self.publisher.poll();
        self.publisher.is_quiescent()
    }

    /// Runs one iteration of the daemon's control loop. Returns how long the learner would sleep.
    pub(super) fn poll(&mut self, now: Duration) -> Result<Duration, SceneError> {
        let outcome = self.learner.poll(now);
        let pause = outcome.pause();
        if let Some(released) = outcome.released {
            self.numbering.release(&released.bridge_ports, &released.fids);
        }
        if outcome.rebuild {
            self.publish(now)?;
        }
        self.publisher.poll();
        if !self.is_quiesced && self.publisher.is_quiescent() {
            self.learner.mark_quiescent();
            self.is_quiesced = true;
        }
        Ok(pause)
    }
}

/// Nominal tick rate given to the workers, whose clock counts bursts.
const TICKS_PER_SECOND: u64 = 1_000_000_000;

/// A gateway with one worker, on one thread.
#[derive(Debug)]
pub(super) struct Rig {
    pub(super) control: Control,
    pub(super) forwarder: Forwarder,
}

impl Rig {
    /// Creates a gateway with a MAC table sized for `end_hosts` MACs.
    pub(super) fn new(
        site: &str,
        interfaces: impl IntoIterator<Item = String>,
        end_hosts: usize,
        isa: Isa,
    ) -> Result<Self, SceneError> {
        Self::with_table_size(site, interfaces, TableSize::for_macs(end_hosts), isa)
    }

    pub(super) fn with_table_size(
        site: &str,
        interfaces: impl IntoIterator<Item = String>,
        table_size: TableSize,
        isa: Isa,
    ) -> Result<Self, SceneError> {
        let (control, forwarders) = Control::start(site, interfaces, table_size, isa, 1)?;
        let forwarder = forwarders.into_iter().next().ok_or(SceneError::Thread)?;
        Ok(Self { control, forwarder })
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
