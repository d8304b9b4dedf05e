//! Tests of next-hop resolution: RFC 826, RFC 5227 and RFC 4861.

use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use bridge_model::types::{MacAddr, UnderlayId};
use protocols::underlay::{Action, NeighborState};
use wire::ethernet::Header;
use wire::neighbor::{Arp, Discovery, multicast_mac, solicited_node};

use super::world::{
    MS, S, World, arp, discovery, gap, ip, link, mac, pair, peer, solicitation, table, watched,
};

pub(crate) const BOTH: [u8; 2] = [4, 6];

/// Whether a frame is an ARP request or neighbour solicitation for an address other than its sender's.
pub(crate) fn is_solicitation(frame: &[u8]) -> bool {
    arp(frame).is_some_and(|arp| arp.operation == 1 && arp.sender != arp.target)
        || solicitation(frame).is_some()
}

pub(crate) fn is_announcement(frame: &[u8]) -> bool {
    arp(frame).is_some_and(|arp| arp.sender == arp.target)
        || discovery(frame)
            .is_some_and(|message| message.is_advertisement && message.flags == Discovery::OVERRIDE)
}

/// Returns the times at which host 0 sent frames for which `wanted` holds.
pub(crate) fn times(world: &World, wanted: fn(&[u8]) -> bool) -> Vec<Duration> {
    let sent = world.hosts[0].sent.iter().filter(|(_, _, frame)| wanted(frame));
    sent.map(|(at, _, _)| *at).collect()
}

fn resolved(to: MacAddr, next_hop: IpAddr) -> Action {
    Action::Resolved { link: UnderlayId(0), next_hop, mac: to }
}

fn unresolved(next_hop: IpAddr) -> Action {
    Action::Unresolved { link: UnderlayId(0), next_hop }
}

/// Adds host 1 with its peer as an idle host, whose cache entry is refreshed neither by BFD nor by a watch.
fn add_unwatched(world: &mut World, table: &mut UnderlayTable, segments: &[usize]) {
    table.peers[0] = watched(table.peers[0].clone(), 100, 3);
    world.host(table, segments);
    world.hosts[0].machine.set_idle([table.peers[0].name.clone()].into());
    world.configure(0, table);
}

/// Hosts 1 and 2 on one segment, a second after their start. Host 1 does not watch host 2.
fn unwatched_pair(family: u8) -> (World, UnderlayTable) {
    let [mut a, b] = pair(family, None);
    let mut world = World::new();
    add_unwatched(&mut world, &mut a, &[0]);
    world.host(&b, &[0]);
    world.run(S);
    world.clear();
    (world, a)
}

/// Host 1 alone, with host 2's address as its next hop.
pub(crate) fn alone(family: u8) -> (World, UnderlayTable, IpAddr) {
    let [mut table, _] = pair(family, None);
    let mut world = World::new();
    add_unwatched(&mut world, &mut table, &[0, 0]);
    let next_hop = table.peers[0].remote;
    (world, table, next_hop)
}

/// A message from an end host that has the next hop's address.
enum Incoming {
    Reply,
    Announcement,
    /// A solicitation for host 1, with its MAC.
    Solicitation,
    /// A neighbour advertisement to host 1 with these flags.
    Advertisement {
        flags: u8,
        mac: Option<MacAddr>,
    },
}

fn deliver(world: &mut World, table: &UnderlayTable, from: MacAddr, incoming: &Incoming) {
    let (us, us_mac) = (table.peers[0].local, table.links[0].mac);
    let frame = match (us, table.peers[0].remote) {
        (IpAddr::V4(us), IpAddr::V4(sender)) => {
            let (operation, target_mac, target, to) = match incoming {
                Incoming::Announcement => (1, MacAddr::ZERO, sender, MacAddr::BROADCAST),
                Incoming::Solicitation => (1, MacAddr::ZERO, us, MacAddr::BROADCAST),
                _ => (2, us_mac, us, us_mac),
            };
            Arp { operation, sender_mac: from, sender, target_mac, target }.frame(to, from)
        }
        (IpAddr::V6(us), IpAddr::V6(them)) => {
            let all = "ff02::1".parse().unwrap();
            let (flags, link_address, destination, to) = match incoming {
                Incoming::Reply => (0x60, Some(from), us, us_mac),
                Incoming::Announcement => (0x20, Some(from), all, multicast_mac(all)),
                Incoming::Solicitation => {
                    let group = solicited_node(us);
                    (0, Some(from), group, multicast_mac(group))
                }
                Incoming::Advertisement { flags, mac } => (*flags, *mac, us, us_mac),
            };
            let is_solicitation = matches!(incoming, Incoming::Solicitation);
            Discovery {
                is_advertisement: !is_solicitation,
                source: them,
                destination,
                target: if is_solicitation { us } else { them },
                flags,
                link_address,
            }
            .frame(to, from)
        }
        _ => unreachable!("one family"),
    };
    world.inject(0, 0, &frame);
}

#[test]
fn unresolved_next_hop_is_solicited_at_once_and_then_at_least_every_second() {
    for family in BOTH {
        let (mut world, _, _) = alone(family);
        let start = world.now;
        world.run(600 * S);
        let times = times(&world, is_solicitation);
        assert_eq!(times[0], start);
        let gaps: Vec<_> = times.windows(2).map(|pair| gap(pair[0], pair[1])).collect();
        assert!(gaps[0] >= 75 * MS && gaps[0] <= 100 * MS, "{:?}", gaps[0]);
        // The fourth solicitation is the first in the state Failed.
        let late = &gaps[3..];
        assert!(late.iter().all(|gap| (600 * MS..=800 * MS).contains(gap)), "{gaps:?}");
        // The intervals are jittered.
        assert!(late.iter().max().unwrap() > &(*late.iter().min().unwrap() + 100 * MS), "{gaps:?}");
        assert!(times.last().unwrap() > &(start + 599 * S));
        assert_eq!(world.state(0), NeighborState::Failed);
        // The next hop was never resolved, so no `Unresolved` is reported.
        assert_eq!(world.events(0), []);
    }
}

#[test]
fn next_hop_fails_after_three_unanswered_solicitations() {
    let (mut world, _, _) = alone(4);
    world.until(S, |world| times(world, is_solicitation).len() == 3);
    assert_eq!(world.state(0), NeighborState::Incomplete);
    world.until(S, |world| times(world, is_solicitation).len() == 4);
    assert_eq!(world.state(0), NeighborState::Failed);
}

/// A next hop that has not answered for a minute.
fn given_up(family: u8) -> (World, UnderlayTable) {
    let (mut world, table, _) = alone(family);
    world.run(60 * S);
    world.clear();
    (world, table)
}

#[test]
fn any_arp_or_nd_message_resolves_a_failed_next_hop() {
    for family in BOTH {
        for incoming in [Incoming::Announcement, Incoming::Solicitation, Incoming::Reply] {
            let (mut world, table) = given_up(family);
            deliver(&mut world, &table, mac(0x20), &incoming);
            assert_eq!(world.events(0), [resolved(mac(0x20), table.peers[0].remote)]);
        }
    }
}

#[test]
fn failed_next_hop_is_solicited_at_once_when_its_link_comes_up() {
    let (mut world, table) = given_up(4);
    world.configure_links(0, &table, &[false]);
    world.run(S);
    world.clear();
    world.configure(0, &table);
    world.run(S);
    assert!(times(&world, is_solicitation).len() >= 3);
    assert_eq!(times(&world, is_solicitation)[0], gap(S, world.now));
}

#[test]
fn two_hosts_resolve_each_other_within_a_round_trip() {
    for family in BOTH {
        let [a, b] = pair(family, None);
        let mut world = World::new();
        world.host(&a, &[0]);
        world.host(&b, &[0]);
        world.run(3 * MS);
        assert!(world.events(0).contains(&resolved(mac(0x20), a.peers[0].remote)), "{family}");
        assert!(world.events(1).contains(&resolved(mac(0x10), b.peers[0].remote)), "{family}");
        assert_eq!(world.state(0), NeighborState::Reachable);
        assert_eq!(world.neighbor(0).mac, Some(mac(0x20)));
    }
}

#[test]
fn responsive_next_hop_stays_resolved_with_unicast_probes_only() {
    for family in BOTH {
        let (mut world, _) = unwatched_pair(family);
        world.run(3600 * S);
        assert_eq!(world.events(0), []);
        let solicitations: Vec<_> =
            world.hosts[0].sent.iter().filter(|(_, _, frame)| is_solicitation(frame)).collect();
        // A confirmation lasts 15 to 45 s, less the 4 s that probing may take.
        assert!((3600 / 41..=3600 / 11).contains(&solicitations.len()), "{}", solicitations.len());
        for (_, _, frame) in solicitations {
            assert_eq!(Header::parse(frame).unwrap().destination, mac(0x20));
        }
    }
}

#[test]
fn silent_next_hop_fails_after_four_probes_and_is_resolved_on_return() {
    for family in BOTH {
        let (mut world, a) = unwatched_pair(family);
        world.hosts[1].is_running = false;
        world.until(45 * S, |world| !world.events(0).is_empty());
        assert_eq!(world.events(0), [unresolved(a.peers[0].remote)]);
        assert_eq!(world.state(0), NeighborState::Failed);
        let asked = times(&world, is_solicitation);
        assert_eq!(asked.len(), 5, "four, and the first of the search");
        assert_eq!(gap(asked[0], asked[4]), 4 * S);
        world.clear();
        world.run(60 * S);
        world.hosts[1].is_running = true;
        world.until(S, |world| !world.events(0).is_empty());
        assert_eq!(world.events(0), [resolved(mac(0x20), a.peers[0].remote)]);
    }
}

#[test]
fn next_hop_survives_three_lost_probes() {
    let (mut world, _) = unwatched_pair(4);
    // Only every fourth solicitation arrives.
    let mut count = 0;
    world.passes = Box::new(move |delivery| {
        let counts = delivery.from == Some(0) && is_solicitation(delivery.frame);
        count += i32::from(counts);
        !counts || count % 4 == 0
    });
    world.run(600 * S);
    assert_eq!(world.events(0), []);
}

#[test]
fn silently_replaced_router_is_resolved_without_a_gap() {
    for family in BOTH {
        let [a, b] = pair(family, None);
        let mut world = World::new();
        world.host(&a, &[0]);
        let b_host = world.host(&b, &[0]);
        world.run(S);
        world.clear();
        // Another machine takes over the address and does not announce it.
        world.hosts[b_host].is_running = false;
        let mut other = b.clone();
        other.links[0].mac = mac(0x33);
        let other = world.host(&other, &[0]);
        let silent = 10 * S;
        let until = world.now + silent;
        world.passes = Box::new(move |delivery| {
            delivery.from != Some(other)
                || !is_announcement(delivery.frame) && !is_solicitation(delivery.frame)
        });
        world.run_to(until);
        world.run(45 * S);
        assert_eq!(world.events(0), [resolved(mac(0x33), a.peers[0].remote)]);
    }
}

#[test]
fn announcement_updates_the_next_hop_mac_at_once_and_is_then_verified() {
    for family in BOTH {
        let (mut world, table, next_hop) = alone(family);
        deliver(&mut world, &table, mac(0x20), &Incoming::Reply);
        assert_eq!(world.state(0), NeighborState::Reachable);
        world.clear();
        deliver(&mut world, &table, mac(0x33), &Incoming::Announcement);
        assert_eq!(world.events(0), [resolved(mac(0x33), next_hop)]);
        assert_eq!(world.state(0), NeighborState::Stale);
        world.clear();
        world.run(4999 * MS);
        assert_eq!(times(&world, is_solicitation), []);
        world.run(MS);
        assert_eq!(times(&world, is_solicitation).len(), 1);
        assert_eq!(world.state(0), NeighborState::Probe);
        deliver(&mut world, &table, mac(0x33), &Incoming::Reply);
        assert_eq!(world.state(0), NeighborState::Reachable);
    }
}

#[test]
fn solicitation_from_a_next_hop_resolves_it_as_stale() {
    for family in BOTH {
        let (mut world, table, next_hop) = alone(family);
        deliver(&mut world, &table, mac(0x20), &Incoming::Solicitation);
        assert_eq!(world.events(0), [resolved(mac(0x20), next_hop)]);
        assert_eq!(world.state(0), NeighborState::Stale);
        // A solicitation does not confirm reachability: it does not show that our frames arrive.
        deliver(&mut world, &table, mac(0x20), &Incoming::Solicitation);
        assert_eq!(world.state(0), NeighborState::Stale);
    }
}

#[test]
fn unsolicited_reply_does_not_confirm_reachability() {
    for family in BOTH {
        let (mut world, table, _) = alone(family);
        deliver(&mut world, &table, mac(0x20), &Incoming::Reply);
        world.run(10 * S);
        let since = world.neighbor(0).since;
        // A second reply to one solicitation, with another MAC: the MAC is used, but the entry becomes stale.
        deliver(&mut world, &table, mac(0x33), &Incoming::Reply);
        assert_eq!(world.state(0), NeighborState::Stale);
        assert!(world.neighbor(0).since > since);
    }
}

#[test]
fn rfc_4861_section_7_2_5_advertisement_flags_update_the_entry() {
    let old = mac(0x20);
    let new = mac(0x33);
    // Columns: flags, MAC, and the result for a reachable neighbour with MAC `old` and no pending solicitation.
    let cases = [
        (0x00, Some(old), (old, NeighborState::Reachable)),
        (0x00, Some(new), (old, NeighborState::Stale)),
        (0x00, None, (old, NeighborState::Reachable)),
        (0x20, Some(old), (old, NeighborState::Reachable)),
        (0x20, Some(new), (new, NeighborState::Stale)),
        (0x20, None, (old, NeighborState::Reachable)),
        (0x40, Some(new), (old, NeighborState::Stale)),
        (0x60, Some(new), (new, NeighborState::Stale)),
    ];
    for (flags, mac, expected) in cases {
        let (mut world, table, _) = alone(6);
        deliver(&mut world, &table, old, &Incoming::Reply);
        deliver(&mut world, &table, old, &Incoming::Advertisement { flags, mac });
        let view = world.neighbor(0);
        assert_eq!((view.mac.unwrap(), view.state), expected, "{flags:#x} {mac:?}");
    }
    // The results for an unresolved neighbour with a pending solicitation.
    let cases = [
        (0x40, None, (None, NeighborState::Incomplete)),
        (0x00, Some(new), (Some(new), NeighborState::Stale)),
        (0x40, Some(new), (Some(new), NeighborState::Reachable)),
    ];
    for (flags, mac, expected) in cases {
        let (mut world, table, _) = alone(6);
        deliver(&mut world, &table, new, &Incoming::Advertisement { flags, mac });
        let view = world.neighbor(0);
        assert_eq!((view.mac, view.state), expected, "{flags:#x} {mac:?}");
    }
    // The results for a neighbour that is being probed: only a solicited advertisement ends the probing.
    let cases = [
        (0x20, Some(old), (old, NeighborState::Probe)),
        (0x40, None, (old, NeighborState::Reachable)),
        (0x60, Some(new), (new, NeighborState::Reachable)),
        (0x40, Some(new), (old, NeighborState::Probe)),
    ];
    for (flags, mac, expected) in cases {
        let (mut world, table, _) = alone(6);
        deliver(&mut world, &table, old, &Incoming::Solicitation);
        world.run(5 * S);
        assert_eq!(world.state(0), NeighborState::Probe);
        deliver(&mut world, &table, old, &Incoming::Advertisement { flags, mac });
        let view = world.neighbor(0);
        assert_eq!((view.mac.unwrap(), view.state), expected, "{flags:#x} {mac:?}");
    }
}

#[test]
fn neighbor_table_holds_only_next_hops_under_an_arp_flood() {
    let (mut world, _, _) = alone(4);
    world.run(S);
    for number in 0..20_000_u32 {
        let [_, _, high, low] = number.to_be_bytes();
        let from = MacAddr::new([2, 1, 0, 0, high, low]);
        let arp = Arp {
            operation: 1 + u16::from(low & 1),
            sender_mac: from,
            sender: [10, 1, high, low].into(),
            target_mac: MacAddr::ZERO,
            target: [10, 1, low, high].into(),
        };
        let sent = world.answers(0, |world| {
            world.inject(0, 0, &arp.frame(MacAddr::BROADCAST, from));
        });
        assert_eq!(sent, [] as [Vec<u8>; 0]);
    }
    assert_eq!(world.hosts[0].machine.neighbors().count(), 1);
    assert_eq!(world.events(0), []);
}

#[test]
fn carrier_loss_clears_neighbours_and_recovery_resolves_them_again() {
    let [a, b] = pair(4, None);
    let mut world = World::new();
    world.host(&a, &[0]);
    world.host(&b, &[0]);
    world.run(S);
    world.clear();
    world.configure_links(0, &a, &[false]);
    assert_eq!(world.events(0), [unresolved(a.peers[0].remote)]);
    world.run(60 * S);
    assert_eq!(times(&world, is_solicitation), []);
    world.configure(0, &a);
    world.run(3 * MS);
    assert_eq!(world.events(0).last(), Some(&resolved(mac(0x20), a.peers[0].remote)));
}

#[test]
fn neighbours_stay_resolved_when_link_ids_change() {
    let [a, b] = pair(4, None);
    let mut world = World::new();
    world.host(&a, &[0, 0]);
    world.host(&b, &[0]);
    world.run(S);
    world.clear();
    let mut other = a.clone();
    other.links.insert(0, table(1, vec![link(7, &["203.0.113.1/24"])], vec![]).links.remove(0));
    other.peers[0].paths[0].link = UnderlayId(1);
    world.configure_links(0, &other, &[false, true]);
    let next_hop = a.peers[0].remote;
    let again = Action::Resolved { link: UnderlayId(1), next_hop, mac: mac(0x20) };
    assert_eq!(world.events(0), [again]);
    assert_eq!(times(&world, is_solicitation), []);
    assert_eq!(world.state(0), NeighborState::Reachable);
}

#[test]
fn next_hop_that_no_path_uses_is_removed_from_the_neighbor_table() {
    let [a, b] = pair(4, None);
    let mut world = World::new();
    world.host(&a, &[0]);
    world.host(&b, &[0]);
    world.run(S);
    let mut other = a.clone();
    other.peers[0].paths.clear();
    world.configure(0, &other);
    assert_eq!(world.hosts[0].machine.neighbors().count(), 0);
}

#[test]
fn arp_request_uses_the_source_address_in_the_next_hops_prefix() {
    let links = vec![link(0, &["192.0.2.1/24", "198.51.100.1/24"])];
    let far = peer("far", "192.0.2.1", "203.0.113.1", &[(0, "198.51.100.254")]);
    let mut world = World::new();
    world.host(&table(1, links, vec![far]), &[0]);
    let request =
        &world.hosts[0].sent.iter().find(|(_, _, frame)| is_solicitation(frame)).unwrap().2;
    assert_eq!(ip("198.51.100.1"), IpAddr::from(arp(request).unwrap().sender));
}
