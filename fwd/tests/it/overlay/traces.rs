//! A trace predicts the pipeline's result, byte by byte and port by port, while leases expire and LAG members come and
//! go.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::HostView;
use bridge_model::lacp::Distribution;
use bridge_model::site;
use bridge_model::topology::{Binding, StormControl, Topology};
use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag};
use fwd::counters::PortSlot;
use fwd::mac::Isa;
use fwd::trace::{Copy, Learning, Route, Step, Trace, Verdict, trace_frame};
use oracle::generate::{self, INTERFACES, Random, end_host, name};
use wire::ethernet::{self, Header};

use super::{ADDRESSES, Pair, REMOTES, fragments, inner, outer};
use crate::bench::{Bench, Observed};
use crate::seeds::{cases, for_each_seed};
use crate::transit;

/// A site with the features that generated sites rarely or never have.
const SITE: &str = "
hosts:
- {name: gw, vtep: 192.0.2.1, underlay: [{interface: eth6, addresses: [192.0.2.1/24]}]}
- {name: h1, vtep: 192.0.2.2}
bridges:
- {name: b0, vni: 5000, neighborSuppression: true, floodGroup: 239.1.1.1}
- {name: b1, floodUnknownUnicast: false}
gatewayBridges: [{name: g0, mode: mlag}, {name: g1}]
lags: [{name: bond0, members: [{host: gw, interface: eth0}, {host: gw, interface: eth1}, {host: h1, interface: eth0}]}]
trunks:
- {name: t0, gatewayBridge: g0, lag: bond0}
- {name: t2, gatewayBridge: g1, host: gw, interface: eth2, tpid: 0x88a8, native: 10, nativeEgress: untagged}
vlanLinks:
- {gatewayBridge: g0, vid: 10, bridge: b0}
- {gatewayBridge: g1, vid: 10, bridge: b0, join: true}
- {gatewayBridge: g1, vid: 20, innerVid: 30, bridge: b1}
accessPorts:
- {name: a3, bridge: b0, host: gw, interface: eth3}
- {name: a4, bridge: b1, host: gw, interface: eth4, learning: false}
- {name: a5, bridge: b0, host: gw, interface: eth5, staticMacsOnly: true}
- {name: x0, bridge: b0, host: h1, interface: vm0}
tunnelZones: [{name: z0, kind: vxlan, hosts: [gw, h1]}]
tunnels: [{name: f0, zone: z0, remote: 192.0.2.9, bridges: [b0]}]
";
const MEMBERS: [InterfaceId; 2] = [InterfaceId(0), InterfaceId(1)];

fn copies(trace: &Trace) -> &[Copy] {
    match &trace.verdict {
        Verdict::Send(copies) => copies,
        Verdict::Answered(copy) => std::slice::from_ref(copy),
        Verdict::Drop(_) | Verdict::Punt(_) => &[],
    }
}

fn drops(trace: &Trace) -> Vec<(PortSlot, DropReason)> {
    if let Verdict::Drop(reason) = trace.verdict {
        return vec![(trace.port, reason)];
    }
    let lost = |copy: &Copy| {
        let reason = *copy.frames.as_ref().err()?;
        // A frame whose lease ends in a device's queue counts for no port.
        let is_queued = copy.interface.is_some_and(|id| id.0 < INTERFACES);
        let is_late = is_queued && reason == DropReason::TrunkStandby;
        Some((if is_late { PortSlot::UNATTRIBUTED } else { copy.port }, reason))
    };
    copies(trace).iter().filter_map(lost).collect()
}

/// Returns the observation that the trace predicts.
pub(super) fn predicted(trace: &Trace) -> Observed {
    let mut reported = Observed::default();
    for copy in copies(trace) {
        let frames = copy.frames.iter().flatten();
        reported.sent.extend(frames.map(|frame| (copy.interface.unwrap(), frame.clone())));
    }
    reported.dropped = drops(trace).into_iter().map(|(_, reason)| reason).collect();
    reported.consumed = match trace.verdict {
        Verdict::Punt(reason) => vec![reason],
        Verdict::Answered(_) => vec![PuntReason::NeighborSuppressed],
        Verdict::Send(_) | Verdict::Drop(_) => Vec::new(),
    };
    reported.sent.sort();
    reported.dropped.sort_unstable();
    reported
}

/// A frame for one of the site's ports, with the tags of one of its VLAN links.
fn frame_for_port(random: &mut Random, bench: &Bench) -> Option<(InterfaceId, Vec<u8>)> {
    let index = random.below(usize::from(INTERFACES)) as u16;
    let binding = Binding { host: generate::host(), interface: generate::interface(index) };
    let mut tags = Vec::new();
    if let Some(trunk) = bench.topology.trunk_on(&binding) {
        let links: Vec<_> = bench.topology.links_of(&trunk.gateway_bridge).collect();
        let key = &links.get(random.below(links.len()))?.key;
        tags.push(VlanTag { tpid: trunk.tpid, tci: key.vid.get() });
        tags.extend(key.inner_vid.map(|vid| VlanTag { tpid: Tpid::CTag, tci: vid.get() }));
    }
    let frame = match random.below(4) {
        0 => fragments::packet(1500),
        1 => inner::arp_or_nd(random),
        _ => inner::frame(random),
    };
    let header = Header::parse(&frame).ok()?;
    let (ether_type, payload) = (header.type_or_length, &frame[header.payload_offset()..]);
    let frame = ethernet::build(header.destination, header.source, &tags, ether_type, payload);
    Some((InterfaceId(index), frame))
}

fn arrival(random: &mut Random, bench: &Bench) -> (InterfaceId, Vec<u8>) {
    let found = match random.below(4) {
        0 => Some(outer::frame(random, &bench.underlay)),
        1 => None,
        _ => frame_for_port(random, bench),
    };
    found.unwrap_or_else(|| {
        (InterfaceId(random.below(usize::from(INTERFACES) + 1) as u16), generate::frame(random))
    })
}

/// Randomly sets leases to expire now, one tick later or never, and changes the active LAG members.
fn perturb(random: &mut Random, bench: &Bench, now: u64) {
    let (live, lag) = (bench.learner.live(), name("bond0"));
    let ends = [now, now + 1, u64::MAX, u64::MAX, u64::MAX, u64::MAX];
    for interface in (0..INTERFACES).map(InterfaceId) {
        live.set_lease(interface, random.pick(&ends));
    }
    let open: Vec<InterfaceId> = MEMBERS.into_iter().filter(|_| !random.one_in(3)).collect();
    let mut distribution = Distribution::default();
    distribution.set(&open);
    live.lags().lag(&lag).distribute(&distribution);
    live.lags().lag(&lag).set_lease(random.pick(&ends));
    for lag_member in MEMBERS {
        live.lags().member(&lag, lag_member).set_collecting(open.contains(&lag_member));
    }
}

/// Records the cases that a trace covers, so that a test can assert full coverage.
fn record_coverage(trace: &Trace, bench: &Bench, coverage: &mut BTreeSet<&'static str>) {
    coverage.extend(drops(trace).into_iter().map(|(_, reason)| reason.name()));
    coverage.extend(trace.steps.iter().filter_map(|step| match step {
        Step::Tunnelled { .. } => Some("out of a tunnel"),
        Step::Classified { popped: 2, .. } => Some("two tags popped"),
        Step::LeaseExpired => Some("no lease on the way in"),
        Step::Source { learning: Learning::Off, .. } => Some("learning off"),
        Step::Answered { .. } => Some("answered"),
        _ => None,
    }));
    coverage.extend(copies(trace).iter().filter_map(|copy| match (copy.route, &copy.frames) {
        (_, Err(DropReason::TrunkStandby)) => Some("no lease on the way out"),
        (_, Err(_)) => None,
        (_, Ok(frames)) if frames.len() > 1 => Some("fragments"),
        (Route::Local { pushed: 2, .. }, _) => Some("two tags pushed"),
        (Route::Local { pushed: 0, .. }, _) => {
            let is_native =
                bench.topology.lags.len() == 1 && copy.interface == Some(InterfaceId(2));
            is_native.then_some("native egress")
        }
        (Route::Local { .. }, _) => None,
        (Route::Tunnel { peer, .. }, _) => {
            (peer.index() >= bench.underlay.peers.len()).then_some("flood group")
        }
    }));
}

fn compare_traces(bench: &mut Bench, seed: u64, steps: u64, coverage: &mut BTreeSet<&'static str>) {
    let mut random = Random::new(0x7ace ^ seed);
    let mut before = bench.counters.snapshot();
    for step in 0..steps {
        let now = Duration::from_millis(10 * (step + 1));
        let ticks = u64::try_from(now.as_nanos()).unwrap();
        if step % 4 == 0 {
            perturb(&mut random, bench, ticks);
        }
        let (interface, frame) = arrival(&mut random, bench);
        let at = format!("seed {seed}, step {step}, interface {interface}");

        let learned = (step % 200 == 199).then(|| bench.learned());
        let trace = trace_frame(&bench.image, interface, &[&frame], ticks);
        assert_eq!(
            trace,
            trace_frame(&bench.image, interface, &[&frame], ticks),
            "{at}: a side effect"
        );
        assert!(learned.is_none_or(|learned| bench.learned() == learned), "{at}");
        let mut seen = bench.frame(now, interface, &frame);
        seen.sent.sort();

        let after = bench.counters.snapshot();
        let is_fragment = |step: &Step| matches!(step, Step::Fragment | Step::Reassembled { .. });
        // Skip fragments: a trace cannot see the earlier fragments that the worker holds.
        if !trace.steps.iter().any(is_fragment) {
            assert_eq!(seen, predicted(&trace), "{at}: {frame:02x?} {:?}", trace.steps);
            for (port, reason) in drops(&trace) {
                assert!(after.drops(port, reason) > before.drops(port, reason), "{at}: {trace:?}");
            }
            record_coverage(&trace, bench, coverage);
        }
        before = after;
        while bench.punts.pop().is_ok() {}
        while bench.protocols.pop().is_ok() {}
    }
}

/// Turns storm control off, since a trace does not consult token buckets.
fn without_storm_control(mut topology: Topology) -> Topology {
    topology.trunks.update_all(|trunk| trunk.storm_control = StormControl::OFF);
    topology.access_ports.update_all(|port| port.storm_control = StormControl::OFF);
    topology
}

/// Returns a bench with every next hop resolved and every neighbour known.
fn bench(topology: Topology, view: HostView) -> Bench {
    let mut pair = Pair::of(without_storm_control(topology), view, Isa::detect());
    for next_hop in REMOTES {
        pair.resolve(next_hop, Some(MacAddr::from_u64(0x0800_0000_0001)));
    }
    for (number, address) in (0_u64..).zip(ADDRESSES) {
        for bridge in ["b0", "b1", "b2"] {
            pair.set_known(bridge, address, Some((end_host(number % 8).get(), number % 2 == 0)));
        }
    }
    pair.bench
}

#[test]
fn trace_predicts_the_pipeline_on_generated_sites() {
    let mut coverage = BTreeSet::new();
    for_each_seed(cases(), |seed| {
        let mut random = Random::new(0x7ace_0b0e ^ seed);
        let topology = generate::with_port_security(super::topology(&mut random, seed), seed);
        compare_traces(
            &mut bench(topology, generate::random_view(&mut random)),
            seed,
            300,
            &mut coverage,
        );
    });
    assert!(
        coverage.contains("out of a tunnel") && coverage.contains("no lease on the way in"),
        "{coverage:?}"
    );
}

#[test]
fn trace_predicts_the_pipeline_with_lags_leases_policies_and_groups() {
    let mut coverage = BTreeSet::new();
    let view = HostView { lags_up: [name("bond0")].into(), ..generate::view() };
    compare_traces(
        &mut bench(site::parse("site.yaml", SITE).unwrap(), view),
        0,
        3000,
        &mut coverage,
    );

    let wanted = [
        "two tags popped",
        "two tags pushed",
        "native egress",
        "learning off",
        "source_not_static",
        "unknown_unicast",
        "answered",
        "flood group",
        "fragments",
        "no lease on the way in",
        "no lease on the way out",
        "lag_inactive",
        "tx_link_down",
    ];
    let missing: Vec<_> = wanted.into_iter().filter(|what| !coverage.contains(what)).collect();
    assert!(missing.is_empty(), "never met {missing:?} but {coverage:?}");
}

#[test]
fn trace_predicts_transit_without_a_lease() {
    let mut coverage = BTreeSet::new();
    compare_traces(&mut transit::bench(), 0, 500, &mut coverage);
    assert!(coverage.contains("no lease on the way out"), "{coverage:?}");
}
