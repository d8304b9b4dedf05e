//! Flood groups (rules G1 to G5). Every frame is also checked against the oracle.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{HostView, Link};
use bridge_model::lacp::Distribution;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr, Name, Vni};
use fwd::mac::Isa;
use oracle::Oracle;
use oracle::generate::{self, name};
use wire::ethernet;
use wire::ip::{self, Datagram, Packet};
use wire::membership::group_mac;
use wire::tunnel::{Mark, vxlan_header};

use crate::bench::{Bench, Observed};
use crate::differential::expected;
use crate::leases::frame;

const NOW: Duration = Duration::from_secs(1);
const TRUNK: InterfaceId = InterfaceId(0);
const VM: InterfaceId = InterfaceId(2);
const UP: InterfaceId = InterfaceId(6);
const SECOND_UP: InterfaceId = InterfaceId(5);
const BROADCAST: u64 = 0xffff_ffff_ffff;
const ANN: u64 = 0x0200_0000_000a;
const FAR: u64 = 0x0200_0000_00fa;
const GROUP: &str = "239.0.19.137";

/// A site with three IPv4 VTEPs and one IPv6 VTEP. `plain` does not join groups.
const SITE: &str = "
hosts:
- name: gw
  vtep: [192.0.2.1, '2001:db8::1']
  underlay:
  - {interface: eth6, addresses: [192.0.2.1/24, '2001:db8::1/64']}
  - {interface: eth5, addresses: [192.0.2.11/24]}
- name: h2
  vtep: [192.0.2.2, '2001:db8::2']
  underlay: [{interface: eth6, addresses: [192.0.2.2/24, '2001:db8::2/64']}]
bridges: [{name: web, vni: 5001, floodGroup: '239.0.19.137'}]
gatewayBridges: [{name: g}]
trunks:
- {name: t, gatewayBridge: g, host: gw, interface: eth0}
- {name: u, gatewayBridge: g, host: h2, interface: eth0}
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: web}]
accessPorts:
- {name: a, bridge: web, host: gw, interface: eth2}
- {name: b, bridge: web, host: h2, interface: eth2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2]}]
tunnels:
- {name: k8, zone: dc, remote: 192.0.2.8, bridges: [web]}
- {name: k9, zone: dc, remote: 192.0.2.9, bridges: [web]}
- {name: plain, zone: dc, remote: 192.0.2.7, bridges: [web], ingressReplication: true}
- {name: six, zone: dc, remote: '2001:db8::9', bridges: [web]}
";

struct Host {
    oracle: Oracle,
    bench: Bench,
}

fn address(text: &str) -> IpAddr {
    text.parse().unwrap()
}

impl Host {
    fn new(site: &str, view: HostView) -> Self {
        let topology = site::parse("site.yaml", site).unwrap();
        let mut oracle = Oracle::new(topology.clone(), view.clone());
        let bench = Bench::new(topology, view, Isa::detect());
        let mac = MacAddr::new([8, 0, 0, 0, 0, 1]);
        for path in bench.underlay.peers.iter().flat_map(|peer| &peer.paths) {
            let interface = bench.underlay.links[path.link.index()].interface;
            bench
                .learner
                .live()
                .underlay()
                .next_hop((interface, None, path.next_hop))
                .set(Some(mac));
            oracle.set_neighbor(path.next_hop, Some(mac));
        }
        Self { oracle, bench }
    }

    #[track_caller]
    fn receive(&mut self, interface: InterfaceId, frame: &[u8]) -> Observed {
        let mut seen = self.bench.frame(NOW, interface, frame);
        seen.sent.sort();
        assert_eq!(seen, expected(&self.oracle.frame(NOW, interface, frame)));
        seen
    }
}

/// Returns the outer destinations of the packets sent on an underlay link, as sorted strings.
fn destinations(seen: &Observed, link: InterfaceId) -> Vec<String> {
    let destination = |(_, frame): &(InterfaceId, Vec<u8>)| {
        let ether_type = u16::from_be_bytes([frame[12], frame[13]]);
        let to = Packet::parse(ether_type, &frame[14..]).unwrap().unwrap().destination;
        assert_eq!(frame[..6] == group_mac(to).octets(), to.is_multicast());
        to.to_string()
    };
    let mut all: Vec<String> =
        seen.sent.iter().filter(|(by, _)| *by == link).map(destination).collect();
    all.sort();
    all
}

fn copies(seen: &Observed, interface: InterfaceId) -> usize {
    seen.sent.iter().filter(|(by, _)| *by == interface).count()
}

/// A VXLAN packet to a group.
fn flood(from: &str, group: &str, vni: u32, inner: &[u8]) -> Vec<u8> {
    let ends = (address(from), address(group));
    let payload = [&vxlan_header(Vni::new(vni).unwrap(), Mark::NONE)[..], inner].concat();
    let datagram = Datagram::build(ends, (50_000, 4789), &payload, true).unwrap();
    let header = ip::Header::new(ends.0, ends.1, ip::PROTOCOL_UDP, 1);
    let (source, packet) = (MacAddr::new([8, 0, 0, 0, 0, 1]), header.packet(&datagram).unwrap());
    ethernet::build(group_mac(ends.1), source, &[], header.ether_type(), &packet)
}

#[test]
fn g3_one_multicast_copy_replaces_copies_to_listening_vteps() {
    let v4 = ["192.0.2.2", "192.0.2.7", "2001:db8::9", GROUP];
    let v6 = ["192.0.2.2", "192.0.2.7", "192.0.2.8", "192.0.2.9", "ff05::100"];
    for (group, wanted) in [(GROUP, &v4[..]), ("ff05::100", &v6[..])] {
        let mut host = Host::new(&SITE.replace(GROUP, group), generate::view());
        for to in [BROADCAST, FAR] {
            assert_eq!(destinations(&host.receive(VM, &frame(to, ANN, None)), UP), wanted);
        }
    }
}

#[test]
fn g3_a_bridge_that_floods_no_unknown_unicast_sends_none_to_its_group() {
    let site = SITE.replace("vni: 5001,", "vni: 5001, floodUnknownUnicast: false,");
    let mut host = Host::new(&site, generate::view());
    assert_eq!(host.receive(VM, &frame(FAR, ANN, None)).dropped, [DropReason::UnknownUnicast]);
    let seen = host.receive(VM, &frame(BROADCAST, ANN, None));
    assert!(destinations(&seen, UP).contains(&GROUP.to_owned()));
}

#[test]
fn g4_multicast_from_a_vtep_is_learned_and_not_retunnelled() {
    for (vtep, group) in [("192.0.2.9", GROUP), ("2001:db8::9", "ff05::100")] {
        let mut host = Host::new(&SITE.replace(GROUP, group), generate::view());
        let seen = host.receive(UP, &flood(vtep, group, 5001, &frame(BROADCAST, FAR, None)));
        assert_eq!((copies(&seen, VM), copies(&seen, UP)), (1, 0));
        assert_eq!(destinations(&host.receive(VM, &frame(FAR, ANN, None)), UP), [vtep]);
    }
}

#[test]
fn g4_hosts_ignore_flood_group_packets_from_other_hosts() {
    // The two hosts tunnel over IPv4, whatever the group is.
    for group in [GROUP, "ff05::100"] {
        let site = SITE.replace(GROUP, group);
        let mut other = Host::new(&site, HostView { host: name("h2"), ..generate::view() });
        let sent = other.receive(VM, &frame(BROADCAST, ANN, None)).sent;
        let mut host = Host::new(&site, generate::view());
        let to_group: Vec<_> =
            sent.iter().filter(|(by, frame)| *by == UP && frame[0] & 1 == 1).collect();
        assert_eq!(to_group.len(), 1);
        let seen = host.receive(UP, &to_group[0].1);
        assert_eq!((seen.sent, seen.dropped), (vec![], vec![DropReason::NotForUs]));
    }
}

#[test]
fn g2_flood_group_uses_one_link_and_moves_on_carrier_loss() {
    let arriving = flood("192.0.2.9", GROUP, 5001, &frame(BROADCAST, FAR, None));
    let mut host = Host::new(SITE, generate::view());
    assert_eq!(host.receive(SECOND_UP, &arriving).dropped, [DropReason::NotForUs]);
    let mut view = generate::view();
    view.interfaces[UP.index()].link = Link::Down;
    let mut host = Host::new(SITE, view);
    assert_eq!(copies(&host.receive(SECOND_UP, &arriving), VM), 1);
    let seen = host.receive(VM, &frame(BROADCAST, ANN, None));
    assert_eq!(destinations(&seen, SECOND_UP), ["192.0.2.2", "192.0.2.7", GROUP]);
}

#[test]
fn g5_drop_reason_group_unknown_needs_a_known_vtep_and_vni() {
    let without = SITE.replace(", floodGroup: '239.0.19.137'", "");
    for (site, from, group, vni, reason) in [
        (without.as_str(), "192.0.2.9", GROUP, 5001, DropReason::GroupUnknown),
        (SITE, "192.0.2.9", "239.1.1.1", 5001, DropReason::GroupUnknown),
        (SITE, "192.0.2.9", GROUP, 5002, DropReason::NotForUs),
        (SITE, "192.0.2.2", "239.1.1.1", 5001, DropReason::NotForUs),
        (SITE, "192.0.2.77", "239.1.1.1", 5001, DropReason::NotForUs),
        (SITE, "192.0.2.77", GROUP, 5001, DropReason::VtepUnknown),
    ] {
        let arriving = flood(from, group, vni, &frame(BROADCAST, FAR, None));
        let seen = Host::new(site, generate::view()).receive(UP, &arriving);
        assert_eq!((seen.sent, seen.dropped), (vec![], vec![reason]), "{from} to {group}");
    }
}

#[test]
fn fragments_to_a_flood_group_are_reassembled_only_from_external_vteps() {
    let site = SITE.replace("hosts: [gw, h2]}", "hosts: [gw, h2], fragmentation: all}");
    let mut long = frame(BROADCAST, FAR, None);
    long.resize(1514, 0x5a);
    let mut sender = Host::new(&site, HostView { host: name("h2"), ..generate::view() });
    let mut fragments = sender.receive(VM, &long).sent;
    fragments.retain(|(by, frame)| *by == UP && frame[0] & 1 == 1);
    assert_eq!(fragments.len(), 2);
    let mut host = Host::new(&site, generate::view());
    for (_, fragment) in &fragments {
        assert_eq!(host.receive(UP, fragment).dropped, [DropReason::NotForUs]);
    }
    // Reassign the sender's address to an external VTEP.
    let site = site.replace("[192.0.2.2,", "[192.0.2.3,").replace("192.0.2.2/24", "192.0.2.3/24");
    let mut host = Host::new(&site.replace("192.0.2.8", "192.0.2.2"), generate::view());
    let sent: Vec<_> = fragments.iter().flat_map(|(_, one)| host.receive(UP, one).sent).collect();
    assert!(sent.contains(&(VM, long)));
}

/// Returns both gateways, each with a working trunk.
fn gateways(site: &str) -> [Host; 2] {
    ["gw", "h2"].map(|host| {
        let mut view = HostView { host: name(host), ..generate::view() };
        view.lags_up.insert(name("bond"));
        let host = Host::new(site, view);
        let mut distribution = Distribution::default();
        distribution.set(&[TRUNK]);
        let lags = host.bench.learner.live().lags();
        lags.member(&name("bond"), TRUNK).set_collecting(true);
        lags.lag(&name("bond")).distribute(&distribution);
        host
    })
}

#[test]
fn g4_only_one_gateway_forwards_a_group_packet_to_the_segment() {
    let mlag = SITE
        .replace("[{name: g}]", "[{name: g, mode: mlag}]\nlags: [{name: bond, members: [{host: gw, interface: eth0}, {host: h2, interface: eth0}]}]")
        .replace("host: gw, interface: eth0}\n- {name: u, gatewayBridge: g, host: h2, interface: eth0}", "lag: bond}");
    for (site, receivers) in [(SITE, 1), (mlag.as_str(), 2)] {
        let mut hosts = gateways(site);
        let from_segment = frame(BROADCAST, ANN, Some(10));
        let reaches_group = |host: &mut Host| {
            usize::from(
                destinations(&host.receive(TRUNK, &from_segment), UP).contains(&GROUP.to_owned()),
            )
        };
        // A switch sends each frame to one link of a LAG, but to both plain trunks.
        assert_eq!(hosts.iter_mut().map(reaches_group).sum::<usize>(), receivers);
        for to in [BROADCAST, ANN] {
            let arriving = flood("192.0.2.9", GROUP, 5001, &frame(to, FAR, None));
            let seen = hosts.each_mut().map(|host| host.receive(UP, &arriving));
            assert_eq!(seen.iter().map(|seen| copies(seen, TRUNK)).sum::<usize>(), 1, "to {to:x}");
            assert!(seen.iter().all(|seen| copies(seen, UP) == 0));
        }
    }
}

#[test]
fn g2_group_leaves_the_link_that_flows_to_its_listeners_avoid() {
    let routed =
        "[198.51.100.11/24]}\n  routes: [{to: 0.0.0.0/0, via: [192.0.2.254, 198.51.100.254]}]";
    let site = SITE.replace("[192.0.2.11/24]}", routed);
    let site = site.replace("192.0.2.8", "203.0.113.8").replace("192.0.2.9", "203.0.113.9");
    for (avoided, link) in [(None, UP), (Some("eth6"), SECOND_UP), (Some("eth5"), UP)] {
        let mut view = generate::view();
        let port = avoided.map(|interface| Name::of_underlay(&name(interface), None));
        view.avoided_links.extend(port.map(|port| (name("k9"), [port].into())));
        let seen = Host::new(&site, view).receive(VM, &frame(BROADCAST, ANN, None));
        for one in [UP, SECOND_UP] {
            assert_eq!(destinations(&seen, one).contains(&GROUP.to_owned()), one == link);
        }
    }
}
