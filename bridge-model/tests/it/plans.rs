//! Compares plans with the oracle: a change that takes a path between a VLAN and an external VTEP away must say so.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::{HostView, InterfaceView, Link};
use bridge_model::preflight::impact::{Outcome as Effect, effects, links_at_risk};
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::{InterfaceId, MacAddr, VlanId};
use oracle::{Oracle, Outcome};
use proptest::prelude::*;
use proptest::test_runner::{RngSeed, TestRunner};
use wire::ethernet::Header;
use wire::ip::{Datagram, PROTOCOL_UDP, Packet};
use wire::tunnel;

use crate::support::name;

/// A site with a choice in each `<…|…>`.
const SITE: &str = "
hosts:
- name: h
  vtep: <192.0.2.1|192.0.2.1|192.0.2.2>
  underlay: [{interface: up0, addresses: [192.0.2.1/24, 192.0.2.2/24]}]
  routes: [<{to: 10.0.0.0/8, via: 192.0.2.254}|{to: 10.0.0.0/24, via: 192.0.2.254}|>]
- {name: k, vtep: 192.0.2.3}
tunnelZones:
- {name: dc, <kind: vxlan|kind: vxlan, udpPort: 8472|kind: gre>, hosts: [<h|h, k|h|k>]}
- {name: far, kind: vxlan, hosts: [<h|k>]}
gatewayBridges: [{name: gw}]
trunks: [{name: t, gatewayBridge: gw, host: h, interface: eth0<||, allowed: 10>}]
bridges:
- {name: a, vni: <100|101|200><||, floodGroup: 239.1.1.1|, floodGroup: 239.1.1.2>}
- {name: b, vni: <110|210><|||, admin: down>}
- {name: c, vni: 120}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: <a|a|c>}
- {gatewayBridge: gw, vid: <20|20|21>, bridge: b}
tunnels:
- {name: <hv-1|hv-9>, zone: <dc|dc|far>, remote: <192.0.2.11|10.0.0.11|10.1.0.11>, bridges: [<a|b|a, b|c|>]}
<|#>- {name: hv-2, zone: dc, remote: <192.0.2.12|10.1.0.12>, vnis: <all|100-199|200|none><|, ingressReplication: true>}";

const VIDS: [u16; 2] = [10, 20];

/// Returns the site for these choices, if it is valid.
fn draw(choices: &[usize]) -> Option<Topology> {
    let mut parts = SITE.split('<');
    let mut text = parts.next().unwrap().to_owned();
    for (part, choice) in parts.zip(choices) {
        let (options, rest) = part.split_once('>').unwrap();
        let options: Vec<_> = options.split('|').collect();
        text.extend([options[choice % options.len()], rest]);
    }
    site::parse("site", &text).ok()
}

/// The outer addresses, the UDP port and the VNI of each tunnel packet that a broadcast in the VLAN causes.
fn paths(site: &Topology, vid: u16) -> BTreeSet<(IpAddr, IpAddr, Option<u16>, u32)> {
    let mac = MacAddr::new([2, 0, 0, 0, 0, 1]);
    let interface = |it| InterfaceView { name: name(it), mtu: 1600, mac, link: Link::Up };
    let view = HostView::new(name("h"), ["eth0", "up0"].map(interface).into());
    let mut oracle = Oracle::new(site.clone(), view);
    for next_hop in ["192.0.2.11", "192.0.2.12", "192.0.2.254"] {
        oracle.set_neighbor(next_hop.parse().unwrap(), Some(MacAddr::new([2, 0, 0, 0, 0, 2])));
    }
    let mut frame =
        [&[0xff; 6][..], &[2, 0, 0, 0, 0, 9, 0x81, 0], &vid.to_be_bytes(), &[0x88, 0xb6]].concat();
    frame.resize(80, 0);
    let Outcome::Sent { copies, .. } = oracle.frame(Duration::ZERO, InterfaceId(0), &frame) else {
        return BTreeSet::new();
    };
    let path = |bytes: &[u8]| {
        let header = Header::parse(bytes).unwrap();
        let payload = &bytes[header.payload_offset()..];
        let packet = Packet::parse(header.type_or_length, payload).unwrap().unwrap();
        let datagram = Datagram::parse(packet.payload).filter(|_| packet.protocol == PROTOCOL_UDP);
        let port = datagram.as_ref().map(|it| it.destination);
        let inner =
            datagram.map_or_else(|| tunnel::gre(packet.payload), |it| tunnel::vxlan(it.payload));
        (packet.source, packet.destination, port, inner.unwrap().vni().unwrap().get())
    };
    copies.iter().map(|copy| path(&copy.bytes)).collect()
}

#[test]
fn plan_names_every_vlan_for_which_the_oracle_loses_a_path() {
    let count = SITE.matches('<').count();
    let change = (prop::collection::vec(0..12_usize, count), 0..count, 0..12_usize);
    let config = ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::with_cases(1000)
    };
    let losses = std::cell::Cell::new(0);
    let check = |(mut choices, at, choice): (Vec<usize>, usize, usize)| {
        let before = draw(&choices);
        choices[at] = choice;
        let Some((before, after)) = before.zip(draw(&choices)) else { return Ok(()) };
        let said = effects((&before, &after), &links_at_risk(&before, &after), &BTreeMap::new());
        for vid in
            VIDS.into_iter().filter(|vid| !paths(&before, *vid).is_subset(&paths(&after, *vid)))
        {
            losses.set(losses.get() + 1);
            let is_outage = |it: &Effect| !matches!(it, Effect::Moves { .. } | Effect::LosesBackup);
            let vid = VlanId::new(vid).unwrap();
            let is_named = said.iter().any(|it| is_outage(&it.outcome) && it.vids.contains(vid));
            prop_assert!(
                is_named,
                "VLAN {vid}:\n{}\n{}",
                site::to_yaml(&before),
                site::to_yaml(&after)
            );
        }
        Ok(())
    };
    TestRunner::new(config).run(&change, check).unwrap();
    assert!(losses.get() > 50, "only {} changes lost a path", losses.get());
}
