//! Tests of the addresses for which a bridge with `neighborSuppression` replies (rules S5 to S8).

mod standby;
mod watch;

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Duration;

use bridge_model::compile::{HostView, InterfaceView, Numbering, compile};
use bridge_model::suppression::Handling;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, MacAddr, Tpid, VlanTag};
use proptest::prelude::*;
use proptest::sample::select;
use protocols::suppression::{
    Action, Binding, Cache, Domains, Entry, Key, Owner, Seeds, State, refresh,
};
use wire::neighbor::{Arp, Discovery, icmpv6_checksum, multicast_mac, solicited_node};
use wire::{ethernet, ip};

const WEB: Fid = Fid(3);
const DB: Fid = Fid(4);
const TRUNK: BridgePortId = BridgePortId(1);
const AGEING: Duration = Duration::from_secs(300);
const INSTANT: Duration = Duration::from_nanos(1);
const V4: &str = "10.0.0.1";
const V6: &str = "fe80::1";
const ALL_NODES: Ipv6Addr = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
const HOST: u8 = Discovery::OVERRIDE;
const ROUTER: u8 = Discovery::OVERRIDE | Discovery::ROUTER;

const fn mac(last: u8) -> MacAddr {
    MacAddr::new([2, 0, 0, 0, 0, last])
}

fn arp(operation: u16, sender_mac: MacAddr, sender: &str, target: &str) -> Vec<u8> {
    let (sender, target) = (sender.parse().unwrap(), target.parse().unwrap());
    let arp = Arp { operation, sender_mac, sender, target_mac: MacAddr::ZERO, target };
    arp.frame(MacAddr::BROADCAST, sender_mac)
}

/// Builds an ARP reply for [`V4`] from the MAC ending in `last`.
fn reply(last: u8) -> Vec<u8> {
    arp(Arp::REPLY, mac(last), V4, "10.0.0.9")
}

/// Builds another end host's ARP request for [`V4`].
fn request() -> Vec<u8> {
    arp(Arp::REQUEST, mac(9), "10.0.0.9", V4)
}

fn advertisement_with(last: u8, flags: u8, link_address: Option<MacAddr>) -> Vec<u8> {
    let (source, destination) = (V6.parse().unwrap(), ALL_NODES);
    Discovery { is_advertisement: true, source, destination, target: source, flags, link_address }
        .frame(multicast_mac(destination), mac(last))
}

/// Builds a neighbour advertisement for [`V6`] from the MAC ending in `last`.
fn advertisement(last: u8, flags: u8) -> Vec<u8> {
    advertisement_with(last, flags, Some(mac(last)))
}

fn solicitation(last: u8, source: &str, target: &str) -> Vec<u8> {
    let (source, target): (Ipv6Addr, _) = (source.parse().unwrap(), target.parse().unwrap());
    let destination = solicited_node(target);
    let link_address = (!source.is_unspecified()).then_some(mac(last));
    Discovery { is_advertisement: false, source, destination, target, flags: 0, link_address }
        .frame(multicast_mac(destination), mac(last))
}

fn router_advertisement(last: u8, hop_limit: u8) -> Vec<u8> {
    let (source, destination) = (V6.parse().unwrap(), ALL_NODES.into());
    let mut message = [134, 0, 0, 0, 64, 0, 7, 8, 0, 0, 0, 0, 0, 0, 0, 0];
    let sum = icmpv6_checksum(source, destination, &message);
    message[2..4].copy_from_slice(&sum.to_be_bytes());
    let packet = ip::Header::new(source, destination, 58, hop_limit).packet(&message).unwrap();
    ethernet::build(multicast_mac(ALL_NODES), mac(last), &[], 0x86dd, &packet)
}

/// A cache, and the workers' table that results from its actions.
#[derive(Default)]
struct Host {
    cache: Cache,
    now: Duration,
    table: BTreeMap<Key, Owner>,
    passed: Vec<Vec<u8>>,
}

impl Host {
    fn with_frames(frames: &[Vec<u8>]) -> Self {
        let mut host = Self::default();
        for frame in frames {
            host.receive(frame);
        }
        host
    }

    fn act(&mut self, actions: Vec<Action>) {
        for action in actions {
            match action {
                Action::Answer(key, owner) => {
                    assert_ne!(self.table.insert(key, owner), Some(owner));
                }
                Action::Flood(key) => assert!(self.table.remove(&key).is_some()),
                Action::Pass(frame) => self.passed.push(frame),
            }
        }
    }

    fn take(&mut self, fid: Fid, handling: Handling, frame: &[u8]) {
        let actions = self.cache.frame(self.now, BridgePortRef::new(fid, TRUNK), handling, frame);
        self.act(actions);
    }

    fn receive(&mut self, frame: &[u8]) {
        self.take(WEB, Handling::Bridged, frame);
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        let actions = self.cache.tick(self.now, |_| Some(AGEING));
        self.act(actions);
    }

    fn flush(&mut self, fid: Fid) {
        let actions = self.cache.flush(|key| key.fid == fid);
        self.act(actions);
    }

    /// Seeds the cache. Each item is the last byte of a static MAC, and its other YAML keys.
    fn seed(&mut self, macs: &[(u8, &str)]) {
        let entry = |(last, keys): &(u8, &str)| {
            format!("{{bridge: web, mac: '{}', port: p, {keys}}}", mac(*last))
        };
        let text = format!(
            "bridges: [{{name: web, neighborSuppression: true}}]\n\
             accessPorts: [{{name: p, bridge: web}}]\nstaticMacs: [{}]",
            macs.iter().map(entry).collect::<Vec<_>>().join(", ")
        );
        let site = bridge_model::site::parse("test", &text).unwrap();
        let actions = self.cache.seed(self.now, Seeds::of_site(&site, |_| Some(WEB)));
        self.act(actions);
    }

    /// Returns the last byte of the MAC that workers reply with, and flag R.
    fn answer(&self, address: &str) -> Option<(u8, bool)> {
        let owner = self.table.get(&Key { fid: WEB, ip: address.parse().unwrap() })?;
        Some((owner.mac.octets()[5], owner.is_router))
    }

    fn entry(&self, address: &str) -> Option<Entry> {
        let ip: IpAddr = address.parse().unwrap();
        self.cache.entries(self.now).find(|entry| entry.key.ip == ip)
    }
}

#[track_caller]
fn check(frames: &[Vec<u8>], address: &str, expected: Option<(u8, bool)>) {
    assert_eq!(Host::with_frames(frames).answer(address), expected);
}

#[test]
fn s5_any_arp_message_confirms_its_senders_binding_and_the_latest_mac_wins() {
    check(&[reply(1)], V4, Some((1, false)));
    check(&[arp(Arp::REQUEST, mac(1), V4, "10.0.0.9")], V4, Some((1, false)));
    check(&[reply(1), arp(Arp::REQUEST, mac(2), V4, V4)], V4, Some((2, false)));
    check(&[request()], V4, None);
}

#[test]
fn s5_frames_without_a_valid_address_claim_create_no_entry() {
    let tags = [VlanTag { tpid: Tpid::CTag, tci: 10 }];
    for frame in [
        arp(Arp::REQUEST, mac(1), "0.0.0.0", V4),
        arp(Arp::REQUEST, mac(1), "224.0.0.1", V4),
        arp(Arp::REQUEST, mac(1), "255.255.255.255", V4),
        arp(Arp::REQUEST, mac(1), "127.0.0.1", V4),
        arp(Arp::REPLY, MacAddr::BROADCAST, V4, V4),
        arp(Arp::REPLY, MacAddr::ZERO, V4, V4),
        arp(8, mac(1), V4, V4),
        ethernet::build(MacAddr::BROADCAST, mac(1), &tags, 0x0806, &reply(1)[14..]),
        solicitation(1, "::", V6),
        advertisement_with(1, ROUTER, None),
        b"no frame at all".to_vec(),
    ] {
        let host = Host::with_frames(std::slice::from_ref(&frame));
        assert_eq!(host.cache.entries(host.now).len(), 0, "{frame:02x?}");
    }
}

#[test]
fn s5_router_flag_is_learned_only_from_advertisements() {
    let uses = |last| solicitation(last, V6, "fe80::99");
    check(&[uses(1)], V6, None);
    check(&[router_advertisement(1, 255), uses(1)], V6, None);
    check(&[advertisement(1, HOST)], V6, Some((1, false)));
    check(&[advertisement(1, ROUTER), uses(1)], V6, Some((1, true)));
    // The new owner does not inherit the previous owner's router flag.
    check(&[advertisement(1, ROUTER), uses(2)], V6, None);
}

#[test]
fn s5_router_flag_follows_the_owners_latest_advertisement() {
    check(&[advertisement(1, HOST), router_advertisement(1, 255)], V6, Some((1, true)));
    check(&[advertisement(1, HOST), router_advertisement(1, 254)], V6, Some((1, false)));
    check(&[advertisement(1, HOST), router_advertisement(2, 255)], V6, None);
    check(&[advertisement(1, ROUTER), advertisement_with(1, 0, None)], V6, Some((1, false)));
}

#[test]
fn s5_an_address_that_is_advertised_without_override_is_not_answered_for() {
    check(&[advertisement(1, 0)], V6, None);
    check(&[advertisement(1, HOST), advertisement(1, 0)], V6, None);
    check(&[advertisement(1, HOST), advertisement(2, 0)], V6, None);
}

#[test]
fn s5_address_probe_or_group_mac_stops_replies_until_an_owner_confirms() {
    let probe = arp(Arp::REQUEST, mac(2), "0.0.0.0", V4);
    check(&[reply(1), probe.clone()], V4, None);
    check(&[reply(1), probe, reply(1)], V4, Some((1, false)));
    check(&[advertisement(1, ROUTER), solicitation(1, "::", V6)], V6, None);
    check(&[reply(1), arp(Arp::REPLY, MacAddr::new([3, 0xbf, 10, 0, 0, 1]), V4, V4)], V4, None);
}

#[test]
fn s6_entry_becomes_unconfirmed_after_30_seconds_and_expires_after_ageing_time() {
    let mut host = Host::with_frames(&[reply(1), advertisement(1, HOST)]);
    host.wait(Cache::CONFIRMED_FOR.saturating_sub(INSTANT));
    host.receive(&solicitation(1, V6, "fe80::99"));
    assert_eq!(host.table.len(), 2);
    host.wait(INSTANT);
    assert_eq!(host.table.len(), 0, "a solicitation confirms nothing");
    host.wait(AGEING.saturating_sub(host.now + INSTANT));
    assert_eq!(host.entry(V4).unwrap().state, State::Unconfirmed);
    host.wait(INSTANT);
    assert_eq!(host.entry(V4), None);
}

#[test]
fn s6_entry_in_use_is_verified_by_one_unicast_request_to_its_owner() {
    for owner_answers in [true, false] {
        let mut host = Host::with_frames(&[reply(1)]);
        host.wait(Cache::VERIFY_AFTER.saturating_sub(INSTANT));
        host.take(WEB, Handling::Answered, &request());
        assert!(host.passed.is_empty());
        host.wait(INSTANT);
        host.take(WEB, Handling::Answered, &request());
        host.take(WEB, Handling::Answered, &request());
        assert_eq!(host.passed, [[&mac(1).octets()[..], &request()[6..]].concat()]);
        host.wait(Cache::VERIFY_TIMEOUT.saturating_sub(INSTANT));
        assert!(host.answer(V4).is_some());
        if owner_answers {
            host.receive(&reply(1));
        }
        host.wait(INSTANT);
        assert_eq!(host.answer(V4).is_some(), owner_answers);
    }
}

#[test]
fn s6_repeated_request_stops_replies_for_the_address() {
    let mut host = Host::with_frames(&[reply(1), request()]);
    assert_eq!(host.answer(V4), Some((1, false)));
    host.take(WEB, Handling::Repeated, &request());
    assert_eq!(host.answer(V4), None);
    host.receive(&reply(2));
    assert_eq!(host.answer(V4), Some((2, false)));
}

#[test]
fn s6_request_from_a_sender_with_a_new_mac_is_forwarded_to_the_owner() {
    let mut host = Host::with_frames(&[reply(1), request()]);
    host.take(WEB, Handling::Answered, &arp(Arp::REQUEST, mac(8), "10.0.0.9", V4));
    assert_eq!(host.passed.len(), 1);
    assert_eq!(host.passed[0][..12], [mac(1).octets(), mac(8).octets()].concat());
}

#[test]
fn s7_requests_for_an_address_that_flaps_between_macs_are_flooded_until_it_is_stable() {
    let mut host = Host::with_frames(&[1, 2, 1, 2, 1].map(reply));
    assert_eq!(host.answer(V4), Some((1, false)));
    host.receive(&reply(2));
    let entry = host.entry(V4).unwrap();
    assert_eq!((entry.state, entry.mac, entry.rival), (State::Duplicate, mac(2), Some(mac(1))));
    host.wait(Cache::DUPLICATE_WINDOW.saturating_sub(INSTANT));
    host.receive(&reply(2));
    assert_eq!(host.answer(V4), None);
    host.wait(INSTANT);
    assert_eq!(host.answer(V4), Some((2, false)));
    host.receive(&reply(1));
    assert_eq!(host.answer(V4), Some((1, false)), "the count starts again");
}

#[test]
fn s8_static_entry_survives_ageing_flushes_and_conflicting_claims() {
    let mut host = Host::with_frames(&[reply(2)]);
    host.seed(&[(1, "addresses: 10.0.0.1")]);
    host.wait(AGEING * 2);
    host.flush(WEB);
    host.receive(&reply(2));
    host.take(WEB, Handling::Answered, &request());
    host.take(WEB, Handling::Repeated, &request());
    assert_eq!(host.answer(V4), Some((1, false)));
    assert_eq!(host.entry(V4).unwrap().rival, Some(mac(2)));
    assert!(host.passed.is_empty());

    host.seed(&[(3, "addresses: 10.0.0.1")]);
    assert_eq!(host.answer(V4), Some((3, false)));
    host.seed(&[]);
    assert_eq!((host.answer(V4), host.entry(V4)), (None, None));
}

#[test]
fn s8_a_seeded_ipv6_address_is_answered_for_once_its_router_flag_is_known() {
    let mut host = Host::default();
    host.seed(&[(1, "addresses: 'fe80::1'")]);
    host.receive(&advertisement(2, ROUTER));
    assert_eq!(host.answer(V6), None);
    host.receive(&advertisement(1, ROUTER));
    host.seed(&[(1, "addresses: 'fe80::1'"), (2, "addresses: 10.0.0.1")]);
    assert_eq!(host.answer(V6), Some((1, true)));

    host.seed(&[(1, "addresses: 'fe80::1', router: false")]);
    assert_eq!(host.answer(V6), Some((1, false)));
    host.receive(&router_advertisement(1, 255));
    assert_eq!(host.answer(V6), Some((1, true)), "the owner knows better");
}

#[test]
fn s8_address_configured_on_two_static_macs_is_learned_instead_of_seeded() {
    let mut host = Host::default();
    host.seed(&[(1, "addresses: [10.0.0.1, 10.0.0.2]"), (2, "addresses: 10.0.0.1")]);
    assert_eq!((host.answer(V4), host.answer("10.0.0.2")), (None, Some((1, false))));
    host.receive(&reply(2));
    assert_eq!(host.answer(V4), Some((2, false)));
}

#[test]
fn flush_affects_only_its_bridge_and_disabling_suppression_clears_entries() {
    let mut host = Host::with_frames(&[reply(1)]);
    host.take(DB, Handling::Bridged, &reply(2));
    host.flush(DB);
    assert_eq!((host.answer(V4), host.table.len()), (Some((1, false)), 1));
    let actions = host.cache.tick(host.now, |_| None);
    host.act(actions);
    assert!(host.table.is_empty());
}

#[test]
fn entry_rejected_by_a_full_table_is_retried() {
    let mut host = Host::with_frames(&[reply(1)]);
    let (key, _) = host.table.pop_first().unwrap();
    host.cache.record_table_full(key);
    assert_eq!(host.entry(V4).unwrap().state, State::Unconfirmed);
    host.wait(INSTANT);
    assert_eq!(host.answer(V4), Some((1, false)));
}

#[test]
fn per_bridge_limit_stops_one_bridge_from_filling_the_cache() {
    fn fill(cache: &mut Cache, fid: u16) -> usize {
        let mut frame = reply(1);
        let mut is_learned = |number: &u32| {
            frame[28..32].copy_from_slice(&Ipv4Addr::from_bits(0x0a01_0000 | number).octets());
            let via = BridgePortRef::new(Fid(fid), TRUNK);
            !cache.frame(Duration::ZERO, via, Handling::Bridged, &frame).is_empty()
        };
        (0..9000).filter(|number| is_learned(number)).count()
    }
    let mut cache = Cache::default();
    for fid in 1..=6 {
        assert_eq!(fill(&mut cache, fid), Cache::CAPACITY_OF_DOMAIN);
    }
    assert_eq!(cache.entries(Duration::ZERO).len(), Cache::CAPACITY);
    assert_eq!(fill(&mut cache, 7), 0);
    cache.flush(|key| key.fid == Fid(1));
    assert_eq!(fill(&mut cache, 1), Cache::CAPACITY_OF_DOMAIN);
}

fn any_frame() -> impl Strategy<Value = Vec<u8>> {
    let valid = (1..4_u8).prop_flat_map(|last| {
        select(vec![
            reply(last),
            request(),
            arp(Arp::REQUEST, mac(last), "0.0.0.0", V4),
            advertisement(last, HOST),
            advertisement(last, Discovery::ROUTER),
            router_advertisement(last, 255),
            solicitation(last, V6, "fe80::99"),
            solicitation(last, "fe80::99", V6),
        ])
    });
    prop_oneof![4 => valid, 1 => proptest::collection::vec(any::<u8>(), 0..100)]
}

proptest! {
    #[test]
    fn workers_reply_table_always_matches_the_cache_entries_in_state_answered(
        steps in proptest::collection::vec((any_frame(), 0..16_u8), 1..40),
    ) {
        let mut host = Host::default();
        for (frame, step) in steps {
            match step {
                0 => host.flush(WEB),
                1 => host.wait(Cache::VERIFY_AFTER),
                2..=4 => host.take(WEB, Handling::Answered, &frame),
                5 => host.take(WEB, Handling::Repeated, &frame),
                _ => host.receive(&frame),
            }
            let listed = host.cache.entries(host.now).filter(|it| it.state == State::Answered);
            let listed: Vec<_> = listed.map(|it| (it.key, it.mac)).collect();
            let table: Vec<_> = host.table.iter().map(|(key, it)| (*key, it.mac)).collect();
            prop_assert_eq!(listed, table);
        }
    }
}

#[test]
fn s8_incrementally_updated_seeds_match_a_full_rebuild() {
    let interface =
        |name: &str| InterfaceView { name: name.parse().unwrap(), ..InterfaceView::VACANT };
    let view = HostView::new("h".parse().unwrap(), vec![interface("i"), interface("j")]);
    let (mut numbering, mut domains) = (Numbering::default(), Domains::default());
    // Columns: whether bridge `web` suppresses, the host of its port, the last byte of its address, and the expected
    // number of domains with suppression.
    for (suppresses, host, last, count) in [
        (true, "h", 1, 2),
        (true, "h", 2, 2),
        (false, "h", 2, 1),
        (true, "h", 2, 2),
        (true, "o", 2, 1),
        (true, "h", 3, 2),
    ] {
        let text = format!(
            "hosts: [{{name: h}}, {{name: o}}]
bridges: [{{name: web, neighborSuppression: {suppresses}}}, {{name: db, neighborSuppression: true}}]
accessPorts:
- {{name: p, bridge: web, host: {host}, interface: i}}
- {{name: q, bridge: db, host: h, interface: j}}
staticMacs:
- {{bridge: web, mac: '02:00:00:00:00:01', port: p, addresses: [10.0.0.{last}]}}
- {{bridge: db, mac: '02:00:00:00:00:02', port: q, addresses: [10.0.0.9]}}"
        );
        let site = bridge_model::site::parse("test", &text).unwrap();
        let tables = compile(&site, &view, &mut numbering).unwrap().tables;
        domains.follow(&site, &tables, &numbering);
        assert_eq!(
            domains.seeds,
            Seeds::of_site(&site, |bridge| numbering.fid_of_bridge(bridge, None))
        );
        assert_eq!(domains.ageing.len(), count);
    }
}

#[test]
fn doubted_address_is_kept_but_not_answered() {
    let mut host = Host::with_frames(&[reply(1)]);
    let actions = host.cache.doubt(host.now, |key| key.fid == WEB);
    host.act(actions);
    assert_eq!((host.answer(V4), host.entry(V4).unwrap().mac), (None, mac(1)));
}

impl Host {
    fn bind(&mut self, address: &str, binding: Option<Binding>) {
        let key = Key { fid: WEB, ip: address.parse().unwrap() };
        let action = self.cache.bind(self.now, key, binding);
        self.act(action.into_iter().collect());
    }
}

#[test]
fn address_that_was_heard_outlasts_its_binding() {
    let mut host = Host::default();
    host.bind(V4, Some(Binding::Learned(mac(1))));
    host.receive(&reply(1));
    host.bind(V4, None);
    assert_eq!((host.answer(V4), host.entry(V4).unwrap().mac), (None, mac(1)));
}

#[test]
fn s8_claim_replaces_a_route_but_not_an_assigned_address() {
    for (address, claim) in [(V4, reply(2)), (V6, advertisement(2, HOST))] {
        for (binding, owner) in [(Binding::Learned(mac(1)), 2), (Binding::Assigned(mac(1)), 1)] {
            let mut host = Host::with_frames(&[advertisement(1, HOST)]);
            host.bind(address, Some(binding));
            assert_eq!(host.answer(address), Some((1, false)));
            host.receive(&claim);
            assert_eq!(host.answer(address), Some((owner, false)));
            host.bind(address, None);
            assert_eq!(host.answer(address), (owner == 2).then_some((2, false)));
        }
    }
}

#[test]
fn binding_has_the_flag_r_that_its_own_mac_has_sent() {
    let mut host = Host::with_frames(&[advertisement(1, ROUTER)]);
    host.bind(V6, Some(Binding::Learned(mac(1))));
    assert_eq!(host.answer(V6), Some((1, true)));
    host.bind(V6, Some(Binding::Learned(mac(2))));
    assert_eq!(host.answer(V6), None);
    host.receive(&advertisement(2, ROUTER));
    assert_eq!(host.answer(V6), Some((2, true)));
}

#[test]
fn s9_requests_and_greetings_of_gateways_teach_nothing() {
    let ask = |address: &str| refresh::request(address.parse().unwrap(), mac(1));
    let host = Host::with_frames(&[reply(1), ask(V4), ask(V6), refresh::greeting()]);
    assert_eq!((host.answer(V4), host.cache.entries(host.now).len()), (Some((1, false)), 1));
    assert!(refresh::is_greeting(&refresh::greeting()) && !refresh::is_greeting(&reply(1)));
}
