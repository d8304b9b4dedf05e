//! Tests of the log's bounds.

use std::time::Duration;

use bridge_model::replicated::{
    Action, Change, Edit, MacBatch, MacPlace, MacPort, MemberRole, NodeId, Object, Presence,
};
use bridge_model::topology::Bridge;
use bridge_model::types::{IndividualMac, MacAddr};

use super::net::{Lab, new_bridge};
use crate::node::Timing;
use crate::store::LogSize;

/// A batch of 12 KB that stores the MACs of `round` in place of those of the round before.
fn replace_macs(round: u64) -> Action {
    let macs = |round: u64| {
        let port = MacPort::Named("p1".parse().unwrap());
        let place = MacPlace { bridge: "web".parse().unwrap(), payload_vid: None, port };
        let mac =
            |at| IndividualMac::try_from(MacAddr::from_u64(0x0200_0000_0000 | round << 16 | at));
        vec![(place, (0..1000).map(|at| mac(at).unwrap()).collect())]
    };
    Action::StoreMacs(MacBatch { member: NodeId(1), removed: macs(round), added: macs(round + 1) })
}

#[tokio::test(start_paused = true)]
async fn changing_macs_do_not_grow_the_log_of_any_member() {
    let (mut lab, ids) = Lab::of_three().await;
    let away = ids.into_iter().rfind(|id| *id != 1).unwrap();
    lab.kill(away).await;
    for round in 0..150 {
        lab.write(replace_macs(round)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    lab.start_node(away, None).await;
    lab.wait_until_converged().await;

    for node in lab.nodes.values() {
        let limit = LogSize { bytes: 600 << 10, objects: usize::MAX };
        let excess = node.shared.store.newest_entry_beyond(u64::MAX, limit).unwrap();
        assert_eq!((excess, node.state()), (None, lab.nodes[&1].state()));
    }
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn past_changes_take_little_memory_in_the_log_the_snapshot_and_the_history() {
    const CHANGES: usize = 24_000;
    let mut lab = Lab::with(Timing { snapshot_after_bytes: usize::MAX, ..Timing::default() }).await;
    for round in 0..CHANGES / 1000 {
        let edit = |number| {
            let name = format!("network-{}-{number}", round / 2).parse().unwrap();
            let bridge = Object::Bridge(Bridge::new(name));
            match round % 2 {
                0 => Edit::Put(bridge, Presence::Any),
                _ => Edit::Remove { object: bridge.reference(), allow_missing: false },
            }
        };
        let change = Change { edits: (0..1000).map(edit).collect(), ..Change::default() };
        lab.write(Action::Change(change)).await.unwrap();
    }
    let is_purged = |lab: &Lab| (lab.nodes[&1].status().first_index > 20).then_some(());
    lab.wait_until("the log is purged", is_purged).await;
    let before = lab.nodes[&1].state();
    lab.kill(1).await;
    lab.start_node(1, None).await;
    lab.wait_until_converged().await;

    let node = &lab.nodes[&1];
    assert_eq!(node.state().history, before.history);
    let snapshot = node.shared.store.snapshot().unwrap().unwrap();
    for bytes in [before.history.memory(), node.state().history.memory(), snapshot.data.memory()] {
        assert!(bytes < 30 * CHANGES, "{bytes}");
    }
    lab.stop().await;
}

/// openraft asserts that a purge never goes back. A call that awaits its answer postpones the purge of its entries.
#[tokio::test(start_paused = true)]
async fn snapshot_does_not_move_a_postponed_purge_back() {
    let mut lab = Lab::with(Timing { snapshot_after: 60, ..Timing::default() }).await;
    let away = lab.join(MemberRole::Host).await;
    for number in 0..20 {
        lab.write(new_bridge(&format!("b{number}"))).await.unwrap();
    }
    lab.wait_until_converged().await;
    lab.net.cut(away, 1);
    let raft = lab.nodes[&1].shared.raft.clone();
    let mut index = 0;
    for name in ["red", "blue"] {
        index = lab.write(new_bridge(name)).await.unwrap().index;
        raft.trigger().snapshot().await.unwrap();
        raft.metrics().wait_for(|now| now.snapshot == now.last_applied).await.unwrap();
        raft.trigger().purge_log(index).await.unwrap();
    }
    assert!(lab.nodes[&1].status().first_index < index, "the purge is postponed");
    lab.net.heal();
    let is_purged = |lab: &Lab| (lab.nodes[&1].status().first_index > index).then_some(());
    lab.wait_until("the log is purged", is_purged).await;
    lab.stop().await;
}
