//! A cluster with many learners. `./scripts/sim --members` sets their number.

use bridge_model::replicated::{LogVersion, Purpose, Scope, Token, TokenDigest, WallTime};
use futures_util::future::join_all;
use sha2::{Digest as _, Sha256};

use super::net::member;
use super::*;

/// Admits all hosts before starting any, so that each starts from a snapshot.
async fn add_hosts(lab: &mut Lab, count: u64) {
    let admit = async |number: u64| {
        let token = TokenDigest(Sha256::digest(number.to_be_bytes()).into());
        let (purpose, expires) = (Purpose::Join(MemberRole::Host), WallTime(u64::MAX / 2));
        let name = format!("host-{number}");
        let minted =
            Token { digest: token, name, purpose, issued: None, expires, scope: Scope::default() };
        lab.write(Action::Mint(minted)).await.unwrap();
        let (member, supported) = (member(2000 + number, MemberRole::Host), LogVersion::NEWEST);
        lab.write(Action::Admit { member, token, supported }).await.unwrap().index
    };
    let mut hosts = Vec::new();
    for batch in (0..count).collect::<Vec<_>>().chunks(100) {
        hosts.extend(join_all(batch.iter().copied().map(admit)).await);
    }
    for host in hosts {
        lab.start_node(host, None).await;
    }
}

async fn write_everywhere(lab: &Lab, bridge: &str) {
    lab.write(new_bridge(bridge)).await.unwrap();
    let everywhere = |lab: &Lab| lab.nodes.values().all(|node| has_bridge(node, bridge));
    lab.wait_until("all have the change", |lab| everywhere(lab).then_some(())).await;
}

#[tokio::test(start_paused = true)]
async fn many_learners_get_fewer_heartbeats_and_survive_leader_loss() {
    let members = std::env::var("SLUICE_SIM_MEMBERS").map_or(0, |text| text.parse().unwrap());
    let hosts = u64::max(members, 20) - 3;
    let mut lab =
        Lab::with(Timing { snapshot_after: 20.max(hosts / 10), ..Timing::default() }).await;
    add_hosts(&mut lab, hosts).await;
    let voters = [1, lab.join(MemberRole::Gateway).await, lab.join(MemberRole::Witness).await];
    lab.wait_for_voters(voters).await;
    write_everywhere(&lab, "red").await;

    let before = lab.net.count(1, "append");
    tokio::time::sleep(Duration::from_secs(2)).await;
    let per_second = (lab.net.count(1, "append") - before) / 2;
    assert!(per_second <= 5 * hosts + 2 * 21, "{per_second} heartbeats");
    assert!(per_second >= 4 * hosts + 2 * 18 - hosts / 2, "{per_second} heartbeats");
    assert!(lab.nodes.values().all(|node| node.status().leader == Some(NodeId(1))));
    assert_eq!(voters.map(|voter| lab.net.count(voter, "pre-vote")), [0; 3]);

    lab.kill(1).await;
    write_everywhere(&lab, "blue").await;
    lab.stop().await;
}
