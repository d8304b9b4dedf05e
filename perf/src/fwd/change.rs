//! Changes while a worker forwards as fast as it can: is anything lost, how long does the worker stand still, and
//! when does the change work?

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bridge_model::compile::Scope;
use fwd::mac::{Isa, LearnEvent};
use serde::Serialize;

use super::rig::{Control, Hand, Room, SceneError};
use super::scene::{self, SITE};
use super::traffic::{Direction, Order, Traffic, frames};
use crate::clock::Clock;
use crate::report::grouped;
use crate::stats::{Summary, as_float};

/// What is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// So many bridges are added by one change of the site.
    AddBridges(u32),
    /// A port forgets its stations, of which there are so many.
    FlushPort(u32),
    /// The MAC table is full and becomes one of twice the size.
    GrowTable,
}

impl Change {
    /// As printed.
    pub fn name(self) -> String {
        match self {
            Self::AddBridges(count) => format!("add {} bridges", grouped(count as usize)),
            Self::FlushPort(count) => {
                format!("flush a port with {} stations", grouped(count as usize))
            }
            Self::GrowTable => "double the MAC table".to_owned(),
        }
    }

    const fn stations(self) -> usize {
        match self {
            Self::FlushPort(count) => count as usize,
            _ => 1000,
        }
    }
}

/// What a change did, each sample one trial.
#[derive(Clone, Debug, Serialize)]
pub struct ChangePoint {
    /// Which.
    pub change: Change,
    /// Frames that did not leave by the interface that they should leave by.
    pub lost: Summary,
    /// Microseconds from the request until the worker forwards by it.
    pub effect_us: Summary,
    /// Microseconds that the worker took longest for 512 frames.
    pub longest_us: Summary,
}

/// Makes the change `runs` times, each time to a gateway of its own.
pub fn measure(change: Change, isa: Isa, runs: usize) -> Result<ChangePoint, SceneError> {
    let (mut lost, mut effect_us, mut longest_us) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..runs {
        let outcome = trial(change, isa)?;
        lost.push(outcome.lost);
        effect_us.push(outcome.effect.as_secs_f64() * 1e6);
        longest_us.push(outcome.longest * 1e6);
    }
    let [lost, effect_us, longest_us] = [lost, effect_us, longest_us].map(Summary::of);
    Ok(ChangePoint { change, lost, effect_us, longest_us })
}

struct Outcome {
    lost: f64,
    effect: Duration,
    longest: f64,
}

/// What the worker's thread and the control thread tell each other.
#[derive(Debug, Default)]
struct Signs {
    stop: AtomicBool,
    batches: AtomicU64,
}

fn trial(change: Change, isa: Isa) -> Result<Outcome, SceneError> {
    let stations = change.stations();
    let room = match change {
        Change::GrowTable => Room { log2: 17, max_log2: 18 },
        _ => Room::for_stations(2 * stations),
    };
    let (mut control, hands) = Control::start(SITE, scene::interfaces(), room, isa, 1)?;
    let mut hand = hands.into_iter().next().ok_or(SceneError::Thread)?;
    let mut traffic = Traffic::new(Order::Random.of(stations));
    scene::learn(&mut control, &mut hand, &mut traffic)?;
    let (signs, clock) = (Signs::default(), Clock::new());
    thread::scope(|scope| {
        let worker = scope.spawn(|| forward(&mut hand, &mut traffic, &signs, &clock));
        let effect = make(change, &mut control, &signs, &clock);
        signs.stop.store(true, Ordering::Relaxed);
        let (lost, longest) = worker.join().map_err(|_| SceneError::Thread)?;
        Ok(Outcome { lost, effect: effect?, longest })
    })
}

/// Forwards both ways until told to stop; frames lost, and the longest time for a batch in seconds.
fn forward(hand: &mut Hand, traffic: &mut Traffic, signs: &Signs, clock: &Clock) -> (f64, f64) {
    let (mut offered, mut longest) = (0, 0);
    while !signs.stop.load(Ordering::Relaxed) {
        for direction in Direction::ALL {
            traffic.fill(direction);
            let begin = clock.ticks();
            traffic.forward(hand, direction);
            longest = longest.max(clock.ticks() - begin);
            offered += frames(1);
        }
        signs.batches.fetch_add(1, Ordering::Release);
    }
    // With two ports in the bridge a flood is one frame by the other one: no copy is made.
    let sent: u64 = traffic.sink.sent.iter().sum();
    (as_float(offered - sent.min(offered)), clock.seconds(longest))
}

/// Makes the change once the worker is at work, and lets it forward for a while by it.
fn make(
    change: Change,
    control: &mut Control,
    signs: &Signs,
    clock: &Clock,
) -> Result<Duration, SceneError> {
    let turns = |control: &mut Control, batches| -> Result<(), SceneError> {
        let end = signs.batches.load(Ordering::Acquire) + batches;
        until("the worker forwarded", clock, || {
            control.turn(clock.elapsed())?;
            Ok(signs.batches.load(Ordering::Acquire) >= end)
        })
    };
    turns(control, 100)?;
    let now = clock.elapsed();
    let begin = match change {
        Change::AddBridges(count) => control.apply(&with_bridges(count), now).map(|()| now),
        Change::FlushPort(_) => control.flush(&Scope::Port("access".parse()?), now).map(|()| now),
        Change::GrowTable => grow(control, clock),
    }?;
    until("the worker ran the change", clock, || Ok(control.is_programmed()))?;
    let effect = clock.elapsed().saturating_sub(begin);
    turns(control, 100)?;
    Ok(effect)
}

/// Reports stations until a larger table is published. When the turn began that took in one too many.
fn grow(control: &mut Control, clock: &Clock) -> Result<Duration, SceneError> {
    let (fid, member) = control.place().ok_or(SceneError::Frame("place of a station"))?;
    let size = control.image.mac_table().log2();
    let (mut informant, mut mac, mut begin) = (control.informant(), 0x0a00_0000_0000, None);
    until("the MAC table had grown", clock, || {
        while begin.is_none() && !informant.is_full() {
            mac += 1;
            // There is room.
            let _ = informant.push(LearnEvent { mac, fid, member, moved_from: None });
        }
        let now = clock.elapsed();
        control.turn(now)?;
        if control.learner.statistics().growth.is_some() {
            begin.get_or_insert(now);
        }
        Ok(control.image.mac_table().log2() > size)
    })?;
    Ok(begin.unwrap_or_default())
}

fn until(
    what: &'static str,
    clock: &Clock,
    mut is_so: impl FnMut() -> Result<bool, SceneError>,
) -> Result<(), SceneError> {
    const PATIENCE: Duration = Duration::from_secs(20);
    let begin = clock.elapsed();
    while !is_so()? {
        if clock.elapsed().saturating_sub(begin) > PATIENCE {
            return Err(SceneError::Late(what));
        }
    }
    Ok(())
}

/// The site with so many bridges more.
fn with_bridges(count: u32) -> String {
    let mut bridges = String::new();
    for number in 0..count {
        let _ = write!(bridges, ", {{name: b{number}}}");
    }
    SITE.replace("{name: bridge}]", &format!("{{name: bridge}}{bridges}]"))
}
