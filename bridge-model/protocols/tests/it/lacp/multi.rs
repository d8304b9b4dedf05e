//! MLAG tests: the hosts share a system ID and key, and exchange only their partner and link count.

use std::collections::BTreeMap;

use bridge_model::compile::Link;
use bridge_model::lacp::{GroupConfig, MinLinks, RemoteLagState, SharedLag, port_number};
use bridge_model::replicated::NodeId;
use protocols::lacp::{Event, Hold, WhyNot};

use super::links::World;
use super::world::{MS, S, config, member, system};

/// Returns the configuration of host `node`'s share of an MLAG with system ID 1.
fn part(node: u8, links: u16) -> GroupConfig {
    let members = (0..links).map(|number| {
        let mut member = member(node, number);
        member.port.number = port_number(node, number + 1).unwrap();
        member
    });
    GroupConfig { members: members.collect(), ..config(1, 0) }
}

/// Connects two hosts by one link each to one switch, which sees them as one system.
fn fabric() -> World {
    let mut world = World::new([part(0, 1), part(1, 1), config(9, 2)]);
    world.connect((0, 0), (2, 0));
    world.connect((1, 0), (2, 1));
    world.until(5 * S, |world| world.open(2) == [0, 1]);
    world.run(2 * S);
    assert_eq!((world.open(0), world.open(1)), (vec![0], vec![0]));
    world
}

#[test]
fn case_32_switch_sees_two_mlag_hosts_as_one_partner() {
    let world = fabric();
    let partner = |number| world.nodes[2].member(number).partner.unwrap();
    let (first, second) = (partner(0), partner(1));
    assert_eq!((first.system, first.key), (second.system, second.key));
    assert_eq!(first.system, system(1));
    assert_eq!((first.port.number, second.port.number), (0x8001, 0x9001));
}

#[test]
fn case_36_isolated_host_leaves_the_mlag_and_the_other_stays() {
    let mut world = fabric();
    world.hold(0, Some(Hold::UplinkLost));
    let took = world.until(S, |world| world.open(2) == [1]);
    assert!(took <= 2 * MS, "{took:?}");
    world.run(100 * S);
    assert_eq!(world.open(1), [0]);
    let partner = world.nodes[2].member(0).partner.unwrap();
    assert_eq!(partner.system, system(1), "the identity never changes");
    world.hold(0, None);
    let took = world.until(S, |world| world.open(2) == [0, 1]);
    assert!(took <= 10 * MS, "{took:?}");
}

#[test]
fn case_41_one_hosts_mlag_link_leaves_on_link_down_and_rejoins_on_link_up() {
    let mut world = fabric();
    world.link((0, 0), Link::Down);
    world.link((2, 0), Link::Down);
    assert_eq!(world.open(2), [1]);
    world.run(S);
    world.connect((0, 0), (2, 0));
    world.until(5 * S, |world| world.open(2) == [0, 1]);
}

/// Exchanges the LAG state between the hosts, as their periodic comparison does.
fn compare(world: &mut World, hosts: &[usize]) {
    let name = "bond0".parse().unwrap();
    let reported = |host: &usize| {
        let lag = world.nodes[*host].view().shared(&name)?;
        Some((NodeId(*host as u64), lag))
    };
    let reported: BTreeMap<NodeId, SharedLag> = hosts.iter().filter_map(reported).collect();
    for (id, own) in &reported {
        let others = reported.iter().filter(|(other, _)| *other != id);
        let elsewhere =
            RemoteLagState::of(*id, own, &others.map(|(id, lag)| (*id, *lag)).collect());
        world.event(usize::try_from(id.0).unwrap(), Event::Elsewhere(elsewhere));
    }
}

#[test]
fn case_43_hosts_with_the_majority_partner_stay_in_the_mlag() {
    // Hosts 1 and 2 connect to one switch, host 0 to another.
    let hosts = [part(0, 1), part(1, 1), part(2, 1)];
    let mut world = World::new(hosts.into_iter().chain([config(8, 1), config(9, 2)]));
    world.connect((0, 0), (3, 0));
    world.connect((1, 0), (4, 0));
    world.connect((2, 0), (4, 1));
    world.run(5 * S);
    assert_eq!([0, 1, 2].map(|host| world.open(host)), [[0], [0], [0]]);
    for _ in 0..3 {
        compare(&mut world, &[0, 1, 2]);
        world.run(S);
        assert_eq!([0, 1, 2].map(|host| world.open(host).len()), [0, 1, 1]);
        assert_eq!(world.open(3), [], "the other switch is told");
        assert_eq!(world.nodes[0].why_not(0), Some(WhyNot::Held(Hold::PartnerElsewhere)));
    }
    // Once it is cabled correctly, host 0 rejoins.
    world.connect((0, 0), (4, 0));
    world.connect((1, 0), (3, 0));
    world.run(5 * S);
    compare(&mut world, &[0, 1, 2]);
    world.run(5 * S);
    assert_eq!([0, 1, 2].map(|host| world.open(host).len()), [1, 0, 1]);
}

#[test]
fn case_43_lowest_member_id_wins_a_partner_mismatch_between_two_hosts() {
    let mut world = World::new([part(0, 1), part(1, 1), config(8, 1), config(9, 1)]);
    world.connect((0, 0), (2, 0));
    world.connect((1, 0), (3, 0));
    world.run(5 * S);
    compare(&mut world, &[0, 1]);
    world.run(S);
    assert_eq!((world.open(0), world.open(1)), (vec![0], vec![]));
    // Once host 1 no longer hears from host 0, it sees no partner mismatch and rejoins.
    compare(&mut world, &[1]);
    world.run(5 * S);
    assert_eq!(world.open(1), [0]);
}

#[test]
fn case_50_min_links_counts_the_links_of_all_hosts() {
    let limit = MinLinks { to_start: 2, to_stay: 2 };
    let hosts = [part(0, 1), part(1, 1)].map(|host| GroupConfig { min_links: limit, ..host });
    let mut world = World::new(hosts.into_iter().chain([config(9, 2)]));
    world.connect((0, 0), (2, 0));
    world.connect((1, 0), (2, 1));
    world.run(5 * S);
    let few = Some(WhyNot::TooFewLinks { have: 1, need: 2 });
    assert_eq!((world.nodes[0].why_not(0), world.nodes[1].why_not(0)), (few, few));
    compare(&mut world, &[0, 1]);
    world.run(5 * S);
    assert_eq!((world.open(0), world.open(1), world.open(2)), (vec![0], vec![0], vec![0, 1]));
    world.unplug((0, 0));
    compare(&mut world, &[0, 1]);
    world.run(S);
    assert_eq!((world.nodes[1].why_not(0), world.open(2)), (few, vec![]));
}

#[test]
fn case_29_mlag_hosts_cabled_to_each_other_detect_their_own_system_id() {
    let mut world = World::new([part(0, 1), part(1, 1)]);
    world.connect((0, 0), (1, 0));
    world.run(10 * S);
    for node in &world.nodes[..2] {
        assert_eq!(node.why_not(0), Some(WhyNot::OwnSystem));
    }
}

#[test]
fn case_43_host_returning_on_another_switch_does_not_displace_the_working_host() {
    let mut world = World::new([part(0, 1), part(1, 1), config(8, 1), config(9, 1)]);
    world.event(0, Event::HoldHost(Some(Hold::Draining)));
    world.connect((0, 0), (2, 0));
    world.connect((1, 0), (3, 0));
    world.run(5 * S);
    for hold in [Some(Hold::Draining), None, None] {
        world.event(0, Event::HoldHost(hold));
        compare(&mut world, &[0, 1]);
        world.run(S);
        assert_eq!([0, 1].map(|host| world.open(host).len()), [0, 1], "{hold:?}");
    }
}
