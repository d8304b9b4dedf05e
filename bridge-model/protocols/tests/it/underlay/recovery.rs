//! Tests of how soon tunnels recover after their next hop returns, and of the solicitation load on a link.

use bridge_model::compile::UnderlayTable;
use protocols::underlay::{Action, NeighborState};
use wire::{ethernet, icmp};

use super::neighbor::{BOTH, is_solicitation, times};
use super::world::{MS, Router, S, World, arp, gap, ip, link, mac, pair, peer, routed, table};

fn are_up(world: &World) -> bool {
    let is_up = |event: &Action| matches!(event, Action::PeerUp { .. });
    (0..2).all(|host| world.events(host).iter().any(is_up))
}

#[test]
fn bfd_tunnel_is_up_within_a_second_of_an_unannounced_path_recovery() {
    for (family, outage) in BOTH.into_iter().flat_map(|family| (0..8).map(move |at| (family, at))) {
        let mut direct = World::new();
        for table in pair(family, Some((100, 3))) {
            direct.host(&table, &[0]);
        }
        for mut world in [direct, routed(family, Some((100, 3)), 1500).0] {
            world.run(3 * S);
            world.passes = Box::new(|_| false);
            world.run(70 * S + outage * 130 * MS);
            assert_eq!(world.state(0), NeighborState::Failed);
            world.clear();
            world.passes = Box::new(|_| true);
            world.until(S, are_up);
        }
    }
}

/// Host 1 with peers on its link, from 10.0.1.0 on, and one behind the router 10.0.0.254.
fn with_many_peers(count: u16) -> UnderlayTable {
    let near = |number: u16| {
        let address = format!("10.0.{}.{}", 1 + number / 256, number % 256);
        peer(&format!("near-{number}"), "10.0.0.1", &address, &[(0, &address)])
    };
    let far = peer("far", "10.0.0.1", "203.0.113.9", &[(0, "10.0.0.254")]);
    table(1, vec![link(0, &["10.0.0.1/16"])], (0..count).map(near).chain([far]).collect())
}

/// Returns a host whose next hops have all been silent for ten seconds.
fn with_failed_next_hops(count: u16) -> World {
    let mut world = World::new();
    world.host(&with_many_peers(count), &[0]);
    world.run(10 * S);
    world.clear();
    world
}

fn solicitations_for(world: &World, address: &str) -> usize {
    let asked = world.hosts[0].sent.iter().filter_map(|(_, _, frame)| arp(frame));
    asked.filter(|arp| ip(address) == arp.target).count()
}

#[test]
fn solicitations_of_many_failed_next_hops_are_rate_limited_except_for_routers() {
    let mut world = with_failed_next_hops(31);
    world.run(8 * S);
    assert!(solicitations_for(&world, "10.0.1.0") >= 10);
    let mut world = with_failed_next_hops(100);
    world.run(8 * S);
    let solicitations = times(&world, is_solicitation).len();
    assert!(solicitations <= 8 * 20, "{solicitations}");
    assert!(solicitations_for(&world, "10.0.1.0") <= 2);
    assert!(solicitations_for(&world, "10.0.0.254") >= 10);
}

#[test]
fn reply_from_one_failed_next_hop_triggers_solicitation_of_all() {
    let mut world = with_failed_next_hops(100);
    world.host(&table(2, vec![link(0, &["10.0.0.254/16"])], Vec::new()), &[0]);
    world.passes = Box::new(|delivery| arp(delivery.frame).is_none_or(|a| a.sender != a.target));
    world.until(S, |world| !world.events(0).is_empty());
    world.run(800 * MS);
    for number in 0..100 {
        assert!(solicitations_for(&world, &format!("10.0.1.{number}")) > 0, "{number}");
    }
}

#[test]
fn packets_from_a_failed_next_hop_trigger_rate_limited_solicitations() {
    let mut world = with_failed_next_hops(100);
    world.until(10 * S, |world| solicitations_for(world, "10.0.1.0") > 0);
    world.run(S);
    world.clear();
    let from = |source: &str| {
        let packet = icmp::echo((ip(source), ip("10.0.0.1")), true, 7, &[0; 8]).unwrap();
        ethernet::build(mac(0x10), mac(0x20), &[], 0x0800, &packet)
    };
    world.inject(0, 0, &from("10.0.77.77"));
    assert_eq!(solicitations_for(&world, "10.0.1.0"), 0);
    let start = world.now;
    while gap(start, world.now) < S {
        world.inject(0, 0, &from("10.0.1.0"));
        assert!(solicitations_for(&world, "10.0.1.0") > 0);
        world.run(10 * MS);
    }
    assert_eq!(solicitations_for(&world, "10.0.1.0"), 2);
}

#[test]
fn peer_without_bfd_is_silent_within_two_seconds_and_recovers_with_its_next_reply() {
    for family in BOTH {
        let mut world = World::new();
        for table in pair(family, None) {
            world.host(&table, &[0]);
        }
        world.run(3 * S);
        world.hosts[1].is_running = false;
        world.run(1490 * MS);
        assert!(!world.neighbor(0).is_silent);
        world.until(520 * MS, |world| world.neighbor(0).is_silent);
        world.hosts[1].is_running = true;
        world.until(510 * MS, |world| !world.neighbor(0).is_silent);
    }
}

#[test]
fn peers_on_a_link_share_forty_checks_a_second_and_a_crowded_link_gets_none() {
    for (count, checks) in [(1, 20), (20, 400), (200, 400), (201, 0)] {
        let table = with_many_peers(count);
        let mut world = World::new();
        world.host(&table, &[0]);
        let near = table.peers.iter().filter(|peer| peer.paths[0].next_hop == peer.remote);
        world.routers.push(Router {
            addresses: near.map(|peer| (0, peer.remote)).collect(),
            end_hosts: [].into(),
            mtu: 1500,
            sends_too_big: false,
        });
        world.run(500 * MS);
        world.clear();
        world.run(10 * S);
        let sent = times(&world, is_solicitation).len() - solicitations_for(&world, "10.0.0.254");
        assert_eq!(sent, checks, "{count}");
    }
}
