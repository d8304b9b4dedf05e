//! One group and a partner that is a script: links that are not to carry, or carry without a partner.

use bridge_model::compile::Link;
use bridge_model::lacp::{Fallback, GroupConfig, MinLinks, Mode};
use protocols::lacp::{Data, Event, Hold, WhyNot};
use wire::lacpdu::State;

use super::scripted::{P, working};
use super::world::{Bench, MS, Partner, S, config, id, system};

fn lonely() -> Bench {
    let mut config = config(1, 2);
    config.fallback = Fallback::OneLink;
    let mut bench = Bench::up(config);
    bench.run(2999 * MS);
    assert_eq!(bench.station.open(), []);
    bench.run(S);
    bench
}

#[test]
fn case_27_without_a_partner_one_link_works_alone_until_there_is_one() {
    let mut bench = lonely();
    assert_eq!(bench.station.open(), [0]);
    assert_eq!(bench.station.view().fallback, Some(id(0)));
    assert_eq!(bench.station.last_actor(0).state, State(0x7f));
    bench.link(0, Link::Down);
    assert_eq!(bench.station.open(), [1]);
    bench.link(0, Link::Up);
    bench.run(10 * S);
    assert_eq!(bench.station.open(), [1], "it stays where it is");
    bench.hears(0, P(), 0x07);
    assert_eq!((bench.station.open(), bench.station.view().fallback), (vec![], None));
    bench.hears_for(3, &[0, 1], P(), 0x0f);
    assert_eq!(bench.station.open(), [0, 1]);
}

#[test]
fn case_27_a_host_that_is_held_does_not_fall_back() {
    let mut bench = lonely();
    assert_eq!(bench.station.open(), [0]);
    bench.event(Event::HoldHost(Some(Hold::UplinkLost)));
    assert_eq!(bench.station.open(), []);
    bench.event(Event::HoldHost(None));
    assert_eq!(bench.station.open(), [0]);
}

#[test]
fn case_27_a_server_that_reboots_gets_one_link_back_once_its_lacp_has_timed_out() {
    let mut bench = lonely();
    bench.hears_for(3, &[0, 1], P(), 0x3f);
    bench.hears(0, P(), 0x3f);
    bench.hears(1, P(), 0x3f);
    assert_eq!(bench.station.open(), [0, 1]);
    bench.run(5999 * MS);
    assert_eq!(bench.station.open(), []);
    bench.run(MS);
    assert_eq!(bench.station.open(), [0]);
}

fn without_lacp(members: u16) -> GroupConfig {
    GroupConfig { mode: Mode::Static, ..config(1, members) }
}

#[test]
fn a_static_lag_follows_carrier_and_sends_nothing() {
    let mut bench = Bench::up(without_lacp(2));
    assert_eq!(bench.station.open(), [0, 1]);
    bench.link(0, Link::Down);
    assert_eq!((bench.station.open(), bench.station.data(0)), (vec![1], Data::Closed));
    bench.link(0, Link::Up);
    bench.run(100 * S);
    assert_eq!((bench.station.open(), bench.station.view().partner), (vec![0, 1], None));
    assert!(bench.station.pdus(0).is_empty() && bench.station.pdus(1).is_empty());
    assert!(!bench.station.member(0).partner_churn.is_found);
}

#[test]
fn a_static_lag_keeps_its_minimum_of_links_and_can_be_held() {
    let min_links = MinLinks { to_start: 2, to_stay: 2 };
    let mut bench = Bench::up(GroupConfig { min_links, ..without_lacp(2) });
    bench.link(0, Link::Down);
    assert_eq!(bench.station.why_not(1), Some(WhyNot::TooFewLinks { have: 1, need: 2 }));
    assert_eq!(bench.station.open(), []);
    bench.link(0, Link::Up);
    assert_eq!(bench.station.open(), [0, 1]);
    bench.event(Event::HoldHost(Some(Hold::Draining)));
    assert_eq!((bench.station.data(0), bench.station.data(1)), (Data::Closed, Data::Closed));
}

#[test]
fn lacp_is_turned_off_and_on_again_and_a_static_lag_notes_a_partner_that_still_speaks_it() {
    let mut bench = working(2);
    bench.event(Event::Configure(without_lacp(2)));
    let sent = bench.station.pdus(0).len();
    bench.hears(0, P(), 0x47);
    bench.run(89 * S);
    let hears = |bench: &Bench| [0, 1].map(|at| bench.station.member(at).hears_unwanted_lacp);
    assert_eq!((hears(&bench), bench.station.open()), ([true, false], vec![0, 1]));
    bench.run(S);
    assert_eq!((hears(&bench), bench.station.pdus(0).len()), ([false, false], sent));

    bench.event(Event::Configure(config(1, 2)));
    assert_eq!(bench.station.open(), [], "until a partner answers");
    bench.hears_for(3, &[0, 1], P(), 0x3f);
    assert_eq!(bench.station.open(), [0, 1]);
}

#[test]
fn case_28_a_partner_that_claims_to_carry_without_being_in_sync_is_not_used() {
    let mut bench = Bench::up(config(1, 1));
    bench.hears_for(10, &[0], P(), 0x77);
    assert_eq!((bench.station.open(), bench.station.data(0)), (vec![], Data::Closed));
    assert_eq!(bench.station.why_not(0), Some(WhyNot::PartnerNotInSync));
}

#[test]
fn case_28_a_partner_that_was_in_sync_and_lost_us_is_not_used_any_more() {
    let mut bench = working(1);
    let lost = Partner { about: Some(0), ..P() };
    bench.hears(0, lost, 0x77);
    assert_eq!(bench.station.data(0), Data::Closed);
}

#[test]
fn case_29_our_own_system_at_the_other_end_is_a_cable_that_leads_back() {
    let mut bench = working(2);
    let own = Partner { system: system(1), ..P() };
    bench.hears(0, own, 0x3f);
    assert_eq!(bench.station.why_not(0), Some(WhyNot::OwnSystem));
    assert_eq!(bench.station.last_actor(0).state.only(State::SYNC), State(0));
    assert_eq!((bench.station.open(), bench.station.member(0).counters.own), (vec![1], 1));
    bench.hears_for(89, &[1], P(), 0x3f);
    assert_eq!(bench.station.why_not(0), Some(WhyNot::OwnSystem), "it speaks rarely");
    bench.hears_for(2, &[1], P(), 0x3f);
    assert_ne!(bench.station.why_not(0), Some(WhyNot::OwnSystem), "it is not heard any more");
    bench.hears(0, own, 0x3f);
    bench.hears_for(3, &[0, 1], P(), 0x3f);
    assert_eq!(bench.station.open(), [0, 1], "the cable was put right");
}

#[test]
fn case_36_a_host_that_is_held_back_clears_sync_and_keeps_its_identity() {
    for hold in [Hold::Starting, Hold::Draining, Hold::UplinkLost] {
        let mut bench = working(2);
        let before = bench.station.last_actor(0);
        bench.event(Event::HoldHost(Some(hold)));
        let after = bench.station.last_actor(0);
        assert!(after.is_same_port(&before));
        assert_eq!(after.state, State(0x07));
        assert_eq!(bench.station.why_not(0), Some(WhyNot::Held(hold)));
        // What is on its way is still taken, until the partner says that it sends no more.
        assert_eq!(bench.station.data(0), Data::Collecting);
        bench.hears(0, P(), 0x3f);
        assert_eq!(bench.station.data(0), Data::Collecting);
        bench.hears(0, P(), 0x0f);
        assert_eq!(bench.station.data(0), Data::Closed);
        bench.hears(1, P(), 0x0f);
        bench.event(Event::HoldHost(None));
        assert_eq!(bench.station.open(), [0, 1], "at once");
    }
}

#[test]
fn case_36_of_a_partner_that_knows_and_never_says_that_it_has_stopped_nothing_is_taken_for_long() {
    let mut bench = working(1);
    bench.event(Event::HoldHost(Some(Hold::Draining)));
    bench.hears(0, P(), 0x3f);
    assert_eq!(bench.station.data(0), Data::Collecting);
    bench.hears_for(1, &[0], P(), 0x3f);
    assert_eq!(bench.station.data(0), Data::Closed);
}

#[test]
fn case_36_one_member_may_be_held_back() {
    let mut bench = working(2);
    bench.event(Event::HoldMember { member: id(1), hold: Some(Hold::PartnerElsewhere) });
    assert_eq!(bench.station.open(), [0]);
    assert_eq!(bench.station.last_actor(1).state, State(0x07));
    bench.event(Event::HoldMember { member: id(1), hold: None });
    assert_eq!(bench.station.open(), [0, 1]);
}
