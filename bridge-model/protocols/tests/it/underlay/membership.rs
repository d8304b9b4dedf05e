//! Tests of joining, refreshing and leaving flood groups: RFC 3376 and RFC 3810, with their older versions.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use bridge_model::compile::UnderlayTable;
use bridge_model::types::{InterfaceId, UnderlayId};
use protocols::underlay::Action;
use wire::ip::{Header, Packet};
use wire::membership::group_mac;
use wire::neighbor::icmpv6_checksum;
use wire::{checksum, ethernet};

use super::neighbor::BOTH;
use super::world::{MS, S, World, gap, ip, link, mac, table};

/// The kind of record that a report has for one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RecordKind {
    Member,
    Join,
    Leave,
    /// A membership report of IGMP version 2 or MLD version 1.
    OlderReport,
    OlderLeave,
    /// A membership report of IGMP version 1.
    OldestReport,
}

#[derive(Clone, Copy, PartialEq)]
enum Querier {
    Newest,
    Older,
    Oldest,
}

fn group(family: u8, number: u16) -> IpAddr {
    let [high, low] = number.to_be_bytes();
    if family == 4 { [239, 1, high, low].into() } else { [0xff05, 0, 0, 0, 0, 0, 1, number].into() }
}

/// Returns a table that joins `count` flood groups. The kernel owns the link, so no other group is joined.
fn joining(family: u8, count: u16) -> UnderlayTable {
    let mut table = table(1, vec![link(0, &["192.0.2.1/24", "2001:db8::1/64"])], Vec::new());
    table.links[0].kernel = Some(InterfaceId(9));
    table.groups.joined = (0..count).map(|number| (UnderlayId(0), group(family, number))).collect();
    table
}

/// Returns a host that has finished sending its unsolicited reports.
fn member(table: &UnderlayTable) -> World {
    let mut world = World::new();
    world.host(table, &[0]);
    world.run(5 * S);
    world.clear();
    world
}

/// Delivers a query with a response time of two seconds, or ten in IGMP version 1.
fn send_query(world: &mut World, family: u8, querier: Querier, about: Option<IpAddr>) {
    let raw = |address: IpAddr| match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    };
    let (from, all, any, mut message) = if family == 4 {
        let code = if querier == Querier::Oldest { 0 } else { 20 };
        ("192.0.2.254", "224.0.0.1", "0.0.0.0", vec![0x11, code, 0, 0])
    } else {
        ("fe80::fe", "ff02::1", "::", vec![130, 0, 0, 0, 0x07, 0xd0, 0, 0])
    };
    let (from, to) = (ip(from), about.unwrap_or(ip(all)));
    message.extend(raw(about.unwrap_or(ip(any))));
    if querier == Querier::Newest {
        message.extend([5, 125, 0, 0]);
    }
    let (sum, protocol, options) = if family == 4 {
        (checksum::internet(&message), 2, &[][..])
    } else {
        (icmpv6_checksum(from, to, &message), 0, &[58, 0, 5, 2, 0, 0, 1, 0][..])
    };
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let header = Header::new(from, to, protocol, 1);
    let packet = header.packet(&[options, &message].concat()).unwrap();
    world.inject(
        0,
        0,
        &ethernet::build(group_mac(to), mac(0xfe), &[], header.ether_type(), &packet),
    );
}

fn records(frame: &[u8]) -> Vec<(IpAddr, RecordKind)> {
    let ether_type = u16::from_be_bytes([frame[12], frame[13]]);
    let Some(Ok(packet)) = Packet::parse(ether_type, &frame[14..]) else { return Vec::new() };
    let (message, len) = match packet.protocol {
        2 => (packet.payload, 4),
        0 => (&packet.payload[8..], 16),
        _ => return Vec::new(),
    };
    let last = |bytes: &[u8]| {
        let raw = &bytes[bytes.len() - len..];
        let v6 = |_| IpAddr::from(<[u8; 16]>::try_from(raw).unwrap());
        <[u8; 4]>::try_from(raw).map_or_else(v6, IpAddr::from)
    };
    let record = |bytes: &[u8]| {
        (
            last(bytes),
            [RecordKind::Member, RecordKind::Leave, RecordKind::Join][usize::from(bytes[0]) - 2],
        )
    };
    match message[0] {
        0x22 | 143 => message[8..].chunks(4 + len).map(record).collect(),
        0x16 | 131 => vec![(last(message), RecordKind::OlderReport)],
        0x17 | 132 => vec![(last(message), RecordKind::OlderLeave)],
        0x12 => vec![(last(message), RecordKind::OldestReport)],
        other => panic!("a message of type {other}"),
    }
}

/// Runs for `time`, and returns all records sent since the last clear.
fn reports(world: &mut World, time: Duration) -> Vec<(IpAddr, RecordKind)> {
    world.run(time);
    let reported = world.hosts[0].sent.iter().flat_map(|(_, _, frame)| records(frame)).collect();
    world.clear();
    reported
}

#[test]
fn group_join_and_leave_are_sent_three_times_and_join_is_refreshed_without_querier() {
    for family in BOTH {
        let (mut world, first) = (member(&joining(family, 0)), group(family, 0));
        world.configure(0, &joining(family, 1));
        assert_eq!(reports(&mut world, MS), [(first, RecordKind::Join)]);
        assert_eq!(reports(&mut world, 40 * S), [(first, RecordKind::Join); 2]);
        world.configure(0, &joining(family, 1));
        assert_eq!(reports(&mut world, 5 * S), [], "the same table is no news");
        assert_eq!(reports(&mut world, 20 * S), [(first, RecordKind::Join)]);
        world.configure(0, &joining(family, 0));
        assert_eq!(reports(&mut world, 600 * S), [(first, RecordKind::Leave); 3]);
    }
}

#[test]
fn groups_are_rejoined_on_link_up_and_left_on_shutdown() {
    for family in BOTH {
        let (table, first) = (joining(family, 1), group(family, 0));
        let mut world = member(&table);
        world.configure_links(0, &table, &[false]);
        assert_eq!(reports(&mut world, 100 * S), []);
        world.configure(0, &table);
        assert_eq!(reports(&mut world, MS), [(first, RecordKind::Join)]);
        let machine = &mut world.hosts[0].machine;
        machine.shutdown(world.now);
        let Some(Action::Send { frame, .. }) = machine.poll() else { panic!("no leave") };
        assert_eq!(records(&frame), [(first, RecordKind::Leave)]);
    }
}

#[test]
fn groups_are_rejoined_when_the_link_moves_to_another_lag_member() {
    for family in BOTH {
        let mut world = member(&joining(family, 1));
        world.hosts[0].machine.announce_again(world.now, UnderlayId(0));
        assert_eq!(reports(&mut world, MS), [(group(family, 0), RecordKind::Join)]);
    }
}

#[test]
fn query_is_answered_once_within_its_response_time_for_the_queried_groups() {
    for family in BOTH {
        let mut world = member(&joining(family, 2));
        let [first, second] = [0, 1].map(|number| (group(family, number), RecordKind::Member));
        send_query(&mut world, family, Querier::Newest, None);
        send_query(&mut world, family, Querier::Newest, None);
        assert_eq!(reports(&mut world, 2 * S), [first, second]);
        send_query(&mut world, family, Querier::Newest, Some(second.0));
        assert_eq!(reports(&mut world, 2 * S), [second]);
        send_query(&mut world, family, Querier::Newest, Some(group(family, 7)));
        send_query(&mut world, 10 - family, Querier::Newest, None);
        assert_eq!(reports(&mut world, 10 * S), []);
        // The querier's robustness variable makes the host report each change five times.
        world.configure(0, &joining(family, 1));
        assert_eq!(reports(&mut world, 10 * S), [(second.0, RecordKind::Leave); 5]);
    }
}

#[test]
fn reports_use_an_older_queriers_version_until_it_is_silent_for_260_s() {
    for family in BOTH {
        let mut world = member(&joining(family, 1));
        let (first, asked) = (group(family, 0), world.now);
        send_query(&mut world, family, Querier::Older, None);
        assert_eq!(reports(&mut world, 2 * S), [(first, RecordKind::OlderReport)]);
        send_query(&mut world, family, Querier::Newest, None);
        assert_eq!(reports(&mut world, 2 * S), [(first, RecordKind::OlderReport)]);
        world.run_to(asked + 259 * S);
        world.clear();
        world.configure(0, &joining(family, 0));
        let leaves = reports(&mut world, 1500 * MS);
        assert_eq!(leaves, [(first, RecordKind::OlderLeave), (first, RecordKind::Leave)]);
    }
}

#[test]
fn igmp_v1_querier_takes_precedence_over_v2_and_gets_no_leave() {
    let mut world = member(&joining(4, 0));
    send_query(&mut world, 4, Querier::Oldest, None);
    send_query(&mut world, 4, Querier::Older, None);
    world.configure(0, &joining(4, 1));
    assert_eq!(reports(&mut world, 10 * S), [(group(4, 0), RecordKind::OldestReport); 3]);
    world.configure(0, &joining(4, 0));
    assert_eq!(reports(&mut world, 10 * S), []);
}

#[test]
fn the_solicited_node_group_is_reported_to_an_older_querier_too() {
    let mut world = member(&table(1, vec![link(0, &["2001:db8::1/64"])], Vec::new()));
    send_query(&mut world, 6, Querier::Older, None);
    assert_eq!(reports(&mut world, 2 * S), [(ip("ff02::1:ff00:1"), RecordKind::OlderReport)]);
}

#[test]
fn thousand_groups_are_reported_in_time_in_paced_bursts() {
    for (family, querier, frames) in [(4, Querier::Newest, 6), (6, Querier::Older, 1000)] {
        let mut world = member(&joining(family, 1000));
        send_query(&mut world, family, querier, None);
        world.run(2 * S);
        let times: Vec<Duration> = world.hosts[0].sent.iter().map(|(at, ..)| *at).collect();
        assert_eq!(times.len(), frames);
        assert!(times.windows(17).all(|run| gap(run[0], run[16]) >= 10 * MS));
        let groups: BTreeSet<IpAddr> =
            reports(&mut world, MS).iter().map(|reported| reported.0).collect();
        assert_eq!(groups.len(), 1000);
    }
}
