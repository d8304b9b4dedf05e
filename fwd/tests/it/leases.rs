//! Tests of what a host still forwards after its lease expires (redundancy rules L1 and L2).

use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::site;
use bridge_model::types::{BridgePortRef, InterfaceId, MacAddr};
use fwd::counters::Owner;
use fwd::heap::HeapFrame;
use fwd::mac::Isa;
use fwd::{FrameBurst, ReplayTarget};
use oracle::generate::{self, name, vid};
use wire::tunnel::Mark;

use crate::bench::{Bench, Observed};

const NOW: u64 = 1_000_000_000;
const BROADCAST: u64 = 0xffff_ffff_ffff;
const ANN: u64 = 0x0200_0000_000a;
const BOB: u64 = 0x0200_0000_000b;
const LLDP: u64 = 0x0180_c200_000e;

/// An interface with a trunk, an access port for untagged frames, and the underlay on VLAN 40.
const SHARED: InterfaceId = InterfaceId(0);
const A2: InterfaceId = InterfaceId(2);
const A3: InterfaceId = InterfaceId(3);

const SITE: &str = "
hosts:
- name: gw
  vtep: 192.0.2.1
  underlay: [{interface: eth0, vlan: 40, addresses: [192.0.2.1/24]}]
- {name: h2, vtep: 192.0.2.2}
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: g, mode: lease}]
trunks: [{name: t0, gatewayBridge: g, host: gw, interface: eth0}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts:
- {name: a0, bridge: web, host: gw, interface: eth0}
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: web, host: gw, interface: eth3}
- {name: b1, bridge: web, host: h2, interface: vm1}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2]}]
";

fn bench() -> Bench {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let bench = Bench::new(topology, generate::view(), Isa::detect());
    let next_hop = (SHARED, Some(vid(40)), "192.0.2.2".parse().unwrap());
    let address = MacAddr::from_u64(0x0200_0000_00ff);
    bench.learner.live().underlay().next_hop(next_hop).set(Some(address));
    bench
}

pub(crate) fn frame(to: u64, from: u64, tag: Option<u16>) -> Vec<u8> {
    let mut frame = to.to_be_bytes()[2..].to_vec();
    frame.extend(&from.to_be_bytes()[2..]);
    if let Some(tci) = tag {
        frame.extend([0x81, 0x00]);
        frame.extend(tci.to_be_bytes());
    }
    frame.extend([0x08, 0x00]);
    frame.resize(64, 0x5a);
    frame
}

/// Runs one worker iteration, with a burst at `begin` and the flush at `end`.
pub(crate) fn run_iteration(
    bench: &mut Bench,
    (begin, end): (u64, u64),
    from: InterfaceId,
    frames: &[Vec<u8>],
) -> Observed {
    let mut burst: FrameBurst<HeapFrame> = frames.iter().map(|f| HeapFrame::new(f)).collect();
    bench.worker.burst(&mut bench.io, from, &mut burst, begin);
    bench.worker.flush(&mut bench.io, end);
    assert!(bench.worker.is_idle());
    let seen = bench.observe();
    bench.learn(Duration::from_nanos(end));
    seen
}

/// Returns the egress interface and outer VID of each sent frame.
pub(crate) fn egress_vids(seen: &Observed) -> Vec<(InterfaceId, Option<u16>)> {
    let tag = |frame: &[u8]| {
        (frame[12..14] == [0x81, 0]).then(|| u16::from_be_bytes([frame[14], frame[15]]))
    };
    seen.sent.iter().map(|(to, frame)| (*to, tag(frame))).collect()
}

const STANDBY: DropReason = DropReason::TrunkStandby;

#[test]
fn l2_trunk_ingress_is_dropped_and_not_learned_after_lease_expiry() {
    let mut bench = bench();
    bench.learner.live().set_lease(SHARED, NOW);
    let data = frame(BROADCAST, ANN, Some(10));
    let seen = run_iteration(&mut bench, (NOW, NOW), SHARED, &[data.clone(), data.clone()]);
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![STANDBY; 2]));
    assert_eq!(bench.learned(), []);
    let t0 = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    assert_eq!(bench.counters.snapshot().port(t0).drops[STANDBY.index()], 2);
    // Frames pass if the lease ends one tick later, or never.
    for until in [NOW + 1, u64::MAX] {
        bench.learner.live().set_lease(SHARED, until);
        let seen = run_iteration(&mut bench, (NOW, NOW), SHARED, std::slice::from_ref(&data));
        assert_eq!(seen.dropped, []);
        assert_eq!(seen.sent.len(), 4, "a0, a2, a3 and h2");
        assert_eq!(bench.learned().len(), 1);
    }
}

#[test]
fn l2_lease_expiry_blocks_only_trunk_vlans_on_a_shared_interface() {
    let mut bench = bench();
    let flood = frame(BROADCAST, BOB, None);
    let all = [(SHARED, None), (SHARED, Some(10)), (SHARED, Some(40)), (A3, None)];
    let sorted = |seen: &Observed| {
        let mut ports = egress_vids(seen);
        ports.sort_unstable();
        ports
    };
    assert_eq!(
        sorted(&run_iteration(&mut bench, (NOW, NOW), A2, std::slice::from_ref(&flood))),
        all
    );
    // The egress lease is checked at the time of the flush, not at the time of the burst.
    bench.learner.live().set_lease(SHARED, NOW + 5);
    assert_eq!(
        sorted(&run_iteration(&mut bench, (NOW, NOW + 4), A2, std::slice::from_ref(&flood))),
        all
    );
    let lldp = frame(LLDP, ANN, None);
    let t0 = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    bench.worker.originate(&mut bench.io, SHARED, t0, HeapFrame::new(&lldp));
    let seen = run_iteration(&mut bench, (NOW, NOW + 5), A2, std::slice::from_ref(&flood));
    assert_eq!(seen.sent[0], (SHARED, lldp));
    assert_eq!(sorted(&seen), [(SHARED, None), all[0], all[2], all[3]]);
    assert_eq!(seen.dropped, [STANDBY]);
    assert_eq!(bench.counters.snapshot().port(t0).drops[STANDBY.index()], 0, "t0 received nothing");
}

#[test]
fn l2_lease_is_rechecked_before_each_device_transmits() {
    let mut bench = bench();
    bench.io.ticks_per_frame = 10;
    bench.learner.live().set_lease(SHARED, NOW + 5);
    let seen = run_iteration(&mut bench, (NOW, NOW), SHARED, &[frame(BROADCAST, ANN, Some(10))]);
    assert_eq!((seen.sent.len(), seen.dropped), (1, vec![STANDBY; 3]));
}

#[test]
fn l2_replayed_frame_does_not_leave_after_its_lease() {
    let mut bench = bench();
    run_iteration(&mut bench, (NOW, NOW), SHARED, &[frame(BROADCAST, ANN, Some(10))]);
    let link = bench.learner.entries().next().unwrap();
    let t0 = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    let bridge = ReplayTarget::Bridge(BridgePortRef::new(link.fid, link.bridge_port), Mark::NONE);
    let end = NOW + 5;
    for (to, copies) in [(ReplayTarget::Trunk(SHARED, t0), 1), (bridge, 4)] {
        // In time, after a stall in the worker, and after one before it.
        for (taken, flushed, sent, dropped) in
            [(NOW, end - 1, copies, 0), (NOW, end, 0, copies), (end, end, 0, 1)]
        {
            let replayed = HeapFrame::new(&frame(BROADCAST, ANN, None));
            bench.worker.replay(&mut bench.io, to, replayed, end, taken);
            bench.worker.flush(&mut bench.io, flushed);
            let seen = bench.observe();
            assert_eq!((seen.sent.len(), seen.dropped), (sent, vec![STANDBY; dropped]), "{to:?}");
        }
    }
}

#[test]
fn o5_query_does_not_leave_after_the_lease() {
    let mut bench = bench();
    run_iteration(&mut bench, (NOW, NOW), A2, &[frame(BROADCAST, BOB, None)]);
    let vm = bench.learner.entries().next().unwrap();
    let (to, end) = (BridgePortRef::new(vm.fid, vm.bridge_port), NOW + 5);
    bench.learner.live().set_earliest_deadline(end);
    for (now, sent, dropped) in [(end - 1, 1, 0), (end, 0, 1)] {
        let query = HeapFrame::new(&frame(BROADCAST, ANN, None));
        bench.worker.inject_as_forwarder(&mut bench.io, to, Mark::NONE, query, now);
        bench.worker.flush(&mut bench.io, now);
        let seen = bench.observe();
        assert_eq!((seen.sent.len(), seen.dropped), (sent, vec![STANDBY; dropped]));
    }
}

#[test]
fn l2_control_frames_and_access_ports_are_received_without_a_lease() {
    let mut bench = bench();
    bench.learner.live().set_lease(SHARED, 0);
    let frames =
        [frame(BROADCAST, ANN, Some(10)), frame(LLDP, ANN, None), frame(BROADCAST, BOB, None)];
    let seen = run_iteration(&mut bench, (NOW, NOW), SHARED, &frames);
    assert_eq!(seen.consumed, [PuntReason::Lldp]);
    assert_eq!(egress_vids(&seen), [(SHARED, Some(40)), (A2, None), (A3, None)]);
    // The drops are Ann's frame, and the trunk's copy of Bob's frame.
    assert_eq!(seen.dropped, [STANDBY; 2]);
    let [bob] = &bench.learned()[..] else { panic!() };
    assert_eq!(bob.port, name("a0"));
}

#[test]
fn l2_worker_stalled_past_the_lease_drops_its_queued_frames() {
    let mut bench = bench();
    let data = frame(BROADCAST, ANN, Some(10));
    bench.learner.live().set_lease(SHARED, NOW + 5);
    let seen = run_iteration(&mut bench, (NOW, NOW + 4), SHARED, std::slice::from_ref(&data));
    assert_eq!((seen.sent.len(), seen.dropped), (4, vec![]));
    let mut burst = [HeapFrame::new(&data)].into_iter().collect();
    bench.worker.burst(&mut bench.io, SHARED, &mut burst, NOW);
    // Extending this trunk's lease does not extend all leases that the iteration relied on.
    bench.learner.live().set_lease(SHARED, NOW + 100);
    bench.worker.flush(&mut bench.io, NOW + 5);
    let seen = bench.observe();
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![STANDBY; 4]));
    // The next iteration starts with a fresh deadline.
    let seen = run_iteration(&mut bench, (NOW + 5, NOW + 6), SHARED, std::slice::from_ref(&data));
    assert_eq!((seen.sent.len(), seen.dropped), (4, vec![]));
}

#[test]
fn l2_stalled_worker_drops_nothing_if_all_leases_were_extended() {
    for (deadline, sent) in [(NOW + 100, 4), (NOW + 15, 2), (NOW + 5, 1)] {
        let mut bench = bench();
        bench.io.ticks_per_frame = 10;
        bench.learner.live().set_lease(SHARED, NOW + 5);
        let mut burst = [HeapFrame::new(&frame(BROADCAST, ANN, Some(10)))].into_iter().collect();
        bench.worker.burst(&mut bench.io, SHARED, &mut burst, NOW);
        bench.learner.live().set_lease(SHARED, deadline);
        bench.learner.live().set_earliest_deadline(deadline);

        bench.worker.flush(&mut bench.io, NOW);

        let seen = bench.observe();
        assert_eq!((seen.sent.len(), seen.dropped), (sent, vec![STANDBY; 4 - sent]));
    }
}
