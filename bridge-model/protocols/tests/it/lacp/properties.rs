//! What holds whatever happens to two groups, and that they work once it stops.

use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::{MinLinks, Mode, Rate};
use proptest::prelude::*;
use protocols::lacp::{Data, Event, Group, Hold};

use super::links::{Fate, World};
use super::world::{Bench, MS, Partner, S, config, id, pdu};

/// Something that happens to one of two stations with three links.
#[derive(Clone, Debug)]
enum Trouble {
    Flap(usize, u16, u64),
    Hold(usize, bool),
    HoldMember(usize, u16, bool),
    Unsent(usize, u16),
    Restart(usize),
    Wait(u64),
}

fn trouble() -> impl Strategy<Value = Trouble> {
    let end = (0..2_usize, 0..3_u16);
    prop_oneof![
        (end.clone(), 0..3000_u64).prop_map(|((s, m), ms)| Trouble::Flap(s, m, ms)),
        (0..2_usize, any::<bool>()).prop_map(|(s, on)| Trouble::Hold(s, on)),
        (end.clone(), any::<bool>()).prop_map(|((s, m), on)| Trouble::HoldMember(s, m, on)),
        end.prop_map(|(s, m)| Trouble::Unsent(s, m)),
        (0..2_usize).prop_map(Trouble::Restart),
        (0..9000_u64).prop_map(Trouble::Wait),
    ]
}

/// A number that looks random.
fn mix(seed: u64) -> u64 {
    let mut word = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    word ^ word >> 27
}

/// Loses `loss` of a hundred frames and delays the others by up to 40 ms, so that they overtake each
/// other.
fn noise(world: &mut World, seed: u64, loss: u64) {
    let mut word = seed;
    world.fate = Box::new(move |_| {
        word = mix(word);
        if word % 100 < loss { Fate::Lost } else { Fate::Arrives(MS * ((word >> 32) % 40) as u32) }
    });
}

fn apply(world: &mut World, trouble: &Trouble) {
    let hold = |on: bool| on.then_some(Hold::Draining);
    match *trouble {
        Trouble::Flap(station, member, ms) => {
            for link in [Link::Down, Link::Up] {
                world.link((station, member), link);
                world.link((1 - station, member), link);
                world.run(Duration::from_millis(ms));
            }
        }
        Trouble::Hold(station, on) => world.hold(station, hold(on)),
        Trouble::HoldMember(station, member, on) => {
            world.event(station, Event::HoldMember { member: id(member), hold: hold(on) });
        }
        Trouble::Unsent(station, member) => {
            world.event(station, Event::Unsent { member: id(member) });
        }
        Trouble::Restart(station) => {
            let host = u8::try_from(station).unwrap() + 1;
            world.stations[station] = super::world::Station::new(config(host, 3));
            for member in 0..3 {
                world.link((station, member), Link::Up);
            }
        }
        Trouble::Wait(ms) => world.run(Duration::from_millis(ms)),
    }
    world.run(MS);
}

fn calm(world: &mut World) {
    world.fate = Box::new(|_| Fate::Arrives(MS));
    for station in 0..2 {
        world.hold(station, None);
        for member in 0..3 {
            world.event(station, Event::HoldMember { member: id(member), hold: None });
            world.link((station, member), Link::Up);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn after_any_trouble_all_links_work(
        troubles in prop::collection::vec(trouble(), 0..20),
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
        for trouble in &troubles {
            apply(&mut world, trouble);
        }
        calm(&mut world);
        // A slow side may have to be called twice, and waited for.
        world.run(130 * S);
        for station in &world.stations {
            prop_assert_eq!(station.open(), [0, 1, 2], "{:?}", station.view());
        }
        // Never more than three PDUs in any second, from any port.
        for station in &world.stations {
            for member in 0..3 {
                let pdus = station.pdus(member);
                for four in pdus.windows(4) {
                    prop_assert!(four[0].0 + S <= four[3].0);
                }
            }
        }
    }

    #[test]
    fn a_link_carries_only_while_its_partner_was_heard_in_sync_lately(
        troubles in prop::collection::vec(trouble(), 0..20),
        seed: u64,
        loss in 0..50_u64,
    ) {
        let mut world = World::pair(config(1, 3), config(2, 3));
        noise(&mut world, seed, loss);
        for trouble in &troubles {
            apply(&mut world, trouble);
            for (station, peer) in [(0, 1), (1, 0)] {
                for member in 0..3 {
                    let heard = world.stations[peer].pdus(member);
                    let lately = heard.iter().rev().take_while(|(at, _)| *at + 4 * S >= world.now);
                    let in_sync = lately.clone().any(|(_, pdu)| pdu.actor.state.0 & 8 != 0);
                    let is_open = world.stations[station].data(member) == Data::Open;
                    // A station that restarted has forgotten what it sent.
                    let restarted = troubles.iter().any(|t| matches!(t, Trouble::Restart(_)));
                    prop_assert!(!is_open || in_sync || restarted);
                }
            }
        }
    }

    #[test]
    fn the_same_events_give_the_same_actions_and_nothing_panics(
        steps in prop::collection::vec((0..9_u8, 0..4_u16, any::<u8>(), 0..40_000_u64), 1..80),
    ) {
        let mut bench = Bench::up(config(1, 3));
        let mut twin: Group = bench.station.group.clone();
        let octets: Vec<u8> = (0..130).collect();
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
                4 => Event::Frame { member, bytes: &octets },
                5 => Event::Configure(config(1, u16::from(state) % 5)),
                6 if bench.station.view().members.iter().any(|view| view.interface == member) => {
                    bench.hears(member.0, partner, state);
                    twin = bench.station.group.clone();
                    Event::Tick
                }
                _ => {
                    bench.run(Duration::from_millis(ms));
                    twin = bench.station.group.clone();
                    Event::Tick
                }
            };
            let now = now.max(bench.now);
            let expected = twin.handle(now, event.clone());
            let frames = bench.station.handle(now, event);
            prop_assert!(frames.iter().all(|(_, frame)| pdu(frame).is_some()));
            let sends = expected.iter().filter(|action| matches!(action, protocols::lacp::Action::Send { .. }));
            prop_assert_eq!(frames.len(), sends.count());
            prop_assert_eq!(twin.view(), bench.station.view());
            prop_assert_eq!(twin.due(), bench.station.group.due());
        }
    }
}
