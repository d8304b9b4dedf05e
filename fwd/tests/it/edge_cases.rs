//! Behaviour that the oracle does not model: full devices and rings, exhausted buffers, ageing, drop samples and
//! counters.

use std::fmt::Write as _;
use std::time::Duration;

use arrayvec::ArrayVec;
use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::Scope;
use bridge_model::site;
use bridge_model::types::{BridgePortRef, InterfaceId};
use fwd::counters::{CounterLayout, Owner, PortSlot, Traffic};
use fwd::heap::HeapFrame;
use fwd::mac::{EntryView, Isa, LearnEvent};
use fwd::{Frame as _, LEARN_RING};
use oracle::generate::{self, name, vid};
use wire::tunnel::Mark;

use crate::bench::Bench;

const NOW: Duration = Duration::from_secs(1);
/// Trunks 0 and 1, access ports 2, 3 and 4.
const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web}]
gatewayBridges: [{name: g, mode: stp-transparent, transit: true}]
trunks:
- {name: t0, gatewayBridge: g, host: gw, interface: eth0}
- {name: t1, gatewayBridge: g, host: gw, interface: eth1}
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts:
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: web, host: gw, interface: eth3}
- {name: a4, bridge: web, host: gw, interface: eth4}
";
const T0: InterfaceId = InterfaceId(0);
const T1: InterfaceId = InterfaceId(1);
const A2: InterfaceId = InterfaceId(2);
const A3: InterfaceId = InterfaceId(3);
const A4: InterfaceId = InterfaceId(4);

fn bench() -> Bench {
    bench_of(SITE)
}

fn bench_of(text: &str) -> Bench {
    let topology = site::parse("site.yaml", text).unwrap();
    Bench::new(topology, generate::view(), Isa::detect())
}

fn frame(to: u64, from: u64, tag: Option<u16>) -> Vec<u8> {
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

const BROADCAST: u64 = 0xffff_ffff_ffff;
const ANN: u64 = 0x0200_0000_000a;
const BOB: u64 = 0x0200_0000_000b;
const BPDU: u64 = 0x0180_c200_0000;
const LLDP: u64 = 0x0180_c200_000e;

#[test]
fn m3_replies_reach_a_port_without_flooding_before_the_learner_has_run() {
    for object in ["name: a2", "name: web"] {
        let mut bench =
            bench_of(&SITE.replace(object, &format!("{object}, floodUnknownUnicast: false")));
        let guests = || (1..=64).map(|number| ANN + (number << 8));
        let mut copies_to_a2 = |interface, frames: Vec<Vec<u8>>| {
            let mut burst = frames.iter().map(|frame| HeapFrame::new(frame)).collect();
            bench.worker.burst(&mut bench.io, interface, &mut burst, 1);
            bench.worker.flush(&mut bench.io, 1);
            bench.observe().sent.iter().filter(|(to, _)| *to == A2).count()
        };
        let replies = || guests().map(|guest| frame(guest, BOB, None)).collect();
        assert_eq!(copies_to_a2(A3, replies()), 0, "{object}");
        copies_to_a2(A2, guests().map(|guest| frame(BROADCAST, guest, None)).collect());
        assert_eq!(copies_to_a2(A3, replies()), 64, "{object}");
        assert_eq!(copies_to_a2(A3, vec![frame(ANN, BOB, None)]), 0, "{object}");
    }
}

#[test]
fn mac_limit_is_reported_for_a_minute_after_it_has_refused_a_mac() {
    let [first, second] = [ANN, BOB].map(|mac| frame(BROADCAST, mac, None));
    for object in ["name: a2", "name: web"] {
        let site = SITE.replace(object, &format!("{object}, macLimit: 1"));
        let mut bench = bench_of(&site);
        for (frame, exceeded) in [(&first, 0), (&first, 0), (&second, 1)] {
            bench.frame(NOW, A2, frame);
            assert_eq!(bench.learner.exceeded_limits().len(), exceeded, "{object}");
        }
        for (seconds, exceeded) in [(59, 1), (60, 0)] {
            bench.learn(NOW + Duration::from_secs(seconds));
            assert_eq!(bench.learner.exceeded_limits().len(), exceeded, "{object}");
        }
        let mut bench = bench_of(&site);
        bench.burst(NOW, A2, &[&first, &second]);
        assert_eq!(bench.learner.exceeded_limits().len(), 1, "refused by the learner: {object}");
    }
}

#[test]
fn full_tx_ring_counts_drops_for_the_egress_port() {
    let mut bench = bench();
    bench.frame(NOW, A3, &frame(BROADCAST, BOB, None));
    bench.io.tx_room.insert(A3, 2);
    let data = frame(BOB, ANN, None);
    let seen = bench.burst(NOW, A2, &[&data, &data, &data, &data, &data]);
    assert_eq!(seen.sent.len(), 2);
    assert_eq!(seen.dropped, [DropReason::TxFull; 3]);
    let slot = bench.slots.find(&Owner::Port(name("a3"))).unwrap();
    assert_eq!(bench.counters.snapshot().port(slot).drops[DropReason::TxFull.index()], 3);
}

#[test]
fn flood_drops_only_the_copies_for_an_interface_that_is_down() {
    let mut bench = bench();
    bench.io.down.push(A3);
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, ANN, None));
    let to: Vec<InterfaceId> = seen.sent.iter().map(|(to, _)| *to).collect();
    assert_eq!(to, [T0, T1, A4]);
    assert_eq!(seen.dropped, [DropReason::TxLinkDown]);
}

#[test]
fn flood_without_buffers_counts_drops_and_still_sends_the_original() {
    let mut bench = bench();
    bench.io.copies_left = Some(1);
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, ANN, None));
    assert_eq!(seen.sent.len(), 2, "one copy and the frame itself");
    assert_eq!(seen.dropped, [DropReason::NoBuffer; 2]);
    // Exactly three extra copies were needed.
    assert_eq!(bench.counters.snapshot().copied, 3);
}

#[test]
fn flood_to_more_ports_than_buffers_reaches_all_ports() {
    let mut bench = bench();
    bench.io.pool = Some(1);
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, ANN, None));
    let to: Vec<InterfaceId> = seen.sent.iter().map(|(to, _)| *to).collect();
    assert_eq!((to, seen.dropped), (vec![T0, T1, A3, A4], vec![]));
    assert_eq!(bench.counters.snapshot().accounting().difference(), 0);
}

#[test]
fn only_the_frame_without_headroom_is_dropped_from_a_burst() {
    let mut bench = bench();
    bench.frame(NOW, T0, &frame(BROADCAST, BOB, Some(10)));
    let mut burst: ArrayVec<HeapFrame, { fwd::BURST }> = ArrayVec::new();
    for number in 0..4 {
        let mut data = HeapFrame::new(&frame(BOB, ANN, None));
        // Leave the third frame without headroom.
        while number == 2 && data.prepend(4) {}
        let bytes = frame(BOB, ANN, None);
        data.bytes_mut()[..bytes.len()].copy_from_slice(&bytes);
        data.truncate(bytes.len());
        data.bytes_mut()[63] = number;
        burst.push(data);
    }
    bench.worker.burst(&mut bench.io, A2, &mut burst, 1);
    bench.worker.flush(&mut bench.io, 1);
    let seen = bench.observe();
    assert_eq!(seen.dropped, [DropReason::NoBuffer]);
    let numbers: Vec<u8> = seen.sent.iter().map(|(_, frame)| frame[67]).collect();
    assert_eq!((seen.sent[0].0, numbers), (T0, vec![0, 1, 3]));
    assert_eq!(bench.counters.snapshot().accounting().difference(), 0);
}

#[test]
fn burst_can_mix_untagged_and_priority_tagged_frames() {
    let mut bench = bench();
    bench.frame(NOW, A3, &frame(BROADCAST, BOB, None));
    let (plain, priority) = (frame(BOB, ANN, None), frame(BOB, ANN, Some(0x6000)));
    let seen = bench.burst(NOW, A2, &[&plain, &priority, &plain]);
    let without_tag = [&priority[..12], &priority[16..]].concat();
    let sent: Vec<&[u8]> = seen.sent.iter().map(|(_, frame)| &frame[..]).collect();
    assert_eq!(sent, [&plain[..], &without_tag, &plain]);
}

#[test]
fn chained_frame_longer_than_a_buffer_counts_as_rx_too_long() {
    for (len, reason) in [(2048, DropReason::BufferChained), (2049, DropReason::RxTooLong)] {
        let mut bench = bench();
        let mut bytes = frame(BROADCAST, ANN, None);
        bytes.resize(len, 0);
        let mut burst: ArrayVec<HeapFrame, { fwd::BURST }> = ArrayVec::new();
        burst.push(HeapFrame::chained(&bytes));
        bench.worker.burst(&mut bench.io, A2, &mut burst, 1);
        bench.worker.flush(&mut bench.io, 1);
        assert_eq!(bench.observe().dropped, [reason]);
    }
}

#[test]
fn chained_buffer_is_dropped_and_freed() {
    let mut bench = bench();
    let mut burst: ArrayVec<HeapFrame, { fwd::BURST }> = ArrayVec::new();
    burst.push(HeapFrame::chained(&frame(BROADCAST, ANN, None)));
    bench.worker.burst(&mut bench.io, A2, &mut burst, 1);
    bench.worker.flush(&mut bench.io, 1);
    assert_eq!(bench.observe().dropped, [DropReason::BufferChained]);
    assert_eq!(bench.io.released, 1);
}

#[test]
fn learn_event_lost_to_a_full_ring_is_counted_and_the_next_frame_retries() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::with_rings(topology, generate::view(), Isa::detect(), 1, 64);
    let (one, two) = (frame(BROADCAST, ANN, None), frame(BROADCAST, BOB, None));
    bench.burst(NOW, A2, &[&one, &two]);
    assert_eq!(bench.learned().len(), 1);
    assert_eq!(bench.counters.snapshot().lost.learn_events, 1);
    bench.burst(NOW, A2, &[&one, &two]);
    assert_eq!(bench.learned().len(), 2, "the next frame tried again");
}

#[test]
fn mac_does_not_move_while_the_learn_ring_is_full() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::with_rings(topology, generate::view(), Isa::detect(), 1, 64);
    bench.frame(NOW, A3, &frame(BROADCAST, BOB, None));
    // Ann's event takes the only ring slot, so Bob's move waits for his next frame.
    let (ann, bob) = (frame(BROADCAST, ANN, None), frame(BROADCAST, BOB, None));
    bench.burst(NOW, A2, &[&ann, &bob]);
    let seen = bench.frame(NOW, A4, &frame(BOB, ANN, None));
    assert_eq!(seen.sent[0].0, A3);
    bench.frame(NOW, A2, &bob);
    let seen = bench.frame(NOW, A4, &frame(BOB, ANN, None));
    assert_eq!(seen.sent[0].0, A2);
}

#[test]
fn full_punt_ring_drops_consumed_control_frames_but_still_relays_bpdus() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::with_rings(topology, generate::view(), Isa::detect(), 16, 1);
    let (lldp, bpdu) = (frame(LLDP, ANN, None), frame(BPDU, ANN, None));
    let seen = bench.burst(NOW, T0, &[&lldp, &lldp, &bpdu]);
    assert_eq!(seen.consumed, [PuntReason::Lldp]);
    assert_eq!(seen.dropped, [DropReason::PuntFull]);
    assert_eq!(seen.sent, [(T1, bpdu)]);
    assert_eq!(bench.counters.snapshot().lost.snoops, 1);
}

#[test]
fn control_frame_rate_limit_does_not_affect_data() {
    let mut bench = bench();
    let (bpdu, data) = (frame(BPDU, ANN, None), frame(BROADCAST, ANN, Some(10)));
    let mut limited = 0;
    for _ in 0..400 {
        let seen = bench.burst(NOW, T0, &[&bpdu[..]; 32]);
        limited += seen.dropped.iter().filter(|r| **r == DropReason::BpduRateLimit).count();
        while bench.punts.pop().is_ok() {}
    }
    assert_eq!(limited, 400 * 32 - 10_000);
    assert_eq!(bench.frame(NOW, T0, &data).sent.len(), 4);
    let later = NOW + Duration::from_millis(10);
    let seen = bench.burst(later, T0, &[&bpdu[..]; 32]);
    assert_eq!(seen.sent.len(), 32, "10 ms refill 100 frames");
}

#[test]
fn relayed_bpdus_are_sent_ahead_of_earlier_data() {
    let mut bench = bench();
    let (data, bpdu) = (frame(BROADCAST, ANN, Some(10)), frame(BPDU, ANN, None));
    let seen = bench.burst(NOW, T0, &[&data, &bpdu, &data]);
    let to_t1: Vec<&Vec<u8>> =
        seen.sent.iter().filter(|(to, _)| *to == T1).map(|(_, f)| f).collect();
    assert_eq!(to_t1, [&bpdu, &data, &data]);
}

#[test]
fn originated_frame_is_sent_unchanged_and_counted_separately() {
    let mut bench = bench();
    let lldp = frame(LLDP, ANN, None);
    let slot = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    bench.worker.originate(&mut bench.io, T0, slot, HeapFrame::new(&lldp));
    bench.worker.flush(&mut bench.io, 1);
    assert_eq!(bench.observe().sent, [(T0, lldp)]);
    let accounting = bench.counters.snapshot().accounting();
    assert_eq!((accounting.originated, accounting.received), (1, 0));
}

#[test]
fn control_frame_bypasses_a_full_data_ring_on_the_priority_queue() {
    let mut bench = bench();
    bench.io.tx_room.insert(T0, 0);
    bench.io.priority_queues.push(T0);
    let lldp = frame(LLDP, ANN, None);
    let slot = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    bench.worker.originate(&mut bench.io, T0, slot, HeapFrame::new(&lldp));
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, ANN, None));
    assert!(seen.sent.contains(&(T0, lldp)));
    assert_eq!(seen.dropped, [DropReason::TxFull]);
}

#[test]
fn one_drop_per_reason_and_port_is_sampled_until_rearmed() {
    let mut bench = bench();
    let bad = frame(BROADCAST, 0, None);
    for interface in [A2, A2, A3] {
        bench.frame(NOW, interface, &bad);
    }
    let samples: Vec<_> = std::iter::from_fn(|| bench.samples.pop().ok()).collect();
    let slot = |port: &str| bench.slots.find(&Owner::Port(name(port))).unwrap();
    let seen: Vec<_> = samples.iter().map(|s| (s.reason, s.port, s.interface)).collect();
    let reason = DropReason::BadSource;
    assert_eq!(seen, [(reason, slot("a2"), A2), (reason, slot("a3"), A3)]);
    assert_eq!((&*samples[0].head, samples[0].len), (&*bad, 64));
    let slot = slot("a2");
    bench.counters.arm(slot, reason);
    bench.frame(NOW, A2, &bad);
    assert!(bench.samples.pop().is_ok());
}

#[test]
fn standby_trunk_samples_a_requested_vid_once_behind_other_frames() {
    let site = SITE
        .replace(", transit: true", "")
        .replace("bridges: [", "bridges: [{name: db}, ")
        .replace("vlanLinks: [", "vlanLinks: [{gatewayBridge: g, vid: 20, bridge: db}, ");
    let mut bench = bench_of(&site);
    bench.learner.live().set_lease(T0, 0);
    bench.counters.arm_vid(Some(vid(20)));
    for vid in [10, 10, 20, 20] {
        bench.frame(NOW, T0, &frame(BROADCAST, BOB, Some(vid)));
    }
    let samples = std::iter::from_fn(|| bench.samples.pop().ok());
    let seen: Vec<_> = samples.map(|sample| (sample.reason, sample.head[15])).collect();
    assert_eq!(seen, [10, 20].map(|vid| (DropReason::TrunkStandby, vid)));
}

#[test]
fn frames_are_counted_for_their_port_and_vid() {
    let mut bench = bench();
    bench.frame(NOW, A2, &frame(BROADCAST, ANN, None));
    bench.frame(NOW, T0, &frame(ANN, BOB, Some(10)));
    let t0 = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    let port = bench.counters.snapshot().port(t0);
    assert_eq!(port.tx, Traffic { frames: 1, bytes: 68 });
    assert_eq!(port.rx, Traffic { frames: 1, bytes: 64 });
    let block = bench.slots.find_trunk(&name("t0")).unwrap();
    let ten = bench.counters.vid(block, vid(10));
    assert_eq!((ten.rx.frames, ten.tx.frames, ten.tx.bytes), (1, 1, 68));
    assert_eq!(bench.counters.vid(block, vid(20)).rx.frames, 0);
}

#[test]
fn frames_with_unknown_vids_are_counted_per_trunk_and_vid() {
    let mut bench = bench_of(&SITE.replace(", transit: true", ""));
    let priority = 5 << 13;
    for tci in [300, 300 + priority, 10, 4094] {
        bench.frame(NOW, T0, &frame(BROADCAST, BOB, Some(tci)));
    }
    bench.frame(NOW, T1, &frame(BROADCAST, BOB, Some(300)));
    let unknown = |trunk: &str| {
        let block = bench.slots.find_trunk(&name(trunk)).unwrap();
        [10, 300, 4094].map(|raw| bench.counters.vid(block, vid(raw)).unknown)
    };
    assert_eq!((unknown("t0"), unknown("t1")), ([0, 2, 1], [0, 1, 0]));
}

#[test]
fn m4_static_macs_only_applies_to_frames_relayed_in_a_switchover() {
    let site = SITE.replace("interface: eth0}", "interface: eth0, staticMacsOnly: true}");
    let fixed = "staticMacs: [{bridge: web, mac: '02:00:00:00:00:0a', port: t0, vid: 10}]";
    let mut bench = bench_of(&format!("{site}{fixed}"));
    let trunk = bench.learner.entries().next().unwrap();
    for (source, copies, dropped) in [(ANN, 4, vec![]), (BOB, 0, vec![DropReason::SourceNotStatic])]
    {
        let relayed = HeapFrame::new(&frame(BROADCAST, source, None));
        let from = BridgePortRef::new(trunk.fid, trunk.bridge_port);
        bench.worker.relay(&mut bench.io, from, Mark::NONE, relayed);
        bench.worker.flush(&mut bench.io, 0);
        let seen = bench.observe();
        assert_eq!((seen.sent.len(), seen.dropped), (copies, dropped));
    }
}

#[test]
fn flush_removes_a_ports_macs_and_releases_its_bridge_port_id_after_a_sweep() {
    let mut bench = bench();
    bench.frame(NOW, A2, &frame(BROADCAST, ANN, None));
    bench.flush(&Scope::Port(name("a2")), NOW);
    assert_eq!(bench.learned(), []);
    assert_eq!(bench.numbering.retired().len(), 1);
    assert_eq!(bench.frame(NOW, A3, &frame(ANN, BOB, None)).sent.len(), 4, "unknown: floods");
    bench.wait(NOW, NOW + Duration::from_secs(4), Duration::from_millis(100));
    assert_eq!(bench.numbering.retired(), []);
    assert_eq!(bench.learner.statistics().entries, 1, "Ann's entry is gone, Bob's is there");
}

#[test]
fn late_move_event_for_a_retired_port_leaves_no_stale_count() {
    let mut bench = bench();
    bench.frame(NOW, A2, &frame(BROADCAST, BOB, None));
    let slots = ["a2", "a3"].map(|port| bench.slots.find(&Owner::Port(name(port))).unwrap());
    let fid = bench.learner.entries().next().unwrap().fid;
    let counts = |bench: &Bench| slots.map(|slot| bench.learner.learned_by_port(slot));
    assert_eq!(counts(&bench), [1, 0]);
    // The worker moves Bob. Its event is still in the ring when an image without his new bridge port is installed.
    let ticks = u64::try_from(NOW.as_nanos()).unwrap();
    let mut burst = [HeapFrame::new(&frame(BROADCAST, BOB, None))].into_iter().collect();
    bench.worker.burst(&mut bench.io, A3, &mut burst, ticks);
    bench.worker.flush(&mut bench.io, ticks);
    bench.flush(&Scope::Port(name("a3")), NOW);
    assert_eq!(counts(&bench), [1, 0], "not reported yet");
    bench.wait(NOW, NOW + Duration::from_secs(4), Duration::from_millis(100));
    assert_eq!(bench.learner.statistics().entries, 0);
    assert_eq!(counts(&bench), [0, 0]);
    assert_eq!(bench.learner.learned_by_port(PortSlot::UNATTRIBUTED), 0);
    assert_eq!(bench.learner.learned_in_fid(fid), 0);
    // A negative count would read as 0 but hide the next MAC, so learn one more.
    assert_eq!(bench.numbering.retired(), [], "released");
    bench.frame(NOW + Duration::from_secs(4), A3, &frame(BROADCAST, BOB, None));
    assert_eq!((counts(&bench), bench.learner.learned_in_fid(fid)), ([0, 1], 1));
}

#[test]
fn bridge_port_number_is_not_reused_while_learn_events_refer_to_it() {
    let mut bench = bench();
    bench.frame(NOW, A2, &frame(BROADCAST, BOB, None));
    let EntryView { fid, bridge_port, .. } = bench.learner.entries().next().unwrap();
    let (mut reports, ring) = rtrb::RingBuffer::new(LEARN_RING);
    bench.learner.add_ring(ring);
    for mac in (BOB..).take(LEARN_RING) {
        reports.push(LearnEvent { mac, fid, bridge_port, moved_from: None }).unwrap();
    }
    bench.flush(&Scope::Port(name("a2")), NOW);
    // Poll at long intervals, so that each poll sweeps the whole table.
    let mut polls =
        (1..8).map(|outcome| bench.learner.poll(NOW + Duration::from_secs(2 * outcome)));
    assert!(polls.any(|outcome| outcome.released.is_some()));
    assert_eq!((reports.slots(), bench.learner.statistics().entries), (LEARN_RING, 0));
}

/// Returns a site with two trunks and three access ports with new names, each limited to one MAC.
fn site_with_new_port_names(generation: u32) -> String {
    let ports = SITE.find("accessPorts:").unwrap();
    let mut text = SITE[..ports].replace("eth0}", "eth0, macLimit: 1, macLimitPolicy: drop}");
    text += "accessPorts:\n";
    for interface in 2..5 {
        let _ = writeln!(
            text,
            "- {{name: x{generation}-{interface}, bridge: web, host: gw, interface: eth{interface}, \
             macLimit: 1, macLimitPolicy: drop}}"
        );
    }
    text
}

#[test]
fn ports_without_a_counter_slot_still_forward_and_are_accounted() {
    // The layout has slots for unattributed frames, both trunks, unbound interfaces, and the access ports of the first
    // few sites. It has a VID block for only one trunk.
    let view = generate::view();
    let unbound = view.interfaces.len() - 5;
    let ports = u16::try_from(1 + unbound + 2 + 2 + 3 * 5).unwrap();
    let layout = CounterLayout { ports, trunks: 1 };
    let parsed = |n| site::parse("site.yaml", &site_with_new_port_names(n)).unwrap();
    let mut bench = Bench::with_layout(parsed(0), view.clone(), layout);
    let (mut now, mut host_mac, mut shared, mut received) = (NOW, ANN, 0, 0);
    for generation in 0..8 {
        if generation > 0 {
            bench.reconfigure(parsed(generation), view.clone(), now);
        }
        for interface in [A2, A3, A4] {
            let owner = Owner::Port(name(&format!("x{generation}-{}", interface.0)));
            let own = bench.slots.find(&owner);
            let slot = own.unwrap_or(PortSlot::UNATTRIBUTED);
            let before = bench.counters.snapshot().port(slot);
            let mut dropped = Vec::new();
            for _ in 0..3 {
                host_mac += 1;
                let seen = bench.frame(now, interface, &frame(BROADCAST, host_mac, None));
                assert_eq!(seen.sent.len() + 4 * seen.dropped.len(), 4, "sent or dropped");
                dropped.extend(seen.dropped);
                now += Duration::from_millis(10);
            }
            received += 3;
            // The MAC limit applies to ports with their own slot, and not to those that share one.
            let limited = if own.is_some() { 2 } else { 0 };
            assert_eq!(dropped, vec![DropReason::MacLimit; limited], "{owner:?}");
            assert_eq!(bench.learner.learned_by_port(slot) == 1, own.is_some(), "{owner:?}");
            let after = bench.counters.snapshot();
            assert_eq!(after.port(slot).rx.frames - before.rx.frames, 3, "{owner:?}");
            assert_eq!(after.port(slot).dropped() - before.dropped(), limited as u64);
            let accounting = after.accounting();
            assert_eq!((accounting.difference(), accounting.received), (0, received));
            if own.is_none() {
                shared += 1;
                assert!(bench.slots.exhausted());
            }
        }
        assert!(bench.slots.owners().len() <= usize::from(ports));
    }
    assert!((3..24).contains(&shared), "some had slots and some had none: {shared}");
    // Ports that got a slot keep their counters and their limits.
    let t0 = bench.slots.find(&Owner::Port(name("t0"))).unwrap();
    bench.frame(now, T0, &frame(BROADCAST, BOB, Some(10)));
    let seen = bench.frame(now, T0, &frame(BROADCAST, BOB + 0x1000, Some(10)));
    assert_eq!(seen.dropped, [DropReason::MacLimit]);
    assert_eq!(bench.counters.snapshot().port(t0).rx.frames, 2);
    assert!(bench.slots.find_trunk(&name("t0")).is_some());
    assert!(bench.slots.find_trunk(&name("t1")).is_none());
}

#[test]
fn sufficient_counter_slots_are_not_reported_as_exhausted() {
    let mut bench = bench();
    bench.reconfigure(bench.topology.clone(), bench.view.clone(), NOW);
    assert!(!bench.slots.exhausted());
}
