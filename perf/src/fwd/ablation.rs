//! Where the cycles of a frame go, and what each choice of the design is worth: one thing is changed at a time.
//!
//! A shared machine changes its speed within seconds, so all variants take turns, a run each.

use bridge_model::types::InterfaceId;
use fwd::frame::{BURST, FrameBurst, Io, Stage};
use fwd::mac::Isa;

use super::buffer::{PoolFrame, Sink};
use super::rig::{Hand, Room, SceneError};
use super::traffic::{BATCH, Direction, Order, frames};
use super::tunnel::{self, Way, Wrapping};
use super::{Effort, Scene};
use crate::stats::{Summary, as_float, undisturbed};

/// The stages, as reports call them.
const STAGES: [(Stage, &str); 5] = [
    (Stage::Classify, "read, check and classify"),
    (Stage::Hash, "hash both addresses"),
    (Stage::Lookup, "look both up"),
    (Stage::Rewrite, "tags and tunnel headers"),
    (Stage::Send, "send and count"),
];

/// What workers have.
const AHEAD: usize = <Sink as Io>::PREFETCH_AHEAD;

/// Frames that were received and wait for the forwarder.
pub(super) struct Batch<'s> {
    pub(super) hand: &'s mut Hand,
    pub(super) bursts: &'s mut [FrameBurst<PoolFrame>],
    /// Where they came in, and where they have to leave.
    pub(super) ends: (InterfaceId, InterfaceId),
    /// Gets their buffers back.
    pub(super) sink: &'s mut Sink,
}

/// Ticks for each stage of a batch; without a clock in between, all count for the last.
type Ticks = [u64; STAGES.len()];

/// How a batch is forwarded.
#[derive(Clone, Copy, Debug)]
enum Manner {
    /// In bursts of so many frames.
    Bursts(usize),
    /// In whole bursts, and the clock is read after each stage.
    Staged,
}

/// A sink with a clock, for a forwarder that asks for buckets `AHEAD` frames early.
struct Meter<const AHEAD: usize> {
    sink: Sink,
    manner: Manner,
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
    fn passed(&mut self, stage: Stage) {
        if matches!(self.manner, Manner::Staged) {
            self.stamp(stage);
        }
    }

    fn now(&self, before: u64) -> u64 {
        before
    }

    fn copy(&mut self, frame: &PoolFrame) -> Option<PoolFrame> {
        self.sink.copy(frame)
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

/// The same frames in bursts of another size.
fn regrouped(bursts: &mut [FrameBurst<PoolFrame>], size: usize) -> Vec<FrameBurst<PoolFrame>> {
    let mut frames = bursts.iter_mut().flat_map(|burst| burst.drain(..));
    let next = || frames.by_ref().take(size).collect::<FrameBurst<_>>();
    std::iter::repeat_with(next).take_while(|burst| !burst.is_empty()).collect()
}

/// Forwards a batch, of which every frame has to leave where it should.
fn forward<const AHEAD: usize>(batch: Batch<'_>, manner: Manner) -> Result<Ticks, SceneError> {
    let Batch { hand, bursts, ends: (ingress, egress), sink: home } = batch;
    let mut bursts =
        regrouped(bursts, if let Manner::Bursts(size) = manner { size } else { BURST });
    let sink = Sink { pool: bursts.iter().map(|_| FrameBurst::new()).collect(), ..Sink::default() };
    let mut meter =
        Meter::<AHEAD> { sink, manner, ticks: Ticks::default(), last: fwd::time_stamp() };
    hand.forward(&mut meter, ingress, &mut bursts);
    meter.stamp(Stage::Send);
    for mut burst in regrouped(&mut meter.sink.pool, BURST) {
        home.take_back(&mut burst);
    }
    SceneError::unless_all_left(frames(1), meter.sink.sent[egress.index()], meter.sink.copies)?;
    Ok(meter.ticks)
}

/// Cycles per frame of each stage in one run of batches, after half a run in which the caches and the clock
/// rate of the core recover from the one before.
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

/// Cycles per frame of something.
#[derive(Clone, Debug)]
pub struct Cost {
    /// Of what: a stage, or a variant.
    pub name: String,
    /// A sample for each run.
    pub cycles: Summary,
}

/// The stages of VLAN, encapsulation and decapsulation with so many stations, each by the name of its way.
pub fn stages(
    macs: usize,
    isa: Isa,
    effort: Effort,
) -> Result<Vec<(&'static str, Vec<Cost>)>, SceneError> {
    let direction = Direction::TrunkToAccess;
    let mut vlan = Scene::new(macs, Order::Random, isa)?;
    let costs = staged(effort, |manner| forward::<AHEAD>(vlan.batch(direction), manner))?;
    let mut all = vec![(direction.name(), costs)];
    let mut vxlan = tunnel::Scene::new(Wrapping::VxlanV4, (100, macs), isa)?;
    for way in Way::ALL {
        all.push((
            way.name(),
            staged(effort, |manner| forward::<AHEAD>(vxlan.batch(way), manner))?,
        ));
    }
    Ok(all)
}

/// Each stage, and all of them without the clock in between, which keeps them from overlapping.
fn staged(
    effort: Effort,
    mut batch: impl FnMut(Manner) -> Result<Ticks, SceneError>,
) -> Result<Vec<Cost>, SceneError> {
    let (mut runs, mut wholes) = (Vec::new(), Vec::new());
    for _ in 0..effort.runs {
        runs.push(run(effort, || batch(Manner::Staged))?);
        wholes.push(run(effort, || batch(Manner::Bursts(BURST)))?.iter().sum());
    }
    let cost = |name: &str, samples| Cost { name: name.to_owned(), cycles: Summary::of(samples) };
    let stages = STAGES
        .map(|(stage, name)| cost(name, runs.iter().map(|run| run[stage as usize]).collect()));
    Ok(stages.into_iter().chain([cost("all, without a clock in between", wholes)]).collect())
}

/// The design with one thing changed.
struct Variant {
    name: String,
    /// By its position; the first is as built.
    scene: usize,
    burst: usize,
    forward: fn(Batch<'_>, Manner) -> Result<Ticks, SceneError>,
}

/// From a trunk to an access port with so many stations: as it is built, and then with each change.
pub fn variants(macs: usize, isa: Isa, effort: Effort) -> Result<Vec<Cost>, SceneError> {
    let room = Room::for_stations(macs);
    let scene = |isa, room| Scene::with_room(macs, Order::Random, isa, room);
    let mut scenes =
        vec![(format!("as built ({}, {AHEAD} frames ahead)", isa.name()), scene(isa, room)?)];
    for other in Isa::available().filter(|other| other.name() != isa.name()) {
        scenes.push((format!("{} kernel", other.name()), scene(other, room)?));
    }
    scenes.push(("table 8 times as large".to_owned(), scene(isa, Room::fixed(room.log2 + 3))?));
    // Last, and for as long as it is measured: the kernel would join small pages behind our back.
    let _small = SmallPages::from_now_on()?;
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
            let (scene, manner) = (&mut scenes[variant.scene].1, Manner::Bursts(variant.burst));
            let batch = || (variant.forward)(scene.batch(Direction::TrunkToAccess), manner);
            samples.push(run(effort, batch)?.iter().sum());
        }
    }
    let cost = |(Variant { name, .. }, samples)| Cost { name, cycles: Summary::of(samples) };
    Ok(variants.into_iter().zip(samples).map(cost).collect())
}

/// While it lives, the process gets no more transparent huge pages.
struct SmallPages;

impl SmallPages {
    fn from_now_on() -> Result<Self, SceneError> {
        nix::sys::prctl::set_thp_disable(true).map(|()| Self).map_err(SceneError::Pages)
    }
}

impl Drop for SmallPages {
    fn drop(&mut self) {
        // The kernel took the same call before.
        let _ = nix::sys::prctl::set_thp_disable(false);
    }
}
