//! Generates end host frames with IP traffic: ARP and ND, TCP, and the fields that encapsulation hashes or copies.

use std::net::IpAddr;

use bridge_model::types::{MacAddr, Tpid, VlanTag};
use oracle::generate::{self, Random, end_host};
use wire::checksum::Sum;
use wire::ethernet;
use wire::ip;
use wire::neighbor::{Arp, Discovery, multicast_mac, solicited_node};

/// End host addresses: four IPv4 and four IPv6.
pub(super) const ADDRESSES: [&str; 8] =
    ["10.9.0.1", "10.9.0.2", "10.9.0.3", "0.0.0.0", "fd09::1", "fd09::2", "fd09::3", "::"];

fn mac(random: &mut Random) -> MacAddr {
    end_host(random.below(8) as u64).get()
}

fn tags(random: &mut Random, count: usize) -> Vec<VlanTag> {
    let tag = |_| VlanTag {
        tpid: random.pick(&[Tpid::CTag, Tpid::CTag, Tpid::CTag, Tpid::STag]),
        tci: random.pick(&[0, 1, 10, 20, 30, 100, 4094, 4095]) | (random.below(16) as u16) << 12,
    };
    (0..count).map(tag).collect()
}

/// Returns a random frame as received on a port.
pub(super) fn frame(random: &mut Random) -> Vec<u8> {
    if random.one_in(3) {
        return generate::frame(random);
    }
    let count = random.pick(&[0, 0, 1, 1, 1, 2]);
    ip_traffic(random, count)
}

/// Returns a random inner frame of a tunnel packet, usually untagged.
pub(super) fn tunnel_payload(random: &mut Random) -> Vec<u8> {
    if random.one_in(4) {
        return generate::frame(random);
    }
    let count = random.pick(&[0, 0, 0, 0, 0, 0, 1, 2]);
    let mut frame = ip_traffic(random, count);
    if random.one_in(30) {
        frame.truncate(random.below(40));
    }
    frame
}

/// Untagged ARP or neighbour discovery.
pub(super) fn arp_or_nd(random: &mut Random) -> Vec<u8> {
    if random.one_in(2) { arp(random, &[]) } else { discovery(random, &[]) }
}

fn ip_traffic(random: &mut Random, tag_count: usize) -> Vec<u8> {
    let tags = tags(random, tag_count);
    match random.below(4) {
        0 => arp(random, &tags),
        1 => discovery(random, &tags),
        _ => packet(random, &tags),
    }
}

fn address(random: &mut Random, first: usize) -> IpAddr {
    ADDRESSES[first + random.pick(&[0, 0, 1, 1, 1, 2, 3])].parse().unwrap()
}

fn arp(random: &mut Random, tags: &[VlanTag]) -> Vec<u8> {
    let source = mac(random);
    let mut v4 = || match address(random, 0) {
        IpAddr::V4(v4) => v4,
        IpAddr::V6(_) => unreachable!("the first four"),
    };
    let (sender, target) = (v4(), v4());
    let arp = Arp {
        operation: random.pick(&[Arp::REQUEST, Arp::REQUEST, Arp::REQUEST, Arp::REPLY]),
        sender_mac: if random.one_in(8) { mac(random) } else { source },
        sender,
        target_mac: MacAddr::ZERO,
        target,
    };
    let to = if random.one_in(4) { mac(random) } else { MacAddr::BROADCAST };
    let mut frame = ethernet::build(to, source, tags, 0x0806, &arp.build());
    if random.one_in(2) {
        frame.resize(frame.len().max(60 + random.below(8)), 0);
    }
    frame
}

fn discovery(random: &mut Random, tags: &[VlanTag]) -> Vec<u8> {
    let source = mac(random);
    let mut v6 = || match address(random, 4) {
        IpAddr::V6(v6) => v6,
        IpAddr::V4(_) => unreachable!("the last four"),
    };
    let (from, to, target) = (v6(), v6(), v6());
    let message = Discovery {
        is_advertisement: random.one_in(4),
        source: from,
        destination: if random.one_in(8) { to } else { solicited_node(target) },
        target,
        flags: random.pick(&[0, 0x40, 0x60, 0xe0]),
        link_address: (!random.one_in(8)).then_some(source),
    };
    let group = multicast_mac(solicited_node(if random.one_in(8) { to } else { target }));
    let to = if random.one_in(4) { mac(random) } else { group };
    let mut packet = message.build();
    if random.one_in(10) {
        packet[42] ^= 1;
    }
    let mut frame = ethernet::build(to, source, tags, 0x86dd, &packet);
    if random.one_in(4) {
        frame.resize(frame.len() + random.below(30), 0);
    }
    frame
}

/// Sets the ECN field of an IP packet that has none yet.
pub(super) fn set_ecn(packet: &mut [u8], ecn: u8) {
    if packet[0] >> 4 == 6 {
        packet[1] |= ecn << 4;
        return;
    }
    packet[1] |= ecn;
    packet[10..12].fill(0);
    let sum = wire::checksum::internet(&packet[..20]);
    packet[10..12].copy_from_slice(&sum.to_be_bytes());
}

/// Builds a packet between two end hosts: TCP with options, UDP or another protocol, whole or as a fragment.
pub(super) fn packet(random: &mut Random, tags: &[VlanTag]) -> Vec<u8> {
    let first = random.pick(&[0, 4]);
    let pair: [IpAddr; 2] = [0, 1].map(|at| ADDRESSES[first + at].parse().unwrap());
    let protocol = random.pick(&[6, 6, 6, 17, 47, 1]);
    let mut payload = if protocol == 6 { tcp(random, pair) } else { vec![7; 8] };
    let more = match random.below(12) {
        // Lengths near the tunnel MTUs.
        0 => 1400 - 120 + random.below(80),
        1 => 1500 - 120 + random.below(80),
        2 => 9000 - 120 + random.below(80),
        _ => random.below(60),
    };
    payload.extend((0..more).map(|at| at as u8));
    let header = ip::Header::new(pair[0], pair[1], protocol, 64);
    let header = ip::Header { dscp: random.below(64) as u8, ..header };
    let mut packet = header.packet(&payload).unwrap();
    set_ecn(&mut packet, random.below(4) as u8);
    if first == 0 && random.one_in(6) {
        // Make it a fragment or clear DF. The inner checksum is not checked, so it is left stale.
        let word: u16 = random.pick(&[0x2000, 0x00b9, 0x0000]);
        packet[6..8].copy_from_slice(&word.to_be_bytes());
    }
    let to = match random.below(6) {
        0 => MacAddr::BROADCAST,
        1 => MacAddr::new([1, 0, 0x5e, 0, 0, 5]),
        _ => mac(random),
    };
    let from = mac(random);
    ethernet::build(to, from, tags, header.ether_type(), &packet)
}

/// Builds a TCP segment, usually a SYN, with an MSS option at an even or odd offset.
fn tcp(random: &mut Random, pair: [IpAddr; 2]) -> Vec<u8> {
    let [high, low] = (1000 + random.below(9000) as u16).to_be_bytes();
    let mut options = vec![1; random.below(4)];
    options.extend([2, 4, high, low]);
    options.resize(12, 0);
    let flags = random.pick(&[2, 2, 0x12, 0x10]);
    let port = random.below(1 << 16) as u16;
    let mut tcp = port.to_be_bytes().to_vec();
    tcp.extend([0, 80, 0, 0, 0, 1, 0, 0, 0, 0, 8 << 4, flags, 0xff, 0xff, 0, 0, 0, 0]);
    tcp.extend(options);
    let len = u32::try_from(tcp.len()).unwrap();
    let sum = Sum::default().pseudo(pair[0], pair[1], 6, len).bytes(&tcp).checksum();
    tcp[16..18].copy_from_slice(&sum.to_be_bytes());
    tcp
}
