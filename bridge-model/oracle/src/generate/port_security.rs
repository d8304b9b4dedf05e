//! Generates source guards and isolated ports, and packets on both sides of each rule of the guard.

use std::net::{Ipv4Addr, Ipv6Addr};

use bridge_model::topology::{SourceGuard, Topology};

use super::Random;

const LISTED: [&str; 10] = [
    "10.9.0.1",
    "10.9.0.2",
    "10.9.0.2/31",
    "10.9.0.0/24",
    "169.254.0.1",
    "fd09::1",
    "fd09::2",
    "fd09::2/127",
    "fd09::/64",
    "fe80::1",
];
const SOURCES_V4: [&str; 8] = [
    "10.9.0.1",
    "10.9.0.2",
    "10.9.0.3",
    "10.9.0.255",
    "10.9.1.0",
    "0.0.0.0",
    "169.254.0.1",
    "169.254.255.255",
];
const SOURCES_V6: [&str; 8] =
    ["fd09::1", "fd09::2", "fd09::3", "fd09:0:0:1::", "::", "fe80::1", "febf::2", "fec0::"];

/// Returns a random source guard.
pub fn source_guard(random: &mut Random) -> SourceGuard {
    let any = random.one_in(8).then_some("any");
    let items = LISTED.into_iter().filter(|_| random.one_in(3)).chain(any);
    SourceGuard {
        addresses: items.flat_map(|item| SourceGuard::parse_item(item).unwrap()).collect(),
        dhcp_server: random.one_in(3),
        router_advertisements: random.one_in(3),
    }
}

/// Guards and isolates some ports, for one `seed` in three.
pub fn with_port_security(mut topology: Topology, seed: u64) -> Topology {
    if seed % 3 != 2 {
        return topology;
    }
    let random = &mut Random::new(seed ^ 0x6a2d);
    topology.access_ports.update_all(|port| {
        port.isolated = !random.one_in(3);
        port.source_guard = random.one_in(3).then(|| source_guard(random));
    });
    topology
        .vlan_links
        .update_all(|link| link.source_guard = random.one_in(3).then(|| source_guard(random)));
    topology
}

/// Returns a frame from its type field on: ARP or IP, at times behind further headers, cut short or damaged.
pub fn guarded_payload(random: &mut Random) -> Vec<u8> {
    let wrappers: [&[u8]; 5] = [
        &[0x81, 0, 0, 0],
        &[0x88, 0xa8, 0, 7],
        &[0x91, 0, 0, 7],
        &[0, 99, 0xaa, 0xaa, 3, 0, 0, 0],
        &[0x88, 0x70, 0xaa, 0xaa, 3, 0, 0, 0xf8],
    ];
    let mut bytes: Vec<u8> =
        (0..depth(random)).flat_map(|_| random.pick(&wrappers)).copied().collect();
    bytes.extend(match random.below(6) {
        0 => [&[8, 6, 0, 1, 8, 0, 6, 4, 0, 2][..], &[2; 6], &source_v4(random), &[0; 10]].concat(),
        1 | 2 => ipv4(random),
        _ => ipv6(random),
    });
    let at = random.below(bytes.len());
    match random.below(10) {
        0 => bytes.truncate(at),
        1 => bytes[at] ^= 1 << random.below(8),
        _ => {}
    }
    bytes
}

fn depth(random: &mut Random) -> usize {
    if random.one_in(3) { random.pick(&[1, 1, 1, 2, 3, 8, 9]) } else { 0 }
}

fn source_v4(random: &mut Random) -> [u8; 4] {
    random.pick(&SOURCES_V4).parse::<Ipv4Addr>().unwrap().octets()
}

fn source_v6(random: &mut Random) -> [u8; 16] {
    random.pick(&SOURCES_V6).parse::<Ipv6Addr>().unwrap().octets()
}

fn udp(random: &mut Random, ports: [u16; 4]) -> Vec<u8> {
    let [from, to] = [(); 2].map(|()| random.pick(&ports).to_be_bytes());
    [&from[..], &to, &[0, 12, 0, 0, random.pick(&[1, 2, 13]), 0, 0, 0]].concat()
}

fn ipv4(random: &mut Random) -> Vec<u8> {
    let options = random.pick(&[0, 0, 0, 1, 10]);
    let mut bytes = vec![8, 0, 0x45 + options, 0, 0, 32 + 4 * options, 0, 0];
    bytes.extend(random.pick(&[[0, 0], [0x40, 0], [0x40, 0], [0x20, 0], [0, 1]]));
    bytes.extend([64, random.pick(&[17, 17, 17, 6, 2]), 0, 0]);
    bytes.extend(source_v4(random));
    bytes.extend(vec![1; 4 + 4 * usize::from(options)]);
    bytes.extend(udp(random, [67, 68, 69, 4000]));
    bytes
}

fn ipv6(random: &mut Random) -> Vec<u8> {
    let mut next = random.pick(&[58, 58, 58, 58, 17, 17, 17, 6, 147, 148]);
    let mut payload = if next == 58 {
        let kind = random.pick(&[128, 130, 131, 132, 133, 134, 135, 136, 136, 137, 143]);
        [&[kind, 0, 0, 0, 0, 0, 0, 0][..], &source_v6(random)].concat()
    } else {
        udp(random, [546, 547, 545, 4000])
    };
    for _ in 0..depth(random) {
        let kind = random.pick(&[0, 43, 44, 44, 44, 51, 60, 135, 139, 140, 253, 254]);
        let mut header = vec![next, 1, 0, random.pick(&[0, 1, 1, 8])];
        let len = match kind {
            44 => 8,
            51 => 12,
            _ => 16,
        };
        header.resize(len, 0);
        (payload, next) = ([header, payload].concat(), kind);
    }
    let len = if random.one_in(5) { random.below(payload.len()) } else { payload.len() };
    [
        &[0x86, 0xdd, 0x60, 0, 0, 0, 0, len as u8, next, 255][..],
        &source_v6(random),
        &[0xff; 16],
        &payload,
    ]
    .concat()
}
