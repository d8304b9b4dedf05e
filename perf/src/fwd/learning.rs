//! New stations: how fast they are learned (RFC 2889, 5.8), and how many there is room for (RFC 2889, 5.7).
//!
//! A worker receives frames of stations that nobody has heard of, evenly paced, while a learner runs beside it as in
//! the daemon. Then every one of them is sent a frame: what is flooded was not learned in time. The rate is the
//! highest that floods nothing.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bridge_model::types::{Fid, MemberId};
use fwd::mac::{Isa, LearnEvent, MacTable, Statistics};
use serde::Serialize;

use super::rig::{Control, Hand, Room, SceneError};
use super::traffic::{BATCH, Direction, Order, Pairs, Traffic, frames};
use crate::clock::Clock;
use crate::stats::{Summary, as_float};

/// With a third port, where floods are seen.
const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: bridge}]
gatewayBridges: [{name: g}]
trunks: [{name: trunk, gatewayBridge: g, host: gw, interface: trunk, stormControl: {unknownUnicast: unlimited}}]
vlanLinks: [{gatewayBridge: g, vid: 100, bridge: bridge}]
accessPorts:
- {name: access, bridge: bridge, host: gw, interface: access, stormControl: {unknownUnicast: unlimited}}
- {name: witness, bridge: bridge, host: gw, interface: witness}
";

fn interfaces() -> [String; 3] {
    ["trunk", "access", "witness"].map(String::from)
}

/// How often a range of rates is halved.
const STEPS: u32 = 6;
/// The range that is searched, below the rate at which the worker itself is at its limit.
const RANGE: f64 = 64.0;

/// The learning rate.
#[derive(Clone, Debug, Serialize)]
pub struct LearningPoint {
    /// New stations in each trial.
    pub stations: usize,
    /// New stations per second of which none was flooded to afterwards.
    pub rate: Summary,
}

/// The room in a table.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct CapacityPoint {
    /// Stations that were taken in before the first was refused.
    pub entries: u64,
    /// Memory for each.
    pub octets_per_entry: f64,
}

/// Finds the learning rate so many times, with `stations` new stations in each trial.
pub fn measure(stations: usize, isa: Isa, runs: usize) -> Result<LearningPoint, SceneError> {
    let rates = (0..runs).map(|_| search(stations, isa)).collect::<Result<_, _>>()?;
    Ok(LearningPoint { stations, rate: Summary::of(rates) })
}

/// The highest rate without a flood, to a tenth or so.
fn search(stations: usize, isa: Isa) -> Result<f64, SceneError> {
    let trial = best(stations, None, isa)?;
    if trial.flooded == 0 {
        return Ok(trial.rate);
    }
    let (mut good, mut bad) = (trial.rate / RANGE, trial.rate);
    for _ in 0..STEPS {
        let middle = (good * bad).sqrt();
        let trial = best(stations, Some(middle), isa)?;
        if trial.flooded == 0 {
            good = middle.min(trial.rate);
        } else {
            bad = middle;
        }
    }
    Ok(good)
}

/// The first of three trials without a flood, or the last: another program on the cores can only add floods.
fn best(stations: usize, rate: Option<f64>, isa: Isa) -> Result<Trial, SceneError> {
    for _ in 1..3 {
        let trial = trial(stations, rate, isa)?;
        if trial.flooded == 0 {
            return Ok(trial);
        }
    }
    trial(stations, rate, isa)
}

struct Trial {
    /// Stations per second that were sent.
    rate: f64,
    flooded: u64,
}

fn trial(stations: usize, rate: Option<f64>, isa: Isa) -> Result<Trial, SceneError> {
    let room = Room::for_stations(stations);
    let (mut control, hands) = Control::start(SITE, interfaces(), room, isa, 1)?;
    let hand = hands.into_iter().next().ok_or(SceneError::Thread)?;
    let (done, turns) = (AtomicBool::new(false), AtomicU64::new(0));
    let clock = Clock::new();
    thread::scope(|scope| {
        let learner = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                let pause = control.turn(clock.elapsed())?;
                turns.fetch_add(1, Ordering::Release);
                thread::sleep(pause);
            }
            Ok(())
        });
        let trial = send(hand, stations, rate, &turns, &clock);
        done.store(true, Ordering::Relaxed);
        learner.join().unwrap_or(Err(SceneError::Thread))?;
        trial
    })
}

fn send(
    mut hand: Hand,
    stations: usize,
    rate: Option<f64>,
    turns: &AtomicU64,
    clock: &Clock,
) -> Result<Trial, SceneError> {
    let mut traffic = Traffic::new(Order::Random.of(stations));
    // The station that all of them talk to is known first.
    traffic.pairs = Pairs::FromOne;
    traffic.turns(&mut hand, Direction::TrunkToAccess, BATCH);
    settle(turns, clock)?;

    (traffic.pairs, traffic.next) = (Pairs::ToOne, 0);
    let begin = clock.ticks();
    let batches = stations.div_ceil(usize::try_from(frames(1)).unwrap_or(1));
    for batch in 0..batches {
        let due = rate.map_or(0.0, |rate| as_float(frames(batch)) / rate);
        while clock.seconds(clock.ticks() - begin) < due {
            std::hint::spin_loop();
        }
        traffic.turns(&mut hand, Direction::AccessToTrunk, BATCH);
    }
    let sent = as_float(frames(batches)) / clock.seconds(clock.ticks() - begin);
    settle(turns, clock)?;

    traffic.sink.forget();
    (traffic.pairs, traffic.next) = (Pairs::FromOne, 0);
    for _ in 0..batches {
        traffic.turns(&mut hand, Direction::TrunkToAccess, BATCH);
    }
    Ok(Trial { rate: sent, flooded: traffic.sink.copies })
}

/// Waits for three turns of the learner: what it has not taken in by then came too fast, though the ring held it.
fn settle(turns: &AtomicU64, clock: &Clock) -> Result<(), SceneError> {
    const PATIENCE: f64 = 10.0;
    let (seen, begin) = (turns.load(Ordering::Acquire), clock.ticks());
    while turns.load(Ordering::Acquire) < seen + 3 {
        if clock.seconds(clock.ticks() - begin) > PATIENCE {
            return Err(SceneError::Late("the learner took its turns"));
        }
        thread::yield_now();
    }
    Ok(())
}

/// Fills a table of the smallest size until it takes in no more.
pub fn capacity(isa: Isa) -> Result<CapacityPoint, SceneError> {
    let room = Room::fixed(MacTable::LOG2_MIN);
    let (mut control, _hands) = Control::start(SITE, interfaces(), room, isa, 1)?;
    let mut informant = control.informant();
    let (fid, member) = control.place().ok_or(SceneError::Frame("place of a station"))?;
    let mut mac = 0;
    loop {
        while let Some(event) = event(&mut mac, (fid, member), !informant.is_full()) {
            // There is room.
            let _ = informant.push(event);
        }
        control.learner.turn(Duration::ZERO);
        let Statistics { entries, refused_full, refused_share, octets, .. } =
            control.learner.statistics();
        if refused_full + refused_share > 0 {
            return Ok(CapacityPoint {
                entries,
                octets_per_entry: as_float(octets) / as_float(entries.max(1)),
            });
        }
    }
}

/// The next station is heard, if there is room to say so.
fn event(mac: &mut u64, (fid, member): (Fid, MemberId), has_room: bool) -> Option<LearnEvent> {
    has_room.then(|| {
        *mac += 1;
        LearnEvent { mac: 0x0200_0000_0000 | *mac, fid, member, moved_from: None }
    })
}
