//! Rules S1 to S4 on nothing but ARP and ND: in the mixed walks few frames are answered.

use std::time::Duration;

use bridge_model::site;
use bridge_model::suppression::Handling;
use bridge_model::types::{InterfaceId, MacAddr, SegmentId};
use fwd::ProtocolEvent;
use fwd::mac::Isa;
use fwd::trace::what_if;
use wire::neighbor::Arp;
use wire::tunnel::Mark;

use super::Pair;
use super::inner::{self, ADDRESSES};
use super::traces::told;
use crate::differential::expected;
use crate::generate::{self, station};
use crate::random::Random;

const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: b0, vni: 7, neighborSuppression: true}]
gatewayBridges: [{name: g}]
trunks: [{name: t0, gatewayBridge: g, host: gw, interface: eth0, native: 10}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: b0}]
accessPorts:
- {name: a2, bridge: b0, host: gw, interface: eth2}
- {name: a3, bridge: b0, host: gw, interface: eth3}
";

#[test]
fn s4_pipeline_trace_and_oracle_agree_on_which_questions_are_answered_over_minutes() {
    let mut random = Random::new(1);
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut pair = Pair::of(topology, generate::view(), Isa::detect());
    for (number, address) in (0_u64..).zip(ADDRESSES) {
        pair.set_known("b0", address, Some((station(number).get(), number % 2 == 0)));
    }
    // ARP and ND; answered and repeated.
    let mut met = [[0; 2]; 2];
    for step in 0..1500 {
        pair.now += Duration::from_millis(random.below(400) as u64);
        pair.bench.learner.live().neighbors().set_time(pair.now);
        let frame = inner::resolution(&mut random);
        // No station moves.
        let interface = InterfaceId(2 + u16::from(frame[11] & 1));

        let trace = what_if(&pair.bench.image, interface, &[&frame], 0);
        let outcome = pair.oracle.frame(pair.now, interface, &frame);
        let mut seen = pair.bench.frame(pair.now, interface, &frame);
        seen.sent.sort();

        assert_eq!(seen, expected(&outcome), "step {step}: {frame:02x?}");
        assert_eq!(seen, told(&trace), "step {step}: {frame:02x?}");
        if let Ok(copy) = pair.bench.protocols.pop()
            && let ProtocolEvent::Neighbor(handling, _) = copy.event
            && handling != Handling::Bridged
        {
            met[usize::from(frame[12] == 0x86)][usize::from(handling == Handling::Repeated)] += 1;
        }
    }
    assert!(met.iter().flatten().all(|count| *count > 10), "{met:?}");
}

#[test]
fn s6_the_copy_of_a_question_names_the_segment_that_it_came_from() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut pair = Pair::of(topology, generate::view(), Isa::detect());
    let asker = station(1).get();
    let request = Arp {
        operation: Arp::REQUEST,
        sender_mac: asker,
        sender: [10, 9, 0, 1].into(),
        target_mac: MacAddr::ZERO,
        target: [10, 9, 0, 2].into(),
    };

    pair.bench.frame(pair.now, InterfaceId(0), &request.frame(MacAddr::BROADCAST, asker));

    let copy = pair.bench.protocols.pop().unwrap();
    assert_eq!(copy.event, ProtocolEvent::Neighbor(Handling::Bridged, Mark::from(SegmentId(1))));
}
