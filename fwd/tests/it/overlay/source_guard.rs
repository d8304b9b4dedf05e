//! Rules SG1 to SG5 on random guards and packets, which the mixed random tests rarely bring together.

use std::collections::BTreeMap;

use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::BURST;
use fwd::mac::Isa;
use fwd::trace::trace_frame;
use oracle::generate::{self, Random};

use super::Pair;
use super::traces::predicted;
use crate::differential::{check_burst, expected};
use crate::seeds::{cases, for_each_seed, isas};

const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: b0, dot1qTunnel: true}, {name: b1}]
gatewayBridges: [{name: g}]
trunks: [{name: t0, gatewayBridge: g, host: gw, interface: eth0, native: 10, stormControl: unlimited}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: b0}, {gatewayBridge: g, vid: 20, innerVid: 30, bridge: b1}]
accessPorts:
  - {name: a1, bridge: b0, host: gw, interface: eth1, stormControl: unlimited}
  - {name: a2, bridge: b1, host: gw, interface: eth2, stormControl: unlimited}
";
const TRUNK_TAGS: [&[u8]; 3] = [&[], &[0x81, 0, 0, 10], &[0x81, 0, 0, 20, 0x81, 0, 0, 30]];

/// Returns a frame from the end host on interface `from`, 0 or 1, to that on the other.
fn frame(random: &mut Random, from: u8) -> Vec<u8> {
    let tags = if from == 0 { random.pick(&TRUNK_TAGS) } else { &[] };
    [&[2, 0, 0, 0, 0, 1 - from, 2, 0, 0, 0, 0, from], tags, &generate::guarded_payload(random)]
        .concat()
}

fn run_random_bursts(seed: u64, isa: Isa, coverage: &mut BTreeMap<&str, usize>) {
    let random = &mut Random::new(seed);
    let mut topology = site::parse("site.yaml", SITE).unwrap();
    topology
        .access_ports
        .update_all(|port| port.source_guard = Some(generate::source_guard(random)));
    topology.vlan_links.update_all(|link| link.source_guard = Some(generate::source_guard(random)));
    let Pair { mut oracle, mut bench, now, .. } = Pair::of(topology, generate::view(), isa);
    for round in 0..200_u8 {
        let (from, at) = (round % 2, format!("seed {seed}, round {round}"));
        let interface = InterfaceId(from.into());
        // A train with a few other frames in it takes the fast path for a part of the burst.
        let mut frames = vec![frame(random, from); 1 + random.below(BURST)];
        for _ in 0..random.pick(&[1, 1, 2, 20]) {
            let index = random.below(frames.len());
            frames[index] = frame(random, from);
        }
        let outcomes: Vec<_> =
            frames.iter().map(|frame| oracle.frame(now, interface, frame)).collect();
        for (frame, outcome) in frames.iter().zip(&outcomes) {
            let trace = trace_frame(&bench.image, interface, &[frame], 0);
            assert_eq!(predicted(&trace), expected(outcome), "{at}: {frame:02x?}");
            *coverage
                .entry(outcome.drops().first().map_or("sent", |reason| reason.name()))
                .or_default() += 1;
        }
        let slices: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
        check_burst(&bench.burst(now, interface, &slices), &frames, &outcomes, &at);
    }
}

#[test]
fn sg_pipeline_trace_and_oracle_agree_on_bursts() {
    let mut coverage = BTreeMap::new();
    for_each_seed(cases(), |seed| {
        for isa in isas(seed) {
            run_random_bursts(seed, isa, &mut coverage);
        }
    });
    for outcome in ["sent", "source_guard_address", "source_guard_server", "source_guard_header"] {
        assert!(coverage[outcome] > 100, "{coverage:?}");
    }
}
