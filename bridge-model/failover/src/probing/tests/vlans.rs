//! The evidence for single VLANs.

use super::*;

#[test]
fn r8_missing_vlan_is_reported_and_traffic_identifies_the_switch_port() {
    let mut bench = Bench::new(&[0, 1], 30);
    bench.run(SECOND);
    bench.ports[1].pruned = [vid(7)].into_iter().collect();
    bench.run(7 * SECOND);
    assert_eq!(
        bench.problems(),
        [
            "t0: the switch port of this trunk or that of trunks/t1 does not carry VLAN 7",
            "t1: the switch port of this trunk or that of trunks/t0 does not carry VLAN 7"
        ]
    );

    bench.traffic = Some(Sighting { vid: vid(7), origin: Origin::Unknown });
    assert!(bench.blamed_for_vlans.is_empty());
    bench.run(3 * SECOND);
    assert_eq!(bench.problems(), ["t1: the switch port of this trunk does not carry VLAN 7"]);
    assert_eq!([bench.offers(0), bench.offers(1)], [["h1: 7"]; 2]);
    let Continuity { passing, missing, .. } = &bench.probers[1].continuity()[&trunk(1)];
    assert_eq!(format!("{passing}; {missing}"), "1-6,8-30; 7");

    bench.traffic = None;
    bench.run(30 * SECOND);
    bench.ports[1].pruned = VlanSet::default();
    bench.run(2 * SECOND);
    assert_eq!(bench.offers(0), ["h1: 7"], "the withdrawal outlasts its evidence and the repair");
    bench.run(2 * SECOND);
    assert_eq!((bench.blamed.len(), bench.problems().len(), bench.offers(0).len()), (0, 0, 0));
}

#[test]
fn r8_missing_vlan_stays_on_a_host_whose_other_trunk_has_it() {
    let mut bench = Bench::new(&[0, 0, 1], 3);
    bench.ports[0].pruned = [vid(2)].into_iter().collect();
    bench.run(7 * SECOND);
    assert_eq!(bench.blamed_for_vlans, [trunk(0)].into());
    assert_eq!(bench.offers(0).len() + bench.offers(1).len(), 0);
}

#[test]
fn r8_vlan_that_is_missing_between_the_switches_is_not_withdrawn_nor_at_its_repair() {
    for offset in [0, 7, 14] {
        let mut bench =
            Bench { traffic: Some(frames(true)), stalled: Some(1), ..Bench::new(&[0, 1], 300) };
        bench.run(offset);
        bench.stalled = None;
        bench.run(2 * SECOND);
        bench.split = [vid(1)].into_iter().collect();
        bench.run(8 * SECOND);
        assert_eq!(bench.probers[0].continuity()[&trunk(0)].doubtful, bench.split);
        bench.split = VlanSet::default();
        bench.run(4 * SECOND);
        assert_eq!((bench.blamed_for_vlans.len(), bench.problems().len()), (0, 0));
    }
}

/// Returns a pair whose second port lacks VLAN 7, which has traffic.
fn without_vlan(vlans: u16) -> Bench {
    let mut bench = Bench::new(&[0, 1], vlans);
    bench.run(3 * SECOND);
    bench.traffic = Some(Sighting { vid: vid(7), origin: Origin::Unknown });
    bench.ports[1].pruned = [vid(7)].into_iter().collect();
    bench
}

#[test]
fn r8_evidence_for_a_vlan_outlasts_changes_to_others() {
    let mut bench = without_vlan(30);
    for vlans in [31, 30].into_iter().cycle().take(16) {
        bench.configure(&[0, 1], vlans);
        bench.run(SECOND / 2);
    }
    assert_eq!(bench.offers(0), ["h1: 7"]);
}

#[test]
fn r8_evidence_for_a_vlan_outlasts_a_short_loss_in_each_lap() {
    let mut bench = without_vlan(1200);
    for _ in 0..10 {
        bench.split = VlanSet::all();
        bench.run(3);
        bench.split = VlanSet::default();
        bench.run(81);
    }
    assert_eq!(bench.offers(0), ["h1: 7"]);
}

#[test]
fn r8_observations_expire_without_their_peer() {
    let observed = |bench: &Bench| bench.probers[0].continuity()[&trunk(0)].passing.len();
    let mut bench = Bench::new(&[0, 1], 600);
    bench.run(6 * SECOND);
    assert_eq!(observed(&bench), 600);

    bench.stalled = Some(1);
    bench.run(SECOND);
    bench.stalled = None;
    bench.run(SECOND / 2);
    assert!((1..300).contains(&observed(&bench)), "{}", observed(&bench));
    bench.run(3 * SECOND);
    assert_eq!(observed(&bench), 600);
}

#[test]
fn r8_lap_skips_no_vlan_while_lower_ones_are_deleted() {
    let (mut sweep, mut vids) = (sweep::Sweep::default(), (1..=100).map(vid).collect::<VlanSet>());
    let mut probed = VlanSet::default();
    for lowest in 1..=9 {
        probed.add(&sweep.advance(Duration::ZERO, &vids, false));
        vids.remove(vid(lowest));
    }
    assert_eq!(probed.to_string(), "1-100");
}
