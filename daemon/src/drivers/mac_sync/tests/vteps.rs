//! The MACs behind external VTEPs, between two gateways.

use bridge_model::topology::Ageing;

use super::super::backlog::CATCH_UP;
use super::*;

const GUEST: u64 = 0x0200_0000_0005;

/// A pair of gateways beside two VTEPs. `forwarder` has VLAN 10.
fn site(forwarder: &str) -> String {
    let trunk = |host| {
        let preferred = if host == forwarder { "[10]" } else { "[]" };
        format!(
            "{{name: t-{host}, gatewayBridge: gw, host: {host}, interface: vm2, preferred: {preferred}}}"
        )
    };
    let hosts = SITE.replace("  - {name: p2, bridge: own, host: gw-a, interface: vm2}\n", "");
    format!(
        "{hosts}gatewayBridges: [{{name: gw, mode: lease}}]
trunks: [{}, {}]
vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: blue}}]
tunnels:
- {{name: hv-1, zone: dc, remote: 192.0.2.11, bridges: [blue]}}
- {{name: hv-2, zone: dc, remote: 192.0.2.12, bridges: [blue]}}
",
        trunk("gw-a"),
        trunk("gw-b")
    )
}

fn port(vtep: &str) -> Name {
    Name::of_peer(&vtep.parse().unwrap())
}

impl World {
    /// This host is the backup, and the forwarder has heard [`GUEST`] behind hv-1.
    fn with_guest() -> Self {
        let mut world = Self::new(&site("gw-b"));
        world.own.registry.lock().share_vteps(THERE, true);
        world.other.share_vteps(HERE, true);
        world.settle();
        world.hear_there("hv-1");
        world.settle();
        assert_eq!(world.guest(), ("@hv-1".to_owned(), 0));
        world
    }

    /// Returns the guest's port in the table, and the number of MACs that this host announces.
    fn guest(&self) -> (String, u64) {
        (self.at(GUEST).unwrap_or_default(), self.announced())
    }

    fn hear(&mut self, vtep: &str) {
        let (fid, bridge_port) = self.bridge_port("blue", &BridgePortKey::Peer(port(vtep)));
        self.events.push(LearnEvent { mac: GUEST, fid, bridge_port, moved_from: None }).unwrap();
        self.shared.learning.lock().learner.poll(self.own.now());
    }

    fn hear_there(&mut self, vtep: &str) {
        let (domain, tunnel) = (blue(&mut self.other), self.other.port(&port(vtep)));
        self.other.learned(NOW, domain, GUEST, tunnel);
    }

    /// Lets two ageing times pass.
    fn age(&mut self) {
        for _ in 0..60 {
            *self.own.elapsed.lock() += Ageing::default().get() / 30;
            self.shared.learning.lock().learner.poll(self.own.now());
            self.settle();
        }
    }
}

#[test]
fn guest_stays_while_the_forwarder_hears_it_and_outlasts_its_crash_for_a_time() {
    let mut world = World::with_guest();
    world.age();
    world.own.registry.lock().silence(THERE);
    world.own.received.fetch_add(1, Ordering::Relaxed);
    world.settle();
    assert_eq!(world.guest(), ("@hv-1".to_owned(), 0));
    world.age();
    assert_eq!(world.guest(), (String::new(), 0));
}

#[test]
fn new_forwarder_shares_an_inherited_guest_until_it_ages() {
    let mut world = World::with_guest();
    world.forget_there(GUEST);
    world.reconfigure(&site("gw-a"));
    world.settle();
    world.pass_hold_time();
    assert_eq!(world.guest(), ("@hv-1".to_owned(), 1));
    world.age();
    assert_eq!(world.guest(), (String::new(), 0));
}

#[test]
fn guest_follows_the_gateway_that_has_heard_it_last() {
    let mut world = World::with_guest();
    world.hear("hv-2");
    world.settle();
    assert_eq!((world.guest(), world.other.announced(THERE)), (("@hv-2".to_owned(), 1), 0));
    world.hear_there("hv-1");
    world.settle();
    assert_eq!(world.guest(), ("@hv-1".to_owned(), 0));
}

#[test]
fn frame_that_waited_out_a_stall_counts_only_if_the_sibling_has_no_news() {
    for (has_moved_on, expected) in [(false, ("@hv-2", 1)), (true, ("@hv-1", 0))] {
        let mut world = World::with_guest();
        if has_moved_on {
            world.hear_there("hv-2");
            world.hear_there("hv-1");
        }
        *world.own.elapsed.lock() += Duration::from_secs(15);
        world.hear("hv-2");
        for _ in 0..12 {
            world.settle();
            *world.own.elapsed.lock() += CATCH_UP / 10;
        }
        assert_eq!(world.guest(), (expected.0.to_owned(), expected.1));
    }
}

#[test]
fn guest_that_ages_here_is_kept_while_the_other_gateway_hears_it() {
    let mut world = World::with_guest();
    world.hear("hv-2");
    world.hear_there("hv-2");
    world.settle();
    assert_eq!((world.announced(), world.other.announced(THERE)), (1, 1));
    world.age();
    assert_eq!(world.guest(), ("@hv-2".to_owned(), 0));
}

#[test]
fn guest_that_moves_to_a_vtep_without_a_tunnel_leaves_the_old_one_and_arrives_with_the_tunnel() {
    let mut world = World::with_guest();
    world.reconfigure(&site("gw-b").replace("192.0.2.12, bridges: [blue]", "192.0.2.12"));
    world.hear_there("hv-2");
    world.settle();
    assert_eq!(world.at(GUEST), None);
    world.reconfigure(&site("gw-b"));
    world.settle();
    assert_eq!(world.guest(), ("@hv-2".to_owned(), 0));
}
