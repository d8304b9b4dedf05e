//! Measures the MAC learning rate (RFC 2889, 5.8) and the MAC table capacity (RFC 2889, 5.7).
//!
//! A worker receives evenly paced frames from new MACs, while a learner runs concurrently as in the daemon. Then a
//! frame is sent to each MAC, and a flooded frame shows that its MAC was not learned in time. The result is the highest
//! rate without flooding.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use bridge_model::types::{BridgePortId, Fid};
use fwd::mac::{Isa, LearnEvent, MacTable, Statistics};
use serde::Serialize;

use super::rig::{Control, Forwarder, SceneError, TableSize};
use super::traffic::{BATCH, Direction, Order, Pairs, Traffic, frames};
use crate::clock::Clock;
use crate::stats::{Summary, as_float};

/// A site with a third port, which makes flooding visible as copies.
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

/// Number of bisection steps in the search for the rate.
const STEPS: u32 = 6;
/// The search covers rates down to the worker's maximum divided by this factor.
const RANGE: f64 = 64.0;

/// The learning rate.
#[derive(Clone, Debug, Serialize)]
pub struct LearningPoint {
    /// Number of new MACs in each trial.
    pub stations: usize,
    /// Highest rate of new MACs per second at which all were learned.
    pub rate: Summary,
}

/// The measured capacity of a MAC table.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct CapacityPoint {
    /// Number of MACs learned before the first was refused.
    pub entries: u64,
    /// Table memory per entry, in bytes.
    pub octets_per_entry: f64,
}

/// Measures the learning rate `runs` times, with `end_hosts` new MACs in each trial.
pub fn measure(end_hosts: usize, isa: Isa, runs: usize) -> Result<LearningPoint, SceneError> {
    let rates = (0..runs).map(|_| search(end_hosts, isa)).collect::<Result<_, _>>()?;
    Ok(LearningPoint { stations: end_hosts, rate: Summary::of(rates) })
}

/// Searches for the highest rate without flooding, to within about 10 %.
fn search(end_hosts: usize, isa: Isa) -> Result<f64, SceneError> {
    let trial = best(end_hosts, None, isa)?;
    if trial.flooded == 0 {
        return Ok(trial.rate);
    }
    let (mut good, mut bad) = (trial.rate / RANGE, trial.rate);
    for _ in 0..STEPS {
        let middle = (good * bad).sqrt();
        let trial = best(end_hosts, Some(middle), isa)?;
        if trial.flooded == 0 {
            good = middle.min(trial.rate);
        } else {
            bad = middle;
        }
    }
    Ok(good)
}

/// Returns the first of three trials without flooding, or else the last. Other load on the cores can only add flooding.
fn best(end_hosts: usize, rate: Option<f64>, isa: Isa) -> Result<Trial, SceneError> {
    for _ in 1..3 {
        let trial = trial(end_hosts, rate, isa)?;
        if trial.flooded == 0 {
            return Ok(trial);
        }
    }
    trial(end_hosts, rate, isa)
}

struct Trial {
    /// Achieved rate, in new MACs per second.
    rate: f64,
    flooded: u64,
}

fn trial(end_hosts: usize, rate: Option<f64>, isa: Isa) -> Result<Trial, SceneError> {
    let room = TableSize::for_macs(end_hosts);
    let (mut control, forwarders) = Control::start(SITE, interfaces(), room, isa, 1)?;
    let forwarder = forwarders.into_iter().next().ok_or(SceneError::Thread)?;
    let (done, iterations) = (AtomicBool::new(false), AtomicU64::new(0));
    let clock = Clock::new();
    thread::scope(|scope| {
        let learner = scope.spawn(|| {
            while !done.load(Ordering::Relaxed) {
                let pause = control.poll(clock.elapsed())?;
                iterations.fetch_add(1, Ordering::Release);
                thread::sleep(pause);
            }
            Ok(())
        });
        let trial = send(forwarder, end_hosts, rate, &iterations, &clock);
        done.store(true, Ordering::Relaxed);
        learner.join().unwrap_or(Err(SceneError::Thread))?;
        trial
    })
}

fn send(
    mut forwarder: Forwarder,
    end_hosts: usize,
    rate: Option<f64>,
    iterations: &AtomicU64,
    clock: &Clock,
) -> Result<Trial, SceneError> {
    let mut traffic = Traffic::new(Order::Random.of(end_hosts));
    // Learn the common destination MAC first.
    traffic.pairs = Pairs::FromOne;
    traffic.send_bursts(&mut forwarder, Direction::TrunkToAccess, BATCH);
    settle(iterations, clock)?;

    (traffic.pairs, traffic.next) = (Pairs::ToOne, 0);
    let begin = clock.ticks();
    let batches = end_hosts.div_ceil(usize::try_from(frames(1)).unwrap_or(1));
    for batch in 0..batches {
        let due = rate.map_or(0.0, |rate| as_float(frames(batch)) / rate);
        while clock.seconds(clock.ticks() - begin) < due {
            std::hint::spin_loop();
        }
        traffic.send_bursts(&mut forwarder, Direction::AccessToTrunk, BATCH);
    }
    let sent = as_float(frames(batches)) / clock.seconds(clock.ticks() - begin);
    settle(iterations, clock)?;

    traffic.sink.reset_counters();
    (traffic.pairs, traffic.next) = (Pairs::FromOne, 0);
    for _ in 0..batches {
        traffic.send_bursts(&mut forwarder, Direction::TrunkToAccess, BATCH);
    }
    Ok(Trial { rate: sent, flooded: traffic.sink.copies })
}

/// Waits for three learner iterations. A MAC that is still not learned then counts as missed, even if its learn event
/// fitted into the ring.
fn settle(iterations: &AtomicU64, clock: &Clock) -> Result<(), SceneError> {
    const TIMEOUT: f64 = 10.0;
    let (seen, begin) = (iterations.load(Ordering::Acquire), clock.ticks());
    while iterations.load(Ordering::Acquire) < seen + 3 {
        if clock.seconds(clock.ticks() - begin) > TIMEOUT {
            return Err(SceneError::Late("the learner took its turns"));
        }
        thread::yield_now();
    }
    Ok(())
}

/// Fills a table of the minimum size until it refuses a MAC.
pub fn capacity(isa: Isa) -> Result<CapacityPoint, SceneError> {
    let room = TableSize::fixed(MacTable::LOG2_MIN);
    let (mut control, _forwarders) = Control::start(SITE, interfaces(), room, isa, 1)?;
    let mut learn_ring = control.add_learn_ring();
    let (fid, bridge_port) =
        control.first_bridge_port().ok_or(SceneError::Frame("place of a station"))?;
    let mut mac = 0;
    loop {
        while let Some(event) = event(&mut mac, fid, bridge_port, !learn_ring.is_full()) {
            // The push cannot fail: the ring is not full.
            let _ = learn_ring.push(event);
        }
        control.learner.poll(Duration::ZERO);
        let Statistics { entries, refused_full, refused_share, size_bytes, .. } =
            control.learner.statistics();
        if refused_full + refused_share > 0 {
            return Ok(CapacityPoint {
                entries,
                octets_per_entry: as_float(size_bytes) / as_float(entries.max(1)),
            });
        }
    }
}

/// Returns a learn event for the next MAC, if the ring has room.
fn event(mac: &mut u64, fid: Fid, bridge_port: BridgePortId, has_room: bool) -> Option<LearnEvent> {
    has_room.then(|| {
        *mac += 1;
        LearnEvent { mac: 0x0200_0000_0000 | *mac, fid, bridge_port, moved_from: None }
    })
}
