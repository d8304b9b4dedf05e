//! Underlay ingress: counter attribution, the kernel path, peer state, and ARP suppression.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::site;
use bridge_model::suppression::Handling;
use bridge_model::types::{InterfaceId, MacAddr, Name, Vni};
use fwd::counters::{Owner, PortSnapshot, Traffic};
use fwd::mac::Isa;
use fwd::{BURST, ProtocolEvent};
use oracle::generate::{self, name};
use wire::ethernet;
use wire::host_message::{self, Carrier};
use wire::ip::{self, Datagram};
use wire::neighbor::Arp;
use wire::reserved::REFRESH;
use wire::tunnel::{Mark, gre_header, vxlan_header};

use crate::bench::Bench;

const NOW: Duration = Duration::from_secs(1);
const ANN: u64 = 0x0200_0000_000a;
const BOB: u64 = 0x0200_0000_000b;
const BROADCAST: u64 = 0xffff_ffff_ffff;
const ROUTER: MacAddr = MacAddr::new([8, 0, 0, 0, 0, 1]);

const A2: InterfaceId = InterfaceId(2);
const A3: InterfaceId = InterfaceId(3);
const KERNEL: InterfaceId = InterfaceId(5);
const UP: InterfaceId = InterfaceId(6);

/// Access ports 2 and 3; hosts behind VXLAN and GRE; the kernel on eth5.
const SITE: &str = "
hosts:
- name: gw
  vtep: 192.0.2.1
  underlay: [{interface: eth6, addresses: [192.0.2.1/24], kernel: eth5}]
- {name: h2, vtep: 192.0.2.2}
- {name: h3, vtep: 192.0.2.3}
bridges: [{name: web, vni: 5001, neighborSuppression: true}]
accessPorts:
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: web, host: gw, interface: eth3}
- {name: b1, bridge: web, host: h2, interface: vm1}
- {name: c1, bridge: web, host: h3, interface: vm1}
tunnelZones:
- {name: dc, kind: vxlan, hosts: [gw, h2]}
- {name: old, kind: gre, hosts: [gw, h3]}
";

fn bench() -> Bench {
    bench_of(SITE)
}

fn bench_of(text: &str) -> Bench {
    let topology = site::parse("site.yaml", text).unwrap();
    let bench = Bench::new(topology, generate::view(), Isa::detect());
    for peer in ["192.0.2.2", "192.0.2.3"] {
        let state = bench.learner.live().underlay().next_hop((UP, None, peer.parse().unwrap()));
        state.set(Some(ROUTER));
    }
    bench
}

fn frame(to: u64, from: u64, number: u8) -> Vec<u8> {
    let (to, from) = (MacAddr::from_u64(to), MacAddr::from_u64(from));
    ethernet::build(to, from, &[], 0x88b5, &[number; 46])
}

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Builds an underlay frame from `from` to the local address.
fn arriving(bench: &Bench, from: &str, protocol: u8, payload: &[u8]) -> Vec<u8> {
    let header = ip::Header::new(address(from), address("192.0.2.1"), protocol, 64);
    let own = bench.underlay.links[0].mac;
    ethernet::build(own, ROUTER, &[], 0x0800, &header.packet(payload).unwrap())
}

/// The encapsulation of a test packet. `WithChecksum` and `WithOptions` are VXLAN variants that the bulk path does not
/// handle.
#[derive(Clone, Copy)]
enum Encap {
    Vxlan,
    Gre,
    WithChecksum,
    WithOptions,
}

/// Builds a VXLAN packet from a host, with this VNI and mark.
pub(crate) fn marked(bench: &Bench, from: &str, (vni, mark): (u32, Mark), inner: &[u8]) -> Vec<u8> {
    arriving(bench, from, 17, &vxlan(from, (vni, mark), false, inner))
}

fn vxlan(from: &str, (vni, mark): (u32, Mark), checksum: bool, inner: &[u8]) -> Vec<u8> {
    let payload = [&vxlan_header(Vni::new(vni).unwrap(), mark)[..], inner].concat();
    let ends = (address(from), address("192.0.2.1"));
    Datagram::build(ends, (50_000, 4789), &payload, checksum).unwrap()
}

fn encapsulated(bench: &Bench, from: &str, encap: Encap, vni: u32, inner: &[u8]) -> Vec<u8> {
    let vxlan = |checksum| vxlan(from, (vni, Mark::NONE), checksum, inner);
    let vni = Vni::new(vni).unwrap();
    match encap {
        Encap::Vxlan => arriving(bench, from, 17, &vxlan(false)),
        Encap::WithChecksum => arriving(bench, from, 17, &vxlan(true)),
        Encap::Gre => {
            arriving(bench, from, 47, &[&gre_header(vni, Mark::NONE)[..], inner].concat())
        }
        Encap::WithOptions => {
            let mut frame = arriving(bench, from, 17, &vxlan(false));
            frame.splice(34..34, [1, 1, 1, 0]);
            frame[14] = 0x46;
            let total = u16::try_from(frame.len() - 14).unwrap();
            frame[16..18].copy_from_slice(&total.to_be_bytes());
            frame[24..26].fill(0);
            let sum = wire::checksum::internet(&frame[14..38]).to_be_bytes();
            frame[24..26].copy_from_slice(&sum);
            frame
        }
    }
}

fn counters(bench: &Bench, owner: &Owner) -> PortSnapshot {
    bench.counters.snapshot().port(bench.slots.find(owner).unwrap())
}

fn port(bench: &Bench, port: &str) -> PortSnapshot {
    counters(bench, &Owner::Port(name(port)))
}

fn peer(bench: &Bench, peer: &str) -> PortSnapshot {
    counters(bench, &Owner::Port(Name::of_peer(&name(peer))))
}

fn link(bench: &Bench) -> PortSnapshot {
    counters(bench, &Owner::Port(Name::of_underlay(&name("eth6"), None)))
}

fn drops(port: &PortSnapshot, reason: DropReason) -> u64 {
    port.drops[reason.index()]
}

#[test]
fn u7_host_message_is_consumed_from_the_underlay_but_not_from_bridges() {
    for carrier in [Carrier::Vxlan(4789), Carrier::Gre] {
        for from in ["192.0.2.2", "192.0.2.3", "192.0.2.99"] {
            let mut bench = bench();
            let packet =
                host_message::build((address(from), address("192.0.2.1")), carrier, &[1; 99])
                    .unwrap();
            let message =
                ethernet::build(bench.underlay.links[0].mac, ROUTER, &[], 0x0800, &packet);
            let tunnelled = encapsulated(&bench, "192.0.2.2", Encap::Vxlan, 5001, &message);
            assert!(!bench.frame(NOW, UP, &tunnelled).sent.is_empty());
            assert!(!bench.frame(NOW, A2, &message).sent.is_empty());
            assert!(bench.frame(NOW, UP, &message).sent.is_empty());
            assert_eq!(link(&bench).consumed[PuntReason::HostMessage.index()], 1);
        }
    }
}

#[test]
fn u10_decapsulated_frame_is_counted_for_its_peer_with_outer_length() {
    let mut bench = bench();
    let inner = frame(BROADCAST, BOB, 1);
    let outer = encapsulated(&bench, "192.0.2.2", Encap::Vxlan, 5001, &inner);
    let seen = bench.frame(NOW, UP, &outer);
    assert_eq!(seen.sent, [(A2, inner.clone()), (A3, inner)]);
    let bytes = outer.len() as u64;
    assert_eq!(peer(&bench, "h2").rx, Traffic { frames: 1, bytes });
    assert_eq!(link(&bench).rx, Traffic::default());
    // A bad inner frame is also counted for the peer.
    let bad = encapsulated(&bench, "192.0.2.2", Encap::Vxlan, 5001, &frame(BROADCAST, 0, 1));
    assert_eq!(bench.frame(NOW, UP, &bad).dropped, [DropReason::BadSource]);
    assert_eq!(drops(&peer(&bench, "h2"), DropReason::BadSource), 1);
    assert_eq!(peer(&bench, "h2").rx.frames, 2);
}

#[test]
fn u10_rejected_tunnel_packet_is_counted_for_the_link() {
    let mut bench = bench();
    let inner = frame(BROADCAST, BOB, 1);
    for (from, encap, vni, reason) in [
        ("192.0.2.99", Encap::Vxlan, 5001, DropReason::VtepUnknown),
        ("192.0.2.2", Encap::Gre, 5001, DropReason::TunnelUnexpected),
        ("192.0.2.3", Encap::Gre, 77, DropReason::VniUnknown),
    ] {
        let outer = encapsulated(&bench, from, encap, vni, &inner);
        assert_eq!(bench.frame(NOW, UP, &outer).dropped, [reason]);
        assert_eq!(drops(&link(&bench), reason), 1);
    }
    assert_eq!(link(&bench).rx.frames, 3);
    assert_eq!(peer(&bench, "h2").rx.frames + peer(&bench, "h3").rx.frames, 0);
}

#[test]
fn u10_packets_from_a_down_peer_are_dropped_at_once() {
    let mut bench = bench();
    let outer = encapsulated(&bench, "192.0.2.2", Encap::Vxlan, 5001, &frame(BROADCAST, BOB, 1));
    assert_eq!(bench.frame(NOW, UP, &outer).sent.len(), 2);
    let state = bench.learner.live().underlay().peer(&name("h2"));
    state.set_up(false);
    assert_eq!(bench.frame(NOW, UP, &outer).dropped, [DropReason::PeerDown]);
    state.set_up(true);
    assert_eq!(bench.frame(NOW, UP, &outer).sent.len(), 2);
}

#[test]
fn non_tunnel_underlay_traffic_passes_to_and_from_the_kernel() {
    let mut bench = bench();
    let ssh = arriving(&bench, "203.0.113.9", 6, &[0; 40]);
    assert_eq!(bench.frame(NOW, UP, &ssh).sent, [(KERNEL, ssh.clone())]);
    assert_eq!(bench.frame(NOW, KERNEL, &ssh).sent, [(UP, ssh.clone())]);
    let bytes = ssh.len() as u64;
    let once = Traffic { frames: 1, bytes };
    let kernel = counters(&bench, &Owner::Interface(name("eth5")));
    assert_eq!((link(&bench).rx, link(&bench).tx), (once, once));
    assert_eq!((kernel.rx, kernel.tx), (once, once));
    // A ping goes to the kernel, and the protocol thread gets a copy.
    let ping = arriving(&bench, "192.0.2.2", 1, &[8, 0, 0xf7, 0xff, 0, 0, 0, 0]);
    assert_eq!(bench.frame(NOW, UP, &ping).sent, [(KERNEL, ping.clone())]);
    let event = bench.protocols.pop().unwrap();
    assert_eq!(event.event, ProtocolEvent::Copied(PuntReason::UnderlayIcmp));
    assert_eq!(*event.bytes, *ping);
}

#[test]
fn tunnel_packet_that_goes_to_the_kernel_is_sampled_at_the_tap_on_request() {
    let mut bench = bench();
    let ends = (IpAddr::from([192, 0, 2, 2]), IpAddr::from([192, 0, 2, 1]));
    let [vxlan, other] =
        [vxlan_header(Vni::new(5001).unwrap(), Mark::NONE), [0x20; 8]].map(|head| {
            let datagram =
                Datagram::build(ends, (50_000, 8472), &[&head[..], &[0; 60]].concat(), true);
            arriving(&bench, "192.0.2.2", ip::PROTOCOL_UDP, &datagram.unwrap())
        });
    bench.counters.arm_all();
    for packet in [&other, &vxlan, &vxlan] {
        let seen = bench.frame(NOW, UP, packet);
        assert_eq!((seen.sent, seen.dropped), (vec![(KERNEL, packet.clone())], vec![]));
    }
    let sample = bench.samples.pop().unwrap();
    assert_eq!(Some(sample.port), bench.slots.find(&Owner::Interface(name("eth5"))));
    assert_eq!((sample.reason, &*sample.head), (DropReason::TunnelUnexpected, &*vxlan));
    assert!(bench.samples.is_empty());
}

#[test]
fn u7_icmp_that_does_not_fit_the_tap_goes_to_the_protocol_thread_alone() {
    let mut bench = bench();
    let mtu = usize::from(bench.underlay.links[0].kernel_mtu);
    let fitting = arriving(&bench, "192.0.2.2", 1, &vec![0; mtu - 20]);
    assert_eq!(bench.frame(NOW, UP, &fitting).sent, [(KERNEL, fitting.clone())]);

    let probe = arriving(&bench, "192.0.2.2", 1, &vec![0; mtu - 19]);
    let seen = bench.frame(NOW, UP, &probe);
    assert_eq!(seen.consumed, [PuntReason::UnderlayIcmp]);
    assert_eq!((seen.sent, seen.dropped), (vec![], vec![]));
}

#[test]
fn f9_flow_keeps_its_order_across_fast_and_slow_decap_paths() {
    let mut bench = bench();
    bench.frame(NOW, A2, &frame(BROADCAST, ANN, 0));
    bench.frame(
        NOW,
        UP,
        &encapsulated(&bench, "192.0.2.2", Encap::Vxlan, 5001, &frame(ANN, BOB, 0)),
    );
    let encaps = [Encap::Vxlan, Encap::WithOptions, Encap::WithChecksum];
    let numbers = 0..u8::try_from(BURST).unwrap();
    let frames: Vec<Vec<u8>> = numbers
        .clone()
        .map(|number| {
            let encap = encaps[usize::from(number) * 7 % 3];
            encapsulated(&bench, "192.0.2.2", encap, 5001, &frame(ANN, BOB, number))
        })
        .collect();
    let slices: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
    let seen = bench.burst(NOW, UP, &slices);
    let expected: Vec<_> = numbers.map(|number| (A2, frame(ANN, BOB, number))).collect();
    assert_eq!(seen.sent, expected);
}

#[test]
fn arp_request_for_a_known_address_is_answered_and_not_flooded() {
    let mut bench = bench();
    let outer = encapsulated(&bench, "192.0.2.2", Encap::Vxlan, 5001, &frame(BROADCAST, BOB, 0));
    bench.frame(NOW, UP, &outer);
    let (ann, bob) = (MacAddr::from_u64(ANN), MacAddr::from_u64(BOB));
    let request = Arp {
        operation: Arp::REQUEST,
        sender_mac: ann,
        sender: [10, 0, 0, 1].into(),
        target_mac: MacAddr::ZERO,
        target: [10, 0, 0, 2].into(),
    };
    let asked = request.frame(MacAddr::BROADCAST, ann);
    assert_eq!(bench.frame(NOW, A2, &asked).sent.len(), 3, "nobody knows: flooded");
    let copies: Vec<_> = std::iter::from_fn(|| bench.protocols.pop().ok()).collect();
    assert_eq!(copies.len(), 1);
    let bridged = ProtocolEvent::Neighbor(Handling::Bridged, Mark::NONE);
    assert_eq!((copies[0].event, &*copies[0].bytes), (bridged, &*asked));
    let fid = bench.numbering.fid_of_bridge(&name("web"), None).unwrap();
    assert_eq!(copies[0].bridge_port.fid, fid);
    let neighbors = bench.learner.live().neighbors();
    assert!(neighbors.insert(fid, request.target.into(), bob, false));
    let (before, sent) = (bench.counters.snapshot().accounting().originated, port(&bench, "a2").tx);
    let seen = bench.frame(NOW, A2, &asked);
    let answer = Arp {
        operation: Arp::REPLY,
        sender_mac: bob,
        sender: request.target,
        target_mac: ann,
        target: request.sender,
    };
    let mut answer = answer.frame(ann, bob);
    answer.resize(60, 0);
    assert_eq!(seen.sent, [(A2, answer)]);
    assert_eq!(seen.consumed, [PuntReason::NeighborSuppressed]);
    let a2 = port(&bench, "a2");
    assert_eq!(a2.consumed[PuntReason::NeighborSuppressed.index()], 1);
    assert_eq!(a2.tx.frames, sent.frames + 1);
    assert_eq!(bench.counters.snapshot().accounting().originated, before + 1);
    // Rule S4: a request that is repeated within a minute is flooded.
    let later = |seconds| NOW + Duration::from_secs(seconds);
    assert_eq!(bench.frame(later(59), A2, &asked).sent.len(), 3);
    assert_eq!(bench.frame(later(60), A2, &asked).consumed, [PuntReason::NeighborSuppressed]);
    let reported: Vec<_> = std::iter::from_fn(|| Some(bench.protocols.pop().ok()?.event)).collect();
    let handled = [Handling::Answered, Handling::Repeated, Handling::Answered];
    assert_eq!(reported, handled.map(|handling| ProtocolEvent::Neighbor(handling, Mark::NONE)));
    // A request from a tunnel is not answered, since it passed suppression on its own host.
    let outer = encapsulated(&bench, "192.0.2.3", Encap::Gre, 5001, &asked);
    assert_eq!(bench.frame(later(120), UP, &outer).sent.len(), 2);
    // A request is not answered if the target's MAC is not in the MAC table.
    bench.flush(&bridge_model::compile::Scope::Bridge(name("web")), later(120));
    bench.frame(later(120), A2, &frame(BROADCAST, ANN, 0));
    assert_eq!(bench.frame(later(120), A2, &asked).sent.len(), 3);
}

#[test]
fn s10_replies_to_refreshes_reach_the_protocol_thread_whatever_limits_their_port_exceeds() {
    let ann = MacAddr::from_u64(ANN);
    let reply = Arp {
        operation: Arp::REPLY,
        sender_mac: ann,
        sender: [10, 0, 0, 1].into(),
        target_mac: REFRESH,
        target: [0; 4].into(),
    };
    for limit in ["", ", stormControl: {unknownUnicast: 10}", ", rateLimit: {ingress: 64kbit}"] {
        let text = SITE.replace("interface: eth2", &format!("interface: eth2{limit}"));
        let mut bench = bench_of(&text);
        let mut copies = |destination| {
            let frame = reply.frame(destination, ann);
            let is_copied = |_: &u32| {
                bench.frame(NOW, A2, &frame);
                bench.protocols.pop().is_ok()
            };
            (0..3000).filter(is_copied).count()
        };
        assert!(copies(MacAddr::BROADCAST) <= 1000, "{limit}");
        assert_eq!(copies(REFRESH), 3000, "{limit}");
    }
}
