//! A cluster that runs: leaders that go, members that are removed, and what is beside the log.

use bridge_model::types::Revision;
use cluster_mac_sync::{Effect, MacDomain};
use proto::v1::ErrorReason;

use super::*;
use crate::host::Report;

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_goes_on_when_its_leader_is_killed_and_takes_it_back() {
    let mut hosts = three().await;
    add(hosts["gw-b"].it(), "before").await.unwrap();
    let leader = hosts["gw-b"].it().status().leader.unwrap();
    let leader = hosts["gw-b"].it().state().members.get(leader).unwrap().name.to_string();

    hosts.get_mut(leader.as_str()).unwrap().kill().await;
    let survivor = hosts.values().find(|host| host.cluster.is_some()).unwrap();
    let mut added = add(survivor.it(), "after").await;
    for _ in 0..10 {
        if added.is_ok() {
            break;
        }
        added = add(survivor.it(), "after").await;
    }
    added.unwrap();
    hosts.get_mut(leader.as_str()).unwrap().restart().await;

    let back = &hosts[leader.as_str()];
    until("both changes on the one that was killed", || {
        let state = back.it().state();
        has(&state, "before") && has(&state, "after")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_leadership_is_handed_over_on_request() {
    let hosts = three().await;

    let leader = hosts["gw-a"].it().transfer(Some(&name("gw-c"))).await.unwrap();

    assert_eq!(leader, name("gw-c"));
    add(hosts["gw-a"].it(), "after").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_is_refused_says_so_and_keeps_its_site() {
    let mut hosts = three().await;
    add(hosts["gw-a"].it(), "kept").await.unwrap();
    until("the site on the one to go", || has(&hosts["gw-c"].it().state(), "kept")).await;

    let removed = hosts["gw-a"].it().remove(author(), &name("gw-c")).await.unwrap();

    assert!(removed.notes.iter().any(|note| note.contains("one voter is left")), "{removed:?}");
    let gone = &hosts["gw-c"];
    until("the removal is noticed", || {
        gone.it().trouble().is_some_and(|why| why.contains("was removed from the cluster"))
    })
    .await;
    assert!(has(&gone.it().state(), "kept"));
    let refused = add(gone.it(), "refused").await.unwrap_err();
    assert_eq!(refused.reason, ErrorReason::NoLeader, "{refused}");

    // Nor after it was started again; and the others go on.
    hosts.get_mut("gw-c").unwrap().kill().await;
    hosts.get_mut("gw-c").unwrap().restart().await;
    let gone = &hosts["gw-c"];
    until("the removal is noticed again", || gone.it().trouble().is_some()).await;
    add(hosts["gw-b"].it(), "without").await.unwrap();
    assert!(!has(&gone.it().state(), "without"));

    // With a new token it comes back as somebody else.
    let token = hosts["gw-a"].token(v1::MemberRole::Gateway).await.unwrap();
    let request = v1::JoinClusterRequest { token, address: String::new(), discard_site: true };
    let before = gone.it().status().node;
    let joined = gone.it().join(request).await.unwrap();
    assert_ne!(joined.id, before.to_string());
    until("what it missed", || has(&gone.it().state(), "without")).await;
    assert_eq!(gone.it().trouble(), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_host_that_removes_itself_says_who_votes_after_it() {
    let hosts = three().await;
    // With an even number left, whoever leads keeps its vote.
    let handed_over = tokio::time::timeout(PATIENCE, async {
        // On a busy machine a member may not take over in time.
        while hosts["gw-a"].it().transfer(Some(&name("gw-c"))).await.is_err() {}
    });
    handed_over.await.unwrap();

    let removed = hosts["gw-b"].it().remove(author(), &name("gw-b")).await.unwrap();

    let notes = removed.notes.join("\n");
    assert!(notes.contains("gw-a follows and does not vote"), "{notes}");
    assert!(!notes.contains("still votes"), "{notes}");
    until("what was said", || {
        let status = hosts["gw-c"].it().status();
        status.voters == [status.node].into()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_last_voter_cannot_be_removed() {
    let a = founder().await;

    let refused = a.it().remove(author(), &name("gw-a")).await.unwrap_err();
    let unknown = a.it().remove(author(), &name("gw-z")).await.unwrap_err();

    assert_eq!(refused.reason, ErrorReason::LastVoter, "{refused}");
    assert_eq!(unknown.reason, ErrorReason::ResourceNotFound, "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_host_reports_is_heard_by_all_others() {
    let hosts = three().await;
    let report = Report {
        version: "9.9".into(),
        programmed: Revision(41),
        refused: Some((Revision(42), "no such interface".into())),
        applied: 0,
        ..Report::default()
    };

    hosts["gw-b"].it().report(report);

    for listener in ["gw-a", "gw-c"] {
        until("the report of gw-b", || {
            let reports = hosts[listener].it().reports();
            reports.get(&name("gw-b")).is_some_and(|heard| {
                heard.report.version == "9.9"
                    && heard.report.programmed == Revision(41)
                    && heard.report.refused.is_some()
                    && heard.report.applied > 0
            })
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_station_that_one_host_learns_is_known_to_the_others_of_its_bridge() {
    let hosts = three().await;
    let space = MacDomain { bridge: name("web"), payload_vid: None };
    let learner = hosts["gw-a"].it();
    let owner = learner.status().node;
    let text = "
hosts: [{name: gw-a}, {name: gw-b}, {name: gw-c}]
bridges: [{name: web}]
accessPorts:
  - {name: a, bridge: web, host: gw-a, interface: vm}
  - {name: b, bridge: web, host: gw-b, interface: vm}
  - {name: c, bridge: web, host: gw-c, interface: vm}
";
    let edits = vec![Edit::Replace(Box::new(site::parse("t", text).unwrap()))];
    let change = Action::Change(Change { edits, ..Change::default() });
    learner.propose(change, author(), None).await.unwrap();

    let now = learner.now();
    learner.with_macs(|macs| {
        let (space, place) = (macs.domain(&space), macs.port(&name("trunk0")));
        macs.learned(now, space, 0x0002_0304_0506, place);
    });

    for other in ["gw-b", "gw-c"] {
        let other = hosts[other].it();
        let mut changed = other.mac_effects();
        let found = tokio::time::timeout(PATIENCE, async {
            loop {
                let effects = other.with_macs(|macs| macs.effects(100));
                let installed = effects.iter().find_map(|effect| match effect {
                    Effect::Install { mac, owner, .. } => Some((*mac, *owner)),
                    Effect::Remove { .. } => None,
                });
                if let Some(installed) = installed {
                    return installed;
                }
                changed.changed().await.unwrap();
            }
        });
        assert_eq!(found.await.unwrap(), (0x0002_0304_0506, owner));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_certificate_for_a_client_is_issued_by_any_member_that_votes() {
    let a = founder().await;
    let request = v1::IssueCertificateRequest {
        name: "robot".into(),
        role: v1::ApiRole::Provisioner.into(),
        lifetime: None,
    };

    let issued = a.it().issue_certificate(request.clone()).await.unwrap();
    let nameless = v1::IssueCertificateRequest { name: "a b".into(), ..request };
    let refused = a.it().issue_certificate(nameless).await.unwrap_err();

    assert!(issued.certificate.contains("BEGIN CERTIFICATE"));
    assert!(issued.key.contains("PRIVATE KEY"));
    assert_eq!(refused.reason, ErrorReason::FieldInvalid, "{refused}");
}
