//! Tests of one LAG against a scripted partner. The state bytes in the scripts are the partner's actor state.

use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::lacp::{Aggregation, MinLinks, Mode, Rate, port_number};
use bridge_model::types::MacAddr;
use protocols::lacp::{Data, Event, Hold, MuxState, ReceiveState, WhyNot};
use wire::ethernet::Header;
use wire::lacpdu::{self, Lacpdu, Marker, MarkerKind, Port, RetryCounts, SlowPdu, State, System};

use super::world::{Bench, MS, Partner, S, config, id, mac, pdu, system};

pub(crate) const P: fn() -> Partner = || Partner::new(9);

/// Returns the time from `from` to `to`.
fn gap(from: Duration, to: Duration) -> Duration {
    to.checked_sub(from).unwrap()
}

/// Creates a LAG with this many links, all working.
pub(crate) fn working(members: u16) -> Bench {
    let mut bench = Bench::up(config(1, members));
    let all: Vec<u16> = (0..members).collect();
    bench.receive_for(2, &all, P(), 0x3f);
    assert_eq!(bench.node.open(), all);
    bench
}

#[test]
fn case_10_port_without_partner_sends_fast_for_3_s_then_every_30_s() {
    let mut bench = Bench::up(config(1, 1));
    let start = bench.now;
    bench.run(2999 * MS);
    assert_eq!(bench.node.member(0).receive, ReceiveState::Expired);
    assert_eq!(bench.node.why_not(0), Some(WhyNot::NotHeard));
    bench.run(MS);
    assert_eq!(bench.node.member(0).receive, ReceiveState::Defaulted);
    assert_eq!(bench.node.why_not(0), Some(WhyNot::NoPartner));
    bench.run(60 * S);
    let pdus = bench.node.pdus(0);
    let at: Vec<_> = pdus.iter().map(|(at, _)| gap(start, *at).as_secs()).collect();
    assert_eq!(at, [0, 1, 2, 3, 33, 63]);
    let (first, last) = (pdus.first().unwrap().1, pdus.last().unwrap().1);
    assert_eq!((first.actor.state, last.actor.state), (State(0x87), State(0x47)));
    assert_eq!((last.actor.system, last.actor.key), (system(1), 1001));
    assert_eq!(last.actor.port, Port { priority: 0x8000, number: 1 });
    assert_eq!(last.partner, lacpdu::Participant::default());
    assert_eq!(bench.node.open(), []);
}

#[test]
fn case_13_booting_partner_is_answered_and_reaches_sync() {
    for (rate, attached, working) in [(Rate::Fast, 0x0f, 0x3f), (Rate::Slow, 0x0d, 0x3d)] {
        let mut bench = Bench::up(config(1, 1));
        let mut slow = config(1, 1);
        slow.rate = rate;
        bench.event(Event::Configure(slow));
        bench.run(4 * S);
        let stranger = Partner { about: Some(0x02), ..P() };
        bench.receive(0, stranger, 0x47);
        bench.run(S);
        assert_eq!(bench.node.last_actor(0).state, State(attached));
        assert_eq!(bench.node.why_not(0), Some(WhyNot::NotMatched), "it took us for individual");
        bench.receive(0, P(), 0x07);
        assert_eq!(bench.node.why_not(0), Some(WhyNot::PartnerNotInSync));
        bench.receive(0, P(), 0x0f);
        bench.run(S);
        assert_eq!(bench.node.last_actor(0).state, State(working));
        assert_eq!(bench.node.open(), [0]);
    }
}

#[test]
fn case_16_a_pdu_that_was_on_its_way_when_the_link_went_down_is_ignored() {
    let mut bench = working(1);
    bench.link(0, Link::Down);
    bench.receive(0, P(), 0x3f);
    assert_eq!(bench.node.member(0).receive, ReceiveState::PortDisabled);
    assert_eq!(bench.node.why_not(0), Some(WhyNot::LinkDown));
    bench.run(10 * S);
    bench.link(0, Link::Up);
    assert_eq!(bench.node.member(0).receive, ReceiveState::Expired);
    bench.receive(0, P(), 0x0f);
    assert_eq!(bench.node.open(), [0], "the same partner");
}

#[test]
fn case_17_individual_port_clears_the_aggregation_bit_and_works_alone() {
    let mut config = config(1, 2);
    config.members[0].aggregation = Aggregation::Individual;
    let mut bench = Bench::up(config);
    assert_eq!(bench.node.last_actor(0).state, State(0x83));
    assert_eq!(bench.node.last_actor(1).state, State(0x87));
    bench.receive_for(3, &[0], P(), 0x3b);
    assert_eq!(bench.node.open(), [0]);
    bench.receive_for(3, &[0, 1], P(), 0x3f);
    assert_eq!(bench.node.open(), [0], "they are two aggregations");
}

#[test]
fn case_18_all_links_close_below_min_links_and_reopen_only_at_the_start_threshold() {
    let mut config = config(1, 3);
    config.min_links = MinLinks { to_start: 3, to_stay: 2 };
    let mut bench = Bench::up(config);
    bench.receive_for(3, &[0, 1], P(), 0x0f);
    let few = |have| Some(WhyNot::TooFewLinks { have, need: 3 });
    assert_eq!((bench.node.why_not(0), bench.node.open()), (few(2), vec![]));
    assert_eq!(bench.node.last_actor(0).state, State(0x07), "out of sync");
    bench.receive_for(3, &[0, 1, 2], P(), 0x3f);
    assert_eq!(bench.node.open(), [0, 1, 2]);
    bench.link(2, Link::Down);
    bench.receive_for(3, &[0, 1], P(), 0x3f);
    assert_eq!(bench.node.open(), [0, 1], "two are enough to stay");
    bench.link(1, Link::Down);
    assert_eq!((bench.node.why_not(0), bench.node.open()), (few(1), vec![]));
    bench.link(1, Link::Up);
    bench.receive_for(3, &[0, 1], P(), 0x0f);
    assert_eq!(bench.node.why_not(0), few(2), "but not to start");
}

#[test]
fn case_19_unsent_pdu_is_retried_quickly_at_the_slow_rate() {
    let mut bench = Bench::up(config(1, 1));
    bench.receive_for(2, &[0], P(), 0x3d);
    bench.run(5 * S);
    let before = bench.node.pdus(0).len();
    bench.event(Event::Unsent { member: id(0) });
    bench.run(333 * MS);
    assert_eq!(bench.node.pdus(0).len(), before);
    bench.run(MS);
    assert_eq!(bench.node.pdus(0).len(), before + 1);
    assert_eq!(bench.node.member(0).counters.unsent, 1);
}

#[test]
fn case_20_partner_churn_is_detected_after_a_minute_out_of_sync() {
    let mut bench = Bench::up(config(1, 1));
    bench.receive_for(59, &[0], P(), 0x07);
    assert!(!bench.node.member(0).partner_churn.is_found);
    bench.receive_for(2, &[0], P(), 0x07);
    let member = bench.node.member(0);
    assert_eq!((member.partner_churn.is_found, member.partner_churn.count), (true, 1));
    assert!(!member.actor_churn.is_found, "we are in sync");
    bench.receive(0, P(), 0x0f);
    assert!(!bench.node.member(0).partner_churn.is_found);
}

#[test]
fn case_20_standby_port_does_not_count_as_churn() {
    let mut bench = working(1);
    bench.event(Event::HoldHost(Some(Hold::Draining)));
    bench.receive_for(70, &[0], P(), 0x07);
    assert!(!bench.node.member(0).actor_churn.is_found);
}

#[test]
fn case_22_rapid_changes_send_three_pdus_a_second_and_end_with_current_state() {
    let mut bench = working(1);
    bench.receive_for(2, &[0], P(), 0x3f);
    let start = bench.now;
    bench.node.sent.clear();
    for step in 0..10 {
        let hold = (step % 2 == 0).then_some(Hold::Draining);
        bench.event(Event::HoldHost(hold));
        bench.run(10 * MS);
    }
    bench.event(Event::HoldHost(Some(Hold::Draining)));
    let held = bench.node.member(0).actor;
    bench.run(gap(bench.now, start + S + MS));
    let pdus = bench.node.pdus(0);
    let within = pdus.iter().filter(|(at, _)| gap(start, *at) < S).count();
    // One of the three PDUs may have been used in the previous second.
    assert!((2..=3).contains(&within), "{within}");
    assert_eq!(pdus.len(), within + 1);
    assert_eq!(bench.node.last_actor(0), held);
    assert!(!held.state.has(State::SYNC));
}

#[test]
fn case_23_partner_timeout_sets_the_tx_rate_and_fast_rate_applies_at_once() {
    let mut bench = Bench::up(config(1, 1));
    bench.receive_for(2, &[0], P(), 0x3d);
    let count = |bench: &mut Bench, seconds: u32, state| {
        bench.node.sent.clear();
        for _ in 0..seconds {
            bench.receive(0, P(), state);
            bench.run(S);
        }
        bench.node.pdus(0).len()
    };
    // The partner is passive, because the echo check answers each PDU of an active one.
    assert_eq!(count(&mut bench, 90, 0x3c), 3, "slow");
    let before = bench.node.sent.len();
    bench.receive(0, P(), 0x3f);
    assert_eq!(bench.node.sent.len(), before + 1, "at once");
    bench.run(S);
    assert_eq!(count(&mut bench, 30, 0x3f), 30, "fast");
}

#[test]
fn case_24_passive_port_sends_only_to_an_active_partner() {
    let mut config = config(1, 1);
    config.mode = Mode::Passive;
    let mut bench = Bench::up(config);
    bench.run(100 * S);
    bench.receive(0, P(), 0x46);
    bench.run(100 * S);
    assert_eq!(bench.node.pdus(0), []);
    bench.receive_for(2, &[0], P(), 0x0f);
    assert_eq!(bench.node.last_actor(0).state, State(0x3e));
}

#[test]
fn case_25_one_of_several_partners_is_selected_and_the_others_are_reported() {
    let mut bench = Bench::up(config(1, 3));
    let other = Partner { key: 8, ..P() };
    for _ in 0..4 {
        bench.receive(0, other, 0x0f);
        bench.receive(1, P(), 0x0f);
        bench.receive(2, P(), 0x0f);
        bench.run(S);
    }
    // The partner heard first is kept, although the other has more links.
    assert_eq!(bench.node.open(), [0]);
    let Some(WhyNot::OtherPartner { partner }) = bench.node.why_not(1) else {
        panic!("{:?}", bench.node.why_not(1))
    };
    assert_eq!((partner.system, partner.key), (P().system, 7));
    assert_eq!(bench.node.last_actor(1).state, State(0x07));
    bench.link(0, Link::Down);
    assert_eq!(bench.node.open(), [1, 2], "it is gone");
    let elsewhere = Partner::new(8);
    bench.receive(2, elsewhere, 0x3f);
    assert_eq!(bench.node.open(), [1], "another system took its place");
}

/// Returns the two of four members that are selected, given our system and port priorities. Lower priorities win.
fn selected_of_four(our_system: System, ours: [u16; 4]) -> Vec<u16> {
    let mut config = config(1, 4);
    config.system = our_system;
    config.max_links = 2;
    for (member, priority) in config.members.iter_mut().zip(ours) {
        member.port.priority = priority;
    }
    let mut bench = Bench::up(config);
    bench.receive_for(6, &[0, 1, 2, 3], P(), 0x0f);
    let open = bench.node.open();
    for number in (0..4).filter(|number| !open.contains(number)) {
        assert_eq!(bench.node.why_not(number), Some(WhyNot::Spare { max: 2 }));
        assert_eq!(bench.node.last_actor(number).state, State(0x07));
    }
    open
}

#[test]
fn case_26_port_priorities_of_the_lower_system_id_select_the_standby_ports() {
    let lower = System { priority: 99, mac: MacAddr::BROADCAST };
    let higher = System { priority: 101, ..lower };
    assert_eq!(selected_of_four(lower, [4, 3, 2, 1]), [2, 3]);
    assert_eq!(selected_of_four(lower, [1, 1, 1, 1]), [0, 1], "then the port's number");
    assert_eq!(selected_of_four(higher, [4, 3, 2, 1]), [0, 1], "as the partner numbers its ports");
}

#[test]
fn case_26_standby_port_takes_over_from_a_failed_port() {
    let mut config = config(1, 2);
    config.max_links = 1;
    let mut bench = Bench::up(config);
    bench.receive_for(6, &[0, 1], P(), 0x0f);
    assert_eq!(bench.node.open(), [0]);
    bench.link(0, Link::Down);
    assert_eq!(bench.node.open(), [1]);
    // The higher-priority port is not used until its aggregate wait is over.
    bench.link(0, Link::Up);
    bench.receive(0, P(), 0x0f);
    bench.receive(1, P(), 0x3f);
    assert_eq!(bench.node.open(), [1]);
    bench.run(2 * S);
    assert_eq!(bench.node.open(), [0]);
}

#[test]
fn case_30_closed_member_still_runs_lacp_and_answers_markers() {
    let mut bench = Bench::up(config(1, 1));
    bench.receive_for(2, &[0], P(), 0x07);
    assert_eq!(bench.node.data(0), Data::Closed);
    let request =
        Marker { kind: MarkerKind::Request, port: 500, system: P().system.mac, transaction: 7 };
    let frame = request.frame(mac(99, 0));
    let sent = bench.event(Event::Frame { member: id(0), bytes: &frame });
    let [(_, answer)] = &sent[..] else { panic!("{sent:?}") };
    let read = lacpdu::parse(answer, &Header::parse(answer).unwrap());
    assert_eq!(read, Ok(SlowPdu::Marker(request.response().unwrap())));
    let answer = request.response().unwrap().frame(mac(99, 0));
    assert_eq!(bench.event(Event::Frame { member: id(0), bytes: &answer }), []);
}

#[test]
fn case_8_marker_responses_are_limited_to_five_per_second() {
    let mut bench = working(1);
    let request = Marker { kind: MarkerKind::Request, port: 1, system: mac(9, 9), transaction: 1 };
    let frame = request.frame(mac(99, 0));
    let mut answers = |time| {
        bench.run(time);
        let sent = (0..9).map(|_| bench.event(Event::Frame { member: id(0), bytes: &frame }).len());
        sent.sum::<usize>()
    };
    assert_eq!((answers(MS), answers(998 * MS), answers(MS * 2)), (5, 0, 5));
}

#[test]
fn case_5_partner_retry_count_extends_the_timeout() {
    for (count, seconds) in [(5, 5), (1, 3), (255, 10)] {
        let mut bench = working(1);
        let retry = Some(RetryCounts { actor: count, partner: 3 });
        let actor = bench.node.member(0).actor;
        let partner = bench.node.member(0).partner.unwrap();
        let pdu = Lacpdu { version: 0xf1, retry, ..Lacpdu::new(partner, actor) };
        bench.event(Event::Frame { member: id(0), bytes: &pdu.frame(mac(99, 0)) });
        bench.run(gap(MS, seconds * S));
        assert_eq!(bench.node.open(), [0], "{count}");
        bench.run(MS);
        assert_eq!(bench.node.open(), [], "{count}");
    }
}

#[test]
fn silent_partner_times_out_after_3_s_fast_or_90_s_slow() {
    for (rate, seconds) in [(Rate::Fast, 3), (Rate::Slow, 90)] {
        let mut config = config(1, 1);
        config.rate = rate;
        let mut bench = Bench::up(config);
        bench.receive(0, P(), 0x3f);
        bench.receive(0, P(), 0x3f);
        bench.run(gap(MS, seconds * S));
        assert_eq!(bench.node.open(), [0]);
        bench.run(MS);
        assert_eq!((bench.node.open(), bench.node.data(0)), (vec![], Data::Closed));
        assert_eq!(bench.node.why_not(0), Some(WhyNot::Silent));
        // Partners act only on the Sync bit, so it must be cleared or they keep sending.
        assert!(!bench.node.last_actor(0).state.has(State::SYNC));
        bench.run(3 * S);
        assert_eq!(bench.node.why_not(0), Some(WhyNot::NoPartner));
        assert_eq!(bench.node.member(0).partner, None);
        let counters = bench.node.member(0).counters;
        assert_eq!((counters.expired, counters.defaulted), (1, 1));
    }
}

#[test]
fn joining_link_waits_up_to_two_seconds_for_other_links_to_find_the_partner() {
    let mut bench = Bench::up(config(1, 2));
    bench.receive(0, P(), 0x0f);
    assert_eq!(bench.node.why_not(0), Some(WhyNot::Joining));
    bench.run(1999 * MS);
    assert_eq!(bench.node.open(), []);
    bench.run(MS);
    assert_eq!(bench.node.open(), [0]);
    let mut bench = Bench::up(config(1, 2));
    bench.receive(0, P(), 0x0f);
    bench.receive(1, P(), 0x0f);
    assert_eq!(bench.node.open(), [0, 1], "all are there");
}

#[test]
fn removed_member_sends_a_final_pdu_and_the_others_keep_working() {
    let mut bench = working(2);
    bench.node.sent.clear();
    let sent = bench.event(Event::Configure(config(1, 1)));
    let [(member, frame)] = &sent[..] else { panic!("{sent:?}") };
    assert_eq!(*member, id(1));
    assert_eq!(pdu(frame).unwrap().actor.state, State(0x07));
    assert_eq!(bench.node.data.get(&id(1)), Some(&Data::Closed));
    assert_eq!(bench.node.open(), [0]);
    assert_eq!(bench.node.member(0).mux, MuxState::Working);
}

#[test]
fn changing_the_lacp_key_restarts_negotiation() {
    let mut bench = working(1);
    let mut other = config(1, 1);
    other.key = 77;
    bench.event(Event::Configure(other));
    assert_eq!((bench.node.open(), bench.node.data(0)), (vec![], Data::Closed));
    assert_eq!(bench.node.member(0).receive, ReceiveState::Expired);
    bench.receive_for(2, &[0], P(), 0x0f);
    assert_eq!((bench.node.open(), bench.node.last_actor(0).key), (vec![0], 77));
}

#[test]
fn malformed_pdus_are_counted_and_ignored() {
    let mut bench = working(1);
    let good = Lacpdu::new(bench.node.member(0).partner.unwrap(), bench.node.last_actor(0));
    let mut frame = good.frame(mac(99, 0));
    frame[17] = 21;
    bench.event(Event::Frame { member: id(0), bytes: &frame });
    frame[14] = 3;
    bench.event(Event::Frame { member: id(0), bytes: &frame });
    bench.event(Event::Frame { member: id(0), bytes: &[] });
    bench.event(Event::Frame { member: id(5), bytes: &frame });
    let counters = bench.node.member(0).counters;
    assert_eq!((counters.bad, counters.foreign), (1, 1));
    assert_eq!(bench.node.open(), [0]);
}

#[test]
fn partner_port_heard_on_another_link_is_cleared_from_the_down_link() {
    let mut bench = working(2);
    bench.link(0, Link::Down);
    assert!(bench.node.member(0).partner.is_some(), "it may come back");
    let actor = bench.node.member(1).actor;
    let mut partner = bench.node.member(0).partner.unwrap();
    partner.state = State(0x0f);
    let frame = Lacpdu::new(partner, actor).frame(mac(99, 0));
    bench.event(Event::Frame { member: id(1), bytes: &frame });
    assert_eq!(bench.node.member(0).partner, None);
}

#[test]
fn port_numbers_encode_the_host_and_never_collide() {
    assert_eq!((port_number(0, 1), port_number(1, 1)), (Some(0x8001), Some(0x9001)));
    assert_eq!((port_number(7, 4095), port_number(8, 1)), (Some(0xffff), None));
    assert_eq!((port_number(0, 0), port_number(0, 4096)), (None, None));
}

#[test]
fn reasons_for_an_unused_link_have_readable_messages() {
    let mut bench = Bench::new(config(1, 2));
    let text = |bench: &Bench| bench.node.why_not(0).unwrap().to_string();
    assert_eq!(text(&bench), "the link is down");
    bench.link(0, Link::Up);
    bench.run(4 * S);
    assert!(text(&bench).starts_with("no LACP partner answers: "));
    bench.link(1, Link::Up);
    bench.receive(1, P(), 0x0f);
    bench.receive(0, Partner::new(8), 0x0f);
    assert_eq!(
        text(&bench),
        "the link has a different partner than the other LAG members: 02:67:00:00:00:08 (priority 100, key 7)"
    );
    bench.event(Event::HoldHost(Some(Hold::UplinkLost)));
    let held = bench.node.why_not(1).unwrap().to_string();
    assert_eq!(held, "this host has lost its underlay path or its controller");
}

#[test]
fn silent_link_is_bounced_once_and_only_for_a_partner_with_the_long_timeout() {
    for (state, is_slow) in [(0x3f, false), (0x3d, true)] {
        let mut bench = working(1);
        bench.receive(0, P(), state);
        assert_eq!(bench.node.member(0).has_slow_partner(), is_slow);
        bench.run(2999 * MS);
        assert!(!bench.node.member(0).needs_bounce);
        bench.run(MS);
        assert_eq!(bench.node.member(0).needs_bounce, is_slow);
        bench.link(0, Link::Down);
        bench.link(0, Link::Up);
        bench.run(100 * S);
        assert!(!bench.node.member(0).needs_bounce);
    }
}

/// A partner that hears nothing from now on, and so goes on echoing the port's present state.
fn deaf(bench: &Bench) -> Partner {
    Partner { about: Some(bench.node.member(0).actor.state.0), ..P() }
}

#[test]
fn link_that_fails_towards_a_slow_partner_is_left_and_bounced_once_until_it_is_heard() {
    for healthy in [100, 101] {
        let mut bench = working(1);
        let state = |bench: &Bench| (bench.node.data(0), bench.node.member(0).needs_bounce);
        bench.receive_for(healthy, &[0], P(), 0x3d);
        let deaf = deaf(&bench);
        bench.receive_for(3, &[0], deaf, 0x3d);
        assert_eq!(state(&bench), (Data::Open, false));
        bench.receive_for(1, &[0], deaf, 0x3d);
        assert_eq!(state(&bench), (Data::Collecting, true));
        bench.link(0, Link::Down);
        bench.link(0, Link::Up);
        bench.receive_for(10, &[0], deaf, 0x3d);
        assert_eq!(state(&bench), (Data::Collecting, false), "the switch has missed the bounce");
        assert_eq!(bench.node.why_not(0), Some(WhyNot::NotMatched));
        bench.receive(0, P(), 0x3d);
        assert_eq!(state(&bench), (Data::Open, false));
    }
}

#[test]
fn stale_echo_proves_nothing_in_a_burst_or_from_a_partner_that_never_follows() {
    let mut bench = working(1);
    bench.receive_for(10, &[0], deaf(&bench), 0x3d);
    assert_eq!(bench.node.open(), [0]);
    bench.receive_for(3, &[0], P(), 0x3d);
    let queued = deaf(&bench);
    (0..10).for_each(|_| bench.receive(0, queued, 0x3d));
    assert_eq!(bench.node.open(), [0]);
}

#[test]
fn port_stays_active_towards_a_fast_or_passive_partner() {
    for state in [0x3f, 0x3c] {
        let mut bench = working(1);
        bench.receive_for(10, &[0], P(), state);
        assert!(bench.node.pdus(0).iter().all(|(_, pdu)| pdu.actor.state.has(State::ACTIVITY)));
    }
}
