//! Tests of changes to single objects and of batches.

use std::time::Duration;

use bridge_model::replicated::MemberRole;
use bridge_model::types::Revision;
use proto::failure::Failure;
use proto::v1::batch_change_request::Step;
use proto::v1::batch_change_request::step::Step as S;
use proto::v1::resource::Spec;
use proto::v1::{self, ErrorReason};

use super::super::testing::{TestServer, bridge, document, failure, member, name, serve};
use crate::host::{ReceivedReport, Report};

fn create(resource: v1::Resource) -> v1::CreateResourceRequest {
    v1::CreateResourceRequest { resource: Some(resource), ..Default::default() }
}

fn update(resource: v1::Resource, mask: &[&str]) -> v1::UpdateResourceRequest {
    let paths = mask.iter().map(ToString::to_string).collect();
    v1::UpdateResourceRequest {
        resource: Some(resource),
        update_mask: Some(pbjson_types::FieldMask { paths }),
        ..Default::default()
    }
}

fn delete(name: &str) -> v1::DeleteResourceRequest {
    v1::DeleteResourceRequest { name: name.to_owned(), ..Default::default() }
}

async fn get(served: &TestServer, name: &str) -> Result<v1::Resource, Failure> {
    let request = v1::GetResourceRequest { name: name.to_owned() };
    let answer = served.config.clone().get_resource(request).await;
    answer.map(tonic::Response::into_inner).map_err(failure)
}

fn spec(resource: &v1::Resource) -> &v1::Bridge {
    let Some(Spec::Bridge(bridge)) = &resource.spec else { panic!("{resource:?}") };
    bridge
}

#[tokio::test]
async fn refused_change_error_includes_a_remedy() {
    let served = serve().await;
    let site = "bridges: [{name: db}]\ngatewayBridges: [{name: gw}]\nvlanLinks: [{gatewayBridge: gw, vid: 20, bridge: db}]\n";
    served.apply(document(site)).await.unwrap();
    let mut config = served.config.clone();

    let in_use = failure(config.delete_resource(delete("bridges/db")).await.unwrap_err());
    let expected =
        "bridges/db: in use by vlanLinks/gw/20; delete that object first, or both in one change";
    assert_eq!(in_use.message, expected);
    let second = site.replace("vid: 20", "vid: 21");
    let joined = served.apply(document(&second)).await.unwrap_err();
    assert!(joined.message.contains("join: true"), "{joined}");
    let link = v1::VlanLink {
        gateway_bridge: "gw".to_owned(),
        vid: 22,
        bridge: "db".to_owned(),
        ..Default::default()
    };
    let link = v1::Resource { spec: Some(Spec::VlanLink(link)), ..Default::default() };
    let joined = failure(config.create_resource(create(link)).await.unwrap_err());
    assert!(joined.message.contains("set `join: true` on vlanLinks/gw/22"), "{joined}");
}

#[tokio::test]
async fn object_can_be_created_read_updated_and_deleted() {
    let served = serve().await;
    let mut config = served.config.clone();

    let made = config.create_resource(create(bridge("web", Some(7)))).await.unwrap().into_inner();
    let again = config.create_resource(create(bridge("web", None))).await.unwrap_err();
    assert_eq!(failure(again).reason, ErrorReason::ResourceExists);
    let found = get(&served, "bridges/web").await.unwrap();
    assert_eq!(Some(&found), made.resource.as_ref());
    let status = found.status.as_ref().unwrap();
    assert_eq!((status.create_revision, status.update_revision), (made.revision, made.revision));
    assert_eq!((status.effective_mtu, status.programmed), (Some(1450), true));
    assert_eq!(status.conditions[0].reason, "TEST");

    let changed = config.update_resource(update(bridge("web", Some(8)), &[])).await.unwrap();
    assert_eq!(spec(changed.into_inner().resource.as_ref().unwrap()).vni, Some(8));
    config.delete_resource(delete("bridges/web")).await.unwrap();

    assert_eq!(
        get(&served, "bridges/web").await.unwrap_err().reason,
        ErrorReason::ResourceNotFound
    );
    let gone = failure(config.delete_resource(delete("bridges/web")).await.unwrap_err());
    assert_eq!(
        (gone.reason, gone.metadata["object"].as_str()),
        (ErrorReason::ResourceNotFound, "bridges/web")
    );
    let lenient = v1::DeleteResourceRequest { allow_missing: true, ..delete("bridges/web") };
    assert!(config.delete_resource(lenient).await.unwrap().into_inner().differences.is_empty());
    let missing = config.update_resource(update(bridge("web", None), &[])).await.unwrap_err();
    assert_eq!(failure(missing).reason, ErrorReason::ResourceNotFound);
    assert_eq!(get(&served, "cities/rome").await.unwrap_err().reason, ErrorReason::FieldInvalid);
}

#[tokio::test]
async fn update_mask_sets_listed_fields_and_refuses_unknown_ones() {
    let served = serve().await;
    let mut config = served.config.clone();
    config.create_resource(create(bridge("web", Some(7)))).await.unwrap();
    let mut wanted = bridge("web", None);
    wanted.spec = Some(Spec::Bridge(v1::Bridge { mss_clamp: true, ..Default::default() }));

    config.update_resource(update(wanted.clone(), &["mss_clamp"])).await.unwrap();

    let found = get(&served, "bridges/web").await.unwrap();
    assert_eq!((spec(&found).vni, spec(&found).mss_clamp), (Some(7), true));
    let bad = failure(config.update_resource(update(wanted, &["colour"])).await.unwrap_err());
    assert_eq!(
        (bad.reason, bad.fields[0].field.as_str()),
        (ErrorReason::FieldInvalid, "update_mask")
    );
    let absent = update(bridge("mail", Some(9)), &["vni"]);
    let missing = failure(config.update_resource(absent.clone()).await.unwrap_err());
    assert_eq!(missing.reason, ErrorReason::ResourceNotFound);
    let absent = v1::UpdateResourceRequest { allow_missing: true, ..absent };
    let made = config.update_resource(absent).await.unwrap().into_inner();
    assert_eq!(spec(made.resource.as_ref().unwrap()).vni, Some(9));
}

#[tokio::test]
async fn stale_etag_refuses_update_and_delete() {
    let served = serve().await;
    let mut config = served.config.clone();
    let made = config.create_resource(create(bridge("web", Some(7)))).await.unwrap().into_inner();
    let old = made.resource.unwrap();
    config.update_resource(update(old.clone(), &[])).await.unwrap();
    config.update_resource(update(bridge("web", Some(8)), &["vni"])).await.unwrap();

    for mask in [&["vni"][..], &[]] {
        let stale = failure(config.update_resource(update(old.clone(), mask)).await.unwrap_err());
        assert_eq!(stale.reason, ErrorReason::EtagMismatch);
        let now = get(&served, "bridges/web").await.unwrap();
        assert_eq!(stale.metadata["etag"], now.etag);
    }
    let etag = old.etag.clone();
    let stale = v1::DeleteResourceRequest { etag, ..delete("bridges/web") };
    let stale = failure(config.delete_resource(stale).await.unwrap_err());
    assert_eq!(stale.reason, ErrorReason::EtagMismatch);
    let etag = "yesterday".to_owned();
    let odd = v1::DeleteResourceRequest { etag, ..delete("bridges/web") };
    assert_eq!(
        failure(config.delete_resource(odd).await.unwrap_err()).reason,
        ErrorReason::FieldInvalid
    );
}

#[tokio::test]
async fn batch_is_atomic_and_names_the_failing_step() {
    let served = serve().await;
    let mut config = served.config.clone();
    let link = v1::VlanLink {
        gateway_bridge: "gw".into(),
        vid: 10,
        bridge: "web".into(),
        ..Default::default()
    };
    let link = v1::Resource { spec: Some(Spec::VlanLink(link)), ..Default::default() };
    let gateway = v1::GatewayBridge::default();
    let gateway = v1::Resource {
        name: "gatewayBridges/gw".into(),
        spec: Some(Spec::GatewayBridge(gateway)),
        ..Default::default()
    };
    let steps = |steps: Vec<S>| v1::BatchChangeRequest {
        steps: steps.into_iter().map(|step| Step { step: Some(step) }).collect(),
        ..Default::default()
    };
    let first = S::Create(create(bridge("web", None)));
    let second = S::Create(create(link));

    let broken = config.batch_change(steps(vec![first.clone(), second.clone()])).await.unwrap_err();
    let broken = failure(broken);
    assert_eq!((broken.reason, broken.metadata["step"].as_str()), (ErrorReason::SiteInvalid, "1"));
    let twice =
        failure(config.batch_change(steps(vec![first.clone(), first.clone()])).await.unwrap_err());
    assert_eq!(twice.reason, ErrorReason::ResourceExists);
    let bad = S::Delete(delete("cities/rome"));
    let bad = failure(config.batch_change(steps(vec![first.clone(), bad])).await.unwrap_err());
    assert_eq!(bad.metadata["step"], "1");
    assert_eq!(bad.fields[0].field, "steps[1].delete.name");
    let many = vec![S::Delete(delete("bridges/x")); 10_001];
    let many = failure(config.batch_change(steps(many)).await.unwrap_err());
    assert_eq!(many.fields[0].field, "steps");
    assert!(get(&served, "bridges/web").await.is_err());

    let masked = S::Update(update(bridge("web", Some(5)), &["vni"]));
    let all = steps(vec![first, S::Create(create(gateway)), second, masked]);
    let made = config.batch_change(all).await.unwrap().into_inner();
    assert_eq!(made.differences.len(), 3);
    assert_eq!(spec(&get(&served, "bridges/web").await.unwrap()).vni, Some(5));
}

#[tokio::test]
async fn retried_create_with_same_request_id_does_not_conflict() {
    let served = serve().await;
    let mut config = served.config.clone();
    let request = create(bridge("web", None));
    let request = v1::CreateResourceRequest { request_id: "r1".into(), ..request };
    let first = config.create_resource(request.clone()).await.unwrap().into_inner();
    config.delete_resource(delete("bridges/web")).await.unwrap();

    let again = config.create_resource(request).await.unwrap().into_inner();

    assert_eq!(again.revision, first.revision);
    assert_eq!(again.resource, None);
}

#[tokio::test]
async fn object_status_reports_progress_per_host() {
    let served = serve().await;
    served.apply(document("bridges:\n  - name: web\n")).await.unwrap();
    served.member.replace(|state| {
        let members = state.members.iter().cloned();
        let others = [member(2, "gw-b", MemberRole::Gateway), member(3, "w", MemberRole::Witness)];
        state.members = bridge_model::replicated::Members::new(members.chain(others), []);
    });
    let host = async || get(&served, "bridges/web").await.unwrap().status.unwrap();
    assert!(host().await.reconciling);

    let revision = served.apply(document("bridges:\n  - name: mail\n")).await.unwrap().revision;
    let refused = Some((Revision(revision), "too many".to_owned()));
    let report = Report { programmed: Revision(2), refused, ..Report::default() };
    let heard = ReceivedReport { report, age: Duration::from_secs(1) };
    served.member.reports.lock().insert(name("gw-b"), heard);

    let status = host().await;
    let names: Vec<_> = status.hosts.iter().map(|host| host.host.as_str()).collect();
    assert_eq!(names, ["gw-a", "gw-b"]);
    assert_eq!(status.hosts[1].refusal, "too many");
    assert!(status.hosts[1].programmed && !status.reconciling);
}

#[tokio::test]
async fn change_response_lists_silent_hosts() {
    let served = serve().await;
    let others = [("gw-b", 9), ("gw-c", 1)];
    served.member.replace(|state| {
        let members = state.members.iter().cloned();
        let new = (2..).zip(others).map(|(id, (name, _))| member(id, name, MemberRole::Gateway));
        state.members = bridge_model::replicated::Members::new(members.chain(new), []);
    });
    for (host, seconds) in others {
        let heard = ReceivedReport { report: Report::default(), age: Duration::from_secs(seconds) };
        served.member.reports.lock().insert(name(host), heard);
    }

    let answer = served.apply(document("bridges:\n  - name: web\n")).await.unwrap();

    assert_eq!(answer.silent_hosts, ["gw-b"]);
}

#[tokio::test]
async fn pages_cover_the_listing_and_tokens_of_other_kinds_are_refused() {
    let served = serve().await;
    served.apply(document("bridges:\n  - name: a\n  - name: b\n  - name: c\n")).await.unwrap();
    let mut config = served.config.clone();
    let kind = v1::ResourceKind::Bridge.into();
    let request = v1::ListResourcesRequest { kind, page_size: 2, ..Default::default() };

    let first = config.list_resources(request.clone()).await.unwrap().into_inner();
    let page_token = first.next_page_token;
    let next = v1::ListResourcesRequest { page_token: page_token.clone(), ..request };
    let second = config.list_resources(next).await.unwrap().into_inner();

    assert_eq!((first.resources.len(), second.resources.len()), (2, 1));
    assert_eq!(second.next_page_token, "");
    let kind = v1::ResourceKind::Host.into();
    let other_kind = v1::ListResourcesRequest { kind, page_token, ..Default::default() };
    let other_kind = failure(config.list_resources(other_kind).await.unwrap_err());
    assert_eq!(other_kind.fields[0].field, "page_token");
}
