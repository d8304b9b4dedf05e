//! Rules S1 to S4 with only ARP and ND traffic, since the mixed random tests answer few requests.

use std::time::Duration;

use bridge_model::site;
use bridge_model::suppression::Handling;
use bridge_model::types::{InterfaceId, MacAddr, SegmentId};
use fwd::ProtocolEvent;
use fwd::mac::Isa;
use fwd::trace::trace_frame;
use oracle::generate::{self, Random, end_host};
use wire::neighbor::Arp;
use wire::tunnel::Mark;

use super::Pair;
use super::inner::{self, ADDRESSES};
use super::traces::predicted;
use crate::differential::expected;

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
fn s4_pipeline_trace_and_oracle_agree_on_arp_nd_suppression() {
    let mut random = Random::new(1);
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut pair = Pair::of(topology, generate::view(), Isa::detect());
    for (number, address) in (0_u64..).zip(ADDRESSES) {
        pair.set_known("b0", address, Some((end_host(number).get(), number % 2 == 0)));
    }
    // Counts by protocol (ARP, ND) and by handling (answered, repeated).
    let mut coverage = [[0; 2]; 2];
    for step in 0..1500 {
        pair.now += Duration::from_millis(random.below(400) as u64);
        pair.bench.learner.live().neighbors().set_time(pair.now);
        let frame = inner::arp_or_nd(&mut random);
        // Derive the ingress port from the source MAC, so that no MAC moves.
        let interface = InterfaceId(2 + u16::from(frame[11] & 1));

        let trace = trace_frame(&pair.bench.image, interface, &[&frame], 0);
        let outcome = pair.oracle.frame(pair.now, interface, &frame);
        let mut seen = pair.bench.frame(pair.now, interface, &frame);
        seen.sent.sort();

        assert_eq!(seen, expected(&outcome), "step {step}: {frame:02x?}");
        assert_eq!(seen, predicted(&trace), "step {step}: {frame:02x?}");
        if let Ok(copy) = pair.bench.protocols.pop()
            && let ProtocolEvent::Neighbor(handling, _) = copy.event
            && handling != Handling::Bridged
        {
            coverage[usize::from(frame[12] == 0x86)]
                [usize::from(handling == Handling::Repeated)] += 1;
        }
    }
    assert!(coverage.iter().flatten().all(|count| *count > 10), "{coverage:?}");
}

#[test]
fn s6_copy_of_an_arp_request_carries_its_source_segment() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut pair = Pair::of(topology, generate::view(), Isa::detect());
    let requester = end_host(1).get();
    let request = Arp {
        operation: Arp::REQUEST,
        sender_mac: requester,
        sender: [10, 9, 0, 1].into(),
        target_mac: MacAddr::ZERO,
        target: [10, 9, 0, 2].into(),
    };

    pair.bench.frame(pair.now, InterfaceId(0), &request.frame(MacAddr::BROADCAST, requester));

    let copy = pair.bench.protocols.pop().unwrap();
    assert_eq!(copy.event, ProtocolEvent::Neighbor(Handling::Bridged, Mark::from(SegmentId(1))));
}
