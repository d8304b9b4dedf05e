//! Trunks on a LAG: which members accept frames, and which member a frame leaves by.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::HostView;
use bridge_model::lacp::Distribution;
use bridge_model::site;
use bridge_model::types::InterfaceId;
use fwd::ProtocolEvent;
use fwd::counters::Owner;
use fwd::mac::Isa;
use oracle::generate::{self, name};

use crate::bench::Bench;
use crate::leases::run_iteration;

const NOW: Duration = Duration::from_secs(1);
const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web}]
gatewayBridges: [{name: g}]
lags: [{name: bond0, members: [{host: gw, interface: eth0}, {host: gw, interface: eth1}, {host: gw, interface: eth2}]}]
trunks: [{name: t, gatewayBridge: g, lag: bond0}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts: [{name: a, bridge: web, host: gw, interface: eth3}]
";
const MEMBERS: [InterfaceId; 3] = [InterfaceId(0), InterfaceId(1), InterfaceId(2)];
const A: InterfaceId = InterfaceId(3);
const U: InterfaceId = InterfaceId(4);
const BROADCAST: u64 = 0xffff_ffff_ffff;
const LACP: u64 = 0x0180_c200_0002;
const ANN: u64 = 0x0200_0000_000a;
const BOB: u64 = 0x0200_0000_000b;

/// Returns the site with a second, plain trunk on [`U`], whose VLAN 20 is linked to the same bridge.
fn with_another_trunk() -> String {
    SITE.replace("gatewayBridges: [", "gatewayBridges: [{name: h}, ")
        .replace("trunks: [", "trunks: [{name: u, gatewayBridge: h, host: gw, interface: eth4}, ")
        .replace(
            "vlanLinks: [",
            "vlanLinks: [{gatewayBridge: h, vid: 20, bridge: web, join: true}, ",
        )
}

fn view() -> HostView {
    let mut view = generate::view();
    view.lags_up.insert(name("bond0"));
    view.interfaces[1].mtu = 1400;
    view
}

/// Returns a bench in which all LAG members collect, and those in `open` distribute.
fn bench(open: &[InterfaceId]) -> Bench {
    let bench = Bench::new(site::parse("site.yaml", SITE).unwrap(), view(), Isa::detect());
    for lag_member in MEMBERS {
        collect(&bench, lag_member, true);
    }
    distribute(&bench, open);
    bench
}

fn collect(bench: &Bench, lag_member: InterfaceId, collects: bool) {
    bench.learner.live().lags().member(&name("bond0"), lag_member).set_collecting(collects);
}

fn distribute(bench: &Bench, open: &[InterfaceId]) {
    let mut distribution = Distribution::default();
    distribution.set(open);
    bench.learner.live().lags().lag(&name("bond0")).distribute(&distribution);
}

fn frame(to: u64, from: u64, tag: Option<u16>, len: usize) -> Vec<u8> {
    let mut frame = [&to.to_be_bytes()[2..], &from.to_be_bytes()[2..]].concat();
    if let Some(tci) = tag {
        frame.extend([0x81, 0x00]);
        frame.extend(tci.to_be_bytes());
    }
    frame.extend([0x88, 0xb5]);
    frame.resize(len, 0x5a);
    frame
}

#[test]
fn mac_is_learned_on_the_trunk_from_any_lag_member() {
    let mut bench = bench(&MEMBERS);
    for lag_member in MEMBERS {
        let seen = bench.frame(NOW, lag_member, &frame(BROADCAST, ANN, Some(10), 64));
        let to: Vec<InterfaceId> = seen.sent.iter().map(|(to, _)| *to).collect();
        assert_eq!(to, [A], "and never back by another member");
    }
    let learned = bench.learned();
    assert_eq!(learned.len(), 1);
    assert_eq!(learned[0].port, name("t"));
    let back = bench.frame(NOW, MEMBERS[1], &frame(ANN, BOB, Some(10), 64));
    assert_eq!(back.dropped, [DropReason::Hairpin]);
}

#[test]
fn f11_native_vlan_leaves_a_lag_member_untagged() {
    let text = SITE.replace("lag: bond0}", "lag: bond0, native: 10, nativeEgress: untagged}");
    let mut bench = bench(&MEMBERS[..1]);
    bench.reconfigure(site::parse("site.yaml", &text).unwrap(), view(), NOW);
    bench.frame(NOW, MEMBERS[0], &frame(BROADCAST, BOB, None, 64));
    for (to, len) in [(BROADCAST, 64), (BOB, 64), (BOB, 1414)] {
        let sent = frame(to, ANN, None, len);
        assert_eq!(bench.frame(NOW, A, &sent).sent, [(MEMBERS[0], sent)]);
    }
    let seen = bench.frame(NOW, A, &frame(BOB, ANN, None, 1415));
    assert_eq!(seen.dropped, [DropReason::MtuExceeded], "the least MTU of all members");
}

#[test]
fn each_flow_uses_one_lag_member_and_flows_spread_over_all() {
    let mut bench = bench(&MEMBERS);
    let egress_of = |bench: &mut Bench, from: u64| {
        let seen = bench.frame(NOW, A, &frame(BROADCAST, ANN + from, None, 64));
        let [(to, sent)] = &seen.sent[..] else { panic!("{seen:?}") };
        assert_eq!(sent[12..16], [0x81, 0x00, 0, 10]);
        *to
    };
    let before: Vec<InterfaceId> = (0..64).map(|from| egress_of(&mut bench, from)).collect();
    assert_eq!(before.iter().copied().collect::<BTreeSet<_>>(), MEMBERS.into());

    // Only the flows of the lost member move.
    let mut distribution = Distribution::default();
    distribution.set(&MEMBERS);
    distribution.set(&[MEMBERS[0], MEMBERS[2]]);
    bench.learner.live().lags().lag(&name("bond0")).distribute(&distribution);
    for (from, before) in (0..).zip(before) {
        let now = egress_of(&mut bench, from);
        assert!(now != MEMBERS[1] && (before == MEMBERS[1] || now == before), "{from}");
    }
}

#[test]
fn unicast_and_flooded_frames_of_a_flow_use_the_same_lag_member() {
    // Test with frames from an access port, and from another trunk.
    for (by, tag, tag_len) in [(A, None, 0), (U, Some(0x6014), 4)] {
        let mut bench = bench(&MEMBERS);
        bench.reconfigure(site::parse("site.yaml", &with_another_trunk()).unwrap(), view(), NOW);
        // The lengths cover a frame that needs padding, frames that just fit, and one that is too long.
        let lengths = [56, 64, 1410, 1414, 1415].into_iter().cycle();
        let flow = |(from, len): (u64, usize)| frame(BOB, BOB + from, tag, len + tag_len);
        let frames: Vec<_> = (1..=30).zip(lengths).map(flow).collect();
        let frames: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
        let by_members = |bench: &mut Bench, frames: &[&[u8]]| {
            let mut sent = bench.burst(NOW, by, frames).sent;
            sent.retain(|(to, _)| MEMBERS.contains(to));
            sent.sort_by_key(|(to, _)| *to);
            sent
        };
        let flooded = by_members(&mut bench, &frames);
        assert_eq!(flooded.len(), 24);
        bench.frame(NOW, MEMBERS[0], &frame(BROADCAST, BOB, Some(10), 64));
        assert_eq!(by_members(&mut bench, &frames), flooded);
        // Without the oversized frames, the burst takes the bulk path, which must pick the same members.
        let fitting: Vec<_> =
            frames.iter().copied().filter(|frame| frame.len() <= 1414 + tag_len).collect();
        assert_eq!(by_members(&mut bench, &fitting), flooded);
        distribute(&bench, &[]);
        assert_eq!(bench.burst(NOW, by, &frames).dropped, [DropReason::TxLinkDown; 30]);
    }
}

#[test]
fn non_collecting_lag_member_accepts_lacp_and_drops_data() {
    let mut bench = bench(&MEMBERS);
    collect(&bench, MEMBERS[1], false);
    let lacp = frame(LACP, ANN, None, 124);
    let data = frame(BROADCAST, ANN, Some(10), 64);
    for (lag_member, dropped) in [(MEMBERS[0], 0), (MEMBERS[1], 2)] {
        let untagged = frame(BROADCAST, ANN, None, 64);
        let seen = bench.burst(NOW, lag_member, &[&lacp, &data, &untagged]);
        assert_eq!(seen.consumed, [PuntReason::SlowProtocol]);
        let inactive = seen.dropped.iter().filter(|why| **why == DropReason::LagInactive).count();
        assert_eq!((inactive, seen.sent.len()), (dropped, usize::from(dropped == 0)));
        let event = bench.protocols.pop().unwrap();
        assert_eq!(event.event, ProtocolEvent::Lacp { interface: lag_member });
        assert_eq!(event.bytes[..], lacp);
    }
}

#[test]
fn case_84_bpdu_flood_does_not_starve_lacp() {
    let mut bench = bench(&MEMBERS);
    let bpdu = frame(0x0180_c200_0000, ANN, None, 64);
    let mut dropped = Vec::new();
    for _ in 0..400 {
        dropped.extend(bench.burst(NOW, MEMBERS[0], &[&*bpdu; fwd::BURST]).dropped);
    }
    assert!(dropped.contains(&DropReason::BpduRateLimit));
    let seen = bench.frame(NOW, MEMBERS[0], &frame(LACP, ANN, None, 124));
    assert_eq!(seen.consumed, [PuntReason::SlowProtocol]);
    // LACP itself is rate-limited too.
    let many = (0..100).map(|_| bench.frame(NOW, MEMBERS[0], &frame(LACP, ANN, None, 124)));
    let dropped: Vec<_> = many.flat_map(|seen| seen.dropped).collect();
    assert_eq!(dropped, [DropReason::BpduRateLimit; 51]);
}

#[test]
fn lag_without_distributing_members_counts_drops_for_the_trunk() {
    let mut bench = bench(&[]);
    let seen = bench.frame(NOW, A, &frame(BROADCAST, ANN, None, 64));
    assert_eq!(seen.dropped, [DropReason::TxLinkDown]);
    let slot = bench.slots.find(&Owner::Port(name("t"))).unwrap();
    assert_eq!(bench.counters.snapshot().port(slot).dropped(), 1);
}

#[test]
fn lag_mtu_is_the_smallest_member_mtu() {
    let mut bench = bench(&MEMBERS[..1]);
    assert_eq!(bench.frame(NOW, A, &frame(BROADCAST, ANN, None, 1414)).sent.len(), 1);
    let seen = bench.frame(NOW, A, &frame(BROADCAST, ANN, None, 1415));
    assert_eq!(seen.dropped, [DropReason::MtuExceeded]);
}

#[test]
fn l2_flood_to_an_mlag_is_dropped_if_the_lease_expires_before_the_flush() {
    let site = SITE
        .replace("{name: gw}", "{name: gw}, {name: gw-b}")
        .replace("{name: g}", "{name: g, mode: mlag}")
        .replace("{host: gw, interface: eth2}", "{host: gw-b, interface: eth2}");
    let mut bench = bench(&MEMBERS[..2]);
    bench.reconfigure(site::parse("site.yaml", &site).unwrap(), view(), NOW);
    bench.learner.live().lags().lag(&name("bond0")).set_lease(105);
    let flood = [frame(BROADCAST, ANN, None, 64)];
    assert_eq!(run_iteration(&mut bench, (100, 104), A, &flood).sent.len(), 1);
    assert_eq!(
        run_iteration(&mut bench, (104, 105), A, &flood).dropped,
        [DropReason::TrunkStandby]
    );
}
