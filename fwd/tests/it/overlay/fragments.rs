//! Rules F10 and U14: fragmented tunnel packets between two hosts, checked against the oracle.

use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag};
use fwd::BURST;
use fwd::capture::Selection;
use fwd::mac::Isa;
use fwd::trace::trace_frame;
use oracle::generate::{Random, name};
use wire::fragment::{self, Fragment, Part};
use wire::{checksum, ethernet, ip};

use super::Pair;
use super::traces::predicted;
use crate::bench::Observed;
use crate::differential::{check_burst, expected};
use crate::leases::run_iteration;

const UP: InterfaceId = InterfaceId(0);
const VM: InterfaceId = InterfaceId(1);
const TRUNK: InterfaceId = InterfaceId(2);
const TAP: InterfaceId = InterfaceId(3);
/// The MAC of every interface, so that one host's packets are addressed to the other.
const LINK_MAC: MacAddr = MacAddr::from_u64(0x0200_0000_ff00);
const ANN: MacAddr = MacAddr::from_u64(0x0200_0000_000a);
const BOB: MacAddr = MacAddr::from_u64(0x0200_0000_000b);
const REFUSED: DropReason = DropReason::TunnelFragment;

/// Hosts `a` and `b`, with one port each.
#[derive(Clone, Copy, Debug)]
struct Site {
    zone: &'static str,
    link: &'static str,
    /// Whether the local host's port is a trunk instead of an access port.
    has_trunk: bool,
}

const PLAIN: Site = Site { zone: "kind: vxlan", link: "", has_trunk: false };

impl Site {
    fn host(self, here: &str) -> Pair {
        let Self { zone, link, has_trunk } = self;
        let there = if here == "a" { "b" } else { "a" };
        let host = |host, n| {
            let addresses = format!("addresses: [192.0.2.{n}/24, '2001:db8::{n}/64']");
            let vtep = format!("vtep: [192.0.2.{n}, '2001:db8::{n}']");
            format!("{{name: {host}, {vtep}, underlay: [{{interface: up, {addresses}, {link}}}]}}")
        };
        let far = format!("{{name: far, bridge: web, host: {there}, interface: vm}}");
        let ports = if has_trunk {
            format!(
                "accessPorts: [{far}]
gatewayBridges: [{{name: g}}]
trunks: [{{name: t, gatewayBridge: g, host: {here}, interface: trunk}}]
vlanLinks: [{{gatewayBridge: g, vid: 10, bridge: web}}]"
            )
        } else {
            format!(
                "accessPorts: [{far}, {{name: near, bridge: web, host: {here}, interface: vm}}]"
            )
        };
        let site = format!(
            "hosts: [{}, {}]
bridges: [{{name: web, vni: 7}}]
tunnelZones: [{{name: z, hosts: [a, b], bfd: off, {zone}}}]
{ports}",
            host("a", 1),
            host("b", 2),
        );
        let topology = bridge_model::site::parse("site.yaml", &site).unwrap();
        let views =
            [("up", 1500), ("vm", 9600), ("trunk", 1500), ("tap", 1500)].map(|(text, mtu)| {
                InterfaceView { name: name(text), mtu, mac: LINK_MAC, link: Link::Up }
            });
        let mut pair = Pair::of(topology, HostView::new(name(here), views.into()), Isa::detect());
        for next_hop in ["192.0.2.1", "192.0.2.2", "2001:db8::1", "2001:db8::2"] {
            pair.resolve(next_hop, Some(LINK_MAC));
        }
        pair
    }
}

impl Pair {
    /// Runs a frame through the pipeline, and asserts that the result matches the oracle.
    fn receive(&mut self, interface: InterfaceId, frame: &[u8]) -> Observed {
        let wanted = expected(&self.oracle.frame(self.now, interface, frame));
        let mut seen = self.bench.frame(self.now, interface, frame);
        let in_order = seen.sent.clone();
        seen.sent.sort();
        let mut dropped = wanted.dropped;
        dropped.extend(vec![REFUSED; self.oracle.take_given_up()]);
        assert_eq!(seen, Observed { dropped, ..wanted }, "{:02x?}", &frame[..60]);
        Observed { sent: in_order, ..seen }
    }

    /// Returns the packets sent for a frame from the VM.
    fn encapsulate(&mut self, frame: &[u8]) -> Vec<Vec<u8>> {
        self.receive(VM, frame).sent.into_iter().map(|(_, frame)| frame).collect()
    }

    /// Receives these frames on the underlay, and returns those delivered to the VM.
    fn deliver(&mut self, frames: &[Vec<u8>]) -> Vec<Vec<u8>> {
        let sent = frames.iter().flat_map(|frame| self.receive(UP, frame).sent);
        sent.filter(|(to, _)| *to == VM).map(|(_, frame)| frame).collect()
    }
}

/// Changes the IPv4 header of an untagged frame.
fn changed(frame: &[u8], change: impl FnOnce(&mut [u8])) -> Vec<u8> {
    let mut frame = frame.to_vec();
    change(&mut frame[14..34]);
    frame[24..26].fill(0);
    let sum = checksum::internet(&frame[14..34]);
    frame[24..26].copy_from_slice(&sum.to_be_bytes());
    frame
}

/// A frame with a packet of `len` bytes that must not be fragmented.
fn atomic(ends: [&str; 2], len: usize) -> Vec<u8> {
    let header = ip::Header::new(ends[0].parse().unwrap(), ends[1].parse().unwrap(), 17, 64);
    let header_len = header.build(0).unwrap().len();
    let payload: Vec<u8> = (header_len..len).map(|at| (at % 251) as u8).collect();
    ethernet::build(BOB, ANN, &[], header.ether_type(), &header.packet(&payload).unwrap())
}

const V4: [&str; 2] = ["10.0.0.1", "10.0.0.2"];

/// Builds a frame with an IPv4 packet of `len` bytes without DF.
pub(super) fn packet(len: usize) -> Vec<u8> {
    changed(&atomic(V4, len), |header| header[6] = 0)
}

fn consumed() -> Observed {
    Observed { consumed: vec![PuntReason::Fragment], ..Observed::default() }
}

fn dropped(reason: DropReason) -> Observed {
    Observed { dropped: vec![reason], ..Observed::default() }
}

#[test]
fn f10_u14_a_packet_without_df_arrives_unchanged_over_every_tunnel_in_any_order() {
    let zones = [
        ("kind: vxlan", 1450),
        ("kind: vxlan, udpChecksum: computed, ecn: true, dscp: 46, ttl: 3", 1450),
        ("kind: vxlan, ipVersion: ipv6", 1430),
        ("kind: gre", 1458),
        ("kind: gre, ipVersion: ipv6", 1438),
    ];
    for ((zone, fits), link) in zones.into_iter().zip(["", "vlan: 40"].into_iter().cycle()) {
        let site = Site { zone, link, ..PLAIN };
        let (mut a, mut b) = (site.host("a"), site.host("b"));
        for (len, count) in [(fits, 1), (fits + 1, 2), (1500, 2), (9600, 7)] {
            let frame = packet(len);
            let traced = predicted(&trace_frame(&a.bench.image, VM, &[&frame], 0));
            let mut fragments = a.encapsulate(&frame);
            assert_eq!(fragments.len(), count, "{zone}: {len}");
            let most = if link.is_empty() { 1514 } else { 1518 };
            assert!(fragments.iter().all(|fragment| (60..=most).contains(&fragment.len())));
            for _ in 0..count {
                let parts: Vec<&[u8]> = fragments.iter().map(Vec::as_slice).collect();
                let arrives = predicted(&trace_frame(&b.bench.image, UP, &parts, 0)).sent;
                assert_eq!(arrives, [(VM, frame.clone())], "{zone}: {len}");
                assert_eq!(b.deliver(&fragments), std::slice::from_ref(&frame), "{zone}: {len}");
                fragments.rotate_left(1);
            }
            fragments.sort();
            assert!(traced.sent.iter().map(|(_, frame)| frame).eq(&fragments), "{zone}: {len}");
        }
    }
}

#[test]
fn f10_zone_setting_selects_which_frames_are_fragmented() {
    let to_group = |frame: Vec<u8>| [&[0xff; 6], &frame[6..]].concat();
    let frames = [
        packet(1500),
        changed(&packet(1500), |header| header[6] = 0x20),
        ethernet::build(BOB, ANN, &[], 0x8847, &[0x5a; 1500]),
        to_group(atomic(V4, 1500)),
        atomic(V4, 1500),
        atomic(["fd00::1", "fd00::2"], 1500),
    ];
    for (zone, fragmented) in [
        ("kind: vxlan, fragmentation: off", 0),
        ("kind: vxlan", 2),
        ("kind: vxlan, fragmentation: all", 4),
    ] {
        let mut a = Site { zone, ..PLAIN }.host("a");
        for (index, frame) in frames.iter().enumerate() {
            let seen = a.receive(VM, frame);
            if index < fragmented {
                assert_eq!(seen.sent.len(), 2, "{zone}: frame {index}");
            } else {
                assert_eq!(seen, dropped(DropReason::MtuExceeded), "{zone}: frame {index}");
            }
        }
    }
}

#[test]
fn f10_no_fragment_is_sent_unless_there_are_buffers_for_all_of_them() {
    let mut a = PLAIN.host("a");
    a.bench.io.copies_left = Some(3);
    assert_eq!(a.bench.frame(a.now, VM, &packet(9000)), dropped(DropReason::NoBuffer));
    assert_eq!(a.bench.io.released, 3 + 1);
}

#[test]
fn l2_fragments_are_sent_and_reassembled_only_under_the_lease() {
    const END: u64 = 500_000_000;
    let mut a = Site { has_trunk: true, ..PLAIN }.host("a");
    a.bench.learner.live().set_lease(TRUNK, END);
    let tag = VlanTag { tpid: Tpid::CTag, tci: 10 };
    let tagged = [ethernet::build(BOB, ANN, &[tag], 0x0800, &packet(1500)[14..])];
    let mut b = PLAIN.host("b");
    let back = [&ANN.octets()[..], &BOB.octets(), &packet(1500)[12..]].concat();
    let (early, late) = (b.encapsulate(&back), b.encapsulate(&back));
    let within = (END - 1, END - 1);

    assert_eq!(run_iteration(&mut a.bench, within, TRUNK, &tagged).sent.len(), 2);
    assert_eq!(run_iteration(&mut a.bench, within, UP, &early).sent.len(), 1);
    assert_eq!(run_iteration(&mut a.bench, within, UP, &late[..1]), consumed());

    let stalled = run_iteration(&mut a.bench, (END - 1, END), TRUNK, &tagged);
    assert_eq!((stalled.sent, stalled.dropped), (vec![], vec![DropReason::TrunkStandby; 2]));
    assert_eq!(
        run_iteration(&mut a.bench, (END, END), UP, &late[1..]),
        dropped(DropReason::TrunkStandby)
    );
}

#[test]
fn u14_reassembly_expires_after_one_second_or_64_newer_packets() {
    let (mut a, mut b) = (PLAIN.host("a"), PLAIN.host("b"));
    for (wait, given_up) in [(999_999_999, 0), (1_000_000_000, 1)] {
        let fragments = a.encapsulate(&packet(1500));
        assert_eq!(b.receive(UP, &fragments[0]), consumed());
        b.now += Duration::from_nanos(wait);
        assert_eq!(b.expire(), given_up);
        assert_eq!(b.deliver(&fragments[1..]).len(), 1 - given_up);
    }
    for (others, delivered) in [(63, 1), (64, 0)] {
        let fragments = a.encapsulate(&packet(1500));
        b.deliver(&fragments[..1]);
        for _ in 0..others {
            assert_eq!(b.deliver(&a.encapsulate(&packet(1500))).len(), 1);
        }
        assert_eq!(b.deliver(&fragments[1..]).len(), delivered, "after {others}");
    }
}

#[test]
fn u14_duplicate_fragment_is_ignored_and_overlap_drops_the_packet() {
    let (mut a, mut b) = (PLAIN.host("a"), PLAIN.host("b"));
    let fragments = a.encapsulate(&packet(1500));
    assert_eq!(b.receive(UP, &fragments[0]), consumed());
    assert_eq!(b.receive(UP, &fragments[0]), dropped(REFUSED));
    assert_eq!(b.deliver(&[fragments[1].clone(), fragments[1].clone()]), [packet(1500)], "once");

    let fragments = a.encapsulate(&packet(1500));
    assert_eq!(b.receive(UP, &fragments[0]), consumed());
    assert_eq!(b.receive(UP, &changed(&fragments[1], |header| header[7] -= 1)), dropped(REFUSED));
    assert_eq!(b.receive(UP, &fragments[1]), consumed());
}

#[test]
fn u14_ecn_mark_of_one_fragment_applies_to_the_packet() {
    let site = Site { zone: "kind: vxlan, ecn: true", ..PLAIN };
    let (mut a, mut b) = (site.host("a"), site.host("b"));
    let with_ecn = |frame: &[u8], ecn| changed(frame, |header| header[1] = ecn);
    for (marked, ecn) in [(0, 3), (1, 3), (0, 1), (1, 2), (1, 0)] {
        let mut fragments = a.encapsulate(&with_ecn(&packet(1500), 2));
        fragments[marked] = with_ecn(&fragments[marked], ecn);
        let wanted = (ecn != 0).then(|| with_ecn(&packet(1500), ecn));
        assert_eq!(b.deliver(&fragments), wanted.as_slice(), "{ecn} on fragment {marked}");
    }
}

#[test]
fn u14_non_tunnel_fragments_go_to_the_kernel() {
    let mut a = PLAIN.host("a");
    let (mut alone, mut shared) =
        (PLAIN.host("b"), Site { link: "kernel: tap", ..PLAIN }.host("b"));
    let fragments = a.encapsulate(&packet(1500));
    let mut other_port = fragments[0].clone();
    other_port[37] ^= 1;
    let unknown_source = changed(&fragments[0], |header| header[15] = 9);
    let icmp = changed(&fragments[0], |header| header[9] = 1);
    let too_far = changed(&fragments[1], |header| header[6] = 0x1f);
    for frame in [other_port, unknown_source, icmp, too_far] {
        assert_eq!(alone.receive(UP, &frame), dropped(REFUSED));
        assert_eq!(shared.receive(UP, &frame).sent, [(TAP, frame)]);
    }
    assert_eq!(shared.receive(UP, &fragments[1]).sent, [(TAP, fragments[1].clone())]);
    assert_eq!(shared.deliver(&fragments), [packet(1500)]);
}

#[test]
fn f10_u14_fragmentation_and_reassembly_are_limited_to_50000_pps() {
    let (mut a, mut b) = (PLAIN.host("a").bench, PLAIN.host("b").bench);
    let (now, frames) = (1_000_000, vec![packet(1451); BURST]);
    let mut last = Vec::new();
    for count in [BURST; 50_000 / BURST].into_iter().chain([50_000 % BURST]) {
        a.worker.burst(&mut a.io, VM, &mut burst(&frames[..count]), now);
        a.worker.flush(&mut a.io, now);
        last = a.io.take().into_iter().map(|(_, frame)| frame).collect();
        for fragments in last.chunks(BURST) {
            b.worker.burst(&mut b.io, UP, &mut burst(fragments), now);
        }
        b.worker.flush(&mut b.io, now);
        assert_eq!(b.io.take().len(), count);
    }
    for (bench, interface, frame) in [(&mut a, VM, &frames[..1]), (&mut b, UP, &last[..1])] {
        // One token is refilled every 20 µs.
        for now in [now + 19_999, now + 20_000] {
            bench.worker.burst(&mut bench.io, interface, &mut burst(frame), now);
            bench.worker.flush(&mut bench.io, now);
            let ports = bench.counters.snapshot().ports;
            let limited = ports.iter().map(|port| port.drops[DropReason::FragmentLimit.index()]);
            assert_eq!(limited.sum::<u64>(), 1);
        }
        assert_eq!(bench.counters.snapshot().accounting().difference(), 0);
    }
}

fn burst(frames: &[Vec<u8>]) -> fwd::FrameBurst<fwd::heap::HeapFrame> {
    fwd::heap::burst(frames.iter().map(Vec::as_slice))
}

/// Cuts part of an untagged fragment into a fragment of its own, as a router would.
fn refragment(random: &mut Random, frame: &[u8]) -> Vec<u8> {
    let header = ethernet::Header::parse(frame).unwrap();
    let old = Fragment::parse(header.type_or_length, &frame[14..]).unwrap();
    let len = old.packet.payload.len();
    let (from, to) = random.pick(&[(0, 8), (8, len), (0, len - len % 8)]);
    let (start, is_last) = (old.part.start, old.part.is_last && to == len);
    let mut head = frame[..if old.packet.source.is_ipv4() { 34 } else { 62 }].to_vec();
    if old.packet.source.is_ipv6() {
        head[20] = old.packet.protocol;
    }
    let part = Part { start: start + from, end: start + to, is_last };
    fragment::write_header(&mut head[14..], old.identification, part);
    [&head, &old.packet.payload[from..to]].concat()
}

#[test]
fn u14_lost_duplicated_and_reordered_fragments_match_the_oracle() {
    let mut random = Random::new(14);
    for zone in ["kind: vxlan", "kind: gre, ipVersion: ipv6"] {
        let site = Site { zone, ..PLAIN };
        let (mut a, mut b) = (site.host("a"), site.host("b"));
        let (mut delivered, mut given_up) = (0, 0);
        for round in 0..60 {
            let lens = [(); 4].map(|()| random.pick(&[1500, 1500, 4000]));
            let mut frames: Vec<_> =
                lens.iter().flat_map(|len| a.encapsulate(&packet(*len))).collect();
            for _ in 0..4 {
                let (at, other) = (random.below(frames.len()), random.below(frames.len()));
                match random.below(5) {
                    0 => drop(frames.remove(at)),
                    1 => frames.insert(other, frames[at].clone()),
                    2 if frames[at].len() > 80 => {
                        frames.insert(other, refragment(&mut random, &frames[at]));
                    }
                    _ => frames.swap(at, other),
                }
            }
            let outcomes: Vec<_> =
                frames.iter().map(|frame| b.oracle.frame(b.now, UP, frame)).collect();
            let slices: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
            let seen = b.bench.burst(b.now, UP, &slices);
            check_burst(&seen, &frames, &outcomes, &format!("{zone}, round {round}"));
            assert!(seen.sent.iter().all(|(_, frame)| *frame == packet(frame.len() - 14)));
            delivered += seen.sent.len();
            b.now += Duration::from_millis(400);
            given_up += b.expire();
        }
        assert!(delivered > 100 && given_up > 20, "{zone}: {delivered} and {given_up}");
    }
}

#[test]
fn udp_checksum_is_offloaded_unless_fragmented_or_captured() {
    let zones = [
        ("kind: vxlan", 0),
        ("kind: gre, ipVersion: ipv6", 0),
        ("kind: vxlan, udpChecksum: computed", 1),
        ("kind: vxlan, ipVersion: ipv6", 1),
    ];
    let offloaded = |host: &mut Pair, len| {
        assert!(!host.encapsulate(&packet(len)).is_empty());
        std::mem::take(&mut host.bench.io.offloaded)
    };
    for (zone, checksums) in zones {
        for link in ["", "vlan: 40"] {
            let site = Site { zone, link, ..PLAIN };
            let (mut a, mut b) = (site.host("a"), site.host("b"));
            a.bench.io.offloading = vec![VM];
            assert_eq!(offloaded(&mut a, 101), 0, "{zone}: by another device");
            a.bench.io.offloading = vec![UP];
            assert_eq!(offloaded(&mut a, 101), checksums, "{zone}: flooded");
            let mut answer = packet(100);
            answer[..12].rotate_left(6);
            assert_eq!(a.deliver(&b.encapsulate(&answer)), [answer]);
            assert_eq!(offloaded(&mut a, 1400), checksums, "{zone}: to a known MAC");
            assert_eq!(offloaded(&mut a, 1500), 0, "{zone}: in fragments");
            let _reader = crate::capture_mirror::start(&mut a.bench, Selection::default(), 1 << 20);
            assert_eq!(offloaded(&mut a, 1400), 0, "{zone}: captured");
        }
    }
}
