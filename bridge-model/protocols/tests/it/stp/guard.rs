//! Tests of BPDU guard, root guard and PVID inconsistencies (redundancy rule 4).

use std::assert_matches;
use std::time::Duration;

use bridge_model::catalog::reason::{DropReason, PuntReason};
use bridge_model::compile::{
    Blocked, Class, HostView, Numbering, ReservedAction, TaggedClasses, compile,
};
use bridge_model::topology::Topology;
use bridge_model::types::VlanId;
use protocols::stp::guard::{Guard, Guards, QUIET, Violation};
use protocols::stp::pvid::{self, Inconsistencies};

use crate::support::{hex, name, topology, view};

const SECOND: Duration = Duration::from_secs(1);
const MS: Duration = Duration::from_millis(1);

const SITE: &str = "
hosts: [{name: h}]
bridges: [{name: web}, {name: db}]
gatewayBridges: [{name: gw, mode: stp-transparent, transit: true}]
trunks:
- {name: t1, gatewayBridge: gw, host: h, interface: eth1, bpduGuard: true}
- {name: t2, gatewayBridge: gw, host: h, interface: eth2}
- {name: t3, gatewayBridge: gw, host: h, interface: eth3, rootGuard: true}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}, {gatewayBridge: gw, vid: 20, bridge: db}]
accessPorts:
- {name: p1, bridge: web, host: h, interface: vm1, bpduGuard: true}
- {name: p2, bridge: web, host: h, interface: vm2}
";

/// Builds an RSTP BPDU with these root and bridge priorities.
fn bpdu(root: u16, bridge: u16) -> Vec<u8> {
    hex(&format!(
        "0180c2000000 ee50c288918e 0027 424203 0000 02 02 3c {root:04x}025100000001 00000000 \
         {bridge:04x}025100000002 8002 0000 1400 0200 0f00 00"
    ))
}

/// Builds a tagged PVST+ BPDU for one VLAN.
fn pvst(vid: u16) -> Vec<u8> {
    pvst_from(vid, &format!("8100 {vid:04x}"))
}

/// Builds a PVST+ BPDU that was sent in the VLAN `sent` and arrives with `tag`.
fn pvst_from(sent: u16, tag: &str) -> Vec<u8> {
    hex(&format!(
        "01000ccccccd ee50c288918e {tag} 0032 aaaa0300000c010b 0000 02 02 3c \
         1000025100000001 00000000 1000025100000001 8002 0000 1400 0200 0f00 00 0000 0002 {sent:04x}"
    ))
}

struct World {
    guards: Guards,
    site: Topology,
    now: Duration,
}

impl World {
    fn new() -> Self {
        Self { guards: Guards::default(), site: topology(SITE), now: SECOND }
    }

    fn frame(&mut self, port: &str, frame: &[u8]) {
        self.guards.frame(self.now, &self.site, &name(port), frame);
    }

    fn tick(&mut self, now: Duration) {
        self.now = now;
        self.guards.tick(now, &self.site);
    }

    /// Returns the blocked ports and VLANs, formatted like `t1` or `t1 10`.
    fn blocked(&self) -> Vec<String> {
        let text = |violation: &Violation| match violation.vid {
            Some(vid) => format!("{} {vid}", violation.port),
            None => violation.port.to_string(),
        };
        self.guards.violations().map(text).collect()
    }
}

#[test]
fn a_bpdu_blocks_a_guarded_port_and_no_other() {
    let mut w = World::new();
    for port in ["p1", "p2", "t1", "t2"] {
        w.frame(port, &bpdu(0x8000, 0x8000));
    }
    assert_eq!(w.blocked(), ["p1", "t1"]);
    let violation = w.guards.violations().next().unwrap();
    assert_eq!(violation.guard, Guard::Bpdu);
    assert_eq!(violation.tree.as_ref().unwrap().bridge.to_string(), "32768.02:51:00:00:00:02");
    assert_eq!(violation.source.to_string(), "ee:50:c2:88:91:8e");
}

#[test]
fn pvst_bpdu_blocks_only_its_vlan_on_a_trunk() {
    let mut w = World::new();
    w.frame("t1", &pvst(10));
    assert_eq!(w.blocked(), ["t1 10"]);
    w.frame("p1", &pvst(10));
    assert_eq!(w.blocked(), ["p1", "t1 10"], "an access port has no VLANs");
}

#[test]
fn root_guard_blocks_a_trunk_that_receives_a_superior_root() {
    let mut w = World::new();
    w.frame("t3", &bpdu(0x1000, 0x8000));
    assert_eq!(w.blocked(), [""; 0], "there is nothing to compare with");
    w.frame("t2", &bpdu(0x2000, 0x8000));
    w.frame("t3", &bpdu(0x2000, 0x1000));
    assert_eq!(w.blocked(), [""; 0], "the root is where it was");
    w.frame("t3", &bpdu(0x1000, 0x8000));
    assert_eq!(w.blocked(), ["t3"]);
    assert_eq!(w.guards.violations().next().unwrap().guard, Guard::Root);
    w.frame("t2", &bpdu(0x0000, 0x8000));
    assert_eq!(w.blocked(), ["t3"], "trunks without the guard may have any root");
}

#[test]
fn blocked_port_recovers_after_a_quiet_time_that_grows_with_each_block() {
    let mut w = World::new();
    let mut last = w.now;
    for _ in 0..20 {
        last = w.now;
        w.frame("p1", &bpdu(0x8000, 0x8000));
        w.tick(w.now + 2 * SECOND);
        assert_eq!(w.blocked(), ["p1"]);
    }
    w.tick((last + QUIET).saturating_sub(MS));
    assert_eq!(w.blocked(), ["p1"]);
    w.tick(last + QUIET);
    assert_eq!(w.blocked(), [""; 0]);

    w.frame("p1", &bpdu(0x8000, 0x8000));
    let again = w.now;
    w.tick((again + 60 * SECOND).saturating_sub(MS));
    assert_eq!(w.blocked(), ["p1"]);
    w.tick(again + 60 * SECOND);
    assert_eq!(w.blocked(), [""; 0]);
}

#[test]
fn guard_block_ends_at_once_when_the_guard_or_the_port_is_disabled() {
    for change in ["interface: vm1}", "interface: vm1, bpduGuard: true, admin: down}"] {
        let mut w = World::new();
        w.frame("p1", &bpdu(0x8000, 0x8000));
        w.site = topology(&SITE.replace("interface: vm1, bpduGuard: true}", change));
        w.tick(w.now);
        assert_eq!(w.blocked(), [""; 0], "{change}");
    }
}

/// Compiles the site with these ports and VLANs blocked.
fn compiled(blocked: &[(&str, Option<u16>)]) -> bridge_model::compile::Tables {
    let mut view: HostView = view(&["eth1", "eth2", "eth3", "vm1", "vm2"]);
    for (port, vid) in blocked {
        let blocked: &mut Blocked = view.blocked.entry(name(port)).or_default();
        blocked.add(vid.map(|vid| VlanId::new(vid).unwrap()), DropReason::GuardShut);
    }
    compile(&topology(SITE), &view, &mut Numbering::default()).unwrap().tables
}

#[test]
fn blocked_port_drops_ingress_and_gets_no_floods_while_others_forward() {
    let whole = compiled(&[]);
    let tables = compiled(&[("p1", None), ("t1", Some(10)), ("t2", None)]);
    let drop = Class::Drop(DropReason::GuardShut);
    let [t1, t2, t3, p1, p2] = &tables.interfaces[..] else { panic!() };
    assert_eq!(p1.untagged, drop);
    assert_matches!(p2.untagged, Class::Forward { .. });
    let class = |table: &bridge_model::compile::InterfaceTable, vid: u16| {
        let TaggedClasses::Trunk { classes, .. } = &table.tagged else { panic!() };
        classes.get(VlanId::new(vid).unwrap()).clone()
    };
    assert_eq!([class(t1, 10), class(t2, 10), class(t2, 20)], [drop.clone(), drop.clone(), drop]);
    assert!(
        [class(t1, 20), class(t3, 10)].iter().all(|class| matches!(class, Class::Forward { .. }))
    );

    let floods = |tables: &bridge_model::compile::Tables, bridge: &str| {
        let fid = tables.fids.iter().find(|fid| fid.owner == Some(name(bridge))).unwrap();
        fid.flood.len()
    };
    assert_eq!([floods(&whole, "web"), floods(&whole, "db")], [5, 3]);
    assert_eq!([floods(&tables, "web"), floods(&tables, "db")], [2, 2]);
    // A blocked trunk still receives spanning tree frames, but does not relay them.
    assert_eq!(t2.reserved.link_local[0], ReservedAction::Consume(PuntReason::Bpdu));
    assert_eq!(t1.reserved.link_local[0], ReservedAction::Relay(Some(PuntReason::Bpdu)));
    assert_eq!(t1.reserved.relay.len(), 1);
}

#[test]
fn case_81_pvst_bpdu_in_the_wrong_vlan_is_a_pvid_inconsistency_until_it_expires() {
    let site = topology(&SITE.replace("interface: eth2", "interface: eth2, native: 10"));
    let (trunk, native) = (&site.trunks[&name("t1")], &site.trunks[&name("t2")]);
    let mut seen = Inconsistencies::default();
    let listed = |seen: &Inconsistencies| {
        let listed = seen.iter().map(|(trunk, arrived, one)| {
            (trunk.to_string(), one.sent.get(), arrived.get(), one.frames)
        });
        listed.collect::<Vec<_>>()
    };
    // None of these frames is a PVID inconsistency: a PVST+ BPDU in the right VLAN, a plain BPDU, a non-STP frame, and
    // a BPDU whose arrival VLAN is unknown.
    for frame in [pvst(10), bpdu(0x1000, 0x1000), vec![0; 60], pvst_from(1, "")] {
        seen.frame(SECOND, trunk, &frame);
        assert_eq!(listed(&seen), []);
    }
    seen.frame(SECOND, native, &pvst_from(10, ""));
    assert_eq!(listed(&seen), []);
    seen.frame(SECOND, trunk, &pvst_from(20, "8100 000a"));
    seen.frame(SECOND * 2, trunk, &pvst_from(20, "8100 000a"));
    seen.frame(SECOND * 2, native, &pvst_from(1, ""));
    let both = [("t1".to_owned(), 20, 10, 2), ("t2".to_owned(), 1, 10, 1)];
    assert_eq!(listed(&seen), both);
    seen.tick(SECOND + pvid::QUIET);
    assert_eq!(listed(&seen), both);
    seen.tick(SECOND * 2 + pvid::QUIET);
    assert_eq!(listed(&seen), []);
}
