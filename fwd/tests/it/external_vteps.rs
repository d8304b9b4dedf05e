//! Two gateways and external VTEPs that send to both of them, or to their anycast address.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::HostView;
use bridge_model::lacp::Distribution;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr, Vni};
use fwd::mac::Isa;
use oracle::generate::{self, name};
use wire::ethernet;
use wire::ip::{self, Datagram};
use wire::tunnel::{Mark, vxlan_header};

use crate::bench::Bench;
use crate::leases::frame;

const TRUNK: InterfaceId = InterfaceId(0);
const VM: InterfaceId = InterfaceId(2);
const UP: InterfaceId = InterfaceId(6);
const BROADCAST: u64 = 0xffff_ffff_ffff;
const SERVER: u64 = 0x0200_0000_000a;
const GUEST: u64 = 0x0200_0000_000b;
const UNKNOWN: u64 = 0x0200_0000_000c;
const FAR: u64 = 0x0200_0000_00fa;
const ANYCAST: u8 = 100;

const SITE: &str = "
hosts:
- {name: gw, vtep: 192.0.2.1, anycastVtep: 192.0.2.100, underlay: [{interface: eth6, addresses: [192.0.2.1/26]}]}
- {name: h2, vtep: 192.0.2.2, anycastVtep: 192.0.2.100, underlay: [{interface: eth6, addresses: [192.0.2.2/26]}]}
bridges: [{name: web, vni: 5001}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts: [{name: a, bridge: web, host: gw, interface: eth2}, {name: b, bridge: web, host: h2, interface: eth2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2]}]
tunnels:
- {name: k7, zone: dc, remote: 192.0.2.7, bridges: [web]}
- {name: k8, zone: dc, remote: 192.0.2.8, bridges: [web], sendsTo: all}
- {name: k9, zone: dc, remote: 192.0.2.9, bridges: [web], sendsTo: anycast}
";
const LEASE: &str = "gatewayBridges: [{name: g}]
trunks: [{name: t, gatewayBridge: g, host: gw, interface: eth0}, {name: u, gatewayBridge: g, host: h2, interface: eth0}]";
const MLAG: &str = "gatewayBridges: [{name: g, mode: mlag}]
lags: [{name: bond, members: [{host: gw, interface: eth0}, {host: h2, interface: eth0}]}]
trunks: [{name: t, gatewayBridge: g, lag: bond}]";

/// The gateways and their clock.
struct Pair([Bench; 2], Duration);

impl Pair {
    /// Returns two gateways that have both learned the server on the VLAN and the first gateway's guest.
    fn new(mode: &str) -> Self {
        let benches = ["gw", "h2"].map(|host| {
            let view =
                HostView { host: name(host), lags_up: [name("bond")].into(), ..generate::view() };
            let topology = site::parse("site.yaml", &format!("{SITE}{mode}")).unwrap();
            let bench = Bench::new(topology, view, Isa::detect());
            let (live, mut distribution) = (bench.learner.live(), Distribution::default());
            for path in bench.underlay.peers.iter().flat_map(|peer| &peer.paths) {
                live.underlay()
                    .next_hop((UP, None, path.next_hop))
                    .set(Some(bench.underlay.links[0].mac));
            }
            distribution.set(&[TRUNK]);
            live.lags().member(&name("bond"), TRUNK).set_collecting(true);
            live.lags().lag(&name("bond")).distribute(&distribution);
            bench
        });
        let mut pair = Self(benches, Duration::from_secs(1));
        for host in 0..2 {
            pair.deliver(host, TRUNK, &frame(BROADCAST, SERVER, Some(10)));
        }
        let flooded = pair.deliver(0, VM, &frame(BROADCAST, GUEST, None));
        assert_eq!(flooded, ["1 to 7", "1 to 8", "100 to 9", "trunk", "vm 1"]);
        pair
    }

    /// Injects a frame, and returns the sorted list of exits at which it leaves the pair.
    fn deliver(&mut self, host: usize, by: InterfaceId, frame: &[u8]) -> Vec<String> {
        let mut ends = Vec::new();
        for (interface, sent) in self.0[host].frame(self.1, by, frame).sent {
            match (interface, sent[29], sent[33]) {
                (TRUNK, ..) => ends.push("trunk".to_owned()),
                (VM, ..) => ends.push(format!("vm {host}")),
                (_, _, to @ (1 | 2)) => ends.extend(self.deliver(usize::from(to) - 1, UP, &sent)),
                (_, from, to) => ends.push(format!("{from} to {to}")),
            }
        }
        ends.sort();
        ends
    }

    /// Injects a tunnel packet between the addresses with these last bytes, and returns its exits.
    fn tunnelled(&mut self, host: usize, ends: [u8; 2], to: u64) -> Vec<String> {
        self.marked(host, ends, Mark::NONE, &frame(to, FAR, None))
    }

    fn marked(&mut self, host: usize, ends: [u8; 2], mark: Mark, inner: &[u8]) -> Vec<String> {
        let [source, destination] = ends.map(|last| IpAddr::from([192, 0, 2, last]));
        let payload = [&vxlan_header(Vni::new(5001).unwrap(), mark)[..], inner].concat();
        let datagram =
            Datagram::build((source, destination), (50_000, 4789), &payload, false).unwrap();
        let header = ip::Header::new(source, destination, ip::PROTOCOL_UDP, 1);
        let (ours, theirs) = (self.0[host].underlay.links[0].mac, MacAddr::new([8, 0, 0, 0, 0, 1]));
        let packet = header.packet(&datagram).unwrap();
        self.deliver(host, UP, &ethernet::build(ours, theirs, &[], header.ether_type(), &packet))
    }
}

const EVERYWHERE: &[&str] = &["trunk", "vm 0", "vm 1"];
const CASES: [(u64, &[&str]); 4] =
    [(BROADCAST, EVERYWHERE), (UNKNOWN, EVERYWHERE), (SERVER, &["trunk"]), (GUEST, &["vm 0"])];

#[test]
fn frame_replicated_to_both_gateways_is_delivered_once() {
    for mut pair in [LEASE, MLAG].map(Pair::new) {
        for (to, wanted) in CASES {
            let mut ends = [pair.tunnelled(0, [8, 1], to), pair.tunnelled(1, [8, 2], to)].concat();
            ends.sort();
            assert_eq!(ends, wanted, "to {to:x}");
        }
    }
}

#[test]
fn anycast_frame_is_delivered_once_by_either_gateway() {
    for mut pair in [LEASE, MLAG].map(Pair::new) {
        for (host, own) in [(0, 1), (1, 2)] {
            for (to, wanted) in CASES {
                assert_eq!(pair.tunnelled(host, [9, ANYCAST], to), wanted, "to {to:x} by {host}");
                assert_eq!(pair.tunnelled(host, [9, own], to), [""; 0]);
            }
        }
        // The first gateway must have learned the sender behind the external VTEP, not behind the sibling gateway that
        // redirected its frames.
        assert_eq!(pair.deliver(0, VM, &frame(FAR, GUEST, None)), ["100 to 9"]);
    }
}

#[test]
fn mac_does_not_move_between_multihomed_vteps_on_data_frames() {
    for (is_multihomed, expected) in [(false, "100 to 9"), (true, "1 to 8")] {
        let mut pair = Pair::new(LEASE);
        for vtep in ["k8", "k9"] {
            pair.0[0].learner.live().underlay().peer(&name(vtep)).set_multihomed(is_multihomed);
        }
        for ends in [[8, 1], [9, ANYCAST]] {
            assert_eq!(pair.tunnelled(0, ends, GUEST), ["vm 0"]);
        }
        assert_eq!(pair.deliver(0, VM, &frame(FAR, GUEST, None)), [expected]);
    }
}

/// Returns an MLAG whose gateways hear each other.
fn whole_mlag() -> Pair {
    let pair = Pair::new(MLAG);
    for (bench, sibling) in pair.0.iter().zip(["h2", "gw"]) {
        bench.learner.live().underlay().peer(&name(sibling)).set_serves_mlags(true);
    }
    pair
}

#[test]
fn unicast_that_a_learning_vtep_floods_enters_an_mlag_once() {
    for order in [[(0, 1), (1, 2)], [(1, 2), (0, 1)]] {
        let mut pair = whole_mlag();
        for (to, wanted) in CASES.repeat(2) {
            for len in [42, 60, 97, 1400] {
                let mut inner = frame(to, FAR, None);
                inner.resize(len, 7);
                let mut ends = order
                    .map(|(host, own)| pair.marked(host, [7, own], Mark::NONE, &inner))
                    .concat();
                ends.sort();
                assert_eq!(ends, wanted, "{len} bytes to {to:x}");
            }
        }
    }
}

#[test]
fn repeated_later_and_different_frames_are_not_taken_for_copies() {
    let mut pair = whole_mlag();
    for (host, own) in [(0, 1), (1, 2), (0, 1)] {
        pair.1 += Duration::from_millis(200);
        for _ in 0..3 {
            assert_eq!(pair.tunnelled(host, [7, own], SERVER), ["trunk"]);
        }
    }
    for differs_at in [18, 95, 499] {
        for (host, own) in [(0, 1), (1, 2)] {
            let mut inner = frame(SERVER, FAR, None);
            inner.resize(500, 0);
            inner[differs_at] ^= own;
            assert_eq!(pair.marked(host, [7, own], Mark::NONE, &inner), ["trunk"]);
        }
    }
}

#[test]
fn vtep_unicast_does_not_depend_on_a_df_that_is_not_heard() {
    for (host, own) in [(0, 1), (1, 2)] {
        let mut pair = Pair::new(MLAG);
        let other = pair.0[1 - host].learner.live();
        other.lags().lag(&name("bond")).distribute(&Distribution::default());
        assert_eq!(pair.tunnelled(host, [7, own], SERVER), ["trunk"]);
    }
}
