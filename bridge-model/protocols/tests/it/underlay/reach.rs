//! Tests of the evidence that peers are reached: replies of next hops, and pings. For IPv4 and IPv6.

use bridge_model::compile::{PeerTable, UnderlayTable};
use bridge_model::reach::Echo;
use wire::ip::{Header, PROTOCOL_ICMP, PROTOCOL_ICMPV6};
use wire::neighbor::icmpv6_checksum;
use wire::{checksum, ethernet};

use super::path_mtu::traffic;
use super::world::{MS, S, World, link, peer, routed, router_mac, table, watched};

const FAMILIES: [(&str, &str); 2] = [("192.0.2.", "/24"), ("2001:db8::", "/64")];

/// Returns a host that runs the test, with `count` peers on its link. The first two peers exist, as hosts 1 and 2.
fn world((net, len): (&str, &str), count: u8, adapt: fn(PeerTable) -> PeerTable) -> World {
    let mut world = World::new();
    let address = |number: u8| format!("{net}{number}");
    for host in 1..=3 {
        let (own, others) = (address(host), if host == 1 { 2..=count + 1 } else { 1..=1 });
        let peers = others.map(|number| {
            let remote = address(number);
            adapt(peer(&format!("p{number}"), &own, &remote, &[(0, remote.as_str())]))
        });
        world.host(&table(host, vec![link(0, &[&format!("{own}{len}")])], peers.collect()), &[0]);
    }
    world.hosts[0].machine.set_reach_test(world.now, true);
    world.run(S);
    world
}

fn gets_replies(world: &World) -> Option<bool> {
    world.hosts[0].machine.gets_replies(world.now)
}

#[track_caller]
fn check_steady(world: &mut World, seconds: u32, expected: Option<bool>) {
    for _ in 0..seconds * 10 {
        world.run(100 * MS);
        assert_eq!(gets_replies(world), expected, "at {:?}", world.now);
    }
}

#[test]
fn replies_cease_within_2500_ms_of_a_fault_in_either_direction_and_return_within_a_second() {
    for family in FAMILIES {
        for (sends, receives) in [(false, false), (false, true), (true, false)] {
            let mut world = world(family, 2, |peer| peer);
            check_steady(&mut world, 5, Some(true));

            world.passes =
                Box::new(
                    move |one| if one.to == 0 { receives } else { sends || one.from != Some(0) },
                );
            world.run(2500 * MS);
            check_steady(&mut world, 60, Some(false));

            world.passes = Box::new(|_| true);
            world.until(S, |world| gets_replies(world) == Some(true));
        }
    }
}

#[test]
fn one_live_next_hop_among_many_is_enough() {
    for (family, dead) in FAMILIES.into_iter().zip([1, 2]) {
        let mut world = world(family, 220, |peer| peer);
        check_steady(&mut world, 5, Some(true));
        world.hosts[dead].is_running = false;
        check_steady(&mut world, 10, Some(true));
    }
}

#[test]
fn result_is_unknown_while_only_bfd_passes_or_the_test_is_off() {
    let mut world = world(FAMILIES[0], 2, |peer| watched(peer, 100, 3));
    check_steady(&mut world, 3, Some(true));

    world.passes = Box::new(|one| one.frame[12..14] != [8, 6]);
    world.run(2500 * MS);
    check_steady(&mut world, 1, None);

    world.passes = Box::new(|_| true);
    world.until(S, |world| gets_replies(world) == Some(true));
    world.hosts[0].machine.set_reach_test(world.now, false);
    assert_eq!(gets_replies(&world), None);
}

/// Lets the router of a [`routed`] world return host 0's last ping with this code.
fn return_ping(world: &mut World, table: &UnderlayTable, code: u8) {
    let pings = world.hosts[0].sent.iter().map(|(_, _, frame)| frame);
    let ping = pings.rev().find(|frame| frame.len() > 1000).unwrap().clone();
    return_packet(world, table, code, &ping[14..]);
}

fn return_packet(world: &mut World, table: &UnderlayTable, code: u8, packet: &[u8]) {
    let (router, us) = (table.peers[0].paths[0].next_hop, table.peers[0].local);
    let mut message =
        [&[if us.is_ipv4() { 3 } else { 1 }, code, 0, 0, 0, 0, 0, 0], &packet[..100]].concat();
    let (sum, protocol) = if us.is_ipv4() {
        (checksum::internet(&message), PROTOCOL_ICMP)
    } else {
        (icmpv6_checksum(router, us, &message), PROTOCOL_ICMPV6)
    };
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let packet = Header::new(router, us, protocol, 64).packet(&message).unwrap();
    let ether_type = if us.is_ipv4() { 0x0800 } else { 0x86dd };
    world.inject(
        0,
        0,
        &ethernet::build(table.links[0].mac, router_mac(0), &[], ether_type, &packet),
    );
}

#[test]
fn router_without_a_way_to_a_peer_counts_and_a_filter_does_not() {
    for (family, prohibited, no_neighbor) in [(4, 13, 1), (6, 1, 3)] {
        let (mut world, [table, _]) = routed(family, None, 1500);
        world.run(5 * S);
        let lag = world.view(0).lag;
        assert_eq!(world.view(0).echo, Echo::Answered);

        let end_hosts = std::mem::take(&mut world.routers[0].end_hosts);
        world.until(lag, |world| world.view(0).echo == Echo::None);
        return_ping(&mut world, &table, prohibited);
        assert_eq!(world.view(0).echo, Echo::None);
        return_ping(&mut world, &table, no_neighbor);
        assert_eq!(world.view(0).echo, Echo::Unreachable);
        world.until(lag, |world| world.view(0).echo == Echo::None);

        return_ping(&mut world, &table, no_neighbor);
        world.routers[0].end_hosts = end_hosts;
        world.until(lag, |world| world.view(0).echo == Echo::Answered);
    }
}

#[test]
fn returned_tunnel_packet_counts_only_while_pings_get_no_answer() {
    for (family, no_neighbor) in [(4, 1), (6, 3)] {
        let (mut world, [table, _]) = routed(family, None, 1500);
        let packet = traffic(&table, 4789, 1500);
        world.run(5 * S);
        return_packet(&mut world, &table, no_neighbor, &packet);
        assert_eq!(world.view(0).echo, Echo::Answered);

        world.routers[0].end_hosts.clear();
        world.until(world.view(0).lag, |world| world.view(0).echo == Echo::None);
        return_packet(&mut world, &table, no_neighbor, &packet);
        assert_eq!(world.view(0).echo, Echo::Unreachable);
    }
}

#[test]
fn peer_on_the_link_is_found_gone_and_back_within_its_lag() {
    for count in [2, 100, 220] {
        let mut world = world(FAMILIES[0], count, |peer| peer);
        world.run(60 * S);
        for is_running in [false, true] {
            let lag = world.view(0).lag;
            world.hosts[1].is_running = is_running;
            world.until(lag, |world| world.neighbor(0).is_silent != is_running);
            world.run(60 * S);
        }
    }
}
