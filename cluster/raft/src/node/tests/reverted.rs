//! Tests with a leader that restarts from an older disk and reuses log ids.

use bridge_model::replicated::MemberRole;

use super::net::{Lab, author, has_bridge, new_bridge};
use crate::node::Timing;
use crate::store::sim_disk::SimDisk;

#[tokio::test(start_paused = true)]
async fn reused_log_id_with_different_content_is_rejected() {
    let mut lab = Lab::new().await;
    let learner = lab.join(MemberRole::Gateway).await;
    lab.wait_until_converged().await;
    let image = lab.disks[&1].image();
    let mut ids = Vec::new();

    for name in ["red", "blue"] {
        lab.kill(1).await;
        lab.disks.insert(1, SimDisk::from_image(image.clone()));
        lab.start_node(1, None).await;
        let index = lab.write(new_bridge(name)).await.unwrap().index;
        ids.push((lab.nodes[&1].status().term, index));
        lab.wait_until("red has arrived", |lab| {
            has_bridge(&lab.nodes[&learner], "red").then_some(())
        })
        .await;
    }
    lab.write(new_bridge("green")).await.unwrap();

    assert_eq!(ids[0], ids[1]);
    let why = lab.wait_until("it is noticed", |lab| lab.nodes[&learner].divergence()).await;
    assert!(why.contains(&format!("at entry {}", ids[0].1)), "{why}");
    let has = ["red", "blue", "green"].map(|name| has_bridge(&lab.nodes[&learner], name));
    assert_eq!(has, [true, false, false]);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn sole_voter_on_old_disk_rejects_changes_once_it_contacts_the_cluster() {
    let mut lab = Lab::new().await;
    let second = lab.join(MemberRole::Gateway).await;
    lab.wait_until_converged().await;
    let image = lab.disks[&1].image();
    let witness = lab.join(MemberRole::Witness).await;
    lab.wait_for_voters([1, second, witness]).await;
    lab.wait_until_converged().await;
    lab.kill(1).await;
    lab.write(new_bridge("red")).await.unwrap();

    // An isolated member cannot detect that its disk is stale.
    lab.net.isolate(1, [second, witness]);
    lab.disks.insert(1, SimDisk::from_image(image));
    lab.start_node(1, None).await;
    lab.nodes[&1].propose(new_bridge("blue"), author(), None).await.unwrap();
    lab.net.heal();

    let why = lab.wait_until("it is noticed", |lab| lab.nodes[&1].divergence()).await;
    assert!(why.contains("it was the only voter"), "{why}");
    assert!(lab.nodes[&1].propose(new_bridge("green"), author(), None).await.is_err());
    lab.nodes[&second].propose(new_bridge("grey"), author(), None).await.unwrap();
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn snapshot_that_lacks_a_locally_applied_change_is_rejected() {
    let mut lab = Lab::with(Timing { snapshot_after: 20, ..Timing::default() }).await;
    let learner = lab.join(MemberRole::Gateway).await;
    lab.wait_until_converged().await;
    let image = lab.disks[&1].image();
    let lost = lab.write(new_bridge("red")).await.unwrap().index;
    lab.wait_until_converged().await;

    lab.kill(1).await;
    lab.net.isolate(1, [learner]);
    lab.disks.insert(1, SimDisk::from_image(image));
    lab.start_node(1, None).await;
    for number in 0..60 {
        lab.write(new_bridge(&format!("b{number}"))).await.unwrap();
    }
    let is_purged = |lab: &Lab| (lab.nodes[&1].status().first_index > lost + 1).then_some(());
    lab.wait_until("the log is purged", is_purged).await;
    lab.net.heal();

    let why = lab.wait_until("it is noticed", |lab| lab.nodes[&learner].divergence()).await;
    assert!(why.contains(&format!("at entry {lost}")), "{why}");
    assert!(lab.net.count(1, "snapshot") > 0);
    assert!(has_bridge(&lab.nodes[&learner], "red"));
    lab.stop().await;
}
