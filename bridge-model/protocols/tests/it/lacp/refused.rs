//! Tests of one LAG against a scripted partner: links that must be rejected, and links that work without a partner.

use bridge_model::compile::Link;
use bridge_model::lacp::{Fallback, GroupConfig, MinLinks, Mode, Rate};
use protocols::lacp::{Data, Event, Hold, WhyNot};
use wire::lacpdu::State;

use super::scripted::{P, working};
use super::world::{Bench, MS, Partner, S, config, id, system};

fn in_fallback() -> Bench {
    let mut config = config(1, 2);
    config.fallback = Fallback::OneLink;
    let mut bench = Bench::up(config);
    bench.run(2999 * MS);
    assert_eq!(bench.node.open(), []);
    bench.run(S);
    bench
}

#[test]
fn case_27_fallback_opens_one_link_until_a_partner_appears() {
    let mut bench = in_fallback();
    assert_eq!(bench.node.open(), [0]);
    assert_eq!(bench.node.view().fallback, Some(id(0)));
    assert_eq!(bench.node.last_actor(0).state, State(0x7f));
    bench.link(0, Link::Down);
    assert_eq!(bench.node.open(), [1]);
    bench.link(0, Link::Up);
    bench.run(10 * S);
    assert_eq!(bench.node.open(), [1], "it stays where it is");
    bench.receive(0, P(), 0x07);
    assert_eq!((bench.node.open(), bench.node.view().fallback), (vec![], None));
    bench.receive_for(3, &[0, 1], P(), 0x0f);
    assert_eq!(bench.node.open(), [0, 1]);
}

#[test]
fn case_27_host_held_out_of_sync_does_not_use_lacp_fallback() {
    let mut bench = in_fallback();
    assert_eq!(bench.node.open(), [0]);
    bench.event(Event::HoldHost(Some(Hold::UplinkLost)));
    assert_eq!(bench.node.open(), []);
    bench.event(Event::HoldHost(None));
    assert_eq!(bench.node.open(), [0]);
}

#[test]
fn case_27_fallback_reopens_one_link_after_a_rebooting_partner_times_out() {
    let mut bench = in_fallback();
    bench.receive_for(3, &[0, 1], P(), 0x3f);
    bench.receive(0, P(), 0x3f);
    bench.receive(1, P(), 0x3f);
    assert_eq!(bench.node.open(), [0, 1]);
    bench.run(5999 * MS);
    assert_eq!(bench.node.open(), []);
    bench.run(MS);
    assert_eq!(bench.node.open(), [0]);
}

fn without_lacp(members: u16) -> GroupConfig {
    GroupConfig { mode: Mode::Static, ..config(1, members) }
}

#[test]
fn a_static_lag_follows_carrier_and_sends_nothing() {
    let mut bench = Bench::up(without_lacp(2));
    assert_eq!(bench.node.open(), [0, 1]);
    bench.link(0, Link::Down);
    assert_eq!((bench.node.open(), bench.node.data(0)), (vec![1], Data::Closed));
    bench.link(0, Link::Up);
    bench.run(100 * S);
    assert_eq!((bench.node.open(), bench.node.view().partner), (vec![0, 1], None));
    assert!(bench.node.pdus(0).is_empty() && bench.node.pdus(1).is_empty());
    assert!(!bench.node.member(0).partner_churn.is_found);
}

#[test]
fn static_lag_enforces_min_links_and_closes_when_the_host_drains() {
    let min_links = MinLinks { to_start: 2, to_stay: 2 };
    let mut bench = Bench::up(GroupConfig { min_links, ..without_lacp(2) });
    bench.link(0, Link::Down);
    assert_eq!(bench.node.why_not(1), Some(WhyNot::TooFewLinks { have: 1, need: 2 }));
    assert_eq!(bench.node.open(), []);
    bench.link(0, Link::Up);
    assert_eq!(bench.node.open(), [0, 1]);
    bench.event(Event::HoldHost(Some(Hold::Draining)));
    assert_eq!((bench.node.data(0), bench.node.data(1)), (Data::Closed, Data::Closed));
}

#[test]
fn lacp_can_be_toggled_and_a_static_lag_reports_received_lacpdus() {
    let mut bench = working(2);
    bench.event(Event::Configure(without_lacp(2)));
    let sent = bench.node.pdus(0).len();
    bench.receive(0, P(), 0x47);
    bench.run(89 * S);
    let hears = |bench: &Bench| [0, 1].map(|at| bench.node.member(at).hears_unwanted_lacp);
    assert_eq!((hears(&bench), bench.node.open()), ([true, false], vec![0, 1]));
    bench.run(S);
    assert_eq!((hears(&bench), bench.node.pdus(0).len()), ([false, false], sent));

    bench.event(Event::Configure(config(1, 2)));
    assert_eq!(bench.node.open(), [], "until a partner answers");
    bench.receive_for(3, &[0, 1], P(), 0x3f);
    assert_eq!(bench.node.open(), [0, 1]);
}

#[test]
fn case_28_partner_distributing_without_sync_is_not_used() {
    let mut bench = Bench::up(config(1, 1));
    bench.receive_for(10, &[0], P(), 0x77);
    assert_eq!((bench.node.open(), bench.node.data(0)), (vec![], Data::Closed));
    assert_eq!(bench.node.why_not(0), Some(WhyNot::PartnerNotInSync));
}

#[test]
fn case_28_link_closes_when_the_partner_stops_echoing_our_actor_state() {
    let mut bench = working(1);
    let lost = Partner { about: Some(0), ..P() };
    bench.receive(0, lost, 0x77);
    assert_eq!(bench.node.data(0), Data::Closed);
}

#[test]
fn returning_link_only_collects_until_the_partner_clears_expired() {
    for (rate, about) in [(Rate::Fast, 0x37), (Rate::Slow, 0x35)] {
        let mut bench = working(2);
        bench.event(Event::Configure(GroupConfig { rate, ..config(1, 2) }));
        bench.link(0, Link::Down);
        bench.receive_for(2, &[1], P(), 0x3d);
        bench.link(0, Link::Up);
        // Open vSwitch sends this PDU when it notices the carrier, and again each second until it hears us.
        let expired = Partner { about: Some(about), ..P() };
        for _ in 0..2 {
            bench.node.sent.clear();
            bench.receive(0, expired, 0xbd);
            assert_eq!((bench.node.open(), bench.node.data(0)), (vec![1], Data::Collecting));
            assert_eq!(bench.node.why_not(0), Some(WhyNot::NotMatched));
            let (_, reply) = bench.node.pdus(0).pop().unwrap();
            assert!(reply.actor.state.has(State::SYNC), "the partner needs our Sync to start");
            assert!(!reply.partner.state.has(State::SYNC), "a wrong echo prompts its next PDU");
            bench.receive_for(1, &[1], P(), 0x3d);
        }
        bench.receive(0, P(), 0x3d);
        assert_eq!(bench.node.open(), [0, 1]);
    }
}

#[test]
fn expired_partner_stops_a_distributing_link_only_by_clearing_sync() {
    let mut bench = working(1);
    bench.receive_for(3, &[0], P(), 0xbf);
    assert_eq!((bench.node.open(), bench.node.distributions), (vec![0], 1));
    bench.receive(0, P(), 0x87);
    assert_eq!(bench.node.data(0), Data::Closed);
}

#[test]
fn link_stops_collecting_when_an_expired_partner_falls_silent() {
    let mut bench = Bench::up(config(1, 1));
    bench.receive(0, P(), 0xbd);
    assert_eq!(bench.node.data(0), Data::Collecting);
    bench.run(3 * S);
    assert_eq!(bench.node.data(0), Data::Closed);
}

#[test]
fn case_29_pdu_with_own_system_id_closes_the_looped_link() {
    let mut bench = working(2);
    let own = Partner { system: system(1), ..P() };
    bench.receive(0, own, 0x3f);
    assert_eq!(bench.node.why_not(0), Some(WhyNot::OwnSystem));
    assert_eq!(bench.node.last_actor(0).state.only(State::SYNC), State(0));
    assert_eq!((bench.node.open(), bench.node.member(0).counters.own), (vec![1], 1));
    bench.receive_for(89, &[1], P(), 0x3f);
    assert_eq!(bench.node.why_not(0), Some(WhyNot::OwnSystem), "it speaks rarely");
    bench.receive_for(2, &[1], P(), 0x3f);
    assert_ne!(bench.node.why_not(0), Some(WhyNot::OwnSystem), "it is not heard any more");
    bench.receive(0, own, 0x3f);
    bench.receive_for(3, &[0, 1], P(), 0x3f);
    assert_eq!(bench.node.open(), [0, 1], "the cable was put right");
}

#[test]
fn case_36_host_held_out_of_the_lag_clears_sync_and_keeps_its_lacp_identity() {
    for hold in [Hold::Starting, Hold::Draining, Hold::UplinkLost] {
        let mut bench = working(2);
        let before = bench.node.last_actor(0);
        bench.event(Event::HoldHost(Some(hold)));
        let after = bench.node.last_actor(0);
        assert!(after.is_same_port(&before));
        assert_eq!(after.state, State(0x07));
        assert_eq!(bench.node.why_not(0), Some(WhyNot::Held(hold)));
        // Frames in flight are still collected until the partner signals that it has stopped distributing.
        assert_eq!(bench.node.data(0), Data::Collecting);
        bench.receive(0, P(), 0x3f);
        assert_eq!(bench.node.data(0), Data::Collecting);
        bench.receive(0, P(), 0x0f);
        assert_eq!(bench.node.data(0), Data::Closed);
        bench.receive(1, P(), 0x0f);
        bench.event(Event::HoldHost(None));
        assert_eq!(bench.node.open(), [0, 1], "at once");
    }
}

#[test]
fn case_36_collecting_times_out_if_the_partner_never_stops_distributing() {
    let mut bench = working(1);
    bench.event(Event::HoldHost(Some(Hold::Draining)));
    bench.receive(0, P(), 0x3f);
    assert_eq!(bench.node.data(0), Data::Collecting);
    bench.receive_for(1, &[0], P(), 0x3f);
    assert_eq!(bench.node.data(0), Data::Closed);
}

#[test]
fn case_36_single_lag_member_can_be_held_out_of_sync() {
    let mut bench = working(2);
    bench.event(Event::HoldMember { member: id(1), hold: Some(Hold::PartnerElsewhere) });
    assert_eq!(bench.node.open(), [0]);
    assert_eq!(bench.node.last_actor(1).state, State(0x07));
    bench.event(Event::HoldMember { member: id(1), hold: None });
    assert_eq!(bench.node.open(), [0, 1]);
}
