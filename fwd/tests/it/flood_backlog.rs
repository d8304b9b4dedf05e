//! Rules B1 to B7: flooding takes the time that is left. The clock advances by the frames that the worker handles.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;
use std::net::Ipv4Addr;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason::{
    self, FloodShed, NoBuffer, Shutdown, TrunkStandby,
};
use bridge_model::site;
use bridge_model::types::{BridgePortRef, InterfaceId, MacAddr};
use fwd::BURST;
use fwd::heap::{self, HeapFrame};
use fwd::mac::Isa;
use oracle::generate::{self, name};
use wire::ethernet;
use wire::ip::{self, Datagram};
use wire::tunnel::Mark;

use crate::bench::{Bench, HZ};
use crate::leases::frame;

const TRUNK: InterfaceId = InterfaceId(0);
const VM: InterfaceId = InterfaceId(1);
const UPLINK: InterfaceId = InterfaceId(6);
const BROADCAST: u64 = 0xffff_ffff_ffff;
const STREAM: u64 = 0x0100_5e00_0001;
const SERVER: u64 = 0x0200_0000_0099;
/// A MAC that is known on the VM's port, and one that is not yet.
const GUEST: u64 = 0x0200_0000_000a;
const SILENT: u64 = 0x0200_0000_000b;
/// Ticks for each frame that is received or sent, so a worker forwards 6.25 million a second.
const FRAME_TICKS: u64 = 80;
const OUTER_LEN: usize = 50;
/// Number of peers in VLAN 20.
const FEW: usize = 20;

const SITE: &str = "
hosts:
- {name: gw, vtep: 10.0.0.1, underlay: [{interface: eth6, addresses: [10.0.0.1/16]}]}
- {name: h2, vtep: 10.0.0.2}
bridges: [{name: big, vni: 10}, {name: small, vni: 20}, {name: vms, vni: 30}]
gatewayBridges: [{name: g}]
trunks: [{name: t, gatewayBridge: g, host: gw, interface: eth0}]
vlanLinks:
- {gatewayBridge: g, vid: 10, bridge: big}
- {gatewayBridge: g, vid: 20, bridge: small}
- {gatewayBridge: g, vid: 30, bridge: vms}
accessPorts:
- {name: vm, bridge: big, host: gw, interface: eth1}
- {name: a, bridge: vms, host: gw, interface: eth2}
- {name: b, bridge: vms, host: gw, interface: eth3}
- {name: c, bridge: vms, host: gw, interface: eth4}
- {name: d, bridge: vms, host: gw, interface: eth5}
- {name: far, bridge: vms, host: h2, interface: vm}
tunnelZones: [{name: z, kind: vxlan, hosts: [gw, h2], bfd: off}]
tunnels:
";

struct Gateway {
    bench: Bench,
    now: u64,
    /// The last byte of each frame that was sent to a local port.
    local: BTreeMap<InterfaceId, Vec<u8>>,
    /// Numbers of tunnel packets by VNI and destination MAC, and by peer.
    copies: BTreeMap<(u8, u64), usize>,
    by_peer: BTreeMap<[u8; 2], usize>,
    dropped: Vec<DropReason>,
}

impl Gateway {
    /// Returns an idle gateway with `peers` peers in VLAN 10.
    fn new(peers: usize) -> Self {
        let mut text = SITE.to_owned();
        for peer in 0..peers {
            let remote = Ipv4Addr::from_bits(0x0a00_0100 + peer as u32);
            let bridges = if peer < FEW { "big, small" } else { "big" };
            let _ = writeln!(
                text,
                "- {{name: p{peer}, zone: z, remote: {remote}, bridges: [{bridges}]}}"
            );
        }
        let topology = site::parse("site.yaml", &text).unwrap();
        let mut bench = Bench::new(topology, generate::view(), Isa::detect());
        for path in bench.underlay.peers.iter().flat_map(|peer| &peer.paths) {
            let next_hop = bench.learner.live().underlay().next_hop((UPLINK, None, path.next_hop));
            next_hop.set(Some(MacAddr::from_u64(0x0200_0000_fe01)));
        }
        bench.frame(Duration::ZERO, VM, &frame(BROADCAST, GUEST, None));
        bench.frame(Duration::ZERO, TRUNK, &frame(BROADCAST, SERVER, Some(10)));
        let (local, copies, by_peer, dropped) = Default::default();
        let mut gateway = Self { bench, now: HZ, local, copies, by_peer, dropped };
        gateway.iterate(TRUNK, &[]);
        gateway
    }

    /// Runs one iteration, after which the counters must balance. Returns the number of frames sent.
    fn iterate(&mut self, from: InterfaceId, frames: &[Vec<u8>]) -> usize {
        let Bench { worker, io, .. } = &mut self.bench;
        worker.burst(io, from, &mut heap::burst(frames.iter().map(Vec::as_slice)), self.now);
        worker.flush(io, self.now);
        worker.serve_backlog(io, self.now);
        let seen = self.bench.observe();
        for (to, bytes) in &seen.sent {
            if *to == UPLINK {
                let mac = MacAddr::new(*bytes[OUTER_LEN..].first_chunk().unwrap()).to_u64();
                *self.copies.entry((bytes[OUTER_LEN - 2], mac)).or_default() += 1;
                *self.by_peer.entry([bytes[32], bytes[33]]).or_default() += 1;
            } else {
                self.local.entry(*to).or_default().extend(bytes.last());
            }
        }
        self.dropped.extend(seen.dropped);
        self.now += FRAME_TICKS * (1 + frames.len() + seen.sent.len()) as u64;
        seen.sent.len()
    }

    /// Iterates until no frame waits. Returns the most frames that an iteration sent.
    fn drain(&mut self) -> usize {
        let next = || (!self.bench.worker.is_idle()).then(|| self.iterate(TRUNK, &[]));
        let most = std::iter::from_fn(next).max().unwrap_or(0);
        let counted = self.bench.counters.snapshot();
        assert_eq!(counted.handed_over, counted.taken_over);
        most
    }

    /// Leaves a part of a burst waiting, and returns the number of those frames.
    fn overload(&mut self, from: InterfaceId, to: u64) -> usize {
        let one = if from == VM { frame(to, GUEST, None) } else { frame(to, SERVER, Some(10)) };
        self.iterate(from, &numbered(&one));
        let counted = self.bench.counters.snapshot();
        assert!(counted.handed_over > counted.taken_over);
        (counted.handed_over - counted.taken_over) as usize
    }

    /// Offers flows of (destination, VID, frames per millisecond) to a receive ring of 1024 frames on the trunk. Returns
    /// the frames that found it full, and the most frames that an iteration sent.
    fn offer(&mut self, flows: &[(u64, u16, u64)], milliseconds: u64) -> (usize, usize) {
        let start = self.now;
        let times = flows.iter().flat_map(|&(to, vid, rate)| {
            (0..rate * milliseconds).map(move |serial| (start + serial * HZ / 1000 / rate, to, vid))
        });
        let mut arrivals: Vec<_> = times.collect();
        arrivals.sort_by(|a, b| b.cmp(a));
        let (mut ring, mut missed, mut most) = (VecDeque::new(), 0, 0);
        while !(arrivals.is_empty() && ring.is_empty()) {
            while let Some((_, to, vid)) = arrivals.pop_if(|(time, ..)| *time <= self.now) {
                if ring.len() < 1024 {
                    ring.push_back(frame(to, SERVER, Some(vid)));
                } else {
                    missed += 1;
                }
            }
            let burst: Vec<_> = ring.drain(..ring.len().min(BURST)).collect();
            most = most.max(self.iterate(TRUNK, &burst));
        }
        (missed, most)
    }
}

/// Returns a burst of frames that end in their serial number.
fn numbered(frame: &[u8]) -> Vec<Vec<u8>> {
    (0..BURST as u8).map(|serial| [frame, &[serial]].concat()).collect()
}

#[test]
fn b2_stream_to_many_peers_costs_neither_unicast_nor_arp() {
    for peers in [200, 1000] {
        let mut gateway = Gateway::new(peers);
        gateway.iterate(TRUNK, &[frame(GUEST, SERVER, Some(10))]);
        let flows = [(GUEST, 10, 4000), (STREAM, 10, 90), (BROADCAST, 20, 1), (BROADCAST, 10, 1)];
        let (missed, most) = gateway.offer(&flows, 40);
        assert_eq!(missed, 0);
        assert!(most <= BURST + 2 * (512 + peers), "{most}");
        gateway.iterate(TRUNK, &[]);
        let arp = [10, 20].map(|vni| gateway.copies[&(vni, BROADCAST)]);
        assert_eq!(arp, [40 * peers, 40 * FEW]);
        // Unicast takes 64 % of the time, and the rest has room for 180,000 copies.
        assert!(gateway.copies.values().sum::<usize>() > 165_000, "{:?}", gateway.copies);
        gateway.dropped.dedup();
        assert_eq!(gateway.dropped, [FloodShed]);
    }
}

#[test]
fn b2_worker_that_never_catches_up_still_floods_a_little() {
    let mut gateway = Gateway::new(200);
    let mut burst = vec![frame(GUEST, SERVER, Some(10)); BURST];
    burst[9] = frame(STREAM, SERVER, Some(10));
    let mut copies_after = |bursts| {
        for _ in 0..bursts {
            gateway.iterate(TRUNK, &burst);
        }
        gateway.copies[&(10, STREAM)]
    };
    let before = copies_after(10);
    // The list has 202 ports, and 505 bursts earn 2020 copies.
    assert_eq!(copies_after(505) - before, 10 * 200);
}

#[test]
fn b2_idle_worker_floods_every_frame_in_order_and_polls_in_between() {
    let mut gateway = Gateway::new(1000);
    let mut long = frame(BROADCAST, SERVER, Some(10));
    long.resize(300, 7);
    let first = gateway.iterate(TRUNK, &numbered(&long[..64]));
    let second = gateway.iterate(TRUNK, &numbered(&long));
    assert_eq!([first, second, gateway.drain()], [10 * 1001, 5 * 1001, 5 * 1001]);
    assert_eq!(gateway.local[&VM], (0..64).chain(0..64).collect::<Vec<u8>>());
    assert_eq!(gateway.by_peer.into_values().collect::<Vec<_>>(), [2 * BURST; 1000]);
}

#[test]
fn b3_vlans_get_equal_numbers_of_copies() {
    let mut gateway = Gateway::new(1000);
    gateway.offer(&[(GUEST, 10, 2000), (SILENT, 10, 500), (SILENT, 20, 500)], 20);
    let [big, small] = [10, 20].map(|vni| gateway.copies[&(vni, SILENT)]);
    assert!(big.abs_diff(small) < big / 8, "{big}, {small}");
}

#[test]
fn b4_only_a_busy_worker_sheds_frames_for_their_age() {
    for (waited, is_busy, is_shed) in
        [(HZ / 2, true, false), (HZ / 2 + 1, true, true), (9 * HZ, false, false)]
    {
        let mut gateway = Gateway::new(200);
        let arrival = gateway.now;
        let waiting = gateway.overload(TRUNK, STREAM);
        gateway.now = arrival + waited;
        gateway.iterate(TRUNK, &vec![frame(GUEST, SERVER, Some(10)); is_busy.into()]);
        assert_eq!(gateway.dropped, vec![FloodShed; if is_shed { waiting } else { 0 }]);
    }
}

#[test]
fn b5_no_frame_waits_across_the_end_or_the_start_of_a_lease() {
    for from in [TRUNK, VM] {
        for (before, after) in [(2 * HZ, HZ), (HZ, 2 * HZ), (2 * HZ, 3 * HZ)] {
            if (from, before) == (TRUNK, HZ) {
                // A standby trunk admits no frame.
                continue;
            }
            let mut gateway = Gateway::new(200);
            gateway.bench.learner.live().set_lease(TRUNK, before);
            let waiting = gateway.overload(from, BROADCAST);
            gateway.dropped.clear();
            gateway.bench.learner.live().set_lease(TRUNK, after);
            let is_extended = after == 3 * HZ;
            assert_eq!(gateway.drain() > 0, is_extended);
            assert_eq!(gateway.dropped, vec![TrunkStandby; if is_extended { 0 } else { waiting }]);
        }
    }
}

#[test]
fn b5_copies_stop_when_the_ingress_lease_ends_during_a_slice() {
    let mut gateway = Gateway::new(200);
    gateway.overload(TRUNK, BROADCAST);
    gateway.bench.io.ticks_per_frame = 1;
    gateway.bench.learner.live().set_lease(TRUNK, gateway.now + BURST as u64);
    assert_eq!(gateway.iterate(TRUNK, &[]), BURST);
}

#[test]
fn b5_new_tables_shed_only_the_frames_of_changed_bridges() {
    for (removed, is_shed) in [("a", false), ("vm", true)] {
        let mut gateway = Gateway::new(200);
        let waiting = gateway.overload(TRUNK, BROADCAST);
        let (mut site, view) = (gateway.bench.topology.clone(), gateway.bench.view.clone());
        site.access_ports.remove(&name(removed));
        gateway.bench.reconfigure(site, view, Duration::ZERO);
        gateway.drain();
        let shed = if is_shed { waiting } else { 0 };
        assert_eq!(gateway.dropped, vec![FloodShed; shed]);
        assert_eq!(gateway.copies[&(10, BROADCAST)], (BURST - shed) * 200);
    }
}

#[test]
fn b6_flow_keeps_its_order_when_its_destination_is_learned() {
    let last = [frame(SILENT, SERVER, Some(10)), vec![64]].concat();
    for path in ["train", "mixed burst", "super-frame"] {
        let mut gateway = Gateway::new(1000);
        gateway.overload(TRUNK, SILENT);
        gateway.iterate(VM, &[frame(SERVER, SILENT, None)]);
        gateway.bench.learn(Duration::ZERO);
        let flooded = gateway.copies[&(10, SILENT)];
        let mut burst = vec![last.clone()];
        if path == "mixed burst" {
            burst.push(frame(BROADCAST, SERVER, Some(20)));
        } else if path == "super-frame" {
            let (Bench { worker, io, .. }, frame) =
                (&mut gateway.bench, HeapFrame::new(&burst.remove(0)));
            worker.forward_offloaded(io, TRUNK, frame, 64, |_, _| true, gateway.now).unwrap();
        }
        gateway.iterate(TRUNK, &burst);
        assert_eq!(gateway.local[&VM], (0..=64).collect::<Vec<u8>>(), "{path}");
        assert_eq!((gateway.drain(), gateway.copies[&(10, SILENT)]), (0, flooded), "{path}");
    }
}

#[test]
fn b1_announcements_and_short_floods_never_wait() {
    let mut gateway = Gateway::new(200);
    gateway.overload(TRUNK, BROADCAST);
    let Gateway { mut bench, now, .. } = gateway;
    let announcement = frame(BROADCAST, SILENT, None);
    for (peer, vni, mark, copies) in [
        ("10.0.0.2", 30, Mark::TENTATIVE, 5),
        ("10.0.0.2", 30, Mark::NONE, 0),
        ("10.0.1.1", 10, Mark::NONE, 2),
    ] {
        let ends = (peer.parse().unwrap(), "10.0.0.1".parse().unwrap());
        let payload = [&[8, 0, 0, 0, 0, 0, vni, mark.0][..], &announcement].concat();
        let datagram = Datagram::build(ends, (50_000, 4789), &payload, false).unwrap();
        let packet = ip::Header::new(ends.0, ends.1, 17, 64).packet(&datagram).unwrap();
        let outer = ethernet::build(
            bench.underlay.links[0].mac,
            MacAddr::from_u64(2),
            &[],
            0x0800,
            &packet,
        );
        bench.worker.burst(&mut bench.io, UPLINK, &mut heap::burst([&outer[..]]), now);
        bench.worker.flush(&mut bench.io, now);
        let seen = bench.observe();
        assert_eq!((seen.sent.len(), seen.dropped), (copies, vec![]), "{peer}, {mark:?}");
    }
    let link = bench.learner.entries().find(|entry| entry.mac == SERVER).unwrap();
    let (Bench { worker, io, .. }, frame) = (&mut bench, HeapFrame::new(&announcement));
    worker.inject(io, link.fid, link.bridge_port, Mark::NONE, frame.clone());
    worker.relay(io, BridgePortRef::new(link.fid, link.bridge_port), Mark::NONE, frame);
    worker.flush(io, now);
    assert_eq!(bench.observe().sent.len(), 1 + 201);
}

#[test]
fn b7_full_transmit_ring_costs_all_peers_alike() {
    let mut gateway = Gateway::new(50);
    for _ in 0..200 {
        gateway.bench.io.tx_room.insert(UPLINK, 25);
        gateway.iterate(TRUNK, &[frame(STREAM, SERVER, Some(10))]);
    }
    let alike = gateway.by_peer.values().filter(|copies| copies.abs_diff(100) <= 5);
    assert_eq!(alike.count(), 50, "{:?}", gateway.by_peer);
}

#[test]
fn waiting_frames_are_counted_when_buffers_run_out_or_the_worker_stops() {
    for reason in [NoBuffer, Shutdown] {
        let mut gateway = Gateway::new(200);
        let waiting = gateway.overload(TRUNK, BROADCAST);
        gateway.bench.io.copies_left = Some(0);
        if reason == Shutdown {
            gateway.bench.worker.clear_backlog();
        }
        assert_eq!(gateway.iterate(TRUNK, &[]) + gateway.drain(), 0);
        assert_eq!(gateway.dropped, vec![reason; waiting]);
    }
}
