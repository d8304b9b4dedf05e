//! Tests of MAC sync between two hosts. One has a real MAC table, site and sync driver; the other is only a registry.

use std::sync::atomic::AtomicU64;

use bridge_model::compile::{BridgePortKey, Domain, compile};
use bridge_model::replicated::{Member, MemberRole, NodeId, WallTime};
use bridge_model::site;
use bridge_model::types::{BridgePortId, Epoch, Fid, IndividualMac, MacAddr, Name, VlanId};
use cluster::macs::{DomainId, Limits, MacDomain};
use failover::Timing;
use fwd::Image;
use fwd::mac::LearnEvent;
use parking_lot::Mutex;
use rtrb::{Producer, RingBuffer};

use super::*;
use crate::state::SiteView;
use crate::state::testing;

mod vteps;
mod withdrawals;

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
    /// Number of messages received.
    received: Arc<AtomicU64>,
    /// Time since [`NOW`].
    elapsed: Arc<Mutex<Duration>>,
}

impl Exchange for Own {
    fn with_macs<T>(&self, work: impl FnOnce(&mut Registry) -> T) -> T {
        work(&mut self.registry.lock())
    }

    fn now(&self) -> Duration {
        NOW + *self.elapsed.lock()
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
    sync: MacSync<Own>,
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
        let own = Own {
            registry: Arc::new(Mutex::new(registry(HERE))),
            received: Arc::default(),
            elapsed: Arc::default(),
        };
        let sync = MacSync::new(Arc::clone(&shared), own.clone());
        Self { shared, own, sync, events, other: registry(THERE) }
    }

    /// Runs the sync and exchanges messages until no work is left.
    fn settle(&mut self) {
        for _ in 0..4 {
            while self.sync.run_once() {}
            self.exchange();
        }
    }

    fn pass_hold_time(&mut self) {
        *self.own.elapsed.lock() += Timing::default().takeover_watch();
        self.settle();
    }

    /// Exchanges all due messages between the two registries.
    fn exchange(&mut self) {
        let (now, mut own) = (self.own.now(), self.own.registry.lock());
        while let Some(macs) = own.next(now, THERE) {
            let receipt = self.other.receive(now, HERE, &macs);
            own.acknowledged(THERE, receipt);
        }
        while let Some(macs) = self.other.next(now, HERE) {
            let receipt = own.receive(now, THERE, &macs);
            self.own.received.fetch_add(1, Ordering::Relaxed);
            self.other.acknowledged(HERE, receipt);
        }
    }

    fn bridge_port(&self, bridge: &str, key: &BridgePortKey) -> (Fid, BridgePortId) {
        let domain = Domain::Bridge(bridge.parse().unwrap());
        let site = self.shared.site();
        let bridge_port = site.numbering.bridge_port_id(&domain, key).unwrap();
        (site.numbering.fid_of(&domain).unwrap(), bridge_port)
    }

    fn learn(&mut self, bridge: &str, port: &str, mac: u64) {
        let (fid, bridge_port) =
            self.bridge_port(bridge, &BridgePortKey::Access(port.parse().unwrap()));
        self.events.push(LearnEvent { mac, fid, bridge_port, moved_from: None }).unwrap();
        self.shared.learning.lock().learner.poll(NOW);
    }

    /// Makes the other host learn a MAC.
    fn learn_there(&mut self, mac: u64) {
        let port = self.other.port(&"q1".parse().unwrap());
        let domain = blue(&mut self.other);
        self.other.learned(NOW, domain, mac, port);
    }

    fn forget_there(&mut self, mac: u64) {
        let domain = blue(&mut self.other);
        self.other.gone(NOW, domain, mac);
    }

    /// Returns the port on which the MAC table has `mac` in bridge `blue`.
    fn at(&self, mac: u64) -> Option<String> {
        let site = self.shared.site();
        let fid = site.numbering.fid_of_bridge(&"blue".parse().unwrap(), None)?;
        let mac = IndividualMac::try_from(MacAddr::from_u64(mac)).unwrap();
        let entry = self.shared.learning.lock().learner.get(fid, mac)?;
        Some(site.numbering.locate(fid, entry.bridge_port)?.port.to_string())
    }

    /// Returns the number of MACs that this host has announced to the other.
    fn announced(&self) -> u64 {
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
        // Run an iteration between installing the image and publishing its site, which must be harmless.
        self.sync.run_once();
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
fn local_mac_is_announced_only_if_its_bridge_spans_hosts() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.learn("own", "p2", 0x0200_0000_0002);
    world.settle();
    assert_eq!(world.announced(), 1);
    assert_eq!(world.at(0x0200_0000_0001).as_deref(), Some("p1"));
    let (fid, _) = world.bridge_port("blue", &BridgePortKey::Access("p1".parse().unwrap()));
    let mac = IndividualMac::try_from(MacAddr::from_u64(0x0200_0000_0001)).unwrap();
    assert!(world.shared.learning.lock().learner.forget(fid, mac));
    world.settle();
    assert_eq!(world.announced(), 0);
}

#[test]
fn remote_mac_stays_in_the_table_until_withdrawn() {
    let mut world = World::new(SITE);
    world.learn_there(0x0200_0000_0007);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
    assert_eq!(world.announced(), 0, "it is not ours");
    world.forget_there(0x0200_0000_0007);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), None);
}

#[test]
fn reused_ids_lead_to_their_new_domain_and_port() {
    let mut world = World::new(SITE);
    let port = world.other.port(&"q2".parse().unwrap());
    let own = world.other.domain(&MacDomain { bridge: "own".parse().unwrap(), payload_vid: None });
    world.other.learned(NOW, own, 0x0200_0000_0007, port);
    world.settle();
    world.other.port_gone(port);
    world.settle();
    for number in 0..Limits::default().names_per_peer {
        world.own.registry.lock().port(&format!("old-{number}").parse().unwrap());
    }
    world.sync.release_ids();
    assert_eq!(world.own.registry.lock().domain_of(DomainId(0)), None);

    world.learn_there(0x0200_0000_0008);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.settle();
    assert_eq!(blue(&mut world.own.registry.lock()), DomainId(0));
    assert_eq!((world.at(0x0200_0000_0008), world.announced()), (Some(peer()), 1));
}

#[test]
fn remote_mac_is_installed_during_a_full_table_scan() {
    let mut world = World::new(SITE);
    world.learn_there(0x0200_0000_0007);
    world.exchange();
    assert!(world.sync.run_once() && world.sync.run_once(), "the walk has begun and is not over");
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
}

#[test]
fn remote_trunk_mac_is_installed_on_the_segment_and_vm_mac_on_the_host() {
    let gateway = "\
gatewayBridges: [{name: gw}]
trunks: [{name: t1, gatewayBridge: gw, host: gw-b, interface: eth1}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: blue}]
";
    let mut world = World::new(&format!("{SITE}{gateway}"));
    world.learn_there(0x0200_0000_0007);
    let trunk = world.other.port(&"t1".parse().unwrap());
    let domain = blue(&mut world.other);
    world.other.learned(NOW, domain, 0x0200_0000_0009, trunk);
    world.settle();

    let fid = world.shared.site().numbering.fid_of_bridge(&"blue".parse().unwrap(), None).unwrap();
    let vid = |mac| {
        let mac = IndividualMac::try_from(MacAddr::from_u64(mac)).unwrap();
        let bridge_port = world.shared.learning.lock().learner.get(fid, mac).unwrap().bridge_port;
        world.shared.site().numbering.locate(fid, bridge_port).unwrap().vid.map(VlanId::get)
    };
    assert_eq!([0x0200_0000_0007, 0x0200_0000_0009].map(vid), [None, Some(10)]);
}

#[test]
fn moving_mac_is_announced_by_the_host_that_learned_it_last() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0007);
    world.settle();
    world.learn_there(0x0200_0000_0007);
    world.settle();
    assert_eq!((world.at(0x0200_0000_0007), world.announced()), (Some(peer()), 0));
    world.learn("blue", "p1", 0x0200_0000_0007);
    world.settle();
    assert_eq!((world.at(0x0200_0000_0007), world.announced()), (Some("p1".to_owned()), 1));
    assert_eq!(world.other.announced(THERE), 0);
}

#[test]
fn bridge_added_later_gets_previously_announced_macs() {
    let without = SITE.replace("  - {name: p1, bridge: blue, host: gw-a, interface: vm1}\n", "");
    let mut world = World::new(&without);
    world.learn_there(0x0200_0000_0007);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), None);
    world.reconfigure(SITE);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
    // The MAC is also installed after the bridge is re-added with new IDs.
    world.reconfigure(&without);
    world.settle();
    world.reconfigure(SITE);
    world.settle();
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
}

#[test]
fn disabling_a_port_withdraws_its_macs_before_the_sweep() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.settle();
    assert_eq!(world.announced(), 1);
    world.reconfigure(&SITE.replace("p1, bridge: blue", "p1, bridge: blue, admin: down"));
    world.settle();
    assert_eq!(world.announced(), 0);
}

#[test]
fn moving_a_bridges_last_port_to_another_bridge_withdraws_its_macs() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.settle();
    for text in [&SITE.replace("p1, bridge: blue", "p1, bridge: own"), SITE] {
        world.reconfigure(text);
        world.settle();
        assert_eq!((world.announced(), world.at(0x0200_0000_0001)), (0, None));
    }
}

#[test]
fn macs_in_the_table_are_announced_while_their_bridge_has_a_vni() {
    let mut world = World::new(SITE);
    world.learn("own", "p2", 0x0200_0000_0002);
    world.settle();
    for (text, announced) in [(&*SITE.replace("name: own", "name: own, vni: 5002"), 1), (SITE, 0)] {
        world.reconfigure(text);
        world.settle();
        assert_eq!(world.announced(), announced);
    }
}

#[test]
fn replacing_the_registry_resyncs_macs_in_both_directions() {
    let mut world = World::new(SITE);
    world.learn("blue", "p1", 0x0200_0000_0001);
    world.learn_there(0x0200_0000_0007);
    world.settle();
    *world.own.registry.lock() = registry(HERE);
    world.own.registry.lock().begin(9);
    world.other.begin(10);
    world.own.received.fetch_add(1, Ordering::Relaxed);
    // The sync checks for a replaced registry only periodically.
    let until = world.shared.now() + Duration::from_millis(150);
    while world.shared.now() < until {
        std::thread::yield_now();
    }
    world.settle();
    assert_eq!((world.announced(), world.other.announced(THERE)), (1, 1));
    assert_eq!(world.at(0x0200_0000_0007), Some(peer()));
}

#[test]
fn remote_mac_beyond_the_mac_limit_is_refused() {
    let text = SITE.replace("vni: 5001}", "vni: 5001, macLimit: 1}");
    let mut world = World::new(&text);
    world.learn_there(0x0200_0000_0007);
    world.learn_there(0x0200_0000_0009);
    world.settle();
    let known = [0x0200_0000_0007, 0x0200_0000_0009].map(|mac| world.at(mac).is_some());
    assert_eq!(known.iter().filter(|known| **known).count(), 1);
    assert_eq!(world.sync.refused, 1);
}

#[test]
fn flapping_mac_announcements_are_rate_limited_by_the_registry_clock() {
    let mut world = World::new(&SITE.replace(
        "  - {name: p2, bridge: own, host: gw-a, interface: vm2}",
        "  - {name: p2, bridge: blue, host: gw-a, interface: vm2}",
    ));
    // Exceed the per-second limit of immediate announcements, so that the last move waits for the next second.
    for round in 0..40 {
        world.learn("blue", if round % 2 == 0 { "p1" } else { "p2" }, 0x0200_0000_0001);
        world.settle();
    }
    let due = world.own.registry.lock().due(THERE).unwrap();
    assert!(due > NOW && due <= NOW + Duration::from_secs(1), "{due:?}");
}
