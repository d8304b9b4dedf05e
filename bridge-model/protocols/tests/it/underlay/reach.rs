//! The test whether any next hop replies, for IPv4 and IPv6.

use bridge_model::compile::PeerTable;

use super::world::{MS, S, World, link, peer, table, watched};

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
