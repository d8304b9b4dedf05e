//! Tests of path liveness between two hosts that each have a link to each of two routers.

use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use protocols::underlay::{Action, PathState, Spread};
use wire::bfd::{Control, PathTrailer};
use wire::icmp::Message;
use wire::ip::{Datagram, PROTOCOL_UDP, Packet};

use super::neighbor::BOTH;
use super::world::{MS, Router, S, World, link, peer, routed, table, watched};

use PathState::{HoldDown, Lost, NextHopSilent, Up};

/// The detection time of the BFD sessions, and the time that packets spend on the way.
const DETECTION: Duration = Duration::from_millis(300 + 6);

/// The kind of peer that the first host sees in the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Host,
    /// A host of a release that knows no path trailer.
    OldHost,
    VtepWithBfd,
    Vtep,
}

struct Fabric {
    world: World,
    tables: [UnderlayTable; 2],
}

impl Fabric {
    /// Link `n` of host `h` is on segment `2 * h + n`, and leads to router `n`.
    fn new(family: u8, kind: Kind) -> Self {
        let address = |network: u8, last: u8| match family {
            4 => format!("10.0.{network}.{last}"),
            _ => format!("2001:db8:{network}::{last}"),
        };
        let host = |me: u8| {
            let segments = [2 * me, 2 * me + 1];
            let routers = segments.map(|segment| address(segment, 254));
            let via = [(0, routers[0].as_str()), (1, routers[1].as_str())];
            let mut far = peer("far", &address(9, 1 + me), &address(9, 2 - me), &via);
            far.is_host = kind == Kind::Host || kind == Kind::OldHost && me == 0;
            if kind != Kind::Vtep {
                far = watched(far, 100, 3);
            }
            let len = if family == 4 { 24 } else { 64 };
            let prefix = |segment| format!("{}/{len}", address(segment, 1));
            let links = vec![link(0, &[&prefix(segments[0])]), link(1, &[&prefix(segments[1])])];
            table(1 + me, links, vec![far])
        };
        let mut fabric = Self { world: World::new(), tables: [host(0), host(1)] };
        fabric.repair();
        fabric.world.host(&fabric.tables[0], &[0, 1]);
        fabric.world.host(&fabric.tables[1], &[2, 3]);
        fabric.world.run(3 * S);
        assert_eq!(fabric.paths(0), [(Up, true); 2]);
        fabric.world.clear();
        fabric
    }

    fn repair(&mut self) {
        let router = |side: usize| {
            let hosts = self.tables.iter().zip([side, 2 + side]);
            Router {
                addresses: hosts
                    .clone()
                    .map(|(table, segment)| (segment, table.peers[0].paths[side].next_hop))
                    .collect(),
                end_hosts: hosts
                    .map(|(table, segment)| {
                        (table.peers[0].local, (segment, table.links[side].mac))
                    })
                    .collect(),
                mtu: 1500,
                sends_too_big: false,
            }
        };
        self.world.routers = vec![router(0), router(1)];
    }

    /// Makes a router drop the packets for one host. It still answers ARP and ND.
    fn cut(&mut self, router: usize, to: usize) {
        self.world.routers[router].end_hosts.remove(&self.tables[to].peers[0].local);
    }

    fn paths(&self, host: usize) -> Vec<(PathState, bool)> {
        paths(&self.world, host)
    }

    #[track_caller]
    fn await_paths(&mut self, time: Duration, wanted: [(PathState, bool); 2]) -> Duration {
        self.world.until(time, |world| paths(world, 0) == wanted)
    }

    /// Returns the links that each change of the selection left in use.
    fn selections(&self, host: usize) -> Vec<Vec<u16>> {
        let links = |action| match action {
            Action::Paths { used, .. } => Some(used.iter().map(|path| path.link.0).collect()),
            _ => None,
        };
        self.world.events(host).into_iter().filter_map(links).collect()
    }

    fn has_session_failed(&self) -> bool {
        let mut events = (0..2).flat_map(|host| self.world.events(host));
        events.any(|action| matches!(action, Action::PeerDown { .. }))
    }
}

fn paths(world: &World, host: usize) -> Vec<(PathState, bool)> {
    world.view(host).paths.iter().map(|path| (path.state, path.is_used)).collect()
}

fn packet(frame: &[u8]) -> Option<Packet<'_>> {
    Packet::parse(u16::from_be_bytes([frame[12], frame[13]]), &frame[14..])?.ok()
}

/// Returns the UDP payload of a BFD packet.
fn bfd(frame: &[u8]) -> Option<&[u8]> {
    let packet = packet(frame).filter(|packet| packet.protocol == PROTOCOL_UDP)?;
    Some(Datagram::parse(packet.payload)?.payload).filter(|bytes| Control::parse(bytes).is_some())
}

fn is_short_ping(frame: &[u8]) -> bool {
    let is_request = |packet| matches!(Message::parse(&packet), Some(Message::EchoRequest { .. }));
    frame.len() < 100 && packet(frame).is_some_and(is_request)
}

/// Counts the frames of host 0 for which `wanted` holds.
fn count(world: &World, wanted: impl Fn(&[u8]) -> bool) -> usize {
    world.hosts[0].sent.iter().filter(|(_, _, frame)| wanted(frame)).count()
}

#[test]
fn flows_leave_a_failed_path_within_the_detection_time_and_return_after_the_hold_down() {
    for kind in [Kind::Host, Kind::OldHost, Kind::VtepWithBfd] {
        for (family, phase) in BOTH.into_iter().flat_map(|one| (0..8).map(move |at| (one, at))) {
            let mut fabric = Fabric::new(family, kind);
            fabric.world.run(phase * 13 * MS);
            fabric.cut(0, 0);
            fabric.cut(0, 1);
            fabric.await_paths(DETECTION, [(Lost, false), (Up, true)]);
            fabric.world.run(10 * S);
            fabric.repair();
            fabric.await_paths(DETECTION, [(HoldDown, false), (Up, true)]);
            let held = fabric.await_paths(6 * S, [(Up, true); 2]);
            assert!((4999 * MS..=5001 * MS).contains(&held), "{held:?}");
            assert_eq!(fabric.selections(0), [vec![1], vec![0, 1]], "{kind:?}");
            assert_eq!(fabric.world.view(0).paths[0].failures, 1);
            assert!(!fabric.has_session_failed(), "{kind:?}");
        }
    }
}

#[test]
fn one_way_faults_between_hosts_fail_only_the_paths_that_drop_packets() {
    for family in BOTH {
        let mut fabric = Fabric::new(family, Kind::Host);
        fabric.cut(0, 0);
        fabric.world.run(10 * S);
        assert!(fabric.selections(0).is_empty());
        assert_eq!(fabric.paths(1), [(Lost, false), (Up, true)]);
        // Each router now works in one direction only.
        fabric.cut(1, 1);
        fabric.await_paths(DETECTION, [(Up, true), (Lost, false)]);
        fabric.world.run(10 * S);
        assert_eq!([fabric.selections(0), fabric.selections(1)], [[[0]], [[1]]]);
        assert!(!fabric.has_session_failed());
    }
}

#[test]
fn peer_that_dies_and_returns_fails_no_path() {
    for kind in [Kind::Host, Kind::OldHost, Kind::Vtep] {
        let mut fabric = Fabric::new(4, kind);
        fabric.world.hosts[1].is_running = false;
        fabric.world.run(20 * S);
        fabric.world.restart(1, &fabric.tables[1]);
        fabric.world.run(20 * S);
        assert!(fabric.selections(0).is_empty(), "{kind:?}");
    }
}

#[test]
fn path_in_hold_down_takes_over_when_the_other_fails() {
    let mut fabric = Fabric::new(4, Kind::Host);
    fabric.cut(0, 1);
    fabric.world.run(S);
    fabric.repair();
    fabric.world.run(S);
    fabric.cut(1, 1);
    fabric.await_paths(DETECTION, [(HoldDown, true), (Lost, false)]);
    assert!(!fabric.has_session_failed());
}

#[test]
fn last_path_is_used_even_if_it_is_lost() {
    let mut fabric = Fabric::new(4, Kind::Host);
    fabric.cut(0, 1);
    fabric.world.run(S);
    fabric.world.configure_links(0, &fabric.tables[0], &[true, false]);
    assert_eq!(fabric.paths(0)[0], (Lost, true));
}

#[test]
fn session_comes_up_while_one_path_is_dead() {
    for kind in [Kind::Host, Kind::VtepWithBfd] {
        for router in 0..2 {
            let mut fabric = Fabric::new(6, kind);
            for host in 0..2 {
                fabric.cut(router, host);
                fabric.world.restart(host, &fabric.tables[host]);
            }
            fabric.world.run(6 * S);
            assert_eq!(fabric.paths(0)[router], (Lost, false));
            assert_eq!(fabric.world.view(0).bfd.unwrap().ups, 1);
        }
    }
}

#[test]
fn path_added_by_a_route_is_held_down_and_verdicts_follow_their_paths() {
    let mut fabric = Fabric::new(4, Kind::Host);
    let mut table = fabric.tables[0].clone();
    table.peers[0].paths.remove(0);
    fabric.world.configure(0, &table);
    fabric.world.run(S);
    fabric.world.configure(0, &fabric.tables[0]);
    assert_eq!(fabric.paths(0), [(HoldDown, false), (Up, true)]);
    fabric.await_paths(5001 * MS, [(Up, true); 2]);

    fabric.cut(0, 1);
    fabric.world.run(S);
    let mut table = fabric.tables[0].clone();
    table.peers[0].paths.reverse();
    fabric.world.configure(0, &table);
    for _ in 0..100 {
        assert_eq!(fabric.paths(0), [(Up, true), (Lost, false)]);
        fabric.world.run(10 * MS);
    }
}

#[test]
fn pings_find_a_failed_path_to_a_peer_without_bfd() {
    for family in BOTH {
        let mut fabric = Fabric::new(family, Kind::Vtep);
        fabric.cut(1, 1);
        fabric.await_paths(4010 * MS, [(Up, true), (Lost, false)]);
        // Once the peer answers no pings at all, the verdict cannot be revised, and expires.
        fabric.world.passes = Box::new(|delivery| !is_short_ping(delivery.frame));
        fabric.await_paths(45 * S, [(Up, true); 2]);
    }
}

#[test]
fn peer_that_rate_limits_pings_fails_no_path() {
    for every in [2, 3, 7] {
        let mut fabric = Fabric::new(4, Kind::Vtep);
        let mut pings = 0;
        fabric.world.passes = Box::new(move |delivery| {
            let counts = delivery.to == 1 && is_short_ping(delivery.frame);
            pings += i32::from(counts);
            !counts || pings % every == 0
        });
        fabric.world.run(120 * S);
        assert!(fabric.selections(0).is_empty(), "{every}");
    }
}

#[test]
fn flows_leave_a_silent_router_within_two_seconds_without_bfd_or_pings() {
    for family in BOTH {
        let mut fabric = Fabric::new(family, Kind::Vtep);
        fabric.world.passes = Box::new(|delivery| !is_short_ping(delivery.frame));
        fabric.world.run(5 * S);
        fabric.world.routers[0].addresses.clear();
        fabric.await_paths(2010 * MS, [(NextHopSilent, false), (Up, true)]);
        fabric.world.run(60 * S);
        fabric.repair();
        fabric.await_paths(S, [(HoldDown, false), (Up, true)]);
        fabric.await_paths(5001 * MS, [(Up, true); 2]);
    }
}

#[test]
fn silent_next_hop_of_the_only_path_stays_in_use() {
    let (mut world, _) = routed(4, None, 1500);
    world.run(3 * S);
    world.clear();
    world.routers[0].addresses.clear();
    world.until(2010 * MS, |world| world.neighbor(0).is_silent);
    world.run(5 * S);
    assert_eq!(paths(&world, 0), [(NextHopSilent, true)]);
    assert_eq!(world.events(0), []);
}

#[test]
fn only_hosts_that_acknowledge_probes_get_copies_of_bfd_packets() {
    for (kind, copies) in [(Kind::Host, 2), (Kind::OldHost, 1), (Kind::VtepWithBfd, 1)] {
        let mut fabric = Fabric::new(4, kind);
        fabric.world.run(10 * S);
        let sent = count(&fabric.world, |frame| bfd(frame).is_some());
        assert!((100 * copies..=134 * copies).contains(&sent), "{kind:?} {sent}");
        let longer = count(&fabric.world, |frame| bfd(frame).is_some_and(|bytes| bytes.len() > 24));
        assert_eq!(longer, if kind == Kind::VtepWithBfd { 0 } else { sent });
        assert_eq!(count(&fabric.world, is_short_ping) == 0, kind == Kind::Host);
    }
}

#[test]
fn peer_with_one_path_gets_no_probes() {
    let (mut world, _) = routed(4, Some((100, 3)), 1500);
    world.run(10 * S);
    assert_eq!(count(&world, |frame| bfd(frame).and_then(PathTrailer::parse).is_some()), 0);
    assert_eq!(count(&world, is_short_ping), 0);
}

#[test]
fn pings_to_a_thousand_peers_stay_under_400_a_second() {
    let mut fabric = Fabric::new(4, Kind::Vtep);
    let mut table = fabric.tables[0].clone();
    let via = [(0, "10.0.0.254"), (1, "10.0.1.254")];
    let far = |number: u16| {
        let remote = format!("10.1.{}.{}", number / 250, 1 + number % 250);
        peer(&format!("far-{number}"), "10.0.9.1", &remote, &via)
    };
    table.peers = (0..1000).map(far).collect();
    fabric.world.configure(0, &table);
    fabric.world.run(12 * S);
    // The path MTU checks of silent peers add two short pings to every three long ones.
    let long = count(&fabric.world, |frame| frame.len() > 1000);
    let probes = count(&fabric.world, is_short_ping) - long * 2 / 3;
    assert!((12 * 300..12 * 400).contains(&probes), "{probes}");
}

#[test]
fn message_by_all_paths_arrives_before_a_fault_is_detected() {
    for router in 0..2 {
        let mut fabric = Fabric::new(4, Kind::Host);
        let to = fabric.tables[0].peers[0].remote;
        let deliver = |fabric: &mut Fabric, spread| {
            fabric.world.clear();
            fabric.world.hosts[0].machine.send_message(fabric.world.now, to, b"beat", spread);
            fabric.world.settle(0);
            fabric.world.run(5 * MS);
            let events = fabric.world.events(1);
            events.iter().filter(|action| matches!(action, Action::Message { .. })).count()
        };
        assert_eq!(deliver(&mut fabric, Spread::OnePath), 1);
        fabric.cut(router, 1);
        assert_eq!(deliver(&mut fabric, Spread::AllPaths), 1);
        fabric.world.run(DETECTION);
        assert_eq!(deliver(&mut fabric, Spread::OnePath), 1);
    }
}
