//! Measures the memory and the restart of members whose site is small and whose history is full.

use std::time::Duration;

use proto::v1;
use proto::v1::batch_change_request::{Step, step};
use proto::v1::resource::Spec;

use crate::figures;
use crate::load::{create_link, site};
use crate::member::{Member, Program, daemon};
use crate::programmed::INTERFACES;
use crate::trio::{Trio, repeated};

/// Number of networks in a batch. Each is a bridge and a VLAN link.
const NETWORKS: u16 = 200;
/// Each round creates and deletes a batch. These fill the history one and a half times.
const ROUNDS: u32 = 375;
/// The most memory that a witness may take.
const WITNESS_BYTES: u64 = 128 << 20;

/// Creates a bridge and its link. An orchestrator's has a random name, a description and labels.
fn network(number: u32, vid: u16, is_orchestrated: bool) -> [v1::CreateResourceRequest; 2] {
    let uuid = || format!("{:032x}", rand::random::<u128>());
    let name = if is_orchestrated { uuid() } else { format!("net-{number}") };
    let spec = Some(Spec::Bridge(v1::Bridge { vni: Some(number + 1), ..Default::default() }));
    let mut bridge = v1::Resource { name: format!("bridges/{name}"), spec, ..Default::default() };
    if is_orchestrated {
        bridge.description = format!("network {number} of a tenant");
        bridge.labels = [("project".to_owned(), uuid())].into();
    }
    let bridge = v1::CreateResourceRequest { resource: Some(bridge), ..Default::default() };
    [bridge, create_link(vid, &name, String::new())]
}

async fn fill(trio: &Trio, is_orchestrated: bool) {
    for round in 0..ROUNDS {
        let number = |vid| round * u32::from(NETWORKS) + u32::from(vid);
        let networks = (1..=NETWORKS).flat_map(|vid| network(number(vid), vid, is_orchestrated));
        let (creations, deletions): (Vec<_>, Vec<_>) = networks
            .map(|create| {
                let name = create.resource.as_ref().unwrap().name.clone();
                let delete = v1::DeleteResourceRequest { name, ..Default::default() };
                (step::Step::Create(create), step::Step::Delete(delete))
            })
            .unzip();
        for steps in [creations, deletions.into_iter().rev().collect()] {
            let request = v1::BatchChangeRequest {
                steps: steps.into_iter().map(|step| Step { step: Some(step) }).collect(),
                request_id: format!("{:016x}", rand::random::<u64>()),
                ..Default::default()
            };
            repeated(|| {
                let (mut config, request) = (trio.members[0].config(), request.clone());
                async move { config.batch_change(request).await }
            })
            .await;
        }
    }
}

#[tokio::test]
#[ignore = "a measurement; ./scripts/bench cluster history"]
async fn bench_history() {
    println!("{}", figures::machine());
    println!("| networks | member | new | full history | restarted | CPU time of the restart |");
    println!("|---|---|---:|---:|---:|---:|");
    for (networks, is_orchestrated) in [("short names", false), ("UUIDs and labels", true)] {
        let node = format!("idle_sleep = \"1ms\"\n{INTERFACES}");
        let gateway = Member::new("gw", Program::Daemon { path: daemon(), node });
        let [first, second] = ["w1", "w2"].map(|name| Member::new(name, Program::Witness));
        let mut trio = Trio::joined(vec![first, second, gateway]).await;
        trio.apply(&site(1)).await;
        let new: Vec<_> = trio.members.iter().map(Member::resident_bytes).collect();
        fill(&trio, is_orchestrated).await;
        trio.assert_same_state().await;
        let full: Vec<_> = trio.members.iter().map(Member::resident_bytes).collect();
        for (at, (new, full)) in new.into_iter().zip(full).enumerate() {
            trio.members[at].stop();
            trio.members[at].start().await;
            trio.settled().await;
            // Work that the start defers, such as reading the history, counts too.
            tokio::time::sleep(Duration::from_secs(3)).await;
            let member = &trio.members[at];
            let (restarted, seconds) = (member.resident_bytes(), member.cpu_time().as_secs_f64());
            let mib = [new, full, restarted].map(|bytes| format!("{} MiB", bytes >> 20));
            let (name, mib) = (&member.name, mib.join(" | "));
            println!("| {networks} | {name} | {mib} | {seconds:.1} s |");
            assert!(
                member.role() != v1::MemberRole::Witness || full.max(restarted) < WITNESS_BYTES
            );
        }
        trio.assert_same_state().await;
    }
}
