//! Frame accounting: every buffer is sent or freed exactly once, at any instant and for any input.
//!
//! `SLUICE_FRAMES` sets the number of generated frames; the release run is
//! `SLUICE_FRAMES=10000000 cargo test --release -p fwd --test it accounting`.

use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::topology::Topology;
use bridge_model::types::InterfaceId;
use fwd::counters::Snapshot;
use fwd::heap::HeapFrame;
use fwd::mac::Isa;
use fwd::{BURST, FrameBurst};
use oracle::generate::{self, Random};

use crate::bench::{Bench, HZ};
use crate::overlay;

fn frames() -> u64 {
    std::env::var("SLUICE_FRAMES").ok().and_then(|text| text.parse().ok()).unwrap_or(40_000)
}

/// Returns a single-host topology or, with `spans`, one whose bridges span hosts.
fn any_topology(random: &mut Random, seed: u64, spans: bool) -> Topology {
    let topology = if spans {
        generate::overlay::topology(random, seed)
    } else {
        generate::topology(random, seed)
    };
    generate::with_rate_limits(topology, seed >> 12)
}

/// Pre-generates frames to draw from, since generating costs more than forwarding.
fn frame_pool(random: &mut Random, bench: &Bench) -> Vec<Vec<u8>> {
    let kind = |random: &mut Random| match random.below(2) {
        0 if !bench.underlay.links.is_empty() => overlay::frame(random, bench),
        _ => generate::frame(random),
    };
    (0..2048).map(|_| kind(random)).collect()
}

/// Forwards random frames in bursts of every length, while devices lose carrier, fill up and run out of buffers, and
/// the topology changes.
fn soak(seed: u64, isa: Isa, frames: u64, spans: bool) -> Snapshot {
    let mut random = Random::new(seed);
    let topology = any_topology(&mut random, seed, spans);
    let mut bench = Bench::new(topology, generate::random_view(&mut random), isa);
    let mut pool = frame_pool(&mut random, &bench);
    let mut now = Duration::from_secs(1);
    let (mut offered, mut sent) = (0, 0);
    while offered < frames {
        now += Duration::from_micros(random.below(2000) as u64);
        bench.io.copies_left = random.one_in(4).then(|| random.below(40));
        bench.io.tx_room.clear();
        bench.io.down.clear();
        for interface in (0..generate::INTERFACES).map(InterfaceId) {
            match random.below(16) {
                0 => bench.io.down.push(interface),
                1 => drop(bench.io.tx_room.insert(interface, random.below(24))),
                _ => {}
            }
        }
        let ticks = now.as_nanos() as u64 * HZ / 1_000_000_000;
        if random.one_in(4) {
            let interface = InterfaceId(random.below(generate::INTERFACES.into()) as u16);
            let until = if random.one_in(2) { u64::MAX } else { ticks + random.below(2000) as u64 };
            bench.learner.live().set_lease(interface, until);
        }
        // Run several bursts per iteration, so that TX buffers overflow within it.
        for _ in 0..=random.below(4) {
            let mut interface = InterfaceId(random.below(8) as u16);
            if let Some(link) = bench.underlay.links.first()
                && random.one_in(2)
            {
                interface = link.interface;
            }
            let mut burst: FrameBurst<HeapFrame> = (0..random.below(BURST + 1))
                .map(|_| HeapFrame::new(&pool[random.below(pool.len())]))
                .collect();
            offered += burst.len() as u64;
            bench.worker.burst(&mut bench.io, interface, &mut burst, ticks);
        }
        bench.worker.flush(&mut bench.io, ticks + random.below(1000) as u64);
        sent += bench.io.take().len() as u64;
        let accounting = bench.counters.snapshot().accounting();
        assert_eq!(accounting.difference(), 0, "seed {seed} after {offered}: {accounting:?}");
        assert_eq!((accounting.received, accounting.sent), (offered, sent), "seed {seed}");
        // Every received or copied buffer was sent or freed.
        let buffers = offered + bench.io.copied - sent - bench.io.released;
        assert_eq!(buffers, 0, "seed {seed} after {offered}");
        assert!(bench.io.copied <= accounting.copied);
        if random.one_in(8) {
            bench.learn(now);
            while bench.punts.pop().is_ok() {}
            while bench.protocols.pop().is_ok() {}
            while bench.samples.pop().is_ok() {}
            overlay::perturb(&mut random, &bench);
        }
        if random.one_in(200) {
            let topology = any_topology(&mut random, seed, spans);
            bench.reconfigure(topology, generate::random_view(&mut random), now);
            pool = frame_pool(&mut random, &bench);
            // Wait for retired fids and bridge port IDs to be released, or the fids run out.
            let later = now + Duration::from_secs(3);
            bench.wait(now, later, Duration::from_millis(500));
            now = later;
        }
    }
    bench.counters.snapshot()
}

#[test]
fn accounting_balances_after_every_random_burst() {
    let kernels: Vec<Isa> = Isa::available().collect();
    let share = frames() / (8 * kernels.len() as u64);
    let mut sum = Snapshot::default();
    for seed in 0..8 {
        for isa in &kernels {
            sum += &soak(0xacc ^ (seed << 12), *isa, share / 2, false);
            sum += &soak(0xacd ^ (seed << 12), *isa, share / 2, true);
        }
    }
    // The run must have covered every outcome and most drop reasons.
    let all = sum.accounting();
    assert!(all.sent > 0 && all.consumed > 0 && all.copied > 0, "{all:?}");
    let coverage =
        |reason: &&DropReason| sum.ports.iter().any(|port| port.drops[reason.index()] > 0);
    let coverage: Vec<&DropReason> = DropReason::ALL.iter().filter(coverage).collect();
    assert!(coverage.len() >= 32, "only {coverage:?}");
}
