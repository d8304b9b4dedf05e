//! Tests of sending and receiving host messages over the underlay.

use bridge_model::compile::{Encapsulation, UnderlayTable};
use bridge_model::topology::Route;
use protocols::underlay::{Action, Spread};
use wire::host_message::MAX_LEN;

use super::world::{MS, S, World, pair, routed};

fn world_of(tables: &[UnderlayTable; 2]) -> World {
    let mut world = World::new();
    for table in tables {
        world.host(table, &[0]);
    }
    world.run(S);
    world
}

fn without_peers(table: UnderlayTable) -> UnderlayTable {
    UnderlayTable { peers: Vec::new().into(), ..table }
}

/// Whether a message from the first host reaches the second.
fn arrives(world: &mut World, tables: &[UnderlayTable; 2], len: usize) -> bool {
    let payload = vec![7; len];
    world.clear();
    world.hosts[0].machine.send_message(world.now, tables[1].local[0], &payload, Spread::OnePath);
    world.settle(0);
    world.run(10 * MS);
    world.events(1).contains(&Action::Message { from: tables[0].local[0], payload })
}

#[test]
fn message_reaches_a_peer_whose_bfd_session_is_down() {
    for (family, is_gre) in [(4, false), (4, true), (6, false), (6, true)] {
        let mut tables = pair(family, Some((100, 3)));
        tables[1].peers[0].bfd = None;
        if is_gre {
            tables[0].peers[0].encapsulation = Encapsulation::Gre;
        }
        let mut world = world_of(&tables);
        world.until(20 * S, |world| !world.view(0).bfd.unwrap().peer_is_up);
        for len in [0, MAX_LEN, MAX_LEN + 1] {
            assert_eq!(arrives(&mut world, &tables, len), len <= MAX_LEN);
        }
    }
}

#[test]
fn first_message_reaches_a_host_that_is_not_a_tunnel_peer() {
    for family in [4, 6] {
        let tables = pair(family, None).map(without_peers);
        assert!(arrives(&mut world_of(&tables), &tables, 100), "on the link");

        let (mut world, tables) = routed(family, None, 1500);
        let peer = &tables[0].peers[0];
        let routes = vec![Route { to: peer.remote.into(), via: vec![peer.paths[0].next_hop] }];
        world.configure(0, &UnderlayTable { routes, ..without_peers(tables[0].clone()) });
        assert!(arrives(&mut world, &tables, 100), "behind a router");
    }
}

#[test]
fn messages_to_absent_hosts_cause_bounded_arp_requests_and_their_entries_expire() {
    let tables = pair(4, None).map(without_peers);
    let mut world = world_of(&tables);
    let requests = world.answers(0, |world| {
        for host in (10..200).chain(10..200) {
            world.hosts[0].machine.send_message(
                world.now,
                [192, 0, 2, host].into(),
                &[],
                Spread::OnePath,
            );
        }
        world.settle(0);
    });
    assert_eq!(requests.len(), 64);
    world.run(S);
    assert!(arrives(&mut world, &tables, 100));
}
