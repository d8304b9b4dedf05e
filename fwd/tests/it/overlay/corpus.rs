//! Replays captures of real and malformed frames as plain frames, inside tunnels, and as underlay packets. The pipeline
//! must match the oracle and never panic.
//!
//! `SLUICE_CORPUS` names the folder of captures. A few built-in frames are always replayed.

use std::net::IpAddr;

use bridge_model::compile::Encapsulation;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr, Vni};
use fwd::mac::Isa;
use oracle::generate;
use wire::checksum::internet;
use wire::ethernet;
use wire::ip::{self, Datagram};
use wire::tunnel::{Mark, gre_header, vxlan_header};

use super::Pair;
use crate::captures;

/// A site that covers most features: an untagged underlay beside a trunk on eth0, a tagged underlay with a kernel
/// interface on eth1, a bridge with ARP/ND suppression, and a transparent bridge.
const SITE: &str = "
hosts:
- name: gw
  vtep: [192.0.2.1, \"2001:db8::1\"]
  underlay:
  - {interface: eth0, addresses: [192.0.2.1/24, \"2001:db8::1/64\"]}
  - {interface: eth1, vlan: 40, addresses: [10.1.0.1/24], kernel: eth6}
- {name: h1, vtep: 192.0.2.2}
- {name: h2, vtep: \"2001:db8::2\"}
bridges:
- {name: b0, vni: 123, neighborSuppression: true, mssClamp: true}
- {name: b1, vni: 5001, transparent: true}
gatewayBridges: [{name: g}]
trunks: [{name: t0, gatewayBridge: g, host: gw, interface: eth0}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: b0}]
accessPorts:
- {name: a2, bridge: b0, host: gw, interface: eth2}
- {name: a3, bridge: b0, host: gw, interface: eth3}
- {name: a4, bridge: b1, host: gw, interface: eth4}
- {name: x1, bridge: b0, host: h1, interface: vm1}
- {name: x2, bridge: b1, host: h1, interface: vm2}
- {name: x3, bridge: b0, host: h2, interface: vm1}
tunnelZones:
- {name: v, kind: vxlan, hosts: [gw, h1]}
- {name: w, kind: gre, hosts: [gw, h2]}
tunnels: [{name: f0, zone: v, remote: 10.1.0.9, bridges: [b0, b1]}]
";

/// Built-in frames: the start of a tagged IPv4 packet, a bare broadcast header, two truncated frames, and the start of
/// an ICMPv6 packet.
const SEEDS: [&[u8]; 5] = [
    &[0x52, 0x54, 0, 0, 0, 2, 0x52, 0x54, 0, 0, 0, 1, 0x81, 0, 0, 10, 8, 0, 0x45, 0, 0, 0x54],
    &[0xff; 14],
    &[0x52, 0x54, 0, 0, 0, 2, 0x52, 0x54, 0, 0, 0, 1, 0x81, 0],
    &[0x52, 0x54, 0],
    &[0x33, 0x33, 0, 0, 0, 1, 0x52, 0x54, 0, 0, 0, 1, 0x86, 0xdd, 0x60, 0, 0, 0, 0, 0x10, 58, 255],
];

fn new_pair() -> Pair {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut pair = Pair::of(topology, generate::view(), Isa::detect());
    for next_hop in ["192.0.2.2", "10.1.0.9", "2001:db8::2"] {
        pair.resolve(next_hop, Some(MacAddr::from_u64(0x0800_0000_0001)));
    }
    pair
}

/// Encapsulates the frame for one bridge, once for each peer.
fn encapsulated(pair: &Pair, inner: &[u8], vni: u32) -> Vec<(InterfaceId, Vec<u8>)> {
    let vni = Vni::new(vni).unwrap();
    let underlay = &pair.bench.underlay;
    let wrap = |peer: &bridge_model::compile::PeerTable| {
        let ends = (peer.remote, peer.local);
        let (protocol, payload) = match peer.encapsulation {
            Encapsulation::Vxlan { port, checksum, .. } => {
                let payload = [&vxlan_header(vni, Mark::NONE)[..], inner].concat();
                (17, Datagram::build(ends, (50_000, port), &payload, checksum)?)
            }
            Encapsulation::Gre => (47, [&gre_header(vni, Mark::NONE)[..], inner].concat()),
        };
        let header = ip::Header::new(ends.0, ends.1, protocol, 64);
        Some((header.ether_type(), header.packet(&payload)?))
    };
    let packets = underlay.peers.iter().filter_map(wrap);
    packets.map(|(ether_type, packet)| arriving(pair, ether_type, &packet)).collect()
}

/// Builds a frame from a neighbour on the untagged underlay link.
fn arriving(pair: &Pair, ether_type: u16, packet: &[u8]) -> (InterfaceId, Vec<u8>) {
    let link = &pair.bench.underlay.links[0];
    let from = MacAddr::from_u64(0x0800_0000_0001);
    (link.interface, ethernet::build(link.mac, from, &[], ether_type, packet))
}

/// Turns a captured packet into an underlay packet: to the link's MAC, and from a peer's address to the local one.
fn as_outer(pair: &Pair, frame: &[u8]) -> Option<(InterfaceId, Vec<u8>)> {
    let header = ethernet::Header::parse(frame).ok()?;
    let mut packet = frame.get(header.payload_offset()..)?.to_vec();
    let peers = &pair.bench.underlay.peers;
    match header.type_or_length {
        0x0800 => {
            let peer = peers.iter().find(|peer| peer.remote.is_ipv4())?;
            let (IpAddr::V4(remote), IpAddr::V4(local)) = (peer.remote, peer.local) else {
                return None;
            };
            packet.get_mut(12..16)?.copy_from_slice(&remote.octets());
            packet.get_mut(16..20)?.copy_from_slice(&local.octets());
            let len = usize::from(packet[0] & 15) * 4;
            packet.get_mut(10..12)?.fill(0);
            let sum = internet(packet.get(..len)?).to_be_bytes();
            packet.get_mut(10..12)?.copy_from_slice(&sum);
        }
        0x86dd => {
            let peer = peers.iter().find(|peer| peer.remote.is_ipv6())?;
            let (IpAddr::V6(remote), IpAddr::V6(local)) = (peer.remote, peer.local) else {
                return None;
            };
            packet.get_mut(8..24)?.copy_from_slice(&remote.octets());
            packet.get_mut(24..40)?.copy_from_slice(&local.octets());
        }
        _ => {}
    }
    Some(arriving(pair, header.type_or_length, &packet))
}

/// Returns every variant in which the frame can arrive: on each interface, encapsulated, and as an underlay packet.
fn arrivals(pair: &Pair, frame: &[u8]) -> Vec<(InterfaceId, Vec<u8>)> {
    let mut arrivals: Vec<(InterfaceId, Vec<u8>)> =
        (0..generate::INTERFACES).map(|id| (InterfaceId(id), frame.to_vec())).collect();
    arrivals.extend(encapsulated(pair, frame, 123));
    arrivals.extend(encapsulated(pair, frame, 5001));
    arrivals.extend(as_outer(pair, frame));
    // Also send the raw frame to the tagged underlay link.
    let link = &pair.bench.underlay.links[1];
    let mut tagged = link.mac.octets().to_vec();
    tagged.extend(frame.get(6..12).unwrap_or_default());
    tagged.extend([0x81, 0x00, 0, 40]);
    tagged.extend(frame.get(12..).unwrap_or_default());
    arrivals.push((link.interface, tagged));
    arrivals
}

fn replay(pair: &mut Pair, frame: &[u8]) -> u64 {
    let mut decapsulated = 0;
    for (interface, bytes) in arrivals(pair, frame) {
        pair.now += std::time::Duration::from_millis(2);
        let outcome = pair.send(interface, &bytes, "a captured frame");
        decapsulated += u64::from(bytes.len() > frame.len() + 30 && !outcome.copies().is_empty());
    }
    decapsulated
}

#[test]
fn built_in_frames_match_the_oracle_plain_and_encapsulated() {
    let mut pair = new_pair();
    let decapsulated: u64 = SEEDS.iter().map(|frame| replay(&mut pair, frame)).sum();
    assert!(decapsulated >= 3, "{decapsulated}");
}

#[test]
#[ignore = "needs captures: SLUICE_CORPUS=FOLDER ./scripts/test --rust"]
fn captured_frames_match_the_oracle_plain_and_encapsulated() {
    let (mut total, mut decapsulated) = (0, 0);
    for (_, frames) in captures::all() {
        // Start afresh, so that MACs learned from one capture do not affect the next.
        let mut pair = new_pair();
        total += frames.len();
        decapsulated += frames.iter().map(|frame| replay(&mut pair, frame)).sum::<u64>();
    }
    println!("{total} frames, {decapsulated} forwarded out of a tunnel");
}
