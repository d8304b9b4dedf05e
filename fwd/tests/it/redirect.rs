//! Redirection of frames for a failed trunk (redundancy rule 6). Generated sites rarely cover it, so every sender, mark
//! and destination is checked against the oracle here.

use std::time::Duration;

use bridge_model::compile::Link;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr};
use fwd::BURST;
use fwd::mac::Isa;
use fwd::strays::StraySender;
use fwd::trace::{Learning, Step, trace_frame};
use oracle::Oracle;
use oracle::generate;
use wire::tunnel::Mark;

use crate::bench::Bench;
use crate::differential::{check_burst, expected};
use crate::leases::frame;
use crate::underlay::marked;

const NOW: Duration = Duration::from_secs(1);
const UP: InterfaceId = InterfaceId(6);
const BROADCAST: u64 = 0xffff_ffff_ffff;
/// The first of five consecutive MACs: one in each segment and one behind each peer.
const FIRST_MAC: u64 = 0x0200_0000_0010;
const PEERS: [&str; 3] = ["192.0.2.2", "192.0.2.3", "192.0.2.9"];
const MARKS: [u8; 10] = [0, 1, 2, 9, 0x7d, 0x7e, 0x7f, 0x80, 0xfe, 0xff];

/// Two joined VLANs: 10 on an MLAG shared with h2, and 20 on a trunk of h3.
const SITE: &str = "
hosts:
- {name: gw, vtep: 192.0.2.1, underlay: [{interface: eth6, addresses: [192.0.2.1/24]}]}
- {name: h2, vtep: 192.0.2.2}
- {name: h3, vtep: 192.0.2.3}
bridges: [{name: web, vni: 5001}]
gatewayBridges: [{name: g, mode: mlag}, {name: other}]
lags: [{name: bond, members: [{host: gw, interface: eth0}, {host: h2, interface: eth0}]}]
trunks:
- {name: t, gatewayBridge: g, lag: bond}
- {name: u, gatewayBridge: other, host: h3, interface: eth0}
vlanLinks:
- {gatewayBridge: g, vid: 10, bridge: web, join: true}
- {gatewayBridge: other, vid: 20, bridge: web, join: true}
accessPorts: [{name: a2, bridge: web, host: gw, interface: eth2}]
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2, h3], bfd: off}]
tunnels: [{name: leaf, zone: dc, remote: 192.0.2.9, bridges: [web]}]
";

/// Returns the (sender, mark, destination) combinations that are redirected.
fn redirected(site: &str, isa: Isa) -> Vec<(usize, u8, u64)> {
    let topology = site::parse("site.yaml", site).unwrap();
    let mut view = generate::view();
    view.interfaces[0].link = Link::Down;
    view.lags_up.clear();
    let mut oracle = Oracle::new(topology.clone(), view.clone());
    let mut bench = Bench::new(topology, view, isa);
    bench.learner.set_max_moves(u32::MAX);
    for peer in PEERS {
        let (peer, address) = (peer.parse().unwrap(), MacAddr::new([8, 0, 0, 0, 0, 1]));
        bench.learner.live().underlay().next_hop((UP, None, peer)).set(Some(address));
        oracle.set_neighbor(peer, Some(address));
    }
    let homes = [(0, 1), (1, 2), (0, 0), (1, 0), (2, 0)];
    for ((peer, mark), host_mac) in homes.into_iter().zip(FIRST_MAC..) {
        let sent =
            marked(&bench, PEERS[peer], (5001, Mark(mark)), &frame(BROADCAST, host_mac, None));
        assert_eq!(bench.frame(NOW, UP, &sent), expected(&oracle.frame(NOW, UP, &sent)));
    }
    let mut redirected = Vec::new();
    for (peer, mark) in (0..3).flat_map(|peer| MARKS.map(|mark| (peer, mark))) {
        for to in FIRST_MAC..FIRST_MAC + 6 {
            let sent =
                marked(&bench, PEERS[peer], (5001, Mark(mark)), &frame(to, FIRST_MAC + 9, None));
            let steps = trace_frame(&bench.image, UP, &[&sent], 0).steps;
            let outcome = oracle.frame(NOW, UP, &sent);
            assert_eq!(bench.frame(NOW, UP, &sent), expected(&outcome), "{peer} {mark} {to:x}");
            assert_eq!(bench.learned(), oracle.learned(), "{peer} {mark} {to:x}");
            let seen = bench.burst(NOW, UP, &[&sent[..]; BURST]);
            check_burst(&seen, &vec![sent; BURST], &vec![outcome.clone(); BURST], "a burst");
            let is_redirected = outcome.copies().iter().any(|copy| copy.interface == UP);
            assert_eq!(steps.contains(&Step::Redirected), is_redirected, "{steps:?}");
            let is_elsewhere =
                |step: &Step| matches!(step, Step::Source { learning: Learning::Redirected, .. });
            let is_taken = steps.iter().any(|step| matches!(step, Step::Classified { .. }));
            let is_marked = Mark(mark).is_redirected()
                || Mark(mark) == Mark::ISOLATED_REDIRECTED && site.contains("isolated");
            let was_redirected = is_taken && peer < 2 && is_marked;
            assert_eq!(steps.iter().any(is_elsewhere), was_redirected, "{mark} {steps:?}");
            if is_redirected {
                redirected.push((peer, mark, to - FIRST_MAC));
            }
        }
    }
    redirected
}

#[test]
fn case_66_redirects_after_trunk_failure_match_the_oracle() {
    for isa in Isa::available() {
        // Frames from h2, which has the segment, are not redirected. An external VTEP's marks are ignored.
        let external = MARKS.map(|mark| (2, mark, 0));
        assert_eq!(redirected(SITE, isa), [&[(1, 0, 0)][..], &external].concat());
    }
}

#[test]
fn external_vtep_frames_are_not_redirected_to_a_plain_trunk() {
    let plain = |ours, theirs| {
        let trunks = format!(
            "{{name: {ours}, gatewayBridge: g, host: gw, interface: eth0}}
- {{name: {theirs}, gatewayBridge: g, host: h2, interface: eth0}}"
        );
        let site = SITE.replace("{name: t, gatewayBridge: g, lag: bond}", &trunks);
        let lines = site.lines().filter(|line| !line.starts_with("lags"));
        redirected(&lines.collect::<Vec<_>>().join("\n").replace("mlag", "lease"), Isa::detect())
    };
    // Try both orders of trunk names. In one, h2's trunk is elected DF; in the other, the segment has no forwarder.
    assert_eq!([plain("s", "t"), plain("t", "s")].concat(), [(1, 0, 0)]);
}

#[test]
fn f13_frames_of_isolated_ports_are_redirected_once() {
    let mut found = redirected(&SITE.replace("eth2}", "eth2, isolated: true}"), Isa::detect());
    found.retain(|(peer, ..)| *peer < 2);
    assert_eq!(found, [(1, 0, 0), (1, Mark::ISOLATED.0, 0)]);
}

#[test]
fn r6_unicast_at_the_wrong_gateway_is_recorded_with_its_sender() {
    let trunks = "{name: s, gatewayBridge: g, host: gw, interface: eth0}
- {name: t, gatewayBridge: g, host: h2, interface: eth0, preferred: all}";
    let site =
        SITE.replace("{name: t, gatewayBridge: g, lag: bond}", trunks).replace("mlag", "lease");
    let site: Vec<_> = site.lines().filter(|line| !line.starts_with("lags")).collect();
    let topology = site::parse("site.yaml", &site.join("\n")).unwrap();
    let mut bench = Bench::new(topology, generate::view(), Isa::detect());
    let from_peer = |bench: &Bench, peer: usize, mark, to, from| {
        marked(bench, PEERS[peer], (5001, Mark(mark)), &frame(to, from, None))
    };
    let server = from_peer(&bench, 0, 1, BROADCAST, FIRST_MAC);
    bench.frame(NOW, UP, &server);
    let [of_vtep, of_host] =
        [2, 1].map(|peer| from_peer(&bench, peer, 0, FIRST_MAC, FIRST_MAC + 1 + peer as u64));
    let mut strays = |interface, sent: &[u8]| {
        bench.burst(NOW, interface, &[sent; 3]);
        bench.learner.live().strays().take()
    };

    let (interface, to) = (InterfaceId(0), FIRST_MAC + 8);
    assert_eq!(
        strays(interface, &frame(to, FIRST_MAC, Some(10))),
        [(to, StraySender::Trunk { interface, vid: 10 })]
    );
    assert_eq!(strays(interface, &frame(BROADCAST, FIRST_MAC, Some(10))), []);
    assert_eq!(strays(UP, &of_host), [], "a host learns the forwarder from the cluster");
    let [(FIRST_MAC, StraySender::Vtep(port))] = strays(UP, &of_vtep)[..] else {
        panic!("no stray of the VTEP")
    };
    assert_eq!(bench.numbering.locate(port.fid, port.id).unwrap().port.as_str(), "@leaf");
}
