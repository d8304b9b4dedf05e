//! Tests of path MTU discovery between two machines, through a router that either drops large packets silently or
//! reports its MTU.

use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use protocols::underlay::{Action, PathMtuState, PingRequest};
use wire::checksum;
use wire::ethernet;
use wire::icmp::{self, Message};
use wire::inner::InnerIp;
use wire::ip::{Datagram, Header, Packet};

use super::world::{MS, S, World, link, peer, routed, router_mac, table};
use crate::support::name;

/// Returns the size of the IP packet if the frame is a ping.
fn ping(frame: &[u8]) -> Option<usize> {
    let ether_type = u16::from_be_bytes([frame[12], frame[13]]);
    let packet = Packet::parse(ether_type, &frame[14..])?.ok()?;
    let Some(Message::EchoRequest { data, .. }) = Message::parse(&packet) else { return None };
    let inner = InnerIp::of(frame).unwrap();
    assert!(inner.dont_fragment);
    Some(inner.header_len + 8 + data.len())
}

/// Returns the times and sizes of the pings that host 0 sent, except the short ones.
fn pings(world: &World) -> Vec<(Duration, usize)> {
    let sent = world.hosts[0].sent.iter();
    let pings = sent.filter_map(|(at, _, frame)| Some((*at, ping(frame)?)));
    pings.filter(|(_, len)| *len > 64).collect()
}

/// Returns the path MTUs that host 0 reported, with their times.
fn mtus(world: &World) -> Vec<(Duration, u16)> {
    let events = world.hosts[0].events.iter();
    let mtu = |(at, action): &(Duration, Action)| match action {
        Action::PathMtu { name: peer, mtu } if *peer == name("far") => Some((*at, *mtu)),
        _ => None,
    };
    events.filter_map(mtu).collect()
}

/// Creates two hosts with links of `link_mtu`, and a router between them with `mtu`.
fn narrow(family: u8, link_mtu: u16, mtu: usize) -> (World, UnderlayTable) {
    let (mut world, [table, _]) = routed(family, None, link_mtu);
    world.routers[0].mtu = mtu;
    (world, table)
}

/// Raises both hosts' link MTU to 9000, and the router's to 4000.
fn widen(world: &mut World, tables: &mut [UnderlayTable; 2]) {
    world.routers[0].mtu = 4000;
    for (host, table) in tables.iter_mut().enumerate().rev() {
        table.links[0].mtu = 9000;
        world.configure(host, table);
    }
}

fn state(world: &World) -> (u16, PathMtuState) {
    let view = world.view(0).path_mtu;
    (view.mtu, view.state)
}

#[test]
fn path_with_full_link_mtu_is_checked_every_ten_seconds() {
    for family in [4, 6] {
        let (mut world, _) = narrow(family, 1500, 1500);
        world.run(2 * S);
        assert_eq!(state(&world), (1500, PathMtuState::Confirmed));
        world.run(1000 * S);
        assert_eq!(mtus(&world), []);
        assert!(world.view(0).paths[0].mtu_checked.unwrap() + 12 * S > world.now);
        let pings = pings(&world);
        assert!(pings.iter().all(|(_, len)| *len == 1500));
        assert!((92..=112).contains(&pings.len()), "{}", pings.len());
    }
}

#[test]
fn binary_search_finds_the_exact_mtu_of_a_black_hole() {
    for (family, link_mtu, mtu) in [
        (4, 1500, 1400),
        (4, 1500, 1499),
        (4, 1500, 577),
        (4, 1500, 600),
        (4, 9000, 1500),
        (4, 9000, 8999),
        (6, 1500, 1420),
        (6, 1500, 1281),
        (6, 9000, 1500),
    ] {
        let (mut world, _) = narrow(family, link_mtu, mtu);
        let took = world.until(30 * S, |world| !mtus(world).is_empty());
        assert_eq!(usize::from(mtus(&world)[0].1), mtu, "{family} {link_mtu}");
        // The first lost probes time out after a second each, and the later ones after 200 ms.
        assert!(took < 13 * S, "{took:?}");
        let mut sizes: Vec<_> = pings(&world).iter().map(|(_, len)| *len).collect();
        assert!(sizes.len() <= 3 * 14, "{sizes:?}");
        sizes.dedup();
        // The probed sizes are at most the link's MTU, one size per halving of the range, and one retry of the last
        // failed size.
        let span = usize::from(link_mtu) - if family == 4 { 576 } else { 1280 };
        let halvings = usize::try_from(span.ilog2()).unwrap() + 1;
        assert!(sizes.len() <= 2 + halvings, "{sizes:?}");
        assert_eq!(state(&world), (u16::try_from(mtu).unwrap(), PathMtuState::Confirmed));
        world.run(100 * S);
        assert_eq!(mtus(&world).len(), 1, "it stays");
    }
}

#[test]
fn search_finds_any_path_mtu_between_576_and_1500() {
    // The test is cheap enough to cover the whole range and its boundary values.
    for mtu in (576..1500).step_by(7).chain([577, 1279, 1280, 1498]) {
        let (mut world, _) = narrow(4, 1500, mtu);
        world.until(30 * S, |world| !mtus(world).is_empty());
        assert_eq!(usize::from(mtus(&world)[0].1), mtu);
    }
}

#[test]
fn icmp_too_big_for_a_probe_sets_the_mtu_without_a_search() {
    for family in [4, 6] {
        let (mut world, _) = narrow(family, 9000, 1400);
        world.routers[0].sends_too_big = true;
        world.until(2 * S, |world| !pings(world).is_empty());
        let took = world.until(S, |world| state(world) == (1400, PathMtuState::Confirmed));
        assert!(took <= 4 * world.delay + MS, "{took:?}");
        world.run(S);
        assert_eq!(mtus(&world).len(), 1);
        let sizes: Vec<_> = pings(&world).iter().map(|(_, len)| *len).collect();
        assert_eq!(sizes, [9000, 1400]);
    }
}

#[test]
fn mtu_increase_is_probed_every_ten_minutes_with_six_pings() {
    let (mut world, _) = narrow(4, 1500, 1400);
    world.until(30 * S, |world| !mtus(world).is_empty());
    world.clear();
    world.run(630 * S);
    assert_eq!(mtus(&world), []);
    let larger = pings(&world).into_iter().filter(|(_, len)| *len > 1400);
    let sizes: Vec<_> = larger.map(|(_, len)| len).collect();
    assert_eq!(sizes, [1500, 1500, 1500, 1401, 1401, 1401]);
    // Widen the path partly, and then to the link's MTU.
    world.routers[0].mtu = 1450;
    world.clear();
    world.run(630 * S);
    assert_eq!(mtus(&world).len(), 1);
    assert_eq!(mtus(&world)[0].1, 1450);
    world.routers[0].mtu = 1500;
    world.clear();
    world.run(630 * S);
    assert_eq!(mtus(&world).len(), 1);
    assert_eq!(mtus(&world)[0].1, 1500);
}

#[test]
fn raised_link_mtu_is_probed_at_once() {
    // First case: the path was not narrower than the link.
    let (mut world, mut tables) = routed(4, None, 1500);
    world.run(5 * S);
    widen(&mut world, &mut tables);
    world.until(15 * S, |world| mtus(world).last().is_some_and(|(_, mtu)| *mtu == 4000));
    // Second case: the path was narrower than the link.
    let (mut world, mut tables) = routed(4, None, 1500);
    world.routers[0].mtu = 1400;
    world.until(15 * S, |world| !mtus(world).is_empty());
    widen(&mut world, &mut tables);
    world.until(15 * S, |world| mtus(world).last().is_some_and(|(_, mtu)| *mtu == 4000));
    // A smaller link MTU applies at once, without a ping.
    tables[0].links[0].mtu = 1000;
    world.clear();
    world.configure(0, &tables[0]);
    assert_eq!(mtus(&world), [(world.now, 1000)]);
}

#[test]
fn operators_ping_finds_a_repaired_path_at_once() {
    for family in [4, 6] {
        let (mut world, table) = narrow(family, 1500, 1400);
        world.run(30 * S);
        world.routers[0].mtu = 1500;
        world.run(30 * S);
        assert_eq!(state(&world).0, 1400);

        let request = PingRequest { to: table.peers[0].remote, size: 84, timeout: S };
        world.hosts[0].machine.ping(world.now, request, &[]).unwrap();
        world.settle(0);
        world.run(2 * S);

        assert_eq!(state(&world).0, 1500, "IPv{family}");
    }
}

#[test]
fn path_mtu_decrease_is_detected_within_twenty_seconds() {
    let (mut world, _) = narrow(4, 1500, 1500);
    world.run(20 * S);
    world.routers[0].mtu = 1300;
    let took = world.until(30 * S, |world| !mtus(world).is_empty());
    assert_eq!(mtus(&world)[0].1, 1300);
    assert!(took < 19 * S, "{took:?}");
    // The search costs only a few pings; short ones are sent only after the first loss.
    let sent = world.hosts[0].sent.iter();
    let short = sent.filter(|(_, _, frame)| ping(frame) == Some(64)).count();
    assert!(short > 0 && short < pings(&world).len(), "{short}");
}

#[test]
fn a_peer_that_answers_no_pings_is_left_at_the_links_mtu() {
    let (mut world, _) = narrow(4, 1500, 1500);
    world.passes = Box::new(|delivery| ping(delivery.frame).is_none());
    world.run(600 * S);
    assert_eq!(mtus(&world), []);
    assert_eq!(state(&world), (1500, PathMtuState::Unknown));
}

#[test]
fn peer_failure_during_the_search_leaves_the_mtu_unchanged() {
    let (mut world, _) = narrow(4, 1500, 1400);
    world.until(15 * S, |world| state(world).1 == PathMtuState::Searching);
    world.hosts[1].is_running = false;
    world.run(60 * S);
    assert_eq!(mtus(&world), []);
    assert_eq!(state(&world), (1500, PathMtuState::Unknown));
    world.hosts[1].is_running = true;
    world.until(30 * S, |world| !mtus(world).is_empty());
    assert_eq!(mtus(&world)[0].1, 1400);
}

#[test]
fn occasional_probe_loss_does_not_change_the_mtu() {
    let (mut world, _) = narrow(4, 1500, 1500);
    let mut count = 0;
    // Only every third long ping arrives.
    world.passes = Box::new(move |delivery| {
        let is_ping = delivery.to == 1 && ping(delivery.frame).is_some_and(|len| len > 64);
        count += i32::from(is_ping);
        !is_ping || count % 3 == 0
    });
    world.run(1000 * S);
    assert_eq!(mtus(&world), []);
    assert_eq!(state(&world), (1500, PathMtuState::Confirmed));
}

#[test]
fn reply_with_wrong_length_source_or_id_is_ignored() {
    let answers: [fn(&UnderlayTable, u32) -> Vec<u8>; 3] = [
        |table, id| {
            let ends = (table.peers[0].remote, table.peers[0].local);
            icmp::echo(ends, true, id, &[0; 1471]).unwrap()
        },
        |table, id| {
            let ends = ("10.0.1.77".parse().unwrap(), table.peers[0].local);
            icmp::echo(ends, true, id, &[0; 1472]).unwrap()
        },
        |table, id| {
            let ends = (table.peers[0].remote, table.peers[0].local);
            icmp::echo(ends, true, id + 1, &[0; 1472]).unwrap()
        },
    ];
    for answer in answers {
        let (mut world, table) = narrow(4, 1500, 1500);
        world.passes = Box::new(|delivery| ping(delivery.frame).is_none());
        world.until(2 * S, |world| !pings(world).is_empty());
        let frame =
            &world.hosts[0].sent.iter().find(|(_, _, frame)| ping(frame).is_some()).unwrap().2;
        let packet = Packet::parse(0x0800, &frame[14..]).unwrap().unwrap();
        let Some(Message::EchoRequest { id, .. }) = Message::parse(&packet) else { panic!() };
        let packet = answer(&table, id);
        let frame = ethernet::build(table.links[0].mac, router_mac(0), &[], 0x0800, &packet);
        world.inject(0, 0, &frame);
        assert_eq!(state(&world), (1500, PathMtuState::Unknown));
    }
}

#[test]
fn timer_for_probing_a_larger_mtu_restarts_when_a_new_path_mtu_is_found() {
    let (mut world, _) = narrow(4, 1500, 1500);
    world.run(500 * S);
    world.routers[0].mtu = 1400;
    world.until(30 * S, |world| !mtus(world).is_empty());
    world.clear();
    world.run(599 * S);
    assert!(pings(&world).iter().all(|(_, len)| *len == 1400));
    world.run(20 * S);
    assert!(pings(&world).iter().any(|(_, len)| *len == 1500));
}

#[test]
fn mtu_search_triggered_by_random_loss_leaves_the_mtu_unchanged() {
    // `lost` long pings are lost in a row, while the short ones pass.
    for lost in [3, 4, 6, 9, 14] {
        let (mut world, _) = narrow(4, 1500, 1500);
        world.run(2 * S);
        let mut left = lost;
        world.passes = Box::new(move |delivery| {
            let is_long = delivery.to == 1 && ping(delivery.frame).is_some_and(|len| len > 64);
            let is_lost = is_long && left > 0;
            left -= i32::from(is_lost);
            !is_lost
        });
        world.until(20 * S, |world| state(world).1 == PathMtuState::Searching);
        world.until(30 * S, |world| state(world).1 != PathMtuState::Searching);
        assert_eq!(state(&world), (1500, PathMtuState::Confirmed), "{lost}");
        assert_eq!(mtus(&world), []);
    }
}

/// Delivers to host 0 a real or forged "too big" message about `packet`.
fn send_too_big(world: &mut World, table: &UnderlayTable, packet: &[u8], mtu: u16) {
    let ether_type = if packet[0] >> 4 == 4 { 0x0800 } else { 0x86dd };
    let (ours, theirs) = (table.links[0].mac, router_mac(0));
    let frame = ethernet::build(theirs, ours, &[], ether_type, packet);
    let complaint = icmp::too_big(&frame, mtu).unwrap();
    world.inject(0, 0, &complaint);
}

/// Builds a VXLAN packet of `len` bytes from host 0 to its peer.
pub(super) fn traffic(table: &UnderlayTable, port: u16, len: usize) -> Vec<u8> {
    let ends = (table.peers[0].local, table.peers[0].remote);
    let datagram = Datagram::build(ends, (50_000, port), &vec![0; len - 28], true).unwrap();
    Header::new(ends.0, ends.1, 17, 64).packet(&datagram).unwrap()
}

#[test]
fn icmp_too_big_for_tunnel_traffic_only_triggers_a_probe() {
    let (mut world, table) = narrow(4, 1500, 1500);
    world.run(3 * S);
    world.clear();
    let packet = traffic(&table, 4789, 1500);
    for _ in 0..100 {
        send_too_big(&mut world, &table, &packet, 1300);
        world.run(10 * MS);
    }
    assert_eq!(mtus(&world), []);
    assert_eq!(state(&world), (1500, PathMtuState::Confirmed));
    assert_eq!(pings(&world).len(), 1, "at most one check a second");
    // If the report is true, the ping gets a "too big" message too.
    world.routers[0].mtu = 1300;
    world.routers[0].sends_too_big = true;
    world.run(S);
    send_too_big(&mut world, &table, &packet, 1300);
    world.run(5 * MS);
    assert_eq!(mtus(&world).iter().map(|(_, mtu)| *mtu).collect::<Vec<_>>(), [1300]);
}

#[test]
fn icmp_too_big_quoting_a_packet_we_never_sent_is_ignored() {
    let (mut world, table) = narrow(4, 1500, 1500);
    world.run(3 * S);
    world.clear();
    let mut stranger = table.clone();
    stranger.peers[0].remote = "10.0.1.77".parse().unwrap();
    let mut spoofed = table.clone();
    spoofed.peers[0].local = "10.0.0.77".parse().unwrap();
    let good = traffic(&table, 4789, 1500);
    let guessed = {
        let ends = (table.peers[0].local, table.peers[0].remote);
        icmp::echo(ends, false, 0x1234_5678, &[0; 1472]).unwrap()
    };
    for (packet, mtu) in [
        (traffic(&stranger, 4789, 1500), 1300),
        (traffic(&table, 4788, 1500), 1300),
        // A packet that fits the reported MTU, and one that exceeds the link's MTU.
        (traffic(&table, 4789, 1300), 1300),
        (traffic(&table, 4789, 1501), 1300),
        (guessed, 1300),
    ] {
        send_too_big(&mut world, &table, &packet, mtu);
    }
    // An error that quotes a packet with another source address.
    let frame = ethernet::build(router_mac(0), table.links[0].mac, &[], 0x0800, &good);
    let mut complaint = icmp::too_big(&frame, 1300).unwrap();
    let message = &mut complaint[34..];
    message[8 + 12] ^= 1;
    message[2..4].fill(0);
    let sum = checksum::internet(message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    world.inject(0, 0, &complaint);
    world.run(5 * S);
    assert_eq!(pings(&world), []);
    assert_eq!(mtus(&world), []);
}

#[test]
fn icmp_too_big_with_an_invalid_mtu_starts_the_search() {
    for reported in [0, 67, 575, 1500, 1501] {
        let (mut world, table) = narrow(4, 1500, 1400);
        world.until(2 * S, |world| !pings(world).is_empty());
        let frame =
            &world.hosts[0].sent.iter().find(|(_, _, frame)| ping(frame).is_some()).unwrap().2;
        let packet = frame[14..].to_vec();
        send_too_big(&mut world, &table, &packet, reported);
        let took = world.until(30 * S, |world| !mtus(world).is_empty());
        assert_eq!(mtus(&world)[0].1, 1400, "{reported}");
        assert!(took < 15 * S, "{took:?}");
    }
}

#[test]
fn path_mtu_is_never_below_576_for_ipv4_or_1280_for_ipv6() {
    for (family, mtu, least) in [(4, 575, 576), (4, 68, 576), (6, 1279, 1280), (6, 1200, 1280)] {
        for sends_too_big in [false, true] {
            let (mut world, _) = narrow(family, 1500, mtu);
            world.routers[0].sends_too_big = sends_too_big;
            world.run(60 * S);
            assert_eq!(mtus(&world).iter().map(|(_, mtu)| *mtu).collect::<Vec<_>>(), [least]);
        }
    }
}

#[test]
fn path_mtu_to_an_external_vtep_is_applied() {
    for (family, sends_too_big) in [(4, false), (4, true), (6, false), (6, true)] {
        let (mut world, mut table) = narrow(family, 1500, 1400);
        world.routers[0].sends_too_big = sends_too_big;
        table.peers[0].is_host = false;
        world.configure(0, &table);
        world.run(60 * S);
        assert_eq!(state(&world), (1400, PathMtuState::Confirmed));
        table.peers = Vec::new().into();
        world.configure(0, &table);
        assert_eq!(reported(&world), [1400, 1500]);
    }
}

fn reported(world: &World) -> Vec<u16> {
    mtus(world).iter().map(|(_, mtu)| *mtu).collect()
}

#[test]
fn mtu_to_a_peer_that_answers_no_pings_follows_the_routers_messages() {
    for family in [4, 6] {
        let (mut world, _) = narrow(family, 1500, 1400);
        world.routers[0].sends_too_big = true;
        world.passes = Box::new(|delivery| ping(delivery.frame).is_none());
        world.run(700 * S);
        assert_eq!(reported(&world), [1400]);
        for mtu in [1450, 1500] {
            world.routers[0].mtu = mtu;
            world.run(630 * S);
        }
        assert_eq!(reported(&world), [1400, 1450, 1500]);
    }
}

#[test]
fn icmp_too_big_for_tunnel_traffic_counts_until_the_peer_answers_pings() {
    let (mut world, table) = narrow(4, 1500, 1500);
    world.passes = Box::new(|delivery| ping(delivery.frame).is_none());
    world.run(5 * S);
    for mtu in [0, 575, 1300, 1400] {
        send_too_big(&mut world, &table, &traffic(&table, 4789, 1500), mtu);
    }
    world.run(60 * S);
    assert_eq!(reported(&world), [1300]);
    world.passes = Box::new(|_| true);
    world.run(15 * S);
    assert_eq!(reported(&world), [1300, 1500]);
}

#[test]
fn mtu_found_by_a_search_outlasts_a_long_outage_of_the_peer() {
    let (mut world, _) = narrow(4, 1500, 1400);
    world.until(30 * S, |world| !mtus(world).is_empty());
    world.hosts[1].is_running = false;
    world.run(1300 * S);
    assert_eq!(reported(&world), [1400]);
}

#[test]
fn pings_come_from_the_vtep_address_and_not_from_the_anycast_address() {
    let (mut world, mut table) = narrow(4, 1500, 1400);
    table.vteps = vec![table.peers[0].local];
    table.peers[0].local = "10.9.9.9".parse().unwrap();
    world.configure(0, &table);
    world.until(30 * S, |world| state(world) == (1400, PathMtuState::Confirmed));
}

#[test]
fn peer_mtu_is_the_smallest_of_its_paths() {
    let via = [(0, "10.0.0.254"), (1, "10.1.0.254")];
    let far = |me: u8| {
        let (local, remote) =
            if me == 1 { ("10.9.0.1", "10.9.0.2") } else { ("10.9.0.2", "10.9.0.1") };
        let host = peer("far", local, remote, &via);
        let net = |segment: u8| format!("10.{segment}.0.{me}/24");
        table(me, vec![link(0, &[&net(0)]), link(1, &[&net(1)])], vec![host])
    };
    let mut world = World::new();
    for (segment, next_hop) in [(0, "10.0.0.254"), (1, "10.1.0.254")] {
        world.routers.push(super::world::Router {
            addresses: vec![(segment, next_hop.parse().unwrap())],
            // Host 2 is on the same two segments.
            end_hosts: [
                ("10.9.0.2".parse().unwrap(), (segment, far(2).links[segment].mac)),
                ("10.9.0.1".parse().unwrap(), (segment, far(1).links[segment].mac)),
            ]
            .into(),
            mtu: 1500 - 100 * segment,
            sends_too_big: false,
        });
    }
    world.host(&far(1), &[0, 1]);
    world.host(&far(2), &[0, 1]);
    world.until(30 * S, |world| !mtus(world).is_empty());
    assert_eq!(mtus(&world)[0].1, 1400);
    // Without the narrow path, the link's MTU applies.
    let mut table = far(1);
    table.peers[0].paths.pop();
    world.clear();
    world.configure(0, &table);
    assert_eq!(mtus(&world), [(world.now, 1500)]);
}

#[test]
fn removing_a_peer_clears_its_path_mtu() {
    let (mut world, mut table) = narrow(4, 1500, 1400);
    world.until(30 * S, |world| !mtus(world).is_empty());
    world.clear();
    table.peers = Vec::new().into();
    world.configure(0, &table);
    assert_eq!(mtus(&world), [(world.now, 1500)]);
}
