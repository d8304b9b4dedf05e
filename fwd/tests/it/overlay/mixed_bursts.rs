//! Bursts into tunnels in which every frame may differ in peer, path, header format, checksum, length and inner
//! protocol.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::time::Duration;

use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag};
use fwd::BURST;
use fwd::mac::Isa;
use oracle::Outcome;
use oracle::generate::{self, Random};

use super::{Pair, inner};
use crate::differential::check_burst;

/// Two uplinks, of which only `eth1` is tagged and offloads checksums.
const SITE: &str = r#"
hosts:
- name: gw
  vtep: [192.0.2.1, "2001:db8::1"]
  underlay:
  - {FIRST_LINK, addresses: [192.0.2.1/24, "2001:db8::1/64"]}
  - {interface: eth1, vlan: 40, addresses: [10.1.0.1/24, "2001:db8:1::1/64"]}
  routes:
  - {to: 0.0.0.0/0, via: [192.0.2.250, 10.1.0.250]}
  - {to: "::/0", via: ["2001:db8::fe", "2001:db8:1::fe"]}
bridges: [{name: b10, vni: 10}, {name: b11, vni: 16777000, mssClamp: true}]
gatewayBridges: [{name: g}]
trunks: [{name: t, gatewayBridge: g, host: gw, interface: eth2}]
vlanLinks: [{gatewayBridge: g, vid: 10, bridge: b10}, {gatewayBridge: g, vid: 11, bridge: b11}]
accessPorts: [{name: a, bridge: b10, host: gw, interface: eth4}]
tunnelZones:
- {name: z0, hosts: [gw], bfd: off, kind: vxlan}
- {name: z1, hosts: [gw], bfd: off, kind: vxlan, udpChecksum: computed, dscp: copy, ecn: true}
- {name: z2, hosts: [gw], bfd: off, kind: gre, ecn: true}
"#;
const LAG: &str =
    "lags: [{name: bond, members: [{host: gw, interface: eth0}, {host: gw, interface: eth3}]}]\n";
const MEMBERS: [InterfaceId; 2] = [InterfaceId(0), InterfaceId(3)];
const TRUNK: InterfaceId = InterfaceId(2);
const ACCESS: InterfaceId = InterfaceId(4);
const ROUTERS: [&str; 4] = ["192.0.2.250", "10.1.0.250", "2001:db8::fe", "2001:db8:1::fe"];
/// Two peers for each zone and IP version.
const PEERS: usize = 12;

/// Returns the MAC of the end host behind a peer.
fn behind(peer: usize) -> MacAddr {
    MacAddr::from_u64(0x0600_0000_7700 | peer as u64)
}

fn gateway(has_lag: bool, isa: Isa) -> Pair {
    let (mut tunnels, mut macs) = (String::new(), String::new());
    for peer in 0..PEERS {
        let network = if peer < PEERS / 2 { "198.51.100." } else { "2001:db8:ff::" };
        let (zone, number, mac) = (peer % 3, peer + 1, behind(peer));
        let place = format!("zone: z{zone}, remote: \"{network}{number}\"");
        writeln!(tunnels, "- {{name: p{peer}, {place}, bridges: [b10, b11]}}").unwrap();
        for bridge in ["b10", "b11"] {
            writeln!(macs, "- {{bridge: {bridge}, mac: \"{mac}\", port: p{peer}}}").unwrap();
        }
    }
    let (link, lags) = if has_lag { ("lag: bond", LAG) } else { ("interface: eth0", "") };
    let site = SITE.replace("FIRST_LINK", link);
    let site = format!("{site}{lags}tunnels:\n{tunnels}staticMacs:\n{macs}");
    let topology = bridge_model::site::parse("site.yaml", &site).unwrap();
    let mut view = generate::view();
    view.lags_up.extend(topology.lags.keys().cloned());
    let pair = Pair::of(topology, view, isa);
    if has_lag {
        pair.use_members("bond", &MEMBERS);
    }
    pair
}

/// Builds a frame to a random peer, or sometimes to all.
fn frame(random: &mut Random, on: InterfaceId, with_floods: bool) -> Vec<u8> {
    let tag = VlanTag { tpid: Tpid::CTag, tci: random.pick(&[10, 11]) };
    let mut frame = inner::packet(random, (on == TRUNK).then_some(tag).as_slice());
    if random.one_in(8) {
        // Make it neither IPv4 nor IPv6.
        frame[if on == TRUNK { 16 } else { 12 }] = 0xa0;
    }
    let is_flooded = with_floods && random.one_in(16);
    let to = if is_flooded { MacAddr::BROADCAST } else { behind(random.below(PEERS)) };
    frame[..6].copy_from_slice(&to.octets());
    frame[6..12].copy_from_slice(&MacAddr::from_u64(0x0200_0000_5500 | u64::from(on.0)).octets());
    frame.truncate(if with_floods { 1600 } else { 1300 });
    frame
}

fn run(has_lag: bool, isa: Isa) {
    let (mut random, mut pair) = (Random::new(51), gateway(has_lag, isa));
    let mut used = BTreeSet::new();
    for round in 0..24 {
        // In half of the rounds one next hop is unresolved, and its flows take the other path.
        for (number, router) in (0..).zip(ROUTERS) {
            let mac = MacAddr::from_u64(0x0800_0000_0000 | number);
            pair.resolve(router, (round % 8 != number).then_some(mac));
        }
        pair.now += Duration::from_millis(100);
        let (on, with_floods) = (random.pick(&[TRUNK, TRUNK, ACCESS]), round % 3 == 0);
        let count = random.pick(&[1, 7, BURST - 1, BURST, BURST]);
        let frames: Vec<_> = (0..count).map(|_| frame(&mut random, on, with_floods)).collect();
        let outcomes: Vec<_> =
            frames.iter().map(|frame| pair.oracle.frame(pair.now, on, frame)).collect();
        let slices: Vec<_> = frames.iter().map(Vec::as_slice).collect();
        let mut seen = pair.bench.burst(pair.now, on, &slices);
        while pair.bench.protocols.pop().is_ok() {}
        used.extend(seen.sent.iter().map(|(by, _)| *by));
        let at = format!("round {round}, {}", isa.name());
        if !has_lag {
            check_burst(&seen, &frames, &outcomes, &at);
            continue;
        }
        // The oracle names a LAG by its first member.
        for (by, _) in seen.sent.iter_mut().filter(|(by, _)| *by == MEMBERS[1]) {
            *by = MEMBERS[0];
        }
        let copies = outcomes.iter().flat_map(Outcome::copies);
        let mut wanted: Vec<_> = copies.map(|copy| (copy.interface, copy.bytes.clone())).collect();
        wanted.sort();
        seen.sent.sort();
        assert_eq!(seen.sent, wanted, "{at}");
    }
    assert!(used.contains(&InterfaceId(0)) && used.contains(&InterfaceId(1)), "{used:?}");
    assert_eq!(used.contains(&MEMBERS[1]), has_lag);
    assert!(pair.bench.io.offloaded > 50, "only {} were offloaded", pair.bench.io.offloaded);
}

#[test]
fn mixed_burst_into_tunnels_matches_the_oracle() {
    Isa::available().for_each(|isa| run(false, isa));
}

#[test]
fn mixed_burst_into_tunnels_matches_the_oracle_on_a_lag() {
    Isa::available().for_each(|isa| run(true, isa));
}
