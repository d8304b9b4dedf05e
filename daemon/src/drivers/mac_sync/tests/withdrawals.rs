//! The MACs of a segment survive a takeover, whether the withdrawal or the news of the takeover comes first.

use bridge_model::compile::Leases;
use cluster::macs::PortId;

use super::*;

const SERVER: u64 = 0x0200_0000_0009;
const HERE_TRUNK: &str = "{name: ta, gatewayBridge: gw, host: gw-a, interface: vm2}";
const THERE_TRUNK: &str = "{name: tb, gatewayBridge: gw, host: gw-b, interface: eth1}";

/// A site whose VLAN 10 has these trunks. The first one forwards.
fn site(trunks: &[&str]) -> String {
    let trunks = trunks.join(", ").replacen('}', ", preferred: [10]}", 1);
    let hosts = SITE.replace("  - {name: p2, bridge: own, host: gw-a, interface: vm2}\n", "");
    format!(
        "{hosts}gatewayBridges: [{{name: gw, mode: lease}}]\ntrunks: [{trunks}]\n\
         vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: blue}}]\n"
    )
}

impl World {
    /// A world in which the other host forwards the VLAN, and has announced [`SERVER`] behind its trunk.
    fn with_standby_trunk() -> Self {
        let mut world = Self::new(&site(&[THERE_TRUNK, HERE_TRUNK]));
        world.announce_behind_trunk();
        assert_eq!(world.at(SERVER), Some(peer()));
        world
    }

    fn announce_behind_trunk(&mut self) {
        let (domain, trunk) = (blue(&mut self.other), self.other.port(&"tb".parse().unwrap()));
        self.other.learned(NOW, domain, SERVER, trunk);
        self.settle();
    }

    fn learn_behind_trunk(&mut self) {
        let segment =
            self.shared.site().topology.vlan_links.keys().map(BridgePortKey::segment).next();
        let (fid, bridge_port) = self.bridge_port("blue", &segment.unwrap());
        self.events.push(LearnEvent { mac: SERVER, fid, bridge_port, moved_from: None }).unwrap();
        self.shared.learning.lock().learner.poll(NOW);
        self.settle();
    }

    fn withdraw(&mut self) {
        self.forget_there(SERVER);
        self.settle();
    }

    /// Runs the takeover monitor, during which the host switches to the tables of `site`.
    fn watch_takeover(&mut self, site: &str) {
        let live = Arc::clone(self.shared.learning.lock().learner.live());
        live.takeover_monitor().begin(1);
        self.reconfigure(site);
        self.settle();
        live.takeover_monitor().end();
        self.settle();
    }
}

#[test]
fn gateway_without_the_segment_does_not_take_a_server_for_a_vm_of_its_sibling() {
    let site = site(&[THERE_TRUNK, HERE_TRUNK]);
    let mut world = World::new(&site);
    let mut without_forwarder = SiteView::clone(&world.shared.site());
    without_forwarder.view.leases = Some(Leases::none());
    world.shared.set_site(Arc::new(without_forwarder));
    world.reconfigure(&site);
    world.announce_behind_trunk();
    world.learn_there(SERVER + 1);
    world.settle();

    assert_eq!([SERVER, SERVER + 1].map(|mac| world.at(mac)), [None, Some(peer())]);
}

#[test]
fn mac_withdrawn_before_the_news_of_a_takeover_is_kept_and_announced_by_the_new_forwarder() {
    let mut world = World::with_standby_trunk();
    world.withdraw();
    world.watch_takeover(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.pass_hold_time();
    assert_eq!((world.at(SERVER).as_deref(), world.announced()), (Some("ta"), 1));
}

#[test]
fn mac_withdrawn_at_the_end_of_an_earlier_watch_survives_the_next_takeover() {
    let mut world = World::with_standby_trunk();
    world.withdraw();
    world.watch_takeover(&site(&[THERE_TRUNK, HERE_TRUNK]));
    world.watch_takeover(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.pass_hold_time();
    assert_eq!(world.at(SERVER).as_deref(), Some("ta"));
}

/// The MAC's frames match the entry that is left, so it is never learned again.
#[test]
fn mac_that_the_interim_forwarder_never_announced_is_announced_when_the_vlan_returns() {
    let mut world = World::new(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.learn_behind_trunk();
    world.watch_takeover(&site(&[THERE_TRUNK, HERE_TRUNK]));
    assert_eq!((world.at(SERVER), world.announced()), (Some(peer()), 0));
    world.watch_takeover(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.pass_hold_time();
    assert_eq!((world.at(SERVER).as_deref(), world.announced()), (Some("ta"), 1));
}

/// Each assignment prolongs the watch, so it can last from a sibling's stop until after its return.
#[test]
fn new_forwarder_announces_a_withdrawn_mac_after_the_hold_time_although_the_watch_goes_on() {
    for is_withdrawal_late in [false, true] {
        let mut world = World::with_standby_trunk();
        world.shared.learning.lock().learner.live().takeover_monitor().begin(1);
        world.reconfigure(&site(&[HERE_TRUNK, THERE_TRUNK]));
        world.settle();
        if is_withdrawal_late {
            world.pass_hold_time();
        }
        world.withdraw();
        assert_eq!(world.announced(), 0, "the news of a move may still be on its way");
        world.pass_hold_time();
        assert_eq!((world.at(SERVER).as_deref(), world.announced()), (Some("ta"), 1));
    }
}

#[test]
fn mac_that_a_held_withdrawal_removes_from_the_new_forwarder_is_no_longer_announced() {
    let mut world = World::with_standby_trunk();
    world.withdraw();
    world.reconfigure(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.settle();
    world.pass_hold_time();
    assert_eq!((world.at(SERVER), world.announced()), (None, 0));
}

#[test]
fn withdrawn_mac_is_removed_after_the_hold_time_if_the_forwarder_stays() {
    for has_watch in [false, true] {
        let mut world = World::with_standby_trunk();
        world.withdraw();
        if has_watch {
            world.watch_takeover(&site(&[THERE_TRUNK, HERE_TRUNK]));
        }
        assert_eq!(world.at(SERVER), Some(peer()));
        world.pass_hold_time();
        assert_eq!(world.at(SERVER), None);
    }
}

/// In mode `mlag` the segment never leads to the withdrawing host. If this host kept the MAC and announced it, the two
/// would pass it back and forth, and it would never age out.
#[test]
fn mac_withdrawn_without_a_takeover_is_removed_from_a_local_trunk() {
    let mut world = World::new(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.announce_behind_trunk();
    assert_eq!(world.at(SERVER).as_deref(), Some("ta"));
    world.withdraw();
    world.pass_hold_time();
    assert_eq!((world.at(SERVER), world.announced()), (None, 0));
}

#[test]
fn mac_that_moves_from_a_remote_vm_to_the_local_trunk_stays_there() {
    let mut world = World::new(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.learn_there(SERVER);
    world.settle();
    world.learn_behind_trunk();
    world.pass_hold_time();
    assert_eq!((world.at(SERVER).as_deref(), world.announced()), (Some("ta"), 1));
}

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

/// Returns a setup in which the other host announces [`SERVER`] behind its trunk.
fn with_server() -> (World, PortId) {
    let mut world = World::new(&with_segment("gw-b"));
    let (domain, trunk) = (blue(&mut world.other), world.other.port(&"t".parse().unwrap()));
    world.other.learned(NOW, domain, SERVER, trunk);
    world.settle();
    assert!(world.at(SERVER).is_some());
    (world, trunk)
}

#[test]
fn mac_behind_the_only_trunk_is_kept_only_during_a_takeover() {
    const GUEST: u64 = 0x0200_0000_0001;
    for is_takeover in [false, true] {
        let (mut world, trunk) = with_server();
        world.learn_there(GUEST);
        world.settle();
        if is_takeover {
            world.shared.learning.lock().learner.live().takeover_monitor().begin(1);
        }
        world.other.port_gone(trunk);
        world.forget_there(GUEST);
        world.settle();
        assert_eq!((world.at(SERVER).is_some(), world.at(GUEST)), (is_takeover, None));
        assert_eq!(world.shared.learning.lock().learner.announced_count(), 0, "it ages");
    }
}

#[test]
fn mac_kept_during_takeover_is_removed_if_the_df_did_not_change() {
    for (forwarder, is_back, stays) in
        [("gw-b", false, false), ("gw-b", true, true), ("gw-c", false, true)]
    {
        let (mut world, trunk) = with_server();
        world.shared.learning.lock().learner.live().takeover_monitor().begin(1);
        world.forget_there(SERVER);
        world.settle();
        world.reconfigure(&with_segment(forwarder));
        if is_back {
            let domain = blue(&mut world.other);
            world.other.learned(NOW, domain, SERVER, trunk);
        }
        world.settle();
        assert!(world.at(SERVER).is_some());
        world.shared.learning.lock().learner.live().takeover_monitor().end();
        world.pass_hold_time();
        assert_eq!(world.at(SERVER).is_some(), stays, "{forwarder}, announced again: {is_back}");
    }
}
