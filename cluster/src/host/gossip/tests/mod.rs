//! Simulation tests of gossip among many members. `./scripts/sim --members` sets their number.
#![allow(clippy::print_stdout, reason = "the long run shows its figures")]

mod world;

use std::ops::Range;

use bridge_model::assignment::Generation;
use bridge_model::replicated::LogVersion;
use bridge_model::site;
use bridge_model::topology::Topology;
use bridge_model::types::Revision;
use cluster_mac_sync::MacDomain;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use self::world::{HUBS, World, id, name};
use super::host_summary::DETAILED;
use super::*;

const HOSTS_PER_BRIDGE: usize = 5;
const SECOND: Duration = Duration::from_secs(1);
/// `HOST` and `NEIGHBOUR` share a bridge. `STRANGER` is on another bridge.
const HOST: usize = HUBS;
const NEIGHBOUR: usize = HOST + 1;
const STRANGER: usize = HOST + HOSTS_PER_BRIDGE;

fn setting<T: std::str::FromStr>(variable: &str) -> Option<T> {
    std::env::var(variable).ok()?.parse().ok()
}

fn hosts() -> Range<usize> {
    HUBS..setting("SLUICE_SIM_MEMBERS").unwrap_or(0).max(HUBS + 2 * DETAILED)
}

fn seed() -> u64 {
    setting("SLUICE_SIM_SEED").unwrap_or(1)
}

fn bridge_of(host: usize) -> Name {
    format!("b{}", (host - HUBS) / HOSTS_PER_BRIDGE).parse().unwrap()
}

/// Builds a site in which each host has one port, named after it, and the gateways link every second bridge.
fn site() -> Topology {
    let bridges = || hosts().step_by(HOSTS_PER_BRIDGE).map(|host| bridge_of(host).to_string());
    let port = |at| {
        let (host, bridge) = (name(at).to_string(), bridge_of(at).to_string());
        json!({"name": host, "host": host, "bridge": bridge, "interface": "vm"})
    };
    let trunk =
        |host| json!({"name": host, "host": host, "gatewayBridge": "gw", "interface": "eth"});
    let link = |(bridge, vid)| json!({"gatewayBridge": "gw", "vid": vid, "bridge": bridge});
    let document = json!({
        "hosts": (0..hosts().end).map(|at| json!({"name": name(at).as_str()})).collect::<Value>(),
        "bridges": bridges().map(|name| json!({"name": name})).collect::<Value>(),
        "accessPorts": hosts().map(port).collect::<Value>(),
        "gatewayBridges": [{"name": "gw"}],
        "trunks": [trunk("m0"), trunk("m1")],
        "vlanLinks": bridges().step_by(2).zip(1_u32..).map(link).collect::<Value>(),
    });
    site::parse("site", &document.to_string()).unwrap()
}

/// Returns a converged cluster in which each host has learned one MAC, equal to its own number.
fn settled() -> World {
    let mut world = World::new(seed(), hosts().end, site());
    for host in hosts() {
        world.learn(host, bridge_of(host), host as u64);
    }
    world.run(3 * SECOND);
    world
}

/// Asserts that every member except `absent` has exactly the MACs of its bridges, without the MAC of `absent`.
#[track_caller]
fn check_tables(world: &World, absent: Option<usize>) {
    let site = &world.state.topology;
    let mut bridges = vec![BTreeSet::new(); world.machines.len()];
    let index_of = |host: &Name| host.as_str()[1..].parse::<usize>().unwrap();
    for port in site.access_ports.values() {
        bridges[index_of(&port.binding.as_ref().unwrap().host)].insert(&port.bridge);
    }
    for trunk in site.trunks.keys() {
        bridges[index_of(trunk)].extend(site.vlan_links.values().map(|link| &link.bridge));
    }
    let mut owners: BTreeMap<Name, Vec<usize>> = BTreeMap::new();
    for host in hosts().filter(|host| Some(*host) != absent) {
        owners.entry(bridge_of(host)).or_default().push(host);
    }
    for (at, machine) in world.machines.iter().enumerate().filter(|(at, _)| Some(*at) != absent) {
        let owners = bridges[at].iter().filter_map(|bridge| owners.get(*bridge)).flatten();
        let wanted = owners.filter(|owner| **owner != at).map(|owner| (*owner as u64, *owner));
        assert_eq!(machine.table, wanted.collect(), "the MACs of member {at}");
    }
}

fn silent(world: &World, to: usize) -> Vec<usize> {
    let is_silent = |of: &usize| world.report_of(to, *of).is_none_or(|heard| heard.age >= SILENCE);
    (0..hosts().end).filter(|of| *of != to).filter(is_silent).collect()
}

#[test]
fn idle_gossip_traffic_per_member_is_independent_of_cluster_size() {
    let (mut world, members) = (settled(), hosts().end);

    let traffic = world.run(10 * SECOND);

    let (calls, bytes) = (traffic.calls / 10, traffic.bytes / 10);
    println!("{members} members at rest: {calls} calls and {bytes} bytes a second");
    assert_eq!(calls, HUBS * (members - 1) + hosts().len() * HUBS);
    assert!(bytes <= 2000 * members);
    assert_eq!(traffic.between_hosts, BTreeSet::new());
    check_tables(&world, None);
    for observer in [0, HOST, members - 1] {
        assert_eq!(silent(&world, observer), [0; 0]);
    }
    let unrelated = |at: usize| world.machines[at].gossip.unrelated_hosts();
    assert_eq!(unrelated(HOST), (STRANGER..members).map(name).collect());
    assert_eq!(unrelated(0), BTreeSet::new());
}

#[test]
fn revision_progress_spreads_within_a_second_and_is_never_overstated() {
    let (mut world, refuser) = (settled(), hosts().end - 1);
    world.machines[refuser].report.refused = Some((Revision(2), "too large".to_owned()));

    let revision = world.commit(|_| {});

    let seen = |world: &World, host| world.report_of(HOST, host).unwrap().report;
    for _ in 0..50 {
        world.run(SECOND / 50);
        for host in hosts().skip(1) {
            assert!(seen(&world, host).programmed <= world.machines[host].report.programmed);
        }
    }
    let behind = hosts().skip(1).filter(|host| seen(&world, *host).programmed < revision);
    assert_eq!(behind.collect::<Vec<_>>(), [refuser]);
    world.run(2 * SECOND);
    assert_eq!(seen(&world, refuser), world.machines[refuser].report);
}

#[test]
fn host_with_findings_is_never_reported_healthy() {
    let mut world = settled();
    let troubled = hosts().rev().take(DETAILED + 2);
    for host in troubled.clone() {
        world.machines[host].report.findings = Some(vec![proto::v1::Condition::default()]);
    }

    world.run(3 * SECOND);

    let shown = |by| {
        let findings = troubled.clone().filter_map(|of| world.report_of(by, of)?.report.findings);
        findings.map(|findings| findings.len()).collect::<Vec<_>>()
    };
    assert_eq!((shown(HOST), shown(0)), (vec![1; DETAILED], vec![1; DETAILED + 2]));
}

#[test]
fn failure_report_reaches_every_host_in_one_message() {
    let mut world = settled();

    world.machines[0].report.failed.0 = Generation(7);
    world.machines[0].gossip.announce();
    world.wake(0);
    world.run(Duration::from_millis(15));

    for host in hosts() {
        let mut reports = world.machines[host].gossip.direct_reports();
        assert!(reports.any(|report| report.failed.0 == Generation(7)), "host {host}");
    }
}

#[test]
fn isolated_host_counts_as_silent_until_it_reconnects() {
    let mut world = settled();

    world.passes = Box::new(|from, to| from != HOST && to != HOST);
    world.run(3 * SECOND);
    check_tables(&world, None);
    world.run(3 * SECOND);

    check_tables(&world, Some(HOST));
    for observer in [0, NEIGHBOUR, STRANGER] {
        assert_eq!(silent(&world, observer), [HOST]);
    }
    world.passes = Box::new(|_, _| true);
    world.run(6 * SECOND);
    check_tables(&world, None);
    assert_eq!(silent(&world, STRANGER), [0; 0]);
}

#[test]
fn hosts_keep_each_others_macs_while_the_hubs_fail_one_by_one() {
    let mut world = settled();

    world.passes = Box::new(|from, to| from.min(to) >= 2);
    assert_eq!(world.run(6 * SECOND).between_hosts, BTreeSet::new());
    assert_eq!(silent(&world, HOST), [0, 1]);
    world.passes = Box::new(|from, to| from.min(to) >= HUBS);
    let traffic = world.run(8 * SECOND);

    assert!(hosts().all(|host| world.machines[host].removals == 0));
    assert!(traffic.between_hosts.iter().all(|(a, b)| bridge_of(*a) == bridge_of(*b)));
}

#[test]
fn the_loss_of_the_whole_management_network_withdraws_no_mac() {
    let mut world = settled();

    world.passes = Box::new(|_, _| false);
    world.run(8 * SECOND);
    world.passes = Box::new(|_, _| true);
    world.run(6 * SECOND);

    assert!(world.machines.iter().all(|machine| machine.removals == 0));
}

#[test]
fn peer_withdraws_macs_of_a_host_that_only_the_hubs_can_reach() {
    let mut world = settled();

    world.passes = Box::new(|from, to| (from.min(to), from.max(to)) != (HOST, NEIGHBOUR));
    world.learn(HOST, bridge_of(HOST), 1 << 20);
    world.run(6 * SECOND);

    assert_eq!(world.machines[HOST].table.get(&(NEIGHBOUR as u64)), None);
    assert_eq!(world.machines[HOST].removals, 1);
}

#[test]
fn stalled_host_does_not_mark_its_peers_silent() {
    let mut world = settled();
    let machine = &mut world.machines[HOST];

    machine.gossip.review(world.now + 2 * SILENCE, &mut machine.macs);

    assert_eq!(machine.macs.effects(10), []);
}

#[test]
fn mac_tables_converge_after_random_port_link_and_trunk_changes() {
    let (mut world, mut rng, first) = (settled(), StdRng::seed_from_u64(seed()), site());

    for _ in 0..40 {
        let (host, other) = (rng.random_range(HOST..STRANGER + 2), rng.random_range(hosts()));
        let mut port = first.access_ports[&name(host)].clone();
        (port.name, port.bridge) = (format!("second-{host}").parse().unwrap(), bridge_of(other));
        let (key, link) = first.vlan_links.iter().choose(&mut rng).unwrap();
        world.commit(|site| match rng.random_range(0..8) {
            0 => _ = site.trunks.remove(&name(1)),
            1 => site.trunks = first.trunks.clone(),
            2 => _ = site.vlan_links.remove(key),
            3 => _ = site.vlan_links.insert(key.clone(), link.clone()),
            4 => _ = site.access_ports.remove(&port.name),
            _ => _ = site.access_ports.insert(port.name.clone(), port),
        });
        world.run(Duration::from_millis(rng.random_range(0..150)));
    }
    world.run(6 * SECOND);

    check_tables(&world, None);
}

#[test]
fn host_calls_all_members_while_one_runs_release_0_1_0() {
    let mut world = settled();
    let mut hear = |log_version| {
        let report = Report { log_version, ..Report::default() };
        world.machines[HOST].gossip.record_report(world.now, id(STRANGER), report, None);
        let machine = &mut world.machines[HOST];
        machine.gossip.review(world.now, &mut machine.macs);
        (machine.gossip.contacts().count(), machine.gossip.unrelated_hosts().len())
    };

    assert_eq!(hear(LogVersion::V1), (hosts().end - 1, 0));
    assert_eq!(hear(LogVersion::V2), (STRANGER - 1, hosts().end - STRANGER));
}

#[test]
fn macs_behind_vteps_go_only_to_gateways_whose_release_takes_them() {
    let mut world = settled();
    let macs = &mut world.machines[0].macs;
    let domain = macs.domain(&MacDomain { bridge: bridge_of(HOST), payload_vid: None });
    let tunnel = macs.port(&Name::of_peer(&"hv-1".parse().unwrap()));
    macs.learned(world.now, domain, 2 << 32, tunnel);
    for (version, is_sent) in [(LogVersion::V6, true), (LogVersion::V5, false)] {
        world.machines[1].report.log_version = version;
        world.run(3 * SECOND);
        let has_it = [1, HOST].map(|at| world.machines[at].table.contains_key(&(2 << 32)));
        assert_eq!(has_it, [is_sent, false]);
    }
}
