//! Tests of event orderings that the lab cannot force. The lab tests the rest against the real kernel and FRR.

use std::assert_matches;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bridge_model::types::{IndividualMac, MacAddr, Vni};
use fabric::{Bridge, Event, Health, NextHop, Owner, RemoteMac, Sessions, Site, Update};
use nix::errno::Errno;

use super::anycast::MISSES;
use super::bgp::{MAX_SETTLING, QUIET, STALE_TIME};
use super::export::RETRY;
use super::placement::READINGS;
use super::{Adapter, Neighbor, Probe};
use crate::kernel::{
    Device, Endpoint, Entry, FdbNextHop, GROUP, IfIndex, Link, Notice, Object, Origin, Request,
    Role, Route, Target,
};
use crate::segments::Placement;

const BRIDGE: IfIndex = 10;
const PORT: IfIndex = 11;
const VXLAN: IfIndex = 12;
const TAP: IfIndex = 2;
const ENDPOINT: Endpoint =
    Endpoint { address: IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), udp_port: 4789 };
const STEP: Duration = Duration::from_millis(200);
const SIBLING: u8 = 2;

fn ip(last: u8) -> IpAddr {
    [192, 0, 2, last].into()
}

fn vni() -> Vni {
    Vni::new(100).unwrap()
}

fn mac() -> IndividualMac {
    MacAddr::new([2, 0, 0, 0, 0, 1]).try_into().unwrap()
}

fn owner() -> Owner {
    Owner { mac: mac(), is_router: false }
}

fn site() -> Site {
    Site {
        host: "gw-a".parse().unwrap(),
        zone: "dc".parse().unwrap(),
        vtep: ip(1),
        own_vtep: ip(1),
        attracts: true,
        udp_port: ENDPOINT.udp_port,
        host_vteps: [ip(1), ip(SIBLING)].into(),
        links: vec![fabric::Link { label: "up0".into(), tap: Some("tap0".into()) }],
        bridges: [("web".parse().unwrap(), Bridge { vni: Some(vni()), vlans: Vec::new() })].into(),
    }
}

fn links() -> [Object; 4] {
    let link = |index, role| Link {
        index,
        name: Device(vni(), role).to_string(),
        group: GROUP,
        master: (role != Role::Bridge).then_some(BRIDGE),
        is_up: true,
        endpoint: (role == Role::Vxlan).then_some(ENDPOINT),
    };
    let tap = Link { index: TAP, name: "tap0".into(), ..Link::default() };
    [link(BRIDGE, Role::Bridge), link(PORT, Role::Port), link(VXLAN, Role::Vxlan), tap]
        .map(Object::Link)
}

fn bridged(index: IfIndex) -> Object {
    Object::Entry(index, Entry::Bridged { mac: mac(), is_sticky: false })
}

fn behind(vtep: u8) -> [Object; 2] {
    [bridged(VXLAN), Object::Entry(VXLAN, Entry::Tunnelled(mac(), Target::Vtep(ip(vtep))))]
}

fn peer(vtep: u8) -> Object {
    Object::Entry(VXLAN, Entry::Flood(ip(vtep)))
}

fn placed(vteps: &[u8], ips: &[u8]) -> Update {
    let [vteps, ips] = [vteps, ips].map(|list| list.iter().copied().map(ip).collect());
    Update::Mac(vni(), mac(), RemoteMac { vteps, ips })
}

fn leaf() -> Neighbor {
    Neighbor { address: Some(ip(254)), is_established: true, received: 1, sent: 1 }
}

#[derive(Default)]
struct Rig {
    adapter: Adapter,
    now: Duration,
    sessions: Option<Sessions>,
}

impl Rig {
    /// Returns an adapter that starts with the devices of an earlier run in place.
    fn restarted() -> Self {
        let mut rig = Self::default();
        rig.add(links());
        assert_eq!(rig.requests(), []);
        assert_eq!(rig.event(Event::Site(site())), []);
        rig
    }

    fn up() -> Self {
        let mut rig = Self::restarted();
        rig.event(Event::Synced);
        assert_eq!(rig.healthy_for(QUIET), []);
        assert_eq!(rig.healthy_for(STEP), [Update::Health(Health::Up), Update::Synced]);
        rig
    }

    fn requests(&mut self) -> Vec<Request> {
        self.adapter.requests(self.now)
    }

    /// Returns the updates, except the session counts, which are kept in `sessions`.
    fn updates(&mut self) -> Vec<Update> {
        let mut updates = self.adapter.updates(self.now);
        updates.retain(|update| {
            let Update::Sessions(sessions) = update else { return true };
            self.sessions = *sessions;
            false
        });
        updates
    }

    fn event(&mut self, event: Event) -> Vec<Request> {
        self.adapter.event(event);
        self.requests()
    }

    fn add(&mut self, objects: impl IntoIterator<Item = Object>) -> Vec<Update> {
        objects.into_iter().map(Notice::New).for_each(|notice| self.adapter.notice(notice));
        self.updates()
    }

    fn delete(&mut self, objects: impl IntoIterator<Item = Object>) -> Vec<Update> {
        objects.into_iter().map(Notice::Deleted).for_each(|notice| self.adapter.notice(notice));
        self.updates()
    }

    fn probe(&mut self, probe: Probe) -> Vec<Update> {
        self.now += STEP;
        self.adapter.probe(self.now, probe);
        self.updates()
    }

    fn healthy_for(&mut self, time: Duration) -> Vec<Update> {
        (0..time.as_millis() / STEP.as_millis())
            .flat_map(|_| self.probe(Ok(vec![leaf()])))
            .collect()
    }
}

#[test]
fn peer_withdrawal_is_reported_after_two_successful_frr_probes() {
    let mut rig = Rig::up();
    assert_eq!(rig.add([peer(9)]), [Update::Peer(vni(), ip(9))]);
    assert_eq!(rig.delete([peer(9)]), []);
    assert_eq!(rig.healthy_for(STEP), []);
    assert_eq!(rig.healthy_for(STEP), [Update::PeerGone(vni(), ip(9))]);
}

#[test]
fn address_is_advertised_while_its_mac_is_local_and_yields_to_a_newer_route() {
    let mut rig = Rig::up();
    let (bind, unbind) =
        (Request::Bind(vni(), BRIDGE, ip(50), owner()), Request::Unbind(vni(), BRIDGE, ip(50)));
    let local = || [bridged(PORT), Object::Entry(BRIDGE, Entry::LocalNeighbor(ip(50), owner()))];
    assert_eq!(rig.event(Event::Address(vni(), ip(50), Some(owner()))), []);
    assert_eq!(rig.event(Event::Mac(vni(), mac())), [Request::Advertise(vni(), PORT, mac()), bind]);
    rig.add(local());
    assert_eq!(rig.requests(), []);
    assert_eq!(rig.event(Event::Address(vni(), ip(50), None)), [unbind]);

    rig.event(Event::Address(vni(), ip(50), Some(owner())));
    let vm = MacAddr::new([2, 0, 0, 0, 0, 2]).try_into().unwrap();
    rig.add([Object::Entry(BRIDGE, Entry::Neighbor(ip(50), Some(vm)))]);
    assert_eq!(rig.requests(), []);

    rig.add(local());
    assert_eq!(
        rig.event(Event::MacGone(vni(), mac())),
        [Request::Withdraw(vni(), PORT, mac()), unbind]
    );
}

#[test]
fn address_is_advertised_again_when_its_flag_r_differs_from_the_kernels() {
    let (mut rig, ip) = (Rig::up(), "fe80::1".parse().unwrap());
    rig.event(Event::Mac(vni(), mac()));
    rig.add([bridged(PORT), Object::Entry(BRIDGE, Entry::LocalNeighbor(ip, owner()))]);
    for is_router in [true, false] {
        let owner = Owner { is_router, ..owner() };
        let requests = rig.event(Event::Address(vni(), ip, Some(owner)));
        assert_eq!(requests, [Request::Bind(vni(), BRIDGE, ip, owner)]);
        rig.add([Object::Entry(BRIDGE, Entry::LocalNeighbor(ip, owner))]);
        assert_eq!(rig.requests(), []);
    }
}

#[test]
fn kernel_without_ipv6_still_gets_ipv4_addresses() {
    let mut rig = Rig::up();
    rig.event(Event::Mac(vni(), mac()));
    rig.add([bridged(PORT)]);
    let [bind] = rig.event(Event::Address(vni(), "fd00::1".parse().unwrap(), Some(owner())))[..]
    else {
        panic!("one request is due");
    };
    rig.adapter.refused(rig.now, bind, Errno::EINVAL);

    let requests = rig.event(Event::Address(vni(), ip(50), Some(owner())));
    assert_eq!(requests, [Request::Bind(vni(), BRIDGE, ip(50), owner())]);
}

#[test]
fn frr_restart_removes_only_peers_that_do_not_return() {
    let mut rig = Rig::up();
    rig.add([peer(8), peer(9)]);
    rig.delete([peer(8), peer(9)]);
    rig.healthy_for(STEP);
    assert_eq!(rig.probe(Err("gone".into())), [Update::Health(Health::Down("gone".into()))]);
    assert_matches!(
        rig.healthy_for(QUIET + STALE_TIME)[..],
        [Update::Health(Health::Down(_)), Update::Health(Health::Up)]
    );
    rig.add([peer(8)]);
    assert_eq!(rig.healthy_for(2 * STEP), [Update::PeerGone(vni(), ip(9))]);
}

#[test]
fn bgp_session_counts_only_if_it_advertises_this_host_to_the_fabric() {
    for useless in [
        Neighbor { address: Some(ip(SIBLING)), ..leaf() },
        Neighbor { sent: 0, ..leaf() },
        Neighbor { is_established: false, ..leaf() },
    ] {
        assert_eq!(Rig::up().probe(Ok(vec![useless, leaf()])), []);
        assert_matches!(Rig::up().probe(Ok(vec![useless]))[..], [Update::Health(Health::Down(_))]);
    }
}

#[test]
fn initial_sync_completes_after_max_wait_even_if_routes_keep_changing() {
    let mut rig = Rig::restarted();
    (0..1000).find(|&received| {
        rig.probe(Ok(vec![Neighbor { received, ..leaf() }])).contains(&Update::Synced)
    });
    assert_eq!(rig.now, STEP + MAX_SETTLING);
}

#[test]
fn moved_mac_is_readvertised_only_when_learned_locally_again() {
    let mut rig = Rig::up();
    let advertise = [Request::Advertise(vni(), PORT, mac())];
    assert_eq!(rig.event(Event::Mac(vni(), mac())), advertise);
    rig.add([bridged(PORT)]);
    assert_eq!(rig.add(behind(9)), [placed(&[9], &[])]);
    assert_eq!(rig.requests(), []);
    assert_eq!(rig.event(Event::Mac(vni(), mac())), advertise);
    assert_eq!(rig.add([bridged(PORT)]), [Update::MacGone(vni(), mac())]);
}

#[test]
fn local_mac_is_readvertised_when_a_stale_remote_route_is_withdrawn() {
    let mut rig = Rig::up();
    rig.event(Event::Mac(vni(), mac()));
    rig.add(behind(SIBLING));
    assert_eq!(rig.requests(), []);
    rig.delete(behind(SIBLING));
    assert_eq!(rig.requests(), [Request::Advertise(vni(), PORT, mac())]);
}

#[test]
fn externally_deleted_local_mac_is_restored_without_a_withdrawal() {
    let mut rig = Rig::up();
    let advertise = rig.event(Event::Mac(vni(), mac()));
    rig.add([bridged(PORT)]);
    rig.delete([bridged(PORT)]);
    assert_eq!(rig.requests(), advertise);
    assert_eq!(rig.healthy_for(2 * STEP), []);
}

#[test]
fn mac_withdrawal_just_before_bgpd_outage_is_repeated_after_recovery() {
    let mut rig = Rig::up();
    let advertise = rig.event(Event::Mac(vni(), mac()));
    let withdraw = [Request::Withdraw(vni(), PORT, mac())];
    rig.add([bridged(PORT)]);
    assert_eq!(rig.event(Event::MacGone(vni(), mac())), withdraw);
    rig.delete([bridged(PORT)]);
    rig.probe(Err("gone".into()));
    assert_eq!(rig.requests(), advertise);
    rig.add([bridged(PORT)]);
    assert_eq!(rig.requests(), []);
    rig.probe(Ok(Vec::new()));
    assert_eq!(rig.requests(), withdraw);
}

#[test]
fn sticky_remote_mac_is_not_advertised_locally() {
    let mut rig = Rig::up();
    rig.add([Object::Entry(VXLAN, Entry::Bridged { mac: mac(), is_sticky: true })]);
    assert_eq!(rig.event(Event::Mac(vni(), mac())), []);
}

#[test]
fn macs_of_an_earlier_run_stay_advertised_until_the_host_is_synced() {
    let mut rig = Rig::restarted();
    rig.healthy_for(STEP);
    rig.add([bridged(PORT)]);
    assert_eq!(rig.requests(), []);
    assert_eq!(rig.event(Event::Synced), [Request::Withdraw(vni(), PORT, mac())]);
}

#[test]
fn remote_mac_tracks_its_next_hop_group_and_ip_addresses() {
    let mut rig = Rig::up();
    let member = |last: u8| Object::NextHop(last.into(), FdbNextHop::Vtep(ip(last)));
    let address = |owner| Object::Entry(BRIDGE, Entry::Neighbor(ip(77), owner));
    assert_eq!(
        rig.add([bridged(VXLAN), Object::Entry(VXLAN, Entry::Tunnelled(mac(), Target::Group(1)))]),
        []
    );
    assert_eq!(
        rig.add([member(8), member(9), Object::NextHop(1, FdbNextHop::Group(vec![9, 8]))]),
        [placed(&[8, 9], &[])]
    );
    assert_eq!(rig.delete([member(8)]), [placed(&[9], &[])]);
    assert_eq!(rig.add([address(Some(mac()))]), [placed(&[9], &[77])]);
    assert_eq!(rig.delete([address(None)]), [placed(&[9], &[])]);
}

#[test]
fn placement_overrides_the_kernel_while_it_has_the_mac() {
    let mut rig = Rig::up();
    rig.add(behind(9));
    let mut place = |vteps: Option<Vec<IpAddr>>| {
        let entry = vteps.map(|vteps| ((vni(), mac()), RemoteMac { vteps, ips: Vec::new() }));
        rig.adapter
            .set_placement(Placement { macs: entry.into_iter().collect(), ..Placement::default() });
        rig.healthy_for(2 * STEP)
    };
    assert_eq!(place(Some(vec![ip(8)])), [placed(&[8], &[])]);
    assert_eq!(place(Some(vec![ip(8)])), []);
    assert_eq!(place(Some(Vec::new())), [Update::MacGone(vni(), mac())]);
    assert_eq!(place(None), [placed(&[9], &[])]);
}

#[test]
fn segment_that_stays_unread_is_named() {
    let mut rig = Rig::up();
    for reading in 1..=READINGS {
        rig.adapter
            .set_placement(Placement { unread: ["00:07".into()].into(), ..Placement::default() });
        assert_eq!(format!("{:?}", rig.updates()).contains("00:07"), reading == READINGS);
    }
    rig.adapter.set_placement(Placement::default());
    assert_matches!(rig.updates()[..], [Update::Problem { message: None, .. }]);
}

#[test]
fn kernel_dump_recovers_from_lost_notifications() {
    let mut rig = Rig::up();
    rig.event(Event::Mac(vni(), mac()));
    rig.add([peer(8), bridged(PORT)]);
    rig.adapter.forget_kernel();
    assert_eq!(rig.add(links().into_iter().chain([peer(9)])), [Update::Peer(vni(), ip(9))]);
    assert_eq!(rig.requests(), [Request::Advertise(vni(), PORT, mac())]);
    assert!(rig.healthy_for(2 * STEP).contains(&Update::PeerGone(vni(), ip(8))));
}

#[test]
fn unrelated_device_with_a_mirror_name_is_reported_and_not_modified() {
    let mut rig = Rig::default();
    let unrelated = || [Object::Link(Link { index: 5, name: "slbr100".into(), ..Link::default() })];
    rig.add(links().into_iter().skip(1).chain(unrelated()));
    let create = Request::Create(Device(vni(), Role::Bridge), ENDPOINT);
    assert_eq!(rig.event(Event::Site(site())), [create]);
    rig.adapter.refused(rig.now, create, Errno::EEXIST);
    assert_matches!(
        rig.add(links().into_iter().skip(1))[..],
        [Update::Problem { message: Some(_), .. }]
    );
    assert_eq!(rig.requests(), []);
    rig.now += RETRY;
    assert_eq!(rig.requests(), [create]);
    rig.healthy_for(STEP);
    let without = Site { bridges: [].into(), ..site() };
    assert_eq!(
        rig.event(Event::Site(without)),
        [Role::Vxlan, Role::Port].map(|role| Request::Delete(Device(vni(), role)))
    );
}

#[test]
fn tap_has_the_anycast_address_only_while_the_host_attracts_traffic() {
    let mut rig = Rig::up();
    let shared = |attracts| Event::Site(Site { own_vtep: ip(3), attracts, ..site() });
    assert_eq!(rig.event(shared(true)), [Request::AddAnycast(TAP, ENDPOINT.address)]);
    rig.add([Object::Anycast(TAP, ENDPOINT.address)]);
    assert_eq!(rig.event(shared(false)), [Request::DeleteAnycast(TAP, ENDPOINT.address)]);
}

#[test]
fn lowest_metric_route_over_a_tap_is_reported_once() {
    let mut rig = Rig::up();
    let to = "0.0.0.0/0".parse().unwrap();
    let table = [(30, TAP), (10, 99), (20, TAP)].map(|(metric, index): (u8, _)| Route {
        to,
        origin: Origin::RoutingDaemon,
        metric: metric.into(),
        via: vec![(index, ip(metric))],
    });
    for table in [table.to_vec(), table.to_vec(), Vec::new()] {
        rig.adapter.set_routes(rig.now, table);
    }
    assert_eq!(
        rig.updates(),
        [Update::Route(to, vec![NextHop { link: "up0".into(), address: ip(20) }])]
    );
    assert_eq!(rig.healthy_for(2 * STEP), [Update::Route(to, Vec::new())]);
}

#[test]
fn route_that_the_kernel_hides_is_taken_from_frr_without_a_gap() {
    let to = "0.0.0.0/0".parse().unwrap();
    let route = |origin, device| Route { to, origin, metric: 0, via: vec![(device, ip(1))] };
    let by =
        |router| [Update::Route(to, vec![NextHop { link: "up0".into(), address: ip(router) }])];
    for hiding in [
        route(Origin::Other, 99),
        route(Origin::Other, TAP),
        route(Origin::Address(99), 99),
        route(Origin::RoutingDaemon, 99),
    ] {
        let mut rig = Rig::up();
        rig.adapter.set_routes(rig.now, vec![route(Origin::RoutingDaemon, TAP)]);
        assert_eq!(rig.updates(), by(1));
        rig.adapter.set_routes(rig.now, vec![hiding.clone()]);
        assert_eq!(rig.adapter.contested(), [to]);
        assert_eq!(rig.healthy_for(3 * STEP), []);
        let mut answer = |routes| {
            rig.adapter.set_alternatives([(to, routes)].into());
            assert!(rig.adapter.needs_routes(rig.now + STEP));
            rig.adapter.set_routes(rig.now, vec![hiding.clone()]);
            rig.healthy_for(2 * STEP)
        };
        assert_eq!(answer(vec![vec![(99, ip(2))], vec![(TAP, ip(3))]]), by(3));
        assert_eq!(answer(Vec::new()), [Update::Route(to, Vec::new())]);
    }
}

#[test]
fn sessions_are_counted_while_frr_answers() {
    let mut rig = Rig::up();
    rig.probe(Ok(vec![leaf(), leaf(), Neighbor { is_established: false, ..leaf() }]));
    assert_eq!(rig.sessions, Some(Sessions { established: 2, down: 1 }));
    rig.probe(Err("gone".into()));
    assert_eq!(rig.sessions, None);
}

#[test]
fn anycast_address_that_stays_unadvertised_is_a_problem() {
    let (mut rig, address) = (Rig::up(), IpAddr::from([198, 51, 100, 1]));
    let miss = |rig: &mut Rig, times: u32| {
        (0..times).for_each(|_| rig.adapter.record_unadvertised(Some(address)));
        rig.updates()
    };
    assert_eq!(miss(&mut rig, MISSES), [], "no tap has the address");
    rig.add([Object::Anycast(TAP, address)]);
    assert_eq!(miss(&mut rig, MISSES - 1), []);
    assert_matches!(miss(&mut rig, 1)[..], [Update::Problem { message: Some(_), .. }]);

    rig.adapter.record_unadvertised(None);

    assert_matches!(rig.updates()[..], [Update::Problem { message: None, .. }]);
}

#[test]
fn ipv6_vtep_is_mirrored_unless_frr_is_too_old() {
    let vtep: IpAddr = "2001:db8::1".parse().unwrap();
    let create = Role::ALL
        .map(|role| Request::Create(Device(vni(), role), Endpoint { address: vtep, ..ENDPOINT }));
    for has_ipv6 in [true, false] {
        let mut rig = Rig::default();
        rig.adapter.event(Event::Site(Site { vtep, own_vtep: vtep, ..site() }));
        assert_eq!(rig.requests(), [], "FRR has not answered yet");
        rig.adapter.set_ipv6_support(has_ipv6);
        let updates = rig.healthy_for(QUIET + STEP);
        assert_eq!(rig.requests() == create, has_ipv6);
        assert_eq!(updates.contains(&Update::Health(Health::Up)), has_ipv6);
        assert_eq!(format!("{updates:?}").contains("needs FRR 10.6"), !has_ipv6);
    }
}
