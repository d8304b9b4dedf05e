use std::assert_matches;
use std::fmt::Write as _;
use std::time::Duration;

use super::*;
use crate::replicated::{
    Action, Answer, Author, ClusterId, Command, History, Member, MemberRole, Members, NodeId,
    Replicated, WallTime,
};
use crate::types::{Name, Revision};

const CLUSTER: ClusterId = ClusterId([7; 16]);

fn name(text: &str) -> Name {
    text.parse().unwrap()
}

fn members(names: &[&str]) -> Members {
    let member = |(id, host): (u64, &&str)| Member {
        id: NodeId(id),
        name: name(host),
        role: MemberRole::Gateway,
        address: String::new(),
        key: [0; 32],
        joined: WallTime(0),
        incarnation: 0,
    };
    Members::new((1..).zip(names).map(member), [])
}

/// The replicated state after each of `sites`, from revision 1. A site lists `BRIDGE:VNI` or `BRIDGE:VNI:VID[.INNER]`.
fn states(sites: &[&str]) -> Vec<Replicated> {
    let members = members(&["me", "gw", "cn"]);
    let mut state = Replicated { cluster: CLUSTER, members, ..Replicated::default() };
    let step = |(index, site): (u64, &&str)| {
        let (mut bridges, mut links) = (String::new(), String::new());
        for words in site.split_whitespace().map(|one| one.split(':').collect::<Vec<_>>()) {
            write!(bridges, "{{name: {}, vni: {}}},", words[0], words[1]).unwrap();
            if let Some(vid) = words.get(2).map(|vids| vids.replace('.', ", innerVid: ")) {
                write!(links, "{{gatewayBridge: g, vid: {vid}, bridge: {}}},", words[0]).unwrap();
            }
        }
        let text = format!(
            "hosts: [{{name: me}}, {{name: gw}}, {{name: cn}}, {{name: standalone}}]
gatewayBridges: [{{name: g}}]
trunks: [{{name: t, gatewayBridge: g, host: gw, interface: t}}]
bridges: [{bridges}]
vlanLinks: [{links}]"
        );
        let action = Action::Restore(crate::site::parse("site", &text).unwrap().into());
        let command = Command { at: WallTime(0), author: Author::default(), request: None, action };
        assert_matches!(state.apply(index, &command), Answer::Changed(_));
        state.clone()
    };
    (1..).zip(sites).map(step).collect()
}

fn ledger(states: &[Replicated]) -> Ledger {
    states.iter().fold(Ledger::default(), |ledger, state| ledger.after(&name("me"), state))
}

/// The lowest revision with which `host` is admitted to bridge red, and to bridge blue.
fn required(ledger: &Ledger, host: &str) -> [u64; 2] {
    ["red", "blue"].map(|bridge| {
        let is_enough = |revision: &u64| {
            let mut peers = PeerRevisions::default();
            peers.record_report(Duration::ZERO, name(host), (CLUSTER, Revision(*revision)));
            !Quarantine::new(ledger, &peers).excludes(&name(host), &name(bridge))
        };
        (0..10).find(is_enough).unwrap()
    })
}

#[track_caller]
fn check(sites: &[&str], host: &str, expected: [u64; 2]) {
    let states = states(sites);
    assert_eq!(required(&ledger(&states), host), expected, "step by step");
    assert_eq!(required(&ledger(&states[states.len() - 1..]), host), expected, "at once");
}

#[test]
fn peer_must_run_the_revision_that_released_a_reused_vni() {
    check(&["red:1", "", "blue:1"], "cn", [0, 2]);
    check(&["red:1", "red:2", "red:2 blue:1"], "cn", [0, 2]);
    check(&["red:1 blue:2", "red:2 blue:1"], "cn", [2, 2]);
    check(&["red:1", "", "red:1"], "cn", [2, 0]);
    check(&["red:1", "red:2", "", "red:1"], "cn", [2, 0]);
    check(&["red:1", "blue:1", "red:1"], "cn", [3, 0]);
    check(&["red:1", "blue:1", "blue:2", "blue:1"], "cn", [0, 2]);
}

#[test]
fn moved_vlan_quarantines_only_outdated_gateways() {
    for (was, is) in [("7", "7"), ("7.1", "7.1"), ("7", "7.1"), ("7.1", "7")] {
        let sites = [&*format!("red:1:{was}"), "red:1", &format!("red:1 blue:2:{is}")];
        check(&sites, "gw", [2, 0]);
        check(&sites, "cn", [0, 0]);
    }
    check(&["red:1:7 blue:2", "red:1 blue:2:7", "red:1:7 blue:2"], "gw", [0, 3]);
}

#[test]
fn changes_without_vni_or_vlan_reuse_quarantine_no_host() {
    for sites in [
        ["red:1:7", "red:1", "red:1:7"],
        ["red:1", "red:2", "red:1"],
        ["red:1:7", "", "blue:2:8"],
        ["red:1:7.1", "red:1", "red:1 blue:2:7.2"],
    ] {
        let quarantine = Quarantine::new(&ledger(&states(&sites)), &PeerRevisions::default());
        assert_eq!(quarantine, Quarantine::default(), "{sites:?}");
    }
}

#[test]
fn truncated_history_is_treated_as_vni_reuse() {
    let mut state = states(&["red:1 old:2", "red:1", "red:1 blue:2"]).remove(2);
    state.history = History::new(state.history.records().skip(2).cloned(), Revision(2));
    assert_eq!(required(&ledger(&[state]), "cn"), [1, 2]);
}

#[test]
fn quarantine_covers_removed_members_but_not_standalone_hosts() {
    let mut states = states(&["red:1", "blue:1"]);
    states[1].members = members(&["me", "gw"]);
    assert_eq!(required(&ledger(&states), "cn"), [0, 2]);
    assert_eq!(required(&ledger(&states), "standalone"), [0, 0]);
}

#[test]
fn outdated_peers_are_excluded_from_all_bridges_until_history_loads() {
    let states = states(&["red:1", "red:2 blue:1"]);
    let started = Ledger::from(Marker::parse(&ledger(&states).marker().to_string()).unwrap());
    assert_eq!(required(&started, "cn"), [2, 2]);
    assert_eq!(required(&started.after(&name("me"), &states[1]), "cn"), [0, 2]);
}

#[test]
fn peer_revision_ignores_other_clusters_and_stale_reports() {
    let (cn, at) = (name("cn"), Duration::from_secs);
    let mut peers = PeerRevisions::default();
    peers.record_report(at(1), cn.clone(), (CLUSTER, Revision(5)));
    peers.record_bfd(at(2), cn.clone(), None);
    peers.record_report(at(1), cn.clone(), (CLUSTER, Revision(5)));
    assert_eq!(peers.of(CLUSTER, &cn), Revision(0));
    peers.record_bfd(at(3), cn.clone(), Some((ClusterId([8; 16]), Revision(9))));
    assert_eq!(peers.of(CLUSTER, &cn), Revision(0));
    peers.record_bfd(at(4), cn.clone(), Some((CLUSTER, Revision(3))));
    assert_eq!(peers.of(CLUSTER, &cn), Revision(3));
    peers.record_report(at(4), cn.clone(), (CLUSTER, Revision(5)));
    assert_eq!(peers.of(CLUSTER, &cn), Revision(5));
}

/// The bridges from which `me` excludes `cn`, which runs revision `runs` of the cluster that `new` has replaced.
fn excluded_after_replacement(old: &[&str], new: &[&str], joined: &[&str], runs: u64) -> String {
    let marker = ledger(&states(old)).marker().clone();
    let lineage = Lineage::parse(&marker.lineage.to_string()).unwrap();
    let started = Ledger::from(Marker { lineage, ..Marker::parse(&marker.to_string()).unwrap() });
    let state = states(new).pop().unwrap();
    let state = Replicated { cluster: ClusterId([8; 16]), members: members(joined), ..state };
    let mut peers = PeerRevisions::default();
    peers.record_bfd(Duration::ZERO, name("cn"), Some((CLUSTER, Revision(runs))));
    let quarantine = Quarantine::new(&started.after(&name("me"), &state), &peers);
    let bridges = ["red", "blue"].into_iter();
    bridges.filter(|one| quarantine.excludes(&name("cn"), &name(one))).collect::<Vec<_>>().join(" ")
}

#[test]
fn member_with_the_disk_of_another_cluster_is_excluded_from_all_bridges() {
    assert_eq!(excluded_after_replacement(&[], &["red:1"], &["me", "cn"], 9), "red blue");
    assert_eq!(excluded_after_replacement(&[], &["red:1"], &["me", "gw"], 9), "", "no member");
}

#[test]
fn survivor_keeps_the_hosts_of_its_lost_cluster_only_where_they_are_up_to_date() {
    let old = ["red:1 blue:2", "red:2 blue:1", "red:2 blue:1 grey:3"];
    assert_eq!(excluded_after_replacement(&old, &old[2..], &["me"], 1), "red blue");
    assert_eq!(excluded_after_replacement(&old, &old[2..], &["me"], 2), "");
    assert_eq!(excluded_after_replacement(&old, &old[2..], &["me"], 4), "red blue");
    assert_eq!(excluded_after_replacement(&old, &[old[2], "red:2 blue:3"], &["me"], 3), "blue");
}
