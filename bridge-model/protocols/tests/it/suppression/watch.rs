//! Tests of the addresses that a gateway advertises, with its cache and watch joined as in the daemon (rules S9 to S11).

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bridge_model::compile::BridgePortKey;
use bridge_model::suppression::Handling;
use bridge_model::types::{BridgePortId, BridgePortRef, Fid, MacAddr, VlanId};
use protocols::suppression::watch::{Place, Step, Watch, Whereabouts};
use protocols::suppression::{Binding, Cache, Key, Owner};
use wire::neighbor::Arp;
use wire::reserved::REFRESH;

use super::{
    AGEING, HOST, Host, ROUTER, TRUNK, V4, V6, WEB, advertisement, advertisement_with, arp, mac,
    reply, router_advertisement, solicitation,
};

const TUNNEL: BridgePortId = BridgePortId(2);
const STEP: Duration = Duration::from_millis(10);
const SECOND: Duration = Duration::from_secs(1);
/// The time within which an address is withdrawn. It leaves 3 s of the promised 45 s to BGP.
const LIMIT: Duration = Duration::from_secs(42);

struct Table {
    /// The place of the VLAN.
    trunk: Place,
    /// The bridge ports that are in use, the trunk first.
    ports: [(BridgePortId, BridgePortKey); 2],
    /// The MACs that are not on the VLAN; `None` for one that the table has lost.
    others: BTreeMap<MacAddr, Option<BridgePortId>>,
    ageing: Duration,
}

impl Table {
    fn new(trunk: Place) -> Self {
        let (name, vid) = ("t-a".parse().unwrap(), VlanId::MIN);
        let ports = [
            (TRUNK, BridgePortKey::Trunk { trunk: name, vid, inner_vid: None }),
            (TUNNEL, BridgePortKey::Peer("leaf".parse().unwrap())),
        ];
        Self { trunk, ports, others: BTreeMap::new(), ageing: AGEING }
    }

    const fn trunk_id(&self) -> BridgePortId {
        self.ports[0].0
    }
}

impl Whereabouts for Table {
    fn port_of(&self, _: Fid, mac: MacAddr) -> Option<BridgePortId> {
        self.others.get(&mac).copied().unwrap_or(Some(TRUNK))
    }

    fn key_of(&self, port: BridgePortRef) -> Option<&BridgePortKey> {
        self.ports.iter().find(|(id, _)| *id == port.id).map(|(_, key)| key)
    }

    fn id_of(&self, _: Fid, wanted: &BridgePortKey) -> Option<BridgePortId> {
        self.ports.iter().find(|(_, key)| key == wanted).map(|(id, _)| *id)
    }

    fn place_of(&self, port: BridgePortRef, _: IpAddr) -> Place {
        if port.id == self.trunk_id() { self.trunk } else { Place::Elsewhere }
    }

    fn ageing(&self, _: Fid) -> Option<Duration> {
        Some(self.ageing)
    }
}

struct Gateway {
    host: Host,
    watch: Watch,
    table: Table,
    /// The end hosts that answer.
    owners: BTreeMap<Key, MacAddr>,
    /// Every request whose number is a multiple of this is lost.
    loss: usize,
    asked: Vec<Duration>,
    greetings: usize,
    routes: BTreeMap<Key, Owner>,
    advertisements: usize,
    withdrawals: usize,
}

fn key(address: &str) -> Key {
    Key { fid: WEB, ip: address.parse().unwrap() }
}

fn claim(ip: IpAddr, owner: MacAddr) -> Vec<u8> {
    let IpAddr::V4(sender) = ip else { return advertisement(owner.octets()[5], HOST) };
    let target = Ipv4Addr::UNSPECIFIED;
    Arp { operation: Arp::REPLY, sender_mac: owner, sender, target_mac: REFRESH, target }
        .frame(REFRESH, owner)
}

impl Gateway {
    fn new(trunk: Place) -> Self {
        let mut host = Host::default();
        host.cache.subscribe();
        Self {
            host,
            watch: Watch::default(),
            table: Table::new(trunk),
            owners: BTreeMap::new(),
            loss: usize::MAX,
            asked: Vec::new(),
            greetings: 0,
            routes: BTreeMap::new(),
            advertisements: 0,
            withdrawals: 0,
        }
    }

    /// A gateway that has heard both addresses of a server.
    fn with_server(trunk: Place) -> Self {
        let mut gateway = Self::new(trunk);
        gateway.announce(key(V4), mac(1));
        gateway.announce(key(V6), mac(1));
        gateway.wait(2 * STEP);
        gateway
    }

    fn announce(&mut self, key: Key, owner: MacAddr) {
        self.owners.insert(key, owner);
        self.host.take(key.fid, Handling::Bridged, &claim(key.ip, owner));
    }

    fn move_vlan(&mut self, place: Place) {
        self.table.trunk = place;
        self.watch.review_domain(WEB);
    }

    fn wait(&mut self, time: Duration) {
        let end = self.host.now + time;
        while self.host.now < end {
            self.host.now += STEP;
            if self.host.now.subsec_nanos() == 0 {
                self.host.wait(Duration::ZERO);
            }
            self.step();
        }
    }

    fn step(&mut self) {
        let now = self.host.now;
        for (key, sighting) in self.host.cache.take_news(512) {
            self.watch.update(now, key, sighting);
        }
        for step in self.watch.run(now, &self.table) {
            match step {
                Step::Ask(port, ip, mac) => {
                    assert_eq!(port.id, self.table.trunk_id());
                    self.asked.push(now);
                    let is_owner = self.owners.get(&Key { fid: port.fid, ip }) == Some(&mac);
                    if is_owner && !self.asked.len().is_multiple_of(self.loss) {
                        self.host.take(port.fid, Handling::Refreshed, &claim(ip, mac));
                    }
                }
                Step::Greet(_) => self.greetings += 1,
                Step::Route(key, Some(owner)) => {
                    self.routes.insert(key, owner);
                    self.advertisements += 1;
                }
                Step::Route(key, None) => {
                    assert!(self.routes.remove(&key).is_some());
                    self.withdrawals += 1;
                }
            }
        }
    }

    /// Returns the last byte of the MAC in the routes of [`V4`] and [`V6`].
    fn advertised(&self) -> [Option<u8>; 2] {
        [V4, V6].map(|address| Some(self.routes.get(&key(address))?.mac.octets()[5]))
    }
}

#[test]
fn s9_owner_is_asked_at_once_and_then_once_a_period() {
    for (ageing, period) in [(AGEING, Watch::PERIOD), (20 * SECOND, 5 * SECOND)] {
        let mut gateway = Gateway::new(Place::Own);
        gateway.table.ageing = ageing;
        gateway.announce(key(V4), mac(1));
        gateway.wait(2 * AGEING);
        assert!(gateway.asked[0] == STEP && gateway.asked[1] <= period + 2 * STEP);
        assert!(gateway.asked[1..].windows(2).all(|two| two[0] + period == two[1]));
        assert_eq!((gateway.advertised()[0], gateway.withdrawals), (Some(1), 0));
    }
}

#[test]
fn s9_owner_that_probes_for_its_address_is_not_asked() {
    for (prober, is_paused) in [(1, true), (2, false)] {
        let mut gateway = Gateway::new(Place::Own);
        gateway.announce(key(V4), mac(1));
        gateway.host.receive(&arp(Arp::REQUEST, mac(prober), "0.0.0.0", V4));
        gateway.watch.ask_again(WEB);
        gateway.wait(Watch::PROBING);
        assert_eq!(gateway.asked[0], if is_paused { Watch::PROBING } else { STEP });
    }
}

#[test]
fn s9_owner_that_the_mac_table_has_lost_is_asked_where_it_was() {
    let mut gateway = Gateway::with_server(Place::Own);
    gateway.table.others.insert(mac(1), None);
    gateway.watch.review_mac(WEB, mac(1));
    gateway.wait(2 * LIMIT);
    assert_eq!((gateway.advertised(), gateway.withdrawals), ([Some(1); 2], 0));
}

#[test]
fn s9_owner_is_asked_on_its_port_after_a_flush_has_given_that_a_new_id() {
    // The table has the entry with the retired ID until the next sweep.
    for entry in [Some(TRUNK), None] {
        let mut gateway = Gateway::with_server(Place::Own);
        gateway.table.ports[0].0 = BridgePortId(3);
        gateway.table.others.insert(mac(1), entry);
        gateway.watch.review_domain(WEB);
        gateway.wait(2 * LIMIT);
        assert_eq!((gateway.advertised(), gateway.withdrawals), ([Some(1); 2], 0), "{entry:?}");
    }
}

#[test]
fn s9_ipv6_address_is_advertised_with_its_latest_flag_r_and_not_without_one() {
    let mut gateway = Gateway::new(Place::Own);
    for (frame, expected) in [
        (solicitation(1, V6, "fe80::9"), None),
        (advertisement(1, HOST), Some((1, false))),
        (router_advertisement(1, 255), Some((1, true))),
        (solicitation(1, V6, "fe80::9"), Some((1, true))),
        (advertisement_with(1, 0, None), Some((1, false))),
        (solicitation(2, V6, "fe80::9"), None),
        (advertisement(2, ROUTER), Some((2, true))),
    ] {
        gateway.host.receive(&frame);
        gateway.wait(STEP);
        let expected = expected.map(|(last, is_router)| Owner { mac: mac(last), is_router });
        assert_eq!(gateway.routes.get(&key(V6)).copied(), expected);
    }
}

#[test]
fn s9_static_address_is_always_advertised_and_its_owner_is_asked_only_for_flag_r() {
    let mut gateway = Gateway::new(Place::Own);
    gateway.host.seed(&[(1, "addresses: [10.0.0.1, 'fe80::1']")]);
    gateway.wait(STEP);
    assert_eq!((gateway.advertised(), gateway.asked.len()), ([Some(1), None], 1));
    gateway.host.receive(&advertisement(1, ROUTER));
    gateway.wait(2 * AGEING);
    assert_eq!((gateway.advertised(), gateway.withdrawals), ([Some(1); 2], 0));
    gateway.move_vlan(Place::Refused);
    gateway.wait(STEP);
    assert_eq!(gateway.advertised(), [None; 2]);
}

#[test]
fn s10_address_is_withdrawn_whenever_its_owner_falls_silent_and_returns_with_it() {
    for seconds in 0..=Watch::PERIOD.as_secs() {
        let mut gateway = Gateway::with_server(Place::Own);
        gateway.wait(Duration::from_secs(seconds));
        let owners = std::mem::take(&mut gateway.owners);
        gateway.wait(14 * SECOND);
        assert_eq!(gateway.advertised(), [Some(1); 2]);
        gateway.wait(22 * SECOND);
        assert_eq!(gateway.advertised(), [None; 2]);
        gateway.owners = owners;
        gateway.wait(Watch::PERIOD + SECOND);
        assert_eq!(gateway.advertised(), [Some(1); 2]);
    }
}

#[test]
fn s10_full_cache_keeps_living_owners_despite_losses_and_withdraws_all_others_in_time() {
    for survivors in [0, Cache::CAPACITY / 2] {
        let mut gateway = Gateway::new(Place::Own);
        gateway.loss = 50;
        for number in 0..u32::try_from(Cache::CAPACITY).unwrap() {
            let fid = Fid(u16::try_from(number % 8).unwrap());
            let key = Key { fid, ip: Ipv4Addr::from_bits(0x0a01_0000 + number).into() };
            gateway.announce(key, MacAddr::from_u64(0x0200_0001_0000 + u64::from(number)));
        }
        gateway.wait(10 * SECOND);
        assert_eq!((gateway.routes.len(), gateway.withdrawals), (Cache::CAPACITY, 0));
        // The last in the order of keys survive.
        while gateway.owners.len() > survivors {
            gateway.owners.pop_first();
        }
        gateway.wait(LIMIT);
        assert!(gateway.routes.keys().eq(gateway.owners.keys()));
        assert_eq!(gateway.withdrawals, Cache::CAPACITY - survivors);
        assert!(gateway.asked.windows(13_100).all(|some| some[0] + SECOND <= some[13_099]));
    }
}

#[test]
fn s10_time_in_which_no_request_can_leave_does_not_count_against_an_owner() {
    let mut gateway = Gateway::with_server(Place::Own);
    gateway.asked.clear();
    for _ in 0..2 * LIMIT.as_secs() {
        gateway.host.now += SECOND;
        gateway.watch.hold_requests(gateway.host.now);
        gateway.step();
    }
    assert_eq!(gateway.asked, []);
    gateway.wait(LIMIT);
    assert_eq!((gateway.advertised(), gateway.withdrawals), ([Some(1); 2], 0));
}

#[test]
fn s10_address_follows_a_claim_from_a_guest_and_from_a_server() {
    let mut gateway = Gateway::with_server(Place::Own);
    gateway.table.others.insert(mac(2), Some(TUNNEL));
    for (last, expected) in [(2, None), (3, Some(3)), (1, Some(1))] {
        gateway.announce(key(V4), mac(last));
        gateway.announce(key(V6), mac(last));
        gateway.wait(STEP);
        assert_eq!(gateway.advertised(), [expected; 2]);
    }
}

#[test]
fn s10_address_returns_from_a_leaf_with_or_without_suppression() {
    for suppresses in [true, false] {
        let mut gateway = Gateway::with_server(Place::Own);
        gateway.table.others.insert(mac(2), Some(TUNNEL));
        if suppresses {
            gateway.host.bind(V4, Some(Binding::Learned(mac(2))));
        }
        gateway.wait(STEP);
        gateway.advertisements = 0;
        gateway.host.receive(&reply(1));
        gateway.wait(STEP);
        assert_eq!((gateway.advertised()[0], gateway.advertisements), (Some(1), 1));
    }
}

#[test]
fn s10_addresses_follow_their_mac_to_the_vlan_and_away() {
    let mut gateway = Gateway::with_server(Place::Own);
    for (port, expected) in [(TUNNEL, None), (TRUNK, Some(1))] {
        gateway.table.others.insert(mac(1), Some(port));
        gateway.watch.review_mac(WEB, mac(1));
        gateway.wait(2 * STEP);
        assert_eq!(gateway.advertised(), [expected; 2]);
    }
}

#[test]
fn s11_after_a_takeover_only_owners_that_answer_are_advertised() {
    let mut gateway = Gateway::with_server(Place::Elsewhere);
    assert_eq!((gateway.advertisements, gateway.asked.len()), (0, 0));
    gateway.owners.remove(&key(V4));
    gateway.move_vlan(Place::Own);
    gateway.wait(2 * STEP);
    assert_eq!(gateway.advertised(), [None, Some(1)]);
    gateway.wait(LIMIT);
    assert_eq!(gateway.withdrawals, 0);
}

#[test]
fn s11_sibling_advertises_what_it_is_told_and_keeps_it_through_a_takeover() {
    let mut gateway = Gateway::with_server(Place::Sibling);
    gateway.wait(2 * Watch::PERIOD);
    assert_eq!((gateway.advertised(), gateway.asked.len()), ([Some(1); 2], 0));
    gateway.announce(key(V6), mac(1));
    gateway.wait(SECOND);
    assert_eq!(gateway.advertised(), [None, Some(1)]);
    gateway.move_vlan(Place::Own);
    gateway.wait(2 * LIMIT);
    assert_eq!((gateway.advertised(), gateway.withdrawals), ([Some(1); 2], 1));
}

#[test]
fn s11_owners_are_asked_again_for_a_gateway_that_greets_or_appears() {
    let mut gateway = Gateway::with_server(Place::Own);
    gateway.asked.clear();
    gateway.watch.ask_again(WEB);
    gateway.wait(STEP);
    assert_eq!(gateway.asked.len(), 2);
    gateway.watch.meet(gateway.host.now, BridgePortRef::new(WEB, TUNNEL));
    gateway.wait(SECOND / 2);
    assert!(gateway.greetings == 1 && gateway.asked.len() >= 4);
    gateway.wait(LIMIT);
    assert_eq!(gateway.greetings, 3);
}

#[test]
fn routes_that_the_caller_has_dropped_are_advertised_again() {
    let mut gateway = Gateway::with_server(Place::Own);
    gateway.wait(STEP);
    gateway.routes.clear();
    gateway.watch.forget_routes(WEB);
    gateway.wait(STEP);
    assert_eq!(gateway.advertised(), [Some(1); 2]);
}
