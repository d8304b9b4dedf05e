//! Tests which states a member publishes, and which hosts it treats as non-members.

use bridge_model::replicated::{ClusterId, MemberRole, Members, WallTime};

use super::node::is_non_member_in;
use super::publish::replaces;
use super::*;

const ME: Identity = Identity { cluster: ClusterId([1; 16]), node: NodeId(5) };

fn state(cluster: u8, clock: u64, members: &[u64], expelled: &[u64]) -> Replicated {
    let member = |id: &u64| Member {
        id: NodeId(*id),
        name: format!("gw-{id}").parse().unwrap(),
        role: MemberRole::Gateway,
        address: String::new(),
        key: [0; 32],
        joined: WallTime(0),
        incarnation: 0,
    };
    let expelled = expelled.iter().copied().map(NodeId);
    Replicated {
        cluster: ClusterId([cluster; 16]),
        clock: WallTime(clock),
        members: Members::new(members.iter().map(member), expelled),
        ..Replicated::default()
    }
}

#[test]
fn joining_host_keeps_its_old_site_until_it_has_caught_up() {
    let before = state(9, 1000, &[1], &[]);

    assert!(!replaces(&state(0, 0, &[], &[]), &before, ME));
    assert!(!replaces(&state(1, 10, &[1, 2], &[]), &before, ME));
    assert!(replaces(&state(1, 20, &[1, 2, 5], &[]), &before, ME));
}

#[test]
fn log_replay_does_not_publish_older_states() {
    let shown = state(1, 50, &[1, 5], &[]);

    assert!(!replaces(&state(1, 49, &[1, 5], &[]), &shown, ME));
    assert!(replaces(&state(1, 50, &[1, 5], &[]), &shown, ME));
}

fn shared() -> Shared {
    Shared::new(Options {
        name: "gw-5".parse().unwrap(),
        role: MemberRole::Gateway,
        version: String::new(),
        directory: std::path::PathBuf::new(),
        listen: Vec::new(),
        advertise: Vec::new(),
        first_site: Arc::default(),
        wall: Arc::new(|| WallTime(0)),
        seed: 1,
        timing: cluster_raft::node::Timing::default(),
    })
}

/// Returns a MAC sync message that announces one MAC.
fn one_mac_message(owner: &mut Registry) -> proto::cluster::Macs {
    let bridge = cluster_mac_sync::MacDomain { bridge: "blue".parse().unwrap(), payload_vid: None };
    let (domain, port) = (owner.domain(&bridge), owner.port(&"p1".parse().unwrap()));
    owner.add_peer(ME.node, [&bridge.bridge]);
    owner.begin(1);
    owner.learned(Duration::ZERO, domain, 0x0200_0000_0001, port);
    owner.next(Duration::ZERO, ME.node).unwrap()
}

#[test]
fn replayed_older_state_does_not_withdraw_a_members_macs() {
    let shared = shared();
    shared.publish(&Arc::new(state(1, 50, &[1, 5], &[])), ME);
    let macs = one_mac_message(&mut Registry::new(NodeId(1), Limits::default()));
    shared.with_macs(|registry| registry.receive(Duration::ZERO, NodeId(1), &macs));
    assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 1);

    shared.publish(&Arc::new(state(1, 49, &[5], &[])), ME);
    assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 1);

    shared.publish(&Arc::new(state(1, 51, &[5], &[1])), ME);
    assert_eq!(shared.with_macs(|registry| registry.announced(NodeId(1))), 0);
}

#[test]
fn lagging_member_accepts_newly_admitted_members_and_refuses_removed_ones() {
    let state = state(1, 60, &[1, 5], &[3, 9]);

    assert!(!is_non_member_in(&state, 6, NodeId(7), Some([8; 32])), "admitted since");
    assert!(is_non_member_in(&state, 7, NodeId(7), Some([8; 32])), "never admitted");
    assert!(is_non_member_in(&state, 8, NodeId(9), None), "expelled");
    assert!(is_non_member_in(&state, 8, NodeId(3), None), "expelled");
    assert!(is_non_member_in(&state, 8, NodeId(1), Some([8; 32])), "another key");
    assert!(!is_non_member_in(&state, 8, NodeId(1), Some([0; 32])));
}

#[test]
fn state_that_removes_this_host_is_published() {
    assert!(replaces(&state(1, 60, &[1], &[5]), &state(1, 50, &[1, 5], &[]), ME));
}

#[test]
fn cluster_founded_after_the_loss_of_the_store_waits_for_the_running_site() {
    let shared = shared();
    let topology = Arc::new(bridge_model::site::parse("site", "bridges: [{name: web}]").unwrap());
    shared.publish(&Arc::new(Replicated { topology, ..state(1, 50, &[5], &[]) }), ME);

    shared.found_with_running_site();
    shared.publish(
        &Arc::new(state(2, 60, &[5], &[])),
        Identity { cluster: ClusterId([2; 16]), ..ME },
    );

    assert!(shared.state().topology.bridges.contains_key("web"));
    assert_eq!(shared.first_site(), shared.state().topology);
}
