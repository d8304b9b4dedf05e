//! Two hosts, of which one is real: its table, its site and its bridge. The other one is a registry.

use std::sync::atomic::AtomicU64;

use bridge_model::compile::{Domain, Place, compile};
use bridge_model::replicated::{Member, MemberRole, NodeId, WallTime};
use bridge_model::site;
use bridge_model::types::{Epoch, Fid, IndividualMac, MacAddr, MemberId, Name, VlanId};
use cluster::macs::{DomainId, Limits, MacDomain, PortId};
use fwd::Image;
use fwd::mac::LearnEvent;
use parking_lot::Mutex;
use rtrb::{Producer, RingBuffer};

use super::*;
use crate::state::SiteView;
use crate::state::testing;

const SITE: &str = "\
hosts:
  - name: gw-a
    vtep: 192.0.2.1
    underlay: [{interface: up, vlan: 40, addresses: [192.0.2.1/24]}]
  - {name: gw-b, vtep: 192.0.2.2}
bridges: [{name: blue, vni: 5001}, {name: own}]
accessPorts:
  - {name: p1, bridge: blue, host: gw-a, interface: vm1}
  - {name: p2, bridge: own, host: gw-a, interface: vm2}
  - {name: q1, bridge: blue, host: gw-b, interface: vm1}
tunnelZones:
  - {name: dc, kind: vxlan, hosts: [gw-a, gw-b]}
";
const HERE: NodeId = NodeId(1);
const THERE: NodeId = NodeId(2);
const NOW: Duration = Duration::from_secs(50);

#[derive(Clone)]
struct Own {
    registry: Arc<Mutex<Registry>>,
    /// Messages that came in.
    received: Arc<AtomicU64>,
}

impl Exchange for Own {
    fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        work(&mut self.registry.lock())
    }

    fn now(&self) -> Duration {
        NOW
    }

    fn effects_counter(&self) -> u64 {
        self.received.load(Ordering::Relaxed)
    }

    fn hosts(&self) -> Members {
        let members = [(HERE, "gw-a"), (THERE, "gw-b")].map(|(id, name)| Member {
            id,
            name: name.parse().unwrap(),
            role: MemberRole::Gateway,
            address: String::new(),
            key: [0; 32],
            joined: WallTime(0),
            incarnation: 0,
        });
        Members::new(members, [])
    }
}

struct World {
    shared: Arc<Shared>,
    own: Own,
    bridge: Bridge<Own>,
    events: Producer<LearnEvent>,
    other: Registry,
}

fn registry(node: NodeId) -> Registry {
    let mut registry = Registry::new(node, Limits::default());
    for peer in [HERE, THERE] {
        registry.add_peer(peer, &["blue", "own"].map(|bridge| bridge.parse().unwrap()));
    }
    registry.begin(node.0);
    registry
}

fn blue(registry: &mut Registry) -> DomainId {
    registry.domain(&MacDomain { bridge: "blue".parse().unwrap(), payload_vid: None })
}

impl World {
    fn new(text: &str) -> Self {
        let shared = Arc::new(testing::shared(text, &["vm1", "vm2", "up"]));
        let (events, ring) = RingBuffer::new(64);
        shared.learning.lock().learner.add_ring(ring);
        let own = Own { registry: Arc::new(Mutex::new(registry(HERE))), received: Arc::default() };
        let bridge = Bridge::new(Arc::clone(&shared), own.clone());
        Self { shared, own, bridge, events, other: registry(THERE) }
    }

    /// Everything that is due is done, here and between the two registries.
    fn settle(&mut self) {
        for _ in 0..4 {
            while self.bridge.turn() {}
            self.carry();
        }
    }

    /// The two registries tell each other what is due.
    fn carry(&mut self) {
        let mut own = self.own.registry.lock();
        while let Some(macs) = own.next(NOW, THERE) {
            let receipt = self.other.receive(NOW, HERE, &macs);
            own.acknowledged(THERE, receipt);
        }
        while let Some(macs) = self.other.next(NOW, HERE) {
            let receipt = own.receive(NOW, THERE, &macs);
            self.own.received.fetch_add(1, Ordering::Relaxed);
            self.other.acknowledged(HERE, receipt);
        }
    }

    fn place(&self, bridge: &str, place: &Place) -> (Fid, MemberId) {
        let domain = Domain::Bridge(bridge.parse().unwrap());
        let site = self.shared.site();
        let member = site.numbering.member_of(&domain, place).unwrap();
        (site.numbering.fid_of(&domain).unwrap(), member)
    }

    fn learn(&mut self, bridge: &str, port: &str, mac: u64) {
        let (fid, member) = self.place(bridge, &Place::Access(port.parse().unwrap()));
        self.events.push(LearnEvent { mac, fid, member, moved_from: None }).unwrap();
        self.shared.learning.lock().learner.turn(NOW);
    }

    /// The other host learns a station.
    fn learn_there(&mut self, mac: u64) {
        let port = self.other.port(&"q1".parse().unwrap());
        let space = blue(&mut self.other);
        self.other.learned(NOW, space, mac, port);
    }

    fn forget_there(&mut self, mac: u64) {
        let space = blue(&mut self.other);
        self.other.gone(NOW, space, mac);
    }

    /// Behind which port the MAC table has a station of `blue`.
    fn at(&self, mac: u64) -> Option<String> {
        let site = self.shared.site();
        let fid = site.numbering.fid_of_bridge(&"blue".parse().unwrap(), None)?;
        let mac = IndividualMac::try_from(MacAddr::from_u64(mac)).unwrap();
        let entry = self.shared.learning.lock().learner.get(fid, mac)?;
        Some(site.numbering.locate(fid, entry.member)?.port.to_string())
    }

    /// What the other host knows of this one.
    fn told(&self) -> u64 {
        self.other.announced(HERE)
    }

    fn reconfigure(&mut self, text: &str) {
        let before = self.shared.site();
        let topology = site::parse("site.yaml", text).unwrap();
        let mut numbering = before.numbering.clone();
        let compiled = compile(&topology, &before.view, &mut numbering).unwrap();
        let mut slots = before.slots.clone();
        let epoch = Epoch(before.epoch.0 + 1);
        {
            let learner = &mut self.shared.learning.lock().learner;
            let parts = learner.image_parts(epoch, &mut slots, testing::TICKS_PER_SECOND);
            let image = Arc::new(Image::build(&compiled.tables, parts).unwrap());
            learner.install(&image, &compiled.static_macs, NOW);
            learner.retire(numbering.retired(), numbering.retired_fids());
        }
        // Between an image and the view of it nothing must go wrong.
        self.bridge.turn();
        self.shared.set_site(Arc::new(SiteView {
            topology: Arc::new(topology),
            epoch,
            tables: compiled.tables,
            numbering,
            slots,
            ..(*before).clone()
        }));
    }
}

fn peer() -> String {
    Name::of_peer(&"gw-b".parse().unwrap()).to_string()
}

#[test]
fn what_is_learned_behind_a_port_of_this_host_is_announced_if_its_bridge_is_on_other_hosts_too() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.learn("own", "p2", 0x0200_0000_0002);
    world.settle();
    assert_eq!(world.told(), 1);
    assert_eq!(world.at(0x0200_0000_0001).as_deref(), Some("p1"));
    let (fid, _) = world.place("blue", &Place::Access("p1".parse().unwrap()));
    let mac = IndividualMac::try_from(MacAddr::from_u64(0x0200_0000_0001)).unwrap();
    assert!(world.shared.learning.lock().learner.forget(fid, mac));
    world.settle();
    assert_eq!(world.told(), 0);
}

const SERVER: u64 = 0x0200_0000_0002;

/// [`SITE`] with a third host, and a VLAN that leads into `blue` by a trunk of `host`.
fn with_segment(host: &str) -> String {
    let site = SITE.replace("bridges:", "  - {name: gw-c, vtep: 192.0.2.3}\nbridges:");
    let site = site.replace("[gw-a, gw-b]", "[gw-a, gw-b, gw-c]");
    format!(
        "{site}gatewayBridges: [{{name: gw}}]
trunks: [{{name: t, gatewayBridge: gw, host: {host}, interface: eth1}}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: blue}}]"
    )
}

/// A world in which the other host announces [`SERVER`] behind its trunk.
fn with_server() -> (World, PortId) {
    let mut world = World::new(&with_segment("gw-b"));
    let (space, trunk) = (blue(&mut world.other), world.other.port(&"t".parse().unwrap()));
    world.other.learned(NOW, space, SERVER, trunk);
    world.settle();
    assert!(world.at(SERVER).is_some());
    (world, trunk)
}

#[test]
fn stations_of_a_segment_outlast_their_host_while_rights_move_and_no_others_do() {
    const GUEST: u64 = 0x0200_0000_0001;
    for rights_move in [false, true] {
        let (mut world, trunk) = with_server();
        world.learn_there(GUEST);
        world.settle();
        if rights_move {
            world.shared.learning.lock().learner.live().aftermath().begin(1);
        }
        world.other.port_gone(trunk);
        world.forget_there(GUEST);
        world.settle();
        assert_eq!((world.at(SERVER).is_some(), world.at(GUEST)), (rights_move, None));
        assert_eq!(world.shared.learning.lock().learner.announced(), 0, "it ages");
    }
}

#[test]
fn a_station_that_was_kept_goes_if_its_segment_stays_with_the_host_that_withdrew_it() {
    for (forwarder, is_back, stays) in
        [("gw-b", false, false), ("gw-b", true, true), ("gw-c", false, true)]
    {
        let (mut world, trunk) = with_server();
        world.shared.learning.lock().learner.live().aftermath().begin(1);
        world.forget_there(SERVER);
        world.settle();
        world.reconfigure(&with_segment(forwarder));
        if is_back {
            let space = blue(&mut world.other);
            world.other.learned(NOW, space, SERVER, trunk);
        }
        world.settle();
        assert!(world.at(SERVER).is_some());
        world.shared.learning.lock().learner.live().aftermath().end();
        world.settle();
        assert_eq!(world.at(SERVER).is_some(), stays, "{forwarder}, announced again: {is_back}");
    }
}

#[test]
fn what_another_host_announces_is_in_the_table_until_it_is_withdrawn() {
    let mut world = World::new(SITE);
    world.learn_there(0x0200_0000_0007);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
    assert_eq!(world.told(), 0, "it is not ours");
    world.forget_there(0x0200_0000_0007);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), None);
}

#[test]
fn what_another_host_announces_does_not_wait_until_the_table_was_walked() {
    let mut world = World::new(SITE);
    world.learn_there(0x0200_0000_0007);
    world.carry();
    assert!(world.bridge.turn() && world.bridge.turn(), "the walk has begun and is not over");
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
}

#[test]
fn a_station_of_another_host_is_there_or_in_the_segment_of_its_trunk() {
    let gateway = "\
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-b, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: blue}]
";
    let mut world = World::new(&format!("{SITE}{gateway}"));
    world.learn_there(0x0200_0000_0007);
    let trunk = world.other.port(&"t1".parse().unwrap());
    let space = blue(&mut world.other);
    world.other.learned(NOW, space, 0x0200_0000_0009, trunk);
    world.settle();

    let fid = world.shared.site().numbering.fid_of_bridge(&"blue".parse().unwrap(), None).unwrap();
    let vid = |mac| {
        let mac = IndividualMac::try_from(MacAddr::from_u64(mac)).unwrap();
        let member = world.shared.learning.lock().learner.get(fid, mac).unwrap().member;
        world.shared.site().numbering.locate(fid, member).unwrap().vid.map(VlanId::get)
    };
    assert_eq!([0x0200_0000_0007, 0x0200_0000_0009].map(vid), [None, Some(10)]);
}

#[test]
fn a_station_that_moves_between_hosts_is_announced_by_the_one_that_heard_it_last() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0007);
    world.settle();
    world.learn_there(0x0200_0000_0007);
    world.settle();
    assert_eq!((world.at(0x0200_0000_0007), world.told()), (Some(peer()), 0));
    world.learn("blue", "p1", 0x0200_0000_0007);
    world.settle();
    assert_eq!((world.at(0x0200_0000_0007), world.told()), (Some("p1".to_owned()), 1));
    assert_eq!(world.other.announced(THERE), 0);
}

#[test]
fn a_bridge_that_comes_to_this_host_later_finds_its_stations() {
    let without = SITE.replace("  - {name: p1, bridge: blue, host: gw-a, interface: vm1}\n", "");
    let mut world = World::new(&without);
    world.learn_there(0x0200_0000_0007);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), None);
    world.reconfigure(SITE);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
    // And again, when its numbers are others.
    world.reconfigure(&without);
    world.settle();
    world.reconfigure(SITE);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
}

#[test]
fn a_port_that_goes_takes_its_announcements_along_before_any_sweep() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.settle();
    assert_eq!(world.told(), 1);
    world.reconfigure(&SITE.replace("p1, bridge: blue", "p1, bridge: blue, admin: down"));
    world.settle();
    assert_eq!(world.told(), 0);
}

#[test]
fn another_registry_is_told_everything_and_tells_everything() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.learn_there(0x0200_0000_0007);
    world.settle();
    *world.own.registry.lock() = registry(HERE);
    world.own.registry.lock().begin(9);
    world.other.begin(10);
    world.own.received.fetch_add(1, Ordering::Relaxed);
    // It looks for another registry now and then.
    let until = world.shared.now() + Duration::from_millis(150);
    while world.shared.now() < until {
        std::thread::yield_now();
    }
    world.settle();
    assert_eq!((world.told(), world.other.announced(THERE)), (1, 1));
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
}

#[test]
fn an_announcement_against_a_static_entry_or_a_limit_is_not_taken_in() {
    let text = SITE.replace("vni: 5001}", "vni: 5001, macLimit: 1}");
    let mut world = World::new(&text);
    world.learn_there(0x0200_0000_0007);
    world.learn_there(0x0200_0000_0009);
    world.settle();
    let known = [0x0200_0000_0007, 0x0200_0000_0009].map(|mac| world.at(mac).is_some());
    assert_eq!(known.iter().filter(|known| **known).count(), 1);
    assert_eq!(world.bridge.refused, 1);
}

#[test]
fn a_station_that_moves_all_the_time_is_announced_by_the_clock_of_the_registry() {
    let mut world = World::new(&SITE.replace(
        "  - {name: p2, bridge: own, host: gw-a, interface: vm2}",
        "  - {name: p2, bridge: blue, host: gw-a, interface: vm2}",
    ));
    // More often in a second than is told at once: the last word waits for the next second.
    for round in 0..40 {
        world.learn("blue", if round % 2 == 0 { "p1" } else { "p2" }, 0x0200_0000_0001);
        world.settle();
    }
    let due = world.own.registry.lock().due(THERE).unwrap();
    assert!(due > NOW && due <= NOW + Duration::from_secs(1), "{due:?}");
}
