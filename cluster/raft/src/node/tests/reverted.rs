//! Tests with a leader that restarts from an older disk and reuses log ids.

use bridge_model::replicated::MemberRole;

use super::net::{Lab, author, has_bridge, new_bridge};
use crate::store::sim_disk::SimDisk;

#[tokio::test(start_paused = true)]
async fn an_entry_with_a_known_id_and_other_content_is_refused() {
    let mut lab = Lab::new().await;
    let learner = lab.join(MemberRole::Gateway).await;
    lab.until_same().await;
    let image = lab.disks[&1].image();
    let mut ids = Vec::new();

    for name in ["red", "blue"] {
        lab.kill(1).await;
        lab.disks.insert(1, SimDisk::from_image(image.clone()));
        lab.begin(1, None).await;
        let index = lab.write(new_bridge(name)).await.unwrap().index;
        ids.push((lab.nodes[&1].status().term, index));
        lab.until("red has arrived", |lab| has_bridge(&lab.nodes[&learner], "red").then_some(()))
            .await;
    }
    lab.write(new_bridge("green")).await.unwrap();

    assert_eq!(ids[0], ids[1]);
    let why = lab.until("it is noticed", |lab| lab.nodes[&learner].divergence()).await;
    assert!(why.contains(&format!("at entry {}", ids[0].1)), "{why}");
    let has = ["red", "blue", "green"].map(|name| has_bridge(&lab.nodes[&learner], name));
    assert_eq!(has, [true, false, false]);
    lab.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_disk_of_the_only_voter_stops_taking_changes_beside_the_grown_cluster() {
    let mut lab = Lab::new().await;
    let second = lab.join(MemberRole::Gateway).await;
    lab.until_same().await;
    let image = lab.disks[&1].image();
    let witness = lab.join(MemberRole::Witness).await;
    lab.until_voters([1, second, witness]).await;
    lab.until_same().await;
    lab.kill(1).await;
    lab.write(new_bridge("red")).await.unwrap();

    // An isolated member cannot detect that its disk is stale.
    lab.net.isolate(1, [second, witness]);
    lab.disks.insert(1, SimDisk::from_image(image));
    lab.begin(1, None).await;
    lab.nodes[&1].propose(new_bridge("blue"), author(), None).await.unwrap();
    lab.net.heal();

    let why = lab.until("it is noticed", |lab| lab.nodes[&1].divergence()).await;
    assert!(why.contains("it was the only voter"), "{why}");
    assert!(lab.nodes[&1].propose(new_bridge("green"), author(), None).await.is_err());
    lab.nodes[&second].propose(new_bridge("grey"), author(), None).await.unwrap();
    lab.stop().await;
}
