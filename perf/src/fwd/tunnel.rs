//! Encapsulation and decapsulation benchmark: each VLAN of a trunk has its own bridge and VNI.

mod frames;
mod setup;

use std::sync::Arc;
use std::time::Duration;

use bridge_model::types::InterfaceId;
use fwd::WorkerParts;
use fwd::counters::WorkerCounters;
use fwd::frame::{BURST, FrameBurst, Io as _};
use fwd::mac::Isa;
use serde::Serialize;

use super::Effort;
use super::ablation::Batch;
use super::buffer::{PoolFrame, Sink};
use super::rig::{self, Rig, SceneError};
use super::traffic::{BATCH, Run, Times, frames};
use crate::stats::Summary;
use frames::{Frames, NEIGHBOR};
pub use setup::{Checksums, Setup, Sibling, Sizes, Uplinks};

const TRUNK: InterfaceId = InterfaceId(0);
const UPLINKS: [InterfaceId; 2] = [InterfaceId(1), InterfaceId(2)];

/// The scenes with many peers, under the names that their instruction budgets have.
pub const SCENES: [(&str, Setup, Operation); 7] = [
    ("gateway-50", Setup::GATEWAY_50, Operation::Both),
    ("gateway-1000", Setup::GATEWAY_1000, Operation::Both),
    ("peers-encap", Setup::PEERS, Operation::Encapsulate),
    ("peers-decap", Setup::PEERS, Operation::Decapsulate),
    ("underlay-v6", Setup::UNDERLAY_V6, Operation::Both),
    ("underlay-lag", Setup::UNDERLAY_LAG, Operation::Both),
    ("underlay-ecmp", Setup::UNDERLAY_ECMP, Operation::Both),
];

/// Tunnel protocol and IP version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Encap {
    /// VXLAN over IPv4, without UDP checksum.
    VxlanV4,
    /// VXLAN over IPv6, with the UDP checksum that is the default for IPv6.
    VxlanV6,
    /// GRE over IPv4, with a key.
    GreV4,
    /// GRE over IPv6, with a key.
    GreV6,
}

impl Encap {
    pub const ALL: [Self; 4] = [Self::VxlanV4, Self::VxlanV6, Self::GreV4, Self::GreV6];

    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::VxlanV4 => "VXLAN, IPv4",
            Self::VxlanV6 => "VXLAN, IPv6, checksum",
            Self::GreV4 => "GRE, IPv4",
            Self::GreV6 => "GRE, IPv6",
        }
    }

    const fn is_vxlan(self) -> bool {
        matches!(self, Self::VxlanV4 | Self::VxlanV6)
    }

    const fn is_v4(self) -> bool {
        matches!(self, Self::VxlanV4 | Self::GreV4)
    }

    const fn kind(self) -> &'static str {
        if self.is_vxlan() { "vxlan" } else { "gre" }
    }
}

/// The tunnel operation to measure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Operation {
    /// From the trunk to the underlay: pops the tag and adds the tunnel headers.
    Encapsulate,
    /// From the underlay to the trunk: removes the tunnel headers and pushes the tag.
    Decapsulate,
    /// Both directions, in alternating bursts.
    Both,
}

impl Operation {
    /// The single directions.
    pub const ALL: [Self; 2] = [Self::Encapsulate, Self::Decapsulate];

    /// Returns the name used in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Encapsulate => "VLAN -> tunnel",
            Self::Decapsulate => "tunnel -> VLAN",
            Self::Both => "both",
        }
    }

    /// Returns the ingress interface of each burst of a batch. The uplinks take turns.
    fn ingresses(self, uplinks: usize) -> [InterfaceId; BATCH] {
        std::array::from_fn(|burst| match self {
            Self::Decapsulate => UPLINKS[burst % uplinks],
            Self::Both if burst % 2 == 1 => UPLINKS[burst / 2 % uplinks],
            Self::Encapsulate | Self::Both => TRUNK,
        })
    }
}

/// Result of one tunnel measurement.
#[derive(Clone, Debug, Serialize)]
pub struct TunnelPoint {
    /// The name of one of the [`SCENES`].
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scene: Option<&'static str>,
    /// Number of external VTEPs.
    pub peers: u16,
    /// Number of VLANs. Each has its own bridge and VNI.
    pub vlans: u16,
    /// Number of MACs in the table, half behind the trunk and half behind the tunnel.
    pub macs: usize,
    pub wrapping: Encap,
    pub way: Operation,
    /// The instruction set.
    pub kernel: &'static str,
    /// Cycles per packet spent in the forwarder: processing the burst and transmitting it.
    pub forward: Summary,
    /// Cycles per packet of the whole loop, source and sink included.
    pub whole: Summary,
    /// Cycles per packet of the loop without the forwarder.
    pub empty: Summary,
}

/// Measures both directions with one peer and `vlans` VLANs. There are `macs` MACs, or two per VLAN if that is more.
pub fn measure(
    encap: Encap,
    (vlans, macs): (u16, usize),
    isa: Isa,
    effort: Effort,
) -> Result<Vec<TunnelPoint>, SceneError> {
    let mut scene = Scene::new(Setup { encap, vlans, macs, ..Setup::ONE_PEER }, isa)?;
    Operation::ALL.into_iter().map(|operation| scene.measure(operation, isa, effort)).collect()
}

/// Measures the [`SCENES`].
pub fn measure_scenes(isa: Isa, effort: Effort) -> Result<Vec<TunnelPoint>, SceneError> {
    let point = |(name, setup, operation)| {
        let point = Scene::new(setup, isa)?.measure(operation, isa, effort)?;
        Ok(TunnelPoint { scene: Some(name), ..point })
    };
    SCENES.into_iter().map(point).collect()
}

/// Returns the cycles per frame that the forwarder spends on `operation`.
pub fn cycles(
    setup: Setup,
    operation: Operation,
    isa: Isa,
    effort: Effort,
) -> Result<Summary, SceneError> {
    Ok(Scene::new(setup, isa)?.measure(operation, isa, effort)?.forward)
}

/// Sends `bursts` bursts for instruction counting. Returns the number of frames sent.
pub fn count(
    setup: Setup,
    operation: Operation,
    isa: Isa,
    bursts: usize,
) -> Result<u64, SceneError> {
    let mut scene = Scene::new(setup, isa)?;
    scene.run(operation, BATCH)?;
    Ok(scene.run_by(operation, bursts, Scene::counted_forwarding)?.sent)
}

/// A tunnel benchmark scenario: a gateway that has learned all MACs, and its prebuilt frames.
#[derive(Debug)]
pub struct Scene {
    setup: Setup,
    rig: Rig,
    sink: Sink,
    /// Frames that are received but not yet forwarded.
    waiting: Vec<FrameBurst<PoolFrame>>,
    /// The ingress interface of each waiting burst.
    ingresses: [InterfaceId; BATCH],
    /// Prebuilt frames, indexed by ingress interface.
    frames: Vec<Frames>,
    /// The numbers of the pairs of end hosts, in random sending order.
    order: Box<[u32]>,
    /// The position in `order` of the trunk and of the uplinks.
    next: [usize; 2],
}

impl Scene {
    /// Builds the gateway, and teaches it every MAC.
    pub fn new(setup: Setup, isa: Isa) -> Result<Self, SceneError> {
        let pairs = setup.pairs().count();
        let interfaces = setup.interfaces().iter().copied().map(String::from);
        let rig = Rig::new(&setup.site(), interfaces, 2 * pairs, isa)?;
        rig.control.resolve_next_hops(NEIGHBOR);
        if setup.uplinks == Uplinks::Lag {
            rig.control.activate_lag("bond", &UPLINKS)?;
        }
        if setup.sibling == Sibling::Mlag {
            rig.control.activate_lag("shared", &[TRUNK])?;
        }
        let mut frames = vec![Frames::on_trunk(&setup)?];
        // The members of a LAG share one link.
        let links = rig.control.tables.underlay.links.iter().cycle();
        for link in links.take(setup.interfaces().len() - 1) {
            frames.push(Frames::on_uplink(&setup, link.mac)?);
        }
        let mut sink = Sink::new(BATCH);
        // Bursts return in parts, down to single frames while unknown MACs are flooded.
        sink.pool.resize_with(2 * BATCH * BURST, FrameBurst::new);
        let mut scene = Self {
            setup,
            rig,
            sink,
            waiting: (0..BATCH).map(|_| FrameBurst::new()).collect(),
            ingresses: [TRUNK; BATCH],
            frames,
            order: rig::shuffled(pairs),
            next: [0; 2],
        };
        scene.learn()?;
        Ok(scene)
    }

    /// Returns the frames that arrive on an interface, in sending order. The trunk is the first interface.
    pub fn arrivals(&self, interface: InterfaceId) -> impl Iterator<Item = &[u8]> {
        let frames = &self.frames[interface.index()];
        self.order.iter().map(|pair| frames.get(*pair as usize))
    }

    /// Returns the inputs and counters of a worker that forwards in place of the scene's own.
    pub fn sole_worker(&mut self, isa: Isa) -> (WorkerParts, Arc<WorkerCounters>) {
        let control = &mut self.rig.control;
        let receiver = fwd::publication(1, &control.image).1.swap_remove(0);
        control.worker_parts(receiver, isa)
    }

    /// Sends from every MAC until all are learned.
    fn learn(&mut self) -> Result<(), SceneError> {
        let end_hosts = 2 * self.order.len() as u64;
        let mut now = Duration::ZERO;
        for _ in 0..4 {
            for operation in Operation::ALL {
                for _ in 0..self.order.len().div_ceil(BATCH * BURST) {
                    self.fill(operation);
                    self.forward();
                    now += Duration::from_nanos(1);
                    self.rig.control.learner.poll(now);
                }
            }
            if self.rig.control.learned() == end_hosts {
                self.sink.reset_counters();
                // The two directions of a pair should not share cache lines by being neighbours in time.
                self.next = [0, self.order.len() / 2];
                return Ok(());
            }
        }
        Err(SceneError::NotLearned { learned: self.rig.control.learned(), stations: end_hosts })
    }

    #[inline]
    fn fill(&mut self, operation: Operation) {
        self.sink.refill(&mut self.waiting);
        self.ingresses = operation.ingresses(self.frames.len() - 1);
        for (burst, ingress) in self.waiting.iter_mut().zip(self.ingresses) {
            let frames = &self.frames[ingress.index()];
            let next = &mut self.next[usize::from(ingress != TRUNK)];
            for frame in burst {
                if *next >= self.order.len() {
                    *next = 0;
                }
                frame.fill(frames.get(self.order[*next] as usize));
                *next += 1;
            }
        }
    }

    #[inline]
    fn forward(&mut self) {
        for (burst, ingress) in self.waiting.chunks_mut(1).zip(self.ingresses) {
            self.rig.forwarder.forward(&mut self.sink, ingress, burst);
        }
    }

    /// Generates a batch in one direction, for the caller to forward. The gateway must have one uplink.
    pub(super) fn batch(&mut self, operation: Operation) -> Batch<'_> {
        self.fill(operation);
        let ingress = self.ingresses[0];
        let ends = (ingress, if ingress == TRUNK { UPLINKS[0] } else { TRUNK });
        let forwarder = &mut self.rig.forwarder;
        Batch { forwarder, bursts: &mut self.waiting, ends, sink: &mut self.sink }
    }

    /// Runs only the forwarder. Callgrind counts the instructions inside functions of this name.
    #[inline(never)]
    fn counted_forwarding(&mut self) {
        self.forward();
    }

    fn measure(
        &mut self,
        operation: Operation,
        isa: Isa,
        effort: Effort,
    ) -> Result<TunnelPoint, SceneError> {
        self.run(operation, effort.bursts / 4 + 1)?;
        let (mut forward, mut whole, mut empty) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..effort.runs {
            let run = self.run(operation, effort.bursts)?;
            forward.push(run.forward);
            whole.push(run.whole);
            empty.push(self.time(operation, effort.bursts, Self::discard).run(0).whole);
        }
        Ok(TunnelPoint {
            scene: None,
            peers: self.setup.peers,
            vlans: self.setup.vlans,
            macs: 2 * self.order.len(),
            wrapping: self.setup.encap,
            way: operation,
            kernel: isa.name(),
            forward: Summary::of(forward),
            whole: Summary::of(whole),
            empty: Summary::of(empty),
        })
    }

    fn run(&mut self, operation: Operation, bursts: usize) -> Result<Run, SceneError> {
        self.run_by(operation, bursts, Self::forward)
    }

    /// Times `forward`. Fails unless every frame leaves on the other side, and every uplink gets a share.
    #[inline]
    fn run_by(
        &mut self,
        operation: Operation,
        bursts: usize,
        forward: impl Fn(&mut Self),
    ) -> Result<Run, SceneError> {
        self.sink.reset_counters();
        let times = self.time(operation, bursts, forward);
        let offered = frames(bursts.div_ceil(BATCH));
        let from_trunk = match operation {
            Operation::Encapsulate => offered,
            Operation::Decapsulate => 0,
            Operation::Both => offered / 2,
        };
        let (to_uplinks, copies) = (&self.sink.sent[1..self.frames.len()], self.sink.copies);
        SceneError::check_all_sent(from_trunk, to_uplinks.iter().sum(), copies)?;
        SceneError::check_all_sent(offered - from_trunk, self.sink.sent[TRUNK.index()], copies)?;
        if from_trunk > 0 && to_uplinks.contains(&0) {
            return Err(SceneError::IdleUplink);
        }
        self.rig.forwarder.is_balanced().then(|| times.run(offered)).ok_or(SceneError::Unbalanced)
    }

    #[inline]
    fn time(&mut self, operation: Operation, bursts: usize, forward: impl Fn(&mut Self)) -> Times {
        let batches = bursts.div_ceil(BATCH);
        let mut times = Times::new(batches);
        for _ in 0..batches {
            let begin = fwd::time_stamp();
            self.fill(operation);
            let before = fwd::time_stamp();
            forward(self);
            times.record(begin, before);
        }
        times
    }

    /// Passes the batch straight to the sink, as the baseline without the forwarder.
    fn discard(&mut self) {
        for burst in &mut self.waiting {
            self.sink.transmit(TRUNK, std::hint::black_box(burst));
        }
    }
}
