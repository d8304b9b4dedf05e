//! Tunnel egress: which peers get a copy, drop attribution, MTU reports, and injected frames. The header bytes are
//! tested beside the encapsulation code.

use std::collections::BTreeSet;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::site;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, InterfaceId, MacAddr, Name};
use fwd::counters::{Owner, PortSnapshot};
use fwd::heap::HeapFrame;
use fwd::mac::Isa;
use fwd::{Frame as _, ProtocolEvent};
use oracle::generate::{self, name, vid};
use wire::inner::{InnerIp, mss_option};
use wire::tunnel::Mark;

use crate::bench::{Bench, Observed};

const NOW: Duration = Duration::from_secs(1);
const BROADCAST: u64 = 0xffff_ffff_ffff;
const ANN: u64 = 0x0200_0000_000a;
/// A static MAC behind the tunnel `far`.
const FAR: u64 = 0x0200_0000_00fa;
/// A static MAC on a port of the host `h2`.
const AWAY: u64 = 0x0200_0000_00aa;

const TRUNK: InterfaceId = InterfaceId(0);
const A2: InterfaceId = InterfaceId(2);
const A3: InterfaceId = InterfaceId(3);
/// The interface whose VLAN 40 is the underlay.
pub(crate) const UP: InterfaceId = InterfaceId(6);

/// Trunk 0 and access ports 2 and 3; the host h2 with three ports in the bridge, h3 with one in another bridge, and two
/// external VTEPs, one of them behind a router.
const SITE: &str = "
hosts:
- name: gw
  vtep: 192.0.2.1
  underlay: [{interface: eth6, vlan: 40, addresses: [192.0.2.1/24]}]
  routes: [{to: 198.51.100.0/24, via: [192.0.2.250, 192.0.2.251]}]
- {name: h2, vtep: 192.0.2.2}
- {name: h3, vtep: 192.0.2.3}
bridges: [{name: web, vni: 5001, mssClamp: true}, {name: db, vni: 5002}]
gatewayBridges: [{name: g}]
trunks: [{name: t0, gatewayBridge: g, host: gw, interface: eth0}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts:
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: web, host: gw, interface: eth3}
- {name: a4, bridge: db, host: gw, interface: eth4}
- {name: b1, bridge: web, host: h2, interface: vm1}
- {name: b2, bridge: web, host: h2, interface: vm2}
- {name: b3, bridge: web, host: h2, interface: vm3}
- {name: c1, bridge: db, host: h3, interface: vm1}
staticMacs:
- {bridge: web, mac: '02:00:00:00:00:fa', port: far}
- {bridge: web, mac: '02:00:00:00:00:aa', port: b2}
tunnelZones:
- {name: dc, kind: vxlan, hosts: [gw, h2, h3]}
tunnels:
- {name: far, zone: dc, remote: 198.51.100.9, bridges: [web]}
- {name: near, zone: dc, remote: 192.0.2.77, bridges: [web]}
";

pub(crate) fn bench() -> Bench {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut view = generate::view();
    view.interfaces[usize::from(UP.0)].mac = MacAddr::from_u64(0x0200_0000_0001);
    let bench = Bench::new(topology, view, Isa::detect());
    for next_hop in ["192.0.2.2", "192.0.2.77", "192.0.2.250"] {
        resolve(&bench, next_hop, true);
    }
    bench
}

fn resolve(bench: &Bench, next_hop: &str, known: bool) {
    let key = (UP, Some(vid(40)), next_hop.parse().unwrap());
    let address = known.then_some(MacAddr::from_u64(0x0200_0000_00ff));
    bench.learner.live().underlay().next_hop(key).set(address);
}

fn set_up(bench: &Bench, peer: &str, up: bool) {
    bench.learner.live().underlay().peer(&name(peer)).set_up(up);
}

fn frame(to: u64, tag: Option<u16>, len: usize) -> Vec<u8> {
    let mut frame = to.to_be_bytes()[2..].to_vec();
    frame.extend(&ANN.to_be_bytes()[2..]);
    if let Some(tci) = tag {
        frame.extend([0x81, 0x00]);
        frame.extend(tci.to_be_bytes());
    }
    frame.extend([0x08, 0x00]);
    frame.resize(len, 0x5a);
    frame
}

/// Returns the egress interface of each copy, and the outer destination of tunnel packets.
fn destinations(seen: &Observed) -> Vec<(InterfaceId, Option<[u8; 4]>)> {
    let remote = |frame: &[u8]| <[u8; 4]>::try_from(&frame[34..38]).unwrap();
    let destination =
        |(to, frame): &(InterfaceId, Vec<u8>)| (*to, (*to == UP).then(|| remote(frame)));
    seen.sent.iter().map(destination).collect()
}

const H2: (InterfaceId, Option<[u8; 4]>) = (UP, Some([192, 0, 2, 2]));
const FAR_END: (InterfaceId, Option<[u8; 4]>) = (UP, Some([198, 51, 100, 9]));
const NEAR_END: (InterfaceId, Option<[u8; 4]>) = (UP, Some([192, 0, 2, 77]));

fn port(bench: &Bench, port: &Name) -> PortSnapshot {
    let slot = bench.slots.find(&Owner::Port(port.clone())).unwrap();
    bench.counters.snapshot().port(slot)
}

fn peer(bench: &Bench, peer: &str) -> PortSnapshot {
    port(bench, &Name::of_peer(&name(peer)))
}

fn drops(port: &PortSnapshot, reason: DropReason) -> u64 {
    port.drops[reason.index()]
}

/// Returns the fid and bridge port number of a port of the bridge `web`.
fn bridge_port(bench: &Bench, port: &Name) -> BridgePortRef {
    let slot = bench.slots.find(&Owner::Port(port.clone())).unwrap();
    let all = bench.image.fids().flat_map(|fid| {
        bench.image.bridge_ports(fid).map(move |(bridge_port, slot)| (fid, bridge_port, slot))
    });
    let found: Vec<_> = all.filter(|(.., other)| *other == slot).collect();
    let [(fid, bridge_port, _)] = found[..] else { panic!("{found:?}") };
    BridgePortRef::new(fid, bridge_port)
}

#[test]
fn f5_flood_sends_one_copy_per_peer() {
    let mut bench = bench();
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, None, 100));
    assert_eq!(destinations(&seen), [(TRUNK, None), (A3, None), FAR_END, H2, NEAR_END]);
    assert_eq!(seen.dropped, []);
    // Every destination but the last needs one copy.
    assert_eq!(bench.io.copied, 4);
    let seen = bench.frame(NOW, TRUNK, &frame(BROADCAST, Some(10), 104));
    assert_eq!(destinations(&seen), [(A2, None), (A3, None), FAR_END, H2, NEAR_END]);
    // The inner frame has its tag popped.
    let inner = frame(BROADCAST, None, 100);
    for (_, sent) in seen.sent.iter().filter(|(to, _)| *to == UP) {
        assert_eq!(sent[54..], inner);
    }
    let sent = peer(&bench, "h2").tx;
    assert_eq!((sent.frames, sent.bytes), (2, 2 * 154));
    assert_eq!(peer(&bench, "h3").tx.frames, 0);
}

#[test]
fn f3_known_remote_unicast_gets_exactly_one_copy() {
    let mut bench = bench();
    let seen = bench.frame(NOW, A2, &frame(AWAY, None, 100));
    assert_eq!(destinations(&seen), [H2]);
    let seen = bench.frame(NOW, TRUNK, &frame(FAR, Some(0xe00a), 104));
    assert_eq!(destinations(&seen), [FAR_END]);
    assert_eq!(seen.sent[0].1[54..], frame(FAR, None, 100));
    assert_eq!(bench.io.copied, 0);
}

#[test]
fn peer_down_and_up_take_effect_with_the_next_frame() {
    let mut bench = bench();
    set_up(&bench, "h2", false);
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, None, 100));
    assert_eq!(destinations(&seen), [(TRUNK, None), (A3, None), FAR_END, NEAR_END]);
    // MACs behind the down peer count as unknown.
    let seen = bench.frame(NOW, A2, &frame(AWAY, None, 100));
    assert_eq!(destinations(&seen), [(TRUNK, None), (A3, None), FAR_END, NEAR_END]);
    set_up(&bench, "h2", true);
    assert_eq!(destinations(&bench.frame(NOW, A2, &frame(AWAY, None, 100))), [H2]);
}

#[test]
fn flood_is_dropped_as_no_destination_when_all_peers_are_down() {
    let mut bench = bench();
    let a4 = InterfaceId(4);
    set_up(&bench, "h3", false);
    let seen = bench.frame(NOW, a4, &frame(BROADCAST, None, 100));
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![DropReason::NoDestination]));
    assert_eq!(drops(&port(&bench, &name("a4")), DropReason::NoDestination), 1);
    set_up(&bench, "h3", true);
    let seen = bench.frame(NOW, a4, &frame(BROADCAST, None, 100));
    assert_eq!(seen.dropped, [DropReason::NeighborUnresolved]);
    assert_eq!(drops(&peer(&bench, "h3"), DropReason::NeighborUnresolved), 1);
}

#[test]
fn unresolved_next_hop_drops_only_its_flood_copy_and_uses_no_buffer() {
    let mut bench = bench();
    resolve(&bench, "192.0.2.2", false);
    let seen = bench.frame(NOW, A2, &frame(BROADCAST, None, 100));
    assert_eq!(destinations(&seen), [(TRUNK, None), (A3, None), FAR_END, NEAR_END]);
    assert_eq!(seen.dropped, [DropReason::NeighborUnresolved]);
    assert_eq!(drops(&peer(&bench, "h2"), DropReason::NeighborUnresolved), 1);
    assert_eq!(bench.io.copied, 3);
}

/// Sends 32 flows to the tunnel `far`, and returns the MACs of the routers that they use.
fn routers(bench: &mut Bench) -> BTreeSet<Vec<u8>> {
    let flows = (0..32).map(|flow| {
        let mut data = frame(FAR, None, 100);
        data[11] = flow;
        let seen = bench.frame(NOW, A2, &data);
        assert_eq!(destinations(&seen), [FAR_END]);
        seen.sent[0].1[..6].to_vec()
    });
    flows.collect()
}

#[test]
fn ecmp_flows_use_only_routers_with_a_resolved_mac() {
    let mut bench = bench();
    assert_eq!(routers(&mut bench).len(), 1);
    let other = (UP, Some(vid(40)), "192.0.2.251".parse().unwrap());
    let address = MacAddr::from_u64(0x0200_0000_0051);
    bench.learner.live().underlay().next_hop(other).set(Some(address));
    assert_eq!(routers(&mut bench).len(), 2);
}

#[test]
fn ecmp_flows_leave_a_path_that_their_own_peer_avoids() {
    let mut bench = bench();
    let key = (UP, Some(vid(40)), "192.0.2.251".parse().unwrap());
    let next_hop = bench.learner.live().underlay().next_hop(key);
    let address = MacAddr::from_u64(0x0200_0000_0051);
    next_hop.set(Some(address));
    next_hop.set_avoided(&name("h2"), true);
    assert_eq!(routers(&mut bench).len(), 2);

    next_hop.set_avoided(&name("far"), true);
    // Neither a new MAC nor pruning restores the path.
    next_hop.set(Some(address));
    bench.learner.live().underlay().prune();
    let used = routers(&mut bench);
    assert!(used.len() == 1 && !used.contains(&address.octets()[..]));

    next_hop.set_avoided(&name("far"), false);
    assert_eq!(routers(&mut bench).len(), 2);
}

#[test]
fn frame_for_a_peer_without_a_route_is_dropped_as_tunnel_no_route() {
    let topology =
        site::parse("site.yaml", &SITE.replace("198.51.100.0/24", "10.0.0.0/8")).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    let seen = bench.frame(NOW, A2, &frame(FAR, None, 1514));
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![DropReason::TunnelNoRoute]));
    assert_eq!(drops(&peer(&bench, "far"), DropReason::TunnelNoRoute), 1);
}

#[test]
fn frame_over_tunnel_mtu_is_counted_for_the_peer_and_reported() {
    let mut bench = bench();
    // The longest inner frame is 1500 - 20 - 8 - 8 bytes.
    let seen = bench.frame(NOW, TRUNK, &frame(FAR, Some(10), 1464 + 4));
    assert_eq!(destinations(&seen), [FAR_END]);
    assert!(bench.protocols.is_empty());
    let data = frame(FAR, Some(10), 1465 + 4);
    let seen = bench.frame(NOW, TRUNK, &data);
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![DropReason::MtuExceeded]));
    assert_eq!(drops(&peer(&bench, "far"), DropReason::MtuExceeded), 1);
    let reported = bench.protocols.pop().unwrap();
    assert_eq!(reported.event, ProtocolEvent::TooBig { mtu: 1450 });
    assert_eq!(reported.bridge_port, bridge_port(&bench, &name("t0")));
    // The reported frame has its tag popped.
    assert_eq!(reported.bytes[..], frame(FAR, None, 1465));
    assert_eq!(reported.len, 1465);
    // Oversized broadcasts are not reported.
    let seen = bench.frame(NOW, TRUNK, &frame(BROADCAST, Some(10), 1465 + 4));
    assert_eq!(seen.dropped, [DropReason::MtuExceeded; 3]);
    assert!(bench.protocols.is_empty());
}

#[test]
fn frame_over_local_port_mtu_is_reported_as_too_big() {
    let mut bench = bench();
    let mut view = bench.view.clone();
    view.interfaces[usize::from(A3.0)].mtu = 1400;
    bench.reconfigure(bench.topology.clone(), view, NOW);
    let bob = 0x0200_0000_000b;
    let mut from_bob = frame(BROADCAST, None, 100);
    from_bob[11] = 0x0b;
    bench.frame(NOW, A3, &from_bob);
    let seen = bench.frame(NOW, A2, &frame(bob, None, 1414));
    assert_eq!((seen.sent.len(), seen.dropped), (1, vec![]));
    let seen = bench.frame(NOW, A2, &frame(bob, None, 1415));
    assert_eq!(seen.dropped, [DropReason::MtuExceeded]);
    let reported = bench.protocols.pop().unwrap();
    assert_eq!(reported.event, ProtocolEvent::TooBig { mtu: 1400 });
    assert_eq!(reported.bridge_port, bridge_port(&bench, &name("a2")));
    assert_eq!(reported.bytes.len(), 1415);
}

#[test]
fn too_big_reports_are_limited_to_1000_per_second() {
    let mut bench = bench();
    let data = frame(FAR, None, 1500);
    let mut reported = 0;
    for round in 0..50 {
        bench.burst(NOW, A2, &[&data[..]; 32]);
        while bench.protocols.pop().is_ok() {
            reported += 1;
        }
        assert!(reported <= 1000, "turn {round}");
    }
    assert_eq!(reported, 1000);
    bench.burst(NOW + Duration::from_millis(10), A2, &[&data[..]; 32]);
    while bench.protocols.pop().is_ok() {
        reported += 1;
    }
    assert_eq!(reported, 1010);
}

/// Builds a TCP SYN with an MSS of 1460 bytes.
fn syn(to: u64) -> Vec<u8> {
    let mut frame = frame(to, None, 14);
    frame.extend([0x45, 0, 0, 44, 0, 0, 0x40, 0, 64, 6, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2]);
    frame.extend([0x80, 0, 0, 80, 0, 0, 0, 0, 0, 0, 0, 0, 0x60, 2, 0xff, 0xff, 0, 0, 0, 0]);
    frame.extend([2, 4, 0x05, 0xb4]);
    frame.resize(60, 0);
    frame
}

#[test]
fn mss_is_clamped_for_tunnels_but_not_for_local_ports() {
    let mut bench = bench();
    let mss = |frame: &[u8]| mss_option(frame, &InnerIp::of(frame).unwrap()).unwrap().1;
    let seen = bench.frame(NOW, A2, &syn(BROADCAST));
    let announced: Vec<(InterfaceId, u16)> = seen
        .sent
        .iter()
        .map(|(to, frame)| (*to, mss(if *to == UP { &frame[54..] } else { frame })))
        .collect();
    // The clamped MSS is 1410: the 1500-byte MTU minus 50 bytes of tunnel headers and 40 of IP and TCP headers.
    assert_eq!(announced, [(TRUNK, 1460), (A3, 1460), (UP, 1410), (UP, 1410), (UP, 1410)]);
    // The bridge `db` does not clamp.
    resolve(&bench, "192.0.2.3", true);
    let seen = bench.frame(NOW, InterfaceId(4), &syn(BROADCAST));
    assert_eq!(seen.sent.len(), 1);
    assert_eq!(mss(&seen.sent[0].1[54..]), 1460);
}

fn inject(bench: &mut Bench, to: BridgePortRef, data: &[u8]) -> Observed {
    bench.worker.inject(&mut bench.io, to.fid, to.id, Mark::NONE, HeapFrame::new(data));
    bench.worker.flush(&mut bench.io, 1);
    assert!(bench.worker.is_idle());
    bench.observe()
}

#[test]
fn injected_frame_is_tagged_or_encapsulated_like_a_forwarded_one() {
    let mut bench = bench();
    let data = frame(ANN, None, 60);
    let to_port = bridge_port(&bench, &name("a2"));
    assert_eq!(inject(&mut bench, to_port, &data).sent, [(A2, data.clone())]);
    let to_trunk = bridge_port(&bench, &name("t0"));
    let tagged = frame(ANN, Some(10), 64);
    assert_eq!(inject(&mut bench, to_trunk, &data).sent, [(TRUNK, tagged)]);
    let to_peer = bridge_port(&bench, &Name::of_peer(&name("h2")));
    let seen = inject(&mut bench, to_peer, &data);
    assert_eq!(destinations(&seen), [H2]);
    assert_eq!(seen.sent[0].1[54..], data);
    let snapshot = bench.counters.snapshot();
    assert_eq!((snapshot.originated, snapshot.accounting().sent), (3, 3));
    assert_eq!(peer(&bench, "h2").tx.frames, 1);
}

#[test]
fn worker_copies_an_injected_frame_for_each_bridge_port() {
    let mut bench = bench();
    let ports = ["h2", "far", "near"].map(|peer| bridge_port(&bench, &Name::of_peer(&name(peer))));
    let data = HeapFrame::new(&frame(BROADCAST, None, 60));
    bench.worker.inject_copies(
        &mut bench.io,
        ports[0].fid,
        &ports.map(|port| port.id),
        Mark::NONE,
        data,
    );
    bench.worker.flush(&mut bench.io, 1);
    let sent: BTreeSet<_> = destinations(&bench.observe()).into_iter().collect();
    assert_eq!(sent, [H2, FAR_END, NEAR_END].into());
    assert_eq!(bench.counters.snapshot().originated, 3);
}

#[test]
fn injected_frame_carries_its_mark_to_another_host() {
    let mut bench = bench();
    let BridgePortRef { fid, id: to_peer } = bridge_port(&bench, &Name::of_peer(&name("h2")));
    let (mark, data) = (Mark::REDIRECTED.flooded(), frame(BROADCAST, None, 60));
    bench.worker.inject(&mut bench.io, fid, to_peer, mark, HeapFrame::new(&data));
    bench.worker.flush(&mut bench.io, 1);
    // The mark is the last byte before the inner frame.
    assert_eq!(bench.observe().sent[0].1[53], mark.0);
}

#[test]
fn undeliverable_injected_frame_is_dropped_without_a_too_big_report() {
    let mut bench = bench();
    let data = frame(ANN, None, 60);
    let fid = bridge_port(&bench, &name("a2")).fid;
    for (fid, id) in
        [(fid, BridgePortId(4000)), (fid, BridgePortId(0)), (Fid(60_000), BridgePortId(1))]
    {
        let missing = BridgePortRef::new(fid, id);
        assert_eq!(inject(&mut bench, missing, &data).dropped, [DropReason::NoDestination]);
    }
    let to_peer = bridge_port(&bench, &Name::of_peer(&name("h2")));
    let long = inject(&mut bench, to_peer, &frame(ANN, None, 1500));
    assert_eq!(long.dropped, [DropReason::MtuExceeded]);
    assert!(bench.protocols.is_empty());
    set_up(&bench, "h2", false);
    assert_eq!(inject(&mut bench, to_peer, &data).dropped, [DropReason::NoDestination]);
    assert_eq!(drops(&peer(&bench, "h2"), DropReason::NoDestination), 1);
}

#[test]
fn frame_without_headroom_for_encap_is_dropped_as_no_buffer() {
    let mut bench = bench();
    let mut burst = fwd::FrameBurst::new();
    let mut data = HeapFrame::new(&frame(FAR, None, 100));
    assert!(data.prepend(100));
    data.bytes_mut()[..14].copy_from_slice(&frame(FAR, None, 14));
    burst.push(data);
    bench.worker.burst(&mut bench.io, A2, &mut burst, 1);
    bench.worker.flush(&mut bench.io, 1);
    let seen = bench.observe();
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![DropReason::NoBuffer]));
}
