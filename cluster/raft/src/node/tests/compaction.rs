//! Tests of the log's bound in bytes.

use std::time::Duration;

use bridge_model::replicated::{Action, MacBatch, MacPlace, MacPort, NodeId};
use bridge_model::types::{IndividualMac, MacAddr};

use super::net::Lab;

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
        let excess = node.shared.store.newest_entry_beyond(u64::MAX, 600 << 10).unwrap();
        assert_eq!((excess, node.state()), (None, lab.nodes[&1].state()));
    }
    lab.stop().await;
}
