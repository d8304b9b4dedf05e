//! Generates underlay frames: valid tunnel packets, every distinguishable kind of malformed one, protocol packets, and
//! packets for other destinations.

use std::net::IpAddr;

use bridge_model::compile::{Encapsulation, UnderlayLinkTable, UnderlayTable};
use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanId, VlanTag, Vni};
use oracle::generate::overlay::{FIRST_VNI, GROUPS, OWN, REMOTES, ROUTERS};
use oracle::generate::{self, Random};
use wire::checksum::internet;
use wire::ethernet;
use wire::host_message::{self, Carrier};
use wire::ip::{self, Datagram};
use wire::membership::group_mac;
use wire::neighbor::Arp;

use super::inner;

/// The payload of the outer IP packet.
enum Payload {
    Vxlan { port: u16 },
    Gre { flags: u16 },
    Udp { port: u16 },
    Other { protocol: u8, first: u8 },
    Query,
    Message(Carrier),
}

/// The link, addresses and VNI of a generated packet.
struct Addressing {
    interface: InterfaceId,
    own: MacAddr,
    vlan: Option<u16>,
    source: IpAddr,
    destination: IpAddr,
    vni: u32,
}

fn parse(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// Returns a random underlay frame for this host and its ingress interface. Without an underlay link, returns any frame
/// on any interface.
pub(super) fn frame(random: &mut Random, underlay: &UnderlayTable) -> (InterfaceId, Vec<u8>) {
    if underlay.links.is_empty() || random.one_in(40) {
        return (InterfaceId(random.below(8) as u16), inner::frame(random));
    }
    let link = random.pick(&underlay.links);
    if let Some(kernel) = link.kernel
        && random.one_in(6)
    {
        return (kernel, from_kernel(random, &link));
    }
    let (mut addr, load) = addressing(random, underlay, &link);
    if random.one_in(60) {
        addr.interface = InterfaceId(random.below(8) as u16);
    }
    let frame = match random.below(12) {
        0 => arp(random, &addr),
        _ => ip_frame(random, &addr, &load),
    };
    (addr.interface, frame)
}

/// Picks addresses and a payload, usually those of a known peer with its configured encapsulation.
fn addressing(
    random: &mut Random,
    underlay: &UnderlayTable,
    link: &UnderlayLinkTable,
) -> (Addressing, Payload) {
    let mut load = match random.below(16) {
        0 => Payload::Udp { port: random.pick(&[3784, 4784, 53, 4789, 8472]) },
        1 => Payload::Other {
            protocol: random.pick(&[1, 58, 6, 44, 0]),
            first: random.pick(&[8, 128, 135, 136]),
        },
        6 if random.one_in(2) => Payload::Query,
        7 if random.one_in(3) => Payload::Message(random.pick(&[
            Carrier::Gre,
            Carrier::Vxlan(4789),
            Carrier::Vxlan(8472),
        ])),
        2..=5 => Payload::Gre {
            flags: random
                .pick(&[0x2000, 0x2000, 0x2000, 0xa000, 0x3000, 0xb000, 0, 0x2001, 0x6000]),
        },
        _ => Payload::Vxlan { port: random.pick(&[4789, 4789, 4789, 8472]) },
    };
    let source = parse(random.pick(&REMOTES));
    let own: Vec<&str> =
        OWN.iter().copied().filter(|own| parse(own).is_ipv4() == source.is_ipv4()).collect();
    let (mut source, mut destination) = (source, parse(random.pick(&own)));
    let mut vni = match random.below(8) {
        0 => random.pick(&[0, 9999, 0x0100_0000 + FIRST_VNI, 0xff_ffff]),
        _ => FIRST_VNI + random.pick(&[0, 0, 1, 1, 2, 3]),
    };
    // Usually pick a bridge that the peer belongs to.
    let bridges: Vec<(u32, usize)> = underlay
        .vnis
        .iter()
        .flat_map(|(vni, bridge)| {
            bridge.bridge_ports.entries().iter().map(|(peer, _)| (vni.get(), peer.index()))
        })
        .collect();
    if !underlay.peers.is_empty() && !random.one_in(8) {
        let mut peer = random.pick(&underlay.peers.iter().cloned().collect::<Vec<_>>());
        if !bridges.is_empty() && !random.one_in(4) {
            let (number, index) = random.pick(&bridges);
            (vni, peer) = (number, underlay.peers[index].clone());
        }
        (source, destination) = (peer.remote, peer.local);
        load = match (load, peer.encapsulation) {
            (Payload::Gre { .. }, Encapsulation::Vxlan { port, .. })
            | (Payload::Vxlan { .. }, Encapsulation::Vxlan { port, .. }) => Payload::Vxlan { port },
            (Payload::Vxlan { .. }, Encapsulation::Gre) => Payload::Gre { flags: 0x2000 },
            (load, _) => load,
        };
    }
    match random.below(40) {
        0 => source = parse(random.pick(&ROUTERS)),
        1 if destination.is_ipv4() => destination = parse("192.0.2.200"),
        1 => destination = parse("2001:db8::200"),
        _ => {}
    }
    if source.is_ipv4() != destination.is_ipv4() {
        source = parse(if destination.is_ipv4() { REMOTES[0] } else { REMOTES[7] });
    }
    let own = link.mac;
    let vlan = link.vlan.map(VlanId::get);
    let mut addr = Addressing { interface: link.interface, own, vlan, source, destination, vni };
    if random.one_in(6) {
        to_group(random, underlay, &mut addr);
    }
    (addr, load)
}

/// Readdresses the packet to a flood group, usually the bridge's own.
fn to_group(random: &mut Random, underlay: &UnderlayTable, addr: &mut Addressing) {
    let own = Vni::new(addr.vni).ok().and_then(|vni| underlay.groups.by_vni.get(&vni));
    let own = own.map(|group| group.remote).filter(|_| !random.one_in(4));
    let mut groups = own.into_iter().chain(GROUPS.map(parse));
    addr.destination = groups.find(|group| group.is_ipv4() == addr.source.is_ipv4()).unwrap();
    addr.own = group_mac(addr.destination);
}

fn ethernet(random: &mut Random, addr: &Addressing, ether_type: u16, packet: &[u8]) -> Vec<u8> {
    let to = match random.below(30) {
        0 => MacAddr::BROADCAST,
        1 => MacAddr::new([0x33, 0x33, 0, 0, 0, 1]),
        2 => MacAddr::new([8, 0, 0, 0, 0, 0x77]),
        3 => MacAddr::new([1, 0x80, 0xc2, 0, 0, random.pick(&[0, 2, 14])]),
        _ => addr.own,
    };
    let from = if random.one_in(60) { MacAddr::ZERO } else { MacAddr::new([8, 0, 0, 0, 0, 1]) };
    let vlan = match random.below(40) {
        0 => Some(random.pick(&[0, 1, 10, 40, 41, 4095])),
        1 => None,
        // A priority tag counts as untagged.
        2 => addr.vlan.or(Some(0)),
        _ => addr.vlan,
    };
    let tpid = if random.one_in(40) { Tpid::STag } else { Tpid::CTag };
    let mut tags: Vec<VlanTag> = Vec::new();
    tags.extend(vlan.map(|vid| VlanTag { tpid, tci: vid | (random.below(16) as u16) << 12 }));
    if random.one_in(60) {
        tags.push(VlanTag { tpid: Tpid::CTag, tci: 10 });
    }
    ethernet::build(to, from, &tags, ether_type, packet)
}

fn arp(random: &mut Random, addr: &Addressing) -> Vec<u8> {
    let from = MacAddr::new([8, 0, 0, 0, 0, 1]);
    let arp = Arp {
        operation: random.pick(&[1, 2]),
        sender_mac: from,
        sender: [192, 0, 2, 2].into(),
        target_mac: MacAddr::ZERO,
        target: [192, 0, 2, 1].into(),
    };
    ethernet(random, addr, 0x0806, &arp.build())
}

fn from_kernel(random: &mut Random, link: &UnderlayLinkTable) -> Vec<u8> {
    if random.one_in(4) {
        return generate::frame(random);
    }
    let to = random.pick(&[MacAddr::BROADCAST, MacAddr::new([8, 0, 0, 0, 0, 1]), link.mac]);
    let tag = random
        .one_in(8)
        .then(|| VlanTag { tpid: Tpid::CTag, tci: random.pick(&[0, 0xe000, 5, 4095]) });
    let tags: Vec<VlanTag> = tag.into_iter().collect();
    let len = random.pick(&[20, 46, 100, 1386, 1400, 1402, 1500, 1504, 9000]);
    ethernet::build(to, link.mac, &tags, 0x0800, &vec![0x45; len])
}

fn ip_frame(random: &mut Random, addr: &Addressing, load: &Payload) -> Vec<u8> {
    let inner = inner::tunnel_payload(random);
    let (protocol, mut payload) = match load {
        Payload::Vxlan { port } => (17, vxlan(random, addr, *port, &inner)),
        Payload::Gre { flags } => (47, gre(random, addr, *flags, &inner)),
        Payload::Query if addr.source.is_ipv4() => (2, vec![0x11, 100, 0xee, 0x9b, 0, 0, 0, 0]),
        Payload::Query => (0, [&[58, 0, 5, 2, 0, 0, 1, 0, 130][..], &[0; 23]].concat()),
        Payload::Message(carrier) => {
            let packet = host_message::build((addr.source, addr.destination), *carrier, &[7; 40]);
            let header_len = if addr.source.is_ipv4() { 20 } else { 40 };
            (if *carrier == Carrier::Gre { 47 } else { 17 }, packet.unwrap().split_off(header_len))
        }
        Payload::Udp { port } => (17, datagram(random, addr, *port, &inner)),
        Payload::Other { protocol, first } => {
            (*protocol, [&[*first, 0, 0, 0][..], &inner].concat())
        }
    };
    if random.one_in(25) {
        payload.truncate(random.below(36));
    }
    let header = ip::Header::new(addr.source, addr.destination, protocol, 64);
    let header = ip::Header { dscp: random.below(64) as u8, ..header };
    let mut packet = header.packet(&payload).unwrap();
    inner::set_ecn(&mut packet, random.pick(&[0, 0, 0, 1, 2, 3, 3]));
    if header.ether_type() == 0x0800 {
        broken_v4(random, &mut packet);
    } else {
        match random.below(40) {
            0 => packet[0] ^= 0x10,
            1 => packet[6] = 44,
            2 => packet[5] = packet[5].wrapping_add(1),
            _ => {}
        }
    }
    // Add Ethernet padding, which is not part of the packet.
    if random.one_in(8) {
        packet.extend(vec![0xaa; random.below(40)]);
    }
    let ether_type = if random.one_in(50) {
        random.pick(&[0x88b5, 0x0800, 0x86dd])
    } else {
        header.ether_type()
    };
    ethernet(random, addr, ether_type, &packet)
}

fn broken_v4(random: &mut Random, packet: &mut Vec<u8>) {
    let with_sum = |packet: &mut Vec<u8>| {
        let len = usize::from(packet[0] & 15) * 4;
        packet[10..12].fill(0);
        let sum = internet(&packet[..len]).to_be_bytes();
        packet[10..12].copy_from_slice(&sum);
    };
    match random.below(40) {
        0 => packet[10] ^= 1,
        1 => packet[0] = random.pick(&[0x44, 0x4f, 0x65, 0x46]),
        2 => {
            packet[6..8].copy_from_slice(&random.pick(&[[0x20, 0], [0, 5], [0x60, 1]]));
            with_sum(packet);
        }
        3 => {
            // Insert IPv4 options.
            packet[0] = 0x46;
            packet.splice(20..20, [1, 1, 1, 0]);
            let total = u16::from_be_bytes([packet[2], packet[3]]) + 4;
            packet[2..4].copy_from_slice(&total.to_be_bytes());
            with_sum(packet);
        }
        4 => {
            // Make the total length field too small.
            let total = u16::from_be_bytes([packet[2], packet[3]]);
            let total = total.saturating_sub(random.below(60) as u16);
            packet[2..4].copy_from_slice(&total.to_be_bytes());
            with_sum(packet);
        }
        5 => {
            packet[6..8].copy_from_slice(&[0, 0]);
            with_sum(packet);
        }
        _ => {}
    }
}

fn vxlan(random: &mut Random, addr: &Addressing, port: u16, inner: &[u8]) -> Vec<u8> {
    let [_, a, b, c] = addr.vni.to_be_bytes();
    let first = random.pick(&[8, 8, 8, 8, 8, 8, 8, 0xff, 0xf7, 0]);
    // From a host, the reserved byte is the mark: random, a segment, redirected or isolated.
    let any = random.word() as u8;
    let reserved = if random.one_in(3) {
        random.pick(&[any, any, 1, 0x7f, 0x7d, 0x7e | any & 0x80, 1, 0x7f])
    } else {
        0
    };
    let mut payload = vec![first, reserved, 0, reserved, a, b, c, reserved];
    payload.extend(inner);
    datagram(random, addr, port, &payload)
}

fn datagram(random: &mut Random, addr: &Addressing, port: u16, payload: &[u8]) -> Vec<u8> {
    let with_checksum = random.one_in(2);
    let pair = (addr.source, addr.destination);
    let mut datagram = Datagram::build(pair, (50_000, port), payload, with_checksum).unwrap();
    match random.below(40) {
        0 => datagram[5] ^= 0x40,
        1 => datagram[4..6].copy_from_slice(&[0, 7]),
        // Use a wrong, non-zero checksum, since zero means none.
        2 | 3 => datagram[6..8].copy_from_slice(&[0x80, 1]),
        4 => {
            // Make the UDP length shorter than the IP payload.
            let len = u16::from_be_bytes([datagram[4], datagram[5]]).saturating_sub(3);
            datagram[4..6].copy_from_slice(&len.to_be_bytes());
            datagram[6..8].fill(0);
        }
        _ => {}
    }
    datagram
}

fn gre(random: &mut Random, addr: &Addressing, flags: u16, inner: &[u8]) -> Vec<u8> {
    let mut bytes = flags.to_be_bytes().to_vec();
    bytes.extend(if random.one_in(25) { [0x08, 0x00] } else { [0x65, 0x58] });
    if flags & 0x8000 != 0 {
        bytes.extend([0; 4]);
    }
    bytes.extend(addr.vni.to_be_bytes());
    if flags & 0x1000 != 0 {
        bytes.extend([0, 0, 0, 9]);
    }
    bytes.extend(inner);
    if flags & 0x8000 != 0 {
        let sum = internet(&bytes) ^ u16::from(random.one_in(4));
        bytes[4..6].copy_from_slice(&sum.to_be_bytes());
    }
    bytes
}
