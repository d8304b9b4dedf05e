//! Measures changes made under full load: frames lost, the longest worker stall, and the time until the change takes
//! effect.

use std::fmt::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bridge_model::compile::Scope;
use fwd::mac::{Isa, LearnEvent};
use serde::Serialize;

use super::rig::{Control, Forwarder, SceneError, TableSize};
use super::scene::{self, SITE};
use super::traffic::{Direction, Order, Traffic, frames};
use crate::clock::Clock;
use crate::report::grouped;
use crate::stats::{Summary, as_float};

/// The change to make during forwarding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    /// Adds this many bridges in one change of the site.
    AddBridges(u32),
    /// Flushes a port that has this many learned MACs.
    FlushPort(u32),
    /// Fills the MAC table so that it doubles in size.
    GrowTable,
}

impl Change {
    /// Returns the name used in reports.
    pub fn name(self) -> String {
        match self {
            Self::AddBridges(count) => format!("add {} bridges", grouped(count as usize)),
            Self::FlushPort(count) => {
                format!("flush a port with {} stations", grouped(count as usize))
            }
            Self::GrowTable => "double the MAC table".to_owned(),
        }
    }

    const fn macs(self) -> usize {
        match self {
            Self::FlushPort(count) => count as usize,
            _ => 1000,
        }
    }
}

/// The effect of a change, with one sample per trial.
#[derive(Clone, Debug, Serialize)]
pub struct ChangePoint {
    pub change: Change,
    /// Frames that were offered but not sent.
    pub lost: Summary,
    /// Microseconds from the request until the worker runs the change.
    pub effect_us: Summary,
    /// The worker's longest time for a batch of 512 frames, in microseconds.
    pub longest_us: Summary,
}

/// Makes the change `runs` times, each time on a fresh gateway.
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

/// State shared between the worker thread and the control thread.
#[derive(Debug, Default)]
struct Shared {
    stop: AtomicBool,
    batches: AtomicU64,
}

fn trial(change: Change, isa: Isa) -> Result<Outcome, SceneError> {
    let end_hosts = change.macs();
    let room = match change {
        Change::GrowTable => TableSize { log2: 17, max_log2: 18 },
        _ => TableSize::for_macs(2 * end_hosts),
    };
    let (mut control, forwarders) = Control::start(SITE, scene::interfaces(), room, isa, 1)?;
    let mut forwarder = forwarders.into_iter().next().ok_or(SceneError::Thread)?;
    let mut traffic = Traffic::new(Order::Random.of(end_hosts));
    scene::learn(&mut control, &mut forwarder, &mut traffic)?;
    let (shared, clock) = (Shared::default(), Clock::new());
    thread::scope(|scope| {
        let worker = scope.spawn(|| forward(&mut forwarder, &mut traffic, &shared, &clock));
        let effect = apply_change(change, &mut control, &shared, &clock);
        shared.stop.store(true, Ordering::Relaxed);
        let (lost, longest) = worker.join().map_err(|_| SceneError::Thread)?;
        Ok(Outcome { lost, effect: effect?, longest })
    })
}

/// Forwards in both directions until stopped. Returns the frames lost, and the longest batch time in seconds.
fn forward(
    forwarder: &mut Forwarder,
    traffic: &mut Traffic,
    shared: &Shared,
    clock: &Clock,
) -> (f64, f64) {
    let (mut offered, mut longest) = (0, 0);
    while !shared.stop.load(Ordering::Relaxed) {
        for direction in Direction::ALL {
            traffic.fill(direction);
            let begin = clock.ticks();
            traffic.forward(forwarder, direction);
            longest = longest.max(clock.ticks() - begin);
            offered += frames(1);
        }
        shared.batches.fetch_add(1, Ordering::Release);
    }
    // The bridge has only two ports, so even a flooded frame is sent exactly once. Any shortfall is therefore loss.
    let sent: u64 = traffic.sink.sent.iter().sum();
    (as_float(offered - sent.min(offered)), clock.seconds(longest))
}

/// Makes the change while the worker is forwarding, and returns the time until it took effect. Forwarding continues for
/// a while afterwards.
fn apply_change(
    change: Change,
    control: &mut Control,
    shared: &Shared,
    clock: &Clock,
) -> Result<Duration, SceneError> {
    let run_batches = |control: &mut Control, batches| -> Result<(), SceneError> {
        let end = shared.batches.load(Ordering::Acquire) + batches;
        wait_until("the worker forwarded", clock, || {
            control.poll(clock.elapsed())?;
            Ok(shared.batches.load(Ordering::Acquire) >= end)
        })
    };
    run_batches(control, 100)?;
    let now = clock.elapsed();
    let begin = match change {
        Change::AddBridges(count) => control.apply(&with_bridges(count), now).map(|()| now),
        Change::FlushPort(_) => control.flush(&Scope::Port("access".parse()?), now).map(|()| now),
        Change::GrowTable => grow(control, clock),
    }?;
    wait_until("the worker ran the change", clock, || Ok(control.is_programmed()))?;
    let effect = clock.elapsed().saturating_sub(begin);
    run_batches(control, 100)?;
    Ok(effect)
}

/// Injects learn events until a larger table is published. Returns the start time of the learner iteration that
/// triggered the growth.
fn grow(control: &mut Control, clock: &Clock) -> Result<Duration, SceneError> {
    let (fid, bridge_port) =
        control.first_bridge_port().ok_or(SceneError::Frame("place of a station"))?;
    let size = control.image.mac_table().log2();
    let (mut learn_ring, mut mac, mut begin) = (control.add_learn_ring(), 0x0a00_0000_0000, None);
    wait_until("the MAC table had grown", clock, || {
        while begin.is_none() && !learn_ring.is_full() {
            mac += 1;
            // The push cannot fail: the ring is not full.
            let _ = learn_ring.push(LearnEvent { mac, fid, bridge_port, moved_from: None });
        }
        let now = clock.elapsed();
        control.poll(now)?;
        if control.learner.statistics().growth.is_some() {
            begin.get_or_insert(now);
        }
        Ok(control.image.mac_table().log2() > size)
    })?;
    Ok(begin.unwrap_or_default())
}

fn wait_until(
    what: &'static str,
    clock: &Clock,
    mut is_done: impl FnMut() -> Result<bool, SceneError>,
) -> Result<(), SceneError> {
    const TIMEOUT: Duration = Duration::from_secs(20);
    let begin = clock.elapsed();
    while !is_done()? {
        if clock.elapsed().saturating_sub(begin) > TIMEOUT {
            return Err(SceneError::Late(what));
        }
    }
    Ok(())
}

/// Returns the site with `count` additional bridges.
fn with_bridges(count: u32) -> String {
    let mut bridges = String::new();
    for number in 0..count {
        let _ = write!(bridges, ", {{name: b{number}}}");
    }
    SITE.replace("{name: bridge}]", &format!("{{name: bridge}}{bridges}]"))
}
