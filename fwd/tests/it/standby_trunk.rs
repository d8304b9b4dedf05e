//! What workers note about the frames of a standby trunk, and about their copies in the bridge.

use std::time::Duration;

use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr};
use fwd::mac::Isa;
use oracle::generate::{self, name};
use wire::rarp;

use crate::bench::Bench;

const SITE: &str = "
hosts:
- name: gw
  vtep: 192.0.2.1
  underlay: [{interface: eth6, vlan: 40, addresses: [192.0.2.1/24]}]
- {name: h2, vtep: 192.0.2.2}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2]}]
bridges: [{name: web, vni: 5001}]
accessPorts: [{name: a2, bridge: web, host: gw, interface: eth2}]
gatewayBridges: [{name: edge, mode: lease}]
trunks:
- {name: here, gatewayBridge: edge, host: gw, interface: eth1}
- {name: there, gatewayBridge: edge, host: h2, interface: eth1, preferred: [10]}
vlanLinks: [{gatewayBridge: edge, vid: 10, bridge: web}]
";

#[test]
fn group_frames_are_noted_but_not_unicast_or_a_gateways_announcements() {
    let topology = site::parse("site.yaml", SITE).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    bench.learner.live().standby_listener().set_on(true);
    let at = Duration::from_secs;
    let signed = |mac| rarp::announcement(MacAddr::from_u64(mac)).to_vec();
    let unsigned = |mac| [&signed(mac)[..42], &[0; 18]].concat();
    let unicast = [&[2; 6], &unsigned(3)[6..]].concat();
    for (second, frame) in [(1, unsigned(1)), (2, signed(2)), (3, unicast), (4, unsigned(1))] {
        let tagged = [&frame[..12], &[0x81, 0, 0, 10], &frame[12..]].concat();
        bench.frame(at(second), InterfaceId(1), &tagged);
    }
    bench.frame(at(5), InterfaceId(2), &unsigned(4));
    bench.frame(at(6), InterfaceId(2), &signed(4));

    let listener = bench.learner.live().standby_listener();
    let take = || listener.take(at(10), |source| Some((source.mac, source.vids)));
    assert_eq!([take(), take()], [vec![((1, [10, 0]), at(6))], vec![]]);
    let fid = bench.numbering.fid_of_bridge(&name("web"), None).unwrap();
    assert_eq!([1, 4].map(|mac| listener.in_bridge(at(10), fid, mac)), [None, Some(at(5))]);
}
