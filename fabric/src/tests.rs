use std::assert_matches;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;
use std::time::Duration;

use bridge_model::catalog::condition::Reason;
use bridge_model::compile::Learned;
use bridge_model::site;
use bridge_model::types::{IndividualMac, MacAddr, Vni};
use proptest::prelude::*;

use super::*;

const SITE: &str = "
hosts:
- {name: a, vtep: 10.0.0.1, underlay: [{interface: up, addresses: [10.0.0.1/8]}]}
- {name: b, vtep: 10.0.0.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b], controlPlane: api}]
bridges: [{name: web, vni: 1}, {name: db}]
accessPorts: [{name: p, bridge: web, host: a, interface: p}, {name: q, bridge: db, host: a, interface: q}]";

fn vni(raw: u32) -> Vni {
    Vni::new(raw).unwrap()
}

fn ip(number: u32) -> IpAddr {
    Ipv4Addr::from_bits(0x0a00_0000 + number).into()
}

fn mac(number: u32) -> IndividualMac {
    MacAddr::from_u64(0x0200_0000_0000 + u64::from(number)).try_into().unwrap()
}

fn key(number: u32) -> MacKey {
    (vni(1), mac(number).get())
}

fn peer(vtep: u32) -> Update {
    Update::Peer(vni(1), ip(vtep))
}

fn behind(number: u32, vteps: &[u32]) -> Update {
    let vteps = vteps.iter().copied().map(ip).collect();
    Update::Mac(vni(1), mac(number), RemoteMac { vteps, ips: vec![ip(1000 + number % 100)] })
}

#[derive(Default)]
struct Table {
    learned: Arc<Learned>,
    /// The VTEP of each MAC, or `None` for a local port.
    entries: BTreeMap<MacKey, Option<IpAddr>>,
    writes: usize,
}

impl MacTable for Table {
    fn locate(&self, key: MacKey) -> MacLocation {
        match self.entries.get(&key) {
            None => MacLocation::Unknown,
            Some(None) => MacLocation::Local,
            Some(Some(_)) => MacLocation::External,
        }
    }

    fn reaches(&self, _: Vni, vtep: IpAddr) -> bool {
        self.learned.tunnels.values().any(|tunnel| tunnel.remote == vtep)
    }

    fn place(&mut self, key: MacKey, vtep: IpAddr) -> bool {
        self.writes += 1;
        self.entries.insert(key, Some(vtep));
        true
    }

    fn withdraw(&mut self, key: MacKey) {
        self.writes += 1;
        if self.locate(key) == MacLocation::External {
            self.entries.remove(&key);
        }
    }
}

struct Host {
    fabric: Fabric,
    table: Table,
}

impl Host {
    fn new(updates: impl IntoIterator<Item = Update>) -> Self {
        Self::of(SITE, updates)
    }

    fn of(site: &str, updates: impl IntoIterator<Item = Update>) -> Self {
        let site = Arc::new(site::parse("site.yaml", site).unwrap());
        let mut fabric = Fabric::new(Zone::of(&site, &"a".parse().unwrap(), |_| None).unwrap());
        fabric.begin_session();
        fabric.mark_scanned();
        assert!(fabric.is_down());
        let mut host = Self { fabric, table: Table::default() };
        host.apply(updates.into_iter().chain([Update::Synced]));
        assert_matches!(host.fabric.events()[..], [Event::Site(_), Event::Synced]);
        host
    }

    fn apply(&mut self, updates: impl IntoIterator<Item = Update>) {
        updates.into_iter().for_each(|update| self.fabric.update(update));
        let learned = self.fabric.learned();
        if !Arc::ptr_eq(&learned, &self.table.learned) {
            self.table.learned = learned;
            self.fabric.touch_vni(vni(1));
        }
        while self.fabric.reconcile(Duration::ZERO, &mut self.table, 7) {}
    }

    /// Learns a MAC on a local port, or removes its entry.
    fn set_local(&mut self, number: u32, is_local: bool) {
        self.table.entries.remove(&key(number));
        self.table.entries.extend(is_local.then_some((key(number), None)));
        self.fabric.touch(key(number));
        self.apply([]);
    }

    /// Learns a MAC from a frame of an external VTEP.
    fn learn_behind(&mut self, number: u32, vtep: u32) {
        self.table.entries.insert(key(number), Some(ip(vtep)));
        self.fabric.touch(key(number));
        self.apply([]);
    }

    fn reasons(&self, seconds: u64) -> Vec<Reason> {
        self.fabric
            .conditions(Duration::from_secs(seconds))
            .into_iter()
            .map(|(reason, _)| reason)
            .collect()
    }
}

#[test]
fn controller_restart_rewrites_only_the_removed_macs() {
    let all = |count| (0..count).map(|number| behind(number, &[9])).chain([peer(9)]);
    let mut host = Host::new(all(1000));
    host.fabric.end_session("gone");
    host.fabric.begin_session();
    host.apply(all(999));
    assert_eq!((host.table.writes, host.reasons(0)), (1000, vec![Reason::ControllerStale]));
    host.apply([Update::Synced]);
    assert_eq!((host.table.writes, host.table.entries.len(), host.reasons(0)), (1001, 999, vec![]));
}

#[test]
fn local_mac_moves_on_new_remote_update_and_is_reported_duplicate_on_repeated_one() {
    let mut host = Host::new([peer(8), behind(1, &[8])]);
    host.set_local(1, true);
    host.apply([peer(9), behind(1, &[8])]);
    assert_eq!(host.fabric.events(), [Event::Mac(vni(1), mac(1))]);
    assert_eq!((host.reasons(9), host.reasons(10)), (vec![], vec![Reason::FabricMacDuplicate]));
    host.apply([behind(1, &[9])]);
    assert_eq!(host.fabric.events(), [Event::MacGone(vni(1), mac(1))]);
    assert_eq!((host.table.entries[&key(1)], host.reasons(10)), (Some(ip(9)), vec![]));
}

fn ovn_host() -> Host {
    Host::of(&SITE.replace("api", "ovsdb"), [peer(8), peer(9), behind(1, &[8])])
}

#[test]
fn mac_of_an_external_port_is_neither_installed_nor_a_duplicate() {
    let mut host = ovn_host();
    assert!(host.table.entries.is_empty());
    host.set_local(1, true);
    // The port moves to another network node.
    host.apply([behind(1, &[9])]);
    assert_eq!((host.table.entries[&key(1)], host.reasons(10)), (None, vec![]));
    host.set_local(1, false);
    assert_eq!((host.table.entries.len(), host.table.writes), (0, 0));
}

#[test]
fn ovn_mac_that_a_frame_has_confirmed_follows_migrations_and_outlasts_a_flush() {
    let mut host = ovn_host();
    host.learn_behind(1, 8);
    host.apply([behind(1, &[9])]);
    assert_eq!(host.table.entries[&key(1)], Some(ip(9)));
    host.set_local(1, false);
    assert_eq!(host.table.entries[&key(1)], Some(ip(9)));
    // The guest is deleted, and a server takes its MAC.
    host.apply([Update::MacGone(vni(1), mac(1))]);
    host.apply([behind(1, &[8])]);
    assert!(host.table.entries.is_empty());
}

#[test]
fn ovn_mac_that_was_seen_on_both_sides_is_a_duplicate_until_its_local_entry_goes() {
    let mut host = ovn_host();
    host.learn_behind(1, 8);
    host.set_local(1, true);
    host.set_local(1, true);
    assert_eq!(host.reasons(10), [Reason::FabricMacDuplicate]);
    host.set_local(1, false);
    assert_eq!((host.table.entries.len(), host.reasons(10)), (0, vec![]));
}

#[test]
fn bridge_is_bound_only_under_its_undisputed_vni() {
    let bound = |raw| Update::Bound("web".parse().unwrap(), Some(vni(raw)));
    let mut host = Host::new([bound(1)]);
    assert_eq!(host.table.learned.bound["web"], vni(1));
    host.apply([bound(2)]);
    assert!(host.table.learned.bound.is_empty());
}

#[test]
fn multihomed_macs_are_spread_over_vteps_and_move_off_a_removed_one() {
    let mut host =
        Host::new((0..64).map(|number| behind(number, &[8, 9])).chain([peer(8), peer(9)]));
    let used =
        |host: &Host| host.table.entries.values().flatten().copied().collect::<BTreeSet<_>>();
    assert_eq!(used(&host), [ip(8), ip(9)].into());
    assert_eq!(used(&host), host.fabric.multihomed(vni(1)));
    host.apply([Update::PeerGone(vni(1), ip(8))]);
    assert_eq!((used(&host), host.table.entries.len()), ([ip(9)].into(), 64));
}

#[test]
fn ip_to_mac_bindings_exclude_ambiguous_ips_and_need_a_live_controller() {
    let mut host = Host::new([1, 2, 102].map(|number| behind(number, &[9])));
    assert_eq!(host.fabric.bindings(vni(1)), [(ip(1001), mac(1).get())].into());
    host.fabric.end_session("gone");
    assert_eq!(host.fabric.bindings(vni(1)), Bindings::new());
}

#[test]
fn vni_peers_are_used_only_if_exactly_one_bridge_has_the_vni() {
    let choose = |raw| [Update::Vni { bridge: "db".parse().unwrap(), vni: Some(vni(raw)) }];
    let state = |host: &Host| (host.table.learned.tunnels.len(), host.reasons(0));
    let mut host = Host::new([peer(2), peer(8), Update::Peer(vni(2), ip(9))]);
    assert_eq!(state(&host), (1, vec![Reason::FabricVniUnknown]));
    host.apply(choose(2));
    assert_eq!(state(&host), (2, vec![]));
    assert_matches!(&host.fabric.events()[..], [Event::Site(site)] if site.bridges["db"].vni == Some(vni(2)));
    host.apply(choose(1));
    assert_eq!(state(&host), (0, vec![Reason::ControllerProblem, Reason::FabricVniUnknown]));
}

#[test]
fn changing_a_bridges_vni_drops_its_peers_immediately() {
    let learned = Host::new([peer(8)]).fabric.learned();
    let bridges_with_peers = |text: &str| {
        let site = site::parse("site.yaml", text).unwrap();
        learned.merge_into(&site).tunnels.values().map(|tunnel| tunnel.bridges.len()).sum::<usize>()
    };
    assert_eq!(bridges_with_peers(SITE), 1);
    assert_eq!(bridges_with_peers(&SITE.replace("vni: 1", "vni: 2")), 0);
}

#[test]
fn evpn_bridge_without_external_peers_is_reported_while_bgp_is_up() {
    let alone = || Host::of(&SITE.replace("api", "evpn"), [peer(2)]);
    let mut host = alone();
    let message = "no external VTEP has VNI 1 of bridges/web".to_owned();
    assert_eq!(host.fabric.conditions(Duration::ZERO), [(Reason::FabricNoPeers, message)]);
    host.apply([peer(9)]);
    assert_eq!(host.reasons(0), []);

    let mut host = alone();
    host.fabric.end_session("gone");
    assert!(!host.reasons(0).contains(&Reason::FabricNoPeers));
}

#[test]
fn exceeding_a_limit_keeps_existing_peers_and_routes() {
    let route = |number| {
        Update::Route(ip(number).into(), vec![NextHop { link: "up".to_owned(), address: ip(3) }])
    };
    for (update, limit) in [(peer as fn(u32) -> Update, limits::VTEPS), (route, limits::ROUTES)] {
        let mut host = Host::new((10..).take(limit).map(update));
        let before = (host.fabric.learned(), host.fabric.counts());
        assert_eq!(host.reasons(0), []);
        host.apply([update(9)]);
        assert_eq!(host.reasons(0), [Reason::FabricLimit]);
        assert_eq!((host.fabric.learned(), host.fabric.counts()), before);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn mac_table_and_controller_agree_after_any_update_sequence(steps in prop::collection::vec((0..9, 0..3_u32, 8..10_u32), 0..80)) {
        let (mut host, mut advertised) = (Host::new([]), BTreeSet::new());
        for (kind, number, vtep) in steps.into_iter().chain([(8, 0, 0)]) {
            match kind {
                0 => host.apply([peer(vtep)]),
                1 => host.apply([Update::PeerGone(vni(1), ip(vtep))]),
                2 => host.apply([behind(number, &[vtep])]),
                3 => host.apply([Update::MacGone(vni(1), mac(number))]),
                4 => host.apply([Update::Resync]),
                5 => host.apply([Update::Synced]),
                6 | 7 => host.set_local(number, kind == 6),
                _ => for event in host.fabric.events() {
                    match event {
                        Event::Mac(vni, mac) => drop(advertised.insert((vni, mac.get()))),
                        Event::MacGone(vni, mac) => prop_assert!(advertised.remove(&(vni, mac.get()))),
                        Event::Site(_) | Event::Address(..) | Event::Synced => {}
                    }
                },
            }
        }
        let received = host.fabric.remote_macs(..).map(|(key, remote, _)| (key, remote.vteps[0]));
        let usable = received.filter(|(_, vtep)| host.table.reaches(vni(1), *vtep));
        let mut expected: BTreeMap<_, _> = usable.map(|(key, vtep)| (key, Some(vtep))).collect();
        expected.extend(advertised.into_iter().map(|key| (key, None)));
        prop_assert_eq!(&host.table.entries, &expected);
    }
}
