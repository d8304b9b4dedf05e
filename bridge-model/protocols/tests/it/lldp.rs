//! Tests of the content and timing of the LLDP frames that trunks send.

use std::collections::BTreeMap;
use std::time::Duration;

use bridge_model::compile::{HostView, Link, Numbering, compile};
use bridge_model::types::InterfaceId;
use protocols::lldp::{Advertiser, Host, Outgoing, TICK};
use wire::ethernet::Header;
use wire::lldp::Neighbor;

use crate::support::{hex, topology, view};

const PLAIN: &str = "host: h, interface: eth1";

struct Bench {
    advertiser: Advertiser,
    view: HostView,
    neighbors: BTreeMap<InterfaceId, usize>,
    now: Duration,
}

impl Bench {
    fn new() -> Self {
        let system_id = "06:00:00:00:00:99".parse().unwrap();
        let view = HostView { system_id, ..view(&["eth1", "eth2", "eth3", "vm1"]) };
        let advertiser = Advertiser::default();
        Self { advertiser, view, neighbors: BTreeMap::new(), now: Duration::ZERO }
    }

    /// Runs with a trunk that has these YAML keys. Returns the frames of each second.
    fn run(&mut self, trunk: &str, seconds: usize) -> Vec<Vec<Outgoing>> {
        let site = topology(&format!(
            "hosts: [{{name: h}}]\nbridges: [{{name: web}}]\ngatewayBridges: [{{name: gw}}]\n\
             lags: [{{name: b, key: 7, members: [{{host: h, interface: eth2}}, {{host: h, interface: eth3}}]}}]\n\
             trunks: [{{name: t, gatewayBridge: gw, {trunk}}}]\n\
             vlanLinks: [{{gatewayBridge: gw, vid: 10, bridge: web}}]\n\
             accessPorts: [{{name: p, bridge: web, host: h, interface: vm1}}]"
        ));
        let lags = compile(&site, &self.view, &mut Numbering::default()).unwrap().tables.lags;
        let host =
            Host { topology: &site, view: &self.view, lags: &lags, neighbors: &self.neighbors };
        let ticks = (0..seconds).map(|_| {
            self.now += TICK;
            self.advertiser.tick(self.now, host)
        });
        ticks.collect()
    }

    /// Returns the seconds in which frames are sent.
    fn sends(&mut self, trunk: &str, seconds: usize) -> Vec<usize> {
        let ticks = self.run(trunk, seconds).into_iter().enumerate();
        ticks.filter(|(_, frames)| !frames.is_empty()).map(|(second, _)| second).collect()
    }
}

fn read(frame: &[u8]) -> Neighbor {
    Neighbor::parse(frame, &Header::parse(frame).unwrap()).unwrap()
}

#[test]
fn each_lag_link_advertises_host_port_vlans_and_lag_even_without_lacp_partner() {
    let frames = Bench::new().run("lag: b, allowed: [10, 11], native: 10", 1).concat();
    let [first, second] = &frames[..] else { panic!("{frames:?}") };
    assert_eq!((first.interface, second.interface), (InterfaceId(1), InterfaceId(2)));
    assert_eq!(read(&second.frame).port.text, "eth3");
    assert_eq!(read(&first.frame).port_description.as_deref(), Some("trunk t on LAG b"));
    assert_eq!(read(&first.frame).system_name.as_deref(), Some("h"));
    let head = "0180c200000e 860000000001 88cc 0207 04 060000000099 0405 05 65746832 0602 0078";
    let tail = "0e04 0004 0004  fe09 00120f03 03 00000007  fe06 0080c201 000a \
                fe0a 0080c203 000a 03 776562  fe0d 0080c203 000b 06 766c616e3131  0000";
    assert!(first.frame.starts_with(&hex(head)), "{:02x?}", first.frame);
    assert!(first.frame.ends_with(&hex(tail)), "{:02x?}", first.frame);
}

#[test]
fn link_sends_four_frames_after_a_change_then_one_every_30_seconds() {
    let mut bench = Bench::new();
    assert_eq!(bench.sends(PLAIN, 70), [0, 1, 2, 3, 33, 63]);
    bench.neighbors.insert(InterfaceId(0), 1);
    assert_eq!(bench.sends(PLAIN, 10), [0, 1, 2, 3], "a new neighbour");
    bench.view.interfaces[0].link = Link::Down;
    assert_eq!(bench.sends(PLAIN, 2), [0; 0]);
    bench.view.interfaces[0].link = Link::Up;
    assert_eq!(bench.sends(PLAIN, 10), [0, 1, 2, 3], "carrier");
    assert_eq!(bench.sends(&format!("{PLAIN}, native: 10"), 10), [0, 1, 2, 3], "a change");
}

#[test]
fn disabling_lldp_or_the_trunk_sends_one_shutdown_frame() {
    for key in ["lldp: false", "admin: down"] {
        let mut bench = Bench::new();
        bench.run(PLAIN, 1);
        let frames = bench.run(&format!("{PLAIN}, {key}"), 60).concat();
        let [last] = &frames[..] else { panic!("{frames:?}") };
        assert_eq!((read(&last.frame).time_to_live, last.frame.len()), (Duration::ZERO, 60));
    }
}

#[test]
fn vlan_list_is_truncated_to_fit_a_standard_frame_and_the_mtu() {
    for (mtu, most) in [(9000, 1514), (1280, 1294)] {
        let mut bench = Bench::new();
        bench.view.interfaces[0].mtu = mtu;
        let frames = bench.run(&format!("{PLAIN}, allowed: [\"1-4094\"]"), 1).concat();
        let frame = &frames[0].frame;
        assert!((most - 16..=most).contains(&frame.len()), "{}", frame.len());
        assert_eq!(read(frame).port.text, "eth1");
    }
}
