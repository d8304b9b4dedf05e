//! The MACs of a segment survive a takeover, whether the withdrawal or the news of the takeover comes first.

use failover::Timing;

use super::*;

const MAC: u64 = 0x0200_0000_0009;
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
    /// A world in which the other host forwards the VLAN, and has announced `MAC` behind its trunk.
    fn with_segment(trunks: &[&str]) -> Self {
        let mut world = Self::new(&site(trunks));
        world.announce_behind_trunk();
        assert_eq!(world.at(MAC), Some(peer()));
        world
    }

    fn announce_behind_trunk(&mut self) {
        let (domain, trunk) = (blue(&mut self.other), self.other.port(&"tb".parse().unwrap()));
        self.other.learned(NOW, domain, MAC, trunk);
        self.settle();
    }

    fn withdraw(&mut self) {
        self.forget_there(MAC);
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

    fn pass_hold_time(&mut self) {
        *self.own.elapsed.lock() += Timing::default().takeover_watch();
        self.settle();
    }
}

#[test]
fn mac_withdrawn_before_the_news_of_a_takeover_is_kept_and_announced_by_the_new_forwarder() {
    let mut world = World::with_segment(&[THERE_TRUNK, HERE_TRUNK]);
    world.withdraw();
    world.watch_takeover(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.pass_hold_time();
    assert_eq!((world.at(MAC).as_deref(), world.announced()), (Some("ta"), 1));
}

#[test]
fn mac_withdrawn_at_the_end_of_an_earlier_watch_survives_the_next_takeover() {
    let mut world = World::with_segment(&[THERE_TRUNK, HERE_TRUNK]);
    world.withdraw();
    world.watch_takeover(&site(&[THERE_TRUNK, HERE_TRUNK]));
    world.watch_takeover(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.pass_hold_time();
    assert_eq!(world.at(MAC).as_deref(), Some("ta"));
}

#[test]
fn withdrawn_mac_is_removed_after_the_hold_time_if_the_forwarder_stays() {
    for has_watch in [false, true] {
        let mut world = World::with_segment(&[THERE_TRUNK, HERE_TRUNK]);
        world.withdraw();
        if has_watch {
            world.watch_takeover(&site(&[THERE_TRUNK, HERE_TRUNK]));
        }
        assert_eq!(world.at(MAC), Some(peer()));
        world.pass_hold_time();
        assert_eq!(world.at(MAC), None);
    }
}

/// In mode `mlag` the segment never leads to the withdrawing host. If this host kept the MAC and announced it, the two
/// would pass it back and forth, and it would never age out.
#[test]
fn mac_withdrawn_without_a_takeover_is_removed_from_a_local_trunk() {
    let mut world = World::new(&site(&[HERE_TRUNK, THERE_TRUNK]));
    world.announce_behind_trunk();
    assert_eq!(world.at(MAC).as_deref(), Some("ta"));
    world.withdraw();
    world.pass_hold_time();
    assert_eq!((world.at(MAC), world.announced()), (None, 0));
}

#[test]
fn mac_announced_again_during_the_hold_time_stays() {
    let mut world = World::with_segment(&[THERE_TRUNK, HERE_TRUNK]);
    world.withdraw();
    world.announce_behind_trunk();
    world.pass_hold_time();
    assert_eq!(world.at(MAC), Some(peer()));
}

#[test]
fn mac_of_a_segment_with_one_trunk_is_removed_at_once() {
    let mut world = World::with_segment(&[THERE_TRUNK]);
    world.withdraw();
    assert_eq!(world.at(MAC), None);
}
