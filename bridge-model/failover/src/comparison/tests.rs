//! Tests of two gateways that exchange their reports.

use bridge_model::topology::Tunnel;
use bridge_model::types::VlanId;

use super::*;

/// VLAN 10 leads to `hv1`, VLAN 20 to `hv1` and `hv2`, VLAN 30 to a VM on gateway `b`, and VLAN 40 nowhere.
const SITE: &str = "
hosts: [{name: a, vtep: 192.0.2.1}, {name: b, vtep: 192.0.2.2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [a, b]}]
bridges: [{name: v10, vni: 10}, {name: v20, vni: 20}, {name: v30, vni: 30}, {name: v40, vni: 40}]
tunnels:
- {name: hv1, zone: dc, remote: 192.0.2.11, vnis: 10-20}
- {name: hv2, zone: dc, remote: 192.0.2.12, bridges: [v20]}
accessPorts: [{name: vm, bridge: v30, host: b, interface: vm}]
gatewayBridges: [{name: gw}]
trunks:
- {name: ta, gatewayBridge: gw, host: a, interface: p0}
- {name: tb, gatewayBridge: gw, host: b, interface: p0}
vlanLinks:
- {gatewayBridge: gw, vid: 10, bridge: v10}
- {gatewayBridge: gw, vid: 20, bridge: v20}
- {gatewayBridge: gw, vid: 30, bridge: v30}
- {gatewayBridge: gw, vid: 40, bridge: v40}
";
const STEP: Duration = Duration::from_millis(250);
const LAG: Duration = Duration::from_secs(20);
const HOLD: Duration = Timing::REPORT_HOLD;
/// Long enough for a report to arrive and a step to follow.
const SOON: Duration = Duration::from_secs(1);

fn name(name: &str) -> Name {
    name.parse().unwrap()
}

fn vlans(raw: &[u16]) -> Vids {
    let vids: VlanSet = raw.iter().map(|raw| VlanId::new(*raw).unwrap()).collect();
    (!vids.is_empty()).then(|| (name("gw"), vids)).into_iter().collect()
}

#[derive(Default)]
struct Side {
    comparison: Comparison,
    signs: BTreeMap<Name, Sign>,
    learned: Arc<Learned>,
    is_controller_down: bool,
    forwarded: Vids,
    outcome: Outcome,
}

/// Gateway `a` forwards all VLANs.
struct Pair {
    now: Duration,
    site: Arc<Topology>,
    a: Side,
    b: Side,
    are_reports_fresh: bool,
}

impl Side {
    fn set(&mut self, peers: &[&str], sign: Sign) {
        self.signs.extend(peers.iter().map(|peer| (name(peer), sign)));
    }

    /// Lets the controller name these VTEPs for VLAN 40.
    fn learn(&mut self, site: &Topology, vteps: &[&str]) {
        let tunnel = |vtep: &&str| {
            let (name, bridges) = (name(vtep), vec![name("v40")]);
            (name.clone(), Tunnel { name, bridges, ..site.tunnels["hv2"].clone() })
        };
        let tunnels = vteps.iter().map(tunnel).collect();
        self.learned = Arc::new(Learned { tunnels, ..Learned::default() });
        self.set(vteps, Sign::NoPing);
    }
}

impl Pair {
    fn new(site: &str) -> Self {
        let site = Arc::new(bridge_model::site::parse("site.yaml", site).unwrap());
        let (a, b) = Default::default();
        let mut pair = Self { now: Duration::ZERO, site, a, b, are_reports_fresh: true };
        pair.a.set(&["b", "hv1", "hv2"], Sign::Neighbor);
        pair.b.set(&["a", "hv1", "hv2"], Sign::Neighbor);
        pair.a.forwarded = vlans(&[10, 20, 30, 40]);
        pair.run(SOON);
        pair
    }

    /// Runs both gateways for `time`, and returns the outcome on `a`.
    fn run(&mut self, time: Duration) -> &Outcome {
        let end = self.now + time;
        while self.now < end {
            self.now += STEP;
            let reports = [("b", &self.b), ("a", &self.a)].map(|(host, side)| {
                let report = side.outcome.report.clone().filter(|_| self.are_reports_fresh);
                report.map(|report| (name(host), report)).into_iter().collect()
            });
            for ((host, side), reports) in
                [("a", &mut self.a), ("b", &mut self.b)].into_iter().zip(&reports)
            {
                let sample = Sample {
                    host: &name(host),
                    site: &self.site,
                    learned: &side.learned,
                    is_controller_down: side.is_controller_down,
                    signs: &side.signs,
                    lag: LAG,
                    forwarded: &side.forwarded,
                    reports,
                };
                side.outcome = side.comparison.follow(self.now, sample);
            }
        }
        &self.a.outcome
    }

    fn withdrawn(&mut self, time: Duration) -> Vids {
        self.run(time).report.as_ref().unwrap().withdrawn.clone()
    }
}

#[test]
fn healthy_pair_finds_only_the_vlan_that_leads_nowhere() {
    let mut pair = Pair::new(SITE);
    let Outcome { findings, moves, .. } = pair.run(HOLD * 2);

    assert_eq!(
        *findings,
        Findings { has_far_peer: true, bare: vlans(&[40]), ..Findings::default() }
    );
    assert_eq!(*moves, Moves::default());
}

#[test]
fn vtep_that_reboots_moves_nothing_however_late_the_gateways_notice() {
    let mut pair = Pair::new(SITE);
    let mut stays = |a, b, time: Duration| {
        pair.a.set(&["hv1"], a);
        pair.b.set(&["hv1"], b);
        for _ in 0..time.as_millis() / STEP.as_millis() {
            let Outcome { findings, moves, .. } = pair.run(STEP);
            assert_eq!((&findings.missed, &findings.lacking), (&BTreeMap::new(), &Vids::new()));
            assert_eq!((&findings.gone, findings.has_far_peer), (&vlans(&[10]), true));
            assert_eq!(*moves, Moves::default());
        }
    };
    stays(Sign::Silent, Sign::Neighbor, LAG);
    stays(Sign::Silent, Sign::Silent, LAG * 3);
    stays(Sign::Silent, Sign::Neighbor, LAG);
}

#[test]
fn peer_that_answers_no_pings_moves_nothing() {
    let mut pair = Pair::new(SITE);
    pair.a.set(&["hv1", "hv2"], Sign::NoPing);
    pair.b.set(&["hv1", "hv2"], Sign::Ping);
    let Outcome { findings, moves, .. } = pair.run(LAG * 3);

    assert_eq!((&findings.gone, &findings.lacking), (&Vids::new(), &Vids::new()));
    assert_eq!(*moves, Moves::default());
}

#[test]
fn gateway_that_lacks_a_route_withdraws_only_the_vlans_with_no_peer_left() {
    let mut pair = Pair::new(SITE);
    pair.a.set(&["hv1"], Sign::NoRoute);
    assert_eq!(pair.run(HOLD).findings.lacking, Vids::new());
    assert_eq!(pair.a.outcome.report.as_ref().unwrap().behind, vlans(&[10]));

    let Outcome { findings, moves, .. } = pair.run(SOON);
    assert_eq!(findings.missed, [(name("hv1"), name("b"))].into());
    assert_eq!((&findings.lacking, &findings.cut_off), (&vlans(&[10, 20]), &vlans(&[10])));
    assert_eq!(*moves, Moves { offered: [(name("b"), vlans(&[10]))].into(), ..Moves::default() });
    assert_eq!(pair.b.outcome.moves.withdrawn, [(name("a"), vlans(&[10]))].into());
}

#[test]
fn gateway_that_reaches_only_its_sibling_steps_back() {
    let mut pair = Pair::new(SITE);
    pair.a.set(&["hv1", "hv2"], Sign::Silent);
    let Outcome { findings, moves, .. } = pair.run(HOLD + LAG + SOON);

    assert_eq!((&findings.cut_off, findings.has_far_peer), (&vlans(&[10, 20]), false));
    assert_eq!(*moves, Moves { successors: [name("b")].into(), ..Moves::default() });

    pair.b.set(&["hv1", "hv2"], Sign::Silent);
    assert_eq!(pair.run(SOON).moves, Moves::default());
    assert_eq!(pair.a.outcome.findings.gone, vlans(&[10, 20]));
}

#[test]
fn mlag_host_steps_back_as_a_whole_unless_its_sibling_lacks_other_vlans() {
    let trunks =
        SITE.lines().filter(|line| !line.contains("name: ta") && !line.contains("name: tb"));
    let site =
        trunks.collect::<Vec<_>>().join("\n").replace("{name: gw}", "{name: gw, mode: mlag}");
    let lag = "lags: [{name: bond, members: [{host: a, interface: p0}, {host: b, interface: p0}]}]
trunks: [{name: t, gatewayBridge: gw, lag: bond}]";
    let mut pair = Pair::new(&site.replace("trunks:", lag));
    pair.a.set(&["hv1"], Sign::NoRoute);
    assert_eq!(pair.run(HOLD + SOON).moves.successors, [name("b")].into());

    pair.a.learn(&pair.site, &["e1"]);
    assert_eq!(pair.run(SOON).moves.successors, BTreeSet::new());
}

#[test]
fn gateway_whose_controller_names_fewer_vteps_lacks_them() {
    let mut pair = Pair::new(SITE);
    pair.b.learn(&pair.site, &["e1", "e2"]);
    assert_eq!(pair.run(HOLD).findings.cut_off, Vids::new());
    assert_eq!(pair.run(SOON).findings.cut_off, vlans(&[40]));

    pair.a.learn(&pair.site, &["e1"]);
    let findings = &pair.run(SOON).findings;
    assert_eq!((&findings.lacking, &findings.cut_off), (&vlans(&[40]), &Vids::new()));

    pair.a.learn(&pair.site, &["e1", "e2"]);
    assert_eq!(pair.run(STEP).findings.lacking, Vids::new());
}

#[test]
fn vlans_of_a_controller_that_is_down_are_gone() {
    let mut pair = Pair::new(SITE);
    pair.a.is_controller_down = true;
    assert_eq!(pair.run(STEP).findings.gone, vlans(&[40]));
}

#[test]
fn vlan_that_leads_only_to_a_sibling_is_gone_with_it_and_stays() {
    let mut pair = Pair::new(SITE);
    pair.a.set(&["b"], Sign::BfdDown);
    let Outcome { findings, moves, .. } = pair.run(LAG * 2);

    assert_eq!((&findings.gone, moves), (&vlans(&[30]), &Moves::default()));
}

#[test]
fn vtep_that_is_set_down_is_no_peer() {
    let mut pair = Pair::new(&SITE.replace("vnis: 10-20", "vnis: 10-20, admin: down"));
    pair.a.set(&["hv1"], Sign::AdminDown);
    let findings = &pair.run(LAG * 2).findings;

    assert_eq!(
        *findings,
        Findings { has_far_peer: true, bare: vlans(&[10, 40]), ..Findings::default() }
    );
}

#[test]
fn finding_needs_a_fresh_report_to_begin_and_outlasts_it() {
    let mut pair = Pair::new(SITE);
    pair.b.learn(&pair.site, &["e1"]);
    pair.run(SOON);
    pair.are_reports_fresh = false;
    pair.a.set(&["hv1"], Sign::NoRoute);
    assert_eq!(pair.withdrawn(LAG), Vids::new());

    pair.are_reports_fresh = true;
    assert_eq!(pair.withdrawn(HOLD + SOON), vlans(&[10, 40]));
    pair.are_reports_fresh = false;
    assert_eq!(pair.withdrawn(LAG), vlans(&[10, 40]));
}

#[test]
fn vlan_returns_after_a_hold_down_that_doubles() {
    let mut pair = Pair::new(SITE);
    let first = Timing::default().probe_hold_down();
    for hold_down in [first, first * 2, first * 4] {
        pair.a.set(&["hv1"], Sign::NoRoute);
        assert_eq!(pair.withdrawn(HOLD + SOON), vlans(&[10]));
        pair.a.set(&["hv1"], Sign::Ping);
        assert_eq!(pair.withdrawn(hold_down), vlans(&[10]));
        assert_eq!(pair.withdrawn(STEP), Vids::new());
    }
}

#[test]
fn vlan_returns_only_to_a_gateway_that_reaches_its_vtep() {
    let mut pair = Pair::new(SITE);
    pair.a.set(&["hv1"], Sign::Silent);
    assert_eq!(pair.withdrawn(HOLD + LAG + SOON), vlans(&[10]));
    let mut stays = |a, b, time: Duration| {
        pair.a.set(&["hv1"], a);
        pair.b.set(&["hv1"], b);
        for _ in 0..time.as_millis() / STEP.as_millis() {
            assert_eq!(pair.withdrawn(STEP), vlans(&[10]));
        }
    };
    // The VTEP reboots, and then the path to it works for a moment.
    stays(Sign::Silent, Sign::Silent, LAG * 3);
    stays(Sign::Silent, Sign::Neighbor, LAG * 2);
    stays(Sign::Neighbor, Sign::Neighbor, SOON);
    stays(Sign::Silent, Sign::Neighbor, LAG * 2);
}

#[test]
fn backup_needs_no_hold_down() {
    let mut pair = Pair::new(SITE);
    pair.a.forwarded.clear();
    pair.a.set(&["hv1"], Sign::NoRoute);
    assert_eq!(pair.withdrawn(HOLD + SOON), vlans(&[10]));
    pair.a.set(&["hv1"], Sign::Ping);
    assert_eq!(pair.withdrawn(STEP), Vids::new());
}
