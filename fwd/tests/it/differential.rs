//! Differential tests on generated topologies and frames: with every kernel, the pipeline forwards and learns as the
//! oracle does.

use std::time::Duration;

use bridge_model::compile::Scope;
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, Name};
use fwd::BURST;
use fwd::mac::Isa;
use oracle::generate::{self, Random};
use oracle::{Oracle, Outcome};

use crate::bench::{Bench, Observed};
use crate::invariants::check_payloads;
use crate::pair::Pair;
use crate::seeds::{cases, for_each_seed};

/// Adds rate limits, source guards and isolated ports, depending on the seed.
pub(crate) fn with_policies(topology: Topology, seed: u64) -> Topology {
    generate::with_port_security(generate::with_rate_limits(topology, seed), seed)
}

/// Converts an oracle outcome to the expected observation, with sorted copies.
pub(crate) fn expected(outcome: &Outcome) -> Observed {
    let mut dropped = outcome.drops();
    dropped.sort_unstable();
    let consumed = outcome.consumed().into_iter().collect();
    let sent = outcome.copies().iter().map(|c| (c.interface, c.bytes.clone())).collect();
    Observed { sent, dropped, consumed }
}

pub(crate) fn scope(random: &mut Random, bench: &Bench) -> Scope {
    let pick = |random: &mut Random, names: Vec<Name>| {
        if names.is_empty() { None } else { Some(random.pick(&names)) }
    };
    let topology = &bench.topology;
    let found = match random.below(5) {
        0 => pick(random, topology.trunks.keys().cloned().collect()).map(Scope::Port),
        1 => pick(random, topology.access_ports.keys().cloned().collect()).map(Scope::Port),
        2 => pick(random, topology.bridges.keys().cloned().collect()).map(Scope::Bridge),
        3 => pick(random, topology.gateway_bridges.keys().cloned().collect()).map(|name| {
            let vid = random.one_in(2).then(|| generate::vid(10));
            Scope::GatewayBridge { name, vid }
        }),
        _ => None,
    };
    found.unwrap_or(Scope::All)
}

fn interface(random: &mut Random) -> InterfaceId {
    // Include one interface that does not exist.
    InterfaceId(random.below(usize::from(generate::INTERFACES) + 1) as u16)
}

fn run_random_frames(seed: u64, isa: Isa, steps: usize) {
    let mut random = Random::new(seed);
    let topology = with_policies(generate::topology(&mut random, seed), seed);
    let view = generate::random_view(&mut random);
    let mut pair = Pair::of(topology, view, isa);
    // A whole run stays below the shortest ageing time.
    for step in 0..steps {
        let at = format!("seed {seed}, step {step}, {}", isa.name());
        match random.below(100) {
            0 => pair.flush(&scope(&mut random, &pair.bench)),
            1 => {
                let topology = with_policies(generate::topology(&mut random, seed), seed);
                pair.reconfigure(topology, generate::random_view(&mut random));
            }
            2..=20 => pair.now += Duration::from_micros(random.below(300_000) as u64),
            _ => {
                let (interface, frame) = (interface(&mut random), generate::frame(&mut random));
                let outcome = pair.send(interface, &frame, &at);
                check_payloads(&pair.bench.view, interface, &frame, &outcome);
            }
        }
        if step % 64 == 63 {
            pair.check_learned(&at);
        }
    }
    pair.check_learned(&format!("seed {seed}, {}", isa.name()));
}

#[test]
fn pipeline_matches_the_oracle_on_random_frames() {
    for_each_seed(cases(), |seed| {
        for isa in Isa::available() {
            run_random_frames(seed, isa, 400);
        }
    });
}

/// Returns the next frame of a burst: a random one or, with `repeat`, usually the previous one.
pub(crate) fn next_frame(
    random: &mut Random,
    repeat: bool,
    frames: &[Vec<u8>],
    any: impl FnOnce(&mut Random) -> Vec<u8>,
) -> Vec<u8> {
    match frames.last() {
        Some(last) if repeat && !random.one_in(100) => last.clone(),
        _ => any(random),
    }
}

/// Whether a full burst of identical frames was forwarded to a single port.
pub(crate) fn is_uniform_unicast_burst(frames: &[Vec<u8>], outcomes: &[Outcome]) -> bool {
    frames.len() == BURST
        && frames.iter().all(|frame| *frame == frames[0])
        && outcomes.iter().all(|outcome| outcome.copies().len() == 1)
}

/// Whether the last frame may have been flooded to a port with an egress rate limit. The pipeline charges the known
/// unicast of a burst first, so it matches the oracle only if such a frame ends the burst.
pub(crate) fn ends_with_limited_flood(topology: &Topology, oracle: &Oracle) -> bool {
    let ports = topology.access_ports.values().map(|port| port.rate_limit);
    let mut limits = ports.chain(topology.vlan_links.values().map(|link| link.rate_limit));
    limits.any(|limit| limit.egress.is_some()) && oracle.has_flooded()
}

/// Compares bursts on one interface with the oracle. A burst ends at a new MAC, which is learned only after the burst.
/// Returns the number of full bursts of identical unicast frames.
fn run_random_bursts(seed: u64, isa: Isa) -> usize {
    let mut random = Random::new(seed ^ 0xb0_5757);
    let topology = with_policies(generate::topology(&mut random, seed), seed);
    let view = generate::random_view(&mut random);
    let mut oracle = Oracle::new(topology.clone(), view.clone());
    let mut bench = Bench::new(topology, view, isa);
    // The oracle has no flap damping.
    bench.learner.set_max_moves(u32::MAX);
    // The pipeline applies MAC limits only after the learner is polled, so with a limit any table change ends the
    // burst.
    let limited = bench.topology.trunks.values().any(|trunk| trunk.mac_limit.is_some())
        || bench.topology.access_ports.values().any(|port| port.mac_limit.is_some());
    let mut now = Duration::from_millis(1);
    let mut uniform_bursts = 0;
    for round in 0..60 {
        let at = format!("seed {seed}, round {round}, {}", isa.name());
        now += Duration::from_micros(random.below(100_000) as u64);
        let interface = interface(&mut random);
        let repeat = random.one_in(3);
        let mut frames = Vec::new();
        let mut outcomes = Vec::new();
        while frames.len() < BURST {
            let frame = next_frame(&mut random, repeat, &frames, generate::frame);
            let known = oracle.learned();
            outcomes.push(oracle.frame(now, interface, &frame));
            frames.push(frame);
            let learned = oracle.learned();
            if learned.len() != known.len()
                || limited && learned != known
                || ends_with_limited_flood(&bench.topology, &oracle)
            {
                break;
            }
        }
        let slices: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
        let seen = bench.burst(now, interface, &slices);
        while bench.punts.pop().is_ok() {}
        check_burst(&seen, &frames, &outcomes, &at);
        uniform_bursts += usize::from(is_uniform_unicast_burst(&frames, &outcomes));
    }
    assert_eq!(bench.learned(), oracle.learned(), "seed {seed}, {}", isa.name());
    uniform_bursts
}

fn is_control(frame: &[u8]) -> bool {
    use wire::{ethernet::Header, reserved};
    Header::parse(frame).is_ok_and(|header| reserved::classify(frame, &header).is_some())
}

/// Asserts that a burst had the oracle's drops, and per interface the same copies in the same order: control frames
/// first, then data. Copies of one frame on one interface may be in any order.
pub(crate) fn check_burst(seen: &Observed, frames: &[Vec<u8>], outcomes: &[Outcome], at: &str) {
    let mut dropped: Vec<_> = outcomes.iter().flat_map(Outcome::drops).collect();
    dropped.sort_unstable();
    assert_eq!(seen.dropped, dropped, "{at}");
    for interface in (0..generate::INTERFACES).map(InterfaceId) {
        let sent: Vec<&Vec<u8>> =
            seen.sent.iter().filter(|(to, _)| *to == interface).map(|(_, f)| f).collect();
        let mut next = 0;
        for first in [true, false] {
            for (_, outcome) in
                frames.iter().zip(outcomes).filter(|(frame, _)| is_control(frame) == first)
            {
                let copies = outcome.copies().iter().filter(|copy| copy.interface == interface);
                let wanted: Vec<&Vec<u8>> = copies.map(|copy| &copy.bytes).collect();
                let mut got = sent[next..][..wanted.len()].to_vec();
                got.sort();
                assert_eq!(got, wanted, "{at}: interface {interface}");
                next += wanted.len();
            }
        }
        assert_eq!(next, sent.len(), "{at}: interface {interface}");
    }
}

#[test]
fn burst_matches_frame_by_frame_forwarding_and_keeps_order() {
    for isa in Isa::available() {
        let mut uniform_bursts = 0;
        for_each_seed(cases(), |seed| uniform_bursts += run_random_bursts(seed, isa));
        assert!(uniform_bursts > 0, "no train was delivered, {}", isa.name());
    }
}
