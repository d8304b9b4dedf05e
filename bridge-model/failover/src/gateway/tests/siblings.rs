//! Tests of two gateways that exchange claims.

use bridge_model::compile::Verdicts;
use bridge_model::reach::Reach::{self, NotReached, Reached, Unknown};

use super::*;
use crate::claims::{Received, Source};
use crate::gateway::gaps::UNREPORTED;
use crate::host::HostFault;

const STEP: Duration = Duration::from_millis(10);

struct Pair {
    now: Duration,
    benches: [Bench; 2],
    /// The carrier of the first gateway.
    carrier: Link,
    /// The second gateway has a BFD session, which is down.
    has_lost_peer: bool,
}

impl Pair {
    fn new() -> Self {
        let benches = [("gw-a", 1), ("gw-b", 2)].map(|(host, run)| {
            let mut bench = Bench::of(host, "p0", None);
            bench.view.verdicts = Some(Verdicts::new());
            bench.gateway = Gateway::new(NOW, Run(run), bench.host());
            bench.gateway.handle(NOW, Event::Attached);
            bench.commit(paired(1), None);
            bench.report(Report::Overview(Arc::new(healthy_overview())));
            bench
        });
        let mut pair = Self { now: NOW, benches, carrier: Link::Up, has_lost_peer: false };
        pair.run([Reached; 2], STEP * 100);
        pair
    }

    /// Runs both gateways for `time`, and returns whether each is then cut off.
    fn run(&mut self, reaches: [Reach; 2], time: Duration) -> [bool; 2] {
        let end = self.now + time;
        while self.now < end {
            self.now += STEP;
            for (at, reach) in reaches.into_iter().enumerate() {
                self.step(at, reach);
            }
        }
        self.benches.each_ref().map(|bench| bench.gateway.is_cut_off())
    }

    fn step(&mut self, at: usize, reach: Reach) {
        let (now, vtep) = (self.now, name("hv"));
        let is_down = at == 1 && self.has_lost_peer;
        let peers = &[Peer { name: &vtep, is_watched: is_down, is_up: !is_down }];
        let carrier = if at == 0 { self.carrier } else { Link::Up };
        let underlay = Underlay { carrier, peers, is_answered: true, reach, controller: Link::Up };
        let _ = self.benches[at].gateway.follow_underlay(now, underlay);
        let mut sent = self.benches[at].gateway.poll_claims(now, &[]);
        let mut to = 1 - at;
        while !sent.is_empty() {
            let claims =
                sent.into_iter().map(|one| Received { claim: one.claim, is_authentic: true });
            let claims: Vec<_> = claims.map(|claim| (Source::Management, claim)).collect();
            sent = self.benches[to].gateway.poll_claims(now, &claims);
            to = 1 - to;
        }
    }

    fn is_silent(&self) -> bool {
        self.benches[0].gateway.is_underlay_silent()
    }
}

fn limit() -> Duration {
    Timing::default().underlay_silent()
}

#[test]
fn silent_gateway_steps_back_at_the_time_limit_and_returns_with_an_answer() {
    let mut pair = Pair::new();
    assert_eq!(pair.run([NotReached, Reached], limit().saturating_sub(STEP)), [false; 2]);
    assert_eq!(pair.run([NotReached, Reached], STEP), [true, false]);
    assert_eq!(
        pair.run([NotReached, NotReached], limit() * 2),
        [true, false],
        "nothing moves back"
    );
    assert_eq!(pair.run([Reached, NotReached], STEP), [false; 2]);
}

#[test]
fn gateway_stays_unless_its_sibling_has_answers_all_the_time() {
    let mut pair = Pair::new();
    for sibling in [NotReached, Unknown, NotReached] {
        assert_eq!(pair.run([NotReached, Reached], limit() * 3 / 4), [false; 2]);
        assert_eq!(pair.run([NotReached, sibling], limit() / 2), [false; 2]);
    }
    assert_eq!(pair.run([NotReached, NotReached], limit() * 2), [false; 2]);
    assert!(!pair.is_silent());
}

#[test]
fn stall_does_not_count_as_silence() {
    let mut pair = Pair::new();
    pair.run([NotReached, Reached], STEP);
    for _ in 0..1000 {
        pair.now += STEP;
        pair.step(1, Reached);
    }
    assert_eq!(pair.run([NotReached, Reached], limit() / 2), [false; 2]);
}

#[test]
fn silent_gateway_names_the_fault_but_stays_while_its_sibling_is_drained() {
    let mut pair = Pair::new();
    pair.benches[1].gateway.handle(pair.now, Event::Set(Setting::Drained(true)));
    assert_eq!(pair.run([NotReached, Reached], limit() * 2), [false; 2]);
    assert!(pair.is_silent());

    pair.benches[1].gateway.handle(pair.now, Event::Set(Setting::Drained(false)));
    assert_eq!(pair.run([NotReached, Reached], STEP * 2), [true, false]);
}

#[test]
fn outdone_gateway_steps_back_only_while_its_successor_could_forward() {
    let mut pair = Pair::new();
    let moves = Moves { successors: [name("gw-b")].into(), ..Moves::default() };
    pair.benches[0].gateway.handle(pair.now, Event::Compared(moves));
    for is_drained in [false, true, false] {
        pair.benches[1].gateway.handle(pair.now, Event::Set(Setting::Drained(is_drained)));
        pair.run([Reached; 2], STEP * 2);
        assert_eq!(pair.benches[0].gateway.uplink.link == Link::Up, is_drained);
    }
}

#[test]
fn underlay_without_carrier_is_not_called_silent() {
    let mut pair = Pair { carrier: Link::Down, ..Pair::new() };
    pair.run([NotReached, Reached], limit() * 2);
    assert!(!pair.is_silent());
}

#[test]
fn gateway_with_answers_does_not_step_back_for_a_silent_one() {
    let mut pair = Pair { has_lost_peer: true, ..Pair::new() };
    assert_eq!(pair.run([Reached; 2], limit()), [false, true]);
    assert_eq!(pair.run([NotReached, Reached], limit() + STEP), [true, false]);
}

#[test]
fn r6_forwarder_announces_its_vlans_again_when_its_underlay_returns() {
    for (carrier, reach) in [(Link::Down, Unknown), (Link::Up, NotReached)] {
        let mut pair = Pair::new();
        let bench = &mut pair.benches[0];
        bench.set_lease(10, NOW);
        bench.view.verdicts = Some(bench.gateway.claims.issue_verdicts());
        bench.compile();
        bench.publish();
        assert_eq!([bench.announced(), bench.announced()], [only(10), Vids::new()]);

        pair.carrier = carrier;
        pair.run([reach, NotReached], STEP * 10);
        pair.carrier = Link::Up;
        pair.run([Reached; 2], STEP);

        assert_eq!(pair.benches[0].announced(), only(10));
    }
}

#[test]
fn claim_of_a_silent_sibling_expires_without_any_event() {
    let Pair { now, benches: [mut bench, _], .. } = Pair::new();
    let sibling = name("gw-b");
    for (now, is_live) in [(now, true), (now + Timing::default().claim_hold(), false)] {
        let gateway = bench.gateway.at(now);
        assert_eq!(gateway.is_present(&sibling), is_live);
        assert_eq!(gateway.peer_claims().contains_key(&sibling), is_live);
    }
}

#[test]
fn claim_of_a_sibling_with_a_dead_trunk_does_not_show_that_its_vlans_pass() {
    let mut pair = Pair::new();
    let sibling = &mut pair.benches[1];
    sibling.end_listening();
    sibling.set_lease(20, Duration::from_secs(60));
    sibling.compile();
    sibling.publish();
    for (link, sighting) in [(Link::Up, Some(only(20))), (Link::Down, None)] {
        let Bench { gateway, topology, view, .. } = &mut pair.benches[1];
        view.interfaces[0].link = link;
        gateway.handle(pair.now, Event::Links(Host { topology, view }));
        pair.run([Reached; 2], STEP * 100);
        assert_eq!(pair.benches[0].gateway.sightings(), [(name("gw-b"), sighting)].into());
    }
}

#[test]
fn r6_gap_begins_with_the_last_claim_of_a_sibling_that_dies_or_returns_without_the_vlan() {
    let (hold, long) = (Timing::default().claim_hold(), Duration::from_secs(60));
    for returns in [false, true] {
        let mut pair = Pair::new();
        for (bench, raw) in pair.benches.iter_mut().zip([10, 20]) {
            bench.end_listening();
            bench.set_lease(raw, long);
            bench.compile();
            bench.publish();
        }
        pair.run([Reached; 2], STEP * 100);
        let Pair { now: cut, benches: [mut bench, mut sibling], .. } = pair;
        if returns {
            let later = cut + hold * 3 / 4;
            let mut claim = sibling.gateway.poll_claims(later, &[]).remove(0).claim;
            (claim.entitled, claim.adopted) = Default::default();
            let received = (Source::Management, Received { claim, is_authentic: true });
            let _ = bench.gateway.poll_claims(later, &[received]);
        }
        let _ = bench.gateway.poll_claims(cut + hold, &[]);

        bench.commit(assignment(2, [10, 20].map(|raw| (raw, DfPair::alone(HERE)))), None);
        assert_eq!(bench.compile(), [10, 20]);
        bench.publish();
        bench.run();
        bench.announce(cut + hold);
        let gaps = bench.gateway.take_gaps(cut + hold + long / 2);
        let began = gaps.iter().find(|gap| gap.vids.contains(vid(20))).unwrap().began + UNREPORTED;
        assert!((cut.saturating_sub(hold / 4)..=cut).contains(&began), "{returns}: {began:?}");
    }
}

#[test]
fn r6_frames_heard_without_carrier_or_in_a_stall_move_no_vm_while_the_old_forwarder_still_floods() {
    let second = Duration::from_secs(1);
    let (began, doubted, stopped) = (NOW + second, NOW + second * 2, NOW + second * 4);
    for has_stalled in [false, true] {
        let mut gateway = Bench::leased().gateway;
        let checks = (0..400).map(|tick| NOW + Duration::from_millis(10) * tick);
        for now in checks.filter(|now| !(has_stalled && (began..doubted).contains(now))) {
            let carrier = if now == doubted && !has_stalled { Link::Down } else { Link::Up };
            let (peers, reach, controller) = (&[], Reached, Link::Up);
            let underlay = Underlay { carrier, peers, is_answered: true, reach, controller };
            let _ = gateway.follow_underlay(now, underlay);
            gateway.handle(now, Event::Report(Report::Overview(Arc::new(healthy_overview()))));
        }
        gateway.gaps.push((gateway.gap(name("gw"), VlanSet::all(), began), stopped));

        assert_eq!(gateway.take_gaps(stopped)[0].began, doubted, "{has_stalled}");
    }
}

#[test]
fn r6_gap_is_not_of_a_trunk_alone_if_bfd_to_the_old_forwarder_was_down_in_it() {
    let (second, sibling) = (Duration::from_secs(1), name("gw-b"));
    for (detection, is_of_trunk) in [(second, true), (second * 2, false)] {
        let Pair { now: down, benches: [mut bench, _], .. } = Pair::new();
        bench.end_listening();
        bench.set_lease(10, second * 60);
        bench.compile();
        bench.publish();
        for (now, is_up) in [(down, false), (down + STEP, true)] {
            let peers = &[Peer { name: &sibling, is_watched: true, is_up }];
            let (carrier, controller, reach) = (Link::Up, Link::Up, Unknown);
            let underlay = Underlay { carrier, peers, is_answered: true, reach, controller };
            let _ = bench.gateway.follow_underlay(now, underlay);
        }
        let fault = HostFault { withdrawn: VlanSet::all(), silence: None, detection };
        bench.gateway.trunk_faults.insert((name("gw"), sibling.clone()), fault);

        let gaps = bench.gateway.take_gaps(down + second * 2);

        assert_eq!(gaps[0].is_of_trunk, is_of_trunk, "{detection:?}");
    }
}

#[test]
fn r6_loss_of_the_only_peer_with_bfd_after_its_last_claim_leaves_the_gap_whole() {
    let at = |ms| NOW + Duration::from_millis(ms);
    let (last_claim, takeover) = (at(2000), at(3000));
    let names = ["hv-1", "gw-b", "cn-1"].map(name);
    for (watched, lost, is_whole) in [(1, 2300, true), (1, 1900, false), (2, 2300, false)] {
        let mut gateway = Bench::leased().gateway;
        for now in (0..300).map(|tick| at(10 * tick)) {
            let peers = names[..=watched].iter().enumerate().map(|(index, name)| Peer {
                name,
                is_watched: index > 0,
                is_up: index == 0 || now < at(lost),
            });
            let (peers, carrier, controller) = (&peers.collect::<Vec<_>>(), Link::Up, Link::Up);
            let underlay =
                Underlay { carrier, peers, is_answered: true, reach: Reached, controller };
            let _ = gateway.follow_underlay(now, underlay);
        }
        gateway.gaps.push((gateway.gap(name("gw"), VlanSet::all(), last_claim), last_claim));

        let began = gateway.take_gaps(takeover).pop().unwrap().began;
        assert_eq!(began < last_claim, is_whole, "{watched} lost at {lost}");
    }
}

#[test]
fn r6_wait_for_the_cluster_after_a_start_is_no_stall() {
    let mut gateway = Gateway::new(NOW, Run(1), Bench::of("gw-a", "p0", None).host());
    let joined = NOW + Duration::from_secs(3);
    gateway.handle(joined, Event::Report(Report::Overview(Arc::new(healthy_overview()))));
    gateway.gaps.push((gateway.gap(name("gw"), VlanSet::all(), NOW), NOW));

    assert_eq!(gateway.take_gaps(joined)[0].began, NOW);
}

#[test]
fn stop_waits_for_a_sibling_that_is_not_yet_the_backup() {
    for is_drained in [false, true] {
        let mut pair = Pair::new();
        pair.benches[1].gateway.handle(pair.now, Event::Set(Setting::Drained(is_drained)));
        pair.run([Reached; 2], STEP * 100);
        let bench = &mut pair.benches[0];
        bench.commit(assignment(2, [(10, unbacked(HERE))]), Some(paired(1)));
        bench.set_lease(10, NOW);
        bench.view.verdicts = Some(bench.gateway.claims.issue_verdicts());
        bench.compile();
        bench.publish();

        assert_eq!(bench.gateway.stop(pair.now).is_some(), is_drained);
    }
}

#[test]
fn stop_outlasts_an_assignment_that_leaves_the_vlan_here() {
    let mut bench = Bench::leased();
    bench.publish();
    let exits = |bench: &mut Bench| bench.gateway.stop(NOW).is_some();

    bench.commit(paired(8), Some(paired(7)));
    assert!(!exits(&mut bench));

    bench.commit(assignment(9, [(10, unbacked(THERE))]), Some(paired(8)));
    assert!(exits(&mut bench));
}
