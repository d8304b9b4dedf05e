//! A switch's storm control drops the probes of the forwarder along with its floods.

use super::*;

/// Runs for a minute in which the switch drops `percent` of the forwarder's probes. Returns how often the VLANs moved.
fn storm(bench: &mut Bench, percent: u64, floods_arrive: bool) -> usize {
    let (mut forwarder, mut moves) = (0, 0);
    for _ in 0..60 * SECOND {
        if bench.is_withdrawn(forwarder) {
            (forwarder, moves) = ((forwarder + 1) % bench.ports.len(), moves + 1);
        }
        for (at, port) in bench.ports.iter_mut().enumerate() {
            (port.throttled, port.forwarded) =
                if at == forwarder { (percent, VlanSet::all()) } else { Default::default() };
            if floods_arrive && at != forwarder {
                let flood = Sighting { vid: vid(1), origin: Origin::Overlay };
                bench.probers[port.host].handle(bench.now, Event::Frame(&trunk(at), flood));
            }
        }
        bench.run(1);
    }
    moves
}

fn busy(hosts: &[usize], vlans: u16) -> Bench {
    let traffic = Some(Sighting { vid: vid(2), origin: Origin::PhysicalFlood });
    let mut bench = Bench { traffic, ..Bench::new(hosts, vlans) };
    bench.run(3 * SECOND);
    bench
}

#[test]
fn r8_forwarder_whose_floods_arrive_is_blamed_for_no_lost_probe() {
    for (percent, vlans) in [(100, 6), (95, 6), (95, 100), (80, 100), (50, 100)] {
        let mut bench = busy(&[0, 1], vlans);
        assert_eq!(storm(&mut bench, percent, true), 0, "{percent} %");
        assert_eq!(bench.blamed.len() + bench.blamed_for_vlans.len(), 0, "{percent} %");
    }
}

#[test]
fn r8_no_vlan_seems_missing_because_its_probes_come_late_in_a_burst() {
    let mut bench = busy(&[0, 1], 6);
    bench.ports[0].has_one_token = true;
    for _ in 0..60 {
        bench.run(SECOND);
        assert_eq!(bench.problems(), [""; 0]);
    }
}

#[test]
fn r8_vlans_are_not_observed_while_their_probes_are_lost() {
    let mut bench = busy(&[0, 1], 6);
    storm(&mut bench, 100, true);
    for at in [0, 1] {
        assert_eq!(bench.probers[at].continuity()[&trunk(at)], Continuity::default());
    }
}

#[test]
fn r8_loss_that_follows_the_forwarder_costs_one_move_and_blames_no_port() {
    for hosts in [&[0, 1][..], &[0, 1, 2]] {
        let mut bench = busy(hosts, 6);
        assert_eq!(storm(&mut bench, 100, false), 1);
        assert!(bench.reasons().iter().all(|reason| *reason == "TRUNK_PROBES_LOST"));
        assert!(bench.problems()[0].contains("storm control"));

        bench.run(usize::try_from(Timing::PROBE_RECORD.as_secs()).unwrap() * SECOND);
        assert!(bench.is_withdrawn(1), "the port may really be mute");
    }
}

#[test]
fn r8_loss_that_follows_the_forwarder_is_recognised_although_the_first_move_ended_it_early() {
    for first_lost in 0..8 {
        let mut bench = busy(&[0, 1], 2);
        bench.ports[0].fault = Some(Fault::Mute);
        for round in 0..SECOND {
            bench.uninformed = (first_lost..first_lost + 2).contains(&round).then_some(1);
            bench.run(1);
            if bench.is_withdrawn(0) {
                (bench.ports[0].fault, bench.ports[1].fault) = (None, Some(Fault::Mute));
            }
        }
        bench.run(SECOND);
        assert_eq!(bench.blamed, [trunk(0)].into(), "reports are lost from round {first_lost}");
    }
}

#[test]
fn r8_mute_port_is_withdrawn_although_the_other_was_just_before() {
    let mut bench = busy(&[0, 1], 2);
    for (at, fault) in [(0, Fault::Mute), (1, Fault::Mute)] {
        bench.ports[at].fault = Some(fault);
        bench.run(3 * SECOND);
        assert!(bench.is_withdrawn(at) && !bench.is_withdrawn(1 - at));
        bench.ports[at].fault = None;
    }
}

#[test]
fn r8_any_loss_that_keeps_following_the_forwarder_moves_the_vlans_ever_more_rarely() {
    for fault in [Fault::Mute, Fault::Deaf, Fault::Dead] {
        let (mut bench, mut forwarder, mut moves, mut moved_at) = (busy(&[0, 1], 2), 0, 0, 0);
        for round in 0..120 * SECOND {
            if round > moved_at + 4 * SECOND {
                bench.ports[forwarder].fault = Some(fault);
            }
            if bench.ports[forwarder].fault.is_some() && bench.is_withdrawn(forwarder) {
                bench.ports[forwarder].fault = None;
                (forwarder, moves, moved_at) = (1 - forwarder, moves + 1, round);
            }
            bench.run(1);
        }
        assert_eq!(moves, 5, "{fault:?}: two at once, then after 10, 20 and 40 s");
    }
}
