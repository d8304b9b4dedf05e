//! One host in mode `lease`. The simulation drives pairs.

use bridge_model::catalog::condition::Reason;
use bridge_model::compile::InterfaceView;
use bridge_model::site;
use bridge_model::types::MacAddr;

use super::*;
use crate::switch_port::tests::{DISCARDING, Frame};

const SITE: &str = "hosts: [{name: a}]
gatewayBridges: [{name: gw}]
lags: [{name: bond, members: [{host: a, interface: p0}]}]
trunks: [{name: t, gatewayBridge: gw, lag: bond}]
vlans: [{vid: 10}]";

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn tell(trunks: &mut Trunks, second: u64, event: Event<'_>) {
    assert_eq!(trunks.handle(Duration::from_secs(second), event), []);
}

fn configured() -> Trunks {
    let interface =
        InterfaceView { name: name("p0"), mtu: 1500, mac: MacAddr::ZERO, link: Link::Up };
    let view =
        HostView { lags_up: [name("bond")].into(), ..HostView::new(name("a"), vec![interface]) };
    let mut trunks = Trunks::new(&view.host, 1);
    tell(&mut trunks, 0, Event::Configured(&Arc::new(site::parse("site", SITE).unwrap()), &view));
    trunks
}

#[test]
fn gateway_hears_once_of_a_lag_that_goes_down_between_two_compiles() {
    let mut trunks = configured();
    for expected in [1, 0] {
        tell(&mut trunks, 1, Event::LagDown(&name("bond")));
        let is_loss = |event: &gateway::Event<'_>| matches!(event, gateway::Event::Links(host) if host.view.lags_up.is_empty());
        assert_eq!(trunks.take_gateway_events().filter(is_loss).count(), expected);
    }
}

#[test]
fn guarded_port_is_named_without_a_pseudowire_until_data_arrives() {
    let (mut trunks, frame) = (configured(), &Frame::rapid(1, DISCARDING).bytes());
    for second in 0..40 {
        tell(
            &mut trunks,
            second,
            Event::Bpdu(ReceivedBpdu { interface: InterfaceId(0), frame, is_relayed: false }),
        );
    }
    let now = Duration::from_secs(40);
    assert_eq!(trunks.continuity(now)["t"].blocked.to_string(), "10");
    assert_eq!(trunks.problems(now)[0].1.reason(), Reason::SwitchPortBlocked);

    let active = trunks.watched(now).map(|(trunk, vids)| (trunk.clone(), vids)).collect();
    tell(&mut trunks, 40, Event::Tick(&transit::Readings { active, ..Default::default() }));
    assert!(trunks.continuity(now).is_empty() && trunks.problems(now).is_empty());
}
