//! With its standby entries applied, an image forwards as the oracle does after the fail-over, and traces agree.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;

use bridge_model::assignment::{Assignment, Assignments, DfPair, DfTable};
use bridge_model::compile::{FailedOver, HostView, Leases};
use bridge_model::lacp::Distribution;
use bridge_model::replicated::NodeId;
use bridge_model::site;
use bridge_model::types::{InterfaceId, MacAddr, Tpid, VlanTag};
use fwd::ProtocolEvent;
use fwd::mac::Isa;
use fwd::trace::trace_frame;
use oracle::generate::{self, name, vid};
use wire::ethernet;
use wire::tunnel::Mark;

use super::traces::predicted;
use super::{Pair, incremental_build};
use crate::bench::Bench;
use crate::differential::expected;
use crate::leases::frame;
use crate::transit::{A2, ANN, BROADCAST, T0, UP};
use crate::underlay::marked;

/// The MAC of an end host in VLAN 10.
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
/// The VIDs whose DF is h2. The DF of VID 12 is h3, with this host as its backup.
const MOVING: [u16; 4] = [10, 11, 20, 21];

fn pair(mode: (&str, &str), backup: NodeId, peers_down: &[&str]) -> Pair {
    pair_of(SITE, mode, backup, peers_down)
}

fn pair_of(site: &str, mode: (&str, &str), backup: NodeId, peers_down: &[&str]) -> Pair {
    pair_with_df(site, mode, (NodeId(2), backup), peers_down)
}

fn pair_with_df(
    site: &str,
    (mode, trunks): (&str, &str),
    (df, backup): (NodeId, NodeId),
    peers_down: &[&str],
) -> Pair {
    let text = format!("{site}gatewayBridges: [{{name: g, mode: {mode}}}]{trunks}");
    let line = |designated, backup| DfPair { designated, backup: Some(backup) };
    let lines = MOVING.map(|raw| (vid(raw), line(df, backup)));
    let table = DfTable::new(lines.into_iter().chain([(vid(12), line(H3, HERE))])).unwrap();
    let assignment = Assignment { segments: [(name("g"), table)].into(), ..Assignment::default() };
    let leases = Leases {
        assignments: Arc::new(Assignments::new(assignment, None)),
        hosts: (1..).map(NodeId).zip(["gw", "h2", "h3"].map(name)).collect(),
        open: if df == HERE { moved_to(HERE).taken } else { BTreeMap::new() },
        ..Leases::none()
    };
    let (lags_up, peers_down) =
        ([name("bond")].into(), peers_down.iter().copied().map(name).collect());
    let view = HostView { leases: Some(leases), lags_up, peers_down, ..generate::view() };
    let mut pair = Pair::of(site::parse("site.yaml", &text).unwrap(), view, Isa::detect());
    pair.set_peer_states();
    for peer in ["192.0.2.2", "192.0.2.3"] {
        pair.resolve(peer, Some(MacAddr::from_u64(0x0800_0000_0001)));
    }
    let (lags, mut distribution) = (pair.bench.learner.live().lags(), Distribution::default());
    distribution.set(&[T0]);
    lags.lag(&name("bond")).distribute(&distribution);
    lags.lag(&name("bond")).set_lease(u64::MAX);
    lags.member(&name("bond"), T0).set_collecting(true);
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

/// Fails h2: the oracle gets the new leases, and the pipeline only applies its standby entries.
fn fail_over(pair: &mut Pair, failed_over: &FailedOver, at: &str) {
    let Pair { oracle, bench, .. } = pair;
    let mut view = bench.view.clone();
    let leases = view.leases.as_mut().unwrap();
    (leases.open, leases.fenced) = (failed_over.taken.clone(), [name("h2")].into());
    oracle.reconfigure(bench.topology.clone(), view);
    apply(bench, failed_over);
    incremental_build::check(bench, &bench.tables.failed_over(failed_over), at);
}

fn apply(bench: &mut Bench, failed_over: &FailedOver) {
    bench.image = Arc::new(bench.image.failed_over(failed_over).unwrap());
    bench.publisher.publish(&bench.image);
    assert!(!bench.publisher.is_current() && bench.worker.poll_image());
    bench.publisher.poll();
    assert!(bench.publisher.is_current());
}

/// Asserts that pipeline, oracle and trace agree on a frame. Returns the sent frames.
fn check_frame(
    pair: &mut Pair,
    from: InterfaceId,
    frame: &[u8],
    at: &str,
) -> Vec<(InterfaceId, Vec<u8>)> {
    let trace = trace_frame(&pair.bench.image, from, &[frame], 0);
    let mut seen = pair.bench.frame(pair.now, from, frame);
    seen.sent.sort();
    let at = format!("{at}: {frame:02x?} on interface {from}");
    assert_eq!(seen, expected(&pair.oracle.frame(pair.now, from, frame)), "{at}");
    assert_eq!(seen, predicted(&trace), "{at}");
    seen.sent
}

/// Checks frames from new MACs on every ingress, to broadcast, a known VM, the server and an unknown MAC.
fn check_all_ports(pair: &mut Pair, at: &str) {
    let mut sources = 0x0200_0001_0000..;
    for to in [BROADCAST, ANN, SERVER, SERVER + 1] {
        let mut next = |tag| frame(to, sources.next().unwrap(), tag);
        for from in (0..5).map(InterfaceId) {
            for tag in [None, Some(10), Some(11), Some(12), Some(21)] {
                check_frame(pair, from, &next(tag), at);
            }
            let inner = next(Some(30));
            check_frame(pair, from, &[&inner[..12], &[0x81, 0, 0, 20], &inner[12..]].concat(), at);
        }
        for mark in [Mark::NONE, Mark::NONE.flooded(), Mark(3).flooded()] {
            let sent = marked(&pair.bench, "192.0.2.3", (5001, mark), &next(None));
            check_frame(pair, UP, &sent, at);
        }
    }
}

/// Checks that standby entries have no effect before a fail-over, and match the oracle after it.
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
        check_frame(&mut pair, UP, &hello, &at);
        let floods_to_a_trunk = |pair: &mut Pair| {
            check_frame(pair, A2, &frame(BROADCAST, ANN, None), &at)
                .iter()
                .any(|(to, _)| to.0 < A2.0)
        };
        assert!(!floods_to_a_trunk(&mut pair), "{at}");
        check_all_ports(&mut pair, &at);

        fail_over(&mut pair, &moved_to(backup), &at);

        assert_eq!(floods_to_a_trunk(&mut pair), backup == HERE, "{at}");
        check_all_ports(&mut pair, &format!("{at}, failed over"));
    }
}

#[test]
fn case_63_failover_by_standby_entries_matches_oracle_on_plain_trunks() {
    check(MODES[0]);
}

#[test]
fn case_63_failover_by_standby_entries_matches_oracle_on_an_mlag() {
    check(MODES[1]);
}

#[test]
fn case_63_failover_by_standby_entries_matches_oracle_in_stp_mode_with_transit() {
    check(MODES[2]);
}

#[test]
fn case_63_failover_by_standby_entries_matches_oracle_in_stp_mode_without_transit() {
    check(MODES[3]);
}

#[test]
fn case_63_replaced_df_sends_its_vms_frames_to_the_backup_once() {
    for mode in MODES {
        let mut pair = pair_with_df(SITE, mode, (HERE, H3), &[]);
        for trunk in [T0, InterfaceId(1)] {
            check_frame(&mut pair, trunk, &frame(BROADCAST, SERVER, Some(11)), mode.0);
        }
        let sent_to = |pair: &mut Pair, to| {
            let sent = pair.bench.frame(pair.now, A2, &frame(to, ANN, None)).sent;
            sent.into_iter().map(|(interface, _)| interface).collect::<Vec<_>>()
        };
        let tunnels = |sent: Vec<InterfaceId>| sent.iter().filter(|to| **to == UP).count();
        let (known, peers) = (sent_to(&mut pair, SERVER), tunnels(sent_to(&mut pair, BROADCAST)));
        assert_matches!(known[..], [trunk] if trunk.0 < A2.0, "{}", mode.0);

        apply(&mut pair.bench, &moved_to(H3));

        let expected = if mode == MODES[1] { known } else { vec![UP] };
        assert_eq!(sent_to(&mut pair, SERVER), expected, "{}", mode.0);
        assert_eq!(tunnels(sent_to(&mut pair, BROADCAST)), peers, "{}", mode.0);
    }
}

#[test]
fn failover_to_another_host_leaves_the_local_image_unchanged() {
    for mode in MODES {
        let image = pair(mode, HERE, &[]).bench.image;
        assert!(
            image.failed_over(&moved_to(H3)).unwrap().listing() == image.listing(),
            "{}",
            mode.0
        );
    }
}

#[test]
fn s11_standby_trunk_copies_only_arp_and_nd_and_only_for_a_host_that_learns_addresses() {
    let server = MacAddr::from_u64(SERVER);
    let tag = |tci| VlanTag { tpid: Tpid::CTag, tci };
    for (keys, learns) in [("evpn", true), ("evpn, addressRoutes: false", false), ("none", false)] {
        let site = SITE.replace("kind: vxlan", &format!("kind: vxlan, controlPlane: {keys}"));
        let mut pair = pair_of(&site, MODES[0], HERE, &[]);
        for tags in [&[][..], &[tag(11)], &[tag(20), tag(30)]] {
            for (ether_type, is_arp) in [(0x0806, true), (0x0800, false)] {
                let frame = ethernet::build(MacAddr::BROADCAST, server, tags, ether_type, &[0; 46]);
                assert_eq!(pair.bench.frame(pair.now, T0, &frame).sent, []);
                let copy = pair.bench.protocols.pop().ok().map(|it| (it.event, it.bytes.to_vec()));
                let expected = (ProtocolEvent::Overheard { interface: T0 }, frame);
                assert_eq!(copy, (learns && is_arp).then_some(expected), "{keys} {tags:?}");
            }
        }
    }
}
