//! Tests of the verdicts on what lies beyond the gateways, and of the remedies.

use bridge_model::catalog::condition::Reason;

use super::verdicts::{PAIR, Scene};
use super::*;

/// The pair without access ports, and with a VTEP that has these keys.
fn with_vtep(keys: &str) -> String {
    let lines = PAIR.lines().filter(|line| !line.starts_with("accessPorts"));
    let site = lines.collect::<Vec<_>>().join("\n");
    let site =
        site.replace("name: v10", "name: v10, vni: 10").replace("name: v20", "name: v20, vni: 20");
    format!("{site}\ntunnels: [{{name: hv, zone: dc, remote: 192.0.2.9, {keys}}}]")
}

fn coverage(scene: &Scene) -> Coverage {
    Coverage::of(&scene.state, scene.evidence())
}

#[test]
fn vlan_that_never_had_a_far_side_leads_nowhere_and_raises_nothing() {
    let scene = Scene::new(&with_vtep("bridges: [v10]")).apply(&with_vtep("vnis: 10"));

    scene.says("1 of 2 VLANs pass; 1 leads nowhere; redundant; assumed from link state");
    assert_eq!(coverage(&scene).conditions(), []);
}

#[test]
fn vlan_that_loses_its_last_vtep_is_down_after_the_hold_time() {
    let site = with_vtep("vnis: 10-20");
    for slip in [with_vtep("bridges: [v10]"), site.replace("vni: 20", "vni: 21")] {
        let scene = Scene::new(&site).apply(&slip);
        let mut monitor = Monitor::default();
        let mut at = |now| monitor.evaluate(now, &scene.state, scene.evidence());

        assert_eq!(at(Duration::ZERO).conditions(), []);
        let summary = at(HOLD * 2).summary();
        assert_eq!(summary, "1 of 2 VLANs pass; 20 is down: no tunnel carries it any more");
        scene.apply(&site).says("2 of 2 VLANs pass; redundant; assumed from link state");
    }
}

#[test]
fn probes_on_the_trunks_observe_nothing_of_a_vtep() {
    let scene = Scene::new(&with_vtep("vnis: all"));
    let scene =
        scene.trunk("ta", LegState::Passing, &[10, 20]).trunk("tb", LegState::Passing, &[10, 20]);

    scene.says("2 of 2 VLANs pass; redundant; trunks observed, VTEPs assumed");
}

#[test]
fn vni_that_a_bridge_had_is_remembered_until_another_takes_it() {
    let site = with_vtep("vnis: all");
    let scene = Scene::new(&site).apply(&site.replace("vni: 20", "vni: 21"));
    assert_eq!(*coverage(&scene).former_vnis, [(Vni::new(20).unwrap(), name("v20"))].into());

    let scene = scene.apply(&site);
    assert_eq!(*coverage(&scene).former_vnis, [(Vni::new(21).unwrap(), name("v20"))].into());
}

#[test]
fn single_failure_gives_the_step_for_its_cause() {
    let missing = Scene::new(PAIR).trunk("tb", LegState::Missing, &[10]);
    for (scene, expected) in [
        (missing, "Allow the VLANs on the switch port of tb."),
        (Scene::new(PAIR).without("b"), "Start b, or repair its network."),
        (Scene::new(PAIR).without("w"), "Start w, or repair its network."),
        (Scene::new(PAIR).drain_b(), "Run `sluice undrain b` when its maintenance is over."),
    ] {
        let mut conditions = coverage(&scene).conditions().into_iter();
        let found = conditions.find(|one| one.reason == Reason::SingleFailure);
        assert_eq!(found.unwrap().remedy.unwrap(), expected);
    }
}

#[test]
fn vlan_whose_vtep_sends_the_former_vni_does_not_pass() {
    let scene = Scene::new(&with_vtep("vnis: all")).trunk("ta", LegState::StaleVni, &[10]);

    scene.says("1 of 2 VLANs pass; 10 may be down: a VTEP still sends the former VNI");
}

#[test]
fn vlan_for_which_the_controller_names_no_vtep_leads_nowhere() {
    let site = with_vtep("vnis: 99").replace("kind: vxlan", "kind: vxlan, controlPlane: evpn");
    let scene = Scene::new(&site).without_vteps(&[20]);

    scene.says("1 of 2 VLANs pass; 1 leads nowhere; redundant; assumed from link state");
}

#[test]
fn vlan_whose_peers_are_gone_does_not_pass() {
    let scene = Scene::new(&with_vtep("vnis: all")).trunk("ta", LegState::NoTunnel, &[10]);

    scene.says("1 of 2 VLANs pass; 10 may be down: a reaches no compute host or VTEP for it");
}

#[test]
fn gateway_that_lacks_vteps_is_no_backup_and_keeps_its_own_vlans() {
    let scene = Scene::new(&with_vtep("vnis: all")).trunk("tb", LegState::Lacking, &[10, 20]);
    let coverage = coverage(&scene);
    let state = |vid| coverage.verdict(&name("gw"), VlanId::new(vid).unwrap()).unwrap().state;

    assert_eq!([state(10), state(20)], [VlanState::NoBackup, VlanState::Redundant]);
}

#[test]
fn planned_move_avoids_a_gateway_that_is_behind_before_status_says_so() {
    let scene = Scene::new(&with_vtep("vnis: all")).trunk("tb", LegState::Passing, &[10]);
    let mut evidence = scene.evidence();
    let peers = crate::comparison::PeerReport { behind: vlans(&[10]), ..Default::default() };
    evidence.reports.get_mut(&name("b")).unwrap().peers = Some(Arc::new(peers));

    let shown = Monitor::default().evaluate(Duration::ZERO, &scene.state, evidence.clone());
    assert_eq!(shown.worst(), Some(VlanState::Redundant));
    let planned = Coverage::of(&scene.state, evidence);
    assert_eq!(planned.vlans(|one| !one.survives_without(&name("a"))), vlans(&[10]));
}

#[test]
fn vlan_whose_vteps_only_the_sibling_has_is_down_and_does_not_lead_nowhere() {
    let site = with_vtep("vnis: 99").replace("kind: vxlan", "kind: vxlan, controlPlane: evpn");
    let scene = Scene::new(&site).without_vteps(&[20]).trunk("tb", LegState::CutOff, &[20]);

    scene.says("1 of 2 VLANs pass; 20 is down: b reaches no VTEP for it, unlike another gateway");
}

#[test]
fn waiting_vlans_name_the_host_to_start() {
    let scene = Scene::new(PAIR).without("b");
    let mut conditions = coverage(&scene).conditions().into_iter();
    let found = conditions.find(|one| one.reason == Reason::VlansWaiting);

    let expected = "Start b, or repair its network. If it is off and stays off, run `sluice cluster forward-alone` on the surviving gateway.";
    assert_eq!(found.unwrap().remedy.unwrap(), expected);
}
