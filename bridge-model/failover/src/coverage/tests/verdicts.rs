//! Tests of the walk, from the members' reports to the words.

use std::collections::BTreeSet;

use bridge_model::assignment::{Arbiters, Generation, Incarnation};
use bridge_model::catalog::condition::Reason;
use bridge_model::replicated::{
    Action, Author, Change, Command, Drain, Edit, Member, MemberRole, Members, Preconditions,
    WallTime,
};

use super::*;
use crate::comparison::Findings;
use crate::heartbeat::Flags;
use crate::lease::PeerView;
use crate::member::Overview;
use crate::paths::{Health, Path};
use crate::spof::lost_arbiters;

pub(super) const PAIR: &str = "
hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
bridges: [{name: v10}, {name: v20}]
accessPorts: [{name: p1, bridge: v10}, {name: p2, bridge: v20}]
gatewayBridges: [{name: gw}]
vlanLinks: [{gatewayBridge: gw, vid: 10, bridge: v10}, {gatewayBridge: gw, vid: 20, bridge: v20}]
trunks:
- {name: ta, gatewayBridge: gw, host: a, interface: p0}
- {name: tb, gatewayBridge: gw, host: b, interface: p0}
";
const HEALTHY: &str = "2 of 2 VLANs pass; redundant; assumed from link state";

fn set(raw: &[u16]) -> VlanSet {
    vlans(raw).remove("gw").unwrap_or_default()
}

/// Gateways `a` and `b` and a witness, as `a` sees them. `a` forwards VLAN 10, and `b` VLAN 20.
pub(super) struct Scene {
    pub(super) state: Replicated,
    heartbeats: Overview,
    reports: BTreeMap<Name, MemberReport>,
}

impl Scene {
    pub(super) fn new(site: &str) -> Self {
        let member = |(id, host): (u64, &str)| Member {
            id: NodeId(id),
            name: name(host),
            role: if host == "w" { MemberRole::Witness } else { MemberRole::Gateway },
            address: String::new(),
            key: [1; 32],
            joined: WallTime(0),
            incarnation: id,
        };
        let seen = PeerView {
            incarnation: Incarnation(1),
            silence: Duration::ZERO,
            is_steady: true,
            is_alive: true,
            claimed: Generation(1),
            flags: Flags::default(),
            given_up: BTreeSet::new(),
            unusable: BTreeSet::new(),
            lags: Vec::new(),
        };
        let members = Members::new((1..).zip(["a", "b", "w"]).map(member), []);
        let view = members.iter().map(|member| (member.id, seen.clone())).collect();
        let scene = Self {
            state: Replicated { members, ..Replicated::default() },
            heartbeats: Overview { view, ..Overview::default() },
            reports: [(name("w"), MemberReport::default())].into(),
        };
        let pair = DfPair { designated: NodeId(1), backup: Some(NodeId(2)) };
        scene.apply(site).assign(pair).forwards("a", &[10]).forwards("b", &[20])
    }

    pub(super) fn apply(mut self, site: &str) -> Self {
        let edits = vec![Edit::Replace(Box::new(bridge_model::site::parse("site", site).unwrap()))];
        let change =
            Change { edits, preconditions: Preconditions::default(), confirm_timeout: None };
        let (action, index) = (Action::Change(change), self.state.revision.0 + 1);
        let command = Command { at: WallTime(0), author: Author::default(), request: None, action };
        let answer = self.state.apply(index, &command);
        assert_eq!(self.state.revision.0, index, "{answer:?}");
        self
    }

    fn assign(mut self, pair: DfPair) -> Self {
        let arbiters = Arbiters::new([1, 2, 3].map(NodeId)).unwrap();
        let members = arbiters.iter().map(|arbiter| (arbiter, Incarnation(1))).collect();
        let before =
            Assignment { generation: Generation(1), arbiters, members, ..Assignment::default() };
        let table = DfTable::new(set(&[10, 20]).iter().map(|vid| (vid, pair))).unwrap();
        let segments = [(name("gw"), table)].into();
        let current = Assignment { generation: Generation(2), segments, ..before.clone() };
        self.state.assignments = Some(Arc::new(Assignments::new(current, Some(before))));
        self
    }

    fn forwards(mut self, host: &str, vids: &[u16]) -> Self {
        let report = TrunkReport { forwarded: set(vids), ..TrunkReport::default() };
        let trunks = self.state.topology.trunks.keys().map(|it| (it.clone(), report.clone()));
        self.reports.entry(name(host)).or_default().trunks = Some(trunks.collect());
        self.sees(host, host, Some(vids))
    }

    fn sees(mut self, by: &str, host: &str, vids: Option<&[u16]>) -> Self {
        self.reports.entry(name(by)).or_default().sightings.insert(name(host), vids.map(vlans));
        self
    }

    pub(super) fn trunk(mut self, trunk: &str, state: LegState, vids: &[u16]) -> Self {
        for trunks in self.reports.values_mut().filter_map(|report| report.trunks.as_mut()) {
            trunks.get_mut(trunk).unwrap().states.insert(state, set(vids));
        }
        self
    }

    pub(super) fn without_vteps(mut self, vids: &[u16]) -> Self {
        for trunks in self.reports.values_mut().filter_map(|report| report.trunks.as_mut()) {
            for report in trunks.values_mut() {
                report.without_vteps = set(vids);
            }
        }
        self
    }

    pub(super) fn without(mut self, host: &str) -> Self {
        self.reports.remove(host);
        self.heartbeats.view.remove(&self.state.members.by_name(&name(host)).unwrap().id);
        self
    }

    pub(super) fn drain_b(mut self) -> Self {
        let drain = Drain { since: WallTime(1), by: "x".to_owned(), forced: false };
        self.state.drained.insert(NodeId(2), drain);
        self.forwards("b", &[])
    }

    pub(super) fn evidence(&self) -> Evidence {
        let observer = Observer { name: &name("a"), heartbeats: &self.heartbeats, is_out: false };
        Evidence::gather(&self.state, observer, self.reports.clone())
    }

    #[track_caller]
    pub(super) fn says(&self, summary: &str) -> &Self {
        assert_eq!(Coverage::of(&self.state, self.evidence()).summary(), summary);
        self
    }

    fn message(&self, reason: Reason) -> String {
        let all = Coverage::of(&self.state, self.evidence()).conditions().into_iter();
        all.filter(|one| one.reason == reason).map(|one| one.message).collect()
    }

    #[track_caller]
    fn risks(&self, message: &str) {
        assert_eq!(self.message(Reason::SingleFailure), message);
    }
}

fn pair() -> Scene {
    Scene::new(PAIR)
}

#[test]
fn each_vlan_in_service_needs_exactly_one_forwarder() {
    pair().says(HEALTHY).risks("");
    pair().forwards("b", &[]).says("1 of 2 VLANs pass; 20 is down: no gateway has taken it over");
    pair()
        .forwards("b", &[10, 20])
        .says("1 of 2 VLANs pass; 10 is duplicated: a and b each forward it");
    let ports = "[{name: p, bridge: v10}, {name: q, bridge: v20}, {name: r, bridge: v30}]";
    Scene::new(&format!("{SITE}accessPorts: {ports}"))
        .forwards("a", &[10, 30])
        .says("3 of 3 VLANs pass; 1 without a backup; assumed from link state")
        .risks("VLAN 30 stops if host a or its trunk ta fails (no backup: `allowed` of trunk tb excludes this traffic)");
}

#[test]
fn probes_decide_whether_a_forwarder_or_a_backup_counts() {
    let probed = pair().trunk("ta", LegState::Passing, &[10]).trunk("tb", LegState::Passing, &[20]);
    probed.says("2 of 2 VLANs pass; redundant; observed");
    for (state, words) in [
        (LegState::Missing, "is down: the switch port of ta does not carry it"),
        (LegState::Silent, "is down: the switch port of ta passes nothing"),
        (LegState::Converging, "may be down: spanning tree is still opening a path for it"),
        (LegState::TreeBlocked, "is down: spanning tree has not opened the switch port of ta"),
        (LegState::Doubtful, "may be down: probes are lost between ta and another trunk"),
    ] {
        pair().trunk("ta", state, &[10]).says(&format!("1 of 2 VLANs pass; 10 {words}"));
        let why = state.describe(&name("b"), &name("tb"), "this traffic");
        pair()
            .trunk("tb", state, &[10])
            .risks(&format!("VLAN 10 stops if host a or its trunk ta fails (no backup: {why})"));
    }
}

#[test]
fn vlan_whose_leg_loses_frames_is_suspect_during_the_hold_time() {
    let scene = pair().trunk("ta", LegState::TreeBlocked, &[10]);
    let held = Monitor::default().evaluate(Duration::ZERO, &scene.state, scene.evidence());
    assert_eq!((held.worst(), held.count(VlanVerdict::is_suspect)), (Some(VlanState::Unknown), 1));
}

#[test]
fn blocked_trunk_beside_a_passing_one_is_healthy() {
    let site = format!("{PAIR}- {{name: ta2, gatewayBridge: gw, host: a, interface: p1}}");
    Scene::new(&site).trunk("ta", LegState::TreeBlocked, &[10, 20]).says(HEALTHY);
}

#[test]
fn vlan_on_no_trunk_is_down_only_if_it_had_one() {
    let slip = PAIR.replace("p0}", "p0, allowed: [20]}");
    pair().apply(&slip).says("1 of 2 VLANs pass; 10 is down: no trunk carries it any more");
    let rest = "1 of 1 VLANs pass; redundant; assumed from link state";
    Scene::new(&slip).apply(&slip.replace("[20]", "[20, 30]")).says(rest);
    pair().apply(&slip.replace("vid: 10", "vid: 11")).says(rest);
    pair().apply(&slip.replace("name: v10", "name: v10, admin: down")).says(rest);
}

#[test]
fn host_that_does_not_report_is_judged_by_what_others_hear() {
    let unknown = "1 of 2 VLANs pass; 20 may be down: b does not report what it forwards";
    let silent = || pair().without("b");
    silent().says("1 of 2 VLANs pass; 20 is down: b does not answer");
    silent()
        .sees("a", "b", Some(&[20]))
        .says("2 of 2 VLANs pass; not redundant; assumed from link state");
    silent().sees("a", "b", None).says(unknown);
    silent().without("w").says(unknown);
    pair().sees("a", "b", Some(&[])).says(HEALTHY);
}

#[test]
fn standalone_host_misses_a_gateway_whose_claims_it_would_hear() {
    let waiting = |site: &str| {
        let mut scene = Scene::new(site).without("b").without("w");
        let own = Member { key: [0; 32], ..scene.state.members.get(NodeId(1)).unwrap().clone() };
        (scene.state.members, scene.state.assignments) = (Members::new([own], []), None);
        scene.risks("");
        scene.message(Reason::VlansWaiting)
    };
    assert_eq!(waiting(PAIR), "VLAN 20 waits for host b");
    assert_eq!(waiting(&PAIR.replace("[a, b]", "[a]")), "");
}

#[test]
fn vlans_wait_for_what_would_bring_them_back() {
    let unplugged = || pair().forwards("a", &[]).trunk("ta", LegState::Down, &[10, 20]);
    for (scene, awaited) in [
        (unplugged().without("b"), "host b, or for a working trunk on a"),
        (unplugged().drain_b(), "`sluice undrain` of b, or for a working trunk on a"),
        (
            unplugged().drain_b().without("b"),
            "a working trunk on a, or for a start and `sluice undrain` of b",
        ),
    ] {
        assert_eq!(scene.message(Reason::VlansWaiting), format!("VLANs 10,20 wait for {awaited}"));
        scene.risks("");
    }
}

#[test]
fn each_vlan_is_down_after_its_own_hold_time_and_passes_at_once() {
    let (mut monitor, step) = (Monitor::default(), Duration::from_millis(1));
    let mut states = |now, forwarded: &[u16]| {
        let scene = pair().forwards("a", forwarded).forwards("b", &[]);
        let coverage = monitor.evaluate(now, &scene.state, scene.evidence());
        [10, 20].map(|vid| {
            coverage.verdict(&name("gw"), VlanId::new(vid).unwrap()).unwrap().state.word()
        })
    };
    assert_eq!(states(step, &[20]), ["unknown", "redundant"]);
    assert_eq!(states(HOLD, &[]), ["unknown", "unknown"]);
    assert_eq!(states(HOLD + step, &[]), ["down", "unknown"]);
    assert_eq!(states(HOLD * 2, &[10]), ["redundant", "down"]);
}

#[test]
fn vlan_passes_while_a_dead_forwarders_last_report_is_fresh() {
    let (mut monitor, scene) = (Monitor::default(), pair().forwards("a", &[10, 20]));
    let held = monitor.evaluate(Duration::ZERO, &scene.state, scene.evidence());
    assert_eq!(held.summary(), "2 of 2 VLANs pass; 1 without a backup; assumed from link state");
    assert_eq!(held.by_cause()[0].cause(), "a or b is taking it over");

    let lasting = monitor.evaluate(HOLD, &scene.state, scene.evidence());
    assert_eq!(lasting.worst(), Some(VlanState::Duplicated));
}

#[test]
fn vlan_that_a_change_leaves_on_no_trunk_is_down_at_once() {
    let scene = pair().apply(&PAIR.replace("p0}", "p0, allowed: [20]}"));
    let coverage = Monitor::default().evaluate(Duration::ZERO, &scene.state, scene.evidence());
    assert_eq!(coverage.worst(), Some(VlanState::Down));
}

#[test]
fn dead_tunnel_is_the_fault_of_a_fenced_peer_whose_report_is_still_fresh() {
    let is_spared = |fenced: &[NodeId]| {
        let mut scene = pair();
        scene.heartbeats.failed.members.extend(fenced);
        let coverage = Coverage::of(&scene.state, scene.evidence());
        let (b, view) = (name("b"), &HostView::new(name("a"), Vec::new()));
        let site = PAIR.replace("name: p1,", "name: p1, host: b, interface: vm,");
        let topology = &bridge_model::site::parse("site", &site).unwrap();
        let findings = &Findings::default();
        let known =
            Reachability { isolated: &[], unreachable: &[&b], has_open_port: true, findings };
        Impact::new(Host { topology, view }, &coverage, known)
            .spares(Reason::TunnelDown, Subject::Path(&[&b]))
    };
    assert!(!is_spared(&[]));
    assert!(is_spared(&[NodeId(2)]));
}

#[test]
fn vlan_without_a_working_trunk_raises_a_condition_during_the_hold_time() {
    let scene =
        pair().trunk("ta", LegState::TreeBlocked, &[10]).trunk("tb", LegState::TreeBlocked, &[10]);
    let coverage = Monitor::default().evaluate(Duration::ZERO, &scene.state, scene.evidence());
    assert_eq!(coverage.conditions()[0].message, "VLAN 10 stops if no trunk starts to work");
}

#[test]
fn drained_resigned_or_dead_host_is_no_backup() {
    let alone =
        |why| format!("VLANs 10,20 stop if host a or its trunk ta fails (no backup: {why})");
    let dead = alone("b does not answer");
    let on_a = || pair().forwards("a", &[10, 20]).forwards("b", &[]);
    on_a().drain_b().risks(&alone("b is drained"));
    on_a().without("b").risks(&dead);
    on_a().without("b").assign(DfPair::alone(NodeId(1))).risks(&dead);
    let mut resigned = on_a();
    resigned.heartbeats.view.get_mut(&NodeId(2)).unwrap().unusable.insert(0);
    resigned.risks(&alone("the trunk, underlay or controller of b does not work"));
    let draining = resigned.drain_b().forwards("b", &[20]).forwards("a", &[10]);
    draining.risks(&alone("b is drained"));
}

#[test]
fn heartbeats_tell_of_a_lost_trunk_when_reports_do_not_arrive() {
    let mut scene = pair().sees("a", "b", Some(&[]));
    scene.reports.remove("b");
    scene.heartbeats.view.get_mut(&NodeId(2)).unwrap().unusable.insert(0);
    let coverage = Coverage::of(&scene.state, scene.evidence());
    let legs = coverage.verdicts.iter().flat_map(|verdict| &verdict.legs);
    let of_b: Vec<_> = legs.filter(|leg| leg.host == name("b")).map(|leg| leg.state).collect();
    assert_eq!(of_b, [LegState::Resigned; 2]);
}

#[test]
fn vlan_between_two_forwarders_may_be_moving_unless_something_has_failed() {
    let moving = "may be moving: no new forwarder has reported yet";
    for (scene, at_first) in [
        (pair().forwards("b", &[]), moving),
        (pair().drain_b(), moving),
        (pair().without("b"), "may be down: b does not answer"),
    ] {
        let mut monitor = Monitor::default();
        let mut says = |now| monitor.evaluate(now, &scene.state, scene.evidence()).summary();
        assert_eq!(says(Duration::ZERO), format!("1 of 2 VLANs pass; 20 {at_first}"));
        assert!(says(HOLD).contains("20 is down"));
    }
}

#[test]
fn returning_host_is_no_backup_until_an_assignment_makes_it_one() {
    let scene = pair().forwards("a", &[10, 20]).forwards("b", &[]);
    scene.says(HEALTHY);
    scene
        .assign(DfPair { designated: NodeId(1), backup: None })
        .says("2 of 2 VLANs pass; not redundant; assumed from link state")
        .risks("VLANs 10,20 stop if the forwarder fails (no backup: none is assigned yet)");
}

#[test]
fn site_is_not_redundant_until_an_assignment_names_the_running_arbiters() {
    let mut scene = pair();
    scene.heartbeats.view.get_mut(&NodeId(3)).unwrap().incarnation = Incarnation(2);
    scene.risks("VLANs 10,20 stop if a or b fails: 2 of 3 arbiters answer");
    scene.state.assignments = None;
    scene.says("2 of 2 VLANs pass; not redundant; assumed from link state").risks("");
    assert!(scene.message(Reason::NoFailover).contains("none takes over"));
}

#[test]
fn network_shared_by_all_heartbeats_is_a_single_point_of_failure() {
    use Health::{Lost, Up};

    let [first, second] = [1, 2].map(|network| Path::Cluster(([10, network, 0, 1], 7400).into()));
    for (site, paths, network) in [
        (PAIR, vec![(first, Up), (Path::Underlay, Up)], None),
        (PAIR, vec![(first, Up), (Path::Underlay, Lost)], Some("management")),
        (PAIR, vec![(first, Lost), (Path::Underlay, Up)], Some("underlay")),
        (PAIR, vec![(first, Up), (second, Up), (Path::Underlay, Lost)], None),
        (&PAIR.replace("[a, b]", "[a]"), vec![(first, Up)], Some("management")),
    ] {
        let mut scene = Scene::new(site);
        let both = |&(path, health)| [2, 3].map(|id| ((NodeId(id), path), health));
        scene.heartbeats.paths = paths.iter().flat_map(both).collect();
        let message = scene.message(Reason::SingleFailure);
        let named = message.strip_prefix("VLANs 10,20 stop if the ");
        assert_eq!(named.and_then(|rest| rest.split(' ').next()), network, "{message}");
    }
}

#[test]
fn lag_makes_a_host_essential_only_if_no_trunk_keeps_enough_links() {
    let (start, _) = PAIR.split_once("trunks:").unwrap();
    let [a, b] = ["a", "b"].map(|host| format!("{{host: {host}, interface: p0}}"));
    let shared = |links: u16| {
        Scene::new(&format!(
            "{}lags: [{{name: l, minLinks: {links}, members: [{a}, {b}]}}]
trunks: [{{name: t, gatewayBridge: gw, lag: l}}]",
            start.replace("name: gw", "name: gw, mode: mlag")
        ))
    };
    shared(1).risks("");
    shared(2).risks("VLANs 10,20 stop if host a or b fails: the LAG needs its links");
    let each = format!(
        "{start}lags: [{{name: la, members: [{a}]}}, {{name: lb, members: [{b}]}}]
trunks: [{{name: ta, gatewayBridge: gw, lag: la}}, {{name: tb, gatewayBridge: gw, lag: lb}}]"
    );
    Scene::new(&each).says(HEALTHY).risks("");
}

#[test]
fn lost_arbiters_are_reported_if_no_majority_is_left_and_a_vlan_needs_a_lease() {
    let (last, gone) = (DfPair { designated: NodeId(1), backup: None }, ["b", "w"].map(name));
    assert!(lost_arbiters(&pair().assign(last).state, &gone[..1]).is_empty());
    assert_eq!(lost_arbiters(&pair().assign(last).state, &gone), gone);
    assert!(lost_arbiters(&pair().assign(DfPair::alone(NodeId(1))).state, &gone).is_empty());
}

#[test]
fn probes_on_one_member_of_a_lag_leave_the_verdict_assumed() {
    let site = PAIR.replace("host: a, interface: p0", "lag: la")
        + "lags: [{name: la, members: [{host: a, interface: p0}, {host: a, interface: p1}]}]";
    Scene::new(&site)
        .trunk("ta", LegState::Passing, &[10])
        .trunk("tb", LegState::Passing, &[20])
        .says("2 of 2 VLANs pass; redundant; 1 assumed from link state");
}
