//! With its standby entries in force, an image forwards as the oracle does after the fail-over, and a trace agrees.

use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, Line, Table};
use bridge_model::compile::{FailedOver, HostView, Leases};
use bridge_model::lacp::Distribution;
use bridge_model::replicated::NodeId;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr};
use fwd::mac::Isa;
use fwd::trace::what_if;
use wire::tunnel::Mark;

use super::traces::told;
use super::{Pair, increments};
use crate::differential::expected;
use crate::generate::{self, name, vid};
use crate::leases::frame;
use crate::transit::{A2, ANN, BROADCAST, T0, UP};
use crate::underlay::marked;

/// A station in VLAN 10.
const SERVER: u64 = 0x0200_0000_0099;
const SITE: &str = "
hosts:
- {name: gw, vtep: 192.0.2.1, underlay: [{interface: eth6, addresses: [192.0.2.1/24]}]}
- {name: h2, vtep: 192.0.2.2}
- {name: h3, vtep: 192.0.2.3}
tunnelZones: [{name: dc, kind: vxlan, hosts: [gw, h2, h3]}]
bridges: [{name: web, vni: 5001}, {name: db, vni: 5002, floodUnknownUnicast: false}, {name: local}]
vlanLinks:
- {gatewayBridge: g, vid: 10, bridge: web, join: true}
- {gatewayBridge: g, vid: 11, bridge: web, join: true}
- {gatewayBridge: g, vid: 12, bridge: web, join: true}
- {gatewayBridge: g, vid: 20, innerVid: 30, bridge: db}
- {gatewayBridge: g, vid: 21, bridge: local}
accessPorts:
- {name: a2, bridge: web, host: gw, interface: eth2}
- {name: a3, bridge: db, host: gw, interface: eth3}
- {name: a4, bridge: local, host: gw, interface: eth4}
";
const PLAIN: &str = "
trunks:
- {name: t0, gatewayBridge: g, host: gw, interface: eth0, native: 10}
- {name: t1, gatewayBridge: g, host: gw, interface: eth1, native: 10}
- {name: t2, gatewayBridge: g, host: h2, interface: eth0, native: 10}
- {name: t3, gatewayBridge: g, host: h3, interface: eth0, native: 10}";
const SHARED: &str = "
lags: [{name: bond, members: [{host: gw, interface: eth0}, {host: h2, interface: eth0}, {host: h3, interface: eth0}]}]
trunks: [{name: t, gatewayBridge: g, lag: bond}]";
const MODES: [(&str, &str); 4] = [
    ("lease", PLAIN),
    ("mlag", SHARED),
    ("stp-transparent, transit: true", PLAIN),
    ("stp-transparent, transit: false", PLAIN),
];
const HERE: NodeId = NodeId(1);
const H3: NodeId = NodeId(3);
/// The VIDs of h2. VID 12 is that of h3, with this host as its backup.
const MOVING: [u16; 4] = [10, 11, 20, 21];

fn pair((mode, trunks): (&str, &str), backup: NodeId, peers_down: &[&str]) -> Pair {
    let text = format!("{SITE}gatewayBridges: [{{name: g, mode: {mode}}}]{trunks}");
    let line = |designated, backup| Line { designated, backup: Some(backup) };
    let lines = MOVING.map(|raw| (vid(raw), line(NodeId(2), backup)));
    let table = Table::new(lines.into_iter().chain([(vid(12), line(H3, HERE))])).unwrap();
    let assignment = Assignment { segments: [(name("g"), table)].into(), ..Assignment::default() };
    let leases = Leases {
        assignments: Arc::new(Assignments::new(assignment, None)),
        hosts: (1..).map(NodeId).zip(["gw", "h2", "h3"].map(name)).collect(),
        ..Leases::none()
    };
    let (lags_up, peers_down) =
        ([name("bond")].into(), peers_down.iter().copied().map(name).collect());
    let view = HostView { leases: Some(leases), lags_up, peers_down, ..generate::view() };
    let mut pair = Pair::of(site::parse("site.yaml", &text).unwrap(), view, Isa::detect());
    pair.set_cells();
    for peer in ["192.0.2.2", "192.0.2.3"] {
        pair.resolve(peer, Some(MacAddr::from_u64(0x0800_0000_0001)));
    }
    let (lags, mut distribution) = (pair.bench.learner.live().lags(), Distribution::default());
    distribution.set(&[T0]);
    lags.lag(&name("bond")).distribute(&distribution);
    lags.lag(&name("bond")).set_lease(u64::MAX);
    lags.member(&name("bond"), T0).collect(true);
    pair
}

fn moved_to(backup: NodeId) -> FailedOver {
    let vids = [(name("g"), MOVING.map(vid).into_iter().collect())].into();
    let none = FailedOver::default();
    if backup == HERE {
        FailedOver { taken: vids, ..none }
    } else {
        FailedOver { rerouted: vids, ..none }
    }
}

/// The oracle gets the leases after the failure of h2, and the pipeline only its standby entries.
fn fail_over(pair: &mut Pair, failed_over: &FailedOver, at: &str) {
    let Pair { oracle, bench, .. } = pair;
    let mut view = bench.view.clone();
    let leases = view.leases.as_mut().unwrap();
    (leases.open, leases.fallen) = (failed_over.taken.clone(), [name("h2")].into());
    oracle.reconfigure(bench.topology.clone(), view);
    bench.image = Arc::new(bench.image.failed_over(failed_over).unwrap());
    bench.publisher.publish(&bench.image);
    assert!(!bench.publisher.is_current() && bench.worker.poll_image());
    bench.publisher.poll();
    assert!(bench.publisher.is_current());
    increments::check(bench, &bench.tables.failed_over(failed_over), at);
}

/// Returns the frames that have left.
fn agree(
    pair: &mut Pair,
    from: InterfaceId,
    frame: &[u8],
    at: &str,
) -> Vec<(InterfaceId, Vec<u8>)> {
    let trace = what_if(&pair.bench.image, from, &[frame], 0);
    let mut seen = pair.bench.frame(pair.now, from, frame);
    seen.sent.sort();
    let at = format!("{at}: {frame:02x?} on interface {from}");
    assert_eq!(seen, expected(&pair.oracle.frame(pair.now, from, frame)), "{at}");
    assert_eq!(seen, told(&trace), "{at}");
    seen.sent
}

/// Frames of new stations by every way in, to all, to a known VM, to the server and to nobody.
fn agree_everywhere(pair: &mut Pair, at: &str) {
    let mut sources = 0x0200_0001_0000..;
    for to in [BROADCAST, ANN, SERVER, SERVER + 1] {
        let mut next = |tag| frame(to, sources.next().unwrap(), tag);
        for from in (0..5).map(InterfaceId) {
            for tag in [None, Some(10), Some(11), Some(12), Some(21)] {
                agree(pair, from, &next(tag), at);
            }
            let inner = next(Some(30));
            agree(pair, from, &[&inner[..12], &[0x81, 0, 0, 20], &inner[12..]].concat(), at);
        }
        for mark in [Mark::NONE, Mark::NONE.flooded(), Mark(3).flooded()] {
            let sent = marked(&pair.bench, "192.0.2.3", (5001, mark), &next(None));
            agree(pair, UP, &sent, at);
        }
    }
}

/// Standby entries do nothing before a fail-over, and then what the oracle says.
fn check(mode: (&str, &str)) {
    for (backup, peers_down) in [(HERE, &[][..]), (HERE, &["h2"]), (H3, &[])] {
        let at = format!("{}, backup {backup}, {peers_down:?} down", mode.0);
        let mut pair = pair(mode, backup, peers_down);
        let hello = marked(
            &pair.bench,
            "192.0.2.2",
            (5001, Mark(1).flooded()),
            &frame(BROADCAST, SERVER, None),
        );
        agree(&mut pair, UP, &hello, &at);
        let floods_to_a_trunk = |pair: &mut Pair| {
            agree(pair, A2, &frame(BROADCAST, ANN, None), &at).iter().any(|(to, _)| to.0 < A2.0)
        };
        assert!(!floods_to_a_trunk(&mut pair), "{at}");
        agree_everywhere(&mut pair, &at);

        fail_over(&mut pair, &moved_to(backup), &at);

        assert_eq!(floods_to_a_trunk(&mut pair), backup == HERE, "{at}");
        agree_everywhere(&mut pair, &format!("{at}, failed over"));
    }
}

#[test]
fn case_63_standby_entries_fail_over_plain_trunks() {
    check(MODES[0]);
}

#[test]
fn case_63_standby_entries_fail_over_a_shared_lag() {
    check(MODES[1]);
}

#[test]
fn case_63_standby_entries_fail_over_a_tree_with_transit() {
    check(MODES[2]);
}

#[test]
fn case_63_standby_entries_fail_over_a_tree_without_transit() {
    check(MODES[3]);
}

#[test]
fn news_of_a_failure_opens_no_trunk() {
    for mode in MODES {
        let image = pair(mode, HERE, &[]).bench.image;
        assert!(
            image.failed_over(&moved_to(H3)).unwrap().listing() == image.listing(),
            "{}",
            mode.0
        );
    }
}
