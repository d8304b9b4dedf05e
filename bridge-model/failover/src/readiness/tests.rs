use std::collections::BTreeSet;
use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::catalog::reason::DropReason;
use bridge_model::compile::{
    FailedOver, HostView, InterfaceView, Learned, Leases, Link, Numbering, compile,
};
use bridge_model::replicated::{NodeId, Replicated};
use bridge_model::topology::{Topology, VlanSet};
use bridge_model::types::{MacAddr, VlanId};

use super::*;
use crate::coverage::{Coverage, DataPlane, VlanState, VlanVerdict};
use crate::host::Host;
use crate::probing::Continuity;
use crate::vids::Vids;

/// Gateway `a` is the DF of VLAN 10, `b` is its backup, and `c` has the bridge's only access port.
const SITE: &str = "
hosts:
- {name: a, vtep: 192.0.2.1, underlay: [{interface: up, addresses: [192.0.2.1/24]}]}
- {name: b, vtep: 192.0.2.2, underlay: [{interface: up, addresses: [192.0.2.2/24]}]}
- {name: c, vtep: 192.0.2.3}
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b, c]}]
bridges: [{name: web, vni: 7}]
accessPorts: [{name: vm, bridge: web, host: c, interface: p1}]
gatewayBridges: [{name: gw, mode: lease}]
trunks:
- {name: ta, gatewayBridge: gw, host: a, interface: p0}
- {name: tb, gatewayBridge: gw, host: b, interface: p0}
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: web}]
";
const VM: &str = "accessPorts: [{name: vm, bridge: web, host: c, interface: p1}]";
const REVISION: Revision = Revision(5);

fn name(name: &str) -> Name {
    name.parse().unwrap()
}

fn vlan() -> Vids {
    [(name("gw"), [VlanId::new(10).unwrap()].into_iter().collect::<VlanSet>())].into()
}

fn parse(site: &str) -> Topology {
    bridge_model::site::parse("site.yaml", site).unwrap()
}

/// The state of one gateway's workers.
struct Gateway {
    view: HostView,
    failed_over: FailedOver,
    is_open: bool,
    is_controller_down: bool,
    unresolved: BTreeSet<Name>,
    continuity: BTreeMap<Name, Continuity>,
}

impl Gateway {
    fn new(host: &str) -> Self {
        let interface =
            |one| InterfaceView { name: name(one), mtu: 1600, mac: MacAddr::ZERO, link: Link::Up };
        let pair = DfPair { designated: NodeId(1), backup: Some(NodeId(2)) };
        let segments = [(name("gw"), DfTable::new([(VlanId::new(10).unwrap(), pair)]).unwrap())];
        let assignment = Assignment { segments: segments.into(), ..Assignment::default() };
        let mut view = HostView::new(name(host), ["p0", "up", "p1"].map(interface).into());
        view.leases = Some(Leases {
            assignments: Arc::new(Assignments::new(assignment, None)),
            hosts: [(NodeId(1), name("a")), (NodeId(2), name("b"))].into(),
            open: if host == "a" { vlan() } else { Vids::new() },
            ..Leases::none()
        });
        let (failed_over, unresolved, continuity) = Default::default();
        Self { view, failed_over, is_open: true, is_controller_down: false, unresolved, continuity }
    }

    fn answer(&self, topology: &Topology) -> HostLinks {
        let Self { view, failed_over, is_controller_down, continuity, .. } = self;
        let tables = &compile(topology, view, &mut Numbering::default()).unwrap().tables;
        let host = Host { topology, view };
        let plane = DataPlane { host, tables, failed_over, stalled: &[], is_cut_off: false };
        let keys: Vec<_> = topology.vlan_links.keys().cloned().collect();
        let examiner = Examiner { plane, continuity, is_controller_down: *is_controller_down };
        let links =
            examiner.examine(&keys, |_| self.is_open, |peer| !self.unresolved.contains(&peer.name));
        HostLinks { revision: REVISION, links }
    }
}

/// Formats a link's state as its reason or `ready`, then its forwarder and VNI.
fn summary(state: &Readiness) -> String {
    let word = state.fault.as_ref().map_or("ready", |fault| fault.reason.word());
    let forwarder = state.forwarder.iter().map(ToString::to_string);
    let parts = forwarder.chain(state.vni.map(|vni| vni.to_string()));
    parts.fold(word.to_owned(), |text, part| format!("{text} {part}"))
}

/// Returns the cluster's answer for the site's first link, after changes to the two gateways and to the survey.
fn surveyed(
    site: &str,
    gateways: impl FnOnce(&mut Gateway, &mut Gateway),
    change: impl FnOnce(&mut Survey<'_>),
    coverage: &Coverage,
) -> String {
    let (mut a, mut b) = (Gateway::new("a"), Gateway::new("b"));
    gateways(&mut a, &mut b);
    let topology = Arc::new(parse(site));
    let answers = [a, b].map(|one| (one.view.host.clone(), Ok(one.answer(&topology))));
    let state = Replicated { topology, revision: REVISION, ..Replicated::default() };
    let running = [(name("c"), HostProgress { revision: REVISION, is_partial: false })].into();
    let mut survey = Survey { state: &state, coverage, answers: answers.into(), running };
    change(&mut survey);
    summary(&survey.readiness(state.topology.vlan_links.values().next().unwrap()))
}

fn with_gateways(site: &str, gateways: impl FnOnce(&mut Gateway, &mut Gateway)) -> String {
    surveyed(site, gateways, |_| (), &Coverage::default())
}

fn with_survey(site: &str, change: impl FnOnce(&mut Survey<'_>)) -> String {
    surveyed(site, |_, _| (), change, &Coverage::default())
}

fn with_site(from: &str, to: &str) -> String {
    assert!(SITE.contains(from), "{from}");
    with_gateways(&SITE.replace(from, to), |_, _| ())
}

#[test]
fn link_is_ready_on_its_forwarder_whatever_the_standby_does() {
    assert_eq!(with_survey(SITE, |_| ()), "ready a 7");
    assert_eq!(with_gateways(SITE, |_, b| b.view.interfaces[0].link = Link::Down), "ready a 7");
    assert_eq!(with_survey(SITE, |it| drop(it.answers.remove("b"))), "ready a 7");
    let old_release = |it: &mut Survey<'_>| drop(it.answers.insert(name("b"), Err("old".into())));
    assert_eq!(with_survey(SITE, old_release), "ready a 7");
}

#[test]
fn backup_is_the_forwarder_as_soon_as_its_standby_entries_are_in_force() {
    assert_eq!(with_gateways(SITE, |a, _| a.is_open = false), "NO_FORWARDER");
    let take_over = |a: &mut Gateway, b: &mut Gateway| {
        (a.is_open, b.failed_over.taken) = (false, vlan());
    };
    assert_eq!(with_gateways(SITE, take_over), "ready b 7");
}

#[test]
fn site_that_disables_a_link_gives_the_reason() {
    assert_eq!(with_site("vni: 7", "vni: 7, admin: down"), "ADMIN_DOWN");
    assert_eq!(with_site("mode: lease", "admin: down"), "ADMIN_DOWN");
    assert_eq!(with_site("interface: p0", "interface: p0, allowed: [11]"), "NO_TRUNK");
    assert_eq!(with_site(", vni: 7", ""), "NO_TUNNEL a");
    assert_eq!(with_site("[a, b, c]", "[a, b]"), "NO_TUNNEL a 7");
    assert_eq!(with_site(VM, ""), "ready a 7");
    assert_eq!(with_site("vid: 10", "vid: 10, innerVid: 20"), "ready a 7");
}

#[test]
fn trunk_faults_are_reported_when_no_gateway_forwards() {
    let unplug = |one: &mut Gateway| one.view.interfaces[0].link = Link::Down;
    assert_eq!(with_gateways(SITE, |a, _| unplug(a)), "NO_FORWARDER");
    assert_eq!(with_gateways(SITE, |a, b| [a, b].into_iter().for_each(unplug)), "TRUNK_DOWN");
    let block = |a: &mut Gateway, _: &mut Gateway| {
        let blocks = a.view.blocked.entry(name("ta")).or_default();
        blocks.add(VlanId::new(10).ok(), DropReason::GuardShut);
    };
    assert_eq!(with_gateways(SITE, block), "BLOCKED");
}

#[test]
fn link_is_not_ready_if_probes_speak_against_its_forwarder() {
    let (all, none) = (VlanSet::all, Continuity::default);
    for (seen, expected) in [
        (Continuity { passing: all(), ..none() }, "ready a 7"),
        (Continuity { missing: all(), ..none() }, "VLAN_MISSING a 7"),
        (Continuity { silent: all(), ..none() }, "TRUNK_DOWN a 7"),
        (Continuity { blocked: all(), ..none() }, "BLOCKED a 7"),
        (Continuity { doubtful: all(), ..none() }, "UNKNOWN a 7"),
    ] {
        let on = |trunk| BTreeMap::from([(name(trunk), seen.clone())]);
        assert_eq!(with_gateways(SITE, |a, _| a.continuity = on("ta")), expected);
        assert_eq!(with_gateways(SITE, |_, b| b.continuity = on("tb")), "ready a 7");
    }
}

#[test]
fn forwarder_must_reach_one_other_port_of_the_bridge() {
    let lose_c = |a: &mut Gateway, _: &mut Gateway| _ = a.view.peers_down.insert(name("c"));
    assert_eq!(with_gateways(SITE, lose_c), "NO_TUNNEL a 7");
    assert_eq!(with_gateways(SITE, |a, _| _ = a.unresolved.insert(name("c"))), "NO_TUNNEL a 7");
    for host in ["a", "b"] {
        let second = format!("p1}}, {{name: q, bridge: web, host: {host}, interface: p1}}");
        assert_eq!(with_gateways(&SITE.replace("p1}", &second), lose_c), "ready a 7", "{host}");
    }
    let unplug = |a: &mut Gateway, _: &mut Gateway| a.view.interfaces[1].link = Link::Down;
    assert_eq!(with_gateways(&SITE.replace(VM, ""), unplug), "NO_TUNNEL a 7");
}

#[test]
fn link_of_an_ovn_zone_is_ready_only_once_ovn_has_bound_its_vni() {
    let pinned = SITE.replace(VM, "").replace("vxlan", "vxlan, controlPlane: ovsdb");
    let chosen = pinned.replace(", vni: 7", "");
    let of_web = |vni| [(name("web"), Vni::new(vni).unwrap())].into();
    let state = |site: &str, learned: Learned, is_down| {
        with_gateways(site, |a, _| {
            (a.view.fabric, a.is_controller_down) = (learned.into(), is_down);
        })
    };
    let bound = |vni| Learned { bound: of_web(vni), ..Learned::default() };

    assert_eq!(state(&chosen, Learned::default(), true), "NOT_BOUND a");
    assert_eq!(state(&chosen, Learned { vnis: of_web(9), ..bound(8) }, false), "NOT_BOUND a 9");
    assert_eq!(state(&chosen, Learned { vnis: of_web(9), ..bound(9) }, false), "ready a 9");
    assert_eq!(state(&pinned, Learned::default(), false), "NOT_BOUND a 7");
    assert_eq!(state(&pinned, bound(7), false), "ready a 7");
    assert_eq!(state(&pinned, bound(7), true), "CONTROLLER_DOWN a 7");
}

#[test]
fn bridge_of_an_evpn_zone_needs_a_vtep_or_a_port() {
    let site = SITE.replace("vxlan", "vxlan, controlPlane: evpn");
    assert_eq!(with_survey(&site, |_| ()), "ready a 7");
    assert_eq!(with_survey(&site.replace(VM, ""), |_| ()), "NOT_BOUND a 7");
}

#[test]
fn link_is_not_ready_while_its_forwarder_or_a_running_host_runs_an_older_revision() {
    let stale_forwarder = |it: &mut Survey<'_>| {
        it.answers.get_mut("a").unwrap().as_mut().unwrap().revision = Revision(4);
    };
    assert_eq!(with_survey(SITE, stale_forwarder), "NOT_PROGRAMMED");
    for (revision, is_partial) in [(Revision(4), false), (REVISION, true)] {
        let progress = HostProgress { revision, is_partial };
        let found = with_survey(SITE, |it| it.running = [(name("c"), progress)].into());
        assert_eq!(found, "NOT_PROGRAMMED a 7");
    }
    assert_eq!(with_survey(SITE, |it| it.running.clear()), "ready a 7");
}

#[test]
fn forwarder_that_gives_no_answer_never_counts_as_ready() {
    let old_release = |it: &mut Survey<'_>| drop(it.answers.insert(name("a"), Err("old".into())));
    assert_eq!(with_survey(SITE, old_release), "UNKNOWN");
    assert_eq!(with_survey(SITE, |it| it.answers.clear()), "NO_FORWARDER");
    let mut coverage = Coverage::default();
    coverage.evidence.forwarding.insert(name("a"), vlan());
    assert_eq!(surveyed(SITE, |_, _| (), |it| drop(it.answers.remove("a")), &coverage), "UNKNOWN");
    assert_eq!(Reason::from_word("OF_TOMORROW"), Reason::Unknown);
    assert!(Reason::ALL.iter().all(|reason| Reason::from_word(reason.word()) == *reason));
}

#[test]
fn vlan_with_two_forwarders_is_not_ready() {
    let (gateway, vids) = vlan().pop_first().unwrap();
    let (legs, risk) = Default::default();
    let verdicts = vec![VlanVerdict {
        gateway,
        vids,
        state: VlanState::Duplicated,
        far_side: crate::coverage::FarSide::Inside,
        legs,
        risk,
    }];
    let coverage = Coverage { verdicts, ..Coverage::default() };
    assert_eq!(surveyed(SITE, |_, _| (), |_| (), &coverage), "DUPLICATED");
}

#[test]
fn every_host_of_an_mlag_that_accepts_frames_must_deliver_them() {
    let (head, rest) = SITE.split_once("gatewayBridges").unwrap();
    let site = format!(
        "{head}gatewayBridges: [{{name: gw, mode: mlag}}]\n\
         lags: [{{name: bond, members: [{{host: a, interface: p0}}, {{host: b, interface: p0}}]}}]\n\
         trunks: [{{name: t, gatewayBridge: gw, lag: bond}}]\n{}",
        &rest[rest.find("vlanLinks").unwrap()..]
    );
    let state = |change: fn(&mut Gateway)| {
        with_gateways(&site, |a, b| {
            a.view.lags_up.insert(name("bond"));
            b.view.lags_up.insert(name("bond"));
            change(b);
        })
    };

    assert_eq!(state(|_| ()), "ready a 7");
    assert_eq!(state(|b| b.view.peers_down = [name("c")].into()), "NO_TUNNEL a 7");
    assert_eq!(state(|b| b.view.interfaces[0].link = Link::Down), "ready a 7");
}

#[test]
fn link_that_has_lost_its_last_vtep_is_not_ready() {
    let lost = VlanVerdict {
        gateway: name("gw"),
        vids: VlanSet::all(),
        state: VlanState::Down,
        far_side: crate::coverage::FarSide::Lost,
        legs: Vec::new(),
        risk: None,
    };
    let coverage = Coverage { verdicts: vec![lost], ..Coverage::default() };
    assert_eq!(surveyed(&SITE.replace(VM, ""), |_, _| (), |_| (), &coverage), "NO_TUNNEL");
}
