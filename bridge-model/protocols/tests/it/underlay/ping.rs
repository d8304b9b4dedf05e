//! Tests of pings for operators: each outcome, over IPv4 and IPv6.

use std::net::IpAddr;

use bridge_model::compile::{PathTable, UnderlayTable};
use bridge_model::topology::Route;
use protocols::underlay::{Action, PingOutcome, PingRefusal, PingRequest};
use wire::ip::{Header, PROTOCOL_ICMP, PROTOCOL_ICMPV6};
use wire::{checksum, ethernet, neighbor};

use super::world::{MS, S, World, ip, link, mac, pair, peer, routed, router_mac, table};

/// Returns the routed pair with all next hops resolved, and the tables of the first host with a VTEP.
fn settled(family: u8) -> (World, UnderlayTable) {
    let (mut world, [mut table, _]) = routed(family, None, 1500);
    table.vteps = vec![table.peers[0].local];
    world.configure(0, &table);
    world.run(2 * S);
    (world, table)
}

fn begin(world: &mut World, to: IpAddr, size: u16, learned: &[(u8, Vec<PathTable>)]) {
    world.clear();
    let request = PingRequest { to, size, timeout: S };
    world.hosts[0].machine.ping(world.now, request, learned).unwrap();
    world.settle(0);
}

/// Returns the outcomes of the only round, which must end by its deadline.
fn end(world: &mut World) -> Vec<PingOutcome> {
    world.run(S);
    let mut rounds = world.events(0).into_iter().filter_map(|action| match action {
        Action::Pinged { outcomes, .. } => Some(outcomes),
        _ => None,
    });
    let outcomes = rounds.next().unwrap();
    assert_eq!(rounds.next(), None);
    outcomes
}

fn ping(world: &mut World, to: IpAddr, size: u16) -> Vec<PingOutcome> {
    begin(world, to, size, &[]);
    end(world)
}

/// Builds the frame in which the router tells the first host about `quoted`.
fn icmp_error(table: &UnderlayTable, (kind, code): (u8, u8), quoted: &[u8]) -> Vec<u8> {
    let (from, to) = (table.peers[0].paths[0].next_hop, table.vteps[0]);
    let mut message = [&[kind, code, 0, 0, 0, 0, 0, 0], quoted].concat();
    let (sum, protocol, ether_type) = if to.is_ipv4() {
        (checksum::internet(&message), PROTOCOL_ICMP, 0x0800)
    } else {
        (neighbor::icmpv6_checksum(from, to, &message), PROTOCOL_ICMPV6, 0x86dd)
    };
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let packet = Header::new(from, to, protocol, 64).packet(&message).unwrap();
    ethernet::build(table.links[0].mac, router_mac(0), &[], ether_type, &packet)
}

#[test]
fn ping_passes_up_to_the_link_mtu() {
    for family in [4, 6] {
        let (mut world, table) = settled(family);
        let to = table.peers[0].remote;

        assert_eq!(ping(&mut world, to, 1500), [PingOutcome::Reply(4 * MS)]);
        assert_eq!(ping(&mut world, to, 1501), [PingOutcome::ExceedsLinkMtu(1500)]);
    }
}

#[test]
fn narrow_router_gives_its_mtu_or_silence() {
    for family in [4, 6] {
        let (mut world, table) = settled(family);
        let to = table.peers[0].remote;
        world.routers[0].mtu = 1400;

        assert_eq!(ping(&mut world, to, 1401), [PingOutcome::Silence]);
        world.routers[0].sends_too_big = true;
        // The simulated router answers from the packet's destination address.
        assert_eq!(ping(&mut world, to, 1401), [PingOutcome::TooBig { from: to, mtu: 1400 }]);
        assert_eq!(world.view(0).path_mtu.mtu, 1500, "a ping changes no path");
    }
}

#[test]
fn icmp_error_counts_only_if_it_quotes_the_ping() {
    for (family, unreachable, exceeded) in [(4, 3, 11), (6, 1, 3)] {
        let (mut world, table) = settled(family);
        let (to, from) = (table.peers[0].remote, table.peers[0].paths[0].next_hop);
        world.hosts[1].is_running = false;
        for (error, flipped, expected) in [
            ((unreachable, 1), 0, PingOutcome::Unreachable { from, code: 1 }),
            ((exceeded, 0), 0, PingOutcome::TimeExceeded { from }),
            ((unreachable, 1), 1, PingOutcome::Silence),
        ] {
            begin(&mut world, to, 100, &[]);
            let mut quoted = world.hosts[0].sent[0].2[14..].to_vec();
            quoted[if family == 4 { 24 } else { 44 }] ^= flipped;

            world.inject(0, 0, &icmp_error(&table, error, &quoted));

            assert_eq!(end(&mut world), [expected]);
        }
    }
}

#[test]
fn address_that_is_no_peer_needs_a_route_and_a_next_hop_that_answers() {
    for family in [4, 6] {
        let (mut world, table) = settled(family);
        let (to, path) = (table.peers[0].remote, table.peers[0].paths[0].clone());
        let alone = UnderlayTable { peers: Vec::new().into(), ..table };
        world.configure(0, &alone);
        assert_eq!(ping(&mut world, to, 100), []);

        begin(&mut world, to, 100, &[(0, vec![path.clone()])]);
        assert_eq!(end(&mut world), [PingOutcome::Reply(4 * MS)], "the time excludes ARP");

        let routes = vec![Route { to: to.into(), via: vec![path.next_hop] }];
        world.configure(0, &UnderlayTable { routes, ..alone });
        assert_eq!(ping(&mut world, to, 100), [PingOutcome::Reply(4 * MS)]);
        world.routers.clear();
        assert_eq!(ping(&mut world, to, 100), [PingOutcome::Unresolved]);
    }
}

#[test]
fn each_path_has_its_own_outcome() {
    let host = |me: u8, other: u8| {
        let links = [0, 1].map(|side| link(side, &[&format!("10.0.{side}.{me}/24")]));
        let hops = [0, 1].map(|side| format!("10.0.{side}.{other}"));
        let (local, remote) = (format!("10.9.9.{me}"), format!("10.9.9.{other}"));
        let far = peer("far", &local, &remote, &[(0, &hops[0]), (1, &hops[1])]);
        table(me, links.into(), vec![far])
    };
    let mut world = World::new();
    world.host(&host(1, 2), &[0, 1]);
    world.host(&host(2, 1), &[0, 1]);
    world.passes = Box::new(|delivery| {
        delivery.frame[6..12] != mac(0x10).octets() || delivery.frame[12..14] == [8, 6]
    });
    world.run(10 * S);

    let outcomes = ping(&mut world, ip("10.9.9.2"), 100);

    assert_eq!(outcomes, [PingOutcome::Silence, PingOutcome::Reply(2 * MS)]);
}

#[test]
fn round_ends_although_the_tables_change() {
    let (mut world, table) = settled(4);
    world.hosts[1].is_running = false;
    begin(&mut world, table.peers[0].remote, 100, &[]);

    world.configure(0, &UnderlayTable::default());

    assert_eq!(end(&mut world), [PingOutcome::Silence]);
}

#[test]
fn pings_need_a_vtep_and_are_limited_to_100_a_second() {
    let mut world = World::new();
    world.host(&pair(4, None)[0], &[0]);
    let machine = &mut world.hosts[0].machine;
    let request = |to| PingRequest { to: ip(to), size: 100, timeout: S };
    assert_eq!(machine.ping(S, request("2001:db8::2"), &[]), Err(PingRefusal::NoVtep));

    let times = (0..=1000_u32).map(|step| S + MS * step);
    let admitted = times.filter(|now| machine.ping(*now, request("192.0.2.2"), &[]).is_ok());

    assert_eq!(admitted.count(), 50 + 100);
}
