//! Ablation benchmarks: cycles per pipeline stage, and the effect of changing one design choice at a time.
//!
//! The speed of a shared machine varies within seconds, so the variants are measured round-robin, one run at a time.

use bridge_model::types::InterfaceId;
use fwd::frame::{BURST, FrameBurst, Io, Stage};
use fwd::mac::Isa;

use super::buffer::{PoolFrame, Sink};
use super::rig::{Forwarder, SceneError, TableSize};
use super::traffic::{BATCH, Direction, Order, frames};
use super::tunnel::{self, Operation, Setup};
use super::{Effort, Scene};
use crate::stats::{Summary, as_float, undisturbed};

/// The pipeline stages, with their names in reports.
const STAGES: [(Stage, &str); 5] = [
    (Stage::Classify, "read, check and classify"),
    (Stage::Hash, "hash both addresses"),
    (Stage::Lookup, "look both up"),
    (Stage::Rewrite, "tags and tunnel headers"),
    (Stage::Send, "send and count"),
];

/// The prefetch distance that real workers use, in frames.
const AHEAD: usize = <Sink as Io>::PREFETCH_AHEAD;

/// Received frames that are ready to be forwarded.
pub(super) struct Batch<'s> {
    pub(super) forwarder: &'s mut Forwarder,
    pub(super) bursts: &'s mut [FrameBurst<PoolFrame>],
    /// The ingress interface and the expected egress interface.
    pub(super) ends: (InterfaceId, InterfaceId),
    /// The sink to which the buffers are returned.
    pub(super) sink: &'s mut Sink,
}

/// TSC ticks per stage for one batch. Without per-stage timing, all ticks count for the last stage.
type Ticks = [u64; STAGES.len()];

/// Burst size and timing mode for forwarding a batch.
#[derive(Clone, Copy, Debug)]
enum Mode {
    /// Forward in bursts of this many frames.
    Bursts(usize),
    /// Forward in full bursts, and read the TSC after each stage.
    Staged,
}

/// A sink that times the stages, with a prefetch distance of `AHEAD` frames for MAC table buckets.
struct Meter<const AHEAD: usize> {
    sink: Sink,
    mode: Mode,
    last: u64,
    ticks: Ticks,
}

impl<const AHEAD: usize> Meter<AHEAD> {
    #[inline]
    fn stamp(&mut self, stage: Stage) {
        let now = fwd::time_stamp();
        self.ticks[stage as usize] += now - std::mem::replace(&mut self.last, now);
    }
}

impl<const AHEAD: usize> Io for Meter<AHEAD> {
    type Frame = PoolFrame;
    const PREFETCH_AHEAD: usize = AHEAD;

    #[inline]
    fn stage_done(&mut self, stage: Stage) {
        if matches!(self.mode, Mode::Staged) {
            self.stamp(stage);
        }
    }

    fn now(&self, before: u64) -> u64 {
        before
    }

    fn allocate(&mut self, content: &[u8]) -> Option<PoolFrame> {
        self.sink.allocate(content)
    }

    #[inline]
    fn transmit(&mut self, interface: InterfaceId, frames: &mut FrameBurst<PoolFrame>) {
        self.sink.transmit(interface, frames);
    }

    fn link_up(&self, interface: InterfaceId) -> bool {
        self.sink.link_up(interface)
    }

    fn release(&mut self, frames: &mut FrameBurst<PoolFrame>) {
        self.sink.release(frames);
    }
}

/// Regroups the frames into bursts of `size`.
fn regrouped(bursts: &mut [FrameBurst<PoolFrame>], size: usize) -> Vec<FrameBurst<PoolFrame>> {
    let mut frames = bursts.iter_mut().flat_map(|burst| burst.drain(..));
    let next = || frames.by_ref().take(size).collect::<FrameBurst<_>>();
    std::iter::repeat_with(next).take_while(|burst| !burst.is_empty()).collect()
}

/// Forwards a batch. Fails unless every frame leaves on the expected interface.
fn forward<const AHEAD: usize>(batch: Batch<'_>, mode: Mode) -> Result<Ticks, SceneError> {
    let Batch { forwarder, bursts, ends: (ingress, egress), sink: home } = batch;
    let mut bursts = regrouped(bursts, if let Mode::Bursts(size) = mode { size } else { BURST });
    let sink = Sink { pool: bursts.iter().map(|_| FrameBurst::new()).collect(), ..Sink::default() };
    let mut meter = Meter::<AHEAD> { sink, mode, ticks: Ticks::default(), last: fwd::time_stamp() };
    forwarder.forward(&mut meter, ingress, &mut bursts);
    meter.stamp(Stage::Send);
    for mut burst in regrouped(&mut meter.sink.pool, BURST) {
        home.take_back(&mut burst);
    }
    SceneError::check_all_sent(frames(1), meter.sink.sent[egress.index()], meter.sink.copies)?;
    Ok(meter.ticks)
}

/// Measures the cycles per frame of each stage over one run. Half a run of warm-up lets the caches and core frequency
/// recover from the previous variant.
fn run(
    effort: Effort,
    mut batch: impl FnMut() -> Result<Ticks, SceneError>,
) -> Result<[f64; STAGES.len()], SceneError> {
    for _ in 0..effort.bursts.div_ceil(2 * BATCH) {
        batch()?;
    }
    let batches = (0..effort.bursts.div_ceil(BATCH)).map(|_| batch());
    let batches = batches.collect::<Result<Vec<_>, _>>()?;
    let of = |stage: usize| undisturbed(batches.iter().map(|ticks| ticks[stage]).collect());
    Ok(std::array::from_fn(|stage| of(stage) / as_float(frames(1))))
}

/// Cycles per frame of one stage or variant.
#[derive(Clone, Debug)]
pub struct Cost {
    /// Name of the stage or variant.
    pub name: String,
    /// Cycles per frame, with one sample per run.
    pub cycles: Summary,
}

/// Measures the stages of VLAN forwarding, encapsulation and decapsulation with `macs` MACs. Each result is labelled
/// with its direction.
pub fn stages(
    macs: usize,
    isa: Isa,
    effort: Effort,
) -> Result<Vec<(&'static str, Vec<Cost>)>, SceneError> {
    let direction = Direction::TrunkToAccess;
    let mut vlan = Scene::new(macs, Order::Random, isa)?;
    let costs = staged(effort, |mode| forward::<AHEAD>(vlan.batch(direction), mode))?;
    let mut all = vec![(direction.name(), costs)];
    let mut vxlan = tunnel::Scene::new(Setup { vlans: 100, macs, ..Setup::ONE_PEER }, isa)?;
    for operation in Operation::ALL {
        all.push((
            operation.name(),
            staged(effort, |mode| forward::<AHEAD>(vxlan.batch(operation), mode))?,
        ));
    }
    Ok(all)
}

/// Measures the cycles of each stage. Also measures the total without per-stage time stamps, because those stop the CPU
/// from overlapping the stages.
fn staged(
    effort: Effort,
    mut batch: impl FnMut(Mode) -> Result<Ticks, SceneError>,
) -> Result<Vec<Cost>, SceneError> {
    let (mut runs, mut wholes) = (Vec::new(), Vec::new());
    for _ in 0..effort.runs {
        runs.push(run(effort, || batch(Mode::Staged))?);
        wholes.push(run(effort, || batch(Mode::Bursts(BURST)))?.iter().sum());
    }
    let cost = |name: &str, samples| Cost { name: name.to_owned(), cycles: Summary::of(samples) };
    let stages = STAGES
        .map(|(stage, name)| cost(name, runs.iter().map(|run| run[stage as usize]).collect()));
    Ok(stages.into_iter().chain([cost("all, without a clock in between", wholes)]).collect())
}

/// A variant of the forwarder with one design choice changed.
struct Variant {
    name: String,
    /// Index of the benchmark scenario to use; 0 is the unmodified design.
    scene: usize,
    burst: usize,
    forward: fn(Batch<'_>, Mode) -> Result<Ticks, SceneError>,
}

/// Measures trunk-to-access forwarding with `macs` MACs: first unmodified, then with each variant.
pub fn variants(macs: usize, isa: Isa, effort: Effort) -> Result<Vec<Cost>, SceneError> {
    let room = TableSize::for_macs(macs);
    let scene = |isa, room| Scene::with_table_size(macs, Order::Random, isa, room);
    let mut scenes =
        vec![(format!("as built ({}, {AHEAD} frames ahead)", isa.name()), scene(isa, room)?)];
    for other in Isa::available().filter(|other| other.name() != isa.name()) {
        scenes.push((format!("{} kernel", other.name()), scene(other, room)?));
    }
    scenes
        .push(("table 8 times as large".to_owned(), scene(isa, TableSize::fixed(room.log2 + 3))?));
    // Create this scenario last, and keep transparent huge pages disabled until the measurement ends. Otherwise the
    // kernel would merge its small pages in the background.
    let _small = SmallPages::enable()?;
    scenes.push(("table in pages of 4 KiB".to_owned(), scene(isa, room)?));

    let usual = |name| Variant { name, scene: 0, burst: BURST, forward: forward::<AHEAD> };
    let ahead = |frames| usual(format!("prefetch {frames} frames ahead"));
    let of_scenes =
        scenes.iter().zip(0..).map(|((name, _), scene)| Variant { scene, ..usual(name.clone()) });
    let variants: Vec<Variant> = of_scenes
        .chain(
            [1, 4, 8, 16, 32].map(|burst| Variant { burst, ..usual(format!("bursts of {burst}")) }),
        )
        .chain([
            Variant { forward: forward::<0>, ..usual("no prefetch".to_owned()) },
            Variant { forward: forward::<4>, ..ahead(4) },
            Variant { forward: forward::<BURST>, ..ahead(BURST) },
        ])
        .collect();
    let mut samples = vec![Vec::new(); variants.len()];
    for _ in 0..effort.runs {
        for (variant, samples) in variants.iter().zip(&mut samples) {
            let (scene, mode) = (&mut scenes[variant.scene].1, Mode::Bursts(variant.burst));
            let batch = || (variant.forward)(scene.batch(Direction::TrunkToAccess), mode);
            samples.push(run(effort, batch)?.iter().sum());
        }
    }
    let cost = |(Variant { name, .. }, samples)| Cost { name, cycles: Summary::of(samples) };
    Ok(variants.into_iter().zip(samples).map(cost).collect())
}

/// Guard that disables transparent huge pages for the process until it is dropped.
struct SmallPages;

impl SmallPages {
    fn enable() -> Result<Self, SceneError> {
        nix::sys::prctl::set_thp_disable(true).map(|()| Self).map_err(SceneError::Pages)
    }
}

impl Drop for SmallPages {
    fn drop(&mut self) {
        // The result is ignored, because the same call succeeded before.
        let _ = nix::sys::prctl::set_thp_disable(false);
    }
}
