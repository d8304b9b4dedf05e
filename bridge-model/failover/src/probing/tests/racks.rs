//! The trunks `t0` and `t1` are behind one switch, whose uplink fails.

use super::*;

/// Three gateways, four, and two of which the one in the rack has two trunks.
const SITES: [&[usize]; 3] = [&[0, 1, 2], &[0, 1, 2, 3], &[0, 0, 1]];

fn rack() -> BTreeSet<Name> {
    [trunk(0), trunk(1)].into()
}

fn sighting(number: u16, origin: Origin) -> Sighting {
    Sighting { vid: vid(number), origin }
}

impl Bench {
    /// Creates a site with two VLANs, which `t0` forwards.
    fn with_rack(hosts: &[usize], traffic: Option<Sighting>) -> Self {
        let mut bench = Self { traffic, ..Self::new(hosts, 2) };
        bench.ports[..2].iter_mut().for_each(|port| port.is_in_rack = true);
        for port in bench.ports.iter_mut().filter(|port| port.host == 0) {
            port.forwarded = VlanSet::all();
        }
        bench.run(SECOND);
        bench
    }

    fn uplink(&mut self, fault: Option<Fault>, pruned: &[u16]) {
        for port in &mut self.ports[..2] {
            (port.fault, port.pruned) = (fault, pruned.iter().copied().map(vid).collect());
        }
    }

    /// The trunks that are withdrawn now, as a whole or for a VLAN.
    fn withdrawn(&self) -> BTreeSet<Name> {
        let all = self.probers.iter().map(|prober| &prober.withdrawn);
        all.flat_map(|one| one.trunks.iter().chain(one.vids.keys())).cloned().collect()
    }

    fn ever_withdrawn(&self) -> BTreeSet<Name> {
        &self.blamed | &self.blamed_for_vlans
    }
}

#[test]
fn r8_rack_without_its_uplink_is_withdrawn_until_the_repair() {
    for hosts in SITES {
        for (fault, origin) in
            FAULTS.into_iter().zip([Origin::Overlay, Origin::Unknown, Origin::Overlay])
        {
            let mut bench = Bench::with_rack(hosts, Some(frames(true)));
            // The forwarder's frames reach its neighbour.
            bench.ports[1].own_traffic = Some(sighting(1, origin));
            bench.uplink(Some(fault), &[]);
            bench.run(12);
            assert_eq!(bench.withdrawn(), rack(), "{hosts:?}, {fault:?}, {origin:?}");

            (bench.traffic, bench.ports[1].own_traffic) = (None, None);
            for _ in 0..13 {
                bench.run(SECOND);
                assert_eq!(bench.reasons(), ["TRUNK_SILENT"; 2], "{hosts:?}, {fault:?}");
            }

            bench.uplink(None, &[]);
            bench.run(3 * SECOND);
            assert_eq!((bench.ever_withdrawn(), bench.problems().len()), (rack(), 0));
        }
    }
}

#[test]
fn r8_last_frames_of_a_forwarder_are_no_end_host_to_its_neighbour() {
    let mut bench = Bench::with_rack(SITES[0], Some(frames(true)));
    bench.ports[1].own_traffic = Some(sighting(1, Origin::Unknown));
    bench.uplink(Some(Fault::Dead), &[]);
    bench.run(12);
    bench.ports[0].forwarded = VlanSet::default();
    bench.run(1);
    bench.ports[1].own_traffic = None;
    bench.run(SECOND);
    assert_eq!(bench.withdrawn(), rack());
}

#[test]
fn r8_neighbour_that_forwards_between_two_rounds_is_no_end_host() {
    let mut bench = Bench::with_rack(SITES[0], Some(frames(true)));
    bench.ports[1].forwarded = std::mem::take(&mut bench.ports[0].forwarded);
    bench.uplink(Some(Fault::Dead), &[]);
    bench.run(12);
    bench.ports[2].forwarded = std::mem::take(&mut bench.ports[1].forwarded);
    bench.ports[1].own_traffic = Some(sighting(1, Origin::Unknown));
    bench.run(1);
    bench.ports[1].own_traffic = None;
    bench.run(SECOND);
    assert_eq!(bench.withdrawn(), rack());
}

#[test]
fn r8_unicast_of_end_hosts_shows_which_rack_is_cut_off() {
    for hosts in SITES {
        let mut bench = Bench::with_rack(hosts, Some(frames(false)));
        bench.uplink(Some(Fault::Dead), &[]);
        bench.run(SECOND);
        assert_eq!((bench.withdrawn(), bench.ever_withdrawn()), (rack(), rack()), "{hosts:?}");
    }
}

#[test]
fn r8_vlan_that_the_uplink_lacks_is_withdrawn_in_the_whole_rack_until_the_repair() {
    for hosts in SITES {
        let mut bench = Bench::with_rack(hosts, Some(sighting(2, Origin::Unknown)));
        bench.ports[1].own_traffic = Some(sighting(2, Origin::Overlay));
        bench.uplink(None, &[2]);
        bench.run(6 * SECOND);
        assert_eq!(bench.offers(hosts[2])[0], "h0: 2", "{hosts:?}");

        (bench.traffic, bench.ports[1].own_traffic) = (None, None);
        for _ in 0..16 * SECOND {
            bench.run(1);
            assert_eq!(bench.withdrawn(), rack(), "{hosts:?}");
        }

        bench.uplink(None, &[]);
        bench.run(5 * SECOND);
        assert_eq!((bench.ever_withdrawn(), bench.problems().len()), (rack(), 0), "{hosts:?}");
    }
}

#[test]
fn r8_rack_with_an_end_host_of_its_own_is_a_split_and_withdraws_nothing() {
    for hosts in SITES {
        for (fault, pruned) in [(Some(Fault::Dead), &[][..]), (None, &[1])] {
            let mut bench = Bench::with_rack(hosts, Some(frames(true)));
            // Only the forwarder gets the end host's unicast.
            bench.ports[0].own_traffic = Some(sighting(1, Origin::Physical));
            bench.uplink(fault, pruned);
            bench.run(7 * SECOND);
            assert_eq!(bench.ever_withdrawn(), [].into(), "{hosts:?}, {fault:?}");
            assert!(!bench.problems().is_empty());
        }
    }
}

#[test]
fn r8_two_idle_racks_are_both_doubted_and_neither_is_withdrawn() {
    for (fault, pruned) in [(Some(Fault::Dead), &[][..]), (None, &[1])] {
        let mut bench = Bench::with_rack(SITES[1], None);
        bench.uplink(fault, pruned);
        bench.run(8 * SECOND);
        assert_eq!(bench.ever_withdrawn(), [].into());
        for (at, prober) in bench.probers[..4].iter().enumerate() {
            assert!(prober.continuity()[&trunk(at)].doubtful.contains(vid(1)));
        }
    }
}

#[test]
fn r8_one_frame_of_an_end_host_overrules_a_third_party_for_good() {
    for (fault, pruned) in [(Some(Fault::Dead), &[][..]), (Some(Fault::Deaf), &[]), (None, &[1])] {
        let mut bench = Bench::with_rack(SITES[0], None);
        bench.uplink(fault, pruned);
        bench.run(7 * SECOND);
        assert_eq!(bench.withdrawn(), [trunk(2)].into(), "{fault:?}");

        bench.traffic = Some(frames(true));
        bench.run(1);
        bench.traffic = None;
        bench.run(4 * SECOND);
        for _ in 0..16 * SECOND {
            bench.run(1);
            assert_eq!(bench.withdrawn(), rack(), "{fault:?}");
        }
    }
}

#[test]
fn r8_third_party_locates_a_second_faulty_port_beside_a_withdrawn_one() {
    let mut bench = Bench::settled(SITES[1], None);
    for at in [0, 1] {
        bench.ports[at].fault = Some(Fault::Dead);
        bench.run(SECOND);
    }
    assert_eq!((bench.withdrawn(), bench.ever_withdrawn()), (rack(), rack()));
}

#[test]
fn r8_rack_that_starts_without_its_uplink_is_withdrawn_by_claims_alone() {
    let by_claims = Bench::edited(SITES[0], 2, |text| text.replace("true", "false"));
    let mut bench = Bench { traffic: Some(frames(true)), ..by_claims };
    bench.uplink(Some(Fault::Dead), &[]);
    for _ in 0..5 * SECOND {
        for (at, sender) in [(0, "h1"), (1, "h0")] {
            bench.probers[at].on(&trunk(at), |one| one.record_claim(&name(sender), vid(1)));
        }
        bench.run(1);
    }
    assert_eq!((bench.withdrawn(), bench.ever_withdrawn()), (rack(), rack()));
}

#[test]
fn r8_last_frames_of_a_neighbour_do_not_vouch_for_its_successor() {
    let mut bench = Bench::with_rack(&[0, 1, 2, 3], Some(frames(true)));
    bench.uplink(Some(Fault::Deaf), &[]);
    bench.run(4);
    bench.ports[1].own_traffic = Some(sighting(1, Origin::Overlay));
    bench.ports[2].forwarded = std::mem::take(&mut bench.ports[0].forwarded);
    bench.run(1);
    bench.ports[1].own_traffic = None;
    bench.run(7);
    assert_eq!(bench.withdrawn(), rack());
}
