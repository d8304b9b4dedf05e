//! Untagged native VLANs and tags as payload: every tag stack between every pair of ports, at the boundary lengths,
//! checked against the oracle.

use std::time::Duration;

use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr};
use fwd::mac::Isa;
use oracle::Oracle;
use oracle::generate;

use crate::bench::{Bench, Observed};
use crate::differential::expected;

const NOW: Duration = Duration::from_secs(1);
const SITE: &str = "
hosts: [{name: gw}]
bridges: [{name: web, dot1qTunnel: true}]
gatewayBridges: [{name: g, mode: stp-transparent, transit: true}]
trunks:
- {name: t0, gatewayBridge: g, host: gw, interface: eth0, native: 10, nativeEgress: untagged}
- {name: t1, gatewayBridge: g, host: gw, interface: eth1}
vlanLinks:
- {gatewayBridge: g, vid: 10, bridge: web}
- {gatewayBridge: g, vid: 20, innerVid: 7, bridge: web, join: true}
accessPorts: [{name: a2, bridge: web, host: gw, interface: eth2}]
";
const BROADCAST: u64 = 0xffff_ffff_ffff;
const STACKS: [&[u32]; 8] = [
    &[],
    &[0x8100_a000],
    &[0x8100_600a],
    &[0x88a8_004d],
    &[0x8100_0000, 0x8100_004d],
    &[0x8100_000a, 0x88a8_004d],
    &[0x8100_0014, 0x8100_0007],
    &[0x8100_0014, 0x8100_0007, 0x8100_004d],
];

const fn end_host(port: u16) -> u64 {
    0x0200_0000_0001 + port as u64
}

fn frame(to: u64, from: u64, tags: &[u32], len: usize) -> Vec<u8> {
    let mut frame = [to, from].map(|mac| MacAddr::from_u64(mac).octets()).concat();
    frame.extend(tags.iter().flat_map(|tag| tag.to_be_bytes()));
    frame.extend([0x88, 0xb5]);
    frame.resize(len, 0x5a);
    frame
}

#[test]
fn f11_and_3_7_tagging_padding_and_mtu_match_the_oracle_in_all_port_modes() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut oracle = Oracle::new(topology.clone(), generate::view());
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    let mut check = |port: u16, frames: &[Vec<u8>]| {
        let mut wanted = Observed::default();
        for frame in frames {
            let one = expected(&oracle.frame(NOW, InterfaceId(port), frame));
            wanted.sent.extend(one.sent);
            wanted.dropped.extend(one.dropped);
        }
        let burst: Vec<&[u8]> = frames.iter().map(Vec::as_slice).collect();
        let mut seen = bench.burst(NOW, InterfaceId(port), &burst);
        seen.sent.sort();
        wanted.sent.sort();
        wanted.dropped.sort_unstable();
        assert_eq!(seen, wanted, "from port {port}");
    };
    for port in 0..3 {
        check(port, &[frame(BROADCAST, end_host(port), &[0x8100_000a], 64)]);
    }
    let pairs = (0..3).flat_map(|port| [BROADCAST, end_host(0), end_host(2)].map(|to| (port, to)));
    for (port, to) in pairs {
        let from = end_host(port + 8);
        for tags in STACKS {
            let lengths = [60, 64, 1514, 1515, 1518, 1519, 1522, 1523];
            check(port, &lengths.map(|len| frame(to, from, tags, len)));
            check(port, &vec![frame(to, from, tags, 60); 4]);
        }
        check(port, &STACKS.map(|tags| frame(to, from, tags, 64)));
    }
}
