//! Tests of the change that `undo` reverts.

use std::time::Duration;

use bridge_model::replicated::{Action, Author, Change, Edit, NodeId, Presence};
use bridge_model::site;
use proto::failure::Failure;
use proto::v1;

use super::super::Backend as _;
use super::super::testing::{TestServer, document, failure, serve};

/// Makes a change without the checks of the API. Returns its revision.
fn store(served: &TestServer, author: &str, text: &str) -> u64 {
    let objects = site::parse_objects("test", text).unwrap().all_objects();
    let edits = objects.into_iter().map(|object| Edit::Put(object, Presence::Any)).collect();
    let action = Action::Change(Change { edits, ..Change::default() });
    served.member.command(action, Author::new(author, "gw-a"), None).0
}

async fn create(served: &TestServer, owner: &str, bridge: &str) -> u64 {
    let text = format!("bridges: [{{name: {bridge}}}]");
    served
        .apply(v1::ApplyRequest { owner: owner.into(), ..document(&text) })
        .await
        .unwrap()
        .revision
}

/// Returns the objects that have changed.
async fn undo(served: &TestServer, owner: &str, undo_revision: u64) -> Result<String, Failure> {
    let request = v1::RollbackRequest {
        last_change: true,
        undo_revision,
        owner: owner.into(),
        ..Default::default()
    };
    let answer = served.config.clone().rollback(request).await.map_err(failure)?.into_inner();
    Ok(answer.differences.into_iter().map(|it| it.object).collect())
}

#[tokio::test]
async fn undo_does_not_pass_over_the_users_change_as_an_owner() {
    let served = serve().await;
    let (older, import) =
        (create(&served, "", "old").await, create(&served, "netbox", "new").await);

    let message = undo(&served, "", 0).await.unwrap_err().message;

    assert!(message.contains(&format!("`sluice undo --owner netbox {import}`")), "{message}");
    assert!(message.contains(&format!("`sluice undo {older}`")), "{message}");
    assert_eq!(undo(&served, "netbox", import).await.unwrap(), "bridges/new");
    assert_eq!(undo(&served, "", older).await.unwrap(), "bridges/old");
}

#[tokio::test]
async fn another_users_change_is_undone_only_by_its_revision() {
    let served = serve().await;
    create(&served, "", "mine").await;
    let theirs = store(&served, "night-shift", "bridges: [{name: theirs}]");

    let message = undo(&served, "", 0).await.unwrap_err().message;

    assert!(message.contains(&format!("by night-shift: `sluice undo {theirs}`")), "{message}");
    assert_eq!(undo(&served, "", theirs).await.unwrap(), "bridges/theirs");
    store(&served, Author::SITE_FILE, "bridges: [{name: edited}]");
    assert_eq!(undo(&served, "", 0).await.unwrap(), "bridges/edited");
}

#[tokio::test]
async fn undo_after_a_drain_names_undrain() {
    let served = serve().await;
    create(&served, "", "web").await;
    let user = served.member.state().history.records().last().unwrap().author.clone();
    served.member.advance_time(Duration::from_secs(1));
    served.member.command(Action::Drain { member: NodeId(1), forced: true }, user, None);

    let message = undo(&served, "", 0).await.unwrap_err().message;

    assert!(message.contains("`sluice undrain gw-a`"), "{message}");
}

#[tokio::test]
async fn undo_brings_back_a_port_that_would_be_refused_as_new() {
    let served = serve().await;
    let site = "hosts: [{name: gw-a}]\ngatewayBridges: [{name: gw}]\nbridges: [{name: b, transparent: true}]\n\
        trunks: [{name: t, gatewayBridge: gw, host: gw-a, interface: e}]\n\
        accessPorts: [{name: p, bridge: b, host: gw-a, interface: e}]";
    let refused = served.apply(document(site)).await.unwrap_err();
    store(&served, "0.3.0", site);
    served.apply(document("bridges: [{name: b}]")).await.unwrap();

    assert!(refused.message.ends_with("add --force"), "{}", refused.message);
    assert_eq!(undo(&served, "", 0).await.unwrap(), "bridges/b");
}
