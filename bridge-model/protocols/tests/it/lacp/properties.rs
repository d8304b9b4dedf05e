//! Property tests: the invariants of two LAGs under random faults, and their recovery afterwards.

use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::{MinLinks, Mode, Rate};
use proptest::prelude::*;
use protocols::lacp::{Data, Event, Group, Hold};

use super::links::{Fate, World};
use super::world::{Bench, MS, Partner, S, config, id, pdu};

/// A disturbance of one of two nodes with three links.
#[derive(Clone, Debug)]
enum Fault {
    Flap(usize, u16, u64),
    Hold(usize, bool),
    HoldMember(usize, u16, bool),
    Unsent(usize, u16),
    Restart(usize),
    Wait(u64),
}

fn fault() -> impl Strategy<Value = Fault> {
    let end = (0..2_usize, 0..3_u16);
    prop_oneof![
        (end.clone(), 0..3000_u64).prop_map(|((s, m), ms)| Fault::Flap(s, m, ms)),
        (0..2_usize, any::<bool>()).prop_map(|(s, on)| Fault::Hold(s, on)),
        (end.clone(), any::<bool>()).prop_map(|((s, m), on)| Fault::HoldMember(s, m, on)),
        end.prop_map(|(s, m)| Fault::Unsent(s, m)),
        (0..2_usize).prop_map(Fault::Restart),
        (0..9000_u64).prop_map(Fault::Wait),
    ]
}

/// Hashes a seed to a pseudo-random number.
fn mix(seed: u64) -> u64 {
    let mut word = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word ^ word >> 27
}

/// Drops `loss` percent of the frames, and delays the others by up to 40 ms so that they are reordered.
fn noise(world: &mut World, seed: u64, loss: u64) {
    let mut word = seed;
    world.fate = Box::new(move |_| {
        word = mix(word);
        if word % 100 < loss { Fate::Lost } else { Fate::Arrives(MS * ((word >> 32) % 40) as u32) }
    });
}

fn apply(world: &mut World, fault: &Fault) {
    let hold = |on: bool| on.then_some(Hold::Draining);
    match *fault {
        Fault::Flap(node, member, ms) => {
            for link in [Link::Down, Link::Up] {
                world.link((node, member), link);
                world.link((1 - node, member), link);
                world.run(Duration::from_millis(ms));
            }
        }
        Fault::Hold(node, on) => world.hold(node, hold(on)),
        Fault::HoldMember(node, member, on) => {
            world.event(node, Event::HoldMember { member: id(member), hold: hold(on) });
        }
        Fault::Unsent(node, member) => {
            world.event(node, Event::Unsent { member: id(member) });
        }
        Fault::Restart(node) => {
            let host = u8::try_from(node).unwrap() + 1;
            world.nodes[node] = super::world::Node::new(config(host, 3));
            for member in 0..3 {
                world.link((node, member), Link::Up);
            }
        }
        Fault::Wait(ms) => world.run(Duration::from_millis(ms)),
    }
    world.run(MS);
}

fn calm(world: &mut World) {
    world.fate = Box::new(|_| Fate::Arrives(MS));
    for node in 0..2 {
        world.hold(node, None);
        for member in 0..3 {
            world.event(node, Event::HoldMember { member: id(member), hold: None });
            world.link((node, member), Link::Up);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn all_links_recover_after_any_sequence_of_faults(
        faults in prop::collection::vec(fault(), 0..20),
        seed: u64,
        loss in 0..50_u64,
        rates in (any::<bool>(), any::<bool>()),
        passive: bool,
        min in 1..4_u16,
    ) {
        let rate = |slow: bool| if slow { Rate::Slow } else { Rate::Fast };
        let (mut left, mut right) = (config(1, 3), config(2, 3));
        (left.rate, right.rate) = (rate(rates.0), rate(rates.1));
        right.mode = if passive { Mode::Passive } else { Mode::Active };
        left.min_links = MinLinks { to_start: min, to_stay: min };
        let mut world = World::pair(left, right);
        noise(&mut world, seed, loss);
        for fault in &faults {
            apply(&mut world, fault);
        }
        calm(&mut world);
        // At the slow rate, recovery may take two PDU exchanges plus the aggregate wait.
        world.run(130 * S);
        for node in &world.nodes {
            prop_assert_eq!(node.open(), [0, 1, 2], "{:?}", node.view());
        }
        // Never more than three PDUs in any second, from any port.
        for node in &world.nodes {
            for member in 0..3 {
                let pdus = node.pdus(member);
                for four in pdus.windows(4) {
                    prop_assert!(four[0].0 + S <= four[3].0);
                }
            }
        }
    }

    #[test]
    fn link_is_open_only_if_its_partner_recently_signalled_sync(
        faults in prop::collection::vec(fault(), 0..20),
        seed: u64,
        loss in 0..50_u64,
    ) {
        let mut world = World::pair(config(1, 3), config(2, 3));
        noise(&mut world, seed, loss);
        for fault in &faults {
            apply(&mut world, fault);
            for (node, peer) in [(0, 1), (1, 0)] {
                for member in 0..3 {
                    let heard = world.nodes[peer].pdus(member);
                    let lately = heard.iter().rev().take_while(|(at, _)| *at + 4 * S >= world.now);
                    let in_sync = lately.clone().any(|(_, pdu)| pdu.actor.state.0 & 8 != 0);
                    let is_open = world.nodes[node].data(member) == Data::Open;
                    // Skip the check after a restart, because a restarted node has lost the record of the PDUs that it
                    // sent.
                    let restarted = faults.iter().any(|t| matches!(t, Fault::Restart(_)));
                    prop_assert!(!is_open || in_sync || restarted);
                }
            }
        }
    }

    #[test]
    fn lacp_state_machine_is_deterministic_and_never_panics(
        steps in prop::collection::vec((0..9_u8, 0..4_u16, any::<u8>(), 0..40_000_u64), 1..80),
    ) {
        let mut bench = Bench::up(config(1, 3));
        let mut twin: Group = bench.node.group.clone();
        let bytes: Vec<u8> = (0..130).collect();
        for (kind, member, state, ms) in steps {
            let now = bench.now;
            let partner = Partner { about: (state & 1 != 0).then_some(state), ..Partner::new(state & 2) };
            let member = id(member);
            let hold = (state & 1 != 0).then_some(Hold::UplinkLost);
            let event = match kind {
                0 => Event::Link { member, link: if hold.is_some() { Link::Up } else { Link::Down } },
                1 => Event::HoldHost(hold),
                2 => Event::HoldMember { member, hold },
                3 => Event::Unsent { member },
                4 => Event::Frame { member, bytes: &bytes },
                5 => Event::Configure(config(1, u16::from(state) % 5)),
                6 if bench.node.view().members.iter().any(|view| view.interface == member) => {
                    bench.receive(member.0, partner, state);
                    twin = bench.node.group.clone();
                    Event::Tick
                }
                _ => {
                    bench.run(Duration::from_millis(ms));
                    twin = bench.node.group.clone();
                    Event::Tick
                }
            };
            let now = now.max(bench.now);
            let expected = twin.handle(now, event.clone());
            let frames = bench.node.handle(now, event);
            prop_assert!(frames.iter().all(|(_, frame)| pdu(frame).is_some()));
            let sends = expected.iter().filter(|action| matches!(action, protocols::lacp::Action::Send { .. }));
            prop_assert_eq!(frames.len(), sends.count());
            prop_assert_eq!(twin.view(), bench.node.view());
            prop_assert_eq!(twin.due(), bench.node.group.due());
        }
    }
}
