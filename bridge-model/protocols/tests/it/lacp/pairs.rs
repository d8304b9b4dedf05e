//! Tests of two LAGs connected to each other.

use bridge_model::compile::Link;
use bridge_model::lacp::{MinLinks, Mode, Rate};
use protocols::lacp::{Data, Event, Hold, ReceiveState, WhyNot};
use wire::lacpdu::State;

use super::links::{Fate, World};
use super::world::{MS, S, config, id};

fn all_open(world: &World) -> bool {
    world.nodes.iter().all(|node| node.open().len() == node.view().members.len())
}

#[test]
fn case_11_two_systems_negotiate_lacp_within_milliseconds_of_link_up() {
    let mut world = World::pair(config(1, 2), config(2, 2));
    let took = world.until(5 * S, all_open);
    assert!(took <= 10 * MS, "{took:?}");
    world.run(60 * S);
    for node in &world.nodes {
        assert_eq!(node.last_actor(0).state, State(0x3f));
        assert_eq!(node.distributions, 2, "one for each link");
    }
}

#[test]
fn case_12_link_without_partner_expires_while_the_other_keeps_working() {
    let mut world = World::pair(config(1, 2), config(2, 2));
    world.until(5 * S, all_open);
    // The carrier stays up, but the partner is gone.
    world.repoint((1, 1), (1, 1));
    world.fate = Box::new(|end| if end == (1, 1) { Fate::Lost } else { Fate::Arrives(MS) });
    world.run(4100 * MS);
    assert_eq!((world.open(0), world.open(1)), (vec![0], vec![0]));
    assert_eq!(world.nodes[0].member(1).receive, ReceiveState::Expired);
    world.run(4100 * MS);
    assert_eq!(world.nodes[0].why_not(1), Some(WhyNot::NoPartner));
    world.fate = Box::new(|_| Fate::Arrives(MS));
    world.repoint((0, 1), (1, 1));
    world.until(33 * S, all_open);
}

#[test]
fn case_14_and_15_lag_forms_and_stays_up_for_each_mix_of_lacp_rate_and_mode() {
    for (left, right) in
        [(Rate::Fast, Rate::Fast), (Rate::Slow, Rate::Slow), (Rate::Fast, Rate::Slow)]
    {
        for mode in [Mode::Active, Mode::Passive] {
            let (mut a, mut b) = (config(1, 2), config(2, 2));
            (a.rate, b.rate, b.mode) = (left, right, mode);
            let mut world = World::pair(a, b);
            world.until(5 * S, all_open);
            let before = world.nodes[0].distributions;
            world.run(300 * S);
            assert!(all_open(&world), "{left:?} {right:?} {mode:?}");
            assert_eq!(world.nodes[0].distributions, before, "it is not disturbed");
            assert_eq!(world.nodes[0].member(0).counters.expired, 0);
        }
    }
}

#[test]
fn case_18_with_min_links_2_one_flapping_link_takes_both_down_and_up() {
    let two = |host| {
        let mut config = config(host, 2);
        config.min_links = MinLinks { to_start: 2, to_stay: 2 };
        config
    };
    let mut world = World::pair(two(1), two(2));
    world.until(5 * S, all_open);
    for _ in 0..3 {
        // Wait out the limit of three PDUs per second.
        world.run(S);
        world.unplug((0, 1));
        world.run(10 * MS);
        assert_eq!((world.open(0), world.open(1)), (vec![], vec![]));
        world.run(S);
        world.connect((0, 1), (1, 1));
        let took = world.until(5 * S, all_open);
        assert!(took <= S, "{took:?}");
    }
}

#[test]
fn case_22_lag_settles_in_the_final_state_after_rapid_drain_toggling() {
    let mut world = World::pair(config(1, 1), config(2, 1));
    world.until(5 * S, all_open);
    for step in 0..25 {
        world.hold(0, (step % 2 == 0).then_some(Hold::Draining));
        world.run(4 * MS);
    }
    world.run(2 * S);
    assert_eq!((world.open(0), world.open(1)), (vec![], vec![]));
    world.hold(0, None);
    world.run(2 * S);
    assert!(all_open(&world));
}

#[test]
fn case_31_restarted_lag_goes_out_of_sync_and_renegotiates() {
    let mut world = World::pair(config(1, 2), config(2, 2));
    world.until(5 * S, all_open);
    world.nodes[0] = super::world::Node::new(config(1, 2));
    world.link((0, 0), Link::Up);
    world.link((0, 1), Link::Up);
    world.until(S, |world| world.open(1).is_empty());
    let took = world.until(5 * S, all_open);
    assert!(took <= 3 * S, "{took:?}");
}

#[test]
fn case_34_a_drain_takes_milliseconds_and_loses_no_frame() {
    let mut world = World::pair(config(1, 2), config(2, 2));
    world.until(5 * S, all_open);
    world.run(S);
    world.event(0, Event::HoldMember { member: id(1), hold: Some(Hold::Draining) });
    // The partner keeps sending until it learns of the drain, and all of those frames must be collected.
    let took = world.until(S, |world| {
        assert_ne!(world.nodes[0].data(1), Data::Closed, "frames are on their way");
        world.open(1) == [0]
    });
    assert!(took <= 2 * MS, "{took:?}");
    world.run(S);
    assert_eq!(world.nodes[0].data(1), Data::Closed, "it has said that it sends no more");
    world.event(0, Event::HoldMember { member: id(1), hold: None });
    let took = world.until(S, all_open);
    assert!(took <= 10 * MS, "{took:?}");
}

#[test]
fn unidirectional_link_carries_no_data_at_either_end() {
    let mut world = World::pair(config(1, 2), config(2, 2));
    world.until(5 * S, all_open);
    world.fate = Box::new(|end| if end == (1, 1) { Fate::Lost } else { Fate::Arrives(MS) });
    // The side that receives nothing clears Sync, so that the other side stops too.
    let took = world.until(10 * S, |world| world.open(0) == [0] && world.open(1) == [0]);
    assert!(took <= 4 * S, "{took:?}");
    world.run(60 * S);
    assert_eq!((world.open(0), world.open(1)), (vec![0], vec![0]));
}

#[test]
fn lag_forms_with_crossed_cables_to_one_partner() {
    let mut world = World::new([config(1, 2), config(2, 2)]);
    world.connect((0, 0), (1, 1));
    world.connect((0, 1), (1, 0));
    world.until(5 * S, all_open);
    // The cables can also be swapped at run time.
    world.unplug((0, 0));
    world.unplug((0, 1));
    world.run(S);
    world.connect((0, 0), (1, 0));
    world.connect((0, 1), (1, 1));
    world.until(5 * S, all_open);
}

#[test]
fn case_29_cable_between_two_members_of_one_lag_carries_no_traffic() {
    let mut world = World::new([config(1, 3), config(2, 1)]);
    world.connect((0, 0), (0, 1));
    world.connect((0, 2), (1, 0));
    world.run(10 * S);
    assert_eq!(world.open(0), [2]);
    assert_eq!(world.nodes[0].why_not(0), Some(WhyNot::OwnSystem));
    assert_eq!(world.nodes[0].why_not(1), Some(WhyNot::OwnSystem));
}
